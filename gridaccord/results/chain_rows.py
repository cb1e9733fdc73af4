"""The rows that follow from the ledger of one chain alone, so that any process with this ledger can make them."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from actors.fleet.production import per_mwh
from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_MWH
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.conduct.scores import resource_entry
from coordinator.interval.metering.energy import suspected_resources
from coordinator.interval.statements.schedules import credit
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.receipt import DONE
from coordinator.market.offers import MICRO
from gridaccord.audit.ledger_blocks import kept_blocks, validator_names
from gridaccord.audit.run_ledgers import ChainFile
from gridaccord.results.economy_rows import (
    certificate_rows,
    commitment_rows,
    contract_rows,
    reserve_rows,
    response_rows,
    side_payment_rows,
)
from gridaccord.results.region_history import Bill, RegionHistory
from gridaccord.results.suspects import read_registers, suspect_rows
from gridaccord.results.tables import (
    Row,
)
from topology.units import W_PER_MW

_WH_PER_MWH = 10**6


def chain_rows(
    chain: ChainFile, region: RegionHistory | None = None, feeders: Collection[str] = ()
) -> Iterator[tuple[str, Iterable[Row]]]:
    """Yield the names of tables, each with its rows. `region` is the chain's history, unless it is a hub.

    The resources of these `feeders` get no offers and bills, because the feeders' own chains have the same energy.
    """
    yield "blocks", _block_rows(chain)
    if region is None:
        return
    yield "offers", _offer_rows(region.without(feeders))
    yield "connection_limits", _connection_rows(region)
    yield "bills", _bill_rows(region.without(feeders))
    yield "contracts", contract_rows(region)
    yield "responses", response_rows(region)
    yield "certificates_of_origin", certificate_rows(region)
    yield "commitment", commitment_rows(region)
    yield "side_payments", side_payment_rows(region)
    yield "reserves", reserve_rows(region)
    yield "suspects", suspect_rows(read_registers(chain), region)
    if not chain.is_format_2:
        yield "scores", _score_rows(region)


def _block_rows(chain: ChainFile) -> Iterator[Row]:
    names = validator_names(chain)
    for found in kept_blocks(chain):
        header, certificate = found.header, found.certificate
        count = len(decode_payload(found.block.payload))
        rejected = sum(receipt.code != DONE for receipt in found.receipts)
        yield (
            chain.name,
            header.height,
            None if certificate is None else certificate.view,
            header.epoch,
            header.time_ms,
            count,
            rejected,
            len(found.block.payload),
            None if certificate is None else [names[header.epoch][signer] for signer in certificate.signers],
            header.digest.hex(),
        )


def _offer_rows(region: RegionHistory) -> Iterator[Row]:
    for interval in sorted(region.offers):
        for name, curve in region.sorted_offers(interval).items():
            resource = region.resources[name]
            place = (interval.start_s * 1000, region.name, name, resource.bus, resource.kind)
            yield (*place, 0, curve.fixed_w / W_PER_MW, None)
            for number, step in enumerate(curve.anchored_at(None).steps, 1):
                yield (*place, number, step.width_w / W_PER_MW, step.price_micro_per_mwh / MICRO)


def _connection_rows(region: RegionHistory) -> Iterator[Row]:
    for interval, found in sorted(region.schedules.items()):
        if (limits := found.schedule.limits) is not None:
            power_w = {row.resource: row.power_w for row in found.schedule.rows}
            for row in limits.rows:
                first, net_w = region.resources[row.resources[0]], sum(power_w.get(name, 0) for name in row.resources)
                powers = (size_w / W_PER_MW for size_w in (net_w, row.export_w, row.import_w, row.beyond_w(net_w)))
                yield (
                    interval.start_s * 1000,
                    region.name,
                    row.name,
                    first.bus,
                    first.owner,
                    *powers,
                    row.is_below_floor,
                )


def _bill_rows(region: RegionHistory) -> Iterator[Row]:
    last_bills = {bill.interval: bill for bill in region.bills}
    credited: dict[Interval, dict[str, int]] = {}
    for bill in region.bills:
        yield from _rows_of_bill(region, bill, credited.setdefault(bill.interval, {}))
        if bill is last_bills[bill.interval]:
            del credited[bill.interval]


def _rows_of_bill(region: RegionHistory, bill: Bill, credited: dict[str, int]) -> Iterator[Row]:
    interval = bill.interval
    scheduled = {row.resource: row for row in region.schedules[interval].schedule.rows}
    suspected = suspected_resources(region.view, interval)
    for row in bill.rows:
        plan, resource = scheduled[row.resource], region.resources[row.resource]
        spread = region.schedules[interval].imbalance_spread
        amount = credit(plan.power_w, plan.price, row.energy_wh, interval.duration_s, spread)
        paid = amount - credited.get(row.resource, 0)
        credited[row.resource] = amount
        who = (row.resource, resource.kind, resource.owner, bill.version)
        energy = (plan.power_w * interval.duration_s / WATT_SECONDS_PER_MWH, row.energy_wh / _WH_PER_MWH)
        money = (per_mwh(plan.price), amount, amount / MICRO, paid)
        yield (
            interval.start_s * 1000, region.name, *who, *energy, row.substituted, row.resource in suspected, *money,
            bill.time_ms, bill.height,
        )  # fmt: skip


def _score_rows(region: RegionHistory) -> Iterator[Row]:
    scores = RegionIntervals.of(region.view).scores
    for owner in sorted({resource.owner for resource in region.resources.values()}):
        yield (region.name, owner, None, scores.score(owner))
        for name, resource in region.resources.items():
            if resource.owner == owner:
                yield (region.name, owner, name, scores.score(resource_entry(name)))
