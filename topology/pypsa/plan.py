"""The decisions that link snapshots: the dispatch of stores, commitment, ramps, and budgets such as a CO2 limit.

The market clears one interval at a time, so it cannot take these decisions. They come from the results that were saved
with the network, or else from PyPSA's optimization. The market takes them as given, and dispatches everything else.
"""

from __future__ import annotations

import logging
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import numpy as np

from topology.arrays import FloatArray
from topology.errors import GridError
from topology.pypsa.elements import BRANCHES, DISPATCHED, STORES, Element, Elements
from topology.pypsa.operation import Operation, operation_of
from topology.pypsa.stores import Stores

STORAGE, COMMITMENT, RAMPS, SHIFT = "storage", "commitment", "ramp limits", "phase shift"
ENERGY = "energy limits"
MAINTENANCE = "maintenance"
IN_PARTS = "commitment in parts"
_RAMPS = ("ramp_limit_up", "ramp_limit_down", "ramp_limit_start_up", "ramp_limit_shut_down")
_STORE_RULES = ("marginal_cost", "marginal_cost_quadratic")
_STORE_RULES_OF_CONTENT = ("cyclic_state_of_charge_per_period", "e_cyclic_per_period", "marginal_cost_storage")
_STORE_SCHEDULES = ("p_set", "p_dispatch_set", "p_store_set", "state_of_charge_set", "e_set")
_TIME_LIMIT_S = 600.0
_SOLVER = {"output_flag": False, "threads": 1, "time_limit": _TIME_LIMIT_S}
_LEEWAY_MW, _LEEWAY_SHARE = 2e-4, 1e-6
"""The leeway exceeds the few watts by which the market shifts demand and limits to find its prices."""
_HIGHEST_PRICE = 1e5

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
        for element in elements.of(*DISPATCHED, "transformers")
        if (reason := constraint_of.get(element) or next(linking_rules(element, stores), ""))
    }


def linking_rules(element: Element, stores: Stores) -> Iterator[str]:
    """Yield each reason for a plan that lies in the element itself."""
    is_committable = bool(element.row.get("committable"))
    is_in_parts = is_committable and bool(element["p_nom_mod"].any() or element.curves)
    tests = {
        STORAGE: element.kind in STORES and not stores.is_boundless(element),
        RAMPS: element.is_set(*_RAMPS),
        ENERGY: element.is_set("e_sum_min", "e_sum_max"),
        MAINTENANCE: bool(element.row.get("maintainable")),
        IN_PARTS: is_in_parts,
        COMMITMENT: is_committable and not is_in_parts,
        SHIFT: bool((element["phase_shift_min"] < element["phase_shift_max"]).any()),
    }
    return (rule for rule, applies in tests.items() if applies)


def can_ramps_bind(element: Element) -> bool:
    """Return whether some ramp limit is below the whole range of an element's power."""
    range_pu = max(element["p_max_pu"].max(), 1.0) - min(element["p_min_pu"].min(), 0.0)
    return any((element.optional(ramp) < range_pu).any() for ramp in _RAMPS)


def has_own_rules(store: Element) -> bool:
    """Return whether a store has costs or targets, which it would not follow if it bid for itself."""
    rules = (*_STORE_RULES, *_STORE_RULES_OF_CONTENT, "spill_cost")
    return store.is_set(*_STORE_SCHEDULES) or any(store[rule].any() for rule in rules)


def constrained_by(limit: Element, elements: Elements) -> list[Element]:
    """Return the elements whose use a global constraint limits. Other types of constraints limit investments."""
    attribute = limit.text("carrier_attribute")
    if limit.text("type") == "operational_limit":
        carriers = {attribute}
    elif limit.text("type") == "primary_energy":
        carriers = {carrier.name for carrier in elements.of("carriers") if carrier.result(attribute).any()}
    else:
        return []
    return [
        element
        for element in elements.of("generators", *STORES)
        if element.text("carrier") in carriers
        or (element.kind == "stores" and elements.buses[element.text("bus")].text("carrier") in carriers)
    ]


def with_results(elements: Elements, reasons: Reasons) -> tuple[Elements, str]:
    """Return the elements with results, and where these come from. Raises GridError if PyPSA finds no optimum."""
    if not _has_results(elements):
        return _solved(elements, None), "PyPSA's optimization"
    has_prices = any(bus.result("marginal_price").any() for bus in elements.buses.values())
    if has_prices or set(reasons.values()) <= {COMMITMENT, SHIFT}:
        return elements, "the saved results"
    # PyPSA saves no prices if it has decided on commitment.
    return _solved(elements, lambda *_: _keep_commitment(elements)), "PyPSA's optimization with the saved commitment"


