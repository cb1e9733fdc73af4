"""Values given flows between regions at given prices, by the rule of `congestion_rent`.

A market with two stages values the flows of the day-ahead market twice: at its own prices, and at those of real time.
Each tie-line then has one payment, which its from-region receives from its to-region:

    mean price * flow - susceptance * (from_price - to_price - shadow price) * mean angle

The first term shares the rent of the tie-line equally. Over all tie-lines of a region, the second one adds up to its
compensation for loop flows, because optimal prices balance these products at each bus.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, divide_half_even

_TWICE_THE_UNIT = 2 << (ANGLE_BITS + PRICE_BITS)


class Crossing(NamedTuple):
    """A tie-line or link between two regions. Each pair begins with the from-end.

    Prices are in 2**-20 micro-units per MWh, and angles in 2**-40 rad. A link has no susceptance, nor does a tie-line
    that is out of service at these prices. `own_prices` has the parts of the `shadow_price` that come from the rows of
    one region, such as those for its losses.
    """

    regions: tuple[str, str]
    prices: tuple[int, int]
    flow_w: int
    angles: tuple[int, int] = (0, 0)
    susceptance_w_per_rad: int = 0
    shadow_price: int = 0
    own_prices: Sequence[tuple[str, int]] = ()


def worth_of_flows(crossings: Iterable[Crossing]) -> Counter[str]:
    """Return what each region receives, in W times micro-units per MWh. The amounts sum to zero."""
    worth = Counter[str]()
    for crossing in crossings:
        sender, receiver = crossing.regions
        beyond_limits = crossing.prices[0] - crossing.prices[1] - crossing.shadow_price
        energy = sum(crossing.prices) * crossing.flow_w << ANGLE_BITS
        loop_flow = crossing.susceptance_w_per_rad * beyond_limits * sum(crossing.angles)
        paid = divide_half_even(energy - loop_flow, _TWICE_THE_UNIT)
        worth[sender] += paid
        worth[receiver] -= paid
        by_angles = crossing.susceptance_w_per_rad * (crossing.angles[0] - crossing.angles[1])
        for owner, price in crossing.own_prices:
            half_of_rent = divide_half_even(-price * by_angles, _TWICE_THE_UNIT)
            worth[owner] += 2 * half_of_rent
            worth[sender] -= half_of_rent
            worth[receiver] -= half_of_rent
    return worth
