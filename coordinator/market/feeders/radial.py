"""The exact curve and dispatch of a radial feeder without losses and voltages. It needs no solver.

Each bus passes its merit order up to the next one. A line cuts that order at its limits: power beyond the limit of
export costs the penalty more, and power that relieves the limit of import saves the penalty. The order at the head is
the feeder's curve, and cutting it at an export gives the dispatch. `bid` calls this module.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import accumulate, pairwise
from math import inf
from typing import NamedTuple

import numpy as np

from coordinator.market.clearing import Clearing
from coordinator.market.feeders.guide import anchor_prices
from coordinator.market.feeders.points import Anchors, PointsFeeder, Supply
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, divide_half_even
from coordinator.market.last_mw import NARROW_SHARE, PLAN_ROUNDING_W, grain_w
from coordinator.market.near_bounds import misplaced_w, own_tolerance_w, rounding_of_steps_w
from coordinator.market.offers import MICRO, MarketRules, Step, StepTable
from topology.dc import DcNetwork


class Uplink(NamedTuple):
    """The line from a bus towards the head. `sign` is +1 if it starts at that bus. The limits are those of export."""

    bus: int
    parent: int
    line: int
    sign: int
    low_w: int
    high_w: int


class _Piece(NamedTuple):
    """A part of a step, at its price as seen from some bus. It lies between two shares of the step's width."""

    price: int
    first_share: float
    last_share: float
    width_w: int
    step: int


def uplinks(network: DcNetwork, head: int) -> list[Uplink] | None:
    """Return the line above each bus, those near the head first. Return None unless the network is one tree."""
    if network.branch_count != network.bus_count - 1:
        return None
    below: list[list[Uplink]] = [[] for _ in network.bus_ids]
    columns = (network.from_bus, network.to_bus, network.flow_min_w, network.flow_max_w)
    for line, (start, end, low_w, high_w) in enumerate(zip(*(column.tolist() for column in columns), strict=True)):
        below[end].append(Uplink(start, end, line, 1, low_w, high_w))
        below[start].append(Uplink(end, start, line, -1, -high_w, -low_w))
    order = list(below[head])
    seen = {head}
    for link in order:
        if link.bus in seen:
            return None
        seen.add(link.bus)
        order.extend(child for child in below[link.bus] if child.line != link.line)
    return order if len(seen) == network.bus_count else None


