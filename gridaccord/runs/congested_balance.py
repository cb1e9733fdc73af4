"""Chooses other units to balance a grid if the cheapest ones would overload a branch.

Operators likewise skip the balancing bids that congestion makes unavailable. The balancing power of each area stays.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.linear_program import LinearProgram
from coordinator.market.offers import MICRO, MarketRules
from gridaccord.runs.merit_order import Injector, free_steps
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, FloatArray
from topology.dc import DcNetwork
from topology.units import W_PER_MW

_RULES = MarketRules()


class FreeUnit(NamedTuple):
    """A unit after the merit order has moved it from `before_w`."""

    injector: Injector
    bus: int
    before_w: int


class _Step(NamedTuple):
    unit: FreeUnit
    sign: int
    price_micro_per_mwh: int
    width_w: int


def avoid_overloads(network: DcNetwork, injection_w: FloatArray, units: Sequence[FreeUnit]) -> None:
    """Divide the balancing power among the units anew. `injection_w` has the balanced power at each bus.

    As in the market, an overload has the price of a violation. It remains if no free unit can avoid it.
    """
    is_watched = _is_overloaded(network, injection_w)
    steps = [*_steps(network, units)] if is_watched.any() else []
    if not steps:
        return
    moved = {id(step.unit): step.unit for step in steps}.values()
    moved_w = np.zeros(network.bus_count)
    for unit in moved:
        moved_w[unit.bus] += unit.injector.power_w - unit.before_w
    # Links and phase shifters within an area can steer its flows. They are the last columns.
    inner = np.flatnonzero(network.components[network.link_from] == network.components[network.link_to])
    buses = np.concatenate([[step.unit.bus for step in steps], network.link_to[inner], network.link_from[inner]])
    columns = np.append(np.arange(len(steps) + len(inner)), len(steps) + np.arange(len(inner)))
    signs = np.concatenate([[step.sign for step in steps], np.repeat([1.0, -1.0], len(inner))])
    at_buses = sp.csr_matrix((signs, (buses, columns)), (network.bus_count, len(steps) + len(inner)))
    of_areas = sp.csr_matrix((np.ones(network.bus_count), (network.components, np.arange(network.bus_count))))
    total_mw = np.asarray(of_areas @ moved_w) / W_PER_MW
    program = LinearProgram(
        np.pad([step.sign * step.price_micro_per_mwh / MICRO for step in steps], (0, len(inner))),
        sp.csc_matrix(of_areas @ at_buses),
        total_mw,
        total_mw,
        np.pad(network.link_min_w[inner] / W_PER_MW, (len(steps), 0)),
        np.append([step.width_w for step in steps], network.link_max_w[inner]) / W_PER_MW,
    )
    before_w = injection_w - moved_w
    flow_w = network.flow_w(network.transfer.angles_rad(before_w))
    added = np.flatnonzero(is_watched)
    while added.size:
        room_mw = ((limit_w - flow_w)[added] / W_PER_MW for limit_w in (network.flow_min_w, network.flow_max_w))
        penalty = np.full(len(added), _RULES.line_violation_micro_per_mwh / MICRO)
        program.add_elastic_rows(network.transfer.rows(added) @ at_buses, next(room_mw), next(room_mw), penalty)
        chosen_w = program.solve().columns[: at_buses.shape[1]] * W_PER_MW
        added = np.flatnonzero(_is_overloaded(network, before_w + at_buses @ chosen_w) & ~is_watched)
        is_watched[added] = True
    for unit in moved:
        unit.injector.power_w = unit.before_w
    for step, power_w in zip(steps, chosen_w.tolist(), strict=False):
        step.unit.injector.power_w += step.sign * round(power_w)


def _is_overloaded(network: DcNetwork, injection_w: FloatArray) -> BoolArray:
    flow_w = network.flow_w(network.transfer.angles_rad(injection_w))
    return np.asarray(np.maximum(flow_w - network.flow_max_w, network.flow_min_w - flow_w) > _RULES.tolerance_w)


def _steps(network: DcNetwork, units: Sequence[FreeUnit]) -> Iterator[_Step]:
    """Yield the free steps of the areas that need some of them, but not all."""
    for own in grouped((network.components[unit.bus], unit) for unit in units).values():
        moved_w = sum(unit.injector.power_w - unit.before_w for unit in own)
        sign = 1 if moved_w > 0 else -1
        before = ((unit, replace(unit.injector, power_w=unit.before_w)) for unit in own)
        steps = [_Step(unit, sign, *step) for unit, injector in before for step in free_steps(injector, sign)]
        if 0 < abs(moved_w) < sum(step.width_w for step in steps):
            yield from steps
