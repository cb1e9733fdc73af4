"""Shed energy, broken limits and extreme prices give warnings with their true causes, by every way in."""

import json
import shutil
import warnings

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from actors.fleet.plan import Limits, Physics, PlannedStore
from actors.fleet.roles import Identity, Role
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import Assets, Output, State, Unit
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.book import Book
from gridaccord.simulation.incidents.facts import ClearedInterval, Roster
from gridaccord.simulation.incidents.log import IncidentLog, Kind
from gridaccord.simulation.incidents.monitor import DAY_AHEAD_MARKET, Monitor
from gridaccord.simulation.incidents.shortfall import Shortfall
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.support.incidents import UNITS, lake, simulated
from tests.gridaccord.simulation.stages import two_areas
from tests.gridaccord.simulation.support import Markup
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import Shown, in_a_browser, opened
from tests.support.diagnostics import raised
from tests.support.run_records import verify
from topology.csv_folder import write_csv_folder

MW = 10**6
NINE = "2025-04-07T09:00:00+00:00"
TEN = "2025-04-07T10:00:00+00:00"


class Withholding(ga.Strategy):
    def offer(self, unit):
        return [(power_mw / 10, price) for power_mw, price in unit.cost]


def causes(texts, words):
    return [text.partition(". Cause: ")[2] for text in texts if words in text]


@pytest.mark.parametrize(
    ("series", "more", "cause"),
    [
        ({"demand:south": [80, 170]}, {}, "too little capacity"),
        ({"unit_in_service:coal": [1, 0]}, {}, "outage of coal"),
        ({"demand:south": [80, 170], "unit_in_service:gas": [1, 0]}, {}, "outage of gas; too little capacity"),
        ({"available:coal": [100, 10]}, {}, "low availability of coal"),
        ({"available:coal": [100, 25]}, {"rating_mw": 20}, "the limit of line north-south"),
        ({"branch_in_service:north-south": [1, 0]}, {}, "outage of line north-south"),
        ({"demand:south": [150, 180]}, {"stores": lake(initial_mwh=5)}, "empty store storage-lake"),
    ],
)
def test_shed_demand_has_its_cause(series, more, cause):
    _, texts = simulated(two_areas(UNITS, {"demand:south": [60, 80]} | series, **more))
    assert causes(texts, f"shed (load-south) at {NINE}") == [cause]


def test_strategies_are_named():
    frames = two_areas(UNITS, {"demand:south": [40, 80]})
    assert not simulated(frames)[1]
    assert causes(simulated(frames, {"coal": Withholding()})[1], "20 MWh of demand") == ["withheld offers of coal"]
    assert causes(simulated(frames, {"coal": Markup(8980)})[1], "cap") == ["the high price that coal asks"]


@pytest.mark.slow
def test_a_slow_unit_sheds_demand_and_then_breaks_its_ramp():
    rules = {"coal": {"ramp_up_mw_per_h": 10, "ramp_down_mw_per_h": 10, "must_run": True}}
    frames = two_areas({"coal": UNITS["coal"]}, {"demand:south": [50] * 3}, {"demand:south": [50, 80, 20]}, rules=rules)
    result, texts = simulated(frames, day_ahead=True)
    assert causes(texts, f"20 MWh of demand are shed (load-south) at {NINE}") == ["the ramps of coal"]
    assert causes(texts, f"ramps, by up to 30 MW (coal) at {TEN}") == ["too little demand within the ramps of coal"]
    assert raised("shed-demand", result.diagnostics).subjects == ("load-south",)
    assert raised("ramp-exceeded", result.diagnostics).subjects == ("coal",)
    assert raised("price-at-cap", result.diagnostics).subjects == ("north", "south")


@pytest.mark.slow
def test_a_day_ahead_price_at_the_cap_is_named_although_real_time_is_calm():
    _, texts = simulated(two_areas(UNITS, {"demand:south": [80, 170]}, {"demand:south": [80, 80]}), day_ahead=True)
    assert causes(texts, f"at {NINE}. Cause") == ["the day-ahead market had no other offer left for energy or reserve"]


def test_a_kept_minimum_is_broken_at_the_floor():
    result, texts = simulated(two_areas({"coal": ("north", 60, 100, 20)}, {"demand:south": [80, 40]}), minimums="kept")
    wanted = ["too little demand for the minimum power of coal"]
    assert causes(texts, f"by up to 20 MW (coal) at {NINE}") == causes(texts, "floor, with down to -10,000") == wanted
    assert raised("below-minimum-power", result.diagnostics).subjects == ("coal",)
    assert raised("price-at-floor", result.diagnostics).subjects == ("north", "south")


