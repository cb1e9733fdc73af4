"""The OpenADR server with the public clients `openadr3` (version 3.1) and `toadr3` (version 3.0), and without them."""

from __future__ import annotations

import asyncio
import json
import re
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from http.client import HTTPConnection
from pathlib import Path
from threading import Thread
from typing import Any
from unittest.mock import Mock
from urllib.parse import urlencode

import pytest
from cryptography import x509

from coordinator.interval.chain.region import RegionIntervals
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.node.setup.certificates import extend, renew
from coordinator.node.setup.consortium import Consortium, create_consortium
from gridaccord.audit.run_ledgers import read_ledger
from gridaccord.cli.openadr import opened_server
from gridaccord.member.openadr.clients import Tokens
from gridaccord.member.openadr.journal import Journal
from gridaccord.member.openadr.prices import Program
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.stamps import FormatError

SECRET = "a secret of more than 16 characters"
CLIENTS = f"""clients:
  heat-pumps: {{secret: {SECRET}}}
  school: {{secret: {SECRET}, bus: "101"}}
  mill: {{secret: {SECRET}, resources: [load-301]}}
  strict: {{secret: {SECRET}, resources: [load-301], setpoints: false}}
"""


def write_clients(path: Path, text: str = CLIENTS, mode: int = 0o600) -> Path:
    path.write_text(text, encoding="utf-8")
    path.chmod(mode)
    return path


@contextmanager
def serving(home: Path, key_file: Path, *, tls: bool = False, public_url: str = "") -> Iterator[tuple[str, int]]:
    """Run a server in a thread."""
    with opened_server(home, "127.0.0.1:0", key_file, 24, tls=tls, public_url=public_url) as server:
        thread = Thread(target=server.serve_forever)
        thread.start()
        try:
            yield "127.0.0.1", server.server_address[1]
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def home(small_run: Path, tmp_path: Path) -> Path:
    """Return a node's folder with the chains of the run."""
    folder = tmp_path / "node"
    folder.mkdir()
    (folder / "chains").symlink_to(small_run / "consortium" / "alpha" / "chains")
    return folder


@pytest.fixture
def address(home: Path, tmp_path: Path) -> Iterator[tuple[str, int]]:
    with serving(home, write_clients(tmp_path / "clients.yaml")) as found:
        yield found


def call(
    address: tuple[str, int], method: str, path: str, body: Any = None, token: str = "", **headers: str
) -> tuple[int, Any]:
    """Send one request, and return the status and the content of the reply."""
    connection = HTTPConnection(*address, timeout=30)
    content = body if isinstance(body, str | None) else json.dumps(body)
    connection.request(method, path, content, {"Authorization": f"Bearer {token}"} | headers)
    reply = connection.getresponse()
    found = reply.status, json.loads(reply.read())
    connection.close()
    return found


def token_of(address: tuple[str, int], client: str = "heat-pumps") -> str:
    form = {"grant_type": "client_credentials", "client_id": client, "client_secret": SECRET}
    status, reply = call(address, "POST", "/auth/token", urlencode(form))
    assert status == 200
    return str(reply["access_token"])


@pytest.mark.heavy
def test_openadr3_reads_prices_and_reports_usage(address: tuple[str, int], home: Path) -> None:
    api = pytest.importorskip("openadr3.api")
    host, port = address
    with api.OpenADRClient(f"http://{host}:{port}") as client:
        client.fetch_token("heat-pumps", SECRET)
        programs = client.programs()
        assert [program.program_name for program in programs] == ["1", "2", "3"]
        assert client.find_program_by_name("2").id == "2"
        events = client.events(programID="1")
        assert len(events) == 3
        assert client.event(events[0].id) == events[0]
        assert events[0].payload_descriptors[0].units == "KWH"
        assert events[0].interval_period.duration.total_seconds() == 3600
        price = events[0].intervals[0].payloads[0]
        assert price.type == "PRICE"
        assert 0 < price.values[0] < 1

        ven = client.create_ven({"objectType": "VEN_VEN_REQUEST", "venName": "pump 7"}).json()
        assert client.find_ven_by_name("pump 7").id == ven["id"]
        resource = {"objectType": "VEN_RESOURCE_REQUEST", "resourceName": "compressor", "venID": ven["id"]}
        assert client.create_resource(resource).status_code == 201
        assert client.resources(venID=ven["id"])[0].resource_name == "compressor"

        usage = {"id": 0, "payloads": [{"type": "USAGE", "values": [1.25]}]}
        data = [{"resourceName": "compressor", "intervals": [usage]}]
        sent = client.create_report({"eventID": events[0].id, "clientName": "pump 7", "resources": data})
        assert sent.status_code == 201
        assert client.report(sent.json()["id"]).resources[0].intervals[0].payloads[0].values == [1.25]
    lines = (home / "openadr" / "reports.jsonl").read_text(encoding="utf-8").splitlines()
    assert json.loads(lines[-1]) == sent.json()


