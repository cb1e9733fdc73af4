"""Loads depend on the voltage in the AC check and in the market.

A source of 1 pu feeds 100 MW through a resistance of 0.1 pu. A constant current leaves 0.9 pu, an impedance 1 / 1.1.
"""

import pytest

import gridaccord as ga
from tests.topology.imports.pandapower_files import frame
from tests.topology.imports.test_account import pandapower, saved
from tests.topology.imports.test_feeder_data import converted, one_row
from topology.case_files import read_case
from topology.grid import LoadModel

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")
IMPEDANCE = one_row(bus=1, p_mw=100, const_z_p_percent=100)


def network(folder, lowest_pu=0.8, **tables):
    line = one_row(from_bus=0, to_bus=1, length_km=1, r_ohm_per_km=10, x_ohm_per_km=0.1)
    bus = frame(vn_kv=[100, 100], min_vm_pu=[lowest_pu] * 2, max_vm_pu=[1.1] * 2)
    return pandapower(folder, bus=bus, line=line, ext_grid=one_row(bus=0), **tables)


@pytest.mark.parametrize(
    ("tables", "voltage_pu"),
    [
        ({"load": IMPEDANCE}, 1 / 1.1),
        ({"load": one_row(bus=1, p_mw=100, const_i_percent=100)}, 0.9),
        ({"load": one_row(bus=1, p_mw=50, const_i_p_percent=100), "shunt": one_row(bus=1, p_mw=50)}, 0.95 / 1.05),
        # The battery's power is constant: v (1 - v) / 0.1 = v**2 - 0.4275.
        ({"load": IMPEDANCE, "storage": one_row(bus=1, p_mw=-42.75)}, 0.95),
    ],
)
def test_the_market_and_the_check_find_the_voltage(tmp_path, tables, voltage_pu):
    case = converted(read_case(network(tmp_path, **tables)), tmp_path)
    result = ga.Study(case, voltage=True).simulate(ac=True)
    assert result.voltages["1"].item() == pytest.approx(voltage_pu, abs=1e-5)
    assert result.ac.intervals.lowest_voltage_pu.item() == pytest.approx(voltage_pu, abs=1e-5)


@pytest.mark.heavy
def test_a_run_proves_the_limit_of_an_impedance(tmp_path):
    # 1 / (1 + 0.1 p) = 0.95 allows 52.63 MW. A constant power could have 47.5.
    network(tmp_path, 0.95, load=IMPEDANCE)
    keys = "name: Hour\ncase: net.json\nvoltage: true\norganizations: 1\ndevices: {meters: 3, flexible_share: 0}"
    result = ga.run(saved(tmp_path / "hour.yaml", keys), tmp_path / "out", in_process=True)
    assert result.verified
    assert result.dispatch["load-1"].item() == pytest.approx(-52.63, abs=0.02)


def test_psse_has_the_parts_of_a_load_in_mw(tmp_path):
    records = "1,'A',110,3\n0\n1,'1',1,1,1,50,4,30,2,20,-4\n0\n1,'1',1,0.5,0\n0\n1,'1',100\n0\nQ\n"
    path = saved(tmp_path / "grid.raw", f"0,100,33\n\n\n{records}")
    assert read_case(path).reactive.loads == {"1": LoadModel(0.3, 0.2, 0.2, 0.4, 0.5)}


def test_a_share_in_per_cent_is_refused(tmp_path):
    (tmp_path / "ac").mkdir()
    saved(tmp_path / "ac" / "load_models.csv", "id,impedance_p\n1,40\n")
    assert "such as 0.4 for 40 %" in read_case(network(tmp_path)).reactive.error
