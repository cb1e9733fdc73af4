"""Runs an interval in one region: submits offers, closes the gate, dispatches the schedule and delivers readings.

The gateway makes no decisions. Fleets make the offers, a quorum of the region's validators signs the schedule, and
devices verify it. Every step is safe to repeat, so an interrupted gateway simply starts the interval again.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

from actors.devices.fleet_handle import FleetHandle
from actors.fleet.area_price import scheduled_export_mw, scheduled_lmp
from actors.fleet.day_offers import DayOffers
from actors.fleet.fleet import AS_DUE, NO_TIES
from actors.fleet.orders import Reason, Refusal, make_order
from actors.fleet.roles import registered_identities
from actors.regions.feeder_mail import Letters, latest_letters, missing_curves
from actors.regions.reading_delivery import Delivered, IntervalRefused, ReadingDelivery
from coordinator.extensions.contracts.chain import DUE_PREFIXES, blocks_to_pay, has_payments_due
from coordinator.extensions.contracts.chain import NAME as CONTRACTS
from coordinator.extensions.day_ahead.books import DayPlan, Instruction
from coordinator.extensions.day_ahead.shares import changed_shares
from coordinator.interval.chain.hub_books import NAME as HUB
from coordinator.interval.chain.region import DISPATCH_EVENT, GRID_CHANGE, NAME, OUTAGE, TARGET
from coordinator.interval.chain.region.books import GATES_FOR_READINGS
from coordinator.interval.chain.region.feeder_books import FEEDER_KIND, PARENT
from coordinator.interval.chain.region.sealing import OPEN, SEAL
from coordinator.interval.chain.region_records import read_resources
from coordinator.interval.conduct.meter_names import INJECTED
from coordinator.interval.statements.decisions import Agreed, decode_hub_message
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.statements.outages import Outage
from coordinator.interval.statements.responders import PlannedShares
from coordinator.interval.statements.schedules import Curve, Offers, Schedule
from coordinator.interval.statements.sealed import SealedOffers
from coordinator.interval.statements.signed import Statement
from coordinator.interval.statements.topics import ALONE, Interval, Step, Topic
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.versions import Rule
from coordinator.market.sites import electric_shares
from coordinator.node.network.day_ahead_calls import (
    declare,
    instruct,
    read_day_ahead,
    register,
    set_plan,
    set_shares,
    sign_result,
)
from coordinator.node.network.node_calls import NodeCalls, event_proof
from coordinator.node.network.reading_intake import RefusedReading
from coordinator.node.setup.home import GRID, Home
from coordinator.runtime import runtime
from coordinator.scheduling.pricing.availability import Derate
from protos.gridaccord.v1 import service_pb2 as pb
from topology.grid import feeder_resource
from topology.region_files import read_region
from topology.regions import link_name, tie_name

_DONE_BEFORE = ("gate_closed", "not_sealed")
"""Harmless rejections. They occur when a restarted gateway repeats a step that it had already completed."""
_STANDSTILL_S = 180.0
"""A run ends with an error if a chain makes no block for this long."""
_LOOK_S = 0.1
_OVERDUE_S = 10.0
"""While a schedule is missing, the gateway asks its node for the reason at these intervals."""


@dataclass(frozen=True, slots=True)
class Phases:
    """The seconds that each phase of an interval took in this region."""

    offers: float = 0.0
    coupling: float = 0.0
    dispatch: float = 0.0
    readings: float = 0.0


@dataclass(frozen=True, slots=True)
class RegionInterval:
    """The result of an interval in a region. `rounds` and `attempts` are 0 if the region cleared its own market.

    `lmp` is the demand-weighted average price in money per MWh, or None for a region without resources. `exported_mw`
    is the scheduled net export, after the region's losses. Both refer to electricity only.

    `height` is the height of the block with the schedule. `readings` counts the delivered readings. `not_obeyed` lists
    the instructions that devices refused. `refused` lists the devices whose readings were left out.
    """

    region: str
    rounds: int
    attempts: int
    lmp: float | None
    demand_mw: float
    exported_mw: float
    phases: Phases
    height: int
    readings: int
    not_obeyed: tuple[Refusal, ...] = ()
    refused: tuple[RefusedReading, ...] = ()
    snapshots: tuple[bytes, ...] = field(default=(), repr=False)
    undelivered: tuple[bytes, ...] = field(default=(), repr=False)
    """The encoded batches of readings that still have to be delivered."""
    head_w: int | None = None
    """For a bidding feeder: the power that has really flowed into its parent."""

    def after(self, delivered: Delivered) -> RegionInterval:
        """Return the result after the delivery of its readings."""
        phases = replace(self.phases, readings=delivered.seconds)
        return replace(self, phases=phases, readings=delivered.readings, refused=delivered.refused, undelivered=())

    @property
    def is_coupled(self) -> bool:
        """True if the region was coupled, and False if it cleared its own market."""
        return self.rounds > 0


@dataclass(frozen=True, slots=True)
class Intention:
    """A region's schedule, the offers of its devices, and the power at which these are about to run.

    `ties_w` has the scheduled import over each metered tie-line, and `border_losses_w` those of a suspension by bus.
    """

    schedule: Schedule
    is_alone: bool
    offers: Mapping[str, Curve]
    power_w: Mapping[str, int]
    ties_w: Mapping[str, int]
    border_losses_w: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class RealPower:
    """The power of the resources that deviate from a region's `Intention`, and its import over each tie-line."""

    resources_w: Mapping[str, int]
    ties_w: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class _SignedSchedule:
    """A schedule that a quorum has signed, and the proof of its receipt.

    `event` is the index of the dispatch event in the receipt. It is None if no sealed offer was revealed in time.
    """

    topic: Topic
    schedule: Schedule
    proof: pb.ReceiptProof
    event: int | None
    height: int


