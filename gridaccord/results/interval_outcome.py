"""The outcome of an interval on the whole grid: prices, flows and shadow prices, from schedules and agreements.

Flows come from a DC power flow of all schedules on the whole grid, without the tie-lines that are out of service.
Prices follow from the energy price and the shadow prices of active limits:
`LMP = energy + sum of shadow price * sensitivity`.
If a region cleared its own market, this module repeats that clearing to get the region's prices.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.interval.chain import hub_books
from coordinator.interval.chain.hub_genesis import read_penalties
from coordinator.interval.chain.region import NAME as REGION
from coordinator.interval.chain.region.feeder_books import PARENT
from coordinator.interval.statements.grids import AS_AT_GENESIS, GridSummary
from coordinator.interval.statements.responders import responders_of
from coordinator.interval.statements.schedules import Curve, Schedule
from coordinator.interval.statements.suspension import Suspension
from coordinator.interval.statements.topics import Interval
from coordinator.interval.statements.voltages import FeederVoltages
from coordinator.interval.validator.changed_public import changed_public, is_same_model
from coordinator.interval.validator.dispatch import offered
from coordinator.interval.validator.suspended_market import bus_prices, suspended_dispatch
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.rows.own_losses import first_losses, joined_losses
from coordinator.market.coupling.session import other_limits, outage_limits
from coordinator.market.coupling.wire import integers
from coordinator.market.direct.alone import ClearedAlone, clear_alone
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.limits import FlowSums, Limits
from coordinator.market.losses import LineEnds, Losses
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.sites import injection_at_buses
from coordinator.market.voltages import FeederRows, Voltages
from gridaccord.audit.errors import RunError
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.region_history import RegionHistory, ScheduleSet
from gridaccord.results.run_grid import RunLedgers
from gridaccord.results.tables import Row as TableRow
from gridaccord.results.whole_grid import TIE, WholeGrid, as_published, join_changed
from topology.ac.feeder_proof import Witness
from topology.ac.feeder_rows import Row
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork, PowerTransferFactors
from topology.feeder_model import Settings
from topology.grid import offering_site
from topology.kron import KronReduction
from topology.pickup import NO_SHARES, LossesAtHeads, Responder, Shares
from topology.regions import RegionGrid
from topology.units import UNLIMITED_W, W_PER_MW

RULES = MarketRules()
_BINDING_EUR_PER_MWH = 1e-6
_FIXED = float(MICRO << PRICE_BITS)


@dataclass(frozen=True, slots=True)
class IntervalOutcome:
    """An interval's outcome, with a value for each bus or branch of the whole grid. Prices are per MWh, power in W.

    `derived_price` is the LMP as computed from the energy price and the shadow prices. At buses with a resource,
    `price` is copied from the schedule. At all other buses, `price` equals `derived_price`. So it does in a suspended
    market, whose prices have no parts for congestion, losses or voltages.

    `energy` is the energy price: the LMP at the first bus of each AC component. A region that cleared its own market
    has its own energy price.

    `shadow_price` is the saving per hour if a branch's limit were 1 MW higher; it is never negative.
    """

    interval: Interval
    price: FloatArray
    derived_price: FloatArray
    energy: FloatArray
    injection_w: IntArray
    flow_w: FloatArray
    shadow_price: FloatArray
    alone: Mapping[int, IntArray]
    """The regions that cleared their own markets, by number. Each value is the export in W at each boundary bus,
    with the losses that the region buys there."""
    outages: OutageLimits = NO_OUTAGE_LIMITS
    """The limits after outages that the markets enforced."""
    losses: Losses | None = None
    """The losses of the coupled regions, as their schedules state them. `injection_w` does not include losses."""
    losses_alone: Mapping[int, Losses] = field(default_factory=dict)
    """The losses of the other regions, each on its own network."""
    loss_price: FloatArray | None = None
    """The part of each price that pays for marginal losses."""
    sum_price: Mapping[int | None, FloatArray] = field(default_factory=dict)
    """The signed shadow prices of the public sums of flows: of each region alone, and under None of the coupling."""
    voltage_price: FloatArray | None = None
    """The part of each price that the limits of voltages cause."""
    link_w: IntArray | None = None
    shares: Shares = NO_SHARES
    """The units of the coupled regions that pick up lost power."""
    lost_w: LossesAtHeads = field(default_factory=dict)
    """The losses that the feeders of these regions have stated."""


@dataclass(frozen=True, slots=True)
class Switched:
    """The network with some tie-lines out of service. `closed` has the indices of the branches that remain."""

    network: DcNetwork
    closed: IntArray
    transfer: PowerTransferFactors


def rules_of(run: RunLedgers) -> MarketRules:
    """Return the rules with the penalties in the hub's genesis."""
    modules: Any = {} if run.hub.is_format_2 else run.hub.genesis.content["modules"]
    # The genesis of a feeder has a copy of them.
    section = modules.get(hub_books.NAME, {}) if run.hubs else modules[REGION][PARENT]
    return read_penalties(section).applied_to(RULES)


