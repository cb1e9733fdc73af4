"""A run with two stages pays what the study in memory pays, and its units keep their rules in spite of faults."""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.results.table_files import read_tables
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.verification.plans.stores import StoreChecks
from tests.actors.cluster.ray_nodes import wait
from tests.gridaccord.runs import support
from tests.gridaccord.simulation.stages import curved, random_days, two_areas, windy, with_reserve
from tests.gridaccord.simulation.test_two_stages import WIND, assert_within_rules
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow


class Drifting(ga.Strategy):
    """Its offers depend on all earlier calls, in both stages."""

    mark_up = 0

    def offer(self, unit):
        self.mark_up += unit.random.random() + sum(one.profit for one in unit.past[-1:]) / 1e4
        return [(mw, price + self.mark_up + unit.position_mw / 100) for mw, price in unit.cost]


def with_quick_start():
    units = WIND | {"coal": ("north", 10, 60, 20), "turbine": ("south", 20, 80, 60)}
    rules = {
        "turbine": {"on_before": False, "ramp_up_mw_per_h": 900},
        "coal": {"on_before": True, "ramp_up_mw_per_h": 30},
    }
    store = pd.DataFrame({"bus": "south", "max_mwh": 9, "charge_mw": 6, "discharge_mw": 6, "initial_mwh": 5}, ["lake"])
    forecast, actual = (
        {"demand:south": [130, 140, 135], "available:wind": 100},
        {"available:wind": [95, 70, 30, 25, 110, 99]},
    )
    return two_areas(units, forecast, actual, minutes=30, rules=rules, starts={"turbine": 300}, stores=store)


def payments_of(run, load_of):
    """Return what each resource has received on the chains. Side payments name only the region of a consumer."""
    bills, positions, side = (run.tables[name].to_pandas() for name in ("bills", "positions", "side_payments"))
    side["resource"] = side["resource"].fillna(side["region"].map(load_of))
    rows = pd.concat([bills.rename(columns={"paid_micro": "amount_micro"}), positions, side])
    return rows.groupby(rows["resource"].str.removeprefix("unit-"))["amount_micro"].sum() / 1e6


MARKETS = {
    "wind": (windy, {}),
    "reserve": (with_reserve, {}),
    "quick start": (with_quick_start, {"coal": Drifting, "wind": Drifting}),
    "curve": (partial(curved, 5), {}),
    "curve and strategy": (partial(curved, 5), {"gas": Drifting}),
}


@pytest.mark.heavy
@pytest.mark.sample(2, of="name")
@pytest.mark.parametrize("name", MARKETS)
def test_a_run_pays_what_a_simulation_pays(name, tmp_path):
    frames, strategies = MARKETS[name]
    study = ga.Study(frames(), day_ahead=True, organizations=1, devices={"meters": 14})
    wanted, run = study.simulate(strategies, coupled=True), study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, [*run.verification.failures]
    assert run.totals["production_cost_eur"] == pytest.approx(wanted.totals["production_cost"], abs=0.01)
    paid, earned = payments_of(run, {"north": "load-north", "south": "load-south"}), wanted.payments.sum()
    assert paid.reindex(earned.index).to_dict() == pytest.approx(earned.to_dict(), abs=0.01)
    resumed = prepare(ga.read_scenario(tmp_path / "run" / "scenario.yaml"), RunFolder(tmp_path / "run"), resume=True)
    assert resumed.plans[0]["north"].priced


@pytest.mark.processes
def test_a_run_on_ray_that_is_interrupted_pays_what_an_unbroken_one_pays(tmp_path):
    study = ga.Study(with_quick_start(), day_ahead=True, devices={"meters": 14}, market=support.PATIENT)
    whole, output = study.run(output=tmp_path / "whole", in_process=True), tmp_path / "broken"
    process = support.start_run(scenario := tmp_path / "whole/scenario.yaml", output)

    def is_halfway():
        return process.poll() is not None or support.of_kind(support.events(output), "interval_opened", number=3)

    try:
        wait(is_halfway, "the fourth interval", support.WITHIN_S)
    finally:
        process.terminate()
        process.wait(support.WITHIN_S)
    assert len(support.of_kind(support.run(scenario, output, "--in-process", "--resume"), "run_started")) == 2
    broken = SimpleNamespace(tables=read_tables(output / "tables"))
    paid, wanted = (payments_of(run, {"north": "load-north", "south": "load-south"}) for run in (broken, whole))
    assert paid.to_dict() == pytest.approx(wanted.to_dict(), abs=0.01)


@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_units_and_stores_keep_their_limits_if_a_fault_changes_the_dispatch(tmp_path):
    frames, faults = random_days(0, hours=6), [{"kind": "islanded", "region": "south", "interval": 2, "intervals": 2}]
    study = ga.Study(
        frames,
        day_ahead=True,
        organizations=1,
        devices={"meters": 20},
        forecast_errors={"available": 0.3},
        faults=faults,
    )
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, [*run.verification.failures]
    assert_within_rules(frames, run, 1)
    assert run.verification.check("stored_energy").checked == 6

    record = read_run(tmp_path / "run")
    (south,) = (region for region in record.regions if region.name == "south")
    for interval, found in south.schedules.items():
        rows = tuple(replace(row, power_w=9 * 10**6) if "lake" in row.resource else row for row in found.schedule.rows)
        south.schedules[interval] = replace(found, schedule=replace(found.schedule, rows=rows))
    (checks := StoreChecks(record)).run()
    # The store begins with 20 MWh, and loses 10 MWh in each hour.
    assert [one.interval for one in checks.checks[0].failures] == sorted(south.schedules)[2:]
