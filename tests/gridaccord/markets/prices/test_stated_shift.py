"""A stated phase shift counts by default."""

from math import radians

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of
from topology.csv_folder import write_csv_folder

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")
# The shift moves 43.63 MW to the other line, so only 112.73 MW of coal can cross.
COAL_MW = 2 * (100 - 1000 * radians(5) / 2)
COST = 20 * COAL_MW + 60 * (150 - COAL_MW)


def shifted():
    units = {"coal": ("a", "coal", 0, 500, 0, 20), "gas": ("b", "gas", 0, 500, 0, 60)}
    lines = dict.fromkeys(("one", "two"), ("a", "b", 0.1, 100))
    market = market_of({"a": "north", "b": "south"}, units, {"demand:b": [150, 150]}, lines)
    return market.with_tables(branches=market.tables["branches"].assign(shift_deg=[5, 0]))


def test_the_shift_of_a_table_counts():
    result = shifted().study().simulate()
    assert result.totals["production_cost"] / 2 == pytest.approx(4490.66, abs=0.01)
    assert "phase-shift-ignored" not in codes_of(result.diagnostics)


@pytest.mark.parametrize(("convention", "cost"), [("matpower", COST), ("pglib", 3000)])
def test_a_written_folder_keeps_its_convention(convention, cost, tmp_path):
    write_csv_folder(shifted().study().case.with_convention(convention), tmp_path / "case")
    assert ga.read_case(tmp_path / "case").grid.convention == convention
    assert gridaccord("clear", tmp_path / "case", "--json").json["production_cost"] == pytest.approx(cost)
