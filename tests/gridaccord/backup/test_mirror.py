"""A mirror has all blocks and readings, alerts when it lags, and takes over so that nobody accepts the old machine."""

import asyncio
import json
import shutil
import sqlite3
import time
from contextlib import closing
from pathlib import Path
from signal import SIGKILL, SIGTERM

import pytest
from cryptography import x509

from coordinator.ledger.storage.keys import load_ring
from coordinator.node.network.client import Client
from coordinator.node.services.own_mirror import OwnMirror
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import write_settings
from coordinator.node.setup.mirror_files import is_copied
from gridaccord.web import operators
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.setup.test_company_authority import Company, endorsed, signed
from tests.gridaccord.member.gateway.city import MEMBERS, City, alerts, sleep_until
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from tests.support.simulation import simulated

ADDRESS = "127.0.0.1:7140"


@pytest.fixture
def city(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with simulated():
        city = City()
        succeed("backup", "beta", "-o", "backup")
        succeed("restore", "backup", "mirror", "--mirror", ADDRESS)
        city.start("mirror")
        yield city


def rows(home, query, chain="city"):
    with closing(sqlite3.connect(f"file:{home}/chains/{chain}/ledger.sqlite?mode=ro", uri=True)) as ledger:
        return ledger.execute(query).fetchall()


def contents(home):
    return rows(home, "SELECT digest FROM blocks ORDER BY height"), rows(home, "SELECT * FROM readings ORDER BY 1, 2")


def mirror_alerts(home):
    return [text for text in alerts(home) if "mirror" in text]


def readiness(home):
    status = json.loads(succeed("status", home, "--json"))
    return status["mirror_is_ready"], status["mirror"]


def page(home):
    """Return what the operator's page shows of a node."""
    return asyncio.run(operators._node(Path(home)))


def call(node, caller, method, request):
    async def ask():
        async with Client(Home(Path(node)).settings.listen, Home(Path(caller)).credentials()) as client:
            return await client.call(method, request)

    return asyncio.run(ask())


@pytest.mark.parametrize(
    ("name", "is_taken"),
    [
        ("chains/city/terms/ab12/grid.json", True),
        ("chains/Köln 1/region.secret", True),
        ("tls/revoked.pem", True),
        ("keys/validator.key", False),
        ("tls/node.key", False),
        ("chains/city/sign.guard", False),
        ("chains/city/ledger.sqlite", False),
        ("chains/city/terms/../../../node.yaml", False),
        ("chains/../member.json", False),
    ],
)
def test_a_mirror_takes_only_public_files_and_those_of_its_chains(name, is_taken):
    assert is_copied(name) == is_taken


@pytest.mark.slow
@pytest.mark.parametrize(("old", "new"), [("10.0.0.5", "10.1.0.5"), ("127.0.0.1", "127.0.0.1"), ("0.0.0.0", "0.0.0.0")])
def test_the_other_ports_move_to_the_second_machine(old, new, tmp_path):
    settings = {"name": "solo", "organizations": [{"name": "alpha", "address": "10.0.0.5:7100"}]}
    settings["organizations"][0] |= {"metrics": f"{old}:9100", "parties": f"{old}:7200"}
    (tmp_path / "solo.yaml").write_text(json.dumps(settings | {"chains": [{"name": "hub"}]}))
    succeed("init", tmp_path / "solo.yaml", "-o", tmp_path / "homes")
    succeed("backup", tmp_path / "homes/alpha", "-o", tmp_path / "backup")
    succeed("restore", tmp_path / "backup", tmp_path / "mirror", "--mirror", "10.1.0.5:7101")
    moved = Home(tmp_path / "mirror").settings
    assert (moved.listen, moved.metrics, moved.parties) == ("10.1.0.5:7101", f"{new}:9100", f"{new}:7200")


@pytest.mark.slow
def test_a_mirror_has_everything_and_nobody_accepts_the_old_machine(city, monkeypatch):
    Path("beta/chains/hub/terms/new").mkdir(parents=True)
    Path("beta/chains/hub/terms/new/grid.json").write_text("{}")
    sleep_until(1, 22)
    assert contents("mirror") == contents("beta")
    assert len(contents("mirror")[1]) == 4
    assert succeed("bills", "mirror") == succeed("bills", "beta")
    assert Path("mirror/chains/hub/terms/new/grid.json").read_text() == "{}"
    assert mirror_alerts("beta") == mirror_alerts("mirror") == []
    assert "connected" not in Path("mirror.log").read_text()
    succeed("audit", "mirror/chains/city", "--quiet")
    succeed("status", "mirror", "--wait")

    promote = ("recover", "mirror", "reports", "--accept-loss")
    assert "still runs; stop it" in gridaccord(*promote).err
    time.sleep(7)
    assert readiness("beta") == readiness("mirror") == (True, f"the mirror at {ADDRESS} could take over now")
    assert f"\n  the mirror at {ADDRESS} could take over now" in succeed("status", "beta")
    assert page("beta")["mirror_is_ready"]
    assert readiness("alpha") == (False, "")
    city.end("mirror", SIGTERM)
    assert "still runs; stop it" in gridaccord(*promote).err
    time.sleep(31)
    (lag,) = mirror_alerts("beta")
    assert f"the mirror at {ADDRESS} may lack the blocks of the last" in lag
    assert "to do without a mirror" in lag
    assert "is NOT ready to take over: it has not called this node lately" in readiness("beta")[1]

    for name in ("beta", "gamma"):
        city.programs[name].kill()
    time.sleep(1)
    asked = gridaccord("recover", "mirror", "reports")
    assert asked.code == 1
    assert "city: this ledger ends at 2025-01-01 00:02:2" in asked.out
    assert "give --accept-loss" in asked.out
    assert len(load_ring(Path("mirror/keys/validator.key")).signers) == 1
    waiting = gridaccord(*promote, "--json")
    assert (waiting.code, "gamma at 127.0.0.1:7133" in json.loads(waiting.out)["promotion"][0]) == (3, True)
    city.start("mirror")
    assert city.programs["mirror"].wait() == 1, "a promotion must be finished"
    city.start("gamma")
    time.sleep(10)
    promoted = gridaccord(*promote, "--json")
    assert (promoted.code, "promoted with a new key" in promoted.out) == (0, True)
    assert raised("old-machine-accepted", json.loads(promoted.out)["diagnostics"]).subjects == ("127.0.0.1:7132",)
    assert "gateways that have not reached this machine; it confirms no" in raised("old-machine-accepted", promoted.err)
    assert len(load_ring(Path("mirror/keys/validator.key")).signers) == 2

    # The old machine ignores all refusals, as one of 0.9.0 does, and goes on with its own history. No member listens.
    async def disbelieve(*_):
        return False

    monkeypatch.setattr(OwnMirror, "_has_convincing_refusal", disbelieve)
    city.start("beta")
    height = len(contents("beta")[0])
    hub_height = len(rows("beta", "SELECT 1 FROM blocks", "hub"))
    time.sleep(20)
    assert len(contents("beta")[0]) > height
    assert (
        len(rows("beta", "SELECT 1 FROM blocks", "hub"))
        <= hub_height + 2
        < len(rows("alpha", "SELECT 1 FROM blocks", "hub"))
    )
    assert not any(peer["connected"] for peer in json.loads(succeed("status", "beta", "--json"))["peers"])
    for member in ("alpha", "gamma", "delta"):
        for method, request in (("Submit", pb.SubmitRequest()), ("TakeOver", pb.TakeOverRequest(address="old:1"))):
            with pytest.raises(CallFailed, match="permission_denied: beta has a newer key"):
                call(member, "beta", method, request)
    with pytest.raises(CallFailed, match="needs a new key"):
        call("alpha", "gamma", "TakeOver", pb.TakeOverRequest(address="elsewhere:1"))
    with pytest.raises(CallFailed, match="only a mirror with this node's newest validator key"):
        call("alpha", "gamma", "CompareMirror", pb.MirrorRequest(address=ADDRESS))

    city.start("mirror")
    assert city.programs["beta"].wait(20) == 1
    succeed("status", "mirror", "--wait")
    succeed("member", "rotate", "mirror", "--validator")
    assert len(load_ring(Path("mirror/keys/validator.key")).signers) == 2
    city.end("mirror", SIGTERM)
    city.start("beta")
    assert city.programs["beta"].wait(1) == 1
    assert f"the mirror at {ADDRESS} has taken over" in Path("beta.log").read_text().splitlines()[-1]


@pytest.mark.slow
def test_a_mirror_says_why_it_is_behind(city):
    for options, problem in (
        (("--mirror", "127.0.0.1:7132"), "is no address for a mirror"),
        (("--mirror", "second-site"), "is no address for a mirror"),
        (("--mirror", ADDRESS, "--chain", "hub"), "a mirror is a whole node"),
    ):
        assert problem in gridaccord("restore", "backup", "other", *options).err
        assert not Path("other").exists()
    shutil.copy("beta/keys/participant.key", "beta/keys/retired-1.key")
    time.sleep(6)
    assert mirror_alerts("mirror") == [
        "this mirror lacks the node's keys/retired-1.key: make the mirror anew from a new backup"
    ]

    city.end("mirror", SIGTERM)
    sleep_until(0, 5)
    with closing(sqlite3.connect("beta/chains/city/ledger.sqlite")) as ledger, ledger:
        (height,) = ledger.execute("SELECT min(height) FROM reading_batches").fetchone()
        ledger.execute("DELETE FROM reading_batches")
    city.start("mirror")
    time.sleep(3)
    assert f"it lacks the readings of block {height}" in Path("mirror.log").read_text()
    assert len(contents("mirror")[0]) <= height
    for home in ("mirror", "beta"):
        assert "may lack the blocks of the last" in mirror_alerts(home)[0]
    city.programs["beta"].send_signal(SIGKILL)
    time.sleep(6)
    assert "if that is lost, run `gridaccord recover` here" in mirror_alerts("mirror")[0]


@pytest.mark.slow
def test_a_promotion_names_everybody_who_still_accepts_the_old_machine(city):
    for name in ("beta", "mirror", "gamma"):
        city.end(name, SIGTERM)
    settings = Home(Path("mirror")).settings
    south = settings.peers[0].model_copy(update={"name": "south", "public_key": "ab" * 32})
    chains = tuple(chain.model_copy(update={"parent_nodes": (south, settings.peers[0])}) for chain in settings.chains)
    outsiders = {"parties": "127.0.0.1:7240", "chains": chains}
    write_settings(Path("mirror/node.yaml"), settings.model_copy(update=outsiders))
    promoted = gridaccord("recover", "mirror", "reports", "--accept-loss", "--without", "gamma")
    assert "is still accepted by gamma, south, parties, gateways" in raised("old-machine-accepted", promoted.err)
    assert "name the old machine; write new ones with `gridaccord party card`" in promoted.out


@pytest.mark.heavy
@pytest.mark.slow
def test_a_new_validator_key_waits_for_the_authority_of_the_company(city):
    company = Company()
    file = endorsed(Path(), company)
    for name in MEMBERS:
        succeed("tls", "install", name, file)

    def certify_and_repeat(*command):
        waiting = gridaccord(*command)
        assert (waiting.code, "let your company's authority sign" in waiting.out) == (3, True)
        succeed("tls", "install", "beta", signed(Path(), company))
        succeed(*command)
        assert x509.load_pem_x509_certificate(Path("beta/tls/node.pem").read_bytes()).issuer == company.name

    sleep_until(0, 5)
    certify_and_repeat("member", "rotate", "beta", "--validator")
    assert "let your company's authority sign" in succeed("member", "rotate", "beta")
    assert "your own authority has signed them" in succeed("tls", "renew", "beta")

    city.end("mirror", SIGTERM)
    succeed("backup", "beta", "-o", "later")
    city.end("beta", SIGTERM)
    shutil.rmtree("beta")
    succeed("restore", "later", "beta", "--mirror", ADDRESS)
    certify_and_repeat("recover", "beta", "reports", "--accept-loss")
