"""How markets chose prices before protocol version 7. Today's rule is `last_mw`.

Only `audit` and `report` need this. They solve an old round, or the market of a region that cleared alone, again.

The problem is solved again with each right-hand side shifted ("displaced") by less than half a watt. The solver cannot
resolve such amounts beside gigawatts, so it magnifies the surroundings of the optimum.

In version 6, each limit widens, and each balance has a direction:

    LESS    An offer at its own buses can go down. Demand falls.
    MORE    No offer can go down, but one can go up. Demand rises.
    EITHER  Otherwise, the balance may be missed either way at no cost.

Earlier versions draw the displacements from a hash (`displacements_w`). These widen each limit, and change
the demand in a balance row, say by +20. If the supply cannot rise, -20 is used instead. If the supply cannot fall
either, the demand stays as it is. `balance_sign` records this choice.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from coordinator.market.component_balance import ComponentBalance
from coordinator.market.flowgate_program import (
    BUS_ROW,
    LAZY_TOLERANCE_W,
    LOSS_ROW,
    POWER_UNIT_W,
    ROOM_W,
    FactorsBySite,
    FlowgateProgram,
    LazyProgram,
    LazySolution,
    Optimum,
    denoised,
)
from coordinator.market.last_mw import Room, SolvedMarket
from coordinator.market.linear_program import LinearProgram, ProgramArrays
from coordinator.market.offers import MICRO, MarketRules
from topology.arrays import BoolArray, FloatArray, IntArray

MAGNIFICATION = 256
LESS = -1
MORE = 1
EITHER = 0
LEAST_ROOM_W = 8
"""Offers that can move by less than this decide no direction, because rounding may use up their room."""
BALANCE_EASING = 16
"""Easings are in magnified watts: 256 of them are 1 W."""
_LIMIT_EASING = 4 * BALANCE_EASING
"""A limit must have room for the flows of eased balances. Otherwise the reference bus would decide the prices."""
_STEP = 0.5
"""The solver tells two easings apart if they differ by this much."""
_SPREAD = 0.75
"""Easings of the same kind differ by less than this share, which keeps them all below half a watt."""
DISPLACEMENT_MIN_W = 16
DISPLACEMENT_MAX_W = 63
GATE_EXTRA_W = 48
FAR_W = 1 << 40
"""Before it is magnified, a bound that is farther from the optimum moves to this distance. Nothing overflows then."""
_NEGLIGIBLE_GAP_MICRO_PER_H = 100.0


@dataclass(frozen=True, kw_only=True)
class WitnessedOptimum(Optimum):
    """An optimum with the proof of its prices: the quantities of the displaced problem, and each balance's sign."""

    witness_w: FloatArray
    balance_sign: IntArray


def magnification(rules: MarketRules) -> int:
    """Return the number of magnified watts in a watt. Versions 1 and 2 displace by whole watts."""
    return MAGNIFICATION if rules.is_exact else 1


