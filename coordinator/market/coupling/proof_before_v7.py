"""The proof of prices before protocol version 7. `audit` and `report` check old rounds with it.

The announced prices must be the duals of a displaced problem (see `prices_before_v7`), which are normally unique.

As proof, the node also announces the quantities that solve the displaced problem. These are called the witness.
Together, the witness and the prices must satisfy the optimality conditions of the displaced problem. The prices are
unique if the number of binding constraints equals the number of variables that are not at a bound.

The witness is stated in magnified watts, with the accepted quantities as the centre. Suppose that an offer step has
500 W accepted, and 500.25 W in the displaced problem. With a magnification of 256, its witness is 564.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from coordinator.market.certificate import price_tolerance
from coordinator.market.coupling.round_problem import ExactProblem, accepted_w
from coordinator.market.coupling.wire import HUB, expect, integers, overwritten, scattered, to_fine
from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.flowgate_program import ROOM_W, imbalance_price_factor
from coordinator.market.prices_before_v7 import (
    EITHER,
    FAR_W,
    LEAST_ROOM_W,
    LESS,
    MORE,
    PublishedRoom,
    WitnessedOptimum,
    displacements_w,
    easings_w,
    magnification,
)
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import BoolArray, IntArray

WITNESS_TOLERANCE_FINE = 4 << 10
"""The witness may violate a constraint by 4 magnified W. That cannot hide a displacement, which is at least 16."""


def check_final_prices_before_v7(problem: ExactProblem, result: pb.IntervalResult) -> bool:
    """Raise CertificateError unless the result's prices are duals of the displaced problem.

    Return True if these prices are provably unique, and False if other prices might be optimal too.
    """
    shadow, (problem, witness, missed) = _shadow_price(problem, result), _witnessed(problem, result)
    _raise_if_missed(problem, missed, np.abs(missed) > WITNESS_TOLERANCE_FINE)
    _check_gates(problem, witness, shadow, WITNESS_TOLERANCE_FINE)
    inside = _check_reduced_costs(problem, witness, integers(result.energy_price), shadow, WITNESS_TOLERANCE_FINE)
    binding_balances = np.count_nonzero(_binding_side(result)) if problem.rules.prices_last_mw else len(problem.base_w)
    return inside == int(binding_balances + np.count_nonzero(shadow))


def check_round_prices_before_v7(problem: ExactProblem, result: pb.IntervalResult, margin_fine: int) -> None:
    """Check the prices of any round, including one that does not balance yet. The tolerance is smaller by a margin.

    Supply must equal demand in each connected part of the grid (component), both in the result and in the witness. A
    component is exempt if its energy price has reached the penalty for an imbalance. Raises CertificateError.
    """
    tolerance_fine = WITNESS_TOLERANCE_FINE - margin_fine
    shadow, energy = _shadow_price(problem, result), integers(result.energy_price)
    problem, witness, missed = _witnessed(problem, result)
    firm = problem.rules.firm_micro_per_mwh
    ceiling = round(firm * imbalance_price_factor(problem.balance)) << PRICE_BITS
    called_for = np.abs(energy) >= ceiling - price_tolerance(energy, shadow)
    imbalance = integers(result.imbalance_w)
    excused = called_for & (np.sign(energy) == -np.sign(np.where(imbalance == 0, missed, imbalance)))
    _raise_if_missed(problem, missed, ((np.abs(missed) > tolerance_fine) | (imbalance != 0)) & ~excused)
    _check_gates(problem, witness, shadow, tolerance_fine)
    _check_reduced_costs(problem, witness, energy, shadow, tolerance_fine)


def _witnessed(problem: ExactProblem, result: pb.IntervalResult) -> tuple[ExactProblem, IntArray, IntArray]:
    """Return the magnified problem with its widened limits, the witness, and its surplus in each component.

    Raises CertificateError if the witness is out of bounds, or if a balance has the wrong sign.
    """
    witness = witness_fine(problem, result)
    magnified = _magnified(problem, accepted_w(problem, result))
    _check_bounds(magnified, witness)
    of_balances_w, wider_w = np.split(_displacement_w(problem), [len(problem.base_w)])
    widened = replace(magnified, gate_min_w=magnified.gate_min_w - wider_w, gate_max_w=magnified.gate_max_w + wider_w)
    if problem.rules.prices_last_mw:
        _check_directions(problem, result)
        return widened, witness, _beyond_easing_fine(widened, witness, result, of_balances_w)
    return widened, witness, _missed_fine(widened, witness, _signed_displacement(problem, result, of_balances_w))


def _displacement_w(problem: ExactProblem) -> IntArray:
    """Return the easing of each row in version 6, or its drawn displacement in earlier versions."""
    if problem.rules.prices_last_mw:
        return np.rint(easings_w(problem.row_names, problem.gate_max_w - problem.gate_min_w)).astype(np.int64)
    return displacements_w(problem.seed, problem.row_names, len(problem.base_w))


def _check_directions(problem: ExactProblem, result: pb.IntervalResult) -> None:
    """Check the announced direction of each balance. The hub chose it before rounding, so a few watts may differ."""
    sign = integers(result.balance_sign)
    expect(len(sign) == len(problem.base_w), HUB, "each component needs a balance sign of -1, 0 or 1")
    quantity_w = accepted_w(problem, result).astype(np.float64)
    room = PublishedRoom(
        problem.balance,
        problem.price_micro_per_mwh,
        problem.upper_w - quantity_w,
        quantity_w - problem.lower_w,
        problem.unpublished_more_w,
        problem.unpublished_less_w,
    )
    is_wrong = np.ones(len(sign), dtype=np.bool_)
    for least_w in (LEAST_ROOM_W, 1, 4 * LEAST_ROOM_W):
        is_wrong &= sign != room.directions(problem.rules, problem.row_names, least_w)
        if not is_wrong.any():
            return
    name = problem.row_names[int(is_wrong.argmax())]
    raise CertificateError("price rule", name, "its direction does not follow from the accepted offers")


def _binding_side(result: pb.IntervalResult) -> IntArray:
    """Return the direction in which each balance must use its whole easing. If either is allowed, the price decides."""
    energy = integers(result.energy_price)
    is_priced = np.abs(energy) > price_tolerance(energy, integers(result.shadow_price))
    sign = integers(result.balance_sign)
    return np.where((sign == EITHER) & is_priced, np.where(energy > 0, LESS, MORE), sign)


def _beyond_easing_fine(
    problem: ExactProblem, witness: IntArray, result: pb.IntervalResult, easing_w: IntArray
) -> IntArray:
    """Return how far each component's surplus in the witness is from the surplus that its easing calls for."""
    side = _binding_side(result)
    easing_fine = easing_w << 10
    least_fine = np.where(side == MORE, easing_fine, -easing_fine)
    most_fine = np.where(side == LESS, -easing_fine, easing_fine)
    surplus_fine = _missed_fine(problem, witness, np.zeros_like(easing_fine))
    return np.asarray(surplus_fine - surplus_fine.clip(least_fine, most_fine))


