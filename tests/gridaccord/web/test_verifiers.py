"""The verifier in one file and the one in the browser accept every kind of proof, and refuse every changed one."""

from __future__ import annotations

import ast
import json
import random
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from coordinator.extensions.contracts.chain.books import id_of
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.formats.transaction import sign_unique
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.storage.store import Store
from gridaccord.audit import verify
from gridaccord.cli.proofs.provable import KINDS, prove_from
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.treasury.support import EUR, stored, with_treasury
from tests.coordinator.interval.test_interval_region import FIRST, state
from tests.coordinator.interval.test_sealing import OPENING_S, opened, seal, sealing_region
from tests.coordinator.ledger.support import Chain
from tests.coordinator.ledger.test_order_keys import keyed
from tests.gridaccord.markets.support.feeders import controlled_lane
from tests.gridaccord.results.test_voltage_run import OPENS_S, maker
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_prove import changed, paid, proofs  # noqa: F401
from tests.gridaccord.web.browser import Browser
from tests.gridaccord.web.support import TARIFF, Village, serving
from tests.gridaccord.web.test_checkpoints import ACCEPTED
from tests.releases.stored import FORMAT_2, read_json, unpack
from tests.support.feeders import feeder_market

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def texts(
    proofs: dict[str, Path],  # noqa: F811
    paid: Any,  # noqa: F811
    village: Village,
    histories: Path,
    tmp_path_factory: pytest.TempPathFactory,
) -> list[str]:
    """Return a proof of each kind in both formats, and proofs with unusual terms and with changes of validators."""
    assert proofs.keys() == KINDS.keys()
    old = unpack(FORMAT_2, tmp_path_factory.mktemp("old"))
    node, contract, time = old / "consortium" / "alpha", id_of(TARIFF).hex(), "2024-03-01T09:00Z"
    assert gridaccord("recertify", histories / "true", histories / "2.json", "-o", old / "new.json").code == 0
    ordering = tmp_path_factory.mktemp("orders")
    (ordering / "chains" / "north").mkdir(parents=True)
    chain = Chain(path=ordering / "chains" / "north" / "ledger.sqlite")
    with_nonce = sign_unique(chain.signer("bob"), chain.chain_id, chain.pay("bob", "alice", 1).transaction, b"\xff" * 8)
    orders = chain.add(keyed(chain, "alice", 1), keyed(chain, "alice", 1, ahead=1), with_nonce).receipts[:3]
    more = [
        *((ordering, "transaction", receipt.transaction.hex()) for receipt in orders),
        (node, "bill", "load-4", time),
        (node, "reading", "unit-oil.injected", time),
        (node, "transaction", read_json(old / "printed.json")["submit"]["digest"]),
        (node, "account", "delta", "EUR", "--chain", "south"),
        (village.home, "contract", contract),
        (village.home, "payment", contract, "1970-01-01T01:00Z"),
        (village.home, "bill", "unit", "1970-01-01T02:00Z"),
        (village.home, "account", "bob", "EUR"),
        (paid[0], "transaction", paid[1].store.receipts(2)[0].transaction.hex()),
    ]
    files = (*proofs.values(), histories / "4.json", old / "new.json")
    return [
        *(file.read_text() for file in files),
        *(json.dumps(gridaccord("prove", *one, "--json").json) for one in more),
    ]


