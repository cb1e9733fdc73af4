"""The limits on the voltages and currents of feeders, as one more kind of limit.

A row bounds a weighted sum of a feeder's injections, and the head has the slope 0. That sum equals the sum over the
feeder's lines of (slope at the start - slope at the end) * flow. `topology.ac.feeder_rows` finds the rows in passes,
and `topology.ac.feeder_proof` checks them.

The certificate proves that the dispatch keeps the true AC limits, and that it is the optimum for rows that are true at
this dispatch and at the stated taps and reactive power. The AC problem is not convex, so a distant dispatch or other
set points might still be better.

A minimum voltage that the case does not state is only a guess. A feeder first keeps it like any other limit. If the
final dispatch sheds demand for the guess or breaks it, the feeder begins again without the guess. A penalty on the
guess would set the prices of a feeder that has no remedy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import chain
from typing import ClassVar, NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.errors import CertificateError, SolverError
from coordinator.market.feeder_dispatch import FeederDispatch
from coordinator.market.fixed_point import FACTOR_BITS
from coordinator.market.limits import Bounds, LimitResult, Limits, Operation, Terms
from coordinator.market.linear_program import LinearProgram
from coordinator.market.near_bounds import own_tolerance_w
from coordinator.market.offers import MarketRules
from topology.ac.feeder_flow import ONE_PU, as_complex
from topology.ac.feeder_proof import Fault, Proof, Witness, fixed_parts, witness_of
from topology.ac.feeder_rows import (
    MARGIN_BITS,
    ROUNDING_W,
    SLOPE_BITS,
    Point,
    Row,
    Trend,
    costly_guess,
    is_cautious,
    largest_scale,
    nearby_rows,
    next_rows,
    slope_tolerance,
)
from topology.ac.feeder_state import BusPower, Tracker
from topology.ac.newton import NoSolutionError
from topology.ac.set_points import set_points_var
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork, PowerTransferFactors
from topology.feeder_model import CURRENT, PU_BITS, Control, Feeder, Inverter, Settings
from topology.units import UNLIMITED_W

WITH_RESERVE = ", with a reserve"
"""Ends the name of a limit whose row may be narrower than its bound."""
_USUAL_RULES = MarketRules()


class FeederRows(NamedTuple):
    """A feeder's rows after some passes, and its place in a network.

    `bus` has the position of each bus besides the head. `line` has that of each branch, or -1 if it is not there.
    The set points among the `settings` are chosen before the first rows, and then stay.
    The rows of a market with losses have slopes at held losses, as in `topology.ac.feeder_rows`.
    """

    feeder: Feeder
    bus: IntArray
    line: IntArray
    holds_losses: bool
    rows: tuple[Row, ...] = ()
    passes: int = 0
    witness: Witness | None = None
    settings: Settings = Settings()
    trend: Trend | None = None
    waives_guess: bool = False

    @property
    def limited(self) -> Feeder:
        """The feeder with the limits of its rows. Stated voltages show by themselves if a guess was waived."""
        is_waived = self.waives_guess
        if self.witness is not None and self.feeder.guessed_minimum_pu is not None:
            lowest_pu = (self.feeder.guessed_minimum_pu - (1 << (PU_BITS - MARGIN_BITS))).clip(0).astype(object)
            is_waived = bool(((self.witness.voltage_pu.astype(object) ** 2).sum(axis=0) < lowest_pu**2).any())
        return self.feeder if is_waived else self.feeder.with_guessed_minimums

    @property
    def voltage_pu(self) -> FloatArray:
        """The size of the stated voltage at each bus of the feeder."""
        assert self.witness is not None, "`stated` gives the voltages"
        return np.abs(as_complex(self.witness.voltage_pu)) / ONE_PU

    def net_w(self, flow_w: FloatArray | IntArray) -> FloatArray:
        """Return what flows out of each bus."""
        is_there, size = self.line >= 0, len(self.feeder.bus_ids)
        out_w, in_w = (np.bincount(end[is_there], flow_w[self.line[is_there]], size) for end in self.feeder.ends)
        return np.asarray(out_w - in_w, dtype=np.float64)

    def under(self, rules: MarketRules) -> FeederRows:
        """Return the feeder with the kind of slopes that these rules allow."""
        return self if rules.may_hold_losses else self._replace(holds_losses=False)

    def point(self, tracker: Tracker, power: BusPower, flow_w: FloatArray | IntArray, rules: MarketRules) -> Point:
        """Return a dispatch as the rows see it. Raises NoSolutionError."""
        tolerance_w = partial(_row_tolerance_w, rules)
        return Point(tracker, power, self.net_w(flow_w), tolerance_w, holds_losses=self.holds_losses)

    def _has_settings(self) -> bool:
        notches, reactive_var = self.settings
        return (
            (len(notches), len(reactive_var)) == (len(self.feeder.taps), len(self.feeder.inverters))
            and all(tap.lowest <= count <= tap.highest for tap, count in zip(self.feeder.taps, notches, strict=True))
            and all(abs(var) <= UNLIMITED_W for var in reactive_var)
        )

    def is_well_formed(self) -> bool:
        """Return whether the settings, rows and witness have the sizes and ranges that the checks expect."""
        feeder, buses, count = self.feeder, len(self.feeder.bus_ids), len(self.rows)
        if not self._has_settings():
            return False
        shapes = None if self.witness is None else [part.shape for part in self.witness]
        return shapes == [(2, buses), (2, count, buses), (2, count)] and all(
            0 <= row.bound < len(feeder.kinds)
            and feeder.is_limited[row.bound]
            and 0 < row.scale <= largest_scale(feeder, row.bound)
            and row.slopes.shape == (buses,)
            and row.slopes[0] == 0
            and -(1 << SLOPE_BITS) <= row.slopes.min() <= row.slopes.max() <= 1 << SLOPE_BITS
            and abs(row.limit_w) < UNLIMITED_W
            for row in self.rows
        )


@dataclass(frozen=True)
class Voltages(Limits):
    """The rows of all feeders of a network, in the order of the feeders. Each row has only an upper limit."""

    follows_dispatch: ClassVar[bool] = True
    feeders: tuple[FeederRows, ...]
    shadow_price: IntArray
    violation_w: IntArray
    dispatch: FeederDispatch | None = None
    """The dispatch at all buses of the network, once `at` has given it."""
    _trackers: dict[tuple[int, bool], Tracker] = field(default_factory=dict, repr=False, compare=False)
    _set_points: dict[str, tuple[object, tuple[int, ...]]] = field(default_factory=dict, repr=False, compare=False)
    """The last dispatch for which each feeder has chosen set points, and these."""
    is_restarted: bool = False
    """True in a market that begins near its optimum. New slopes in each pass would only make its dispatch swing."""

    @staticmethod
    def none_yet(feeders: Iterable[Feeder], network: DcNetwork) -> Voltages:
        """Return the first pass, which has no rows. The network may lack a head, and its branches."""
        bus, line = ({name: place for place, name in enumerate(ids)} for ids in (network.bus_ids, network.branch_ids))
        placed = (
            FeederRows(
                one,
                np.array([bus[name] for name in one.bus_ids[1:]], dtype=np.int64),
                np.array([line.get(name, -1) for name in one.branch_ids], dtype=np.int64),
                holds_losses=network.resistance is not None,
            )
            for one in feeders
        )
        return Voltages(tuple(placed), *np.zeros((2, 0), dtype=np.int64))

    @classmethod
    def first(cls, network: DcNetwork) -> Voltages | None:
        return cls.none_yet(network.feeders, network) if network.feeders else None

    @classmethod
    def search(cls, _network: DcNetwork, rules: MarketRules) -> Callable[[Voltages, FloatArray], Voltages | None]:
        return partial(cls.following, rules=rules)

    def __bool__(self) -> bool:
        """Even without rows, a clearing must state its voltages."""
        return True

    @cached_property
    def rows(self) -> list[tuple[FeederRows, Row]]:
        return [(one, row) for one in self.feeders for row in one.rows]

    def tolerance_w(self, bus_count: int) -> FloatArray:
        """Return how far two final passes with these rows may differ in the injection that they allow at each bus."""
        tolerance_w = np.zeros(bus_count)
        for placed, row in self.rows:
            nominal = placed.feeder.rating_of(row.bound) if placed.feeder.kinds[row.bound] == CURRENT else 1
            slopes = np.where(row.slopes[1:], np.abs(row.slopes[1:]), np.inf)
            # Each pass may miss a bound by a quarter of the margin that a proof allows.
            np.maximum.at(tolerance_w, placed.bus, row.scale * nominal / (2 << MARGIN_BITS) / slopes)
        return tolerance_w

    def price_tolerance(self, shadow_price: FloatArray, bus_count: int) -> FloatArray:
        """Return how far the LMP of each bus may be from the true one, because the slopes of final rows may be off."""
        tolerance = np.zeros(bus_count)
        for (placed, _), price in zip(self.rows, shadow_price.tolist(), strict=True):
            tolerance[placed.bus] += abs(price) * slope_tolerance(0) / (2 << SLOPE_BITS)
        return tolerance

    def at(self, operation: Operation) -> Voltages:
        return replace(self, dispatch=FeederDispatch(operation))

    def _power_of(self, one: FeederRows) -> BusPower:
        assert self.dispatch is not None, "`at` gives the dispatch first"
        return self.dispatch.power(one.feeder, one.bus)

    def _with_set_points(self, tracker: Tracker, placed: FeederRows) -> BusPower:
        """Return the power in a feeder. Until it has rows, its set points follow the dispatch."""
        assert self.dispatch is not None, "`at` gives the dispatch first"
        power = self._power_of(placed)
        if not placed.feeder.has_ranges:
            return power
        if placed.passes:
            return power._replace(set_var=placed.settings.reactive_var)
        steps = self.dispatch.steps(placed.bus)
        name = placed.feeder.name
        key = (
            np.concatenate([power.injection_w, power.demand_w, *steps]).tobytes(),
            power.inverter_w,
            placed.waives_guess,
        )
        if name not in self._set_points or self._set_points[name][0] != key:
            self._set_points[name] = key, set_points_var(tracker, power, steps, _minimize)
        return power._replace(set_var=self._set_points[name][1])

    def _tracker(self, number: int) -> Tracker:
        placed = self.feeders[number]
        limited = placed.limited
        key = number, limited is placed.feeder
        if key not in self._trackers:
            self._trackers[key] = Tracker(limited)
        return self._trackers[key]

    def states_for_losses(self) -> Iterator[tuple[FeederRows, Settings, IntArray]]:
        """Yield each feeder whose AC losses count, with its settings, and its voltages as in a `Witness`.

        A feeder without a power flow is left out. Its own rows will change the dispatch.
        """
        for number, placed in enumerate(self.feeders):
            if not placed.feeder.has_ac_losses:
                continue
            if placed.witness is not None:
                yield placed, placed.settings, placed.witness.voltage_pu
                continue
            tracker = self._tracker(number)
            try:
                solution, share = tracker.nearest(self._with_set_points(tracker, placed))
            except NoSolutionError:
                continue
            if share == 1:
                yield placed, tracker.settings, fixed_parts(solution.voltage_pu)

    def _solving(self, step: Callable[[Tracker, FeederRows], FeederRows]) -> tuple[FeederRows, ...]:
        """Return the feeders after a step that needs their power flows. Raises SolverError."""
        found = []
        for number, one in enumerate(self.feeders):
            try:
                found.append(step(self._tracker(number), one))
            except NoSolutionError as error:
                raise SolverError(f"{one.feeder.name} has no AC power flow ({error}); check its data") from None
        return tuple(found)

    def following(self, flow_w: FloatArray | IntArray, *, rules: MarketRules = _USUAL_RULES) -> Voltages | None:
        """Return the rows of the next pass, or None if the dispatch is final. Raises SolverError."""
        follows_plan = bool(rules.most_miss_w and self.dispatch and self.dispatch.has_anchors)

        def step(tracker: Tracker, one: FeederRows) -> FeederRows:
            one = one.under(rules)
            power = self._with_set_points(tracker, one)
            point = one.point(tracker, power, flow_w, rules)
            following = next_rows(
                point, one.rows, one.passes, one.trend, keeps_slopes=self.is_restarted, follows_plan=follows_plan
            )
            if following is None:
                return self._without_costly_guess(one, point, flow_w, rules)
            rows, trend = following
            settings = point.settings._replace(reactive_var=power.set_var)
            return one._replace(rows=rows, passes=one.passes + 1, settings=settings, trend=trend)

        feeders = self._solving(step)
        if [one.passes for one in feeders] == [one.passes for one in self.feeders]:
            return None
        nothing = np.zeros(sum(len(one.rows) for one in feeders), dtype=np.int64)
        return replace(self, feeders=feeders, shadow_price=nothing, violation_w=nothing)

    def _without_costly_guess(
        self, placed: FeederRows, point: Point, flow_w: FloatArray | IntArray, rules: MarketRules
    ) -> FeederRows:
        """Return final rows as they are, or the first pass without guessed minimums."""
        assert self.dispatch is not None, "`at` gives the dispatch first"
        if placed.limited is placed.feeder or not placed.rows:
            return placed
        bounds = costly_guess(point, placed.rows, has_shed=self.dispatch.has_shed(placed.bus, rules))
        if not bounds.size:
            return placed
        # A region withdraws its rows only by stating others. So one row stays, with the limit that always holds.
        rows = placed.point(Tracker(placed.feeder), point.power, flow_w, rules).rows(bounds)
        return FeederRows(*placed[:4], tuple(rows), waives_guess=True)

    def restarted(self) -> Voltages:
        """Return the first pass of a similar market. It keeps the rows that no control or waived guess has shaped."""
        feeders = tuple(
            FeederRows(*placed[:4], () if placed.feeder.has_controls or placed.waives_guess else placed.rows)
            for placed in self.feeders
        )
        nothing = np.zeros(sum(len(placed.rows) for placed in feeders), dtype=np.int64)
        return replace(self, feeders=feeders, shadow_price=nothing, violation_w=nothing, is_restarted=True)

    def with_nearby_rows(self, flow_w: IntArray, rules: MarketRules) -> Voltages:
        """Return final rows that are all true at the dispatch, and cover each bound near it. Raises SolverError.

        Another price at the head can then give a shadow price to a limit that the dispatch has not quite reached.
        """
        of_rows = iter(self.violation_w.tolist())
        violation_w: list[int] = []

        def step(tracker: Tracker, one: FeederRows) -> FeederRows:
            one = one.under(rules)
            point = one.point(tracker, self._with_set_points(tracker, one), flow_w, rules)
            kept = [(row, row_w) for row, row_w in zip(one.rows, of_rows, strict=False) if point.is_near(row)]
            added = nearby_rows(point, one.rows)
            violation_w.extend([row_w for _, row_w in kept] + [0] * len(added))
            return one._replace(rows=(*(row for row, _ in kept), *added))

        feeders = self._solving(step)
        violated_w = np.array(violation_w, dtype=np.int64)
        return replace(self, feeders=feeders, shadow_price=0 * violated_w, violation_w=violated_w)

    def stated(self) -> Voltages:
        """Return the rows with a price or a violation, and their witness. Raises SolverError."""
        is_kept: BoolArray = (self.shadow_price | self.violation_w) != 0
        stays = iter(is_kept.tolist())

        def step(tracker: Tracker, one: FeederRows) -> FeederRows:
            rows = tuple(row for row in one.rows if next(stays))
            power = self._with_set_points(tracker, one)
            tracker.solution(power)
            witness = witness_of(tracker, power, rows, tracker.settings, holds_losses=one.holds_losses)
            return one._replace(rows=rows, witness=witness, settings=tracker.settings)

        return Voltages(self._solving(step), self.shadow_price[is_kept], self.violation_w[is_kept], self.dispatch)

    def with_found_slopes(self) -> Voltages:
        """Return the stated voltages with a new witness for the slopes of their rows. Raises SolverError."""

        def step(tracker: Tracker, one: FeederRows) -> FeederRows:
            assert one.witness is not None, "the voltages are stated"
            found = witness_of(tracker, self._power_of(one), one.rows, one.settings, holds_losses=one.holds_losses)
            return one._replace(witness=found._replace(voltage_pu=one.witness.voltage_pu))

        return replace(self, feeders=self._solving(step))

    def renumbered(self, lines: IntArray) -> Voltages:
        """Return the feeders in a larger network, where their network's lines have these positions."""
        position = np.append(lines, -1)
        return replace(self, feeders=tuple(placed._replace(line=position[placed.line]) for placed in self.feeders))

    def with_rows_of(self, parts: Iterable[Voltages]) -> Voltages:
        """Return the feeders that these parts of the network have, with the parts' rows, outcomes and witnesses."""
        parts, placed = list(parts), {one.feeder.name: one for one in self.feeders}
        feeders = (
            placed[own.feeder.name]._replace(
                holds_losses=own.holds_losses,
                rows=own.rows,
                passes=own.passes,
                witness=own.witness,
                settings=own.settings,
            )
            for part in parts
            for own in part.feeders
        )
        outcome = np.hstack([np.zeros((2, 0), np.int64), *([one.shadow_price, one.violation_w] for one in parts)])
        return Voltages(tuple(feeders), outcome[0], outcome[1])

    @cached_property
    def terms(self) -> Terms:
        found = [np.zeros((3, 0), dtype=np.int64)]
        for number, (one, row) in enumerate(self.rows):
            weight = np.subtract(*row.slopes[one.feeder.ends]) << (FACTOR_BITS - SLOPE_BITS)
            found.append(np.array([np.full_like(weight, number), one.line, weight])[:, one.line >= 0])
        return Terms(*np.hstack(found))

    def bounds_w(self, _network: DcNetwork | None = None) -> Bounds:
        high_w = np.array([row.limit_w for _, row in self.rows], dtype=np.int64)
        return np.full_like(high_w, -UNLIMITED_W), high_w

    def _label(self, row: int) -> str:
        one, own = self.rows[row]
        return one.limited.label(own.bound) + (WITH_RESERVE if is_cautious(one.feeder, one.passes) else "")

    @cached_property
    def _is_current(self) -> BoolArray:
        return np.array([one.feeder.kinds[row.bound] == CURRENT for one, row in self.rows], dtype=np.bool_)

    def name(self, row: int, network: DcNetwork) -> tuple[str, str]:
        label = self._label(row)
        for terminal in network.terminals:
            label = label.replace(f"bus {terminal.id} at ", f"bus {terminal.bus} at ")
        return "current" if self._is_current[row] else "voltage", label

    def results(self, network: DcNetwork, flow_w: IntArray) -> list[LimitResult]:
        """Return the rows that bind or are exceeded. A current is given in VA, like its rating."""
        found = super().results(network, flow_w)
        for place, number in enumerate(np.flatnonzero(self.shadow_price | self.violation_w).tolist()):
            if self._is_current[number]:
                (one, row), result = self.rows[number], found[place]
                rating_va, scale = one.feeder.rating_of(row.bound), row.scale / (1 << SLOPE_BITS)
                found[place] = result._replace(
                    flow_w=rating_va + round((result.flow_w - result.limit_w) / scale),
                    limit_w=rating_va,
                    shadow_price_per_mwh=result.shadow_price_per_mwh * scale,
                    overload_w=round(result.overload_w / scale),
                )
        return found

    def price_component(self, network: DcNetwork, transfer: PowerTransferFactors) -> FloatArray:
        """Return the part of each LMP that the limits of voltages cause. The price of a current is congestion."""
        of_voltages = self.solved(self.shadow_price * ~self._is_current, self.violation_w)
        return Limits.price_component(of_voltages, network, transfer)

    def voltage_pu(self, bus_count: int) -> FloatArray:
        """Return the size of each bus's stated voltage, or NaN for a head and for a bus in no feeder."""
        found = np.full(bus_count, np.nan)
        for one in self.feeders:
            found[one.bus] = one.voltage_pu[1:]
        return found

    @property
    def tap_positions(self) -> dict[str, float]:
        """The stated position of each tap changer, by the id of its branch."""
        return {
            tap.branch: tap.position(notches)
            for placed in self.feeders
            for tap, notches in zip(placed.feeder.taps, placed.settings.notches, strict=True)
        }

    def _inverters(self) -> Iterator[tuple[Inverter, int]]:
        for placed in self.feeders:
            yield from zip(placed.feeder.inverters, placed.settings.reactive_var, strict=True)

    @property
    def reactive_var(self) -> dict[str, int]:
        """The stated reactive power of each unit and store that varies it, by id."""
        return {inverter.id: var for inverter, var in self._inverters()}

    @property
    def set_points_var(self) -> dict[str, int]:
        """The set point of each resource with a range, by its name in a run."""
        return {inverter.resource: var for inverter, var in self._inverters() if inverter.control is Control.RANGE}

    def verified_gap(self, network: DcNetwork, flow_w: IntArray, _price: IntArray, rules: MarketRules) -> int:
        true = self.none_yet(network.feeders, network).feeders
        ordered = (sorted(feeders, key=lambda one: one.feeder.name) for feeders in (true, self.feeders))
        if len(true) != len(self.feeders) or not all(map(_is_same, *ordered)):
            raise CertificateError("shape", "voltages", "the feeders are not those of the problem")
        return self.certified_gap(flow_w, rules)

    def certified_gap(self, flow_w: IntArray, rules: MarketRules) -> int:
        """Check the voltages and the rows in integers, and return their part of the gap. Raises CertificateError."""
        for place, problem in self.faults(flow_w):
            raise CertificateError("voltage", place, problem)
        return self.gap_of_rows(flow_w, self.bounds_w(), self._label, rules)

    def overloaded_buses(self, flow_w: IntArray) -> list[int]:
        """Return the buses of the feeders in which a row with a price is exceeded by more than its violation."""
        slack_w = self.bounds_w()[1] - self.values(flow_w) + self.violation_w
        rows = np.flatnonzero((slack_w < -2 * ROUNDING_W) & (self.shadow_price != 0)).tolist()
        return [bus for row in rows for bus in self.rows[row][0].bus.tolist()]

    def faults(self, flow_w: IntArray) -> Iterator[Fault]:
        """Yield what is wrong with the stated voltages and rows, at these flows."""
        is_complete = len(self.rows) == len(self.shadow_price) == len(self.violation_w)
        if wrong := [one.feeder.name for one in self.feeders if not (is_complete and one.is_well_formed())]:
            yield Fault(wrong[0], "its voltages are not stated, or its rows or settings are out of range")
            return
        outcomes = zip((self.bounds_w()[1] - self.values(flow_w)).tolist(), self.violation_w.tolist(), strict=True)
        for one in self.feeders:
            assert one.witness is not None, "the feeder is well formed"
            proof = Proof(one.limited, self._power_of(one), one.witness, one.settings, holds_losses=one.holds_losses)
            yield from chain(proof.faults_of_voltages(), proof.faults_of_settings(), proof.faults_of_bounds(one.rows))
            for (number, row), (slack_w, violation_w) in zip(enumerate(one.rows), outcomes, strict=False):
                yield from proof.faults_of_row(number, row, slack_w, one.passes)
                if slack_w + violation_w < -2 * ROUNDING_W:
                    yield Fault(one.limited.label(row.bound), "its row is exceeded by more than its violation")


def _row_tolerance_w(rules: MarketRules, row: Row) -> int:
    return int(own_tolerance_w(-UNLIMITED_W, row.limit_w, rules.most_miss_w))


def _minimize(
    cost: FloatArray, matrix: FloatArray, limit: FloatArray, upper: FloatArray
) -> tuple[FloatArray, FloatArray]:
    bounds = np.full_like(limit, -np.inf), limit, np.zeros_like(upper), upper
    solution = LinearProgram(cost, sp.csc_matrix(matrix), *bounds, presolve=False).solve()
    return solution.columns, solution.duals


def _is_same(one: FeederRows, other: FeederRows) -> bool:
    is_equal = one.feeder is other.feeder or one.feeder.columns() == other.feeder.columns()
    is_equal &= one.feeder.has_ac_losses == other.feeder.has_ac_losses
    return is_equal and np.array_equal(one.bus, other.bus) and np.array_equal(one.line, other.line)
