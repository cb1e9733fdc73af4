// The market sections: cost, exchange between areas, prices, supply and demand, loading of lines.

const STUDY = DATA.study;
const TOTALS = DATA.totals;
const alone = DATA.intervals.map((one) => !STUDY && (!one.coupled || one.excluded.length > 0));
const FAULT_COLOR = "var(--bad)";
const faultName = ({ fault, target }) => `${(fault || "fault").replaceAll("_", " ")}: ${target}`;
const faultsAt = (at) => (DATA.fault_spans ?? []).filter(({ first, last }) => first <= at && at <= last);
const isOutOfService = (line) => faultsAt(chosen).some(({ fault, target }) => fault === "line_outage" && target === line.branch);
const shaded = [
  ...(alone.some(Boolean) ? [["an area cleared its own market", "var(--shade)"]] : []),
  ...(DATA.fault_spans?.length ? [["a fault", FAULT_COLOR, null]] : []),
];
const BINDS_AFTER_OUTAGES = Boolean(STUDY ? DATA.security : DATA.outages.length);
// The hours of an interval. In a study, those of each value of a duration curve.
const each = STUDY ? TOTALS.hours / DATA.durations.all_demand.length : DATA.intervals.length ? hours(DATA.intervals[0]) : 1;
const energy = (values) => sum(values.map((value, at) => (value || 0) * hours(DATA.intervals[at])));
const falling = (values) => values.filter(known).sort((one, other) => other - one);
const none = () => note("No interval has ended yet.");
let chosen = 0, timer = 0;

function money(name, key, eur, text) {
  return known(eur) ? tile(name, [key, eur], ...worded(eur), text) : [];
}

function power(name, key, text, warn) {
  const mwh = TOTALS[key];
  if (!known(mwh)) return [];
  const [factor, unit] = [[1e8, 1e6, "TWh"], [1e5, 1e3, "GWh"], [1, 1, "MWh"], [1e-9, 1e-3, "kWh"], [-Infinity, 1, ENERGY_UNIT]].find(([least]) => mwh >= least).slice(1);
  const shown = number(mwh / factor, mwh && mwh / factor < 1000 ? 1 : 0);
  return tile(name, [key, mwh], shown, unit, text, warn && mwh > 0);
}

function showHead() {
  document.title = `${DATA.title} · GridAccord`;
  put("title", DATA.title);
  put("facts", Object.entries(DATA.facts).map(([name, value]) => `${name} ${value}`).join(" · "));
}

function congestionCauses() {
  if (STUDY) return "with a binding grid limit";
  const lines = `${number(DATA.lines.binding || 0)} of ${plural(DATA.lines.count, "line")} ${DATA.lines.binding === 1 ? "reaches" : "reach"} a limit${BINDS_AFTER_OUTAGES ? ", now or after an outage" : ""}`;
  const limits = Object.entries(DATA.limits).map(([kind, count]) => plural(count, `${kind} limit binds`, `${kind} limits bind`));
  return [lines, ...limits].join("; ");
}

// The cost of production is a part of the total cost. Results of release 0.5 have only that part.
function costTile() {
  const { total_cost_eur: total, production_cost_eur: production, co2_t } = TOTALS;
  const emitted = co2_t ? ["; it emits ", inline("co2_t", co2_t, number(co2_t)), " t CO₂"] : [];
  if (!known(total)) return money("Production cost", "production_eur", production, ["fuel and other costs of production", ...emitted]);
  const parts = moneyText(total) === moneyText(production)
    ? [inline("production_eur", production, "all"), " for production"]
    : [inline("production_eur", production, moneyText(production)), " for production, and the rest for demand response, load shedding and stored energy"];
  return money("Total cost", "total_cost_eur", total, [...parts, ...emitted]);
}

function whoPaidTile() {
  if (!DATA.who_paid) return [];
  const part = (name) => inline(`paid/${name}`, DATA.who_paid[name], moneyText(DATA.who_paid[name]));
  return money("Consumers paid", "paid/consumers", DATA.who_paid.consumers, ["as scheduled; producers and stores got ", part("producers"), ", and grid operators ", part("operators")]);
}