def _shadow_price(problem: ExactProblem, result: pb.IntervalResult) -> IntArray:
    return scattered(len(problem.gate_min_w), result.priced_flowgate, result.shadow_price, HUB, "shadow prices")


def witness_fine(problem: ExactProblem, result: pb.IntervalResult) -> IntArray:
    """Return the witness in 2**-10 W: it equals the accepted quantities, except where the result lists other values."""
    accepted = accepted_w(problem, result)
    parts, first = [], 0
    for size, acceptance in zip(problem.region_sizes, result.acceptances, strict=True):
        taken = accepted[first : first + size] << 10
        signed = np.array(acceptance.witness_fine, dtype=np.uint64).astype(np.int64).tolist()
        parts.append(overwritten(taken, acceptance.moved, signed, HUB, "witness"))
        first += size
    expect(len(result.link_witness_fine) == len(accepted) - first, HUB, "the witness does not cover every link")
    return np.concatenate([*parts, integers(result.link_witness_fine)])


def _signed_displacement(problem: ExactProblem, result: pb.IntervalResult, hashed: IntArray) -> IntArray:
    """Return the displacement of each component's demand: kept, reversed or omitted, as the hub announced.

    A displacement may be impossible: for example, demand cannot rise if all supply is in use. Only then may the result
    reverse or omit the displacement. Raises CertificateError if the change was clearly unnecessary. The check skips
    components for which `_interdependent` returns True.
    """
    rows = len(problem.base_w)
    sign = integers(result.balance_sign)
    valid = len(sign) == rows and bool((np.abs(sign) <= 1).all())
    expect(valid, HUB, "each component needs a balance sign of -1, 0 or 1")
    bounds = problem.lower_w.astype(np.float64), problem.upper_w.astype(np.float64)
    more, less = problem.balance.room(accepted_w(problem, result).astype(np.float64), *bounds)
    more, less = more + problem.unpublished_more_w, less + problem.unpublished_less_w
    wanted, other = np.where(hashed > 0, more, less), np.where(hashed > 0, less, more)
    ample_w = 2 * ROOM_W / magnification(problem.rules)
    roomy = ((sign < 1) & (wanted > ample_w)) | ((sign == 0) & (other > ample_w))
    unjust = np.flatnonzero(roomy & ~_interdependent(problem, result, hashed) if roomy.any() else roomy)
    if unjust.size:
        name = problem.row_names[int(unjust[0])]
        raise CertificateError(
            "price rule", name, "its displacement was reversed or omitted, although the offers could absorb it"
        )
    return hashed * sign


