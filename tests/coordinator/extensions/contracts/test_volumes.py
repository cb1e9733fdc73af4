"""Prices that depend on the energy of the month: late readings change the payments of all later hours."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.extensions.contracts.chain import id_of
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import PPM, Offset, Terms
from coordinator.extensions.contracts.volumes import AGAIN, VOLUME
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.invariants import check_books
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, hour
from tests.coordinator.ledger.support import MILLION

HOURS = 5
FEBRUARY = 31 * 24
"""Number of the first hour of February 1970. The next one is still in January, one hour west of Greenwich."""
BLOCKS = Terms(
    "blocks", "bob", "carol", ("load",), HOUR_S, 2000 * HOUR_S, TEMPLATES["block_tariff"].formula,
    (("first_price", 10 * MILLION), ("first_wh", 12 * MILLION), ("further_price", 100 * MILLION)), PPM,
)  # fmt: skip


def pass_hours(region: Region, energies_wh: dict[int, int]) -> None:
    for number, energy_wh in energies_wh.items():
        region.clear(hour(number))
        region.bill(hour(number), energy_wh, energy_wh)


def paid(region: Region, interval: Interval, terms: Terms = BLOCKS) -> int:
    """Return what a contract has paid for an hour, in whole units of money."""
    return region.contracts.payment(interval, id_of(terms)) // MILLION


def test_a_month_begins_at_local_midnight() -> None:
    region = Region()
    used = replace(BLOCKS, formula="month_withdrawn_wh", offsets=(Offset(0, -HOUR_S),))
    assert region.agree(used, parties=("bob", "carol")) == ["", ""]
    pass_hours(region, {1: 8 * MILLION, 2: 8 * MILLION, **{FEBRUARY + n: n * MILLION for n in range(4)}})
    hours = (1, 2, *range(FEBRUARY, FEBRUARY + 4))
    assert [paid(region, hour(number), used) for number in hours] == [0, 8, 16, 0, 1, 3]


@pytest.mark.heavy
@settings(max_examples=8, deadline=None)
@given(
    wrong=st.lists(st.integers(0, 8 * MILLION), min_size=HOURS, max_size=HOURS),
    right=st.lists(st.integers(0, 8 * MILLION), min_size=HOURS, max_size=HOURS),
    order=st.permutations(range(HOURS)),
    payments=st.sampled_from([4, 1000]),
)
def test_corrected_meters_lead_to_the_same_balances_as_right_ones(
    wrong: list[int], right: list[int], order: list[int], payments: int
) -> None:
    """Bills arrive in any order, and the hours belong to two months."""
    hours = [FEBRUARY - 3 + place for place in range(HOURS)]
    found = []
    for first in (wrong, right):
        region = Region(payments_per_block=payments)
        region.give("carol", 10**5 * MILLION)
        assert region.agree(BLOCKS, parties=("bob", "carol")) == ["", ""]
        for number in hours:
            region.clear(hour(number))
        for place in order:
            region.bill(hour(hours[place]), first[place], first[place])
        for place in order:
            if first != right:
                region.bill(hour(hours[place]), right[place], right[place], version=2)
        while region.contracts.is_due(hour(hours[-1])):
            region.chain.block()
        check_books(region.chain.state.tree)
        found.append((region.balances(), [region.contracts.paid(hour(number)) for number in hours]))
    assert found[0] == found[1]


def test_a_block_repeats_only_so_many_payments() -> None:
    region = Region(payments_per_block=4)
    assert region.agree(BLOCKS, parties=("bob", "carol")) == ["", ""]
    pass_hours(region, dict.fromkeys(range(1, 6), 8 * MILLION))
    for _ in range(3):
        region.chain.block()
    region.bill(hour(1), 0, 0, version=2)
    blocks = 0
    while region.contracts.is_due(hour(5)):
        assert list(region.contracts.records.items(AGAIN))
        region.chain.block()
        blocks += 1
    assert blocks == 4
    assert paid(region, hour(3)) == 4 * 10 + 4 * 100 - 8 * 40


def test_contracts_take_turns_if_payments_are_repeated() -> None:
    region = Region(payments_per_block=4)
    # Each half uses 4 MWh an hour, so the correction moves the change of price from the second to the third hour.
    values = tuple({**dict(BLOCKS.values), "first_wh": 6 * MILLION}.items())
    halves = [replace(BLOCKS, name=name, values=values, covers_ppm=PPM // 2) for name in ("one", "other")]
    for terms in halves:
        assert region.agree(terms, parties=("bob", "carol")) == ["", ""]
    pass_hours(region, dict.fromkeys(range(1, 6), 8 * MILLION))
    while region.contracts.is_due(hour(5)):
        region.chain.block()

    def payments(number: int) -> list[int]:
        return [paid(region, hour(number), terms) for terms in halves]

    second, third = payments(2), payments(3)
    region.bill(hour(1), 0, 0, version=2)
    while payments(3) == third:
        assert list(region.contracts.records.items(AGAIN))
        region.chain.block()
    assert all(now != before for now, before in zip(payments(2), second, strict=True))


def test_the_chain_forgets_a_month_that_no_reading_can_change() -> None:
    region = Region(late_limit_s=HOUR_S)
    region.give("carol", 10**5 * MILLION)
    assert region.agree(BLOCKS, parties=("bob", "carol")) == ["", ""]
    pass_hours(region, {1: MILLION, FEBRUARY: MILLION})
    assert len(list(region.contracts.records.items(VOLUME))) == 2
    pass_hours(region, {FEBRUARY + 72: MILLION})
    region.chain.block()
    assert len(list(region.contracts.records.items(VOLUME))) == 2, "January is final"
