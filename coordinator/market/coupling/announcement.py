"""The message with the result of a round. One hub node builds it from the solver's optimum, and all nodes read it."""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from coordinator.market.certificate import largest
from coordinator.market.coupling.price_rule import rounded_dispatch
from coordinator.market.coupling.proof_before_v7 import magnified_witness_fine, witness_fine
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.published import POWER_LIMIT_W
from coordinator.market.coupling.round_problem import ExactProblem, RoundProblem, accepted_w
from coordinator.market.coupling.rounding import rounded_with_links
from coordinator.market.coupling.wire import HUB, bitmap, expect, integers, read_prices, scattered, to_fine
from coordinator.market.errors import ProtocolError
from coordinator.market.fixed_point import FINE_BITS, to_fixed_price
from coordinator.market.flowgate_prices import Dispatched, solve_flowgates
from coordinator.market.flowgate_program import DispatchPrices, Optimum
from coordinator.market.prices_before_v7 import WitnessedOptimum
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import BoolArray, IntArray


@dataclass(frozen=True, slots=True)
class Announcement:
    """The hub's result of a round, decoded into arrays.

    Energy prices are per component. Shadow prices and violations are per flowgate. Quantities are per published offer
    step and per link. Imbalances are per component, and include neither the rounding at converters nor leftovers.
    """

    message: pb.IntervalResult
    energy_price: IntArray
    shadow_price: IntArray
    violation_w: IntArray
    accepted_w: IntArray
    link_w: IntArray
    imbalance_w: IntArray

    @property
    def balanced(self) -> bool:
        """True if every component balances. Otherwise regions must publish offer steps that restore the balance."""
        return not self.imbalance_w.any()


def solve_round(public: PublicNetwork, problem: RoundProblem, likely: BoolArray) -> Optimum:
    """Return the optimum in whole watts, in which equal steps share fairly. It is rounded before it is priced."""
    if not problem.program.rules.has_grain:
        return _solve_round_before_v7(public, problem, likely)

    def finished(plain: Optimum) -> Dispatched:
        whole_w = _in_whole_watts(public, problem, problem.shared(plain, len(public.loss_zones)))
        return rounded_dispatch(problem.exact, whole_w, np.rint(plain.imbalance_w).astype(np.int64))

    return solve_flowgates(problem.program, likely, finished=finished)


def _solve_round_before_v7(public: PublicNetwork, problem: RoundProblem, likely: BoolArray) -> Optimum:
    """Return an optimum that is priced before it is rounded. An audit needs it to judge an exclusion."""
    optimum = solve_flowgates(problem.program, likely)
    if problem.program.rules.is_exact:
        optimum = problem.shared(optimum, len(public.loss_zones))
    return replace(optimum, quantity_w=_in_whole_watts(public, problem, optimum).astype(np.float64))


def _in_whole_watts(public: PublicNetwork, problem: RoundProblem, optimum: Optimum) -> IntArray:
    """Return the rounded steps and links. Raises SolverError if they cannot be rounded."""
    steps, exact = problem.step_count, problem.exact
    lower, upper = exact.lower_w, exact.upper_w
    imbalance = np.rint(optimum.imbalance_w + optimum.leftover_w).astype(np.int64)
    link_w = np.clip(np.rint(optimum.quantity_w[steps:]).astype(np.int64), lower[steps:], upper[steps:])
    links = link_w, lower[steps:], upper[steps:]
    at_converter = np.append(problem.component, np.zeros_like(link_w)) == public.component_count
    drawn_w = np.where(at_converter, np.clip(np.rint(optimum.quantity_w).astype(np.int64), lower, upper), 0)
    accepted, link_w = rounded_with_links(
        public,
        optimum.quantity_w[:steps],
        upper[:steps],
        problem.component,
        links,
        total_w=imbalance - exact.base_w - exact.balance.exact_sums(drawn_w),
        slack_w=exact.balance.rounding_w,
    )
    return np.append(accepted, link_w)


