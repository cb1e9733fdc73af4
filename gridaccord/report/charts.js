// Charts: inline SVG from plain arrays, as wide as the page allows. Nothing here depends on the meaning of a value.

// Round tick values from low to high, such as 0, 20, 40. The step is 1, 2 or 5 times a power of ten.
function ticks(low, high, about) {
  const span = high - low || 1, raw = span / about, power = 10 ** Math.floor(Math.log10(raw));
  const step = [1, 2, 5, 10].find((times) => times * power >= raw) * power;
  const found = [];
  for (let at = Math.floor(low / step + 1e-9); at <= Math.ceil(high / step - 1e-9); at++) found.push(at * step);
  return found;
}

// Draw into an element, and draw again when its width changes. Printed pages get narrower charts, so that text stays readable.
const PAPER = 700;
const drawn = new Set();
function fit(id, draw) {
  const box = document.getElementById(id);
  let width = 0;
  drawn.add(box);
  const again = () => {
    const now = Math.max(280, Math.round(box.clientWidth) || 1000);
    if (now === width) return;
    width = now;
    box.redraw();
  };
  box.redraw = (wide = width) => {
    keepingTablesOpen(box, () => box.replaceChildren(...[draw(wide)].flat()));
    box.querySelectorAll("svg[aria-label]").forEach(keepLabelsInside);
  };
  again();
  if (box.watcher) box.watcher.disconnect();
  box.watcher = new ResizeObserver(again);
  box.watcher.observe(box);
}

// The edge of a chart would cut a long label. A centred one moves inward, and any other gets narrower.
function keepLabelsInside(chart) {
  const { width } = chart.viewBox.baseVal;
  const measured = [...chart.querySelectorAll("text")].map((label) => [label, label.getBBox()]);
  for (const [label, box] of measured) {
    const excess = Math.max(-box.x, box.x + box.width - width);
    if (excess <= 0.5 || excess >= box.width) continue;
    const isCentred = label.getAttribute("text-anchor") === "middle";
    node(label, isCentred ? { dx: box.x < 0 ? excess : -excess } : { textLength: box.width - excess, lengthAdjust: "spacingAndGlyphs" });
  }
}

// The reader's open tables stay open, at the same rows, while `replace` gives the box new content.
function keepingTablesOpen(box, replace) {
  const tables = () => [...box.querySelectorAll("details.values")];
  const scrolled = tables().map((details) => (details.open ? details.lastElementChild.scrollTop : null));
  replace();
  tables().forEach((details, at) => {
    if (!known(scrolled[at])) return;
    details.open = true;
    details.dispatchEvent(new Event("toggle"));
    details.lastElementChild.scrollTop = scrolled[at];
  });
}

addEventListener("beforeprint", () => drawn.forEach((box) => box.redraw(box.closest(".charts") ? PAPER / 2 - 18 : PAPER)));
addEventListener("afterprint", () => drawn.forEach((box) => box.redraw()));

const EDGE = { left: 52, right: 12, top: 24, bottom: 38 };

// A bar above each time axis marks these spans of intervals: {first, last, name, color}.
const MARKS = [];

// An axis spans at least this much of its unit, so that it does not magnify rounding errors.
const LEAST_SPAN = 0.001;

