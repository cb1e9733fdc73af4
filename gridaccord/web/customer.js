// The page of a market's customer, who signs in with a key file. It decodes every bill, contract and certificate from checked bytes.

const BILLS_AT_ONCE = 12, PRICE_UNIT = 2n ** 20n;
const CHARGE_TITLES = {
  deficit: "Share of a deficit", "loss refund": "Refund of losses", "unopened offer": "Penalty for an unopened offer",
  positions: "Day-ahead positions", surplus: "Share of a surplus", room: "Room for a lost unit",
  "deficit of parent": "Share of a deficit in the region above", "surplus of parent": "Share of a surplus in the region above",
};
const chargeTitle = (reason) => CHARGE_TITLES[reason] ?? reason[0].toUpperCase() + reason.slice(1);
let region, chosenRegions, intervalS = 3600, spanDays = 1, loads = 0, own;

async function signerOf(file) {
  const seed = (await file.slice(0, 200).text()).trim();
  if (!/^[0-9a-f]{64}$/i.test(seed)) throw new Error("This is not a key. Choose the file participant.key, from the folder keys.");
  needKeys();
  return signerOfSeed(seed);
}

function decoded(shown) {
  const timed = (prefix, layout) => under(shown, prefix).map(({ rest, value }) => {
    const { start, duration } = record(rest.subarray(0, 16), layouts.INTERVAL);
    return { start: Number(start), duration, rest: rest.subarray(16), ...record(value, layout) };
  });
  const [party] = under(shown, "participant/"), [rules] = under(shown, "interval_region/parameters"), [account] = under(shown, "account/");
  Proof.need(party && rules && Proof.same(party.value.subarray(0, 32), signer.publicKey), "entries: the answer is about another customer");
  const [debt] = under(shown, "interval_region/owed/"), payments = timed("contracts/paid/", "amount:i8");
  return {
    shown, name: Proof.utf8(party.rest), ...record(rules.value, layouts.PARAMETERS), balance: account ? record(account.value, layouts.ACCOUNT).balance : 0n,
    unpaid: debt ? -record(debt.value, `sum:i${debt.value.length}`).sum : 0n,
    bills: timed("interval_region/schedule/", layouts.POSITION).map((one) => ({ ...one, resource: Proof.utf8(one.rest) })),
    charges: Object.entries(Proof.REASONS).flatMap(([reason, number]) => (
      timed(join("interval_region/charge/", [number]), layouts.CHARGE).map((charge) => ({ ...charge, reason: chargeTitle(reason) })))),
    contracts: under(shown, "contracts/contract/").map(({ rest, value }) => {
      const terms = record(value, layouts.CONTRACT), isPayee = [Proof.utf8(party.rest), ...shown.names].includes(terms.payee);
      const paid = payments.filter((one) => Proof.same(one.rest, rest)).map((one) => ({ start: one.start, cost: isPayee ? -one.amount : one.amount }));
      return { ...terms, id: hex(rest), isPayee, paid };
    }),
    matched: timed("origin/matched/", layouts.MATCHED), held: timed("origin/held/", "energy:u8"),
  };
}

// Numbers. A household sees kWh and fractions of cents, a power plant MWh.

const scale = { wh: 1e3, unit: "kWh", places: 4 };
// A small amount gets more decimals than `digits`, up to whole Wh, so that two of its digits show.
function energy(wh, digits = 3) {
  const amount = Number(wh) / scale.wh;
  return number(amount, Math.max(digits, Math.min(Math.log10(scale.wh), decimalsOf(amount / 10))));
}
const withUnit = (wh) => `${energy(wh)} ${scale.unit}`;
const cash = (micro, places = scale.places) => number(Number(micro) / MICRO, places);
const inAsset = (micro) => `${cash(micro)} ${own.asset}`;
const price = (fine) => `${number((Number(fine) / Number(PRICE_UNIT) / MICRO) * (scale.wh / 1e6), scale.places)} ${own.asset}/${scale.unit}`;

