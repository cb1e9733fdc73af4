// The page that the link on an invoice opens: invoices, payments, the tariff, and who may read the meter.

const LAST_S = 253370764800;
let periods, chosenPeriod;

// Return the invoices, newest first, each with its amounts from the server's open items. These must add up to the proven account.
function ledgerOf(own) {
  const invoices = own("supply/invoice/").map(({ value }) => record(value, layouts.INVOICE)).sort((one, other) => Number(other.number - one.number));
  const payments = own("supply/payment/").map(({ value }) => record(value, layouts.PAYMENT)).sort((one, other) => Number(other.at - one.at));
  const [entry] = own("supply/account/"), { invoiced, paid } = entry ? record(entry.value, layouts.CUSTOMER_ACCOUNT) : { invoiced: 0n, paid: 0n };
  Proof.need(total(invoices, "total") === invoiced && total(payments, "amount") === paid, "entries: an invoice or a payment is missing");
  const items = about.open_items.map(({ number, open, due }) => ({ number: BigInt(number), open: BigInt(open), due: BigInt(due) })), instalments = BigInt(about.instalments);
  Proof.need(total(items, "open") - instalments === invoiced - paid, "entries: the open amounts differ from your account; load the page again");
  for (const one of invoices) {
    const { open = 0n, due = 0n } = items.find((other) => other.number === one.number) ?? {};
    Object.assign(one, { open, due, isCancelled: invoices.some((other) => other.cancels === one.number), figures: Proof.figures(one) });
  }
  return { invoices, payments, owed: total(items, "due"), pending: total(items, "open") - total(items, "due"), instalments };
}

function invoiceDetails(shown, one) {
  const { figures } = one, cells = (place) => ["item", "terms", "quantity", "estimated", "price", "amount", "dates"].map((name) => figures[`${place}.${name}`]);
  const rows = one.lines.map((_, place) => cells(place)).map(([name, terms, quantity, estimated, price, amount, dates]) => (
    [el("span", {}, [name, el("small", {}, dates ? `${terms}, ${dates}` : terms)]), el("span", {}, [quantity, el("small", {}, price && `× ${price}`), estimated && pill("bad", estimated)]), amount]));
  const taxes = one.taxes.map((_, place) => ["rate", "net", "vat"].map((name) => figures[`tax.${place}.${name}`]));
  for (const [rate, net, vat] of taxes.length ? taxes : [[figures.vat_rate, figures.charges, figures.vat]]) rows.push([`VAT of ${rate} on ${net}`, "", vat]);
  const savePage = async () => save(`invoice-${one.number}.html`, (await askOwn(chain, "page", uint(one.number, 4))).page);
  return [
    note(`${figures.period}, issued on ${figures.issued}. ${figures.relation} ${figures.saved}`),
    grid(["Item", "Quantity", "Amount"], rows, "tnn", ["Total", "", figures.total]), ...balanceOf(one),
    el("div", { class: "row" }, [about.can_record ? button("Save for printing", savePage) : "", saveProof(shown, "invoice", [one.supplier, one.customer, String(one.number)])]),
  ];
}

function showMoney(shown, { invoices, payments, owed, pending, instalments }) {
  const currency = invoices[0]?.currency ?? "", [amount] = Proof.money(abs(owed), "").split(" ");
  const [last] = invoices.filter((one) => !one.cancels && !one.isCancelled).sort((one, other) => Number(other.start - one.start));
  const energy = (name, item, more = "") => (last?.figures[`energy.${item}`] ? tile(name, ...last.figures[`energy.${item}`].split(" "), `${more}in ${last.figures.month}`) : []);
  const apart = (name, micro, text) => (micro > 0n ? tile(name, Proof.money(micro, "").split(" ")[0], currency, text) : []);
  put("tiles", tile(owed > 0n ? "You owe" : owed ? "Your supplier owes you" : "Nothing to pay", amount, currency, pending ? "after the payments below and those under way" : "after the payments below", owed > 0n),
    apart("Direct debit under way", pending, "please do not transfer it"), apart("Transfer under way", -pending, "to your bank account"), apart("Instalments", instalments, "for your next invoice"),
    energy("From the community", 2, `${last?.figures.share} of your use `), energy("From the grid", 1), energy("To the community", 4), energy("To the grid", 5),
    energy("Bought by contract", 10), energy("Sold by contract", 11));
  put("invoices", invoices.length ? invoices.map((one) => item([
    [one.figures.month, " ", el("small", {}, [one.figures.title, one.lines.some((line) => line[5]) ? " · with estimates" : ""])], statusOf(one), el("b", {}, one.figures.total),
  ], () => invoiceDetails(shown, one))) : note("You have no invoices yet."));
  put("payments", payments.length ? grid(["Date", "", "Amount"], payments.map((one) => (
    [dateText(one.at), one.amount < 0n ? "to you" : "from you", Proof.money(abs(one.amount), currency)])), "stn") : note("Your supplier has recorded no payment yet."));
}

