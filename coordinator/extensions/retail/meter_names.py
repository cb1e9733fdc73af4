"""Reserves the names of a connection's registers for the meter operators of its present supplier.

Any participant can enter a supply of its own for a time that no other supplier has. It could then register
`<meter>.withdrawn` before the real operator does, and a device's name is taken for good. Other operators can still
register their own metering points, such as `<meter>.withdrawn.new`. A region guards the names of its resources.

Key                 entry
holder/<meter>      the supplier that came first, or that came after all other contracts had ended
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.records import Supply
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.envelope import PAYLOAD_MAX
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.records import checked_name
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from protos.gridaccord.v1 import ledger_pb2 as pb

_HOLDER = b"holder/"


def reserve_names(context: Context, meter: str, supplier: str, known: Sequence[Supply]) -> None:
    """Note who holds a connection's names. `known` are its contracts before this supplier has changed its own."""
    if Rule.RESERVED_METERS.applies(context.view) and not _held(context, meter, known):
        holder = next((one.supplier for one in _unexpired(context, known)), supplier)
        context.records.put(_HOLDER + meter.encode(), holder.encode())


def guard_device(context: Context, content: bytes) -> None:
    """Raise Rejected if a `register_device` takes a name that is reserved for another operator."""
    if not Rule.RESERVED_METERS.applies(context.view):
        return
    device = checked_name(parse(pb.NewDevice, content, PAYLOAD_MAX).device)
    meter, point, _ = parse_register_name(device) or ("", "", 0)
    market = RegionIntervals(context)
    if meter and not point and market.resource(meter) is None and meter not in market.ties:
        supplies = SupplyBooks.of(context.view).connection(meter).supplies
        held = _held(context, meter, supplies)
        # The operator of a contract that has ended may still have to deliver its readings.
        if held and not any((one.supplier, one.operator) == (held[0].supplier, context.signer) for one in supplies):
            remedy = f"name a metering point of your own, such as {device}.new"
            raise Rejected("not_owner", f"only {held[0].operator} can register the meter {device}; {remedy}")


def _held(context: Context, meter: str, supplies: Sequence[Supply]) -> list[Supply]:
    """Return the holder's contracts that have not ended."""
    holder = context.records.get(_HOLDER + meter.encode())
    return [one for one in _unexpired(context, supplies) if one.supplier.encode() == holder]


def _unexpired(context: Context, supplies: Sequence[Supply]) -> list[Supply]:
    return [one for one in supplies if one.until_s > context.block.time_ms // 1000]
