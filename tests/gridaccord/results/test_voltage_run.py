"""Chains with voltages: validators agree and restart, and the verification finds false voltages and rows."""

from dataclasses import replace

import numpy as np
import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.interval.statements.grids import BranchChange, GridChange
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.topics import Interval, Step
from coordinator.interval.validator.changed_grid import changed_grid
from coordinator.interval.validator.rounding import is_same
from gridaccord.results.table_files import FOLDER, read_tables
from tests.coordinator.interval.interval_support import IntervalNet
from tests.coordinator.interval.test_restarts import restart
from tests.coordinator.interval.tree.support import OPENS_S, curves
from tests.coordinator.ledger.support import VALIDATORS
from tests.gridaccord.results.run_folders import RunMaker
from tests.gridaccord.support import gridaccord
from tests.gridaccord.verification.test_secure_run import failed
from tests.support.feeders import feeder_market, sunny_lane
from tests.support.run_records import read_run
from topology.ac.feeder_flow import ONE_PU, FeederFlow
from topology.grid import (
    Branch,
    Bus,
    BusData,
    Grid,
    ReactiveCurve,
    ReactiveData,
    ReactiveRange,
    Resource,
    TapChanger,
    UnitData,
)

pytestmark = pytest.mark.slow


def lane(**changes):
    """Return the lane with reactive demand. A third region lets the hub go on without it."""
    grid = sunny_lane(**changes)
    hill = Bus("hill", 0.01, area="hill"), Branch("4", "station", "hill", 0.01, 0.01)
    units = grid.voltage.units | {"mill": UnitData()}
    grid = replace(
        grid,
        buses=(*grid.buses, hill[0]),
        branches=(*grid.branches, hill[1]),
        resources=(*grid.resources, Resource("mill", "hill", 0, 0.001)),
        voltage=replace(grid.voltage, units=units),
    )
    return feeder_market(
        replace(grid, voltage=replace(grid.voltage, buses=grid.voltage.buses | {"far": BusData(0.001)}))
    )


def maker(market, hours, **options):
    offers = list(curves(market).values())
    resources = [{name: bus for name, (bus, _) in own.items()} for own in offers]
    net = IntervalNet(market.cut(), resources, OPENS_S, real=True, **options)
    return RunMaker(net, [(Interval(OPENS_S + 3600 * hour, 3600), offers, 0) for hour in range(hours)], {})


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    """Three hours with losses. In the second, the lane is silent and holds its export. In the third, it is cut off."""
    made = maker(lane(losses=True), 3, fallback="held")
    made.couple(0)
    made.couple(1, without=1)
    assert made.net.switch(1, "tie-1", made.day[2][0].start_s, out=True) == ""
    for _ in range(6):
        made.net.step()
    made.couple(2)
    return made.write(tmp_path_factory.mktemp("voltage"))


@pytest.mark.heavy
def test_the_report_verifies_the_run_and_says_what_that_means(run):
    ran = gridaccord("report", run, "--quiet")
    assert ran.code == 0, ran.err
    assert "no cheaper dispatch on the linearized grid" in ran.out
    assert "need not be the global AC optimum" in ran.out
    tables = {name: table.to_pandas() for name, table in read_tables(run / FOLDER).items()}
    voltages, prices = tables["voltages"], tables["prices"]
    assert list(voltages.bus) == ["station", "near", "middle", "far"] * 3
    assert voltages.voltage_pu[3] == pytest.approx(1.05, abs=2e-5)
    assert voltages.voltage_pu.max() < 1.05002
    assert prices.voltage_eur_per_mwh[3] < -80
    assert prices.congestion_eur_per_mwh.to_numpy() == pytest.approx(0, abs=1e-5)
    assert tuple(tables["limits"].iloc[0][["kind", "name"]]) == ("voltage", "bus far at most 1.05 pu")


@pytest.mark.heavy(keep=["0.0002-expected1"])
@pytest.mark.parametrize(("error_per_mwh", "expected"), [(0, set()), (0.0002, {"prices"})])
def test_prices_in_a_lane_may_miss_the_stated_losses_only_by_half_a_watt(tmp_path, error_per_mwh, expected):
    """The cables to the far roof have 1.15e-6 per W. At 100 per MWh, half a watt at each end is worth 0.000115."""
    made = maker(lane(losses=True), 1)
    made.couple(0)
    record = read_run(made.write(tmp_path))
    ((interval, outcome),) = record.outcomes.items()
    assert np.abs(outcome.price - outcome.derived_price).max() > 1e-6
    moved = replace(outcome, derived_price=outcome.derived_price + error_per_mwh * (outcome.price < 1))
    assert failed(replace(record, outcomes={interval: moved})) == expected