// Each bus with the first interval in which its price is highest, the dearest bus first.
const PEAKS = DATA.buses.filter((bus) => bus.lmp.some(known)).map((bus) => {
  const price = falling(bus.lmp)[0];
  return { ...bus, price, at: bus.lmp.indexOf(price) };
}).sort((one, other) => other.price - one.price);

function showTiles() {
  const areas = Object.values(DATA.areas);
  const electric = DATA.balances?.length ? ": electricity" : "";
  const prices = (name) => areas.flatMap((one) => one[name]).filter(known);
  const [low, high] = [Math.min(...prices("lmp_min_eur_per_mwh")), Math.max(...prices("lmp_max_eur_per_mwh"))];
  const demand = DATA.durations?.all_demand ?? labels.map((_, at) => sum(areas.map((one) => one.demand_mw[at])));
  const inHours = (value) => number(value, value % 1 ? (value < 0.1 ? 3 : 1) : 0);
  // The dearest bus of all may be in a feeder that the page does not draw, or be hidden in the mean of a day.
  const dearest = Math.abs(PEAKS[0]?.price - high) < 0.01 ? `; highest at bus ${PEAKS[0].bus}, ${labels[PEAKS[0].at]}` : "";
  put("tiles",
    markedIfDoubtful(costTile(), "costs", ...(TOTALS.co2_t ? ["emissions"] : [])),
    markedIfDoubtful(whoPaidTile(), "costs", "prices"),
    markedIfDoubtful(power(`Demand served${electric}`, "demand_mwh", `peak ${powerText(Math.max(0, ...demand))}`), "dispatch"),
    markedIfDoubtful(tile(`Average price${electric}`, ["lmp_weighted", TOTALS.lmp_weighted], number(TOTALS.lmp_weighted, 2), PER_MWH, "demand-weighted average LMP"), "prices"),
    markedIfDoubtful(tile(`Range of prices${electric}`, ["price_range", `${low} ${high}`], prices("lmp_min_eur_per_mwh").length ? `${number(low, 1)} to ${number(high, 1)}` : "–", PER_MWH, STUDY && !DATA.has_map ? "prices of the areas" : `LMPs of all buses${dearest}`), "prices"),
    markedIfDoubtful(power("Curtailed", "curtailed_mwh", "wind, sun and other free energy that was not taken"), "dispatch"),
    markedIfDoubtful(power("Energy not served", "shed_mwh", STUDY?.adequacy ? "without random outages" : "demand that could not be supplied", true), "dispatch"),
    markedIfDoubtful(tile("Congestion", ["congested_h", TOTALS.congested_hours], inHours(TOTALS.congested_hours), `of ${inHours(TOTALS.hours)} h`, DATA.lacks_flows ? NO_FLOWS : congestionCauses()), "flows", "dispatch", "security"));
}

// The parts of the total cost, unless all of it is for production.
function costParts() {
  const parts = [["production", "production_cost_eur", 1], ["demand response", "flexed_cost_eur", 1], ["shed demand", "shed_cost_eur", 1],
    ["less the value added to stores", "stored_value_eur", -1], ["less the value of units' withdrawals", "withdrawal_value_eur", -1]].filter(([, key]) => Math.abs(TOTALS[key]) >= 0.005);
  if (!known(TOTALS.total_cost_eur) || parts.every(([name]) => name === "production")) return [];
  const scale = moneyScale(parts.map(([, key]) => TOTALS[key] * MICRO));
  const rows = parts.map(([name, key, sign]) => [name, scale.cell(sign * TOTALS[key] * MICRO, { "data-figure": `cost_part/${key}`, "data-value": TOTALS[key] })]);
  return folded("Parts of the total cost", grid(["part", scale.unit], rows, "tn", ["total cost", scale.cell(TOTALS.total_cost_eur * MICRO)]));
}

