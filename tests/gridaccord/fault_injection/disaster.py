"""Simulates a chain that loses more disks than it tolerates, and the recovery of `coordinator.consensus.disaster`.

The disaster strikes while messages are under way, often just when a block has become final on a single node. The lost
nodes come back from backups of any age. Lost, Byzantine and absent validators together are one less than a quorum.

The members then recover in the worst order, while the faults go on. They get each other's reports late or not at all,
are killed between two steps, and start their nodes in between. Byzantine members lie about their position, and pledge
whatever their reader would like, or a forged block. An absent member keeps running its node, but takes no part.

Then the faults end, and the Byzantine nodes stop. The members finish the recovery, and the chain must go on. Each run
has two disasters.
"""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import dataclass, replace

from coordinator.consensus.core.rejoin import NEVER
from coordinator.consensus.disaster.decision import Recovery, Status, journal_after
from coordinator.consensus.disaster.reports import Ledger, Proof, Report, Standing, pledge_bytes, standing_of
from coordinator.consensus.journal import (
    ERA_VIEWS,
    CertificateRecord,
    FloorRecord,
    Plan,
    PledgeRecord,
    Record,
    VoteRecord,
)
from coordinator.consensus.signing import Signer, VoteKind
from gridaccord.fault_injection.chain import Chain
from gridaccord.fault_injection.disk import Disk, StoredBlock
from gridaccord.fault_injection.errors import LivenessFailure
from gridaccord.fault_injection.node import Node
from gridaccord.fault_injection.options import ALL_FAULTS, DELTA_NS
from gridaccord.fault_injection.oracle import Ballots, NodeVotes, Oracle, Watched, require
from gridaccord.fault_injection.simulation import (
    HEIGHTS_AFTER,
    bound_ns,
    describe_stuck,
    failure_of,
    make_chain,
    options_of,
    replay,
)
from gridaccord.fault_injection.trace import Trace
from gridaccord.fault_injection.world import World

_DISASTERS = 2
_PHASE_EVENTS = 2_000
_TURNS = 30
_PASSES = 8
_ATTEMPTS = 2
"""A validator that rejoined by itself cannot vote in view 1 of the next epoch. This can stop a chain once more."""
_NEED_CONSENT = (Status.SPLIT, Status.VOTED_BEYOND)
Folder = dict[bytes, Report]


@dataclass(frozen=True, slots=True)
class DisasterOutcome:
    """The result of one seed. With `needs_consent`, the run ended because only an accepted loss would help."""

    failure: str | None
    agreements: int
    needs_consent: bool


