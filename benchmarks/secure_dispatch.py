"""A central dispatch with outages and losses, as a reference. It shares only the input with the product.

It inverts the network's matrix as a whole, and finds outages that split the grid by their factors. Losses are the true
convex ones, approached by tangents on every line. At negative prices this program burns power in lines, so its cost is
then only a lower bound.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import numpy as np
import scipy.sparse as sp
from scipy.optimize import linprog

from coordinator.market.clearing import Problem
from topology.arrays import FloatArray, IntArray
from topology.dc import RESISTANCE_BITS, DcNetwork
from topology.units import UNLIMITED_W

_MW = 1e6
_BROKEN_MW = 1e-5
_UNCOVERED = 1e-5


class Reference(NamedTuple):
    """The optimum per hour, the price at each bus per MWh, and the flow on each branch in MW."""

    cost_per_h: float
    price: FloatArray
    flow_mw: FloatArray
    burned_mw: float = 0.0
    """Losses beyond the true ones."""


def outage_factors(network: DcNetwork) -> tuple[IntArray, FloatArray]:
    """Return the outages that count, and the share of each one's flow that moves to every line."""
    assert network.security is not None, "the network has outages"
    ends = network.incidence.toarray()
    weighted = ends * (network.susceptance_w_per_rad / _MW)[:, None]
    grounded = ends.T @ weighted
    first = np.unique(network.components, return_index=True)[1]
    grounded[first, first] += 1 + np.abs(grounded).max()
    passed = weighted @ np.linalg.solve(grounded, ends.T)
    outages = np.flatnonzero(network.security.can_fail & (np.abs(1 - passed.diagonal()) > 1e-7))
    factors = passed[:, outages] / (1 - passed.diagonal()[outages])
    factors[outages, np.arange(len(outages))] = -1
    return outages, factors


def excess_after_outages_mw(
    network: DcNetwork, flow_mw: FloatArray, outages: IntArray, factors: FloatArray
) -> FloatArray:
    """Return how far each line exceeds its emergency rating after each outage."""
    assert network.security is not None, "the network has outages"
    after_mw, limits = flow_mw[:, None] + factors * flow_mw[outages], network.security
    return np.asarray(
        np.maximum(after_mw - limits.flow_max_w[:, None] / _MW, limits.flow_min_w[:, None] / _MW - after_mw)
    )


def secure_optimum(problem: Problem) -> Reference:
    """Return the optimum of a network without converters. Each limit may be broken at the market's penalty."""
    network, count = problem.network, problem.network.branch_count
    resistance = np.zeros(count) if network.resistance is None else np.ldexp(network.resistance * _MW, -RESISTANCE_BITS)
    outages, factors = (
        (np.zeros(0, np.int64), np.zeros((count, 0))) if network.security is None else outage_factors(network)
    )
    limits = [(sp.csr_matrix(sp.eye(count)), network.flow_min_w, network.flow_max_w)]
    is_added, tangents = np.zeros(factors.shape, dtype=np.bool_), list[FloatArray]()
    while True:
        found, lost_mw = _solve(problem, limits, tangents, resistance)
        missing_mw = resistance * found.flow_mw**2 - lost_mw
        uncovered_mw = np.where(resistance < 0, np.abs(missing_mw), missing_mw.clip(0)).sum()
        is_done = uncovered_mw <= _UNCOVERED * np.abs(lost_mw).sum() + _BROKEN_MW
        tangents += [] if is_done else [found.flow_mw]
        if network.security is not None and len(outages):
            excess_mw = excess_after_outages_mw(network, found.flow_mw, outages, factors)
            is_new = (excess_mw > _BROKEN_MW) & ~is_added & (np.abs(factors) > 1e-9)
            worst = np.where(is_new, excess_mw, 0).max(axis=1, keepdims=True)
            line, column = np.nonzero(
                is_new & (excess_mw >= 0.9 * worst) & (np.cumsum(is_new & (excess_mw >= worst), axis=1) < 20)
            )
            is_added[line, column], rows = True, np.tile(np.arange(len(line)), 2)
            entries = np.append(np.ones(len(line)), factors[line, column]), (rows, np.append(line, outages[column]))
            after = network.security[line]
            limits.append((sp.csr_matrix(entries, (len(line), count)), after.flow_min_w, after.flow_max_w))
            is_done &= not is_new.any()
        if is_done:
            return found._replace(burned_mw=float((lost_mw - resistance * found.flow_mw**2).clip(0).sum()))


