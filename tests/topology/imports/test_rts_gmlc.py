"""Tables in the layout of RTS-GMLC give their grid, costs, stores and series."""

import pytest

from tests.support.diagnostics import raised
from tests.topology.imports.flows import flows_mw
from topology.case_files import case_files, read_case
from topology.errors import GridError
from topology.grid import RESERVE, Commitment, ReserveOffer, ReserveRow, StoreRow, UnitRules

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


COMMITTED = WHOLE | {
    "gen": "GEN UID,Bus ID,Category,PMax MW,PMin MW,Min Down Time Hr,Min Up Time Hr,Ramp Rate MW/Min,"
    "Start Time Cold Hr,Start Time Warm Hr,Start Time Hot Hr,Start Heat Cold MBTU,Start Heat Warm MBTU,"
    "Start Heat Hot MBTU,Non Fuel Start Cost $,Fuel Price $/MMBTU,Output_pct_0,HR_avg_0,"
    "Emissions CO2 Lbs/MMBTU,MW Inj\n"
    "coal,1,Coal,200,40,4,8,2,12,6,2,300,200,100,7,2,1,10000,200,90\nwind,2,Wind,50,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0\n",
    "bus": "Bus ID,MW Load,Area\n1,10,1\n2,30,2\n",
    "reserves": "Reserve Product,Timeframe (sec),Requirement (MW),Eligible Device SubCategories,Direction,"
    "Eligible Regions\n"
    'Spin,600,1,"(Coal,CSP)",Up,1\nReg,300,1,"(Coal)",Up,"(1,2)"\nFlex,300,4,"(Coal)",Up,\nLower,300,9,"(Coal)",Down,\n',
    "timeseries_pointers": WHOLE["timeseries_pointers"] + "DAY_AHEAD,Reserve,Spin,Requirement,1,../Series/spin.csv\n"
    "DAY_AHEAD,Reserve,Reg,Requirement,1,../Series/reg.csv\n",
    "../Series/spin": "Year,Month,Day,Period,Spin\n2020,1,1,1,3\n2020,1,1,2,5\n",
    "../Series/reg": f"Year,Month,Day,{','.join(map(str, range(1, 25)))}\n2020,1,1,1,2{',0' * 22}\n",
}


def test_rules_reserves_and_emissions(tmp_path):
    case = read_case(written(tmp_path, COMMITTED))
    starts = (4, 207), (6, 407), (12, 607)
    rules = UnitRules("coal", 8, 4, max_reserve_mw=20, start_costs=starts), UnitRules("wind", max_reserve_mw=0)
    series = {RESERVE: (3 + 1 + 4, 5 + 2 + 4), ("reserve", "Spin"): (3, 5), ("reserve", "down"): (9, 9)}
    reserves = ReserveRow("Spin", areas=("1",)), ReserveRow("down", is_down=True)
    offers = ReserveOffer("coal", down_mw=10), ReserveOffer("wind", down_mw=0)
    assert case.commitment == Commitment(rules, series, reserves, offers)
    assert raised("reserve-series-incomplete", case.diagnostics).subjects == ("Flex", "Lower")
    coal = case.grid.resources[0]
    assert (coal.ramp_mw_per_h, coal.saved_mw, coal.co2_t_per_mwh) == (120, 90, pytest.approx(0.907185))


def test_the_folder_of_commitment_changes_only_what_it_names(tmp_path):
    written(tmp_path, COMMITTED | {"../commitment/starts": "unit,cost\ncoal,50\n"})
    assert read_case(tmp_path).commitment.units[0] == UnitRules("coal", 8, 4, max_reserve_mw=20, start_costs=((0, 50),))


def test_real_time_series_count_if_there_are_no_others(tmp_path):
    pointers = "Simulation,Category,Object,Parameter,Data File\nREAL_TIME,Generator,wind,PMax MW,../Series/day.csv\n"
    day = "Year,Month,Day,Period,wind\n" + "".join(f"2020,1,1,{period},{period % 7}\n" for period in range(1, 289))
    series = read_case(written(tmp_path, WHOLE | {"timeseries_pointers": pointers, "../Series/day": day})).table
    assert ({*series.durations_s}, series.columns["available", "wind"][:3].tolist()) == ({300}, [1, 2, 3])


@pytest.mark.parametrize(
    ("periods", "wanted_mw"), [(24, [30, 50, 50, 50, 30, 0]), (48, [40, 50, 50, 50, 50, 40])], ids=["hours", "halves"]
)
def test_a_tank_keeps_the_inflow_above_the_maximum_until_the_sun_has_set(tmp_path, periods, wanted_mw):
    """The unit has 50 MW, and a tank of 80 MWh that begins with 10. With whole hours, the tank overflows."""
    inflow_mw = [20, 120, 120] + [0] * (periods - 3)
    day = "Year,Month,Day,Period,1,wind\n" + "".join(f"2020,1,1,{n},50,{mw}\n" for n, mw in enumerate(inflow_mw, 1))
    files = {
        "timeseries_pointers": WHOLE["timeseries_pointers"].replace("wind,PMax MW", "tank,Natural_Inflow"),
        "storage": WHOLE["storage"] + "wind,tank,0.08,0.01,head\n",
        "../Series/day": day,
    }
    case = read_case(written(tmp_path, WHOLE | files))
    assert case.table.columns["available", "wind"][:7].tolist() == [*wanted_mw, 0]
    assert raised("reservoir-rule", case.diagnostics).subjects == ("wind",)


def test_a_missing_real_time_file_casts_doubt(tmp_path):
    pointers = WHOLE["timeseries_pointers"] + "REAL_TIME,Generator,wind,PMax MW,50,../Series/day.csv\n"
    case = read_case(written(tmp_path, WHOLE | {"timeseries_pointers": pointers}))
    assert raised("actual-file-missing", case.actual.content[1]).subjects == ("absent.csv",)
