"""With a recent checkpoint, verifiers refuse what former validators sign, and still accept true proofs."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.node.parties.excerpts import join_pages, make_page
from coordinator.node.parties.folder import open_party
from coordinator.node.parties.requests import Page
from gridaccord.audit import verify
from tests.coordinator.ledger.monitor import parse_checkpoint
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.support import Village, chain_in

ACCEPTED = {
    ("forged", 1): True,  # This checkpoint is from before the validators left.
    ("forged", 2): False,
    ("forged", 3): False,
    ("late", 3): False,
    ("late", 4): False,  # The validators of the checkpoint signed its first change, but in their earlier term.
    ("1", 1): True,
    ("1", 2): False,
    ("1", 4): True,
    ("2", 1): True,
    ("2", 2): True,
    ("3", 2): True,
    ("3", 4): False,
    ("4", 2): True,
    ("4", 4): True,
}
"""Whether a proof passes with a checkpoint."""


@pytest.mark.parametrize(("proof", "checkpoint"), ACCEPTED)
def test_a_proof_needs_the_validators_of_the_checkpoint(histories: Path, proof: str, checkpoint: int) -> None:
    file, trusted = histories / f"{proof}.json", histories / f"{checkpoint}.txt"
    assert gridaccord("verify", file).code == 0
    ran = gridaccord("verify", file, "--checkpoint", trusted)
    if ACCEPTED[proof, checkpoint]:
        assert ran.out.splitlines()[0] == verify.verify(file.read_bytes(), trusted.read_text())
    else:
        assert (ran.code, ran.out) == (1, "")
        assert "forged or outdated" in ran.err
        with pytest.raises(verify.Invalid, match="forged or outdated"):
            verify.verify(file.read_bytes(), trusted.read_text())


def test_only_a_true_proof_can_be_recertified(histories: Path, tmp_path: Path) -> None:
    new = tmp_path / "new.json"
    ran = gridaccord("recertify", histories / "true", histories / "3.json", "-o", new)
    assert ran.out == gridaccord("verify", histories / "3.json").out.splitlines(keepends=True)[0]
    assert gridaccord("verify", new, "--checkpoint", histories / "4.txt").code == 0
    assert verify.verify(new.read_bytes(), (histories / "4.txt").read_text()) == ran.out.strip()
    ran = gridaccord("recertify", histories / "true", histories / "forged.json", "-o", tmp_path / "forged.json")
    assert "is not in this ledger" in ran.err
    assert not (tmp_path / "forged.json").exists()


@pytest.mark.slow
def test_an_audit_finds_another_history(histories: Path, tmp_path: Path) -> None:
    def audit(home: Path, checkpoint: int) -> str:
        return gridaccord("audit", home / "chains" / "north", "--checkpoint", histories / f"{checkpoint}.txt").err

    assert gridaccord("audit", histories / "forged" / "chains" / "north").code == 0
    assert [audit(histories / "true", number) for number in (1, 3, 4)] == [""] * 3
    assert "are not those of the checkpoint" in audit(histories / "forged", 3)
    chain_in(tmp_path).add()
    assert "ends before the checkpoint" in audit(tmp_path, 3)
    assert audit(tmp_path, 4) == ""


def test_a_checkpoint_is_read_as_people_save_it(histories: Path, tmp_path: Path) -> None:
    text, file = (histories / "2.txt").read_text(), tmp_path / "saved.txt"
    assert parse_checkpoint(text).size == TrustedCheckpoint.read(histories / "2.txt").size
    file.write_bytes(text.replace("\n", " \r\n").strip().encode("utf-8-sig"))
    assert TrustedCheckpoint.read(file).text == text
    file.write_bytes(text.encode("utf-16"))
    given = histories / "2.json", "--checkpoint", file
    script = subprocess.run([sys.executable, verify.__file__, *given], capture_output=True, text=True, check=False)
    assert gridaccord("verify", *given).err == script.stderr
    assert script.stderr == f"error: {file}: this checkpoint is not UTF-8; save it as UTF-8\n"
    size, root = text.split()[1:3]
    for wrong in ("", text[:-30], text + text, text.replace(f"\n{size}\n", "\n0\n"), text.replace(root, "!" * 44)):
        file.write_text(wrong)
        assert "is not a checkpoint" in gridaccord("verify", histories / "2.json", "--checkpoint", file).err
        with pytest.raises(verify.Invalid, match="checkpoint: give a file"):
            verify.verify((histories / "2.json").read_bytes(), wrong)


def test_a_party_checks_answers_against_its_checkpoint(histories: Path, village: Village, tmp_path: Path) -> None:
    chain, (page, _) = village.chain, make_page(village.store, village.store.state, "bob", Page(1))
    (tmp_path / "keys").mkdir()
    (tmp_path / "keys" / "participant.key").touch(0o600)
    (tmp_path / "keys" / "participant.key").write_text("ab" * 32)
    nodes = f"[{{address: 'node:1', public_key: '{'ab' * 32}'}}]"
    (tmp_path / "card.yaml").write_text(f"{{chain: A, chain_id: '{'ab' * 32}', nodes: {nodes}, authority: x}}")
    shutil.copy(histories / "1.txt", tmp_path / "checkpoint.txt")
    given = [page], chain.chain_id, chain.key("bob"), Ed25519Scheme()
    assert join_pages(*given, TrustedCheckpoint.of(village.store)).party == "bob"
    with pytest.raises(InvalidProof, match="checkpoint: it belongs to another chain"):
        join_pages(*given, open_party(tmp_path).checkpoint)
