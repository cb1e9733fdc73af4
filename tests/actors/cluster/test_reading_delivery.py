"""The gateways of a process deliver few large batches at once, and any number of small ones."""

from __future__ import annotations

import asyncio

import pytest

from actors.regions.reading_delivery import ReadingDelivery


class Counting(ReadingDelivery):
    """Counts the batches that are under way, instead of sending them."""

    def __init__(self) -> None:
        self.now = self.most = 0

    async def _deliver_in_parts(self, batch, from_height):
        self.now += 1
        self.most = max(self.most, self.now)
        await asyncio.sleep(0)
        self.now -= 1
        return 1, []


@pytest.mark.parametrize(("size", "at_once"), [(100, 9), (2**21, 4), (2**22, 4)])
def test_large_batches_take_turns(size, at_once):
    delivery, batches = Counting(), [bytes(size)] * 2

    async def deliver_all():
        return await asyncio.gather(*(delivery.deliver(batches, 1) for _ in range(9)))

    assert [one.readings for one in asyncio.run(deliver_all())] == [2] * 9
    assert delivery.most == at_once
