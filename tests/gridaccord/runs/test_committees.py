"""With `committee`, each region has its own validators, and a member proves the joint optimum from its own folder."""

import asyncio
import json
import shutil
from collections import Counter
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import pyarrow.parquet as pq
import pytest

import gridaccord as ga
from actors.cluster.machines.homes import check_quorum
from actors.cluster.machines.placement import choose_hosts
from actors.cluster.settings import Cluster
from actors.virtual_time.processes import PROCESS
from coordinator.escrow.chain.finalized import hub_books
from coordinator.interval.statements.decisions import Agreed
from coordinator.interval.validator.hub_party import HubParty
from coordinator.interval.validator.tree import top_duty
from coordinator.ledger.storage.store import Store
from coordinator.node.services.member_alerts import dispute_alerts
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import Home
from coordinator.runtime import runtime
from gridaccord.audit.run_ledgers import copies_of_chains
from gridaccord.results.region_history import read_region_history
from gridaccord.results.run_grid import open_run
from gridaccord.runs.committees import Committees
from gridaccord.runs.consortium import with_patience
from gridaccord.runs.network import Network, check_network_faults, link_delay_s, network_warnings
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.runs.support import PATIENT, events, interrupt, of_kind, on_one_hub, run, scenario_file
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from tests.support.simulation import simulated

pytestmark = pytest.mark.real_time  # The product simulates these runs itself.
SIMULATED = {"network": "simulated"}
WEST = ["india", "juliett", "kilo", "lima"]
TREE = [["north", "south"], "west"]


def scenario(**keys):
    return ga.Scenario.model_validate({"name": "seats", "case": "none"} | keys)


def committees(regions, **keys):
    return Committees(scenario(**keys), regions, {"hub": [*regions]})


def small(folder, **keys):
    defaults = {"intervals": 2, "batteries": [], "cluster": SIMULATED, "pace": {}}
    return scenario_file(folder, west=True, **defaults | keys)


def amounts(result):
    return sorted((row["interval"], row["resource"], row["credit_micro"]) for row in result.tables["bills"].to_pylist())


@pytest.mark.parametrize("size", [4, 5, 7, 10])
@pytest.mark.parametrize("regions", ["A", "AB", "ABC", "ABCD", "ABCDEFGHIJKL"])
def test_regions_share_no_validator_and_none_holds_a_third_of_the_hub(regions, size):
    seats = committees(regions, committee=size, organizations=1).seats
    assert {len({*own}) for own in seats.values()} == {size}
    assert len({name for region in regions for name in seats[region]}) == size * len(regions)
    assert all(3 * len({*seats[region]} & {*seats["hub"]}) < size for region in regions)


def test_no_region_holds_a_third_of_any_hub_of_a_tree():
    groups = {"group 1": [*"ABCDE"], "group 2": [*"FG"], "hub": ["group 1", "group 2", "H"]}
    seats = Committees(scenario(committee=4), "ABCDEFGH", groups).seats
    assert max(len({*seats[region]} & {*seats[hub]}) for region in "ABCDEFGH" for hub in groups) == 1


def test_too_few_or_too_many_organizations_are_named():
    assert "give 13" in raised("region-can-stop-hub", committees("ABC", committee=4, organizations=12).diagnostics())
    assert not [*committees("ABC", committee=4, organizations=13).diagnostics()]
    many = committees("ABC", committee=4, organizations=14)
    assert "november" in raised("organization-without-seat", many.diagnostics())
    assert "november" not in many.validators


@pytest.mark.parametrize(
    ("side", "problem"),
    [
        (["juliett", "kilo"], "validators of chain C"),
        (["alpha", "echo"], "validators of chain hub"),
        (["foxtrot", "golf", "hotel", "juliett", "kilo", "lima"], "fewer than two members"),
    ],
)
def test_a_partition_is_judged_by_the_seats_of_each_chain(side, problem):
    def check(organizations):
        keys = {"committee": 4, "faults": [{"kind": "partition", "interval": 0, "organizations": organizations}]}
        check_network_faults(scenario(**keys), committees("ABC", **keys))

    check([*WEST, "bravo", "golf"])
    with pytest.raises(ConfigurationError, match=problem):
        check(side)


