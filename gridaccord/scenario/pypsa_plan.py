"""PyPSA's plan is optimal only for the market that PyPSA has solved. In any other market, the result is inexact."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from gridaccord.scenario import codes
from gridaccord_base.diagnostics import Diagnostic, without
from gridaccord_base.text import counted
from topology.grid import Case

KEYS_THAT_KEEP_PLAN = (
    *("case", "allow_unread", "plan", "start", "intervals", "part_days", "regions", "groups", "seed", "segments"),
    *("price_reference", "market.round_limit", "market.window_per_mwh", "idle_stores"),
    # The plan is made for these sizes.
    *("extendable", "sizes"),
    # PyPSA commits units too.
    *("commitment", "plan_gap", "plan_nodes", "look_ahead_h"),
    # These act only together with another key.
    *("monitored", "monitored_from_kv", "emergency_factor", "min_margin"),
    # A simulation can replace the scenario's rule, so it checks its own.
    "pricing",
)
"""Every other key of the market makes it differ from PyPSA's, unless it has its default or PyPSA's value."""
PYPSA_VALUES: dict[str, tuple[object, ...]] = {
    "convention": (None, "matpower"),
    "day_ahead": (None, False),
    "saved": (None, False),
    "devices.flexible_share": (0,),
}


def with_plan_doubt(diagnostics: Sequence[Diagnostic], case: Case, causes: Iterable[str]) -> tuple[Diagnostic, ...]:
    """Add these causes to the one diagnostic which says that the plan of a case is for another market."""
    if not case.planned_by_pypsa:
        return tuple(diagnostics)
    code = codes.PLAN_OF_OTHER_MARKET
    earlier = (cause for diagnostic in diagnostics if diagnostic.code == code.name for cause in diagnostic.subjects)
    if not (subjects := sorted({*earlier, *causes})):
        return tuple(diagnostics)
    listed = ", ".join(f"`{key}`" for key in subjects)
    problem = f"[element follows|elements follow] PyPSA's plan, which was made without {listed}"
    return (*without(diagnostics, code), code(counted(problem, case.planned_by_pypsa), subjects))
