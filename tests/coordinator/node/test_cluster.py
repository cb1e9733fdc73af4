"""Four simulated nodes of one chain: transactions, lost disks, and the commands of operators."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
import signal
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks.cluster import ORGANIZATIONS, Cluster
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.transaction import decode_transaction, sign_transaction
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.keys import load_key
from coordinator.node.network.client import Client
from coordinator.node.services.proving import verify_account
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.run_ledgers import read_ledger
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.test_different_seats import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

PACE = {"delay_ms": 100, "heartbeat_ms": 200}
MONEY = 10**12
OTHERS = ORGANIZATIONS[1:]


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with simulated(), Cluster(tmp_path_factory.mktemp("cluster"), pace=PACE, epoch_length=30) as cluster:
        asyncio.run(cluster.ready())
        yield cluster


async def next_sequence(cluster: Cluster, name: str, at: str) -> int:
    async with cluster.client(at) as client:
        request = pb.ParticipantRequest(chain_id=cluster.chain_id, participant=name)
        return int((await client.call("GetParticipant", request)).next_sequence)


async def pay(cluster: Cluster, name: str, to: str, amount: int, at: str | None = None) -> pb.SubmitReply:
    sequence = await next_sequence(cluster, name, at or name)
    async with cluster.client(at or name) as client:
        reply: pb.SubmitReply = await client.call(
            "Submit", cluster.request(cluster.transfer(name, sequence, to, amount)), 300.0
        )
    return reply


async def balance(cluster: Cluster, owner: str, at: str) -> int:
    """Return an owner's balance, proven from genesis."""
    genesis = Home(cluster.home(at)).genesis("hub")
    async with cluster.client(at, "auditor") as client:
        request = pb.AccountRequest(chain_id=cluster.chain_id, owner=owner, asset="EUR")
        proof = await client.call("ProveAccount", request)
    return verify_account(proof, owner, "EUR", genesis, Ed25519Scheme())[1].balance


def check_audits(cluster: Cluster) -> None:
    for name in ORGANIZATIONS:
        report = audit(cluster.ledger(name), MODULES, Ed25519Scheme(), chain_id=cluster.chain_id)
        assert report.finding is None, f"{name}: {report.finding}"
        assert report.height > 0


@pytest.mark.slow
def test_one_call_submits_many_transactions_and_names_a_wrong_one(running: Cluster) -> None:
    def request(*sequences_and_amounts: tuple[int, int]) -> pb.SubmitManyRequest:
        signed = [running.transfer("alpha", sequence, "beta", amount) for sequence, amount in sequences_and_amounts]
        return pb.SubmitManyRequest(chain_id=running.chain_id, transactions=[one.encoded for one in signed], wait=True)

    async def scenario() -> None:
        first = await next_sequence(running, "alpha", "alpha")
        async with running.client("alpha") as client:
            many = request(*((first + number, 10 * MONEY if number == 70 else 1) for number in range(100)))
            replies = (await client.call("SubmitMany", many, 30.0)).replies
            assert [reply.code for reply in replies] == [""] * 70 + ["insufficient_balance"] + [""] * 29
            assert min(reply.height for reply in replies) > 0
            with pytest.raises(CallFailed, match=f"transaction 0: sequence number {first} is already used"):
                await client.call("SubmitMany", request((first, 1), (first + 100, 1)))
            with pytest.raises(CallFailed, match="257 transactions; send 1 to 256"):
                await client.call("SubmitMany", request(*[(first, 1)] * 257))
        async with running.client("alpha", "auditor") as client:
            with pytest.raises(CallFailed, match="needs another role"):
                await client.call("SubmitMany", request((first + 100, 1)))

    asyncio.run(scenario())


def test_a_transaction_that_no_block_can_include_is_refused_with_a_reason(running: Cluster) -> None:
    async def scenario() -> None:
        wrong = running.transfer("alpha", 0, "beta")
        async with running.client("alpha") as client:
            known = await next_sequence(running, "alpha", "alpha")
            with pytest.raises(CallFailed, match=rf"sequence number {known + 10**6}"):
                await client.call("Submit", running.request(running.transfer("alpha", known + 10**6, "beta")))
            request = pb.SubmitRequest(chain_id=running.chain_id, transaction=wrong.encoded[:-1])
            with pytest.raises(CallFailed, match="failed_precondition"):
                await client.call("Submit", request)

    asyncio.run(scenario())


@pytest.mark.slow
def test_a_waiting_caller_gets_an_error_if_no_block_can_include_its_transaction(running: Cluster) -> None:
    """Regression: a gateway waited a minute for offers whose sequence number had been used before a restart."""

    async def submit(node: str, amount: int, sequence: int) -> pb.SubmitReply | CallFailed:
        async with running.client(node) as client:
            try:
                request = running.request(running.transfer("alpha", sequence, "beta", amount))
                reply: pb.SubmitReply = await client.call("Submit", request, 60.0)
            except CallFailed as error:
                return error
        return reply

    async def scenario() -> None:
        for _ in range(5):
            started, known = time.monotonic(), await next_sequence(running, "alpha", "alpha")
            replies = await asyncio.gather(submit("alpha", 1, known), submit("beta", 2, known))
            assert sorted(isinstance(reply, CallFailed) for reply in replies) == [False, True]
            assert time.monotonic() - started < 10.0

    asyncio.run(scenario())


