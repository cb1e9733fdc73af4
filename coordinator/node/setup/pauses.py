"""Keeps Python's garbage collector from stalling a node for seconds, and returns free memory to the system.

A full collection visits all objects, and a large ledger has millions of them in memory. Visiting the ledger's objects
is useless: the collector frees only reference cycles, and these objects form none.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import time

from coordinator.consensus.validators import known_set
from coordinator.ledger.formats.codec import forget_decoded

_LONG_S = 0.1
_YOUNG_OBJECTS = 10_000
"""New objects between two collections. At Python's 700, most would be scanned just before they are freed."""
_TRIM_S = 10.0
_COLLECT_CPU_S = 30.0
"""Work between two full collections. Python waits for a million more objects, which a steady node never has."""
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_FREE_END_BYTES, _MAPPED_BYTES = 128 * 2**10, 32 * 2**20


class _Freezer:
    """After a slow full collection, tells the garbage collector to skip all existing objects from then on."""

    def __init__(self) -> None:
        self._began_s = 0.0

    def __call__(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] < 2:
            return
        if phase == "start":
            self._began_s = time.thread_time()
        elif time.thread_time() - self._began_s > _LONG_S:
            gc.freeze()


_FREEZER = _Freezer()


def shorten_pauses() -> None:
    """Keep this process's garbage collection pauses short from now on."""
    if _FREEZER not in gc.callbacks:
        gc.callbacks.append(_FREEZER)
        # Imported modules are never freed, and scanning their objects takes as long as making several blocks.
        gc.freeze()
        gc.set_threshold(_YOUNG_OBJECTS)


def forget_recent() -> None:
    """Empty the caches that would slowly fill up with the records of past blocks and the validators of past epochs."""
    forget_decoded()
    known_set.cache_clear()


def return_free_pages() -> None:
    """Give the heap's free pages back to the system, if the C library can."""
    library = ctypes.CDLL(None)
    if hasattr(library, "malloc_trim"):
        library.malloc_trim(ctypes.c_size_t(0))


async def return_free_memory() -> None:
    """Drop decoded records and reference cycles, and return the heap's free pages to the system, until cancelled.

    A node's threads allocate from many arenas, and glibc keeps free pages in the middle and at the end of each. The
    process would therefore grow until every arena has reached its own peak.
    """
    library = ctypes.CDLL(None)
    is_glibc = hasattr(library, "malloc_trim")
    if is_glibc:
        # `malloc_trim` skips the end of a thread's arena. `free` trims it, but by default at an ever larger threshold.
        library.mallopt(_M_TRIM_THRESHOLD, _FREE_END_BYTES)
        # The call above also fixes this threshold. At a low one, each large array would need new pages.
        library.mallopt(_M_MMAP_THRESHOLD, _MAPPED_BYTES)
    collected_s = time.process_time()
    while True:
        await asyncio.sleep(_TRIM_S)
        forget_recent()
        if time.process_time() - collected_s >= _COLLECT_CPU_S:
            gc.collect()
            collected_s = time.process_time()
        if is_glibc:
            await asyncio.to_thread(return_free_pages)
