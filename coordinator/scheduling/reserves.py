"""Reserves that are bought together with energy: what is required, and who may hold it.

A holder gets one upward and one downward award in each interval. An award counts for each requirement of its direction
that the holder belongs to. So the reserve of an area is also a part of the reserve of all.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from coordinator.ledger.formats.codec import Int64, Record
from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import NO_LIMIT_W, CommitmentError, Powers


@dataclass(frozen=True, slots=True)
class Requirement(Record):
    """A region's part of a required reserve. Holders of any region may provide it."""

    name: str
    is_down: bool
    required_w: Powers


@dataclass(frozen=True, slots=True)
class Holder(Record):
    """A resource's offer of reserve: at most this power in each direction, at micro-units per MW and hour."""

    name: str
    counts_for: tuple[str, ...]
    up_w: Int64 = NO_LIMIT_W
    down_w: Int64 = NO_LIMIT_W
    up_price: Int64 = 0
    down_price: Int64 = 0


class Side(NamedTuple):
    """A holder's offer in one direction."""

    counts_for: tuple[str, ...] = ()
    most_w: int = 0
    price: int = 0


@dataclass(frozen=True, slots=True)
class Reserves(Record):
    """The requirements that a region knows, and its holders."""

    requirements: tuple[Requirement, ...] = ()
    holders: tuple[Holder, ...] = ()

    def sides(self) -> dict[str, tuple[Side, Side]]:
        """Return the upward and the downward offer of each holder. An offer that counts for nothing has no power."""
        is_down = {one.name: one.is_down for one in self.requirements}

        def side(holder: Holder, down: bool, most_w: int, price: int) -> Side:
            names = tuple(name for name in holder.counts_for if is_down[name] == down)
            return Side(names, most_w, price) if names and most_w else Side()

        return {
            one.name: (side(one, False, one.up_w, one.up_price), side(one, True, one.down_w, one.down_price))
            for one in self.holders
        }


NO_SIDES = (Side(), Side())


def shortage_price(rules: MarketRules) -> int:
    """Return the price of reserve that is missing. It is well below that of lost load, so demand comes first."""
    return rules.value_of_lost_load_micro_per_mwh // 4


def check_reserves(reserves: Reserves, resources: Collection[str], count: int, rules: MarketRules) -> None:
    """Raise CommitmentError unless the reserves of a region with these resources are well-formed."""
    required, holders = ({one.name for one in given} for given in (reserves.requirements, reserves.holders))
    if (len(required), len(holders)) != (len(reserves.requirements), len(reserves.holders)):
        raise CommitmentError("a reserve or one of its holders is given twice; give each once")
    for one in reserves.requirements:
        if len(one.required_w) != count or not 0 <= min(one.required_w) <= max(one.required_w) <= NO_LIMIT_W:
            raise CommitmentError(f"reserve {one.name} is not valid; require 0 to {NO_LIMIT_W} W in each interval")
    for holder in reserves.holders:
        problem = f"the reserve offer of {holder.name} is not valid"
        if holder.name not in resources or len(required.intersection(holder.counts_for)) < len(holder.counts_for):
            raise CommitmentError(f"{problem}; name a resource of the day, and each of its required reserves once")
        if not all(0 <= power_w <= NO_LIMIT_W for power_w in (holder.up_w, holder.down_w)):
            raise CommitmentError(f"{problem}; give powers from 0 to {NO_LIMIT_W} W")
        if not all(0 <= price <= rules.price_cap_micro_per_mwh for price in (holder.up_price, holder.down_price)):
            raise CommitmentError(f"{problem}; give prices from 0 to the market's cap")


def total_requirements(regions: Iterable[Reserves]) -> list[Requirement]:
    """Return what all regions require together, sorted by name. Raises CommitmentError."""
    found: dict[str, Requirement] = {}
    for one in (one for reserves in regions for one in reserves.requirements):
        known = found.get(one.name, Requirement(one.name, one.is_down, (0,) * len(one.required_w)))
        if known.is_down != one.is_down:
            raise CommitmentError(f"reserve {one.name} is upward in one region and downward in another; rename one")
        sums_w = tuple(first + second for first, second in zip(known.required_w, one.required_w, strict=True))
        found[one.name] = Requirement(one.name, one.is_down, sums_w)
    return [found[name] for name in sorted(found)]
