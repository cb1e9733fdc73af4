// What went wrong in a run: the faults of its scenario, areas without coupling, and refused messages.

MARKS.push(...DATA.fault_spans.map((span) => ({ ...span, name: faultName(span), color: FAULT_COLOR })));

function faultRow(span) {
  const { fault, target, first, last } = span;
  const line = fault === "line_outage" && [...DATA.ties, ...(NETWORK?.branches ?? [])].find((one) => one.branch === target);
  const event = DATA.faults.find((one) => one.kind === "fault" && one.fault === fault && one.target === target && one.interval === DATA.intervals[first].interval);
  const prices = Object.values(DATA.areas).flatMap((one) => one.lmp_weighted_eur_per_mwh.slice(first, last + 1)).filter(known);
  const shedMwh = energy(DATA.lost.shed.map((mw, at) => (first <= at && at <= last ? mw : 0)));
  const effects = [
    alone.slice(first, last + 1).some(Boolean) ? "an area cleared its own market" : "",
    shedMwh ? `${scaled(shedMwh, 1)} ${ENERGY_UNIT} were not served` : "",
    known(event?.absent_s) ? `the validator signed again after ${number(event.absent_s, 1)} s` : "",
  ];
  return [faultName({ fault, target: line ? branchName(line) : target }), intervalButton(first, spanText(first, last)),
    prices.length ? `${euros(lowest(prices))} to ${euros(highest(prices))}` : null, effects.filter(Boolean).join("; ")];
}

function faultCost() {
  if (!DATA.fault_cost) return [];
  const { cost, without, left_out } = DATA.fault_cost;
  if (left_out) return el("p", { id: "fault-cost", class: "note" }, ["The cost of the faults is left out: ", ...withCode(left_out), "."]);
  const change = inline("faults/cost", cost, cost ? moneyText(Math.abs(cost)) : "nothing");
  return el("p", { id: "fault-cost" }, [
    el("strong", {}, [cost < 0 ? "The faults saved " : "The faults cost ", change, "."]),
    " A study of the same market without them has a total cost of ", inline("faults/without", without, moneyText(without)), ". ",
    el("span", { class: "soft" }, "Both totals follow the schedules. No chain has verified the study.")]);
}

function showFaults() {
  const without = DATA.intervals.filter((one) => one.coupled && one.excluded.length);
  const uncoupled = DATA.intervals.filter((one) => !one.coupled);
  const rows = DATA.fault_spans.map(faultRow);
  const refused = DATA.refused.map((one) => [number(one.count), one.kind.replaceAll("_", " "), one.reason]);
  const events = DATA.faults.map((one) => [`${number(one.elapsed_s, 1)} s`, one.interval ? clock(one.interval) : "", one.kind === "fault" ? "begins" : "ends", faultName(one)]);
  put("faults",
    faultCost(),
    rows.length ? [filledGrid(["fault", "when", `prices of areas, ${PER_MWH}`, "meanwhile"], rows, "tsnt"), note("A red bar marks these times above each chart.")] : [],
    without.length ? note(`In ${plural(without.length, "interval")} an area was excluded and cleared its own market. The charts shade these times.`) : [],
    uncoupled.length ? note(`In ${plural(uncoupled.length, "interval")} every area cleared its own market. The charts shade these times.`) : [],
    events.length ? folded("Each event", grid(["after", "interval", "event", "fault"], events, "nsst")) : [],
    refused.length ? [el("h3", {}, "Refused"), grid(["times", "event", "reason"], refused, "ntt")] : []);
  for (const show of [showMisfits, showSuspects, showDisputes]) show();
  if (!document.querySelector("#incidents > div > *")) dropSection("incidents");
}
