"""Divides the saving of a variant among the consumers, producers, stores and grids of each region."""

from __future__ import annotations

from collections.abc import Mapping
from math import isclose

_ROUNDING_SHARE = 1e-6
GROUPS = {
    "consumers": "consumer_surplus",
    "producers": "producer_surplus",
    "stores": "store_surplus",
    "congestion_rent": "congestion_rent",
}
"""The figure that each group gets."""

RegionTotals = Mapping[str, Mapping[str, float | None]]
Gains = dict[str, dict[str, float]]


def has_surpluses(regions: RegionTotals) -> bool:
    return bool(regions) and all(totals.get(key) is not None for totals in regions.values() for key in GROUPS.values())


def gains(base: RegionTotals, variant: RegionTotals) -> Gains:
    """Return the gain of each group in each region. All gains add up to the fall of the total cost."""
    return {
        region: {group: (variant[region][key] or 0.0) - (totals[key] or 0.0) for group, key in GROUPS.items()}
        for region, totals in base.items()
    }


def regions_with_other_loads(base: RegionTotals, variant: RegionTotals) -> list[str]:
    return [
        region
        for region, totals in base.items()
        if not isclose(totals["wanted_mwh"] or 0.0, variant[region]["wanted_mwh"] or 0.0, rel_tol=_ROUNDING_SHARE)
    ]


def gain_rows(by_region: Gains) -> list[list[str]]:
    """Return a table of texts: the headings, a row for each region, and the sums."""
    amounts = [(region, [*of_groups.values()]) for region, of_groups in by_region.items()]
    amounts.append(("all regions", [sum(of_groups[group] for of_groups in by_region.values()) for group in GROUPS]))
    return [
        ["region", *(group.replace("_", " ") for group in GROUPS), "together"],
        *([name, *(f"{gain:+,.0f}" if round(gain) else "0" for gain in (*row, sum(row)))] for name, row in amounts),
    ]
