// What the checks of a run prove, and whether its dispatch is secure.

const OVERLOADS_LISTED = 10;
const checkNamed = (name) => DATA.checks.find((check) => check.check === name && check.checked);
const hasPassed = (name) => checkNamed(name)?.failures === 0;

// The class and the text of the verdict on outages.
function securityVerdict() {
  const failing = new Set(DATA.overloads.map((overload) => overload.outage));
  if (failing.size) return ["bad-text", `✗ The dispatch is not secure: ${plural(failing.size, "outage")} would overload a line`];
  if (!checkNamed("outages")) return ["soft", "No outage was checked"];
  if (!hasPassed("outages")) return ["bad-text", "✗ The check of outages has failed"];
  if (checkNamed("complete")?.failures) return ["soft", "Security is unknown: only a part of the run could be checked"];
  const restrictions = [
    ...Object.values(DATA.last_resorts).flat().map((resort) => `the run has ${resort}`),
    ...(DATA.reservations.outages ?? []),
    ...(doubtsAbout("security", "flows").length ? ["see the caution above"] : []),
  ];
  const claim = "No secured outage overloads a monitored line in the DC model";
  return restrictions.length ? [null, `⚠ ${claim}; but ${restrictions.join(", and ")}`] : ["good-text", `✓ ${claim}`];
}

function overloadTable() {
  if (!DATA.overloads.length) return [];
  const headings = ["outage", "overloaded line", "worst interval", ...["flow", "emergency rating", "overload"].map((name) => `${name}, ${POWER.unit}`), "loading", "intervals", `penalty, ${CURRENCY}`];
  const rows = DATA.overloads.map(({ outage, branch, interval, flow_mw, limit_mw, excess_mw, intervals, penalty }) => [
    outage, branch, clock(interval), ...[Math.abs(flow_mw), limit_mw, excess_mw].map((mw) => scaled(mw, 1)), percent(limit_mw ? Math.abs(flow_mw) / limit_mw : null), number(intervals), number(penalty)]);
  const penalties = sum(DATA.overloads.map((overload) => overload.penalty));
  return [
    note(["The market accepted these overloads for penalties of ", figure("outage_penalties", penalties, number(penalties)), ` ${CURRENCY}. Penalties are no part of the production cost, but can set prices.`]),
    grid(headings, rows.slice(0, OVERLOADS_LISTED), "sssnnnnnn"),
    ...(rows.length > OVERLOADS_LISTED ? [values(headings, () => rows)] : []),
  ];
}

function showSecurity() {
  const unsecured = DATA.unsecured ?? [];
  if (!checkNamed("outages") && !unsecured.length) return dropSection("security");
  const [style, verdict] = securityVerdict();
  put("security-findings", el("h3", { class: style }, verdict), overloadTable(),
    unsecured.length ? [el("h3", {}, "Not secured"), el("ul", {}, unsecured.map((message) => el("li", {}, withCode(message))))] : []);
  for (const heading of document.querySelectorAll("#h-areas, #buses > .titled, #h-loading")) {
    heading.after(note("These are the flows of the intact grid, before any of the outages under Security."));
  }
}
