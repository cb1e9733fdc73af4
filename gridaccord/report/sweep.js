// The figures of a sweep against one parameter. Each combination of the other parameters is a line, and seeds are averaged.

const precise = (value) => number(value, Number.isInteger(value) ? 0 : Math.min(9, decimalsOf(value / 100)));

// The values of a parameter, each with its place from 0 to 1. Numbers keep their distances, and texts their order.
function placesOf(parameter) {
  const distinct = [...new Set(parameter.values)];
  const areNumbers = distinct.every((value) => typeof value === "number");
  if (areNumbers) distinct.sort((one, other) => one - other);
  const steps = areNumbers ? distinct.map((value) => value - distinct[0]) : distinct.map((_, at) => at);
  return new Map(distinct.map((value, at) => [value, 0.08 + (0.84 * steps[at]) / (steps.at(-1) || 1)]));
}

// The lines of the charts, each with the numbers of its rows.
function linesBeside(parameter) {
  const others = DATA.sweep.parameters.filter((other) => other !== parameter);
  const rows = new Map();
  parameter.values.forEach((_, row) => {
    const name = others.map((other) => `${other.key}: ${other.values[row]}`).join("; ") || "all rows";
    rows.set(name, [...(rows.get(name) || []), row]);
  });
  return [...rows].map(([name, numbers], at) => ({ name, rows: numbers, color: REGION_COLORS[at % REGION_COLORS.length], dash: [null, "7 4", "2 4"][at % 3] }));
}

function pointsOf(line, parameter, figure) {
  return [...placesOf(parameter)].map(([value, place]) => {
    const samples = line.rows.filter((row) => parameter.values[row] === value).map((row) => figure.values[row]).filter(known);
    return { value, place, mean: samples.length ? sum(samples) / samples.length : null, low: Math.min(...samples), high: Math.max(...samples) };
  });
}

function parameterAxis(parameter) {
  return (axis, size, x) => {
    const bottom = size.height - size.bottom;
    const places = placesOf(parameter);
    const letters = Math.max(6, Math.floor(size.width / places.size / 14));
    let freeFrom = 0;
    for (const [value, place] of places) {
      const text = typeof value === "string" && value.length > letters ? `${value.slice(0, letters - 1)}…` : String(value);
      axis.append(svg("line", { x1: x(place), x2: x(place), y1: bottom, y2: bottom + 4 }));
      if (x(place) - 4 * text.length < freeFrom) continue;
      axis.append(svg("text", { x: x(place), y: bottom + 17, "text-anchor": typeof value === "string" && place > 0.9 ? "end" : "middle" }, text));
      freeFrom = x(place) + 4 * text.length;
    }
    axis.append(svg("text", { x: size.width - size.right, y: bottom + 32, "text-anchor": "end" }, parameter.key));
  };
}

function sweepChart(parameter, figure, lines, width) {
  const all = figure.values.filter(known);
  const title = `${figure.title} against ${parameter.key}`;
  const { root, x, y } = frame({ title, unit: figure.unit, width, count: 1, across: parameterAxis(parameter) }, Math.min(0, ...all), Math.max(0, ...all));
  for (const line of lines) {
    const points = pointsOf(line, parameter, figure).filter((point) => known(point.mean));
    const path = points.map((point, at) => `${at ? "L" : "M"}${x(point.place)} ${y(point.mean)}`).join("");
    root.append(svg("path", { d: path, fill: "none", stroke: line.color, "stroke-width": 2.2, "stroke-dasharray": line.dash }));
    for (const point of points) {
      const mark = svg("circle", { cx: x(point.place), cy: y(point.mean), r: 4, fill: line.color, "data-figure": `${figure.key}/${point.value}/${line.name}`, "data-value": point.mean });
      mark.addEventListener("pointermove", (event) => showTip(event, `${parameter.key}: ${point.value}`, [[line.name, `${precise(point.mean)} ${figure.unit}`, line.color]]));
      mark.addEventListener("pointerleave", hideTip);
      if (point.low < point.high) root.append(svg("path", { d: `M${x(point.place)} ${y(point.low)}V${y(point.high)}`, stroke: line.color }));
      root.append(mark);
    }
  }
  const table = () => {
    const columns = lines.map((line) => pointsOf(line, parameter, figure));
    return columns[0].map(({ value }, at) => [String(value), ...columns.map((points) => precise(points[at].mean))]);
  };
  return [root, values([parameter.key, ...lines.map((line) => line.name)], table)];
}

function showSweep() {
  if (!DATA.sweep) return dropSection("sweep");
  const { parameters, figures } = DATA.sweep;
  const main = DATA.sweep.main.flatMap((key) => figures.filter((figure) => figure.key === key));
  const rest = figures.filter((figure) => !main.includes(figure));
  const select = el("select", { "aria-label": "Further figure" }, rest.map((figure) => el("option", {}, figure.title)));
  const box = (heading, at) => el("div", {}, [el("h3", {}, heading), el("p", { id: `sweep-note-${at}`, class: "note" }), el("div", { id: `sweep-${at}` })]);
  put("sweep-notes", DATA.sweep.notes.map((text) => note(`Note: ${text}.`)));
  put("sweep-charts", [...main.map((figure) => figure.title), select].map(box));
  choices("sweep-choice", parameters.map((parameter) => [parameter.key, () => {
    const lines = linesBeside(parameter);
    const draw = (figure, at) => {
      put(`sweep-note-${at}`, withCode(`The column \`${figure.key}\`: ${figure.meaning}.`));
      fit(`sweep-${at}`, (width) => sweepChart(parameter, figure, lines, width));
    };
    put("sweep-key", lines.length > 1 ? legend(lines.map((line) => [line.name, line.color, line.dash])) : []);
    main.forEach(draw);
    select.onchange = () => draw(rest[select.selectedIndex], main.length);
    select.onchange();
  }]));
}
