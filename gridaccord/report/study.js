// The sections that only a study has. A step of its charts may cover many intervals.

function showSimulated() {
  put("period", `${DATA.period}, ${plural(STUDY.parts, "part")}`);
  put("verdict", securityShortfall() ? `⚠ ${securityShortfall()}. ` : "", STUDY.complete ? "Simulation: no chain has verified it" : "Unfinished simulation");
  document.getElementById("verdict").classList.add(STUDY.complete ? "warned" : "bad");
  if (!STUDY.adequacy) return;
  const estimate = (name, key, unit, format) => markedIfDoubtful(tile(name, [key, STUDY.adequacy[key]], format(STUDY.adequacy[key], 2), unit,
    `with random outages; standard error ${format(STUDY.adequacy[`${key}_error`], 2)}`), "adequacy");
  document.getElementById("tiles").append(estimate("Loss of load (LOLE)", "lole_h", "h", number), estimate("Energy not served (EENS)", "eens_mwh", ENERGY_UNIT, scaled));
}

function showSeams() {
  if (STUDY.parts < 2 || !STUDY.complete) return dropSection("seams");
  if (!STUDY.seams.length) return put("seam-note", "Each part begins in the state in which the part before it ends.");
  put("seam-note", "These states do not join: one part ends with another value than the next part begins with."
    + " For a unit, is_on is 1 while it runs, and held_h is the rest of its minimum up or down time.");
  put("seam-table", grid(["time", "element", "quantity", "before", "after"], STUDY.seams.map((seam) => [
    clock(seam.time), ownName(seam.element), seam.quantity, number(seam.before, 3), number(seam.after, 3),
  ]), "sttnn"));
}
