"""Groups values by a key. Unlike `itertools.groupby`, it needs no sorted input."""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import TypeVar

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


def grouped(pairs: Iterable[tuple[_Key, _Value]]) -> dict[_Key, list[_Value]]:
    """Return the values of each key. Keys and values keep their order."""
    groups: dict[_Key, list[_Value]] = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups


def batched(values: Iterable[_Value], size: int) -> Iterator[tuple[_Value, ...]]:
    """Yield the values in tuples of at most `size`. Python has this function from version 3.12 on."""
    rest = iter(values)
    while batch := tuple(islice(rest, size)):
        yield batch
