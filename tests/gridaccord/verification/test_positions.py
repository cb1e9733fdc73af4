"""A run in two stages: its tables and report agree with the study in memory, and its verification refuses changes."""

from dataclasses import replace

import pytest

import gridaccord as ga
from gridaccord.report.command import create_report
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.verification.money import MoneyChecks
from gridaccord.verification.plans.market import PositionChecks
from gridaccord.verification.plans.plans import DayAheadChecks
from tests.coordinator.scheduling.markets import M, series, two_areas, written
from tests.coordinator.scheduling.test_prices import more, moved, repriced
from tests.gridaccord.results.own_regions import check_region_alone
from tests.gridaccord.simulation.support import Markup
from tests.gridaccord.test_report import Shown, in_a_browser, opened
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow
HALF_HOURS = ("08:00", "08:30", "09:00", "09:30")
FILES = two_areas(62, {}) | {
    "units.csv": "id,bus,kind,min_mw,max_mw,co2_t_per_mwh\ncoal,north,coal,10,100,1\nwind,north,wind,0,50,\n"
    "gas,south,gas,10,100,0.4\noil,south,oil,5,80,0.8\n",
    "cost_polynomials.csv": "unit,c0,c1\ncoal,0,20\nwind,0,1\ngas,0,50\noil,30,90\n",
    "links.csv": "id,from_bus,to_bus,min_mw,max_mw\ncable,north,south,-7,7\n",
    "series.csv": series(demand_north=[60, 40], demand_south=[105, 130], available_wind=[20, 30]),
    "actual.csv": "time,demand:south,available:wind\n"
    + "".join(
        f"2025-04-07T{at}Z,{mw}\n" for at, mw in zip(HALF_HOURS, ("105,20", "110,5", "130,45", "172,10"), strict=True)
    ),
    "commitment/units.csv": "id,must_run,max_reserve_mw,on_before\ncoal,true,40,\ngas,true,20,\noil,,0,false\n",
    "commitment/starts.csv": "unit,cost\noil,700\n",
    "commitment/series.csv": series(reserve_all=[35, 35]),
}
"""Real time has half hours. In the last one, oil must start. Gas has a strategy, and a link lies beside the line."""


@pytest.fixture(scope="module")
def both(tmp_path_factory):
    """Return the result in memory, and the folder of the run."""
    folder = tmp_path_factory.mktemp("stages")
    study = ga.Study(
        written(folder / "case", FILES), day_ahead=True, co2_price=5, organizations=1, devices={"meters": 12}
    )
    result, ran = study.simulate({"gas": Markup(3)}, coupled=True), study.run(output=folder / "run", in_process=True)
    assert ran.verified, [*map(str, ran.verification.failures)]
    assert ran.totals["co2_t"] == pytest.approx(result.totals["co2_t"])
    return result, folder / "run"


@pytest.fixture(scope="module")
def record(both):
    return read_run(both[1])


def test_the_tables_have_the_values_of_the_study(both):
    result, tables = both[0], {name: table.to_pandas() for name, table in read_tables(both[1] / FOLDER).items()}

    def column(table, name, **where):
        ((key, value),) = where.items()
        return tables[table].loc[tables[table][key] == value, name].tolist()

    for name, frame in (
        ("position_mw", result.positions),
        ("up_mw", result.reserves),
        ("day_ahead_eur", result.day_ahead_payments),
    ):
        assert column("positions", name, resource="unit-coal") == pytest.approx(frame["coal"].tolist(), abs=1e-3)
    assert column("reserves", "price_eur_per_mwh", region="south") == pytest.approx(
        result.reserve_prices["all"].tolist()
    )
    assert result.reserve_prices["all"].max() > 1
    assert column("forecasts", "forecast_mw", resource="unit-wind") == [20, 20, 30, 30]
    assert column("forecasts", "actual_mw", resource="unit-wind") == [20, 5, 45, 10]
    assert column("commitment", "switching_cost_eur", resource="unit-oil") == [0, 0, 0, 700]
    # Oil runs at its minimum of 5 MW for half an hour. It costs 94, and the called reserve of gas sets the price.
    assert column("side_payments", "amount_eur", resource="unit-oil") == pytest.approx(
        [700 + (30 + 5 * (94 - 55.001)) / 2]
    )
    between = tables["settlements"].query("counterparty == 'interconnection' and reason != 'exchange'")
    legs = tables["settlements"].query("reason == 'netting_leg' and party == 'south'")
    # The north shares the start of oil. The hub posts that after the last netting.
    for_uplift = sum(column("side_payments", "amount_eur", region="south"))
    assert for_uplift > 100
    unnetted_micro = between.query("party == 'south'")["amount_micro"].sum() - legs["amount_micro"].sum()
    assert unnetted_micro == round(for_uplift * 10**6)


