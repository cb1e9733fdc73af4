"""`gridaccord prove` and `verify`: what each kind of proof says, and that any change to a file is noticed."""

from __future__ import annotations

import json
from collections.abc import Iterator
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest

from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.interval.statements.schedules import Bill, Metered
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.formats.receipt import Receipt
from gridaccord.audit import verify
from gridaccord.audit.run_ledgers import chain_files
from gridaccord.cli.proofs.provable import KINDS
from tests.coordinator.extensions.contracts.economy_support import Region, hour
from tests.coordinator.ledger.support import Chain
from tests.gridaccord.results.run_folders import LOAD, METER
from tests.gridaccord.support import Ran, gridaccord
from tests.gridaccord.web.street import invoiced_street

TIME = "2020-01-27T07:00Z"
HOUR = f"in the hour from {TIME}, on chain 1 (id "


@pytest.fixture(scope="module")
def paid(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Chain, Receipt]:
    """Return the folder of a node with one small chain, and a payment on it."""
    home = tmp_path_factory.mktemp("node")
    (home / "chains" / "north").mkdir(parents=True)
    chain = Chain(path=home / "chains" / "north" / "ledger.sqlite")
    done = chain.add(chain.pay("alice", "bob", 250_000))
    chain.add(chain.pay("bob", "alice", 10**12))
    return home, chain, done.receipts[0]


@pytest.fixture(scope="module")
def proofs(
    small_run: Path, paid: tuple[Path, Chain, Receipt], tmp_path_factory: pytest.TempPathFactory
) -> dict[str, Path]:
    """Return a file for each kind of proof."""
    node, (home, _, receipt) = small_run / "consortium" / "alpha", paid
    contract = next(iter(RegionContracts.of(chain_files(node, "")["1"].view()).all())).hex()
    street = invoiced_street(tmp_path_factory.mktemp("street"))
    subjects = {
        "account": (home, "bob", "EUR"),
        "transaction": (home, receipt.transaction.hex()),
        "bill": (node, LOAD, "2020-01-27T08:00+01:00"),
        "instruction": (node, LOAD, TIME),
        "reading": (node, METER, TIME),
        "readings": (node, METER, TIME, TIME),
        "score": (node, "alice", "--chain", "1"),
        "resource_score": (node, LOAD),
        "contract": (node, contract[:12]),
        "payment": (node, contract[:12], TIME),
        "invoice": (street / "ledger" / "supplier", "supplier", "C1", "2"),
        "defaults": (node, "carol"),
        "matching": (node, "alice", TIME, "--chain", "1"),
        "matching_score": (node, "alice", "2020-01", "--chain", "1"),
    }
    folder = tmp_path_factory.mktemp("proofs")
    for kind, (place, *subject) in subjects.items():
        assert gridaccord("prove", place, kind, *subject, "-o", folder / kind).code == 0
    return {kind: folder / kind for kind in subjects}


