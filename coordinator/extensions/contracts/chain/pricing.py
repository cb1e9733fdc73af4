"""Stores the prices that formulas use, when an interval gets its schedule."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.extensions.contracts.chain.books import (
    BUS,
    CONTRACT,
    FIRST_OF_VERSION_2,
    MARK,
    PRICES,
    RIGHT,
    SALES,
    Contract,
)
from coordinator.extensions.contracts.formula import FormulaError
from coordinator.extensions.contracts.origin import Certificates
from coordinator.extensions.contracts.positions import Sale, StoredSales
from coordinator.extensions.contracts.prices import Mark, Prices, bus_prices, congestion_rent, mean_price
from coordinator.extensions.contracts.terms import payment
from coordinator.extensions.day_ahead.books import DayAhead
from coordinator.extensions.day_ahead.settling import due_micro
from coordinator.interval.chain.region import (
    RegionIntervals,
)
from coordinator.interval.chain.region.sites import has_sites
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.schedules import Dispatch
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from coordinator.market.fixed_point import PRICE_BITS


def on_dispatch(context: Context, payload: bytes) -> None:
    """Store the prices of a new schedule, and its congestion rent."""
    interval, books, records = Dispatch.decode(payload).interval, RegionIntervals(context), context.records
    _note_first_of_v2(context, interval)
    positions, key, earlier = books.positions(interval), PRICES + interval.encode(), records.find(MARK, Mark)
    at_buses = bus_prices(books, interval, positions) if any(records.items(BUS)) else {}
    for bus, price in at_buses.items():
        if any(records.items(BUS + bus.encode() + b"\0")):
            records.put(key + bus.encode(), price.to_bytes(8, "big", signed=True))
    mean, wanted = _mean_price(context, interval, positions), 0
    for right, _ in records.items(RIGHT):
        found = records.find(CONTRACT + right[len(RIGHT) :], Contract)
        if found is not None and found.is_in_force(interval):
            with suppress(FormulaError):  # Billing will hit the same error and end the contract.
                wanted += max(0, payment(found.terms, interval, {}, Prices(mean), at_buses))
    transfer = books.escrow.expected_amount(books.nonce(interval), NEUTRAL, books.parameters.asset) or 0
    mark = (earlier or Mark()).following(interval.start_s, mean)
    for_positions_micro = due_micro(context, interval)
    if for_positions_micro is not None and books.applies(Rule.COVERED_POSITIONS, interval):
        records.put(SALES + interval.encode(), _sales(context, interval, positions).encode())
    rent = congestion_rent(interval, positions.values(), transfer - (for_positions_micro or 0))
    if books.is_suspended(interval):
        rent = 0  # The money that is left over pays for imports.
    records.put(MARK, mark.encode())
    records.put(key, Prices(mean, mark.price, earlier, rent, wanted).encode())


def _note_first_of_v2(context: Context, interval: Interval) -> None:
    """Note the first schedule under version 2 or later. Corrections of earlier ones keep the formulas of version 1."""
    if Rule.SYMMETRIC_LOGIC.applies(context.view) and context.records.get(FIRST_OF_VERSION_2) is None:
        context.records.put(FIRST_OF_VERSION_2, interval.encode())


def _sales(context: Context, interval: Interval, scheduled: Mapping[str, Position]) -> StoredSales:
    """Return the day-ahead result of the scheduled resources. The market pays no other positions."""
    planned = DayAhead.of(context.view).plan_at(interval.start_s)
    assert planned is not None, "positions are due"
    assert planned.priced is not None, "positions are due"
    period = (interval.start_s - planned.day.start_s) // planned.priced.duration_s
    price_at = {site: prices[period] for site, prices in planned.priced.prices}
    sales = {
        position.name: Sale(position.power_w[period], price_at[position.site])
        for position in planned.priced.positions
        if position.name in scheduled
    }
    rows = {
        name: replace(scheduled[name], power_w=sale.power_w, price=sale.price << PRICE_BITS)
        for name, sale in sales.items()
    }
    return StoredSales(tuple(sales.items()), tuple(price_at.items()), _mean_price(context, interval, rows))


def _mean_price(context: Context, interval: Interval, positions: Mapping[str, Position]) -> int:
    return mean_price(_electric(context, interval, positions) or positions.values())


def _electric(context: Context, interval: Interval, positions: Mapping[str, Position]) -> list[Position]:
    """Return the positions at electricity buses. It makes no sense to average the prices of different carriers."""
    books, sites = RegionIntervals(context), Certificates.of(context.view)
    if not has_sites(sites.records):
        return list(positions.values())
    return [
        row
        for name, row in positions.items()
        if (one := books.resource(name)) and sites.site(one.bus, interval) == Site()
    ]
