"""The market sheds no demand for a limit that the file does not state. Checks still report such a limit."""

import json

import pytest

import gridaccord as ga
from gridaccord.planning.market import Choices, market_of
from gridaccord.studies.clearing.saved import check_saved_point
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from tests.topology.imports.pandapower_files import frame
from topology.case_files import read_case
from topology.csv_folder.writing import write_csv_folder

pytestmark = pytest.mark.filterwarnings("ignore")


def feeder(folder, demand_mw=9, limits=",", nameplate_mva=""):
    """A resistance of 1 pu on 100 MVA delivers 100 * v * (1 - v) MW at the voltage v."""
    tables = {
        "system": "key,value\nbase_mva,100\nconvention,matpower",
        "buses": f"id,demand_mw\nhead,0\nend,{demand_mw}",
        "branches": f"id,from_bus,to_bus,resistance_pu,reactance_pu,nameplate_mva\nL1,head,end,1,1e-3,{nameplate_mva}",
        "units": "id,bus,min_mw,max_mw\ngrid,head,0,100",
        "cost_polynomials": "unit,c0,c1\ngrid,0,50",
        "ac/units": "id,voltage_pu\ngrid,1",
        "ac/buses": f"id,demand_mvar,min_voltage_pu,max_voltage_pu\nhead,0,,\nend,0,{limits}",
    }
    (folder / "ac").mkdir()
    for name, text in tables.items():
        (folder / f"{name}.csv").write_text(text)
    return ga.Study(folder, voltage=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("demand_mw", "limits", "served_mw", "voltage_pu"),
    [(9, ",", 9, 0.9), (9, ",1.1", 9, 0.9), (9, "0.95,", 4.75, 0.95), (40, ",", 18.75, 0.75)],
)
def test_only_a_stated_minimum_or_a_collapse_sheds_demand(tmp_path, demand_mw, limits, served_mw, voltage_pu):
    result = feeder(tmp_path, demand_mw, limits).simulate(ac=True)
    assert result.dispatch["load-end"].iloc[0] == pytest.approx(-served_mw, abs=0.01)
    assert result.voltages["end"].iloc[0] == pytest.approx(voltage_pu, abs=1e-3)
    assert result.ac.buses["violated"].any() == (voltage_pu < 0.95)


def with_local_unit(folder, limits=",", **keys):
    """The line delivers 4.75 MW at 0.95 pu. With 3 MW at 150, that is enough for 4 and 7 MW, but not for 9 MW."""
    feeder(folder, limits=limits)
    hours = (f"2030-01-01T0{hour}:00Z,{demand_mw}" for hour, demand_mw in enumerate((4, 7, 9, 7)))
    (folder / "series.csv").write_text("\n".join(["time,demand:end", *hours]))
    (folder / "buses.csv").write_text("id,area,demand_mw\nhead,town,0\nend,village,9")
    (folder / "ac/units.csv").write_text("id,voltage_pu,min_mvar,max_mvar\ngrid,1,,\nchp,,0,0")
    for name, row in {"units": "chp,end,0,3", "cost_polynomials": "chp,0,150"}.items():
        with (folder / f"{name}.csv").open("a") as file:
            file.write(f"\n{row}")
    return ga.Study(folder, voltage=True, devices={"meters": 9, "flexible_share": 0}, organizations=1, **keys)


def assert_guess_is_kept_without_shedding(result):
    assert result.dispatch["chp"].tolist() == pytest.approx([0, 2.25, 0, 2.25], abs=0.01)
    assert result.dispatch["load-end"].tolist() == pytest.approx([-4, -7, -9, -7])
    assert result.prices["end"].tolist() == pytest.approx([50, 150, 50, 150], abs=0.01)
    assert "by up to 0.05 pu (bus end)" in raised("low-voltage", result.diagnostics)


@pytest.mark.heavy(keep=["{}-False"])
@pytest.mark.parametrize("coupled", [False, True])
@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True}, {"groups": 2}], ids=str)
def test_a_local_unit_keeps_a_guessed_minimum_where_it_can(tmp_path, keys, coupled):
    result = with_local_unit(tmp_path, **keys).simulate(coupled=coupled)
    assert_guess_is_kept_without_shedding(result)
    assert result.voltages["end"].tolist()[1:] == pytest.approx([0.95, 0.9, 0.95], abs=1e-4)
    assert "bus end at least 0.95 pu" in result.shadow_prices


@pytest.mark.slow
def test_chains_keep_a_guessed_minimum_where_they_can(tmp_path):
    result = ga.run(with_local_unit(tmp_path).scenario, tmp_path / "run", in_process=True)
    assert result.verified, result.verification.failures
    assert_guess_is_kept_without_shedding(result)


@pytest.mark.slow
def test_a_stated_minimum_near_the_collapse_is_no_guess(tmp_path):
    assert not with_local_unit(tmp_path, "0.75,").simulate().dispatch["chp"].any()


@pytest.mark.slow
def test_a_stored_run_has_a_guessed_minimum(tmp_path):
    study = with_local_unit(tmp_path)
    choices = Choices("matpower", {}, None)
    market = market_of(study.scenario, study.case, choices=choices, with_plans=False)
    (stored,) = market.network_of(market.case.grid).feeders
    assert stored.guessed_minimum_pu is not None


