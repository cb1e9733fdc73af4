// Bidding feeders: all of them ranked by congestion, and one at a time with its charts and households.

const BIDDING = DATA.bidding;
const kilo = (mega, digits = 1) => number(known(mega) ? mega * 1000 : null, digits);
const exactMoney = (micro, name) => el("span", { "data-figure": name, "data-value": micro }, number(micro / MICRO, micro && Math.abs(micro) < 1e4 ? 4 : 2));
const feederHours = (value) => number(value, value % 1 ? 2 : 0);
const householdsOf = (feeder) => feeder.households ?? [];
const hasText = (name, text) => name.toLowerCase().includes(text.toLowerCase());
let openedFeeder = null;

function feederButton(feeder) {
  const button = el("button", { type: "button", "data-feeder": feeder.name, "aria-current": String(feeder === openedFeeder) }, feeder.name);
  button.addEventListener("click", () => openFeeder(feeder));
  return button;
}

// A column that no feeder has a value for is left out.
function feederTable(feeders) {
  const columns = [
    ["feeder", "s", feederButton],
    ["bids in", "s", (one) => area(one.parent)],
    ["hours at a limit", "n", (one) => (known(one.congested_h) ? figure(`feeder_congested_h/${one.name}`, one.congested_h, feederHours(one.congested_h)) : null)],
    ["limit that binds longest", "s", (one) => one.limits[0]?.[0]],
    [`widest price difference, ${PER_MWH}`, "n", (one) => (known(one.price_difference) ? euros(one.price_difference) : null)],
    ["voltage, pu", "n", (one) => (known(one.lowest_pu) ? `${number(one.lowest_pu, 3)} to ${number(one.highest_pu, 3)}` : null)],
    ["highest loading", "n", (one) => (known(one.loading) ? percent(one.loading) : null)],
    ["net export, kWh", "n", (one) => figure(`feeder_export/${one.name}`, one.export_mwh, kilo(one.export_mwh))],
    ["households", "n", (one) => (householdsOf(one).length ? number(one.households.length) : null)],
    ["intervals not proven", "n", (one) => (one.unproven ? el("span", { class: "bad-text" }, number(one.unproven)) : null)],
  ].filter(([, , cell]) => BIDDING.feeders.some((one) => known(cell(one))));
  return grid(columns.map(([heading]) => heading), feeders.map((one) => columns.map(([, , cell]) => cell(one))), columns.map(([, kind]) => kind));
}

const HOUSEHOLD_NOTE = "A negative amount means that the household pays. The sum leaves out the amounts that a feeder shares, "
  + "such as uplift and day-ahead trade. The command gridaccord bills lists these too.";

function householdTable(feeder) {
  const search = document.getElementById("bidding-search").value.trim();
  const found = householdsOf(feeder).filter(([owner]) => hasText(owner, search));
  const rows = (found.length ? found : householdsOf(feeder)).map(([owner, fedMwh, takenMwh, credit, received, paid]) => [
    owner, kilo(fedMwh, 2), kilo(takenMwh, 2), exactMoney(credit, `household/${owner}`), exactMoney(received, `household_sales/${owner}`),
    exactMoney(-paid, `household_purchases/${owner}`), el("strong", {}, exactMoney(credit + received - paid, `household_total/${owner}`))]);
  const headings = ["household", "fed in, kWh", "took, kWh", ...["bill at its LMP", "received by contracts", "paid by contracts", "sum"].map((name) => `${name}, ${CURRENCY}`)];
  return rows.length ? [el("h3", {}, "Households"), note(HOUSEHOLD_NOTE), el("div", { class: "list" }, grid(headings, rows, "snnnnnn"))] : [];
}

function feederFacts(feeder) {
  const streets = BIDDING.feeders.filter((one) => one.parent === feeder.name);
  const credit = figure(`feeder_credit/${feeder.name}`, feeder.credit_micro, number(Math.abs(feeder.credit_micro) / MICRO, 2));
  return [
    `It hangs on bus ${feeder.head} of ${area(feeder.parent)}`,
    known(feeder.credit_micro) ? [`, and has ${feeder.credit_micro < 0 ? "paid" : "received"} `, credit, ` ${CURRENCY} for its metered energy`] : [],
    ". ",
    feeder.series ? [] : `Only the ${BIDDING.feeders.filter((one) => one.series).length} most congested feeders have charts. The tables have all. `,
    streets.length ? ["Its streets: ", ...streets.flatMap((street) => [feederButton(street), " "])] : [],
  ];
}

function openFeeder(feeder) {
  openedFeeder = feeder;
  document.querySelectorAll("#bidding-list [data-feeder]").forEach((button) => button.setAttribute("aria-current", String(button.dataset.feeder === feeder.name)));
  put("bidding-name", `Feeder ${feeder.name}`);
  put("bidding-facts", ...feederFacts(feeder));
  showFeederCharts(feeder);
  put("bidding-households", householdTable(feeder));
}

// The first feeder that the search finds is opened.
function findFeeders(text) {
  const namesOf = (feeder) => [feeder.name, area(feeder.area ?? feeder.parent), ...householdsOf(feeder).map(([owner]) => owner)];
  const found = BIDDING.feeders.filter((feeder) => namesOf(feeder).some((name) => hasText(name, text)));
  put("bidding-list", found.length ? feederTable(found) : note("No feeder, area or household has this name."));
  put("bidding-count", `${found.length < BIDDING.feeders.length ? `${number(found.length)} of ` : ""}${plural(BIDDING.feeders.length, "feeder")}, the most congested first`);
  if (found.length) openFeeder(found.find((feeder) => feeder.name.toLowerCase() === text.toLowerCase()) ?? found[0]);
}

function showBidding() {
  const search = document.getElementById("bidding-search");
  const slider = document.getElementById("bidding-slider");
  search.addEventListener("input", () => findFeeders(search.value.trim()));
  slider.max = labels.length - 1;
  slider.addEventListener("input", () => choose(Number(slider.value)));
  findFeeders("");
  if (STUDY) return put("bidding-note", "A study stores no curves, bills or currents, and only those limits of voltages that bind.");
  put("bidding-note", `${plural(BIDDING.feeders.length, "feeder")} could have earned at most `, figure("feeder_gap", BIDDING.gap, `${number(BIDDING.gap, 2)} ${CURRENCY}`), " more, by the gaps that they have signed.");
  const payments = BIDDING.payments.map((one) => [one.payer, one.payer_address, one.payee, one.payee_address, one.contract, exactMoney(one.amount_micro, `remitted/${one.payer}/${one.payee}`)]);
  if (payments.length) put("bidding-payments", el("h3", {}, "Payments from chain to chain"),
    BIDDING.payment_count > payments.length ? note(`These are the largest of ${number(BIDDING.payment_count)}. The table of remittances has all.`) : [],
    grid(["payer", "in", "payee", "in", "contract", CURRENCY], payments, "tttttn"));
}
