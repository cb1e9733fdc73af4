// The unit of power and energy on the page: kW for a village, and MW for a large grid. The data is always in MW.

const KILOWATTS_BELOW_MW = 10;

function peakMw() {
  const byKind = Object.values(DATA.mix).flatMap(Object.values);
  const oneWay = (sign, at) => sum(byKind.map((powers) => Math.max(0, sign * powers[at])));
  return labels.reduce((peak, _, at) => Math.max(peak, oneWay(1, at), oneWay(-1, at)), 0);
}

// A chart of powers takes this as options.
const POWER = peakMw() < KILOWATTS_BELOW_MW ? { unit: "kW", factor: 1000 } : { unit: "MW", factor: 1 };
const ENERGY_UNIT = `${POWER.unit}h`;

// A power in MW or an energy in MWh, as a number in the page's unit. Only a value that is nearly nothing shows as 0.
function scaled(mw, digits = 0) {
  if (!known(mw)) return "–";
  const value = mw * POWER.factor;
  const size = Math.abs(value);
  const needed = size < 0.0005 || size >= 10 ? 0 : size >= 1 ? 1 : 3;
  return number(value, Math.max(digits, needed));
}
const powerText = (mw, digits = 0) => `${scaled(mw, digits)} ${POWER.unit}`;
