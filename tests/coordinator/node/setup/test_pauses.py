"""A node returns free memory where the C library can, and keeps running where it cannot."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import weakref
from types import SimpleNamespace

import pytest

from coordinator.consensus.validators import known_set
from coordinator.interval.statements.topics import Interval
from coordinator.node.setup import pauses


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("is_glibc", [True, False])
def test_returning_free_memory_never_ends_by_itself(monkeypatch: pytest.MonkeyPatch, is_glibc: bool) -> None:
    calls, rounds = list[ctypes.c_size_t](), iter(range(3))

    async def sleep(_: float) -> None:
        if next(rounds, None) is None:
            raise TimeoutError

    library = SimpleNamespace(malloc_trim=calls.append, mallopt=lambda *_: 1) if is_glibc else SimpleNamespace()
    monkeypatch.setattr(ctypes, "CDLL", lambda _: library)
    monkeypatch.setattr(asyncio, "sleep", sleep)
    record = Interval.decode(Interval(0, 900).encode())
    assert Interval.decode(record.encode()) is record
    validators = known_set(bytes(32), 7, (bytes(32),))
    monkeypatch.setattr(pauses, "_COLLECT_CPU_S", 0)
    cycle = asyncio.Event()
    cycle.itself = cycle
    gc.collect(1)
    garbage = weakref.ref(cycle)
    del cycle
    with pytest.raises(TimeoutError):
        asyncio.run(pauses.return_free_memory())
    assert garbage() is None
    assert len(calls) == (3 if is_glibc else 0)
    assert Interval.decode(record.encode()) is not record
    assert known_set(bytes(32), 7, (bytes(32),)) is not validators
