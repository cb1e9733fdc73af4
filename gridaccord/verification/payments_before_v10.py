"""Recomputes the payments for suspensions and deviations in intervals without a sheet, by the rules of version 9."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from fractions import Fraction
from itertools import filterfalse

from coordinator.extensions.contracts.origin import Certificates
from coordinator.interval.chain.before_v10.matching import Stake
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charged_intervals, charges
from coordinator.interval.chain.region.resuming import resumed
from coordinator.interval.chain.region.sums_before_v10 import EXCHANGED_KEY, unsettled
from coordinator.interval.statements.shipments import Cargo, Shipment
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import HubHistory
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.bill_rules import PRICES_PER_MICRO
from gridaccord.verification.verdict import Check
from topology.grid import ELECTRICITY

_ROUNDING_MICRO = 2
_ENERGIES = {Cargo.EXPORTED: "export in Wh", Cargo.DEVIATED_WH: "deviation in Wh"}
_Totals = Counter[tuple[Cargo, Interval]]


class SuspensionPayments:
    """The check `suspension_payments` of one run."""

    def __init__(self, record: RunRecord, transfers: Check) -> None:
        """Pools use the same channels and debts. Their findings go to the check `transfers`."""
        self._record = record
        self.check = Check("suspension_payments", 0.0, "micro-units")
        self._transfers = transfers
        self.unchecked: list[str] = []

    def check_region(self, region: RegionHistory, hub: HubHistory) -> None:
        """Check the sums that a region has stated, and the results that it has taken."""
        books = RegionIntervals.of(region.view)
        arrived = [shipment for sender, shipment in hub.shipments.sent if sender == region.name]
        count = books.shipments.counts.sent
        if any(shipment.cargo.is_of_bill for shipment in arrived[count:]):
            self.unchecked.append(f"sums of intervals that the hub has from {region.name}, but its ledger lacks")
        shipped = (*arrived[:count], *books.shipments.queued(len(arrived)))
        if books.ties.owners() and not region.snapshot_height:
            stated = _totals(
                shipment
                for shipment in shipped
                if shipment.cargo.is_of_bill and not region.is_on_sheet(shipment.interval)
            )
            for interval in filterfalse(
                region.is_on_sheet, region.gaps
            ):  # The sum for a gap replaces that for a deviation.
                stated[Cargo.SHIFTED, interval] += stated.pop((Cargo.DEVIATED, interval), 0)
                stated.pop((Cargo.DEVIATED_WH, interval), 0)
            exchanged_micro = region.exchanged_micro
            if resumed(books).time_ms:
                stated = _without_lost_deviations(region, stated)
                exchanged_micro = _booked_exchanges(region, hub) | exchanged_micro
            billed = _billed(region, _ordinary(region, hub, stated), exchanged_micro)
            for key in sorted(stated.keys() | billed.keys()):
                cargo, interval = key
                problem = f"it has stated {stated[key]}, but its bill gives {billed[key]}"
                element = _ENERGIES.get(cargo, "sum in micro-units")
                self.check.add_condition(stated[key] == billed[key], interval, region.name, element, problem)
            self._owners(region)
        forwarded = Counter(hub.shipments.forwarded.get(region.name, ()))
        for shipment, times in Counter(region.delivered).items():
            if shipment.cargo.is_with_hub and shipment.cargo is not Cargo.SHEET:
                is_sent = times <= forwarded[shipment]
                check = self._transfers if shipment.cargo.is_of_pool else self.check
                check.add_condition(is_sent, shipment.interval, region.name, "award", "the hub did not make it")

    def _owners(self, region: RegionHistory) -> None:
        """Check that each adjustment has reached the owners, by the energy of the latest bills."""
        books = RegionIntervals.of(region.view)
        delivered = _totals(shipment for shipment in region.delivered if shipment.cargo is Cargo.ADJUSTMENT)
        suspended = (interval for interval in region.schedules if books.is_suspended(interval))
        adjusted = sorted({*charged_intervals(books, Reason.ADJUSTMENT), *(at for _, at in delivered), *suspended})
        if resumed(books).time_ms:  # The dropped blocks had some of the deliveries.
            for interval in adjusted:
                if entry := unsettled(books, interval):
                    delivered[Cargo.ADJUSTMENT, interval] = entry.adjustment
        for interval in filterfalse(region.is_on_sheet, adjusted):
            by_resource = books.positions(interval)
            positions = by_resource.values()
            if imports := _imports(region, interval, {name: one.metered_wh for name, one in by_resource.items()}):
                exact = sum(position.metered_wh * position.price for position in positions)
                delivered[Cargo.ADJUSTMENT, interval] -= imports + round(Fraction(exact, 10**6 * PRICES_PER_MICRO))
            is_gap = region.schedules[interval].schedule.suspension is None
            exported_wh = 0 if is_gap else sum(position.metered_wh for position in positions)
            energies_wh = Counter[str]()
            for position in positions:
                energies_wh[position.owner] += abs(position.metered_wh) * (position.metered_wh * exported_wh >= 0)
            paid = Counter({owner: line.amount for owner, line in charges(books, Reason.ADJUSTMENT, interval).items()})
            for owner in sorted({*energies_wh, *paid}) if energies_wh.total() else ():
                due = Fraction(delivered[Cargo.ADJUSTMENT, interval] * energies_wh[owner], energies_wh.total())
                self.check.add_deviation(int(abs(paid[owner] - due)), interval, region.name, f"adjustment of {owner}")

    def check_hub(self, hub: HubHistory) -> Counter[str] | None:
        """Check the hub's awards. Return the sum of each member, or None if the hub has forgotten some accounts."""
        names = hub.parameters.regions
        sums = {name: _totals(hub.shipments.forwarded.get(name, ())) for name in names}
        for sender, shipment in hub.shipments.sent:
            if shipment.cargo.is_of_bill:
                sums[sender][shipment.cargo, shipment.interval] += shipment.amount
        received = Counter[str]()
        for name, shipments in hub.shipments.forwarded.items():
            received[name] = sum(shipment.amount for shipment in shipments if shipment.result)
        forgotten = len(hub.accounts.billed - hub.accounts.stakes.keys())
        for interval, stored in hub.accounts.stakes.items():
            has_coupling = any(stake.was_coupled or stake.prepaid for stake in stored)
            prepaid = _prepaid(hub, interval) if has_coupling else Counter[str]()
            stakes = {
                name: _shipped_stake(sums[name], interval, stake, prepaid[name])
                for name, stake in hub.by_region(stored).items()
            }
            if any(
                (shipped.stated, shipped.shifted) != (stake.stated, stake.shifted)
                for shipped, stake in zip(stakes.values(), stored, strict=True)
            ):
                forgotten += 1
                continue
            self._results(interval, stakes)
            received.update({name: stake.received for name, stake in stakes.items()})
        if forgotten:
            self.unchecked.append(
                f"payments for suspensions, because sums came after the hub's deadline ({forgotten:,})"
            )
            return None
        return received

    def _results(self, interval: Interval, by_name: Mapping[str, Stake]) -> None:
        """Check how an interval's difference is borne, as far as the other intervals have not made up for it."""
        stakes = [*by_name.values()]
        has_sums = any(stake.stated is not None for stake in stakes)
        if not has_sums and not any(stake.has_gap for stake in stakes):
            for (name, stake), due in zip(by_name.items(), _for_deviations(stakes), strict=True):
                wrong = float(abs(stake.received - due) + abs(stake.adjustment))
                self.check.add_deviation(wrong, interval, name, "award for a deviation", _ROUNDING_MICRO * len(stakes))
            return
        claims = _claims(stakes)
        excess = sum(claims)
        waits = has_sums and any(stake.stated is None and not stake.was_coupled for stake in stakes)
        carried = 0 if waits else sorted((0, sum(stake.received for stake in stakes), excess))[1]
        shortfall = excess - carried
        adjustments = _adjustments(stakes, 0 if waits or self._record.hub.parts else shortfall)
        lacking = [claim + adjustment for claim, adjustment in zip(claims, adjustments, strict=True)]
        unpaid = _divided(shortfall + sum(adjustments), [amount * shortfall for amount in lacking])
        roundings = len(stakes) ** 2 if any(stake.is_lost for stake in stakes) else 1
        for place, (name, stake) in enumerate(by_name.items()):
            misses = {
                "adjustment": stake.adjustment - adjustments[place],
                "award": stake.received - lacking[place] + unpaid[place],
            }
            for element, miss in misses.items():
                self.check.add_deviation(float(abs(miss)), interval, name, element, _ROUNDING_MICRO * roundings)


