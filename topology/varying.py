"""The quantities that may vary in time, and the case that results from their values in one interval.

Readers take the valid names from `series_ids`. The market never sees a series of a cost or a rating: it clears the
ordinary case that `varied` returns. In the same way, `Emissions` turns a price of CO2 into ordinary costs.
"""

from __future__ import annotations

import math
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Literal, NamedTuple

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from topology import codes
from topology.arrays import FloatArray
from topology.composites import BACK
from topology.curves import Point, is_convex, lower_convex_envelope, value_at, with_curve
from topology.errors import GridError
from topology.grid import (
    HIGHEST_EFFICIENCY,
    LINK_LOSSES,
    VOLTAGE_RANGE_PU,
    Branch,
    Case,
    ControllableLink,
    Converter,
    CostRow,
    Grid,
    Output,
    Ratings,
    ReactiveData,
    Resource,
    StoreRow,
    UnitData,
)
from topology.series import DURATION, SECONDS_PER_HOUR, WEIGHT, WHOLE_CASE, Key, Series

Values = Mapping[Key, float]
"""The values of series in one interval."""


class Quantity(NamedTuple):
    """The kind of element that has a quantity, and the valid values. A switch is either 0 or 1."""

    owner: Literal["bus", "unit", "branch", "link", "converter", "store", "interval", "feeder", "content", "terminal"]
    lowest: float = -math.inf
    highest: float = math.inf
    is_switch: bool = False

    @property
    def changes_network(self) -> bool:
        return self.owner in ("branch", "link", "converter", "feeder", "terminal")


COSTS = ("fixed_cost", "marginal_cost", "quadratic_cost")
"""The series that replace the coefficients c0, c1 and c2."""
CO2, _MARGINAL = "co2_t_per_mwh", COSTS[1]
EFFICIENCIES = ("efficiency", *(f"efficiency_{output}" for output in range(2, 10)))
"""The series for the outputs of a converter, in their order."""
REACTIVE_DEMAND = "demand_mvar"
FEEDER_MVAR, FEEDER_MW = "reactive demand", "demand at the reactive demand"
"""The reactive demand and its demand, as a change of the network. No file has these (see `with_feeder_values`)."""
UNIT_MVAR, SET_POINT = "unit_mvar", "voltage_pu"
"""The reactive power of a unit that holds no voltage, and the voltage of one that does."""
FEEDER_SERIES = {FEEDER_MVAR: REACTIVE_DEMAND, "reactive power": UNIT_MVAR, "held voltage": SET_POINT}
"""The changes of a feeder, each with the series that it comes from."""
STORE_PRICES = ("charge_per_mwh", "discharge_per_mwh", "spill_per_mwh", "holding_per_mwh_h")
SEALED = "sealed"
"""The costs of a store, and whether it may spill only its inflow. These exist only as series."""
STORE_CO2 = "store_co2_t_per_mwh"
"""The emission for each MWh by which the level of a store of fuel falls. A rise counts as a negative emission."""
FIXED_CO2 = "co2_t_per_h"
"""The part of a unit's emission that does not depend on its power. The unit emits this part only while it runs."""
DEPLETION = "cost of depletion"
"""The cost of each MWh by which the level of a store falls. No file has this series (see `Emissions.priced_values`)."""
STATED_LOSS = "stated loss"
"""The fixed flow of a terminal. No file has this series (see `topology.feeder_outages`)."""
QUANTITIES: Mapping[str, Quantity] = {
    **dict.fromkeys(("demand", REACTIVE_DEMAND), Quantity("bus")),
    **dict.fromkeys(("available", "must_take", *COSTS, CO2, FIXED_CO2, UNIT_MVAR), Quantity("unit")),
    SET_POINT: Quantity("unit", *VOLTAGE_RANGE_PU),
    **dict.fromkeys(("committed", "unit_in_service"), Quantity("unit", is_switch=True)),
    **dict.fromkeys(("rating", "reverse_rating"), Quantity("branch", 0)),
    **dict.fromkeys(("reactance", "shift"), Quantity("branch")),
    "branch_in_service": Quantity("branch", is_switch=True),
    **dict.fromkeys(("link_min", "link_max"), Quantity("link")),
    "link_in_service": Quantity("link", is_switch=True),
    **dict.fromkeys(EFFICIENCIES, Quantity("converter", -HIGHEST_EFFICIENCY, HIGHEST_EFFICIENCY)),
    **dict.fromkeys(("charge_mw", "discharge_mw", "min_mwh", "max_mwh"), Quantity("store", 0)),
    **dict.fromkeys(("charge_efficiency", "discharge_efficiency", "loss_per_h"), Quantity("store", 0, 1)),
    **dict.fromkeys(("inflow_mw", *STORE_PRICES, STORE_CO2), Quantity("store")),
    DEPLETION: Quantity("content"),
    STATED_LOSS: Quantity("terminal"),
    SEALED: Quantity("store", is_switch=True),
    "duration": Quantity("interval", 1 / SECONDS_PER_HOUR),
    **dict.fromkeys(("weight", "store_hours"), Quantity("interval", 0)),
    "discount_factor": Quantity("interval", 1e-12, 1),
    **dict.fromkeys((*FEEDER_SERIES, FEEDER_MW), Quantity("feeder")),
}


