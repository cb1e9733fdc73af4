"""Sealed offers: an owner first publishes a hash of its offers, and reveals the offers after the gate is closed."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import Annotated

from coordinator.consensus.signing import Signer
from coordinator.interval.statements.schedules import Offers
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Hash, Record, Size

SEALS_MAX = 256
_SEAL, _SALT = b"gridaccord/v1/sealed\x00", b"gridaccord/v1/salt\x00"


@dataclass(frozen=True, slots=True)
class SealedOffers(Record):
    """The content of a `sealed_offers` transaction: a hash for each `OpenedOffers` that the signer will submit."""

    interval: Interval
    hashes: Annotated[tuple[Hash, ...], Size(0, SEALS_MAX)]


@dataclass(frozen=True, slots=True)
class OpenedOffers(Record):
    """The content of an `open_offers` transaction. Nobody can guess the offers from their hash without the salt."""

    salt: Hash
    offers: Offers

    @property
    def hash(self) -> bytes:
        """The hash that the owner publishes before the gate is closed."""
        return hashlib.sha256(_SEAL + self.encode()).digest()


def with_salt(offers: Offers, owner: Signer, chain_id: bytes) -> OpenedOffers:
    """Add the salt to offers. Only the owner can compute the salt. The same offers always get the same salt."""
    return OpenedOffers(hashlib.sha256(owner.sign(_SALT + chain_id + offers.encode())).digest(), offers)
