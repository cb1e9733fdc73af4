"""The quadratic program of one pass of Newton's method (see `curved_losses`), for the direct clearing.

Few steps are near their LMP, and few limits are near their flows. The program has only these, and grows until the
others agree with its optimum. That optimum then guides the linear program, which gives the exact dispatch and prices.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.curved_losses import PER_MWH
from coordinator.market.direct.program import Optimum, Rows
from coordinator.market.flowgate_program import POWER_UNIT_W
from coordinator.market.linear_program import ProgramArrays
from coordinator.market.quadratic_program import LEAST_SIZE_W, quadratic_optimum
from topology.arrays import BoolArray, FloatArray, IntArray

_NEAR_SHARE = 1 / 8
"""Marginal losses seldom move an LMP by more than this share of it. A limit is near within this share of its flow."""
_FEW_STEPS = 8
_GAIN_PER_MWH = 1e-6
"""A step joins the program if it would gain more than this."""


class Curvature(NamedTuple):
    """The cost of each line's flow beyond the rows: its marginal cost at the start of a pass, and the rise per W.

    Both are in fixed point. `response` returns the flows that a watt at each of some sites adds; links count as sites.
    """

    marginal: FloatArray
    rise: FloatArray
    response: Callable[[IntArray], FloatArray]
    size_w: float


class LossGuide:
    """Finds the optimum of each pass of an interval. The steps and limits that have mattered stay in its program."""

    def __init__(
        self,
        site: IntArray,
        width_w: FloatArray,
        price_per_mwh: FloatArray,
        fixed_w: FloatArray,
        lmp_at_sites: FloatArray,
        penalty_per_mwh: float,
    ) -> None:
        """The LMPs are those of the optimum without losses."""
        self._site = site
        self._width_w = width_w
        self._price_per_mwh = price_per_mwh
        self._fixed_w = fixed_w
        self._penalty_per_mwh = penalty_per_mwh
        distance = np.where(width_w > 0, np.abs(price_per_mwh - lmp_at_sites[site]), np.inf)
        self._is_free = distance <= _NEAR_SHARE * np.abs(lmp_at_sites[site]) + _GAIN_PER_MWH
        self._watched = np.zeros(0, dtype=np.int64)

    def optimum(
        self,
        start: Optimum,
        rows: Rows,
        link_bounds_w: tuple[FloatArray, FloatArray],
        curvature: Curvature,
        priced: Callable[[FloatArray, FloatArray], FloatArray],
    ) -> tuple[Optimum, FloatArray]:
        """Return the optimum, and how far each flow has moved from the `start`. Raises SolverError.

        `priced` returns the LMP of each site, given the duals of the rows and that move.
        """
        site_w = self._fixed_w + np.bincount(self._site, start.accepted_w, len(self._fixed_w))
        factors = np.hstack([rows.at_site, rows.at_link])
        value_w = factors @ np.append(site_w, start.link_w)
        room_w = np.array([rows.low_w, rows.high_w]) - value_w
        is_watched = np.minimum(-room_w[0], room_w[1]) <= _NEAR_SHARE * np.abs(value_w)
        is_watched[self._watched] = True
        can_rise = start.accepted_w < self._width_w
        can_fall = start.accepted_w > 0
        self._is_free |= can_rise & can_fall
        balances = len(rows.low_w) - len(start.overload_w)
        while True:
            found, move_w = self._solved(start, factors, room_w, is_watched, link_bounds_w, curvature)
            margin = self._price_per_mwh - priced(found.duals, move_w)[self._site]
            gain = np.maximum(-margin * can_rise, margin * can_fall) * ~self._is_free
            moved_w = np.bincount(self._site, found.accepted_w - start.accepted_w, len(site_w))
            change_w = factors @ np.append(moved_w, found.link_w - start.link_w)
            is_broken = ~is_watched & ((change_w < room_w[0]) | (change_w > room_w[1]))
            is_broken[:balances] = False
            if not (is_broken.any() or (gain > _GAIN_PER_MWH).any()):
                self._watched = np.flatnonzero(is_watched)
                return found, move_w
            # If the free steps do not suffice, a penalty sets the prices, and all others would gain. The best join.
            best = np.argsort(-gain, kind="stable")[: max(_FEW_STEPS, int(self._is_free.sum()))]
            self._is_free[best[gain[best] > _GAIN_PER_MWH]] = True
            is_watched |= is_broken

    def _solved(
        self,
        start: Optimum,
        factors: FloatArray,
        room_w: FloatArray,
        is_watched: BoolArray,
        link_bounds_w: tuple[FloatArray, FloatArray],
        curvature: Curvature,
    ) -> tuple[Optimum, FloatArray]:
        """Solve for the moves of the free steps within the watched rows.

        The columns are the moves of sites and links, those of steps, and the excess of each limit in each direction.
        Only the first have a curvature and dense factors. A further row ties each site to its steps.
        """
        free = np.flatnonzero(self._is_free)
        sites, place = np.unique(self._site[free], return_inverse=True)
        links = np.flatnonzero(link_bounds_w[0] < link_bounds_w[1])
        movers = np.append(sites, len(self._fixed_w) + links)
        balances = len(factors) - len(start.overload_w)
        # A row that nothing can move would have any price.
        watched = np.flatnonzero(is_watched & (factors[:, movers].any(axis=1) | (np.abs(room_w).min(axis=0) > 1)))
        limits = np.flatnonzero(watched >= balances)
        first_step = len(movers)
        first_excess = first_step + len(free)
        count = first_excess + 2 * len(limits)

        dense = factors[np.ix_(watched, movers)]
        row, column = dense.nonzero()
        own_sites = np.arange(len(sites))
        values = np.concatenate([dense[row, column], -np.ones(len(sites)), np.ones(len(free))])
        values = np.append(values, np.repeat([1.0, -1.0], len(limits)))
        row = np.concatenate([row, len(watched) + own_sites, len(watched) + place, limits, limits])
        column = np.concatenate([column, own_sites, np.arange(first_step, count)])
        matrix = sp.csc_matrix((values, (row, column)), (len(watched) + len(sites), count))

        bounds_w = np.repeat([[0.0], [np.inf]], count, axis=1)
        bounds_w[0, : len(sites)] = -np.inf
        bounds_w[:, len(sites) : first_step] = (link_bounds_w - start.link_w)[:, links]
        bounds_w[0, first_step:first_excess] = -start.accepted_w[free]
        bounds_w[1, first_step:first_excess] = (self._width_w - start.accepted_w)[free]
        row_bounds_w = np.hstack([room_w[:, watched], np.zeros((2, len(sites)))])

        response = curvature.response(movers)
        cost = np.full(count, self._penalty_per_mwh)
        cost[:first_step] = curvature.marginal @ response / PER_MWH
        cost[first_step:first_excess] = self._price_per_mwh[free]
        upper = sp.coo_matrix(np.triu(response.T * (curvature.rise * POWER_UNIT_W / PER_MWH) @ response))
        hessian = sp.csc_matrix((upper.data, (upper.row, upper.col)), (count, count))
        arrays = ProgramArrays(cost, matrix, *(row_bounds_w / POWER_UNIT_W), *(bounds_w / POWER_UNIT_W))
        size_w = max(curvature.size_w, LEAST_SIZE_W)
        columns, row_duals = quadratic_optimum(arrays, hessian, size_w, is_hasty=True, equilibrates=False)

        moved_w = columns * POWER_UNIT_W
        accepted_w = start.accepted_w.copy()
        accepted_w[free] += moved_w[first_step:first_excess]
        link_w = start.link_w.copy()
        link_w[links] += moved_w[len(sites) : first_step]
        duals = np.zeros(len(factors))
        duals[watched] = row_duals[: len(watched)]
        overload_w = np.zeros(len(factors))
        overload_w[watched[limits]] = moved_w[first_excess:].reshape(2, -1).sum(axis=0)
        found = Optimum(accepted_w.clip(0, self._width_w), link_w, duals, False, overload_w[balances:])
        return found, response @ moved_w[:first_step]
