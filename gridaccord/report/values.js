// The data of the page, and functions that write elements, numbers, money and times. Money is in micro-units in the data.

const DATA = JSON.parse(document.getElementById("figures").textContent);
const SVG = "http://www.w3.org/2000/svg";
const MICRO = 1e6;
const CURRENCY = DATA.currency || "EUR";
const PER_MWH = `${CURRENCY}/MWh`;
const ownName = (resource) => DATA.names?.[resource] ?? resource;

function node(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes || {})) {
    if (value !== null && value !== undefined) made.setAttribute(name, value);
  }
  for (const child of [children ?? []].flat(2)) made.append(child);
  return made;
}
const el = (tag, attributes, children) => node(document.createElement(tag), attributes, children);
const svg = (tag, attributes, children) => node(document.createElementNS(SVG, tag), attributes, children);
const put = (id, ...children) => document.getElementById(id).replaceChildren(...children.flat());
const note = (text) => el("p", { class: "note" }, text);
const known = (value) => value !== null && value !== undefined;
const sum = (values) => values.reduce((total, value) => total + (value || 0), 0);
const plural = (count, one, many = `${one}s`) => `${number(count)} ${count === 1 ? one : many}`;

// Numbers.

const grouped = (value, digits) => value.toLocaleString("en-US", { minimumFractionDigits: digits, maximumFractionDigits: digits });
function number(value, digits = 0) {
  if (!known(value)) return "–";
  const text = grouped(value, digits);
  return (/[1-9]/.test(text) ? text : text.replace("-", "")).replace("-", "−");
}
const percent = (share) => (known(share) ? `${number(share * 100)} %` : "–");

// The decimals that show the first digit of a value: 2 for 0.05.
const decimalsOf = (value) => (value ? Math.max(0, -Math.floor(Math.log10(Math.abs(value)) + 1e-9)) : 0);

// A number on an axis whose marks are `step` apart.
function short(value, step) {
  const size = Math.abs(value);
  const [, factor, unit] = [[1e9, 1e9, "G"], [1e6, 1e6, "M"], [1e4, 1e3, "k"]].find(([least]) => size >= least) || [0, 1, ""];
  const isWhole = !value || (factor > 1 && Number.isInteger(value / factor));
  return `${number(value / factor, isWhole ? 0 : decimalsOf(step / factor))}${unit}`;
}

// A large sum in millions or more, so that it fits into a tile: ["12.30", "million EUR"].
function worded(eur) {
  const size = Math.abs(eur), scales = [[1e12, 1e12, `trillion ${CURRENCY}`], [1e9, 1e9, `billion ${CURRENCY}`], [1e7, 1e6, `million ${CURRENCY}`]];
  const [, factor, unit] = scales.find(([least]) => size >= least) || [0, 1, CURRENCY];
  return [number(eur / factor, factor > 1 ? 2 : size < 100 && size % 1 ? 2 : 0), unit];
}

// Choose one unit, such as "thousand EUR", for all amounts in a table. The unit appears in the table's heading.
function moneyScale(sums) {
  const most = Math.max(0, ...sums.map(Math.abs)) / MICRO;
  const [, factor, unit] = [[1e9, 1e6, `million ${CURRENCY}`], [1e7, 1e3, `thousand ${CURRENCY}`]].find(([least]) => most >= least) || [0, 1, CURRENCY];
  const text = (micro) => number(micro / MICRO / factor, most > 0 && most < 100 ? 2 : 0);
  return { unit, text, cell: (micro, more) => el("span", { ...more, class: text(micro).startsWith("−") ? "minus" : null }, text(micro)) };
}

const raised = (digits) => [...String(digits)].map((digit) => (digit === "-" ? "⁻" : "⁰¹²³⁴⁵⁶⁷⁸⁹"[digit])).join("");
function exponent(value) {
  if (value === 0 || Math.abs(value) >= 0.01) return number(value, value === 0 || Number.isInteger(value) ? 0 : 2);
  const [digits, power] = value.toExponential(1).split("e");
  return `${digits}·10${raised(Number(power))}`;
}

// Times are shown in the case's time zone, with the offset from UTC.

const MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const WRITTEN = new Map(DATA.intervals.map((one) => [one.interval, one.case_time || one.interval]));
const day = (iso) => `${Number(iso.slice(8, 10))} ${MONTHS[Number(iso.slice(5, 7)) - 1]}`;
const clock = (interval) => `${day(WRITTEN.get(interval) || interval)} ${(WRITTEN.get(interval) || interval).slice(11, 16)}`;
const starts = [...WRITTEN.values()];
const labels = DATA.intervals.map((one) => clock(one.interval));
const HAS_LONG_STEPS = (DATA.step || "interval") !== "interval";
const hours = (one) => one.duration_s / 3600;
// The end of an interval, with the offset from UTC of its start.
function endOf(at) {
  // A case may write its times without seconds. For any other form, the end is in UTC.
  const seconds = /^:\d\d/.exec(starts[at].slice(16))?.[0] ?? "";
  const start = Date.parse(`${starts[at].slice(0, 10)}T${starts[at].slice(11, 16)}${seconds}Z`);
  return new Date((Number.isNaN(start) ? Date.parse(DATA.intervals[at].interval) : start) + 1000 * DATA.intervals[at].duration_s).toISOString();
}
const spanText = (first, last) => `${labels[first]} to ${endOf(last).slice(0, 10) === starts[first].slice(0, 10) ? endOf(last).slice(11, 16) : clock(endOf(last))}`;
const offsets = [...new Set(starts.map((iso) => `UTC${(/[+-]\d\d:\d\d$/.exec(iso) || [""])[0]}`.replace("+00:00", "").replace("-", "−")))];

// Areas and kinds of units. Neighbours in a list of colours also differ in lightness (after Okabe and Ito).

const REGION_COLORS = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#8a6bbf", "#7f7f7f"];
// The map also shows the regions whose ledgers were not there. A live page learns its regions after it has loaded.
const NO_FLOWS = "Without its old blocks, this node cannot compute the flows.";
const allRegions = () => [...DATA.regions, ...(DATA.unseen || [])];
const place = (region) => allRegions().indexOf(region);
const regionColor = (region) => REGION_COLORS[place(region) % REGION_COLORS.length];
const regionDash = (region) => [null, "7 3", "2 3"][Math.floor(place(region) / REGION_COLORS.length) % 3];
const area = (region) => (/^\d+$/.test(region) ? `Area ${region}` : region);

const KINDS = [
  ["nuclear", "#5e4b8b", /nuclear/], ["coal", "#3d4451", /coal|lignite|steam/], ["combined cycle", "#a3623a", /^cc$|ccgt|combined/],
  ["gas", "#d9975b", /gas|^ct$|ocgt|turbine/], ["oil", "#7a3b2e", /oil|diesel/], ["biomass", "#7d8f3a", /bio|waste/], ["hydro", "#2f6fa8", /hydro|water(?! pump)|^ror$/],
  ["wind", "#74c3b5", /wind/], ["solar", "#f2c14e", /solar|pv|csp/], ["battery", "#c2578f", /batter|storage/],
  ["vehicle", "#8f6fc2", /vehicle/], ["heat pump", "#c8553d", /heat pump/], ["electrolyser", "#4fa3a5", /electroly/], ["water pump", "#5b8fd6", /water pump/],
];
const NAMES = { ct: "combustion turbine", cc: "combined cycle", pv: "solar", rtpv: "rooftop solar", csp: "solar thermal" };
const SHADES = { csp: "#dd8a1f", rtpv: "#f9df9c", offwind: "#3f8f84" };
const OTHER_COLORS = ["#9aa7b7", "#6f8fae", "#b6a38a", "#8c9a6b"];
const family = (kind) => KINDS.findIndex(([, , pattern]) => pattern.test(kind.toLowerCase()));
const kindName = (kind) => NAMES[kind.toLowerCase()] || kind.replaceAll("_", " ");
const allKinds = [...new Set(Object.values(DATA.mix).flatMap((mix) => Object.keys(mix)))].sort();
const kindColor = (kind) =>
  SHADES[kind.toLowerCase()] || (KINDS[family(kind)] || [])[1] || OTHER_COLORS[allKinds.filter((one) => family(one) < 0).indexOf(kind) % OTHER_COLORS.length];
