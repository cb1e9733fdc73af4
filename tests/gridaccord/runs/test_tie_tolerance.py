"""A scenario's tolerance for tie meters reaches the hub."""

import pytest

from tests.gridaccord.runs.test_groups import finished
from tests.support.run_records import read_run


@pytest.mark.slow
def test_the_tolerance_of_a_scenario_turns_tie_meters_on(tmp_path):
    market = {"tie_meters": {"tolerance_per_mille": 25}}
    finished(tmp_path / "one", "--in-process", intervals=1, organizations=1, market=market)
    hub = read_run(tmp_path / "one" / "run").hub
    assert hub.tie_rules.meters.tolerance_per_mille == 25
    (sheet,) = hub.sheets.by_interval.values()
    assert any(declaration.imports_wh for declaration in sheet.declarations.values())
