"""Tests of the payments between regions for the energy that flowed while not all of them were coupled."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.escrow.chain.handlers import RegionChange
from coordinator.interval.chain.hub_debts import unpaid_micro
from coordinator.interval.statements.schedules import Metered
from coordinator.market.offers import MICRO
from tests.coordinator.interval.interval_chain import COLLATERAL
from tests.coordinator.interval.suspension.valley import Valley, hour, sells, signal
from tests.gridaccord.results.run_folders import TIE_METERS


@pytest.mark.heavy
@pytest.mark.parametrize("fallback", ["zero_exchange", "held"])
def test_the_town_pays_the_plant_whose_node_was_off(tmp_path: Path, version: int, fallback: str) -> None:
    valley = Valley(tmp_path, version=version, fallback=fallback)
    valley.trade(0)
    valley.trade(1, off=["upland"])
    valley.bill(1, square=-400)
    assert (valley.schedule(1, "square"), valley.paid_eur(1, "square")) == ((-400, 50), -20)
    assert valley.open_eur == {"town": -20}
    assert valley.settle(2) == {"upland": 20, "town": -20}, "only the first hour is paid so far"
    valley.bill(1, hydro=400)
    assert valley.paid_eur(1, "hydro") == 20
    assert valley.settle(3) == {"upland": 40, "town": -40}
    assert (valley.open_eur, valley.deficit_eur("upland")) == ({}, 0)
    assert valley.books("upland").scores.score("alice") == 1000
    assert valley.failures() == []


@pytest.mark.heavy
def test_a_region_without_collateral_owes_its_imports_until_it_has_some(tmp_path: Path, version: int) -> None:
    valley = Valley(tmp_path, version=version, fallback="held")
    town = valley.names.index("town")
    valley.trade(0)
    assert not any(signal(valley.net.hub, "region", RegionChange("town", limits=(("EUR", 25 * MICRO),)).encode()))
    valley.trade(1)
    valley.bill(1, hydro=400, square=-400)
    assert (valley.paid_eur(1, "hydro"), valley.paid_eur(1, "square")) == (20, -20)
    assert valley.settle(2) == {"upland": 25, "town": -25}
    assert (unpaid_micro(valley.hub, town), valley.deficit_eur("upland")) == (-15 * MICRO, 0)
    assert not any(signal(valley.net.hub, "region", RegionChange("town", limits=(("EUR", 2 * COLLATERAL),)).encode()))
    assert valley.settle(3) == {"upland": 40, "town": -40}
    assert valley.failures() == []


@pytest.mark.heavy
@pytest.mark.parametrize("fallback", ["zero_exchange", "held"])
@pytest.mark.parametrize("has_meters", [False, True])
def test_regions_that_stay_coupled_are_paid_once_for_the_third(
    tmp_path: Path, version: int, fallback: str, has_meters: bool
) -> None:
    valley = Valley(
        tmp_path, version=version, has_village=True, fallback=fallback, tie_meters=TIE_METERS if has_meters else None
    )
    readings = {(valley.names.index("upland"), hour(1)): (Metered("tie-town", -600_000),)}
    valley.net.tie_rows = lambda number, interval: readings.get((number, interval))
    valley.trade(0)
    valley.trade(1, off=["town"])
    assert not valley.books("upland").is_suspended(hour(1))
    valley.bill(1, hydro=700, green=-100)
    valley.settle(2)
    valley.bill(1, square=-600)
    assert valley.settle(3) == {"upland": 60, "town": -50, "village": -10}
    valley.bill(0, hydro=500, square=-400, green=-100)
    assert [valley.net.neutral(number) for number in range(3)] == [0, 0, 0]
    assert valley.open_eur == {}
    assert valley.failures() == []


@pytest.mark.heavy
def test_an_importer_pays_exactly_for_its_dear_plant_and_its_imports(tmp_path: Path, version: int) -> None:
    """The price is 50. The engine is to give 300 kWh at 290, so the load of 400 kWh has a price of 230."""
    valley = Valley(tmp_path, version=version, has_village=True)
    valley.trade(0)
    valley.trade(1, cut_off=valley.names, engine=sells(300, 290))
    assert (valley.schedule(1, "engine"), valley.schedule(1, "square")) == ((300, 290), (-400, 230))
    valley.bill(1, engine=300, square=-320, green=-100, hydro=120)
    assert valley.settle(2) == {"upland": 25 + 6, "town": -20 - 1, "village": -5 - 5}
    assert [valley.adjustment_eur(name) for name in ("town", "village", "upland")] == [-14.4, 0, 0], "73.6 of 87 + 1"
    valley.bill(1, engine=0, square=-400, hydro=500)
    assert valley.settle(3) == {"upland": 25 + 25, "town": -20 - 20, "village": -5 - 5}
    assert [valley.adjustment_eur(name) for name in ("town", "village", "upland")] == [72, 0, 0], "92 for 20"
    assert (valley.open_eur, valley.deficit_eur("town")) == ({}, 0)
    assert valley.failures() == []


@pytest.mark.heavy
def test_a_gap_that_reaches_into_a_coupled_hour_is_paid_once(tmp_path: Path, version: int) -> None:
    valley = Valley(tmp_path, version=version)
    valley.trade(0, 1)
    valley.bill(0, hydro=400, square=-400)
    valley.trade(2, cut_off=["town"])
    valley.bill(1, hydro=400)
    valley.bill(2, hydro=1200)
    for number in (1, 2):
        valley.bill(number, is_estimated=True, square=-800)
    assert valley.settle(3) == {"upland": 100, "town": -100}
    assert [valley.net.neutral(number) for number in range(2)] == [0, 0]
    assert (valley.adjustment_eur("town"), valley.deficit_eur("town"), valley.open_eur) == (0, 0, {})
    assert valley.failures() == []


@pytest.mark.heavy
def test_late_and_corrected_readings_are_settled_once(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, cut_off=["upland", "town"])
    valley.bill(0, hydro=400, square=-400)
    valley.bill(1, hydro=400)
    assert (valley.open_eur, valley.deficit_eur("upland")) == ({"upland": 20}, 0), "the town has not billed yet"
    valley.bill(1, square=0)
    assert valley.settle(2)["upland"] == 20
    assert (valley.open_eur, valley.deficit_eur("upland")) == ({}, 20), "nobody has taken this energy"
    valley.bill(1, square=-400)
    assert (valley.settle(3)["upland"], valley.deficit_eur("upland")) == (40, 0)
    valley.bill(1, hydro=300, square=-300)
    assert valley.settle(4) == valley.settle(5) == {"upland": 35, "town": -35}
    assert [valley.net.neutral(number) for number in range(2)] == [0, 0]
    assert valley.failures() == []


@pytest.mark.heavy
@pytest.mark.parametrize("price", [0, 5, 80, 300])
def test_a_silent_town_pays_the_price_at_its_border(tmp_path, price):
    valley = Valley(tmp_path, has_village=True)
    valley.trade(0)
    valley.trade(1, cut_off=["town"], hydro=sells(3000, price))
    valley.bill(1, hydro=500, square=-400, green=-100)
    valley.settle(2)
    assert valley.settle(3)["town"] == -20 - 0.4 * price
    assert (valley.adjustment_eur("town"), valley.adjustment_eur("upland")) == (20 - 0.4 * price, 0)
    assert (valley.open_eur, valley.deficit_eur("town"), valley.deficit_eur("upland")) == ({}, 0, 0)
    assert valley.failures() == []


@pytest.mark.heavy
def test_estimates_follow_the_energy_that_the_neighbour_has_measured(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, 2, cut_off=["upland"])
    valley.bill(1, hydro=1500)
    valley.bill(2, hydro=100)
    for number in (1, 2):
        valley.bill(number, is_estimated=True, square=-800)
    assert valley.settle(3) == {"upland": 100, "town": -100}
    assert (valley.open_eur, valley.adjustment_eur("town"), valley.adjustment_eur("upland")) == ({}, 0, 0)
    assert valley.failures() == []
