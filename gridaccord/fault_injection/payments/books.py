"""Escrow as the application of simulated chains: a hub and regions that verify proofs of each other's final blocks.

`coordinator.escrow` explains the protocol and its terms. There are six operations:

    PROOF     prove an event of another chain (`EventProof`)
    BOUNDARY  prove who another chain's next validators are, so that its light client can advance (`Boundary`)
    OPEN      start a payment on the hub
    NETTING   start a netting on the hub
    EXPECT    store the amount that a region expects in a netting. The region accepts only a netting with that amount
    SPEND     spend money within a region

A bad operation is ignored and does not make the block invalid. A Byzantine leader may therefore include any operation.
The light clients are part of the chain's state.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace
from typing import Annotated, Any

from coordinator.consensus.certificate import verify_certificate
from coordinator.consensus.errors import DecodeError, InvalidCertificate
from coordinator.consensus.signing import Scheme, VoteKind
from coordinator.consensus.validators import ValidatorSet
from coordinator.escrow.protocol.admission import reserve
from coordinator.escrow.protocol.errors import InvalidSettlement, RegionHalted
from coordinator.escrow.protocol.hub_record import accept_receipt, end_of_block, open_netting, open_payment
from coordinator.escrow.protocol.proofs import ProvenEvent
from coordinator.escrow.protocol.records import HubTransition, RegionTransition
from coordinator.escrow.protocol.region_record import Moment, on_hub_event
from coordinator.escrow.protocol.types import NEUTRAL, Leg
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.codec import Hash, Record, Size
from coordinator.ledger.machine.boundary import Boundary, decode_boundary
from coordinator.ledger.proofs.proofs import decode_event_proof, verify_event
from gridaccord.fault_injection.application import EVENT_KIND, Operations
from gridaccord.fault_injection.payments.invariants import HubObservation, RegionObservation

ASSET = "EUR"
OWNER, SHOP = b"owner", b"shop"
PROOF, BOUNDARY, OPEN, NETTING, EXPECT, SPEND = b"P", b"B", b"O", b"N", b"M", b"S"
_REFUSALS = (InvalidSettlement, InvalidProof, InvalidCertificate, DecodeError, KeyError)


def owner_signature(account: bytes, message: bytes) -> bytes:
    """Return the simulated signature of an account's owner."""
    return hashlib.sha512(b"owner" + account + message).digest()


def owner_signed(account: bytes, message: bytes, signature: bytes) -> bool:
    """Return whether the signature is the owner's."""
    return signature == owner_signature(account, message)


@dataclass(frozen=True, slots=True)
class Netting(Record):
    """The nonce and the legs of a netting. Each leg changes the balance of one account."""

    nonce: Hash
    legs: Annotated[tuple[Leg, ...], Size(0, 64)]


@dataclass(frozen=True, slots=True)
class LightClientState:
    """An immutable light client: another chain's validators for every epoch since genesis."""

    length: int
    sets: tuple[ValidatorSet, ...]

    @property
    def epoch(self) -> int:
        """The newest epoch whose validators are known."""
        return len(self.sets) - 1

    def validators(self, epoch: int) -> ValidatorSet:
        """Return the validators of an epoch. Raise KeyError if they are unknown."""
        if not 0 <= epoch < len(self.sets):
            raise KeyError(epoch)
        return self.sets[epoch]

    def advanced(self, boundary: Boundary, scheme: Scheme) -> LightClientState:
        """Return the light client in the next epoch. Raise InvalidCertificate if the boundary is not valid."""
        header, certificate = boundary.header, boundary.certificate
        if header.epoch != self.epoch or header.height != (header.epoch + 1) * self.length:
            raise InvalidCertificate("this is not the last block of the newest known epoch")
        if certificate.kind is not VoteKind.FINALIZE or certificate.digest != header.digest:
            raise InvalidCertificate("the certificate does not finalize this block")
        verify_certificate(certificate, self.sets[-1], scheme)
        following = ValidatorSet(header.chain_id, header.epoch + 1, boundary.next_validators)
        if following.root != header.next_validators_root or header.validators_root != self.sets[-1].root:
            raise InvalidCertificate("the validators do not match the hashes in the block's header")
        return replace(self, sets=(*self.sets, following))

    def proven(self, proof: bytes, scheme: Scheme) -> ProvenEvent:
        """Verify a proof and return its event. Raise InvalidProof or DecodeError if it is not valid."""
        decoded = decode_event_proof(proof)
        shown = verify_event(decoded, self.validators, scheme)
        if shown.event.kind != EVENT_KIND:
            raise InvalidProof("event: it is of the wrong kind")
        return ProvenEvent(shown.header.chain_id, decoded.certificate.epoch, shown.header.height, shown.event.payload)


def _root(*parts: Any) -> bytes:
    return hashlib.sha256(repr(parts).encode()).digest()


