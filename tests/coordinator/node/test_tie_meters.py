"""Nodes pay by the meters of their tie-lines, also if a reading is corrected long after its interval."""

import asyncio

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import unpaid_micro
from coordinator.interval.chain.sheets.books import find_entry
from coordinator.interval.metering.witness import Witness
from coordinator.market.fixed_point import PRICE_BITS
from tests.coordinator.node.consortium_harness import ASSET, HUB, ORGANIZATIONS, Consortium
from tests.coordinator.node.small_market import cut_grid, small_hours, write_grid
from tests.coordinator.node.test_intervals import CREDIT, Market
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

FLOW_WH = 200_000
"""This much goes once round the ring, so no region has any net export."""


class Ring:
    """The small market with a meter at each end of each tie-line."""

    def __init__(self, market, public):
        self.market = market
        self.first = market.day[0][0]
        self.ends = {
            tie: [int(public.boundary_region[bus]) for bus in buses]
            for tie, *buses in zip(public.tie_names, public.tie_from, public.tie_to, strict=True)
        }

    def meters(self, tie):
        registers = zip(self.ends[tie], ("withdrawn", "injected"), strict=True)
        return [(self.market.names[number], f"{tie}.{register}") for number, register in registers]

    async def trade(self, count):
        for _ in range(count):
            interval = await self.market.open_hour()
            await self.market.ended(interval)
            await self.market.scheduled(interval)
        await self.market.consortium.rest()

    async def show(self, tie, flow_wh, version):
        for region, name in self.meters(tie):
            await self.market.read(region, name, self.first, flow_wh, version)

    def entry(self, number):
        return find_entry(HubIntervals.of(self.market.consortium.state("beta", HUB).view), self.first, number)

    async def wait_for(self, tie, flow_wh):
        async def is_on_sheet():
            declared = (self.entry(number).declaration for number in self.ends[tie])
            return [one and dict(one.imports_wh).get(tie) for one in declared] == [-flow_wh, flow_wh]

        await self.market.consortium.until(f"the sheet has {flow_wh} Wh at {tie}", is_on_sheet, 30)
        await self.market.consortium.rest()

    def exports_wh(self, tie):
        dues = (self.entry(number).result.due() for number in self.ends[tie])
        return [due.scheduled_wh + due.deviation_wh for due in dues]

    def received_micro(self, number):
        """Return all that a region has received on the hub, or is owed there."""
        state = self.market.consortium.state("beta", HUB)
        books = HubIntervals.of(state.view)
        name = self.market.names[number]
        return hub_books(state).position(name, ASSET) + books.escrow.claim(name, ASSET) + unpaid_micro(books, number)


async def correct_old_readings(ring):
    market = ring.market
    for tie in ring.ends:
        for region, name in ring.meters(tie):
            await market.register_meter(region, name)
    await ring.trade(1)
    for tie in ring.ends:
        await ring.show(tie, FLOW_WH, 0)
    for tie in ring.ends:
        await ring.wait_for(tie, FLOW_WH)
    await ring.trade(len(market.day) - 1)
    assert ring.exports_wh(tie) == [0, 0]

    for version in (1, 2):
        exporter, importer = ring.ends[tie]
        before_micro = [ring.received_micro(number) for number in (exporter, importer)]
        await ring.show(tie, FLOW_WH + 1000 * version, version)
        if version == 2:
            market.consortium.restart(*ORGANIZATIONS)
            await market.consortium.ready()
        await ring.wait_for(tie, FLOW_WH + 1000 * version)
        assert ring.exports_wh(tie) == [1000 * version, -1000 * version]
        kwh_micro = (ring.entry(exporter).result.due().price >> PRICE_BITS) / 1000
        paid_micro = [ring.received_micro(one) - then for one, then in zip(ring.ends[tie], before_micro, strict=True)]
        assert paid_micro == pytest.approx([kwh_micro, -kwh_micro], abs=5)


@pytest.mark.heavy
def test_a_late_correction_at_a_tie_line_changes_the_payment(tmp_path, monkeypatch):
    witnessed = set()
    on_ties = Witness.on_ties

    def note_ties(witness, interval, rows):
        witnessed.update(abs(row.energy_wh) for row in rows)
        on_ties(witness, interval, rows)

    monkeypatch.setattr(Witness, "on_ties", note_ties)
    intervals = write_grid(tmp_path) | {"stepper": "alpha", "collateral": 10**13, "tie_meters": {"patience_s": 5}}
    names, hours = small_hours(tmp_path, 0, 7)
    late = {"late_limit_s": str(10**9)}
    with simulated(), Consortium(tmp_path, limit=10**15, credit=CREDIT, intervals=intervals, parameters=late) as nodes:
        asyncio.run(nodes.ready())
        asyncio.run(correct_old_readings(Ring(Market(nodes, hours, names), cut_grid(tmp_path).interconnection)))
        assert "bills do not fit" in nodes.log("beta"), "the regions have billed their schedules"
    assert witnessed == {FLOW_WH, FLOW_WH + 1000, FLOW_WH + 2000}
