"""The grid above a bidding feeder survives the loss of a unit in that feeder, and of the line to it."""

import pandas as pd
import pytest

import gridaccord as ga
from coordinator.node.setup.interval_genesis import cut_grid
from coordinator.node.setup.interval_settings import IntervalSettings
from tests.gridaccord.markets.support.secured_cases import LINES, written
from tests.gridaccord.markets.support.unit_outages import RIGID, STAGES

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]

UNITS = "id,bus,min_mw,max_mw,pickup_share\ngas,south,0,400,\nengine,lane,0,40,\n"
CABLE = "\ncable,south,lane,0,0.1,100,100"
LANE = {
    "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,340\nlane,lane,60",
    "branches": LINES + "line,north,south,0,0.1,900,900" + CABLE,
    "units": UNITS + "hydro,north,0,380,1",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60\nengine,0,5",
}
"""The lane imports 20 MW. Hydro keeps room for the engine's 40 MW, so it makes 340 MW, and gas the other 20."""
NARROW = LANE | {"branches": LINES + "line,north,south,0,0.1,380,380" + CABLE, "units": UNITS + "hydro,north,0,900,1"}
"""Here the line keeps that room."""
EXPORTING = LANE | {
    "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,400\nlane,lane,10",
    "units": LANE["units"] + "\ntwin,lane,0,40,",
    "cost_polynomials": LANE["cost_polynomials"] + "\ntwin,0,5",
}
"""The cable takes the export of 70 MW with it. So hydro makes 310 MW, and gas 20."""
NIGHT = LANE | {"series": "time,available:engine\n2030-01-01T00:00Z,40\n2030-01-01T01:00Z,0\n2030-01-01T02:00Z,30"}
"""Hydro keeps room for 40, 0 and 30 MW. Gas makes 20 MW each time."""


@pytest.fixture
def study(tmp_path):
    def of(tables, security, **keys):
        return ga.Study(written(tmp_path / "case", tables), security=security, bid_in_parent=["lane"], **RIGID | keys)

    return of


def assert_secured(result, hydro_mw, gas_mw):
    assert result.dispatch["hydro"].tolist() == pytest.approx(hydro_mw, abs=0.01)
    assert result.dispatch["gas"].tolist() == pytest.approx(gas_mw, abs=0.01)
    assert result.security.violations.query("secured").empty


@pytest.mark.parametrize("stages", [*STAGES, {"coupled": True}], ids=str)
@pytest.mark.parametrize(
    ("tables", "security", "hydro_mw"),
    [
        pytest.param(LANE, "unit-engine", [340], id="room"),
        pytest.param(NARROW, "unit-engine", [340], id="line"),
        pytest.param(EXPORTING, "cable", [310], id="export"),
        pytest.param(NIGHT, "unit-engine", [340, 380, 350], id="series"),
    ],
)
def test_the_parent_keeps_room_for_the_largest_loss(study, tables, security, hydro_mw, stages):
    keys = {key: value for key, value in stages.items() if key != "coupled"}
    result = study(tables, security, **keys).simulate(coupled="coupled" in stages)
    assert_secured(result, hydro_mw, [20] * len(hydro_mw))
    assert result.security.intervals.secured.tolist() == [1] * len(hydro_mw)
    assert [*result.flows.columns] == ["line", "cable"]
    assert not result.own_lmp.columns.str.contains("feeder").any()


def test_the_lines_bear_the_surplus_if_an_importing_feeder_is_cut_off(study):
    """Only gas gives way, so the lane's 60 MW would then cross the line too: hydro - 60 + 60 <= 300."""
    tables = LANE | {
        "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,500\nlane,lane,60",
        "branches": LINES + "line,north,south,0,0.1,300,300\ncable,north,lane,0,0.1,100,100",
        "units": "id,bus,min_mw,max_mw,pickup_share\ngas,south,0,400,1\nhydro,north,0,900,",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60",
    }
    assert_secured(study(tables, "cable").simulate(), [300], [260])


@pytest.mark.parametrize("stages", STAGES[1:], ids=str)
def test_a_plan_starts_a_unit_for_the_room(study, stages):
    """The engine has a minimum, so its feeder joins the plan. Gas must start, and then makes its minimum of 50 MW."""
    tables = LANE | {"units": "id,bus,min_mw,max_mw\ngas,south,50,400\nengine,lane,10,40\nhydro,north,0,380"}
    assert_secured(study(tables, "unit-engine", **stages).simulate(), [310], [50])