def optimum_before_v7(program: FlowgateProgram, model: LazyProgram, plain: LazySolution) -> WitnessedOptimum:
    """Return the quantities of the solved program, with the prices of the displaced one."""
    balances = program.component_count
    short = np.sign(-plain.imbalance_w) * (np.abs(plain.imbalance_w) > LAZY_TOLERANCE_W)
    times, origin_w, seen = magnification(program.rules), np.zeros_like(plain.quantity_w), program
    if times > 1:
        origin_w = np.rint(plain.quantity_w)
        model.change_bounds(seen := _magnified(program, origin_w))
    if program.rules.prices_last_mw:
        easing_w = easings_w(program.row_names, program.gate_max_w - program.gate_min_w)
        sign = _room_at(program, plain.quantity_w).directions(program.rules, program.row_names)
        displaced = _solve_eased(model, easing_w, sign, short)
    else:
        shift = displacements_w(program.seed, program.row_names, balances).astype(np.float64)
        sign = _balance_sign(seen, times * (plain.quantity_w - origin_w), shift[:balances])
        displaced, sign = _solve_displaced(seen, model, shift, sign, short)
    witness_w, quantity_w, violation_w = origin_w + displaced.quantity_w / times, plain.quantity_w, plain.violation_w
    displaced = replace(displaced, shadow_price=denoised(displaced.shadow_price, program.line_violation_micro_per_mwh))
    if times > 1 and not short.any() and _gap_micro_per_h(program, plain, displaced) > _NEGLIGIBLE_GAP_MICRO_PER_H:
        # A fraction of a watt has changed the prices. The displaced dispatch fits them, and is as good once rounded.
        quantity_w, violation_w = witness_w, displaced.violation_w / times
    unpublished = (program.unpublished_more_w > 0) | (program.unpublished_less_w > 0)
    empty = program.balance.empty & (short == 0) & ~unpublished
    return WitnessedOptimum(
        quantity_w=quantity_w,
        witness_w=witness_w,
        energy_price=np.where(empty, 0.0, displaced.energy_price),
        shadow_price=displaced.shadow_price,
        imbalance_w=plain.imbalance_w,
        violation_w=violation_w,
        balance_sign=sign,
    )


def easings(balances: int, range_w: FloatArray | IntArray, names: Sequence[str] = ()) -> FloatArray:
    """Return the easing of each balance, and then of each limit. `range_w` is the distance between a limit's bounds.

    Two full lines in a row could share a shadow price in any way. The wider line is eased more, so the narrower line
    gets the shadow price, and the congestion rent is the least. Between equal lines, their `names` decide.
    """
    checksums = [zlib.crc32(name.encode()) for name in names] or [0] * len(range_w)
    of_limits = np.empty(len(range_w))
    of_limits[np.lexsort((np.array(checksums), range_w))] = _rising(_LIMIT_EASING, len(range_w))
    return np.append(_rising(BALANCE_EASING, balances), of_limits)


def directions(more_w: FloatArray, less_w: FloatArray, is_linked: BoolArray, least_w: int = LEAST_ROOM_W) -> IntArray:
    """Return the direction of each balance, given how far the offers at its own buses can go up and down.

    If a balance `is_linked` to others by links or converters, its last MW may come from their offers.
    """
    can_fall = less_w >= least_w
    has_supplier = is_linked & can_fall[is_linked].any()
    return np.where(can_fall, LESS, np.where((more_w >= least_w) & ~has_supplier, MORE, EITHER))


def _rising(least: int, count: int) -> FloatArray:
    step = min(_STEP, _SPREAD * least / max(count, 1))
    return least + step * np.arange(count, dtype=np.float64)


def easings_w(row_names: Sequence[str], range_w: FloatArray | IntArray) -> FloatArray:
    """Return each row's easing in magnified W, given the range of each flowgate. Rows for losses and buses get none."""
    balances = len(row_names) - len(range_w)
    names = row_names[balances:]
    limits = np.flatnonzero([not name.startswith((LOSS_ROW, BUS_ROW)) for name in names])
    eased = np.append(np.arange(balances), balances + limits)
    easing_w = np.zeros(len(row_names))
    easing_w[eased] = easings(balances, range_w[limits], [names[gate] for gate in limits.tolist()])
    return easing_w


class PublishedRoom(NamedTuple):
    """How far each column of a public problem, and the unpublished steps of each component, can go up and down."""

    balance: ComponentBalance
    price_micro_per_mwh: FloatArray | IntArray
    up_w: FloatArray
    down_w: FloatArray
    unpublished_more_w: IntArray
    unpublished_less_w: IntArray

    def directions(self, rules: MarketRules, row_names: Sequence[str], least_w: int = LEAST_ROOM_W) -> IntArray:
        """Return the direction of each balance. Unpublished steps count as offers, until a price calls for them."""
        is_offer = rules.are_offers(self.price_micro_per_mwh)
        if any(name.startswith(LOSS_ROW) for name in row_names):
            # The columns for losses look like steps at the price 0.
            is_offer &= self.price_micro_per_mwh != 0
        more_w, less_w = self.balance.own_room(self.up_w, self.down_w, is_offer)
        return directions(
            more_w + self.unpublished_more_w, less_w + self.unpublished_less_w, self.balance.linked, least_w
        )


