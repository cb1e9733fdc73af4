"""The security check finds each overload after any outage, and every way in gives the same verdict."""

import io
import json
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.simulation.security import check
from gridaccord.simulation.security.bus_tree import BusTree
from gridaccord.simulation.security.outages import Splits
from gridaccord_base.stamps import Format
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.arrays import component_labels
from topology.case_archive import case_archive, read_case_archive
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Grid, Monitoring, Ratings
from topology.pickup import stays_supplied

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
HOUR = "2030-01-01T00:"
LINES = "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw,rating_c_mw\n"
PLANT_ON_A_SPUR = {
    "system": "key,value\nbase_mva,100",
    "buses": "id,demand_mw\nnorth,0\nsouth,600\nplant,0",
    "branches": f"{LINES}east,north,south,0,0.1,200,220\nwest,north,south,0,0.1,200,220\n"
    "spur,plant,south,0,0.02,500,500",
    "units": "id,bus,min_mw,max_mw\nhydro,north,0,1000\nblock,plant,0,400\ngas,south,0,200",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\nblock,0,20\ngas,0,60",
}
TWO_TRANSFORMERS = {
    "ac/branches": "id,charging_pu\nt1,0\nt2,0",
    "ac/buses": "id,demand_mvar,min_voltage_pu,max_voltage_pu\nhv,0,0.9,1.1\ntown,18,0.95,1.05",
    "ac/units": "id,voltage_pu,min_mvar,max_mvar\ngrid,1.02,,\nengine,1,0,0",
    "branches": f"{LINES}t1,hv,town,0.01,0.4,40,40\nt2,hv,town,0.01,0.4,40,40",
    "buses": "id,demand_mw,base_kv\nhv,0,110\ntown,45,20",
    "cost_polynomials": "unit,c0,c1\ngrid,0,80\nengine,0,200",
    "system": "key,value\nbase_mva,100\nconvention,matpower",
    "units": "id,bus,min_mw,max_mw,slack\ngrid,hv,0,100,true\nengine,town,0,20,false",
}


def written(folder, tables=PLANT_ON_A_SPUR, **changed):
    for name, text in (tables | changed).items():
        file = folder / "case" / f"{name}.csv"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text + "\n")
    return folder / "case"


def study(case, security="n-1", **keys):
    return ga.Study(case, security=security, devices={"flexible_share": 0}, **keys)


def excess_mw(result, *, secured):
    rows = result.security.violations.itertuples()
    return {(row.outage, row.branch): round(row.excess_mw, 2) for row in rows if row.secured == secured}


def test_outages_that_the_market_leaves_out_are_listed_apart(tmp_path):
    """Hydro makes 220 MW, the block 380, and gas is off. Hydro replaces the block, which has only 20 MW of room."""
    result = study(written(tmp_path)).simulate()
    assert (result.security.verdict, result.security.is_secure) == ("secure in part", False)
    overloads = {(outage, line): 300 - 220 for outage in ("spur", "unit-block") for line in ("east", "west")}
    assert excess_mw(result, secured=False) == overloads | {("unit-hydro", ""): 200}
    assert result.security.intervals.to_numpy().tolist() == [[6, 2, 0, 0, 0, 2, 1]]
    statement = "secure against all 2 line outages (not counting 1 that would split the grid)"
    assert result.security.summary["statement"] == statement


def test_a_line_that_is_not_selected_fails_too(tmp_path):
    """A strong western line lets the market import 400 MW, although the eastern one cannot carry them alone."""
    branches = PLANT_ON_A_SPUR["branches"].replace("220\nspur", "600\nspur")
    result = study(written(tmp_path, branches=branches), ["east"]).simulate()
    assert excess_mw(result, secured=False)["west", "east"] == 400 - 220
    assert not excess_mw(result, secured=True)


@pytest.mark.parametrize("many_lines", [0, 500])
def test_an_overload_at_a_penalty_is_not_secure_in_grids_of_any_size(tmp_path, monkeypatch, many_lines):
    monkeypatch.setattr(check, "_MANY_LINES", many_lines)
    case = written(tmp_path, buses="id,demand_mw\nnorth,0\nsouth,900\nplant,0")
    result = study(case, violation_price=2000).simulate()
    assert result.security.verdict == "NOT secure"
    assert excess_mw(result, secured=True) == {("east", "west"): 80, ("west", "east"): 80}


def test_power_that_no_running_unit_can_replace_is_not_secure(tmp_path):
    """At 900 MW, hydro makes at least 300, and the two others are then full."""
    case = written(tmp_path, buses="id,demand_mw\nnorth,0\nsouth,900\nplant,0")
    result = study(case, ["unit-hydro"]).simulate()
    assert result.security.verdict == "NOT secure"
    assert excess_mw(result, secured=True) == {("unit-hydro", ""): 300}
    assert raised("missing-pickup", result.diagnostics).subjects == ("unit-hydro",)


