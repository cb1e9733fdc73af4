"""One region's side of the coupling. It knows its own grid, its own offers and public messages, and nothing else.

Methods take and return messages as bytes, in the order of `protos/gridaccord/v1/coupling.proto`. Between intervals the
region keeps the last prices and its factors. A factor says how much flows on a flowgate (a line whose limit the hub
enforces) if one bus injects 1 W.

An offer step is an amount of power with a price. Each offer is at a site, which is a bus or a converter. The region
publishes only the offer steps in its price window: a range around the prices that it expects.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import numpy as np

from coordinator.ledger.formats.merkle import MerkleTree, SaltTree, leaf_hash
from coordinator.market.certificate import Certificate, certify_region, largest
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.component_balance import ComponentBalance
from coordinator.market.coupling.interval_state import (
    BoundaryValues,
    IntervalState,
    PublicationWindow,
    RegionLimits,
    RoundResult,
)
from coordinator.market.coupling.public import (
    TIE,
    WATCH_MARGIN,
    ActiveFlowgate,
    PublicNetwork,
    flowgate_content,
    loaded_lines,
    objection_margin,
)
from coordinator.market.coupling.wire import (
    FINE_BITS,
    HUB,
    expect,
    expect_scope,
    from_bitmap,
    from_fine,
    integers,
    only,
    overwritten,
    parse,
    runs,
    scattered,
    step_contents,
    to_fine,
)
from coordinator.market.errors import ProtocolError
from coordinator.market.fixed_point import (
    ANGLE_BITS,
    FACTOR_BITS,
    PRICE_BEYOND_RANGE,
    PRICE_BITS,
    PRICE_LIMIT,
    from_fixed,
    scaled,
    to_fixed,
    to_fixed_price,
)
from coordinator.market.flowgate_program import ROOM_W
from coordinator.market.offers import MarketRules, StepKind, StepTable
from coordinator.market.sites import component_at_sites, converted_steps, injection_at_buses, values_at_sites
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import UNLIMITED_W
from topology.kron import KronReduction
from topology.regions import RegionGrid

ANGLE_LIMIT = 1 << 52
"""Announced angles must be below this value, so that computations with them cannot overflow."""
MISPLACED_TOLERANCE_MICRO = 0.5
"""The tolerance for deciding whether an unpublished offer step is misplaced, in micro-units per MWh.

