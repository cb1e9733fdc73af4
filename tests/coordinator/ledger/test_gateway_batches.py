"""A gateway's signature replaces the checks of its own devices, if genesis allows it. Audits still find forgeries."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks.ledger import check_block_readings
from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.errors import Flaw, GenesisError, InvalidReadings
from coordinator.ledger.formats.column import SignedColumn, sign_column
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.formats.transaction import SignedTransaction
from coordinator.ledger.machine.gateway_batches import gateway_batch
from coordinator.ledger.machine.readings import PendingReadings
from coordinator.ledger.machine.registry import set_frozen
from coordinator.ledger.proofs.audit import AuditReport, audit
from coordinator.ledger.storage.snapshot import write_snapshot
from coordinator.node.readings.checks import BatchChecks
from coordinator.node.readings.exchange import Wanted
from tests.coordinator.ledger.support import DEVICES, QUARTER_S, TIME_MS, Chain, decode_batch

NOW_S = TIME_MS // 1000 + 1
LAST_S = NOW_S // QUARTER_S * QUARTER_S - QUARTER_S
OWN = "meter-a"
OWNER = DEVICES[OWN]
FOREIGN, OTHER = next((device, owner) for device, owner in DEVICES.items() if owner != OWNER)


class Node:
    """A chain with a validator's checks of batches. It counts the signatures of devices that they verify."""

    def __init__(self, folder: Path, choice: str = "owners") -> None:
        self.chain = Chain(path=folder / f"{choice}.sqlite", parameters={"gateway_batches": choice})
        assert self.chain.store is not None
        self.store, self.checks, self.verified = self.chain.store, BatchChecks(), 0
        self.checks._scheme = self
        self.checks.open(self.store, folder / f"{choice}-batches.sqlite")

    def verify(self, public_key: bytes, message: bytes, signature: bytes) -> bool:
        self.verified += public_key in map(self.chain.key, DEVICES)
        return Ed25519Scheme().verify(public_key, message, signature)

    def column(self, device: str, signer: str = "", register_wh: int = 5) -> SignedColumn:
        column = self.chain.column(device, LAST_S, [register_wh]).column
        return sign_column(self.chain.signer(signer or device), self.chain.chain_id, column)

    def signed(self, *columns: SignedColumn, gateway: str = OWNER, key: str = "") -> MeterBatch:
        return gateway_batch(self.chain.signer(key or gateway), gateway, self.chain.chain_id, columns)

    def accept(self, batch: MeterBatch) -> Wanted:
        return self.checks.accept(batch.encode(), self.chain.state, (), NOW_S)

    def transaction(self, batch: MeterBatch) -> SignedTransaction:
        return self.chain.transaction(OWNER, "readings", self.accept(batch).commitment.SerializeToString())

    def commit(self, batch: MeterBatch) -> None:
        before, final = self.chain.state, self.chain.make(self.transaction(batch), batches={0: batch})
        assert [receipt.code for receipt in final.applied.receipts] == ["", ""]
        self.checks.check_block((), before, final.block, final.applied)
        pending = PendingReadings(self.store.readings)
        check_block_readings(before, final.block, final.applied, final.batches, pending, self.chain.scheme)
        self.store.commit([final])

    def audit(self) -> AuditReport:
        return audit(self.store.path, self.chain.modules, Ed25519Scheme())

    def flaw(self, batch: MeterBatch) -> str:
        with pytest.raises(InvalidReadings) as refused:
            self.accept(batch)
        return refused.value.refusal.code


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


def test_validators_verify_only_the_devices_of_others_and_keep_all_signatures(node: Node) -> None:
    batch = node.signed(node.column(OWN), node.column(FOREIGN))
    assert decode_batch(batch.encode()) == batch
    node.commit(batch)
    stored, report = node.store.readings.batch(1, 0), node.audit()
    assert stored is not None
    assert (node.verified, stored.columns) == (1, batch.columns)
    assert (report.finding, report.readings, report.disputed) == (None, 2, ())


def test_an_audit_names_the_gateway_that_vouched_for_a_forgery(node: Node) -> None:
    node.commit(node.signed(node.column(OWN, signer=OWNER)))
    report = node.audit()
    assert (report.finding, report.readings_disputed) == (None, 1)
    assert report.disputed[0].startswith(f"height 1: {OWN}, interval at {LAST_S} s: the gateway of {OWNER} vouched")