@pytest.mark.slow
def test_toadr3_reads_prices_and_reports_usage(address: tuple[str, int]) -> None:
    toadr3 = pytest.importorskip("toadr3")
    url = "http://{}:{}".format(*address)

    async def run() -> None:
        access = toadr3.OAuthScopeConfig(
            f"{url}/auth/token", "client_credentials", "read_targets", "heat-pumps", SECRET
        )
        async with toadr3.ToadrClient(vtn_url=url, oauth_config=access) as client:
            programs = await client.get_programs(limit=2)
            assert [program.id for program in programs] == ["1", "2"]
            event = (await client.get_events(program_id="1"))[-1]
            assert event.intervals[0].payloads[0].type == "PRICE"
            models = toadr3.models
            values = models.ValuesMap(type="USAGE", values=[2.5])
            interval = models.Interval(id=0, interval_period=event.interval_period, payloads=[values])
            report = models.Report(
                program_id="1",
                event_id=event.id,
                client_name="pump-8",
                resources=[models.ReportData(resource_name="pump-8", intervals=[interval])],
            )
            sent = await client.post_report(report)
            assert sent.resources == report.resources
            assert sent.id in [one.id for one in await client.get_reports(event_id=event.id, client_name="pump-8")]
            assert await client.get_subscriptions() == []

    asyncio.run(run())


def test_a_client_with_a_bus_sees_the_price_there(address: tuple[str, int], home: Path) -> None:
    token = token_of(address, "school")
    assert [one["id"] for one in call(address, "GET", "/programs", token=token)[1]] == ["1"]
    events = call(address, "GET", "/events", token=token)[1]
    books = RegionIntervals.of(read_ledger(home / "chains" / "1" / "ledger.sqlite"))
    prices = [books.positions(interval)["load-101"].price for interval in books.scheduled()]
    shown = [event["intervals"][0]["payloads"][0]["values"][0] for event in events]
    assert shown == pytest.approx([price / (MICRO << PRICE_BITS) / 1000 for price in prices], abs=1e-9)


def test_every_name_of_a_region_gives_a_valid_id_of_its_own():
    ids = {Program(Path(name, "ledger.sqlite")).id for name in ("Köln Süd", "Käln Süd", "K_ln_S_d", "a.b")}
    assert len(ids) == 4
    assert {"K_ln_S_d", "a__b"} < ids
    assert all(re.fullmatch("[a-zA-Z0-9_-]+", one) for one in ids)


def test_events_can_be_filtered(address: tuple[str, int]) -> None:
    token = token_of(address)
    everything = call(address, "GET", "/events", token=token)[1]
    assert call(address, "GET", "/events?skip=1&limit=2", token=token)[1] == everything[1:3]
    assert call(address, "GET", "/events?targets=x", token=token)[1] == []
    assert call(address, "GET", "/events?active=true", token=token)[1] == []  # The run was in 2020.
    assert call(address, "GET", "/events?limit=-1", token=token)[0] == 400


def test_nobody_gets_in_without_a_key(address: tuple[str, int]) -> None:
    form = {"grant_type": "client_credentials", "client_id": "heat-pumps", "client_secret": "wrong"}
    status, reply = call(address, "POST", "/auth/token", urlencode(form))
    assert (status, reply["error"]) == (401, "invalid_client")
    assert call(address, "POST", "/auth/token", urlencode(form | {"client_id": "stranger"}))[0] == 401
    assert call(address, "POST", "/auth/token", "grant_type=password")[1]["error"] == "unsupported_grant_type"
    assert "not UTF-8" in call(address, "POST", "/auth/token", "client_id=\xe4")[1]["detail"]
    token = token_of(address)
    forged = token.replace("heat-pumps", "school")
    for wrong in ("", "x", "ä.1.2", forged, token[:-1]):
        for path in ("/programs", "/events", "/reports", "/nowhere"):
            assert call(address, "GET", path, token=wrong)[0] == 401


