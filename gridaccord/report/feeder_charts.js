// The charts of one bidding feeder: its curve, its export, its prices, its voltages and its loadings.

const FEEDER_CHART_HEIGHT = 220;
const CURVE_MARKS = 7;
const LIMIT_STYLE = { color: "var(--bad)", dash: "5 4" };
// A lower limit below this voltage only keeps the power flow solvable, and would flatten the chart.
const LEAST_DRAWN_PU = 0.8;

// The corners of a curve as [kW, price]. Below its first step and above its last, the export follows no price.
function curveCorners(steps, lowPrice, highPrice) {
  let exportKw = steps[0][0] * 1000;
  const corners = [[exportKw, lowPrice]];
  for (const [widthMw, price] of steps.slice(1)) {
    const drawnPrice = Math.min(highPrice, Math.max(lowPrice, price));
    corners.push([exportKw, drawnPrice]);
    exportKw += widthMw * 1000;
    corners.push([exportKw, drawnPrice]);
  }
  return [...corners, [exportKw, highPrice]];
}

// Steps that are far from the parent's price, such as those of shedding, lie on the edge of the chart.
function drawCurve(series, width) {
  document.getElementById("bidding-slider").value = chosen;
  put("bidding-when", labels[chosen]);
  const steps = series.curves[chosen] ?? [];
  const [clearedKw, lmp] = [series.export_kw[chosen], series.head_lmp[chosen]];
  if (!steps.length || !known(clearedKw)) return note("The parent has cleared no curve in this interval.");
  const prices = [0, lmp, ...steps.slice(1).map(([, price]) => price).filter((price) => Math.abs(price - lmp) <= Math.max(200, 2 * Math.abs(lmp)))];
  const room = Math.max(1, (highest(prices) - lowest(prices)) / 10);
  const priceMarks = ticks(lowest(prices) - room, highest(prices) + room, CURVE_MARKS);
  const corners = curveCorners(steps, priceMarks[0], priceMarks.at(-1));
  const [fromKw, toKw] = [lowest, highest].map((pick) => pick([0, clearedKw, ...corners.map(([kw]) => kw)]));
  const marginKw = Math.max(0.1, (toKw - fromKw) / 20);
  const marks = ticks(fromKw - marginKw, toKw + marginKw, Math.min(8, width / 70));
  const across = (axis, size, x) => axis.append(
    ...marks.map((mark) => svg("text", { x: x(mark - marks[0]), y: size.height - size.bottom + 17, "text-anchor": "middle" }, short(mark, marks[1] - marks[0]))),
    svg("text", { x: size.width - size.right, y: size.height - size.bottom + 32, "text-anchor": "end" }, "export in kW; an import is negative"));
  const title = "curve of the feeder, and the point that its parent has cleared";
  const { root, x, y } = frame({ title, unit: PER_MWH, width, height: FEEDER_CHART_HEIGHT, markCount: CURVE_MARKS, edge: { right: 20 }, across, count: marks.at(-1) - marks[0] }, lowest(prices) - room, highest(prices) + room);
  const spot = (kw, price) => `${x(kw - marks[0])} ${y(price)}`;
  root.append(
    svg("path", { d: `M${spot(marks[0], lmp)}L${spot(marks.at(-1), lmp)}`, stroke: "var(--ink)", "stroke-dasharray": "7 3" }),
    svg("path", { d: `M${corners.map((corner) => spot(...corner)).join("L")}`, fill: "none", stroke: "var(--accent)", "stroke-width": 2.2 }),
    svg("circle", { cx: x(clearedKw - marks[0]), cy: y(lmp), r: 6, fill: "var(--full)", stroke: "var(--card)", "data-cleared-kw": clearedKw, "data-price": lmp }));
  const upTo = (at) => kilo(sum(steps.slice(0, at + 1).map(([mw]) => mw)));
  return [
    root,
    legend([["curve", "var(--accent)", null], ["parent's price", "var(--ink)", "7 3"], [`cleared: ${number(clearedKw, 1)} kW at ${euros(lmp)} ${PER_MWH}`, "var(--full)"]]),
    values([`from ${PER_MWH}`, "export, kW"], () => steps.map(([, price], at) => [at ? euros(price) : "any price", upTo(at)])),
  ];
}

