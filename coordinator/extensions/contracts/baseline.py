"""The baseline of a demand response event: the energy that a customer would have used without the event.

For an interval at 18:00, the baseline is the mean energy that the resource withdrew at 18:00 on earlier days. The mean
covers the last `Terms.baseline_days` qualifying days before the event was announced. The customer therefore cannot
raise the baseline after hearing of the event. If a day's reading is missing, its energy counts as 0.

A day qualifies if the resource took part in the market. However, the day is skipped if the contract's payer called an
event for the resource on that day. Events of other payers do not disqualify a day. If they did, a friend of the
customer could call events on days of low consumption. Those days would drop out of the mean, and the baseline would
rise.

If late readings correct one of the days, the mean must be computed again. By then, the chain may have deleted the bills
of the other days. The chain therefore keeps a copy of each day's energy, called a sample.

Key                                entry
sample/<earlier interval><id>      Sample, for the contract with this id
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from coordinator.extensions.contracts.terms import Terms, offset_at
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Height, Int64, Record
from coordinator.ledger.machine.view import Records

if TYPE_CHECKING:  # Scenarios have contracts, but must not load the chains.
    from coordinator.interval.chain.region import RegionIntervals


SAMPLE = b"sample/"
SEARCHED_DAYS = 45
"""How many days before an event are searched for baseline days."""
DAY_S = 86_400
Period = tuple[int, int]
"""The start of an event and its end, in seconds."""


@dataclass(frozen=True, slots=True)
class Sample(Record):
    """The energy that a resource withdrew in an interval on a day before an event.

    `start_s` is not the time of the sample. It is the start of the later interval whose baseline uses this sample.
    """

    start_s: Height
    energy_wh: Int64


def baseline_wh(terms: Terms, interval: Interval, books: RegionIntervals, events: Collection[Period]) -> int:
    """Return the baseline according to the current bills. Days with one of the `events` are skipped."""
    return _mean(_withdrawn_wh(terms, books, earlier) for earlier in _days(terms, interval, books, events))


def stored_baseline_wh(
    records: Records, contract: bytes, terms: Terms, interval: Interval, books: RegionIntervals, events: list[Period]
) -> int:
    """Return the baseline of a contract on the chain. The first call chooses the days; later calls reuse them."""
    places = [SAMPLE + earlier.encode() + contract for earlier in _earlier(terms, interval)]
    samples = [found for place in places if (found := records.find(place, Sample)) is not None]
    if not samples:
        for earlier in _days(terms, interval, books, events):
            samples.append(Sample(interval.start_s, _withdrawn_wh(terms, books, earlier)))
            records.put(SAMPLE + earlier.encode() + contract, samples[-1].encode())
    return _mean(sample.energy_wh for sample in samples)


def correct_samples(
    records: Records, interval: Interval, books: RegionIntervals, terms_of: Callable[[bytes], Terms | None]
) -> set[int]:
    """Correct the samples of an interval after a new bill.

    Return the start times of the event intervals whose baseline changes as a result.
    """
    changed, prefix = set(), SAMPLE + interval.encode()
    for key, value in records.items(prefix):
        terms, sample = terms_of(key[len(prefix) :]), Sample.decode(value)
        energy_wh = sample.energy_wh if terms is None else _withdrawn_wh(terms, books, interval)
        if energy_wh != sample.energy_wh:
            records.put(key, replace(sample, energy_wh=energy_wh).encode())
            changed.add(sample.start_s)
    return changed


def is_final(key: bytes, now_s: int, late_limit_s: int) -> bool:
    """Return whether a sample can be deleted, because all baselines that use it are final."""
    return Interval.of_key(key[len(SAMPLE) :]).end_s + (SEARCHED_DAYS + 1) * DAY_S + late_limit_s < now_s


def _days(terms: Terms, interval: Interval, books: RegionIntervals, events: Collection[Period]) -> list[Interval]:
    """Return the earlier intervals that make up the baseline of `interval`, or none if there are too few."""
    busy = {day for from_s, until_s in events for day in range(_day(terms, from_s), _day(terms, until_s - 1) + 1)}
    found: list[Interval] = []
    for earlier in _earlier(terms, interval):
        is_free = earlier.end_s <= terms.noticed_s and _day(terms, earlier.start_s) not in busy
        if is_free and books.position(earlier, terms.resources[0]) is not None:
            found.append(earlier)
        if len(found) == terms.baseline_days:
            return found
    return []


def _earlier(terms: Terms, interval: Interval) -> Iterator[Interval]:
    """Yield the intervals at the same local time on earlier days, most recent first."""
    for days in range(1, SEARCHED_DAYS + 1):
        start_s = interval.start_s - days * DAY_S
        start_s += offset_at(terms.offsets, interval.start_s) - offset_at(terms.offsets, start_s)
        if start_s >= 0:
            yield replace(interval, start_s=start_s)


def _day(terms: Terms, at_s: int) -> int:
    """Return the number of the local day."""
    return (at_s + offset_at(terms.offsets, at_s)) // DAY_S


def _withdrawn_wh(terms: Terms, books: RegionIntervals, interval: Interval) -> int:
    position = books.position(interval, terms.resources[0])
    return 0 if position is None or position.substituted else max(0, -position.metered_wh)


def _mean(energies_wh: Iterator[int]) -> int:
    found = list(energies_wh)
    return sum(found) // (len(found) or 1)