@pytest.mark.heavy
@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_chains_secure_the_loss_of_each_interval(study, tmp_path, stages):
    keys = {"organizations": 1, "devices": {"meters": 6, "flexible_share": 0}}
    run = study(NIGHT, "unit-engine", **keys, **stages).run(output=tmp_path / "run", in_process=True)
    assert run.verified
    assert_secured(run, [340, 380, 350], [20] * 3)
    assert {*pd.read_parquet(run.folder / "tables/flows.parquet").branch} == {"line", "cable"}


@pytest.mark.heavy(keep=["{}-False", "{'commitment': True}-False", "{'day_ahead': True}-False"])
@pytest.mark.parametrize("on_chains", [False, True])
@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_a_feeder_keeps_its_own_cable_within_its_rating(study, tmp_path, stages, on_chains):
    """Without the engine, the cable would carry 60 MW. It bears 50, so the diesel makes 10 MW, and sets the price."""
    tables = LANE | {
        "branches": LINES + "line,north,south,0,0.1,900,900\ncable,south,lane,0,0.1,50,50",
        "units": UNITS + "hydro,north,0,900,1\ndiesel,lane,0,20,",
        "cost_polynomials": LANE["cost_polynomials"] + "\ndiesel,0,90",
    }
    keys = {"organizations": 1, "devices": {"meters": 7, "flexible_share": 0}} if on_chains else {}
    market = study(tables, "unit-engine", **keys, **stages)
    result = market.run(output=tmp_path / "run", in_process=True) if on_chains else market.simulate()
    assert not on_chains or result.verified
    assert_secured(result, [350], [0])
    assert result.dispatch["diesel"].item() == pytest.approx(10, abs=0.01)
    assert on_chains or result.lmp["lane"].item() == pytest.approx(90, abs=0.01)


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("on_chains", [False, True])
def test_each_level_above_a_street_secures_its_loss(tmp_path, on_chains):
    """As before, but the engine lies in a street. Hydro keeps its room too, so it makes 340 MW."""
    tables = LANE | {
        "buses": LANE["buses"] + "\nyard,yard,0",
        "branches": LINES + "line,north,south,0,0.1,900,900\ncable,south,lane,0,0.1,50,50\ngate,lane,yard,0,0.1,50,50",
        "units": UNITS.replace("engine,lane", "engine,yard") + "hydro,north,0,380,1\ndiesel,lane,0,20,",
        "cost_polynomials": LANE["cost_polynomials"] + "\ndiesel,0,90",
    }
    keys = {"organizations": 1, "devices": {"meters": 7, "flexible_share": 0}} if on_chains else RIGID
    market = ga.Study(
        written(tmp_path / "case", tables), security="unit-engine", bid_in_parent=["lane", "yard"], **keys
    )
    result = market.run(output=tmp_path / "run", in_process=True) if on_chains else market.simulate()
    assert not on_chains or result.verified
    assert_secured(result, [340], [10])
    assert result.dispatch["diesel"].item() == pytest.approx(10, abs=0.01)


def test_an_outage_that_lies_partly_in_a_feeder_is_refused(study):
    tables = LANE | {"contingencies": "id,kind,element\npipe,unit,engine\npipe,unit,gas"}
    with pytest.raises(ga.GridAccordError, match="region lane: outage pipe lies partly outside it"):
        study(tables, "pipe").simulate()


def consortium_grid(folder, **keys):
    written(folder / "case", EXPORTING)
    settings = IntervalSettings(grid="case", security=["n-1", "units"], opens="2030-01-01T00:00:00Z", **keys)
    return cut_grid(settings, folder, ["hills", "coast", "lane"], "alpha", parents={"lane": "coast"})


