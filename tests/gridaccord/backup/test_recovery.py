"""Members agree to go on with chains that have lost more disks than they tolerate, and a minority cannot."""

import asyncio
import json
import re
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

import gridaccord as ga
from benchmarks.cluster import ORGANIZATIONS, Cluster
from coordinator.consensus.certificate import Certificate
from coordinator.consensus.disaster.reports import pledge_bytes
from coordinator.consensus.journal import ERA_VIEWS, CertificateRecord, Plan, PledgeRecord, decode_record
from coordinator.consensus.signing import VoteKind
from coordinator.ledger.proofs.proof_file import decode_proof_file
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.keys import load_key
from coordinator.ledger.storage.store import Store
from coordinator.node.setup.home import Home
from gridaccord.backup import report_files
from gridaccord.backup.stopped_chain import StoppedChain
from gridaccord.cli import recovering
from gridaccord.runs.run_folder import RunFolder
from tests.coordinator.ledger.support import VALIDATORS, Chain
from tests.coordinator.node.test_cluster import PACE, balance, check_audits, pay
from tests.gridaccord.backup.test_folders import node, refused
from tests.gridaccord.support import gridaccord
from tests.releases.stored import MEMBERS, RELEASE_0_4, equip, unpack
from tests.releases.test_continuing import assert_same, tables
from tests.support.diagnostics import raised
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

VERIFY = Path(recovering.__file__).parent.parent / "audit/verify.py"


def lose_disk(home, backup):
    if not backup.exists():
        assert gridaccord("backup", home, "-o", backup).code == 0
    shutil.rmtree(home)
    assert gridaccord("restore", backup, home).code == 0


def agree(homes, folder, *options):
    """Let the members take turns until all may start their nodes."""
    for _ in range(5):
        results = [gridaccord("recover", home, folder, *options) for home in homes]
        if not any(one.code for one in results):
            break
    assert [one.code for one in results] == [0] * len(homes), [one.out + one.err for one in results]


class Members:
    """The stopped nodes of a chain at genesis. Those that are not `lost` have all their files."""

    def __init__(self, folder, lost, names="abcd"):
        first = node(folder / "x", names)
        self.homes = {name: first.parent / name for name in names}
        self.shared = folder / "shared"
        for name, home in self.homes.items():
            if name != "a":
                shutil.copy(self.homes["a"] / "chains/x/ledger.sqlite", home / "chains/x")
        for name, home in self.homes.items():
            lose_disk(home, folder / f"backup-{name}")
            if name not in lost:
                with self.journal(name) as journal:
                    journal.rewrite([])

    def journal(self, name):
        home = Home(self.homes[name])
        owner = home.genesis("x").chain_id, load_key(home.validator_key).public_key
        return JournalFile(home.chain_folder("x") / "consensus.journal", *owner)

    def has(self, name, kind):
        with self.journal(name) as journal:
            return any(isinstance(decode_record(data), kind) for data in journal.found.records)

    def turns(self, names, *options):
        """Run the command for each name, and return the last one's status with the validators that it names."""
        for name in names:
            ran = gridaccord("recover", self.homes[name], self.shared, "--json", *options)
        result = json.loads(ran.out)["chains"]["x"]
        return result["status"], "".join(result["validators"])


def test_restored_members_sign_last_and_each_is_told_what_is_missing(tmp_path):
    members = Members(tmp_path, lost="cd")
    assert members.turns("a") == ("no_loss_reported", "bcd")
    assert members.turns("c") == ("needs_reports", "bd")
    assert members.turns("db") == ("needs_signatures", "acd")
    assert members.turns("c") == ("needs_signatures", "a")
    assert gridaccord("recover", members.homes["d"], members.shared).code == recovering.WAITING_CODE
    assert not members.has("c", PledgeRecord)
    assert members.turns("ac")[0] == "ready"
    agree(members.homes.values(), members.shared, "--wait")
    assert all(members.has(name, PledgeRecord) and members.has(name, CertificateRecord) for name in "abcd")


def test_a_chain_with_a_quorum_is_left_alone(tmp_path):
    members = Members(tmp_path, lost="d")
    assert members.turns("abcdabcd") == ("ready", "abc")
    assert not any(members.has(name, PledgeRecord) for name in "abcd")


def test_a_quorum_goes_on_without_a_member_that_has_no_backup(tmp_path):
    members = Members(tmp_path, lost="cd")
    agree([members.homes[name] for name in "abd"], members.shared, "--without", "c")
    assert all(members.has(name, PledgeRecord) and members.has(name, CertificateRecord) for name in "abd")


