"""A region's side of the coupling in a tree. It knows its own grid and offers, and the tie-lines that leave it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import numpy as np

from coordinator.market.certificate import Certificate, TieTerms, certify_region, highest_price_micro_per_mwh
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.coupling.interval_state import (
    MARGINAL_MICRO,
    IntervalState,
    PublicationWindow,
    merit_order_prices,
)
from coordinator.market.coupling.offering_region import OfferingRegion
from coordinator.market.coupling.public import WATCH_MARGIN, loaded_lines, objection_margin
from coordinator.market.coupling.rows.own_losses import MemberLosses
from coordinator.market.coupling.rows.own_rows import OwnRows
from coordinator.market.coupling.wire import HUB, expect, integers
from coordinator.market.fixed_point import (
    ANGLE_BITS,
    FACTOR_BITS,
    PRICE_BITS,
    WideArray,
    from_fixed,
    multiply,
    to_fixed,
    widened,
)
from coordinator.market.limits import FlowSums
from coordinator.market.losses import Losses
from coordinator.market.offers import MarketRules, StepTable
from coordinator.market.tree.layout import Interior, Outline
from coordinator.market.tree.messages import ACCEPT, FACTOR_TYPE, Certified, Result, digest, parsed_result
from coordinator.market.voltages import Voltages
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by
from topology.regions import Interconnection, RegionGrid


class MemberRegion(OfferingRegion):
    """A region in a group. `region.index` is its place among the group's members.

    `clearing` is the region's part of the last result, and `certificate` that of the last certified one.
    """

    clearing: Clearing
    certificate: Certificate
    may_state_costs = True
    """False while the region's own chain lacks the rule that groups state the curvature of losses."""

    def __init__(
        self,
        region: RegionGrid,
        outline: Outline,
        whole: Interconnection,
        rules: MarketRules,
        secret: bytes,
        asset: str,
    ) -> None:
        super().__init__(region, rules, secret, asset)
        network, self.outline, self._whole = region.network, outline, whole
        self._number_components(network.components, int(network.components.max()) + 1)
        self._interior = Interior(self._reduction, network.components)
        self._factors = self._reduction.bus_factors(np.eye(len(region.boundary)))
        self._gates, self._gates_sent, self._repeats_gates = np.zeros(0, dtype=np.int64), 0, False
        self._link_bus = integers(end.bus for end in region.link_ends)
        self._link_sign = integers(end.sign for end in region.link_ends)
        start, end = (ends[outline.ties] - outline.boundary[0] for ends in (whole.tie_from, whole.tie_to))
        starts_here = (start >= 0) & (start < len(outline.boundary))
        self._tie_sign, self._tie_end = np.where(starts_here, 1, -1), np.where(starts_here, start, end)
        zones, in_grid = np.arange(len(self._loss_bus)), replace(region, index=int(outline.regions[0]))
        self._losses = MemberLosses(in_grid, self._reduction, whole, zones) if zones.size else None
        self._own_rows: list[OwnRows[Any]] = [one for one in (self._losses, self._sums) if one is not None]
        """The weighted sums of lines. They are the first flowgates, and the lines of `_gates` follow."""
        self._on_ties = FlowSums.of(network.sums, [whole.tie_ids[tie] for tie in outline.ties])
        self._first_line = sum(len(one.gates) for one in self._own_rows)
        self._own_tie_price: IntArray | int = 0
        """The shadow price on each tie-line of rows that the group does not know."""

    def join(self, topology_id: bytes) -> None:
        """Join the group whose members have this topology."""
        self._scope.topology_id = topology_id

    def commit(self, interval: pb.Interval, steps: StepTable, window: PublicationWindow) -> bytes:
        """Return the commitment to these offer steps. Without earlier prices, the region expects those of autarky."""
        if self._losses is not None:
            self._losses.begin()
        if self._last_price is None:
            self.expect_prices(merit_order_prices(self._region.network, steps, with_penalties=True))
        return super().commit(interval, steps, window)

    def watch(self, lines: IntArray) -> None:
        """Replace the flowgates by these lines. From now on, each submission has all flowgates, as `resume` needs."""
        self._factors, self._gates, self._repeats_gates = self._factors[: len(self._region.boundary)], lines[:0], True
        self._add_gates(lines)

    def lines_to_watch(self) -> IntArray:
        """Return the flowgates for the next interval, if the last result is agreed."""
        return np.append(self._gates, self._loaded_lines(WATCH_MARGIN))

    def submit(self) -> bytes:
        """Publish the offer steps in the price window, and the flowgates that the group lacks."""
        state, network = self._current, self._region.network
        state.published |= self._due(state)
        chosen = np.flatnonzero(state.published)
        state.order = chosen[np.argsort(state.leaf_of_step[chosen])]
        self._assumed_w = np.where(self._inframarginal(state), state.steps.width_w, 0)
        base = state.steps.injection_w(self._assumed_w)
        buses, base_w = len(self._region.boundary), self._by_component(base)
        own = self._losses
        loss_rows = [] if own is None else own.publish(self.outline.ties, self._first_line + len(self._gates))
        of_sums = (one.private_rows() for one in self._own_rows)
        of_costs = (one.private_rows() for one in self._cost_rows)
        rows = np.vstack([self._factors[:buses], *of_sums, self._factors[buses:], *of_costs])
        fixed_w = rows @ (base + network.shift_injection_w)
        fixed_w[buses:] += np.concatenate(
            [
                *(one.shift_flow_w() for one in self._own_rows),
                network.shift_flow_w[self._gates],
                *(one.shift_flow_w() for one in self._cost_rows),
            ]
        )
        sites = np.unique(np.append(state.steps.bus[chosen], self._link_bus))
        factors, names = to_fixed(rows[:, sites], FACTOR_BITS), self._pseudonym[sites]
        if own is not None:
            has_row, base_w = own.limits.range_w > 0, base_w - own.limits.range_w
            factors = np.c_[factors, own.columns(rows, fixed_w, buses + own.gates)[:, has_row]]
            names = np.append(names, self._loss_bus[has_row])
        new, self._gates_sent = self._gates[0 if self._repeats_gates else self._gates_sent :].tolist(), len(self._gates)
        message = tree_pb2.MemberSubmission(
            scope=self._scope,
            steps=self._opened_steps(state.order, base_w, fixed_w),
            flowgates=[self._lines.flowgate(line, splits_grid=False) for line in new],
            factors=factors[:, np.argsort(names)].astype(FACTOR_TYPE).tobytes(),
            loss_rows=loss_rows,
        )
        return message.SerializeToString(deterministic=True)

    @property
    def _cost_rows(self) -> list[OwnRows[Any]]:
        """The rows with a cost, if the last submission has any. They follow the lines."""
        return [self._losses.costs] if self._losses is not None and self._losses.costs.gates.size else []

    def _by_component(self, power_w: IntArray) -> IntArray:
        return sums_by(self._component, power_w, self._component_count)

    def vote(self, data: bytes) -> bytes:
        """Accept a round's result, or object with a new submission. Raises ProtocolError.

        The region objects if one of its lines is overloaded, if an unpublished offer step is misplaced, or if it
        misses its losses.
        """
        state = self._current
        range_w = integers(()) if self._losses is None else self._losses.limits.range_w
        width_w = np.append(state.steps.width_w[state.order], 2 * range_w[range_w > 0])
        result, is_balanced = self._read_result(data, width_w)
        self._follow(result)
        price = from_fixed(self.clearing.price, PRICE_BITS)
        misplaced = self._misplaced(state, price)
        lacks_offers = bool(misplaced.any())
        if lacks_offers:
            self._approach(state, price, misplaced)
        if self._states_costs:
            has_new_losses = is_balanced and self._curve_losses(lacks_offers=lacks_offers)
        else:
            has_new_losses = is_balanced and not lacks_offers and self._average_losses()
        if not (lacks_offers or has_new_losses or (is_balanced and self._loaded_lines(0).size)):
            if not (could_fill := self._misplaced(state, price, self._price_reach)).any():
                return ACCEPT
            state.include(could_fill)
        if is_balanced:
            self._add_gates(self._loaded_lines(objection_margin(state.round)))
        return self.submit()

    def _read_result(self, data: bytes, width_w: IntArray) -> tuple[Result, bool]:
        """Store the result for a submission with these steps. Return it, and whether it is balanced."""
        state = self._current
        message = parsed_result(data, self._scope, state.interval, state.round + 1)
        result = Result.read(message, len(self._region.boundary), len(self._tie_end), len(self._link_bus), self._rules)
        costs = sum(len(one.gates) for one in self._cost_rows)
        lasting = self._first_line + len(self._gates)
        result.check_answers(width_w, lasting + costs, lasting, self._rules)
        self._states_costs = self.may_state_costs and (message.takes_cost_rows or bool(costs))
        state.round += 1
        self._result, self._result_digest = result, digest(data)
        self._price_reach = message.price_reach / (1 << PRICE_BITS)
        return result, message.balanced

    def _curve_losses(self, *, lacks_offers: bool = False) -> bool:
        """Take the rows of Newton's next pass. Return False if the last result has the true losses and their prices."""
        if (own := self._losses) is None:
            return False
        flow_w = self._with_ties(np.rint(self._flow_w))
        price = from_fixed(self.clearing.price, PRICE_BITS)
        if not self._propose_losses(own, flow_w, price, self._voltages(), lacks_offers=lacks_offers):
            return False
        own.use_proposal()
        return True

    def _average_losses(self) -> bool:
        """Take new rows without a curvature, if the last result misses the true ones. Return False if it does not."""
        own = self._losses
        if own is None:
            return False
        flow_w = self._with_ties(np.rint(self._flow_w))
        better = own.following(flow_w, self._rules, self._voltages())
        if better is None and self._current.round < self._window.last_round // 2:
            better = own.polished(flow_w, self.clearing.price.astype(np.float64), self._rules, self._voltages())
        if better is None:
            return False
        own.limits = better
        return True

    def _voltages(self) -> tuple[Voltages, ...]:
        """Return the clearing's voltages, if any, on the lines of `_with_ties`. A curve has only its own tie-lines."""
        if (voltages := self.clearing.voltages) is None:
            return ()
        count = self._region.network.branch_count
        return (voltages.renumbered(np.append(np.arange(count), count + self.outline.ties)),)

    def _with_ties(self, own_w: IntArray | FloatArray) -> IntArray:
        """Append the flows of all tie-lines to those of the own lines. Those of other regions count as zero."""
        tie_w = np.zeros(len(self._whole.tie_ids), dtype=np.int64)
        tie_w[self.outline.ties] = self._tie_flow_exact().rounded()
        return np.append(own_w, tie_w).astype(np.int64)

    def _approach(self, state: IntervalState, price: FloatArray, misplaced: BoolArray) -> None:
        """Move the edges of the price window towards the LMPs, by a distance that doubles with each call.

        A shortage of published steps anywhere can cause extreme LMPs in many regions. If all of them followed at once,
        the top group would get nearly every step of the grid. The nearest misplaced step is always published.
        """
        offered, site = state.steps.price_micro_per_mwh[misplaced], state.steps.bus[misplaced]
        nearest = np.maximum(state.low_price[site] - offered, offered - state.high_price[site]).min()
        margin = max(self._window.half_width_micro_per_mwh, MARGINAL_MICRO)
        distance = nearest + margin * 2.0**state.widenings
        state.widenings += 1
        state.low_price = np.clip(price - margin, state.low_price - distance, state.low_price)
        state.high_price = np.clip(price + margin, state.high_price, state.high_price + distance)

    def _follow(self, result: Result) -> None:
        """Compute the region's dispatch, angles, prices and flows."""
        state, network, buses = self._current, self._region.network, len(self._region.boundary)
        accepted_w = self._assumed_w.copy()
        accepted_w[state.order] = result.accepted_w[: len(state.order)]
        shadow, violation_w = np.zeros((2, network.branch_count), dtype=np.int64)
        lines, losses = slice(self._first_line, self._first_line + len(self._gates)), self._settled_losses(result)
        shadow[self._gates], violation_w[self._gates] = result.shadow_price[lines], result.violation_w[lines]
        sums = (*self._own_rows, *self._cost_rows)
        self._added_price = sum(one.line_price(result.shadow_price)[: len(shadow)] for one in sums)
        at_boundary = result.angle[:buses], result.price[:buses]
        self._extend(Clearing(accepted_w, *at_boundary, shadow, integers(()), violation_w, losses=losses))

    def _extend(self, clearing: Clearing) -> None:
        """Store the region's clearing, given one that has angles and prices only for the boundary buses."""
        network, self._injection_w = self._region.network, self._current.steps.injection_w(clearing.accepted_w)
        np.add.at(self._injection_w, self._link_bus, self._link_sign * self._result.link_w)
        self._injection_w -= 0 if clearing.losses is None else clearing.losses.bus_w
        pull = network.susceptance_w_per_rad * from_fixed(clearing.shadow_price + self._added_price, PRICE_BITS)
        source = np.bincount(network.from_bus, pull, network.bus_count)
        source = source - np.bincount(network.to_bus, pull, network.bus_count)
        price = self._interior.values(clearing.price, source.astype(np.float64), PRICE_BITS)
        angle = self._interior.values(clearing.angle, self._injection_w + network.shift_injection_w, ANGLE_BITS)
        drop = from_fixed(angle[network.from_bus] - angle[network.to_bus], ANGLE_BITS)
        self._flow_w = network.susceptance_w_per_rad * drop + network.shift_flow_w
        self.clearing = replace(clearing, angle=angle, price=price)

    def _settled_losses(self, result: Result) -> Losses | None:
        """Return the losses of a result. Raises ProtocolError if it misstates their prices on the tie-lines."""
        own, ties = self._losses, self._region.network.branch_count + self.outline.ties
        stated = np.where(self._tie_sign > 0, result.from_loss_price, result.to_loss_price)
        due = 0 if own is None else own.line_price(result.shadow_price)[ties]
        due += sum(one.line_price(result.shadow_price)[ties] for one in self._cost_rows)
        expect(bool((stated == due).all()), HUB, "the prices of losses on tie-lines do not follow from the rows")
        if own is None:
            return None
        spared_w = np.zeros_like(own.gates)
        spared_w[own.limits.range_w > 0] = result.accepted_w[len(self._current.order) :]
        own.settle(spared_w, result.shadow_price, result.violation_w)
        return own.limits

    def _loaded_lines(self, margin: float) -> IntArray:
        network = self._region.network
        loaded = loaded_lines(self._flow_w, network.flow_min_w, network.flow_max_w, self._rules, margin)
        loaded[self._gates] = False
        return np.flatnonzero(loaded)

    def _add_gates(self, lines: IntArray) -> None:
        if lines.size:
            self._gates = np.append(self._gates, lines)
            self._factors = np.vstack([self._factors, self._reduction.private_rows(lines)])

    def certify(self) -> bytes:
        """Check the last result in integers, and return the region's certificate. Raises CertificateError."""
        steps, clearing, self.certificate = self._current.steps, self.clearing, self._certified()
        if self._losses is not None and self._losses.limits.toll is not None:
            flow_w = self._with_ties(clearing.flow_w(self._region.network))
            self.clearing = replace(clearing, losses=self._losses.stated(flow_w))
        prices = clearing.price, self._result.shadow_price, self._result.tie_shadow_price
        return Certified(
            self._result_digest,
            self.certificate.objective.exact,
            self.certificate.gap_exact,
            highest_price_micro_per_mwh(steps.price_micro_per_mwh, steps.width_w, clearing.accepted_w, *prices),
            self._by_component(self._injection_w),
            clearing.price[self._link_bus],
            sum_flow_fine=self._sum_flow_fine(clearing),
        ).encode()

    def _certified(self) -> Certificate:
        problem, clearing = Problem(self._region.network, self._current.steps, self._rules), self.clearing
        found = certify_region(problem, clearing, self._tie_terms(), self._injection_w, self._added_price)
        if clearing.losses is None:
            return found
        flow_w = self._with_ties(clearing.flow_w(problem.network))
        gap = clearing.losses.beside(self._voltages()).certified_gap(flow_w, clearing.price, self._rules)
        return replace(found, gap_exact=found.gap_exact + gap)

    def _tie_flow_exact(self) -> WideArray:
        angle, ties, far = self._result.angle, self.outline.ties, slice(len(self._region.boundary), None)
        flow = multiply(
            self._whole.tie_susceptance_w_per_rad[ties], self._tie_sign * (angle[self._tie_end] - angle[far])
        )
        return flow + widened(self._whole.tie_shift_flow_w[ties], ANGLE_BITS)

    def _tie_terms(self) -> TieTerms:
        result, sign, near, far = self._result, self._tie_sign, self._tie_end, slice(len(self._region.boundary), None)
        mu = result.tie_shadow_price + result.from_loss_price + result.to_loss_price + self._own_tie_price
        if self._sums is not None:
            by_sum = result.shadow_price[self._sums.gates], result.violation_w[self._sums.gates]
            mu = mu + self._on_ties.solved(*by_sum).line_price(len(mu))
        slack = sign * (self.clearing.price[self._region.boundary[near]] - result.price[far]) - mu
        susceptance = self._whole.tie_susceptance_w_per_rad[self.outline.ties]
        return TieTerms(self._region.boundary[near], sign, susceptance, self._tie_flow_exact(), slack)

    def close(self) -> None:
        """End an agreed interval. Its prices centre the next window, and its nearly full lines become flowgates."""
        self._last_price = from_fixed(self.clearing.price, PRICE_BITS)
        self._add_gates(self._loaded_lines(WATCH_MARGIN))
