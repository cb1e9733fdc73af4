"""The rows of a day's program where one process knows the whole grid: true limits, voltages and losses.

A row joins the program only after a solution has shown that it is missing. The kinds of limits are those of the market,
so the plan is one that the market of each interval can follow.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field, replace

import numpy as np
import scipy.sparse as sp

from coordinator.market.fixed_point import FACTOR_BITS, from_fixed
from coordinator.market.limits import Operation
from coordinator.market.losses import Losses
from coordinator.market.offers import MarketRules, Offer, Step, StepTable, build_book, tabulate
from coordinator.market.outages import OutageLimits
from coordinator.market.voltages import FeederRows, Voltages
from coordinator.scheduling.disclosure import (
    Bounds,
    GridState,
    PrivateRows,
    RegionDay,
    disclosed_order,
    disclosure_of,
    site_aliases,
)
from coordinator.scheduling.model import MILLION, Store
from coordinator.scheduling.programs.award_rows import AwardRows
from coordinator.scheduling.programs.formulation import Terms
from coordinator.scheduling.programs.grid_rows import GridRows, Rows
from coordinator.scheduling.programs.lost_power import LostPower
from coordinator.scheduling.programs.pickup_rows import Flows, PickupRows, Ranges, StatedRows
from coordinator.scheduling.programs.soft_rows import MISSED_BALANCE, MISSED_LIMIT, Balance, SoftRows
from coordinator.scheduling.programs.true_losses import Cut, LinearFlow
from coordinator.scheduling.programs.unit_rows import UnitColumns
from coordinator.scheduling.storage import power_range_w
from topology.arrays import BoolArray, FloatArray, IntArray, to_whole
from topology.dc import DcNetwork
from topology.pickup import NO_SHARES, Shares

MOST_PASSES = 60
"""After so many solutions with new tangents of losses or voltages, the last one serves."""
ROUGH_LOSS_SHARE = 0.005
"""This share of the losses may be in doubt while a search compares commitments, and wherever power is free."""
_LOW_PRICE_PER_MWH = 1
_EXCESS_MW = 1e-3
"""The unit of the columns for the excess of losses. In MW, they would vanish in the solver's tolerance."""
_DAMPING_PER_MWH = 1e-3
"""An excess costs this much, so that free power does not alternate between equal paths."""
_LEAST_WEIGHT = 0.01
"""A bus counts in a cut only with this share of the highest price. Otherwise a huge excess could meet the cut there."""
_NOISE_MW = 5e-6
_GAP_PER_MOVE = 1 / 16
"""The centre moves to a solution once the cuts miss at most this share of its excess."""
_NO_FACTOR = 1e-9
_LOSS_MARGIN = 0.25
_DEAR_ROOM = 0.505
"""As in `OutageLimits.is_room_too_dear`, this share of the value of lost load."""
_FEEDER_MARGIN = 0.004
"""Stores that must charge stay this share inside a feeder's limits, or the market's tolerance would shed houses."""


