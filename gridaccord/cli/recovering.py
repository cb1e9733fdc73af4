"""The command `gridaccord recover`. `coordinator.consensus.disaster` has its rules, and says why they are safe."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Annotated

import typer

from coordinator.consensus.disaster.decision import Recovery, Status, Step
from coordinator.consensus.disaster.reports import Report
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.escrow.chain.registration import is_hub, member_section
from coordinator.ledger.storage.keys import load_ring
from coordinator.node.cross_chain.accepted_loss import note_accepted_loss
from coordinator.node.network.access import Trust
from coordinator.node.network.client import statuses_of
from coordinator.node.services.mirror import held_guards
from coordinator.node.setup.home import Home, is_address
from coordinator.node.setup.members import MEMBER
from gridaccord.backup.folder import BackupError
from gridaccord.backup.followers import fetch_from_followers
from gridaccord.backup.losses import describe_loss, remitted_micro, settled_micro
from gridaccord.backup.other_copies import OtherCopies
from gridaccord.backup.promotion import Promotion, mirror_set_aside
from gridaccord.backup.report_files import Filed, read_reports, unused_file, write_report
from gridaccord.backup.stopped_chain import StoppedChain
from gridaccord.terminal import Quiet, echo, show_diagnostics
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json, warning_texts
from gridaccord_base.errors import GridAccordError
from gridaccord_base.json_text import json_text
from gridaccord_base.verdicts import diagnostic_lines

WAITING_CODE = 3
_LOOK_S = 0.5
_WAITING = (Status.NEEDS_REPORTS, Status.NEEDS_PLEDGES)
_NEED_CONSENT = (Status.TOO_FEW_WITNESSES, Status.VOTED_BEYOND, Status.SPLIT)
_SET_ASIDE = (
    "move ledger.sqlite*, index.sqlite*, escrow.sqlite*, consensus.journal and sign.guard out of chains/{chain}"
)
_START = "; start the node"
_TEXTS = {
    Status.READY: "{names} can vote, which is a quorum" + _START,
    Status.NO_LOSS: "no validator reports a loss so far; {names} have not reported",
    Status.NEEDS_REPORTS: "waiting for the reports of {names}; to go on without a member, all give --without NAME",
    Status.NEEDS_PLEDGES: "to go on from block {height}, waiting for the signatures of {names}",
    Status.TOO_FEW_KEYS: "without {names}, fewer than {quorum} keys remain, so this chain cannot go on; restore more "
    "nodes, from any backup with the current key; if there is none, keep this ledger, prove its balances with "
    "`gridaccord prove`, and found a new consortium with them",
    Status.TOO_FEW_WITNESSES: "too few validators have all their records ({names}), so blocks after {height} may be "
    "final and known to other nodes; compare with their heights, and give --accept-loss to drop such blocks",
    Status.VOTED_BEYOND: "others have signed for block {height}, but this node has voted for a later one, which may be "
    "final elsewhere; give --accept-loss to drop it",
    Status.SPLIT: "validators have signed for different blocks, and none can get a quorum; give --accept-loss to sign "
    "for block {height} too, which counts as a double vote",
    Status.LEDGER_BEYOND: "this ledger has final blocks that the others would drop by going on from block {height}; "
    f"to follow them, {_SET_ASIDE}, and repeat this command",
    Status.FORKED: "the ledgers of {names} contradict this one; agree on one branch, which must be in the latest "
    f"epoch; members on the other branch {_SET_ASIDE}, and repeat this command; if a report is false, give "
    "--without NAME",
}


@dataclass(frozen=True, slots=True)
class Progress:
    """The state of one chain's recovery. `height` and `block` name the block from which the chain goes on."""

    status: Status
    validators: tuple[str, ...]
    height: int | None
    block: str | None
    message: str
    loss: tuple[str, ...] = ()
    """What an accepted loss does to the chain's money."""