function showSurpluses() {
  const regions = DATA.regions.filter((region) => known(DATA.region_totals[region]?.consumer_surplus));
  if (!regions.length) return dropSection("surpluses");
  const amounts = [["production cost", "production_cost", 1], ["cost to consumers", "consumer_surplus", -1], ["profit of producers", "producer_surplus", 1], ["profit of stores", "store_surplus", 1], ["congestion rent", "congestion_rent", 1]];
  if (regions.some((region) => DATA.region_totals[region].operator_deficit >= 1)) amounts.push(["deficits within that rent", "operator_deficit", 1]);
  const scale = moneyScale(regions.flatMap((region) => amounts.map(([, name]) => DATA.region_totals[region][name] * MICRO)));
  // A case without emission factors has a total of 0, which does not mean that it emits nothing.
  const ifEmitted = (cell) => (TOTALS.co2_t ? [cell] : []);
  const headings = ["", `price (${PER_MWH})`, ...["demand", "shed", "curtailed"].map((name) => `${name} (${ENERGY_UNIT})`), ...ifEmitted("CO2 (t)"), ...amounts.map(([label]) => `${label} (${scale.unit})`)];
  put("cost-parts", costParts());
  put("area-table", grid(headings, regions.map((region) => {
    const sums = DATA.region_totals[region];
    const cell = ([, name, sign]) => (known(sums[name]) ? scale.cell(sign * sums[name] * MICRO, { "data-figure": `${name}/${region}`, "data-value": sums[name] }) : "–");
    return [area(region), number(sums.lmp_weighted, 2), ...[sums.demand_mwh, sums.shed_mwh, sums.curtailed_mwh].map((mwh) => scaled(mwh)), ...ifEmitted(number(sums.co2_t)), ...amounts.map(cell)];
  }), `s${"n".repeat(headings.length - 1)}`));
}

// The map: one arrow with the net flow for each pair of areas. The list beside it has their tie-lines and links.

const MAPPED = allRegions();
const PAIRS = pairs();
const opened = new Set();
const FLOWS_WRITTEN = 10;

function pairs() {
  const found = new Map();
  for (const tie of DATA.ties) {
    const ends = [tie.from_region, tie.to_region].sort((one, other) => place(one) - place(other));
    const key = ends.join("\u0000");
    if (!found.has(key)) found.set(key, { key, ends, ties: [] });
    found.get(key).ties.push(tie);
  }
  return [...found.values()].sort((one, other) => place(one.ends[0]) - place(other.ends[0]) || place(one.ends[1]) - place(other.ends[1]));
}
const netFlow = (pair, at) => sum(pair.ties.map((tie) => (tie.from_region === pair.ends[0] ? 1 : -1) * (tie.flow_mw[at] || 0)));
const share = (tie, at) => (known(tie.flow_mw[at]) && tie.limit_mw[at] ? Math.abs(tie.flow_mw[at]) / tie.limit_mw[at] : null);
const strongest = Math.max(1e-9, ...PAIRS.flatMap((pair) => labels.map((_, at) => Math.abs(netFlow(pair, at)))));
const LEVELS = [[`below 60 % of every ${STUDY ? "constant " : ""}limit`, "var(--calm)"], ["a line or link at 60 % or more", "var(--busy)"], ["at 90 % or more", "var(--full)"], [BINDS_AFTER_OUTAGES ? "at its limit, now or after an outage" : "at its limit", "var(--binding)"]];

function level(pair, at) {
  if (pair.ties.some((tie) => tie.binding[at])) return 3;
  const most = Math.max(0, ...pair.ties.map((tie) => share(tie, at) || 0));
  return most >= 0.9 ? 2 : most >= 0.6 ? 1 : 0;
}

// The positions of the areas: as on a map if the case has coordinates, or else on a ring.
function spots(width, height, radius) {
  const count = MAPPED.length, given = DATA.places || {};
  if (count > 1 && MAPPED.every((region) => given[region])) return onMap(given, width, height, radius);
  const across = width / 2 - radius - 16, down = height / 2 - radius - 18;
  return Object.fromEntries(MAPPED.map((region, number) => {
    const turn = (count === 2 ? Math.PI : -Math.PI / 2) + (2 * Math.PI * number) / count, far = count === 1 ? 0 : 1;
    return [region, [width / 2 + far * across * Math.cos(turn), height / 2 - 6 + (count === 3 ? height * 0.07 : 0) + far * down * Math.sin(turn)]];
  }));
}

