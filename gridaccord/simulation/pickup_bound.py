"""Finds a cost that no secure dispatch is below. In a small case, it also finds the dispatch with that cost.

The program has only the outages and lines that its solutions have broken, so its bound is valid at every stage.
Whole variables say which units run, and which fill up after each outage:

    pick-up = min(share * level, room) if the unit runs, and else 0

With too many of these variables, they may take fractions. The pick-up is then nearly free. All powers are in MW.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

import numpy as np

from coordinator.commitment.programs.formulation import Terms, times
from coordinator.commitment.programs.solver import Program, Solved
from coordinator.market.direct.clearing import DirectClearing
from coordinator.market.direct.program import Rows
from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.offers import MICRO, MarketRules
from gridaccord.simulation.book import Book, Columns
from gridaccord.simulation.pickup_limits import AfterOutages, Pair
from topology.arrays import FloatArray, IntArray
from topology.lost_infeed import Response
from topology.units import W_PER_MW

_MOST_ROUNDS = 12
_MOST_WHOLE = 150
_MOST_FRACTIONS = 3000
"""Beyond so many variables for the states of units, even the relaxation takes too long."""
_MOST_NODES = 300
_SOLVER_GAP = 1e-6
_ENOUGH_GAP = 5e-5
_LEAST_FACTOR = 1e-9


class Bound(NamedTuple):
    """No secure dispatch is below `cost_per_h`. The program may have found a `secure` one, which `pairs` limit."""

    cost_per_h: float
    secure: AfterOutages | None = None
    pairs: tuple[Pair, ...] = ()


class PickupBound:
    """The program of one interval. It leaves out the outages for which the dispatch `found` has given up the room."""

    def __init__(
        self, grid: DirectClearing, found: AfterOutages, book: Book, site: IntArray, rules: MarketRules
    ) -> None:
        """`grid` knows all other limits. `site` has an entry for each resource of the book."""
        self._grid = grid
        self._found = found
        self._network = found.network
        self._units = found.units
        self._program = Program()
        self._penalty_per_mwh = rules.line_violation_micro_per_mwh / MICRO
        self._sites = self._add_offers(book, site, rules)
        ranges_w = zip(self._network.link_min_w.tolist(), self._network.link_max_w.tolist(), strict=True)
        self._links = [self._program.column(low_w / W_PER_MW, high_w / W_PER_MW) for low_w, high_w in ranges_w]
        self._whole: list[int] = []
        self._runs = self._add_states(np.bincount(site, book.fixed_w, len(self._sites))[self._units.bus])
        self._row_count = 0
        self._overload = self._program.column(0, np.inf)
        """The sum of all overloads in the `grid`. `_later_overload` is the part of the rows that are yet to come."""
        self._later_overload = self._overload
        self._flows: dict[int, int] = {}
        self._changes: dict[tuple[str, int], dict[int, Terms]] = {}
        self._pairs: list[Pair] = []

    def lowest(self, pairs: list[Pair], cost_per_h: float) -> Bound:
        """Return the best bound. The dispatch `found` has this cost, and these pairs limit it."""
        gap_per_h = _SOLVER_GAP * abs(cost_per_h)
        enough_per_h = cost_per_h - _ENOUGH_GAP * abs(cost_per_h)
        bound_per_h = -np.inf
        self._add_pairs(self._found, pairs)
        with suppress(InfeasibleError, SolverError):
            for _ in range(_MOST_ROUNDS):
                if len(self._whole) > _MOST_FRACTIONS:
                    break
                self._add_grid_rows()
                solved = self._program.relaxed()
                bound_per_h = max(bound_per_h, solved.bound)
                if bound_per_h >= enough_per_h or len(self._whole) > _MOST_WHOLE:
                    break
                if self._whole:
                    solved = self._program.search(np.array(self._whole), None, gap_per_h, _MOST_NODES)
                bound_per_h = max(bound_per_h, solved.bound)
                if bound_per_h >= enough_per_h:
                    break
                if secure := self._add_broken_limits(solved):
                    return Bound(bound_per_h, secure, tuple(self._pairs))
        return Bound(bound_per_h)

    def _add_broken_limits(self, solved: Solved) -> AfterOutages | None:
        """Add the limits that a solution breaks. If it breaks none, return its dispatch."""
        flow_w = self._grid.flow_w(solved.values[self._sites] * W_PER_MW, solved.values[self._links] * W_PER_MW)
        after = self._found.at(flow_w, solved.values[self._runs] > 0.5)
        count = len(self._changes) + len(self._pairs)
        for response in after.short:
            if response.outage.name not in self._found.unsecured:
                self._changes_after(response)
        self._add_pairs(after, [*after.worst_pairs(self._pairs)])
        has_grown = self._grid.add_reached_limits(flow_w) or len(self._changes) + len(self._pairs) > count
        return None if has_grown else after

    def _add_offers(self, book: Book, site: IntArray, rules: MarketRules) -> list[int]:
        """Add the costs of `Dispatch.objective_per_h`, and return the column of each site's injection."""
        program = self._program
        columns = Columns.of(book, rules)
        program.column(1, 1, book.constant_per_h(rules))
        sites = [program.column(-np.inf, np.inf) for _ in self._network.site_ids]
        sums: list[Terms] = [[(column, 1)] for column in sites]
        for step in np.flatnonzero(columns.width_w).tolist():
            accepted = program.column(0, columns.width_w[step] / W_PER_MW, columns.price_per_mwh[step])
            sums[site[columns.owner[step]]].append((accepted, -1))
        for terms, lowest_mw in zip(sums, np.bincount(site, columns.lowest_w, len(sites)) / W_PER_MW, strict=True):
            program.row(terms, lowest_mw, lowest_mw)
        return sites

    def _add_states(self, fixed_w: FloatArray | IntArray) -> list[int]:
        """Return the column of each unit that is 1 if the unit runs. The market curtails no fixed power for a stop."""
        units = self._units
        has_to_run = units.is_running(np.minimum(fixed_w, self._found.power_w))
        columns = []
        for unit, bus in enumerate(units.bus.tolist()):
            lowest_mw = units.lowest_w[unit] / W_PER_MW
            range_mw = units.highest_w[unit] / W_PER_MW - lowest_mw
            if has_to_run[unit] or range_mw <= 0:
                columns.append(self._program.column(float(has_to_run[unit]), float(has_to_run[unit])))
                continue
            columns.append(self._whole_column())
            self._program.row([(self._sites[bus], 1), (columns[-1], -lowest_mw)], low=0)
            self._program.row([(self._sites[bus], 1), (columns[-1], -range_mw)], high=lowest_mw)
        return columns

    def _whole_column(self) -> int:
        self._whole.append(self._program.column(0, 1))
        return self._whole[-1]

    def _add_grid_rows(self) -> None:
        rows = self._grid.rows
        overloads: Terms = []
        for row in range(self._row_count, len(rows.low_w)):
            slacks = self._slacks() if row >= self._grid.balance_count else []
            self._add_row(rows, row, slacks)
            overloads += [(column, 1) for column, _ in slacks]
        self._row_count = len(rows.low_w)
        self._program.bound(np.array([self._later_overload]), np.zeros(1), np.full(1, np.inf))
        later = self._program.column(0, 0)
        self._program.row([*overloads, (later, 1), (self._later_overload, -1)], 0, 0)
        self._later_overload = later

    def _slacks(self) -> Terms:
        return [(self._program.column(0, np.inf, self._penalty_per_mwh), sign) for sign in (1, -1)]

    def _add_row(self, rows: Rows, row: int, further: Terms) -> None:
        factors = zip((*self._sites, *self._links), (*rows.at_site[row], *rows.at_link[row]), strict=True)
        terms = [term for term in factors if abs(term[1]) > _LEAST_FACTOR]
        self._program.row([*terms, *further], rows.low_w[row] / W_PER_MW, rows.high_w[row] / W_PER_MW)

    def _flow(self, line: int) -> int:
        """Return the column of a branch's flow before any outage."""
        if line not in self._flows:
            self._flows[line] = self._program.column(-np.inf, np.inf)
            self._add_row(self._grid.row_without_flow(line), 0, [(self._flows[line], -1)])
        return self._flows[line]

    def _add_pairs(self, after: AfterOutages, pairs: list[Pair]) -> None:
        security = self._network.security
        assert security is not None
        for pair in pairs:
            response = after.response(pair)
            if response is None or pair[1] in self._found.unsecured or len(self._whole) > _MOST_FRACTIONS:
                continue
            self._pairs.append(pair)
            line = self._network.branch_ids.index(pair[0])
            ptdf = response.outage.ptdf(line)
            flow = [(self._flow(line), 1), *self._slacks()]
            for bus, change in self._changes_after(response).items():
                flow += times(ptdf[bus], change)
            # The market may charge an overload of the intact grid only once, so a bound must not charge it again.
            paid: Terms = [] if after.is_tighter[line] else [(self._overload, 1)]
            self._program.row([*flow, *paid], low=security.flow_min_w[line] / W_PER_MW)
            self._program.row([*flow, *times(-1, paid)], high=security.flow_max_w[line] / W_PER_MW)

    def _changes_after(self, response: Response) -> dict[int, Terms]:
        """Return the change of each bus's injection after an outage. The changes must add up to 0."""
        outage = response.outage
        if (outage.name, response.island) in self._changes:
            return self._changes[outage.name, response.island]
        changes: dict[int, Terms] = {}
        for end in np.flatnonzero(self._network.components[outage.end_bus] == response.island).tolist():
            flow = self._flow(outage.end_line.item(end))
            changes.setdefault(outage.end_bus.item(end), []).append((flow, outage.end_sign[end]))
        producers = self._units.bus[self._units.lowest_w >= 0]
        if np.isin(np.flatnonzero(~outage.is_supplied), producers).all():
            self._add_pickup(response, 1, changes)
        else:
            # The outage may also take demand away. Units then go down, but never both ways at once.
            is_upward = self._whole_column()
            self._program.row([(self._add_pickup(response, 1, changes), 1), (is_upward, -1)], high=0)
            self._program.row([(self._add_pickup(response, -1, changes), 1), (is_upward, 1)], high=1)
        self._program.row([term for change in changes.values() for term in change], 0, 0)
        self._changes[outage.name, response.island] = changes
        return changes

    def _add_pickup(self, response: Response, sign: int, changes: dict[int, Terms]) -> int:
        """Add the pick-up in one direction to `changes`. Return the column of its level, at 1 of which all are full."""
        program = self._program
        units = self._units
        range_mw = (units.highest_w - units.lowest_w) / W_PER_MW * response.remains
        share_mw = units.share * (range_mw / units.share).max()
        level = program.column(0, 1)
        for unit in np.flatnonzero(range_mw > 0).tolist():
            bus = units.bus.item(unit)
            runs = self._runs[unit]
            is_full = self._whole_column()
            picked_up = program.column(0, range_mw[unit])
            changes.setdefault(bus, []).append((picked_up, sign))
            program.row([(picked_up, 1), (runs, -range_mw[unit])], high=0)
            # The pick-up is at most the share, and equals it if the unit runs and does not fill up.
            beyond_share: Terms = [(picked_up, 1), (level, -share_mw[unit])]
            program.row(beyond_share, high=0)
            program.row([*beyond_share, (is_full, share_mw[unit]), (runs, -share_mw[unit])], low=-share_mw[unit])
            # The pick-up is at most the room, and equals it if the unit fills up.
            reached: Terms = [(picked_up, 1), (self._sites[bus], sign)]
            reached += [(runs, units.lowest_w[unit] / W_PER_MW)] if sign < 0 else []
            limit_mw = units.highest_w[unit] / W_PER_MW if sign > 0 else 0.0
            span_mw = (units.highest_w[unit] - min(units.lowest_w[unit], 0)) / W_PER_MW
            program.row(reached, high=limit_mw)
            program.row([*reached, (is_full, -span_mw)], low=limit_mw - span_mw)
        return level
