"""Interfaces are read from CSV and MATPOWER files, and a wrong one is refused with its place."""

import pytest

from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.errors import GridError
from topology.grid import Interface

FILES = {
    "system.csv": "key,value\nbase_mva,100\n",
    "buses.csv": "id,area,demand_mw\nn,north,0\nm,north,0\ns,south,150\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
    "inner,n,m,0.01,0.1,200\nwest,m,s,0.01,0.1,200\neast,s,n,0.01,0.1,200\n",
    "units.csv": "id,bus,min_mw,max_mw\ncoal,n,0,300\ngas,s,0,300\n",
    "cost_polynomials.csv": "unit,c0,c1\ncoal,0,20\ngas,0,50\n",
}
HEADER = "id,branch,weight,min_mw,max_mw\n"
EXPORT = "export,inner,1,,120\nexport,east,-1,,\n"
MATPOWER = """function mpc = small
mpc.version = '2';
mpc.baseMVA = 100;
mpc.bus = [1 3 0 0 0 0 1 1 0 135 1 1.05 0.95; 2 1 150 0 0 0 2 1 0 135 1 1.05 0.95];
mpc.gen = [1 0 0 0 0 1 100 1 300 0];
mpc.branch = [1 2 0 0.1 0 200 0 0 0 0 1 -360 360; 2 1 0 0.1 0 200 0 0 0 0 1 -360 360];
mpc.if.map = [{members}];
mpc.if.lims = [{limits}];
mpc = toggle_iflims(mpc, 'on');
"""


def folder_with(path, rows=EXPORT, **more):
    path.mkdir(exist_ok=True)
    for name, text in (FILES | {"interfaces.csv": HEADER + rows} | more).items():
        (path / name).write_text(text)
    return path


def matpower_with(path, members, limits):
    (path / "small.m").write_text(MATPOWER.format(members=members, limits=limits))
    return read_case(path / "small.m")


def test_a_folder_keeps_its_interfaces_and_forgets_those_of_an_earlier_case(tmp_path):
    case = read_case(folder_with(tmp_path / "typed", EXPORT + "west only,west,,-5,unlimited\n"))
    expected = Interface("export", (("inner", 1), ("east", -1)), None, 120), Interface("west only", (("west", 1),), -5)
    assert case.grid.interfaces == expected
    write_csv_folder(case, tmp_path / "written")
    assert read_case(tmp_path / "written").grid.interfaces == expected
    write_csv_folder(read_case(folder_with(tmp_path / "none", "")), tmp_path / "written")
    assert read_case(tmp_path / "written").grid.interfaces == ()


@pytest.mark.parametrize(
    ("rows", "message"),
    [
        ("a,inner,1,,9\na,wast,1,,\n", "line 3: branch 'wast' does not exist"),
        ("a,inner,1,,9\na,west,1,,8\n", "line 3: interface a: max_mw is 8, but 9 in line 2"),
        ("a,inner,1,,9\na,inner,1,,\n", "line 2: interface a: branch inner is listed twice"),
        ("a,inner,50,,9\n", "line 2: interface a: the weight of branch inner is 50; divide all weights"),
        ("a,inner,1,10,9\n", "line 2: interface a: min_mw 10 is above max_mw 9"),
    ],
)
def test_a_wrong_interface_is_refused_with_its_line(tmp_path, rows, message):
    with pytest.raises(GridError, match=f"interfaces.csv.*{message}"):
        read_case(folder_with(tmp_path, rows))


def test_an_interface_without_a_limit_is_reported(tmp_path):
    assert "1 interface has no limit (a)" in read_case(folder_with(tmp_path, "a,inner,,,\n")).warnings


def test_matpower_counts_a_negative_branch_backwards(tmp_path):
    case = matpower_with(tmp_path, "1 1; 1 -2; 2 1", "1 -Inf 120")
    assert case.grid.interfaces == (Interface("1", (("1", 1), ("2", -1)), None, 120),)
    assert "1 interface without a row in mpc.if.lims is ignored (2)" in case.warnings


@pytest.mark.parametrize(
    ("members", "limits", "message"),
    [
        ("1 3", "1 0 1", "mpc.if.map row 1: there is no branch 3"),
        ("1 1", "2 0 1", "mpc.if: interface 2: it has no branch"),
        ("1 1", "1 0 1; 1 0 2", "id 1 is used twice"),
        ("1 1", "1 0", "mpc.if.lims row 1: has 2 columns instead of 3"),
    ],
)
def test_wrong_interfaces_of_matpower_are_refused(tmp_path, members, limits, message):
    with pytest.raises(GridError, match=message):
        matpower_with(tmp_path, members, limits)
