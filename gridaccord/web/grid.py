"""The grid as it is now: prices, gates and tie-lines, which are public, and the set points and meters, which are not.

The operator's page shows all of it. The node's metrics show the public part.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from prometheus_client import Gauge

from coordinator.interval.chain.hub_agreement import END_EVENT
from coordinator.interval.chain.hub_books import Ended, HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.receipt import Receipt
from coordinator.node.setup.home import Home
from coordinator.node.setup.metrics import NodeMetrics
from coordinator.runtime import runtime
from gridaccord.member.openadr.prices import price_per_mwh
from gridaccord.web.flows import Line, interconnection_of, lines
from gridaccord.web.ledgers import Folder, Json, OpenLedger
from gridaccord_base.errors import GridAccordError

_ROWS_MAX = 500
_S_PER_HOUR = 3600
_SPARE_INTERVALS = 4


class Region(NamedTuple):
    """A region's latest schedule that has begun. `next_gate_s` is None if a stepper closes the gates."""

    name: str
    asset: str
    interval: Interval | None
    is_current: bool
    price_per_mwh: float | None
    next_gate_s: int | None
    gate_closure_s: int
    is_suspended: bool


class Ties(NamedTuple):
    """The hub's latest interval that has begun. It has no lines if the regions were not coupled."""

    interval: Interval
    is_current: bool
    is_coupled: bool
    lines: list[Line]


class Grid:
    """Reads the present state of the grid from a folder's ledgers. Only one thread may use it at a time."""

    def __init__(self, folder: Folder) -> None:
        self._folder = folder
        self._lines: dict[Ended, list[Line]] = {}
        self._prices: dict[str, tuple[Interval, float | None]] = {}

    def public(self, now_s: float) -> tuple[list[Region], Ties | None]:
        """Return the folder's regions, and the tie-lines of its first hub."""
        chains = self._folder.chains()
        regions = []
        for chain in (chain for chain in chains if chain.is_region):
            with chain.opened() as ledger:
                regions.append(self._region(chain.name, RegionIntervals.of(ledger.state.view), now_s))
        hub = next((chain for chain in chains if chain.is_hub), None)
        if hub is None:
            return regions, None
        is_stepped = any(region.next_gate_s is None for region in regions)
        with hub.opened() as ledger:
            return regions, self._ties(ledger, None if is_stepped else now_s)

    def document(self, now_s: float) -> Json:
        """Return all figures for the operator. Of very many resources, those with the largest deviations are listed."""
        regions, ties = self.public(now_s)
        chains = {chain.name: chain for chain in self._folder.chains()}
        resources: list[_Resource] = []
        for region in regions:
            with chains[region.name].opened() as ledger:
                resources += _resources(region, RegionIntervals.of(ledger.state.view))
        resources.sort(key=lambda row: (-abs(row.deviation_w or 0), -abs(row.set_point_w or 0)))
        return {
            "now_s": int(now_s),
            "regions": list(map(_plain, regions)),
            "ties": ties and {**_plain(ties), "lines": [line._asdict() for line in ties.lines]},
            "resources": list(map(_plain, resources[:_ROWS_MAX])),
            "resources_total": len(resources),
        }

    def _region(self, name: str, books: RegionIntervals, now_s: float) -> Region:
        rules = books.parameters
        until_s = math.inf if rules.stepper else now_s
        interval = next((one for one in _recent_intervals(books) if one.start_s <= until_s), None)
        price = None
        if interval is not None:
            if name not in self._prices or self._prices[name][0] != interval:
                self._prices[name] = interval, price_per_mwh(books, interval, "")
            price = self._prices[name][1]
        is_current = interval is not None and (bool(rules.stepper) or now_s < interval.end_s)
        closed = books.due(int(1000 * now_s))
        next_gate_s = None if rules.stepper else (closed.end_s if closed else rules.opens_s) - rules.gate_closure_s
        is_suspended = interval is not None and books.is_suspended(interval)
        return Region(name, rules.asset, interval, is_current, price, next_gate_s, rules.gate_closure_s, is_suspended)

    def _ties(self, ledger: OpenLedger, now_s: float | None) -> Ties | None:
        """Return the interval under way, or without a time the last one. Its statements follow the end before it."""
        ends = _ends(ledger)
        ended = next((end for end in ends if now_s is None or end.interval.start_s <= now_s), None)
        if ended is None:
            return None
        if ended not in self._lines:
            files = HubIntervals.of(ledger.state.view).grid_files(ended.interval.start_s)
            grid = interconnection_of(ledger, files)
            from_height = next((end.height for end in ends), 0)
            self._lines = {ended: lines(ledger, grid, ended, from_height) if ended.coupled and grid else []}
        return Ties(ended.interval, now_s is None or now_s < ended.interval.end_s, ended.coupled, self._lines[ended])


