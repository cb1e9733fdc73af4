"""The last round of the stage: the first region solves the day-ahead market, and every region checks all of it.

The solution names nobody. Each region then finds the positions of its own resources, and the prices of its own sites.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

import numpy as np

from coordinator.ledger.formats.codec import Record
from coordinator.market.last_mw import MOST_GRAIN_W
from coordinator.market.link_directions import Directions
from coordinator.market.near_bounds import misplaced_w
from coordinator.market.offers import MOST_MISS_W, MarketRules
from coordinator.scheduling.costs import divided_w
from coordinator.scheduling.disclosure import (
    FACTOR_ONE,
    Disclosure,
    GridState,
    PrivateRows,
    RegionDay,
    disclosed_order,
    site_aliases,
)
from coordinator.scheduling.model import ALL_USED, MILLION, CommitmentError, Output, Plan, Worth
from coordinator.scheduling.pricing.blocks import TOLERANCE_W
from coordinator.scheduling.pricing.certificate import check_region, check_terms, site_prices
from coordinator.scheduling.pricing.closed_links import checked_closures, link_directions, with_closed_links
from coordinator.scheduling.pricing.result import (
    Bid,
    Book,
    Cleared,
    Network,
    Position,
    Priced,
    Product,
    Terms,
    with_positions,
)
from coordinator.scheduling.pricing.sharing import planned_uplift_micro
from coordinator.scheduling.pricing.solving import Region, solve
from coordinator.scheduling.reserves import Reserves, total_requirements
from coordinator.scheduling.storage import last_energies_wh
from coordinator.scheduling.turn.reading import Checks, blaming
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray

Grid = tuple[Sequence[PrivateRows], Sequence[GridState]]
"""A region's own rows of each network, and the state of its grid in each interval."""


@dataclass(frozen=True, slots=True)
class Solution(Record):
    """The message of the round. It has the positions of each region's units, stores and sites, as disclosed."""

    MAGIC = b"prices"
    terms: Terms
    positions: tuple[tuple[Position, ...], ...]


def solution(disclosures: Sequence[Disclosure], plans: Sequence[Plan], rules: MarketRules) -> bytes:
    """Return the message of the first region. Raises InfeasibleError, SolverError."""

    def solved(most_grain_w: int) -> bytes:
        directions: Directions | None = link_directions(disclosures[0], rules)
        while directions is not None:
            within = with_closed_links(disclosures, directions)
            terms, positions = solve(_valued_regions(within, plans, rules), _empty_terms(within), rules, most_grain_w)
            directions = directions.following(np.array([w for one in terms.intervals for w in one.link_w], np.int64))
        return Solution(terms, tuple(positions)).encode()

    # Before protocol version 10, the certificate allows a small resource less regret than a grain in every interval.
    with suppress(CommitmentError):
        checked(message := solved(MOST_GRAIN_W), disclosures, plans, rules)
        return message
    return solved(0)


def _valued_regions(disclosures: Sequence[Disclosure], plans: Sequence[Plan], rules: MarketRules) -> list[Region]:
    return [
        region._replace(water_values=tuple(_water_values(region, disclosure.worths, rules)))
        for region, disclosure in zip(map(_region, disclosures, plans), disclosures, strict=True)
    ]


def _water_values(region: Region, worths: Sequence[Worth], rules: MarketRules) -> Iterator[tuple[str, int]]:
    """Yield the disclosed water values, except those of scarcity, which must set no price in a day without it."""
    for store, worth in zip(region.assets.stores, worths, strict=False):
        if 0 <= worth.day_end_price * MILLION < rules.price_cap_micro_per_mwh * store.discharge_ppm // 2:
            yield store.name, worth.day_end_price


def checked(message: bytes, disclosures: Sequence[Disclosure], plans: Sequence[Plan], rules: MarketRules) -> Solution:
    """Return a solution whose certificate holds. Raises CommitmentError, DecodeError."""
    found = Solution.decode(message)
    check_terms(found.terms, rules)
    disclosures = checked_closures(disclosures, found.terms, rules)
    empty = _empty_terms(disclosures)
    networks = tuple(Cleared(one.network, (), (), ()) for one in found.terms.intervals)
    if replace(found.terms, intervals=networks, parts=()) != empty or len(found.positions) != len(disclosures):
        raise CommitmentError("its regions, limits or reserves are not the disclosed ones")
    for region, positions in zip(map(_region, disclosures, plans), found.positions, strict=True):
        if [one.site for one in positions] != [one.site for one in region.planned]:
            raise CommitmentError("it lacks a resource, or moves one to another site")
        plan = with_positions(region.plan, positions)
        priced = Priced(region.book, found.terms, positions, site_prices(region.book, found.terms))
        check_region(region.assets, plan, priced, rules)
        for planned_wh, left_wh in zip(
            *(last_energies_wh(region.assets, own) for own in (region.plan, plan)), strict=True
        ):
            if left_wh < planned_wh - TOLERANCE_W - 2 * region.assets.count:
                raise CommitmentError("it leaves less energy in a store than the plan")
    return found


