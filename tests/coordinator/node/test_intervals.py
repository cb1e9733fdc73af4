"""Market intervals on nodes, from offers to money: RTS-GMLC in three regions, while nodes are killed."""

from __future__ import annotations

import asyncio
import csv
import json
import signal
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.interval.chain.exchange_before_v10 import Exchanges
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import OFFERS, TARGET, Paid, RegionIntervals
from coordinator.interval.chain.region.recovery import RECOVERED_EVENT
from coordinator.interval.statements.schedules import Offers, credit
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.column import Column, sign_column
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.ledger.storage.keys import load_key
from coordinator.market.fixed_point import divide_half_even
from protos.gridaccord.v1 import ledger_pb2 as ledger_pb
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.interval.test_intervals import DAY, Hour, rts_day
from tests.coordinator.node.consortium_harness import ASSET, HUB, ORGANIZATIONS, OWNED, REGIONS, Consortium
from tests.coordinator.node.readings.test_readings import meter
from tests.coordinator.node.statements import agreements, executed_transactions
from tests.support.simulation import simulated
from topology.case_files import read_case

pytestmark = pytest.mark.slow

HOURS = 4
WITHIN_S = 600.0
CREDIT = 10**15
AREAS = {"1": "north", "2": "south", "3": "west"}


@dataclass
class Market:
    """A consortium that couples its regions, and the hours of the day that have offers so far."""

    consortium: Consortium
    day: list[Hour]
    names: tuple[str, ...]
    hours: list[Hour] = field(default_factory=list)
    at: str = "beta"
    """The default node whose ledgers are read. It has all chains."""

    async def send(self, chain: str, kind: str, content: bytes) -> None:
        """Submit a transaction of alpha, and wait until it has succeeded."""
        genesis = self.consortium.genesis[chain]
        signer = load_key(self.consortium.home("alpha") / "keys" / "participant.key")
        at = next(name for name in self.consortium.seats[chain] if not self.consortium.has_ended(name))
        async with self.consortium.client(at) as client:
            known = await client.call(
                "GetParticipant", pb.ParticipantRequest(chain_id=genesis.chain_id, participant="alpha")
            )
            body = Transaction("alpha", known.next_sequence, known.height + 10**6, kind, content)
            encoded = sign_transaction(signer, genesis.chain_id, body).encoded
            request = pb.SubmitRequest(chain_id=genesis.chain_id, transaction=encoded, wait=True)
            reply = await client.call("Submit", request, WITHIN_S)
            assert not reply.code, f"{chain} {kind}: {reply.code} {reply.detail}"

    async def open_hour(self) -> Interval:
        """Submit the offers of the next hour, and close the gates."""
        interval, regions, _ = hour = self.day[len(self.hours)]
        self.hours.append(hour)
        for name, offered in zip(self.names, regions, strict=True):
            curves = sorted(((key, curve) for key, (_, curve) in offered.items()), key=lambda item: item[0].encode())
            await self.send(name, OFFERS, Offers(interval, tuple(curves)).encode())
        for name in REGIONS:
            await self.send(name, TARGET, interval.encode())
        return interval

    def books(self, region: str, at: str = "") -> RegionIntervals:
        """Return a region's intervals from a node's ledger."""
        return RegionIntervals.of(self.consortium.state(at or self.at, region).view)

    async def register_meter(self, region: str, name: str) -> None:
        """Register a meter of alpha."""
        claim = KeyClaim(Holder.DEVICE, name, "alpha", "alpha")
        possession = prove_possession(meter(name), self.consortium.genesis[region].chain_id, claim)
        content = ledger_pb.NewDevice(
            device=name, account="alpha", public_key=meter(name).public_key, possession=possession
        )
        await self.send(region, "register_device", content.SerializeToString())

    async def read(self, region: str, name: str, interval: Interval, energy_wh: int, version: int = 0) -> None:
        """Submit the meter's registers at both ends of an interval."""
        chain_id, length = self.consortium.genesis[region].chain_id, interval.duration_s
        clocks = (interval.start_s * 1000, interval.end_s * 1000)
        column = Column(name, interval.start_s - length, length, version, clocks, (10**6, 10**6 + energy_wh))
        batch = MeterBatch(bytes(16), (sign_column(meter(name), chain_id, column),))
        async with self.consortium.client("gamma") as client:
            reply = await client.submit_readings(chain_id, batch)
        assert not reply.code, f"{reply.code}: {reply.detail}"

    def check_balances(self, intervals: list[Interval], at: str = "") -> None:
        """Check that balances follow from bills, nettings and the recovery of the neutral account's deficits."""
        hub = hub_books(self.consortium.state(at or self.at, HUB))
        for region in REGIONS:
            books = self.books(region, at)
            credited = sum(one.credited for interval in intervals for one in books.positions(interval).values())
            held = self.consortium.balance(at or self.at, region, "alpha")
            neutral = self.consortium.balance(at or self.at, region, "neutral")
            assert held == OWNED + credited - books.owed("alpha") - self._recovered(at or self.at, region)
            assert neutral == hub.position(region, ASSET) - (held - OWNED)

    def _recovered(self, at: str, region: str) -> int:
        """Return how much owners paid for deficits of the neutral account."""
        receipts = (receipt for _, receipt in executed_transactions(self.consortium.ledger(at, region)))
        events = (event for receipt in receipts for event in receipt.events if event.kind == RECOVERED_EVENT)
        return sum(Paid.decode(event.payload).amount for event in events)

    async def ended(self, interval: Interval, at: str = "") -> None:
        """Wait until a node knows that the hub has ended the interval."""

        async def is_over() -> bool:
            last = HubIntervals.of(self.consortium.state(at or self.at, HUB).view).last
            return last is not None and last >= interval

        await self.consortium.until(f"the hub ends {interval}", is_over, WITHIN_S)

    async def scheduled(self, interval: Interval, at: str = "") -> None:
        """Wait until every region has a schedule."""

        async def everywhere() -> bool:
            views = [self.consortium.state(at or self.at, name).view for name in REGIONS]
            return all(RegionIntervals.of(view).positions(interval) for view in views)

        await self.consortium.until(f"schedules of {interval}", everywhere, WITHIN_S)

    def agreements(self, at: str = "") -> list[int]:
        """Return the objectives that a quorum of hub validators agreed on, in micro-units per hour."""
        agreed = agreements(self.consortium.ledger(at or self.at, HUB))
        return sorted(agreement.objective_micro_per_h for agreement in agreed.values())