def series_ids(grid: Grid, stores: Iterable[StoreRow] = ()) -> dict[str, frozenset[str]]:
    """Return each quantity that may vary, with the ids of the elements that have it."""
    ids = {
        "bus": frozenset(grid.bus_position),
        "unit": frozenset(unit.id for unit in grid.resources),
        "branch": frozenset(branch.id for branch in grid.branches),
        "link": frozenset(link.id for link in grid.links),
        "store": frozenset(store.id for store in stores),
        "interval": frozenset({WHOLE_CASE}),
    }
    return {name: ids[one.owner] for name, one in QUANTITIES.items() if one.owner in ids} | {
        name: frozenset(one.id for one in grid.converters if len(one.outputs) > output)
        for output, name in enumerate(EFFICIENCIES)
    }


def check_series(case: Case, source: str) -> None:
    """Raise GridError, which names `source`, if a series has an impossible value."""
    series, piecewise = case.table, {cost.resource for cost in case.costs if cost.points}
    for (element, name), values in series.columns.items():
        _, lowest, highest, is_switch = QUANTITIES[element]
        is_wrong = np.abs(values * (1 - values)) > 0 if is_switch else (values < lowest) | (values > highest)
        if is_wrong.any():
            place, upper = int(is_wrong.argmax()), "or more" if math.isinf(highest) else f"to {highest:g}"
            problem = f"{element} of {name} is {values[place]:g} at {series.times[place]}"
            raise GridError(source, "", problem, "give 0 or 1" if is_switch else f"give {lowest:g} {upper}")
        if element in COSTS and name in piecewise:
            problem = f"{element} of {name} varies, but the unit has a piecewise cost"
            raise GridError(source, "", problem, "give it a polynomial cost, or declare a unit for each piece")
        if element in (UNIT_MVAR, SET_POINT) and not case.reactive.error:
            _check_reactive_series(case.reactive, element, name, source)
    for link in case.grid.links:
        low, high = (series.columns.get((name, link.id)) for name in ("link_min", "link_max"))
        if link.in_service and link.to_bus not in case.grid.link_ends:
            is_wrong = np.asarray(
                np.greater(link.min_mw if low is None else low, link.max_mw if high is None else high)
            )
            if is_wrong.any():
                problem = f"the minimum of link {link.id} is above its maximum at {series.times[is_wrong.argmax()]}"
                raise GridError(source, "", problem, "correct link_min or link_max")
    starts_s = np.array(series.starts_s)
    for late in np.flatnonzero((starts_s + series.durations_s)[:-1] > starts_s[1:]):
        problem = f"the interval at {series.times[late]} lasts beyond the start of the next one"
        raise GridError(source, "", problem, "shorten its duration; use `weight` to make it count for more hours")


