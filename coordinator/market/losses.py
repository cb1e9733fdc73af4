"""Losses of lines in a linear market. A line loses resistance * flow**2, half at each end.

Each zone of buses withdraws its losses, and has one more row in the market:

    sum over line ends of slope * flow - losses = limit

A slope is a marginal loss. The row is an equation, so no price can make it pay to invent losses. Its shadow price times
a slope acts like a shadow price on that line. This gives each LMP its loss component.

A market refines the rows and clears again, until every zone produces its true losses. `curved_losses` does so by
Newton's method. The certificate demands only `TOLERANCE_PER_MILLE`, so that a market can end when its rounds run out.

Before protocol version 10, a tree uses `following` instead. Its linear market can jump between extremes. If the
flows swing back, the slopes therefore belong to their average. After a few passes only the limit changes. Equally good
dispatches could still alternate forever, so the tolerance finally grows with each pass.

The equivalent of a grid, or of a transformer with three windings, can have negative resistances. Their losses count
with their sign. Tolerances refer to the gross losses, in which no line cancels another.

The lines of feeders have their AC losses instead (see `feeder_losses`). These arise even without a flow. If nothing can
produce them, the zone is dark, and returns to the DC model.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, fields, replace
from functools import cached_property
from math import isqrt
from typing import Any, NamedTuple

import numpy as np

from coordinator.market.errors import CertificateError
from coordinator.market.feeder_losses import FeederLosses
from coordinator.market.fixed_point import (
    PRICE_BITS,
    dot,
    exact_sum,
    multiply,
    rounded_price_allowance,
    scaled,
)
from coordinator.market.limits import Bounds, LimitResult, Limits, Terms, Withdrawal
from coordinator.market.offers import MarketRules
from coordinator.market.voltages import Voltages
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by, to_whole
from topology.dc import RESISTANCE_BITS, DcNetwork
from topology.units import UNLIMITED_W

TOLERANCE_PER_MILLE = 15
_AVERAGED_PASSES = 4
_SLOPE_PASSES = 6
_STRICT_PASSES = 8
_STALE_RATIO = 20
"""Slopes are stale if their flows are off by more than one part in so many, on the average that losses weight."""
_FLOW_BITS = 13
"""Flows enter the rows with this many binary digits. Machines that round differently then still get the same rows."""
_MOST_GROSS_PER_NET = 4
"""If a zone's gross losses exceed its net losses by this factor, shares of the net losses would be too large."""
_DARK_PASSES = 6
"""A zone tries so often to buy its idle losses. In early rounds, the offers for them may be unpublished."""
_IDLE_RATIO = 64
"""A zone is idle if its feeders add this many times the losses of its active flows."""
_RANGE, _LEAST_RANGE_W = 64, 1 << 24
"""A zone's losses may move this many times their size, so that their bounds never matter."""
MOST_TOLL_PER_PRICE = 64
"""A zone's row states tolls only up to this multiple of its shadow price."""
NOISE_PRICE = 100 << PRICE_BITS
"""A hundredth of a cent per MWh counts as no price."""
_CACHED_OF_ROWS = ("zone_of_end", "slope", "end_weight_w", "_weight_w", "_zone_weight_w", "range_w", "withdrawal")
TrueAndGross = tuple[IntArray, IntArray]
"""The result of `Losses.true_and_gross_w`."""


class LineEnds(NamedTuple):
    """For each end of a line: the line, the bus, and the whole line's resistance in 2**-64 per W."""

    line: IntArray
    bus: IntArray
    resistance: IntArray

    @staticmethod
    def of(network: DcNetwork) -> LineEnds:
        """Return the from-ends of all branches, then their to-ends."""
        assert network.resistance is not None, "only a network with losses has resistances"
        lines = np.tile(np.arange(network.branch_count), 2)
        return LineEnds(lines, np.append(network.from_bus, network.to_bus), network.resistance[lines])


class Swing(NamedTuple):
    """How the flows have alternated so far.

    `last_w` has the flow at each line end that last moved the slopes, and `before_w` has the flow before that. The
    slopes of each zone are the mean of `averaged` passes, whose flows lie up to `width_w` apart (see `_distance_w`).
    """

    before_w: IntArray
    averaged: IntArray
    width_w: IntArray
    last_w: IntArray | None = None


