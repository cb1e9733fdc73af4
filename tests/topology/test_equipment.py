"""Tap changers, ranges and curves in the folder `ac`, and how the AC power flow follows them."""

import pytest

from tests.support.diagnostics import raised
from tests.topology.imports.flows import ac_voltages_pu
from tests.topology.imports.test_account import frame, pandapower, saved
from topology.ac.newton import NoSolutionError
from topology.case_files import read_case
from topology.errors import GridError
from topology.plausibility import voltage_warnings

TAPS = "id,min_voltage_pu,max_voltage_pu,step,min_position,max_position\n"
DROOP = "id,voltage_pu,power_mvar\n"
RANGES = "id,min_mvar,max_mvar\n"


def case_with(folder, **files):
    """Return a line with a load and a solar park at its end, which has 1.016 pu."""
    (folder / "ac").mkdir(exist_ok=True)
    for name, text in files.items():
        saved(folder / "ac" / f"{name}.csv", text + "\n")
    return read_case(pandapower(folder, sgen=frame(bus=[1], p_mw=[50])))


def test_a_set_point_acts_like_fixed_reactive_power(tmp_path):
    offering = case_with(tmp_path, ranges=RANGES + "sgen_0,-30,30")
    fixed = case_with(tmp_path, units=RANGES + "sgen_0,-20,-20")
    assert ac_voltages_pu(offering, unit_mvar={"sgen_0": -20}) == ac_voltages_pu(fixed) != ac_voltages_pu(offering)


def test_a_steep_curve_has_a_steady_state(tmp_path):
    case = case_with(tmp_path, curves=DROOP + "sgen_0,1.004,0\nsgen_0,1.005,-100")
    assert 1.004 < ac_voltages_pu(case)["1"] < 1.005


@pytest.mark.parametrize(("start", "highest", "position"), [(0, 9, 2), (3, 9, 3), (8, 9, 4), (0, 1, 1)])
def test_a_tap_changer_stops_in_its_band_or_at_its_end(tmp_path, start, highest, position):
    untapped_pu = ac_voltages_pu(case_with(tmp_path))["1"]
    case = case_with(tmp_path, taps=f"{TAPS}line_0,0.97,1.0,0.01,-9,{highest}")
    voltage_pu = ac_voltages_pu(case, tap_positions={"line_0": start})["1"]
    assert voltage_pu == pytest.approx(untapped_pu / (1 + position / 100), abs=1e-3)


@pytest.mark.slow
def test_a_hunting_tap_changer_is_named(tmp_path):
    with pytest.raises(NoSolutionError, match="line_0 never comes to rest"):
        ac_voltages_pu(case_with(tmp_path, taps=TAPS + "line_0,0.999,1.001,0.05,-2,2"))


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("taps", TAPS + "line_0,0.98,1.02,2.5,-2,2", "0.025 for 2.5 %"),
        ("taps", TAPS + "line_0,225,235,0.025,-2,2", "per unit"),
        ("taps", TAPS + "line_0,0.98,1.02,0.025,1,5", "position 0 is outside"),
        ("ranges", RANGES + "sgen_0,1,-1", "above max_mvar"),
        ("ranges", RANGES + "ext_grid_0,-1,1", "holds a voltage"),
        ("curves", DROOP + "sgen_0,1,0\nsgen_0,1.05,3", "rise with the voltage"),
        ("curves", DROOP + "sgen_0,1,0\nsgen_0,1,-3", "two points"),
        ("curves", DROOP + "sgen_0,1,", "the same two columns"),
        ("curves", "id,power_mw,power_factor\nsgen_0,1,95", "such as 0.95"),
        ("parts", "id,bus,demand_mw\nsgen_0,1,-3", "its own id"),
    ],
)
def test_wrong_equipment_is_refused(tmp_path, name, text, problem):
    error = case_with(tmp_path, **{name: text}).reactive.error
    assert f"{name}.csv: line 2" in error
    assert problem in error


@pytest.mark.parametrize("series", ["voltage_pu:sgen_0", "unit_mvar:ext_grid_0"])
def test_a_series_that_contradicts_its_unit_is_refused(tmp_path, series):
    saved(tmp_path / "series.csv", f"time,{series}\n2030-01-01T00:00Z,1\n")
    with pytest.raises(GridError, match="varies, but the unit holds"):
        case_with(tmp_path)


@pytest.mark.parametrize(("limit", "warns"), [(20, False), (20_000, True)])
def test_a_range_in_kvar_gets_a_warning(tmp_path, limit, warns):
    case = case_with(tmp_path, ranges=f"{RANGES}sgen_0,-{limit},{limit}")
    assert ("in kvar" in str([*voltage_warnings(case.operated_with((), False, True))])) == warns


def test_a_curve_in_kvar_is_refused(tmp_path):
    assert "give Mvar, not kvar" in case_with(tmp_path, curves=DROOP + "sgen_0,1,0\nsgen_0,1.05,-20000").reactive.error


@pytest.mark.parametrize("name", ["taps.csv", "ac/taps.xlsx"])
def test_a_misplaced_table_is_named(tmp_path, name):
    (tmp_path / "ac").mkdir()
    saved(tmp_path / name, TAPS)
    (warning,) = voltage_warnings(case_with(tmp_path).operated_with((), False, True))
    assert warning.message.endswith(f"1 file is ignored ({name})")
    assert raised("reactive-file-misplaced", [warning]).subjects == (name,)