def test_a_consortium_states_the_sizes_in_its_grid(tmp_path):
    """Both engines and the battery can export 95 MW. The demand and the battery can take 15 MW."""
    battery = {"name": "battery-lane", "bus": "lane", "kind": "battery"}
    connection = {"battery-lane": {"injects_mw": 15, "withdraws_mw": 5}}
    grid = consortium_grid(tmp_path, resources=[battery], connections=connection)
    coast = grid.cut.regions[1].network
    flow_w = dict(zip(coast.branch_ids, coast.shift_flow_w.tolist(), strict=True))
    assert (flow_w["feeder-supply:south:terminal"], flow_w["feeder-demand:south:terminal"]) == (95e6, -15e6)
    assert {terminal.element for terminal in grid.feeders.grids["lane"][0].network.terminals} == {
        "engine",
        "twin",
        "battery-lane",
    }


def test_a_consortium_needs_the_size_of_a_store_in_a_feeder(tmp_path):
    with pytest.raises(ga.GridAccordError, match="how much power the outage of battery-lane can take"):
        consortium_grid(tmp_path, resources=[{"name": "battery-lane", "bus": "lane", "kind": "battery"}])


def cleared(folder, tables, security, *, on_chains, bidders=("lane",), **keys):
    """Return the result of a study, or of a verified run."""
    meters = tables["units"].count("\n") + 2 * tables["buses"].count("\n")
    keys |= {"organizations": 1, "devices": {"meters": meters, "flexible_share": 0}} if on_chains else RIGID
    is_coupled = keys.pop("coupled", False)
    market = ga.Study(written(folder / "case", tables), security=security, bid_in_parent=list(bidders), **keys)
    if not on_chains:
        return market.simulate(coupled=is_coupled)
    run = market.run(output=folder / "run", in_process=True)
    assert run.verified
    return run


SPUR = LANE | {
    "buses": LANE["buses"] + "\nfarm,lane,0",
    "branches": LINES + "line,north,south,0,0.1,900,900\ncable,south,lane,0,0.1,50,50\nspur,lane,farm,0,0.1,50,50",
    "units": UNITS.replace("engine,lane", "engine,farm") + "hydro,north,0,900,1\ndiesel,lane,0,20,",
    "cost_polynomials": LANE["cost_polynomials"] + "\ndiesel,0,90",
}
"""The engine hangs on a spur. Without that, the cable would carry 60 MW. It bears 50, so the diesel makes 10 MW."""


@pytest.mark.heavy(keep=["{}-False", "{'commitment': True}-False", "{'day_ahead': True}-False"])
@pytest.mark.parametrize(
    ("stages", "on_chains"), [*((stages, False) for stages in STAGES), (STAGES[0], True), (STAGES[2], True)], ids=str
)
def test_a_feeder_secures_its_cable_against_a_part_that_is_cut_off(tmp_path, stages, on_chains):
    result = cleared(tmp_path, SPUR, "spur", on_chains=on_chains, **stages)
    assert_secured(result, [350], [0])
    assert result.dispatch["diesel"].item() == pytest.approx(10, abs=0.01)
    assert on_chains or result.lmp[["lane", "farm"]].iloc[0].tolist() == pytest.approx([90, 10], abs=0.01)


@pytest.mark.parametrize("bidders", [(), ("lane",)], ids=str)
def test_a_feeder_secures_its_cable_against_demand_that_is_cut_off(tmp_path, bidders):
    """Without the farm's 30 MW, the cable would carry all of the engine's power. So the engine makes only 50 MW."""
    tables = SPUR | {
        "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,340\nlane,lane,0\nfarm,lane,30",
        "units": UNITS.replace("0,40,", "0,70,") + "hydro,north,0,900,1\ndiesel,lane,0,20,",
    }
    result = cleared(tmp_path, tables, "spur", on_chains=False, bidders=bidders)
    assert_secured(result, [320], [0])
    assert result.dispatch["engine"].item() == pytest.approx(50, abs=0.01)


def test_a_part_that_is_cut_off_takes_its_streets_with_it(tmp_path):
    """The engine lies in a street behind the spur. Hydro keeps room for its 40 MW, and the diesel makes 10 MW."""
    tables = SPUR | {
        "buses": SPUR["buses"] + "\nyard,yard,0",
        "branches": SPUR["branches"] + "\ngate,farm,yard,0,0.1,50,50",
        "units": UNITS.replace("engine,lane", "engine,yard") + "hydro,north,0,380,1\ndiesel,lane,0,20,",
    }
    assert_secured(cleared(tmp_path, tables, "spur", on_chains=False, bidders=["lane", "yard"]), [340], [10])


