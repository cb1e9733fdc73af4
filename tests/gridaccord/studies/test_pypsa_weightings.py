"""Stores fill and empty by PyPSA's weighting `stores`, whatever the labels of the snapshots are."""

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.planning.market import market_of
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.pypsa.reading import pypsa_library

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
HOURS = pd.date_range("2030-01-01", periods=6, freq="h")
THREE_HOURS = pd.date_range("2030-01-01", periods=6, freq="3h")
LABELS = {
    "numbers": range(6),
    "hours": HOURS,
    "uneven": HOURS[0] + pd.to_timedelta([0, 1, 8, 19, 32, 45], unit="h"),
    "gap": HOURS[:3].append(HOURS[3:] + pd.Timedelta(days=100)),
}
BATTERY = {"add": "store", "id": "new", "bus": "town", "max_mwh": 100, "charge_mw": 50, "discharge_mw": 50}


def town(labels, weights_h, **gas):
    """Without a store, the snapshots cost 1,000, 1,000, 2,000, 7,000, 7,000 and 2,000 an hour. A moved MWh saves 80."""
    network = pypsa_library("test").Network()
    network.set_snapshots(labels)
    for column in network.snapshot_weightings:
        network.snapshot_weightings[column] = weights_h
    network.add("Bus", "town", v_nom=380)
    network.add("Load", "homes", bus="town", p_set=[50, 50, 100, 150, 150, 100])
    network.add("Generator", "coal", bus="town", p_nom=100, marginal_cost=20)
    network.add("Generator", "gas", bus="town", p_nom=200, marginal_cost=100, **gas)
    return network


def cost_of(network, **keys):
    return pytest.approx(ga.Study(network, **keys).simulate().totals["total_cost"], abs=0.5)


@pytest.mark.heavy(keep=["hours"])
@pytest.mark.parametrize("labels", LABELS)
def test_the_labels_of_snapshots_change_nothing(labels):
    network = town(LABELS[labels], [steps * 15 / 7 for steps in (2, 1, 2, 2, 3, 2)])
    network.add("StorageUnit", "battery", bus="town", p_nom=50, max_hours=2, cyclic_state_of_charge=True)
    assert cost_of(network) == 46_000 * 15 / 7 - 100 * 80


def test_a_battery_of_the_scenario_follows_the_weighting_and_results_keep_their_times():
    network = town(HOURS, 4.0)
    assert ga.Study(network).simulate().lmp.index[-1].hour == 5
    study = ga.Study(network, changes=[BATTERY], start="2030-01-01T01:00Z", intervals=3)
    result = study.simulate()
    assert result.totals["total_cost"] == pytest.approx(4 * 10_000 - 100 * 80, abs=0.5)
    assert list(result.lmp.index.hour) == [1, 2, 3]
    assert raised("store-time", result.diagnostics)
    with pytest.raises(ga.GridAccordError, match=r"`store_hours`.*chains follow the clock"):
        market_of(study.scenario, study.case)


class Diary:
    def __init__(self):
        self.starts = set()

    def offer(self, unit):
        self.starts.add(unit.start)
        return unit.cost

    def operate(self, result):
        self.starts.add(result.start)


def with_small_store(labels, weights_h=1.0):
    """The store charges 10 MW beside cheap coal, and replaces as much gas."""
    network = town(labels, weights_h)
    network.add("StorageUnit", "battery", bus="town", p_nom=10, max_hours=50)
    return network


@pytest.mark.heavy(keep=["3 h-{'commitment': True}"])
@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True}], ids=str)
@pytest.mark.parametrize("labels", [THREE_HOURS, LABELS["gap"], LABELS["uneven"]], ids=["3 h", "gap", "uneven"])
def test_results_and_strategies_get_the_times_of_the_network(labels, keys):
    result = ga.Study(with_small_store(labels), **keys).simulate({"coal": Diary})
    times = list(labels.tz_localize("UTC"))
    assert list(result.prices.index) == sorted(result.strategies["coal"].starts) == times
    assert result.prices.loc[[times[1], times[3]], "town"].tolist() == pytest.approx([20, 100], abs=0.01)
    assert result.intervals.iloc[0].tolist() == [(times[1] - times[0]).seconds, 1]


