"""Divides the days of a market into parts, and gives each the levels and water values of the stores at its ends."""

from __future__ import annotations

import hashlib
import pickle
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from uuid import uuid4

from actors.fleet.storage import UNITS_PER_WH, stored_after
from gridaccord.planning.allotment import Allotment
from gridaccord.planning.market import ScenarioMarket, market_of
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.planning.schedules.look_ahead import days_seen
from gridaccord.planning.schedules.store_outlook import Excerpts, Levels, StoreOutlook, WaterValues
from gridaccord.refusals import IN_MARKETS, refuse
from gridaccord.simulation.budget_planning import planned_period
from gridaccord.simulation.cycles import NO_CYCLES, Cycles, with_cycles
from gridaccord.simulation.offers import OfferTables
from gridaccord.simulation.pricing import nodal, pricing_rule
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.parts.inputs import Inputs
from gridaccord.studies.parts.seams import StoreState, Taps, Units, states_for_plans
from gridaccord.studies.parts.strategies import memoryless_strategies
from gridaccord_base.diagnostics import without
from gridaccord_base.errors import ConfigurationError
from topology.budgets import without_budgets
from topology.codes import COMMITMENT_IGNORED
from topology.grid import Budget, Case


@dataclass(frozen=True, slots=True)
class Span:
    """The time of a part. Its results cover `days` days, from `start_s` to `end_s`.

    It warms up from `warm_up_s` on, and its plans see up to `horizon_s`.
    """

    warm_up_s: int
    start_s: int
    end_s: int
    horizon_s: int
    days: int
    levels_wh: Levels = field(default_factory=dict)
    seam_values: WaterValues = field(default_factory=dict)
    cycles: Cycles = NO_CYCLES
    """The state in which the cyclic stores begin and end the whole study."""
    packed_excerpts: bytes = field(default=b"", repr=False)
    """The undivided plan of the stores, if the part follows it. It is packed, because a sweep holds all of them."""
    study_id: str = field(default="", repr=False, compare=False)
    """The parts of one division share it."""
    taps: Taps | None = field(default=None, repr=False)
    """The positions at `start_s`, once the part before has run. A warm-up often finds them, so `digest` lacks them."""
    allotment: Allotment | None = field(default=None, repr=False, compare=False)
    units: Units | None = field(default=None, repr=False)
    """The committed units at `start_s`. They are passed on like the `taps`."""
    real_levels_wh: Mapping[str, int] = field(default_factory=dict)
    """The levels at `start_s` after redispatch, if the part before has not left the planned levels."""
    budgets: tuple[Budget, ...] = field(default=(), repr=False, compare=False)
    """The budgets of the whole study. Only its first part has them."""

    @property
    def is_last(self) -> bool:
        return self.end_s == self.horizon_s

    @property
    def is_whole(self) -> bool:
        return self.is_last and self.warm_up_s == self.start_s

    @property
    def digest(self) -> str:
        return hashlib.sha256(repr(self).encode()).hexdigest()

    def beginning_with(self, stores: Mapping[str, StoreState]) -> Span:
        """Return the span whose stores begin at these levels. Within rounding, the planned levels stay."""
        traded_wh = {name: store["traded_wh"] for name, store in stores.items()}
        real_wh = {name: store["real_wh"] for name, store in stores.items()}
        if all(
            abs(level_wh - self.levels_wh[self.start_s][name]) <= stores[name]["rounding_wh"]
            for name, level_wh in (*traded_wh.items(), *real_wh.items())
        ):
            return self
        levels_wh = {**self.levels_wh, self.start_s: traded_wh}
        return replace(self, levels_wh=levels_wh, real_levels_wh=real_wh, packed_excerpts=b"")

    def cut(self, market: ScenarioMarket) -> ScenarioMarket:
        """Return this span of a whole market that has no plans yet. So random draws are those of the whole."""
        return self._cut_stage(market.with_allotment(self.allotment))

    def _cut_stage(self, market: ScenarioMarket) -> ScenarioMarket:
        if self.is_whole:
            return replace(market, excerpts=_unpacked(self.packed_excerpts))
        left = states_for_plans(self.units) if self.units else ()
        return replace(
            market.during(_numbers(market, self.warm_up_s, self.horizon_s)),
            ahead=market.ahead and self._cut_stage(market.ahead),
            levels_wh=_reachable(market, self.levels_wh, (self.start_s, self.end_s, self.horizon_s)),
            seam_values={**market.seam_values, **self.seam_values},
            excerpts=_unpacked(self.packed_excerpts),
            planning=market.planning._replace(warm_up_until_s=self.start_s, left=left),
        )


