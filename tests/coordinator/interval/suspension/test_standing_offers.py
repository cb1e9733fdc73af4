"""A resource without an offer stays in the market with a forecast of its power."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.interval.chain.region.forecasts import forecast_w
from coordinator.interval.chain.region.silence import silent_loads_w
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.schedules import Curve
from coordinator.ledger.machine.meter_log import METER_EVENTS, Happened, MeterEvent, MeterEvents
from gridaccord.member.gateway.dispatch import instructed
from tests.coordinator.interval.interval_chain import register_meter
from tests.coordinator.interval.suspension.valley import LINE_KW, REGION_OF, Valley, hour, sells, takes
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Grid
from topology.regions import cut_network

pytestmark = pytest.mark.slow


def metered_valley(folder: Path, *resources: str) -> Valley:
    valley = Valley(folder)
    for name in resources:
        register_meter(valley.chain(REGION_OF[name]), f"{name}.withdrawn", "alice")
    return valley


def test_a_silent_load_keeps_its_line_within_the_limit_and_pays_the_price_behind_it(tmp_path: Path) -> None:
    """The square takes 100 kW more than the line carries, so the engine must run, and sets the price."""
    valley = Valley(tmp_path)
    valley.offers["engine"] = sells(900, 90)
    valley.trade(0, square=takes(LINE_KW + 100))
    valley.trade(1, 2, square=None)
    for number in (1, 2):
        schedules = [valley.schedule(number, name) for name in ("square", "engine", "hydro")]
        assert schedules == [(-LINE_KW - 100, 90), (100, 90), (LINE_KW, 50)]
    valley.trade(3, square=takes(0))
    valley.trade(4, square=None)
    assert [valley.schedule(number, "square")[0] for number in (3, 4)] == [0, 0]
    assert valley.failures() == []


def test_a_standing_offer_ends_with_the_time_for_late_readings(tmp_path: Path) -> None:
    valley = Valley(tmp_path, parameters={"late_limit_s": "7200"})
    valley.offers["engine"] = sells(900, 90)
    valley.trade(0)
    valley.trade(*range(1, 6), square=None)
    assert [valley.schedule(number, "square")[0] for number in (3, 4, 5)] == [-400, 0, 0]
    assert silent_loads_w(valley.books("town")) == {}


def test_a_load_that_never_offers_counts_with_its_last_reading_but_gets_no_instruction(tmp_path: Path) -> None:
    valley = metered_valley(tmp_path, "square", "mill")
    valley.offers = {"hydro": sells(3000, 50), "engine": sells(900, 90)}
    valley.trade(0)
    assert valley.schedule(0, "square") == (0, 50)
    valley.bill(0, square=-LINE_KW - 100)
    valley.trade(1)
    schedules = [valley.schedule(1, name) for name in ("square", "engine", "hydro")]
    assert schedules == [(-LINE_KW - 100, 90), (100, 90), (LINE_KW, 50)]
    assert silent_loads_w(valley.books("town")) == {}, "it has not stopped, so no alert asks for its gateway"
    assert instructed(valley.chain("town").state.view, hour(1), ["square", "engine"]) == {"engine"}
    assert valley.failures() == []


class LoneTown(Valley):
    """The town has no neighbours. The line from its engine to the square loses 0.4 % at 400 kW."""

    def _grid(self, *_):
        grid = Grid(
            "town", 1, (Bus("plant"), Bus("town")), (Branch("line", "plant", "town", 0.01, 0.01),), (), losses=True
        )
        self.names = ("town",)
        return cut_network(build_dc_network(grid), ["town", "town"]), [{"engine": "plant", "square": "town"}]


@pytest.mark.parametrize(
    ("engine_kw", "served_kw", "price"), [(900, 400, 90.72), (420, 400, 90.72), (300, 299.1, 180.01)]
)
def test_a_lone_region_serves_its_forecast_although_losses_lift_the_price(tmp_path, engine_kw, served_kw, price):
    valley = LoneTown(tmp_path)
    register_meter(valley.chain("town"), "square.withdrawn", "alice")
    valley.offers = {"engine": sells(engine_kw, 90)}
    valley.trade(0)
    valley.bill(0, square=-400)
    valley.trade(1)
    assert valley.schedule(1, "square") == pytest.approx((-served_kw, price), abs=0.01)


def test_old_readings_count_at_the_same_time_of_day_and_an_injection_only_for_two_days(tmp_path: Path) -> None:
    """Here the meter of a street with solar roofs reports two hours, and then nothing."""
    valley = metered_valley(tmp_path, "square", "mill")
    valley.offers = {"hydro": sells(3000, 50), "mill": takes(1000), "engine": sells(900, 90)}
    valley.trade(0, 1)
    valley.bill(0, square=300)
    valley.bill(1, square=-500)
    valley.trade(4, 5, 24, 25)
    assert [valley.schedule(number, "square")[0] for number in (4, 5, 24, 25)] == [-500, 0, 300, -500]
    books = valley.books("town")
    assert [forecast_w(books, hour(number), "square") for number in (48, 72, 73)] == [300_000, None, -500_000]


def test_a_silent_load_follows_its_meter_but_a_silent_plant_is_not_counted_on(tmp_path: Path) -> None:
    valley = metered_valley(tmp_path, "square", "mill")
    valley.offers |= {"engine": sells(900, 90), "mill": sells(100, 10)}
    valley.trade(0)
    valley.trade(1, square=None, mill=None)
    valley.bill(1, square=-700, mill=100)
    valley.trade(2, square=None, mill=None)
    assert [valley.schedule(2, name)[0] for name in ("square", "mill", "hydro")] == [-700, 0, 700]
    assert valley.failures() == []


def test_a_forecast_neither_saves_the_score_of_a_large_plant_nor_lets_late_readings_lower_it() -> None:
    forecast = Position(100_000, 0, "alice", 100_000, version=1, metered_wh=100_000, is_forecast=True)
    assert forecast.energy_wh(3600) == (100_000, 100_000)
    assert replace(forecast, substituted=True, estimated_wh=100_000).energy_wh(3600) == (0, 0)


def test_a_region_with_only_households_is_coupled(tmp_path: Path) -> None:
    valley = metered_valley(tmp_path, "square")
    valley.offers = {"hydro": sells(3000, 50), "mill": takes(100)}
    valley.trade(0)
    valley.bill(0, square=-800)
    valley.trade(1)
    assert [valley.schedule(1, name) for name in ("square", "hydro")] == [(-800, 50), (900, 50)]
    assert not valley.books("town").is_suspended(hour(1))


def test_too_much_forecast_sun_does_not_drive_the_price_to_the_floor(tmp_path: Path) -> None:
    valley = metered_valley(tmp_path, "engine")
    valley.trade(0, square=takes(1000))
    valley.bill(0, square=-1000, engine=900)
    valley.trade(24)
    assert [valley.schedule(24, name) for name in ("engine", "hydro")] == [(400, -0.01), (0, -0.01)]
    assert valley.failures() == []


def test_a_shortage_that_a_forecast_could_explain_has_the_usual_price(tmp_path: Path) -> None:
    """Only when the mill alone takes more than all supply is the shortage proven."""
    valley = metered_valley(tmp_path, "square")
    valley.offers = {"hydro": sells(1000, 50), "engine": sells(10, 90), "mill": takes(50)}
    valley.trade(0)
    valley.bill(0, square=-900)
    valley.trade(1, mill=takes(300))
    assert valley.schedule(1, "mill") == (-300, 50)
    assert valley.books("upland").is_suspended(hour(1))
    valley.trade(2, mill=takes(1100))
    assert valley.schedule(2, "mill")[1] == 10_000
    assert valley.failures() == []


def test_an_offer_of_the_owner_ends_the_forecast_from_earlier_readings(tmp_path: Path) -> None:
    valley = metered_valley(tmp_path, "square")
    valley.offers = {"hydro": sells(3000, 50), "engine": sells(900, 90)}
    valley.trade(0)
    valley.trade(1, square=takes(0))
    valley.trade(2)
    valley.bill(0, square=-600)
    valley.trade(3)
    assert valley.schedule(3, "square")[0] == 0


@pytest.mark.parametrize("first_offer", [None, takes(600)], ids=["never offered", "silent"])
def test_a_load_whose_meter_is_removed_gets_no_standing_offer(tmp_path: Path, first_offer: Curve | None) -> None:
    """Its schedule would be billed, and no reading could correct that."""
    valley = metered_valley(tmp_path, "square")
    valley.offers = {"hydro": sells(3000, 50), "engine": sells(900, 90)}
    valley.trade(0, square=first_offer)
    valley.bill(0, square=-600)
    valley.trade(1)
    removal = MeterEvents((("square.withdrawn", MeterEvent(Happened.REMOVED, hour(1).end_s, 1_200_000, None)),))
    assert valley.chain("town").block((METER_EVENTS, removal.encode()), signer="alice") == [""]
    valley.trade(2)
    assert [valley.schedule(number, "square")[0] for number in (1, 2)] == [-600, 0]