class Disaster:
    """A run of one seed. A directed run gives its own chain, and calls the phases itself."""

    def __init__(self, seed: int, chain: Chain | None = None) -> None:
        self._rng = random.Random(f"disaster {seed}")
        options = options_of(seed, ALL_FAULTS, self._rng.choice((2, 3, 4, 4, 4, 4, 5, 7)))
        options = replace(options, lost_sync=0.0, bit_flip=0.0, lost_disk=0.0, full_disk=0.0, real_signatures=False)
        self.chain = chain or make_chain(World(random.Random(f"run {seed}"), Trace(None)), "chain", options, seed)
        self.world = self.chain.world
        self._absent: list[Node] = []
        self._shared: Folder = {}
        self._needs_consent = False

    def run(self) -> DisasterOutcome:
        """Run all phases. A failure is reported in the outcome rather than raised."""
        _, failure = failure_of(self._phases)
        certificates = self.chain.oracle.finalizations.values()
        eras = {(one.epoch, one.view // ERA_VIEWS) for one in certificates if one.view >= ERA_VIEWS}
        return DisasterOutcome(failure, len(eras), self._needs_consent)

    def _phases(self) -> None:
        self.chain.start()
        for _ in range(_DISASTERS):
            self._await_moment()
            self._strike()
            self._recover_in_disorder()
            self.finish()
            check_hidden_finality(self.chain.oracle)
            if self._needs_consent or not self._are_all_recovered():
                break
        replay(self.chain)

    def _run_for(self, deltas: float) -> None:
        world = self.world
        last_event = world.events + _PHASE_EVENTS
        world.run(world.now_ns + int(deltas * DELTA_NS), lambda: world.events >= last_event)

    def _await_moment(self) -> None:
        """Run for a random time, and then perhaps until the next block or the end of the epoch is final somewhere."""
        world, finalized = self.world, self.chain.oracle.finalized
        self._run_for(self._rng.random() * 40)
        length = self._rng.choice((0, 1, 1, min(10, self.chain.application.length)))
        if length:
            height = -(-len(finalized) // length) * length
            world.run(world.now_ns + 100 * DELTA_NS, lambda: len(finalized) > height)

    def _strike(self) -> None:
        """Destroy disks, first those of the nodes that are ahead."""
        chain, rng = self.chain, self._rng
        members = chain.oracle.members(chain.oracle.finalized[-1].epoch)
        victims = [node for node in chain.honest if node.number in members.nodes]
        rng.shuffle(victims)
        victims.sort(key=lambda node: -node.height)
        del victims[members.quorum - 1 - len(chain.byzantine_nodes) :]
        may_miss_one = len(chain.byzantine_nodes) < chain.options.max_faulty and len(victims) > 1
        self._absent = [victims.pop()] if may_miss_one and rng.random() < 0.3 else []
        for node in victims:
            self.restore(node, rng.randint(0, node.height))

    def restore(self, node: Node, height: int) -> None:
        """Replace a node's disk by a backup from this height."""
        self._stop(node)
        blocks = _certified(node.disk.all_blocks()[:height])
        payloads = {one.header.payload_digest: node.disk.payloads[one.header.payload_digest] for one in blocks}
        node.disk = Disk([FloorRecord(0, NEVER, self._rng.getrandbits(63))], 1, blocks=blocks, payloads=payloads)

    def _recover_in_disorder(self) -> None:
        """Let random members take random numbers of steps. Their folders may have reports of an earlier disaster."""
        chain, rng = self.chain, self._rng
        folders = {node.number: dict(self._shared) for node in chain.nodes}
        liars = [node for node in chain.nodes if not node.is_honest]
        left_out = self._absent + (liars if rng.random() < 0.5 else [])
        for _ in range(_TURNS):
            node = rng.choice(self._taking_part())
            folder = folders[node.number]
            folder.update({key: report for key, report in self._shared.items() if rng.random() < 0.7})
            for liar in liars:
                folder.update(self._lie(liar, folder))
            self.command(node, folder, left_out, rng.randint(1, 3))
            if rng.random() < 0.5:
                node.boot()
            self._run_for(rng.random() * 3)

    def finish(self) -> None:
        """End the faults, let the members finish the recovery, and require that the chain goes on."""
        chain, world = self.chain, self.world
        liars = [node for node in chain.nodes if not node.is_honest]
        chain.healed = True
        chain.network.heal([node.number for node in liars])
        for node in liars:
            node.frozen = True
        for _ in range(_ATTEMPTS):
            folder: Folder = {}
            for _ in range(_PASSES):
                statuses = [self.command(node, folder, self._absent + liars, 4) for node in self._taking_part()]
            for node in chain.honest:
                if node.core is None:
                    node.boot()
            target = len(chain.oracle.finalized) + HEIGHTS_AFTER
            world.run(world.now_ns + 2 * bound_ns(chain.options), lambda: not self._behind(target))  # noqa: B023
            if not self._behind(target):
                return
        self._needs_consent = any(status in _NEED_CONSENT for status in statuses)
        if not self._needs_consent:
            raise LivenessFailure(f"{describe_stuck(self._behind(target), target)}: {', '.join(statuses)}")

    def _behind(self, height: int) -> list[Node]:
        return [node for node in self.chain.seated(self.chain.honest) if node.height < height]

    def _are_all_recovered(self) -> bool:
        """Return whether every honest node, also one without a seat, is a witness again."""
        return all(node.core is not None and node.core.status.may_vote for node in self.chain.honest)

    def _taking_part(self) -> list[Node]:
        return [node for node in self.chain.honest if node not in self._absent]

    def _stop(self, node: Node) -> None:
        if node.core is not None:
            node.crash()
        node.disk.recover(self.chain.application.length)

    def command(self, node: Node, folder: Folder, left_out: list[Node], steps: int) -> Status:
        """Stop a node, and do what `gridaccord recover` does until it is killed after some steps."""
        self._stop(node)
        chain = self.chain
        digests = {one.header.height: one.header.digest for one in _certified(node.disk.all_blocks())}
        without = [key for other in left_out for key in self._keys_of(other)]
        for _ in range(steps):
            own = self._standing(node)
            folder[own.report.key] = self._shared[own.report.key] = own.report
            others = [report for key, report in folder.items() if key != own.report.key]
            step = Recovery(own, others, without, digests.get, chain.application.scheme).next_step(False)
            chain.note(node, step.status)
            if step.record is None:
                break
            self._write(node, step.record)
        return step.status

    def _write(self, node: Node, record: PledgeRecord | CertificateRecord) -> None:
        disk = node.disk
        disk.blocks = disk.all_blocks()
        disk.entries = [*journal_after(_records(disk), record)]
        disk.synced = len(disk.entries)
        if isinstance(record, CertificateRecord):
            self.chain.oracle.on_record(node, record)
            return
        check_pledge(self.chain.oracle, node, record.plan)
        if record.own_loss is not None:
            disk.guard = {}
            disk.rejoining = False

    def _keys_of(self, node: Node) -> list[bytes]:
        newest = max(other.state.registry.generations[node.seat] for other in self.chain.nodes)
        return [self.chain.application.signer(node.seat, generation).public_key for generation in range(newest + 1)]

    def _signer(self, node: Node) -> Signer:
        """Return the node's signer for the epoch that needs a recovery. A backup has the current key."""
        chain = self.chain
        length = chain.application.length
        reports = (self._standing(other, other.signer).report for other in self._taking_part())
        seated = chain.oracle.members(max(report.best.position(length)[0] for report in reports)).keys
        generations = [number for number, key in enumerate(self._keys_of(node)) if key in seated]
        return chain.application.signer(node.seat, generations[0]) if generations else node.signer

    def _standing(self, node: Node, signer: Signer | None = None) -> Standing:
        application = self.chain.application
        proofs = [Proof(application.genesis.header, None)]
        proofs += [Proof(one.header, one.certificate) for one in _certified(node.disk.all_blocks())]
        ends = [one for one in proofs[1:] if one.header.height % application.length == 0]
        handovers = tuple(one for one in ends if one.header.validators_root != one.header.next_validators_root)
        committees = tuple(self.chain.oracle.members(one.header.epoch + 1).keys for one in handovers)
        epochs = application.epochs_after(self.chain.oracle.states[proofs[-1].header.height])
        ledger = Ledger(proofs[-1], handovers, committees, epochs, application.length)
        return standing_of(signer or self._signer(node), ledger, _records(node.disk))

    def _lie(self, liar: Node, folder: Folder) -> Folder:
        """Return the report of a witness that is still at genesis, and that has pledged any plan or a forged one."""
        signer = self._signer(liar)
        genesis = self.chain.application.genesis.header
        report = Report(signer.public_key, genesis, Proof(genesis, None), (), (), None, None, b"")
        plans = [one.pledge.plan for one in folder.values() if one.pledge is not None]
        if plans:
            plan = self._rng.choice(plans)
            if self._rng.random() < 0.3:
                plan = Plan(plan.epoch, plan.parent_view + 1, replace(plan.header, state_root=bytes(32)))
            losses = tuple(one.loss for one in folder.values() if one.loss is not None)
            report = replace(report, pledge=PledgeRecord(plan, losses), signature=signer.sign(pledge_bytes(plan)))
        return {report.key: report}


def _records(disk: Disk) -> list[Record]:
    return [entry for entry in disk.entries if not isinstance(entry, StoredBlock)]


def _certified(blocks: list[StoredBlock]) -> list[StoredBlock]:
    """Return the blocks that a real ledger would hold: all up to the last one with a certificate."""
    count = max((number for number, block in enumerate(blocks, 1) if block.certificate is not None), default=0)
    return blocks[:count]


def check_pledge(oracle: Oracle, node: Watched, plan: Plan) -> None:
    """Check a durable pledge after a disaster. It stands for both a notarize and a finalize vote in its view."""
    value = (plan.parent_view, plan.header.digest)
    if plan.parent_view:
        ballots = oracle._ballots.get((plan.epoch, plan.parent_view), Ballots())
        values = [voted for voted in ballots.notarize if voted[1] == plan.header.digest]
        is_valid = any(oracle._possible(plan.epoch, plan.parent_view, VoteKind.NOTARIZE, voted) for voted in values)
    else:
        last = oracle.finalizations.get(plan.epoch * oracle._application.length)
        is_valid = plan.header.digest == (last.digest if last and plan.epoch else oracle.finalized[0].digest)
    require(is_valid, f"node {node.number} pledged a block that cannot have been notarized")
    cast = oracle.votes.setdefault((plan.epoch, plan.view, node.number), NodeVotes())
    require(cast.finalize in (None, value), f"node {node.number} pledged two blocks in epoch {plan.epoch}")
    cast.finalize = value
    for kind in (VoteKind.NOTARIZE, VoteKind.FINALIZE):
        oracle.on_record(node, VoteRecord(kind, plan.epoch, plan.view, *value))


def check_hidden_finality(oracle: Oracle) -> None:
    """Check that no certificate could finalize a block beside the chain, even if no honest node has seen it."""
    counts = Counter((*key[:2], cast.finalize) for key, cast in oracle.votes.items() if cast.finalize is not None)
    for (epoch, view, (_, digest)), honest in counts.items():
        members = oracle.members(epoch)
        height = oracle._headers[digest].height
        if honest + members.byzantine_nodes >= members.quorum and height < len(oracle.finalized):
            is_kept = oracle.finalized[height].digest == digest
            require(is_kept, f"the votes of view {view} in epoch {epoch} finalize another block of height {height}")
