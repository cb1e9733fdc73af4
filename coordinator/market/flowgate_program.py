"""The clearing problem in terms of flowgates: one balance row per component, one row per active limit.

    min  price . x   subject to   sum over x in component c   = -base_c
                                  gate_min <= base_g + factors_g . x <= gate_max
                                  x_min <= x <= x_max

Here x is the power of each offer step and each controllable link, and base is the injection or flow that is fixed. This
is flow-based market coupling with nodal prices. The hub solves the problem over the offer steps that regions have
published so far; the central reference solves it over all offer steps.

Flowgate rows are elastic: a flow may exceed its limit, but the excess costs the line violation price.

The published offer steps may not be enough to balance supply and demand. The problem allows such an imbalance if
regions still have unpublished steps that could reduce it. An imbalance costs ten times the line violation price, or
less if there are converters. This penalty then sets the component's energy price. The regions see that their
unpublished offer steps would be used at this extreme price, and publish them in the next round.

The prices are the duals of this problem, but they are often not unique. `flowgate_prices` chooses among them.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.component_balance import ComponentBalance
from coordinator.market.errors import InfeasibleError
from coordinator.market.last_mw import FAR, NO_ANCHORS, Room
from coordinator.market.limits import worst_rows
from coordinator.market.linear_program import LinearProgram, Solution
from coordinator.market.offers import MICRO, MarketRules
from topology.arrays import BoolArray, FloatArray, IntArray

_LOG = logging.getLogger(__name__)
POWER_UNIT_W = 1e8
BALANCE_PRICE_FACTOR = 10.0
_CAP_FACTOR = 1.5
"""Behind a converter, a balance may be missed at this multiple of the penalty even without unpublished steps.

The penalty for gas, divided by an efficiency of 0.3, would otherwise exceed the range of prices.
"""
DUAL_NOISE_MICRO = 0.02
"""Shadow prices below this value are solver noise, often with the wrong sign. They count as zero."""
DUAL_NOISE_SHARE = 1e-12
"""Shadow prices below this share of the largest one also count as zero."""
FEW_GATES = 48
_FEW_COLUMNS = 50
_MANY_LINES = 150
LAZY_TOLERANCE_W = 0.25
MISS_W = 4.0
"""The error that the price rule allows. If a row is missed by half of this, the program is solved again."""
_MISPRICED_MICRO = 2**-4
_MISPRICED_SHARE = 2**-34
"""The certificate refuses a price that is off by the first amount, plus this share of the largest price."""
ROOM_W = 1_000
LOSS_ROW = "losses/"
"""The beginning of the names of rows for losses."""
BUS_ROW = "bus/"
"""The beginning of the names of rows that balance a boundary bus, in a program that has angles as columns."""
_BUS_PRICE_FACTOR = 100.0
"""Missing a bus's balance costs this multiple of the line violation price, which is beyond the range of prices."""


def imbalance_price_factor(balance: ComponentBalance) -> float:
    """Return the ratio of two penalties: imbalance price / `MarketRules.firm_micro_per_mwh`.

    Suppose that heat is scarce, and that a heat pump turns 1 W of electricity into 3 W of heat. The imbalance penalty
    then sets the price of heat, and the price of electricity can be three times as high. Such a high price might
    overflow the integers that store prices. `BALANCE_PRICE_FACTOR` is therefore divided by the largest conversion
    ratio.
    """
    return BALANCE_PRICE_FACTOR / max(1.0, float(balance.coefficient.max(initial=1.0)))


class RowCost(NamedTuple):
    """The cost of a flowgate's flow y, as in the message `CostRows`: price * y + curvature * (y - centre_w)**2 / 2."""

    centre_w: int
    price: int
    curvature: int


class RowCosts(NamedTuple):
    """The `RowCost` of several flowgates. `gate` has their places."""

    gate: IntArray
    centre_w: IntArray
    price: IntArray
    curvature: IntArray

    @staticmethod
    def of(first_gate: int, costs: Sequence[RowCost]) -> RowCosts:
        return RowCosts(first_gate + np.arange(len(costs)), *np.array(costs, dtype=np.int64).reshape(-1, 3).T)


NO_COSTS = RowCosts.of(0, ())
CURVATURE_BITS = 32


