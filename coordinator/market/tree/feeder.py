"""A region that hangs on one bus, such as a feeder. It clears its own limits, and goes upward as one offer curve.

Its power reaches the others through one bus, so they need to know only the cost of each export. The group sees no row
and no offer of the region, and answers with an export and a price. The region then finds its dispatch and its own
shadow prices, and certifies them like any other region.

The region objects with a new curve for three reasons. The price may lie where the steps of the curve were not exact.
A kind of limit may need other rows at the dispatch, as losses and voltages do. Or its anchors ask for another price.

With tangents alone, a curve would jump between offers that differ by less than their marginal losses. So each curve
also includes the curvature of the region's losses, as `chords` around the flows of the last round.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import numpy as np
import scipy.sparse as sp

from coordinator.market.central import MAXIMUM_ROUNDS, UNSETTLED
from coordinator.market.certificate import Certificate
from coordinator.market.clearing import Clearing, first_limits
from coordinator.market.coupling.interval_state import IntervalState
from coordinator.market.coupling.rows.own_rows import OwnRows
from coordinator.market.coupling.rows.stated_rows import with_ties
from coordinator.market.coupling.wire import integers, to_fine
from coordinator.market.errors import SolverError
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS, dot, exact_sum, from_fixed, to_fixed_price
from coordinator.market.flowgate_program import ROOM_W
from coordinator.market.limits import FlowSums, Limits, Operation
from coordinator.market.offers import MICRO, MarketRules, Objective
from coordinator.market.tree.chords import Chords
from coordinator.market.tree.curve import Curve, Dispatch, FeederProgram
from coordinator.market.tree.layout import Outline, region_outlines
from coordinator.market.tree.messages import ACCEPT, FACTOR_TYPE, Result, dearest_step
from coordinator.market.tree.region import MemberRegion
from gridaccord_base.combinations import Option, refusals
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork
from topology.errors import GridError
from topology.kron import LaplacianReduction
from topology.regions import Interconnection, RegionCut, RegionGrid
from topology.units import UNLIMITED_W

FIRST_SOLVES = 32
"""A feeder spends so many solves on making the steps of its first curve exact. Each objection adds as many."""
_ROUNDS_WITH_NEW_SET_POINTS = 4
_MOST_ANCHORINGS = 4
_ANCHOR_TOLERANCE_MICRO = 16
"""The tiny costs that choose among equal plans move an expected price by less than this. They are worth no round."""


def is_feeder(region: RegionGrid, outline: Outline) -> bool:
    """Return whether a region goes upward as a curve. A single bus has nothing to hide, and a public sum needs rows."""
    network = region.network
    is_counted = bool(FlowSums.of(network.sums, network.branch_ids).terms.row.size)
    return outline.hangs_on_one_bus and not is_counted and bool(network.branch_count or _own_kinds(network))


def _own_kinds(network: DcNetwork) -> tuple[Limits, ...]:
    """Return the first rows of the kinds of limits that a tree can keep only inside a feeder."""
    return tuple(kind for kind in first_limits(replace(network, sums=(), security=None)) if kind.withdrawal is None)


def feeders_of(cut: RegionCut) -> list[str]:
    """Return the regions that go upward as curves. Raises GridError if another one has limits that need a curve."""
    found = []
    for region, outline in zip(cut.regions, region_outlines(cut.interconnection), strict=True):
        if is_feeder(region, outline):
            found.append(region.name)
            continue
        for problem, remedy in refusals({Option.GROUPS: True, Option.MESHED_VOLTAGE: _own_kinds(region.network)}):
            raise GridError(cut.network.name, f"region {region.name}", problem, remedy)
    return found


def member_region(
    region: RegionGrid, outline: Outline, whole: Interconnection, rules: MarketRules, secret: bytes, asset: str
) -> MemberRegion:
    """Return a region's side of the coupling in a tree."""
    return (FeederRegion if is_feeder(region, outline) else MemberRegion)(region, outline, whole, rules, secret, asset)


