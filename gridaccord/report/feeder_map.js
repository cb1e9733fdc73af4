// The feeders in the picture of the areas. Below the areas, each has a busbar with its most congested feeders.

const MOST_ON_BUSBAR = 4;
const BUSBAR = { leastWidth: 170, row: 20 };

function feederLevel({ series }) {
  if (series.binding[chosen] > 0.5) return 3;
  return series.loading[chosen] >= 0.9 ? 2 : series.loading[chosen] >= 0.6 ? 1 : 0;
}

function feederOnBusbar(feeder, x, y) {
  const exportKw = feeder.series.export_kw[chosen];
  const name = feeder.name.length > 13 ? `${feeder.name.slice(0, 6)}…${feeder.name.slice(-6)}` : feeder.name;
  const power = known(exportKw) ? `${exportKw < 0 ? "↓" : "↑"} ${number(Math.abs(exportKw), Math.abs(exportKw) < 10 ? 1 : 0)} kW` : "";
  const mark = svg("g", { class: "pair", "data-mapped-feeder": feeder.name, "data-level": feederLevel(feeder) }, [
    svg("path", { d: `M${x} ${y}h12`, stroke: "var(--soft)" }),
    svg("circle", { cx: x + 16, cy: y, r: 5, fill: LEVELS[feederLevel(feeder)][1] }),
    svg("text", { x: x + 26, y: y + 4 }, [name, svg("tspan", { class: "soft", dx: 6 }, power)]),
  ]);
  mark.addEventListener("click", () => {
    openFeeder(feeder);
    document.getElementById("bidding-name").scrollIntoView();
  });
  return withTip(mark, `feeder ${feeder.name}`, () => [
    [exportKw < 0 ? "import" : "export", `${number(Math.abs(exportKw), 1)} kW`], [`price at bus ${feeder.head}`, `${euros(feeder.series.head_lmp[chosen])} ${PER_MWH}`]]);
}

// Draw the busbars below `top`, in the order of their areas from left to right. Return the height of the whole picture.
function drawBusbars(root, at, radius, width, top) {
  const feedersOf = (region) => BIDDING.feeders.filter((feeder) => feeder.area === region);
  const areas = MAPPED.filter((region) => feedersOf(region).length).sort((one, other) => at[one][0] - at[other][0]);
  const columns = Math.min(areas.length, Math.max(1, Math.floor(width / BUSBAR.leastWidth)));
  let rowTop = top;
  let bottom = top;
  areas.forEach((region, number) => {
    if (number % columns === 0) rowTop = bottom + 24;
    const x = (width / columns) * (number % columns) + Math.max(4, (width / columns - BUSBAR.leastWidth) / 2);
    const y = (row) => rowTop + BUSBAR.row * (row + 1);
    const feeders = feedersOf(region);
    const shown = feeders.filter((feeder) => feeder.series).slice(0, MOST_ON_BUSBAR);
    const [fromX, fromY] = [at[region][0], at[region][1] + radius + 20];
    if (areas.length === columns) root.prepend(svg("path", { d: `M${fromX} ${fromY}C${fromX} ${rowTop - 12} ${x} ${top - 12} ${x} ${rowTop - 8}`, fill: "none", stroke: regionColor(region), "stroke-dasharray": "2 3" }));
    root.append(
      svg("path", { d: `M${x} ${rowTop - 8}V${y(shown.length - 1) + 6}`, stroke: regionColor(region), "stroke-width": 3 }),
      svg("text", { x: x + 10, y: rowTop + 4, "font-weight": 600 }, `${area(region).slice(0, 13)}: ${shown.length && shown.length < feeders.length ? `${shown.length} of ` : ""}${plural(feeders.length, "feeder")}`),
      ...shown.map((feeder, row) => feederOnBusbar(feeder, x, y(row))));
    bottom = Math.max(bottom, y(shown.length - 1) + 10);
  });
  return bottom;
}
