"""The decisions that link snapshots: the dispatch of stores, commitment, ramps, and budgets such as a CO2 limit.

The market clears one interval at a time, so it cannot take these decisions. They come from the results that were saved
with the network, or else from PyPSA's optimization. The market takes them as given, and dispatches everything else.
"""

from __future__ import annotations

import logging
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Literal

import highspy
import numpy as np

from topology.arrays import FloatArray
from topology.errors import GridError
from topology.pypsa.elements import BRANCHES, CANDIDATE, DISPATCHED, EMITTED, STORES, Element, Elements
from topology.pypsa.operation import Operation, operation_of
from topology.pypsa.stores import Stores

STORAGE, COMMITMENT, RAMPS = "storage", "commitment", "ramp limits"
ENERGY = "energy limits"
MAINTENANCE = "maintenance"
IN_PARTS = "commitment in parts"
NEW_PLAN = "PyPSA's optimization"
"""The origin of a plan that owes nothing to saved results."""
_RAMPS = ("ramp_limit_up", "ramp_limit_down", "ramp_limit_start_up", "ramp_limit_shut_down")
_TIME_LIMIT_S = 600.0
_SOLVER = {"output_flag": False, "threads": 1, "time_limit": _TIME_LIMIT_S}
_LEEWAY_MW, _LEEWAY_SHARE = 2e-4, 1e-6
"""The leeway exceeds the few watts by which the market shifts demand and limits to find its prices."""
_HIGHEST_PRICE = 1e5
_LOST_LOAD_PER_MWH = 1e6
_TOLERANCE_MW = 1e-4

Following = bool | Literal["new", "never"]
"""The elements that follow a plan: all that link snapshots (True and "new"), those with a rare rule (False), or none.

Only True takes saved results, because an edit of a cost since their solve need not show in them.
"""
Reasons = dict[tuple[str, str], str]
"""Why an element needs a plan, by its kind and name."""


def reasons_to_plan(elements: Elements, stores: Stores) -> Reasons:
    """Return the elements that need a plan."""
    constraint_of = {
        element: f"global constraint {limit.name}"
        for limit in elements.of("global_constraints")
        for element in constrained_by(limit, elements)
    }
    return {
        (element.kind, element.name): reason
        for element in elements.of(*DISPATCHED)
        if (reason := constraint_of.get(element) or next(linking_rules(element, stores), ""))
    }


def linking_rules(element: Element, stores: Stores) -> Iterator[str]:
    """Yield each reason for a plan that lies in the element itself."""
    is_committable = _can_commitment_bind(element)
    is_in_parts = is_committable and bool(element["p_nom_mod"].any() or element.curves)
    tests = {
        STORAGE: element.kind in STORES and not stores.is_boundless(element),
        RAMPS: _can_ramps_bind(element),
        ENERGY: element.is_set("e_sum_min", "e_sum_max"),
        MAINTENANCE: bool(element.row.get("maintainable")),
        IN_PARTS: is_in_parts,
        COMMITMENT: is_committable and not is_in_parts,
    }
    return (rule for rule, applies in tests.items() if applies)


def _can_commitment_bind(element: Element) -> bool:
    """Return whether an element is committable, and cannot simply stay on for free."""
    if not (element.row.get("committable") and element.capacity.any()):
        return False
    is_off_before = element["down_time_before"].any() or not element["up_time_before"].all()
    has_minimum = (element["p_min_pu"] > 0).any() or (element["p_max_pu"] < 0).any()
    return bool(
        is_off_before or has_minimum or element["stand_by_cost"].any() or element["p_nom_mod"].any() or element.curves
    )


def _can_ramps_bind(element: Element) -> bool:
    """Return whether some ramp limit is below the whole range of an element's power."""
    if not (element.is_set(*_RAMPS) and element.capacity.any()):
        return False
    range_pu = max(element["p_max_pu"].max(), 1.0) - min(element["p_min_pu"].min(), 0.0)
    return any((element.optional(ramp) < range_pu).any() for ramp in _RAMPS)


