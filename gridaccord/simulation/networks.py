"""The state of the grid in each interval of a simulation, with the solvers and the couplings that clear it."""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy, deepcopy
from dataclasses import replace
from functools import cached_property

import numpy as np

from coordinator.market.direct.least_shifts import LeastShifts
from coordinator.market.direct.refinement import Refiner
from coordinator.market.tree.layout import check_lacks_feeders
from coordinator.market.voltages import Voltages
from gridaccord.simulation.clearing import CoupledClearing, DirectClearing, Dispatch
from gridaccord.simulation.feeder_clearing import FeederClearing
from gridaccord.simulation.market import ChangingMarket, RegionalMarket
from gridaccord.simulation.optimal_dispatch import OptimalDispatch
from gridaccord.simulation.pricing import Venue
from gridaccord.simulation.setting import Setting
from topology.bidding_feeders import upper_network
from topology.dc import DcNetwork
from topology.grid import Grid
from topology.pickup import LossesAtHeads, Shares
from topology.regions import RegionCut
from topology.shifters import with_needed_ranges
from topology.terminals import without_terminals
from topology.varying import Values, of_network, varied_grid


class NetworkState:
    """One state of the grid, and the ways to clear it."""

    def __init__(
        self,
        setting: Setting,
        values: Values,
        tap_positions: Mapping[str, float],
        network: DcNetwork | None = None,
    ) -> None:
        """A given `network` replaces the usual network of these values."""
        market, self.values, self._is_load = setting.market, values, setting.is_load
        self._resource_names = setting.tables.names
        grid = varied_grid(market.case.grid, values)
        self.tap_positions = tap_positions
        network = network or market.network_of(grid).with_taps(tap_positions)
        regions = tuple(market.region_of_site[bus] for bus in network.bus_ids)
        self.venue = Venue(
            network,
            market.parameters.rules,
            setting.resources,
            setting.site,
            regions,
            grid=grid,
            is_load=setting.is_load,
        )
        kinds = ((without_terminals(grid).branches, set(network.branch_ids)), (grid.links, set(network.link_ids)))
        self.in_service = np.array([one.id in ids for lines, ids in kinds for one in lines], np.bool_)
        self.refiner = Refiner(network, market.parameters.rules)
        self.optimum = OptimalDispatch(setting.tables, network, market.parameters.rules)
        self.coupled: CoupledClearing | None = None
        self._sites = setting.tables.sites
        self.feeders: FeederClearing | None = None
        self.plain = self
        """The same state without shares. It keeps the coupling, whose flowgates outlast the shares."""
        self._with_last_shares = self
        self._loss_cut: RegionCut | None = None
        # With losses, the keys of the coupling can change the result, so a study that sets them couples.
        if network.resistance is not None and not setting.scenario.market.tunes_coupling:
            self._loss_cut = market.cut_of(upper_network(network, regions, market.bidding_feeders))
        if market.bidding_feeders:
            resources = self._resource_names, self._sites
            self.feeders = FeederClearing(network, regions, market.bidding_feeders, *resources, self.venue.rules)

    def with_shares(self, shares: Shares) -> NetworkState:
        """Return this state with the responders of an interval."""
        plain = self.plain
        if shares != plain._with_last_shares.venue.network.shares:
            shared = copy(plain)
            shared.venue = replace(plain.venue, network=plain.venue.network.with_shares(shares))
            shared.refiner = Refiner(shared.venue.network, plain.venue.rules)
            vars(shared).pop("direct", None)
            plain._with_last_shares = shared
        return plain._with_last_shares

    @cached_property
    def direct(self) -> DirectClearing:
        """The clearing of the market in which any feeders bid."""
        if self.feeders is None:
            return DirectClearing(
                self.venue.network,
                self.venue.site,
                self.venue.rules,
                self._is_load,
                self._resource_names,
                self._loss_cut,
            )
        return self._above(self.feeders, self.feeders.upper.part.network)

    def direct_with(self, lost_w: LossesAtHeads) -> DirectClearing:
        """Return the `direct` clearing with the losses that the feeders state in their bids."""
        if self.feeders is None:
            return self.direct
        upper = self.feeders.upper.part.network
        network = upper.with_stated_losses(lost_w)
        return self.direct if network is upper else self._above(self.feeders, network)

    def _above(self, feeders: FeederClearing, network: DcNetwork) -> DirectClearing:
        upper = feeders.upper
        is_load = np.pad(self._is_load[upper.places], (0, len(upper.children)))
        network = network.with_shares(self.venue.network.shares)
        if not network.branch_count:
            # A parent without lines has no losses.
            network = replace(network, resistance=None)
        return DirectClearing(network, upper.site, self.venue.rules, is_load, upper.names, self._loss_cut)

    def couple_in(self, market: RegionalMarket) -> CoupledClearing:
        """Let this market couple the regions in which any feeders bid."""
        if self.feeders is None:
            self.coupled = CoupledClearing(market, self._resource_names, self._sites)
        else:
            upper = self.feeders.upper
            site_ids = upper.part.network.site_ids
            self.coupled = CoupledClearing(market, upper.names, [site_ids[site] for site in upper.site])
        return self.coupled


