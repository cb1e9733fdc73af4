"""Mempools and relays. A relay proves one chain's final events and epoch changes to another chain.

A relay knows the final blocks of its source chain. The relay keeps resending each event until the target chain has
included the event. Before the network heals, a proof may arrive late, out of order, twice, at only some nodes, or not
at all. After healing, each proof reaches all nodes within one network delay (DELTA_NS).
"""

from __future__ import annotations

from coordinator.consensus.certificate import Certificate
from coordinator.escrow.protocol.types import Closed, Decided, Opened, decode_event
from coordinator.ledger.formats.history import MemoryNodes, prove_leaf
from coordinator.ledger.machine.boundary import Boundary
from coordinator.ledger.proofs.proofs import EventProof
from gridaccord.fault_injection.application import ChainState, Operations, decode_operations, receipts
from gridaccord.fault_injection.chain import Chain
from gridaccord.fault_injection.node import Node
from gridaccord.fault_injection.options import DELTA_NS
from gridaccord.fault_injection.payments.books import (
    BOUNDARY,
    PROOF,
    HubLedger,
    LightClientState,
    RegionLedger,
    try_operation,
)
from gridaccord.fault_injection.world import World

_ITEMS_PER_BLOCK = 8
_POOL = 64
_LOSS = 0.3
_LATEST_DELTAS = 15


class Mempools:
    """The mempool of each node of one chain: the operations that are not in a final block yet."""

    def __init__(self, chain: Chain) -> None:
        self._chain = chain
        self._pools: list[dict[bytes, None]] = [{} for _ in chain.nodes]
        chain.operations = self.choose

    def submit(self, number: int, operation: bytes) -> None:
        """Add an operation to the mempool of a node."""
        pool = self._pools[number]
        if not pool:
            self._chain.world.after(0, self._report_work, number)
        pool[operation] = None
        if len(pool) > _POOL:
            del pool[next(iter(pool))]

    def _report_work(self, number: int) -> None:
        self._chain.nodes[number].work(bool(self._pools[number]))

    def choose(self, node: Node, parent: ChainState) -> Operations:
        """Return the operations for a leader's block. A few of them may have no effect."""
        ledger = parent.books
        assert isinstance(ledger, HubLedger | RegionLedger), "relays connect only chains with escrow"
        chosen: list[bytes] = []
        height = parent.header.height + 1
        for operation in self._pools[node.number]:
            after = try_operation(ledger, operation, height)
            if after is ledger and self._chain.world.rng.random() > 0.05:
                continue
            ledger = after
            chosen.append(operation)
            if len(chosen) == _ITEMS_PER_BLOCK:
                break
        return tuple(chosen)

    def forget(self, node: Node, taken: Operations) -> None:
        """Remove the operations of a block that a node delivered."""
        pool = self._pools[node.number]
        if not pool:
            return
        for operation in taken:
            pool.pop(operation, None)
        if not pool:
            self._chain.world.after(0, self._report_work, node.number)

    def drop_useless(self) -> None:
        """Remove operations that have no effect now. If one matters later, a relay sends it again."""
        for node in self._chain.nodes:
            pool, ledger = self._pools[node.number], node.state.books
            assert isinstance(ledger, HubLedger | RegionLedger), "relays connect only chains with escrow"
            for operation in list(pool):
                if try_operation(ledger, operation, node.height + 1) is ledger:
                    del pool[operation]


