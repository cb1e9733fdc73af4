"""The quadratic program of one pass of Newton's method (see `curved_losses`), for the direct clearing.

Few steps are near their LMP, and few limits are near their flows. The program has only these, and grows until the
others agree with its optimum. If the rules for ties or prices have a choice, it then guides the linear program.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from coordinator.market.curved_losses import PER_MWH
from coordinator.market.direct.active_set import dense_optimum
from coordinator.market.direct.program import Optimum, Rows
from coordinator.market.quadratic_program import LEAST_SIZE_W
from topology.arrays import BoolArray, FloatArray, IntArray

_NEAR_SHARE = 1 / 8
"""Marginal losses seldom move an LMP by more than this share of it. A limit is near within this share of its flow."""
_FEW_STEPS = 8
_ROUNDING_W = 1e-3
"""A step or a row this near to its bound is at it."""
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

        `priced` returns the LMP of each site, given the duals of the rows and that move. Its last call has the optimum.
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

        The columns are the moves of steps and links, each limit's excess in each direction, and each row's change.
        """
        free = np.flatnonzero(self._is_free)
        sites, place = np.unique(self._site[free], return_inverse=True)
        links = np.flatnonzero(link_bounds_w[0] < link_bounds_w[1])
        movers = np.append(sites, len(self._fixed_w) + links)
        balances = len(factors) - len(start.overload_w)
        # A row that nothing can move would have any price.
        watched = np.flatnonzero(is_watched & (factors[:, movers].any(axis=1) | (np.abs(room_w).min(axis=0) > 1)))
        limits = np.flatnonzero(watched >= balances)
        mover = np.append(place, np.arange(len(sites), len(movers)))
        first_excess = len(mover)
        first_row = first_excess + 2 * len(limits)
        own = np.eye(len(watched))
        matrix = np.hstack([factors[watched][:, movers[mover]], own[:, limits], -own[:, limits], -own])

        of_steps_w = np.array([np.zeros(len(free)), self._width_w[free]]) - start.accepted_w[free]
        of_links_w = (link_bounds_w - start.link_w)[:, links]
        of_excess_w = np.repeat([[0.0], [np.inf]], 2 * len(limits), axis=1)
        low_w, high_w = room_w[:, watched]
        bounds_w = np.hstack([of_steps_w, of_links_w, of_excess_w, [low_w, high_w]])
        # A limit that had a price most likely binds again. New limits have none.
        has_price = np.zeros(len(factors), dtype=np.bool_)
        has_price[: len(start.duals)] = np.abs(start.duals) > _GAIN_PER_MWH
        first_w = np.append(
            np.zeros(first_row), np.where(has_price[watched], np.where(-low_w < high_w, low_w, high_w), 0)
        )

        response = curvature.response(movers)
        size_w = max(curvature.size_w, LEAST_SIZE_W)
        cost = np.zeros(len(first_w))
        cost[:first_excess] = (curvature.marginal @ response / PER_MWH)[mover]
        cost[: len(free)] += self._price_per_mwh[free]
        cost[first_excess:first_row] = self._penalty_per_mwh
        root = response * np.sqrt(curvature.rise * (size_w / PER_MWH))[:, None]
        hessian = (root.T @ root)[mover][:, mover]
        columns, row_duals = dense_optimum(cost, hessian, matrix, bounds_w / size_w, first_w / size_w)

        moved_w = columns * size_w
        accepted_w = start.accepted_w.copy()
        accepted_w[free] += moved_w[: len(free)]
        accepted_w[accepted_w < _ROUNDING_W] = 0
        accepted_w = np.where(accepted_w > np.maximum(self._width_w - _ROUNDING_W, 0), self._width_w, accepted_w)
        link_w = start.link_w.copy()
        link_w[links] += moved_w[len(free) : first_excess]
        duals = np.zeros(len(factors))
        is_loose = np.minimum(moved_w[first_row:] - low_w, high_w - moved_w[first_row:]) > _ROUNDING_W
        duals[watched] = np.where(is_loose, 0, row_duals)
        overload_w = np.zeros(len(factors))
        overload_w[watched[limits]] = moved_w[first_excess:first_row].reshape(2, -1).sum(axis=0)
        found = Optimum(accepted_w, link_w, duals, False, overload_w[balances:])
        return found, response @ np.bincount(mover, moved_w[:first_excess], len(movers))
