"""Divides the saving of a variant among the consumers, producers, stores and grids of each region."""

from __future__ import annotations

from collections.abc import Mapping

GROUPS = {
    "consumers": "consumer_surplus",
    "producers": "producer_surplus",
    "stores": "store_surplus",
    "congestion_rent": "congestion_rent",
}
"""The figure that each group gets."""

RegionTotals = Mapping[str, Mapping[str, float | None]]
Gains = dict[str, dict[str, float]]


def gains(base: RegionTotals, variant: RegionTotals) -> Gains:
    """Return the gain of each group in each region. All gains add up to the fall of the total cost."""
    return {
        region: {group: (variant[region][key] or 0.0) - (totals[key] or 0.0) for group, key in GROUPS.items()}
        for region, totals in base.items()
    }
