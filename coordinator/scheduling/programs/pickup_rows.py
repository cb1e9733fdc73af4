"""The rows with which a program secures lost power while it is still open which units run, and so who responds.

An interval gets rows only after a solution has broken the rule of `topology.pickup` there. Missing room costs as much
as missing reserve, so no demand is shed for it. This file has the rows for stated shares, which are exact:

    sum of d[j] = loss;  d[j] = share[j] * on[j] * level
    power[j] + d[j] <= highest[j] * on[j]
    |flow after the centre has replaced the loss + sum of d[j] * factor[j]| <= emergency rating

Each loss has its own level, and its own pick-up d of each responder.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from coordinator.scheduling.model import MILLION, Output
from coordinator.scheduling.programs.formulation import Terms, times
from coordinator.scheduling.programs.lost_power import LostTotals
from coordinator.scheduling.programs.soft_rows import MISSED_LIMIT, SoftRows
from coordinator.scheduling.programs.unit_rows import UnitColumns
from topology.arrays import BoolArray, FloatArray, IntArray

NOTHING_MW = 1e-5
ALWAYS_ON = -1
_LOSSES_AT_ONCE = 3
_NO_FACTOR = 1e-9


class Ranges(NamedTuple):
    """The units that may respond in an interval. A unit that cannot run has no range.

    `on` has the column that tells whether a unit runs, or `ALWAYS_ON`. `is_certain` marks those that have to run.
    `price_per_mwh` is that of a unit's last MW.
    """

    lowest_mw: FloatArray
    highest_mw: FloatArray
    price_per_mwh: FloatArray
    on: IntArray
    is_certain: BoolArray

    @staticmethod
    def of_offers(lowest_mw: FloatArray, highest_mw: FloatArray, price_per_mwh: FloatArray) -> Ranges:
        """Return the ranges of units that always run."""
        count = len(lowest_mw)
        return Ranges(lowest_mw, highest_mw, price_per_mwh, np.full(count, ALWAYS_ON), np.ones(count, dtype=np.bool_))

    def commit(self, place: int, output: Output | None, columns: UnitColumns, number: int) -> None:
        """Let the program decide whether the responder at a place runs in the interval `number`."""
        output = (output if columns.most[number] else None) or Output(0)
        self.lowest_mw[place] = output.min_w / MILLION
        self.highest_mw[place] = output.max_w / MILLION
        self.price_per_mwh[place] = output.steps[-1][1] / MILLION if output.steps else 0
        self.on[place] = columns.on[number]
        self.is_certain[place] = columns.least[number]

    @property
    def can_run(self) -> BoolArray:
        return np.asarray(self.lowest_mw < self.highest_mw)

    def running(self, values: FloatArray) -> FloatArray:
        """Return how far each unit runs in a solution, from 0 to 1."""
        return np.asarray(np.where(self.on == ALWAYS_ON, 1, values[self.on].clip(0, 1)) * self.can_run)


class Flows(NamedTuple):
    """Returns the flow on a line: as an expression of the program, and as its lowest and highest MW."""

    terms: Callable[[int], Terms]
    range_mw: Callable[[int], tuple[float, float]]


class PickupRows(ABC):
    """The rows of the interval `number`."""

    def __init__(self, soft: SoftRows, number: int, lost: LostTotals, units: Ranges, flows: Flows) -> None:
        self._soft = soft
        self._program = soft.program
        self._number = number
        self._lost = lost
        self._units = units
        self._flows = flows
        self._remains = lost.remains & units.can_run

    @abstractmethod
    def add_missing(self, values: FloatArray, flow_mw: FloatArray) -> bool:
        """Add the rows that a solution with these flows lacks, and return whether there are any."""

    @abstractmethod
    def shares(self, values: FloatArray, flow_mw: FloatArray) -> FloatArray:
        """Return the shares of the responders in a solution."""

    def _lost_mw(self, flow_mw: FloatArray) -> FloatArray:
        """Return the size of each loss. One that no unit could replace counts as 0, because no plan can help."""
        lost_mw = self._lost.lost_mw(flow_mw)
        return np.asarray(lost_mw * (self._remains.any(axis=1) & (np.abs(lost_mw) > NOTHING_MW)))

    def _room_mw(self, running: FloatArray, flow_mw: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return how far each unit could go up, and down."""
        power_mw = flow_mw[self._lost.line]
        up_mw = self._units.highest_mw * running - power_mw
        down_mw = power_mw - self._units.lowest_mw * running
        return up_mw.clip(0) * (running > 0), down_mw.clip(0) * (running > 0)

    def _missing_mw(self, lost_mw: FloatArray, shares: FloatArray, room_mw: Sequence[FloatArray]) -> FloatArray:
        """Return the power that the responders could not pick up after each loss."""
        levels = self._lost.levels(lost_mw, shares)
        picked_mw = levels[:, None] * shares * self._remains
        beyond_mw = (picked_mw - room_mw[0]).clip(0).sum(axis=1)
        return np.asarray(np.where(np.isnan(levels), lost_mw.clip(0), beyond_mw))

    def _sum(self, weights: Sequence[tuple[int, float]]) -> Terms:
        return [term for line, weight in weights for term in times(weight, self._flows.terms(line))]

    def _range_of_loss_mw(self, loss: int) -> FloatArray:
        """Return the lowest and the highest value that a loss can have."""
        weights = self._lost.weights_of_loss(loss)
        return np.asarray(np.sort([weight * np.array(self._flows.range_mw(line)) for line, weight in weights]).sum(0))

    def _beyond(self, unit: int, bound_mw: float) -> Terms:
        """Return the power of a unit less a bound, which counts only while the unit runs."""
        on = self._units.on.item(unit)
        power = self._flows.terms(self._lost.line.item(unit))
        return [*power, (self._soft.one if on == ALWAYS_ON else on, -bound_mw)]

    def _add_line(self, loss: int, line: int, picked_up: dict[int, Terms]) -> None:
        """Limit a line after a loss, given what each responder picks up."""
        of_flows, factors = self._lost.weights_of_line(loss, line)
        terms = self._sum(of_flows)
        for unit, own in picked_up.items():
            terms += times(factors.item(unit), own) if abs(factors[unit]) > _NO_FACTOR else ()
        self._soft.add(self._number, terms, self._lost.low_mw.item(line), self._lost.high_mw.item(line), MISSED_LIMIT)


