"""Certificates: the signatures of a quorum on the same vote.

Anyone who knows the validators of the epoch can verify a certificate.

Encoding: version, kind, chain_id, epoch, view, parent_view, digest, n, a bitmap of ceil(n / 8) bytes (lowest index in
the lowest bit), then one 64-byte signature per set bit in ascending order.

Different quorums give different certificates for the same vote. Never hash a certificate into the state of a chain, and
never use it as an id. Use (kind, epoch, view, digest) instead.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import dataclass

from coordinator.consensus.errors import DecodeError, InvalidCertificate
from coordinator.consensus.signing import Scheme, VoteKind, vote_bytes
from coordinator.consensus.validators import MAX_VALIDATORS, ValidatorSet, quorum
from coordinator.consensus.wire import SIGNATURE_BYTES, ZERO_HASH, Reader

CERTIFICATE_VERSION = 1
_HEAD = struct.Struct(">BB32sQQQ32sH")
MAX_CERTIFICATE_BYTES = _HEAD.size + (MAX_VALIDATORS + 7) // 8 + MAX_VALIDATORS * SIGNATURE_BYTES


@dataclass(frozen=True, slots=True)
class Certificate:
    """Proof that a quorum signed the same vote, in an epoch with `size` validators.

    `signers` has the indices of the validators that signed, in ascending order, and `signatures` has one signature for
    each. A certificate of nullify votes names no block: its digest is zero and its parent view is 0.
    """

    kind: VoteKind
    chain_id: bytes
    epoch: int
    view: int
    parent_view: int
    digest: bytes
    size: int
    signers: tuple[int, ...]
    signatures: tuple[bytes, ...]

    @property
    def bitmap(self) -> bytes:
        """The signers as bits. The lowest index is the lowest bit of the first byte."""
        return sum(1 << signer for signer in self.signers).to_bytes((self.size + 7) // 8, "little")

    @property
    def value(self) -> tuple[int, bytes]:
        """The parent view and the digest of the block that the quorum voted for."""
        return self.parent_view, self.digest

    def encode(self) -> bytes:
        head = _HEAD.pack(
            CERTIFICATE_VERSION,
            self.kind,
            self.chain_id,
            self.epoch,
            self.view,
            self.parent_view,
            self.digest,
            self.size,
        )
        return b"".join((head, self.bitmap, *self.signatures))


def decode_certificate(data: bytes) -> Certificate:
    """Return the certificate that these bytes encode.

    Raise DecodeError if they cannot be a certificate of any validator set.
    """
    reader = Reader(data, "certificate")
    head = _HEAD.unpack(reader.take(_HEAD.size, "head"))
    version, kind_number, chain_id, epoch, view, parent_view, digest, size = head
    if version != CERTIFICATE_VERSION:
        raise DecodeError(f"certificate: version {version} is not supported; expected version {CERTIFICATE_VERSION}")
    if kind_number not in VoteKind._value2member_map_:
        raise DecodeError(f"certificate: there is no kind {kind_number}")
    kind = VoteKind(kind_number)
    _check_round(kind, view, parent_view, digest)
    if not 1 <= size <= MAX_VALIDATORS:
        raise DecodeError(f"certificate: it is for {size} validators; an epoch has 1 to {MAX_VALIDATORS}")
    bits = int.from_bytes(reader.take((size + 7) // 8, "bitmap"), "little")
    if bits >> size:
        raise DecodeError(f"certificate: the bitmap has bits beyond its {size} validators")
    signers = tuple(i for i in range(size) if bits >> i & 1)
    if len(signers) < quorum(size):
        raise DecodeError(f"certificate: only {len(signers)} of {size} validators signed; the quorum is {quorum(size)}")
    signatures = tuple(reader.take(SIGNATURE_BYTES, "signature") for _ in signers)
    reader.end()
    return Certificate(kind, chain_id, epoch, view, parent_view, digest, size, signers, signatures)


def _check_round(kind: VoteKind, view: int, parent_view: int, digest: bytes) -> None:
    if kind is VoteKind.NULLIFY:
        if view < 1 or parent_view != 0 or digest != ZERO_HASH:
            raise DecodeError("certificate: a nullification must be for view 1 or later, and must not refer to a block")
    elif parent_view >= view:
        raise DecodeError(f"certificate: parent view {parent_view} is not below view {view}")


def verify_certificate(
    certificate: Certificate,
    validators: ValidatorSet,
    scheme: Scheme,
    is_known: Callable[[int, bytes], bool] | None = None,
) -> None:
    """Raise InvalidCertificate unless a quorum of these validators signed the certificate.

    `is_known(signer, signature)` returns True if the caller has already verified that signature for this same vote.
    """
    if certificate.chain_id != validators.chain_id:
        raise InvalidCertificate("it belongs to another chain")
    if certificate.epoch != validators.epoch:
        raise InvalidCertificate(
            f"it is for epoch {certificate.epoch}, but the validators are for epoch {validators.epoch}"
        )
    if certificate.size != validators.size:
        raise InvalidCertificate(f"it is for {certificate.size} validators, but the epoch has {validators.size}")
    signers = certificate.signers
    if len(signers) != len(certificate.signatures) or list(signers) != sorted(set(signers)):
        raise InvalidCertificate("its signers are not in ascending order or do not match its signatures")
    if len(signers) < validators.quorum or signers[-1] >= validators.size:
        raise InvalidCertificate(
            f"its {len(signers)} signers are not a quorum; {validators.quorum} validators must sign"
        )
    message = vote_bytes(
        certificate.kind,
        certificate.chain_id,
        certificate.epoch,
        certificate.view,
        certificate.parent_view,
        certificate.digest,
    )
    for signer, signature in zip(signers, certificate.signatures, strict=True):
        if is_known is not None and is_known(signer, signature):
            continue
        if not scheme.verify(validators.public_keys[signer], message, signature):
            raise InvalidCertificate(f"the signature of validator {signer} is not valid")