def test_the_audit_of_a_snapshot_names_that_gateway_too(node: Node, tmp_path: Path) -> None:
    node.commit(node.signed(node.column(OWN, signer=OWNER), node.column(FOREIGN)))
    write_snapshot(node.store.path, tmp_path / "snapshot.sqlite")
    report = audit(tmp_path / "snapshot.sqlite", node.chain.modules, Ed25519Scheme())
    assert (report.finding, report.base_height, report.readings_disputed) == (None, 1, 1)
    assert report.disputed == node.audit().disputed


def test_a_changed_signature_in_the_ledger_is_not_blamed_on_the_gateway(node: Node) -> None:
    node.commit(node.signed(node.column(OWN)))
    node.store._connection.execute("UPDATE reading_signatures SET signatures = zeroblob(length(signatures))")
    report = node.audit()
    assert "the signature was not made by this device" in str(report.finding)
    assert not report.disputed


def test_only_the_signature_of_the_owner_counts(node: Node) -> None:
    forged = node.column(OWN, signer=OWNER)
    signed, honest = node.signed(forged), node.signed(node.column(OWN))
    for batch in (
        node.signed(forged, gateway=OTHER),
        node.signed(forged, key=OTHER),
        node.signed(forged, gateway="stranger"),
        node.signed(node.column(FOREIGN, signer=OWNER)),
        replace(signed, gateway="", gateway_signature=b""),
        replace(signed, gateway_signature=honest.gateway_signature),
        replace(honest, columns=signed.columns),
    ):
        assert node.flaw(batch) == Flaw.BAD_SIGNATURE
    view = node.chain.state.view
    set_frozen(view, OWNER, True)
    node.chain.state = replace(node.chain.state, tree=view.tree)
    assert node.flaw(signed) == Flaw.BAD_SIGNATURE


def test_all_other_rules_still_apply(node: Node) -> None:
    assert node.flaw(node.signed(node.column("unregistered"))) == Flaw.UNKNOWN_DEVICE
    assert node.flaw(node.signed(node.column(OWN, register_wh=-1))) == Flaw.BAD_REGISTER
    node.commit(batch := node.signed(node.column(OWN)))
    assert node.flaw(batch) == Flaw.DELIVERED_BEFORE


def test_a_copy_is_judged_by_the_gateway_signature_on_the_chain(node: Node) -> None:
    batch, state = node.signed(node.column(OWN, signer=OWNER)), node.chain.state
    from_ledger = replace(batch, gateway="", gateway_signature=b"")
    with pytest.raises(InvalidReadings):
        node.checks.keep(replace(batch, columns=(node.column(OWN, OTHER),)).encode(), Wanted(batch.commitment), state)
    node.checks.keep(from_ledger.encode(), Wanted(batch.commitment), state)
    assert node.checks.copy(Wanted(batch.commitment), state) == from_ledger
    assert node.checks.copy(Wanted(from_ledger.commitment), state) is None


def test_without_the_choice_of_genesis_a_gateway_signature_has_no_effect(tmp_path: Path) -> None:
    node = Node(tmp_path, "none")
    assert node.flaw(node.signed(node.column(OWN, signer=OWNER))) == Flaw.BAD_SIGNATURE
    node.commit(batch := node.signed(node.column(OWN)))
    assert node.audit().finding is None
    assert node.chain.add(node.chain.readings(OWNER, batch)).receipts[0].code == "malformed"


def test_a_batch_that_comes_again_without_its_faulty_column_is_not_verified_twice(node: Node) -> None:
    good = node.column(OWN)
    assert node.flaw(MeterBatch(bytes(16), (good, node.column(FOREIGN, register_wh=-1)))) == Flaw.BAD_REGISTER
    assert node.flaw(MeterBatch(bytes(16), (replace(good, signature=bytes(64)),))) == Flaw.BAD_SIGNATURE
    node.verified = 0
    node.accept(MeterBatch(bytes(16), (good,)))
    assert node.verified == 0


def test_wrong_choices_and_signatures_are_refused_with_a_reason(node: Node) -> None:
    with pytest.raises(GenesisError, match="write owners or none"):
        Chain(parameters={"gateway_batches": "yes"})
    with pytest.raises(DecodeError, match="a signature of 64 bytes"):
        decode_batch(replace(node.signed(node.column(OWN)), gateway_signature=b"short").encode())