def divide(inputs: Inputs, case: Case) -> list[Span]:
    """Return the parts of a study. Without `part_days`, there is one. Raises the errors of `Setting`, SolverError."""
    with inputs.scenario.opened() as scenario:
        cycles, optimum, allotment = planned_period(scenario, case, (), inputs.reshapes)
        case = with_cycles(case, cycles)
        market = market_of(scenario, case, on_chains=False, with_plans=False).reshaped(inputs.reshapes)
    certain = without_budgets(without(market.notes, COMMITMENT_IGNORED), market.case)
    scenario.strictness.check(certain)
    refuse(IN_MARKETS, certain, scenario.strictness)
    market = (market.ahead or market).with_allotment(allotment)
    planning = market.planning._replace(is_honest=_is_honest_and_nodal(inputs))
    market = replace(market, planning=planning, optimum=optimum)
    days = market.days
    midnights_s = [*(market.intervals[day.start].start_s for day in days), market.intervals[-1].end_s]
    firsts = range(0, len(days), scenario.part_days or len(days))
    later_days = days_seen(scenario.look_ahead_h)
    levels_wh: Levels = {}
    values: WaterValues = {}
    followed: StoreOutlook | None = None
    if len(firsts) > 1:
        _check_gapless(market)
    if len(firsts) > 1 and market.parameters.stores:
        seams = [(days[at - 1], range(days[at].start, days[: at + later_days][-1].stop)) for at in firsts[1:]]
        outlook = _undivided_outlook(inputs, case, market)
        planned_wh, values = outlook.states_around(seams)
        followed = outlook if _clears_as_planned(inputs, market) else None
        levels_wh = _reachable(market, planned_wh, [midnights_s[first] for first in firsts])
        # The study ends as an undivided one does.
        levels_wh = {time_s: levels for time_s, levels in levels_wh.items() if time_s != midnights_s[-1]}
    elif optimum and _clears_as_planned(inputs, market):
        followed = _undivided_outlook(inputs, case, market)
    study_id = uuid4().hex
    spans = []
    for first, stop in pairwise([*firsts, len(days)]):
        times_s = (
            midnights_s[max(first - 1, 0)],
            midnights_s[first],
            midnights_s[stop],
            midnights_s[: stop + later_days + 1][-1],
        )
        own_wh = {time_s: levels_wh[time_s] for time_s in times_s if time_s in levels_wh}
        own_values = {at: values[at] for at in own_wh if at in values}
        excerpts = followed.excerpts_of(_numbers(market, *ends) for ends in pairwise(times_s)) if followed else {}
        span = Span(*times_s, stop - first, own_wh, own_values, cycles, _packed(excerpts), study_id)
        span = span if first else replace(span, budgets=market.case.budgets)
        spans.append(replace(span, allotment=allotment and allotment.between(span.warm_up_s, span.horizon_s)))
    return spans


def _undivided_outlook(inputs: Inputs, case: Case, market: ScenarioMarket) -> StoreOutlook:
    """Return what the stores of the whole study expect. Without budgets, no unit is committed yet."""
    if _is_honest_and_nodal(inputs):
        if market.allotment and market.allotment.outline:
            # The budgets hold only with the levels that suit the committed units.
            market = market.focused()
            market = market.with_plans(DayPlanner(market).planned_days())
        return OfferTables(market, ()).outlook
    with inputs.scenario.opened() as scenario:
        setting = Setting(scenario, case, rule=inputs.rule, reshapes=inputs.reshapes)
    offering = Simulation(setting, memoryless_strategies(setting)).setting.tables.market
    return offering.ahead.outlook() if offering.ahead else offering.unplanned or offering.outlook()


def _is_honest_and_nodal(inputs: Inputs) -> bool:
    with inputs.scenario.opened() as scenario:
        return not scenario.strategies and (inputs.rule or pricing_rule(scenario.pricing)) is nodal


def _clears_as_planned(inputs: Inputs, market: ScenarioMarket) -> bool:
    """Return whether the market has just the offers and limits that the look-ahead expects.

    Otherwise stores drift from their plan, and a part needs its own, which holds them to the levels of its last seam.
    """
    return _is_honest_and_nodal(inputs) and market.is_as_planned


def _packed(excerpts: Excerpts) -> bytes:
    return zlib.compress(pickle.dumps(excerpts), level=1) if excerpts else b""


def _unpacked(packed: bytes) -> Excerpts:
    excerpts: Excerpts = pickle.loads(zlib.decompress(packed)) if packed else {}
    return excerpts


def _check_gapless(market: ScenarioMarket) -> None:
    for earlier, later in pairwise(market.intervals):
        if earlier.end_s != later.start_s:
            problem = f"`part_days` needs intervals without gaps, but there is one before {later.time}"
            raise ConfigurationError(f"{problem}; fill it, or leave out `part_days`")


def _reachable(market: ScenarioMarket, levels_wh: Levels, times_s: Sequence[int]) -> Levels:
    """Lower the levels at these times to those that full power can reach from the time before."""
    lowered_wh = {time_s: dict(levels) for time_s, levels in levels_wh.items()}
    duration_s = market.intervals[0].duration_s
    for start_s, end_s in pairwise(time_s for time_s in times_s if time_s in levels_wh):
        for store in (site.store for site in market.parameters.stores):
            level = lowered_wh[start_s][store.name] * UNITS_PER_WH
            for number in _numbers(market, start_s, end_s):
                limits = store.limits_in(number)
                power_w = limits.solar_w + store.direction * limits.charge_w
                level = stored_after(store, number, level, power_w, duration_s)
            lowered_wh[end_s][store.name] = min(lowered_wh[end_s][store.name], max(level, 0) // UNITS_PER_WH)
    return lowered_wh


def _numbers(market: ScenarioMarket, start_s: int, end_s: int) -> range:
    first = market.intervals[0]
    return range((start_s - first.start_s) // first.duration_s, (end_s - first.start_s) // first.duration_s)
