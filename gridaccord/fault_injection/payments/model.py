"""Exhaustive search of the escrow protocol in small worlds: every order, loss and duplication of messages, every crash.

    python -m gridaccord.fault_injection.payments.model [--in-flight K] [--window BLOCKS] [--scenario NAME] [--large]

The search uses the transition functions of the production code. A world is a snapshot of all chains. A state of the
search is a world plus at most K messages in flight. A message is a proof of any final event, and anybody can send it at
any time. A message may be delivered once, delivered repeatedly, or lost. When a node crashes, all messages on their way
to that node are lost.

One message in flight (K = 1) is enough to cover every order of delivery, because any final event can be sent next. A
larger K only adds crashes that lose several messages at once.

Every world is checked against the invariants I1 to I9, and against the deadlines of I10 (`invariants.py`). The graph of
worlds shows that every settlement ends:

(a) No step leads back to an earlier world, so every run is finite.
(b) As long as a settlement is unfinished, an honest relay or hub leader can take a step that changes the world.
(c) Any step that an honest relay can take stays possible until the world changes.

Every run therefore ends in a settled world, provided that every message is eventually delivered.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, field, replace
from typing import cast

from coordinator.escrow.protocol import guards
from coordinator.escrow.protocol.errors import InvariantViolated, RegionHalted
from coordinator.escrow.protocol.proofs import ProvenEvent
from gridaccord.fault_injection.payments.invariants import check, check_settled
from gridaccord.fault_injection.payments.memory import RegionMemory
from gridaccord.fault_injection.payments.scenarios import (
    ASSET,
    LARGE_SCENARIOS,
    SCENARIOS,
    SHOP,
    Scenario,
    build,
    names,
)
from gridaccord.fault_injection.payments.world import HubChain, RegionChain, World, chain_id

TO_HUB = -1
Chain = HubChain | RegionChain
Message = tuple[int, ProvenEvent]
Extra = Callable[[World], Iterator[World]]


def no_extra(_world: World) -> Iterator[World]:
    """Yield no extra worlds. This is the default for the `extra` argument of a search."""
    return iter(())


@dataclass
class Graph:
    """The result of a search: its worlds, and the steps between them.

    `steps[i]` lists the worlds that are one step away from world i. `helpful[i]` is similar, but covers only the steps
    that an honest relay or hub leader takes. `states` is the number of (world, messages in flight) pairs visited.
    """

    scenario: Scenario
    worlds: list[World] = field(default_factory=list)
    helpful: list[tuple[int, ...]] = field(default_factory=list)
    steps: list[tuple[int, ...]] = field(default_factory=list)
    states: int = 0
    transitions: int = 0
    settled: int = 0


class Explorer:
    """Breadth-first search over pairs of (world, messages in flight).

    Worlds are numbered in the order in which they are found.

    Equal chains are represented by one shared object. This saves time: the effect of a message on a chain is computed
    only once, and chains can be compared by identity.
    """

    def __init__(self, scenario: Scenario, in_flight: int, extra: Extra = no_extra) -> None:
        self._scenario, self._in_flight, self._extra = scenario, in_flight, extra
        self._chains: dict[Hashable, Chain] = {}
        self._known: set[int] = set()
        self._chain_after: dict[tuple[int, int], Chain] = {}
        self._numbers: dict[tuple[int, ...], int] = {}
        self._bits: dict[Message, int] = {}
        self._messages: list[Message] = []
        self._sent_bits: dict[tuple[int, int], tuple[int, ...]] = {}
        self._sendable: list[tuple[int, ...]] = []
        self._helpful: list[tuple[int, ...]] = []
        self._moves: list[tuple[int, ...]] = []
        self._delivered: dict[tuple[int, int], int] = {}
        self.graph = Graph(scenario)
        start = build(scenario)
        self._supply = start.supply()
        self._number(start)

    def run(self) -> Graph:
        """Visit every reachable state, checking each world once."""
        frontier: list[tuple[int, int]] = [(0, 0)]
        seen = {(0, 0)}
        while frontier:
            following: list[tuple[int, int]] = []
            for world, flying in frontier:
                for state in self._successors(world, flying):
                    self.graph.transitions += 1
                    if state not in seen:
                        seen.add(state)
                        following.append(state)
            frontier = following
        self.graph.states = len(seen)
        self._close_graph()
        return self.graph

    def _successors(self, world: int, flying: int) -> Iterator[tuple[int, int]]:
        for moved in self._moves[world]:
            yield moved, flying
        if flying.bit_count() < self._in_flight:
            for bit in self._sendable[world]:
                if not flying >> bit & 1:
                    yield world, flying | 1 << bit
        hit: dict[int, int] = {}
        for bit in _bits(flying):
            after = self._deliver(world, bit)
            lost = flying & ~(1 << bit)
            yield after, lost
            yield after, flying
            yield world, lost
            target = self._messages[bit][0]
            hit[target] = hit.get(target, 0) | 1 << bit
        for mask in hit.values():
            yield world, flying & ~mask

    def _shared(self, chain: Chain) -> Chain:
        """Return the shared copy of a chain, so that equal chains are the same object."""
        if id(chain) in self._known:
            return chain
        shared = self._chains.setdefault(chain.snapshot(), chain)
        self._known.add(id(shared))
        return shared

    def _number(self, world: World) -> int:
        chains = (self._shared(world.hub), *map(self._shared, world.regions))
        key = tuple(map(id, chains))
        if key in self._numbers:
            return self._numbers[key]
        world = World(cast(HubChain, chains[0]), cast(tuple[RegionChain, ...], chains[1:]))
        number = self._numbers[key] = len(self._numbers)
        check(world.observation(self._supply))
        self.graph.worlds.append(world)
        self._sendable.append(tuple(self._sendable_in(world)))
        self._helpful.append(())
        self._moves.append(())
        self._helpful[number] = tuple(self._number(moved) for moved in _helpful_moves(self._scenario, world))
        others = (*_other_moves(self._scenario, world), *self._extra(world))
        self._moves[number] = (*self._helpful[number], *(self._number(moved) for moved in others))
        return number

    def _bit(self, message: Message) -> int:
        if message not in self._bits:
            self._bits[message] = len(self._messages)
            self._messages.append(message)
        return self._bits[message]

    def _sendable_in(self, world: World) -> Iterator[int]:
        """Yield the bit of every message that can be sent in this world."""
        for place, region in enumerate(world.regions):
            yield from self._sent(world.hub, place)
            yield from self._sent(region, TO_HUB)

    def _sent(self, source: Chain, target: int) -> tuple[int, ...]:
        key = (id(source), target)
        if key not in self._sent_bits:
            self._sent_bits[key] = tuple(self._bit((target, proven)) for proven in source.proofs())
        return self._sent_bits[key]

    def _deliver(self, number: int, bit: int) -> int:
        key = (number, bit)
        if key not in self._delivered:
            world = self.graph.worlds[number]
            after = self._after(world, bit)
            self._delivered[key] = number if after is world else self._number(after)
        return self._delivered[key]

    def _after(self, world: World, bit: int) -> World:
        target, proven = self._messages[bit]
        chain: Chain = world.hub if target == TO_HUB else world.regions[target]
        key = (id(chain), bit)
        if key not in self._chain_after:
            blocked = isinstance(chain, HubChain) and _censored(self._scenario, chain, proven)
            self._chain_after[key] = chain if blocked else self._shared(chain.received(proven))
        after = self._chain_after[key]
        if after is chain:
            return world
        return world.with_hub(after) if isinstance(after, HubChain) else world.with_region(target, after)

    def _close_graph(self) -> None:
        """Fill in `steps` and `helpful` of the graph."""
        moves: dict[int, set[int]] = {number: set(moved) for number, moved in enumerate(self._moves)}
        for (number, _), after in self._delivered.items():
            moves[number].add(after)
        for number in range(len(self.graph.worlds)):
            self.graph.steps.append(tuple(sorted(moves[number] - {number})))
            helpful = {*self._helpful[number], *(self._deliver(number, bit) for bit in self._sendable[number])}
            self.graph.helpful.append(tuple(sorted(helpful - {number})))


def _bits(mask: int) -> Iterator[int]:
    while mask:
        low = mask & -mask
        yield low.bit_length() - 1
        mask ^= low


def _censored(scenario: Scenario, hub: HubChain, proven: ProvenEvent) -> bool:
    """Return whether the hub ignores this message. At even heights, the leader ignores the censored region."""
    if scenario.censored < 0 or hub.height % 2:
        return False
    return proven.chain_id == chain_id(names(scenario)[scenario.censored])


def _helpful_moves(scenario: Scenario, world: World) -> Iterator[World]:
    """Yield each world that the hub can reach in one step without receiving a message.

    The hub either learns of a region's new epoch or ends a block. Blocks that could change nothing are skipped.
    """
    if _block_matters(scenario, world.hub):
        yield world.with_final_block()
    for region in world.regions:
        name = region.books.region
        if world.hub.books.regions[name].epoch < region.epoch:
            books = world.hub.books.reached(name, region.epoch)
            yield world.with_hub(replace(world.hub, observed=replace(world.hub.observed, books=books)))


def _block_matters(scenario: Scenario, hub: HubChain) -> bool:
    records = hub.books.records.values()
    undecided = [record for record in records if record.outcome is None]
    if scenario.short:
        last_chance = any(record.opening.open.replaces and hub.height >= record.deadline_height for record in undecided)
        return not last_chance and bool(hub.pending or undecided)
    waiting = any(hub.height <= record.deadline_height or guards.closable(record, hub.height) for record in records)
    next_leader = scenario.censored >= 0 and hub.height % 2 == 0
    return bool(hub.pending or undecided or waiting or next_leader)


def _other_moves(scenario: Scenario, world: World) -> Iterator[World]:
    """Yield the worlds after optional steps: a region spends money locally, or its epoch ends."""
    if scenario.spender >= 0 and not world.regions[scenario.spender].books.free(SHOP, ASSET):
        region = world.regions[scenario.spender]
        account = next(account for account, _ in region.books.balances if account != SHOP)
        if region.books.free(account, ASSET) >= 10:
            yield world.with_region(scenario.spender, region.changed(lambda books: _spend(books, account)))
    if scenario.mover >= 0 and world.regions[scenario.mover].epoch == 0:
        region = world.regions[scenario.mover]
        yield world.with_region(scenario.mover, replace(region, epoch=1))


def _spend(books: RegionMemory, account: bytes) -> RegionMemory:
    return books.transferred(account, SHOP, ASSET, 10)


def check_liveness(graph: Graph) -> None:
    """Check that every settlement ends (I10), using conditions (a) and (b) of the module's docstring."""
    _check_acyclic(graph)
    supply = graph.worlds[0].supply()
    for number, world in enumerate(graph.worlds):
        if not graph.helpful[number]:
            check_settled(world.observation(supply))
            graph.settled += 1


