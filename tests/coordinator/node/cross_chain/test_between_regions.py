"""Payments between regions: three regions and their hub, each with four validators, in four processes.

The tests stop coordinators exactly between escrow and receipt, and between decision and application. They stop all of
them, because otherwise another one takes over, which a separate test shows.
"""

from __future__ import annotations

import asyncio
import json
import signal
from collections.abc import Iterator, Sequence

import pytest

from coordinator.escrow.chain.finalized import hub_books, region_books
from coordinator.escrow.chain.missing import Kind
from coordinator.escrow.protocol.records import RegionState
from coordinator.escrow.protocol.types import SettlementId
from tests.coordinator.node.consortium_harness import (
    EPOCH_LENGTH,
    HUB,
    ORGANIZATIONS,
    OWNED,
    REGIONS,
    WINDOWS,
    Consortium,
)
from tests.coordinator.node.cross_chain.halting_node import HALTED
from tests.gridaccord.support import Ran, gridaccord
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

HALTING = ("-m", "tests.coordinator.node.cross_chain.halting_node")
SHORT = 30
AMOUNT = 1_000_003


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Consortium]:
    with simulated(), Consortium(tmp_path_factory.mktemp("regions")) as consortium:
        asyncio.run(consortium.ready())
        yield consortium


def pay(consortium: Consortium, payer: str, source: str, target: str, amount: int, *options: str) -> Ran:
    return gridaccord(
        *("pay", consortium.home(payer), "--from", source, "--to", target),
        *("--asset", "EUR", "--amount", str(amount), "--wait", "--json", *options),
    )


def balances(consortium: Consortium, source: tuple[str, str], target: tuple[str, str], at: str = "alpha") -> list[int]:
    return [consortium.balance(at, region, owner) for region, owner in (source, target)]


def halting(consortium: Consortium, mode: str, kind: str, region: str, names: Sequence[str] = ORGANIZATIONS) -> None:
    """Restart these nodes with a relay that halts."""
    consortium.restart(*names, program=HALTING, options=(mode, kind, region))


def dead(consortium: Consortium) -> list[str]:
    return [name for name, process in consortium.processes.items() if process.poll() is not None]


def test_a_payment_between_regions_commits(running: Consortium) -> None:
    paid = pay(running, "beta", "north", "south:gamma", 250_000)
    assert json.loads(paid.out)["state"] == "commit"
    assert paid.code == 0
    assert "means 250000 millionths of one EUR; write 250000EUR" in paid.err
    asyncio.run(running.rest())
    for name in ORGANIZATIONS:
        assert balances(running, ("north", "beta"), ("south", "gamma"), name) == [OWNED - 250_000, OWNED + 250_000]


def test_a_payment_with_a_key_is_made_once(running: Consortium) -> None:
    before = balances(running, ("north", "beta"), ("south", "gamma"))
    first, again = (pay(running, "beta", "north", "south:gamma", 7, "--key", "invoice") for _ in range(2))
    assert json.loads(first.out)["sid"] == json.loads(again.out)["sid"]
    assert "already used" in pay(running, "beta", "north", "south:gamma", 8, "--key", "invoice").err
    asyncio.run(running.rest())
    assert balances(running, ("north", "beta"), ("south", "gamma")) == [before[0] - 7, before[1] + 7]


def test_a_payment_to_nobody_aborts_and_its_outcome_says_so(running: Consortium) -> None:
    before = running.balance("alpha", "north", "beta")
    aborted = pay(running, "beta", "north", "south:nobody", 7)
    asked = gridaccord("outcome", running.home("beta"), aborted.err.split()[1], "--json")
    for ran in (aborted, asked):
        assert (ran.code, json.loads(ran.out)["state"]) == (1, "abort")
        assert "not paid" in ran.err
    asyncio.run(running.rest())
    assert balances(running, ("north", "beta"), ("south", "nobody")) == [before, 0]