@contextmanager
def running_market(
    folder: Path, at: str = "beta", rules: Mapping[str, Any] | None = None, **options: Any
) -> Iterator[Market]:
    """Simulate the three areas of RTS-GMLC as regions. `rules` adds interval settings, `options` others."""
    case = read_case(DAY)
    with (folder / "regions.csv").open("w", encoding="utf-8") as stream:
        writer = csv.writer(stream)
        writer.writerow(["bus", "region"])
        writer.writerows([bus.id, AREAS[bus.area]] for bus in case.grid.buses)
    cut, day = rts_day(HOURS)
    intervals = {
        "grid": str(DAY),
        "regions": "regions.csv",
        "opens": "2020-01-27T00:00:00+00:00",
        "stepper": "alpha",
        "collateral": 10**13,
        "step_s": 15,
        "tie_meters": {"patience_s": 5},
        **(rules or {}),
    }
    names = tuple(AREAS[name] for name in cut.interconnection.region_names)
    late = {"late_limit_s": str(10**9)}
    with (
        simulated(),
        Consortium(folder, limit=10**15, credit=CREDIT, intervals=intervals, parameters=late, **options) as consortium,
    ):
        asyncio.run(consortium.ready())
        yield Market(consortium, day, names, at=at)


@pytest.fixture(params=[9, 10], ids=["without sheets", "on sheets"])
def market(tmp_path: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Market]:
    monkeypatch.setattr("coordinator.node.setup.consortium.NEWEST_VERSION", request.param)
    with running_market(tmp_path) as running:
        yield running


@pytest.mark.heavy
def test_intervals_with_a_late_meter_and_killed_nodes(market: Market) -> None:
    """Run all stages on one consortium, because each continues where the previous one ended."""
    an_hour_from_offers_to_money(market)
    a_late_meter_corrects_the_bill(market)
    if HubIntervals.of(market.consortium.state("beta", HUB).view).sheets_from_s is None:
        metered_exchange_is_settled_between_regions(market)  # `test_tie_meters` has this for sheets.
    an_interval_ends_although_a_node_is_killed(market)
    the_next_interval_ends_after_all_nodes_were_killed(market)


