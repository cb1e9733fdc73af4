"""The calls with which owners and operators take part in the day-ahead stage. Each is safe to repeat."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Generator, Mapping, Sequence
from contextlib import suppress
from itertools import batched

from coordinator.extensions.day_ahead import board, books
from coordinator.extensions.day_ahead.board import Board, Leave, Post, Rounds, round_key
from coordinator.extensions.day_ahead.books import (
    DayAhead,
    DayPlan,
    Derates,
    FeederDay,
    Instruction,
    Instructions,
    Models,
)
from coordinator.extensions.day_ahead.results import RESULT, Result
from coordinator.interval.statements.responders import PlannedShares
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import PROTOCOL
from coordinator.ledger.formats.sizes import LARGE
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.errors import CallFailed, ServiceError
from coordinator.scheduling.model import Assets
from coordinator.scheduling.pricing.availability import Derate
from coordinator.scheduling.pricing.result import Bid
from coordinator.scheduling.reserves import Holder

_INSTRUCTIONS_AT_ONCE = 10_000
_LOOK_S = 0.1
_LOOK_MOST_S = 2.0
_LEAVE_S = 10.0
_NOT_AWAITED = "not_awaited"
_REST = b"rest of the day"

type Talk[T] = Generator[bytes, Mapping[str, bytes], T]
"""A region's side of the rounds: it yields its message, and receives those of all regions that have spoken."""


class DayAheadRefused(ServiceError):
    """A chain refused a transaction of the day-ahead stage."""


def check_carried(chain: str, kind: str, content: bytes) -> None:
    """Raise DayAheadRefused if a transaction is too long for a chain."""
    if len(content) > LARGE.day_ahead_bytes:
        problem = f"{kind} has {len(content):,} bytes, and a chain carries {LARGE.day_ahead_bytes:,}"
        remedy = "plan fewer intervals or resources at once, or give quadratic costs few `segments` in a scenario"
        raise DayAheadRefused(f"chain {chain}: {problem}; {remedy}")


async def _submit(calls: NodeCalls, kind: str, content: bytes, harmless: str = "") -> None:
    check_carried(calls.genesis.name, kind, content)
    reply = await calls.send(kind, content)
    if reply.code not in ("", harmless):
        raise DayAheadRefused(f"chain {calls.genesis.name}: {kind}: {reply.code}: {reply.detail}")


async def read_day_ahead(region: NodeCalls) -> DayAhead:
    """Return the models, plans and instructions on a region's chain. Raises CallFailed."""
    keys = (
        books.MODEL_KEY,
        books.PLAN_KEY,
        books.RELEASED_KEY,
        books.FAILED_KEY,
        books.INSTRUCTIONS_KEY,
        books.JOINT_KEY,
        books.FEEDER_DAY_KEY,
    )
    return DayAhead.of(await region.view(PROTOCOL, *(books.PREFIX + key for key in keys)))


async def register(
    region: NodeCalls, day: Interval, assets: Assets, bids: Sequence[Bid] = (), holders: Sequence[Holder] = ()
) -> None:
    """Register resources for a day. Raises DayAheadRefused, CallFailed."""
    await _submit(region, books.MODELS, Models(day, assets, tuple(bids), tuple(holders)).encode())


async def register_feeder(feeder: NodeCalls, day: FeederDay) -> None:
    """Register a feeder's resources in its parent's plan. Raises DayAheadRefused, CallFailed."""
    await _submit(feeder, books.FEEDER_DAY, day.encode())


async def sign_result(hub: NodeCalls, planned: DayPlan, harmless: str = "") -> None:
    """Tell the hub the day-ahead result that a plan shares with other regions. Raises DayAheadRefused, CallFailed."""
    if (priced := planned.priced) is not None and len(priced.terms.regions) > 1 and not planned.expects_trade:
        await _submit(hub, RESULT, Result(planned.day, priced.book.region, priced.terms).encode(), harmless)


async def set_plan(region: NodeCalls, planned: DayPlan) -> None:
    """Put a plan on the region's chain. Raises DayAheadRefused, CallFailed."""
    await _submit(region, books.PLAN, planned.encode())


async def instruct(region: NodeCalls, instructions: Sequence[Instruction], harmless: str = "") -> None:
    """Tell the region's chain which units the operator starts, stops or holds. Raises DayAheadRefused, CallFailed."""
    for first in range(0, len(instructions), _INSTRUCTIONS_AT_ONCE):
        content = Instructions(tuple(instructions[first : first + _INSTRUCTIONS_AT_ONCE])).encode()
        await _submit(region, books.INSTRUCT, content, harmless)


