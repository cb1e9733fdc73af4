"""Agreements: nothing happens before all parties have accepted the same text, and then it happens once."""

from __future__ import annotations

import pytest

from coordinator.ledger.errors import InvalidBlock, Rejected
from coordinator.ledger.machine import accounts, state
from coordinator.ledger.machine.agreements import OPEN_MAX_MS, Accepted, Agreement, drop_expired, proposals
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.state import ACCEPT, PROPOSE, Module
from coordinator.ledger.machine.view import Context
from tests.coordinator.ledger.support import TIME_MS, Chain, codes


def _collect(context: Context, content: bytes) -> None:
    """Move an amount from each party to carol."""
    if content == b"0":
        raise Rejected("nothing", "the amount is 0")
    for party in context.parties:
        accounts.transfer(context.view, "EUR", party, "carol", int(content))
    context.emit("collected", content)


TEST = Module("test", {}, agreements={"collect": _collect})
DAY_MS = 86_400_000


def new_chain() -> Chain:
    return Chain(modules=(CORE, TEST))


def agreement(
    content: bytes = b"7", parties: tuple[str, ...] = ("alice", "bob"), until_ms: int = TIME_MS + DAY_MS
) -> Agreement:
    return Agreement(parties, until_ms, "collect", content)


def collected(chain: Chain) -> int:
    return accounts.balance(chain.state.view, "carol", "EUR")


def test_it_is_carried_out_when_the_last_party_accepts() -> None:
    chain, wanted = new_chain(), agreement()
    assert codes(chain.add(chain.transaction("alice", PROPOSE, wanted.encode()))) == [""]
    assert collected(chain) == 0
    assert proposals(chain.state.view)[wanted.id].accepted == ("alice",)
    accepted = Accepted(wanted.id).encode()
    assert codes(chain.add(chain.transaction("alice", ACCEPT, accepted))) == ["accepted"]
    assert codes(chain.add(chain.transaction("v0", ACCEPT, accepted))) == ["not_party"]
    applied = chain.add(chain.transaction("bob", ACCEPT, accepted))
    assert [event.kind for event in applied.receipts[0].events] == ["collected"]
    assert collected(chain) == 14
    assert codes(chain.add(chain.transaction("bob", ACCEPT, accepted))) == ["no_agreement"]
    assert not proposals(chain.state.view)


def test_a_party_alone_needs_nobody_else() -> None:
    chain = new_chain()
    assert codes(chain.add(chain.transaction("bob", PROPOSE, agreement(parties=("bob",)).encode()))) == [""]
    assert collected(chain) == 7


def test_an_impossible_agreement_is_refused_at_once() -> None:
    chain = Chain(modules=(CORE, TEST))
    refused = {
        "nothing": agreement(b"0"),
        "insufficient_balance": agreement(b"9" * 15),
        "unknown_participant": agreement(parties=("alice", "zoe")),
        "same_account": agreement(parties=("bob", "carol")),
        "malformed": agreement(parties=("bob", "alice")),
        "bad_time": agreement(until_ms=TIME_MS + OPEN_MAX_MS + DAY_MS),
        "unknown_kind": Agreement(("alice",), TIME_MS + DAY_MS, "dance", b""),
    }
    for code, wanted in refused.items():
        assert codes(chain.add(chain.transaction("alice", PROPOSE, wanted.encode()))) == [code]
    assert not proposals(chain.state.view)
    assert collected(chain) == 0


def test_nobody_can_accept_too_late_even_if_the_chain_stood_still() -> None:
    chain, wanted = new_chain(), agreement(until_ms=TIME_MS + 10_000)
    chain.add(chain.transaction("alice", PROPOSE, wanted.encode()))
    accepted = chain.transaction("bob", ACCEPT, Accepted(wanted.id).encode())
    assert codes(chain.make(accepted, time_ms=wanted.until_ms + 1).applied) == ["no_agreement"]
    assert collected(chain) == 0


def test_many_proposals_that_expire_together_do_not_delay_one_block() -> None:
    chain, until_ms = new_chain(), TIME_MS + 5_000
    for number in range(3):
        wanted = agreement(str(number + 1).encode(), until_ms=until_ms)
        chain.add(chain.transaction("alice", PROPOSE, wanted.encode()))
    view = chain.state.view
    drop_expired(view, until_ms + 1, most=2)
    assert len(proposals(view)) == 1


def test_a_proposal_expires() -> None:
    chain, wanted = new_chain(), agreement(until_ms=TIME_MS + 10_000)
    chain.add(chain.transaction("alice", PROPOSE, wanted.encode()))
    while chain.state.header.time_ms <= wanted.until_ms:
        chain.add()
    assert codes(chain.add(chain.transaction("bob", ACCEPT, Accepted(wanted.id).encode()))) == ["no_agreement"]
    assert not list(chain.state.tree.items(b"expiry/"))


def test_a_leader_cannot_put_too_many_agreements_into_a_block(monkeypatch: pytest.MonkeyPatch) -> None:
    chain, count = new_chain(), state.AGREEMENTS_MAX + 1
    many = [chain.transaction("alice", PROPOSE, agreement(b"%d" % n).encode(), ahead=n) for n in range(count)]
    honest, _ = chain.machine.build(chain.state, many, TIME_MS + 1)
    assert len(codes(chain.machine.apply(chain.state, honest))) == count - 1
    with monkeypatch.context() as leader:
        leader.setattr(state, "AGREEMENTS_MAX", count)
        slow, _ = chain.machine.build(chain.state, many, TIME_MS + 1)
    with pytest.raises(InvalidBlock, match="propose or accept agreements"):
        chain.machine.apply(chain.state, slow)
