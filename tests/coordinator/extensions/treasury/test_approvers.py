"""Above a daily amount, an organization's money needs two of its approvers. Alice has three, and 100 EUR a day."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.chain.handlers import REPLAY, NewRegion, RegionChange, Replay
from coordinator.escrow.protocol.types import Committed, Kind, Leg, SettlementId
from coordinator.extensions.contracts.chain import END, End, id_of
from coordinator.extensions.contracts.remittances import ALLOW, REMIT, Allowance, Remittance
from coordinator.extensions.contracts.terms import Contracts
from coordinator.extensions.treasury.bank import BANK_PAYMENT, ISSUER, BankPayment
from coordinator.extensions.treasury.judgements import JUDGEMENTS, SIGNALS, TRANSACTIONS, Approval
from coordinator.extensions.treasury.module import TREASURY
from coordinator.extensions.treasury.orders import COUNTED, COUNTED_CHANGES, UNATTENDED
from coordinator.extensions.treasury.surplus import Payout
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.resuming import RESUME, LostInterval, Resumption, resumed
from coordinator.interval.chain.region_records import Mandate, NamedResource, Resource
from coordinator.interval.statements.changes import IntervalChange, MarketTerms, SealingChange
from coordinator.interval.statements.letters import NewFeeder
from coordinator.ledger.formats.envelope import ANY_CHAIN, Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.records import Committee
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.agreements import Accepted, Agreement, proposals
from coordinator.ledger.machine.approvals import (
    APPROVERS,
    LOST_APPROVERS,
    NEEDS_APPROVAL,
    ORDER,
    Approvers,
    LostApprovers,
    Order,
    approved_orders,
    control_of,
    order_in,
)
from coordinator.ledger.machine.genesis import start
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, committee, pseudonym
from coordinator.ledger.machine.state import ACCEPT, PROPOSE, SIGNAL, Change, Machine, Module
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.orders import order_text
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.escrow.test_escrow_ledger import START, EscrowChain, Ledgers
from tests.coordinator.extensions.contracts.economy_support import Region, hour
from tests.coordinator.extensions.contracts.test_contracts import TARIFF
from tests.coordinator.extensions.treasury.support import EUR, signal, with_treasury
from tests.coordinator.interval.test_any_content import CHANGES, MESSAGES, Maker

PEOPLE = ("cfo", "controller", "deputy")
VOTER = "alice-validator"
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
CHANGES_OF_CONTROL = ("validators", "participants", "resource")


def judged(kinds: dict[str, Approval], approval: Approval) -> set[str]:
    return {kind for kind in kinds if kinds[kind] is approval}


def send(chain: EscrowChain, kind: str, content: bytes, signer: str = "alice") -> str:
    return chain.block((kind, content), signer=signer)[0]


def payment(amount_micro: int, to: str = "bob") -> bytes:
    return pb.Transfer(to=to, asset="EUR", amount=amount_micro).SerializeToString()


def pay(chain: EscrowChain, amount_eur: int, to: str = "bob") -> str:
    return send(chain, "transfer", payment(amount_eur * EUR, to))


def listed(*names: str, limit_eur: int = 100) -> bytes:
    return Approvers(names, (("EUR", limit_eur * EUR),)).encode()


def new_key(chain: EscrowChain, name: str, key: str) -> pb.NewParticipant:
    possession = prove_possession(chain.signer(key), ANY_CHAIN, KeyClaim(Holder.PARTICIPANT, name))
    return pb.NewParticipant(participant=name, public_key=chain.key(key), possession=possession)


def replace_key(chain: EscrowChain, name: str) -> None:
    """Let a quorum give a participant another key."""
    change = pb.Participants(participants=[new_key(chain, name, f"new {name}")])
    assert signal(chain, "participants", change.SerializeToString()) == ""
    chain.signers[name] = chain.signer(f"new {name}")


def controlled(chain: EscrowChain, *organizations: str) -> EscrowChain:
    with_treasury(chain)
    for name in PEOPLE:
        assert send(chain, "register_participant", new_key(chain, name, name).SerializeToString(), "v0") == ""
    for organization in organizations or ("alice",):
        assert send(chain, APPROVERS, listed(*PEOPLE), organization) == ""
    return chain


def newest_order(chain: EscrowChain) -> bytes:
    orders = [entry.agreement for entry in proposals(chain.state.view).values() if entry.agreement.kind == ORDER]
    return max(orders, key=lambda agreement: agreement.until_ms).id


def approve(chain: EscrowChain, *names: str, order: bytes = b"") -> list[str]:
    content = Accepted(order or newest_order(chain)).encode()
    return [send(chain, ACCEPT, content, name) for name in names or PEOPLE[:2]]


def send_approved(chain: EscrowChain, kind: str, content: bytes, signer: str = "alice") -> str:
    """Check that a transaction waits for the second approver, and then passes. Return its order as text."""
    assert send(chain, kind, content, signer) == NEEDS_APPROVAL
    assert approve(chain, "cfo") == [""]
    assert send(chain, kind, content, signer) == NEEDS_APPROVAL
    assert approve(chain, "deputy") == [""]
    assert send(chain, kind, content, signer) == ""
    used = approved_orders(chain.state.view)[-1]
    assert used.approvers == ("cfo", "deputy")
    return order_text(used.order)


def wait(chain: EscrowChain, duration_ms: int) -> None:
    chain.blocks.append(chain.make(time_ms=chain.state.header.time_ms + duration_ms))


@pytest.fixture
def chain() -> EscrowChain:
    return controlled(EscrowChain())


def test_each_kind_is_judged_once_and_has_its_amount() -> None:
    machine = Machine(MODULES[:1], EscrowChain().scheme)
    kinds = {*machine.kinds, *(kind for module in MODULES for kind in module.handlers)} - {SIGNAL}
    changes = {kind for module in MODULES for kind in module.changes}
    remedy = "judge each kind once, in treasury/judgements.py"
    assert sorted(kind for one in JUDGEMENTS for kind in one.transactions) == sorted(kinds), remedy
    assert sorted(kind for one in JUDGEMENTS for kind in one.signals) == sorted(changes), remedy
    assert judged(TRANSACTIONS, Approval.COUNTED) == {*COUNTED, "escrow_open"}
    assert judged(SIGNALS, Approval.COUNTED) == {*COUNTED_CHANGES}
    assert judged(TRANSACTIONS | SIGNALS, Approval.COUNTED_IF_ALONE) == {*UNATTENDED}
    assert judged(SIGNALS, Approval.NEVER) == {"invoices", "file"}, "only what a node signals by itself can be exempt"


def test_a_large_payment_needs_two_approvers_and_their_approval_counts_once(chain: EscrowChain) -> None:
    assert send_approved(chain, "transfer", payment(400 * EUR)) == "alice pays 400.00 EUR to bob"
    (used,) = approved_orders(chain.state.view)
    assert pay(chain, 400) == NEEDS_APPROVAL
    assert approve(chain, order=used.id) == ["no_agreement"] * 2
    assert balance(chain.state.view, "alice", "EUR") == 600 * EUR
    assert pay(chain, 100) == "", "an approved payment leaves the daily amount whole"
    state = start(chain.genesis, chain.machine)
    for final in chain.blocks:
        state = chain.machine.apply(state, final.block).state
    assert state.tree.root == chain.state.tree.root


def test_an_approval_fits_no_other_order_and_expires(chain: EscrowChain) -> None:
    assert pay(chain, 400) == NEEDS_APPROVAL
    assert approve(chain) == ["", ""]
    assert [pay(chain, 400, "carol"), pay(chain, 401)] == [NEEDS_APPROVAL] * 2
    wait(chain, 14 * DAY_MS)
    assert pay(chain, 400) == NEEDS_APPROVAL


def test_an_order_that_passes_within_the_daily_amount_leaves_the_queue(chain: EscrowChain) -> None:
    assert [pay(chain, 60), pay(chain, 60)] == ["", NEEDS_APPROVAL]
    wait(chain, 25 * HOUR_MS)
    assert pay(chain, 60) == ""
    assert not proposals(chain.state.view)


def test_a_refused_payment_keeps_its_approval_and_an_impossible_one_is_not_queued(chain: EscrowChain) -> None:
    assert [pay(chain, 400, "nobody"), pay(chain, 5000)] == ["unknown_participant", "insufficient_balance"]
    assert not proposals(chain.state.view)
    assert pay(chain, 1000) == NEEDS_APPROVAL
    approve(chain)
    assert [pay(chain, 100), pay(chain, 1000)] == ["", "insufficient_balance"]
    assert send(chain, "transfer", payment(100 * EUR, "alice"), "bob") == ""
    assert pay(chain, 1000) == ""


def test_splitting_does_not_evade_the_daily_amount_even_across_midnight(chain: EscrowChain) -> None:
    wait(chain, DAY_MS - chain.state.header.time_ms % DAY_MS - 60_000)
    assert chain.block(*[("transfer", payment(40 * EUR))] * 3, signer="alice") == ["", "", NEEDS_APPROVAL]
    assert send(chain, "transfer", payment(20 * EUR + 1, "carol")) == NEEDS_APPROVAL
    assert pay(chain, 20, "carol") == ""
    wait(chain, DAY_MS - 10_000)
    assert pay(chain, 1) == NEEDS_APPROVAL
    wait(chain, HOUR_MS)
    assert pay(chain, 100) == ""


def test_nobody_counts_twice(chain: EscrowChain) -> None:
    assert pay(chain, 400) == NEEDS_APPROVAL
    assert approve(chain, "cfo", "cfo", "alice", "bob") == ["", "accepted", "accepted", "not_party"]
    assert pay(chain, 400) == NEEDS_APPROVAL
    assert send(chain, "register_participant", new_key(chain, "alias", "cfo").SerializeToString(), "v0") == "key_taken"


@pytest.mark.parametrize(
    ("wanted", "code"),
    [
        (Approvers(("cfo",)), "bad_approvers"),
        (Approvers(("cfo", "cfo", "deputy")), "bad_approvers"),
        (Approvers(("cfo", "bob")), "bad_approvers"),
        (Approvers(("cfo", "bob-validator")), "bad_approvers"),
        (Approvers((), (("EUR", 1),)), "bad_approvers"),
        (Approvers(("cfo", "nobody")), "unknown_participant"),
        (Approvers(PEOPLE, (("EUE", 1),)), "unknown_asset"),
        (Approvers(PEOPLE, (("EUR", -1),)), "bad_amount"),
    ],
)
def test_a_bad_list_is_refused(chain: EscrowChain, wanted: Approvers, code: str) -> None:
    assert send(chain, APPROVERS, wanted.encode(), "bob") == code
    assert send(chain, "transfer", payment(900 * EUR, "carol"), "bob") == ""


def test_the_organization_cannot_propose_an_order_with_other_approvers(chain: EscrowChain) -> None:
    order = Order("alice", "transfer", (("EUR", 400 * EUR),), payment(400 * EUR))
    forged = Agreement(("bob", "carol"), chain.state.header.time_ms + DAY_MS, ORDER, order.encode())
    assert send(chain, PROPOSE, forged.encode()) == "unknown_kind"


def test_a_change_of_the_rule_or_of_the_key_needs_approval(chain: EscrowChain) -> None:
    assert pay(chain, 400) == NEEDS_APPROVAL
    approve(chain)
    assert "50.00 EUR a day" in send_approved(chain, APPROVERS, listed(*PEOPLE, limit_eur=50))
    assert pay(chain, 400) == NEEDS_APPROVAL, "older approvals have lapsed"
    coming = new_key(chain, "alice", "next")
    rotation = pb.NewKey(public_key=coming.public_key, possession=coming.possession).SerializeToString()
    assert coming.public_key.hex() in send_approved(chain, "rotate_key", rotation)
    chain.signers["alice"] = chain.signer("next")
    assert pay(chain, 51) == NEEDS_APPROVAL
    replace_key(chain, "alice")
    assert pay(chain, 51) == NEEDS_APPROVAL
    assert send_approved(chain, APPROVERS, Approvers(()).encode()) == "alice removes all its approvers"
    assert pay(chain, 400) == ""


def test_a_replaced_or_frozen_key_does_not_count(chain: EscrowChain) -> None:
    assert send(chain, APPROVERS, listed(*PEOPLE, limit_eur=50)) == NEEDS_APPROVAL
    approve(chain, "controller", "deputy")
    replace_key(chain, "cfo")
    assert send(chain, APPROVERS, listed(*PEOPLE, limit_eur=50)) == NEEDS_APPROVAL, "they approved another key"
    assert pay(chain, 400) == NEEDS_APPROVAL
    assert approve(chain, "cfo", "controller") == ["", ""]
    assert pay(chain, 400) == NEEDS_APPROVAL
    approve(chain, "deputy")
    for is_frozen, code in ((True, NEEDS_APPROVAL), (False, "")):
        assert signal(chain, "frozen", pb.Freeze(participant="deputy", frozen=is_frozen).SerializeToString()) == ""
        assert pay(chain, 400) == code


def test_a_quorum_replaces_lost_approvers_after_a_week_but_approves_no_payment(chain: EscrowChain) -> None:
    assert pay(chain, 400) == NEEDS_APPROVAL
    assert signal(chain, LOST_APPROVERS, LostApprovers(newest_order(chain)).encode()) == "no_agreement"
    assert send(chain, APPROVERS, listed("cfo", "carol")) == NEEDS_APPROVAL
    unsignalled = listed("bob", "carol")
    lost = LostApprovers(newest_order(chain)).encode()
    assert send(chain, APPROVERS, unsignalled) == NEEDS_APPROVAL
    assert signal(chain, LOST_APPROVERS, lost) == ""
    wait(chain, 7 * DAY_MS - 60_000)
    assert send(chain, APPROVERS, listed("cfo", "carol")) == NEEDS_APPROVAL
    wait(chain, 60_000)
    assert send(chain, APPROVERS, unsignalled) == NEEDS_APPROVAL
    assert send(chain, APPROVERS, listed("cfo", "carol")) == ""
    assert approved_orders(chain.state.view)[-1].approvers == ("quorum",)
    assert pay(chain, 400) == NEEDS_APPROVAL
    approve(chain, "cfo", "carol")
    assert pay(chain, 400) == ""


def test_a_flood_of_orders_displaces_no_signed_one(chain: EscrowChain) -> None:
    assert pay(chain, 400) == NEEDS_APPROVAL
    approve(chain)
    chain.block(*(("transfer", payment(500 * EUR + extra)) for extra in range(70)), signer="alice")
    assert len(proposals(chain.state.view)) == 64
    assert pay(chain, 400) == ""


def test_a_kind_of_an_outside_module_needs_approval(chain: EscrowChain) -> None:
    chain.machine = Machine((CORE, TREASURY, Module("levy", {"levy": lambda *_: None})), chain.scheme)
    assert send_approved(chain, "levy", b"all") == "alice sends a transaction of the kind levy"
    assert send(chain, ALLOW, Allowance("B", EUR).encode()) == "unknown_kind"


def issue(amount_eur: int) -> bytes:
    return pb.Issue(owner="carol", asset="EUR", amount=amount_eur * EUR).SerializeToString()


def credit(limit_eur: int) -> bytes:
    return pb.CreditLimit(owner="cfo", asset="EUR", limit=limit_eur * EUR).SerializeToString()


@pytest.mark.parametrize(
    ("kind", "content", "text"),
    [
        ("transfer", payment(60 * EUR + 1), "pays 60.000001 EUR to bob"),
        ("mint", issue(60), "mints 60.00 EUR in the account of carol"),
        ("burn", issue(60), "burns 60.00 EUR in the account of carol"),
        ("credit_limit", credit(60), "raises the credit of cfo by 60.00 EUR to 60.00 EUR"),
        (ALLOW, Allowance("B", 60 * EUR).encode(), "lets B debit 60.00 EUR more"),
        (REMIT, Remittance("B", "bob", "EUR", 60 * EUR).encode(), "pays 60.00 EUR to B:bob"),
        (BANK_PAYMENT, BankPayment("bob", ISSUER, "r", "EUR", 60 * EUR).encode(), "bob has paid 60.00 EUR"),
        (BANK_PAYMENT, BankPayment(ISSUER, "carol", "r", "EUR", 60 * EUR).encode(), "issuer has paid 60.00 EUR"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_all_kinds_share_the_daily_amount(kind: str, content: bytes, text: str) -> None:
    chain = controlled(Region().chain, "carol")
    assert send(chain, "transfer", payment(500 * EUR, "carol")) == ""
    assert send(chain, "transfer", payment(50 * EUR), "carol") == ""
    assert text in send_approved(chain, kind, content, "carol")


def with_validator(chain: EscrowChain, *, is_alone: bool = True) -> EscrowChain:
    """Give Alice her approvers, and her validator a seat."""
    assert send(chain, "register_participant", new_key(chain, VOTER, VOTER).SerializeToString(), "v0") == ""
    view = controlled(chain).state.view
    others = () if is_alone else committee(view, CURRENT).members[:3]
    for slot in (CURRENT, NEXT, PENDING):
        view.put(Committee.key(slot), Committee((*others, (VOTER, chain.key(VOTER)))).encode())
    chain.state = replace(chain.state, tree=view.tree)
    return chain


def by_quorum(version: int = NEWEST_VERSION, *, is_alone: bool = True) -> EscrowChain:
    region = replace(Ledgers().regions["A"], issuers={"EUR": "quorum"}, version=version)
    return with_validator(region, is_alone=is_alone)


def voted(kind: str, content: bytes) -> tuple[str, bytes]:
    return SIGNAL, Change(kind, content).encode()


DEPOSIT = BankPayment("alice", ISSUER, "deposit-1", "EUR", 400_000 * EUR, is_deposit=True)
NEW_MONEY = [
    (BANK_PAYMENT, DEPOSIT.encode(), "alice confirms that alice has paid 400,000.00 EUR of deposit"),
    (*voted("mint", issue(250_000)), "alice signals that the chain mints 250,000.00 EUR in the account of carol"),
    (*voted("credit_limit", credit(900)), "raises the credit of cfo by 900.00 EUR"),
]


@pytest.mark.parametrize("is_alone", [True, False])
@pytest.mark.parametrize(("kind", "content", "text"), NEW_MONEY, ids=["deposit", "mint", "credit"])
def test_a_validator_makes_no_money_without_its_approvers(kind: str, content: bytes, text: str, is_alone: bool) -> None:
    assert text in send_approved(by_quorum(is_alone=is_alone), kind, content, VOTER)
    assert send(by_quorum(version=8, is_alone=is_alone), kind, content, VOTER) == ""


def test_a_validator_shares_the_daily_amount_and_is_free_without_approvers() -> None:
    chain = by_quorum()
    assert [pay(chain, 60), *(send(chain, *voted("mint", issue(eur)), VOTER) for eur in (41, 40))] == [
        "",
        NEEDS_APPROVAL,
        "",
    ]
    assert balance(chain.state.view, "carol", "EUR") == 40 * EUR
    assert send(chain, APPROVERS, Approvers(("bob", "carol"), (("EUR", 10**15),)).encode(), VOTER) == ""
    assert send(chain, *voted("mint", issue(900)), VOTER) == NEEDS_APPROVAL, "its own list does not replace Alice's"
    assert send(chain, APPROVERS, Approvers(()).encode(), VOTER) == NEEDS_APPROVAL
    chain = by_quorum()
    send_approved(chain, APPROVERS, Approvers(()).encode())
    assert [send(chain, kind, content, VOTER) for kind, content, _ in NEW_MONEY] == [""] * 3


def test_under_version_9_only_a_sole_validator_needs_approval_for_a_seat_or_a_key() -> None:
    for is_alone in (True, False):
        chain = by_quorum(version=9, is_alone=is_alone)
        seats = voted("validators", pb.Validators(validators=["bob"]).SerializeToString())
        keys = voted("participants", pb.Participants(participants=[new_key(chain, "bob", "thief")]).SerializeToString())
        if is_alone:
            assert "gets the validators bob" in send_approved(chain, *seats, VOTER)
            assert f"gives bob the key {chain.key('thief').hex()}" in send_approved(chain, *keys, VOTER)
        else:
            assert [send(chain, *change, VOTER) for change in (seats, keys)] == ["", ""]
        frozen = pb.Freeze(participant="carol", frozen=True).SerializeToString()
        assert send(chain, *voted("frozen", frozen), VOTER) == ""


@pytest.mark.parametrize("is_alone", [True, False])
@pytest.mark.parametrize(
    ("kind", "content", "text"),
    [
        ("validators", pb.Validators(validators=["bob"]).SerializeToString(), "gets the validators bob"),
        ("frozen", pb.Freeze(participant="carol", frozen=True).SerializeToString(), "participant carol, frozen True"),
        ("version", pb.Version(version=NEWEST_VERSION + 1).SerializeToString(), f"version {NEWEST_VERSION + 1}"),
        ("credit_limit", credit(0), "credit_limit: owner cfo, asset EUR, limit 0.00"),
        ("interval_rules", IntervalChange(operator="carol").encode(), "interval_rules: operator carol"),
        ("sealing_rules", SealingChange(unopened_penalty=180_000 * EUR).encode(), "unopened_penalty 180,000.00"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_signal_of_rules_needs_approval(kind: str, content: bytes, text: str, is_alone: bool) -> None:
    chain = with_validator(Region().chain, is_alone=is_alone) if "rules" in kind else by_quorum(is_alone=is_alone)
    if kind == "sealing_rules":
        sealing = Module("sealing", {}, changes={kind: lambda *_: None})
        chain.machine = Machine((*chain.machine.modules, sealing), chain.scheme)
    assert text in send_approved(chain, *voted(kind, content), VOTER)


def test_a_new_name_needs_approval_but_a_pseudonym_does_not() -> None:
    for version in (9, NEWEST_VERSION):
        chain = by_quorum(version)
        unnamed = new_key(chain, pseudonym(chain.key("house")), "house").SerializeToString()
        assert send(chain, "register_participant", unnamed, VOTER) == ""
        named = ("register_participant", new_key(chain, "clerk", "clerk").SerializeToString(), VOTER)
        if version == 9:
            assert send(chain, *named) == ""
        else:
            assert f"participant clerk with the key {chain.key('clerk').hex()}" in send_approved(chain, *named)


def test_a_sole_validator_declares_only_its_own_approvers_lost_without_them() -> None:
    chain = by_quorum()
    assert send(chain, APPROVERS, listed(*PEOPLE), "bob") == ""
    assert send(chain, APPROVERS, listed("cfo", "carol"), "bob") == NEEDS_APPROVAL
    assert send(chain, *voted(LOST_APPROVERS, LostApprovers(newest_order(chain)).encode()), VOTER) == NEEDS_APPROVAL
    assert send(chain, APPROVERS, listed("bob", "carol")) == NEEDS_APPROVAL
    assert send(chain, *voted(LOST_APPROVERS, LostApprovers(newest_order(chain)).encode()), VOTER) == ""
    assert send(chain, APPROVERS, listed("bob", "carol")) == NEEDS_APPROVAL
    wait(chain, 7 * DAY_MS)
    assert send(chain, APPROVERS, listed("bob", "carol")) == ""


def replayed(amount_eur: int, height: int) -> tuple[str, bytes]:
    legs = (Leg("A", b"carol", "EUR", amount_eur * EUR),)
    lost = Committed(SettlementId(height, 0), bytes(32), Kind.PAYMENT, bytes(32), legs)
    return voted(REPLAY, Replay(None, (lost,)).encode())


def test_a_replay_counts_only_where_one_organization_is_the_quorum() -> None:
    chain = by_quorum()
    assert send(chain, *replayed(60, 1), VOTER) == ""
    assert "dropped: 60.00 EUR for carol" in send_approved(chain, *replayed(60, 2), VOTER)
    assert balance(chain.state.view, "carol", "EUR") == 120 * EUR
    for free in (by_quorum(version=9), by_quorum(is_alone=False)):
        assert send(free, *replayed(900, 1), VOTER) == ""
    view = chain.state.view
    view.put(Committee.key(CURRENT), Committee(tuple((name, chain.key(name)) for name in ("alice", VOTER))).encode())
    chain.state = replace(chain.state, tree=view.tree)
    assert send(chain, *replayed(900, 3), VOTER) == NEEDS_APPROVAL, "two seats of one organization are no dual control"


def test_a_resumption_and_a_new_region_count_towards_the_daily_amount() -> None:
    chain = with_validator(Region().chain)

    def resumption(amount_eur: int) -> tuple[str, bytes]:
        books = RegionIntervals.of(chain.state.view)
        lost = LostInterval(hour(amount_eur), False, amount_eur * EUR, ())
        return voted(RESUME, Resumption(resumed(books), books.shipments.counts, 0, 0, (lost,), None).encode())

    assert [send(chain, *resumption(eur), VOTER) for eur in (0, 60)] == ["", ""]
    assert "books 61.00 EUR for the intervals" in send_approved(chain, *resumption(61), VOTER)
    hub = with_validator(Ledgers().hub)
    region = NewRegion("D", bytes(32), 1000, (hub.key("bob"),), (("EUR", 900 * EUR),)).encode()
    assert "which may owe 900.00 EUR" in send_approved(hub, "escrow_region", region, VOTER)
    openers = RegionChange("D", (("EUR", 901 * EUR),), ("bob",)).encode()
    assert "limits [[EUR; 901.00]], openers [bob]" in send_approved(hub, *voted("region", openers), VOTER)


def test_collateral_limits_and_resources_need_the_approvers_of_the_validator() -> None:
    chain = with_validator(Region().chain)
    feeder = NewFeeder("village", "1", 1000, (chain.key("coop"),), 4000 * EUR)
    assert "collateral 4,000.00" in send_approved(chain, *voted("feeder", feeder.encode()), VOTER)
    more = voted("feeder", replace(feeder, collateral=4100 * EUR).encode())
    assert send(chain, *more, VOTER) == NEEDS_APPROVAL
    old = with_validator(Region(version=9).chain)
    assert "4,000.00 EUR more collateral" in send_approved(old, *voted("feeder", feeder.encode()), VOTER)
    assert send(old, *more, VOTER) == ""
    taken = NamedResource("load", Resource("1", "alice", "load")).encode()
    assert "connects load for the owner alice" in send_approved(chain, *voted("resource", taken), VOTER)
    assert send(chain, *voted("surplus", Payout(900 * EUR).encode()), VOTER) == "bad_amount"
    hub = with_validator(Ledgers().hub)
    raised = RegionChange("A", (("EUR", 10**17),)).encode()
    assert "raises the limit of A by" in send_approved(hub, *voted("region", raised), VOTER)


def test_less_credit_and_fewer_debits_need_no_approval() -> None:
    chain = controlled(Region().chain, "carol")
    for kind, content in (("credit_limit", credit), (ALLOW, lambda eur: Allowance("B", eur * EUR).encode())):
        send_approved(chain, kind, content(900), "carol")
        codes = [send(chain, kind, content(eur), "carol") for eur in (500, 540, 0, 500)]
        assert codes == ["", "", "", NEEDS_APPROVAL]


def test_a_contract_needs_the_approvers_of_each_party_but_its_payments_and_bills_need_none() -> None:
    region = Region()
    plain = Region()
    chain = controlled(region.chain, "alice", "bob")
    terms = replace(TARIFF, payee="alice")
    wanted = Agreement(("alice", "bob"), chain.state.header.time_ms + DAY_MS, "contracts", Contracts((terms,)).encode())
    assert send(chain, PROPOSE, replace(wanted, until_ms=wanted.until_ms - 1).encode()) == NEEDS_APPROVAL
    assert order_in(proposals(chain.state.view)[newest_order(chain)]).attachment == wanted.content
    send_approved(chain, PROPOSE, wanted.encode())
    assert "contracts between alice, bob" in send_approved(chain, ACCEPT, Accepted(wanted.id).encode(), "bob")
    assert plain.agree(terms, parties=("alice", "bob")) == ["", ""]
    for market in (region, plain):
        market.clear(hour(1))
        market.bill(hour(1), 8_000_000, 8_000_000)
    assert region.balances() == plain.balances()
    assert region.balances()["bob"] < -100 * EUR
    assert "ends contract" in send_approved(chain, END, End(id_of(terms), terms.until_s - 3600).encode())
    assert "lets carol make the offers" in send_approved(chain, "mandate", Mandate("unit", "carol").encode())
    assert send(chain, "mandate", Mandate("unit", "").encode()) == ""


def test_the_paying_region_refuses_a_payment_between_regions_until_it_is_approved() -> None:
    ledgers = Ledgers()
    chain = controlled(ledgers.regions["A"])
    nonces = iter(range(9))

    def paid_eur(amount_eur: int) -> int:
        assert ledgers.hub.block(("escrow_open", ledgers.opening(amount_eur * EUR, next(nonces)).encoded)) == [""]
        ledgers.relay()
        ledgers.relay()
        payer, payee = ledgers.balances()
        assert payer + payee == 2 * START
        return (payee - START) // EUR

    assert [paid_eur(60), paid_eur(60)] == [60, 60]
    assert pay(chain, 41) == NEEDS_APPROVAL
    assert paid_eur(200) == 60
    approve(chain)
    assert [paid_eur(200), paid_eur(200)] == [260, 260]
    assert [order_text(used.order) for used in approved_orders(chain.state.view)] == ["alice pays 200.00 EUR to B:bob"]


@pytest.mark.slow
def test_no_content_stops_the_chain_or_the_text_of_its_order() -> None:
    chain = controlled(Region().chain, "alice", "carol")
    maker = Maker(Random(0), (bytes(32), chain.key("bob")))
    records = {REMIT: Remittance, ALLOW: Allowance, BANK_PAYMENT: BankPayment, END: End, "mandate": Mandate}
    records |= {APPROVERS: Approvers, ACCEPT: Accepted, PROPOSE: Agreement}
    codes = set()
    for _ in range(1_500):
        kind = maker.random.choice((*COUNTED, *sorted(judged(TRANSACTIONS, Approval.ALWAYS))))
        try:
            content = maker.message(MESSAGES[kind]) if kind in MESSAGES else maker.record(records[kind]).encode()
        except DecodeError:
            continue  # The record cannot be encoded.
        codes.add(
            send(chain, kind, content[: maker.random.choice((3, None, None))], maker.random.choice(("alice", "carol")))
        )
    assert {"", NEEDS_APPROVAL, "malformed"} <= codes
    assert control_of(chain.state.view, "alice") is not None
    assert all(order_text(order_in(proposal)) for proposal in proposals(chain.state.view).values())


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("has_market", [True, False])
def test_no_signal_stops_the_chain_or_the_text_of_its_order(has_market: bool) -> None:
    chain = with_validator(Region().chain if has_market else Ledgers().hub)
    maker = Maker(Random(0), (bytes(32), chain.key("bob")))
    records = {"surplus": Payout, "feeder": NewFeeder, "region": RegionChange, "resource": NamedResource}
    records |= {REPLAY: Replay, RESUME: Resumption, "interval_rules": IntervalChange, "terms": MarketTerms}
    codes = set()
    for _ in range(700):
        kind = maker.random.choice((*COUNTED_CHANGES, *CHANGES_OF_CONTROL, *records))
        try:
            content = maker.message(CHANGES[kind]) if kind in CHANGES else maker.record(records[kind]).encode()
        except DecodeError:
            continue  # The record cannot be encoded.
        codes.add(send(chain, *voted(kind, content[: maker.random.choice((3, None, None))]), VOTER))
    assert {NEEDS_APPROVAL, "malformed"} <= codes
    assert all(order_text(order_in(proposal)) for proposal in proposals(chain.state.view).values())