async def set_shares(region: NodeCalls, shares: Sequence[PlannedShares], harmless: str = "") -> None:
    """Replace the shares in the pick-up in some intervals of a sold day. Raises DayAheadRefused, CallFailed."""
    most_units = max((len(planned.units) for planned in shares), default=0)
    for batch in batched(shares, 1 + _INSTRUCTIONS_AT_ONCE // (1 + most_units), strict=False):
        await _submit(region, books.INSTRUCT, Instructions((), batch).encode(), harmless)


async def declare(region: NodeCalls, derates: Sequence[Derate], harmless: str = "") -> None:
    """Tell the region's chain the available power of units on one day. Raises DayAheadRefused, CallFailed."""
    for first in range(0, len(derates), _INSTRUCTIONS_AT_ONCE):
        content = Derates(tuple(derates[first : first + _INSTRUCTIONS_AT_ONCE])).encode()
        await _submit(region, books.DERATES, content, harmless)


class HubRounds:
    """A region's part in the rounds of one day on the hub's chain. All methods raise DayAheadRefused and CallFailed."""

    def __init__(self, hub: NodeCalls, region: str, day: Interval, *, is_rest: bool = False) -> None:
        """If the day `is_rest` of one that has its plan, the region says so, and talks only to those that do too."""
        self._is_rest = is_rest
        self._hub = hub
        self._region = region
        self._day = day

    async def talk[T](
        self,
        begin: Callable[[Collection[str]], Talk[T]],
        on_round: Callable[[int, list[str]], None],
        *,
        alone: bool = False,
    ) -> T:
        """Join the day, and carry the messages of `begin(regions that have joined)` until it returns.

        With `alone`, the region does not join, and `begin` must return without a message.
        Rounds that the hub has already are read from there, so an interrupted region catches up. A region that the hub
        no longer waits for hears only itself. `on_round` gets the number of each round, and the regions that spoke.
        """
        if alone:
            await self.leave()
        greeting = _REST if self._is_rest else b""
        joined = {self._region: greeting} if alone else await self._exchange(0, greeting)
        heard = {region: message for region, message in joined.items() if (message == _REST) == self._is_rest}
        talk, number = begin(heard.keys()), 0
        on_round(number, [*heard])
        said = await asyncio.to_thread(_step, talk, None)
        while not isinstance(said, StopIteration):
            number += 1
            heard = await self._exchange(number, said)
            on_round(number, [*heard])
            said = await asyncio.to_thread(_step, talk, heard)
        result: T = said.value
        return result

    async def is_joined_as_rest(self) -> bool:
        """Return whether a region has joined to plan the rest of a day again."""
        return _REST in (await self._messages(0)).values()

    async def leave(self) -> None:
        """Tell the other regions not to wait. If the hub does not answer, its deadline has the same effect."""
        with suppress(CallFailed, TimeoutError):
            async with asyncio.timeout(_LEAVE_S):
                if (rounds := await self._rounds()) and self._region in rounds.present:
                    await _submit(self._hub, board.LEAVE, Leave(self._day, self._region).encode())

    async def _exchange(self, number: int, message: bytes) -> dict[str, bytes]:
        if self._region not in await self._messages(number):
            await _submit(self._hub, board.POST, Post(self._day, self._region, number, message).encode(), _NOT_AWAITED)
        pause_s = _LOOK_S
        while (rounds := await self._rounds()) and self._region in rounds.present and rounds.round <= number:
            await asyncio.sleep(pause_s)
            pause_s = min(1.2 * pause_s, _LOOK_MOST_S)
        heard = await self._messages(number) if rounds and self._region in rounds.present else {}
        if heard.get(self._region, message) != message:
            problem = "it has sent other messages about this day before, so its data has changed"
            raise DayAheadRefused(f"region {self._region}: {problem}; plan again, which is then without the others")
        return heard | {self._region: message}

    async def _rounds(self) -> Rounds | None:
        view = await self._hub.view(board.PREFIX + board.DAY_KEY + self._day.encode())
        return Board.of(view).days().get(self._day)

    async def _messages(self, number: int) -> dict[str, bytes]:
        view = await self._hub.view(board.PREFIX + round_key(self._day, number))
        return Board.of(view).messages(self._day, number)


async def talk_alone[T](talk: Talk[T]) -> T:
    """Return the result of a talk that no other region has joined. This needs no hub."""
    end = await asyncio.to_thread(_step, talk, None)
    assert isinstance(end, StopIteration), "a region sends no message to itself"
    result: T = end.value
    return result


def _step[T](talk: Talk[T], heard: Mapping[str, bytes] | None) -> bytes | StopIteration:
    """Return the next message, or the end of the talk. A thread cannot raise StopIteration into a coroutine."""
    try:
        return next(talk) if heard is None else talk.send(heard)
    except StopIteration as end:
        return end
