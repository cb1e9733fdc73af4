"""A call to an actor that restarts again and again is repeated until the actor answers."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from actors.cluster import restarts
from actors.cluster.restarts import Forgot
from actors.devices.remote_fleet import RemoteFleet
from actors.fleet.orders import DispatchOrder
from actors.fleet.plan import FleetPlan


class RestartingActor:
    """Stands for a `DeviceFleet` in another process that loses its state before some of the calls."""

    def __init__(self, restarts_before: set[int]) -> None:
        self.restarts_before = restarts_before
        self.calls = 0
        self.orders: list[object] | None = []
        self.begin = SimpleNamespace(remote=self._begin)
        self.instruct = SimpleNamespace(remote=self._instruct)

    def _restart_if_due(self) -> None:
        if self.calls in self.restarts_before:
            self.orders = None
        self.calls += 1

    async def _begin(self, *_: Any) -> None:
        self._restart_if_due()
        self.orders = []

    async def _instruct(self, mark: bytes, order: object) -> tuple[()]:
        self._restart_if_due()
        if self.orders is None:
            raise Forgot("this fleet was restarted and has lost its state")
        self.orders.append(order)
        return ()


def test_a_fleet_that_restarts_while_it_is_restored_is_restored_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restarts, "_PAUSE_S", 0.0)
    # Call 0 gives the first order. The actor restarts before call 1, and again after call 2, which restores it.
    actor = RestartingActor({1, 3})
    fleet = RemoteFleet(actor, cast(FleetPlan, None), b"", b"")

    async def instruct_twice() -> None:
        for order in ("first", "second"):
            await fleet.instruct(cast(DispatchOrder, order))

    asyncio.run(instruct_twice())
    assert actor.orders == ["first", "second"]
