"""Submissions, results and certificates as arrays, and the checks of their form. `tree.proto` explains the fields."""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from coordinator.market.certificate import largest
from coordinator.market.coupling.published import POWER_LIMIT_W, Published
from coordinator.market.coupling.region import ANGLE_LIMIT
from coordinator.market.coupling.wire import HUB, expect, from_fine, integers, parse
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BEYOND_RANGE, PRICE_BITS, PRICE_LIMIT, from_fixed
from coordinator.market.flowgate_program import BALANCE_PRICE_FACTOR
from coordinator.market.offers import PRICE_LIMIT_MICRO_PER_MWH, MarketRules
from coordinator.market.tree.layout import GroupNetwork
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2
from topology.arrays import BoolArray, FloatArray, IntArray, factorized

ACCEPT = b""
"""The vote of a member that has no objection."""
FACTOR_TYPE = "<i8"
_FACTOR_LIMIT = 1 << (FACTOR_BITS + 10)
_FACTOR_TOLERANCE = 1e-6
_NONE = np.zeros(0, dtype=np.int64)
_OPTIONAL = "from_loss_price", "to_loss_price"
_DECIMAL = re.compile(r"-?[0-9]{1,60}")


def digest(message: bytes) -> bytes:
    return hashlib.sha256(message).digest()


def dearest_step(rules: MarketRules) -> int:
    """Return the highest price of a step in a feeder's curve, which can include the cost of overloads."""
    return min(round(BALANCE_PRICE_FACTOR * rules.line_violation_micro_per_mwh), PRICE_LIMIT_MICRO_PER_MWH)


@dataclass(frozen=True, slots=True)
class Submission:
    """A member's submission. `factors` has the shape (rows, sites), and `fixed_w` has a value for each row.

    `step_site` and `link_site` give the site of each published step and of each link end.
    """

    published: Published
    factors: FloatArray
    fixed_w: FloatArray
    step_site: IntArray
    link_site: IntArray

    @staticmethod
    def read(
        message: tree_pb2.MemberSubmission, kept: Published, network: GroupNetwork, gates: int, rules: MarketRules
    ) -> Submission:
        """Check a submission against the commitment in `kept`, and against its own sums. Raises ProtocolError.

        The caller has checked its rows for losses.
        """
        member = kept.region
        component, parts = network.own_components[member], len(network.member_components[member])
        rows, steps = len(component) + gates, message.steps
        expect(not steps.converted_step and not steps.factors, member, "a tree takes no converters or factor blocks")
        kept.take(steps, rows, parts)
        if message.loss_rows and not kept.is_merged:
            zones, own = integers(row.zone for row in message.loss_rows), network.member_zones[member]
            buses = integers(network.public.loss_zones[zone].bus for zone in own[zones])
            kept = kept.with_free_steps(buses, integers(2 * row.range_w for row in message.loss_rows), zones)
        has_curves = kept.is_merged and rules.is_exact
        in_range = largest(kept.prices) <= (
            dearest_step(rules) if has_curves else rules.value_of_lost_load_micro_per_mwh
        )
        least_w = 0 if rules.prices_anchors else 1
        in_range = in_range and bool(((kept.widths >= least_w) & (kept.widths < POWER_LIMIT_W)).all())
        expect(in_range, member, "a price or a width is out of range")
        ends = [network.public.link_ends[end].bus for end in network.member_link_ends[member]]
        sites, site = np.unique(np.append(kept.buses, integers(ends)), return_inverse=True)
        expect(len(message.factors) == 8 * rows * len(sites), member, "it needs one factor for each row and site")
        fixed = np.frombuffer(message.factors, FACTOR_TYPE).reshape(rows, len(sites))
        expect(largest(fixed) < _FACTOR_LIMIT, member, "a factor is out of range")
        if rules.orders_sites_by_steps:
            columns, site = factorized(site)
            fixed = fixed.take(columns, axis=1)
        found = Submission(
            kept, from_fixed(fixed, FACTOR_BITS), from_fine(kept.loading_fine), site[: kept.count], site[kept.count :]
        )
        found._check_sums(np.arange(parts)[:, None] == component, rules.tolerance_w)
        return found

    def _check_sums(self, in_component: BoolArray, tolerance_w: int) -> None:
        """Check that all power reaches the boundary buses of its own component."""
        kept, buses = self.published, in_component.shape[1]
        share = (in_component @ self.factors[:buses])[:, self.step_site]
        share[kept.components, np.arange(kept.count)] -= 1
        is_whole = np.abs(share).max(initial=0) < _FACTOR_TOLERANCE
        expect(is_whole, kept.region, "the factors of a step on its boundary buses do not sum to one")
        miss_w = np.abs(in_component @ self.fixed_w[:buses] - kept.base_w).max()
        expect(
            miss_w <= tolerance_w, kept.region, f"its boundary injections miss its fixed injection by {miss_w:.0f} W"
        )