def test_a_minority_gets_no_certificate(tmp_path):
    members = Members(tmp_path, lost="cd")
    assert members.turns("cdcd", "--without", "a", "--without", "b", "--accept-loss") == ("too_few_keys", "ab")
    forged = json.loads((members.shared / "x.c.json").read_text())
    forged["report"]["key"] = load_key(members.homes["a"] / "keys/validator.key").public_key.hex()
    (members.shared / "x.a.json").write_text(json.dumps(forged))
    assert "x.a.json: was changed after it was signed" in gridaccord("recover", members.homes["d"], members.shared).err
    assert members.turns("cd", "--without", "b", "--accept-loss") == ("needs_reports", "a")
    assert not any(members.has(name, PledgeRecord | CertificateRecord) for name in "cd")


@pytest.mark.parametrize(
    ("signers", "size", "is_accepted"), [((0, 1, 3), 4, True), ((0, 1), 4, False), ((0, 1), 2, False)]
)
def test_verifiers_accept_a_plan_only_from_a_quorum(tmp_path, signers, size, is_accepted):
    ledger = tmp_path / "chains/north/ledger.sqlite"
    ledger.parent.mkdir(parents=True)
    chain = Chain(path=ledger)
    chain.add(chain.pay("alice", "bob", 5))
    chain.store.close()
    plan = Plan(0, 4, chain.state.header)
    vote = (plan.epoch, plan.view, plan.parent_view, plan.header.digest)
    pledges = tuple(chain.signer(VALIDATORS[number]).sign(pledge_bytes(plan)) for number in signers)
    certificate = Certificate(VoteKind.FINALIZE, chain.chain_id, *vote, size, signers, pledges).encode()

    file = tmp_path / "proof.json"
    assert gridaccord("prove", tmp_path, "account", "bob", "EUR", "-o", file).code == 0
    proof = decode_proof_file(file.read_bytes())
    file.write_text(replace(proof, finality=replace(proof.finality, certificate=certificate)).to_json())
    with closing(sqlite3.connect(ledger)) as connection, connection:
        connection.execute("UPDATE certificates SET certificate = ?", (certificate,))

    script = subprocess.run([sys.executable, VERIFY, file], capture_output=True, text=True, check=False)
    results = [gridaccord("audit", ledger), gridaccord("verify", file)]
    outcomes = [(script.returncode, script.stdout + script.stderr), *((one.code, one.err) for one in results)]
    for code, text in outcomes:
        assert (code == 0) if is_accepted else (code == 1 and re.search("certificate|finality", text)), text


def test_members_without_a_quorum_of_keys_can_prove_their_balances(tmp_path):
    home = unpack(RELEASE_0_4, tmp_path) / "interrupted/consortium/alpha"
    equip(home.parent)
    ran = gridaccord("recover", home, tmp_path / "shared", "--without", "gamma", "--without", "delta")
    assert ran.code == 1
    assert all("cannot go on" in line and "gridaccord prove" in line for line in ran.out.splitlines())
    assert gridaccord("prove", home, "account", "alpha", "EUR", "--chain", "1", "-o", tmp_path / "proof.json").code == 0
    assert gridaccord("verify", tmp_path / "proof.json").code == 0


@pytest.mark.parametrize(("names", "lost", "witnesses"), [("abcd", "bcd", "a"), ("a", "a", "")])
def test_too_few_intact_members_need_the_consent_of_each(tmp_path, names, lost, witnesses):
    members = Members(tmp_path, lost, names)
    assert members.turns(names * 2) == ("too_few_intact", witnesses)
    assert not any(members.has(name, PledgeRecord) for name in names)
    agree(members.homes.values(), members.shared, "--accept-loss")


def test_signatures_from_before_a_loss_do_not_let_a_member_vote(tmp_path):
    members = Members(tmp_path, lost="cd")
    agree(members.homes.values(), members.shared)
    lose_disk(members.homes["d"], tmp_path / "backup-d")
    assert members.turns("d") == ("needs_reports", "abc")
    assert members.turns("abcd") == ("ready", "abc")
    assert not members.has("d", PledgeRecord)


def test_a_kill_after_any_write_can_be_repeated(tmp_path, monkeypatch):
    members = Members(tmp_path, lost="cd")
    write = StoppedChain.write

    def write_and_die(chain, record):
        write(chain, record)
        raise OSError("killed")

    monkeypatch.setattr(StoppedChain, "write", write_and_die)
    for name in "abcd" * 3:
        gridaccord("recover", members.homes[name], members.shared)
    agree(members.homes.values(), members.shared)


