// What is left of each invoice on a customer's page, and how to pay it. owing.py gives the open items.

// A state stands beside the invoice's total, so it names its own amount whenever that is another one.
function statusOf(one) {
  const amount = (micro) => (micro === one.total ? "" : `${Proof.money(abs(micro), one.currency)} `);
  if (one.due > 0n) return pill("bad", `${amount(one.due)}to pay`);
  if (one.due < 0n) return pill("good", `${Proof.money(-one.due, one.currency)} in your favour`);
  if (one.cancels || one.isCancelled) return pill("", one.cancels ? `cancels invoice ${one.cancels}` : "cancelled");
  return one.open ? pill("", `${amount(one.open)}${one.open > 0n ? "direct debit" : "transfer"} under way`) : pill("good", "settled");
}

// Return the last rows of the document, which deduct what was paid before it was issued.
const balanceOf = ({ paid, figures }) => (paid ? [facts([["Already paid", figures.paid], [figures.verdict, `${figures.due}, as of ${figures.issued}`]])] : []);

function showHowToPay({ invoices }, customer) {
  const debts = about.open_items.filter((one) => BigInt(one.due) > 0n);
  byId("paying").parentElement.hidden = !debts.length;
  if (!debts.length) return put("paying");
  // The name and the IBAN come from the proven invoice of the newest period, in case the supplier has changed its bank.
  const [newest] = invoices.toSorted((one, other) => Number(other.start - one.start)), sender = newest?.sender.split("\n") ?? [];
  const iban = sender.findLast((line) => line.startsWith("IBAN "))?.slice(5), payee = sender.filter((line) => !/^(IBAN|VAT ID) /.test(line)).join(", ");
  const described = ({ number, due, day, is_collected: isCollected }) => {
    const title = invoices.find((one) => one.number === BigInt(number))?.figures.title ?? `Customer ${customer}`, date = day && dateText(dayStart(day));
    const amount = ["Amount", el("b", {}, Proof.money(BigInt(due), newest?.currency ?? ""))];
    if (isCollected) return facts([amount, ["For", title], ["Direct debit", `on ${date} or later. Please do not transfer it.`]]);
    return facts([amount, day && ["Pay by", [date, " ", day < isoDay(nowS()) ? pill("bad", "overdue") : ""]], ["Reference", title]]);
  };
  const needsTransfer = debts.some((one) => !one.is_collected);
  put("paying", facts([["To", payee || "your supplier"], needsTransfer && iban && ["IBAN", iban]]), debts.map(described),
    needsTransfer && about.payment_text ? note(about.payment_text) : [],
    debts.every((one) => one.day || !one.number) ? [] : note("Your invoice says by when to pay, and whether your supplier collects the amount."));
}
