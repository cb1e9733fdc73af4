// Reads a page as on a phone, with all its folds open. Returns its text, figures and tables, and all text that is cut.
async () => {
  const all = (selector, root = document) => [...root.querySelectorAll(selector)];
  const cuts = new Set();
  const placeOf = (element) => `#${element.closest("[id]")?.id ?? ""}`;
  const cut = (element, how, text = element.textContent) => cuts.add(`${placeOf(element)}: ${how}: ${text.slice(0, 60)}`);
  const sticksOut = (inner, outer) => inner.width > 0 && (inner.left < outer.left - 1 || inner.right > outer.right + 1);
  const isWide = (box) => box.scrollWidth > box.clientWidth + 1;

  // The values of a chart get their table only on request. These tables are long, and made like all others.
  for (const details of all("details:not(.values), details:has(table)")) details.open = true;
  // Charts and tables follow a new size within two frames.
  for (let frame = 0; frame < 4; frame++) await new Promise(requestAnimationFrame);

  if (isWide(document.documentElement)) cuts.add("the page is wider than the screen");
  for (const box of all("body :not(svg, svg *, input, select)").filter(isWide)) {
    const hasSign = getComputedStyle(box, "::before").content.includes("scrolls");
    if (getComputedStyle(box).overflowX !== "visible" && !hasSign) cut(box, "it scrolls without a sign");
  }
  for (const label of all("svg text")) {
    if (sticksOut(label.getBoundingClientRect(), label.closest("svg").getBoundingClientRect())) cut(label, "a label leaves its chart");
  }

  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const range = new Range();
  while (texts.nextNode()) {
    const text = texts.currentNode;
    const parent = text.parentElement;
    if (parent.closest("svg, script") || !parent.checkVisibility()) continue;
    range.selectNodeContents(text);
    const box = parent.closest(".scroll, .tile, .card, body");
    const number = parent.closest("td.number");
    const isSigned = box.matches(".scroll.wide") && (!number || getComputedStyle(number).filter !== "none");
    if (!isSigned && sticksOut(range.getBoundingClientRect(), box.getBoundingClientRect())) cut(parent, "text leaves its box", text.data);
    if (range.getClientRects().length < 2) continue;
    // No line could hold a much longer word, such as a hash.
    for (const word of text.data.matchAll(/\d[\d,.]*\d|(?<![\p{L}\d_./])\p{L}{2,16}(?![\p{L}\d_/])/gu)) {
      range.setStart(text, word.index);
      range.setEnd(text, word.index + word[0].length);
      if (new Set([...range.getClientRects()].map((line) => line.top)).size > 1 && !parent.closest("code")) cut(parent, "a line breaks inside", word[0]);
    }
  }

  const cells = (row) => [...row.cells].map((cell) => cell.textContent);
  return {
    cuts: [...cuts],
    text: document.body.innerText,
    figures: all("[data-figure][data-value]:not(svg *)").map((one) => [one.dataset.figure, one.dataset.value, one.textContent]),
    tables: all("table").map((table) => ({ place: placeOf(table), rows: [...table.rows].map(cells), has_sum: Boolean(table.querySelector("tr.sum")) })),
  };
}