def _check_reactive_series(data: ReactiveData, quantity: str, unit: str, source: str) -> None:
    regulates = unit in data.units and data.units[unit].regulates
    if quantity == SET_POINT and not regulates:
        problem = f"{quantity} of {unit} varies, but the unit holds no voltage"
        raise GridError(source, "", problem, "give it a voltage_pu in ac/units.csv")
    if quantity == UNIT_MVAR and (regulates or unit in data.curves or unit in data.ranges):
        problem = f"{quantity} of {unit} varies, but the unit holds a voltage, or has a curve or a range"
        raise GridError(source, "", problem, "remove one of the two")


def series_warnings(series: Series) -> Iterator[Diagnostic]:
    """Yield a warning if the lengths of intervals had to be inferred from unequal steps."""
    if len(set(series.steps_s)) > 1 and DURATION not in series.columns and WEIGHT not in series.columns:
        lengths = " or ".join(f"{length_s / 60:g}" for length_s in sorted(set(series.durations_s)))
        steps = zip(series.times[1:], series.steps_s, series.durations_s, strict=False)
        gaps = [time for time, step_s, length_s in steps if step_s > length_s]
        skipped = f", and gaps count for nothing (the first ends at {gaps[0]})" if gaps else ""
        problem = f"times have unequal steps: intervals last {lengths} minutes{skipped}"
        yield codes.UNEQUAL_TIME_STEPS(problem, gaps, "the series `duration` sets lengths")


def extreme_intervals(series: Series) -> list[int]:
    """Return the numbers of the first interval and of those in which a value is highest or lowest.

    If any interval breaks a limit of offers or demand, one of these does. A unit's values count only while it runs.
    The series must be complete.
    """
    found, columns = {0}, series.columns
    for (element, name), values in columns.items():
        runs = np.ones(len(values), dtype=bool)
        if QUANTITIES[element].owner == "unit":
            for switch in ("unit_in_service", "committed"):
                runs &= columns.get((switch, name), 1) != 0
        numbers = np.flatnonzero(runs)
        missing_mw = values - columns.get(("available", name), 0) if element == "must_take" else values
        for one in (values[runs], missing_mw[runs]) if len(numbers) else ():
            found |= {int(numbers[one.argmin()]), int(numbers[one.argmax()])}
    return sorted(found)


def of_network(values: Values) -> dict[Key, float]:
    """Return the values that change the network, as opposed to offers. Only a flow-based market lists demand here."""
    return {key: value for key, value in values.items() if QUANTITIES[key[0]].changes_network or key[0] == "demand"}


def varied_grid(grid: Grid, values: Values) -> Grid:
    """Return the grid with these values for its buses, branches, links and converters."""
    names = {name for _, name in of_network(values)}
    if not names:
        return grid
    if grid.voltage is not None:
        series = {(FEEDER_SERIES[kind], name): value for (kind, name), value in values.items() if kind in FEEDER_SERIES}
        demand_mw = {bus: one for (element, bus), one in values.items() if element == FEEDER_MW}
        grid = replace(grid, voltage=varied_reactive(grid.voltage, series, demand_mw))
    return replace(
        grid,
        buses=tuple(
            replace(one, demand_mw=values[key]) if (key := ("demand", one.id)) in values else one for one in grid.buses
        ),
        branches=tuple(_branch(one, values) if one.id in names else one for one in grid.branches),
        links=tuple(
            _link(one, values, has_losses=one.to_bus in grid.link_ends and one.min_mw >= 0) for one in grid.links
        ),
        converters=tuple(_converter(one, values) if one.id in names else one for one in grid.converters),
        stated_losses=tuple(
            loss._replace(lost_mw=values.get((STATED_LOSS, loss.terminal), loss.lost_mw)) for loss in grid.stated_losses
        ),
    )