def test_mistakes_and_unused_files_are_named(tmp_path, monkeypatch):
    members = Members(tmp_path, lost="cd")
    home = members.homes["a"]
    refused("its chains: x", "recover", home, members.shared, "--chain", "y")
    refused("choose from: b, c, d", "recover", home, members.shared, "--without", "a")
    members.turns("b")
    (members.shared / "notes.json").write_text("{}")
    assert "notes.json: is no report" in raised("unused-file", gridaccord("recover", home, members.shared).err)
    later_s = datetime.now(UTC).timestamp() + report_files.VALID_DAYS * 86_400 + 1
    monkeypatch.setattr(report_files.time, "time", lambda: later_s)
    assert "x.b.json: is over 3 days old" in gridaccord("recover", home, members.shared).err


@pytest.mark.heavy
@simulated()
def test_a_chain_survives_two_disasters_with_old_backups(tmp_path):
    cluster = Cluster(tmp_path, pace=PACE, epoch_length=12)
    homes = [cluster.home(name) for name in ORGANIZATIONS]

    def wait_until(condition):
        asyncio.run(cluster.wait_until(condition, ORGANIZATIONS, 120.0))

    with cluster:
        wait_until(lambda status: status.height > 2)
        assert "stop it first" in gridaccord("recover", homes[0], tmp_path / "shared").err
        for name in ORGANIZATIONS:
            assert gridaccord("backup", cluster.home(name), "-o", tmp_path / name).code == 0
        for number, lost in enumerate((("gamma", "delta"), ("alpha", "gamma"))):
            paid = asyncio.run(pay(cluster, "alpha", "delta", 7))
            wait_until(lambda status, paid=paid: status.may_vote and status.height > paid.height + 30)
            for name in ORGANIZATIONS:
                cluster.kill(name)
            for name in lost:
                lose_disk(cluster.home(name), tmp_path / name)
            agree(homes, tmp_path / f"shared-{number}")
            for name in ORGANIZATIONS:
                cluster.start(name)
            wait_until(lambda status, paid=paid: status.may_vote and status.height > paid.height + 45)
        assert asyncio.run(balance(cluster, "delta", "gamma")) == 10**12 + 14
    check_audits(cluster)
    assert not any("peer fault" in cluster.log(name) for name in ORGANIZATIONS)


@pytest.mark.heavy
def test_a_run_goes_on_after_the_loss_of_two_disks(tmp_path, monkeypatch):
    save = RunFolder.save_interval

    def save_and_stop(folder, number, *state):
        save(folder, number, *state)
        if number == 1:
            raise InterruptedError

    monkeypatch.chdir(unpack(RELEASE_0_4, tmp_path))
    ga.run("inputs/run.yaml", "whole", in_process=True)
    with monkeypatch.context() as stopping, pytest.raises(InterruptedError):
        stopping.setattr(RunFolder, "save_interval", save_and_stop)
        ga.run("inputs/run.yaml", "stopped", in_process=True)
    consortium = tmp_path / "stopped/consortium"
    alpha = consortium / "alpha"
    before = gridaccord("prove", alpha, "account", "alpha", "EUR", "--chain", "1", "-o", "before.json")
    assert before.code == 0, before.err
    for name in MEMBERS[2:]:
        lose_disk(consortium / name, tmp_path / f"backup-{name}")
    # The run's simulated clock has gone ahead of the real one, and a report must be newer than the last block.
    monkeypatch.setattr(recovering, "_now_ms", lambda real=recovering._now_ms: real() + 3_600_000)
    agree([consortium / name for name in MEMBERS], tmp_path / "shared")

    assert ga.run("inputs/run.yaml", "stopped", resume=True, in_process=True).verified
    stored = tables("whole")
    assert_same({name: stored[name] for name in ("prices", "dispatch", "flows", "contracts")}, tables("stopped"))
    for chain in (consortium / "delta/chains").iterdir():
        assert gridaccord("audit", chain, "--json").json["valid"]
        with Store.open(chain / "ledger.sqlite", read_only=True) as store:
            assert store.certificate(store.state.header.height).view > ERA_VIEWS
    assert gridaccord("prove", alpha, "account", "alpha", "EUR", "--chain", "1", "-o", "after.json").code == 0
    for proof in ("before.json", "after.json"):
        subprocess.run([sys.executable, VERIFY, proof], check=True)