class TrueGrid:
    """The networks of a day and its look-ahead, and what the programs of the day have learned about them.

    `days` are sorted by region, as are their `disclosures`. These state no rows.
    """

    def __init__(self, days: Sequence[RegionDay], networks: Sequence[DcNetwork], rules: MarketRules) -> None:
        self.networks = networks
        self.has_losses = networks[0].resistance is not None
        self.is_short = False
        """True if no plan can avoid a shortage. A program's misses then cost the market's penalties."""
        self._rules = rules
        distinct = {id(network): network for network in networks}
        lost = {key: LostPower(network) for key, network in distinct.items() if _lacks_shares(network)}
        self.lost = [lost.get(id(network)) for network in networks]
        """The losses of power in each interval whose network has no shares yet. `limits` has the other outages."""
        distinct |= {key: own.network for key, own in lost.items()}
        limited = [distinct[id(network)] for network in networks]
        self.limits = GridRows(limited, rules, min(rules.overload_w(), 0), finds_losses=False)
        self.flows_mw = [np.zeros(network.branch_count) for network in networks]
        """The flows of the last solution. Each program takes its first tangents there."""
        self._place(days)

    def with_days(self, days: Sequence[RegionDay], *, is_short: bool = False) -> TrueGrid:
        """Return the grid with other offers. Both keep sharing what they learn."""
        grid = copy(self)
        grid.is_short |= is_short
        grid._place(days)
        return grid

    def with_shares(self, shares: Sequence[Shares]) -> TrueGrid:
        """Return the grid in which each interval has its responders. It begins at the flows of the last solution."""
        pairs = [*zip(self.networks, shares, strict=True)]
        shared = {(id(network), own): network.with_shares(own) for network, own in pairs}
        grid = TrueGrid(self.days, [shared[id(network), own] for network, own in pairs], self._rules)
        grid.flows_mw = list(self.flows_mw)
        return grid

    def _place(self, days: Sequence[RegionDay]) -> None:
        self.days = days
        inside = {bus for feeder in self.networks[0].feeders for bus in feeder.bus_ids[1:]}
        stores = ((day.site_of[store.name], store) for day in days for store in _all_stores(day))
        self.has_needs_in_feeders = any(site in inside and min(store.inflow_w) < 0 for site, store in stores)
        """True if an owner uses the energy of a store in a feeder, as with a car. The store then has to charge."""
        position = {site: place for place, site in enumerate(self.networks[0].site_ids)}
        distinct = {id(network): network for network in self.networks}
        plates = [_copper_plate(network, position) for network in distinct.values()]
        states = [GridState([*distinct].index(id(network)), np.zeros(0)) for network in self.networks]
        self.disclosures = [disclosure_of(day, plates, states) for day in days]
        sites = [position[site] for day in days for site, _ in site_aliases(day)]
        feeds_of = {
            model: sp.csr_matrix(model.feeds[:, [*sites, *range(len(position), model.feeds.shape[1])]])
            for model in dict.fromkeys(self.limits.models)
        }
        self.feeds = [feeds_of[model] for model in self.limits.models]
        """For each interval, the matrix that turns the power of disclosed sites and links into injections at buses."""
        self._position = position
        self._steps: dict[int, StepTable] = {}
        self.fixed_mw = []
        for number, model in enumerate(self.limits.models):
            site_w = np.zeros(model.feeds.shape[1])
            for day in days:
                span, place = day.span_of(number)
                for offer in span.offers[place]:
                    site_w[position[offer.bus]] += offer.fixed_w
            self.fixed_mw.append(model.feeds @ site_w / MILLION)

    def offered_mw(self, number: int) -> FloatArray:
        """Return the lowest and the highest power of each site and link in an interval, and its highest price."""
        network = self.networks[number]
        table = np.zeros((3, len(self._position)))
        for day in self.days:
            for offer in _whole_offers(*day.span_of(number), self._rules):
                site = self._position[offer.bus]
                table[:2, site] += offer.fixed_w, offer.fixed_w + sum(step.width_w for step in offer.steps)
                table[2, site] = offer.steps[-1].price_micro_per_mwh if offer.steps else 0
        of_links = [network.link_min_w, network.link_max_w, np.zeros(len(network.link_ids))]
        return np.asarray(np.hstack([table, of_links]) / MILLION)

    def responder_ranges(self, number: int, units: Sequence[Sequence[UnitColumns]], offered_mw: FloatArray) -> Ranges:
        """Return the units that may respond in an interval, given the columns of each region's committed units."""
        lost = self.lost[number]
        assert lost is not None, "the network has no shares yet"
        ranges = Ranges.of_offers(*offered_mw[:, lost.bus])
        place_of = {terminal.id: place for place, terminal in enumerate(lost.terminals)}
        for day, own in zip(self.days, units, strict=True):
            span, in_span = day.span_of(number)
            columns_of = dict(zip(disclosed_order(day), own, strict=False))
            for unit in span.assets.units:
                if (place := place_of.get(day.site_of[unit.name])) is not None:
                    ranges.commit(place, unit.output(in_span), columns_of[unit.name], number)
        return ranges

    def feeder_rows(self) -> list[list[FeederRows]]:
        """Return the feeders of each interval, with the rows of the last solution."""
        by_interval = self.limits.kinds
        return [[one for kind in kinds if isinstance(kind, Voltages) for one in kind.feeders] for kinds in by_interval]

    def operation(self, number: int, injection_mw: FloatArray) -> Operation:
        """Return a dispatch as feeders need it. The steps of each bus give its power in the order of their prices."""
        if number not in self._steps:
            offers = [offer for day in self.days for offer in _whole_offers(*day.span_of(number), self._rules)]
            self._steps[number] = tabulate(build_book(offers, {}, self._position, self._rules), self._rules).steps
        steps = self._steps[number]
        order = np.lexsort((steps.price_micro_per_mwh, steps.bus))
        bus = steps.bus[order]
        before_w = np.cumsum(steps.width_w[order]) - steps.width_w[order]
        before_w -= before_w[np.searchsorted(bus, bus)]
        given_w = steps.withdrawal_w.copy()
        given_w[: len(injection_mw)] += to_whole(injection_mw * MILLION)
        accepted_w = np.empty_like(order)
        accepted_w[order] = (given_w[bus] - before_w).clip(0, steps.width_w[order])
        return Operation(steps, accepted_w, to_whole(injection_mw * MILLION))


