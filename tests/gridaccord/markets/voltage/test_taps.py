"""Tap changers stay where the last interval has left them, by each way in.

In `tap_memory`, the morning load moves the tap to -1, and the busbar then stays in its band. pandapower, run on one
network in order, finds 1.0646 pu at the farm for the 6.56 MW that would be safe at position 0.
"""

import shutil
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

import gridaccord as ga
from coordinator.interval.statements.grids import GridChange
from gridaccord.api.studies import StudyWarning
from gridaccord.cli.consortium.grid_file import TapEntry
from gridaccord.runs.driver import Driver
from tests.gridaccord.markets.support.taps import MEMORY
from tests.gridaccord.runs.support import METERS
from tests.gridaccord.support import gridaccord, rows
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
CURVES = MEMORY.with_name("tap_and_curves")
SAFE_MW = pytest.approx(4.8, abs=0.1)


def with_hours(folder, hours):
    """Return `tap_memory` with this demand and solar power in each hour."""
    case = shutil.copytree(MEMORY, folder / "case")
    times = (datetime(2030, 6, 1, tzinfo=UTC) + timedelta(hours=number) for number in count())
    lines = (f"{next(times).isoformat()},{demand_mw},{solar_mw}\n" for demand_mw, solar_mw in hours)
    (case / "series.csv").write_text("time,demand:busbar,available:solar\n" + "".join(lines))
    return case


@pytest.mark.parametrize("coupled", [False, True])
def test_a_tap_stays_while_its_bus_is_in_the_band(coupled):
    result = ga.Study(MEMORY, voltage=True).simulate(ac=True, coupled=coupled)
    assert list(result.taps["transformer"]) == [-1] * 4
    assert list(result.dispatch["solar"][2:]) == [SAFE_MW] * 2
    assert result.ac.verdict == "within all limits"
    assert result.ac.intervals.highest_voltage_pu.max() == pytest.approx(1.05, abs=1e-4)


def test_couple_keeps_the_position(tmp_path):
    gridaccord("couple", MEMORY, "--voltage", "--output", tmp_path)
    assert [float(row["position"]) for row in rows(tmp_path / "taps.csv")] == [-1] * 4


def test_the_ac_check_remembers_taps_that_the_market_ignores(tmp_path):
    checked = ga.Study(with_hours(tmp_path, [(6, 6.56), (15, 0), (6, 6.56)])).simulate(ac=True).ac
    assert list(checked.intervals.highest_voltage_pu[::2]) == pytest.approx([1.05, 1.0646], abs=2e-4)


@pytest.mark.filterwarnings("error:.*keep a reserve")
def test_no_roof_is_curtailed_after_the_tap_has_stepped_at_dawn():
    result = ga.Study(CURVES, voltage=True).simulate(ac=True)
    assert list(result.taps["to-busbar"]) == [1, 1]
    assert result.dispatch.filter(like="roof").iloc[1].sum() == pytest.approx(0.37055, abs=1e-5)
    assert list(result.lmp.iloc[1]) == pytest.approx([100] * 23)
    assert result.voltages.iloc[1].max() == pytest.approx(1.048, abs=5e-4)


@pytest.mark.heavy
def test_a_fallback_to_a_reserve_is_said(tmp_path):
    case = shutil.copytree(CURVES, tmp_path / "case")
    header, _dawn, noon = (case / "series.csv").read_text().splitlines()
    (case / "series.csv").write_text(f"{header}\n{noon}\n")
    study = ga.Study(case, voltage=True, organizations=["alpha"], devices={"meters": 30})
    with pytest.warns(StudyWarning, match="keep a reserve to their limits, and may curtail"):
        assert raised("feeder-reserve", study.simulate().diagnostics)
    run = ga.run(study.scenario, tmp_path / "run", in_process=True)
    assert "keep a reserve to their limits" in str(run.warnings)


@pytest.mark.heavy
@pytest.mark.parametrize("voltage", [True, False])
def test_parts_carry_a_position_that_their_warm_up_cannot_know(tmp_path, voltage):
    case = with_hours(tmp_path, [(15, 0)] + [(6, 6.56)] * 71)
    study = ga.Study(case, voltage=voltage, part_days=1)
    result = study.simulate(ac=True, output=tmp_path / "study", workers=1)
    assert list(result.dispatch["solar"][1:]) == [SAFE_MW if voltage else 6.56] * 71
    highest_pu = list(result.ac.intervals.highest_voltage_pu[1:])
    assert highest_pu == pytest.approx([1.05 if voltage else 1.0646] * 71, abs=2e-4)


def chain_scenario(folder, hours):
    keys = {"organizations": ["alpha"], "devices": {"meters": METERS, "flexible_share": 0}}
    return ga.Study(with_hours(folder, hours), voltage=True, **keys).scenario


def positions(result):
    assert result.verified, [*result.verification.failures]
    return ga.read_tables(result.folder)["taps"]["position"].to_pylist()


@pytest.mark.heavy
def test_a_resumed_run_keeps_the_position(tmp_path, monkeypatch):
    scenario = chain_scenario(tmp_path, [(15, 0), (6, 8), (6, 8), (6, 8)])
    announce = Driver._announce

    async def interrupt(driver, number, heights):
        if number == 2:
            raise ga.GridAccordError("interrupted")
        await announce(driver, number, heights)

    with monkeypatch.context() as patch:
        patch.setattr(Driver, "_announce", interrupt)
        with pytest.raises(ga.GridAccordError, match="interrupted"):
            ga.run(scenario, tmp_path / "run", in_process=True)
    result = ga.run(scenario, tmp_path / "run", in_process=True, resume=True)
    assert positions(result) == [-1] * 4
    assert list(result.dispatch["solar"][1:]) == [SAFE_MW] * 3


@pytest.mark.heavy
def test_a_report_of_the_operator_counts_once(tmp_path, monkeypatch):
    scenario = chain_scenario(tmp_path, [(15, 0), (6, 8), (6, 8), (15, 0), (6, 8)])

    async def report(driver, number, heights):
        if number == 1:
            taps = (TapEntry(branch="transformer", position=0).change,)
            (region,) = driver._regions.values()
            await region.change_grid(GridChange("report", driver._run.intervals[2].start_s, taps=taps))

    monkeypatch.setattr(Driver, "_announce", report)
    result = ga.run(scenario, tmp_path / "run", in_process=True)
    assert positions(result) == [-1, -1, 0, -1, -1]
    assert result.dispatch["solar"].iloc[2] == pytest.approx(6.56, abs=0.01)