class Result(NamedTuple):
    """The arrays of a `MemberResult`."""

    angle: IntArray
    price: IntArray
    tie_shadow_price: IntArray
    tie_violation_w: IntArray
    accepted_w: IntArray
    shadow_price: IntArray
    violation_w: IntArray
    link_w: IntArray
    from_loss_price: IntArray = _NONE
    to_loss_price: IntArray = _NONE

    @staticmethod
    def of(
        angle: IntArray, price: IntArray, by_tie: IntArray, accepted_w: IntArray, by_gate: IntArray, link_w: IntArray
    ) -> Result:
        """Return a result from the rows of `by_tie`, and from the shadow prices and violations in `by_gate`."""
        return Result._make((angle, price, *by_tie[:2], accepted_w, *by_gate, link_w, *by_tie[2:]))

    @property
    def by_tie(self) -> IntArray:
        """The four arrays with an entry for each tie-line."""
        return np.stack([self.tie_shadow_price, self.tie_violation_w, self.from_loss_price, self.to_loss_price])

    @staticmethod
    def read(message: tree_pb2.MemberResult, buses: int, ties: int, link_ends: int, rules: MarketRules) -> Result:
        """Return the result of a member with so many boundary buses, tie-lines and link ends. Raises ProtocolError."""
        found = Result(*(integers(getattr(message, name)) for name in Result._fields))
        found = found._replace(**{name: np.zeros(ties, np.int64) for name in _OPTIONAL if not getattr(message, name)})
        is_whole = len(found.angle) == len(found.price) == buses + ties and len(found.link_w) == link_ends
        is_whole = is_whole and len(found.tie_shadow_price) == len(found.tie_violation_w) == ties
        is_whole = is_whole and len(found.from_loss_price) == len(found.to_loss_price) == ties
        expect(is_whole, HUB, "the result does not cover every boundary bus, tie-line and link")
        expect(largest(found.angle) < ANGLE_LIMIT, HUB, "an angle is out of range")
        expect(largest(found.price, found.from_loss_price, found.to_loss_price) < PRICE_LIMIT, HUB, PRICE_BEYOND_RANGE)
        _check_shadow_prices(found.tie_shadow_price, rules)
        power_w = np.concatenate([found.tie_violation_w, found.violation_w, found.link_w])
        expect(largest(power_w) < POWER_LIMIT_W, HUB, "a violation or the flow of a link is out of range")
        return found

    def check_answers(self, width_w: IntArray, gates: int, lasting: int, rules: MarketRules) -> None:
        """Raise ProtocolError unless the result fits a submission with these steps and so many flowgates.

        Those after the `lasting` ones have a cost instead of a limit, so the penalty does not bound their prices.
        """
        is_whole = len(self.accepted_w) == len(width_w) and len(self.shadow_price) == len(self.violation_w) == gates
        expect(is_whole, HUB, "the result does not cover every published step and flowgate")
        expect(bool((self.accepted_w <= width_w).all()), HUB, "it accepts more of a step than was offered")
        _check_shadow_prices(self.shadow_price[:lasting], rules)
        expect(largest(self.shadow_price) < PRICE_LIMIT, HUB, PRICE_BEYOND_RANGE)

    def encode(
        self,
        scope: pb.Scope,
        interval: pb.Interval,
        number: int,
        *,
        balanced: bool,
        takes_costs: bool,
        price_reach: int = 0,
    ) -> bytes:
        """Return the message for the round with this number."""
        arrays = {name: one.tolist() for name, one in self._asdict().items() if name not in _OPTIONAL or one.any()}
        message = tree_pb2.MemberResult(scope=scope, interval=interval, round=number, balanced=balanced, **arrays)
        message.takes_cost_rows = takes_costs
        message.price_reach = price_reach
        return message.SerializeToString(deterministic=True)


