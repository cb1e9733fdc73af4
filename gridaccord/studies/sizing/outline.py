"""A small program whose cost is below that of a year, for any sizes. The master program chooses circuits with it.

A cut says little about a switch, so cuts alone would try nearly all combinations of circuits. The outline therefore has
the grid itself, with its angles. It stays small in two ways, and grows only where a trial shows a need:

- A group of intervals counts as its mean interval. The mean of feasible dispatches is feasible, so this loses nothing
  while the group has one set of prices. Otherwise the group is split, as in adaptive partitioning.
- A group has only the outages that have had a shadow price in it.

In a small case, the outline soon is the whole problem.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.linear_program import ProgramArrays
from coordinator.scheduling.programs.formulation import Entries, Formulation
from coordinator.scheduling.programs.whole_period import Dispatching
from gridaccord.studies.sizing.layouts import Layout
from topology.arrays import FloatArray, IntArray
from topology.units import W_PER_MW

_MOST_SINGLE_ROWS = 2000
"""More rows of ramps and of stores' costs are left out."""
_EQUAL_PER_MWH = 1e-4


class Block(NamedTuple):
    """An outline in money. Its first columns stand for the variables. If it `is_full`, it can grow no further."""

    arrays: ProgramArrays
    fixed_cost: float
    is_full: bool


class SizedColumns(NamedTuple):
    """The bounds of `columns` are offsets + slopes * variables[variable]. Both have a row for each side."""

    variable: IntArray
    columns: IntArray
    offsets: FloatArray
    slopes: FloatArray


