"""Unpaid bills are shown and served first, a surplus goes to the owners, and penalties follow the resources."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.extensions.treasury import surplus
from coordinator.extensions.treasury.bank import BANK_PAYMENT, ISSUER, BankPayment
from coordinator.extensions.treasury.cover import account_covers, expected_spending_micro
from coordinator.extensions.treasury.surplus import SURPLUS, Payout, surplus_micro
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.sealing import DEFAULT_PENALTY, cover_micro
from coordinator.interval.statements.changes import SealingChange
from coordinator.interval.statements.schedules import Curve, Schedule, Scheduled
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine import accounts
from gridaccord.audit.ledger_blocks import LedgerBlock
from gridaccord.cli.accounts.bills import _rows
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.money import MoneyChecks
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.treasury.support import EUR, signal, with_treasury
from tests.coordinator.interval.interval_chain import CREDIT, IntervalChain, Request
from tests.coordinator.interval.test_interval_region import FIRST, PRICE, books, offer, state
from tests.coordinator.interval.test_recovery import Town
from tests.coordinator.interval.test_sealing import OPENING_S, opened, seal, sealing_region


def transfer(payee: str, amount: int) -> Request:
    return "transfer", pb.Transfer(to=payee, asset="EUR", amount=amount).SerializeToString()


def indebted_town() -> Town:
    """Return a town in which Carol has no money, and two bills of 40 EUR."""
    town = Town(2)
    with_treasury(town.chain)
    town.bill(0, 0, 1, 1)
    town.bill(1, 0, 1, 1)
    return town


def test_money_that_arrives_serves_the_oldest_bill_and_the_rest_is_shown_as_owed() -> None:
    chain = indebted_town().chain
    assert chain.block(transfer("carol", 30 * EUR), signer="bob") == [""]
    view = chain.state.view
    assert [(row.paid, row.owed) for row in _rows(view, "A", "carol", 9)] == [(-40, -10), (-40, -40)]
    assert [(cover.owner, cover.debt, cover.free) for cover in account_covers(view, {}) if cover.debt] == [
        ("carol", 50 * EUR, 0)
    ]


@pytest.mark.parametrize(("amount", "code"), [(20 * EUR, ""), (20 * EUR + 1, "insufficient_balance")])
@pytest.mark.parametrize("route", ["transfer", "burn", "bank"])
def test_a_debtor_cannot_pass_money_on_within_one_block(route: str, amount: int, code: str) -> None:
    chain = indebted_town().chain
    request = {
        "transfer": transfer("alice", amount),
        "burn": ("burn", pb.Issue(owner="carol", asset="EUR", amount=amount).SerializeToString()),
        "bank": (BANK_PAYMENT, BankPayment(ISSUER, "carol", "x", "EUR", amount).encode()),
    }[route]
    block = chain.grow([("bob", transfer("carol", 100 * EUR)), ("carol", request)])
    assert block.applied.receipts[1].code == code
    assert books(chain).owed("carol") == 0


def test_escrow_and_new_collateral_leave_the_money_for_bills() -> None:
    view = indebted_town().chain.state.view
    accounts.mint(view, "EUR", "carol", 100 * EUR)
    escrow = RegionIntervals.of(view).escrow
    assert escrow.can_take(b"carol", "EUR", -20 * EUR)
    assert not escrow.can_take(b"carol", "EUR", -20 * EUR - 1)
    with pytest.raises(Rejected, match="unpaid bills"):
        accounts.lock(view, b"contract", "EUR", "carol", 20 * EUR + 1)


@pytest.mark.parametrize(("hours", "is_low"), [(71, True), (72, False)])
def test_an_owner_is_warned_three_days_ahead(hours: int, is_low: bool) -> None:
    chain = indebted_town().chain
    assert chain.block(transfer("carol", (2 + hours) * 40 * EUR), signer="bob") == [""]
    covers = account_covers(chain.state.view, expected_spending_micro(chain.state.view))
    assert [cover.owner for cover in covers if cover.is_low] == ["carol"] * is_low


def town_with_surplus() -> Town:
    """Bob has paid for 6 MWh, and Alice was paid for 4."""
    town = Town(3)
    with_treasury(town.chain)
    town.bill(0, 5, 0, 3)
    town.bill(1, 1, 0, 1)
    return town


def test_a_quorum_pays_a_surplus_to_the_owners_by_their_energy() -> None:
    town = town_with_surplus()
    assert signal(town.chain, SURPLUS, Payout(80 * EUR + 1).encode()) == "bad_amount"
    assert signal(town.chain, SURPLUS, Payout(80 * EUR).encode(), "v0", "v1") == ""
    assert surplus_micro(town.chain.state.view) == 80 * EUR
    assert signal(town.chain, SURPLUS, Payout(80 * EUR).encode(), "v2") == ""
    assert town.balances() == {"alice": (160 + 32) * EUR, "bob": (-240 + 48) * EUR, "carol": 0, "neutral": 0}
    assert signal(town.chain, SURPLUS, Payout(1).encode()) == "bad_amount"
    town.bill(2, 1, 0, 2)
    assert town.balances()["neutral"] == 0, "a surplus that is paid out covers no later deficit"


def test_an_unpaid_bill_is_no_surplus_even_if_the_account_has_money() -> None:
    town = town_with_surplus()
    town.bill(2, 0, 9, 0)
    assert town.chain.block(transfer(NEUTRAL.decode(), 999 * EUR), signer="bob") == [""]
    assert surplus_micro(town.chain.state.view) == 80 * EUR


@pytest.mark.parametrize("is_fair", [True, False])
def test_the_verification_follows_a_payout(monkeypatch: pytest.MonkeyPatch, is_fair: bool) -> None:
    if not is_fair:
        monkeypatch.setattr(surplus, "shares_micro", lambda total, _: [total, 0])
    town = town_with_surplus()
    assert signal(town.chain, SURPLUS, Payout(7 * EUR + 1).encode()) == ""
    town.bill(0, 7, 0, 3)
    history = RegionHistory.empty("A", town.chain.genesis, town.chain.state.view)
    for block in town.chain.blocks:
        history.add_block(LedgerBlock(block.block, block.applied.receipts, None))
    checks = MoneyChecks(None)
    checks._payouts(history)
    assert bool(checks.paid.failures) != is_fair


def load_region(limit_w: int, version: int = 4, **sealing: object) -> IntervalChain:
    plain = sealing_region(DEFAULT_PENALTY, version=version)
    load = {"name": "load", "bus": "1", "owner": "bob", "kind": "load", "withdraws_w": limit_w, "injects_w": 0}
    sections = dict(plain.sections)
    sections["interval_region"] = sections["interval_region"] | {"resources": [load]}
    sections["sealing"] = sections["sealing"] | sealing
    return replace(plain, sections=sections)


@pytest.mark.parametrize(
    ("limit_w", "version", "sealing", "penalty"),
    [
        (36_000, 4, {}, 360_000),
        (10**9, 4, {}, 1000 * EUR),
        (36_000, 4, {"penalty": 500 * EUR}, 500 * EUR),
        (36_000, 4, {"is_fixed": True}, 1000 * EUR),
        (36_000, 3, {}, 1000 * EUR),
    ],
)
def test_the_default_penalty_follows_the_resource(limit_w: int, version: int, sealing: dict, penalty: int) -> None:
    chain = load_region(limit_w, version, **sealing)
    assert chain.block(transfer("alice", CREDIT - 2 * penalty), signer="bob") == [""]
    assert seal(chain, "bob", opened(chain, "bob")) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    for _ in range(OPENING_S):
        chain.block()
    assert accounts.balance(chain.state.view, "neutral", "EUR") == penalty


def test_without_a_limit_the_largest_offer_counts_until_a_quorum_fixes_the_penalty() -> None:
    chain = sealing_region(DEFAULT_PENALTY, version=4)
    least = cover_micro(books(chain), "bob")
    assert offer(chain, "bob", FIRST, load=Curve(-36_000, ())) == state(chain, Topic(FIRST, Step.GATE), b"") == ""
    schedule = Schedule(0, (Scheduled("load", -36_000, PRICE),))
    assert state(chain, Topic(FIRST, Step.SCHEDULE, 0, 1), schedule.encode()) == ""
    assert cover_micro(books(chain), "bob") / least == pytest.approx(65.536, rel=1e-4)
    assert signal(chain, "sealing_rules", SealingChange(None, DEFAULT_PENALTY).encode()) == ""
    assert cover_micro(books(chain), "bob") >= 1000 * EUR


def test_an_owner_without_money_can_withdraw_its_sealed_offers() -> None:
    chain = sealing_region()
    assert seal(chain, "bob", opened(chain, "bob")) == ""
    assert chain.block(transfer("alice", CREDIT), signer="bob") == [""]
    assert seal(chain, "bob") == ""
    assert seal(chain, "bob", opened(chain, "bob")) == "no_cover"
