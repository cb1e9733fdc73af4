// The public page: prices, flows and settlements. It follows the market while intervals clear.

const LIVE_MS = 60000;
let market, intervals = [], spanS = 86400, chosenS = null;
const hubOf = () => market.chains.find((chain) => chain.role === "hub" || chain.role === "group");
// Flows between villages are shown in kW.
let power = { unit: "MW", factor: 1 };
const pairOf = (border) => `${area(border.from)} → ${area(border.to)}`;

function showChosen() {
  const one = intervals[chosen], unit = `${market.asset}/MWh`;
  if (!one) return;
  const period = `${when(one.start_s)}–${timeOf(one.start_s + one.duration_s)}`;
  put("tiles", Object.entries(one.prices).map(([region, price]) => {
    const alone = one.coupled === false || one.excluded.includes(region);
    const marks = [alone && "cleared alone", one.suspended.includes(region) && "market suspended"].filter(Boolean);
    return tile(area(region), number(price, 2), unit, [period, ...marks].join("; "), marks.length);
  }), one.borders.length ? tile("Trade between regions", number(sum(one.borders.map((border) => Math.abs(border.mw))) * power.factor, 1), power.unit, period) : []);
  const rows = one.borders.map((border) => [
    pairOf(border.mw < 0 ? { from: border.to, to: border.from } : border), number(Math.abs(border.mw) * power.factor, 1), number(border.price, 2), percent(border.loading)]);
  put("borders", el("h3", {}, period), rows.length ? grid(["Direction", power.unit, `${unit} at the border`, "Fullest line"], rows, "tnnn") : note(one.coupled === false ? "The regions were not coupled." : "This server does not know the flows of this interval."),
    known(one.height) ? note(["The coupling ended in ", blockLink(hubOf().id, one.height, `block ${number(one.height)} of the hub`), "."]) : []);
}

function showLines(name, title, unit, digits, series) {
  if (!series.length) return;
  const format = (value) => `${number(value, digits)} ${unit}`;
  fit(`${name}-chart`, (width) => stepLines({ width, across: "time", title, unit, series, format }));
  put(`${name}-key`, legend(series.map((one) => [one.name, one.color, one.dash ?? null])),
    values(["Interval", ...series.map((one) => one.name)], () => labels.map((label, at) => [label, ...series.map((one) => number(one.values[at], digits))])));
}

// Intervals that follow each other, with the same suspended regions, are one period.
function showSuspended() {
  const periods = [];
  intervals.forEach((one, at) => {
    const names = one.suspended.map(area).join(", "), last = periods.at(-1), endS = one.start_s + one.duration_s;
    if (last?.names === names && last.endS === one.start_s) last.endS = endS;
    else if (names) periods.push({ names, at, startS: one.start_s, endS });
  });
  byId("suspended").hidden = !periods.length;
  put("suspended", el("b", {}, "The market was suspended"),
    el("p", {}, "In these periods, energy has the suspension price unless it was scarce. A rule sets that price, and not the offers."),
    el("div", { class: "row" }, periods.map(({ names, at, startS, endS }) => button(`${when(startS)} to ${when(endS)}: ${names}`, () => choose(at)))));
}

function showIntervals() {
  const endS = market.intervals.at(-1)?.start_s;
  intervals = market.intervals.filter((one) => one.start_s > endS - spanS);
  DATA.regions = market.regions;
  power = intervals.some((one) => one.borders.some((border) => Math.abs(border.mw) >= 1)) ? { unit: "MW", factor: 1 } : { unit: "kW", factor: 1000 };
  setAxis(intervals.map((one) => one.start_s));
  // Until the reader chooses, show the interval that is under way, or else the last one that has prices.
  const nowS = chosenS ?? market.now_ms / 1000, hasPrices = (one) => Object.values(one.prices).every(known);
  const current = intervals.findIndex((one) => one.start_s <= nowS && nowS < one.start_s + one.duration_s), last = intervals.findLastIndex(hasPrices);
  chosen = current >= 0 ? current : last >= 0 ? last : intervals.length - 1;
  const regions = Object.keys(intervals[0]?.prices ?? {}), pairs = [...new Set(intervals.flatMap((one) => one.borders.map(pairOf)))];
  for (const [id, shown] of Object.entries({ waiting: !intervals.length && hasMarket(), prices: regions.length, flows: pairs.length })) byId(id).hidden = !shown;
  showLines("price", "Prices by region", `${market.asset}/MWh`, 2, regions.map((region) => (
    { name: area(region), color: regionColor(region), dash: regionDash(region), values: intervals.map((one) => one.prices[region]) })));
  showLines("flow", "Flows between regions", power.unit, 1, pairs.map((name, at) => (
    { name, color: REGION_COLORS.at(-1 - ((at + 1) % REGION_COLORS.length)), values: intervals.map((one) => one.borders.find((border) => pairOf(border) === name)).map((border) => border && border.mw * power.factor) })));
  showSuspended();
  showChosen();
}

