"""What the server of `gridaccord web` answers, and to whom."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from starlette.exceptions import HTTPException

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.proofs.proof_file import decode_proof_file, proven_header
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.node.parties.requests import Page, sign_request
from gridaccord.web import application
from gridaccord.web.customers import OneReading, Readings
from gridaccord.web.operators import alerts
from protos.gridaccord.v1 import service_pb2 as pb
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.support import MARKUP, TOKEN, Served, Village, serving


@pytest.fixture
def served(village: Village) -> Iterator[Served]:
    with serving(village.home) as running:
        yield running


def own(served: Served, village: Village, name: str, subject: str, content: bytes) -> tuple[int, bytes]:
    path = f"/api/chains/{village.chain.chain_id.hex()}/own/{subject}"
    return served.ask(path, served.signed(village.chain, name, content))


def test_a_customer_gets_only_its_own_data(served: Served, village: Village) -> None:
    def entries(name: str) -> bytes:
        answer = json.loads(own(served, village, name, "entries", Page(24).encode())[1])
        return b" ".join(bytes.fromhex(one["key"] + one["value"]) for one in answer["proof"]["entries"])

    of_bob, of_alice = entries("bob"), entries("alice")
    assert all(part in of_bob for part in (b"account/bob", b"contracts/paid/", b"origin/matched/", MARKUP.encode()))
    assert b"alice" not in of_bob
    assert all(part in of_alice for part in (b"account/alice", b"origin/held/"))
    assert b"bob" not in of_alice
    assert json.loads(own(served, village, "bob", "meters", b"")[1])["meters"] == ["meter-b"]
    for subject, request in (("readings", Readings), ("reading", OneReading)):
        mine, other, unknown = (
            own(served, village, "bob", subject, request(meter, 3600).encode()) for meter in ("meter-b", "meter-a", "x")
        )
        assert (mine[0], other[0]) == (200, 404)
        assert other == unknown


def test_a_request_needs_a_registered_key_this_server_and_the_right_time(served: Served, village: Village) -> None:
    chain, content = village.chain, Page(24).encode()
    path, good = f"/api/chains/{chain.chain_id.hex()}/own/entries", served.signed(chain, "bob", content)
    wrong = (
        served.signed(chain, "stranger", content),
        served.signed(chain, "meter-b", content),
        served.signed(chain, "bob", content, late_s=3600),
        sign_request(chain.signer("bob"), chain.chain_id, chain.key("v0"), int(time.time()), content),
        good.replace(chain.key("bob"), chain.key("alice")),
    )
    assert [served.ask(path, body)[0] for body in (good, *wrong, b"x")] == [200, *[403] * len(wrong), 400]


def test_only_the_operator_sees_held_readings_and_suspects(served: Served) -> None:
    assert served.ask("/api/operator")[0] == served.ask("/api/operator", Authorization="Bearer \xe9")[0] == 401
    status = served.json("/api/operator", Authorization=f"Bearer {TOKEN}")
    assert [(one["meter"], one["reason"]) for one in status["held"]] == [("meter-b", f"runs backwards {MARKUP}")]
    assert [(one["meter"], one["missing_per_mille"]) for one in status["suspects"]] == [("meter-a", 250)]
    assert not any(name in served.ask("/api/market")[1] for name in (b"alice", b"bob", b"meter-"))


def test_a_folder_of_invoices_needs_no_node(invoiced: Path) -> None:
    with serving(invoiced) as served:
        assert served.json("/api/operator", Authorization=f"Bearer {TOKEN}")["nodes"] == []


def test_every_alert_has_a_remedy() -> None:
    waiting = pb.ChainStatus(name="south", healthy=True, time_ms=10**6, in_doubt=[pb.InDoubt(since_ms=1)])
    chains = [pb.ChainStatus(name="north"), pb.ChainStatus(name="hub", fault="a fork"), waiting]
    status = pb.StatusReply(alerts=["the disk is full: make room"], chains=chains, peers=[pb.PeerStatus(name="beta")])
    found = list(alerts(status))
    assert found[0] == {"problem": "the disk is full", "remedy": "make room"}
    assert [bool(one["remedy"]) for one in found] == [True] * 5


@pytest.mark.slow
def test_every_block_is_proven_by_the_validators_in_office(histories: Path) -> None:
    trusted = TrustedCheckpoint.read(histories / "4.txt")
    with serving(histories / "true") as served:
        chain = f"/api/chains/{trusted.chain_id.hex()}"
        assert served.ask(f"{chain}/checkpoint")[1].decode() == trusted.text
        for height in range(0, trusted.size, 3):
            answer = served.json(f"{chain}/blocks/{height}")
            header = proven_header(decode_proof_file(json.dumps(answer["proof"]).encode()), Ed25519Scheme(), trusted)
            assert (header.height, answer["transactions"]) == (height, None)
            assert served.json(f"/api/blocks/{header.digest.hex()}") == answer
        missing = (f"{chain}/blocks/999", f"/api/blocks/{'0' * 64}", "/api/chains/x/blocks/1", "/ledgers.py")
        malformed = (f"{chain}/blocks/-1", f"{chain}/blocks/{'9' * 30}", "/api/blocks/xyz")
        assert [served.ask(path)[0] for path in (*missing, *malformed)] == [404] * 4 + [400] * 3


def test_oversized_misdirected_and_excess_requests_are_refused(
    village: Village, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(application, "REQUESTS_PER_S", 0.001)
    monkeypatch.setattr(application, "REQUESTS_BURST", 3.5)
    with serving(village.home, names=["grid.example"]) as served:
        assert served.ask("/api/chains/x/own/entries", b"", **{"Content-Length": "4097"})[0] == 413
        assert served.ask("/", Host="other.example")[0] == 421
        assert [served.ask("/", Host="grid.example")[0] for _ in range(3)] == [200, 200, 429]


def test_work_beyond_a_share_is_refused_before_it_begins() -> None:
    def work() -> None:
        until_s = time.thread_time() + 0.02
        while time.thread_time() < until_s:
            pass

    async def ask_twice(share: application.Share) -> None:
        await share.run(work)
        with pytest.raises(HTTPException, match="429"):
            await share.run(pytest.fail)

    with ThreadPoolExecutor(1) as thread:
        asyncio.run(ask_twice(application.Share(thread, 1e-6, burst_s=0.01)))


def test_wrong_options_get_one_line(village: Village, tmp_path: Path) -> None:
    (tmp_path / "open").write_text(TOKEN)
    (tmp_path / "open").chmod(0o644)
    (tmp_path / "short").touch(0o600)
    (tmp_path / "wide").touch(0o600)
    (tmp_path / "wide").write_text(TOKEN, "utf-16")
    for reason, arguments in {
        "give the folder of a node or a run": (tmp_path,),
        "add --tls": (village.home, "--listen", "0.0.0.0:0"),
        "needs a certificate": (village.home, "--tls-key", tmp_path / "key.pem"),
        "run chmod 600": (village.home, "--token-file", tmp_path / "open"),
        "a token has 20 to 200 characters": (village.home, "--token-file", tmp_path / "short"),
        "wide: the token is not UTF-8; delete the file": (village.home, "--token-file", tmp_path / "wide"),
    }.items():
        ran = gridaccord("web", *arguments)
        assert (ran.code, ran.err.count("\n")) == (1, 1)
        assert reason in ran.err


def test_an_absent_peer_has_one_alert():
    own = "the node beta has had no connection since 2030-01-01 10:00 UTC"
    status = pb.StatusReply(
        alerts=[f"{own}: start it"], peers=[{"name": "beta"}, {"name": "gamma", "reason": "refused"}]
    )
    assert [alert["problem"] for alert in alerts(status)] == [own, "There is no connection to gamma: refused"]
