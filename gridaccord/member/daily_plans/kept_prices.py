"""Keeps the prices that a region's latest plans expect after their day. The chain has no look-ahead.

The next day takes them among its optimal prices, because ramps and stores rely on them. A region without the file still
plans, and its prices are still optimal.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from coordinator.extensions.day_ahead.books import DayPlan
from coordinator.ledger.storage.files import checksum, replace_file
from coordinator.scheduling.pricing.planned import SitePrices
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format

_FORMAT = Format("plan-prices")
_PLANS_KEPT = 31


class KeptPrices:
    """The prices of each look-ahead by the hash of its plan, so that those of a replaced plan never count."""

    def __init__(self, chain_folder: Path) -> None:
        self._file = chain_folder / "plan-prices.json"

    def keep(self, plan: DayPlan, prices: Mapping[str, tuple[int, ...]]) -> None:
        """Store the part of a plan's prices that lies after its day."""
        later = {site: own[plan.assets.count :] for site, own in prices.items() if len(own) > plan.assets.count}
        earlier = self._by_plan()
        if earlier.pop(_key(plan), {}) or later:
            entries = [*earlier.items(), (_key(plan), later)]
            self._file.parent.mkdir(parents=True, exist_ok=True)
            replace_file(self._file, json_text(_FORMAT.stamped({"plans": dict(entries[-_PLANS_KEPT:])})).encode())

    def after(self, plan: DayPlan) -> SitePrices:
        """Return the prices that a plan expects after its day, if it was made here."""
        return {site: tuple(own) for site, own in self._by_plan().get(_key(plan), {}).items()}

    def _by_plan(self) -> dict[str, dict[str, list[int]]]:
        return dict(_FORMAT.read_json(self._file)["plans"]) if self._file.is_file() else {}


def _key(plan: DayPlan) -> str:
    return checksum(plan.encode()).hex()
