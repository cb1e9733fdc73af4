"""Fills the tables of `gridaccord.figures` from the offers, schedules and payments on the regions' chains.

Energy counts as scheduled, not as metered. So a run has the figures of a study of the same market. Only shed demand
follows the meters (`served`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from math import isnan
from pathlib import Path
from typing import Any

import numpy as np

from actors.fleet.production import per_mwh
from actors.fleet.roles import Identity, Role
from actors.fleet.storage import UNITS_PER_WH
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.sites import electric_shares
from gridaccord.figures.definitions import all_figures
from gridaccord.figures.tables import Resources, Tables
from gridaccord.planning.storage_plans.inventory import Inventory
from gridaccord.results.economy_rows import switching
from gridaccord.results.production import (
    Costs,
    identities_of,
    offers_at_cost,
    sites_of,
    store_steps,
    trusted_market,
)
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.served import served_w
from gridaccord.results.settlement_rows import credits
from gridaccord.results.tables import PRODUCTION_FIGURES, Row
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.run_market import stored_choices
from gridaccord.scenario.forecast import expected_prices
from gridaccord.simulation.book import Book
from gridaccord.simulation.operation import tables_of_offers
from topology.arrays import BoolArray, FloatArray
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

Members = Callable[[Interval], Sequence[RegionHistory]]
"""Returns the regions that trade in an interval."""
_NO_OFFER = Curve(0, ())
_OF_RESOURCES = (
    "power_mw", "wanted_mw", "shed_mw", "curtailed_mw", "cost", "value", "forgone_value", "payment", "side_payment",
    "loss_refund",
)  # fmt: skip


class ScheduledTables:
    """`tables` has a row for each of `intervals`. `column` has the place of each resource, by its region and name.

    If `regions` has a bidding feeder and its parent, the feeder's resource there has only zeros. `from_parents` has
    what each region receives for that resource.
    """

    def __init__(
        self,
        run: Path,
        network: DcNetwork,
        costs: Costs,
        regions: Sequence[RegionHistory],
        intervals: Sequence[Interval],
        members: Members | None = None,
        rules: MarketRules | None = None,
    ) -> None:
        self._regions = regions
        self.intervals = intervals
        self.row = {interval: row for row, interval in enumerate(intervals)}
        self._stores = {store.name: store for store in RunFolder(run).stores()}
        identities = self._identities(run, network)
        self.column = {key: place for place, key in enumerate(identities)}
        names = [region.name for region in regions]
        number_of = {name: number for number, name in enumerate(names)}
        self.resources = Resources([*identities.values()], [region for region, _ in identities], names)
        self.lacks_schedule = np.zeros((len(intervals), len(regions)), np.bool_)
        for row, interval in enumerate(intervals):
            for region in regions if members is None else members(interval):
                self.lacks_schedule[row, number_of[region.name]] = interval not in region.schedules
        power_w = self.zeros()
        scheduled_mw = self.zeros()
        lmp = self.zeros() + np.nan
        for row, interval, region in self._schedules():
            of_resource_w = served_w(region, interval)
            for scheduled in region.schedules[interval].schedule.rows:
                cell = row, self.column[region.name, scheduled.resource]
                power_w[cell] = of_resource_w[scheduled.resource]
                scheduled_mw[cell] = scheduled.power_w / W_PER_MW
                lmp[cell] = per_mwh(scheduled.price)
        self.is_scheduled = ~np.isnan(lmp)
        hours = np.array([interval.duration_s / SECONDS_PER_HOUR for interval in intervals]).reshape(-1, 1)
        offered = tables_of_offers(self.resources, (self._book(one, costs) for one in intervals), power_w, hours, rules)
        switching_cost = self._switching_cost()
        withdrawn_mwh = cache(partial(self._withdrawn_mwh, offered.power_mw * hours))
        side_payment = self._side_payments(withdrawn_mwh)
        loss_refund = self._loss_refunds(withdrawn_mwh)
        for_energy = np.nan_to_num(lmp) * scheduled_mw * hours
        for_room = self._room_payments()
        self.tables = replace(
            offered,
            lmp=lmp,
            electric_share=self.electric_shares(network),
            cost=offered.cost + switching_cost + self._store_costs(),
            switching_cost=switching_cost,
            payment=for_energy
            + self._position_payments()
            + side_payment
            + loss_refund
            + self._adjustments()
            + for_room,
            extra_payment=for_room,
            side_payment=side_payment,
            loss_refund=loss_refund,
            stored_value=self._stored_values(run, network, costs),
            line_loss_mw=np.array([[_loss_mw(region, one) for region in regions] for one in intervals]),
        )
        self.from_parents = np.zeros(self.lacks_schedule.shape)
        if any(name in number_of for region in regions for name in region.feeder_gaps.feeders.values()):
            self._merge_feeders(number_of, for_energy, withdrawn_mwh(ELECTRICITY))

    def _merge_feeders(self, number_of: Mapping[str, int], for_energy: FloatArray, demand_mwh: FloatArray) -> None:
        """Turn the payments to the resources of feeders into transfers between regions, and clear their columns.

        A feeder passes all but the payment for its energy on to its demand, or else to all who have any energy. The
        money of its position goes to those who inject if it exports, and else to those who withdraw. If it has not
        stated its demand, stores bear the uplift and reserve for what it imports beyond that demand. A feeder
        whose resources have positions of their own has paid these already.
        """
        tables = self.tables
        side_payment = tables.side_payment.copy()
        loss_refund = tables.loss_refund.copy()
        for_positions = self._position_payments(with_reserve=False)
        for_reserve = tables.payment - for_energy - side_payment - loss_refund - for_positions
        energy_mwh = np.abs(tables.power_mw) * tables.hours
        electric_mwh = tables.power_mw * tables.electric_share * tables.hours
        # Uplift counts in the last interval of its day, and goes by the energy of the whole day.
        days = {day for region in self._regions for day in region.day_ahead.days}
        of_days = [[row for at, row in self.row.items() if day.start_s <= at.start_s < day.end_s] for day in days]
        rows_of_day = {rows[-1]: rows for rows in of_days if rows}
        firsts = np.searchsorted(self.resources.region, range(len(self._regions) + 1)).tolist()
        is_feeder = np.zeros(len(self.column), np.bool_)
        for parent, region in enumerate(self._regions):
            for resource, name in region.feeder_gaps.feeders.items():
                if (number := number_of.get(name)) is None:
                    continue
                column = self.column[region.name, resource]
                is_feeder[column] = True
                members = slice(*firsts[number : number + 2])
                paid = for_energy[:, column].copy()
                is_stated = np.array([[resource in region.mail.demands_wh.get(one, ())] for one in self.row])
                importing_mwh = _importing_before_v10_mwh(demand_mwh[:, members], electric_mwh[:, members])
                charged_mwh = np.where(is_stated, demand_mwh[:, members], importing_mwh)
                has_own = np.array([self._regions[number].has_own_positions(one) for one in self.row], np.bool_)
                for table in (for_reserve, for_positions):
                    paid += table[:, column] * has_own
                    table[has_own, column] = 0
                for table, spans, weights in (
                    (side_payment, rows_of_day, charged_mwh),
                    (loss_refund, {}, demand_mwh[:, members]),
                    (for_reserve, {}, charged_mwh),
                    (for_positions, {}, _traded_mwh(electric_mwh[:, members])),
                ):
                    paid += table[:, column]
                    for row in np.flatnonzero(table[:, column]).tolist():
                        rows = spans.get(row, [row])
                        own_mwh = weights[rows] if weights[rows].any() else energy_mwh[rows, members]
                        table[row, members] += _shared(table[row, column], own_mwh.sum(axis=0))
                self.from_parents[:, number] += paid
                self.from_parents[:, parent] -= paid
        payment = for_energy + for_positions + for_reserve + side_payment + loss_refund
        tables = replace(tables, payment=payment, side_payment=side_payment, loss_refund=loss_refund)
        cleared: dict[str, Any] = {name: getattr(tables, name) * ~is_feeder for name in _OF_RESOURCES}
        self.tables = replace(tables, lmp=np.where(is_feeder, np.nan, tables.lmp), **cleared)

    def figures(self, tables: Tables) -> dict[str, FloatArray]:
        """Return the values of each figure. They are unknown for a region that lacks its schedule."""
        unknown: Mapping[int, BoolArray] = {1: np.asarray(self.lacks_schedule.any(axis=1)), 2: self.lacks_schedule}
        return {name: np.where(unknown[cells.ndim], np.nan, cells) for name, cells in all_figures(tables).items()}

    def zeros(self) -> FloatArray:
        return np.zeros((len(self.intervals), len(self.column)))

    def electric_shares(self, network: DcNetwork) -> FloatArray:
        of_site = electric_shares(network)
        return np.array([of_site.get(one.bus, 1.0) for region in self._regions for one in region.resources.values()])

    def _identities(self, run: Path, network: DcNetwork) -> dict[tuple[str, str], Identity]:
        """Only the case tells what a unit is that withdraws, has the kind of a store, or offers below 0.

        It is read only for these.
        """
        registered = {
            (region.name, name): identity
            for region in self._regions
            for name, identity in identities_of(region, network, self._stores.values()).items()
        }
        is_in_doubt = any(
            row.power_w < 0 and registered[region.name, row.resource].role in (Role.PRODUCER, Role.ELASTIC_DEMAND)
            for _, interval, region in self._schedules()
            for row in region.schedules[interval].schedule.rows
        ) or any(one.role is Role.STORE and name not in self._stores for (_, name), one in registered.items())
        is_in_doubt = is_in_doubt or any(
            curve.steps and curve.steps[0].price_micro_per_mwh < 0
            for _, interval, region in self._schedules()
            for curve in region.offers[interval].values()
        )
        known = market.identities if is_in_doubt and (market := trusted_market(run)) else {}
        return {(region, name): known.get(name, identity) for (region, name), identity in registered.items()}

    def _book(self, interval: Interval, costs: Costs) -> Book:
        scheduling = [region for region in self._regions if interval in region.schedules]
        curves = {region.name: offers_at_cost([region], interval, costs) for region in scheduling}
        return Book.of_curves([curves.get(region, {}).get(name, _NO_OFFER) for region, name in self.column])

    def _schedules(self) -> Iterator[tuple[int, Interval, RegionHistory]]:
        for interval, row in self.row.items():
            yield from ((row, interval, region) for region in self._regions if interval in region.schedules)

    def _switching_cost(self) -> FloatArray:
        cost = self.zeros()
        for region in self._regions:
            for day in region.day_ahead.days.values():
                for name, interval, _, cost_micro in switching(region, day):
                    if interval in self.row and day.binds(name, interval):
                        cost[self.row[interval], self.column[region.name, name]] += cost_micro / MICRO
        return cost

    def _store_costs(self) -> FloatArray:
        cost = self.zeros()
        stores = (store for store in self._stores.values() if store.has_costs)
        for step in store_steps(stores, self._regions, self.intervals):
            hours = step.interval.duration_s / SECONDS_PER_HOUR
            spill_w = step.spilled / UNITS_PER_WH / hours
            per_h = step.store.limits_in(step.number).costs.per_h(step.power_w, spill_w, step.after / UNITS_PER_WH)
            cost[step.number, self.column[step.region.name, step.store.name]] = per_h * hours
        return cost

    def _position_payments(self, *, with_reserve: bool = True) -> FloatArray:
        payment = self.zeros()
        for row, interval, region in self._schedules():
            for line in region.settled_positions(interval):
                if (place := self.column.get((region.name, line.resource))) is not None:
                    amount = line.total - line.room if with_reserve else line.day_ahead + line.bought_back
                    payment[row, place] = amount / MICRO
        return payment

    def _room_payments(self) -> FloatArray:
        payment = self.zeros()
        for row, interval, region in self._schedules():
            for name, amount in region.room_payments_micro(interval).items():
                payment[row, self.column[region.name, name]] = amount / MICRO
        return payment

    def _adjustments(self) -> FloatArray:
        """Return the adjustments of regions alone. They go to those who inject in an exporter, or else withdraw."""
        payment = self.zeros()
        for row, interval, region in self._schedules():
            if region.adjustments_micro[interval] and is_alone_on_sheet(region, interval):
                metered_wh = np.zeros(len(self.column))
                for line in (line for bill in region.bills_of(interval) for line in bill.rows):
                    metered_wh[self.column[region.name, line.resource]] = line.energy_wh
                traded_wh = np.abs(metered_wh) * (metered_wh * metered_wh.sum() >= 0)
                payment[row] += _shared(region.adjustments_micro[interval] / MICRO, traded_wh)
        return payment

    def unscheduled_bills(self) -> FloatArray:
        """Return what each region has billed beyond its schedule while it was alone. The hub pays for that too."""
        amounts = np.zeros(self.lacks_schedule.shape)
        for number, region in enumerate(self._regions):
            for interval in (interval for interval in self.row if is_alone_on_sheet(region, interval)):
                billed_micro = credits(region, interval)
                hours = interval.duration_s / SECONDS_PER_HOUR
                for plan in (
                    plan for plan in region.schedules[interval].schedule.rows if plan.resource in billed_micro
                ):
                    scheduled = per_mwh(plan.price) * plan.power_w / W_PER_MW * hours
                    amounts[self.row[interval], number] += billed_micro[plan.resource] / MICRO - scheduled
        return amounts

    def _withdrawn_mwh(self, energy_mwh: FloatArray, carrier: str) -> FloatArray:
        """Return the withdrawals by which charges for a carrier are shared."""
        ratios = np.ones(energy_mwh.shape)
        for row, interval, region in self._schedules():
            for name, ratio in region.carrier_ratios(interval, carrier).items():
                ratios[row, self.column[region.name, name]] = ratio
            for name in region.without_demand if region.shares_by_demand(interval) else ():
                ratios[row, self.column[region.name, name]] = 0
        withdrawn_mwh = np.maximum(-energy_mwh * ratios, 0)
        for row, interval, region in self._schedules() if carrier == ELECTRICITY else ():
            for name, demand_wh in region.mail.demands_wh.get(interval, {}).items():
                withdrawn_mwh[row, self.column[region.name, name]] = demand_wh / W_PER_MW
        return withdrawn_mwh

    def _side_payments(self, withdrawn_mwh: Callable[[str], FloatArray]) -> FloatArray:
        """A day's payments count in its last interval. The resources of a consumer share its part by their energy."""
        payment = self.zeros()
        owners = np.array([one.owner for region in self._regions for one in region.resources.values()], object)
        for number, region in enumerate(self._regions):
            for day in region.day_ahead.days:
                rows = [row for interval, row in self.row.items() if day.start_s <= interval.start_s < day.end_s]
                of_day_mwh: dict[str, FloatArray] = {}
                for line in region.side_payments(day) if rows else ():
                    if line.resource:
                        payment[rows[-1], self.column[region.name, line.resource]] += line.amount / MICRO
                    else:
                        if line.carrier not in of_day_mwh:
                            of_day_mwh[line.carrier] = withdrawn_mwh(line.carrier)[rows].sum(axis=0)
                        is_own = (owners == line.owner) & (self.resources.region == number)
                        payment[rows[-1]] += _shared(line.amount / MICRO, of_day_mwh[line.carrier] * is_own)
        return payment

    def _loss_refunds(self, withdrawn_mwh: Callable[[str], FloatArray]) -> FloatArray:
        refund = self.zeros()
        for number, region in enumerate(self._regions):
            for interval, refund_micro in region.loss_refunds_micro.items():
                if (row := self.row.get(interval)) is not None:
                    own_mwh = withdrawn_mwh(ELECTRICITY)[row] * (self.resources.region == number)
                    refund[row] += _shared(refund_micro / MICRO, own_mwh)
        return refund

    def _stored_values(self, run: Path, network: DcNetwork, costs: Costs) -> FloatArray:
        """Return the value that each store gains. It is unknown for a store whose limits the run's folder lacks."""
        names = {region.name for region in self._regions}
        regions = [region.without(names) for region in self._regions]
        known = [interval for interval, row in self.row.items() if not self.lacks_schedule[row].any()]
        has_limits = np.array([name in self._stores for _, name in self.column], np.bool_) & bool(known)
        gained = np.where(self.is_scheduled & self.resources.is_store & ~has_limits, np.nan, 0.0)
        if not has_limits.any():
            return gained
        choices = stored_choices(RunFolder(run))
        site_of = sites_of(regions)
        if choices is None or choices.forecast is None:
            offers = (offers_at_cost([one for one in regions if at in one.schedules], at, costs) for at in known)
            prices = expected_prices(network, site_of, offers)
        else:
            prices = {name: choices.forecast.get(site, ()) for name, site in site_of.items()}
        inventories = {
            name: Inventory.of(store, prices.get(name, ()), store.targets, known[0].duration_s)
            for name, store in self._stores.items()
        }
        for step in store_steps(self._stores.values(), regions, self.intervals):
            value_at = inventories[step.store.name].gained
            change = value_at(step.after / UNITS_PER_WH) - value_at(step.before / UNITS_PER_WH)
            gained[step.number, self.column[step.region.name, step.store.name]] = change
        return gained


