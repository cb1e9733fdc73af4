// Stores: the level of each, what it spilled or lacked, and the value of its energy.

function storeChart(id, title, unit, series) {
  const format = (value) => `${number(value, 2)} ${unit}`;
  fit(id, (width) => stepLines({ title, unit, across: "time", series, width, height: 230, format }));
  put(`${id}-key`, legend(series.map((line) => [line.name, line.color, line.dash])),
    values(["interval", ...series.map((line) => line.name)], () => labels.map((label, at) => [label, ...series.map((line) => format(line.values[at]))])));
}

function showStore(store) {
  const [unit, factor] = highest(store.stored_mwh) < 1 ? ["kWh", 1000] : ["MWh", 1];
  const name = ownName(store.name);
  const inUnit = (list) => list?.map((mwh) => (known(mwh) ? mwh * factor : null));
  const level = { name, color: "var(--accent)", dash: null, values: inUnit(store.stored_mwh), ...(HAS_LONG_STEPS ? { low: inUnit(store.low), high: inUnit(store.high) } : {}) };
  const others = [["spilled", "#e69f00", "7 3", store.spilled_mwh], ["missing", "var(--bad)", "2 3", store.missing_mwh]]
    .map(([label, color, dash, list]) => ({ name: label, color, dash, values: inUnit(list) }));
  storeChart("store-level", `level of ${name}`, unit, [level, ...others.filter((line) => line.values?.some(Boolean))]);
  const hasValue = store.energy_value_eur_per_mwh.some(known);
  document.getElementById("store-value-part").hidden = !hasValue;
  if (hasValue) storeChart("store-value", `value of the energy in ${name}`, PER_MWH, [{ name: "water value", color: "#c2578f", dash: null, values: store.energy_value_eur_per_mwh }]);
}

function showStores() {
  if (!DATA.stores) return dropSection("stores");
  const { count, drawn } = DATA.stores;
  const total = (name) => el("data", { "data-figure": name, "data-value": DATA.stores[name] }, scaled(DATA.stores[name]));
  put("store-note", `${plural(count, "store")} spilled `, total("spilled_mwh"), ` ${ENERGY_UNIT} and lacked `, total("missing_mwh"), ` ${ENERGY_UNIT}.`,
    count > drawn.length ? ` These ${drawn.length} ${STUDY ? "held" : "lacked or held"} most. The tables have all.` : "");
  choices("store-choice", drawn.map((store) => [ownName(store.name), () => showStore(store)]));
}
