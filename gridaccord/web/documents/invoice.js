// Checks the proof in the page of an invoice against the figures on the page. It runs after proof.js.

const byId = (id) => document.getElementById(id);
function report(kind, verdict, reason) {
  byId("check").dataset.check = kind;
  [byId("verdict").textContent, byId("reason").textContent] = [verdict, reason];
}

Proof.verifyPage(document, () => null).then(({ last }) => {
  report("good", "✓ The figures match the ledger", `Signed by ${last.seats > 1 ? `${last.signed} of its ${last.seats} validators` : "its only validator"}.`);
  byId("save").hidden = false;
}, (error) => {
  if (!(error instanceof Proof.Invalid)) return report("", "Proof not checked", error.message);
  report("bad", "✕ Do not rely on this page", `Failed check: ${error.message}.`);
  document.querySelector("main").prepend(byId("check"));
});

byId("save").addEventListener("click", () => {
  const file = new Blob([byId("proof").textContent], { type: "application/json" });
  Object.assign(document.createElement("a"), { href: URL.createObjectURL(file), download: "invoice.json" }).click();
});
