"""With `cluster.network: simulated`, the scenario and its seed decide every count and time of a run."""

import asyncio
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections import Counter
from types import SimpleNamespace

import pytest

import gridaccord as ga
from actors.regions.region_gateway import RegionGateway
from actors.virtual_time.processes import PROCESS
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.envelope import SignedType, signed_bytes
from coordinator.market.errors import SolverError
from coordinator.node.hosting.execution import Execution
from coordinator.node.node import Node
from coordinator.node.setup.home import Home
from coordinator.runtime import runtime
from gridaccord.results.run_grid import open_run
from gridaccord.runs import driver
from gridaccord.runs.network import network_warnings
from tests.actors.cluster.ray_nodes import environment
from tests.gridaccord.runs.support import METERS, events, interrupt, of_kind, on_one_hub, scenario_file
from tests.gridaccord.support import ROOT, gridaccord
from tests.gridaccord.test_report import Shown, in_a_browser, opened
from tests.support.diagnostics import raised
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, Grid, Resource

pytestmark = pytest.mark.real_time  # The product simulates these runs, without the help that other tests get.
SIMULATED = {"network": "simulated"}
FAULTS = [
    {"kind": "partition", "organizations": ["alpha", "charlie"], "interval": 0, "seconds": 1},
    {"kind": "lying_meters", "share": 0.5, "interval": 0},
    {"kind": "byzantine", "validators": "delta", "interval": 1},
]


def small(folder, **keys):
    return scenario_file(folder, **{"intervals": 2, "organizations": 1, "batteries": [], "cluster": SIMULATED} | keys)


@pytest.fixture(scope="module")
def watched(tmp_path_factory):
    """A run with faults, the signatures that validators and the audit have checked, and the results of all blocks."""
    folder = tmp_path_factory.mktemp("simulated")
    scenario = small(folder, organizations=4, cluster=SIMULATED | {"delay_ms": 20}, faults=FAULTS)
    by_validators = Counter()
    by_audit = set()
    results = []
    verify = Ed25519Scheme.verify
    deliver = Execution.deliver

    def counted(scheme, key, message, signature):
        is_valid = verify(scheme, key, message, signature)
        if not runtime().is_simulated:
            by_audit.add((message, signature))
        elif is_valid and PROCESS.get(None) and "identity" not in sys._getframe(1).f_code.co_filename:
            by_validators[message, signature] += 1  # Certificates of connections are apart.
        return is_valid

    def delivered(execution, header):
        block, applied = deliver(execution, header)
        results.append(applied)
        return block, applied

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Ed25519Scheme, "verify", counted)
        patch.setattr(Execution, "deliver", delivered)
        patch.setattr(socket.socket, "bind", lambda *_: pytest.fail("the run has bound a port"))
        patch.setattr(subprocess.Popen, "_execute_child", lambda *_: pytest.fail("the run has started a process"))
        result = ga.run(scenario, folder / "run")
    assert result.verified
    return SimpleNamespace(
        scenario=scenario, result=result, by_validators=by_validators, by_audit=by_audit, results=results
    )


@pytest.mark.heavy
def test_another_process_that_is_often_stopped_gives_the_same_tables(watched, tmp_path):
    command = [sys.executable, "-m", "gridaccord.cli", "run", watched.scenario, "-o", tmp_path / "run", "--quiet"]
    with subprocess.Popen(command, cwd=ROOT, env=environment() | {"PYTHONHASHSEED": "7"}) as process:
        while process.poll() is None:
            for number, seconds in ((signal.SIGSTOP, 0.5), (signal.SIGCONT, 2)):
                process.send_signal(number)
                time.sleep(seconds)
    assert process.returncode == 0
    again = ga.read_tables(tmp_path / "run")
    assert {"performance", "messages", "blocks", "bills"} < again.keys()
    assert [name for name, table in watched.result.tables.items() if not table.equals(again[name])] == []


