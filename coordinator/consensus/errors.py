"""Errors of the consensus core: invalid input, misuse by the host, and faults that must stop the node."""

from __future__ import annotations

from gridaccord_base.errors import GridAccordError


class DecodeError(GridAccordError, ValueError):
    """Bytes that are not a valid encoding. The message names the field and the reason."""


class InvalidCertificate(GridAccordError, ValueError):
    """A well-formed certificate that is not valid for these validators."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class LocalMisuse(GridAccordError, RuntimeError):
    """The host used the core wrongly. The message names the input and the remedy."""


class UnsupportedVersion(LocalMisuse):
    """A quorum activated a protocol version that this software does not support.

    Upgrade the software before the first epoch that uses the new version.
    """


class SafetyViolation(GridAccordError, RuntimeError):
    """More validators are faulty than the protocol tolerates, or the application is not deterministic.

    The node must stop, because it cannot repair this.
    """


class InvalidEvidence(GridAccordError, ValueError):
    """Two votes that do not prove that their signer broke the protocol."""


class ConflictingFinalizations(SafetyViolation):
    """Two valid certificates finalize different blocks of the same height.

    `signers` lists the validators that signed both certificates.
    """

    def __init__(self, message: str, signers: tuple[int, ...]) -> None:
        super().__init__(message)
        self.signers = signers
