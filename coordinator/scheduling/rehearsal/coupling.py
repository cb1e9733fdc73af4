"""The offers of a rehearsal, and what a region knows after their coupling."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from coordinator.market.clearing import Clearing
from coordinator.market.coupling.interval_state import PublicationWindow, RegionLimits
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.coupling.rows.own_losses import first_losses
from coordinator.market.coupling.session import CouplingSession
from coordinator.market.curved_losses import PER_MWH
from coordinator.market.losses import Losses
from coordinator.market.offers import (
    PRICE_LIMIT_MICRO_PER_MWH,
    MarketRules,
    Offer,
    Step,
    StepTable,
    build_book,
    tabulate,
)
from coordinator.market.voltages import Voltages
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.bands import offers as band_offers
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import MILLION, Output, Plan, Unit
from coordinator.scheduling.programs.shares import offered_ranges_w
from coordinator.scheduling.storage import power_range_w
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import FloatArray, IntArray, to_whole
from topology.pickup import PowerRange, Responder, running_responders
from topology.regions import RegionGrid
from topology.units import UNLIMITED_W

_NEAR_MICRO_PER_MWH = 4000
Awards = tuple[Sequence[int], Sequence[int]]
"""The upward and the downward reserve of a resource in each interval."""


class Rehearsal(NamedTuple):
    """A region's request to couple these offers. It has a list for each interval."""

    offers: Sequence[Sequence[Offer]]
    is_extreme: bool = False
    planned_w: Sequence[Mapping[str, int]] = ()
    """The injection that a plan with prices expects at each site."""
    available_w: Sequence[Mapping[str, PowerRange]] = ()
    """The whole range of the unit at each site. A plan or an award of reserve may narrow its offer."""

    def responders(self, number: int, shares: Mapping[str, int]) -> tuple[Responder, ...]:
        """Return the region's units that pick up lost power in an interval, given the shares by terminal."""
        return running_responders(shares, offered_ranges_w(self.offers[number]), self.available_w[number])


def _available_w(day: RegionDay) -> list[dict[str, PowerRange]]:
    """Return the `available_w` of a day and its look-ahead."""
    return [
        offered_ranges_w(span.offers[place])
        | {
            day.site_of[unit.name]: (output.min_w, output.max_w)
            for unit in span.assets.units
            if (output := unit.output(place))
        }
        for span, place in map(day.span_of, range(day.horizon))
    ]


@dataclass(frozen=True)
class Rehearsed:
    """What a region knows after the coupling of an interval. `loss_w` has an entry for each of its buses.

    `site_w` is the net injection of the accepted offers at each site.
    """

    grid: RegionGrid
    public: PublicNetwork
    limits: RegionLimits
    loss_w: FloatArray
    loss_rows: RegionLimits | None = None
    losses: Losses | None = None
    voltages: Voltages | None = None
    site_w: IntArray | None = None
    link_w: tuple[int, ...] = ()
    has_shares: bool = False
    """True if any region has responders. The limits after outages then hold only for this interval."""
    shares: Mapping[str, int] = field(default_factory=dict)
    """The share of each unit that picks up lost power if it runs, by terminal."""

    @staticmethod
    def of(grid: RegionGrid, public: PublicNetwork, agent: RegionAgent, clearing: Clearing) -> Rehearsed:
        loss_rows = None if clearing.losses is None else agent.limits(of_losses=True)
        loss_w = clearing.loss_w.astype(np.float64)
        site_w = agent.injection_w(clearing.accepted_w)
        solved = clearing.losses, clearing.voltages, site_w, agent.link_w
        return Rehearsed(grid, public, agent.limits(), loss_w, loss_rows, *solved, agent.has_shares)

    def part_of(self, member: RegionGrid) -> Rehearsed:
        """Return the part of one of the joined regions. The first of them counts all phase shifters."""
        assert member.joined is not None, "other regions have their own rehearsals"
        number = member.joined.names.index(member.name)
        is_own = member.joined.of_bus == number

        def counted_once(limits: RegionLimits) -> RegionLimits:
            return replace(limits, fixed_w=limits.fixed_w * (number == 0))

        voltages = self.voltages
        if voltages is not None:
            voltages = replace(voltages, feeders=tuple(placed for placed in voltages.feeders if is_own[placed.bus[0]]))
        return replace(
            self,
            grid=member,
            limits=counted_once(self.limits),
            loss_w=self.loss_w * is_own,
            loss_rows=self.loss_rows and counted_once(self.loss_rows),
            voltages=voltages,
        )

    @property
    def island_of_bus(self) -> IntArray:
        """The AC component of each of the region's buses, as all regions number them."""
        components = self.grid.network.components
        return np.asarray(self.public.component_of(self.grid.index, components[self.grid.boundary])[components])

    @property
    def zone_owners(self) -> list[str]:
        """The region of each of the `loss_rows`."""
        if joined := self.grid.joined:
            return [joined.names[number] for number in joined.of_bus[self.grid.first_of_loss_zones]]
        return [self.public.interconnection.region_names[zone.region] for zone in self.public.loss_zones]

    @property
    def own_loss_rows(self) -> list[str]:
        """The name of the row for each zone of `losses`."""
        assert self.loss_rows is not None, "the market has losses"
        zones = zip(self.loss_rows.names, self.public.loss_zones, strict=True)
        return [name for name, zone in zones if zone.region == self.grid.index]

    @property
    def own_zones(self) -> IntArray:
        """The positions of the region's zones in `losses`. For a joined region, these have the others' zones too."""
        own = np.flatnonzero([owner == self.grid.name for owner in self.zone_owners])
        return own if self.grid.joined else np.arange(len(own))