@dataclass(frozen=True)
class Losses(Limits):
    """The rows for losses, and their outcome.

    `zone` has an entry for each bus. Two arrays have one for each line end: the slopes belong to the flows `around_w`,
    and a zone withdraws its losses where they arise at the flows `near_w`. The other arrays have one for each zone.
    The shadow price is minus the price of the zone's losses. Like any limit, a row may be broken at the line violation
    price, by `violation_w`. This happens if nothing can produce the losses. Only a search has a `swing`.

    In a feeder, both flows are those that would have the same effect in the DC model. `beside` gives `of_feeders`.

    `toll` is a further shadow price on the flow of each line end, which Newton's method adds. A finished clearing has
    it `in_slopes`, so `around_w` is then the flow times the ratio of the end's LMP to the price of the zone's losses.
    """

    ends: LineEnds
    zone: IntArray
    around_w: IntArray
    near_w: IntArray
    limit_w: IntArray
    passes: IntArray
    loss_w: IntArray
    shadow_price: IntArray
    violation_w: IntArray
    swing: Swing | None = None
    of_feeders: FeederLosses | None = None
    toll: IntArray | None = None
    true_end_bus: IntArray | None = None
    """The bus of each line end, if `ends` has moved some of them into the zone that bears their losses."""

    @staticmethod
    def none_yet(ends: LineEnds, zone: IntArray) -> Losses:
        """Return the rows of the first pass, which has no losses."""
        per_end, per_zone = np.zeros_like(ends.line), np.zeros(int(zone.max()) + 1, dtype=np.int64)
        return Losses(ends, zone, per_end, per_end, per_zone, per_zone, per_zone, per_zone, per_zone)

    @classmethod
    def first(cls, network: DcNetwork) -> Losses | None:
        return None if network.resistance is None else cls.none_yet(LineEnds.of(network), network.components)

    @classmethod
    def search(cls, _network: DcNetwork, rules: MarketRules) -> Callable[[Losses, FloatArray], Losses | None]:
        return lambda known, flow_w: known.following(np.rint(flow_w).astype(np.int64), rules)

    def beside(self, others: Iterable[Limits | None]) -> Losses:
        for voltages in (kind for kind in others if isinstance(kind, Voltages)):
            return self._with_same_rows(of_feeders=FeederLosses.of(voltages, self.ends.line, self.ends.bus))
        return self if self.of_feeders is None else replace(self, of_feeders=None)

    def following(
        self, flow_w: IntArray, rules: MarketRules, *, moves_slopes: bool = True, is_priced: BoolArray | bool = True
    ) -> Losses | None:
        """Return the rows of the next pass, or None if the losses and slopes of every zone fit these flows.

        The slopes of a zone change no price unless its row `is_priced`, so they need not fit then.
        """
        # The certificate has slightly different flows, which must not push the losses out of their tolerance.
        rules = replace(rules, tolerance_w=rules.tolerance_w // 2)
        is_stale = self._is_stale(flow_w, rules) & moves_slopes
        zones = self.are_unsettled(flow_w, rules) | (is_stale & is_priced)
        return self._refined(flow_w, zones, is_stale, moves_slopes=moves_slopes) if zones.any() else None

    def are_unsettled(
        self, flow_w: IntArray, rules: MarketRules, true_and_gross_w: TrueAndGross | None = None
    ) -> BoolArray:
        """Return True for each zone that misses its losses, or still tries to buy those of its idle feeders."""
        misses = self.missed(flow_w, rules, true_and_gross_w)
        return misses if self.of_feeders is None else misses | (self._lacks_supply(flow_w) & ~self.is_dark(flow_w))

    def with_toll(self, toll: IntArray | None) -> Losses:
        """Return the same rows with other tolls."""
        return self._with_same_rows(toll=toll)

    def line_price(self, line_count: int) -> IntArray:
        return super().line_price(line_count) + self.line_toll(line_count)

    def line_toll(self, line_count: int) -> IntArray:
        """Return the sum of the tolls on each line."""
        return np.zeros(line_count, np.int64) if self.toll is None else sums_by(self.ends.line, self.toll, line_count)

    def in_slopes(self, flow_w: IntArray, zones: BoolArray | None = None) -> Losses:
        """Return rows that give the same prices and losses at these flows, but have the tolls in their slopes.

        Schedules, plans and audits then need no tolls. `toll` keeps what whole watts cannot state. By default, all
        `zones` take part whose shadow price is large enough for their tolls.
        """
        if self.toll is None:
            return self
        if zones is None:
            largest = np.zeros_like(self.shadow_price)
            np.maximum.at(largest, self.zone_of_end, np.abs(self.toll))
            zones = can_state_tolls(self.shadow_price, largest)
        price = self.shadow_price[self.zone_of_end]
        per_w = np.ldexp(self.ends.resistance * price.astype(np.float64), -RESISTANCE_BITS)
        more_w = np.divide(self.toll, per_w, out=np.zeros(len(per_w)), where=zones[self.zone_of_end] & (per_w != 0))
        around_w = self.around_w + to_whole(more_w)
        steeper = scaled(self.ends.resistance, around_w) - self.slope
        limit_w = self.limit_w + self._marginal_w(steeper, flow_w[self.ends.line])
        return replace(self, around_w=around_w, limit_w=limit_w, toll=self.toll - multiply(steeper, price).rounded())

    @property
    def terms(self) -> Terms:
        return Terms(self.zone_of_end, self.ends.line, self.slope)

    @cached_property
    def withdrawal(self) -> Withdrawal:
        return Withdrawal(self.shares(), self.range_w)

    def bounds_w(self, _network: DcNetwork) -> Bounds:
        return self.limit_w, self.limit_w

    def solved(self, shadow_price: IntArray, violation_w: IntArray, withdrawn_w: IntArray | None = None) -> Losses:
        loss_w = self.loss_w if withdrawn_w is None else withdrawn_w
        return self._with_same_rows(loss_w=loss_w, shadow_price=shadow_price, violation_w=violation_w)

    def _with_same_rows(self, **changes: Any) -> Losses:
        """Return a copy with changes that leave the slopes and the weights as they are. It need not find them again."""
        own = vars(self)
        changed = object.__new__(type(self))
        vars(changed).update({name: own[name] for name in _KEPT_WITH_ROWS if name in own}, **changes)
        return changed

    def name(self, row: int, _network: DcNetwork) -> tuple[str, str]:
        return "losses", f"loss zone {row}"

    def results(self, network: DcNetwork, flow_w: IntArray) -> list[LimitResult]:
        """Return the zones that cannot produce their losses. The other rows are equations, and restrict nobody."""
        return [one for one in super().results(network, flow_w) if one.overload_w]

    def verified_gap(self, network: DcNetwork, flow_w: IntArray, price: IntArray, rules: MarketRules) -> int:
        if not all(map(np.array_equal, LineEnds.of(network), self.ends)):
            raise CertificateError("shape", "losses", "the lines and resistances are not those of the problem")
        return self.certified_gap(flow_w, price, rules)

    @cached_property
    def zone_of_end(self) -> IntArray:
        return self.zone[self.ends.bus]

    @cached_property
    def slope(self) -> IntArray:
        """The marginal loss at each line end, in 2**-40."""
        return scaled(self.ends.resistance, self.around_w)

    @cached_property
    def _weight_w(self) -> IntArray:
        """About twice the losses of each bus at `near_w`. A zone withdraws its losses in these proportions."""
        return sums_by(self.ends.bus, self.end_weight_w, len(self.zone))

    @cached_property
    def end_weight_w(self) -> IntArray:
        """The part of each line end in the weight of its bus."""
        has_row = (self.passes > 0)[self.zone_of_end]
        end_w = self._line_loss_w(self.near_w) + has_row * np.sign(self.ends.resistance)
        net_w = sums_by(self.zone_of_end, end_w, len(self.loss_w))
        cancels = sums_by(self.zone_of_end, np.abs(end_w), len(net_w)) > _MOST_GROSS_PER_NET * np.abs(net_w)
        # In both cases, the weights of a zone have a positive sum.
        sign = np.sign(np.where(cancels[self.zone_of_end], end_w, net_w[self.zone_of_end]))
        # Without any resistance, a zone can still have the losses of cores.
        is_bare = has_row & (sums_by(self.zone_of_end, np.abs(end_w), len(net_w)) == 0)[self.zone_of_end]
        return np.asarray(sign * end_w + is_bare)

    @cached_property
    def _zone_weight_w(self) -> IntArray:
        return sums_by(self.zone, self._weight_w, len(self.loss_w))

    @cached_property
    def range_w(self) -> IntArray:
        """The bound on each zone's losses, in either direction. A zone without a row has no losses."""
        size_w = np.maximum(self._zone_weight_w, np.abs(self.limit_w))
        return np.where(self._zone_weight_w > 0, _RANGE * size_w + _LEAST_RANGE_W, 0)

    def _line_loss_w(self, end_flow_w: IntArray) -> IntArray:
        return multiply(scaled(self.ends.resistance, end_flow_w), end_flow_w).rounded()

    def _marginal_w(self, slope: IntArray, end_flow_w: IntArray) -> IntArray:
        return multiply(slope, end_flow_w).scattered(self.zone_of_end, len(self.loss_w)).rounded()

    def _asked_w(self, flow_w: IntArray) -> IntArray:
        return self.values(flow_w) - self.limit_w

    def slopes(self, line_count: int) -> FloatArray:
        """Return the marginal losses of each zone for each line's flow; shape (zones, lines)."""
        return self.dense_matrix(line_count)

    def shares(self) -> FloatArray:
        """Return each bus's share in the losses of each zone; shape (buses, zones)."""
        is_in_zone = self.zone[:, None] == np.arange(len(self.loss_w))
        return np.asarray(is_in_zone * self._weight_w[:, None] / np.maximum(self._zone_weight_w, 1))

    @cached_property
    def bus_w(self) -> IntArray:
        """The losses that each bus withdraws. They add up to `loss_w` exactly."""
        withdrawn_w = np.zeros_like(self.zone)
        for zone in np.flatnonzero(self._zone_weight_w):
            buses = np.flatnonzero(self.zone == zone)
            so_far = np.cumsum(self._weight_w[buses]) / self._zone_weight_w[zone]
            so_far_w = to_whole(so_far * self.loss_w[zone])
            withdrawn_w[buses] = so_far_w
            withdrawn_w[buses[1:]] -= so_far_w[:-1]
        return withdrawn_w

    def true_w(self, flow_w: IntArray) -> IntArray:
        """Return each zone's sum of resistance * flow**2, and what its feeders add."""
        return self.true_and_gross_w(flow_w)[0]

    def true_and_gross_w(self, flow_w: IntArray) -> TrueAndGross:
        """Return `true_w` and `gross_w`, which share most of their work."""
        line_w = self._line_loss_w(flow_w[self.ends.line])
        added_w = 0 if self.of_feeders is None else self._added_to_w(line_w) * ~self.is_dark(flow_w)
        dc_w, gross_dc_w = (sums_by(self.zone_of_end, end_w, len(self)) // 2 for end_w in (line_w, np.abs(line_w)))
        return dc_w + added_w, np.abs(gross_dc_w + added_w)

    def true_at_buses_w(self, flow_w: IntArray) -> FloatArray:
        """Return the part of `true_w` that arises at each bus."""
        line_w = self._line_loss_w(flow_w[self.ends.line])
        if self.of_feeders is not None:
            line_w = line_w + self.of_feeders.added_w(line_w) * ~self.is_dark(flow_w)[self.zone_of_end]
        return np.bincount(self.ends.bus, line_w / 2, len(self.zone)).astype(np.float64)

    def gross_w(self, flow_w: IntArray) -> IntArray:
        """Return each zone's sum of |resistance| * flow**2, and what its feeders add."""
        return self.true_and_gross_w(flow_w)[1]

    def _gross_dc_w(self, flow_w: IntArray) -> IntArray:
        return self._distance_w(flow_w[self.ends.line], np.zeros_like(self.near_w))

    def added_by_feeders_w(self, flow_w: IntArray) -> IntArray:
        """Return what each zone loses beyond resistance * flow**2."""
        return self._beyond_dc_w(flow_w) * ~self.is_dark(flow_w)

    def _beyond_dc_w(self, flow_w: IntArray) -> IntArray:
        return self._added_to_w(self._line_loss_w(flow_w[self.ends.line]))

    def _added_to_w(self, dc_line_w: IntArray) -> IntArray:
        if self.of_feeders is None:
            return np.zeros_like(self.loss_w)
        return sums_by(self.zone_of_end, self.of_feeders.added_w(dc_line_w), len(self.loss_w)) // 2

    def _are_idle(self, zones: BoolArray, flow_w: IntArray) -> BoolArray:
        if self.of_feeders is None or not zones.any():
            return np.zeros_like(zones)
        return zones & (self._beyond_dc_w(flow_w) > _IDLE_RATIO * self._gross_dc_w(flow_w))

    def _lacks_supply(self, flow_w: IntArray) -> BoolArray:
        return self._are_idle(self.violation_w > 0, flow_w)

    def is_dark(self, flow_w: IntArray) -> BoolArray:
        """Return True for each idle zone whose row has given up the AC losses."""
        is_late = self._are_idle(self.passes >= _DARK_PASSES, flow_w)
        return is_late & (2 * self._asked_w(flow_w) < self._beyond_dc_w(flow_w)) if is_late.any() else is_late

    def marginal_flow_w(self, flow_w: IntArray) -> IntArray:
        """Return the flow at each line end that gives its marginal loss in the DC model."""
        end_w = flow_w[self.ends.line]
        return end_w if self.of_feeders is None else self.of_feeders.marginal_flow_w(end_w)

    def true_surplus_w(self, flow_w: IntArray) -> IntArray:
        """Return the `limit_w` of rows whose slopes belong to exactly these flows."""
        slope = scaled(self.ends.resistance, self.marginal_flow_w(flow_w))
        return self._marginal_w(slope, flow_w[self.ends.line]) - self.true_w(flow_w)

    def missed(self, flow_w: IntArray, rules: MarketRules, true_and_gross_w: TrueAndGross | None = None) -> BoolArray:
        """Return True for each zone whose row asks for too much or too little, compared with its true losses."""
        true_w, gross_w = true_and_gross_w or self.true_and_gross_w(flow_w)
        # Lines whose losses cancel still have marginal losses, so their zone needs a first row.
        true_w = np.where(self.passes > 0, true_w, gross_w)
        per_mille = TOLERANCE_PER_MILLE << np.clip(self.passes - _STRICT_PASSES, 0, 12)
        return np.asarray(np.abs(self._asked_w(flow_w) - true_w) > gross_w * per_mille // 1000 + rules.tolerance_w)

    @property
    def _swing(self) -> Swing:
        return self.swing or Swing(self.near_w, self.passes, np.zeros_like(self.passes))

    @property
    def is_steady(self) -> bool:
        """True if no flows have swung back, and the slopes may still move."""
        return not self._swing.width_w.any() and int(self.passes.max(initial=0)) < _SLOPE_PASSES

    @property
    def _last_w(self) -> IntArray:
        return self.near_w if self.swing is None or self.swing.last_w is None else self.swing.last_w

    def _distance_w(self, end_w: IntArray, other_w: IntArray) -> IntArray:
        """Return each zone's gross losses at the difference of two sets of flows at the line ends."""
        return sums_by(self.zone_of_end, np.abs(self._line_loss_w(end_w - other_w)), len(self.loss_w)) // 2

    def _is_stale(self, flow_w: IntArray, rules: MarketRules) -> BoolArray:
        """Return True for each zone whose flows have left those of its slopes, by more than they alternate."""
        allowed_w = self._gross_dc_w(flow_w) // _STALE_RATIO**2 + self._swing.width_w + rules.tolerance_w
        is_far = self._distance_w(self.marginal_flow_w(flow_w), self.around_w) > allowed_w
        return np.asarray(is_far & (self.passes < _SLOPE_PASSES))

    def _next_swing(self, end_w: IntArray, zones: BoolArray, is_stale: BoolArray) -> Swing:
        """Add a pass of these zones. A stale zone begins a new average, unless its flows have only swung back."""
        swing = self._swing
        moved_w = self._distance_w(end_w, self._last_w)
        # Losses are quadratic, so such flows have come back more than half of the way.
        swings_back = zones & (4 * self._distance_w(end_w, swing.before_w) < moved_w)
        restarts = is_stale & ~swings_back
        last_w = np.where((self.passes > 0)[self.zone_of_end], self._last_w, end_w)
        return Swing(
            before_w=np.where(zones[self.zone_of_end], last_w, swing.before_w),
            averaged=np.where(restarts, 1, swing.averaged + zones),
            width_w=np.where(restarts, 0, np.maximum(swing.width_w, moved_w * swings_back)),
        )

    def _refined(self, flow_w: IntArray, zones: BoolArray, is_stale: BoolArray, *, moves_slopes: bool) -> Losses:
        """Return the rows of the next pass, in which these zones follow the flows."""
        passes = self.passes + zones
        is_lit = ~(self._lacks_supply(flow_w) & (passes >= _DARK_PASSES))
        end_w, sloped_w, placed_w, line_w = self._rounded_ends(flow_w, zones, is_lit, _FLOW_BITS)
        is_counted = zones & ((passes == 1) | moves_slopes)
        swing = self._next_swing(sloped_w, is_counted, is_stale)
        count = swing.averaged
        moves = (is_counted & (count <= _AVERAGED_PASSES) & (passes <= _SLOPE_PASSES))[self.zone_of_end]
        average_w = self.around_w + (sloped_w - self.around_w) // np.maximum(count[self.zone_of_end], 1)
        around_w = np.where(moves, average_w, self.around_w)
        near_w = np.where(moves, placed_w, self.near_w)
        swing = swing._replace(last_w=np.where(moves, sloped_w, self._last_w))
        marginal_w = self._marginal_w(scaled(self.ends.resistance, around_w), end_w)
        exact_w = marginal_w - sums_by(self.zone_of_end, line_w, len(passes)) // 2
        limit_w = np.where(zones, exact_w, self.limit_w)
        return replace(self, around_w=around_w, near_w=near_w, limit_w=limit_w, passes=passes, swing=swing)

    def tangents(self, flow_w: IntArray, zones: BoolArray, bits: int) -> tuple[Losses, IntArray]:
        """Return rows that are the tangents of these zones at these flows, and the flow at each end, rounded."""
        # The tolerance of the certificate must not grow.
        passes = np.minimum(self.passes + zones, _STRICT_PASSES)
        is_lit = ~((self._lacks_supply(flow_w) & (passes >= _DARK_PASSES)) | self.is_dark(flow_w))
        end_w, around_w, near_w, line_w = self._rounded_ends(flow_w, zones, is_lit, bits)
        limit_w = self._marginal_w(scaled(self.ends.resistance, around_w), end_w)
        limit_w -= sums_by(self.zone_of_end, line_w, len(passes)) // 2
        has_row = zones[self.zone_of_end]
        around_w = around_w * has_row
        return replace(self, around_w=around_w, near_w=near_w * has_row, limit_w=limit_w * zones, passes=passes), end_w

    def _rounded_ends(
        self, flow_w: IntArray, zones: BoolArray, is_lit: BoolArray, bits: int
    ) -> tuple[IntArray, IntArray, IntArray, IntArray]:
        """Return for each end its flow, the flows that give its slope and its losses, and twice these losses."""
        is_lossy = zones[self.zone_of_end] & (self.ends.resistance != 0)
        end_w = coarse(flow_w[self.ends.line], is_lossy, bits)
        sloped_w = coarse(self.marginal_flow_w(flow_w), is_lossy, bits)
        line_w = self._line_loss_w(end_w)
        placed_w = end_w
        if self.of_feeders is not None:
            is_ac = (self.of_feeders.halves > 0) & (zones & is_lit)[self.zone_of_end]
            added_w = self.of_feeders.added_w(self._line_loss_w(flow_w[self.ends.line]))
            line_w = line_w + coarse(added_w, is_ac, bits) * is_ac
            placed_w = np.where(is_ac, _flows_that_lose(line_w, self.ends.resistance), end_w)
        return end_w, sloped_w, placed_w, line_w

    def on_lines(self, lines: IntArray) -> Losses:
        """Return the losses of a network that has only these lines, in ascending order."""
        kept, (line, bus, resistance) = np.isin(self.ends.line, lines), self.ends
        ends = LineEnds(np.searchsorted(lines, line[kept]), bus[kept], resistance[kept])
        of_feeders = None if self.of_feeders is None else FeederLosses._make(part[kept] for part in self.of_feeders)
        rows = replace(self, ends=ends, around_w=self.around_w[kept], near_w=self.near_w[kept], swing=None)
        return replace(rows, of_feeders=of_feeders, toll=None if self.toll is None else self.toll[kept])

    def surplus_exact(self) -> int:
        """Return what prices collect for marginal losses beyond the cost of the losses, in W * fixed-point price."""
        return -dot(self.shadow_price, self.limit_w)

    def certified_gap(self, flow_w: IntArray, price: IntArray, rules: MarketRules) -> int:
        """Check the losses in integers, and return their part of the welfare gap. Raises CertificateError."""
        rest_w, ceiling = self._asked_w(flow_w), rules.line_violation_micro_per_mwh << PRICE_BITS
        if (self.violation_w < 0).any() or (np.abs(self.shadow_price) > ceiling).any():
            raise CertificateError("range", "losses", "a violation is negative, or a price exceeds the violation price")
        for is_wrong, wanted_w, source in (
            (np.abs(rest_w - self.loss_w) > self.violation_w + rules.tolerance_w, rest_w, "its loss factors give"),
            (np.abs(self.loss_w) > self.range_w, self.range_w, "its row allows"),
            (self.missed(flow_w, rules), self.true_w(flow_w), "its lines lose"),
        ):
            for zone in np.flatnonzero(is_wrong)[:1]:
                problem = f"produces {self.loss_w[zone]} W, but {source} {wanted_w[zone]} W"
                raise CertificateError("losses", f"loss zone {zone}", problem)
        worth = multiply(self._weight_w, price + self.shadow_price[self.zone]).scattered(self.zone, len(rest_w))
        weights = zip(self.range_w.tolist(), self._zone_weight_w.tolist(), strict=True)
        mispriced = sum(abs(worth.at(zone)) * most // (weight or 1) for zone, (most, weight) in enumerate(weights))
        rounding = rounded_price_allowance(np.append(self.line_price(len(flow_w)), self.shadow_price))
        penalty = ceiling * exact_sum(self.violation_w)
        return penalty + dot(price, self.bus_w) + dot(self.shadow_price, rest_w) + int(mispriced) + rounding


def can_state_tolls(shadow_price: IntArray, toll: IntArray) -> BoolArray:
    """Return True for each zone whose shadow price is large enough to state this toll as a slope."""
    return np.asarray(np.abs(shadow_price) > np.maximum(NOISE_PRICE, np.abs(toll) // MOST_TOLL_PER_PRICE))


_KEPT_WITH_ROWS = (*(field.name for field in fields(Losses)), *_CACHED_OF_ROWS)


def coarse(values: IntArray, is_counted: BoolArray, bits: int) -> IntArray:
    """Round values, so that the largest of the counted ones keeps so many binary digits."""
    largest = int(np.abs(values[is_counted]).max(initial=0))
    step = (1 << max(0, largest.bit_length() - bits)) | 1
    return (values + step // 2) // step * step


def _flows_that_lose(loss_w: IntArray, resistance: IntArray) -> IntArray:
    """Return the flows for which resistance * flow**2 equals these losses, or 0 where there is no such flow."""
    pairs = zip(loss_w.tolist(), resistance.tolist(), strict=True)
    squares = (max(0, (lost_w << RESISTANCE_BITS) // per_w) if per_w else 0 for lost_w, per_w in pairs)
    return np.array([min(isqrt(square), UNLIMITED_W) for square in squares], dtype=np.int64)
