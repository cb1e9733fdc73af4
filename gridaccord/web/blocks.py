"""A block with the proof that it is final. Everybody may see every header, and a list of the hub's transactions.

The contents of transactions stay private even on the hub, because they name the sides and amounts of payments.
"""

from __future__ import annotations

import json
import re

from starlette.exceptions import HTTPException

from coordinator.consensus.header import Header
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.receipt import DONE
from coordinator.ledger.proofs.proof_file import FORMAT, ProofFile, proven_finality
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from gridaccord.web.ledgers import Chain, Folder, Json, OpenLedger


def named_chain(folder: Folder, chain_id: str) -> Chain:
    """Return the chain with this id. Raises HTTPException."""
    found = next((chain for chain in folder.chains() if chain.genesis.chain_id.hex() == chain_id), None)
    if found is None:
        raise HTTPException(404, "this server has no chain with this id; the market page lists its chains")
    return found


def checkpoint(folder: Folder, chain_id: str) -> str:
    """Return the checkpoint of a chain's last block."""
    with named_chain(folder, chain_id).opened() as ledger:
        return TrustedCheckpoint.of(ledger).text


def block_by_hash(folder: Folder, digest: str) -> Json:
    """Return a block of any chain. Raises HTTPException."""
    if not re.fullmatch("[0-9a-fA-F]{64}", digest):
        raise HTTPException(400, "the hash of a block has 64 hexadecimal digits")
    for chain in folder.chains():
        with chain.opened() as ledger:
            if header := ledger.header_by_digest(bytes.fromhex(digest)):
                return _block(chain, ledger, header)
    raise HTTPException(404, "no chain on this server has a final block with this hash")


def block_at(folder: Folder, chain_id: str, height: int) -> Json:
    """Return a block of one chain. Raises HTTPException."""
    chain = named_chain(folder, chain_id)
    with chain.opened() as ledger:
        if height > ledger.state.header.height:
            raise HTTPException(404, f"the last final block of this chain has the height {ledger.state.header.height}")
        if (first := ledger.first_height) > 1 and height < first:
            raise HTTPException(404, ledger.missing_history)
        return _block(chain, ledger, ledger.headers(height, 1)[0])


def _block(chain: Chain, ledger: OpenLedger, header: Header) -> Json:
    if not ledger.state.header.height:
        raise HTTPException(404, "the validators have not signed a block of this chain yet; try again later")
    finality = proven_finality(ledger, header)
    proof = ProofFile(FORMAT, "", "block", (), chain.genesis.identity, finality, (), None)
    transactions = _transactions(ledger, header) if chain.is_hub else None
    return {"proof": json.loads(proof.to_json()), "transactions": transactions}


def _transactions(ledger: OpenLedger, header: Header) -> list[Json]:
    block, rows = ledger.block(header.height), list[Json]()
    assert block is not None, "a stored header has a block"
    for signed, receipt in zip(decode_payload(block.payload), ledger.receipts(header.height), strict=False):
        kind = signed.transaction.kind if receipt.code == DONE else ""
        if kind == STATEMENT:
            kind += f": {Statement.decode(signed.transaction.content).topic.step.name.lower()}"
        rows.append({"digest": receipt.transaction.hex(), "kind": kind, "refused": receipt.code})
    return rows
