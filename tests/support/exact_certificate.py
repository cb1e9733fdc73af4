"""A second implementation of the certificate in plain integers and fractions, from weak duality. It shares no code.

W and rad are fractions, prices are in micro-units per MWh, gaps and costs in W * micro-units per MWh (a millionth of a
micro-unit per hour). Rounded duals are safe, because their errors are charged against the largest possible angles.
"""

from __future__ import annotations

from dataclasses import dataclass
from fractions import Fraction
from math import floor

from coordinator.market.clearing import Clearing, Problem

ANGLE_BOX_RAD = 256
NO_LIMIT_W = 1 << 50
ANGLE_ONE = 1 << 40
PRICE_ONE = 1 << 20


def price_tolerance(highest_price: Fraction) -> Fraction:
    """Return the accepted error of an LMP in micro-units per MWh: 1/16 plus 2**-34 of the highest price."""
    return Fraction(1, 16) + highest_price / (1 << 34)


@dataclass(frozen=True)
class ExactCheck:
    """The result of a check. `broken` has the names of the conditions that fail.

    `gap` is an upper bound of cost less optimal cost, apart from the power within the tolerance of each bound. It is
    None if a dual is unbounded. `charged_gap` also charges the imbalance of each bus at the absolute value of its
    price, so it is never below `gap`.
    """

    broken: frozenset[str]
    gap: Fraction | None
    charged_gap: Fraction | None
    cost: Fraction

    def holds(self, tolerance_micro_per_h: int) -> bool:
        """Return whether the clearing is feasible and its gap within the tolerance."""
        return not self.broken and self.gap is not None and self.gap <= tolerance_micro_per_h * 10**6


def _ends_of_steps(problem: Problem) -> list[list[tuple[int, Fraction]]]:
    """Return the buses of each step, with the power at the bus for each accepted W. Only converters have several."""
    conversions, buses = problem.network.conversions, problem.network.bus_count
    ends = [[(bus, Fraction(1))] for bus in range(buses)] + [[] for _ in conversions.ids]
    columns = (conversions.converter.tolist(), conversions.bus.tolist(), conversions.ratio.tolist())
    for converter, bus, ratio in zip(*columns, strict=True):
        ends[buses + converter].append((bus, Fraction(ratio, 1 << 24)))
    return [ends[site] for site in problem.steps.bus.tolist()]