def price_day(
    day: RegionDay,
    leader: str,
    disclosures: Sequence[Disclosure],
    plans: Sequence[Plan],
    grid: Grid,
    rules: MarketRules,
    checks: Checks,
) -> Generator[bytes, Mapping[str, bytes], tuple[Priced, int]]:
    """Take a region through the round. Return its result, and the sum of all regions' `planned_uplift_micro`.

    `plans` are those of the last turn. Raises MessageError, SolverError.
    """
    heard = yield solution(disclosures, plans, rules) if day.region == leader else b""
    with blaming(leader):
        found = checks.run(checked, heard[leader], disclosures, plans, rules)
    place = found.terms.regions.index(day.region)
    own = checked_closures(disclosures, found.terms, rules)[place]
    priced = _own_result(day, own, found.terms, found.positions[place], *grid)
    return priced, checks.run(_uplift_micro, found, disclosures, plans, rules)


def _uplift_micro(
    solved: Solution, disclosures: Sequence[Disclosure], plans: Sequence[Plan], rules: MarketRules
) -> int:
    disclosures = checked_closures(disclosures, solved.terms, rules)
    total_micro = 0
    for region, positions in zip(map(_region, disclosures, plans), solved.positions, strict=True):
        priced = Priced(region.book, solved.terms, positions, site_prices(region.book, solved.terms))
        total_micro += sum(planned_uplift_micro(region.assets, region.plan, priced))
    return total_micro


def _empty_terms(disclosures: Sequence[Disclosure]) -> Terms:
    first, reserves = disclosures[0], [one.reserves or Reserves() for one in disclosures]
    sides = [side for own in reserves for pair in own.sides().values() for side in pair]

    def within(name: str) -> tuple[str, ...]:
        others = [{*side.counts_for} for side in sides if name in side.counts_for]
        return tuple(sorted(set.intersection(*others or [{name}])))

    has_rehearsed_losses = all(region.has_rehearsed_losses for region in disclosures)
    return Terms(
        tuple(one.region for one in disclosures),
        first.assets.duration_s,
        tuple(Network(one.balances, one.rows, one.links) for one in first.networks),
        tuple(Product(one.name, one.is_down, within(one.name)) for one in total_requirements(reserves)),
        tuple(Cleared(one.network, (), (), ()) for one in first.periods),
        most_miss_w=_most_miss_w(disclosures, misses_plan=has_rehearsed_losses),
        has_rehearsed_losses=has_rehearsed_losses,
    )


def _most_miss_w(disclosures: Sequence[Disclosure], *, misses_plan: bool) -> int:
    """Return the power that the sale can misplace in an interval, or 0 if a region's chains allow for none."""
    if any(region.is_before_v10 for region in disclosures):
        return 0
    offered_w = 0
    for region in disclosures:
        offered_w += max(sum(width_w for _, width_w, _ in period.steps) for period in region.periods)
        offered_w += sum(max(output.max_w if output else 0 for output in unit.outputs) for unit in region.assets.units)
    inputs = sum(region.rounded_inputs for region in disclosures)
    balances = max(network.balances for network in disclosures[0].networks)
    return min(max(misplaced_w(offered_w, inputs, balances, has_anchors=misses_plan), MOST_GRAIN_W), MOST_MISS_W)


