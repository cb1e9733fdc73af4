"""pandapower networks clear to the results that pandapower saved in them."""

import json
import sys
from pathlib import Path

import pytest

from tests.gridaccord.support import gridaccord
from tests.topology.imports.flows import flows_mw
from topology.ac.power_flow import Dispatch, ac_flow
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.errors import GridError

MESHED, TWO_BUSES = (Path(__file__).with_name(f"{name}.json") for name in ("meshed", "two_buses"))
NET = json.loads(MESHED.read_text())["_object"]


def column(table, name, net=NET):
    frame = json.loads(net[table]["_object"])
    return [row[frame["columns"].index(name)] for row in frame["data"]]


def test_two_buses():
    assert gridaccord("clear", TWO_BUSES, "--json").json["objective"] == pytest.approx(3400)


def test_cost_and_prices_are_pandapowers():
    result = gridaccord("clear", MESHED, "--json").json
    prices = column("res_bus", "lam_p")[:7]
    assert result["objective"] == pytest.approx(NET["optimal_cost"])
    assert (result["lmp_min"], result["lmp_max"]) == pytest.approx((min(prices), max(prices)), abs=1e-3)
    assert result["congested"]


def test_flows_are_pandapowers():
    injections_mw = [
        ("1", column("res_gen", "p_mw")[0]),
        ("2", -column("res_load", "p_mw")[-1]),
        ("3", -column("res_dcline", "p_to_mw")[0]),
        ("0", column("res_ext_grid", "p_mw")[0] - column("res_dcline", "p_from_mw")[0] + 0.5),
        *zip("45", column("res_sgen", "p_mw"), strict=True),
    ]
    ours = flows_mw(read_case(MESHED).grid, injections_mw)
    for kind, side, leg in (
        ("line", "from", ""),
        ("impedance", "from", ""),
        ("trafo", "hv", ""),
        ("trafo3w", "hv", ":hv"),
    ):
        for index, flow_mw in enumerate(column(f"res_{kind}", f"p_{side}_mw")):
            circuits = (f"{kind}_{index}{leg}", f"{kind}_{index}{leg}:2")
            assert sum(ours.get(name, 0) for name in circuits) == pytest.approx(flow_mw or 0, abs=1e-4)


def test_a_network_for_power_flows_keeps_its_set_points(tmp_path):
    (tmp_path / "net.json").write_text(TWO_BUSES.read_text().replace("poly_cost", "x").replace("max_p_mw", "y"))
    assert [unit.max_mw for unit in read_case(tmp_path / "net.json").grid.resources] == [1000, 0]


def test_modules_that_a_file_names_are_not_imported(tmp_path, monkeypatch):
    (tmp_path / "named_in_a_file.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "meshed.json").write_text(MESHED.read_text().replace("pandas.core.frame", "named_in_a_file"))
    assert read_case(tmp_path / "meshed.json") == read_case(MESHED)
    assert "named_in_a_file" not in sys.modules


REFUSED = {
    "is not a pandapower network in JSON": "[" * 100_000,
    "no table of buses": "{}",
    "pandapower 1": '{"sn_kva": 1000}',
    "line 0: length_km is not a number": TWO_BUSES.read_text().replace("length_km", "length"),
    "would change active power: tcsc: 1": TWO_BUSES.read_text().replace('"line"', '"tcsc"'),
}


@pytest.mark.parametrize("cause", REFUSED)
@pytest.mark.usefixtures("deep_recursion")
def test_unusable_files_are_refused(tmp_path, cause):
    (tmp_path / "net.json").write_text(REFUSED[cause])
    with pytest.raises(GridError, match=cause):
        read_case(tmp_path / "net.json")


def test_voltages_and_losses_are_those_of_runpp(tmp_path):
    path = MESHED.with_name("feeder.json")
    net, case = json.loads(path.read_text())["_object"], read_case(path)
    write_csv_folder(case, tmp_path / "converted")
    for one in (case, read_case(tmp_path / "converted")):
        unit_mw = {unit.id: unit.saved_mw or 0.0 for unit in one.grid.resources}
        demand_mw = {bus.id: bus.demand_mw for bus in one.grid.buses}
        injection_mw = {bus: -power_mw for bus, power_mw in demand_mw.items()}
        for unit in one.grid.resources:
            injection_mw[unit.bus] += unit_mw[unit.id]
        flow = ac_flow(one.grid, one.reactive, Dispatch(injection_mw, demand_mw, unit_mw), pytest.fail)
        voltages = [abs(flow.voltage_pu[str(bus)]) for bus in range(8)]
        assert voltages == pytest.approx(column("res_bus", "vm_pu", net), abs=2e-5)
        supplied_mva = complex(*(column("res_ext_grid", name, net)[0] for name in ("p_mw", "q_mvar")))
        assert flow.entering_mva["trafo3w_0:hv"][0] == pytest.approx(supplied_mva, abs=0.01)
        assert not list(one.reactive.guesses(one.grid))
