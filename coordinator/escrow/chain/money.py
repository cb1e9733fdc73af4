"""Amounts of an asset as entries of a ledger's state, in micro-units."""

from __future__ import annotations

from coordinator.ledger.machine.view import Records

SUM_SIZE = 16


def money_key(kind: bytes, name: bytes, asset: str) -> bytes:
    """Return the key of an amount."""
    return kind + name + b"\0" + asset.encode()


def money(records: Records, key: bytes) -> int:
    """Return an amount, or zero if there is no entry."""
    data = records.get(key)
    return 0 if data is None else int.from_bytes(data, "big", signed=True)


def set_money(records: Records, key: bytes, amount: int, size: int = 8) -> None:
    """Write an amount in `size` bytes, by default as int64. Zero deletes the entry."""
    if amount:
        records.put(key, amount.to_bytes(size, "big", signed=True))
    else:
        records.delete(key)


def set_sum(records: Records, key: bytes, amount: int) -> None:
    """Write a sum of amounts, which may exceed int64. Zero deletes the entry."""
    set_money(records, key, amount, SUM_SIZE)
