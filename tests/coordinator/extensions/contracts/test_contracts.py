"""Contracts on a real ledger: who pays whom, corrected meters, debts, collateral, and what is refused."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.extensions.contracts.chain import END, PAID_EVENT, PAY_DEBT, Debt, End, id_of
from coordinator.extensions.contracts.terms import PPM, Offset, Terms
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.invariants import check_books
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, hour
from tests.coordinator.ledger.support import MILLION

TARIFF = Terms(
    "tariff of bob",
    payer="bob",
    payee="carol",
    resources=("load",),
    from_s=HOUR_S,
    until_s=20 * HOUR_S,
    formula="billed + withdrawn_wh * price_per_mwh / 1000000",
    values=(("price_per_mwh", 100 * MILLION),),
    covers_ppm=PPM,
)

SALE = Terms("sale", "carol", "alice", ("unit",), HOUR_S, 20 * HOUR_S, "injected_wh * price / 1000000")


def test_a_tariff_replaces_the_price_of_the_market() -> None:
    region = Region()
    assert region.agree(TARIFF, parties=("bob", "carol")) == ["", ""]
    region.clear(hour(1))
    region.bill(hour(1), 8 * MILLION, 8 * MILLION)
    balances = region.balances()
    assert balances["bob"] == -800 * MILLION, "8 MWh at 100"
    assert balances["carol"] == (800 - 320) * MILLION, "the supplier pays the market's 40 for each"
    assert balances["alice"] == 320 * MILLION
    (event,) = (e for r in region.chain.blocks[-1].applied.receipts for e in r.events if e.kind == PAID_EVENT)
    assert event.payload


@pytest.mark.slow
@settings(max_examples=15, deadline=None)
@given(
    st.lists(st.tuples(st.integers(0, 9 * MILLION), st.integers(0, 9 * MILLION)), min_size=2, max_size=4),
    st.integers(0, PPM),
    st.sampled_from([1, 1000]),
)
def test_corrected_meters_lead_to_the_same_balances_as_right_ones(
    readings: list[tuple[int, int]], part: int, payments: int
) -> None:
    terms = (
        replace(TARIFF, covers_ppm=part, payer_collateral=5 * MILLION),
        Terms(
            "sale", "carol", "alice", ("unit", "load"), HOUR_S, 9 * HOUR_S, "group_withdrawn_wh * (price + 7) / 999983"
        ),
    )
    found = []
    for versions in (readings, readings[-1:]):
        region = Region(payments_per_block=payments)
        region.give("carol", 10**5 * MILLION)
        assert set(region.agree(*terms)) == {""}
        region.clear(hour(1))
        for version, (load_wh, unit_wh) in enumerate(versions, 1):
            region.bill(hour(1), load_wh, unit_wh, version)
        for _ in range(3):
            region.chain.block()
        check_books(region.chain.state.tree)
        assert sum(region.balances().values()) == -5 * MILLION, "the collateral is in escrow"
        found.append(region.balances())
    assert found[0] == found[1]


def test_who_cannot_pay_loses_the_collateral_and_then_the_contract() -> None:
    region = Region()
    assert accounts.available(region.chain.state.view, "carol", "EUR") == 0
    feed = replace(SALE, formula="injected_wh")
    assert region.agree(feed) == ["", "", ""]
    for number in range(1, 5):
        region.clear(hour(number))
        region.bill(hour(number), 8 * MILLION, 8 * MILLION)
    found = region.contracts.find(id_of(feed))
    assert found is not None
    assert (found.owed, found.since_s, found.problem) == (32 * MILLION, HOUR_S, "unpaid")
    assert found.until_s == 5 * HOUR_S
    region.clear(hour(5))
    region.bill(hour(5), 8 * MILLION, 8 * MILLION)
    found = region.contracts.find(id_of(feed))
    assert found is not None
    assert found.owed == 32 * MILLION, "it no longer applies"
    debt = Debt(id_of(feed)).encode()
    assert region.chain.block((PAY_DEBT, debt), signer="carol") == ["insufficient_balance"]
    assert region.chain.block((PAY_DEBT, debt), signer="bob") == ["no_contract"]


def test_collateral_pays_for_an_empty_account_and_the_rest_comes_back() -> None:
    region = Region(late_limit_s=2 * HOUR_S)
    region.give("carol", 20 * MILLION)
    terms = replace(SALE, formula="injected_wh", until_s=2 * HOUR_S, payer_collateral=20 * MILLION)
    assert region.agree(terms) == ["", "", ""]
    assert region.balances()["carol"] == 0
    region.clear(hour(1))
    region.bill(hour(1), 8 * MILLION, 8 * MILLION)
    found = region.contracts.find(id_of(terms))
    assert found is not None
    assert not found.owed
    for number in range(2, 7):
        assert region.balances()["carol"] == 0, "meters can still correct the bill"
        region.clear(hour(number))
    assert region.balances()["carol"] == 12 * MILLION
    assert not region.contracts.all()


def test_either_side_can_end_a_contract_with_notice() -> None:
    region = Region()
    terms = replace(TARIFF, notice_s=2 * HOUR_S)
    assert region.agree(terms, parties=("bob", "carol")) == ["", ""]
    ends = {until: End(id_of(terms), until * HOUR_S).encode() for until in (2, 3, 30)}
    assert region.chain.block((END, ends[2]), signer="carol") == ["bad_time"]
    assert region.chain.block((END, ends[30]), signer="carol") == ["bad_time"]
    assert region.chain.block((END, ends[3]), signer="alice") == ["no_contract"]
    assert region.chain.block((END, ends[3]), signer="carol") == [""]
    for number in (1, 2, 3):
        region.clear(hour(number))
        region.bill(hour(number), MILLION, MILLION)
    assert [bool(region.contracts.paid(hour(number))) for number in (1, 2, 3)] == [True, True, False]


def test_a_formula_that_fails_ends_only_its_own_contract() -> None:
    region = Region()
    broken = replace(SALE, formula="price / (injected_wh - 5)")
    assert set(region.agree(broken, TARIFF)) == {""}
    region.clear(hour(1))
    region.bill(hour(1), MILLION, 5)
    found = region.contracts.find(id_of(broken))
    assert found is not None
    assert (found.problem, found.until_s) == ("formula", 2 * HOUR_S), "the next hour whose gate is open"
    assert id_of(TARIFF) in region.contracts.paid(hour(1))


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"payee": "alice"}, "not_party"),
        ({"resources": ("unit",)}, "not_party"),
        ({"resources": ("load", "nothing")}, "no_resource"),
        ({"payee_collateral": 1}, "insufficient_balance"),
        ({"payer": "carol"}, "malformed"),
        ({"until_s": HOUR_S}, "malformed"),
        ({"until_s": 2**62}, "malformed"),
        ({"payer_collateral": -1}, "malformed"),
        ({"covers_ppm": PPM + 1}, "malformed"),
        ({"formula": "(" * 10**4}, "malformed"),
        ({"formula": "weather * 2"}, "malformed"),
        ({"values": (("billed", 1),)}, "malformed"),
        ({"offsets": (Offset(0, 10**6),)}, "malformed"),
    ],
)
def test_bad_terms_are_refused_before_anybody_accepts(changes: dict[str, object], code: str) -> None:
    region = Region()
    assert region.agree(replace(TARIFF, **changes), parties=("bob", "carol")) == [code]  # type: ignore[arg-type]


def test_contracts_cannot_cover_more_than_the_meter_and_not_the_past() -> None:
    region = Region()
    half = replace(TARIFF, covers_ppm=PPM // 2 + 1)
    assert region.agree(half, parties=("bob", "carol")) == ["", ""]
    assert region.agree(half, parties=("bob", "carol")) == ["covered"]
    assert region.agree(replace(half, covers_ppm=PPM // 2 - 1), parties=("bob", "carol")) == ["", ""]
    later = replace(half, covers_ppm=PPM, from_s=20 * HOUR_S, until_s=21 * HOUR_S)
    assert region.agree(later, parties=("bob", "carol")) == ["", ""]
    region.clear(hour(1))
    assert region.agree(replace(TARIFF, name="late"), parties=("bob", "carol")) == ["too_late"]


@pytest.mark.parametrize(
    ("changed_s", "hours", "from_s", "to_s"),
    [(3, [0, 1, 2, 2, 3], 2 * HOUR_S, HOUR_S), (2, [0, 1, 3, 4], HOUR_S, 2 * HOUR_S)],
)
def test_hours_that_clocks_repeat_or_skip_are_paid_once_each(
    changed_s: int, hours: list[int], from_s: int, to_s: int
) -> None:
    """A day with 25 hours pays the price of the repeated hour twice, and one with 23 hours not at all."""
    region, begins_s = Region(), 24 * HOUR_S - from_s
    offsets = (Offset(0, from_s), Offset(begins_s + changed_s * HOUR_S, to_s))
    terms = replace(
        TARIFF, formula="hour * 1000000 + withdrawn_wh", from_s=begins_s, until_s=2 * begins_s, offsets=offsets
    )
    assert region.agree(terms, parties=("bob", "carol")) == ["", ""]
    first = begins_s // HOUR_S
    for number in range(first, first + len(hours)):
        region.clear(hour(number))
        region.bill(hour(number), 7, 7)
    paid = [region.contracts.payment(hour(number), id_of(terms)) for number in range(first, first + len(hours))]
    assert paid == [one * MILLION + 7 for one in hours]
    assert region.balances()["carol"] == sum(paid)


def test_the_same_fee_is_not_agreed_twice() -> None:
    region, fee = Region(), replace(TARIFF, formula="withdrawn_wh", covers_ppm=0)
    assert region.agree(fee, parties=("bob", "carol")) == ["", ""]
    assert region.agree(fee, parties=("bob", "carol")) == ["exists"]
    region.clear(hour(1))
    region.bill(hour(1), MILLION, MILLION)
    assert region.balances()["carol"] == MILLION
