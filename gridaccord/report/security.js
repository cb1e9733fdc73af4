// The verdict of the security check, and the checks of a run that narrow it.

const OVERLOADS_LISTED = 10;
const checkNamed = (name) => DATA.checks.find((check) => check.check === name && check.checked);
const hasPassed = (name) => checkNamed(name)?.failures === 0;

const SHORTFALLS = { "secure in part": "some unsecured outages do harm" };
const securityShortfall = () => (DATA.security?.is_secure === false ? SHORTFALLS[DATA.security.verdict] || DATA.security.verdict.toLowerCase() : "");

// The facts that make a secure dispatch worth less than it seems.
function securityRestrictions() {
  const restrictions = doubtsAbout("security", "flows").length ? ["see the caution above"] : [];
  if (STUDY) return STUDY.complete ? restrictions : ["the study is unfinished", ...restrictions];
  if (checkNamed("outages")?.failures) restrictions.push("the verification of outages has failed");
  if (checkNamed("complete")?.failures) restrictions.push("only a part of the run could be checked");
  return [...Object.values(DATA.last_resorts).flat().map((resort) => `the run has ${resort}`), ...restrictions];
}

function securityHeading() {
  const { verdict, statement, is_secure } = DATA.security;
  const claim = `The dispatch is ${statement}`;
  if (verdict === "NOT secure") return el("h3", { class: "bad-text" }, `✗ ${claim}`);
  const restrictions = [SHORTFALLS[verdict] || [], securityRestrictions()].flat();
  if (restrictions.length) return el("h3", {}, `⚠ ${claim}; but ${restrictions.join(", and ")}`);
  return is_secure ? el("h3", { class: "good-text" }, `✓ ${claim}`) : el("h3", {}, `⚠ ${claim}`);
}

function violationTable(title, isSecured) {
  const violations = DATA.security.violations.filter((violation) => violation.secured === isSecured);
  if (!violations.length) return [];
  const headings = ["finding", "worst interval", `limit, ${POWER.unit}`, `excess, ${POWER.unit}`, "loading", "intervals"];
  const rows = violations.map(({ description, interval, limit_mw, excess_mw, loading, intervals }) => [
    description, clock(interval), known(limit_mw) ? scaled(limit_mw, 1) : "–", scaled(excess_mw, 1), percent(loading), number(intervals)]);
  return [el("h3", {}, title), grid(headings, rows.slice(0, OVERLOADS_LISTED), "tsnnnn"),
    ...(rows.length > OVERLOADS_LISTED ? [values(headings, () => rows)] : [])];
}

function showSecurity() {
  if (!DATA.security) return dropSection("security");
  const { findings, omitted } = DATA.security;
  const penalties = DATA.outage_penalties;
  put("security-findings", securityHeading(), el("ul", {}, findings.map((finding) => el("li", {}, finding))),
    violationTable("Intact grid and secured outages", true),
    penalties ? note(["The market accepted overloads after outages for penalties of ", figure("outage_penalties", penalties, number(penalties)), ` ${CURRENCY}. Penalties are no part of the production cost, but can set prices.`]) : [],
    violationTable("Outages that the market leaves out", false),
    omitted ? note(withCode(`The table \`security_violations\` has ${plural(omitted, "smaller finding")} too.`)) : []);
  for (const heading of document.querySelectorAll("#h-areas, #buses > .titled, #h-loading")) {
    heading.after(note("These are the flows of the intact grid, before any of the outages under Security."));
  }
}
