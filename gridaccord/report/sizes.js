// The sizes, the gap and the gains, which the pages of a plan and of a benefit share. The first two need sizes.html.

const GROUP_COLORS = { consumers: "#0072b2", producers: "#d55e00", stores: "#009e73", congestion_rent: "#cc79a7" };
const LEAST_GAP = 1e-6;
const amount = (value) => worded(value).join(" ");
const items = (texts) => texts.map((text) => el("li", {}, withCode(text)));
const table = ([headings, ...rows], kinds) => grid(headings, rows, kinds);

// The gap of each round, on a scale of powers of ten.
function gapChart(rounds, width) {
  const powers = rounds.map((round) => Math.log10(Math.min(1, Math.max(round.gap, LEAST_GAP))));
  const [low, high] = [Math.min(Math.floor(Math.min(...powers)), -1), 0];
  const across = (axis, size, x) => {
    const every = Math.ceil(rounds.length / (size.width / 60));
    rounds.forEach((round, at) => at % every || axis.append(svg("text", { x: x(at + 0.5), y: size.height - size.bottom + 17, "text-anchor": "middle" }, String(round.round))));
    axis.append(svg("text", { x: size.width - size.right, y: size.height - 4, "text-anchor": "end" }, "round"));
  };
  const { root, size, x, bottom } = frame({ width, height: 220, count: rounds.length, rows: true, across, edge: { left: 76, top: 10 }, title: "the gap after each round" }, 0, 1);
  const y = (power) => size.top + ((bottom - size.top) * (high - power)) / (high - low);
  const axis = svg("g", { class: "axis" });
  for (let power = low; power <= high; power++) {
    axis.append(svg("line", { x1: size.left, x2: width - size.right, y1: y(power), y2: y(power) }));
    axis.append(svg("text", { x: size.left - 8, y: y(power) + 4, "text-anchor": "end" }, `${Number(`1e${power + 2}`)} %`));
  }
  const points = powers.map((power, at) => [x(at + 0.5), y(power)]);
  root.append(axis, svg("polyline", { points: points.join(" "), fill: "none", stroke: GROUP_COLORS.consumers, "stroke-width": 2.2 }));
  root.append(...points.map(([cx, cy], at) => svg("circle", { cx, cy, r: 3.5, stroke: GROUP_COLORS.consumers, fill: rounds[at].is_relaxed ? "var(--card)" : GROUP_COLORS.consumers })));
  return root;
}

function showSizes() {
  if (!DATA.sizing) return ["sizes", "search"].forEach(dropSection);
  if (!DATA.sizing.circuits.length) document.getElementById("whole-circuits").remove();
  if (!DATA.sizing.periods.length) dropSection("sizes-in-periods");
  const [headings, ...sizes] = DATA.size_rows;
  put("size-table", grid(headings, sizes, "tnnnnnn", ["together", "", "", number(DATA.costs.investment), "", "", ""]));
  if (DATA.unbuilt_rows.length > 1) put("unbuilt-table", table(DATA.unbuilt_rows, "ttnn"));
  else dropSection("unbuilt");
  const rounds = DATA.sizing.rounds.filter((round) => known(round.gap));
  const rows = () => rounds.map((round) => [String(round.round), number(round.cost), number(Math.floor(round.lower_bound))]);
  fit("gap-chart", (width) => [gapChart(rounds, width), values(["round", `least cost (${CURRENCY})`, `lower bound (${CURRENCY})`], rows)]);
}

function gainTable([headings, ...rows]) {
  const signed = (text) => el("span", { class: { "+": "good-text", "-": "bad-text" }[text[0]] }, text);
  const cells = rows.map(([region, ...gains]) => [area(region), ...gains.map(signed)]);
  return grid([`in ${CURRENCY}`, ...headings.slice(1)], cells.slice(0, -1), "snnnnn", cells.at(-1));
}

function showGains() {
  put("gain-table", gainTable(DATA.gain_rows));
  const groups = Object.entries(GROUP_COLORS).map(([key, color]) => ({ key, color, name: key.replace("_", " ") }));
  const bars = DATA.regions.map((region) => ({ name: area(region), parts: groups.map((group) => ({ ...group, value: DATA.gains[region][group.key] })) }));
  fit("gain-bars", (width) => [divergingBars(bars, amount, width), legend([...groups.map(({ name, color }) => [name, color]), ["together", "var(--ink)"]])]);
}
