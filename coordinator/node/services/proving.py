"""Verifies proofs on the client's side. The client trusts a genesis document, but not the node that replies."""

from __future__ import annotations

from coordinator.consensus.certificate import decode_certificate
from coordinator.consensus.errors import InvalidCertificate
from coordinator.consensus.header import Header, decode_header
from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import InvalidProof, OpeningError
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.records import Account
from coordinator.ledger.formats.state_tree import StateProof, verify_state
from coordinator.ledger.machine.boundary import decode_boundary, follow
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.proofs import proofs
from protos.gridaccord.v1 import service_pb2 as pb


def verify_finality(proof: pb.FinalityProof, genesis: Genesis, scheme: Scheme) -> Header:
    """Check the proof that a block is final, and return its header. Raises InvalidProof, DecodeError."""
    client = follow(genesis, map(decode_boundary, proof.boundaries), scheme)
    certified, header = decode_header(proof.certified), decode_header(proof.header)
    try:
        client.verify(certified, decode_certificate(proof.certificate))
        if certified.chain_id != genesis.chain_id:
            raise InvalidProof("the header belongs to another chain")
    except InvalidCertificate as error:
        raise InvalidProof(f"finality of height {header.height}: {error}") from None
    proofs.verify_history(header, certified, proof.history)
    return header


def verify_account(
    proof: pb.StateEntryProof, owner: str, asset: str, genesis: Genesis, scheme: Scheme
) -> tuple[Header, Account]:
    """Return the header of a final block, and the account as it was after that block.

    The account is empty if the proof shows that it does not exist.
    """
    header, key = verify_finality(proof.finality, genesis, scheme), Account.key(owner, asset)
    value = proof.value if proof.present else None
    try:
        verify_state(header.state_root, key, value, StateProof.decode(proof.proof))
    except OpeningError as error:
        raise InvalidProof(f"account {owner} {asset}: {error}") from None
    return header, Account() if value is None else Account.decode(value)


def verify_receipt(proof: pb.ReceiptProof, digest: bytes, genesis: Genesis, scheme: Scheme) -> tuple[Header, Receipt]:
    """Return the header of the block that contains a transaction, and the transaction's receipt."""
    header = verify_finality(proof.finality, genesis, scheme)
    receipt = proofs.verify_receipt(header, proof.receipt, proof.receipts, proof.inclusion)
    if receipt.transaction != digest:
        raise InvalidProof("the receipt belongs to another transaction")
    return header, receipt
