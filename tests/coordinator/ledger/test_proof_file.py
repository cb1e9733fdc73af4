"""Proof files across changes of validators, and forgeries by former validators and by strangers.

`verify.py` checks proof files. A party checks the evidence in a node's answer with `proven_header`.
"""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import Header, decode_header
from coordinator.consensus.validators import ValidatorSet
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.records import Account
from coordinator.ledger.machine.genesis import Format2Identity
from coordinator.ledger.machine.state import SIGNAL
from coordinator.ledger.proofs.proof_file import ProofFile, decode_proof_file, proof_of_entries, proven_header
from coordinator.ledger.storage.store import Store
from gridaccord.audit import verify
from gridaccord.cli.proofs.provable import prove_from
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.ledger.support import VALIDATORS, Chain, change

EPOCH = 4
LATER = ("v1", "v2", "v3", "alice")


def balance(chain: Chain) -> ProofFile:
    assert chain.store is not None
    return prove_from(chain.store, "account", ("bob", "EUR"))


def first_transaction(chain: Chain, height: int) -> ProofFile:
    assert chain.store is not None
    return prove_from(chain.store, "transaction", (chain.store.receipts(height)[0].transaction.hex(),))


def verified(proof: ProofFile) -> str:
    return verify.verify(proof.to_json().encode())


def assert_refused(chain: Chain, proof: ProofFile, by_party: str, by_verifier: str) -> None:
    with pytest.raises(InvalidProof, match=by_party):
        proven_header(proof, chain.scheme)
    with pytest.raises(verify.Invalid, match=by_verifier):
        verified(proof)


@pytest.fixture(scope="module")
def chain(tmp_path_factory: pytest.TempPathFactory) -> Chain:
    """Return a chain whose validators change in epoch 2, and which is in epoch 5."""
    chain = Chain(path=tmp_path_factory.mktemp("files") / "ledger.sqlite", epoch_length=EPOCH)
    content = change("validators", pb.Validators(validators=LATER))
    for name in VALIDATORS[:3]:
        chain.add(chain.transaction(name, SIGNAL, content))
    while chain.state.header.epoch < 5:
        chain.add(chain.pay("alice", "bob", 5))
    return chain


def test_only_changes_of_validators_need_a_proof(chain: Chain) -> None:
    proof = balance(chain)
    assert [decode_header(one.header).epoch for one in proof.finality.new_validators] == [1]
    assert decode_proof_file(proof.to_json().encode()) == proof
    assert verified(proof) == proof.statement
    assert "a balance of 1,000.00009 EUR" in proof.statement
    assert proven_header(proof, chain.scheme) == chain.state.header


def test_a_transaction_is_proven_in_every_epoch(chain: Chain) -> None:
    assert chain.store is not None
    for height in range(1, chain.state.header.height + 1):
        proof = first_transaction(chain, height)
        assert re.search(f" of {'alice' if height > 3 else f'v{height - 1}'}, .*, was carried out", verified(proof))
        assert proven_header(proof, chain.scheme).height == height
        assert len(proof.finality.new_validators) == 1


def forged(chain: Chain, proof: ProofFile, validators: ValidatorSet, header: Header) -> ProofFile:
    certificate = chain.certificate(header, validators).encode()
    finality = replace(proof.finality, certificate=certificate, certified=header.encode(), header=header.encode())
    return replace(proof, finality=finality)


def test_former_validators_cannot_finalize_a_block(chain: Chain) -> None:
    proof, keys = balance(chain), chain.genesis.validators.public_keys
    old = ValidatorSet(chain.chain_id, 5, keys)
    true = decode_header(proof.finality.header)
    hidden = forged(chain, proof, old, true)
    assert_refused(chain, hidden, *["finality: the signature of validator 0 is not valid"] * 2)
    hidden = replace(hidden, finality=replace(hidden.finality, new_validators=()))
    assert_refused(chain, hidden, "does not match the validators", "other validators")


