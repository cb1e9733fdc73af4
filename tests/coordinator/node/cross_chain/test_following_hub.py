"""Regions in which only one validator has a seat on the hub, while nodes are killed.

The hub's validators are alpha, beta, gamma and delta. The first three also validate one region each. The other three
validators of every region are epsilon, zeta and eta, which follow the hub. No region has a quorum without two of them.
"""

from __future__ import annotations

import asyncio
import json
import re
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.consortium_harness import ASSET, HUB
from tests.coordinator.node.test_intervals import Market, running_market
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.slow

FOLLOWERS = ("epsilon", "zeta", "eta")
SEATS = {
    HUB: ("alpha", "beta", "gamma", "delta"),
    "north": ("alpha", *FOLLOWERS),
    "south": ("beta", *FOLLOWERS),
    "west": ("gamma", *FOLLOWERS),
}


@pytest.fixture
def market(tmp_path: Path) -> Iterator[Market]:
    organizations = (*SEATS[HUB], *FOLLOWERS)
    # A validator that restarts cannot join a running session. With one session per hour, all validators take part again
    # before the next fault.
    rules = {"session_intervals": 1}
    with running_market(tmp_path, "epsilon", rules, organizations=organizations, seats=SEATS) as running:
        yield running


@pytest.mark.heavy
def test_regions_couple_although_their_quorums_need_nodes_without_a_seat_on_the_hub(market: Market) -> None:
    """Run all stages on one consortium, because each continues where the previous one ended."""
    an_hour_from_offers_to_money(market)
    a_follower_is_killed_and_comes_back(market)
    a_region_continues_without_its_coordinator(market)
    followers_notice_a_stopped_hub(market)
    every_ledger_is_valid(market)


async def an_hour(market: Market) -> None:
    interval = await market.open_hour()
    await market.ended(interval)
    await market.scheduled(interval)


def check_optimum(market: Market) -> None:
    optimum = market.hours[-1][2]
    assert any(abs(reached - optimum) <= 1e-6 * optimum for reached in market.agreements())


def an_hour_from_offers_to_money(market: Market) -> None:
    consortium = market.consortium

    async def run() -> pb.ChainStatus | None:
        await an_hour(market)
        await consortium.rest(FOLLOWERS)
        return await consortium.status("zeta", HUB)

    found = asyncio.run(run())
    check_optimum(market)
    assert found is not None
    assert found.followed
    assert found.healthy
    assert not found.may_vote
    assert len(found.sources) == 2
    assert set(found.sources) <= set(SEATS[HUB])
    market.check_balances([market.hours[0][0]])
    shown = gridaccord("status", consortium.home("zeta")).out
    assert re.search(rf"{HUB} .* followed from \w+, \w+  healthy  protocol \d+\n +regions +north, south, west\n", shown)
    asked = gridaccord("prove", consortium.home("zeta"), "account", "alpha", ASSET, "--chain", HUB)
    assert f"chain {HUB}: alpha has no account in {ASSET}" in asked.err, "whoever follows a chain can read it"


def a_follower_is_killed_and_comes_back(market: Market) -> None:
    async def run() -> None:
        market.at = "zeta"
        interval = await market.open_hour()
        market.consortium.kill("epsilon")
        await market.ended(interval)
        await market.scheduled(interval)
        market.consortium.start("epsilon")
        await market.consortium.ready(["epsilon"])
        market.at = "epsilon"
        await market.ended(interval)

    asyncio.run(run())
    check_optimum(market)


def a_region_continues_without_its_coordinator(market: Market) -> None:
    """Only nodes without a seat on the hub are left to submit the region's proofs there."""
    consortium = market.consortium

    async def run() -> None:
        read = await consortium.status("epsilon", HUB)
        assert read is not None
        dead = next(name for name in read.sources if name != "delta")
        consortium.kill(dead)
        await an_hour(market)
        await consortium.rest(FOLLOWERS)
        for name in FOLLOWERS:
            found = await consortium.status(name, HUB)
            assert found is not None
            assert found.healthy
            assert dead not in found.sources
        consortium.start(dead)
        await consortium.ready([dead])

    asyncio.run(run())
    check_optimum(market)


def followers_notice_a_stopped_hub(market: Market) -> None:
    consortium = market.consortium

    async def unhealthy() -> bool:
        found = await consortium.status("epsilon", HUB)
        return found is not None and not found.healthy and not found.sources

    async def healthy() -> bool:
        found = await consortium.status("epsilon", HUB)
        return found is not None and found.healthy

    async def run() -> None:
        assert f'gridaccord_healthy{{chain="{HUB}"}} 1.0' in consortium.metrics("epsilon")
        assert f'gridaccord_sources{{chain="{HUB}"}} 2.0' in consortium.metrics("epsilon")
        consortium.kill(*SEATS[HUB])
        await consortium.until("the loss of the hub is noticed", unhealthy)
        for name in SEATS[HUB]:
            consortium.start(name)
        await consortium.until("the hub is followed again", healthy)

    asyncio.run(run())


def every_ledger_is_valid(market: Market) -> None:
    consortium = market.consortium
    market.check_balances([hour[0] for hour in market.hours])
    consortium.kill(*consortium.organizations, number=signal.SIGTERM)
    consortium.audit_all()
    for name in FOLLOWERS:
        assert not (consortium.home(name) / "chains" / HUB / "sign.guard").exists(), "a follower never signs on the hub"
        logged = [json.loads(line) for line in consortium.log(name).splitlines() if line.startswith("{")]
        assert not any(entry["level"] == "error" for entry in logged)
