"""Byzantine nodes: each runs the honest core on the real traffic, but alters, withholds and adds messages.

These nodes share the messages that they receive (`Cabal`), but each node signs only with its own key. A node's styles
are the ways in which it misbehaves. The styles are drawn from the seed. A silent node never sends anything. With any
other style, a node misbehaves only now and then, at random.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from coordinator.consensus import messages
from coordinator.consensus.certificate import Certificate
from coordinator.consensus.core.propose import digest_at
from coordinator.consensus.effects import (
    Broadcast,
    Build,
    Deliver,
    EpochBegun,
    PeerFault,
    Persist,
    Send,
    SendPayload,
)
from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import Header
from coordinator.consensus.messages import Blocks, GetPayload, Message, Payload, Proposal, Vote, Want
from coordinator.consensus.signing import VoteKind, vote_bytes
from gridaccord.fault_injection.application import ChainState
from gridaccord.fault_injection.disk import StoredBlock
from gridaccord.fault_injection.node import Node, NodeChain
from gridaccord.fault_injection.options import DELTA_NS, Style

_REMEMBERED_VIEWS = 64
_REMEMBERED_MESSAGES = 64
_FLOOD = 150
_ZERO = bytes(32)
Value = tuple[int, bytes]


class Cabal:
    """The shared memory of a chain's Byzantine nodes: recent messages, and the blocks seen in recent views.

    A block is identified by its `Value`: the view of its parent, and its own digest.
    """

    def __init__(self) -> None:
        self.values: dict[tuple[int, int], dict[Value, None]] = {}
        self.recent: list[Message] = []

    def see(self, message: Message) -> tuple[int, int, Value] | None:
        """Remember a message. Return its epoch, view and value if the value is new."""
        self.recent.append(message)
        if len(self.recent) > _REMEMBERED_MESSAGES:
            del self.recent[0]
        if not isinstance(message, Proposal | Vote) or message.value == (0, _ZERO):
            return None
        key = (message.epoch, message.view)
        values = self.values.setdefault(key, {})
        if len(self.values) > _REMEMBERED_VIEWS:
            del self.values[next(iter(self.values))]
        if message.value in values:
            return None
        values[message.value] = None
        return (*key, message.value)


class UnwatchedNode(Node):
    """A node that follows the protocol but counts as Byzantine. The simulator's checker (the oracle) ignores it."""

    @property
    def is_honest(self) -> bool:
        """False, so that the oracle does not check this node."""
        return False

    def _persist(self, effect: Persist) -> None:
        self.disk.append(effect.record)

    def _peer_fault(self, effect: PeerFault) -> None:
        """Ignore a peer's misbehaviour: Byzantine nodes accuse nobody."""

    def _deliver(self, effect: Deliver) -> None:
        header = effect.header
        payload = self.disk.payloads[header.payload_digest]
        after = self.executed.get(header.digest) or self.chain.application.execute(self.state, header, payload)
        assert after is not None, "a final block is valid"
        self.disk.append(StoredBlock(header, effect.certificate))
        self.state = after
        self.executed[header.digest] = after

    def _epoch_begun(self, effect: EpochBegun) -> None:
        self._begin_epoch()

    def _broadcast(self, effect: Broadcast) -> None:
        self.chain.transmit(self, effect.recipients, effect.message)

    def _send(self, effect: Send) -> None:
        self.chain.transmit(self, (effect.to,), effect.message)

    def _send_payload(self, effect: SendPayload) -> None:
        self.chain.transmit(self, effect.recipients, Payload(effect.payload))


