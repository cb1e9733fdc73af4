"""The offers of all resources in all intervals. They equal those of the fleets in a run (`scenario.case_plan`).

An object for each offer would take most of a simulation's time and memory. Loads, constant units and units with a
single price are therefore rows of tables. Only stores, strategies, households and other units make their own offers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from actors.fleet.bidders import Bidder, Store, Strategic
from actors.fleet.plan import CONVERTER, LOAD, PER_MILLE, STORES, FleetPlan, PlannedStrategy
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MICRO, Step
from gridaccord.scenario.case_plan import buses_of_resources, case_intervals, forecast_of
from gridaccord.scenario.forecast import expected_prices
from gridaccord.scenario.market import ScenarioMarket
from gridaccord.simulation.book import Book
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import build_dc_network
from topology.grid import LINK_LOSSES, CostRow, Resource, load_name
from topology.units import W_PER_MW
from topology.varying import QUANTITIES

_MOST = 1 << 60
_Whole = IntArray | int
"""One value for all intervals, or a value for each."""


class _Row(NamedTuple):
    """The offers of a resource in all intervals."""

    fixed_w: _Whole = 0
    fixed_cost_micro_per_h: _Whole = 0
    steps: Sequence[tuple[_Whole, _Whole]] = ()


class _Table:
    """A vector for each interval. Only the entries that vary take memory."""

    def __init__(self, entries: Sequence[_Whole]) -> None:
        self._usual = np.array([0 if np.ndim(one) else one for one in entries], dtype=np.int64)
        self._varying = np.flatnonzero([np.ndim(one) for one in entries])
        self._values = np.array([entries[place] for place in self._varying.tolist()], dtype=np.int64).T.copy()

    def at(self, number: int) -> IntArray:
        values = self._usual.copy()
        if self._varying.size:
            values[self._varying] = self._values[number]
        return values


class OfferTables:
    """All that is known about a market's offers in advance. Simulations of the same market share it.

    `names` has the resources: first those in tables, then those with `curves`, then stores. `sites` has their buses.
    """

    def __init__(self, market: ScenarioMarket, strategic: Sequence[str]) -> None:
        """`strategic` has the ids of the units with a strategy. Raises OfferError."""
        self.market = market
        case, parameters, first = market.case, market.parameters, market.intervals[0]
        planned = {name for offers in parameters.planned.values() for name in offers}
        units, names = [one for one in case.grid.resources if one.in_service], case.grid.resource_names
        units = [one for one in units if names[one.id] not in planned]
        self._series: dict[str, set[str]] = {}
        for element, owner in {key for one in market.intervals for key in one.changes}:
            if QUANTITIES[element].owner == "unit":
                self._series.setdefault(owner, set()).add(element)
        costs = {cost.resource: cost for cost in case.costs}
        at_first = {offer.id: Curve.of(offer) for offer in parameters.unit_offers(case, first)}
        found = {one.id: self._unit_row(one, costs.get(one.id), at_first[names[one.id]]) for one in units}
        rows = {names[unit]: row for unit, row in found.items() if row and unit not in strategic}
        self.curves: dict[str, Sequence[Curve]] = {
            names[unit]: self._curves_of(row) for unit, row in found.items() if row and unit in strategic
        }
        self.curves |= self._other_units([one for one in units if found[one.id] is None])
        of_plans = (one for plan in market.plans.values() for one in plan.resources)
        self.curves |= {one.name: one.curves for one in of_plans if one.name in planned}
        self.curves |= {home.resource.name: home.resource.curves for home in parameters.homes}
        rows |= dict(self._load_rows())
        self.names = (*rows, *self.curves, *(site.store.name for site in parameters.stores))
        self.sites = tuple(map(buses_of_resources(case, parameters).__getitem__, self.names))
        self._owner = np.repeat(np.arange(len(rows)), [len(row.steps) for row in rows.values()])
        self._fixed_w = _Table([row.fixed_w for row in rows.values()])
        self._fixed_cost = _Table([row.fixed_cost_micro_per_h for row in rows.values()])
        steps = [step for row in rows.values() for step in row.steps]
        self._width_w, self._price = (_Table([step[part] for step in steps]) for part in (0, 1))
        self.forecasts = self._forecasts() if parameters.stores else {}

    def book(self, number: int, curves: Sequence[Curve], slots: Sequence[int]) -> Book:
        """Return the offers of an interval. `curves` are those that are not in tables; each gets `slots` steps."""
        fixed_w, empty = self._fixed_w.at(number), Step(0, 0)
        padded = [
            step
            for curve, count in zip(curves, slots, strict=True)
            for step in (*curve.steps, *(empty,) * (count - len(curve.steps)))
        ]
        steps = np.array(padded, dtype=np.int64).reshape(-1, 2)
        own = np.array([(one.fixed_w, one.fixed_cost_micro_per_h) for one in curves], dtype=np.int64).reshape(-1, 2)
        owner = np.arange(len(fixed_w), len(fixed_w) + len(curves)).repeat(np.array(slots, dtype=np.int64))
        return Book(
            np.concatenate([fixed_w, own[:, 0]]),
            np.concatenate([self._fixed_cost.at(number), own[:, 1]]),
            np.concatenate([self._owner, owner]),
            np.concatenate([self._width_w.at(number), steps[:, 0]]),
            np.concatenate([self._price.at(number), steps[:, 1]]),
        )

    def _unit_row(self, unit: Resource, cost: CostRow | None, first: Curve) -> _Row | None:
        """Return the offers of a unit, or None if they vary and do not have a single price."""
        intervals, series = self.market.intervals, self._series.get(unit.id, set())
        has_most, has_least = unit.id in intervals[0].available_mw, unit.id in intervals[0].must_take_mw
        if unit.kind == LINK_LOSSES or (cost and any(cost.polynomial[2:])) or series - {"marginal_cost"}:
            return None
        if not (has_most or has_least or series):
            return _Row(first.fixed_w, first.fixed_cost_micro_per_h, first.steps)
        price: FloatArray | float | None = _single_price(cost)
        if price is None or unit.min_mw < 0:
            return None
        if series:
            price = np.array([one.changes.get(("marginal_cost", unit.id), price) for one in intervals])
        high = np.minimum([one.available_mw[unit.id] for one in intervals] if has_most else unit.max_mw, unit.max_mw)
        low = np.array([one.must_take_mw[unit.id] for one in intervals] if has_least else 0.0)
        rules, price_micro = self.market.parameters.rules, _rounded(price * MICRO)
        is_usual = (low >= 0) & (low <= high) & (price_micro >= rules.price_floor_micro_per_mwh)
        if not np.all(is_usual & (price_micro <= rules.price_cap_micro_per_mwh)):
            return None
        low_w = _rounded(low * W_PER_MW)
        return _Row(low_w, _rounded(price * low * MICRO), [(_rounded(high * W_PER_MW) - low_w, price_micro)])

    def _other_units(self, units: Sequence[Resource]) -> dict[str, tuple[Curve, ...]]:
        """Return the offers of units that fit no table. Equal offers share one object."""
        market, own = self.market, {one.id for one in units}
        resources = tuple(replace(one, in_service=one.id in own) for one in market.case.grid.resources)
        case = replace(market.case, grid=replace(market.case.grid, resources=resources))
        found: dict[str, list[Curve]] = {}
        known: dict[Curve, Curve] = {}
        for interval in market.intervals if units else ():
            for offer in market.parameters.unit_offers(case, interval):
                curve = Curve.of(offer)
                found.setdefault(offer.id, []).append(known.setdefault(curve, curve))
        return {name: tuple(curves) for name, curves in found.items()}

    def _curves_of(self, row: _Row) -> tuple[Curve, ...]:
        def each(values: _Whole) -> list[int]:
            return list(np.broadcast_to(values, len(self.market.intervals)).tolist())

        steps = [map(Step, each(width_w), each(price)) for width_w, price in row.steps]
        return tuple(
            Curve(fixed_w, tuple(step for step in own if step.width_w), fixed_cost)
            for fixed_w, fixed_cost, *own in zip(
                each(row.fixed_w), each(row.fixed_cost_micro_per_h), *steps, strict=True
            )
        )

    def _load_rows(self) -> Iterator[tuple[str, _Row]]:
        """Yield the offers of `case_plan.load_curve`, for all intervals at once."""
        case, parameters = self.market.case, self.market.parameters
        prices = parameters.willingness_micro_per_mwh if parameters.flexible_per_mille else ()
        for name in case.load_buses:
            bus = case.grid.buses[case.grid.bus_position[name]]
            demand_mw = np.array([one.demand_mw.get(name, bus.demand_mw) for one in self.market.intervals])
            demand_w = _rounded((demand_mw + bus.shunt_mw) * W_PER_MW)
            flexible_w = np.maximum(demand_w, 0) * parameters.flexible_per_mille // PER_MILLE
            ends = [flexible_w * part // max(1, len(prices)) for part in range(len(prices) + 1)]
            widths = [end - begin for begin, end in pairwise(ends)]
            yield load_name(name), _Row(-demand_w, 0, list(zip(widths, prices, strict=True)))

    def _forecasts(self) -> dict[str, tuple[int, ...]]:
        """Return the forecast of each store, from the prices of `scenario.forecast`."""
        market, names = self.market, self.names[: -len(self.market.parameters.stores)]
        network, prices = build_dc_network(market.case.grid), None
        if len(network.markets) == 1:
            is_unit = np.array([not name.startswith((CONVERTER, *STORES)) for name in names])
            is_load = np.array([name.startswith(LOAD) for name in names])
            usual = tuple(_unlimited_price(book, is_unit, is_load) for book in self._honest_books())
            prices = dict.fromkeys(self.names[len(names) :], usual)
        else:
            offers = (dict(zip(names, book.curves(), strict=True)) for book in self._honest_books())
            site_of = dict(zip(self.names, self.sites, strict=True))
            prices = expected_prices(network, site_of, offers, market.parameters.rules)
        forecasts = {one: forecast_of(one, market.intervals, market.parameters) for one in set(prices.values())}
        return {name: forecasts[one] for name, one in prices.items()}

    def _honest_books(self) -> Iterator[Book]:
        for number in range(len(self.market.intervals)):
            curves = [own[number] for own in self.curves.values()]
            yield self.book(number, curves, [len(curve.steps) for curve in curves])


def _rounded(values: FloatArray | float) -> IntArray:
    return np.asarray(np.rint(np.clip(values, -_MOST, _MOST)), dtype=np.int64)


def _single_price(cost: CostRow | None) -> float | None:
    """Return the cost per MWh if it is the same at any power, from zero on."""
    if cost is None or (cost.points and not any(cost_per_h for _, cost_per_h in cost.points)):
        return 0.0
    constant, linear = (*cost.polynomial, 0.0, 0.0)[:2]
    return None if cost.points or constant else linear


def _unlimited_price(book: Book, counts: BoolArray, is_load: BoolArray) -> int:
    """Return `actors.fleet.production.unlimited_price` of the resources that `counts` marks."""
    missing_w = -int(book.fixed_w[counts].sum())
    sells = (counts & ~(is_load & (book.fixed_w < 0)))[book.owner] & (book.width_w > 0)
    if missing_w <= 0 or not sells.any():
        return 0
    order = np.argsort(price := book.price_micro_per_mwh[sells])
    last = np.searchsorted(np.cumsum(book.width_w[sells][order]), missing_w)
    return int(price[order[min(int(last), len(order) - 1)]])


class Bidders:
    """The resources that make their own offers, with their state in one simulation."""

    def __init__(self, tables: OfferTables, strategies: Mapping[str, PlannedStrategy]) -> None:
        """`strategies` is keyed by the names of resources. Raises FleetError."""
        market, site_of = tables.market, dict(zip(tables.names, tables.sites, strict=True))
        intervals, seed = case_intervals(market.intervals), market.parameters.seed
        plans = {
            region: FleetPlan(region, owner, seed, intervals, (), (), tables.forecasts)
            for region, owner in market.owners.items()
        }
        self._tables, self._plan_of = tables, {name: plans[market.region_of_site[at]] for name, at in site_of.items()}
        self.stores = {
            one.store.name: Store(self._plan_of[one.store.name], one.store) for one in market.parameters.stores
        }
        self._honest = {name: Bidder(curves) for name, curves in tables.curves.items()} | self.stores
        self._bidders = [
            Strategic(self._plan_of[name], name, one, strategies[name]) if name in strategies else one
            for name, one in self._honest.items()
        ]
        self._is_honest = not strategies
        self._slots = [0] * len(self._bidders)

    def books(self, number: int) -> tuple[Book, Book]:
        """Return the offers of the next interval, and those that the resources would make without strategies."""
        curves = [one.offer(number) for one in self._bidders]
        # The steps keep their places from one interval to the next, so that the solver can keep its program.
        self._slots = [max(count, len(curve.steps)) for count, curve in zip(self._slots, curves, strict=True)]
        offered = self._tables.book(number, curves, self._slots)
        if self._is_honest:
            return offered, offered
        honest = [one.offer(number) for one in self._honest.values()]
        return offered, self._tables.book(number, honest, [len(curve.steps) for curve in honest])

    def operate(self, number: int, power_w: FloatArray, price: FloatArray, extra_per_h: FloatArray) -> None:
        """End the interval. The arrays have an entry for each resource; `price` has the unit of schedules."""
        for place, bidder in enumerate(self._bidders, len(power_w) - len(self._bidders)):
            result = number, round(power_w[place]), round(price[place])
            if isinstance(bidder, Strategic):
                bidder.operate(*result, float(extra_per_h[place]))
            else:
                bidder.operate(*result)
