"""The files of a scenario's `series` reach studies, commands, sweeps and runs."""

from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pytest

import gridaccord as ga
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from tests.gridaccord.inputs.series_files.exports import NINJA, PVGIS, entsoe, plain
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource, SeriesRow

BUSES = (Bus("a", 10, area="x"), Bus("b", 30, area="y"))
UNITS = (Resource("gas", "a", 0, 500), Resource("pv", "b", 0, 50, kind="solar"))
CASE = Case(
    Grid("two", 100, BUSES, (Branch("ab", "a", "b", 0, 0.1, ratings=Ratings(500)),), UNITS), (CostRow("gas", (0, 50)),)
)
SCENARIO = """name: downloads
case: grid
organizations: 1
devices: {meters: 12, flexible_share: 0}
series:
  - {file: grid/load.csv, column: Actual, element: demand, area: all}
  - {file: sun.csv, element: available, id: pv, scale: 50000, shift_years: 2}
"""
GAS_MW = [100 - 35, 120 - 30, 80 - 25]
SUN = {"file": "sun.csv", "element": "available", "id": "pv"}
HALVES = {"file": "halves.csv", "element": "demand", "id": "b"}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_csv_folder(CASE, Path("grid"))
    Path("grid/load.csv").write_text(entsoe("13.06.2025", [12, 13, 14], [100, 120, 80]))
    Path("sun.csv").write_text(PVGIS)
    Path("halves.csv").write_text(plain("UTC,MWh", "11:00,10 11:30,20"))
    Path("study.yaml").write_text(SCENARIO)


@pytest.mark.slow
def test_a_study_joins_files_of_different_zones_and_years():
    study = ga.Study("study.yaml")
    assert study.case.warnings == ()
    assert study.case.table.times[0] == "2025-06-13T12:00:00+02:00"
    assert study.case.table.columns["demand", "a"].tolist() == [25, 30, 20]
    assert study.simulate().dispatch["gas"].tolist() == pytest.approx(GAS_MW)


def test_the_finest_file_sets_the_intervals():
    study = ga.Study(CASE, hours=1, series=[SUN | {"shift_years": 2}, HALVES])
    assert study.scenario.intervals == 2
    assert [values.tolist() for values in study.case.table.columns.values()] == [[0.0006, 0.0006], [20, 40]]
    unused, tiny = study.case.warnings
    assert "only 1 of its 3 hours" in unused
    assert "add a `scale`" in tiny
    assert raised("series-partly-used", [unused]).subjects == ("sun.csv",)
    assert raised("series-far-below-capacity", [tiny]).subjects == ("sun.csv",)


def test_a_case_with_other_series_keeps_its_intervals():
    rows = [SeriesRow(f"2025-06-13T{hour}:00Z", "demand", bus, hour) for hour in (10, 11) for bus in "ab"]
    case = ga.Study(replace(CASE, series=rows), series=[HALVES]).case
    assert [(row.id, row.value_mw) for row in case.series] == [("a", 11), ("b", 30)]
    for words, warning in zip(("1 of the 2 intervals", "averaged", "demand:b"), case.warnings, strict=True):
        assert words in warning
    assert raised("series-averaged", case.diagnostics).subjects == ("halves.csv",)
    assert raised("series-replaced", case.diagnostics).subjects == ("demand:b",)


def test_a_price_becomes_a_cost_per_mwh():
    Path("spot.csv").write_text(plain("Zeit (UTC);Preis (ct/kWh)", "11:00;8,5"))
    study = ga.Study(CASE, series=[{"file": "spot.csv", "element": "marginal_cost", "id": "gas"}])
    assert study.case.table.columns["marginal_cost", "gas"].tolist() == [85]


@pytest.mark.parametrize(
    ("series", "message"),
    [
        ([SUN | {"id": "pv1"}], r"series\[0\].id: there is no unit pv1; did you mean pv"),
        ([SUN | {"element": "availble"}], "did you mean available"),
        ([SUN | {"id": None}], "either `id` or `area`"),
        ([SUN | {"file": "moon.csv"}], "moon.csv: cannot be read"),
        ([HALVES | {"id": None, "area": "z"}], "no bus of area z"),
        ([HALVES | {"scale": 1e6}], "look like kW"),
        ([HALVES, HALVES], "given twice"),
        ([SUN, HALVES], "no time in common .*shift_years"),
    ],
)
def test_a_wrong_entry_is_refused(series, message):
    with pytest.raises(ga.GridAccordError, match=message):
        ga.Study(CASE, series=series)


def read(content, **keys):
    Path("export.csv").write_text(content)
    return ga.Study(CASE, series=[{"file": "export.csv", **keys}]).case


