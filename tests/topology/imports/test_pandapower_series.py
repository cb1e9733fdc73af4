"""The data frames of ConstControl become time series."""

import pickle
from dataclasses import replace

import pytest

import gridaccord as ga
from tests.support.diagnostics import raised
from tests.topology.imports.pandapower_files import const_control, frame
from tests.topology.imports.test_account import pandapower
from topology.case_files import read_case

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")
DEMAND = const_control("load", "p_mw", [[10], [20]], scale_factor=2)
SGEN = frame(bus=[1, 1], p_mw=[0, 3], q_mvar=[0, 0], scaling=[0.5, 1])


def controlled(folder, *controllers, sgen=SGEN):
    return pandapower(folder, sgen=sgen, controller=frame(object=controllers))


def test_each_variable_becomes_its_series(tmp_path):
    controllers = (
        const_control("load", "scaling", [[1], [0.25]]),
        const_control("sgen", "p_mw", [[0], [8]]),
        const_control("sgen", "q_mvar", [[2], [-4]]),
        const_control("ext_grid", "vm_pu", [[1.01], [1.03]]),
    )
    case = read_case(controlled(tmp_path, DEMAND, *controllers))
    assert {key: values.round(9).tolist() for key, values in case.table.columns.items()} == {
        ("demand", "1"): [20, 10],
        ("demand_mvar", "1"): [9, 2.25],
        ("available", "sgen_0"): [0, 4],
        ("must_take", "sgen_0"): [0, 4],
        ("must_take", "sgen_1"): [3, 3],
        ("unit_mvar", "sgen_0"): [1, -2],
        ("voltage_pu", "ext_grid_0"): [1.01, 1.03],
    }
    assert not case.reactive.unmodelled


def test_a_maximum_is_the_available_power(tmp_path):
    sgen = frame(bus=[1], p_mw=[0], min_p_mw=[0], max_p_mw=[1], controllable=[True])
    case = read_case(controlled(tmp_path, const_control("sgen", "max_p_mw", [[2], [7]]), sgen=sgen))
    assert case.table.columns["available", "sgen_0"].tolist() == [2, 7]
    assert case.grid.resources[1].max_mw == 7


@pytest.mark.parametrize(
    ("labels", "second"),
    [
        ([*range(24)], "2000-01-01T01:00"),
        ([*range(96)], "2000-01-01T00:15"),
        ([1893456000000, 1893456600000], "2030-01-01T00:10"),
    ],
)
def test_only_steps_without_times_get_an_announced_length(tmp_path, labels, second):
    case = read_case(controlled(tmp_path, const_control("load", "p_mw", [[1]] * len(labels), labels=labels)))
    assert case.table.times[1] == f"{second}:00+00:00"
    assert any("have no times" in line for line in case.warnings) == (labels[0] == 0)


@pytest.mark.parametrize(
    "series", [("line", "in_service", [[1], [0]]), ("sgen", "p_mw", [[1], [None]]), ("sgen", "p_mw", [[1], [2], [3]])]
)
def test_an_unread_series_is_refused(tmp_path, series):
    path = controlled(tmp_path, DEMAND, const_control(*series))
    assert raised("controller-series-unread", read_case(path).diagnostics).subjects == ("controller_1",)
    with pytest.raises(ga.StrictError, match="controller-series-unread"):
        ga.Study(path).simulate()


def test_an_unread_series_does_no_harm_if_it_is_replaced_or_only_reactive(tmp_path):
    path = controlled(tmp_path, const_control("sgen", "p_mw", [[1], [None]]))
    study = ga.Study(path, load_profile={"start": "2030-01-01T00:00Z", "factors": [0.5]})
    assert study.simulate().dispatch["load-1"].tolist() == [-30]
    path = controlled(tmp_path, DEMAND, const_control("sgen", "q_mvar", [[1], [None]]))
    assert ga.Study(path).simulate().dispatch["load-1"].tolist() == [-20, -40]
    assert read_case(path).reactive.unmodelled


def test_other_series_replace_the_controllers(tmp_path):
    path = controlled(tmp_path, DEMAND)
    study = ga.Study(path, load_profile={"start": "2030-01-01T00:00Z", "factors": [0.5]})
    assert study.simulate().dispatch["load-1"].tolist() == [-30]
    (tmp_path / "series.csv").write_text("time,demand:1\n2030-01-01T00:00Z,5\n")
    assert [row.value_mw for row in read_case(path).series] == [5]


@pytest.mark.parametrize("key", ["load_profile", "series"])
def test_other_series_replace_the_controllers_of_an_edited_case_in_memory(tmp_path, key):
    """The first sgen has its saved 0 MW again, and the second keeps the 5 MW that a program has given it."""
    path = controlled(tmp_path, DEMAND, const_control("sgen", "p_mw", [[0], [8]]))
    case = read_case(path)
    path.unlink()
    units = (replace(unit, min_mw=5, max_mw=5) if unit.id == "sgen_1" else unit for unit in case.grid.resources)
    case = pickle.loads(pickle.dumps(replace(case, grid=replace(case.grid, resources=tuple(units)))))
    (tmp_path / "town.csv").write_text("time,mw\n2030-01-01T00:00Z,30\n2030-01-01T01:00Z,30\n")
    values = {
        "load_profile": {"start": "2030-01-01T00:00Z", "factors": [0.5, 0.5]},
        "series": [{"file": tmp_path / "town.csv", "element": "demand", "id": "1"}],
    }
    study = ga.Study(case, minimums="kept", saved=False, **{key: values[key]})
    assert study.simulate().dispatch["ext_grid_0"].tolist() == [25, 25]
    assert not study.scenario.held_case.series


def test_an_sgen_with_reactive_power_works_beside_a_file_of_series(tmp_path):
    """The grid supplies 3 and 2 MW of demand less the sgen's 1 MW, at 50."""
    costs = frame(element=[0], et=["ext_grid"], cp1_eur_per_mw=[50])
    file = pandapower(tmp_path, sgen=frame(bus=[1], p_mw=[1], q_mvar=[0.2]), poly_cost=costs)
    (tmp_path / "series.csv").write_text("time,demand:1\n2030-01-01T00:00Z,3\n2030-01-01T01:00Z,2")
    assert ga.Study(file).simulate().totals["production_cost"] == pytest.approx(150)
