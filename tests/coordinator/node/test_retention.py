"""Nodes drop old blocks, and join from the snapshots of their peers."""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import signal
import sqlite3
import time
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from benchmarks.cluster import ORGANIZATIONS, Cluster
from benchmarks.week.commands import edited
from coordinator.ledger.storage import index_file, snapshot
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.ledger.storage.snapshot import write_snapshot
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain import catching_up
from coordinator.node.network.client import Client
from coordinator.node.setup.errors import CallFailed, PeerRefused
from coordinator.node.setup.home import Home
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.ledger.support import Chain
from tests.coordinator.ledger.test_snapshot import WINDOW_S, grow
from tests.coordinator.node.consortium_harness import HUB, OWNED, Consortium
from tests.coordinator.node.readings.test_readings import audits, batch, column, register, submit
from tests.coordinator.node.test_intervals import running_market
from tests.gridaccord.backup.test_joining import succeeds
from tests.gridaccord.support import gridaccord
from tests.support.simulation import Simulation, simulated

pytestmark = pytest.mark.slow

DAY_S = 86_400
PACE = {"delay_ms": 100, "heartbeat_ms": 900}
SHORT_WINDOW = {"late_limit_s": "600"}
REGISTER_WH = 7_391_846_205
TRANSFER = json.dumps({"to": "beta", "asset": "EUR", "amount": 5})
PEERS = ORGANIZATIONS[:3]


def set_retention(nodes, days, *names):
    for name in names:
        with edited(nodes.home(name) / "node.yaml") as settings:
            settings["retain_days"] = days


def skip_days(days, then_s=8):
    asyncio.run(Simulation.current.loop._clock.skip_to(int(time.time()) + days * DAY_S))
    time.sleep(then_s)


def heights(ledger) -> range:
    with Store.open(ledger, read_only=True) as store:
        return range(store.first_height, store.state.header.height + 1)


def lose_ledger(ledger):
    for file in ledger.parent.glob("*.sqlite*"):
        file.unlink()


def until_voting(cluster, name, within_s=90):
    height = heights(cluster.ledger("alpha")).stop
    asyncio.run(cluster.wait_until(lambda status: status.height > height and status.may_vote, [name], within_s))


@contextmanager
def running(folder, *retaining, seed=0, pace=PACE, epoch_length=10, **options):
    with simulated(seed):
        cluster = Cluster(folder, pace=pace, epoch_length=epoch_length, parameters=SHORT_WINDOW, **options)
        set_retention(cluster, 1, *retaining)
        with cluster:
            asyncio.run(cluster.ready())
            yield cluster


def files_with(home, piece):
    return [file.name for file in home.rglob("*") if file.is_file() and piece in file.read_bytes()]


