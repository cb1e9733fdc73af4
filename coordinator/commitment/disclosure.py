"""The messages of the day-ahead stage: what each region publishes, and the result of a turn.

A region publishes its units, stores and offers without names and buses. Of its grid, it publishes only its part in some
rows: the balance of each AC component, and the limits that the coupling has found. Demand appears only in sums.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, NamedTuple, TypeVar

import numpy as np

from coordinator.commitment.check import check_plan
from coordinator.commitment.model import INTERVALS_MAX, Assets, CommitmentError, Plan, Store, Unit
from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.codec import Int64, Record, Size, Uint32
from coordinator.market.offers import Offer
from topology.arrays import FloatArray

FACTOR_ONE = 1 << 30
_Asset = TypeVar("_Asset", Unit, Store)
Running = Annotated[tuple[bool, ...], Size(1, INTERVALS_MAX)]


@dataclass(frozen=True, slots=True)
class Bounds(Record):
    """The range of a row or of a link. All regions list the same ones."""

    name: str
    min_w: Int64
    max_w: Int64


@dataclass(frozen=True, slots=True)
class Rows(Record):
    """The rows and links of a network. The first `balances` rows are balances, and the others are limits.

    `factors` has a factor for each row and site of the region, in 2**-30. Those of the links follow.
    """

    balances: Uint32
    rows: tuple[Bounds, ...]
    links: tuple[Bounds, ...]
    factors: tuple[tuple[Int64, ...], ...]


@dataclass(frozen=True, slots=True)
class Period(Record):
    """One interval of a region. `network` is the position of its rows, and `steps` has (site, width, price).

    `fixed_w` is what demand, losses and fixed injections add to each row. `reserve_w` is the region's part of the
    required reserve, which units of any region may hold. `doubt_w` is how much its losses may be off.
    """

    network: Uint32
    fixed_w: tuple[Int64, ...]
    steps: tuple[tuple[Uint32, Int64, Int64], ...]
    reserve_w: Int64
    doubt_w: Int64


@dataclass(frozen=True, slots=True)
class Disclosure(Record):
    """All that a region publishes. `sites` has the site of each unit, and then of each store."""

    MAGIC = b"disclosure"
    region: str
    assets: Assets
    site_count: Uint32
    sites: tuple[Uint32, ...]
    networks: tuple[Rows, ...]
    periods: tuple[Period, ...]

    def check(self) -> None:
        sites = [*self.sites, *(step[0] for period in self.periods for step in period.steps)]
        if not (
            len(self.sites) == len(self.assets.units) + len(self.assets.stores)
            and len(self.periods) == self.assets.count
            and all(site < self.site_count for site in sites)
            and all(one.balances <= len(one.rows) == len(one.factors) for one in self.networks)
            and all(len(row) == self.site_count + len(one.links) for one in self.networks for row in one.factors)
            and all(one.network < len(self.networks) for one in self.periods)
            and all(len(one.fixed_w) == len(self.networks[one.network].rows) for one in self.periods)
            and all(step[1] > 0 for period in self.periods for step in period.steps)
        ):
            raise DecodeError(f"the lists of region {self.region} do not fit together")


@dataclass(frozen=True, slots=True)
class Decision(Record):
    """When the units of a region run, in the order of its disclosure."""

    region: str
    on: tuple[Running, ...]


@dataclass(frozen=True, slots=True)
class Turn(Record):
    """The decisions so far. Once all regions have decided, `plans` has a plan for each decision.

    `cost_micro` is the expected cost of the day, without the cost of fixed injections. `missing_w` is the most by
    which the plans miss a balance, a limit or the reserve.
    """

    MAGIC = b"turn"
    decisions: tuple[Decision, ...]
    plans: tuple[Plan, ...]
    cost_micro: Int64
    missing_w: Int64


@dataclass(frozen=True)
class RegionDay:
    """What only a region knows of its day.

    `site_of` has the bus or converter of each unit and store. `offers` has, for each interval, the expected offers of
    all else in the region, including its demand. `reserve_w` is the region's part of the required reserve.
    """

    region: str
    assets: Assets
    site_of: Mapping[str, str]
    offers: Sequence[Sequence[Offer]]
    reserve_w: Sequence[int]


@dataclass(frozen=True)
class PrivateRows:
    """A region's own view of `Rows`: factors for all its sites and all links, and the flow of its phase shifters."""

    site_position: Mapping[str, int]
    balances: int
    rows: tuple[Bounds, ...]
    links: tuple[Bounds, ...]
    site_factors: FloatArray
    link_factors: FloatArray
    fixed_w: FloatArray


