// Payments, agreement between areas, faults, and the proof.

const REASONS = {
  energy: ["energy", "#0072b2", "exports less imports, at the prices of the area's boundary buses"],
  loop_flow: ["loop flow", "#e69f00", "payment for power that other areas send through this area's lines"],
  interface_share: ["tie-line rent", "#009e73", "half of the congestion rent of the area's tie-lines"],
  links: ["links", "#cc79a7", "paid for controllable links at the area's buses"],
  room_transfer: ["room", "#999933", "payment for the room that the area's units keep for outages in other areas"],
  positions: ["day ahead", "#8a6bbf", "what changes because energy and reserve were sold at day-ahead prices"],
  exchange: ["metered exchange", "#d55e00", "difference between metered and scheduled exchange"],
  deviation: ["deviation", "#d55e00", "energy beyond the agreed exchange, at the price of the area's border. Without any agreement, at the exporters' price"],
  deviation_rent: ["rent on deviations", "#f0e442", "the change of congestion rent that all deviations have caused"],
  losses: ["losses", "#56b4e9", "evens out the surplus of losses, so that all demand gets the same refund"],
  uplift: ["uplift", "#882255", "evens out uplift, so that all demand pays alike"],
  reserve: ["reserve", "#44aa99", "evens out the cost of each reserve, so that all demand pays alike"],
  shipments: ["contracts", "#999933", "payments between parties in different areas, which pass through the areas' accounts"],
  other: ["not itemized", "#999999", "sums from erased blocks, or for deviations and shared costs before protocol version 10"],
};
const CAUSES = {
  agreement: "the agreement", bills: "first bills", correction: "corrected bills", "tie meters": "tie-line readings",
  "shared costs": "declared costs", "larger group": "the larger group's result", deadline: "a missed deadline",
};
const CHECK_MEANINGS = {
  coupled: "every area was coupled, or a fault explains why not",
  optimum: "the agreed cost equals that of one central market with the same offers",
  schedule_cost: "the schedules also cost the same as in that central market",
  balance: "injections sum to zero",
  limits: "no line exceeds its limit",
  outages: "after any one secured outage, no monitored line exceeds its emergency rating, and no responder its range",
  losses: "generation covers the losses of each area's lines",
  voltages: "the stated voltages fit each bus's AC balance and keep their limits, and the priced constraints hold there",
  shadow_prices: "only lines at their limit have a shadow price",
  prices: "prices follow from the energy price and the shadow prices",
  acceptance: "no resource could earn more with a different schedule at its price",
  bills: "every credit follows from schedule, price and metered energy",
  contracts: "every contract paid what follows from its terms",
  certificates: "certificates of origin equal the metered renewable energy",
  bills_paid: "every bill moved exactly the amount that it states",
  metered_balance: "the billed energy of each connected grid adds up to its scheduled losses",
  metered_energy: "the billed energy equals the signed readings",
  transfers: "payments between areas follow from the agreed prices and flows",
  sheets: "payments between areas for what really flowed follow from the bills, the meters and the agreed prices",
  metered_exchange: "payments for metered exchange follow from the meters at tie-lines",
  zero_sum: "transfers and settlements sum to zero",
  neutral_accounts: "each area's balance equals what it received minus what it paid",
  feeder_dispatch: "each bidding feeder's schedule gives its export, and keeps the limits of its grid",
  feeder_prices: "the prices in a feeder follow from its parent's price and its own limits",
  feeder_gaps: "no feeder could have earned more than the gap that it signed",
  feeder_letters: "a feeder and its parent have the same curve, instruction and gap",
  feeder_accounts: "each feeder's books fit its account in its parent",
  feeder_payments: "payments keep their amounts from chain to chain",
  commitments: "plans rest on the owners' models, and keep minimum times and the limits of their planned levels",
  positions: "day-ahead positions, awards and prices are the optimum of the registered offers, and fit the grid",
  stored_energy: "no schedule exceeds a store's power, takes energy that it must keep, or overfills it",
  position_payments: "every payment for a position or a reserve follows from the prices",
  unit_limits: checkNamed("positions")
    ? "day-ahead positions keep each unit's minimum, maximum and ramps; ramps in real time are not checked"
    : "schedules keep each unit's minimum, maximum and ramps, and leave the reserve free",
  side_payments: "uplift follows from costs, schedules and meters, and sums to zero",
  audits: "every chain is valid from its genesis, block by block",
  tips: "no copy of a ledger has a different block, as far as it goes",
  complete: "a finished run has all its intervals, offers and schedules",
  seams: "each part of the run has its own chains, and begins with the stores and units that the part before has left",
  suspension_prices: "uncoupled intervals have the suspension price",
  suspension_payments: "payments between regions for deviations and uncoupled intervals follow from the bills",
};
// A check tolerates the market's last resorts. If the run has used them, it proves only this.
const MEANINGS_WITH_LAST_RESORTS = {
  balance: CHECK_MEANINGS.balance,
  limits: "the market knew of no overload without a penalty",
  outages: "each overload after a secured outage has its penalty",
  voltages: "the stated voltages fit each bus's AC balance, and the priced constraints hold there",
};

