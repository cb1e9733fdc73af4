"""If Ray cannot start or join a cluster, the user gets one line with the cause and the remedy."""

import os
import subprocess
import sys

import pytest
import ray

from actors.cluster.connection import connect
from coordinator.node.setup.errors import ServiceError


@pytest.mark.parametrize(
    ("address", "failure", "line"),
    [
        ("local", Exception("The current node timed out."), r"Ray did not start \(.* timed out.\); .*--in-process`"),
        ("auto", RuntimeError("Version mismatch:\n  Ray: 2.52"), r"cannot join .*mismatch: Ray: 2.52\); use .*"),
        ("auto", ConnectionError("Could not find any running Ray"), "Could not find any running Ray"),
    ],
)
def test_a_failed_start_gives_one_line(monkeypatch, address, failure, line):
    def init(**_):
        raise failure

    monkeypatch.setattr(os, "environ", {})
    monkeypatch.setattr(ray, "init", init)
    with pytest.raises(ConnectionError if isinstance(failure, ConnectionError) else ServiceError, match=f"^{line}$"):
        connect(address)


AFTER_A_LOCAL_CLUSTER = """
import os
from unittest.mock import patch
from ray._raylet import AuthenticationTokenLoader
from actors.cluster.connection import connect
with patch("ray.init", lambda **_: print(AuthenticationTokenLoader.instance().has_token())), patch("ray.nodes", list):
    connect("local")
    os.environ["RAY_AUTH_MODE"] = "disabled"
    connect("auto")
"""


@pytest.mark.heavy
def test_the_token_of_a_local_cluster_is_forgotten_before_joining_another(tmp_path):
    """A process that kept it would refuse the results of workers that have none."""
    environment = {name: value for name, value in os.environ.items() if name not in ("RAY_AUTH_MODE", "RAY_ADDRESS")}
    environment |= {"HOME": str(tmp_path), "RAY_AUTH_TOKEN": "0123456789abcdef"}
    printed = subprocess.check_output([sys.executable, "-c", AFTER_A_LOCAL_CLUSTER], env=environment, text=True)
    assert printed.split() == ["True", "False"]


WITHOUT_ANY_TOKEN = """
from concurrent.futures import ThreadPoolExecutor
import grpc
from actors.cluster.connection import connect
calls = {"GetClusterId": grpc.unary_unary_rpc_method_handler(lambda *_: b"")}
head = grpc.server(ThreadPoolExecutor(), [grpc.method_handlers_generic_handler("ray.rpc.NodeInfoGcsService", calls)])
port = head.add_insecure_port("127.0.0.1:0")
head.start()
connect(f"127.0.0.1:{port}")
"""


@pytest.mark.slow
def test_a_machine_without_a_token_learns_how_to_join_a_cluster_without_one(tmp_path):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("RAY_")}
    command = [sys.executable, "-c", WITHOUT_ANY_TOKEN]
    done = subprocess.run(
        command, env=environment | {"HOME": str(tmp_path)}, capture_output=True, text=True, check=False
    )
    assert "ServiceError: the Ray cluster at 127.0.0.1" in done.stderr
    assert "or set RAY_AUTH_MODE=disabled here" in done.stderr


BESIDE_AN_OPEN_CHANNEL = """
import asyncio
from unittest.mock import patch
from actors.cluster.connection import connect
import grpc
from ray._private.services import start_ray_process

def start_processes(**_):
    # A long search for the program gives gRPC's thread time to run in the child.
    path = {"PATH": "/nowhere:" * 10_000 + "/usr/bin:/bin"}
    print({start_ray_process(["true"], "gcs_server", False, env_updates=path).process.wait() for _ in range(60)})

async def open_channel():
    server = grpc.aio.server()
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    channel = grpc.aio.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)])
    await channel.channel_ready()
    await server.stop(0)
    return channel

channel = asyncio.run(open_channel())
with patch("ray.init", start_processes):
    connect("local")
"""


@pytest.mark.heavy
def test_the_processes_of_ray_start_in_a_program_that_uses_grpc(tmp_path):
    environment = os.environ | {"HOME": str(tmp_path)}
    command = [sys.executable, "-c", BESIDE_AN_OPEN_CHANNEL]
    assert subprocess.check_output(command, env=environment, text=True, timeout=300) == "{0}\n"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this policy")
def test_only_the_processes_of_a_local_cluster_are_batch_jobs(monkeypatch):
    policies = [os.SCHED_OTHER]
    at_start = []
    monkeypatch.setattr(os, "environ", {})
    monkeypatch.setattr(os, "sched_getscheduler", lambda _: policies[-1])
    monkeypatch.setattr(os, "sched_setscheduler", lambda _, policy, priority: policies.append(policy))
    monkeypatch.setattr(ray, "init", lambda **_: at_start.append(policies[-1]))
    connect("local")
    assert (at_start, policies[-1]) == ([os.SCHED_BATCH], os.SCHED_OTHER)
    policies.append(os.SCHED_IDLE)
    connect("local")
    assert at_start[-1] == policies[-1] == os.SCHED_IDLE, "the user's own choice stays"


@pytest.mark.parametrize(
    "name", ["ray._raylet.Config", "ray._private.services.ConsolePopen", "ray._private.node.Node.start_api_server"]
)
def test_a_ray_that_lacks_a_private_name_does_not_start(monkeypatch, name):
    monkeypatch.setattr(os, "environ", {})
    monkeypatch.setattr(ray, "init", lambda **_: pytest.fail("Ray was started"))
    monkeypatch.delattr(name)
    with pytest.raises(ServiceError, match=f"lacks {name}.*; install the version"):
        connect("local")
