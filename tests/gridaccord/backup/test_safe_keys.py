"""Keys stay in a token, gateways cannot pay, and backups are encrypted."""

import asyncio
import json
import re
import shutil
import subprocess
import sys
import time
import urllib.request
from collections import Counter
from contextlib import ExitStack, nullcontext
from pathlib import Path

import pkcs11
import pyrage
import pytest
import yaml

from coordinator.ledger.errors import KeyFileError
from coordinator.ledger.formats.transaction import OrderKey, Transaction
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.storage.keys import create_key, load_key, load_ring, token_of
from coordinator.ledger.storage.tokens import Token, TokenAway, TokenSigner
from coordinator.node.network.client import Client
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from examples.consortium import devices
from gridaccord.audit.meter_keys import meter_secret
from gridaccord.cli.consortium.serve import view_of
from protos.gridaccord.v1 import service_pb2 as pb
from tests.docs.pages import blocks
from tests.gridaccord.backup.test_folders import LEDGER, node, refused
from tests.gridaccord.retail.invoices import test_corrections as invoices
from tests.gridaccord.support import ROOT, gridaccord
from tests.support import tokens
from tests.support.diagnostics import raised
from tests.support.programs import program
from tests.support.simulation import Program, is_simulated, launch, simulated

hsm = tokens.hsm
house = invoices.house
MEMBERS = ("alpha", "beta", "gamma", "delta")
REGIONS = {"alpha": "coast", "beta": "valley"}
FIRST_PORT = 7461


def do(*words):
    ran = gridaccord(*words)
    assert ran.code == 0, ran.err
    return ran.out


def until(condition):
    deadline_s = time.monotonic() + 240
    while not (found := condition()):
        assert time.monotonic() < deadline_s
        time.sleep(3)
    return found


def new_identity(file):
    """Write a key of age, and return its recipient."""
    identity = pyrage.x25519.Identity.generate()
    file.write_text(f"# a comment\n{identity}\n")
    return str(identity.to_public())


class Union(ExitStack):
    """The consortium of the founding guide, in the working folder."""

    def found(self, uris):
        for block in blocks("guides/founding"):
            if name := re.match(r"# (\w+\.yaml)\n", block.text):
                Path(name[1]).write_text(block.text.replace("grids/", f"{ROOT}/examples/consortium/grids/"))
        for port, name in enumerate(MEMBERS, FIRST_PORT):
            options = ["--metrics", f"127.0.0.1:{port + 10}", *(["--pkcs11", uris[name]] if name in uris else [])]
            do("member", "keys", name, "--address", f"127.0.0.1:{port}", *options)
        for name in MEMBERS:
            do("prepare", name, "terms.yaml", *([f"{REGIONS[name]}.yaml"] if name in REGIONS else []))
        for name in MEMBERS:
            do("assemble", name, *Path().glob("*.part"))
        self.nodes = {name: self.start("serve", name) for name in MEMBERS}
        for name in MEMBERS:
            do("status", name, "--wait")

    def start(self, command, path):
        arguments = ["-m", "gridaccord.cli", command, str(Path(path).absolute())]
        log = Path(f"{path}.log")
        return launch(arguments, log) if is_simulated() else self._start_python(arguments, log)

    def _start_python(self, arguments, log):
        with log.open("a") as stream:
            process = self.enter_context(subprocess.Popen([sys.executable, *arguments], stderr=stream))
        self.callback(process.kill)
        return process

    def start_gateways(self):
        """Give each gateway a folder with only what the unit for systemd shows it."""
        files = [Path(f"field-{name}", "gateway.yaml") for name in REGIONS]
        for file, (name, region) in zip(files, REGIONS.items(), strict=True):
            file.parent.mkdir()
            Path(name, "gateway").mkdir()
            for shown in ("node.yaml", "chains", "gateway", "gateway-key"):
                file.with_name(shown).symlink_to(Path(name, shown).absolute())
            draft = Path(name, f"gateway-{region}.yaml").read_text()
            file.write_text(re.sub(r"FILL_IN: ([a-z.-]+)", r"csv: {file: \1.csv}", draft))
        if is_simulated():
            Program("devices", lambda: count_energy(files), Path("devices.log"))
        else:
            self._start_python([devices.__file__, *files], Path("devices.log"))
        for file in files:
            self.start("gateway", file)