// Money.

const dueTo = (region) => DATA.transfers[region].settled + DATA.transfers[region].owed;

function showMoney() {
  const used = Object.keys(REASONS).filter((reason) => DATA.regions.some((region) => DATA.transfers[region][reason]));
  const scale = moneyScale(DATA.regions.flatMap((region) => Object.values(DATA.transfers[region])));
  const part = (region, reason) => ({ name: REASONS[reason][0], color: REASONS[reason][1], value: DATA.transfers[region][reason] });
  const rows = DATA.regions.map((region) => ({ name: area(region), parts: used.map((reason) => part(region, reason)) }));
  const { commit, abort, open } = DATA.nettings;
  // Areas are columns while they are few, because there can be a dozen parts.
  const cell = (region, name) => scale.cell(DATA.transfers[region][name], { "data-figure": `${name}/${region}`, "data-value": DATA.transfers[region][name] });
  const isOwing = DATA.regions.some((region) => DATA.transfers[region].owed);
  const lines = [
    ...used.map((reason) => [REASONS[reason][0], ...DATA.regions.map((region) => cell(region, reason))]),
    [el("strong", {}, "sum"), ...DATA.regions.map((region) => el("strong", {}, scale.cell(dueTo(region))))],
    ...[["settled", "of which settled"], ...isOwing ? [["owed", "of which still owed"]] : []].map(([name, text]) => [text, ...DATA.regions.map((region) => cell(region, name))])];
  const table = [[scale.unit, ...DATA.regions.map(area)], ...lines];
  const [headings, ...body] = DATA.regions.length <= 4 ? table : table[0].map((_, at) => table.map((line) => line[at]));
  if (used.length) fit("transfers-chart", (width) => divergingBars(rows, (micro) => `${scale.text(micro)} ${scale.unit}`, width));
  put("transfers",
    used.length ? legend(used.map((reason) => REASONS[reason].slice(0, 2))) : DATA.lacks_flows ? [] : note("There were no payments between areas."),
    DATA.lacks_flows ? note("Without its old blocks, this node knows the settled sums, but not all their reasons.") : [],
    grid(headings, body, `t${"n".repeat(headings.length - 1)}`),
    el("dl", { class: "reasons" }, used.flatMap((reason) => [el("dt", {}, REASONS[reason][0]), el("dd", {}, REASONS[reason][2])])),
    note(`${plural(commit, "settlement")} committed, ${number(abort)} aborted, ${number(open)} open. Each settlement moves all of its payments or none. The hub collects what is still owed at the end of later intervals.`));
  showVersions();
  showBills();
  showContracts();
}

// The versions that have followed each interval's transfer: their sums by cause, and each one on request.
function showVersions() {
  const { count, causes, largest } = DATA.versions;
  if (!count) return;
  const scale = moneyScale(causes.flatMap((one) => Object.values(one.received))), areas = DATA.regions.map(area), numbers = "n".repeat(areas.length);
  const amounts = (one) => DATA.regions.map((region) => scale.cell(one.received[region] ?? 0));
  const period = (one) => (one.duration_s > DATA.intervals[0].duration_s ? `day from ${clock(one.interval)}` : clock(one.interval));
  const declarer = (one) => (one.declared_by ? ` of ${DATA.regions.includes(one.declared_by) ? area(one.declared_by) : one.declared_by}` : "");
  const each = largest.map((one) => [period(one), `${one.posted_by === "hub" ? "" : `${one.posted_by}: `}${one.version}`, CAUSES[one.cause] + declarer(one), one.reasons.map((reason) => REASONS[reason][0]).join(", "), ...amounts(one)]);
  put("versions", el("h3", {}, "Later versions"),
    note("The hub settles an interval again whenever an area declares something new, and posts only the difference. The sums above include these versions."),
    grid([`${scale.unit} by cause`, "versions", ...areas], causes.map((one) => [CAUSES[one.cause], number(one.count), ...amounts(one)]), `tn${numbers}`),
    el("details", { class: "values" }, [el("summary", {}, count > largest.length ? `The ${number(largest.length)} largest versions` : "Each version"),
      grid(["interval", "version", "cause", "parts", ...areas], each, `sntt${numbers}`)]));
}

