"""Earlier releases did not trim the names in CSV files. Their runs keep those names, which their ledgers hold."""

from gridaccord.runs.runner.run_folder import RunFolder
from gridaccord.runs.runner.run_market import stored_market
from gridaccord.scenario.scenario import read_scenario
from tests.gridaccord.runs.runner.support import scenario_file
from topology.case_files import read_case


def test_an_earlier_run_keeps_its_names(tmp_path):
    scenario = read_scenario(scenario_file(tmp_path, intervals=1))
    for file in scenario.case.glob("*.csv"):
        file.write_text(file.read_text().replace("\nG,", "\n Ko\u0308ln ,").replace(",90", ", 90"), "utf-8")
    assert read_case(scenario.case).grid.resources[0].id == "Köln"
    unit = stored_market(RunFolder(tmp_path / "run"), scenario).case.grid.resources[0]
    assert (unit.id, unit.max_mw) == (" Ko\u0308ln ", 90)
