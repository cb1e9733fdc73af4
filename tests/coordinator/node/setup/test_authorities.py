"""Each organization is its own certificate authority, and none can disconnect another or certify a stranger."""

import shutil
from datetime import UTC, datetime, timedelta

import pytest

from coordinator.consensus.signing import Ed25519Signer
from coordinator.node.network.access import Trust
from coordinator.node.services.alerts import certificate_alerts
from coordinator.node.setup.certificates import authority_in, extend
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.founding.first_files import write_first_files
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import Role, issue, make_revocations, read_identity, revocation_number
from coordinator.node.setup.members import Member, add_peer
from gridaccord_base.settings import read_settings
from tests.coordinator.node.setup.three_regions import write_yaml
from tests.gridaccord.support import gridaccord
from tests.support.credentials import credentials_for

NAMES = ("alpha", "beta", "gamma")


def succeeds(*arguments):
    ran = gridaccord(*arguments)
    assert ran.code == 0, ran.err
    return ran.out


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    folder = tmp_path_factory.mktemp("own")
    content = {"name": "own", "members": [f"{name}/member.yaml" for name in NAMES], "chains": [{"name": "hub"}]}
    terms = write_yaml(folder / "terms.yaml", content)
    for name in NAMES:
        succeeds("member", "keys", folder / name, "--address", "127.0.0.1:1")
    for name in NAMES:
        succeeds("prepare", folder / name, terms, "-o", folder / f"{name}.part")
    for name in NAMES:
        succeeds("assemble", folder / name, *folder.glob("*.part"))
    return folder


@pytest.fixture
def folder(original, tmp_path):
    return shutil.copytree(original, tmp_path, dirs_exist_ok=True)


def check(home, certificate):
    """Check a certificate as the node of a folder does."""
    trust = Trust(Home(home))
    identity = read_identity(certificate, trust.credentials.authority)
    trust.check(identity)
    return identity


def certificate(home, holder="node"):
    return Home(home).credentials(holder).certificate


@pytest.mark.parametrize(("name", "organization"), [("beta", "beta"), ("mallory", "mallory"), ("beta", "alpha")])
def test_an_authority_certifies_only_its_own_name(folder, name, organization):
    alphas = authority_in(folder / "alpha")
    forged = issue(alphas, Ed25519Signer(bytes(32)), name, organization, [Role.AUDITOR], datetime.now(UTC), 1)
    with pytest.raises(PeerRefused, match="the authority of alpha cannot issue"):
        check(folder / "gamma", forged.certificate)


def test_an_authority_revokes_only_its_own_certificates(folder):
    betas = check(folder / "gamma", certificate(folder / "beta"))
    assert revocation_number(betas.issuer, betas.serial).bit_length() > 160
    hostile = folder / "hostile.pem"
    hostile.write_bytes(make_revocations(authority_in(folder / "alpha"), [betas.serial], datetime.now(UTC)))
    succeeds("tls", "install", folder / "gamma", hostile)
    assert check(folder / "gamma", certificate(folder / "beta")) == betas
    assert gridaccord("tls", "revoke", folder / "alpha", folder / "beta/tls/node.pem").code == 1


def test_the_lists_of_several_members_add_up_and_an_old_list_undoes_nothing(folder):
    for name in ("alpha", "beta"):
        assert "passes it on" in succeeds("tls", "revoke", folder / name, folder / name / "tls/auditor.pem")
    old = shutil.copy(folder / "alpha/authority/revoked.pem", folder / "old.pem")
    succeeds("tls", "revoke", folder / "alpha", folder / "alpha/tls/gateway.pem")
    for file in (folder / "alpha/authority/revoked.pem", folder / "beta/authority/revoked.pem", old):
        succeeds("tls", "install", folder / "gamma", file)
    for node, name, holder in ("gamma", "alpha", "gateway"), ("gamma", "beta", "auditor"), ("beta", "beta", "auditor"):
        with pytest.raises(PeerRefused, match="is revoked"):
            check(folder / node, certificate(folder / name, holder))
    assert check(folder / "gamma", certificate(folder / "alpha")).name == "alpha"


def test_a_member_renews_and_extends_alone(folder):
    before = certificate(folder / "beta")
    succeeds("tls", "renew", folder / "beta", "--days", "30")
    assert check(folder / "alpha", certificate(folder / "beta")) != check(folder / "alpha", before)
    assert check(folder / "beta", certificate(folder / "alpha")).name == "alpha"
    succeeds("tls", "extend", folder / "beta", "--days", "20")
    succeeds("tls", "install", folder / "alpha", folder / "beta/authority/authority.pem")
    assert Home(folder / "alpha").credentials().authority == Home(folder / "beta").credentials().authority
    first, second = (alert.text for alert in certificate_alerts(Home(folder / "beta").credentials(), datetime.now(UTC)))
    assert "tls renew HOME" in first
    assert "tls extend HOME" in second


def test_an_expired_or_revoked_certificate_is_installed_only_by_force(folder):
    alpha = folder / "alpha"
    expired = extend(folder / "beta", datetime.now(UTC) - timedelta(days=9), 1)
    succeeds("tls", "revoke", alpha, alpha / "tls/auditor.pem")
    for file, problem in (expired, "expired on"), (alpha / "tls/auditor.pem", "is revoked"):
        assert problem in gridaccord("tls", "install", alpha, file).err
        succeeds("tls", "install", alpha, file, "--force")


def test_only_admit_makes_a_node_trust_a_newcomer(folder):
    new = folder / "delta"
    succeeds("member", "keys", new, "--address", "127.0.0.1:1")
    assert (
        "need `gridaccord member admit`"
        in gridaccord("tls", "install", folder / "beta", new / "authority/authority.pem").err
    )
    member = read_settings(new / "member.yaml", Member)
    for name in ("alpha", "gamma"):
        succeeds("tls", "revoke", folder / name, folder / name / "tls/auditor.pem")
        add_peer(Home(folder / name), member)
        write_first_files(Home(folder / name), member, ["hub"], folder / f"from-{name}")
    succeeds("member", "join", new, folder / "from-alpha", folder / "from-gamma")
    assert check(folder / "alpha", certificate(new)).name == "delta"
    assert len(Trust(Home(new)).revoked) == 2
    with pytest.raises(PeerRefused, match="its authority is unknown"):
        check(folder / "beta", certificate(new))


def test_a_running_node_stops_trusting_a_member(folder):
    succeeds("tls", "revoke", folder / "beta", folder / "beta/tls/auditor.pem")
    succeeds("tls", "install", folder / "alpha", folder / "beta/authority/revoked.pem")
    trust = Trust(Home(folder / "alpha"))
    connected = check(folder / "alpha", certificate(folder / "beta"))
    succeeds("tls", "distrust", folder / "alpha", "beta")
    assert trust.refresh()
    with pytest.raises(PeerRefused, match="not trusted any more"):
        trust.check(connected)
    assert check(folder / "alpha", certificate(folder / "gamma")).name == "gamma"
    assert "did you mean gamma?" in gridaccord("tls", "distrust", folder / "alpha", "gama").err


def test_a_call_to_one_member_trusts_only_its_authority(folder):
    narrowed = credentials_for(folder / "alpha", "beta")
    assert narrowed.key_file is None, "a client would widen its trust again"
    assert narrowed.authority == (folder / "beta/authority/authority.pem").read_bytes()
