// A flow diagram (Sankey). Flows go from left to right, and their width shows their size.
// Nodes: {name, text, color, column}. Flows: {from, to, size, color, text}; `to` must be in a later column than `from`.

const LEAST_SANKEY_WIDTH = 700;
const BAR = 10, MARGIN = 95, NODE_GAP = 30, LANE_GAP = 6;

// A flow gets a lane in each column that it passes, so that it never runs behind a node.
function withLanes(nodes, flows) {
  const used = [...new Set(nodes.map((one) => one.column))].sort((one, other) => one - other), pieces = [];
  const columns = used.map((column) => nodes.filter((one) => one.column === column));
  for (const flow of flows) {
    const stops = [flow.from];
    for (let at = used.indexOf(flow.from.column) + 1; at < used.indexOf(flow.to.column); at++) {
      stops.push({ lane: true, color: flow.color });
      columns[at].push(stops.at(-1));
    }
    stops.forEach((from, at) => pieces.push({ flow, from, to: stops[at + 1] || flow.to }));
  }
  for (const one of columns.flat()) {
    [one.entering, one.leaving] = ["to", "from"].map((end) => pieces.filter((piece) => piece[end] === one));
    one.size = Math.max(...[one.entering, one.leaving].map((side) => sum(side.map((piece) => piece.flow.size))));
  }
  return { columns, pieces };
}

// Move each node towards its neighbours, then spread out the nodes of each column so that they do not overlap.
function settle(columns, scale, height) {
  const room = (one) => one.size * scale + (one.lane ? LANE_GAP : NODE_GAP);
  const spread = (column) => {
    column.sort((one, other) => one.middle - other.middle);
    column.reduce((top, one) => (one.middle = Math.max(one.middle, top + room(one) / 2)) + room(one) / 2, 0);
    column.reduceRight((bottom, one) => (one.middle = Math.min(one.middle, bottom - room(one) / 2)) - room(one) / 2, height);
  };
  columns.forEach((column) => column.forEach((one, at) => { one.middle = (height * (at + 0.5)) / column.length; }));
  for (let time = 0; time < 24; time++) {
    for (const column of time % 2 ? columns : [...columns].reverse()) {
      for (const one of column) {
        const near = [...one.entering.map((piece) => piece.from), ...one.leaving.map((piece) => piece.to)];
        one.middle = sum(near.map((other) => other.middle)) / near.length;
      }
      spread(column);
      const shift = (height - column[0].middle + room(column[0]) / 2 - column.at(-1).middle - room(column.at(-1)) / 2) / 4;
      column.forEach((one) => { one.middle += shift; });
    }
  }
}

function sankey({ title, nodes, flows, width }) {
  const { columns, pieces } = withLanes(nodes, flows), total = (column) => sum(column.map((one) => one.size));
  const scale = 300 / Math.max(...columns.map(total)), wide = Math.max(width, 140 * columns.length);
  const height = 30 + Math.max(...columns.map((column) => total(column) * scale + sum(column.map((one) => (one.lane ? LANE_GAP : NODE_GAP)))));
  settle(columns, scale, height);
  columns.forEach((column, at) => column.forEach((one) => {
    Object.assign(one, { x: MARGIN + ((wide - 2 * MARGIN - BAR) * at) / (columns.length - 1), top: one.middle - (one.size * scale) / 2 });
    for (const [side, far, end] of [[one.entering, "from", "end"], [one.leaving, "to", "start"]]) {
      side.sort((piece, other) => piece[far].middle - other[far].middle).reduce((top, piece) => (piece[end] = top) + piece.flow.size * scale, one.top);
    }
  }));
  const root = svg("svg", { viewBox: `0 0 ${wide} ${height}`, role: "img", "aria-label": title, style: `min-width:${LEAST_SANKEY_WIDTH}px` });
  for (const { flow, from, to, start, end } of pieces) {
    const [left, right, thick] = [from.x + (from.lane ? 0 : BAR), to.x, Math.max(1, flow.size * scale)], half = (left + right) / 2;
    const d = `M${left} ${start}C${half} ${start} ${half} ${end} ${right} ${end}v${thick}C${half} ${end + thick} ${half} ${start + thick} ${left} ${start + thick}Z`;
    const band = svg("path", { d, fill: flow.color, opacity: 0.4, "data-figure": `flow/${flow.from.name}/${flow.to.name}`, "data-value": flow.size });
    band.addEventListener("pointermove", (event) => showTip(event, `${flow.from.name} → ${flow.to.name}`, [["", flow.text, flow.color]]));
    band.addEventListener("pointerleave", hideTip);
    root.append(band);
  }
  for (const one of nodes) {
    const side = one.entering.length ? { x: one.x + BAR + 5 } : { x: one.x - 5, "text-anchor": "end" };
    const text = (dy, value, more) => svg("text", { ...side, y: one.middle + dy, "pointer-events": "none", ...more }, value);
    root.append(svg("rect", { x: one.x, y: one.top, width: BAR, height: Math.max(2, one.size * scale), rx: 2, fill: one.color }),
      text(-2, one.name, { "font-weight": 600 }), text(11, one.text(one.size)));
  }
  return root;
}
