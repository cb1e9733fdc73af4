"""The market of a feeder that bids in its parent region: it sends one curve, and divides the power that it gets.

The parent sees the feeder as one offer at its head, and answers with a power and a price. Without losses and voltages,
the curve is exact, so both markets together find the optimum of the whole grid. With them, the curve has few points.
The certificate of each division then bounds how much more the feeder could have earned at the parent's price. By weak
duality, the sum of these gaps bounds the cost beyond the optimum of the whole grid.

All results depend only on the arguments, so each validator of the feeder can compute and compare them.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Sequence
from dataclasses import dataclass, replace
from statistics import median_high, median_low
from typing import Protocol

from coordinator.market.certificate import Certificate, verify
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.feeders.points import Anchors, PointsFeeder
from coordinator.market.feeders.program import exporting
from coordinator.market.feeders.radial import RadialFeeder, uplinks
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.market.near_bounds import own_tolerance_w
from coordinator.market.offers import MICRO, MarketRules, Offer, Step, StepTable
from topology.dc import DcNetwork
from topology.grid import feeder_resource
from topology.pickup import Shares

MOST_STEPS = 256
"""A chain takes no offer with more steps. Each anchor counts as one."""
_ANY_GAP_MICRO_PER_H = 1 << 62
_PRICE_SLACK_MICRO = 1000
_PRICE_SLACK_BITS = 19
"""An LMP may miss the price of a marginal step by `_PRICE_SLACK_MICRO`, plus its own size divided by 2**19."""
_USUAL_RULES = MarketRules()


class StepCurve(Protocol):
    """An `Offer`, or a curve as a chain stores it."""

    @property
    def fixed_w(self) -> int: ...

    @property
    def steps(self) -> Sequence[Step]: ...


@dataclass(frozen=True)
class Division:
    """A feeder's dispatch and LMPs. `export_w` arrives at the head, after losses, and the LMP there is the parent's.

    At that price, the feeder could have earned at most `gap_micro_per_h` more, beyond the market's usual tolerance.
    Without losses and voltages, an instruction on the curve has the gap 0.
    """

    clearing: Clearing
    export_w: int
    gap_micro_per_h: int


class FeederMarket:
    """One interval of a feeder. `head` is the position of the parent's bus in `network`.

    Prices are in 2**-20 micro-units per MWh, as in schedules. The methods raise SolverError and CertificateError.
    Unless it `certifies`, a radial feeder without losses and voltages skips its certificate. Its results are the same.
    A curve that `is_coarse` has fewer steps for losses, which is enough for a forecast.
    """

    def __init__(
        self,
        network: DcNetwork,
        head: int,
        steps: StepTable,
        rules: MarketRules,
        *,
        certifies: bool = True,
        is_coarse: bool = False,
    ) -> None:
        self._certifies = certifies
        network = without_idle_outages(network)
        self.problem = Problem(network, steps, rules)
        self._head = head
        is_plain = network.resistance is None and not (network.feeders or network.sums or network.conversions.ids)
        self._solver: RadialFeeder | PointsFeeder
        if is_plain and not network.has_pickup and (links := uplinks(network, head)) is not None:
            self._solver = RadialFeeder(network, head, steps, rules, links)
        else:
            self._solver = PointsFeeder(network, head, steps, rules, is_coarse=is_coarse)

    def curve(self, *, has_range: bool = True) -> Offer:
        """Return the feeder's offer at its head. Unless it `has_range`, anchors behind full limits stay inside."""
        network = self.problem.network
        rules = self.problem.rules
        supply = self._solver.supply()
        anchors: tuple[int, ...] = () if supply.anchors.price is None else (supply.anchors.price,)
        # Ranges come with the pricing run, in protocol version 10.
        if has_range and rules.most_miss_w:
            anchors = _anchor_range(supply.anchors, self.problem.steps, rules)
        steps = merged_steps(supply.steps, MOST_STEPS - len(anchors))
        for anchor in anchors:
            insort(steps, Step(0, anchor), key=lambda step: step.price_micro_per_mwh)
        # The fixed cost sets no price. Chains limit it by the offered power, which is only the feeder's net power.
        offered_w = abs(supply.lowest_w) + sum(step.width_w for step in steps)
        most_cost = offered_w * rules.price_cap_micro_per_mwh // MICRO
        cost_micro_per_h = min(max(supply.cost_micro_per_h, -most_cost), most_cost)
        head = network.bus_ids[self._head]
        return Offer(feeder_resource(network.name), head, supply.lowest_w, tuple(steps), cost_micro_per_h)

    def divided(self, export_w: int, price: int) -> Division:
        """Return the cheapest dispatch of the parent's instruction. Raises InfeasibleError far beyond the curve."""
        return self._certified(export_w, self._solver.clearing(export_w, price))

    def at_price(self, price: int) -> Division:
        """Return the most profitable dispatch at a price, for an interval without a valid instruction."""
        return self._certified(*self._solver.best_export_w(price))

    def _certified(self, export_w: int, clearing: Clearing) -> Division:
        problem = self.problem
        if isinstance(self._solver, RadialFeeder):
            gap_micro_per_h = self._solver.gap_micro_per_h(export_w, clearing.price.item(self._head))
            division = Division(clearing, export_w, gap_micro_per_h)
            if self._certifies:
                verify_division(problem.network, self._head, problem.steps, problem.rules, division)
            return division
        # The stated gap bounds the feeder's error, so it counts the power within the tolerance of bounds too.
        strict = replace(problem, rules=replace(problem.rules, most_miss_w=0))
        certificate = _certificate(strict, self._head, export_w, clearing, _ANY_GAP_MICRO_PER_H)
        # In an exact market, a gap within the floor consists of the certificate's allowances for rounding.
        noise_micro_per_h = 0 if self._solver.has_ac_rows else problem.rules.gap_floor_micro_per_h
        is_real = certificate.gap_micro_per_h > noise_micro_per_h
        return Division(clearing, export_w, certificate.gap_micro_per_h * is_real)