def is_idle_by_choice(element: Element) -> bool:
    """Return whether a generator or link never runs, although its ramps and its limit on energy would let it."""
    has_room = not any((element.optional(limit) <= 0).any() for limit in (*_RAMPS, "e_sum_max"))
    is_decided = element.row.get("committable") or element.row.get("maintainable")
    return has_room and not is_decided and bool(np.abs(saved_power(element)).max() < _TOLERANCE_MW)


def constrained_by(limit: Element, elements: Elements) -> list[Element]:
    """Return the elements whose use a global constraint limits. Other types of constraints limit investments."""
    attribute = limit.text("carrier_attribute")
    if limit.text("type") == "operational_limit":
        carriers = {attribute}
    elif limit.text("type") == "primary_energy":
        carriers = {carrier.name for carrier in elements.of("carriers") if carrier.result(attribute).any()}
    else:
        return []
    emitting_links = list(elements.link_co2_t_per_mwh) if EMITTED in carriers else []
    return emitting_links + [
        element
        for element in elements.of("generators", *STORES)
        if element.text("carrier") in carriers
        or (element.kind == "stores" and elements.buses[element.text("bus")].text("carrier") in carriers)
    ]


def with_results(elements: Elements, reasons: Reasons, *, may_use_saved: bool) -> tuple[Elements, str]:
    """Return the elements with results, and where these come from. Raises GridError if PyPSA finds no optimum."""
    planned = (element for element in elements.of(*DISPATCHED) if (element.kind, element.name) in reasons)
    needs_prices = not all(_is_power_free(element, reasons[element.kind, element.name]) for element in planned)
    if not may_use_saved or not _has_results(elements):
        return _solved(elements, None, needs_prices=needs_prices), NEW_PLAN
    if not needs_prices or any(bus.result("marginal_price").any() for bus in elements.buses.values()):
        return elements, "the saved results"
    # PyPSA saves no prices if it has decided on commitment.
    return _solved(elements, partial(_keep_commitment, elements)), "PyPSA's optimization with the saved commitment"


def _keep_commitment(elements: Elements, network: Any, _snapshots: object) -> None:
    """Fix the variables of commitment and maintenance at their saved values."""
    for name, variable in network.model.variables.items():
        component, _, attribute = name.partition("-")
        if attribute in ("status", "start_up", "shut_down", "maintenance_start"):
            saved = {one.name: one.result(attribute) for one in elements.of(elements.network.c[component].list_name)}
            labels = variable.labels.transpose("name", ..., "snapshot")
            values = [np.resize(saved.get(unit, 0.0), labels.shape[1:]) for unit in labels.indexes["name"]]
            variable.relax()
            variable.fix(labels.copy(data=np.round(values, 6)))


def _has_results(elements: Elements) -> bool:
    """Return whether the network was saved with results that fit its present demand, capacities and limits."""
    hours = elements.network.snapshot_weightings["generators"].to_numpy(dtype=np.float64)
    return (
        bool(elements.network.is_solved)
        and not elements.resized
        and all(_is_close(load.result("p"), load["p_set"] * load.active) for load in elements.of("loads"))
        and all(_is_close(one.optimal_capacity, one.capacity) for one in elements.of(*DISPATCHED, *BRANCHES))
        and all(map(_keeps_limits, elements.of(*DISPATCHED)))
        and all(_keeps_limits(element) for element in elements.auxiliary.values() if element.kind in DISPATCHED)
        and all(_keeps_ramps(element, elements) for element in elements.of(*DISPATCHED))
        and all(_keeps_maintenance(element, hours) for element in elements.of(*DISPATCHED))
    )


def _is_close(found: FloatArray, expected: FloatArray) -> bool:
    return bool(np.allclose(found, expected, rtol=1e-6, atol=_TOLERANCE_MW))