@pytest.mark.parametrize(
    ("powers_mw", "broken"),
    [
        ([30, 40, 30, 0, 0, 30], []),
        ([30, 30, 0, 0, 0, 0], [("minimum_time", 2)]),
        ([30, 30, 30, 0, 30, 30], [("minimum_time", 4)]),
        ([40, 40, 40, 40, 40, 40], [("ramp", 0)]),
        ([30, 40, 40, 0, 0, 0], [("ramp", 3)]),
        ([30, 20, 15, 20, 40, 40], [("minimum", 2), ("ramp", 4)]),
    ],
)
def test_offers_that_ignore_registered_limits_are_found_across_days(powers_mw, broken):
    unit = Unit("coal", (Output(20 * MW, ((80 * MW, 0),)),), State(False, 9), 3, 2, 10 * MW, 10 * MW, 30 * MW, 30 * MW)
    monitor = Monitor(Roster({"coal": Identity(Role.PRODUCER, "coal", "coal")}, MarketRules(), (), None))
    for hour, power_mw in enumerate(powers_mw):
        monitor.follow_plan(hour // 2 * 7200, [Assets(2, 3600, (unit,))])
        book = Book.of_curves([Curve(power_mw * MW, ())])
        interval = MarketInterval(str(hour), hour * 3600)
        cleared = ClearedInterval(hour, interval, None, None, book, book, book.fixed_w, np.zeros(1), (), np.zeros(0))
        monitor.check(cleared, has_shed=False)
    assert [(notice.kind, notice.last_s // 3600) for notice in monitor.log.notices()] == broken
    if "minimum_time" in dict(broken):
        assert raised("minimum-time-cut", monitor.warnings).subjects == ("coal",)


@pytest.mark.parametrize(
    ("least_wh", "is_price_taker", "levels_wh", "missing_wh"),
    [
        (500, False, [400, 400, 300, 450, 500, 400], [100, 0, 100, 0, 0, 100]),
        (0, True, [-200, -200, 150, -400, 1000, -50], [200, 0, 0, 200, 0, 50]),
        (0, False, [-200, 0, -100, -100], [200, 0, 100, 100]),
        (500, False, [480, 479], [0, 21]),
    ],
)
def test_each_shortfall_counts_once_and_rounding_never(least_wh, is_price_taker, levels_wh, missing_wh):
    physics = () if is_price_taker else (Physics(1000, MW, MW // 2, MW),)
    store = PlannedStore("tank-a", (Limits(1000, least_wh=least_wh),), 1000, 500, physics=physics)
    shortfall = Shortfall()
    assert [shortfall.added_wh(store, hour, level, 3600) for hour, level in enumerate(levels_wh)] == missing_wh


def test_a_year_gives_few_lines():
    log = IncidentLog()
    for hour in range(8760):
        cause = {f"cause {hour % 5} of {{}}": [f"unit {hour % 70}"]}
        log.add(Kind.SHED, MarketInterval(str(hour), hour * 3600), {f"load-{hour % 90}": 1.0}, cause)
    assert [notice.text.split()[0] for notice in log.notices()] == ["1,752", "1,752", "5,256"]
    assert max(len(notice.text) for notice in log.notices()) < 350


@pytest.mark.slow
def test_the_warning_about_unserved_demand_counts_all_stores():
    demand = {"demand:south": [60, 160]}
    battery = {"name": "hill", "bus": "south", "energy_mwh": 40, "initial": 0}
    assert not simulated(two_areas(UNITS, demand, stores=lake()))[1]
    assert not simulated(two_areas(UNITS, demand), batteries=[battery | {"power_mw": 15}])[1]
    _, texts = simulated(two_areas(UNITS, demand), batteries=[battery | {"power_mw": 4}])
    assert "all stores produce 154 MW at most; the rest is not served" in texts[0]


@pytest.mark.parametrize("plans_ahead", [True, False])
def test_a_car_that_leaves_short_blames_the_line_of_the_hours_before(plans_ahead):
    car = {"name": "bus", "bus": "south", "power_mw": 10, "energy_mwh": 20, "used_mwh": 18, "arrives": 8, "leaves": 10}
    car |= {"initial": 0, "efficiency": 1, "plans_ahead": plans_ahead}
    result, texts = simulated(
        two_areas({"coal": UNITS["coal"]}, {"demand:north": [9] * 5}, rating_mw=6), vehicles=[car]
    )
    assert result.totals[["missing_mwh", "shed_mwh"]].tolist() == pytest.approx([6, 0], abs=1e-4)
    (cause,) = causes(texts, f"stores lack 6 MWh (vehicle-bus) at {TEN}")
    assert cause.startswith("the limit of line north-south")
    assert raised("store-shortfall", result.diagnostics).subjects == ("vehicle-bus",)


@pytest.fixture
def blackout(tmp_path):
    """The only unit fails at 09:00. The lake spills 10 MWh at first, and cannot make up for its losses afterwards."""
    series = {"demand:south": [30] * 3, "unit_in_service:coal": [1, 0, 0], "inflow_mw:lake": [30, 0, 0]}
    stores = lake(discharge_mw=0, loss_per_h=0.5)
    frames = two_areas({"coal": UNITS["coal"]}, series | {"min_mwh:lake": [0, 0, 8]}, stores=stores)
    write_csv_folder(ga.Study(frames).case, tmp_path / "case")
    return tmp_path / "case"


BLACKOUT = [
    f"60 MWh of demand are shed (load-south) in 2 intervals from {NINE} to {TEN}. Cause: outage of coal",
    f"stores lack 3 MWh (storage-lake) at {TEN}. Cause: outage of coal",
]
LAKE = {"stored_mwh": [20, 10, 5], "spilled_mwh": [10, 0, 0], "missing_mwh": [0, 0, 3]}


def assert_blackout(texts, totals, day_ahead=False):
    assert [text for text in texts if "MWh of demand" in text or "stores lack" in text] == BLACKOUT
    assert sorted(causes(texts, "prices reach the cap")) == ["outage of coal", *[DAY_AHEAD_MARKET] * day_ahead]
    assert [totals["missing_mwh"], totals["spilled_mwh"]] == pytest.approx([3, 10], abs=1e-4)


@pytest.mark.slow
def test_all_ways_in_memory_give_the_same_warnings(blackout, tmp_path):
    result, texts = simulated(blackout)
    assert_blackout(texts, result.totals)
    output = tmp_path / "out"
    (coupled,) = gridaccord("couple", blackout, "--bidding-stores", "--json", "--output", output).json["scenarios"]
    assert_blackout(coupled["warnings"], coupled)
    assert pd.read_csv(output / "stores.csv")[[*LAKE]].round(4).to_dict("list") == LAKE
    (combination,) = ga.make_sweep("ways", ga.Study(blackout), {}).combinations
    row = run_combination(combination, combination.scenario.read_case())
    assert_blackout(row["warnings"].splitlines(), row)
    cleared = gridaccord("clear", blackout, "--time", NINE, "--json").json
    assert causes(cleared["warnings"], "30 MWh of demand") == ["outage of coal"]


@pytest.mark.slow
def test_an_environment_warns_once_of_each_kind(blackout):
    pytest.importorskip("pettingzoo")
    environment = ga.Study(blackout).environment()
    with warnings.catch_warnings(record=True, action="always") as caught:
        for _ in range(2):
            environment.reset()
            while environment.agents:
                environment.step({})
    assert causes([str(warning.message) for warning in caught], "") == ["outage of coal"] * 3
    assert set(BLACKOUT) <= set(environment.warnings)


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True}], ids=str)
def test_a_run_warns_and_claims_only_what_it_checked(blackout, tmp_path, keys):
    study = ga.Study(blackout, organizations=1, devices={"meters": 10}, **keys)
    run = study.run(output=tmp_path / "run", in_process=True)
    assert not [*run.verification.failures]
    assert_blackout(run.warnings, run.totals, "day_ahead" in keys)
    assert run.tables["stores"].to_pandas()[[*LAKE]].round(4).to_dict("list") == LAKE
    printed = gridaccord("report", run.folder).out
    assert "as a last resort; but stores lack energy" in printed
    assert all(text in printed and text in run.report.read_text() for text in BLACKOUT)

    node = shutil.copytree(next((run.folder / "consortium").glob("*/chains")).parent, tmp_path / "node")
    document = gridaccord("report", node, "--json").json
    assert causes(document["warnings"], "60 MWh of demand") == ["too little power on offer"]
    assert document["totals"]["missing_mwh"] is None
    assert "stored_energy" not in document["checks"]
    assert any("storage-lake" in line for line in document["unchecked"])


@pytest.mark.slow
@in_a_browser
def test_the_report_shows_warnings_and_stores(blackout, tmp_path):
    run = ga.Study(blackout, organizations=1, devices={"meters": 10}).run(output=tmp_path / "run", in_process=True)
    text, complaints = opened(run.report, tmp_path / "profile")
    assert complaints == []
    assert 'class="verdict good"' not in text
    assert f'<li data-code="shed-demand"><p>{BLACKOUT[0]} ' in text
    assert [float(Shown(text).figures[name]) for name in ("missing_mwh", "spilled_mwh")] == pytest.approx([3, 10])


@pytest.mark.heavy
def test_schedules_beyond_the_limits_of_a_store_are_not_verified(tmp_path, monkeypatch):
    frames = two_areas(UNITS, {"demand:south": [50, 140]}, stores=lake())
    run = ga.Study(frames, organizations=1, devices={"meters": 10}).run(output=tmp_path / "run", in_process=True)
    assert (run.verified, run.warnings) == (True, ())
    assert run.tables["stores"]["energy_value_eur_per_mwh"][1].as_py() == pytest.approx(50, abs=0.1)
    # The changed file stands for other limits, so its digest must not give it away.
    monkeypatch.setattr("gridaccord.runs.run_facts._digests", lambda folder: {})
    file = run.folder / "stores.json"
    (store,) = json.loads(file.read_text())
    usual = store["limits"][0]
    for change, beyond_mwh in (
        ({"limits": [usual, usual | {"least_wh": 7 * MW}]}, 7),
        ({"limits": [usual | {"discharge_w": 15 * MW}]}, 5),
        ({"stored_wh": 4 * MW}, 4),
    ):
        file.write_text(json.dumps([store | change]))
        check = verify(run.folder).check("stored_energy")
        assert (len(check.failures), check.worst) == (1, pytest.approx(beyond_mwh * MW, abs=100))