// The lines of invoices name a contract by the first digits of its id.
function showContracts(shown, { invoices }) {
  const contracts = under(shown, "contracts/contract/").map(({ rest, value }) => ({ ...record(value, layouts.CONTRACT), id: hex(rest) }));
  byId("contracts").parentElement.hidden = !contracts.length;
  put("contracts", contracts.map((one) => {
    const title = `${one.name} #${one.id.slice(0, 8)}`, currency = invoices[0]?.currency ?? one.currency, cash = (micro) => Proof.money(micro, currency);
    const invoiced = total(invoices.flatMap(({ lines }) => lines).filter((line) => line[0] > 9n && line[2].endsWith(title.slice(-9))), 7);
    return item([title, el("small", {}, "invoiced, without VAT"), el("b", {}, cash(invoiced))], () => (
      [contractFacts(one, currency, 1e3, dateText, cash), el("div", { class: "row" }, saveProof(shown, "contract", [one.id]))]));
  }));
}

function showTariffs() {
  put("tariffs", about.contracts.toReversed().flatMap((one) => [
    el("h3", {}, `${one.tariff} · meter ${one.meter} · ${one.until_s < LAST_S ? daysText(one.from_s, one.until_s) : `since ${dateText(one.from_s)}`}`),
    ...datedTerms(one.terms)]), note("These terms have no proof. The prices on each invoice have one."));
}

function showPermissions(permissions) {
  const revoke = async (one) => {
    await revokePermission(one.number);
    put("granted");
    await load();
  };
  put("permissions", permissions.length ? permissions.toReversed().map((one) => {
    const state = one.revoked ? "revoked" : one.expires <= nowS() ? "expired" : "in force";
    return item([[one.name, " ", el("small", {}, one.purpose)], one.reads ? `read ${plural(Number(one.reads), "time")}` : "not read", pill(state === "in force" ? "good" : "", state)], () => [
      facts([["Readings", `meter ${one.meter}, ${daysText(one.from, one.until)}`], ["Given", momentText(one.granted)],
        one.revoked ? ["Revoked", momentText(one.revoked)] : ["Access", `up to ${dateText(one.expires - 1n)}`]]),
      one.log.length ? el("div", { class: "rows" }, grid(["Read on", "Readings"], one.log.toReversed().map((read) => [momentText(read.at), daysText(read.from, read.until)]), "tt")) : "",
      state === "in force" && about.can_record ? el("div", { class: "row" }, button("Revoke", ({ target }) => whileDisabled(target, () => revoke(one)))) : "",
      ...(state === "in force" && one.link ? [note(`The link for ${one.name}:`), linkToCopy(one.link)] : [])]);
  }) : note("You have given no permission."));
}

// Contracts that follow each other without a gap are one period.
function showMeters() {
  periods = [];
  for (const { meter, from_s: fromS, until_s: untilS } of about.contracts) {
    if (periods.at(-1)?.meter === meter && periods.at(-1).untilS === fromS) periods.at(-1).untilS = untilS;
    else periods.push({ meter, fromS, untilS });
  }
  const named = (one) => (periods.filter((other) => other.meter === one.meter).length > 1 ? `${one.meter}, from ${dateText(one.fromS)}` : one.meter);
  const fields = byId("grant").elements;
  put("own-readings", periods.map((one) => button(`Get the readings of ${named(one)}`, () => showSeries(one.meter, one.fromS, one.untilS))));
  fields.meter.replaceChildren(...periods.map((one) => el("option", {}, named(one))));
  fields.meter.onchange = () => { chosenPeriod = periodFields(fields, periods[fields.meter.selectedIndex].fromS, periods[fields.meter.selectedIndex].untilS); };
  Object.assign(fields.expires, { min: isoDay(nowS()), value: isoDay(nowS() + 30 * 86400) });
  byId("granting").hidden = !periods.length || !about.can_record;
  if (periods.length) fields.meter.onchange();
}

const load = () => showProven(({ shown, holder, own, permissions }) => {
  if (holder.permission) return location.replace(`shared${location.hash}`);
  const ledger = ledgerOf(own);
  showMoney(shown, ledger);
  showHowToPay(ledger, holder.customer);
  showContracts(shown, ledger);
  showTariffs();
  showPermissions(permissions);
  showMeters();
  entitle("My energy", `${about.name && `${about.name} · `}customer ${holder.customer}`);
  put("check", goodMark(`Invoices, payments and permissions are proven as of ${momentText(shown.header.timeMs / 1000n)}`, shown));
});

onSubmit("grant", async (fields) => {
  const reader = fields.reader.value, [fromS, untilS] = chosenPeriod(), { meter } = periods[fields.meter.selectedIndex];
  const link = await grantPermission({ reader, purpose: fields.purpose.value, meter, fromS, untilS, expiresS: dayStart(fields.expires.value, 1) });
  put("granted", el("div", { class: "banner good" }, [el("b", {}, `Send this link to ${reader}`),
    el("p", {}, "Whoever has it can read these readings. The permission below shows it again."), linkToCopy(link)]));
  byId("grant").reset();
  byId("granting").open = false;
  await load();
  byId("granted").scrollIntoView({ block: "center" });
});

entitle("My energy", "");
attempt(load)();
