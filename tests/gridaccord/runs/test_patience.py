"""A run without faults has the bills of the simulated network, however slow its machines are, or says why it has not.

The quick tests give a scenario for the real network to the simulated clock, so its chains have the real defaults.
"""

import asyncio
import os
import signal
import sys
import time
from pathlib import Path

import pytest

import gridaccord as ga
from actors.backends.local_backend import LocalBackend
from actors.regions.region_gateway import RegionGateway
from actors.validators.running_node import RunningNode
from benchmarks.interruptions import differences
from coordinator.market.errors import SolverError
from gridaccord.runs import driver
from tests.actors.cluster.ray_nodes import descendants, end, wait
from tests.gridaccord.runs.shire import shire_file
from tests.gridaccord.runs.support import WITHIN_S, events, of_kind, scenario_file, start_run
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
STRICT = {"strict": True, "accept": ["too-few-validators"]}


def run_shire(folder, *, resume=False, listener=None, **keys):
    return ga.run(shire_file(folder, **keys), folder, in_process=True, resume=resume, listener=listener)


@pytest.fixture(scope="module")
def simulated(tmp_path_factory):
    return run_shire(tmp_path_factory.mktemp("shire") / "run", cluster={"network": "simulated"})


def delay(monkeypatch, method, region, seconds):
    """Let a region's gateway pause before each call of a method."""
    usual = getattr(RegionGateway, method)

    async def late(gateway, *arguments):
        await asyncio.sleep(seconds * (gateway.region == region))
        return await usual(gateway, *arguments)

    monkeypatch.setattr(RegionGateway, method, late)


def lose(monkeypatch, organization, region, method, call=1):
    """Stop the node of an organization for good, as a region's gateway calls a method for the `call`-th time."""
    start, usual, backends, calls = LocalBackend.start, getattr(RegionGateway, method), [], []

    async def started(backend, *arguments):
        backends.append(backend)
        return await start(backend, *arguments)

    async def losing(gateway, *arguments):
        calls.append(gateway.region)
        if gateway.region == region and calls.count(region) == call:
            await backends[0]._nodes.pop((organization, 0)).close()
        return await usual(gateway, *arguments)

    monkeypatch.setattr(LocalBackend, "start", started)
    monkeypatch.setattr(RegionGateway, method, losing)


def seconds_of(folder):
    (ready,), (ended,) = (of_kind(events(folder), kind) for kind in ("chains_ready", "run_ended"))
    return ready["seconds"], ended["seconds"]


def test_pauses_of_a_minute_or_more_change_no_bill(simulated, tmp_path, monkeypatch):
    delay(monkeypatch, "_submit_offers", "street", 70)  # The parent waits for a curve.
    delay(monkeypatch, "_submit", "north", 60)  # The region waits for sealed offers, and the hub for the region.
    delay(monkeypatch, "deliver", "south", 150)  # The driver waits for readings and bills.
    result = run_shire(tmp_path / "run", **STRICT)
    assert seconds_of(result.folder)[1] > 2 * (70 + 60) + 150
    assert result.verified
    assert result.verification.unchecked == simulated.verification.unchecked
    assert differences(simulated.folder, result.folder) == []


@pytest.mark.heavy
def test_a_run_waits_for_no_empty_block_even_if_its_contracts_need_several_blocks(tmp_path, monkeypatch):
    monkeypatch.setattr("coordinator.node.setup.interval_genesis._PAYMENTS", 1)
    terms = {"payer": "alpha", "payee": "bravo", "resources": ["unit-G"], "covers_percent": 10}
    terms |= {"begins": "2035-01-01T00:00:00+00:00", "ends": "2036-01-01T00:00:00+00:00"}
    contracts = [terms | {"name": f"fee {fee}", "formula": f"{fee}"} for fee in range(1, 9)]
    file = scenario_file(tmp_path, intervals=1, pace={}, contracts=contracts)
    result = ga.run(file, tmp_path / "run", in_process=True)
    assert seconds_of(result.folder)[1] < 5, "a heartbeat takes 15 s"
    assert result.verified
    assert result.tables["contracts"].num_rows == len(contracts)