// Axes, and the scale of each. `across` is "time" for a time axis. For a duration curve, it is the length of an interval in hours.
// It may also be a function that draws the axis.
function frame(options, low, high) {
  const size = { ...EDGE, ...options.edge, width: options.width, height: options.height || 260 };
  const factor = options.factor ?? 1;
  const isEmpty = low === high;
  const top = Math.max(high, low + (isEmpty ? 1 : LEAST_SPAN) / factor);
  const marks = options.rows ? [] : ticks(low, top, options.markCount ?? (size.height < 200 ? 3 : 5));
  const count = options.count;
  const [from, to] = options.rows ? [0, 1] : [marks[0], marks[marks.length - 1]];
  const inner = size.width - size.left - size.right, bottom = size.height - size.bottom;
  const x = (at) => size.left + (inner * at) / count;
  const y = (value) => size.top + (bottom - size.top) * (1 - (value - from) / (to - from || 1));
  const axis = svg("g", { class: "axis" });
  if (options.unit) axis.append(svg("text", { x: 0, y: 12, class: "unit" }, HAS_LONG_STEPS && options.across === "time" ? `${options.unit}, ${options.statistic ?? "mean"} of each ${DATA.step}` : options.unit));
  for (const mark of marks) {
    axis.append(svg("line", { x1: size.left, x2: size.width - size.right, y1: y(mark), y2: y(mark), class: mark === 0 ? "zero" : null }));
    axis.append(svg("text", { x: size.left - 8, y: y(mark) + 4, "text-anchor": "end" }, short(Number((mark * factor).toPrecision(12)), (marks[1] - from) * factor)));
  }
  if (options.across === "time") timeAxis(axis, size, x, count);
  else if (typeof options.across === "function") options.across(axis, size, x);
  else durationAxis(axis, size, x, count, options.across);
  const root = svg("svg", { viewBox: `0 0 ${size.width} ${size.height}`, role: "img", "aria-label": options.title, "data-empty": isEmpty ? "" : null });
  (options.shade || []).forEach((shaded, at) => {
    if (shaded) root.append(svg("rect", { x: x(at), y: size.top, width: inner / count, height: bottom - size.top, fill: "var(--shade)" }));
  });
  for (const { first, last, color } of options.across === "time" ? MARKS : []) {
    axis.append(svg("rect", { class: "marked", x: x(first), y: size.top - 6, width: x(last + 1) - x(first), height: 4, fill: color }));
  }
  root.append(axis);
  return { root, size, x, y, count, bottom };
}

// Label whole hours with the time of day. At the start of each day, add the date underneath.
function timeAxis(axis, size, x, count) {
  if (["day", "week"].includes(DATA.step)) return dateAxis(axis, size, x, count);
  const room = Math.max(1, Math.floor((size.width - size.left - size.right) / 46));
  const every = [1, 2, 3, 4, 6, 8, 12, 24, 48, 96, 168].find((step) => count / step <= room) || Math.ceil(count / room);
  let before = "";
  for (let at = 0; at < count; at += every) {
    if (x(at) > size.width - 34) break;
    const [date, time] = [labels[at].slice(0, -6), labels[at].slice(-5)], bottom = size.height - size.bottom;
    axis.append(svg("line", { x1: x(at), x2: x(at), y1: bottom, y2: bottom + 4 }));
    axis.append(svg("text", { x: x(at), y: bottom + 17 }, time));
    if (date !== before) axis.append(svg("text", { x: x(at), y: bottom + 32, class: "date" }, date));
    before = date;
  }
}

// Label days, or the first step of each month if there are many. Each new year stands underneath.
function dateAxis(axis, size, x, count) {
  const bottom = size.height - size.bottom;
  let freeFrom = 0;
  let year = "";
  starts.forEach((iso, at) => {
    const isInsideMonth = count > 120 && (at ? iso.slice(0, 7) === starts[at - 1].slice(0, 7) : iso.slice(8, 10) !== "01");
    if (isInsideMonth || x(at) < freeFrom || x(at) > size.width - 40) return;
    axis.append(svg("line", { x1: x(at), x2: x(at), y1: bottom, y2: bottom + 4 }), svg("text", { x: x(at), y: bottom + 17 }, day(iso)));
    if (iso.slice(0, 4) !== year) axis.append(svg("text", { x: x(at), y: bottom + 32, class: "date" }, iso.slice(0, 4)));
    year = iso.slice(0, 4);
    freeFrom = x(at) + 60;
  });
}

function durationAxis(axis, size, x, count, each) {
  const bottom = size.height - size.bottom;
  const marks = ticks(0, count * each, Math.min(8, size.width / 80));
  for (const mark of marks) {
    if (mark > count * each + 1e-9) continue;
    axis.append(svg("line", { x1: x(mark / each), x2: x(mark / each), y1: bottom, y2: bottom + 4 }));
    axis.append(svg("text", { x: x(mark / each), y: bottom + 17, "text-anchor": mark ? "middle" : "start" }, short(mark, marks[1])));
  }
  axis.append(svg("text", { x: size.width - size.right, y: bottom + 32, "text-anchor": "end" }, "hours"));
}

