"""Turns the options of `clear` and `couple` into a scenario, and the outcomes of its simulation into results."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from math import isnan
from pathlib import Path
from typing import Any, NamedTuple

from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.coupling.session import DEFAULT_ROUND_LIMIT
from coordinator.market.direct.refinement import focused, refined, true_optimum
from coordinator.market.offers import MICRO, MarketRules, Offer, OfferBook, build_book
from coordinator.scheduling.model import DEFAULT_NODES
from coordinator.scheduling.stage import Say, quiet
from coordinator.settings.security import PriceReference
from gridaccord.planning.market import relaxes_minimums
from gridaccord.scenario.cases import UNDATED, MarketInterval, interval_demand_w, interval_offers, market_intervals
from gridaccord.scenario.scenario import LOOK_AHEAD_H, Scenario
from gridaccord.scenario.sections import DEFAULT_WINDOW_PER_MWH, Devices, Market
from gridaccord.scenario.units import rules_for
from gridaccord.simulation.ac_check import SimulatedAcCheck, with_assumptions
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.security import verdict
from gridaccord.simulation.security.simulated import SimulatedSecurity
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.clearing.coupled import IntervalResult, area_label
from gridaccord.studies.clearing.day_ahead import COMMITTED, SOLD_COLUMNS, DayAhead, shown_names, sold_rows
from gridaccord.studies.clearing.saved import SavedReport, saved_report
from gridaccord.studies.clearing.summary import commitment_note
from gridaccord.studies.clearing.true_costs import add_lost_decimals, lost_centrally, lost_decimals
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from topology.ac import check
from topology.case_files import BY_AREA
from topology.dc_builder import build_dc_network
from topology.grid import Case, Convention, Grid, Outages
from topology.pickup import shown_shares
from topology.units import W_PER_MW
from topology.varying import varied_grid

STORE_COLUMNS = "time store bus stored_mwh spilled_mwh missing_mwh energy_value"


class CentralReference(NamedTuple):
    """The central optimum of an interval: one optimization with the data of all regions."""

    objective: float
    seconds: float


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
        intervals = [*map(_dated, intervals or market_intervals(case, case.grid.name))]
        if settings.idle_stores is None:
            settings = replace(settings, idle_stores=len(intervals) == 1)
        setting = Setting(settings.scenario(case.grid.name), case, intervals=intervals, say=say)
        self.simulation = Simulation(setting, coupled=True, say=setting.say)
        self._ac_check = SimulatedAcCheck.of(setting, say) if ac else None
        self._security_check = SimulatedSecurity.of(setting, self.simulation.monitor.log, for_ac=ac)
        self._names = shown_names(case)
        self.case = setting.market.case
        self.settings = replace(settings, convention=self.case.grid.convention)
        self.cut = self.simulation.networks.markets.latest.cut
        self.intervals = setting.market.intervals
        self.expected = (setting.market.ahead or setting.market).intervals
        """The intervals of the plans. With two stages, `intervals` are those of real time."""
        self._number_at = {timed.start_s: number for number, timed in enumerate(self.intervals)}
        self._given_at = {timed.start_s: timed for timed in intervals}
        self._moved = {timed.moved_from_s: timed for timed in reversed(self.expected)}
        self._coupled: MarketInterval | None = None
        self._offers: list[Offer] = []
        self.rows: dict[str, Sequence[Sequence[Any]]] = {}
        """The rows of the `further_columns` in the interval that was coupled last, without its time."""
        self.controls: dict[str, dict[str, float]] = {}
        """Its tables `taps`, `reactive_power`, `phase_shifts` and `pickup_shares`, if the study has them, by id."""

    @property
    def further_columns(self) -> dict[str, str]:
        """The tables with rows for each interval that only some markets have."""
        columns = dict(SOLD_COLUMNS) if self.settings.day_ahead else {}
        if self.simulation.setting.market.parameters.stores:
            columns["stores"] = STORE_COLUMNS
        of_checks = {**(check.COLUMNS if self._ac_check else {}), **(verdict.COLUMNS if self.settings.security else {})}
        columns |= {table: " ".join(("time", *names)) for table, names in of_checks.items()}
        if self._has_controls:
            columns |= {"taps": "time branch position", "reactive_power": "time unit reactive_mvar"}
        if self.case.grid.shifters:
            columns["phase_shifts"] = "time branch shift_deg"
        if self.case.grid.terminals:
            columns["pickup_shares"] = "time unit share"
        if self.case.grid.terminals or self.case.grid.load_sites:
            columns["own_lmp"] = "time element lmp"
        return columns

    @property
    def _has_controls(self) -> bool:
        """Whether any feeder has a tap changer, or a resource that varies its reactive power."""
        return any(feeder.taps or feeder.inverters for feeder in self.cut.network.feeders)

    @property
    def store_excess_cost(self) -> float:
        """What one program for the stores could save at most, after all intervals of a study without planned days."""
        simulation = self.simulation
        if simulation.days or not simulation.is_over:
            return 0.0
        return simulation.setting.tables.outlook.excess_cost(self.intervals[0].start_s, self.intervals[-1].end_s)

    @property
    def day_ahead(self) -> DayAhead | None:
        """The plans so far, if the study has a day-ahead stage."""
        return DayAhead(self.simulation) if self.simulation.days else None

    @property
    def checks(self) -> dict[str, Any]:
        """The summaries `security` and `ac` so far, as far as these checks are made."""
        checks = {"ac": self._ac_check.summary} if self._ac_check else {}
        if self._security_check:
            return {"security": self._security_check.findings.summary(*verdict.ac_failures(checks.get("ac"))), **checks}
        return checks

    @property
    def area_labels(self) -> tuple[str, ...]:
        """The names of the regions' markets: one for each region and carrier."""
        return tuple(area_label(one.name, carrier) for one in self.cut.members for carrier in self.cut.markets_of(one))

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The diagnostics of the simulation and of the AC check so far."""
        return with_assumptions(self.simulation.diagnostics, self._ac_check)

    def couple(self, interval: MarketInterval, *, restarts_totals: bool = False) -> IntervalResult:
        """Couple one interval. Raises OfferError, RoundLimitError, CertificateError, SolverError."""
        number = self._number(interval)
        self.simulation.go_to(number)
        if restarts_totals:
            self.simulation.restart_totals()
        outcome, self._coupled = self.simulation.step(), interval
        setting = self.simulation.setting
        timed = self.intervals[number]
        named = zip(setting.tables.names, setting.tables.sites, outcome.book.curves(), strict=True)
        self._offers = self._shown(curve.offer(name, site) for name, site, curve in named)
        result = IntervalResult(self.simulation, outcome, timed if outcome.sold else interval, self._names)
        add_lost_decimals(result, self._offers, lost_decimals(self.case, timed, self._offers))
        self.controls = {}
        if self._has_controls and (stated := outcome.cleared.voltages):
            reactive_mvar = {unit: var / W_PER_MW for unit, var in stated.reactive_var.items()}
            self.controls = {"taps": stated.tap_positions, "reactive_power": reactive_mvar}
        if self.case.grid.shifters:
            self.controls["phase_shifts"] = outcome.cleared.shift_deg
        if self.case.grid.terminals:
            network = outcome.cleared.solved_network
            self.controls["pickup_shares"] = shown_shares(network.shares, network.terminals)
        by_id = {**self.controls, "own_lmp": result.own_lmp}
        self.rows = {table: [*values.items()] for table, values in by_id.items()}
        self.rows |= {"stores": [*self._store_rows(outcome)], **self._check(timed, outcome)}
        if outcome.sold:
            self.rows |= sold_rows(setting, outcome.sold, outcome.power_mw)
        return result

    def _check(self, timed: MarketInterval, outcome: ClearedOutcome) -> dict[str, Sequence[Sequence[Any]]]:
        """Give an interval to the security check and to the AC check. Return their rows."""
        rows: dict[str, Sequence[Sequence[Any]]] = {}
        checked = None
        if self._security_check:
            checked = self._security_check.checked(timed, outcome)
            rows = {"security_intervals": [checked.coverage], "security_violations": checked.violations}
        if self._ac_check:
            rows |= self._ac_check.add(timed, outcome.cleared, checked.ac_outages if checked else ())
        return rows

    def _store_rows(self, outcome: ClearedOutcome) -> Iterator[Sequence[str | float | None]]:
        sites = self.simulation.setting.market.parameters.stores
        columns = (outcome.stored_mwh.tolist(), outcome.spilled_mwh.tolist(), outcome.energy_value_per_mwh.tolist())
        for site, stored_mwh, spilled_mwh, value in zip(sites, *columns, strict=True):
            name = site.store.name
            missing_mwh = self.simulation.monitor.lacking_mwh.get(name, 0.0)
            yield self._names[name], site.bus, stored_mwh, spilled_mwh, missing_mwh, None if isnan(value) else value

    def central(self, interval: MarketInterval) -> CentralReference:
        """Solve one interval centrally, with all data and the true costs. Raises OfferError, SolverError.

        If the interval was the last to be coupled, its agreed rows apply. Stores without a plan stay idle.
        """
        number, market = self._number(interval), self.simulation.setting.market
        if (market.ahead or market.case.grid.terminals) and interval is not self._coupled:
            self.couple(interval)
        is_latest, interval = interval is self._coupled, self.intervals[number] if market.ahead else interval
        demand_w = _demand_at_sites_w(self.case.grid, interval)
        grid = varied_grid(self.case.grid, self.intervals[number].changes)
        latest = self.simulation.networks.markets.latest
        # The limits for the pick-up of lost power, and the ranges of shifters, belong to the coupled interval.
        network = latest.network if grid.terminals or (grid.shifters and is_latest) else market.network_of(grid)
        rules = market.parameters.rules
        offers = (
            self._offers
            if market.ahead or market.held_at_minimum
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
        return self.simulation.setting.market.is_saved

    def saved(self, result: IntervalResult) -> SavedReport | None:
        """Return the checks of the saved point and the redispatch of a result, if the market keeps that point."""
        market = self.simulation.setting.market
        return saved_report(market, result, self._say, ac=bool(self._ac_check)) if market.is_saved else None

    def in_market(self, interval: MarketInterval) -> MarketInterval:
        """Return an interval of the case at its time in the market, which differs if stores have moved it."""
        if interval.start_s in self._moved and interval == self._given_at.get(interval.start_s):
            return self._moved[interval.start_s]
        return interval

    def _number(self, interval: MarketInterval) -> int:
        """Return the number of an interval. Raises ConfigurationError."""
        dated = self.in_market(_dated(interval))
        number = self._number_at.get(dated.start_s)
        if number is None or dated not in (self.intervals[number], self._given_at.get(dated.start_s)):
            raise ConfigurationError(f"the study has no such interval at {interval.time}; give one of its intervals")
        return number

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
    return build_book(offers, _demand_at_sites_w(case.grid, interval), case.grid.site_position, rules)


def _demand_at_sites_w(grid: Grid, interval: MarketInterval) -> dict[str, int]:
    demand_w = interval_demand_w(grid, interval)
    return {grid.site_of_load(bus): power_w for bus, power_w in demand_w.items() if power_w}