@pytest.mark.heavy(keep=["late1"])
@pytest.mark.parametrize("late", [("alpha", "bravo"), ("charlie", "delta")])
def test_nodes_that_start_late_wait_for_no_timeout(late, tmp_path, monkeypatch):
    usual = RunningNode.serve

    async def serve(node):
        await asyncio.sleep(3 * (node._home.settings.organization in late))
        await usual(node)

    monkeypatch.setattr(RunningNode, "serve", serve)
    result = ga.run(scenario_file(tmp_path, intervals=1, pace={}), tmp_path / "run", in_process=True)
    assert 3 < seconds_of(result.folder)[1] < 12, "a view without a block takes 19 s"


@pytest.mark.heavy
def test_a_feeder_that_misses_a_stated_deadline_fails_a_strict_run(tmp_path, monkeypatch):
    delay(monkeypatch, "_submit_offers", "hamlet", 20)
    with pytest.raises(ga.StrictError) as error:
        run_shire(tmp_path / "run", market={"step_s": 15}, **STRICT)
    problem = raised("feeder-left-out", error.value.result.diagnostics)
    assert problem.startswith("the feeder hamlet was left out, first in interval 0")


@pytest.mark.heavy
def test_a_region_that_misses_a_stated_deadline_fails_the_run(tmp_path, monkeypatch):
    delay(monkeypatch, "_submit_offers", "west", 60)
    file = scenario_file(tmp_path, intervals=1, west=True, organizations=1, market={"step_s": 2})
    ran = gridaccord("run", file, "-o", tmp_path / "run", "--in-process")
    assert ran.code
    assert "region west: it cleared its own market, and no fault" in " ".join((ran.out + ran.err).split())


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("method", "call"), [("_submit_offers", 1), ("_submit_offers", 2), ("deliver", 1), ("billed", 1), ("letters", 1)]
)
def test_a_run_goes_on_without_a_lost_feeder_and_its_street(method, call, simulated, tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        lose(patch, "village-operator", "village", method, call)
        result = run_shire(tmp_path / "run")
    assert len(of_kind(events(result.folder), "interval_ended")) == 2
    assert result.verified, [*result.verification.failures]
    assert "the intervals and bills that the lost feeder village lacks (1)" in result.verification.unchecked
    village, street = (one for one in result.diagnostics if one.code == "feeder-left-out")
    assert "without the feeder village, because its chain makes no progress" in village
    assert "--resume" in village
    assert "without the feeder street, because its parent village is lost" in street
    assert result.dispatch["biogas"].tolist() == simulated.dispatch["biogas"].tolist()
    if call == 1:
        assert run_shire(tmp_path / "run", resume=True).verified


@pytest.mark.heavy
def test_a_lost_feeder_stays_out_of_a_resumed_run(simulated, tmp_path, monkeypatch):
    class Interrupting(ga.RunListener):
        def event(self, kind, fields):
            if kind == "interval_ended":
                signal.raise_signal(signal.SIGTERM)

    with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):
        lose(patch, "hamlet-operator", "hamlet", "_submit_offers")
        run_shire(tmp_path / "run", listener=Interrupting(), overlap=False)
    result = run_shire(tmp_path / "run", resume=True)
    assert result.verified, [*result.verification.failures]
    assert result.dispatch["wind"].tolist() == simulated.dispatch["wind"].tolist()
    assert "biogas" not in result.dispatch
    assert raised("feeder-left-out", result.diagnostics)


