"""Audits the meter readings in a ledger of format 2: their hashes on the chain, and the signatures of their devices."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from dataclasses import replace

from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.block import Block, decode_payload
from coordinator.ledger.formats.column import SignedColumn
from coordinator.ledger.formats.envelope import PAYLOAD_MAX, Envelope
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.receipt import DONE, Receipt
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.proofs.audit_readings import all_device_keys
from coordinator.ledger.storage.reading_store import StoredReadings
from protos.gridaccord.v1 import ledger_pb2 as pb


class Format2Readings:
    """Only the last state of such a chain is known, so every key that a device has ever had counts as its key."""

    def __init__(self, connection: sqlite3.Connection, last: LedgerState, scheme: Scheme) -> None:
        self._stored = StoredReadings(connection)
        self._scheme = scheme
        self._kept_from_ms = last.header.time_ms - 1000 * reading_rules(last.view).late_limit_s
        self._keys = all_device_keys(last)

    def check(self, block: Block, receipts: Sequence[Receipt]) -> tuple[int, int]:
        """Return the numbers of a block's verified and pruned readings. Raises InvalidReadings or StoreCorrupt."""
        verified = pruned = 0
        for signed, receipt in zip(decode_payload(block.payload), receipts, strict=False):
            if signed.transaction.kind != READINGS or receipt.code != DONE:
                continue
            commitment = parse(pb.ReadingsCommitment, signed.transaction.content, PAYLOAD_MAX)
            batch = self._stored.batch(receipt.height, receipt.place)
            if batch is None and block.header.time_ms < self._kept_from_ms:
                pruned += commitment.size
                continue
            if batch is None or batch.commitment != commitment:
                raise InvalidReadings(f"the batch of transaction {receipt.place} does not match its hash on the chain")
            for column in batch.columns:
                envelope, device = _envelope(column), column.column.device
                if not any(envelope.is_signed_by(key, receipt.chain_id, self._scheme) for key in self._keys[device]):
                    raise InvalidReadings(f"{device} has not signed its readings")
            verified += batch.size
        return verified, pruned


def _envelope(signed: SignedColumn) -> Envelope:
    """In format 2, the number of readings was not repeated before the registers."""
    today, registers = signed.envelope, 8 * len(signed.column.registers_wh)
    return replace(today, payload=today.payload[: -registers - 4] + today.payload[-registers:])
