"""Agreements between several participants. An agreement takes effect once all of them have accepted the same text.

A participant proposes the agreement, and the other parties accept it by its id. A module of the chain then carries it
out. The chain stores the proposal until all parties have accepted it or it expires.

Key                    entry
agreement/<id>         Proposal
expiry/<time_ms><id>   a marker for each proposal; these keys sort by expiry time
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from itertools import islice
from typing import Annotated

from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Height, Record, Rest, Size, check_ascending
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.view import BlockContext, View

PARTIES_MAX = 64
_CONTENT_MAX = 2**19
OPEN_MAX_MS = 90 * 86_400_000
AGREEMENT, _EXPIRY = b"agreement/", b"expiry/"


@dataclass(frozen=True, slots=True)
class Agreement(Record):
    """An action that needs the consent of all parties. `kind` selects the module that carries it out.

    The agreement can be accepted until the block time `until_ms`.
    """

    parties: Annotated[tuple[str, ...], Size(1, PARTIES_MAX)]
    until_ms: Height
    kind: str
    content: Rest

    @property
    def id(self) -> bytes:
        """The agreement's hash, which the other parties quote to accept it."""
        return hashlib.sha256(self.encode()).digest()

    def check(self) -> None:
        """Raise DecodeError unless the parties are in ascending order."""
        check_ascending(self.parties, "parties")


@dataclass(frozen=True, slots=True)
class Accepted(Record):
    """The content of an `accept` transaction."""

    agreement: Hash


@dataclass(frozen=True, slots=True)
class Proposal(Record):
    """An agreement that some parties have not accepted yet."""

    accepted: tuple[str, ...]
    agreement: Agreement


def proposals(view: View) -> dict[bytes, Proposal]:
    """Return the open proposals by id."""
    return {key[len(AGREEMENT) :]: Proposal.decode(value) for key, value in view.items(AGREEMENT)}


def propose(view: View, block: BlockContext, signer: str, content: bytes) -> Proposal:
    """Store a proposal, and return it. A signer who is no party only carries it. Raises Rejected."""
    agreement = Agreement.decode(content)
    if view.get(AGREEMENT + agreement.id) is not None:
        raise Rejected("proposed", f"agreement {agreement.id.hex()} is proposed already; accept it")
    unknown = [name for name in agreement.parties if participant_of(view, name) is None]
    if unknown:
        raise Rejected("unknown_participant", f"party {unknown[0][:60]!r} is not registered")
    if not block.time_ms <= agreement.until_ms <= block.time_ms + OPEN_MAX_MS:
        raise Rejected("bad_time", f"until_ms must be within {OPEN_MAX_MS // 86_400_000} days from now")
    if len(content) > _CONTENT_MAX:
        raise Rejected("too_long", f"the agreement has {len(content):,} bytes; use at most {_CONTENT_MAX:,}")
    proposal = Proposal((), agreement)
    if signer in agreement.parties:
        return _accepted(view, signer, proposal)
    store(view, proposal)
    return proposal


def accept(view: View, block: BlockContext, signer: str, content: bytes) -> Proposal:
    """Record that a party accepts a proposal, and return the proposal. Raises Rejected."""
    wanted = Accepted.decode(content).agreement
    proposal = view.find(AGREEMENT + wanted, Proposal)
    if proposal is None or proposal.agreement.until_ms < block.time_ms:
        raise Rejected(
            "no_agreement",
            f"there is no open proposal {wanted.hex()}; it may have expired, or all parties may have accepted it",
        )
    if signer in proposal.accepted:
        raise Rejected("accepted", f"{signer} has accepted {wanted.hex()} already")
    return _accepted(view, signer, proposal)


def _accepted(view: View, signer: str, proposal: Proposal) -> Proposal:
    agreement = proposal.agreement
    if signer not in agreement.parties:
        raise Rejected("not_party", f"{signer} is not a party of this agreement")
    proposal = Proposal((*proposal.accepted, signer), agreement)
    store(view, proposal)
    return proposal


def store(view: View, proposal: Proposal) -> None:
    """Keep a proposal until it is closed or expires."""
    if view.get(_expiry(proposal.agreement)) is None:
        view.put(_expiry(proposal.agreement), b"\x01")
    view.put(AGREEMENT + proposal.agreement.id, proposal.encode())


def close(view: View, agreement: Agreement) -> None:
    """Forget an agreement that has been carried out."""
    view.delete(AGREEMENT + agreement.id)
    view.delete(_expiry(agreement))


def drop_impossible(view: View, signer: str, wanted: bytes) -> None:
    """Forget an agreement that could not be carried out when the last party accepted it.

    If the agreement stayed open, this party could accept it again and again. Each attempt costs the party only one
    short transaction, but makes all validators execute the whole agreement.
    """
    proposal = view.find(AGREEMENT + wanted, Proposal)
    if proposal is not None and {*proposal.agreement.parties} - {*proposal.accepted} == {signer}:
        close(view, proposal.agreement)


def drop_expired(view: View, time_ms: int, most: int = 1000) -> None:
    """Delete expired proposals. `most` limits how many are deleted, so that this work does not delay the block."""
    for key, _ in islice(view.items(_EXPIRY), most):
        expiry, wanted = key[len(_EXPIRY) :][:8], key[len(_EXPIRY) + 8 :]
        if int.from_bytes(expiry, "big") >= time_ms:
            return
        view.delete(key)
        view.delete(AGREEMENT + wanted)


def _expiry(agreement: Agreement) -> bytes:
    return _EXPIRY + agreement.until_ms.to_bytes(8, "big") + agreement.id