def _solve(
    problem: Problem,
    limits: list[tuple[sp.csr_matrix, IntArray, IntArray]],
    tangents: list[FloatArray],
    resistance: FloatArray,
) -> tuple[Reference, FloatArray]:
    """Return the optimum and the losses of each line. Columns are flows, losses, angles, steps, links and overloads."""
    network, steps = problem.network, problem.steps
    lines, buses, links = network.branch_count, network.bus_count, len(network.link_ids)
    limited = sp.vstack([sign * rows for rows, _, _ in limits for sign in (1, -1)], format="csr")
    limit_w = np.concatenate([side for _, low_w, high_w in limits for side in (high_w, -low_w)])
    limited, limit_w = limited[limit_w < UNLIMITED_W], limit_w[limit_w < UNLIMITED_W]
    at_bus, one = sp.eye(buses, format="csc"), sp.eye(lines, format="csr")
    ends = sp.csr_matrix(network.incidence.T)
    sources = sp.hstack([at_bus[:, steps.bus], at_bus[:, network.link_to] - at_bus[:, network.link_from]])
    by_angle = sp.diags(network.susceptance_w_per_rad / _MW / 100) @ network.incidence
    # Tangents bound only convex losses. A line with a negative resistance keeps the losses of its last flow.
    least_mw = resistance.clip(max=0) * (tangents[-1] ** 2 if tangents else 0)
    resistance = resistance.clip(0)
    blocks: list[list[Any]] = [
        [-ends, -abs(ends) / 2, None, sources, None],
        [one, None, -by_angle, None, None],
        [limited, None, None, None, -sp.eye(len(limit_w))],
        *([sp.diags(2 * resistance * flow_mw), -one, None, None, None] for flow_mw in tangents),
    ]
    matrix, is_first = sp.csr_matrix(sp.bmat(blocks)), np.zeros(buses, dtype=np.bool_)
    is_first[np.unique(network.components, return_index=True)[1]] = True
    penalty = np.full(len(limit_w), problem.rules.line_violation_micro_per_mwh)
    result = linprog(
        np.concatenate([np.zeros(2 * lines + buses), steps.price_micro_per_mwh, np.zeros(links), penalty]) / _MW,
        A_ub=matrix[buses + lines :],
        b_ub=np.concatenate([limit_w / _MW, *(resistance * flow_mw**2 - least_mw for flow_mw in tangents)]),
        A_eq=matrix[: buses + lines],
        b_eq=np.append(steps.withdrawal_w, network.shift_flow_w) / _MW,
        bounds=[
            *[(None, None)] * lines,
            *((low_mw, None if value else low_mw) for value, low_mw in zip(resistance, least_mw, strict=True)),
            *((0, 0) if first else (None, None) for first in is_first),
            *zip(
                np.append(0 * steps.width_w, network.link_min_w) / _MW,
                np.append(steps.width_w, network.link_max_w) / _MW,
                strict=True,
            ),
            *[(0, None)] * len(limit_w),
        ],
    )
    if result.fun is None or result.x is None:
        raise RuntimeError(result.message)
    cost_per_h = result.fun + steps.offset_micro_per_h / _MW
    return Reference(cost_per_h, result.eqlin.marginals[:buses], result.x[:lines]), result.x[lines : 2 * lines]