def test_final_blocks_are_streamed(running: Cluster) -> None:
    async def scenario() -> list[int]:
        heights: list[int] = []
        async with asyncio.timeout(20), running.client("delta", "auditor") as client:
            async for reply in client.stream(pb.StreamRequest(chain_id=running.chain_id, from_height=1)):
                heights.append(len(heights) + 1)
                assert reply.block
                if len(heights) == 5:
                    break
        return heights

    assert asyncio.run(scenario()) == [1, 2, 3, 4, 5]


@pytest.mark.slow
@pytest.mark.parametrize(("lost", "options"), [(("ledger",), ()), (("ledger", "sign"), ("--rejoin",))])
def test_a_node_with_a_wiped_disk_rejoins_without_voting_twice(
    running: Cluster, lost: tuple[str, ...], options: tuple[str, ...]
) -> None:
    """A node with a sign guard detects the loss. Without a guard, the operator must pass --rejoin."""
    before = running.log("gamma").count('"rejoin": true')

    async def scenario() -> None:
        running.kill("gamma", signal.SIGTERM)
        for name in lost:
            for path in running.ledger("gamma").parent.glob(f"{name}.*"):
                path.unlink()
        reply = await pay(running, "alpha", "beta", 3)
        running.start("gamma", *options)
        await running.wait_until(lambda status: status.height >= reply.height and status.may_vote, ("gamma",), 30.0)

    asyncio.run(scenario())
    assert running.log("gamma").count('"rejoin": true') == before + 1
    check_audits(running)


@pytest.mark.slow
def test_commands_against_a_running_node(running: Cluster) -> None:
    home = running.home("alpha")
    submitted = json.loads(
        gridaccord("submit", home, "transfer", '{"to": "beta", "asset": "EUR", "amount": 2}', "--json").out
    )
    assert submitted["code"] == ""
    proven = gridaccord("prove", home, "transaction", submitted["digest"]).out
    assert "0.000002 EUR to beta" in proven
    assert f"at height {submitted['height']}, " in proven
    missing = gridaccord("prove", home, "account", "nobody", "EUR")
    assert "nobody has no account in EUR" in missing.err
    status = json.loads(gridaccord("status", home, "--json").out)
    assert status["chains"][0]["healthy"]
    assert [peer["connected"] for peer in status["peers"]] == [True] * 3
    known = gridaccord("signal", home, "version", json.dumps({"version": NEWEST_VERSION}))
    assert f"a quorum agrees on version {NEWEST_VERSION}" in known.out
    unknown = gridaccord("signal", home, "version", '{"version": 99}')
    assert "this node runs version 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, not 99; install the new release first" in unknown.err
    failed = gridaccord("submit", home, "transfer", '{"to": "nobody", "asset": "EUR", "amount": 2}')
    assert failed.code == 1
    assert "unknown_participant" in failed.err


@pytest.mark.slow
def test_a_repeated_payment_with_the_same_key_is_made_once(running: Cluster) -> None:
    home = running.home("gamma")

    def balance() -> int:
        return accounts.balance(read_ledger(running.ledger("gamma")), "beta", "EUR")

    before, content = balance(), '{"to": "beta", "asset": "EUR", "amount": 7}'
    first, again = (succeed("submit", home, "transfer", content, "--key", "invoice-12", "--json") for _ in range(2))
    assert json.loads(first.out) == json.loads(again.out)
    assert first.err.startswith(f"transaction {json.loads(first.out)['digest']}")
    assert balance() == before + 7
    assert gridaccord("outcome", home, json.loads(first.out)["digest"], "--json").out == first.out
    assert "is not final" in gridaccord("outcome", home, "0" * 64).err
    assert "is not a digest" in gridaccord("outcome", home, "invoice-12").err
    other = gridaccord("submit", home, "transfer", content.replace("7", "8"), "--key", "invoice-12")
    assert "this --key was already used for a different transaction" in other.err
    for key in ("2030/12", "2030/12", "2030-12"):
        succeed("submit", home, "transfer", content, "--key", key)
    assert balance() == before + 3 * 7


@pytest.mark.slow
def test_a_signal_says_whether_a_quorum_agrees(running: Cluster) -> None:
    change = ("limit", '{"name": "late_limit_s", "value": 3000000}')
    answers = [succeed("signal", running.home(name), *change).err for name in ("alpha", "beta", "gamma", "delta")]
    assert ["if 3 organizations signal" in answer for answer in answers] == [True, True, False, False]
    assert ["a quorum agrees" in answer for answer in answers] == [False, False, True, True]