def an_hour_from_offers_to_money(market: Market) -> None:
    async def run() -> None:
        interval = await market.open_hour()
        await market.ended(interval)
        await market.scheduled(interval)
        await market.consortium.rest()

    asyncio.run(run())
    optimum = market.hours[0][2]
    assert 'gridaccord_regions_absent{chain="center"} 0.0' in market.consortium.metrics("alpha")
    assert any(abs(reached - optimum) <= 1e-6 * optimum for reached in market.agreements())


def a_late_meter_corrects_the_bill(market: Market) -> None:
    load, energy_wh = "load-101", 91_000_000
    hour = market.hours[0][0]

    async def run() -> None:
        await market.register_meter("north", f"{load}.withdrawn")
        await market.read("north", f"{load}.withdrawn", hour, energy_wh)
        await market.consortium.until("the meter is billed", billed, WITHIN_S)

    async def billed() -> bool:
        position = market.books("north").position(hour, load)
        return position is not None and position.version > 0 and not position.substituted

    asyncio.run(run())
    position = market.books("north").position(hour, load)
    assert position is not None
    assert (position.metered_wh, position.version) == (-energy_wh, 2)
    assert position.credited == credit(position.power_w, position.price, -energy_wh, hour.duration_s, 0)
    market.check_balances([hour])


def metered_exchange_is_settled_between_regions(market: Market) -> None:
    """Only one tie-line has meters."""
    public, hour, energy_wh = rts_day(HOURS)[0].interconnection, market.hours[0][0], 50_000_000
    near, far = (market.names[int(public.boundary_region[end[0]])] for end in (public.tie_from, public.tie_to))
    meters = [(near, f"tie-{public.tie_ids[0]}.withdrawn"), (far, f"tie-{public.tie_ids[0]}.injected")]
    waiting = Exchanges.of(market.consortium.state("beta", HUB).view).find(hour)
    assert waiting is not None
    tie = waiting.ties[0]
    before = [hub_books(market.consortium.state("beta", HUB)).position(region, ASSET) for region, _ in meters]

    async def run() -> None:
        for region, name in meters:
            await market.register_meter(region, name)
            await market.read(region, name, hour, energy_wh)
        await market.consortium.until("metered exchange is settled", settled, WITHIN_S)
        await market.consortium.rest()

    async def settled() -> bool:
        return Exchanges.of(market.consortium.state("beta", HUB).view).find(hour) is None

    asyncio.run(run())
    amount = divide_half_even((energy_wh * 3600 - tie.power_w * hour.duration_s) * tie.price, 3600 * 10**6 << 20)
    after = [hub_books(market.consortium.state("beta", HUB)).position(region, ASSET) for region, _ in meters]
    assert [now - then for now, then in zip(after, before, strict=True)] == [amount, -amount]
    market.check_balances([hour])


def an_interval_ends_although_a_node_is_killed(market: Market) -> None:
    async def run() -> None:
        interval = await market.open_hour()
        market.consortium.kill("gamma")
        await market.ended(interval)
        await market.scheduled(interval)
        market.consortium.start("gamma")
        await market.consortium.ready()

    asyncio.run(run())


def the_next_interval_ends_after_all_nodes_were_killed(market: Market) -> None:
    async def run() -> None:
        market.consortium.restart(*ORGANIZATIONS)
        await market.consortium.ready()
        interval = await market.open_hour()
        await market.ended(interval)
        await market.scheduled(interval)
        interval = await market.open_hour()
        await market.ended(interval)
        await market.scheduled(interval)
        await market.consortium.rest()

    asyncio.run(run())
    optimum = market.hours[-1][2]
    assert any(abs(reached - optimum) <= 1e-6 * optimum for reached in market.agreements())
    market.consortium.kill(*ORGANIZATIONS, number=signal.SIGTERM)
    market.consortium.audit_all()
    logged = [json.loads(line) for line in market.consortium.log("alpha").splitlines() if line.startswith("{")]
    assert not any(entry["level"] == "error" for entry in logged)
    market.check_balances([hour[0] for hour in market.hours])
