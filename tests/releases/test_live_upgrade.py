"""A consortium of the last release trades while it takes today's code. An older one stops, and lifts itself."""

import re
import subprocess
import sys
import time
from datetime import UTC, datetime
from itertools import takewhile

import pytest
import yaml

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import ROOT
from coordinator.escrow.chain.finalized import hub_books
from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.interval.chain.exchange_before_v10 import Exchanges
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import SEALED, SEALING_NAME
from coordinator.interval.chain.region.charges import Reason, charges
from coordinator.interval.chain.region.sums_before_v10 import unsettled
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.ledger.formats.records import ACCOUNT
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.machine.versions import NEWEST_VERSION, OLDEST_TRADING_VERSION, Rule, in_force
from coordinator.ledger.storage.store import Store
from coordinator.market.offers import MICRO
from gridaccord.audit.ledger_blocks import replay
from gridaccord.audit.run_ledgers import chain_file, read_ledger
from gridaccord.verification.contract_rules import settled_intervals
from gridaccord.verification.economy import check_contracts
from gridaccord.verification.verdict import Check
from tests.coordinator.node.feeders.test_joining import MARKET, TIE_METER, VILLAGE
from tests.gridaccord.pilot import MEMBERS, OWNERS, YEARS, Pilot, succeed
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_flows_between_regions import METER, importing_pilot, opening_in
from tests.releases.stored import (
    FORMAT_3,
    FORMAT_4,
    RELEASE_0_4,
    RELEASE_0_5,
    RELEASE_0_6,
    RELEASE_0_7,
    RELEASE_0_8,
    RELEASE_0_9,
    RELEASE_0_10,
)
from tests.support.programs import program
from tests.support.shortcuts import shortcuts
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

DURATION_S = 15
LATE_READINGS_MICRO = 6 * MICRO
"""Two gateways read their meters up to three seconds apart. One unpaid deviation would be 10 EUR."""
OLDER_UPGRADES = (
    (FORMAT_3, 1),
    (FORMAT_4, 2),
    (RELEASE_0_4, 3),
    (RELEASE_0_5, 4),
    (RELEASE_0_6, 5),
    (RELEASE_0_7, 6),
    (RELEASE_0_8, 7),
    (RELEASE_0_9, 8),
)
"""Each release with the protocol version of its chains."""
FEE = {"name": "fee", "payer": "grid", "payee": "works", "resources": ["load-e2"], "formula": "withdrawn_wh", **YEARS}
CONTROL = {"csv": {"file": "chp.csv"}, "lowest_w": 0, "highest_w": 90 * 10**6, "safe_w": 0}


