"""Tells from the totals of a whole result whether its costs rest on an estimate."""

from __future__ import annotations

from collections.abc import Mapping

from gridaccord.figures import codes
from gridaccord_base.diagnostics import Diagnostic

_NOTABLE_SHARE = 0.005
_CENT = 0.01


def stored_value_warnings(totals: Mapping[str, float | None]) -> list[Diagnostic]:
    """Return a warning if `stored_value` is a notable part of `net_cost`. Names may end in `_eur`, as in runs."""
    stored_value, net_cost = (totals.get(name, totals.get(f"{name}_eur")) for name in ("stored_value", "net_cost"))
    if stored_value is None or net_cost is None:
        return []
    is_notable = abs(stored_value) > _NOTABLE_SHARE * abs(net_cost) + _CENT
    problem = f"stores do not end as they began, so `total_cost` has an estimated `stored_value` of {stored_value:,.2f}"
    return [codes.STORED_VALUE_ESTIMATE(problem, ["stored_value"])] if is_notable else []
