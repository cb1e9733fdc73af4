"""Runs one chain: feeds the consensus core with input, and carries out the actions (effects) that it asks for.

Everything here runs on the event loop. In each "step", the consensus core processes one input, which takes well under a
millisecond. Steps collect their writes and messages in a `writer.Batch` (not to be confused with a batch of readings).
As soon as the disk is free, this batch is written, and then its messages are sent. The loop continues during a write,
so under load one sync covers many steps.

The host does not wait for the disk: it tells the core at once that a block's payload is stored. This is safe
because batches are written in order. The payload reaches the disk before any message that depends on it is sent.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Callable, Container, Coroutine, Iterable, Sequence
from pathlib import Path
from typing import Any

from coordinator.consensus.core.core import Core
from coordinator.consensus.core.rejoin import NEVER
from coordinator.consensus.core.state import Anchor
from coordinator.consensus.effects import (
    Broadcast,
    Build,
    Certify,
    Deliver,
    EpochBegun,
    PeerFault,
    Persist,
    Send,
    SendPayload,
    ServeBlock,
    ServePayload,
    ServeRange,
    SetTimer,
    StorePayload,
    Timer,
)
from coordinator.consensus.errors import DecodeError, SafetyViolation
from coordinator.consensus.inputs import (
    EpochKnown,
    Idle,
    Input,
    PayloadStored,
    PeerConnected,
    Received,
    Recovered,
    Start,
    TimerFired,
    WorkWaiting,
)
from coordinator.consensus.journal import FloorRecord
from coordinator.consensus.messages import Message, Payload, Proposal, decode, encode
from coordinator.consensus.signing import Ed25519Scheme, KeyRing, Scheme, Signer
from coordinator.escrow.chain.registration import member_section, region_section
from coordinator.extensions.contracts.chain import has_payments_due
from coordinator.interval.chain.hub_books import NAME as HUB
from coordinator.interval.chain.region import NAME as INTERVALS
from coordinator.ledger.errors import InvalidTransaction, LedgerLost
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.transaction import SignedTransaction, decode_transaction
from coordinator.ledger.machine.genesis import Genesis, machine_of
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.store import Finalized
from coordinator.node.hosting.accusations import Accusations
from coordinator.node.hosting.alarms import Alarms
from coordinator.node.hosting.application import Application
from coordinator.node.hosting.attendance import Attendance
from coordinator.node.hosting.clock_check import ClockCheck
from coordinator.node.hosting.commits import Commits
from coordinator.node.hosting.deliveries import Deliveries
from coordinator.node.hosting.execution import Execution, Payloads
from coordinator.node.hosting.intake import Intake
from coordinator.node.hosting.mirror_copy import MirrorCopy
from coordinator.node.hosting.old_blocks import EffectQueue
from coordinator.node.hosting.serve_store import serve_block, serve_range
from coordinator.node.hosting.witnessed import Witnessed
from coordinator.node.hosting.writer import Writer
from coordinator.node.network.frames import SMALL_BYTES
from coordinator.node.network.mirror_calls import HALTED
from coordinator.node.network.transport import KeysOf
from coordinator.node.network.waiting import Notice
from coordinator.node.readings.batches import Batches
from coordinator.node.readings.exchange import PostFrame, check_commitment
from coordinator.node.setup.log import Log
from coordinator.node.setup.metrics import ChainMetrics
from coordinator.node.setup.modules import MODULES
from coordinator.node.transactions.idleness import Idleness
from coordinator.node.transactions.lingering import Lingering
from coordinator.node.transactions.mempool import Mempool
from coordinator.node.transactions.old_chains import may_hurry
from coordinator.node.transactions.outcomes import Outcomes
from coordinator.node.transactions.signatures import RememberedSignatures
from coordinator.runtime import runtime
from coordinator.settings.chains import Pace
from protos.gridaccord.v1 import service_pb2 as pb

_INPUTS_PER_TURN = 64
_TRANSACTIONS_PER_TURN = 16
_PAYLOADS_SERVED_AT_ONCE = 4
_LONGEST_INTERVAL_S = 86_400
_LOOK_S = 0.5
_FORGET_BLOCKS, _SIGNATURE_BLOCKS = 256, 16

Post = Callable[[bytes, bytes], None]
"""Sends bytes to the peer with the given public key."""


def readings_kept_s(genesis: Genesis, view: View) -> int:
    """Return the time for which a node keeps the readings of a block."""
    rules = reading_rules(view)
    # A reading's timestamp can be up to `early_limit_s` ahead of its block, so keep readings that much longer.
    late_limit_s = rules.late_limit_s + rules.early_limit_s
    if genesis.has_module(INTERVALS):
        # The oldest bill that can be corrected may lie in a gap, and needs the reading at which the gap began.
        late_limit_s += rules.late_limit_s + _LONGEST_INTERVAL_S
    return late_limit_s


class ChainHost:
    """A validator of one chain."""

    def __init__(
        self,
        genesis: Genesis,
        pace: Pace,
        signer: Signer,
        folder: Path,
        post: Post,
        spread: Callable[[bytes], None],
        post_batch_frame: PostFrame,
        metrics: ChainMetrics,
        log: Log,
        scheme: Scheme | None = None,
        syncs_votes: bool = True,
        clock_check: ClockCheck | None = None,
        keys_of: KeysOf = lambda peer: (peer,),
    ) -> None:
        """`spread` sends a transaction to all peers. The chains of a node can share a `scheme` that remembers."""
        self.genesis = genesis
        self.pace = pace
        self.metrics = metrics
        self._signer = KeyRing.of(signer)
        self._keys_of = keys_of
        self._post = post
        self._spread = spread
        self._log = log.bind(chain=genesis.name)
        self.scheme = RememberedSignatures(scheme or Ed25519Scheme())
        self.machine = machine_of(genesis, MODULES, self.scheme)
        self.writer = Writer(folder, genesis, self.machine, self._signer.first_key, syncs_votes=syncs_votes)
        self.mempool = Mempool(genesis.chain_id, self.scheme, self.machine.kinds, self._report_waiting)
        self.final_at = runtime().monotonic_s()
        self.new_block: asyncio.Event = Notice()
        self._config = pace.config(genesis.epoch_length, self.machine.versions)
        self._answers: deque[Input] = deque()
        self._payloads_stored: dict[bytes, None] = {}
        self._wake = asyncio.Event()
        self._intake = Intake(self._wake)
        self._alarms = Alarms(self._wake, self._grace_ns, self._is_of_past_view)
        self.outcomes = Outcomes()
        self.accusations = Accusations(metrics, self._log, pace.delay_ms / 1000)
        self._commits = Commits(self.writer, metrics, post, self._finalized, self._spawn)
        self.batches = Batches(
            genesis.chain_id,
            signer.public_key,
            self.mempool,
            lambda: self.execution.delivered,
            post_batch_frame,
            self._spawn,
            self._log,
            self._signer.public_keys[:-1],
        )
        self._deliveries = Deliveries(self._commits, self.batches, self._spawn)
        self._serving = asyncio.Semaphore(_PAYLOADS_SERVED_AT_ONCE)
        self._now_ns = 0
        self._clock_check = clock_check
        self.is_sole_validator = False
        """True if no other validator checks the time of this node's blocks in this epoch."""
        self._reported_waiting = False
        self._hurries = False
        """The next block does not wait for the heartbeat, because contracts go on paying, or the chain is lifted."""
        self._awaits_disk = False
        self._lingering = Lingering(is_hub=genesis.has_module(HUB), pace=pace)
        self._reminder: asyncio.TimerHandle | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._seated: frozenset[bytes] = frozenset()
        self.is_region = region_section(genesis) is not None
        self.fault = ""
        """The reason why this node has halted the chain, or an empty string."""
        self.loss = ""
        """If the chain has halted because this node has lost data, a line with the remedy. It confirms nothing."""
        self._attendance = Attendance(self._config)
        self.idleness: Idleness
        self._woke_at = self.final_at
        """The time (`monotonic_s`) at which the chain stopped being idle, or infinity while it is idle."""
        self._wake_up: asyncio.TimerHandle | None = None
        self.on_submission: list[Callable[[SignedTransaction], None]] = []
        """Called with each transaction that this node takes from a client, or makes itself."""
        self.witnessed = Witnessed()
        self.mirror_copy = MirrorCopy(self)
        self.followers: list[Callable[[Sequence[Finalized]], None]] = [self.mirror_copy.follow]
        """Called with final blocks once they are durable, in order."""
        self.durable_state: LedgerState
        """State after the last durable block."""
        self._failed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.effects = EffectQueue(self._effect_handlers())

    def _effect_handlers(self) -> dict[type, Callable[[Any], None]]:
        """Return the functions that carry out the effects of the core, by the type of the effect."""
        return {
            Persist: self._commits.persist,
            Broadcast: lambda effect: self._commits.send(effect, effect.recipients, encode(effect.message)),
            Send: lambda effect: self._commits.send(effect, (effect.to,), encode(effect.message)),
            SendPayload: self._send_payload,
            SetTimer: lambda effect: self._alarms.set(effect.at_ns, effect.timer),
            StorePayload: self._store_payload,
            Build: lambda effect: self._application.build(effect),
            Certify: lambda effect: self._application.certify(effect),
            Deliver: self._deliver,
            ServeBlock: lambda effect: self._serve(effect.to, serve_block, effect.digest),
            ServePayload: lambda effect: self._spawn(self._serve_payload(effect)),
            ServeRange: lambda effect: self._serve(effect.to, serve_range, effect.from_height, effect.limit),
            EpochBegun: self._epoch_begun,
            PeerFault: self.accusations.fault,
        }

    # Life cycle.

    async def open(self, force_rejoin: bool = False) -> None:
        """Recover the chain from the disk. Raises StoreError."""
        recovered = await asyncio.wrap_future(self.writer.open(force_rejoin))
        store, payloads = self.writer.store, Payloads(self._stored_payload)
        for digest, payload in recovered.payloads.items():
            payloads.put(digest, payload)
            self._payloads_stored[digest] = None
        self.execution = Execution(self.machine, store.state, payloads)
        limit, callbacks = self.pace.block_transactions, (self.add_input, self._report_waiting)
        self._application = Application(
            self.execution, self.mempool, self.batches, limit, *callbacks, self._spawn, self._log
        )
        self.durable_state = store.state
        self.idleness = Idleness(self.genesis, self.pace, store.state)
        self._note_seats()
        self.batches.open(store, self.writer.folder / "batches.sqlite")
        self.core = Core(
            self._config,
            self._signer,
            self.scheme,
            Anchor(store.state.header, recovered.certificate, store.state.epoch_configs()),
        )
        # A checkpoint describes the core, which is ahead of the disk while its effects wait.
        self._commits.start(lambda: () if self.effects.missing else self.core.checkpoint())
        height, must_rejoin = store.state.header.height, recovered.must_rejoin
        floors = [record.view for record in recovered.records if isinstance(record, FloorRecord)]
        rejoins = must_rejoin or floors[-1:] == [NEVER]  # A restore notes the loss in the journal.
        self._log.info("opened", height=height, journal=recovered.message, rejoin=rejoins)
        if snapshot_height := await asyncio.wrap_future(self.writer.submit(lambda: store.snapshot_height)):
            self._log.info("ledger begins with a snapshot", height=snapshot_height)
        # The core's time cannot fall. While the clock is in doubt, the core starts at a time that has surely passed.
        self._now_ns = min(store.state.header.time_ms * 1_000_000, runtime().time_ns())
        if not recovered.is_new:
            self._step(Recovered(recovered.records))
        self._step(Start(runtime().random.getrandbits(63) if must_rejoin else None))
        # A node that may have lost its record of votes must rejoin: it follows the chain without voting for a while.
        # The journal must record the start of the rejoin before any new block is written.
        self._commits.flush()

    async def run(self) -> None:
        """Run until cancelled. Raises the error that stops this node."""
        self._wake.set()
        while True:
            await self._wake.wait()
            self._wake.clear()
            if self._failed.done():
                self._failed.result()
            # A lone validator waits for no peer. It would outrun its disk, with ever longer writes.
            self._awaits_disk = self._commits.is_behind
            if not self._awaits_disk and self._turn():
                self._wake.set()
            await asyncio.sleep(0)

    async def close(self) -> None:
        """Stop, but first finish any disk writes in progress."""
        self._alarms.stop()
        for task in tuple(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if self._wake_up is not None:
            self._wake_up.cancel()
        self._application.close()
        await asyncio.to_thread(self.batches.close)
        await asyncio.to_thread(self.writer.close)

    def halt(self, problem: str, remedy: str) -> None:
        """Make no more blocks or votes, because this node has lost data of the chain. Its other chains go on."""
        if not self.loss:
            self.fault = problem
            self.loss = f"chain {self.genesis.name} {HALTED} {problem}: {remedy}"
            self._log.error("halted", reason=self.loss)

    def lose_ledger(self, error: LedgerLost) -> None:
        remedy = "move ledger.sqlite* away, and start it; it fetches all blocks again"
        if self.is_sole_validator:
            remedy = "and promote its mirror; without one, run `gridaccord restore --chain` and `gridaccord recover`"
        self.halt(str(error), f"stop the node, {remedy}")

    @property
    def is_healthy(self) -> bool:
        """True if the chain has finalized a block recently. The time for which it was idle does not count."""
        due_at = max(self.final_at, min(self._woke_at, self.final_at + self.idleness.rest_s))
        return not self.fault and runtime().monotonic_s() - due_at < self.pace.stalled_after_s

    @property
    def is_idle(self) -> bool:
        """True if this node needs no block now."""
        return self._woke_at == math.inf

    @property
    def clock_ahead_s(self) -> float:
        """The seconds by which this node's clock is ahead of the timestamps in its peers' recent proposals."""
        since_s = runtime().monotonic_s() - len(self._seated) * (self.pace.stalled_after_s + self.idleness.rest_s)
        return self._attendance.clock_ahead_s({self._keys_of(key)[0] for key in self._seated}, since_s)

    @property
    def is_ahead_of_clock(self) -> bool:
        """True if the clock was set back so far that consensus, whose time cannot fall, refuses timely blocks."""
        return self._now_ns - runtime().time_ns() > self._config.max_clock_drift_ns

    def wake(self) -> None:
        """Let a chain that waits for its witnesses or the check of the clock look again."""
        self._wake.set()

    def hurry(self) -> None:
        """Let transactions linger only for a moment from now on. The chain must be open."""
        self._lingering.hurry()
        self._report_waiting()

    def present(self, keys: Iterable[bytes], connected: Container[bytes]) -> set[bytes]:
        """Return those of these keys whose nodes vote now, or could if they had a seat."""
        state = self.execution.delivered
        seated = committee(state.view, CURRENT).public_keys
        # A slow validator votes only for its own proposals, so each gets two turns as the leader.
        since_height = state.header.height - 2 * len(seated)

        def is_present(key: bytes) -> bool:
            if key in self._signer.public_keys:
                return self.may_vote
            peer = self._keys_of(key)[0]
            if self._voting_key(peer) in seated:
                return key in connected and self._attendance.has_voted(peer, since_height)
            # A follower of a public chain takes its seat by itself. For a region, a node first needs the files.
            return key in connected and (not self.is_region or self._attendance.runs_chain(peer))

        return set(filter(is_present, keys))

    def silent_validators(self) -> set[bytes]:
        """Return the keys of the other validators that have sent nothing for longer than a running one could.

        A validator votes on each block. While there is none, it repeats its vote after four times consensus's delta.
        """
        patience_s = self.pace.stalled_after_s + self.idleness.rest_s + 4 * self.core.state.delta_ns / 1e9
        since_s = runtime().monotonic_s() - patience_s
        others = set(self._voters) - {self._own_key}
        return {key for key in others if not self._attendance.was_heard(self._keys_of(key)[0], since_s)}

    def stir(self) -> None:
        """Let an idle chain make a few blocks, so that this node sees who votes."""
        self.idleness.stir()
        self._report_idle()

    @property
    def may_vote(self) -> bool:
        """True if this node has a seat in this epoch, and its records of earlier votes are complete."""
        return not self.fault and self.core.status.may_vote and self._own_key in self._voters

    @property
    def _own_key(self) -> bytes:
        """The key with which this node has its seat in this epoch, or else its newest key."""
        return self._signer.among(self._voters).public_key

    @property
    def _voters(self) -> tuple[bytes, ...]:
        return self.execution.delivered.epoch_configs()[0].validators.public_keys

    def has_key(self, public_key: bytes) -> bool:
        """Return whether a key is this node's present key or a former one."""
        return public_key in self._signer.public_keys

    def _voting_key(self, peer: bytes) -> bytes:
        """Return the key with which a peer has its seat in this epoch, or else its newest key."""
        *former_keys, newest_key = self._keys_of(peer)
        return next((key for key in former_keys if key in self.core.state.validators.public_keys), newest_key)

    def serves(self, peer: bytes) -> bool:
        """Return whether the peer may get the chain's data. It must be a validator in this epoch or the next."""
        return not self._seated.isdisjoint(self._keys_of(peer))

    def _note_seats(self) -> None:
        configs = self.execution.delivered.epoch_configs()
        self._seated = frozenset(key for config in configs for key in config.validators.public_keys)
        self.is_sole_validator = set(configs[0].validators.public_keys) == {self._own_key}

    # Input.

    async def receive(self, peer: bytes, data: bytes) -> None:
        """Queue a consensus message from a validator; wait while its queue is full. Raises DecodeError."""
        message = decode(data)
        self._attendance.note(
            peer, message, self.execution.delivered.header.height, runtime().monotonic_s(), runtime().time_s()
        )
        if isinstance(message, Proposal):
            self.batches.note_proposer(message.header.digest, self._voting_key(peer))
        await self._intake.put(peer, message)

    async def receive_transactions(self, peer: bytes, transactions: Sequence[bytes]) -> None:
        """Queue transactions from a peer; wait while its queue is full."""
        for transaction in transactions:
            await self._intake.put_transaction(peer, transaction)

    def receive_batch_frame(self, peer: bytes, frame: pb.Frame) -> None:
        """Handle a request for readings, or a part of a reply."""
        self.batches.receive(self._voting_key(peer), frame)

    def connected(self, peer: bytes) -> None:
        """Notify consensus that a validator is connected."""
        self.add_input(PeerConnected(self._voting_key(peer)))
        self._attendance.forget(peer)
        if self.serves(peer):
            self.stir()

    def waiting_transactions(self) -> list[bytes]:
        """Return the queued transactions, so that they can be sent to a peer that may have missed them."""
        return self.mempool.encoded()

    def add_input(self, event: Input) -> None:
        """Queue an input for the core that comes from this node rather than from a peer."""
        self._answers.append(event)
        self._wake.set()

    def resume_with(self, height: int, refusals: Sequence[Receipt]) -> None:
        """Execute the old block at which the chain has paused, with the refusals that a peer claims for it."""
        self.execution.refusals[height] = refusals
        self.effects.resume()
        self._wake.set()

    def submit(self, encoded: bytes) -> bytes:
        """Queue a transaction, send it to all peers and return its digest. Raises InvalidTransaction, DecodeError."""
        signed = decode_transaction(encoded)
        if self._admit(signed):
            self._spread(encoded)
        for listener in self.on_submission:
            listener(signed)
        self._report_waiting()
        return signed.digest(self.genesis.chain_id)

    # Steps.

    def _turn(self) -> bool:
        """Process some inputs, taking one from each peer in turn. Return whether there are more."""
        if self.effects.missing or self.witnessed.is_asking or not self._read_clock():
            # A full queue would block the stream that brings the peer's time. Consensus copes with lost messages.
            for _ in self._intake.messages():
                pass
            self._admit_gossip()
            return self._intake.resume_streams()
        self._fire_timers()
        taken = 0
        while taken < _INPUTS_PER_TURN:
            before = taken
            while self._answers and taken < _INPUTS_PER_TURN:
                self._step(self._answers.popleft())
                taken += 1
            for peer, message in self._intake.messages():
                taken += 1
                # Drop messages while too many final blocks wait for the disk. Consensus copes with lost messages.
                if not self._deliveries.is_full:
                    self._step(Received(self._voting_key(peer), message))
            if taken == before:
                break
        self._admit_gossip()
        self._commits.flush()
        return self._intake.resume_streams() or bool(self._answers)

    def _read_clock(self) -> bool:
        """Advance the time of consensus, unless the clock is in doubt. Return whether the chain may go on."""
        now_ns = runtime().time_ns()  # The check comes second, so that it sees every jump that this time includes.
        if self._clock_check is not None and self.is_sole_validator:
            last_block_s = self.execution.delivered.header.time_ms / 1000
            now_ns -= round(self._clock_check.lead_s(last_block_s) * 1e9)
            if not self._clock_check.allows_block(last_block_s):
                return False
        self._now_ns = max(self._now_ns, now_ns)
        return True

    def _step(self, event: Input) -> None:
        if self.fault:
            return
        self._read_clock()
        try:
            effects = self.core.step(self._now_ns, event)
        except SafetyViolation as error:
            if member_section(self.genesis) is None:
                raise
            # Only this chain stops, because the node must still report the fork to the hub.
            self.fault = str(error)
            self._log.error("halted", reason=self.fault)
            return
        self.effects.add(effects)

    def _admit_gossip(self) -> None:
        received = list(self._intake.transactions(_TRANSACTIONS_PER_TURN))
        for encoded in received:
            try:
                self._admit(decode_transaction(encoded))
            except InvalidTransaction, DecodeError:
                self.metrics.refused_transactions.inc()
        if received:
            self._report_waiting()

    def _admit(self, signed: SignedTransaction) -> bool:
        """Queue a transaction and return whether it is new. Raises InvalidTransaction, DecodeError."""
        check_commitment(signed.transaction)
        is_new = self.mempool.add(self.execution.delivered, signed)
        if is_new:
            self.batches.queued(signed, signed.digest(self.genesis.chain_id))
        return is_new

    def _report_waiting(self) -> None:
        """Check whether the waiting transactions need a block now. Tell consensus if the answer has changed."""
        state = self.execution.delivered
        wait_s = self._lingering.wait_s(state.view, self.mempool.waiting(state), runtime().time_s())
        if self._reminder is not None:
            self._reminder.cancel()
        self._reminder = asyncio.get_running_loop().call_later(wait_s, self._report_waiting) if wait_s else None
        waiting = wait_s == 0 or self._hurries
        if waiting != self._reported_waiting:
            self._reported_waiting = waiting
            self.add_input(WorkWaiting(waiting))
        self._report_idle()

    def _report_idle(self) -> None:
        """Check whether the chain is idle, and repeat this regularly while it is. Tell consensus of a change.

        A node that has lost records counts as faulty until the next epoch, so it keeps the chain awake until then.
        """
        is_busy = bool(len(self.mempool)) or self.core.is_recovering
        idle_s = 0.0 if is_busy else self.idleness.idle_for_s(runtime().time_s())
        if self._wake_up is not None:
            self._wake_up.cancel()
        look_s = min(idle_s, _LOOK_S)
        self._wake_up = asyncio.get_running_loop().call_later(look_s, self._report_idle) if idle_s else None
        if bool(idle_s) != self.is_idle:
            self._woke_at = math.inf if idle_s else runtime().monotonic_s()
            self.add_input(Idle(self.is_idle))

    def _grace_ns(self, timer: Timer) -> int:
        return self._application.grace_ns(timer.kind) if timer.view == self.core.state.view else 0

    def _is_of_past_view(self, timer: Timer) -> bool:
        """Return whether a timer belongs to a view that is over. Timers with view 0 belong to no view."""
        state = self.core.state
        return timer.epoch == state.epoch and 0 < timer.view < state.view

    def _fire_timers(self) -> None:
        self._answers.extend(TimerFired(timer) for timer in self._alarms.due(self._now_ns))

    # Background tasks.

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._done)

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if isinstance(error, LedgerLost):
            self.lose_ledger(error)
        elif error is not None and not self._failed.done():
            self._failed.set_exception(error)
            self._wake.set()

    # Effects.

    def _send_payload(self, effect: SendPayload) -> None:
        """Send a long payload at once, so that peers already have it when the proposal arrives.

        Send a short payload together with the proposal, to save a frame and a write.
        """
        data = encode(Payload(effect.payload))
        if len(data) <= SMALL_BYTES:
            self._commits.send(effect, effect.recipients, data)
            return
        for peer in effect.recipients:
            self._post(peer, data)

    def _store_payload(self, effect: StorePayload) -> None:
        self.execution.payloads.put(effect.digest, effect.payload)
        self._commits.store(effect.digest, effect.payload)
        self._payloads_stored[effect.digest] = None
        self._answers.append(PayloadStored(effect.digest))

    def _stored_payload(self, digest: bytes) -> bytes | None:
        """Return a payload. Look first in the batch that is not written yet, and then on the disk.

        A payload that is being written right now is found too, because the journal thread finishes the write first.
        """
        waiting = self._commits.payload(digest)
        return self.writer.payload(digest).result() if waiting is None else waiting

    def _deliver(self, effect: Deliver) -> None:
        header = effect.header
        before = self.execution.delivered
        block, applied = self.execution.deliver(header)
        self._deliveries.add(effect, before, block, applied)
        self.idleness.follow(applied.state, len(block.payload))
        self._hurries = has_payments_due(applied.state.view) or may_hurry(self.genesis, applied.state)
        self.mempool.finalized(applied.state, applied.touched)
        started = self._application.take_build_start(header.digest)
        if started is not None:
            self.metrics.finalized_own(runtime().monotonic_s() - started)
        if header.height % _FORGET_BLOCKS == 0 and not self._commits.is_expecting:
            self._forget()
        self._age_signatures(header.height)
        self._report_waiting()

    def _age_signatures(self, height: int) -> None:
        """Forget old signatures every few blocks. Keep them longer while their transactions wait for a block."""
        if height % _SIGNATURE_BLOCKS == 0:
            _, arrival_height = self.mempool.oldest or ("", height)
            if arrival_height >= height - _SIGNATURE_BLOCKS or height % _FORGET_BLOCKS == 0:
                self.scheme.age()

    def _forget(self) -> None:
        """Drop unused payloads and expired transactions. `_deliver` calls this now and then.

        A payload that was stored long ago may still be in use. For example, a node that catches up stores the newest
        block's payload first, but delivers that block last.
        """
        self.mempool.drop_expired(self.execution.delivered)
        # Also keep payloads whose `PayloadStored` input is still queued: consensus is about to use them.
        coming = (event.digest for event in self._answers if isinstance(event, PayloadStored))
        in_use = {*self.core.payloads_in_use, *coming}
        gone = [digest for digest in self._payloads_stored if digest not in in_use]
        for digest in gone:
            del self._payloads_stored[digest]
            self.execution.payloads.drop(digest)
        self._commits.drop(gone)
        self._spawn(self._prune_readings())

    async def _prune_readings(self) -> None:
        """Drop readings that can no longer be corrected, and old batches that no block has included."""
        late_limit_s = readings_kept_s(self.genesis, self.execution.delivered.view)
        dropped = await asyncio.wrap_future(self.writer.submit(self.writer.store.prune_readings, late_limit_s))
        await self.batches.forget(self.execution.delivered.header.height)
        if dropped:
            self._log.info("readings pruned", readings=dropped)

    def _finalized(self, finalized: Sequence[Finalized]) -> None:
        """Notify everything that waits for these blocks, which are now durable."""
        self.final_at = runtime().monotonic_s()
        for entry in finalized:
            self.metrics.finalized(entry.block.header.height, len(entry.applied.receipts) - 1)
        self.durable_state = finalized[-1].applied.state
        self.batches.drop_final(finalized)
        for follower in self.followers:
            follower(finalized)
        self.outcomes.notify(finalized)
        self.new_block.set()
        self.new_block = Notice()
        if self._awaits_disk:
            self._wake.set()

    def _serve(self, to: bytes, serve: Callable[..., Message | None], *arguments: object) -> None:
        if self.serves(to):
            self._spawn(self._serve_apart(to, serve, *arguments))

    async def _serve_apart(self, to: bytes, serve: Callable[..., Message | None], *arguments: object) -> None:
        answer = await asyncio.wrap_future(self.writer.submit(serve, self.writer.store, *arguments))
        if answer is not None:
            self._post(to, encode(answer))

    async def _serve_payload(self, effect: ServePayload) -> None:
        async with self._serving:
            payload = await asyncio.wrap_future(self.writer.payload(effect.digest)) if self.serves(effect.to) else None
            if payload is not None:
                self._post(effect.to, encode(Payload(payload)))

    def _epoch_begun(self, effect: EpochBegun) -> None:
        following = self.execution.delivered.epoch_configs()[1]
        assert following.epoch == effect.epoch + 1, "consensus and the ledger begin different epochs"
        self._log.info("epoch begun", epoch=effect.epoch)
        self._note_seats()
        self.add_input(EpochKnown(following))
