"""Two exhaustive searches of short runs: all Twins scenarios (Bano et al. 2020), and all points where a node can crash.

A Twins scenario has four validators. One of them runs as two processes with the same key, so it can contradict itself.
In each of the first views, the five processes are divided into two groups. Messages of that view cannot cross between
the groups. This partition starts with the view's first message and lasts DIVIDED_DELTAS network delays, long enough for
the view to time out.

Leaders take turns, as in production. The order of the leaders is fixed, and each scenario chooses which validator is
duplicated. Two scenarios are equivalent if they differ only by swapping this validator's two processes. Only one
scenario of each such pair is run.

    python -m gridaccord.fault_injection.twins [--views 4] [--sample N] [--seed S] [--start I] [--stop J]
"""

from __future__ import annotations

import argparse
import itertools
import random
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.errors import LocalMisuse, SafetyViolation
from coordinator.consensus.messages import Message, Proposal, Vote
from gridaccord.fault_injection.byzantine import UnwatchedNode
from gridaccord.fault_injection.chain import Chain
from gridaccord.fault_injection.errors import LivenessFailure, SafetyFailure
from gridaccord.fault_injection.node import Node
from gridaccord.fault_injection.options import DELTA_NS, Options
from gridaccord.fault_injection.simulation import describe_stuck
from gridaccord.fault_injection.trace import Trace
from gridaccord.fault_injection.world import World

SIZE = 4
SECOND = SIZE
"""Number of the second process that uses the shared key."""
DIVISIONS = 1 << SIZE
"""Number of ways to divide five processes into two groups."""
DIVIDED_DELTAS = 6
_HEIGHT = 2
_BOUND_DELTAS = 400
_FAILURES = (SafetyFailure, LivenessFailure, SafetyViolation, LocalMisuse)


@dataclass(frozen=True, slots=True)
class Scenario:
    """A Twins scenario: `seat` is the validator that runs as two processes.

    `divisions` has one bit mask per view, starting with view 1. Process 0 is always in group 0. The bits give the
    groups of processes 1 to 4, lowest bit first.
    """

    seat: int
    divisions: tuple[int, ...]

    def side(self, process: int, view: int) -> int:
        """Return the group of a process in a view. If `divisions` has no entry for the view, the group is 0."""
        if process == 0 or not 1 <= view <= len(self.divisions):
            return 0
        return self.divisions[view - 1] >> (process - 1) & 1

    def swapped(self) -> Scenario:
        """Return the scenario that results from swapping the two processes that share a key."""
        return Scenario(self.seat, tuple(self._exchanged(view) for view in range(1, len(self.divisions) + 1)))

    def _exchanged(self, view: int) -> int:
        sides = [self.side(process, view) for process in range(SIZE + 1)]
        sides[self.seat], sides[SECOND] = sides[SECOND], sides[self.seat]
        if sides[0]:
            sides = [1 - side for side in sides]
        return sum(side << (process - 1) for process, side in enumerate(sides) if process)


def scenarios(views: int) -> Iterator[Scenario]:
    """Yield all scenarios with this number of views, but only one of each equivalent pair."""
    for seat in range(SIZE):
        for divisions in itertools.product(range(DIVISIONS), repeat=views):
            scenario = Scenario(seat, divisions)
            if divisions <= scenario.swapped().divisions:
                yield scenario


def sample_scenarios(seed: int, count: int, views: int) -> list[Scenario]:
    """Draw random scenarios."""
    rng = random.Random(f"twins {seed}")
    drawn = []
    for _ in range(count):
        divisions = tuple(rng.randrange(DIVISIONS) for _ in range(views))
        drawn.append(Scenario(rng.randrange(SIZE), divisions))
    return drawn


class TwinsChain(Chain):
    """A chain of five processes and four keys, divided as a scenario says."""

    def __init__(self, world: World, scenario: Scenario) -> None:
        self._scenario = scenario
        self._entered_ns: dict[int, int] = {}
        byzantine_nodes = (scenario.seat, SECOND)
        options = Options(SIZE, spares=1, epoch_length=1000)
        super().__init__(world, "twins", options, 0, self._make, byzantine_nodes=byzantine_nodes)
        self.network.fixed_delay_ns = DELTA_NS // 10

    def _make(self, chain: Chain, number: int) -> Node:
        return UnwatchedNode(chain, number) if number in self.byzantine_nodes else Node(chain, number)

    def seat_of(self, number: int) -> int:
        """Return the seat whose key a process uses. Two processes share one key."""
        return self._scenario.seat if number == SECOND else number

    def passes(self, node: Node, target: int, message: Message) -> bool:
        """Return False if a partition still separates sender and target.

        Each view has its own partition, and the message's view number selects it. If the message has no view number,
        the sender's current view is used.
        """
        view = message.view if isinstance(message, Vote | Proposal | Certificate) else node.position[1]
        now_ns = self.world.now_ns
        if now_ns - self._entered_ns.setdefault(view, now_ns) >= DIVIDED_DELTAS * DELTA_NS:
            return True
        return self._scenario.side(node.number, view) == self._scenario.side(target, view)