const inOrder = (kinds) => [...kinds].sort((one, other) => (family(one) + KINDS.length + 1) % (KINDS.length + 1) - (family(other) + KINDS.length + 1) % (KINDS.length + 1) || (one < other ? -1 : 1));

// Sections, tables and legends.

function dropSection(id) {
  document.querySelectorAll(`#${id}, nav a[href="#${id}"]`).forEach((one) => one.remove());
}

// Cells are texts or elements. `kinds` has a letter for each column: n for numbers, s for short text, t for text that may wrap.
function grid(headings, rows, kinds, sums) {
  const cell = (tag, value, column) => el(tag, { class: { n: "number", s: "short" }[kinds[column]], scope: tag === "th" ? "col" : null }, [value ?? "–"]);
  const head = el("tr", {}, headings.map((heading, column) => cell(heading === "" ? "td" : "th", heading, column)));
  const body = rows.map((row) => el("tr", {}, row.map((value, column) => cell("td", value, column))));
  if (sums) body.push(el("tr", { class: "sum" }, sums.map((value, column) => cell("td", value, column))));
  return scrolling(el("table", {}, [el("thead", {}, head), el("tbody", {}, body)]));
}

// The same without the columns in which no row has a value.
function filledGrid(headings, rows, kinds) {
  const filled = (cells) => [...cells].filter((_, column) => rows.some((row) => row[column]));
  return grid(filled(headings), rows.map(filled), filled(kinds));
}

// A box in which a wide table scrolls, and says so. A number that an edge cuts would read as another one, so it is blurred.
function scrolling(table) {
  const box = el("div", { class: "scroll" }, table);
  let cutBefore = "";
  const mark = () => {
    const isWide = box.scrollWidth > box.clientWidth + 1;
    box.classList.toggle("wide", isWide);
    if (isWide) box.tabIndex = 0;
    else box.removeAttribute("tabindex");
    const edges = box.getBoundingClientRect();
    const cut = [...table.rows[0].cells].map((cell) => {
      const { left, right } = cell.getBoundingClientRect();
      return isWide && (left < edges.left - 1 || right - parseFloat(getComputedStyle(cell).paddingRight) > edges.right + 1);
    });
    if (String(cut) === cutBefore) return;
    cutBefore = String(cut);
    for (const row of table.rows) [...row.cells].forEach((cell, column) => cut[column] !== cell.classList.contains("cut") && cell.classList.toggle("cut"));
  };
  box.addEventListener("scroll", mark);
  const watcher = new ResizeObserver(() => requestAnimationFrame(mark));
  watcher.observe(box);
  watcher.observe(table);
  return box;
}

const folded = (summary, content) => el("details", { class: "more" }, [el("summary", {}, summary), content]);

function legend(entries) {
  return el("p", { class: "key" }, entries.map(([name, color, dash]) => el("span", {}, [
    svg("svg", { viewBox: "0 0 18 12", "aria-hidden": "true" }, dash === undefined
      ? svg("rect", { y: 1, width: 11, height: 11, x: 4, rx: 3, fill: color })
      : svg("path", { d: "M1 7H17", stroke: color, "stroke-width": 3, "stroke-dasharray": dash })),
    name])));
}

// The values of a chart as a table, for screen readers and exact numbers. It is made when a reader opens it.
function values(headings, rows) {
  const details = el("details", { class: "values" }, el("summary", {}, "Values as a table"));
  details.addEventListener("toggle", () => {
    if (details.open && details.children.length === 1) details.append(grid(headings, rows(), `t${"n".repeat(headings.length - 1)}`));
  });
  return details;
}

// Buttons for a choice. Exactly one is pressed at any time, initially the first. Each choice is [name, action].
function choices(id, given) {
  const buttons = given.map(([name, act]) => {
    const button = el("button", { type: "button", "aria-pressed": "false" }, name);
    button.addEventListener("click", () => {
      buttons.forEach((other) => other.setAttribute("aria-pressed", String(other === button)));
      act();
    });
    return button;
  });
  put(id, given.length > 1 ? buttons : []);
  buttons[0].click();
}