def announce(problem: RoundProblem, optimum: Optimum, interval: pb.Interval, round_number: int) -> pb.IntervalResult:
    """Return the message with the result of `solve_round`, in whole watts and fixed-point prices."""
    steps = problem.step_count
    imbalance = np.rint(optimum.imbalance_w).astype(np.int64)
    whole_w = np.rint(optimum.quantity_w).astype(np.int64)
    # The message keeps the fields of the proof before version 7. Today they state no move and no sign.
    witness = whole_w << FINE_BITS
    balance_sign = np.zeros_like(imbalance)
    if isinstance(optimum, WitnessedOptimum):
        witness = magnified_witness_fine(problem.exact, optimum, whole_w)
        balance_sign = optimum.balance_sign
    accepted, link_w = np.split(whole_w, [steps])
    shadow = to_fixed_price(optimum.shadow_price)
    violation = np.rint(np.abs(optimum.violation_w)).astype(np.int64)
    priced, violated = np.flatnonzero(shadow), np.flatnonzero(violation)
    return pb.IntervalResult(
        interval=interval,
        round=round_number,
        energy_price=to_fixed_price(optimum.energy_price).tolist(),
        priced_flowgate=priced.tolist(),
        shadow_price=shadow[priced].tolist(),
        violated_flowgate=violated.tolist(),
        violation_w=violation[violated].tolist(),
        acceptances=_acceptances(problem, accepted, witness[:steps]),
        link_w=link_w.tolist(),
        link_witness_fine=witness[steps:].tolist(),
        imbalance_w=imbalance.tolist(),
        balance_sign=balance_sign.tolist(),
        moves=[
            pb.Moves(column=np.flatnonzero(fine).tolist(), move_fine=fine[fine != 0].tolist())
            for fine in map(to_fine, optimum.moves)
        ],
        dispatch_prices=None if optimum.dispatch_prices is None else _stated(optimum.dispatch_prices),
    )


def _stated(prices: DispatchPrices) -> pb.DispatchPrices:
    energy, shadow = map(to_fixed_price, prices)
    priced = np.flatnonzero(shadow)
    return pb.DispatchPrices(
        energy_price=energy.tolist(), priced_flowgate=priced.tolist(), shadow_price=shadow[priced].tolist()
    )


def _acceptances(problem: RoundProblem, accepted: IntArray, witness: IntArray) -> list[pb.RegionAcceptance]:
    parts = []
    for region in range(len(problem.exact.region_sizes)):
        columns = problem.steps_of(region)
        taken, width = accepted[columns], problem.exact.upper_w[columns]
        full = taken == width
        partial = np.flatnonzero(~full & (taken > 0))
        moved = np.flatnonzero(witness[columns] != taken << 10)
        parts.append(
            pb.RegionAcceptance(
                full=bitmap(full),
                partial=partial.tolist(),
                partial_w=taken[partial].tolist(),
                moved=moved.tolist(),
                witness_fine=witness[columns][moved].astype(np.uint64).tolist(),
            )
        )
    return parts


def read_announcement(problem: RoundProblem, message: pb.IntervalResult) -> Announcement:
    """Decode the hub's result of a round into arrays.

    Raises ProtocolError if entries are missing, or if a price or a power is out of range.
    """
    exact = problem.exact
    gates, components = len(exact.gate_min_w), len(exact.base_w)
    links = len(exact.lower_w) - problem.step_count
    for size, wanted, what in (
        (len(message.energy_price), components, "energy prices for the components"),
        (len(message.imbalance_w), components, "imbalances for the components"),
        (len(message.balance_sign), components, "balance signs for the components"),
        (len(message.acceptances), len(exact.region_sizes), "acceptances for the regions"),
        (len(message.link_w), links, "flows for the controllable links"),
        (len(message.link_witness_fine), links, "witnesses for the controllable links"),
    ):
        expect(size == wanted, HUB, f"the result has {size} {what} instead of {wanted}")
    quantity = _quantity_w(exact, message)
    energy_price, shadow_price = read_prices(message, components, gates)
    announcement = Announcement(
        message=message,
        energy_price=energy_price,
        shadow_price=shadow_price,
        violation_w=scattered(gates, message.violated_flowgate, message.violation_w, HUB, "violations"),
        accepted_w=quantity[: problem.step_count],
        link_w=quantity[problem.step_count :],
        imbalance_w=integers(message.imbalance_w),
    )
    power = largest(quantity, announcement.violation_w, announcement.imbalance_w)
    expect(power < POWER_LIMIT_W, HUB, f"a quantity of {power} W is out of range")
    return announcement


def _quantity_w(problem: ExactProblem, message: pb.IntervalResult) -> IntArray:
    try:
        return accepted_w(problem, message)
    except ProtocolError:
        raise
    except ValueError as error:
        raise ProtocolError(HUB, f"the accepted steps cannot be decoded: {error}") from error


def check_canonical(problem: RoundProblem, announced: Announcement) -> None:
    """Raise ProtocolError unless the result is encoded exactly as `announce` would encode it.

    Every result then has only one encoding.
    """
    message, shadow, violation = announced.message, announced.shadow_price, announced.violation_w
    sparse = list(message.priced_flowgate) == np.flatnonzero(shadow).tolist()
    sparse = sparse and list(message.violated_flowgate) == np.flatnonzero(violation).tolist()
    expect(sparse, HUB, "the result lists shadow prices or violations that are zero; leave them out")
    witness = witness_fine(problem.exact, message)[: problem.step_count]
    for region, part in enumerate(_acceptances(problem, announced.accepted_w, witness)):
        reason = f"the accepted steps of region {region} are not in canonical form; encode them as `announce` does"
        expect(part == message.acceptances[region], HUB, reason)
