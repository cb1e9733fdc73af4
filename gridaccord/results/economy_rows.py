"""What a region's chain holds besides its intervals: contracts, events, certificates, plans and positions."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from actors.fleet.production import costs_per_h, per_mwh
from actors.fleet.roles import Identity
from coordinator.extensions.contracts.baseline import baseline_wh
from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.extensions.contracts.origin import Certificates
from coordinator.extensions.day_ahead.books import DayPlan, SettledLine
from coordinator.extensions.day_ahead.history import PlannedDay
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import MICRO
from coordinator.scheduling.bands import bands
from coordinator.scheduling.costs import as_operated, store_costs_micro_per_h, switches, switching_costs_micro
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Output, Store
from coordinator.scheduling.pricing.result import Priced
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import Row
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

_WH_PER_MWH = 10**6


def contract_rows(region: RegionHistory) -> Iterator[Row]:
    """Yield a row for each contract and each interval in which it made a payment."""
    books = RegionContracts.of(region.view)
    known = books.all()
    for interval in region.schedules:
        for contract, amount in books.paid(interval).items():
            terms = known[contract].terms
            parties = (terms.name, terms.payer, terms.payee, terms.resources[0])
            yield (interval.start_s * 1000, region.name, *parties, amount, amount / MICRO)


def response_rows(region: RegionHistory) -> Iterator[Row]:
    """Yield a row for each customer in each interval of a demand response event."""
    books, intervals = RegionContracts.of(region.view), RegionIntervals.of(region.view)
    for number, contract in books.all().items():
        terms = contract.terms
        for interval in region.schedules if terms.baseline_days else ():
            position = intervals.position(interval, terms.resources[0])
            if not contract.is_in_force(interval) or position is None or position.substituted or not position.version:
                continue
            usual_mwh = baseline_wh(terms, interval, intervals, books.events(terms)) / _WH_PER_MWH
            used_mwh, paid = max(0, -position.metered_wh) / _WH_PER_MWH, books.payment(interval, number) / MICRO
            place = (interval.start_s * 1000, region.name, terms.name, terms.payee, terms.resources[0])
            yield (*place, usual_mwh, used_mwh, (usual_mwh - used_mwh) * per_mwh(position.price), paid)


def certificate_rows(region: RegionHistory) -> Iterator[Row]:
    """Yield a row for each interval, unit and owner of certificates of origin."""
    certificates = Certificates.of(region.view)
    lots = certificates.lots()
    for interval, resource, owner, energy_wh in certificates.holdings():
        place = (interval.start_s * 1000, region.name, resource, lots[interval, resource].kind)
        yield (*place, owner, energy_wh / _WH_PER_MWH)


def side_payment_rows(region: RegionHistory) -> Iterator[Row]:
    """Yield a row for each paid day and each unit or consumer."""
    for day in region.day_ahead.days:
        for line in region.side_payments(day):
            of_unit = (line.resource, line.cost / MICRO, line.revenue / MICRO, None)
            basis = of_unit if line.resource else (None, None, None, line.withdrawn_wh / 10**6)
            yield (day.start_s * 1000, region.name, line.owner, *basis, line.amount, line.amount / MICRO)


def _intervals(region: RegionHistory, planned: DayPlan) -> list[tuple[Interval, int]]:
    """Return the market's intervals of a day, each with the number of the plan's interval that it lies in."""
    intervals = planned.intervals_of(region.parameters.duration_s)
    return [(one, (one.start_s - planned.day.start_s) // planned.assets.duration_s) for one in intervals]


def _scheduled_w(region: RegionHistory, interval: Interval) -> Mapping[str, int]:
    found = region.schedules.get(interval)
    return {row.resource: row.power_w for row in found.schedule.rows} if found else {}


def switching(region: RegionHistory, day: PlannedDay) -> Iterator[tuple[str, Interval, bool, int]]:
    """Yield the unit and the interval of each start or stop, whether it is a start, and its cost in micro-units.

    With day-ahead prices, the schedules say when a unit ran. Otherwise the plan does.
    """
    planned, intervals = day.planned, [interval for interval, _ in _intervals(region, day.planned)]
    scheduled_w = [_scheduled_w(region, interval) for interval in intervals]
    for model, own in zip(planned.assets.units, planned.plan.units, strict=True):
        power_w = [one.get(model.name) for one in scheduled_w]
        directives = planned.directives(model.name, region.parameters.duration_s, day.instructions)
        unit, on = as_operated(model, own.on, power_w, directives) if planned.priced else (model, [*own.on])
        costs = switching_costs_micro(unit, on)
        yield from ((unit.name, intervals[number], on[number], costs[number]) for number, _ in switches(unit, on))


def commitment_rows(region: RegionHistory) -> Iterator[Row]:
    """Yield a row for each planned interval and unit or store."""
    for day in region.day_ahead.days.values():
        intervals = [(*one, _scheduled_w(region, one[0])) for one in _intervals(region, day.planned)]
        switched = {(name, interval): (starts, cost) for name, interval, starts, cost in switching(region, day)}
        for name, planned in _planned(day):
            for interval, number, scheduled_w in intervals:
                (is_on, *own_w), (starts, cost) = planned[number], switched.get((name, interval), (False, 0))
                who = (interval.start_s * 1000, region.name, name, region.resources[name].kind)
                own_w[2:] = (None, None) if day.planned.priced else own_w[2:]
                powers_mw = (None if one is None else one / W_PER_MW for one in (*own_w, scheduled_w.get(name)))
                yield (*who, is_on, starts, *powers_mw, cost / MICRO, not day.binds(name, interval))


def _planned(day: PlannedDay) -> Iterator[tuple[str, Sequence[tuple[int | None, ...]]]]:
    """Yield each unit and store with its intervals: whether it is on, its power, its reserve, and its band."""
    planned = day.planned
    for unit, own in zip(planned.assets.units, planned.plan.units, strict=True):
        columns = zip(own.on, own.power_w, own.reserve_w, bands(unit, own), strict=True)
        yield unit.name, [(*values, *band) for *values, band in columns]
    for store, planned_w in zip(planned.assets.stores, planned.plan.stores, strict=True):
        bands_w = _store_bands_w(day, store, planned_w)
        yield store.name, [(None, power_w, 0, *band) for power_w, band in zip(planned_w, bands_w, strict=True)]


def _store_bands_w(day: PlannedDay, store: Store, planned_w: Sequence[int]) -> list[tuple[int, int]]:
    """Return the lowest and the highest power that a planned store may offer in each interval."""
    if not day.rules.has(Rule.PLANNED_STORES_BID):
        return _store_bands_before_v4_w(planned_w)
    return [(-charge_w, discharge_w) for charge_w, discharge_w in zip(store.charge_w, store.discharge_w, strict=True)]


def _store_bands_before_v4_w(planned_w: Sequence[int]) -> list[tuple[int, int]]:
    return [(power_w, power_w) for power_w in planned_w]


def _priced(region: RegionHistory) -> Iterator[tuple[DayPlan, Priced]]:
    return ((day.planned, day.planned.priced) for day in region.day_ahead.days.values() if day.planned.priced)


def position_rows(
    region: RegionHistory, true_days: Callable[[Interval], Mapping[str, RegionDay]], identities: Mapping[str, Identity]
) -> Iterator[Row]:
    """Yield a row for each interval and resource with a position. `true_days` has the costs that differ from offers."""
    for planned, priced in _priced(region):
        price_at, costs = (
            dict(priced.prices),
            _planned_costs_per_h(planned, priced, true_days(planned.day).get(region.name), identities),
        )
        for interval, number in _intervals(region, planned):
            lines = region.settled_positions(interval) if interval in region.day_ahead.settled else None
            line_of = {line.resource: line for line in lines or ()}
            for one in (one for one in priced.positions if one.name and not priced.book.is_sale_of_feeder(one.name)):
                who = (interval.start_s * 1000, region.name, one.name, one.site, region.resources[one.name].kind)
                powers_mw = (own_w[number] / W_PER_MW for own_w in (one.power_w, one.up_w, one.down_w))
                line = line_of.get(one.name, SettledLine(one.name, 0, 0, 0, 0, 0))
                amounts = (line.day_ahead, line.bought_back, line.reserve, line.reserve_charge)
                paid = (None,) * 5 if lines is None else (*(amount / MICRO for amount in amounts), line.total)
                yield (*who, *powers_mw, price_at[one.site][number] / MICRO, costs[one.name][number], *paid)


def _planned_costs_per_h(
    planned: DayPlan, priced: Priced, true: RegionDay | None, identities: Mapping[str, Identity]
) -> dict[str, list[float]]:
    """Return the cost of each position in each interval: of production, starts and stops, and of flexed demand."""
    numbers, position_w = range(planned.assets.count), {one.name: one.power_w for one in priced.positions}

    def per_h(name: str, output: Output | None, number: int) -> float:
        curve = Curve.of((output or Output(0)).offer(name, ""))
        return sum(costs_per_h(identities[name], curve, position_w[name][number]))

    costs = {
        store.name: [micro / MICRO for micro in store_costs_micro_per_h(store, *own, priced.duration_s)]
        for store, own in zip(planned.assets.stores, planned.plan.store_plans, strict=True)
    }
    costs |= {bid.name: [per_h(bid.name, bid.output(at), at) for at in numbers] for bid in priced.book.bids if bid.name}
    for at, offers in enumerate(true.offers if true else ()):
        for one in (one for one in offers if one.id in costs):
            costs[one.id][at] = per_h(one.id, Output.of(one), at)
    true_units = {unit.name: unit for unit in true.assets.units} if true else {}
    for offered, own in zip(planned.assets.units, planned.plan.units, strict=True):
        unit = replace(true_units.get(offered.name, offered), before=offered.before)
        costs[unit.name] = [
            per_h(unit.name, unit.output(at) if own.on[at] else None, at)
            + micro / MICRO * SECONDS_PER_HOUR / priced.duration_s
            for at, micro in enumerate(switching_costs_micro(unit, own.on))
        ]
    return costs


def reserve_rows(region: RegionHistory) -> Iterator[Row]:
    """Yield a row for each interval and product of reserve."""
    for planned, priced in _priced(region):
        terms, prices = priced.terms, dict(priced.reserve_prices)
        for interval, number in _intervals(region, planned):
            own = terms.parts[terms.regions.index(priced.book.region)][number]
            below = [sale.part[number] for sale in priced.book.feeders]
            for place, product in enumerate(terms.products):
                # A feeder with positions has rows of its own.
                required_w = own.required_w[place] - sum(flows.required_w[place] for flows in below)
                held_w = own.held_w[place] - sum(flows.held_w[place] for flows in below)
                what = (interval.start_s * 1000, region.name, product.name, product.is_down)
                yield (*what, required_w / W_PER_MW, held_w / W_PER_MW, prices[product.name][number] / MICRO)
