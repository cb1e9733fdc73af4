// A party's data from several regions. Each region has a chain of its own, so each bill and contract keeps its own proof.

// The market's present. A stepped market, such as a run, is at its last gate, whatever the date of its blocks.
function presentS(shown, { stepper, opens_s: opensS }) {
  if (!stepper) return Number(shown.header.timeMs) / 1000;
  const [gate] = under(shown, "interval_region/gate");
  return Number(gate ? record(gate.value, layouts.INTERVAL).start : opensS);
}

const suspendedStarts = (shown) => new Set(under(shown, "interval_region/suspended/").map(({ rest }) => Number(record(rest, layouts.INTERVAL).start)));
const commonStep = (one, other) => (other ? commonStep(other, one % other) : one);

// Join what `decoded` has found in each region. Currencies cannot be added, so the first region's decides which ones count.
function together(found) {
  const parts = found.filter((part) => part.asset === found[0].asset);
  const all = (field, about = () => ({})) => parts.flatMap((part) => {
    const more = { shown: part.shown, region: parts.length > 1 ? area(part.shown.chain.name) : "", ...about(part) };
    return part[field].map((row) => ({ ...row, ...more }));
  });
  const suspended = new Map(parts.map(({ shown }) => [shown, suspendedStarts(shown)]));
  // The mark of the check claims only what holds for every region.
  const [{ shown: oldest }] = parts.toSorted((one, other) => Number(one.shown.header.timeMs - other.shown.header.timeMs));
  const { shown: weakest = oldest } = parts.find((part) => !part.shown.checkpoint) ?? {};
  const lists = {
    bills: all("bills").map((bill) => ({ ...bill, isSuspended: suspended.get(bill.shown).has(bill.start) })), charges: all("charges"),
    contracts: all("contracts", (part) => ({ nowS: presentS(part.shown, part) })), matched: all("matched"), held: all("held"),
  };
  return {
    ...parts[0], ...lists, parts, regions: parts.map((part) => area(part.shown.chain.name)).join(", "), shown: { ...weakest, header: oldest.header },
    duration: parts.map((part) => part.duration).reduce(commonStep), balance: total(parts, "balance"), unpaid: parts.map((part) => part.unpaid),
    isEmpty: !Object.values(lists).flat().length && !parts.some((part) => part.unpaid || under(part.shown, "account/").length),
  };
}

// Show what each region adds to the totals. `moneyText` writes an amount in micro-units.
function showRegions({ parts, asset }, moneyText) {
  const costOf = (part) => total(part.contracts.flatMap((one) => one.paid), "cost") - total([...part.bills.filter((bill) => bill.version), ...part.charges], "credited");
  const rows = parts.map((part) => ({ name: area(part.shown.chain.name), cost: costOf(part), balance: part.balance }));
  byId("regions").parentElement.hidden = parts.length < 2;
  put("regions", note(`In ${asset}; a negative cost is money for you. The meter readings below are those of ${rows[0].name}. For others, choose their region above.`),
    grid(["Region", "Cost", "Balance"], rows.map(({ name, cost, balance }) => [name, moneyText(cost), moneyText(balance)]), "tnn",
      ["Sum", moneyText(total(rows, "cost")), moneyText(total(rows, "balance"))]));
}

// The key of a validator is registered too, but has nothing. Zeros with a green mark would look like a party's bill.
const nothingOf = (name) => el("div", { class: "banner calm", role: "status" }, [
  el("b", {}, `There is nothing to show for ${name}`),
  el("p", {}, ["This key has no account, meter or contract here, and no bill in this period. If it is a validator's key, sign out and choose ",
    el("code", {}, "participant.key"), " instead."])]);