async def count_energy(files):
    energies_ws = Counter()
    while True:
        for file in files:
            for meter, power_w in devices.powers_w(file).items():
                energies_ws[meter] += power_w * 30
                meter.write_text(f"register_wh\n{energies_ws[meter] // 3600}\n")
        await asyncio.sleep(30.01 - (time.time() - 15) % 30)


def towns_payments():
    ran = gridaccord("bills", "beta", "--last", "100", "--json")
    rows = [row for row in json.loads(ran.out or "[]") if row["resource"] == "load-town"]
    return [row["paid"] for row in rows if row["paid"] and not (row["suspended"] or row["estimated"])]


def pay_delta(total_eur):
    do("pay", "alpha", "--from", "coast", "--to", "valley:delta", "--amount", "5EUR", "--wait")
    until(lambda: balance(view_of(Home(Path("beta")), "valley"), "delta", "EUR") == total_eur * 10**6)


def signature(kind, signer="alpha", caller="alpha", role="gateway", key=None):
    async def ask():
        home = Home(Path(signer))
        body = Transaction(signer, 0, 100, kind, b"", key).encode()
        async with Client(home.settings.listen, Home(Path(caller)).credentials(role)) as client:
            request = pb.SignRequest(chain_id=home.genesis("hub").chain_id, transaction=body)
            return (await client.call("SignForGateway", request)).signature

    return asyncio.run(ask())


