"""Readings and audits go on while the next interval trades, and change no result."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

import gridaccord
from actors.regions.region_gateway import RegionGateway
from coordinator.node.network.node_calls import NodeCalls
from gridaccord.runs import audit_worker
from gridaccord.runs.run_folder import RunFolder
from gridaccord.verification import audits
from tests.gridaccord.runs.support import PATIENT, events, of_kind, scenario_file

pytestmark = pytest.mark.slow

BILL = ["interval", "resource", "version", "metered_mwh", "credit_micro"]


def bills(result: gridaccord.RunResult) -> list[tuple[object, ...]]:
    return sorted(tuple(row.values()) for row in result.tables["bills"].select(BILL).to_pylist())


@pytest.mark.heavy
def test_slow_readings_hold_up_no_market_and_survive_an_interruption(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scenario = scenario_file(tmp_path, intervals=3, organizations=1, devices={"meters": 40}, market=PATIENT)
    with monkeypatch.context() as patch:
        patch.setattr(RegionGateway, "can_overlap", lambda self: asyncio.sleep(0, False))
        expected = gridaccord.run(scenario, tmp_path / "in-turn", in_process=True)
    trade, deliver, save = RegionGateway.trade, RegionGateway.deliver, RunFolder.save_interval
    last_heights: dict[str, list[int]] = {"north": [], "south": []}

    async def noting(self, interval, *arguments):
        traded = await trade(self, interval, *arguments)
        last_heights[self.region].append(traded.height)
        return traded

    async def after_the_next_schedule(self, batches, from_height, offers_first):
        async with asyncio.timeout(120):
            while last_heights[self.region][-1] == from_height:
                await asyncio.sleep(0.05)
        return await deliver(self, batches, from_height, offers_first)

    def lose_the_second(self, number, *more):
        if number == 1:
            raise OSError("the disk has failed")
        save(self, number, *more)

    with monkeypatch.context() as patch:
        patch.setattr(RegionGateway, "trade", noting)
        patch.setattr(RegionGateway, "deliver", after_the_next_schedule)
        patch.setattr(RunFolder, "save_interval", lose_the_second)
        with pytest.raises(OSError, match="the disk has failed"):
            gridaccord.run(scenario, tmp_path / "run", in_process=True)

    result = gridaccord.run(scenario, tmp_path / "run", in_process=True, resume=True)
    assert result.verified
    assert bills(result) == bills(expected)
    assert result.prices.equals(expected.prices)
    assert not of_kind(events(result.folder), "refused_readings")
    assert [one["readings"] for one in of_kind(events(result.folder), "interval_ended")] == [80, 40, 40]
    assert not any(file.stat().st_size for file in result.folder.rglob("*-wal"))
    assert all(proof.blocks == proof.height for proof in result.verification.chains)


@pytest.mark.real_time
def test_audits_follow_the_chains_while_they_trade(tmp_path, monkeypatch):
    scenario = scenario_file(tmp_path, intervals=2, organizations=1, devices={"meters": 40}, market=PATIENT)
    modes, worker = [], audits._Worker
    monkeypatch.setattr(audits, "_Worker", lambda chains, mode: modes.append(mode) or worker(chains, mode))
    result = gridaccord.run(scenario, tmp_path / "run", in_process=True)
    assert result.verified
    assert modes[0] == audit_worker.FOLLOW
    assert all(proof.blocks == proof.height for proof in result.verification.chains)


@pytest.mark.heavy
def test_readings_leave_the_block_after_a_schedule_to_the_next_offers(tmp_path, monkeypatch):
    deliver, blocks_since = NodeCalls.deliver, []

    async def noting(self, batch, from_height):
        blocks_since.append(await self.last_height() - from_height)
        return await deliver(self, batch, from_height)

    monkeypatch.setattr(NodeCalls, "deliver", noting)
    scenario = scenario_file(tmp_path, intervals=4, devices={"meters": 40})
    assert gridaccord.run(scenario, tmp_path / "run", in_process=True).verified
    assert len(blocks_since) == 8
    assert min(blocks_since[:6]) >= 1
