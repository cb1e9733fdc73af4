"""An operator's calls to the hub: it catches up after an interruption, and a latecomer hears only itself."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Any

import pytest

from coordinator.ledger.machine.view import View
from coordinator.node.network.day_ahead_calls import DayAheadRefused, HubRounds, Talk
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.extensions.day_ahead.test_board import DAY, OPERATORS, hub, post, rounds
from tests.coordinator.interval.interval_chain import IntervalChain


class Calls:
    """The calls of one operator to a hub in memory."""

    def __init__(self, chain: IntervalChain, signer: str) -> None:
        self._chain, self._signer = chain, signer
        self.genesis = chain.genesis

    async def send(self, kind: str, content: bytes) -> pb.SubmitReply:
        return pb.SubmitReply(code=self._chain.block((kind, content), signer=self._signer)[0])

    async def view(self, *prefixes: bytes) -> View:
        return self._chain.state.view


async def talked(chain: IntervalChain, region: str, said: bytes) -> list[list[str]]:
    """Say the same in two rounds. Return who joined, and who spoke in each round."""

    def begin(joined: Collection[str]) -> Talk[list[list[str]]]:
        return [sorted(joined), sorted((yield said)), sorted((yield said))]

    calls: Any = Calls(chain, OPERATORS[region])
    return await HubRounds(calls, region, DAY).talk(begin, lambda number, regions: None)


def test_an_interrupted_operator_catches_up_unless_its_data_has_changed() -> None:
    chain = hub()
    post(chain, "BC", 0)
    with pytest.raises(TimeoutError):
        asyncio.run(asyncio.wait_for(talked(chain, "A", b"a"), 0.3))
    post(chain, "BC", 1)

    async def resumed() -> list[list[str]]:
        task = asyncio.ensure_future(talked(chain, "A", b"a"))
        while (found := rounds(chain)) and found.round < 2:
            await asyncio.sleep(0.01)
        post(chain, "BC", 2)
        return await task

    assert asyncio.run(resumed()) == [["A", "B", "C"]] * 3
    with pytest.raises(DayAheadRefused, match="its data has changed"):
        asyncio.run(talked(chain, "A", b"other"))


def test_a_latecomer_hears_only_itself() -> None:
    chain = hub(wait_s=3)
    post(chain, "AB", 0)
    while (found := rounds(chain)) and not found.round:
        chain.block()
    assert asyncio.run(talked(chain, "C", b"c")) == [["C"]] * 3
