"""Four nodes validate the hub, and a fifth one follows it. All are simulated.

The fifth node alone validates the regions, so only it can relay between them and the hub.
"""

from __future__ import annotations

import asyncio
import io
import json
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from actors.virtual_time.processes import Process
from coordinator.consensus.core.round import NO_VALUE
from coordinator.consensus.messages import Vote, encode
from coordinator.consensus.signing import VoteKind, vote_bytes
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.registry import CURRENT, committee, participant_of
from coordinator.ledger.storage.keys import load_key
from coordinator.node.network.client import Client
from coordinator.node.node import Node
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.log import Log
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.consortium_harness import HUB, ORGANIZATIONS, OWNED, REGIONS, Consortium
from tests.coordinator.node.cross_chain.test_following_results import executed_heights
from tests.coordinator.node.small_market import small_hours, write_grid
from tests.coordinator.node.test_intervals import CREDIT, Market
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

FOLLOWER = "epsilon"
AMOUNT = 1000


class Nodes:
    """The nodes of a consortium, in this process."""

    def __init__(self, consortium: Consortium) -> None:
        self.consortium = consortium
        self.log = io.StringIO()
        self.running: dict[str, Node] = {}
        self._stopping: dict[str, asyncio.Event] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}

    def start(self, name: str) -> None:
        node, stopping = Node(Home(self.consortium.home(name)), Log(self.log)), asyncio.Event()
        self.running[name], self._stopping[name] = node, stopping
        self._tasks[name] = Process(name, lambda: node.run(stopping=stopping)).main

    async def stop(self, *names: str) -> None:
        for name in names:
            del self.running[name]
            self._stopping[name].set()
        await asyncio.gather(*(self._tasks.pop(name) for name in names))


@asynccontextmanager
async def nodes_of(consortium: Consortium, names: Sequence[str]) -> AsyncIterator[Nodes]:
    nodes = Nodes(consortium)
    for name in names:
        nodes.start(name)
    try:
        await consortium.ready(names)
        yield nodes
    finally:
        await nodes.stop(*nodes.running)


def new_consortium(folder: Path, **options: Any) -> Consortium:
    """Create regions with a single validator, which has no seat on the hub."""
    seats = {HUB: ORGANIZATIONS, **dict.fromkeys(REGIONS, (FOLLOWER,))}
    return Consortium(folder, organizations=(*ORGANIZATIONS, FOLLOWER), seats=seats, **options)


@pytest.fixture(autouse=True)
def simulation() -> Iterator[None]:
    with simulated():
        yield


@pytest.fixture
def consortium(tmp_path: Path) -> Consortium:
    return new_consortium(tmp_path)


async def paid(consortium: Consortium, at: str) -> None:
    sid = await consortium.open(FOLLOWER, "north", "south:beta", AMOUNT, at=at)
    assert await consortium.decided(sid, at) == "commit"
    await consortium.rest([FOLLOWER])


@pytest.mark.heavy
def test_money_moves_between_regions_whose_only_validator_follows_the_hub(consortium: Consortium) -> None:
    async def scenario() -> None:
        async with nodes_of(consortium, consortium.organizations) as nodes:
            await paid(consortium, "alpha")
            with pytest.raises(CallFailed, match="this node only follows chain center"):
                await consortium.open(FOLLOWER, "north", "south:beta", AMOUNT, at=FOLLOWER)
            status = await consortium.status(FOLLOWER, HUB)
            assert status is not None
            assert (status.followed, status.may_vote, status.healthy, len(status.sources)) == (True, False, True, 2)
            await nodes.stop(status.sources[0])
            await paid(consortium, next(name for name in ORGANIZATIONS if name != status.sources[0]))
            await nodes.stop(FOLLOWER)
            nodes.start(FOLLOWER)
            await consortium.ready([FOLLOWER])
            await paid(consortium, status.sources[1])
        logged = [json.loads(line) for line in nodes.log.getvalue().splitlines()]
        assert not [entry for entry in logged if entry["level"] == "error"]

    asyncio.run(scenario())
    assert consortium.balance(FOLLOWER, "north", FOLLOWER) == OWNED - 3 * AMOUNT
    assert consortium.balance(FOLLOWER, "south", "beta") == OWNED + 3 * AMOUNT
    consortium.audit_all()