def test_a_lost_machine_costs_each_chain_one_seat(tmp_path):
    seats = committees("ABCD", committee=4).seats
    chains_of = {name: {chain for chain in seats if name in seats[chain]} for own in seats.values() for name in own}
    room = dict.fromkeys("wxyz", 9)
    hosts = choose_hosts(Cluster(), dict.fromkeys(chains_of, tmp_path), room, "w", chains_of)
    assert all({hosts[name] for name in own} == {*room} for own in seats.values())


def test_delays_follow_organizations_before_places():
    delays = {"paris": {"paris": 1, "tokyo": 110}, "delta": {"alpha": 300}, "tokyo": {"paris": 120}}
    places = {"paris": ["alpha", "bravo"], "tokyo": ["charlie", "delta"]}
    given = scenario(cluster={"delay_ms": delays, "places": places, "network": "simulated"})
    links = [("alpha", "bravo"), ("bravo", "delta"), ("delta", "bravo"), ("alpha", "delta"), ("charlie", "delta")]
    assert [link_delay_s(given, (), *link) for link in links] == [0.001, 0.11, 0.12, 0.3, 0]
    assert with_patience(given, 1).hub_pace.delay_ms == 300
    assert not network_warnings(*on_one_hub(with_patience(given, 1)))


def test_a_missing_pair_and_a_slow_fault_are_named():
    partial = scenario(cluster={"delay_ms": {"alpha": {"bravo": 30, "charlie": 100}}})
    assert "alpha to delta, bravo to charlie" in raised("link-without-delay", network_warnings(*on_one_hub(partial)))
    fault = {"kind": "delay", "organizations": ["alpha"], "interval": 0, "delay_ms": 950}
    slow = scenario(cluster={"delay_ms": 50}, faults=[fault])
    assert "1000 ms" in raised("fault-beyond-timeout", network_warnings(*on_one_hub(slow)))


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"cluster": {"delay_ms": {"alfa": {"bravo": 1}}}}, "no place or organization alfa"),
        ({"cluster": {"delay_ms": {"alpha": {"bravo": -1}}}}, r"cluster\.delay_ms\.alpha\.bravo: "),
        ({"cluster": {"delay_ms": -1}}, r"cluster\.delay_ms: "),
        ({"cluster": {"places": {"here": ["alpha"], "there": ["alpha"]}}}, "both here and there"),
        ({"committee": 4, "cluster": {"processes": 2}}, "leave out `cluster.processes`"),
        ({"organizations": 2000}, "or add `committee`"),
    ],
)
def test_wrong_keys_are_refused(tmp_path, keys, problem):
    with pytest.raises(ConfigurationError, match=problem):
        ga.read_scenario(small(tmp_path, **keys))


@pytest.fixture(scope="module")
def divided(tmp_path_factory):
    """A run with committees of four that is resumed once. In its second hour, the west is cut off."""
    folder = tmp_path_factory.mktemp("committees")
    fault = {"kind": "partition", "interval": 1, "organizations": WEST}
    keys = {"committee": 4, "cluster": SIMULATED | {"delay_ms": 20}, "market": {"step_s": 5}, "faults": [fault]}
    file = small(folder, intervals=3, **keys)
    interrupt(file, folder / "run", in_interval=0)
    return ga.run(file, folder / "run", resume=True)