@dataclass(frozen=True, slots=True)
class _Cleared:
    """An interval up to its schedule, and the seconds that this took. `not_obeyed` is None before the dispatch."""

    agreed: _SignedSchedule
    phases: Phases
    offers: Sequence[Offers]
    not_obeyed: tuple[Refusal, ...] | None = None


def _hub_name(home: Home) -> str:
    chains = (*home.settings.chains, *home.settings.follows)
    return next(chain.name for chain in chains if home.genesis(chain.name).has_module(HUB))


class TieFlows:
    """Reads the scheduled power of a region's tie-lines from the hub."""

    def __init__(self, home: Path, region: str) -> None:
        """Raises ConfigurationError if the organization's folder `home` is not usable."""
        opened = Home(home)
        hub = _hub_name(opened)
        modules: Any = opened.genesis(hub).content["modules"]
        self._calls = NodeCalls(home, hub, _STANDSTILL_S)
        self._region = region
        self._height = 1
        self._signs = [(tie["name"], (tie["to"] == region) - (tie["from"] == region)) for tie in modules[HUB]["ties"]]
        """Each tie-line in genesis order, with a sign: 1 if it ends in this region, -1 if it starts here, else 0."""

    async def close(self) -> None:
        """Close the connection to the node."""
        await self._calls.close()

    async def scheduled_w(self, schedule: Topic) -> dict[str, int]:
        """Return the region's import over each tie-line. It is 0 if the region has cleared its market alone."""
        imports_w: dict[str, int] = {}
        if schedule.attempt != ALONE:
            wanted = replace(schedule, step=Step.DECISION)
            async for statement, _, height in self._calls.statements(lambda topic: topic == wanted, self._height):
                decision, self._height = decode_hub_message(statement.message), height
                if isinstance(decision, Agreed):
                    imports_w = self._imports_w(decision)
                    break
        return {name: imports_w.get(name, 0) for name, sign in self._signs if sign}

    def _imports_w(self, agreed: Agreed) -> dict[str, int]:
        if agreed.ties:  # The interval has no sheet.
            return {name: sign * tie.power_w for (name, sign), tie in zip(self._signs, agreed.ties, strict=True)}
        return {end.name: -end.export_w for own in agreed.regions if own.name == self._region for end in own.ends}


