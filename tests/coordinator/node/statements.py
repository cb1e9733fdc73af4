"""Reads the accepted statements of validators from a ledger file."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from coordinator.interval.chain.hub_agreement import END_EVENT
from coordinator.interval.chain.hub_books import Ended
from coordinator.interval.statements.decisions import Agreed, decode_hub_message
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import HUB_STEPS, Interval
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.transaction import Transaction
from coordinator.ledger.storage.database import open_database


def executed_transactions(ledger: Path) -> Iterator[tuple[Transaction, Receipt]]:
    """Yield every transaction with its receipt in order, including rejected ones."""
    with closing(open_database(ledger, read_only=True)) as connection:
        connection.execute("BEGIN")
        payloads = connection.execute("SELECT height, payload FROM blocks WHERE height > 0 ORDER BY height").fetchall()
        rows = connection.execute("SELECT height, receipt FROM receipts ORDER BY height, place").fetchall()
    receipts: dict[int, list[Receipt]] = {}
    for height, encoded in rows:
        receipts.setdefault(height, []).append(Receipt.decode(encoded))
    for height, payload in payloads:
        transactions = [signed.transaction for signed in decode_payload(payload)]
        yield from zip(transactions, receipts.get(height, [])[: len(transactions)], strict=True)


def statements(ledger: Path) -> Iterator[Statement]:
    """Yield the accepted statements in order."""
    for transaction, receipt in executed_transactions(ledger):
        if transaction.kind == STATEMENT and not receipt.code:
            yield Statement.decode(transaction.content)


def agreements(hub: Path) -> dict[Interval, Agreed]:
    """Return the agreement of each interval, from its last attempt."""
    own = [statement for statement in statements(hub) if statement.topic.step in HUB_STEPS]
    decided = ((statement.topic.interval, decode_hub_message(statement.message)) for statement in own)
    return {interval: message for interval, message in decided if isinstance(message, Agreed)}


def ends(hub: Path) -> list[tuple[Interval, bool]]:
    """Return the intervals in the order in which the hub ended them, and whether they were coupled."""
    with closing(open_database(hub, read_only=True)) as connection:
        rows = connection.execute("SELECT receipt FROM receipts ORDER BY height, place").fetchall()
    events = (event for (encoded,) in rows for event in Receipt.decode(encoded).events if event.kind == END_EVENT)
    return [(ended.interval, ended.coupled) for ended in (Ended.decode(event.payload) for event in events)]
