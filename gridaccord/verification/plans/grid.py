"""Compares the day-ahead market with the whole grid, using none of the factors that regions have disclosed."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, cached_property, lru_cache
from itertools import compress, product
from operator import methodcaller
from typing import NamedTuple

import numpy as np

from coordinator.extensions.day_ahead.shares import sold_responders
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.grids import GridChange, changes_at
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.changed_public import changed_public
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import FACTOR_BITS
from coordinator.market.flowgate_program import LOSS_ROW
from coordinator.market.near_bounds import own_tolerance_w
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.outages import OutageFactors
from coordinator.market.pickup import MOST_EASINGS, shares_of
from coordinator.market.sites import values_at_sites
from coordinator.scheduling.pricing.blocks import TOLERANCE_W
from coordinator.scheduling.pricing.certificate import TOLERANCE_PRICE
from coordinator.scheduling.pricing.result import Priced, Terms
from coordinator.scheduling.rehearsal.feeder_limits import FEEDER_ROW
from gridaccord.audit.run_ledgers import open_view
from gridaccord.results.collect import RunRecord
from gridaccord.results.production import RunCase
from gridaccord.results.whole_grid import WholeGrid, join_changed
from gridaccord.verification.verdict import Check
from topology.arrays import FloatArray
from topology.composites import BACK
from topology.dc import DcNetwork, PowerTransferFactors
from topology.feeder_model import PU_BITS
from topology.grid import AFTER_OUTAGE, LOAD_SITE, real_bus
from topology.lost_infeed import with_splits
from topology.pickup import Responder, Shares
from topology.units import WEIGHT_BITS

_RELATIVE = 1e-6
"""How far a factor may be off."""
_PER_RESISTANCE = 2.0**-64
_LOSS_FLOW_SHARE = 0.1
"""How far the rehearsed flows may be from those of the positions. Each line counts by its resistance."""
_LOSS_PRICE_SHARE = 0.01
"""Idle lines have a small share in the price of their zone's losses."""
_Found = Iterator[tuple[str, str, str] | str]
"""Failures as (region, element, problem), and what could not be checked."""


class _Row(NamedTuple):
    """A limit on `factors @ site_w + fixed_w`, which is also the sum of the lines' flows times their `weights`."""

    factors: FloatArray
    fixed_w: float
    min_w: int
    max_w: int
    weights: dict[str, float]