WITH_STORE = NARROW | {
    "units": "id,bus,min_mw,max_mw,pickup_share\ngas,south,0,25,\nengine,lane,0,10,\nhydro,north,0,900,1"
}
"""The line bears 380 MW, and keeps room for the engine's 10. So gas adds 20 MW. Room for 40 MW would shed 25."""
WAYS = [{"on_chains": False}, {"on_chains": False, "coupled": True}, {"on_chains": True}]


def store_at(bus):
    return [{"name": "shed", "bus": bus, "power_mw": 40, "energy_mwh": 40, "initial": 0}]


@pytest.mark.heavy(
    keep=["{'on_chains': False}", "{'on_chains': False, 'coupled': True}", "{'on_chains': False, 'bidders': ()}"]
)
@pytest.mark.parametrize(
    "way", [*WAYS, {"on_chains": False, "bidders": ()}, {"on_chains": True, "commitment": True}], ids=str
)
def test_a_parent_keeps_no_room_for_an_empty_store(tmp_path, way):
    result = cleared(tmp_path, WITH_STORE, ["unit-engine", "battery-shed"], batteries=store_at("lane"), **way)
    assert_secured(result, [370], [20])


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("on_chains", [False, True])
def test_no_level_above_a_street_keeps_room_for_its_empty_store(tmp_path, on_chains):
    """The cable bears 70 MW. It could not bring the lane's 50 MW and another 40 for the store."""
    tables = WITH_STORE | {
        "buses": LANE["buses"] + "\nyard,yard,0",
        "branches": LINES + "line,north,south,0,0.1,380,380\ncable,south,lane,0,0.1,70,70\ngate,lane,yard,0,0.1,50,50",
    }
    keys = {"bidders": ["lane", "yard"], "batteries": store_at("yard")}
    result = cleared(tmp_path, tables, ["unit-engine", "battery-shed"], on_chains=on_chains, **keys)
    assert_secured(result, [370], [20])


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("on_chains", [False, True])
def test_feeders_at_one_head_get_room_for_the_largest_offer(tmp_path, on_chains):
    """The engine lies in a second feeder, and a third one has nothing that could fail."""
    tables = WITH_STORE | {
        "buses": LANE["buses"] + "\nmill,mill,0\nend,end,1",
        "branches": NARROW["branches"] + "\nrace,south,mill,0,0.1,50,50\ntail,south,end,0,0.1,50,50",
        "units": WITH_STORE["units"].replace("engine,lane", "engine,mill"),
    }
    keys = {"bidders": ["lane", "mill", "end"], "batteries": store_at("lane")}
    result = cleared(tmp_path, tables, ["unit-engine", "battery-shed"], on_chains=on_chains, **keys)
    assert_secured(result, [370], [21])


@pytest.mark.heavy(keep=["{'on_chains': False}", "{'on_chains': False, 'bidders': ()}"])
@pytest.mark.parametrize("way", [WAYS[0], WAYS[2], {"on_chains": False, "bidders": ()}], ids=str)
def test_a_parent_keeps_no_room_for_a_unit_that_the_plan_leaves_off(tmp_path, way):
    """The engine costs 90, and has a minimum. Hydro makes all of its 380 MW."""
    tables = LANE | {
        "units": LANE["units"].replace("engine,lane,0", "engine,lane,10"),
        "cost_polynomials": LANE["cost_polynomials"].replace("engine,0,5", "engine,0,90"),
    }
    assert_secured(cleared(tmp_path, tables, "unit-engine", commitment=True, **way), [380], [20])


@pytest.mark.parametrize("way", WAYS[:2], ids=str)
@pytest.mark.parametrize("tables", [LANE, NARROW], ids=["room", "line"])
def test_a_study_bounds_what_the_room_for_a_dear_unit_costs(tmp_path, tables, way):
    """The engine offers 40 MW at 90. One market keeps no room for it, so hydro at 10 replaces 40 MW at 60."""
    tables = tables | {"cost_polynomials": LANE["cost_polynomials"].replace("engine,0,5", "engine,0,90")}
    result = cleared(tmp_path, tables, "unit-engine", **way)
    assert result.cost_errors["feeders"] == pytest.approx(40 * (60 - 10), abs=1)