def _keeps_limits(element: Element) -> bool:
    operation = _in_planned_state(element)
    power = saved_power(element)
    return _is_close(power, np.clip(power, operation.low, operation.high)) and not any(
        (np.abs(element.optional(f"{result}_set") * element.active - element.result(result)) > _TOLERANCE_MW).any()
        for result in ("p_dispatch", "p_store", "state_of_charge", "e")
    )


def _keeps_ramps(element: Element, elements: Elements) -> bool:
    """Return whether the saved power keeps the ramp limits while the element stays on, within each period."""
    power = saved_power(element)
    if len(power) == 1 or not _can_ramps_bind(element):
        return True
    network = elements.network
    is_first = np.arange(element.snapshots) == 0
    if network.has_periods:
        is_first = ~network.snapshots.get_level_values(0).duplicated()
    is_on = element.result("status").round(6) == 1 if element.row["committable"] else element.active > 0
    is_limited = is_on & np.roll(is_on, 1) & ~np.resize(is_first, len(power))
    rise_mw = np.diff(power, prepend=power[0]) * is_limited
    return not any(
        (change_mw > element.optional(ramp) * element.capacity + _TOLERANCE_MW).any()
        for ramp, change_mw in (("ramp_limit_up", rise_mw), ("ramp_limit_down", -rise_mw))
    )


def _keeps_maintenance(element: Element, hours: FloatArray) -> bool:
    """Return whether the saved maintenance has its events and their length. An event lasts whole snapshots."""
    if not element.row.get("maintainable"):
        return True
    scenarios = len(element.tables)
    hours = np.tile(hours, scenarios)
    events = np.resize(element.result("maintenance_start"), len(hours)).sum().round()
    spare_h = (element.result("maintenance").round() * hours).sum() - events * element["maintenance_duration"][0]
    has_its_length = 0 <= round(spare_h, 6) < max(events, 1) * hours.max()
    return bool(events == scenarios * element["maintenance_events"][0] and has_its_length)


def _solved(elements: Elements, restrict: Callable[..., None] | None, *, needs_prices: bool = True) -> Elements:
    """Let PyPSA optimize the operation of the network. `restrict` may change the model first."""
    options = {"solver_name": "highs", "solver_options": _SOLVER, "progress": False}
    with _silence():
        network = elements.fixed_network()
        shedding = _add_shedding(network, elements) if elements.has_candidates else []
        # HiGHS refuses a run with another number of threads than the caller's last one, unless its pool is ended.
        highspy.Highs.resetGlobalScheduler(True)
        try:
            _, outcome = network.optimize(
                multi_investment_periods=network.has_periods, extra_functionality=restrict, **options
            )
            decisions = [*network.model.binaries, *network.model.integers]
            if outcome == "optimal" and decisions and needs_prices:
                # Prices exist only once the whole-number decisions are fixed.
                for variable in (network.model.variables[name] for name in decisions):
                    variable.fix(variable.solution.fillna(0).round())
                    variable.relax()
                _, outcome = network.optimize.solve_model(**options)
        except (ValueError, NotImplementedError) as error:
            outcome = " ".join(str(error).split())
        finally:
            highspy.Highs.resetGlobalScheduler(True)
    if outcome != "optimal":
        problem = f"its snapshots depend on each other, and PyPSA finds no plan for them ({outcome})"
        remedy = (
            "give --plan or `plan: true` to follow saved results, or --no-plan or `plan: never` to drop these rules"
        )
        raise GridError(elements.source, "", problem, remedy)
    if shedding:
        with _silence():
            network.remove("Generator", shedding)
    return elements.solved_as(network)


def _add_shedding(network: Any, elements: Elements) -> list[str]:
    """Let the plan shed demand as a search for sizes does, and return the names of these generators.

    Chosen sizes are tight, so even their rounding to whole watts could leave PyPSA without any plan.
    """
    peaks_mw = defaultdict[str, float](float)
    for load in elements.of("loads"):
        peaks_mw[load.text("bus")] += float(np.abs(load["p_set"]).max())
    names = [f"{CANDIDATE} {bus}" for bus in peaks_mw]
    network.add("Generator", names, bus=[*peaks_mw], p_nom=[*peaks_mw.values()], marginal_cost=_LOST_LOAD_PER_MWH)
    return names


