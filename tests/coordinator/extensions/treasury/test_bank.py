"""Bank payments lower debts exactly once, and let nobody exceed a limit."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from random import Random

import pytest

from coordinator.escrow.chain.handlers import NewRegion, RegionChange
from coordinator.extensions.treasury.balances import DAY_MS, balances_micro
from coordinator.extensions.treasury.bank import BANK_PAYMENT, ISSUER, BankPayment
from coordinator.extensions.treasury.cover import region_covers
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import replace_debts
from coordinator.interval.statements.decisions import Agreed, Computed, Transfer
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.envelope import ANY_CHAIN, Holder, KeyClaim, prove_possession
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.state import Machine, Module
from coordinator.ledger.machine.view import Context
from coordinator.market.tree.layout import TOP
from gridaccord.audit.errors import RunError
from gridaccord.cli.accounts.amount import amount_micro
from gridaccord.cli.accounts.bank import _check_owed, _on_chain
from gridaccord.cli.accounts.statement import Statement, read_statement
from gridaccord.results.hub_history import HubHistory
from gridaccord.verification.money import MoneyChecks
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.treasury.support import EUR, confirm, signal, stored, with_treasury
from tests.coordinator.interval.interval_chain import COLLATERAL, IntervalChain
from tests.coordinator.interval.test_interval_claims import net_without, neutral, repay
from tests.coordinator.interval.test_interval_hub import NAMES, ROOT, Net
from tests.coordinator.interval.test_interval_region import region
from tests.coordinator.interval.tree.support import TreeNet
from tests.coordinator.interval.tree.test_agreement import TREE, ring
from tests.coordinator.ledger.support import codes

LIMIT = 3 * COLLATERAL


@pytest.fixture
def net() -> Net:
    net = Net(step_s=4)
    with_treasury(net.hub)
    return net


def trade(net: Net, *amounts: int, link: int = 0) -> None:
    """Couple all regions in the next interval. They set no schedule, so the hub books the amounts by itself."""
    interval = Interval(net.books.first_open_s, 3600)
    for step in (Step.COMMIT, Step.SUBMIT, Step.INJECT, Step.VOTE):
        topic = Topic(interval, step, 0, int(step is not Step.COMMIT))
        assert net.hub.block(*(chain.statement(topic, ROOT, net.hub) for chain in net.regions.values())) == [""] * 3
        if step in (Step.SUBMIT, Step.INJECT):
            assert net.decide(Computed(b"hub")) == ""
    assert net.decide(Agreed(10, 0, tuple(map(Transfer, NAMES, amounts)), (Transfer("cable", link),), ())) == ""
    while net.books.running:
        net.hub.block()


def positions(net: Net) -> list[int]:
    return [net.books.escrow.position(name, "EUR") for name in NAMES]


def next_day(chain: IntervalChain) -> date:
    chain.blocks.append(chain.make(time_ms=chain.state.header.time_ms + DAY_MS))
    return datetime.fromtimestamp(chain.state.header.time_ms // 1000, UTC).date()


def to_pay(statement: Statement) -> list[tuple[str, str, int]]:
    return [(transfer.payer, transfer.payee, transfer.amount_micro) for transfer in statement.to_pay]


@pytest.mark.slow
def test_a_region_that_pays_when_warned_imports_ten_times_its_limit(net: Net) -> None:
    for hour in range(30):
        trade(net, -COLLATERAL, COLLATERAL - EUR, 0, link=EUR)
        cover = region_covers(net.hub.state.view)[0]
        assert (cover.debt, cover.is_low, cover.is_used_up) == (COLLATERAL, True, False)
        assert confirm(net.hub, BankPayment("A", "B", str(hour), "EUR", COLLATERAL - EUR)) == ""
        assert confirm(net.hub, BankPayment("A", ":owner/cable", str(hour), "EUR", EUR)) == ""
        assert not region_covers(net.hub.state.view)[0].is_low
    assert not balances_micro(net.hub.state.view)
    assert not net.books.escrow.positions()


def test_a_payment_needs_a_quorum_for_one_amount_and_counts_once(net: Net) -> None:
    trade(net, -70, 70, 0)
    payment = BankPayment("A", "B", "january", "EUR", 50)
    assert confirm(net.hub, payment, "v0", "v0", "v1") == confirm(net.hub, replace(payment, amount=5), "v2") == ""
    assert positions(net) == [-70, 70, 0]
    assert confirm(net.hub, payment, "v2") == ""
    assert confirm(net.hub, payment) == "already_recorded"
    assert confirm(net.hub, replace(payment, amount=5)) == "reference_taken"
    assert positions(net) == [-20, 20, 0]


def test_only_the_payee_confirms(net: Net) -> None:
    other = NewRegion("D", bytes(32), 1000, (net.hub.key("bob"),), (("EUR", 10),)).encode()
    for validator in ("v0", "v1", "v2"):
        assert net.hub.block(("escrow_region", other), signer=validator) == [""]
    assert confirm(net.hub, BankPayment("A", "D", "x", "EUR", 10)) == "not_payee", "neither the payer nor the hub"
    assert confirm(net.hub, BankPayment("D", "A", "x", "EUR", 10), "bob") == "not_payee"
    assert confirm(net.hub, BankPayment("A", "D", "x", "EUR", -10), "bob") == "bad_amount"
    assert confirm(net.hub, BankPayment(":collateral/D", "D", "x", "EUR", 1), "bob") == "unknown_region"
    assert confirm(net.hub, BankPayment("A", "D", "x", "EUR", 10), "bob") == ""
    assert positions(net) == [10, 0, 0]


def test_false_confirmations_make_no_money_and_pass_no_limit(net: Net) -> None:
    draw = Random(1)
    codes = set()
    for number in range(40):
        codes.add(confirm(net.hub, BankPayment(*draw.sample(NAMES, 2), str(number), "EUR", draw.randrange(2 * LIMIT))))
        assert sum(positions(net)) == 0
        assert min(positions(net)) >= -LIMIT
    assert codes == {"", "no_collateral"}


def test_a_region_without_free_collateral_repays() -> None:
    net = net_without("A")
    assert signal(net.hub, "region", RegionChange("A", (("EUR", 7),)).encode()) == ""
    assert region_covers(net.hub.state.view)[0].free == 0
    assert repay(net, "A", -7) == ""
    net.settle()
    assert (net.books.escrow.claim("A", "EUR"), neutral(net, "A"), positions(net)) == (0, -7, [-7, 3, 4])


def test_a_debt_beyond_the_limit_is_shown_and_paid_to_its_own_creditor(net: Net, tmp_path: Path) -> None:
    def suspend(context: Context, _: bytes) -> None:
        replace_debts(HubIntervals(context), (0, 0, 0), (-5 * LIMIT, 0, 5 * LIMIT))

    trade(net, -EUR, 2 * EUR, -EUR)
    net.hub.machine = Machine((*net.hub.machine.modules, Module("test", {"suspend": suspend})), net.hub.scheme)
    assert net.hub.block(("suspend", b"")) == [""]
    assert [cover.debt for cover in region_covers(net.hub.state.view)] == [5 * LIMIT + EUR, -2 * EUR, EUR]
    day = next_day(net.hub)
    due = to_pay(read_statement(stored(net.hub, tmp_path), None, day))
    assert due == [("A", "B", EUR), ("A", "C", 5 * LIMIT), ("C", "B", EUR)]
    for payer, payee, amount in due:
        assert confirm(net.hub, BankPayment(payer, payee, "x", "EUR", amount)) == ""
    assert [cover.debt for cover in region_covers(net.hub.state.view)] == [0, 0, 0]
    assert net.books.escrow.claim("A", "EUR") == 5 * LIMIT + EUR, "its neutral account must still hand the money over"
    assert not read_statement(stored(net.hub, tmp_path), None, day).to_pay


def test_statements_join_up_and_list_only_what_is_left_to_pay(net: Net, tmp_path: Path) -> None:
    trade(net, -70 * EUR - 7, 30 * EUR, 40 * EUR + 7)
    second = next_day(net.hub)
    first = read_statement(stored(net.hub, tmp_path), None, second)
    assert to_pay(first) == [("A", "B", 30 * EUR), ("A", "C", 40 * EUR)]
    trade(net, -5 * EUR, 5 * EUR, 0)
    assert confirm(net.hub, BankPayment("A", "B", first.to_pay[0].reference, "EUR", 30 * EUR)) == ""
    assert confirm(net.hub, BankPayment("A", "B", "ahead", "EUR", 99 * EUR, is_deposit=True)) == ""
    third = next_day(net.hub)
    ledger = stored(net.hub, tmp_path)
    again = read_statement(ledger, None, second)
    assert (again.lines, again.to_pay) == (first.lines, first.to_pay[1:])
    following = read_statement(ledger, second, third)
    line = following.lines[0]
    assert (line.opening_micro, line.booked_micro, line.paid_micro) == (-70 * EUR - 7, -5 * EUR, 30 * EUR)
    assert to_pay(following) == [("A", "B", 5 * EUR), ("A", "C", 40 * EUR)]
    with pytest.raises(RunError, match="or later yet"):
        read_statement(ledger, None, third + timedelta(days=1))


@pytest.mark.parametrize(("issuer", "signers"), [("carol", ("carol",)), ("quorum", ("v0", "v1", "v2"))])
def test_owners_settle_with_the_issuer(issuer: str, signers: tuple[str, ...], tmp_path: Path) -> None:
    chain = with_treasury(replace(region(), issuers={"EUR": issuer}))
    chain.blocks.append(chain.make(chain.pay("bob", "alice", 20 * EUR)))
    day = next_day(chain)
    due = [("A", "A:alice", 20 * EUR), ("A:bob", "A", 20 * EUR)]
    assert to_pay(read_statement(stored(chain, tmp_path), None, day)) == due
    paid_in = BankPayment("bob", ISSUER, "x", "EUR", 20 * EUR)
    paid_out = BankPayment(ISSUER, "alice", "x", "EUR", 20 * EUR)
    assert confirm(chain, paid_in, "bob") == confirm(chain, paid_out, *signers) == "not_payee"
    assert confirm(chain, paid_in, *signers) == confirm(chain, paid_out, "alice") == ""
    assert balance(chain.state.view, "bob", "EUR") == balance(chain.state.view, "alice", "EUR") == 0
    assert not read_statement(stored(chain, tmp_path), None, day).to_pay


@pytest.mark.parametrize(("version", "code", "booked"), [(8, "not_payee", 0), (9, "", 20 * EUR)])
def test_a_validator_confirms_right_after_a_rotation_and_counts_once(version: int, code: str, booked: int) -> None:
    chain = with_treasury(replace(region(), issuers={"EUR": "quorum"}, version=version))
    deposit = BankPayment("bob", ISSUER, "x", "EUR", 20 * EUR, is_deposit=True)
    assert confirm(chain, deposit, "v0") == ""
    for name in ("v0", "v1"):
        new = chain.signer(f"new-{name}")
        possession = prove_possession(new, ANY_CHAIN, KeyClaim(Holder.PARTICIPANT, name))
        rotation = pb.NewKey(public_key=new.public_key, possession=possession).SerializeToString()
        assert chain.block(("rotate_key", rotation), signer=name) == [""]
        chain.blocks.append(chain.make(chain.transaction(name, BANK_PAYMENT, deposit.encode(), key=f"new-{name}")))
        assert codes(chain.blocks[-1].applied) == [code]
    assert balance(chain.state.view, "bob", "EUR") == 0, "two of four are no quorum"
    assert confirm(chain, deposit, "v2") == ""
    assert balance(chain.state.view, "bob", "EUR") == booked


def test_the_hub_follows_the_payees_own_rotations_but_no_key_from_its_quorum(net: Net) -> None:
    hub = net.hub
    region = NewRegion("D", bytes(32), 1000, (hub.key("bob"),), (("EUR", 10),)).encode()
    for validator in ("v0", "v1", "v2"):
        assert hub.block(("escrow_region", region), signer=validator) == [""]
    for key, code in (("second", ""), ("third", ""), ("imposed", "not_payee")):
        new = hub.signer(key)
        proof = prove_possession(new, ANY_CHAIN, KeyClaim(Holder.PARTICIPANT, "bob"))
        if code:
            imposed = pb.NewParticipant(participant="bob", public_key=new.public_key, possession=proof)
            assert signal(hub, "participants", pb.Participants(participants=[imposed]).SerializeToString()) == ""
        else:
            rotation = pb.NewKey(public_key=new.public_key, possession=proof).SerializeToString()
            assert hub.block(("rotate_key", rotation), signer="bob") == [""]
        hub.signers["bob"] = new
        assert confirm(hub, BankPayment("A", "D", key, "EUR", 2), "bob") == code
    assert positions(net) == [4, 0, 0]


@pytest.mark.heavy
def test_the_statements_of_a_tree_clear_every_level(tmp_path: Path) -> None:
    tree = TreeNet(ring(), TREE)
    tree.run()
    groups = tree.tree.groups.keys() - {TOP}
    assert all(abs(tree.neutral(name)) > EUR for name in groups)
    ledgers = {name: stored(with_treasury(tree.chains[name]), tmp_path) for name in tree.tree.groups}
    for ledger in ledgers.values():
        for line in read_statement(ledger).to_pay:
            named = BankPayment(line.payer, line.payee, line.reference, line.asset, line.amount_micro)
            chain, payment = _on_chain(ledgers, named)
            assert confirm(tree.chains[chain.name], payment) == ""
    left = [amount for name in ledgers for amount in balances_micro(tree.chains[name].state.view).values()]
    assert max(map(abs, (*left, *map(tree.neutral, groups)))) < EUR // 20


def test_version_3_has_no_closings(tmp_path: Path) -> None:
    chain = with_treasury(replace(region(), version=3))
    chain.block()
    day = next_day(chain)
    assert not chain.blocks[-1].applied.receipts[-1].events
    with pytest.raises(RunError, match="protocol version 4"):
        read_statement(stored(chain, tmp_path), day)


@pytest.mark.parametrize("is_recorded", [True, False])
def test_the_verification_wants_a_record_for_each_lower_debt(net: Net, is_recorded: bool) -> None:
    history = HubHistory(net.books.parameters)
    history.follow(net.books)
    assert confirm(net.hub, BankPayment("A", "B", "x", "EUR", 5)) == ""
    history.follow(net.books)
    for key, _ in () if is_recorded else history.view.items(b"treasury/payment/"):
        history.view.delete(key)
    checks = MoneyChecks(None)
    checks._debts(history)
    assert bool(checks.transfers.failures) != is_recorded


@pytest.mark.parametrize(
    "text", ["1,250.40", "12,50", "1.250", "-5", "0.00", "1e3", "nan", "", "9" * 13, "5USD", "1.250EUR"]
)
def test_a_doubtful_amount_is_refused(text: str) -> None:
    with pytest.raises(ConfigurationError, match="such as 1250"):
        amount_micro(text, "EUR", is_at_bank=True)


@pytest.mark.parametrize("text", ["12.50EUR", "12.50 EUR", "12.5EUR"])
def test_an_amount_with_its_currency_is_the_same_at_the_bank_and_between_regions(text: str) -> None:
    assert amount_micro(text, "EUR", is_at_bank=True) == amount_micro(text, "EUR") == 12_500_000


def test_a_plain_number_keeps_its_meaning() -> None:
    assert (amount_micro("600", "EUR", is_at_bank=True), amount_micro("600", "EUR")) == (600 * EUR, 600)


def test_a_closed_statement_stays_due_once_although_the_debt_has_fallen(net: Net, tmp_path: Path) -> None:
    trade(net, -30 * EUR, 30 * EUR, 0)
    day = next_day(net.hub)
    trade(net, 5 * EUR, -5 * EUR, 0)
    ledger = stored(net.hub, tmp_path)
    (due,) = read_statement(ledger, None, day).to_pay
    payment = BankPayment("A", "B", due.reference, "EUR", 30 * EUR)
    _check_owed(ledger, payment)
    for wrong in (replace(payment, amount=31 * EUR), replace(payment, reference=f"{due.reference}000")):
        with pytest.raises(ConfigurationError, match="A owes only 25"):
            _check_owed(ledger, wrong)
    assert confirm(net.hub, replace(payment, reference="mistyped")) == ""
    with pytest.raises(ConfigurationError, match="A owes only 0"):
        _check_owed(stored(net.hub, tmp_path), payment)
