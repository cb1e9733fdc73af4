"""A running node refuses invalid peers and calls, and gives the reason."""

from __future__ import annotations

import asyncio
import datetime
import json
import shutil
import socket
import ssl
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest

from benchmarks.cluster import Cluster
from benchmarks.processes import Forked
from coordinator.consensus.signing import Ed25519Signer
from coordinator.ledger.storage.files import replace_file
from coordinator.ledger.storage.keys import load_key
from coordinator.node.network.access import CONNECT, IN_PARTS, SUBMIT
from coordinator.node.network.client import Client
from coordinator.node.setup.certificates import extend, renew, store_credentials
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import (
    ANY_NODE,
    Authority,
    Credentials,
    Role,
    issue,
    load_authority,
    make_authority,
    make_revocations,
    read_identity,
)
from protos.gridaccord.v1 import service_pb2 as pb
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.slow

WITHIN_S = 120.0
NOW = datetime.datetime.now(datetime.UTC)
SIGNER = Ed25519Signer(bytes(range(32)))


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Yield a cluster in which only alpha runs. It answers status calls but cannot finalize."""
    cluster = Cluster(tmp_path_factory.mktemp("refusals"))
    try:
        cluster.start("alpha")
        asyncio.run(cluster.wait_until(lambda status: True, ("alpha",)))
        yield cluster
    finally:
        cluster.__exit__(None, None, None)


@pytest.fixture
def authority(node: Cluster) -> Authority:
    folder = node.folder / "authority"
    return load_authority((folder / "authority.key").read_bytes(), (folder / "authority.pem").read_bytes())


async def status(node: Cluster, credentials: Credentials) -> Any:
    async with Client(f"127.0.0.1:{node.ports['alpha']}", credentials) as client:
        return await client.call("GetStatus", pb.StatusRequest(), WITHIN_S)


def refusal(node: Cluster, credentials: Credentials) -> str:
    with pytest.raises(CallFailed) as failed:
        asyncio.run(status(node, credentials))
    return str(failed.value)


async def connect(node: Cluster, credentials: Credentials, *frames: pb.Frame) -> grpc.aio.AioRpcError:
    """Open a peer's stream, send frames, and return how the stream ends."""
    mine = grpc.ssl_channel_credentials(credentials.authority, credentials.key, credentials.certificate)
    options = (("grpc.ssl_target_name_override", ANY_NODE), ("grpc.max_send_message_length", -1))
    async with (
        asyncio.timeout(WITHIN_S),
        grpc.aio.secure_channel(f"127.0.0.1:{node.ports['alpha']}", mine, options=options) as channel,
    ):
        open_stream: Any = channel.stream_stream(CONNECT, pb.Frame.SerializeToString, pb.Frame.FromString)
        stream = open_stream()
        with pytest.raises((grpc.aio.AioRpcError, asyncio.InvalidStateError)):
            for frame in frames:
                await stream.write(frame)
            while await stream.read() is not grpc.aio.EOF:
                pass
            raise asyncio.InvalidStateError("the stream has ended")
        # Only the status of the stream has the reason, not the error of a write.
        nothing = grpc.aio.Metadata()
        return grpc.aio.AioRpcError(await stream.code(), nothing, nothing, await stream.details())


def issued(authority: Authority, *roles: Role, start: datetime.datetime = NOW, days: int = 1) -> Credentials:
    return issue(authority, SIGNER, "mallory", "mallory", roles, start, days)


@pytest.mark.processes(ci="tls")
def test_a_valid_certificate_is_accepted(node: Cluster, authority: Authority) -> None:
    assert asyncio.run(status(node, issued(authority, Role.AUDITOR))).node == "alpha"


@pytest.mark.processes(ci="tls")
def test_a_certificate_of_another_authority_gets_no_connection(node: Cluster, authority: Authority) -> None:
    foreign = issued(make_authority("other", NOW, 1), Role.VALIDATOR)
    mixed = Credentials(foreign.key, foreign.certificate, issued(authority, Role.AUDITOR).authority)
    assert "unavailable" in refusal(node, mixed)


@pytest.mark.processes(ci="tls")
def test_an_expired_certificate_gets_no_connection(node: Cluster, authority: Authority) -> None:
    old = issued(authority, Role.AUDITOR, start=NOW - datetime.timedelta(days=9))
    assert "unavailable" in refusal(node, old)