def planned_outputs(day: RegionDay, plan: Plan) -> dict[str, list[Output]]:
    """Return what each unit and store offers in each interval under a plan."""
    units, stores = zip(day.assets.units, plan.units, strict=True), zip(day.assets.stores, plan.stores, strict=True)
    found = {unit.name: band_offers(unit, planned) for unit, planned in units}
    return found | {store.name: [*map(Output, power_w)] for store, power_w in stores}


def rehearsal(day: RegionDay, plan: Plan | None, awards_w: Mapping[str, Awards] | None = None) -> Rehearsal:
    """Return a region's offers under a plan. The holders of reserve keep room for their `awards_w`.

    Without a plan, units may run below their minimum, stores are idle, and the look-ahead is rehearsed too.
    """
    if plan is None:
        outputs = {
            unit.name: [_relaxed(unit, number) for number in range(day.assets.count)] for unit in day.assets.units
        }
    else:
        outputs = planned_outputs(day, plan)
    holders = {name: awards for name, awards in (awards_w or {}).items() if any(map(any, awards))}
    for unit in (unit for unit in day.assets.units if unit.name in holders):
        outputs[unit.name] = [
            _holding(banded, unit.output(number) or banded, holders[unit.name], number)
            for number, banded in enumerate(outputs[unit.name])
        ]

    def held(offer: Offer, number: int) -> Offer:
        output = Output.of(offer)
        return _holding(output, output, holders[offer.id], number).offer(offer.id, offer.bus)

    offers = [
        [
            *(held(offer, number) if offer.id in holders else offer for offer in others),
            *(own[number].offer(name, day.site_of[name]) for name, own in outputs.items()),
        ]
        for number, others in enumerate(day.offers)
    ]
    later = rehearsal(day.ahead, None).offers if day.ahead and plan is None else ()
    return Rehearsal([*offers, *later], available_w=_available_w(day))


