"""The money of planned days in a simulation: positions, reserves, the costs of starts, and uplift."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from copy import copy, deepcopy
from dataclasses import replace
from functools import cache, partial
from types import MappingProxyType
from typing import NamedTuple

import numpy as np

from coordinator.extensions.day_ahead.books import Deliveries, Delivery, Instruction, SidePayment
from coordinator.extensions.day_ahead.reserve_charges import ReserveCharges
from coordinator.extensions.day_ahead.uplift import (
    carrier_prices,
    day_lines,
    product_values,
    uplift_parts,
    with_transfers,
)
from coordinator.interval.statements.pools import Pool
from coordinator.interval.statements.positions import Sales
from coordinator.interval.statements.sites import Site, sites_of_network
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.limits import LimitResult
from coordinator.scheduling.model import MILLION, SECONDS_PER_HOUR, Output, Unit, UnitPlan
from coordinator.scheduling.pricing.availability import missing_reserve_w
from coordinator.scheduling.pricing.result import Position
from coordinator.scheduling.pricing.settlement import Payment, net_refunds_micro, payments, reserve_refunds_micro
from coordinator.scheduling.pricing.sharing import SoldLosses
from coordinator.scheduling.pricing.sold_power import SoldPower
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.schedules.planning import Account, PlannedDay, plans_for_chains
from gridaccord.planning.schedules.tie_losses import sold_losses_by_owner
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation import codes
from gridaccord.simulation.feeder_shares import FeederShares
from gridaccord.simulation.shared_costs import transfers_within_grids
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY
from topology.units import RATIO_BITS, W_PER_MW

Operated = Sequence[tuple[str, Unit, UnitPlan]]
"""Each planned unit of a day: its region, its true model in real time, and when and at what power it ran."""
NOTABLE_UPLIFT_MICRO = 10_000
"""Rounding can leave so much uplift beyond the plan."""
_Transfers = Mapping[tuple[str, str], int]
_ELECTRIC = Site()
_AMOUNTS = Payment._fields.index("missing_reserve_w")
"""A `Payment` begins with so many amounts of money."""


class Sold(NamedTuple):
    """An interval in both stages. `prices` is by bus, and the other arrays by resource.

    Money is that of the interval. The costs of starts and stops, and side payments, count when a day ends.
    """

    prices: FloatArray
    position_mw: FloatArray
    up_mw: FloatArray
    down_mw: FloatArray
    reserve_prices: Mapping[str, float]
    day_ahead_payment: FloatArray
    reserve_payment: FloatArray
    real_time_payment: FloatArray
    side_payment: FloatArray
    switching_cost: FloatArray
    sales: Sales | None = None
    flow_w: FloatArray | None = None
    """The sold flow on each branch, if the room of a responder has a price in real time."""
    room: Sequence[LimitResult] = ()
    """The limits on that room, with the factors of the day-ahead shares."""

    @property
    def payment(self) -> FloatArray:
        return self.day_ahead_payment + self.reserve_payment + self.real_time_payment + self.side_payment


class RealDay(NamedTuple):
    """A day that has passed: its plan, and each planned unit with its region and its course in real time."""

    planned: PlannedDay
    intervals: Sequence[MarketInterval]
    units: Operated
    accounts: Sequence[Account]
    instructions: Sequence[Instruction] = ()


class Trader(NamedTuple):
    """A resource that has both bought and sold in a day: its share of the uplift, and its sales less its purchases."""

    share: float
    gain: float


class Uplift(NamedTuple):
    """What the consumers of a carrier in a region have paid in a day: for the uplift of `units`, and for energy."""

    region: str
    amount: float
    energy_bill: float
    units: Sequence[str]
    traders: Mapping[str, Trader]

    @staticmethod
    def of(
        region: str,
        carrier: str,
        lines: Sequence[SidePayment],
        scale: float,
        energy_bill: float,
        trades: Mapping[str, tuple[int, float]],
    ) -> Uplift:
        """Return the sum of a day's side payments for one carrier. `scale` is the money in a micro-unit.

        `trades` has the withdrawn Wh and the gain of each payer that has also sold energy. Only ledgers from before
        protocol version 6 need these, because their stores have paid uplift.
        """
        credits = [line for line in lines if line.resource and line.by_carrier().get(carrier)]
        units = [line.resource for line in sorted(credits, key=lambda line: -line.amount)] or ["other regions' units"]
        amount = -sum(line.amount for line in lines if not line.resource and line.carrier == carrier) * scale
        per_wh = amount / max(1, sum(line.withdrawn_wh for line in lines if line.carrier == carrier))
        traders = {name: Trader(per_wh * withdrawn_wh, gain) for name, (withdrawn_wh, gain) in trades.items()}
        return Uplift(region, amount, energy_bill, units, traders)


class Due(NamedTuple):
    """What an interval adds to the bill for its energy, by resource. Only a day with prices has `sold`.

    `missing_reserve_w` has what holders could not deliver, and `uplift` what consumers pay as their day ends.
    `redispatch_payment` is for the starts and stops that differ from those of a zonal market.
    `pooled_reserve` and `pooled_uplift` are by region: what each receives from the others for its consumers. For a
    bidding feeder, the first also has the money of its position. `room_payment` is part of `sold.reserve_payment`.
    """

    switching_cost: FloatArray
    side_payment: FloatArray
    sold: Sold | None = None
    missing_reserve_w: Mapping[str, int] = MappingProxyType({})
    uplift: Sequence[Uplift] = ()
    redispatch_payment: FloatArray | float = 0.0
    pooled_reserve: FloatArray | float = 0.0
    pooled_uplift: FloatArray | float = 0.0
    sold_losses: Mapping[str, SoldLosses] = MappingProxyType({})
    room_payment: FloatArray | float = 0.0


class _Billed(NamedTuple):
    timed: MarketInterval
    power_w: IntArray
    deliveries: Mapping[str, Delivery]
    for_energy: FloatArray
    offers: Mapping[str, Output]


class DayAccounts:
    """Settles each interval of planned days, and each day whose intervals have all been cleared.

    `passed` has those days, and `totals` the sums of the day-ahead market.
    """

    def __init__(
        self, days: Sequence[PlannedDay], names: Sequence[str], sites: Sequence[str], market: ScenarioMarket
    ) -> None:
        """`days` may still grow. `names` and `sites` are those of all resources."""
        self._days = days
        self._is_demand = [market.identities[name].is_demand for name in names]
        self.shares = FeederShares(market, names, sites) if market.bidding_feeders else None
        """With bidding feeders, `close` takes arrays that have an entry for each of these parties."""
        if self.shares:
            names = self.shares.names
            sites = self.shares.sites
            self._is_demand = self.shares.is_demand
        self._place = {name: place for place, name in enumerate(names)}
        self._regions = [market.region_of_site[site] for site in sites]
        self._region_names = list(market.regions)
        self._buses = tuple(market.case.grid.bus_position)
        self._billed: dict[int, _Billed] = {}
        self._network = market.network_of(market.case.grid)
        self._region_of_site = market.region_of_site
        self._feeders = market.bidding_feeders
        self._special_sites = sites_of_network(self._network)
        self._sites = [self._special_sites.get(site, _ELECTRIC) for site in sites]
        self._last_power_w: dict[int, FloatArray] = {}
        self._without_consumers: frozenset[str] = frozenset()
        self.passed: list[RealDay] = []
        self.totals = dict.fromkeys(("day_ahead_payments", "reserve_payments", "reserve_cost"), 0.0)

    def __deepcopy__(self, memo: dict[int, object]) -> DayAccounts:
        """Return a copy that shares all entries, because they never change."""
        twin = copy(self)
        vars(twin).update({name: copy(vars(self)[name]) for name in ("_billed", "passed", "totals")})
        twin._days = deepcopy(self._days, memo)
        return twin

    @property
    def warnings(self) -> list[Diagnostic]:
        """A warning if operators have paid uplift."""
        problem = "[region has|regions have] no consumers, so [its operator pays|their operators pay] the uplift"
        return (
            [codes.OPERATOR_PAYS_UPLIFT.counted(problem, sorted(self._without_consumers))]
            if self._without_consumers
            else []
        )

    def set_last_power(self, start_s: int, name: str, power_w: float) -> None:
        """Replace the power from which a unit has to ramp to its reserve in the interval that begins at `start_s`."""
        powers_w = self._last_power_w[start_s].copy()
        powers_w[self._place[name]] = power_w
        self._last_power_w = {start_s: powers_w}

    def close(
        self,
        timed: MarketInterval,
        power_w: FloatArray,
        price: FloatArray,
        paid_per_h: FloatArray,
        operated: Operated | None = None,
        instructions: Sequence[Instruction] = (),
        highest_w: FloatArray | None = None,
        offers: Mapping[str, Output] = MappingProxyType({}),
        zonal_day: PlannedDay | None = None,
        lowest_w: IntArray | None = None,
        declared_w: Mapping[str, int] = MappingProxyType({}),
        network: DcNetwork | None = None,
    ) -> Due:
        """Settle an interval. `price` is the LMP of each resource, in the unit of schedules.

        If units can leave their plan, give `operated` and `instructions` with the last interval of a day.
        Each resource offers from `lowest_w` to `highest_w`; without these, all reserve counts as deliverable.
        `declared_w` has the derates of units that hold reserve, and `network` the lines that are in service.
        Uplift covers no more than these final `offers`. `zonal_day` is the plan of the market before redispatch.
        """
        due = Due(np.zeros(len(self._place)), np.zeros(len(self._place)))
        if not self._days:
            return due
        day = next(day for day in reversed(self._days) if day.intervals[0].start_s <= timed.start_s)
        paid, refunds_micro, pooled_micro = (
            self._positions_paid(day, timed, power_w, price, highest_w, lowest_w, declared_w, network or self._network)
            if day.priced
            else ({}, {}, {})
        )
        self._last_power_w = {timed.end_s: power_w}
        for_energy = paid_per_h * timed.hours
        if day.priced:
            sold = self._sold(day, timed, paid, refunds_micro, paid_per_h, due)
            room = np.array([paid[name].room if name in paid else 0 for name in self._place]) / MILLION
            room *= timed.hours * SECONDS_PER_HOUR / timed.duration_s
            sold = sold._replace(reserve_payment=sold.reserve_payment + room)
            due = due._replace(room_payment=room[self.shares.resources] if self.shares else room)
            for_energy = sold.day_ahead_payment + sold.real_time_payment
            missing_w = {name: payment.missing_reserve_w for name, payment in paid.items() if payment.missing_reserve_w}
            due = due._replace(sold=sold, missing_reserve_w=missing_w)
            pooled = self._by_region(pooled_micro) * timed.hours * SECONDS_PER_HOUR / timed.duration_s / MILLION
            due = due._replace(pooled_reserve=pooled, sold_losses=self._sold_losses(day, timed))
        # A pricing rule may pay more or less than the LMP, and may even pay a unit that produces nothing.
        extra_micro_per_h = paid_per_h * MILLION - power_w * price / (MILLION << PRICE_BITS)

        @cache
        def prices_in(region: str) -> dict[str, int]:
            places = (at for at in self._place.values() if self._regions[at] == region)
            return carrier_prices((self._sites[at], round(power_w[at]), round(price[at])) for at in places)

        deliveries = {}
        for region, unit, _ in day.units:
            place = self._place[unit.name]
            earned = round(extra_micro_per_h[place] * timed.duration_s / SECONDS_PER_HOUR)
            if payment := paid.get(unit.name):
                earned += payment.revenue - payment.reserve_cost
            delivery = Delivery.in_full(round(power_w[place]), round(price[place]), timed.duration_s, earned)
            if payment and payment.forgone_margin:
                delivery = replace(delivery, forgone_margin=payment.forgone_margin)
            if len((site := self._sites[place]).outputs) > 1:
                values = product_values(site, delivery.power_w, prices_in(region))
                delivery = replace(delivery, product_values=values)
            deliveries[unit.name] = delivery
        self._billed[timed.start_s] = _Billed(timed, np.rint(power_w).astype(np.int64), deliveries, for_energy, offers)
        billed: list[_Billed] = []
        if timed.end_s == day.intervals[-1].end_s:
            starts_s = range(day.intervals[0].start_s, timed.end_s, timed.duration_s)
            if all(start_s in self._billed for start_s in starts_s):
                billed = [self._billed.pop(start_s) for start_s in starts_s]
                if offers:
                    day = replace(day, final_outputs={name: [one.offers[name] for one in billed] for name in offers})
                if zonal_day:
                    billed[-1], paid_for_switching = self._with_switching_paid(billed[-1], day, zonal_day)
                    due = due._replace(redispatch_payment=paid_for_switching)
                due = self._end_day(day, billed, operated, instructions, due)
        if self.shares:
            day_w = np.array([interval.power_w for interval in billed] if billed else [power_w], dtype=np.float64)
            due = self._passed_on(self.shares, due, paid_per_h * timed.hours, power_w, day_w)
        return due

    def _passed_on(
        self, shares: FeederShares, due: Due, energy_bill: FloatArray, power_w: FloatArray, day_w: FloatArray
    ) -> Due:
        """Return what is due to each resource, after the feeders have passed on all but their `energy_bill`.

        `day_w` has a row of powers for each interval of the day, if that ends now.
        """

        def taken_w(powers_w: FloatArray) -> IntArray:
            return withdrawn_w(self._sites, np.rint(powers_w).astype(np.int64), ELECTRICITY)

        def weights(rows_w: FloatArray) -> tuple[FloatArray, FloatArray]:
            return self._demands_w(rows_w).sum(axis=0, dtype=np.float64), np.abs(rows_w).sum(axis=0, dtype=np.float64)

        own = shares.resources
        side_payment, for_uplift = shares.passed_on(due.side_payment, *weights(day_w))
        due = due._replace(
            switching_cost=due.switching_cost[own],
            side_payment=side_payment,
            pooled_uplift=due.pooled_uplift + for_uplift,
        )
        if (sold := due.sold) is None:
            return due
        of_interval = weights(power_w[None])
        traded = shares.traded_w(taken_w(-power_w) - taken_w(power_w)), of_interval[1]
        day_ahead, for_position = shares.passed_on(sold.day_ahead_payment, *traded)
        bought_back, for_buying_back = shares.passed_on(sold.real_time_payment - energy_bill, *traded)
        reserve, for_reserve = shares.passed_on(sold.reserve_payment, *of_interval)
        sold = sold._replace(
            position_mw=sold.position_mw[own],
            up_mw=sold.up_mw[own],
            down_mw=sold.down_mw[own],
            day_ahead_payment=day_ahead,
            reserve_payment=reserve,
            real_time_payment=energy_bill[own] + bought_back,
            side_payment=side_payment,
            switching_cost=due.switching_cost,
        )
        return due._replace(sold=sold, pooled_reserve=due.pooled_reserve + for_position + for_buying_back + for_reserve)

    def _with_switching_paid(self, last: _Billed, day: PlannedDay, zonal_day: PlannedDay) -> tuple[_Billed, FloatArray]:
        """Let the operator pay for the starts and stops that redispatch adds, and get back those that it saves."""
        in_market_micro = zonal_day.switching_micro
        deliveries = dict(last.deliveries)
        amounts = np.zeros(len(self._place))
        for name, real_micro in day.switching_micro.items():
            added_micro = real_micro - in_market_micro[name]
            deliveries[name] = replace(deliveries[name], earned=deliveries[name].earned + added_micro)
            amounts[self._place[name]] = added_micro * day.scale
        return last._replace(deliveries=deliveries), amounts

    def _positions_paid(
        self,
        day: PlannedDay,
        timed: MarketInterval,
        power_w: FloatArray,
        price: FloatArray,
        highest_w: FloatArray | None,
        lowest_w: IntArray | None,
        declared_w: Mapping[str, int],
        network: DcNetwork,
    ) -> tuple[dict[str, Payment], dict[str, int], _Transfers]:
        """Return the payment of each resource, each region's net refund for missing reserve, and the transfers."""
        price_of = dict(zip(self._place, map(round, price.tolist()), strict=True))
        after_s = timed.start_s - day.intervals[0].start_s
        paid: dict[str, Payment] = {}
        last_w = self._last_power_w.get(timed.start_s, np.zeros(len(price)))
        missing_w: dict[str, dict[str, tuple[int, int]]] = {}
        given_micro = {}
        for region, priced in day.priced.items():
            if highest_w is not None and lowest_w is not None:
                missing_w[region] = missing_reserve_w(
                    day.inputs[region].assets,
                    priced,
                    after_s,
                    timed.duration_s,
                    lambda name: round(highest_w[self._place[name]]),
                    lambda name: round(last_w[self._place[name]]),
                    lambda name: int(lowest_w[self._place[name]]),
                    declared_w,
                )
                given_micro[region] = reserve_refunds_micro(priced, after_s, timed.duration_s, missing_w[region])
        refunds_micro = net_refunds_micro(priced.terms.regions, given_micro)
        feeders_w = {}
        if self.shares:
            first = self.shares.resources.stop
            feeders_w = dict(zip(self.shares.names[first:], self._demands_w(power_w)[first:].tolist(), strict=True))
        demand_w = partial(self._demand_w, feeders_w)
        payers = {
            region: ReserveCharges(priced, day.stage.planned[region].sharing, after_s, timed.duration_s, demand_w)
            for region, priced in day.priced.items()
        }
        parts = {name: own.parts(missing_w.get(name, {}), refunds_micro.get(name, 0)) for name, own in payers.items()}
        offering = () if highest_w is None else zip(self._place, highest_w, power_w, strict=False)
        stopped = {name for name, most_w, own_w in offering if round(most_w) <= 0 and not own_w}
        pooled_micro = transfers_within_grids(Pool.RESERVE, parts, network, self._region_of_site)
        for region, priced in day.priced.items():
            amounts_micro = {
                part.subject: part.amount_micro + pooled_micro.get((region, part.subject), 0) for part in parts[region]
            }
            paid |= payments(
                priced,
                after_s,
                timed.duration_s,
                lambda position: price_of[position.name],
                missing_w=missing_w.get(region, {}),
                reserve_shares_micro=payers[region].shares_micro(amounts_micro),
                stopped=stopped,
            )
        return paid, refunds_micro, pooled_micro

    def _demands_w(self, power_w: FloatArray | IntArray, carrier: str = ELECTRICITY) -> IntArray:
        """Return each party's demand for a carrier. The last axis has the parties."""
        demand_w = withdrawn_w(self._sites, np.rint(power_w * self._is_demand).astype(np.int64), carrier)
        return self.shares.gross(demand_w) if self.shares and carrier == ELECTRICITY else demand_w

    def _demand_w(self, feeders_w: Mapping[str, int], position: Position, power_w: int) -> int:
        if position.name in feeders_w:
            return feeders_w[position.name]
        is_demand = not position.name or self._is_demand[self._place[position.name]]
        return self._special_sites.get(position.site, _ELECTRIC).withdrawn(power_w) * is_demand

    def _by_region(self, transfers: _Transfers) -> FloatArray:
        sums = [sum(amount for (to, _), amount in transfers.items() if to == name) for name in self._region_names]
        return np.array(sums, np.float64)

    def _sold(
        self,
        day: PlannedDay,
        timed: MarketInterval,
        paid: Mapping[str, Payment],
        refunds_micro: Mapping[str, int],
        paid_per_h: FloatArray,
        due: Due,
    ) -> Sold:
        period = (timed.start_s - day.intervals[0].start_s) // day.intervals[0].duration_s
        price_at: dict[str, int] = {}
        powers_w = np.zeros((3, len(self._place)))
        money = np.zeros((_AMOUNTS, len(self._place)))
        for priced in day.priced.values():
            price_at |= {site: prices[period] for site, prices in priced.prices}
            for position in (position for position in priced.positions if position.name):
                place = self._place[position.name]
                powers_w[:, place] = position.power_w[period], position.up_w[period], position.down_w[period]
                money[:, place] = paid[position.name][:_AMOUNTS]
        ahead, bought_back, reserve, charge, asked = money * timed.hours * SECONDS_PER_HOUR / timed.duration_s / MILLION
        self.totals["day_ahead_payments"] += np.maximum(ahead, 0).sum()
        self.totals["reserve_payments"] += reserve.sum()
        self.totals["reserve_cost"] += asked.sum()
        position_mw, up_mw, down_mw = powers_w / W_PER_MW
        sales = Sales.of(priced.terms, period, bytes(32))
        # The hub adds the refunds to the transfers for these sales.
        refunded = (
            replace(
                sale, worth=sale.worth + refunds_micro[sale.region] * MILLION * SECONDS_PER_HOUR // timed.duration_s
            )
            for sale in sales.regions
        )
        return Sold(
            np.array([price_at.get(bus, np.nan) for bus in self._buses]) / MILLION,
            position_mw,
            up_mw,
            down_mw,
            {name: prices[period] / MILLION for name, prices in priced.reserve_prices},
            ahead,
            reserve + charge,
            paid_per_h * timed.hours + bought_back,
            due.side_payment,
            due.switching_cost,
            replace(sales, regions=tuple(refunded)),
        )

    def _end_day(
        self,
        day: PlannedDay,
        billed: Sequence[_Billed],
        operated: Operated | None,
        instructions: Sequence[Instruction],
        due: Due,
    ) -> Due:
        """Return `due` with the costs of starts and stops, and with the side payments."""
        power_w = np.array([interval.power_w for interval in billed]).T
        duration_s = billed[0].timed.duration_s
        operated = operated or [
            (region, day.true_unit(unit), replace(plan, power_w=tuple(power_w[self._place[unit.name]].tolist())))
            for region, unit, plan in day.units
        ]
        products = {unit.name: self._sites[self._place[unit.name]].product for _, unit, _ in day.units}
        joint = (carrier for name in products for carrier in self._sites[self._place[name]].outputs)
        withdrawn_wh = {
            carrier: self._demands_w(power_w.T, carrier).sum(axis=0) * duration_s // SECONDS_PER_HOUR
            for carrier in {ELECTRICITY, *products.values(), *joint}
        }
        energy_bill = -np.sum([interval.for_energy * (interval.power_w < 0) for interval in billed], axis=0)
        lines_of = {}
        parts = {}
        for region, planned in plans_for_chains(day).items():
            names = [unit.name for unit in planned.assets.units]
            deliveries = [Deliveries(tuple(interval.deliveries[name] for name in names)) for interval in billed]
            members = [pair for pair in self._place.items() if self._regions[pair[1]] == region]
            own_wh = {
                carrier: {name: int(all_wh[place]) for name, place in members}
                for carrier, all_wh in withdrawn_wh.items()
            }
            carrier_of = {name: products[name] for name in names if products[name] != ELECTRICITY}
            lines_of[region] = day_lines(
                planned, deliveries, own_wh[ELECTRICITY], instructions, carrier_of=carrier_of, other_withdrawn_wh=own_wh
            )
            parts[region] = uplift_parts(planned, lines_of[region])
        pooled_micro = transfers_within_grids(Pool.UPLIFT, parts, self._network, self._region_of_site)
        uplift = []
        credit_of: dict[str, SidePayment] = {}
        for region, own_lines in lines_of.items():
            received_micro = {carrier: amount for (to, carrier), amount in pooled_micro.items() if to == region}
            lines = with_transfers(own_lines, received_micro)
            for carrier in sorted({line.carrier for line in lines if line.withdrawn_wh}):
                payers = [self._place[line.owner] for line in lines if line.withdrawn_wh and line.carrier == carrier]
                uplift.append(Uplift.of(region, carrier, lines, day.scale, energy_bill[payers].sum(), {}))
            for line in lines:
                if line.resource:
                    credit_of[line.resource] = line
                if name := line.resource or line.owner:
                    due.side_payment[self._place[name]] += line.amount * day.scale
                elif -line.amount > NOTABLE_UPLIFT_MICRO:
                    self._without_consumers |= {region}
        accounts = [day.account(region, unit, real, credit_of[unit.name]) for region, unit, real in operated]
        for account in accounts:
            due.switching_cost[self._place[account.unit]] = account.switching_cost
        self.passed.append(RealDay(day, [interval.timed for interval in billed], operated, accounts, instructions))
        pooled = self._by_region(pooled_micro) * day.scale
        return due._replace(uplift=uplift, pooled_uplift=pooled)

    def sold_power(self, timed: MarketInterval) -> SoldPower | None:
        """Return the power that all regions have sold a day ahead, if the interval has day-ahead prices."""
        day = next((day for day in reversed(self._days) if day.intervals[0].start_s <= timed.start_s), None)
        if day is None or not day.priced:
            return None
        period = (timed.start_s - day.intervals[0].start_s) // day.intervals[0].duration_s
        site_w = Counter[str]()
        highest_w: list[tuple[str, int]] = []
        room_rents: list[tuple[str, int]] = []
        stated_w: list[tuple[str, int]] = []
        feeder_room = Counter[str]()
        awarded: list[tuple[str, int]] = []
        shares = day.stage.shares[period] if day.stage.shares else {}
        for region, priced in day.priced.items():
            planned = day.stage.planned[region]
            own = SoldPower.of(day.inputs[region].assets, planned.plan, priced, planned.sharing, shares, period)
            site_w.update(dict(own.site_w))
            highest_w += own.highest_w
            room_rents += own.room_rents
            stated_w += own.stated_w
            feeder_room.update(dict(own.feeder_room))
            awarded += own.awarded
        return replace(
            own,
            site_w=tuple(site_w.items()),
            highest_w=tuple(highest_w),
            room_rents=tuple(room_rents),
            stated_w=tuple(stated_w),
            feeder_room=tuple(feeder_room.items()),
            awarded=tuple(awarded),
        )

    def _sold_losses(self, day: PlannedDay, timed: MarketInterval) -> dict[str, SoldLosses]:
        period = (timed.start_s - day.intervals[0].start_s) // day.intervals[0].duration_s
        sold = sold_losses_by_owner(day, self._network, self._region_of_site, self._feeders)
        return {region: losses.only(period) for region, losses in sold.items()}


def withdrawn_w(sites: Sequence[Site], power_w: IntArray, carrier: str) -> IntArray:
    """Return what resources at these sites take from a carrier. The last axis has the resources."""
    ratios = np.array([site.by_carrier(1 << RATIO_BITS).get(carrier, 0) for site in sites]) / (1 << RATIO_BITS)
    taken_w: FloatArray = -power_w * ratios
    return np.rint(taken_w.clip(min=0)).astype(np.int64)
