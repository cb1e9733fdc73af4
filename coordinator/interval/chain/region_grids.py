"""A region's record of the changes that its operator has announced for the grid.

The chain does not know the grid, so it cannot judge a change. The validators do (`validator/changed_grid.py`).

Key            entry
grid/<number>  Planned; kept while it can matter for a schedule or a first bill
grid_changes   the number of the last change
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

from coordinator.interval.statements.grids import Announced, GridChange, Planned, changes_at
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.view import Records

NAMES_MAX = 1024
"""The most changes that may be in force or planned at a time."""
PLANNED_KEY = b"grid/"
_COUNT = b"grid_changes"
_decoded = lru_cache(2 * NAMES_MAX)(Planned.decode)


@dataclass(frozen=True, slots=True)
class RegionGrids:
    """Entries of the module `interval_region`. Anyone may read them; only that module's handlers write them."""

    records: Records

    @property
    def count(self) -> int:
        """The number of changes that the chain has ever accepted."""
        return int.from_bytes(self.records.get(_COUNT) or b"", "big")

    def planned(self) -> tuple[Planned, ...]:
        """Return the stored changes, in the order of their announcement."""
        return tuple(_decoded(value) for _, value in self.records.items(PLANNED_KEY))

    def at(self, start_s: int) -> tuple[GridChange, ...]:
        """Return the changes in force in the interval that starts at this time."""
        return changes_at(self.planned(), start_s)

    def add(self, change: GridChange, open_s: int, needed_from_s: int) -> Announced:
        """Store a change for the intervals from `open_s` on. Forget those that ended before `needed_from_s`.

        Raises Rejected.
        """
        new = Planned(Announced(self.count + 1, open_s), change)
        replaced_s, names = {change.name: open_s}, set[str]()
        for one in reversed(self.planned()):
            name, known_s = one.change.name, one.announced.open_s
            is_over = max(known_s, 0 if one.change.is_empty else one.change.until_s) <= needed_from_s
            if is_over or (name in replaced_s and replaced_s[name] <= max(known_s, needed_from_s)):
                self.records.delete(_key(one))
            if name not in replaced_s and not one.change.is_empty and one.change.until_s > open_s:
                names.add(name)
            replaced_s[name] = known_s
        if len(names) >= NAMES_MAX:
            raise Rejected("too_many", f"{NAMES_MAX} changes are in force or planned; merge some under one name")
        self.records.put(_key(new), new.encode())
        self.records.put(_COUNT, new.announced.number.to_bytes(4, "big"))
        return new.announced


def _key(planned: Planned) -> bytes:
    return PLANNED_KEY + planned.announced.number.to_bytes(4, "big")
