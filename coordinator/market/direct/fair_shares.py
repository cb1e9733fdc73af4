"""The fair rule: how equal offer steps share the power that the market accepts of them. Every way of clearing calls it.

Steps are equal if they have the same price, the same balance, and the same effect on each limit with a shadow price.
Power can move between them without changing the cost or any price. They all get the same share of their offered power.
If that would break a further limit, the smallest share is made as large as possible, then the next one, and so on
(max-min fairness). This gives one dispatch for the totals of the equal steps, whatever their order.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.central_solution import CentralSolution
from coordinator.market.clearing import Problem
from coordinator.market.errors import SolverError
from coordinator.market.fixed_point import PRICE_BITS, from_fixed
from coordinator.market.flowgate_program import DUAL_NOISE_MICRO, POWER_UNIT_W, FactorsBySite
from coordinator.market.limits import FlowWeights, Limits
from coordinator.market.linear_program import LinearProgram
from coordinator.market.sites import site_entries
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork

_LOG = logging.getLogger(__name__)
NO_PART = -1
"""The balance of a column that the rule leaves alone."""
_SAME_EFFECT = 1e-8
_TOLERANCE_W = 0.1
_SCALE = 1e3
"""The solver sees the total width of the steps as this number."""


class Steps(NamedTuple):
    """The columns of an optimum. A column that `is_loss` stands for losses: it may move, but claims no share."""

    price: FloatArray | IntArray
    width_w: FloatArray | IntArray
    accepted_w: FloatArray
    balance: IntArray
    is_loss: BoolArray

    @staticmethod
    def of(
        price: FloatArray | IntArray,
        width_w: FloatArray | IntArray,
        accepted_w: FloatArray,
        balance: IntArray,
        loss_factors: FloatArray | None = None,
    ) -> Steps:
        """Return steps. A column stands for losses if its factor on one of the rows for losses is near 1."""
        largest = np.zeros(len(price)) if loss_factors is None else np.abs(loss_factors).max(axis=0, initial=0)
        return Steps(price, width_w, accepted_w, balance, largest > 0.5)


class Effects(NamedTuple):
    """A matrix of the shape (limits, columns), given by its product with a vector from the right, and from the left."""

    of_move: Callable[[FloatArray], FloatArray]
    of_weights: Callable[[FloatArray], FloatArray]

    @staticmethod
    def of(matrix: FloatArray | sp.csr_matrix | sp.csc_matrix | FactorsBySite) -> Effects:
        return Effects(lambda move_w: np.asarray(matrix @ move_w), lambda weights: np.asarray(weights @ matrix))


class Room(NamedTuple):
    """The limits of an optimum: how far each value is above its lower limit, and below its upper one."""

    effects: Effects
    above_w: FloatArray
    below_w: FloatArray
    is_priced: BoolArray


def shared_fairly(steps: Steps, room: Room) -> FloatArray:
    """Return the accepted power by the fair rule."""
    chosen, kind = _equal_steps(steps, room)
    if not chosen.size:
        return steps.accepted_w
    own = Steps._make(column[chosen] for column in steps)
    less_w, more_w = np.where(room.is_priced, 0, np.maximum([room.above_w, room.below_w], 0))
    claim_w, move_w = own.width_w * ~own.is_loss, np.zeros_like(steps.accepted_w)
    share = np.bincount(kind, own.accepted_w * ~own.is_loss) / np.bincount(kind, claim_w)
    fair_w, alike = np.where(own.is_loss, own.accepted_w, share[kind] * claim_w), kind
    rows, factors = list[int](), np.zeros((0, len(chosen)))
    while True:
        move_w[chosen] = fair_w - own.accepted_w
        change_w = room.effects.of_move(move_w)
        excess_w = np.maximum(change_w - more_w, -change_w - less_w)
        excess_w[rows] = 0
        if not (broken := np.flatnonzero(excess_w > _TOLERANCE_W)).size:
            break
        for row in broken[np.argsort(-excess_w[broken], kind="stable")[: 4 + len(rows)]].tolist():
            rows.append(row)
            factors = np.vstack([factors, room.effects.of_weights(np.eye(1, len(more_w), row)[0])[chosen]])
        alike = _numbered(mixture(len(rows)) @ factors, kind, own.is_loss)
        fair_w = _max_min(own, kind, alike, factors, -less_w[rows], more_w[rows])
    if np.abs(move_w).max() < _TOLERANCE_W:
        return steps.accepted_w
    accepted_w = steps.accepted_w.copy()
    accepted_w[chosen] = np.clip(_whole_w(fair_w, kind, alike), 0, own.width_w)
    return accepted_w


def _equal_steps(steps: Steps, room: Room) -> tuple[IntArray, IntArray]:
    """Return the sets of equal steps that are accepted in part: their steps, and the number of each step's set."""
    chosen = np.flatnonzero((steps.balance != NO_PART) & (steps.width_w > 0))
    if len(np.unique(steps.price[chosen])) == len(chosen):
        return chosen[:0], chosen[:0]
    effect = room.effects.of_weights(mixture(len(room.is_priced)) * room.is_priced)
    kind = _numbered(effect[chosen], steps.price[chosen], steps.balance[chosen])
    count, taken_w, width_w = (
        np.bincount(kind, values * ~steps.is_loss[chosen])
        for values in (1.0, steps.accepted_w[chosen], steps.width_w[chosen])
    )
    is_shared = ((count > 1) & (taken_w > _TOLERANCE_W) & (taken_w < width_w - _TOLERANCE_W))[kind]
    return chosen[is_shared], np.unique(kind[is_shared], return_inverse=True)[1]