class ByzantineNode(UnwatchedNode):
    """A node that breaks the protocol in the ways that its styles describe."""

    def __init__(self, chain: NodeChain, number: int, styles: tuple[Style, ...], cabal: Cabal) -> None:
        super().__init__(chain, number)
        self._styles = styles
        self._cabal = cabal

    def _does(self, style: Style) -> bool:
        return style in self._styles and self.chain.world.rng.random() < 0.5

    def receive(self, sender: bytes, message: Message, label: str) -> None:
        """Pass a message to the core. If the message mentions a block not seen before, the node may attack."""
        seen = self._cabal.see(message)
        super().receive(sender, message, label)
        if seen is None or self.core is None or self.frozen:
            return
        if self._does(Style.AMPLIFY):
            self._vote_for_everything(*seen)
        if isinstance(message, Proposal) and self._does(Style.USURP):
            for rival in self._rival(message):
                self._release(self._peers(), rival)

    def build(self, parent: ChainState, template: Build) -> Any:
        """Build a block, which may be invalid."""
        if self._does(Style.INVALID):
            return self.chain.application.build_invalid(parent, template)
        return super().build(parent, template)

    # Outgoing messages.

    def _broadcast(self, effect: Broadcast) -> None:
        self._twist(effect.recipients, effect.message)

    def _send(self, effect: Send) -> None:
        self._twist((effect.to,), effect.message)

    def _send_payload(self, effect: SendPayload) -> None:
        if not self._does(Style.WITHHOLD):
            self._twist(effect.recipients, Payload(effect.payload))

    def _twist(self, recipients: tuple[bytes, ...], message: Message) -> None:
        if Style.SILENT in self._styles:
            return
        rng = self.chain.world.rng
        if self._does(Style.MINORITY):
            recipients = tuple(rng.sample(recipients, min(len(recipients), self.chain.options.max_faulty)))
        extra_ns = int(rng.random() * 8 * DELTA_NS) if self._does(Style.LATE) else 0
        if isinstance(message, Proposal):
            self._propose(recipients, message, extra_ns)
            return
        if isinstance(message, Vote) and self._does(Style.AMPLIFY):
            self._vote_for_everything(message.epoch, message.view, message.value)
        if self._does(Style.WITHHOLD) and not isinstance(message, Vote):
            return
        self._release(recipients, message, extra_ns)
        if self._does(Style.REPLAY) and self._cabal.recent:
            self._release(recipients, rng.choice(self._cabal.recent), extra_ns)
        if self._does(Style.GARBAGE):
            self._release(recipients, self._garbage(message), extra_ns)
        if self._does(Style.FLOOD) and rng.random() < 0.1:
            self._flood(recipients)

    def _release(self, recipients: tuple[bytes, ...], message: Message | None, extra_ns: int = 0) -> None:
        if message is not None:
            self.chain.transmit(self, recipients, message, extra_ns)

    def _sign(self, kind: VoteKind, epoch: int, view: int, value: Value) -> bytes:
        return self.signer.sign(vote_bytes(kind, self.chain.application.chain_id, epoch, view, *value))

    def _vote_for_everything(self, epoch: int, view: int, value: Value) -> None:
        """Cast every kind of vote for every block seen in a view. Send each vote to a random subset of the peers."""
        rng = self.chain.world.rng
        values = list(self._cabal.values.get((epoch, view), {value: None}))
        votes = [
            Vote(kind, epoch, view, *voted, self._sign(kind, epoch, view, voted))
            for voted in values
            for kind in (VoteKind.NOTARIZE, VoteKind.FINALIZE)
            if voted != (0, _ZERO)
        ]
        nullify = (0, _ZERO)
        votes.append(Vote(VoteKind.NULLIFY, epoch, view, *nullify, self._sign(VoteKind.NULLIFY, epoch, view, nullify)))
        for vote in votes:
            chosen = tuple(peer for peer in self._peers() if rng.random() < 0.7)
            self._release(chosen, vote)

    def _propose(self, recipients: tuple[bytes, ...], proposal: Proposal, extra_ns: int) -> None:
        """Send the core's proposal to all, or different proposals to different peers."""
        rng = self.chain.world.rng
        others: list[Proposal] = []
        if self._does(Style.STALE):
            others += self._on_older_parent(proposal)
        if self._does(Style.EQUIVOCATE):
            others += self._rival(proposal)
        if not others:
            self._release(recipients, proposal, extra_ns)
            return
        for recipient in recipients:
            choice = rng.choice((proposal, *others))
            self._release((recipient,), choice, extra_ns)
            if rng.random() < 0.3:
                self._release((recipient,), rng.choice((proposal, *others)), extra_ns)

    def _rival(self, proposal: Proposal) -> list[Proposal]:
        """Return a rival proposal: a different block on the same parent. The list is empty if none can be built.

        No rival is built if the leader is only proposing the epoch's last block again (consensus rule R12).
        """
        parent = self.chain.application.state(proposal.header.parent_digest)
        if self.core is None or parent is None:
            return []
        if digest_at(self.core.state, proposal.parent_view) == proposal.header.digest:
            return []
        return self._on(parent, proposal, proposal.parent_view, b"rival")

    def _on_older_parent(self, proposal: Proposal) -> list[Proposal]:
        """Return a proposal that builds on an older block, as if the views after that block had been skipped."""
        core = self.core
        if core is None:
            return []
        state = core.state
        older = [(view, state.rounds[view].notarization) for view in sorted(state.rounds) if view < proposal.view]
        found: list[tuple[int, bytes]] = [(view, one.digest) for view, one in older if one is not None]
        if state.final_digest is not None:
            found.append((state.final_view, state.final_digest))
        if not found:
            return []
        view, digest = self.chain.world.rng.choice(found)
        parent = self.chain.application.state(digest)
        return [] if parent is None else self._on(parent, proposal, view, b"stale")

    def _on(self, parent: ChainState, proposal: Proposal, parent_view: int, note: bytes) -> list[Proposal]:
        length = self.chain.application.length
        epoch = proposal.epoch
        if parent.header.height // length != epoch:
            return []
        current, _ = self.chain.application.epochs_after(parent)
        time_ms = max(parent.header.time_ms + 1, proposal.header.time_ms)
        if self.chain.world.rng.random() < 0.2:
            time_ms = parent.header.time_ms
        template = Build(
            proposal.view,
            parent.header,
            proposal.header.version,
            epoch,
            parent.header.height + 1,
            time_ms,
            current.validators.root,
        )
        operations = (note,) if self.chain.operations is None else self.chain.operations(self, parent)[1:]
        header, payload = self.chain.application.build(parent, template, operations)
        if header.digest == proposal.header.digest:
            return []
        self._keep(parent, header, payload)
        signature = self._sign(VoteKind.NOTARIZE, epoch, proposal.view, (parent_view, header.digest))
        return [replace(proposal, parent_view=parent_view, header=header, signature=signature)]

    def _keep(self, parent: ChainState, header: Header, payload: bytes) -> None:
        """Execute and store this node's own block, and send its payload to all peers."""
        after = self.chain.application.execute(parent, header, payload)
        if after is not None:
            self.executed[header.digest] = after
        self.disk.payloads[header.payload_digest] = payload
        self._release(self._peers(), Payload(payload))

    def _peers(self) -> tuple[bytes, ...]:
        return tuple(node.signer.public_key for node in self.chain.nodes if node is not self)

    def _flood(self, recipients: tuple[bytes, ...]) -> None:
        """Flood the recipients with requests and with votes for views far ahead."""
        if self.core is None:
            return
        epoch, view = self.position
        for number in range(_FLOOD):
            self._release(recipients, Want(epoch, max(1, view - 1)))
            self._release(recipients, GetPayload(self.state.header.payload_digest))
            value = (view + number, self.state.header.digest)
            signature = self._sign(VoteKind.NOTARIZE, epoch, view + number + 1, value)
            self._release(recipients, Vote(VoteKind.NOTARIZE, epoch, view + number + 1, *value, signature))

    def _garbage(self, message: Message) -> Message | None:
        """Return a damaged copy of a message, or None if nobody could decode it.

        The copy has one defect: missing headers, a missing signer, a wrong signature, a wrong epoch, or a changed byte.
        """
        rng = self.chain.world.rng
        choice = rng.randrange(5)
        if isinstance(message, Blocks) and len(message.headers) > 2:
            return replace(message, headers=message.headers[1:-2] + message.headers[-1:])
        if choice == 0 and isinstance(message, Vote):
            return replace(message, signature=bytes(64))
        if choice == 1 and isinstance(message, Certificate):
            return replace(message, signers=message.signers[1:], signatures=message.signatures[1:])
        if choice == 2 and isinstance(message, Certificate):
            return replace(message, signatures=(bytes(64), *message.signatures[1:]))
        if choice == 3 and isinstance(message, Vote | Certificate):
            return replace(message, epoch=message.epoch + rng.choice((-1, 1)) if message.epoch else 1)
        return _mangled(messages.encode(message), rng.randrange(1 << 30))


def _mangled(data: bytes, draw: int) -> Message | None:
    """Change one byte of an encoded message. Return the result, or None if it does not decode."""
    changed = bytearray(data)
    changed[draw % len(changed)] ^= 1 + draw % 255
    try:
        return messages.decode(bytes(changed))
    except DecodeError, ValueError:
        return None
