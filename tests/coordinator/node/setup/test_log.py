"""The log of a node: one JSON object per line, whatever fails."""

from __future__ import annotations

import errno
import io
import json
import subprocess
import sys

from coordinator.node.setup.log import Log

FAILURES = """
import logging, threading, warnings
from coordinator.node.setup.log import Log, log_all

def fail(): raise KeyError("in a thread")

log_all(Log(node="alpha"))
warnings.warn("old function")
logging.getLogger("asyncio").error("a task failed", exc_info=ValueError("in a task"))
thread = threading.Thread(target=fail); thread.start(); thread.join()
raise RuntimeError("at the end")
"""


def test_warnings_and_exceptions_are_json_lines() -> None:
    ran = subprocess.run([sys.executable, "-c", FAILURES], capture_output=True, text=True, check=False)
    records = [json.loads(line) for line in ran.stderr.splitlines()]
    assert ran.returncode == 1
    assert all(record["node"] == "alpha" for record in records)
    assert "old function" in records[0]["event"]
    reasons = ["ValueError: in a task", "KeyError: 'in a thread'", "RuntimeError: at the end"]
    assert [record["reason"] for record in records[1:]] == reasons
    assert all(reason in record["traceback"] for reason, record in zip(reasons, records[1:], strict=True))


def test_a_program_continues_without_a_log_if_the_disk_is_full() -> None:
    class FullDisk(io.StringIO):
        def flush(self) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

    Log(FullDisk()).info("started")


def test_a_library_can_log_to_a_closed_stream() -> None:
    program = """
import io, logging
from coordinator.node.setup.log import Log, log_all

with io.StringIO() as stream:
    log_all(Log(stream))
logging.getLogger("asyncio").error("a task failed")
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, check=False).returncode == 0