def _splits_a_price(price: IntArray, width_w: IntArray, accepted_w: FloatArray) -> bool:
    """Return whether several steps have one price, and are accepted in part. Otherwise no power can move."""
    kind = np.unique(price, return_inverse=True)[1]
    count, taken_w, left_w = (
        np.bincount(kind, values) for values in (width_w > 0, accepted_w.clip(0), (width_w - accepted_w).clip(0))
    )
    return bool(((count > 1) & (taken_w > _TOLERANCE_W) & (left_w > _TOLERANCE_W)).any())


def mixture(rows: int) -> FloatArray:
    """Return weights for so many rows. Columns that differ have different weighted sums, except by chance."""
    return np.asarray(2 + np.sin(np.arange(rows) + 1.0))


def _numbered(effect: FloatArray, *keys: FloatArray | IntArray | BoolArray) -> IntArray:
    """Give columns the same number if they have the same keys and the same effect. The last key sorts first."""
    order = np.lexsort((effect, *keys))
    is_new = np.abs(np.diff(effect[order])) > _SAME_EFFECT
    for key in keys:
        is_new |= key[order[1:]] != key[order[:-1]]
    number = np.zeros_like(order)
    number[order[1:]] = np.cumsum(is_new)
    return number


def _max_min(
    own: Steps, kind: IntArray, alike: IntArray, factors: FloatArray, low_w: FloatArray, high_w: FloatArray
) -> FloatArray:
    """Return the max-min fair dispatch that changes each row of `factors` by `low_w` to `high_w`.

    Steps that are `alike` have one column. The last column is the least share of those that are not stuck yet.
    """
    first, unit_w = np.unique(alike, return_index=True)[1], own.width_w[~own.is_loss].sum() / _SCALE
    width, taken = (np.bincount(alike, power_w) / unit_w for power_w in (own.width_w, own.accepted_w))
    # The total of each kind is fixed, so only differences within a kind count. Noise in them must bind nothing.
    factors = (factors - factors[:, np.unique(kind, return_index=True)[1]][:, kind])[:, first]
    factors[np.abs(factors) < _SAME_EFFECT] = 0
    count, is_free = len(first), ~own.is_loss[first]
    rows = sp.vstack([sp.csr_matrix((np.ones(count), (kind[first], np.arange(count)))), sp.csr_matrix(factors)])
    low, high = (np.append(np.zeros(kind.max() + 1), limit_w / unit_w) for limit_w in (low_w, high_w))
    least = sp.csr_matrix(np.append(np.zeros_like(low), -width)[:, None])
    matrix = sp.csc_matrix(sp.hstack([sp.vstack([rows, sp.identity(count)]), least]))
    by_row, by_column, start = np.zeros(matrix.shape[0]), np.zeros(count + 1), taken
    cost = np.append(np.zeros(count), -_SCALE)
    program = LinearProgram(cost, matrix, by_row, by_row, by_column, by_column, presolve=False)
    while is_free.any():
        # Each solve moves on from the last one. No move is then always feasible, whatever rounding has left.
        used, may_move = rows @ (taken - start), is_free | own.is_loss[first]
        program.set_row_bounds(
            np.append(np.minimum(low - used, 0), np.where(is_free, -taken, -np.inf)),
            np.append(np.maximum(high - used, 0), np.full(count, np.inf)),
        )
        bounds = np.append(np.minimum(-taken, 0) * may_move, -1), np.append(np.maximum(width - taken, 0) * may_move, 1)
        program.set_column_bounds(np.arange(count + 1), *bounds)
        try:
            solution = program.solve()
        except SolverError as error:
            _LOG.warning("equal offers keep unequal shares: %s", error)
            break
        taken = np.clip(taken + solution.columns[:count], 0, width)
        is_stuck = is_free & (solution.duals[len(low) :] * width > _SAME_EFFECT * _SCALE)
        is_free &= ~is_stuck & is_stuck.any()
    return np.asarray((taken / width)[alike] * own.width_w)


def _whole_w(power_w: FloatArray, kind: IntArray, alike: IntArray) -> FloatArray:
    """Round to whole watts, but keep the total of each kind. Errors do not add up among steps that are `alike`."""
    order, whole_w = np.lexsort((alike, kind)), np.empty_like(power_w)
    for own in np.split(order, np.flatnonzero(np.diff(kind[order])) + 1):
        so_far_w = np.cumsum(power_w[own])
        # The small offset keeps halves, which are frequent, away from the point where machines round differently.
        so_far_w[:-1] = np.floor(so_far_w[:-1] + 0.501)
        whole_w[own] = so_far_w
        whole_w[own[1:]] -= so_far_w[:-1]
    return whole_w


