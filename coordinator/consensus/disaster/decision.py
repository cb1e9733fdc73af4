"""Decides the next step of one validator from its own standing and the reports of the others.

The host publishes the validator's report, calls `Recovery.next_step`, and writes the step's record to the journal with
`journal_after`. It repeats this until a step has no record. See the package for the rules (D).
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.disaster.reports import Committees, Proof, Report, Standing
from coordinator.consensus.epochs import boundary_height
from coordinator.consensus.journal import CertificateRecord, FloorRecord, Plan, PledgeRecord, Record, VoteRecord
from coordinator.consensus.signing import Scheme, VoteKind


class Status(enum.StrEnum):
    """The result of a step. The comments say whom `Step.keys` names."""

    PLEDGED = "pledged"
    INSTALLED = "installed"
    READY = "ready"  # those who can vote, a quorum
    NO_LOSS = "no_loss_reported"  # those whose reports are missing
    NEEDS_REPORTS = "needs_reports"  # the same
    NEEDS_PLEDGES = "needs_signatures"  # those who must pledge next
    TOO_FEW_KEYS = "too_few_keys"  # those who are left out
    TOO_FEW_WITNESSES = "too_few_intact"  # the witnesses
    VOTED_BEYOND = "voted_beyond"
    SPLIT = "signed_another_block"
    LEDGER_BEYOND = "ledger_beyond"
    FORKED = "forked"  # those whose ledgers contradict this node's


@dataclass(frozen=True, slots=True)
class Step:
    """What a validator does next. The host writes `record`, if there is one, and asks again."""

    status: Status
    keys: tuple[bytes, ...] = ()
    plan: Plan | None = None
    record: PledgeRecord | CertificateRecord | None = None


def journal_after(records: Iterable[Record], record: PledgeRecord | CertificateRecord) -> list[Record]:
    """Return the journal after a step. The host must replace the old journal atomically."""
    replaced: tuple[type, ...] = ()
    if isinstance(record, PledgeRecord):
        replaced = (PledgeRecord,) if record.own_loss is None else (PledgeRecord, FloorRecord, VoteRecord)
    return [*(one for one in records if not isinstance(one, replaced)), record]


class Recovery:
    """One validator's view of a recovery.

    `reports` come from the other validators, one for each key. Those of the keys `without` count only for a
    certificate. `digest_at(height)` returns the digest of a block in the own ledger, or None.
    """

    def __init__(
        self,
        own: Standing,
        reports: Iterable[Report],
        without: Collection[bytes],
        digest_at: Callable[[int], bytes | None],
        scheme: Scheme,
    ) -> None:
        self._own = own
        self._digest_at = digest_at
        self._length = own.ledger.epoch_length
        self._committees = Committees(own.ledger, scheme)
        self.refused: dict[bytes, str] = {}
        """The reason why a key's report is not valid."""
        valid = [own.report]
        for report in (own.report, *reports):
            try:
                self._committees.learn(report)
            except ValueError as error:
                self.refused[report.key] = str(error)
            else:
                valid.append(report)
        self._reports = {report.key: report for report in valid if report.key not in without}
        self._agreement = self._highest_agreement({report.key: report for report in valid}.values())
        proofs = [own.report.best]
        proofs += [report.best for report in self._reports.values() if self._committees.checks(report.best)]
        if self._agreement is not None:
            proofs.append(Proof(self._agreement[0].header, self._agreement[1]))
        self._proven = [Plan(*proof.position(self._length), proof.header) for proof in proofs]
        self._top_plan = max(self._proven, key=lambda plan: (plan.epoch, plan.parent_view))
        self.validators = self._committees.of(self._top_plan.epoch)
        self._taking_part = tuple(key for key in self.validators.public_keys if key not in without)
        self._seated = [self._reports[key] for key in self._taking_part if key in self._reports]
        self._witnesses = [report for report in self._seated if report.loss is None]

    @property
    def voters(self) -> tuple[bytes, ...]:
        """The validators that can vote, according to their reports."""
        return tuple(report.key for report in self._seated if self._can_vote(report))

    def next_step(self, accepts_loss: bool) -> Step:
        """Return the next step. With `accepts_loss`, pledge also against D1, D2 or the assumption of safety."""
        validators = self.validators
        # Anybody can write a report, so only those of validators may stop a recovery.
        if rivals := tuple(report.key for report in self._seated if self._contradicts_ledger(report)):
            return Step(Status.FORKED, rivals)
        if self._agreement is not None and self._own.final_round < self._agreement[0].round:
            return self._join(*self._agreement, accepts_loss)
        voters = self.voters
        if len(voters) >= validators.quorum:
            return Step(Status.READY, voters, self._current_agreement())
        if len(self._taking_part) < validators.quorum:
            left_out = tuple(key for key in validators.public_keys if key not in self._taking_part)
            return Step(Status.TOO_FEW_KEYS, left_out)
        if missing := self._missing():
            is_troubled = len(voters) + len(missing) < validators.size
            return Step(Status.NEEDS_REPORTS if is_troubled else Status.NO_LOSS, missing)
        return self._pledge(self._chosen_plan(), accepts_loss)

    def _current_agreement(self) -> Plan | None:
        """Return the agreed plan, unless the chain has gone on since. It then belongs to an earlier recovery."""
        if self._agreement is None or self._agreement[0].header.height < self._top_plan.header.height:
            return None
        return self._agreement[0]

    def _missing(self) -> tuple[bytes, ...]:
        return tuple(key for key in self._taking_part if key not in self._reports)

    def _contradicts_ledger(self, report: Report) -> bool:
        return self._digest_at(report.final.height) not in (None, report.final.digest)

    def _can_vote(self, report: Report) -> bool:
        """Return whether a validator votes once it has the highest reported certificate."""
        pledge = report.pledge
        if pledge is None:
            return report.loss is None
        is_fulfilled = pledge.plan.round <= (self._top_plan.epoch, self._top_plan.parent_view)
        return is_fulfilled and report.loss in (None, pledge.own_loss)

    def _highest_agreement(self, reports: Collection[Report]) -> tuple[Plan, Certificate] | None:
        """Return the latest plan that a quorum has pledged, with its certificate."""
        first_epoch = self._own.ledger.epochs[0].epoch
        for plan in sorted(_plans(reports), key=lambda plan: plan.round, reverse=True):
            if plan.epoch < first_epoch:
                break
            validators = self._committees.of(plan.epoch)
            by_key = {report.key: report.signature for report in _pledgers(reports, plan)}
            signers = tuple(index for index, key in enumerate(validators.public_keys) if key in by_key)
            if len(signers) >= validators.quorum:
                signatures = tuple(by_key[validators.public_keys[index]] for index in signers)
                vote = (plan.epoch, plan.view, plan.parent_view, plan.header.digest)
                return plan, Certificate(
                    VoteKind.FINALIZE, validators.chain_id, *vote, validators.size, signers, signatures
                )
        return None

    def _join(self, plan: Plan, certificate: Certificate, accepts_loss: bool) -> Step:
        """Install an agreement. A lost validator pledges first if it may, so that it need not wait to vote."""
        if self._own.report.final.height > plan.header.height:
            return Step(Status.LEDGER_BEYOND, plan=plan)
        if self._own.report.loss is not None and not self._missing() and plan.epoch == self.validators.epoch:
            step = self._pledge(plan, accepts_loss)
            if step.record is not None:
                return step
        return Step(Status.INSTALLED, plan=plan, record=CertificateRecord(certificate))

    def _chosen_plan(self) -> Plan:
        """Return the highest plan that the pledges so far leave possible. If there is none, return the highest."""
        proven = [*self._proven, *_plans([self._own.report])]
        rivals = [
            plan for plan in _plans(self._seated) if plan.round == self._top_plan.round and is_proven(plan, proven)
        ]
        rivals.sort(key=lambda plan: plan.parent_view, reverse=True)
        return next(filter(self._is_possible, (self._top_plan, *rivals)), self._top_plan)

    def _is_possible(self, plan: Plan) -> bool:
        """Return whether the validators that have pledged no rival of a plan are a quorum."""
        free = sum(pledgeable(report.pledge, plan) == plan for report in self._seated)
        return free >= self.validators.quorum

    def _pledge(self, chosen: Plan, accepts_loss: bool) -> Step:
        own = self._own.report
        plan = pledgeable(own.pledge, chosen)
        if plan != chosen and not self._is_possible(chosen):
            if not accepts_loss:
                return Step(Status.SPLIT, plan=chosen)
            plan = chosen
        is_new = own.pledge is None or own.pledge.plan != plan
        losses = tuple(sorted({report.loss for report in self._seated if report.loss is not None}))
        ends_epoch = plan.header.height == boundary_height(plan.epoch, self._length)
        record = PledgeRecord(plan, losses, own.loss if may_replace_floor(ends_epoch) else None)
        pledged = {report.key for report in _pledgers(self._seated, chosen)}
        others = tuple(key for key in self._taking_part if key not in pledged and key != own.key)
        if own.key not in self._taking_part or _covers(own.pledge, record):
            return Step(Status.NEEDS_PLEDGES, others, chosen)
        # The plan may be that of an abandoned recovery. The others then go on from the chosen one.
        if self._own.final_round >= plan.round or own.final.height > chosen.header.height:
            return Step(Status.LEDGER_BEYOND, plan=chosen)
        is_consent_due = is_new or (own.pledge is not None and own.pledge.own_loss != record.own_loss)
        if is_consent_due and len(self._witnesses) <= self.validators.max_faulty and not accepts_loss:
            return Step(Status.TOO_FEW_WITNESSES, tuple(report.key for report in self._witnesses), plan)
        if is_new and is_beyond(own.best.position(self._length), plan) and not accepts_loss:
            return Step(Status.VOTED_BEYOND, plan=plan)
        awaited = self._awaited_holders(plan) if own.loss is None else unbound(self._witnesses, plan, own.loss)
        if awaited:
            return Step(Status.NEEDS_PLEDGES, awaited, plan)
        return Step(Status.PLEDGED, plan=plan, record=record)

    def _awaited_holders(self, plan: Plan) -> tuple[bytes, ...]:
        """Return the witnesses that hold the plan's block, until one of them has pledged.

        Only a holder can see that the block descends from the last block of every ledger.
        """
        holders = [report for report in self._witnesses if report.best.header == plan.header]
        if self._own.report in holders or _pledgers(holders, plan):
            return ()
        return tuple(report.key for report in holders)