def _keep_commitment(elements: Elements) -> None:
    """Fix the variables of commitment at their saved values."""
    for name, variable in elements.network.model.variables.items():
        component, _, attribute = name.partition("-")
        if attribute in ("status", "start_up", "shut_down"):
            saved = {one.name: one.result(attribute) for one in elements.of(elements.network.c[component].list_name)}
            labels = variable.labels.transpose("name", ..., "snapshot")
            values = [np.resize(saved.get(unit, 0.0), labels.shape[1:]) for unit in labels.indexes["name"]]
            variable.relax()
            variable.fix(labels.copy(data=np.round(values, 6)))


def _has_results(elements: Elements) -> bool:
    """Return whether the network was saved with results that fit its present demand, capacities and limits."""

    def is_close(found: FloatArray, expected: FloatArray) -> bool:
        return bool(np.allclose(found, expected, rtol=1e-6, atol=1e-4))

    def is_allowed(one: Element) -> bool:
        operation, power = operation_of(one), _power(one)
        is_off = (operation.may_stop or bool(one.row.get("maintainable"))) & (np.abs(power) < np.abs(operation.low))
        return is_close(power, np.where(is_off, power, np.clip(power, operation.low, operation.high)))

    return (
        bool(elements.network.is_solved)
        and all(is_close(load.result("p"), load["p_set"] * load.active) for load in elements.of("loads"))
        and all(is_close(one.optimal_capacity, one.capacity) for one in elements.of(*DISPATCHED, *BRANCHES))
        and all(map(is_allowed, elements.of(*DISPATCHED)))
    )


def _solved(elements: Elements, restrict: Callable[..., None] | None) -> Elements:
    """Let PyPSA optimize the operation of the network. `restrict` may change the model first."""
    options = {"solver_name": "highs", "solver_options": _SOLVER, "progress": False}
    with _silence():
        network = elements.fixed_network()
        try:
            _, outcome = network.optimize(
                multi_investment_periods=network.has_periods, extra_functionality=restrict, **options
            )
            decisions = [*network.model.binaries, *network.model.integers]
            if outcome == "optimal" and decisions:
                # Prices exist only once the whole-number decisions are fixed.
                for variable in (network.model.variables[name] for name in decisions):
                    variable.fix(variable.solution.fillna(0).round())
                    variable.relax()
                _, outcome = network.optimize.solve_model(**options)
        except ValueError as error:
            outcome = " ".join(str(error).split())
    if outcome != "optimal":
        problem = f"its snapshots depend on each other, and PyPSA finds no plan for them ({outcome})"
        remedy = "solve it in PyPSA and save it with its results, or use --no-plan to clear each snapshot alone"
        raise GridError(elements.source, "", problem, remedy)
    return Elements(elements.source, network)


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
        self._prices = {name: bus.result("marginal_price") for name, bus in elements.buses.items()}
        self._hours = np.where(cost_hours > 0, cost_hours, np.inf)

    def operation(self, element: Element, reason: str) -> Operation:
        """Return what the plan leaves for the market to decide."""
        operation = operation_of(element)._replace(may_stop=False)
        if element.row.get("committable"):
            status = element.result("status")
            switching = sum(element[f"{step}_cost"] * element.result(step) for step in ("start_up", "shut_down"))
            operation = operation._replace(fixed=element["stand_by_cost"] * status + switching / self._hours)
            if reason == COMMITMENT:
                share = np.where(np.isnan(element.optional("p_set")), status.round(6), 1.0)
                return operation._replace(low=operation.low * share, high=operation.high * share)
        return self._held(element, operation)

    def _held(self, element: Element, operation: Operation) -> Operation:
        """Return the planned power at its true cost, with a little leeway at the planned price.

        Without leeway, rounding to whole watts could leave demand unserved, and the element could not set a price.
        """
        power = _power(element)
        cost = operation.cost(element.result("p_dispatch") if element.kind == "storage_units" else power)
        cost = cost + element["marginal_cost_storage"] * (element.result("state_of_charge") + element.result("e"))
        cost = cost + element["spill_cost"] * element.result("spill")
        size = float(np.abs(element.ports[0][1]).max()) or 1.0
        worth = sum((ratio * self._prices[bus] for bus, ratio in element.ports), np.zeros(1))
        price = np.clip(worth, -_HIGHEST_PRICE * size, _HIGHEST_PRICE * size).round(6)
        leeway = max(_LEEWAY_MW / size, _LEEWAY_SHARE * float(np.abs(power).max()))
        low, high = np.maximum(power - leeway, operation.low), np.minimum(power + leeway, operation.high)
        # Limits in whole watts keep the cost exact, even if the price is far above it.
        low, high = ((np.where(low > high, power, limit) * size).round(6) / size for limit in [low, high])
        return Operation(low, high, cost - price * power, price)


def _power(element: Element) -> FloatArray:
    return element.result("p0" if element.kind == "links" else "p")
