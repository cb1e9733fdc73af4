from __future__ import annotations

import math
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.coordinator.ledger.support import VALIDATORS
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.browser import Browser, opened_browser
from tests.gridaccord.web.street import corrected, invoiced_street
from tests.gridaccord.web.support import Village, chain_in, replace_validators

SECOND, THIRD = ("v3", "alice", "bob", "carol"), ("carol", "bob", "alice", "v2")


@pytest.fixture(autouse=True)
def pages_without_time_limit(monkeypatch):
    """Let only its size end a page. Otherwise a pause of the machine would change the answer."""
    monkeypatch.setattr("coordinator.node.parties.excerpts._PAGE_S", math.inf)
    monkeypatch.setattr("gridaccord.web.holders._PAGE_S", math.inf)


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with opened_browser(tmp_path_factory.mktemp("profile")) as opened:
        yield opened


@pytest.fixture(scope="module")
def village(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Village]:
    made = Village(tmp_path_factory.mktemp("village"))
    with made.store:
        yield made


@pytest.fixture(scope="session")
def histories(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a folder with proofs and checkpoints of a chain whose validators change three times.

    The proof `N.json` and the checkpoint `N.txt` are from the time of the Nth set of validators. The fourth set is the
    first one again. In the history `forged`, the first validators never left. In `late`, the second ones never did.
    """
    folder = tmp_path_factory.mktemp("histories")
    true, forged, late = (chain_in(folder / name) for name in ("true", "forged", "late"))
    for chain in (true, late):
        chain.add(chain.pay("alice", "bob", 5))
    for number, (old, new) in enumerate(((VALIDATORS, SECOND), (SECOND, THIRD), (THIRD, VALIDATORS), ((), ())), 1):
        assert gridaccord("prove", folder / "true", "account", "bob", "EUR", "-o", folder / f"{number}.json").code == 0
        assert gridaccord("checkpoint", folder / "true", "-o", folder / f"{number}.txt").code == 0
        if new:
            replace_validators(true, new, old)
    replace_validators(late, SECOND)
    for name, chain in (("forged", forged), ("late", late)):
        while chain.state.header.height <= true.state.header.height:
            chain.add(chain.pay("alice", "bob", 10**6))
        assert gridaccord("prove", folder / name, "account", "bob", "EUR", "-o", folder / f"{name}.json").code == 0
    return folder


@pytest.fixture(scope="session")
def invoiced(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a folder with invoices and a credit note. Tests must not change it."""
    return corrected(invoiced_street(tmp_path_factory.mktemp("invoiced")))


@pytest.fixture
def street(invoiced: Path, tmp_path: Path) -> Path:
    return shutil.copytree(invoiced, tmp_path / "street")
