"""Checks the meter readings that belong to a block.

The block itself contains only a hash and a summary of each batch (the commitment). A validator checks the batches
before it votes for the block.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.block import Block, decode_payload
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.receipt import DONE
from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.meter_log import MeterFacts
from coordinator.ledger.machine.readings import MeterBatch, PendingReadings, check_batch, reading_rules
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
    """The registered devices of a state. Each is looked up once, and remembered for as long as no device changes."""

    def __init__(self, state: LedgerState) -> None:
        self._tree = state.tree
        self._found: dict[str, Device] = {}

    def follow(self, state: LedgerState) -> None:
        """Answer for another state from now on."""
        if not state.tree.shares(self._tree, DEVICE):
            self._found = {}
        self._tree = state.tree

    def find(self, name: str) -> Device | None:
        """Return a device, or None if it is not registered."""
        device = self._found.get(name)
        if device is None and (entry := self._tree.get(Device.key(name))) is not None:
            device = self._found[name] = Device.decode(entry)
        return device

    def key(self, name: str) -> bytes | None:
        """Return a device's public key, or None if it is not registered."""
        device = self.find(name)
        return None if device is None else device.public_key


def device_keys(state: LedgerState) -> Callable[[str], bytes | None]:
    """Return a function that looks up a device's public key. The lookup gives None for an unregistered device."""
    return Devices(state).key


def check_block_readings(
    before: LedgerState,
    block: Block,
    applied: Applied,
    batches: Mapping[int, MeterBatch],
    pending: PendingReadings,
    scheme: Scheme,
) -> None:
    """Raise InvalidReadings unless `batches` has every batch that the block refers to, and all of them are valid.

    The keys of `batches` are the indices of the transactions in the block. `pending` must have the readings of all
    earlier blocks. This function adds the block's own readings to `pending`. After an error, do not use `pending`
    again.
    """
    commitments = committed_batches(block, applied)
    if sorted(batches) != [place for place, _ in commitments]:
        raise InvalidReadings(
            "the batches do not match the block's commitments: a batch is missing, or there is an extra one"
        )
    for place, commitment in commitments:
        check_batch(
            batches[place],
            commitment,
            pending,
            device_keys(before),
            rules=reading_rules(before.view),
            now_s=block.header.time_ms // 1000,
            chain_id=block.header.chain_id,
            scheme=scheme,
            facts=MeterFacts(before.view),
        )
