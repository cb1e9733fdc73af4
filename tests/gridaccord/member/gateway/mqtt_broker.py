"""Runs the MQTT broker Mosquitto for tests."""

from __future__ import annotations

import getpass
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.programs import program


@contextmanager
def broker(folder: Path, port: int, *, is_open: bool = True, more: str = "") -> Iterator[subprocess.Popen[str]]:
    """Run a broker, and kill it at the end. It accepts clients without a password if it `is_open`."""
    settings = folder / "mosquitto.conf"
    # Started by root, the broker would change to a user who cannot read the test's files.
    lines = f"user {getpass.getuser()}", f"listener {port} 127.0.0.1", f"allow_anonymous {str(is_open).lower()}", more
    settings.write_text("\n".join(lines) + "\n", encoding="utf-8")
    with subprocess.Popen([program("mosquitto"), "-c", settings], stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("running" in line for line in process.stderr or ()), "the broker did not start"
            yield process
        finally:
            process.kill()


def publish(port: int, topic: str, message: str, *options: str) -> None:
    """Publish a message as a meter would."""
    address = f"mqtt://127.0.0.1:{port}/{topic}"
    subprocess.run([program("mosquitto_pub"), "-L", address, "-q", "1", "-m", message, *options], check=True)