// Repeat the chain's computation in whole numbers: schedule × price + deviation × (price ± spread), rounded half to even.
function computed(bill) {
  const scheduled = bill.power * bill.duration, deviation = bill.energy * 3600n - scheduled, unit = 3600n * 1000000n * PRICE_UNIT;
  const deviationPrice = deviation > 0n ? bill.price - bill.spread : bill.price + bill.spread, exact = scheduled * bill.price + deviation * deviationPrice;
  const whole = abs(exact) / unit, twice = 2n * (abs(exact) % unit), rounded = whole + (twice > unit || (twice === unit && whole % 2n) ? 1n : 0n);
  const [scheduledWh, deviationWh] = [scheduled, deviation].map((part) => Number(part) / 3600);
  return {
    agrees: (exact < 0n ? -rounded : rounded) === bill.credited,
    parts: [["Scheduled", scheduledWh, bill.price, (scheduled * bill.price) / unit], ["Difference at the meter", deviationWh, deviationPrice, (deviation * deviationPrice) / unit]],
  };
}

function billDetails(bill) {
  if (bill.reason) return [note("The market's rules add this to the bills of your resources.")];
  if (!bill.version) return [note(`${withUnit(-(bill.power * bill.duration) / 3600n)} are scheduled at ${price(bill.price)}. The bill follows when the meter has been read.`)];
  const { agrees, parts } = computed(bill);
  return [
    grid(["", scale.unit, `${own.asset}/${scale.unit}`, own.asset], parts.map(([name, wh, fine, micro]) => [name, energy(-wh), price(fine).split(" ")[0], cash(-micro)]), "tnnn",
      [bill.estimated ? "Estimated" : "Metered", energy(-bill.energy), "", cash(-bill.credited)]),
    note([
      "Energy that you take is positive, and energy that you feed in is negative. ",
      bill.isSuspended ? "The market was suspended, so energy has the suspension price unless it was scarce. " : "",
      bill.spread ? `A difference from the schedule has a price that is worse by ${price(bill.spread)}. ` : "",
      bill.estimated ? "A reading was missing or suspected, so the energy is an estimate. " : "", bill.version > 1n ? `This is version ${bill.version} of the bill. ` : ""]),
    el("div", { class: "row" }, [saveProof(bill.shown, "bill", [bill.resource, Proof.time(bill.start)]),
      pill(agrees ? "good" : "bad", agrees ? "✓ recomputed in your browser" : "✕ your browser gets another sum")]),
  ];
}

function showBills(count) {
  const bills = [...own.bills, ...own.charges].sort((one, other) => other.start - one.start);
  put("bills", bills.slice(0, count).map((bill) => item([
    [when(bill.start), " ", el("small", {}, [bill.reason ?? bill.resource, bill.region && ` in ${bill.region}`, bill.estimated ? " · estimated" : "", bill.supplier ? ` · on the account of ${bill.supplier}` : ""]),
      bill.isSuspended ? " " : "", bill.isSuspended ? pill("bad", "market suspended") : ""],
    bill.version ? withUnit(-bill.energy) : "", bill.version || bill.reason ? el("b", {}, inAsset(-bill.credited)) : pill("", "scheduled"),
  ], () => billDetails(bill))), bills.length ? [] : note("You have no bills in this period."),
  bills.length > count ? el("div", { class: "row" }, button(`Show more (${number(bills.length - count)} left)`, () => showBills(count * 4))) : []);
}

function contractDetails(one) {
  return [
    contractFacts(one, own.asset, scale.wh, dayAndYear, inAsset),
    el("details", {}, [el("summary", {}, "Your cost in each interval"), el("div", { class: "rows" }, grid(["Interval", own.asset, ""], one.paid.toReversed().map((paid) => (
      [when(paid.start), cash(paid.cost), saveProof(one.shown, "payment", [one.id, Proof.time(paid.start)])])), "snn"))]),
    el("div", { class: "row" }, saveProof(one.shown, "contract", [one.id])),
  ];
}

function showContracts() {
  const state = (one) => (one.owed ? pill("bad", "money is owed") : one.ended <= one.nowS ? pill("", "ended") : one.start > one.nowS ? pill("", "not begun") : pill("good", "in force"));
  put("contracts", own.contracts.length ? [note("A contract adds its payments to the bills of the market, or refunds them."), ...own.contracts.map((one) => item([
    [one.name, " ", el("small", {}, `with ${one.isPayee ? one.payer : one.payee}${one.region && ` in ${one.region}`}`)], state(one), el("b", {}, inAsset(total(one.paid, "cost"))),
  ], () => contractDetails(one)))] : note(`You have no contracts in ${own.regions}. There, you pay the prices of the market.`));
}