@pytest.mark.heavy
def test_a_lost_validator_delays_a_run_only_once_even_over_several_epochs(tmp_path, monkeypatch):
    lose(monkeypatch, "delta", "south", "_submit_offers")
    result = ga.run(scenario_file(tmp_path, intervals=4, pace={}, epoch_length=20), tmp_path / "run", in_process=True)
    assert result.verified
    assert max(chain.height for chain in result.verification.chains) > 2 * 20
    traded_s = of_kind(events(result.folder), "interval_ended")[-1]["elapsed_s"]
    assert 50 < traded_s < 70, "a leader is skipped after 50 s of silence, and a turn takes 19 s"


def test_a_lost_region_ends_the_run_with_its_name(tmp_path, monkeypatch):
    lose(monkeypatch, "bravo", "south", "_submit_offers")
    file = scenario_file(tmp_path, intervals=1, committee=1, pace={})
    with pytest.raises(ga.GridAccordError, match=r"^chain south makes no progress; .* continue with --resume"):
        ga.run(file, tmp_path / "run", in_process=True)


def test_a_feeder_that_hangs_ends_the_run_with_its_name(tmp_path, monkeypatch):
    monkeypatch.setattr(driver, "_STUCK_BLOCKS", 5)
    delay(monkeypatch, "_submit_offers", "street", 10**6)
    with pytest.raises(ga.GridAccordError, match=r"interval 0 has not ended .* waits for the chain of street; "):
        run_shire(tmp_path / "run")


def test_a_region_that_cannot_clear_does_not_wait_for_a_deadline(tmp_path, monkeypatch):
    def fail(*_, **__):
        raise SolverError("voltages have not settled")

    monkeypatch.setattr("coordinator.interval.validator.region_party.RegionAgent.submit", fail)
    with pytest.raises(ga.GridAccordError, match=r"has no schedule for .* UTC: .*voltages have not settled"):
        ga.run(scenario_file(tmp_path, intervals=1, organizations=1), tmp_path / "run", in_process=True)


def with_a_sliver_of_a_core(processes, is_trading):
    while is_trading():
        send(processes, signal.SIGSTOP)
        time.sleep(0.48)
        send(processes, signal.SIGCONT)
        time.sleep(0.02)


def with_a_paused_process(processes, _):
    send(processes[:1], signal.SIGSTOP)
    time.sleep(60)
    send(processes[:1], signal.SIGCONT)


def runs_nodes(process, folder):
    return any(file.resolve().parent == folder / "logs" for file in Path(f"/proc/{process}/fd").glob("*"))


def send(processes, number):
    for process in processes:
        os.kill(process, number)


@pytest.mark.processes
@pytest.mark.skipif(sys.platform != "linux", reason="finds the processes of a run in /proc")
@pytest.mark.parametrize(("disturb", "actors"), [(with_a_sliver_of_a_core, 1), (with_a_paused_process, 2)])
def test_a_slow_run_on_ray_has_the_bills_of_the_simulated_network(disturb, actors, tmp_path):
    """Thirteen nodes share 4 % of a core, or half of them stop for a minute."""
    keys, folder = {"committee": 4, "feeder_committee": 1, "organizations": 10}, tmp_path / "run"
    whole = run_shire(tmp_path / "whole", cluster={"network": "simulated"}, **keys)
    file = shire_file(folder, cluster={"actors": actors}, **keys)
    process = start_run(file, folder, "--strict", "--accept", "too-few-validators")
    try:
        wait(lambda: of_kind(events(folder), "chains_ready") or process.poll() is not None, "the nodes", WITHIN_S)
        nodes = [one for one in descendants(process.pid) if runs_nodes(one, folder)]
        assert len(nodes) == actors
        disturb(nodes, lambda: process.poll() is None and not of_kind(events(folder), "bills_made"))
        assert process.wait(WITHIN_S) == 0, folder.with_suffix(".err").read_text()
    finally:
        for one in (*descendants(process.pid), process.pid) if process.poll() is None else ():
            end(one)
    assert seconds_of(folder)[1] > 60
    assert differences(whole.folder, folder) == []
