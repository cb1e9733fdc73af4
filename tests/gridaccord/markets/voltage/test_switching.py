"""Switching in a feeder with `voltage`, in studies and on chains.

    station --feed-- green --long-- far
                       |             :
                       +--short-- side (the switch to `far` is open at first)

Only the roof at `far` has power in the feeder. One impedance between it and the station decides how much it may give.
"""

import math
from dataclasses import replace
from operator import attrgetter

import numpy as np
import pytest

import gridaccord as ga
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.validator.changed_grid import changed_grid, lines_of
from gridaccord.cli.consortium.grid_file import ChangeFile
from tests.gridaccord.support import hour
from tests.support.feeders import feeder_case
from topology.ac.feeder_switching import branches_of, rewired
from topology.ac.feeders import market_network
from topology.errors import GridError
from topology.grid import (
    Branch,
    Bus,
    BusData,
    Grid,
    LoadModel,
    Ratings,
    ReactiveData,
    ReactiveRange,
    Resource,
    SeriesRow,
    TapChanger,
    UnitData,
)
from topology.regions import cut_network

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
FEED_PU = 0.05 + 0.05j
LONG_PU = 1.0 + 0.4j
SHORT_PU = 0.25 + 0.1j
ROOF_MW = 0.12
SWITCHES = {"long": [1, 0, 0, 1], "switch": [0, 1, 0, 1]}
"""As built; through the switch; cut off; as a ring."""


def line(name, from_bus, to_bus, impedance_pu, **keys):
    return Branch(name, from_bus, to_bus, impedance_pu.real, impedance_pu.imag, ratings=Ratings(0.5), **keys)


def lane(held_at="station", area="lane"):
    """If `green` holds the voltage, the two streets are separate feeders, and the switch moves `far` to the other."""
    buses = (Bus("station", 1.0, area="town"), *(Bus(name, area=area) for name in ("green", "far", "side")))
    branches = (
        line("feed", "station", "green", FEED_PU),
        line("long", "green", "far", LONG_PU),
        line("switch", "side", "far", SHORT_PU, in_service=False),
        line("short", "green", "side", SHORT_PU),
    )
    units = (Resource("supply", "station", 0, 2), Resource("roof", "far", 0, ROOF_MW), Resource("tap", held_at, 0, 0))
    held = {"supply": UnitData(), "tap": UnitData(), "roof": UnitData.fixed(0.0)}
    data = ReactiveData({bus.id: BusData(0.0) for bus in buses}, held)
    return Grid("lane", 1.0, buses, branches, units, voltage=data)


def study_of(grid, series=SWITCHES, quantity="branch_in_service", **keys):
    rows = (SeriesRow(hour(at), quantity, name, value) for name in series for at, value in enumerate(series[name]))
    case = feeder_case(grid, tuple(rows))
    return ga.Study(case, voltage=True, organizations=1, devices={"meters": 6, "flexible_share": 0}, **keys)


def export_mw(impedance_pu):
    """Return the power that lifts a bus to V = 1.05 pu. It solves |V - Z P / V| = 1."""
    resistance_pu = impedance_pu.real
    size = abs(impedance_pu) ** 2
    return 1.05 * (1.05 * resistance_pu - math.sqrt((1.05 * resistance_pu) ** 2 - size * (1.05**2 - 1))) / size


def roof_by_hand_mw(feed_pu):
    ring_pu = 1 / (1 / LONG_PU + 1 / (2 * SHORT_PU))
    built, switched, ring = (min(ROOF_MW, export_mw(feed_pu + one)) for one in (LONG_PU, 2 * SHORT_PU, ring_pu))
    return [built, switched, 0, ring]


def verified(study, folder):
    run = study.run(output=folder / "run", in_process=True)
    assert run.verified, [*run.verification.failures()]
    return run


def far_pu(run):
    voltages = run.tables["voltages"].to_pandas()
    return voltages[voltages.bus == "far"].voltage_pu.tolist()


