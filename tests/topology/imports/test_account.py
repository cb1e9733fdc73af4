"""In each format, an unknown record gets a message, and all that is read survives `convert`."""

import io
import json
import math
import re
from dataclasses import replace
from zipfile import ZipFile

import pypowsybl
import pytest

from tests.gridaccord.support import gridaccord
from tests.topology.imports.pandapower_files import frame
from tests.topology.imports.raw_files import raw
from tests.topology.imports.test_rts_gmlc import WHOLE, written
from tests.topology.pypsa.support import WITHOUT_ADVICE, network_at
from topology.account import Entry, Use
from topology.case_files import LARGEST_TEXT_BYTES, read_case
from topology.csv_folder import write_csv_folder
from topology.errors import GridError
from topology.grid import BusData, Ratings, UnitData, UnitRules
from topology.imports.draft import Draft
from topology.imports.powsybl import buses_of, case_of

pytestmark = WITHOUT_ADVICE
MATPOWER = """function mpc = small
mpc.version = '2'; mpc.baseMVA = 100;
mpc.bus = [1 3 0 0 0 0 1 1 0 230 1 1.1 0.9; 2 1 80 20 0 5 1 1 0 230 1 1.1 0.9];
mpc.gen = [1 81 0 50 -50 1.03 100 1 200 10];
mpc.branch = [1 2 0.01 0.1 0.04 100 0 0 0 0 1 -360 360];
mpc.gencost = [2 1500 20 2 30 0];
"""


def saved(path, text):
    path.write_text(text)
    return path


def pandapower(path, parallel=1, **changes):
    line = {"length_km": [10], "r_ohm_per_km": [0.1], "x_ohm_per_km": [0.4], "c_nf_per_km": [10], "max_i_ka": [0.5]}
    net = {
        "bus": frame(vn_kv=[110, 110], max_vm_pu=[1.08, 2]),
        "ext_grid": frame(bus=[0], vm_pu=[1.02]),
        "load": frame(bus=[1], p_mw=[60], q_mvar=[9], profile=["H0"]),
        "line": frame(from_bus=[0], to_bus=[1], max_loading_percent=[100], parallel=[parallel], **line),
    }
    return saved(path / "net.json", json.dumps(net | changes))


def pypsa(path, set_mw=300, **line):
    network = network_at()
    network.add("Bus", ["a", "b"], v_nom=220, v_mag_pu_set=1.02, v_mag_pu_min=0.9, v_mag_pu_max=1.1)
    network.add("Generator", "coal", bus="a", p_nom=500, marginal_cost=20, p_set=set_mw, control="Slack")
    network.add("Load", "town", bus="b", p_set=300, q_set=40)
    network.add("Line", "ab", bus0="a", bus1="b", r=6, x=40, b=1e-4, s_nom=800, **line)
    network.export_to_csv_folder(path / "net")
    return path / "net"


def cgmes(path, change=lambda text: text):
    grid, at = pypowsybl.network.create_empty("plant"), {"voltage_level_id": "level", "bus_id": "bar"}
    grid.create_substations(id="site", country="DE")
    grid.create_voltage_levels(id="level", substation_id="site", topology_kind="BUS_BREAKER", nominal_v=110)
    grid.create_buses(id="bar", voltage_level_id="level")
    grid.create_loads(id="town", p0=150, q0=30, **at)
    for name in ("left", "right"):
        grid.create_generators(
            id=name, min_p=0, max_p=100, target_p=50, target_v=112.2, voltage_regulator_on=True, **at
        )
    with ZipFile(io.BytesIO(grid.save_to_binary_buffer("CGMES").getvalue())) as source:
        for name in source.namelist():
            saved(path / name, change(source.read(name).decode()))
    return path


def pglib_uc(path, **more):
    wind = {"power_output_minimum": [0], "power_output_maximum": [9], "curtailment_cost": 5}
    instance = {"time_periods": 1, "demand": [5], "reserves": [0], "thermal_generators": {}}
    return saved(path / "uc.json", json.dumps(instance | {"renewable_generators": {"wind": wind}} | more))


def csv_folder(path):
    write_csv_folder(read_case(saved(path / "small.m", MATPOWER)), path / "case")
    saved(path / "case" / "units.csv", "id,bus,min_mw,max_mw,colour\ngen1,1,10,200,red\n")
    return saved(path / "case" / "flywheels.csv", "id\n1\n").parent


def with_object(text):
    return lambda profile: (
        profile.replace("</rdf:RDF>", f"{text}</rdf:RDF>") if "cim:Substation " in profile else profile
    )