def _anchor_range(anchors: Anchors, steps: StepTable, rules: MarketRules) -> tuple[int, ...]:
    """Return the price that a feeder expects at its head, or else the ends of the range that suits its stores.

    Suppose that wind at 5 fills a cable, beside a store that expects 72. The parent's price must be 72 or more, or the
    store would rather buy. One anchor at 72 would also pull a higher price down. A second one far above cancels that,
    because |price - 72| + |price - far| is the same for all prices between the two.
    """
    far = rules.value_of_lost_load_micro_per_mwh
    if anchors.price is None:
        ends = max(anchors.at_least, default=-far), min(anchors.at_most, default=far)
        return () if ends == (-far, far) else tuple(sorted(ends))
    # The middle anchors can be the ends of a street's open range, which then stays open.
    prices = steps.price_micro_per_mwh[steps.anchors].tolist()
    low = median_low(prices)
    high = median_high(prices)
    if low < high == far:
        return anchors.price, far
    return (low, high) if -far == low < high else (anchors.price,)


def without_idle_outages(network: DcNetwork) -> DcNetwork:
    """Return a radial network without the outages that no dispatch must survive. The head replaces lost power."""
    if network.has_pickup:
        return network.with_shares(Shares(from_head=True))
    if network.security is None or uplinks(network, 0) is None:
        return network
    return replace(network, security=None, joint_outages=())


def verify_division(
    network: DcNetwork, head: int, steps: StepTable, rules: MarketRules, division: Division
) -> Certificate:
    """Check in integers that a division is feasible, and that its gap is true. Raises CertificateError.

    The caller must compare the export and `clearing.price[head]` with the parent's instruction.
    """
    problem = Problem(without_idle_outages(network), steps, rules)
    return _certificate(problem, head, division.export_w, division.clearing, division.gap_micro_per_h)


def _certificate(problem: Problem, head: int, export_w: int, clearing: Clearing, gap_micro_per_h: int) -> Certificate:
    """The gap counts every step at its LMP, and has no term for the export. So it holds against any other export."""
    rules = replace(problem.rules, gap_floor_micro_per_h=problem.rules.gap_floor_micro_per_h + gap_micro_per_h)
    return verify(exporting(replace(problem, rules=rules), head, export_w), clearing)


def allows(
    curve: StepCurve, power_w: int, price: int, rules: MarketRules = _USUAL_RULES, parent_gap_micro_per_h: int = 0
) -> bool:
    """Return whether a power lies on a curve at a price in fixed point, within the tolerances of the market.

    At the value of lost load, the parent may shed or curtail the feeder to zero. A parent that is itself a feeder
    with losses or voltages can leave the curve, but only by what its own gap states: give it as the last argument.
    """
    lost = rules.value_of_lost_load_micro_per_mwh
    lowest_w = min(curve.fixed_w, 0)
    shed_w = max(-curve.fixed_w - sum(step.width_w for step in curve.steps), 0)
    steps = (Step(curve.fixed_w - lowest_w, -lost), *curve.steps, Step(shed_w, lost))
    if not lowest_w <= power_w <= lowest_w + sum(step.width_w for step in steps):
        return False
    lmp = divide_half_even(price, 1 << PRICE_BITS)
    slack = _PRICE_SLACK_MICRO + (abs(lmp) >> _PRICE_SLACK_BITS)
    misplaced_w = 0
    forgone = 0
    left_w = power_w - lowest_w
    for width_w, step_price in steps:
        accepted_w = min(left_w, width_w)
        left_w -= accepted_w
        if abs(step_price - lmp) > slack:
            wrong_w = accepted_w if step_price > lmp else width_w - accepted_w
            misplaced_w += max(wrong_w - int(own_tolerance_w(0, width_w, rules.most_miss_w)), 0)
            forgone += wrong_w * abs(step_price - lmp)
    return misplaced_w <= rules.tolerance_w or forgone <= parent_gap_micro_per_h * MICRO


def merged_steps(steps: Sequence[Step], most: int) -> list[Step]:
    """Join steps of one price. Then join the most alike neighbours at their mean price, until `most` are left."""
    width_w: dict[int, int] = {}
    for step in steps:
        width_w[step.price_micro_per_mwh] = width_w.get(step.price_micro_per_mwh, 0) + step.width_w
    merged = [Step(width, price) for price, width in sorted(width_w.items()) if width]
    if len(merged) <= most:
        return merged
    errors = [_joined(*merged[place : place + 2])[0] for place in range(len(merged) - 1)]
    while len(merged) > most:
        place = errors.index(min(errors))
        merged[place : place + 2] = [_joined(*merged[place : place + 2])[1]]
        del errors[place]
        for near in range(max(place - 1, 0), min(place + 1, len(errors))):
            errors[near] = _joined(*merged[near : near + 2])[0]
    return merged


def _joined(cheap: Step, dear: Step) -> tuple[int, Step]:
    """Return the most that a feeder loses if it offers two steps as one, and that step."""
    width_w = cheap.width_w + dear.width_w
    spread = dear.price_micro_per_mwh - cheap.price_micro_per_mwh
    price = cheap.price_micro_per_mwh + spread * dear.width_w // width_w
    return spread * cheap.width_w * dear.width_w // width_w, Step(width_w, price)
