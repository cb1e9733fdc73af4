"""The one way in which tests reach programs that a machine with only Python and make lacks.

`.ci/run` runs the quick tests with all other programs hidden, so a test that calls one directly fails there.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

PACKAGES = {
    "age": "age",
    "age-keygen": "age",
    "chromium": "chromium",
    "curl": "curl",
    "firefox-esr": "firefox-esr",
    "git": "git",
    "ip": "iproute2",
    "mosquitto": "mosquitto",
    "mosquitto_passwd": "mosquitto",
    "mosquitto_pub": "mosquitto-clients",
    "mosquitto_sub": "mosquitto-clients",
    "openssl": "openssl",
    "pgrep": "procps",
    "promtool": "prometheus",
    "rsync": "rsync",
    "setpriv": "util-linux",
    "softhsm2-util": "softhsm2",
    "sshd": "openssh-server",
    "strace": "strace",
    "systemd-analyze": "systemd",
    "unshare": "util-linux",
}
"""The Debian package of each program."""
_OTHER_NAMES = {"chromium": ("chromium-browser", "google-chrome"), "firefox-esr": ("firefox",)}
LACKS = "needs the package "
"""The reason of a skip begins with these words."""


def find(name: str) -> str | None:
    """Return the path of a program, or None. Servers lie in `sbin`, which only root has in its path."""
    folders = os.get_exec_path()
    path = os.pathsep.join([*folders, *(str(Path(folder).parent / "sbin") for folder in folders)])
    return next(filter(None, (shutil.which(one, path=path) for one in (name, *_OTHER_NAMES.get(name, ())))), None)


def program(name: str) -> str:
    """Return the path of a program. Skip the test if it is not installed."""
    reason = LACKS + PACKAGES[name]
    return find(name) or pytest.skip(reason)


def needs(*names: str) -> pytest.MarkDecorator:
    """Return a mark that skips a test, before its fixtures start, if one of these programs is not installed."""
    missing = [PACKAGES[name] for name in names if find(name) is None]
    return pytest.mark.skipif(bool(missing), reason=LACKS + " ".join(missing))