def _excused_w(away_w: Fraction | int, low_w: int, high_w: int, most_w: int) -> Fraction | int:
    """Return the part of a distance from a bound that the manual's pricing run leaves out."""
    has_both = max(abs(low_w), abs(high_w)) < NO_LIMIT_W
    range_w = high_w - low_w if has_both else 2 * min(abs(low_w), abs(high_w))
    return max(min(away_w, most_w, max(range_w // 512, min(range_w // 4, 256))), 0)


def exact_check(problem: Problem, clearing: Clearing, slack_w: int = 0) -> ExactCheck:
    """Check every condition of the certificate exactly. `slack_w` widens the tolerances of flows and buses."""
    network, steps, rules = problem.network, problem.steps, problem.rules
    ends = list(zip(network.from_bus.tolist(), network.to_bus.tolist(), strict=True))
    susceptance, shift = network.susceptance_w_per_rad.tolist(), network.shift_flow_w.tolist()
    low, high = network.flow_min_w.tolist(), network.flow_max_w.tolist()
    angle = [Fraction(value, ANGLE_ONE) for value in clearing.angle.tolist()]
    price = [Fraction(value, PRICE_ONE) for value in clearing.price.tolist()]
    shadow = [Fraction(value, PRICE_ONE) for value in clearing.shadow_price.tolist()]
    violation, link = clearing.violation_w.tolist(), clearing.link_w.tolist()
    accepted, width = clearing.accepted_w.tolist(), steps.width_w.tolist()
    ends_of_step, offer_price = _ends_of_steps(problem), steps.price_micro_per_mwh.tolist()
    link_ends = list(zip(network.link_from.tolist(), network.link_to.tolist(), strict=True))
    link_low, link_high = network.link_min_w.tolist(), network.link_max_w.tolist()
    component = network.components.tolist()
    penalty = rules.line_violation_micro_per_mwh
    tolerance = rules.tolerance_w + slack_w

    broken = set()
    if any(not 0 <= p <= w for p, w in zip(accepted, width, strict=True)) or any(v < 0 for v in violation):
        broken.add("range")
    if any(not a <= p <= b for a, p, b in zip(link_low, link, link_high, strict=True)):
        broken.add("range")
    injection = [Fraction(-value) for value in steps.withdrawal_w.tolist()[: network.bus_count]]
    rounding = dict.fromkeys(component, 0)
    for step_ends, quantity in zip(ends_of_step, accepted, strict=True):
        for bus, ratio in step_ends:
            injection[bus] += quantity * ratio
            rounding[component[bus]] += 0 if step_ends == [(bus, Fraction(1))] else floor(abs(ratio)) + 2
    for (head, tail), quantity in zip(link_ends, link, strict=True):
        injection[head] -= quantity
        injection[tail] += quantity
    sums: dict[int, Fraction] = {}
    for where, quantity in zip(component, injection, strict=True):
        sums[where] = sums.get(where, Fraction(0)) + quantity
    if any(abs(total) > rounding[where] for where, total in sums.items()):
        broken.add("balance")
    flow = [b * (angle[f] - angle[t]) + s for b, s, (f, t) in zip(susceptance, shift, ends, strict=True)]
    residual = injection.copy()
    miss = [Fraction(0)] * network.bus_count
    strength = [0] * network.bus_count
    for line, (head, tail) in enumerate(ends):
        residual[head] -= flow[line]
        residual[tail] += flow[line]
        pull = susceptance[line] * (price[head] - price[tail] - shadow[line])
        miss[head] += pull
        miss[tail] -= pull
        strength[head] += abs(susceptance[line])
        strength[tail] += abs(susceptance[line])
    if any(abs(value) > tolerance for value in residual) or any(abs(a) > ANGLE_BOX_RAD for a in angle):
        broken.add("bus")
    if any(max(f - h, lo - f) - v > tolerance for f, lo, h, v in zip(flow, low, high, violation, strict=True)):
        broken.add("limit")
    allowed = price_tolerance(max(map(abs, [*price, *shadow]), default=Fraction(0)))
    if any(abs(value) > allowed * b for value, b in zip(miss, strength, strict=True)):
        broken.add("price")

    cost = Fraction(sum(c * p for c, p in zip(offer_price, accepted, strict=True)) + penalty * sum(violation))
    signed = sum((lam * value for lam, value in zip(price, residual, strict=True)), Fraction(0))
    charged = sum((abs(lam * value) for lam, value in zip(price, residual, strict=True)), Fraction(0))
    # Without anchors, each step misplaces less than half a watt, and converters a share of the traded power.
    traded_w = sum(accepted) + sum(map(abs, link))
    rounding_w = max(len(width) - 1, 0) // 2 + (traded_w >> 22 if len(rounding) > 1 else 0)
    near_w = rules.most_miss_w if 0 in width else min(rounding_w, rules.most_miss_w)
    gap = signed + sum((abs(value) * 2 * ANGLE_BOX_RAD for value in miss), Fraction(0))
    for step_ends, quantity, most, offered in zip(ends_of_step, accepted, width, offer_price, strict=True):
        margin = offered - sum((ratio * price[bus] for bus, ratio in step_ends), Fraction(0))
        gap += margin * quantity - min(Fraction(0), margin) * most
        gap -= abs(margin) * _excused_w(quantity if margin > 0 else most - quantity, 0, most, near_w)
    for (head, tail), quantity, least, most in zip(link_ends, link, link_low, link_high, strict=True):
        value = price[tail] - price[head]
        gap += max(value * least, value * most) - value * quantity
        gap -= abs(value) * _excused_w(most - quantity if value > 0 else quantity - least, least, most, near_w)
    for mu, power, least, most, missed in zip(shadow, flow, low, high, violation, strict=True):
        limit = least if mu > 0 else most
        if mu and (abs(limit) >= NO_LIMIT_W or abs(mu) > penalty):
            return ExactCheck(frozenset(broken), None, None, cost)
        gap += mu * (power - limit) + penalty * missed if mu else Fraction(penalty * missed)
        gap -= abs(mu) * _excused_w(round(power) - least if mu > 0 else most - round(power), least, most, near_w)
    return ExactCheck(frozenset(broken), gap, gap - signed + charged, cost)