// Show the values under the pointer. A click chooses an interval, and every chart with a time axis then marks it.
function follow(chart, options, rows, heading) {
  const { root, size, x, count, bottom } = chart, step = (size.width - size.left - size.right) / count;
  const mark = svg("rect", { class: "chosen", y: size.top, height: bottom - size.top, width: step });
  mark.moveTo = (at) => mark.setAttribute("x", x(at));
  mark.moveTo(chosen);
  const cursor = svg("rect", { class: "cursor", y: size.top, height: bottom - size.top, width: step, visibility: "hidden" });
  const field = svg("rect", { x: size.left, y: size.top, width: size.width - size.left - size.right, height: bottom - size.top, fill: "transparent" });
  const at = (event) => {
    const box = field.getBoundingClientRect();
    return Math.min(count - 1, Math.max(0, Math.floor(((event.clientX - box.left) / box.width) * count)));
  };
  const point = (event) => {
    const marks = options.across === "time" ? MARKS.filter(({ first, last }) => first <= at(event) && at(event) <= last) : [];
    node(cursor, { x: x(at(event)), visibility: "visible" });
    showTip(event, heading(at(event)), [...rows(at(event), event, field), ...marks.map(({ name, color }) => [name, "", color])]);
  };
  field.addEventListener("pointermove", point);
  field.addEventListener("pointerdown", point);
  field.addEventListener("pointerleave", (event) => { cursor.setAttribute("visibility", "hidden"); hideTip(event); });
  if (options.across === "time") {
    field.addEventListener("click", (event) => choose(at(event)));
    field.style.cursor = "pointer";
    if (count > 1) root.append(mark);
  }
  root.append(cursor, field);
}

function showTip(event, title, rows) {
  const tip = document.getElementById("tip");
  const lines = rows.map(([name, value, color]) =>
    el("tr", {}, [el("td", {}, [color ? el("i", { style: `background:${color}` }) : "", name]), el("td", { class: "number" }, value)]));
  tip.replaceChildren(el("strong", {}, title), el("table", {}, lines));
  tip.hidden = false;
  const box = tip.getBoundingClientRect();
  tip.style.left = `${Math.max(8, Math.min(event.clientX + 14, innerWidth - box.width - 8))}px`;
  tip.style.top = `${Math.max(8, Math.min(event.clientY + 14, innerHeight - box.height - 8))}px`;
}
// A finger leaves when it is lifted, so its tip stays until the next touch.
function hideTip(event) {
  const tip = document.getElementById("tip");
  if (tip && !(event?.type === "pointerleave" && event.pointerType === "touch")) tip.hidden = true;
}
for (const type of ["pointerdown", "pointercancel"]) addEventListener(type, hideTip, { capture: true });

// A value is constant during its interval, so lines are drawn as stairs. Series: {name, color, dash, values, low, high}.
// The axis includes zero. With `margin`, it instead reaches that far beyond the values.
function stepLines(options) {
  const all = options.series.flatMap((one) => [...one.values, ...(one.low || []), ...(one.high || [])]).filter(known);
  const range = options.margin ? [Math.min(...all) - options.margin, Math.max(...all) + options.margin] : [Math.min(0, ...all), Math.max(0, ...all)];
  const chart = frame({ ...options, count: options.series[0].values.length }, ...range);
  const path = (given, back) => {
    let text = "", open = false;
    const order = given.map((value, at) => [value, at]);
    for (const [value, at] of back ? order.reverse() : order) {
      if (!known(value)) { open = false; continue; }
      const [a, b] = back ? [at + 1, at] : [at, at + 1];
      text += `${open || back ? "L" : "M"}${chart.x(a)} ${chart.y(value)}L${chart.x(b)} ${chart.y(value)}`;
      open = true;
    }
    return text;
  };
  for (const one of options.series) {
    if (one.low?.every(known) && one.low.some((value, at) => value !== one.high[at])) {
      chart.root.append(svg("path", { d: `${path(one.high)}${path(one.low, true)}Z`, fill: one.color, opacity: 0.13 }));
    }
  }
  for (const one of options.series) {
    chart.root.append(svg("path", { d: path(one.values), fill: "none", stroke: one.color, "stroke-width": 2.2, "stroke-linejoin": "round", "stroke-dasharray": one.dash }));
  }
  const heading = options.across === "time" ? (at) => labels[at] : (at) => `${number(at * options.across, 1)} to ${number((at + 1) * options.across, 1)} hours`;
  follow(chart, options, (at) => options.series.map((one) => [one.name, options.format(one.values[at]), one.color]), heading);
  return chart.root;
}

