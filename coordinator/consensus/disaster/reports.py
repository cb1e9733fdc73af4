"""A validator's report: the highest block that its disk proves, its loss of records if any, and its pledge.

`standing_of` reads this from a journal and a ledger. `Committees` checks the reports of the other validators, also for
a node whose ledger ends many epochs earlier.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from coordinator.consensus.certificate import Certificate, verify_certificate
from coordinator.consensus.epochs import EpochConfig, boundary_height
from coordinator.consensus.errors import InvalidCertificate
from coordinator.consensus.header import Header
from coordinator.consensus.journal import (
    CertificateRecord,
    CertifiedRecord,
    FloorRecord,
    Plan,
    PledgeRecord,
    Record,
    VoteRecord,
)
from coordinator.consensus.signing import Scheme, Signer, VoteKind, vote_bytes
from coordinator.consensus.validators import ValidatorSet

Round = tuple[int, int]
"""An epoch and a view."""
Keys = tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Proof:
    """A block, and the certificate that notarizes or finalizes it. Only genesis has no certificate."""

    header: Header
    certificate: Certificate | None

    def position(self, epoch_length: int) -> Round:
        """Return the round of the certificate. A final block that ends an epoch stands for view 0 of the next one."""
        certificate = self.certificate
        if certificate is None:
            return 0, 0
        is_last = self.header.height == boundary_height(certificate.epoch, epoch_length)
        if is_last and certificate.kind is VoteKind.FINALIZE:
            return certificate.epoch + 1, 0
        return certificate.epoch, certificate.view


@dataclass(frozen=True, slots=True)
class Report:
    """What the validator with this `key` tells the others. The host must authenticate it."""

    key: bytes
    final: Header
    """The last block of its ledger."""
    best: Proof
    """The block at its position."""
    handovers: tuple[Proof, ...]
    """Final blocks that announce each change of validators, oldest first."""
    committees: tuple[Keys, ...]
    """The keys of the validators whose roots these blocks contain."""
    loss: int | None
    pledge: PledgeRecord | None
    signature: bytes
    """The finalize vote of the pledge, or empty."""


@dataclass(frozen=True, slots=True)
class Ledger:
    """The facts that a report needs from a ledger. `epochs` are those of the next block and the one after."""

    last: Proof
    handovers: tuple[Proof, ...]
    committees: tuple[Keys, ...]
    epochs: Sequence[EpochConfig]
    epoch_length: int


@dataclass(frozen=True, slots=True)
class Standing:
    """One validator's own report, and the highest round that it knows to be final, even if it lacks the block."""

    report: Report
    final_round: Round
    ledger: Ledger

    def explains(self, votes: Iterable[VoteRecord]) -> bool:
        """Return False if a finalize vote is above all that this validator can prove. It has then lost records."""
        proven = max(self.final_round, self.report.best.position(self.ledger.epoch_length))
        return all((vote.epoch, vote.view) <= proven for vote in votes if vote.kind is VoteKind.FINALIZE)


def pledge_bytes(plan: Plan) -> bytes:
    """Return the bytes that a pledge signs."""
    header = plan.header
    return vote_bytes(VoteKind.FINALIZE, header.chain_id, plan.epoch, plan.view, plan.parent_view, header.digest)


def standing_of(signer: Signer, ledger: Ledger, records: Sequence[Record]) -> Standing:
    """Return a validator's standing. The `records` must be durable, because the report signs their pledge."""
    length = ledger.epoch_length
    pledge = next((one for one in reversed(records) if isinstance(one, PledgeRecord)), None)
    proofs = sorted((ledger.last, *_journal_proofs(ledger, records, pledge)), key=lambda one: one.position(length))
    final_proofs = [one for one in proofs if one.certificate is None or one.certificate.kind is VoteKind.FINALIZE]
    final_rounds = [(one.epoch, one.view) for one in _certificates(records) if one.kind is VoteKind.FINALIZE]
    final_round = max([final_proofs[-1].position(length), *final_rounds])
    loss = _unpassed_floor(records, final_round)
    if loss is None and pledge is not None and final_round < pledge.plan.round:
        loss = pledge.own_loss
    report = Report(
        signer.public_key,
        ledger.last.header,
        proofs[-1],
        (*ledger.handovers, *(one for one in final_proofs if _announces_change(one))),
        tuple(dict.fromkeys((*ledger.committees, *(one.validators.public_keys for one in ledger.epochs)))),
        loss,
        pledge,
        b"" if pledge is None else signer.sign(pledge_bytes(pledge.plan)),
    )
    return Standing(report, final_round, ledger)