class GridState(NamedTuple):
    """A region's grid in an interval: the position of its rows, and the loss at each bus."""

    network: int
    loss_w: FloatArray


LOSS_DOUBT = 0.05
"""The market's losses may differ from the expected ones by this share."""


def disclose(day: RegionDay, networks: Sequence[PrivateRows], states: Sequence[GridState]) -> bytes:
    """Return a region's disclosure. `states` has an entry for each interval."""
    units = [day.assets.units[place] for place in _order(day.assets.units)]
    stores = [day.assets.stores[place] for place in _order(day.assets.stores)]
    placed = [day.site_of[name] for name in (*(one.name for one in units), *(one.name for one in stores))]
    offering = (offer.bus for offers in day.offers for offer in offers if offer.steps)
    alias = {site: number for number, site in enumerate(dict.fromkeys([*placed, *offering]))}
    periods = zip(day.offers, day.reserve_w, states, strict=True)
    return Disclosure(
        day.region,
        replace(day.assets, units=tuple(map(_nameless, units)), stores=tuple(map(_nameless, stores))),
        len(alias),
        tuple(alias[site] for site in placed),
        tuple(_rows(network, list(alias)) for network in networks),
        tuple(
            _period(offers, reserve_w, state, networks[state.network], alias) for offers, reserve_w, state in periods
        ),
    ).encode()


def _nameless(asset: _Asset) -> _Asset:
    return replace(asset, name="")


def _order(assets: Sequence[Unit] | Sequence[Store]) -> list[int]:
    """Return the positions of units or stores in a disclosure. The order tells nothing about names or buses."""
    return sorted(range(len(assets)), key=lambda place: replace(assets[place], name="").encode())


def _rows(network: PrivateRows, sites: Sequence[str]) -> Rows:
    at_sites = network.site_factors[:, [network.site_position[site] for site in sites]]
    factors = np.rint(np.hstack([at_sites, network.link_factors]) * FACTOR_ONE).astype(np.int64)
    return Rows(network.balances, network.rows, network.links, tuple(map(tuple, factors.tolist())))


def _period(
    offers: Sequence[Offer], reserve_w: int, state: GridState, network: PrivateRows, alias: Mapping[str, int]
) -> Period:
    site_w, widths = np.zeros(len(network.site_position)), Counter[tuple[int, int]]()
    site_w[: len(state.loss_w)] -= state.loss_w
    for offer in offers:
        site_w[network.site_position[offer.bus]] += offer.fixed_w
        for width_w, price in offer.steps:
            widths[alias[offer.bus], price] += width_w
    fixed_w = np.rint(network.site_factors @ site_w + network.fixed_w).astype(np.int64)
    steps = tuple((site, width_w, price) for (site, price), width_w in sorted(widths.items()))
    return Period(state.network, tuple(fixed_w.tolist()), steps, reserve_w, round(LOSS_DOUBT * state.loss_w.sum()))


def own_plan(day: RegionDay, turn: bytes) -> Plan:
    """Return a region's plan from the last turn, in the order of its assets. Raises CommitmentError, DecodeError."""
    last = Turn.decode(turn)
    plans = {decision.region: plan for decision, plan in zip(last.decisions, last.plans, strict=False)}
    assets, found = day.assets, plans.get(day.region)
    if found is None or (len(found.units), len(found.stores)) != (len(assets.units), len(assets.stores)):
        raise CommitmentError(f"the turn has no plan for the units of region {day.region}; let every region decide")
    plan = Plan(
        tuple(found.units[place] for place in np.argsort(_order(assets.units))),
        tuple(found.stores[place] for place in np.argsort(_order(assets.stores))),
    )
    check_plan(assets, plan)
    return plan