def _plans(reports: Iterable[Report]) -> list[Plan]:
    return list(dict.fromkeys(report.pledge.plan for report in reports if report.pledge is not None))


def _pledgers(reports: Iterable[Report], plan: Plan) -> list[Report]:
    return [report for report in reports if report.pledge is not None and report.pledge.plan == plan]


def pledgeable(earlier: PledgeRecord | None, chosen: Plan) -> Plan:
    """D1: return the plan of an earlier pledge in the same round or a later one, or else the chosen plan."""
    return earlier.plan if earlier is not None and earlier.plan.round >= chosen.round else chosen


def _covers(earlier: PledgeRecord | None, record: PledgeRecord) -> bool:
    """Return whether an earlier pledge says all that a new one would."""
    if earlier is None or (earlier.plan, earlier.own_loss) != (record.plan, record.own_loss):
        return False
    return all(loss in earlier.seen_losses for loss in record.seen_losses)


def is_beyond(position: tuple[int, int], plan: Plan) -> bool:
    """D2: return whether a validator's position is above a plan."""
    return position > (plan.epoch, plan.parent_view)


def unbound(witnesses: Sequence[Report], plan: Plan, loss: int) -> tuple[bytes, ...]:
    """D3: return the witnesses that have not pledged this plan or a lower one since a loss."""
    return tuple(
        report.key
        for report in witnesses
        if report.pledge is None
        or report.pledge.plan.round != plan.round
        or report.pledge.plan.parent_view > plan.parent_view
        or loss not in report.pledge.seen_losses
    )


def may_replace_floor(ends_epoch: bool) -> bool:
    """D4: keep the floor if the plan's block ends an epoch, because the validator may have voted in the next one."""
    return not ends_epoch


def is_proven(plan: Plan, proven: Collection[Plan]) -> bool:
    """D5: return whether this validator has checked a certificate for a plan. A faulty one can pledge any block."""
    return plan in proven
