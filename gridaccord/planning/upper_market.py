"""A market in which some bidding feeders are each one resource at their head.

Plans are made on this upper market. So they name no bus, unit, store or household of such a feeder, and a change inside
it reaches them only through its forecast curve. Without bidding feeders, the upper market is the whole market.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property

from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.validator.dispatch import Offered, offered, scheduled
from coordinator.market.feeders.bid import MOST_STEPS, FeederMarket, merged_steps
from coordinator.market.offers import MarketRules, Offer
from gridaccord.planning.feeder_workers import for_each_market, from_streets_up
from gridaccord.scenario.cases import MarketInterval
from gridaccord_base.grouping import grouped
from topology.bidding_feeders import BiddingFeeder, feeder_parts, upper_network
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY, Grid, feeder_resource
from topology.varying import FEEDER_MVAR, FEEDER_MW, QUANTITIES, Values

Instructions = Mapping[str, tuple[int, int]]
"""The power in W and the price in fixed point, by the name of the resource."""


@dataclass(frozen=True)
class UpperMarket:
    """`grid` and `region_of_any_site` are those of the whole market. `feeders` has children before their parents.

    The `rough` feeders have no streets, no limits and no losses, so each curve is the sum of its offers.
    """

    grid: Grid
    region_of_any_site: Mapping[str, str]
    feeders: Sequence[BiddingFeeder]
    rules: MarketRules
    rough: frozenset[str] = frozenset()
    _last_split: list[tuple[DcNetwork, list[DcNetwork]]] = field(default_factory=list, init=False, compare=False)

    @property
    def is_rough(self) -> bool:
        """True if no curve needs the network of a feeder."""
        return len(self.rough) == len(self.feeders)

    @cached_property
    def top_feeder_of(self) -> dict[str, BiddingFeeder]:
        """For the region of each feeder or street, the feeder that bids for it in a region of the hub."""
        top: dict[str, BiddingFeeder] = {}
        for feeder in reversed(self.feeders):
            top[feeder.name] = top.get(feeder.parent, feeder)
        return top

    @cached_property
    def heads(self) -> dict[str, str]:
        """The bus of each resource that stands for a feeder in a region of the hub."""
        top = (feeder for feeder in self.feeders if feeder.parent not in self.top_feeder_of)
        return {feeder_resource(feeder.name): feeder.head for feeder in top}

    @cached_property
    def feeder_sites(self) -> frozenset[str]:
        """The buses and converters that the upper market lacks."""
        return frozenset(site for site, region in self.region_of_any_site.items() if region in self.top_feeder_of)

    @cached_property
    def region_of_site(self) -> Mapping[str, str]:
        return {site: region for site, region in self.region_of_any_site.items() if site not in self.feeder_sites}

    def network(self, whole: DcNetwork) -> DcNetwork:
        """Return a network without the buses and tie-lines of feeders."""
        return upper_network(whole, self._regions_of(whole), self.feeders)

    def intervals(self, intervals: Sequence[MarketInterval]) -> Sequence[MarketInterval]:
        """Return intervals without the series that change the network of a feeder."""
        if not self.feeders:
            return intervals
        return [replace(timed, changes=self.values(timed.changes)) for timed in intervals]

    def values(self, values: Values) -> Values:
        """Return the values of an interval's series, without those that change the network of a feeder."""
        return {key: value for key, value in values.items() if not self._is_inside(*key)} if self.feeders else values

    def _is_inside(self, quantity: str, element: str) -> bool:
        owner = QUANTITIES[quantity].owner
        if quantity in (FEEDER_MVAR, FEEDER_MW) or owner == "converter":
            return element in self.feeder_sites
        return (owner, element) in self._elements_inside

    @cached_property
    def _elements_inside(self) -> set[tuple[str, str]]:
        """The branches and the units of feeders, each with the owner of the series by which it changes a network."""
        sites = self.feeder_sites
        branches = (line for line in self.grid.branches if line.from_bus in sites or line.to_bus in sites)
        units = (unit for unit in self.grid.resources if unit.bus in sites)
        return {("branch", line.id) for line in branches} | {("feeder", unit.id) for unit in units}

    def offers(self, whole: DcNetwork, offers: Sequence[Offer]) -> list[Offer]:
        """Return the offers of an interval with a curve in place of those in each feeder. Raises SolverError."""
        curves = self._summed(offers) if self.rough else []
        if not self.is_rough:
            curves += [curve for _, _, curve in self._bids(whole, offers).values() if curve.id in self.heads]
        return [*(offer for offer in offers if offer.bus not in self.feeder_sites), *curves]

    def _summed(self, offers: Sequence[Offer]) -> list[Offer]:
        """Return the sum of the offers at the electric buses of each rough feeder. Converters count as idle."""
        inside = (offer for offer in offers if offer.bus in self._electric_in_feeders)
        by_feeder = grouped((self.top_feeder_of[self.region_of_any_site[offer.bus]].name, offer) for offer in inside)
        curves = []
        for feeder in (feeder for feeder in self.feeders if feeder.name in self.rough):
            own = by_feeder.get(feeder.name, [])
            steps = merged_steps([step for offer in own for step in offer.steps], MOST_STEPS)
            fixed_w = sum(offer.fixed_w for offer in own)
            curves.append(Offer(feeder_resource(feeder.name), feeder.head, fixed_w, tuple(steps)))
        return curves

    @cached_property
    def _electric_in_feeders(self) -> frozenset[str]:
        return self.feeder_sites & {bus.id for bus in self.grid.buses if bus.carrier == ELECTRICITY}

    def divided_w(self, whole: DcNetwork, offers: Sequence[Offer], instructions: Instructions) -> dict[str, int]:
        """Return the power of each offer in a feeder, if the `heads` get these instructions. Raises SolverError."""
        known = dict(instructions)
        bids = self._bids(whole, offers)

        def instructed(name: str) -> tuple[FeederMarket, int, int]:
            _, market, curve = bids[name]
            return market, *known[curve.id]

        for batch in reversed(from_streets_up(self.feeders)):
            networks = [bids[self.feeders[number].name][0].network for number in batch]
            for name, division in for_each_market(FeederMarket.divided, networks, instructed).items():
                known |= {row.resource: (row.power_w, row.price) for row in scheduled(bids[name][0], division.clearing)}
        return {offer.id: known[offer.id][0] for offer in offers if offer.bus in self.feeder_sites}

    def _bids(self, whole: DcNetwork, offers: Iterable[Offer]) -> dict[str, tuple[Offered, FeederMarket, Offer]]:
        """Return the offers, the market and the curve of each feeder. A street's curve is an offer in its parent."""
        by_region = grouped((self.region_of_any_site[offer.bus], offer) for offer in offers)
        networks = self.feeder_networks(whole)
        network_of = {network.name: network for network in networks}

        @cache
        def prepared(name: str) -> tuple[Offered, FeederMarket]:
            own = by_region.get(name, [])
            network = network_of[name]
            curves = {offer.id: Curve.of(offer) for offer in own}
            table = offered(curves, {offer.id: Resource(offer.bus, "") for offer in own}, network, self.rules)
            return table, FeederMarket(network, 0, table.table.steps, self.rules)

        bids = {}
        for level in from_streets_up(self.feeders):
            batch = [number for number in level if self.feeders[number].name not in self.rough]
            found = for_each_market(FeederMarket.curve, [networks[at] for at in batch], lambda name: prepared(name)[1:])
            for number, (name, curve) in zip(batch, found.items(), strict=True):
                by_region.setdefault(self.feeders[number].parent, []).append(curve)
                bids[name] = *prepared(name), curve
        return {feeder.name: bids[feeder.name] for feeder in self.feeders if feeder.name in bids}

    def feeder_networks(self, whole: DcNetwork) -> list[DcNetwork]:
        """Return the network of each feeder, with its head as bus 0."""
        if not self.feeders:
            return []
        if not self._last_split or self._last_split[0][0] is not whole:
            parts = feeder_parts(whole, self._regions_of(whole), self.feeders)
            self._last_split[:] = [(whole, [part.network for part in parts])]
        return self._last_split[0][1]

    def _regions_of(self, network: DcNetwork) -> list[str]:
        return [self.region_of_any_site[bus] for bus in network.bus_ids]