def rehearsal_at_prices(
    day: RegionDay,
    plan: Plan,
    offered_w: Mapping[tuple[str, int], int],
    prices: Mapping[str, Sequence[int]],
    *,
    keeps_costs: bool,
) -> Rehearsal:
    """Return offers in which the planned power of each resource is its best answer to the planned price.

    The rehearsal then has the plan's flows and prices, and meets each limit that has a price. `offered_w` has the power
    of the resources besides units and stores, by name and interval.

    The price of each bus weights its losses, so a small error of the plan must not move a price. Unless the rehearsal
    `keeps_costs`, all steps therefore ask nearly the planned price.
    """
    near = PRICE_LIMIT_MICRO_PER_MWH if keeps_costs else _NEAR_MICRO_PER_MWH
    planned_w = [Counter[str]() for _ in day.offers]

    def at_plan(offer: Offer, power_w: int, number: int) -> Offer:
        planned_w[number][offer.bus] += power_w
        if not offer.steps:
            return offer
        output = Output.of(offer)
        planned = prices[offer.bus][number]
        below = within(output, Band(output.min_w, power_w)).steps
        above = within(output, Band(power_w, output.max_w)).steps
        steps = [*_between(below, planned - near, planned)]
        steps += _between(above, planned, planned + near)
        return replace(offer, steps=tuple(steps))

    by_interval = []
    for number, others in enumerate(day.offers):
        offers = [at_plan(offer, offered_w.get((offer.id, number), offer.fixed_w), number) for offer in others]
        for unit, planned in zip(day.assets.units, plan.units, strict=True):
            output = planned.on[number] and unit.output(number)
            offer = (output or Output(0)).offer(unit.name, day.site_of[unit.name])
            offers.append(at_plan(offer, planned.power_w[number], number))
        for store, power_w in zip(day.assets.stores, plan.stores, strict=True):
            low_w, high_w = power_range_w(store, number)
            site = day.site_of[store.name]
            offer = Offer(store.name, site, low_w, (Step(high_w - low_w, prices[site][number]),))
            offers.append(at_plan(offer, power_w[number], number))
        by_interval.append(offers)
    return Rehearsal(by_interval, planned_w=planned_w, available_w=_available_w(day))


def _between(steps: Iterable[tuple[int, int]], least: int, most: int) -> Iterator[Step]:
    return (Step(width_w, min(max(price, least), most)) for width_w, price in steps if width_w)


def _holding(offered: Output, whole: Output, awards_w: Awards, number: int) -> Output:
    """Return the part of an offer that leaves the awards free at both ends of the resource's `whole` output."""
    up_w, down_w = (side_w[number] for side_w in awards_w)
    low_w = min(max(whole.min_w + down_w, offered.min_w), offered.max_w)
    high_w = min(max(whole.max_w - up_w, low_w), offered.max_w)
    return within(offered, Band(low_w, high_w)) if offered.steps else offered


def extreme_rehearsal(day: RegionDay, stores: Container[str], price: int) -> Rehearsal:
    """Return the offers without a plan, in which these stores trade their whole power at one price.

    They charge as far as the grid allows if the price is high, and discharge if it is low.
    """
    offers = [list(expected) for expected in rehearsal(day, None).offers]
    for first, span in ((0, day), (day.assets.count, day.ahead)):
        for store in span.assets.stores if span else ():
            for number in range(len(store.inflow_w)):
                low_w, high_w = power_range_w(store, number)
                if store.name in stores and low_w < high_w:
                    steps = (Step(high_w - low_w, price),)
                    offers[first + number].append(Offer(store.name, day.site_of[store.name], low_w, steps))
    return Rehearsal(offers, is_extreme=True, available_w=_available_w(day))


def _relaxed(unit: Unit, number: int) -> Output:
    """Return an output that starts at zero. No step is cheaper than the unit's average cost at full power."""
    output = unit.output(number)
    if output is None or not output.max_w or unit.has_to_run(number):
        return output or Output(0)
    average = (
        output.min_cost_micro_per_h * MILLION + sum(width * price for width, price in output.steps)
    ) // output.max_w
    steps = [(output.min_w, average), *((width, max(price, average)) for width, price in output.steps)]
    return Output(0, tuple(step for step in steps if step[0]))


def step_table(offers: Sequence[Offer], grid: RegionGrid, rules: MarketRules) -> StepTable:
    """Return the steps of a rehearsal. Prices beyond the floor or the cap count as these."""
    capped = [
        Offer(one.id, one.bus, one.fixed_w, tuple(Step(width, rules.capped(price)) for width, price in one.steps))
        for one in offers
    ]
    return tabulate(build_book(capped, {}, site_position(grid), rules), rules).steps


