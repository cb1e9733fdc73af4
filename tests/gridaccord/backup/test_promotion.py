"""A mirror prepares its promotion in quiet times, and the members stop the machine that it has replaced."""

import json
import time
from pathlib import Path

import pytest
from cryptography import x509

from benchmarks.processes import SERVE
from coordinator.consensus.signing import Ed25519Signer
from coordinator.ledger.storage.keys import load_key, load_ring, token_of
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import pem_blocks
from coordinator.node.setup.members import MEMBER, write_settings
from coordinator.node.setup.mirror_files import check_not_replaced
from coordinator.node.setup.succession import sign_notice
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.setup.test_company_authority import Company, endorsed
from tests.gridaccord.backup.test_mirror import ADDRESS, call, city, mirror_alerts, page, readiness  # noqa: F401
from tests.gridaccord.member.gateway.city import gas_mw, sleep_until
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support import tokens
from tests.support.diagnostics import raised
from tests.support.simulation import launch, simulated

pytestmark = pytest.mark.slow

hsm = tokens.hsm
PROMOTE = ("recover", "mirror", "reports", "--accept-loss")
DEPOSIT = ("--from", "valley:beta", "--to", "valley", "--amount", "1100", "--reference", "third", "--deposit")


class Union:
    """Members with the same authority, unless each is its own. Beta alone validates the valley, and has a mirror."""

    def __init__(self, names, hub_seats, are_authorities=False):
        addresses = {name: f"127.0.0.1:{port}" for port, name in enumerate(names, 7131)}
        pace = {"delay_ms": 2000, "heartbeat_ms": 5000}
        money = {"limits": {"EUR": "9000 EUR"}, "assets": [{"name": "EUR", "issuer": "quorum"}]}
        valley = {"name": "valley", "role": "region", "validators": ["beta"], "pace": pace, **money}
        hub = {"name": "hub", "role": "hub", "validators": hub_seats, "pace": pace}
        terms = {"name": "union", "chains": [hub, valley]}
        if are_authorities:
            Path("terms.yaml").write_text(json.dumps(terms | {"members": [f"{name}/{MEMBER}" for name in names]}))
            for name, address in addresses.items():
                succeed("member", "keys", name, "--address", address)
            for name in names:
                succeed("prepare", name, "terms.yaml")
            for name in names:
                succeed("assemble", name, *(f"{member}.part" for member in names))
        else:
            terms["organizations"] = [{"name": name, "address": address} for name, address in addresses.items()]
            Path("terms.yaml").write_text(json.dumps(terms))
            succeed("init", "terms.yaml", "-o", "union")
            for name in names:
                Path("union", name).rename(name)
        self.programs = {}
        self.start(*names)
        succeed("status", "beta", "--wait")

    def start(self, *names):
        for name in names:
            self.programs[name] = launch((*SERVE, name), Path(f"{name}.log"))

    def kill(self, *names):
        for name in names:
            self.programs[name].kill()
            self.programs[name].wait()

    def make_mirror(self, address=ADDRESS):
        succeed("backup", "beta", "-o", "backup")
        printed = succeed("restore", "backup", "mirror", "--mirror", address)
        self.start("mirror")
        time.sleep(7)
        return printed


