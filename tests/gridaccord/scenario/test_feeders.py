"""The key `feeders` hangs copies of a file on a case."""

import shutil
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial

import numpy as np
import pytest

import gridaccord as ga
from gridaccord.planning.market import market_of
from tests.gridaccord.support import ROOT, gridaccord, hour
from tests.support.diagnostics import codes_of, raised
from topology.csv_folder import write_csv_folder
from topology.grid import (
    Branch,
    Bus,
    BusData,
    Case,
    Commitment,
    CostRow,
    Grid,
    Ratings,
    ReactiveData,
    ReserveRow,
    Resource,
    SeriesRow,
    StoreRow,
    UnitData,
)

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
LANE = {"case": "lane", "buses": ["a", "b"]}
MIDNIGHT = datetime.fromisoformat("2016-04-30T00:00:00+00:00")
SUMMER_MIDNIGHT = datetime.fromisoformat("2030-05-01T00:00:00+02:00")


def town():
    """Return two buses on 100 MVA, with 10 MW of demand for three hours from 1 May 2030. Gas costs 50."""
    buses = (Bus("a", area="west", base_kv=110), Bus("b", 10, area="east", base_kv=110))
    grid = Grid("town", 100, buses, (Branch("ab", "a", "b", 0, 0.1),), (Resource("gas", "a", 0, 50),))
    series = tuple(SeriesRow(hour(number), "demand", "b", 10) for number in range(3))
    return Case(grid, (CostRow("gas", (0, 50)),), series, reactive=ReactiveData(units={"gas": UnitData()}))


def lane(steps=96, first=MIDNIGHT):
    """Return a house with a roof of 200 kW, on 1 MVA. It takes 1 kW more in each half-hour, from 0 on."""
    buses = (Bus("head", base_kv=20), Bus("house", 0.01, base_kv=0.4))
    cable = Branch("cable", "head", "house", 0.5, 0.001, shift_deg=150, ratings=Ratings(0.5))
    units = (Resource("grid", "head", -1, 1, kind="ext_grid"), Resource("roof", "house", 0, 0.2, kind="pv"))
    times = ((first + step * timedelta(minutes=30)).isoformat() for step in range(steps))
    series = tuple(SeriesRow(time, "demand", "house", step / 1000) for step, time in enumerate(times))
    data = ReactiveData(
        dict.fromkeys(("head", "house"), BusData(0.0)), {"grid": UnitData(1.02), "roof": UnitData.fixed(0)}
    )
    costs = (CostRow("grid", (0, 100)), CostRow("roof", (0, 0)))
    return Case(Grid("lane", 1, buses, (cable,), units), costs, series, reactive=data)


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_csv_folder(town(), tmp_path / "town")
    write_csv_folder(lane(), tmp_path / "lane")


def saved(case, folder):
    write_csv_folder(case, folder)
    return str(folder)


def study(case="town", keys=None, **entry):
    return ga.Study(case, feeders=[LANE | entry], **keys or {})


def demand_kw(given, copy="lane-001"):
    return (1000 * given.case.table.columns["demand", f"{copy}-house"]).tolist()


def test_copies_hang_on_their_buses_in_turn():
    grid = study(copies=3).case.grid
    assert [(line.id, line.from_bus, line.to_bus) for line in grid.branches[-4:]] == [
        ("lane-003-cable", "lane-003-head", "lane-003-house"),
        ("to-lane-001", "a", "lane-001-head"),
        ("to-lane-002", "b", "lane-002-head"),
        ("to-lane-003", "a", "lane-003-head"),
    ]
    assert grid.branches[1].resistance_pu == 50
    assert grid.branches[-1].ratings == Ratings(1, 1, 1)
    assert [bus.area for bus in grid.buses[:4]] == ["west", "east", "lane-001", "lane-001"]
    assert [(unit.id, unit.max_mw) for unit in grid.resources[1:3]] == [("lane-001-grid", 0), ("lane-001-roof", 0.2)]