def worst_overloads(overload_mw: FloatArray) -> Iterator[tuple[int, int]]:
    """Yield the worst losses of each overloaded line, each with that line."""
    for line in np.flatnonzero(overload_mw.max(axis=0, initial=0) > NOTHING_MW).tolist():
        for loss in _worst(overload_mw[:, line]):
            yield loss, line


def _worst(missed_mw: FloatArray) -> list[int]:
    order = np.argsort(-missed_mw.round(6), kind="stable")[:_LOSSES_AT_ONCE]
    return [loss for loss in order.tolist() if missed_mw[loss] > NOTHING_MW]


class StatedRows(PickupRows):
    """The rows of an interval whose units state their shares."""

    def __init__(self, soft: SoftRows, number: int, lost: LostTotals, units: Ranges, flows: Flows) -> None:
        super().__init__(soft, number, lost, units, flows)
        self._shares = lost.stated_shares / lost.stated_shares.max(initial=1)
        self._picked_up: dict[int, dict[int, Terms]] = {}
        self._has_line_row: set[tuple[int, int]] = set()

    def shares(self, values: FloatArray, flow_mw: FloatArray) -> FloatArray:
        return self._shares * self._units.running(values)

    def add_missing(self, values: FloatArray, flow_mw: FloatArray) -> bool:
        shares = self.shares(values, flow_mw)
        lost_mw = self._lost_mw(flow_mw)
        missing_mw = self._missing_mw(lost_mw, shares, self._room_mw(self._units.running(values), flow_mw))
        missing_mw[[*self._picked_up]] = 0
        overload_mw = self._lost.overload_mw(flow_mw, self._lost.levels(lost_mw, shares), shares)
        for known in self._has_line_row:
            overload_mw[known] = 0
        pairs = [*worst_overloads(overload_mw)]
        losses = [*_worst(missing_mw), *(loss for loss, _ in pairs)]
        for loss in losses:
            if loss not in self._picked_up:
                self._picked_up[loss] = self._add_pickup(loss)
        for loss, line in pairs:
            self._add_line(loss, line, self._picked_up[loss])
        self._has_line_row.update(pairs)
        return bool(losses)

    def _add_pickup(self, loss: int) -> dict[int, Terms]:
        """Add the level of a loss and the rows for room. Return what each responder picks up."""
        program = self._program
        units = self._units
        remains = self._remains[loss]
        low_mw, high_mw = self._range_of_loss_mw(loss)
        range_mw = np.array([min(low_mw, 0), max(high_mw, 0)])
        certain_share = self._shares[remains & units.is_certain].sum()
        level_range = range_mw / (certain_share or self._shares[remains].min())
        level = program.column(*level_range)
        picked_up: dict[int, Terms] = {}
        for unit in np.flatnonzero(remains).tolist():
            share = self._shares.item(unit)
            picked_up[unit] = [(level, share)]
            if not units.is_certain[unit]:
                on = units.on.item(unit)
                own = self._if_running(on, range_mw * share / (certain_share + share), is_on=True)
                idle = self._if_running(on, level_range * share, is_on=False)
                program.row([(own, 1), (idle, 1), (level, -share)], 0, 0)
                picked_up[unit] = [(own, 1)]
            if high_mw > 0:
                above = self._beyond(unit, units.highest_mw.item(unit))
                program.row([*above, *picked_up[unit], (self._soft.missing_room(self._number), -1)], high=0)
        total = [term for own in picked_up.values() for term in own]
        if not certain_share:
            total += self._unreplaced(units.on[remains], float(np.abs(range_mw).max()))
        program.row([*total, *times(-1, self._sum(self._lost.weights_of_loss(loss)))], 0, 0)
        return picked_up

    def _if_running(self, on: int, range_mw: FloatArray, *, is_on: bool) -> int:
        """Return a column with this range, which is 0 unless a unit is in the given state."""
        column = self._program.column(*range_mw)
        for bound_mw in range_mw[range_mw != 0].tolist():
            if is_on:
                self._program.row([(column, np.sign(bound_mw)), (on, -abs(bound_mw))], high=0)
            else:
                self._program.row([(column, np.sign(bound_mw)), (on, abs(bound_mw))], high=abs(bound_mw))
        return column

    def _unreplaced(self, on: IntArray, most_mw: float) -> Terms:
        """Return the part of a loss that nobody picks up. It is 0 as soon as one responder runs."""
        up = self._soft.missing_room(self._number)
        down = self._program.column(0, np.inf)
        for column in on.tolist():
            self._program.row([(up, 1), (down, 1), (column, most_mw)], high=most_mw)
        return [(up, 1), (down, -1)]
