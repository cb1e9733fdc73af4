"""Keeps a gateway with a key of its own from changing bills that are paid. It holds its meters' keys, after all."""

from __future__ import annotations

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.chain.region import NAME, RegionIntervals
from coordinator.interval.chain.region.books import SCHEDULE_KEY
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Flaw
from coordinator.ledger.formats.column import Column
from coordinator.ledger.formats.meter_batch import decode_batch_arrays
from coordinator.ledger.machine.meter_log import log_of
from coordinator.ledger.machine.readings import flawed
from coordinator.ledger.storage.store import Store
from coordinator.node.network.client import correction_bytes
from coordinator.node.services.queries import Queries
from coordinator.node.setup.credential_files import GATEWAY_KEY, is_shared
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import Identity
from protos.gridaccord.v1 import service_pb2 as pb

_REMEDY = "send it from the node's folder, which has the organization's key"


async def check_gateway_readings(
    home: Home, reader: Queries, caller: Identity, first: pb.ReadingsPart, encoded: bytes
) -> None:
    """Raise InvalidReadings if a batch changes the past, but may come from such a gateway. Raises DecodeError."""
    # Certificates from releases up to 0.8.0 do not say that a gateway shares them. Only their own node knows it.
    is_own = caller.organization == home.settings.organization
    is_gateway = caller.is_shared or (is_own and is_shared(home.path, GATEWAY_KEY.stem))
    message = correction_bytes(first.chain_id, encoded)
    if is_gateway and not Ed25519Scheme().verify(caller.public_key, message, first.signature):
        await reader.read(_check_batch, encoded)


def _check_batch(store: Store, encoded: bytes) -> None:
    for column in (signed.column for signed in decode_batch_arrays(encoded).columns):
        if column.version:
            raise flawed(Flaw.BAD_VERSION, column, f"a gateway with its own key cannot correct a reading; {_REMEDY}")
        if store.genesis.has_module(NAME) and _precedes_measured_bill(store, column):
            raise flawed(Flaw.TOO_LATE, column, f"a later bill was paid before this meter was registered; {_REMEDY}")


def _precedes_measured_bill(store: Store, column: Column) -> bool:
    """Return whether a new meter would add energy to an interval that other meters have measured without it.

    An interval that ends after the registration may get the meter's readings, like any late ones.
    """
    view = store.state.view
    parsed = parse_register_name(column.device)
    height = log_of(view, column.device).registered_height
    if parsed is None or height < store.first_height:
        return False
    registered_s = store.headers(height, 1)[0].time_ms // 1000
    first_read_s = column.start_s + column.duration_s
    if first_read_s >= registered_s:
        return False
    region = RegionIntervals.of(view)
    # The key of an interval begins with its start, and no interval is shorter than this one.
    for interval in region.intervals_under(SCHEDULE_KEY, SCHEDULE_KEY + Interval(column.start_s, 1).encode()):
        if interval.end_s > registered_s:
            break
        bill = region.position(interval, parsed[0])
        if interval.end_s > first_read_s and bill and bill.version and not bill.substituted:
            return True
    return False