FLYWHEEL = (
    '<cim:Flywheel rdf:ID="_wheel"/><cim:Terminal rdf:ID="_plug">'
    '<cim:Terminal.ConductingEquipment rdf:resource="#_wheel"/></cim:Terminal>'
)
POINTERS = "timeseries_pointers"
REPORTED = {
    "mpc.colour": lambda path: saved(path / "a.m", f"{MATPOWER}mpc.colour = [1];"),
    "mpc.bus: 1 column is ignored (column 18)": lambda path: saved(
        path / "a.m", MATPOWER.replace("1.1 0.9", "1.1 0.9 0 0 0 0 7")
    ),
    "flywheels.csv": csv_folder,
    "units.csv: 1 column is ignored (colour)": csv_folder,
    "lines: 1 column is ignored (colour)": lambda path: pypsa(path, colour="red"),
    "does not know: 1 entry is ignored (flywheels.csv)": lambda path: (
        saved(pypsa(path) / "flywheels.csv", "name\nA\n").parent
    ),
    "ext_grid: 1 column is ignored (colour)": lambda path: pandapower(path, ext_grid=frame(bus=[0], colour=["red"])),
    "owners: 1 entry is ignored (owners_0)": lambda path: pandapower(path, owners=frame(name=["city"])),
    "Weather: 1 entry is ignored (rain)": lambda path: cgmes(path, with_object('<cim:Weather rdf:ID="_rain"/>')),
    "bus.csv: 1 column is ignored (colour)": lambda path: written(
        path, WHOLE | {"bus": "Bus ID,MW Load,Colour\n1,20,red\n2,80,\n"}
    ),
    "renewable_generators: 1 column is ignored (curtailment_cost)": pglib_uc,
}
REFUSED = {
    "mpc.storage": lambda path: saved(path / "a.m", f"{MATPOWER}mpc.storage = [2 30];"),
    "flywheel: 1 entry (flywheel_0)": lambda path: pandapower(path, flywheel=frame(bus=[1], p_mw=[30])),
    "unknown section flywheel": lambda path: saved(path / "a.raw", raw({"FLYWHEEL": "2,'1',30"})),
    "Flywheel: 1 entry (wheel)": lambda path: cgmes(path, with_object(FLYWHEEL)),
    "series of Rating: 1 entry (ns)": lambda path: written(
        path, WHOLE | {POINTERS: f"{WHOLE[POINTERS]}DAY_AHEAD,Branch,ns,Rating,1,../Series/day.csv\n"}
    ),
    "storage_units: 1 entry (lake)": lambda path: pglib_uc(path, storage_units={"lake": {}}),
}


@pytest.mark.heavy(keep=["owners: 1 entry is ignored (owners_0)"])
@pytest.mark.parametrize("text", REPORTED)
def test_an_unknown_record_is_reported(tmp_path, text):
    case = read_case(REPORTED[text](tmp_path))
    assert [warning for warning in case.warnings if " ignored (" in warning and text in warning]
    assert Use.UNUSED in {entry.use for entry in case.account}


@pytest.mark.slow
@pytest.mark.parametrize("text", REFUSED)
def test_an_unknown_record_with_power_is_refused_unless_allowed(tmp_path, text):
    path = REFUSED[text](tmp_path)
    with pytest.raises(GridError, match=f"would change active power: .*{re.escape(text)}.*allow_unread"):
        read_case(path)
    ignored = text.replace("1 entry", "1 ignored entry would change active power")
    assert [warning for warning in read_case(path, allow_unread=True).warnings if ignored in warning]


@pytest.mark.slow
def test_validate_shows_the_account(tmp_path):
    file = saved(tmp_path / "a.raw", raw({"GNE": "'A','model',1,2,0,0,0", "ZONE": "1,'NORTH'"}))
    shown = gridaccord("validate", file, "--allow-unread")
    assert {"bus: used: 3 in all", "GNE device: not used, changes active power: 1 in all"} <= {*shown.out.splitlines()}
    account = gridaccord("validate", file, "--allow-unread", "--json").json["account"]
    assert Entry("zone", "NAME", Use.NO_EFFECT, 1)[:4] in [tuple(entry.values())[:4] for entry in account]
    for command in (("validate", file), ("clear", file), ("convert", file, tmp_path / "folder")):
        assert (gridaccord(*command).code != 0, gridaccord(*command, "--allow-unread").code) == (True, 0)


@pytest.mark.parametrize("name", ["a.m", "a.raw", "a.json"])
def test_a_huge_file_is_refused_unread(tmp_path, name):
    with (tmp_path / name).open("wb") as stream:
        stream.truncate(LARGEST_TEXT_BYTES + 1)
    with pytest.raises(GridError, match="is larger than 500 MB"):
        read_case(tmp_path / name)


