"""PSS/E and CGMES files give the flows of powsybl's DC load flow."""

import math
import sys
from dataclasses import replace
from pathlib import Path
from zipfile import ZipFile

import pypowsybl
import pytest

from tests.topology.imports.flows import ac_voltages_pu, flows_mw, powsybl_flows_mw
from topology.case_files import case_files, read_case
from topology.errors import GridError
from topology.imports.draft import Draft
from topology.imports.powsybl import buses_of, case_of, import_powsybl, load_network

RAW = Path(__file__).with_name("two_buses.raw").read_text()
SHIFTER = """1,2,0,'2',1,1,1,0,0,2,'',1,1,1.0
0.0,0.2,100.0
1.05,0.0,3.0,60.0,60.0,60.0,0,0,1.1,0.9,1.1,0.9,33,0,0.0,0.0,0.0
1.0,0.0
"""


@pytest.fixture
def read_raw(tmp_path):
    def read(text):
        (tmp_path / "GRID.RAW").write_text(text, encoding="cp1252", newline="\r\n")
        return read_case(tmp_path / "GRID.RAW")

    return read


@pytest.mark.parametrize("separator", [",", " "])
def test_raw_buses_keep_their_numbers_names_and_areas(read_raw, separator):
    grid = read_raw(RAW.replace("'SOUTH',220.0,1,1", "'SÜD/A 1',220.0,1,7").replace(",", separator)).grid
    assert [(bus.id, bus.name, bus.area) for bus in grid.buses] == [("1", "NORTH", "1"), ("2", "SÜD/A 1", "7")]
    assert flows_mw(grid, [("1", 80)]) == pytest.approx({"L-1-2-1": 80})
    assert grid.branches[0].ratings.normal_mw == 100


def test_raw_taps_and_shifts_count(read_raw):
    grid = read_raw(RAW.replace("transformers follow\n", f"\n{SHIFTER}")).grid
    shifter_mw = 100 * (0.8 * 0.1 - math.radians(3)) / (0.1 + 0.2 * 1.05)
    assert flows_mw(grid, [("1", 80)]) == pytest.approx({"L-1-2-1": 80 - shifter_mw, "T-1-2-2": shifter_mw})
    assert grid.branches[1].ratings.normal_mw == 60


def test_an_isolated_bus_is_left_out(read_raw):
    case = read_raw(RAW.replace("'SOUTH',220.0,1", "'SOUTH',220.0,4"))
    assert ([bus.id for bus in case.grid.buses], case.grid.branches) == (["1"], ())
    assert "1 isolated bus of type 4 is left out (2)" in case.warnings


def test_raw_version_35(tmp_path):
    pypowsybl.network.create_ieee14().save(tmp_path / "grid.raw", "PSS/E")
    assert ",35," in (tmp_path / "grid.raw").read_text()[:40]
    ours, theirs = powsybl_flows_mw(
        pypowsybl.network.load(tmp_path / "grid.raw"), read_case(tmp_path / "grid.raw").grid
    )
    assert len(ours) == 20
    assert ours == pytest.approx(theirs, abs=1e-4)


def test_unusable_raw_files_are_refused(read_raw, monkeypatch):
    for text, cause in (
        (RAW.partition("1,2,'1'")[0], "ends before its last section"),
        (RAW.replace("33", "30"), "version 30 is not supported"),
        (RAW.replace("80.0", "much"), "cannot be read"),
    ):
        with pytest.raises(GridError, match=cause):
            read_raw(text)
    monkeypatch.setitem(sys.modules, "pypowsybl", None)
    assert len(read_raw(RAW).grid.buses) == 2
    with pytest.raises(GridError, match="pip install pypowsybl"):
        load_network(b"", ".zip", Path("grid.zip"), "")


@pytest.mark.slow
@pytest.mark.parametrize("sample", ["ieee14", "eurostag_tutorial_example1_with_tie_lines_and_areas"])
def test_cgmes_flows_are_powsybls(tmp_path, sample):
    getattr(pypowsybl.network, f"create_{sample}")().save(tmp_path / "grid.zip", "CGMES")
    grid = read_case(tmp_path / "grid.zip").grid
    ours, theirs = powsybl_flows_mw(pypowsybl.network.load(tmp_path / "grid.zip"), grid)
    assert ours == pytest.approx(theirs, abs=1e-4)
    assert max(ours.values()) > 100


