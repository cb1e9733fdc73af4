"""Who may register which meter."""

from __future__ import annotations

from coordinator.interval.chain.region.books import (
    RegionIntervals,
)
from coordinator.interval.conduct.meter_names import CHECK, FEEDER, operator_key, parse_register_name
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.envelope import PAYLOAD_MAX
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.records import checked_name
from coordinator.ledger.machine.view import Context
from protos.gridaccord.v1 import ledger_pb2 as pb


def check_meter_name(books: RegionIntervals, device: str, signer: str) -> None:
    """Raise Rejected if this device name is reserved for somebody else's meter."""
    if device.endswith(CHECK):
        rules = books.suspects.rules
        is_allowed, holder = rules is not None and signer in rules.accredited, "an accredited participant"
    elif device.endswith(FEEDER):
        is_allowed, holder = signer == books.parameters.operator, "the operator of the grid"
    elif parsed := parse_register_name(device):
        resource = books.resource(parsed[0])
        owner = books.ties.owners().get(parsed[0]) if resource is None else resource.owner
        is_allowed, holder = signer == owner, f"the owner of a resource or tie-line named {parsed[0]}"
        if resource is not None:
            is_allowed, holder = signer in (owner, books.parameters.operator), f"{holder}, or the grid's operator,"
        elif owner is None:
            is_allowed = books.context.view.get(operator_key(parsed[0], signer)) is not None
    else:
        return
    if not is_allowed:
        raise Rejected("not_owner", f"only {holder} can register the meter {device}")


def guard_device(context: Context, content: bytes) -> None:
    device = checked_name(parse(pb.NewDevice, content, PAYLOAD_MAX).device)
    check_meter_name(RegionIntervals(context), device, context.signer)