def test_a_payment_without_funds_aborts_and_changes_no_balance(running: Consortium) -> None:
    before = balances(running, ("west", "delta"), ("north", "alpha"))
    refused = pay(running, "delta", "west", "north:alpha", OWNED)
    assert refused.code == 1
    assert "gridaccord signal HOME region" in refused.err
    local = f'{{"to": "beta", "asset": "EUR", "amount": {OWNED - 5}}}'
    assert gridaccord("submit", running.home("delta"), "transfer", local, "--chain", "west").code == 0
    aborted = pay(running, "delta", "west", "north:alpha", 6)
    assert aborted.code == 1
    assert json.loads(aborted.out)["reason"] == "voted_no"
    assert "west voted no" in aborted.err
    assert balances(running, ("west", "delta"), ("north", "alpha")) == [5, before[1]]
    asyncio.run(running.rest())


@pytest.mark.heavy
@pytest.mark.parametrize("kind", ["VERDICT", "DECIDED"])
def test_coordinators_continue_a_payment_after_all_were_killed(running: Consortium, kind: str) -> None:
    """VERDICT is between escrow and receipt, DECIDED between decision and application.

    One coordinator is killed at that point, and then the one that takes over. The test kills the others, because there
    is no quorum any more.
    """
    before = balances(running, ("north", "gamma"), ("south", "beta"))
    halting(running, "crash", kind, "north")

    async def scenario() -> SettlementId:
        await running.ready(("alpha", "beta"))
        sid = await running.open("gamma", "north", "south:beta", AMOUNT)

        async def two_dead() -> bool:
            return len(dead(running)) >= 2

        await running.until(f"two are killed before {kind} of {sid}", two_dead)
        return sid

    sid = asyncio.run(scenario())
    assert all(f"{HALTED} " in running.log(name).splitlines()[-1] for name in dead(running))
    running.kill(*(name for name in ORGANIZATIONS if name not in dead(running)))
    for name in ORGANIZATIONS:
        assert running.region_state(name, "north", sid) is RegionState.YES
        record = hub_books(running.state(name, HUB)).record(sid)
        assert record is not None
        if kind == "VERDICT":
            assert (record.outcome, record.votes[record.participants.index("north")]) == (None, None)
        assert running.balance(name, "north", "gamma") == before[0] - AMOUNT
        assert running.money(name) == running.total
    running.restart(*ORGANIZATIONS)
    assert asyncio.run(running.decided(sid)) == "commit"
    asyncio.run(running.rest())
    assert balances(running, ("north", "gamma"), ("south", "beta")) == [before[0] - AMOUNT, before[1] + AMOUNT]


@pytest.mark.heavy
def test_a_payment_without_a_receipt_before_the_deadline_aborts_and_returns_the_money(running: Consortium) -> None:
    before = balances(running, ("north", "gamma"), ("south", "beta"))
    halting(running, "withhold", "VERDICT", "north")

    async def scenario() -> SettlementId:
        await running.ready()
        sid = await running.open("gamma", "north", "south:beta", AMOUNT, window=SHORT)
        assert await running.decided(sid) == "abort"
        return sid

    sid = asyncio.run(scenario())
    assert any(f"{HALTED} north to hub: verdict {sid}" in running.log(name) for name in ORGANIZATIONS)
    asyncio.run(running.rest())
    running.restart(*ORGANIZATIONS)
    asyncio.run(running.ready())
    assert asyncio.run(running.settlement(sid)).state == "abort"
    asyncio.run(running.rest())
    assert balances(running, ("north", "gamma"), ("south", "beta")) == before