TWO_RESPONDERS = {
    "buses": "id,demand_mw\nnorth,0\nsouth,600\nplant,0",
    "branches": f"{LINES}east,north,south,0,0.1,900,900\nwest,north,south,0,0.1,900,900\n"
    "spur,plant,south,0,0.02,500,500",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\nblock,0,5\ngas,0,60",
}
"""The block makes 200 MW, gas its minimum of 50, and hydro the other 350."""
UNITS = (
    "id,bus,min_mw,max_mw,kind,pickup_share\n"
    "hydro,north,0,1000,{},{}\nblock,plant,0,200,coal,{}\ngas,south,50,110,gas,{}"
)


def missing_after_block_mw(folder, kind, *shares):
    case = written(folder, **TWO_RESPONDERS, units=UNITS.format(kind, *shares))
    return excess_mw(study(case, minimums="kept").simulate(), secured=False).get(("unit-block", ""), 0)


def test_nobody_takes_over_the_part_that_exceeds_the_range_of_a_responder(tmp_path):
    """Gas has half of the remaining shares, and room for 60 of its 100 MW. Hydro has room for all."""
    assert missing_after_block_mw(tmp_path, "gas", 1, 5, 1) == 40


@pytest.mark.parametrize(("kind", "missing_mw"), [("gas", 0), ("wind", 200 - 60)])
def test_without_shares_running_units_respond_by_their_room_unless_they_follow_the_weather(tmp_path, kind, missing_mw):
    assert missing_after_block_mw(tmp_path, kind, "", "", "") == missing_mw


@pytest.mark.parametrize("north_mw", [0, 900])
def test_an_outage_that_only_cuts_off_demand_is_a_note_and_leaves_the_verdict_secure(tmp_path, north_mw):
    """It does not matter which side has more demand."""
    tables = {
        "buses": f"id,demand_mw\nnorth,{north_mw}\nsouth,100",
        "branches": f"{LINES}spur,north,south,0,0.1,200,220",
        "units": "id,bus,min_mw,max_mw,pickup_share\nhydro,north,0,1100,1\ngas,north,10,1100,1",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60",
    }
    result = study(written(tmp_path, **tables), ["n-1"], minimums="kept").simulate()
    assert (result.security.verdict, result.security.summary["cutting_off_demand"]) == ("secure", 1)
    assert raised("outage-cuts-off-demand", result.diagnostics).is_note


def test_a_surplus_fails_no_outage(tmp_path):
    """Without the cable, hydro falls from 150 MW below its minimum of 100 MW. It trips, and no demand is lost."""
    tables = {
        "buses": "id,demand_mw\nnorth,0\nsouth,150",
        "branches": LINES.strip(),
        "links": "id,from_bus,to_bus,min_mw,max_mw\ncable,north,south,150,150",
        "units": "id,bus,min_mw,max_mw,pickup_share\nhydro,north,100,300,1\ngas,south,0,200,1",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60",
    }
    result = study(written(tmp_path, **tables), ["links"], minimums="kept").simulate()
    assert excess_mw(result, secured=True) == {}


def test_a_joint_outage_cuts_off_a_plant_and_opens_a_loop(tmp_path):
    case = written(tmp_path, contingencies="id,kind,element\ntower,branch,spur\ntower,branch,west")
    assert excess_mw(study(case, "east").simulate(), secured=False)["tower", "east"] == 600 - 220


@pytest.mark.parametrize("efficiency", [1, 0.8])
def test_the_lines_take_over_what_a_link_has_delivered(tmp_path, efficiency):
    """Hydro supplies all 600 MW, and without the link the two lines share them."""
    links = f"id,from_bus,to_bus,min_mw,max_mw,efficiency\ncable,north,south,0,500,{efficiency}"
    assert excess_mw(study(written(tmp_path, links=links)).simulate(), secured=False)["link-cable", "east"] == 80


def test_nameplates_and_names_count(tmp_path):
    """The market knows no rating, and imports all 600 MW."""
    case = ga.read_case(written(tmp_path))
    lines = (replace(line, ratings=Ratings(), nameplate_mva=250, name=line.id.title()) for line in case.grid.branches)
    result = study(replace(case, grid=replace(case.grid, branches=tuple(lines)))).simulate()
    by_name_mw = result.security.violations.set_index("description")["excess_mw"]
    assert by_name_mw["branch East (north-south) in the intact grid"] == pytest.approx(50)
    assert by_name_mw["branch East (north-south) after the outage of West"] == pytest.approx(350)


