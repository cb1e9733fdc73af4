"""Tests of repayments: a region that returns settles the balance of its collateral account with the hub."""

from __future__ import annotations

import pytest

from coordinator.escrow.protocol.types import HUB
from coordinator.interval.statements.topics import Amount, Step, Topic
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.invariants import check_books
from tests.coordinator.interval.test_interval_hub import HOUR, NAMES, NEXT, Net


def agreed_net() -> Net:
    """Return a net with an agreement for an hour: A pays 7, B receives 3 and C receives 4."""
    net = Net()
    net.close_gates()
    net.say(Step.COMMIT)
    net.to_decision()
    assert net.agree(-7, 3, 4) == ""
    return net


def net_without(silent: str) -> Net:
    """Return a net in which all regions but one have set their schedules and are paid."""
    net, amounts = agreed_net(), dict(zip(NAMES, (-7, 3, 4), strict=True))
    others = tuple(name for name in NAMES if name != silent)
    net.set_schedules(*(amounts[name] for name in others), names=others)
    while not net.ends():
        net.hub.block()
    net.settle()
    return net


def repay(net: Net, name: str, amount: int) -> str:
    topic = Topic(HOUR, Step.REPAY)
    net.state(name, topic, Amount(amount).encode())
    return net.relay(name, topic, Amount(amount).encode())


def neutral(net: Net, name: str) -> int:
    return balance(net.regions[name].state.view, "neutral", "EUR")


@pytest.mark.parametrize(("silent", "amount"), [("A", -7), ("B", 3)])
def test_a_region_that_returns_settles_its_debt_or_claim(silent: str, amount: int) -> None:
    net = net_without(silent)
    escrow = net.books.escrow
    assert (escrow.claim(silent, "EUR"), escrow.held("EUR"), neutral(net, silent)) == (-amount, amount, 0)
    assert repay(net, silent, amount) == ""
    net.settle()
    escrow = net.books.escrow
    assert (escrow.claim(silent, "EUR"), escrow.held("EUR"), neutral(net, silent)) == (0, 0, amount)
    assert [escrow.position(name, "EUR") for name in NAMES] == [-7, 3, 4]
    assert escrow.position(HUB, "EUR") == 0
    assert escrow.coupling_exposure(silent, "EUR") == 0
    for chain in (net.hub, *net.regions.values()):
        check_books(chain.state.tree)


def test_a_region_repays_only_once_and_not_while_a_repayment_is_pending() -> None:
    net = net_without("A")
    assert repay(net, "B", -3) == "unexpected", "B has been paid"
    assert repay(net, "A", -7) == ""
    again = Topic(HOUR, Step.REPAY)
    assert net.relay("A", again, Amount(-7).encode()) == "unexpected", "the repayment is pending"
    net.settle()
    assert net.relay("A", again, Amount(-7).encode()) == "unexpected", "it is paid"
    assert net.books.escrow.claim("A", "EUR") == 0


def test_a_repayment_with_another_amount_or_interval_is_rejected() -> None:
    net = net_without("A")
    assert repay(net, "A", -8) == "other_message"
    early = Topic(NEXT, Step.REPAY), Amount(-7).encode()
    assert net.relay("A", *early) == "unexpected", "the hub has not ended this interval"
    assert net.books.escrow.claim("A", "EUR") == 7


def test_a_region_still_owes_its_debt_if_the_repayment_times_out() -> None:
    net = net_without("A")
    topic = Topic(HOUR, Step.REPAY)
    net.state("A", topic, Amount(-7).encode())
    assert net.relay("A", topic, Amount(-7).encode()) == ""
    for _ in range(8):
        net.hub.block()
    escrow = net.books.escrow
    assert (escrow.claim("A", "EUR"), escrow.held("EUR")) == (7, -7)
    net.settle()
    assert [net.books.escrow.position(name, "EUR") for name in NAMES] == [-7, 3, 4]
    assert neutral(net, "A") == 0
    for chain in (net.hub, *net.regions.values()):
        check_books(chain.state.tree)
