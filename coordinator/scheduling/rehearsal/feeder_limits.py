"""The limits of a region's feeders in a plan: the rows for voltages and currents that rehearsals have priced.

Such a row is a tangent, so it holds only in its own interval. It counts only the injections of its feeder, and other
regions learn just how many rows there are. Its limit is a part of the region's constant, which gives it the rent.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from coordinator.ledger.formats.codec import Record, Uint32
from coordinator.market.coupling.rows.table import MOST_STATED_ROWS
from coordinator.market.voltages import FeederRows, Voltages
from coordinator.scheduling.disclosure import Bounds
from coordinator.scheduling.model import NO_LIMIT_W
from coordinator.scheduling.turn.reading import MessageError, blaming
from topology.ac.feeder_flow import ONE_PU
from topology.ac.feeder_rows import SLOPE_BITS
from topology.arrays import FloatArray

FEEDER_ROW = "stated/"
"""The beginning of the name of such a row, in the coupling and in plans."""
_TOLERANCE_SHARE = 0.002
_TOLERANCE_W = 16
"""A tangent stays while it misses the true margin by at most this, and by that share of the power in it."""


@dataclass(frozen=True, slots=True)
class FeederNews(Record):
    """A region's message after a rehearsal: the number of its rows in each interval, and whether any have changed."""

    MAGIC = b"feeders"
    counts: tuple[Uint32, ...]
    has_changed: bool


class Tangent(NamedTuple):
    """The limit `slopes @ injection <= limit_w` on the buses of a region. `bound` is a feeder and one of its bounds.

    Plans stay `margin_w` below the limit. Stores follow their positions, so a small error would make houses shed.
    """

    bound: tuple[str, int]
    slopes: FloatArray
    limit_w: float
    margin_w: float = 0.0

    def excess_w(self, injection_w: FloatArray) -> float:
        return float(self.slopes @ injection_w - self.limit_w)

    def tolerance_w(self, injection_w: FloatArray) -> float:
        return _TOLERANCE_W + _TOLERANCE_SHARE * float(np.abs(self.slopes) @ np.abs(injection_w))


def _priced_tangents(voltages: Voltages, injection_w: FloatArray, planned_sites: Container[str]) -> list[Tangent]:
    """Return the rows of a clearing. A load may have set the slope of a bus, but a plan moves units and stores."""
    tangents = []
    for placed in voltages.feeders:
        assert placed.witness is not None, "a clearing states its voltages"
        is_planned = [bus in planned_sites for bus in placed.feeder.bus_ids[1:]]
        for row, active_slopes in zip(placed.rows, placed.witness.slopes[0] / ONE_PU, strict=True):
            priced = row.slopes[1:] / (1 << SLOPE_BITS)
            slopes = np.zeros(len(injection_w))
            slopes[placed.bus] = np.where(is_planned, active_slopes[1:], priced)
            slack_w = row.limit_w - priced @ injection_w[placed.bus]
            tangent = Tangent((placed.feeder.name, row.bound), slopes, float(slopes @ injection_w + slack_w))
            tangents.append(tangent._replace(margin_w=2 * tangent.tolerance_w(injection_w) * any(is_planned)))
    return tangents


def _injection_w(voltages: Voltages, loss_w: FloatArray) -> FloatArray:
    assert voltages.dispatch is not None, "a clearing knows its dispatch"
    return voltages.dispatch.injection_w - loss_w


class FeederLimits:
    """One region's tangents in each interval, and the numbers of all regions' rows."""

    def __init__(self, planned_sites: Container[str]) -> None:
        self._planned_sites = planned_sites
        self._tangents = defaultdict[int, list[Tangent]](list)
        self._has_changed = False
        self._news: dict[str, FeederNews] = {}

    def learn(self, number: int, voltages: Voltages, loss_w: FloatArray) -> None:
        """Take in the rehearsal of an interval. Drop the tangents that forbid its dispatch, and add missing ones."""
        injection_w = _injection_w(voltages, loss_w)
        priced = _priced_tangents(voltages, injection_w, self._planned_sites)
        true_w = {tangent.bound: tangent.excess_w(injection_w) for tangent in priced}
        kept = []
        exact = set()
        for tangent in self._tangents[number]:
            error_w = tangent.excess_w(injection_w) - true_w.get(tangent.bound, 0.0)
            if error_w <= tangent.tolerance_w(injection_w):
                kept.append(tangent)
            if abs(error_w) <= tangent.tolerance_w(injection_w):
                exact.add(tangent.bound)
        added = [tangent for tangent in priced if tangent.bound not in exact]
        self._has_changed |= bool(added) or len(kept) < len(self._tangents[number])
        self._tangents[number] = kept + added

    def learn_extreme(self, number: int, voltages: Voltages, loss_w: FloatArray) -> None:
        """Take in the further bounds that stores can reach in an interval."""
        priced = _priced_tangents(voltages, _injection_w(voltages, loss_w), self._planned_sites)
        known = {tangent.bound for tangent in self._tangents[number]}
        self._tangents[number] += (tangent for tangent in priced if tangent.bound not in known)

    def adopt(self, number: int, feeders: Iterable[FeederRows], position: Mapping[str, int], bus_count: int) -> None:
        """Replace the tangents of an interval by the rows of a plan that has known the true grid.

        `position` has the places of the region's own buses, and so decides which feeders are its own.
        """
        self._tangents[number] = []
        for placed in (one for one in feeders if one.feeder.bus_ids[1] in position):
            for row in placed.rows:
                slopes = np.zeros(bus_count)
                slopes[[position[bus] for bus in placed.feeder.bus_ids[1:]]] = row.slopes[1:] / (1 << SLOPE_BITS)
                self._tangents[number].append(Tangent((placed.feeder.name, row.bound), slopes, row.limit_w))

    def message(self, count: int) -> bytes:
        """Return the region's news about this many intervals."""
        return FeederNews(tuple(len(self._tangents[number]) for number in range(count)), self._has_changed).encode()

    def receive(self, messages: Mapping[str, bytes], count: int) -> bool:
        """Take in the news of all regions, and return whether any rows have changed. Raises MessageError."""
        self._has_changed = False
        for region in sorted(messages):
            with blaming(region):
                self._news[region] = news = FeederNews.decode(messages[region])
            if len(news.counts) != count or max(news.counts) > MOST_STATED_ROWS:
                raise MessageError(
                    region, f"its feeders need up to {MOST_STATED_ROWS} rows in each of {count} intervals"
                )
        return any(news.has_changed for news in self._news.values())

    def rows(self, number: int, region: str, bus_count: int) -> dict[Bounds, tuple[FloatArray, float]]:
        """Return the rows of all regions in an interval, with this region's factors and its constant."""
        rows = {}
        for owner, news in self._news.items():
            for place in range(news.counts[number]):
                bounds = Bounds(f"{FEEDER_ROW}{owner}/{place}", -NO_LIMIT_W, 0)
                rows[bounds] = np.zeros(bus_count), 0.0
                if owner == region:
                    tangent = self._tangents[number][place]
                    rows[bounds] = tangent.slopes, tangent.margin_w - tangent.limit_w
        return rows
