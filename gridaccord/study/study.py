"""Couples the intervals of a case one after another, and returns their results. It produces no output or files."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from coordinator.commitment.disclosure import RegionDay
from coordinator.interval.statements.topics import Interval
from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.coupling.session import DEFAULT_ROUND_LIMIT, combined_clearing, regional_book
from coordinator.market.fixed_point import PRICE_BITS, from_fixed
from coordinator.market.offers import MICRO, MarketRules, Offer, OfferBook, TabulatedBook, build_book, tabulate
from coordinator.market.refinement import focused, refined, true_optimum
from coordinator.market.sites import price_at_sites
from coordinator.market.tree.layout import check_supported
from gridaccord.scenario.cases import MarketInterval, interval_demand_w, interval_offers, market_intervals
from gridaccord.scenario.day_ahead.inputs import region_days
from gridaccord.scenario.day_ahead.planning import planned_days
from gridaccord.scenario.price_caps import rules_for
from gridaccord.study.coupled import CentralReference, IntervalResult, area_label
from gridaccord.study.day_ahead import DayAhead
from gridaccord.study.market import DEFAULT_WINDOW_PER_MWH, ChangingMarket, RegionalMarket
from gridaccord.study.reading import CoupledInterval, read_outcome
from gridaccord.study.true_costs import at_true_costs, lost_centrally, lost_decimals
from topology.case_files import BY_AREA, choose_regions
from topology.dc import Convention, DcNetwork, build_dc_network
from topology.grid import Case, Grid, Outages, load_name
from topology.plausibility import convention_warnings, outage_warnings
from topology.regions import RegionCut, cut_network
from topology.validation import counted
from topology.varying import Values, varied_grid


@dataclass(frozen=True)
class Settings:
    """The settings for coupling a case.

    In the first round, regions publish only the offers within `window_per_mwh` of the last prices. `relax_minimum` lets
    units run below their minimum power. By default, they may do so if the case has time series.

    Without a `convention`, the case keeps its own. `segments` cuts each quadratic cost into this many equal steps. By
    default, steps are refined where the optimum lies. With `commitment`, a day-ahead stage decides which units run.
    With `group_size`, regions couple in a tree of groups that have at most so many members.
    """

    regions: str = BY_AREA
    convention: Convention | None = None
    segments: int | None = None
    relax_minimum: bool | None = None
    window_per_mwh: float = DEFAULT_WINDOW_PER_MWH
    round_limit: int = DEFAULT_ROUND_LIMIT
    seed: int = 0
    asset: str = "EUR"
    security: Outages = ()
    losses: bool = False
    commitment: bool = False
    group_size: int | None = None


def check_case(case: Case, intervals: Sequence[MarketInterval]) -> None:
    """Raise GridError or OfferError if the case cannot be cleared. The check does not clear the market.

    The values of time series are checked for every interval.
    """
    build_dc_network(case.grid)
    rules = rules_for(case)
    for interval in intervals:
        _book(case, interval, [focused(one, rules) for one in _offers(case, interval, Settings())], rules)


class Study:
    """A case divided into regions, and the market that couples its intervals.

    A day-ahead stage plans `intervals`, or else all intervals of the case.
    """

    def __init__(self, case: Case, settings: Settings, intervals: Sequence[MarketInterval] = ()) -> None:
        self.case = case = case.with_convention(settings.convention).operated_with(settings.security, settings.losses)
        self.settings = replace(settings, convention=case.grid.convention)
        network = build_dc_network(case.grid)
        regions, self._rules = choose_regions(case.grid, network, settings.regions), rules_for(case)
        if settings.group_size is not None:
            check_supported(network, commitment=settings.commitment)

        def market_on(grid: Grid) -> RegionalMarket:
            return RegionalMarket(
                cut_network(network if grid is case.grid else build_dc_network(grid), regions),
                asset=settings.asset,
                seed=settings.seed,
                window_per_mwh=settings.window_per_mwh,
                round_limit=settings.round_limit,
                rules=self._rules,
                groups=settings.group_size,
            )

        self._markets = ChangingMarket(case.grid, market_on)
        self._cut = self._markets.latest.cut
        self._coupled: MarketInterval | None = None
        self.day_ahead: DayAhead | None = None
        if settings.commitment:
            self.day_ahead = self._day_ahead(intervals or market_intervals(case, case.grid.name), regions)

    def _day_ahead(self, intervals: Sequence[MarketInterval], regions: Sequence[str]) -> DayAhead:
        case, grid = self.case, self.case.grid

        def expected(interval: MarketInterval) -> list[Offer]:
            units = _offers(case, interval, replace(self.settings, relax_minimum=True))
            demand_w = interval_demand_w(grid, interval)
            return [
                *(replace(offer, id=grid.resource_names[offer.id]) for offer in units),
                *(Offer(load_name(bus), bus, -demand_w[bus], ()) for bus in case.load_buses),
            ]

        def inputs_of(first: int, count: int) -> dict[str, RegionDay]:
            own = intervals[first : first + count]
            return region_days(case, own, grid.region_of_site(regions), [*map(expected, own)], self._rules)

        def cut_with(values: Values) -> RegionCut:
            return cut_network(build_dc_network(varied_grid(grid, values)), regions)

        return DayAhead(case, planned_days(intervals, inputs_of, cut_with, self._rules))

    @property
    def region_names(self) -> tuple[str, ...]:
        """The names of the regions, in their order."""
        return self._cut.interconnection.region_names

    @property
    def area_labels(self) -> tuple[str, ...]:
        """The names of the regions' markets: one for each region and carrier."""
        return tuple(area_label(one.name, carrier) for one in self._cut.regions for carrier in one.network.markets)

    @property
    def setup_bytes(self) -> int:
        """The size of the boundary equivalents in bytes. Regions send them once for each topology."""
        return self._markets.setup_bytes

    @property
    def warnings(self) -> tuple[str, ...]:
        """The case's warnings, plus a warning if stores stay idle or the number of regions is not as requested."""
        choice, count, found = self.settings.regions, len(self.region_names), self.case.warnings
        found += convention_warnings(self.case.grid) + outage_warnings(self.case.grid, self._cut.network)
        if self.day_ahead is not None:
            found += self.day_ahead.warnings
        elif stores := [store.id for store in self.case.stores]:
            found += (counted("stores that stay idle, because only `run` and `sweep` plan ahead", stores),)
        if self._rules != MarketRules():
            lost = self._rules.value_of_lost_load_micro_per_mwh // MICRO
            found += (f"some costs are beyond the usual price cap, so unserved demand counts {lost:,} per MWh",)
        if choice.isdecimal() and int(choice) != count:
            found += (f"automatic regions: asked for {choice}, but the grid is divided into {count}",)
        return found

    def couple(self, interval: MarketInterval) -> IntervalResult:
        """Couple one interval. Raises OfferError, RoundLimitError, CertificateError, SolverError."""
        offers, book, tables = self._offered(interval)
        market = self._markets.at(interval.changes)
        outcome = market.couple(Interval(interval.start_s, interval.duration_s), [table.steps for table in tables])
        self._coupled = interval
        result = read_outcome(CoupledInterval(market.cut, self._rules, interval, offers, book, tables, outcome))
        if self.day_ahead is not None:
            clearing = combined_clearing(market.cut, outcome, [table.steps for table in tables])[1]
            price = from_fixed(price_at_sites(market.cut.network, clearing.price), PRICE_BITS) / MICRO
            price_at = dict(zip(market.cut.network.site_ids, price.tolist(), strict=True))
            self.day_ahead.record(interval, result.dispatch, price_at)
        return at_true_costs(result, offers, lost_decimals(self.case, interval, offers))

    def central(self, interval: MarketInterval) -> CentralReference:
        """Solve one interval centrally, with all data and the true costs. Raises OfferError, SolverError.

        If the interval was the last to be coupled, its agreed loss factors apply.
        """
        network, demand_w = self._network_and_demand(interval)
        offers, rules = self._refined(interval), self._rules
        losses = self._markets.latest.losses if interval is self._coupled else None
        solution, lost = (
            true_optimum(network, offers, demand_w, rules, losses),
            lost_decimals(self.case, interval, offers),
        )
        more = lost_centrally(network, _book(self.case, interval, offers, rules), rules, lost) if lost.any() else 0.0
        return CentralReference(solution.objective_micro_per_h / MICRO + more, solution.seconds)

    def _network_and_demand(self, interval: MarketInterval) -> tuple[DcNetwork, dict[str, int]]:
        return self._markets.at(interval.changes).cut.network, interval_demand_w(self.case.grid, interval)

    def _refined(self, interval: MarketInterval) -> list[Offer]:
        network, demand_w = self._network_and_demand(interval)
        return refined(network, self._stepped(interval), demand_w, self._rules).offers

    def _stepped(self, interval: MarketInterval) -> list[Offer]:
        if self.day_ahead is None:
            return _offers(self.case, interval, self.settings)
        usual = _offers(self.case, interval, replace(self.settings, relax_minimum=True))
        return self.day_ahead.offers(interval, usual, self.settings.asset)

    def _offered(self, interval: MarketInterval) -> tuple[list[Offer], OfferBook, list[TabulatedBook]]:
        """Return all offers, their book, and a table of offer steps for each region."""
        settings, rules = self.settings, self._rules
        offers = self._refined(interval) if settings.segments is None else self._stepped(interval)
        book = _book(self.case, interval, offers, rules)
        regions = range(len(self._cut.regions))
        return offers, book, [tabulate(regional_book(self._cut, book, region), rules) for region in regions]


def relaxes_minimum(case: Case, settings: Settings) -> bool:
    """Return whether units may run below their published minimum."""
    if settings.commitment:
        return False
    return bool(case.series) if settings.relax_minimum is None else settings.relax_minimum


def _offers(case: Case, interval: MarketInterval, settings: Settings) -> list[Offer]:
    relax_minimum = relaxes_minimum(case, settings)
    segments = DEFAULT_SEGMENTS if settings.segments is None else settings.segments
    return interval_offers(case, interval, segments=segments, relax_minimum=relax_minimum, asset=settings.asset)


def _book(case: Case, interval: MarketInterval, offers: Sequence[Offer], rules: MarketRules) -> OfferBook:
    return build_book(offers, interval_demand_w(case.grid, interval), case.grid.site_position, rules)
