// The places of buses and branches in a drawing of the grid. It needs charts.js, and the data of `drawing`.

const NETWORK = DATA.network;
const MOST_NAMED = 150;
const lowest = (values) => values.filter(known).reduce((one, other) => Math.min(one, other), Infinity);
const highest = (values) => values.filter(known).reduce((one, other) => Math.max(one, other), -Infinity);
const busRadius = (width) => Math.min(8, Math.max(2, width / 18 / Math.sqrt(NETWORK.buses.length)));

function withTip(element, title, rows) {
  for (const type of ["pointermove", "pointerdown"]) element.addEventListener(type, (event) => showTip(event, title, rows()));
  element.addEventListener("pointerleave", hideTip);
  return element;
}

// The pixel of each bus. Buses at the same place, such as those of one substation, form a small spiral.
function busPixels(width, radius) {
  const margin = 36, [wide, high] = [0, 1].map((axis) => highest(NETWORK.buses.map((bus) => bus.spot[axis])) || 1e-9);
  const scale = Math.min((width - 2 * margin) / wide, Math.min(640, 220 + 6 * NETWORK.buses.length) / high), crowds = new Map();
  const at = new Map(NETWORK.buses.map(({ bus, spot }) => {
    const [x, y] = [width / 2 + (spot[0] - wide / 2) * scale, margin + spot[1] * scale];
    const cell = String([x, y].map((value) => Math.round(value / radius))), before = crowds.get(cell) || 0, far = 2 * radius * Math.sqrt(before);
    crowds.set(cell, before + 1);
    return [bus, [x + far * Math.cos(2.4 * before), y + far * Math.sin(2.4 * before)]];
  }));
  return { at, height: high * scale + 2 * margin };
}

// Return a function that gives each branch its path. Parallel circuits bend apart.
function branchCurves(at, radius) {
  const circuits = new Map();
  return (line) => {
    const ends = [line.from_bus, line.to_bus].sort(), [one, other] = ends.map((bus) => at.get(bus)), key = JSON.stringify(ends), before = circuits.get(key) || 0;
    circuits.set(key, before + 1);
    const [dx, dy] = [other[0] - one[0], other[1] - one[1]], bend = ((-1) ** before * Math.ceil(before / 2) * 2 * radius) / (Math.hypot(dx, dy) || 1);
    return `M${one}Q${one[0] + dx / 2 - dy * bend} ${one[1] + dy / 2 + dx * bend} ${other}`;
  };
}

function busLabel(bus, x, y, width) {
  if (NETWORK.buses.length > Math.min(MOST_NAMED, width / 8)) return [];
  return svg("text", { x, y, "text-anchor": "middle", class: "soft halo" }, bus.length > 12 ? `${bus.slice(0, 11)}…` : bus);
}

function placesNote() {
  const others = NETWORK.buses.length - NETWORK.located;
  if (!NETWORK.located) return "Coordinates are not available, so the drawing is schematic.";
  return `Buses are at their coordinates${others ? `; ${plural(others, "bus has none and is", "buses have none and are")} drawn beside a neighbour` : ""}.`;
}
