"""Simulates one part of a study."""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from dataclasses import replace
from typing import Any, NotRequired, Protocol, TypedDict

from gridaccord.planning.market import market_of
from gridaccord.planning.market_model import ScenarioMarket
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.cycles import with_cycles
from gridaccord.simulation.kept_rules import UnitStates
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.result import Recorder
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.parts.accuracy import Accuracy, accuracy_of
from gridaccord.studies.parts.inputs import Inputs
from gridaccord.studies.parts.seams import (
    StoreState,
    Taps,
    Units,
    stores_of,
    take_over_real_levels,
    take_over_units,
    taps_of,
    units_of,
)
from gridaccord.studies.parts.spans import Span
from gridaccord.studies.parts.strategies import memoryless_strategies
from gridaccord.studies.study_folder.outline import VaryingLimits, clock_changes, outline
from gridaccord.studies.study_folder.part import Part
from gridaccord_base.diagnostics import (
    records,
)
from topology.grid import Case

_LATEST_MARKET: dict[str, ScenarioMarket] = {}
"""By `study_id`. If each part built the whole market, the work would grow with the square of the study's length."""


class Observer(Protocol):
    """Collects further figures from the intervals that follow the warm-up."""

    def add(self, outcome: ClearedOutcome) -> None: ...

    def figures(self, totals: dict[str, float]) -> Any:
        """Return the figures as JSON values, given the totals of the part."""


Observe = Callable[[Simulation], Observer]


class Notes(TypedDict):
    """The facts that join a part with the others. `diagnostics` has those that are not about `incidents`."""

    span: str
    first_units: Units
    last_units: Units
    last_stores: dict[str, StoreState]
    first_taps: NotRequired[Taps]
    last_taps: NotRequired[Taps]
    budgets: NotRequired[Sequence[Sequence[float]]]
    """The `Usage` of each budget."""
    kept_rules: NotRequired[tuple[UnitStates, UnitStates]]
    """The first and last states of the units whose rules the market ignores."""
    diagnostics: list[dict[str, Any]]
    incidents: list[dict[str, Any]]
    figures: Any
    accuracy: Accuracy
    clock_changes: list[str]
    loop_flow_payments: dict[str, float]
    outline: dict[str, Any] | None
    """Only a part without a warm-up has it, so that it is not stored many times."""


def run_part(inputs: Inputs, case: Case, span: Span, observe: Observe | None) -> Generator[float, None, Part]:
    """Yield the number of days that are done, and return the results. Raises the errors of a simulation."""
    with inputs.scenario.opened() as scenario:
        market = _whole_market(scenario, case, span)
        setting = Setting(
            scenario, case, (), inputs.groups, rule=inputs.rule, reshapes=inputs.reshapes, cut=span.cut, market=market
        )
    setting.check_strictly()
    simulation = Simulation(setting, memoryless_strategies(setting), coupled=inputs.coupled)
    simulation.warm_up(span.start_s)
    take_over_real_levels(simulation, span.real_levels_wh)
    if span.units:
        take_over_units(simulation, span.units, span.start_s)
    first_units = span.units or units_of(simulation)
    first_unit_states = simulation.kept_rules.states
    recorder = Recorder(simulation, ac=inputs.ac)
    if span.taps:
        simulation.networks.tap_positions = span.taps["market"]
        if recorder.ac_check:
            recorder.ac_check.check.tap_positions = span.taps["check"]
    first_taps = taps_of(simulation, recorder.ac_check)
    limits = VaryingLimits(setting)
    observer = observe(simulation) if observe else None
    count = sum(span.start_s <= interval.start_s < span.end_s for interval in setting.market.intervals)
    for done in range(1, count + 1):
        outcome = simulation.step()
        recorder.add(outcome)
        limits.add(outcome.cleared)
        if observer:
            observer.add(outcome)
        if done % (count // span.days) == 0:
            yield span.days * done / count
    # Energy at a seam only passes to the next part, so it has no value of its own.
    result = recorder.result(simulation.stored_values if span.is_last else {})
    diagnostics = result.diagnostics
    incidents = simulation.monitor.warnings
    notes = Notes(
        span=span.digest,
        first_units=first_units,
        last_units=units_of(simulation),
        last_stores=stores_of(simulation),
        first_taps=first_taps,
        last_taps=taps_of(simulation, recorder.ac_check),
        budgets=simulation.budgets.usages,
        kept_rules=(first_unit_states, simulation.kept_rules.states),
        diagnostics=records(diagnostic for diagnostic in diagnostics if diagnostic not in incidents),
        incidents=simulation.monitor.log.records(),
        figures=observer.figures(dict(result.totals)) if observer else None,
        accuracy=accuracy_of(simulation, span),
        clock_changes=clock_changes(setting),
        loop_flow_payments=simulation.tally.loop_flow_payments(),
        outline=outline(setting) if span.warm_up_s == span.start_s else None,
    )
    part = Part.of(result, diagnostics, notes)
    return replace(part, tables={**part.tables, **limits.tables(result.intervals.index)})


def _whole_market(scenario: Scenario, case: Case, span: Span) -> ScenarioMarket:
    """Return the market of all parts, and keep it for this process's next part."""
    market = _LATEST_MARKET.get(span.study_id)
    _LATEST_MARKET.clear()
    if market is None:
        market = market_of(scenario, with_cycles(case, span.cycles), on_chains=False, with_plans=False)
    if not span.is_last:
        _LATEST_MARKET[span.study_id] = market
    return market
