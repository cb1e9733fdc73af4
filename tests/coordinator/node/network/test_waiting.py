"""Waiting for the first of several events ends in time, and leaves nothing behind."""

from __future__ import annotations

import asyncio

import pytest

from coordinator.node.network.waiting import Notice, first_of


@pytest.mark.parametrize("ending", ["notice", "event", "set before", "timeout", "cancel"])
def test_each_ending_leaves_no_listener_and_no_task(ending):
    async def wait():
        notice, event = Notice(), asyncio.Event()
        if ending == "set before":
            notice.set()
        task = asyncio.ensure_future(first_of([notice, event], 0.05 if ending == "timeout" else None))
        await asyncio.sleep(0)
        assert not task.done()
        {"notice": notice.set, "event": event.set, "cancel": task.cancel}.get(ending, lambda: None)()
        await asyncio.wait([task], timeout=10)
        await asyncio.sleep(0)
        assert (task.done(), task.cancelled()) == (True, ending == "cancel")
        assert (notice.listeners, len(asyncio.all_tasks())) == ({}, 1)

    asyncio.run(wait())
