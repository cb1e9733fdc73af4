"""Simulates a single chain for one seed: a safety phase with faults, then a liveness phase without them.

The unit of time is DELTA_NS, the assumed network delay.

Safety phase: the options select which faults occur. The phase ends after SAFETY_DELTAS time units or SAFETY_EVENTS
events, whichever comes first.

Liveness phase: the network heals, which ends the random faults. Let f be the largest number of faulty nodes that the
chain tolerates. If the option `core_only` is set, f nodes stop for good. Byzantine nodes and nodes with a damaged disk
are the first to be chosen. All other nodes keep running, and messages between them arrive within one DELTA_NS. Without
`core_only`, every honest node runs and Byzantine nodes keep attacking.

Let h be the greatest height of any honest node when the network heals. Every running honest validator must reach height
h + HEIGHTS_AFTER within `bound_ns`. The run then continues until it has lasted RUN_DELTAS time units or RUN_EVENTS
events.

`bound_ns` is the sum of three parts. Here, `pause` is the longest time that a leader waits before it proposes. Each
node bases its timeouts on its own estimate of the network delay. The estimate starts at the constant `delta` (DELTA_NS)
and can grow to `cap` (`delta_cap_ns`).

- (f + 3) * (pause + 7 * cap) to recover. When the network heals, the estimate may have grown to cap. A failed view
  then takes pause + 3 * cap to time out, and 4 * cap more to repeat a lost vote. Up to f + 1 leaders in a row may be
  silent, and the bound allows two more views.
- (f + 2) * (pause + 7 * delta) for each of the HEIGHTS_AFTER blocks. This part uses delta instead of cap, because the
  first final block resets the timeouts.
- pause + 26 * delta to replace lost messages. A stalled node resends everything after pause + 10 * delta. Two requests
  for missing data take up to 8 * delta each.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, replace

from gridaccord.fault_injection.byzantine import ByzantineNode, Cabal
from gridaccord.fault_injection.chain import Chain
from gridaccord.fault_injection.errors import LivenessFailure, SafetyFailure
from gridaccord.fault_injection.node import Node
from gridaccord.fault_injection.options import DELTA_NS, Fault, Options, draw
from gridaccord.fault_injection.trace import Trace
from gridaccord.fault_injection.world import World

SAFETY_DELTAS = 250
SAFETY_EVENTS = 8_000
RUN_DELTAS = 400
RUN_EVENTS = 10_000
HEIGHTS_AFTER = 5
_REAL_SIGNATURES_EVERY = 50


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one seed. `failure` is None, or one line with seed, time, last event and reason."""

    seed: int
    events: int
    finalized: int
    crashes: int
    epochs: int
    healed_deltas: float
    """The time from healing until the run met the goal of the liveness phase, in units of DELTA_NS."""
    trace_hash: str
    options: str
    failure_kind: str | None = None
    failure: str | None = None
    settlements: int = 0

    def line(self) -> str:
        """Return the result in one line."""
        result = "ok" if self.failure is None else f"{self.failure_kind}: {self.failure}"
        settled = f" settlements={self.settlements}" if self.settlements else ""
        return (
            f"seed={self.seed} events={self.events} finalized={self.finalized}{settled} epochs={self.epochs} "
            f"crashes={self.crashes} healed={self.healed_deltas:.0f} trace={self.trace_hash[:16]} {result}"
        )


def bound_ns(options: Options) -> int:
    """Return how long the required progress may take after healing, in ns.

    See the module's docstring for the formula.
    """
    pause_ns = max(options.heartbeat_ns, options.minimum_interval_ns)
    once_ns = (options.max_faulty + 3) * (pause_ns + 7 * options.delta_cap_ns)
    each_ns = (options.max_faulty + 2) * (pause_ns + 7 * DELTA_NS)
    return once_ns + HEIGHTS_AFTER * each_ns + pause_ns + 26 * DELTA_NS


def options_of(seed: int, faults: tuple[Fault, ...], validators: int | None) -> Options:
    """Return the settings drawn from a seed."""
    options = draw(random.Random(f"options {seed}"), faults, validators)
    return replace(options, real_signatures=seed % _REAL_SIGNATURES_EVERY == _REAL_SIGNATURES_EVERY - 1)


def node_maker(options: Options, byzantine_nodes: tuple[int, ...]) -> Callable[[Chain, int], Node]:
    """Return a function that creates a chain's nodes. The Byzantine nodes share the messages that they receive."""
    cabal = Cabal()

    def make(chain: Chain, number: int) -> Node:
        if number in byzantine_nodes:
            return ByzantineNode(chain, number, options.byzantine[byzantine_nodes.index(number)], cabal)
        return Node(chain, number)

    return make


