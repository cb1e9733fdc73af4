"""A scenario's `changes` give the results of the edited grid. The small market can be solved by hand."""

from dataclasses import replace

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.results.overview import production_totals
from tests.gridaccord.simulation.support import TIMES, frames
from tests.support.diagnostics import raised
from tests.support.run_records import verify
from topology.grid import Commitment, CostRow, Ratings, UnitRules

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
ENDS = {"id": "new", "from_bus": "b", "to_bus": "a"}
CIRCUIT = {"add": "line", "id": "new", "like": "ab"}
COAL = {"add": "unit", "id": "coal", "bus": "b", "max_mw": 30, "marginal_cost": 20}
LAKE = {"id": "lake", "bus": "b", "max_mwh": 10, "charge_mw": 10, "discharge_mw": 10}


def cost(*changes, source=None, **keys):
    return round(ga.Study(source or frames(), changes=list(changes), **keys).simulate().totals["production_cost"])


def with_series(columns):
    source = frames()
    source["series"] = source["series"].assign(**columns)
    return source


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (CIRCUIT, 130 * 10),
        ({"add": "line", **ENDS, "reactance_pu": 0.1, "resistance_pu": 0.01, "rating_mw": 30}, 100 * 10 + 30 * 40),
        ({"change": "line", "id": "ab", "rating_mw": 70}, 110 * 10 + 20 * 40),
        ({"remove": "line", "id": "ab"}, 130 * 40),
        ({"add": "link", **ENDS, "max_mw": 15}, 105 * 10 + 25 * 40),
        (COAL, 90 * 10 + 30 * 20 + 10 * 40),
        ({"add": "unit", "id": "near", "like": "wind", "bus": "b", "max_mw": 25}, 115 * 10 + 15 * 40),
        ({"change": "unit", "id": "gas", "marginal_cost": 80}, 90 * 10 + 30 * 70 + 10 * 80),
        ({"remove": "unit", "id": "wind"}, 130 * 40),
        ({"add": "store", **LAKE}, 100 * 10 + 30 * 40),
    ],
)
def test_a_change_has_the_cost_of_the_edited_grid(change, expected):
    assert cost(change) == expected


@pytest.mark.parametrize(
    ("series", "change", "expected"),
    [
        ({"available:wind": [10, 20]}, {"change": "unit", "id": "wind", "max_mw": 200}, 60 * 10 + 70 * 40),
        ({"available:wind": [10, 20]}, {"add": "unit", "id": "new", "like": "wind", "max_mw": 50}, 45 * 10 + 85 * 40),
        ({"marginal_cost:wind": [1, 2]}, {"change": "unit", "id": "wind", "marginal_cost": 5}, 90 * 5 + 40 * 40),
        ({"unit_in_service:wind": [0, 1]}, {"remove": "unit", "id": "wind"}, 130 * 40),
        ({"rating:ab": [10, 20]}, {"change": "line", "id": "ab", "rating_mw": 100}, 60 * 10 + 70 * 40),
        ({"branch_in_service:ab": [1, 0]}, CIRCUIT, 90 * 10 + 40 * 40),
    ],
)
def test_no_series_undoes_a_change(series, change, expected):
    assert cost(change, source=with_series(series)) == expected


def test_changes_build_a_feeder_whose_voltage_limits_a_roof():
    """With R = 1 pu and hardly any reactance, a roof lifts 1.02 pu to 1.04 pu with 1.04 * 0.02 pu of power."""
    cable = {"add": "line", "resistance_pu": 1, "reactance_pu": 0.001, "rating_mw": 9}
    changes = [
        {"add": "bus", "id": "head", "area": "lane"},
        {"add": "bus", "id": "far", "area": "lane", "min_voltage_pu": 0.9, "max_voltage_pu": 1.04},
        cable | {"id": "feed", "from_bus": "b", "to_bus": "head"},
        cable | {"id": "cable", "from_bus": "head", "to_bus": "far"},
        {"add": "unit", "id": "tap", "bus": "head", "max_mw": 0, "marginal_cost": 0, "voltage_pu": 1.02},
        {"add": "unit", "id": "roof", "bus": "far", "max_mw": 5, "marginal_cost": 1},
        {"change": "unit", "id": "gas", "voltage_pu": 1},
    ]
    result = ga.Study(frames(), changes=changes, voltage=True).simulate()
    assert result.dispatch["roof"].tolist() == pytest.approx([100 * 1.04 * 0.02] * 2, rel=1e-3)
    with pytest.raises(ga.GridAccordError, match="give both min_voltage_pu and max_voltage_pu"):
        ga.Study(frames(), changes=[changes[0] | {"max_voltage_pu": 1.1}])