def is_alone_on_sheet(region: RegionHistory, interval: Interval) -> bool:
    """Return whether the hub pays for all of a region's net energy, and not only for its deviation."""
    # A region that has joined later, or has left, lacks the schedules of some intervals.
    return region.is_on_sheet(interval) and interval in region.schedules and region.schedules[interval].is_alone


def _shared(amount: float, weights: FloatArray) -> FloatArray:
    return np.asarray(amount * weights / (weights.sum() or 1))


def _loss_mw(region: RegionHistory, interval: Interval) -> float:
    signed = region.schedules.get(interval)
    return signed.schedule.bought_losses_w / W_PER_MW if signed else 0.0


def production_columns(values: Mapping[str, FloatArray], intervals: Sequence[Interval]) -> dict[Interval, Row]:
    """Return the columns `PRODUCTION` of each interval for which every region has a schedule."""
    sums = np.array([values[name].sum(axis=1) for name in PRODUCTION_FIGURES]).T.tolist()
    return {
        interval: tuple(None if isnan(total) else total * SECONDS_PER_HOUR / interval.duration_s for total in totals)
        for interval, totals in zip(intervals, sums, strict=True)
        if not isnan(totals[0])
    }


def _traded_mwh(injected_mwh: FloatArray) -> FloatArray:
    """Return the injections in the rows in which a feeder exports, and the withdrawals in the other rows."""
    return np.maximum(np.where(injected_mwh.sum(axis=1, keepdims=True) > 0, injected_mwh, -injected_mwh), 0)


def _importing_before_v10_mwh(demand_mwh: FloatArray, injected_mwh: FloatArray) -> FloatArray:
    """Return a feeder's demand, plus each other resource's part of the import beyond that demand."""
    others_mwh = np.where(demand_mwh > 0, 0, np.maximum(-injected_mwh, 0))
    excess_mwh = np.maximum((-injected_mwh - demand_mwh).sum(axis=1), 0)
    return np.asarray(demand_mwh + np.reshape([*map(_shared, excess_mwh, others_mwh)], demand_mwh.shape))