def test_a_node_forgets_and_names_its_oldest_day(tmp_path):
    with running(tmp_path, "alpha") as cluster:
        home = cluster.home("alpha")
        proof = tmp_path / "proof.json"
        asyncio.run(register(cluster, "alpha", "home"))
        readings = batch(column(cluster, "home", int(time.time()) // 60 * 60 - 60, [REGISTER_WH]))
        asyncio.run(submit(cluster, "alpha", readings))
        payment = ("submit", home, "transfer", TRANSFER, "--key", "invoice-1")
        digest = gridaccord(*payment).err.split()[1]
        assert gridaccord("prove", home, "transaction", digest, "-o", proof).code == 0
        pieces = (REGISTER_WH.to_bytes(5, "big"), readings.salt_seed, readings.commitment.root)
        assert all(files_with(home, piece) for piece in pieces)

        cluster.kill("alpha")  # A start reads the journal's payloads again.
        cluster.start("alpha")
        skip_days(1)
        assert heights(cluster.ledger("alpha")).start == 1
        skip_days(1)
        assert [files_with(home, piece) for piece in pieces] == [[], [], []]
        assert [report.base_height > 0 for report in audits(cluster)] == [True, False, False, False]
        assert gridaccord("verify", proof).code == 0
        again = gridaccord(*payment)
        assert (again.code, again.out.split()[:2]) == (0, [digest, "final"])
        for question in (
            ("outcome", home, digest),
            ("prove", home, "transaction", digest),
            ("recertify", home, proof, "-o", tmp_path / "new.json"),
        ):
            answer = gridaccord(*question)
            assert (answer.code, "oldest day is 2025-01-02" in answer.err) == (1, True), answer.err


def test_validators_erase_in_turns_and_remove_the_copies_of_commands(tmp_path):
    with running(tmp_path, *ORGANIZATIONS) as cluster:
        home = cluster.home("alpha")
        copies = [home / "tables/bills.parquet", home / "report.html", home / "chains/hub/copy.sqlite.plain-1/file"]
        copies.append(home / "diagnostics/results.json")
        for file in (*copies, home / "tables/notes.txt"):
            file.parent.mkdir(exist_ok=True)
            file.touch()
        skip_days(1)
        assert all(map(Path.exists, copies))
        midnight_s = (int(time.time()) // DAY_S + 1) * DAY_S
        for turn in range(4):
            asyncio.run(Simulation.current.loop._clock.skip_to(midnight_s + 600 * turn))
            time.sleep(8)
            assert sum(heights(cluster.ledger(name)).start > 1 for name in ORGANIZATIONS) == turn + 1
        assert not any(map(Path.exists, copies))
        assert (home / "tables/notes.txt").exists()


@simulated()
def test_too_short_a_retention_is_refused_with_the_lowest(tmp_path):
    cluster = Cluster(tmp_path, organizations=["alpha"])
    set_retention(cluster, 45, "alpha")
    with cluster:
        assert cluster.processes["alpha"].wait(5) == 1
    assert "retain_days is 45, but corrections on chain hub need older blocks; give at least 46" in cluster.log("alpha")


@simulated()
def test_a_start_searches_the_index_for_damage_once(tmp_path, monkeypatch):
    searched = []
    with Cluster(tmp_path, organizations=["alpha"], pace=PACE) as cluster:
        asyncio.run(cluster.ready())
        cluster.kill("alpha")
        monkeypatch.setattr(index_file, "_is_damaged", lambda path: searched.append(path.name))
        cluster.start("alpha")
        asyncio.run(cluster.ready())
    assert searched == ["index.sqlite"]


@pytest.mark.heavy
def test_peers_with_snapshots_do_not_slow_a_node_that_fetches_all_blocks(tmp_path):
    with running(tmp_path, pace={"delay_ms": 1000, "heartbeat_ms": 50}, epoch_length=50) as cluster:
        asyncio.run(cluster.wait_until(lambda status: status.height > 150, ORGANIZATIONS))
        for name in ORGANIZATIONS:
            cluster.kill(name, signal.SIGTERM)
            with edited(cluster.home(name) / "node.yaml") as settings:
                settings["chains"][0]["pace"]["heartbeat_ms"] = 900
        for name in ("beta", "gamma"):
            write_snapshot(cluster.ledger(name), tmp_path / "snapshot.sqlite")
            lose_ledger(cluster.ledger(name))
            shutil.move(tmp_path / "snapshot.sqlite", cluster.ledger(name))
        lose_ledger(cluster.ledger("delta"))
        skip_days(1, then_s=0)
        for name in ORGANIZATIONS:
            cluster.start(name)
        asyncio.run(cluster.wait_until(lambda status: status.height > 150, ["delta"], 8))
        assert audits(cluster)[-1].base_height == 0


def leave_delta_behind(cluster):
    cluster.kill("delta")
    time.sleep(4)
    skip_days(2)


@pytest.mark.heavy
def test_a_node_that_no_peer_can_give_blocks_keeps_its_old_ones_and_votes_again(tmp_path):
    with running(tmp_path, *PEERS, organizations=[*ORGANIZATIONS, "epsilon"]) as cluster:
        cluster.kill("delta")
        before = heights(cluster.ledger("delta"))
        for name in (*PEERS, "epsilon"):
            assert gridaccord("member", "dismiss", cluster.home(name), "epsilon").code == 0
        asyncio.run(cluster.wait_until(lambda status: len(status.seats) == 4, PEERS, 90))
        skip_days(2)
        asyncio.run(register(cluster, "alpha", "home"))
        asyncio.run(submit(cluster, "alpha", batch(column(cluster, "home", int(time.time()) // 60 * 60 - 60, [5]))))
        cluster.start("delta")
        until_voting(cluster, "delta")
        cluster.kill("gamma")
        until_voting(cluster, "delta")
        ledger = cluster.ledger("delta")
        assert heights(ledger).start == heights(cluster.ledger("alpha")).start > before.stop
        (old,) = ledger.parent.glob("ledger.sqlite.*")
        assert heights(old) == before
        with Store.open(ledger, read_only=True) as store:
            assert len({frozenset(boundary.next_validators) for boundary in store.boundaries()}) == 2
        assert audits(cluster)[-1].readings == 1


def _other_balance(ledger, target, needed_height):
    write_snapshot(ledger, target, needed_height)
    with closing(sqlite3.connect(target)) as connection, connection:
        for table in ("state", "snapshot_state"):
            connection.execute(f"UPDATE {table} SET value = zeroblob(16) WHERE instr(key, CAST('EUR' AS BLOB))")


def test_false_outdated_and_short_snapshots_are_refused(tmp_path, monkeypatch):
    with running(tmp_path, *ORGANIZATIONS) as cluster:
        leave_delta_behind(cluster)
        write_snapshot(cluster.ledger("alpha"), tmp_path / "outdated.sqlite", 0)
        time.sleep(3)
        answers = [
            (_other_balance, "table snapshot_state"),
            (lambda ledger, target, _: shutil.copy(tmp_path / "outdated.sqlite", target), "of only 0 of 4 validators"),
            (lambda ledger, target, _: write_snapshot(ledger, target), "of only 0 of 4 validators"),
            (lambda ledger, target, _: target.write_bytes(b"x" * 5_000), "damaged"),
            (lambda ledger, target, _: target.write_bytes(bytes(5_000_000)), "it has over"),
        ]
        writers = (writer for writer, _ in answers)
        monkeypatch.setattr(
            "coordinator.node.services.snapshots.write_snapshot", lambda *given: next(writers, write_snapshot)(*given)
        )
        cluster.start("delta")
        until_voting(cluster, "delta")
        refusals = [line for line in cluster.log("delta").splitlines() if "snapshot refused" in line]
        for (_, reason), refusal in zip(answers, refusals, strict=True):
            assert reason in refusal
        assert not [*cluster.folder.glob("*/chains/*/ledger.sqlite.*")]
        audits(cluster)


@contextmanager
def crash_images(monkeypatch, chain_folder, images):
    """Copy a chain's files as a kill would leave them, before each SQL statement that cuts or installs a snapshot."""

    open_database = snapshot.open_database

    def copy(_=""):
        images.append({file: file.read_bytes() for file in chain_folder.rglob("*") if file.is_file()})

    def traced(path, **options):
        connection = open_database(path, **options)
        if path.is_relative_to(chain_folder):
            connection.execute("PRAGMA cache_size = 1")  # Unfinished changes then reach the disk.
            connection.set_trace_callback(copy)
        return connection

    def then_killed(work):
        def killed(*arguments, **options):
            if (has_changed := work(*arguments, **options)) and images:
                copy()
                Simulation.current.running.kill()
            return has_changed

        return killed

    with monkeypatch.context() as patches:
        patches.setattr(snapshot, "open_database", traced)
        patches.setattr("coordinator.node.cross_chain.retention.drop_blocks", then_killed(snapshot.drop_blocks))
        patches.setattr("coordinator.node.cross_chain.catching_up.continue_from", then_killed(snapshot.continue_from))
        yield


@pytest.mark.heavy(keep=["pruning-3"])
@pytest.mark.sample(1, keep=[3])
@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize("work", ["pruning", "joining"])
def test_a_node_that_is_killed_starts_again_and_never_votes_twice(tmp_path, monkeypatch, work, seed):
    chance = random.Random(seed)
    votes = {}
    remember = SignGuard.remember

    def noted(guard, cast):
        program = Simulation.current.running
        for vote in cast if program is not None and not program._process.is_killed else ():
            votes.setdefault((program._process.organization, vote.epoch, vote.view), set()).add(vote)
        remember(guard, cast)

    monkeypatch.setattr(SignGuard, "remember", noted)
    with running(tmp_path, *(ORGANIZATIONS if work == "joining" else ["delta"]), seed=seed) as cluster:
        folder = cluster.ledger("delta").parent
        time.sleep(3 * chance.random())
        if work == "joining":
            leave_delta_behind(cluster)
            if seed % 2:
                lose_ledger(cluster.ledger("delta"))
            cluster.start("delta")
        images = []
        with crash_images(monkeypatch, folder, images):
            skip_days(2 * (work == "pruning"), then_s=0)
            assert cluster.processes["delta"].wait(60) == -signal.SIGKILL
        shutil.rmtree(folder)
        for file, content in chance.choice([chance.choice(images), images[-1]]).items():
            file.parent.mkdir(parents=True, exist_ok=True)
            file.touch(0o600)
            is_torn = file.name == "ledger.sqlite-wal" and len(content) > len(images[0].get(file, content))
            size = chance.randint(len(images[0][file]), len(content)) if is_torn and chance.random() < 0.5 else None
            file.write_bytes(content[:size])
        audits(cluster)
        cluster.start("delta")
        until_voting(cluster, "delta")
        time.sleep(12)  # A node that has lost its ledger counts as faulty until the next epoch.
        cluster.kill("gamma")
        until_voting(cluster, "delta")
        assert audits(cluster)[-1].base_height > 0
        assert not [*folder.glob("ledger.sqlite.*")]
    assert {name for name, _, _ in votes} == set(ORGANIZATIONS)
    for cast in votes.values():
        kinds = [vote.kind.name for vote in cast]
        assert len(kinds) == len(set(kinds))
        assert not {"FINALIZE", "NULLIFY"} <= set(kinds)


@simulated()
def test_an_open_payment_keeps_its_blocks_and_a_region_stays_private(tmp_path):
    seats = {HUB: ["alpha"], "north": ["alpha"], "south": ["beta"], "west": ["gamma"]}
    consortium = Consortium(
        tmp_path, organizations=PEERS, seats=seats, parameters=SHORT_WINDOW, epoch_length=10, hub_pace=PACE, pace=PACE
    )
    set_retention(consortium, 46, *PEERS)
    with edited(consortium.home("alpha") / "node.yaml") as settings:
        next(chain for chain in settings["chains"] if chain["name"] == "north")["readers"] = ["gamma"]

    async def snapshot_for(name, holder, chain):
        request = pb.SnapshotRequest(chain_id=consortium.genesis[chain].chain_id)
        address = f"127.0.0.1:{consortium.ports['alpha']}"
        async with Client(address, Home(consortium.home(name)).credentials(holder)) as client:
            return [part async for part in client.snapshot(request)]

    with consortium:
        asyncio.run(consortium.ready())
        for refused in (("beta", "node", "north"), ("gamma", "node", "north"), ("alpha", "auditor", "north")):
            with pytest.raises(CallFailed, match="permission_denied"):
                asyncio.run(snapshot_for(*refused))
        consortium.kill("beta")
        time.sleep(12)
        sid = asyncio.run(consortium.open("alpha", "north", "south:beta", 7))
        time.sleep(3)
        skip_days(5, then_s=12)
        skip_days(45, then_s=12)
        assert heights(consortium.ledger("alpha", HUB)).start == sid.height
        (waiting,) = asyncio.run(consortium.status("alpha", "north")).in_doubt
        assert 1 < heights(consortium.ledger("alpha", "north")).start <= waiting.since_height
        consortium.restart("alpha")  # It would still serve the dropped blocks from its memory.
        consortium.start("beta")
        assert asyncio.run(consortium.decided(sid)) == "commit"
        time.sleep(5)
        assert consortium.balance("beta", "south", "beta") == OWNED + 7
        assert "snapshot installed" in consortium.log("beta")
        skip_days(1, then_s=12)
        assert heights(consortium.ledger("alpha", "north")).start > waiting.since_height
        consortium.audit_all()
        home = consortium.home("alpha")
        refused = gridaccord("bank", "statement", home, "--chain", "north", "--from", "2025-01-02")
        assert "oldest day is 2025-01-06" in refused.err
        assert gridaccord("bank", "statement", home, "--chain", "north", "--from", "2025-01-06").code == 0


def test_a_snapshot_must_have_the_readings_before_those_that_can_be_corrected(tmp_path, monkeypatch):
    chain = Chain(real=True, path=tmp_path / "ledger.sqlite", parameters={"late_limit_s": str(WINDOW_S)})
    with chain.store:
        grow(chain, 11)
    request = pb.SnapshotRequest(chain_id=chain.chain_id)
    statuses = [pb.ChainStatus(tip=chain.state.header.digest, first_height=1)] * 2
    catching_up.check_snapshot(chain.path, request, statuses)
    with pytest.raises(PeerRefused, match="only 1 of 4 validators"):
        catching_up.check_snapshot(chain.path, request, statuses[:1])
    monkeypatch.setattr(catching_up, "readings_kept_s", lambda genesis, view: 2 * WINDOW_S)
    with pytest.raises(PeerRefused, match="lacks readings of block 6"):
        catching_up.check_snapshot(chain.path, request, statuses)


@simulated()
def test_a_recovered_region_does_not_skip_settlements_silently(tmp_path):
    seats = {HUB: ["alpha"], "north": ["alpha"], "south": ["beta"], "west": ["alpha"]}
    consortium = Consortium(tmp_path, organizations=PEERS[:2], seats=seats, epoch_length=10, hub_pace=PACE, pace=PACE)
    set_retention(consortium, 46, "alpha")
    home = consortium.home("beta")
    with consortium:
        asyncio.run(consortium.ready())
        consortium.kill("beta")
        time.sleep(3)
        skip_days(50, then_s=25)
        consortium.restart("alpha")
        succeeds("backup", home, "-o", tmp_path / "backup")
        shutil.rmtree(home)
        succeeds("restore", tmp_path / "backup", home)
        succeeds("recover", home, tmp_path / "reports", "--chain", "south", "--accept-loss")
        consortium.start("beta")
        time.sleep(5)
        assert "needs all settlements since its backup, but the peers begin at 2025-01-01" in consortium.log("beta")
        assert "snapshot installed" not in consortium.log("beta")
        consortium.kill("beta")
        lose_ledger(consortium.ledger("beta", HUB))
        consortium.start("beta")
        asyncio.run(consortium.ready())


@pytest.mark.heavy
def test_a_validator_of_a_market_joins_all_its_chains_from_snapshots(tmp_path, monkeypatch):
    def with_default_window(folder, parameters, **options):
        return Consortium(folder, **options)

    monkeypatch.setattr("tests.coordinator.node.test_intervals.Consortium", with_default_window)
    with running_market(tmp_path, epoch_length=12, pace=PACE, hub_pace=PACE) as market:
        consortium = market.consortium
        asyncio.run(market.scheduled(asyncio.run(market.open_hour())))
        asyncio.run(consortium.rest())
        set_retention(consortium, 92, *ORGANIZATIONS)
        consortium.restart(*ORGANIZATIONS)
        skip_days(100)
        consortium.kill("delta")
        consortium.wipe("delta", "sign.guard")
        consortium.start("delta")
        asyncio.run(consortium.ready())
        assert consortium.log("delta").count("snapshot installed") == 4
        time.sleep(15)
        consortium.kill("gamma")
        asyncio.run(market.scheduled(asyncio.run(market.open_hour()), "delta"))
    home = consortium.home("delta")
    succeeds("audit", home)
    assert "oldest day is 2025-" in succeeds("report", home)
    assert "oldest day is 2025-" in gridaccord("trace", home, "load-101", "2024-01-01T00:00Z").err