@pytest.mark.parametrize(("zone", "offset"), [("CET/CEST", "+02:00"), ("CET", "+02:00"), ("UTC", "+00:00")])
def test_an_earlier_export_of_generation_has_its_zone_in_each_cell(zone, offset):
    rows = (f'"BZN|XX","03.07.2022 0{at}:00 - 03.07.2022 0{at + 1}:00 ({zone})","n/e","{at}0"\n' for at in (1, 2, 3))
    header = '"Area","MTU","Solar  - Actual Aggregated [MW]","Wind Onshore  - Actual Aggregated [MW]"\n'
    case = read(header + "".join(rows), column="Wind Onshore", element="available", id="pv")
    assert case.table.columns["available", "pv"].tolist() == [10, 20, 30]
    assert case.table.times[0] == f"2022-07-03T01:00:00{offset}"


def prices(header, currency):
    return f"{header}\n" + "".join(
        f'"15.01.2022 0{at}:00 - 15.01.2022 0{at + 1}:00","4{at}.50","{currency}"\n' for at in (0, 1)
    )


def test_an_earlier_export_of_prices_has_a_heading_without_cells():
    export = prices('"MTU (CET/CEST)","Day-ahead Price [EUR/MWh]","Currency","BZN|XX"', "EUR")
    case = read(export, element="marginal_cost", id="gas")
    assert case.table.columns["marginal_cost", "gas"].tolist() == [40.5, 41.5]
    assert not case.warnings


@pytest.mark.parametrize("name", ["Day-ahead Price (PLN/MWh)", "Day-ahead Price [Currency/MWh]"])
def test_another_currency_is_named_unless_it_is_converted(name):
    export = prices(f'"MTU (CET/CEST)","{name}","Currency"', "PLN")
    case = read(export, element="marginal_cost", id="gas")
    assert "prices are in PLN, but were taken as EUR" in raised("series-in-other-currency", case.diagnostics)
    assert not read(export, element="marginal_cost", id="gas", scale=0.23).warnings


def test_a_series_above_the_size_of_its_unit_is_named():
    (warning,) = read(plain("UTC,MW", "11:00,80 12:00,40 13:00,55"), element="available", id="pv").warnings
    assert "it reaches 80 MW, but pv has 50, so 35 MWh are cut off" in raised("series-above-capacity", [warning])


def test_a_series_may_come_from_a_file_for_each_year():
    hours = {"2030": "2030-12-31 22:00,1\n2030-12-31 23:00,2", "2031": "2031-01-01 00:00,3\n2031-01-01 01:00,4"}
    for year, rows in (hours | {"later": "2031-01-01 05:00,5\n2031-01-01 06:00,6"}).items():
        Path(f"{year}.csv").write_text(f"UTC,MW\n{rows}\n")
    series = [HALVES | {"file": f"{year}.csv"} for year in ("2031", "2030", "later")]
    assert ga.Study(CASE, series=series[:2]).case.table.columns["demand", "b"].tolist() == [1, 2, 3, 4]
    assert ga.Study(CASE, series=series, intervals=3).case.table.columns["demand", "b"].tolist() == [1, 2, 3, 4]
    with pytest.raises(ga.GridAccordError, match=r"gap between two files: .* later\.csv has"):
        ga.Study(CASE, series=series)


def test_commands_show_and_convert_the_series():
    assert "80 to 120 MW, 300 MWh" in gridaccord("validate", "study.yaml").err
    gridaccord("convert", "study.yaml", "whole")
    assert ga.read_case("whole").table == ga.Study("study.yaml").case.table


def test_convert_names_the_keys_that_it_leaves_out():
    Path("more.yaml").write_text("{name: more, case: grid, co2_price: 9, losses: true}")
    assert "left out (co2_price, losses)" in gridaccord("convert", "more.yaml", "whole").err


def test_a_download_as_series_csv_points_to_the_key():
    for text in (plain("time,b", "23:00,1 24:00,2"), NINJA.replace("local_time,electricity,wind_speed", "notes,pv,b")):
        Path("grid/series.csv").write_text(text)
        assert any("the key `series`" in warning for warning in ga.read_case("grid").warnings)
    Path("grid/load.csv").replace("grid/series.csv")
    with pytest.raises(ga.GridAccordError, match="the key `series`"):
        ga.read_case("grid")


@pytest.mark.heavy
def test_a_run_resumes_without_its_files_but_not_with_changed_ones():
    prepare(ga.read_scenario("study.yaml"), RunFolder(Path("run")), resume=False)
    Path("sun.csv").write_text(PVGIS.replace("700.0", "701.0"))
    with pytest.raises(ga.GridAccordError, match="other values of series"):
        ga.run("study.yaml", "run", resume=True, in_process=True)
    Path("sun.csv").unlink()
    Path("grid/load.csv").unlink()
    result = ga.run("study.yaml", "run", resume=True, in_process=True)
    assert result.verified
    assert result.dispatch["gas"].tolist() == pytest.approx(GAS_MW)
    assert result.totals["production_cost_eur"] == pytest.approx(50 * sum(GAS_MW))
    moved = RunFolder(Path("run").rename("moved"))
    assert moved.has_chains(ga.read_scenario("moved/scenario.yaml"))


