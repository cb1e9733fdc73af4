"""Newton's method for the losses of a look-ahead, so that stores plan for the prices that the market will find.

Each period has the Taylor series of `curved_losses`. The program has only injections, so a toll on a line becomes a
price at each bus, and the quadratic program gets the angles as further columns.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import scipy.sparse as sp

from coordinator.market.couplers import angle_basis, are_couplers
from coordinator.market.curved_losses import MOST_PASSES, PER_MWH, CurvedLosses, Moves
from coordinator.market.linear_program import ProgramArrays, Solution
from coordinator.market.losses import Losses
from coordinator.market.offers import MarketRules
from coordinator.market.quadratic_program import quadratic_optimum
from topology.arrays import BoolArray, FloatArray, IntArray, to_whole
from topology.dc import DcNetwork

_REACH = 32
"""The curvature changes no reduced cost by this multiple of the highest price. If it does, the next pass shows it."""
_LEAST_PRICE_PER_MWH = 10


class LossPasses:
    """The passes of all periods. `losses` has the rows of each period, with their tolls."""

    def __init__(self, networks: Sequence[DcNetwork], rules: MarketRules) -> None:
        self._networks = networks
        self._angles_of: dict[int, tuple[IntArray, sp.coo_matrix, sp.coo_matrix]] = {}
        self._rules = rules
        self.losses = [losses for network in networks if (losses := Losses.first(network)) is not None]
        self._series = [*map(CurvedLosses.none_yet, self.losses)]
        self._moves = Moves()
        self.toll_per_mwh = np.zeros((len(networks), networks[0].bus_count))
        """The part that the tolls add to the LMP of each period and bus."""

    def _cost_of_move(self, flows_w: Sequence[FloatArray]) -> float:
        return sum(series.cost_of_move(to_whole(flow_w)) for series, flow_w in zip(self._series, flows_w, strict=True))

    def count_anew(self) -> None:
        """Allow the full number of passes again, as for another market. Otherwise they would end with rough losses."""
        self._moves.count = 0

    def is_jumping(self, flows_w: Sequence[FloatArray]) -> bool:
        """Return whether the passes need the curvature, given the flows of each period without it."""
        return self._moves.need_curvature(self._cost_of_move(flows_w))

    @property
    def has_curvature(self) -> BoolArray:
        """True for each period in which losses cost money."""
        return np.array([series.curvature.any() for series in self._series])

    def refine(self, flows_w: Sequence[FloatArray], loss_w: FloatArray, lmp: FloatArray) -> bool:
        """Take new rows for the periods that need them, and return whether there are any.

        `loss_w` and `lmp` are by period and bus.
        """
        must_end = self._moves.count >= MOST_PASSES
        move = self._cost_of_move(flows_w)
        has_changed = False
        for period, (rows, flow_w) in enumerate(zip(self.losses, map(to_whole, flows_w), strict=True)):
            price = lmp[period] * PER_MWH
            produced_w = to_whole(np.bincount(rows.zone, loss_w[period], len(rows)).astype(np.float64))
            missing_w = np.abs(rows.values(flow_w) - rows.limit_w - produced_w)
            violation_w = missing_w * (missing_w > self._rules.tolerance_w)
            solved = rows.solved(-to_whole(price @ rows.shares()), violation_w, produced_w)
            if (
                better := self._series[period].following(solved, flow_w, price, self._rules, must_end=must_end)
            ) is None:
                continue
            self._series[period] = better
            self._use(period, better.losses)
            has_changed = True
        if has_changed:
            self._moves.add(move)
        return has_changed

    def _use(self, period: int, losses: Losses) -> None:
        self.losses[period] = losses
        toll = losses.line_toll(self._networks[period].branch_count) / PER_MWH
        self.toll_per_mwh[period] = self._networks[period].transfer.congestion_prices(toll)

    def without_curvature(self) -> None:
        """Take the effect of the last moves out of the tolls."""
        for period, series in enumerate(self._series):
            self._use(period, series.losses)

    def _angles(self, network: DcNetwork) -> tuple[IntArray, sp.coo_matrix, sp.coo_matrix]:
        """Return the buses with a free angle, and the flows and the injections that each of these angles causes."""
        if id(network) not in self._angles_of:
            free = np.delete(np.arange(network.bus_count), network.references)
            # An angle counts in the power that it drives through a typical line.
            typical = float(np.median(np.abs(network.susceptance_w_per_rad[~are_couplers(network)])))
            drops = network.incidence @ angle_basis(network, typical)[:, free]
            by_angle = sp.diags(network.susceptance_w_per_rad / typical) @ drops
            incidence = network.incidence[:, free]
            self._angles_of[id(network)] = free, sp.coo_matrix(by_angle), sp.coo_matrix(incidence.T @ by_angle)
        return self._angles_of[id(network)]

    def guide(
        self,
        arrays: ProgramArrays,
        linear: Solution,
        feeds: sp.csr_matrix,
        fixed_w: FloatArray,
        weight: FloatArray,
        unit_w: float,
    ) -> FloatArray:
        """Return the optimal columns with the curvature, and add the effect of their moves to the tolls.

        `linear` is the optimum without it. The injections of all periods are `fixed_w + feeds @ columns`. The cost of a
        period counts `weight` times.
        """
        periods = np.flatnonzero(self.has_curvature).tolist()
        by_period = fixed_w.reshape(len(self._networks), -1)
        buses = by_period.shape[1]
        flows, laplacians, curvatures, moves_w, balances, sides = [], [], [], [], [], []
        for period in periods:
            network = self._networks[period]
            free, by_angle, laplacian = self._angles(network)
            flows.append(by_angle)
            laplacians.append(laplacian)
            curvature, centre_w = self._series[period].of_lines(network.branch_count)
            curvatures.append(curvature * (weight[period] / PER_MWH))
            moves_w.append(network.shift_flow_w - centre_w)
            balances.append(period * buses + free)
            sides.append((by_period[period] + network.shift_injection_w)[free] / unit_w)
        all_flows = sp.block_diag(flows, format="csr")
        curvature = np.concatenate(curvatures)
        width = len(arrays.cost)
        side = np.concatenate(sides)
        injected = feeds[np.concatenate(balances)]
        injected = sp.csr_matrix((injected.data, injected.indices, injected.indptr), shape=(len(side), width))
        free_angles = np.full(len(side), np.inf)
        blocks: list[list[sp.csr_matrix | None]] = [
            [sp.csr_matrix(arrays.matrix), None],
            [-injected, sp.csr_matrix(sp.block_diag(laplacians))],
        ]
        curved = ProgramArrays(
            np.append(arrays.cost, all_flows.T @ (curvature * np.concatenate(moves_w))),
            sp.csc_matrix(sp.bmat(blocks)),
            np.append(arrays.row_lower, side),
            np.append(arrays.row_upper, side),
            np.append(arrays.column_lower, -free_angles),
            np.append(arrays.column_upper, free_angles),
        )
        of_angles = all_flows.T @ sp.diags(curvature * unit_w) @ all_flows
        movable = self._movable(arrays, linear, weight)
        hessian = sp.csc_matrix(sp.triu(sp.block_diag([sp.csr_matrix((len(movable), len(movable))), of_angles])))
        size_w = max(np.abs(by_period).max(), unit_w)
        columns = np.append(linear.columns, np.zeros(len(side)))
        free = np.append(movable, width + np.arange(len(side)))
        part = _part(curved, free, columns)
        columns[free], _ = quadratic_optimum(part, hessian, size_w, unit_w, is_hasty=True, equilibrates=False)
        angles = np.split(columns[width:], np.cumsum([*map(len, sides)])[:-1])
        for period, by_angle, angle in zip(periods, flows, angles, strict=True):
            series = self._series[period]
            network = self._networks[period]
            flow_w = by_angle @ angle * unit_w + network.shift_flow_w
            self._use(period, series.after_move(flow_w - series.of_lines(network.branch_count)[1]))
        return columns[:width]

    def _movable(self, arrays: ProgramArrays, linear: Solution, weight: FloatArray) -> IntArray:
        """Return the columns that the curvature may move. The penalties of the others would blur the guide."""
        price = (np.abs(series.price).max(initial=0) / PER_MWH for series in self._series)
        reach = _REACH * (np.fromiter(price, np.float64).clip(_LEAST_PRICE_PER_MWH) * weight).max()
        reduced = arrays.cost - linear.duals @ arrays.matrix
        return np.flatnonzero((arrays.column_lower < arrays.column_upper) & (np.abs(reduced) < reach))


def _part(arrays: ProgramArrays, columns: IntArray, values: FloatArray) -> ProgramArrays:
    """Return the program of some columns and their rows. All other columns keep their `values`."""
    others = values.copy()
    others[columns] = 0
    entries = arrays.matrix[:, columns]
    rows = np.unique(entries.indices)
    fixed = (arrays.matrix @ others)[rows]
    sides = arrays.row_lower[rows] - fixed, arrays.row_upper[rows] - fixed
    bounds = arrays.column_lower[columns], arrays.column_upper[columns]
    return ProgramArrays(arrays.cost[columns], entries[rows], *sides, *bounds)
