"""Keeps Python's garbage collector from stalling a node for seconds.

A full collection visits all objects, and a large ledger has millions of them in memory. Visiting the ledger's objects
is useless: the collector frees only reference cycles, and these objects form none.
"""

from __future__ import annotations

import gc
import time

_LONG_S = 0.1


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