def with_feeder(record, change):
    """Return the first hour of the run, with a change to what the lane has stated."""
    interval, region = next(iter(record.outcomes)), record.regions[1]
    found = region.schedules[interval]
    own = found.schedule.voltages
    stated = change and replace(own, feeders=(change(own.feeders[0]),))
    schedules = {interval: replace(found, schedule=replace(found.schedule, voltages=stated))}
    regions = (record.regions[0], replace(region, schedules=schedules), record.regions[2])
    return replace(record, regions=regions, outcomes={interval: record.outcomes[interval]})


def with_far_voltage(feeder, units):
    """Move the voltage of the bus `far`. The site of its load comes after it."""
    return replace(feeder, real_pu=(*feeder.real_pu[:3], feeder.real_pu[3] + units, *feeder.real_pu[4:]))


def with_row(feeder, **changes):
    return replace(feeder, rows=(replace(feeder.rows[0], **changes),))


@pytest.mark.heavy
def test_the_verification_finds_false_voltages_and_rows(run):
    record = read_run(run)
    assert not failed(with_feeder(record, lambda one: one))
    for change in (
        None,
        lambda one: with_far_voltage(one, -(2**32)),
        lambda one: with_row(one, limit_w=one.rows[0].limit_w + 200),
        lambda one: with_row(one, slopes=(0, one.rows[0].slopes[1] * 9 // 10, *one.rows[0].slopes[2:])),
        lambda one: with_row(one, shadow_price=-one.rows[0].shadow_price),
    ):
        assert "voltages" in failed(with_feeder(record, change))


@pytest.mark.heavy
def test_a_validator_signs_other_voltages_only_if_they_pass_too(run):
    record = read_run(run)

    def moved(units):
        changed = with_feeder(record, lambda one: with_far_voltage(one, units))
        return changed, next(iter(changed.regions[1].schedules.values())).schedule.encode()

    assert [is_same(Step.SCHEDULE, moved(0)[1], moved(units)[1]) for units in (4, 5)] == [True, False]
    assert not failed(moved(4)[0])
    assert Schedule.decode(moved(0)[1]).encode() == moved(0)[1]


@pytest.mark.heavy
def test_validators_that_round_differently_or_restart_agree(monkeypatch):
    chance, solve = np.random.default_rng(1), FeederFlow.solve

    def disturbed(*arguments):
        found = solve(*arguments)
        return replace(found, voltage_pu=found.voltage_pu + 2e-15 * chance.uniform(-1, 1, len(found.voltage_pu)))

    monkeypatch.setattr(FeederFlow, "solve", disturbed)
    made = maker(feeder_market(sunny_lane()), 2)
    made.couple(0)
    for region, own in enumerate(made.day[1][1]):
        made.net.offer(region, made.day[1][0], {name: curve for name, (_, curve) in own.items()})
    made.net.target = made.day[1][0]
    while not any((topic.interval, topic.round) == (made.net.target, 2) for topic, _ in made.net.hub_messages()):
        made.net.step()
    restart(made.net, *VALIDATORS)
    made.net.run(made.day[1][0])
    assert [one.objective_micro_per_h for one in made.net.agreements()] == pytest.approx([12_248_800] * 2, abs=200)


@pytest.mark.heavy
def test_a_limit_that_cannot_be_met_is_verified_as_a_last_resort(tmp_path):
    made = maker(lane(head_pu=1.06), 1)
    made.couple(0)
    ran = gridaccord("report", made.write(tmp_path), "--quiet")
    assert ran.code == 0, ran.err
    assert "only with exceeded limits on voltages" in ran.out


@pytest.mark.heavy
def test_a_run_states_its_taps_and_set_points_and_the_verification_finds_false_ones(tmp_path):
    grid = lane(far_mw=0.08).grid
    data = replace(
        grid.voltage,
        taps={"1": TapChanger("near", 0.99, 1.005, 0.01, -1, 1)},
        ranges={"roof-far": ReactiveRange(-0.01, 0.01)},
        curves={"roof-middle": ReactiveCurve("power", ((0.015, 0), (0.035, -0.008)))},
    )
    market = feeder_market(replace(grid, voltage=data))
    made = maker(market, 1)
    made.couple(0)
    record = read_run(made.write(tmp_path))
    schedule = next(iter(record.regions[1].schedules.values())).schedule
    feeder = schedule.voltages.feeders[0]
    assert (feeder.notches, feeder.reactive_var) == ((1,), (-6000, -10_000))
    assert [row.reactive_var for row in schedule.rows if row.reactive_var is not None] == [-10_000]
    assert not failed(record)
    for false in (replace(feeder, notches=(0,)), replace(feeder, reactive_var=(-6000, -9999))):
        assert "voltages" in failed(with_feeder(record, lambda _, false=false: false))
        other = replace(schedule, voltages=replace(schedule.voltages, feeders=(false,)))
        assert not is_same(Step.SCHEDULE, schedule.encode(), other.encode())
    interval, stated = next(iter(record.regions[1].schedules.items()))
    rows = tuple(replace(row, reactive_var=None) for row in schedule.rows)
    record.regions[1].schedules[interval] = replace(stated, schedule=replace(schedule, rows=rows))
    assert "voltages" in failed(record)


def suspended_lane(folder, lines, far_mw, **changes):
    """Return the record of an hour in which the lane is silent. Its only load is at the bus `far`."""
    buses = (
        Bus("station", 0.2, area="town"),
        Bus("near", area="lane"),
        Bus("far", far_mw, area="lane"),
        Bus("hill", 0.01, area="hill"),
    )
    lines = (*lines, Branch("3", "station", "hill", 0.01, 0.01))
    units = (Resource("supply", "station", 0, 0.4), Resource("mill", "hill", 0, 0.001))
    data = ReactiveData({bus.id: BusData(0.0) for bus in buses}, {"supply": UnitData(), "mill": UnitData()})
    made = maker(feeder_market(replace(Grid("lane", 1.0, buses, lines, units, voltage=data), **changes)), 1)
    made.couple(0, without=1)
    return read_run(made.write(folder))


@pytest.mark.heavy
@pytest.mark.parametrize(("changes", "served_w"), [({}, 47_500), ({"voltage": None}, 80_000)])
def test_a_suspended_ring_with_losses_passes_no_power_between_its_tie_lines(tmp_path, changes, served_w):
    """Both ways to the load have 2 pu of resistance. Together they carry 0.95 * 0.05 MW at the lowest voltage."""
    ring = (
        Branch("1", "station", "near", 1, 0.01),
        Branch("2", "near", "far", 1, 0.01),
        Branch("back", "far", "station", 2, 0.02),
    )
    record = suspended_lane(tmp_path, ring, 0.08, losses=True, **changes)
    (signed,) = record.regions[1].schedules.values()
    assert sum(row.power_w for row in signed.schedule.rows) == pytest.approx(-served_w, abs=30)
    assert max(export.scheduled_w for export in signed.suspension.exports) <= 0
    assert not failed(record)


@pytest.mark.heavy(keep=["tie_ends0-True"])
@pytest.mark.parametrize(("tie_ends", "losses"), [(("station", "near"), True), (("near", "station"), False)])
def test_the_imports_of_a_suspended_feeder_lower_its_voltages(tmp_path, tie_ends, losses):
    """The load is behind 1 pu of resistance, so V * (1 - V) is its power. At 0.95 pu, that is 0.0475 MW."""
    lines = Branch("1", *tie_ends, 0.75, 0.01), Branch("2", "near", "far", 0.25, 0.01)
    record = suspended_lane(tmp_path, lines, 0.08, losses=losses)
    (signed,) = record.regions[1].schedules.values()
    assert sum(row.power_w for row in signed.schedule.rows) == pytest.approx(-47_500, abs=30)
    far_pu = signed.schedule.voltages.feeders[0].real_pu[-1] / ONE_PU
    assert far_pu == pytest.approx(0.95, abs=3e-5)
    assert not failed(record)


@pytest.mark.heavy
def test_a_report_names_the_low_voltage_of_a_suspended_feeder(tmp_path):
    """Without a stated minimum, 1 pu of resistance delivers 0.9 * 0.1 MW at 0.9 pu."""
    lines = Branch("1", "station", "near", 0.75, 0.01), Branch("2", "near", "far", 0.25, 0.01)
    data = ReactiveData({"far": BusData(0.0)}, {"supply": UnitData(), "mill": UnitData()}, without_limits={"far"})
    record = suspended_lane(tmp_path, lines, 0.09, voltage=data)
    ran = gridaccord("report", record.folder.path, "--quiet")
    assert "by up to 0.05 pu (bus far, near)" in ran.out


def test_a_change_of_an_earlier_release_cannot_touch_a_feeder():
    cut = lane().cut()
    change = GridChange("works", 0, 3600, branches=(BranchChange("2", in_service=False),))
    changed = changed_grid(cut.regions[1], cut.interconnection, [change])
    assert changed.grid is cut.regions[1]
    assert "with `voltage`, feeders stay as they are" in changed.skipped["works"]


@pytest.mark.heavy
def test_the_lists_of_a_feeder_must_fit_together(run):
    schedule = next(iter(read_run(run).regions[1].schedules.values())).schedule
    feeder = schedule.voltages.feeders[0]
    with pytest.raises(DecodeError, match="differ in length"):
        type(feeder).decode(replace(feeder, real_pu=feeder.real_pu[1:]).encode())
