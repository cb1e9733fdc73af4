"""The result of an audit, and the exception that ends one at its first error."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from coordinator.consensus.errors import ConflictingFinalizations, DecodeError, InvalidCertificate
from coordinator.ledger.errors import (
    BooksBroken,
    InvalidProof,
    InvalidReadings,
    StoreCorrupt,
    StoreError,
    UnsupportedSystem,
)


@dataclass(frozen=True, slots=True)
class Finding:
    """The first error in a ledger. `height` is None if the error belongs to no block."""

    table: str
    height: int | None
    field: str
    reason: str

    def __str__(self) -> str:
        place = "" if self.height is None else f", height {self.height}"
        return f"table {self.table}{place}, {self.field}: {self.reason}"


@dataclass(frozen=True, slots=True)
class AuditReport:
    """The result of an audit. `finding` is None if the ledger is valid.

    The counts include only the blocks before the first error.
    """

    path: str
    chain_id: str = ""
    chain: str = ""
    height: int = 0
    blocks: int = 0
    transactions: int = 0
    certificates: int = 0
    readings: int = 0
    readings_pruned: int = 0
    finding: Finding | None = None
    scope: str = ""
    """Describes the checks of a partial audit. It is empty for a full one."""
    base_height: int = 0
    """The height at which the audit began. It is 0, unless the ledger begins with a snapshot."""
    readings_disputed: int = 0
    """Readings for which a gateway has vouched, although their device did not sign them."""
    disputed: Sequence[str] = ()
    """The first 100 columns of such readings, a line each."""

    @property
    def valid(self) -> bool:
        """True if the audit found no error."""
        return self.finding is None


class Failure(Exception):
    """Ends an audit with a finding."""

    def __init__(self, table: str, height: int | None, field: str, reason: str) -> None:
        super().__init__(reason)
        self.finding = Finding(table, height, field, reason)


@contextmanager
def named(table: str, height: int | None, field: str) -> Iterator[None]:
    """Turn an error of another module into a failure with this table, height and field."""
    try:
        yield
    except UnsupportedSystem:
        raise
    except (DecodeError, InvalidCertificate, InvalidProof, InvalidReadings, BooksBroken) as error:
        raise Failure(table, height, field, str(error)) from None
    except (ConflictingFinalizations, StoreCorrupt, StoreError) as error:
        raise Failure(table, height, field, str(error)) from None