@pytest.mark.slow
def test_validators_check_a_signature_once_between_them_and_the_audit_checks_it_again(watched):
    assert set(watched.by_validators.values()) == {1}
    chain_ids = [chain.genesis.chain_id for chain in open_run(watched.result.folder).regions]
    prefixes = tuple(signed_bytes(chain_id, SignedType.READINGS, b"") for chain_id in chain_ids)
    of_meters = {claim for claim in watched.by_audit if claim[0].startswith(prefixes)}
    assert len(of_meters) > METERS
    assert of_meters <= watched.by_validators.keys()


@pytest.mark.slow
def test_the_results_name_the_organization_that_signed_contradicting_votes(watched):
    assert {proof.convicted for proof in watched.result.verification.chains} == {("delta",)}
    assert raised("validator-convicted", watched.result.diagnostics).subjects == ("delta",)
    assert "delta signed contradicting votes" in watched.result.report.read_text()


@pytest.fixture(scope="module")
def lagging(tmp_path_factory):
    """A run whose last node is cut off until trading ends. The saved power of both units is beyond their limits."""
    folder = tmp_path_factory.mktemp("lagging")
    units = (Resource("plant", "a", 0, 10, saved_mw=50), Resource("pump", "b", -5, 0, saved_mw=-20))
    grid = Grid("pair", 100.0, (Bus("a"), Bus("b", 30)), (Branch("1", "a", "b", 0.0, 0.1),), units)
    write_csv_folder(Case(grid, (), ()), folder / "case")
    faults = [
        {"kind": "partition", "organizations": ["delta"], "interval": 0},
        {"kind": "delay", "organizations": ["delta"], "interval": 0, "intervals": 2, "delay_ms": 1000},
    ]
    study = ga.Study(folder / "case", devices={"meters": 6}, cluster=SIMULATED, faults=faults)
    return study.run(output=folder / "run")


@pytest.mark.slow
def test_a_slow_node_gets_the_last_blocks_before_the_run_ends(lagging):
    assert lagging.verified
    assert lagging.verification.unchecked == ()


@pytest.mark.slow
def test_connections_carry_a_saved_power_beyond_the_limits_in_both_directions(lagging):
    bills = lagging.tables["bills"].to_pandas().set_index("resource")
    assert bills["metered_mwh"].to_dict() == pytest.approx({"unit-plant": 50, "unit-pump": -20, "load-b": -30})
    assert not bills["substituted"].any()


@pytest.mark.slow
def test_each_validator_executes_its_own_blocks(watched):
    assert max(Counter(applied.state.header.digest for applied in watched.results).values()) == 4
    assert len(set(map(id, watched.results))) == len(watched.results)


@pytest.mark.heavy
def test_results_say_that_computing_takes_no_time_and_have_no_rates(watched):
    performance = watched.result.tables["performance"].to_pandas()
    assert set(performance["network"]) == {"simulated"}
    assert performance[["transactions_per_s", "readings_per_s", "cpu_s", "memory_mb"]].isna().all(axis=None)
    assert performance["finality_median_s"][0] == pytest.approx(3 * 0.02, abs=1e-4)
    assert "computing takes no time" in gridaccord("report", watched.result.folder, "--json").json["notes"][-1]


@pytest.mark.slow
@in_a_browser
def test_the_page_says_so_too(watched, tmp_path):
    text, complaints = opened(watched.result.report, tmp_path)
    assert complaints == []
    assert 'id="performance-basis">The network was simulated' in text
    assert "performance/blocks" in Shown(text).figures
    assert "performance/transactions_per_s" not in Shown(text).figures


@pytest.mark.slow
def test_no_real_node_starts_with_the_keys_of_a_simulation(watched):
    with pytest.raises(ga.GridAccordError, match="expired"):
        Node(Home(watched.result.folder / "consortium/alpha"))


@pytest.mark.heavy
def test_an_interrupted_run_ends_with_the_bills_of_a_run_in_a_notebook(tmp_path):
    scenario = small(tmp_path, intervals=3)
    handler = signal.getsignal(signal.SIGTERM)
    interrupt(scenario, tmp_path / "resumed", in_interval=2)
    assert signal.getsignal(signal.SIGTERM) == handler
    resumed = ga.run(scenario, tmp_path / "resumed", resume=True)

    async def cell():
        return ga.run(scenario, tmp_path / "notebook")

    columns = ["interval", "resource", "credit_micro"]
    assert resumed.verified
    assert resumed.tables["bills"].select(columns) == asyncio.run(cell()).tables["bills"].select(columns)


