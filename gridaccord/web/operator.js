// The operator's page: the grid first, then the alerts, the money, the nodes and the meters. The token stays in this tab.

// Texts of the node put commands in backticks.
const withCode = (text) => capital(text).split("`").map((part, at) => (at % 2 ? el("code", {}, part) : part));
const someOf = (rows, total) => (total > rows.length ? note(`These are the first ${number(rows.length)} of ${number(total)}.`) : []);

const clockOf = (seconds, step) => (step % 60 ? `${timeOf(seconds)}:${two(dateOf(seconds).getSeconds())}` : timeOf(seconds));
const periodOf = ({ start_s, end_s }) => `${dayOf(start_s)} ${clockOf(start_s, end_s - start_s)}–${clockOf(end_s, end_s - start_s)}`;
// The power of a village is shown in kW.
function powerUnit(powersW) {
  const [unit, watts] = powersW.some((powerW) => Math.abs(powerW) >= 1e6) ? ["MW", 1e6] : ["kW", 1e3];
  return { unit, shown: (powerW) => (known(powerW) ? number(powerW / watts, 2) : null) };
}

function showMarket({ now_s, regions }) {
  const price = (region) => (region.is_current
    ? tile(`Price in ${area(region.name)}`, number(region.price_per_mwh, 2), `${region.asset}/MWh`, `${periodOf(region.interval)}${region.is_suspended ? "; market suspended" : ""}`, region.is_suspended)
    : tile(`Price in ${area(region.name)}`, "–", "", region.interval ? `no schedule since ${when(region.interval.end_s)}` : "no schedule has begun", region.interval));
  const [next] = regions.filter((region) => known(region.next_gate_s)).sort((first, second) => first.next_gate_s - second.next_gate_s);
  const gate = ({ next_gate_s, gate_closure_s }) => {
    const waitS = next_gate_s - now_s;
    const wait = waitS < 120 ? `${waitS} s` : `${number(Math.floor(waitS / 60))} min`;
    return tile("Next gate", clockOf(next_gate_s, next_gate_s), `in ${wait}`, `for delivery from ${dayOf(next_gate_s + gate_closure_s)} ${clockOf(next_gate_s + gate_closure_s, next_gate_s + gate_closure_s)}`);
  };
  put("market", regions.map(price), next ? gate(next) : []);
}

// A meter is marked if it misses its set point by more than this share of the larger of the two.
const NOTICED_DEVIATION = 0.1;
function showResources({ regions, resources, resources_total }) {
  const { unit, shown } = powerUnit(resources.flatMap((row) => [row.set_point_w, row.scheduled_w, row.metered_w]));
  const isOff = (row) => Math.abs(row.deviation_w) > NOTICED_DEVIATION * Math.max(Math.abs(row.scheduled_w), Math.abs(row.metered_w));
  const deviation = (row) => (known(row.deviation_w) ? el("span", { class: isOff(row) ? "pill bad" : null }, `${parseFloat(shown(row.deviation_w)) > 0 ? "+" : ""}${shown(row.deviation_w)}`) : null);
  byId("plants").hidden = !resources.length;
  put("resources", note(`Power in ${unit}; output is positive. A meter's mean is compared with the set point of the last billed interval.`),
    el("div", { class: "rows" }, grid(["Resource", "Set point now", "Set point then", "Meter", "Deviation", "Metered interval"], resources.map((row) => [
      regions.length > 1 ? `${row.name} (${row.region})` : row.name, shown(row.set_point_w) ?? "none", shown(row.scheduled_w),
      shown(row.metered_w) ?? (row.interval && "no reading"), deviation(row), row.interval && periodOf(row.interval)]), "tnnnnn")),
    someOf(resources, resources_total));
}