def test_tokens_end_after_an_hour() -> None:
    tokens = Tokens()
    token = tokens.issue("a.b", 1000.5)
    assert tokens.client(token, 4599) == "a.b"
    assert tokens.client(token, 4600) is None
    assert Tokens().client(token, 1000) is None


@pytest.mark.parametrize(
    ("text", "mode", "problem"),
    [
        (CLIENTS, 0o644, "chmod 600"),
        ("clients: {}", 0o600, "at least 1"),
        ("clients: {a: {secret: short}}", 0o600, "clients.a.secret: is shorter than 16 characters"),
        (CLIENTS.replace('"101"', "nowhere"), 0o600, "clients.school.bus: no region"),
    ],
)
def test_a_server_without_safe_keys_does_not_start(
    home: Path, tmp_path: Path, text: str, mode: int, problem: str
) -> None:
    with pytest.raises(ConfigurationError, match=problem):
        serving(home, write_clients(tmp_path / "clients.yaml", text, mode)).__enter__()


def test_a_server_without_encryption_listens_only_on_loopback_addresses(home: Path, tmp_path: Path) -> None:
    clients = write_clients(tmp_path / "clients.yaml")
    for listen, problem in (("0.0.0.0:0", "add --tls"), ("localhost", "is not an address")):
        with pytest.raises(ConfigurationError, match=problem):
            opened_server(home, listen, clients, 24, tls=False).__enter__()
    with pytest.raises(ConfigurationError, match="there is no such file"):
        opened_server(home, "127.0.0.1:0", None, 24, tls=False).__enter__()


def report(event: str, *values: object) -> dict[str, object]:
    data = {"resourceName": "x", "intervals": [{"id": 0, "payloads": [{"type": "USAGE", "values": values}]}]}
    return {"eventID": event, "clientName": "x", "resources": [data]}


@pytest.mark.usefixtures("deep_recursion")
def test_wrong_reports_are_refused(address: tuple[str, int]) -> None:
    token = token_of(address)
    event = call(address, "GET", "/events", token=token)[1][0]["id"]
    for body, status in (
        (report(event, 1), 201),
        (report("1-7", 1), 404),
        (report("x", 1), 404),
        (report(event), 400),
        (report(event, "much"), 400),
        (report(event, True), 400),
        (report(event, float("nan")), 400),
        ({"eventID": event}, 400),
        ("{", 400),
        ("[" * 100_000, 400),
        (None, 400),
    ):
        assert call(address, "POST", "/reports", body, token)[0] == status, body
    assert call(address, "POST", "/events", {}, token)[0] == 403
    assert call(address, "POST", "/subscriptions", {}, token)[0] == 501
    assert call(address, "GET", "/nowhere", token=token)[0] == 404
    assert call(address, "POST", "/reports", token=token, **{"Content-Length": str(2**30)})[0] == 413


def test_clients_see_only_their_own_objects(address: tuple[str, int]) -> None:
    own, other = token_of(address), token_of(address, "school")
    status, ven = call(address, "POST", "/vens", {"venName": "a"}, own)
    assert status == 201
    assert call(address, "POST", "/vens", {"venName": "a"}, other)[0] == 409
    assert call(address, "GET", f"/vens/{ven['id']}", token=other)[0] == 404
    assert call(address, "DELETE", f"/vens/{ven['id']}", token=other)[0] == 404
    assert ven not in call(address, "GET", "/vens", token=other)[1]
    resource = {"resourceName": "b", "venID": ven["id"]}
    assert call(address, "POST", "/resources", resource, other)[0] == 404
    assert call(address, "POST", "/resources", resource, own)[0] == 201
    status, changed = call(address, "PUT", f"/vens/{ven['id']}", {"venName": "c"}, own)
    assert (status, changed["venName"], changed["createdDateTime"]) == (200, "c", ven["createdDateTime"])
    assert call(address, "DELETE", f"/vens/{ven['id']}", token=own)[0] == 200
    assert call(address, "GET", f"/resources?venID={ven['id']}", token=own)[1] == []