class FactorsBySite(ABC):
    """A matrix of factors that is not stored whole. Columns of the same `site` are equal."""

    site: IntArray
    __array_ufunc__ = None  # NumPy then leaves `vector @ self` to this class.

    @property
    @abstractmethod
    def line(self) -> IntArray:
        """The line that each row limits."""

    @abstractmethod
    def part(self, rows: IntArray, sites: IntArray) -> FloatArray:
        """Return the factors of some sites on some rows."""

    @abstractmethod
    def accurate_flows(self, by_column: FloatArray) -> FloatArray:
        """Return the product with exactly the entries of `part`. The faster `@` may be off by 2**-41 in each entry."""

    @abstractmethod
    def __matmul__(self, by_column: FloatArray) -> FloatArray: ...

    @abstractmethod
    def __rmatmul__(self, by_row: FloatArray) -> FloatArray: ...


@dataclass(frozen=True)
class FlowgateProgram:
    """The public problem. Quantities in W, prices in micro-units per MWh, factors dimensionless.

    `factors` has shape (gates, columns). `row_names` lists the balance rows, then the flowgates ("gates" for short).
    Unpublished offer steps could raise each component's injection by `unpublished_more_w`, or lower it by
    `unpublished_less_w`. Both are sums over the regions, with each region's part capped at `ROOM_W`.
    """

    price_micro_per_mwh: FloatArray
    lower_w: FloatArray
    upper_w: FloatArray
    balance: ComponentBalance
    factors: FloatArray | sp.csr_matrix | sp.csc_matrix | FactorsBySite
    base_w: FloatArray
    gate_base_w: FloatArray
    gate_min_w: FloatArray
    gate_max_w: FloatArray
    row_names: Sequence[str]
    line_violation_micro_per_mwh: int
    unpublished_more_w: IntArray
    unpublished_less_w: IntArray
    firm_micro_per_mwh: int | None = None
    """As in `MarketRules`. By default, it is the line violation price."""
    rules: MarketRules = field(default_factory=MarketRules)
    """They decide how prices are chosen. The penalties are those above."""
    unpublished_supply_w: IntArray | int = 0
    """What the accepted offers that stay unpublished supply to each component."""
    anchors: IntArray = field(default_factory=NO_ANCHORS.copy)
    """The columns of steps without width."""
    costs: RowCosts = NO_COSTS
    """The flowgates that have a cost instead of limits. With these, the program is quadratic (see `row_costs`)."""
    seed: bytes = b""
    """Only rules that draw their prices use this."""
    step_count: int = 0
    """How many steps the market has, if some stay unpublished."""
    row_weights: FloatArray | float = 1.0
    """As in `Limits.row_weights`, for the balances and then the gates."""

    @property
    def component_count(self) -> int:
        """Number of balance rows."""
        return self.balance.components


class DispatchPrices(NamedTuple):
    """The prices before the pricing run. They belong to the exact bounds, so they show which further offers pay."""

    energy_price: FloatArray
    shadow_price: FloatArray


@dataclass(frozen=True)
class Optimum:
    """The optimal quantities (W), the prices (micro-units per MWh), and the signed violations of elastic rows (W).

    `energy_price` is per component. `shadow_price` is per gate, positive at the lower limit and negative at the upper
    one. Both prices follow the price rule, and `moves` prove that.
    """

    quantity_w: FloatArray
    energy_price: FloatArray
    shadow_price: FloatArray
    imbalance_w: FloatArray
    violation_w: FloatArray
    moves: tuple[FloatArray, ...] = ()
    leftover_w: FloatArray | float = 0.0
    """The surplus that each component keeps without a price (see `leftovers`)."""
    dispatch_prices: DispatchPrices | None = None
    """They are given only if a bound counts as reached, but its rest is worth using."""


@dataclass(frozen=True)
class LazySolution:
    """One solution of the lazy program, with entries for all gates. Prices are in micro-units per MWh."""

    quantity_w: FloatArray
    energy_price: FloatArray
    shadow_price: FloatArray
    imbalance_w: FloatArray
    violation_w: FloatArray


