// The day-ahead stage: which units ran, their side payments, and how real time differed from the forecast.

const PAID_UNITS_SHOWN = 10;

const AHEAD = { color: "#0072b2", dash: "7 3" }, REAL = { color: "#d55e00", dash: null };

// A chart of the two stages, with its legend and its values.
function bothStages(id, title, axis, names, lists, format) {
  const series = [AHEAD, REAL].map((look, at) => ({ ...look, name: names[at], values: lists[at] }));
  fit(id, (width) => stepLines({ title, ...axis, across: "time", series, width, height: 230, format }));
  put(`${id}-key`, legend(series.map((one) => [one.name, one.color, one.dash])),
    values(["interval", ...names], () => labels.map((label, at) => [label, ...lists.map((list) => format(list[at]))])));
}

function showTwoStages() {
  const found = DATA.two_stages;
  if (!found || !found.planned_eur_per_h.some(known)) return dropSection("real-time");
  const planned = found.planned_eur_per_h, actual = found.actual_eur_per_h.map((eur, at) => (known(planned[at]) ? eur : null));
  const extra = actual.map((eur, at) => (known(eur) ? eur - planned[at] : null)), name = (kind) => (kind === "load" ? "demand" : kindName(kind));
  const forecasts = Object.entries(found.forecasts).map(([kind, one]) => {
    const errors = one.forecast_mw.map((mw, at) => Math.abs(one.actual_mw[at] - mw));
    return { kind, ...one, missed: energy(errors) };
  }).sort((one, other) => other.missed - one.missed);
  put("real-time-tiles",
    money("Planned cost", "planned_eur", energy(planned), "of the positions: production, starts and demand response"),
    money("Cost of forecast errors", "forecast_error_eur", energy(extra), ["the schedules' cost of ", inline("actual_eur", energy(actual), moneyText(energy(actual))), " less the planned cost; energy not served does not count, and more wind than expected can make it negative"]),
    forecasts.filter((one) => one.missed).slice(0, 2).map((one) => tile(`Error of ${name(one.kind)}`, [`error_mwh/${one.kind}`, one.missed],
      number((100 * one.missed) / (energy(one.forecast_mw) || 1), 1), "%", `of the forecast: ${scaled(one.missed)} ${ENERGY_UNIT} too much or too little`)));
  const powerOrDash = (mw) => (known(mw) ? powerText(mw, 1) : "–");
  if (!forecasts.length) put("forecast", note("The forecasts are unknown without the unchanged files of the case."));
  else choices("forecast-choice", forecasts.map((one) => [name(one.kind), () =>
    bothStages("forecast", `forecast and actual ${name(one.kind)}`, POWER, ["forecast", "actual"], [one.forecast_mw, one.actual_mw], powerOrDash)]));
  bothStages("stage-prices", "prices of both stages", { unit: PER_MWH }, ["day ahead", "real time"], [found.day_ahead_price, found.real_time_price], euros);
  const layers = [["dearer than planned", REAL.color, 1], ["cheaper than planned", AHEAD.color, -1]]
    .map(([name, color, sign]) => ({ name, color, values: extra.map((eur) => (sign * eur > 0 ? eur : 0)) }));
  fit("extra-cost", (width) => stackedBars({ title: "actual less planned cost", unit: `${CURRENCY}/h`, layers, width, height: 230, format: (eur) => `${number(eur)} ${CURRENCY}/h` }));
  put("extra-cost-key", legend(layers.map((one) => [one.name, one.color])));
  const columns = ["day_ahead_eur", "real_time_eur", "reserve_eur", "gain_eur"], kinds = inOrder(Object.keys(found.kinds));
  const scale = moneyScale(kinds.flatMap((kind) => columns.map((column) => found.kinds[kind][column] * MICRO)));
  put("stage-money", grid(["kind", `sold, ${ENERGY_UNIT}`, `deviation, ${ENERGY_UNIT}`, ...["day ahead", "real time", "reserve", "gain from deviating"].map((text) => `${text}, ${scale.unit}`)],
    kinds.map((kind) => {
      const one = found.kinds[kind], cell = (column) => scale.cell(one[column] * MICRO, { "data-figure": `${column}/${kind}`, "data-value": one[column] });
      return [name(kind), scaled(one.sold_mwh), scaled(one.deviation_mwh), ...columns.map(cell)];
    }), "tnnnnnn"));
  document.getElementById("bills").before(note("The payments for day-ahead positions and reserves come on top. The section on real time shows both stages."));
  const mean = (list) => sum(list) / list.filter(known).length;
  const products = Object.entries(found.reserves).map(([product, one]) => [product, scaled(mean(one.required_mw), 1), scaled(mean(one.held_mw), 1),
    number(mean(one.price_eur_per_mwh), 2), number(Math.max(...one.price_eur_per_mwh), 2)]);
  if (products.length) put("reserves", el("h3", {}, "Reserves"), grid(["product", `mean required, ${POWER.unit}`, `mean held, ${POWER.unit}`, `mean price, ${PER_MWH}`, `highest price, ${PER_MWH}`], products, "tnnnn"));
}

function showDayAhead() {
  showTwoStages();
  if (!DATA.day_ahead) return dropSection("day-ahead");
  const { units, areas, paid } = DATA.day_ahead, regions = Object.keys(areas);
  const ran = (region) => units.filter((one) => one.region === region);
  const rows = regions.flatMap(ran).map((one) => ({ name: ownName(one.unit), values: one.power_mw }));
  const groups = regions.map((region) => [area(region), ran(region).length]).filter(([, count]) => count);
  const high = Math.max(1e-6, ...rows.map((row) => Math.max(0, ...row.values.filter(known))));
  const format = (value) => (known(value) ? powerText(value, 1) : "off");
  if (rows.length) {
    fit("running", (width) => heatMap({ title: "power of each running unit over time", rows, groups, low: 0, high, width, format }));
    put("running-key", ramp("0", scaled(high), POWER.unit));
  } else put("running", note("No planned unit ran."));
  const scale = moneyScale(regions.flatMap((region) => [areas[region].switching_micro, areas[region].paid_micro]));
  const figure = (name, region) => ({ "data-figure": `${name}/${region}`, "data-value": areas[region][name] });
  put("day-ahead-areas", grid(["area", "units that ran", "starts", `starts and stops, ${scale.unit}`, `uplift, ${scale.unit}`], regions.map((region) => [
    area(region), number(ran(region).length), el("span", figure("starts", region), number(areas[region].starts)),
    scale.cell(areas[region].switching_micro), scale.cell(areas[region].paid_micro, figure("paid_micro", region)),
  ]), "tnnnn"));
  const largest = paid.slice(0, PAID_UNITS_SHOWN).map((one) => [ownName(one.unit), area(one.region), scale.cell(one.micro)]);
  put("side-payments", largest.length ? grid(["unit", "area", scale.unit], largest, "ttn") : note("No uplift has been paid."));
}