def test_a_journal_continues_after_a_crash(tmp_path: Path) -> None:
    path = tmp_path / "reports.jsonl"
    journal = Journal(path, 2)
    for name in "abc":
        journal.write({"id": name, "clientID": "x"})
    journal.write({"id": "b", "clientID": "x", "deleted": True})
    with path.open("a") as file:
        file.write('{"id": "torn", "cli')
    again = Journal(path, 2)
    assert list(again.of("x")) == ["c"]
    again.write({"id": "d", "clientID": "y"})
    assert [json.loads(line)["id"] for line in path.read_text().splitlines()] == ["a", "b", "c", "b", "d"]
    path.write_text("[]\n")
    with pytest.raises(ConfigurationError, match="line 1 is damaged"):
        Journal(path, 2)
    path.write_text('{"format": "gridaccord-openadr-journal-2"}\n')
    with pytest.raises(FormatError, match="a later release"):
        Journal(path, 2)


def test_a_report_that_is_not_on_the_disk_leaves_no_trace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "reports.jsonl"
    journal = Journal(path, 2)
    journal.write({"id": "a", "clientID": "x"})
    with monkeypatch.context() as broken:
        broken.setattr("gridaccord.member.openadr.journal.sync_file", Mock(side_effect=OSError("full")))
        with pytest.raises(OSError, match="full"):
            journal.write({"id": "b", "clientID": "x"})
    journal.write({"id": "c", "clientID": "x"})
    assert list(journal.of("x")) == list(Journal(path, 2).of("x")) == ["a", "c"]


def node_with_certificates(home: Path, folder: Path) -> Path:
    organizations = [{"name": name, "address": f"127.0.0.1:{port}"} for port, name in enumerate("abcd", 1)]
    settings = Consortium.model_validate({"name": "x", "organizations": organizations, "chains": [{"name": "x"}]})
    create_consortium(settings, folder / "x", datetime.now(UTC), folder)
    node = folder / "x" / "a"
    (node / "chains").rename(node / "others")
    (node / "chains").symlink_to(home / "chains")
    return node


def ask_strictly(address: tuple[str, int], node: Path) -> str:
    """Connect with the default settings of Python 3.13."""
    context = ssl.create_default_context(cafile=node / "tls" / "authority.pem")
    context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    with context.wrap_socket(socket.create_connection(address), server_hostname="node.gridaccord") as connection:
        connection.sendall(b"GET /auth/server HTTP/1.0\r\nHost: node.gridaccord:1\r\n\r\n")
        return connection.makefile().read()


def test_https_uses_the_certificate_of_the_node(home: Path, tmp_path: Path) -> None:
    node = node_with_certificates(home, tmp_path)
    with serving(node, write_clients(tmp_path / "clients.yaml"), tls=True) as address:
        silent = socket.create_connection(address)  # It does not hold up the next client.
        assert ask_strictly(address, node).endswith('{"tokenURL": "https://node.gridaccord:1/auth/token"}')
        (node / "tls" / "node.pem").write_text("half a renewal")
        assert "tokenURL" in ask_strictly(address, node)
        silent.close()


def test_an_earlier_consortium_gets_strict_certificates_while_the_server_runs(home, tmp_path, monkeypatch, capsys):
    add, new = x509.CertificateBuilder.add_extension, x509.KeyUsage | x509.SubjectKeyIdentifier

    def add_as_before(builder, extension, critical):
        return (
            builder if isinstance(extension, new | x509.AuthorityKeyIdentifier) else add(builder, extension, critical)
        )

    with monkeypatch.context() as earlier:
        earlier.setattr(x509.CertificateBuilder, "add_extension", add_as_before)
        node = node_with_certificates(home, tmp_path)
    with serving(node, write_clients(tmp_path / "clients.yaml"), tls=True) as address:
        assert capsys.readouterr().err.count("such as Python 3.13, reject") == 2
        with pytest.raises(ssl.SSLCertVerificationError):
            ask_strictly(address, node)
        extend(node.parent, datetime.now(UTC), 10)
        renew(node.parent, "a", datetime.now(UTC), 10)
        assert "tokenURL" in ask_strictly(address, node)


