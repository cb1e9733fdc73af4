"""The rows with which a program awards the shares in the pick-up of lost power.

A responder's part depends on the ratios of all shares, which is not linear. So each unit gets an **award** r in MW, and
a loss makes a **call** on the fixed part c = min(1, its possible size / the largest loss) of each award:

    power[j] + c * r[j] <= highest[j] * on[j] + missing room[j]
    loss <= c * sum of the awards that remain
    |flow after the centre has replaced the loss + c * sum of r[j] * factor[j]| <= emergency rating

A negative loss calls downwards, without room. With the awards as shares, each unit picks up at most its call, and the
true flow lies between those without a call and with the whole call. So the awards are secure, but may cost a little
more than the best shares. An interval needs no rows as long as shares in proportion to the room keep all limits.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

import numpy as np

from coordinator.scheduling.programs.formulation import Terms, times
from coordinator.scheduling.programs.lost_power import LostPower
from coordinator.scheduling.programs.pickup_rows import (
    ALWAYS_ON,
    NOTHING_MW,
    Flows,
    PickupRows,
    Ranges,
    worst_overloads,
)
from coordinator.scheduling.programs.soft_rows import SoftRows
from topology.arrays import FloatArray, IntArray

_SMALL_SHARE = 1e-3
_NO_SHARE = 1e-6
_AMPLE = 2
"""Some units have ample room if they could replace this multiple of each loss."""
_NOBODY = 2.01
"""An award that nobody takes costs more than one that lacks room."""
_CANCELLED = 0.5
"""A loss is only the difference of two flows if it is below this share of them, as for a link with losses."""


@dataclass
class _Island:
    """The columns of an island: the sum of its awards, and the awards that nobody takes.

    `called` has the largest c upwards. Only an island that `is_short` has columns for the missing room of each unit.
    """

    units: list[int]
    largest_mw: float
    total: int
    missing: int
    called: float = 0.0
    room_rows: list[int] = field(default_factory=list)
    is_short: bool = False


class AwardRows(PickupRows):
    """The rows of an interval whose shares are awarded. `awards` has the column of each unit that has got one.

    A unit that is not committed may have a `minimum_mw`. It then responds only from that power on. Once the interval
    has rows, such a unit has a column in `at_minimum`, which must be 0 or 1.
    """

    _lost: LostPower

    def __init__(self, soft: SoftRows, number: int, lost: LostPower, units: Ranges, flows: Flows) -> None:
        super().__init__(soft, number, lost, units, flows)
        self.terminals = lost.terminals
        self.awards: dict[int, int] = {}
        self.minimum_mw = np.full(len(lost.terminals), -np.inf)
        self.at_minimum: dict[int, int] = {}
        self._islands: dict[int, _Island] = {}
        self._calls: dict[tuple[int, int], float] = {}
        self._line_rows = Counter[tuple[int, int, int]]()

    def shares(self, values: FloatArray, flow_mw: FloatArray) -> FloatArray:
        shares = self._freest_shares(values, flow_mw)
        # The market leaves out an outage that nobody picks up, and with it the lines that fail in it.
        is_left_out = self._lost.opens_lines & np.isnan(self._lost.levels(self._lost_mw(flow_mw), shares))
        is_needed = self._remains[is_left_out].any(axis=0) & (self._running(values, flow_mw) > 0)
        return np.asarray(shares + is_needed * _SMALL_SHARE * (shares.sum() or 1))

    def _freest_shares(self, values: FloatArray, flow_mw: FloatArray) -> FloatArray:
        """Return secure shares that leave the market the most freedom.

        A unit with a share cannot sell all its power. So if the dearest units have ample room, only they get shares.
        """
        lost_mw = self._lost_mw(flow_mw)
        room_mw = self._room_mw(self._running(values, flow_mw), flow_mw)
        shares = self._by_room(lost_mw, room_mw)
        for dearest in self._dearest(shares):
            if self._is_secure(flow_mw, _AMPLE * lost_mw, dearest, room_mw):
                return dearest
        if not self._is_secure(flow_mw, lost_mw, shares, room_mw):
            shares = self._awarded(values, shares)
        in_island = np.bincount(self._lost.island_of_responder, shares)[self._lost.island_of_responder]
        large = shares * (shares >= _SMALL_SHARE * in_island)
        return (
            large if self._is_secure(flow_mw, lost_mw, large, room_mw) else shares * (shares >= _NO_SHARE * in_island)
        )

    def add_missing(self, values: FloatArray, flow_mw: FloatArray) -> bool:
        lost_mw = self._lost_mw(flow_mw)
        room_mw = self._room_mw(self._running(values, flow_mw), flow_mw)
        by_room = self._by_room(lost_mw, room_mw)
        if self._is_secure(flow_mw, lost_mw, by_room, room_mw):
            return False
        # A surplus calls on the awards only if a line needs that.
        is_called = lost_mw > 0
        for shares in (by_room, self._awarded(values, by_room)):
            overload_mw = self._lost.overload_mw(flow_mw, self._lost.levels(lost_mw, shares), shares)
            is_called |= overload_mw.max(axis=1, initial=0) > NOTHING_MW
        signs = np.sign(lost_mw).astype(np.int64)
        count = len(self._calls)
        for loss in np.flatnonzero(signs * is_called).tolist():
            if (loss, signs[loss]) not in self._calls:
                self._add_call(loss, lost_mw, flow_mw)
        if len(self._calls) > count:
            self._add_room()
            return True
        if short := [one for one in self._islands.values() if values[one.missing] > NOTHING_MW and not one.is_short]:
            for island in short:
                self._allow_missing_room(island)
            return True
        return self._add_lines(self._awarded(values, by_room), lost_mw, flow_mw, signs)

    def _running(self, values: FloatArray, flow_mw: FloatArray) -> FloatArray:
        return np.asarray(self._units.running(values) * (flow_mw[self._lost.line] >= self.minimum_mw - NOTHING_MW))

    def _room_mw(self, running: FloatArray, flow_mw: FloatArray) -> tuple[FloatArray, FloatArray]:
        up_mw, down_mw = super()._room_mw(running, flow_mw)
        return up_mw, np.minimum(down_mw, flow_mw[self._lost.line] - self.minimum_mw).clip(0)

    def _by_room(self, lost_mw: FloatArray, room_mw: tuple[FloatArray, FloatArray]) -> FloatArray:
        """Return shares in proportion to the part of the largest loss that each unit can bear."""
        up_mw, down_mw = room_mw
        concerning_mw = self._remains * lost_mw[:, None]
        largest_mw = concerning_mw.max(axis=0, initial=0)
        # A unit that has to replace nothing takes a surplus by its room downwards, if there is one.
        other_mw = np.where(concerning_mw.min(axis=0, initial=0) < 0, down_mw, up_mw)
        shares = other_mw / np.abs(lost_mw).max(initial=NOTHING_MW)
        return np.asarray(np.divide(up_mw, largest_mw, out=shares, where=largest_mw > 0))

    def _dearest(self, shares: FloatArray) -> Iterator[FloatArray]:
        """Yield the shares of the dearest 2, 4, 8 and more units. Units with equal prices stay together."""
        prices = np.sort(self._units.price_per_mwh[shares > _NO_SHARE * shares.sum()])[::-1]
        count = 2
        while count < len(prices):
            yield shares * (self._units.price_per_mwh >= prices[count - 1]) * (shares >= _SMALL_SHARE * shares.sum())
            count *= 2

    def _is_secure(
        self, flow_mw: FloatArray, lost_mw: FloatArray, shares: FloatArray, room_mw: tuple[FloatArray, FloatArray]
    ) -> bool:
        if self._missing_mw(lost_mw, shares, room_mw).max(initial=0) > NOTHING_MW:
            return False
        overload_mw = self._lost.overload_mw(flow_mw, self._lost.levels(lost_mw, shares), shares)
        return bool(overload_mw.max(initial=0) <= NOTHING_MW)

    def _awarded(self, values: FloatArray, by_room: FloatArray) -> FloatArray:
        """Return the awards of a solution.

        An island without any keeps its shares `by_room`. It may lose nothing, but lines can fail with an idle unit.
        """
        island = self._lost.island_of_responder
        shares = np.zeros(len(island))
        shares[[*self.awards]] = values[[*self.awards.values()]].clip(0)
        return np.asarray(np.where(np.bincount(island, shares)[island] > NOTHING_MW, shares, by_room))

    def _add_call(self, loss: int, lost_mw: FloatArray, flow_mw: FloatArray) -> None:
        number = self._lost.island.item(loss)
        if number not in self._islands:
            self._islands[number] = self._new_island(number, np.abs(lost_mw[self._lost.island == number]).max())
        island = self._islands[number]
        sign = 1 if lost_mw[loss] > 0 else -1
        weights = self._lost.weights_of_loss(loss)
        size_mw = (sign * self._range_of_loss_mw(loss)).max()
        if (part := abs(lost_mw[loss]) / max(abs(flow_mw[line]) for line, _ in weights)) < _CANCELLED:
            size_mw = part * max(abs(bound_mw) for line, _ in weights for bound_mw in self._flows.range_mw(line))
        call = self._calls[loss, sign] = min(max(size_mw, abs(lost_mw[loss])) / island.largest_mw, 1.0)
        remaining = [(island.total, 1.0), (island.missing, 1.0)]
        remaining += ((self.awards[unit], -1.0) for unit in island.units if not self._remains[loss, unit])
        self._program.row([*remaining, *times(-sign / call, self._sum(weights))], low=0)

    def _new_island(self, number: int, largest_mw: float) -> _Island:
        program = self._program
        units = np.flatnonzero((self._lost.island_of_responder == number) & self._units.can_run).tolist()
        for unit in units:
            self.awards[unit] = program.column(0, np.inf)
            if self.minimum_mw[unit] > self._units.lowest_mw[unit]:
                self.at_minimum[unit] = program.column(0, 1)
                power = self._flows.terms(self._lost.line.item(unit))
                program.row([*power, (self.at_minimum[unit], -self.minimum_mw.item(unit))], low=0)
        island = _Island(units, largest_mw, program.column(0, np.inf), self._soft.missing_room(self._number, _NOBODY))
        program.row([(island.total, -1), *((self.awards[unit], 1) for unit in units)], 0, 0)
        return island

    def _allow_missing_room(self, island: _Island) -> None:
        """Let the running units of an island take awards beyond their room. Few days need these further columns."""
        self._program.release(island.room_rows)
        island.is_short = True
        island.called = 0.0
        most_mw = max(np.abs(self._range_of_loss_mw(loss)).max() for loss, _ in self._calls)
        for unit in island.units:
            if (on := self.at_minimum.get(unit, self._units.on.item(unit))) != ALWAYS_ON:
                self._program.row([(self.awards[unit], 1), (on, -max(most_mw, island.largest_mw))], high=0)
        self._add_room()

    def _add_room(self) -> None:
        """Let each unit keep room for the largest call upwards, if that has grown."""
        for number, island in self._islands.items():
            upwards = (
                call for (loss, sign), call in self._calls.items() if sign > 0 and self._lost.island[loss] == number
            )
            if (call := max(upwards, default=0.0)) > island.called:
                island.called = call
                for unit in island.units:
                    called = [(self.awards[unit], call)]
                    if island.is_short:
                        called.append((self._soft.missing_room(self._number), -1))
                    island.room_rows += self._add_room_of(unit, called)

    def _add_room_of(self, unit: int, called: Terms) -> Iterator[int]:
        highest_mw = self._units.highest_mw.item(unit)
        if (at_minimum := self.at_minimum.get(unit)) is not None:
            assert self._units.on[unit] == ALWAYS_ON, "a committed unit has its minimum in its range"
            yield self._program.row([*called, (at_minimum, self.minimum_mw.item(unit) - highest_mw)], high=0)
        yield self._program.row([*called, *self._beyond(unit, highest_mw)], high=0)

    def _add_lines(self, shares: FloatArray, lost_mw: FloatArray, flow_mw: FloatArray, signs: IntArray) -> bool:
        """Limit each overloaded line under the whole call. If that has not helped, also limit it without a call."""
        overload_mw = self._lost.overload_mw(flow_mw, self._lost.levels(lost_mw, shares), shares)
        for (loss, sign, line), count in self._line_rows.items():
            if sign == signs[loss] and count > abs(sign):
                overload_mw[loss, line] = 0
        pairs = [*worst_overloads(overload_mw)]
        for loss, line in pairs:
            sign = signs.item(loss)
            picked_up: dict[int, Terms] = {}
            if sign and not self._line_rows[loss, sign, line]:
                picked_up = {unit: [(award, sign * self._calls[loss, sign])] for unit, award in self.awards.items()}
            self._line_rows[loss, sign, line] += 1
            self._add_line(loss, line, picked_up)
        return bool(pairs)
