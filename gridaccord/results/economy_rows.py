"""The payments of contracts, the responses to events, and the certificates of origin on a region's chain."""

from __future__ import annotations

from collections.abc import Iterator

from actors.fleet.production import per_mwh
from coordinator.economy.baseline import baseline_wh
from coordinator.economy.contracts import RegionContracts
from coordinator.economy.origin import Certificates
from coordinator.interval.chain.region import RegionIntervals
from coordinator.market.offers import MICRO
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import Row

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
    for day, found in region.day_ahead.days.items():
        for line in found.lines or ():
            of_unit = (line.resource, line.cost / MICRO, line.revenue / MICRO, None)
            basis = of_unit if line.resource else (None, None, None, line.withdrawn_wh / 10**6)
            yield (day.start_s * 1000, region.name, line.owner, *basis, line.amount, line.amount / MICRO)
