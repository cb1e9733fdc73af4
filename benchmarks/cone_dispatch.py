"""The dispatch with true losses as a second-order cone program: a reference that shares no method with the product.

A line may lose more than resistance * flow**2, which makes the program convex. At positive prices it never does.
"""

from __future__ import annotations

from typing import Any

import clarabel
import numpy as np
import scipy.sparse as sp

from benchmarks.secure_dispatch import Reference, excess_after_outages_mw, outage_factors
from coordinator.market.clearing import Problem
from topology.arrays import FloatArray
from topology.dc import RESISTANCE_BITS
from topology.units import UNLIMITED_W

_UNIT_W = 1e8
_MW_PER_UNIT = 100
_BROKEN_MW = 1e-5


def cone_optimum(problem: Problem) -> Reference:
    """Return the optimum of a network without converters and negative resistances. A limit may be broken at a price."""
    network = problem.network
    lines = network.branch_count
    rows = sp.csr_matrix(sp.eye(lines))
    low_w = network.flow_min_w.astype(np.float64)
    high_w = network.flow_max_w.astype(np.float64)
    if network.security is None:
        return _solve(problem, rows, low_w, high_w)
    outages, factors = outage_factors(network)
    is_added = np.abs(factors) < 1e-9
    while True:
        optimum = _solve(problem, rows, low_w, high_w)
        excess_mw = excess_after_outages_mw(network, optimum.flow_mw, outages, factors) * ~is_added
        line = np.flatnonzero(excess_mw.max(axis=1, initial=0) > _BROKEN_MW)
        if not line.size:
            return optimum
        worst = excess_mw[line].argmax(axis=1)
        is_added[line, worst] = True
        rows = sp.csr_matrix(sp.vstack([rows, rows[line] + sp.diags(factors[line, worst]) @ rows[outages[worst]]]))
        low_w = np.append(low_w, network.security.flow_min_w[line])
        high_w = np.append(high_w, network.security.flow_max_w[line])


def _solve(problem: Problem, rows: sp.csr_matrix, low_w: FloatArray, high_w: FloatArray) -> Reference:
    """The columns are flows, squared flows of lossy lines, angles, steps and links, and overloads."""
    network, steps = problem.network, problem.steps
    assert network.resistance is not None, "the network has losses"
    resistance = np.ldexp(network.resistance * _UNIT_W, -RESISTANCE_BITS)
    lines, buses = network.branch_count, network.bus_count
    lossy = sp.eye(lines, format="csr")[np.flatnonzero(resistance)]
    limit_w = np.append(high_w, -low_w)
    limited = sp.vstack([rows, -rows], format="csr")[limit_w < UNLIMITED_W]
    at_bus = sp.eye(buses, format="csc")
    sources = sp.hstack([at_bus[:, steps.bus], at_bus[:, network.link_to] - at_bus[:, network.link_from]])
    ends = sp.csr_matrix(network.incidence.T)
    squares, overloads, powers = (sp.eye(count) for count in (lossy.shape[0], limited.shape[0], sources.shape[1]))
    blocks: list[list[Any]] = [
        [ends, abs(ends) @ sp.diags(resistance / 2) @ lossy.T, None, -sources, None],
        [sp.eye(lines), None, -sp.diags(network.susceptance_w_per_rad / _UNIT_W) @ network.incidence, None, None],
        [None, None, at_bus[network.references], None, None],
        [limited, None, None, None, -overloads],
        [None, None, None, None, -overloads],
        [None, None, None, powers, None],
        [None, None, None, -powers, None],
        # flow**2 <= square is the cone |(square - 1, 2 flow)| <= square + 1.
        [sp.kron(lossy, np.c_[[0, 0, -2]]), sp.kron(squares, np.c_[[-1, -1, 0]]), None, None, None],
    ]
    equal_w = np.concatenate([-steps.withdrawal_w, network.shift_flow_w, 0 * network.references])
    below_w = [limit_w[limit_w < UNLIMITED_W], np.zeros(limited.shape[0])]
    below_w += [steps.width_w, network.link_max_w, 0 * steps.width_w, -network.link_min_w]
    bounds = np.append(np.concatenate([equal_w, *below_w]) / _UNIT_W, np.tile([1, -1, 0], lossy.shape[0]))
    cones = [clarabel.ZeroConeT(len(equal_w)), clarabel.NonnegativeConeT(sum(map(len, below_w)))]
    cones += [clarabel.SecondOrderConeT(3)] * lossy.shape[0]
    penalty = np.full(limited.shape[0], problem.rules.line_violation_micro_per_mwh)
    first_step = lines + lossy.shape[0] + buses
    cost = np.concatenate([np.zeros(first_step), steps.price_micro_per_mwh, 0 * network.link_to, penalty]) / 1e6
    settings = clarabel.DefaultSettings()
    settings.verbose = False
    settings.tol_gap_abs = settings.tol_gap_rel = settings.tol_feas = 1e-12
    hessian = sp.csc_matrix((len(cost), len(cost)))
    solution = clarabel.DefaultSolver(hessian, cost, sp.bmat(blocks, format="csc"), bounds, cones, settings).solve()
    assert str(solution.status).endswith("Solved"), f"the cone program ends with {solution.status}"
    flow, square = np.split(np.array(solution.x)[: first_step - buses], [lines])
    return Reference(
        cost_per_h=solution.obj_val * _MW_PER_UNIT + steps.offset_micro_per_h / 1e6,
        price=np.array(solution.z)[:buses],
        flow_mw=flow * _MW_PER_UNIT,
        burned_mw=float((lossy @ resistance) @ (square - (lossy @ flow) ** 2)) * _MW_PER_UNIT,
    )
