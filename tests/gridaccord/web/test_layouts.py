"""The browser decodes records with layouts that follow from their classes."""

from dataclasses import dataclass

import pytest

from coordinator.extensions.retail.records import Payment
from coordinator.ledger.formats.codec import Int64, Record
from tools.generate_layouts import SCRIPT, layout_of, renewed


def test_the_script_has_the_layouts_of_today():
    script = SCRIPT.read_text(encoding="utf-8")
    assert script == renewed(script), "run `make protos`"


def test_added_fields_are_marked():
    added = "is_instalment:+u1 id:+t target:+t period_s:+u8 returns:+t"
    assert layout_of(Payment, "paid_s=at") == f"customer:t reference:t at:u8 amount:i8 {added}"


@dataclass(frozen=True)
class LateMark(Record):
    number: Int64
    payment: Payment


@dataclass(frozen=True)
class OtherDefault(Record):
    ADDED = 1
    factor: Int64 = 1


@dataclass(frozen=True)
class NestedLists(Record):
    rows: tuple[tuple[Int64, ...], ...]


@pytest.mark.parametrize("record", [LateMark, OtherDefault, NestedLists])
def test_a_record_that_the_browser_would_misread_is_refused(record):
    with pytest.raises(TypeError, match="the browser"):
        layout_of(record)
