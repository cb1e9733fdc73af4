"""The messages of the day-ahead stage: what each region publishes, and the result of a turn.

A region publishes its units, stores and offers without names and buses. Of its grid, it publishes only its part in some
rows: the balance of each AC component, and the limits that the coupling has found. Demand appears only in sums.
If units or links can fail, it also publishes the shares of its responders, the sites that each outage takes away, and
which of the limits hold after that outage.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Annotated, NamedTuple

import numpy as np

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.codec import Int64, Record, Size, Uint32
from coordinator.market.offers import Offer
from coordinator.scheduling.check import check_plan
from coordinator.scheduling.model import (
    INTERVALS_MAX,
    MILLION,
    USUAL_EFFORT,
    Assets,
    CommitmentError,
    Effort,
    Plan,
    Store,
    Unit,
    Worth,
)
from coordinator.scheduling.reserves import Requirement, Reserves
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray, IntArray
from topology.grid import AFTER_OUTAGE, TERMINAL, is_stated_loss

FACTOR_ONE = 1 << 30
"""In the name of a limit after an outage, this follows the limited line."""
Running = Annotated[tuple[bool, ...], Size(1, 2 * INTERVALS_MAX)]
"""Whether a unit runs in each interval of the day and of its look-ahead."""


@dataclass(frozen=True, slots=True)
class Bounds(Record):
    """The range of a row or of a link. All regions list the same ones."""

    name: str
    min_w: Int64
    max_w: Int64

    @property
    def line(self) -> str:
        """The id of the branch that a row limits."""
        return self.name.partition(AFTER_OUTAGE)[0].removeprefix("branch/")

    @property
    def is_room(self) -> bool:
        """The only limit on a terminal is the room of its unit."""
        return self.line.endswith(TERMINAL)

    @property
    def is_feeder_room(self) -> bool:
        """Whether this is the room for the stated loss of a bidding feeder."""
        return self.is_room and is_stated_loss(self.name.partition(AFTER_OUTAGE)[2])

    @property
    def is_line_after_outage(self) -> bool:
        return AFTER_OUTAGE in self.name and not self.is_room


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
    required reserve, which units of any region may hold. `doubt_w` is unused, and keeps the encoding.
    In a study with weights, `weight_ppm` says how often the interval counts, relative to the planned day.
    """

    ADDED = 1
    network: Uint32
    fixed_w: tuple[Int64, ...]
    steps: tuple[tuple[Uint32, Int64, Int64], ...]
    reserve_w: Int64
    doubt_w: Int64
    weight_ppm: Int64 = MILLION

    @property
    def weight(self) -> float:
        return self.weight_ppm / MILLION


@dataclass(frozen=True, slots=True)
class Loss(Record):
    """The power that an outage takes from an `island`, which is the position of its balance among the rows.

    It is `fixed_w` plus a weighted sum. `factors` has the places of sites and links as in `Rows`, each with its factor.
    An `outage` has a name only if several regions state a part of it. `limits` has the position of each row that
    limits a line after it, and the factor in that row which all the lost sites have.
    """

    outage: str
    island: Uint32
    factors: tuple[tuple[Uint32, Int64], ...]
    fixed_w: Int64
    limits: tuple[tuple[Uint32, Int64], ...]


@dataclass(frozen=True, slots=True)
class Pickup(Record):
    """A region's part in the pick-up of lost power in one interval. `responders` has (site, island, share)."""

    responders: tuple[tuple[Uint32, Uint32, Uint32], ...]
    losses: tuple[Loss, ...]

    def fits(self, site_count: int, network: Rows) -> bool:
        has_responders = all(site < site_count and share > 0 for site, _, share in self.responders)
        has_sites = all(at < site_count + len(network.links) for loss in self.losses for at, _ in loss.factors)
        limits = {at for at, row in enumerate(network.rows) if at >= network.balances and row.is_line_after_outage}
        return has_responders and has_sites and all(at in limits for loss in self.losses for at, _ in loss.limits)