@pytest.mark.processes(ci="tls")
def test_a_client_without_a_certificate_gets_no_connection(node: Cluster) -> None:
    async def call() -> None:
        trusted = Home(node.home("alpha")).credentials().authority
        options = (("grpc.ssl_target_name_override", ANY_NODE),)
        bare = grpc.ssl_channel_credentials(trusted)
        async with grpc.aio.secure_channel(f"127.0.0.1:{node.ports['alpha']}", bare, options=options) as channel:
            method: Any = channel.unary_unary("/gridaccord.v1.Ledger/GetStatus")
            await method(b"", timeout=WITHIN_S)

    with pytest.raises(grpc.aio.AioRpcError) as failed:
        asyncio.run(call())
    assert failed.value.code() is grpc.StatusCode.UNAVAILABLE


@pytest.mark.processes(ci="tls")
def test_a_role_limits_which_methods_can_be_called(node: Cluster, authority: Authority) -> None:
    async def submit() -> None:
        async with Client(f"127.0.0.1:{node.ports['alpha']}", issued(authority, Role.AUDITOR)) as client:
            await client.call("Submit", node.request(node.transfer("alpha", 0, "beta")))

    with pytest.raises(CallFailed, match=r"permission_denied: mallory has the roles auditor; .*Submit"):
        asyncio.run(submit())
    ended = asyncio.run(connect(node, issued(authority, Role.GATEWAY)))
    assert ended.code() is grpc.StatusCode.PERMISSION_DENIED
    assert "mallory has the roles gateway" in node.log("alpha")


@pytest.mark.processes(ci="tls")
def test_a_validator_that_is_not_a_peer_is_refused(node: Cluster, authority: Authority) -> None:
    ended = asyncio.run(connect(node, issued(authority, Role.VALIDATOR)))
    assert ended.code() is grpc.StatusCode.PERMISSION_DENIED
    assert "not a peer of this node" in str(ended.details())


@pytest.mark.processes(ci="tls")
def test_a_certificate_that_is_not_bound_to_its_key_is_refused(node: Cluster, authority: Authority) -> None:
    class Thief(Ed25519Signer):
        """Claims a public key without holding the private key."""

        @property
        def public_key(self) -> bytes:
            return load_key(node.home("beta") / "keys" / "validator.key").public_key

    stolen = issue(authority, Thief(bytes(32)), "beta", "beta", (Role.VALIDATOR,), NOW, 1)
    assert "not bound to its consensus key" in refusal(node, stolen)


@pytest.mark.processes(ci="tls")
def test_a_revoked_certificate_is_refused_without_a_restart(node: Cluster, authority: Authority) -> None:
    mine = issued(authority, Role.AUDITOR)
    assert asyncio.run(status(node, mine)).node == "alpha"
    listed = make_revocations(authority, [read_identity(mine.certificate, mine.authority).serial], NOW)
    path = node.home("alpha") / "tls" / "revoked.pem"
    path.write_bytes(listed)

    async def until_refused() -> str:
        async with asyncio.timeout(WITHIN_S):
            while True:
                try:
                    await status(node, mine)
                except CallFailed as error:
                    return str(error)
                await asyncio.sleep(0.05)

    assert "of mallory is revoked" in asyncio.run(until_refused())


@pytest.mark.processes(ci="tls")
def test_a_renewed_certificate_is_used_without_a_restart(node: Cluster) -> None:
    tls = node.home("alpha") / "tls"
    before = (tls / "node.pem").read_bytes()
    port = node.ports["alpha"]
    assert gridaccord("tls", "renew", node.folder, "alpha").code == 0
    fresh = Home(node.home("alpha")).credentials()
    assert fresh.certificate != before

    def served() -> bytes:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        context.load_cert_chain(tls / "node.pem", tls / "node.key")
        context.set_alpn_protocols(["h2"])
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port), WITHIN_S)) as connection:
            found = connection.getpeercert(binary_form=True)
        assert found is not None
        return ssl.DER_cert_to_PEM_cert(found).encode()

    async def until_served() -> None:
        async with asyncio.timeout(WITHIN_S):
            while (await asyncio.to_thread(served)).strip() != fresh.certificate.strip():
                await asyncio.sleep(0.05)

    asyncio.run(until_served())


