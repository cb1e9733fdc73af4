"""Finds the limits that a dispatch lacks, if running units are to replace each lost unit, link or plant.

Each limit is a sum of flows, because a unit's power is the flow on its terminal. So every solver can keep it.

    a line's limit   flow after the outage <= emergency rating
    room             lost power <= room of the running units
    a held unit      power >= minimum, or else power < minimum
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.fixed_point import FACTOR_BITS, to_fixed
from topology.arrays import BoolArray, FloatArray
from topology.dc import UNLIMITED_W, DcNetwork, FlowSum
from topology.lost_infeed import Linear, LostInfeed, OutageSum, Response, terminal_lines
from topology.pickup import HELD_W, RUNNING_W, Responders

PICKUP = "pick-up"
"""The kind of the limits for room and for held units."""
ROOM_FOR = "room for the outage of "
"""Begins the name of a limit for room."""
TOLERANCE_W = 500
_WORST_OUTAGES = 3
_LEAST_WEIGHT = 1e-10
Pair = tuple[str, str]
"""The ids of a line and of an outage."""


class AfterOutages:
    """Takes one dispatch through the outages. `excess_w` has each overload, and `short` each lack of room."""

    def __init__(
        self, network: DcNetwork, outages: Sequence[LostInfeed], units: Responders, flow_w: FloatArray
    ) -> None:
        assert network.security is not None, "only a secure network has outages"
        self.network = network
        self._security = network.security
        self.units = units
        self._outages = outages
        self._flow_w = flow_w
        self._unit_line = terminal_lines(network, units)
        self.power_w = flow_w[self._unit_line]
        self._place = {line: place for place, line in enumerate(network.branch_ids)}
        self.is_tighter = self._security.is_tighter_than(network.flow_min_w, network.flow_max_w)
        self._line_island = network.components[network.from_bus]
        self._responses: dict[tuple[str, int], Response] = {}
        self.short: list[Response] = []
        self.excess_w: dict[Pair, float] = {}
        for outage in outages:
            for island in outage.islands:
                self._check(Response(outage, island, units, flow_w))

    @property
    def unsecured(self) -> set[str]:
        """The names of the outages that lack room."""
        return {response.outage.name for response in self.short}

    def at(self, flow_w: FloatArray, runs: BoolArray) -> AfterOutages:
        """Take other flows through the outages. For a unit just at its minimum, `runs` decides the state."""
        power_w = flow_w[self._unit_line]
        is_kept = (self.units.is_running(power_w) == runs) | (self.units.highest_w <= self.units.lowest_w)
        flow_w = flow_w.copy()
        flow_w[self._unit_line] = np.where(is_kept, power_w, self.least_running_w - HELD_W * ~runs)
        return AfterOutages(self.network, self._outages, self.units, flow_w)

    def _check(self, response: Response) -> None:
        if response.missing_w > TOLERANCE_W:
            # If no other unit has a share, the input leaves nobody to keep room for this outage.
            if response.remains.any():
                self.short.append(response)
            return
        name = response.outage.name
        self._responses[name, response.island] = response
        excess_w = self._overloads_w(response)
        for line in np.flatnonzero(excess_w > TOLERANCE_W).tolist():
            self.excess_w[self.network.branch_ids[line], name] = float(excess_w[line])

    def _overloads_w(self, response: Response) -> FloatArray:
        moved_w = response.moved_w()
        after_w = self._flow_w + moved_w
        excess_w = np.maximum(after_w - self._security.flow_max_w, self._security.flow_min_w - after_w)
        # A line that the outage does not affect already pays for an overload in the intact grid.
        counts = (np.abs(moved_w) > RUNNING_W) | (self.is_tighter & (self._line_island == response.island))
        return np.asarray(np.maximum(excess_w, 0) * (counts & response.outage.carries_on))

    def response(self, pair: Pair) -> Response | None:
        return self._responses.get((pair[1], int(self._line_island[self._place[pair[0]]])))

    def worst_pairs(self, known: Collection[Pair]) -> Iterator[Pair]:
        """Yield the worst overloads of each line, except the `known` ones. If a line has one of these, yield all."""
        hopeless = {line for line, _ in known}
        counts = Counter[str]()
        for pair in sorted(self.excess_w, key=lambda pair: (-round(self.excess_w[pair] / TOLERANCE_W), pair)):
            counts[pair[0]] += 1
            if pair not in known and (pair[0] in hopeless or counts[pair[0]] <= _WORST_OUTAGES):
                yield pair

    def line_limit(self, pair: Pair) -> OutageSum | None:
        """Return a line's limit as it is at this dispatch, or None if the units lack room for the outage."""
        if (response := self.response(pair)) is None:
            return None
        line = self._place[pair[0]]
        after = response.flow_after(line)
        if after.weights @ self._flow_w + after.offset_w > 0:
            bounds_w = -UNLIMITED_W, int(self._security.flow_max_w[line])
        else:
            bounds_w = int(self._security.flow_min_w[line]), UNLIMITED_W
        name = f"branch {pair[0]} after the outage of {pair[1]}"
        factor = float(after.weights[response.outage.failing[0]])
        limit = OutageSum("outage", name, *self._terms(after), *bounds_w, *pair, round(factor, 9), 0)
        return _shifted(limit, round(after.offset_w))

    def stated_excess_w(self, limit: FlowSum) -> float:
        """Return how far this dispatch lies beyond a limit, by the limit's own weights."""
        flow_w = self._flow_w[[self._place[branch] for branch in limit.branches]]
        value_w = float(flow_w @ np.array(limit.weights, dtype=np.float64)) / (1 << FACTOR_BITS)
        return max(value_w - limit.max_w, limit.min_w - value_w)

    def corrected(self, limit: OutageSum) -> OutageSum:
        """Return a broken limit with the true overload. Its weights stay, so the optimum stays too."""
        error_w = round(self.excess_w.get((limit.line, limit.outage), 0.0) - self.stated_excess_w(limit))
        if abs(error_w) <= TOLERANCE_W:
            return limit
        return _shifted(limit, error_w if limit.max_w < UNLIMITED_W else -error_w)

    def room_limit(self, response: Response) -> FlowSum:
        missing = response.missing()
        name = ROOM_FOR + response.outage.name
        return FlowSum(PICKUP, name, *self._terms(missing), -UNLIMITED_W, -round(missing.offset_w))

    def _terms(self, linear: Linear) -> tuple[tuple[str, ...], tuple[int, ...]]:
        lines = np.flatnonzero(np.abs(linear.weights) > _LEAST_WEIGHT)
        weights = to_fixed(linear.weights[lines], FACTOR_BITS).tolist()
        return tuple(self.network.branch_ids[line] for line in lines.tolist()), tuple(weights)

    @property
    def least_running_w(self) -> FloatArray:
        return np.maximum(self.units.lowest_w, HELD_W)

    def hold(self, unit: int, *, runs: bool) -> FlowSum:
        """Return the limit that keeps a unit running, or below its minimum."""
        least_w = round(self.least_running_w[unit])
        bounds_w = (least_w, UNLIMITED_W) if runs else (-UNLIMITED_W, least_w - HELD_W)
        terminal = self.network.branch_ids[self._unit_line[unit]]
        return FlowSum(PICKUP, hold_name(self.units.ids[unit]), (terminal,), (1 << FACTOR_BITS,), *bounds_w)

    def starts(self, cost_per_h: FloatArray, may_start: BoolArray) -> list[int]:
        """Return the idle units that cover the missing power. The cheapest start per W of room comes first."""
        units = self.units
        room_w = units.highest_w - self.power_w
        can_start = may_start & ~units.is_running(self.power_w) & (units.highest_w > self.least_running_w)
        per_w = np.maximum(cost_per_h, 0) / np.maximum(room_w, 1)
        order = sorted(np.flatnonzero(can_start).tolist(), key=lambda unit: (per_w[unit], units.ids[unit]))
        is_started = np.zeros_like(can_start)
        for response in sorted(self.short, key=lambda response: -response.missing_w):
            for unit in order if response.lost_w > 0 else ():
                if room_w[is_started & response.remains].sum() >= response.missing_w - TOLERANCE_W:
                    break
                is_started[unit] |= response.remains[unit]
        return [unit for unit in order if is_started[unit]]

    def harmful_switches(self, was_running: BoolArray, pairs: Sequence[Pair]) -> Iterator[int]:
        """Yield the units whose start or stop adds to the overloads after these outages."""
        responses = [response for response in dict.fromkeys(map(self.response, pairs)) if response]
        overloads_w = sum(self._overloads_w(response).sum() for response in responses)
        for unit in np.flatnonzero(was_running != self.units.is_running(self.power_w)).tolist():
            flow_w = self._flow_w.copy()
            flow_w[self._unit_line[unit]] = self.least_running_w[unit] * was_running[unit]
            saved_w = overloads_w
            for response in responses:
                undone = Response(response.outage, response.island, self.units, flow_w)
                counts = response.remains[unit] and undone.missing_w <= TOLERANCE_W
                saved_w -= self._overloads_w(undone if counts else response).sum()
            if saved_w > TOLERANCE_W:
                yield unit


def hold_name(unit: str) -> str:
    return f"state of unit {unit}"


def _shifted(limit: OutageSum, by_w: int) -> OutageSum:
    """Return the limit with a constant added to the flow after the outage."""
    min_w, max_w = (bound_w - by_w * (abs(bound_w) < UNLIMITED_W) for bound_w in (limit.min_w, limit.max_w))
    return replace(limit, min_w=min_w, max_w=max_w, offset_w=limit.offset_w + by_w)