BIDS = {"bid_in_parent": ["lane"]}
MARKETS = {
    "region": ({}, {}),
    "bidding": ({}, BIDS),
    "two feeders": ({"held_at": "green"}, {"losses": True}),
    "two bidding feeders": ({"held_at": "green"}, BIDS | {"losses": True}),
    "one region": ({"area": "town"}, {"commitment": True}),
    "day-ahead": ({}, {"day_ahead": True, "security": "n-1"}),
    "bidding a day ahead": ({}, BIDS | {"day_ahead": True}),
}


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.parametrize("name", MARKETS)
def test_the_roof_gives_what_each_position_of_the_switches_allows(tmp_path, name):
    """The ring takes all of the roof's power. Only then does the roof get the station's price, less its losses."""
    layout, keys = MARKETS[name]
    study = study_of(lane(**layout), **keys)
    simulated = study.simulate()
    run = verified(study, tmp_path)
    for result in (simulated, run):
        assert result.dispatch["roof"].tolist() == pytest.approx(
            roof_by_hand_mw(0 if "held_at" in layout else FEED_PU), abs=2e-5
        )
        *curtailed, ring = result.prices["far"]
        assert curtailed == pytest.approx([0, 0, 0], abs=1e-6)
        # The ring loses 4 % of the power, and so 8 % of a further watt.
        assert ring == pytest.approx(92, abs=0.5) if "losses" in keys else ring == pytest.approx(100)
    assert far_pu(run)[:2] == pytest.approx([1.05, 1.05], abs=1e-5)
    assert far_pu(run) == pytest.approx(simulated.voltages["far"].dropna().tolist(), abs=1e-5)


@pytest.mark.slow
@pytest.mark.heavy(keep=["region"])
@pytest.mark.parametrize("name", ["region", "bidding"])
def test_a_series_of_ratings_limits_the_current_on_chains(tmp_path, name):
    """With 0.02 pu of current, the roof's voltage is 1 + 0.02 R, less a little for the reactance."""
    run = verified(study_of(lane(), {"long": [0.5, 0.02]}, "rating", **MARKETS[name][1]), tmp_path)
    drop_pu = 0.02 * (FEED_PU + LONG_PU)
    voltage_pu = drop_pu.real + math.sqrt(1 - drop_pu.imag**2)
    assert run.dispatch["roof"].tolist() == pytest.approx([export_mw(FEED_PU + LONG_PU), 0.02 * voltage_pu], abs=5e-6)


@pytest.mark.heavy
def test_a_line_of_a_feeder_can_fail(tmp_path):
    fault = {"kind": "line_outage", "interval": 1, "region": "lane", "line": "long"}
    run = verified(study_of(lane(), {"switch": [1, 1]}, faults=[fault], **BIDS), tmp_path)
    assert run.dispatch["roof"].tolist() == pytest.approx([ROOF_MW, export_mw(FEED_PU + 2 * SHORT_PU)], abs=5e-6)


def test_a_run_refuses_a_switch_to_a_bus_that_lies_in_no_feeder_at_first(tmp_path):
    grid = lane()
    grid = replace(grid, branches=tuple(replace(one, in_service=one.id in {"feed", "long"}) for one in grid.branches))
    with pytest.raises(GridError, match="switching moves bus side into or out of the feeders"):
        study_of(grid, {"short": [0, 1]}).run(output=tmp_path / "run", in_process=True)


def switched(grid, *names):
    branches = (replace(one, in_service=one.in_service != (one.id in names)) for one in grid.branches)
    return replace(grid, branches=tuple(branches))


def columns(feeders):
    """A load model of zeros is the same as none."""
    plain = (one if np.any(one.load_model) else replace(one, load_model=None) for one in feeders)
    return [{key: np.asarray(value).tolist() for key, value in feeder.columns().items()} for feeder in plain]


