"""Marks the bills whose sums the hub settles in an interval without a sheet: those with a gap or a deviation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_ties import tie_rules
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.deviation_before_v10 import deviation_of
from coordinator.interval.chain.region.sheet_books import own_line
from coordinator.interval.statements.schedules import Metered, scheduled_wh
from coordinator.interval.statements.topics import DEVIATES, FILLS_GAP, Interval
from coordinator.interval.validator.absence import prices_every_interval
from coordinator.ledger.machine.versions import Rule

_DAY_S = 86_400


def mark_of_bill(on_hub: HubIntervals, here: RegionIntervals, interval: Interval, rows: Sequence[Metered]) -> int:
    """Return the attempt of a bill's topic. It tells the region's chain which sums the hub can settle."""
    if own_line(here, interval).borders is not None:
        return 0
    if fills_gap(on_hub, here, interval, rows):
        return FILLS_GAP
    if not here.applies(Rule.DEVIATIONS, interval):
        return 0
    if not here.ties.owners() or tie_rules(on_hub, interval) is not None:
        return 0
    positions = here.positions(interval)
    positions |= {row.resource: replace(positions[row.resource], version=1, metered_wh=row.energy_wh) for row in rows}
    return DEVIATES if deviation_of(here, interval, positions).energy_wh else 0


def fills_gap(on_hub: HubIntervals, here: RegionIntervals, interval: Interval, rows: Sequence[Metered]) -> bool:
    """Return whether a bill spreads a gap in the readings that has most of its interval's energy or deviation.

    Meters that are never read for each interval have no gaps. Their deviations are ordinary ones.
    """
    estimated = [row.resource for row in rows if row.substituted and not row.estimated_wh]
    if not estimated or not prices_every_interval(on_hub, here) or not here.applies(Rule.SUSPENSION, interval):
        return False
    positions = here.positions(interval)
    energies_wh = {name: position.metered_wh for name, position in positions.items()}
    energies_wh.update((row.resource, row.energy_wh) for row in rows)
    deviations_wh = {
        name: abs(energies_wh[name] - scheduled_wh(position.power_w, interval.duration_s))
        for name, position in positions.items()
    }
    spread = [name for name in estimated if deviations_wh[name]]
    if not (_has_most(spread, energies_wh) or _has_most(spread, deviations_wh)):
        return False
    return not _is_never_measured(here, max(spread, key=deviations_wh.__getitem__), interval)


def _has_most(names: Sequence[str], energies_wh: Mapping[str, int]) -> bool:
    return 2 * sum(abs(energies_wh[name]) for name in names) > sum(map(abs, energies_wh.values()))


def _is_never_measured(here: RegionIntervals, name: str, until: Interval) -> bool:
    """Return whether a resource has more than a day of earlier intervals, and no measured bill for any of them."""
    unmeasured_s = 0
    for start_s in range(until.start_s - until.duration_s, -1, -until.duration_s):
        position = here.position(replace(until, start_s=start_s), name)
        if position is None:
            break
        if position.version and not position.substituted:
            return False
        unmeasured_s += until.duration_s
    return unmeasured_s > _DAY_S
