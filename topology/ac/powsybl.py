"""Solves the AC power flow of one island with PowSyBl Open Load Flow: Newton's method, with reactive limits."""

from __future__ import annotations

import cmath
import math
import os
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib import import_module
from typing import Any, NamedTuple

from gridaccord_base.errors import GridAccordError
from topology.ac.newton import NoSolutionError as NoSolutionError
from topology.ac.reactive import VOLTAGE_RANGE_PU, UnitData
from topology.grid import Branch
from topology.imports.powsybl import import_powsybl

_KV = 100.0
"""Impedances are per unit, so all buses can have the same nominal voltage."""
_LEAST_MVA = 1e4
"""The library's thresholds suit transmission grids. Smaller islands are scaled up, to this sum of all powers."""
_UNLIMITED = 1e8
_TOLERANCE_MVAR = 0.1
_SETTINGS = {
    "newtonRaphsonConvEpsPerEq": 1e-7,
    "maxNewtonRaphsonIterations": 30,
    "maxOuterLoopIterations": 100,
    "slackBusPMaxMismatch": 1e-3,
    "plausibleActivePowerLimit": 2 * _UNLIMITED,
    "generatorsWithZeroMwTargetAreNotStarted": "false",
    "minPlausibleTargetVoltage": VOLTAGE_RANGE_PU[0],
    "maxPlausibleTargetVoltage": VOLTAGE_RANGE_PU[1],
}


class Node(NamedTuple):
    """All elements at a bus. The buses share the losses in proportion to `supply_mw`."""

    supply_mw: float
    load_mva: complex
    shunt_mvar: float
    control: UnitData | None


class AcFlow(NamedTuple):
    """A solution, by the ids of buses and branches. `entering_mva` has the power into a branch at both of its ends."""

    voltage_pu: dict[str, complex]
    supplied_mvar: dict[str, float]
    entering_mva: dict[str, tuple[complex, complex]]


def library() -> Any:
    """Return pypowsybl. Raises GridAccordError if it is not installed."""
    try:
        return import_powsybl()
    except ModuleNotFoundError:
        raise GridAccordError("the AC check needs pypowsybl; run `pip install pypowsybl`") from None


def solve_island(nodes: Mapping[str, Node], branches: Sequence[Branch], base_mva: float) -> AcFlow:
    """Solve an island whose branches have no charging. Raises NoSolutionError."""
    scale = max(1.0, _LEAST_MVA / sum(node.supply_mw + abs(node.load_mva) for node in nodes.values()))
    network, loadflow = library().network.create_empty(), library().loadflow
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        _add_nodes(network, nodes, scale)
    _add_branches(network, branches, _KV**2 / (base_mva * scale))
    parameters = loadflow.Parameters(
        voltage_init_mode=loadflow.VoltageInitMode.DC_VALUES,
        balance_type=loadflow.BalanceType.PROPORTIONAL_TO_GENERATION_P,
        provider_parameters={name: str(value) for name, value in _SETTINGS.items()},
    )
    try:
        with _without_native_warnings():
            result = loadflow.run_ac(network, parameters)[0]
    except library().PyPowsyblError as error:
        raise NoSolutionError(str(error)) from None
    if result.status != loadflow.ComponentStatus.CONVERGED:
        raise NoSolutionError(result.status_text)
    buses = network.get_bus_breaker_view_buses(attributes=["v_mag", "v_angle"]).itertuples()
    units = network.get_generators(attributes=["q"]).itertuples()
    flows = network.get_2_windings_transformers(attributes=["p1", "q1", "p2", "q2"]).itertuples()
    supplied_mvar = {name.removeprefix("unit "): -mvar / scale for name, mvar in units}
    _check_reactive_limits(nodes, supplied_mvar, _TOLERANCE_MVAR / scale)
    return AcFlow(
        {name.removeprefix("bus "): cmath.rect(kv / _KV, math.radians(angle)) for name, kv, angle in buses},
        supplied_mvar,
        {
            name.removeprefix("branch "): (complex(p1, q1) / scale, complex(p2, q2) / scale)
            for name, p1, q1, p2, q2 in flows
        },
    )