function showTies(ties) {
  byId("interchange").hidden = !ties;
  if (!ties) return;
  const { unit, shown } = powerUnit(ties.lines.map((line) => line.flow_w));
  const loading = ({ loading: share, is_in_service }) => {
    if (!is_in_service) return pill("bad", "out of service");
    const isFull = share >= 0.995;
    return known(share) ? el("span", { class: isFull ? "loading full" : "loading" }, [
      el("i", { style: `--share: ${Math.min(share, 1)}`, "aria-hidden": "true" }), el("span", {}, isFull ? `full, ${percent(share)}` : percent(share))]) : null;
  };
  const direction = (line) => (line.flow_w < 0 ? [line.to_region, line.from_region] : [line.from_region, line.to_region]).map(area).join(" → ");
  const rows = ties.lines.toSorted((first, second) => second.loading - first.loading).map((line) => [
    line.name, loading(line), direction(line), shown(Math.abs(line.flow_w)), shown(line.limit_w)]);
  put("ties", note([ties.is_current ? "" : [pill("bad", "out of date"), " "], `The hub's schedule for ${periodOf(ties.interval)}.`]),
    rows.length ? el("div", { class: "rows" }, grid(["Line", "Loading", "Direction", `Flow, ${unit}`, `Limit, ${unit}`], rows, "tssnn"))
      : note(ties.is_coupled ? "This server does not know the flows of this interval." : "The regions were not coupled."));
}

function showGrid(now) {
  byId("grid").hidden = !now.regions.length && !now.ties;
  showMarket(now);
  whenChanged("resources", [now.resources, now.resources_total], () => showResources(now));
  whenChanged("ties", now.ties, () => showTies(now.ties));
}

function showAlerts(unsorted, hasNodes, isOver) {
  const isCritical = (alert) => alert.rank === "critical";
  const alerts = unsorted.toSorted((first, second) => isCritical(second) - isCritical(first) || (first.since_ms ?? Infinity) - (second.since_ms ?? Infinity) || 0);
  // The grid comes first, so a line above it points to what cannot wait.
  const critical = alerts.filter(isCritical);
  // One cause often alerts several nodes. Problems with the same remedy stand together.
  const grouped = (rows, field) => [...Map.groupBy(rows, (one) => one[field])];
  const named = ([problem, same]) => [el("b", {}, `${same.map((one) => one.node).join(", ")}: `), ...withCode(problem)];
  byId("urgent").hidden = !critical.length;
  put("urgent", critical.length ? [el("b", {}, plural(critical.length, "critical alert")), el("p", {}, [
    named(grouped(critical, "problem")[0]), " ", button("Show the remedies", () => byId("attention").scrollIntoView())])] : []);
  const line = ([problem, same]) => el("p", {}, [
    same[0].rank ? [pill(isCritical(same[0]) ? "bad" : "", same[0].rank), " "] : "", named([problem, same]),
    same[0].rank ? [" ", el("time", {}, same[0].since_ms ? `raised ${exactly(same[0].since_ms)}` : "raised just now")] : ""]);
  put("alerts", alerts.length
    ? grouped(alerts, "remedy").map(([remedy, same]) => el("div", { class: same[0].rank === "warning" ? "alert mild" : "alert" }, [grouped(same, "problem").map(line), el("p", { class: "soft" }, withCode(remedy))]))
    : note(hasNodes ? "Nothing needs your attention." : isOver ? "The run is complete, and its nodes have stopped." : "No node is running in this folder, so there are no alerts."));
}

function showNodes(nodes) {
  byId("health").hidden = !nodes.length;
  put("nodes", nodes.map((one) => el("div", {}, [
    el("h3", {}, [one.name, " ", one.answers ? "" : pill("bad", "does not answer")]),
    one.answers ? grid(["Chain", "State", "Height", "Finality", "Waiting"], one.chains.map((chain) => [
      chain.name, chain.awaits_seat ? pill("", "waits for its seat") : pill(chain.healthy ? "good" : "bad", chain.healthy ? chain.role : "stalled"), number(chain.height),
      known(chain.finality_ms) ? `${number(chain.finality_ms)} ms` : null, number(chain.waiting)]), "ssnnn") : "",
    // The advice about a stalled chain is the remedy of its alert.
    one.chains.filter((chain) => chain.advice && (chain.healthy || chain.awaits_seat)).map((chain) => note(`${chain.name}: ${chain.advice}`)),
    one.mirror ? note([pill(one.mirror_is_ready ? "good" : "bad", "mirror"), " ", ...withCode(one.mirror)]) : "",
    el("div", { class: "peers" }, one.peers.length ? ["Peers", one.peers.map((peer) => pill(peer.connected ? "good" : "bad", `${peer.connected ? "✓" : "✕"} ${peer.name}`))] : []),
  ])));
}

