"""Import and export of resources apart, and for each interval without a schedule, where contracts need them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import gaps_before
from coordinator.interval.metering.counting import Counting
from coordinator.interval.metering.energy import Meters, Point, devices
from coordinator.interval.statements.schedules import Flows, Metered
from coordinator.interval.statements.topics import Interval

_PARTS_MAX = 20_000
"""A bill has about this many parts at most. After a very long time without a market, each covers several intervals."""


@dataclass(frozen=True, slots=True)
class FoundFlows:
    """The flows of the resources for which contracts need them. They are empty where the net energy says it all."""

    step_s: int = 0
    has_gaps: bool = False
    parts: dict[str, tuple[tuple[int, int], ...]] = field(default_factory=dict)

    def changed(self, books: RegionIntervals, interval: Interval) -> set[str]:
        """Return the resources whose flows differ from the billed ones."""
        return {name for name, parts in self.parts.items() if parts != books.flows(interval, name)}

    def encoded(self, rows: Sequence[Metered]) -> bytes:
        """Return `Bill.flows` for a bill with these rows."""
        found = tuple((row.resource, parts) for row in rows if (parts := self.parts.get(row.resource)))
        return Flows(self.step_s, found).encode() if found or self.has_gaps else b""


def flows_of(
    counting: Counting, books: RegionIntervals, interval: Interval, meters: Meters, rows: Sequence[Metered]
) -> FoundFlows:
    """Return the flows for the rows of a bill. Estimated rows get none."""
    period, wanted = books.period(interval), books.wanting_flows(interval)
    if period is None or not wanted:
        return FoundFlows()
    steps = (interval.start_s - period.from_s) // interval.duration_s * len(wanted) // _PARTS_MAX + 1
    step_s = steps * interval.duration_s
    own = {row.resource: meters[row.resource] for row in rows if row.resource in wanted and row.resource in meters}
    names, gaps = devices(own), gaps_before(interval, period, step_s)
    total_wh = counting.count(names, interval, period).energy_wh
    known = [name for name in names if name in total_wh]
    gaps_wh = [counting.count(known, gap, replace(period, from_s=gap.start_s)).energy_wh for gap in gaps]
    rest_wh = {name: total_wh[name] - sum(part.get(name, 0) for part in gaps_wh) for name in known}
    found: dict[str, tuple[tuple[int, int], ...]] = dict.fromkeys(wanted, ())
    for row in (row for row in rows if row.resource in own and not row.estimated_wh):
        parts = tuple(_gross_wh(own[row.resource], part) for part in (*gaps_wh, rest_wh))
        is_exact = min(parts[-1]) >= 0 and sum(given - taken for given, taken in parts) == row.energy_wh
        if is_exact and (gaps or all(parts[0])):
            found[row.resource] = parts
    return FoundFlows(step_s, bool(gaps), found)


def _gross_wh(points: Sequence[Point], energy_wh: Mapping[str, int]) -> tuple[int, int]:
    registers = [register for point in points for register in point]
    injected_wh, withdrawn_wh = (
        sum(energy_wh.get(one.device, 0) for one in registers if one.sign == sign) for sign in (1, -1)
    )
    return injected_wh, withdrawn_wh