@pytest.mark.slow
class TestRun:
    def test_it_goes_on_without_a_region_and_pays_as_shared_validators_do(self, divided, tmp_path):
        assert divided.verified
        assert [one["alone"] for one in of_kind(events(divided.folder), "interval_ended")] == [[], ["west"], []]
        silent = [{"kind": "silent", "interval": 1, "region": "west"}]
        file = small(tmp_path, intervals=3, organizations=1, market={"step_s": 5}, faults=silent)
        shared = ga.run(file, tmp_path / "run")
        assert divided.prices.equals(shared.prices)
        assert amounts(divided) == amounts(shared)

    def test_no_node_has_data_of_another_region(self, divided):
        homes = {file.parent.name: file.parent for file in divided.folder.glob("consortium/*/node.yaml")}
        assert len(homes) == 13
        for home in homes.values():
            own = {folder.name for folder in home.glob("chains/*")} - {"hub"}
            assert len(own) == (home.name != "mike")
            content = b"".join(file.read_bytes() for file in home.rglob("*") if file.is_file())
            resources = {"north": b"unit-G", "south": b"load-b", "west": b"unit-K"}
            assert {region for region, name in resources.items() if name in content} == own
        peers = {peer.name for peer in Home(homes["lima"]).settings.peers}
        assert peers == {"alpha", "echo", "mike", *WEST[:3]}
        check_quorum(homes, homes.keys() - {"bravo", "golf", "kilo", "mike"}, by_chain=True)
        with pytest.raises(ServiceError):
            check_quorum(homes, homes.keys() - {"kilo", "lima"}, by_chain=True)

    @pytest.mark.heavy
    def test_a_member_proves_the_optimum_from_its_own_folder(self, divided, tmp_path):
        home = shutil.copytree(divided.member, tmp_path / "member")
        claim = divided.member_proof.claim
        assert claim.startswith("in 3 of 3 intervals, the agreed dispatch is within 0.01 EUR/h of the joint optimum")
        assert "(1 of them without west); this trusts each region's quorum" in claim
        for command in ("audit", "report"):
            ran = gridaccord(command, home)
            assert (ran.code, claim in ran.out) == (0, True)
        shutil.copy(home / "chains/hub/equivalents/1.bin", home / "chains/hub/equivalents/0.bin")
        assert gridaccord("audit", home).code == 1
        shutil.copy(home / "chains/hub/ledger.sqlite", tmp_path)
        bare = json.loads(gridaccord("audit", tmp_path / "ledger.sqlite", "--json").out)
        assert (bare["valid"], bare["joint_optimum"]["proven_intervals"]) == (True, 0)

    def test_messages_and_latencies_include_the_followers(self, divided):
        sent = Counter()
        for row in divided.tables["messages"].to_pylist():
            sent[row["kind"], row["chain"]] += row["messages"]
        chains = {row["name"]: row for row in divided.tables["performance"].to_pylist()}
        assert 9 < sent["block", "hub"] / chains["hub"]["blocks"] <= 2 * 9, "nine followers read from two sources"
        latencies = [row for row in divided.tables["latencies"].to_pylist() if row["chain"] == "north"]
        assert len(latencies) == chains["north"]["transactions"]
        assert min(row["latency_s"] for row in latencies) == pytest.approx(3 * 0.02, abs=0.005), "three delays"


@pytest.mark.heavy
@pytest.mark.slow
def test_a_member_of_a_tree_checks_its_own_hubs_and_names_the_others(tmp_path, monkeypatch):
    # Open files are scarce in a large tree, whose nodes therefore keep no write-ahead logs.
    monkeypatch.setattr("actors.validators.running_node._OPEN_FILES", {"wal": (2**40, 0), "delete": (12, 3)})
    whole = ga.run(small(tmp_path, intervals=1, committee=1, organizations=3, groups=TREE), tmp_path / "run")
    assert whole.verified
    assert not whole.verification.unchecked
    flows = {row["branch"]: row["flow_mw"] for row in whole.tables["tie_lines"].to_pylist()}
    for member, unchecked, ties in (("bravo", ["hub"], "12"), ("charlie", ["group 1"], "2")):
        home = whole.folder / "consortium" / member
        for command in ("audit", "report"):
            ran = gridaccord(command, home, "--json")
            proof = json.loads(ran.out)["joint_optimum"]
            assert (ran.code, proof["proven_intervals"], proof["unchecked_hubs"]) == (0, 1, unchecked)
        own = {row["branch"]: row["flow_mw"] for row in ga.read_tables(home)["tie_lines"].to_pylist()}
        assert own == pytest.approx({tie: flows[tie] for tie in ties})


