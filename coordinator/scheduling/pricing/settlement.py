"""The payments of the day-ahead market, in micro-units. Studies and chains share these functions.

The real-time bill pays all energy at the real-time price. A resource therefore gets its position at the day-ahead
price, and buys it back at the real-time price. In sum, only its deviation is settled in real time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.scheduling.disclosure import FACTOR_ONE
from coordinator.scheduling.model import MILLION, SECONDS_PER_HOUR
from coordinator.scheduling.pricing.result import Part, Position, Priced, Terms
from coordinator.scheduling.reserves import NO_SIDES


class Payment(NamedTuple):
    """What a resource receives besides its real-time bill. `reserve_cost` is no payment: it is what it asked for.

    It could not deliver `missing_reserve_w` of its awards, and has thereby lost the `forgone_margin`.
    `room` is a responder's payment for its room at day-ahead prices. Its bill has the deviation (see `sold_power`).
    """

    day_ahead: int
    bought_back: int
    reserve: int
    reserve_charge: int
    reserve_cost: int
    missing_reserve_w: int = 0
    forgone_margin: int = 0
    room: int = 0

    @property
    def revenue(self) -> int:
        """What counts against the costs of a unit."""
        return self.day_ahead + self.bought_back + self.reserve + self.room

    @property
    def total(self) -> int:
        return self.revenue + self.reserve_charge


def amount_micro(power_times_price: int, duration_s: int, price_bits: int = 0) -> int:
    """Return the worth of a power in W at a price in micro-units per MWh, which may have `price_bits` more digits."""
    return divide_half_even(power_times_price * duration_s, (MILLION * SECONDS_PER_HOUR) << price_bits)


def _reserve_bill(terms: Terms, part: Part, number: int, reserves_w: Sequence[int] = ()) -> int:
    """Return a region's share of what these or all reserves earn, as power times price, by its part of each product."""
    total, prices = terms.total(number), terms.intervals[number].reserve_prices
    products = zip(prices, reserves_w or total.held_w, part[number].required_w, total.required_w, strict=True)
    return sum(price * held_w * own_w // whole_w for price, held_w, own_w, whole_w in products if whole_w)


def worth_of_part(terms: Terms, part: Part, number: int) -> int:
    """Return what a region sells to the others in an interval, as power times price: energy, and reserve."""
    cleared, own = terms.intervals[number], part[number]
    energy = _worth(cleared.row_prices, own.row_w) - _worth(own.link_prices, cleared.link_w)
    return energy + worth_of_reserve(terms, part, number)


def worth_of_reserve(terms: Terms, part: Part, number: int) -> int:
    """Return what a region's awards earn beyond its bill for reserves, as power times price."""
    return _worth(terms.intervals[number].reserve_prices, part[number].held_w) - _reserve_bill(terms, part, number)


def _worth(prices: Sequence[int], powers_w: Sequence[int]) -> int:
    return sum(price * power_w for price, power_w in zip(prices, powers_w, strict=True))


def reserve_refunds_micro(
    priced: Priced, start_s: int, duration_s: int, missing_w: Mapping[str, tuple[int, int]]
) -> tuple[int, ...]:
    """Return the sum that each region of a result gets back for the `missing_w` of this region's holders.

    Regions share it as they share the bill. A result without borders has no refunds between regions.
    """
    terms = priced.terms
    if not (missing_w and terms.borders):
        return ()
    number = start_s // priced.duration_s
    unheld_w = [*unheld_reserves_w(priced, missing_w).values()]
    return tuple(amount_micro(_reserve_bill(terms, part, number, unheld_w), duration_s) for part in terms.parts)


def unheld_reserves_w(priced: Priced, missing_w: Mapping[str, tuple[int, int]]) -> dict[str, int]:
    """Return what a region's holders lack of each product."""
    sides = priced.book.reserves.sides() if missing_w else {}
    lacking = [award for name in missing_w for award in zip(sides.get(name, NO_SIDES), missing_w[name], strict=True)]
    return {
        product.name: sum(power_w for side, power_w in lacking if product.name in side.counts_for)
        for product in priced.terms.products
    }


def reserve_bill_micro(
    priced: Priced, number: int, duration_s: int, missing_w: Mapping[str, tuple[int, int]], refund_micro: int
) -> int:
    """Return a region's bill for reserves, less what its holders cannot deliver, and less its net refund."""
    terms = priced.terms
    bill = _reserve_bill(terms, terms.parts[terms.regions.index(priced.book.region)], number)
    withheld = _worth(terms.intervals[number].reserve_prices, [*unheld_reserves_w(priced, missing_w).values()])
    return max(0, amount_micro(bill - withheld, duration_s) - refund_micro)


def net_refunds_micro(regions: Sequence[str], given_micro: Mapping[str, Sequence[int]]) -> dict[str, int]:
    """Return the sum that each region gets of the `reserve_refunds_micro` of all, less the sum that it gives."""
    net_micro = dict.fromkeys(regions, 0)
    for giver in regions:
        for receiver, amount in zip(regions, given_micro.get(giver, ()), strict=False):
            net_micro[giver] -= amount
            net_micro[receiver] += amount
    return net_micro


def day_ahead_room_rents(
    priced: Priced, number: int, rows: Iterable[tuple[str, int]]
) -> tuple[Counter[str], Counter[str]]:
    """Return the day-ahead rent of each terminal in some `room_rows`, and the part of it above the unit's position.

    Both are power times price. The rest of the rent makes up for the lower price at the terminal.
    """
    cleared = priced.terms.intervals[number]
    position_at = {position.site: position for position in priced.positions}
    rents = Counter[str]()
    unsold = Counter[str]()
    for terminal, row in rows:
        if cleared.row_prices[row] and (position := position_at.get(terminal)):
            weight = priced.book.factors[cleared.network][row][priced.book.sites.index(terminal)]
            limit_w = priced.terms.networks[cleared.network].rows[row].max_w
            rents[terminal] -= cleared.row_prices[row] * limit_w
            unsold[terminal] -= cleared.row_prices[row] * (limit_w - weight * position.power_w[number] // FACTOR_ONE)
    return rents, unsold


def feeder_room_costs(priced: Priced, number: int) -> dict[str, int]:
    """Return the day-ahead cost of the room for the losses of feeders, as power times price, by terminal.

    Each responder whose room for such a loss has a price is listed. Those of other regions cost this region nothing.
    """
    cleared = priced.terms.intervals[number]
    bounds = priced.terms.networks[cleared.network].rows
    rows = [(one.line, row) for row, one in enumerate(bounds) if cleared.row_prices[row] and one.is_feeder_room]
    _, unsold = day_ahead_room_rents(priced, number, rows)
    return {terminal: unsold[terminal] for terminal, _ in rows}


def payments(
    priced: Priced,
    start_s: int,
    duration_s: int,
    real_time_price: Callable[[Position], int],
    missing_w: Mapping[str, tuple[int, int]] = MappingProxyType({}),
    reserve_shares_micro: Sequence[int] = (),
    stopped: Container[str] = (),
) -> dict[str, Payment]:
    """Return the payments of a real-time interval, which begins `start_s` after the day, by resource.

    Real-time prices are in 2**-20 micro-units per MWh. `missing_w` has the upward and downward reserve that is not
    paid. `reserve_shares_micro` has each position's charge for reserve, as a negative amount. Without them, none pays.
    The `stopped` resources offer no power in real time. They can pick up nothing, so they forfeit their unsold room.
    """
    terms = priced.terms
    number = start_s // priced.duration_s
    prices = dict(priced.prices)
    sides = priced.book.reserves.sides()

    def for_awards(name: str, awards_w: Sequence[int]) -> tuple[int, int]:
        """Return what awards earn, and what their holder has asked for them."""
        awards = [award for award in zip(sides.get(name, NO_SIDES), awards_w, strict=True) if award[1]]
        earned = sum(award_w * terms.shadow_price(number, side.counts_for) for side, award_w in awards)
        return earned, sum(award_w * side.price for side, award_w in awards)

    withheld = {name: for_awards(name, powers_w) for name, powers_w in missing_w.items()}
    room_rents, unsold_rents = day_ahead_room_rents(priced, number, terms.room_rows(number))
    found = {}
    for position, charge in zip(priced.positions, reserve_shares_micro or [0] * len(priced.positions), strict=True):
        if name := position.name:
            power_w = position.power_w[number]
            earned, asked = for_awards(name, (position.up_w[number], position.down_w[number]))
            not_earned, not_asked = withheld.get(name, (0, 0))
            forfeited = unsold_rents[position.site] if name in stopped else 0
            room_micro = amount_micro(room_rents[position.site] - forfeited, duration_s)
            found[name] = Payment(
                amount_micro(power_w * prices[position.site][number], duration_s),
                -amount_micro(power_w * real_time_price(position), duration_s, PRICE_BITS),
                amount_micro(earned - not_earned, duration_s),
                charge,
                amount_micro(asked - not_asked, duration_s),
                sum(missing_w.get(name, ())),
                amount_micro(not_earned - not_asked + forfeited, duration_s),
                room_micro,
            )
    return found
