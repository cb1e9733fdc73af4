"""The feeders that bid in a planned region. A feeder that has registered for the day brings its own units and curve.

The plan expects the curve of any other feeder from the operator's forecast, and gives it no position. The operator does
not know a feeder's grid. So a forecast needs only one bus with the feeder's name as its area, a line to the head, and
the feeder's expected demand and units.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Container, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from coordinator.extensions.day_ahead.books import DayAhead, FeederDay, Models, name_in_parent
from coordinator.interval.chain.region.feeder_books import FEEDER_KIND
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.market.offers import Offer
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.reserves import Holder
from gridaccord.planning.schedules.reserves import counted_for, reserve_rows
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.grouping import grouped
from topology.bidding_feeders import BiddingFeeder
from topology.grid import Case, feeder_resource

_LETTER_S = 15
"""A feeder joins a plan only if its gate stays open this long."""


def forecast_feeders(
    case: Case, known: RegionKnowledge, resources: Mapping[str, Resource], own_sites: Collection[str]
) -> dict[str, BiddingFeeder]:
    """Return the feeder of each bus of a forecast that lies in one, or in a street below. Raises ConfigurationError."""
    grid = case.grid
    lines = [(line.from_bus, line.to_bus) for line in grid.branches if line.in_service]
    neighbours = grouped((*lines, *((end, start) for start, end in lines)))
    regions = known.public.interconnection.region_names
    outside = {*own_sites, *(bus.id for bus in grid.buses if bus.area in regions)}
    feeder_of: dict[str, BiddingFeeder] = {}
    for area, buses in grouped((bus.area, bus.id) for bus in grid.buses if bus.id not in outside).items():
        resource = resources.get(feeder_resource(area))
        if resource is None or resource.kind != FEEDER_KIND:
            continue
        feeder = BiddingFeeder(area, known.grid.name, resource.bus)
        waiting = list(buses)
        heads = set()
        while waiting:
            bus = waiting.pop()
            if bus in outside:
                heads.add(bus)
            elif bus not in feeder_of:
                feeder_of[bus] = feeder
                waiting += neighbours.get(bus, ())
        if heads != {feeder.head}:
            problem = f"feeder {area} must hang on bus {feeder.head} in the forecast"
            raise ConfigurationError(f"{problem}; give its buses a line to that bus, and no other way out")
    for row in (row for row in reserve_rows(case) if row.areas):
        in_areas = {bus.id for bus in grid.buses if bus.area in row.areas}
        if in_areas and in_areas <= feeder_of.keys():
            problem = f"reserve {row.id}: a consortium requires no reserve of its own in a bidding feeder"
            raise ConfigurationError(f"{problem}; name its holders under `unit` instead of the area")
    return feeder_of


class RegisteredFeeder(NamedTuple):
    """A feeder has `sent` this registration for a day. `connection` is its resource in the region."""

    name: str
    connection: Resource
    sent: FeederDay

    @property
    def models(self) -> Models:
        return self.sent.in_parent(self.name)

    def has_any(self, planned: Container[str]) -> bool:
        """Return whether a plan has any of the feeder's resources. Otherwise only its curve gets a position."""
        return any(name_in_parent(self.name, name) in planned for name in self.sent.models.singles())

    def is_for(self, day: Interval, period_s: int, is_priced: bool) -> bool:
        models = self.sent.models
        return (models.day, models.assets.duration_s, self.sent.is_priced) == (day, period_s, is_priced)

    @property
    def fits_connection(self) -> bool:
        """False if the feeder could sell or buy more in the plan than it may offer in real time."""
        limits = self.connection
        for number, rest in enumerate(self.sent.rest[: self.sent.models.assets.count]):
            ranges_w = self.sent.models.ranges_w(number).values()
            lowest_w = rest.min_w + sum(low_w for low_w, _ in ranges_w)
            highest_w = rest.max_w + sum(high_w for _, high_w in ranges_w)
            if lowest_w < limits.lowest_w or highest_w > limits.highest_w:
                return False
        return True

    def offers(self, start_s: int, bidding: Container[str]) -> Iterator[Offer]:
        """Yield the offers of these holders of reserve, and the feeder's curve. Later intervals repeat the last."""
        day = self.sent.models
        number = (start_s - day.day.start_s) // day.assets.duration_s
        head = self.connection.bus
        for bid in day.bids:
            if (name := name_in_parent(self.name, bid.name)) in bidding:
                yield bid.output(min(number, day.assets.count - 1)).offer(name, head)
        yield self.sent.rest[min(number, len(self.sent.rest) - 1)].offer(feeder_resource(self.name), head)

    def holders(self, forecast: Case, buses: Collection[str]) -> Iterator[Holder]:
        """Yield the offers of reserve. They count as in the forecast, whose `buses` lie in this feeder."""
        listed = [(name, unit) for unit, name in forecast.grid.resource_names.items()]
        id_of = dict(listed) | {store.resource: store.id for store in forecast.stores}
        bus = next(iter(buses), self.connection.bus)
        for own, renamed in zip(self.sent.models.holders, self.models.holders, strict=True):
            yield replace(renamed, counts_for=counted_for(forecast, id_of.get(own.name, own.name), bus))


def registered_feeders(
    on_chain: DayAhead, day: Interval, resources: Mapping[str, Resource], without: Container[str]
) -> list[RegisteredFeeder]:
    """Return the feeders that have registered for a day, or for a longer day of which it is the rest."""
    return [
        RegisteredFeeder(name, resources[feeder_resource(name)], sent)
        for name, sent in on_chain.feeder_days(day).items()
        if feeder_resource(name) in resources and feeder_resource(name) not in without
    ]


def fit_feeders(
    feeders: Collection[RegisteredFeeder], day: Interval, period_s: int, *, is_priced: bool, by_clock: bool
) -> tuple[list[RegisteredFeeder], dict[str, list[str]]]:
    """Return the feeders that can join a plan, and the resources of the others by the reason."""
    fit = []
    unfit = []
    for feeder in feeders:
        gate_s = feeder.sent.models.day.start_s - feeder.sent.gate_closure_s
        if not feeder.is_for(day, period_s, is_priced):
            problem = "[it has|they have] registered with other steps, or with another choice of the day-ahead market"
            unfit.append((problem, feeder_resource(feeder.name)))
        elif by_clock and gate_s < time.time() + _LETTER_S:
            unfit.append(("the plan would not reach [it|them] in time", feeder_resource(feeder.name)))
        elif not feeder.fits_connection:
            unfit.append(("[it exceeds its|they exceed their] connection", feeder_resource(feeder.name)))
        else:
            fit.append(feeder)
    return fit, grouped(unfit)


def with_feeders(
    span: RegionDay, period: Interval, feeders: Collection[RegisteredFeeder], bidding: Container[str]
) -> RegionDay:
    """Return a day or look-ahead from `period` on, with the feeders' own curves in place of the forecast's."""
    forecast = {feeder_resource(feeder.name) for feeder in feeders}
    offers = []
    for number, expected in enumerate(span.offers):
        start_s = period.start_s + number * period.duration_s
        sent = (offer for feeder in feeders for offer in feeder.offers(start_s, bidding))
        offers.append([*(offer for offer in expected if offer.id not in forecast), *sent])
    return replace(span, offers=offers)