def flow_columns(flow_w: float, flow_min_w: int, flow_max_w: int, shadow_price: float) -> TableRow:
    """Return a branch's flow and its limit in MW, whether the limit is binding, and its shadow price."""
    limit_w = int(flow_max_w if flow_w >= 0 else -flow_min_w)
    limit_mw = None if abs(limit_w) >= UNLIMITED_W else limit_w / W_PER_MW
    return (float(flow_w) / W_PER_MW, limit_mw, bool(shadow_price >= _BINDING_EUR_PER_MWH), float(shadow_price))


def losses_as_stated(first: Losses, found: ScheduleSet, region: str) -> Losses:
    """Return a region's losses with the numbers of its schedule. Raises RunError if these do not fit its grid."""
    stated = found.schedule.losses
    if stated is None or (len(stated.around_w), len(stated.loss_w)) != (len(first.around_w), len(first.loss_w)):
        raise RunError(
            f"region {region}: the losses in block {found.height} do not fit its grid; restore its grid file"
        )
    names = ("around_w", "near_w", "limit_w", "passes", "loss_w", "shadow_price")
    return replace(first, **{name: integers(getattr(stated, name)) for name in names})  # type: ignore[arg-type]


def border_losses_w(grid: RegionGrid, found: ScheduleSet) -> IntArray:
    """Return the losses that a suspended region buys at each boundary bus, besides those of its own market."""
    stated_w = () if found.suspension is None else found.suspension.border_losses_w
    return integers(stated_w if len(stated_w) == len(grid.boundary) else [0] * len(grid.boundary))


def stated_voltages(network: DcNetwork, schedules: Iterable[Schedule]) -> Voltages | None:
    """Return the feeders of a network that these schedules state, if any. Raises RunError.

    Schedules have no witness for their slopes. It is zero here, until `Voltages.with_found_slopes` computes it.
    """
    stated = {one.bus: one for schedule in schedules if schedule.voltages for one in schedule.voltages.feeders}
    feeders = [one for one in network.feeders if one.bus_ids[1] in stated]
    if not feeders:
        return None
    placed = Voltages.none_yet(feeders, network).feeders
    rows = [row for one in feeders for row in stated[one.bus_ids[1]].rows]
    outcome = integers(row.shadow_price for row in rows), integers(row.violation_w for row in rows)
    return Voltages(tuple(_with_stated(one, stated[one.feeder.bus_ids[1]]) for one in placed), *outcome)


def _with_stated(own: FeederRows, stated: FeederVoltages) -> FeederRows:
    rows = tuple(Row(one.bound, one.scale, integers(one.slopes), one.limit_w) for one in stated.rows)
    voltage_pu = np.array([stated.real_pu, stated.imaginary_pu], dtype=np.int64)
    slopes = np.zeros((2, len(rows), len(stated.real_pu)), dtype=np.int64)
    found = own._replace(rows=rows, passes=stated.passes, witness=Witness(voltage_pu, slopes, slopes[:, :, 0]))
    found = found._replace(settings=Settings(stated.notches, stated.reactive_var), holds_losses=stated.holds_losses)
    if not found.is_well_formed():
        raise RunError(f"{own.feeder.name}: the voltages in a schedule do not fit it; restore its region's grid file")
    return found


