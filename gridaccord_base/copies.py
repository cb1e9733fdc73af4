"""Lets the copies of a simulation share the objects that are the same for all of them."""

from typing import Self


class SharedByCopies:
    """`copy.deepcopy` returns such an object itself."""

    __slots__ = ()

    def __deepcopy__(self, memo: object) -> Self:
        return self
