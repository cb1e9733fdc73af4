// Looks up a block. The page shows the header only after the browser has checked it, and decodes it from the signed bytes.

let chains = [], lookups = 0;
const code = (bytes) => el("code", {}, Proof.hex(bytes));

async function blockCard(path, wanted) {
  const answer = await ask(path), shown = await proven(answer, wanted.chain), { header } = shown, chainId = Proof.hex(shown.chain.id);
  Proof.need(wanted.chain ? header.height === BigInt(wanted.height) : Proof.hex(header.digest) === wanted.hash.toLowerCase(), "block: the server sent another one");
  const listed = answer.transactions, height = Number(header.height);
  if (listed) {
    const root = await Proof.merkleRoot(listed.map((one) => Proof.unhex(one.digest)));
    Proof.need(Proof.same(root, header.transactions), "transactions: their hashes do not lead to the root in the header");
  }
  byId("chain").value = chainId;
  const steps = [height > 0 ? blockLink(chainId, height - 1, "← previous") : "", " ", blockLink(chainId, height + 1, "next →")];
  return [goodMark("This block is final", shown), el("section", { class: "card" }, [
    el("div", { class: "titled" }, [el("h2", {}, `Block ${number(height)} of ${shown.chain.name}`), el("div", { class: "row" }, steps)]),
    facts([
      ["Hash", code(header.digest)], ["Time", `${exactly(header.timeMs)} (${ZONE})`], ["Epoch", number(Number(header.epoch))],
      shown.last.height > header.height && ["Signed in", ["the later ", blockLink(chainId, shown.last.height, `block ${shown.last.height}`), ", whose history contains it"]],
      ["Previous block", code(header.parent)], ["Root of the state", code(header.state)], ["Root of transactions", code(header.transactions)],
      ["Root of receipts", code(header.receipts)], ["Root of validators", code(header.validators)], ["Chain id", code(shown.chain.id)],
    ]),
    el("h3", {}, "Transactions"),
    !listed ? note("This chain is private. Everybody may see its headers, but only its validators see the transactions.")
      : !listed.length ? note("This block has no transactions.")
        : [grid(["Kind", "Hash"], listed.map((one) => [one.refused ? pill("bad", `refused: ${one.refused}`) : one.kind, el("code", {}, one.digest)]), "tt"),
          note("Your browser checked the hashes against the header. The kinds are as this server reports them.")],
  ].flat())];
}

const lookUp = attempt(async () => {
  const own = ++lookups, first = chains.find((chain) => chain.height);
  const [name, height] = (location.hash.slice(1) || (first ? `${first.id}/${first.height}` : "")).split("/");
  put("result");
  if (!name) return put("result", note("There is no block yet."));
  const [path, wanted] = height === undefined
    ? [`blocks/${encodeURIComponent(name)}`, { hash: name }]
    : [`chains/${encodeURIComponent(name)}/blocks/${encodeURIComponent(height)}`, { chain: name, height }];
  const card = await blockCard(path, wanted).catch((error) => badMark("This block is not proven", error));
  if (own === lookups) put("result", card);
});

entitle("Blocks", "Look up any block, and let your browser check it");
addEventListener("hashchange", lookUp);
byId("find").addEventListener("submit", attempt(() => {
  const wanted = byId("wanted").value.trim(), isHeight = /^(\d{1,18}|\d{1,3}(,\d{3}){1,5})$/.test(wanted);
  if (!isHeight && !/^[0-9a-f]{64}$/i.test(wanted)) throw new Error("Enter a height, such as 120, or a hash of 64 hexadecimal digits.");
  const hash = isHeight ? `#${byId("chain").value}/${wanted.replaceAll(",", "")}` : `#${wanted}`;
  if (hash === location.hash) return lookUp();
  location.hash = hash;
}));
attempt(async () => {
  ({ chains } = await ask("market"));
  put("chain", chains.map((chain) => el("option", { value: chain.id }, chain.name)));
  await lookUp();
})();