def suspended_outcome(
    grid: RegionGrid, region: RegionHistory, interval: Interval, terms: Suspension, rules: MarketRules = RULES
) -> tuple[ClearedAlone | None, FloatArray]:
    """Return a suspended market's clearing, if it has one, and each bus's price per MWh before any compensation."""
    if not terms.prices_micro_per_mwh.keys() >= {*grid.network.carriers}:
        place = f"region {region.name}: the suspension prices in block {region.schedules[interval].height}"
        raise RunError(f"{place} do not fit its grid; restore its grid file")
    price = bus_prices(grid.network, terms)
    # Without offers there are no exports, and a grid that stands in for an unpublished one may have other buses.
    if len(terms.exports) != len(grid.boundary):
        return None, price / _FIXED
    grid = region.as_cleared(grid, interval)
    dispatch = suspended_dispatch(grid, rules, region.sorted_offers(interval), region.resources, terms)
    return dispatch.cleared, np.where(dispatch.is_suspended, price, dispatch.cleared.clearing.price) / _FIXED


class GridStudy:
    """Computes outcomes on one grid. The network is factorized once for each combination of tie-line outages."""

    def __init__(self, grid: WholeGrid, rules: MarketRules = RULES) -> None:
        self.grid = grid
        self.rules = rules
        self._switched: dict[tuple[str, ...], Switched] = {}
        self._site = {site: place for place, site in enumerate(grid.network.site_ids)}
        self._branch = {branch: place for place, branch in enumerate(grid.network.branch_ids)}

    def injected_w(self, regions: Sequence[RegionHistory], schedules: Sequence[ScheduleSet]) -> IntArray:
        """Return the injection at each bus according to these schedules, without controllable links."""
        site_w = np.zeros(len(self._site), dtype=np.int64)
        for region, found in zip(regions, schedules, strict=True):
            for row in found.schedule.rows:
                site_w[self.site(region.resources[row.resource].bus)] += row.power_w
        return injection_at_buses(self.grid.network, site_w)

    def site(self, name: str) -> int:
        """Return the position of a bus or converter."""
        return self._site[name]

    def _without(self, ties: tuple[str, ...]) -> Switched:
        if ties not in self._switched:
            opened, network = self.grid.branches_of(ties), self.grid.network
            closed, network = np.delete(np.arange(network.branch_count), opened), network.without_branches(opened)
            self._switched[ties] = Switched(network, closed, PowerTransferFactors(network))
        return self._switched[ties]

    def outcome(self, ended: EndedInterval, regions: Sequence[RegionHistory]) -> IntervalOutcome | None:
        """Return the outcome of an interval, or None while a region has no schedule for it."""
        interval = ended.interval
        schedules = [region.schedules.get(interval) for region in regions]
        if not all(schedules):
            return None
        known = [schedule for schedule in schedules if schedule is not None]
        network, switched = self.grid.network, self._without(ended.ties_out)
        shadow, price, energy = np.zeros(network.branch_count), np.zeros(network.bus_count), np.zeros(network.bus_count)
        public = None if ended.agreement is None else ended.agreement.outcome
        (losses, losses_alone), outages = self._stated_losses(known, ended.ties_out), NO_OUTAGE_LIMITS
        if losses is not None and network.feeders:
            buying = {number: known[number] for number, region in enumerate(regions) if region.buys_ac_losses(interval)}
            losses, losses_alone = self._with_ac_losses(losses, losses_alone, buying, switched)
        sum_price: dict[int | None, FloatArray] = {}
        loss_w, loss_price = self._losses_at_buses(losses, losses_alone, switched)
        for own, found in zip(self.grid.regions, known, strict=True):
            loss_w[own.buses[own.boundary]] += border_losses_w(own, found)
        link_w = np.zeros(len(network.link_ids), dtype=np.int64) if public is None else public.link_w
        injection = self._injection_w(regions, known, link_w)
        flow_w, curves = self._flow_w(injection - loss_w, switched), ended.agreement.curves if ended.agreement else ()
        together = (region for region, found in zip(regions, known, strict=True) if not found.is_alone)
        lost_w = {head: own_w for region in together for head, own_w in region.losses_at_heads(interval).items()}
        flow_w += network.with_stated_losses(lost_w).shift_flow_w - network.shift_flow_w
        coupled = (found.schedule for found in known if not found.is_alone)
        voltages, voltage_price = stated_voltages(switched.network, coupled), np.zeros(network.bus_count)
        if public is not None:
            shadow, outages = self._agreed_shadow_prices(public), outage_limits(network, public)
            added = outages.line_price(len(shadow)) + (0 if losses is None else losses.line_price(len(shadow)))
            added += sum(one.line_price(len(shadow)) for one in other_limits(network, public))
            if voltages is not None:
                added[switched.closed] += voltages.line_price(len(switched.closed))
                voltage_price = voltages.price_component(switched.network, switched.transfer) / _FIXED
            sum_price[None] = public.sum_price / _FIXED
            at_boundary = self._with_own_tie_prices(public.boundary_price, {k: known[k] for k in curves}, losses)
            price = self._agreed_prices(at_boundary, shadow + added / _FIXED, switched)
            for number in curves:
                self._put_feeder(number, regions[number], known[number], flow_w, (price, shadow))
            energy = price[switched.network.references][switched.network.components]
        held = {} if ended.agreement is None else ended.agreement.held_w
        held = {**ended.last_agreed_w, **{number: held_w for number, held_w in held.items() if held_w.any()}}
        alone = {
            number: self._delivered_w(number, regions[number], schedule, loss_w, held.get(number))
            for number, schedule in enumerate(known)
            if schedule.is_alone
        }
        suspension_price = np.full(network.bus_count, np.nan)
        for number, delivered in alone.items():
            grid = self.grid.regions[number]
            if (terms := known[number].suspension) is not None:
                cleared, suspension_price[grid.buses] = suspended_outcome(
                    grid, regions[number], interval, terms, self.rules
                )
            else:
                cleared = self.cleared_alone(number, regions[number], interval, delivered)
            if cleared is None:
                continue
            self._put_alone(number, cleared, (price, energy, shadow))
            own, part = self.grid.regions[number], cleared.clearing.voltages
            in_own = 0 if part is None else part.price_component(own.network, PowerTransferFactors(own.network))
            voltage_price[own.buses] = in_own / _FIXED
            for sums in (one for one in cleared.clearing.others if isinstance(one, FlowSums)):
                sum_price[number] = sums.shadow_price / _FIXED
            outages += cleared.clearing.outages.renumbered(self.grid.regions[number].branches)
        derived = price.copy()
        self._put_scheduled(regions, known, price)
        if losses is not None:
            # Schedules round their marginal losses to whole watts. The rest of the exact price is no congestion.
            loss_price += price - derived
        is_suspended = ~np.isnan(suspension_price)
        for whole in (price, derived, energy):
            whole[is_suspended] = suspension_price[is_suspended]
        for component in (loss_price, voltage_price):
            component[is_suspended] = 0
        return IntervalOutcome(
            interval=interval,
            price=price,
            derived_price=derived,
            energy=energy,
            injection_w=injection,
            link_w=link_w,
            flow_w=flow_w,
            shadow_price=np.abs(shadow),
            alone=alone,
            outages=outages,
            losses=losses,
            losses_alone=losses_alone,
            loss_price=loss_price,
            sum_price=sum_price,
            voltage_price=voltage_price,
            shares=NO_SHARES if public is None else self._shares(ended, regions, public.room_weight),
            lost_w=lost_w,
        )

    def _shares(self, ended: EndedInterval, regions: Sequence[RegionHistory], room_weight: int) -> Shares:
        """Return the responders that follow from the regions' chains. The checks compare them with the coupling."""
        responders: list[Responder] = []
        for number, (own, region) in enumerate(zip(self.grid.regions, regions, strict=True)):
            if own.network.terminals and number not in ended.excluded:
                planned = region.planned_shares.get(ended.interval, ())
                responders += responders_of(own.network.terminals, region.offers.get(ended.interval, {}), planned)
        return Shares(tuple(responders), room_weight)

    def _stated_losses(
        self, schedules: Sequence[ScheduleSet], ties_out: tuple[str, ...]
    ) -> tuple[Losses | None, dict[int, Losses]]:
        """Return the losses of the coupled regions on the whole grid, and those of each other region."""
        grid = self.grid
        if grid.network.resistance is None:
            return None, {}
        ties, coupled, alone = grid.interconnection.without_ties(ties_out), list[Losses | None](), {}
        for region, found in zip(grid.regions, schedules, strict=True):
            coupled.append(None if found.is_alone else losses_as_stated(first_losses(region, ties), found, region.name))
            # A grid that stands in for an unpublished change lacks the region's real lines.
            has_lines = region.network.resistance is not None and bool(region.network.resistance.any())
            has_lines |= bool(region.network.feeders and region.network.branch_count)
            if found.is_alone and found.has_dispatch and has_lines:
                first = Losses.none_yet(LineEnds.of(region.network), region.network.components)
                alone[region.index] = losses_as_stated(first, found, region.name)
        closed = grid.tie_branches[~np.isin(grid.tie_branches, grid.branches_of(ties_out))]
        return joined_losses(grid.network, grid.regions, closed, coupled), alone

    def _with_ac_losses(
        self, coupled: Losses, alone: dict[int, Losses], buying: Mapping[int, ScheduleSet], switched: Switched
    ) -> tuple[Losses, dict[int, Losses]]:
        """Return the `_stated_losses`, beside the voltages of the regions that are `buying` their AC losses."""
        schedules = (signed.schedule for signed in buying.values() if not signed.is_alone)
        if voltages := stated_voltages(switched.network, schedules):
            coupled = coupled.beside([voltages.renumbered(switched.closed)])
        return coupled, alone | {
            number: alone[number].beside([stated_voltages(self.grid.regions[number].network, [signed.schedule])])
            for number, signed in buying.items()
            if number in alone
        }

    def _losses_at_buses(
        self, coupled: Losses | None, alone: Mapping[int, Losses], switched: Switched
    ) -> tuple[IntArray, FloatArray]:
        """Return the losses that each bus withdraws, and the part of its price that pays for losses."""
        if coupled is None:
            return np.zeros(switched.network.bus_count, dtype=np.int64), np.zeros(switched.network.bus_count)
        loss_w = coupled.bus_w.copy()
        price = coupled.on_lines(switched.closed).price_component(switched.network, switched.transfer)
        for number, losses in alone.items():
            own = self.grid.regions[number]
            loss_w[own.buses] = losses.bus_w
            price[own.buses] = losses.price_component(own.network, PowerTransferFactors(own.network))
        return loss_w, price / _FIXED

    def _agreed_shadow_prices(self, public: PublicOutcome) -> FloatArray:
        shadow = np.zeros(self.grid.network.branch_count)
        for gate, value in zip(public.flowgates, public.shadow_price.tolist(), strict=True):
            if gate.is_line:
                shadow[self._branch[gate.branch]] = per_mwh(value)
        return shadow

    def _agreed_prices(self, at_boundary: IntArray, shadow: FloatArray, switched: Switched) -> FloatArray:
        """Return the price at each bus, from the shadow prices and the agreed prices at boundary buses."""
        network, boundary = switched.network, self.grid.boundary_bus
        congestion = switched.transfer.congestion_prices(shadow[switched.closed])
        level = np.zeros(int(network.components.max()) + 1)
        agreed = at_boundary / _FIXED
        level[network.components[boundary]] = agreed - congestion[boundary]
        return np.asarray(congestion + level[network.components])

    def _with_own_tie_prices(
        self, agreed: IntArray, curves: Mapping[int, ScheduleSet], losses: Losses | None
    ) -> IntArray:
        """Return the LMPs at the boundary buses. That of a curve lacks its own rows' prices on tie-lines."""
        grid, ties, price = self.grid, self.grid.interconnection, agreed.copy()
        for number, found in curves.items():
            rows: list[Limits | None] = [stated_voltages(grid.network, [found.schedule])]
            if losses is not None:
                is_own = np.isin(np.arange(len(losses)), losses.zone[grid.regions[number].buses])
                rows.append(losses.solved(losses.shadow_price * is_own, losses.violation_w))
            if not any(rows):
                continue
            own = np.sum([one.line_price(grid.network.branch_count) for one in rows if one], axis=0)
            bus = ties.offsets[number]
            sign = 1.0 * (ties.tie_from == bus) - (ties.tie_to == bus)
            price[bus] += round(
                np.average(sign * own[grid.tie_branches], weights=ties.tie_susceptance_w_per_rad * sign**2)
            )
        return price

    def _put_feeder(
        self,
        number: int,
        region: RegionHistory,
        found: ScheduleSet,
        flow_w: FloatArray,
        arrays: tuple[FloatArray, FloatArray],
    ) -> None:
        """Add the shadow prices of the lines of a region that sent a curve, and their part in its prices.

        No chain has them. They are those that best explain the schedule's prices, among the ones that the flows allow.
        """
        (price, shadow), own = arrays, self.grid.regions[number]
        network, own_w = own.network, flow_w[own.branches]
        beyond_w = np.maximum(own_w - network.flow_max_w, network.flow_min_w - own_w)
        if not (full := np.flatnonzero(beyond_w >= -RULES.tolerance_w)).size:
            return
        from scipy.optimize import nnls  # Importing this only when needed saves half a second at startup.

        # A limit near zero can bind in either direction.
        at_lower = full[own_w[full] <= network.flow_min_w[full] + RULES.tolerance_w]
        at_upper = full[own_w[full] >= network.flow_max_w[full] - RULES.tolerance_w]
        lines, sign = np.append(at_lower, at_upper), np.repeat([1, -1], [len(at_lower), len(at_upper)])
        factors, rows = sign[:, None] * KronReduction(own).private_rows(lines), found.schedule.rows
        is_overloaded = beyond_w[lines] > RULES.tolerance_w
        size = is_overloaded * self.rules.line_violation_micro_per_mwh / MICRO
        buses = integers(network.bus_ids.index(region.resources[row.resource].bus) for row in rows)
        if rows and not is_overloaded.all():
            rest = [per_mwh(row.price) for row in rows] - (price[own.buses] + size @ factors)[buses]
            size[~is_overloaded] = nnls(factors[~is_overloaded][:, buses].T, rest)[0]
        np.add.at(shadow, own.branches[lines], sign * size)
        price[own.buses] += size @ factors

    def _delivered_w(
        self, number: int, region: RegionHistory, signed: ScheduleSet, loss_w: IntArray, held_w: IntArray | None
    ) -> IntArray:
        """Return the power that a region delivers to the others at its boundary buses.

        This region cleared its own market. A suspended market states this power. Otherwise return `held_w`, the last
        agreed exchange, if the region's schedule matches it, and else zeros.
        """
        own = self.grid.regions[number]
        if signed.suspension is not None and len(signed.suspension.exports) == len(own.boundary):
            return integers(export.scheduled_w for export in signed.suspension.exports) + border_losses_w(own, signed)
        nothing = np.zeros(len(own.boundary), dtype=np.int64)
        left_w = (self.injected_w([region], [signed]) - loss_w)[own.buses]
        if held_w is None or len(held_w) != len(nothing):
            return nothing
        left_w[own.boundary] -= held_w
        return held_w if np.abs(np.bincount(own.network.components, left_w)).max() <= RULES.tolerance_w else nothing

    def _put_alone(self, number: int, cleared: ClearedAlone, arrays: tuple[FloatArray, FloatArray, FloatArray]) -> None:
        price, energy, shadow = arrays
        own, clearing = self.grid.regions[number], cleared.clearing
        local = clearing.price / _FIXED
        price[own.buses], energy[own.buses] = local, local[own.network.references][own.network.components]
        shadow[own.branches] = clearing.shadow_price / _FIXED

    def cleared_alone(
        self, number: int, region: RegionHistory, interval: Interval, delivered_w: IntArray
    ) -> ClearedAlone:
        """Clear a region's own market again, from the offers on its chain and the power that it delivers."""
        own = self.grid.regions[number]
        table = offered(region.sorted_offers(interval), region.resources, own.network, self.rules).table
        rules = replace(self.rules, ignores_rounding=False)  # Later chains suspend the market instead.
        return clear_alone(region.as_cleared(own, interval), table.steps, rules, delivered_w)

    def _put_scheduled(
        self, regions: Sequence[RegionHistory], schedules: Sequence[ScheduleSet], price: FloatArray
    ) -> None:
        """Use the exact prices of the schedules at all buses that have a resource."""
        for region, found in zip(regions, schedules, strict=True):
            for row in found.schedule.rows:
                site = self.site(region.resources[row.resource].bus)
                if site < len(price):
                    price[site] = per_mwh(row.price)

    def _injection_w(
        self, regions: Sequence[RegionHistory], schedules: Sequence[ScheduleSet], link_w: IntArray
    ) -> IntArray:
        network, injection = self.grid.network, self.injected_w(regions, schedules)
        np.subtract.at(injection, network.link_from, link_w)
        np.add.at(injection, network.link_to, link_w)
        return injection

    def _flow_w(self, injection_w: IntArray, switched: Switched) -> FloatArray:
        """Return the flow on every branch, positive if it leaves the from-bus. Branches out of service carry 0."""
        network, flow = switched.network, np.zeros(self.grid.network.branch_count)
        angle = switched.transfer.angles_rad(injection_w.astype(np.float64))
        flow[switched.closed] = network.flow_w(angle)
        return flow

    def is_tie(self, branch: int) -> bool:
        """Return whether a branch connects two regions."""
        return int(self.grid.region_of_branch[branch]) == TIE