@pytest.mark.slow
@pytest.mark.parametrize("clock", ["simulated", pytest.param("real", marks=pytest.mark.processes)])
def test_nodes_trade_and_pay_with_keys_in_tokens(clock, hsm, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    uris = {name: hsm.token(name) for name in MEMBERS}
    with simulated() if clock == "simulated" else nullcontext(), Union() as union:
        union.found(uris)
        do("backup", "delta", "-o", "backup", "--recipient", new_identity(Path("identity")))
        with hsm.unplugged("beta"):
            until(lambda: "ALERT: the node waits for its key" in gridaccord("status", "beta").err)
            page = urllib.request.urlopen(f"http://{Home(Path('beta')).settings.metrics}/metrics").read()
            assert b'gridaccord_alerts{kind="token"} 1' in page
        do("status", "beta", "--wait")
        assert Path("beta.log").read_text().count('"kind": "token"') == 1

        union.nodes["delta"].kill()
        union.nodes["delta"].wait()
        shutil.rmtree("delta")
        do("restore", "backup", "delta", "--identity", "identity")
        union.start("serve", "delta")
        do("status", "delta", "--wait")
        union.nodes["gamma"].kill()  # Each block of the hub now needs the votes of beta and delta.

        union.start_gateways()
        assert until(towns_payments)[0] == pytest.approx(-160 * 22 * 30 / 3600, abs=1e-4)
        pay_delta(5)
        do("audit", "delta/chains/hub")


@pytest.mark.slow
def test_rotations_move_keys_into_a_token_and_a_gateway_cannot_pay(hsm, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    uri = hsm.token("shared")
    with simulated(), Union() as union:
        union.found({"beta": uri})
        for kind in ("transfer", "rotate_key", "signal", "propose", "accept", "mandate", "mint"):
            with pytest.raises(CallFailed, match="permission_denied: a gateway may send only"):
                signature(kind)
        with pytest.raises(CallFailed, match="must not have an order's key"):
            signature("sealed_offers", key=OrderKey(bytes(32), bytes(32)))
        shutil.rmtree("gamma/gateway-key")  # The folder is now like one of an earlier release.
        for stranger in ({"caller": "beta"}, {"role": "auditor"}, {"signer": "gamma", "caller": "gamma"}):
            with pytest.raises(CallFailed, match="permission_denied"):
                signature("sealed_offers", **stranger)

        for name, options in (("alpha", ["--pkcs11", uri]), ("beta", [])):
            files = [Path(name, "keys", f"{key}.key") for key in ("validator", "participant")]
            before = {load_key(file).public_key for file in files}
            do("member", "rotate", name, *options)
            with pytest.raises(CallFailed, match="renew it after a rotation"):
                signature("sealed_offers", name, name)
            do("tls", "renew", name)
            do("member", "rotate", name, "--validator", *options)
            assert len(signature("sealed_offers", name, name)) == 64
            assert [token_of(load_ring(file)).label for file in files] == ["shared"] * 2
            assert before.isdisjoint(load_key(file).public_key for file in files)
            assert yaml.safe_load(Path(name, "member.yaml").read_text())["parts_key"]
            assert Path(name, "gateway-key/gateway.pem").read_text() == Path(name, "tls/gateway.pem").read_text()
        assert "under way" in gridaccord("member", "rotate", "beta", "--validator", "--pkcs11", uri + "2").err
        pay_delta(5)


def test_a_token_keeps_its_key_and_gets_a_wrong_pin_only_once(hsm, tmp_path, monkeypatch):
    token = Token.parse(hsm.token("one"), "")
    hsm.pin_file.write_text("wrong")
    with pytest.raises(TokenAway, match="refuses this PIN"):
        token.create_key()
    with monkeypatch.context() as patched, pytest.raises(TokenAway, match="refuses this PIN"):
        patched.setattr(pkcs11, "lib", None)
        token.create_key()
    hsm.pin_file.write_text(tokens.PIN, "utf-16")
    with pytest.raises(TokenAway, match=r"the PIN is not UTF-8; save the file as UTF-8$"):
        token.create_key()
    hsm.pin_file.write_text(tokens.PIN, "utf-8-sig")
    (tmp_path / "keys").mkdir()
    create_key(tmp_path / "keys/participant.key", token)
    with pytest.raises(TokenAway, match="AttributeSensitive"):
        token.call(lambda _, session: session.get_key(pkcs11.ObjectClass.PRIVATE_KEY)[pkcs11.Attribute.VALUE])
    secret = meter_secret(tmp_path, b"chain")
    with hsm.unplugged("one"), pytest.raises(TokenAway):
        meter_secret(tmp_path, b"chain")
    hsm.pin_file.chmod(0o644)
    with pytest.raises(TokenAway, match="chmod 600"):
        token.create_key()
    hsm.pin_file.chmod(0o600)
    assert meter_secret(tmp_path, b"chain") == secret


def test_a_uri_may_have_any_order_and_its_model_must_match(hsm, tmp_path):
    path, query = hsm.token("one").removeprefix("pkcs11:").split("?")
    query = "&".join(reversed(query.split("&")))
    signer = create_key(tmp_path / "key", Token.parse(f"pkcs11:model=SoftHSM%20v2;{path}?{query}", ""))
    assert load_key(tmp_path / "key").token.selectors == (("model", "SoftHSM v2"),)
    assert len(signer.sign(b"text")) == 64
    with pytest.raises(TokenAway, match="NoSuchToken"):
        Token.parse(f"pkcs11:{path};serial=7?{query}", "").create_key()
    with pytest.raises(KeyFileError, match="you may add only"):
        Token.parse(f"pkcs11:{path};object=key?{query}", "")


def test_new_keys_probe_the_longest_message_of_their_token(hsm, tmp_path, monkeypatch):
    options = ("--address", "127.0.0.1:1", "--pkcs11", hsm.token("one"))
    assert gridaccord("member", "keys", tmp_path / "alpha", *options).err == ""
    sign = TokenSigner.sign

    def with_small_buffer(signer, message):
        if len(message) > 2_048:
            signer.token.call(lambda library, session: session.get_key(label="fails as a full buffer would"))
        return sign(signer, message)

    monkeypatch.setattr(TokenSigner, "sign", with_small_buffer)
    ran = gridaccord("member", "keys", tmp_path / "beta", *options)
    assert ran.code == 0
    assert "signs messages of 2,048 bytes" in raised("token-message-limit", ran.err)


@pytest.mark.parametrize("uri", ["", "pkcs11:token=a", "pkcs11:token=a?module-path=/a.so&pin-value=4711"])
def test_a_wrong_uri_makes_no_plain_key(uri, tmp_path):
    ran = gridaccord("member", "keys", tmp_path / "alpha", "--address", "127.0.0.1:1", "--pkcs11", uri)
    assert ran.code
    assert "--pkcs11: write the token as" in ran.err
    assert "4711" not in ran.err
    assert not [*tmp_path.iterdir()]


@pytest.mark.slow
def test_an_encrypted_backup_leaves_nothing_plain_and_needs_its_identity(tmp_path, monkeypatch):
    home = node(tmp_path / "x")
    monkeypatch.chdir(tmp_path)
    Path("scratch").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "scratch"))
    first, second, _ = (new_identity(Path(name)) for name in ("first", "second", "other"))
    for wrong in ("", first[:-1]):
        refused("no public key of age", "backup", home, "-o", "backup", "--recipient", wrong)
    assert not [*Path().glob("backup*")]
    do("backup", home, "-o", "backup", "--recipient", first, "--recipient", second)
    assert {file.read_bytes()[:21] for file in Path("backup").rglob("*.*")} == {b"age-encryption.org/v1"}
    assert not [*Path("scratch").iterdir()]

    refused("give its key with --identity", "restore", "backup", "again")
    for wrong in ("other", home / "node.yaml"):
        refused("cannot be decrypted", "restore", "backup", "again", "--identity", wrong)
    Path("wide").write_text(Path("first").read_text(), "utf-16")
    refused("wide: is not UTF-8; give the file", "restore", "backup", "again", "--identity", "wide")
    do("restore", "backup", "again", "--identity", "first")
    assert Home(Path("again")).credentials() == Home(home).credentials()
    do("restore", "backup", "again", "--identity", "second", "--chain", "x")
    ledger = Path("backup", f"{LEDGER}.age")
    ledger.write_bytes(ledger.read_bytes()[:-1])
    refused("cannot be decrypted", "restore", "backup", "new", "--identity", "first")
    shutil.copy("backup/keys/validator.key.age", ledger)
    refused("has changed", "restore", "backup", "new", "--identity", "first")
    assert not [*Path().glob("new*")]