class Outline:
    """The groups of a year's intervals, and the outages of each. There are `count` variables.

    Without a `violation_per_mwh`, flows keep their limits.
    """

    def __init__(
        self,
        year: Dispatching,
        sized: SizedColumns,
        layouts: Sequence[Layout],
        count: int,
        violation_per_mwh: float | None,
    ) -> None:
        self._violation_per_mwh = violation_per_mwh
        self._year = year
        self._sized = sized
        self._count = count
        self._groups = [(layout, np.arange(len(layout.periods))) for layout in layouts]
        self._prices = np.zeros(year.fixed_mw.shape)
        self._worth = sp.csr_matrix((len(year.hours), max(len(layout.outages) for layout in layouts)))
        self._is_first = True

    def learn(self, prices: FloatArray, periods: IntArray, states: IntArray, shadow_prices: FloatArray) -> None:
        """Take note of a trial's prices by period and bus, and of the shadow prices of its limits."""
        self._prices = prices
        worth = shadow_prices * (shadow_prices > _EQUAL_PER_MWH) * (states > 0)
        shares = sp.csr_matrix((worth / (worth.sum() or 1), (periods, states)), self._worth.shape)
        self._worth = sp.csr_matrix(self._worth + shares)

    def block(self, most_branches: int) -> Block:
        """Return the outline, whose states have about this many branches together, at most."""
        most_states = most_branches // max(self._groups[0][0].network.branch_count, 1)
        if not self._is_first and len(self._groups) + len(self._outages()) < most_states:
            self._split()
        self._is_first = False
        outages = self._outages()
        kept = outages[: max(most_states - len(self._groups), 0)]
        program = Formulation()
        program.columns(np.zeros(self._count), np.inf)
        injections = self._add_dispatch(program)
        overloads = [self._add_state(program, group, 0, injections[group]) for group in range(len(self._groups))]
        for group, state in kept:
            self._add_state(program, group, state, injections[group], overloads[group])
        matrix, sides = program.all_rows()
        cost, low, high = program.variables
        arrays = ProgramArrays(cost, sp.csc_matrix(matrix), sides[0], sides[1], low, high)
        return Block(arrays, self._year.fixed_cost, len(self._groups) + len(outages) >= most_states)

    def _outages(self) -> list[tuple[int, int]]:
        """Return each group with each state that has had a shadow price in it. The dearest come first."""
        worth = np.vstack([self._worth[layout.periods[places]].sum(axis=0).A1 for layout, places in self._groups])
        return sorted(((group, state) for group, state in np.argwhere(worth).tolist()), key=lambda pair: -worth[pair])

    def _split(self) -> None:
        """Split the group whose prices differ most, at the mean price of the bus where they differ most."""
        spreads = []
        for layout, places in self._groups:
            periods = layout.periods[places]
            prices = self._prices[periods]
            deviation = prices - np.average(prices, axis=0, weights=self._year.hours[periods])
            by_bus = self._year.hours[periods] @ np.where(np.abs(deviation) > _EQUAL_PER_MWH, np.abs(deviation), 0)
            spreads.append((by_bus.sum(), deviation[:, by_bus.argmax()] > 0))
        widest = int(np.argmax([spread for spread, _ in spreads]))
        spread, is_dear = spreads[widest]
        if spread and is_dear.any() and not is_dear.all():
            layout, places = self._groups[widest]
            self._groups[widest : widest + 1] = (layout, places[is_dear]), (layout, places[~is_dear])

    def _add_dispatch(self, program: Formulation) -> IntArray:
        """Add the mean of each group's rows. Return the columns of the injections, by group and bus."""
        year = self._year
        cost, matrix, row_low, row_high, low, high = year.arrays
        shares = sp.lil_matrix((len(self._groups), len(year.hours)))
        for group, (layout, places) in enumerate(self._groups):
            hours = year.hours[layout.periods[places]]
            shares[group, layout.periods[places]] = hours / hours.sum()
        each = sp.identity(len(row_low), format="csr")
        single = np.setdiff1d(np.arange(len(row_low)), year.balances)
        single = single if len(single) <= _MOST_SINGLE_ROWS else single[~year.is_by_period[single]]
        of_stores = sp.kron(shares, sp.identity(year.balances.shape[1])) @ each[year.balances.ravel()]
        mean_rows = sp.csr_matrix(sp.vstack([of_stores, each[single]]))
        mean_feeds = sp.kron(shares, sp.identity(year.fixed_mw.shape[1])) @ year.feeds
        entries, costs, pool = _pooled(sp.csc_matrix(sp.vstack([mean_feeds, mean_rows @ matrix])), cost)
        sized = self._sized
        bounds = np.array([low, high])
        bounds[:, sized.columns] = sized.offsets
        bounds = (pool @ bounds.T).T
        slopes = [
            sp.csr_matrix(pool @ sp.csr_matrix((side, (sized.columns, sized.variable)), (len(cost), self._count)))
            for side in sized.slopes
        ]
        follows = np.array([side.getnnz(axis=1) > 0 for side in slopes])
        # A bound that follows a size becomes a row.
        low, high = np.where(follows, [[-np.inf], [np.inf]], bounds)
        columns = program.columns(low, high, costs)
        for sign, side, chosen, offsets in zip((-1.0, 1.0), slopes, follows, bounds, strict=True):
            own = np.arange(np.count_nonzero(chosen)), columns[chosen], sign
            program.rows([own, _entries(-sign * side[chosen], 0)], -np.inf, sign * offsets[chosen])
        fixed_mw = np.asarray(shares @ year.fixed_mw)
        injections = program.columns(np.full(fixed_mw.shape, -np.inf), np.inf)
        sides = (np.append(-fixed_mw, np.asarray(mean_rows @ side)) for side in (row_low, row_high))
        program.rows([_entries(entries, columns[0]), (np.arange(fixed_mw.size), injections.ravel(), -1.0)], *sides)
        return injections

    def _add_state(
        self, program: Formulation, group: int, state: int, injections: IntArray, intact: IntArray | None = None
    ) -> IntArray | None:
        """Add the angles and the limits of a group's grid, after the outage of this state.

        Return the column of each limit's overload, if there are any. `intact` has those of the intact grid.
        """
        layout, places = self._groups[group]
        network = layout.network
        circuits = layout.circuits
        works = ~np.isin(np.arange(network.branch_count), layout.outages[state])
        is_firm = works & ~np.isin(np.arange(network.branch_count), circuits)
        reach = np.where(np.isin(np.arange(network.bus_count), network.references), 0, np.inf)
        first = program.columns(-reach, reach)[0]
        flows = program.columns(np.where(works[circuits], -np.inf, 0), np.where(works[circuits], np.inf, 0))
        # Angles count in a unit that gives a usual line a susceptance of 1.
        susceptance = network.susceptance_w_per_rad / np.median(np.abs(network.susceptance_w_per_rad))
        by_angle = sp.csr_matrix(sp.diags(susceptance) @ network.incidence)
        shift_mw = network.shift_flow_w / W_PER_MW
        of_circuits = sp.identity(network.branch_count, format="csc")[:, circuits]
        flow = sp.hstack([sp.diags(is_firm * 1.0) @ by_angle, of_circuits])
        leaving_mw = network.incidence.T @ (shift_mw * is_firm)
        fed = np.arange(network.bus_count), injections, -1.0
        balance = [_entries(network.incidence.T @ flow, first), fed, *_add_lapse(program, layout, state)]
        program.rows(balance, -leaving_mw, -leaving_mw)
        weights, room, scaled_by = layout.limits(state)
        hours = self._year.hours[layout.periods[places]]
        room = room[:, places]
        paid: list[IntArray] = []
        if self._violation_per_mwh:
            paid = [program.columns(np.zeros(len(room)), np.inf, self._violation_per_mwh * hours.sum())]
        if intact is not None:
            # In some plans, this outage does not affect a line. That line then pays only for its intact state.
            paid.append(intact[: len(room)])
            _, normal, normal_by = (part[: len(room)] for part in layout.limits(0))
            room = np.where((normal_by == scaled_by)[:, None], np.maximum(room, normal[:, places]), room)
        room = room @ (hours / hours.sum())
        is_limit = np.isfinite(room)
        weights, room, scaled_by = (part[is_limit] for part in (weights, room, scaled_by))
        rated = np.flatnonzero(scaled_by >= 0)
        sides = room * (scaled_by < 0) - weights @ (shift_mw * is_firm)
        beyond = ((np.arange(len(room)), columns[is_limit], -1.0) for columns in paid)
        program.rows(
            [_entries(weights @ flow, first), (rated, scaled_by[rated], -room[rated]), *beyond], -np.inf, sides
        )
        tied = works[circuits]
        rows = np.arange(np.count_nonzero(tied))
        shares = 1 / layout.switch_on[tied]
        # Each MW of overload lengthens a detour by at most the angle that it takes on the weakest line.
        per_mw = np.abs(susceptance[circuits[tied], None]) / np.abs(susceptance).min()
        bounds: list[tuple[FloatArray, list[Entries]]] = [(layout.detours_mw(state), [])]
        if paid:
            total = program.columns(np.zeros(1), np.inf)
            summed = ((np.array(0), columns, 1.0) for columns in paid)
            program.rows([(np.array(0), total, -1.0), *summed], np.zeros(1), 0)
            bounds[0][1].append((rows[:, None], total, -per_mw))
            bounds.append((layout.detours_mw(state, keeps_limits=False), []))
        for sign in (1.0, -1.0):
            carried = rows, flows[tied], sign
            for detours_mw, longer in bounds:
                switched = rows, layout.switches[tied], detours_mw[tied] * shares
                entries = [carried, _entries(-sign * by_angle[circuits[tied]], first), switched, *longer]
                program.rows(entries, -np.inf, detours_mw[tied] + sign * shift_mw[circuits[tied]])
            if paid:
                # No penalty lets a missing circuit carry power.
                program.rows([carried, (rows, layout.switches[tied], -layout.most_mw * shares)], -np.inf, 0 * shares)
        return paid[0] if paid else None


