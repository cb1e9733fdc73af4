"""Prices at named buses, transmission rights and forwards on a chain. The numbers were worked out by hand."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.escrow.chain.money import money
from coordinator.extensions.contracts.chain import RegionContracts, id_of
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import RENT, RIGHT, Terms
from coordinator.interval.chain.region.recovery import RECOVERY
from coordinator.ledger.errors import BooksBroken
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, history_of, hour, objections
from tests.coordinator.ledger.support import MILLION

_VALUES = (("power_w", 8 * MILLION), ("strike", 45 * MILLION))
SALE = Terms("sale", "bob", "alice", ("unit",), HOUR_S, 2**31, TEMPLATES["purchase_baseload"].formula, _VALUES, bus="1")
HEDGE = replace(SALE, name="right", payer=RENT, formula=RIGHT, from_bus="2")


def congested(*terms: Terms) -> Region:
    """Return a region after an hour in which 8 MWh were worth 40/MWh at the unit and 50/MWh at the load."""
    region = Region()
    assert not any(region.agree(*terms))
    region.clear(hour(1), congestion=10 * MILLION)
    region.bill(hour(1), 8 * MILLION, 8 * MILLION)
    assert not objections(history_of(region.chain))
    return region


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ((SALE,), (280, -360, 0, 80)),
        ((replace(SALE, bus="2"),), (360, -440, 0, 80)),
        ((SALE, HEDGE), (360, -360, 0, 0)),
        ((HEDGE, replace(HEDGE, payee="carol")), (360, -400, 40, 0)),
        ((replace(HEDGE, bus="2", from_bus="1"),), (240, -400, 0, 160)),
    ],
)
def test_the_named_side_or_the_rent_bears_the_difference(terms: tuple[Terms, ...], expected: tuple[int, ...]) -> None:
    region = congested(*terms)
    assert list(region.balances().values()) == [amount * MILLION for amount in expected]
    assert money(region.chain.books(RECOVERY).records, b"position") == region.balances()[RENT]


def test_nobody_helps_itself_to_the_rent() -> None:
    assert Region().agree(HEDGE, parties=("alice", "bob")) == ["not_party"]
    assert Region().agree(replace(HEDGE, formula="1000")) == ["malformed"]
    history = history_of(congested(HEDGE).chain)
    key = b"paid/" + hour(1).encode() + id_of(HEDGE)
    RegionContracts.of(history.view).records.put(key, (80 * MILLION + 1).to_bytes(8, "big"))
    with pytest.raises(BooksBroken, match="more than the congestion rent"):
        objections(history)


def test_a_bus_without_a_price_and_another_currency_are_named() -> None:
    assert [one.problem for one in congested(replace(HEDGE, bus="3")).contracts.all().values()] == ["price"]
    assert Region().agree(replace(SALE, currency="USD")) == ["other_currency"]


def test_a_forward_pays_its_margin_each_day_and_the_strike_in_all() -> None:
    values = (("delivery_s", 2 * HOUR_S), ("power_w", MILLION), ("strike", 45 * MILLION))
    forward = replace(SALE, until_s=50 * HOUR_S, formula=TEMPLATES["forward"].formula, values=values)
    region, prices = Region(), {1: 40, 2: 20, 24: 50, 25: 50, 48: 60, 49: 35}
    assert not any(region.agree(forward))
    for number, price in prices.items():
        region.clear(hour(number), price * MILLION)
        region.bill(hour(number), 8 * MILLION, 8 * MILLION)
    paid = [region.contracts.payment(hour(number), id_of(forward)) / MILLION for number in prices]
    # The marks of the three days are 40, 30 and 50.
    assert paid == [2 * 5, 0, 2 * 10, 0, -2 * 20 - 10, 15]
    assert sum(paid) == (45 - 60) + (45 - 35)
    assert not objections(history_of(region.chain))


_MARGIN = replace(SALE, formula=TEMPLATES["forward"].formula, values=(("delivery_s", HOUR_S), *_VALUES))
_FORWARD = replace(_MARGIN, until_s=26 * HOUR_S)
_KINDS = (SALE, replace(SALE, bus="2"), HEDGE, replace(HEDGE, bus="2", from_bus="1"), _FORWARD)


@pytest.mark.heavy
@settings(max_examples=25)
@given(
    kinds=st.lists(st.sampled_from(_KINDS), min_size=1, max_size=5),
    prices=st.lists(st.tuples(st.integers(0, 90 * MILLION), st.integers(0, 20 * MILLION)), min_size=3, max_size=3),
    wrong_wh=st.integers(0, 8 * MILLION),
)
def test_any_hedges_sum_to_zero_and_a_corrected_meter_leaves_no_trace(
    kinds: list[Terms], prices: list[tuple[int, int]], wrong_wh: int
) -> None:
    def balances(first_wh: int) -> dict[str, int]:
        region = Region()
        total = sum(region.balances().values())
        assert not any(region.agree(*(replace(one, name=str(number)) for number, one in enumerate(kinds))))
        for number, (price, congestion) in zip((1, 24, 25), prices, strict=True):
            region.clear(hour(number), price, congestion=congestion)
            region.bill(hour(number), 8 * MILLION, first_wh if number == 1 else 8 * MILLION)
        region.bill(hour(1), 8 * MILLION, 8 * MILLION, version=2)
        assert sum(region.balances().values()) == total
        assert not objections(history_of(region.chain))
        return region.balances()

    assert balances(wrong_wh) == balances(8 * MILLION)