def mutated(text: str, chance: random.Random) -> Iterator[str]:
    """Yield versions with one other value, with one other character, and with faults of JSON."""
    yield from map(json.dumps, chance.sample(list(changed(json.loads(text))), 30))
    places = [place for place, character in enumerate(text) if not character.isspace()]
    for place in chance.sample(places, 20):
        other = chance.choice([digit for digit in "123456789" if digit != text[place]])
        yield text[:place] + other + text[place + 1 :]
    length = f'"epoch_length": {json.loads(text)["chain"]["epoch_length"]}'
    yield from (text.replace(length, other) for other in (f"{length}.0", f"{length}, {length}", f'{length}, "x": 1'))
    yield from (text[: len(text) // 2], "[]", "null", "", "[" * 100_000)


@pytest.fixture(scope="module")
def mutants(texts: list[str]) -> list[str]:
    chance = random.Random(1)
    found = list(dict.fromkeys(one for text in texts for one in mutated(text, chance)))
    assert len(found) > 1000
    return found


@pytest.fixture(scope="module")
def page(browser: Browser, village: Village) -> Browser:
    with serving(village.home) as served:
        browser.open(f"{served.url}/verify")
    return browser


def all_in_browser(page: Browser, texts: list[str], checkpoint: str = "") -> list[str]:
    trusted = f"() => {json.dumps(checkpoint)} && Proof.checkpointOf({json.dumps(checkpoint)})"
    refusal = "(error) => error instanceof Proof.Invalid ? `refused: ${error.message}` : Promise.reject(error)"
    check = f"(text) => Proof.verify(Proof.join(text), {trusted}).then((one) => one.statement, {refusal})"
    return page.run(f"Promise.all({json.dumps(texts)}.map({check}))")


def in_browser(page: Browser, text: str, checkpoint: str = "") -> str:
    return all_in_browser(page, [text], checkpoint)[0]


def test_the_file_accepts_every_kind(texts: list[str]) -> None:
    for text in texts:
        assert verify.verify(text.encode()) == json.loads(text)["statement"]


def test_the_browser_accepts_every_kind(texts: list[str], page: Browser) -> None:
    for text in texts:
        assert in_browser(page, text) == json.loads(text)["statement"]


def test_all_verifiers_read_a_reactive_set_point(tmp_path: Path, page: Browser) -> None:
    made = maker(feeder_market(controlled_lane()), 1)
    made.couple(0)
    node = made.write(tmp_path) / "consortium" / "alpha"
    time = datetime.fromtimestamp(OPENS_S, UTC).isoformat()
    proof = gridaccord("prove", node, "instruction", "unit-roof-far", time, "--json").json
    assert " MW and absorb 0.004 Mvar in the hour" in proof["statement"]
    assert verify.verify(json.dumps(proof).encode()) == in_browser(page, json.dumps(proof)) == proof["statement"]


@pytest.mark.parametrize("credit", [0, 30])
def test_all_verifiers_show_unpaid_bills(credit: int, page: Browser, tmp_path: Path) -> None:
    chain = with_treasury(replace(sealing_region(80 * EUR, version=4), real=True))
    assert seal(chain, "bob", opened(chain, "bob")) == state(chain, Topic(FIRST, Step.GATE), b"") == ""
    limit = pb.CreditLimit(owner="bob", asset="EUR", limit=credit * EUR)
    assert chain.block(("credit_limit", limit.SerializeToString())) == [""]
    for _ in range(OPENING_S):
        chain.block()
    with Store.open(stored(chain, tmp_path).path, read_only=True) as store:
        proof = prove_from(store, "account", ("bob", "EUR"))
    assert f"unpaid bills of {80 - credit}.00 EUR" in proof.statement
    assert verify.verify(proof.to_json().encode()) == in_browser(page, proof.to_json()) == proof.statement


def test_all_verifiers_show_the_amount_that_the_chain_has_moved(page: Browser, tmp_path: Path) -> None:
    """The payer writes 2 ** 64 + 1 millionths. Nodes read 64 bits, and so move one millionth."""
    chain = Chain(path=tmp_path / "ledger.sqlite")
    content = pb.Transfer(to="bob", asset="EUR").SerializeToString() + b"\x18\x81" + b"\x80" * 8 + b"\x02"
    (receipt, _) = chain.add(chain.transaction("alice", "transfer", content)).receipts
    assert (receipt.code, balance(chain.state.view, "bob", "EUR")) == ("", 1000 * EUR + 1)
    assert chain.store is not None
    proof = prove_from(chain.store, "transaction", (receipt.transaction.hex(),))
    assert "transfer of 0.000001 EUR to bob, was carried out" in proof.statement
    assert verify.verify(proof.to_json().encode()) == in_browser(page, proof.to_json()) == proof.statement


@pytest.mark.usefixtures("deep_recursion")
def test_the_file_refuses_changed_proofs(mutants: list[str]) -> None:
    for text in mutants:
        with pytest.raises(verify.Invalid):
            verify.verify(text.encode())


def test_the_browser_refuses_changed_proofs(mutants: list[str], page: Browser) -> None:
    for text, said in zip(mutants, all_in_browser(page, mutants), strict=True):
        assert said.startswith("refused: "), text


def test_the_browser_refuses_former_validators(histories: Path, page: Browser) -> None:
    for (proof, checkpoint), is_accepted in ACCEPTED.items():
        said = in_browser(
            page, (histories / f"{proof}.json").read_text(), (histories / f"{checkpoint}.txt").read_text()
        )
        assert said.startswith("the account of bob" if is_accepted else "refused: checkpoint: its validators")


def test_a_certificate_needs_a_quorum(texts: list[str], page: Browser) -> None:
    """Without its last signer, a certificate is well formed, and all its signatures are valid."""
    content = json.loads(texts[0])
    certificate = bytearray.fromhex(content["finality"]["certificate"])[:-64]
    certificate[92] ^= 1 << certificate[92].bit_length() - 1
    content["finality"]["certificate"] = certificate.hex()
    assert "no quorum" in in_browser(page, json.dumps(content))
    with pytest.raises(verify.Invalid, match="no quorum"):
        verify.verify(json.dumps(content).encode())


def test_the_file_needs_only_cryptography(histories: Path) -> None:
    nodes = list(ast.walk(ast.parse(Path(verify.__file__).read_text(encoding="utf-8"))))
    names = [name.name for node in nodes if isinstance(node, ast.Import) for name in node.names]
    names += [str(node.module) for node in nodes if isinstance(node, ast.ImportFrom)]
    assert {name.partition(".")[0] for name in names} - sys.stdlib_module_names == {"cryptography"}
    for proof, code, start in (("3.json", 0, "the account of bob"), ("forged.json", 1, "error: checkpoint: ")):
        command = [sys.executable, "-I", verify.__file__, proof, "--checkpoint", "3.txt"]
        done = subprocess.run(command, cwd=histories, capture_output=True, text=True, check=False)
        assert (done.returncode, (done.stdout + done.stderr)[: len(start)]) == (code, start)