def varied(case: Case, values: Values) -> Case:
    """Return the case with these values for its network, units and costs.

    A unit or link that is out stays in the case with limits of zero, so that all intervals have the same rows.
    """
    if not values:
        return case
    grid, costs = varied_grid(case.grid, values), {cost.resource: cost for cost in case.costs}
    for name in dict.fromkeys(name for element, name in values if element in COSTS):
        usual = (*costs.get(name, CostRow(name)).polynomial, 0.0, 0.0, 0.0)
        cost = CostRow(name, tuple(values.get((one, name), usual[power]) for power, one in enumerate(COSTS)))
        # Only a price of CO2 gives a unit both points and series.
        costs[name] = with_curve(cost, costs[name].points) if name in costs and costs[name].points else cost
    sent_mw = {link.to_bus: link.max_mw for link in grid.links}
    arriving_mw = {one.id: sent_mw.get(one.from_bus, 0.0) for one in grid.converters}
    units = tuple(_unit(unit, values, arriving_mw.get(unit.bus, 0.0)) for unit in grid.resources)
    paid = tuple(cost for name, cost in costs.items() if not is_off(name, values))
    return replace(case, grid=replace(grid, resources=units), costs=paid)


def varied_reactive(data: ReactiveData, values: Values, demand_mw: Mapping[str, float]) -> ReactiveData:
    """Return the data with these values for loads and units. `demand_mw` has the series of the same interval."""
    given = {name: mvar for (element, name), mvar in values.items() if element == REACTIVE_DEMAND}
    buses = {name: data.bus(name)._replace(demand_mvar=mvar) for name, mvar in given.items()}
    units = dict(data.units)
    for (quantity, name), value in values.items():
        if quantity == UNIT_MVAR:
            units[name] = UnitData.fixed(value)
        elif quantity == SET_POINT:
            units[name] = units.get(name, UnitData())._replace(voltage_pu=value)
    return replace(
        data,
        units=units,
        buses=data.buses | buses,
        demand_mw={name: demand_mw[name] for name in given if name in demand_mw},
        without_limits=data.without_limits | (buses.keys() - data.buses.keys()),
    )


def with_feeder_values(values: Values, demand_mw: Mapping[str, float], buses: Container[str]) -> Values:
    """Return the values of an interval, in which the reactive series of units and of these buses change the network."""
    change_of = {series: change for change, series in FEEDER_SERIES.items()}
    changes = {
        (change_of[quantity], name): value
        for (quantity, name), value in values.items()
        if quantity in change_of and (quantity != REACTIVE_DEMAND or name in buses)
    }
    changes |= {(FEEDER_MW, bus): demand_mw[bus] for kind, bus in changes if kind == FEEDER_MVAR and bus in demand_mw}
    return {**values, **changes} if changes else values


def is_off(unit: str, values: Values) -> bool:
    """Return whether a series takes a unit out of service, or switches it off."""
    return 0 in (values.get(("unit_in_service", unit)), values.get(("committed", unit)))


def _unit(unit: Resource, values: Values, arriving_mw: float) -> Resource:
    if is_off(unit.id, values):
        return replace(unit, min_mw=0.0, max_mw=0.0)
    # The converter that deducts a link's losses must never be the narrower of the two.
    return replace(unit, max_mw=2 * arriving_mw) if unit.kind == LINK_LOSSES and arriving_mw > unit.max_mw else unit


def _branch(branch: Branch, values: Values) -> Branch:
    ratings = _rated(branch.ratings, values.get(("rating", branch.id)))
    reverse_mw = values.get(("reverse_rating", branch.id))
    return replace(
        branch,
        ratings=ratings,
        reverse=branch.reverse if reverse_mw is None else _rated(branch.reverse or ratings, reverse_mw),
        reactance_pu=values.get(("reactance", branch.id), branch.reactance_pu),
        shift_deg=values.get(("shift", branch.id), branch.shift_deg),
        in_service=bool(values.get(("branch_in_service", branch.id), branch.in_service)),
    )


def _rated(ratings: Ratings, normal_mw: float | None) -> Ratings:
    """Return the ratings with another normal one. The emergency ratings keep their ratio to it."""
    usual_mw = ratings.normal_mw
    if normal_mw is None or normal_mw == usual_mw:
        return ratings
    return Ratings(normal_mw, *(mw * normal_mw / usual_mw if mw and usual_mw else None for mw in ratings[1:]))


