"""A record that gains fields keeps the bytes of its old values, and each value still has one encoding."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.codec import Int64, Record


@dataclass(frozen=True, slots=True)
class First(Record):
    name: str


@dataclass(frozen=True, slots=True)
class Second(Record):
    ADDED = 1
    name: str
    power_w: Int64 = 0


@dataclass(frozen=True, slots=True)
class Third(Record):
    ADDED = 2
    name: str
    power_w: Int64 = 0
    steps: tuple[Int64, ...] = ()


@dataclass(frozen=True, slots=True)
class Outer(Record):
    parts: tuple[tuple[Third, Int64], ...]


def test_the_values_of_each_release_keep_their_bytes():
    assert Third("coal").encode() == Second("coal").encode() == First("coal").encode()
    assert Third("coal", 5).encode() == Second("coal", 5).encode()


def test_nested_records_are_read_back():
    old, new = Outer(((Third("a"), 1),)), Outer(((Third("a"), 1), (Third("b", 0, (7,)), 2), (Third("c", 3), 3)))
    assert [Outer.decode(one.encode()) for one in (old, new)] == [old, new]


@pytest.mark.parametrize(("earlier", "value"), [(First, Second("a", 5)), (Second, Third("a", 5, (1,)))])
def test_an_earlier_release_refuses_an_added_field(earlier, value):
    with pytest.raises(DecodeError):
        earlier.decode(value.encode())


def test_a_default_cannot_be_written_out():
    data = Second("a", 5).encode()
    for other in (data[:-1] + b"\0", data[:8] + b"\0" + data[9:-8]):
        with pytest.raises(DecodeError, match="added fields"):
            Second.decode(other)
