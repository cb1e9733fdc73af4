// Checks the proof in the page of an invoice against the figures on the page. It runs after proof.js.

const byId = (id) => document.getElementById(id);
function report(kind, verdict, reason) {
  byId("check").dataset.check = kind;
  [byId("verdict").textContent, byId("reason").textContent] = [verdict, reason];
}

// The page's words may be damaged, and the check must still report.
function say(phrase) {
  try {
    return new Map(JSON.parse(byId("words").textContent)).get(phrase) ?? phrase;
  } catch {
    return phrase;
  }
}

Proof.verifyPage(document, () => null).then(({ last }) => {
  const signers = say(last.seats > 1 ? "Signed by {signed} of its {seats} validators." : "Signed by its only validator.");
  report("good", `✓ ${say("The figures match the ledger")}`, signers.replace("{signed}", last.signed).replace("{seats}", last.seats));
  byId("save").hidden = false;
}, (error) => {
  if (!(error instanceof Proof.Invalid)) return report("", say("Proof not checked"), error.message);
  report("bad", `✕ ${say("Do not rely on this page")}`, `Failed check: ${error.message}.`);
  document.querySelector("main").prepend(byId("check"));
});

byId("save").addEventListener("click", () => {
  const file = new Blob([byId("proof").textContent], { type: "application/json" });
  Object.assign(document.createElement("a"), { href: URL.createObjectURL(file), download: "invoice.json" }).click();
});
