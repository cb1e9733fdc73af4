"""A view waits for a large block, but only as long as such blocks have taken."""

import asyncio

from coordinator.consensus.effects import Timer, TimerKind
from coordinator.node.hosting.alarms import Alarms
from coordinator.node.hosting.slow_blocks import SlowBlocks


def test_the_grace_follows_recent_blocks_and_only_while_a_large_one_is_due():
    now_ns = 0
    blocks = SlowBlocks(lambda: now_ns)
    assert blocks.grace_ns(TimerKind.LEADER, lambda: True) == 0
    with blocks.measuring():
        now_ns = 50
        assert blocks.grace_ns(TimerKind.LEADER, lambda: False) == 100
    assert blocks.grace_ns(TimerKind.ADVANCE, lambda: True) == 200
    assert blocks.grace_ns(TimerKind.ADVANCE, lambda: False) == 0
    assert blocks.grace_ns(TimerKind.REPAIR, lambda: True) == 0
    for _ in range(16):
        with blocks.measuring():
            now_ns += 1
    assert blocks.grace_ns(TimerKind.LEADER, lambda: True) == 2


def test_a_timer_fires_once_after_its_grace():
    timer = Timer(kind=TimerKind.LEADER, epoch=0, view=1)

    async def fired():
        alarms = Alarms(asyncio.Event(), lambda _: 100)
        alarms.set(10, timer)
        return [[*alarms.due(now_ns)] for now_ns in (10, 109, 110, 500)]

    assert asyncio.run(fired()) == [[], [], [timer], []]


def test_the_node_wakes_up_only_for_a_timer_that_still_counts():
    past, current = (Timer(kind=TimerKind.LEADER, epoch=0, view=view) for view in (1, 2))
    hour_ns = 3600 * 10**9

    async def observed():
        wake = asyncio.Event()
        alarms = Alarms(wake, is_void=lambda timer: timer == past)
        alarms.set(1, past)
        alarms.set(hour_ns, current)
        wake.clear()
        early = [*alarms.due(0)]
        await asyncio.sleep(0.001)
        return early, wake.is_set(), [*alarms.due(hour_ns)]

    assert asyncio.run(observed()) == ([], False, [current])
