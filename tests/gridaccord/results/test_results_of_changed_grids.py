"""Hours in which regions have changed their grids are audited, verified and billed on the grid of their time."""

from __future__ import annotations

import pickle
from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.interval.statements.grids import BranchChange, BranchModel, GridChange
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from gridaccord.report.incidents import read_diagnostics, write_warnings
from gridaccord.results.collect import RunRecord
from gridaccord.verification import market_days
from gridaccord.verification.market import MarketChecks
from gridaccord.verification.money import MoneyChecks
from tests.coordinator.interval.test_changing_grids import MW, announce, during, out, rated
from tests.gridaccord.results.own_regions import check_region_alone
from tests.gridaccord.results.run_folders import LOAD, RunMaker
from tests.support.diagnostics import raised
from tests.support.run_records import read_run, table_rows, verify
from topology.dc import RESISTANCE_BITS

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a run of three hours, whose first bill is corrected at the end.

    From the second hour on, a plant has its bus. In that hour a line is out, and a line and a tie-line have low
    ratings. In the third hour, region 2 has an island, and no connection to the hub.
    """
    made = RunMaker.of(3)
    plant = {"unit-quarry": ("quarry", Curve(0, (Step(300 * MW, -5 * 10**6),)))}
    day = [(interval, [first | plant, *others], best) for interval, (first, *others), best in made.day]
    first, *others = made.net.resources
    made.net, made.day = replace(made.net, resources=[first | {"unit-quarry": "quarry"}, *others]), day
    line = BranchChange("new", None, rated("new", 80).limits, BranchModel("quarry", "103", 2000 * MW))
    announce(made.net, 0, GridChange("quarry", day[1][0].start_s, buses=("quarry",), branches=(line,)))
    announce(made.net, 0, during(day[1], out("25"), rated("11", 20)))
    announce(made.net, 2, during(day[1], rated("118", 30)))
    made.couple(0)
    made.couple(1)
    announce(made.net, 1, during(day[2], out("52"), out("63")))
    made.couple(2, without=1)
    made.read_late(0)
    return made.write(tmp_path_factory.mktemp("changed"))


@pytest.fixture(scope="module")
def record(run: Path) -> RunRecord:
    return read_run(run)


def test_every_check_passes(run: Path, record: RunRecord) -> None:
    found = verify(run)
    assert found.passed, [str(failure) for failure in found.failures]
    assert [[region for region, _ in ended.summaries] for ended in record.hub.ended] == [[], [0, 2], [0]]


def test_the_tables_show_the_grid_of_each_hour(record: RunRecord) -> None:
    rows, hours = table_rows(record), [1000 * ended.interval.start_s for ended in record.hub.ended]
    limits_mw = {(hours.index(start), branch): limit for start, branch, *_, limit, _, _ in rows["flows"]}
    found = {
        branch: [limits_mw.get((hour, branch)) for hour in range(3)] for branch in ("25", "11", "118", "new", "52")
    }
    assert found == {
        "25": [500, None, 500],
        "11": [175, 20, 175],
        "118": [500, 30, 500],
        "new": [None, 80, 80],
        "52": [175, 175, None],
    }
    assert [start for start, _, bus, *_ in rows["prices"] if bus == "quarry"] == hours[1:]
    assert [row[5] for row in rows["bills"] if (row[0], row[2]) == (hours[0], LOAD)] == [1, 2]


def test_the_checks_fail_on_a_grid_that_lacks_a_change(record: RunRecord) -> None:
    (own, planned), *others = record.folder.changes
    milder = replace(planned[1], change=replace(planned[1].change, branches=(out("25"),)))
    checks = MarketChecks(
        replace(record, folder=replace(record.folder, changes=((own, (planned[0], milder)), *others)))
    )
    checks.run()
    assert {failure.interval for failure in checks.optimum.failures} == {record.hub.ended[1].interval}


def test_days_that_travel_to_other_processes_get_the_same_findings(record: RunRecord, monkeypatch) -> None:
    """Each hour is a task. The grid lacks a change in the second one, so there are failures to collect."""
    (own, planned), *others = record.folder.changes
    milder = replace(planned[1], change=replace(planned[1].change, branches=(out("25"),)))
    wrong = replace(record, folder=replace(record.folder, changes=((own, (planned[0], milder)), *others)))
    whole, sent = MarketChecks(wrong), []
    whole.run()

    def elsewhere(check, days):
        sent.extend(pickle.loads(pickle.dumps(days)))
        return [pickle.loads(pickle.dumps(check(day))) for day in sent]

    monkeypatch.setattr(market_days, "_DAY_S", 3600)
    assert market_days.checked_market(wrong, elsewhere).findings == whole.findings
    assert whole.optimum.failures
    assert [len(day.regions[0].schedules) for day in sent] == [1, 1, 1]


@pytest.mark.heavy
def test_changed_grids_with_outages_and_losses(tmp_path: Path) -> None:
    """The first hour has a new bus, an island and a low rating. In the second, a change does not reach the hub."""
    made = RunMaker.of(2, secure=True)
    net, day = made.net, made.day
    model = BranchModel("quarry", "103", 2000 * MW, resistance=10**9, can_fail=True)
    line = BranchChange("new", None, rated("new", 80).limits, model)
    announce(net, 0, GridChange("quarry", day[0][0].start_s, buses=("quarry",), branches=(line,)))
    for region, branch in enumerate((out("25"), out("52"), rated("118", 130))):
        announce(net, region, during(day[0], branch))
    made.couple(0)
    announce(net, 1, during(day[1], out("63")))
    made.couple(1, without=1)
    record = read_run(made.write(tmp_path))
    found = [(one.excluded, [region for region, _ in one.summaries]) for one in record.hub.ended]
    assert found == [((), [0, 1, 2]), ((1,), [0])]
    for checks in (MarketChecks(record), MoneyChecks(record)):
        checks.run()
        assert [failure for check in checks.checks for failure in check.failures] == []


@pytest.mark.heavy
def test_a_warning_states_the_losses_that_an_excluded_region_does_not_buy(tmp_path: Path) -> None:
    """The grid loses 112 MW, and the schedules leave 96 MW for that. The neighbours miss some losses too."""
    made = RunMaker.of(2, secure=True)
    made.couple(0)
    made.couple(1, without=1)
    record = read_run(made.write(tmp_path))
    write_warnings(record, verify(tmp_path))
    text = raised("unbought-losses", read_diagnostics(tmp_path))
    outcome = record.outcomes[made.day[1][0]]
    lost_w = record.study.grid.network.resistance / 2.0**RESISTANCE_BITS @ outcome.flow_w**2
    assert float(text.split()[2]) * MW == pytest.approx(lost_w - outcome.injection_w.sum(), abs=0.01 * lost_w)
    assert " at 2020-01-27T08:00:00+00:00. Cause: region 2 cleared its own market" in text


@pytest.mark.heavy
def test_each_region_finds_its_flows_without_the_others(record, tmp_path):
    for region in record.regions:
        check_region_alone(record, region.name, tmp_path / region.name)
