// The grid bus by bus, and the AC check.

const BUS_PRICES = new Map(DATA.buses.map((one) => [one.bus, one]));
const WORST_LISTED = 8;
const LINK_DASHES = "7 3 2 3";
const branchName = (line) => `${line.branch} (${line.from_bus}–${line.to_bus})`;

const MARKET_VIEW = {
  name: "Market", unit: `${PER_MWH} at a bus`, digits: 2, worst: BINDS_AFTER_OUTAGES ? "at or above its limit, now or after an outage" : "at or above its limit",
  values: (bus) => BUS_PRICES.get(bus.bus).lmp, marked: () => false,
  power: (line) => line.flow_mw[chosen], loading: (line) => share(line, chosen), full: (line) => line.binding?.[chosen] || share(line, chosen) >= 0.9999,
};
const AC_VIEW = {
  name: "AC check", unit: "pu (ring: outside limits)", digits: 3, worst: "above its rating",
  values: (bus) => bus.ac?.voltage_pu || [], marked: (bus) => bus.ac?.violated[chosen],
  power: (line) => line.ac?.apparent_mva[chosen], loading: (line) => line.ac?.loading[chosen], full: (line) => line.ac?.violated[chosen],
};

function drawBranches(view, at, radius) {
  const most = Math.max(1e-9, highest(NETWORK.branches.map((line) => Math.abs(view.power(line) || 0)))), curve = branchCurves(at, radius);
  return NETWORK.branches.map((line) => {
    const loading = view.loading(line), level = view.full(line) ? 3 : loading >= 0.9 ? 2 : loading >= 0.6 ? 1 : 0;
    return withTip(svg("path", {
      d: curve(line), fill: "none", stroke: isOutOfService(line) ? FAULT_COLOR : LEVELS[level][1], "data-branch": line.branch,
      "stroke-width": radius * (0.25 + (0.6 * Math.abs(view.power(line) || 0)) / most), "stroke-dasharray": line.is_link ? LINK_DASHES : view.power(line) ? null : "4 4",
    }), `${line.is_link ? "link" : "line"} ${branchName(line)}`, () => [
      ["market", isOutOfService(line) ? "out of service" : `${powerText(line.flow_mw[chosen], 1)} · ${percent(share(line, chosen))}`],
      ...(line.ac ? [["AC", `${scaled(AC_VIEW.power(line), 1)} ${POWER.unit.replace("W", "VA")} · ${percent(AC_VIEW.loading(line))}`]] : [])]);
  });
}

function drawNetwork(view, width) {
  const radius = busRadius(width), { at, height } = busPixels(width, radius);
  const now = NETWORK.buses.map((bus) => view.values(bus)[chosen]), [low, high] = [lowest(now), highest(now)];
  const buses = NETWORK.buses.map((bus, index) => {
    const [x, y] = at.get(bus.bus), { region, lmp } = BUS_PRICES.get(bus.bus);
    return withTip(svg("g", { "data-bus": bus.bus }, [
      view.marked(bus) ? svg("circle", { cx: x, cy: y, r: radius + 4, fill: "none", stroke: "var(--bad)", "stroke-width": 2 }) : [],
      svg("circle", { cx: x, cy: y, r: radius, stroke: "var(--soft)", fill: known(now[index]) ? `rgb(${heat((now[index] - low) / (high - low || 1))})` : "var(--card)" }),
      busLabel(bus.bus, x, y - radius - 5, width),
    ]), `bus ${bus.bus}, ${area(region)}`, () => [["price", `${euros(lmp[chosen])} ${PER_MWH}`], ...(bus.ac ? [["voltage", `${number(bus.ac.voltage_pu[chosen], 3)} pu`]] : [])]);
  });
  document.getElementById("network-slider").value = chosen;
  put("network-when", whenText(chosen));
  return [
    svg("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": "the buses and lines of the grid; the table below has the values" }, [drawBranches(view, at, radius), buses]),
    now.some(known) ? ramp(number(low, view.digits), number(high, view.digits), view.unit) : el("p", { class: "bad-text" }, "There is no solution for this interval."),
    legend([...[`below 60 %, or no ${STUDY ? "constant " : ""}limit`, "60 % or more", "90 % or more", view.worst].map((name, level) => [name, LEVELS[level][1], null]), ["no flow", LEVELS[0][1], "4 4"],
      ...(NETWORK.branches.some(isOutOfService) ? [["out of service", FAULT_COLOR, "4 4"]] : []),
      ...(NETWORK.branches.some((line) => line.is_link) ? [["controllable link", LEVELS[0][1], LINK_DASHES]] : [])]),
    values(["bus", view.unit.split(" ")[0]], () => NETWORK.buses.map((bus, index) => [bus.bus, number(now[index], view.digits)])),
  ];
}

function showNetwork() {
  if (!NETWORK) return dropSection("buses");
  const slider = document.getElementById("network-slider");
  slider.max = labels.length - 1;
  slider.addEventListener("input", () => choose(Number(slider.value)));
  put("network-note", placesNote(),
    " The width of a line shows its flow, and the colour its loading.",
    !DATA.ac && DATA.bidding?.feeders.some((feeder) => !feeder.series) ? " The feeders are too many to draw here." : "");
  choices("network-choice", [...(DATA.ac ? [AC_VIEW] : []), MARKET_VIEW].map((view) => [view.name, () => fit("network", (width) => drawNetwork(view, width))]));
}

// The elements with the highest `severity`. Those that break a limit come first.
function worstInAc(elements, severity) {
  const ranked = (elements || []).filter((one) => one.ac).map((one) => ({ ...one, count: sum(one.ac.violated), severity: severity(one.ac) }));
  return ranked.filter((one) => Number.isFinite(one.severity)).sort((one, other) => Math.sign(other.count) - Math.sign(one.count) || other.severity - one.severity).slice(0, WORST_LISTED);
}

function showAc() {
  if (!DATA.ac) return dropSection("ac");
  const list = (lines) => el("ul", {}, lines.map((line) => el("li", {}, line)));
  const buses = worstInAc(NETWORK?.buses, (ac) => Math.max(1 - lowest(ac.voltage_pu), highest(ac.voltage_pu) - 1))
    .map((bus) => [bus.bus, number(lowest(bus.ac.voltage_pu), 3), number(highest(bus.ac.voltage_pu), 3), number(bus.count)]);
  const lines = worstInAc(NETWORK?.branches, (ac) => highest(ac.loading))
    .map((line) => [branchName(line), percent(line.severity), percent(share(line, line.ac.loading.indexOf(line.severity))), number(line.count)]);
  put("ac-findings", el("h3", { class: DATA.ac.within_limits ? "good-text" : "bad-text" }, `${DATA.ac.within_limits ? "✓" : "✗"} ${DATA.ac.statement[0].toUpperCase()}${DATA.ac.statement.slice(1)}`), list(DATA.ac.findings));
  put("ac-assumptions", el("h3", {}, "Assumed"), list(DATA.ac.assumptions.map((line) => (DATA.ac.guesses.includes(line) ? `guessed: ${line}` : line))));
  put("ac-buses", buses.length ? grid(["bus", "lowest pu", "highest pu", "intervals outside limits"], buses, "tnnn") : []);
  put("ac-lines", lines.length ? grid(["line", "highest loading", "market, at that time", "intervals above rating"], lines, "tnnn") : []);
}