def _region(disclosure: Disclosure, plan: Plan) -> Region:
    """Return a disclosed region. Its units, stores and sites are numbered in this order, and each site has one bid."""
    assets, sites = disclosure.assets, tuple(map(str, range(disclosure.site_count)))
    units = tuple(replace(one, name=str(place)) for place, one in enumerate(assets.units))
    stores = tuple(replace(one, name=str(place)) for place, one in enumerate(assets.stores, len(units)))
    steps: list[list[list[tuple[int, int]]]] = [[[] for _ in disclosure.periods] for _ in sites]
    for number, period in enumerate(disclosure.periods):
        for site, width_w, price in sorted(period.steps, key=lambda step: step[2]):
            steps[site][number].append((width_w, price))
    bids = tuple(
        Bid(str(place), tuple(Output(0, tuple(own)) for own in by_interval))
        for place, by_interval in enumerate(steps, len(disclosure.sites))
    )
    fixed_w, zeros = tuple(one.fixed_w for one in disclosure.periods), (0,) * assets.count
    factors = tuple(one.factors for one in disclosure.networks)
    powers = (*((one.power_w, ALL_USED) for one in plan.units), *plan.store_plans, *[(zeros, ALL_USED)] * len(sites))
    placed = enumerate(zip((*map(str, disclosure.sites), *sites), powers, strict=True))
    return Region(
        replace(assets, units=units, stores=stores),
        plan,
        Book(disclosure.region, bids, disclosure.reserves or Reserves(), sites, factors, fixed_w, fixed_w),
        tuple(
            Position(str(place), site, power_w, zeros, zeros, unused=unused)
            for place, (site, (power_w, unused)) in placed
        ),
        anchors=tuple((str(site), prices) for site, prices in disclosure.anchors),
        rehearsed=tuple((tuple(map(str, at_bus)), power_w) for at_bus, power_w in disclosure.rehearsed),
        rounded_inputs=disclosure.rounded_inputs,
        reserve_anchors=disclosure.reserve_anchors,
        rehearsed_link_w=disclosure.rehearsed_link_w,
    )


def bids_of(day: RegionDay) -> dict[str, tuple[str, Bid]]:
    """Return the site and the bid of each resource that has expected offers."""
    sites = {offer.id: offer.bus for offers in day.offers for offer in offers}
    outputs = {name: [Output(0)] * day.assets.count for name in sites}
    for number, offers in enumerate(day.offers):
        for offer in offers:
            outputs[offer.id][number] = Output.of(offer)
    return {name: (sites[name], Bid(name, tuple(own if len({*own}) > 1 else own[:1]))) for name, own in outputs.items()}


def _own_positions(
    day: RegionDay, bids: Mapping[str, tuple[str, Bid]], disclosed: Sequence[Position]
) -> dict[str, Position]:
    alias = site_aliases(day)
    found = {
        name: replace(own, name=name, site=day.site_of[name])
        for name, own in zip(disclosed_order(day), disclosed, strict=False)
    }
    planned = len(found)
    at_site = grouped((alias.get((site, bid.name), alias.get((site, ""))), (site, bid)) for site, bid in bids.values())
    zeros = (0,) * day.assets.count
    for place, shared in at_site.items():
        whole = Position("", "", zeros, zeros, zeros) if place is None else disclosed[planned + place]
        powers = (divided_w([bid.output(n) for _, bid in shared], power_w) for n, power_w in enumerate(whole.power_w))
        for (site, bid), power_w in zip(shared, zip(*powers, strict=True), strict=True):
            found[bid.name] = replace(whole, name=bid.name, site=site, power_w=power_w)
    return found


def _own_result(
    day: RegionDay,
    disclosure: Disclosure,
    terms: Terms,
    disclosed: Sequence[Position],
    networks: Sequence[PrivateRows],
    states: Sequence[GridState],
) -> Priced:
    alias, bids = site_aliases(day), bids_of(day)
    found = _own_positions(day, bids, disclosed)
    lasting = (site for site in networks[0].site_position if all(site in rows.site_position for rows in networks))
    every = list(dict.fromkeys([*lasting, *(site for site, _ in alias), *(sold.site for sold in found.values())]))
    whole_factors = [_whole(rows.factors_at(every)) for rows in networks]
    cleared = [*zip(terms.intervals, states, strict=False)]
    prices = (
        (site, tuple(one.price(whole_factors[state.network][place]) for one, state in cleared))
        for place, site in enumerate(every)
    )
    column_of = {site: place for (site, _), place in alias.items()}
    factors = tuple(
        tuple((*(row[place] for place in column_of.values()), *row[disclosure.site_count :]) for row in one.factors)
        for one in disclosure.networks
    )
    other_w = (
        np.rint(own.fixed_w - own.site_factors[:, : len(state.loss_w)] @ state.loss_w).astype(np.int64).tolist()
        for state in states[: day.assets.count]
        for own in [networks[state.network]]
    )
    book = Book(
        day.region,
        tuple(bid for _, bid in bids.values()),
        day.reserves or Reserves(),
        tuple(column_of),
        factors,
        tuple(one.fixed_w for one in disclosure.periods),
        tuple(map(tuple, other_w)),
    )
    names = (*(one.name for one in day.assets.units), *(one.name for one in day.assets.stores), *bids)
    return Priced(book, terms, tuple(found[name] for name in names), tuple(prices))


def _whole(factors: FloatArray) -> list[list[int]]:
    """Return the factors of each site as integers."""
    found: list[list[int]] = np.rint(factors.T * FACTOR_ONE).astype(np.int64).tolist()
    return found