def displacements_w(seed: bytes, row_names: Sequence[str], balances: int) -> IntArray:
    """Return each row's drawn displacement in magnified W. A balance moves by 16 to 63; a limit widens by 64 to 111.

    Displacing a balance can send up to 63 more over a line that is already full. Limits widen by more than that, to
    make room for this flow. The rows for losses and buses are equations, and stay as they are.
    """
    balance = [_displacement_w(seed, name) for name in row_names[:balances]]
    gates = [
        0 if name.startswith((LOSS_ROW, BUS_ROW)) else abs(_displacement_w(seed, name)) + GATE_EXTRA_W
        for name in row_names[balances:]
    ]
    return np.array(balance + gates, dtype=np.int64)


def _displacement_w(seed: bytes, row: str) -> int:
    """Return 16 to 63 W with either sign, derived by SHA-256."""
    digest = hashlib.sha256(b"gridaccord price rule\0" + seed + b"\0" + row.encode()).digest()
    size = DISPLACEMENT_MIN_W + digest[0] % (DISPLACEMENT_MAX_W - DISPLACEMENT_MIN_W + 1)
    return size if digest[1] % 2 else -size


def _room_at(program: FlowgateProgram, quantity_w: FloatArray) -> PublishedRoom:
    return PublishedRoom(
        program.balance,
        program.price_micro_per_mwh,
        program.upper_w - quantity_w,
        quantity_w - program.lower_w,
        program.unpublished_more_w,
        program.unpublished_less_w,
    )


def _magnified(program: FlowgateProgram, origin_w: FloatArray) -> FlowgateProgram:
    """Return the program whose columns are the changes from `origin_w`, times the magnification."""
    times = magnification(program.rules)
    factors = program.factors
    # Magnified, an error of 0.02 W would break the price rule.
    caused_w = factors.accurate_flows(origin_w) if isinstance(factors, FactorsBySite) else factors @ origin_w
    flow_w = program.gate_base_w + caused_w

    def seen(distance_w: FloatArray) -> FloatArray:
        return times * np.where(np.isinf(distance_w), distance_w, distance_w.clip(-FAR_W, FAR_W))

    return replace(
        program,
        lower_w=seen(program.lower_w - origin_w),
        upper_w=seen(program.upper_w - origin_w),
        base_w=seen(program.base_w + program.balance.sums(origin_w)),
        gate_base_w=np.zeros_like(flow_w),
        gate_min_w=seen(program.gate_min_w - flow_w),
        gate_max_w=seen(program.gate_max_w - flow_w),
        unpublished_more_w=times * program.unpublished_more_w,
        unpublished_less_w=times * program.unpublished_less_w,
    )


def _gap_micro_per_h(program: FlowgateProgram, plain: LazySolution, displaced: LazySolution) -> float:
    """Return by how much the plain solution misses the optimality conditions at the displaced prices."""
    quantity_w, mu, times = plain.quantity_w, displaced.shadow_price, magnification(program.rules)
    move_w = quantity_w - np.rint(quantity_w) - displaced.quantity_w / times
    limit_w = np.where(mu > 0, program.gate_min_w, program.gate_max_w)
    slack_w = np.where(mu != 0, program.gate_base_w + program.factors @ quantity_w - limit_w, 0.0)
    worth = displaced.energy_price @ program.balance.sums(move_w) + mu @ (program.factors @ move_w)
    penalty = program.line_violation_micro_per_mwh * np.abs(plain.violation_w).sum()
    return float(program.price_micro_per_mwh @ move_w - worth + mu @ slack_w + penalty) / MICRO