@pytest.mark.parametrize(
    ("file", "entry", "expected_kw"),
    [
        pytest.param({}, {}, [48.5, 50.5, 52.5], id="the same date"),
        pytest.param({}, {"day": "2016-04-30"}, [0.5, 2.5, 4.5], id="a chosen day"),
        pytest.param({"steps": 48}, {}, [0.5, 2.5, 4.5], id="the first day"),
        pytest.param({"steps": 48, "first": MIDNIGHT + timedelta(hours=1)}, {}, [46.5, 0.5, 2.5], id="repeated"),
        pytest.param({"first": SUMMER_MIDNIGHT}, {}, [4.5, 6.5, 8.5], id="the same instants"),
        pytest.param({"first": SUMMER_MIDNIGHT.replace(2016)}, {}, [4.5, 6.5, 8.5], id="the same hours of UTC"),
    ],
)
def test_profiles_are_averaged_on_the_days_of_the_case(tmp_path, file, entry, expected_kw):
    assert demand_kw(with_file(lane(**file), tmp_path, **entry)) == pytest.approx(expected_kw)


def with_file(case, folder, **entry):
    return ga.Study("town", feeders=[LANE | {"case": saved(case, folder / "other"), "name": "lane"} | entry])


def test_each_assumption_is_reported(tmp_path):
    diagnostics = study().case.diagnostics
    assert raised("feeder-assumption", diagnostics).startswith("feeders[0] (lane): 2 copies are regions")
    text = "\n".join(diagnostics)
    for assumption in ("1.02 pu, as in the file", "from a base of 1 MVA", "from 2016-05-01T00", "30 minutes are aver"):
        assert assumption in text
    assert raised("feeder-data-replaced", diagnostics).subjects == ("cost of grid",)
    reserved = replace(lane(), commitment=Commitment(reserves=(ReserveRow("spin", required_mw=0.1),)))
    assert raised("feeder-data-left-out", with_file(reserved, tmp_path).case.diagnostics).subjects == ("reserves",)


def test_a_case_without_series_takes_the_times_of_its_load_profile_or_its_feeder(tmp_path):
    undated = saved(replace(town(), series=()), tmp_path / "undated")
    assert demand_kw(study(undated)) == pytest.approx(list(range(96)))
    profile = {"load_profile": {"start": hour(0), "factors": [1, 0.5]}}
    dispatch = study(undated, profile).simulate().dispatch
    assert dispatch["load-b"].tolist() == [-10, -5]
    assert dispatch["load-lane-001-house"].tolist() == pytest.approx([-0.0485, -0.0505])
    with pytest.raises(ga.GridAccordError, match="load_profile"):
        study("town", profile)


@pytest.mark.slow
@pytest.mark.parametrize("bids", [True, False])
def test_the_head_keeps_its_voltage_in_a_secure_and_committed_market(bids):
    keys = {"voltage": True, "losses": True, "security": "n-1", "commitment": True, "intervals": 1}
    given = study(keys=keys, bids=bids)
    result = given.simulate()
    # The house may rise to 1.05 pu, so it exports 1.05 * (1.05 - 1.02) / 0.5 MW beside its own 48.5 kW.
    assert result.dispatch["lane-002-roof"].iloc[0] == pytest.approx(0.063 + 0.0485, abs=2e-4)
    assert not {"phase-shift-ignored", "feeder-outside-plan"} & {*codes_of(result.diagnostics)}
    bidders = market_of(given.scenario, given.case, on_chains=False, with_plans=False).bidding_feeders
    assert [(one.name, one.parent) for one in bidders] == [("lane-001", "west"), ("lane-002", "east")] * bids


def test_random_copies_depend_only_on_the_seed_and_their_name(tmp_path):
    stored = replace(lane(), stores=(StoreRow("cell", "house", 0.02, 0.01, 0.01),))
    entry = {"spread": 0.3, "device_share": 0.5, "copies": 200}
    many = with_file(stored, tmp_path, **entry)
    roofs_mw = [unit.max_mw for unit in many.case.grid.resources if unit.kind == "pv"]
    assert 75 < len(roofs_mw) < 125
    assert 75 < len(many.case.stores) < 125
    assert 0.14 <= min(roofs_mw) < 0.15 < 0.25 < max(roofs_mw) <= 0.26
    assert [store.max_mwh / store.charge_mw for store in many.case.stores] == pytest.approx([2] * len(many.case.stores))
    factors = np.array(demand_kw(many)) / [48.5, 50.5, 52.5]
    assert factors == pytest.approx(many.case.grid.buses[3].demand_mw / 0.01)
    assert demand_kw(many) != demand_kw(many, "lane-002")
    assert demand_kw(many) == demand_kw(study(spread=0.3)) == demand_kw(study(keys={"seed": 1}, spread=0.3, seed=0))
    assert demand_kw(many) != demand_kw(study(keys={"seed": 1}, spread=0.3))


