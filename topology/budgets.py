"""Finds out whether a limit that the market ignores, such as one on CO2, holds anyway.

A dispatch that is optimal without a limit, and keeps it, is also optimal with it. It needs no warning then.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from topology.grid import Budget, Case
from topology.varying import CO2

_Ranges = Mapping[str, tuple[float, float]]
"""The lowest and the highest energy of each unit in MWh."""


def without_kept_budgets(
    diagnostics: Iterable[Diagnostic],
    case: Case,
    energy_mwh: Mapping[str, float] | None = None,
    cleared_h: float | None = None,
) -> tuple[Diagnostic, ...]:
    """Leave out the diagnostics about ignored budgets that hold.

    `energy_mwh` has the weighted energy of each unit, by its id, in a dispatch of `cleared_h` weighted hours. Only a
    dispatch of the whole case can keep a budget. Without a dispatch, a budget must hold for every possible dispatch.
    """
    if not case.budgets:
        return tuple(diagnostics)
    weights_h = np.array(case.table.weights_h if case.series else [1.0])
    if cleared_h is not None and not math.isclose(cleared_h, weights_h.sum()):
        return tuple(diagnostics)
    # Actual values may exceed their forecasts.
    available_mw = {} if case.actual else case.table.of_element("available")
    must_take_mw = case.table.of_element("must_take")
    ranges_mwh = {}
    for unit in case.grid.resources:
        lowest_mw = np.minimum(min(unit.min_mw, 0.0), must_take_mw.get(unit.id, 0.0))
        highest_mw = np.maximum(available_mw.get(unit.id, unit.max_mw), 0.0)
        ranges_mwh[unit.id] = float(np.sum(weights_h * lowest_mw)), float(np.sum(weights_h * highest_mw))
    ranges_mwh |= {name: (mwh, mwh) for name, mwh in (energy_mwh or {}).items()}
    kept = [
        budget
        for budget in case.budgets
        if math.isclose(budget.hours, weights_h.sum()) and _holds(budget, case, ranges_mwh)
    ]
    return tuple(diagnostic for diagnostic in diagnostics if not is_about_budgets(diagnostic, kept))


def without_budgets(diagnostics: Iterable[Diagnostic], case: Case) -> list[Diagnostic]:
    """Return the diagnostics that can be judged before the market clears. The dispatch may yet keep a budget."""
    return [diagnostic for diagnostic in diagnostics if not is_about_budgets(diagnostic, case.budgets)]


def is_about_budgets(diagnostic: Diagnostic, budgets: Iterable[Budget]) -> bool:
    """Return whether each subject of a diagnostic is one of these budgets."""
    subjects = {budget.subject for budget in budgets if budget.code == diagnostic.code}
    return bool(subjects) and subjects.issuperset(diagnostic.subjects)


def _holds(budget: Budget, case: Case, ranges_mwh: _Ranges) -> bool:
    per_mwh = budget.per_mwh
    if budget.limits_co2:
        # A scenario may have added units, or changed their emissions.
        if case.table.of_element(CO2):
            return False
        per_mwh = {unit.id: unit.co2_t_per_mwh for unit in case.grid.resources if unit.co2_t_per_mwh}
    terms = [sorted(factor * mwh for mwh in ranges_mwh.get(name, (0.0, 0.0))) for name, factor in per_mwh.items()]
    return budget.lowest <= sum(low for low, _ in terms) and sum(high for _, high in terms) <= budget.highest
