"""End-to-end tests from manifests, and tests of the tools behind them: generator, network, checks and command."""

from __future__ import annotations

import asyncio
import json
import shutil
import signal
import sqlite3
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from actors.virtual_time.network import Network
from benchmarks.cluster import Cluster
from coordinator.escrow.protocol.types import Outcome, SettlementId
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.ledger.formats.records import Account
from gridaccord.audit.run_ledgers import chain_file
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.consortium_harness import ASSET, HUB, LIMIT, ORGANIZATIONS, OWNED, REGIONS, Consortium
from tests.coordinator.node.manifests import bills
from tests.coordinator.node.manifests import command as manifests
from tests.coordinator.node.manifests.checks import (
    check_all,
    check_audits,
    check_conserved,
    check_convictions,
    check_intervals,
    check_one_history,
    check_region,
    check_settlements,
)
from tests.coordinator.node.manifests.command import Result, carry_out, main, run
from tests.coordinator.node.manifests.plan import (
    Coupling,
    Expected,
    FaultKind,
    Local,
    Manifest,
    Money,
    Payment,
    Readings,
    generate,
)
from tests.coordinator.node.manifests.recomputation import Settlements, settlements_of
from tests.coordinator.node.manifests.run import Done
from tests.coordinator.node.small_market import interval_of
from tests.support.simulation import simulated

PHASES = 3
CUT_BYZANTINE_KILL_ALL, PAUSE_KILL_LOSE_DISK = 18, 53

Past = tuple[Manifest, Consortium, Done]


@pytest.fixture(scope="module")
def past(tmp_path_factory: pytest.TempPathFactory) -> Past:
    """Return a checked consortium after a manifest."""
    manifest = generate(CUT_BYZANTINE_KILL_ALL, PHASES, intervals=True)
    print(manifest)
    consortium, done = carry_out(manifest, tmp_path_factory.mktemp("manifest"))
    check_all(manifest, consortium, done)
    return manifest, consortium, done


@pytest.mark.heavy
def test_cut_off_byzantine_and_all_killed(past: Past) -> None:
    manifest, _, done = past
    assert [phase.fault.kind for phase in manifest.phases] == [FaultKind.CUT, FaultKind.BYZANTINE, FaultKind.KILL]
    assert manifest.phases[1].fault.mode == "equivocate"
    assert manifest.phases[2].fault.nodes == tuple(sorted(ORGANIZATIONS))
    assert sum(done.counts.values()) == len(list(manifest.operations))
    assert {*done.settlements.values()} == {Expected.COMMITTED, Expected.ABORTED}
    assert len(done.intervals) == PHASES


@pytest.mark.heavy
def test_paused_killed_and_a_lost_disk(tmp_path: Path) -> None:
    manifest = generate(PAUSE_KILL_LOSE_DISK, PHASES)
    kinds = [phase.fault.kind for phase in manifest.phases]
    assert kinds == [FaultKind.PAUSE, FaultKind.KILL, FaultKind.LOSE_DISK]
    run(manifest, tmp_path)


# The checks detect errors.


def change(consortium: Consortium, name: str, chain: str, statement: str, *values: object) -> None:
    with closing(sqlite3.connect(consortium.ledger(name, chain))) as connection:
        assert connection.execute(statement, values).rowcount > 0
        connection.commit()


