"""Regression tests for bugs that the simulator found in the core."""

from __future__ import annotations

import pytest

from gridaccord.fault_injection.options import ALL_FAULTS
from gridaccord.fault_injection.simulation import run_seed
from tests.gridaccord.fault_injection import directed


def test_votes_of_the_next_epoch_survive_a_lost_disk() -> None:
    """The other nodes are still in the previous epoch. Their views say nothing about the victim's votes in the next."""
    directed.lost_disk_at_the_end_of_an_epoch()


@pytest.mark.heavy(keep=["122"])
@pytest.mark.parametrize("seed", [122, 555, 675])
def test_a_rejoin_continues_after_a_crash_and_into_the_next_epoch(seed: int) -> None:
    """A node crashed when it knew its floor but was still below it. At the end of the epoch it then had no nonce."""
    outcome = run_seed(seed, ALL_FAULTS)
    assert outcome.failure is None, outcome.line()


@pytest.mark.slow
def test_a_node_that_passes_its_floor_as_leader_still_gives_up_the_view() -> None:
    """Its timeouts fired while it was below its floor. It then led the view, and no timer was left to end the view."""
    outcome = run_seed(9180, ALL_FAULTS)
    assert outcome.failure is None, outcome.line()
