"""What the strategies of a simulation know in advance: a forecast of prices, and the costs of their firm."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import partial

from actors.fleet.minimums import with_block_as_step
from actors.fleet.strategies import Briefing
from coordinator.interval.statements.schedules import Curve
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.schedules.inputs import committed_units
from gridaccord.scenario.forecast import Forecast
from gridaccord.scenario.horizon import without_gaps
from gridaccord.simulation.offers import OfferTables, OnDemand

_PERIODS_AT_ONCE = 24


class Foreknowledge:
    """The honest market before any plan, as far as it concerns the resources with these `names`.

    A `period` is an interval of the plans. With two stages, all values are those of the forecast.
    """

    def __init__(self, market: ScenarioMarket, tables: OfferTables, names: Collection[str]) -> None:
        self._market = market
        self._expected = market.ahead or market
        self._tables = tables
        self._names = names
        self._site_of = dict(zip(tables.names, tables.sites, strict=True))
        self.running = self._expected.running_costs(names)
        self._prices: dict[int, Forecast] = {}
        self._costs: tuple[int, Mapping[str, Curve]] = -1, {}
        told = without_gaps(market.intervals) if market.intervals[0].moved_from_s is not None else ()
        self._shown_starts_s = {interval.start_s: interval.shown_start_s for interval in told}

    def briefing(self, name: str, firm: Mapping[str, str]) -> Briefing:
        """Return the briefing of a resource. `firm` has the resource of each unit that shares its strategy."""
        market = self._market
        bus = self._site_of[name]
        count = len(market.intervals) if bus in market.case.grid.bus_position else 0
        prices = OnDemand(count, partial(self.price_micro_per_mwh, bus))
        firm_costs = partial(self._firm_costs, firm) if firm else None
        return Briefing(
            market.intervals[0].duration_s, prices, firm_costs, market.parameters.rules, self._shown_starts_s
        )

    def costs(self, period: int) -> Mapping[str, Curve]:
        """Return the true costs of the units and loads. Those of a committed unit are its costs if it runs."""
        if self._costs[0] != period:
            if self._market.ahead:
                costs = {one.id: Curve.of(one) for one in self._expected.offers(period) if one.id in self._names}
            else:
                free = (name for name in self._names if name in self._tables.curves and name not in self.running)
                costs = {name: self._tables.curves[name][period] for name in free}
            self._costs = period, costs | {name: curves[period] for name, curves in self.running.items()}
        return self._costs[1]

    def price_micro_per_mwh(self, bus: str, number: int) -> int:
        """Return the expected price in an interval of real time. Raises SolverError."""
        block, place = divmod(number // self._market.parts, _PERIODS_AT_ONCE)
        if block not in self._prices:
            periods = range(block * _PERIODS_AT_ONCE, len(self._expected.intervals))[:_PERIODS_AT_ONCE]
            case = self._market.case
            # Without day-ahead prices, a committed unit weighs a start in real time against this forecast.
            units = committed_units(case) if self._market.planning.is_committed else ()
            names = (*self._names, *(case.grid.resource_names[unit] for unit in units))
            sites = dict.fromkeys(map(self._site_of.__getitem__, names))
            buses = [site for site in sites if site in self._market.case.grid.bus_position]
            self._prices[block] = self._expected.honest_prices(buses, periods)
        return self._prices[block][bus][place]

    def _firm_costs(self, firm: Mapping[str, str], number: int) -> dict[str, Curve]:
        costs = dict(self.costs(number // self._market.parts))
        costs |= {name: with_block_as_step(costs[name], self._market.parameters.rules) for name in self.running}
        return {unit: costs.get(name, Curve(0, ())) for unit, name in firm.items()}
