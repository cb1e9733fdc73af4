"""A simulated computer reaches all that a node does, and nothing else in its process."""

import asyncio
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import SystemRandom

from actors.virtual_time.clock import Clock
from actors.virtual_time.computer import SimulatedComputer
from coordinator.consensus.signing import Ed25519Scheme, Ed25519Signer
from coordinator.runtime import runtime

ROOT = Path(__file__).parents[2]
SIMULATED_CODE = ("coordinator/node", "coordinator/ledger", "actors/regions", "actors/validators")
OF_THE_REAL_COMPUTER = re.compile(
    r"\btime\.(time|monotonic)(_ns)?\b|datetime\.now|^(import (random|secrets)|from (random|secrets|time) )"
    r"|urandom|ThreadPoolExecutor|grpc\.aio\.(server|secure_channel)",
    re.MULTILINE,
)


def test_nodes_take_time_randomness_threads_and_sockets_only_from_their_runtime():
    files = (file for folder in SIMULATED_CODE for file in (ROOT / folder).rglob("*.py"))
    direct = [file.name for file in files if OF_THE_REAL_COMPUTER.search(file.read_text(encoding="utf-8"))]
    assert direct == ["sockets.py"]


def test_only_waiting_takes_time_and_even_the_shortest_wait_takes_some():
    async def times_ns():
        for wait in (asyncio.to_thread(time.sleep, 0.01), asyncio.sleep(200_000), asyncio.sleep(1e-15)):
            await wait
            found.append(runtime().time_ns())

    found = []
    computer = SimulatedComputer(Clock(5), seed=0)
    with computer.in_use(), asyncio.Runner(loop_factory=computer.new_event_loop) as runner:
        runner.run(times_ns())
    assert found == [5 * 10**9, 200_005 * 10**9, 200_005 * 10**9 + 1000]


def test_other_threads_and_later_code_keep_the_real_computer():
    own = Ed25519Scheme()
    with SimulatedComputer(Clock(5), seed=0).in_use(), ThreadPoolExecutor(1) as thread:
        assert runtime().time_s() == 5 < time.time()
        beside = thread.submit(runtime).result()
    assert beside is runtime()
    assert isinstance(beside.random, SystemRandom)
    assert beside.shared_scheme(own) is own
    assert beside.syncs_files


def test_the_seed_and_the_start_decide_the_random_numbers():
    starts = [(5, 0), (5, 0), (5, 1), (6, 0)]
    draws = [SimulatedComputer(Clock(start_s), seed).random.randbytes(32) for start_s, seed in starts]
    assert draws[0] == draws[1]
    assert len(set(draws)) == 3


def test_a_shared_check_counts_for_no_other_key_or_message():
    scheme = SimulatedComputer(Clock(5), seed=0).shared_scheme(Ed25519Scheme())
    signer = Ed25519Signer(bytes(32))
    signature = signer.sign(b"vote")
    assert scheme.verify(signer.public_key, b"vote", signature)
    assert not scheme.verify(signer.public_key, b"other vote", signature)
    assert not scheme.verify(Ed25519Signer(b"1" * 32).public_key, b"vote", signature)
