// Runs with several carriers: the flows between carriers, their prices, and the savings from coupling them.

const CARRIERS = Object.keys(DATA.carriers);
const CARRIER_COLORS = { electricity: "#e6b11f", gas: "#8a6bbf", heat: "#d9502b", cold: "#3fb8b0", water: "#2f7fd0" };
const carrierColor = (carrier) => CARRIER_COLORS[carrier] || OTHER_COLORS[CARRIERS.indexOf(carrier) % OTHER_COLORS.length];
const flowView = { regions: DATA.regions, span: "day" };
const SMALLEST_MW = 1e-4;

// The energy of each carrier, role, kind and direction in some intervals. Any surplus or deficit is shown as trade with other areas.
function balances(regions, places) {
  const found = new Map(), rows = DATA.balances.filter((row) => regions.includes(row.region));
  const add = ({ carrier, role, kind }, mw, at) => {
    if (Math.abs(mw || 0) < SMALLEST_MW) return;
    const key = JSON.stringify([carrier, role, kind, mw > 0]);
    if (!found.has(key)) found.set(key, { carrier, role, kind, feeds: mw > 0, mwh: 0 });
    found.get(key).mwh += Math.abs(mw) * hours(DATA.intervals[at]);
  };
  for (const at of places) {
    rows.forEach((row) => add(row, row.power_mw[at], at));
    for (const carrier of CARRIERS) add({ carrier, role: "trade", kind: "other areas" }, -sum(rows.filter((row) => row.carrier === carrier).map((row) => row.power_mw[at])), at);
  }
  return [...found.values()];
}

// Carriers and converters form the middle of the diagram. The diagram cannot show loops, so a flow that leads backwards gets a separate node.
function flowGraph(parts, amount) {
  const nodes = new Map(), flows = [], outer = [];
  const named = (key, made) => nodes.get(key) || nodes.set(key, { column: 0, ...made }).get(key);
  const reaches = (from, to) => from === to || flows.some((flow) => flow.from === from && reaches(flow.to, to));
  const converts = (part) => part.role === "conversion" && parts.some((other) => other.role === part.role && other.kind === part.kind && other.feeds !== part.feeds);
  for (const part of [...parts].sort((one, other) => other.mwh - one.mwh)) {
    const color = carrierColor(part.carrier), text = (mwh) => amount(part.carrier, mwh), name = part.kind === "load" ? "demand" : kindName(part.kind);
    const carrier = named(`carrier ${part.carrier}`, { name: part.carrier, color, text });
    const ends = (other) => (part.feeds ? [other, carrier] : [carrier, other]);
    let other = converts(part) && named(`converter ${part.kind}`, { name, color: "var(--soft)", text: () => "" });
    if (!other || reaches(...ends(other).reverse())) {
      other = named(part, { name, color, text });
      outer.push([other, carrier, part.feeds ? -1 : 1]);
    }
    const [from, to] = ends(other);
    flows.push({ from, to, size: part.mwh, color, text: text(part.mwh) });
  }
  nodes.forEach(() => flows.forEach(({ from, to }) => { to.column = Math.max(to.column, from.column + 1); }));
  for (const [one, carrier, side] of outer) one.column = carrier.column + side;
  return { nodes: [...nodes.values()], flows };
}

function drawFlows(width) {
  const { regions, span } = flowView, within = { interval: (at) => at === chosen, day: (at) => starts[at].slice(0, 10) === starts[chosen].slice(0, 10), run: () => true };
  const amount = (carrier, mwh) => {
    const { unit, mwh_per_unit } = DATA.carriers[carrier], value = mwh / mwh_per_unit / (span === "interval" ? each : 1);
    if (unit === "MWh") return `${scaled(value)} ${span === "interval" ? POWER.unit : ENERGY_UNIT}`;
    return `${number(value, value < 10 ? 1 : 0)} ${span === "interval" ? `${unit}/h` : unit}`;
  };
  const { nodes, flows } = flowGraph(balances(regions, labels.map((_, at) => at).filter(within[span])), amount);
  document.getElementById("flow-slider").value = chosen;
  put("flow-when", { interval: labels[chosen], day: day(starts[chosen]), run: plural(labels.length, "interval") }[span]);
  document.getElementById("flows").classList.toggle("wide", flows.length > 0 && width < LEAST_SANKEY_WIDTH);
  if (!flows.length) return note("No energy flows.");
  return [sankey({ title: "flows of energy from sources through converters to demand; the table below has the values", nodes, flows, width }),
    values(["flow", "amount"], () => flows.map((flow) => [`${flow.from.name} → ${flow.to.name}`, flow.text]))];
}

function showCarrierPrices() {
  document.getElementById("carrier-prices").append(...CARRIERS.map((carrier, at) => el("div", {}, [el("h3", {}, `Price of ${carrier}`), el("div", { id: `carrier-${at}` })])));
  Object.entries(DATA.carriers).forEach(([carrier, { unit, prices }], at) => {
    const series = Object.entries(prices).map(([region, values]) => ({ name: area(region), color: regionColor(region), dash: regionDash(region), values }));
    fit(`carrier-${at}`, (width) => [stepLines({ title: `price of ${carrier} in each area`, unit: `${CURRENCY}/${unit}`, across: "time", series, shade: alone, width, height: 180, format: euros }),
      legend(series.map((one) => [one.name, one.color, one.dash]))]);
  });
}

function showSavings() {
  const [apart] = DATA.coupling, names = ["nothing", "carriers within each area", "areas, each carrier by itself", "areas and carriers"];
  const isComparable = (one) => known(one.eur) && known(apart.eur) && Math.abs(one.shed_mwh - apart.shed_mwh) < 1e-3;
  const rows = DATA.coupling.map((one, at) => [names[at], figure(`coupling/${at}`, one.eur, number(one.eur)),
    ...(at && isComparable(one) ? [number(apart.eur - one.eur), percent(apart.eur > 0 ? 1 - one.eur / apart.eur : null)] : ["–", "–"]), scaled(one.shed_mwh, 1)]);
  put("savings", grid(["coupled", `cost ${CURRENCY}`, `saving ${CURRENCY}`, "saving", `not served ${ENERGY_UNIT}`], rows, "tnnnn"),
    DATA.coupling.every(isComparable) ? [] : note("A row shows a saving only if it serves as much demand as the first row."));
}

function showCarriers() {
  if (!CARRIERS.length) return document.querySelectorAll('#carriers, [href="#carriers"]').forEach((one) => one.remove());
  const view = (change) => () => { Object.assign(flowView, change); fit("flows", drawFlows); }, slider = document.getElementById("flow-slider");
  slider.max = labels.length - 1;
  slider.addEventListener("input", () => choose(Number(slider.value)));
  choices("flow-area", [["All areas", view({ regions: DATA.regions })], ...(DATA.regions.length > 1 ? DATA.regions : []).map((region) => [area(region), view({ regions: [region] })])]);
  choices("flow-span", [["Day", view({ span: "day" })], ["Interval", view({ span: "interval" })], ["Whole run", view({ span: "run" })]]);
  const sizes = Object.entries(DATA.carriers).filter(([, one]) => one.unit !== "MWh").map(([carrier, one]) => ` One ${one.unit} of ${carrier} counts as ${number(one.mwh_per_unit * 1000, 2)} kWh.`);
  put("flow-note", "Converters lose energy or take it from their surroundings, so their input and output differ. Demand includes the heat that pipes lose.", sizes);
  for (const id of ["h-areas", "h-price", "h-supply"]) document.getElementById(id).append(": electricity");
  showCarrierPrices();
  showSavings();
}
