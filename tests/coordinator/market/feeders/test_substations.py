"""Substations with towns, solar farms and a tap changer clear within their limits. power-grid-model checks them."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from power_grid_model import ComponentType, LoadGenType, PowerGridModel

import gridaccord as ga
from benchmarks.ac_flows import pgm_array
from tests.coordinator.market.feeders.substation_days import MVAR_PER_MW, Day, stated_voltages_pu
from topology.ac.feeder_state import BusPower, Tracker
from topology.ac.feeders import market_network

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")
BUSY = Path(__file__).parent / "cases" / "busy_substation"


@pytest.mark.parametrize("coupled", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_farm_beside_a_busy_town_is_curtailed_to_its_limit(coupled):
    result = ga.Study(BUSY, voltage=True).simulate(coupled=coupled)
    assert list(result.dispatch["solar"]) == pytest.approx([4, 6.912, 3], abs=0.005)
    assert list(result.taps["transformer"]) == [-4, -4, -3]


@pytest.mark.heavy
def test_the_chains_clear_a_busy_substation(tmp_path):
    study = ga.Study(BUSY, voltage=True, intervals=2, organizations=["alpha"], devices={"meters": 4})
    result = ga.run(study.scenario, tmp_path / "run", in_process=True)
    assert list(result.dispatch["solar"]) == pytest.approx([4, 6.912], abs=0.005)


def share_of_power(town_mw, solar_mw, **changes):
    case = ga.read_case(BUSY)
    (feeder,) = market_network(replace(case.grid, voltage=case.reactive)).feeders
    power_w = np.array([[0, -town_mw, solar_mw], [0, town_mw, 0]]) * 10**6
    return Tracker(replace(feeder, **changes)).nearest(BusPower(*power_w, np.zeros((2, 3))))[1]


def test_a_busy_town_is_no_collapse():
    assert share_of_power(28, 9) == 1


def test_an_export_beyond_the_peak_of_its_voltage_is_a_collapse():
    # With 0.49 + 0.75j pu, the farm has its peak of 1.19 pu at 87 MW, and 1.14 pu at 114 MW.
    assert share_of_power(0, 70, taps=()) == 1
    assert share_of_power(0, 114, taps=()) == 0.5


def peer_flow(day, demand_mw, solar_mw, position):
    """Return the voltages behind the transformer and the highest loading, from the nameplates."""
    lines = day.lines
    shares = np.array([100 - day.current_percent - day.impedance_percent, day.current_percent, day.impedance_percent])
    kinds = LoadGenType.const_power, LoadGenType.const_current, LoadGenType.const_impedance
    load_w = np.outer(demand_mw, shares * 1e4).ravel()
    closed = {"from_status": 1, "to_status": 1}
    tables = {
        "node": {"u_rated": [110e3, *[20e3] * (len(lines) + 1)]},
        "source": {"node": [0], "status": 1, "u_ref": day.held_pu, "sk": 1e18},
        "transformer": {"from_node": [0], "to_node": 1, "u1": 110e3, "u2": 20e3, "sn": 40e6, **closed}
        | {"uk": day.transformer["vk_percent"] / 100, "pk": 136e3, "i0": 0.0008, "p0": 30e3}
        | {"winding_from": 2, "winding_to": 1, "clock": 5}
        | {"tap_side": 0, "tap_pos": position, "tap_min": -9, "tap_max": 9, "tap_nom": 0, "tap_size": 1650},
        "line": {"from_node": lines.from_bus, "to_node": lines.to_bus, "i_n": lines.max_i_ka * 1e3, **closed}
        | {"r1": lines.r_ohm_per_km * lines.length_km, "x1": lines.x_ohm_per_km * lines.length_km}
        | {"c1": lines.c_nf_per_km * lines.length_km / 1e9, "tan1": 0},
        "sym_load": {"node": np.repeat(day.towns, 3), "status": 1, "type": kinds * len(day.towns)}
        | {"p_specified": load_w, "q_specified": load_w * MVAR_PER_MW},
        "sym_gen": {"node": day.farms, "status": 1, "type": 0, "p_specified": solar_mw * 1e6, "q_specified": 0},
    }
    arrays = {}
    for number, (kind, columns) in enumerate(tables.items()):
        ids = 100 * number + np.arange(len(next(iter(columns.values()))))
        arrays[ComponentType(kind)] = pgm_array(ComponentType(kind), ids, **columns)
    solved = PowerGridModel(arrays).calculate_power_flow()
    return solved[ComponentType.node]["u_pu"][1:], solved[ComponentType.line]["loading"].max()


@pytest.mark.heavy(keep=["21", "30", "49"])
@pytest.mark.sample(3, keep=[7])
@pytest.mark.parametrize("seed", range(200))
def test_a_day_keeps_its_limits(tmp_path, seed):
    day = Day(seed)
    check_day(day, ga.Study(day.saved(tmp_path), voltage=True).simulate())


def check_day(day, result):
    low_pu, high_pu = day.band_pu
    stated_pu = stated_voltages_pu(result)
    position = 0
    for hour, powers_mw in enumerate(zip(*day.powers_mw(result), strict=True)):
        for _ in range(18):
            voltage_pu, loading = peer_flow(day, *powers_mw, position)
            if low_pu <= voltage_pu[0] <= high_pu:
                break
            position = np.clip(position + (1 if voltage_pu[0] > high_pu else -1), -9, 9)
        assert stated_pu[hour] == pytest.approx(voltage_pu, abs=1e-4), hour
        assert np.abs(voltage_pu - 1).max() < 0.0501, hour
        assert loading < 1.001, hour