class RadialFeeder:
    """Clears a feeder whose only limits are the ratings of the lines in `links`."""

    def __init__(
        self, network: DcNetwork, head: int, steps: StepTable, rules: MarketRules, links: Sequence[Uplink]
    ) -> None:
        self._network = network
        self._head = head
        self._steps = steps
        self._rules = rules
        self._links = links
        self._bus: list[int] = steps.bus.tolist()
        self._width_w: list[int] = steps.width_w.tolist()
        self._price: list[int] = steps.price_micro_per_mwh.tolist()
        self._withdrawal_w: list[int] = steps.withdrawal_w.tolist()
        self._base_w = -sum(self._withdrawal_w)
        """The export if no piece is accepted."""
        self._order, self._base_cost = self._merit_order()
        self._order_price = [piece.price for piece in self._order]
        self._export_w = list(accumulate((piece.width_w for piece in self._order), initial=self._base_w))
        grain = grain_w(-self._base_w) + PLAN_ROUNDING_W * (0 in self._width_w)
        self._grain_w = min(max(grain, min(rounding_of_steps_w(steps.count), rules.most_miss_w)), rules.most_grain_w)
        miss_w = misplaced_w(abs(self._base_w), steps.count, 1, has_anchors=0 in self._width_w)
        self._miss_w = min(miss_w, rules.most_miss_w)
        self._line_tolerance_w: list[int] = own_tolerance_w(
            network.flow_min_w, network.flow_max_w, self._miss_w
        ).tolist()

    def _merit_order(self) -> tuple[list[_Piece], int]:
        """Return the pieces at the head by price, and the penalties if none is accepted, in W * micro-units per MWh."""
        penalty = self._rules.line_violation_micro_per_mwh
        pieces: list[list[_Piece]] = [[] for _ in self._withdrawal_w]
        lowest_w = [-withdrawal_w for withdrawal_w in self._withdrawal_w]
        highest_w = list(lowest_w)
        for step, (bus, width_w, price) in enumerate(zip(self._bus, self._width_w, self._price, strict=True)):
            if width_w:
                pieces[bus].append(_Piece(price, 0.0, 1.0, width_w, step))
                highest_w[bus] += width_w
        overload_w = 0
        for bus, parent, _, _, low_w, high_w in reversed(self._links):
            own = pieces[bus]
            if highest_w[bus] > high_w:
                own, beyond = _cut(sorted(own), high_w - lowest_w[bus])
                pieces[parent] += (_Piece(piece.price + penalty, *piece[1:]) for piece in beyond)
            if lowest_w[bus] < low_w:
                needed, own = _cut(sorted(own), low_w - lowest_w[bus])
                pieces[parent] += (_Piece(piece.price - penalty, *piece[1:]) for piece in needed)
            overload_w += max(low_w - lowest_w[bus], lowest_w[bus] - high_w, 0)
            pieces[parent] += own
            lowest_w[parent] += lowest_w[bus]
            highest_w[parent] += highest_w[bus]
        return sorted(pieces[self._head]), overload_w * penalty

    def supply(self) -> Supply:
        """Return the curve."""
        first = bisect_left(self._order_price, self._rules.price_floor_micro_per_mwh)
        last = bisect_right(self._order_price, self._rules.price_cap_micro_per_mwh)
        cost = self._base_cost + sum(piece.price * piece.width_w for piece in self._order[:first])
        cost_micro_per_h = self._steps.offset_micro_per_h + divide_half_even(cost, MICRO)
        steps = [Step(piece.width_w, piece.price) for piece in self._order[first:last]]
        return Supply(self._export_w[first], steps, cost_micro_per_h, self._anchors())

    def _anchors(self) -> Anchors:
        """Return the price of the middle anchor that no full line parts from the head, or else bounds."""
        at_least = []
        at_most = []
        for price in anchor_prices(self._steps) if 0 in self._width_w else ():
            flows_w = [self._subtree_w(self._accepted_w(export_w)) for export_w in set(self._best_range_w(price))]
            # For each full line between a bus and the head: whether its limit is that of export.
            exports: dict[int, frozenset[bool]] = {self._head: frozenset()}
            for link in self._links:
                full_w = (own[link.bus] for own in flows_w if self._is_full(link, own))
                exports[link.bus] = exports[link.parent] | {2 * at_w > link.low_w + link.high_w for at_w in full_w}
            ways = [exports[self._bus[step]] for step in self._steps.anchors.tolist() if self._price[step] == price]
            if not all(ways):
                return Anchors(price)
            if {True} in ways:
                at_least.append(price)
            if {False} in ways:
                at_most.append(price)
        return Anchors(None, at_least, at_most)

    def _best_range_w(self, price: int) -> tuple[int, int]:
        """Return the least and the most export that is optimal at a price in micro-units per MWh."""
        prices = self._order_price
        return self._export_w[bisect_left(prices, price)], self._export_w[bisect_right(prices, price)]

    def gap_micro_per_h(self, export_w: int, price: int) -> int:
        """Return how much more the best export would earn than this one, at a price in fixed point."""
        lmp = divide_half_even(price, 1 << PRICE_BITS)
        low_w, high_w = self._best_range_w(lmp)
        if low_w <= export_w <= high_w:
            return 0
        accepted, refused = _cut(self._order, export_w - self._base_w)
        forgone = sum(max(piece.price - lmp, 0) * piece.width_w for piece in accepted)
        forgone += sum(max(lmp - piece.price, 0) * piece.width_w for piece in refused)
        return -(-forgone // MICRO)

    def _accepted_w(self, export_w: int) -> list[int]:
        accepted_w = [0] * len(self._bus)
        for piece in _cut(self._order, export_w - self._base_w)[0]:
            accepted_w[piece.step] += piece.width_w
        return accepted_w

    def _subtree_w(self, accepted_w: Sequence[int]) -> list[int]:
        """Return what each bus exports, together with all buses below it."""
        export_w = [-withdrawal_w for withdrawal_w in self._withdrawal_w]
        for bus, power_w in zip(self._bus, accepted_w, strict=True):
            export_w[bus] += power_w
        for link in reversed(self._links):
            export_w[link.parent] += export_w[link.bus]
        return export_w

    def _is_full(self, link: Uplink, subtree_w: Sequence[int]) -> bool:
        near_w = self._near_w(link)
        return not link.low_w + near_w < subtree_w[link.bus] < link.high_w - near_w

    def best_export_w(self, price: int) -> tuple[int, Clearing]:
        """Return the most profitable export at a price in fixed point, and its clearing. A tie trades least."""
        low_w, high_w = self._best_range_w(divide_half_even(price, 1 << PRICE_BITS))
        export_w = min(max(0, low_w), high_w)
        return export_w, self.clearing(export_w, price)

    def clearing(self, export_w: int, price: int) -> Clearing:
        """Return the cheapest dispatch of this export, with the LMPs that follow from the price at the head."""
        network = self._network
        accepted_w = self._accepted_w(export_w)
        subtree_w = self._subtree_w(accepted_w)
        low_w, high_w = self._best_range_w(divide_half_even(price, 1 << PRICE_BITS))
        if low_w <= export_w <= high_w:
            prices = self._prices(accepted_w, subtree_w, price)
        else:
            best_w = self._accepted_w(min(max(export_w, low_w), high_w))
            prices = self._prices(best_w, self._subtree_w(best_w), price)
        if prices is None or subtree_w[self._head] != export_w:
            return PointsFeeder(network, self._head, self._steps, self._rules).clearing(export_w, price)
        susceptance = network.susceptance_w_per_rad.tolist()
        shift_w = network.shift_flow_w.tolist()
        angle = [0] * network.bus_count
        violation_w = [0] * network.branch_count
        for bus, parent, line, sign, least_w, most_w in self._links:
            driven_w = subtree_w[bus] - sign * shift_w[line]
            angle[bus] = angle[parent] + round((driven_w << ANGLE_BITS) / susceptance[line])
            violation_w[line] = max(least_w - subtree_w[bus], subtree_w[bus] - most_w, 0)
        lmp = np.array(prices, dtype=np.int64)
        return Clearing(
            accepted_w=np.array(accepted_w, dtype=np.int64),
            angle=np.array(angle, dtype=np.int64),
            price=lmp,
            shadow_price=lmp[network.from_bus] - lmp[network.to_bus],
            link_w=np.zeros(0, dtype=np.int64),
            violation_w=np.array(violation_w, dtype=np.int64),
        )

    def _prices(self, accepted_w: Sequence[int], subtree_w: Sequence[int], head_price: int) -> list[int] | None:
        """Return the LMPs of an optimum by the rule of `last_mw`, in fixed point.

        Behind a full line, the price meets the anchors first, and is then as near as possible to the price above.
        Return None if full lines in a row could share a shadow price, because only the solver's rule decides that.
        """
        prices = [head_price] * len(subtree_w)
        full = {link.bus: self._margins(link, subtree_w) for link in self._links if self._is_full(link, subtree_w)}
        if not full:
            return prices
        lowest: list[float] = [-inf] * len(prices)
        highest: list[float] = [inf] * len(prices)
        anchors: list[list[int]] = [[] for _ in prices]
        widest_w = own_tolerance_w(0, self._steps.width_w, self._miss_w)
        tolerances_w = np.where(self._rules.are_offers(self._steps.price_micro_per_mwh), 1, NARROW_SHARE) * widest_w
        steps = zip(self._bus, self._price, self._width_w, accepted_w, tolerances_w.tolist(), strict=True)
        for bus, price, width_w, power_w, tolerance_w in steps:
            grain = max(min(self._grain_w, NARROW_SHARE * width_w), tolerance_w)
            if power_w > grain:
                lowest[bus] = max(lowest[bus], price << PRICE_BITS)
            if width_w - power_w > grain:
                highest[bus] = min(highest[bus], price << PRICE_BITS)
            if not width_w:
                anchors[bus].append(price << PRICE_BITS)
        has_full_line_below = [False] * len(prices)
        for bus, parent, *_ in reversed(self._links):
            least, most = full.get(bus, (0, 0))
            lowest[parent] = max(lowest[parent], lowest[bus] + least)
            highest[parent] = min(highest[parent], highest[bus] + most)
            has_full_line_below[parent] |= has_full_line_below[bus] or bus in full
            anchors[parent] += anchors[bus] if bus not in full else ()
        for bus, parent, *_ in self._links:
            prices[bus] = wanted = prices[parent]
            if bus not in full:
                continue
            if has_full_line_below[bus] and lowest[bus] < highest[bus]:
                return None
            if own := sorted(anchors[bus]):
                wanted = min(max(wanted, own[(len(own) - 1) // 2]), own[len(own) // 2])
            least, most = full[bus]
            wanted = int(min(max(wanted, lowest[bus]), highest[bus]))
            prices[bus] = min(max(wanted, prices[parent] - most), prices[parent] - least)
        return prices

    def _margins(self, link: Uplink, subtree_w: Sequence[int]) -> tuple[int, int]:
        """Return by how much the price above a full line exceeds the price below it, at least and at most."""
        penalty = self._rules.line_violation_micro_per_mwh << PRICE_BITS
        over_w = subtree_w[link.bus] - link.high_w
        under_w = link.low_w - subtree_w[link.bus]
        if max(over_w, under_w) > self._grain_w:
            return (penalty, penalty) if over_w > under_w else (-penalty, -penalty)
        near_w = self._near_w(link)
        return -penalty * (under_w >= -near_w), penalty * (over_w >= -near_w)

    def _near_w(self, link: Uplink) -> int:
        """Return how near to its limit a line counts as full."""
        return max(self._grain_w, self._line_tolerance_w[link.line])


def _cut(order: Sequence[_Piece], power_w: int) -> tuple[list[_Piece], list[_Piece]]:
    """Split a merit order after this much power. Steps of the marginal price get equal shares (see `fair_shares`)."""
    ends_w = list(accumulate((piece.width_w for piece in order), initial=0))
    marginal = bisect_right(ends_w, power_w) - 1
    if not 0 <= marginal < len(order):
        return ([], list(order)) if marginal < 0 else (list(order), [])
    first = bisect_left(order, order[marginal].price, key=lambda piece: piece.price)
    last = bisect_right(order, order[marginal].price, key=lambda piece: piece.price)
    below = list(order[:first])
    missing_w = power_w - ends_w[first]
    if not missing_w:
        return below, list(order[first:])
    tied = order[first:last]
    share = _share_of(tied, missing_w)
    above = []
    fair_w = 0.0
    taken_w = 0
    for piece, end_w in zip(tied, ends_w[first + 1 :], strict=False):
        # Rounding the running sum keeps the total. The bounds hold whatever the floats say.
        fair_w += _power_at(piece, share)
        later_w = ends_w[last] - end_w
        own_w = max(min(round(fair_w), missing_w), missing_w - later_w) - taken_w
        own_w = min(max(own_w, 0), piece.width_w)
        taken_w += own_w
        middle = min(max(share, piece.first_share), piece.last_share)
        if own_w:
            below.append(piece._replace(last_share=middle, width_w=own_w))
        if own_w < piece.width_w:
            above.append(piece._replace(first_share=middle, width_w=piece.width_w - own_w))
    return below, [*above, *order[last:]]


def _power_at(piece: _Piece, share: float) -> float:
    if share <= piece.first_share:
        return 0.0
    if share >= piece.last_share:
        return piece.width_w
    return piece.width_w * (share - piece.first_share) / (piece.last_share - piece.first_share)


def _share_of(tied: Sequence[_Piece], power_w: int) -> float:
    """Return the share at which these pieces give this much power. Between the ends of pieces, it is linear."""
    corners = sorted({share for piece in tied for share in (piece.first_share, piece.last_share)})
    below_w = 0.0
    for low, high in pairwise(corners):
        above_w = sum(_power_at(piece, high) for piece in tied)
        if above_w >= power_w:
            return low + (high - low) * (power_w - below_w) / (above_w - below_w)
        below_w = above_w
    return corners[-1]