@pytest.mark.parametrize("seed", range(5))
def test_the_tree_finds_the_same_cut_off_buses_as_a_search(seed):
    draw = np.random.default_rng(seed)
    ends = [draw.choice(20, 2, replace=False) for _ in range(18)]
    lines = tuple(Branch(str(number), str(near), str(far), 0, 0.1) for number, (near, far) in enumerate(ends))
    network = build_dc_network(Grid("forest", 100, tuple(Bus(str(bus)) for bus in range(20)), lines))
    demand_w = draw.choice([0.0, 0.0, 1.0, 9.0], 20)
    splits = Splits(network, demand_w)
    for line in range(18):
        part = component_labels(np.delete(network.from_bus, line), np.delete(network.to_bus, line), 20)
        expected = np.flatnonzero(~stays_supplied(network.components, part, demand_w, 20))
        assert sorted(splits.after((line,))[1]) == expected.tolist()


@pytest.mark.parametrize("count", [3, 18, 24, 60])
def test_the_tree_finds_the_same_flows_as_the_whole_linear_system(count):
    """Few lines give only trees, more give several meshes with bridges between them, and many give one mesh."""
    draw = np.random.default_rng(count)
    ends = [draw.choice(20, 2, replace=False) for _ in range(count)]
    lines = (Branch(str(at), str(near), str(far), 0, draw.uniform(0.1, 1)) for at, (near, far) in enumerate(ends))
    network = build_dc_network(Grid("forest", 100, tuple(Bus(str(bus)) for bus in range(20)), tuple(lines)))
    injection_w = draw.normal(0, 1e6, (20, 3))
    assert BusTree(network).flows(injection_w) == pytest.approx(network.transfer.flows(injection_w), abs=1e-3)


@pytest.mark.heavy
def test_commands_and_stored_studies_give_the_verdict_of_python(tmp_path):
    """After the outage of one transformer, pandapower finds 118.8 % and 0.923 pu.

    At 1 MW and 0.4 Mvar, the voltage is 1.02 - 0.4 * 0.004 pu, and 1.077 MVA load the transformer to 2.6 %.
    """
    case = written(tmp_path, TWO_TRANSFORMERS, series=f"time,demand:town\n{HOUR}00:00Z,45\n{HOUR}15:00Z,1")
    result = study(case, voltage=True).simulate(ac=True, output=tmp_path / "study", workers=1)
    assert (result.ac.verdict, result.ac.within_limits, result.security.verdict) == ("NOT passed", False, "NOT secure")
    assert result.ac.outages["highest_loading"].tolist() == pytest.approx([1.188] * 2 + [0.026] * 2, abs=1e-3)
    assert result.ac.outages["lowest_voltage_pu"].tolist() == pytest.approx([0.923] * 2 + [1.018] * 2, abs=1e-3)
    options = ("--security", "n-1", "--voltage", "--ac")
    for printed in (gridaccord("clear", case, *options, "--details"), gridaccord("report", tmp_path / "study")):
        assert "security         NOT secure:" in printed.out
        assert all(finding in printed.out for finding in result.security.findings)
    (coupled,) = gridaccord("couple", case, *options, "--json", "--output", tmp_path / "csv").json["scenarios"]
    assert coupled["security"]["findings"] == result.security.findings
    assert pd.read_csv(tmp_path / "csv/ac_outages.csv")["violated"].tolist() == [True, True, False, False]


@pytest.mark.parametrize(
    ("ratings", "limit_mw"), [((300, 330, 1), 330), ((300, 1, 1), 450), ((300, 1, 300), 300), ((None, None, 1), 1)]
)
def test_an_emergency_rating_below_the_normal_one_is_passed_over(ratings, limit_mw):
    grid = Grid("", 100, (), (), monitoring=Monitoring(emergency_factor=1.5))
    assert grid.emergency_limit_mw(Ratings(*ratings)) == limit_mw


@pytest.mark.slow
def test_a_low_emergency_rating_is_ignored_also_in_a_case_of_format_1(tmp_path):
    case = ga.read_case(written(tmp_path, branches=PLANT_ON_A_SPUR["branches"].replace("220", "1")))
    result = study(case).simulate()
    assert result.dispatch["hydro"].item() == pytest.approx(200)
    assert raised("emergency-rating-below-normal", result.diagnostics).subjects == ("east", "west")
    arrays = dict(np.load(io.BytesIO(case_archive(case, with_actual=False))))
    document = Format("case", 1).stamped({"content": json.loads(arrays["document"].tobytes())["content"]})
    np.savez(tmp_path / "case.npz", **arrays | {"document": np.frombuffer(json.dumps(document).encode(), np.uint8)})
    assert study(read_case_archive(tmp_path / "case.npz")).simulate().dispatch["hydro"].item() == pytest.approx(200)