def test_the_parts_of_a_snapshot_lie_within_its_time():
    result = ga.Study(with_small_store(THREE_HOURS, [1.0, 3, 1, 1, 1, 1])).simulate()
    assert list(result.prices.index.hour) == [0, 3, 4, 5, 6, 9, 12, 15]


@pytest.mark.heavy
def test_commands_write_the_times_of_the_network(tmp_path):
    with_small_store(THREE_HOURS).export_to_csv_folder(tmp_path / "town")
    (coupled,) = gridaccord("couple", tmp_path / "town", "--json").json["scenarios"]
    times = list(THREE_HOURS.tz_localize("UTC"))
    assert [pd.Timestamp(interval["time"]) for interval in coupled["interval_results"]] == times
    (tmp_path / "town.yaml").write_text("name: town\ncase: town")
    assert gridaccord("study", tmp_path / "town.yaml", "--workers", "1", "-o", tmp_path / "study").code == 0
    assert list(ga.read_study(tmp_path / "study").prices.index) == times


@pytest.mark.heavy
def test_the_level_and_the_power_of_a_store_use_one_length():
    network = town(HOURS, 365.0)
    network.add("Store", "cells", bus="town", e_nom=600, e_cyclic=True)
    assert cost_of(network) == 365 * 20_000 - 600 * 80
    assert cost_of(network, ignore_series=["store_hours"]) == 365 * (20_000 - 100 * 80)


def test_commitment_still_counts_in_snapshots():
    gas = {"committable": True, "p_min_pu": 0.1, "min_up_time": 3, "up_time_before": 0, "start_up_cost": 500}
    network = town(HOURS, 4.0, **gas)
    without = ga.Study(network, commitment=True).simulate().totals["total_cost"]
    assert cost_of(network, commitment=True, changes=[BATTERY]) == without - 100 * 80


@pytest.mark.heavy
def test_clear_finds_an_interval_by_its_time_in_the_network(tmp_path):
    network = town(HOURS, 4.0)
    network.add("StorageUnit", "battery", bus="town", p_nom=10, max_hours=10, state_of_charge_initial=100)
    network.export_to_csv_folder(tmp_path)
    cleared = gridaccord("clear", tmp_path, "--commitment", "--time", "2030-01-01T04:00Z", "--json").json
    assert cleared["production_cost"] == pytest.approx(100 * 20 + 40 * 100, abs=0.01)


def test_a_line_without_circuits_carries_only_its_capacity():
    network = town(HOURS, 1.0)
    network.add("Bus", "coast", v_nom=380)
    network.add("Generator", "cheap", bus="coast", p_nom=50, marginal_cost=50)
    lines = {"bus0": "coast", "bus1": "town", "type": "Al/St 240/40 4-bundle 380.0", "length": 100}
    network.add("Line", ["tie", "planned"], num_parallel=[1, 0], s_nom=[30, 0], **lines)
    assert cost_of(network) == 20_000 - 2 * 30 * 50
    network.lines.loc["planned", "s_nom"] = 10
    assert cost_of(network) == 20_000 - 2 * 40 * 50


@pytest.mark.heavy(keep=["commitment"])
@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_a_store_keeps_its_energy_over_a_gap_in_a_planned_market(key):
    """The battery charges 60 MWh before the gap. Gas must still start after the gap."""
    network = town(LABELS["gap"], 1.0, committable=True, p_min_pu=0.05, up_time_before=0, start_up_cost=500)
    network.add("StorageUnit", "battery", bus="town", p_nom=30, max_hours=2)
    assert cost_of(network, **{key: True}) == 20_000 + 500 - 60 * 80