// The ledger of a supplier's invoices has no market, and gets blocks only when something happens.
const hasMarket = () => !market.chains.length || market.chains.some((chain) => chain.role !== "chain");

const amount = (value) => el("span", { class: value <= -0.005 ? "minus" : null }, number(value, 2));

function showSettlements() {
  byId("settlements").hidden = !market.settlements.length;
  const hasHub = market.settlements.some((one) => Math.abs(one.received[""]) >= 0.005);
  put("settlement-note", `What each region received, in ${market.asset}. A negative sum was paid.${hasHub ? " The hub's column is for owners of links, and for collateral." : ""}`);
  const columns = [...market.members, ...(hasHub ? [""] : [])], states = { paid: "good", aborted: "bad", open: "" };
  put("settlement-rows", grid(["Interval", ...columns.map((name) => (name ? area(name) : "Hub")), "State", "For", "Block"], market.settlements.map((one) => [
    known(one.start_s) ? when(one.start_s) : null, ...columns.map((name) => amount(one.received[name])), pill(states[one.state], one.state), one.purpose,
    blockLink(hubOf().id, one.height)]), `s${"n".repeat(columns.length)}nnn`));
}

const PARTS = { deviation: "Deviation", deviation_rent: "Rent on deviations", losses: "Losses", uplift: "Uplift", reserve: "Reserve" };

function showVersions() {
  byId("versions").hidden = !market.versions.length;
  put("version-note", `The hub settles an interval again whenever a region declares something new, and posts only the difference, in ${market.asset}. A region pays a negative sum. The next settlement collects these sums.`);
  const postings = market.versions.flatMap((one) => one.postings), parts = Object.keys(PARTS).filter((name) => postings.some((posting) => posting[name]));
  const rows = market.versions.flatMap((one) => one.postings.map((posting, at) => [
    ...(at ? ["", "", ""] : [`${one.duration_s > market.intervals[0]?.duration_s ? "day from " : ""}${when(one.start_s)}`, number(one.version), one.declared_by ? `${one.cause} of ${area(one.declared_by)}` : one.cause]),
    area(posting.member), number(posting.deviation_mwh * 1000, 1), ...[...parts, "sum"].map((name) => amount(posting[name])), at ? "" : blockLink(hubOf().id, one.height)]));
  put("version-rows", grid(["Interval", "Version", "Cause", "Region", "Extra export, kWh", ...parts.map((name) => PARTS[name]), "Sum", "Block"], rows, `snss${"n".repeat(parts.length + 3)}`));
}

function showChains() {
  put("chains", grid(["Chain", "Last block", "Checkpoint", "Validators", "Time"], market.chains.map((chain) => [
    chain.role === "region" ? area(chain.name) : chain.name,
    chain.height ? blockLink(chain.id, chain.height) : "none yet",
    el("a", { href: `api/chains/${chain.id}/checkpoint`, download: `${chain.name}.checkpoint.txt` }, "download"), number(chain.validators), exactly(chain.time_ms)]), "tnnnn"));
}

addEventListener("chosen", () => { chosenS = intervals[chosen].start_s; showChosen(); });
choices("span", [["Day", 86400], ["All", Infinity]].map(([name, seconds]) => [name, () => { spanS = seconds; if (market) showIntervals(); }]));

keepFresh(async () => {
  market = await ask("market");
  const isLive = market.chains.some((chain) => market.now_ms - chain.time_ms < LIVE_MS), first = market.intervals[0];
  entitle(hasMarket() ? market.title : "Ledger", `${first ? `${dayAndYear(market.intervals.at(-1).start_s)} · ` : ""}times in ${ZONE}`);
  if (market.run === "complete") showState("calm", "Run complete");
  else if (!market.chains.length) showState("calm", "Starting");
  else if (hasMarket()) showState(isLive ? "good" : "bad", isLive ? (market.run ? "● Running" : "● Live") : "No new blocks");
  byId("span").hidden = !first || market.intervals.at(-1).start_s - first.start_s < 86400;
  whenChanged("intervals", [market.intervals, market.intervals.filter((one) => one.start_s * 1000 <= market.now_ms).length], showIntervals);
  whenChanged("settlements", market.settlements, showSettlements);
  whenChanged("versions", market.versions, showVersions);
  whenChanged("chains", market.chains, showChains);
});