def _add_lapse(program: Formulation, layout: Layout, state: int) -> list[Entries]:
    """Let the failing lines keep their flows if they would split the grid. Return their entries in the buses' balances.

    For each failing line, every firm part gets a side between 0 and 1, and a built circuit joins equal sides. So the
    line's two ends can be on different sides just if no bypass is built.
    """
    failing = layout.outages[state]
    near, far = layout.firm_parts(state)
    splitting = failing[near[failing] != far[failing]]
    if not splitting.size:
        return []
    sides = program.columns(np.zeros((len(splitting), max(near.max(), far.max()) + 1)), 1)
    kept = program.columns(np.full(len(failing), -np.inf), np.inf)
    works = ~np.isin(layout.circuits, failing)
    circuits = layout.circuits[works]
    rows = np.arange(len(circuits))
    built = rows, layout.switches[works], 1 / layout.switch_on[works]
    each = np.arange(len(failing))
    room = [
        (each, own[part[line]], sign * layout.most_mw)
        for own, line in zip(sides, splitting, strict=True)
        for part, sign in ((near, -1.0), (far, 1.0))
    ]
    for sign in (1.0, -1.0):
        for own in sides:
            joined = (rows, own[near[circuits]], sign), (rows, own[far[circuits]], -sign)
            program.rows([*joined, built], -np.inf, np.ones(len(rows)))
        program.rows([(each, kept, sign), *room], -np.inf, np.zeros(len(each)))
    return [_entries(sp.csr_matrix(layout.network.incidence)[failing].T, kept[0])]


def _entries(matrix: sp.csr_matrix | sp.csc_matrix, first_column: int) -> Entries:
    row, column, value = sp.find(matrix)
    return row.astype(np.int64), column.astype(np.int64) + first_column, value


def _pooled(matrix: sp.csc_matrix, cost: FloatArray) -> tuple[sp.csc_matrix, FloatArray, sp.csr_matrix]:
    """Return the entries and costs of one column for all that are multiples of it, and the matrix that adds them up."""
    scale = np.asarray(abs(matrix).sum(axis=0)).ravel()
    scale[scale == 0] = 1
    # Columns are equal if their products with a random vector are.
    shape = np.random.default_rng(0).random(matrix.shape[0]) @ matrix / scale
    digits, exponent = np.frexp(cost / scale)
    keys = shape.round(12) + 1j * np.ldexp(digits.round(12), exponent)
    _, firsts, pools = np.unique(keys, return_index=True, return_inverse=True)
    entries = sp.csc_matrix(matrix[:, firsts] @ sp.diags(1 / scale[firsts]))
    return entries, (cost / scale)[firsts], sp.csr_matrix((scale, (pools, np.arange(len(cost)))))