// Lines without values are left out, and so is a chart without lines. Shade marks the times at which a limit binds.
function feederChart(id, { binding }, options, lines) {
  const series = lines.filter((line) => line.values?.some(known)).map((line) => ({ dash: null, ...line }));
  const isShown = series.some((line) => line.color !== LIMIT_STYLE.color);
  document.getElementById(id).parentElement.hidden = !isShown;
  if (isShown) timeChart(id, { ...options, series, height: FEEDER_CHART_HEIGHT, shade: binding.map((share) => share > 0.5) });
}

function signedIntervals(series) {
  const row = (label, at) => [label, `${kilo(series.lowest_mw[at])} to ${kilo(series.highest_mw[at])}`, kilo(series.instructed_mw[at]),
    kilo(series.export_mw[at]), euros(series.head_lmp[at]), series.proven[at] ? number(series.gap_eur_per_h[at], 4) : "not proven"];
  const table = values(["interval", "power that the parent may choose, kW", "instruction, kW", "export, kW", PER_MWH, `gap, ${CURRENCY}/h`], () => labels.map(row));
  table.firstChild.textContent = "Instructions and signed gaps";
  return table;
}

function showFeederCharts(feeder) {
  const { series, limits, limit_count } = feeder;
  const others = limit_count - limits.length;
  put("bidding-limits", limits.length ? grid(["limit", "hours"], limits.map(([name, hours]) => [name, feederHours(hours)]), "tn") : note(known(feeder.congested_h) ? "None." : "Only the feeder's own ledger has them."),
    others ? note(`${plural(others, "other limit binds", "other limits bind")} no longer than these.`) : [],
    limits.length && series ? note("The charts shade the times at which a limit binds.") : []);
  put("bidding-signed", series?.proven ? signedIntervals(series) : []);
  document.querySelectorAll("#bidding .charts > .drawn").forEach((part) => part.toggleAttribute("hidden", !series));
  if (!series) return;
  document.getElementById("bidding-curve").parentElement.hidden = !series.curves;
  if (series.curves) fit("bidding-curve", (width) => drawCurve(series, width));
  feederChart("bidding-prices", series, { title: "prices in the feeder and at its parent", unit: PER_MWH, format: euros }, [
    { name: "highest in the feeder", color: "#d55e00", values: series.highest_lmp },
    { name: "lowest in the feeder", color: "var(--accent)", values: series.lowest_lmp },
    { name: `parent, at bus ${feeder.head}`, color: "var(--ink)", dash: "7 3", values: series.head_lmp }]);
  feederChart("bidding-voltages", series, { title: "voltages in the feeder, and their limits", unit: "pu", margin: 0.003, markCount: 7, statistic: "extreme", format: (pu) => number(pu, 4) }, [
    { name: "highest bus", color: "#e69f00", values: series.highest_pu },
    { name: "lowest bus", color: "var(--accent)", values: series.lowest_pu },
    { name: "upper limit", ...LIMIT_STYLE, values: series.max_voltage_pu },
    { name: "lower limit", ...LIMIT_STYLE, values: series.min_voltage_pu?.map((pu) => (pu >= LEAST_DRAWN_PU ? pu : null)) }]);
  feederChart("bidding-loadings", series, { title: "loading of the fullest branches in the feeder", unit: "%", statistic: "highest", format: (value) => number(value, 1) }, [
    ...series.branches.map(([name, shares], at) => ({ name, color: ["var(--accent)", "#009e73", "#e69f00"][at], values: shares.map((one) => (known(one) ? Math.round(one * 1000) / 10 : null)) })),
    { name: "limit", ...LIMIT_STYLE, values: labels.map(() => 100) }]);
  feederChart("bidding-export", series, { title: "export of the feeder", unit: "kW", format: (kw) => number(kw, 1) }, [
    { name: "export; an import is negative", color: "var(--accent)", values: series.export_kw }]);
}
