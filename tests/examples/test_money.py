"""The payments of the guide to money arrive once on real nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.examples.practice import OF_FOUNDING

pytestmark = pytest.mark.slow

WALK = ["guides/money"]
ANNOUNCED = OF_FOUNDING | {"^output: .*(needs_approval|refused at height)": "The chain refuses a large payment"}


@pytest.mark.processes
def test_beta_has_both_transfers_of_alpha(walked: Path) -> None:
    """Alpha has sent the first transfer twice, and the second before and after its approval."""
    assert f"coast owes coast:beta {25 + 400_000:.2f} EUR" in (walked / "output").read_text(encoding="utf-8")
