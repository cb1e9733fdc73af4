"""Tables in the layout of RTS-GMLC give their grid, costs, stores and series."""

import pytest

from tests.topology.imports.flows import flows_mw
from topology.case_files import case_files, read_case
from topology.errors import GridError
from topology.grid import StoreRow

LEAST = {
    "bus": "Bus ID,BaseKV,MW Load,Area\n1,220,0,1\n2,220,80,1\n",
    "branch": "UID,From Bus,To Bus,R,X,Cont Rating\nns,1,2,0,0.1,100\n",
    "gen": "GEN UID,Bus ID,PMax MW,PMin MW\ncoal,1,200,0\n",
}
WHOLE = LEAST | {
    "bus": "Bus ID,MW Load,Area\n1,20,1\n2,80,1\n",
    "gen": "GEN UID,Bus ID,PMax MW,Fuel Price $/MMBTU,Output_pct_0,Output_pct_1,Output_pct_2,HR_avg_0,HR_incr_1,VOM,"
    "Pump Load MW,Storage Roundtrip Efficiency\n"
    "coal,1,200,2,0.25,1,NA,12000,9000,1,0,0\nwind,2,50,0,0,0,NA,0,0,0,0,0\npump,2,30,0,0,0,NA,0,0,0,20,81\n",
    "storage": "GEN UID,Storage,Max Volume GWh,Initial Volume GWh,position\npump,up,0.2,0.1,head\npump,down,1,1,tail\n",
    "timeseries_pointers": "Simulation,Category,Object,Parameter,Scaling Factor,Data File\n"
    "DAY_AHEAD,Area,1,MW Load,100,../SERIES/day.csv\nDAY_AHEAD,Generator,wind,PMax MW,50,../SERIES/day.csv\n"
    "REAL_TIME,Area,1,MW Load,100,../absent.csv\n",
    "../Series/day": "Year,Month,Day,Period,1,wind\n2020,1,1,2,150,7\n2020,1,1,1,50,9\n",
}


def written(path, files):
    for name, text in files.items():
        file = (path / "SourceData" / f"{name}.csv").resolve()
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    return path


def test_three_tables_are_enough(tmp_path):
    grid = read_case(written(tmp_path, LEAST) / "SourceData").grid
    assert (len(grid.buses), flows_mw(grid, [("1", 80)])) == (2, pytest.approx({"ns": 80}))


def test_heat_rates_stores_and_series(tmp_path):
    case = read_case(written(tmp_path, WHOLE))
    assert case.costs[0].points == ((50, 50 * 25), (200, 50 * 25 + 150 * 19))
    assert case.stores == (StoreRow("pump", "2", 200, 20, 30, 0.9, 0.9, initial_mwh=100),)
    assert case.table.times == ("2020-01-01T00:00:00+00:00", "2020-01-01T01:00:00+00:00")
    columns = {key: values.tolist() for key, values in case.table.columns.items()}
    assert columns == {("demand", "1"): [10, 30], ("demand", "2"): [40, 120], ("available", "wind"): [9, 7]}
    assert len(case_files(tmp_path)) == len(WHOLE)


def test_a_pointer_cannot_leave_the_case(tmp_path):
    written(tmp_path, WHOLE)
    pointers = WHOLE["timeseries_pointers"].replace("../", "../../")
    with pytest.raises(GridError, match=r"line 2: .* is not a file of this case"):
        read_case(written(tmp_path / "inner", WHOLE | {"timeseries_pointers": pointers}))