function onMap(given, width, height, radius) {
  const narrow = Math.cos((sum(MAPPED.map((region) => given[region][0])) / MAPPED.length) * (Math.PI / 180));
  const at = MAPPED.map((region) => [given[region][1] * narrow, -given[region][0]]);
  const [low, high] = [Math.min, Math.max].map((pick) => [0, 1].map((axis) => pick(...at.map((spot) => spot[axis]))));
  const room = [width - 2 * radius - 40, height - 2 * radius - 44];
  const scale = Math.min(...[0, 1].map((axis) => room[axis] / (high[axis] - low[axis] || 1e-9)));
  const found = at.map((spot) => [0, 1].map((axis) => [width, height - 12][axis] / 2 + (spot[axis] - (low[axis] + high[axis]) / 2) * scale));
  for (let time = 0; time < 60; time++) apart(found, 2 * radius + 34, [[radius + 8, width - radius - 8], [radius + 8, height - radius - 24]]);
  return Object.fromEntries(MAPPED.map((region, number) => [region, found[number]]));
}

// Push areas that overlap away from each other, within the picture.
function apart(spots, least, bounds) {
  spots.forEach((one, number) => spots.slice(0, number).forEach((other) => {
    const [dx, dy] = [one[0] - other[0] || 0.1, one[1] - other[1]], far = Math.hypot(dx, dy);
    if (far >= least) return;
    const push = (least - far) / 2 / far;
    [one, other].forEach((spot, side) => [dx, dy].forEach((part, axis) => {
      spot[axis] = Math.min(bounds[axis][1], Math.max(bounds[axis][0], spot[axis] + (side ? -1 : 1) * part * push));
    }));
  }));
}

function drawGraph(width) {
  const height = MAPPED.length < 3 ? 200 : Math.min(MAPPED.length > 5 ? 600 : 460, Math.max(280, width * (MAPPED.length > 5 ? 0.9 : 0.7))), radius = Math.min(40, Math.max(24, width / (MAPPED.length > 5 ? 17 : 14)));
  const at = spots(width, height, radius), taken = Object.values(at).map(([x, y]) => [x - radius, y - radius, x + radius, y + radius + 18]);
  const root = svg("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": "areas and the net flow between them; the list beside it has the values" });
  const flows = PAIRS.map((pair) => [pair, netFlow(pair, chosen)]).sort((one, other) => Math.abs(one[1]) - Math.abs(other[1]));
  root.append(...flows.map(([pair, flow]) => arrow(pair, flow, at, radius)));
  MAPPED.forEach((region) => root.append(bubble(region, at[region], radius)));
  for (const [pair, flow] of [...flows].reverse().slice(0, FLOWS_WRITTEN)) {
    const text = flowLabel(pair, flow, at, taken);
    if (text) root.append(text);
  }
  if (DATA.bidding) root.setAttribute("viewBox", `0 0 ${width} ${drawBusbars(root, at, radius, width, height)}`);
  return root;
}

