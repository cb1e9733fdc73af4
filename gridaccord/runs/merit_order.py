"""Balances the real power of a grid with its free units, as the control of its frequency would.

An area is a set of buses that branches join. Power is in W, and is positive for injection.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MarketRules

_ROUNDING_W = MarketRules().tolerance_w
"""A schedule may miss the balance of an area by this much."""
_MOST_PASSES = 16
"""A converter that is cut upsets its other carriers, which the next pass balances."""


@dataclass(slots=True)
class Injector:
    """A resource and its power. `ratios` has the power that each area gets for 1 W of it.

    Only a free unit has an `offer`. Stores and converters are `cut_last`.
    """

    power_w: int
    ratios: Mapping[int, float]
    offer: Curve | None = None
    cut_last: bool = False


class Link(NamedTuple):
    """A controllable link, and the most that it can carry in each direction."""

    from_area: int
    to_area: int
    forward_w: int
    backward_w: int


class Areas:
    """The surplus of each area, after the `links` have carried all that they can to the areas that lack power."""

    def __init__(self, surplus_w: Sequence[float], links: Sequence[Link]) -> None:
        self.surplus_w = list(surplus_w)
        self.link_w = [0.0] * len(links)
        self._links = links
        for area, own_w in enumerate(surplus_w):
            if own_w > 0:
                self.surplus_w[area] -= self.absorb(area, 1, own_w)
        self.surplus_w = [left_w if abs(left_w) > _ROUNDING_W else 0.0 for left_w in self.surplus_w]

    def absorb(self, area: int, sign: int, most_w: float) -> float:
        """Inject more in an area, or less if `sign` is -1, as far as an area within reach needs it. Return how much."""
        left_w = most_w
        while left_w > 0 and (found := self._nearest_need(area, sign)):
            target, room_w, path = found
            moved_w = min(left_w, room_w, -sign * self.surplus_w[target])
            for link, direction in path:
                self.link_w[link] += direction * moved_w
            self.surplus_w[target] += sign * moved_w
            left_w -= moved_w
        return most_w - left_w

    def _nearest_need(self, start: int, sign: int) -> tuple[int, float, list[tuple[int, int]]] | None:
        """Return an area in need, the room on the way there, and each link of that way with its direction."""
        ways: list[tuple[int, float, list[tuple[int, int]]]] = [(start, inf, [])]
        seen = {start}
        for area, room_w, path in ways:
            if sign * self.surplus_w[area] <= -1:
                return area, room_w, path
            for number, link in enumerate(self._links):
                for near, far, direction in (link.from_area, link.to_area, sign), (link.to_area, link.from_area, -sign):
                    free_w = (link.forward_w if direction > 0 else link.backward_w) - direction * self.link_w[number]
                    if near == area and far not in seen and free_w >= 1:
                        seen.add(far)
                        ways.append((far, min(room_w, free_w), [*path, (number, direction)]))
        return None


def balance(injectors: Sequence[Injector], losses_w: Sequence[float], links: Sequence[Link]) -> None:
    """Change the power of the injectors until each area covers its losses."""
    for _ in range(_MOST_PASSES):
        surplus_w = [-loss_w for loss_w in losses_w]
        for injector in injectors:
            for area, ratio in injector.ratios.items():
                surplus_w[area] += ratio * injector.power_w
        areas = Areas(surplus_w, links)
        if not any(areas.surplus_w):
            return
        for sign in (1, -1):
            _activate(injectors, areas, sign)
        for area, left_w in enumerate(areas.surplus_w):
            if abs(left_w) > _ROUNDING_W:
                _cut(injectors, area, left_w)


def _activate(injectors: Sequence[Injector], areas: Areas, sign: int) -> None:
    """Raise the cheapest free steps, or lower the dearest running ones: the merit order of balancing energy."""
    steps = [(price, room_w, unit) for unit in injectors for price, room_w in free_steps(unit, sign)]
    for _, room_w, unit in sorted(steps, key=lambda step: sign * step[0]):
        (area,) = unit.ratios
        unit.power_w += sign * round(areas.absorb(area, sign, room_w))


def free_steps(unit: Injector, sign: int) -> Iterator[tuple[int, int]]:
    """Yield the price and the width of each offered step above the unit's power, or below it if `sign` is -1."""
    if unit.offer is None:
        return
    from_w = unit.offer.fixed_w
    if sign > 0 and unit.power_w < from_w:
        yield MarketRules().price_floor_micro_per_mwh, from_w - unit.power_w  # The unit is curtailed.
    for width_w, price in unit.offer.steps:
        running_w = min(max(unit.power_w - from_w, 0), width_w)
        yield price, width_w - running_w if sign > 0 else running_w
        from_w += width_w


def _cut(injectors: Sequence[Injector], area: int, surplus_w: float) -> None:
    """Cut all withdrawals of an area that lacks power by the same share, or all injections of one with a surplus."""
    causes = [one for one in injectors if one.power_w * one.ratios.get(area, 0) * surplus_w > 0]
    causes = [one for one in causes if not one.cut_last] or causes
    if not causes:
        return
    share = min(1.0, surplus_w / sum(one.power_w * one.ratios[area] for one in causes))
    carried_w = 0.0
    for one in causes:
        # Each passes its rounding on, so that those of many households do not add up.
        exact_w = one.power_w * (1 - share) + carried_w / one.ratios[area]
        one.power_w = round(exact_w)
        carried_w = (exact_w - one.power_w) * one.ratios[area]
