"""The ledger's errors. Each class says what is at fault: a transaction, a block, a file or the state machine."""

from __future__ import annotations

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


class SequenceTaken(InvalidTransaction):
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


class InvalidReadings(GridAccordError, ValueError):
    """A batch of meter readings is not valid. The message names the device and the problem."""


class StoreError(GridAccordError, RuntimeError):
    """A file of the ledger cannot be used. The message says why and what to do."""


class StoreCorrupt(StoreError):
    """Stored bytes are damaged."""


class StoreFull(StoreError):
    """The disk is full, or the file has reached its size limit. None of the new data was stored."""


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
