"""A simulated node: the real consensus core, and a host that carries out its effects (`coordinator.consensus.effects`).

For each input, the core returns a list of effects. A node can crash at any point in this list.
The node then loses data that is not yet synced to disk, its timers, and any pending answers
from the disk or the application. The host uses the real DurabilityCheck, and syncs the disk only when it must.
From time to time, it compacts the journal.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from coordinator.consensus.config import Config
from coordinator.consensus.core.core import Core
from coordinator.consensus.core.state import Anchor
from coordinator.consensus.effects import (
    Broadcast,
    Build,
    Certify,
    Deliver,
    Effect,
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
)
from coordinator.consensus.epochs import EpochConfig
from coordinator.consensus.host import DurabilityCheck
from coordinator.consensus.inputs import (
    BuildFailed,
    Built,
    Certified,
    EpochKnown,
    Input,
    PayloadStored,
    PeerConnected,
    Received,
    Recovered,
    Start,
    TimerFired,
    WorkWaiting,
)
from coordinator.consensus.journal import Record
from coordinator.consensus.messages import Blocks, Message, Payload
from gridaccord.fault_injection.application import Application, ChainState, Operations
from gridaccord.fault_injection.disk import Disk, DiskFull, Entry, StoredBlock, newest_final
from gridaccord.fault_injection.options import Options
from gridaccord.fault_injection.oracle import Oracle, WatchedChain


class NodeChain(WatchedChain, Protocol):
    """The part of a chain (`chain.Chain`) that its nodes use."""

    name: str
    options: Options
    config: Config
    application: Application
    oracle: Oracle
    nodes: list[Node]
    operations: Callable[[Node, ChainState], Operations] | None

    def seat_of(self, number: int) -> int: ...
    def transmit(self, node: Node, recipients: tuple[bytes, ...], message: Message, extra_ns: int = 0) -> None: ...
    def operations_for(self, node: Node, parent: ChainState) -> Operations: ...
    def application_delay_ns(self) -> int: ...
    def crash_cut(self, node: Node, effects: int) -> int: ...

    def note(self, node: Node, what: str) -> None: ...
    def stepped(self, node: Node, core: Core, label: str, effects: int) -> None: ...
    def synced(self, node: Node, entry: Entry) -> None: ...
    def delivered(self, node: Node, state: ChainState) -> None: ...
    def crashed(self, node: Node) -> None: ...
    def damage(self, node: Node) -> None: ...
    def recovered(self, node: Node, records: tuple[Record, ...]) -> None: ...


class Node:
    """A node of one chain. `core` is None while the node is down."""

    def __init__(self, chain: NodeChain, number: int) -> None:
        self.chain = chain
        self.number = number
        self.seat = chain.seat_of(number)
        self.disk = Disk()
        self.core: Core | None = None
        self.incarnation = 0
        self.has_run = False
        self.frozen = False
        self.damaged = False
        self.recover_height = 0
        """A damaged node has caught up once it has delivered the block of this height."""
        self.restarts = 0
        self.executed: dict[bytes, ChainState] = {}
        self.state = chain.application.genesis
        self.signer = chain.application.signer(self.seat, 0)
        self.needs_new_key = False
        skew = chain.options.skew_ns
        self.skew_ns = chain.world.rng.randrange(skew) if skew else 0
        self._handlers: dict[type, Callable[[Any], None]] = {
            Persist: self._persist,
            Broadcast: self._broadcast,
            Send: self._send,
            SetTimer: self._set_timer,
            StorePayload: self._store_payload,
            Certify: self._certify,
            Build: self._build,
            SendPayload: self._send_payload,
            Deliver: self._deliver,
            ServeBlock: self._serve_block,
            ServePayload: self._serve_payload,
            ServeRange: self._serve_range,
            EpochBegun: self._epoch_begun,
            PeerFault: self._peer_fault,
        }

    @property
    def is_honest(self) -> bool:
        """True if the node follows the protocol."""
        return True

    @property
    def height(self) -> int:
        """Height of the last delivered block."""
        return self.state.header.height

    @property
    def position(self) -> tuple[int, int]:
        """Epoch and view of the running core."""
        assert self.core is not None, "a node that is down has no position"
        state = self.core.state
        return state.epoch, state.view

    # Start and crash.

    def boot(self) -> None:
        """Start a new process: read the disk, replay the journal, start the core."""
        if self.frozen:
            return
        chain = self.chain
        recovery = self.disk.recover(chain.application.length)
        chain.note(self, f"boot ({recovery.finding}{', rejoins' if recovery.must_rejoin else ''})")
        if recovery.must_rejoin and not self.damaged:
            chain.damage(self)
        self._restore_state()
        self.incarnation += 1
        self.needs_new_key = False
        self.check = DurabilityCheck()
        application = chain.application
        epochs = application.epochs_after(self.state)
        self.signer = self._signer_in(epochs)
        blocks = self.disk.all_blocks()
        certificate = next((block.certificate for block in reversed(blocks) if block.certificate), None)
        anchor = Anchor(self.state.header, certificate, epochs)
        self.core = Core(chain.config, self.signer, application.scheme, anchor)
        chain.recovered(self, recovery.records)
        if self.has_run:
            self.run(Recovered(recovery.records), "recovered")
        self.has_run = True
        self.run(Start(chain.world.rng.getrandbits(63) if recovery.must_rejoin else None), "start")

    def _restore_state(self) -> None:
        """Restore the state after the last stored block."""
        application = self.chain.application
        state = application.genesis
        for block in self.disk.all_blocks():
            after = application.state(block.header.digest)
            assert after is not None, "a stored block was never executed"
            assert block.header.parent_digest == state.header.digest, "the stored blocks do not form a chain"
            state = after
        self.state = state
        self.executed = {state.header.digest: state}

    def _signer_in(self, epochs: tuple[EpochConfig, EpochConfig]) -> Any:
        """Return the signer for this node's validator key.

        `epochs` holds two epochs: the one that contains the next block, and the following epoch. If the node is a
        validator in the first epoch, use its key for that epoch. Otherwise try the second epoch. If the node is a
        validator in neither, use its newest key.
        """
        generations = self.state.registry.generations[self.seat]
        application = self.chain.application
        for known in epochs:
            for generation in range(generations, -1, -1):
                signer = application.signer(self.seat, generation)
                if known.validators.index_of(signer.public_key) is not None:
                    return signer
        return application.signer(self.seat, generations)

    def crash(self) -> None:
        """Stop the process. The simulator may then damage the disk, depending on the options."""
        assert self.core is not None, "only a running node can crash"
        self.core = None
        self.incarnation += 1
        self.restarts += 1
        self.chain.crashed(self)

    # Inputs.

    def receive(self, sender: bytes, message: Message, label: str) -> None:
        """Pass a message to the core."""
        if self.core is not None and not self.frozen:
            self.run(Received(sender, message), label)

    def answer(self, incarnation: int, event: Input, label: str) -> None:
        """Tell the core that a timer fired or the application answered. Drop the event if it predates a restart."""
        if incarnation == self.incarnation and self.core is not None and not self.frozen:
            self.run(event, label)

    def run(self, event: Input, label: str) -> None:
        """Run one step of the core, and carry out its effects."""
        core, chain = self.core, self.chain
        if core is None:
            return
        world = chain.world
        effects = core.step(world.now_ns + self.skew_ns, event)
        try:
            self.carry_out(effects, chain.crash_cut(self, len(effects)))
        except DiskFull:
            chain.note(self, "halts: disk full")
            self.crash()
        chain.stepped(self, core, label, len(effects))

    def carry_out(self, effects: tuple[Effect, ...], cut: int) -> None:
        """Carry out effects in order. Unless `cut` is negative, crash before effect number `cut`."""
        check, handlers = self.check, self._handlers
        for number, effect in enumerate(effects):
            if number == cut:
                self.crash()
                return
            if check.needs_sync(effect):
                self.sync()
            check.before(effect)
            handlers[type(effect)](effect)
        if check.dirty:
            self.sync()
        check.end_of_step()
        if cut >= len(effects):
            self.crash()
        elif self.needs_new_key:
            self._take_new_key()
        elif len(self.disk.entries) > self.chain.options.compact:
            self._compact()

    def sync(self) -> None:
        """Make the journal durable."""
        for entry in self.disk.sync():
            self.chain.synced(self, entry)
        self.check.synced()

    def _compact(self) -> None:
        core = self.core
        assert core is not None, "only a running node writes checkpoints"
        status = core.status
        length = self.chain.application.length
        final = max((status.epoch, status.final_view), newest_final(self.disk.all_blocks(), length))
        self.disk.compact(core.checkpoint(), final)

    def _take_new_key(self) -> None:
        """Restart the core with the node's new key, because a core signs with only one key."""
        self.needs_new_key = False
        self.chain.note(self, "takes its new key")
        self.core = None
        self.boot()

    # Effects.

    def _persist(self, effect: Persist) -> None:
        self.disk.append(effect.record)
        self.chain.oracle.on_record(self, effect.record)

    def _broadcast(self, effect: Broadcast) -> None:
        self.chain.oracle.on_sent(self, effect.message, effect.recipients)
        self.chain.transmit(self, effect.recipients, effect.message)

    def _send(self, effect: Send) -> None:
        self.chain.oracle.on_sent(self, effect.message, (effect.to,))
        self.chain.transmit(self, (effect.to,), effect.message)

    def _send_payload(self, effect: SendPayload) -> None:
        message = Payload(effect.payload)
        self.chain.oracle.on_sent(self, message, effect.recipients)
        self.chain.transmit(self, effect.recipients, message)

    def _set_timer(self, effect: SetTimer) -> None:
        timer = effect.timer
        label = f"timer-{timer.kind.value}:{timer.view}"
        at_ns = effect.at_ns - self.skew_ns
        self.chain.world.at(at_ns, self.answer, self.incarnation, TimerFired(timer), label)

    def _store_payload(self, effect: StorePayload) -> None:
        self._later(self._stored, effect.digest, effect.payload)

    def _stored(self, incarnation: int, digest: bytes, payload: bytes) -> None:
        if incarnation == self.incarnation and not self.frozen:
            self.disk.payloads[digest] = payload
            self.answer(incarnation, PayloadStored(digest), f"stored:{digest[:3].hex()}")

    def _certify(self, effect: Certify) -> None:
        header = effect.header
        assert header.payload_digest in self.disk.payloads, "Certify came before the payload was durable"
        assert header.parent_digest in self.executed, "Certify came before its parent was certified or delivered"
        self._later(self._certified, effect)

    def _certified(self, incarnation: int, effect: Certify) -> None:
        header = effect.header
        if incarnation != self.incarnation:
            return
        parent = self.executed.get(header.parent_digest)
        ok = True
        if parent is not None:
            after = self.chain.application.execute(parent, header, self.disk.payloads[header.payload_digest])
            ok = after is not None
            if after is not None:
                self.executed[header.digest] = after
        verdict = "valid" if ok else "invalid"
        self.answer(incarnation, Certified(header.digest, ok), f"certified:{header.digest[:3].hex()}:{verdict}")

    def _build(self, effect: Build) -> None:
        self._later(self._built, effect)

    def _built(self, incarnation: int, effect: Build) -> None:
        if incarnation != self.incarnation:
            return
        parent = self.executed.get(effect.parent.digest)
        options = self.chain.options
        if parent is None or (options.build_fails and self.chain.world.rng.random() < options.build_fails):
            self.answer(incarnation, BuildFailed(effect.view), f"build-failed:{effect.view}")
            return
        header, payload = self.build(parent, effect)
        self.chain.oracle.see_header(header)
        after = self.chain.application.execute(parent, header, payload)
        if after is not None:
            self.executed[header.digest] = after
        self.answer(incarnation, Built(effect.view, header, payload), f"built:{effect.view}:{header.digest[:3].hex()}")

    def build(self, parent: ChainState, template: Build) -> Any:
        """Build a block on a parent."""
        operations = self.chain.operations_for(self, parent)
        header, payload = self.chain.application.build(parent, template, operations)
        return header, payload

    def _deliver(self, effect: Deliver) -> None:
        header = effect.header
        assert header.parent_digest == self.state.header.digest, "blocks are delivered in order, each once"
        payload = self.disk.payloads[header.payload_digest]
        after = self.executed.get(header.digest) or self.chain.application.execute(self.state, header, payload)
        self.chain.oracle.on_delivered(self, header, effect.certificate, after)
        assert after is not None, "the oracle rejects an invalid final block"
        self.disk.append(StoredBlock(header, effect.certificate))
        self.state = after
        self.executed[header.digest] = after
        if len(self.executed) > 64:
            height = header.height
            self.executed = {key: one for key, one in self.executed.items() if one.header.height >= height}
        self.chain.delivered(self, after)

    def _serve_block(self, effect: ServeBlock) -> None:
        found = [block.header for block in self.disk.all_blocks() if block.header.digest == effect.digest]
        if found:
            self._send(Send(effect.to, Blocks((found[0],), None)))

    def _serve_payload(self, effect: ServePayload) -> None:
        payload = self.disk.payloads.get(effect.digest)
        if payload is not None:
            self._send(Send(effect.to, Payload(payload)))

    def _serve_range(self, effect: ServeRange) -> None:
        blocks = self.disk.all_blocks()[effect.from_height - 1 :][: effect.limit]
        while blocks and blocks[-1].certificate is None:
            blocks.pop()
        if blocks:
            self._send(Send(effect.to, Blocks(tuple(block.header for block in blocks), blocks[-1].certificate)))

    def _epoch_begun(self, effect: EpochBegun) -> None:
        self.chain.oracle.on_epoch(self, effect.epoch)
        self._begin_epoch()

    def _begin_epoch(self) -> None:
        epochs = self.chain.application.epochs_after(self.state)
        if self._signer_in(epochs).public_key != self.signer.public_key:
            self.needs_new_key = True
        self._later(self._epoch_known, epochs[1])

    def _epoch_known(self, incarnation: int, known: EpochConfig) -> None:
        self.answer(incarnation, EpochKnown(known), f"epoch-known:{known.epoch}")

    def _peer_fault(self, effect: PeerFault) -> None:
        self.chain.oracle.on_fault(self, effect)

    def _later(self, handler: Callable[..., None], *arguments: object) -> None:
        """Call the handler after a delay that simulates the work of the disk or the application."""
        delay_ns = self.chain.application_delay_ns()
        self.chain.world.after(delay_ns, handler, self.incarnation, *arguments)

    # Events that the host reports.

    def connected(self, peer: bytes) -> None:
        """Report that a peer is reachable again."""
        if self.core is not None and not self.frozen:
            self.run(PeerConnected(peer), "connected")

    def work(self, waiting: bool) -> None:
        """Report whether transactions are waiting."""
        if self.core is not None and not self.frozen:
            self.run(WorkWaiting(waiting), f"work:{waiting}")

    def is_recovered(self) -> bool:
        """Return whether a damaged node has caught up and may vote again, both in this epoch and in the next."""
        core = self.core
        if core is None or not core.status.may_vote or self.height < self.recover_height:
            return False
        return core.state.rejoin_nonce is None or not core.state.rejoin_next_epoch_too
