// What the pages with private data share. The browser signs each request, and checks the entries in the answer.

const { hex, unhex, join, uint, sized, record, layouts, abs } = Proof;
const PAGES_MAX = 200, TRIES = 30;
let signer, serverAheadMs = 0;
const nowS = () => Math.floor((Date.now() + serverAheadMs) / 1000);

function needKeys() {
  if (!crypto.subtle) throw new Error("Your browser can use a key only at an address with https or localhost.");
}
async function signerOfSeed(seed) {
  const imported = (extractable) => crypto.subtle.importKey("pkcs8", unhex(`302e020100300506032b657004220420${seed}`), "Ed25519", extractable, ["sign"]);
  const { x } = await crypto.subtle.exportKey("jwk", await imported(true));
  return { key: await imported(false), publicKey: Uint8Array.from(atob(x.replaceAll("-", "+").replaceAll("_", "/")), (one) => one.charCodeAt(0)) };
}
const signed = async (chain, type, payload) => new Uint8Array(await crypto.subtle.sign("Ed25519", signer.key, join("gridaccord/sign1", unhex(chain.id), uint(type, 4), payload)));

// Send a request as coordinator/node/parties/requests.py defines it, in a protobuf envelope of type 4.
// It bears the server's time, because a phone's clock may be wrong. The server still refuses a copy after five minutes.
async function askOwn(chain, subject, content) {
  const { audience, now_s: serverS } = await ask("challenge");
  serverAheadMs = serverS * 1000 - Date.now();
  const payload = join(signer.publicKey, unhex(audience), uint(serverS, 8), sized(content));
  const length = payload.length < 128 ? [payload.length] : [128 + (payload.length % 128), payload.length >> 7];
  return ask(`chains/${chain.id}/own/${subject}`, { method: "POST", body: join([8, 4, 18], length, payload, [26, 64], await signed(chain, 4, payload)) }, TRIES);
}

// Return the chains that know the key, each with its answer. If none does, throw the most helpful refusal.
async function knowing(chains, subject, unknown) {
  const found = [], errors = [];
  for (const chain of chains.filter((one) => one.height)) await askOwn(chain, subject, []).then((answer) => found.push({ chain, answer }), (error) => errors.push(error));
  const other = errors.find((error) => !error.message.startsWith("no participant"));
  if (other || !found.length) throw other ?? new Error(unknown);
  return found;
}

// Return the checked entries of the last intervals, from all pages.
async function excerpt(chain, last) {
  let whole, wanted = join(uint(last, 4), new Uint8Array(16));
  for (let pages = 0; pages < PAGES_MAX; pages++) {
    const answer = await askOwn(chain, "entries", wanted), page = await proven(answer, chain.id);
    Proof.need(!whole || Proof.same(page.header.digest, whole.header.digest), "pages: they are from different blocks");
    whole = { ...page, names: answer.names, entries: [...(whole?.entries ?? []), ...page.entries] };
    if (!answer.next) {
      Proof.need(new Set(whole.entries.map((entry) => hex(entry.key))).size === whole.entries.length, "entries: an entry is repeated");
      return whole;
    }
    wanted = unhex(answer.next);
  }
  throw new Error("There is too much to show. Choose a shorter period, or use the command gridaccord bills.");
}

// Return the entries whose keys have a prefix, each with the rest of its key.
const under = (shown, prefix, start = join(prefix)) => shown.entries.filter(({ key }) => Proof.same(key.subarray(0, start.length), start))
  .map(({ key, value }) => ({ rest: key.subarray(start.length), value }));

const total = (rows, field) => rows.reduce((before, row) => before + row[field], 0n);
const saveProof = (shown, kind, subject) => button("Save proof", async () => save(`${kind}.json`, await Proof.write(shown, kind, subject)));

function item(summary, details) {
  const made = el("details", { class: "item" }, el("summary", {}, summary.map((part) => el("span", {}, part))));
  made.addEventListener("toggle", () => { if (made.open && made.children.length === 1) made.append(...details()); });
  return made;
}
