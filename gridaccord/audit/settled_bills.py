"""Reads an owner's bills from a region's blocks. The state has only their last versions, until `late_limit_s`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from sqlite3 import Connection

from coordinator.interval.chain.region import NEW_OWNER_EVENT, NEW_RULES_EVENT, RegionIntervals
from coordinator.interval.chain.region.books import STANDING_EVENT
from coordinator.interval.chain.region.suppliers import suppliers_of
from coordinator.interval.chain.region_records import NewRules, Position
from coordinator.interval.statements.schedules import Bill, Metered, Offers, Schedule, credit
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import ALONE, Interval, Step
from coordinator.ledger.formats.receipt import Event
from gridaccord.audit.ledger_blocks import blocks_of


@dataclass
class SettledBills:
    """The positions that an owner has, or pays for, in each interval. The newest interval comes first."""

    positions: dict[Interval, dict[str, Position]] = field(default_factory=dict)
    suspended: set[Interval] = field(default_factory=set)
    sold: set[str] = field(default_factory=set)
    """The resources with positions from before a sale. These are left out, because no block names the seller."""


def settled_bills(
    connection: Connection, books: RegionIntervals, owner: str, before: Interval, count: int
) -> SettledBills:
    """Return up to `count` intervals before one. `books` has the last state of the open ledger."""
    bills = SettledBills()
    owners = {name: resource.owner for name, resource in books.resources().items()}
    spread = books.parameters.imbalance_spread
    latest: dict[Interval, dict[str, tuple[int, Metered]]] = {}
    # Between a gate and its schedule, the offers still belong to the seller.
    after_gate: Interval | None = None
    offered: dict[Interval, set[str]] = {}
    for entry in _newest_first(connection):
        if isinstance(entry, Event):
            if entry.kind == NEW_RULES_EVENT:
                spread = NewRules.decode(entry.payload).before.imbalance_spread
            elif entry.kind == NEW_OWNER_EVENT:
                owners.pop(name := entry.payload.decode(), None)
                if after_gate and bills.positions[after_gate].pop(name, None):
                    bills.sold.add(name)
            elif entry.kind == STANDING_EVENT:
                standing = Offers.decode(entry.payload)
                own = bills.positions.get(standing.interval, {})
                # A plan may have withdrawn a standing offer before the market cleared.
                for name in dict(standing.curves).keys() & own.keys() & offered.get(standing.interval, set()):
                    own[name] = replace(own[name], is_forecast=True)
            continue
        topic = entry.topic
        interval = topic.interval
        if topic.step is Step.GATE:
            after_gate = None
        elif topic.step is Step.METERED and interval < before:
            for row in Bill.decode(entry.message).rows:
                latest.setdefault(interval, {}).setdefault(row.resource, (topic.round, row))
        elif topic.step is Step.SCHEDULE and interval < before:
            if len(bills.positions) == count:
                break
            schedule = Schedule.decode(entry.message)
            if topic.attempt == ALONE and schedule.suspension is not None:
                bills.suspended.add(interval)
            after_gate = interval
            positions = bills.positions[interval] = {}
            offered[interval] = {row.resource for row in schedule.rows}
            metered = latest.pop(interval, {})
            for planned in sorted((*schedule.rows, *schedule.unoffered), key=lambda row: row.resource.encode()):
                name = planned.resource
                if name not in owners:
                    bills.sold.add(name)
                    continue
                suppliers = suppliers_of(books, name, owners[name], interval.start_s, interval.start_s + 1)
                position = Position(planned.power_w, planned.price, owners[name], supplier="".join(suppliers[-1:]))
                position = replace(position, room_micro=planned.room_micro)
                if owner in (position.owner, position.payer):
                    own_spread = 0 if interval in bills.suspended else spread
                    positions[name] = _billed(position, interval, own_spread, metered.get(name))
    return bills


def _billed(position: Position, interval: Interval, spread: int, latest: tuple[int, Metered] | None) -> Position:
    if latest is None:
        return position
    version, row = latest
    credited = credit(position.power_w, position.price, row.energy_wh, interval.duration_s, spread)
    position = replace(position, version=version, metered_wh=row.energy_wh, substituted=row.substituted)
    return replace(position, credited=credited, imbalance_spread=spread)


def earlier_versions(
    connection: Connection, latest: Mapping[tuple[Interval, str], Position]
) -> dict[tuple[Interval, str], list[Position]]:
    """Return the versions before these bills, the oldest first, as far as the node has kept their blocks."""
    wanted = {key: position for key, position in latest.items() if position.version > 1}
    found: dict[tuple[Interval, str], list[Position]] = {key: [] for key in wanted}
    for entry in _newest_first(connection) if wanted else ():
        if isinstance(entry, Event) or entry.topic.step is not Step.METERED:
            continue
        interval = entry.topic.interval
        version = entry.topic.round
        for row in Bill.decode(entry.message).rows:
            key = interval, row.resource
            if (position := wanted.get(key)) and version < position.version:
                found[key].insert(0, _billed(position, interval, position.imbalance_spread, (version, row)))
                if version == 1:
                    del wanted[key]
        if not wanted:
            break
    return found


def _newest_first(connection: Connection) -> Iterator[Statement | Event]:
    """Yield the statements and events of all kept blocks, in reverse order."""
    for block in blocks_of(connection, newest_first=True):
        done = {receipt.place: transaction for transaction, receipt in block.done()}
        for receipt in reversed(block.receipts):
            yield from reversed(receipt.events)
            if (transaction := done.get(receipt.place)) and transaction.kind == STATEMENT:
                yield Statement.decode(transaction.content)