@in_a_browser
def test_the_report_shows_what_the_errors_cost(both, tmp_path):
    result, (text, complaints) = both[0], opened(both[1] / "report.html", tmp_path)
    assert complaints == []
    expected = {
        "planned_eur": result.totals["planned_cost"],
        "forecast_error_eur": result.totals["forecast_error_cost"],
        "co2_t": result.totals["co2_t"],
        "error_mwh/wind": (15 + 15 + 20) / 2,
        "real_time_eur/wind": result.real_time_payments["wind"].sum(),
        "reserve_eur/load": result.reserve_payments[["load-north", "load-south"]].sum().sum(),
    }
    assert {name: float(Shown(text).figures[name]) for name in expected} == pytest.approx(expected, abs=0.01)


def failed(record, region=lambda region: region, **changes):
    """Return the checks that fail if the history of the south is changed."""
    regions = tuple(region(one) if one.name == "south" else one for one in record.regions)
    record = replace(record, regions=regions, **changes)
    parts = PositionChecks(record), DayAheadChecks(record, is_finished=True), MoneyChecks(record)
    for part in parts:
        part.run()
    return {check.name for part in parts for check in part.checks if check.failures}


def on_day(change):
    def changed(region):
        days = {span: change(day) for span, day in region.day_ahead.days.items()}
        return replace(region, day_ahead=replace(region.day_ahead, days=days))

    return changed


@pytest.mark.parametrize(
    ("change", "checks"),
    [
        (lambda priced: priced, set()),
        (moved("load-south", "power_w", 0, 1), {"positions", "position_payments"}),
        (moved("unit-gas", "power_w", 0, M), {"positions", "position_payments"}),
        (moved("unit-gas", "up_w", 1, -1000), {"positions"}),
        (repriced("row_prices", 0, M // 100), {"positions"}),
        (repriced("reserve_prices", 1, -M // 10), {"positions"}),
        (
            lambda one: replace(one, prices=(("south", more(one.prices[0][1], 1, 1)),)),
            {"positions", "position_payments"},
        ),
    ],
)
def test_the_verification_refuses_a_changed_position_award_or_price(record, change, checks):
    found = failed(
        record, on_day(lambda day: replace(day, planned=replace(day.planned, priced=change(day.planned.priced))))
    )
    assert checks <= found
    assert bool(checks) == bool(found)


def test_the_verification_refuses_a_bid_that_nobody_registered(record):
    def without_load(day):
        return replace(day, offered={name: one for name, one in day.offered.items() if name != "load-south"})

    assert failed(record, on_day(without_load)) == {"positions"}


@pytest.mark.parametrize("field", ["day_ahead", "bought_back", "reserve", "reserve_charge"])
def test_the_verification_refuses_a_payment_of_one_more_micro_unit(record, field):
    def paid_more(region):
        interval, (line, *others) = max(region.day_ahead.settled.items())
        settled = region.day_ahead.settled | {interval: [replace(line, **{field: getattr(line, field) + 1}), *others]}
        return replace(region, day_ahead=replace(region.day_ahead, settled=settled))

    assert failed(record, paid_more) >= {"position_payments", "neutral_accounts"}


def test_the_verification_refuses_transfers_for_a_result_that_a_region_has_not_signed(record):
    signed = [one for one in record.hub.results if one.region != "south"]
    assert failed(record, hub=replace(record.hub, results=signed)) == {"transfers"}


@pytest.mark.heavy
def test_each_region_finds_its_flows_without_the_others(record, tmp_path):
    for region in record.regions:
        check_region_alone(record, region.name, tmp_path / region.name)
        assert create_report(tmp_path / region.name, print)[0].passed
