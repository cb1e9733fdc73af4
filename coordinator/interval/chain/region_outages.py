"""A region's record of tie-line outages. Each entry announces that a breaker of the region will open or close.

The region's validators repeat the announcements on the hub, in the same order.

Key              entry
breaker/<n>      the n-th Outage; only the last `KEPT` are stored
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.interval.statements.outages import Outage
from coordinator.ledger.machine.view import Records

KEPT = 256
_BREAKER = b"breaker/"


@dataclass(frozen=True, slots=True)
class RegionOutages:
    """Entries of the module `interval_region`. Anyone may read them; only that module's handlers write them."""

    records: Records

    def after(self, number: int) -> tuple[int, Outage] | None:
        """Return (number, outage) for the next stored outage after this number, or None."""
        for key, value in self.records.items(_BREAKER):
            next_number = int.from_bytes(key[len(_BREAKER) :], "big")
            if next_number > number:
                return next_number, Outage.decode(value)
        return None

    def add(self, outage: Outage) -> int:
        """Store the next outage and return its number."""
        keys = [key for key, _ in self.records.items(_BREAKER)]
        number = int.from_bytes(keys[-1][len(_BREAKER) :], "big") + 1 if keys else 1
        self.records.put(_BREAKER + number.to_bytes(4, "big"), outage.encode())
        if len(keys) >= KEPT:
            self.records.delete(keys[0])
        return number