@pytest.fixture
def simulation(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with simulated() as simulation:
        yield simulation


def certify_mirror():
    succeed("tls", "request", "mirror")
    succeed("tls", "certify", "union", "requests.pem")
    succeed("tls", "install", "mirror", "certificates.pem")
    time.sleep(11)


def let_alpha_show(notice, home):
    Path("alpha/replaced").mkdir(exist_ok=True)
    Path("alpha/replaced", load_key(Path(home, "keys/validator.key")).public_key.hex()).write_bytes(notice)


def notice_shown_to(home):
    with pytest.raises(CallFailed, match="has a newer key than this caller") as refused:
        call("alpha", home, "GetStatus", pb.StatusRequest())
    return refused.value.notice


def count_starts(name):
    return Path(f"{name}.log").read_text().count('"event": "serving"')


def test_the_only_other_member_stops_the_old_machine_before_it_serves(simulation):
    union = Union(["alpha", "beta"], ["alpha"])
    assert "cannot take over yet: it has no valid certificate" in union.make_mirror()
    assert "NOT ready to take over: it has no valid certificate for its promotion" in readiness("beta")[1]
    certify_mirror()
    assert readiness("beta")[0]
    assert len(Home(Path("alpha")).settings.peers[0].consensus_keys) == 1, "a rehearsal replaces no key"

    union.kill("beta", "mirror")
    prepared = Path("mirror/tls/successor.pem").read_bytes()
    succeed(*PROMOTE)
    assert Path("mirror/tls/node.pem").read_bytes() == prepared
    assert not list(Path("mirror").rglob("successor.*"))
    union.kill("alpha")
    union.start("alpha")
    time.sleep(1)
    union.start("beta")
    waited = gridaccord("status", "beta", "--wait")
    assert union.programs["beta"].wait(1) == 1

    # It needs nobody to remember that.
    union.kill("alpha")
    union.start("beta")
    assert (union.programs["beta"].wait(1), count_starts("beta")) == (1, 1)
    for refused in (waited, gridaccord("status", "beta"), gridaccord("bank", "record", "beta", *DEPOSIT)):
        assert (refused.code, f"the mirror at {ADDRESS} has taken over; keep this" in refused.err) == (1, True)
    (alert,) = page("beta")["alerts"]
    assert alert["problem"].endswith("has taken over")

    # The old machine stops even if it has forgotten its mirror.
    Path("beta/mirror.json").unlink()
    union.start("alpha", "beta")
    assert union.programs["beta"].wait(35) == 1


@pytest.mark.heavy(keep=["names0"])
@pytest.mark.parametrize("names", [["alpha", "beta"], ["alpha", "beta", "gamma", "delta"]])
def test_one_member_cannot_stop_a_node_but_two_of_0_9_can(simulation, names):
    union = Union(names, ["alpha"])
    union.make_mirror()
    union.kill("mirror")
    forged = sign_notice(Ed25519Signer(bytes(32)))
    let_alpha_show(forged, "beta")

    def claim_newer_key(member):
        settings = Home(Path(member)).settings
        peers = [
            peer.model_copy(update={"former_keys": (peer.public_key,), "public_key": "ab" * 32})
            if peer.name == "beta"
            else peer
            for peer in settings.peers
        ]
        write_settings(Path(member, "node.yaml"), settings.model_copy(update={"peers": tuple(peers)}))

    claim_newer_key("alpha")
    time.sleep(35)
    assert notice_shown_to("beta") == forged
    assert union.programs["beta"].poll() is None
    assert not any("delete" in text for text in mirror_alerts("beta"))
    assert any("stop this node if that has taken over" in text for text in mirror_alerts("beta"))
    if "gamma" in names:
        claim_newer_key("gamma")
        assert union.programs["beta"].wait(4) == 1


def test_the_notice_does_not_stop_the_new_node(simulation):
    union = Union(["alpha", "beta"], ["alpha"])
    union.make_mirror()
    certify_mirror()
    union.kill("beta")
    assert "the running mirror goes on as the node" in succeed(*PROMOTE)
    succeed("status", "mirror", "--wait")
    (notice,) = Path("alpha/replaced").iterdir()
    assert notice.name == load_ring(Path("mirror/keys/validator.key")).first_key.hex()
    let_alpha_show(notice.read_bytes(), "mirror")
    settings = Home(Path("alpha")).settings
    peer = settings.peers[0].model_copy(update={"public_key": "ab" * 32})
    write_settings(Path("alpha/node.yaml"), settings.model_copy(update={"peers": (peer,)}))
    time.sleep(35)
    assert "has a newer key than this caller" in Path("alpha.log").read_text()
    assert notice_shown_to("mirror") == notice.read_bytes()
    assert union.programs["mirror"].poll() is None


def test_a_running_mirror_waits_for_an_unfinished_promotion(simulation):
    """The mirror is one of 0.9.0, which has no key for its promotion."""
    union = Union(["alpha", "beta"], ["alpha"])
    union.make_mirror()
    Path("mirror/keys/successor.key").unlink()
    time.sleep(11)
    assert "it has no key for its promotion (make the mirror anew" in readiness("beta")[1]
    union.kill("beta")
    assert gridaccord(*PROMOTE).code == 3
    time.sleep(5)
    assert (union.programs["mirror"].poll(), count_starts("mirror")) == (None, 1)
    succeed("tls", "certify", "union", f"mirror/{MEMBER}")
    succeed("tls", "install", "mirror", "certificates.pem")
    succeed(*PROMOTE)
    succeed("status", "mirror", "--wait")
    succeed("bank", "record", "mirror", *DEPOSIT)


def test_a_mirror_takes_later_settings_and_names_each_obstacle(simulation):
    union = Union(["alpha", "beta", "gamma"], ["alpha", "beta", "gamma"])
    union.make_mirror("10.1.0.5:7140")
    certify_mirror()
    is_ready, text = readiness("beta")
    assert (is_ready, "hub has fewer than four validators" in text) == (False, True)
    later = {"parties": "10.0.0.5:7200", "metrics": "0.0.0.0:9100", "executes_followed": True, "retain_days": 400}
    write_settings(Path("beta/node.yaml"), Home(Path("beta")).settings.model_copy(update=later))
    union.kill("gamma")
    time.sleep(36)
    assert Home(Path("mirror")).settings.model_dump(include={*later}) == later | {"parties": "10.1.0.5:7200"}
    assert "it gets no answer from gamma" in readiness("beta")[1]


def test_a_company_certifies_the_mirror_in_advance(simulation):
    union = Union(["alpha", "beta"], ["alpha"], are_authorities=True)
    company = Company()
    for name in ("alpha", "beta"):
        succeed("tls", "install", name, endorsed(Path(), company))
    assert "let the authority sign all four requests" in union.make_mirror()
    succeed("tls", "request", "mirror")
    requests = map(x509.load_pem_x509_csr, pem_blocks(Path("requests.pem").read_bytes())[1::2])
    Path("signed.pem").write_bytes(b"".join(map(company.sign, requests)))
    assert "node, gateway, auditor, successor" in succeed("tls", "install", "mirror", "signed.pem")
    time.sleep(11)
    assert readiness("beta")[0]

    # A mirror of the mirror has another successor.
    succeed("backup", "mirror", "-o", "second")
    succeed("restore", "second", "third", "--mirror", "127.0.0.1:7141")
    assert len({load_key(Path(name, "keys/successor.key")).public_key for name in ("mirror", "third")}) == 2
    assert not Path("third/tls/successor.pem").exists()

    union.kill("beta")
    succeed(*PROMOTE)
    succeed("status", "mirror", "--wait")
    assert x509.load_pem_x509_certificate(Path("mirror/tls/node.pem").read_bytes()).issuer == company.name


def test_the_prepared_key_stays_in_the_token(simulation, hsm):
    succeed("member", "keys", "beta", "--address", "127.0.0.1:7132", "--pkcs11", hsm.token("beta"))
    Path("terms.yaml").write_text("{name: solo, members: [beta/member.yaml], chains: [{name: hub}]}")
    succeed("prepare", "beta", "terms.yaml")
    succeed("assemble", "beta", "beta.part")
    launch((*SERVE, "beta"), Path("beta.log"))
    succeed("status", "beta", "--wait")
    succeed("backup", "beta", "-o", "backup")
    succeed("restore", "backup", "mirror", "--mirror", ADDRESS)
    assert token_of(load_key(Path("mirror/keys/successor.key"))) == token_of(load_key(Path("beta/keys/validator.key")))
    assert Path("mirror/tls/successor.pem").exists()
    with hsm.unplugged("beta"):
        succeed("restore", "backup", "without", "--mirror", ADDRESS)
    assert not Path("without/tls/successor.pem").exists()


def test_a_promotion_tells_the_members_that_the_mirror_has_missed(simulation):
    union = Union(["alpha", "beta", "gamma", "delta"], ["alpha"], are_authorities=True)
    union.make_mirror()
    union.kill("beta", "mirror", "delta")
    settings = Home(Path("mirror")).settings
    write_settings(Path("mirror/node.yaml"), settings.model_copy(update={"peers": settings.peers[:1]}))
    for name in ("gamma", "delta"):
        succeed("tls", "distrust", "mirror", name, "--force")
    trusted = Path("mirror/tls/authority.pem").read_bytes()

    promoted = gridaccord(*PROMOTE)
    assert promoted.code == 0, promoted.err
    assert [peer.address for peer in Home(Path("gamma")).settings.peers if peer.name == "beta"] == [ADDRESS]
    assert "is still accepted by delta, gateways" in raised("old-machine-accepted", promoted.err)
    assert "gamma is no peer of this folder; if it is a member, run `gridaccord member admit`" in promoted.out
    assert Path("mirror/tls/authority.pem").read_bytes() == trusted

    union.start("mirror")
    succeed("status", "mirror", "--wait")
    succeed("member", "admit", "mirror", f"gamma/{MEMBER}")
    time.sleep(10)
    peers = gridaccord("status", "mirror", "--json").json["peers"]
    assert {peer["name"] for peer in peers if peer["connected"]} == {"alpha", "gamma"}


@pytest.mark.heavy
def test_the_gateway_of_the_old_machine_leaves_the_plant(city):  # noqa: F811
    sleep_until(0, 10)
    assert gas_mw()[-1] == 60
    city.programs["beta"].kill()
    succeed(*PROMOTE)
    city.start("beta")
    assert city.programs["beta"].wait(1) == 1
    time.sleep(2)
    set_points = gas_mw()
    assert (set_points[-1], city.programs["city"].wait(60)) == (0, 1)
    Path("beta/mirror.json").unlink()  # The unit for systemd hides this file from the gateway.
    city.start("city")
    assert (city.programs["city"].wait(1), gas_mw()) == (1, set_points)
    assert Path("city.log").read_text().count("has taken over; keep this folder") == 2

    # A mirror from that machine's backup does not count as replaced.
    succeed("backup", "beta", "-o", "last")
    succeed("restore", "last", "next", "--mirror", "127.0.0.1:7141")
    check_not_replaced(Path("next"))