class Source:
    """The finalized history of a chain, and proofs from it."""

    def __init__(self, chain: Chain) -> None:
        self.chain = chain
        self._history = MemoryNodes()
        self._history.append(chain.application.genesis.header.digest)

    def on_new_block(self, state: ChainState) -> None:
        """Add a final block to the history."""
        self._history.append(state.header.digest)

    def proof(self, height: int, place: int, known_epoch: int, newest: bool) -> bytes | None:
        """Return the proof of an event, or None if there is none yet.

        The proof's certificate comes from an epoch that the target chain's light client already knows.
        """
        oracle = self.chain.oracle
        usable: list[tuple[int, Certificate]] = []
        for certified_height in range(len(oracle.finalized) - 1, height - 1, -1):
            certificate = oracle.finalizations.get(certified_height)
            if certificate is not None and known_epoch - 1 <= certificate.epoch <= known_epoch:
                usable.append((certified_height, certificate))
                if newest or len(usable) == 4:
                    break
        if not usable:
            return None
        certified_height, certificate = usable[0] if newest else self.chain.world.rng.choice(usable)
        header, certified = oracle.finalized[height], oracle.finalized[certified_height]
        leaves = receipts(header.chain_id, height, oracle.states[height].events)
        history = self._history.tree.prove_inclusion(height, certified_height) if height < certified_height else ()
        inclusion = prove_leaf(leaves, place)
        return EventProof(certificate, certified, history, header, leaves[place], inclusion, len(leaves), 0).encode()

    def boundary(self, epoch: int) -> bytes | None:
        """Return the proof that moves a light client to the next epoch, or None while the epoch lasts."""
        application, oracle = self.chain.application, self.chain.oracle
        height = (epoch + 1) * application.length
        certificate = oracle.finalizations.get(height)
        if height >= len(oracle.finalized) or certificate is None:
            return None
        keys = oracle.members(epoch + 1).keys
        return Boundary(oracle.finalized[height], certificate, keys).encode()


class Relay:
    """Carries one chain's final events and epoch changes to another chain."""

    def __init__(self, world: World, source: Source, target: Chain, pools: Mempools, name: str) -> None:
        self._world = world
        self.source = source
        self.target = target
        self._pools = pools
        self._name = name
        """The region's name, as the hub knows it."""
        self._waiting: dict[tuple[int, int], None] = {}
        self._offered: dict[bytes, tuple[int, int]] = {}
        self.healed = False

    def start(self) -> None:
        """Start sending events to the target chain, and keep doing so until the run ends."""
        self._world.after(2 * DELTA_NS, self._round)

    def on_new_block(self, state: ChainState) -> None:
        """Queue the events of a block that the source finalized."""
        for place, event in enumerate(state.events):
            if self._concerns(event):
                self._waiting[state.header.height, place] = None

    def _concerns(self, event: bytes) -> bool:
        decoded = decode_event(event)
        if isinstance(decoded, Opened):
            return self._name in decoded.opening.open.participants
        if isinstance(decoded, Decided):
            return self._name in decoded.participants
        return isinstance(decoded, Closed) or self.target.name == "hub"

    def on_included(self, payload: bytes) -> None:
        """Stop resending events once the target chain has included them in a final block."""
        for operation in decode_operations(payload):
            key = self._offered.get(operation)
            if key is not None:
                self._waiting.pop(key, None)

    def _round(self) -> None:
        follower = self._follower()
        boundary = self.source.boundary(follower.epoch)
        if boundary is not None:
            self._offer(BOUNDARY + boundary)
        rng = self._world.rng
        keys = list(self._waiting)
        rng.shuffle(keys)
        for key in keys[:16]:
            proof = self.source.proof(*key, follower.epoch, self.healed)
            if proof is not None:
                self._offered[PROOF + proof] = key
                self._offer(PROOF + proof)
        pause = 1.0 if self.healed else 1 + 6 * rng.random()
        self._world.after(int(pause * DELTA_NS), self._round)

    def _follower(self) -> LightClientState:
        books = self.target.oracle.states[-1].books
        if isinstance(books, HubLedger):
            return books.follower(self._name)
        assert isinstance(books, RegionLedger), "a chain is the hub or a region"
        return books.hub

    def _offer(self, operation: bytes) -> None:
        rng = self._world.rng
        for node in self.target.nodes:
            if self.healed:
                self._world.after(int(rng.random() * DELTA_NS), self._pools.submit, node.number, operation)
                continue
            while rng.random() > _LOSS:
                delay_ns = int(rng.random() * _LATEST_DELTAS * DELTA_NS)
                self._world.after(delay_ns, self._pools.submit, node.number, operation)
                if rng.random() < 0.7:
                    break
