"""The state of one view: the first proposal, this node's own votes, all validators' votes, and the certificates.

`coordinator.consensus` explains the kinds of votes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.messages import Proposal
from coordinator.consensus.signing import VoteKind

Value = tuple[int, bytes]
"""The subject of a vote: parent view, and digest of the block."""
NO_VALUE: Value = (0, bytes(32))
"""The subject of a nullify vote, which names no block."""


@dataclass(slots=True)
class Ballot:
    """A validator's vote. `verified` is True if the signature has been checked or the vote is this node's own."""

    value: Value
    signature: bytes
    verified: bool


class Tally:
    """The votes of one kind in one view. Signatures are not verified until there are enough votes for a quorum.

    Only the first vote of each validator counts. A later, different vote is evidence against the validator.
    """

    __slots__ = ("ballots", "counts")

    def __init__(self) -> None:
        self.ballots: dict[int, Ballot] = {}
        self.counts: dict[Value, int] = {}

    def add(self, signer: int, value: Value, signature: bytes, verified: bool = False) -> bool:
        """Count a vote. Return False if the validator has voted already."""
        if signer in self.ballots:
            return False
        self.ballots[signer] = Ballot(value, signature, verified)
        self.counts[value] = self.counts.get(value, 0) + 1
        return True

    def count(self, value: Value) -> int:
        """Return the number of votes for a value, verified or not."""
        return self.counts.get(value, 0)

    def remove(self, signer: int) -> None:
        """Remove a vote with an invalid signature. The validator may vote again."""
        ballot = self.ballots.pop(signer)
        self.counts[ballot.value] -= 1

    def verify(self, value: Value, quorum: int, is_valid: Callable[[int, bytes], bool]) -> tuple[list[int], list[int]]:
        """Verify votes for a value until there is a quorum.

        Return the signers of valid votes, and the signers whose invalid votes were removed.
        """
        valid: list[int] = []
        removed: list[int] = []
        for signer, ballot in list(self.ballots.items()):
            if ballot.value != value or len(valid) == quorum:
                continue
            if ballot.verified or is_valid(signer, ballot.signature):
                ballot.verified = True
                valid.append(signer)
            else:
                self.remove(signer)
                removed.append(signer)
        return sorted(valid), removed


class Round:
    """One view. This node's own votes in the view never change; after a restart, they are restored from the journal."""

    __slots__ = (
        "accused",
        "building",
        "certificates",
        "ended_at_ns",
        "equivocated",
        "is_nudged",
        "my_finalize",
        "my_notarize",
        "my_nullify",
        "paced",
        "payloads",
        "proposal",
        "tallies",
        "view",
    )

    def __init__(self, view: int) -> None:
        self.view = view
        self.proposal: Proposal | None = None
        self.equivocated = False
        self.building = False
        self.accused: dict[int, None] = {}
        """Validators against which there is evidence already."""
        self.paced: dict[int, None] = {}
        """The due times of the timers for building a block. This node sets these timers when it is the leader."""
        self.is_nudged = False
        """True if another validator has asked this node, the leader, not to rest (R14)."""
        self.payloads = 0
        """Number of unsolicited payloads that this node has accepted from the leader."""
        self.my_notarize: Value | None = None
        self.my_nullify = False
        self.my_finalize: Value | None = None
        self.tallies: dict[VoteKind, Tally] = {}
        self.certificates: dict[VoteKind, Certificate] = {}
        self.ended_at_ns: int | None = None
        """Time at which this node learned that the view is over."""

    def tally(self, kind: VoteKind) -> Tally:
        """Return the tally of a kind of vote. Create it if there is none."""
        tally = self.tallies.get(kind)
        if tally is None:
            tally = self.tallies[kind] = Tally()
        return tally

    @property
    def notarization(self) -> Certificate | None:
        return self.certificates.get(VoteKind.NOTARIZE)

    @property
    def nullification(self) -> Certificate | None:
        return self.certificates.get(VoteKind.NULLIFY)

    def own_votes(self) -> list[tuple[VoteKind, Value]]:
        """Return this node's votes in this order: notarize, nullify, finalize."""
        votes: list[tuple[VoteKind, Value]] = []
        if self.my_notarize is not None:
            votes.append((VoteKind.NOTARIZE, self.my_notarize))
        if self.my_nullify:
            votes.append((VoteKind.NULLIFY, NO_VALUE))
        if self.my_finalize is not None:
            votes.append((VoteKind.FINALIZE, self.my_finalize))
        return votes

    def record_own(self, kind: VoteKind, value: Value) -> None:
        """Remember a vote of this node."""
        if kind is VoteKind.NOTARIZE:
            self.my_notarize = value
        elif kind is VoteKind.NULLIFY:
            self.my_nullify = True
        else:
            self.my_finalize = value