// Payments under contracts, what customers saved in events, and who holds certificates of origin.
function showContracts() {
  const paid = moneyScale(DATA.contracts.map((one) => one.paid_micro));
  if (DATA.contracts.length) put("contracts",
    el("h3", {}, "Contracts"),
    grid([paid.unit, "from", "to", "paid"], DATA.contracts.map((one) => [one.contract, one.payer, one.payee, paid.cell(one.paid_micro, { "data-figure": `contract/${one.contract}/${one.payer}`, "data-value": one.paid_micro })]), "tttn"));
  if (DATA.responses.length) put("responses",
    el("h3", {}, "Events"),
    note("Customers used less than on earlier days. They saved the cost of the unused energy, and received a premium on top."),
    grid(["event", "customers", "usual kWh", "used kWh", `saved ${CURRENCY}`, `premium ${CURRENCY}`], DATA.responses.map((one) => [one.event, number(one.customers), number(1000 * one.baseline_mwh, 1), number(1000 * one.withdrawn_mwh, 1), number(one.saved_eur, 2), number(one.premium_eur, 2)]), "tnnnnn"));
  if (DATA.certificates.length) put("certificates",
    el("h3", {}, "Certificates of origin"),
    grid(["owner", "kind", ENERGY_UNIT], DATA.certificates.map((one) => [one.owner, kindName(one.kind), scaled(one.held_mwh, 3)]), "ttn"));
}

// Feeders and tie-lines at which more energy is missing than line losses and normal metering errors can explain.
function showMisfits() {
  if (!DATA.misfits.length) return;
  const rows = DATA.misfits.map((one) => [area(one.region), one.place, one.blame ?? "unclear", clock(one.interval_min), number(one.interval_count), scaled(one.missing_mwh_sum, 1)]);
  put("misfits",
    el("h3", {}, "Readings that do not fit the grid"),
    grid(["area", "place", "wrong meters", "since", "intervals", `missing ${ENERGY_UNIT}`], rows, "ttttnn"));
}

// Households' meters that show less than the feeder meter of their bus. A row without a device is about all households there.
function showSuspects() {
  if (!DATA.suspects.length) return;
  const named = (one) => one.device ?? `all households at ${one.bus}`;
  const since = (one) => (one.billed_from ? clock(one.billed_from) : "not yet");
  const rows = DATA.suspects.map((one) => [named(one), percent(one.missing_share), scaled(one.missing_mwh, 1), number(one.missing_eur, 0), since(one)]);
  put("suspects",
    el("h3", {}, "Meters that show too little"),
    note("The feeder meter of the bus shows more energy than these meters. The last column shows when bills began to include an estimate of the missing energy."),
    grid(["meter", "missing", ENERGY_UNIT, CURRENCY, "billed from"], rows, "tnnnt"));
}

// Tie-lines whose meters disagree, and the region whose own meters do not add up.
function showDisputes() {
  if (!DATA.disputes.length) return;
  const rows = DATA.disputes.map((one) => [one.branch, one.suspect ? area(one.suspect) : "unclear", clock(one.since), scaled(one.mwh, 1), number(one.eur, 0)]);
  put("disputes",
    el("h3", {}, "Tie-lines whose meters disagree"),
    note("The meters at the two ends differ by the energy shown. The suspect is the area whose reading contradicts its other meters."),
    grid(["tie-line", "suspect", "since", ENERGY_UNIT, CURRENCY], rows, "tttnn"));
}

// Owners with less than a perfect score. Each owner is followed by the resources that lowered its score.
function showScores() {
  const lower = DATA.scores.filter((one) => one.score < 1000);
  if (!lower.length) return;
  put("scores",
    el("h3", {}, "Scores"),
    note("A score is the share of energy that was delivered, measured and paid as agreed, in thousandths. Owners that are not listed score 1,000."),
    grid(["owner", "resource", "area", "score"], lower.map((one) => [one.owner, ownName(one.resource) ?? "all", area(one.region), number(one.score)]), "tttn"));
}

