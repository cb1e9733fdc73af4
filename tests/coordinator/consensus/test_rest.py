"""R14: an idle chain rests between blocks, and is no slower than before once a validator needs a block."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import pairwise

import pytest

from coordinator.consensus.config import Config
from coordinator.consensus.effects import Broadcast, Deliver, Effect
from coordinator.consensus.inputs import Idle
from coordinator.consensus.messages import Vote
from coordinator.consensus.signing import VoteKind
from tests.coordinator.consensus.support import SECOND, Network, Node, swarm

HEARTBEAT, REST = 4, 60
"""The default pace, in network delays."""


class Resting:
    """A network whose validators are all idle. Times are in network delays."""

    def __init__(self, size: int = 4, down: tuple[int, ...] = ()) -> None:
        config = Config(SECOND, 1_000, heartbeat_ns=HEARTBEAT * SECOND, idle_ns=REST * SECOND)
        self.network = Network(0, size, config=config, fixed_delay_ns=SECOND // 5)
        self.final_at: list[float] = []
        self.nullified_views: set[int] = set()
        self.network.observers.append(self._observe)
        for node in self.network.nodes:
            node.up = node.index not in down
            if node.up:
                node.start()
                node.run(Idle(True))

    def _observe(self, node: Node, effect: Effect) -> None:
        if isinstance(effect, Deliver) and node.index == 0:
            self.final_at.append(self.network.now_ns / SECOND)
        message = effect.message if isinstance(effect, Broadcast) else None
        if isinstance(message, Vote) and message.kind is VoteKind.NULLIFY:
            self.nullified_views.add(message.view)

    def gaps(self, after: float = 0) -> list[float]:
        return [later - earlier for earlier, later in pairwise(self.final_at) if earlier >= after]

    def wake(self, at: float, *indices: int) -> None:
        self.network.run(at)
        for node in self.network.nodes:
            if node.up and (node.index in indices or not indices):
                node.run(Idle(False))


def test_an_idle_chain_makes_one_block_after_each_rest_and_skips_no_leader() -> None:
    chain = Resting()
    chain.network.run(9.5 * REST)
    assert chain.gaps() == pytest.approx([REST] * 8, abs=0.1)
    assert not chain.nullified_views


def test_failed_leaders_do_not_add_up_their_rests() -> None:
    chain = Resting(7, down=(2, 3))
    chain.network.run(20 * REST)
    assert min(chain.gaps()) > REST - 1
    assert max(chain.gaps()) < REST + HEARTBEAT + 6


@pytest.mark.parametrize("waking", range(4))
def test_one_validator_wakes_the_chain_without_a_failed_view(waking: int) -> None:
    chain = Resting()
    chain.wake(REST + 20, waking)
    chain.network.run(2 * REST)
    assert chain.final_at[1] < REST + 23
    assert len(chain.gaps(after=REST + 20)) > 5
    assert max(chain.gaps(after=REST + 20)) < HEARTBEAT + 2
    assert not chain.nullified_views


def test_a_failed_leader_delays_a_woken_chain_less_than_a_heartbeat_and_its_timeout() -> None:
    chain = Resting(down=(2,))
    chain.wake(REST + 20)
    chain.network.run(2 * REST)
    assert 2 in chain.nullified_views
    assert chain.final_at[1] < REST + 20 + HEARTBEAT + 2


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.heavy) for seed in range(2, 12))])
def test_validators_that_disagree_about_idleness_stay_safe_and_make_progress(seed: int) -> None:
    """The network checks safety after each effect, under the faults of this seed."""
    network, draw = swarm(seed), random.Random(seed)
    network.config = replace(network.config, idle_ns=12 * SECOND)
    for node in network.nodes:
        node.boot()
    network.start()
    heights = []
    for now in range(1, 450):
        network.run(now)
        if (node := draw.choice(network.nodes)).up:
            node.run(Idle(draw.random() < 0.9))
        heights.append([node.core.status.delivered.height for node in network.honest])
    assert all(last > stable + 5 for stable, last in zip(heights[250], heights[-1], strict=True))
