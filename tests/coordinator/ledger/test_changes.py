"""Changes that need a quorum of the validators: each is made once, with the effect that a quorum has signalled."""

from __future__ import annotations

import pytest
from google.protobuf.message import Message

from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.envelope import ANY_CHAIN, Holder, KeyClaim, prove_possession
from coordinator.ledger.machine import accounts, registry
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.state import SIGNAL
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.ledger.support import VALIDATORS, Chain, change, codes


def signal(chain: Chain, kind: str, message: Message, by: tuple[str, ...] = VALIDATORS[:3]) -> list[str]:
    """Return the result of each validator's signal."""
    content = change(kind, message)
    return [code for name in by for code in codes(chain.add(chain.transaction(name, SIGNAL, content)))]


def new_key(chain: Chain, name: str, key: str) -> pb.Participants:
    possession = prove_possession(chain.signer(key), ANY_CHAIN, KeyClaim(Holder.PARTICIPANT, name))
    new = pb.NewParticipant(participant=name, public_key=chain.key(key), possession=possession)
    return pb.Participants(participants=(new,))


def test_a_participant_that_lost_its_key_gets_a_new_one() -> None:
    chain = Chain()
    before = accounts.balance(chain.state.view, "alice", "EUR")
    assert signal(chain, "participants", new_key(chain, "alice", "alice2")) == ["", "", ""]
    assert codes(chain.add(chain.pay("alice", "bob", 1, key="alice2"))) == [""]
    with pytest.raises(InvalidTransaction):
        chain.check_admissible(chain.state, chain.pay("alice", "bob", 1, key="alice"))
    assert accounts.balance(chain.state.view, "alice", "EUR") == before - 1


def test_a_change_needs_a_quorum_for_exactly_this_change() -> None:
    chain = Chain()
    freeze, release = (pb.Freeze(participant="alice", frozen=frozen) for frozen in (True, False))
    assert signal(chain, "frozen", freeze, VALIDATORS[:2]) == ["", ""]
    assert signal(chain, "frozen", release, VALIDATORS[2:3]) == [""]
    assert codes(chain.add(chain.pay("alice", "bob", 1))) == [""]
    assert signal(chain, "frozen", freeze, VALIDATORS[2:3]) == [""]
    with pytest.raises(InvalidTransaction, match="alice is frozen"):
        chain.check_admissible(chain.state, chain.pay("alice", "bob", 1))
    assert signal(chain, "frozen", release) == ["", "", ""]
    assert codes(chain.add(chain.pay("alice", "bob", 1))) == [""]


def test_a_signal_counts_for_thirty_days() -> None:
    chain, freeze = Chain(), pb.Freeze(participant="alice", frozen=True)
    assert signal(chain, "frozen", freeze, VALIDATORS[:2]) == ["", ""]
    chain.make(time_ms=chain.state.header.time_ms + 31 * 86_400_000)
    assert signal(chain, "frozen", freeze, VALIDATORS[2:3]) == [""]
    assert codes(chain.add(chain.pay("alice", "bob", 1))) == [""]
    assert signal(chain, "frozen", freeze, VALIDATORS[:2]) == ["", ""]
    assert codes(chain.add(chain.pay("alice", "bob", 1))) == []


def test_only_a_quorum_creates_money_of_an_asset_without_another_issuer() -> None:
    chain = Chain(issuers={"EUR": "carol", "COAL": accounts.QUORUM})
    coal = pb.Issue(owner="alice", asset="COAL", amount=7)
    assert codes(chain.add(chain.transaction("v0", "mint", coal.SerializeToString()))) == ["not_issuer"]
    assert signal(chain, "mint", coal) == ["", "", ""]
    assert accounts.balance(chain.state.view, "alice", "COAL") == 7
    assert signal(chain, "mint", pb.Issue(owner="alice", asset="EUR", amount=7), VALIDATORS[:1]) == ["not_issuer"]


def test_late_signals_do_not_make_a_change_again() -> None:
    """Each time all four validators signal the same, although three are enough."""
    chain = Chain(issuers={"EUR": "carol", "COAL": accounts.QUORUM})
    coal = pb.Issue(owner="alice", asset="COAL", amount=7)
    for times in range(1, 7):
        signal(chain, "mint", coal, VALIDATORS)
        assert accounts.balance(chain.state.view, "alice", "COAL") == 7 * times


def test_a_late_signal_is_forgotten_after_thirty_days() -> None:
    """Then the same signal is the first one for a new change."""
    chain = Chain(issuers={"EUR": "carol", "COAL": accounts.QUORUM})
    coal = pb.Issue(owner="alice", asset="COAL", amount=7)
    assert signal(chain, "mint", coal) == ["", "", ""]
    chain.make(time_ms=chain.state.header.time_ms + 31 * 86_400_000)
    assert signal(chain, "mint", coal, (VALIDATORS[3], *VALIDATORS[:2])) == ["", "", ""]
    assert accounts.balance(chain.state.view, "alice", "COAL") == 14


def test_a_quorum_burns_the_money_that_it_got_back() -> None:
    chain = Chain(issuers={"EUR": "carol", "COAL": accounts.QUORUM})
    signal(chain, "mint", pb.Issue(owner="alice", asset="COAL", amount=7))
    for asset, code in (("COAL", ""), ("EUR", "unknown_participant")):
        returned = pb.Transfer(to=accounts.QUORUM, asset=asset, amount=5).SerializeToString()
        assert codes(chain.add(chain.transaction("alice", "transfer", returned))) == [code]
    assert signal(chain, "burn", pb.Issue(owner=accounts.QUORUM, asset="COAL", amount=5)) == ["", "", ""]
    assert accounts.asset_of(chain.state.view, "COAL").burned == 5


def test_an_impossible_change_is_refused_at_the_first_signal() -> None:
    chain = Chain()
    refused = {
        "frozen": (pb.Freeze(participant="nobody", frozen=True), "unknown_participant"),
        "validators": (pb.Validators(validators=("nobody",)), "unknown_participant"),
        "participants": (pb.Participants(participants=(pb.NewParticipant(participant="eve"),)), "no_possession"),
        "weather": (pb.Freeze(), "unknown_kind"),
    }
    for kind, (message, code) in refused.items():
        assert signal(chain, kind, message, VALIDATORS[:1]) == [code]
    assert not list(chain.state.tree.items(b"signal/"))
    assert signal(chain, "frozen", pb.Freeze(participant="bob", frozen=True), ("alice",)) == ["not_validator"]


def test_the_time_for_late_readings_can_only_get_shorter() -> None:
    chain = Chain()
    longest_s = reading_rules(chain.state.view).late_limit_s
    assert signal(chain, "limit", pb.Limit(name="late_limit_s", value=longest_s + 1), VALIDATORS[:1]) == ["bad_limit"]
    assert signal(chain, "limit", pb.Limit(name="late_limit_s", value=3600)) == ["", "", ""]
    assert reading_rules(chain.state.view).late_limit_s == 3600


def test_a_validator_key_that_a_quorum_replaces_votes_after_a_full_epoch() -> None:
    chain = Chain(epoch_length=4)
    assert signal(chain, "participants", new_key(chain, "v3", "v3b")) == ["", "", ""]
    keys = registry.committee(chain.state.view, registry.PENDING).public_keys
    assert keys[3] == chain.key("v3b")
    assert registry.committee(chain.state.view, registry.CURRENT).public_keys[3] == chain.key("v3")
