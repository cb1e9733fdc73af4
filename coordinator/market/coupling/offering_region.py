"""A region's commitments to its lines and offers, and the offer steps that it publishes. A tree of hubs uses it too.

An offer step is an amount of power with a price. Each offer is at a site, which is a bus or a converter. The region
publishes only the offer steps in its price window: a range around the prices that it expects.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from coordinator.ledger.formats.merkle import MerkleTree, SaltTree, leaf_hash
from coordinator.market.clearing import Clearing
from coordinator.market.component_balance import ComponentBalance
from coordinator.market.coupling.interval_state import (
    MARGINAL_MICRO,
    IntervalState,
    PublicationWindow,
    merit_order_prices,
)
from coordinator.market.coupling.rows.lines import CommittedLines
from coordinator.market.coupling.rows.own_losses import ZoneLosses
from coordinator.market.coupling.rows.own_rows import own_sums
from coordinator.market.coupling.rows.stated_rows import states_rows
from coordinator.market.coupling.wire import (
    integers,
    runs,
    step_contents,
    to_fine,
)
from coordinator.market.errors import ProtocolError
from coordinator.market.fixed_point import (
    PRICE_BITS,
)
from coordinator.market.flowgate_program import ROOM_W
from coordinator.market.limits import Limits
from coordinator.market.offers import MarketRules, StepKind, StepTable
from coordinator.market.sites import component_at_sites, converted_steps
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.contingencies import SplitRule
from topology.kron import KronReduction
from topology.regions import RegionGrid

MISPLACED_TOLERANCE_MICRO = 0.5
"""The tolerance for deciding whether an unpublished offer step is misplaced, in micro-units per MWh.

