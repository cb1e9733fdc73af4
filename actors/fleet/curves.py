"""The offers of one resource in many intervals, packed into arrays. As objects, they need ten times the memory."""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Sequence
from itertools import chain
from typing import overload

from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step


class Curves(Sequence[Curve]):
    """A sequence of curves that is equal to the tuple of these curves. A repeated curve takes no room again."""

    __slots__ = ("_last", "_numbers", "_starts")

    def __init__(self, curves: Iterable[Curve] = ()) -> None:
        self._numbers = array("q")
        """For each curve: its number of steps, its fixed power and cost, and the width and price of each step."""
        self._starts = array("I")
        self._last: Curve | None = None
        for curve in curves:
            self.append(curve)

    def append(self, curve: Curve) -> None:
        """Add the curve of the next interval."""
        if curve == self._last:
            self._starts.append(self._starts[-1])
            return
        self._starts.append(len(self._numbers))
        self._numbers.extend((len(curve.steps), curve.fixed_w, curve.fixed_cost_micro_per_h, *chain(*curve.steps)))
        self._last = curve

    def __len__(self) -> int:
        return len(self._starts)

    @overload
    def __getitem__(self, place: int) -> Curve: ...

    @overload
    def __getitem__(self, place: slice) -> tuple[Curve, ...]: ...

    def __getitem__(self, place: int | slice) -> Curve | tuple[Curve, ...]:
        return tuple(map(self._at, self._starts[place])) if isinstance(place, slice) else self._at(self._starts[place])

    def _at(self, start: int) -> Curve:
        if start == self._starts[-1] and self._last is not None:
            return self._last
        count, fixed_w, fixed_cost = self._numbers[start : start + 3]
        steps = self._numbers[start + 3 : start + 3 + 2 * count]
        return Curve(fixed_w, tuple(map(Step, steps[::2], steps[1::2])), fixed_cost)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Curves | tuple) and self[:] == other[:]

    def __hash__(self) -> int:
        return hash(self[:])

    def __repr__(self) -> str:
        """Return the text of a tuple, from which the digest of a plan is made."""
        return repr(self[:])