class Networks:
    """Keeps the network of the latest interval until a series or a tap changer changes it."""

    def __init__(self, setting: Setting) -> None:
        self._setting = setting
        self.tap_positions: Mapping[str, float] = {}
        """Where the last interval has left the tap changers that are not at their saved positions."""
        self._network: NetworkState | None = None
        self._zonal: tuple[Values, Refiner] | None = None

    def follow(self, setting: Setting) -> None:
        """Take the setting of new plans."""
        self._setting = setting

    def __deepcopy__(self, memo: dict[int, object]) -> Networks:
        """A solver cannot be copied. Both simulations get new ones, so that both choose alike among equal offers."""
        self._network = None
        self._zonal = None
        vars(self).pop("markets", None)
        found = copy(self)
        memo[id(self)] = found
        vars(found).update(deepcopy(vars(self), memo))
        return found

    def at(self, number: int) -> NetworkState:
        """Return the network of an interval."""
        values, network = of_network(self._setting.market.intervals[number].changes), self._network
        if network is None or (values, self.tap_positions) != (network.values, network.tap_positions):
            self._network = network = NetworkState(self._setting, values, self.tap_positions)
        return network

    def zonal_at(self, number: int) -> Refiner:
        """Return the refiner of the zonal market in an interval. Its network has no responders."""
        market = self._setting.tables.market
        values = of_network(market.intervals[number].changes)
        if self._zonal is None or values != self._zonal[0]:
            network = market.network_of(varied_grid(market.case.grid, values))
            self._zonal = values, Refiner(network, market.parameters.rules)
        return self._zonal[1]

    def with_needed_shifts(self, number: int, free: NetworkState, cleared: Dispatch) -> NetworkState:
        """Return the network in which phase shifters turn about as far as the limits need at this dispatch.

        Linear losses promise a saving for any turn in one direction, although a wide turn raises the true losses.
        """
        link_w = LeastShifts(cleared.solved_network, free.venue.rules).flows_w(cleared.flow_w, cleared.link_w)[1]
        network = with_needed_ranges(free.venue.network, link_w)
        narrowed = NetworkState(self._setting, free.values, free.tap_positions, network)
        narrowed.couple_in(self._next_market(number, network))
        return narrowed

    def keep_taps(self, stated: Voltages) -> None:
        saved = {tap.branch: tap.position(0) for placed in stated.feeders for tap in placed.feeder.taps}
        positions = {**self.tap_positions, **stated.tap_positions}
        self.tap_positions = {branch: at for branch, at in positions.items() if at != saved.get(branch)}

    @cached_property
    def markets(self) -> ChangingMarket:
        """The coupling of the regions."""
        market = self._setting.market

        def market_on(grid: Grid, tap_positions: Mapping[str, float]) -> RegionalMarket:
            return self._regional_market(market.network_of(grid).with_taps(tap_positions))

        return ChangingMarket(market.case.grid, market_on)

    def market_at(self, values: Values, tap_positions: Mapping[str, float]) -> RegionalMarket:
        """Return the coupling for these values. As on chains, a change inside a bidding feeder does not restart it."""
        return self.markets.at(self._setting.market.of_hub.values(values), tap_positions)

    def _regional_market(self, network: DcNetwork) -> RegionalMarket:
        scenario = self._setting.scenario
        market = self._setting.market
        regions = [market.region_of_site[bus] for bus in network.bus_ids]
        check_lacks_feeders(self._setting.groups, market.bidding_feeders)
        return RegionalMarket(
            market.cut_of(upper_network(network, regions, market.bidding_feeders)),
            asset=scenario.market.asset,
            seed=scenario.seed,
            window_per_mwh=scenario.market.window_per_mwh,
            round_limit=scenario.market.round_limit,
            rules=market.parameters.rules,
            groups=self._setting.groups,
        )

    def _next_market(self, number: int, network: DcNetwork) -> RegionalMarket:
        """Return the coupling of the present network with the limits of one interval. It becomes the latest market."""
        self.market_at(self._setting.market.intervals[number].changes, self.tap_positions)
        self.markets.latest = self._regional_market(network)
        return self.markets.latest
