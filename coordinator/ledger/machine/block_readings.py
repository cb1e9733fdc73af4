"""Checks the meter readings that belong to a block.

The block itself contains only a hash and a summary of each batch (the commitment). A validator checks the batches
before it votes for the block.
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.block import Block, decode_payload
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.meter_batch import MeterBatch, same_readings
from coordinator.ledger.formats.receipt import DONE
from coordinator.ledger.formats.records import KEY_SIZE, Device
from coordinator.ledger.machine.gateway_batches import binds_signatures, vouching_owner
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.readings import check_signature
from coordinator.ledger.machine.state import Applied, LedgerState
from protos.gridaccord.v1 import ledger_pb2 as pb

_COMMITMENT_MAX = 2**20


def committed_batches(block: Block, applied: Applied) -> list[tuple[int, pb.ReadingsCommitment]]:
    """Return (index, commitment) for each `readings` transaction in the block that was not rejected."""
    found = []
    for place, signed in enumerate(decode_payload(block.payload)):
        if signed.transaction.kind == READINGS and applied.receipts[place].code == DONE:
            found.append((place, parse(pb.ReadingsCommitment, signed.transaction.content, _COMMITMENT_MAX)))
    return found


class Devices:
    """The registered devices of a state. Their records are not decoded, which would take longer than finding them."""

    def __init__(self, state: LedgerState) -> None:
        self._tree = state.tree

    def follow(self, state: LedgerState) -> None:
        """Answer for another state from now on."""
        self._tree = state.tree

    def find(self, name: str) -> Device | None:
        """Return a device, or None if it is not registered."""
        entry = self._tree.get(Device.key(name))
        return None if entry is None else Device.decode(entry)

    def belongs_to(self, name: str, owner: str | None) -> bool:
        """Return whether a device is registered, and has this owner."""
        return not self.foreign([name], owner)

    def key(self, name: str) -> bytes | None:
        """Return a device's public key, or None if it is not registered."""
        return self.keys([name])[0]

    def keys(self, names: Sequence[str]) -> list[bytes | None]:
        """Return `key` of each device."""
        return [entry and entry[-KEY_SIZE:] for entry in self._tree.get_each(map(Device.key, names))]

    def foreign(self, names: Sequence[str], owner: str | None) -> list[int]:
        """Return the places of the devices that do not belong to an owner."""
        if owner is None:
            return list(range(len(names)))
        own, entries = Device.start_of(owner), self._tree.get_each(map(Device.key, names))
        return [place for place, entry in enumerate(entries) if entry is None or not entry.startswith(own)]


def check_committed_batch(
    before: LedgerState, commitment: pb.ReadingsCommitment, batch: MeterBatch, scheme: Scheme
) -> None:
    """Raise InvalidReadings unless a batch matches its commitment, and has the signatures that `before` demands."""
    if not same_readings(batch.commitment, commitment):
        raise InvalidReadings("the batch does not match the hash and summary in its transaction")
    devices = Devices(before)
    chain_id = before.header.chain_id
    owner = vouching_owner(commitment, before.view, chain_id, scheme)
    owner = owner if owner and binds_signatures(batch) else None
    for signed in batch.columns:
        if not devices.belongs_to(signed.column.device, owner):
            check_signature(signed, devices.key(signed.column.device), chain_id, scheme)