@contextmanager
def _without_native_warnings() -> Iterator[None]:
    """The library's Java runtime writes warnings about itself straight to standard error. Errors are exceptions."""
    with open(os.dup(2), "wb") as original, open(os.devnull, "wb") as nowhere:
        os.dup2(nowhere.fileno(), 2)
        try:
            yield
        finally:
            os.dup2(original.fileno(), 2)


def _check_reactive_limits(
    nodes: Mapping[str, Node], supplied_mvar: Mapping[str, float], tolerance_mvar: float
) -> None:
    """The library lets the last bus that holds its voltage exceed its limits."""
    for name, mvar in supplied_mvar.items():
        unit = nodes[name].control
        if unit and not unit.min_mvar - tolerance_mvar <= mvar <= unit.max_mvar + tolerance_mvar:
            raise NoSolutionError(f"The units at bus {name} would need {mvar:.4g} Mvar, which is outside their limits")


def _frame(ids: Sequence[str], **columns: object) -> Any:
    return import_module("pandas").DataFrame({"id": ids, **columns}).set_index("id")


def _add_nodes(network: Any, nodes: Mapping[str, Node], scale: float) -> None:
    kinds = ("level", "bus", "load", "unit", "shunt")
    levels, buses, loads, units, shunts = ([f"{kind} {name}" for name in nodes] for kind in kinds)
    at = {"voltage_level_id": levels, "bus_id": buses}
    network.create_substations(id="grid")
    network.create_voltage_levels(_frame(levels, substation_id="grid", topology_kind="BUS_BREAKER", nominal_v=_KV))
    network.create_buses(id=buses, voltage_level_id=levels)
    load_mva = [node.load_mva * scale for node in nodes.values()]
    network.create_loads(id=loads, p0=[one.real for one in load_mva], q0=[one.imag for one in load_mva], **at)
    siemens = [node.shunt_mvar * scale / _KV**2 for node in nodes.values()]
    network.create_shunt_compensators(
        _frame(shunts, model_type="LINEAR", section_count=1, **at),
        _frame(shunts, g_per_section=0.0, b_per_section=siemens, max_section_count=1),
    )
    controls = [node.control or UnitData(min_mvar=0.0, max_mvar=0.0) for node in nodes.values()]
    network.create_generators(
        _frame(
            units,
            min_p=0.0,
            max_p=_UNLIMITED,
            target_p=[node.supply_mw * scale for node in nodes.values()],
            target_q=[min(max(0.0, one.min_mvar), one.max_mvar) * scale for one in controls],
            target_v=[one.voltage_pu * _KV for one in controls],
            voltage_regulator_on=[one.regulates for one in controls],
            **at,
        )
    )
    network.create_minmax_reactive_limits(
        id=units,
        min_q=[max(one.min_mvar * scale, -_UNLIMITED) for one in controls],
        max_q=[min(one.max_mvar * scale, _UNLIMITED) for one in controls],
    )


def _add_branches(network: Any, branches: Sequence[Branch], base_ohm: float) -> None:
    """A line is a transformer with the ratio 1. As in MATPOWER, the ratio is at the from-bus."""
    network.create_2_windings_transformers(
        _frame(
            [f"branch {one.id}" for one in branches],
            voltage_level1_id=[f"level {one.from_bus}" for one in branches],
            bus1_id=[f"bus {one.from_bus}" for one in branches],
            voltage_level2_id=[f"level {one.to_bus}" for one in branches],
            bus2_id=[f"bus {one.to_bus}" for one in branches],
            rated_u1=[one.tap * _KV for one in branches],
            rated_u2=_KV,
            r=[one.resistance_pu * base_ohm for one in branches],
            x=[one.reactance_pu * base_ohm for one in branches],
            g=0.0,
            b=0.0,
        )
    )
    if shifts := {f"branch {one.id}": -float(one.shift_deg) for one in branches if one.shift_deg}:
        network.create_phase_tap_changers(
            _frame(
                [*shifts], regulation_mode="CURRENT_LIMITER", regulating=False, target_deadband=0.0, low_tap=0, tap=0
            ),
            _frame([*shifts], alpha=[*shifts.values()], rho=1.0, r=0.0, x=0.0, g=0.0, b=0.0),
        )
