"""The simulation as a PettingZoo environment. Agents are units, stores, firms or regions, and a step is an interval.

An agent's action is a mark-up per MWh for each of its units and stores, which is added to all prices of their offers.
The action in a day's first interval also counts for that day's plans, and for its day-ahead market.
In a `daily` environment, a step is a day, and an action has a row of mark-ups for each time of the day.
A store with a positive mark-up buys more and sells less. The reward is the profit of the step under the pricing
rule. For a region, it also counts what its loads pay, and the value of their flexible demand.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from copy import copy, deepcopy
from datetime import datetime
from math import ceil
from numbers import Integral
from typing import Any, ClassVar

import numpy as np
from gymnasium.spaces import Box
from numpy.typing import ArrayLike, NDArray
from pettingzoo import ParallelEnv

from coordinator.market.offers import MICRO
from gridaccord.planning.schedules.inputs import SECONDS_PER_DAY
from gridaccord.refusals import IN_MARKETS, refuse
from gridaccord.scenario.cases import interval_at
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.pricing import PricingRule
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord_base.diagnostics import Diagnostic, warning_texts
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from gridaccord_base.verdicts import StrictError
from topology.arrays import FloatArray, IntArray
from topology.units import W_PER_MW

MARKET_FEATURES = ("hour_utc", "demand_mw")
"""An observation begins with these values of the next interval."""
RESOURCE_FEATURES = ("available_mw", "cost_per_mwh", "stored_mwh", "last_price", "last_power_mw")
"""These values follow for each of the agent's units and stores. The cost is the mean price of its honest offer."""
_SECONDS_PER_HOUR, _HOURS_PER_DAY = 3600, 24
_Vector = NDArray[np.float32]
_Infos = dict[str, dict[str, Any]]
Agents = Sequence[str] | Mapping[str, Sequence[str]]
"""The names of units, stores, loads and regions, or those of firms with what each owns."""


