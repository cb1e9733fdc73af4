"""Taps, curves and reactive ranges act before the market curtails, and the certificate refuses false settings."""

from dataclasses import replace
from functools import cache
from pathlib import Path

import numpy as np
import pytest

import gridaccord as ga
from coordinator.market.certificate import verify
from coordinator.market.clearing import limits_of
from coordinator.market.errors import CertificateError
from coordinator.market.offers import MICRO, Offer, Step
from tests.coordinator.market.feeders.test_always_clears import battery_feeder
from tests.coordinator.market.test_never_refused import alone, flat, tree
from tests.coordinator.market.test_voltages import peer_flow, with_feeder
from tests.support.feeders import feeder_market, sunny_lane
from topology.ac.feeders import feeder_warnings, market_network
from topology.case_files import read_case
from topology.errors import GridError
from topology.feeder_model import Settings
from topology.grid import Branch, Bus, ReactiveCurve, ReactiveRange, Resource, TapChanger, UnitData
from topology.region_files import decode_region, encode_region
from topology.units import RATIO_BITS

CASES = Path(__file__).parent / "cases"
CONTROLS = {
    "taps": {"1": TapChanger("near", 0.99, 1.005, 0.01, -3, 3)},
    "ranges": {"roof-far": ReactiveRange(-0.01, 0.01)},
    "curves": {
        "roof-near": ReactiveCurve("power", ((0.015, 0), (0.035, -0.008))),
        "roof-middle": ReactiveCurve("voltage", ((1.01, 0), (1.05, -0.01))),
    },
}


def lane(far_mw=0.08, **controls):
    grid = sunny_lane(far_mw=far_mw)
    return feeder_market(replace(grid, voltage=replace(grid.voltage, **controls)))


@pytest.mark.parametrize("coupled", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    ("case", "fed_mw", "highest_pu"),
    [
        ("netted_loads", 11.730, 1.055),
        ("tap_controller.json", 0.15, 1.0306),
        ("reactive_range.json", 0.15, 1.05),
        ("small_generator.json", 0.1039, 1.05),
    ],
)
def test_a_study_feeds_in_what_pandapower_allows(case, fed_mw, highest_pu, coupled):
    result = ga.Study(CASES / case, voltage=True).simulate(coupled=coupled)
    assert result.dispatch.filter(regex="sgen|solar").to_numpy().sum() == pytest.approx(fed_mw, rel=5e-4)
    assert highest_pu - 3e-4 < result.voltages.max().max() < highest_pu + 2e-5
    assert result.totals["shed_mwh"] == 0


@pytest.mark.parametrize("case", ["covered_load.json", "netted_loads"])
def test_a_battery_that_covers_its_load_leaves_all_import_limits_above_the_floor(case):
    result = ga.Study(CASES / case, voltage=True, connection_limits=True).simulate()
    assert result.import_limits.min().min() >= 0.0042


@pytest.mark.slow
def test_a_feeder_that_an_earlier_release_has_stored_settles():
    case = read_case(CASES / "netted_loads")
    buses = replace(case.grid.buses[0], demand_mw=30), *case.grid.buses[1:]
    market = feeder_market(replace(case.grid, buses=buses, voltage=case.reactive))
    (feeder,) = market.network.feeders
    ratios = [case.reactive.bus(bus.id).demand_mvar / (bus.demand_mw or 1) for bus in buses]
    stored = replace(feeder, fixed_var=0 * feeder.fixed_var, var_per_w=np.ldexp(ratios, RATIO_BITS).astype(np.int64))
    upgraded = replace(market, network=replace(market.network, feeders=(stored,)))
    assert alone(upgraded)[0] == pytest.approx(alone(market)[0], rel=1e-4)


@cache
def controlled():
    market = lane(**CONTROLS)
    return market, *alone(market)


@pytest.mark.heavy(keep=["tree"])
@pytest.mark.parametrize("way", [flat, tree])
def test_regions_find_the_settings_of_one_market(way):
    market, cost, clearing = controlled()
    coupled_cost, coupled = way(market)
    voltage_pu = peer_flow(market, clearing.accepted_w, clearing.voltages)[0]
    on_curve_var = -10_000 * (voltage_pu[2] - 1.01) / 0.04
    assert 0.99 < voltage_pu[1] < 1.005
    assert voltage_pu[3] == pytest.approx(1.05, abs=2e-5)
    assert coupled_cost == pytest.approx(cost, rel=1e-4)
    assert coupled.voltages.tap_positions == clearing.voltages.tap_positions == {"1": 2}
    assert [*coupled.voltages.reactive_var.values()] == pytest.approx([-6000, on_curve_var, -10_000], abs=3)


def test_a_range_is_used_only_as_far_as_needed_and_only_with_an_offer():
    ranges = {"roof-far": ReactiveRange(-0.05, 0.05)}
    assert alone(lane(0.01, ranges=ranges))[1].voltages.reactive_var == {"roof-far": 0}
    market = lane(0.04, ranges=ranges)
    clearing = alone(market)[1]
    assert not limits_of(market.network, clearing)
    assert 1.0497 < peer_flow(market, clearing.accepted_w, clearing.voltages)[0].max() < 1.05
    absent = replace(market, offers=(*market.offers[:3], replace(market.offers[3], id="neighbour")))
    assert alone(absent)[1].voltages.reactive_var == {"roof-far": 0}


