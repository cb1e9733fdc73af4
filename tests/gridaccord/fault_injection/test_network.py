"""The simulated network: delays after healing, frozen nodes, faults; and the block time of the protocol."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from coordinator.consensus.messages import Message, Proposal
from gridaccord.fault_injection.network import Network
from gridaccord.fault_injection.node import Node
from gridaccord.fault_injection.options import ALL_FAULTS, DELTA_NS, Options, Style, draw
from gridaccord.fault_injection.simulation import Simulation, node_maker, options_of
from gridaccord.fault_injection.trace import Trace
from gridaccord.fault_injection.world import World
from tests.gridaccord.fault_injection.directed import FilteredChain, make, until


def test_a_healed_network_delivers_once_and_within_delta() -> None:
    network = Network(Options(4, loss=0.9, duplication=0.9, partition=1.0, clog=1.0), 4, random.Random(1))
    for step in range(50):
        network.disturb(step * DELTA_NS)
    network.heal([3])
    for _ in range(200):
        (delay_ns,) = network.delays_ns(0, 1, 50 * DELTA_NS)
        assert 0 < delay_ns <= DELTA_NS
    assert network.delays_ns(0, 3, 0) == network.delays_ns(3, 0, 0) == ()


def test_before_healing_messages_are_lost_duplicated_and_late() -> None:
    network = Network(Options(4, loss=0.3, duplication=0.3, slow_ns=DELTA_NS), 4, random.Random(2))
    copies = [network.delays_ns(0, 1, 0) for _ in range(500)]
    assert {len(one) for one in copies} == {0, 1, 2}
    assert max(one[0] for one in copies if one) > 10 * DELTA_NS


def test_a_partition_may_cut_one_direction_only() -> None:
    one_way = 0
    for seed in range(40):
        network = Network(Options(4, partition=1.0, asymmetric=True), 4, random.Random(seed))
        network.disturb(0)
        for a, b in ((0, 1), (0, 2), (0, 3)):
            one_way += bool(network.delays_ns(a, b, 0)) != bool(network.delays_ns(b, a, 0))
    assert one_way > 0


def test_every_option_is_on_in_some_seeds_and_off_in_others() -> None:
    drawn = [draw(random.Random(seed), ALL_FAULTS) for seed in range(300)]
    disk = ("torn", "ledger_ahead", "lost_sync", "bit_flip")
    for name in ("loss", "duplication", "partition", "clog", "crash", "crash_all", *disk):
        values = {getattr(options, name) for options in drawn}
        assert 0.0 in values, name
        assert len(values) > 1, name
    styles = {style for options in drawn for node in options.byzantine for style in node}
    assert len(styles) == 12
    assert all(len(options.byzantine) <= options.max_faulty for options in drawn)


def test_exactly_f_nodes_are_frozen_byzantine_ones_first() -> None:
    seed = next(s for s in range(100) if (o := options_of(s, ALL_FAULTS, 7)).byzantine and o.core_only)
    simulation = Simulation(seed, options_of(seed, ALL_FAULTS, 7))
    chain = simulation.chain
    chain.start()
    chain.heal()
    frozen = [node for node in chain.nodes if node.frozen]
    assert len(frozen) == chain.options.max_faulty == 2
    assert all(node.frozen for node in chain.nodes if not node.is_honest)


@pytest.mark.heavy(keep=["4"])
@pytest.mark.parametrize("size", [4, 7, 16, 40, 100])
def test_block_time_is_two_delays_and_finality_three(size: int) -> None:
    delay_ns = DELTA_NS // 5
    chain = make(Options(size, epoch_length=1000), delay_ns)
    proposed: list[int] = []
    final: list[int] = []
    chain.operations = lambda node, parent: proposed.append(chain.world.now_ns) or ()  # type: ignore[func-returns-value]
    chain.on_delivered = lambda node, state: (
        final.append(chain.world.now_ns) if state.header.height > len(final) else None
    )
    chain.start()
    heights = 6 if size <= 16 else 3
    until(chain, heights, 100)
    slack_ns = delay_ns // 10
    for height in range(1, heights):
        assert abs(final[height] - final[height - 1] - 2 * delay_ns) <= slack_ns
        assert abs(final[height] - proposed[height] - 3 * delay_ns) <= slack_ns


def test_the_summary_of_options_names_only_differences() -> None:
    assert Options(4).line() == "validators=4"
    assert replace(Options(7), loss=0.1).line() == "validators=7 loss=0.1"


def test_a_byzantine_leader_equivocates_also_after_a_skipped_view() -> None:
    """After a skipped view, the number of a view is higher than the height of its block."""
    options, liar = Options(4, byzantine=((Style.EQUIVOCATE,),)), 3
    world = World(random.Random(0), Trace())
    chain = FilteredChain(world, "chain", options, 0, node_maker(options, (liar,)), byzantine_nodes=(liar,))
    rivals: dict[int, set[bytes]] = {}

    def passes(node: Node, target: int, message: Message) -> bool:
        if isinstance(message, Proposal) and node.number == liar and message.view > message.header.height:
            rivals.setdefault(message.view, set()).add(message.header.digest)
        return not (isinstance(message, Proposal) and message.view == 1)

    chain.filter = passes
    chain.start()
    until(chain, 20, 1000)
    assert max(map(len, rivals.values())) > 1
