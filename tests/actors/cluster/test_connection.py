"""If Ray cannot start or join a cluster, the user gets one line with the cause and the remedy."""

import os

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