def _totals(shipments: Iterable[Shipment]) -> _Totals:
    totals = _Totals()
    for shipment in shipments:
        totals[shipment.cargo, shipment.interval] += shipment.amount
    return totals


def _without_lost_deviations(region: RegionHistory, stated: _Totals) -> _Totals:
    """Leave out the sums that a restored region had stated for the coupled schedules that it has lost."""
    coupled = {interval for interval, signed in region.schedules.items() if signed.schedule.suspension is None}
    kept = (key for key in stated if key[1] in coupled or key[0] in (Cargo.BILLED, Cargo.EXPORTED))
    return _Totals({key: stated[key] for key in kept})


def _booked_exchanges(region: RegionHistory, hub: HubHistory) -> dict[Interval, int]:
    """Return the hub's amounts for metered exchange that a region has booked, also by a resumption."""
    records = RegionIntervals.of(region.view).records
    booked = (one for one in hub.exchanges if records.get(EXCHANGED_KEY + one.interval.encode()) is not None)
    return {one.interval: hub.by_region(one.amounts)[region.name] for one in booked}


def _ordinary(region: RegionHistory, hub: HubHistory, stated: _Totals) -> set[Interval]:
    """Return the intervals for which a region must state its deviation, or has done so."""
    books = RegionIntervals.of(region.view)
    from_s = hub.accounts.deviations_from_s
    due = {interval for cargo, interval in stated if cargo.is_of_deviation}
    for interval in region.schedules:
        hub_has_rule = from_s is not None and from_s <= interval.start_s
        if hub_has_rule and books.applies(Rule.DEVIATIONS, interval) and hub.tie_rules_in(interval) is None:
            due.add(interval)
    coupled = {interval for interval, signed in region.schedules.items() if signed.schedule.suspension is None}
    return (due & coupled) - region.gaps


