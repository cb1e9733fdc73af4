// Stores: the level of each, what it spilled or lacked, and the value of its energy.

function storeChart(id, title, unit, series) {
  const format = (value) => `${number(value, 2)} ${unit}`;
  fit(id, (width) => stepLines({ title, unit, across: "time", series, width, height: 230, format }));
  put(`${id}-key`, legend(series.map((line) => [line.name, line.color, line.dash])),
    values(["interval", ...series.map((line) => line.name)], () => labels.map((label, at) => [label, ...series.map((line) => format(line.values[at]))])));
}

function showStore(store) {
  const [unit, factor] = highest(store.stored_mwh) < 1 ? ["kWh", 1000] : ["MWh", 1];
  const energies = [[store.name, "var(--accent)", null, store.stored_mwh], ["spilled", "#e69f00", "7 3", store.spilled_mwh], ["missing", "var(--bad)", "2 3", store.missing_mwh]]
    .map(([name, color, dash, list]) => ({ name, color, dash, values: list.map((mwh) => (known(mwh) ? mwh * factor : null)) }));
  storeChart("store-level", `level of ${store.name}`, unit, energies.filter((line, at) => !at || line.values.some(Boolean)));
  const hasValue = store.energy_value_eur_per_mwh.some(known);
  document.getElementById("store-value-part").hidden = !hasValue;
  if (hasValue) storeChart("store-value", `value of the energy in ${store.name}`, "EUR/MWh", [{ name: "value in the look-ahead", color: "#c2578f", dash: null, values: store.energy_value_eur_per_mwh }]);
}

function showStores() {
  if (!DATA.stores) return dropSection("stores");
  const { count, drawn } = DATA.stores;
  const total = (name) => el("data", { "data-figure": name, "data-value": DATA.stores[name] }, scaled(DATA.stores[name]));
  put("store-note", `${plural(count, "store")} spilled `, total("spilled_mwh"), ` ${ENERGY_UNIT} and lacked `, total("missing_mwh"), ` ${ENERGY_UNIT}.`,
    count > drawn.length ? ` These ${drawn.length} lacked or held most. The table of stores has all.` : "");
  choices("store-choice", drawn.map((store) => [store.name, () => showStore(store)]));
}