def _announces_change(proof: Proof) -> bool:
    return proof.certificate is not None and proof.header.validators_root != proof.header.next_validators_root


def _certificates(records: Sequence[Record]) -> list[Certificate]:
    return [record.certificate for record in records if isinstance(record, CertificateRecord)]


def _journal_proofs(ledger: Ledger, records: Sequence[Record], pledge: PledgeRecord | None) -> list[Proof]:
    """Return the blocks in a journal that are final, or for which the validator has voted to finalize."""
    headers = [record.header for record in records if isinstance(record, CertifiedRecord) and record.ok]
    headers += [ledger.last.header] if pledge is None else [ledger.last.header, pledge.plan.header]
    by_digest = {header.digest: header for header in headers}
    votes = [record for record in records if isinstance(record, VoteRecord)]
    voted = {(vote.epoch, vote.view) for vote in votes if vote.kind is VoteKind.FINALIZE}
    return [
        Proof(by_digest[one.digest], one)
        for one in _certificates(records)
        if one.digest in by_digest and (one.kind is VoteKind.FINALIZE or (one.epoch, one.view) in voted)
    ]


def _unpassed_floor(records: Sequence[Record], final_round: Round) -> int | None:
    """Return the nonce of a floor that keeps the validator from voting, as `core.rejoin.restore` would find it."""
    floor = next((one for one in reversed(records) if isinstance(one, FloorRecord)), None)
    if floor is None:
        return None
    is_passed = not floor.next_epoch_too if floor.epoch < final_round[0] else final_round > (floor.epoch, floor.view)
    return None if is_passed else floor.nonce


class Committees:
    """The validators of each epoch: first those that a node's own ledger names, then those that reports prove."""

    def __init__(self, ledger: Ledger, scheme: Scheme) -> None:
        self._scheme = scheme
        self._chain_id = ledger.last.header.chain_id
        self._first_epoch = ledger.epochs[0].epoch
        self._keys = {one.epoch: one.validators.public_keys for one in ledger.epochs}

    def of(self, epoch: int) -> ValidatorSet:
        """Return the validators of the ledger's epoch or of a later one."""
        latest = max(known for known in self._keys if known <= epoch)
        return ValidatorSet(self._chain_id, epoch, self._keys[latest])

    def checks(self, proof: Proof) -> bool:
        """Return False for a proof from before the ledger's epoch. It cannot be above the node's own position."""
        return proof.certificate is not None and proof.certificate.epoch >= self._first_epoch

    def learn(self, report: Report) -> None:
        """Check a report's certificates and learn its changes of validators. Raises InvalidCertificate."""
        sets = (ValidatorSet(self._chain_id, 0, keys) for keys in report.committees)
        by_root = {one.root: one.public_keys for one in sets}
        for proof in (*report.handovers, report.best):
            header, certificate = proof.header, proof.certificate
            if certificate is None or not self.checks(proof):
                continue
            if certificate.kind is VoteKind.NULLIFY or certificate.digest != header.digest:
                raise InvalidCertificate("it belongs to another block")
            validators = self.of(certificate.epoch)
            named_root = header.validators_root if header.epoch == certificate.epoch else header.next_validators_root
            if named_root != validators.root:
                raise InvalidCertificate(f"it does not prove the validators of epoch {certificate.epoch}")
            verify_certificate(certificate, validators, self._scheme)
            if header.epoch >= self._first_epoch and header.next_validators_root in by_root:
                self._keys.setdefault(header.epoch + 1, by_root[header.next_validators_root])
        pledge = report.pledge
        if pledge is not None and not self._scheme.verify(report.key, pledge_bytes(pledge.plan), report.signature):
            raise InvalidCertificate("the signature of its pledge is not valid")