@pytest.mark.heavy
def test_an_interval_is_settled_in_regions_that_only_follow_the_hub(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    intervals = {**write_grid(tmp_path), "stepper": "alpha", "collateral": 10**10, "step_s": 60}
    names, hours = small_hours(tmp_path, 1, 1)
    consortium = new_consortium(tmp_path, limit=10**12, credit=CREDIT, intervals=intervals)
    market = Market(consortium, hours, names, at=FOLLOWER)

    async def scenario() -> None:
        async with nodes_of(consortium, consortium.organizations) as nodes:
            (hub,) = nodes.running[FOLLOWER]._followed.values()
            for _ in range(3):
                await hub.new_block.wait()
            executed = executed_heights(hub, monkeypatch)
            interval = await market.open_hour()
            await market.ended(interval)
            await market.scheduled(interval)
            await consortium.rest([FOLLOWER])
            # A source that the follower has just switched to lacks the results of the blocks before.
            assert len(executed) < hub.durable_state.header.height / 4

    asyncio.run(scenario())
    optimum = market.hours[0][2]
    assert any(abs(reached - optimum) <= 1e-6 * optimum for reached in market.agreements())
    market.check_balances([market.hours[0][0]])


@pytest.mark.heavy
def test_a_node_without_a_seat_on_the_hub_cannot_vote(consortium: Consortium) -> None:
    """The node is a participant of the hub and connected to its validators, but they treat its votes as faults."""
    genesis, signer = consortium.genesis[HUB], load_key(Home(consortium.home(FOLLOWER)).validator_key)

    async def scenario() -> None:
        async with nodes_of(consortium, consortium.organizations) as nodes:
            alpha = load_key(Home(consortium.home("alpha")).validator_key).public_key
            before = await consortium.status("alpha", HUB)
            assert before is not None
            for view in range(before.view, before.view + 200):
                signature = signer.sign(vote_bytes(VoteKind.NULLIFY, genesis.chain_id, 0, view, *NO_VALUE))
                vote = Vote(VoteKind.NULLIFY, before.epoch, view, *NO_VALUE, signature)
                nodes.running[FOLLOWER]._transport.post(genesis.chain_id, alpha, encode(vote))

            async def refused() -> bool:
                return '"reason": "it voted, but is not a validator of this epoch"' in nodes.log.getvalue()

            await consortium.until("they are refused", refused)
            state = consortium.state("alpha", HUB)
            names = committee(state.view, CURRENT).names
            assert f"{FOLLOWER}-validator" not in names
            assert participant_of(state.view, f"{FOLLOWER}-validator") is not None

            async def goes_on() -> bool:
                found = await consortium.status("alpha", HUB)
                return found is not None and found.height > before.height + 5

            await consortium.until("the hub goes on", goes_on)

    asyncio.run(scenario())


def test_a_node_signs_only_proofs_and_only_for_its_own_key(tmp_path: Path) -> None:
    consortium = Consortium(
        tmp_path, organizations=("alpha", FOLLOWER), seats=dict.fromkeys((HUB, *REGIONS), ("alpha",))
    )

    async def submit(caller: str, holder: str, chain: str, kind: str) -> str:
        request = pb.NodeRequest(chain_id=consortium.genesis[chain].chain_id, kind=kind, content=b"no proof")
        address, credentials = Home(consortium.home("alpha")).settings.listen, Home(consortium.home(caller)).credentials
        async with Client(address, credentials(holder)) as client:
            return Receipt.decode((await client.call("SubmitForNode", request)).receipt).code

    async def scenario() -> None:
        async with nodes_of(consortium, ["alpha"]):
            assert await submit("alpha", "node", HUB, "escrow_receipt") == "malformed"
            for refused in (
                (FOLLOWER, "node", HUB, "escrow_receipt"),
                ("alpha", "gateway", HUB, "escrow_receipt"),
                ("alpha", "node", HUB, "signal"),
                ("alpha", "node", "north", "escrow_event"),
            ):
                with pytest.raises(CallFailed, match="permission_denied"):
                    await submit(*refused)

    asyncio.run(scenario())
