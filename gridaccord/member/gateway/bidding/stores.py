"""The level and the offer of a battery or a vehicle.

With a position or with planned prices, a store bids around its plan, as one that follows the look-ahead of a study.
Without a plan, it is a price taker. Levels are in the unit of `actors.fleet.storage`.
"""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache

from actors.fleet import storage
from actors.fleet.plan import MILLION, PER_MILLE, Limits, Physics, PlannedStore, StoreCosts
from actors.fleet.production import stored_price
from actors.fleet.storage import UNITS_PER_WH
from actors.fleet.store_offers import USUAL_RULES, needed_power_w, offer_from_target, with_callable_reserve
from coordinator.extensions.day_ahead.books import Models
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.scheduling.model import SECONDS_PER_HOUR
from gridaccord.audit.node_ledger import interval_at
from gridaccord.member.gateway.bidding.keys import StoreSettings
from gridaccord.member.gateway.bidding.market import DAY_S, Day, Market, is_usual, period_of
from gridaccord.member.gateway.bidding.reports import Polled
from gridaccord.planning.storage_plans.targets import Trajectory, targets_of
from topology.grid import offering_site

_RESOLUTION = 0.01
"""Many stores report whole percents. Within this share of the capacity, the schedules tell the level better."""


class RealStore:
    """A store that `settings` or the chain describes. Its `level` holds at `time_s`, and is None while unknown."""

    def __init__(self, name: str, settings: StoreSettings | None, reported_wh: Polled[float] | None) -> None:
        self._name = name
        self._settings = settings
        self._reported_wh = reported_wh
        self._used_report_s: float | None = None
        self._values_of = lru_cache(maxsize=1)(storage.values_of)
        self.time_s = 0.0
        self.level: int | None = None

    def follow(self, market: Market) -> None:
        """Carry the level on through the schedules, and correct it by a new report."""
        present_s = interval_at(market.parameters, market.now_s).start_s
        models = market.models(self._name) if self.level is None else None
        if models and models.assets.stores and 0 <= market.interval.start_s - models.day.start_s <= 2 * DAY_S:
            self.time_s = models.day.start_s
            self.level = models.assets.stores[0].initial_wh * UNITS_PER_WH
        report = self._reported_wh
        if self._settings and report and report.value is not None and report.time_s != self._used_report_s:
            self._used_report_s = report.time_s
            time_s = market.now_s if market.parameters.stepper else max(report.time_s, market.parameters.opens_s)
            level = round(report.value * UNITS_PER_WH)
            resolution = _RESOLUTION * self._settings.capacity_wh * UNITS_PER_WH
            if self.level is None or abs(level - self._level_at(market, time_s)) > resolution:
                self.time_s = time_s
                self.level = level
        if self.level is not None and self.time_s < present_s:
            self.level = self._level_at(market, present_s)
            self.time_s = present_s

    def _level_at(self, market: Market, time_s: float) -> int:
        assert self.level is not None
        return self._carried(market, self.level, self.time_s, time_s, None)

    def _carried(self, market: Market, level: int, from_s: float, until_s: float, day: Day | None) -> int:
        """Return the level after the schedules between two times, or after the positions of a day."""
        duration_s = market.interval.duration_s
        starts_s = range(interval_at(market.parameters, from_s).start_s, int(until_s), duration_s)
        if until_s <= from_s or not starts_s:
            return level
        store = self._model(market, starts_s)
        for number, start_s in enumerate(starts_s):
            interval = Interval(start_s, duration_s)
            power_w = day.power_w[self._name][day.period(start_s)] if day else market.power_w(self._name, interval)
            after, spilled = storage.stored_and_spilled(store, number, level, power_w, duration_s)
            share = (min(until_s, interval.end_s) - max(from_s, start_s)) / duration_s
            level = min(max(level + round((after + spilled - level) * share), 0), store.capacity_wh * UNITS_PER_WH)
        return level

    def _model(self, market: Market, starts_s: range) -> PlannedStore:
        """Return the store in the intervals that start at these times."""
        models = market.models(self._name)
        settings = self._settings
        if models and models.assets.stores and (settings is None or market.day_of(self._name)):
            return _registered_store(models, starts_s)
        assert settings is not None, "a store has settings or a registered model"
        efficiencies = (round(share * MILLION) for share in (settings.charge_efficiency, settings.discharge_efficiency))
        physics = Physics._make((settings.capacity_wh, *efficiencies, MILLION))
        limits = [Limits(settings.charge_w, settings.discharge_w, 0, settings.min_wh)] * len(starts_s)
        return _planned_store(self._name, settings.capacity_wh, limits, [physics])

    def offer(self, market: Market) -> Curve | None:
        """Return the offer from the level at which the interval will begin, or None if that level is unknown."""
        if self.level is None:
            return None
        start_s = market.interval.start_s
        duration_s = market.interval.duration_s
        level = self._level_at(market, start_s)
        day = market.day_of(self._name)
        ready = self._settings.ready if self._settings else None
        end_s = day.planned.day.end_s if day else start_s + DAY_S
        starts_s = range(start_s, ready.next_s(market.interval.end_s) - duration_s + 1 if ready else end_s, duration_s)
        store = self._model(market, starts_s)
        if ready:
            last = replace(store.limits[-1], least_wh=min(ready.level_wh, store.capacity_wh))
            store = replace(store, limits=(*store.limits[:-1], last))
        lowest = storage.lowest_levels(store, range(len(starts_s)), duration_s)
        if day and (self._name in day.sold or day.planned_prices.get(self._name)):
            return self._around_position(market, day, store, level, lowest)
        prices = _expected_prices(market, self._name, starts_s)
        if not (prices or day):
            return Curve(needed_power_w(store, 0, lowest[0], level, duration_s), ())
        store = store.as_price_taker()
        values = self._values_of(store, prices or (0,) * len(starts_s), duration_s)
        curve = storage.offer(store, 0, values[0], level, duration_s)
        if day is None:
            return curve
        # A plan without prices gives nothing to bid around. The store keeps to it as far as its level allows.
        most_w = curve.fixed_w + sum(step.width_w for step in curve.steps)
        return Curve(min(max(day.power_w[self._name][day.period(start_s)], curve.fixed_w), most_w), ())

    def _around_position(self, market: Market, day: Day, store: PlannedStore, level: int, lowest: list[int]) -> Curve:
        start_s = market.interval.start_s
        duration_s = market.interval.duration_s
        sold = day.sold.get(self._name)
        prices = day.prices[sold.site] if sold else day.planned_prices[self._name]
        periods = [*map(day.period, range(start_s, day.planned.day.end_s, duration_s)[: len(lowest)])]
        planned_level = level
        for record in day.models[self._name].assets.stores:
            expected = self._carried(market, record.initial_wh * UNITS_PER_WH, day.planned.day.start_s, start_s, day)
            if abs(expected - level) > _RESOLUTION * store.capacity_wh * UNITS_PER_WH:
                planned_level = expected
        # A position reserves no energy. So in a shortage, the store still offers all that it has.
        trajectory = Trajectory(
            [day.power_w[self._name][period] for period in periods],
            [min(prices[period], USUAL_RULES.price_cap_micro_per_mwh) / MICRO for period in periods],
            [0.0] * len(periods),
            stored_price([*filter(is_usual, prices)], store) / MICRO,
        )
        target = targets_of(store, 0, planned_level, trajectory, lowest, duration_s)[0]
        # A vehicle keeps the energy for its trip, which the day-ahead market does not know.
        if sold and not (self._settings and self._settings.ready):
            for record in day.models[self._name].assets.stores:
                target = with_callable_reserve(
                    store, 0, target, sold.up_w[periods[0]], record.at(periods[0]).min_wh, duration_s
                )
        return offer_from_target(store, 0, target, level, duration_s, USUAL_RULES)