A region assumes that cheap unpublished steps are accepted, and that expensive ones are rejected. A step is misplaced if
its LMP contradicts this assumption. For example, a step priced at 30 was assumed to be rejected, but its LMP is 35.
"""
_NEAR_PRICE_SHARE = 0.01
"""Marginal losses change an LMP by about this share from round to round."""


class OfferingRegion:
    """A region's commitments to its lines and offers, and its choice of the offer steps to publish.

    Pseudonyms and salts derive from `secret`, which the region never sends.
    """

    def __init__(self, region: RegionGrid, rules: MarketRules, secret: bytes, asset: str = "EUR") -> None:
        self.index = region.index
        self.name = region.name
        self._region = region
        self._rules = rules
        self._secret = secret
        self._scope = pb.Scope(carrier="electricity", asset=asset, region=region.index)
        self._reduction = KronReduction(region)
        zones = 0 if region.network.resistance is None else len(region.first_of_loss_zones)
        # Further load sites leave the published pseudonyms and the commitment to the lines as they are.
        published = region if region.published is None else replace(region, network=region.published)
        size = len(published.network.site_ids) + zones
        random = np.random.default_rng(int.from_bytes(self._derive(b"pseudonyms"), "big"))
        order = random.permutation(size).astype(np.int64)
        further = size + random.permutation(region.network.bus_count - published.network.bus_count)
        self._pseudonym = np.insert(order, published.network.bus_count, further)
        self._loss_bus = order[size - zones :]
        self._last_price: FloatArray | None = None
        self._state: IntervalState | None = None
        reduction = self._reduction if published is region else KronReduction(published)
        self._lines = CommittedLines(published, reduction, self._derive(b"lines"))
        self._sums = own_sums(region, self._reduction, zones)

    def _derive(self, *parts: bytes) -> bytes:
        return hashlib.sha256(b"\0".join((self._secret, self.name.encode(), *parts))).digest()

    def boundary_equivalent(self) -> bytes:
        """Return the message that the region publishes once per topology."""
        network, boundary = self._region.network, self._region.boundary
        laplacian, sums = self._reduction.laplacian, self._sums
        first = np.unique(network.components[boundary], return_index=True)[1][network.components]
        rule = SplitRule.of_parts(network.split_rule, first, len(boundary) if network.split_rule else 0)
        return pb.BoundaryEquivalent(
            scope=self._scope,
            boundary_bus=[network.bus_ids[i] for i in boundary],
            internal_component=network.components[boundary].tolist(),
            laplacian_fine=to_fine(laplacian[np.triu_indices(len(boundary))]).tolist(),
            topology_root=self._lines.tree.root,
            topology_size=self._lines.tree.size,
            loss_bus=self._loss_bus.tolist(),
            states_rows=states_rows(network),
            mean_demand_w=rule.demand_w,
            has_plant=rule.has_plant,
            sum_row_fine=[] if sums is None else sums.boundary_rows_fine(sums.limits).ravel().tolist(),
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

    def _sum_flow_fine(self, clearing: Clearing) -> IntArray:
        """Return the part of each public sum of flows that is on the region's own lines."""
        return (
            integers(()) if self._sums is None else self._sums.limits.values(clearing.flow_fine(self._region.network))
        )

    def use_rules(self, rules: MarketRules) -> None:
        """Vote by these rules from now on."""
        self._rules = rules

    def _number_components(self, component: IntArray, count: int) -> None:
        """Set the AC component of each bus, as the receiver of the region's messages numbers them."""
        self._component, self._component_count = component, count
        self._site_component = component_at_sites(component, count, self._region.network)

    def expect_prices(self, price: FloatArray | None) -> None:
        """Set the expected price at each of the region's sites, in micro-units per MWh.

        In the first round, the region publishes the offers near these prices. With None, it expects its own.
        """
        self._last_price = price

    def commit(self, interval: pb.Interval, steps: StepTable, window: PublicationWindow) -> bytes:
        """Store the offer steps at gate closure, and return a message with their Merkle root (the commitment).

        `window` selects the steps that the region publishes first.
        """
        if self._last_price is None and not window.reveals_first:
            self._last_price = merit_order_prices(self._region.network, steps)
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
        commitment = pb.IntervalCommitment(interval=interval, offers_root=tree.root, offers_size=tree.size)
        return pb.OfferCommitment(scope=self._scope, intervals=[commitment]).SerializeToString(deterministic=True)

    def _balance(self, steps: StepTable) -> ComponentBalance:
        site, none = steps.bus, np.zeros(0, dtype=np.int64)
        converted = converted_steps(self._region.network, site, self._component)
        return ComponentBalance.of(self._component_count, self._site_component[site], none, none, converted)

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
    def published_steps(self) -> int:
        """Number of offer steps that the region has published in this interval, without the steps of penalties."""
        state = self._current
        return int(np.count_nonzero(state.steps.kind[state.order] == StepKind.OFFER))

    def injection_w(self, accepted_w: IntArray) -> IntArray:
        """Return the net injection of the committed offers at each site, if these quantities are accepted."""
        return self._current.steps.injection_w(accepted_w)

    def _opened_steps(self, chosen: IntArray, base_w: IntArray, loading_w: FloatArray) -> pb.IntervalSubmission:
        """Return a submission without factors. It proves the `chosen` steps, which are in the order of their leaves."""
        state = self._current
        steps, leaves = state.steps, state.leaf_of_step[chosen]
        more, less = self._unpublished_room_w(state)
        converted = converted_steps(self._region.network, steps.bus[chosen], self._component)
        return pb.IntervalSubmission(
            interval=state.interval,
            round=state.round,
            base_w=base_w.tolist(),
            flowgate_loading_fine=to_fine(loading_w).tolist(),
            leaf=runs(leaves),
            bus=self._pseudonym[steps.bus[chosen]].tolist(),
            price_micro_per_mwh=steps.price_micro_per_mwh[chosen].tolist(),
            width_w=steps.width_w[chosen].tolist(),
            salt_seed=state.salts.reveal(leaves.tolist()),
            proof=state.tree.open(leaves.tolist()),
            component=self._site_component[steps.bus[chosen]].tolist() if self._component_count > 1 else [],
            unpublished_more_w=more.tolist(),
            unpublished_less_w=less.tolist(),
            unpublished_supply_w=self._unpublished_supply_w(state),
            converted_step=converted.step.tolist(),
            converted_component=converted.component.tolist(),
            converted_ratio=converted.ratio.tolist(),
        )

    def _unpublished_room_w(self, state: IntervalState) -> tuple[IntArray, IntArray]:
        """Return how far unpublished offer steps could raise and lower each component's injection, up to `ROOM_W`."""
        balance = self._balance(state.steps)
        taken_w = np.where(self._inframarginal(state), state.steps.width_w, 0).astype(np.float64)
        upper_w = np.where(state.published, 0, state.steps.width_w).astype(np.float64)
        more, less = np.minimum(balance.room(taken_w, np.zeros_like(upper_w), upper_w), ROOM_W).astype(np.int64)
        return more, less

    def _unpublished_supply_w(self, state: IntervalState) -> list[int]:
        """Return what accepted offers that stay private supply to each component. The price rule weighs by it."""
        steps = state.steps
        is_taken = self._inframarginal(state) & self._rules.are_offers(steps.price_micro_per_mwh)
        return [*map(int, self._balance(steps).exact_sums(steps.width_w * is_taken))]

    def _due(self, state: IntervalState) -> BoolArray:
        """Return True for the steps to publish: those in the window, and anchors and steps within the grain.

        The last two move no flow beyond the grain, so no price would call for them.
        """
        steps = state.steps
        return np.asarray(state.inside | ((steps.kind == StepKind.OFFER) & (steps.width_w <= self._rules.most_grain_w)))

    def _inframarginal(self, state: IntervalState) -> BoolArray:
        """Return True for unpublished offer steps that count as fully accepted."""
        cheap = state.steps.price_micro_per_mwh < state.low_price[state.steps.bus]
        return np.asarray(cheap & ~state.published)

    def _misplaced(self, state: IntervalState, price: FloatArray, reach: float = 0) -> BoolArray:
        """Return True for each unpublished offer step whose assumed outcome contradicts the LMP.

        Either the step was assumed accepted but costs more than the LMP, or it was assumed rejected but costs less.
        A step at the LMP is misplaced too, because it must share with the equal ones of others. So is a step within
        `reach` of the LMP.
        """
        margin = state.steps.price_micro_per_mwh - price[state.steps.bus]
        tolerance = MISPLACED_TOLERANCE_MICRO + reach
        wrong = np.where(self._inframarginal(state), margin > -tolerance, margin < tolerance)
        return np.asarray(wrong & ~state.published & (state.steps.width_w > 0))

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
        reach = max(self._window.half_width_micro_per_mwh, 1) * 2.0**state.widenings
        state.low_price = np.minimum(state.low_price, price - reach)
        state.high_price = np.maximum(state.high_price, price + reach)

    def _movable(self, state: IntervalState) -> BoolArray:
        """Return True for the steps that the hub can move in the next round."""
        return state.published | self._due(state)

    def _room_w(self, price: FloatArray | None) -> FloatArray:
        """Return how far the hub is likely to move the injection at each bus in the next round, at about these prices.

        A published step counts less the farther its price is from its LMP.
        """
        state = self._current
        network = self._region.network
        width_w = (state.steps.width_w * self._movable(state)).astype(np.float64)
        if price is not None:
            near = _NEAR_PRICE_SHARE * np.abs(price).mean() + MARGINAL_MICRO
            width_w = width_w / np.hypot(1, (state.steps.price_micro_per_mwh - price[state.steps.bus]) / near) ** 2
        site_w = np.bincount(state.steps.bus, width_w, len(network.site_ids)).astype(np.float64)
        room_w = site_w[: network.bus_count]
        np.add.at(room_w, network.conversions.bus, site_w[network.bus_count :][network.conversions.converter])
        room_w[[end.bus for end in self._region.link_ends]] = np.inf
        return room_w

    def _propose_losses(
        self, losses: ZoneLosses, flow_w: IntArray, price: FloatArray, others: Sequence[Limits], *, lacks_offers: bool
    ) -> bool:
        """Prepare new rows for losses. Return False if those of this round are final."""
        # A price of scarcity mostly calls for further offers, and then says nothing about the cost of losses.
        is_call = lacks_offers and not self._rules.are_offers(price).all()
        lmp = None if is_call else np.ldexp(price[: self._region.network.bus_count], PRICE_BITS)
        room_w = self._room_w(None if is_call else price)
        must_end = self._current.round >= self._window.last_round
        return losses.propose_next_pass(flow_w, lmp, self._rules, others, room_w, must_end=must_end)