def _lacks_shares(network: DcNetwork) -> bool:
    return bool(network.terminals) and network.security is not None and network.shares == NO_SHARES


def _all_stores(day: RegionDay) -> list[Store]:
    return [*day.assets.stores, *(day.ahead.assets.stores if day.ahead else ())]


def _copper_plate(network: DcNetwork, position: dict[str, int]) -> PrivateRows:
    links = tuple(map(Bounds, network.link_ids, network.link_min_w.tolist(), network.link_max_w.tolist()))
    factors = np.ones((1, len(position)))
    return PrivateRows(position, 1, (Bounds("", 0, 0),), links, factors, np.zeros((1, len(links))), np.zeros(1))


def _whole_offers(span: RegionDay, place: int, rules: MarketRules) -> list[Offer]:
    """Return the offers of an interval, with the whole range of each planned unit and store."""
    offers = list(span.offers[place])
    for unit in span.assets.units:
        if (output := unit.output(place)) and output.max_w:
            price = output.steps[0][1] if output.steps else 0
            offers.append(Offer(unit.name, span.site_of[unit.name], 0, (Step(output.max_w, price),)))
    for store in span.assets.stores:
        low_w, high_w = power_range_w(store, place)
        offers.append(Offer(store.name, span.site_of[store.name], low_w, (Step(high_w - low_w, 0),) * (low_w < high_w)))
    return [
        replace(offer, steps=tuple(Step(width_w, rules.capped(price)) for width_w, price in offer.steps))
        for offer in offers
    ]


def _parts_of(network: DcNetwork) -> IntArray:
    """Return the number of each bus's feeder, counted from 1, or 0 outside all feeders.

    A cut leaves open at which of its buses the excess arises. One cut for the whole grid would let a program put the
    transmission grid's excess into a feeder, whose rows for voltages would then be taken at flows that it never has.
    """
    feeders = enumerate(network.feeders, start=1)
    number_of = {bus: number for number, feeder in feeders for bus in feeder.bus_ids[1:]}
    return np.array([number_of.get(bus, 0) for bus in network.bus_ids], dtype=np.int64)


@dataclass
class _Interval:
    """An interval in a program. `rows` are those of the grid, and `factors` has their factors on each bus."""

    number: int
    feeds: IntArray
    excess: IntArray
    flow: LinearFlow | None
    is_open: BoolArray
    """True for each bus that may have an excess."""
    part: IntArray
    """For each bus, the part of the grid whose cuts count its excess."""
    has_centre: bool = False
    rows: list[int] = field(default_factory=list)
    factors: list[FloatArray] = field(default_factory=list)
    row_of: dict[Hashable, int] = field(default_factory=dict)
    """The row of each balance, limit and flow, by a key that outlasts a new centre."""
    cuts: dict[int, Cut] = field(default_factory=dict)
    flow_columns: dict[int, int] = field(default_factory=dict)
    """The column of each line whose flow the rows for a pick-up need."""
    room_rows: dict[int, int] = field(default_factory=dict)
    """The terminal's line in each row for room."""


