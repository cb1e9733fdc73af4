"""The units of a region that pick up lost power in an interval (see `topology.pickup`).

They follow from the region's grid, its final offers and its plan. So every validator and auditor finds the same ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Annotated

from coordinator.interval.statements.schedules import ROWS_MAX, Curve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int64, Record, Size
from topology.grid import TERMINAL, Terminal, terminal_site
from topology.pickup import Responder, running_responders, shares_in_force


@dataclass(frozen=True, slots=True)
class PlannedShare(Record):
    """A unit's share in the plan. A committed unit also has its lowest and highest power, which its offer may hide."""

    resource: str
    share: Int64
    available_w: tuple[Int64, Int64] | None = None


@dataclass(frozen=True, slots=True)
class PlannedShares(Record):
    """The planned shares of an interval, as they stand when its gate closes."""

    interval: Interval
    units: Annotated[tuple[PlannedShare, ...], Size(0, ROWS_MAX)]


def responders_of(
    terminals: Iterable[Terminal], offers: Mapping[str, Curve], planned: Iterable[PlannedShare]
) -> tuple[Responder, ...]:
    """Return the responders at these terminals."""
    unit_at = {terminal_site(unit.resource): unit for unit in planned}
    shares = shares_in_force(terminals, {site: unit.share for site, unit in unit_at.items()})
    offer_at = {site: offers.get(site.removesuffix(TERMINAL)) for site in shares}
    offered_w = {site: (offer.fixed_w, offer.highest_w) for site, offer in offer_at.items() if offer}
    available_w = {site: unit.available_w for site, unit in unit_at.items() if unit.available_w}
    return running_responders(shares, offered_w, available_w)