def _interdependent(problem: ExactProblem, result: pb.IntervalResult, hashed: IntArray) -> BoolArray:
    """Return True for each component that may need help from others to balance its displaced demand.

    Links and converters make such help possible. Only a solver could check such a component. A component without links
    or converters always gets False.

    Components that have links or converters all get the same answer. It is True in either of two cases:
    - At least one of these components cannot absorb its displacement with its own published offer steps.
    - `result` has an imbalance anywhere.
    """
    balance, accepted = problem.balance, accepted_w(problem, result).astype(np.float64)
    lower, upper = (np.where(balance.joins, accepted, bound) for bound in (problem.lower_w, problem.upper_w))
    more, less = balance.room(accepted, lower, upper)
    tight = np.where(hashed > 0, more, less) <= 2 * ROOM_W
    return balance.linked & (any(result.imbalance_w) or bool(tight[balance.linked].any()))


def _check_bounds(problem: ExactProblem, witness: IntArray) -> None:
    bad = np.flatnonzero((witness < problem.lower_w << 10) | (witness > problem.upper_w << 10))
    if bad.size:
        raise CertificateError("price rule", f"published step {bad[0]}", "its power in the witness is out of range")


def _missed_fine(problem: ExactProblem, witness: IntArray, displacement_w: IntArray) -> IntArray:
    """Return each component's surplus in the witness (supply - displaced demand), in 2**-10 W."""
    return problem.balance.exact_sums(witness) + ((problem.base_w - displacement_w) << 10)


def _raise_if_missed(problem: ExactProblem, missed_fine: IntArray, refused: BoolArray) -> None:
    for row in np.flatnonzero(refused)[:1]:
        reason = f"in the witness, supply differs from the displaced demand by {missed_fine[row] >> 10} magnified W"
        raise CertificateError("price rule", problem.row_names[int(row)], reason)