class TrueRows:
    """The rows of a `TrueGrid` in one program. Its losses may be off by the share `loss_share`.

    `balances` has the balances of each interval. `is_settled` is False if the passes have run out.
    """

    def __init__(self, grid: TrueGrid, soft: SoftRows, margin_mw: float, loss_share: float) -> None:
        self.grid = grid
        self.pickups: dict[int, PickupRows] = {}
        """The rows for lost power, in the intervals whose networks have no shares yet."""
        self.flow_mw: dict[int, FloatArray] = {}
        """The flows of the last solution in these intervals."""
        self._soft = soft
        self._margin_mw = margin_mw
        self._loss_share = loss_share
        self._intervals: list[_Interval] = []
        self._on_feeds = [feeds.T for feeds in grid.feeds]
        self.balances: list[list[Balance]] = []
        self.keeps_centres = False
        """A search keeps them, so that the cuts of all its commitments stay."""
        self.is_linear = not (grid.has_losses or any(network.feeders for network in grid.networks))
        self.begin()

    def begin(self) -> None:
        """Begin the passes for a new dispatch."""
        self._passes = 0
        self.is_settled = True
        self.grid.limits.renew_feeders()

    def add_interval(self, number: int, feeds: Sequence[int]) -> None:
        network = self.grid.networks[number]
        losses = Losses.first(network)
        buses = network.bus_count if losses is not None else 0
        cost = _DAMPING_PER_MWH * _EXCESS_MW * self._soft.weight_h[number]
        excess = self._soft.program.columns(0, np.zeros(buses), cost)
        flow = None if losses is None else LinearFlow(network, losses, self.grid.flows_mw[number])
        is_open = np.zeros(buses, dtype=np.bool_)
        interval = _Interval(number, np.array(feeds, dtype=np.int64), excess, flow, is_open, _parts_of(network))
        interval.has_centre = bool(self.grid.flows_mw[number].any()) and not network.feeders
        self._intervals.append(interval)
        self.balances.append([])
        self._state(interval, {})

    def add_pickup(self, number: int, units: Sequence[Sequence[UnitColumns]]) -> None:
        """Let the program choose the responders of an interval, unless its network has them."""
        if (lost := self.grid.lost[number]) is None:
            return
        interval = self._intervals[number]
        model = self.grid.limits.models[number]
        offered_mw = self.grid.offered_mw(number)

        def terms(line: int) -> Terms:
            if (bus := lost.bus_of_terminal.get(line)) is not None:
                feeds = self.grid.feeds[number]
                own = slice(*feeds.indptr[bus : bus + 2])
                variable = zip(interval.feeds[feeds.indices[own]].tolist(), feeds.data[own].tolist(), strict=True)
                return [*variable, (self._soft.one, self.grid.fixed_mw[number].item(bus))]
            if line not in interval.flow_columns:
                interval.flow_columns[line] = self._soft.program.column(-np.inf, np.inf)
                self._add_flow(interval, line)
            return [(interval.flow_columns[line], 1.0)]

        def range_mw(line: int) -> tuple[float, float]:
            factors = model.rows_of_lines(number, np.array([line])).factors[0] @ model.feeds
            low_mw, high_mw = np.sort(offered_mw[:2] * factors, axis=0).sum(axis=1) + model.idle_flow_w[line] / MILLION
            # The factors leave out losses, which add to the flow into a part with demand.
            margin_mw = (
                _LOSS_MARGIN * max(-low_mw, high_mw) if line not in lost.bus_of_terminal and interval.flow else 0
            )
            return round(low_mw - margin_mw, 7), round(high_mw + margin_mw, 7)

        kind = AwardRows if lost.is_awarded else StatedRows
        ranges = self.grid.responder_ranges(number, units, offered_mw)
        self.pickups[number] = kind(self._soft, number, lost, ranges, Flows(terms, range_mw))

    def _add_flow(self, interval: _Interval, line: int) -> None:
        """Add the row that gives a line's column its flow."""
        model = self.grid.limits.models[interval.number]
        factors = model.rows_of_lines(interval.number, np.array([line])).factors
        factors, constants_mw = self._with_losses(interval, factors)
        terms, fixed_mw = self._terms(interval, factors[0], 0.0)
        fixed_mw += constants_mw.item(0) + model.idle_flow_w.item(line) / MILLION
        interval.rows.append(self._soft.program.row([*terms, (interval.flow_columns[line], -1)], -fixed_mw, -fixed_mw))
        interval.factors.append(factors[0])
        interval.row_of["flow", line] = interval.rows[-1]

    def has_dear_room(self, number: int, duals: FloatArray) -> bool:
        """Return whether the room of one responder is so dear that the market would lower its weight."""
        rows = self._intervals[number].room_rows
        weight = from_fixed(np.array(self.grid.networks[number].shares.room_weight), FACTOR_BITS)
        price_per_mwh = np.abs(duals[[*rows]]) * weight / self._soft.weight_h[number]
        lost_per_mwh = self._soft.lost / max(self._soft.weight_h)
        return bool(rows) and bool(np.bincount([*rows.values()], price_per_mwh).max() > _DEAR_ROOM * lost_per_mwh)

    def injections_mw(self, values: FloatArray) -> FloatArray:
        """Return what resources and links inject in a solution, by interval and bus."""
        parts = zip(self.grid.feeds, self.grid.fixed_mw, self._intervals, strict=True)
        return np.array([matrix @ values[interval.feeds] + fixed_mw for matrix, fixed_mw, interval in parts])

    def add_missing(self, values: FloatArray, duals: FloatArray | None) -> bool:
        """Add the rows that a solution lacks, and return whether there are any. Without `duals`, add only limits."""
        grid = self.grid
        injections_mw = self.injections_mw(values)
        net_mw = injections_mw.copy()
        operations: dict[int, Operation] = {}
        for interval in self._intervals:
            number = interval.number
            network = grid.networks[number]
            if interval.flow:
                grid.flows_mw[number] = interval.flow.flow_mw(net_mw[number] - values[interval.excess] * _EXCESS_MW)
                net_mw[number] = network.incidence.T @ grid.flows_mw[number]
            if network.feeders and duals is not None and self._passes < MOST_PASSES:
                operations[number] = grid.operation(number, injections_mw[number])
        added, changed = grid.limits.extend(net_mw * MILLION, operations)
        for rows in added:
            self._add_limits(self._intervals[rows.period], rows)
        for number in changed:
            self._state(self._intervals[number], self._intervals[number].cuts)
        # New limits change the flows, so they come before the losses.
        waiting = {*changed, *(rows.period for rows in added)}
        for number, pickup in self.pickups.items():
            if number not in waiting:
                self.flow_mw[number] = grid.limits.models[number].flow_w(net_mw[number] * MILLION) / MILLION
                if pickup.add_missing(values, self.flow_mw[number]):
                    waiting.add(number)
        has_tangents = bool(changed)
        for interval in self._intervals if self._passes < MOST_PASSES else ():
            if interval.flow and duals is not None and interval.number not in waiting:
                has_tangents |= self._refine_losses(interval, values, duals, operations.get(interval.number))
        self._passes += has_tangents
        self.is_settled = self._passes < MOST_PASSES
        return has_tangents or bool(waiting)

    def _refine_losses(
        self, interval: _Interval, values: FloatArray, duals: FloatArray, operation: Operation | None
    ) -> bool:
        """Give an interval a further cut or a new centre, unless its losses are true. Return whether it got either."""
        flow = interval.flow
        assert flow is not None, "the grid has losses"
        flow_mw = self.grid.flows_mw[interval.number]
        excess_mw = values[interval.excess] * _EXCESS_MW
        price = self.bus_prices(interval.number, duals) + _DAMPING_PER_MWH
        # The error of a price grows with that price, and with the root of the share.
        share = self._loss_share * max(_LOW_PRICE_PER_MWH / max(np.abs(price).max(), _DAMPING_PER_MWH), 1) ** 2
        allowed_mw = min(share, ROUGH_LOSS_SHARE) * flow.gross_mw(flow_mw) + flow.gross_mw(
            np.full(len(flow_mw), _NOISE_MW)
        )
        binding = {row: cut for row, cut in interval.cuts.items() if duals[row]}
        # Where losses earn money, the program would burn power as an excess. Such buses keep to their tangents.
        is_free = price < _DAMPING_PER_MWH / 2
        if excess_mw[is_free].sum() > allowed_mw.sum():
            interval.is_open &= ~is_free
            self._state(interval, interval.cuts)
            return True
        weights = price * ~is_free / max(price.max(), _DAMPING_PER_MWH)
        weights *= weights >= _LEAST_WEIGHT
        move_mw = flow_mw - flow.centre_mw
        true_mw = weights @ flow.excess_mw(move_mw)
        gap_mw = true_mw - weights @ excess_mw
        is_cut_off = gap_mw > weights @ allowed_mw
        has_moved = not self.keeps_centres and flow.gross_mw(move_mw).sum() > allowed_mw.sum()
        if not interval.has_centre or (has_moved and not (is_cut_off and gap_mw > _GAP_PER_MOVE * true_mw)):
            network = self.grid.networks[interval.number]
            losses = Losses.first(network)
            assert losses is not None, "the grid has losses"
            feeders = (kind for kind in self.grid.limits.kinds[interval.number] if isinstance(kind, Voltages))
            losses = losses.beside(kind.at(operation) for kind in feeders if operation)
            interval.flow = LinearFlow(network, losses, flow_mw)
            interval.has_centre = True
            self._state(interval, binding)
            return True
        if is_cut_off:
            if (is_new := (weights > 0) & ~interval.is_open).any():
                interval.is_open |= is_new
                self._open(interval)
            gaps_mw = np.bincount(interval.part, weights * (flow.excess_mw(move_mw) - excess_mw))
            for part in np.flatnonzero(gaps_mw > 0):
                self._add_cut(interval, Cut(flow_mw, weights * (interval.part == part)))
        return bool(is_cut_off)

    def bus_prices(self, number: int, duals: FloatArray) -> FloatArray:
        """Return the price per MWh at each bus in an interval."""
        interval = self._intervals[number]
        return np.asarray(duals[interval.rows] @ np.array(interval.factors) / self._soft.weight_h[number])

    def _state(self, interval: _Interval, cuts: Mapping[int, Cut]) -> None:
        """Replace the rows of an interval by those at its present centre. `cuts` has the rows of those that stay."""
        number = interval.number
        if interval.rows:
            self._open(interval)
        successors: dict[int, int | None] = dict.fromkeys(interval.rows)
        earlier = interval.row_of
        interval.row_of = {}
        interval.rows = []
        interval.factors = []
        interval.cuts = {}
        interval.room_rows = {}
        factors = self.grid.limits.models[number].balances
        constants_mw = np.zeros(len(factors))
        if interval.flow:
            factors, constants_mw = interval.flow.balances()
        self.balances[number] = []
        for on_buses, constant_mw in zip(factors, constants_mw.tolist(), strict=True):
            row = self._add_soft_row(interval, on_buses, -constant_mw, -constant_mw, MISSED_BALANCE)
            interval.row_of["balance", len(self.balances[number])] = row
            self.balances[number].append(Balance(row, on_buses @ self.grid.feeds[number]))
        for rows in self.grid.limits.limits_in(number):
            self._add_limits(interval, rows)
        for line in interval.flow_columns:
            self._add_flow(interval, line)
        for row, cut in cuts.items():
            successors[row] = self._add_cut(interval, cut._replace(weights=cut.weights * interval.is_open))
        successors |= {row: interval.row_of.get(key) for key, row in earlier.items()}
        self._soft.program.replace_rows(successors)

    def _open(self, interval: _Interval) -> None:
        high = np.where(interval.is_open, np.inf, 0)
        self._soft.program.bound(interval.excess, np.zeros(len(high)), high)

    def _with_losses(self, interval: _Interval, factors: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return the factors and the constants of rows that count the injections after losses."""
        if interval.flow is None:
            return factors, np.zeros(len(factors))
        # These injections equal the flows that leave each bus.
        return interval.flow.sums(factors @ self.grid.networks[interval.number].incidence.T)

    def _add_limits(self, interval: _Interval, rows: Rows) -> None:
        factors, constants_mw = self._with_losses(interval, rows.factors)
        low_mw = rows.low_w / MILLION - constants_mw
        high_mw = rows.high_w / MILLION - constants_mw
        margin_mw = np.minimum(self._margin_mw, (high_mw - low_mw) / 200)
        if rows.kind is Voltages and self.grid.has_needs_in_feeders:
            margin_mw = _FEEDER_MARGIN * np.minimum(np.abs(low_mw), np.abs(high_mw))
        responders = self._responders_in(interval.number) if rows.kind is OutageLimits else {}
        for row, (place, name) in enumerate(zip(rows.places, rows.names, strict=True)):
            if place in responders:
                self._add_room_row(interval, factors[row], low_mw.item(row), high_mw.item(row))
                interval.room_rows[interval.rows[-1]] = responders[place]
            else:
                sides_mw = low_mw[row] + margin_mw[row], high_mw[row] - margin_mw[row]
                self._add_soft_row(interval, factors[row], *sides_mw, MISSED_LIMIT)
            self._soft.names[interval.rows[-1]] = name
            interval.row_of[rows.kind, place] = interval.rows[-1]

    def _responders_in(self, number: int) -> dict[int, int]:
        """Return the responder's line in each limit on room, by its place among the limits after outages."""
        limits = next(kind for kind in self.grid.limits.kinds[number] if isinstance(kind, OutageLimits))
        return {place: limits.line.item(place) for place in np.flatnonzero(limits.is_room).tolist()}

    def _add_room_row(self, interval: _Interval, on_buses: FloatArray, low: float, high: float) -> None:
        terms, fixed_mw = self._terms(interval, on_buses, 0.0)
        interval.rows.append(self._soft.add_room(interval.number, terms, low - fixed_mw, high - fixed_mw))
        interval.factors.append(on_buses)

    def _add_soft_row(self, interval: _Interval, on_buses: FloatArray, low: float, high: float, weight: int) -> int:
        terms, fixed_mw = self._terms(interval, on_buses, 0.0)
        interval.rows.append(self._soft.add(interval.number, terms, low - fixed_mw, high - fixed_mw, weight))
        interval.factors.append(on_buses)
        return interval.rows[-1]

    def _add_cut(self, interval: _Interval, cut: Cut) -> int | None:
        """Return the position of the new row. A cut at the centre needs none."""
        assert interval.flow is not None, "the grid has losses"
        on_buses, limit_mw = interval.flow.row_of(cut)
        # The solver's tolerance then refers to the flows, and not to their much smaller losses.
        if (size := np.abs(on_buses).max()) <= _NO_FACTOR:
            return None
        terms, fixed_mw = self._terms(interval, on_buses / size, cut.weights / size)
        interval.rows.append(self._soft.program.row(terms, limit_mw / size - fixed_mw))
        interval.factors.append(on_buses / size)
        interval.cuts[interval.rows[-1]] = cut
        return interval.rows[-1]

    def _terms(self, interval: _Interval, on_buses: FloatArray, on_excess: FloatArray | float) -> tuple[Terms, float]:
        """Return `on_buses @ (injection - excess) + on_excess @ excess` as an expression and a constant."""
        columns = interval.feeds
        factors: FloatArray = self._on_feeds[interval.number] @ on_buses
        if interval.flow:
            columns = np.append(columns, interval.excess)
            factors = np.append(factors, (on_excess - on_buses) * _EXCESS_MW)
        counts = np.abs(factors) > _NO_FACTOR
        terms = [*zip(columns[counts].tolist(), factors[counts].tolist(), strict=True)]
        return terms, float(on_buses @ self.grid.fixed_mw[interval.number])
