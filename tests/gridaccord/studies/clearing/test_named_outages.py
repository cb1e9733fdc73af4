"""Branches that fail together, from a user's files to the result. Three equal lines of 100 MW feed 150 MW."""

import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.saved_points import RAW
from tests.gridaccord.studies.clearing.test_limits import UNITS, cleared, coupled, hourly, verified_run, written
from tests.gridaccord.support import gridaccord
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.errors import GridError
from topology.grid import NamedOutage

TOWER = "tower,branch,a\ntower,branch,b\n"
COST = 100 * 20 + 50 * 50


def corridor(path, outages=TOWER, group=""):
    return written(
        path,
        buses="id,area,demand_mw\nn,north,0\ns,south,150\n",
        branches="id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw,outage_group\n"
        f"a,n,s,0,0.1,100,{group}\nb,n,s,0,0.1,100,{group}\nc,n,s,0,0.1,100,\n",
        units=UNITS + "coal,n,0,300\ngas,s,0,300\n",
        cost_polynomials="unit,c0,c1\ncoal,0,20\ngas,0,50\n",
        contingencies="id,kind,element\n" + outages,
        series=hourly("demand:s", 150, 150),
    )


@pytest.mark.slow
@pytest.mark.parametrize(("security", "cost"), [("n-1", COST), ("tower", COST), ("a,b,c", 150 * 20)])
def test_a_named_outage_counts_if_it_is_selected(tmp_path, security, cost):
    assert cleared(corridor(tmp_path), "--security", security)["objective"] == pytest.approx(cost, abs=0.01)


def test_branches_of_a_group_fail_together(tmp_path):
    found = gridaccord("clear", corridor(tmp_path, "", "tower"), "--security", "a")
    assert "branch c after the outage of tower" in found.out


@pytest.mark.slow
def test_a_series_survives_a_named_outage(tmp_path):
    assert coupled(corridor(tmp_path), "--security", "tower")["objective"] == pytest.approx(2 * COST, abs=0.01)
    result = ga.Study(tmp_path, security=["tower"]).simulate()
    assert result.dispatch.filter(like="coal").iloc[:, 0].tolist() == pytest.approx([100, 100], abs=1e-3)


@pytest.mark.heavy
def test_a_run_survives_a_named_outage(tmp_path):
    folder = verified_run(corridor(tmp_path / "grid"), "security: [tower]\n")
    intervals = pd.read_parquet(folder / "tables" / "intervals.parquet")
    assert intervals["objective_eur_per_h"].tolist() == pytest.approx([COST, COST], abs=0.01)
    assert set(pd.read_parquet(folder / "tables" / "outages.parquet")["outage"]) == {"tower"}


@pytest.mark.slow
def test_the_market_secures_a_named_outage_of_a_unit_with_a_line(tmp_path):
    """Without gas and one line, two lines carry all 150 MW. Without two lines, the last can serve only 100 MW."""
    found = cleared(corridor(tmp_path / "one", "trip,unit,gas\ntrip,branch,a\n"), "--security", "n-1")
    assert found["objective"] == pytest.approx(150 * 20)
    found = cleared(corridor(tmp_path / "two", TOWER + "tower,unit,gas\n"), "--security", "n-1")
    assert found["shed"] == [{"name": "bus s", "mw": pytest.approx(50)}]


def test_named_outages_are_written_and_read_back(tmp_path):
    write_csv_folder(read_case(corridor(tmp_path / "grid", TOWER + "tower,Unit,gas\n")), tmp_path / "copy")
    assert read_case(tmp_path / "copy").grid.named_outages == (NamedOutage("tower", ("a", "b"), (), ("gas",)),)


@pytest.mark.parametrize(
    ("row", "problem"),
    [
        ("x,branch,gas", "there is no electric branch gas"),
        ("x,link,a", "there is no electric link a"),
        ("x,bus,n", "kind 'bus' is unknown"),
        ("a,branch,b", "already gives this name a meaning"),
    ],
)
def test_a_wrong_outage_is_refused_with_its_place(tmp_path, row, problem):
    with pytest.raises(GridError, match=f"contingencies.csv.*line 2.*{problem}"):
        read_case(corridor(tmp_path, row + "\n"))


def test_outages_beside_another_format_are_not_dropped_silently(tmp_path):
    def unread():
        return [doubt.subjects for doubt in read_case(tmp_path / "a.raw").diagnostics if doubt.code == "misnamed-file"]

    (tmp_path / "a.raw").write_text(RAW)
    (tmp_path / "contingencies.csv").write_text("id,kind,element\n" + TOWER)
    (tmp_path / "costs.csv").write_text("technology,parameter,value,unit\nsolar,lifetime,25,years\n")
    assert unread() == [("contingencies.csv",)]
    (tmp_path / "buses.csv").write_text("id\nn\n")
    assert unread() == []
