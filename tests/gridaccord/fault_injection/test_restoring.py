"""Regions that go on from their backups neither create nor destroy money, and need each guard of rule P5 for that."""

import pytest

from coordinator.escrow.protocol import guards
from coordinator.escrow.protocol.errors import InvariantViolated, RegionHalted
from coordinator.escrow.protocol.records import RegionTransition
from tests.gridaccord.fault_injection import restoring
from tests.gridaccord.fault_injection.restoring import Restorations

pytestmark = pytest.mark.slow


def run_seeds(count):
    for seed in range(count):
        Restorations(seed).run()


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(20))
def test_restored_regions_apply_each_settlement_once(seed):
    run = Restorations(seed)
    run.run()
    assert run.replays


@pytest.mark.parametrize(
    ("owner", "name", "mutant"),
    [
        (restoring, "replay", lambda *_: RegionTransition()),
        (guards, "pruned_nothing", lambda *_: True),
        (guards, "is_lost", lambda _: True),
        (guards, "awaits_vote", lambda *_: True),
    ],
)
def test_without_a_part_of_the_rule_money_goes_wrong(monkeypatch, owner, name, mutant):
    monkeypatch.setattr(owner, name, mutant)
    with pytest.raises((InvariantViolated, RegionHalted)):
        run_seeds(10)
