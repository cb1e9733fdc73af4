// The terms of contracts and tariffs in words. templates.js maps each formula that has words to the name of its template.
// In the sentences, {name:unit} stands for a value of the contract.

const AGREED = "{shared_price:price}, instead of the market's price.";
const WORDS = {
  tariff: ["{payer} pays {day_price:price} from {day_begins:hour} to {day_ends:hour}, and {night_price:price} at other times.",
    "{payer} receives {feed_in_price:price} for energy fed into the grid.", "The standing charge is {standing_charge_per_day:money} per day.", "These prices replace those of the market."],
  block_tariff: ["{payer} pays {first_price:price} for the first {first_wh:energy} of each month, and {further_price:price} for the rest.", "Energy fed into the grid earns the market's price."],
  network_fee: ["{payer} pays {fee:price} for energy taken from the grid or fed into it."],
  purchase_as_produced: ["{payer} buys what the meter feeds in at {strike:price}, instead of the market's price."],
  purchase_baseload: ["{payer} buys {power_w:power} at all times at {strike:price}, instead of the market's price."],
  forward: ["{payer} buys {power_w:power} at {strike:price} in the last {delivery_s:days} of the contract.", "Until then, the side whose position loses value pays that loss each day."],
  peer_to_peer: ["{payer} buys the surplus of {payee} at {strike:price}, as far as {payer} uses it in the same interval."],
  transmission_right: ["{payee} receives the difference between the prices of two buses, for {power_w:power}."],
  difference: ["{payer} pays the difference between {strike:price} and the region's mean price, for the available energy.", "Nothing is due at negative prices."],
  capacity: ["{payer} pays {fee_per_mw_day:money} per MW and day for {capacity_w:power}.", "At prices from {scarcity_price:price} on, {payee} pays {penalty:price} for any shortfall."],
  community: ["The members share their surplus in proportion to their use.", `Shared energy costs and earns ${AGREED}`],
  community_fixed: ["{payer} gets {share_ppm:share} of the plant's energy, as far as {payer} uses it.", `This energy costs ${AGREED}`],
  community_ranked: ["{payer} gets the plant's energy that members of a higher rank leave over.", `This energy costs ${AGREED}`],
  demand_response: ["{payee} receives {premium:price} for using less than on earlier days, up to {wanted_w:power}."],
};

// Return the sentences of a contract, or null if it has a formula of its own. `unitWh` is 1e3 for kWh, or 1e6 for MWh.
function inWords(contract, asset, unitWh) {
  const values = new Map(contract.values), sentences = WORDS[TEMPLATES.get(contract.formula)], prefix = unitWh > 1e3 ? "M" : "k";
  const exact = (value, least = 0) => value.toLocaleString("en-US", { minimumFractionDigits: least, maximumFractionDigits: 9 });
  const units = {
    price: (value) => `${exact((value * unitWh) / 1e12, 2)} ${asset} per ${prefix}Wh`, money: (value) => `${exact(value / 1e6, 2)} ${asset}`,
    energy: (value) => `${exact(value / unitWh)} ${prefix}Wh`, power: (value) => `${exact(value / unitWh)} ${prefix}W`,
    hour: (value) => `${two(value)}:00`, days: (value) => (value === 86400 ? "day" : `${exact(value / 86400)} days`), share: (value) => `${exact(value / 1e4)} %`,
  };
  // A further value could hide a fact of the same name, and so change the meaning of the formula.
  if (!sentences || ![...values.keys()].every((name) => sentences.join().includes(`{${name}:`))) return null;
  return sentences.map((text) => text.replace(/\{(\w+):?(\w*)\}/g, (_, name, unit) => (unit ? units[unit](Number(values.get(name))) : contract[name])));
}

function contractFacts(one, asset, unitWh, dayText, moneyText) {
  const words = inWords(one, asset, unitWh);
  const reasons = { formula: "its formula failed", price: "a bus had no price", unpaid: "a debt was not paid", owner: "its meter changed owner" };
  const binding = [el("code", {}, [one.formula, ...one.values.map(([name, value]) => `${name} = ${value.toLocaleString("en-US")}`)].join("; ")),
    note(`It gives the payment for each interval. Money is in millionths of ${asset}, prices are per MWh, and "billed" is the market's bill.`)];
  return facts([
    ["Sides", `${one.payer} pays ${one.payee}`], ["Period", `${dayText(one.start)} to ${dayText(one.ended)}`],
    one.problem && ["Ended because", reasons[one.problem] ?? one.problem], ["Applies to", `${one.covers ? `${Number(one.covers) / 1e4} % of ` : ""}${one.resources[0]}`],
    one.resources.length > 1 && ["Shared with", plural(one.resources.length - 1, "other resource")],
    words && ["Terms", el("ul", { class: "terms" }, words.map((text) => el("li", {}, text)))],
    // The chain stores the typed terms without checking them, so the formula that it runs stays on the page.
    !words && one.pays && ["As proposed", [
      el("code", {}, [one.pays, ...one.quantities.map(([name, value]) => `${name} = ${value}`), `zone ${one.zone}`].join("; ")),
      note('Only the formula that the chain runs is binding. This page does not compare the two, but "gridaccord contract show" does.'),
      el("details", {}, [el("summary", {}, "The formula that the chain runs"), ...binding]),
    ]],
    !words && !one.pays && ["Own formula", binding],
    (one.payerDeposit || one.payeeDeposit) && ["Deposits", `${one.payer}: ${moneyText(one.payerDeposit)}; ${one.payee}: ${moneyText(one.payeeDeposit)}`],
    ["Notice", Number(one.notice) % 86400 ? `${number(Number(one.notice) / 86400, 2)} days` : plural(Number(one.notice) / 86400, "day")],
    one.owed && ["Debt", `${one.owed > 0n ? one.payer : one.payee} owes ${moneyText(abs(one.owed))}`],
  ]);
}

// Return the parts that show the prices of a supply contract, as price_history.py gives them. It needs the days of link.js, and account.js.
function datedTerms({ at_s: atS, is_today: isToday, current, later, earlier }) {
  const dates = ({ from_s: fromS, until_s: untilS }) => (untilS < LAST_S ? daysText(fromS, untilS) : `${fromS > nowS() ? "from" : "since"} ${dateText(fromS)}`);
  const list = (terms) => el("ul", { class: "terms" }, terms.map((one) => el("li", {}, [one.text, el("br"), el("small", { class: "note" }, dates(one))])));
  return [
    note(isToday ? "Prices today" : `Prices on ${dateText(atS)}`), current.length ? list(current) : note("This server knows no prices for that day."),
    ...(later.length ? [note("Later prices"), list(later)] : []),
    ...(earlier.length ? [el("details", {}, [el("summary", {}, "Earlier prices"), list(earlier)])] : []),
  ];
}
