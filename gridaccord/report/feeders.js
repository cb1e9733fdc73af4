// Feeders: the voltage along each, and who was curtailed.

const FEEDERS = DATA.feeders;
const CURTAILED_LISTED = 12, CURTAILED_COLOR = "#e69f00";
const curtailedMw = (bus) => sum(FEEDERS.curtailed.filter((one) => one.bus === bus).map((one) => one.mw[chosen]));

function tapTable() {
  const shown = (position) => number(position, Number.isInteger(position) ? 0 : 2);
  const rows = Object.entries(FEEDERS.taps).map(([branch, { position }]) => [branch, ...[position[chosen], lowest(position), highest(position)].map(shown)]);
  return rows.length ? [el("h3", {}, "Tap positions"), grid(["transformer", "this interval", "lowest", "highest"], rows, "tnnn")] : [];
}

// Each bus is a point, as far to the right as there are branches between it and the head of the feeder.
function drawFeeder(feeder, width) {
  const height = 320, bottom = height - EDGE.bottom, [head, ...others] = feeder.buses;
  const all = [...head.voltage_pu, ...others.flatMap((bus) => [lowest(bus.voltage_pu), highest(bus.voltage_pu)])];
  const [low, high] = [lowest(all) - 0.01, highest(all) + 0.01], marks = ticks(low, high, 5);
  const [from, to] = [marks[0], marks[marks.length - 1]], deepest = Math.max(1, highest(others.map((bus) => bus.depth)));
  const x = (depth) => EDGE.left + 12 + ((width - EDGE.left - EDGE.right - 24) * depth) / deepest;
  const y = (pu) => EDGE.top + ((bottom - EDGE.top) * (to - pu)) / (to - from);
  const axis = svg("g", { class: "axis" }, [
    svg("text", { x: 0, y: 12, class: "unit" }, "pu"),
    marks.flatMap((mark) => [svg("line", { x1: EDGE.left, x2: width - EDGE.right, y1: y(mark), y2: y(mark) }),
      svg("text", { x: EDGE.left - 8, y: y(mark) + 4, "text-anchor": "end" }, number(mark, marks[1] - from < 0.0099 ? 3 : 2))]),
    ticks(0, deepest, Math.min(deepest, width / 60)).filter((mark) => mark <= deepest)
      .map((mark) => svg("text", { x: x(mark), y: bottom + 17, "text-anchor": "middle" }, number(mark))),
    svg("text", { x: width - EDGE.right, y: bottom + 32, "text-anchor": "end" }, `branches from ${head.bus}`),
  ]);
  const named = new Map(feeder.buses.map((bus) => [bus.bus, bus]));
  const profile = (value, style) => svg("path", {
    d: feeder.branches.map((ends) => ends.map((name) => named.get(name)))
      .filter((ends) => ends.every((bus) => known(value(bus)) && value(bus) >= from && value(bus) <= to))
      .map((ends) => `M${ends.map((bus) => `${x(bus.depth)} ${y(value(bus))}`).join("L")}`).join(""),
    fill: "none", ...style,
  });
  const limit = (side) => (bus) => (bus === head ? others[0] : bus).limits_pu[side];
  const points = feeder.buses.filter((bus) => known(bus.voltage_pu[chosen])).map((bus) => {
    const lost = curtailedMw(bus.bus), spot = { cx: x(bus.depth), cy: y(bus.voltage_pu[chosen]), "data-feeder-bus": bus.bus };
    return withTip(svg("circle", { ...spot, r: lost ? 6 : 3.5, fill: lost ? CURTAILED_COLOR : "var(--accent)", stroke: "var(--card)" }), `bus ${bus.bus}`, () => [
      ["voltage", `${number(bus.voltage_pu[chosen], 4)} pu`], ["price", `${euros(BUS_PRICES.get(bus.bus)?.lmp[chosen])} ${PER_MWH}`], ["curtailed", `${number(lost * 1000, 1)} kW`]]);
  });
  document.getElementById("feeder-slider").value = chosen;
  put("feeder-when", labels[chosen]);
  put("taps", tapTable());
  return [
    svg("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": "voltage along the feeder; the table below has the values" }, [
      axis, [0, 1].map((side) => profile(limit(side), { stroke: "var(--bad)", "stroke-width": 1.5, "stroke-dasharray": "5 4" })),
      [lowest, highest].map((extreme) => profile((bus) => extreme(bus.voltage_pu), { stroke: "var(--soft)", opacity: 0.45 })),
      profile((bus) => bus.voltage_pu[chosen], { stroke: "var(--accent)", "stroke-width": 2 }), points]),
    legend([["this interval", "var(--accent)", null], ["lowest and highest of the run", "var(--soft)", null], ["limit", "var(--bad)", "5 4"], ["curtailed", CURTAILED_COLOR]]),
    values(["bus", "pu", "curtailed kW"], () => feeder.buses.map((bus) => [bus.bus, number(bus.voltage_pu[chosen], 4), number(curtailedMw(bus.bus) * 1000, 1)])),
  ];
}

function showFeeders() {
  if (!FEEDERS) return dropSection("feeders");
  const { count, drawn, curtailed, offered_mwh, below_floor } = FEEDERS, slider = document.getElementById("feeder-slider");
  slider.max = labels.length - 1;
  slider.addEventListener("input", () => choose(Number(slider.value)));
  put("feeder-note", !drawn.length ? NO_FLOWS : count > drawn.length ? `Of ${plural(count, "feeder")}, these ${drawn.length} curtailed most. The table of voltages has all. ` : "",
    below_floor ? `At times, ${plural(below_floor, "connection")} got less than the floor of imports or exports, because the floor was not safe.` : "");
  if (drawn.length) choices("feeder-choice", drawn.map((feeder) => [feeder.name, () => fit("feeder", (width) => drawFeeder(feeder, width))]));
  if (!curtailed.length) return put("curtailed", note("Nobody in a feeder was curtailed."));
  const kwh = (mwh) => number(mwh * 1000, mwh < 1 ? 1 : 0), lost = sum(curtailed.map((one) => one.mwh));
  const headings = ["resource", "bus", "curtailed kWh", "of its offer"];
  const rows = curtailed.map((one) => [ownName(one.resource), one.bus, kwh(one.mwh), percent(one.mwh / one.offered_mwh)]);
  const total = [`all ${plural(curtailed.length, "resource")}`, "", figure("feeders_curtailed_mwh", lost, kwh(lost)), ""];
  const rest = curtailed.slice(CURTAILED_LISTED);
  const others = rest.length ? [[`${number(rest.length)} more`, "", kwh(sum(rest.map((one) => one.mwh))), ""]] : [];
  put("curtailed", note(`Feeders lost ${percent(lost / offered_mwh)} of the ${kwh(offered_mwh)} kWh that they offered at no cost.`),
    grid(headings, [...rows.slice(0, CURTAILED_LISTED), ...others], "ttnn", total), rest.length ? values(headings, () => rows) : []);
  const lostMw = labels.map((_, at) => sum(curtailed.map((one) => one.mw[at])));
  choose(lostMw.indexOf(highest(lostMw)));
}
