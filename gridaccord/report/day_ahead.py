"""The figures of the day-ahead stage, from its tables."""

from __future__ import annotations

from collections import Counter
from typing import Any

from gridaccord.report.figures import Tables


def day_ahead_figures(tables: Tables) -> dict[str, Any] | None:
    """Return the schedules of the units that ran, and the totals of each region. None without a day-ahead stage."""
    if "commitment" not in tables:
        return None
    place = {start: number for number, start in enumerate(sorted(tables["intervals"]["interval"].to_pylist()))}
    units: dict[tuple[str, str], list[float | None]] = {}
    totals: dict[str, Counter[str]] = {}
    for row in tables["commitment"].to_pylist():
        own = totals.setdefault(row["region"], Counter())
        if row["on"] is not None and row["interval"] in place:
            own.update(starts=int(row["starts"]), switching_micro=round(row["switching_cost_eur"] * 10**6))
            if row["on"]:
                powers_mw = units.setdefault((row["region"], row["resource"]), [None] * len(place))
                powers_mw[place[row["interval"]]] = row["scheduled_mw"]
    paid = Counter[tuple[str, str]]()
    for row in tables["side_payments"].to_pylist():
        if row["resource"] is not None:
            paid[row["region"], row["resource"]] += row["amount_micro"]
            totals[row["region"]]["paid_micro"] += row["amount_micro"]
    return {
        "units": [
            {"region": region, "unit": unit, "power_mw": powers_mw} for (region, unit), powers_mw in units.items()
        ],
        "areas": {
            region: {name: own[name] for name in ("starts", "switching_micro", "paid_micro")}
            for region, own in totals.items()
        },
        "paid": [{"region": region, "unit": unit, "micro": micro} for (region, unit), micro in (+paid).most_common()],
    }