class MarketEnv(ParallelEnv):  # type: ignore[misc]
    """An episode ends where the study does. `resources` lists the units and stores that each agent controls."""

    metadata: ClassVar[dict[str, Any]] = {"name": "gridaccord_market_v0", "render_modes": []}
    render_mode = None

    def __init__(
        self,
        setting_of: Callable[[int | None], Setting],
        agents: Agents | None,
        strategies: Mapping[Any, object],
        rule: PricingRule,
        max_mark_up: float,
        warn: Callable[[Sequence[Diagnostic]], None] | None = None,
        *,
        daily: bool = False,
    ) -> None:
        """`setting_of` takes a seed, or None for that of the scenario. Raises ConfigurationError.

        `warn` receives only the first warning of each kind, because training repeats an episode very often.
        With a strict scenario, this call, `reset` and `step` raise StrictError as soon as there is a doubt.
        """
        self._warn = warn
        self._warned: set[str] = set()
        if not 0 < max_mark_up < np.inf:
            raise ConfigurationError(f"max_mark_up: {max_mark_up} is not allowed; give a positive price per MWh")
        self._setting_of, self._strategies, self._rule = setting_of, strategies, rule
        self.setting = setting = setting_of(None)
        self._strictness = setting.scenario.strictness
        self._owned = _owned(setting, agents)
        bids = np.isin(setting.tables.names, [setting.steerable[unit] for unit in setting.steered])
        self._steered = {agent: places[bids[places]] for agent, places in self._owned.items()}
        self.resources = {agent: [setting.resources[one] for one in own] for agent, own in self._steered.items()}
        self.possible_agents = list(self._owned)
        self.agents: list[str] = []
        intervals = setting.market.intervals
        if daily and len({timed.duration_s for timed in intervals}) > 1:
            raise ConfigurationError("`daily` needs intervals of one length; give the series equal steps")
        self._rows = (ceil(SECONDS_PER_DAY / intervals[0].duration_s),) if daily else ()
        self.action_spaces = {
            agent: Box(-max_mark_up, max_mark_up, (*self._rows, len(own)), np.float32)
            for agent, own in self._steered.items()
        }
        self.observation_spaces = {
            agent: Box(-np.inf, np.inf, (len(MARKET_FEATURES) + len(RESOURCE_FEATURES) * len(own),), np.float32)
            for agent, own in self._steered.items()
        }
        self._check_strictly(lambda: setting.warnings)
        refuse(IN_MARKETS, setting.warnings, self._strictness)

    def __deepcopy__(self, memo: dict[int, object]) -> MarketEnv:
        """Return an environment that continues from the same state. It shares the study, which never changes."""
        memo[id(self._setting_of)], found = self._setting_of, copy(self)
        memo[id(self._warn)] = self._warn
        memo[id(self._warned)] = self._warned
        found.__dict__.update(deepcopy(vars(self), memo))
        return found

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The diagnostics of the present episode so far."""
        if not hasattr(self, "_simulation"):
            return self.setting.diagnostics
        return tuple(self._simulation.diagnostics)

    @property
    def warnings(self) -> tuple[str, ...]:
        """The texts of the `diagnostics`, without the notes."""
        return tuple(warning_texts(self.diagnostics))

    def observation_space(self, agent: str) -> Box:
        return self.observation_spaces[agent]

    def action_space(self, agent: str) -> Box:
        return self.action_spaces[agent]

    def reset(self, seed: int | None = None, options: object = None) -> tuple[dict[str, _Vector], _Infos]:
        """Begin an episode. `seed` replaces that of the scenario from now on.

        `options={"start": 3}` begins with another interval, given by its number or its time. Raises GridAccordError.
        """
        first = self._first(options.get("start", 0) if isinstance(options, Mapping) else 0)
        if seed is not None and seed != self.setting.scenario.seed:
            self.setting = self._setting_of(int(seed))
        self._simulation = Simulation(self.setting, self._strategies, self._rule)
        self._go_to(first)
        self._check_strictly(lambda: self.diagnostics)
        self.agents = list(self.possible_agents)
        return self._observations(None), {agent: {} for agent in self.agents}

    def _go_to(self, first: int) -> None:
        """Starts and uplift are settled for whole days, so a planned day runs from its beginning, without mark-ups."""
        simulation = self._simulation
        if simulation.days and not simulation.stages:
            simulation.go_to(max(start for start in self.setting.day_starts if start <= first))
            while simulation.number < first:
                simulation.step()
        else:
            simulation.go_to(first)

    def _first(self, start: object) -> int:
        intervals = self.setting.market.intervals
        if isinstance(start, str | datetime):
            return intervals.index(interval_at(intervals, str(start), self.setting.scenario.shown_case))
        if not isinstance(start, Integral) or not 0 <= int(start) < len(intervals):
            raise ConfigurationError(f"start: there is no interval {start}; give 0 to {len(intervals) - 1}, or a time")
        return int(start)

    def step(
        self, actions: Mapping[str, ArrayLike]
    ) -> tuple[dict[str, _Vector], dict[str, float], dict[str, bool], dict[str, bool], _Infos]:
        """Run an interval or a day. Actions are clipped to their space, and an agent without one offers honestly."""
        if not self.agents:
            raise ConfigurationError("no episode is running; call reset first")
        mark_up = np.zeros((*self._rows, len(self.setting.resources)))
        for agent, action in actions.items():
            values = self._checked(agent, action)
            mark_up[..., self._steered[agent]] = values
        outcomes = [self._run_interval(mark_up)]
        while self._rows and not self._is_day_over:
            outcomes.append(self._run_interval(mark_up))
        outcome = outcomes[-1]
        is_over = self._simulation.is_over
        profit = np.sum([cleared.profit for cleared in outcomes], axis=0) if self._rows else outcome.profit
        price = np.array([cleared.price_paid for cleared in outcomes]) if self._rows else outcome.price_paid
        power_mw = np.array([cleared.power_mw for cleared in outcomes]) if self._rows else outcome.power_mw
        rewards = {agent: float(profit[places].sum()) for agent, places in self._owned.items()}
        infos = {agent: {"price": price[..., at], "power_mw": power_mw[..., at]} for agent, at in self._steered.items()}
        self.agents = [] if is_over else self.agents
        return (
            self._observations(outcome),
            rewards,
            dict.fromkeys(rewards, False),
            dict.fromkeys(rewards, is_over),
            infos,
        )

    def _run_interval(self, mark_up: FloatArray) -> ClearedOutcome:
        try:
            outcome = self._simulation.step(mark_up)
        except StrictError:
            self.agents = []
            raise
        log = self._simulation.monitor.log
        if self._warn and (new_kinds := log.kinds - self._warned):
            self._warned |= new_kinds
            self._warn([notice.text for notice in log.notices() if notice.kind in new_kinds])
        self._check_strictly(lambda: self._simulation.interval_warnings)
        return outcome

    @property
    def _is_day_over(self) -> bool:
        period, part = divmod(self._simulation.number, self.setting.market.parts)
        return self._simulation.is_over or (not part and period in self.setting.day_starts)

    def render(self) -> None:
        """Do nothing: the environment has no picture."""

    def _check_strictly(self, diagnostics: Callable[[], Sequence[Diagnostic]]) -> None:
        """End the episode with a StrictError if a doubt is refused. Only a strict one takes the time to look."""
        if self._strictness.strict and (refused := self._strictness.refused(diagnostics())):
            self.agents = []
            raise StrictError(refused)

    def _checked(self, agent: str, action: ArrayLike) -> NDArray[np.float64]:
        if agent not in self._steered:
            raise ConfigurationError(f"there is no agent {agent}{suggestion(str(agent), self._steered)}")
        values, space = np.asarray(action, dtype=np.float64), self.action_spaces[agent]
        if self._rows and values.shape == self._rows:
            values = values[:, np.newaxis].repeat(space.shape[1], axis=1)
        if values.shape not in ((), space.shape) or not np.isfinite(values).all():
            count = " rows of ".join(map(str, space.shape))
            raise ConfigurationError(f"action of {agent}: give {count} finite mark-ups, or one for all")
        return np.asarray(values.clip(space.low, space.high))

    def _observations(self, last: ClearedOutcome | None) -> dict[str, _Vector]:
        setting, simulation = self.setting, self._simulation
        features, demand_mw = np.zeros((len(setting.resources), len(RESOURCE_FEATURES))), 0.0
        if not simulation.is_over:
            book = simulation.honest_offers()
            demand_mw = -float(book.fixed_w[setting.is_load].sum()) / W_PER_MW
            features[:, 0] = np.maximum(book.fixed_w + book.offered_w, 0) / W_PER_MW
            asked = book.by_resource(book.width_w * (book.price_micro_per_mwh / MICRO))
            features[:, 1] = asked / np.maximum(book.offered_w, 1)
        features[setting.is_store, 2] = simulation.stores.stored_mwh
        if last is not None:
            features[:, 3], features[:, 4] = last.price_paid, last.power_mw
        intervals = setting.market.intervals
        start_s = intervals[-1].end_s if simulation.is_over else intervals[simulation.number].start_s
        hour = start_s / _SECONDS_PER_HOUR % _HOURS_PER_DAY
        return {
            agent: np.concatenate([(hour, demand_mw), features[own].ravel()], dtype=np.float32)
            for agent, own in self._steered.items()
        }


def holdings(agents: Agents) -> dict[str, list[str]]:
    """Return the units, stores, loads and regions of each agent."""
    if isinstance(agents, Mapping):
        return {str(firm): [own] if isinstance(own, str) else [*map(str, own)] for firm, own in agents.items()}
    return {str(agent): [str(agent)] for agent in ([agents] if isinstance(agents, str) else agents)}


def _owned(setting: Setting, agents: Agents | None) -> dict[str, IntArray]:
    """Return the places of each agent's resources. By default, every unit and store is an agent."""
    place = {name: number for number, name in enumerate(setting.tables.names)}
    single = {unit: np.array([place[name]]) for unit, name in setting.single_agents(setting.market.owners).items()}
    region_of = np.array([setting.market.region_of_site[site] for site in setting.tables.sites])
    regions = {name: np.flatnonzero(region_of == name) for name in setting.market.owners}
    known = regions | {f"region {name}": places for name, places in regions.items()} | single
    chosen = holdings(list(setting.bidding) if agents is None else agents)
    if not (chosen and all(chosen.values())):
        raise ConfigurationError("agents: the list is empty; name units, stores or regions")
    if isinstance(agents, list | tuple) and len(chosen) < len(agents):
        raise ConfigurationError("agents: one is listed twice; leave it out once")
    holder: dict[int, str] = {}
    for agent, part in ((agent, part) for agent, parts in chosen.items() for part in parts):
        if part not in known:
            raise ConfigurationError(f"agents: there is no unit, store or region {part}{suggestion(part, known)}")
        if part not in single and not (setting.is_unit | setting.is_store)[known[part]].any():
            raise ConfigurationError(f"agents: region {part} has no unit or store to control; leave it out")
        for number in known[part].tolist():
            if number in holder:
                problem = f"{setting.resources[number]} belongs to both {holder[number]} and {agent}"
                raise ConfigurationError(f"agents: {problem}; leave one out")
            holder[number] = agent
    return {agent: np.concatenate([known[part] for part in parts]) for agent, parts in chosen.items()}
