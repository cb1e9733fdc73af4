"""Solves the day-ahead market's linear program for all regions, and turns the optimum into integers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from coordinator.market.flowgate_program import LOSS_ROW
from coordinator.market.last_mw import SolvedMarket, Supply
from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import FACTOR_ONE
from coordinator.scheduling.model import ALL_USED, MILLION, Assets, Plan, Store, Unit, is_large
from coordinator.scheduling.pricing.blocks import ONE, TOLERANCE_W, Block, Sum, blocks, has_last_resort
from coordinator.scheduling.pricing.certificate import missed_price, part_of
from coordinator.scheduling.pricing.result import Book, Cleared, Position, Priced, Terms
from coordinator.scheduling.programs.formulation import Terms as Expression
from coordinator.scheduling.programs.formulation import times
from coordinator.scheduling.programs.solver import Program
from coordinator.scheduling.reserves import shortage_price, total_requirements
from coordinator.scheduling.rounding import StoreFlows, store_plan, unit_plan
from topology.arrays import FloatArray

_NOTHING_MW = 1e-7
_TIE_PER_MWH = 1e-5
_KEEPING_PER_MWH = 4e-7
"""The solver notices this price, but it rounds to no micro-unit."""
_SHED_FIRST_PER_MWH = 5e-5
"""A missed balance costs this much more than shedding. That is within the tolerance of the certificate."""
_ROUNDED_STORE_W = 4
_PASSES_MAX = 1000


class Region(NamedTuple):
    """What all know of a region. `planned` has the plan's powers as positions, and zeros for the bids.

    `water_values` has what a MWh is worth in some stores as the day ends, by name. `anchors` and `rehearsed`
    are as disclosed, and so are the number of its `rounded_inputs`, its `reserve_anchors` and `rehearsed_link_w`.
    """

    assets: Assets
    plan: Plan
    book: Book
    planned: tuple[Position, ...]
    water_values: tuple[tuple[str, int], ...] = ()
    anchors: tuple[tuple[str, tuple[int, ...]], ...] = ()
    rehearsed: tuple[tuple[tuple[str, ...], tuple[int, ...]], ...] = ()
    rounded_inputs: int = 0
    reserve_anchors: tuple[tuple[str, tuple[int, ...]], ...] = ()
    rehearsed_link_w: tuple[tuple[int, ...], ...] = ()


class _Placed(NamedTuple):
    """A block in the program: the column of each variable, and the row of each constraint."""

    block: Block
    columns: list[int]
    rows: list[int]

    def expression(self, terms: Sum) -> Expression:
        return [(self.columns[variable], coefficient / ONE) for variable, coefficient in terms]


class _Shared(NamedTuple):
    """The rows and the columns of links that all regions share in an interval."""

    rows: list[int]
    links: list[int]
    reserves: list[int]


def solve(
    regions: Sequence[Region], empty: Terms, rules: MarketRules, easing_w: int
) -> tuple[Terms, list[tuple[Position, ...]]]:
    """Return the shared result and the positions of each region. Of the intervals in `empty`, only the network counts.

    The prices follow the rule of `last_mw`. If a store is marginal, the price nearest to its water value comes first.
    A bound counts as reached within a grain of at most `easing_w`, or within its own tolerance as `empty` limits it.
    Raises InfeasibleError, SolverError.
    """
    market = Market(regions, empty, rules)
    market.optimum()
    market.find_prices(easing_w)
    positions = [market.positions(region, placed) for region, placed in zip(regions, market.placed, strict=True)]
    terms = replace(empty, intervals=tuple(map(market.cleared, empty.intervals, market.shared)))
    parts = (part_of(Priced(region.book, terms, own, ())) for region, own in zip(regions, positions, strict=True))
    return replace(terms, parts=tuple(parts)), positions


class Market:
    """The program, in MW and in whole units of money for each MWh."""

    def __init__(self, regions: Sequence[Region], terms: Terms, rules: MarketRules) -> None:
        self.program = Program(is_large(region.assets for region in regions))
        self._regions = regions
        self._terms = terms
        self._rules = rules
        self._required = total_requirements(one.book.reserves for one in regions)
        self._balances: list[int] = []
        self._limits: dict[int, str] = {}
        self._supply: list[tuple[int, int, float]] = []
        """What offers and links add to the balances, and stores also to their energy: a row, a column and a ratio."""
        self._releases: list[int] = []
        self._top_ups: list[int] = []
        self._anchors: list[int] = []
        outputs = (output for region in regions for bid in region.book.bids for output in bid.outputs)
        self._may_shed = any(has_last_resort(output, rules) for output in outputs)
        self.placed = [
            [self._add_block(block, dict(region.water_values)) for block in blocks(*region[:4], rules)]
            for region in regions
        ]
        self.shared = [*map(self._add_interval, range(len(terms.intervals)))]
        self._limited: dict[int, set[int]] = {}

    def optimum(self) -> FloatArray:
        """Solve the program so that no store wastes energy, and return the value of each column."""
        self._values = self.program.relaxed().values
        for _ in range(_PASSES_MAX):
            if not self._stop_waste():
                break
            self._values = self.program.relaxed().values
        return self._values

    def find_prices(self, easing_w: int) -> None:
        free_mw = np.full(len(self._releases), np.inf)
        self.program.bound(np.array(self._releases), -free_mw, free_mw)
        every = [one for placed in self.placed for one in placed]
        stores = [one for one in every if one.block.last_energy_row is not None]
        is_offer = np.ones(len(self._values), dtype=np.bool_)
        for one in every:
            is_offer[one.columns] = self._rules.are_offers(np.array([own.cost for own in one.block.variables]))
        accepted_w = self._values * MILLION
        # A store's energy is given, so its power does not fall with the demand.
        accepted_w[[column for store in stores for column in store.columns]] = 0
        row, column, ratio = np.array(self._supply).reshape(-1, 3).T
        market = SolvedMarket(
            balances=np.array(self._balances),
            limits=np.array([*self._limits], dtype=np.int64),
            name_of_limit=lambda limit: self._limits.get(limit, ""),
            supply=Supply(row.astype(np.int64), column.astype(np.int64), ratio),
            is_offer=is_offer,
            accepted_w=accepted_w,
            most_grain_w=easing_w,
            wishes=self._top_ups,
            anchors=np.array(self._anchors, dtype=np.int64),
            # The energy with which each store must end is rounded too.
            rounded_inputs=len(stores) * _ROUNDED_STORE_W,
            most_miss_w=self._terms.most_miss_w if easing_w else 0,
            step_count=sum(region.rounded_inputs for region in self._regions),
            has_rehearsed_losses=self._terms.has_rehearsed_losses,
        )
        duals = self.program.chosen_duals(market, self._values, len(self.shared))
        self._duals = np.rint(duals * MILLION).astype(np.int64).tolist()

    def _add_block(self, block: Block, water_values: Mapping[str, int]) -> _Placed:
        # Each column counts from its lower bound, which is 0 for powers. A huge energy then costs no precision.
        columns = [
            self.program.column(0, (high - low) / MILLION, cost / MILLION) for low, high, cost, _ in block.variables
        ]
        placed = _Placed(block, columns, [])
        for row, (terms, low, high) in enumerate(block.constraints):
            base = sum(block.variables[variable].low * coefficient for variable, coefficient in terms)
            low_mw = -np.inf if low is None else (low * ONE - base) / (ONE * MILLION)
            high_mw = np.inf if high is None else (high * ONE - base) / (ONE * MILLION)
            expression = placed.expression(terms)
            if (
                row == block.last_energy_row
                and (value := water_values.get(block.position.name)) is not None
                and any(block.position.power_w)
            ):
                # The shadow price of this row is the distance between the store's price and its water value.
                top_up = self.program.column(-np.inf, np.inf, value / MILLION)
                self._top_ups.append(self.program.row([(top_up, 1)], 0, 0))
                expression.append((top_up, -1))
            is_lazy = low is None and not any(side.most_w for side in block.sides)
            placed.rows.append(self.program.row(expression, low_mw, high_mw, is_lazy=is_lazy))
            if low is None:
                self._limits[placed.rows[-1]] = ""
            else:
                self._supply += [(placed.rows[-1], *term) for term in placed.expression(terms)]
        if block.last_energy_row is not None:
            self._prefer_plan(placed)
        return placed

    def _prefer_plan(self, placed: _Placed) -> None:
        """Break a store's ties towards its plan. Other powers may overload a line that no rehearsal has found."""
        program = self.program
        for _, solar, spill in placed.block.flows:
            # Among equal positions, a store keeps its solar power and its inflow.
            for column, sign in (*times(-1, placed.expression(solar)), *placed.expression(spill)):
                program.add_cost(column, sign * _KEEPING_PER_MWH)
        for choice, planned_w in zip(placed.block.choices, placed.block.position.power_w, strict=True):
            self._prefer(placed.expression(choice.power), planned_w)

    def _prefer(self, power: Expression, preferred_w: int) -> None:
        """Break ties towards this power. The preference is released before prices are chosen."""
        program = self.program
        self._releases.append(program.column(0, 0))
        away = [(program.column(0, np.inf, _TIE_PER_MWH), sign) for sign in (1.0, -1.0)]
        preferred_mw = preferred_w / MILLION
        program.row([*power, *away, (self._releases[-1], 1)], preferred_mw, preferred_mw)

    def _add_interval(self, number: int) -> _Shared:
        program, place = self.program, self._terms.intervals[number].network
        network = self._terms.networks[place]
        links = [program.column(one.min_w / MILLION, one.max_w / MILLION) for one in network.links]
        # With marginal losses, any flow on a link that is not full seems as good as the rehearsed one.
        if rehearsed_w := self._regions[0].rehearsed_link_w:
            for link, flow_w in zip(links, rehearsed_w[number], strict=False):
                self._prefer([(link, 1)], flow_w)
        rows: list[Expression] = [[] for _ in network.rows]
        held: dict[str, Expression] = {one.name: [] for one in self._required}
        for region, placed in zip(self._regions, self.placed, strict=True):
            feeds = [*self._add_sites(region, placed, number), *links]
            for terms, factors in zip(rows, region.book.factors[place], strict=True):
                terms.extend(
                    [(feed, factor / FACTOR_ONE) for feed, factor in zip(feeds, factors, strict=True) if factor]
                )
            for one in placed:
                choice = one.block.choices[number]
                for side, award in zip(one.block.sides, (choice.up, choice.down), strict=True):
                    for name in side.counts_for:
                        held[name] += one.expression(award)
        found = _Shared([], links, [])
        for row, (terms, bounds) in enumerate(zip(rows, network.rows, strict=True)):
            fixed_w = sum(region.book.fixed_w[number][row] for region in self._regions)
            cost = missed_price(row >= network.balances, self._rules) / MILLION + self._may_shed * _SHED_FIRST_PER_MWH
            missed = [(program.column(0, np.inf, cost), sign) for sign in (1.0, -1.0)]
            sides = (bounds.min_w - fixed_w) / MILLION, (bounds.max_w - fixed_w) / MILLION
            is_limit = bounds.min_w < bounds.max_w
            found.rows.append(program.row([*terms, *missed], *sides, is_lazy=is_limit))
            if row >= network.balances and not bounds.name.startswith(LOSS_ROW):
                self._limits[found.rows[-1]] = bounds.name
        self._note_balances(found.rows[: network.balances], links, number)
        for required in self._required:
            short = program.column(0, np.inf, shortage_price(self._rules) / MILLION)
            expected = (dict(region.reserve_anchors).get(required.name) for region in self._regions)
            held[required.name] += [(self._anchor(prices[number]), 1) for prices in expected if prices]
            found.reserves.append(
                program.row([*held[required.name], (short, 1)], required.required_w[number] / MILLION, np.inf)
            )
        self._limits |= dict.fromkeys(found.reserves, "")
        return found

    def _note_balances(self, rows: Sequence[int], links: Sequence[int], number: int) -> None:
        """Tell the price rule what supplies the balances of an interval."""
        self._balances += rows
        at_link = np.zeros((len(rows), len(links)))
        for region, placed in zip(self._regions, self.placed, strict=True):
            factors = np.array(region.book.factors[self._terms.intervals[number].network][: len(rows)]) / FACTOR_ONE
            at_link += factors[:, len(region.book.sites) :]
            fed = {
                site: [(rows[at], own[at]) for at in np.flatnonzero(own).tolist()]
                for site, own in zip(region.book.sites, factors.T, strict=False)
            }
            for one in placed:
                for column, sign in one.expression(one.block.choices[number].power):
                    self._supply += [(row, column, sign * ratio) for row, ratio in fed[one.block.position.site]]
        # A link with a single end stands for losses, which are no offer.
        at_link *= np.count_nonzero(at_link, axis=0) > 1
        self._supply += [(rows[row], links[link], at_link[row, link]) for row, link in np.argwhere(at_link).tolist()]

    def _add_sites(self, region: Region, placed: Sequence[_Placed], number: int) -> list[int]:
        """Return a column for the power of each site. The bids of a disclosure begin at 0."""
        sites = region.book.sites
        feeds = {site: self.program.column(-np.inf, np.inf) for site in sites}
        terms: dict[str, Expression] = {site: [(feed, 1)] for site, feed in feeds.items()}
        fixed_w = dict.fromkeys(sites, 0)
        for one in placed:
            choice, site = one.block.choices[number], one.block.position.site
            terms[site] += [(column, -factor) for column, factor in one.expression(choice.power)]
            fixed_w[site] += choice.fixed_w
        for site, prices in region.anchors:
            terms[site].append((self._anchor(prices[number]), -1))
        for site in sites:
            self.program.row(terms[site], fixed_w[site] / MILLION, fixed_w[site] / MILLION)
        # Marginal losses make distant offers tie with near ones, but only at the flows for which they were taken.
        for at_bus, power_w in region.rehearsed:
            self._prefer([(feeds[site], 1) for site in at_bus], power_w[number])
        return list(feeds.values())

    def _anchor(self, price_micro_per_mwh: int) -> int:
        """Return a new column without width, which draws a price towards this one."""
        lost = self._rules.value_of_lost_load_micro_per_mwh
        self._anchors.append(self.program.column(0, 0, min(max(price_micro_per_mwh, -lost), lost) / MILLION))
        return self._anchors[-1]

    def _stop_waste(self) -> bool:
        """Limit the stores that waste energy to charge more. Return whether any does."""
        most_mw: dict[int, float] = {}
        for region, placed in zip(self._regions, self.placed, strict=True):
            for store, one in zip(region.assets.stores, placed[len(region.assets.units) :], strict=False):
                for number, limits in self._waste(store, one, region.assets.duration_s):
                    most_mw |= limits
                    self._limited.setdefault(id(one), set()).add(number)
        if most_mw:
            self.program.bound(np.array([*most_mw]), np.zeros(len(most_mw)), np.array([*most_mw.values()]))
        return bool(most_mw)

    def _waste(self, store: Store, placed: _Placed, duration_s: int) -> Iterator[tuple[int, dict[int, float]]]:
        """Yield new upper bounds where a store charges and discharges at once, or else has spilled for room."""
        columns = [[column for column, _ in placed.expression(own)] for own, _, _ in placed.block.flows]
        both = [number for number, own in enumerate(columns) if self._values[own].min() > _NOTHING_MW]
        if both and (min(store.charge_ppm, store.discharge_ppm) < MILLION or not store.is_plain):
            for number in both:
                # The plan's direction stays open, because a ramp or a minimum may need it.
                planned_w = placed.block.value(placed.block.flows[number][0])
                closed = columns[number][planned_w > 0] if planned_w else min(columns[number], key=self._values.item)
                yield number, {closed: 0.0}
            return
        flows = self._flows(placed)
        for number, power_w in enumerate(
            store_plan(store, flows.discharged, duration_s, None, flows.unused(store, duration_s))
        ):
            if 0 >= power_w > flows.discharged[number] * MILLION + TOLERANCE_W // 2:
                discharge, charge = columns[number]
                yield number, {charge: -power_w / MILLION} | ({discharge: 0.0} if power_w else {})

    def _flows(self, placed: _Placed) -> StoreFlows:
        by_kind = zip(*placed.block.flows, strict=True)
        return StoreFlows._make([self._megawatts(placed, terms) for terms in in_day] for in_day in by_kind)

    def cleared(self, empty: Cleared, shared: _Shared) -> Cleared:
        return replace(
            empty,
            row_prices=tuple(self._duals[row] for row in shared.rows),
            link_w=tuple(round(self._values.item(column) * MILLION) for column in shared.links),
            reserve_prices=tuple(max(self._duals[row], 0) for row in shared.reserves),
        )

    def positions(self, region: Region, placed: Sequence[_Placed]) -> tuple[Position, ...]:
        models = (*region.assets.units, *region.assets.stores, *region.book.bids)
        excess_w = [0.0] * region.assets.count
        found = []
        for place, (model, one) in enumerate(zip(models, placed, strict=True)):
            choices = one.block.choices
            power_w = tuple(own.fixed_w + self._watts(one, own.power) for own in choices)
            up_w = tuple(max(self._watts(one, own.up), 0) for own in choices)
            unused = ALL_USED
            if isinstance(model, Unit):
                kept = unit_plan(model, region.plan.units[place].on, [own / MILLION for own in power_w])
                power_w, up_w = kept.power_w, tuple(map(min, up_w, kept.reserve_w))
            elif isinstance(model, Store):
                power_w, unused = self._flows(one).rounded(model, region.assets.duration_s, excess_w)
            duals = (
                (row, dual)
                for row, (at, constraint) in enumerate(zip(one.rows, one.block.constraints, strict=True))
                if (dual := self._duals[at]) < 0 or (dual and constraint.low is not None)
            )
            down_w = tuple(max(self._watts(one, own.down), 0) for own in choices)
            position, limited = one.block.position, tuple(sorted(self._limited.get(id(one), ())))
            found.append(Position(position.name, position.site, power_w, up_w, down_w, tuple(duals), limited, unused))
        return tuple(found)

    def _watts(self, placed: _Placed, terms: Sum) -> int:
        return round(self._megawatts(placed, terms) * MILLION)

    def _megawatts(self, placed: _Placed, terms: Sum) -> float:
        return float(sum(self._values.item(column) * factor for column, factor in placed.expression(terms)))