const covered = (one) => ({ ...one, covered: one.claimed < one.used ? one.claimed : one.used });
function showCertificates() {
  const starts = [...new Set([...own.matched, ...own.held].map((one) => one.start))].sort((one, other) => other - one);
  const at = (rows, start, field) => energy(total(rows.filter((one) => one.start === start), field)), matched = own.matched.map(covered);
  put("certificates", starts.length ? [
    note("A certificate shows that renewable energy was produced in the same interval. Those that you hold can be sold or claimed."),
    el("div", { class: "rows" }, grid(["Interval", `Used, ${scale.unit}`, "Covered", "Held"], starts.map((start) => (
      [when(start), at(matched, start, "used"), at(matched, start, "covered"), at(own.held, start, "energy")])), "snnn")),
  ] : note("You have no certificates in this period."));
}

function showSummary() {
  const billed = own.bills.filter((bill) => bill.version), paid = own.contracts.flatMap((one) => one.paid), length = Number(own.duration);
  const taken = billed.filter((bill) => bill.energy < 0n), given = billed.filter((bill) => bill.energy > 0n);
  const ofMarket = [...billed, ...own.charges], marketCost = -total(ofMarket, "credited"), contractCost = total(paid, "cost"), cost = marketCost + contractCost;
  const used = total(own.matched, "used"), share = used ? Number(total(own.matched.map(covered), "covered")) / Number(used) : null;
  const isSupplied = billed.some((bill) => bill.supplier && bill.supplier !== own.name);
  const flow = (micro) => `${cash(abs(micro), 2)} ${micro < 0n ? "earned" : "charged"}`;
  const debts = [...own.unpaid, ...own.contracts.map((one) => (one.isPayee ? -one.owed : one.owed))];
  const debt = (name, sign) => {
    const micro = debts.map((one) => one * sign).filter((one) => one > 0n).reduce((before, one) => before + one, 0n);
    return micro ? tile(name, cash(micro, 2), own.asset, "the account could not cover this yet", sign > 0n) : [];
  };
  put("tiles",
    tile(isSupplied ? "Market cost, before your supplier's tariff" : cost < 0n ? "You earned" : "Your cost", cash(isSupplied ? cost : abs(cost), 2), own.asset, paid.length ? `${flow(marketCost)} in the market, ${flow(contractCost)} under contracts` : "at the prices of the market"),
    debt("You owe", 1n), debt("You are owed", -1n),
    tile("Taken from the grid", energy(-total(taken, "energy"), 1), scale.unit, known(share) ? `${percent(share)} covered by certificates` : ""),
    tile("Fed into the grid", energy(total(given, "energy"), 1), scale.unit, ""),
    tile("Balance", cash(own.balance, 2), own.asset, "on your account"));
  const all = [...ofMarket, ...paid].map((one) => one.start).sort((one, other) => one - other), [first, last] = [all[0], all.at(-1)];
  put("period", `${own.name} in ${own.regions}${all.length ? ` · ${when(first)} to ${when(last + length)}` : ""} · times in ${ZONE}`);
  byId("energy").hidden = !all.length;
  if (!all.length) return;
  const starts = Array.from({ length: (last - first) / length + 1 }, (_, at) => first + at * length);
  const layer = (name, color, rows, field, factor) => {
    const sums = starts.map(() => 0);
    for (const row of rows) sums[(row.start - first) / length] += Number(row[field]) * factor;
    return { name, color, values: sums };
  };
  setAxis(starts);
  chosen = starts.length - 1;
  // A household's sums are small, so they are drawn in cents.
  const [factor, costUnit] = scale.places > 2 ? [100 / MICRO, `${own.asset} cents`] : [1 / MICRO, own.asset];
  for (const [name, unit, layers] of [
    ["energy", scale.unit, [layer("Taken", "#0072b2", taken, "energy", -1 / scale.wh), layer("Fed in", "#e69f00", given, "energy", -1 / scale.wh)]],
    ["cost", costUnit, [layer("Market", "#009e73", ofMarket, "credited", -factor), layer("Contracts", "#cc79a7", paid, "cost", factor)]],
  ]) {
    fit(`${name}-chart`, (width) => stackedBars({ width, height: 230, title: `Your ${name} in each interval`, unit, layers, format: (value) => `${number(value, 3)} ${unit}` }));
    put(`${name}-key`, legend(layers.map((one) => [one.name, one.color])));
  }
}

// Readings are not entries of the state. Each has a proof of its own, which the browser fetches on request.

