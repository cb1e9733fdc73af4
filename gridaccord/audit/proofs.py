"""Calls `verify.py` with GridAccord's own types and errors. All that makes or checks a proof file uses it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.proofs.proof_file import ProofFile
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from gridaccord.audit import verify


@contextmanager
def as_invalid_proof() -> Iterator[None]:
    """Turn a refusal by `verify.py` into InvalidProof."""
    try:
        yield
    except verify.Invalid as error:
        raise InvalidProof(str(error)) from None


@as_invalid_proof()
def checked_evidence(proof: ProofFile, checkpoint: TrustedCheckpoint | None = None) -> Any:
    """Return the result of `verify.evidence`, which checks finality and entries, but no receipt."""
    return verify.evidence(proof.to_json().encode(), None if checkpoint is None else checkpoint.text)


@as_invalid_proof()
def with_statement(proof: ProofFile, checkpoint: TrustedCheckpoint | None = None) -> ProofFile:
    """Verify all evidence, and return the proof with the statement that verifiers expect. Raises InvalidProof."""
    return replace(proof, statement=verify.sentence(checked_evidence(proof, checkpoint)))