// An arrow from the exporting to the importing area. Its width shows the net flow.
function arrow(pair, flow, at, radius) {
  const [from, to] = (flow >= 0 ? pair.ends : [...pair.ends].reverse()), [one, other] = [at[from], at[to]];
  const far = Math.hypot(other[0] - one[0], other[1] - one[1]) || 1, unit = [0, 1].map((axis) => (other[axis] - one[axis]) / far);
  const wide = 1.5 + (8 * Math.abs(flow)) / strongest, head = 7 + wide, color = LEVELS[level(pair, chosen)][1];
  const on = (spot, steps) => [0, 1].map((axis) => spot[axis] + unit[axis] * steps);
  const [start, tip] = [on(one, radius + 3), on(other, -radius - 4)], neck = on(tip, -head), side = [-unit[1] * head * 0.62, unit[0] * head * 0.62];
  const drawn = svg("g", { class: "pair", "data-pair": pair.ends.join("/"), "data-flow": flow, opacity: Math.abs(flow) < strongest / 8 ? 0.5 : null }, [
    svg("path", { d: `M${start}L${tip}`, stroke: "transparent", "stroke-width": 18 }),
    svg("path", { d: `M${start}L${neck}`, stroke: color, "stroke-width": wide }),
    svg("path", { d: `M${tip}L${neck[0] + side[0]} ${neck[1] + side[1]}L${neck[0] - side[0]} ${neck[1] - side[1]}Z`, fill: color }),
  ]);
  const rows = pair.ties.map((tie) => [`${tie.is_link ? "link" : "tie-line"} ${tie.branch}`, `${powerText(tie.flow_mw[chosen])} · ${percent(share(tie, chosen))}`]);
  drawn.addEventListener("pointermove", (event) => showTip(event, `${area(from)} to ${area(to)}: ${powerText(Math.abs(flow))}`, rows.slice(0, 8)));
  drawn.addEventListener("pointerleave", hideTip);
  drawn.addEventListener("click", () => openPair(pair));
  return drawn;
}

// The largest flows are written next to their arrows if there is room. The list has all of them.
function flowLabel(pair, flow, at, taken) {
  const [one, other] = pair.ends.map((region) => at[region]), text = powerText(Math.abs(flow)), half = text.length * 3.4;
  const [dx, dy] = [other[0] - one[0], other[1] - one[1]], far = (Math.hypot(dx, dy) || 1) * (dx < 0 ? -1 : 1);
  const beside = (Math.abs(dy / far) * half + Math.abs(dx / far) * 7 + 5 + (4 * Math.abs(flow)) / strongest) / far, normal = [dy * beside, -dx * beside];
  for (const along of [0.5, 0.42, 0.58, 0.34, 0.66]) {
    const [x, y] = [0, 1].map((axis) => one[axis] + (other[axis] - one[axis]) * along + normal[axis]), box = [x - half, y - 10, x + half, y + 8];
    if (taken.some((other) => box[0] < other[2] && other[0] < box[2] && box[1] < other[3] && other[1] < box[3])) continue;
    taken.push(box);
    return svg("text", { x, y: y + 4, "text-anchor": "middle", class: "halo" }, text);
  }
  return null;
}

function bubble(region, [x, y], radius) {
  const interval = DATA.intervals[chosen], price = interval && DATA.areas[region] ? DATA.areas[region].lmp_weighted_eur_per_mwh[chosen] : null;
  const itself = !STUDY && interval && (interval.excluded.includes(region) || !interval.coupled), name = area(region);
  const text = (dy, value, size, more) => svg("text", { x, y: y + dy, "text-anchor": "middle", style: `font-size:${size}px`, ...more }, value);
  return svg("g", {}, [
    svg("circle", { cx: x, cy: y, r: radius, fill: "var(--card)" }),
    svg("circle", { cx: x, cy: y, r: radius, fill: regionColor(region), "fill-opacity": 0.13, stroke: regionColor(region), "stroke-width": 3, "stroke-dasharray": itself ? "6 5" : null }),
    text(3, number(price, 2), radius * 0.42, { "font-weight": 650 }),
    text(radius * 0.42 + 3, PER_MWH, Math.max(8, radius * 0.24), { class: "soft" }),
    text(radius + 15, (name.length > 16 ? `${name.slice(0, 15)}…` : name) + (itself ? " (own market)" : ""), 13, { class: "halo", "font-weight": 600 }),
  ]);
}

function openPair(pair) {
  opened.add(pair.key);
  showExchange();
  const details = document.querySelector(`#exchange details[data-number="${PAIRS.indexOf(pair)}"]`);
  details.scrollIntoView({ block: "nearest" });
  details.firstElementChild.focus({ preventScroll: true });
}

