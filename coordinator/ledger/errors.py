"""The ledger's errors. Each class says what is at fault: a transaction, a block, a file or the state machine."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from urllib.parse import quote, unquote

from coordinator.consensus.errors import DecodeError
from gridaccord_base.errors import GridAccordError


class Rejected(GridAccordError):
    """A transaction is valid but cannot be carried out. It uses up its sequence number and changes nothing else.

    `code` is part of the protocol and of the receipt; `detail` is for people.
    """

    def __init__(self, code: str, detail: str) -> None:
        super().__init__(f"{code}: {detail}")
        self.code = code
        self.detail = detail


class InvalidTransaction(GridAccordError, ValueError):
    """No block may contain the transaction: its signature, signer or sequence number is wrong, or it has expired."""


class TryAgain(InvalidTransaction):
    """A node cannot take the transaction now, but a later attempt can succeed."""


class SequenceTaken(TryAgain):
    """The signer has already used this sequence number. Sign the transaction again with a later number."""


class Contradiction(GridAccordError, RuntimeError):
    """A transaction cannot go into the next block, because its proof contradicts the chain's current state.

    Usually this means that the node is lagging, and a later state will agree with the proof.
    """


class InvalidBlock(GridAccordError, ValueError):
    """A block does not follow from its parent. `field` names the part of the block that is wrong."""

    def __init__(self, field: str, reason: str) -> None:
        super().__init__(f"{field}: {reason}")
        self.field = field
        self.reason = reason


class BooksBroken(GridAccordError, AssertionError):
    """Money appeared or vanished, or an account fell below its limit. The state machine has a bug."""


class GenesisError(DecodeError):
    """No chain can start from the genesis document."""


class Flaw(StrEnum):
    """The codes with which a node refuses readings."""

    UNKNOWN_DEVICE = "unknown_device"
    BAD_SIGNATURE = "bad_signature"
    BAD_INTERVAL = "bad_interval"
    BAD_VERSION = "bad_version"
    BAD_CLOCK = "bad_clock"
    BAD_REGISTER = "bad_register"
    TOO_LATE = "too_late"
    TOO_EARLY = "too_early"
    DELIVERED_BEFORE = "delivered_before"
    BACKWARDS = "backwards"
    BEYOND_CAPACITY = "beyond_capacity"
    OUT_OF_SERVICE = "out_of_service"
    TRY_AGAIN = "try_again"
    BAD_BATCH = "bad_batch"


HELD = (Flaw.BACKWARDS, Flaw.BEYOND_CAPACITY, Flaw.OUT_OF_SERVICE)
"""Readings with these flaws may be true. They can pass once the meter's log or its connection is up to date."""


@dataclass(frozen=True, slots=True)
class Refusal:
    """A `Flaw`, with the device and the start of the reading's interval if it concerns only one."""

    code: str
    device: str = ""
    start_s: int | None = None

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        """The fields as a node sends them, in the trailing metadata of the failed call."""
        start = () if self.start_s is None else (("refusal-start-s", str(self.start_s)),)
        return (("refusal-code", str(self.code)), ("refusal-device", quote(self.device, safe=":")), *start)

    @staticmethod
    def of_metadata(metadata: Iterable[tuple[str, str | bytes]] | None) -> Refusal | None:
        """Return the refusal in the metadata of a failed call, or None if there is none."""
        fields = {key: str(value) for key, value in metadata or ()}
        code, device, start = (fields.get(f"refusal-{name}", "") for name in ("code", "device", "start-s"))
        return Refusal(code, unquote(device), int(start) if start.isdecimal() else None) if code else None


class InvalidReadings(GridAccordError, ValueError):
    """A batch of meter readings is not valid. The message is for people, and `refusal` for programs."""

    def __init__(self, message: str = "", refusal: Refusal | None = None) -> None:
        super().__init__(message)
        self.refusal = refusal or Refusal(Flaw.BAD_BATCH)


class StoreError(GridAccordError, RuntimeError):
    """A file of the ledger cannot be used. The message says why and what to do."""


class StoreCorrupt(StoreError):
    """Stored bytes are damaged."""


class LedgerLost(StoreError):
    """Another program has deleted, replaced or damaged the ledger of a running node."""


class StoreFull(StoreError):
    """The disk is full, or the file has reached its size limit. None of the new data was stored."""


class UnsupportedSystem(StoreError):
    """This machine lacks something that stored files need. It says nothing about the files themselves."""


class SigningRefused(GridAccordError, RuntimeError):
    """The sign guard refuses a vote that is too old or conflicts with an earlier vote by the same key."""


class JournalCorrupt(StoreError):
    """The journal is missing or damaged, or belongs to another key or chain.

    An incomplete last record does not count as damage.
    """


class GuardCorrupt(StoreError):
    """The sign guard's file is missing or damaged, or belongs to another key or chain.

    An incomplete last record does not count as damage.
    """


class KeyFileError(StoreError):
    """The file of a private key is missing, malformed, or readable by others."""


class InvalidProof(GridAccordError, ValueError):
    """A proof is wrong. The message names the check that failed."""


class CheckpointError(GridAccordError, ValueError):
    """A checkpoint or signed note is malformed, or not signed by the expected key."""


class OpeningError(GridAccordError, ValueError):
    """An opening (a proof that a hash tree contains certain leaves) is malformed or does not lead to the root."""