@pytest.mark.slow
def test_a_payment_that_timed_out_and_became_final_is_not_repeated(
    running: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    content = '{"to": "beta", "asset": "EUR", "amount": 77}'
    payment = ("submit", running.home("gamma"), "transfer", content, "--key", "late")
    before = accounts.balance(read_ledger(running.ledger("gamma")), "beta", "EUR")
    monkeypatch.setattr("gridaccord.cli.consortium.sending.FINAL_WITHIN_S", 0.5)
    paused = [running.processes[name] for name in ("beta", "delta")]
    try:
        for process in paused:
            process.send_signal(signal.SIGSTOP)
        first, early = gridaccord(*payment), gridaccord(*payment)
        assert (first.code, early.code) == (1, 1)
        assert "Repeat the command with --key late" in first.err
        check = shlex.split(first.err.split("`")[1])[1:]
        assert check[-2:] == ["--address", f"127.0.0.1:{running.ports['gamma']}"]
        assert "is not final" in gridaccord(*check).err
    finally:
        for process in paused:
            process.send_signal(signal.SIGCONT)
    deadline = time.monotonic() + 60.0
    while (final := gridaccord(*check)).code:
        assert time.monotonic() < deadline, final.err
        time.sleep(0.2)
    assert gridaccord(*payment).out == final.out
    assert accounts.balance(read_ledger(running.ledger("gamma")), "beta", "EUR") == before + 77


@pytest.mark.slow
def test_a_refused_payment_can_be_repeated_with_the_same_key(running: Cluster) -> None:
    content = json.dumps({"to": "alpha", "asset": "EUR", "amount": 10**12 + 10**9})
    payment = ("submit", running.home("gamma"), "transfer", content, "--key", "invoice-13")
    assert "insufficient" in gridaccord(*payment).err
    succeed("submit", running.home("alpha"), "mint", json.dumps({"owner": "gamma", "asset": "EUR", "amount": 10**10}))
    first, again = succeed(*payment), succeed(*payment)
    assert first.out == again.out


@pytest.mark.slow
def test_status_warns_before_a_certificate_ends(running: Cluster) -> None:
    home = running.home("delta")

    def alerts() -> list[str]:
        found: list[str] = json.loads(gridaccord("status", home, "--json").out)["alerts"]
        return found

    assert alerts() == []
    succeed("tls", "renew", running.folder, "delta", "--days", "30")
    deadline = time.monotonic() + 20.0
    while not alerts() and time.monotonic() < deadline:
        time.sleep(0.5)
    (alert,) = alerts()
    assert re.fullmatch(r"the certificate expires on \S+, in (29|30) days: run `gridaccord tls request`, .*", alert)
    assert "ALERT: the certificate expires" in gridaccord("status", home).out
    succeed("tls", "renew", running.folder, "delta")


def test_init_never_overwrites_keys(running: Cluster, tmp_path: Path) -> None:
    key = running.home("alpha") / "keys" / "validator.key"
    before = key.read_bytes()
    again = gridaccord("init", running.file, "-o", running.folder)
    assert again.code == 1
    assert "exists already" in again.err
    assert key.read_bytes() == before
    private = list(running.folder.rglob("*.key"))
    assert len(private) == 4 * 5 + 1
    assert all(path.stat().st_mode & 0o077 == 0 for path in private)


@pytest.mark.slow
@pytest.mark.parametrize(("mishap", "signed"), [("number taken", 2), ("reply lost", 1)])
def test_a_signal_is_signed_again_only_if_another_transaction_took_its_number(running, monkeypatch, mishap, signed):
    call, mishaps, takers = Client.call, [mishap], []

    async def disturbed(client, method, request, *rest):
        if method != "Submit" or not mishaps:
            return await call(client, method, request, *rest)
        if mishaps.pop() == "reply lost":
            await call(client, method, request, *rest)
            raise CallFailed("no reply", is_transient=True)
        body = decode_transaction(request.transaction).transaction
        body = replace(body, key=None)
        other = sign_transaction(load_key(Home(running.home("gamma")).validator_key), request.chain_id, body)
        taking = pb.SubmitRequest(chain_id=request.chain_id, transaction=other.encoded, wait=True)
        takers.append(await call(client, method, taking))
        return await call(client, method, request, *rest)

    monkeypatch.setattr(Client, "call", disturbed)
    validators = json.dumps({"validators": [f"{name}-validator" for name in ORGANIZATIONS]})
    ran = gridaccord("signal", running.home("gamma"), "validators", validators)
    digests = set(re.findall(r"^transaction (\w+)", ran.err, re.MULTILINE))
    assert len(digests) == signed, ran.err
    assert [(reply.height > 0, reply.digest.hex() in digests) for reply in takers] == [(True, False)] * (signed - 1)
    assert ran.code == (mishap == "reply lost"), ran.err