def test_actual_values_grow_with_a_unit():
    source = with_series({"available:wind": [10, 20]}) | {"actual": pd.DataFrame({"available:wind": [5, 5]}, TIMES)}
    assert cost({"change": "unit", "id": "wind", "max_mw": 200}, source=source, day_ahead=True) == 20 * 10 + 110 * 40


def test_files_of_series_serve_new_units_and_grow_with_changed_ones(tmp_path):
    file = tmp_path / "wind.csv"
    pd.DataFrame({"power [MW]": [10, 20]}, TIMES).to_csv(file, index_label="time")
    series = [{"file": file, "element": "available", "id": unit} for unit in ("wind", "coal")]
    assert cost({"change": "unit", "id": "wind", "max_mw": 200}, COAL, series=series) == 60 * 10 + 30 * 20 + 40 * 40


def test_a_case_keeps_its_intervals_without_its_last_series():
    source = frames() | {"series": pd.DataFrame({"available:wind": [10, 20]}, TIMES)}
    source["buses"]["demand_mw"] = [0, 30, 0]
    assert cost({"remove": "unit", "id": "wind"}, source=source) == 60 * 40


@pytest.mark.slow
@pytest.mark.parametrize("day_ahead", [False, True])
def test_stores_of_the_case_change_and_go(day_ahead):
    source = with_series({"charge_mw:lake": [8, 8]}) | {"stores": pd.DataFrame([LAKE])}
    smaller = {"change": "store", "id": "lake", "max_mwh": 4}
    assert cost(smaller, source=source, day_ahead=day_ahead) == 94 * 10 + 36 * 40
    assert cost({"remove": "store", "id": "lake"}, source=source, day_ahead=day_ahead) == 90 * 10 + 40 * 40


def test_a_parallel_line_does_not_evade_an_interface():
    source = frames() | {"interfaces": pd.DataFrame([{"id": "export", "branch": "ab", "max_mw": 60}])}
    assert cost(CIRCUIT | ENDS, source=source) == 100 * 10 + 30 * 40
    warnings = ga.Study(source, changes=[CIRCUIT | {"to_bus": "c"}]).case.warnings
    assert any("new counts in no interface" in warning for warning in warnings)
    assert raised("line-outside-interfaces", warnings).subjects == ("new",)


def test_costs_rules_and_ratings_keep_their_proportions():
    case = ga.Study(frames()).case
    line = replace(case.grid.branches[0], ratings=Ratings(50, None, 60))
    case = replace(
        case,
        grid=replace(case.grid, branches=(line, case.grid.branches[1])),
        costs=(CostRow("wind", points=((0, 0), (100, 900))), CostRow("gas", (7, 40, 0.5))),
        commitment=Commitment((UnitRules("gas", min_up_h=3, start_mw=20, start_costs=((1, 500),)),)),
    )
    changes = [{"change": "unit", "id": unit, "max_mw": 200} for unit in ("wind", "gas")]
    variant = ga.Study(case, changes=[*changes, {"change": "line", "id": "ab", "rating_mw": 100}]).case
    assert variant.costs == (CostRow("wind", points=((0, 0), (200, 1800))), CostRow("gas", (14, 40, 0.25)))
    assert variant.commitment.units == (UnitRules("gas", min_up_h=3, start_mw=40, start_costs=((1, 1000),)),)
    assert variant.grid.branches[0].ratings == Ratings(100, None, 120)