@contextmanager
def _silence() -> Iterator[None]:
    """Hide the advice and progress that PyPSA and its libraries print."""
    before = logging.root.manager.disable
    logging.disable(logging.ERROR)
    try:
        with warnings.catch_warnings(action="ignore"):
            yield
    finally:
        logging.disable(before)


class Plan:
    """The results of a solved network. `cost_hours` are the weights of its snapshots."""

    def __init__(self, elements: Elements, cost_hours: FloatArray) -> None:
        self._elements = elements
        self._hours = np.where(cost_hours > 0, cost_hours, np.inf)

    def operation(self, element: Element, reason: str) -> Operation:
        """Return what the plan leaves for the market to decide."""
        operation = _in_planned_state(element)
        if element.row.get("committable"):
            status = element.result("status")
            switching = sum(element[f"{step}_cost"] * element.result(step) for step in ("start_up", "shut_down"))
            operation = operation._replace(fixed=element["stand_by_cost"] * status + switching / self._hours)
        return operation if _is_power_free(element, reason) else self._held(element, operation)

    def _held(self, element: Element, operation: Operation) -> Operation:
        """Return the planned power at its true cost, with a little leeway at the planned price.

        Without leeway, rounding to whole watts could leave demand unserved, and the element could not set a price.
        """
        power = saved_power(element)
        cost = saved_cost_per_h(element, operation)
        size = float(np.abs(element.ports[0][1]).max()) or 1.0
        price = np.clip(self._elements.worth(element), -_HIGHEST_PRICE * size, _HIGHEST_PRICE * size).round(6)
        leeway = max(_LEEWAY_MW / size, _LEEWAY_SHARE * float(np.abs(power).max()))
        low, high = np.maximum(power - leeway, operation.low), np.minimum(power + leeway, operation.high)
        # Limits in whole watts keep the cost exact, even if the price is far above it.
        low, high = ((np.where(low > high, power, limit) * size).round(6) / size for limit in [low, high])
        return Operation(low, high, cost - price * power, price)


def saved_cost_per_h(element: Element, operation: Operation) -> FloatArray:
    """Return the cost of the saved power under an operation, with the costs of a store's level and spill."""
    cost = operation.cost(element.result("p_dispatch") if element.kind == "storage_units" else saved_power(element))
    cost = cost + element["marginal_cost_storage"] * (element.result("state_of_charge") + element.result("e"))
    return cost + element["spill_cost"] * element.result("spill")


def _is_power_free(element: Element, reason: str) -> bool:
    """Return whether the plan fixes only how much of an element is on. A piecewise cost has no room for fixed costs."""
    return reason in (COMMITMENT, IN_PARTS, MAINTENANCE) and "marginal_cost" not in element.curves


def _in_planned_state(element: Element) -> Operation:
    """Return the operation of the part of an element that is on, and not in maintenance."""
    operation = operation_of(element)
    share = np.ones(1)
    if element.row.get("committable"):
        share = element.result("status").round(9)
        if element["p_nom_mod"].any() and element.capacity.all():
            # The status counts the modules that are on.
            share = share * element["p_nom_mod"] / element.capacity
    if element.row.get("maintainable"):
        share = share * (1 - element["maintenance_pu"] * element.result("maintenance").round(6))
    share = np.where(np.isnan(element.optional("p_set")), share, 1.0)
    low, high = (np.where(share == 0, 0.0, limit) * share for limit in (operation.low, operation.high))
    return operation._replace(low=low, high=high, may_stop=False)


def saved_power(element: Element) -> FloatArray:
    return element.result("p0" if element.kind == "links" else "p")