@dataclass(frozen=True, slots=True)
class Ahead(Record):
    """The intervals after a day. A plan takes them into account, but they bind nobody."""

    assets: Assets
    periods: tuple[Period, ...]
    requirements: tuple[Requirement, ...] = ()


@dataclass(frozen=True, slots=True)
class Disclosure(Record):
    """All that a region publishes. `sites` has the site of each unit, and then of each store.

    `worths` has an entry for each store, or none if what is left in them has no value. `reserves` is there if the
    day is to get prices. Its holders are numbered: the units, the stores, and then the sites, with all their steps.
    `anchors` has the site of some stores, and the price that each expects in each interval of the day.
    `rehearsed` has the sites that share a bus, and their power in each interval when the marginal losses were taken.
    `rounded_inputs` counts the units and offers of an interval, with those that appear only in sums. It is 0 before
    protocol version 10. `has_rehearsed_losses` is as in `Terms`. `reserve_anchors` has the expected prices of reserves.
    `pickups` has an entry for each interval of the day and its look-ahead, or none. `unused` keeps the encoding.
    `rehearsed_link_w` has the flows of the links beside `rehearsed`, by interval.
    """

    MAGIC = b"disclosure"
    ADDED = 11
    region: str
    assets: Assets
    site_count: Uint32
    sites: tuple[Uint32, ...]
    networks: tuple[Rows, ...]
    periods: tuple[Period, ...]
    ahead: Ahead | None = None
    worths: tuple[Worth, ...] = ()
    reserves: Reserves | None = None
    unused: tuple[Uint32, ...] = ()
    anchors: tuple[tuple[Uint32, tuple[Int64, ...]], ...] = ()
    rehearsed: tuple[tuple[tuple[Uint32, ...], tuple[Int64, ...]], ...] = ()
    rounded_inputs: Uint32 = 0
    has_rehearsed_losses: bool = False
    reserve_anchors: tuple[tuple[str, tuple[Int64, ...]], ...] = ()
    pickups: tuple[Pickup, ...] = ()
    rehearsed_link_w: tuple[tuple[Int64, ...], ...] = ()

    @property
    def spans(self) -> tuple[Disclosure | Ahead, ...]:
        """The day, and then its look-ahead, if any."""
        return (self, self.ahead) if self.ahead else (self,)

    @property
    def has_unplanned_holders(self) -> bool:
        """True if a resource without a plan may hold reserve. Such holders are numbered after the units and stores."""
        planned = {*map(str, range(len(self.sites)))}
        return self.reserves is not None and any(holder.name not in planned for holder in self.reserves.holders)

    @property
    def is_before_v10(self) -> bool:
        """True if the region's chain or its hub has an earlier protocol version."""
        return not self.rounded_inputs

    def check(self) -> None:
        periods = [period for span in self.spans for period in span.periods]
        sites = [*self.sites, *(step[0] for period in periods for step in period.steps)]
        sites += [site for site, _ in self.anchors]
        sites += [site for at_bus, _ in self.rehearsed for site in at_bus]
        if not (
            len(self.sites) == len(self.assets.units) + len(self.assets.stores)
            and len({(one.assets.duration_s, len(one.assets.units), len(one.assets.stores)) for one in self.spans}) == 1
            and all(len(span.periods) == span.assets.count for span in self.spans)
            and (
                not self.ahead or all(len(one.required_w) == self.ahead.assets.count for one in self.ahead.requirements)
            )
            and not self.unused
            and all(len(series) == self.assets.count for _, series in (*self.anchors, *self.rehearsed))
            and all(len(series) == self.assets.count for _, series in self.reserve_anchors)
            and len(self.worths) in (0, len(self.assets.stores))
            and all(width_wh > 0 for worth in self.worths for width_wh, _ in worth.steps)
            and all(site < self.site_count for site in sites)
            and all(one.balances <= len(one.rows) == len(one.factors) for one in self.networks)
            and all(len(row) == self.site_count + len(one.links) for one in self.networks for row in one.factors)
            and all(one.network < len(self.networks) for one in periods)
            and all(len(one.fixed_w) == len(self.networks[one.network].rows) for one in periods)
            and all(step[1] > 0 for period in periods for step in period.steps)
            and len(self.rehearsed_link_w) in (0, self.assets.count)
            and len(self.pickups) in (0, len(periods))
            and all(
                pickup.fits(self.site_count, self.networks[period.network])
                for pickup, period in zip(self.pickups, periods, strict=False)
            )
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

    Decisions cover the day and its look-ahead, and plans only the day. `cost_micro` is the expected cost of both spans,
    without the cost of fixed injections. No plan costs less than `bound_micro`. `missing_w` is the most by which the
    plans miss a balance, a limit or the reserve. `proposals` are for the regions whose turns follow.
    """

    MAGIC = b"turn"
    ADDED = 2
    decisions: tuple[Decision, ...]
    plans: tuple[Plan, ...]
    cost_micro: Int64
    missing_w: Int64
    bound_micro: Int64 | None = None
    proposals: tuple[Decision, ...] = ()


class Decided(NamedTuple):
    """When a region's units run, by their names. No plan of all regions costs over `gap_micro` less."""

    on: Mapping[str, Running]
    gap_micro: int


@dataclass(frozen=True)
class RegionDay:
    """What only a region knows of its day.

    `site_of` has the bus or converter of each unit and store. `offers` has, for each interval, the expected offers of
    all else in the region, including its demand. `reserve_w` is the region's part of the required reserve.

    `ahead` has the same for the look-ahead, with the same units and stores. `worth_of` values what is left after it.

    A day with `reserves` gets prices and positions. These reserves replace `reserve_w`, which is then 0.

    `curved` has the offers of the resources with quadratic costs, or None where a unit cannot run. Once their steps
    have been refined, `listed_as` has the earlier assets, so that the disclosure keeps its order.

    The offers that stay `apart` are not summed with others at their site.
    """

    region: str
    assets: Assets
    site_of: Mapping[str, str]
    offers: Sequence[Sequence[Offer]]
    reserve_w: Sequence[int]
    ahead: RegionDay | None = None
    worth_of: Mapping[str, Worth] = field(default_factory=dict)
    reserves: Reserves | None = None
    curved: Mapping[str, Sequence[Offer | None]] = field(default_factory=dict)
    listed_as: Assets | None = None
    effort: Effort = USUAL_EFFORT
    apart: frozenset[str] = frozenset()
    reserve_sites: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """As in `Sharing`."""
    without_reserve: Mapping[str, str] = field(default_factory=dict)
    """Why each of these units holds no reserve. Only messages use this."""
    decided: Decided | None = None
    """The commitment of an earlier search, which has also planned the stores in feeders."""
    weights_ppm: Sequence[int] = ()
    """The `weight_ppm` of each interval, if these differ."""
    anchors: Sequence[tuple[str, tuple[int, ...]]] = ()
    """The bus and the expected prices of some stores. They choose among optimal prices."""
    reserve_anchors: Sequence[tuple[str, tuple[int, ...]]] = ()
    """The same for reserves, by their names."""
    foreseen: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """The prices at some sites in the look-ahead of the day before. Its ramps and stores rely on them."""
    wants_prices: bool = False
    """True if the plan gets prices even if nothing links its intervals."""
    is_before_v10: bool = False
    """True while the region's chain or its hub lacks `Rule.PRICING_RUN` and `Rule.REHEARSED_AWARDS`."""
    has_rehearsed_losses: bool = False
    """True in the sale of a plan that knows its losses only from rehearsals."""

    @property
    def listed(self) -> Assets:
        """The assets that set the order of the disclosure."""
        return self.listed_as or self.assets

    @cached_property
    def orders(self) -> tuple[list[int], list[int]]:
        """The positions of the units, and of the stores, in the order of the disclosure."""
        return _order(self.listed.units), _order(self.listed.stores)

    @property
    def horizon(self) -> int:
        """The number of intervals in the day and its look-ahead."""
        return self.assets.count + (self.ahead.assets.count if self.ahead else 0)

    def span_of(self, number: int) -> tuple[RegionDay, int]:
        """Return the day or its look-ahead, and the place there of an interval of the `horizon`."""
        count = self.assets.count
        return (self.ahead, number - count) if self.ahead and number >= count else (self, number)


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

    def factors_at(self, sites: Sequence[str]) -> FloatArray:
        """Return the factors of some sites in each row.

        A site that only other networks of the day have gets those of the first bus, as its offers do in real time.
        """
        return self.site_factors[:, [self.site_position.get(site, 0) for site in sites]]


class GridState(NamedTuple):
    """A region's grid in an interval: the position of its rows, the loss at each bus, and any rehearsed injections."""

    network: int
    loss_w: FloatArray
    site_w: IntArray | None = None
    link_w: tuple[int, ...] = ()


def disclose(day: RegionDay, networks: Sequence[PrivateRows], states: Sequence[GridState]) -> bytes:
    """Return a region's disclosure. `states` has an entry for each interval of the day and of its look-ahead."""
    return disclosure_of(day, networks, states).encode()


def disclosure_of(day: RegionDay, networks: Sequence[PrivateRows], states: Sequence[GridState]) -> Disclosure:
    """Return what `disclose` encodes."""
    unit_order, store_order = day.orders
    names, alias = disclosed_order(day), site_aliases(day)
    later = day.ahead.reserves.requirements if day.ahead and day.ahead.reserves else ()

    def assets(span: RegionDay) -> Assets:
        units = tuple(_nameless(span.assets.units[place]) for place in unit_order)
        return replace(span.assets, units=units, stores=tuple(_nameless(span.assets.stores[at]) for at in store_order))

    def periods(span: RegionDay, own: Sequence[GridState]) -> tuple[Period, ...]:
        given = zip(span.offers, span.reserve_w, span.weights_ppm or [MILLION] * len(own), own, strict=True)
        return tuple(
            _period(offers, w, weight, state, networks[state.network], alias) for offers, w, weight, state in given
        )

    link_w = tuple(state.link_w for state in states[: day.assets.count])
    return Disclosure(
        day.region,
        assets(day),
        len(alias),
        tuple(alias[day.site_of[name], ""] for name in names),
        tuple(_rows(network, [site for site, _ in alias]) for network in networks),
        periods(day, states[: day.assets.count]),
        Ahead(assets(day.ahead), periods(day.ahead, states[day.assets.count :]), later) if day.ahead else None,
        tuple(day.worth_of.get(name, Worth()) for name in names[len(unit_order) :] if day.worth_of),
        day.reserves and _numbered(day.reserves, [*names, *(holder for _, holder in alias)]),
        (),
        tuple(sorted((alias[bus, ""], prices) for bus, prices in day.anchors)),
        () if states[0].site_w is None else _rehearsed(day, alias, networks, states),
        0 if day.is_before_v10 else max(len(day.assets.units) + max(map(len, day.offers)), 1),
        day.has_rehearsed_losses and not day.is_before_v10,
        () if day.is_before_v10 else tuple(sorted(day.reserve_anchors)),
        rehearsed_link_w=link_w if any(link_w) and not day.is_before_v10 else (),
    )


def _rehearsed(
    day: RegionDay, alias: Mapping[tuple[str, str], int], networks: Sequence[PrivateRows], states: Sequence[GridState]
) -> tuple[tuple[tuple[int, ...], tuple[int, ...]], ...]:
    """Return the sites of each bus, and their rehearsed power. Offers count from their least power."""
    sites_at = grouped((bus, site) for (bus, _), site in alias.items())
    powers_w: dict[str, list[int]] = {bus: [] for bus in sites_at}
    for offers, state in zip(day.offers, states, strict=False):
        assert state.site_w is not None, "all intervals of a day are rehearsed together"
        position = networks[state.network].site_position
        fixed_w = Counter[str]()
        for offer in offers:
            fixed_w[offer.bus] += offer.fixed_w
        for bus, power_w in powers_w.items():
            power_w.append(state.site_w.item(position[bus]) - fixed_w[bus] if bus in position else 0)
    return tuple((tuple(sites), tuple(powers_w[bus])) for bus, sites in sites_at.items())


def disclosed_order(day: RegionDay) -> list[str]:
    """Return the names of the units, and then of the stores, in the order of the disclosure."""
    units, stores = day.listed.units, day.listed.stores
    return [*(units[place].name for place in day.orders[0]), *(stores[place].name for place in day.orders[1])]


def site_aliases(day: RegionDay) -> dict[tuple[str, str], int]:
    """Return the number of each disclosed site, by (site, ""). An offer that holds reserve has its own: (site, id)."""
    holders = {one.name for one in day.reserves.holders if one.counts_for} if day.reserves else set()
    holders |= day.apart
    every = (offer for offers in (*day.offers, *(day.ahead.offers if day.ahead else ())) for offer in offers)
    offering = ((one.bus, one.id if one.id in holders else "") for one in every if one.steps)
    placed = ((day.site_of[name], "") for name in disclosed_order(day))
    anchored = ((bus, "") for bus, _ in day.anchors)
    return {site: number for number, site in enumerate(dict.fromkeys([*placed, *offering, *anchored]))}


def _numbered(reserves: Reserves, names: Sequence[str]) -> Reserves:
    holder_of = {one.name: one for one in reserves.holders if one.counts_for}
    holders = (replace(holder_of[name], name=str(place)) for place, name in enumerate(names) if name in holder_of)
    return replace(reserves, holders=tuple(holders))


def _nameless[Asset: (Unit, Store)](asset: Asset) -> Asset:
    """Return what other regions need to know. No plan uses a unit's true minimum times."""
    return replace(asset, name="", min_times_s=None) if isinstance(asset, Unit) else replace(asset, name="")


def _order[Asset: (Unit, Store)](assets: Sequence[Asset]) -> list[int]:
    """Return the positions of units or stores in a disclosure. The order tells nothing about names or buses."""
    return sorted(range(len(assets)), key=lambda place: _nameless(assets[place]).encode())


def _rows(network: PrivateRows, sites: Sequence[str]) -> Rows:
    factors = np.rint(np.hstack([network.factors_at(sites), network.link_factors]) * FACTOR_ONE).astype(np.int64)
    return Rows(network.balances, network.rows, network.links, tuple(map(tuple, factors.tolist())))


def _period(
    offers: Sequence[Offer],
    reserve_w: int,
    weight_ppm: int,
    state: GridState,
    network: PrivateRows,
    alias: Mapping[tuple[str, str], int],
) -> Period:
    site_w = np.zeros(network.site_factors.shape[1])
    widths = Counter[tuple[int, int]]()
    site_w[: len(state.loss_w)] -= state.loss_w
    for offer in offers:
        if offer.fixed_w:
            site_w[network.site_position[offer.bus]] += offer.fixed_w
        for width_w, price in offer.steps:
            widths[alias[offer.bus, offer.id if (offer.bus, offer.id) in alias else ""], price] += width_w
    fixed_w = np.rint(network.site_factors @ site_w + network.fixed_w).astype(np.int64)
    steps = tuple((site, width_w, price) for (site, price), width_w in sorted(widths.items()))
    return Period(state.network, tuple(fixed_w.tolist()), steps, reserve_w, doubt_w=0, weight_ppm=weight_ppm)


def own_plan(day: RegionDay, turn: Turn | bytes) -> Plan:
    """Return a region's plan from the last turn, in the order of its assets. Raises CommitmentError, DecodeError."""
    last = Turn.decode(turn) if isinstance(turn, bytes) else turn
    plans = {decision.region: plan for decision, plan in zip(last.decisions, last.plans, strict=False)}
    assets, found = day.assets, plans.get(day.region)
    if found is None or (len(found.units), len(found.store_plans)) != (len(assets.units), len(assets.stores)):
        raise CommitmentError(f"the turn has no plan for the units of region {day.region}; let every region decide")
    stores = found.store_plans
    plan = Plan.of(
        (found.units[place] for place in np.argsort(day.orders[0])),
        [stores[place] for place in np.argsort(day.orders[1])],
    )
    check_plan(assets, plan)
    return plan
