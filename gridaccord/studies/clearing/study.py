"""Turns the options of `clear` and `couple` into a scenario, and the outcomes of its simulation into results."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from math import isnan
from pathlib import Path
from typing import Any

from coordinator.commitment.model import DEFAULT_NODES, CommitmentError
from coordinator.commitment.stage import Say, quiet
from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.coupling.session import DEFAULT_ROUND_LIMIT, regional_book
from coordinator.market.direct.refinement import focused, refined, true_optimum
from coordinator.market.offers import MICRO, MarketRules, Offer, OfferBook, build_book, tabulate
from coordinator.settings.security import PriceReference
from gridaccord.scenario.cases import UNDATED, MarketInterval, interval_demand_w, interval_offers, market_intervals
from gridaccord.scenario.market import relaxes_minimums
from gridaccord.scenario.scenario import DEFAULT_WINDOW_PER_MWH, LOOK_AHEAD_H, Devices, Market, Scenario
from gridaccord.scenario.units import rules_for
from gridaccord.simulation.ac_check import SimulatedAcCheck, with_assumptions
from gridaccord.simulation.day.market_days import TOTALS
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.security.simulated import SimulatedSecurity
from gridaccord.simulation.security.verdict import ac_failures
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.clearing.coupled import CentralReference, IntervalResult, area_label
from gridaccord.studies.clearing.day_ahead import COMMITTED, DayAhead, shown_names, sold_rows
from gridaccord.studies.clearing.reading import CoupledInterval, read_outcome
from gridaccord.studies.clearing.saved import SavedReport, saved_report
from gridaccord.studies.clearing.summary import commitment_note
from gridaccord.studies.clearing.true_costs import at_true_costs, lost_centrally, lost_decimals
from gridaccord_base.diagnostics import Diagnostic
from topology.ac.check import Rows
from topology.case_files import BY_AREA
from topology.dc import Convention, build_dc_network
from topology.grid import Case, Outages
from topology.units import W_PER_MW
from topology.varying import varied_grid


@dataclass(frozen=True)
class Settings:
    """The options of `clear` and `couple`. Each stands for a key of the `scenario`."""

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
    idle_stores: bool | None = None
    """By default, stores are idle only in a single interval, because they cannot move energy there."""
    saved: bool | None = None
    day_ahead: bool = False
    real_time_minutes: int | None = None
    look_ahead_h: int = LOOK_AHEAD_H
    co2_price: float = 0.0
    voltage: bool = False
    plan_gap: float | None = None
    plan_nodes: int = DEFAULT_NODES
    value_of_lost_load: int | None = None
    violation_price: int | None = None
    monitored: tuple[str, ...] = ()
    monitored_from_kv: float | None = None
    emergency_factor: float | None = None
    price_reference: PriceReference = "first-bus"

    def scenario(self, name: str) -> Scenario:
        """Return the scenario of a case with these settings. The commands have checked their values."""
        market = {"window_per_mwh": self.window_per_mwh, "round_limit": self.round_limit, "asset": self.asset}
        same = {key: value for key, value in asdict(self).items() if key in Scenario.model_fields}
        keys = same | {
            "minimums": {None: None, True: "relaxed", False: "kept"}[None if self.commitment else self.relax_minimum],
            "idle_stores": bool(self.idle_stores),
            "groups": self.group_size,
            "market": Market().model_copy(update=market),
        }
        return Scenario(name=name, case=Path(name), devices=Devices(flexible_share=0)).model_copy(update=keys)


def check_case(case: Case, intervals: Sequence[MarketInterval]) -> None:
    """Raise GridError or OfferError if the case cannot be cleared. The check does not clear the market.

    The values of time series are checked for every interval.
    """
    build_dc_network(case.grid)
    rules = rules_for(case)
    for interval in intervals:
        offers = interval_offers(
            case, interval, segments=DEFAULT_SEGMENTS, relax_minimum=bool(case.series), asset="EUR"
        )
        _book(case, interval, [focused(one, rules) for one in offers], rules)


class Study:
    """A case divided into regions, and the simulation that couples `intervals`, or else all intervals of the case."""

    def __init__(
        self,
        case: Case,
        settings: Settings,
        intervals: Sequence[MarketInterval] = (),
        *,
        ac: bool = False,
        say: Say = quiet,
    ) -> None:
        self._say = say
        self._checks_ac = ac
        intervals = intervals or market_intervals(case, case.grid.name)
        if settings.idle_stores is None:
            settings = replace(settings, idle_stores=len(intervals) == 1)
        self._scenario, self._names = settings.scenario(case.grid.name), shown_names(case)
        self._given = case
        self._begin(intervals)
        setting = self._simulation.setting
        self.case = setting.market.case
        self.settings = replace(settings, convention=self.case.grid.convention)
        self._cut = self._simulation.markets.latest.cut
        self._coupled: MarketInterval | None = None
        self.expected = (setting.market.ahead or setting.market).intervals
        """The intervals of the plans. With two stages, `intervals` are those of real time."""
        self.sold: dict[str, list[Sequence[str | float]]] = {}
        """With two stages: the rows of the `SOLD_COLUMNS` in the interval that was coupled last."""
        self.store_rows: list[Sequence[str | float | None]] = []
        """The rows of the `STORE_COLUMNS` in the same interval."""
        self.controls: dict[str, dict[str, float]] = {}
        """The values for the `CONTROL_COLUMNS` and `SHIFT_COLUMNS` that the study has in the same interval, by id."""
        self.ac_rows: Rows = {}
        """With `ac`: the rows of the AC check in the same interval."""
        self.security_rows: Rows = {}
        """With `security`: the rows of the security check in the same interval."""
        self._offers: list[Offer] = []
        identities = setting.market.identities
        self._identities = {shown: identities[name] for name, shown in self._names.items() if name in identities}

    @property
    def has_stores(self) -> bool:
        """Whether any store takes part in the market."""
        return bool(self._simulation.setting.market.parameters.stores)

    @property
    def has_controls(self) -> bool:
        """Whether any feeder has a tap changer, or a resource that varies its reactive power."""
        return any(feeder.taps or feeder.inverters for feeder in self._cut.network.feeders)

    @property
    def totals(self) -> dict[str, float]:
        """The sums of the simulation so far."""
        return self._simulation.totals

    @property
    def store_excess_cost(self) -> float:
        """What one program for the stores could save at most, after all intervals of a study without planned days."""
        simulation = self._simulation
        if simulation.days or not simulation.is_over:
            return 0.0
        return simulation.setting.tables.outlook.excess_cost(self.intervals[0].start_s, self.intervals[-1].end_s)

    @property
    def day_ahead(self) -> DayAhead | None:
        """The plans so far, if the study has a day-ahead stage."""
        days = self._simulation.days
        if days is None:
            return None
        return DayAhead(
            self.case,
            iter(days.planned) if days.has_positions else self._simulation.setting.plans,
            passed=days.accounts.passed,
        )

    @property
    def real_time(self) -> dict[str, float] | None:
        """The totals that only a market in two stages has."""
        totals = self._simulation.totals
        return {name: totals[name] for name in TOTALS} if self._simulation.stages else None

    @property
    def security(self) -> dict[str, Any] | None:
        """The verdict and the findings of the security check so far, if the market has `security`."""
        if self._security_check is None:
            return None
        return self._security_check.findings.summary(*ac_failures(self.ac_check.summary if self.ac_check else None))

    def _begin(self, intervals: Sequence[MarketInterval]) -> None:
        setting = Setting(self._scenario, self._given, intervals=(dated := [*map(_dated, intervals)]), say=self._say)
        self._simulation = Simulation(setting, coupled=True, say=setting.say)
        self.ac_check = SimulatedAcCheck.of(setting, self._say) if self._checks_ac else None
        self._security_check = SimulatedSecurity.of(setting, self._simulation.monitor.log, for_ac=self._checks_ac)
        self.intervals = setting.market.intervals
        self._number_at = {one.start_s: number for number, one in enumerate(self.intervals)}
        self._given_at = {one.start_s: one for one in dated}
        expected = (setting.market.ahead or setting.market).intervals
        self._moved = {one.moved_from_s: one for one in reversed(expected)}

    @property
    def region_names(self) -> tuple[str, ...]:
        """The names of the regions, in their order."""
        return tuple(region.name for region in self._cut.members)

    @property
    def area_labels(self) -> tuple[str, ...]:
        """The names of the regions' markets: one for each region and carrier."""
        return tuple(
            area_label(one.name, carrier) for one in self._cut.members for carrier in self._cut.markets_of(one)
        )

    @property
    def setup_bytes(self) -> int:
        """The size of the boundary equivalents in bytes. Regions send them once for each topology."""
        return self._simulation.markets.setup_bytes

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings of the simulation so far."""
        return self._simulation.warnings

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The diagnostics of the simulation and of the AC check so far."""
        return with_assumptions(self._simulation.diagnostics, self.ac_check)

    def couple(self, interval: MarketInterval, *, restarts_totals: bool = False) -> IntervalResult:
        """Couple one interval. Raises OfferError, RoundLimitError, CertificateError, SolverError."""
        number = self._number(interval)
        self._simulation.go_to(number)
        if restarts_totals:
            self._simulation.restart_totals()
        outcome, self._coupled = self._simulation.step(), interval
        assert outcome.cleared.coupling is not None
        market, tables = self._simulation.markets.latest, self._simulation.setting.tables
        named = zip(tables.names, tables.sites, outcome.book.curves(), strict=True)
        self._offers = offers = self._shown(curve.offer(name, site) for name, site, curve in named)
        self.store_rows = [*self._store_rows(outcome)]
        self.controls = {}
        if self.has_controls and (stated := outcome.cleared.voltages):
            reactive_mvar = {unit: var / W_PER_MW for unit, var in stated.reactive_var.items()}
            self.controls = {"taps": stated.tap_positions, "reactive_power": reactive_mvar}
        self._check(self.intervals[number], outcome)
        if outcome.sold:
            interval = self.intervals[number]
            self.sold = sold_rows(self._simulation.setting, outcome.sold, outcome.power_mw)
        book, cut = _book(self.case, interval, offers, market.rules), market.cut
        own = [tabulate(regional_book(cut, book, region.index), market.rules) for region in cut.regions]
        coupled = CoupledInterval(
            cut,
            market.rules,
            interval,
            offers,
            book,
            own,
            outcome.cleared.coupling,
            self._identities,
            self.settings.price_reference,
            outcome.cleared.flow_w,
        )
        # The offers of stores are no costs, so only the simulation knows the cost of production.
        cost_per_h, _, _ = outcome.honest.money_per_h(outcome.cleared.power_w, self._simulation.tally.resources)
        cost = cost_per_h[self._simulation.setting.is_unit].sum()
        result = replace(read_outcome(coupled), production_cost=float(cost), co2_t_per_h=outcome.total_co2_t_per_h)
        # The certificate covers only the chosen pick-up of lost power.
        result = replace(result, gap=result.gap + outcome.cleared.pickup_gap_per_h)
        return at_true_costs(result, offers, lost_decimals(self.case, self.intervals[number], offers))

    def _check(self, timed: MarketInterval, outcome: ClearedOutcome) -> None:
        checked = None
        if self._security_check:
            checked = self._security_check.checked(timed, outcome)
            self.security_rows = {"security_intervals": [checked.coverage], "security_violations": checked.violations}
        if self.case.grid.shifters:
            self.controls["phase_shifts"] = outcome.cleared.shift_deg
        if self.ac_check:
            self.ac_rows = self.ac_check.add(timed, outcome.cleared, checked.ac_outages if checked else ())

    def _store_rows(self, outcome: ClearedOutcome) -> Iterator[Sequence[str | float | None]]:
        sites = self._simulation.setting.market.parameters.stores
        columns = (outcome.stored_mwh.tolist(), outcome.spilled_mwh.tolist(), outcome.energy_value_per_mwh.tolist())
        for site, stored_mwh, spilled_mwh, value in zip(sites, *columns, strict=True):
            name = site.store.name
            missing_mwh = self._simulation.monitor.lacking_mwh.get(name, 0.0)
            yield self._names[name], site.bus, stored_mwh, spilled_mwh, missing_mwh, None if isnan(value) else value

    def central(self, interval: MarketInterval) -> CentralReference:
        """Solve one interval centrally, with all data and the true costs. Raises OfferError, SolverError.

        If the interval was the last to be coupled, its agreed rows apply. Stores without a plan stay idle.
        """
        number, market = self._number(interval), self._simulation.setting.market
        if (market.ahead or market.case.grid.terminals) and interval is not self._coupled:
            self.couple(interval)
        is_latest, interval = interval is self._coupled, self.intervals[number] if market.ahead else interval
        demand_w = interval_demand_w(self.case.grid, interval)
        grid = varied_grid(self.case.grid, self.intervals[number].changes)
        latest = self._simulation.markets.latest
        # The limits for the pick-up of lost power, and the ranges of shifters, belong to the coupled interval.
        network = latest.cut.network if grid.terminals or (grid.shifters and is_latest) else market.network_of(grid)
        rules = market.parameters.rules
        days = self._simulation.days
        offers = (
            self._offers
            if market.ahead or (days and days.lacks_units)
            else refined(network, self._shown(market.offers(number)), demand_w, rules).offers
        )
        agreed = (latest.losses, latest.given) if is_latest else (None, ())
        solution = true_optimum(network, offers, demand_w, rules, *agreed)
        lost = lost_decimals(self.case, self.intervals[number], offers)
        more = lost_centrally(network, _book(self.case, interval, offers, rules), rules, lost) if lost.any() else 0.0
        return CentralReference(solution.objective_micro_per_h / MICRO + more, solution.seconds)

    @property
    def is_saved(self) -> bool:
        """True if the market keeps the saved dispatch, so that its costs count MWh of change."""
        return self._simulation.setting.market.is_saved

    def saved(self, result: IntervalResult) -> SavedReport | None:
        """Return the checks of the saved point and the redispatch of a result, if the market keeps that point."""
        market = self._simulation.setting.market
        return saved_report(market, result, self._say, ac=self._checks_ac) if market.is_saved else None

    def in_market(self, interval: MarketInterval) -> MarketInterval:
        """Return an interval of the case at its time in the market, which differs if stores have moved it."""
        if interval.start_s in self._moved and interval == self._given_at.get(interval.start_s):
            return self._moved[interval.start_s]
        return interval

    def _number(self, interval: MarketInterval) -> int:
        """Return the number of an interval. One that the simulation does not have gets a simulation of its own."""
        dated = _dated(self.in_market(interval))
        number = self._number_at.get(dated.start_s)
        if number is not None and dated in (self.intervals[number], self._given_at.get(dated.start_s)):
            return number
        if self.settings.commitment:
            raise CommitmentError(f"no day has this interval at {interval.time}; give an interval of the case")
        self._begin([interval])
        return 0

    def _shown(self, offers: Iterable[Offer]) -> list[Offer]:
        """Return the offers of units and stores under their ids, in the order of the case."""
        offer_of = {one.id: one for one in offers}
        return [replace(offer_of[name], id=shown) for name, shown in self._names.items() if name in offer_of]


def _dated(interval: MarketInterval) -> MarketInterval:
    """Give an undated interval the time that it has in every other way of clearing."""
    return interval if interval.time or interval.start_s else replace(interval, start_s=int(UNDATED.timestamp()))


def relaxes_minimum(case: Case, settings: Settings) -> bool:
    """Return whether units may run below their published minimum."""
    return not settings.commitment and relaxes_minimums(settings.scenario(case.grid.name), case)


def commitment_notes(scenarios: Iterable[Scenario]) -> str:
    """Return the text that tells users which units run in these scenarios. Raises GridError."""
    kinds = {
        (one.case, one.commitment, one.minimums, not (one.load_profile or one.series)): one for one in scenarios
    }.values()
    notes = {COMMITTED if one.commitment else commitment_note(relaxes_minimums(one, one.read_case())) for one in kinds}
    return "; ".join(sorted(notes))


def _book(case: Case, interval: MarketInterval, offers: Sequence[Offer], rules: MarketRules) -> OfferBook:
    return build_book(offers, interval_demand_w(case.grid, interval), case.grid.site_position, rules)