@pytest.mark.processes(ci="tls")
def test_an_open_client_follows_its_certificate_and_its_trust(
    node: Cluster, authority: Authority, tmp_path: Path
) -> None:
    tls = tmp_path / "tls"
    tls.mkdir()
    store_credentials(tmp_path, "auditor", issued(authority, Role.AUDITOR, start=NOW - datetime.timedelta(days=9)))
    home = Home(tmp_path, Home(node.home("alpha")).settings)

    async def answers(client: Client) -> bool:
        try:
            return bool(await client.call("GetStatus", pb.StatusRequest(), WITHIN_S))
        except CallFailed:
            return False

    async def scenario() -> None:
        async with Client(f"127.0.0.1:{node.ports['alpha']}", home.credentials("auditor")) as client:
            assert not await answers(client)
            store_credentials(tmp_path, "auditor", issued(authority, Role.AUDITOR))
            assert await answers(client)
            for half_a_renewal in (b"", issued(authority, Role.AUDITOR).key):
                (tls / "auditor.key").write_bytes(half_a_renewal)
                assert await answers(client)
            own = issued(make_authority("mallory", NOW, 1, is_own=True), Role.AUDITOR)
            trusted = (tls / "authority.pem").read_bytes()
            replace_and_wait(node, "tls/authority.pem", trusted + own.authority, "certificates reloaded")
            store_credentials(tmp_path, "auditor", own)
            assert await answers(client)
            replace_file(tls / "authority.pem", own.authority)
            assert not await answers(client), "the client no longer trusts the node"
            replace_and_wait(node, "tls/authority.pem", trusted, "certificates reloaded")

    asyncio.run(scenario())


def replace_and_wait(node: Cluster, name: str, content: bytes, logged: str) -> None:
    """Replace a file in alpha's folder, and wait for a new line in its log."""
    before, deadline = node.log("alpha").count(logged), time.monotonic() + WITHIN_S
    replace_file(node.home("alpha") / name, content)
    while node.log("alpha").count(logged) == before:
        assert time.monotonic() < deadline, node.log("alpha")
        time.sleep(0.05)


@pytest.mark.processes(ci="tls")
def test_an_expired_authority_is_extended_without_a_restart(node: Cluster) -> None:
    home = Home(node.home("alpha"))
    earlier = replace(home.credentials("auditor"))  # A copy does not follow the files.
    expired = extend(node.folder, NOW - datetime.timedelta(days=9), 1).read_bytes()
    replace_and_wait(node, "tls/authority.pem", expired, "the certificate authority expired on")
    assert refusal(node, earlier)
    replace_and_wait(node, "tls/authority.pem", extend(node.folder, NOW, 3650).read_bytes(), "certificates reloaded")
    for credentials in (earlier, home.credentials("auditor")):
        assert "authority" not in str(asyncio.run(status(node, credentials)).alerts)


@pytest.mark.processes(ci="tls")
def test_a_broken_file_is_an_alert_and_is_logged_once(node: Cluster) -> None:
    home, before = Home(node.home("alpha")), len(node.log("alpha"))
    settings, certificate = (home.path / "node.yaml").read_bytes(), home.credentials().certificate
    replace_and_wait(node, "node.yaml", b"[", "cannot reload node.yaml")
    replace_and_wait(node, "tls/node.pem", b"[", "cannot reload tls")
    assert str(asyncio.run(status(node, home.credentials("auditor"))).alerts).count("cannot reload") == 2
    replace_and_wait(node, "node.yaml", settings, "peers reloaded")
    replace_and_wait(node, "tls/node.pem", certificate, "certificates reloaded")
    assert "cannot reload" not in str(asyncio.run(status(node, home.credentials("auditor"))).alerts)
    assert node.log("alpha")[before:].count("cannot reload") == 2


@pytest.mark.processes(ci="tls")
def test_a_node_that_cannot_start_logs_the_reason_as_json(node: Cluster, tmp_path: Path) -> None:
    for name in ("authority", "beta"):
        shutil.copytree(node.folder / name, tmp_path / name)
    renew(tmp_path, "beta", NOW - datetime.timedelta(days=9), 1)
    for name, remedy in (("missing", "check the path"), ("beta", "run `gridaccord tls request`")):
        log = tmp_path / f"{name}.log"
        code = Forked(("-m", "gridaccord.cli", "serve", str(tmp_path / name)), log).wait(WITHIN_S)
        line = json.loads(log.read_text(encoding="utf-8"))
        assert (code, line["event"]) == (1, "failed")
        assert remedy in line["reason"]