function countOfTies({ ties }) {
  const links = ties.filter((tie) => tie.is_link).length;
  return [[ties.length - links, "line"], [links, "link"]].filter(([count]) => count).map(([count, word]) => plural(count, word)).join(", ");
}

// Each pair of areas. Expanding a pair shows its tie-lines.
function showExchange() {
  const rows = PAIRS.map((pair, row) => {
    const flow = netFlow(pair, chosen), [from, to] = (flow >= 0 ? pair.ends : [...pair.ends].reverse()).map(area);
    const [state, color] = LEVELS[level(pair, chosen)];
    const details = el("details", { "data-number": row }, el("summary", {}, [
      el("i", { style: `background:${color}`, title: state }), el("span", {}, `${from} → ${to}`), el("b", {}, powerText(Math.abs(flow))), el("small", {}, countOfTies(pair))]));
    const ties = pair.ties.map((tie) => [`${tie.branch} (${tie.from_bus ?? area(tie.from_region)}–${tie.to_bus ?? area(tie.to_region)})`, el("span", { "data-tie": tie.branch, "data-flow": tie.flow_mw[chosen] ?? "" }, scaled(tie.flow_mw[chosen])), scaled(tie.limit_mw[chosen]), percent(share(tie, chosen)), number(tie.shadow_price_eur_per_mwh[chosen], 2)]);
    const fill = () => details.append(grid(["line or link", POWER.unit, "limit", "loading", PER_MWH], ties, "snnnn"));
    details.open = opened.has(pair.key);
    if (details.open) fill();
    details.addEventListener("toggle", () => {
      if (details.open === opened.has(pair.key)) return;
      opened[details.open ? "add" : "delete"](pair.key);
      if (details.open && details.children.length === 1) fill();
    });
    return details;
  });
  put("exchange", rows.length ? [el("h3", {}, "Exchange between areas"), el("div", { class: "list" }, rows)] : note(DATA.lacks_flows ? NO_FLOWS : DATA.regions.length > 1 ? "No tie-line or link joins the areas." : "There is only one area, so there is no exchange."));
}

function showInterval() {
  const interval = DATA.intervals[chosen];
  if (!interval) return put("interval", none());
  const rows = DATA.regions.map((region) => {
    const made = sum(Object.entries(DATA.mix[region] || {}).filter(([kind]) => kind !== "load").map(([, values]) => values[chosen]));
    const out = sum(PAIRS.filter((pair) => pair.ends.includes(region)).map((pair) => (pair.ends[0] === region ? 1 : -1) * netFlow(pair, chosen)));
    const one = DATA.areas[region];
    return [area(region), number(one.lmp_weighted_eur_per_mwh[chosen], 2), scaled(0 - (DATA.mix[region]?.load?.[chosen] ?? 0)), scaled(made), DATA.lacks_flows ? "–" : scaled(out)];
  });
  const lines = (DATA.congested?.[chosen] ?? []).map((line) => [`${line.branch} (${line.from_bus}–${line.to_bus}) in ${area(line.region)}`, scaled(Math.abs(line.flow_mw)), number(line.shadow_price_eur_per_mwh, 2)]);
  const without = interval.excluded?.length ? `${plural(interval.excluded.length, "area was excluded and cleared its own market", "areas were excluded and cleared their own markets")} (${interval.excluded.map(area).join(", ")}).` : "";
  put("interval",
    grid(["area", PER_MWH, `demand ${POWER.unit}`, `supply ${POWER.unit}`, `export ${POWER.unit}`], rows, "snnnn"),
    faultsAt(chosen).map((span) => el("p", { class: "note bad-text" }, `Fault: ${faultName(span)}`)),
    STUDY || interval.coupled ? (without ? note(without) : []) : note("Not coupled: every area cleared its own market."),
    lines.length ? [el("h3", {}, "Congested lines within areas"), grid(["line", POWER.unit, PER_MWH], lines, "tnn")] : []);
}