class _TrueGrid:
    """The limits of one network. The factors after an outage come from the network without the failing lines."""

    def __init__(self, network: DcNetwork) -> None:
        self._network, self._row = network, cache(self._named)
        self._site = {site: place for place, site in enumerate(network.site_ids)}
        self._line = {line: place for place, line in enumerate(network.branch_ids)}
        self._transfer = PowerTransferFactors(network)

    @cached_property
    def _outages(self) -> OutageFactors:
        return OutageFactors.of(self._network)

    @cached_property
    def _in_feeders(self) -> set[str]:
        """The buses below the heads of feeders, and the converters at these."""
        network = self._network
        is_inside = np.isin(network.bus_ids, [bus for feeder in network.feeders for bus in feeder.bus_ids[1:]])
        return {*compress(network.site_ids, values_at_sites(network, is_inside.astype(np.float64)))}

    def _named(self, name: str) -> _Row | None:
        """Return the limit that has this name in the coupling, if there is one."""
        network, text = self._network, name.removeprefix("branch/")
        for one in (one for one in network.sums if one.label == name):
            weights = dict(zip(one.branches, (weight / (1 << WEIGHT_BITS) for weight in one.weights), strict=True))
            return _Row(*self._sum(weights), one.min_w, one.max_w, weights)
        if (at := self._line.get(text)) is not None:
            return _Row(*self._sum({text: 1.0}), network.flow_min_w.item(at), network.flow_max_w.item(at), {text: 1.0})
        line, _, outage = text.partition(AFTER_OUTAGE)
        if network.security is None or (at := self._line.get(line)) is None:
            return None
        rated, ids, named = network.security, network.branch_ids, {*outage.split("+")}
        if network.terminals and (row := self._after_infeed(at, named)):
            return row
        joint = (one.places(ids, choice) for one in network.joint_outages for choice in range(len(one.choices)))
        for failing in (*np.flatnonzero(rated.can_fail)[:, None], *joint):
            if {part for place in failing for part in ids[place].split("+")} == named:
                after = network.without_branches(failing)
                if np.array_equal(after.components, network.components):
                    limits_w = rated.flow_min_w.item(at), rated.flow_max_w.item(at)
                    factors, fixed_w = _TrueGrid(after)._sum({line: 1.0})
                    moved = {ids[out]: factors[network.from_bus[out]] - factors[network.to_bus[out]] for out in failing}
                    return _Row(factors, fixed_w, *limits_w, moved | {line: 1.0})
        return None

    def _after_infeed(self, line: int, named: set[str]) -> _Row | None:
        """Return a limit after an outage whose power the responders replace."""
        network = self._network
        failing = [place for place, branch in enumerate(network.branch_ids) if named.issuperset(branch.split("+"))]
        if (limit := self._outages.limit_after_infeed(line, failing)) is None:
            return None
        weights = dict(zip(network.branch_ids, limit.matrix(network.branch_count).toarray()[0].tolist(), strict=True))
        min_w, max_w = limit.bounds_w(network)
        return _Row(*self._sum(weights), min_w.item(), max_w.item(), weights)

    def with_shares(self, shares: Shares) -> _TrueGrid:
        return _TrueGrid(self._network.with_shares(shares))

    def _sum(self, weight_of: dict[str, float]) -> tuple[FloatArray, float]:
        """Return the factors of all sites on a weighted sum of flows, and what phase shifters add to it."""
        network = self._network
        weights = np.array([weight_of.get(line, 0.0) for line in network.branch_ids])
        factors = self._transfer.solve(np.asarray(network.incidence.T @ (weights * network.susceptance_w_per_rad)))
        fixed_w = factors @ network.shift_injection_w + weights @ network.shift_flow_w
        return values_at_sites(network, factors), float(fixed_w)

    def without_idle(self, priced: Priced, number: int, added_buses: set[str]) -> Priced:
        """Return a result without the added buses that this grid lacks, unless they have sold power or reserve."""
        idle = added_buses - self._site.keys()
        idle -= {
            sold.site for sold in priced.positions if sold.power_w[number] or sold.up_w[number] or sold.down_w[number]
        }
        positions = tuple(sold for sold in priced.positions if sold.site not in idle)
        prices = tuple((site, series) for site, series in priced.prices if site not in idle)
        return replace(priced, positions=positions, prices=prices)

    def compare(self, results: Sequence[Priced], number: int, is_whole: bool) -> _Found:
        """Check an interval of regions that share their terms. If these are all regions, the result `is_whole`."""
        network, cleared = self._network, results[0].terms.intervals[number]
        stated, price = results[0].terms.networks[cleared.network], np.zeros(len(self._site))
        loss_flows_w = self._loss_flows_w(results, number)
        limited: set[str] = set()
        for bounds, shadow in [*zip(stated.rows, cleared.row_prices, strict=True)][stated.balances :]:
            if not shadow:
                continue
            if network.feeders and bounds.name.startswith(FEEDER_ROW):
                limited.add(bounds.name.removeprefix(FEEDER_ROW).rpartition("/")[0])
                continue
            if network.resistance is not None and bounds.name.startswith(LOSS_ROW):
                slopes = network.resistance * _PER_RESISTANCE * loss_flows_w.get(bounds.name, 0)
                price += shadow * self._sum(dict(zip(network.branch_ids, slopes, strict=True)))[0]
                continue
            if (row := self._row(bounds.name)) is None:
                yield "", bounds.name, "it has a day-ahead price, but is no limit of the grid"
                return
            limit_w, true_w = (bounds.min_w, row.min_w) if shadow > 0 else (bounds.max_w, row.max_w)
            if limit_w != true_w:
                yield "", bounds.name, f"its day-ahead price is for a limit of {limit_w} W, but the grid has {true_w} W"
            price += shadow * row.factors
        given = [(one.book.region, site, own[number]) for one in results for site, own in one.prices]
        if unknown := [(name, site, "the grid has no such site") for name, site, _ in given if site not in self._site]:
            yield from unknown
            return
        for one in results:
            # The result of a region has the sites of its feeders with positions.
            limited.update([one.book.region] if one.book.feeders and limited - {*one.terms.regions} else [])
        unchecked = {
            self._site[site]: lmp for region, site, lmp in given if region in limited and site in self._in_feeders
        }
        if unchecked:
            yield "day-ahead prices inside feeders, in intervals in which a voltage or a current has a price"
        # The factors of regions have other reference buses, which adds one constant in each AC component.
        rest, energy = np.full(len(price), np.nan), np.zeros(network.bus_count)
        rest[[self._site[site] for _, site, _ in given]] = [own for *_, own in given]
        rest[[*unchecked]] = np.nan
        rest = (rest - price)[: network.bus_count]
        for component in np.unique(network.components[~np.isnan(rest)]):
            energy[network.components == component] = np.nanmedian(rest[network.components == component])
        price += values_at_sites(network, energy)
        price[[*unchecked]] = [*unchecked.values()]
        allowed = TOLERANCE_PRICE + _RELATIVE * sum(map(abs, cleared.row_prices))
        for region, site, own in given:
            if not abs(own - (true := price.item(self._site[site]))) <= allowed:
                yield region, site, f"its day-ahead price is {own / MICRO:.6f}, but the grid gives {true / MICRO:.6f}"
        for bounds, shadow in zip(stated.rows, cleared.row_prices, strict=True):
            lines = np.flatnonzero(loss_flows_w.get(bounds.name, ()))
            at_ends = price[np.append(network.from_bus[lines], network.to_bus[lines])]
            margin = allowed + _LOSS_PRICE_SHARE * abs(shadow)
            if lines.size and not at_ends.min() - margin <= -shadow <= at_ends.max() + margin:
                yield "", bounds.name, f"its losses cost {-shadow / MICRO:.6f}, unlike energy at the ends of its lines"
        if is_whole:
            yield from self._flows(results, number, price, 2 * allowed)
        else:
            yield "the flows of day-ahead positions in intervals that not all regions have planned together"

    def _loss_flows_w(self, results: Sequence[Priced], number: int) -> dict[str, FloatArray]:
        """Return the stated flows on all lines, for each loss row. A malformed entry explains no price."""
        flows_w = defaultdict[str, FloatArray](lambda: np.zeros(len(self._line)))
        for stated in (stated for priced in results for stated in priced.loss_flows):
            if stated.line in self._line and number < len(stated.flow_w):
                flows_w[stated.row][self._line[stated.line]] += stated.flow_w[number]
        return flows_w

    def _line_w(self, bus_w: FloatArray) -> FloatArray:
        network = self._network
        across_rad = np.asarray(network.incidence @ self._transfer.angles_rad(bus_w), dtype=np.float64)
        return np.asarray(across_rad * network.susceptance_w_per_rad + network.shift_flow_w)

    def _is_near_positions(
        self, flows_w: Mapping[str, FloatArray], row_prices: Mapping[str, int], price: FloatArray, bus_w: FloatArray
    ) -> bool:
        """Return whether marginal losses were taken at about the flows that these injections cause."""
        network = self._network
        assert network.resistance is not None
        resistance = np.asarray(network.resistance * _PER_RESISTANCE, np.float64)
        stated_w = sum(flows_w.values(), np.zeros(len(resistance))) / 2
        # Each end states its flow times the ratio of its own price to that of its zone.
        # Before protocol version 8, it stated the flow itself.
        worth = sum((-row_prices.get(row, 0) * flow_w for row, flow_w in flows_w.items()), np.zeros(len(resistance)))
        at_ends = price[network.from_bus] + price[network.to_bus]
        priced_w = np.divide(worth, at_ends, out=stated_w.copy(), where=np.abs(at_ends) > TOLERANCE_PRICE)
        return self._fits(stated_w, resistance, bus_w) or self._fits(priced_w, resistance, bus_w)

    def _fits(self, stated_w: FloatArray, resistance: FloatArray, bus_w: FloatArray) -> bool:
        network = self._network
        line_w = self._line_w(bus_w - abs(network.incidence).T @ (resistance * stated_w**2 / 2))
        # In a feeder, a stated flow is divided by the square of a voltage, which the plan does not state.
        squares = np.ones((2, len(resistance)))
        for feeder in network.feeders:
            limit_pu = np.ldexp(feeder.limit_pu[:, 1:], -PU_BITS)
            squares[:, np.isin(network.branch_ids, feeder.branch_ids)] = [[limit_pu.min() ** 2], [limit_pu.max() ** 2]]
        nearest_w = line_w.clip(*np.sort(stated_w * squares, axis=0))
        weight = np.abs(resistance)
        return bool(weight @ (line_w - nearest_w) ** 2 <= _LOSS_FLOW_SHARE**2 * weight @ line_w**2 + TOLERANCE_W)

    def _flows(self, results: Sequence[Priced], number: int, price: FloatArray, allowed_price: float) -> _Found:
        network, terms, site_w = self._network, results[0].terms, np.zeros(len(price))
        cleared, row_w = terms.intervals[number], terms.total(number).row_w
        stated = terms.networks[cleared.network]
        for position in (position for one in results for position in one.positions):
            site_w[self._site[position.site]] += position.power_w[number]
        allowed_w = TOLERANCE_W * len(results) + _RELATIVE * np.abs(site_w).sum()
        link_w = {link.name: power_w for link, power_w in zip(stated.links, cleared.link_w, strict=True)}
        closed = {link.name for link in stated.links if not link.max_w}
        for at, name in enumerate(network.link_ids):
            ends, power_w = [network.link_from[at], network.link_to[at]], link_w.get(name, 0)
            low_w, high_w, gain = network.link_min_w[at], network.link_max_w[at], price[ends[1]] - price[ends[0]]
            # A link with losses has one direction. The other may be closed if it is in use, or if losses earn money.
            opposite = name.removesuffix(BACK) if name.endswith(BACK) else name + BACK
            if name in closed and opposite in link_w.keys() - closed and (link_w[opposite] or price[ends[0]] < 0):
                high_w = 0
            least_w, most_w = high_w if gain > allowed_price else low_w, low_w if gain < -allowed_price else high_w
            near_w = max(allowed_w, float(own_tolerance_w(low_w, high_w, terms.most_miss_w)))
            if not max(least_w - near_w, low_w - allowed_w) <= power_w <= min(most_w + near_w, high_w + allowed_w):
                yield "", f"link {name}", f"its position of {power_w} W does not fit its limits and the prices"
            np.add.at(site_w, ends, [-power_w, power_w])
        count = network.bus_count
        bus_w = site_w[:count] + network.conversions.matrix(count) @ site_w[count:]
        has_loss_rows = network.resistance is not None and any(row.name.startswith(LOSS_ROW) for row in stated.rows)
        row_prices = {row.name: shadow for row, shadow in zip(stated.rows, cleared.row_prices, strict=True)}
        if has_loss_rows and not self._is_near_positions(self._loss_flows_w(results, number), row_prices, price, bus_w):
            yield "day-ahead marginal losses that were taken at other flows than those of the positions"
        if network.resistance is not None or max(map(abs, row_w[: stated.balances])) > TOLERANCE_W * len(results):
            yield "the flows of day-ahead positions in intervals with losses or with a missed balance"
            return
        if (missing_w := np.abs(np.bincount(network.components, bus_w)).max()) > 2 * allowed_w:
            yield "", "balance", f"the positions miss it by {missing_w:.0f} W"
        for bounds, flow_w in [*zip(stated.rows, row_w, strict=True)][stated.balances :]:
            if row := self._row(bounds.name):
                true_w = row.factors @ site_w + row.fixed_w
                if not abs(true_w - flow_w) <= allowed_w * (1 + 2 * np.abs(row.factors).max()):
                    yield "", bounds.name, f"the positions load it with {true_w:.0f} W, not with {flow_w} W"
        line_w = self._line_w(bus_w)
        if terms.borders:
            yield from self._rents(results, number, price, line_w, allowed_w)
            yield from self._room(results, number, line_w, allowed_w)
        is_over = (np.maximum(line_w - network.flow_max_w, network.flow_min_w - line_w) > 4 * allowed_w).any()
        if is_over or (network.security is not None and self._outages.overloaded(line_w, 4 * allowed_w)[0].size):
            yield "whether day-ahead positions had to overload a line; the market knows only the rehearsed limits"

    def _rents(
        self, results: Sequence[Priced], number: int, price: FloatArray, line_w: FloatArray, allowed_w: float
    ) -> _Found:
        """Check the stated flows between regions, and that their worth leaves each region the rent of its lines."""
        network = self._network
        terms = results[0].terms
        cleared = terms.intervals[number]
        stated = terms.networks[cleared.network]
        border = terms.borders[number]
        shadow_price = np.zeros(len(line_w))
        for bounds, shadow in [*zip(stated.rows, cleared.row_prices, strict=True)][stated.balances :]:
            if shadow and (row := self._row(bounds.name)):
                shadow_price += shadow * np.array([row.weights.get(line, 0.0) for line in network.branch_ids])
            elif shadow:
                yield "the day-ahead rent of regions, in intervals in which a voltage or a current has a price"
                return
        for tie, flow_w in border.tie_flows_w:
            true_w = line_w[self._line[tie]] if tie in self._line else 0
            if not abs(true_w - flow_w) <= 4 * allowed_w:
                yield "", tie, f"the positions load it with {true_w:.0f} W, not with {flow_w} W"
        drop = price[network.from_bus] - price[network.to_bus]
        line_rents = -shadow_price * line_w - network.shift_flow_w * (drop - shadow_price)
        link_w = {link.name: power_w for link, power_w in zip(stated.links, cleared.link_w, strict=True)}
        link_rents = (price[network.link_to] - price[network.link_from]) * [link_w.get(n, 0) for n in network.link_ids]
        ends = np.concatenate([network.from_bus, network.to_bus, network.link_from, network.link_to])
        halves = np.concatenate([line_rents, line_rents, link_rents, link_rents]) / 2
        rent_at = np.bincount(ends, halves, len(price))
        allowed = 4 * allowed_w * (TOLERANCE_PRICE + sum(map(abs, cleared.row_prices)))
        for priced in results:
            due = float(sum(rent_at[self._site[site]] for site, _ in priced.prices))
            due += sum(position.power_w[number] * price[self._site[position.site]] for position in priced.positions)
            worth = dict(border.worth)[priced.book.region]
            if not abs(worth - due) <= allowed:
                amounts = f"{worth / MICRO**2:.2f} per hour, but its positions and its rent are {due / MICRO**2:.2f}"
                yield priced.book.region, "rent", f"the day-ahead result gives it {amounts}"

    def _room(self, results: Sequence[Priced], number: int, line_w: FloatArray, allowed_w: float) -> _Found:
        """Check that the owners of what fails pay the responders' regions for room. Each end owns half of a line."""
        network = self._network
        terms = results[0].terms
        cleared = terms.intervals[number]
        rows = terms.networks[cleared.network].rows
        received = np.zeros(len(self._site))
        allowed = 0.0
        for terminal, place in terms.room_rows(number):
            price = -cleared.row_prices[place]
            if price and not rows[place].is_feeder_room and (row := self._row(rows[place].name)):
                rents = price * line_w * [row.weights.get(line, 0.0) for line in network.branch_ids]
                for ends in (network.from_bus, network.to_bus):
                    np.subtract.at(received, ends, rents / 2)
                received[network.from_bus[self._line[terminal]]] += rents.sum()
                allowed += 4 * allowed_w * abs(price)
        for priced in results if allowed else ():
            due = float(sum(received[self._site[site]] for site, _ in priced.prices))
            stated = dict(terms.borders[number].room).get(priced.book.region, 0)
            if not abs(stated - due) <= allowed:
                amounts = f"{stated / MICRO**2:.2f} per hour for room, but {due / MICRO**2:.2f} are due"
                yield priced.book.region, "room", f"the day-ahead result gives it {amounts}"


