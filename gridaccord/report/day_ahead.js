// The day-ahead stage: which units ran, and their side payments.

const PAID_UNITS_SHOWN = 10;

function showDayAhead() {
  if (!DATA.day_ahead) return dropSection("day-ahead");
  const { units, areas, paid } = DATA.day_ahead, regions = Object.keys(areas);
  const ran = (region) => units.filter((one) => one.region === region);
  const rows = regions.flatMap(ran).map((one) => ({ name: one.unit, values: one.power_mw }));
  const groups = regions.map((region) => [area(region), ran(region).length]).filter(([, count]) => count);
  const high = Math.max(1e-6, ...rows.map((row) => Math.max(0, ...row.values.filter(known))));
  const format = (value) => (known(value) ? `${number(value, 1)} MW` : "off");
  if (rows.length) {
    fit("running", (width) => heatMap({ title: "power of each running unit over time", rows, groups, low: 0, high, width, format }));
    put("running-key", ramp("0", number(high, high < 10 ? 2 : 0), "MW"));
  } else put("running", note("No planned unit ran."));
  const scale = moneyScale(regions.flatMap((region) => [areas[region].switching_micro, areas[region].paid_micro]));
  const figure = (name, region) => ({ "data-figure": `${name}/${region}`, "data-value": areas[region][name] });
  put("day-ahead-areas", grid(["area", "units that ran", "starts", `starts and stops, ${scale.unit}`, `side payments, ${scale.unit}`], regions.map((region) => [
    area(region), number(ran(region).length), el("span", figure("starts", region), number(areas[region].starts)),
    scale.cell(areas[region].switching_micro), scale.cell(areas[region].paid_micro, figure("paid_micro", region)),
  ]), "tnnnn"));
  const largest = paid.slice(0, PAID_UNITS_SHOWN).map((one) => [one.unit, area(one.region), scale.cell(one.micro)]);
  put("side-payments", largest.length ? grid(["unit", "area", scale.unit], largest, "ttn") : note("No side payment has been made."));
}
