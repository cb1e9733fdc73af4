"""A new consortium is safe without any option, and `status` tells an older folder what it lacks."""

import asyncio
import json
import os
import shutil
import stat
import time
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from coordinator.node.network.access import Trust
from coordinator.node.network.revocations import Revocations
from coordinator.node.setup.credential_files import GATEWAY_KEY, GATEWAY_SECRET, read_renewed
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import make_authority, make_revocations, read_identity
from tests.coordinator.node.mishaps.story import MEMBERS, union_in
from tests.gridaccord.member.gateway.test_after_upkeep import skip_to
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow


@pytest.fixture
def union(tmp_path):
    umask = os.umask(0o022)
    with union_in(tmp_path) as union:
        yield union
    os.umask(umask)


def mode_of(folder):
    return stat.S_IMODE(Path(folder).stat().st_mode)


def kinds_of_alerts(union, machine):
    return {one["kind"] for one in union.status(machine)["alert_details"]}


def test_new_folders_are_private_and_their_gateways_cannot_pay(union):
    union.found()
    union.succeed("member", "keys", "epsilon", "--address", "127.0.0.1:7135")
    assert {mode_of(name) for name in ("beta", "epsilon")} == {0o700}
    assert (Path("epsilon") / GATEWAY_SECRET).exists()
    credentials = read_renewed(Path("beta") / GATEWAY_KEY)
    assert read_identity(credentials.certificate, credentials.authority).is_shared

    assert [*union.status("beta")["unsafe"]] == ["approvers", "mirror"]
    assert [*union.status("delta")["unsafe"]] == ["approvers"]
    Path("delta").chmod(0o755)
    assert "unsafe: mode 0755 opens the folder to other users" in union.succeed("status", "delta").out

    union.make_mirror()
    assert mode_of(union.homes["mirror"]) == 0o700
    assert [*union.status("beta")["unsafe"]] == ["approvers"]


def test_a_sole_validator_raises_an_alert_after_two_days_without_a_copy(union):
    union.found()
    start_s = int(time.time())
    skip_to(start_s + 47 * 3600)
    assert "backup" not in kinds_of_alerts(union, "beta")
    skip_to(start_s + 49 * 3600)
    assert "backup" in kinds_of_alerts(union, "beta")
    assert "backup" not in kinds_of_alerts(union, "delta")
    union.succeed("backup", "beta", "-o", "backup")
    assert "backup" not in kinds_of_alerts(union, "beta")


def calls(union, caller, node):
    return union.run("status", caller, "--address", Home(Path(node)).settings.listen)


def test_a_dismissed_member_loses_its_access_unless_it_keeps_an_account(union):
    union.found(epoch_length=5)
    assert union.transfer("beta", 10).code == 0
    for name in ("alpha", "beta", "delta"):
        union.succeed("member", "dismiss", name, "delta", "--chain", "hub")
    assert calls(union, "delta", "alpha").code == 0
    time.sleep(40)
    # Gamma has not run the command, and only the valley has delta's account.
    assert "delta was dismissed" in calls(union, "delta", "gamma").err
    assert calls(union, "delta", "beta").code == 0
    union.kill("alpha")
    union.start("alpha")
    assert "delta" not in union.succeed("status", "alpha", "--wait").out
    assert "delta was dismissed" in calls(union, "delta", "alpha").err

    for name in ("alpha", "beta", "gamma"):
        union.succeed("member", "admit", name, "delta/member.yaml", "--chain", "hub")
    time.sleep(40)
    assert union.status("delta")["chains"][0]["may_vote"]


def test_a_revocation_reaches_all_nodes_and_one_that_was_off(union):
    union.found()
    union.kill("gamma")
    shutil.copytree("beta", "thief", ignore=shutil.ignore_patterns("*.sqlite*"))
    assert calls(union, "thief", "delta").code == 0
    union.succeed("tls", "revoke", "union", "thief/tls/auditor.pem")
    union.succeed("tls", "install", "alpha", "union/authority/revoked.pem")
    time.sleep(5)
    assert "is revoked" in calls(union, "thief", "delta").err
    union.start("gamma")
    time.sleep(15)
    assert "is revoked" in calls(union, "thief", "gamma").err
    assert calls(union, "alpha", "gamma").code == 0