def _ends(ledger: OpenLedger) -> Iterator[Ended]:
    """Yield the ends of a hub's intervals, the newest first."""
    last = HubIntervals.of(ledger.state.view).ended
    if last is None:
        return
    query = "SELECT receipt FROM receipts WHERE height <= ? AND instr(receipt, ?) ORDER BY height DESC, place DESC"
    for (row,) in ledger.connection.execute(query, (last.height, END_EVENT.encode())):
        yield from (Ended.decode(one.payload) for one in reversed(Receipt.decode(row).events) if one.kind == END_EVENT)


def _recent_intervals(books: RegionIntervals) -> list[Interval]:
    """Return the intervals with schedules, from the newest back to one that must have its bill."""
    last = books.scheduled_topic
    if last is None:
        return []
    rules = books.parameters
    reach_s = rules.gate_closure_s + rules.billing_delay_s + _SPARE_INTERVALS * rules.duration_s
    return books.scheduled(Interval(max(0, last.interval.start_s - reach_s), rules.duration_s))[::-1]


class _Resource(NamedTuple):
    """A resource's set point now, and its set point and mean power in the last billed `interval`. Output is positive.

    An estimate is no reading, so it has no deviation.
    """

    region: str
    name: str
    set_point_w: int | None
    interval: Interval | None = None
    scheduled_w: int | None = None
    metered_w: int | None = None
    deviation_w: int | None = None


def _resources(region: Region, books: RegionIntervals) -> Iterator[_Resource]:
    current = books.positions(region.interval) if region.interval and region.is_current else {}
    names = books.resources()
    billed = next((one for one in _recent_intervals(books) if books.bill_totals(one) is not None), None)
    bills = books.positions(billed) if billed else {}
    period = books.period(billed) if billed else None
    for name in names:
        row = _Resource(region.name, name, current[name].power_w if name in current else None)
        if billed and (bill := bills.get(name)):
            row = row._replace(interval=billed, scheduled_w=bill.power_w)
            # After a time without schedules, a bill also has the energy of that time.
            covers_more = period is not None and period.from_s < billed.start_s
            if not (bill.substituted or bill.estimated_wh or covers_more):
                metered_w = round(bill.metered_wh * _S_PER_HOUR / billed.duration_s)
                row = row._replace(metered_w=metered_w, deviation_w=metered_w - bill.power_w)
        yield row


def _plain(row: Region | Ties | _Resource) -> Json:
    interval = row.interval and {"start_s": row.interval.start_s, "end_s": row.interval.end_s}
    return {**row._asdict(), "interval": interval}


def show_grid(metrics: NodeMetrics, home: Home) -> None:
    """Let a node's metrics show the public figures. A figure vanishes when its interval is over."""
    grid = cache(lambda: Grid(Folder(home.path)))  # The node must be the first to open its ledgers.
    shown: dict[Gauge, set[tuple[str, ...]]] = {}

    def show(gauge: Gauge, values: Mapping[tuple[str, ...], float | None]) -> None:
        known = {labels: value for labels, value in values.items() if value is not None}
        for labels in shown.get(gauge, set()) - known.keys():
            gauge.remove(*labels)
        for labels, value in known.items():
            gauge.labels(*labels).set(value)
        shown[gauge] = set(known)

    def read_ledgers() -> None:
        regions: list[Region] = []
        ties = None
        with suppress(GridAccordError, OSError):  # The node reports a ledger that it cannot open.
            regions, ties = grid().public(runtime().time_s())
        show(metrics.price, {(one.name, one.asset): one.price_per_mwh for one in regions if one.is_current})
        show(metrics.next_gate, {(one.name,): one.next_gate_s for one in regions})
        current = ties.lines if ties and ties.is_current else []
        by_labels = {(line.name, line.from_region, line.to_region): line for line in current}
        show(metrics.tie_flow, {labels: line.flow_w for labels, line in by_labels.items()})
        show(metrics.tie_loading, {labels: line.loading for labels, line in by_labels.items()})

    metrics.file_readers.append(read_ledgers)