// Layers are stacked up from zero if positive, and down if negative. `line` is drawn on top. Layers: {name, color, values}.
function stackedBars(options) {
  const count = labels.length, up = Array(count).fill(0), down = Array(count).fill(0), boxes = [];
  for (const layer of options.layers) {
    layer.values.forEach((value, at) => {
      if (!known(value) || value === 0) return;
      const base = value > 0 ? up : down;
      boxes.push({ at, from: base[at], to: base[at] + value, color: layer.color });
      base[at] += value;
    });
  }
  const line = options.line ? options.line.values : [];
  const chart = frame({ ...options, across: "time", count }, Math.min(0, ...down, ...line), Math.max(0, ...up, ...line));
  const step = (chart.size.width - chart.size.left - chart.size.right) / count, gap = step < 4 ? 0 : Math.min(2, step * 0.14);
  for (const box of boxes) {
    const [top, bottom] = [chart.y(Math.max(box.from, box.to)), chart.y(Math.min(box.from, box.to))];
    chart.root.append(svg("rect", { x: chart.x(box.at) + gap / 2, width: Math.max(0.5, step - gap), y: top, height: Math.max(0, bottom - top), fill: box.color, "shape-rendering": gap ? null : "crispEdges" }));
  }
  if (options.line) {
    const path = line.map((value, at) => (known(value) ? `${at && known(line[at - 1]) ? "L" : "M"}${chart.x(at)} ${chart.y(value)}H${chart.x(at + 1)}` : "")).join("");
    chart.root.append(svg("path", { d: path, fill: "none", stroke: "var(--card)", "stroke-width": 5 }), svg("path", { d: path, fill: "none", stroke: "var(--ink)", "stroke-width": 2 }));
  }
  const shown = options.line ? [{ ...options.line, color: "var(--ink)" }] : [];
  follow(chart, { across: "time" }, (at) => [...options.layers, ...shown].filter((layer) => known(layer.values[at]) && layer.values[at] !== 0)
    .map((layer) => [layer.name, options.format(layer.values[at]), layer.color]).reverse(), (at) => labels[at]);
  return chart.root;
}

// The colours of heat maps. They go from light to dark, so that a black-and-white printout is readable as well.
// The last has a contrast of 3 to 1 with both the light and the dark page.
const RAMP = [[255, 247, 214], [253, 216, 134], [249, 172, 86], [241, 124, 72], [226, 80, 96], [200, 40, 130]];
function heat(share) {
  const at = Math.min(1, Math.max(0, share)) * (RAMP.length - 1), low = Math.min(RAMP.length - 2, Math.floor(at));
  return RAMP[low].map((part, axis) => Math.round(part + (RAMP[low + 1][axis] - part) * (at - low)));
}

// An image with a pixel for each value. Unknown values are transparent.
function pixels(rows, low, high) {
  const canvas = el("canvas", { width: rows[0].length, height: rows.length }), context = canvas.getContext("2d");
  const image = context.createImageData(rows[0].length, rows.length);
  rows.flat().forEach((value, at) => {
    if (known(value)) image.data.set([...heat((value - low) / (high - low || 1)), 255], at * 4);
  });
  context.putImageData(image, 0, 0);
  return canvas.toDataURL();
}

