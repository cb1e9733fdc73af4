// The loading and the losses of the lines in a run.

function showLosses() {
  const { losses } = DATA;
  const refunds = moneyScale(losses.map((one) => one.refund_micro));
  if (losses.length) put("losses",
    el("h3", {}, "Losses"),
    note("The market has bought these losses of the lines. Prices for marginal losses collect more than the losses cost, and consumers get the difference back."),
    grid(["area", `losses, ${ENERGY_UNIT}`, `refund, ${refunds.unit}`], losses.map((one) => [area(one.region), scaled(one.loss_mwh, 1), refunds.cell(one.refund_micro)]), "tnn"));
}

function whyNoLoadings() {
  if (DATA.lacks_flows) return NO_FLOWS;
  if (!DATA.feeders) return "The market has no limit on the flow of any line.";
  const where = DATA.ac ? "The AC check above has" : "`gridaccord report --ac` adds";
  return withCode(`In feeders, the market limits currents instead of active power. ${where} their loadings.`);
}

function showLines() {
  showLosses();
  const most = DATA.lines.most;
  if (!most.length) return put("lines", labels.length ? note(whyNoLoadings()) : none());
  const strip = (line) => el("img", { class: "strip", alt: "", src: pixels([line.loading], 0, 1) });
  const row = (line) => [branchName(line), [...new Set(line.regions)].map(area).join(" – "), percent(Math.max(...line.loading.filter(known))), strip(line)];
  const table = (count) => grid(["line", "area", "highest loading", `loading, ${spanText(0, labels.length - 1)}`], most.slice(0, count).map(row), "ssnt");
  const button = el("button", { type: "button" }, `Show ${most.length}`);
  button.addEventListener("click", () => put("lines", table(most.length)));
  put("lines", table(10), most.length > 10 ? button : []);
  put("lines-key", ramp("0", "100", "% of the limit"));
}