def _check_gates(problem: ExactProblem, witness: IntArray, shadow: IntArray, tolerance_fine: int) -> None:
    """Check that the witness respects displaced limits, and that only binding limits have a shadow price."""
    flow = problem.site_factors.exact_flows(witness) + problem.loading_fine
    below = flow - (problem.gate_min_w << 10)
    above = (problem.gate_max_w << 10) - flow
    ceiling, tolerance = problem.rules.line_violation_micro_per_mwh << PRICE_BITS, price_tolerance(shadow)
    size, misses = np.abs(shadow), np.minimum(below, above) < -tolerance_fine
    slack = np.where(shadow > 0, below, above) > tolerance_fine
    for wrong, reason in (
        (size > ceiling + tolerance, "its shadow price exceeds the line violation price"),
        ((size < ceiling - tolerance) & misses, "its flow in the witness exceeds the displaced limit"),
        ((shadow != 0) & slack, "it has a shadow price, but its limit does not bind"),
    ):
        if wrong.any():
            name = problem.row_names[len(problem.base_w) + int(np.flatnonzero(wrong)[0])]
            raise CertificateError("price rule", f"flowgate {name}", reason)


def _check_reduced_costs(
    problem: ExactProblem, witness: IntArray, energy: IntArray, shadow: IntArray, tolerance_fine: int
) -> int:
    """Check that the witness is optimal at these prices. Return how many offer steps and links are not at a bound.

    An offer step's reduced cost is its price minus its LMP. The step must be fully accepted if this cost is negative,
    and rejected if it is positive. Raises CertificateError otherwise.
    """
    value = problem.balance.worth(energy)
    weighted = problem.site_factors.exact_prices(shadow)
    reduced = (problem.price_micro_per_mwh << PRICE_BITS) - value - weighted
    tolerance = price_tolerance(energy, shadow)
    low = witness <= (problem.lower_w << 10) + tolerance_fine
    high = witness >= (problem.upper_w << 10) - tolerance_fine
    wrong = np.flatnonzero((~high & (reduced < -tolerance)) | (~low & (reduced > tolerance)))
    if problem.rules.prices_last_mw and not wrong.size:
        # All steps share the tolerance. Otherwise a few of them together could hide the easing.
        bound_fine = np.where(reduced > 0, problem.lower_w, problem.upper_w) << 10
        away_fine = np.where(np.abs(reduced) > tolerance, np.abs(witness - bound_fine), 0)
        wrong = np.flatnonzero(np.cumsum(away_fine) > 2 * tolerance_fine)
    if wrong.size:
        raise CertificateError(
            "price rule",
            f"published step {wrong[0]}",
            "the announced prices are not those of the displaced problem",
        )
    return int(np.count_nonzero(~low & ~high))


def _magnified(problem: ExactProblem, centre_w: IntArray) -> ExactProblem:
    """Return the problem in which every bound and limit is `magnification` times as far from these quantities."""
    times, centre_fine = magnification(problem.rules), centre_w << 10
    if times == 1:
        return problem

    def seen(distance: IntArray, bits: int = 0) -> IntArray:
        return times * distance.clip(-2 * FAR_W << bits, 2 * FAR_W << bits)

    supply_fine, caused_fine = problem.balance.exact_sums(centre_fine), problem.site_factors.exact_flows(centre_fine)
    flow_w, rest_fine = np.divmod(caused_fine + problem.loading_fine, 1 << 10)
    return replace(
        problem,
        lower_w=centre_w + seen(problem.lower_w - centre_w),
        upper_w=centre_w + seen(problem.upper_w - centre_w),
        base_w=(seen(supply_fine + (problem.base_w << 10), 10) - supply_fine + (1 << 9)) >> 10,
        loading_fine=times * rest_fine - caused_fine,
        gate_min_w=seen(problem.gate_min_w - flow_w),
        gate_max_w=seen(problem.gate_max_w - flow_w),
    )


def magnified_witness_fine(problem: ExactProblem, optimum: WitnessedOptimum, centre_w: IntArray) -> IntArray:
    """Return the quantities of the displaced problem, magnified around the rounded ones."""
    move_w = np.clip(optimum.witness_w, problem.lower_w, problem.upper_w) - centre_w
    return (centre_w << 10) + to_fine(magnification(problem.rules) * move_w)