def _check_shadow_prices(shadow_price: IntArray, rules: MarketRules) -> None:
    is_allowed = largest(shadow_price) <= rules.line_violation_micro_per_mwh << PRICE_BITS
    expect(is_allowed, HUB, "a shadow price exceeds the line violation price")


class Certified(NamedTuple):
    """The content of a `MemberCertificate`."""

    result_digest: bytes
    objective_exact: int
    gap_exact: int
    highest_price_micro_per_mwh: int
    export_w: IntArray
    link_end_price: IntArray
    members_root: bytes = b""
    sum_flow_fine: IntArray = _NONE

    @staticmethod
    def read(data: bytes, member: int, components: int, link_ends: int) -> Certified:
        """Return the certificate of a member with so many components and link ends. Raises ProtocolError."""
        message = parse(tree_pb2.MemberCertificate, data, member)
        for name, text in (("gap", message.gap_exact), ("objective", message.objective_exact)):
            expect(bool(_DECIMAL.fullmatch(text)), member, f"its {name} is {text[:80]!r}, not a number")
        expect(not message.gap_exact.startswith("-"), member, "its gap is negative; publish zero instead")
        export_w, price = integers(message.export_w), integers(message.link_end_price)
        is_whole = len(export_w) == components and len(price) == link_ends
        expect(is_whole, member, "its certificate does not cover every component and link")
        in_range = largest(export_w) < POWER_LIMIT_W and largest(price) < PRICE_LIMIT
        expect(in_range, member, "an export or a price in its certificate is out of range")
        sum_flow_fine = integers(message.sum_flow_fine)
        expect(largest(sum_flow_fine) < POWER_LIMIT_W, member, "its part in a public sum of flows is out of range")
        sums = int(message.objective_exact), int(message.gap_exact), message.highest_price_micro_per_mwh
        return Certified(message.result_digest, *sums, export_w, price, message.members_root, sum_flow_fine)

    def encode(self) -> bytes:
        return tree_pb2.MemberCertificate(
            result_digest=self.result_digest,
            objective_exact=str(self.objective_exact),
            gap_exact=str(max(0, self.gap_exact)),
            highest_price_micro_per_mwh=self.highest_price_micro_per_mwh,
            export_w=self.export_w.tolist(),
            link_end_price=self.link_end_price.tolist(),
            members_root=self.members_root,
            sum_flow_fine=self.sum_flow_fine.tolist(),
        ).SerializeToString(deterministic=True)


def parsed_result(data: bytes, scope: pb.Scope, interval: pb.Interval, number: int) -> tree_pb2.MemberResult:
    """Parse the result for this member, interval and round. Raises ProtocolError for any other."""
    message = parse(tree_pb2.MemberResult, data, HUB)
    expect(message.scope == scope, HUB, "the result is for another member, market or topology")
    expect(message.interval == interval, HUB, "the result is for another interval")
    expect(message.round == number, HUB, f"the result is for round {message.round}, not {number}")
    return message