def test_changes_of_validators_are_checked(chain: Chain) -> None:
    proof = balance(chain)
    (step,) = proof.finality.new_validators
    same = replace(step, validators=chain.genesis.validators.public_keys)
    wrong = {
        "out of order": (step, replace(step, validators=step.validators[::-1])),
        "keeps the same validators": (same,),
        "different validators for the next epoch": (replace(step, validators=step.validators[::-1]),),
        "a public key is used twice": (replace(step, validators=step.validators[:1] * 2),),
    }
    for reason, steps in wrong.items():
        assert_refused(
            chain, replace(proof, finality=replace(proof.finality, new_validators=steps)), reason, "finality: "
        )


def test_a_proof_shows_neither_more_nor_less_than_its_statement_needs(chain: Chain) -> None:
    proof = balance(chain)
    assert chain.store is not None
    more = proof_of_entries(
        chain.store, "account", proof.subject, [Account.key(one, "EUR") for one in ("bob", "alice")]
    )
    other_block = replace(proof, outcome=first_transaction(chain, 7).outcome)
    assert_refused(chain, other_block, "receipt: it belongs to another block", "receipt: ")
    for reason, wrong in {
        "entries: the file does not show account/bob": replace(proof, entries=()),
        "entries: the file shows more": replace(more, statement=proof.statement),
        "statement: the file proves something else: the account of bob": replace(proof, statement="balance 5"),
    }.items():
        with pytest.raises(verify.Invalid, match=reason):
            verified(wrong)


def test_no_part_of_a_salt_passes_for_the_value(chain: Chain) -> None:
    proof = balance(chain)
    (entry,) = proof.entries
    longer = replace(entry, salt=entry.salt + entry.value[:1], value=entry.value[1:])
    shorter = replace(entry, salt=entry.salt[:-1], value=entry.salt[-1:] + entry.value)
    for moved in (longer, shorter):
        reason = "entry account/bob.*: the salt must have 16 bytes"
        assert_refused(chain, replace(proof, entries=(moved,)), reason, reason)


def test_absence_cannot_be_proven(tmp_path: Path) -> None:
    chain = Chain(path=tmp_path / "ledger.sqlite")
    chain.add()
    assert chain.store is not None
    proof = proof_of_entries(chain.store, "account", ("nobody", "EUR"), [Account.key("nobody", "EUR")])
    assert_refused(chain, proof, "entry account/nobody", "entry account/nobody")


def test_a_ledger_can_be_read_while_a_node_writes_to_it(chain: Chain) -> None:
    assert chain.path is not None
    with Store.open(chain.path, read_only=True) as reader:
        before = prove_from(reader, "account", ("bob", "EUR"))
        chain.add(chain.pay("alice", "bob", 1))
        assert prove_from(reader, "account", ("bob", "EUR")) == before


def test_malformed_files_are_refused_with_the_field(chain: Chain) -> None:
    text = balance(chain).to_json()
    wrong = {
        "not a proof of the format": text.replace("proof-1", "proof-2"),
        "is not JSON": text[:-5],
        "the same key twice": text.replace('"kind"', '"kind": "any", "kind"'),
        "chain.colour: Unexpected": text.replace('"epoch_length"', '"colour": "red", "epoch_length"'),
        "chain.epoch_length: Input should be a valid integer": text.replace('length": 4', 'length": "4"'),
        "finality.new_validators.0.certificate: ": text.replace('"certificate": "01', '"certificate": "0x'),
        "use at most": text + " " * 2**22,
    }
    for reason, changed in wrong.items():
        assert changed != text
        with pytest.raises(DecodeError, match=reason):
            decode_proof_file(changed.encode())
        with pytest.raises(verify.Invalid, match=r"^file[.:]"):
            verify.verify(changed.encode())
    with pytest.raises(verify.Invalid, match=r"file\.chain\.epoch_length: a value has the wrong type"):
        verify.verify(text.replace('length": 4', 'length": "4"').encode())


def test_a_party_refuses_an_answer_of_format_2(chain: Chain) -> None:
    """Such an answer could name any chain id together with validators of its own."""
    proof = balance(chain)
    claimed = Format2Identity(proof.chain.name, EPOCH, proof.chain.validators, chain.chain_id, b"{}")
    assert claimed.chain_id == chain.chain_id
    with pytest.raises(InvalidProof, match="no node serves a ledger of format 2"):
        proven_header(replace(proof, chain=claimed), chain.scheme)
