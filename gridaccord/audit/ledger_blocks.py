"""Reads the blocks of a ledger file, and can execute them again."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from sqlite3 import Connection

from coordinator.consensus.certificate import Certificate, decode_certificate
from coordinator.consensus.header import Header, decode_header
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.block import Block, decode_payload
from coordinator.ledger.formats.receipt import DONE, Receipt
from coordinator.ledger.formats.transaction import Transaction
from coordinator.ledger.machine.boundary import decode_boundary
from coordinator.ledger.machine.genesis import machine_of, start
from coordinator.ledger.machine.registry import CURRENT, NEXT, committee
from coordinator.ledger.machine.state import Applied
from coordinator.ledger.storage.database import is_format_2
from coordinator.migration.blocks import Translator, translated_receipt
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.run_ledgers import ChainFile

_BLOCKS = (
    "SELECT blocks.header, blocks.payload, certificates.certificate FROM blocks"
    " LEFT JOIN certificates USING (height) WHERE height > 0 ORDER BY height"
)
_RECEIPTS = "SELECT receipt FROM receipts WHERE height = ? ORDER BY place"


@dataclass(frozen=True, slots=True)
class LedgerBlock:
    """A final block. If its `certificate` is None, the block is final because a later block has a certificate.

    There is a receipt for each transaction, and a last one for the block itself.
    """

    block: Block
    receipts: tuple[Receipt, ...]
    certificate: Certificate | None

    @property
    def header(self) -> Header:
        return self.block.header

    def done(self) -> Iterator[tuple[Transaction, Receipt]]:
        """Yield the transactions that were carried out, with their receipts."""
        for signed, receipt in zip(decode_payload(self.block.payload), self.receipts, strict=False):
            if receipt.code == DONE:
                yield signed.transaction, receipt


@dataclass(frozen=True, slots=True)
class _Format2Block(LedgerBlock):
    """`block` is as stored. The receipts and the transactions that were carried out have today's encodings."""

    translated: tuple[tuple[Transaction, Receipt], ...]

    def done(self) -> Iterator[tuple[Transaction, Receipt]]:
        return iter(self.translated)


def read_blocks(chain: ChainFile) -> Iterator[LedgerBlock]:
    """Yield all blocks after genesis, unverified. To verify them, use `coordinator.ledger.proofs.audit`."""
    chain.check_whole()
    yield from kept_blocks(chain)


def kept_blocks(chain: ChainFile) -> Iterator[LedgerBlock]:
    """Yield the blocks like `read_blocks`, even if the ledger lacks old ones."""
    with chain.reading() as connection:
        yield from blocks_of(connection)


def blocks_of(connection: Connection, *, newest_first: bool = False) -> Iterator[LedgerBlock]:
    """Yield all blocks after genesis. The caller must have opened a database transaction.

    A ledger of format 2 cannot be read with `newest_first`.
    """
    translator = Translator() if is_format_2(connection) else None
    for encoded, payload, certificate in connection.execute(_BLOCKS + " DESC" * newest_first):
        header = decode_header(encoded)
        rows = connection.execute(_RECEIPTS, (header.height,))
        receipts = tuple(Receipt.decode(row) for (row,) in rows)
        known = None if certificate is None else decode_certificate(certificate)
        block = Block(header, payload)
        if translator is None:
            yield LedgerBlock(block, receipts, known)
        else:
            receipts = tuple(map(translated_receipt, receipts))
            yield _Format2Block(block, receipts, known, translator.done(block, receipts))


def validator_names(chain: ChainFile) -> dict[int, tuple[str, ...]]:
    """Return the names of the validators by epoch, in the order of their index.

    If a validator has left the chain and its name is unknown, its key is returned in hexadecimal instead.
    """
    with chain.reading() as connection:
        rows = connection.execute("SELECT boundary FROM boundaries ORDER BY epoch").fetchall()
    view = chain.view()
    keys = [chain.genesis.validators.public_keys, *(decode_boundary(row).next_validators for (row,) in rows)]
    known = {entry["public_key"]: entry["name"] for entry in _validators(chain)}
    for slot in (CURRENT, NEXT):
        known |= {key.hex(): name for name, key in committee(view, slot).members}
    return {epoch: tuple(known.get(key.hex(), key.hex()) for key in members) for epoch, members in enumerate(keys)}


def _validators(chain: ChainFile) -> list[dict[str, str]]:
    entries = chain.genesis.content["validators"]
    assert isinstance(entries, list), "genesis has been decoded"
    return entries


def replay(chain: ChainFile) -> Iterator[tuple[LedgerBlock, Applied]]:
    """Execute the chain again from genesis. Yield each block with its result. Raises InvalidBlock."""
    machine = machine_of(chain.genesis, MODULES, Ed25519Scheme())
    state = start(chain.genesis, machine)
    for found in read_blocks(chain):
        applied = machine.apply(state, found.block, found.receipts)
        state = applied.state
        yield found, applied