def recover(
    home: Annotated[Path, typer.Argument(metavar="HOME", help="The folder of a stopped node, or of a mirror.")],
    folder: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="A folder whose files the members share, or send to each other.")
    ],
    chain: Annotated[str | None, typer.Option(help="Recover only this chain.")] = None,
    without: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="Do not wait for this member, or give up the mirror at this address. Repeat for several.",
        ),
    ] = None,
    accept_loss: Annotated[
        bool, typer.Option("--accept-loss", help="Sign even if blocks that were final elsewhere may be dropped.")
    ] = False,
    wait: Annotated[bool, typer.Option("--wait", help="Watch the folder until the members have agreed.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    quiet: Quiet = False,
) -> None:
    """Agree with the other validators to go on with chains that have lost too many disks.

    Every validator runs this command, and repeats it when the folder has new files. Exit code 3 means that it waits.

    On a mirror, the command first promotes it, and makes the other members refuse the old machine. A running mirror
    then goes on as the node.
    """
    opened = Home(home)
    names = [one.name for one in opened.settings.chains]
    if not names or (chain is not None and chain not in names):
        raise BackupError(f"{home}: does not validate {chain or 'any chain'}; its chains: {', '.join(names) or 'none'}")
    promoted: list[str] = []
    warnings: list[Diagnostic] = []
    is_running = False
    with ExitStack() as stack:
        if opened.settings.mirror_of:
            if chain is not None:
                raise BackupError("--chain: a mirror takes over all chains of its node; leave it out")
            is_running = stack.enter_context(mirror_set_aside(home))
            opened, promoted, warnings = _promote(Home(home), without or (), accept_loss, wait, as_json, quiet)
            promoted += ["the running mirror goes on as the node"] if is_running else []
            show_diagnostics(warnings)  # The recovery below may be interrupted, and its repetition promotes nothing.
        names = [one.name for one in opened.settings.chains]
        ring = load_ring(opened.validator_key)
        chains = [stack.enter_context(StoppedChain(opened, name, ring)) for name in ([chain] if chain else names)]
        member = _Member(opened, ring.public_keys, folder, chains, without or (), accept_loss, bool(promoted))
        folder.mkdir(parents=True, exist_ok=True)
        shown: set[str] = set()
        while True:
            results, unused = member.advance()
            statuses = [one.status for one in results.values()]
            is_refused = any(status not in (Status.READY, Status.NO_LOSS, *_WAITING) for status in statuses)
            is_done = member.has_agreed(results) and not any(status in _WAITING for status in statuses)
            # If another chain needs this command again, the node must stay off.
            if is_refused or not is_done or is_running:
                results = {name: replace(one, message=one.message.replace(_START, "")) for name, one in results.items()}
            is_last = is_done or is_refused or not wait
            lines = [*diagnostic_lines(unused, in_full=True)]
            lines += [] if is_last or quiet else [f"{name}: {one.message}" for name, one in results.items()]
            for line in lines:
                if line not in shown:
                    echo(line, err=True)
                    shown.add(line)
            if is_last:
                break
            time.sleep(_LOOK_S)
    if as_json:
        by_chain = {name: asdict(progress) for name, progress in results.items()}
        document = {"chains": by_chain, "unused": warning_texts(unused), **diagnostics_json([*warnings, *unused])}
        echo(json_text(document | ({"promotion": promoted} if promoted else {})))
    else:
        lines = [f"{name}: {line}" for name, one in results.items() for line in (one.message, *one.loss)]
        echo("\n".join((*lines, *promoted)))
    if is_refused or not is_done:
        raise typer.Exit(1 if is_refused else WAITING_CODE)


def _promote(
    home: Home, without: Collection[str], accepts_loss: bool, waits: bool, as_json: bool, quiet: bool
) -> tuple[Home, list[str], list[Diagnostic]]:
    """Promote a mirror, and return its folder, lines to print and warnings. Exit if it needs consent, or must wait."""

    def stop(lines: Sequence[str], code: int) -> typer.Exit:
        document = {"chains": {}, "unused": [], **diagnostics_json([]), "promotion": lines}
        echo(json_text(document) if as_json else "\n".join(lines))
        return typer.Exit(code)

    with held_guards(home, load_ring(home.validator_key).first_key):
        promotion = Promotion(home, without)
        promotion.check_node_is_off()
        notes = [*promotion.lost_files()]
        if promotion.losses and not accepts_loss:
            losses = [f"{name}: {line}" for name, lines in promotion.losses.items() for line in lines]
            consent = f"later blocks of {', '.join(promotion.losses)} may be on the old machine alone"
            raise stop([*losses, *notes, f"not promoted: {consent}; give --accept-loss to drop them"], 1)
        shown = ""
        while awaited := promotion.advance():
            if not waits:
                raise stop([f"not promoted yet: {awaited}"], WAITING_CODE)
            if awaited != shown and not quiet:
                echo(awaited, err=True)
                shown = awaited
            time.sleep(_LOOK_S)
        promoted = promotion.finish()
    admit = f"it must run `gridaccord member admit` with {home.path / MEMBER}"
    notes += (f"{name} still accepts the old machine; {admit}" for name in without)
    notes += (
        f"{name} is no peer of this folder; if it is a member, run `gridaccord member admit` with its {MEMBER}"
        for name in sorted(promotion.newcomers)
    )
    if promoted.settings.parties:
        holders = "approvers, households and communities"
        notes.append(f"the cards of {holders} name the old machine; write new ones with `gridaccord party card`")
    steps = f"once the node runs, run `gridaccord member rotate {home.path} --validator`, and make a backup"
    return promoted, [*notes, f"promoted with a new key; {steps}"], [promotion.still_accepted()]


class _Member:
    """One member's part in the recovery of its chains."""

    def __init__(
        self,
        home: Home,
        own_keys: Collection[bytes],
        folder: Path,
        chains: Sequence[StoppedChain],
        without: Collection[str],
        accepts_loss: bool,
        is_promoted: bool = False,
    ) -> None:
        self._is_promoted = is_promoted
        self._home = home
        self._own_keys = own_keys
        self._folder = folder
        self._chains = chains
        self._accepts_loss = accepts_loss
        self._own_name = home.settings.name
        self._names = {key: name.removesuffix("-validator") for one in chains for key, name in one.seats().items()}
        self._names |= {key: peer.name for peer in home.settings.peers for key in peer.consensus_keys}
        others = sorted({name for key, name in self._names.items() if key not in own_keys})
        for name in without:
            if name not in others and not is_address(name):
                raise BackupError(f"--without {name}: no other member has this name; choose from: {', '.join(others)}")
        self._copies = OtherCopies(home, chains, without)
        self._copies.note_losses(accepts_loss)
        self._without = {key for key, name in self._names.items() if name in without}
        self._published: dict[str, Filed] = {}
        self._since_ms: dict[str, int] = {}
        """For each chain, the time before which a report belongs to an earlier recovery."""
        self._asked_followers: set[str] = set()
        self._losses: dict[str, tuple[str, ...]] = {}

    def advance(self) -> tuple[dict[str, Progress], list[Diagnostic]]:
        """Do all that the folder allows. Return the state of each chain, and a line about each unused file."""
        reports, unused = read_reports(self._folder)
        for chain in self._chains:
            if chain.name not in self._since_ms:
                self._begin(chain, reports.values())
        ids = {chain.chain_id for chain in self._chains}
        # Members share one folder, so it also has their reports for regions that this node does not validate.
        unused += (
            unused_file(path, "is for another chain")
            for path, filed in reports.items()
            if filed.report.final.chain_id not in ids and filed.report.key not in self._names
        )
        results = {chain.name: self._advance(chain, reports, unused) for chain in self._chains}
        if self._is_promoted or self.has_agreed(results):
            # The lost disk also held seats on chains that tolerate the loss. Their validators run, and never report.
            for chain in self._chains:
                if results[chain.name].status is Status.NEEDS_REPORTS:
                    results[chain.name] = self._advance(chain, reports, [], asks_nodes=True)
        return results, unused

    @staticmethod
    def has_agreed(results: Mapping[str, Progress]) -> bool:
        """Return whether a chain has been recovered, or every chain has a quorum anyway."""
        ready = [one for one in results.values() if one.status is Status.READY]
        return len(ready) == len(results) or any(one.block is not None for one in ready)

    def _begin(self, chain: StoppedChain, reports: Collection[Filed]) -> None:
        """Find out which reports are outdated: the chain has run since, or this node has lost records since."""
        own = chain.standing().report
        since_ms = own.final.time_ms
        for filed in reports:
            earlier = filed.report
            if earlier.key in self._own_keys and earlier.final.chain_id == chain.chain_id:
                is_same_recovery = (earlier.final, _loss_of(earlier)) == (own.final, _loss_of(own))
                since_ms = max(since_ms, filed.since_ms if is_same_recovery else _now_ms())
        self._since_ms[chain.name] = since_ms
        if self._accepts_loss and member_section(chain.store.genesis) is not None:
            note_accepted_loss(self._home.chain_folder(chain.name), _now_ms())

    def _publish(self, chain: StoppedChain, report: Report, wanted_ms: int) -> None:
        """Write the report if it has changed, or if another member wants one from `wanted_ms` on."""
        last = self._published.get(chain.name)
        if last is None or last.report != report or last.time_ms < wanted_ms:
            state = chain.store.state
            sums = (settled_micro(state), remitted_micro(state)) if is_hub(chain.store.genesis) else (None, None)
            filed = Filed(report, _now_ms(), self._since_ms[chain.name], *sums)
            write_report(self._folder / f"{chain.name}.{self._own_name}.json", filed, chain.signer)
            self._published[chain.name] = filed

    def _advance(
        self, chain: StoppedChain, reports: Mapping[Path, Filed], unused: list[Diagnostic], *, asks_nodes: bool = False
    ) -> Progress:
        others = {}
        wanted_ms = 0
        for path, filed in reports.items():
            if filed.report.final.chain_id == chain.chain_id and filed.report.key not in self._own_keys:
                wanted_ms = max(wanted_ms, filed.since_ms)
                if filed.time_ms >= self._since_ms[chain.name]:
                    others[path] = filed.report
                else:
                    problem = "is older than this node's last block or loss"
                    unused.append(unused_file(path, problem, "its member must run `gridaccord recover` again"))
        self._choose_key(chain, others.values())
        while True:
            own = chain.standing()
            self._publish(chain, own.report, wanted_ms)
            recovery = Recovery(own, others.values(), self._without, chain.digest_at, Ed25519Scheme())
            unaccepted = recovery.next_step(False)
            if chain.name not in self._losses and unaccepted.status in _NEED_CONSENT:
                if is_hub(chain.store.genesis) and chain.name not in self._asked_followers:
                    self._ask_followers(chain)
                    self._choose_key(chain, others.values())
                    continue
                self._losses[chain.name] = describe_loss(self._home, chain.store, self._known(reports.values()))
            if unaccepted.status in _NEED_CONSENT and unaccepted.plan is not None:
                self._copies.check_mirror(chain, unaccepted.plan.header)
            step = recovery.next_step(self._accepts_loss)
            if step.record is None:
                break
            chain.write(step.record)
        if asks_nodes and step.status is Status.NEEDS_REPORTS:
            voters = (*recovery.voters, *self._running_voters(chain, step.keys))
            if len(voters) >= recovery.validators.quorum:
                step = Step(Status.READY, voters)
        for path, report in others.items():
            if report.key in recovery.refused:
                unused.append(unused_file(path, f"a certificate is not valid: {recovery.refused[report.key]}"))
        names = tuple(self._names.get(key, key.hex()[:16]) for key in step.keys)
        header = None if step.plan is None else step.plan.header
        height = None if header is None else header.height
        facts = {"chain": chain.name, "height": height, "quorum": recovery.validators.quorum}
        message = _TEXTS[step.status].format(names=", ".join(names) or "none", **facts)
        if step.status is Status.READY and header is not None:
            message = f"agreed to go on from block {height}{_START}"
        elif step.status is Status.READY and own.report.pledge and own.final_round < own.report.pledge.plan.round:
            message += "; it has signed for a recovery that was not finished, and votes again in the next epoch"
        block = None if header is None else header.digest.hex()
        return Progress(step.status, names, height, block, message, self._losses.get(chain.name, ()))

    def _choose_key(self, chain: StoppedChain, others: Collection[Report]) -> None:
        if len(self._own_keys) > 1:
            recovery = Recovery(chain.standing(), others, self._without, chain.digest_at, Ed25519Scheme())
            chain.choose_key(recovery.validators)

    def _ask_followers(self, hub: StoppedChain) -> None:
        """Fetch a hub's later blocks. Raises BackupError if the consent would drop blocks that a follower may have."""
        self._asked_followers.add(hub.name)
        without = {self._names[key] for key in self._without}
        if (problem := fetch_from_followers(self._home, hub, without)) and self._accepts_loss:
            raise BackupError(f"{self._home.path}: {problem}")

    def _running_voters(self, chain: StoppedChain, keys: Collection[bytes]) -> list[bytes]:
        """Return those of these validators whose nodes say that they vote. Nothing is signed because of an answer."""
        peers = [peer for peer in self._home.settings.peers if peer.is_among(keys)]
        try:
            statuses = asyncio.run(statuses_of(peers, Trust(self._home)))
        except GridAccordError:  # An old backup may lack usable certificates, which reports do not need.
            return []
        return [
            key
            for key in keys
            if key in statuses
            and any(seat.chain_id == chain.chain_id and seat.may_vote for seat in statuses[key].chains)
        ]

    def _known(self, reports: Collection[Filed]) -> list[Filed]:
        return [one for one in reports if one.report.key in self._names and one.report.key not in self._without]


def _loss_of(report: Report) -> int | None:
    """Return the number of a validator's last loss, also after a recovery has made up for it."""
    return report.pledge.own_loss if report.loss is None and report.pledge is not None else report.loss


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