async function checkReading(meter, row) {
  const subject = [meter, Proof.time(row.start_s)];
  put("reading-check", await (async () => {
    const shown = await proven(await askOwn(region, "reading", join(sized(meter), uint(row.start_s, 8))), region.id);
    await Proof.write(shown, "reading", subject);
    Proof.need(BigInt(`0x${hex(shown.outcome.content.subarray(-8))}`) === BigInt(row.register_wh), "reading: the chain has another value");
    return [goodMark(`The reading of ${when(row.end_s)} is on the chain`, shown), el("div", { class: "row" }, saveProof(shown, "reading", subject))];
  })().catch((error) => badMark("This reading is not proven", error)));
}

const lastIntervals = (lengthS = intervalS) => Math.ceil((spanDays * 86400) / lengthS);
async function showReadings() {
  const meter = byId("meter").value;
  put("reading-check");
  if (!meter) return put("readings", note("You have no meters in this region."));
  const { readings } = await askOwn(region, "readings", join(sized(meter), uint(lastIntervals(), 4)));
  if (meter !== byId("meter").value) return;
  const rows = readings.reverse().map((row) => [
    [when(row.end_s), row.version ? " (corrected)" : ""].join(""), number(Number(Proof.shownWh(BigInt(row.register_wh))) / 1000, 3), button("Check", () => checkReading(meter, row))]);
  put("readings", rows.length
    ? [note("These values are as the server lists them. Check one to compare it with the chain."), el("div", { class: "rows" }, grid(["Time", "Meter, kWh", ""], rows, "tnn"))]
    : note("This meter has no readings for you in this period."));
}

const load = attempt(async () => {
  const turn = ++loads;
  byId("inside").hidden = true;
  put("check", note("Loading and checking your data …"));
  try {
    const found = [];
    for (const chain of chosenRegions) found.push(decoded(await excerpt(chain, lastIntervals(Number(decoded(await excerpt(chain, 0)).duration)))));
    const joined = together(found), hasNothing = joined.isEmpty && !(await askOwn(region, "meters", [])).total;
    if (turn !== loads) return;
    if (hasNothing) return put("check", nothingOf(joined.name));
    intervalS = Number(found[0].duration);
    own = joined;
  } catch (error) {
    put("check");
    return put("check", badMark("Your data is not proven, so it is not shown", error));
  }
  // A trader has no bills, so its contracts decide. Payments of 10 or more in an interval are not a household's.
  const isLarge = own.bills.length ? own.bills.some((bill) => abs(bill.energy) >= 1000000n || abs(bill.power * bill.duration) >= 1000000n * 3600n)
    : own.contracts.some((one) => one.paid.some(({ cost }) => abs(cost) >= 10 * MICRO));
  Object.assign(scale, isLarge ? { wh: 1e6, unit: "MWh", places: 2 } : { wh: 1e3, unit: "kWh", places: 4 });
  put("check", goodMark(`Proven as of ${exactly(own.shown.header.timeMs)}`, own.shown));
  byId("inside").hidden = false;
  showSummary();
  showRegions(own, (micro) => cash(micro, 2));
  showBills(BILLS_AT_ONCE);
  showContracts();
  showCertificates();
  const { meters, total: count } = await askOwn(region, "meters", []);
  put("meter", meters.map((name) => el("option", { value: name }, name)), count > meters.length ? el("option", { disabled: "" }, `and ${number(count - meters.length)} more`) : []);
  byId("meter").hidden = !meters.length;
  await showReadings();
});

async function ownRegions() {
  const regions = (await ask("market")).chains.filter((chain) => chain.role === "region");
  const found = await knowing(regions, "meters", "No region on this server knows this key. Ask your provider to register it.");
  return found.sort((one, next) => next.answer.total - one.answer.total).map(({ chain }) => chain);
}

entitle("My energy", "Your own data, checked by your own browser");
byId("key").addEventListener("change", attempt(async ({ target }) => {
  const [file] = target.files;
  if (!file) return;
  signer = await signerOf(file).finally(() => { target.value = ""; });
  const regions = await ownRegions();
  [byId("door").hidden, byId("bar").hidden] = [true, false];
  const offered = [...(regions.length > 1 ? [["All regions", regions]] : []), ...regions.map((chain) => [area(chain.name), [chain]])];
  choices("region", offered.map(([name, chains]) => [name, () => { [region] = chosenRegions = chains; load(); }]));
}));
choices("span", [["Day", 1], ["Week", 7], ["Month", 31]].map(([name, days]) => [name, () => { spanDays = days; if (region) load(); }]));
byId("meter").addEventListener("change", attempt(showReadings));
byId("leave").addEventListener("click", () => location.reload());