class OperatingPoint(NamedTuple):
    """The flow of each line of a whole network, and the price per MWh at each bus."""

    flow_w: FloatArray
    price_per_mwh: FloatArray


def rehearse(
    sessions: Sequence[CouplingSession],
    requests: Sequence[Rehearsal],
    expected: Sequence[OperatingPoint] = (),
    shares: Sequence[Mapping[str, int]] = (),
) -> list[list[Rehearsed]]:
    """Couple all regions in one process, and return the intervals of each. `sessions` has one for each interval.

    If the losses begin at the `expected` points, they end there exactly, and not only within the market's tolerance.
    The units that run pick up lost power with the `shares` of each interval.
    """
    found: list[list[Rehearsed]] = [[] for _ in requests]
    latest: dict[CouplingSession, list[Rehearsed]] = {}
    for number, session in enumerate(sessions[: len(requests[0].offers)]):
        grids = session.cut.regions
        offers = [request.offers[number] for request in requests]
        if session.cut.joined:
            offers = [[offer for own in offers for offer in own]]
        steps = [step_table(own, grid, session.rules) for own, grid in zip(offers, grids, strict=True)]
        if shares:
            responders = (request.responders(number, shares[number]) for request in requests)
            session.use_responders(sorted(responder for own in responders for responder in own))
        if expected:
            _expect_losses(session, expected[number])
        if session not in latest or _depends_on_offers(session):
            latest[session] = _coupled(session, number, steps)
        for own, part in zip(found, latest[session], strict=True):
            own.append(replace(part, shares=shares[number]) if shares else part)
    return found


def _expect_losses(session: CouplingSession, point: OperatingPoint) -> None:
    for grid, agent in zip(session.cut.regions, session.regions, strict=True):
        first = first_losses(grid, session.cut.interconnection)
        flow_w = point.flow_w[np.append(grid.branches, session.cut.tie_branches)[first.ends.line]]
        price_per_mwh = point.price_per_mwh[grid.buses[first.ends.bus]]
        # An end states its flow times the ratio of its own price to that of its zone.
        zone_price = np.abs(price_per_mwh).max(initial=0) or 1.0
        around_w = to_whole(flow_w * price_per_mwh / zone_price)
        shadow_price = np.full(len(first), -round(zone_price * PER_MWH))
        agent.expect_losses(replace(first, around_w=around_w, near_w=to_whole(flow_w), shadow_price=shadow_price))


def _depends_on_offers(session: CouplingSession) -> bool:
    """Return False for a copper plate, such as a single bus. No offers lead to a limit or a loss there."""
    network = session.cut.network
    is_rated = (network.flow_min_w > -UNLIMITED_W).any() or (network.flow_max_w < UNLIMITED_W).any()
    has_other_rows = network.security is not None or network.sums or any(session.public.states_rows)
    # A forced flow through a link or a converter can make an interval infeasible.
    can_fail = network.link_ids or network.conversions.ids
    return bool(is_rated or has_other_rows or can_fail or network.resistance is not None)


def _coupled(session: CouplingSession, number: int, steps: Sequence[StepTable]) -> list[Rehearsed]:
    """Couple one interval, and return the part of each region."""
    outcome = session.couple(
        pb.Interval(start_s=number, duration_s=1), steps, window=PublicationWindow(reveals_first=True)
    )
    coupled = zip(session.cut.regions, session.regions, outcome.clearings, strict=True)
    parts = [Rehearsed.of(grid, session.public, agent, clearing) for grid, agent, clearing in coupled]
    return [parts[0].part_of(member) for member in session.cut.members] if session.cut.joined else parts


def site_position(grid: RegionGrid) -> dict[str, int]:
    """Return the position of each of a region's own sites in its network."""
    sites = grid.network.site_ids
    if grid.joined:
        return {
            sites[place]: place for place in np.append(grid.buses, grid.network.bus_count + grid.converters).tolist()
        }
    return {site: place for place, site in enumerate(sites)}