def _billed(region: RegionHistory, ordinary: Collection[Interval], exchanged_micro: Mapping[Interval, int]) -> _Totals:
    """Return the sums that a region must state by its latest bills."""
    metered_wh: defaultdict[Interval, dict[str, int]] = defaultdict(dict)
    for bill in (bill for bill in region.bills if not region.is_on_sheet(bill.interval)):
        is_suspended = region.schedules[bill.interval].schedule.suspension is not None
        if is_suspended or bill.interval in region.gaps or bill.interval in ordinary:
            metered_wh[bill.interval].update((row.resource, row.energy_wh) for row in bill.rows)
    totals = _Totals()
    for interval, energies_wh in metered_wh.items():
        if interval in ordinary:
            totals.update(_deviation(region, interval, energies_wh))
            continue
        signed = region.schedules[interval]
        covered_h = Fraction(interval.duration_s if signed.suspension is None else 0, 3600)
        rows = (row for row in signed.schedule.rows if row.resource in energies_wh)
        exact = sum((energies_wh[row.resource] - row.power_w * covered_h) * row.price for row in rows)
        worth = round(Fraction(exact, 10**6 * PRICES_PER_MICRO))
        if signed.schedule.suspension is None:
            totals[Cargo.SHIFTED, interval] = worth - exchanged_micro.get(interval, 0)
        else:
            totals[Cargo.BILLED, interval] = (
                -_imports(region, interval, energies_wh) or worth
            ) + signed.schedule.transfer
            totals[Cargo.EXPORTED, interval] = sum(energies_wh.values())
    return totals


def _imports(region: RegionHistory, interval: Interval, energies_wh: Mapping[str, int]) -> int:
    """Return the worth of a region's net imports at its suspension prices, if it settles its compensation itself."""
    terms = region.schedules[interval].schedule.suspension
    if terms is None or not terms.has_own_compensation:
        return 0
    certificates = Certificates.of(region.view)
    net_wh = Counter[str]()
    for name, energy_wh in energies_wh.items():
        net_wh.update(certificates.site(region.resources[name].bus, interval).by_carrier(energy_wh))
    worth = sum(net_wh[carrier] * price for carrier, price in terms.prices_micro_per_mwh.items())
    return max(0, round(Fraction(-worth, 10**6)))


def _deviation(region: RegionHistory, interval: Interval, energies_wh: Mapping[str, int]) -> _Totals:
    """Return a region's net electric energy beyond its schedule, and its worth at the LMPs of its causes."""
    certificates = Certificates.of(region.view)
    rows = region.schedules[interval].schedule.rows
    deviations_wh = {}
    for row in (row for row in rows if row.resource in energies_wh):
        if own_wh := energies_wh[row.resource] - round(Fraction(row.power_w * interval.duration_s, 3600)):
            site = certificates.site(region.resources[row.resource].bus, interval)
            deviations_wh[row.resource] = site.by_carrier(own_wh).get(ELECTRICITY, 0)
    net_wh = sum(deviations_wh.values())
    if abs(net_wh) <= sum(own_wh != 0 for own_wh in deviations_wh.values()):
        return _Totals()
    sites = ((row, certificates.site(region.resources[row.resource].bus, interval)) for row in rows)
    electric = [row for row, site in sites if site.carrier == ELECTRICITY and not site.converts]
    weights = [max(0, deviations_wh.get(row.resource, 0) * net_wh) for row in electric]
    parts_wh = _divided(net_wh, weights if any(weights) else [1] * len(electric))
    exact = sum((part_wh * row.price for part_wh, row in zip(parts_wh, electric, strict=True)), Fraction())
    worth = round(exact / (10**6 * PRICES_PER_MICRO))
    return _Totals({(Cargo.DEVIATED_WH, interval): net_wh, (Cargo.DEVIATED, interval): worth})