def test_a_shift_moves_the_demand_in_time():
    given = study(shift_h=2, copies=50)
    demands_kw = np.array([demand_kw(given, f"lane-{number:03}") for number in range(1, 51)])
    # The demand rises by 2 kW each hour, so two hours are 4 kW.
    assert np.diff(demands_kw) == pytest.approx(2)
    assert 44.5 <= demands_kw[:, 0].min() < 45.5 < 51.5 < demands_kw[:, 0].max() <= 52.5


def test_a_shift_of_profiles_that_only_just_cover_the_case_is_refused_by_name(tmp_path):
    short = saved(lane(6, datetime.fromisoformat(hour(0))), tmp_path / "short")
    assert demand_kw(ga.Study("town", feeders=[LANE | {"case": short}]), "short-001") == pytest.approx([0.5, 2.5, 4.5])
    with pytest.raises(ga.GridAccordError, match="too short to be moved by `shift_h`"):
        ga.Study("town", feeders=[LANE | {"case": short, "shift_h": 1}])


def test_other_keys_name_the_elements_of_copies(tmp_path):
    (tmp_path / "sun.csv").write_text("time,sun_mw\n" + "".join(f"{hour(number)},0.03\n" for number in range(3)))
    keys = {
        "batteries": [{"name": "cell", "bus": "lane-*-house", "power_mw": 0.01, "energy_mwh": 0.02}],
        "households": [{"name": "elm", "count": 3, "buses": ["lane-*-house"]}],
        "changes": [{"change": "unit", "id": "lane-001-roof", "max_mw": 0.1}],
        "series": [{"file": "sun.csv", "element": "available", "id": "lane-002-roof"}],
    }
    given = study(keys=keys)
    assert given.simulate().dispatch[["lane-001-roof", "lane-002-roof"]].iloc[0].tolist() == [0.1, 0.03]
    parameters = market_of(given.scenario, given.case, on_chains=False, with_plans=False).parameters
    stores = {site.store.name: site.bus for site in parameters.stores}
    assert stores == {"battery-cell-001": "lane-001-house", "battery-cell-002": "lane-002-house"}
    assert [home.bus for home in parameters.homes] == ["lane-001-house", "lane-002-house", "lane-001-house"]


def download(folder, element, values_mw, **keys):
    """Return an entry of `series` whose file has these values, from the first hour of the town on."""
    file = folder / f"{element}.csv"
    file.write_text("time,power_mw\n" + "".join(f"{hour(number)},{value}\n" for number, value in enumerate(values_mw)))
    return {"file": file, "element": element, **keys}


@pytest.mark.parametrize("series", [town().series, ()], ids=["dated", "undated"])
def test_a_series_of_a_copy_changes_neither_the_times_nor_the_demand_of_the_case(tmp_path, series):
    files = [
        download(tmp_path, "available", [0.03] * 3, id="lane-002-roof"),
        download(tmp_path, "demand", [7, 8, 9], area="all"),
    ]
    given = study(saved(replace(town(), series=series), tmp_path / "other"), {"series": files})
    columns = given.case.table.columns
    assert columns["demand", "b"].tolist() == [7, 8, 9]
    assert columns["available", "lane-002-roof"].tolist() == [0.03] * 3
    assert demand_kw(given) == pytest.approx([48.5, 50.5, 52.5])