class RegionGateway:
    """The gateway of one region. It uses the node and the keys of one organization."""

    def __init__(
        self,
        home: Path,
        region: str,
        fleets: Sequence[FleetHandle],
        meter_keys: Mapping[str, bytes],
        hub_home: Path | None = None,
    ) -> None:
        """Raises ConfigurationError if the organization's folder `home` is not usable.

        `hub_home` is the folder of its node with the hub, if that is another node.
        """
        self.region, self._hub_home = region, hub_home or home
        self._home = Home(home)
        self._calls = NodeCalls(home, region, _STANDSTILL_S, seats_stay=True)
        self._fleets = tuple(fleets)
        self._delivery = ReadingDelivery(home, self._calls, meter_keys)
        grid = read_region(self._home.chain_folder(region) / GRID)
        network = grid.network
        self._boundary = [network.bus_ids[bus] for bus in grid.boundary]
        shares = electric_shares(network)
        section: Any = self._calls.genesis.content["modules"]
        resources = dict(read_resources(section[NAME], NAME))
        self._electric_shares = {name: shares[one.bus] for name, one in resources.items()}
        self._identities = registered_identities(resources, network.bus_ids)
        self._feeders = {name for name, one in resources.items() if one.kind == FEEDER_KIND}
        self._is_feeder = section[NAME].get(PARENT) is not None
        self._cleared: _Cleared | None = None
        metered = any(tie + INJECTED in meter_keys for tie in self._ties())
        self._tie_flows = TieFlows(hub_home or home, region) if metered else None

    async def ready(self, needs_blocks: bool = True) -> tuple[str, ...]:
        """Wait until the region's node is connected, and perhaps has a block of each chain. Return the absent nodes."""
        return await self._calls.ready(all_chains=True, needs_block=needs_blocks)

    async def can_overlap(self) -> bool:
        """Return whether an interval's first bill waits for readings that arrive while the next interval trades."""
        parameters: Any = self._calls.genesis.content["parameters"]
        return int(parameters.get(GATES_FOR_READINGS, 1)) > 1

    async def close(self) -> None:
        """Close the connection to the node."""
        await self._calls.close()
        if self._tie_flows is not None:
            await self._tie_flows.close()

    async def follow(self, day: DayOffers) -> None:
        """Give the offers of a planned day to the fleets."""
        await asyncio.gather(*(fleet.follow(day) for fleet in self._fleets))

    async def set_plan(
        self,
        planned: DayPlan,
        instructions: tuple[Instruction, ...] = (),
        derates: tuple[Derate, ...] = (),
        shares: tuple[PlannedShares, ...] = (),
    ) -> None:
        """Send the resources, plan, instructions, derates and shares of a day. Raises DayAheadRefused, CallFailed."""
        on_chain = await read_day_ahead(self._calls)
        if on_chain.plan(planned.day) != planned:
            await register(self._calls, planned.day, planned.assets, planned.models.bids, planned.models.holders)
            await set_plan(self._calls, planned)
        units = {unit.name for unit in planned.assets.units}
        if instructions := tuple(
            order
            for order in instructions
            if order.resource in units and planned.day.start_s <= order.start_s < planned.day.end_s
        ):
            if not Rule.GROSS_DEMAND.applies(on_chain.records.view):
                # An earlier release has begun this run.
                instructions = tuple(replace(order, for_market=False) for order in instructions)
            await instruct(self._calls, instructions, harmless="gate_closed")
        today = (derate for derate in derates if planned.day.start_s <= derate.start_s < planned.day.end_s)
        await declare(self._calls, [derate for derate in today if derate.resource in units], harmless="gate_closed")
        await set_shares(self._calls, changed_shares(planned, shares), harmless="gate_closed")
        if planned.priced is not None and not self._is_feeder:
            hub = NodeCalls(self._hub_home, _hub_name(Home(self._hub_home)), _STANDSTILL_S)
            try:
                await sign_result(hub, planned, harmless="gate_closed")
            finally:
                await hub.close()

    async def has_closed_gate(self, interval: Interval, from_height: int) -> bool:
        """Return whether a block from `from_height` on has closed the gate of an interval. Raises CallFailed."""
        gates = self._statements(Step.GATE, interval, from_height, await self._calls.last_height())
        return bool([gate async for gate in gates])

    async def open_ties(self, from_s: int, until_s: int | None, only: str | None) -> None:
        """Announce an outage of tie-lines. It starts at `from_s` and ends at `until_s`, if that is given.

        `only` is the id of a single tie-line or link, or None for all. Raises IntervalRefused, CallFailed.
        """
        ties = [tie for tie in self._ties() if only is None or tie in (tie_name(only), link_name(only))]
        outages = [Outage(tie, from_s, True) for tie in ties]
        if until_s is not None:
            outages += [Outage(tie, until_s, False) for tie in ties]
        for outage in outages:
            await self._submit(OUTAGE, outage.encode())

    async def change_grid(self, change: GridChange) -> None:
        """Announce a change of the region's grid. Raises IntervalRefused, CallFailed."""
        await self._submit(GRID_CHANGE, change.encode())

    def _ties(self) -> list[str]:
        """Return the tie-lines and links for which this organization owns the local end."""
        sections: Any = self._calls.genesis.content["modules"]
        ties = [*sections[NAME].get("ties", []), *sections[NAME].get("links", [])]
        return [tie["name"] for tie in ties if tie["owner"] == self._calls.organization]

    async def missing_curves(
        self, interval: Interval, from_height: int, feeders: Collection[str], patience_s: float
    ) -> list[str]:
        """Wait for the curves of these feeders while one arrives every `patience_s`. Return the feeders without one."""
        return await missing_curves(self._calls, interval, from_height, feeders, patience_s)

    async def letters(self) -> Letters:
        """Return the numbers of the latest letters to and from the region's parent and feeders. Raises CallFailed."""
        return await latest_letters(self._calls)

    async def clear(self, interval: Interval, from_height: int) -> bool:
        """Run an interval only up to its schedule. `trade` goes on from there. Return whether all regions coupled."""
        agreed = (await self._until_schedule(interval, from_height)).agreed
        return agreed.topic.attempt != ALONE and agreed.schedule.suspension is None

    async def intention(self, interval: Interval, from_height: int) -> Intention:
        """Run an interval until the devices have their instructions. `trade` goes on from there."""
        cleared = await self._until_instructed(interval, from_height)
        agreed = cleared.agreed
        due_w = await asyncio.gather(*(fleet.due_power_w(interval) for fleet in self._fleets))
        power_w: dict[str, int] = {}
        for fleet, of_fleet_w in zip(self._fleets, due_w, strict=True):
            power_w.update(zip(fleet.resources, of_fleet_w.tolist(), strict=True))
        offers = dict(sorted((pair for own in cleared.offers for pair in own.curves), key=lambda pair: pair[0]))
        terms = agreed.schedule.suspension
        at_border_w = dict(zip(self._boundary, terms.border_losses_w if terms else (), strict=False))
        ties_w = await self._ties_w(agreed)
        return Intention(agreed.schedule, agreed.topic.attempt == ALONE, offers, power_w, ties_w, at_border_w)

    async def _ties_w(self, agreed: _SignedSchedule) -> dict[str, int]:
        return {} if self._tie_flows is None else await self._tie_flows.scheduled_w(agreed.topic)

    async def _until_instructed(self, interval: Interval, from_height: int) -> _Cleared:
        cleared = await self._until_schedule(interval, from_height)
        if cleared.not_obeyed is None:
            started = runtime().monotonic_s()
            not_obeyed = await self._dispatch(cleared.agreed)
            phases = replace(cleared.phases, dispatch=runtime().monotonic_s() - started)
            cleared = replace(cleared, phases=phases, not_obeyed=not_obeyed)
            self._cleared = cleared
        return cleared

    async def _until_schedule(self, interval: Interval, from_height: int) -> _Cleared:
        if self._cleared is None or self._cleared.agreed.topic.interval != interval:
            marks = [runtime().monotonic_s()]
            offers = await asyncio.gather(*(fleet.offers(interval) for fleet in self._fleets))
            gate_height = await self._submit_offers(interval, from_height, offers)
            marks.append(runtime().monotonic_s())
            agreed = await self._schedule_or_reason(interval, gate_height)
            marks.append(runtime().monotonic_s())
            self._cleared = _Cleared(agreed, Phases(*(later - earlier for earlier, later in pairwise(marks))), offers)
        return self._cleared

    async def run_interval(
        self,
        interval: Interval,
        from_height: int,
        feeders_w: Mapping[str, int] = NO_TIES,
        real: RealPower | None = None,
    ) -> RegionInterval:
        """Run an interval, and return the result. Look for the schedule in the blocks from `from_height` onwards.

        `feeders_w` has the `head_w` of each feeder that bids here. Without `real`, devices and tie-lines follow the
        schedule. Raises IntervalRefused, CallFailed.
        """
        traded = await self.trade(interval, from_height, feeders_w, real)
        return traded.after(await self.deliver(traded.undelivered, traded.height))

    async def trade(
        self,
        interval: Interval,
        from_height: int,
        feeders_w: Mapping[str, int] = NO_TIES,
        real: RealPower | None = None,
    ) -> RegionInterval:
        """Run an interval like `run_interval`, but return its readings instead of delivering them."""
        cleared = await self._until_instructed(interval, from_height)
        self._cleared = None
        agreed = cleared.agreed
        started = runtime().monotonic_s()
        real = real or RealPower(AS_DUE, await self._ties_w(agreed))
        ties_w = {**real.ties_w, **{feeder_resource(feeder): power_w for feeder, power_w in feeders_w.items()}}
        batches = await asyncio.gather(*(fleet.operate(interval, ties_w, real.resources_w) for fleet in self._fleets))
        snapshots = tuple(fleet.snapshot for fleet in self._fleets)
        is_alone = agreed.topic.attempt == ALONE
        # A feeder reports its demand itself.
        rows = (row for row in agreed.schedule.rows if row.resource not in self._feeders)
        area = scheduled_lmp(rows, self._electric_shares, self._identities)
        return RegionInterval(
            region=self.region,
            rounds=0 if is_alone else agreed.topic.round,
            attempts=0 if is_alone else agreed.topic.attempt + 1,
            lmp=area.lmp,
            demand_mw=area.demand,
            exported_mw=scheduled_export_mw(agreed.schedule, self._electric_shares),
            phases=replace(cleared.phases, dispatch=cleared.phases.dispatch + runtime().monotonic_s() - started),
            height=agreed.height,
            readings=0,
            not_obeyed=cleared.not_obeyed or (),
            snapshots=snapshots,
            undelivered=tuple(filter(None, batches)),
            head_w=self._head_w(agreed.schedule, sum(feeders_w.values())),
        )

    def _head_w(self, schedule: Schedule, streets_w: int) -> int | None:
        """Return the true injection of a feeder's devices and streets, less its losses. Other regions have no head.

        A run has no AC power flow, so the losses are those of the schedule.
        """
        if schedule.division is None:
            return None
        shares = self._electric_shares
        loss_w = sum(shares[row.resource] * row.power_w for row in schedule.rows) - schedule.division.export_w
        powers_w = (zip(fleet.resources, fleet.true_power_w.tolist(), strict=True) for fleet in self._fleets)
        devices_w: float = sum(shares[name] * power_w for of_fleet in powers_w for name, power_w in of_fleet)
        return round(devices_w + streets_w - loss_w)

    # Offers.

    async def _submit_offers(self, interval: Interval, from_height: int, offers: Sequence[Offers]) -> int:
        """Publish the hashes of the offers, close the gate, and publish the offers. Return the height of the gate."""
        opened = [self._calls.with_salt(one) for one in offers]
        sealed = SealedOffers(interval, tuple(one.hash for one in opened))
        requests = (SEAL, sealed.encode()), (TARGET, interval.encode())
        for (kind, _), reply in zip(requests, await self._calls.send_together(requests), strict=True):
            self._check(kind, reply)
        gate_height = await self._first(Step.GATE, interval, from_height)
        for one in opened:
            await self._submit(OPEN, one.encode())
        return gate_height

    async def _first(self, step: Step, interval: Interval, from_height: int) -> int:
        """Wait until the chain accepts a statement for this step and interval. Return the height of its block."""
        _, _, height = await anext(self._statements(step, interval, from_height))
        return height

    async def _submit(self, kind: str, content: bytes) -> None:
        self._check(kind, await self._calls.send(kind, content))

    def _check(self, kind: str, reply: pb.SubmitReply) -> None:
        if reply.code and reply.code not in _DONE_BEFORE:
            raise IntervalRefused(f"region {self.region}: {kind}: {reply.code}: {reply.detail}")

    # Schedule.

    async def _schedule_or_reason(self, interval: Interval, from_height: int) -> _SignedSchedule:
        """Wait for the signed schedule. Raises IntervalRefused if the region's market cannot be cleared.

        All validators compute the same, so further waiting would not help.
        """
        waiting = asyncio.ensure_future(self._signed_schedule(interval, from_height))
        try:
            while True:
                await asyncio.wait([waiting], timeout=runtime().pause_s(_OVERDUE_S))
                if waiting.done():
                    return waiting.result()
                if reason := await self._calls.uncleared():
                    start = datetime.fromtimestamp(interval.start_s, UTC)
                    raise IntervalRefused(f"region {self.region} has no schedule for {start:%F %R} UTC: {reason}")
        finally:
            waiting.cancel()

    async def _signed_schedule(self, interval: Interval, from_height: int) -> _SignedSchedule:
        """Wait for the schedule that a quorum of the region's validators has signed."""
        statement, proof, height = await anext(self._statements(Step.SCHEDULE, interval, from_height))
        kinds = [event.kind for event in Receipt.decode(proof.receipt).events]
        schedule = Schedule.decode(statement.message)
        event = kinds.index(DISPATCH_EVENT) if schedule.rows else None
        return _SignedSchedule(statement.topic, schedule, proof, event, height)

    def _statements(
        self, step: Step, interval: Interval, from_height: int, until_height: int | None = None
    ) -> AsyncIterator[tuple[Statement, pb.ReceiptProof, int]]:
        """Yield the accepted statements of a step, each with the proof of its receipt and the height of its block."""
        return self._calls.statements(
            lambda topic: (topic.step, topic.interval) == (step, interval), from_height, until_height
        )

    async def _dispatch(self, agreed: _SignedSchedule) -> tuple[Refusal, ...]:
        """Send the schedule and its proof to all devices. Return the refusals."""
        if agreed.event is None:
            names = (name for fleet in self._fleets for name in fleet.resources)
            return tuple(Refusal(name, Reason.NOT_SCHEDULED, "no sealed offer was revealed in time") for name in names)
        proof, boundaries = event_proof(agreed.proof, agreed.event), tuple(agreed.proof.finality.boundaries)
        interval, rows = agreed.topic.interval, agreed.schedule.rows
        secret = self._calls.genesis.secret
        orders = [make_order(proof, boundaries, interval, rows, fleet.resources, secret) for fleet in self._fleets]
        pairs = zip(self._fleets, orders, strict=True)
        refused = await asyncio.gather(*(fleet.instruct(order) for fleet, order in pairs))
        return tuple(refusal for of_fleet in refused for refusal in of_fleet)

    async def billed(self, interval: Interval, from_height: int) -> None:
        """Wait until the region has billed an interval and has made the contract payments for it."""
        height = await self._first(Step.METERED, interval, from_height)
        sections: Any = self._calls.genesis.content["modules"]
        blocks = self._calls.blocks(height)
        for _ in range(blocks_to_pay(sections[CONTRACTS])):
            await anext(blocks)
            if not has_payments_due(await self._calls.view(*DUE_PREFIXES)):
                return

    async def settled(self, interval: Interval, rest_s: float = 20.0) -> None:
        """Wait until the hubs have ended an interval, and until no payment between regions is open.

        A payment that lacks readings stays open for long, so this also ends after `rest_s` without a transaction.
        """
        while min((hub.ended_until_s for hub in _hubs(await self._calls.status())), default=0) < interval.end_s:
            await asyncio.sleep(runtime().pause_s(_LOOK_S))
        deadline = 0.0
        transactions = -1
        while True:
            status = await self._calls.status()
            before, transactions = transactions, sum(chain.transactions for chain in status.chains)
            is_undecided = any(one.count for hub in _hubs(status) for one in hub.settlements if one.state == "open")
            is_open = is_undecided or any(chain.in_doubt_total for chain in status.chains)
            if transactions != before:
                deadline = runtime().monotonic_s() + runtime().pause_s(rest_s)
            elif not is_open or runtime().monotonic_s() > deadline:
                return
            await asyncio.sleep(runtime().pause_s(_LOOK_S))

    async def deliver(self, batches: Sequence[bytes], from_height: int, offers_first: bool = False) -> Delivered:
        """Deliver the readings that `trade` has returned, with the height of its schedule.

        Set `offers_first` if the next interval trades at the same time. Its sealed offers then get the next block, and
        the readings share a later one with its other steps. Raises IntervalRefused, CallFailed.
        """
        if offers_first:
            await anext(self._calls.blocks(from_height + 1))
        return await self._delivery.deliver(batches, from_height)


def _hubs(status: pb.StatusReply) -> list[pb.ChainStatus]:
    return [chain for chain in status.chains if chain.regions or chain.ended_until_s]
