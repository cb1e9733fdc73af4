"""Checks that announced prices follow the price rule, from public data and without a solver.

The rule (`last_mw`) eases the rows of the problem several times. As proof, the announcing node states the cheapest
moves for each easing. A validator runs the same rule, and takes these moves in place of a solver's. Each must be
optimal at the announced prices. The easings follow from public data, so the announcing node cannot choose the prices.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from coordinator.market.certificate import price_tolerance
from coordinator.market.coupling.proof_before_v7 import (
    check_final_prices_before_v7,
    check_round_prices_before_v7,
    witness_fine,
)
from coordinator.market.coupling.round_problem import ExactProblem, accepted_w
from coordinator.market.coupling.wire import HUB, expect, from_fine, integers, scattered, to_fine
from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import FINE_BITS, PRICE_BITS
from coordinator.market.flowgate_prices import Dispatched, dispatched
from coordinator.market.flowgate_program import imbalance_price_factor
from coordinator.market.last_mw import EASING, MOVE_TOLERANCE, Moves, Room, choose_prices
from coordinator.market.limits import refuse_first
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import FloatArray, IntArray

_CHECK = "price rule"
_EARLIER_MOVES_BITS = 10
"""The prices come from the last solve. The moves of earlier solves fit them with so many bits less."""


def check_price_rule(problem: ExactProblem, result: pb.IntervalResult) -> bool:
    """Raise CertificateError unless the prices of a balanced result follow the price rule.

    Return True if these prices are provably unique, and False if other prices might follow the rule too.
    """
    if not problem.rules.has_grain:
        return check_final_prices_before_v7(problem, result)
    return _check_moves(problem, result)


def check_round_prices(problem: ExactProblem, result: pb.IntervalResult, margin_fine: int) -> None:
    """Check the prices of any round. A component may be out of balance if its price is the penalty for that.

    The tolerance of a witness from before version 7 is smaller by `margin_fine`. Raises CertificateError.
    """
    if problem.rules.has_grain:
        _check_moves(problem, result)
    else:
        check_round_prices_before_v7(problem, result, margin_fine)


def rounded_dispatch(problem: ExactProblem, whole_w: IntArray, imbalance_w: IntArray) -> Dispatched:
    """Describe announced quantities for the price rule. All flows are summed in integers."""
    balance = problem.balance
    factors = problem.site_factors

    def measured(move: FloatArray) -> Moves:
        fine = to_fine(move)
        return from_fine(fine), from_fine(np.append(balance.exact_sums(fine), factors.exact_flows(fine)))

    flow_w = from_fine(factors.exact_flows(whole_w << FINE_BITS) + problem.loading_fine)
    found = dispatched(problem.in_floats(), whole_w.astype(np.float64), imbalance_w.astype(np.float64), flow_w)
    # Steps share their power if they have one price and one balance. Converters and links stand alone.
    place = balance.components + np.arange(balance.columns)
    place[balance.column] = np.where(balance.joins[balance.column], place[balance.column], balance.row)
    price_rank = np.unique(problem.price_micro_per_mwh, return_inverse=True)[1]
    market = replace(
        found.market,
        shared_step=np.unique(place * balance.columns + price_rank, return_inverse=True)[1],
        rounded_columns=int(found.room_w.columns.all(axis=0).sum()),
    )
    return found._replace(market=market, measured=measured)


def _check_moves(problem: ExactProblem, result: pb.IntervalResult) -> bool:
    """Check that the moves of each easing are optimal at the announced prices. Return whether no others would fit."""
    energy = integers(result.energy_price)
    shadow = scattered(len(problem.gate_min_w), result.priced_flowgate, result.shadow_price, HUB, "shadow prices")
    # A column's reduced cost is its price minus its LMP.
    worth = problem.balance.worth(energy) + problem.site_factors.exact_prices(shadow)
    reduced = (problem.price_micro_per_mwh << PRICE_BITS) - worth
    row_price = np.append(energy, shadow)
    # The price of a row with a cost belongs to its flow, and not to a limit. The columns have it in their LMPs.
    row_price[len(energy) + problem.costs.gate] = 0
    easings = _stated_easings(problem, result)
    for number, (room, moves) in enumerate(easings, 1):
        tolerance = price_tolerance(row_price) << (_EARLIER_MOVES_BITS if number < len(easings) else 0)
        _check_rows(problem, room.rows - moves[1], row_price, tolerance)
        _check_columns(room.columns - moves[0], reduced, tolerance)
    inside = (np.abs(room.columns - moves[0]) > MOVE_TOLERANCE).all(axis=0).sum()
    return bool(inside == len(energy) + np.count_nonzero(shadow))


def _stated_easings(problem: ExactProblem, result: pb.IntervalResult) -> list[tuple[Room, Moves]]:
    """Return the bounds of each easing of the rule, with the moves that the result states for it."""
    whole_w = accepted_w(problem, result)
    if any(result.balance_sign) or (witness_fine(problem, result) != whole_w << FINE_BITS).any():
        raise CertificateError(_CHECK, "the result", "it has the witness of an earlier rule")
    dispatch = rounded_dispatch(problem, whole_w, integers(result.imbalance_w))
    easings: list[tuple[Room, Moves]] = []

    def stated(room: Room) -> Moves:
        if len(easings) == len(result.moves):
            raise CertificateError(_CHECK, "the result", "it lacks the moves of an easing")
        message = result.moves[len(easings)]
        move = from_fine(scattered(len(whole_w), message.column, message.move_fine, HUB, "moves"))
        expect(np.flatnonzero(move).tolist() == [*message.column], HUB, "the moves are not in canonical form")
        refuse_first(_CHECK, move != move.clip(*room.columns), _step_name, "its move is out of range")
        easings.append((room, dispatch.measured(move)))
        return easings[-1][1]

    choose_prices(dispatch.market, dispatch.room_w, stated)
    expect(len(easings) == len(result.moves), HUB, "the result has more moves than the price rule has easings")
    return easings


def _check_rows(problem: ExactProblem, left: FloatArray, price: IntArray, tolerance: int) -> None:
    """Check that a row has a price only at a bound, and is beyond a bound only at its penalty.

    `left` is the room that the moves leave to both bounds. A price is positive at the lower bound.
    """
    firm = problem.rules.firm_micro_per_mwh
    penalty = np.full(len(price), problem.rules.line_violation_micro_per_mwh << PRICE_BITS)
    is_gate = np.arange(len(price)) >= len(problem.base_w)
    penalty[~is_gate] = round(firm * imbalance_price_factor(problem.balance)) << PRICE_BITS
    name = problem.row_names.__getitem__
    is_excessive = is_gate & (np.abs(price) > penalty + tolerance)
    refuse_first(_CHECK, is_excessive, name, "its shadow price exceeds the line violation price")
    # The solver's penalty is not rounded to whole micro-units.
    least_penalty = penalty - tolerance - (1 << PRICE_BITS)
    for excess, own_price in ((left[0], price), (-left[1], -price)):
        refuse_first(_CHECK, (excess > MOVE_TOLERANCE) & (own_price < least_penalty), name, "the moves miss its bound")
        is_slack = (excess < -MOVE_TOLERANCE) & (own_price > tolerance)
        refuse_first(_CHECK, is_slack, name, "it has a price, but its limit does not bind")


def _check_columns(left: FloatArray, reduced: IntArray, tolerance: int) -> None:
    """Check that each step dearer than its LMP has moved to its lower bound, and each cheaper step to its upper one."""
    away = np.abs(np.where(reduced > 0, left[0], left[1])) * (np.abs(reduced) > tolerance)
    # Many steps that each use the tolerance must not hide the easing together.
    is_wrong = (away > MOVE_TOLERANCE) | (np.cumsum(away) > EASING / 8)
    refuse_first(_CHECK, is_wrong, _step_name, "its move is not optimal at the announced prices")


def _step_name(column: int) -> str:
    return f"published step {column}"
