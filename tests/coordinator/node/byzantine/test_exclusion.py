"""One of five validators signs two votes in a view. It is convicted and loses its seat; the other four continue."""

from __future__ import annotations

import asyncio
import signal
from contextlib import closing
from pathlib import Path

import pytest

from benchmarks.cluster import Cluster
from coordinator.consensus.certificate import decode_certificate
from coordinator.consensus.epochs import boundary_height, epoch_of
from coordinator.consensus.header import decode_header
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.machine.misconduct import offences
from coordinator.ledger.machine.registry import CURRENT, PREVIOUS, committee
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.database import open_database
from coordinator.node.setup.modules import MODULES
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.consortium_harness import durable_state
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

FIVE = ("alpha", "beta", "gamma", "delta", "epsilon")
CULPRIT, HONEST = "epsilon", FIVE[:-1]
PACE = {"delay_ms": 100, "heartbeat_ms": 100}
EPOCH_LENGTH = 20
WITHIN_S = 300.0
BYZANTINE = ("-m", "tests.coordinator.node.byzantine.validators")
USURPED = "it voted, but is not a validator of this epoch"


@simulated()
def test_a_convicted_validator_loses_its_seat_and_the_other_four_continue(tmp_path: Path) -> None:
    with Cluster(tmp_path, organizations=FIVE, pace=PACE, epoch_length=EPOCH_LENGTH) as running:
        asyncio.run(running.ready())
        running.kill(CULPRIT, signal.SIGTERM)
        running.start(CULPRIT, "equivocate", program=BYZANTINE)
        convicted_in = asyncio.run(convicted(running))
        asyncio.run(finalize(running, HONEST, boundary_height(convicted_in + 2, EPOCH_LENGTH)))
        asyncio.run(tried_to_vote(running))
        finalize_with_three_of_four(running)
        for name in FIVE:
            running.kill(name, signal.SIGTERM)
        for name in HONEST:
            check_ledger(running, name, convicted_in)
        for name in FIVE:
            assert f"convicted the validator of {CULPRIT}" in running.log(name), name


async def convicted(running: Cluster) -> int:
    """Wait until all honest nodes have evidence, which they submit themselves. Return the epoch of its block."""

    async def epoch_at(name: str) -> int:
        while not (found := offences(durable_state(running.ledger(name)).view, f"{CULPRIT}-validator")):
            await asyncio.sleep(0.1)
        return epoch_of(min(one.height for one in found), EPOCH_LENGTH)

    async with asyncio.timeout(WITHIN_S):
        epochs = {await epoch_at(name) for name in HONEST}
    assert len(epochs) == 1
    return epochs.pop()


async def finalize(running: Cluster, names: tuple[str, ...], height: int) -> None:
    """Wait until these nodes have finalized this height."""
    await running.wait_until(lambda chain: chain.height >= height, names, WITHIN_S)


async def tried_to_vote(running: Cluster) -> None:
    """Wait until an honest node has refused a vote of the convicted validator."""
    async with asyncio.timeout(WITHIN_S):
        while not any(USURPED in running.log(name) for name in HONEST):
            await asyncio.sleep(0.1)


def finalize_with_three_of_four(running: Cluster) -> None:
    """Check that three nodes can finalize payments. With five validators they would be too few."""
    running.kill("delta", signal.SIGKILL)
    running.kill(CULPRIT, signal.SIGKILL)
    reply = asyncio.run(pay(running, 0))
    running.start("delta")
    running.start(CULPRIT, "equivocate", program=BYZANTINE)
    asyncio.run(finalize(running, HONEST, reply.height + EPOCH_LENGTH))
    assert asyncio.run(pay(running, 1)).height > reply.height


async def pay(running: Cluster, sequence: int) -> pb.SubmitReply:
    """Submit a payment of beta."""
    async with running.client("beta") as client:
        reply: pb.SubmitReply = await client.call(
            "Submit", running.request(running.transfer("beta", sequence, "gamma")), WITHIN_S
        )
    assert reply.code == ""
    return reply


def check_ledger(running: Cluster, name: str, convicted_in: int) -> None:
    """Check a ledger. From the second epoch after the conviction on, certificates must be from four validators."""
    report = audit(running.ledger(name), MODULES, Ed25519Scheme(), chain_id=running.chain_id)
    assert report.finding is None, f"{name}: {report.finding}"
    view = durable_state(running.ledger(name)).view
    for slot in (PREVIOUS, CURRENT):
        assert sorted(committee(view, slot).names) == sorted(f"{one}-validator" for one in HONEST)
    assert not any(offences(view, f"{one}-validator") for one in HONEST)
    sizes = certificate_sizes(running.ledger(name))
    assert {size for epoch, size in sizes if epoch >= convicted_in + 2} == {4}
    assert {size for epoch, size in sizes if epoch < convicted_in + 2} == {5}


def certificate_sizes(ledger: Path) -> list[tuple[int, int]]:
    """Return the epoch and the number of validators of every finality certificate."""
    with closing(open_database(ledger, read_only=True)) as connection:
        rows = connection.execute(
            "SELECT header, certificate FROM blocks JOIN certificates USING (height) WHERE height > 0"
        ).fetchall()
    return [(decode_header(header).epoch, decode_certificate(data).size) for header, data in rows]
