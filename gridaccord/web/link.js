// What the pages of links share: the key in the link, days in the supplier's time zone, consent, and readings with proofs.

let chain, about;
addEventListener("hashchange", () => location.reload());

const signerOfToken = async (token) => signerOfSeed(hex(await Proof.digest(`gridaccord/link/${token}`)));
const ownToken = () => location.hash.slice(1).toLowerCase();
const LETTERS = "abcdefghijklmnopqrstuvwxyz234567";
const tokenOf = (bytes) => [...bytes].map((byte) => byte.toString(2).padStart(8, "0")).join("").match(/.{5}/g).slice(0, 26).map((bits) => LETTERS[parseInt(bits, 2)]).join("");

// A third party's link follows from the customer's link and the hash of the note, as in retail/documents/links.py.
async function readerOf(noteHash) {
  const token = tokenOf(await Proof.digest(`gridaccord/reader/${ownToken()}/${hex(noteHash)}`));
  return { link: new URL(`shared#${token}`, location).href, publicKey: (await signerOfToken(token)).publicKey };
}
const linkToCopy = (link) => el("div", { class: "row" }, [
  el("input", { class: "reader-link", readonly: "", value: link, "aria-label": "Link for the third party" }), button("Copy", () => navigator.clipboard.writeText(link))]);

// Find the chain that knows the link, and return the checked entries of its holder.
async function linked() {
  const token = ownToken();
  if (!/^[a-z2-7]{26}$/.test(token)) throw new Error("This link is incomplete. After the # it needs 26 letters and digits.");
  needKeys();
  signer = await signerOfToken(token);
  [{ chain, answer: about }] = await knowing((await ask("market")).chains, "about", "This server does not know this link. Check it, or ask for a new one.");
  const shown = await excerpt(chain, 0), [entry] = under(shown, join("consent/key/", signer.publicKey));
  Proof.need(entry, "entries: the answer is about another link");
  const holder = record(entry.value, layouts.HOLDER), own = (kind) => under(shown, join(kind, holder.supplier, [0], holder.customer, [0]));
  const reads = own("consent/read/").map(({ rest, value }) => ({ ...record(rest, "permission:u4 _:4"), ...record(value, layouts.READ) }));
  const permissions = await Promise.all(own("consent/permission/").map(async ({ rest, value }) => {
    const one = { ...record(rest, "number:u4"), ...record(value, layouts.PERMISSION) }, text = about.notes[one.number];
    Proof.need(!text || Proof.same(await Proof.digest(text), one.note), "permission: its name or purpose was changed");
    const log = reads.filter((read) => read.permission === one.number);
    Proof.need(holder.permission || BigInt(log.length) === one.reads, "permission: a read is missing");
    const { reader: name = `Permission ${one.number}`, purpose = "not known to this server" } = JSON.parse(text ?? "{}");
    // The links of earlier releases were random, and cannot be made again.
    const reader = await readerOf(one.note);
    return { ...one, name, purpose, log, link: Proof.same(reader.publicKey, one.reader) ? reader.link : "" };
  }));
  return { shown, holder, own, permissions };
}

// Show a page only if all its checks pass.
async function showProven(show) {
  byId("inside").hidden = true;
  put("check", note("Loading and checking …"));
  try {
    await show(await linked());
    byId("inside").hidden = false;
  } catch (error) {
    put("check");
    put("check", badMark("Your data is not proven, so it is not shown", error));
  }
}

// Days.

const inZone = (locale, options) => (seconds) => new Intl.DateTimeFormat(locale, { timeZone: about.zone, ...options }).format(Number(seconds) * 1000);
const dateText = inZone("en-GB", { dateStyle: "medium" }), momentText = inZone("en-GB", { dateStyle: "medium", timeStyle: "short" });
const isoDay = inZone("sv-SE", { dateStyle: "short" });
const daysText = (fromS, untilS) => `${dateText(fromS)} to ${dateText(Number(untilS) - 1)}`;
// Return the first moment of a local day, or of the day after it.
function dayStart(day, later = 0) {
  let seconds = Date.parse(day) / 1000 + later * 86400;
  const wanted = new Date(seconds * 1000).toISOString().slice(0, 10);
  for (seconds -= 15 * 3600; isoDay(seconds) < wanted;) seconds += 900;
  return seconds;
}
// Let the fields `first` and `last` of a form choose days of a period, and return a function that reads them.
function periodFields({ first, last }, fromS, untilS) {
  for (const field of [first, last]) Object.assign(field, { min: isoDay(fromS), max: isoDay(untilS - 1) });
  [first.value, last.value] = [first.min, isoDay(Math.min(untilS - 1, Math.max(fromS, nowS())))];
  return () => [Math.max(fromS, dayStart(first.value)), Math.min(untilS, dayStart(last.value, 1))];
}

