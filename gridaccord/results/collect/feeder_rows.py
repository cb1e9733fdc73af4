"""The rows about feeders that bid in their parents: their results, and their grids if there is no whole grid."""

from __future__ import annotations

from collections.abc import Iterator

from actors.fleet.production import per_mwh
from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from coordinator.market.voltages import Voltages
from gridaccord.results.collect.own_rows import Identities, TableParts, region_row
from gridaccord.results.collect.record import RunRecord
from gridaccord.results.interval_outcome import flow_columns
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.settlement_rows import credits
from gridaccord.results.tables import Row
from gridaccord.simulation.incidents.feeders import currents_mva
from topology.grid import ELECTRICITY, INSIDE
from topology.units import UNLIMITED_W, W_PER_MW

_WH_PER_MWH = 10**6


def bidding_rows(record: RunRecord) -> Iterator[Row]:
    """Yield the rows of the table `bidding_feeders`. Each has what the ledgers of the feeder and its parent show."""
    histories = {region.name: region for region in record.histories}
    for parent in record.histories:
        for interval in sorted(parent.schedules) if parent.feeder_rows else ():
            credit_micro = credits(parent, interval)
            metered_wh = {row.resource: row.energy_wh for bill in parent.bills_of(interval) for row in bill.rows}
            for resource, name in parent.feeder_gaps.feeders.items():
                if (row := parent.feeder_rows.get(resource, {}).get(interval)) is None:
                    continue
                curve = parent.offers[interval][resource]
                gap = parent.feeder_gaps.signed.get((interval, name))
                yield (
                    interval.start_s * 1000,
                    name,
                    parent.name,
                    parent.resources[resource].bus,
                    curve.lowest_w / W_PER_MW,
                    curve.highest_w / W_PER_MW,
                    row.power_w / W_PER_MW,
                    per_mwh(row.price),
                    *_division(histories.get(name), interval),
                    gap is not None and not gap.unproven,
                    None if gap is None else gap.micro_per_h / MICRO,
                    metered_wh[resource] / _WH_PER_MWH if resource in metered_wh else None,
                    credit_micro.get(resource),
                )
    for feeder in (feeder for feeder in record.feeders if feeder.parent not in histories):
        for interval, signed in sorted(feeder.history.schedules.items()):
            division = signed.schedule.division
            assert division is not None, "a feeder's chain takes no schedule without a division"
            own_curve = feeder.history.curves.get(interval)
            gap = feeder.history.feeder_gaps.total(interval)
            yield (
                interval.start_s * 1000,
                feeder.name,
                feeder.parent,
                feeder.network.bus_ids[0],
                None if own_curve is None else own_curve.lowest_w / W_PER_MW,
                None if own_curve is None else own_curve.highest_w / W_PER_MW,
                None if signed.is_alone else division.export_w / W_PER_MW,
                per_mwh(division.price),
                *_division(feeder.history, interval),
                not gap.unproven,
                gap.micro_per_h / MICRO,
                None,
                None,
            )


def _division(feeder: RegionHistory | None, interval: Interval) -> Row:
    """Return a feeder's own export, and whether it has followed its instruction."""
    signed = None if feeder is None else feeder.schedules.get(interval)
    if signed is None or signed.schedule.division is None:
        return None, None if feeder is None else False
    return signed.schedule.division.export_w / W_PER_MW, not signed.is_alone


def curve_rows(record: RunRecord) -> Iterator[Row]:
    """Yield the rows of the table `feeder_curves`. A curve is the one that the parent has cleared, if that is known."""
    curves = {feeder.name: feeder.history.curves for feeder in record.feeders}
    for parent in record.histories:
        for resource, name in parent.feeder_gaps.feeders.items():
            curves[name] = {at: offers[resource] for at, offers in parent.offers.items() if resource in offers}
    for name, own in curves.items():
        for interval, curve in sorted(own.items()):
            place = (interval.start_s * 1000, name)
            yield (*place, 0, curve.fixed_w / W_PER_MW, None)
            for number, step in enumerate(curve.anchored_at(None).steps, 1):
                yield (*place, number, step.width_w / W_PER_MW, step.price_micro_per_mwh / MICRO)


def current_rows(name: str, interval: Interval, stated: Voltages) -> Iterator[Row]:
    """Yield a feeder's rows of the table `feeder_currents`, from the voltages that its schedule states."""
    for placed in stated.feeders:
        current_mva = currents_mva(placed)
        for branch, rating_va in zip(placed.feeder.branch_ids, placed.feeder.rating_va.tolist(), strict=True):
            if rating_va < UNLIMITED_W:
                yield (interval.start_s * 1000, name, branch, current_mva[branch], rating_va / W_PER_MW)


def own_feeder_rows(record: RunRecord, identities: Identities) -> TableParts:
    """Yield the feeders' rows of `regions`, `prices` and `flows`, for an organization that lacks some regions."""
    regions = {region.name: region for region in record.regions}
    for feeder in record.feeders:
        for interval, outcome in sorted(feeder.outcomes.items()):
            start_ms = interval.start_s * 1000
            network = outcome.network
            buses = [*zip(network.bus_ids, network.carriers, outcome.price.tolist(), strict=True)][1:]
            yield "prices", [(start_ms, feeder.name, *bus, None, None, None, None) for bus in buses if bus[1] != INSIDE]
            lmps = [price for _, carrier, price in buses if carrier == ELECTRICITY]
            yield "regions", [region_row(regions[feeder.name], network, interval, lmps, identities[feeder.name])]
            for branch, name in enumerate(network.branch_ids):
                ends = (network.bus_ids[network.from_bus[branch]], network.bus_ids[network.to_bus[branch]])
                limits_w = (network.flow_min_w[branch], network.flow_max_w[branch])
                columns = flow_columns(outcome.flow_w[branch], *limits_w, outcome.shadow_price[branch])
                yield "flows", [(start_ms, name, *ends, feeder.name, *columns)]


def remittance_rows(record: RunRecord) -> Iterator[Row]:
    """Yield the rows of the table `remittances`. Without all parents' ledgers, an address may lack its beginning."""
    addresses = record.addresses
    for region in record.histories if any(region.feeder_gaps for region in record.histories) else ():
        here = addresses.get(region.name, f"{region.feeder_gaps.parent}/{region.name}")
        books = RegionContracts.of(region.view)
        known = {number: one for number, one in books.all().items() if one.terms.payer_region or one.terms.payee_region}
        for interval in region.schedules if known else ():
            for number, amount in books.paid(interval).items():
                if amount and (contract := known.get(number)):
                    terms = contract.terms
                    sides = [(terms.payer, terms.payer_region or here), (terms.payee, terms.payee_region or here)]
                    payer, payee = sides if amount > 0 else reversed(sides)
                    yield (interval.start_s * 1000, *payer, *payee, terms.name, abs(amount), not contract.owed)
        for gate, signer, sent in region.mail.remittances:
            start_ms = None if gate is None else gate.start_s * 1000
            yield (start_ms, signer, here, sent.to, sent.region, None, sent.amount, True)
