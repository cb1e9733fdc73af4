"""Lets Python's garbage collector run less often while a process keeps very many objects."""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from types import ModuleType

YOUNG_OBJECTS = 50_000
"""New objects between two garbage collections. At Python's 700, the collector can take a seventh of the time."""


@contextmanager
def rare_collections() -> Iterator[None]:
    """Collect garbage rarely within a `with` block."""
    thresholds = gc.get_threshold()
    gc.set_threshold(YOUNG_OBJECTS)
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)


def import_without_collections(name: str) -> ModuleType:
    """Import a module. The collector would take a tenth of that time, although nearly all new objects stay."""
    if name in sys.modules or not gc.isenabled():
        return import_module(name)
    gc.disable()
    try:
        return import_module(name)
    finally:
        # This makes all objects old without a scan. If the program has frozen objects itself, these must stay frozen.
        if not gc.get_freeze_count():
            gc.freeze()
            gc.unfreeze()
        gc.enable()
