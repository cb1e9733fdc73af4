// Checks a proof file that the reader chooses, and keeps the reader's checkpoints. Nothing is sent to the server.

let proofBytes = null, hasLines = false, checks = 0;
const LINES_BYTES = 2 ** 28, STATEMENTS_MAX = 20;

// Return the evidence of each proof in the file. A parsed page runs no script, and loads nothing.
async function verified() {
  const text = new TextDecoder().decode(proofBytes), found = [];
  if (/^\s*</.test(text)) return [await Proof.verifyPage(new DOMParser().parseFromString(text, "text/html"), trusted)];
  for (const one of hasLines ? text.trim().split(/\n\s*/).map((line) => Proof.join(line)) : [proofBytes]) found.push(await Proof.verify(one, trusted));
  return found;
}

async function showCheck() {
  const own = ++checks, stored = storedCheckpoints();
  put("result");
  if (!proofBytes) return;
  const result = await verified().then(
    // A forger can invent a chain with a familiar name. Somebody who has checkpoints expects one of their chains.
    (all) => (stored.length && all.some((shown) => !shown.checkpoint)
      ? banner("bad", "This proof is for an unknown chain", "Its signatures are valid, but none of your checkpoints belongs to its chain.")
      : [goodMark(all.length > 1 ? `All ${number(all.length)} proofs are valid` : "This proof is valid", all[0]),
        ...all.slice(0, STATEMENTS_MAX).map((shown) => el("p", { class: "statement" }, shown.statement))]),
    (error) => badMark("This proof is not valid", error));
  if (own === checks) put("result", result);
}

function showCheckpoints() {
  const remove = (one) => button("Remove", () => { localStorage.removeItem(CHECKPOINT + one.chain); return showCheckpoints(); });
  const rows = storedCheckpoints().map((one) => [el("code", { title: one.chain }, `${one.chain.slice(0, 16)}…`), one.time.slice(0, 10), remove(one)]);
  put("stored", rows.length ? grid(["Chain", "Date", ""], rows, "ssn") : []);
  return showCheck();
}

const bytesOf = async (file, most) => new Uint8Array(await file.slice(0, most).arrayBuffer());

entitle("Proofs", "Check a proof without an account, a node or a ledger");
byId("file").addEventListener("change", attempt(async ({ target }) => {
  const [file] = target.files;
  hasLines = file?.name.endsWith(".jsonl");
  proofBytes = file ? await bytesOf(file, hasLines ? LINES_BYTES : Proof.FILE_MAX + 1) : null;
  byId("text").value = file && !hasLines ? new TextDecoder().decode(proofBytes) : "";
  await showCheck();
}));
byId("text").addEventListener("input", attempt(({ target }) => {
  [proofBytes, hasLines] = [target.value ? Proof.join(target.value) : null, false];
  return showCheck();
}));
byId("checkpoint").addEventListener("change", attempt(async ({ target }) => {
  if (!target.files[0]) return;
  const bytes = await bytesOf(target.files[0], 4096), text = new TextDecoder(bytes[0] === 0xff ? "utf-16le" : "utf-8").decode(bytes);
  target.value = "";
  localStorage.setItem(CHECKPOINT + Proof.checkpointOf(text).chain, text);
  await showCheckpoints();
}));
attempt(showCheckpoints)();
