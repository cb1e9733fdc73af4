"""Proof files across changes of validators, and forgeries by former validators and by strangers."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import Header, decode_header
from coordinator.consensus.validators import ValidatorSet
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.records import Account
from coordinator.ledger.machine.state import SIGNAL
from coordinator.ledger.storage.store import Store
from coordinator.ledger.verification.proof_file import Found, ProofFile, Shown, decode_proof_file, prove, verified
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.ledger.support import VALIDATORS, Chain, change

EPOCH = 4
LATER = ("v1", "v2", "v3", "alice")


def balance(shown: Shown) -> str:
    account = shown.state.find(Account.key("bob", "EUR"), Account)
    return f"balance {'none' if account is None else account.balance}"


def sender(shown: Shown) -> str:
    return f"{shown.transaction.signer} {shown.receipt.code or 'done'}"


def make(chain: Chain, say: Callable[[Shown], str], found: Found | None = None) -> ProofFile:
    assert chain.store is not None
    return prove(chain.store, "any", ("bob",), say, found, chain.scheme)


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
    proof = make(chain, balance)
    assert [decode_header(one.header).epoch for one in proof.finality.new_validators] == [1]
    assert decode_proof_file(proof.to_json().encode()) == proof
    assert verified(proof, balance, chain.scheme) == proof.statement == "balance 1000000090"


def test_a_transaction_is_proven_in_every_epoch(chain: Chain) -> None:
    assert chain.store is not None
    for height in range(1, chain.state.header.height + 1):
        receipt = chain.store.receipts(height)[0]
        proof = make(chain, sender, Found(receipt))
        assert proof.statement == f"{'alice' if height > 3 else f'v{height - 1}'} done"
        assert len(proof.finality.new_validators) == 1


def forged(chain: Chain, proof: ProofFile, validators: ValidatorSet, header: Header) -> ProofFile:
    certificate = chain.certificate(header, validators).encode()
    finality = replace(proof.finality, certificate=certificate, certified=header.encode(), header=header.encode())
    return replace(proof, finality=finality)


def test_former_validators_cannot_finalize_a_block(chain: Chain) -> None:
    proof, keys = make(chain, balance), chain.genesis.validators.public_keys
    old = ValidatorSet(chain.chain_id, 5, keys)
    true = decode_header(proof.finality.header)
    with pytest.raises(InvalidProof, match=r"finality: the signature of validator 0 is not valid"):
        verified(forged(chain, proof, old, true), balance, chain.scheme)
    hidden = forged(chain, proof, old, true)
    hidden = replace(hidden, finality=replace(hidden.finality, new_validators=()))
    with pytest.raises(InvalidProof, match="does not match the validators"):
        verified(hidden, balance, chain.scheme)


def test_changes_of_validators_are_checked(chain: Chain) -> None:
    proof = make(chain, balance)
    (step,) = proof.finality.new_validators
    same = replace(step, validators=chain.genesis.validators.public_keys)
    wrong = {
        "out of order": (step, replace(step, validators=step.validators[::-1])),
        "keeps the same validators": (same,),
        "different validators for the next epoch": (replace(step, validators=step.validators[::-1]),),
        "a public key is used twice": (replace(step, validators=step.validators[:1] * 2),),
    }
    for reason, steps in wrong.items():
        with pytest.raises(InvalidProof, match=reason):
            verified(replace(proof, finality=replace(proof.finality, new_validators=steps)), balance, chain.scheme)


def test_a_proof_shows_neither_more_nor_less_than_its_statement_needs(chain: Chain) -> None:
    proof = make(chain, balance)
    more = make(chain, lambda shown: balance(shown) + str(shown.state.find(Account.key("alice", "EUR"), Account)))
    assert chain.store is not None
    outcome = make(chain, sender, Found(chain.store.receipts(7)[0])).outcome
    for reason, wrong in {
        "entries: the file does not show account/bob": replace(proof, entries=()),
        "entries: the file shows more": replace(more, statement=proof.statement),
        "receipt: it belongs to another block": replace(proof, outcome=outcome),
        "statement: the file proves something else: balance 1000000090": replace(proof, statement="balance 5"),
    }.items():
        with pytest.raises(InvalidProof, match=reason):
            verified(wrong, balance, chain.scheme)


def test_no_part_of_a_salt_passes_for_the_value(chain: Chain) -> None:
    proof = make(chain, balance)
    (entry,) = proof.entries
    longer = replace(entry, salt=entry.salt + entry.value[:1], value=entry.value[1:])
    shorter = replace(entry, salt=entry.salt[:-1], value=entry.salt[-1:] + entry.value)
    for moved in (longer, shorter):
        with pytest.raises(InvalidProof, match=r"entry account/bob.*: the salt must have 16 bytes"):
            verified(replace(proof, entries=(moved,)), balance, chain.scheme)


def test_absence_cannot_be_proven(tmp_path: Path) -> None:
    chain = Chain(path=tmp_path / "ledger.sqlite")
    chain.add()
    with pytest.raises(InvalidProof, match="does not show account/nobody"):
        make(chain, lambda shown: str(shown.state.get(b"account/nobody")))


def test_a_ledger_can_be_read_while_a_node_writes_to_it(chain: Chain) -> None:
    assert chain.path is not None
    with Store.open(chain.path, read_only=True) as reader:
        before = prove(reader, "any", (), balance, None, chain.scheme)
        chain.add(chain.pay("alice", "bob", 1))
        assert prove(reader, "any", (), balance, None, chain.scheme) == before


def test_malformed_files_are_refused_with_the_field(chain: Chain) -> None:
    text = make(chain, balance).to_json()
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
