"""A region and a validator join the practice market on real nodes, and a member replaces its keys and leaves."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.examples.practice import OF_FOUNDING

pytestmark = pytest.mark.slow

WALK = ["guides/members"]
ANNOUNCED = OF_FOUNDING | {r"\.log: |ALERT": "The nodes raise alerts while"}


@pytest.mark.processes
def test_the_hub_gains_a_validator_and_loses_one(walked: Path) -> None:
    counts = re.findall(r"after the next epoch, (\d) organizations vote", (walked / "output").read_text("utf-8"))
    assert (counts[0], counts[-1]) == ("5", "4")
