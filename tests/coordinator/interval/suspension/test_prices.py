"""Tests of schedules and prices while not all regions are coupled."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.escrow.chain.handlers import RegionChange
from coordinator.interval.statements.changes import CouplingChange
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MICRO, Step
from tests.coordinator.interval.suspension.valley import LINE_KW, Valley, hour, sells, signal, takes
from tests.support.run_records import table_rows

pytestmark = pytest.mark.slow
UPLAND = ["upland"]


@pytest.mark.heavy
def test_the_price_is_the_median_without_scarcity_and_lasts_through_restarts(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    for number, price in enumerate((40, 900, 30)):
        valley.trade(number, hydro=sells(3000, price))
    valley.trade(3, hydro=sells(100, 50))
    assert valley.schedule(3, "square") == (-100, 10_000), "coupled and short"
    valley.trade(4, off=UPLAND)
    valley.net.restart(valley.names.index("town"))
    valley.trade(5, off=UPLAND)
    valley.trade(6)
    assert [valley.schedule(number, "square") for number in (4, 5, 6)] == [(-400, 40), (-400, 40), (-400, 50)]
    assert [valley.schedule(number, "hydro") for number in (4, 5, 6)] == [(0, 40), (0, 40), (400, 50)]
    assert valley.failures() == []


@pytest.mark.heavy
def test_a_first_price_serves_until_a_quorum_fixes_one(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0, cut_off=UPLAND)
    for number, price in ((1, 80), (2, 0)):
        change = CouplingChange(suspension_price=price * MICRO)
        assert not any(signal(valley.net.hub, "coupling_rules", change.encode()))
        valley.trade(number, cut_off=UPLAND)
    for resource in ("square", "hydro"):
        assert [valley.schedule(number, resource)[1] for number in range(3)] == [100, 80, 100]
    assert valley.failures() == []


def test_an_interval_that_ends_at_its_gate_is_no_fault_of_the_hubs_validators(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0)
    for name in valley.names:
        assert not any(signal(valley.net.hub, "region", RegionChange(name, limits=(("EUR", 25 * MICRO),)).encode()))
    valley.trade(1)
    assert valley.books("town").is_suspended(hour(1))
    assert {duty.fault for duty in valley.net.hub_duties.values()} == {""}


@pytest.mark.heavy
def test_nobody_loses_by_following_a_schedule(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, off=UPLAND, engine=sells(100, 210))
    assert valley.schedule(1, "engine") == (100, 210)
    assert valley.schedule(1, "square") == (-400, 90), "100 kWh at 210 and 300 kWh at 50"
    valley.trade(2, off=UPLAND, square=Curve(-400_000, (Step(400_000, 3000 * MICRO),)))
    assert valley.schedule(2, "square") == (-400, 50), "demand with a high bid is served"
    valley.trade(3, off=UPLAND, engine=Curve(900_000, ()))
    assert valley.schedule(3, "engine") == (900, 50), "a fixed injection is exported"
    valley.trade(4, off=UPLAND, engine=sells(900, 10), square=Curve(-400_000, (Step(400_000, 30 * MICRO),)))
    assert (valley.schedule(4, "engine"), valley.schedule(4, "square")) == ((400, 50), (-400, 30))
    valley.trade(5)
    assert valley.failures() == []


@pytest.mark.heavy
def test_real_scarcity_keeps_the_price_of_lost_load(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, cut_off=["town"], square=takes(LINE_KW + 1))
    assert valley.schedule(1, "square") == (-LINE_KW, 10_000)
    assert valley.net.switch(valley.names.index("town"), "tie-town", hour(2).start_s, out=True) == ""
    valley.trade(2, cut_off=["town"], engine=sells(100, 200))
    assert valley.schedule(2, "square") == (-100, 10_000), "islanded, although the hub does not know it"
    assert valley.failures() == []


@pytest.mark.heavy(keep=["held-400"])
@pytest.mark.parametrize(
    ("fallback", "demand_kw"), [("zero_exchange", 400), ("held", 300), ("held", 400), ("held", 500)]
)
def test_two_importers_are_not_short_because_their_exporter_is_off(
    tmp_path: Path, fallback: str, demand_kw: int
) -> None:
    valley = Valley(tmp_path, has_village=True, fallback=fallback)
    valley.trade(0)
    valley.trade(1, off=UPLAND, square=takes(demand_kw))
    assert (valley.schedule(1, "square"), valley.schedule(1, "green")) == ((-demand_kw, 50), (-100, 50))


def test_a_plant_keeps_its_price_if_its_only_buyer_is_off(tmp_path: Path) -> None:
    valley = Valley(tmp_path, has_village=True)
    valley.offers["green"] = takes(0)
    valley.trade(0)
    valley.trade(1, off=["town"])
    assert valley.schedule(1, "hydro") == (0, 50)


@pytest.mark.heavy
def test_a_silent_load_gets_free_energy_only_from_an_offer_at_zero(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0, square=takes(0))
    valley.trade(1, square=None, engine=sells(100, 200))
    valley.trade(2, square=None, engine=sells(100, 0))
    assert [valley.schedule(number, "square") for number in (1, 2)] == [(0, 50), (0, 0)]
    assert valley.failures() == []


@pytest.mark.heavy
def test_missing_offers_are_no_scarcity_but_a_failed_unit_is(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.offers["mill"] = takes(10)
    valley.trade(0)
    valley.trade(1, 2, hydro=None)
    valley.trade(3, hydro=None, mill=None)
    assert [valley.schedule(number, "square") for number in (1, 2, 3)] == [(-400, 50)] * 3
    assert [valley.schedule(number, "hydro") for number in (1, 2, 3)] == [(0, 50)] * 3
    valley.trade(4, hydro=Curve(0, ()), engine=sells(100, 200))
    assert valley.schedule(4, "square")[1] == 10_000
    valley.trade(5, hydro=sells(200, 50))
    assert valley.schedule(5, "square")[1] == 10_000, "the silent engine is too small to explain the shortage"
    valley.trade(6, square=takes(LINE_KW + 100))
    assert valley.schedule(6, "square")[1] == 50, "the silent engine may supply what the line cannot carry"
    assert valley.failures() == []


@pytest.mark.heavy
def test_a_returning_region_bills_each_missed_interval_and_waits_for_its_offers(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, 2, off=UPLAND)
    valley.trade(3, hydro=None)
    valley.trade(4, hydro=sells(3000, 700))
    assert [valley.schedule(number, "hydro")[1] for number in range(5)] == [50, 50, 50, 50, 700]
    for interval in map(hour, range(5)):
        period = valley.books("upland").period(interval)
        assert period is not None
        assert period.from_s == interval.start_s
    rows = table_rows(valley.record())
    assert [row[3] for row in rows["intervals"]] == [True, False, False, False, True]
    assert [row[4] for row in rows["prices"]] == pytest.approx([50] * 8 + [700] * 2)


@pytest.mark.heavy
def test_flexible_demand_pays_for_the_dear_plant_that_serves_it(tmp_path: Path) -> None:
    """The engine gets 80 for 400 kWh. The flexible 100 kWh pay that too, and not only the suspension price of 50."""
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, cut_off=["town"], engine=sells(500, 80), square=Curve(-400_000, (Step(100_000, 300 * MICRO),)))
    assert valley.schedule(1, "engine") == (400, 80)
    assert valley.schedule(1, "square") == (-400, 80)
    assert valley.failures() == []