def effects_in(
    network: DcNetwork, limits: Sequence[Limits], site: IntArray, angles: Callable[[FloatArray], FloatArray]
) -> Effects:
    """Return the effects on each line, and then on the rows of `limits`. `angles` solves the network's Laplacian.

    The columns are steps at these sites, and then the power that each row with a withdrawal spares.
    """
    lines = network.branch_count
    buses = network.bus_count
    weights = FlowWeights.of(np.arange(lines), limits)
    bus, step, ratio = site_entries(network, site)
    shares = np.zeros((buses, 0))
    spared: list[int] = []
    first = lines
    for one in limits:
        if (withdrawal := one.withdrawal) is not None:
            shares = np.hstack([shares, withdrawal.shares])
            spared += range(first, first + len(one))
        first += len(one)

    def of_move(move_w: FloatArray) -> FloatArray:
        angle = angles(np.bincount(bus, ratio * move_w[step], buses) + shares @ move_w[len(site) :])
        change_w = weights.values(network.susceptance_w_per_rad * (angle[network.from_bus] - angle[network.to_bus]))
        change_w[spared] += move_w[len(site) :]
        return change_w

    def of_weights(by_row: FloatArray) -> FloatArray:
        by_line = network.susceptance_w_per_rad * weights.on_lines(by_row, lines)
        by_angle = np.bincount(network.from_bus, by_line, buses) - np.bincount(network.to_bus, by_line, buses)
        by_bus = angles(by_angle.astype(np.float64, copy=False))
        return np.append(np.bincount(step, ratio * by_bus[bus], len(site)), by_bus @ shares + by_row[spared])

    return Effects(of_move, of_weights)


def bounds_in(network: DcNetwork, limits: Sequence[Limits]) -> tuple[IntArray, IntArray]:
    """Return the lower and upper limits of the rows of `effects_in`."""
    bounds = [(network.flow_min_w, network.flow_max_w), *(one.bounds_w(network) for one in limits)]
    low_w, high_w = map(np.concatenate, zip(*bounds, strict=True))
    return low_w, high_w


def balance_of_sites(network: DcNetwork) -> IntArray:
    """Return the component of each bus, and then a number of its own for each converter."""
    return np.append(network.components, np.arange(network.bus_count, len(network.site_ids)))


def shared_in_network(
    problem: Problem, solution: CentralSolution, columns: FloatArray
) -> tuple[CentralSolution, FloatArray]:
    """Apply the rule to an optimum of `solve_central`, and to the columns of its program."""
    network, steps, losses = problem.network, problem.steps, solution.losses
    if not _splits_a_price(steps.price_micro_per_mwh, steps.width_w, solution.accepted_w):
        return solution, columns
    limits = [one for one in (solution.outages, *solution.others, losses) if one]
    transfer, buses = network.transfer, network.bus_count
    flow_w = network.flow_w(columns[:buses])
    value_w = FlowWeights.of(np.arange(len(flow_w)), limits).values(flow_w)
    found = Steps.of(
        steps.price_micro_per_mwh, steps.width_w, solution.accepted_w, balance_of_sites(network)[steps.bus]
    )
    if losses is not None:
        value_w[-len(losses) :] -= losses.loss_w
        zone = network.components[np.unique(losses.zone, return_index=True)[1]]
        spared = np.zeros_like(zone), 2 * losses.range_w, losses.range_w - losses.loss_w, zone, zone >= 0
        found = Steps._make(map(np.append, found, spared))
    (low_w, high_w), effects = bounds_in(network, limits), effects_in(network, limits, steps.bus, transfer.solve)
    is_held = (np.abs(solution.shadow_price) > DUAL_NOISE_MICRO) | solution.has_curvature
    is_priced = np.concatenate([is_held, *map(_is_priced, limits)])
    fair_w = shared_fairly(found, Room(effects, value_w - low_w, high_w - value_w, is_priced))
    if fair_w is found.accepted_w:
        return solution, columns
    accepted_w, columns = fair_w[: steps.count], columns.copy()
    bus, step, ratio = site_entries(network, steps.bus)
    moved_w = np.bincount(bus, ratio * (accepted_w - solution.accepted_w)[step], buses).astype(np.float64)
    if losses is not None:
        spared_w = np.rint(fair_w - found.accepted_w).astype(np.int64)[steps.count :]
        moved_w, losses = moved_w + losses.shares() @ spared_w, replace(losses, loss_w=losses.loss_w - spared_w)
    columns[:buses] += transfer.solve(moved_w)
    columns[buses : buses + steps.count] = accepted_w / POWER_UNIT_W
    return replace(solution, accepted_w=accepted_w, losses=losses), columns


def _is_priced(limits: Limits) -> BoolArray:
    return np.asarray(np.abs(from_fixed(limits.shadow_price, PRICE_BITS)) > DUAL_NOISE_MICRO)