SENTENCES = {
    "account": "the account of bob had a balance of 1,000.25 EUR and a credit limit of 10.00 EUR, on chain north (id ",
    "transaction": " of alice, transfer of 0.25 EUR to bob, was carried out, on chain north (id ",
    "bill": f"{LOAD} of alice was billed 880.530976 EUR for withdrawing 40 MWh {HOUR}",
    "instruction": f"{LOAD} was instructed to withdraw 41.208126 MW {HOUR}",
    "reading": f"meter {METER} showed 40.000001 MWh at 2020-01-27T08:00Z, on chain 1 (id ",
    "readings": f"meter {METER} showed a series of 1 from 40.000001 MWh at 2020-01-27T08:00Z to 40.000001 MWh at ",
    "score": "alice had a score of 1000 out of 1000, on chain 1 (id ",
    "resource_score": f"the resource {LOAD} had a score of 992 out of 1000, on chain 1 (id ",
    "contract": "this contract was agreed: tariff: alice pays bob; billed + (withdrawn_wh * ",
    "payment": f"bob paid alice 792.333878 EUR under the contract 'tariff' {HOUR}",
    "invoice": "VAT of 20 %: 17.30 EUR; total 103.82 EUR, on chain invoices (id ",
    "defaults": "carol had defaulted on 1 of its contracts, on chain 3 (id ",
    "matching": f" MWh (0.0 %) with time-matched certificates {HOUR}",
    "matching_score": " MWh (0.0 %) with time-matched certificates in the month 2020-01 (UTC), on chain 1",
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_a_proof_says_what_it_proves(proofs: dict[str, Path], kind: str) -> None:
    content = json.loads(proofs[kind].read_text())
    assert SENTENCES[kind] in content["statement"]
    ran = gridaccord("verify", proofs[kind])
    assert (ran.code, ran.out.splitlines()[0]) == (0, content["statement"])
    assert "the chain that the file names" in ran.out
    assert len(proofs[kind].read_bytes()) < 8_000
    chain_id = content["statement"].partition("(id ")[2][:64]
    ran = gridaccord("verify", proofs[kind], "--chain-id", chain_id)
    assert (ran.code, ran.out.splitlines()[1]) == (0, "valid on the chain with the expected id")


def changed(value: Any) -> Iterator[Any]:
    """Yield every version of a JSON value in which one text, number or list is another one."""
    if isinstance(value, dict | list):
        for key, part in value.items() if isinstance(value, dict) else enumerate(value):
            for other in changed(part):
                copy = deepcopy(value)
                copy[key] = other
                yield copy
        if isinstance(value, list):
            yield [*value, *value[-1:]] if value else [""]
            yield value[:-1] if value else [0]
    elif isinstance(value, str):
        for place in {0, len(value) // 2, len(value) - 1}:
            yield value[:place] + ("1" if value[place : place + 1] == "0" else "0") + value[place + 1 :]
    else:
        yield 1 if value is None else value + 1


@pytest.mark.heavy(keep=["transaction"])
@pytest.mark.parametrize("kind", KINDS)
def test_any_change_is_noticed(proofs: dict[str, Path], kind: str) -> None:
    versions = list(changed(json.loads(proofs[kind].read_text())))
    assert len(versions) > 50
    for content in versions:
        with pytest.raises(verify.Invalid):
            verify.verify(json.dumps(content).encode())


CHECKS = {
    ("bill", "statement"): "statement: the file proves something else",
    ("bill", "subject", 0): "entries: the file does not show interval_region/schedule/",
    ("bill", "chain", "document"): "finality: ",
    ("bill", "finality", "certificate"): "finality: the signature of validator 2",
    ("bill", "finality", "header"): "history: ",
    ("bill", "entries", 0, "value"): "entry interval_region/parameters: a state path does not lead to the root",
    ("reading", "outcome", "receipt"): "receipt: ",
    ("reading", "outcome", "content"): "content: its path does not lead to the root in the receipt",
    ("transaction", "outcome", "content"): "transaction: it does not match the receipt",
}


@pytest.mark.slow
@pytest.mark.parametrize("place", CHECKS, ids=lambda place: ".".join(map(str, place)))
def test_the_failed_check_is_named(proofs: dict[str, Path], place: tuple[Any, ...], tmp_path: Path) -> None:
    kind, *way, last = place
    part = content = json.loads(proofs[kind].read_text())
    for key in way:
        part = part[key]
    part[last] = part[last][:-1] + ("1" if part[last][-1] == "0" else "0")
    (tmp_path / "proof.json").write_text(json.dumps(content))
    ran = gridaccord("verify", tmp_path / "proof.json")
    assert (ran.code, ran.out, ran.err.count("\n")) == (1, "", 1)
    assert ran.err.startswith(f"error: {CHECKS[place]}")


@pytest.mark.slow
def test_a_proof_of_another_chain_is_refused(proofs: dict[str, Path]) -> None:
    ran = gridaccord("verify", proofs["bill"], "--chain-id", "00" * 32)
    assert ran.code == 1
    assert "error: chain: the proof is for chain" in ran.err


@pytest.mark.slow
def test_a_chain_of_other_validators_has_another_id(paid: tuple[Path, Chain, Receipt], tmp_path: Path) -> None:
    """Whoever runs the same genesis with validators of his own can prove anything, but not for this chain id."""
    home, chain, _ = paid
    (tmp_path / "chains" / "north").mkdir(parents=True)
    forger = Chain(path=tmp_path / "chains" / "north" / "ledger.sqlite", parameters={"note": "forged"})
    forger.add(forger.pay("alice", "bob", 10**6))
    for folder, code in ((home, 0), (tmp_path, 1)):
        assert gridaccord("prove", folder, "account", "bob", "EUR", "-o", tmp_path / "proof").code == 0
        assert gridaccord("verify", tmp_path / "proof", "--chain-id", chain.chain_id.hex()).code == code


def test_a_refused_payment_is_proven_as_such(paid: tuple[Path, Chain, Receipt]) -> None:
    home, chain, _ = paid
    assert chain.store is not None
    receipt = chain.store.receipts(2)[0]
    ran = gridaccord("prove", home, "transaction", receipt.transaction.hex())
    assert f"of bob, transfer, was REFUSED and had no effect: {receipt.code}, on chain north" in ran.out


def refused(ran: Ran) -> str:
    assert (ran.code, ran.out) == (1, "")
    return ran.err


@pytest.mark.slow
def test_a_proof_shows_nothing_of_others(proofs: dict[str, Path]) -> None:
    parameters, bill = json.loads(proofs["bill"].read_text())["entries"]
    assert bytes.fromhex(parameters["key"]) == b"interval_region/parameters", "they name only the region's operator"
    shown = bytes.fromhex(bill["value"])
    assert b"alice" in shown
    assert b"bob" not in shown


@pytest.mark.slow
def test_what_cannot_be_proven_is_refused_with_a_reason(
    small_run: Path, paid: tuple[Path, Chain, Receipt], tmp_path: Path
) -> None:
    node, (home, _, _) = small_run / "consortium" / "alpha", paid
    for reason, arguments in {
        "chain north: carl has no account in EUR": (home, "account", "carl", "EUR"),
        f"transaction {'ab' * 32} is not final": (home, "transaction", "ab" * 32),
        "is not the hexadecimal digest": (home, "transaction", "bob"),
        "no chain in": (home, "bill", LOAD, TIME),
        "there is no proof of the kind bil; did you mean bill?": (home, "bil", LOAD, TIME),
        "account OWNER ASSET": (home, "account", "bob"),
        "several chains can prove this": (node, "account", "alice", "EUR"),
        "there is no ledger of chain x": (home, "account", "bob", "EUR", "--chain", "x"),
        "there is no ledger; give the folder of a node": (tmp_path, "account", "bob", "EUR"),
        "load-999 has no bill for": (node, "bill", "load-999", TIME),
        "load-999 has no instruction": (node, "instruction", "load-999", TIME),
        "nobody has no reading": (node, "reading", "nobody", TIME),
        "2020-01-27T06:00 is not a time; write it as 2030": (node, "bill", LOAD, "2020-01-27T06:00"),
        "0001-01-01T00:00+05:00 is not a time": (node, "bill", LOAD, "0001-01-01T00:00+05:00"),
        "1969-01-01T00:00Z is before 1970": (node, "bill", LOAD, "1969-01-01T00:00Z"),
        "nobody has no score": (node, "score", "nobody"),
        "alice has not defaulted": (node, "defaults", "alice"),
        "no consumption by nobody for": (node, "matching", "nobody", TIME),
        "no consumption by alice in the month 2019-01": (node, "matching_score", "alice", "2019-01"),
        "2020-13 is not a month": (node, "matching_score", "alice", "2020-13"),
        "'012' is not the number of an invoice": (home, "invoice", "supplier", "C1", "012"),
        "supplier has no invoice 12 for C1": (home, "invoice", "supplier", "C1", "12"),
        "no contracts have an id that begins with zz": (node, "contract", "zz"),
        "has paid nothing for 2019": (node, "payment", "", "2019-01-27T07:00Z"),
    }.items():
        assert reason in refused(gridaccord("prove", *arguments))


def test_an_estimated_bill_may_be_that_of_a_suspected_meter() -> None:
    region, rows = Region(), (Metered("load", -400, substituted=True, estimated_wh=100), Metered("unit", 400))
    region.clear(hour(1))
    assert region.state(Topic(hour(1), Step.METERED, 0, 1), Bill(1, rows).encode()) == ""
    fact = verify.about_state("bill", ["load", "1970-01-01T01:00Z"], region.chain.state.view.get, is_old=False)
    assert "readings are missing or suspected" in fact