def _solve_eased(model: LazyProgram, easing_w: FloatArray, direction: IntArray, short: FloatArray) -> LazySolution:
    """Return the optimum of the eased problem. `short` is as in `_solve_displaced`."""
    of_balances_w, of_gates_w = np.split(easing_w, [len(short)])
    model.balance_easing_w = of_balances_w * (direction == EITHER)
    # An imbalance must keep its price, so it grows by more than the easings can cover.
    more_demand_w = direction * of_balances_w + short * (DISPLACEMENT_MAX_W + of_balances_w.sum())
    return model.solve_or_relax(np.append(more_demand_w, of_gates_w))


def _solve_displaced(
    program: FlowgateProgram, model: LazyProgram, shift: FloatArray, sign: IntArray, short: FloatArray
) -> tuple[LazySolution, IntArray]:
    """Return the optimum of the displaced problem, and the sign of each component's displacement.

    If a displacement keeps a component from balancing, the displacement is reversed. If that fails too, the
    displacement is dropped. Components that are joined by links or converters depend on each other, so their signs
    change together.

    `short` marks components that do not balance even without a displacement: 1 for too little power, -1 for too much.
    These components are always displaced in the direction that makes their imbalance larger.
    """
    linked = program.balance.linked
    while True:
        moved = shift.copy()
        moved[: len(sign)] = np.where(short == 0, shift[: len(sign)] * sign, short * DISPLACEMENT_MAX_W)
        displaced = model.solve_or_relax(moved)
        stuck = model.unable_to_balance(displaced.imbalance_w) & (short == 0) & (sign != 0)
        if not stuck.any():
            return displaced, sign
        if (stuck & linked).any():
            stuck = stuck | (linked & (sign != 0))
        sign = np.where(stuck, np.where(sign == 1, -1, 0), sign)


def _balance_sign(program: FlowgateProgram, quantity_w: FloatArray, shift: FloatArray) -> IntArray:
    """Return the sign by which each component's displacement is multiplied.

    A displacement changes the component's demand a little. The sign is 1 if the supply can follow this change. It is -1
    if the supply can move only in the opposite direction, and 0 if it can move in neither.
    """
    more, less = program.balance.room(quantity_w, program.lower_w, program.upper_w)
    more, less = more + program.unpublished_more_w, less + program.unpublished_less_w
    wanted, other = np.where(shift > 0, more, less), np.where(shift > 0, less, more)
    return np.where(wanted >= ROOM_W, 1, np.where(other >= ROOM_W, -1, 0))


def bound_shifts(easing: FloatArray, direction: IntArray) -> FloatArray:
    """Return how far the lower and the upper bound of each row move. The first rows are balances with a `direction`."""
    sign = np.pad(direction, (0, len(easing) - len(direction)), constant_values=EITHER)
    return np.array([np.where(sign == MORE, easing, -easing), np.where(sign == LESS, -easing, easing)])


def duals_alone_v6(
    program: LinearProgram, market: SolvedMarket, balance: ComponentBalance, arrays: ProgramArrays
) -> FloatArray:
    """Return the duals of a region that clears alone in version 6. Steps and links are the market's last columns."""
    own = slice(len(market.is_offer) - balance.columns, len(market.is_offer))
    accepted_w = market.accepted_w[own]
    room_w = balance.own_room(arrays.column_upper[own] * POWER_UNIT_W - accepted_w, accepted_w, market.is_offer[own])
    range_w = (arrays.row_upper - arrays.row_lower) * POWER_UNIT_W
    easing_w = easings(len(market.balances), range_w[market.limits])
    shifts_w = np.zeros((2, len(range_w)))
    shifts_w[:, np.append(market.balances, market.limits)] = bound_shifts(easing_w, directions(*room_w, balance.linked))
    with program.seen_from_optimum() as room:
        eased = Room(MAGNIFICATION * room.columns, MAGNIFICATION * room.rows + shifts_w / POWER_UNIT_W)
        return program.solve_within(eased).duals
