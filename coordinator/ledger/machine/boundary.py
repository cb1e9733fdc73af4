"""Epoch boundaries: the last block of each epoch proves to light clients who the next validators are."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from coordinator.consensus.certificate import MAX_CERTIFICATE_BYTES, Certificate, decode_certificate
from coordinator.consensus.errors import DecodeError, InvalidCertificate
from coordinator.consensus.header import Header, decode_header
from coordinator.consensus.light_client import LightClient
from coordinator.consensus.signing import Scheme
from coordinator.consensus.validators import MAX_VALIDATORS, ValidatorSet
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.machine.genesis import Genesis
from protos.gridaccord.v1 import ledger_pb2 as pb

_BOUNDARY_MAX = MAX_CERTIFICATE_BYTES + MAX_VALIDATORS * 40 + 1024


@dataclass(frozen=True, slots=True)
class Boundary:
    """The header of an epoch's last block, the certificate that makes it final, and the next validators' keys."""

    header: Header
    certificate: Certificate
    next_validators: tuple[bytes, ...]

    def message(self) -> pb.Boundary:
        return pb.Boundary(
            header=self.header.encode(),
            certificate=self.certificate.encode(),
            next_validators=self.next_validators,
        )

    def encode(self) -> bytes:
        """Encode as protobuf."""
        return self.message().SerializeToString()


def decode_boundary(data: bytes) -> Boundary:
    """Decode a boundary. Raises DecodeError."""
    return checked_boundary(parse(pb.Boundary, data, _BOUNDARY_MAX))


def checked_boundary(message: pb.Boundary) -> Boundary:
    """Check the protobuf message of a boundary and convert it. Raises DecodeError."""
    keys = tuple(message.next_validators)
    if not 1 <= len(keys) <= MAX_VALIDATORS or any(len(key) != 32 for key in keys) or len(set(keys)) != len(keys):
        raise DecodeError(f"boundary: send 1 to {MAX_VALIDATORS} different keys of 32 bytes for the next validators")
    return Boundary(decode_header(message.header), decode_certificate(message.certificate), keys)


def follow(genesis: Genesis, boundaries: Iterable[Boundary], scheme: Scheme) -> LightClient:
    """Verify these boundaries in order, starting from genesis. Return the resulting light client.

    Raises InvalidProof.
    """
    client = LightClient(genesis.validators, genesis.epoch_length, scheme)
    for boundary in boundaries:
        header = boundary.header
        following = ValidatorSet(genesis.chain_id, header.epoch + 1, boundary.next_validators)
        try:
            client.advance(header, boundary.certificate, following)
        except InvalidCertificate as error:
            raise InvalidProof(f"boundary of epoch {header.epoch}: {error}") from None
    return client
