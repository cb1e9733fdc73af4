"""What a plan knows about the time after its day: the next hours, and the value of what stores have left then."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from math import ceil

from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.horizon import lasting_store, lasting_unit
from coordinator.scheduling.model import INTERVALS_MAX, Worth
from gridaccord.planning.schedules.inputs import days
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval
from gridaccord.scenario.scenario import LOOK_AHEAD_MAX_H
from gridaccord_base.errors import ConfigurationError


def days_seen(hours: int) -> int:
    """Return the number of later days into which a look-ahead reaches."""
    return max(ceil(hours / LOOK_AHEAD_MAX_H), 1)


def hours_after(intervals: Sequence[MarketInterval], day: range, hours: int, most_days: int = 1) -> range:
    """Return the intervals that follow a day without a gap, and begin within these hours and days.

    Raises ConfigurationError if a plan cannot hold them.
    """
    end_s, last = intervals[day[-1]].end_s, day.stop
    while last < len(intervals) and intervals[last].start_s < end_s + hours * SECONDS_PER_HOUR:
        if intervals[last].start_s != intervals[last - 1].end_s:
            break
        last += 1
    if last == day.stop:
        return range(day.stop, day.stop)
    count = days(intervals[day.stop : last])[:most_days][-1].stop
    if count > INTERVALS_MAX:
        most_h = INTERVALS_MAX * intervals[day.stop].duration_s // SECONDS_PER_HOUR
        raise ConfigurationError(
            f"`look_ahead_h`: a plan sees at most {INTERVALS_MAX} later intervals; give at most {most_h} hours"
        )
    return range(day.stop, day.stop + count)


def looking_ahead(day: RegionDay, ahead: RegionDay | None, worth_of: Mapping[str, Worth]) -> RegionDay:
    """Return a day with a look-ahead, and with the value of what each of its stores has left after that.

    A unit or store that `ahead` lacks stays as it is at the end of the day. A store without a value is to end with its
    first energy.
    """
    assets = day.assets
    if ahead is not None:
        unit_of = {one.name: one for one in ahead.assets.units}
        store_of = {one.name: one for one in ahead.assets.stores}
        units = tuple(unit_of.get(one.name) or lasting_unit(one) for one in assets.units)
        stores = tuple(store_of.get(one.name) or lasting_store(one, ahead.assets.count) for one in assets.stores)
        ahead = replace(ahead, assets=replace(ahead.assets, units=units, stores=stores))
    own = {store.name: worth_of.get(store.name, Worth(store.initial_wh)) for store in assets.stores}
    return replace(day, ahead=ahead, worth_of=own)