def test_new_buses_may_lie_above_and_inside_copies_that_have_series(tmp_path):
    cable = {"add": "line", "reactance_pu": 0.1, "rating_mw": 1}
    changes = [
        {"add": "bus", "id": "c", "area": "east"},
        {"add": "bus", "id": "barn", "area": "lane-001"},
        cable | {"id": "bc", "from_bus": "b", "to_bus": "c"},
        cable | {"id": "yard", "from_bus": "lane-001-head", "to_bus": "barn"},
        {"add": "unit", "id": "mill", "bus": "barn", "max_mw": 1, "marginal_cost": 1},
    ]
    files = [
        download(tmp_path, "available", [0.1, 0.2, 0.3], id="mill"),
        download(tmp_path, "rating", [1, 1, 0.4], id="to-lane-001"),
    ]
    result = study(keys={"changes": changes, "series": files}, buses=["c"]).simulate()
    # In the last hour, the roof's 200 kW less the house's 52.5 kW leave 252.5 kW of the tie-line.
    assert result.dispatch["mill"].tolist() == pytest.approx([0.1, 0.2, 0.2525])


def test_a_candidate_with_its_own_series_can_stand_in_a_copy(tmp_path):
    """Each MW saves 3 h * 0.5 * 50 = 75, and costs 30. It grows until the tie-line is full in two of three hours."""
    wind = {"add": "unit", "id": "wind", "bus": "lane-002-head", "max_mw": 5, "marginal_cost": 0}
    keys = {
        "sizing_gap": 1e-7,
        "candidates": [wind | {"yearly_cost_per_mw": 30 * 8760 / 3}],
        "series": [download(tmp_path, "available", [0.5] * 3, id="wind", per_mw=True)],
    }
    # The third hour alone saves only 25, so the second hour decides. The roof exports 200 - 50.5 kW then.
    assert study(keys=keys, bids=False).size().sizes == pytest.approx({"wind": (1 - 0.1495) / 0.5}, abs=1e-4)


def test_an_error_in_the_series_of_a_copy_names_its_entry(tmp_path):
    demand = download(tmp_path, "demand", [7, 8, 9], id="b")
    for keys in ({"id": "lane-001-shed"}, {"id": "lane-001-roof", "per_mw": True}):
        with pytest.raises(ga.GridAccordError, match=r"series\[1\]"):
            study(keys={"series": [demand, download(tmp_path, "available", [0.1] * 3, **keys)]})


def test_the_village_hangs_on_a_copy_of_an_earlier_entry():
    village = {"case": ROOT / "examples/village/grid", "name": "village", "buses": ["lane-002-head"]}
    given = ga.Study("town", feeders=[LANE, village])
    bidders = market_of(given.scenario, given.case, on_chains=False, with_plans=False).bidding_feeders
    assert {one.name: one.parent for one in bidders}["village-001"] == "lane-002"
    tie_line = given.case.grid.branches[-1]
    assert (tie_line.to_bus, tie_line.ratings.normal_mw, tie_line.reverse.normal_mw) == ("village-001-city", 16, 0)


@pytest.mark.parametrize(
    ("entries", "message"),
    [
        ([LANE | {"buses": ["c"]}], r"feeders\[0\].buses: there is no electric bus c"),
        ([LANE | {"copies": 1}], "give at least that many"),
        ([LANE | {"seed": 1}], "add `spread`"),
        ([LANE | {"day": "2016-06-01"}], r"feeders\[0\].day: .* give 2016-04-30 to 2016-05-01"),
        ([LANE | {"day": "1.5.2016"}], "write it like 2016-05-28"),
        ([LANE | {"external_grid": "grit"}], "there is no unit grit"),
        ([LANE | {"case": "town"}], "no external grid or slack; name the unit"),
        ([LANE | {"case": "my lane.json"}], "give a `name`"),
        ([LANE | {"case": "gone.json"}], "gone.json"),
        ([LANE, LANE], r"feeders\[1\]: an earlier entry has the name lane"),
    ],
)
def test_a_wrong_entry_is_refused(entries, message):
    with pytest.raises(ga.GridAccordError, match=message):
        ga.Study("town", feeders=entries)


def test_profiles_that_lack_a_needed_time_are_refused(tmp_path):
    with pytest.raises(ga.GridAccordError, match="give at least a whole day"):
        with_file(lane(steps=4), tmp_path)
    broken = tuple(row for number, row in enumerate(lane().series) if not 50 <= number < 60)
    with pytest.raises(ga.GridAccordError, match="with a gap that the case needs"):
        with_file(replace(lane(), series=broken), tmp_path)


