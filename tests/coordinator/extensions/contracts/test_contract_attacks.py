"""What one participant can try with contracts: none of it stops the chain, takes money, or blocks others."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from coordinator.extensions.contracts.chain import END, PAY_DEBT, RESOURCE_CONTRACTS_MAX, Contract, Debt, End, id_of
from coordinator.extensions.contracts.terms import PPM, Contracts, Terms
from coordinator.interval.chain.region import CONNECTION, OFFERS, RegionIntervals
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Offers
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.agreements import Accepted, Agreement, proposals
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.state import ACCEPT, PROPOSE
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, hour
from tests.coordinator.extensions.contracts.test_contracts import SALE, TARIFF
from tests.coordinator.ledger.support import MILLION

LATE_S = 2 * HOUR_S


def agreed(region: Region, terms: Terms) -> Contract:
    found = region.contracts.find(id_of(terms))
    assert found is not None
    return found


def pass_hours(region: Region, *numbers: int) -> None:
    for number in numbers:
        region.clear(hour(number))
        region.bill(hour(number), 8 * MILLION, 8 * MILLION)


@pytest.mark.parametrize("text", ["1" + "+1" * 400, "-" * 900 + "1", "9" + "*hour" * 150, "1" + " + 1" * 99])
def test_a_formula_of_many_operations_does_not_stop_the_chain(text: str) -> None:
    region = Region()
    assert region.agree(replace(TARIFF, formula=text), parties=("bob", "carol"))[0] in ("", "malformed")


@pytest.mark.parametrize("payer", ["alice", "carol"])
def test_impossible_debts_add_up_without_an_error(payer: str) -> None:
    region = Region()
    payee = "alice" if payer == "carol" else "carol"
    huge = replace(SALE, payer=payer, payee=payee, formula=str(INT64_MAX))
    assert set(region.agree(huge)) == {""}
    pass_hours(region, 1, 2)
    paid = 0 if payer == "carol" else accounts.balance(region.chain.state.view, "carol", "EUR")
    assert agreed(region, huge).owed == 2 * INT64_MAX - paid
    check_books(region.chain.state.tree)


def test_a_block_pays_only_so_many_contracts() -> None:
    """A proposer can choose the names, and therefore the ids, of its contracts."""
    region = Region(payments_per_block=2)
    fees = tuple(replace(TARIFF, name=f"fee {number}", formula="1", covers_ppm=0) for number in range(12))
    assert set(region.agree(*fees, parties=("bob", "carol"))) == {""}
    region.clear(hour(1))
    region.bill(hour(1), 8 * MILLION, 8 * MILLION)
    paid = [len(region.contracts.paid(hour(1)))]
    while paid[-1] < 12:
        region.chain.block()
        paid.append(len(region.contracts.paid(hour(1))))
        assert 0 < paid[-1] - paid[-2] <= 2


def test_corrections_do_not_delay_the_payments_of_a_new_bill() -> None:
    region = Region(payments_per_block=1)
    fees = tuple(replace(TARIFF, name=f"fee {number}", formula="withdrawn_wh", covers_ppm=0) for number in range(4))
    assert set(region.agree(*fees, parties=("bob", "carol"))) == {""}
    pass_hours(region, 1)
    region.clear(hour(2))
    region.bill(hour(1), 7 * MILLION, 8 * MILLION, version=2)
    region.bill(hour(2), 6 * MILLION, 8 * MILLION)
    for _ in range(4):
        region.chain.block()
    assert set(region.contracts.paid(hour(2)).values()) == {6 * MILLION}
    assert 8 * MILLION in region.contracts.paid(hour(1)).values(), "the corrections are not finished"


def test_a_correction_cannot_end_a_contract_in_the_past() -> None:
    """The payments of later hours stay, and can still be corrected."""
    region = Region()
    terms = replace(SALE, formula="injected_wh / (injected_wh - 5)")
    assert set(region.agree(terms)) == {""}
    region.give("carol", 100)
    pass_hours(region, 1, 2)
    before = region.balances()
    region.bill(hour(1), 8 * MILLION, 5, version=2)
    assert (agreed(region, terms).until_s, agreed(region, terms).problem) == (3 * HOUR_S, "formula")
    assert not region.contracts.paid(hour(1)), "the payment came back"
    assert region.balances()["carol"] == before["carol"] + 1
    region.bill(hour(2), 8 * MILLION, 6, version=2)
    assert region.contracts.paid(hour(2)) == {id_of(terms): 6}


def test_a_late_correction_leaves_the_payer_time_to_pay() -> None:
    region = Region(grace_s=2 * HOUR_S)
    terms = replace(SALE, formula="injected_wh > 8000000 ? injected_wh : 0")
    assert set(region.agree(terms)) == {""}
    pass_hours(region, 1, 2, 3, 4, 5)
    region.bill(hour(1), 8 * MILLION, 9 * MILLION, version=2)
    assert agreed(region, terms).since_s == 5 * HOUR_S
    pass_hours(region, 6)
    assert not agreed(region, terms).problem


def test_a_contract_that_never_begins_returns_its_collateral() -> None:
    region = Region(late_limit_s=LATE_S)
    region.give("carol", 5)
    terms = replace(SALE, from_s=10**9, until_s=2 * 10**9, payer_collateral=5)
    assert set(region.agree(terms)) == {""}
    assert region.balances()["carol"] == 0
    assert region.chain.block((END, End(id_of(terms), 2 * HOUR_S).encode()), signer="carol") == [""]
    for number in range(1, 7):
        region.clear(hour(number))
    assert region.balances()["carol"] == 5
    assert not region.contracts.all()


def test_a_debt_that_is_paid_after_the_end_leaves_nothing_behind() -> None:
    region = Region(late_limit_s=LATE_S)
    terms = replace(SALE, formula="injected_wh", until_s=2 * HOUR_S)
    assert set(region.agree(terms)) == {""}
    pass_hours(region, 1)
    for number in range(2, 7):
        region.clear(hour(number))
    assert agreed(region, terms).owed == 8 * MILLION
    debt = PAY_DEBT, Debt(id_of(terms)).encode()
    region.give("carol", 3 * MILLION)
    assert region.chain.block(debt, signer="alice") == [""], "the creditor gets what there is"
    assert agreed(region, terms).owed == 5 * MILLION
    assert region.chain.block(debt, signer="alice") == ["insufficient_balance"]
    region.give("carol", 5 * MILLION)
    assert region.chain.block(debt, signer="carol") == [""]
    region.chain.block()
    assert not list(region.contracts.records.items(b"contract/"))
    assert not list(region.contracts.records.items(b"of/"))
    assert not list(region.contracts.records.items(b"closing/"))


def test_a_resource_has_a_limited_number_of_contracts() -> None:
    region = Region()
    many = tuple(replace(TARIFF, name=f"fee {n}", covers_ppm=0) for n in range(RESOURCE_CONTRACTS_MAX))
    assert region.agree(*many, parties=("bob", "carol")) == ["", ""]
    assert region.agree(TARIFF, parties=("bob", "carol")) == ["too_many"]
    assert set(region.agree(SALE)) == {""}, "other owners are not affected"


def test_an_agreement_that_fails_at_the_end_cannot_be_tried_again() -> None:
    region = Region()
    region.give("carol", 5)
    terms = replace(SALE, payer_collateral=5)
    wanted = Agreement(
        ("alice", "carol"), region.chain.state.header.time_ms + 10**6, "contracts", Contracts((terms,)).encode()
    )
    assert region.chain.block((PROPOSE, wanted.encode()), signer="alice") == [""]
    assert set(region.agree(replace(terms, name="first"), parties=("alice", "carol"))) == {""}
    accepted = ACCEPT, Accepted(wanted.id).encode()
    assert region.chain.block(accepted, signer="bob") == ["not_party"]
    assert wanted.id in proposals(region.chain.state.view)
    assert region.chain.block(accepted, signer="carol") == ["insufficient_balance"]
    assert region.chain.block(accepted, signer="carol") == ["no_agreement"]
    assert not proposals(region.chain.state.view)


def _connect(region: Region, resource: Resource, parties: tuple[str, ...]) -> list[str]:
    """Let the parties agree on another connection of the load. Carol operates the grid."""
    until_ms = region.chain.state.header.time_ms + 10**6
    wanted = Agreement(parties, until_ms, CONNECTION, NamedResource("load", resource).encode())
    codes = region.chain.block((PROPOSE, wanted.encode()), signer=parties[0])
    for party in parties[1:]:
        codes += region.chain.block((ACCEPT, Accepted(wanted.id).encode()), signer=party)
    return codes


def test_a_new_owner_gets_a_meter_without_contracts_and_offers_of_the_former_one() -> None:
    region = Region()
    assert region.agree(TARIFF, parties=("bob", "carol")) == ["", ""]
    pass_hours(region, 1)
    greedy = Offers(hour(2), (("load", Curve(-9 * MILLION, ())),)).encode()
    assert region.chain.block((OFFERS, greedy), signer="bob") == [""]
    before = RegionIntervals.of(region.chain.state.view).resource("load")
    assert before is not None
    assert _connect(region, replace(before, highest_w=5), ("bob", "carol")) == ["", ""]
    assert not agreed(region, TARIFF).problem, "the owner is the same"
    assert not RegionIntervals.of(region.chain.state.view).offers(hour(2)), "the limits have changed"
    assert region.chain.block((OFFERS, greedy), signer="bob") == [""]
    assert _connect(region, replace(before, owner="alice"), ("alice", "bob", "carol")) == ["", "", ""]
    assert not RegionIntervals.of(region.chain.state.view).offers(hour(2))
    ended = agreed(region, TARIFF)
    assert (ended.until_s, ended.problem) == (2 * HOUR_S, "owner")
    own = replace(TARIFF, name="of alice", payer="alice", from_s=2 * HOUR_S, covers_ppm=PPM)
    assert region.agree(own, parties=("alice", "carol")) == ["", ""], "nothing covers the meter"


_FORMULAS = (
    "injected_wh * 3",
    "-injected_wh",
    f"injected_wh > 5000000 ? {INT64_MAX} : -{INT64_MAX}",
    "7000000 / (injected_wh - 3000000)",
    "billed * billed",
)
_ACTIONS = st.one_of(
    st.tuples(st.just("bill"), st.integers(1, 6), st.integers(0, 9)),
    st.tuples(st.just("clear"), st.just(0), st.just(0)),
    st.tuples(st.just("end"), st.integers(0, 1), st.integers(1, 12)),
    st.tuples(st.just("debt"), st.integers(0, 1), st.just(0)),
    st.tuples(st.just("give"), st.just(0), st.integers(1, 9)),
)


@pytest.mark.heavy
@settings(max_examples=25, deadline=None, phases=[Phase.generate])
@given(
    st.lists(st.sampled_from(_FORMULAS), min_size=2, max_size=2),
    st.integers(0, 3),
    st.lists(_ACTIONS, min_size=5, max_size=25),
)
def test_whatever_happens_the_chain_goes_on_and_no_money_is_lost(
    formulas: list[str], collateral: int, actions: list[tuple[str, int, int]]
) -> None:
    region = Region(grace_s=HOUR_S, late_limit_s=LATE_S, payments_per_block=2)
    region.give("carol", 10 * MILLION)
    first = replace(SALE, formula=formulas[0], payer_collateral=collateral * MILLION, until_s=4 * HOUR_S)
    second = replace(SALE, name="back", payer="alice", payee="carol", formula=formulas[1], payee_collateral=collateral)
    assert set(region.agree(first, second)) == {""}
    ids, versions, hours = (id_of(first), id_of(second)), dict[int, int](), 0
    for action, number, amount in actions:
        if action == "clear" or not hours:
            hours += 1
            region.clear(hour(hours))
        elif action == "bill":
            rows = (Metered("load", -8 * MILLION), Metered("unit", amount * MILLION))
            topic = Topic(hour(min(number, hours)), Step.METERED, 0, versions.get(min(number, hours), 0) + 1)
            if region.state(topic, Bill(1, rows).encode()) == "":
                versions[min(number, hours)] = topic.round
        elif action == "end":
            region.chain.block((END, End(ids[number], amount * HOUR_S).encode()), signer="carol")
        elif action == "debt":
            region.chain.block((PAY_DEBT, Debt(ids[number]).encode()), signer="alice")
        elif accounts.available(region.chain.state.view, "alice", "EUR") >= amount * MILLION:
            region.give("carol", amount * MILLION)
        check_books(region.chain.state.tree)
        region.chain.machine.check_modules(region.chain.state.tree)
    for _ in range(8):
        hours += 1
        region.clear(hour(hours))
    for _ in range(20):
        region.chain.block()
    assert not [entry for entry in region.chain.state.tree.items(b"escrow/") if region.contracts.find(ids[1]) is None]
    assert region.contracts.find(ids[0]) is None or agreed(region, first).owed, "it is closed"
