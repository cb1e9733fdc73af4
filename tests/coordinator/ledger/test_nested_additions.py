"""A record and its first field can both gain fields, as in a priced plan with a shortage."""

from dataclasses import dataclass

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.codec import Record, Uint32


@dataclass(frozen=True, slots=True)
class Inner(Record):
    ADDED = 1
    name: str
    later: Uint32 = 0


@dataclass(frozen=True, slots=True)
class Outer(Record):
    ADDED = 1
    inner: Inner
    later: Uint32 = 0


@pytest.mark.parametrize("inner", [0, 1])
@pytest.mark.parametrize("outer", [0, 2])
def test_each_mark_goes_to_its_own_record(inner, outer):
    record = Outer(Inner("north", inner), outer)
    assert Outer.decode(record.encode()) == record


def test_a_needless_mark_is_refused():
    plain = Inner("north").encode()
    assert Outer(Inner("north")).encode() == plain
    with pytest.raises(DecodeError, match="announces 0"):
        Outer.decode(b"\xff\xff\xffadded\0" + plain)
