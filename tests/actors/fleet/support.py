"""A small fleet, and a region's chain in memory that sends orders to it."""

from __future__ import annotations

from dataclasses import asdict, replace
from functools import cache

from actors.fleet.fleet import Fleet
from actors.fleet.orders import DispatchOrder, make_order
from actors.fleet.plan import FleetPlan, Limits, PlannedResource, PlannedStore
from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.interval.chain.region import DISPATCH_EVENT, INTERVAL_REGION, OFFERS, RegionIntervals
from coordinator.interval.statements.schedules import Curve, Schedule, Scheduled
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.machine.handlers import CORE
from coordinator.market.offers import Step as OfferStep
from tests.coordinator.interval.interval_chain import CREDIT, IntervalChain, event_proof
from tests.coordinator.ledger.support import MILLION

HOURS = 6
BATTERY = PlannedStore("battery", (Limits(4 * MILLION, 5 * MILLION),), 12 * MILLION, 3 * MILLION)
PRICES = tuple(price * MILLION for price in (20, 35, 10, 50, 40, 30))


def plan(duration_s: int = 3600, households: int = 40, **changes: object) -> FleetPlan:
    """Return a plan with a unit, a battery, a load of three households, and a flexible load of many households."""
    intervals = tuple(Interval(duration_s * (n + 1), duration_s) for n in range(HOURS))
    unit = Curve(1_000_003, (OfferStep(5 * MILLION, 30 * MILLION), OfferStep(5 * MILLION, 50 * MILLION)))
    load = Curve(-8_000_001, (OfferStep(400_000, 60 * MILLION),))
    resources = (
        PlannedResource("unit-1", (unit,) * HOURS, True),
        PlannedResource("load-1", (load,) * HOURS, False, households),
        PlannedResource("load-2", (Curve(-700_017, ()),) * HOURS, False, 3),
    )
    made = FleetPlan("A", "alice", 7, intervals, resources, (BATTERY,), {BATTERY.name: PRICES})
    return replace(made, **changes)  # type: ignore[arg-type]


class Region:
    """A region's chain with the resources of a plan, which all belong to alice."""

    def __init__(self, made: FleetPlan, name: str = "A", connection_limits=None) -> None:
        escrow = {"region": name, "hub_chain_id": "11" * 32, "hub_epoch_length": 10, "hub_validators": ["22" * 32]}
        resources = [{"name": entry.name, "bus": "1", "owner": "alice", "kind": "load"} for entry in made.entries]
        section: dict[str, object] = {
            "asset": "EUR",
            "topology": "00" * 32,
            "stepper": "carol",
            "opens_s": made.intervals[0].start_s,
            "duration_s": made.duration_s,
            "gate_closure_s": 0,
            "billing_delay_s": 1800,
            "horizon": HOURS,
            "imbalance_spread": 0,
            "resources": resources,
            **({"connection_limits": asdict(connection_limits)} if connection_limits else {}),
        }
        sections = {"escrow_region": {**escrow, "limits": {"EUR": CREDIT}}, "interval_region": section}
        modules = (CORE, ESCROW_REGION, INTERVAL_REGION)
        self.chain = IntervalChain(real=True, modules=modules, name=name, sections=sections)

    def schedule(
        self, fleets: list[Fleet], powers_w: dict[str, int], price: int = 0, reactive_var=None
    ) -> DispatchOrder:
        """Schedule the next interval and return the order to all fleets.

        Resources without a power here get their fixed one.
        """
        interval = fleets[0].next_interval
        assert interval is not None
        for fleet in fleets:
            assert self.chain.block((OFFERS, fleet.offers(interval).encode()), signer="alice") == [""]
        self.state(Topic(interval, Step.GATE), b"")
        offered = RegionIntervals.of(self.chain.state.view).offers(interval)
        rows = [Scheduled(name, powers_w.get(name, curve.fixed_w), price) for name, curve in offered.items()]
        rows = [replace(row, reactive_var=(reactive_var or {}).get(row.resource)) for row in rows]
        self.state(Topic(interval, Step.SCHEDULE, 0, 1), Schedule(0, tuple(rows)).encode())
        proof = event_proof(self.chain, DISPATCH_EVENT)
        return make_order(proof, (), interval, rows, offered, self.chain.genesis.secret)

    def state(self, topic: Topic, message: bytes) -> None:
        assert self.chain.block(self.chain.statement(topic, message)) == [""]


@cache
def genesis_chain() -> IntervalChain:
    """Return a chain with a genesis for fleets that receive no orders."""
    return Region(plan()).chain


def new_fleet(made: FleetPlan) -> Fleet:
    """Return a fleet that receives no orders."""
    return Fleet.make(made, genesis_chain().genesis)
