"""The result of a simulation, as pandas data frames with a row for each interval."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Protocol

import numpy as np
import pandas as pd

from coordinator.market.clearing import loss_and_voltage_prices
from coordinator.market.limits import LimitResult
from coordinator.scheduling.stage import Say, quiet
from gridaccord.figures.estimates import stored_value_warnings
from gridaccord.figures.overview import regional_frame
from gridaccord.figures.price_parts import seen_from_load
from gridaccord.planning.market_stages import forecast_and_actual
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.ac_check import SimulatedAcCheck, with_assumptions
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.commitment import Sold
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.security.frames import SecurityResult, security_result
from gridaccord.simulation.security.simulated import SimulatedSecurity
from gridaccord.simulation.security.verdict import Coverage, Violation
from gridaccord.simulation.simulation import Simulation
from gridaccord.simulation.strategy_owners import Owner
from gridaccord.simulation.tally import shadow_prices_of_links
from gridaccord.simulation.zones import ZonalResult
from gridaccord_base.diagnostics import Diagnostic, note_texts, warning_texts
from gridaccord_base.errors import ConfigurationError, GridAccordError
from topology.ac.check import COLUMNS, Rows
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.grid import INSIDE, Case, Grid
from topology.pickup import shown_shares
from topology.series import DISCOUNT
from topology.terminals import own_lmp_labels, shown_own_lmp, without_terminals
from topology.units import W_PER_MW

if TYPE_CHECKING:
    import networkx as nx

    from gridaccord.scenario.scenario import Scenario

_INTERVALS_WITH_PROGRESS = 1000
_KEPT = ("lmp", "prices", "flow_mw", "power_mw", "redispatch_mw", "payment")
_OF_STORES = ("stored_mwh", "spilled_mwh", "energy_value_per_mwh")

_SOLD = {
    "positions": "position_mw",
    "reserves": "up_mw",
    "downward_reserves": "down_mw",
    "day_ahead_payments": "day_ahead_payment",
    "reserve_payments": "reserve_payment",
    "real_time_payments": "real_time_payment",
}


class Studied(Protocol):
    """A study, as far as a graph needs it."""

    @property
    def scenario(self) -> Scenario: ...

    @property
    def case(self) -> Case: ...


@dataclass(frozen=True, eq=False)
class StudyInput:
    """The scenario and the case of a result. A pickled result lacks them, because they may hold any function."""

    scenario: Scenario
    case: Case

    def __reduce__(self) -> tuple[Any, ...]:
        return type(None), ()


@dataclass(frozen=True, eq=False)
class AcResult:
    """The AC check of a simulation. The frames have the columns of a run's AC tables."""

    verdict: str
    within_limits: bool
    findings: list[str]
    guesses: list[str]
    assumptions: list[str] = field(repr=False)
    intervals: pd.DataFrame = field(repr=False)
    buses: pd.DataFrame = field(repr=False)
    branches: pd.DataFrame = field(repr=False)
    outages: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)