@pytest.mark.parametrize(
    ("make", "bus", "unit", "saved_mw"),
    [
        (lambda path: saved(path / "a.m", MATPOWER), BusData(20, 5, 0.9, 1.1), UnitData(1.03, -50, 50), 81),
        (lambda path: saved(path / "a.raw", raw()), BusData(20, 0, 0.9, 1.1), UnitData(1.02, -40, 60), 100),
        (pandapower, BusData(9), UnitData(1.02), None),
        pytest.param(pypsa, BusData(40, 0, 0.9, 1.1), UnitData(1.02), 300, marks=pytest.mark.heavy),
        (cgmes, BusData(30), UnitData(1.02), 50),
    ],
)
def test_the_operating_point_survives_convert(tmp_path, make, bus, unit, saved_mw):
    case = read_case(path := make(tmp_path))
    first = case.grid.resources[0]
    assert (case.reactive.bus(case.load_buses[0]), first.saved_mw) == (bus, saved_mw)
    assert case.reactive.units[first.id] == pytest.approx(unit)
    assert gridaccord("convert", path, tmp_path / "folder").code == 0
    again = read_case(tmp_path / "folder")
    assert (again.reactive, again.grid.resources, again.has_costs) == (
        case.reactive,
        case.grid.resources,
        case.has_costs,
    )


def test_faulty_reactive_data_leaves_the_market_alone(tmp_path):
    case = read_case(saved(tmp_path / "a.m", MATPOWER.replace("50 -50", "-50 50")))
    assert "QMIN is above QMAX" in case.reactive.error
    assert case.commitment.units == (UnitRules("gen1", stop_cost=20, start_costs=((0, 1500),)),)


@pytest.mark.slow
def test_the_circuits_of_a_line_fail_alone(tmp_path):
    saved(tmp_path / "series.csv", "time,element,id,value_mw\n2030-01-01T00:00Z,rating,line_0,100\n")
    single, double = (read_case(pandapower(tmp_path, parallel)) for parallel in (1, 2))
    (line,) = single.grid.branches
    assert double.grid.branches == (line, replace(line, id="line_0:2"))
    assert [row[2:] for row in double.series] == [("line_0", 50), ("line_0:2", 50)]
    assert [*double.reactive.charging_pu.values()] == [single.reactive.charging_pu["line_0"]] * 2
    (shed,) = gridaccord("clear", tmp_path / "net.json", "--security", "n-1", "--json").json["shed"]
    assert shed["mw"] == pytest.approx(10)


@pytest.mark.heavy
def test_a_pypsa_network_clears_at_its_optimum(tmp_path):
    """The line carries 100 of the 300 MW from coal at 20, and gas at 70 gives the rest."""
    network = network_at()
    network.add("Bus", ["a", "b"], v_nom=220)
    network.add("Generator", ["coal", "gas"], bus=["a", "b"], p_nom=500, marginal_cost=[20, 70])
    network.add("Load", "town", bus="b", p_set=300)
    network.add("Line", "ab", bus0="a", bus1="b", x=40, s_nom=100)
    network.export_to_csv_folder(tmp_path)
    cleared = gridaccord("clear", tmp_path, "--prices", "--json").json
    assert cleared["objective"] == pytest.approx(100 * 20 + 200 * 70)
    assert [price["lmp"] for price in cleared["prices"]] == pytest.approx([20, 70])


@pytest.mark.heavy
def test_pypsa_has_resistances_and_circuits(tmp_path):
    case = read_case(path := pypsa(tmp_path, math.nan, num_parallel=2))
    assert [one.ratings for one in case.grid.branches] == [Ratings(400)] * 2
    result = gridaccord("clear", path, "--losses", "--json").json
    sent_mw = result["objective"] / 20
    assert sent_mw - 300 == pytest.approx(6 * ((sent_mw + 300) / 2 / 220) ** 2, rel=1e-3)
    assert gridaccord("convert", path, tmp_path / "again.nc").code == 0
    again = read_case(tmp_path / "again.nc").grid.branches[0]
    assert again.resistance_pu == pytest.approx(case.grid.branches[0].resistance_pu)


@pytest.mark.slow
def test_machines_share_the_limits_of_their_unit(tmp_path):
    def joined(text):
        text = re.sub(r'(?s)<cim:GeneratingUnit rdf:\w+="#?_right_\w+">.*?</cim:GeneratingUnit>', "", text)
        return re.sub(r'"#_right_(GU\w*)"', r'"#_left_\1"', text)

    assert [unit.max_mw for unit in read_case(cgmes(tmp_path, joined)).grid.resources] == [50, 50]