@dataclass(frozen=True, slots=True)
class ChangedStudy:
    """The grid of one interval in a run whose grids change.

    `coupled` is the grid with which the hub computed. It differs from `real` if a region's change did not reach the
    hub. In `regions`, a resource whose bus does not exist yet offers nothing at the first bus, as for the validators.
    """

    real: GridStudy
    coupled: GridStudy
    regions: tuple[RegionHistory, ...]

    @staticmethod
    def of(run: RunLedgers, first: WholeGrid, ended: EndedInterval, regions: Sequence[RegionHistory]) -> ChangedStudy:
        """Return the grid of an interval. `first` is the grid of genesis. Raises RunError."""
        versions = [run.version(number, ended.interval) for number in range(len(regions))]
        grids, known = [version.known.grid for version in versions], changed_public(run.public, ended.summaries)
        stated = {number: summary for number, summary in ended.summaries if number not in known.unusable}
        seen = list(grids)
        for number, version in enumerate(versions):
            own = GridSummary.decode(version.summary).equivalent
            if not is_same_model(own or run.public.equivalents[number], known.network.equivalents[number]):
                seen[number] = as_published(grids[number], known.network)
                stated[number] = replace(GridSummary.decode(stated.get(number, AS_AT_GENESIS)), equivalent=own).encode()
        coupled = real = GridStudy(join_changed(first, known.network.interconnection, seen), rules_of(run))
        if any(one is not other for one, other in zip(seen, grids, strict=True)):
            public = changed_public(run.public, tuple(sorted(stated.items()))).network
            real = GridStudy(join_changed(first, public.interconnection, grids), rules_of(run))
        moved = (connected(one, grid.network, ended.interval) for one, grid in zip(regions, grids, strict=True))
        return ChangedStudy(real, coupled, tuple(moved))

    def outcome(self, ended: EndedInterval) -> IntervalOutcome | None:
        """Return the outcome on the real grid, or None while a region has no schedule."""
        agreed, agreement, real = self.coupled.outcome(ended, self.regions), ended.agreement, self.real.grid
        if self.real is self.coupled or agreed is None:
            return agreed
        if agreement is not None:
            no_prices = replace(agreement.outcome, boundary_price=np.zeros_like(real.boundary_bus))
            sizes = {number: len(real.regions[number].boundary) for number in agreement.held_w}
            held_w = {k: np.pad(agreement.held_w[k], (0, size))[:size] for k, size in sizes.items()}
            ended = replace(ended, agreement=replace(agreement, outcome=no_prices, held_w=held_w))
        found = self.real.outcome(ended, self.regions)
        assert found is not None, "both grids have the same schedules"
        for own, seen in zip(real.regions, self.coupled.grid.regions, strict=True):
            for name in (
                () if own.index in found.alone else ("price", "derived_price", "energy", "loss_price", "voltage_price")
            ):
                getattr(found, name)[own.buses] = getattr(agreed, name)[seen.buses[: len(own.buses)]]
        return found


def connected(region: RegionHistory, network: DcNetwork, interval: Interval) -> RegionHistory:
    """Return a history with each resource at its site. One without a bus offers nothing at the first bus."""
    sites = {*network.site_ids}
    placed = ((name, one, offering_site(name, one.bus, sites)) for name, one in region.resources.items())
    if loads := {name: replace(one, bus=site) for name, one, site in placed if site != one.bus}:
        region = replace(region, resources={**region.resources, **loads})
    moved = {
        name: replace(one, bus=network.bus_ids[0]) for name, one in region.resources.items() if one.bus not in sites
    }
    if not moved:
        return region
    offers = {name: Curve(0, ()) if name in moved else one for name, one in region.offers.get(interval, {}).items()}
    return replace(region, resources={**region.resources, **moved}, offers=region.offers | {interval: offers})