def double_line(folder, second, town_mw=45, **changed):
    """Two units at one bus both run, and each can replace the other."""
    tables = {
        "branches": f"{LINES}t1,hv,town,0,0.4,200,200\n{second}",
        "buses": f"id,demand_mw,base_kv,name\nhv,0,110,Hill\ntown,{town_mw},20,Town",
        "units": "id,bus,min_mw,max_mw\ngrid,hv,1,200\nengine,hv,1,200",
        "ac/units": "id,voltage_pu\ngrid,1\nengine,1",
        "ac/buses": "id,demand_mvar,min_voltage_pu,max_voltage_pu\nhv,0,0.9,1.1\ntown,0,0.95,1.05",
    }
    return written(folder, TWO_TRANSFORMERS | tables, **changed)


@pytest.mark.parametrize(
    ("ratings", "keys", "unchecked"),
    [("50,50", {}, [0, 0]), (",", {}, [1, 0]), ("30,30", {"monitored": ["t1"]}, [0, 1])],
)
def test_a_verdict_claims_nothing_for_branches_without_a_limit(tmp_path, ratings, keys, unchecked):
    result = study(double_line(tmp_path, f"t2,hv,town,0,0.4,{ratings}"), **keys).simulate(ac=True)
    assert result.security.intervals[["unrated", "unmonitored"]].to_numpy().tolist() == [unchecked]
    assert result.security.verdict == ("secure where checked" if any(unchecked) else "secure")
    assert result.ac.verdict.startswith("within all stated limits" if any(unchecked) else "within all limits")


def test_an_outage_that_breaks_only_a_limit_of_voltage_is_found(tmp_path):
    """Without t1, 50 MW flow through 0.8 pu, so v**2 * (1 - v**2) = 0.4**2, and v**2 = 0.8. Without t2, x is half."""
    result = study(double_line(tmp_path, "t2,hv,town,0,0.8,200,200", 50)).simulate(ac=True)
    assert result.security.verdict == "NOT secure"
    assert result.ac.outages["lowest_voltage_pu"].tolist() == pytest.approx(
        [0.8**0.5, (0.5 + 0.21**0.5) ** 0.5], abs=1e-4
    )


def test_a_joint_outage_that_lowers_a_voltage_is_found(tmp_path):
    """Only t2 remains, as above."""
    lines = "t2,hv,town,0,0.8,200,200\nt3,hv,town,0,0.4,200,200"
    case = double_line(tmp_path, lines, 50, contingencies="id,kind,element\ntower,branch,t1\ntower,branch,t3")
    result = study(case, "tower").simulate(ac=True)
    assert result.ac.outages["lowest_voltage_pu"].tolist() == pytest.approx([0.8**0.5], abs=1e-4)


def test_the_loss_of_a_unit_that_holds_a_voltage_is_found(tmp_path):
    """Without the engine, 200 MW flow through 0.2 pu, which gives the same voltage."""
    units = "id,bus,min_mw,max_mw\ngrid,hv,1,300\nengine,town,100,200"
    result = study(double_line(tmp_path, "t2,hv,town,0,0.4,200,200", 200, units=units), "unit-engine").simulate(ac=True)
    assert result.ac.outages["lowest_voltage_pu"].tolist() == pytest.approx([0.8**0.5], abs=1e-4)


@pytest.mark.slow
@pytest.mark.parametrize("hourly", [False, True])
def test_a_sweep_has_the_verdict_of_each_row(tmp_path, hourly):
    """At the low price, the market lets t2 carry 45 MW after an outage. At the high price, it sheds 15 MW."""
    double_line(tmp_path, "t2,hv,town,0,0.4,30,30")
    (tmp_path / "day.yaml").write_text("name: day\ncase: case\nsecurity: n-1")
    sweep = {
        "name": "prices",
        "scenario": "day.yaml",
        "hourly": hourly,
        "parameters": {"violation_price": [500, 50000]},
    }
    (tmp_path / "sweep.yaml").write_text(json.dumps(sweep))
    assert (
        "500  (NOT secure)"
        in gridaccord("sweep", tmp_path / "sweep.yaml", "-o", tmp_path / "out", "--workers", "1").out
    )
    assert pd.read_parquet(tmp_path / "out/results.parquet")["security_verdict"].tolist() == ["NOT secure", "secure"]


@pytest.mark.slow
def test_remaining_overloads_have_names(tmp_path):
    case = double_line(tmp_path, "t2,hv,town,0,0.4,30,30")
    printed = gridaccord("clear", case, "--security", "n-1", "--violation-price", "500").out
    assert "t2 Hill Town t1 45.000" in " ".join(printed.split())
