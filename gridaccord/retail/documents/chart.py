"""The bars of an invoice's chart: the energy of each day. Energy that the customer took points up."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate, count
from operator import sub
from typing import NamedTuple

from coordinator.extensions.retail.records import Day, Item

HEIGHT, _STEPS_MAX = 130, 5
_FROM_TOP = (Item.FROM_GRID, Item.FROM_COMMUNITY, Item.FROM_CONTRACT, Item.TO_CONTRACT, Item.TO_COMMUNITY, Item.TO_GRID)


class Bar(NamedTuple):
    item: Item
    top: float
    height: float


@dataclass(frozen=True, slots=True)
class Chart:
    """The bars of each day, and the height and kWh of each line of the axis. Heights count from the top."""

    days: list[list[Bar]]
    lines: list[tuple[float, str]]


def chart_of(days: Sequence[Day]) -> Chart:
    taken_wh = max((day.from_grid_wh + day.from_community_wh + day.from_contract_wh for day in days), default=0)
    given_wh = max((day.to_grid_wh + day.to_community_wh + day.to_contract_wh for day in days), default=0)
    steps_wh = (digit * 10**power for power in count(1) for digit in (1, 2, 5))
    step_wh: int = next(one for one in steps_wh if one * _STEPS_MAX >= taken_wh + given_wh)
    above, below = max(1, -(-taken_wh // step_wh)), max(0, -(-given_wh // step_wh))

    def level(wh: int) -> float:
        return round(HEIGHT * (above - wh / step_wh) / (above + below), 1)

    def bars(day: Day) -> list[Bar]:
        sources_wh = day.from_grid_wh, day.from_community_wh, day.from_contract_wh
        sinks_wh = day.to_contract_wh, day.to_community_wh, day.to_grid_wh
        edges_wh = list(accumulate((sum(sources_wh), *sources_wh, *sinks_wh), sub))
        spans_wh = zip(_FROM_TOP, edges_wh, edges_wh[1:], strict=False)
        return [
            Bar(item, level(high), round(level(low) - level(high), 1)) for item, high, low in spans_wh if high > low
        ]

    lines = [(level(step * step_wh), f"{abs(step) * step_wh / 1000:,.10g}") for step in range(-below, above + 1)]
    return Chart([bars(day) for day in days], lines)