@pytest.mark.slow
@pytest.mark.parametrize("keys", [{}, {"day_ahead": True}], ids=str)
def test_a_guessed_minimum_does_not_keep_a_battery_from_charging(tmp_path, keys):
    """At 0.95 pu, the line has room for only 3 of the battery's 8 MWh."""
    feeder(tmp_path, demand_mw=4)
    battery = {"name": "cars", "bus": "end", "power_mw": 4, "energy_mwh": 8, "initial": 0, "min_final": 1}
    result = ga.Study(tmp_path, voltage=True, intervals=4, batteries=[battery], **keys).simulate()
    assert result.prices["end"].tolist() == pytest.approx([50] * 4, abs=0.01)
    assert result.stored.iloc[-1].item() == pytest.approx(8, abs=1e-3)


@pytest.mark.heavy
def test_a_study_and_a_run_name_a_low_voltage_without_an_ac_check(tmp_path):
    study = ga.Study(feeder(tmp_path).scenario, devices={"meters": 9}, organizations=1)
    for result in (study.simulate(), ga.run(study.scenario, tmp_path / "run", in_process=True)):
        assert "below 0.95 pu, by up to 0.05 pu (bus end)" in raised("low-voltage", result.diagnostics)


@pytest.mark.parametrize(("demand_mw", "limits"), [(9, "0.85,"), (4, ",")])
def test_an_allowed_voltage_is_not_low(tmp_path, demand_mw, limits):
    assert "low-voltage" not in [note.code for note in feeder(tmp_path, demand_mw, limits).simulate().diagnostics]


def test_a_stated_minimum_survives_a_conversion(tmp_path):
    write_csv_folder(feeder(tmp_path, limits="0.95,").case, tmp_path)
    data = read_case(tmp_path).reactive
    assert [*map(data.market_limits_pu, ("head", "end"))] == [(1.05, 0.75), (1.05, 0.95)]


def test_a_stored_run_sheds_no_demand_for_a_guessed_limit(tmp_path):
    study = feeder(tmp_path)
    choices = Choices("matpower", {}, None)
    market = market_of(study.scenario, study.case, choices=choices, with_plans=False)
    assert market.case.grid.voltage.market_limits_pu("end") == (1.05, 0.75)


def test_a_nameplate_limits_only_the_check(tmp_path):
    """9 MW at 0.9 pu take the current of 10 MVA."""
    result = feeder(tmp_path, limits="0.8,1.1", nameplate_mva=8).simulate(ac=True)
    assert result.ac.branches["loading"].tolist() == pytest.approx([1.25], abs=1e-3)
    assert result.ac.verdict.startswith("NOT passed")
    assert "(L1 up to 125 %)" in raised("nameplate-rating-ignored", result.diagnostics)


def substation(folder, demand_mw, nameplates_mva=(10,)):
    """The transformers share the demand by their nameplates, and the file has no `max_loading_percent`."""
    alike = {"hv_bus": 0, "lv_bus": 1, "vn_hv_kv": 110, "vn_lv_kv": 20, "vk_percent": 1}
    tables = {
        "bus": frame(vn_kv=[110, 20]),
        "ext_grid": frame(bus=[0], vm_pu=[1]),
        "poly_cost": frame(element=[0], et=["ext_grid"], cp1_eur_per_mw=[50]),
        "load": frame(bus=[1], p_mw=[demand_mw]),
        "trafo": frame(sn_mva=nameplates_mva, **{key: [value] * len(nameplates_mva) for key, value in alike.items()}),
    }
    (folder / "net.json").write_text(json.dumps({"_class": "pandapowerNet", "_object": tables}))
    return folder / "net.json"


def test_a_transformer_of_pandapower_is_checked_against_its_nameplate(tmp_path):
    study = ga.Study(substation(tmp_path, 15))
    assert study.simulate(ac=True).ac.branches["loading"].tolist() == pytest.approx([1.5], abs=1e-3)
    assert check_saved_point(study.case).overloads[0][2:5] == ("trafo_0", pytest.approx(15), 10)


@pytest.mark.parametrize("demand_mw", [10, 15])
def test_strict_fails_only_for_an_exceeded_nameplate(tmp_path, demand_mw):
    ended = gridaccord("clear", substation(tmp_path, demand_mw), "--strict")
    assert ended.code == (demand_mw > 10)
    assert ("(trafo_0 up to 150 %)" in ended.err) == (demand_mw > 10)


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("demand_mw", "keys", "loadings"),
    [
        (33, {}, "(trafo_0 up to 110 %, trafo_1 up to 110 %)"),
        (24, {"security": "n-1"}, "(trafo_0 up to 240 %, trafo_1 up to 120 %)"),
    ],
)
def test_a_study_and_a_run_name_the_highest_loadings(tmp_path, demand_mw, keys, loadings):
    profile = {"start": "2030-01-01T00:00Z", "factors": [1, 0.95]}
    case = substation(tmp_path, demand_mw, (10, 20))
    study = ga.Study(case, load_profile=profile, devices={"meters": 9, "flexible_share": 0}, organizations=1, **keys)
    for result in (study.simulate(), ga.run(study.scenario, tmp_path / "run", in_process=True)):
        assert f"{loadings} in 2 intervals" in raised("nameplate-rating-ignored", result.diagnostics)


def test_a_series_of_ratings_replaces_the_nameplate(tmp_path):
    feeder(tmp_path, nameplate_mva=8)
    (tmp_path / "series.csv").write_text("time,element,id,value_mw\n2030-01-01T00:00Z,rating,L1,12")
    assert "nameplate-rating-ignored" not in [note.code for note in ga.Study(tmp_path).simulate().diagnostics]