@pytest.mark.processes(ci="tls")
@pytest.mark.parametrize(("version", "works"), [(ssl.TLSVersion.TLSv1_2, False), (ssl.TLSVersion.TLSv1_3, True)])
def test_only_tls_1_3_is_accepted(node: Cluster, version: ssl.TLSVersion, works: bool) -> None:
    tls = node.home("alpha") / "tls"
    context = ssl.create_default_context(cafile=str(tls / "authority.pem"))
    context.minimum_version = context.maximum_version = version
    context.load_cert_chain(tls / "auditor.pem", tls / "auditor.key")
    context.set_alpn_protocols(["h2"])

    def handshake() -> str | None:
        with context.wrap_socket(
            socket.create_connection(("127.0.0.1", node.ports["alpha"]), WITHIN_S), server_hostname=ANY_NODE
        ) as connection:
            return connection.version()

    if works:
        assert handshake() == "TLSv1.3"
    else:
        with pytest.raises((ssl.SSLError, ConnectionError)):
            handshake()


@pytest.mark.processes(ci="tls")
def test_an_oversize_message_is_refused_before_it_is_read(node: Cluster) -> None:
    async def submit() -> None:
        async with Client(
            f"127.0.0.1:{node.ports['alpha']}", Home(node.home("alpha")).credentials("gateway")
        ) as client:
            await client.call(
                "SubmitMany", pb.SubmitManyRequest(chain_id=node.chain_id, transactions=[bytes(3 * 2**20)])
            )

    with pytest.raises(CallFailed, match="resource_exhausted"):
        asyncio.run(submit())
    assert asyncio.run(status(node, Home(node.home("alpha")).credentials("auditor"))).node == "alpha"


@pytest.mark.processes(ci="tls")
def test_unfinished_long_requests_of_one_caller_get_limited_room(node: Cluster) -> None:
    async def scenario() -> None:
        async with node.client("alpha") as client, asyncio.timeout(60):
            begin: Any = client._channel.stream_unary(SUBMIT + IN_PARTS, pb.Chunk.SerializeToString)
            for _ in range(2):
                calls = [begin() for _ in range(5)]
                for call in calls:
                    await call.write(pb.Chunk(size=64 * 2**20, data=b"x"))
                ends = [asyncio.ensure_future(call.code()) for call in calls]
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
                for call in calls:
                    await call.done_writing()
                codes = sorted(code.name for code in await asyncio.gather(*ends))
                assert codes == ["INVALID_ARGUMENT"] * 4 + ["RESOURCE_EXHAUSTED"]

    asyncio.run(scenario())


@pytest.mark.processes
def test_a_silent_connection_is_closed(node: Cluster) -> None:
    with socket.create_connection(("127.0.0.1", node.ports["alpha"]), 60) as connection:  # Half of gRPC's default.
        assert connection.recv(1) == b""


@pytest.mark.processes(ci="tls")
@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ("surprise: 1", "surprise"),
        ("name: ''", "name"),
        ("certificate_days: 0", "certificate_days"),
        ("chains: [{name: hub, validators: [nobody]}]", "validator nobody is not listed under organizations"),
    ],
)
def test_an_invalid_consortium_file_creates_no_files(node: Cluster, tmp_path: Path, change: str, reason: str) -> None:
    key = change.partition(":")[0]
    lines, skipping = [], False
    for line in node.file.read_text(encoding="utf-8").splitlines():
        skipping = line.startswith(f"{key}:") or (skipping and line.startswith((" ", "-")))
        if not skipping:
            lines.append(line)
    wrong = tmp_path / "wrong.yaml"
    wrong.write_text("\n".join([*lines, change]), encoding="utf-8")
    failed = gridaccord("init", wrong, "-o", tmp_path / "out")
    assert failed.code == 1
    assert reason in failed.err
    assert [path.name for path in tmp_path.iterdir()] == ["wrong.yaml"]