def test_a_curve_follows_the_power_of_its_own_roof():
    market = lane(0.01, curves={"roof-near": CONTROLS["curves"]["roof-near"]})
    beside = Offer("battery-1", "near", -9000, (Step(9000, 500 * MICRO),)), Offer("shed", "near", 0, (Step(2000, 0),))
    assert flat(replace(market, offers=(*market.offers, *beside)))[1].voltages.reactive_var == {"roof-near": -6000}


def test_a_small_generator_holds_its_voltage_while_it_can():
    market = lane(0.01, units={"supply": UnitData(), "roof-far": UnitData(1.03, -0.02, 0.02)})
    clearing = alone(market)[1]
    assert peer_flow(market, clearing.accepted_w, clearing.voltages)[0][3] == pytest.approx(1.03, abs=1.3e-4)


@pytest.mark.parametrize(("most_mvar", "slack", "warns"), [(0.005, True, True), (1, True, False), (1, False, True)])
def test_a_head_in_a_larger_grid_that_may_lack_reactive_power_is_named(most_mvar, slack, warns):
    market = lane(units={"supply": UnitData(1, -20, most_mvar)})
    supply, *roofs = market.grid.resources
    grid = replace(market.grid, resources=(replace(supply, slack=slack), *roofs))
    grid = replace(
        grid,
        buses=(*grid.buses, Bus("city")),
        branches=(*grid.branches, Branch("link", "city", supply.bus, 0, 0.1)),
        resources=(*grid.resources, Resource("plant", "city", 0, 0)),
        voltage=replace(grid.voltage, units=grid.voltage.units | {"plant": UnitData()}),
    )
    assert any("reactive limits" in line for line in feeder_warnings(grid, market_network(grid))) == warns


@pytest.mark.slow
def test_a_curve_gets_new_set_points_if_the_price_is_not_the_expected_one():
    market = battery_feeder(36)
    assert tree(market)[0] == pytest.approx(alone(market)[0], rel=1e-5)


def test_a_tap_changer_that_would_hunt_stops_beside_its_band():
    clearing = alone(lane(0.01, taps={"1": TapChanger("near", 0.999, 1.001, 0.02, -3, 3)}))[1]
    assert clearing.voltages.tap_positions == {"1": 1}


@pytest.mark.slow
def test_a_limit_says_so_if_the_passes_have_ended_with_a_reserve(monkeypatch):
    monkeypatch.setattr("topology.ac.feeder_rows.CAUTIOUS_PASSES", 12)
    market = battery_feeder(17)
    assert {limit.name.partition(", ")[2] for limit in limits_of(market.network, alone(market)[1])} == {
        "with a reserve"
    }


@pytest.mark.heavy
def test_a_steep_curve_just_above_the_limit_does_not_keep_the_passes_from_ending():
    market = lane(curves={"roof-far": ReactiveCurve("voltage", ((1.05003, 0), (1.0501, -0.06)))})
    clearing = flat(market)[1]
    assert not clearing.voltages.violation_w.any()
    assert 1.03 < clearing.voltages.voltage_pu(4)[3] < 1.05002


@pytest.mark.slow
def test_the_certificate_refuses_each_mutated_setting():
    market, _, clearing = controlled()
    notches, reactive_var = clearing.voltages.feeders[0].settings
    verify(market.problem(), clearing)
    for change in (*np.eye(4, dtype=int), *-np.eye(4, dtype=int)):
        notch, *var = np.add([*notches, *reactive_var], change).tolist()
        with pytest.raises(CertificateError, match="do not fit its AC balance"):
            verify(market.problem(), with_feeder(clearing, settings=Settings((notch,), tuple(var))))
    for settings in (Settings(), Settings((4,), reactive_var), Settings(notches, (2**63 - 1,) * 3)):
        with pytest.raises(CertificateError, match="settings are out of range"):
            verify(market.problem(), with_feeder(clearing, settings=settings))


@pytest.mark.heavy(keep=["taps-1-changes0-branch 1.* would not stay at position 1"])
@pytest.mark.parametrize(
    ("kind", "name", "changes", "problem"),
    [
        ("taps", "1", {"max_position": 1}, "branch 1.* would not stay at position 1"),
        ("ranges", "roof-far", {"min_mvar": -0.010001}, "is -10001 var, but must be -10000 to 10000"),
        ("curves", "roof-near", {"points": ((0, -0.00602),)}, "unit-roof-near.* is -6020 var"),
        ("curves", "roof-middle", {"points": ((1.01, 0), (1.05, -0.0101))}, "unit-roof-middle"),
    ],
)
def test_the_certificate_refuses_a_false_setting_with_voltages_that_fit_it(kind, name, changes, problem):
    market = controlled()[0]
    other = lane(**CONTROLS | {kind: CONTROLS[kind] | {name: CONTROLS[kind][name]._replace(**changes)}})
    with pytest.raises(CertificateError, match=problem):
        verify(market.problem(), with_feeder(alone(other)[1], feeder=market.network.feeders[0]))


def test_the_file_of_a_region_keeps_its_controls():
    region = controlled()[0].cut().regions[1]
    document = encode_region(region)
    (read,), (written,) = decode_region(document, "").network.feeders, region.network.feeders
    assert (read.taps, read.inverters) == (written.taps, written.inverters)
    for old, new, place in (
        (b'_branch":"1"', b'_branch":"9"', "taps_0_branch"),
        (b'_lowest":-3', b'_lowest":-100', "taps_0_step"),
        (b"[-10000,0,10000]", b"[10000,0,-10000]", "inverters_2_var"),
    ):
        with pytest.raises(GridError, match=place):
            decode_region(document.replace(old, new), "")
