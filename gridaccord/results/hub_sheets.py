"""The inputs and the results of a hub's sheets. The hub deletes old sheets, so they are collected block by block."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.sheets.books import FORGOTTEN_KEY, Basis, Posted, basis_key, channel_above
from coordinator.interval.statements.sheets import Declaration, SheetResult
from coordinator.interval.statements.shipments import Shipment
from coordinator.interval.statements.topics import Interval


@dataclass(frozen=True, slots=True)
class SheetVersion:
    """An event `posted`, with the height and the time of its block."""

    posted: Posted
    height: int
    time_ms: int


@dataclass
class SheetRecord:
    """The last state of a sheet, by the names of the members. A member with nothing new to book gets no result."""

    basis: Basis
    declarations: dict[str, Declaration] = field(default_factory=dict)
    results: dict[str, SheetResult] = field(default_factory=dict)
    sent_above: Declaration | None = None
    """A group's own declaration to the hub above it."""
    from_above: SheetResult = field(default_factory=SheetResult)


@dataclass
class Sheets:
    """All sheets of one hub, by their interval or day."""

    by_interval: dict[Interval, SheetRecord] = field(default_factory=dict)
    late: set[tuple[str, Interval]] = field(default_factory=set)
    """The members and intervals whose declarations came after the hub had deleted the sheet."""
    _forgotten: Interval | None = None
    _count_sent_above: int = 0

    def follow(
        self,
        books: HubIntervals,
        ended: Iterable[Interval],
        arrived: Iterable[tuple[str, Shipment]],
        from_above: Iterable[Shipment],
    ) -> None:
        """Add a block: the intervals that it has ended, and the shipments that it has taken."""
        for interval in ended:
            if basis := books.records.find(basis_key(interval), Basis):
                self.by_interval.setdefault(interval, SheetRecord(basis)).basis = basis
        for sender, shipment in arrived:
            if shipment.declaration is None:
                continue
            interval = shipment.interval
            is_member = books.parameters.regions.index(sender) in books.members(interval.start_s)
            if is_member and (sheet := self._open(books, interval)):
                sheet.declarations[sender] = shipment.declaration
            elif is_member:
                self.late.add((sender, interval))
        for shipment in from_above:
            if shipment.sheet_result is not None and (sheet := self._open(books, shipment.interval)):
                sheet.from_above = shipment.sheet_result
        for shipment in channel_above(books).queued(self._count_sent_above) if books.tree else ():
            self.by_interval[shipment.interval].sent_above = shipment.declaration
            self._count_sent_above += 1
        self._forgotten = books.records.find(FORGOTTEN_KEY, Interval)

    def add_results(self, member: str, forwarded: Iterable[Shipment]) -> None:
        for shipment in forwarded:
            if shipment.sheet_result is not None:
                self.by_interval[shipment.interval].results[member] = shipment.sheet_result

    def _open(self, books: HubIntervals, interval: Interval) -> SheetRecord | None:
        """Return a sheet unless an earlier block has deleted it."""
        if interval in self.by_interval and (self._forgotten is None or self._forgotten < interval):
            return self.by_interval[interval]
        basis = books.records.find(basis_key(interval), Basis)
        return None if basis is None else self.by_interval.setdefault(interval, SheetRecord(basis))