@pytest.mark.slow
def test_three_windings_phase_shifters_and_boundary_points():
    network = pypowsybl.network.create_micro_grid_be_network()
    grid = case_of(network, buses_of(network), Draft(Path("be"))).grid
    # powsybl's DC load flow ignores the conductance of shunts.
    grid = replace(grid, buses=tuple(replace(bus, shunt_mw=0) for bus in grid.buses))
    ours, theirs = powsybl_flows_mw(network, grid)
    assert ours == pytest.approx(theirs, abs=1e-4)
    assert {bus.area for bus in grid.buses} == {"BE"}
    assert all(branch.ratings.normal_mw for branch in grid.branches)


@pytest.mark.slow
def test_a_boundary_point_gets_no_guessed_limit_of_voltage():
    network = pypowsybl.network.create_micro_grid_be_network()
    data = case_of(network, buses_of(network), Draft(Path("be"))).reactive
    points = [bus for bus in data.buses if bus.endswith(":boundary")]
    assert min(data.bus(bus).max_voltage_pu for bus in points) > 1.1
    assert data.without_limits.isdisjoint(points)


@pytest.mark.slow
def test_a_tie_line_between_380_and_400_kv_is_one_line():
    network = pypowsybl.network.create_micro_grid_be_network()
    network.merge(pypowsybl.network.create_micro_grid_nl_network())
    grid = case_of(network, buses_of(network), Draft(Path("both"))).grid
    grid = replace(grid, buses=tuple(replace(bus, shunt_mw=0) for bus in grid.buses))
    ours, theirs = powsybl_flows_mw(network, grid)
    assert ours == pytest.approx(theirs, abs=1e-2)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("is_tie", [False, True])
def test_a_line_between_380_and_400_kv_does_not_transform(tmp_path, is_tie):
    """410 kV feed 500 MW and 100 Mvar over 3 + j30 ohm, and about 399 kV arrive."""
    network = pypowsybl.network.create_empty()
    levels = {"id": ["A", "B"], "substation_id": ["a", "b"], "topology_kind": ["BUS_BREAKER"] * 2}
    network.create_substations(id=["a", "b"])
    network.create_voltage_levels(**levels, nominal_v=[380, 400])
    network.create_buses(id=["1", "2"], voltage_level_id=["A", "B"])
    control = {"target_p": 500, "target_v": 410, "voltage_regulator_on": True}
    network.create_generators(id="g", voltage_level_id="A", bus_id="1", min_p=0, max_p=900, **control)
    network.create_loads(id="l", voltage_level_id="B", bus_id="2", p0=500, q0=100)
    if is_tie:
        for level, bus in ("A1", "B2"):
            half = {"r": 1.5, "x": 15, "g": 1e-5, "b": 2e-4, "p0": 0, "q0": 0, "pairing_key": "X"}
            network.create_boundary_lines(id=f"half{bus}", voltage_level_id=level, bus_id=bus, **half)
        network.create_tie_lines(id="tie", boundary_line1_id="half1", boundary_line2_id="half2")
        case = case_of(network, buses_of(network), Draft(tmp_path))
    else:
        ends = {"voltage_level1_id": "A", "bus1_id": "1", "voltage_level2_id": "B", "bus2_id": "2"}
        network.create_lines(id="line", r=3, x=30, g1=1e-5, g2=1e-5, b1=2e-4, b2=2e-4, **ends)
        network.save(tmp_path / "grid.zip", "CGMES")
        case = read_case(tmp_path / "grid.zip")
    pypowsybl.loadflow.run_ac(network)
    true_kv = network.get_buses().v_mag["B_0"]
    assert 400 * ac_voltages_pu(case)["B_0"] == pytest.approx(true_kv, abs=0.5 if is_tie else 0.01)
    assert sum(case.reactive.conductance_pu.values()) == pytest.approx(2e-5 * (380 if is_tie else 400) ** 2 / 100)


@pytest.mark.heavy
def test_a_folder_of_packed_profiles(tmp_path):
    pypowsybl.network.create_four_substations_node_breaker_network().save(tmp_path / "grid", "CGMES")
    plain = read_case(tmp_path)
    assert {"HVDC1", "HVDC2"} <= {link.id for link in plain.grid.links}
    for file in case_files(tmp_path):
        with ZipFile(file.with_suffix(".zip"), "w") as archive:
            archive.write(file, file.name)
        file.unlink()
    assert read_case(tmp_path) == plain
    (tmp_path / "grid_SSH.zip").unlink()
    with pytest.raises(GridError, match="has no CGMES profile SSH"):
        read_case(tmp_path)
    (tmp_path / "more.xml").write_text('<!DOCTYPE a><a xmlns="http://iec.ch/TC57/"/>')
    with pytest.raises(GridError, match="has a document type"):
        read_case(tmp_path)


def test_settings_in_the_home_folder_are_not_read():
    pypowsybl.set_config_read(True)
    assert not import_powsybl().is_config_read()
