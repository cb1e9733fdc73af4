"""A market by the clock keeps its times on chains that rest for a whole minute when they are idle."""

from __future__ import annotations

import asyncio
import datetime
import random
import time
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.interval.chain.region import OFFERS
from coordinator.interval.statements.schedules import Offers
from coordinator.interval.statements.topics import ALONE, Interval
from coordinator.ledger.storage.store import Store
from tests.coordinator.node.consortium_harness import HUB, REGIONS, WITHIN_S, Consortium
from tests.coordinator.node.small_market import curves_of, write_grid
from tests.coordinator.node.test_intervals import CREDIT, Market
from tests.coordinator.node.two_towns import TwoTowns
from tests.support.simulation import simulated

PACE = {"delay_ms": 500, "idle_ms": 60_000}
SET_UP_S, DURATION_S, CLOSURE_S = 60, 900, 900


@pytest.mark.heavy
@simulated()
def test_a_gate_closes_on_time_after_a_rest_and_the_regions_couple(tmp_path: Path) -> None:
    gate_s = int(time.time()) + SET_UP_S
    interval = Interval(gate_s + CLOSURE_S, DURATION_S)
    opens = datetime.datetime.fromtimestamp(interval.start_s, datetime.UTC).isoformat()
    times = {"opens": opens, "duration_s": DURATION_S, "gate_closure_s": CLOSURE_S}
    rules = write_grid(tmp_path) | times | {"collateral": 10**13}
    options = {"pace": PACE, "hub_pace": PACE, "epoch_length": 10_000}

    async def trade(market: Market) -> None:
        await market.consortium.ready()
        for name, curves in curves_of(tmp_path, random.Random(1)).items():
            await market.send(name, OFFERS, Offers(interval, tuple(sorted(curves.items()))).encode())
        await market.ended(interval)
        await market.scheduled(interval)

    with Consortium(tmp_path, limit=10**15, credit=CREDIT, intervals=rules, **options) as consortium:  # type: ignore[arg-type]
        market = Market(consortium, [], REGIONS)
        asyncio.run(asyncio.wait_for(trade(market), WITHIN_S))
    for name in REGIONS:
        scheduled = market.books(name).scheduled_topic
        assert scheduled is not None
        assert scheduled.attempt != ALONE
        times_s = block_times_s(consortium, name)
        assert min(at_s for at_s in times_s if at_s >= gate_s) < gate_s + 5
    for name in (HUB, *REGIONS):
        assert max(later - earlier for earlier, later in pairwise(block_times_s(consortium, name))) > 5, "it rested"


@pytest.mark.slow
@simulated()
def test_a_hub_rests_between_intervals_although_their_settlements_are_not_closed(tmp_path: Path) -> None:
    market = TwoTowns(tmp_path, duration_s=120)
    time.sleep(125)
    before = market.state("hub")
    assert hub_books(before).unclosed()
    time.sleep(60)
    assert market.gas_mw() == 60
    assert market.state("hub").header.height - before.header.height < 30, "the heartbeat alone would make 60 blocks"


def block_times_s(consortium: Consortium, chain: str) -> list[float]:
    with closing(Store.open(consortium.ledger("beta", chain), read_only=True)) as store:
        return [header.time_ms / 1000 for header in store.headers(1, 1_000)]
