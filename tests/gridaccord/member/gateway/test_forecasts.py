"""A forecast holds for its step, follows its file, and never becomes 0 W in silence."""

import pytest

from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from gridaccord.inputs.series_files.forecast import Forecast
from tests.gridaccord.member.gateway.town import OPENS_S, Town, hourly

LOAD = {"load-square": {"offer": {"forecast": "power.csv"}}}
STEPS = [{"power_w": 500_000, "price_per_mwh": 1}, {"power_w": 500_000, "price_per_mwh": 2}]


@pytest.fixture
def town(tmp_path, monkeypatch):
    town = Town(tmp_path, monkeypatch, 900)
    town.start(LOAD)
    town.skip()
    return town


def load_w(town, text):
    (town.folder / "power.csv").write_text(text)
    return town.offers()["load-square"].fixed_w


@pytest.mark.parametrize(
    ("rows", "means_w"),
    [
        ({0: 1}, [1, None, None, None, None, None]),
        ({10: 1, 30: 2}, [None, 1, 1, 2, 2, None]),
        ({0: 1, 10: 2, 40: 3, 50: 4}, [1, 2, None, None, 3, 4]),
        ({0: 1, 5: 3, 10: 4, 30: 5, 50: 6}, [2, 4, 4, 5, 5, 6]),
    ],
)
def test_a_row_holds_for_its_step_but_not_over_a_gap(rows, means_w):
    assert [Forecast(rows, 10).mean_w(start_s, start_s + 10) for start_s in range(0, 60, 10)] == means_w


def test_an_hourly_forecast_serves_quarter_hours_and_is_read_again(town):
    assert load_w(town, hourly([-0.4, -0.38])) == -400_000
    assert load_w(town, hourly([-0.35, -0.38])) == -350_000
    assert load_w(town, hourly([-1, -1], first=24)) == -350_000
    assert town.alerts == {}


def test_an_ended_forecast_is_named_and_its_last_day_stands_in(town):
    assert load_w(town, hourly([-0.4, -0.1], first=-72)) == -400_000
    assert "ended at 2029-12-29T02:00" in town.alerts["load-square.forecast"]
    assert (load_w(town, hourly([-1, -1])), town.alerts) == (-1_000_000, {})


@pytest.mark.slow
def test_a_file_that_is_cut_off_anywhere_changes_no_offer(town):
    text = f"start_s,power_w\n{OPENS_S - 3600},-100\n{OPENS_S},-400000\n{OPENS_S + 3600},-200\n"
    for length in range(len(text)):
        assert load_w(town, text) == -400_000
        assert load_w(town, text[:length]) == -400_000, text[:length]
        assert town.alerts or text[:length].endswith("-400000\n")


def test_without_a_file_the_last_metered_power_stands_in(town):
    assert town.offers() == {}
    assert "No such file" in town.alerts["load-square.forecast"]
    town.start({"load-square": {"offer": {"fixed_w": -36_000}}, "unit-hydro": {"offer": {"steps": STEPS}}})
    town.clear()
    town.start(LOAD)
    assert town.offers() == {"load-square": Curve(-36_000, ())}


@pytest.mark.parametrize(
    ("name", "offer", "curve"),
    [
        ("unit-solar", {"forecast": "power.csv"}, Curve(0, (Step(600_000, 0),))),
        ("unit-engine", {"forecast": "power.csv"}, Curve(600_000, ())),
        (
            "unit-hydro",
            {"available": "power.csv", "steps": STEPS},
            Curve(0, (Step(500_000, 10**6), Step(100_000, 2 * 10**6))),
        ),
    ],
)
def test_a_forecast_limits_a_unit(town, name, offer, curve):
    (town.folder / "power.csv").write_text(hourly([0.6, 0]))
    town.start({name: {"offer": offer}})
    assert town.offers() == {name: curve}
    town.skip(4)
    assert (town.offers(), town.alerts) == ({name: Curve(0, ())}, {})


def test_a_limit_with_the_wrong_sign_is_an_alert(town):
    (town.folder / "power.csv").write_text(hourly([-0.6, 0]))
    town.start({"unit-solar": {"offer": {"available": "power.csv"}}})
    town.offers()
    assert "check the sign" in town.alerts["unit-solar.available"]


def test_the_format_of_an_offer_says_how_to_read_its_file(town):
    town.start({"load-square": {"offer": {"forecast": "power.csv", "format": {"column": "b", "scale": -1}}}})
    assert load_w(town, f"end,a (kWh),b (kWh)\n{OPENS_S + 3600},1,400\n{OPENS_S + 7200},2,300\n") == -400_000


@pytest.mark.parametrize(
    ("registers", "form", "powers_mw", "fixed_w"),
    [
        (["withdrawn.north", "feeder"], None, [0.4, 0], -400_000),
        (["withdrawn"], None, [-0.4, -0.3], -400_000),
        (["withdrawn"], {"scale": -1}, [0.4, 0.3], -400_000),
        (["withdrawn"], {"scale": 1}, [0.4, 0.3], 400_000),
        (["withdrawn"], None, [0.4, -0.3], 400_000),
        (["withdrawn", "injected"], None, [0.4, 0.3], 400_000),
    ],
)
def test_a_load_that_only_withdraws_may_have_a_positive_forecast(town, registers, form, powers_mw, fixed_w):
    meters = {register: {"csv": {"file": f"{register}.csv"}} for register in registers}
    town.start({"load-square": {"meters": meters, "offer": {"forecast": "power.csv", "format": form}}})
    assert (load_w(town, hourly(powers_mw)), town.alerts) == (fixed_w, {})


def test_a_load_that_has_missed_an_export_still_offers_its_demand(town):
    (town.folder / "power.csv").write_text(hourly([0.2, -0.4]))
    town.start(LOAD | {"unit-hydro": {"offer": {"fixed_w": -300_000, "steps": STEPS}}})
    town.clear(undelivered=["load-square"])
    assert town.offers()["load-square"].fixed_w == 0
    town.skip(2)
    assert (town.offers()["load-square"].fixed_w, town.alerts) == (-400_000, {})


@pytest.mark.parametrize(("form", "alerts"), [(None, True), ({"scale": 1}, False)])
def test_a_load_that_exports_all_day_raises_an_alert_until_its_sign_is_stated(town, form, alerts):
    town.start({"load-square": {"offer": {"forecast": "power.csv", "format": form}}})
    assert load_w(town, hourly([0.4] * 24)) == 400_000
    assert ("offered as generation" in str(town.alerts)) == alerts