def _registered_store(models: Models, starts_s: range) -> PlannedStore:
    (record,) = models.assets.stores
    limits = []
    physics = []
    for start_s in starts_s:
        period = period_of(models, start_s)
        now = record.at(period)
        kept = (now.kept_ppm / MILLION) ** (starts_s.step / models.assets.duration_s)
        physics.append(Physics(now.max_wh, now.charge_ppm, now.discharge_ppm, round(kept * MILLION)))
        used_wh = round(-record.inflow_w[period] * starts_s.step / SECONDS_PER_HOUR)
        least_wh = record.final_wh if start_s + starts_s.step == models.day.end_s else now.min_wh
        costs = StoreCosts(*now.prices, kinks=record.kinks)
        limits.append(
            Limits(
                record.charge_w[period],
                record.discharge_w[period],
                used_wh,
                least_wh,
                now.solar_w,
                costs,
                record.is_sealed,
            )
        )
    # The price of charging already has the fuel.
    return replace(
        _planned_store(record.name, record.max_wh, limits, physics), fuel_micro_per_mwh=0 if record.burns_fuel else None
    )


def _planned_store(name: str, capacity_wh: int, limits: list[Limits], physics: list[Physics]) -> PlannedStore:
    return PlannedStore(
        name,
        tuple(limits),
        capacity_wh,
        stored_wh=0,
        charge_per_mille=physics[0].charge_ppm // PER_MILLE,
        discharge_per_mille=physics[0].discharge_ppm // PER_MILLE,
        kept_ppm=physics[0].kept_ppm,
        physics=tuple(physics),
    )


def _expected_prices(market: Market, name: str, starts_s: range) -> tuple[int, ...]:
    """Return day-ahead prices, or else those of a day earlier, or else the mean. Without any price, return none."""
    resource = market.region.resource(name)
    prices = {}
    for start_s in starts_s:
        day = market.day_at(start_s)
        if day and resource and (site := offering_site(name, resource.bus, day.prices)) in day.prices:
            prices[start_s] = day.prices[site][day.period(start_s)]
    for interval in market.earlier(DAY_S):
        if row := market.scheduled(name, interval):
            prices.setdefault(interval.start_s + DAY_S, row.price >> PRICE_BITS)
    # A store that expected a shortage to come again would buy at any price.
    usual = {start_s: price for start_s, price in prices.items() if is_usual(price)}
    if not usual:
        return ()
    mean = sum(usual.values()) // len(usual)
    return tuple(usual.get(start_s, mean) for start_s in starts_s)