def _link(link: ControllableLink, values: Values, *, has_losses: bool) -> ControllableLink:
    """Return a link with its limits. The series of a link with losses also apply to its reverse direction."""
    low, high, whole = link.min_mw, link.max_mw, link.id.removesuffix(BACK) if has_losses else link.id
    if whole != link.id:
        low, high = -values.get(("link_max", whole), -low), -values.get(("link_min", whole), -high)
    low, high = values.get(("link_min", link.id), low), values.get(("link_max", link.id), high)
    if any(values.get(("link_in_service", name)) == 0 for name in (link.id, whole)):
        low = high = 0.0
    least_mw = 0.0 if has_losses else -math.inf
    return replace(link, min_mw=max(low, least_mw), max_mw=max(high, least_mw))


def _converter(converter: Converter, values: Values) -> Converter:
    pairs = zip(converter.outputs, EFFICIENCIES, strict=False)
    outputs = tuple(Output(end.bus, values.get((element, converter.id), end.efficiency)) for end, element in pairs)
    return replace(converter, outputs=outputs + converter.outputs[len(outputs) :])


class Emissions:
    """The CO2 that units emit. Its price becomes a part of their costs, so offers and plans know nothing of it.

    `usual_t_per_mwh` has the rate of each unit that emits, if no series replaces it. `stores` has those that emit.
    """

    def __init__(self, case: Case) -> None:
        self._case, varying = case, case.table.of_element(CO2)
        fixed = case.table.of_element(FIXED_CO2)
        working = (unit for unit in case.grid.resources if unit.in_service)
        units = [unit for unit in working if unit.co2_t_per_mwh or unit.id in varying or unit.id in fixed]
        self._nonlinear = [(place, unit) for place, unit in enumerate(units) if unit.part_load_co2 or unit.id in fixed]
        self.usual_t_per_mwh = {unit.id: unit.co2_t_per_mwh or 0.0 for unit in units}
        self.stores = [store for store in case.stores if (STORE_CO2, store.id) in case.table.columns]
        self._varying = varying
        self._usual = np.array([*self.usual_t_per_mwh.values()])
        self._polynomials = {cost.resource: cost.polynomial for cost in case.costs}

    def _coefficients(self, unit: str) -> tuple[float, ...]:
        """Return c0, c1 and c2 of a unit, without the price of CO2."""
        return (*self._polynomials.get(unit, ()), 0.0, 0.0, 0.0)[:3]

    def t_per_mwh(self, values: Values) -> dict[str, float]:
        """Return the rate of each unit that emits, given the values of an interval's series."""
        return {unit: values.get((CO2, unit), usual) for unit, usual in self.usual_t_per_mwh.items()}

    def of_stores(self, values: Values) -> dict[str, float]:
        """Return the tonnes for each MWh that a store loses, by the resource of each store that emits."""
        return {store.resource: values[STORE_CO2, store.id] for store in self.stores}

    def rates_t_per_mwh(self, values: Values) -> FloatArray:
        """Return the values of `t_per_mwh` as an array."""
        return np.array([*self.t_per_mwh(values).values()]) if self._varying else self._usual

    def t_per_h(self, values: Values, power_mw: FloatArray) -> FloatArray:
        """Return the emission of each unit in `usual_t_per_mwh`, given the powers of these units."""
        emitted = self.rates_t_per_mwh(values) * power_mw
        for place, unit in self._nonlinear:
            emitted[place] += value_at(unit.part_load_co2, power_mw[place])
            is_held_on = ("committed", unit.id) in values and not is_off(unit.id, values)
            if power_mw[place] or is_held_on:
                emitted[place] += values.get((FIXED_CO2, unit.id), 0.0)
        return emitted

    def priced_case(self, price_per_t: float) -> Case:
        """Return the case in which units pay for their emissions. Raises GridError."""
        case, costs = self._case, {cost.resource: cost for cost in self._case.costs}
        for unit, rate in self.usual_t_per_mwh.items():
            cost, per_mwh = costs.get(unit, CostRow(unit)), price_per_t * rate
            if not cost.points:
                constant, linear = (*cost.polynomial, 0.0, 0.0)[:2]
                costs[unit] = CostRow(unit, (constant, linear + per_mwh, *cost.polynomial[2:]))
            elif (CO2, unit) in case.table.columns:
                problem = f"{CO2} of {unit} varies, but the unit has a piecewise cost"
                raise GridError(case.grid.name, "co2_price", problem, "give it a polynomial cost, or a constant rate")
            else:
                costs[unit] = CostRow(unit, points=tuple((mw, per_h + mw * per_mwh) for mw, per_h in cost.points))
        concave = []
        for _, bent in self._nonlinear:
            if curve := _part_load_cost(bent, case.table, price_per_t):
                has_series = any((quantity, bent.id) in case.table.columns for quantity in COSTS)
                points = with_curve(CostRow(bent.id) if has_series else costs[bent.id], curve).points
                # An offer must be convex.
                costs[bent.id] = CostRow(bent.id, points=tuple(lower_convex_envelope(points)))
                if not is_convex(points):
                    concave.append(bent.id)
        if concave:
            problem = "[unit has|units have] a non-convex cost with `co2_price`, so its lower convex envelope is used"
            case = replace(case, warnings=(*case.warnings, codes.COST_NOT_CONVEX.counted(problem, concave)))
        series = Series(case.table.times, self.priced_values(case.table.columns, price_per_t))
        return replace(case, costs=tuple(costs.values()), series=series)

    def priced_values[Value: (float, FloatArray)](
        self, values: Mapping[Key, Value], price_per_t: float
    ) -> Mapping[Key, Value]:
        """Return the series of `priced_case`, given those of the case, or their values in an interval."""
        costs: dict[Key, Value] = {
            (_MARGINAL, unit): values.get((_MARGINAL, unit), self._coefficients(unit)[1])  # type: ignore[misc]
            + price_per_t * values.get((CO2, unit), usual)
            for unit, usual in self.usual_t_per_mwh.items()
            if (_MARGINAL, unit) in values or (CO2, unit) in values
        }
        unit: Resource
        for _, unit in self._nonlinear:
            keys = [(quantity, unit.id) for quantity in COSTS]
            constant, linear, quadratic = self._coefficients(unit.id)
            if (FIXED_CO2, unit.id) in values:
                costs[keys[0]] = price_per_t * values[FIXED_CO2, unit.id] + values.get(keys[0], constant)
            if unit.part_load_co2 and (given := [values[key] for key in keys if key in values]):
                # The unit's row of costs holds the curve, so series must hold the whole polynomial.
                usual = (constant, linear + price_per_t * self.usual_t_per_mwh[unit.id], quadratic)
                for key, coefficient in zip(keys, usual, strict=True):
                    if coefficient and key not in values:
                        costs.setdefault(key, 0 * given[0] + coefficient)
        for store in self.stores:
            costs[DEPLETION, store.id] = price_per_t * values[STORE_CO2, store.id]
            # Charging earns the price, so the store must not spill what it has charged.
            costs[SEALED, store.id] = 0 * costs[DEPLETION, store.id] + 1
        return {**values, **costs} if costs else values


def _part_load_cost(unit: Resource, series: Series, price_per_t: float) -> list[Point]:
    """Return the cost of a unit's emissions at part load, in the range in which the unit runs.

    An efficiency usually rises because a plant burns fuel even without load. Above the minimum, that curve is convex.
    """
    if not unit.part_load_co2:
        return []
    least_mw = float(np.nanmin(series.columns.get(("must_take", unit.id), unit.min_mw)))
    inner_mw = (power_mw for power_mw, _ in unit.part_load_co2 if least_mw < power_mw < unit.max_mw)
    # A curve needs two points, even if the unit has only one power.
    powers_mw = sorted({least_mw if least_mw < unit.max_mw else 0.0, *inner_mw, unit.max_mw})
    points = [(power_mw, price_per_t * value_at(unit.part_load_co2, power_mw)) for power_mw in powers_mw]
    return points if any(per_h for _, per_h in points) else []