def _for_deviations(stakes: Sequence[Stake]) -> list[Fraction]:
    """Return the sum that each region gets for its deviation in an ordinary interval."""
    energies_wh = [stake.deviation_wh or 0 for stake in stakes]
    opposite_wh = [-energy_wh for energy_wh in energies_wh]
    flowed_wh = min(sum(max(0, energy_wh) for energy_wh in side) for side in (energies_wh, opposite_wh))
    parts_wh = [*map(max, _divided(flowed_wh, energies_wh), _divided(flowed_wh, opposite_wh))]
    worths = [
        part_wh * stake.shifted / abs(stake.deviation_wh or 1) for part_wh, stake in zip(parts_wh, stakes, strict=True)
    ]
    rents = _divided(-sum(worths), parts_wh)
    due = [worth + max(rent, -abs(worth)) for worth, rent in zip(worths, rents, strict=True)]
    return [amount - unpaid for amount, unpaid in zip(due, _divided(sum(due), due), strict=True)]


def _claims(stakes: Sequence[Stake]) -> list[Fraction]:
    """Return the sum that each region lacks. Beside a lost interval's known deviation, it is that for its own."""
    with_gap = [stake for stake in stakes if stake.has_gap]
    if not with_gap or not all(stake.is_lost and stake.deviation_wh for stake in with_gap):
        return [Fraction(stake.claim) for stake in stakes]
    pairs = zip(stakes, _for_deviations(stakes), strict=True)
    return [Fraction(stake.claim) if stake.has_gap else due for stake, due in pairs]


def _shipped_stake(sums: _Totals, interval: Interval, stored: Stake, prepaid: int) -> Stake:
    """Return a region's stake as its shipments to and from the hub give it."""
    stated = sums.get((Cargo.BILLED, interval))
    adjustment = sums[Cargo.ADJUSTMENT, interval]
    received = sums[Cargo.AWARD, interval] + adjustment - (0 if stated is None else prepaid)
    exported_wh = sums[Cargo.EXPORTED, interval]
    shifted = sums[Cargo.SHIFTED, interval] + sums[Cargo.DEVIATED, interval]
    has_gap = (Cargo.SHIFTED, interval) in sums
    stake = Stake(stored.was_coupled, prepaid, stated, exported_wh, shifted, received, adjustment, has_gap)
    return stake if stored.deviation_wh is None else replace(stake, deviation_wh=sums[Cargo.DEVIATED_WH, interval])


def _prepaid(hub: HubHistory, interval: Interval) -> Counter[str]:
    """Return the sum that each region has received from the coupling and for metered exchange."""
    prepaid = Counter(hub.transfers.get(interval))
    for exchange in hub.exchanges:
        if exchange.interval == interval:
            prepaid.update(hub.by_region(exchange.amounts))
    return prepaid


def _adjustments(stakes: Sequence[Stake], shortfall: Fraction | int) -> list[Fraction]:
    """Return the sum that the owners of each region get, if the claims exceed the debts by `shortfall`."""
    exporters = [stake for stake in stakes if stake.exported_wh > 0]
    if shortfall < 0 and exporters:
        worth = sum(stake.stated or 0 for stake in exporters) - shortfall
        price = Fraction(worth, sum(stake.exported_wh for stake in exporters))
        lacking = [stake.exported_wh * price - (stake.stated or 0) if stake in exporters else 0 for stake in stakes]
        return _divided(-shortfall, lacking)
    sign = 1 if shortfall > 0 else -1
    had_market = any(stake.was_coupled for stake in stakes)
    limits: list[Fraction | int] = []
    for stake in stakes:
        is_suspended = stake.stated is not None and not stake.was_coupled
        rest = stake.claim if stake.has_gap or (is_suspended and had_market) else 0
        imports = -(stake.stated or 0) if is_suspended and shortfall > 0 else 0
        admitted = abs(stake.prepaid) + abs(stake.stated or 0) + 2 * abs(stake.shifted) if stake.is_lost else 0
        limits.append(max(0, sign * rest, imports) + admitted)
    return _divided(-sign * min(sign * shortfall, sum(limits)), limits)


def _divided(amount: Fraction | int, weights: Sequence[Fraction | int]) -> list[Fraction]:
    """Divide an amount in proportion to the positive weights."""
    total = sum(weight for weight in weights if weight > 0)
    return [Fraction(amount * weight, total) if weight > 0 else Fraction() for weight in weights]
