"""The group of all regions, which clears the market.

Its program has the angles of its members' boundary buses as columns, and a balance row for each of these buses. The
steps and flowgates of a member then touch only the member's own buses, so the program is sparse.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import replace

import numpy as np
import scipy.sparse as sp

from coordinator.market.certificate import largest
from coordinator.market.component_balance import ComponentBalance
from coordinator.market.coupling.agreement import Agreement
from coordinator.market.coupling.rounding import rounded_with_links
from coordinator.market.coupling.wire import HUB, expect, integers
from coordinator.market.curved_losses import PRICE_TOLERANCE
from coordinator.market.direct.fair_shares import Effects, Room, Steps, shared_fairly
from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import (
    ANGLE_BITS,
    PRICE_BITS,
    PRICE_LIMIT,
    dot,
    exact_sum,
    from_fixed,
    to_fixed_price,
)
from coordinator.market.flowgate_prices import solve_flowgates
from coordinator.market.flowgate_program import BUS_ROW, POWER_UNIT_W, FlowgateProgram, Optimum, RowCosts
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.row_costs import cost_of_rows
from coordinator.market.tree.hub import GroupHub
from coordinator.market.tree.layout import GroupNetwork
from coordinator.market.tree.messages import Result
from coordinator.market.tree.proof import agreement, checked_link_w
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2
from topology.arrays import FloatArray, IntArray

FEW_STEPS = 400
"""The solver begins with at least this many steps."""
_STEPS_PER_ROW = 8
_PRICE_ROUNDING = 1 << PRICE_BITS
"""The prices of two solvers may differ by one micro-unit per MWh."""


class TopGroup(GroupHub):
    """The hub at the top of a tree. Its boundary buses are the reference buses, one in each component."""

    def __init__(self, network: GroupNetwork, rules: MarketRules, asset: str) -> None:
        super().__init__(network, rules, asset)
        self._free = np.delete(np.arange(network.size), network.boundary)
        self._last: Optimum | None = None

    def begin(self, interval: pb.Interval, commitments: Sequence[bytes], beacon: bytes = b"") -> None:
        """Start an interval. `beacon` is as in `Hub.start`. Raises ProtocolError."""
        self.start(interval, commitments)
        self._seed = hashlib.sha256(beacon + interval.SerializeToString(deterministic=True)).digest()

    def clear(self) -> list[bytes]:
        """Clear the published steps within the known limits, and return each member's result. Raises SolverError."""
        result, balanced, price_reach = self._cleared()
        return self._divide(result, balanced=balanced, price_reach=price_reach)

    def clear_like(self, results: Sequence[bytes]) -> list[bytes]:
        """Clear the market, but take the dispatch of another node's `results`, which may be any of the optimal ones.

        Raises ProtocolError unless it is feasible, and as cheap as the own one at the same prices. Also raises
        CertificateError and SolverError.
        """
        (own, balanced, most_reach), stated = self._cleared(), self._joined(None, results)[1]
        stated = stated._replace(angle=own.angle)
        # A quadratic solver is less exact than a linear one. The regions check the prices of their losses themselves.
        allowed = PRICE_TOLERANCE if self._cost_gates.size else _PRICE_ROUNDING
        for mine, theirs in ((own.price, stated.price), (own.shadow_price, stated.shadow_price)):
            expect(largest(mine - theirs) <= allowed, HUB, "its prices do not follow the price rule")
        price_reach = tree_pb2.MemberResult.FromString(results[0]).price_reach
        expect(price_reach <= most_reach + allowed, HUB, "it calls for more offers than its dispatch could use")
        extra = self._cost_exact(stated) - self._cost_exact(own)
        expect(2 * extra <= self.rules.gap_floor_micro_per_h * MICRO, HUB, "its dispatch is not the cheapest")
        expect(
            np.array_equal(self._supply_w(own), self._supply_w(stated)), HUB, "its dispatch does not meet the demand"
        )
        checked_link_w(self.network, stated.link_w)
        divided, size = self._divide(stated, balanced=balanced, price_reach=price_reach), self.network.size
        flow_w = self._rows_w(stated)[size:] + self._angle_rows @ from_fixed(self.shared.angle[:size], ANGLE_BITS)
        low_w, high_w = integers(one.flow_min_w for one in self.gates), integers(one.flow_max_w for one in self.gates)
        excess_w = np.maximum(flow_w - high_w, low_w - flow_w) - stated.violation_w
        expect(excess_w.max(initial=0) <= self.rules.tolerance_w, HUB, "its dispatch overloads a flowgate")
        return divided

    def _cost_exact(self, result: Result) -> int:
        penalty = exact_sum(result.violation_w) * self.rules.line_violation_micro_per_mwh
        cost = dot(self._pooled.price_micro_per_mwh, result.accepted_w) + penalty
        if self._cost_gates.size:
            cost += round(cost_of_rows(self._costs, self._flows_w(self._rows_w(result))[self._cost_gates]))
        return cost

    @property
    def _costs(self) -> RowCosts:
        """The rows with a cost, by their places in the program."""
        costs = [gate.cost for gate in self.gates if gate.cost is not None]
        return RowCosts.of(len(self._free) + len(self.gates) - len(costs), costs)

    def _flows_w(self, rows_w: FloatArray) -> FloatArray:
        """Return the flow on each flowgate, given the value of each row of the pool."""
        network = self.network
        angle = network.reduction.angles(rows_w[: network.size], np.zeros(len(network.boundary)))
        return np.asarray(rows_w[network.size :] + self._angle_rows @ angle)

    def _supply_w(self, result: Result) -> IntArray:
        """Return what the published steps and the links inject into each component."""
        ends, supply_w = self.network.public.link_ends, np.zeros_like(self._pooled.base_w)
        np.add.at(supply_w, self._pooled.component, result.accepted_w)
        np.add.at(supply_w, integers(end.component for end in ends), integers(end.sign for end in ends) * result.link_w)
        return supply_w

    def _cleared(self) -> tuple[Result, bool, int]:
        """Return the optimum in integers, whether it balances the grid, and its `price_reach`."""
        pool, public, buses = self._pooled, self.network.public, len(self._free)
        lines, steps, (quantity_w, optimum) = public.interconnection, len(pool.width_w), self._solved()
        if self.rules.is_exact:
            quantity_w = self._shared_w(quantity_w, optimum)
        imbalance_w, zero = np.rint(optimum.imbalance_w).astype(np.int64), np.zeros_like(pool.base_w)
        link_w = np.rint(optimum.quantity_w[steps + buses :]).astype(np.int64)
        links = np.clip(link_w, lines.link_min_w, lines.link_max_w), lines.link_min_w, lines.link_max_w
        total_w = imbalance_w + np.rint(optimum.leftover_w).astype(np.int64) - pool.base_w
        accepted_w, link_w = rounded_with_links(public, quantity_w, pool.width_w, pool.component, links, total_w, zero)
        result = Result(
            angle=zero,
            price=to_fixed_price(optimum.energy_price),
            tie_shadow_price=zero[:0],
            tie_violation_w=zero[:0],
            accepted_w=accepted_w,
            shadow_price=to_fixed_price(optimum.shadow_price[buses:]),
            violation_w=np.rint(np.abs(optimum.violation_w[buses:])).astype(np.int64),
            link_w=link_w[integers(end.link for end in public.link_ends)],
        )
        return result, not imbalance_w.any(), self._price_reach(optimum)

    def _price_reach(self, optimum: Optimum) -> int:
        """Return how far the pricing run has moved any LMP at most, if the rest of a bound is worth using.

        A watt changes no flow by more than a watt. The energy price counts twice, because it also pays for losses.
        """
        if (before := optimum.dispatch_prices) is None:
            return 0
        of_limits = np.abs(optimum.shadow_price - before.shadow_price)[len(self._free) + len(self._no_losses) :].sum()
        reach = 2 * np.abs(optimum.energy_price - before.energy_price).max() + of_limits
        return min(round(float(reach) * (1 << PRICE_BITS)), PRICE_LIMIT)

    def _solved(self) -> tuple[FloatArray, Optimum]:
        """Return the accepted power of each step, and the optimum.

        The solver begins with the steps nearest to the last prices, and with the limits that were binding then.
        """
        pool, buses, steps = self._pooled, len(self._free), len(self._pooled.width_w)
        likely, margin = np.arange(buses + len(self.gates)) < buses + self._standing, self._margin()
        if self._last is not None:
            likely[np.flatnonzero(self._last.shadow_price)] = True
        nearest = np.argsort(np.abs(margin), kind="stable")[: max(FEW_STEPS, _STEPS_PER_ROW * int(likely.sum()))]
        assumed_w = np.where(margin < 0, pool.width_w, 0)
        program = self._program(assumed_w)
        first = np.append(np.union1d(nearest, program.anchors), np.arange(steps, program.balance.columns))
        optimum = solve_flowgates(program, likely, first)
        # The rows with a cost have other places in the next round.
        self._last = replace(optimum, shadow_price=optimum.shadow_price[: buses + len(self.lasting)])
        return assumed_w + optimum.quantity_w[:steps], optimum

    def _shared_w(self, accepted_w: FloatArray, optimum: Optimum) -> FloatArray:
        """Return the accepted power of each step by the fair rule."""
        pool, network, ends = self._pooled, self.network, self.network.public.link_ends
        size, sites, zero = network.size, pool.factors.shape[1], np.zeros(len(network.boundary))

        def of_weights(weights: FloatArray) -> FloatArray:
            by_row = np.append(network.reduction.angles(self._angle_rows.T @ weights, zero), weights)
            return np.asarray(by_row @ pool.factors)[pool.step_site]

        link_w = [end.sign * optimum.quantity_w[len(accepted_w) + len(self._free) + end.link] for end in ends]
        site_w = np.bincount(np.append(pool.step_site, pool.link_site), np.append(accepted_w, link_w), sites)
        flow_w = self._flows_w(pool.fixed_w + pool.factors @ site_w)
        effects = Effects(
            lambda move_w: self._flows_w(pool.factors @ np.bincount(pool.step_site, move_w, sites)), of_weights
        )
        room = flow_w - [one.flow_min_w for one in self.gates], [one.flow_max_w for one in self.gates] - flow_w
        on_losses = pool.factors[size : size + len(self._no_losses)].sum(axis=0)
        loss_factors = np.asarray(on_losses, dtype=np.float64)[:, pool.step_site]
        steps = Steps.of(pool.price_micro_per_mwh, pool.width_w, accepted_w, pool.component, loss_factors)
        is_priced = optimum.shadow_price[len(self._free) :] != 0
        # A flow with a curvature cannot change for free, although its marginal cost may be 0.
        is_priced[self._cost_gates] = True
        return shared_fairly(steps, Room(effects, *room, is_priced))

    def _margin(self) -> FloatArray:
        """Return the price of each published step, less its LMP in the last optimum. The first guess is the median."""
        pool, last, price = self._pooled, self._last, self._pooled.price_micro_per_mwh.astype(np.float64)
        if last is None:
            return price - np.median(price) if price.size else price
        by_row = np.zeros(pool.factors.shape[0])
        by_row[self._rows[: len(last.shadow_price)]] = last.shadow_price
        return np.asarray(price - last.energy_price[pool.component] - (by_row @ pool.factors)[pool.step_site])

    @property
    def _rows(self) -> IntArray:
        """The rows of the pool that the program has. The balance of a component replaces that of its reference bus."""
        return np.append(self._free, self.network.size + np.arange(len(self.gates)))

    def _program(self, assumed_w: IntArray) -> FlowgateProgram:
        """Return the program whose columns are each step's change from `assumed_w`, the angles and the links."""
        network, pool, free, gates = self.network, self._pooled, self._free, self.gates
        lines, ends, components = network.public.interconnection, network.public.link_ends, len(pool.base_w)
        link, sign, links = integers(end.link for end in ends), integers(end.sign for end in ends), len(lines.link_ids)
        link_ends = network.public.link_components()
        sites = pool.factors.shape[1]
        by_link = pool.factors @ sp.csc_matrix((sign, (pool.link_site, link)), (sites, links))
        by_angle = sp.vstack([-network.laplacian, self._angle_rows], format="csc")[:, free] / POWER_UNIT_W
        distinct = sp.csc_matrix(sp.hstack([pool.factors, by_angle, by_link], format="csc"))[self._rows]
        zero, in_no_balance = np.zeros(len(free)), np.full(len(free), components)
        return FlowgateProgram(
            price_micro_per_mwh=np.concatenate([pool.price_micro_per_mwh, zero, np.zeros(links)]),
            lower_w=np.concatenate([-assumed_w, zero - np.inf, lines.link_min_w]),
            upper_w=np.concatenate([pool.width_w - assumed_w, zero + np.inf, lines.link_max_w]),
            balance=ComponentBalance.of(components, np.append(pool.component, in_no_balance), *link_ends),
            factors=distinct[:, np.append(pool.step_site, np.arange(sites, distinct.shape[1]))],
            base_w=(pool.base_w + np.bincount(pool.component, assumed_w, components)).astype(np.float64),
            gate_base_w=(pool.fixed_w + pool.factors @ np.bincount(pool.step_site, assumed_w, sites))[self._rows],
            gate_min_w=np.append(zero, [gate.flow_min_w for gate in gates]),
            gate_max_w=np.append(zero, [gate.flow_max_w for gate in gates]),
            row_names=[
                *(f"balance/{component}" for component in range(components)),
                *(f"{BUS_ROW}{bus}" for bus in free),
                *(gate.name for gate in gates),
            ],
            line_violation_micro_per_mwh=self.rules.line_violation_micro_per_mwh,
            unpublished_more_w=pool.unpublished_more_w,
            unpublished_less_w=pool.unpublished_less_w,
            rules=self.rules,
            unpublished_supply_w=pool.unpublished_supply_w,
            anchors=np.flatnonzero(pool.width_w == 0),
            costs=self._costs,
            seed=self._seed,
            step_count=self.committed_steps,
        )

    def tally(self, votes: Sequence[bytes]) -> bool:
        """Return True if the last result is final. Raises ProtocolError and CertificateError."""
        is_final = self.count_votes(votes)
        if is_final:
            self.check_balanced()
        return is_final

    def check_balanced(self) -> None:
        """Raise CertificateError if the last result, to which nobody objects, leaves demand unmet."""
        if not self._balanced:
            problem = "no offer can make supply meet demand; check the minimum flows of controllable links"
            raise CertificateError("balance", "interconnection", problem)

    def agree(self, certificates: Sequence[bytes]) -> Agreement:
        """Check the members' certificates of the final result. Raises ProtocolError and CertificateError."""
        return agreement(self.network, self._exchanges(certificates), self.rules)
