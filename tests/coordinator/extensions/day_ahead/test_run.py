"""A run of two planned days that is interrupted in between: its tables, and what its verification refuses."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.extensions.day_ahead.history import DayAheadHistory, PlannedDay
from coordinator.scheduling.model import Unit
from gridaccord.report.day_ahead import day_ahead_figures
from gridaccord.results.collect import RunRecord
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.verification.plans.plans import DayAheadChecks
from tests.coordinator.extensions.day_ahead.support import DEMAND_MW, scenario_file
from tests.gridaccord.runs.support import interrupt, of_kind, run
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow

M = 10**6


def write_two_days(folder: Path) -> Path:
    """Write the scenario with intervals of 12 hours, a store, and a unit that must run over midnight."""
    scenario, times = (
        scenario_file(folder),
        [f"2030-01-0{day}T{hour}:00:00+00:00" for day in "12" for hour in ("00", "12")],
    )
    files = {
        "series.csv": "time,demand:e\n" + "".join(f"{at},{mw}\n" for at, mw in zip(times, DEMAND_MW, strict=True)),
        "commitment/series.csv": "time,reserve\n" + "".join(f"{at},10\n" for at in times),
        "commitment/units.csv": "id,min_up_h,on_before\ngas,36,false\n",
        "stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw,charge_efficiency\nlake,w,60,5,5,0.9\ndam,e,60,5,5,0.9\n",
        "cost_polynomials.csv": "unit,c0,c1\ncoal,0,10\ngas,100,30\noil,0,90\npeat,0,95\n",
    }
    for name, text in files.items():
        (folder / "case" / name).write_text(text, encoding="utf-8")
    return scenario


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a verified run that was interrupted during the first interval of its second day."""
    base = tmp_path_factory.mktemp("planned")
    scenario, output = write_two_days(base), base / "run"
    interrupt(scenario, output, in_interval=2)
    assert len(of_kind(run(scenario, output, "--in-process", "--resume"), "run_started")) == 2
    return output


@pytest.fixture(scope="module")
def record(folder: Path) -> RunRecord:
    return read_run(folder)


def test_a_unit_runs_over_midnight_and_consumers_cover_its_loss(folder: Path) -> None:
    tables = read_tables(folder / FOLDER)
    gas = [row for row in tables["commitment"].to_pylist() if row["resource"] == "unit-gas"]
    assert [row["on"] for row in gas] == [False, True, True, True]
    assert [row["switching_cost_eur"] for row in gas] == [0, 200, 0, 0]
    assert gas[3]["scheduled_mw"] == 30, "it is not needed, but has not run for 36 hours yet"
    paid = [row for row in tables["side_payments"].to_pylist() if row["region"] == "east"]
    # On the second day gas sets the price of 30 at first, and then sells its minimum at the price of coal, 10.
    assert [row["amount_eur"] for row in paid if row["resource"] == "unit-gas"][1] == 24 * 100 + 12 * 30 * 20
    assert sum(row["amount_micro"] for row in paid) == 0
    figures = day_ahead_figures(tables)
    assert figures is not None
    assert figures["areas"]["east"] == {
        "starts": 1,
        "switching_micro": 200 * M,
        "paid_micro": sum(max(0, row["amount_micro"]) for row in paid),
    }
    checked = {row["check"]: row["checked"] for row in tables["checks"].to_pylist()}
    assert min(checked["commitments"], checked["unit_limits"], checked["side_payments"]) > 0


def failed(record: RunRecord, change: Callable[[RegionHistory], RegionHistory]) -> set[str]:
    """Return the checks that fail if the history of the east is changed."""
    regions = tuple(change(one) if one.name == "east" else one for one in record.regions)
    checks = DayAheadChecks(replace(record, regions=regions), is_finished=True)
    checks.run()
    return {check.name for check in checks.checks if check.failures}


def on_last_day(change: Callable[[PlannedDay], PlannedDay | None]) -> Callable[[RegionHistory], RegionHistory]:
    def changed(region: RegionHistory) -> RegionHistory:
        (first, kept), (last, day) = region.day_ahead.days.items()
        new = change(day)
        return replace(region, day_ahead=DayAheadHistory({first: kept} | ({last: new} if new else {})))

    return changed


def with_gas(
    day: PlannedDay, *, registers: bool = True, plan: dict[str, object] | None = None, **limits: object
) -> PlannedDay:
    """Change the model of the east's gas unit, or its plan."""
    planned = day.planned
    unit, oil = planned.assets.units  # Oil is planned, because it holds reserve.
    own, oil_plan = planned.plan.units
    registered = day.registered[unit.name]
    assert isinstance(registered, Unit)
    assets, new = replace(planned.assets, units=(replace(unit, **limits), oil)), replace(own, **(plan or {}))
    return replace(
        day,
        planned=replace(planned, assets=assets, plan=replace(planned.plan, units=(new, oil_plan))),
        registered=day.registered | ({unit.name: replace(registered, **limits)} if registers else {}),
    )


def one_more_micro(day: PlannedDay) -> PlannedDay:
    consumer, unit, oil = day.lines or ()
    return replace(
        day, lines=[replace(consumer, amount=consumer.amount - 1), replace(unit, amount=unit.amount + 1), oil]
    )


@pytest.mark.heavy(keep=["<lambda>-commitments1"])
@pytest.mark.parametrize(
    ("change", "check"),
    [
        (lambda day: None, "commitments"),
        (lambda day: replace(day, lines=None), "commitments"),
        (lambda day: with_gas(day, registers=False, min_down=2), "commitments"),
        (lambda day: with_gas(day, plan={"on": (True, False)}), "commitments"),
        (lambda day: with_gas(day, plan={"on": (True, False)}), "unit_limits"),
        (lambda day: with_gas(day, plan={"reserve_w": (60 * M, 0)}), "unit_limits"),
        (lambda day: with_gas(day, ramp_up_w=M), "unit_limits"),
        (lambda day: with_gas(day, ramp_down_w=M), "unit_limits"),
        (lambda day: replace(day, planned=replace(day.planned, reserve_w=(500 * M, 0))), "unit_limits"),
        (one_more_micro, "side_payments"),
    ],
)
def test_the_verification_refuses_a_changed_day(
    record: RunRecord, change: Callable[[PlannedDay], PlannedDay | None], check: str
) -> None:
    assert failed(record, on_last_day(lambda day: day)) == set()
    assert check in failed(record, on_last_day(change))


@pytest.mark.heavy(keep=["unit-gas-30000000"])
@pytest.mark.parametrize(("resource", "lowest_w"), [("unit-gas", 30 * 10**6), ("storage-dam", -5 * 10**6)])
def test_the_verification_refuses_a_schedule_a_kilowatt_below_the_band(
    record: RunRecord, resource: str, lowest_w: int
) -> None:
    def lowered(region: RegionHistory) -> RegionHistory:
        last, found = max(region.schedules.items(), key=lambda item: item[0])
        rows = tuple(
            replace(row, power_w=lowest_w - 1000) if row.resource == resource else row for row in found.schedule.rows
        )
        return replace(
            region, schedules=region.schedules | {last: replace(found, schedule=replace(found.schedule, rows=rows))}
        )

    assert "unit_limits" in failed(record, lowered)