class LazyProgram:
    """The program, with flowgates and columns added to the solver only when they are needed.

    Each row has two slack columns, one for each direction. They let a solution violate the row, at a penalty.
    """

    def __init__(self, program: FlowgateProgram, likely: BoolArray | None, first: IntArray | None) -> None:
        self._program, self._balances = program, program.balance.matrix_with_slacks()
        self._columns = own = np.arange(program.balance.columns) if first is None else first
        self._places = np.arange(len(own))
        """The solver's number for each of the program's `_columns`."""
        gates, components = len(program.gate_base_w), program.component_count
        self._rows = np.arange(gates) if likely is None or gates <= FEW_GATES else np.flatnonzero(likely)
        self.balance_easing_w: FloatArray = np.zeros(components)
        firm_price = (program.firm_micro_per_mwh or program.line_violation_micro_per_mwh) / MICRO
        self._is_callable = np.concatenate([program.unpublished_more_w, program.unpublished_less_w]) > 0
        self._is_capped = np.tile(program.balance.rounding_w > 0, 2) & ~self._is_callable & program.rules.has_grain
        penalty = firm_price * imbalance_price_factor(program.balance) * np.where(self._is_capped, _CAP_FACTOR, 1)
        lower, upper = self._balance_bounds(np.zeros(components + gates))
        self._model = LinearProgram(
            cost=np.concatenate([program.price_micro_per_mwh[own] / MICRO, penalty]),
            matrix=self._balances
            if first is None
            else self._balances[:, np.append(own, np.arange(-2 * components, 0))],
            row_lower=lower,
            row_upper=upper,
            column_lower=np.concatenate([program.lower_w[own] / POWER_UNIT_W, np.zeros(2 * components)]),
            column_upper=np.concatenate([program.upper_w[own] / POWER_UNIT_W, self._slack_upper()]),
            presolve=False,
        )
        if len(own) < program.balance.columns:
            self._model.expect_new_columns()
        if isinstance(program.factors, FactorsBySite):
            self._pools = self._model.pool_columns(program.factors.site)
            if program.factors.line.max(initial=0) >= _MANY_LINES:
                self._model.expect_tiny_factors()
        self._blocks = [(len(own), components)]
        """The first column and the number of rows of each block of slack columns."""
        self._append(self._rows, np.zeros(components + gates))

    def change_bounds(self, program: FlowgateProgram) -> None:
        """Continue from the last optimum with a program that differs only in its bounds and right-hand sides."""
        self._program, own = program, self._columns
        self._model.set_column_bounds(
            self._places, program.lower_w[own] / POWER_UNIT_W, program.upper_w[own] / POWER_UNIT_W
        )

    def solve_moves(self, room: Room) -> LazySolution:
        """Continue from the last optimum, and find the cheapest moves within these bounds."""
        of_balances, of_gates = np.split(room.rows, [self._program.component_count], axis=1)
        least, most = of_balances.clip(-2 * FAR, 2 * FAR)
        self.balance_easing_w = (most - least) / 2
        moves = replace(
            self._program,
            lower_w=room.columns[0],
            upper_w=room.columns[1],
            base_w=-(least + most) / 2,
            gate_base_w=np.zeros(of_gates.shape[1]),
            gate_min_w=of_gates[0],
            gate_max_w=of_gates[1],
        )
        self.change_bounds(moves)
        return self.solve_or_relax(np.zeros(room.rows.shape[1]))

    def _slack_upper(self) -> FloatArray:
        """Return the upper bounds of the balance slacks: first those that add injection, then those that absorb it."""
        return np.where(self._is_callable | self._is_capped, np.inf, 0.0)

    def _balance_bounds(self, shift: FloatArray) -> tuple[FloatArray, FloatArray]:
        right_hand_side = (shift[: self._program.component_count] - self._program.base_w) / POWER_UNIT_W
        easing = self.balance_easing_w / POWER_UNIT_W
        return right_hand_side - easing, right_hand_side + easing

    def _gate_bounds(self, gates: IntArray, shift: FloatArray) -> tuple[FloatArray, FloatArray]:
        program = self._program
        wider, base = np.abs(shift[program.component_count + gates]), program.gate_base_w[gates]
        return (program.gate_min_w[gates] - wider - base) / POWER_UNIT_W, (
            program.gate_max_w[gates] + wider - base
        ) / POWER_UNIT_W

    def _row_bounds(self, shift: FloatArray) -> FloatArray:
        """Return the lower and the upper bounds of all rows that the solver has."""
        return np.hstack([self._balance_bounds(shift), self._gate_bounds(self._rows, shift)])

    def _append(self, gates: IntArray, shift: FloatArray) -> None:
        lower, upper = self._gate_bounds(gates, shift)
        names = self._program.row_names[self._program.component_count :]
        line_price = self._program.line_violation_micro_per_mwh / MICRO
        penalty = line_price * np.where([names[gate].startswith(BUS_ROW) for gate in gates], _BUS_PRICE_FACTOR, 1)
        factors, width = self._program.factors, self._model.column_count
        rows: FloatArray | sp.csr_matrix
        places = None
        if isinstance(factors, FactorsBySite):
            places, sites = self._pools
            rows = factors.part(gates, sites)
        elif isinstance(factors, np.ndarray) and np.array_equal(self._columns, np.arange(factors.shape[1])):
            rows = factors[gates]
        else:
            own = self._part(gates, self._columns)
            rows = sp.csr_matrix((own.data, self._places[own.indices], own.indptr), (len(gates), width))
        self._model.add_elastic_rows(rows, lower, upper, penalty, places)
        self._blocks.append((width, len(gates)))

    def _part(self, gates: IntArray, columns: IntArray) -> sp.csr_matrix:
        """Return some of the factors. The first selection follows the order in which the matrix is stored."""
        factors = self._program.factors
        assert not isinstance(factors, FactorsBySite), "a program with pools begins with all columns"
        if isinstance(factors, sp.csc_matrix):
            return sp.csr_matrix(factors[:, columns][gates])
        return sp.csr_matrix(factors[gates])[:, columns]

    def gain_micro(self, solved: LazySolution) -> FloatArray:
        """Return by how much the LMP of each column is above its price."""
        program = self._program
        worth = (solved.energy_price @ self._balances)[
            : program.balance.columns
        ] + solved.shadow_price @ program.factors
        return np.asarray(worth - program.price_micro_per_mwh)

    def _is_mispriced(self, solved: LazySolution) -> bool:
        """Return whether a column in the solver would gain by moving at these prices."""
        gain = self.gain_micro(solved)
        room_w = np.abs(np.where(gain > 0, self._program.upper_w, self._program.lower_w) - solved.quantity_w)
        largest = np.abs(np.append(solved.energy_price, solved.shadow_price)).max(initial=0)
        is_wrong = (np.abs(gain) > _MISPRICED_MICRO + _MISPRICED_SHARE * largest) & (room_w > MISS_W)
        return bool(is_wrong[self._columns].any())

    def _add_useful_columns(self, solved: LazySolution) -> bool:
        """Add the missing columns that would lower the cost most at these prices. Return False if none would."""
        program, count = self._program, self._program.balance.columns
        if len(self._columns) == count:
            return False
        gain = self.gain_micro(solved) * np.where(program.upper_w > 0, 1, -1)
        gain[self._columns] = 0
        useful = np.flatnonzero(gain > DUAL_NOISE_MICRO)
        if not useful.size:
            return False
        new = useful[np.argsort(-gain[useful], kind="stable")[: max(_FEW_COLUMNS, len(self._columns) // 4)]]
        self._places = np.append(self._places, self._model.column_count + np.arange(len(new)))
        self._columns = np.append(self._columns, new)
        matrix = sp.vstack([self._balances[:, new], self._part(self._rows, new)])
        bounds = program.lower_w[new] / POWER_UNIT_W, program.upper_w[new] / POWER_UNIT_W
        self._model.add_columns(program.price_micro_per_mwh[new] / MICRO, sp.csc_matrix(matrix), *bounds)
        return True

    def solve_or_relax(self, shift: FloatArray) -> LazySolution:
        """Return the result of `solve`.

        If the program is infeasible, allow imbalances everywhere. The result then shows which components are at fault.
        """
        try:
            return self.solve(shift)
        except InfeasibleError:
            upper = self._slack_upper()
            self._bound_slacks(np.full_like(upper, np.inf))
            partial = self.solve(shift)
            self._bound_slacks(upper)
            return partial

    def _bound_slacks(self, upper: FloatArray) -> None:
        self._model.set_column_upper(self._blocks[0][0], upper)

    def unable_to_balance(self, imbalance_w: FloatArray) -> BoolArray:
        """Return True for each component whose imbalance would remain even if all offer steps were published."""
        program = self._program
        too_little = (imbalance_w < -LAZY_TOLERANCE_W) & (program.unpublished_more_w == 0)
        too_much = (imbalance_w > LAZY_TOLERANCE_W) & (program.unpublished_less_w == 0)
        return np.asarray(too_little | too_much)

    def solve(self, shift: FloatArray) -> LazySolution:
        """Solve with the right-hand sides displaced by `shift` (W). `shift` lists the balances, then the gates."""
        self._model.set_row_bounds(*self._row_bounds(shift))
        while True:
            solution, quantity_w, flow_w = self._solve_accurately(shift)
            solved, new = self._with_all_gates(solution, quantity_w), self._violated(flow_w, shift)
            if not (self._add_useful_columns(solved) or new.size):
                return solved
            if new.size:
                self._append(new, shift)
                self._rows = np.concatenate([self._rows, new])

    def _solve_accurately(self, shift: FloatArray) -> tuple[Solution, FloatArray, FloatArray]:
        """Return an optimum that satisfies its rows, with its quantities and gate flows (W).

        HiGHS can report a solution as feasible although it violates a row. The solver applies its tolerances to a
        rescaled copy of the problem, and loses accuracy when rows are added between solves. A solution is therefore
        checked against the program itself, and recomputed more accurately if it violates a row. The same holds for its
        prices: HiGHS takes a narrow step for a fixed one, and does not check whether the prices fit it.
        """
        model = self._model
        for solve in (model.solve, model.solve_unscaled, model.solve_from_scratch, model.solve_strictly):
            solution = solve()
            quantity_w = np.zeros(self._program.balance.columns)
            quantity_w[self._columns] = solution.columns[self._places] * POWER_UNIT_W
            flow_w = self._program.factors @ quantity_w
            missed_w = self._missed_w(solution, quantity_w, flow_w, shift)
            if missed_w > MISS_W / 2:
                _LOG.debug(
                    "HiGHS (%s) missed a row by %.0f W (%d flowgates)", solve.__name__, missed_w, len(self._rows)
                )
                if solve == model.solve_from_scratch:
                    break  # The last attempt is only for prices that the certificate would refuse.
            elif not self._is_mispriced(self._with_all_gates(solution, quantity_w)):
                break
        return solution, quantity_w, flow_w

    def _missed_w(self, solution: Solution, quantity_w: FloatArray, flow_w: FloatArray, shift: FloatArray) -> float:
        """Return the solver's largest error in any constraint, in W. Using a slack column is not an error.

        A row with a price must be at its limit.
        """
        lower_w, upper_w = self._row_bounds(shift) * POWER_UNIT_W
        activity = np.append(self._program.balance.sums(quantity_w), flow_w[self._rows]) - self._stretch(solution)
        excess_w = np.maximum(lower_w - activity, activity - upper_w)
        is_priced = np.abs(solution.duals) * MICRO > DUAL_NOISE_MICRO
        return float(np.where(is_priced, np.abs(excess_w), excess_w).max(initial=0.0))

    def _violated(self, flow_w: FloatArray, shift: FloatArray) -> IntArray:
        """Return the flowgates that are overloaded but have not been added to the solver yet."""
        gates = np.delete(np.arange(len(flow_w)), self._rows)
        lower, upper = self._gate_bounds(gates, shift)
        excess = np.maximum(flow_w[gates] - upper * POWER_UNIT_W, lower * POWER_UNIT_W - flow_w[gates])
        is_violated = excess > LAZY_TOLERANCE_W
        gates = gates[is_violated]
        if isinstance(factors := self._program.factors, FactorsBySite):
            return gates[worst_rows(excess[is_violated], factors.line[gates], len(self._rows))]
        return gates

    def _with_all_gates(self, solution: Solution, quantity_w: FloatArray) -> LazySolution:
        program = self._program
        components, gates = program.component_count, len(program.gate_base_w)
        stretch = self._stretch(solution)
        shadow_price, violation_w = np.zeros(gates), np.zeros(gates)
        shadow_price[self._rows] = solution.duals[components:] * MICRO
        violation_w[self._rows] = stretch[components:]
        return LazySolution(
            quantity_w, solution.duals[:components] * MICRO, shadow_price, stretch[:components], violation_w
        )

    def _stretch(self, solution: Solution) -> FloatArray:
        """Return each component's imbalance and each flowgate's overload in W, as the slack columns show them.

        Each block of slack columns has the upward slacks first, then the downward slacks.
        """
        parts = []
        for first, size in self._blocks:
            up, down = solution.columns[first : first + size], solution.columns[first + size : first + 2 * size]
            parts.append((down - up) * POWER_UNIT_W)
        return np.concatenate(parts)


def denoised(shadow_price: FloatArray, ceiling: float) -> FloatArray:
    """Set tiny shadow prices to zero, and cap the others at the line violation price."""
    size = np.abs(shadow_price)
    noise = max(DUAL_NOISE_MICRO, DUAL_NOISE_SHARE * float(size.max(initial=0.0)))
    return np.clip(np.where(size < noise, 0.0, shadow_price), -ceiling, ceiling)
