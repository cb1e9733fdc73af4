"""Tokens of SoftHSM in a test's folder."""

import subprocess
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

import pkcs11
import pytest

from coordinator.ledger.storage import tokens
from tests.support.programs import program

PIN = "open sesame"


class SoftHsm:
    def __init__(self, folder: Path) -> None:
        self._tool = program("softhsm2-util")
        self.module = str(next(Path(self._tool).resolve().parents[1].glob("lib*/softhsm/libsofthsm2.so")))
        self.settings = folder / "softhsm2.conf"
        self.pin_file = folder / "the pin"
        self._store = folder / "tokens"
        self._places = {}
        self._store.mkdir()
        self.settings.write_text(f"directories.tokendir = {self._store}\n")
        self.pin_file.touch(0o600)
        self.pin_file.write_text(PIN + "\n")

    def token(self, label: str) -> str:
        """Create a token, and return its URI."""
        options = ["--init-token", "--free", "--label", label, "--pin", PIN, "--so-pin", "officer"]
        subprocess.run([self._tool, *options], check=True, capture_output=True)
        (self._places[label],) = {*self._store.iterdir()} - {*self._places.values()}
        return f"pkcs11:token={label}?module-path={self.module}&pin-source=file:{quote(str(self.pin_file))}"

    @contextmanager
    def unplugged(self, label: str):
        away = self._places[label].rename(self._store.with_name("unplugged"))
        yield
        away.rename(self._places[label])


@pytest.fixture
def hsm(tmp_path_factory, monkeypatch):
    module = SoftHsm(tmp_path_factory.mktemp("hsm"))
    monkeypatch.setenv("SOFTHSM2_CONF", str(module.settings))
    monkeypatch.setattr(tokens, "_sessions", {})
    yield module
    pkcs11.lib(module.module).finalize()