A region assumes that cheap unpublished steps are accepted, and that expensive ones are rejected. A step is misplaced if
its LMP contradicts this assumption. For example, a step priced at 30 was assumed to be rejected, but its LMP is 35.
"""


class RegionAgent:
    """A region's side of the protocol. Pseudonyms and salts derive from `secret`, which the region never sends."""

    def __init__(self, region: RegionGrid, rules: MarketRules, secret: bytes, asset: str = "EUR") -> None:
        self.index = region.index
        self.name = region.name
        self._region = region
        self._rules = rules
        self._secret = secret
        self._scope = pb.Scope(carrier="electricity", asset=asset, region=region.index)
        self._reduction = KronReduction(region)
        size = len(region.network.site_ids)
        order = np.random.default_rng(int.from_bytes(self._derive(b"pseudonyms"), "big")).permutation(size)
        self._pseudonym = order.astype(np.int64)
        self._line_position = {branch: i for i, branch in enumerate(region.network.branch_ids)}
        self._drop_flowgates()
        self._last_price: FloatArray | None = None
        self._state: IntervalState | None = None
        self._result: RoundResult | None = None
        self._commit_lines()

    def _drop_flowgates(self) -> None:
        network = self._region.network
        self._openings: tuple[bytes, ...] = ()
        self._gates: list[ActiveFlowgate] = []
        self._factors: FloatArray = np.zeros((0, len(network.site_ids)))
        self._sent: BoolArray = np.zeros((0, len(network.site_ids)), dtype=np.bool_)
        self._in_force: BoolArray = np.zeros(network.branch_count, dtype=np.bool_)
        self._gate_line: IntArray = np.zeros(0, dtype=np.int64)

    def _derive(self, *parts: bytes) -> bytes:
        return hashlib.sha256(b"\0".join((self._secret, self.name.encode(), *parts))).digest()

    def _commit_lines(self) -> None:
        """Build a salted Merkle tree of all lines that have a flow limit.

        The tree later proves that a published flowgate is one of these lines.
        """
        network = self._region.network
        limited = (network.flow_min_w > -UNLIMITED_W) | (network.flow_max_w < UNLIMITED_W)
        self._limited_lines = np.flatnonzero(limited)
        self._limited: BoolArray = limited
        self._line_rows_fine = to_fine(self._reduction.boundary_rows(self._limited_lines))
        self._line_leaf = {int(line): leaf for leaf, line in enumerate(self._limited_lines)}
        self._line_salts = SaltTree(self._derive(b"lines"), len(self._limited_lines)).salts
        self._line_tree = MerkleTree(
            [
                leaf_hash(self._line_salts[leaf] + self._line_content(int(line), leaf))
                for leaf, line in enumerate(self._limited_lines)
            ]
        )

    def _line_content(self, line: int, leaf: int) -> bytes:
        network = self._region.network
        row = self._line_rows_fine[leaf]
        return flowgate_content(
            network.branch_ids[line], row, int(network.flow_min_w[line]), int(network.flow_max_w[line])
        )

    def boundary_equivalent(self) -> bytes:
        """Return the message that the region publishes once per topology."""
        network, boundary = self._region.network, self._region.boundary
        laplacian = self._reduction.laplacian
        return pb.BoundaryEquivalent(
            scope=self._scope,
            boundary_bus=[network.bus_ids[i] for i in boundary],
            internal_component=network.components[boundary].tolist(),
            laplacian_fine=to_fine(laplacian[np.triu_indices(len(boundary))]).tolist(),
            topology_root=self._line_tree.root,
            topology_size=self._line_tree.size,
            link_end=[
                pb.LinkEnd(
                    link=end.link,
                    bus=int(self._pseudonym[end.bus]),
                    internal_component=int(network.components[end.bus]),
                    delivers=end.sign > 0,
                )
                for end in self._region.link_ends
            ],
        ).SerializeToString(deterministic=True)

    def join(self, public: PublicNetwork) -> None:
        """Join the interconnection formed by all boundary equivalents, starting with no active flowgates."""
        self._drop_flowgates()
        self._public = public
        self._block = public.interconnection.boundary_of(self.index)
        self._scope.topology_id = public.topology_id
        components = self._region.network.components
        labels = public.component_of(self.index, components[self._region.boundary])
        self._component = labels[components]
        self._site_component = component_at_sites(self._component, public.component_count, self._region.network)

    def expect_prices(self, price: FloatArray | None) -> None:
        """Set the expected price at each of the region's sites, in micro-units per MWh.

        In the first round, the region publishes the offers near these prices. With None, it publishes every offer.
        """
        self._last_price = price

    def commit(self, interval: pb.Interval, steps: StepTable, window: PublicationWindow) -> bytes:
        """Store the offer steps at gate closure, and return a message with their Merkle root (the commitment).

        `window` selects the steps that the region publishes first.
        """
        if self._last_price is None:
            reference = np.zeros(len(self._region.network.site_ids))
            reach = self._rules.value_of_lost_load_micro_per_mwh - 0.5
        else:
            reference = self._last_price
            reach = window.reach(steps, reference)
        order = np.argsort(steps.price_micro_per_mwh - reference[steps.bus], kind="stable")
        leaf_of_step = np.empty_like(order)
        leaf_of_step[order] = np.arange(len(order))
        offered = np.stack([steps.bus, steps.price_micro_per_mwh, steps.width_w]).astype(">i8").tobytes()
        about = interval.SerializeToString(deterministic=True) + hashlib.sha256(offered).digest()
        salts = SaltTree(self._derive(b"offers", about), steps.count)
        tree = MerkleTree(self._leaf_hashes(steps, order, salts))
        self._window = window
        self._state = IntervalState(
            interval=interval,
            steps=steps,
            low_price=reference - reach,
            high_price=reference + reach,
            leaf_of_step=leaf_of_step,
            tree=tree,
            salts=salts,
            published=np.zeros(steps.count, dtype=np.bool_),
            order=np.zeros(0, dtype=np.int64),
        )
        if self._last_price is not None and len(self._region.network.markets) > 1:
            self._widen_for_carriers(self._state, reference)
        commitment = pb.IntervalCommitment(interval=interval, offers_root=tree.root, offers_size=tree.size)
        return pb.OfferCommitment(scope=self._scope, intervals=[commitment]).SerializeToString(deterministic=True)

    def _widen_for_carriers(self, state: IntervalState, reference: FloatArray) -> None:
        """Widen the price window in a grid with several carriers, so that a few more offers are published.

        A carrier such as heat has few offers, so its price can jump out of the window. For each component (a connected
        part of the grid), the region checks whether it can match its own supply and demand. It may use only links and
        the offer steps in the window. If these are not enough, it widens the window to the next offer by price.

        If other regions share the component, they can move its price. The region then also publishes up to two offers
        of converters. One is the first to react if the price rises. The other is the first to react if it falls.
        """
        steps, network, public = state.steps, self._region.network, self._public.interconnection
        balance = self._balance(steps)
        least_w = np.where(self._inframarginal(state), steps.width_w, 0)
        net_w = np.bincount(
            self._component, injection_at_buses(network, steps.injection_w(least_w)), balance.components
        )
        nothing = np.zeros(steps.count)
        more_w, less_w = balance.room(nothing, nothing, np.where(state.inside, steps.width_w, 0.0))
        for end in self._region.link_ends:
            limits_w = end.sign * public.link_min_w[end.link], end.sign * public.link_max_w[end.link]
            more_w[self._component[end.bus]] += max(limits_w)
            less_w[self._component[end.bus]] -= min(limits_w)
        shared = np.isin(balance.row, self._public.impedance.component[public.tie_from])
        at_converter = steps.bus[balance.column] >= network.bus_count
        for sign, spare_w in ((1, more_w + net_w), (-1, less_w - net_w)):
            state.widen_to_next(balance, reference, sign, spare_w[balance.row] < ROOM_W)
            state.widen_to_next(balance, reference, sign, shared & at_converter)

    def _balance(self, steps: StepTable) -> ComponentBalance:
        site, none = steps.bus, np.zeros(0, dtype=np.int64)
        converted = converted_steps(self._region.network, site, self._component)
        return ComponentBalance.of(self._public.component_count, self._site_component[site], none, none, converted)

    def _leaf_hashes(self, steps: StepTable, order: IntArray, salts: SaltTree) -> list[bytes]:
        site = steps.bus[order]
        columns = (self._pseudonym[site], steps.price_micro_per_mwh[order], steps.width_w[order])
        converted = converted_steps(self._region.network, site, self._component)
        contents = step_contents((*columns, self._site_component[site]), converted)
        return [leaf_hash(salt + content) for salt, content in zip(salts.salts, contents, strict=True)]

    @property
    def _current(self) -> IntervalState:
        if self._state is None:
            raise ProtocolError(self.index, "no interval is committed; commit offers first")
        return self._state

    @property
    def _round_result(self) -> RoundResult:
        if self._result is None:
            raise ProtocolError(HUB, "a boundary state arrived before the round's result; send the result first")
        return self._result

    def _from_hub(self, kind: type[Any], message: bytes) -> Any:
        """Parse a message from the hub about the current interval."""
        parsed = parse(kind, message, HUB)
        expect_scope(parsed.scope, self._scope, HUB)
        interval = only(parsed.intervals, HUB)
        expect(interval.interval == self._current.interval, HUB, "it sent a message about another interval")
        return interval

    def open_round(self, message: bytes) -> None:
        """Activate the flowgates that the hub announces, in the announced order."""
        opening = self._from_hub(pb.RoundOpening, message)
        expect(
            opening.round == self._current.round + 1,
            HUB,
            f"round {opening.round} cannot follow round {self._current.round}",
        )
        self._put_in_force(message)

    def resume(self, openings: Sequence[bytes]) -> None:
        """Activate exactly the flowgates named in these hub announcements.

        Floating-point results can depend on which factors are computed together, so each announcement is processed
        separately. A restarted node then gets exactly the same factors as a node that kept running. The region's next
        submission publishes all factors again.
        """
        if self._openings != tuple(openings[: len(self._openings)]):
            self._drop_flowgates()
        for message in openings[len(self._openings) :]:
            self._put_in_force(message)
        self._sent[:] = False

    def _put_in_force(self, message: bytes) -> None:
        parsed = parse(pb.RoundOpening, message, HUB)
        expect_scope(parsed.scope, self._scope, HUB)
        self.activate(self._public.opened_flowgates(only(parsed.intervals, HUB)))
        self._openings = (*self._openings, message)

    def activate(self, gates: list[ActiveFlowgate]) -> None:
        """Compute the region's factors on new flowgates.

        An injection affects every flowgate through the region's boundary buses. It also affects the region's own lines
        directly. `KronReduction.private_rows` gives this direct part.
        """
        if not gates:
            return
        rows = np.array([gate.row[self._block] for gate in gates])
        factors = self._reduction.bus_factors(rows)
        lines = np.array([self._own_line(gate) for gate in gates], dtype=np.int64)
        own = np.flatnonzero(lines >= 0)
        if own.size:
            factors[own] += self._reduction.private_rows(lines[own])
        factors = values_at_sites(self._region.network, factors)
        self._in_force[lines[own]] = True
        self._gates += gates
        self._gate_line = np.concatenate([self._gate_line, lines])
        self._factors = np.vstack([self._factors, factors])
        self._sent = np.vstack([self._sent, np.zeros(factors.shape, dtype=np.bool_)])

    def limits(self) -> RegionLimits:
        """Return the limits that the hub enforces now. The first region counts the phase shifters of tie-lines."""
        gates, network = self._gates, self._region.network
        fixed_w = self._loading_w(np.zeros(network.bus_count, dtype=np.int64))
        if self.index == 0:
            fixed_w += from_fine(integers(gate.base_fine for gate in gates))
        low, high = integers(gate.flow_min_w for gate in gates), integers(gate.flow_max_w for gate in gates)
        return RegionLimits(tuple(gate.name for gate in gates), low, high, self._factors, fixed_w)

    def _loading_w(self, injection_w: IntArray) -> FloatArray:
        """Return the flow on each flowgate that these bus injections and the region's phase shifters cause."""
        network, own = self._region.network, self._gate_line >= 0
        loading = self._factors[:, : network.bus_count] @ (injection_w + network.shift_injection_w)
        loading[own] += network.shift_flow_w[self._gate_line[own]]
        return np.asarray(loading)

    def _own_line(self, gate: ActiveFlowgate) -> int:
        return self._line_position[gate.branch] if gate.owner == self.index else -1

    def submit(self) -> bytes:
        """Return the region's submission for the next round.

        The submission publishes the offer steps in the current price window, unless an earlier round has published
        them. Cheaper steps are assumed to be accepted, and only their totals are published.
        """
        state, network = self._current, self._region.network
        steps = state.steps
        state.round += 1
        self._result = None
        new = np.flatnonzero(state.inside & ~state.published)
        new = new[np.argsort(state.leaf_of_step[new])]
        state.published[new] = True
        state.order = np.concatenate([state.order, new])
        site_w = steps.injection_w(np.where(self._inframarginal(state), steps.width_w, 0))
        base = injection_at_buses(network, site_w)
        per_component = np.zeros(self._public.component_count, dtype=np.int64)
        np.add.at(per_component, self._component, base)
        more, less = self._unpublished_room_w(state)
        leaves = state.leaf_of_step[new]
        several = self._public.component_count > 1
        converted = converted_steps(network, steps.bus[new], self._component)
        message = pb.IntervalSubmission(
            interval=state.interval,
            round=state.round,
            base_w=per_component.tolist(),
            flowgate_loading_fine=to_fine(self._loading_w(base)).tolist(),
            leaf=runs(leaves),
            bus=self._pseudonym[steps.bus[new]].tolist(),
            price_micro_per_mwh=steps.price_micro_per_mwh[new].tolist(),
            width_w=steps.width_w[new].tolist(),
            salt_seed=state.salts.reveal(leaves.tolist()),
            proof=state.tree.open(leaves.tolist()),
            factors=self._unsent_factors(),
            component=self._site_component[steps.bus[new]].tolist() if several else [],
            unpublished_more_w=more.tolist(),
            unpublished_less_w=less.tolist(),
            converted_step=converted.step.tolist(),
            converted_component=converted.component.tolist(),
            converted_ratio=converted.ratio.tolist(),
            base_rest_fine=self._rest_fine(site_w[network.bus_count :]),
        )
        return pb.Submission(scope=self._scope, intervals=[message]).SerializeToString(deterministic=True)

    def _rest_fine(self, drawn_w: IntArray) -> list[int]:
        """Return each component's rounding error (exact minus rounded injection) when converters draw `drawn_w`."""
        if not drawn_w.size:
            return []
        ends, rest = self._region.network.conversions, np.zeros(self._public.component_count, dtype=np.int64)
        power_w = drawn_w[ends.converter]
        lost = scaled(power_w << FINE_BITS, ends.ratio) - (scaled(power_w, ends.ratio) << FINE_BITS)
        np.add.at(rest, self._component[ends.bus], lost)
        return rest.tolist() if rest.any() else []

    def _unpublished_room_w(self, state: IntervalState) -> tuple[IntArray, IntArray]:
        """Return how far unpublished offer steps could raise and lower each component's injection, up to `ROOM_W`."""
        balance = self._balance(state.steps)
        taken_w = np.where(self._inframarginal(state), state.steps.width_w, 0).astype(np.float64)
        upper_w = np.where(state.published, 0, state.steps.width_w).astype(np.float64)
        more, less = np.minimum(balance.room(taken_w, np.zeros_like(upper_w), upper_w), ROOM_W).astype(np.int64)
        return more, less

    def _inframarginal(self, state: IntervalState) -> BoolArray:
        """Return True for unpublished offer steps that count as fully accepted."""
        cheap = state.steps.price_micro_per_mwh < state.low_price[state.steps.bus]
        return np.asarray(cheap & ~state.published)

    def _unsent_factors(self) -> list[pb.FactorBlock]:
        """Return the factors that the hub needs and has not received yet.

        The hub needs factors for every bus with a published offer step or the end of a link. Each returned block is a
        matrix with a row per flowgate and a column per bus.
        """
        state = self._current
        ends = np.array([end.bus for end in self._region.link_ends], dtype=np.int64)
        buses = np.unique(np.concatenate([state.steps.bus[state.order], ends]))
        missing = ~self._sent[:, buses]
        blocks = []
        for pattern in np.unique(missing, axis=0):
            if not pattern.any():
                continue
            gates = np.flatnonzero((missing == pattern).all(axis=1))
            chosen = buses[pattern]
            index = np.ix_(gates, chosen)
            self._sent[index] = True
            blocks.append(
                pb.FactorBlock(
                    flowgate=gates.tolist(),
                    bus=self._pseudonym[chosen].tolist(),
                    factor=to_fixed(self._factors[index], FACTOR_BITS).ravel().tolist(),
                )
            )
        return blocks

    def inject(self, message: bytes) -> bytes:
        """Store the round's result and return the region's equivalent injections at its boundary buses."""
        state, network = self._current, self._region.network
        result = self._from_hub(pb.CouplingResult, message)
        self._check_result(result, state)
        steps, gates = state.steps, len(self._gates)
        acceptance = result.acceptances[self.index]
        try:
            full = from_bitmap(acceptance.full, len(state.order))
        except ValueError as error:
            raise ProtocolError(HUB, f"acceptance of region {self.name}: {error}") from error
        published = np.where(full, steps.width_w[state.order], 0)
        published = overwritten(published, acceptance.partial, acceptance.partial_w, HUB, "partial acceptance")
        accepted = np.where(self._inframarginal(state), steps.width_w, 0)
        accepted[state.order] = published
        self._result = RoundResult(
            accepted_w=accepted,
            injection_w=self._injection_w(
                injection_at_buses(network, steps.injection_w(accepted)), integers(result.link_w)
            ),
            energy_price=integers(result.energy_price),
            shadow_price=scattered(gates, result.priced_flowgate, result.shadow_price, HUB, "shadow prices"),
            violation_w=scattered(gates, result.violated_flowgate, result.violation_w, HUB, "violations"),
            balanced=not any(result.imbalance_w),
        )
        injection = self._reduction.boundary_injection(self._round_result.injection_w + network.shift_injection_w)
        reply = pb.IntervalInjection(interval=state.interval, injection_fine=to_fine(injection).tolist())
        return pb.BoundaryInjection(scope=self._scope, intervals=[reply]).SerializeToString(deterministic=True)

    def _check_result(self, result: pb.IntervalResult, state: IntervalState) -> None:
        public = self._public.interconnection
        expect(result.interval == state.interval, HUB, "the result is for another interval")
        expect(result.round == state.round, HUB, f"the result is for round {result.round}, not {state.round}")
        expect(len(result.acceptances) == public.region_count, HUB, "the result does not cover every region")
        expect(len(result.link_w) == len(public.link_ids), HUB, "the result does not cover every link")
        extreme = max((abs(price) for price in (*result.energy_price, *result.shadow_price)), default=0)
        expect(extreme < PRICE_LIMIT, HUB, PRICE_BEYOND_RANGE)
        components = self._public.component_count
        covered = len(result.energy_price) == components and len(result.imbalance_w) == components
        expect(covered, HUB, "the result does not cover every component")

    def _injection_w(self, injection_w: IntArray, link_w: IntArray) -> IntArray:
        """Add the flows of links that end in the region to its bus injections."""
        for end in self._region.link_ends:
            injection_w[end.bus] += end.sign * link_w[end.link]
        return injection_w

    def vote(self, message: bytes) -> bytes:
        """Return the region's vote on the round's result.

        The region objects if a line is overloaded or an offer step is misplaced (see `_misplaced`). Otherwise the
        region accepts. An accepting vote includes the objective and the gap from the region's certificate, unless
        supply and demand differ in some component.
        """
        state, result = self._current, self._round_result
        public = self._from_hub(pb.BoundaryState, message)
        size = len(self._public.interconnection.boundary_ids)
        covered = len(public.angle) == size and len(public.price_difference) == size
        expect(
            covered and public.interval == state.interval,
            HUB,
            "the boundary state is incomplete or belongs to another interval",
        )
        angle, difference = integers(public.angle), integers(public.price_difference)
        expect(largest(angle) < ANGLE_LIMIT, HUB, "an angle is out of range")
        expect(largest(difference) < PRICE_LIMIT, HUB, PRICE_BEYOND_RANGE)
        energy = result.energy_price[self._public.impedance.component]
        boundary = BoundaryValues(angle, energy + difference)
        expect(largest(boundary.price) < PRICE_LIMIT, HUB, PRICE_BEYOND_RANGE)
        angles = self._reduction.angles(
            result.injection_w + self._region.network.shift_injection_w,
            from_fixed(boundary.angle[self._block], ANGLE_BITS),
        )
        price = self._prices(result)
        overloaded = self._loaded_lines(angles, margin=0) if result.balanced else []
        misplaced = self._misplaced(state, price)
        vote = pb.IntervalVote(
            interval=state.interval, accept=not (overloaded or misplaced.any()), misplaced_steps=int(misplaced.sum())
        )
        if vote.accept and result.balanced:
            self.clearing = self._clearing(result, angles, price, boundary)
            self.certificate = self._certify(state.steps, result, boundary)
            vote.objective_exact = str(self.certificate.objective.exact)
            vote.gap_exact = str(max(0, self.certificate.gap_exact))
            vote.link_end_price.extend(int(self.clearing.price[end.bus]) for end in self._region.link_ends)
        if result.balanced:
            margin = WATCH_MARGIN if vote.accept else objection_margin(state.round)
            vote.flowgates.extend(self._flowgate(line) for line in self._loaded_lines(angles, margin))
        if misplaced.any():
            self._widen(state, price, misplaced)
        self._price = price
        return pb.Vote(scope=self._scope, intervals=[vote]).SerializeToString(deterministic=True)

    def close(self) -> None:
        """End an interval that all regions accepted. Its prices become the centre of the next price window."""
        self._last_price = self._price

    def _prices(self, result: RoundResult) -> FloatArray:
        """Return the LMP at each site in micro-units per MWh: energy price + sum of shadow price * factor."""
        energy = values_at_sites(self._region.network, from_fixed(result.energy_price, PRICE_BITS)[self._component])
        return np.asarray(energy + from_fixed(result.shadow_price, PRICE_BITS) @ self._factors)

    def _loaded_lines(self, angles: FloatArray, margin: float) -> list[int]:
        """Return the overloaded or nearly full lines that are not flowgates yet (see `loaded_lines`)."""
        network = self._region.network
        drop = angles[network.from_bus] - angles[network.to_bus]
        flow = network.susceptance_w_per_rad * drop + network.shift_flow_w
        loaded = loaded_lines(flow, network.flow_min_w, network.flow_max_w, self._rules.tolerance_w, margin)
        return [int(line) for line in np.flatnonzero(loaded & ~self._in_force)]

    def _misplaced(self, state: IntervalState, price: FloatArray) -> BoolArray:
        """Return True for each unpublished offer step whose assumed outcome contradicts the LMP.

        Either the step was assumed accepted but costs more than the LMP, or it was assumed rejected but costs less.
        """
        margin = state.steps.price_micro_per_mwh - price[state.steps.bus]
        taken = self._inframarginal(state)
        wrong = np.where(taken, margin > MISPLACED_TOLERANCE_MICRO, margin < -MISPLACED_TOLERANCE_MICRO)
        return np.asarray(wrong & ~state.published)

    def _widen(self, state: IntervalState, price: FloatArray, misplaced: BoolArray) -> None:
        """Extend the range of prices in which offer steps are published, so that it surrounds the new LMPs.

        The margin around the LMPs doubles with each call.

        An LMP beyond the market's cap or floor may only mean that too few offers are published. Extending the range
        that far would needlessly reveal the last-resort steps, which shed demand or curtail injections. As long as any
        ordinary offer is misplaced, the LMPs are therefore clipped to the cap and floor.
        """
        state.widenings += 1
        if (state.steps.kind[misplaced] == StepKind.OFFER).any():
            price = np.clip(price, self._rules.price_floor_micro_per_mwh, self._rules.price_cap_micro_per_mwh)
        reach = self._window.half_width_micro_per_mwh * 2.0**state.widenings
        state.low_price = np.minimum(state.low_price, price - reach)
        state.high_price = np.maximum(state.high_price, price + reach)

    def _flowgate(self, line: int) -> pb.Flowgate:
        network, leaf = self._region.network, self._line_leaf[line]
        return pb.Flowgate(
            region=self.index,
            branch=network.branch_ids[line],
            row_fine=self._line_rows_fine[leaf].tolist(),
            flow_min_w=int(network.flow_min_w[line]),
            flow_max_w=int(network.flow_max_w[line]),
            leaf=leaf,
            salt=self._line_salts[leaf],
            proof=self._line_tree.open([leaf]),
        )

    def _clearing(
        self, result: RoundResult, angles: FloatArray, price: FloatArray, boundary: BoundaryValues
    ) -> Clearing:
        """Return the region's part of the outcome.

        Boundary buses get the angles and prices that the hub announced. Other buses get the values that the region
        computed, after rounding.
        """
        at_buses = price[: self._region.network.bus_count]
        fixed_angle, fixed_price = to_fixed(angles, ANGLE_BITS), to_fixed_price(at_buses)
        fixed_angle[self._region.boundary] = boundary.angle[self._block]
        fixed_price[self._region.boundary] = boundary.price[self._block]
        own = self._gate_line >= 0
        shadow, violation = np.zeros((2, self._region.network.branch_count), dtype=np.int64)
        shadow[self._gate_line[own]] = result.shadow_price[own]
        violation[self._gate_line[own]] = result.violation_w[own]
        none = np.zeros(0, dtype=np.int64)
        return Clearing(result.accepted_w, fixed_angle, fixed_price, shadow, none, violation)

    def _certify(self, steps: StepTable, result: RoundResult, boundary: BoundaryValues) -> Certificate:
        public = self._public
        tie_shadow = np.zeros(len(public.interconnection.tie_ids), dtype=np.int64)
        for gate, value in zip(self._gates, result.shadow_price, strict=True):
            if gate.owner == TIE:
                tie_shadow[gate.line] = value
        ties = public.tie_terms(self.index, boundary.angle, boundary.price, tie_shadow)
        ties = replace(ties, bus=self._region.boundary[ties.bus])
        problem = Problem(self._region.network, steps, self._rules)
        return certify_region(problem, self.clearing, ties, result.injection_w)
