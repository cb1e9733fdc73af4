"""Simulates several chains for one seed: a hub, its regions, and escrow between them. Each chain has its own faults.

The hub has one validator per region, but at least four. Owners pay each other across regions, and nettings settle whole
intervals. Some regions do not agree to a netting. Some owners spend their money before a payment locks it.

Whenever a final block changes the state, the simulator checks all chains. Their latest final states must satisfy the
invariants I1 to I9 and the deadlines of I10 (`invariants.py`). Once the network heals (the random faults end), all
settlements must finish within `settle_bound_ns`. At the end, every chain is replayed from genesis.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Callable
from dataclasses import replace

from coordinator.escrow.protocol.books import HubParameters, RegionEntry
from coordinator.escrow.protocol.errors import InvariantViolated
from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.escrow.protocol.types import NEUTRAL, Authorisation, Kind, Leg, Open, authorisation_bytes, seal
from gridaccord.fault_injection.application import ChainState, decode_operations
from gridaccord.fault_injection.chain import Chain
from gridaccord.fault_injection.errors import LivenessFailure
from gridaccord.fault_injection.node import Node
from gridaccord.fault_injection.options import DELTA_NS, Fault, Options, draw
from gridaccord.fault_injection.payments.books import (
    ASSET,
    EXPECT,
    NETTING,
    OPEN,
    OWNER,
    SHOP,
    SPEND,
    HubLedger,
    LightClientState,
    Netting,
    RegionLedger,
    owner_signature,
    owner_signed,
)
from gridaccord.fault_injection.payments.invariants import (
    HubObservation,
    Observation,
    RegionObservation,
    check,
    check_settled,
)
from gridaccord.fault_injection.payments.memory import HubMemory, RegionMemory
from gridaccord.fault_injection.payments.relay import Mempools, Relay, Source
from gridaccord.fault_injection.simulation import (
    HEIGHTS_AFTER,
    Outcome,
    bound_ns,
    describe_stuck,
    failure_of,
    make_chain,
    outcome_of,
    replay,
)
from gridaccord.fault_injection.trace import Trace
from gridaccord.fault_injection.world import World

SAFETY_DELTAS = 150
SAFETY_EVENTS_PER_CHAIN = 4_000
WINDOW_MIN, WINDOW_MAX, NETTING_WINDOW = 2, 30, 8
_LIMIT = 80
_OWNED, _NEUTRAL = 100, 300
_HEARTBEAT_NS = 4 * DELTA_NS


def options_of(name: str, seed: int, faults: tuple[Fault, ...], validators: int) -> Options:
    """Draw the settings of one chain. An idle leader proposes an empty block after `_HEARTBEAT_NS`."""
    options = draw(random.Random(f"options {name} {seed}"), faults, validators)
    length = (10, 30, 1000)[options.epoch_length % 3]
    return replace(options, epoch_length=length, heartbeat_ns=_HEARTBEAT_NS, minimum_interval_ns=0, spares=0)


class Interchain:
    """A run of one seed."""

    def __init__(
        self,
        seed: int,
        regions: int,
        validators: int,
        faults: tuple[Fault, ...],
        sink: Callable[[str], None] | None = None,
    ) -> None:
        self.seed = seed
        self.world = World(random.Random(f"interchain {seed}"), Trace(sink))
        self.names = tuple(f"R{number:02d}" for number in range(1, regions + 1))
        sizes = {"hub": max(4, regions)} | dict.fromkeys(self.names, validators)
        options = {name: options_of(name, seed, faults, size) for name, size in sizes.items()}
        if sink is not None:
            for name, chosen in options.items():
                sink(f"# seed {seed} {name} {chosen.line()}")
        self.chains = {name: make_chain(self.world, name, options[name], seed) for name in sizes}
        self.hub = self.chains["hub"]
        self.regions = [self.chains[name] for name in self.names]
        self._give_books()
        self.supply = {ASSET: regions * (_LIMIT + _OWNED + _NEUTRAL)}
        self.pools = {name: Mempools(chain) for name, chain in self.chains.items()}
        self.sources = {name: Source(chain) for name, chain in self.chains.items()}
        self.relays = [
            Relay(self.world, self.sources[source], self.chains[target], self.pools[target], name)
            for name in self.names
            for source, target in (("hub", name), (name, "hub"))
        ]
        for chain in self.chains.values():
            chain.on_delivered = self._delivered
        self._heights = dict.fromkeys(self.chains, 0)
        self._healed_ns = 0
        self._done_ns = 0
        self._nonces = 0
        self.checks = 0

    def _give_books(self) -> None:
        """Set the state at genesis. The hub knows the initial validators of each region, and vice versa."""

        def follower(chain: Chain) -> LightClientState:
            first, second = chain.application.epochs_after(chain.application.genesis)
            assert first.epoch == 0, "light clients begin at genesis"
            assert second.epoch == 1, "a light client learns the second epoch from a boundary"
            return LightClientState(chain.application.length, (first.validators,))

        hub_id = self.hub.application.chain_id
        followers = tuple((chain.name, follower(chain)) for chain in self.regions)
        for chain in self.regions:
            books = RegionMemory(
                chain.name, hub_id, {(OWNER, ASSET): _OWNED, (SHOP, ASSET): 0, (NEUTRAL, ASSET): _NEUTRAL}
            )
            books = replace(books, signed=owner_signed)
            chain.set_genesis_books(
                RegionLedger(RegionObservation(books), follower(self.hub), chain.application.scheme)
            )
        hub_books = HubMemory(
            hub_id,
            HubParameters(WINDOW_MIN, WINDOW_MAX, NETTING_WINDOW),
            {chain.name: RegionEntry(chain.name, chain.application.chain_id, 0) for chain in self.regions},
            limits={(name, ASSET): _LIMIT for name in self.names},
            accounts={(collateral_account(name).decode(), ASSET): _LIMIT for name in self.names},
        )
        self.hub.set_genesis_books(HubLedger(HubObservation(hub_books, 0), followers, self.hub.application.scheme))

    # The run.

    def run(self) -> Outcome:
        """Run with faults, then heal the network and let all settlements end. A failure is returned, not raised."""
        failure = failure_of(self._phases)
        options = " | ".join(f"{name} {chain.options.line()}" for name, chain in self.chains.items())
        outcome = outcome_of(self.seed, [*self.chains.values()], options, self._done_ns - self._healed_ns, *failure)
        books = self.hub.oracle.states[-1].books
        return replace(outcome, settlements=len(books.observed.decided) if isinstance(books, HubLedger) else 0)

    def _phases(self) -> None:
        for chain in self.chains.values():
            chain.start()
        for relay in self.relays:
            relay.start()
        self.world.after(3 * DELTA_NS, self._work)
        self._safety_phase()
        self._liveness_phase()
        for chain in self.chains.values():
            replay(chain)

    def _safety_phase(self) -> None:
        world, most = self.world, SAFETY_EVENTS_PER_CHAIN * len(self.chains)
        world.run(SAFETY_DELTAS * DELTA_NS, lambda: world.events >= most)

    def _liveness_phase(self) -> None:
        self._healed_ns = self.world.now_ns
        awake = {name: chain.heal() for name, chain in self.chains.items()}
        targets = {name: len(chain.oracle.finalized) - 1 + HEIGHTS_AFTER for name, chain in self.chains.items()}
        for relay in self.relays:
            relay.healed = True
        deadline_ns = self.world.now_ns + self.settle_bound_ns()

        def behind() -> list[Node]:
            return [
                node
                for name, chain in self.chains.items()
                for node in chain.seated(awake[name])
                if node.height < targets[name]
            ]

        while self.world.now_ns < deadline_ns and (behind() or self._unsettled()):
            self.world.run(self.world.now_ns + 2 * DELTA_NS, lambda: False)
        left = behind()
        if left:
            raise LivenessFailure(f"{left[0].chain.name}: {describe_stuck(left, targets[left[0].chain.name])}")
        unsettled = self._unsettled()
        if unsettled:
            raise LivenessFailure(unsettled)
        self._done_ns = self.world.now_ns

    def settle_bound_ns(self) -> int:
        """Return how long all settlements may take after healing, in ns (I10).

        First, each chain may need up to its own `bound_ns` to recover. Then every settlement must be decided by its
        deadline and applied. Along the way, a netting may be retried once per region. The bound assumes the worst case
        for each hub block: every stopped validator becomes leader and times out before a running one proposes.
        """
        blocks = WINDOW_MAX + (len(self.regions) + 1) * NETTING_WINDOW + 20
        each_ns = (self.hub.options.max_faulty + 1) * (_HEARTBEAT_NS + 4 * DELTA_NS)
        return max(bound_ns(chain.options) for chain in self.chains.values()) + blocks * each_ns

    def _unsettled(self) -> str | None:
        """Return the reason why a settlement has not ended yet, or None if all have."""
        for pools in self.pools.values():
            pools.drop_useless()
        try:
            check_settled(self.observation())
        except InvariantViolated as error:
            return str(error)
        return None

    def observation(self) -> Observation:
        """Return the newest final state of all chains, and the state of every honest hub node."""
        hubs = [self.hub.oracle.states[-1], *(node.state for node in self.hub.honest)]
        ledgers = [state.books for state in hubs]
        observed = tuple(ledger.observed for ledger in ledgers if isinstance(ledger, HubLedger))
        regions = [chain.oracle.states[-1].books for chain in self.regions]
        return Observation(
            observed, tuple(one.observed for one in regions if isinstance(one, RegionLedger)), self.supply
        )

    def _delivered(self, node: Node, state: ChainState) -> None:
        """Handle a block that a node delivered.

        If no other node has delivered this block yet, tell the relays and check the invariants.
        """
        chain, height = node.chain, state.header.height
        payload = node.disk.payloads[state.header.payload_digest]
        self.pools[chain.name].forget(node, decode_operations(payload))
        if height <= self._heights[chain.name]:
            return
        self._heights[chain.name] = height
        source = self.sources[chain.name]
        source.on_new_block(state)
        for relay in self.relays:
            if relay.source is source:
                relay.on_new_block(state)
            if relay.target is chain:
                relay.on_included(payload)
        before = chain.oracle.states[-2].books
        if before.root() != state.books.root() or chain is self.hub:
            self.checks += 1
            check(self.observation())

    # Payments, nettings and local spending.

    def _work(self) -> None:
        """Submit a random operation: a payment, a netting, or a SPEND. Repeat until the network heals."""
        if self.hub.healed:
            return
        rng = self.world.rng
        choice = rng.random()
        if choice < 0.4:
            self._pay()
        elif choice < 0.6:
            self._net()
        else:
            chain = rng.choice(self.regions)
            self._submit(chain, SPEND + rng.randint(1, 60).to_bytes(2, "big") + self._nonce())
        self.world.after(int((1 + 8 * rng.random()) * DELTA_NS), self._work)

    def _nonce(self) -> bytes:
        self._nonces += 1
        return hashlib.sha256(f"{self.seed} {self._nonces}".encode()).digest()

    def _submit(self, chain: Chain, operation: bytes) -> None:
        for node in chain.nodes:
            if self.world.rng.random() < 0.7:
                self.pools[chain.name].submit(node.number, operation)

    def _legs(self, account: bytes, least: int) -> tuple[Leg, ...]:
        rng = self.world.rng
        names = sorted(rng.sample(self.names, rng.randint(min(least, len(self.names)), min(4, len(self.names)))))
        amounts = [rng.choice((-1, 1)) * rng.randint(1, 40) for _ in names[1:]]
        legs = [Leg(name, account, ASSET, amount) for name, amount in zip(names[1:], amounts, strict=True)]
        rest = -sum(amounts)
        return tuple(sorted([*legs, Leg(names[0], account, ASSET, rest)] if rest else legs))

    def _pay(self) -> None:
        """Submit a payment. Most payers sign it correctly."""
        rng = self.world.rng
        legs = self._legs(OWNER, 2)
        deadline = len(self.hub.oracle.finalized) + rng.randint(WINDOW_MIN, WINDOW_MAX + 2)
        content = Open(self.hub.application.chain_id, self._nonce(), Kind.PAYMENT, deadline, legs)
        message = authorisation_bytes(seal(content).body_digest)
        signatures = tuple(
            Authorisation(leg.region, OWNER, owner_signature(OWNER, message) if rng.random() < 0.95 else bytes(64))
            for leg in legs
            if leg.amount < 0
        )
        self._submit(self.hub, OPEN + seal(replace(content, authorisations=signatures)).encoded)

    def _net(self) -> None:
        """Submit a netting. Tell most regions which amount to expect (EXPECT), so that they accept the netting."""
        nonce, legs = self._nonce(), self._legs(NEUTRAL, 2)
        for leg in legs:
            if self.world.rng.random() < 0.85:
                self._submit(self.chains[leg.region], EXPECT + Netting(nonce, (leg,)).encode())
        self._submit(self.hub, NETTING + Netting(nonce, legs).encode())


def run_interchain_seed(
    seed: int,
    regions: int,
    validators: int,
    faults: tuple[Fault, ...],
    sink: Callable[[str], None] | None = None,
) -> Outcome:
    """Simulate a hub and its regions with one seed."""
    return Interchain(seed, regions, validators, faults, sink).run()