// What an area pays its own parties beside their bills, in micro-units. Each has a name, and an amount by area.
// The payments and charges of uplift cancel within an area, except for what it gets from the others.
const BESIDE_BILLS = [
  ["refund of losses", (region) => sum(DATA.areas[region]?.loss_refund_eur ?? []) * MICRO],
  ["day-ahead positions and reserve", (region) => DATA.beside_bills.day_ahead[region] ?? 0],
  ["uplift less its charges", (region) => DATA.transfers[region].uplift],
  ["room of responders", (region) => DATA.beside_bills.room[region] ?? 0],
  ["contracts with other areas", (region) => DATA.transfers[region].shipments],
];

// Money by kind of resource and area. The last rows show what the area has left after the bills, and where that goes.
function showBills() {
  const columns = [...(DATA.regions.length <= 4 ? DATA.regions : []), null];
  const total = (name, region, kind) => sum(DATA.bills.filter((one) => (region === null || one.region === region) && (!kind || one.kind === kind)).map((one) => one[name]));
  const byColumn = (amount) => columns.map((region) => sum((region === null ? DATA.regions : [region]).map(amount)));
  const kinds = inOrder(new Set(DATA.bills.filter((one) => one.injected_mwh || one.withdrawn_mwh || one.credit_micro).map((one) => one.kind)));
  const scale = moneyScale(kinds.flatMap((kind) => columns.map((region) => total("credit_micro", region, kind))));
  const rows = kinds.map((kind) => [kindName(kind), scaled(total("injected_mwh", null, kind) - total("withdrawn_mwh", null, kind)), ...columns.map((region) => scale.cell(total("credit_micro", region, kind)))]);
  const bills = columns.map((region) => {
    const value = total("credit_micro", region);
    return scale.cell(value, { "data-figure": `credit_micro/${region ?? ""}`, "data-value": value });
  });
  const row = (name, amount) => [name, "", ...byColumn(amount).map((micro) => scale.cell(micro))];
  const left = (region) => dueTo(region) - total("credit_micro", region);
  const paidOn = BESIDE_BILLS.filter(([, amount]) => DATA.regions.some(amount));
  const remainder = (region) => left(region) - sum(paidOn.map(([, amount]) => amount(region)));
  rows.push([el("strong", {}, "all bills"), "", ...bills], row("due from other areas", dueTo));
  if (paidOn.length) rows.push(row(el("strong", {}, "left after the bills"), left), ...paidOn.map(([name, amount]) => row(name, amount)));
  const [late, missing] = [total("corrections", null), total("substituted", null)];
  const hasLinks = DATA.regions.some((region) => DATA.transfers[region].links);
  const mixedWith = [
    ["day-ahead amounts that feeders share", DATA.two_stages && DATA.bidding],
    ["adjustments in areas that were not coupled", alone.some(Boolean)],
    ["sums that are not itemized", DATA.regions.some((region) => Math.abs(DATA.transfers[region].other) >= 1e4)]].filter(([, applies]) => applies).map(([name]) => name);
  const isMixed = mixedWith.length > 0;
  const isAsScheduled = DATA.regions.every((region) => Math.abs(remainder(region) / MICRO - DATA.region_totals[region]?.congestion_rent) < 1);
  put("bills",
    grid([scale.unit, ENERGY_UNIT, ...columns.map((region) => (region === null ? "all areas" : area(region)))], rows, `tn${"n".repeat(columns.length)}`,
      row(isMixed ? "remainder" : `remainder: congestion rent${hasLinks ? " without links" : ""}`, remainder)),
    DATA.who_paid ? note(`Consumers paid ${moneyText(DATA.who_paid.consumers)} as scheduled. That sum also has any refunds, uplift and day-ahead trade, whereas the bills here have only metered energy.`) : [],
    note(late || missing ? `${plural(late, "bill")} corrected by late readings; in ${plural(missing, "bill")}, an estimate replaces a missing reading.` : hasPassed("bills") && hasPassed("metered_energy") ? "All bills follow from signed meter readings." : "The bills are not verified against signed meter readings."),
    isMixed ? note(`Besides congestion rent, the remainder has money for ${new Intl.ListFormat("en").format(mixedWith)}. The table of costs and surpluses has the congestion rent.`) : [],
    isMixed || hasLinks || isAsScheduled ? [] : note("This rent follows from metered energy. The table of costs and surpluses has it as scheduled."),
    hasLinks ? note("The rent of a link is paid to its owner. The table of costs and surpluses counts half of it in the area at each end.") : []);
}