@dataclass(frozen=True, eq=False)
class StudyResult:
    """A finished simulation. Rows are the starts of intervals in UTC. Money is that of the whole interval."""

    totals: pd.Series[float]
    """The figures of all intervals together, such as `total_cost` and `consumer_payments`."""
    prices: pd.DataFrame = field(repr=False)
    """The price per MWh at each bus, by the pricing rule."""
    lmp: pd.DataFrame = field(repr=False)
    """The LMP at each bus, whatever the rule."""
    dispatch: pd.DataFrame = field(repr=False)
    """The injection of each resource in MW. A withdrawal is negative."""
    redispatch: pd.DataFrame = field(repr=False)
    """The part of `dispatch` that the operator has ordered after the market."""
    flows: pd.DataFrame = field(repr=False)
    """The flow in MW on each branch, then on each link."""
    payments: pd.DataFrame = field(repr=False)
    """The money that each resource receives. It is negative if the resource pays."""
    costs: pd.DataFrame = field(repr=False)
    """The true cost of each unit and store."""
    profits: pd.DataFrame = field(repr=False)
    """The payments of each unit and store, less its true cost, plus the value of its served bids. It lacks
    `stored_value`. A day's starts and uplift count in its last interval."""
    stored: pd.DataFrame = field(repr=False)
    """The energy in each store at the end of the interval, in MWh."""
    strategies: Mapping[Owner, object] = field(repr=False)
    """Each unit's or firm's copy of its strategy, with all that it has learned."""
    shadow_prices: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The saving per MWh if a limit were wider: for each of `flows`, then for each other limit that ever binds."""
    overloads: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The MW by which a flow exceeds its limit, with the columns of `shadow_prices`."""
    emissions: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The tonnes of CO2 from each unit."""
    zonal_prices: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The price of electricity per MWh in each zone. Only a zonal or flow-based rule has zones."""
    net_positions: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The MW that each zone exports in the market, before redispatch."""
    margins: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The MW that flow-based trade may add to each critical line, in the directions `forward` and `reverse`."""
    day_ahead_prices: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The day-ahead price per MWh at each bus. This frame and the following ones need the key `day_ahead`."""
    positions: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The MW that each resource has sold a day ahead. A purchase is negative."""
    reserve_prices: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The price of each product of reserve, per MW and hour."""
    reserves: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The MW of upward reserve that each resource has sold."""
    downward_reserves: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The MW of downward reserve that each resource has sold."""
    day_ahead_payments: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The part of `payments` that is the position times the day-ahead price."""
    reserve_payments: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The part of `payments` that each resource receives or pays for reserves."""
    real_time_payments: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The part of `payments` that is the dispatch less the position, times the real-time price."""
    side_payments: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """Also with `commitment`: what keeps a unit from a loss, what consumers pay for that, and refunds of losses."""
    forecasts: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The forecast of each series of demand and available power in MW, in columns such as `available:wind`."""
    actuals: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The same series in real time."""
    export_limits: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The most MW that each connection in a feeder may inject. Its name joins those of its resources with `+`."""
    import_limits: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The most MW that each of these connections may withdraw."""
    voltages: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The voltage in pu at each bus of a feeder, except its head. This needs the key `voltage`."""
    _parts: Callable[[], pd.DataFrame] = field(repr=False, default=pd.DataFrame)
    spilled: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The MWh that did not fit into each store."""
    energy_values: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The water value of each store: what one more stored MWh is worth in the interval."""
    taps: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The position of each tap changer in a feeder. This frame and the next need the key `voltage`."""
    reactive_power: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The Mvar that each unit or store in a feeder injects, if it has a range or a curve, or holds a voltage."""
    ac: AcResult | None = field(repr=False, default=None)
    """The AC check of the dispatch. This needs `simulate(ac=True)`."""
    intervals: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The `duration_s` of each interval, the `hours` that it stands for in totals, and any `discount_factor`."""
    regions: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The figures of each region, such as `regions["consumer_surplus"]`."""
    mix: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The injection of electricity in MW, by region and kind of resource."""
    seams: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """A row for each state that differs `before` and `after` the start of a part. This needs the key `part_days`."""
    currency: str = "EUR"
    """The market's asset, in which all money is counted."""
    notes: Sequence[str] = ()
    """The defaults that have changed the results, although you may not know them, and any rule but `nodal`."""
    own_lmp: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The LMP of each unit and end of a link whose outage is secured. It includes the effect of that outage.

    Any other unit has a value only while its pick-up gives it another price than its bus. A load has one while its
    reactive power does so.
    """
    diagnostics: tuple[Diagnostic, ...] = field(repr=False, default=())
    """All that tells how far the result can be trusted, each with its `code`, `kind`, `subjects` and `remedy`."""
    phase_shifts: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The angle in degrees that the market has chosen for each phase shifter with a range."""
    security: SecurityResult | None = field(repr=False, default=None)
    """The `verdict` on all outages, secured or not, and their `violations`. This needs the key `security`."""
    cost_errors: Mapping[str, Any] = field(repr=False, default_factory=dict)
    """How much less one optimum of all intervals can cost at most, by the source of the error, such as `horizon`."""
    pickup_shares: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The share of each unit in the pick-up of lost power. The shares of an interval sum to 1, if any unit has one."""
    _input: Studied | None = field(repr=False, default=None, kw_only=True)

    @property
    def warnings(self) -> list[str]:
        """The texts of the `diagnostics`, without the `notes`."""
        return warning_texts(self.diagnostics)

    @cached_property
    def price_parts(self) -> pd.DataFrame:
        """The parts `energy`, `loss`, `congestion` and `voltage` of each LMP, such as `price_parts["voltage"]`."""
        return self._parts()

    def graph(self, interval: int | str | datetime = 0, *, study: Studied | None = None) -> nx.MultiGraph[str]:
        """Return the grid of an interval with its ratings, flows and prices. Raises GridAccordError.

        Give the number of the interval, or its start. A result that was read from a folder needs its `study`.
        """
        from gridaccord.simulation.graph import interval_graph

        if (study := study or self._input) is None:
            raise ConfigurationError("a stored result has no grid; give `graph` its study, as `study=Study(...)`")
        starts: Any = self.lmp.index
        try:
            start = starts[interval] if isinstance(interval, int | np.integer) else pd.to_datetime(interval, utc=True)
            frames = {"price": self.prices, "lmp": self.lmp, "flow_mw": self.flows, "shadow_price": self.shadow_prices}
            rows = {name: frame.iloc[starts.get_loc(start)] for name, frame in frames.items()}
        except LookupError, ValueError, TypeError:
            remedy = f"give a number below {len(starts)}, or a start such as '{starts[0]}'"
            raise ConfigurationError(f"the result has no interval {interval!r}; {remedy}") from None
        return interval_graph(study.scenario, study.case, start, rows, line_columns(study.case.grid)[1])


class _Causes:
    """What explains the LMPs of the intervals so far. It keeps only what an interval has, to save memory."""

    def __init__(self) -> None:
        self._references: list[IntArray] = []
        self._components: IntArray | None = None
        self._added: dict[int, FloatArray] = {}
        self._demand_w: dict[int, FloatArray] = {}
        self.voltage_pu: dict[int, FloatArray] = {}

    def add(self, cleared: Dispatch, demand_w: FloatArray | None) -> None:
        """With the `demand_w` of each site, that is the reference of the parts."""
        network, number = cleared.solved_network, len(self._references)
        if self._components is not network.components:
            self._components = network.components
            self._reference = np.unique(self._components, return_index=True)[1][self._components]
        self._references.append(self._reference)
        if demand_w is not None:
            self._demand_w[number] = demand_w[: network.bus_count]
        if cleared.rows and (added := loss_and_voltage_prices(network, cleared.rows)).any():
            self._added[number] = added
        if stated := cleared.voltages:
            self.voltage_pu[number] = stated.voltage_pu(network.bus_count)

    def parts(self, lmp: FloatArray, is_shown: BoolArray, index: pd.Index, buses: Sequence[str]) -> pd.DataFrame:
        energy, added = np.take_along_axis(lmp, np.array(self._references), axis=1), np.zeros((2, *lmp.shape))
        for number, own in self._added.items():
            added[:, number] = own
        for number, demand_w in self._demand_w.items():
            at_first_bus = lmp[number], energy[number], added[:, number], self._references[number]
            energy[number], added[:, number] = seen_from_load(*at_first_bus, demand_w)
        parts = {"energy": energy, "loss": added[0], "congestion": lmp - energy - added.sum(0), "voltage": added[1]}
        columns = pd.MultiIndex.from_product([list(parts), buses], names=("part", "bus"))
        return pd.DataFrame(np.hstack([one[:, is_shown] for one in parts.values()]), index, columns)


class Recorder:
    """Keeps the outcomes of a simulation from its next interval on, as far as the frames need them."""

    def __init__(self, simulation: Simulation, *, ac: bool = False, say: Say = quiet) -> None:
        setting = simulation.setting
        self._simulation = simulation
        simulation.restart_totals(keeps_intervals=True)
        self.first = simulation.number
        self._intervals = setting.market.intervals[self.first :]
        sells = np.flatnonzero(~setting.is_load)
        self._columns: dict[str, IntArray | slice] = dict.fromkeys((*_KEPT, *_OF_STORES), slice(None))
        self._columns |= {"cost": sells, "profit": sells, "co2_t": np.flatnonzero(setting.shows_co2)}
        self.count = 0
        self.arrays: dict[str, FloatArray] = {}
        self.limits: list[tuple[int, LimitResult]] = []
        self.link_prices: list[tuple[int, str, float]] = []
        self.connections: list[dict[str, tuple[int, int]]] = []
        self.zonal: list[ZonalResult] = []
        self.sold: list[Sold] = []
        self.side_payments: list[FloatArray] = []
        self.taps: list[Mapping[str, float]] = []
        self.shifts_deg: list[Mapping[str, float]] = []
        self.pickup_shares: list[Mapping[str, float]] = []
        self.reactive_var: list[Mapping[str, int]] = []
        self.causes = _Causes()
        self.ac_check = SimulatedAcCheck.of(setting, say) if ac else None
        self._ac_rows: list[Rows] = []
        self._security_check = SimulatedSecurity.of(setting, simulation.monitor.log, for_ac=ac)
        self._security_rows: list[tuple[Coverage, list[Violation]]] = []

    def add(self, outcome: ClearedOutcome) -> None:
        timed = self._intervals[self.count]
        checked = None
        if self._security_check:
            checked = self._security_check.checked(timed, outcome)
            self._security_rows.append((checked.coverage, checked.violations))
        if self.ac_check:
            self._ac_rows.append(self.ac_check.add(timed, outcome.cleared, checked.ac_outages if checked else ()))
        self.connections.append({limit.name: (limit.export_w, limit.import_w) for limit in outcome.connection_limits})
        # The order in which a solver has found the limits must not decide the order of their columns.
        self.limits += ((self.count, limit) for limit in sorted(outcome.cleared.limits, key=lambda limit: limit.name))
        network = outcome.cleared.network
        if network and np.count_nonzero(outcome.cleared.link_w):
            prices = shadow_prices_of_links(network, outcome.cleared.link_w, outcome.lmp).tolist()
            links = network.link_ids[: network.real_link_count]
            self.link_prices += ((self.count, *pair) for pair in zip(links, prices, strict=True) if pair[1])
        self.zonal += [outcome.zonal] if outcome.zonal else []
        self.sold += [outcome.sold] if outcome.sold else []
        if self._simulation.days:
            self.side_payments.append(outcome.side_payment + outcome.loss_refund)
        stated = outcome.cleared.voltages
        self.taps.append(stated.tap_positions if stated else {})
        self.shifts_deg.append(outcome.cleared.shift_deg)
        self.pickup_shares.append(shown_shares(network.shares, network.terminals) if network else {})
        self.reactive_var.append(stated.reactive_var if stated else {})
        simulation, demand_w = self._simulation, None
        if network and simulation.setting.scenario.price_reference == "load":
            withdrawn_w = np.maximum(-outcome.cleared.power_w, 0) * ~simulation.tally.resources.gives_back
            demand_w = np.bincount(simulation.setting.site, withdrawn_w, len(network.site_ids)).astype(np.float64)
        self.causes.add(outcome.cleared, demand_w)
        for key, columns in self._columns.items():
            values = getattr(outcome, key)[columns]
            if not self.count:
                self.arrays[key] = np.empty((len(self._intervals), *np.shape(values)))
            self.arrays[key][self.count] = values
        self.count += 1

    def result(self, stored_values: Mapping[str, float] | None = None) -> StudyResult:
        """Return the frames and totals of the recorded intervals.

        `stored_values` replaces the value that each store has gained in them.
        """
        simulation = self._simulation
        return _result(simulation, self, simulation.gained_values if stored_values is None else stored_values)

    def security(self, index: pd.Index) -> SecurityResult | None:
        if self._security_check is None:
            return None
        return security_result(index, self._security_rows, self.ac_check.summary if self.ac_check else None)

    def ac_result(self, index: pd.Index) -> AcResult | None:
        if self.ac_check is None:
            return None
        frames = {}
        for table, columns in COLUMNS.items():
            starts = index.repeat([len(rows[table]) for rows in self._ac_rows])
            values = [row for rows in self._ac_rows for row in rows[table]]
            frames[table.removeprefix("ac_")] = pd.DataFrame(values, starts, list(columns))
        parts: dict[str, Any] = self.ac_check.summary | frames
        return AcResult(**{part.name: parts[part.name] for part in fields(AcResult)})


def finished(simulation: Simulation, *, ac: bool = False, say: Say = quiet) -> StudyResult:
    """Run all intervals of a new simulation. Raises the errors of `Simulation.step`, with the `result` so far."""
    count = len(simulation.setting.market.intervals)
    history = Recorder(simulation, ac=ac, say=say)
    try:
        for _ in _with_progress(range(count)):
            history.add(simulation.step())
    except GridAccordError as error:
        if history.count:
            error.result = _whole_result(simulation, history)
            error.add_note(f"The attribute `result` of this error has the first {history.count} of {count} intervals.")
        raise
    return _whole_result(simulation, history)


def _with_progress(numbers: range) -> Iterable[int]:
    """Return the numbers of the intervals. In a terminal, a long simulation shows a bar while it takes them."""
    if len(numbers) < _INTERVALS_WITH_PROGRESS or not sys.stderr.isatty():
        return numbers
    from rich.console import Console
    from rich.progress import track

    return track(numbers, "simulating", console=Console(stderr=True))


def _whole_result(simulation: Simulation, history: Recorder) -> StudyResult:
    """Return the result with the diagnostics that need the totals of all intervals."""
    result = history.result()
    estimates = stored_value_warnings({str(name): total for name, total in result.totals.items()})
    return replace(result, diagnostics=(*result.diagnostics, *estimates))


def _result(simulation: Simulation, history: Recorder, stored_values: Mapping[str, float]) -> StudyResult:
    setting = simulation.setting
    recorded = slice(history.first, history.first + history.count)
    intervals = setting.market.intervals[recorded]
    found = {key: values[: history.count] for key, values in history.arrays.items()}
    limits = history.limits
    connections = history.connections
    zonal = history.zonal
    causes = history.causes
    modelled = setting.market.case.grid
    grid = without_terminals(modelled)
    resources = np.array(setting.resources, dtype=object)
    starts = pd.to_datetime([one.shown_start_s for one in intervals], unit="s", utc=True)
    index = pd.DatetimeIndex(starts, name="interval").as_unit("us")
    sells = setting.is_unit | setting.is_store
    is_shown = np.array([bus.carrier != INSIDE and bus.id in grid.bus_position for bus in modelled.buses])
    buses = [bus.id for bus in grid.buses if bus.carrier != INSIDE]
    branches, links = line_columns(grid)
    lines = [*branches, *links.values()]
    column = {name: place for place, name in enumerate(dict.fromkeys([*lines, *(one.name for _, one in limits)]))}
    shadow_prices, overloads = np.zeros((2, len(intervals), len(column)))
    for number, one in limits:
        place = number, column[one.name]
        # A terminal shares the voltage limit of its bus.
        shadow_prices[place] += one.shadow_price_per_mwh
        overloads[place] = one.overload_w / W_PER_MW
    for number, link, shadow_price in history.link_prices:
        shadow_prices[number, column[links[link]]] = shadow_price
    figures, mix_mw = simulation.tally.by_interval(stored_values)

    def frame(values: FloatArray, names: Sequence[str] | np.ndarray, kind: str = "resource") -> pd.DataFrame:
        return pd.DataFrame(values, index, pd.Index(list(names), name=kind), copy=False)

    voltages = pd.DataFrame()
    if stated := causes.voltage_pu:
        voltages = pd.DataFrame(
            np.array([*stated.values()])[:, is_shown], index[[*stated]], pd.Index(buses, name="bus")
        )
        voltages = voltages.reindex(index).dropna(axis="columns", how="all")
    of_stages: dict[str, Any] = {}
    if sold := history.sold:
        of_stages = {
            name: frame(np.array([getattr(one, key) for one in sold]), resources) for name, key in _SOLD.items()
        }
        of_stages |= {
            "day_ahead_prices": frame(np.array([one.prices[is_shown] for one in sold]), buses, "bus"),
            "reserve_prices": pd.DataFrame([one.reserve_prices for one in sold], index).rename_axis(columns="product"),
        }
        for name, series in zip(("forecasts", "actuals"), forecast_and_actual(setting.market), strict=True):
            passed = {key: values[recorded] for key, values in series.items()}
            of_stages[name] = pd.DataFrame(passed, index).rename_axis(columns="series")
    if history.side_payments:
        of_stages["side_payments"] = frame(np.array(history.side_payments), resources)
    limited = list(dict.fromkeys(name for own in connections for name in own))
    limit_w = np.array([[own.get(name, (np.nan, np.nan)) for name in limited] for own in connections])
    export_mw, import_mw = np.moveaxis(limit_w.reshape(len(intervals), -1, 2), 2, 0) / W_PER_MW
    network = setting.market.network_of(modelled)
    own_lmp = shown_own_lmp(network, found["lmp"])
    return StudyResult(
        totals=pd.Series(simulation.totals_with(stored_values), dtype=np.float64),
        prices=frame(found["prices"][:, is_shown], buses, "bus"),
        lmp=frame(found["lmp"][:, is_shown], buses, "bus"),
        own_lmp=frame(own_lmp, own_lmp_labels(network), "element").dropna(axis="columns", how="all"),
        pickup_shares=pd.DataFrame(history.pickup_shares, index).fillna(0.0).rename_axis(columns="unit"),
        dispatch=frame(found["power_mw"], resources),
        redispatch=frame(found["redispatch_mw"], resources),
        flows=frame(found["flow_mw"], lines, "line"),
        payments=frame(found["payment"], resources),
        costs=frame(found["cost"], resources[sells]),
        profits=frame(found["profit"], resources[sells]),
        stored=frame(found["stored_mwh"], resources[setting.is_store]),
        spilled=frame(found["spilled_mwh"], resources[setting.is_store]),
        energy_values=frame(found["energy_value_per_mwh"], resources[setting.is_store]),
        strategies=simulation.strategies,
        shadow_prices=frame(shadow_prices, list(column), "limit"),
        overloads=frame(overloads, list(column), "limit"),
        export_limits=frame(export_mw, limited, "connection"),
        import_limits=frame(import_mw, limited, "connection"),
        emissions=frame(found["co2_t"], resources[setting.shows_co2]),
        **(_zonal_frames(zonal, index, branches) if len(zonal) == len(index) else {}),
        **of_stages,
        cost_errors={},
        voltages=voltages,
        taps=pd.DataFrame(history.taps, index).rename_axis(columns="branch"),
        phase_shifts=pd.DataFrame(history.shifts_deg, index).rename_axis(columns="branch"),
        reactive_power=pd.DataFrame(history.reactive_var, index).rename_axis(columns="unit") / W_PER_MW,
        security=history.security(index),
        ac=history.ac_result(index),
        intervals=_interval_frame(intervals, index),
        regions=regional_frame(figures, index, simulation.tally.resources.regions),
        mix=pd.DataFrame(
            mix_mw, index, pd.MultiIndex.from_tuples(simulation.tally.mix_columns, names=("region", "kind"))
        ),
        currency=setting.scenario.market.asset,
        notes=tuple(note_texts(simulation.diagnostics)),
        diagnostics=with_assumptions(simulation.diagnostics, history.ac_check),
        _parts=partial(causes.parts, found["lmp"], is_shown, index, buses),
    )


def line_columns(grid: Grid) -> tuple[list[str], dict[str, str]]:
    """Return the columns of the branches in the frame `flows`, and that of each link by its id."""
    branches = dict.fromkeys(branch.id for branch in grid.branches)
    return list(branches), {link.id: f"link {link.id}" if link.id in branches else link.id for link in grid.links}


def _interval_frame(intervals: Sequence[MarketInterval], index: pd.Index) -> pd.DataFrame:
    rows = [(timed.shown_duration_s, timed.energy_hours, timed.discount_factor) for timed in intervals]
    table = pd.DataFrame(rows, index, ["duration_s", "hours", "discount_factor"])
    return table if intervals and DISCOUNT in intervals[0].changes else table.drop(columns="discount_factor")


def _zonal_frames(results: Sequence[ZonalResult], index: pd.Index, branches: Sequence[str]) -> dict[str, Any]:
    zones = pd.Index(results[0].zones, name="zone")
    sides = pd.MultiIndex.from_product([("forward", "reverse"), branches], names=("direction", "line"))
    margins = pd.DataFrame(np.array([one.margins_mw[:, : len(branches)].ravel() for one in results]), index, sides)
    return {
        "zonal_prices": pd.DataFrame(np.array([one.prices for one in results]), index, zones),
        "net_positions": pd.DataFrame(np.array([one.net_position_mw for one in results]), index, zones),
        "margins": margins.dropna(axis="columns", how="all"),
    }
