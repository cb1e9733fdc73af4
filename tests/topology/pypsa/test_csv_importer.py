"""A folder that a spreadsheet has saved gives the clean folder's result, or a message with the place."""

import pytest

import gridaccord as ga
from tests.support.diagnostics import raised
from tests.topology.pypsa.support import WITHOUT_ADVICE, cost_of, network_at
from topology.case_files import read_case
from topology.errors import GridError

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE]
UNITS = "name,bus,p_nom,marginal_cost\nhydro,north,1800.5,10.5\ngas,south,200.25,60.25\noil,south,1500,90\n"
CLEAN = {
    "network": "name,pypsa_version\ncase,1.4.0",
    "buses": "name,v_nom\nnorth,380\nsouth,380",
    "generators": UNITS,
    "lines": "name,bus0,bus1,x,s_nom\nl,north,south,10,1000.5",
    "loads": "name,bus\ntown,south",
    "loads-p_set": ",town\n0,1250.5\n1,900.25\n2,1100",
    "snapshots": ",snapshot\n0,2030-03-01 10:00\n1,2030-03-01 11:00\n2,2030-03-01 12:00",
}
SAVED = {
    "german": {name: text.replace(",", ";").replace(".", ",") for name, text in CLEAN.items()},
    "empty rows and a title": {"generators": f"Plants of 2030\n\n{UNITS.replace('p_nom', 'P_nom (MW)')},,,\n,,,\n"},
    "index last": {"loads-p_set": "town,\n1250.5,0\n900.25,1\n1100,2"},
    "one weighting": {
        "snapshots": CLEAN["snapshots"].replace("snapshot", "snapshot,objective").replace(":00", ":00,1")
    },
    "by hand": {"network": None},
    "sorted": {"loads-p_set": ";town\n1;900.25\n2;1100\n0;1250.5"},
    "no index": {
        "loads-p_set": "town\n1250.5\n900.25\n1100",
        "snapshots": "snapshot\n1.3.30 10:00\n1.3.30 11:00\n1.3.30 12:00",
    },
    "names like values": {name: text.replace("north", "NA").replace("town", "01") for name, text in CLEAN.items()},
}


def folder(path, files):
    for name, text in files.items():
        if text:
            (path / f"{name}.csv").write_text(text, encoding="utf-8")
    return path


@pytest.mark.heavy(keep=["sorted", "no index", "names like values"])
@pytest.mark.parametrize("way", SAVED)
def test_a_saved_folder_has_the_clean_cost(tmp_path, way):
    case = read_case(folder(tmp_path, CLEAN | SAVED[way]))
    assert case.table.of_element("demand")["south"].tolist() == [1250.5, 900.25, 1100]
    assert case.table.times[0] == "2030-03-01T10:00:00+00:00"
    assert cost_of(case) == pytest.approx(2901.25 * 10.5 + 299.75 * 60.25 + 49.75 * 90)


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"generators": UNITS.replace("200.25", "n/a")}, "generators.csv.*line 3.*p_nom 'n/a'"),
        ({"generators": UNITS.replace("oil", "gas")}, "line 4.*'gas' is blank or used twice"),
        ({"generators": UNITS.replace("p_nom", "p_nom (kW)")}, "line 1.*has a unit"),
        ({"loads": "name,bus,active\ntown,south,FAUX"}, "line 2.*neither true nor false"),
        ({"loads-p_set": ",town\n0,1"}, "p_set.csv.*1 rows for 3 snapshots"),
    ],
)
def test_a_fault_is_named_with_its_place(tmp_path, files, message):
    with pytest.raises(GridError, match=message):
        read_case(folder(tmp_path, CLEAN | files))


def test_doubtful_dates_and_names_are_reported(tmp_path):
    days = ",snapshot\n0,01/03/2030 00:00\n1,02/03/2030 00:00\n2,03/03/2030 00:00"
    case = read_case(folder(tmp_path, CLEAN | {"snapshots": days, "loads-p_set": ",towm\n0,1\n1,1\n2,1"}))
    assert case.table.times[0].startswith("2030-03-01")
    assert raised("date-order-assumed", case.diagnostics)
    assert raised("misnamed-column", case.diagnostics).subjects == ("towm",)


