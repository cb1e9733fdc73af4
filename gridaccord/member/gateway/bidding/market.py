"""The plans, schedules and prices that a region's chain has, as seen before the gate of one interval."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import cached_property, lru_cache

from actors.fleet.bidders import as_curve, as_output, at_plan, held_prices
from actors.fleet.plan import Position
from actors.fleet.store_offers import USUAL_RULES
from coordinator.extensions.day_ahead.books import MODEL_KEY, PLAN_KEY, DayAhead, DayPlan, Models
from coordinator.extensions.day_ahead.reserve import declared_w, held_awards
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import Curve, Scheduled
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.view import View
from coordinator.scheduling.bands import Band, bands, within
from coordinator.scheduling.model import Output
from coordinator.scheduling.pricing import result
from coordinator.scheduling.pricing.awards import Award
from gridaccord.simulation.two_settlement.positions import anchors_of, period_positions

DAY_S = 86_400
Schedules = Mapping[Interval, Mapping[str, Scheduled]]


class Day:
    """A plan, by the names of its resources."""

    def __init__(self, content: bytes) -> None:
        self.planned = DayPlan.decode(content)
        plan = self.planned.plan
        priced = self.planned.priced
        self.models = self.planned.models.singles()
        self.units = {unit.name: unit for unit in self.planned.assets.units}
        self.unit_plans = dict(zip(self.units, plan.units, strict=True))
        self.shares = dict(self.planned.shares)
        self.sold: dict[str, result.Position] = (
            {sold.name: sold for sold in priced.positions if sold.name} if priced else {}
        )
        self.prices = dict(priced.prices) if priced else {}
        self.power_w = dict(
            zip(self.planned.names, (*(unit.power_w for unit in plan.units), *plan.stores), strict=True)
        )
        self.power_w |= {name: sold.power_w for name, sold in self.sold.items()}
        stated = self.planned.plan_prices
        self.planned_prices = dict(zip(self.planned.names, stated.micro_per_mwh, strict=True)) if stated else {}

    def period(self, time_s: int) -> int:
        return (time_s - self.planned.day.start_s) // self.planned.assets.duration_s

    def with_planned_price(self, name: str, time_s: int, offer: Curve) -> Curve:
        """Return the offer of a unit that its band holds, with the price that the plan expects."""
        stated = self.planned.plan_prices
        if stated is None or name not in self.units or not (prices := self.planned_prices[name]):
            return offer
        period = self.period(time_s)
        unit = self.units[name]
        planned = held_prices(unit, self.unit_plans[name], prices, USUAL_RULES, stated.has_losses).get(period)
        if planned is None or not offer.fixed_w <= planned.power_w <= offer.highest_w:
            return offer
        band = bands(unit, self.unit_plans[name])[period]
        # The chain cuts an offer to its band, and would drop an anchor among the steps beyond it.
        shared = Band(max(band.low_w, offer.fixed_w), min(band.high_w, offer.highest_w))
        return at_plan(as_curve(within(as_output(offer), shared)), planned)


_day_of = lru_cache(maxsize=4)(Day)


def is_usual(price_micro_per_mwh: int) -> bool:
    """Return whether a price shows neither a shortage nor a surplus."""
    return abs(price_micro_per_mwh) < USUAL_RULES.price_cap_micro_per_mwh


def period_of(models: Models, time_s: int) -> int:
    """Return the period of a time. Outside their day, models repeat."""
    return (time_s - models.day.start_s) // models.assets.duration_s % models.assets.count


def output_at(models: Models, time_s: int) -> Output | None:
    """Return the registered costs of a single unit or bid."""
    period = period_of(models, time_s)
    if models.assets.units:
        return models.assets.units[0].output(period)
    return models.bids[0].output(period) if models.bids else None


class Market:
    """The chain before the gate of `interval`. `followed` has recent schedules, which a stopped node's ledger lacks."""

    def __init__(
        self, view: View, interval: Interval, now_s: float, followed: Schedules, strategic: Collection[str]
    ) -> None:
        self.region = RegionIntervals.of(view)
        self.day_ahead = DayAhead.of(view)
        self.parameters = self.region.parameters
        self.interval = interval
        self.now_s = interval.start_s if self.parameters.stepper else max(now_s, self.parameters.opens_s)
        """The present in the market's own time."""
        self._clock_s = now_s
        self._followed = followed
        self._strategic = strategic
        topic = self.region.scheduled_topic
        self.last_scheduled = max([*followed, *([topic.interval] if topic else [])], default=None)

    @property
    def awaits_schedule(self) -> bool:
        """Whether the schedule of the interval before is still to come, and there is time to wait for it."""
        parameters = self.parameters
        if parameters.stepper or self.interval.start_s == parameters.opens_s or self.last_scheduled == self.shifted(-1):
            return False
        return self._clock_s < self.interval.start_s - parameters.gate_closure_s - parameters.duration_s / 2

    def shifted(self, count: int) -> Interval:
        """Return the interval that is `count` intervals later."""
        return Interval(self.interval.start_s + count * self.interval.duration_s, self.interval.duration_s)

    def earlier(self, span_s: float) -> Iterator[Interval]:
        """Yield the intervals in a span of time before the offered one, the latest first."""
        span_s = min(span_s, self.interval.start_s - self.parameters.opens_s)
        return (self.shifted(-1 - count) for count in range(int(span_s // self.interval.duration_s)))

    @cached_property
    def _plans(self) -> dict[Interval, bytes]:
        return {Interval.of_key(key[len(PLAN_KEY) :]): plan for key, plan in self.day_ahead.records.items(PLAN_KEY)}

    def day_at(self, time_s: int) -> Day | None:
        return next((_day_of(plan) for day, plan in self._plans.items() if day.start_s <= time_s < day.end_s), None)

    def day_of(self, name: str) -> Day | None:
        """Return the plan that a resource follows in the offered interval."""
        day = self.day_at(self.interval.start_s)
        if day is None or name not in day.models:
            return None
        released = self.day_ahead.released(day.planned.day, name)
        return day if released is None or released > self.interval else None

    def models(self, name: str) -> Models | None:
        """Return a resource as its plan describes it, or else as its owner has last registered it."""
        day = self.day_of(name)
        return day.models[name] if day else self.day_ahead.records.find(MODEL_KEY + name.encode(), Models)

    @cached_property
    def open_offers(self) -> Mapping[str, Curve]:
        """The offers that were submitted without a seal."""
        return self.region.offers(self.interval)

    def scheduled(self, name: str, interval: Interval) -> Scheduled | None:
        if interval in self._followed:
            return self._followed[interval].get(name)
        row = self.region.position(interval, name) if interval.start_s >= self.parameters.opens_s else None
        return None if row is None else Scheduled(name, row.power_w, row.price)

    def latest(self, name: str) -> Scheduled | None:
        return None if self.last_scheduled is None else self.scheduled(name, self.last_scheduled)

    def planned_w(self, name: str, time_s: int) -> int | None:
        day = self.day_at(time_s)
        return day.power_w[name][day.period(time_s)] if day and name in day.power_w else None

    def power_w(self, name: str, interval: Interval) -> int:
        """Return the scheduled power. For a schedule that may still come, return the planned or the latest power."""
        if row := self.scheduled(name, interval):
            return row.power_w
        if self.last_scheduled != Interval(max(interval.start_s - interval.duration_s, 0), interval.duration_s):
            return 0
        if interval.end_s < self.now_s:
            return 0
        if (planned_w := self.planned_w(name, interval.start_s)) is not None:
            return planned_w
        return row.power_w if (row := self.latest(name)) else 0

    @cached_property
    def awards(self) -> Mapping[str, Award]:
        """The reserve that the chain keeps free in the offered interval."""
        day = self.day_at(self.interval.start_s)
        return held_awards(self.day_ahead, day.planned, self.interval.start_s) if day else {}

    def needed_w(self, name: str) -> int | None:
        """Return the available power on which the chain counts, if a planned unit picks up or holds reserve."""
        start_s = self.interval.start_s
        day = self.day_at(start_s)
        if day is None or name not in day.units:
            return None
        period = day.period(start_s)
        if name in day.shares and day.shares[name][period] and (output := day.units[name].output(period)):
            return output.max_w
        award = self.awards.get(name)
        return award.position_w + award.up_w if award else None

    @cached_property
    def declared_w(self) -> Mapping[str, int]:
        """The available power that owners have declared for the offered interval."""
        day = self.day_at(self.interval.start_s)
        return declared_w(self.day_ahead, day.planned, self.interval.start_s) if day else {}

    def position(self, name: str) -> Position | None:
        """Return what a resource has sold for the offered interval, unless it was released."""
        return self._positions.get(name) if self.day_of(name) else None

    @cached_property
    def _positions(self) -> dict[str, Position]:
        day = self.day_at(self.interval.start_s)
        if day is None or (priced := day.planned.priced) is None:
            return {}
        period = day.period(self.interval.start_s)
        outputs = {name: output_at(models, self.interval.start_s) or Output(0) for name, models in day.models.items()}
        most_w = {name: max(output.max_w, 0) for name, output in outputs.items()}
        positions = dict(period_positions(priced, period, day.sold, day.units, most_w, USUAL_RULES))
        for name in anchors_of([priced], period, outputs, day.units.keys() - self._strategic):
            positions[name] = replace(positions[name], anchors=True)
        return positions
