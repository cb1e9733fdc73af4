// What limits the market of a run or a study: where, after which outage, when, and at what price.

const LIMITS_LISTED = 10;
const withEnds = (name, ends) => (ends ? branchName({ branch: name, from_bus: ends[0], to_bus: ends[1] }) : name);

function limitName({ kind, names, ends }) {
  const named = new Intl.ListFormat("en-GB").format(names.map((name, at) => withEnds(name, ends[at])));
  if (names.length > 1) return `${named} together`;
  return kind && kind !== "line" ? `${kind}: ${named}` : named;
}

function limitRow(limit) {
  const { outage, outage_ends, hours: bindingH, shadow_price, saving_per_mw, intervals, shares } = limit;
  const binds = labels.map(() => null);
  intervals.forEach((at, place) => { binds[at] = shares?.[place] ?? 1; });
  return [
    limitName(limit),
    outage ? withEnds(outage, outage_ends) : null,
    number(bindingH, bindingH % 1 ? 2 : 0),
    euros(shadow_price),
    known(saving_per_mw) ? number(saving_per_mw) : null,
    intervalButton(intervals[0], labels[intervals[0]]),
    el("img", { class: "strip", alt: "times at the limit", src: pixels([binds], 0, 1) }),
  ];
}

function outageCosts() {
  const scale = moneyScale(DATA.outages.map((one) => one.cost_micro));
  const rows = DATA.outages.map((one) => [withEnds(one.outage, one.ends), number(one.intervals),
    el("span", {}, [one.is_complete ? "" : "at least ", scale.cell(one.cost_micro, { "data-figure": `outage/${one.outage}`, "data-value": one.cost_micro })])]);
  return folded("What it costs to be secure against each outage", [
    note("The cost of an outage is what the same offers would save if the market ignored it alone, so these costs do not add up." + (DATA.outage_penalties ? " They include the penalties for overloads." : "")),
    grid(["outage", "intervals", `cost, ${scale.unit}`], rows, "snn")]);
}

function showBindingLimits() {
  const { count, dearest } = DATA.binding_limits;
  if (!count) return dropSection("binding");
  const headings = ["line or limit", "after the outage of", "hours at the limit", `shadow price, ${PER_MWH}`, `saving, ${CURRENCY}/MW`, "first", STUDY ? DATA.period : spanText(0, labels.length - 1)];
  const together = STUDY
    ? "The saving is that of one more MW, and lines that are named together each need that MW. A limit after an outage has no saving here: it often binds together with others, and more room at only one may save less. A darker strip means more time at the limit."
    : "Where limits bind together, more room at only one of them may save less.";
  const table = (limits) => filledGrid(headings, limits.map(limitRow), "ssnnnst");
  const rest = dearest.slice(LIMITS_LISTED);
  put("binding-limits", table(dearest.slice(0, LIMITS_LISTED)),
    rest.length ? folded(`${plural(rest.length, "more limit")}${count > dearest.length ? `, of ${number(count)} in all` : ""}`, table(rest)) : [],
    note(`The shadow price is the mean of the hours at the limit. ${together}`),
    DATA.outages?.length ? outageCosts() : []);
}
