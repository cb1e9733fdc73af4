// Looks at each visible chart of a page as a reader does. Returns the names of the charts, and their faults.
// With `pressesChoices`, it also looks at the charts behind each button that changes the view.
async (pressesChoices) => {
  const names = new Set();
  const faults = new Set();
  const all = (root, selector) => [...root.querySelectorAll(selector)];
  const isAfter = (one, other) => Boolean(other.compareDocumentPosition(one) & Node.DOCUMENT_POSITION_FOLLOWING);

  // SVG fills a shape with pure black if its colour is missing or unknown. No page uses that colour.
  const isColor = (paint) => !["none", "rgb(0, 0, 0)"].includes(paint) && !/^rgba\(.*, 0\)$/.test(paint);
  function colorsOf(mark) {
    const style = getComputedStyle(mark);
    if (!mark.checkVisibility({ opacityProperty: true, visibilityProperty: true })) return [];
    if (!(mark instanceof SVGElement)) return [style.backgroundColor].filter(isColor).concat(style.backgroundImage.match(/gradient/) ?? []);
    const { width, height } = mark.getBBox();
    const hasFill = width > 0 && height > 0 && Number(style.fillOpacity) > 0;
    const hasStroke = width + height > 0 && parseFloat(style.strokeWidth) > 0 && Number(style.strokeOpacity) > 0;
    return [hasFill ? style.fill : "none", hasStroke ? style.stroke : "none"].filter(isColor);
  }

  async function hasPixels(address) {
    const image = Object.assign(new Image(), { src: address });
    await image.decode();
    const context = new OffscreenCanvas(image.width, image.height).getContext("2d");
    context.drawImage(image, 0, 0);
    return context.getImageData(0, 0, image.width, image.height).data.some((value, at) => at % 4 < 3 && value > 0);
  }

  // The plot lies between the outer grid lines. A chart without them may use its whole picture.
  function plotOf(chart) {
    const lines = all(chart, ".axis line, path.rule, path.zero").map((line) => line.getBoundingClientRect()).filter((box) => box.width > box.height);
    if (lines.length < 2) return chart.getBoundingClientRect();
    const { left, right } = lines[0];
    const levels = lines.map((box) => box.top);
    return { left, right, top: Math.min(...levels), bottom: Math.max(...levels) };
  }
  function isInside(mark, plot) {
    const box = mark.getBoundingClientRect();
    const slack = 1 + (mark.tagName === "circle" ? box.width / 2 : 0);
    return box.left >= plot.left - slack && box.right <= plot.right + slack && box.top >= plot.top - slack && box.bottom <= plot.bottom + slack;
  }

  // Return the headings of the columns of "Values as a table" that have a number other than zero.
  function filledColumns(details) {
    const wasOpen = details.open;
    details.open = true;
    details.dispatchEvent(new Event("toggle"));
    const rows = all(details, "tbody tr");
    const headings = all(details, "thead tr > *").map((cell) => cell.textContent);
    details.open = wasOpen;
    return headings.filter((_, at) => at > 0 && rows.some((row) => /[1-9]/.test(row.children[at].textContent.split(" ")[0])));
  }

  async function check(chart, next) {
    const name = chart.getAttribute("aria-label");
    const fault = (text) => faults.add(`${name}: ${text}`);
    const belongs = (part) => isAfter(part, chart) && !(next && isAfter(part, next)) && part.closest("section") === chart.closest("section");
    names.add(name);
    if (/NaN|undefined|Infinity/.test(chart.outerHTML.replace(/href="data:[^"]*"/g, ""))) fault("a number or a colour is missing");

    const background = getComputedStyle(chart.closest(".card") ?? document.body).backgroundColor;
    const drawn = new Set();
    const helpers = ".axis *, .rule, .zero, .estimated, .cursor, .chosen, [fill=transparent], [stroke=transparent], [fill='var(--shade)']";
    for (const mark of all(chart, "path, rect, circle, image").filter((one) => !one.matches(helpers))) {
      const { width, height } = mark.getBBox();
      const isArea = mark.tagName !== "path" || isColor(getComputedStyle(mark).fill);
      if (isArea ? !width || !height : !width && !height) continue;
      const colors = mark.tagName === "image" ? ((await hasPixels(mark.getAttribute("href"))) ? ["pixels"] : []) : colorsOf(mark);
      if (!colors.length) fault(`a ${mark.tagName} has no colour`);
      if (!isInside(mark, plotOf(chart))) fault(`a ${mark.tagName} lies outside the plot`);
      else colors.filter((color) => color !== background).forEach((color) => drawn.add(color));
    }

    const [table] = all(document, "details.values").filter(belongs);
    const columns = table ? filledColumns(table) : null;
    const isAllZero = columns ? !columns.length : chart.hasAttribute("data-empty");
    if (!drawn.size && !isAllZero) fault("nothing is drawn");
    for (const entry of all(document, ".key:not(.ramp) > span, .legend > span").filter(belongs)) {
      const label = entry.textContent;
      const [color] = colorsOf(entry.querySelector("path, rect, i"));
      const hasData = columns?.some((heading) => heading === label || heading.replace(/ [kM]W$/, "") === label);
      if (!color || color === background) fault(`the legend has no colour for ${label}`);
      else if (hasData && !drawn.has(color)) fault(`the values of ${label} are not drawn`);
    }

    const levels = all(chart, ".axis text[text-anchor=end], text.level").map((text) => text.textContent);
    if (levels.some((level, at) => level === levels[at - 1])) fault(`its axis repeats a number: ${levels.join(" ")}`);
  }

  async function checkAll() {
    const charts = all(document, "svg[aria-label]").filter((chart) => chart.checkVisibility());
    for (const [at, chart] of charts.entries()) await check(chart, charts[at + 1]);
    for (const strip of all(document, "img.strip")) {
      const { width, height } = strip.getBoundingClientRect();
      if (!(await hasPixels(strip.src)) || !width || !height) faults.add(`the strip of ${strip.closest("tr").firstChild.textContent}: nothing is drawn`);
    }
  }

  await checkAll();
  for (const button of pressesChoices ? all(document, "button[aria-pressed=false]") : []) {
    button.click();
    await checkAll();
  }
  return { names: [...names], faults: [...faults] };
}