def _check_acyclic(graph: Graph) -> None:
    """Raise InvariantViolated if the graph has a cycle (Kahn's algorithm)."""
    indegree = [0] * len(graph.worlds)
    for following in graph.steps:
        for number in following:
            indegree[number] += 1
    ready = [number for number, count in enumerate(indegree) if count == 0]
    done = 0
    while ready:
        done += 1
        for number in graph.steps[ready.pop()]:
            indegree[number] -= 1
            if indegree[number] == 0:
                ready.append(number)
    if done != len(graph.worlds):
        raise InvariantViolated("I10", f"{len(graph.worlds) - done} worlds of '{graph.scenario.name}' lie on a cycle")


def explore(scenario: Scenario, in_flight: int, extra: Extra = no_extra) -> Graph:
    """Search one scenario. Raise InvariantViolated or RegionHalted if the protocol fails."""
    graph = Explorer(scenario, in_flight, extra).run()
    check_liveness(graph)
    return graph


def main(arguments: list[str] | None = None) -> int:
    """Search the scenarios and print the results."""
    every = (*SCENARIOS, *LARGE_SCENARIOS)
    parser = argparse.ArgumentParser(description="Exhaustive search of the escrow protocol with three regions.")
    parser.add_argument("--in-flight", type=int, default=1, metavar="K", help="messages in flight at once (default 1)")
    parser.add_argument("--window", type=int, metavar="BLOCKS", help="hub blocks until the deadline (default varies)")
    parser.add_argument("--scenario", choices=[scenario.name for scenario in every], help="search only this scenario")
    parser.add_argument("--large", action="store_true", help="also search the large scenarios, which take minutes")
    options = parser.parse_args(arguments)
    chosen = [scenario for scenario in every if options.scenario in (None, scenario.name)]
    if not options.large and options.scenario is None:
        chosen = list(SCENARIOS)
    print(f"{'scenario':<15}{'worlds':>9}{'settled':>9}{'states':>10}{'transitions':>13}{'seconds':>9}  result")
    for scenario in chosen:
        bounded = scenario if options.window is None else replace(scenario, window_blocks=options.window)
        started = time.perf_counter()
        try:
            graph = explore(bounded, options.in_flight)
        except (InvariantViolated, RegionHalted) as error:
            print(f"{scenario.name:<15} violated: {error}")
            return 1
        figures = f"{len(graph.worlds):>9}{graph.settled:>9}{graph.states:>10}{graph.transitions:>13}"
        print(f"{scenario.name:<15}{figures}{time.perf_counter() - started:>9.1f}  no violation", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