@pytest.mark.heavy
def test_a_run_that_is_killed_in_its_first_virtual_second_keeps_its_clock_and_its_counts(tmp_path):
    class Copying(ga.RunListener):
        def event(self, kind, fields):
            if kind == "interval_ended" and fields["number"] == 0:
                shutil.copytree(tmp_path / "whole", tmp_path / "killed")

    scenario = small(tmp_path)
    ga.run(scenario, tmp_path / "whole", listener=Copying())
    resumed = ga.run(scenario, tmp_path / "killed", resume=True)
    assert resumed.verified
    times = [event["at"] for event in events(resumed.folder)]
    assert times == sorted(times)
    assert resumed.tables["performance"]["readings"][0].as_py() == 3 * METERS


@pytest.mark.heavy
def test_the_wait_for_a_bill_that_never_comes_is_no_trading(tmp_path):
    result = ga.run(small(tmp_path, faults=[FAULTS[1] | {"intervals": 2}]), tmp_path / "run")
    (waited,) = of_kind(events(result.folder), "bills_made")
    assert result.tables["performance"]["trading_s"][0].as_py() < 2 < waited["seconds"]


def test_a_delay_beyond_the_pace_gets_a_warning(tmp_path):
    file = small(tmp_path, organizations=4, cluster=SIMULATED | {"delay_ms": 300}, pace={"delay_ms": 300})
    (warning,) = network_warnings(*on_one_hub(ga.read_scenario(file)))
    assert raised("timeout-below-delay", [warning]).startswith("hub_pace.delay_ms is below cluster.delay_ms")


@pytest.mark.heavy(keep=["RegionAgent.submit"])
@pytest.mark.parametrize("first", ["RegionAgent.commit", "RegionAgent.submit"])
def test_a_run_ends_with_the_reason_why_its_nodes_cannot_clear(first, tmp_path, monkeypatch):
    def fail(*_, **__):
        raise SolverError("voltages have not settled")

    for step in (first, "suspended_schedule", "clear_alone"):
        monkeypatch.setattr(f"coordinator.interval.validator.region_party.{step}", fail)
    with pytest.raises(ga.GridAccordError, match=r"has no schedule for .* UTC: .*voltages have not settled"):
        ga.run(small(tmp_path, market={"step_s": 2}), tmp_path / "run")


@pytest.mark.slow
def test_an_interval_that_never_ends_is_an_error(tmp_path, monkeypatch):
    monkeypatch.setattr(driver, "_STUCK_BLOCKS", 0)
    monkeypatch.setattr(RegionGateway, "clear", lambda *_: asyncio.Event().wait())
    with pytest.raises(
        ga.GridAccordError,
        match="interval 0 has not ended after 12 simulated seconds, and waits for the chain of north, south; ",
    ):
        ga.run(small(tmp_path, market={"step_s": 5}), tmp_path / "run")


@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ({"faults": [{"kind": "kill_validators", "validators": "alpha", "interval": 0}]}, "(kill_validators)"),
        ({"faults": [FAULTS[1], {"kind": "kill_fleet", "region": "north", "interval": 0}]}, "`faults[1]` (kill_fleet)"),
        ({"cluster": SIMULATED | {"address": "auto"}}, "leave out `address`"),
        ({"cluster": SIMULATED | {"processes": 2}}, "leave out `processes`"),
        ({"hub_pace": {"heartbeat_ms": 0}}, "hub_pace.heartbeat_ms is 0"),
    ],
)
def test_what_needs_real_processes_or_real_time_is_refused_by_name(keys, named, tmp_path):
    ran = gridaccord("run", small(tmp_path, **keys), "-o", tmp_path / "run")
    assert (ran.code, len(ran.err.splitlines())) == (1, 1)
    assert named in ran.err
    assert not (tmp_path / "run").exists()
