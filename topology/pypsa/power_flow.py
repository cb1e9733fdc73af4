"""Networks that were made for `pf()`. Their capacities have the default of 0, which that power flow ignores."""

from __future__ import annotations

from typing import Any

import numpy as np

from topology.pypsa.elements import DISPATCHED, Elements


def is_for_power_flow(elements: Elements) -> bool:
    """Return whether a network lacks capacities that an optimization would need."""
    units = elements.of(*DISPATCHED)
    has_costs = any(
        unit.curves or unit["marginal_cost"].any() or unit["marginal_cost_quadratic"].any() for unit in units
    )
    if elements.has_candidates or elements.extendable or elements.network.is_solved or not elements.of("generators"):
        return False
    if not any(unit.capacity.any() for unit in units):
        return True
    fixed = [unit for unit in units if unit.result("p_set").any()]
    lines = elements.of("lines")
    lacks_ratings = bool(lines) and not any(line.capacity.any() for line in lines)
    has_no_choice = bool(fixed) or len(units) == 1
    return not has_costs and ((lacks_ratings and has_no_choice) or not all(unit.capacity.any() for unit in fixed))


def as_in_power_flow(network: Any) -> Any:
    """Return a copy in which slacks are free, all other units keep their `p_set`, and a capacity of 0 is no limit."""
    network = network.copy()
    network.determine_network_topology()  # This chooses the slack of each island.
    network.c.lines.static.replace({"s_nom": {0.0: np.inf}}, inplace=True)
    for kind in ("generators", "links", "storage_units"):
        static = network.c[kind].static
        static.loc[static["p_nom"] == 0, ["p_nom", "p_min_pu"]] = np.inf, -1.0
        static["p_set"] = static["p_set"].fillna(0.0)
    generators = network.c.generators
    slacks = generators.static.query("control == 'Slack'").index
    generators.dynamic["p"] = network.get_switchable_as_dense("Generator", "p_set")
    generators.dynamic["p_set"] = generators.dynamic["p_set"].drop(columns=slacks, errors="ignore")
    # As in `pf()`, a slack supplies or takes whatever is left, also beyond its capacity.
    generators.static.loc[slacks, ["p_set", "p_nom", "p_min_pu"]] = np.nan, np.inf, -1.0
    return network