@pytest.fixture
def copied(past: Past, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Past:
    """Return the same consortium on a copy of its folders."""
    shutil.copytree(past[1].folder, tmp_path / "copy")
    monkeypatch.setattr(past[1], "folder", tmp_path / "copy")
    return past


def give(consortium: Consortium, name: str, region: str, owner: str, amount: int) -> None:
    key = Account.key(owner, ASSET)
    data = consortium.state(name, region).tree.get(key)
    assert data is not None
    account = Account.decode(data)
    more = replace(account, balance=account.balance + amount).encode()
    change(consortium, name, region, "UPDATE state SET value = ? WHERE key = ?", more, key)


@pytest.mark.heavy
def test_a_micro_unit_in_the_wrong_account_is_detected(copied: Past) -> None:
    manifest, consortium, _ = copied
    settlements = settlements_of(consortium.ledger("beta", HUB))
    give(consortium, "beta", "west", "alpha", 1)
    give(consortium, "beta", "west", "beta", -1)
    check_conserved(consortium, "beta", manifest, settlements_of(consortium.ledger("beta", HUB)))
    with pytest.raises(AssertionError, match="its blocks say"):
        check_region(consortium, "beta", "west", settlements)


@pytest.mark.heavy
def test_an_extra_micro_unit_is_detected(copied: Past) -> None:
    manifest, consortium, done = copied
    give(consortium, "beta", "west", "alpha", 1)
    with pytest.raises(AssertionError, match="micro-units"):
        check_conserved(consortium, "beta", manifest, settlements_of(consortium.ledger("beta", HUB)))
    with pytest.raises(AssertionError, match="audit of west on beta"):
        check_audits(consortium, done)


@pytest.mark.heavy
def test_a_region_that_has_not_applied_a_settlement_is_detected(copied: Past) -> None:
    """The test removes blocks from a ledger until a settlement is no longer applied. They apply in any order."""
    _, consortium, _ = copied
    settlements = settlements_of(consortium.ledger("gamma", HUB))
    check_region(consortium, "gamma", "north", settlements)
    own = [sid for sid, settlement in settlements.items() if "north" in settlement.participants]
    for height in range(consortium.state("gamma", "north").header.height, 0, -1):
        for table in ("receipts", "blocks"):
            change(consortium, "gamma", "north", f"DELETE FROM {table} WHERE height = ?", height)
        try:
            check_region(consortium, "gamma", "north", settlements)
        except AssertionError as error:
            assert any(f"to {sid}: " in str(error) for sid in own)
            return
    raise AssertionError("found in no block")


@pytest.mark.heavy
def test_an_unexpected_outcome_is_detected(past: Past) -> None:
    _, consortium, done = past
    settlements = settlements_of(consortium.ledger("alpha", HUB))
    for wanted, other in ((Expected.COMMITTED, Expected.ABORTED), (Expected.ABORTED, Expected.COMMITTED)):
        sid = next(sid for sid, expected in done.settlements.items() if expected is wanted)
        with pytest.raises(AssertionError, match=f"{sid} is to be {other.value}"):
            check_settlements(settlements, replace(done, settlements=done.settlements | {sid: other}))
        missing = {one: expected for one, expected in done.settlements.items() if one != sid}
        with pytest.raises(AssertionError, match="clients know"):
            check_settlements(settlements, replace(done, settlements=missing))


@pytest.mark.heavy
def test_a_different_history_is_detected(copied: Past) -> None:
    _, consortium, _ = copied
    change(consortium, "delta", "north", "UPDATE blocks SET digest = ? WHERE height = 7", bytes(32))
    with pytest.raises(AssertionError, match="delta has another history of north"):
        check_one_history(consortium)


@pytest.mark.heavy
def test_a_missing_or_extra_conviction_is_detected(past: Past) -> None:
    manifest, consortium, _ = past
    (culprit,) = manifest.byzantine
    harmless = replace(manifest, phases=(manifest.phases[0],))
    with pytest.raises(AssertionError, match=f"convicts on center: .*{culprit}"):
        check_convictions(consortium, "alpha", harmless)


def one_netting(past: Past) -> tuple[Settlements, SettlementId]:
    """Return the settlements on alpha's hub, and the last netting that has paid an interval's transfers."""
    _, consortium, done = past
    settlements = settlements_of(consortium.ledger("alpha", HUB))
    nonces = {*map(HubIntervals.of(consortium.state("alpha", HUB).view).nonce, done.intervals)}
    return settlements, max(sid for sid, one in settlements.items() if one.nonce in nonces and one.committed)


@pytest.mark.heavy
def test_a_coupled_interval_that_is_not_paid_is_detected(past: Past) -> None:
    _, consortium, done = past
    settlements, sid = one_netting(past)
    check_intervals(consortium, "alpha", settlements, done)
    with pytest.raises(AssertionError, match=r"moved \[\] of"):
        check_intervals(
            consortium, "alpha", {**settlements, sid: replace(settlements[sid], outcomes=[Outcome.ABORT])}, done
        )
    del settlements[sid]
    with pytest.raises(AssertionError, match=r"moved \[\] of"):
        check_intervals(consortium, "alpha", settlements, done)


@pytest.mark.heavy
def test_an_interval_that_is_paid_differently_than_agreed_is_detected(past: Past) -> None:
    _, consortium, done = past
    settlements, sid = one_netting(past)
    first, second, *others = settlements[sid].legs
    legs = (replace(first, amount=first.amount + 1), replace(second, amount=second.amount - 1), *others)
    settlements[sid] = replace(settlements[sid], legs=legs)
    with pytest.raises(AssertionError, match=r"alpha: \{.* of \{"):
        check_intervals(consortium, "alpha", settlements, done)


@pytest.mark.heavy
def test_an_interval_that_never_ended_is_detected(past: Past) -> None:
    _, consortium, done = past
    settlements, _ = one_netting(past)
    longer = replace(done, intervals=[*done.intervals, interval_of(len(done.intervals))])
    with pytest.raises(AssertionError, match="alpha: "):
        check_intervals(consortium, "alpha", settlements, longer)


@pytest.mark.heavy
def test_a_bill_with_a_wrong_price_is_detected(copied: Past, monkeypatch: pytest.MonkeyPatch) -> None:
    """The recomputation multiplies prices itself and does not copy results from the state."""
    _, consortium, _ = copied
    settlements = settlements_of(consortium.ledger("beta", HUB))
    check_region(consortium, "beta", "north", settlements)
    monkeypatch.setattr(bills, "_PRICE_SCALE", 2**20 + 1)
    with pytest.raises(AssertionError, match="its blocks say"):
        check_region(consortium, "beta", "north", settlements)


# Manifests.


def test_a_seed_determines_the_manifest_and_its_first_phases_at_any_length() -> None:
    assert generate(3) == generate(3)
    assert str(generate(3)) == str(generate(3))
    assert generate(3).phases != generate(4).phases
    assert generate(3, 2).phases == generate(3).phases[:2]
    for line in map(str, (*generate(3).operations, *(phase.fault for phase in generate(3).phases))):
        assert line in str(generate(3))


def test_intervals_only_add_one_operation_to_every_phase() -> None:
    plain, coupled = generate(3), generate(3, intervals=True)
    assert (plain.has_intervals, coupled.has_intervals) == (False, True)
    for before, phase in zip(plain.phases, coupled.phases, strict=True):
        more = [one for one in phase.operations if isinstance(one, Coupling)]
        rest = tuple(one for one in phase.operations if not isinstance(one, Coupling))
        assert (len(more), phase.fault, rest) == (1, before.fault, before.operations)


def test_manifests_cover_all_faults_and_only_kills_affect_several_processes() -> None:
    found = [generate(seed) for seed in range(24)]
    phases = [phase for manifest in found for phase in manifest.phases]
    assert {phase.fault.kind for phase in phases} == set(FaultKind)
    assert {len(phase.fault.nodes) for phase in phases} == {1, 2, 3, 4}
    assert {phase.fault.mode for phase in phases} == {"", "equivocate", "replay", "garbage", "flood"}
    assert all(len(phase.fault.nodes) == 1 or phase.fault.kind is FaultKind.KILL for phase in phases)
    assert all(phase.fault.hold_ms >= 10_000 for phase in phases if phase.fault.kind is FaultKind.PAUSE)
    operations = [operation for phase in phases for operation in phase.operations]
    assert {one.kind for one in operations if isinstance(one, Local)} == set(Money)
    assert {one.expected for one in operations if isinstance(one, Payment)} == set(Expected) - {Expected.CARRIED_OUT}
    assert any(isinstance(one, Readings) for one in operations)


@pytest.mark.parametrize("seed", range(24))
def test_only_the_poor_organization_can_lack_money_and_no_region_exceeds_its_limit(seed: int) -> None:
    manifest = generate(seed)
    for region in REGIONS:
        paid = dict.fromkeys(ORGANIZATIONS, 0)
        for one in manifest.operations:
            if not isinstance(one, Local | Payment):
                continue
            where = one.region if isinstance(one, Local) else one.source
            if where == region and one.expected in (Expected.CARRIED_OUT, Expected.COMMITTED):
                minted = isinstance(one, Local) and one.kind is Money.MINT
                paid[one.signer] += 0 if minted else one.amount
        rich = [name for name in ORGANIZATIONS if (name, region) != (manifest.poor, manifest.poor_region)]
        assert max(paid[name] for name in rich) <= min(OWNED, LIMIT), f"seed {seed}"
        if region == manifest.poor_region:
            assert paid[manifest.poor] == OWNED - 5, f"seed {seed}"


# The network.


@pytest.fixture
def connected(tmp_path: Path) -> Iterator[tuple[Cluster, Network]]:
    with simulated() as simulation, Cluster(tmp_path, pace={"delay_ms": 100, "heartbeat_ms": 500}) as cluster:
        asyncio.run(cluster.ready())
        yield cluster, simulation.network


def status(cluster: Cluster, name: str) -> pb.StatusReply:
    async def ask() -> pb.StatusReply:
        async with cluster.client(name) as client:
            return await client.call("GetStatus", pb.StatusRequest())

    return asyncio.run(ask())


def lost_peers(cluster: Cluster) -> list[str]:
    return [peer.name for peer in status(cluster, "alpha").peers if not peer.connected]


def height_of_beta(cluster: Cluster) -> int:
    return chain_file(cluster.ledger("beta")).height


@pytest.mark.heavy
def test_a_cut_ends_connections_and_accepts_no_new_ones(connected: tuple[Cluster, Network]) -> None:
    cluster, network = connected
    network.cut_off = {"beta"}
    network.end_broken_calls()
    time.sleep(0.1)
    height = height_of_beta(cluster)
    for _ in range(3):
        assert (lost_peers(cluster), status(cluster, "beta").chains[0].height) == (["beta"], height)
        time.sleep(1)
    network.cut_off = set()
    asyncio.run(cluster.wait_until(lambda chain: chain.height > height + 2, ["beta"], 20))


@pytest.mark.heavy
@pytest.mark.parametrize("is_paused", [False, True])
def test_messages_wait_in_silence_until_pings_end_the_connections(
    connected: tuple[Cluster, Network], is_paused: bool
) -> None:
    cluster, network = connected

    def set_silence(is_silent: bool) -> None:
        if is_paused:
            cluster.processes["beta"].send_signal(signal.SIGSTOP if is_silent else signal.SIGCONT)
        else:
            network.silent = {"beta"} if is_silent else set()

    for seconds, lost in ((3, []), (25, ["beta"])):
        set_silence(True)
        time.sleep(0.1)
        height = height_of_beta(cluster)
        time.sleep(seconds)
        assert (lost_peers(cluster), height_of_beta(cluster)) == (lost, height)
        set_silence(False)
        asyncio.run(cluster.wait_until(lambda chain, height=height: chain.height > height + 2, ["beta"], 20))


# The command.


@pytest.fixture
def attempted(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return the seeds that were run. Seed 2 fails."""
    seeds: list[int] = []

    def attempt(seed: int, phases: int, intervals: bool, keep: Path | None) -> Result:
        seeds.append(seed)
        return Result(seed, phases, 1.0, [], error="wrong" if seed == 2 else "")

    monkeypatch.setattr(manifests, "_attempt", attempt)
    return seeds


def command(path: Path, *options: str) -> Sequence[str]:
    return ("--resume", str(path), *options)


def test_the_command_resumes_and_remembers_failed_seeds(attempted: list[int], tmp_path: Path) -> None:
    path = tmp_path / "seeds.jsonl"
    assert main(command(path, "--seeds", "2")) == 0
    assert main(command(path, "--seeds", "4")) == 1
    assert attempted == [0, 1, 2, 3]
    assert [json.loads(line)["seed"] for line in path.read_text().splitlines()] == [0, 1, 2, 3]
    assert main(command(path, "--seeds", "4")) == 1
    assert main(command(path, "--seeds", "1", "--start-seed", "3")) == 0
    assert attempted == [0, 1, 2, 3]


def test_a_seed_with_an_incomplete_line_is_run_again(attempted: list[int], tmp_path: Path) -> None:
    path = tmp_path / "seeds.jsonl"
    main(command(path, "--seeds", "2"))
    path.write_text(path.read_text()[:-20])
    assert main(command(path, "--seeds", "2")) == 0
    assert attempted == [0, 1, 1]
    assert main(command(path, "--seeds", "2")) == 0
    assert attempted == [0, 1, 1]