@dataclass(frozen=True, slots=True)
class HubLedger:
    """The hub's state (its books) with its history, and a light client of each region."""

    observed: HubObservation
    followers: tuple[tuple[str, LightClientState], ...]
    scheme: Scheme

    def root(self) -> bytes:
        """Return the hash of the books and the light clients.

        The history is left out, because it can be rebuilt from the blocks.
        """
        epochs = tuple((name, follower.sets[-1].root) for name, follower in self.followers)
        return _root(self.observed.books.snapshot(), epochs)

    def follower(self, name: str) -> LightClientState:
        """Return the light client of a region."""
        return dict(self.followers)[name]

    def execute(self, operations: Operations, height: int, epoch: int) -> tuple[HubLedger, tuple[bytes, ...]] | None:
        """Execute the operations of a block, then the end-of-block rules."""
        ledger, events = self, list[bytes]()
        for operation in operations:
            ledger, new = ledger.execute_operation(operation, height)
            events += new
        while (step := end_of_block(ledger.observed.books, height)) is not None:
            ledger, new = ledger._applied(step)
            events += new
        observed = replace(ledger.observed, height=height)
        return replace(ledger, observed=observed), tuple(events)

    def execute_operation(self, operation: bytes, height: int) -> tuple[HubLedger, list[bytes]]:
        """Execute one operation. It has no effect if it is refused."""
        try:
            return self._do(operation[:1], operation[1:], height)
        except _REFUSALS:
            return self, []

    def _do(self, kind: bytes, content: bytes, height: int) -> tuple[HubLedger, list[bytes]]:
        books = self.observed.books
        if kind == OPEN:
            return self._applied(open_payment(books, content, height))
        if kind == NETTING:
            return self._net(content, height)
        if kind == PROOF:
            return self._applied(accept_receipt(books, self._proven(content), height))
        if kind == BOUNDARY:
            return self._advanced(decode_boundary(content)), []
        return self, []

    def _proven(self, proof: bytes) -> ProvenEvent:
        chain_id = decode_event_proof(proof).certified.chain_id
        for _, follower in self.followers:
            if follower.sets[0].chain_id == chain_id:
                return follower.proven(proof, self.scheme)
        raise InvalidProof("certificate: its chain is not registered")

    def _advanced(self, boundary: Boundary) -> HubLedger:
        followers, observed = [], self.observed
        for name, follower in self.followers:
            if follower.sets[0].chain_id == boundary.header.chain_id:
                follower = follower.advanced(boundary, self.scheme)
                observed = replace(observed, books=observed.books.reached(name, follower.epoch))
            followers.append((name, follower))
        return replace(self, observed=observed, followers=tuple(followers))

    def _net(self, content: bytes, height: int) -> tuple[HubLedger, list[bytes]]:
        netting = Netting.decode(content)
        ledger, events = self, list[bytes]()
        for leg in netting.legs:
            if leg.amount < 0:
                step = reserve(ledger.observed.books, netting.nonce, leg.region, leg.asset, -leg.amount)
                ledger, new = ledger._applied(step)
                events += new
        ledger, new = ledger._applied(open_netting(ledger.observed.books, netting.nonce, netting.legs, height))
        return ledger, events + new

    def _applied(self, transition: HubTransition) -> tuple[HubLedger, list[bytes]]:
        if transition == HubTransition():
            return self, []
        after = replace(self, observed=self.observed.after(transition))
        return after, [event.encode() for event in transition.events]


@dataclass(frozen=True, slots=True)
class RegionLedger:
    """A region's state (its books) with its history, and its light client of the hub."""

    observed: RegionObservation
    hub: LightClientState
    scheme: Scheme

    def root(self) -> bytes:
        """Return the hash of the books and the light client."""
        return _root(self.observed.books.snapshot(), self.hub.sets[-1].root)

    def execute(self, operations: Operations, height: int, epoch: int) -> tuple[RegionLedger, tuple[bytes, ...]] | None:
        """Execute the operations of a block. Return None if a COMMIT cannot be applied.

        A lagging node can receive the hub's COMMIT before the block in which its own region voted YES. The COMMIT
        cannot be applied until that vote is in the books.
        """
        ledger, events = self, list[bytes]()
        try:
            for operation in operations:
                ledger, new = ledger.execute_operation(operation, height, epoch)
                events += new
        except RegionHalted:
            return None
        return ledger, tuple(events)

    def execute_operation(self, operation: bytes, height: int, epoch: int = 0) -> tuple[RegionLedger, list[bytes]]:
        """Execute one operation. It has no effect if it is refused."""
        try:
            return self._do(operation[:1], operation[1:], Moment(height, epoch))
        except _REFUSALS:
            return self, []

    def _do(self, kind: bytes, content: bytes, moment: Moment) -> tuple[RegionLedger, list[bytes]]:
        books = self.observed.books
        if kind == PROOF:
            transition = on_hub_event(books, self.hub.proven(content, self.scheme), moment)
            if transition == RegionTransition():
                return self, []
            return self._with(self.observed.after(transition)), [one.encode() for one in transition.events]
        if kind == BOUNDARY:
            return replace(self, hub=self.hub.advanced(decode_boundary(content), self.scheme)), []
        if kind == EXPECT:
            netting = Netting.decode(content)
            expected = {**books.expected, (netting.nonce, NEUTRAL, ASSET): netting.legs[0].amount}
            return self._with(replace(self.observed, books=replace(books, expected=expected))), []
        amount = int.from_bytes(content[:2], "big")
        if kind == SPEND and 0 < amount <= books.free(OWNER, ASSET):
            spent = books.transferred(OWNER, SHOP, ASSET, amount)
            return self._with(replace(self.observed, books=spent)), []
        return self, []

    def _with(self, observed: RegionObservation) -> RegionLedger:
        return replace(self, observed=observed)


def try_operation(ledger: HubLedger | RegionLedger, operation: bytes, height: int) -> HubLedger | RegionLedger:
    """Return the books after an operation.

    If a node lags behind, the operation may raise RegionHalted. The books are then returned unchanged.
    """
    try:
        return ledger.execute_operation(operation, height)[0]
    except RegionHalted:
        return ledger