@pytest.mark.processes
@pytest.mark.slow
def test_a_sweep_sends_each_variant_its_own_series():
    plan = ga.make_sweep("growth", ga.Study("study.yaml"), {"series.0.scale": [1, 2]})
    costs = ga.sweep(plan, Path("sweep"), address="local").column("production_cost").to_pylist()
    assert costs == pytest.approx([50 * sum(GAS_MW), 50 * (sum(GAS_MW) + 300)])


def autumn(header: str = "time,MW", hours: str = "00 01 02 03 04 05") -> dict[str, str]:
    """Return the entry of a file for the night in which Berlin's clocks go back. The powers are 1, 2, 3 and so on."""
    rows = (f"2025-10-26 {hour}:00,{power_mw}" for power_mw, hour in enumerate(hours.split(), start=1))
    Path("autumn.csv").write_text("\n".join([header, *rows]))
    return {"file": "autumn.csv", "element": "demand", "id": "b", "time_zone": "Europe/Berlin"}


@pytest.mark.slow
@pytest.mark.parametrize("hours", ["00 01 02 03 04 05", "00 01 04 05 06 07"], ids=["ambiguous", "missing"])
def test_only_the_period_of_the_study_needs_values(hours):
    entry = autumn(hours=hours)
    late = "2025-10-26T04:00+01:00" if "02" in hours else "2025-10-26T06:00+01:00"
    for keys, powers_mw in (({"hours": 2}, [1, 2]), ({"intervals": 1}, [1]), ({"start": late}, [5, 6])):
        study = ga.Study(CASE, series=[entry], **keys)
        with pytest.warns(UserWarning, match="has gaps outside the period of the study"):
            assert (-study.simulate().dispatch["load-b"]).tolist() == powers_mw
    for keys in ({}, {"hours": 3}, {"intervals": 3}, {"start": "2025-10-26T01:00+02:00"}):
        with pytest.raises(
            ga.GridAccordError, match=r"line 4: .*no value for \d h from 2025-10-26T02:00:00\+02.*fill_h"
        ):
            ga.Study(CASE, series=[entry], **keys)


def test_a_filled_gap_casts_doubt_only_on_a_period_that_has_it():
    series = [autumn(hours="05 06 08 09") | {"fill_h": 1, "shift_years": 1, "minutes": 60}]
    assert codes_of(ga.Study(CASE, series=series, hours=3).case.diagnostics) == ["series-gaps-filled"]
    for keys in ({"hours": 2}, {"start": "2026-10-26T08:00+01:00"}):
        (note,) = ga.Study(CASE, series=series, **keys).case.diagnostics
        assert raised("series-gaps-outside-period", [note]).subjects == ("autumn.csv",)


def test_an_ambiguous_hour_is_filled_on_request_and_spoils_no_other_year():
    study = ga.Study(CASE, series=[autumn() | {"fill_h": 2}])
    assert study.case.table.columns["demand", "b"] == pytest.approx([1, 2, 8 / 3, 10 / 3, 4, 5, 6])
    assert any(
        "1 row is left out, as an hour occurs twice as the clocks go back" in text for text in study.case.warnings
    )
    entry = autumn(hours="01 02 02 03")
    Path("autumn.csv").write_text(Path("autumn.csv").read_text() + "\n2026-10-25 02:00,9")
    assert ga.Study(CASE, series=[entry]).case.table.columns["demand", "b"].tolist() == [1, 2, 3, 4]
    assert raised("series-ambiguous-hour", study.case.diagnostics).subjects == ("autumn.csv",)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:sweep sides")
def test_a_sweep_reads_each_side_of_a_gap():
    study = ga.Study(CASE, series=[autumn()], intervals=2)
    sweep = ga.make_sweep("sides", study, {"start": ["2025-10-26T00:00+02:00", "2025-10-26T04:00+01:00"]})
    rows = pa.array(ga.sweep(sweep, "sides", workers=1)["demand_mwh"]).to_pylist()
    assert rows == pytest.approx([2 * 10 + 1 + 2, 2 * 10 + 5 + 6])


def test_a_download_that_is_renamed_to_series_gets_a_warning():
    rows = "01.06.2024 00:00;01.06.2024 00:15;10,25\n01.06.2024 00:15;01.06.2024 00:30;11,5\n13.06.2024 00:30;;12,5\n"
    Path("grid/series.csv").write_text("time;notes;demand:b\n" + rows)
    assert any(
        "like a download in MWh, but its values were read as MW" in text for text in ga.read_case("grid").warnings
    )


@pytest.mark.slow
def test_other_libraries_begin_a_run_again_with_its_copies_of_lost_files():
    prepare(ga.read_scenario("study.yaml"), RunFolder(Path("run")), resume=False)
    manifest = Path("run/manifest.json")
    manifest.write_text(manifest.read_text().replace('"highspy": "', '"highspy": "0.'))
    Path("sun.csv").unlink()
    result = ga.run("study.yaml", "run", resume=True, in_process=True)
    assert result.dispatch["gas"].tolist() == pytest.approx(GAS_MW)
    assert len([*Path("run").rglob("sun.csv")]) == 2
    assert Path("run/earlier/1/consortium").is_dir()
