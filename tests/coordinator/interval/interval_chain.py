"""A chain in memory that takes part in intervals, with signed statements of its validators and proofs of events."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from coordinator.extensions.treasury.module import TREASURY
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import Topic
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.history import prove_leaf
from coordinator.ledger.proofs.proofs import EventProof
from coordinator.ledger.storage.store import Finalized
from protos.gridaccord.v1.ledger_pb2 import NewDevice
from tests.coordinator.escrow.test_escrow_ledger import EscrowChain
from tests.coordinator.ledger.support import MILLION, VALIDATORS

Request = tuple[str, bytes]
COLLATERAL = 10**6 * MILLION
CREDIT = 10**8 * MILLION
QUORUM = VALIDATORS[:3]


@dataclass
class IntervalChain(EscrowChain):
    """An escrow chain whose participants have credit."""

    def __post_init__(self) -> None:
        # A stored ledger is audited with the modules that every node runs.
        if self.path is not None and TREASURY not in self.modules:
            self.modules = (*self.modules, TREASURY)
        super().__post_init__()

    def content(self) -> dict[str, object]:
        owners = ("alice", "bob")
        accounts = [{"owner": name, "asset": "EUR", "balance": 0, "credit_limit": CREDIT} for name in owners]
        return {**super().content(), "accounts": accounts}

    def grow(self, requests: Sequence[tuple[str, Request]]) -> Finalized:
        """Add a block with these transactions. Each request comes with its signer."""
        ahead: dict[str, int] = {}
        signed = []
        for signer, (kind, content) in requests:
            signed.append(self.transaction(signer, kind, content, ahead=ahead.get(signer, 0)))
            ahead[signer] = ahead.get(signer, 0) + 1
        self.blocks.append(self.make(*signed))
        return self.blocks[-1]

    def statement(
        self, topic: Topic, message: bytes, target: IntervalChain | None = None, signers: Sequence[str] = QUORUM
    ) -> Request:
        """Return a transaction with a message that these validators have signed. `target` is this chain by default."""
        validators = self.state.epoch_configs()[0].validators
        statement = Statement(validators.chain_id, validators.epoch, topic, message)
        signed = statement.signed_bytes((target or self).chain_id)
        places = {name: validators.index_of(self.key(name)) for name in signers}
        signatures = [(place, self.signer(name).sign(signed)) for name, place in places.items() if place is not None]
        return STATEMENT, replace(statement, signatures=tuple(sorted(signatures))).encode()


def event_proof(chain: IntervalChain, kind: str) -> bytes:
    """Return a proof of the last event of a kind."""
    for finalized in reversed(chain.blocks):
        leaves = [receipt.encode() for receipt in finalized.applied.receipts]
        for place, receipt in enumerate(finalized.applied.receipts):
            for number, event in enumerate(receipt.events):
                if event.kind == kind:
                    assert finalized.certificate is not None
                    header, path = finalized.block.header, prove_leaf(leaves, place)
                    return EventProof(
                        finalized.certificate, header, (), header, leaves[place], path, len(leaves), number
                    ).encode()
    raise AssertionError("no such event")


def register_meter(chain: IntervalChain, device: str, owner: str) -> None:
    """Register a meter with a key of its own."""
    possession = prove_possession(chain.signer(device), chain.chain_id, KeyClaim(Holder.DEVICE, device, owner, owner))
    content = NewDevice(device=device, public_key=chain.key(device), possession=possession).SerializeToString()
    assert chain.block(("register_device", content), signer=owner) == [""]