@pytest.mark.heavy
def test_a_decision_is_applied_even_after_the_hub_has_forgotten_it(running: Consortium) -> None:
    """The region gets no message until long after the deadline, so its escrow stays in doubt.

    Neither side learns about the other's epochs in that time, so both have several to catch up with.
    """
    before = balances(running, ("north", "gamma"), ("south", "beta"))
    halting(running, "withhold", "DECIDED,CLOSED", "north")

    async def agreed() -> SettlementId:
        await running.ready()
        sid = await running.open("gamma", "north", "south:beta", AMOUNT, window=SHORT)
        assert await running.decided(sid) == "commit"
        return sid

    sid = asyncio.run(agreed())
    halting(running, "withhold", ",".join(kind.name for kind in Kind), "north")

    async def forgotten() -> None:
        await running.ready()

        async def closed() -> bool:
            return (await running.settlement(sid)).closed

        await running.until(f"the hub has closed {sid}", closed, 3 * SHORT + WINDOWS["window_max"])
        status = await running.status("beta", "north")
        assert status is not None
        assert [one.sid for one in status.in_doubt] == [str(sid)]
        assert 0 < status.in_doubt[0].since_ms <= status.time_ms

    asyncio.run(forgotten())
    assert epochs_behind(running) > 1
    assert f"in doubt     {sid} since height" in gridaccord("status", running.home("delta")).out
    page = running.metrics("delta")
    assert 'gridaccord_escrows_in_doubt{chain="north"} 1.0' in page
    assert 'gridaccord_settlements{chain="south",state="committed"}' in page
    assert running.region_state("delta", "north", sid) is RegionState.YES
    running.restart(*ORGANIZATIONS)
    asyncio.run(running.rest())
    assert balances(running, ("north", "gamma"), ("south", "beta")) == [before[0] - AMOUNT, before[1] + AMOUNT]

    async def caught_up() -> bool:
        return epochs_behind(running) == 0

    asyncio.run(running.until("the region has followed the hub's epochs", caught_up))


def epochs_behind(consortium: Consortium) -> int:
    """Return how many epochs the north is behind the hub."""
    hub, books = consortium.state("alpha", HUB), region_books(consortium.state("alpha", "north"))
    return hub.header.height // EPOCH_LENGTH - books.chains.epoch(hub.header.chain_id)


@pytest.mark.heavy
def test_another_coordinator_takes_over_if_one_halts_or_hangs(running: Consortium) -> None:
    """One coordinator relays nothing until it has had its turn. Later it is paused."""
    before = balances(running, ("south", "alpha"), ("west", "gamma"))
    halting(running, "withhold", "OPENED,DECIDED,VERDICT,APPLIED", "any", ("beta",))
    turns = running.log("beta").count(HALTED)

    async def scenario() -> int:
        await running.ready()
        paid = 0
        while paid < 2 or running.log("beta").count(HALTED) == turns:
            sid = await running.open("alpha", "south", "west:gamma", 7)
            assert await running.decided(sid) == "commit"
            paid += 1
        await running.rest()
        running.send("beta", signal.SIGSTOP)
        for _ in range(2):
            assert await running.decided(await running.open("alpha", "south", "west:gamma", 7)) == "commit"
        running.send("beta", signal.SIGCONT)
        return paid + 2

    paid = asyncio.run(scenario())
    running.restart("beta")
    asyncio.run(running.rest())
    assert balances(running, ("south", "alpha"), ("west", "gamma")) == [before[0] - 7 * paid, before[1] + 7 * paid]


@pytest.mark.heavy
def test_every_ledger_is_valid_after_these_faults_and_light_clients_are_up_to_date(running: Consortium) -> None:
    """This includes a node that lost its disk, once it has caught up."""
    running.kill("delta")
    running.wipe("delta")
    running.start("delta", "--rejoin")
    asyncio.run(running.ready())
    asyncio.run(running.rest())

    async def know_later_epochs() -> bool:
        hub = hub_books(running.state("delta", HUB))
        on_hub = [hub.chains.epoch(running.genesis[region].chain_id) for region in REGIONS]
        center = running.genesis[HUB].chain_id
        in_regions = [region_books(running.state("delta", region)).chains.epoch(center) for region in REGIONS]
        return min(*on_hub, *in_regions) > 0

    asyncio.run(running.until("the hub and the regions have followed each other's epochs", know_later_epochs))
    running.audit_all()