def test_a_list_counts_only_if_the_issuer_has_signed_it(union):
    union.found()
    home = Home(Path("delta"))
    now = datetime.now(UTC)
    serial = read_identity(Path("beta/tls/auditor.pem").read_bytes(), home.credentials().authority).serial
    trust = Trust(home)
    lists = Revocations(home.path, trust, SimpleNamespace(links={}))
    for data in (b"no list", make_revocations(make_authority("union", now, 1), [serial], now)):
        asyncio.run(lists.receive(b"alpha", data))
    lists.exchange()
    assert not home.revoked(trust.credentials.authority)


def test_the_approvers_of_a_region_file_are_in_force_from_the_first_block(union):
    for port, name in enumerate(MEMBERS, 7131):
        union.succeed("member", "keys", name, "--address", f"127.0.0.1:{port}", "--parties", f"127.0.0.1:{port + 10}")
    money = {"role": "region", "assets": [{"name": "EUR", "issuer": "quorum"}], "limits": {"EUR": "900000 EUR"}}
    regions = [{"name": "coast", "validators": ["alpha"], **money}, {"name": "valley", "validators": ["beta"], **money}]
    members = [f"{name}/member.yaml" for name in MEMBERS]
    terms = {"name": "union", "members": members, "chains": [{"name": "hub", "role": "hub"}, *regions]}
    Path("terms.yaml").write_text(json.dumps(terms))

    def prepare_valley(**keys):
        Path("valley.yaml").write_text(json.dumps({"region": "valley", **keys}))
        ran = union.run("prepare", "beta", "terms.yaml", "valley.yaml", "--accept", "approvers-not-named")
        return ran.code, ran.out + ran.err

    code, shown = prepare_valley()
    assert code == 0
    assert "one key can move all money of beta" in raised("approvers-not-named", shown)
    code, shown = prepare_valley(approvers="none")
    assert (code, "approvers-not-named" in shown) == (0, False)
    people = ("cfo", "deputy")
    for name in people:
        union.succeed("party", "new", name, "--name", name)
    approvers = {"people": [f"{name}/registration.json" for name in people], "limits": {"EUR": "5000 EUR"}}
    assert "at least 2 people" in prepare_valley(approvers=approvers | {"people": ["cfo/registration.json"]})[1]
    assert "no chain has the asset USD" in prepare_valley(approvers=approvers | {"limits": {"USD": "1 USD"}})[1]
    assert prepare_valley(approvers=approvers, retain_days=400)[0] == 0
    for name in ("alpha", "gamma", "delta"):
        union.succeed("prepare", name, "terms.yaml")
    for name in MEMBERS:
        union.succeed("assemble", name, *Path().glob("*.part"))
    assert [Home(Path(name)).settings.retain_days for name in ("alpha", "beta")] == [None, 400]
    union.start(*MEMBERS)
    union.succeed("status", "beta", "--wait")
    assert "approvers" not in union.status("beta")["unsafe"]
    assert "for alpha on hub, coast" in union.status("alpha")["unsafe"]["approvers"]

    mint = ("signal", "beta", "mint", '{"owner": "beta", "asset": "EUR", "amount": "400000 EUR"}', "--chain", "valley")
    refused = union.run(*mint)
    assert ("needs_approval" in refused.err, union.balance_eur("beta", "beta")) == (True, 0)
    union.succeed("party", "card", "beta", "--chain", "valley", "-o", "card.yaml")
    for name in people:
        union.succeed("party", "new", name, "card.yaml")
        union.succeed("contract", "accept", name, union.status("beta")["orders"][0]["id"])
    union.succeed(*mint)
    assert union.balance_eur("beta", "beta") == 400_000


def test_init_takes_approvers_who_can_reach_their_node(union):
    for name in ("cfo", "deputy"):
        union.succeed("party", "new", name, "--name", name)
    approvers = {"people": ["cfo/registration.json", "deputy/registration.json"]}
    alpha = {"name": "alpha", "address": "127.0.0.1:7131", "approvers": approvers}
    chain = {"name": "hub", "assets": [{"name": "EUR", "issuer": "alpha"}]}

    def init(organization):
        Path("terms.yaml").write_text(json.dumps({"name": "one", "organizations": [organization], "chains": [chain]}))
        return union.run("init", "terms.yaml", "-o", "one")

    assert "add `parties: HOST:PORT`" in init(alpha).err
    assert init(alpha | {"parties": "127.0.0.1:7141"}).code == 0
    Path("one/alpha").rename("alpha")
    union.start("alpha")
    union.succeed("status", "alpha", "--wait")
    refused = union.run("submit", "alpha", "mint", '{"owner": "alpha", "asset": "EUR", "amount": "400000 EUR"}')
    assert ("needs_approval" in refused.err, union.balance_eur("alpha", "alpha", "hub")) == (True, 0)