@pytest.mark.parametrize("names", [(), ("long",), ("short",), ("switch",), ("long", "switch"), ("short", "switch")])
@pytest.mark.parametrize("held_at", ["station", "green"])
def test_rewired_feeders_equal_those_of_the_switched_case(held_at, names):
    """Each bus keeps its limits, its loads and its inverter, and each branch its tap changer."""
    grid = lane(held_at)
    grid = replace(grid, buses=tuple(replace(bus, demand_mw=0.01) for bus in grid.buses))
    data = replace(
        grid.voltage,
        buses=grid.voltage.buses | {"far": BusData(0.004, 0.001, 0.9, 1.1)},
        loads={"far": LoadModel(0.2, 0.3)},
        ranges={"roof": ReactiveRange(-0.01, 0.01)},
        taps={"short": TapChanger("side", 0.99, 1.01, 0.01, -2, 2)},
    )
    grid = replace(grid, voltage=data)
    wanted = market_network(switched(grid, *names)).feeders
    found = rewired(market_network(grid).feeders, branches_of(wanted))
    by_name = attrgetter("name")
    assert columns(sorted(found, key=by_name)) == columns(sorted(wanted, key=by_name))


def announced(grid, *branches):
    """Return the lane's grid after an operator's file with these branches."""
    cut = cut_network(market_network(grid), [bus.area for bus in grid.buses])
    region, public = cut.regions[1], cut.interconnection
    given = ChangeFile(name="works", branches=branches, base_mva=1, convention="matpower")
    change = GridChange("works", 0, branches=given.branch_changes(changed_grid(region, public, ()), public))
    return changed_grid(region, public, [GridChange.decode(change.encode())])


CLOSED = {"id": "switch", "from_bus": "side", "to_bus": "far", "resistance_pu": 0.25, "reactance_pu": 0.1}
CLOSED |= {"rating_mw": 0.5}


def test_an_operator_opens_a_line_and_closes_a_switch():
    changed = announced(lane(), {"id": "long", "in_service": False}, CLOSED)
    wanted = market_network(switched(lane(), "long", "switch"))
    assert not changed.skipped
    assert branches_of(changed.feeders) == branches_of(wanted.feeders)
    assert changed.lines["switch"].limits.max_w == lines_of(wanted)["switch"].limits.max_w


def test_an_operator_rates_the_current_of_a_line():
    changed = announced(lane(), {"id": "long", "rating_mw": 0.02})
    assert branches_of(changed.feeders)["long"].rating_va == 20_000
    assert changed.lines["long"].limits.max_w == lines_of(market_network(lane()))["long"].limits.max_w


def test_the_ratings_of_a_part_that_is_cut_off_limit_its_active_power():
    changed = announced(switched(lane(), "long", "switch"), {"id": "short", "in_service": False})
    assert [feeder.bus_ids for feeder in changed.feeders] == [("station", "green")]
    assert lines_of(changed.grid.network)["switch"].limits.max_w == 500_000


def test_validators_skip_a_switch_that_joins_two_heads_or_leaves_the_feeders():
    grid = lane("green")
    buses = (*grid.buses, Bus("mill", area="lane"), Bus("barn", area="lane"), Bus("island", area="lane"))
    branches = (*grid.branches, line("race", "station", "mill", FEED_PU), line("track", "mill", "barn", FEED_PU))
    data = replace(grid.voltage, units=grid.voltage.units | {"wheel": UnitData()})
    units = (*grid.resources, Resource("wheel", "mill", 0, 0))
    grid = replace(grid, buses=buses, branches=branches, resources=units, voltage=data)
    assert "would join the heads green and mill" in announced(grid, CLOSED | {"to_bus": "barn"}).skipped["works"]
    assert "to bus island, which lies in none" in announced(grid, CLOSED | {"to_bus": "island"}).skipped["works"]


def test_the_changes_of_a_scenario_open_a_line_and_close_a_switch():
    changes = [{"remove": "line", "id": "long"}, {"add": "line", **CLOSED, "id": "closed"}]
    result = study_of(lane(), {}, changes=changes, **BIDS).simulate()
    assert result.dispatch["roof"].item() == pytest.approx(export_mw(FEED_PU + 2 * SHORT_PU), abs=5e-6)
