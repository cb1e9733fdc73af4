"""A region with thousands of units fits its chain from protocol version 4 on. Earlier versions keep their limits."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.consensus.header import payload_digest
from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.extensions.day_ahead.books import FITTED_EVENT, PLAN, DayPlan
from coordinator.extensions.day_ahead.module import DAY_AHEAD
from coordinator.interval.chain.region import INTERVAL_REGION
from coordinator.interval.chain.region.sealing import SEALING
from coordinator.interval.statements.schedules import Offers
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.errors import InvalidBlock, InvalidTransaction, Rejected
from coordinator.ledger.formats.block import Block, encode_payload
from coordinator.ledger.formats.sizes import LARGE, MIB
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.view import Records
from coordinator.node.network import day_ahead_calls
from coordinator.node.network.day_ahead_calls import DayAheadRefused
from coordinator.node.setup import interval_genesis
from coordinator.node.transactions.mempool import Mempool
from coordinator.scheduling.model import Assets, Plan, UnitPlan
from gridaccord import read_scenario, run
from gridaccord.runs import day_ahead
from gridaccord.runs.consortium import with_patience
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.faults import Fault
from gridaccord_base.errors import ConfigurationError
from tests.coordinator.extensions.day_ahead.support import scenario_file
from tests.coordinator.extensions.day_ahead.test_region import STEAM, M, planning_region, register
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_region import FIRST, books, region, state
from tests.coordinator.ledger.support import Chain

HOURS = 24
DAY = Interval(3600, HOURS * 3600)


def units(count: int) -> Assets:
    return Assets(HOURS, 3600, tuple(replace(STEAM, name=f"unit-{number}") for number in range(count)))


@pytest.mark.heavy
def test_2000_units_are_planned_and_all_their_offers_are_fitted():
    assets = units(2000)
    resources = [{"name": unit.name, "bus": "1", "owner": "alice", "kind": "unit"} for unit in assets.units]
    sections = {**planning_region().sections, **region(operator="carol", resources=resources).sections}
    modules = (CORE, ESCROW_REGION, INTERVAL_REGION, SEALING, DAY_AHEAD)
    chain = IntervalChain(modules=modules, name="A", sections=sections)
    running = UnitPlan((True,) * HOURS, (6 * M,) * HOURS, (0,) * HOURS)
    content = DayPlan(DAY, assets, Plan((running,) * 2000), (0,) * HOURS).encode()
    assert len(content) > MIB
    assert register(chain, assets, DAY) == ""
    assert chain.block((PLAN, content), signer="carol")[0] == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    events = [event for event in chain.blocks[-1].applied.receipts[-1].events if event.kind == FITTED_EVENT]
    fitted = dict(curve for event in events for curve in Offers.decode(event.payload).curves)
    assert len(fitted) == 2000
    assert fitted == books(chain).offers(FIRST)


def test_version_3_refuses_over_1000_units():
    assert register(planning_region(3), units(1001), DAY) == "bad_model"


@pytest.mark.parametrize(("version", "code"), [(3, "malformed"), (4, "")])
def test_a_long_statement_needs_version_4(version, code):
    assert state(planning_region(version), Topic(FIRST, Step.GATE), bytes(983_041)) == code


def test_version_3_neither_queues_nor_stores_anything_long():
    chain = Chain(version=3)
    queue = Mempool(chain.chain_id, chain.scheme, chain.machine.kinds)
    with pytest.raises(InvalidTransaction, match="once its nodes have lifted it"):
        queue.add(chain.state, chain.transaction("alice", "transfer", bytes(MIB)))
    with pytest.raises(Rejected, match="at most 128 and 1048576"):
        Records(chain.state.view, b"any/").put(b"key", bytes(MIB + 1))


@pytest.mark.parametrize(("lengths", "reason"), [([MIB], "carries 1,048,576"), ([10**6] * 5, "at most 4194304")])
def test_version_3_neither_builds_nor_accepts_a_long_block(lengths, reason):
    chain = Chain(version=3)
    signed = [chain.transaction("alice", "transfer", bytes(size), ahead=place) for place, size in enumerate(lengths)]
    block, _ = chain.machine.build(chain.state, signed, chain.state.header.time_ms + 1)
    assert block.payload == encode_payload(signed[:-1])
    payload = encode_payload(signed)
    with pytest.raises(InvalidBlock, match=reason):
        chain.machine.apply(chain.state, Block(replace(block.header, payload_digest=payload_digest(payload)), payload))


@pytest.mark.parametrize(
    ("name", "limit", "reason"),
    [("ROWS_MAX", 2, "region east has 3 resources"), ("TIES_MAX", 2, "the regions have 3 tie-lines")],
)
def test_a_case_beyond_a_limit_gets_no_nodes(name, limit, reason, monkeypatch, tmp_path):
    monkeypatch.setattr(interval_genesis, name, limit)
    folder = RunFolder(tmp_path / "run")
    with pytest.raises(ConfigurationError, match=reason):
        prepare(read_scenario(scenario_file(tmp_path)), folder, resume=False)
    assert not folder.consortium.exists()


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("limit", "reason"),
    [
        (replace(LARGE, planned_assets=0), "units and stores, and may have 0"),
        (replace(LARGE, day_ahead_message_bytes=-9_900), "bytes, and a chain carries 100;"),
    ],
)
def test_a_plan_beyond_a_limit_ends_the_run_before_its_first_interval(limit, reason, monkeypatch, tmp_path):
    monkeypatch.setattr(day_ahead, "LARGE", limit)
    monkeypatch.setattr(day_ahead_calls, "LARGE", limit)
    with pytest.raises(DayAheadRefused, match=reason):
        run(scenario_file(tmp_path, organizations=["alpha"]), tmp_path / "run", in_process=True)
    assert "interval_opened" not in RunFolder(tmp_path / "run").events.read_text()


def test_only_the_default_timeouts_of_a_run_with_faults_grow_with_a_case(tmp_path):
    scenario = read_scenario(scenario_file(tmp_path))
    scenario = scenario.model_copy(update={"faults": (Fault(kind="byzantine", interval=0, validators="delta"),)})
    assert with_patience(scenario, 400).identity == scenario.identity
    patient = with_patience(scenario, 500)
    assert (patient.hub_pace.delay_ms, patient.market.absent_s) == (300, 55)
    assert (patient.pace.delay_ms, patient.market.step_s) == (200, 300), "the file states these"
