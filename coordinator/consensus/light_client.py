"""A light client: it tracks a chain's validators from genesis on, using one header and one certificate per epoch.

It trusts the validators of genesis, and assumes that fewer than a third of each epoch's validators are faulty. It needs
only the last block of each epoch. If two certificates finalize different blocks of the same height, the client reports
the validators that signed both.
"""

from __future__ import annotations

from coordinator.consensus.certificate import Certificate, verify_certificate
from coordinator.consensus.errors import ConflictingFinalizations, InvalidCertificate
from coordinator.consensus.header import Header
from coordinator.consensus.signing import Scheme, VoteKind
from coordinator.consensus.validators import ValidatorSet

_REMEMBERED = 256
"""Number of final headers kept to detect conflicts. The lowest heights are dropped first."""


class LightClient:
    """Follows one chain. `epoch_length` is the number of blocks per epoch, as genesis defines it."""

    def __init__(self, genesis_validators: ValidatorSet, epoch_length: int, scheme: Scheme) -> None:
        if epoch_length < 1:
            raise ValueError(f"epoch_length is {epoch_length}; an epoch has at least 1 block")
        self._sets = [genesis_validators]
        self._epoch_length = epoch_length
        self._scheme = scheme
        self._seen: dict[int, tuple[Header, Certificate]] = {}

    @property
    def epoch(self) -> int:
        """The newest epoch whose validators are known."""
        return self._sets[-1].epoch

    def validators(self, epoch: int) -> ValidatorSet:
        """Return the validators of an epoch. Raise KeyError if the client does not know them yet."""
        offset = epoch - self._sets[0].epoch
        if not 0 <= offset < len(self._sets):
            raise KeyError(f"the validators of epoch {epoch} are not known; the newest known epoch is {self.epoch}")
        return self._sets[offset]

    def verify(self, header: Header, certificate: Certificate) -> None:
        """Raise InvalidCertificate unless the certificate finalizes this header.

        The client must know the validators of the header's epoch.
        """
        if certificate.kind is not VoteKind.FINALIZE:
            raise InvalidCertificate(f"a {certificate.kind.name.lower()} certificate finalizes nothing")
        if certificate.digest != header.digest:
            raise InvalidCertificate("it belongs to another block")
        if certificate.epoch != header.epoch:
            raise InvalidCertificate(f"it is for epoch {certificate.epoch}, but the header is in epoch {header.epoch}")
        first = header.epoch * self._epoch_length
        if not first < header.height <= first + self._epoch_length:
            raise InvalidCertificate(f"height {header.height} is not in epoch {header.epoch}")
        try:
            validators = self.validators(header.epoch)
        except KeyError as error:
            raise InvalidCertificate(str(error.args[0])) from None
        if header.validators_root != validators.root:
            raise InvalidCertificate("the header's validators_root does not match the validators of its epoch")
        verify_certificate(certificate, validators, self._scheme)
        self._compare(header, certificate)

    def advance(self, header: Header, certificate: Certificate, next_validators: ValidatorSet) -> None:
        """Learn the validators of the next epoch from the last block of the newest known epoch.

        Raise InvalidCertificate unless the certificate finalizes that block and `header` contains the hash of
        `next_validators`.
        """
        if header.epoch != self.epoch:
            raise InvalidCertificate(f"the header must be the last of epoch {self.epoch}, not of epoch {header.epoch}")
        if header.height != (header.epoch + 1) * self._epoch_length:
            raise InvalidCertificate(f"height {header.height} is not the last of epoch {header.epoch}")
        self.verify(header, certificate)
        if next_validators.chain_id != header.chain_id or next_validators.epoch != header.epoch + 1:
            raise InvalidCertificate("the next validators belong to another chain or epoch")
        if next_validators.root != header.next_validators_root:
            raise InvalidCertificate("the header announces different validators for the next epoch")
        self._sets.append(next_validators)

    def _compare(self, header: Header, certificate: Certificate) -> None:
        known = self._seen.setdefault(header.height, (header, certificate))
        if known[0].digest != header.digest:
            both = tuple(i for i in certificate.signers if i in known[1].signers)
            raise ConflictingFinalizations(f"two different blocks of height {header.height} are finalized", both)
        if len(self._seen) > _REMEMBERED:
            del self._seen[min(self._seen)]