// Sign an act of coordinator/extensions/retail/consent.py, and return when it is final.
async function act(content, text = "") {
  await askOwn(chain, "consent", join(sized(text), signer.publicKey, await signed(chain, 6, content), content));
}
// A failed request does not show that nothing happened: its answer may be lost, or another tap came first. The chain decides.
async function actOnce(isDone, content, text) {
  await act(content, text).catch(async (error) => {
    if (!(await linked().then(({ permissions }) => permissions.some(isDone), () => false))) throw error;
  });
}
const revokePermission = (number) => actOnce((one) => one.number === number && one.revoked, join("X", uint(number, 4)));

// Give a permission, and return the third party's link. Another try with the same terms keeps the salt, and so gives no second one.
const salts = new Map();
async function grantPermission(terms) {
  const { reader, purpose, meter, fromS, untilS, expiresS } = terms, tried = JSON.stringify(terms);
  if (!salts.has(tried)) salts.set(tried, tokenOf(crypto.getRandomValues(new Uint8Array(32))));
  const text = JSON.stringify({ salt: salts.get(tried), reader, purpose }), noteHash = await Proof.digest(text), { link, publicKey } = await readerOf(noteHash);
  await actOnce((one) => one.link === link, join("G", publicKey, sized(meter), uint(fromS, 8), uint(untilS, 8), uint(expiresS, 8), noteHash), text);
  salts.delete(tried);
  return link;
}

// Keep a button disabled during its work, so that a second tap does nothing.
async function whileDisabled(pressed, work) {
  pressed.disabled = true;
  await work().finally(() => { pressed.disabled = false; });
}
function onSubmit(id, work) {
  byId(id).addEventListener("submit", attempt(({ target }) => whileDisabled(target.querySelector("button"), () => work(target.elements))));
}

// Readings. The table is made from the checked bytes. Only the energy next to an event of the meter has no proof.

function table(readings, events) {
  const kwh = (wh) => (known(wh) ? (Number(wh) / 1000).toFixed(3) : ""), rows = new Map();
  function fill(device, endS, cells) {
    const key = `${device} ${Proof.time(endS)}`;
    rows.set(key, { device, start: "", end: Proof.time(endS), energy: "", register: "", event: "", ...rows.get(key), ...cells });
  }
  readings.forEach((one, at) => {
    const before = readings[at - 1], end = one.start + one.duration;
    if (before?.meter === one.meter && before.start + before.duration === one.start) fill(one.meter, end, { start: Proof.time(one.start), energy: kwh(one.register - before.register) });
    if (!Proof.isSum(one.register)) fill(one.meter, end, { register: kwh(one.register) });
  });
  for (const [device, startS, endS, wh, event] of events) {
    if (readings.some((one) => one.meter === device)) fill(device, endS, { start: Proof.time(startS), energy: kwh(wh), event });
  }
  return ["register,start,end,energy_kwh,register_kwh,event", ...[...rows.keys()].sort().map((key) => Object.values(rows.get(key)).join()), ""].join("\n");
}

async function showSeries(meter, fromS, untilS) {
  const readings = new Map(), proofs = [], events = [];
  let shown;
  try {
    for (let wanted = join(sized(meter), uint(fromS, 8), uint(untilS, 8), new Uint8Array(12)); wanted;) {
      put("series", note(`Loading and checking … ${plural(readings.size, "reading")}`));
      const answer = await askOwn(chain, "series", wanted);
      for (const proof of answer.proofs) {
        const series = await Proof.readings((shown = await proven({ proof }, chain.id)).receipt);
        Proof.need(series[0].meter.startsWith(`${meter}.`), "subject: another meter");
        const text = await Proof.write(shown, "readings", [series[0].meter, Proof.time(series[0].start), Proof.time(series.at(-1).start)]);
        proofs.push(`${text.replace(/\n */g, "")}\n`);
        for (const one of series) readings.set(`${one.meter} ${Proof.time(one.start)}`, one);
      }
      events.push(...answer.events);
      wanted = answer.next && unhex(answer.next);
    }
  } catch (error) {
    put("series");
    return put("series", badMark("These readings are not proven", error));
  }
  const sorted = [...readings.keys()].sort().map((key) => readings.get(key));
  put("series", shown ? [goodMark(`${plural(readings.size, "reading")} of ${meter}, each with its proof`, shown), el("div", { class: "row" }, [
    button("Save as a table", () => save("readings.csv", table(sorted, events)), { class: "main" }), button("Save the proofs", () => save("readings.jsonl", proofs.join("")))])]
    : note("The meter has no readings in this period."));
}
