// What all pages share: calls to the server, times, the mark of a check, and the checkpoints that the reader trusts.
// The report's values.js and charts.js are loaded first. Data reaches a page only through `el`, so it stays text.

const byId = (id) => document.getElementById(id);
const pause = (ms) => new Promise((resume) => setTimeout(resume, ms));
document.querySelector(`nav [data-page="${document.body.dataset.page}"]`)?.setAttribute("aria-current", "page");

function entitle(title, below) {
  put("title", title);
  put("period", below);
  document.title = `${title} · GridAccord`;
}
function showState(kind, text) {
  Object.assign(byId("state"), { className: `verdict ${kind}`, textContent: text, hidden: !text });
}
const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
function complain(error) {
  Object.assign(byId("problem"), { textContent: error ? capital(error.message) : "", hidden: !error });
}

// Run the handler of an event, and show its error at the top of the page.
const attempt = (work) => async (event) => {
  if (event?.type === "submit") event.preventDefault();
  complain(null);
  try { await work(event); } catch (error) { complain(error); byId("problem").scrollIntoView({ block: "nearest" }); }
};

// Return the answer as JSON. A busy server is asked again a few times.
async function ask(path, options = {}, tries = 5) {
  const reply = await fetch(`api/${path}`, options).catch(() => { throw new Error("The server does not answer. Check your connection."); });
  if (reply.ok) return reply.json();
  if (reply.headers.has("Retry-After") && tries > 1) return pause(1000).then(() => ask(path, options, tries - 1));
  const problem = await reply.json().catch(() => ({}));
  throw Object.assign(new Error(problem.detail || `The server answered with the status ${reply.status}.`), { status: reply.status });
}

// Refresh a page every two seconds while it is visible, until `refresh` returns false.
async function keepFresh(refresh) {
  for (let first = true; ; first = false) {
    if (first || !document.hidden) {
      try {
        if ((await refresh()) === false) return;
        complain(null);
      } catch (error) {
        complain(error);
        showState("bad", "Not up to date");
      }
    }
    await pause(2000);
  }
}

// Draw a part again only if its data has changed, so that the reader keeps open details and selected text.
const shownData = new Map();
function whenChanged(name, data, draw) {
  const text = JSON.stringify(data);
  if (shownData.get(name) !== text) draw();
  shownData.set(name, text);
}

// Times are shown in the reader's time zone.

const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;
const two = (value) => String(value).padStart(2, "0");
const dateOf = (seconds) => new Date(Number(seconds) * 1000);
const dayOf = (seconds) => `${dateOf(seconds).getDate()} ${MONTHS[dateOf(seconds).getMonth()]}`;
const dayAndYear = (seconds) => `${dayOf(seconds)} ${dateOf(seconds).getFullYear()}`;
const timeOf = (seconds) => `${two(dateOf(seconds).getHours())}:${two(dateOf(seconds).getMinutes())}`;
const when = (seconds) => `${dayOf(seconds)} ${timeOf(seconds)}`;
const exactly = (ms) => `${dayAndYear(Number(ms) / 1000)}, ${timeOf(Number(ms) / 1000)}:${two(new Date(Number(ms)).getSeconds())}`;

// The charts take their time axis from `labels`, and report clicks to `choose`.
let chosen = 0;
const setAxis = (startsS) => labels.splice(0, labels.length, ...startsS.map(when));
function choose(at) {
  chosen = at;
  document.querySelectorAll("svg .chosen").forEach((mark) => mark.moveTo(at));
  dispatchEvent(new Event("chosen"));
}

// Parts of pages.

const tile = (name, value, unit, about, warns) => el("div", { class: warns ? "tile warn" : "tile" }, [
  el("span", { class: "name" }, name), el("p", {}, [el("b", {}, value), " ", el("small", {}, unit)]), el("span", {}, about)]);
const pill = (kind, text) => el("span", { class: `pill ${kind}` }, text);
const blockLink = (chainId, height, text = number(height)) => el("a", { href: `block#${chainId}/${height}` }, text);
const facts = (pairs) => el("dl", { class: "facts" }, pairs.filter(Boolean).map(([name, value]) => [el("dt", {}, name), el("dd", {}, value)]));
function button(text, act, attributes) {
  const made = el("button", { type: "button", ...attributes }, text);
  made.addEventListener("click", attempt(act));
  return made;
}
function save(name, text) {
  const link = el("a", { href: URL.createObjectURL(new Blob([text], { type: "application/octet-stream" })), download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}

// Checks. The browser keeps the checkpoints that the reader trusts, one for each chain.

const CHECKPOINT = "checkpoint/";
const storedCheckpoints = () => Object.keys(localStorage).filter((key) => key.startsWith(CHECKPOINT)).map((key) => Proof.checkpointOf(localStorage[key]));
const trusted = (chainId) => storedCheckpoints().find((one) => one.chain === chainId);

// Check the evidence in an answer of the server.
async function proven(answer, chainId) {
  const shown = await Proof.evidence(JSON.stringify(answer.proof), trusted);
  Proof.need(!chainId || Proof.hex(shown.chain.id) === chainId, "chain: the answer is about another chain");
  return shown;
}

const banner = (kind, title, ...text) => el("div", { class: `banner check ${kind}`, "data-check": kind, role: "status" }, [
  el("i", { "aria-hidden": "true" }, kind === "good" ? "✓" : "✕"), el("div", {}, [el("b", {}, title), el("p", {}, text)])]);
function goodMark(title, { last, checkpoint }) {
  const basis = checkpoint
    ? `They are the validators of your checkpoint of ${checkpoint.time.slice(0, 10)}, or their successors.`
    : ["To be sure who they are, ", el("a", { href: "verify#checkpoints" }, "add a checkpoint"), "."];
  return banner("good", title, `Your browser checked the signatures of ${last.signed} of ${plural(last.seats, "validator")}. `, basis);
}
// Return the red mark for a failed check. Other errors are not the fault of the data, and pass through.
function badMark(title, error) {
  if (!(error instanceof Proof.Invalid)) throw error;
  return banner("bad", title, `Failed check: ${error.message}.`);
}
