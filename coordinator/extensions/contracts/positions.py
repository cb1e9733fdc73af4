"""Lets a contract that replaces the market's price also replace the price of day-ahead positions.

The market pays a position at the day-ahead price, and takes it back at the real-time price. The contract does the same:

    payment = formula(meters, real-time prices)
            + formula(positions, day-ahead prices) - formula(positions, real-time prices)

A fixed price thus passes the whole gain or loss of a position to the other party. A community passes on a part.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import NamedTuple

from coordinator.extensions.contracts.formula import FormulaError
from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.terms import PPM, RENT, Gross, Terms, gross_of, payment
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.schedules import scheduled_wh
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int64, Record
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import CENT_MICRO
from coordinator.scheduling.pricing.settlement import amount_micro


@dataclass(frozen=True, slots=True)
class Sale(Record):
    """The power that a resource has sold a day ahead, and its price in micro-units per MWh. A purchase is negative."""

    power_w: Int64
    price: Int64


@dataclass(frozen=True, slots=True)
class StoredSales(Record):
    """The day-ahead result of one interval. Late readings need this copy, because the chain soon forgets a plan."""

    by_resource: tuple[tuple[str, Sale], ...]
    bus_prices: tuple[tuple[str, Int64], ...]
    mean_price: Int64


class Sales(NamedTuple):
    """The `StoredSales` of an interval, by name."""

    by_resource: Mapping[str, Sale]
    bus_prices: Mapping[str, int]
    mean_price: int


@lru_cache(maxsize=8)
def decoded_sales(entry: bytes) -> Sales:
    """Decode `StoredSales` once for all contracts of their interval."""
    stored = StoredSales.decode(entry)
    return Sales(dict(stored.by_resource), dict(stored.bus_prices), stored.mean_price)


def covers_positions(terms: Terms) -> bool:
    """Return whether a contract replaces the market's price. Fees, hedges, events and rights come on top of it."""
    return bool(terms.covers_ppm or terms.uses("billed")) and not terms.baseline_days and terms.payer != RENT


def for_positions_micro(
    terms: Terms,
    interval: Interval,
    scheduled: Mapping[str, Position],
    prices: Prices,
    at_buses: Mapping[str, int],
    month_wh: Gross,
    sales: Sales,
) -> int:
    """Return the amount beyond the `payment` of real time, which takes the same arguments. Raises FormulaError."""
    own = {name: sales.by_resource.get(name, Sale(0, row.price >> PRICE_BITS)) for name, row in scheduled.items()}
    if not any(sale.power_w for sale in own.values()):
        return 0
    sold = {}
    bought_back = {}
    for name, row in scheduled.items():
        sold[name] = _delivered(row, own[name].power_w, own[name].price << PRICE_BITS, interval)
        bought_back[name] = _delivered(row, own[name].power_w, row.price, interval)
    ahead = replace(prices, mean=sales.mean_price)
    ahead_at_buses = {bus: sales.bus_prices.get(bus, price) for bus, price in at_buses.items()}
    gross_wh = {name: gross_of(row) for name, row in sold.items()}

    def difference_micro(both_ways_wh: int) -> int:
        flows_wh = {
            name: (injected_wh + both_ways_wh, withdrawn_wh + both_ways_wh)
            for name, (injected_wh, withdrawn_wh) in gross_wh.items()
        }
        sold_micro = payment(terms, interval, sold, ahead, ahead_at_buses, month_wh=month_wh, gross_wh=flows_wh)
        return sold_micro - payment(
            terms, interval, bought_back, prices, at_buses, month_wh=month_wh, gross_wh=flows_wh
        )

    try:
        return difference_micro(0)
    except FormulaError:
        # A formula may divide by an energy that the meters always have, but that nobody has sold a day ahead.
        least_covered_wh = -(-PPM // (terms.covers_ppm or PPM))
        return _limit_micro(difference_micro, least_covered_wh)


def _limit_micro(amount_at: Callable[[int], int], step_wh: int) -> int:
    """Return the limit of an amount as an energy approaches 0. Raises FormulaError if the amount has no limit.

    The line through f(x) and f(2x) meets 0 at 2 f(x) - f(2x). Two such lines must agree within a cent.
    """
    near_micro, middle_micro, far_micro = (amount_at(steps * step_wh) for steps in (1, 2, 4))
    limit_micro = 2 * near_micro - middle_micro
    if abs(2 * middle_micro - far_micro - limit_micro) > CENT_MICRO:
        raise FormulaError("it divides by an energy of 0; add a condition for that case")
    return limit_micro


def _delivered(row: Position, power_w: int, price: int, interval: Interval) -> Position:
    """Return the bill of a resource that offers and delivers this power. `price` is in 2**-20 micro-units per MWh."""
    return replace(
        row,
        power_w=power_w,
        available_w=max(0, power_w),
        price=price,
        metered_wh=scheduled_wh(power_w, interval.duration_s),
        credited=amount_micro(power_w * price, interval.duration_s, PRICE_BITS),
    )