// A row for each element, a column for each interval. Groups: [name, number of rows]. Colours are clamped to the range from `low` to `high`.
function heatMap(options) {
  const { rows, groups, low, high } = options, left = 92;
  const height = Math.max(EDGE.top + EDGE.bottom + 40, EDGE.top + EDGE.bottom + Math.min(520, Math.max(rows.length * 5, groups.length * 24)));
  const chart = frame({ ...options, across: "time", count: labels.length, height, rows: true, edge: { left, top: 6 } }, 0, 1);
  const { root, size, bottom } = chart, field = { x: left, y: size.top, width: size.width - left - size.right, height: bottom - size.top };
  root.append(svg("image", { ...field, href: pixels(rows.map((row) => row.values), low, high), preserveAspectRatio: "none", style: "image-rendering:pixelated" }));
  let above = 0;
  for (const [name, count] of groups) {
    const at = size.top + (field.height * above) / rows.length, middle = at + (field.height * count) / rows.length / 2;
    root.append(svg("text", { x: left - 8, y: middle + 4, "text-anchor": "end" }, name.length > 13 ? `${name.slice(0, 12)}…` : name));
    if (above) root.append(svg("line", { x1: left, x2: size.width - size.right, y1: at, y2: at, stroke: "var(--card)", "stroke-width": 2 }));
    above += count;
  }
  follow(chart, { across: "time" }, (at, event, box) => {
    const share = (event.clientY - box.getBoundingClientRect().top) / box.getBoundingClientRect().height;
    const row = rows[Math.min(rows.length - 1, Math.max(0, Math.floor(share * rows.length)))];
    return [[row.name, options.format(row.values[at])]];
  }, (at) => labels[at]);
  return root;
}

// The legend of the colours.
function ramp(low, high, unit) {
  const stops = RAMP.map((color) => `rgb(${color})`).join(",");
  return el("p", { class: "key ramp" }, [el("span", {}, low), el("i", { style: `background:linear-gradient(90deg,${stops})` }), el("span", {}, `${high} ${unit}`)]);
}

// One horizontal bar for each row, with positive parts to the right, negative ones to the left, and a mark at their sum.
// Rows: {name, parts: [{name, color, value}]}. Unless it `isCentred`, zero leaves just the room that the negative parts need.
function divergingBars(rows, format, width, { title = "received and paid by area", isCentred = true } = {}) {
  const sums = rows.flatMap((row) => [1, -1].map((sign) => row.parts.reduce((total, part) => total + Math.max(0, sign * part.value), 0)));
  const most = Math.max(...sums, 1e-9), left = 96, height = 34;
  const [above, below] = [0, 1].map((side) => (isCentred ? most : Math.max(1e-9 * !side, ...sums.filter((_, at) => at % 2 === side))));
  const x = (value) => left + ((width - left - 14) * (value + below)) / (above + below);
  const root = svg("svg", { viewBox: `0 0 ${width} ${rows.length * height + 8}`, role: "img", "aria-label": `${title}; the table below has the values` });
  root.append(svg("line", { x1: x(0), x2: x(0), y1: 0, y2: rows.length * height, stroke: "var(--soft)" }));
  rows.forEach((row, number) => {
    const y = number * height + 6, at = { up: 0, down: 0 };
    root.append(svg("text", { x: left - 12, y: y + 16, "text-anchor": "end" }, row.name));
    for (const part of row.parts) {
      const side = part.value > 0 ? "up" : "down", from = at[side];
      at[side] += part.value;
      const [a, b] = [x(Math.min(from, at[side])), x(Math.max(from, at[side]))];
      const box = svg("rect", { x: a, y, width: Math.max(0, b - a), height: 22, fill: part.color });
      box.addEventListener("pointermove", (event) => showTip(event, row.name, [[part.name, format(part.value), part.color]]));
      box.addEventListener("pointerleave", hideTip);
      root.append(box);
    }
    const total = at.up + at.down;
    root.append(svg("path", { d: `M${x(total)} ${y - 4}v30`, stroke: "var(--ink)", "stroke-width": 2.5 }));
  });
  return root;
}

// A chart over time with its legend, and its values as a table. `DATA.step` names the time that each value covers.
function timeChart(id, options, draw = stepLines) {
  const { series, format } = options;
  fit(id, (width) => [
    draw({ ...options, width, across: "time" }),
    legend(series.map((line) => [line.name, line.color, line.dash])),
    values([DATA.step, ...series.map((line) => line.name)], () => labels.map((label, at) => [label, ...series.map((line) => format(line.values[at]))])),
  ]);
}