// Agreement, faults, proof, columns.

function lengthText(lengthH) {
  const seconds = Math.round(lengthH * 3600);
  if (seconds >= 3600) return `${number(lengthH, lengthH % 1 ? 2 : 0)} h`;
  return seconds % 60 ? `${seconds} s` : `${seconds / 60} min`;
}

function showVerdict() {
  const last = labels.length - 1;
  const year = (iso) => iso.slice(0, 4);
  const span = () => (last ? `${labels[0]} to ${clock(endOf(last))} ${year(endOf(last))}` : `${labels[0]} ${year(starts[0])}`);
  const when = labels.length ? `${span()} (${offsets.join(", ")}), ${plural(labels.length, "interval")} of ${lengthText(each)}, ${plural(DATA.regions.length, "area")}` : "";
  put("period", when);
  const failed = DATA.failures.length, checked = sum(DATA.checks.map((check) => check.checked));
  const verdict = document.getElementById("verdict");
  verdict.href = "#proof";
  const resorts = Object.values(DATA.last_resorts).flat();
  const shortfall = [securityShortfall(), resorts.length ? `with ${resorts.join(" and ")}` : ""].filter(Boolean).join(", ");
  const warning = [DOUBTS.length ? "figures in doubt" : "", shortfall].filter(Boolean).join(", ");
  const scope = DATA.unseen?.length ? ` without ${DATA.unseen.join(", ")}` : DATA.apart ? " in part" : "";
  const passed = `${warning ? `⚠ ${warning}; rules` : "✓"} verified${scope}: ${number(checked)} conditions hold`;
  verdict.className = `verdict ${failed || !checked ? "bad" : warning ? "warned" : "good"}`;
  verdict.replaceChildren(!checked ? "not verified" : failed ? `✗ ${number(failed)} of ${number(checked)} conditions ${failed === 1 ? "does" : "do"} not hold` : passed);
}

function showAgreement() {
  const objective = DATA.intervals.map((one) => one.objective_eur_per_h);
  const lacking = objective.filter((value) => !known(value)).length;
  const rounds = DATA.intervals.map((one) => one.rounds), mean = sum(rounds) / (rounds.length || 1);
  const coupled = DATA.intervals.filter((one) => one.coupled && !one.excluded.length).length, moved = sum(DATA.regions.map((region) => Math.max(0, DATA.transfers[region].settled)));
  const bills = sum(DATA.bills.map((one) => one.bills)), optimum = checkNamed("optimum");
  put("agreement-tiles",
    tile("Coupled", ["coupled", coupled], number(coupled), `of ${plural(labels.length, "interval")}`, "all areas in one market"),
    tile("Rounds", ["rounds_mean", mean], number(mean, 2), "on average", `at most ${number(Math.max(0, ...rounds))} until all areas agreed`),
    money("Settled between areas", "moved_eur", moved / MICRO, "paid between their chains"),
    tile("Bills", ["bills", bills], number(bills), "", hasPassed("bills") && hasPassed("bills_paid") ? "verified to the micro-unit" : "not verified"),
    tile("Distance from the optimum", ["optimum_worst", optimum ? optimum.worst : ""], optimum ? exponent(optimum.worst) : "–", "", optimum ? `relative, in the worst coupled interval, for the same offers${DATA.feeders ? " and constraints; the AC optimum may differ" : ""}` : "not checked"));
  put("objective", "The market minimizes the cost of accepted bids, which was ", inline("cost_eur", energy(objective), moneyText(energy(objective))), lacking ? ` without ${plural(lacking, "uncoupled interval")}.` : ".");
  if (labels.length) showPace();
  const rows = DATA.blocks.map((chain) => [chain.chain, number(chain.blocks), number(chain.transactions), number(chain.payload_bytes / 1000), number(chain.median_step_s, 2), number(chain.longest_step_s, 1),
    Object.entries(chain.signed).map(([name, count]) => `${name} ${percent(count / chain.certificates)}`).join(", ")]);
  put("chains-pace", grid(["chain", "blocks", "transactions", "kB", "median s per block", "longest s", "share of certificates that each validator signed"], rows, "tnnnnnt"));
}

