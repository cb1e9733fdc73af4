"""The prices of binding ramps in a day that has a plan, but no day-ahead market.

Suppose that a unit at 20 ramps up as fast as it can, while a unit at 70 fills the gap in the next two hours. One more
MW now costs 20, and saves 50 twice, so its price is -80. The band of one interval cannot show that. The program of the
day-ahead market can, and the ramping unit then offers a few watts at that price.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from coordinator.commitment.bands import tight_intervals
from coordinator.commitment.disclosure import RegionDay, disclosed_order, disclosure_of
from coordinator.commitment.model import Plan
from coordinator.commitment.pricing.step import Grid, planned_prices
from coordinator.commitment.programs.day_program import is_in_doubt
from coordinator.market.last_mw import MOST_GRAIN_W
from coordinator.market.offers import MarketRules


class Anchor(NamedTuple):
    power_w: int
    price_micro_per_mwh: int


def ramp_anchors(
    regions: Sequence[tuple[RegionDay, Grid]], plans: Sequence[Plan], rules: MarketRules
) -> dict[int, dict[str, Anchor]]:
    """Return the anchors by interval and unit. `plans` are those of the last turn. Raises SolverError.

    With losses there are none, because the market then leaves the plan by more than a few watts.
    """
    disclosures = [disclosure_of(day, *grid) for day, grid in regions]
    anchors: dict[int, dict[str, Anchor]] = {}
    if is_in_doubt(disclosures):
        return anchors
    for (day, _), disclosure, plan, prices in zip(
        regions, disclosures, plans, planned_prices(disclosures, plans, rules), strict=True
    ):
        for name, unit, own, site in zip(
            disclosed_order(day), disclosure.assets.units, plan.units, disclosure.sites, strict=False
        ):
            for number in tight_intervals(unit, own):
                price = rules.capped(prices[site][number], margin_micro=1)
                if own.power_w[number] > MOST_GRAIN_W:
                    anchors.setdefault(number, {})[name] = Anchor(own.power_w[number], price)
    return anchors
