"""A region's outcome of the day-ahead stage, and the check of its day before the stage begins."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from coordinator.market.offers import MarketRules
from coordinator.scheduling.check import check_assets
from coordinator.scheduling.disclosure import Disclosure, RegionDay, Turn
from coordinator.scheduling.horizon import joined, lasting_unit
from coordinator.scheduling.model import Plan
from coordinator.scheduling.pricing.planned import SitePrices
from coordinator.scheduling.pricing.refinement import Focus
from coordinator.scheduling.pricing.result import Priced
from coordinator.scheduling.pricing.sharing import Sharing, planned_uplift_micro
from coordinator.scheduling.pricing.step import bids_of
from coordinator.scheduling.programs.feasibility import check_possible, is_possible
from coordinator.scheduling.reserves import check_reserves

_ROUNDING_W = 2000


class Planned(NamedTuple):
    """A region's checked plan, the last turn, and the reserve that all regions together require.

    The plan `is_settled` if its limits and losses no longer changed. If the day is `priced`, the plan has the positions
    and the upward awards. They rest on steps with the focus `focus_w`.
    """

    plan: Plan
    turn: Turn
    reserve_w: tuple[int, ...]
    is_settled: bool
    priced: Priced | None = None
    focus_w: Focus | None = None
    sharing: Sharing | None = None
    loss_price_error_per_mwh: float = 0.0
    """How far the marginal losses in day-ahead prices miss those of the positions, on one of the region's lines."""
    prices: SitePrices | None = None
    """In a consortium: the planned prices at the region's units and stores."""

    @property
    def misses(self) -> bool:
        """True if the plans miss demand, a limit or the reserve by more than rounding explains."""
        return self.turn.missing_w > _ROUNDING_W


def checked_day(day: RegionDay, rules: MarketRules) -> RegionDay:
    """Return the day with a look-ahead that each unit can follow. If one cannot, its next day deals with that.

    Raises CommitmentError.
    """
    check_assets(day.assets, rules)
    check_possible(day.assets)
    if day.reserves:
        check_reserves(day.reserves, {*day.site_of, *bids_of(day)}, day.assets.count, rules)
    if day.ahead is None:
        return day
    check_assets(day.ahead.assets, rules)
    both = joined(day.assets, day.ahead.assets)
    units = zip(day.assets.units, day.ahead.assets.units, both.units, strict=True)
    kept = [own if is_possible(one, both.count, both.duration_s) else lasting_unit(unit) for unit, own, one in units]
    replaced = {unit.name for unit, own in zip(kept, day.ahead.assets.units, strict=True) if unit is not own}
    curved = {name: offers for name, offers in day.ahead.curved.items() if name not in replaced}
    return replace(day, ahead=replace(day.ahead, assets=replace(day.ahead.assets, units=tuple(kept)), curved=curved))


def sharing_without_prices(disclosures: Sequence[Disclosure], plans: Sequence[Plan]) -> Sharing:
    prices = [price for region in disclosures for period in region.periods for _, _, price in period.steps]
    outputs = (output for region in disclosures for unit in region.assets.units for output in unit.outputs if output)
    lowest_price = min([0, *prices, *(price for output in outputs for _, price in output.steps)])
    pairs = zip(disclosures, plans, strict=True)
    uplift_micro = sum(sum(planned_uplift_micro(region.assets, plan, None, lowest_price)) for region, plan in pairs)
    return Sharing(tuple(sorted(region.region for region in disclosures)), uplift_micro, lowest_price=lowest_price)
