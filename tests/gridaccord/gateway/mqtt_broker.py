"""Runs the MQTT broker Mosquitto for tests."""

from __future__ import annotations

import getpass
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

SEARCH_PATH = f"{os.environ['PATH']}:/usr/sbin"
"""Debian installs the broker in a folder that only root has in its path."""


def mosquitto() -> str:
    """Return the path of the broker. Skip the test if it is not installed; `.ci/run` insists on it."""
    found = shutil.which("mosquitto", path=SEARCH_PATH)
    if found is None or shutil.which("mosquitto_pub") is None:
        pytest.skip("there is no MQTT broker; install the packages mosquitto and mosquitto-clients")
    return found


@contextmanager
def broker(folder: Path, port: int, *, is_open: bool = True, more: str = "") -> Iterator[subprocess.Popen[str]]:
    """Run a broker, and kill it at the end. It accepts clients without a password if it `is_open`."""
    settings = folder / "mosquitto.conf"
    # Started by root, the broker would change to a user who cannot read the test's files.
    lines = f"user {getpass.getuser()}", f"listener {port} 127.0.0.1", f"allow_anonymous {str(is_open).lower()}", more
    settings.write_text("\n".join(lines) + "\n", encoding="utf-8")
    with subprocess.Popen([mosquitto(), "-c", settings], stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("running" in line for line in process.stderr or ()), "the broker did not start"
            yield process
        finally:
            process.kill()


def publish(port: int, topic: str, message: str, *options: str) -> None:
    """Publish a message as a meter would."""
    address = f"mqtt://127.0.0.1:{port}/{topic}"
    subprocess.run(["mosquitto_pub", "-L", address, "-q", "1", "-m", message, *options], check=True)