def test_a_dcline_without_a_limit_has_none(tmp_path):
    path = pandapower(tmp_path, dcline=frame(from_bus=[0], to_bus=[1], p_mw=[5]))
    assert read_case(path).grid.links[0].max_mw == 1000


@pytest.mark.parametrize("separators", [(",", ":"), (", ", ": ")], ids=["as pandas writes", "with spaces"])
def test_simbench_profiles_become_series(tmp_path, separators):
    times = [f"30.10.2016 {clock}" for clock in ("01:30", "02:00", "02:30", "02:00")]
    load = frame(time=times, H0_pload=[0.5, 1, 0, 1], H0_qload=[1, -1, 0, 2])
    profiles = {"load": load, "renewables": frame(time=times, PV=[0, 0.5, 1, 0])}
    profiles["storage"] = frame(time=times, PV=[-1] * 4)  # A store's profile may have the name of a generator's.
    for table in profiles.values():
        table["_object"] = json.dumps(json.loads(table["_object"]), separators=separators)
    sgen = frame(bus=[1, 1], p_mw=[8, 3], profile=["PV", None])
    case = read_case(pandapower(tmp_path, sgen=sgen, profiles=profiles))
    assert (case.table.times[-1], case.table.steps_s) == ("2016-10-30T02:00:00+01:00", (1800,) * 3)
    assert {key: values.tolist() for key, values in case.table.columns.items()} == {
        ("demand", "1"): [30, 60, 0, 60],
        ("demand_mvar", "1"): [9, -9, 0, 18],
        ("available", "sgen_0"): [0, 4, 8, 0],
        ("must_take", "sgen_0"): [0, 4, 8, 0],
        ("must_take", "sgen_1"): [3] * 4,
    }


@pytest.mark.parametrize(
    ("factor", "problem"), [(None, "has gaps"), (float("nan"), "has gaps"), ("high", "cannot be read")], ids=str
)
def test_a_simbench_profile_without_a_number_is_refused(tmp_path, factor, problem):
    load = frame(time=["01.07.2016 12:00", "01.07.2016 13:00"], H0_pload=[0.5, factor])
    with pytest.raises(GridError, match=problem):
        read_case(pandapower(tmp_path, profiles={"load": load}))


@pytest.mark.slow
def test_cgmes_has_emergency_ratings_and_boundary_points(tmp_path):
    grid = pypowsybl.network.create_eurostag_tutorial_example1_with_tie_lines_and_areas()
    line = "NHV2_NLOAD"
    limits = {"acceptable_duration": [-1, 1200, 600, 10], "value": [100.0, 110.0, 120.0, 500.0], "name": [*"abcd"]}
    grid.create_loading_limits(element_id=[line] * 4, side=["ONE"] * 4, type=["APPARENT_POWER"] * 4, **limits)
    case = case_of(grid, buses_of(grid), Draft(tmp_path))
    assert next(one.ratings for one in case.grid.branches if one.id == line) == Ratings(100, 110, 120)
    grid.save(tmp_path / "a.zip", "CGMES")
    assert ("EquivalentInjection", "", Use.USED, 4) in [entry[:4] for entry in read_case(tmp_path / "a.zip").account]


def test_a_phase_shifter_of_cgmes_has_the_range_of_its_steps(tmp_path):
    grid = pypowsybl.network.create_four_substations_node_breaker_network()
    grid.update_phase_tap_changer_steps(id="TWT", position=0, alpha=-50)
    branches = case_of(grid, buses_of(grid), Draft(tmp_path)).grid.branches
    assert {line.id: line.shift_range_deg for line in branches if line.shift_range_deg} == {"TWT": (-42.8, 50)}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("values", "warns"),
    [
        ({"exponentModel": "false", "pConstantPower": 1, "pConstantCurrent": 0, "pVoltageExponent": 2}, False),
        ({"exponentModel": "false", "qConstantImpedance": 1}, True),
        ({"exponentModel": "true", "pVoltageExponent": 2}, True),
    ],
)
def test_a_cgmes_load_of_constant_power_is_fully_modelled(tmp_path, values, warns):
    tag = "cim:LoadResponseCharacteristic"
    attributes = "".join(f"<{tag}.{name}>{value}</{tag}.{name}>" for name, value in values.items())
    case = read_case(cgmes(tmp_path, with_object(f'<{tag} rdf:ID="_homes">{attributes}</{tag}>')))
    assert [entry.use is Use.AC_ONLY for entry in case.account if "homes" in entry.examples] == [warns]


def test_a_null_frequency_is_refused(tmp_path):
    with pytest.raises(GridError, match="f_hz is null"):
        read_case(pandapower(tmp_path, f_hz=None))