@pytest.fixture
def released(commit, tmp_path_factory):
    """Return a folder with the released code. This needs a clone with its history."""
    folder = tmp_path_factory.mktemp("released")
    archive = subprocess.check_output([program("git"), "archive", commit], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    return folder


def couple(pilot):
    """Wait until both regions have new schedules in which they trade."""
    since_ms = 1000 * time.time()

    def coupled(region):
        schedules = pilot.history(region).schedules.items()
        return {at for at, one in schedules if one.time_ms > since_ms and one.schedule.transfer}

    pilot.until(lambda: coupled("east") & coupled("west"))


@shortcuts()
def audit_all(pilot):
    for ledger in pilot.folder.glob("homes/*/chains/*/ledger.sqlite"):
        succeed("audit", ledger, "--quiet")


def versions_on_all_nodes(pilot):
    return {protocol(read_ledger(ledger)).version for ledger in pilot.folder.glob("homes/*/chains/*/ledger.sqlite")}


def measured_bills(pilot):
    return {at: bill for at, bill in pilot.bills("load-e2").items() if not bill.substituted}


def bills_of_shared_intervals(pilot):
    """Return the measured bills of intervals that the west has billed too. Its gateway may have missed the first."""
    west = pilot.history("west")
    return {at: bill for at, bill in measured_bills(pilot).items() if west.bills_of(at)}


def whole_bills(pilot, intervals):
    """Return all that the owners in both regions have paid or got for some intervals."""
    books = {region: RegionIntervals.of(pilot.view(region)) for region in OWNERS}
    return {
        (region, at): (own.positions(at), [charges(own, reason, at) for reason in Reason])
        for region, own in books.items()
        for at in intervals
    }


def give_gateway_key(pilot, released):
    """Let the released code give the east's gateway a key that cannot pay."""
    (pilot.home("grid") / "gateway-key").mkdir()
    pilot.start("renew", "tls", "renew", pilot.folder / "homes", "grid", source=released)
    assert pilot.processes.pop("renew").wait(120) == 0, pilot.log("renew")


def gateway_files(pilot):
    """Return the settings and keys of the gateways."""
    patterns = ("east.yaml", "west.yaml", "homes/*/gateway-key/*", "homes/*/tls/gateway.*", "homes/*/gateway/*/keys/*")
    return {file: file.read_bytes() for pattern in patterns for file in pilot.folder.glob(pattern)}


def plant_follows(pilot, since_s):
    """Return whether the east's plant has been told since then to supply both loads."""
    rows = (line.split(",") for line in (pilot.folder / "chp.csv").read_text().split()[1:])
    return any(float(time_s) > since_s and abs(int(power_w) - 12 * 10**6) < 100 for time_s, power_w in rows)


def stated_deviations(pilot):
    books = RegionIntervals.of(pilot.view("east"))
    return [at for at in books.scheduled() if (sums := unsettled(books, at)) and sums.deviation_wh]


def propose_daily_charge(pilot):
    """Propose a contract that needs two rules of version 2. It pays 7 in each interval."""
    begins = datetime.fromtimestamp(int(time.time()) + 3 * DURATION_S, UTC).isoformat()
    formula = "1 / injected_wh > 0 || day_s == 86400 ? 7 : 0"
    terms = {**FEE, "name": "daily", "begins": begins, "formula": formula}
    return gridaccord("contract", "propose", pilot.home("works"), pilot.write("daily.yaml", {"contracts": [terms]}))


def payments(pilot, name):
    books = RegionContracts.of(pilot.view("east"))
    return [paid for key, one in books.all().items() if one.terms.name == name for _, paid in books.payments(key)]


def accounts_of(view):
    return dict(view.items(ACCOUNT))


def has_sealed_offers(pilot):
    return any(any(pilot.view(region).items(SEALING_NAME.encode() + b"/" + SEALED)) for region in OWNERS)


def is_settled(pilot):
    """Return whether no money is on its way between the chains."""
    with Store.open(pilot.ledger("hub"), read_only=True) as store:
        books = hub_books(store.state)
        records = [books.record(number) for number in books.unclosed()]
        is_clearing = HubIntervals.of(store.state.view).running is not None
    return not is_clearing and all(record.outcome is not None and all(record.applied) for record in records)


def stop_between_settlements(pilot, source):
    """Stop all programs at a moment at which every balance is final."""
    for region in OWNERS:
        pilot.stop(region)
    # A gateway before 0.5.0 leaves its sealed offers. Their penalty is open until their gate and its deadline are over.
    pilot.until(lambda: not has_sealed_offers(pilot))
    while True:
        pilot.until(lambda: is_settled(pilot))
        for name in MEMBERS:
            pilot.processes[name].terminate()
        for name in MEMBERS:
            pilot.stop(name)
        if is_settled(pilot):
            return
        pilot.serve(*MEMBERS, source=source)


def accounts_after_lift(ledger):
    """Return the accounts after the last block of a version that no longer trades."""
    states = (applied.state for _, applied in replay(chain_file(ledger)))
    *_, last = takewhile(lambda state: state.header.version < OLDEST_TRADING_VERSION, states)
    return accounts_of(last.view)


def check_contracts_of_the_east(pilot):
    assert sum(payments(pilot, "fee")) == -sum(one.metered_wh for one in pilot.bills("load-e2").values()) > 0
    check, history = Check("contracts", 0.0, ""), pilot.history("east")
    check_contracts(check, history, settled_intervals(history))
    assert not check.failures


def agree_on_daily_charge(pilot):
    accept = ("contract", "accept", pilot.home("grid"), propose_daily_charge(pilot).out.split()[0])
    pilot.until(lambda: gridaccord(*accept).code == 0, 20)


@pytest.mark.sample(1, of="commit", keep=[RELEASE_0_4, RELEASE_0_9])
@pytest.mark.processes
@pytest.mark.parametrize(("commit", "old_version"), OLDER_UPGRADES)
def test_a_stopped_market_lifts_itself_keeps_its_money_and_trades_again(released, old_version, tmp_path):
    with Pilot(tmp_path, MEMBERS, duration_s=DURATION_S, gate_closure_s=14, contracts=[FEE]) as pilot:
        pilot.init(released)
        pilot.serve(*MEMBERS, source=released)
        for region in OWNERS:
            pilot.gateway(region, released)
        couple(pilot)
        old_bills = pilot.until(lambda: bills_of_shared_intervals(pilot))
        stop_between_settlements(pilot, released)
        assert versions_on_all_nodes(pilot) == {old_version}
        old_accounts = {chain: accounts_of(pilot.view(chain)) for chain in ("hub", *OWNERS)}

        for name in MEMBERS:
            pilot.start(name, "serve", pilot.home(name))
        for region in OWNERS:
            pilot.gateway(region)
        pilot.until(lambda: versions_on_all_nodes(pilot) == {OLDEST_TRADING_VERSION})
        lifted_s = time.time()
        agree_on_daily_charge(pilot)
        couple(pilot)
        pilot.until(lambda: any(at.start_s > lifted_s for at in bills_of_shared_intervals(pilot)))
        assert set(pilot.until(lambda: payments(pilot, "daily"))) == {7}
        for name in (*OWNERS, *MEMBERS):
            pilot.stop(name)

    for chain, accounts in old_accounts.items():
        assert accounts_after_lift(pilot.ledger(chain)) == accounts
    assert {at: pilot.bills("load-e2")[at] for at in old_bills} == old_bills
    audit_all(pilot)
    check_contracts_of_the_east(pilot)


@pytest.mark.processes(ci="upgrade")
@pytest.mark.parametrize("commit", [RELEASE_0_10])
def test_a_live_market_is_upgraded_node_by_node(released, tmp_path):
    """Both releases must agree on every block, and continue each other's books."""
    old_version = OLDEST_TRADING_VERSION
    has_new_rules = old_version < NEWEST_VERSION
    signal = ("version", f'{{"version": {NEWEST_VERSION}}}')
    with Pilot(tmp_path, MEMBERS, duration_s=DURATION_S, gate_closure_s=14, contracts=[FEE]) as pilot:
        pilot.init(released)
        give_gateway_key(pilot, released)
        pilot.devices["east"]["unit-chp"]["control"] = CONTROL
        pilot.serve(*MEMBERS, source=released)
        for region in OWNERS:
            pilot.gateway(region, released)
        refused = gridaccord("signal", pilot.home("grid"), "version", f'{{"version": {old_version + 1}}}')
        assert f"{old_version}, not {old_version + 1}; install" in refused.err
        couple(pilot)
        old_bills = pilot.until(lambda: bills_of_shared_intervals(pilot))
        old_whole_bills = whole_bills(pilot, old_bills)
        old_files = gateway_files(pilot)

        # With two nodes of each release, every block and every statement needs both releases to agree.
        for name in MEMBERS[:2]:
            pilot.serve(name)
        before = pilot.bills("load-e2")
        couple(pilot)
        couple(pilot)  # The rounds of the first interval may have ended before the two restarts.
        pilot.until(lambda: any(at not in before and not one.substituted for at, one in pilot.bills("load-e2").items()))
        for name in MEMBERS[2:]:
            pilot.serve(name)
        for region in OWNERS:
            pilot.start(region, "gateway", tmp_path / f"{region}.yaml")
        upgraded_s = time.time()
        last_old_gate = RegionIntervals.of(pilot.view("east")).gate
        bills_under_old_rules = measured_bills(pilot)
        assert versions_on_all_nodes(pilot) == {old_version}

        # Each chain switches at its own moment, and the market goes on in between.
        for chain, seats in (("east", MEMBERS[:3]), ("hub", MEMBERS[:3]), ("west", ["rival"])):
            assert in_force(pilot.view(chain), NEWEST_VERSION) != has_new_rules
            for name in seats if has_new_rules else ():
                succeed("signal", pilot.home(name), *signal, "--chain", chain)
            pilot.until(lambda chain=chain: in_force(pilot.view(chain), NEWEST_VERSION))
            last_mixed_gate = RegionIntervals.of(pilot.view("east")).gate
            if chain == "east":
                agree_on_daily_charge(pilot)
            if has_new_rules or chain == "west":
                couple(pilot)
        assert set(pilot.until(lambda: payments(pilot, "daily"))) == {7}
        # The load has taken a fifth more than its bid all along.
        pilot.until(lambda: any(at > last_old_gate for at in stated_deviations(pilot)))
        assert min(stated_deviations(pilot)) <= last_old_gate
        # A new rule could touch the old bills only once both regions bill with it.
        pilot.until(lambda: any(at > last_mixed_gate for at in bills_of_shared_intervals(pilot)))
        # The old gateway may have stored the instructions of two more intervals.
        pilot.until(lambda: plant_follows(pilot, upgraded_s + 2 * DURATION_S))
        assert gateway_files(pilot) == old_files
        for name in (*OWNERS, *MEMBERS):
            pilot.stop(name)

    assert versions_on_all_nodes(pilot) == {NEWEST_VERSION}
    for earlier_bills in (old_bills, bills_under_old_rules):
        assert {at: pilot.bills("load-e2")[at] for at in earlier_bills} == earlier_bills
    assert whole_bills(pilot, old_bills) == old_whole_bills
    audit_all(pilot)
    check_contracts_of_the_east(pilot)


def has_paid_for_all(pilot):
    """Return whether the east has paid 40 EUR/MWh for all its energy, the west has got that, and no sum is open."""
    worth_micro = -40 * sum(bill.metered_wh for bill in pilot.bills("load-e2").values())
    for region, sign in (("west", 1), ("east", -1)):
        books = RegionIntervals.of(pilot.view(region))
        income_micro = balance(books.context.view, OWNERS[region], "EUR") - 10**12 + books.owed(OWNERS[region])
        if abs(income_micro - sign * worth_micro) > LATE_READINGS_MICRO or abs(open_micro(books)) > MICRO:
            return False
    return True


def change_over_with_open_intervals(folder, source):
    """The east's node is off while the west and the hub upgrade, and again during the change. Its gateway reads on."""
    signal = ("version", f'{{"version": {Rule.SHEETS.since}}}')

    def hub():
        return HubIntervals.of(view("rival", "hub"))

    def view(member, chain):
        return read_ledger(pilot.home(member) / "chains" / chain / "ledger.sqlite")

    def upgrade(**members):
        for chain, member in members.items():
            succeed("signal", pilot.home(member), *signal, "--chain", chain)
        pilot.until(lambda: all(Rule.SHEETS.applies(view(member, chain)) for chain, member in members.items()), 300)

    # A gateway that reads a second late shifts 42 kWh to another of these short intervals.
    with importing_pilot(folder, opening_in(6), tie_meters={"patience_s": 90, "tolerance_wh": 200_000}) as pilot:
        pilot.settings["chains"][0]["validators"] = ["rival"]
        for chain in pilot.settings["chains"]:
            chain["epoch_length"] = 8
        for region, register in (("west", "withdrawn"), ("east", "injected")):
            pilot.devices[region]["tie-T1"] = {"meters": {register: METER}}
        pilot.init(source)
        pilot.start("grid", "serve", pilot.home("grid"), source=source)
        pilot.serve("rival", source=source)
        succeed("status", pilot.home("grid"), "--wait")
        for region in OWNERS:
            pilot.gateway(region)  # One of 0.10.0 cannot read a schedule with borders.
        pilot.until(lambda: measured_bills(pilot) and hub().running is None and hub().ended is not None, 300)
        pilot.stop("grid")
        unbilled = {*RegionIntervals.of(pilot.view("east")).scheduled()} - pilot.bills("load-e2").keys()
        pilot.until(lambda: open_micro(RegionIntervals.of(pilot.view("west"))) > 20 * MICRO)
        assert any(map(Exchanges(hub()).find, unbilled)), "the hub waits for the east's tie readings"

        pilot.serve("rival")
        upgrade(west="rival", hub="rival")
        pilot.start("grid", "serve", pilot.home("grid"))
        succeed("status", pilot.home("grid"), "--wait")
        assert hub().sheets_from_s is None
        upgrade(east="grid")
        from_s = pilot.until(lambda: hub().sheets_from_s)
        pilot.stop("grid")
        assert max(pilot.bills("load-e2")).end_s < from_s, "intervals on both sides of the change are billed late"
        time.sleep(max(0, from_s + 20 - time.time()))
        pilot.start("grid", "serve", pilot.home("grid"))
        pilot.until(lambda: max(measured_bills(pilot)).start_s > from_s)
        old = [at for at in pilot.bills("load-e2") if at.start_s < from_s]
        pilot.until(lambda: not any(map(Exchanges(hub()).find, old)) and has_paid_for_all(pilot), 200)
        for name in (*OWNERS, *OWNERS.values()):
            pilot.stop(name)

    audit_all(pilot)
    for member in OWNERS.values():
        assert gridaccord("report", pilot.home(member), "--json").json["failures"] == []


@pytest.mark.processes
@pytest.mark.parametrize("commit", [RELEASE_0_10])
def test_a_market_with_open_intervals_goes_over_to_sheets(released, tmp_path):
    change_over_with_open_intervals(tmp_path, released)


@simulated()
def test_todays_nodes_go_over_to_sheets_with_open_intervals(tmp_path, monkeypatch):
    monkeypatch.setattr("coordinator.node.setup.consortium.NEWEST_VERSION", OLDEST_TRADING_VERSION)
    change_over_with_open_intervals(tmp_path, ROOT)


class County(Pilot):
    """The utility of the example `county` with its village, founded by a release. Alpha alone validates the hub."""

    def __init__(self, folder, released):
        super().__init__(folder, MEMBERS)
        self._released = released
        alpha, beta, parties, coop, self.mirror_address = (f"127.0.0.1:{port}" for port in free_ports(5))
        example = released / "examples" / "county"
        self.settings = yaml.safe_load((example / "utility.yaml").read_text())
        members = [{"name": "alpha", "address": alpha}, {"name": "beta", "address": beta, "parties": parties}]
        self.settings["organizations"] = members
        self.settings["intervals"] |= {"grid": str(example / "grid"), "opens": MARKET["opens"]}
        for chain in self.settings["chains"]:
            chain |= {"pace": VILLAGE["pace"], "epoch_length": 10, "validators": chain.get("validators", ["alpha"])}
        self.village = {
            "name": "village",
            "organizations": [{"name": "coop", "address": coop}],
            "chains": [VILLAGE],
            "intervals": MARKET | {"grid": str(example / "village")},
            "parent_cards": [str(folder / "feeder-card.yaml")],
        }

    def before(self, *arguments):
        """Run a command of the release."""
        self.start("command", *arguments, source=self._released)
        assert self.processes.pop("command").wait(300) == 0, self.log("command")[-3000:]

    def serve(self, *names, source=ROOT):
        for name in names:
            self.start(name, "serve", self.home(name), source=source)
        for name in names:
            self.until(lambda name=name: (now := self.status(name)) and all(one["healthy"] for one in now["chains"]))

    def status(self, name):
        ran = gridaccord("status", self.home(name), "--json")
        return None if ran.code else ran.json

    def gateway_file(self, name):
        (file,) = self.home(name).glob("gateway-*.yaml")
        return file

    def feeder_bills(self, home="beta"):
        """Return the measured bills of the intervals in which south has scheduled the village's 1.2 MW."""
        books = RegionIntervals.of(read_ledger(self.home(home) / "chains/south/ledger.sqlite"))
        bills = {at: books.position(at, "feeder-village") for at in books.scheduled()}
        measured = {at: bill for at, bill in bills.items() if bill and bill.version and not bill.substituted}
        return {at: bill for at, bill in measured.items() if round(bill.power_w / 1000) == 1200}

    def trade(self):
        """Wait for a bill of the village from now on, which the mirror has too."""
        since_s = time.time()
        self.until(lambda: any(at.start_s > since_s for at in self.feeder_bills("mirror")), 400)
        self.until(lambda: not any("mirror" in text for text in self.status("beta")["alerts"]))


@pytest.mark.processes
@pytest.mark.parametrize("commit", [RELEASE_0_9])
def test_a_feeder_a_mirror_and_approvers_are_lifted(released, tmp_path):
    with County(tmp_path, released) as county:
        beta, mirror, before = county.home("beta"), county.home("mirror"), county.before
        county.init(released)
        county.serve("alpha", "beta", source=released)
        before("party", "card", beta, "--bus", "sub", "-o", tmp_path / "feeder-card.yaml")
        before("init", county.write("village.yaml", county.village), "-o", tmp_path / "village")
        (tmp_path / "village/coop").rename(county.home("coop"))
        before("member", "admit", beta, tmp_path / "village/feeder.yaml")
        before("backup", beta, "-o", tmp_path / "backup")
        before("restore", tmp_path / "backup", mirror, "--mirror", county.mirror_address)
        county.serve("coop", "mirror", source=released)
        owners = ("alpha", "beta", "coop")
        for name in owners:
            file = county.gateway_file(name)
            settings = yaml.safe_load(re.sub(r"FILL_IN: ([a-z.-]+)", r"csv: {file: \1.csv}", file.read_text()))
            settings["devices"] |= {"feeder-village": TIE_METER} if name == "beta" else {}
            file.write_text(yaml.safe_dump(settings))
            county.start(f"{name}-gateway", "gateway", file, source=released)
        devices = [sys.executable, ROOT / "examples/consortium/devices.py", *map(county.gateway_file, owners)]
        county.processes["devices"] = subprocess.Popen(devices)

        # An order has one of its two approvals when the upgrade begins.
        before("party", "card", beta, "-o", tmp_path / "card.yaml")
        for name in ("cfo", "deputy"):
            before("party", "new", tmp_path / name, tmp_path / "card.yaml", "--name", name)
            before("submit", beta, "register_participant", tmp_path / name / "registration.json", "--chain", "south")
        approvers = '{"approvers": ["cfo", "deputy"], "limits": {"EUR": "5000 EUR"}}'
        before("submit", beta, "approvers", approvers, "--chain", "south")
        payment = ("transfer", '{"to": "cfo", "asset": "EUR", "amount": "9000 EUR"}', "--chain", "south")
        (order,) = re.findall("FOLDER ([0-9a-f]+)", gridaccord("submit", beta, *payment).err)
        before("contract", "accept", tmp_path / "cfo", order)
        county.trade()
        old_bills = county.feeder_bills()

        assert versions_on_all_nodes(county) == {8}
        for name in (*(f"{owner}-gateway" for owner in owners), *owners, "mirror"):
            county.stop(name)
        county.serve(*owners, "mirror")
        for name in owners:
            county.start(f"{name}-gateway", "gateway", county.gateway_file(name))
        county.until(lambda: versions_on_all_nodes(county) == {OLDEST_TRADING_VERSION}, 400)
        county.trade()
        assert "needs_approval" in gridaccord("submit", beta, *payment).err
        succeed("contract", "accept", tmp_path / "deputy", order)

        # The mirror of 0.9.0 gets its certificate only now, and then has the approved order.
        assert "it has no key for its promotion" in county.status("beta")["mirror"]
        county.trade()
        for name in ("beta-gateway", "beta"):
            county.stop(name)
        promote = ("recover", mirror, tmp_path / "reports", "--accept-loss")
        assert gridaccord(*promote).code == 3
        succeed("tls", "certify", tmp_path / "homes", mirror / "member.yaml", "-o", tmp_path / "signed.pem")
        succeed("tls", "install", mirror, tmp_path / "signed.pem")
        succeed(*promote, "--wait")
        succeed("status", mirror, "--wait")
        succeed("submit", mirror, *payment)
        assert "needs_approval" in gridaccord("submit", mirror, *payment).err, "an approval counts once"
        county.start("beta", "serve", beta)
        assert county.processes.pop("beta").wait(120) == 1
        assert "has taken over" in county.log("beta").splitlines()[-1]
        for name in [*county.processes][::-1]:
            county.stop(name)

    assert {at: county.feeder_bills("mirror")[at] for at in old_bills} == old_bills
    audit_all(county)
