"""With reservoirs and commitment, a benefit is right within the error that it states."""

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from benchmarks.benefit import drawn, study_of, trial
from benchmarks.plain_optimum import Storage, lowest_cost
from gridaccord.api.examples import example_folder
from gridaccord.planning.storage_plans import outlook
from gridaccord.studies.study_folder.cost_errors import store_plan_warnings
from gridaccord.studies.study_folder.folder import StudyFolder
from tests.gridaccord.studies.parts.support import TIMES, towns
from tests.support.diagnostics import raised
from topology.grid import UnitRules

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]


def hill_and_plain():
    """Eight weeks of a region with a reservoir, and a link of 100 MW to a cheaper one."""
    shape = np.resize([0.7, 1.15, 1.05], 168)
    weather = np.convolve(np.random.default_rng(1).normal(size=173), np.ones(6) / 6**0.5, "valid")
    demand_mw = {
        "demand:hill": 1000 * shape * (1 + 0.15 * weather),
        "demand:plain": 2000 * shape * (1 + 0.1 * weather[::-1]),
    }
    units = {"bus": ["hill"] * 3 + ["plain"] * 3, "min_mw": 0, "max_mw": [600, 150, 1500, 1900, 400, 2000]}
    names = [f"g{number}" for number in range(6)]
    dam = {"bus": "hill", "max_mwh": 5e5, "charge_mw": 0, "discharge_mw": 600, "initial_mwh": 1e5, "inflow_mw": 170}
    return {
        "buses": pd.DataFrame({"area": ["hill", "plain"]}, ["hill", "plain"]),
        "units": pd.DataFrame(units, names),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": [14, 32, 52, 13, 30, 60]}, names),
        "links": pd.DataFrame({"from_bus": "plain", "to_bus": "hill", "min_mw": -100, "max_mw": 100}, ["old"]),
        "stores": pd.DataFrame(dam, ["dam"]),
        "series": pd.DataFrame(demand_mw, pd.date_range("2030-04-01", periods=168, freq="8h", tz="UTC")).round(),
    }


@pytest.mark.heavy
@pytest.mark.parametrize("part_days", [None, 14])
def test_parts_change_neither_the_saving_of_a_link_nor_who_gets_it(part_days, monkeypatch):
    """A separate linear program gives the saving."""
    monkeypatch.setattr(outlook, "_WHOLE_COLUMNS", 0)
    monkeypatch.setattr(outlook, "_COLUMNS", 500)
    link = {"add": "link", "id": "new", "from_bus": "plain", "to_bus": "hill", "max_mw": 20}
    result = ga.Study(hill_and_plain(), changes=[link], part_days=part_days).benefit(workers=1)
    assert abs(result.benefit - 148_400) <= result.benefit_error < 200
    assert result.regions["consumers"].to_dict() == pytest.approx({"hill": 307_008, "plain": 48_592}, abs=20)
    assert not any("near the optimum" in text for text in result.warnings["both"])


@pytest.mark.heavy
def test_gains_from_windows_get_a_warning(monkeypatch, tmp_path):
    for name, columns in (("_WHOLE_COLUMNS", 0), ("EXACT_COLUMNS", 0), ("_COLUMNS", 500)):
        monkeypatch.setattr(outlook, name, columns)
    result = study_of(*drawn(4)).benefit(workers=1, output=tmp_path / "result")
    assert sum("a gain can err by many times" in text for text in result.warnings["both"]) == 1
    assert "savings" in raised("gains-from-store-plans", result.diagnostics).affects


@pytest.mark.parametrize(("plans", "stores", "is_warned"), [(1091, 198, True), (1091, 50, False), (0, 0.4, False)])
def test_the_error_of_commitment_does_not_hide_that_of_the_stores(plans, stores, is_warned):
    """With the first errors, parts gave the consumers 11,682 of a higher dam, and the undivided study gave them 0."""
    errors = {"plans": plans, "horizon": 0, "stores": stores, "seams": 0, "rounding": 0.5}
    warnings = store_plan_warnings(errors, {"commitment": True, "part_days": 1})
    assert [text.endswith("raise `part_days`, or leave it out") for text in warnings] == [True] * is_warned


@pytest.mark.heavy
@pytest.mark.parametrize("part_days", [None, 14])
def test_the_error_of_windows_covers_their_excess_cost(part_days, monkeypatch, tmp_path):
    """Small limits give this market the windows and the coarse pass of a large one."""
    monkeypatch.setattr(outlook, "EXACT_COLUMNS", 0)
    monkeypatch.setattr(outlook, "_COLUMNS", 500)
    kind, system, project = drawn(4)
    result = study_of(kind._replace(part_days=part_days), system, project).simulate(output=tmp_path, workers=1)
    excess = result.totals.total_cost - lowest_cost(system._replace(elements=system.elements | {"new": project}))
    errors = StudyFolder(tmp_path).cost_errors()
    assert 10 * errors["rounding"] < excess <= errors["stores"] + errors["rounding"] < 10 * excess


def test_a_long_study_with_only_a_battery_plans_just_the_days_at_its_seams(monkeypatch, tmp_path):
    monkeypatch.setattr(outlook, "_WHOLE_COLUMNS", 0)
    kind, system, _ = drawn(4)
    elements = {name: element for name, element in system.elements.items() if name != "lake"}
    battery = Storage("c", 800, 50, 50, 0.93)
    study = study_of(kind._replace(has_reservoir=False, part_days=7), system._replace(elements=elements), battery)
    cost = study.simulate(output=tmp_path, workers=1).totals.total_cost
    excess = cost - lowest_cost(system._replace(elements=elements | {"new": battery}))
    assert -1 < excess <= sum(StudyFolder(tmp_path).cost_errors().values()) < 0.001 * cost


@pytest.mark.heavy
def test_a_seam_hides_no_start(tmp_path):
    case = towns([0] * 3 + [120] * 15, UnitRules("coal", min_down_h=72, start_costs=((0, 500),)), times=TIMES[:18])
    result = ga.Study(case, commitment=True, part_days=2).simulate(output=tmp_path, workers=1)
    assert result.dispatch["coal"].max() == StudyFolder(tmp_path).cost_errors()["seams"] == 0


@pytest.mark.heavy
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", sorted({*range(40)} - {6, 11, 19, 23}))
def test_the_benefit_of_a_separate_program_is_within_the_error(seed):
    """Four seeds use over 70 % of their error, which is no proof. Only the benchmark has them."""
    assert trial(seed).is_covered


@pytest.mark.heavy
def test_a_small_battery_in_a_committed_day_of_rts_gmlc_is_within_the_error():
    """The battery may stay idle, so its true benefit is not negative. It earns about 90."""
    battery = {"add": "store", "id": "b", "bus": "122", "max_mwh": 4, "charge_mw": 1, "discharge_mw": 1}
    case = example_folder("rts_gmlc") / "2020-07-06-ties-0.4"
    result = ga.Study(case, commitment=True, intervals=24, changes=[battery]).benefit(workers=1)
    assert abs(result.benefit - 90) < result.benefit_error < 0.01 * result.effects.loc["total_cost", "without"]
    assert "is within its error" in result.doubt
    assert raised("saving-within-error", result.diagnostics) == result.doubt
    assert "`plan_gap" in result.doubt
    assert raised("saving-within-error", result.diagnostics) == result.doubt