function choose(at) {
  chosen = at;
  for (const id of ["graph", "flows", "network", "feeder", "bidding-curve"]) document.getElementById(id)?.redraw?.();
  document.querySelectorAll("svg .chosen").forEach((mark) => mark.moveTo(at));
  const slider = document.getElementById("slider");
  if (!slider) return;
  slider.value = at;
  slider.setAttribute("aria-valuetext", labels[at] || "");
  put("when", whenText(at));
  showExchange();
  showInterval();
}
const whenText = (at) => (HAS_LONG_STEPS ? `mean of the ${DATA.step} from ${labels[at]}` : labels[at] || "");

// A button that chooses an interval, and leads to its map.
function intervalButton(at, text) {
  const button = el("button", { type: "button", class: "time" }, text);
  button.addEventListener("click", () => {
    choose(at);
    document.querySelector("#buses, #areas")?.scrollIntoView();
  });
  return button;
}

function play() {
  const button = document.getElementById("play"), running = timer !== 0;
  clearInterval(timer);
  timer = running ? 0 : setInterval(() => choose((chosen + 1) % labels.length), 700);
  button.textContent = running ? "▶" : "❚❚";
  button.setAttribute("aria-label", running ? "Play the intervals" : "Stop");
}

function showGrid() {
  if (STUDY && !DATA.has_map) return dropSection("areas");
  const slider = document.getElementById("slider"), tight = (at) => DATA.ties.filter((tie) => tie.binding[at]).length * 1000 + (DATA.congested?.[at].length ?? 0);
  slider.max = Math.max(0, labels.length - 1);
  slider.addEventListener("input", () => choose(Number(slider.value)));
  document.getElementById("play").addEventListener("click", play);
  document.getElementById("player").hidden = labels.length < 2;
  chosen = labels.reduce((best, _, at) => (tight(at) > tight(best) ? at : best), 0);
  fit("graph", drawGraph);
  if (PAIRS.length || DATA.bidding) put("graph-key", legend(LEVELS), DATA.bidding ? note("A feeder exports (↑) or imports (↓). Click it for its charts.") : []);
  choose(chosen);
}

// Prices.

const euros = (value) => number(value, 2);

function showPrices() {
  if (!labels.length) return put("prices", none());
  const series = DATA.regions.map((region) => {
    const one = DATA.areas[region], band = DATA.regions.length <= 4 ? { low: one.lmp_min_eur_per_mwh, high: one.lmp_max_eur_per_mwh } : {};
    return { name: area(region), color: regionColor(region), dash: regionDash(region), values: one.lmp_weighted_eur_per_mwh, ...band };
  });
  const key = series.map((one) => [one.name, one.color, one.dash]);
  fit("prices", (width) => stepLines({ title: `price of each area over time, ${CURRENCY} per MWh`, unit: PER_MWH, across: "time", series, shade: alone, width, height: 270, format: euros }));
  put("prices-key", legend([...key, ...shaded]), values(["interval", ...series.map((one) => one.name)], () => labels.map((label, at) => [label, ...series.map((one) => euros(one.values[at]))])));
  const sorted = series.map((one, at) => ({ ...one, low: null, high: null, values: falling(DATA.durations?.prices[DATA.regions[at]] ?? one.values) })).filter((one) => one.values.length);
  if (sorted.length) fit("price-duration", (width) => stepLines({ title: "price duration curve of each area", unit: PER_MWH, across: each, series: sorted, width, height: 230, format: euros }));
  showHeat();
  showPeaks();
}

const BUSES_NAMED = 20;
const PEAKS_LISTED = 5;

function showPeaks() {
  const rows = PEAKS.slice(0, PEAKS_LISTED).map((bus) => [bus.bus, area(bus.region), intervalButton(bus.at, whenText(bus.at)), euros(bus.price)]);
  if (rows.length) put("peaks", el("h3", {}, "Dearest buses"), grid(["bus", "area", "dearest time", PER_MWH], rows, "sssn"));
}