class FeederRegion(MemberRegion):
    """A region that sends a curve."""

    def __init__(
        self,
        region: RegionGrid,
        outline: Outline,
        whole: Interconnection,
        rules: MarketRules,
        secret: bytes,
        asset: str,
    ) -> None:
        super().__init__(region, outline, whole, rules, secret, asset)
        self._network = network = self._with_connection()
        self._whole_reduction = LaplacianReduction(
            sp.csr_matrix(network.laplacian), integers([network.bus_count - 1]), network.name
        )
        self._first_kinds = _own_kinds(network)
        self._searches = [one.search(network, rules) for one in self._first_kinds]

    def _with_connection(self) -> DcNetwork:
        """Return the region's network, followed by its tie-lines and the bus on which it hangs.

        Losses and voltages count the flows of the tie-lines too. The group keeps their ratings.
        """
        own, joined = self._region.network, with_ties(self._region, self._whole)
        ties = own.branch_count + self.outline.ties
        buses = np.append(np.arange(own.bus_count), max(joined.from_bus[ties[0]], joined.to_bus[ties[0]]))
        joined = joined.subnetwork(own.name, buses, np.append(np.arange(own.branch_count), ties))
        unlimited_w = np.full_like(ties, UNLIMITED_W)
        return joined.with_flow_limits(np.append(own.flow_min_w, -unlimited_w), np.append(own.flow_max_w, unlimited_w))

    @property
    def published_steps(self) -> int:
        return min(len(self._width_w), self._current.steps.offer_count)

    def lines_to_watch(self) -> IntArray:
        return integers(())

    def submit(self) -> bytes:
        """Return the first curve. Its rows fit the dispatch at the price that the region expects."""
        rules, whole, ties = self._rules, self._whole, self.outline.ties
        expected = 0.0 if self._last_price is None else self._last_price[self._region.boundary[0]]
        price = float(round(min(max(expected, rules.price_floor_micro_per_mwh), rules.price_cap_micro_per_mwh)))
        most_w = np.where(self._tie_sign > 0, whole.tie_flow_max_w[ties], -whole.tie_flow_min_w[ties]).sum()
        self._kinds = list(self._first_kinds)
        self._expected_price = price
        self._anchorings: list[list[int]] = [[]]
        """The prices of the anchors at the connection, each time that they have changed."""
        self._draw_curve(price, int(most_w), margin=1)
        return self._submission(price)

    def _limits(self) -> list[Limits]:
        """Return the rows of all kinds on the lines of `_network`. Those for losses come last."""
        if self._losses is None:
            return self._kinds
        own = self._losses.limits
        ends = own.ends._replace(line=self._in_network(own.ends.line))
        return [*self._kinds, replace(own, ends=ends, zone=np.append(own.zone, 0))]

    def _in_network(self, line: IntArray) -> IntArray:
        """Return the places in `_network` of lines that are numbered with all tie-lines."""
        count = self._region.network.branch_count
        return np.where(line < count, line, count + self.outline.ties.searchsorted(line - count))

    def _loss_chords(self) -> Chords:
        """Return the tolls and the curvature of the losses in force. Tangents alone have no chords."""
        own = self._losses
        steps = self._current.steps
        if own is None:
            return Chords.of_costs(FlowSums.of((), ()).terms, (), 0, 0)
        costs = own.place_costs(len(own.gates))
        rows = own.costs.limits.terms
        flow_w = int(np.abs(own.limits.near_w).max(initial=0))
        most_flow_w = 2 * int(steps.width_w.sum() + np.abs(steps.withdrawal_w).sum() + flow_w)
        return Chords.of_costs(rows._replace(line=self._in_network(rows.line)), costs, flow_w, most_flow_w)

    def _movable(self, state: IntervalState) -> BoolArray:
        return np.ones_like(state.published)

    @property
    def _cost_rows(self) -> list[OwnRows[Any]]:
        """None, because the curve includes their costs."""
        return []

    def _angles(self, injection_w: FloatArray) -> FloatArray:
        return self._whole_reduction.angles(injection_w, np.zeros(1))

    def _draw_curve(self, price: float, export_w: int, margin: float) -> None:
        """Begin a new curve, with the rows that are final for the likely dispatch. Raises SolverError.

        That dispatch is the one nearest to `export_w`, among those that are optimal within `margin` of the price.
        """
        rules = self._rules
        chords = self._loss_chords()
        for _ in range(MAXIMUM_ROUNDS):
            program = FeederProgram(self._network, self._angles, self._current.steps, self._limits(), chords, rules)
            self._curve = curve = Curve(program, (price - margin, price + margin) if self._kinds else ())
            if not (self._kinds and self._take_better_rows(curve.dispatch(export_w, price))):
                curve.add(rules.price_floor_micro_per_mwh - 1)
                curve.add(rules.price_cap_micro_per_mwh + 1)
                curve.add(price)
                return
        raise SolverError(UNSETTLED)

    def _take_better_rows(self, dispatch: Dispatch) -> bool:
        """Search the kinds besides losses at a dispatch. Return False if their rows are final."""
        flow_w, operation = dispatch.value_w[: self._network.branch_count], self._operation(dispatch)
        for place, search in enumerate(self._searches):
            if (better := search(self._kinds[place].at(operation), flow_w)) is not None:
                self._kinds[place] = better
                return True
        return False

    def _operation(self, dispatch: Dispatch) -> Operation:
        steps = self._current.steps
        return Operation(steps, dispatch.column_w[: steps.count], steps.injection_w(dispatch.column_w[: steps.count]))

    def _submission(self, price: float) -> bytes:
        """Return the curve, with exact steps around this price. All of it acts at the boundary bus, and on no row."""
        state, curve, dearest = self._current, self._curve, dearest_step(self._rules)
        curve.refine(price, FIRST_SOLVES * (1 + state.widenings))
        prices, width_w = curve.steps()
        prices = np.append(prices, integers(self._anchorings[-1]))
        self._width_w = np.pad(width_w, (0, len(prices) - len(width_w)))
        lowest, highest, base_w, count = curve.points[0], curve.points[-1], curve.exports_w[0], state.steps.count
        more_w = (state.steps.width_w - highest.column_w[:count]).sum() * (highest.highest < dearest)
        less_w = lowest.column_w[:count].sum() * (lowest.lowest > -dearest)
        at_boundary = np.eye(1 + self._first_line + len(self._gates), 1, dtype=np.int64)
        steps = pb.IntervalSubmission(
            interval=state.interval,
            round=state.round,
            base_w=[base_w],
            flowgate_loading_fine=to_fine(base_w * at_boundary[:, 0]).tolist(),
            bus=[0] * len(prices),
            price_micro_per_mwh=prices.tolist(),
            width_w=self._width_w.tolist(),
            unpublished_more_w=[min(round(more_w), ROOM_W)],
            unpublished_less_w=[min(round(less_w), ROOM_W)],
        )
        factors = (at_boundary << FACTOR_BITS).astype(FACTOR_TYPE).tobytes() if prices.size else b""
        message = tree_pb2.MemberSubmission(scope=self._scope, steps=steps, factors=factors, is_curve=True)
        return message.SerializeToString(deterministic=True)

    def vote(self, data: bytes) -> bytes:
        """Accept a round's result, or object with a new curve. Raises ProtocolError and SolverError."""
        state, rules, curve = self._current, self._rules, self._curve
        result, is_balanced = self._read_result(data, self._width_w)
        price = float(from_fixed(result.price[:1], PRICE_BITS).clip(-dearest_step(rules), dearest_step(rules))[0])
        export_w = int(curve.exports_w[0] + result.accepted_w.sum())
        if curve.add(price):
            if abs(price) > (lost := rules.value_of_lost_load_micro_per_mwh + 1):
                # Such a price mostly means that the curve lacked the steps that shed demand or curtail injections.
                curve.add(price := float(np.sign(price) * lost))
            state.widenings += 1
            return self._submission(price)
        if not is_balanced:
            return ACCEPT
        if self._has_stale_set_points(price):
            self._kinds = list(self._first_kinds)
            self._expected_price = price
            self._draw_curve(price, export_w, margin=1)
            return self._submission(price)
        dispatch = curve.dispatch(export_w, price)
        if self._take_better_anchors(dispatch, price):
            return self._submission(price)
        self._follow_curve(result, dispatch)
        take_better_losses = self._curve_losses if self._states_costs else self._average_losses
        if not any([self._take_better_rows(dispatch), take_better_losses()]):
            stated = (one.stated() for one in self.clearing.others)
            self.clearing = replace(self.clearing, others=(*stated,))
            return ACCEPT
        # The margin grows, so that the rows end up fitting the group's export, even if they move the price.
        self._draw_curve(price, export_w, margin=MICRO * 2.0**state.round)
        return self._submission(price)

    def _take_better_anchors(self, dispatch: Dispatch, price: float) -> bool:
        """Move the anchors to the connection. Return False if that would not change the price.

        Behind a full line, a store is content with a range of prices at the connection. An anchor at each end states
        that range, because the sum of both distances is constant inside it. Plans only estimate losses and voltages,
        so with those rows, a marginal store leaves its plan and sets the price by a real step.
        """
        program = self._curve.program
        lost = self._rules.value_of_lost_load_micro_per_mwh
        if not program.anchors.size or self._limits() or abs(price) > lost or len(self._anchorings) > _MOST_ANCHORINGS:
            return False
        column_w = dispatch.column_w.astype(np.float64)
        ends = sorted({min(max(program.anchored_price(column_w, near), -lost), lost) for near in (-lost, lost)})
        is_met = max(ends[0] - price, price - ends[-1]) <= _ANCHOR_TOLERANCE_MICRO
        # Anchors of an earlier dispatch must go, because they could outweigh those of other regions.
        if ends == self._anchorings[-1] or (is_met and not self._anchorings[-1]):
            return False
        self._anchorings.append(ends)
        return True

    def _has_stale_set_points(self, price: float) -> bool:
        """Return whether rows have fixed reactive set points for a price at which other offers are accepted."""
        is_fixed = any(map(len, self._kinds)) and any(feeder.has_ranges for feeder in self._network.feeders)
        offered = self._current.steps.price_micro_per_mwh
        differs = (np.sign(offered - round(price)) != np.sign(offered - round(self._expected_price))).any()
        return is_fixed and bool(differs) and self._current.round < _ROUNDS_WITH_NEW_SET_POINTS

    def _follow_curve(self, result: Result, dispatch: Dispatch) -> None:
        """Compute the region's clearing. Rows that count the tie-lines move the LMP at its boundary bus."""
        steps, lines, ends = self._current.steps, self._region.network.branch_count, self._network.branch_count
        accepted_w, spared_w = np.split(dispatch.column_w, [steps.count])
        limits, shadow_price = self._limits(), to_fixed_price(dispatch.shadow_price)
        outcomes = np.split([shadow_price, dispatch.violation_w], np.cumsum([ends, *map(len, limits)]), axis=1)[1:]
        solved = [one.solved(*outcome) for one, outcome in zip(limits, outcomes, strict=False)]
        if self._losses is not None:
            of_costs = shadow_price[ends + sum(map(len, limits)) :]
            self._losses.settle(spared_w, np.append(solved[-1].shadow_price, of_costs), solved[-1].violation_w)
            solved[-1] = self._limits()[-1]
        added = sum((one.line_price(ends) for one in solved), np.zeros(ends, dtype=np.int64))
        self._added_price, self._own_tie_price = np.split(added, [lines])
        susceptance = self._network.susceptance_w_per_rad[lines:]
        price = result.price[:1] + dot(susceptance, self._tie_sign * self._own_tie_price) // exact_sum(susceptance)
        own = shadow_price[:lines], integers(()), dispatch.violation_w[:lines]
        losses = None if self._losses is None else self._losses.limits
        others = tuple(kind.at(self._operation(dispatch)) for kind in solved[: len(self._kinds)])
        self._extend(Clearing(accepted_w, result.angle[:1], price, *own, losses=losses, others=others))

    def _certified(self) -> Certificate:
        """Add the terms of the kinds of limits that only a feeder has."""
        found, clearing, rules = super()._certified(), self.clearing, self._rules
        flow_w = np.append(clearing.flow_w(self._region.network), self._tie_flow_exact().rounded())
        price = np.append(clearing.price, self._result.price[0])
        gap = sum(one.verified_gap(self._network, flow_w, price, rules) for one in clearing.others)
        penalty = sum(exact_sum(one.violation_w) for one in clearing.others) * rules.line_violation_micro_per_mwh
        return replace(found, objective=Objective(found.objective.exact + penalty), gap_exact=found.gap_exact + gap)

    def close(self) -> None:
        """End an agreed interval. The price at the connection is the expected one of the next interval."""
        self._last_price = np.full(len(self.clearing.price), from_fixed(self._result.price[:1], PRICE_BITS)[0])
