"""Checks of contracts, certificates of origin, and shipments (money or certificates sent between regions).

The amounts are computed again from the bills and transactions in the blocks, and compared with the chain's state.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.escrow.protocol.types import Leg
from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.extensions.contracts.chain.grants import has_sales
from coordinator.extensions.contracts.origin import Certificates, Claim, Reissue, Transfer
from coordinator.extensions.contracts.terms import RENT
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.shipments import Cargo, Shipment
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import Interval
from gridaccord.results.hub_history import Shipments
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.contract_rules import Settled, due_micro, funded_micro
from gridaccord.verification.grant_rules import wrongly_granted
from gridaccord.verification.verdict import Check

_History = Mapping[Interval, Settled]
_Shipped = Sequence[tuple[str, Shipment]]
_Place = tuple[Interval, str]
_Miss = tuple[_Place, int]
_PPM = 10**6


def check_contracts(check: Check, region: RegionHistory, history: _History) -> None:
    """Check that each contract has paid the amount that follows from its terms, the bills and the schedules."""
    contracts, books = RegionContracts.of(region.view), RegionIntervals.of(region.view)
    known = contracts.all()
    for interval in history:
        # The chain forgets old payments, and may not have made the latest ones yet.
        if not history[interval].billed or contracts.is_due(interval) or books.is_settled(interval):
            continue
        terms = {number: one.terms for number, one in known.items() if one.is_in_force(interval)}
        due = {
            number: due_micro(one, region, history, interval, contracts.events(one)) for number, one in terms.items()
        }
        due |= funded_micro({number: due[number] for number in due if terms[number].payer == RENT}, region, interval)
        for number in wrongly_granted(region, history[interval], known) if has_sales(contracts.records) else ():
            check.add_condition(
                False, interval, region.name, known[number].terms.name, "it is granted the wrong energy"
            )
        paid = contracts.paid(interval)
        for number, amount in due.items():
            check.add_deviation(abs(amount - paid.get(number, 0)), interval, region.name, terms[number].name)


def check_deliveries(check: Check, region: RegionHistory, shipped: _Shipped) -> None:
    """Check that a region has received only shipments that were sent to it or returned to it."""
    known = Counter(replace(one, region=sender) for sender, one in shipped if one.region == region.name)
    own = [one for sender, one in shipped if sender == region.name]
    known.update(one.returned() if one.has_route else one for one in own if one.cargo is Cargo.MONEY)
    known.update(replace(one, cargo=Cargo.REFUSED) for one in own if one.cargo is Cargo.CLAIM)
    for one, count in Counter(shipment for shipment in region.delivered if not shipment.cargo.is_with_hub).items():
        element = f"shipment for {one.party}"
        check.add_condition(count <= known[one], one.interval, region.name, element, "the hub did not forward it")


def check_shipped_money(check: Check, shipments: Shipments, netted: Sequence[Leg]) -> None:
    """Check the money that the hub has paid to each region for shipments.

    A region must get the money shipped to it, minus the money that it shipped to others. `netted` lists the credits and
    debits with which the hub has settled shipments.
    """
    for region, incoming in shipments.forwarded.items():
        outgoing = [one for sender, one in shipments.sent if sender == region]
        due = _money_micro(incoming) - _money_micro(outgoing) - shipments.unnetted_micro.get(region, 0)
        paid = sum(leg.amount for leg in netted if leg.account == collateral_account(region))
        check.add_deviation(abs(paid - due), None, region, "nettings of shipments")


def _money_micro(shipments: Sequence[Shipment]) -> int:
    return sum(one.amount for one in shipments if one.cargo is Cargo.MONEY)


def check_certificates(check: Check, region: RegionHistory, history: _History, shipped: _Shipped) -> None:
    """Check that all unexpired certificates of origin were issued, traded and claimed correctly."""
    books = RegionIntervals.of(region.view)
    imported = [one for sender, one in shipped if sender == region.name and one.cargo is Cargo.CLAIMED]
    for (interval, name), miss_wh in (*_issued(region, history), *_held(region), *_claimed(region, imported)):
        if not books.is_settled(interval):
            check.add_deviation(abs(miss_wh), interval, region.name, name)


def _site(region: RegionHistory, resource: str, interval: Interval) -> Site:
    return Certificates.of(region.view).site(region.resources[resource].bus, interval)


def _issued(region: RegionHistory, history: _History) -> Iterator[_Miss]:
    """Check the issued certificates.

    A renewable unit must get certificates for exactly the energy that it injected. A store may get no more than it
    injected, and no more than it requested in `Reissue` transactions.
    """
    certificates, reissued_wh = Certificates.of(region.view), Counter[_Place]()
    for _, use in region.certificate_uses:
        reissued_wh[use.interval, use.resource] += use.energy_wh if isinstance(use, Reissue) else 0
    issued_wh = {place: lot.issued_wh for place, lot in certificates.lots().items()}
    kinds = certificates.rules.kinds
    for interval, settled in history.items():
        for name, row in settled.billed.items():
            place, injected_wh = (interval, name), 0 if row.substituted else max(0, row.energy_wh)
            if region.resources[name].kind in kinds:
                due_wh = 0 if _site(region, name, interval).converts else injected_wh
                yield place, issued_wh.pop(place, 0) - due_wh
            elif place in issued_wh:
                yield place, max(0, issued_wh.pop(place) - min(injected_wh, reissued_wh[place]))
    yield from issued_wh.items()


def _held(region: RegionHistory) -> Iterator[_Miss]:
    """Check that each owner holds the certificates that it received, less those that it has sold or claimed."""
    certificates, left_wh = Certificates.of(region.view), Counter[tuple[Interval, str, str]]()
    for (interval, unit), lot in certificates.lots().items():
        left_wh[interval, unit, lot.owner] += lot.issued_wh + lot.short_wh - lot.reserve_wh
    for signer, use in region.certificate_uses:
        left_wh[use.interval, use.resource, signer] -= 0 if isinstance(use, Reissue) else use.energy_wh
        if isinstance(use, Transfer):
            left_wh[use.interval, use.resource, use.to] += use.energy_wh
    for one in region.delivered:
        if one.cargo is Cargo.REFUSED:
            left_wh[one.interval, one.resource, one.party] += one.amount
    for interval, unit, owner, energy_wh in certificates.holdings():
        left_wh[interval, unit, owner] -= energy_wh
    return (((interval, f"{unit} of {owner}"), miss_wh) for (interval, unit, owner), miss_wh in left_wh.items())


def _claimed(region: RegionHistory, imported: Sequence[Shipment]) -> Iterator[_Miss]:
    """Check the certificates that consumers have claimed.

    A consumer claims a certificate to show that its energy was renewable. It may claim no more than its meter shows.
    The region's scheduled import limits the total of all claims from other regions.

    A store claims certificates while it charges. When it discharges, it may get new certificates (a reissue) for at
    most the claimed energy, minus its losses.
    """
    claimed_wh, reissued_wh, imported_wh = Counter[_Place](), Counter[_Place](), Counter[_Place]()
    for _, use in region.certificate_uses:
        if isinstance(use, Claim) and use.region in ("", region.name):
            claimed_wh[use.interval, use.meter] += use.energy_wh
        elif isinstance(use, Reissue):
            reissued_wh[use.charged, use.resource] += use.energy_wh
    for one in imported:
        claimed_wh[one.interval, one.meter] += one.amount
        imported_wh[one.interval, one.carrier] += one.amount
    for (interval, meter), energy_wh in claimed_wh.items():
        rows = (row for bill in region.bills_of(interval) for row in bill.rows if row.resource == meter)
        used_wh = max(
            (-_site(region, meter, interval).injected(row.energy_wh) for row in rows if not row.substituted), default=0
        )
        yield (interval, f"claims for {meter}"), max(0, energy_wh - used_wh)
    kept_ppm = _PPM - Certificates.of(region.view).rules.loss_ppm
    for place, energy_wh in reissued_wh.items():
        yield place, max(0, energy_wh - claimed_wh[place] * kept_ppm // _PPM)
    for (interval, carrier), energy_wh in imported_wh.items():
        plans = region.schedules[interval].schedule.rows
        import_w = -sum(_site(region, row.resource, interval).by_carrier(row.power_w).get(carrier, 0) for row in plans)
        yield (interval, "claims from other regions"), max(0, energy_wh - import_w * interval.duration_s // 3600)