@pytest.mark.heavy(keep=["groups1"])
@pytest.mark.parametrize("groups", [None, TREE])
def test_regions_refuse_a_decision_that_moves_money(tmp_path, monkeypatch, groups):
    owner, name = (top_duty, "_decision") if groups else (HubParty, "_proposal")
    honest = getattr(owner, name)

    def lying(*arguments):
        message = honest(*arguments)
        if not message.startswith(Agreed.MAGIC) or getattr(PROCESS.get(None), "organization", "") != "delta":
            return message
        agreed = Agreed.decode(message)
        first, *others, last = agreed.regions
        moved = replace(first, amount=first.amount + 10**9), *others, replace(last, amount=last.amount - 10**9)
        return replace(agreed, regions=moved).encode()

    monkeypatch.setattr(owner, name, lying)
    file = small(tmp_path, intervals=1, committee=1, groups=groups, market={"step_s": 3})
    ran = gridaccord("run", file, "-o", tmp_path / "run")
    assert (ran.code, "does not follow from the members' signed messages" in ran.err) == (1, True)
    copies = copies_of_chains(tmp_path / "run")
    for region in (read_region_history(copies[name][0]) for name in ("north", "south", "west")):
        assert [schedule.is_alone for schedule in region.schedules.values()] == [True]
        assert not region.applied, "no payment between regions has touched its accounts"
    west = tmp_path / "run/consortium/charlie"
    (alert,) = dispute_alerts(west / "chains/hub")
    assert "the transfer to" in alert.text
    assert gridaccord("audit", west).code == 1
    (west / "chains/hub/dispute.txt").unlink()
    assert not [*dispute_alerts(west / "chains/hub")]


@pytest.mark.heavy
@pytest.mark.slow
def test_a_run_waits_for_the_last_transactions_of_a_slow_region(tmp_path):
    delay = {"kind": "delay", "interval": 0, "intervals": 2, "organizations": WEST, "delay_ms": 400}
    result = ga.run(small(tmp_path, intervals=1, committee=4, faults=[delay]), tmp_path / "run")
    assert result.verified
    assert not result.verification.unchecked
    hub = open_run(tmp_path / "run").hub
    with closing(Store.open(hub.path, read_only=True)) as store:
        books = hub_books(store.state)
        applied = [books.record(sid).applied for sid in books.unclosed()]
    assert applied == [(True, True, True)], "the hub knows that each region has booked its payment"


@pytest.mark.slow
@pytest.mark.processes
def test_a_run_on_ray_survives_a_killed_validator_in_each_region(tmp_path):
    kills = [{"kind": "kill_validators", "interval": 1, "validators": name} for name in ("alpha", "golf", "lima")]
    log = run(
        small(tmp_path, intervals=3, committee=4, cluster={"actors": 2}, market=PATIENT, faults=kills), tmp_path / "run"
    )
    assert [one["alone"] for one in of_kind(log, "interval_ended")] == [[], [], []]
    assert (tmp_path / "run/logs/golf.log").read_text().count('"serving"') == 2
    assert (tmp_path / "run/logs/hotel.log").read_text().count('"serving"') == 1, "no other node has died with it"
    measured = pq.read_table(tmp_path / "run/tables/performance.parquet").to_pandas().set_index("scope")
    nodes = measured.loc["organization"]
    assert nodes["shared_process"].count() == len(nodes) - len(kills)
    for column in ("cpu_s", "memory_mb"):
        assert (nodes[column] > 0).all()
        assert nodes[column].sum() == pytest.approx(measured.loc["run", column])


def test_nodes_may_catch_up_for_as_long_as_they_make_progress():
    async def wait_for(last_height):
        began_s = runtime().monotonic_s()

        async def heights(name):
            slow = min(last_height, int(runtime().monotonic_s() - began_s) // 20)
            return {"hub": slow if name == "delta" else 5}

        await Network(scenario(), SimpleNamespace(heights=heights), None, on_one_hub(scenario())[1]).catch_up()
        return runtime().monotonic_s() - began_s

    with simulated():
        assert [asyncio.run(wait_for(height)) for height in (5, 1)] == pytest.approx([100, 50], abs=1)