def make_chain(world: World, name: str, options: Options, seed: int) -> Chain:
    """Create a chain, and choose its Byzantine nodes at random."""
    nodes = options.validators + options.spares
    byzantine_nodes = tuple(sorted(world.rng.sample(range(nodes), len(options.byzantine))))
    return Chain(world, name, options, seed, node_maker(options, byzantine_nodes), byzantine_nodes=byzantine_nodes)


class Simulation:
    """A run of one seed."""

    def __init__(
        self,
        seed: int,
        options: Options,
        sink: Callable[[str], None] | None = None,
    ) -> None:
        self.seed = seed
        self.options = options
        self.world = World(random.Random(f"run {seed}"), Trace(sink))
        self.chain = make_chain(self.world, "chain", options, seed)
        self._healed_ns = 0
        self._done_ns = 0

    def run(self) -> Outcome:
        """Run both phases. A failure is reported in the outcome rather than raised."""
        failure = failure_of(self._phases)
        healing_ns = self._done_ns - self._healed_ns
        return outcome_of(self.seed, [self.chain], self.options.line(), healing_ns, *failure)

    def _phases(self) -> None:
        self.chain.start()
        self._safety_phase()
        self._liveness_phase()
        replay(self.chain)

    def _safety_phase(self) -> None:
        world = self.world
        world.run(SAFETY_DELTAS * DELTA_NS, lambda: world.events >= SAFETY_EVENTS)

    def _liveness_phase(self) -> None:
        world, chain = self.world, self.chain
        self._healed_ns = world.now_ns
        awake = chain.heal()
        target = max(node.height for node in chain.honest) + HEIGHTS_AFTER
        deadline_ns = world.now_ns + bound_ns(self.options)
        world.run(deadline_ns, lambda: all(node.height >= target for node in chain.seated(awake)))
        behind = [node for node in chain.seated(awake) if node.height < target]
        if behind:
            raise LivenessFailure(describe_stuck(behind, target))
        self._done_ns = world.now_ns
        world.run(max(RUN_DELTAS * DELTA_NS, world.now_ns), lambda: world.events >= RUN_EVENTS)


def outcome_of(
    seed: int, chains: list[Chain], options: str, healing_ns: int, kind: str | None, failure: str | None
) -> Outcome:
    """Return the result of a run on these chains, which share one world."""
    world = chains[0].world
    where = f"seed {seed}, t={world.now_ns / DELTA_NS:.1f} deltas, {world.trace.last}: {failure}"
    return Outcome(
        seed,
        world.events,
        sum(len(chain.oracle.finalized) - 1 for chain in chains),
        sum(node.restarts for chain in chains for node in chain.nodes),
        sum(chain.oracle.finalized[-1].epoch + 1 for chain in chains),
        max(0, healing_ns) / DELTA_NS,
        world.trace.digest,
        options,
        kind,
        None if failure is None else where,
    )


def failure_of(run: Callable[[], None]) -> tuple[str | None, str | None]:
    """Call `run`, and return the kind and the message of the failure, or (None, None) if there is none."""
    try:
        run()
    except LivenessFailure as error:
        return "liveness", str(error)
    except Exception as error:
        # This includes errors raised by the production code: a correct run raises nothing.
        return "safety", f"{type(error).__name__}: {error}"
    return None, None


def describe_stuck(behind: list[Node], target: int) -> str:
    """Describe the nodes that did not reach a height in time."""
    places = []
    for node in behind:
        position = "down" if node.core is None else f"epoch {node.position[0]} view {node.position[1]}"
        places.append(f"node {node.number} at height {node.height}, {position}")
    return f"after healing, height {target} was not reached in time by {'; '.join(places)}"


def replay(chain: Chain) -> None:
    """Execute all final blocks again from genesis, without the cache, and check that the states are the same.

    This is invariant I11. `escrow/invariants.py` has the others.
    """
    application = chain.application
    best = max(chain.honest, key=lambda node: node.height)
    state = application.genesis
    for block in best.disk.all_blocks():
        payload = best.disk.payloads[block.header.payload_digest]
        after = application.execute_anew(state, block.header, payload)
        if after is None or after.header.state_root != block.header.state_root:
            raise SafetyFailure(f"I11: replaying block {block.header.height} gives a different state")
        state = after


def run_seed(
    seed: int,
    faults: tuple[Fault, ...],
    validators: int | None = None,
    sink: Callable[[str], None] | None = None,
) -> Outcome:
    """Simulate a single chain with one seed."""
    options = options_of(seed, faults, validators)
    if sink is not None:
        sink(f"# seed {seed} {options.line()}")
    return Simulation(seed, options, sink).run()
