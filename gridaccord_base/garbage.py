"""Lets Python's garbage collector run less often while a process keeps very many objects."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager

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