function showPace() {
  const layers = [
    { name: "rounds", color: "var(--accent)", values: DATA.intervals.map((one) => one.rounds) },
    { name: "earlier attempts", color: "var(--full)", values: DATA.intervals.map((one) => one.attempts - 1) },
  ];
  const stages = [["agree", "to agreement", "#0072b2"], ["schedule", "to schedules", "#56b4e9"], ["bill", "to bills", "#e69f00"]];
  const parts = stages.map(([key, name, color]) => ({ name, color, values: DATA.intervals.map((one) => one.stage_seconds[key]) }));
  fit("rounds", (width) => stackedBars({ title: "rounds of each interval", unit: "rounds", width, height: 180, layers, format: (value) => number(value) }));
  fit("stages", (width) => stackedBars({ title: "seconds from gate closure to bills", unit: "seconds", width, height: 180, layers: parts, format: (value) => `${number(value, 2)} s` }));
  put("rounds-key", legend(layers.map((one) => [one.name, one.color])));
  put("stages-key", legend(parts.map((one) => [one.name, one.color])));
}

// The mark of a check and its meaning. It gets a tick only if its sentence is true of the whole run.
function checkClaim({ check, checked, failures }) {
  const mark = (sign, label, style) => el("span", { class: style, role: "img", "aria-label": label, "data-check": check }, sign);
  const meaning = CHECK_MEANINGS[check] || check;
  if (failures) return [mark("✗", "fails", "bad-text"), meaning];
  if (!checked) return [mark("–", "not checked", "soft"), el("span", { class: "soft" }, `not checked: ${meaning}`)];
  const resorts = DATA.last_resorts[check] ?? [];
  const exceptions = [...resorts.map((resort) => `the run has ${resort}`), ...(DATA.reservations[check] ?? [])];
  if (!exceptions.length) return [mark("✓", "holds", "good-text"), meaning];
  return [mark("⚠", "holds with exceptions"), `${resorts.length ? MEANINGS_WITH_LAST_RESORTS[check] : meaning}; but ${exceptions.join(", and ")}`];
}

function showProof() {
  const rows = DATA.checks.map((check) => [
    ...checkClaim(check),
    el("span", { "data-figure": `checked/${check.check}`, "data-value": check.checked }, number(check.checked)),
    check.unit ? `${exponent(check.worst)} ${check.unit.replace("EUR", CURRENCY)}` : "",
    check.unit ? exponent(check.tolerance) : "",
  ]);
  const failures = DATA.failures.slice(0, 40).map((one) => [one.check, one.interval ? clock(one.interval) : "", one.region ? area(one.region) : "", one.element, one.problem]);
  put("checks", grid(["", "check", "checked", "largest deviation", "accepted"], rows, "ttnnn"),
    failures.length ? [el("h3", {}, "Failures"), grid(["check", "interval", "area", "element", "problem"], failures, "ttttt")] : []);
  const chains = DATA.chains.map((chain) => [
    chain.chain, el("code", { title: chain.chain_id }, `${chain.chain_id.slice(0, 16)}…`), number(chain.height), el("code", { title: chain.tip }, `${chain.tip.slice(0, 16)}…`),
    el("span", { class: chain.valid ? "good-text" : "bad-text" }, chain.valid ? `✓ ${plural(chain.certificates, "certificate")}` : `✗ ${chain.finding}`),
    `${chain.agreeing.join(", ")} (the shortest has ${plural(chain.common_height, "block")})`,
  ]);
  put("chains", grid(["chain", "id", "height", "tip", DATA.lacks_flows ? "audit of the kept blocks" : "audit from genesis", "ledgers that agree"], chains, "ttnttt"));
}

function showColumns() {
  put("columns", DATA.columns.map((one) => el("details", { id: `table-${one.table}` }, [
    el("summary", {}, [el("code", {}, `${one.table}.parquet`), el("span", { class: "soft" }, `  ${plural(one.rows, "row")}, ${one.row}`)]),
    grid(["column", "unit", "meaning"], one.columns.map((column) => [el("code", {}, column.name), column.unit.replace("EUR", CURRENCY), column.meaning.replace("EUR", CURRENCY)]), "ttt"),
  ])));
}
