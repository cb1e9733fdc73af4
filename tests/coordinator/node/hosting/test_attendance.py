"""A node knows which validators vote, and takes no old proposal for a wrong clock."""

from __future__ import annotations

from dataclasses import replace

from coordinator.consensus.config import Config
from coordinator.consensus.messages import Proposal, Vote
from coordinator.consensus.signing import VoteKind
from coordinator.node.hosting.attendance import Attendance
from tests.coordinator.ledger.support import Chain

PEER, EPOCH_LENGTH, NOW_S = b"p" * 32, 20, 1_900_000_000
HEADER = Chain().state.header


def propose(seen: Attendance, view: int, at_s: float, age_s: float, height: int = 5, peer: bytes = PEER) -> None:
    header = replace(HEADER, height=height, time_ms=int(1000 * (NOW_S + at_s - age_s)))
    seen.note(peer, Proposal(0, view, view - 1, header, bytes(64)), height - 1, at_s, NOW_S + at_s)


def attendance() -> Attendance:
    return Attendance(Config(250_000_000, EPOCH_LENGTH))


def test_new_proposals_show_a_wrong_clock() -> None:
    seen = attendance()
    propose(seen, 1, at_s=0, age_s=30)
    propose(seen, 5, at_s=6, age_s=30)
    assert seen.clock_ahead_s({PEER}, since_s=0) == 30
    assert not seen.has_voted(PEER, 0), "no validator accepts a block with such a time"


def test_one_wrong_clock_among_two_peers_accuses_no_right_one() -> None:
    seen = attendance()
    ages_s = {PEER: 0, b"ahead": -7200, b"also ahead": -7200}
    for peer, age_s in ages_s.items():
        propose(seen, 1, at_s=0, age_s=age_s, peer=peer)
        propose(seen, 5, at_s=6, age_s=age_s, peer=peer)
    assert seen.clock_ahead_s({PEER, b"ahead"}, since_s=0) == 0
    assert seen.clock_ahead_s({b"ahead", b"also ahead"}, since_s=0) == -7200


def test_the_repeated_proposals_of_a_stopped_chain_show_no_wrong_clock() -> None:
    seen = attendance()
    propose(seen, 1, at_s=0, age_s=0)
    propose(seen, 5, at_s=4, age_s=0)
    propose(seen, 5, at_s=60, age_s=56)
    assert seen.clock_ahead_s({PEER}, since_s=0) == 0
    seen.forget(PEER)
    for at_s in (100, 200):
        propose(seen, 1, at_s, age_s=at_s)
        propose(seen, 5, at_s + 0.01, age_s=at_s - 4)
    propose(seen, 9, at_s=300, age_s=290, height=EPOCH_LENGTH)
    assert seen.clock_ahead_s({PEER}, since_s=0) == 0


def test_only_a_vote_for_a_block_counts_and_only_until_the_peer_connects_anew() -> None:
    seen = attendance()
    for kind in (VoteKind.FINALIZE, VoteKind.NOTARIZE):
        assert not seen.has_voted(PEER, 0)
        seen.note(PEER, Vote(kind, 0, 8, 7, HEADER.digest, bytes(64)), 7, 0, NOW_S)
    assert seen.has_voted(PEER, 7)
    assert not seen.has_voted(PEER, 8)
    seen.forget(PEER)
    assert not seen.has_voted(PEER, 0)