function showMoney(chains) {
  const lines = (field) => chains.flatMap((chain) => chain[field].map((row) => ({ ...row, chain: chain.name })));
  const asOf = (field) => note(`From the ledgers, as of ${exactly(Math.min(...chains.filter((chain) => chain[field].length).map((chain) => chain.time_ms)))}.`);
  const units = (micro) => number(micro / 1e6, 2);
  const state = (row) => pill(row.low ? "bad" : "good", row.low ? "low" : "covered");
  const regions = lines("collateral");
  const accounts = lines("accounts");
  byId("money").hidden = !chains.length;
  byId("collateral").parentElement.hidden = !regions.length;
  byId("accounts").parentElement.hidden = !accounts.length;
  put("collateral", asOf("collateral"), el("div", { class: "rows" }, grid(["Region", "State", "Debt", "Reserved", "Free", "Limit"], regions.map((row) => [
    `${row.region} (${row.asset})`, state(row), ...[row.debt_micro, row.reserved_micro, row.free_micro, row.limit_micro].map(units)]), "tsnnnn")),
  note(withCode("A negative debt is a claim. `gridaccord bank statement` says who pays whom.")));
  put("accounts", asOf("accounts"), el("div", { class: "rows" }, grid(["Account", "State", "Balance", "Unpaid bills", "Free"], accounts.map((row) => [
    `${row.chain}:${row.owner} (${row.asset})`, state(row), ...[row.balance_micro, row.debt_micro, row.free_micro].map(units)]), "tsnnn")),
  chains.flatMap((chain) => [
    chain.more_short_accounts ? note(`In ${chain.name}, ${plural(chain.more_short_accounts, "more account is", "more accounts are")} low.`) : [],
    chain.unsettled_micro ? note(`For suspended intervals, ${chain.name} still ${chain.unsettled_micro > 0 ? "expects" : "holds back"} ${units(Math.abs(chain.unsettled_micro))}.`) : [],
    chain.surplus_micro ? note(`A surplus of ${units(chain.surplus_micro)} can be paid out in ${chain.name}.`) : []].flat()));
}

function showOrders(orders) {
  byId("approval").hidden = !orders.length;
  put("orders", el("div", { class: "rows" }, grid(["Order", "Chain", "Id", "State"], orders.map((one) => [one.text, one.chain, one.id.slice(0, 12), one.state]), "tsst")),
    note(withCode("An approver reads an order with `gridaccord contract show FOLDER ID`, and signs it with `gridaccord contract accept FOLDER ID`.")));
}

function showMetering({ held, held_total, suspects, suspects_total, awaits_search }) {
  put("held", held.length ? [
    note(withCode("These readings are not billed yet. `gridaccord readings show HOME METER` shows the meter's history. Then record its exchange or rollover, or correct the reading.")),
    el("div", { class: "rows" }, grid(["Meter", "Time", "Reason"], held.map((one) => [`${one.meter} (${one.region})`, when(one.end_s), one.reason]), "tst")),
    someOf(held, held_total)].flat() : note("The gateways in this folder hold back no readings."));
  const suspect = (one) => [`${one.bus ? `all households at ${one.bus}` : one.meter} (${one.region})`, ...(known(one.found_s)
    ? [`by the validators, ${when(one.found_s)}`, `${number(one.missing_per_mille / 10, 1)} % of the reading`]
    : ["after the run, in all its readings", `${number(one.missing_share * 100, 1)} % of the true energy`])];
  put("suspects", suspects.length ? [
    note("These meters show too little. Inspect them, or have a check meter installed."),
    el("div", { class: "rows" }, grid(["Meter", "Found", "Missing"], suspects.map(suspect), "ttt")),
    someOf(suspects, suspects_total)].flat()
    : note(awaits_search ? "The validators suspect no meter so far. The run's report also searches all its readings." : "No meter is suspected."));
}

