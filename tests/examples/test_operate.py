"""Each remedy of the operator's guide brings real nodes back, and leaves their ledgers valid."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.examples.practice import OF_FOUNDING
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.slow

WALK = ["guides/operate"]
ANNOUNCED = OF_FOUNDING | {r"\.log: |ALERT": "The nodes raise alerts while"}


@pytest.mark.processes
@pytest.mark.parametrize("ledger", ["delta/chains/hub", "second/beta/chains/valley"])
def test_the_recovered_node_and_the_promoted_mirror_pass_an_audit(walked: Path, ledger: str) -> None:
    assert "result           valid" in gridaccord("audit", walked / ledger).out
