// The tiles with the key figures of a report.

// A number with its exact value as an attribute, which a test compares with the tables.
function figure(name, value, text) {
  return el("b", { "data-figure": name, "data-value": String(value) }, text);
}

// The same within a sentence.
const inline = (name, value, text) => el("data", { "data-figure": name, "data-value": String(value) }, text);
const moneyText = (eur) => (known(eur) ? worded(eur).join(" ") : "an unknown sum");

function tile(name, value, shown, unit, text, warn) {
  return el("div", { class: warn ? "tile warn" : "tile" }, [el("span", { class: "name" }, name), el("p", {}, [figure(value[0], value[1], shown), " ", el("small", {}, unit)]), el("span", {}, text)]);
}
