"""A region's side of the coupling in a tree. It knows its own grid and offers, and the tie-lines that leave it."""

from __future__ import annotations

import numpy as np

from coordinator.market.certificate import Certificate, TieTerms, certify_region, highest_price_micro_per_mwh
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.coupling.interval_state import MARGINAL_MICRO, IntervalState, PublicationWindow
from coordinator.market.coupling.public import WATCH_MARGIN, loaded_lines, objection_margin
from coordinator.market.coupling.region import OfferingRegion
from coordinator.market.coupling.wire import integers
from coordinator.market.fixed_point import ANGLE_BITS, FACTOR_BITS, PRICE_BITS, from_fixed, multiply, to_fixed, widened
from coordinator.market.offers import MarketRules, StepTable
from coordinator.market.tree.layout import Interior, Outline
from coordinator.market.tree.messages import ACCEPT, FACTOR_TYPE, Certified, Result, digest, parsed_result
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.regions import Interconnection, RegionGrid


class MemberRegion(OfferingRegion):
    """A region in a group. `region.index` is its place among the group's members.

    `clearing` is the region's part of the last result, and `certificate` that of the last certified one.
    """

    clearing: Clearing
    certificate: Certificate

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

    def join(self, topology_id: bytes) -> None:
        """Join the group whose members have this topology."""
        self._scope.topology_id = topology_id

    def commit(self, interval: pb.Interval, steps: StepTable, window: PublicationWindow) -> bytes:
        """Return the commitment to these offer steps. Without earlier prices, the region expects those of autarky."""
        if self._last_price is None and steps.count:
            order = np.argsort(steps.price_micro_per_mwh, kind="stable")
            marginal = np.searchsorted(np.cumsum(steps.width_w[order])[:-1], steps.withdrawal_w.sum())
            self.expect_prices(np.full(len(steps.withdrawal_w), float(steps.price_micro_per_mwh[order[marginal]])))
        return super().commit(interval, steps, window)

    def watch(self, lines: IntArray) -> None:
        """Replace the flowgates by these lines. From now on, each submission has all flowgates, as `resume` needs."""
        self._factors, self._gates, self._repeats_gates = self._factors[: len(self._region.boundary)], lines[:0], True
        self._add_gates(lines)

    def lines_to_watch(self) -> IntArray:
        """Return the flowgates for the next interval, if the last result is agreed."""
        return np.append(self._gates, self._loaded_lines(WATCH_MARGIN))

    @property
    def published_steps(self) -> int:
        """Number of offer steps that the region has published in this interval."""
        return len(self._current.order)

    def submit(self) -> bytes:
        """Publish the offer steps in the price window, and the flowgates that the group lacks."""
        state, network = self._current, self._region.network
        state.published |= state.inside
        chosen = np.flatnonzero(state.published)
        state.order = chosen[np.argsort(state.leaf_of_step[chosen])]
        self._assumed_w = np.where(self._inframarginal(state), state.steps.width_w, 0)
        base = state.steps.injection_w(self._assumed_w)
        fixed_w = self._factors @ (base + network.shift_injection_w)
        fixed_w[len(self._region.boundary) :] += network.shift_flow_w[self._gates]
        sites = np.unique(np.append(state.steps.bus[chosen], self._link_bus))
        factors = to_fixed(self._factors[:, sites[np.argsort(self._pseudonym[sites])]], FACTOR_BITS)
        new, self._gates_sent = self._gates[0 if self._repeats_gates else self._gates_sent :].tolist(), len(self._gates)
        message = tree_pb2.MemberSubmission(
            scope=self._scope,
            steps=self._opened_steps(state.order, self._by_component(base), fixed_w),
            flowgates=[self._lines.flowgate(line, splits_grid=False) for line in new],
            factors=factors.astype(FACTOR_TYPE).tobytes(),
        )
        return message.SerializeToString(deterministic=True)

    def _by_component(self, power_w: IntArray) -> IntArray:
        total_w = np.zeros(self._component_count, dtype=np.int64)
        np.add.at(total_w, self._component, power_w)
        return total_w

    def vote(self, data: bytes) -> bytes:
        """Accept a round's result, or object with a new submission. Raises ProtocolError.

        The region objects if one of its lines is overloaded, or if an unpublished offer step is misplaced.
        """
        state, buses = self._current, len(self._region.boundary)
        message = parsed_result(data, self._scope, state.interval, state.round + 1)
        result = Result.read(message, buses, len(self._tie_end), len(self._link_bus), self._rules)
        result.check_answers(state.steps.width_w[state.order], len(self._gates))
        state.round += 1
        self._follow(result)
        self._result, self._result_digest = result, digest(data)
        price = from_fixed(self.clearing.price, PRICE_BITS)
        misplaced = self._misplaced(state, price)
        if misplaced.any():
            self._approach(state, price, misplaced)
        elif not (message.balanced and self._loaded_lines(0).size):
            return ACCEPT
        if message.balanced:
            self._add_gates(self._loaded_lines(objection_margin(state.round)))
        return self.submit()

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
        accepted_w[state.order] = result.accepted_w
        self._injection_w = state.steps.injection_w(accepted_w)
        np.add.at(self._injection_w, self._link_bus, self._link_sign * result.link_w)
        shadow, violation_w = np.zeros((2, network.branch_count), dtype=np.int64)
        shadow[self._gates], violation_w[self._gates] = result.shadow_price, result.violation_w
        pull = network.susceptance_w_per_rad * from_fixed(shadow, PRICE_BITS)
        source = np.bincount(network.from_bus, pull, network.bus_count)
        source = source - np.bincount(network.to_bus, pull, network.bus_count)
        price = self._interior.values(result.price[:buses], source.astype(np.float64), PRICE_BITS)
        angle = self._interior.values(result.angle[:buses], self._injection_w + network.shift_injection_w, ANGLE_BITS)
        drop = from_fixed(angle[network.from_bus] - angle[network.to_bus], ANGLE_BITS)
        self._flow_w = network.susceptance_w_per_rad * drop + network.shift_flow_w
        self.clearing = Clearing(accepted_w, angle, price, shadow, np.zeros(0, dtype=np.int64), violation_w)

    def _loaded_lines(self, margin: float) -> IntArray:
        network = self._region.network
        loaded = loaded_lines(self._flow_w, network.flow_min_w, network.flow_max_w, self._rules.overload_w(), margin)
        loaded[self._gates] = False
        return np.flatnonzero(loaded)

    def _add_gates(self, lines: IntArray) -> None:
        if lines.size:
            self._gates = np.append(self._gates, lines)
            self._factors = np.vstack([self._factors, self._reduction.private_rows(lines)])

    def certify(self) -> bytes:
        """Check the last result in integers, and return the region's certificate. Raises CertificateError."""
        steps, clearing = self._current.steps, self.clearing
        problem = Problem(self._region.network, steps, self._rules)
        self.certificate = certify_region(problem, clearing, self._tie_terms(), self._injection_w)
        prices = clearing.price, clearing.shadow_price, self._result.tie_shadow_price
        return Certified(
            self._result_digest,
            self.certificate.objective.exact,
            self.certificate.gap_exact,
            highest_price_micro_per_mwh(steps.price_micro_per_mwh, steps.width_w, clearing.accepted_w, *prices),
            self._by_component(self._injection_w),
            clearing.price[self._link_bus],
        ).encode()

    def _tie_terms(self) -> TieTerms:
        result, ties, sign, near = self._result, self.outline.ties, self._tie_sign, self._tie_end
        far, susceptance = slice(len(self._region.boundary), None), self._whole.tie_susceptance_w_per_rad[ties]
        flow = multiply(susceptance, sign * (result.angle[near] - result.angle[far]))
        flow = flow + widened(self._whole.tie_shift_flow_w[ties], ANGLE_BITS)
        slack = sign * (result.price[near] - result.price[far]) - result.tie_shadow_price
        return TieTerms(self._region.boundary[near], sign, susceptance, flow, slack)

    def close(self) -> None:
        """End an agreed interval. Its prices centre the next window, and its nearly full lines become flowgates."""
        self._last_price = from_fixed(self.clearing.price, PRICE_BITS)
        self._add_gates(self._loaded_lines(WATCH_MARGIN))
