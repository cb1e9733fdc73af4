"""What a party signs, and how a node finds out who signed it.

A request is valid for one chain, one node and a few minutes. A node that gets it cannot use it to ask another node.
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.consensus.signing import Scheme, Signer
from coordinator.ledger.formats.codec import Hash, Height, Record, Uint32
from coordinator.ledger.formats.envelope import SignedType, decode_envelope, seal
from coordinator.ledger.formats.records import KeyHolder
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.view import View
from coordinator.node.setup.errors import PeerRefused

PARTY_CALLS_PER_S = 5.0
"""A node refuses a party that keeps calling faster than this."""
_VALID_S = 300


@dataclass(frozen=True, slots=True)
class Page(Record):
    """A page of a party's entries, which include those of the `last` intervals.

    For the first page, give only `last`. Each answer names the next page, in the state at the same `height`.
    """

    last: Uint32
    height: Height = 0
    part: Uint32 = 0
    place: Uint32 = 0


@dataclass(frozen=True, slots=True)
class Request(Record):
    """The signed part of a call. `node` is the called node's key. `content` is a `Page` or a signed transaction."""

    public_key: Hash
    node: Hash
    time_s: Height
    content: bytes


def sign_request(signer: Signer, chain_id: bytes, node: bytes, now_s: int, content: bytes) -> bytes:
    """Return a signed request."""
    request = Request(signer.public_key, node, now_s, content)
    return seal(signer, chain_id, SignedType.PARTY_REQUEST, request.encode()).encode()


def authenticate(
    signed: bytes,
    view: View,
    chain_id: bytes,
    node: bytes,
    now_s: int,
    scheme: Scheme,
    former_keys: tuple[bytes, ...] = (),
) -> tuple[str, bytes]:
    """Return the participant that signed a request, and the request's content. Raises PeerRefused, DecodeError."""
    request = checked_request(signed, chain_id, node, now_s, scheme, former_keys)
    return party_with(view, request.public_key), request.content


def checked_request(
    signed: bytes, chain_id: bytes, node: bytes, now_s: int, scheme: Scheme, former_keys: tuple[bytes, ...] = ()
) -> Request:
    """Return a request that its key has just signed for this chain and node. Raises PeerRefused, DecodeError."""
    envelope = decode_envelope(signed, SignedType.PARTY_REQUEST)
    request = Request.decode(envelope.payload)
    if request.node not in (node, *former_keys) or not envelope.is_signed_by(request.public_key, chain_id, scheme):
        raise PeerRefused("the request is not signed for this chain and node; get a new card from the node's operator")
    if abs(request.time_s - now_s) > _VALID_S:
        raise PeerRefused(f"your clock differs from the node's by {request.time_s - now_s:+,} s; set it")
    return request


def party_with(view: View, public_key: bytes) -> str:
    """Return the participant that has a key. Raises PeerRefused."""
    holder = view.find(KeyHolder.key(public_key), KeyHolder)
    participant = None if holder is None else participant_of(view, holder.name)
    if holder is None or participant is None or participant.public_key != public_key:
        raise PeerRefused("no participant of this region has this key; ask a member to register it")
    if participant.frozen:
        raise PeerRefused(f"{holder.name} is frozen; only a quorum of the validators can unfreeze it")
    return holder.name