def test_the_head_of_a_copy_cannot_hold_the_voltage_of_the_case(tmp_path):
    unheld = saved(replace(town(), reactive=ReactiveData()), tmp_path / "unheld")
    with pytest.raises(ga.GridAccordError, match="the head of lane-001 would hold the voltage of town"):
        study(unheld, {"voltage": True}, buses=["b"]).simulate()


def test_the_content_of_a_feeder_identifies_a_scenario_but_not_its_place(tmp_path):
    usual = study().scenario.config_hash
    moved = shutil.copytree(tmp_path / "lane", tmp_path / "moved/lane")
    assert ga.Study("town", feeders=[LANE | {"case": moved}]).scenario.config_hash == usual
    units = tmp_path / "lane/ac/units.csv"
    units.write_text(units.read_text().replace("1.02", "1.025"))
    assert study().scenario.config_hash != usual


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.studies.sweep.sweeping.SweepWarning")
def test_a_sweep_draws_the_copies_of_each_seed():
    given = study(spread=0.3, keys={"intervals": 1})
    costs = ga.sweep(ga.make_sweep("seeds", given, {"study.foresight": [False]}, [0, 1]), workers=1)["total_cost"]
    alone = [study(spread=0.3, keys={"intervals": 1, "seed": seed}).simulate().totals["total_cost"] for seed in (0, 1)]
    assert alone[0] != alone[1]
    assert costs.to_pylist() == pytest.approx(alone, abs=0.01)


def test_convert_writes_the_joined_case(tmp_path):
    (tmp_path / "study.yaml").write_text("name: lanes\ncase: town\nfeeders: [{case: lane, buses: [a, b]}]\n")
    assert gridaccord("convert", "study.yaml", "joined").code == 0
    case = ga.read_case("joined")
    assert set(case.grid.branches) == set(study().case.grid.branches)
    assert case.reactive.units["lane-002-grid"].voltage_pu == 1.02


@pytest.mark.slow
def test_a_run_resumes_and_verifies_without_the_file(tmp_path):
    keys = {"voltage": True, "regions": "1", "intervals": 1, "organizations": 1, "devices": {"meters": 12}}
    keys["households"] = [{"name": "elm", "count": 2, "buses": ["lane-*-house"]}]
    run = study(keys=keys).run(output=tmp_path / "run", in_process=True)
    assert run.verified
    resume = partial(ga.run, run.folder / "scenario.yaml", run.folder, resume=True, in_process=True)
    write_csv_folder(lane(steps=95), tmp_path / "lane")
    with pytest.raises(ga.GridAccordError, match="other values of case"):
        resume()
    shutil.rmtree(tmp_path / "lane")
    assert resume().verified
    assert gridaccord("report", run.folder, "--ac").code == 0


def test_a_benefit_keeps_the_copies_beside_a_number_of_regions():
    """A roof of twice the size saves 200 kW of gas for three hours."""
    keys = {"regions": 1, "changes": [{"change": "unit", "id": "lane-001-roof", "max_mw": 0.4}]}
    assert study(keys=keys).benefit(workers=1).benefit == pytest.approx(0.2 * 3 * 50)


def test_the_graph_of_a_result_keeps_the_copies_and_their_devices():
    battery = {"name": "cell", "bus": "lane-*-house", "power_mw": 0.01, "energy_mwh": 0.02}
    again = ga.Study(study(keys={"batteries": [battery]}).simulate().graph())
    assert again.scenario.bidders == ("lane-001", "lane-002")
    assert [store.bus for store in again.scenario.batteries] == ["lane-001-house", "lane-002-house"]
    assert len(again.case.grid.buses) == 6


def test_a_graph_is_refused_if_its_copies_would_lose_their_regions():
    graph = study(keys={"regions": 2}, bids=False).simulate().graph()
    with pytest.raises(ga.GridAccordError, match="the copies of `feeders`, which the key `regions`"):
        ga.Study(graph)


def test_bidding_copies_need_nodal_prices():
    with pytest.raises(ga.GridAccordError, match="use nodal pricing"):
        study().simulate(pricing="zonal")
