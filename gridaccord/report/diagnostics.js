// How far a result can be trusted. Any page can show this: it needs values.js, and the data of `page_diagnostics`.

const DIAGNOSTICS = DATA.diagnostics ?? [];
const diagnosticsOfKind = (kind) => DIAGNOSTICS.filter((diagnostic) => diagnostic.kind === kind);
const DOUBTS = ["suspect_input", "inexact_result"].flatMap(diagnosticsOfKind);
// These events mean that the grid fails its task, so they are never folded away.
const GRAVE_CODES = ["shed-demand", "overload"];
const OPEN_LINES = 3;
const SUBJECTS_LISTED = 500;

// Text between backticks becomes code. Nothing becomes markup.
const withCode = (text) => text.split(/`([^`]+)`/).map((part, place) => (place % 2 ? el("code", {}, part) : part));
const codesOf = (diagnostics) => [...new Set(diagnostics.map((diagnostic) => diagnostic.code))];
const doubtsAbout = (...figures) => DOUBTS.filter((doubt) => doubt.affects.some((name) => figures.includes(name)));

// Mark a tile if a doubt affects one of these figures, such as "costs". Return the tile.
function markedIfDoubtful(shown, ...figures) {
  const codes = codesOf(doubtsAbout(...figures));
  if (codes.length && shown instanceof Element) {
    shown.classList.add("doubtful");
    shown.append(el("a", { href: "#diagnostics", title: codes.join(", ") }, "⚠ may be wrong"));
  }
  return shown;
}

// A message names only the first few subjects.
function allSubjects({ subjects }) {
  if (subjects.length <= OPEN_LINES) return [];
  const rest = subjects.length > SUBJECTS_LISTED ? ", …" : "";
  return el("details", { class: "subjects" }, [el("summary", {}, plural(subjects.length, "subject")), subjects.slice(0, SUBJECTS_LISTED).join(", ") + rest]);
}

function diagnosticItem(diagnostic) {
  const { kind, code, message, remedy, affects, text } = diagnostic;
  const label = el("span", { class: "label" }, [`${kind.replace("_", " ")}: `, el("code", {}, code)]);
  const lines = affects.length
    ? [el("p", {}, [withCode(message), " ", label]), el("p", { class: "soft" }, [el("b", {}, "Affects "), `${affects.join(", ")}. `, el("b", {}, "Remedy: "), withCode(remedy)])]
    : [el("p", {}, [withCode(text), " ", label])];
  return el("li", { "data-code": code }, [lines, allSubjects(diagnostic)]);
}

const diagnosticList = (diagnostics) => (diagnostics.length ? el("ul", {}, diagnostics.map(diagnosticItem)) : []);

function foldedDiagnostics(word, diagnostics) {
  if (!diagnostics.length) return [];
  const summary = el("summary", {}, [plural(diagnostics.length, word), el("span", { class: "soft" }, `: ${codesOf(diagnostics).join(", ")}`)]);
  return el("details", {}, [summary, diagnosticList(diagnostics)]);
}

function showDiagnostics() {
  const card = document.getElementById("diagnostics");
  if (!DIAGNOSTICS.length) return card.remove();
  const firstOfCodes = (diagnostics, codes) => codes.flatMap((code) => diagnostics.filter((diagnostic) => diagnostic.code === code).slice(0, OPEN_LINES));
  const except = (diagnostics, shown) => diagnostics.filter((diagnostic) => !shown.includes(diagnostic));
  const notes = diagnosticsOfKind("event").filter((event) => event.is_note);
  const events = except(diagnosticsOfKind("event"), notes);
  const openDoubts = firstOfCodes(DOUBTS, codesOf(DOUBTS));
  const grave = firstOfCodes(events, GRAVE_CODES);
  const openEvents = events.length <= OPEN_LINES ? [...grave, ...except(events, grave)] : grave;
  card.className = `card${DOUBTS.length ? " doubtful" : grave.length ? " grave" : ""}`;
  put("diagnostics",
    DATA.caution ? el("h2", { id: "caution" }, `⚠ Caution: ${DATA.caution}`) : [],
    diagnosticList(openDoubts),
    foldedDiagnostics("more doubt", except(DOUBTS, openDoubts)),
    diagnosticList(openEvents),
    foldedDiagnostics(openEvents.length ? "more event" : "event", except(events, openEvents)),
    foldedDiagnostics("unused input", diagnosticsOfKind("unused_input")),
    foldedDiagnostics("note", notes));
}