function showEvents(events) {
  byId("run").hidden = !events;
  const details = (rest) => Object.entries(rest).filter(([name, value]) => typeof value !== "object" && name !== "config_hash").map((pair) => pair.join(" ").replaceAll("_", " ")).join(" · ");
  put("events", grid(["After", "Event", "Details"], (events ?? []).map(({ at, elapsed_s, kind, ...rest }) => [`${number(elapsed_s)} s`, kind.replaceAll("_", " "), details(rest)]), "nst"));
}

function showStatus(status) {
  const { nodes } = status, alerts = nodes.flatMap((one) => one.alerts.map((alert) => ({ ...alert, node: one.name })));
  const answering = nodes.filter((one) => one.answers).length, latencies = nodes.flatMap((one) => one.chains.map((chain) => chain.finality_ms)).filter(known);
  const open = alerts.length + status.held_total + status.suspects_total;
  showState(open ? "bad" : nodes.length ? "good" : "calm", open ? "Needs attention" : nodes.length ? "● Healthy" : status.is_over ? "Run complete" : "No node running");
  put("tiles", nodes.length ? [
    tile("Nodes", `${answering} of ${nodes.length}`, "", "answer", answering < nodes.length),
    tile("Finality", latencies.length ? number(Math.max(...latencies)) : "–", "ms", "median of the slowest chain"),
    tile("Alerts", number(alerts.length), "", "from the nodes", alerts.length)] : [],
  tile("Held readings", number(status.held_total), "", "wait for a decision", status.held_total),
  tile("Suspected meters", number(status.suspects_total), "", "show too little", status.suspects_total));
  showGrid(status.grid);
  whenChanged("alerts", [alerts, nodes.length, status.is_over], () => showAlerts(alerts, nodes.length, status.is_over));
  whenChanged("nodes", nodes, () => showNodes(nodes));
  whenChanged("money", status.funds, () => showMoney(status.funds));
  const orders = nodes.flatMap((one) => one.orders ?? []);
  whenChanged("orders", orders, () => showOrders(orders));
  whenChanged("metering", [status.held, status.held_total, status.suspects, status.awaits_search], () => showMetering(status));
  whenChanged("events", status.events, () => showEvents(status.events));
}

// Keep a token, or with an empty one sign out.
function keep(token) {
  sessionStorage.setItem("token", token);
  byId("door").hidden = Boolean(token);
  byId("bar").hidden = !token;
}

function refuse() {
  keep("");
  byId("inside").hidden = true;
  showState("", "");
  complain(new Error("This token is not valid. The server makes a new one at each start, unless it has a token file."));
}

function enter(token) {
  history.replaceState(null, "", location.pathname);
  // A token has up to 200 printable ASCII characters. Any other text may not fit into a header, and so gets no answer.
  if (!/^[!-~]{0,200}$/.test(token)) return refuse();
  keep(token);
  if (!token) return;
  keepFresh(async () => {
    try {
      showStatus(await ask("operator", { headers: { Authorization: `Bearer ${token}` } }));
      byId("inside").hidden = false;
    } catch (error) {
      if (error.status !== 401) throw error;
      refuse();
      return false;
    }
  });
}

entitle("Operator", `Grid, alerts, money and meters · times in ${ZONE}`);
byId("door").addEventListener("submit", attempt(() => enter(byId("token").value.trim())));
byId("leave").addEventListener("click", () => { keep(""); location.reload(); });
addEventListener("hashchange", () => location.reload());
enter(location.hash.slice(1) || sessionStorage.getItem("token") || "");
