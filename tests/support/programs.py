"""The one way in which tests reach programs that a machine with only Python and make lacks."""

from __future__ import annotations

import os
import shutil

import pytest

PACKAGES = {
    "chromium": "chromium",
    "curl": "curl",
    "git": "git",
    "ip": "iproute2",
    "mosquitto": "mosquitto",
    "mosquitto_passwd": "mosquitto",
    "mosquitto_pub": "mosquitto-clients",
    "mosquitto_sub": "mosquitto-clients",
    "pgrep": "procps",
    "promtool": "prometheus",
    "rsync": "rsync",
    "sshd": "openssh-server",
    "strace": "strace",
    "systemd-analyze": "systemd",
    "unshare": "util-linux",
}
"""The Debian package of each program."""


def program(name: str) -> str:
    """Return the path of a program. Skip the test if it is not installed."""
    package = PACKAGES[name]
    return shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin") or pytest.skip(f"needs the package {package}")
