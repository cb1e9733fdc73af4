"""The energy that a contract's formula sees: import and export apart, in the interval in which they flowed.

A bill of the market has only net energy, and it includes the time without a schedule before its interval. For contracts
that began under protocol version 3, the bill also has the `Flows` of their resources. Where energy is estimated, it has
none, and the net energy counts for the bill's own interval.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from coordinator.extensions.contracts.terms import RENT, Gross, Terms, gross_of
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.schedules import credit
from coordinator.interval.statements.topics import Interval

_METERED = ("injected_wh", "withdrawn_wh", "group_injected_wh", "group_withdrawn_wh")
_OF_MARKET = ("scheduled_wh", "available_wh", "mean_price", "mark_price", "remaining_s")


class Piece(NamedTuple):
    """An interval for which a formula is evaluated, with the positions and the energy of its resources."""

    interval: Interval
    positions: Mapping[str, Position]
    gross_wh: Mapping[str, Gross]


def needs_flows(terms: Terms) -> bool:
    """Return whether a contract pays for metered energy. A baseline is net energy, so events compare it with net."""
    return terms.uses(*_METERED) and not terms.baseline_days and terms.payer != RENT


def bridges_gaps(terms: Terms) -> bool:
    """Return whether a contract with flows also applies to intervals without a market, as a tariff does."""
    return not terms.uses(*_OF_MARKET, "earlier_mark_price", "earlier_remaining_s")


def pieces(books: RegionIntervals, terms: Terms, interval: Interval, positions: Mapping[str, Position]) -> list[Piece]:
    """Divide an interval's bill for a contract with flows. The last piece is the interval itself."""
    parts = pieces_in_time(books, interval, positions)
    if bridges_gaps(terms):
        return parts
    sums = {
        name: (sum(part.gross_wh[name][0] for part in parts), sum(part.gross_wh[name][1] for part in parts))
        for name in positions
    }
    return [Piece(interval, positions, sums)]


def pieces_in_time(books: RegionIntervals, interval: Interval, positions: Mapping[str, Position]) -> list[Piece]:
    """Return a piece for each time without a schedule before an interval, and one for the interval."""
    gaps, found, rest = books.gaps(interval), [], dict(positions)
    flows = {
        name: books.flows(interval, name) or (*[(0, 0)] * len(gaps), gross_of(own)) for name, own in positions.items()
    }
    for place, gap in enumerate(gaps):
        gross_wh, part = {name: own[place] for name, own in flows.items()}, {}
        for name, own in rest.items():
            net_wh = gross_wh[name][0] - gross_wh[name][1]
            credited = credit(0, own.price, net_wh, gap.duration_s, own.imbalance_spread)
            part[name] = replace(own, power_w=0, metered_wh=net_wh, credited=credited)
            rest[name] = replace(own, metered_wh=own.metered_wh - net_wh, credited=own.credited - credited)
        found.append(Piece(gap, part, gross_wh))
    return [*found, Piece(interval, rest, {name: own[-1] for name, own in flows.items()})]