def run_scenario(scenario: Scenario) -> int:
    """Run a scenario and return its number of events. Raises an error if consensus breaks a rule or stalls."""
    world = World(random.Random(0), Trace())
    chain = TwinsChain(world, scenario)
    chain.start()
    world.run(_BOUND_DELTAS * DELTA_NS, lambda: all(node.height >= _HEIGHT for node in chain.honest))
    behind = [node for node in chain.honest if node.height < _HEIGHT]
    if behind:
        raise LivenessFailure(describe_stuck(behind, _HEIGHT))
    return world.events


# Crashes.

CRASH_VIEWS = 3


def crash_points() -> list[tuple[int, int]]:
    """Return every point at which a node can crash in a run of three views.

    A point is a pair (node, n): that node crashes just before it carries out effect number n. An effect is an
    action that the consensus core asks for, such as sending a message.
    """
    chain = _crash_run((-1, 0))
    return [(node, at) for node in sorted(chain.effects_of) for at in range(chain.effects_of[node])]


def run_crash(point: tuple[int, int], *, ledger_ahead: bool = False) -> int:
    """Run with a crash before one effect of one node, and return the number of events.

    With `ledger_ahead`, the newest final blocks survive the crash, but the journal loses all records that were not yet
    synced to disk. Without `ledger_ahead`, the crash may leave a half-written record in the journal.
    """
    chain = _crash_run(point, ledger_ahead)
    target = CRASH_VIEWS + 2
    chain.world.run(_BOUND_DELTAS * DELTA_NS, lambda: all(node.height >= target for node in chain.nodes))
    behind = [node for node in chain.nodes if node.height < target]
    if behind:
        raise LivenessFailure(f"crash of node {point[0]} before effect {point[1]}: {describe_stuck(behind, target)}")
    if sum(node.restarts for node in chain.nodes) != 1:
        raise SafetyFailure(f"node {point[0]} did not crash before effect {point[1]}")
    return chain.world.events


def _crash_run(point: tuple[int, int], ledger_ahead: bool = False) -> Chain:
    world = World(random.Random(f"crash {point}"), Trace())
    torn = Options(SIZE, epoch_length=CRASH_VIEWS, torn=0.5)
    options = replace(torn, torn=0.0, ledger_ahead=1.0) if ledger_ahead else torn
    chain = Chain(world, "crash", options, 0)
    chain.network.fixed_delay_ns = DELTA_NS // 10
    chain.crash_at = point
    chain.start()
    world.run(_BOUND_DELTAS * DELTA_NS, lambda: min(node.height for node in chain.nodes) >= CRASH_VIEWS)
    return chain


def main(arguments: list[str] | None = None) -> int:
    """Run the chosen scenarios and all crash points, and print the totals."""
    parser = argparse.ArgumentParser(
        description="Test four validators in every Twins scenario and at every crash point."
    )
    parser.add_argument("--views", type=int, default=4, help="number of views with a network partition (default 4)")
    parser.add_argument("--sample", type=int, help="run only this many scenarios, chosen at random using --seed")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--start", type=int, default=0, help="index of the first scenario, to split the work")
    parser.add_argument("--stop", type=int, help="stop before the scenario with this index")
    options = parser.parse_args(arguments)
    if options.sample is not None:
        chosen: Iterator[Scenario] = iter(sample_scenarios(options.seed, options.sample, options.views))
    else:
        chosen = itertools.islice(scenarios(options.views), options.start, options.stop)
    count = events = failures = 0
    for scenario in chosen:
        count += 1
        try:
            events += run_scenario(scenario)
        except _FAILURES as error:
            failures += 1
            print(f"{scenario}: {type(error).__name__}: {error}")
        if count % 1000 == 0:
            print(f"{count} scenarios, {events} events, {failures} failures", file=sys.stderr, flush=True)
    print(f"twins: {count} scenarios of {options.views} views, {events} events, {failures} failures")
    points = crash_points()
    for point, ledger_ahead in itertools.product(points, (False, True)):
        try:
            run_crash(point, ledger_ahead=ledger_ahead)
        except _FAILURES as error:
            failures += 1
            print(f"crash {point}, ledger ahead {ledger_ahead}: {type(error).__name__}: {error}")
    print(f"crashes: {len(points)} points, each tried twice, {failures} failures in all")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
