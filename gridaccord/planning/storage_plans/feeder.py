"""The look-ahead of the stores in one feeder, which learns only the prices at its head."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np

from actors.fleet.plan import Target
from actors.fleet.storage import UNITS_PER_WH
from coordinator.market.feeders.bid import without_idle_outages
from coordinator.market.offers import MICRO, MarketRules, Offer, Step, build_book, tabulate
from coordinator.scheduling.model import Worth
from coordinator.scheduling.programs.feeder_answers import Answer, AnsweringProgram
from coordinator.scheduling.programs.feeder_sketch import Sketch
from coordinator.scheduling.programs.look_ahead import LookAhead
from coordinator.scheduling.programs.periods import Period, Spreads
from gridaccord.planning.storage_plans.bound import buy_first_energy, selling_at
from gridaccord.planning.storage_plans.outlook import Outlook
from gridaccord.planning.storage_plans.targets import Trajectory, in_whole_watts, targets_of
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.store_sites import StoreSite, first_energies_wh, store_limits
from topology.arrays import FloatArray
from topology.dc import DcNetwork

_IDLE_W = 1 << 16
"""The head also supplies the losses of idle transformers."""
_HELD_WH = 1
"""A planned level is rounded by less than this."""


def lone_bus(name: str, bus: str) -> DcNetwork:
    none = np.zeros(0, dtype=np.int64)
    return DcNetwork(name, (bus,), (), (), none, none, none, none, none, none)


class FeederHorizon(NamedTuple):
    """All that a feeder knows about the intervals with these `numbers`. Its head is bus 0 of its networks.

    `offers` are those of its resources besides the stores.
    """

    numbers: range
    duration_s: int
    weights_h: Sequence[float]
    networks: Sequence[DcNetwork]
    offers: Sequence[Sequence[Offer]]
    sites: Sequence[StoreSite]
    rules: MarketRules

    def during(self, numbers: range, weights_h: Sequence[float]) -> FeederHorizon:
        rows = slice(numbers.start - self.numbers.start, numbers.stop - self.numbers.start)
        own = self._replace(networks=self.networks[rows], offers=self.offers[rows])
        return own._replace(numbers=numbers, weights_h=weights_h)

    def terminal_values(
        self, stops: Sequence[int], head_micro_per_mwh: Sequence[int], ends: Mapping[str, Any]
    ) -> list[list[Worth]]:
        """Return the value of each store's energy before each of these intervals, given a forecast of the prices.

        `ends` are the keywords of `Outlook` for the seams of the horizon. Raises SolverError.
        """

        def period(number: int) -> Period:
            return self.period(number, head_micro_per_mwh[number - self.numbers.start])

        outlook = Outlook(self.numbers, self.duration_s, period, self.sites, self.rules, **ends)
        return [*map(outlook.steering_values, stops)]

    def forgone_profit(
        self,
        targets: Sequence[Sequence[Target]],
        last_rows: Sequence[int],
        terminal: Sequence[Worth],
        ends: Mapping[str, Any],
    ) -> float:
        """Return how much more the stores could earn at their planned prices with other levels between the days.

        `last_rows` has the place of each day's last interval. By weak duality, one plan of all days saves no more
        with the same units running. At the seams of a part, stores may trade at their water values. Raises SolverError.
        """
        count = len(self.numbers)
        bus = self.sites[0].bus
        # The LMPs already price the feeder's grid, so each store trades any power at its own.
        sites = [replace(site, bus=bus) for site in self.sites]
        alone = self._replace(networks=[lone_bus(bus, bus)] * count, offers=[()] * count)
        periods = [alone.period(number, 0) for number in self.numbers]
        price_per_mwh = np.array([[target.price_micro_per_mwh for target in own] for own in targets]).T / MICRO
        at_seams: list[Mapping[str, float]] = [
            {} if ends["is_undivided"] else ends[key] for key in ("first_values", "final_values")
        ]
        bought, sold = (np.array([values.get(site.store.name, np.nan) for site in sites]) for values in at_seams)
        terminal = selling_at(sold, sites, self.numbers.stop, terminal)

        def least_cost(held: Sequence[int]) -> float:
            limits = store_limits([site.store for site in sites], self.numbers)
            for row in held:
                level_wh = np.array([own[row].level for own in targets]) / UNITS_PER_WH
                limits.least_wh[row] = (level_wh - _HELD_WH).clip(limits.least_wh[row], limits.most_wh[row])
                limits.most_wh[row] = (level_wh + _HELD_WH).clip(limits.least_wh[row], limits.most_wh[row])
            program = LookAhead(periods, sites, limits, first_energies_wh(sites), terminal, self.rules)
            if not held:
                buy_first_energy(program, bought, sites, self.numbers.start)
            program.settle_with(Spreads(price_per_mwh, price_per_mwh))
            return program.plan().objective

        return max(least_cost(last_rows) - least_cost([]), 0.0)

    def period(self, number: int, head_micro_per_mwh: int | None) -> Period:
        """Return an interval. If the head has a price, the parent buys and sells any power at it."""
        place = number - self.numbers.start
        network = without_idle_outages(self.networks[place])
        offers = self.offers[place]
        if head_micro_per_mwh is not None:
            limits = (site.store.limits_in(number) for site in self.sites)
            own_w = sum(abs(offer.fixed_w) + sum(step.width_w for step in offer.steps) for offer in offers)
            stores_w = sum(max(limit.charge_w, limit.discharge_w + limit.solar_w) for limit in limits)
            reach_w = 2 * (own_w + stores_w) + _IDLE_W
            offers = [*offers, Offer("parent", network.bus_ids[0], -reach_w, (Step(2 * reach_w, head_micro_per_mwh),))]
        position = {site: at for at, site in enumerate(network.site_ids)}
        steps = tabulate(build_book(offers, {}, position, self.rules), self.rules).steps
        return Period(network, steps, self.duration_s / SECONDS_PER_HOUR, self.weights_h[place])


@dataclass(frozen=True)
class FeederDay:
    """A feeder in a day and its look-ahead. Its stores begin at `levels`. It keeps its program between its answers."""

    horizon: FeederHorizon
    levels: Sequence[int]
    terminal: Sequence[Worth]

    def most_export_mw(self) -> FloatArray:
        """Raises SolverError."""
        return self._program.most_export_mw()

    def sketch(self, most_export_mw: FloatArray) -> Sketch:
        horizon = self.horizon
        periods = [horizon.period(number, None) for number in horizon.numbers]
        limits = store_limits([site.store for site in horizon.sites], horizon.numbers)
        return Sketch(periods, limits, np.array(self.levels) / UNITS_PER_WH, self.terminal, most_export_mw)

    @cached_property
    def _program(self) -> AnsweringProgram:
        horizon = self.horizon
        periods = [horizon.period(number, 0) for number in horizon.numbers]
        limits = store_limits([site.store for site in horizon.sites], horizon.numbers)
        initial_wh = np.array(self.levels) / UNITS_PER_WH
        return AnsweringProgram(periods, horizon.sites, limits, initial_wh, self.terminal, horizon.rules)

    def answer(self, price_per_mwh: FloatArray) -> Answer:
        """Raises SolverError."""
        return self._program.answer(price_per_mwh)

    def targets(
        self, price_per_mwh: FloatArray, mixed_w: FloatArray, lowest: Sequence[Sequence[int]]
    ) -> list[list[Target]]:
        """Return the targets with which each store follows the mix. Call this last. Raises SolverError.

        Each answer in the mix is optimal at the last prices. So the LMPs of any optimum also fit the mix.
        """
        horizon = self.horizon
        plan = self._program.plan_at(price_per_mwh)
        reserved_wh = self._program.reserved_wh(plan)
        whole_w = in_whole_watts(mixed_w)
        targets = []
        for column, (site, level) in enumerate(zip(horizon.sites, self.levels, strict=True)):
            trajectory = Trajectory.of(plan, reserved_wh, column)._replace(spilled_wh=())
            trajectory = trajectory._replace(power_w=mixed_w[:, column].tolist(), whole_w=whole_w[:, column].tolist())
            first = horizon.numbers.start
            targets.append(targets_of(site.store, first, level, trajectory, lowest[column], horizon.duration_s))
        return targets