@pytest.mark.slow
def test_the_programs_of_age_make_the_key_and_read_a_backup(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    subprocess.run([program("age-keygen"), "-o", "identity"], check=True)
    recipient = subprocess.check_output([program("age-keygen"), "-y", "identity"], text=True).strip()
    do("backup", node(tmp_path / "x"), "-o", "backup", "--recipient", recipient)
    do("restore", "backup", "again", "--identity", "identity")
    plain = subprocess.check_output([program("age"), "-d", "-i", "identity", "backup/keys/validator.key.age"])
    assert plain == Path("x/a/keys/validator.key").read_bytes() == Path("again/keys/validator.key").read_bytes()


@pytest.mark.slow
def test_a_folder_of_invoices_goes_on_from_an_encrypted_backup(house, tmp_path):
    invoices.put(house, M1=invoices.daily(10, range(59)))
    invoices.invoice(house, invoices.JANUARY)
    do("backup", house, "-o", tmp_path / "backup", "--recipient", new_identity(tmp_path / "identity"))
    shutil.rmtree(house)
    for options in ([], ["--chain", "invoices"]):
        do("restore", tmp_path / "backup", house, "--identity", tmp_path / "identity", *options)
    assert invoices.owed(invoices.invoice(house, invoices.FEBRUARY)) == {"A": 177}