// The scale of colours leaves out the lowest and highest 2 % of prices. Otherwise an hour of scarcity would hide all other differences.
function showHeat() {
  const all = (DATA.buses.length ? DATA.buses.flatMap((bus) => bus.lmp) : Object.values(DATA.areas).flatMap((one) => one.lmp_weighted_eur_per_mwh)).filter(known).sort((one, other) => one - other);
  const [low, high] = [0.02, 0.98].map((part) => all[Math.round(part * (all.length - 1))]);
  const count = (region) => DATA.buses.filter((bus) => bus.region === region).length;
  const draw = (title, rows, groups) => () => fit("heat", (width) => heatMap({ title, rows, groups, low, high, width, format: (value) => `${euros(value)} ${PER_MWH}` }));
  const buses = DATA.buses.map((bus) => ({ name: `bus ${bus.bus}`, values: bus.lmp }));
  const groups = buses.length <= BUSES_NAMED ? DATA.buses.map(({ bus }) => [bus, 1]) : DATA.regions.map((region) => [area(region), count(region)]);
  const areas = DATA.regions.map((region) => ({ name: area(region), values: DATA.areas[region].lmp_weighted_eur_per_mwh }));
  choices("heat-choice", [
    ["Buses", draw("price of each bus over time", buses, groups)],
    ["Areas", draw("price of each area over time", areas, DATA.regions.map((region) => [area(region), 1]))],
  ].slice(DATA.buses.length ? 0 : 1));
  put("heat-key", ramp(`${all[0] < low ? "≤ " : ""}${euros(low)}`, `${all[all.length - 1] > high ? "≥ " : ""}${euros(high)}`, PER_MWH));
}

// Supply and demand.

function showSupply(regions) {
  const total = (kind) => labels.map((_, at) => sum(regions.map((region) => ((DATA.mix[region] || {})[kind] || [])[at])));
  const kinds = inOrder(allKinds.filter((kind) => kind !== "load" && total(kind).some(Boolean)));
  const layers = kinds.map((kind) => ({ name: kindName(kind), color: kindColor(kind), values: total(kind) }));
  const demand = labels.map((_, at) => sum(regions.map((region) => DATA.areas[region].demand_mw[at])));
  const line = { name: "demand", values: demand };
  fit("mix", (width) => stackedBars({ title: "supply by kind of unit, and demand", ...POWER, layers, line, shade: alone, width, height: 300, format: powerText }));
  put("mix-key", legend([...layers.map((layer) => [layer.name, layer.color]), ["demand", "var(--ink)", null], ...shaded]),
    layers.some((layer) => layer.values.some((mw) => mw < 0)) ? note("Withdrawals are drawn below zero. Demand includes those of units, such as an export to the grid above, but not those of stores.") : [],
    values(["interval", ...layers.map((layer) => `${layer.name} ${POWER.unit}`), `demand ${POWER.unit}`], () => labels.map((label, at) => [label, ...[...layers, line].map((one) => scaled(one.values[at]))])));
  const curve = STUDY ? (regions.length > 1 ? DATA.durations.all_demand : DATA.durations.demand[regions[0]]) : demand;
  const series = [{ name: "demand", color: "var(--accent)", values: falling(curve) }];
  fit("load-duration", (width) => stepLines({ title: "load duration curve", ...POWER, across: each, series, width, height: 230, format: powerText }));
}

function showLost() {
  const layers = [["curtailed", "#56b4e9", "curtailed"], ["not served", "#d55e00", "shed"]]
    .map(([name, color, key]) => ({ name, color, values: DATA.lost[key] }));
  document.getElementById("lost-part").hidden = !layers.some((layer) => layer.values.some(known));
  if (!layers.some((layer) => layer.values.some(Boolean))) return put("lost", note("Nothing was curtailed, and all demand was served."));
  fit("lost", (width) => stackedBars({ title: "power that was curtailed, and demand that was not served", ...POWER, width, height: 230, layers, format: powerText }));
  put("lost-key", legend(layers.map((layer) => [layer.name, layer.color])));
}

function showMix() {
  if (!labels.length) return put("mix", none());
  showLost();
  choices("mix-choice", [["All areas", () => showSupply(DATA.regions)], ...(DATA.regions.length > 1 ? DATA.regions : []).map((region) => [area(region), () => showSupply([region])])]);
}