def test_tokens_survive_a_restart_unless_the_client_has_changed(home, tmp_path):
    with serving(home, write_clients(tmp_path / "clients.yaml")) as address:
        tokens = [token_of(address, name) for name in ("heat-pumps", "school", "mill")]
    changed = CLIENTS.replace("school: {secret: a", "school: {secret: another").replace("mill", "farm")
    with serving(home, write_clients(tmp_path / "clients.yaml", changed)) as address:
        assert [call(address, "GET", "/programs", token=token)[0] for token in tokens] == [200, 401, 401]


@pytest.mark.slow
def test_a_report_comes_back_as_it_was_sent(home, tmp_path):
    clients = write_clients(tmp_path / "clients.yaml")
    with serving(home, clients) as address:
        token = token_of(address)
        sent = report(call(address, "GET", "/events", token=token)[1][0]["id"], 1)
        sent["payloadDescriptors"] = [{"objectType": "REPORT_PAYLOAD_DESCRIPTOR", "payloadType": "USAGE"}]
        kept = {one: one for one in ("P1M", "P30D", "P1W", "PT24H", "P9999Y", "-PT0.5S")}
        for given, stored in {"P": None, "P1.5M": None, "soon": None, 900: "PT15M", **kept}.items():
            sent["resources"][0]["intervalPeriod"] = {"duration": given}
            status, reply = call(address, "POST", "/reports", sent, token)
            assert status == (201 if stored else 400), given
            if stored:
                assert reply["resources"][0]["intervalPeriod"] == {"duration": stored}
                assert reply["payloadDescriptors"] == sent["payloadDescriptors"]
    file = home / "openadr" / "reports.jsonl"
    file.write_text(json.dumps(reply | {"payloadDescriptors": [{"payloadType": "USAGE"}]}) + "\n")
    with serving(home, clients) as address:
        assert call(address, "GET", "/reports", token=token)[1] == [reply]


@pytest.mark.slow
def test_only_the_client_of_a_resource_sees_the_call_to_use_less(address: tuple[str, int]) -> None:
    with pytest.importorskip("openadr3.api").OpenADRClient(f"http://{address[0]}:{address[1]}") as client:
        client.fetch_token("mill", SECRET)
        (event,) = client.events(active="true")
        assert client.event(event.id) == event
    assert (event.event_name, event.interval_period.duration.total_seconds()) == ("load-301: evening", 7200)
    payloads = {one.type: float(one.values[0]) for one in event.intervals[0].payloads}
    assert payloads == {"SIMPLE": 1, "DISPATCH_SETPOINT_RELATIVE": -2, "PREMIUM": 0.1}
    _, document = call(address, "GET", f"/events/{event.id}", token=token_of(address, "mill"))
    assert pytest.importorskip("toadr3.models").Event.model_validate(document).id == event.id
    assert call(address, "GET", f"/events/{event.id}", token=token_of(address))[0] == 404
    assert call(address, "GET", "/events?active=true", token=token_of(address)) == (200, [])


def test_a_strict_client_gets_no_negative_value(address):
    _, (event,) = call(address, "GET", "/events?active=true", token=token_of(address, "strict"))
    assert {one["type"]: one["values"] for one in event["intervals"][0]["payloads"]} == {
        "SIMPLE": [1],
        "PREMIUM": [0.1],
    }


def test_a_flag_is_understood_in_any_spelling_or_refused(address):
    token = token_of(address)
    found = {text: call(address, "GET", f"/events?active={text}", token=token) for text in ("True", "1", "False", "on")}
    assert found["True"] == found["1"] == (200, [])
    assert len(found["False"][1]) == 9
    assert found["on"][0] == 400


def test_behind_a_proxy_the_token_address_has_tls(home, tmp_path):
    def advertised(path="/auth/server", **headers):
        return call(address, "GET", path, **headers)[1]["tokenURL"]

    clients = write_clients(tmp_path / "clients.yaml")
    with serving(home, clients) as address:
        assert advertised(Host="vtn.example") == "https://vtn.example/auth/token"
        assert advertised(Host="localhost:7300") == "http://localhost:7300/auth/token"
    with serving(home, clients, public_url="https://vtn.example/oadr/v3/") as address:
        assert advertised() == advertised("/oadr/v3/auth/server") == "https://vtn.example/oadr/v3/auth/token"
    for url in ("http://vtn.example", "vtn.example", "https://", "https://vtn.example/?a=1"):
        with pytest.raises(ConfigurationError, match="needs HTTPS"), serving(home, clients, public_url=url):
            pass
