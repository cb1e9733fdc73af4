"""The checks of validators for stores with series, solar panels and early spills."""

from dataclasses import replace

import pytest

from coordinator.market.offers import MarketRules
from coordinator.scheduling.check import check_assets, check_plan
from coordinator.scheduling.model import Assets, CommitmentError, Plan, Store, Unused
from coordinator.scheduling.storage import energies_wh

PLAIN = Store("roof", 0, 10_000, 4000, 0, (2000, 2000), (2000, 2000), (1000, 0), has_fine_energy=True)
SUNNY = PLAIN.with_intervals([PLAIN.at(0)._replace(solar_w=3000), PLAIN.at(1)._replace(max_wh=5000)])


def test_a_store_keeps_its_bytes_unless_it_needs_a_series():
    assert PLAIN.with_intervals(PLAIN.intervals).encode() == PLAIN.encode()
    assert Store.decode(SUNNY.encode()) == SUNNY


def test_levels_follow_from_the_meter_and_the_unused_power():
    unused = Unused(spilled_w=(400, 0), curtailed_w=(500, 0))
    check_plan(Assets(2, 3600, (), (SUNNY,)), Plan((), ((1000, 0),), (unused,)))
    assert energies_wh(SUNNY, (1000, 0), 3600, unused) == [4000 + 1000 - 400 + 1500, 5000]


@pytest.mark.parametrize(
    ("store", "power_w", "unused", "problem"),
    [
        (SUNNY, (3000, 0), Unused(spilled_w=(-1, 0)), "does not have"),
        (SUNNY, (3000, 0), Unused(spilled_w=(1001, 0)), "does not have"),
        (SUNNY, (3000, 0), Unused(curtailed_w=(0, -1)), "does not have"),
        (SUNNY, (3000, 0), Unused(curtailed_w=(0,)), "must have 2 intervals"),
        (SUNNY, (0, 0), Unused(), "-3000 W is outside"),
        (replace(SUNNY, is_sealed=True), (1000, 0), Unused(), "7000 Wh is outside 0 to 5000"),
        (PLAIN, (0, 0), Unused(spilled_w=(1, 0)), "only the inflow that does not fit"),
    ],
)
def test_an_impossible_plan_is_refused(store, power_w, unused, problem):
    with pytest.raises(CommitmentError, match=problem):
        check_plan(Assets(2, 3600, (), (store,)), Plan((), (power_w,), (unused,)))


@pytest.mark.parametrize(
    "store",
    [
        replace(PLAIN, series=((1,),)),
        replace(PLAIN, kinks=((100, -1),)),
        replace(PLAIN, burns_fuel=True),
        PLAIN.with_intervals([PLAIN.at(0)._replace(discharge_ppm=0)]),
        PLAIN.with_intervals([PLAIN.at(0)._replace(charge_ppm=1_000_001)]),
        PLAIN.with_intervals([PLAIN.at(0)._replace(holding_price=2**62)]),
    ],
)
def test_a_malformed_store_is_refused(store):
    with pytest.raises(CommitmentError, match="store roof is not valid"):
        check_assets(Assets(2, 3600, (), (store,)), MarketRules())
