"""Gateways cannot keep each other's readings out of a node."""

from __future__ import annotations

import asyncio
import datetime
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.meter_batch import BATCH_MAX
from coordinator.node.services import batch_intake
from coordinator.node.services.batch_intake import BatchIntake
from coordinator.node.setup.errors import Busy
from coordinator.node.setup.identity import Identity, Role
from protos.gridaccord.v1 import service_pb2 as pb

NOW = datetime.datetime.now(datetime.UTC)


def gateway(organization: str) -> Identity:
    return Identity(f"{organization}-gateway", organization, bytes(32), (Role.GATEWAY,), 1, NOW, NOW)


async def never() -> AsyncIterator[pb.ReadingsPart]:
    await asyncio.Event().wait()
    yield pb.ReadingsPart()


def test_a_stalled_upload_may_be_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(batch_intake, "_PART_S", 0.01)
    queue: Any = SimpleNamespace(kept_bytes=0)
    intake = BatchIntake("alpha", queue, queue)
    for _ in range(2):
        with pytest.raises(Busy, match="did not arrive within"):
            asyncio.run(intake.submit(gateway("alpha"), pb.ReadingsPart(size=2, data=b"x"), never()))


def test_slow_gateways_of_others_do_not_keep_out_the_own_one() -> None:
    """Regression: two gateways that announced long batches and sent them byte by byte blocked all others."""
    queue: Any = SimpleNamespace(kept_bytes=0)
    intake = BatchIntake("alpha", queue, queue)

    async def nothing() -> AsyncIterator[pb.ReadingsPart]:
        parts: tuple[pb.ReadingsPart, ...] = ()
        for part in parts:
            yield part

    async def scenario() -> None:
        first = pb.ReadingsPart(size=BATCH_MAX, data=b"x")
        slow = [asyncio.create_task(intake.submit(gateway(name), first, never())) for name in ("beta", "gamma")]
        await asyncio.sleep(0)
        with pytest.raises(Busy, match="beta-gateway is already sending"):
            await intake.submit(gateway("beta"), first, nothing())
        with pytest.raises(Busy, match="use your own node"):
            await intake.submit(gateway("delta"), first, nothing())
        with pytest.raises(InvalidReadings, match="the upload ended after 1 of"):
            await intake.submit(gateway("alpha"), first, nothing())
        for task in slow:
            task.cancel()

    asyncio.run(scenario())
