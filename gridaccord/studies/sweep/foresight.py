"""Computes the lowest possible cost of a scenario, if all intervals are known in advance.

A real market costs at least as much, because of strategies, forecast errors and the windows of the look-ahead.
A sweep's table shows this lower bound next to the cost of the simulated market. Both use the same program.

Only stores connect the intervals, so the optimum is found in stages of a day. Each stage looks as far ahead again as it
is long, and hands the stored energy and its marginal value to the next. That stage is solved once more, free to buy
any initial energy at this value. These relaxed stages add up to a lower bound (Lagrangian duality). If none of them is
cheaper, the result is the optimum of one program over all intervals. Otherwise two stages become one, so memory grows
only with the time for which stores really hold their energy.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from actors.fleet.production import profit, stored_price, withdrawal_cost
from actors.fleet.roles import Role
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MICRO, MarketRules, StepKind, build_book, tabulate
from coordinator.scheduling.model import Worth
from coordinator.scheduling.programs.look_ahead import LookAhead, Plan
from coordinator.scheduling.programs.periods import Period
from gridaccord.planning.market import ScenarioMarket
from gridaccord.scenario.store_sites import StoreSite, store_limits
from topology.arrays import FloatArray
from topology.regions import RegionCut
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

_STAGE_HOURS = _STAGE_INTERVALS_MIN = 24
_GAP = 1e-7
"""The relative difference at which a stage counts as equal to its lower bound."""


@dataclass(frozen=True, slots=True)
class Foresight:
    """The optimum over all intervals, in money and MWh.

    `cost` = production cost + value of the demand that customers gave up - value of the energy added to stores -
    value of the energy that units withdrew. It includes no penalty for unserved demand.
    """

    cost: float
    shed_mwh: float


@dataclass(frozen=True, slots=True)
class _Boundary:
    """The energy of each store before an interval, its marginal value, and the results of all earlier intervals."""

    number: int
    stored_wh: FloatArray
    value_per_mwh: FloatArray
    cost: float = 0.0
    shed_mwh: float = 0.0


def foresight(
    market: ScenarioMarket,
    cut: RegionCut | Sequence[RegionCut],
    rules: MarketRules,
    resources: Mapping[str, Resource],
    prices_micro_per_mwh: Mapping[str, Sequence[int]],
) -> Foresight:
    """Return the optimum of all intervals, with all regions coupled. `cut` may have a network for each interval.

    `prices_micro_per_mwh` has a series of prices for each price taker. The mean of a series determines the value of the
    energy that is left in the store at the end.

    Raises SolverError if no proven optimum is found.
    """
    horizon, count = _Horizon(market, cut, rules, resources, prices_micro_per_mwh), len(market.intervals)
    length = max(_STAGE_INTERVALS_MIN, round(_STAGE_HOURS / horizon.length_h))
    first = _Boundary(0, np.array([float(store.stored_wh) for store in horizon.stores]), np.zeros(len(horizon.stores)))
    boundaries, stop = [first], length
    while boundaries[-1].number < count:
        if (reached := horizon.stage(boundaries[-1], stop)) is not None:
            boundaries.append(reached)
            stop = reached.number + length
        else:
            stop = max(stop, 2 * boundaries.pop().number - boundaries[-1].number)
    last, fixed = boundaries[-1], sum(horizon.fixed_cost.values())
    gained = float((last.stored_wh - first.stored_wh) @ horizon.last_value_per_mwh) * market.repetitions / W_PER_MW
    return Foresight(fixed + last.cost - gained, last.shed_mwh)


class _Horizon:
    """All intervals of a market, and the programs of their stages."""

    def __init__(
        self,
        market: ScenarioMarket,
        cut: RegionCut | Sequence[RegionCut],
        rules: MarketRules,
        resources: Mapping[str, Resource],
        prices_micro_per_mwh: Mapping[str, Sequence[int]],
    ) -> None:
        self._market, self._rules = market, rules
        self.fixed_cost: dict[int, float] = {}
        self.length_h = market.intervals[0].duration_s / SECONDS_PER_HOUR
        self.weights_h = [one.hours for one in market.intervals]
        self._cuts = [cut] * len(self.weights_h) if isinstance(cut, RegionCut) else cut
        self.stores = stores = [site.store for site in market.parameters.stores]
        self._sites = [StoreSite(resources[store.name].bus, store) for store in stores]
        prices = [
            stored_price(prices_micro_per_mwh[store.name], store) if store.is_price_taker else 0 for store in stores
        ]
        self.last_value_per_mwh = np.array(prices, dtype=np.float64) / MICRO
        self._fuel_per_mwh = np.array([(store.fuel_micro_per_mwh or 0) / MICRO for store in stores])

    def stage(self, first: _Boundary, stop: int) -> _Boundary | None:
        """Solve the intervals from `first` to `stop`, or to the end if it is near.

        Return None if these intervals show that the earlier stage should have left other energy.
        """
        count, total = len(self.stores), len(self.weights_h)
        end = min(total, 2 * stop - first.number if count else stop)
        periods = [*map(self._period, range(first.number, end))]
        plan = self._program(first, periods, self.last_value_per_mwh).plan()
        value_per_mwh = self.last_value_per_mwh
        if count and end < total:
            periods = periods[: stop - first.number]
            value_per_mwh = plan.value_per_mwh[len(periods)] * store_limits(self.stores, [stop]).kept[0]
        if first.number and count and not self._is_optimal(first, periods, value_per_mwh, plan):
            return None
        cost = first.cost + self._own_costs(plan, range(first.number, first.number + len(periods)))
        shed_mwh = first.shed_mwh
        planned = zip(periods, self._market.intervals[first.number :], plan.accepted_w, plan.power_w, strict=False)
        for (_, steps, _, hours), timed, accepted_w, power_w in planned:
            price_per_mwh = steps.price_micro_per_mwh * (steps.kind == StepKind.OFFER) / MICRO
            cost += hours * float(accepted_w @ price_per_mwh + power_w @ self._fuel_per_mwh) / W_PER_MW
            shed_mwh += timed.energy_hours * float(accepted_w[steps.kind == StepKind.SHED].sum()) / W_PER_MW
        return _Boundary(first.number + len(periods), plan.level_wh[len(periods) - 1], value_per_mwh, cost, shed_mwh)

    def _own_costs(self, plan: Plan, numbers: range) -> float:
        """Return the costs of the stores in the first intervals of a plan."""
        assert plan.spilled_wh is not None
        states = np.stack([plan.power_w, plan.spilled_wh / self.length_h, plan.level_wh], axis=2).tolist()
        return sum(
            self.weights_h[number] * store.limits_in(number).costs.per_h(*state)
            for number, of_interval in zip(numbers, states, strict=False)
            for store, state in zip(self.stores, of_interval, strict=True)
        )

    def _period(self, number: int) -> Period:
        """Return an interval without stores, and note its cost if no step is accepted."""
        offers = self._market.offers(number)
        identities = self._market.identities
        lowest = ((Curve.of(one), one.fixed_w) for one in offers if identities[one.id].role is not Role.LOAD)
        withdrawing_per_h = sum(withdrawal_cost(identities[offer.id], Curve.of(offer)) for offer in offers)
        self.fixed_cost[number] = self.weights_h[number] * (
            withdrawing_per_h - sum(profit(*one, 0.0) for one in lowest)
        )
        book = build_book(offers, {}, self._market.case.grid.site_position, self._rules)
        steps = tabulate(book, self._rules).steps
        network = self._market.responding(number).network(self._cuts[number].network, book, self._rules)
        return Period(network, steps, self.length_h, self.weights_h[number])

    def _program(self, first: _Boundary, periods: Sequence[Period], value_per_mwh: FloatArray) -> LookAhead:
        limits = store_limits(self.stores, range(first.number, first.number + len(periods)))
        steps = zip(limits.most_wh[-1].tolist(), value_per_mwh.tolist(), strict=True)
        terminal = [Worth(0, ((round(most_wh), round(value * MICRO)),)) for most_wh, value in steps]
        return LookAhead(
            periods,
            self._sites,
            limits,
            first.stored_wh,
            terminal,
            self._rules,
            self._market.repetitions,
            is_cautious=False,
        )

    def _is_optimal(self, first: _Boundary, periods: Sequence[Period], value_per_mwh: FloatArray, plan: Plan) -> bool:
        """Return whether a plan stays optimal in these periods if stores may buy any initial energy at its value."""
        before = store_limits(self.stores, [first.number - 1])
        relaxed = self._program(first, periods, value_per_mwh)
        relaxed.trade_initial_energy(before.least_wh[0], before.most_wh[0], first.value_per_mwh)

        def net_cost(solved: Plan) -> float:
            used_up = solved.initial_wh @ first.value_per_mwh - solved.level_wh[len(periods) - 1] @ value_per_mwh
            return float(solved.cost[: len(periods)].sum() + used_up * self._market.repetitions / W_PER_MW)

        return net_cost(plan) - net_cost(relaxed.plan()) <= _GAP * (1 + float(abs(plan.cost).sum()))
