"""The totals of a run or a study, as `gridaccord report` prints and shows them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import isnan, nan

from gridaccord.figures.definitions import FIGURES
from gridaccord.figures.overview import Overview

_RARE = ("flexed_cost", "stored_value", "co2_t", "missing_mwh", "spilled_mwh")


def totals_json(overview: Overview) -> dict[str, object]:
    totals = {"hours": float(overview.hours.sum()), **overview.keyed_totals}
    return {"currency": overview.currency, "totals": totals, "regions": overview.region_totals}


def page_totals(overview: Overview, *, has_all_regions: bool = True) -> dict[str, object]:
    """Return the same for a page, whose `regions` are only names."""
    printed = totals_json(overview)
    paid = who_paid(overview, has_all_regions=has_all_regions)
    return {"region_totals": printed.pop("regions"), "who_paid": paid, **printed}


def who_paid(overview: Overview, *, has_all_regions: bool = True) -> dict[str, float] | None:
    """Return what `consumers` paid, and its parts for `producers` with stores and for `operators`, if all are known."""
    paid = round(overview.totals.get("consumer_payments", nan), 2)
    kept = round(overview.totals.get("operator_surplus", nan), 2)
    # Without the other regions, the operators would seem to keep what they have paid for imports.
    if not has_all_regions or isnan(paid - kept):
        return None
    return {"consumers": paid, "producers": paid - kept, "operators": kept}


def trade_texts(overview: Overview, *, has_all_regions: bool) -> dict[str, str]:
    """Return what consumers bought, what it cost, and who got their money, each by its label."""
    totals = overview.totals
    currency = overview.currency
    texts = {}
    if totals.get("demand_mwh", 0) > 0:
        energy = f"{totals['demand_mwh']:,.2f} MWh of electricity in {overview.hours.sum():,g} h"
        texts["trade"] = f"consumers bought {energy}, at {totals['lmp_weighted']:z,.2f} {currency}/MWh on average"
    texts |= total_texts(totals, currency, ["total_cost"])
    if paid := who_paid(overview, has_all_regions=has_all_regions):
        payees = f"producers and stores got {paid['producers']:z,.2f}, and grid operators {paid['operators']:z,.2f}"
        texts["who paid"] = f"consumers paid {paid['consumers']:z,.2f} {currency} as scheduled; {payees}"
    return texts


def total_texts(totals: Mapping[str, float], currency: str, names: Sequence[str]) -> dict[str, str]:
    """Return the text of each of these figures, by its label. Rare figures must be known, and not zero."""
    texts = {}
    for name in names:
        total = totals.get(name, nan)
        if name not in _RARE or not (isnan(total) or round(total, 2) == 0):
            figure = FIGURES[name]
            texts[figure.label] = "unknown" if isnan(total) else f"{total:z,.2f} {figure.unit_in(currency)}"
    return texts
