"""The totals of a run or a study, as `gridaccord report` prints and shows them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import isnan

from gridaccord.figures.definitions import FIGURES
from gridaccord.figures.overview import Overview


def totals_json(overview: Overview) -> dict[str, object]:
    totals = {"hours": float(overview.hours.sum()), **overview.keyed_totals}
    return {"currency": overview.currency, "totals": totals, "regions": overview.region_totals}


def page_totals(overview: Overview) -> dict[str, object]:
    """Return the same for a page, whose `regions` are only names."""
    printed = totals_json(overview)
    return {"region_totals": printed.pop("regions"), **printed}


def total_lines(overview: Overview, names: Sequence[str], unless_zero: Sequence[str] = ()) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each of these figures. Those in `unless_zero` must also be known."""
    for name in (*names, *unless_zero):
        total = overview.totals.get(name, float("nan"))
        if name in names or not (isnan(total) or round(total, 2) == 0):
            label = "price" if name == "lmp_weighted" else name.removesuffix("_mwh").replace("co2_t", "CO2")
            text = "unknown" if isnan(total) else f"{total:z,.2f} {FIGURES[name].unit_in(overview.currency)}"
            yield label.replace("_", " "), text