def _stated_shares(terms: Terms, number: int, responders: Sequence[Responder], rules: MarketRules) -> Shares:
    """Return the shares with the allowed weight of room that fits the stated limits: weight * highest power."""
    highest_w = {responder.terminal: responder.highest_w for responder in responders}
    cleared = terms.intervals[number]
    rows = terms.networks[cleared.network].rows
    priced = [(terminal, row) for terminal, row in terms.room_rows(number) if cleared.row_prices[row]]
    limits_w = [(highest_w.get(terminal, 0), rows[row].max_w) for terminal, row in priced]

    def miss_w(shares: Shares) -> int:
        return sum(abs((shares.room_weight * own_w >> FACTOR_BITS) - stated_w) for own_w, stated_w in limits_w)

    return min((shares_of(responders, rules, easings) for easings in range(MOST_EASINGS + 1)), key=miss_w)


class GridChecks:
    """Adds the comparison with the grid to a check. `gaps` counts the intervals that it leaves open, by reason.

    Only a run's case says which grid was expected a day ahead. Without it, that is the grid as announced then.
    """

    def __init__(
        self, record: RunRecord, case: RunCase, check: Check, gaps: Counter[str], whole: DcNetwork | None = None
    ) -> None:
        """If the resources of feeders have positions, `whole` is the network with these feeders."""
        self._record, self._check, self._gaps = record, check, gaps
        self._case, self._genesis = case, _TrueGrid(whole or record.study.grid.network)
        self._ended = {one.interval.start_s: one for one in record.hub.ended}
        announced = (entry.change for _, planned in record.folder.changes for entry in planned)
        self._added_buses = {bus for change in announced for bus in change.buses}
        self._changed = lru_cache(4)(self._with_changes)

    def run(self, start_s: int, results: Sequence[Priced]) -> None:
        """Check the day of regions that share their terms. These must have passed their certificate."""
        record, terms = self._record, results[0].terms
        may_differ = self._case.is_lost or record.folder.changes or record.hub.has_outages
        shared = frozenset(real_bus(site) for one in results for site, _ in one.prices if site.endswith(LOAD_SITE))
        for number in range(len(terms.intervals)):
            interval = Interval(start_s + number * terms.duration_s, terms.duration_s)
            responders = self._responders(results, start_s, number)
            grids = self._grids(start_s, interval.start_s, shared)
            if responders:
                shares = _stated_shares(terms, number, responders, record.study.rules)
                grids = map(methodcaller("with_shares", shares), grids)
            for grid in grids:
                connected = [grid.without_idle(priced, number, self._added_buses) for priced in results]
                found = [*grid.compare(connected, number, len(results) == len(record.regions))]
                if not (failures := [one for one in found if not isinstance(one, str)]):
                    break
            if failures and may_differ and not self._case.has_forecast:
                self._gaps["day-ahead results that fit none of the ledgers' grids, and may have expected another"] += 1
                continue
            self._gaps.update(one for one in found if isinstance(one, str))
            self._check.checked += not failures
            for failure in failures:
                self._check.add_condition(False, interval, *failure)

    def _responders(self, results: Sequence[Priced], day_s: int, number: int) -> list[Responder]:
        """Return the units that pick up lost power in an interval of these regions' plans."""
        if not self._record.study.grid.network.terminals:
            return []
        present = {priced.book.region for priced in results}
        responders: list[Responder] = []
        for region, grid in zip(self._record.regions, self._record.study.grid.regions, strict=True):
            for span, day in region.day_ahead.days.items():
                if span.start_s == day_s and region.name in present:
                    responders += sold_responders(grid.network.terminals, day.planned, number)
        return responders

    def _grids(self, day_s: int, start_s: int, shared: frozenset[str]) -> Iterator[_TrueGrid]:
        """Yield the grids with which an interval of a day may have been planned. The `shared` buses had load sites."""
        record = self._record
        if self._case.has_forecast or not (record.folder.changes or record.hub.has_outages):
            # Up to release 0.10.0, a plan did not know the faults of its run. So both grids may fit.
            if self._case.has_forecast and (faulty := self._case.network_after_faults(start_s)):
                yield _TrueGrid(faulty)
            varied = self._case.forecast_network(start_s)
            yield self._genesis if varied is None else _TrueGrid(varied)
            return
        grids = [record.study.grid]
        if record.folder.changes:
            grids = [self._changed(tuple(self._announced(day_s, start_s)), shared)]
        if ended := self._ended.get(start_s):
            grids.append(record.at(ended).study.grid)
            ties_out = ended.ties_out
        else:
            with open_view(record.folder.hub.path) as view:
                ties_out = HubIntervals.of(view).outages.ties_out(start_s)
        for grid, ties in product(grids, dict.fromkeys([ties_out, ()])):
            network = with_splits(grid.network.without_branches(grid.branches_of(ties)))
            works = ~grid.interconnection.links_named(ties)
            yield _TrueGrid(
                replace(network, link_min_w=network.link_min_w * works, link_max_w=network.link_max_w * works)
            )

    def _announced(self, day_s: int, start_s: int) -> Iterator[tuple[GridChange, ...]]:
        """Yield the changes that each region had announced for an interval when it planned the day."""
        for region, (_, planned) in zip(self._record.regions, self._record.folder.changes, strict=True):
            day = next((day for span, day in region.day_ahead.days.items() if span.start_s == day_s), None)
            if day is None:
                yield changes_at(planned, day_s - 1)
            elif day.rules.has(Rule.PLANS_ON_CHANGED_GRIDS):
                yield changes_at(planned[: day.grid_changes], start_s)
            else:
                yield ()

    def _with_changes(self, changes: tuple[tuple[GridChange, ...], ...], shared: frozenset[str]) -> WholeGrid:
        folder = self._record.folder
        versions = [grid.with_sites(own, shared) for (grid, _), own in zip(folder.changes, changes, strict=True)]
        public = changed_public(folder.public, tuple(enumerate(version.summary for version in versions))).network
        grids = [version.known.grid for version in versions]
        return join_changed(self._record.study.grid, public.interconnection, grids)
