// The report of a study. Money is in whole units here, and a step of a chart may cover many intervals.

const SUMMARY = DATA.summary;
const TOTALS = SUMMARY.totals;
let chosen = 0;
function choose(at) {
  chosen = at;
  document.querySelectorAll(".chosen").forEach((mark) => mark.moveTo(at));
}

function showTotals() {
  const total = (name, key, [shown, unit], text, warn) => tile(name, [key, TOTALS[key]], shown, unit, text, warn);
  const inWords = (mwh) => (mwh >= 1e5 ? [number(mwh / 1e3), "GWh"] : [scaled(mwh), ENERGY_UNIT]);
  const estimate = (name, key, unit, format) => tile(name, [key, SUMMARY.adequacy[key]], format(SUMMARY.adequacy[key], 2), unit,
    `with random outages; standard error ${format(SUMMARY.adequacy[`${key}_error`], 2)}`);
  put("tiles", [
    total("Total cost", "total_cost_eur", worded(TOTALS.total_cost_eur), "with flexed and shed demand, and stored energy"),
    total("Production cost", "production_cost_eur", worded(TOTALS.production_cost_eur), "the true costs of all units"),
    total("Price", "lmp_weighted", [number(TOTALS.lmp_weighted, 2), "EUR/MWh"], "weighted by demand"),
    total("CO2", "co2_t", [number(TOTALS.co2_t), "t"], "from units with an emission rate"),
    total("Served demand", "demand_mwh", inWords(TOTALS.demand_mwh), "without the charging of stores"),
    total("Shed demand", "shed_mwh", inWords(TOTALS.shed_mwh), "without random outages", TOTALS.shed_mwh > 0),
    total("Curtailed", "curtailed_mwh", inWords(TOTALS.curtailed_mwh), "offered at no cost, and not used"),
    total("Congestion", "congested_hours", [number(TOTALS.congested_hours), "h"], `of ${number(TOTALS.hours)} hours`),
  ], SUMMARY.adequacy ? [estimate("Loss of load (LOLE)", "lole_h", "h", number), estimate("Energy not served (EENS)", "eens_mwh", ENERGY_UNIT, scaled)] : []);
}

function showAreas() {
  const amounts = (sums) => [sums.production_cost, -sums.consumer_surplus, sums.producer_surplus, sums.store_surplus, sums.congestion_rent].map((eur) => eur * MICRO);
  const scale = moneyScale(Object.values(SUMMARY.regions).flatMap(amounts));
  const headings = [
    "", "price (EUR/MWh)", ...["demand", "shed", "curtailed"].map((name) => `${name} (${ENERGY_UNIT})`), "CO2 (t)",
    ...["production cost", "cost to consumers", "profit of producers", "profit of stores", "congestion rent"].map((name) => `${name} (${scale.unit})`),
  ];
  put("area-table", grid(headings, DATA.regions.map((region) => {
    const sums = SUMMARY.regions[region];
    const energies = [sums.demand_mwh, sums.shed_mwh, sums.curtailed_mwh].map((mwh) => scaled(mwh));
    return [area(region), number(sums.lmp_weighted, 2), ...energies, number(sums.co2_t), ...amounts(sums).map(scale.text)];
  }), `s${"n".repeat(headings.length - 1)}`));
}

function showPrices() {
  const options = { unit: "EUR/MWh", format: (value) => number(value, 2) };
  const ofRegions = (lists) => DATA.regions.map((region, at) => ({ name: area(region), color: regionColor(region), dash: regionDash(region), values: lists[at] }));
  timeChart("prices", { ...options, title: "price of each area", series: ofRegions(DATA.prices) });
  const across = TOTALS.hours / DATA.price_duration[0].length;
  fit("price-duration", (width) => stepLines({ ...options, width, across, title: "price duration", series: ofRegions(DATA.price_duration) }));
}

function showMix(regions) {
  const ofKind = (kind) => labels.map((_, at) => sum(regions.map((region) => DATA.mix[region]?.[kind]?.[at])));
  const layers = inOrder(allKinds.filter((kind) => kind !== "load"))
    .map((kind) => ({ name: kindName(kind), color: kindColor(kind), values: ofKind(kind) }))
    .filter((layer) => layer.values.some(Boolean));
  const line = { name: "load", color: "var(--ink)", dash: null, values: ofKind("load").map((mw) => -mw) };
  timeChart("mix", { ...POWER, title: "supply by kind, and load", format: powerText, height: 320, layers, line, series: [...layers, line] }, stackedBars);
}

function showSupply() {
  choices("mix-choice", [["All areas", () => showMix(DATA.regions)], ...DATA.regions.map((region) => [area(region), () => showMix([region])])]);
  const layers = [{ name: "curtailed", color: "#74c3b5", values: DATA.curtailed }, { name: "shed", color: "var(--bad)", values: DATA.shed }];
  if (!layers.some((layer) => layer.values.some(Boolean))) return put("lost", note("Nothing was curtailed or shed."));
  timeChart("lost", { ...POWER, title: "curtailed and shed power", format: powerText, height: 190, layers, series: layers }, stackedBars);
}

function showStores() {
  if (!DATA.stores.length) return dropSection("stores");
  const options = { ...POWER, unit: ENERGY_UNIT, title: "level of the store", format: scaled };
  choices("store-choice", DATA.stores.map((store) => [store.name, () => timeChart("store-level", { ...options, series: [{ ...store, color: "var(--accent)" }] })]));
}

function showLimits() {
  if (!DATA.limits.length) return dropSection("congestion");
  put("limits", grid(["line or limit", "hours at the limit", "saving (EUR/MW)", `${labels[0]} to ${labels.at(-1)}`], DATA.limits.map((limit) => [
    limit.name, number(limit.hours), number(limit.saving_per_mw),
    el("img", { class: "strip", style: "min-width:min(50vw,640px)", alt: "times at the limit", src: pixels([limit.binding_share.map((share) => share || null)], 0, 1) }),
  ]), "snnt"));
}

function showSeams() {
  if (SUMMARY.parts < 2 || !SUMMARY.complete) return dropSection("seams");
  if (!SUMMARY.seams.length) return put("seam-note", "Each part begins in the state in which the part before it ends.");
  put("seam-note", "These states do not join: one part ends with another value than the next part begins with."
    + " For a unit, is_on is 1 while it runs, and held_h is the rest of its minimum up or down time.");
  put("seam-table", grid(["time (UTC)", "element", "quantity", "before", "after"], SUMMARY.seams.map((seam) => [
    clock(new Date(seam.start_s * 1000).toISOString()), seam.element, seam.quantity, number(seam.before, 3), number(seam.after, 3),
  ]), "sttnn"));
}

put("title", DATA.title);
put("period", `${DATA.period}, ${plural(SUMMARY.parts, "part")}`);
put("facts", Object.entries(DATA.facts).map((fact) => fact.join(" ")).join(", "));
put("warning-list", SUMMARY.warnings.map((text) => el("li", {}, text)));
if (!SUMMARY.warnings.length) dropSection("warnings");
if (SUMMARY.complete) dropSection("unfinished");
showTotals();
showAreas();
showPrices();
showSupply();
showStores();
showLimits();
showSeams();
