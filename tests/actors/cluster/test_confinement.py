"""A local Ray uses only the loopback address. The tests trace it in a network of its own, which nothing can leave."""

import os
import re
import subprocess
import sys
from ipaddress import ip_address

import pytest

from tests.gridaccord.support import ROOT
from tests.support.programs import needs

pytestmark = [pytest.mark.slow, pytest.mark.processes, needs("unshare", "ip", "strace")]

OF_THE_PRODUCT = """
import os
del os.environ["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"]
import ray
from actors.cluster.connection import connect
connect("local", 1)
assert ray.get(ray.remote(lambda: 7).remote()) == 7
ray.shutdown()
"""
OF_THE_TESTS = """
import os
os.environ["RAY_AUTH_MODE"] = "disabled"
import ray
from actors.cluster.connection import connected
from tests.actors.cluster.ray_nodes import ray_nodes
with ray_nodes() as nodes:
    nodes.add()
    with connected(nodes.address):
        assert ray.get(ray.remote(lambda: 7).remote()) == 7
"""
_ADDRESS = re.compile(r'sin6?_port=htons\((\d+)\)[^"]*"(?:::ffff:)?([^"]+)"')
_NAME_SERVICE = "53"


@pytest.mark.parametrize("program", [OF_THE_PRODUCT, OF_THE_TESTS], ids=["product", "tests"])
def test_ray_contacts_only_this_machine_and_listens_only_there(program, tmp_path):
    trace = tmp_path / "trace"
    isolated = ["unshare", "--net", "--map-root-user", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    traced = ["strace", "-f", "--seccomp-bpf", "-s200", "-e", "execve,bind,listen,connect,sendto,sendmsg,sendmmsg"]
    command = [*isolated, *traced, "-o", trace, sys.executable, "-c", program]
    # The tests may run with tokens switched on, but the new home has no token.
    environment = {name: value for name, value in os.environ.items() if name != "RAY_AUTH_MODE"}
    subprocess.run(command, cwd=ROOT, env=environment | {"HOME": str(tmp_path)}, check=True, timeout=400)

    text = trace.read_text(errors="replace")
    assert "raylet/raylet" in text
    assert "dashboard/dashboard.py" not in text
    contacted, listening, bound = set(), set(), {}
    for thread, call, socket, rest in re.findall(r"^(\d+) +(\w+)\((\d+), (.*)", text, re.MULTILINE):
        if call == "bind":
            bound[thread, socket] = _ADDRESS.findall(rest)
        elif call == "listen":
            listening.update(bound.get((thread, socket), ()))
        else:
            contacted.update(_ADDRESS.findall(rest))
    for used in (contacted, listening):
        assert used
        assert not {(host, port) for port, host in used if port == _NAME_SERVICE or not ip_address(host).is_loopback}