def test_a_new_bus_takes_units_and_lines_but_has_no_benefit_of_its_own():
    line = {"add": "line", "id": "bd", "from_bus": "b", "to_bus": "d", "reactance_pu": 0.1, "rating_mw": 15}
    changes = [{"add": "bus", "id": "d", "area": "new"}, line, COAL | {"bus": "d"}]
    assert cost(*changes) == 90 * 10 + 15 * 20 + 25 * 40
    with pytest.raises(ga.GridAccordError, match=r"changes\[0\]: both studies need the same buses"):
        ga.Study(frames(), changes=changes).benefit(workers=1)


@pytest.mark.parametrize("is_candidate", [False, True])
def test_a_unit_at_a_new_bus_takes_a_series_from_a_file(tmp_path, is_candidate):
    file = tmp_path / "coal.csv"
    pd.DataFrame({"MW": [10, 12]}, TIMES).to_csv(file, index_label="time")
    line = {"add": "line", "id": "bd", "from_bus": "b", "to_bus": "d", "reactance_pu": 0.1, "rating_mw": 15}
    feeder = [{"add": "bus", "id": "d", "area": "new"}, line]
    coal = COAL | {"bus": "d"}
    sized = {"changes": feeder, "candidates": [coal | {"yearly_cost_per_mw": 1}], "sizes": {"coal": 30}}
    keys = sized if is_candidate else {"changes": [*feeder, coal]}
    result = ga.Study(frames(), series=[{"file": file, "element": "available", "id": "coal"}], **keys).simulate()
    assert result.totals["production_cost"] == pytest.approx(90 * 10 + 12 * 20 + 28 * 40)
    assert not result.diagnostics


def test_a_study_of_a_variant_changes_the_case_once():
    scenario = ga.Study(frames(), changes=[CIRCUIT]).scenario
    assert len(ga.Study(scenario).case.grid.branches) == 3
    assert cost(source=scenario) == 90 * 10 + 40 * 40


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"id": "ab"}, "give one of add, change and remove"),
        ({"change": "line", "id": "ab"}, "changes nothing"),
        ({"change": "line", "id": "ab", "max_mw": 1}, "a line has no max_mw"),
        ({"remove": "line", "id": "ab", "rating_mw": 1}, "leave out rating_mw"),
        ({"add": "line", **ENDS}, "give reactance_pu, rating_mw, or `like`"),
        ({"remove": "unit", "id": "wnd"}, "no unit wnd; did you mean wind"),
        ({"add": "bus", "id": "a", "area": "new"}, "bus a exists already"),
        ({"add": "bus", "id": "new"}, "the new bus lacks values; give area"),
        ({"remove": "bus", "id": "a"}, "a bus can only be added"),
        (CIRCUIT | {"id": "bc"}, "line bc exists already"),
        (CIRCUIT | {"to_bus": "nowhere"}, "nowhere"),
        (COAL | {"min_mw": 31}, "min_mw 31 is above max_mw 30"),
        ({"add": "store", **LAKE, "initial_mwh": 11}, "must fit its capacity"),
        ({"add": "store", **LAKE, "id": "gas"}, "would share the id gas"),
        ({"change": "unit", "id": "oil", "max_mw": 1}, "oil is out of service"),
    ],
)
def test_a_wrong_entry_is_refused_by_its_number(change, message):
    with pytest.raises(ga.GridAccordError, match=rf"changes\[1\].*{message}"):
        cost({"remove": "unit", "id": "oil"}, change)


@pytest.mark.heavy
def test_chains_run_the_changed_grid(tmp_path):
    tie_line = {"add": "line", "id": "ac", "like": "bc", "from_bus": "a"}
    changes = [tie_line, COAL, {"remove": "unit", "id": "gas"}, {"add": "store", **LAKE}]
    study = ga.Study(frames(), changes=changes, organizations=1, devices={"meters": 12})
    study.run(output=tmp_path / "run", in_process=True)
    assert production_totals(tmp_path / "run")["production_cost_eur"] == pytest.approx(125 * 10 + 5 * 20, abs=0.5)
    assert verify(tmp_path / "run").passed