@pytest.mark.heavy(keep=["files0"])
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize(
    "files",
    [
        {"generators": "name,bus,p_set\nplant,a,100"},
        {"generators": "name,bus,p_set,p_nom\nplant,a,100,200"},
        {"generators": "name,bus,p_set,p_nom\nplant,a,100,200\nroof,c,150,150"},
        {
            "generators": "name,bus,p_set,control\nroof,c,30,PQ\nplant,a,,Slack",
            "storage_units": "name,bus,p_set\nbattery,c,-20",
            "snapshots": CLEAN["snapshots"],
            "loads-p_set": ",town\n0,100\n1,5\n2,60",
        },
    ],
)
def test_a_network_for_a_power_flow_gets_the_voltages_of_pypsa(tmp_path, files):
    ring = {
        "network": CLEAN["network"],
        "buses": "name,v_nom\na,20\nb,20\nc,20",
        "lines": "name,bus0,bus1,x,r\nab,a,b,0.1,0.01\nbc,b,c,0.1,0.01\nca,c,a,0.1,0.01",
        "loads": "name,bus,p_set,q_set\ntown,b,100,100",
    }
    network = network_at(folder(tmp_path, ring | files))
    network.pf()
    voltages_pu = ga.Study(tmp_path).simulate(ac=True).ac.buses["voltage_pu"]
    assert voltages_pu.tolist() == pytest.approx(network.buses_t.v_mag_pu.to_numpy().ravel(), abs=1e-6)


def test_rules_beside_a_network_are_reported_as_unread(tmp_path):
    (tmp_path / "commitment").mkdir()
    case = read_case(folder(tmp_path, CLEAN | {"commitment/reserves": "id,required_mw\nall,30"}))
    assert raised("unused-file", case.diagnostics).subjects == ("commitment/reserves.csv",)


def test_own_columns_and_months_are_read_as_pypsa_reads_them(tmp_path):
    files = {
        "generators": "name,bus,p_nom,marginal_cost,Active,Efficiency (%)\nhydro,north,1800,10,False,90",
        "lines": "name,bus0,bus1,x,s_nom,Type,length (km)\nl,north,south,10,2000,overhead,30",
        "snapshots": ",snapshot\n0,2030-01\n1,2030-02\n2,2030-03",
    }
    result = ga.Study(folder(tmp_path, CLEAN | files)).simulate()
    assert result.totals["production_cost"] == pytest.approx(10 * (1250.5 + 900.25 + 1100))
    assert result.prices.index.month.tolist() == [1, 2, 3]


def test_an_unknown_line_type_is_refused_by_name(tmp_path):
    lines = "name,bus0,bus1,x,s_nom,type\nl,north,south,10,2000,overhead"
    with pytest.raises(GridError, match="lines l: the type 'overhead' is not in line_types"):
        read_case(folder(tmp_path, CLEAN | {"lines": lines}))


def test_a_share_may_be_a_percentage_but_a_power_may_not(tmp_path):
    case = read_case(folder(tmp_path, CLEAN | {"generators-p_max_pu": ";hydro\n0;25%\n1;12,5 %\n2;1"}))
    assert case.table.of_element("available")["hydro"].tolist() == [450.125, 225.0625, 1800.5]
    with pytest.raises(GridError, match=r"loads-p_set.csv.*line 2.*'25%'"):
        read_case(folder(tmp_path, {"loads-p_set": ",town\n0,25%\n1,1\n2,1"}))


def test_a_blank_weight_is_named_in_its_file(tmp_path):
    snapshots = SAVED["one weighting"]["snapshots"].replace("11:00,1", "11:00,")
    with pytest.raises(GridError, match=r"snapshots.csv.*line 3.*objective is blank"):
        read_case(folder(tmp_path, CLEAN | {"snapshots": snapshots}))
