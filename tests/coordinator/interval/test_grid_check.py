"""The comparison of an interval with the grid, on AC power flows and with inexact meters."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from itertools import islice

import numpy as np
import pytest

from benchmarks.ac_flows import branch_wh, feeder_wh
from benchmarks.meters import demand_wh
from benchmarks.theft import HOURS, WEEK_H, Series, Theft, Truth, honest_readings, misfits, slow_households
from coordinator.interval.metering.grid_check import GRID, Blame
from coordinator.interval.metering.state_estimate import Residual, _normalized_residuals
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Grid
from topology.regions import cut_network

pytestmark = pytest.mark.slow

NORTH, SOUTH = 0, 1


@cache
def truth() -> Truth:
    """Return a unit at the northern bus a, which supplies the streets b and c in the south."""
    lines = (Branch("1", "a", "b", 0.02, 0.1), Branch("2", "b", "c", 0.01, 0.1))
    grid, chance = Grid("line", 0.1, tuple(map(Bus, "abc")), lines), np.random.default_rng(1)
    network, south = build_dc_network(grid), Series()
    for street in "bc":
        households_wh = demand_wh(chance, HOURS // 24)
        south |= {f"{street}.withdrawn.{number}": wh for number, wh in enumerate(households_wh.T)}
        south[f"{street}.feeder"] = feeder_wh(households_wh, 0.03)
    injected_wh = -np.column_stack([np.zeros(HOURS), south["b.feeder"], south["c.feeder"]])
    sent_wh, returned_wh = (wh[:, 0] for wh in branch_wh(grid, network, injected_wh, 0))
    assert 0.01 < 1 + returned_wh.sum() / sent_wh.sum() < 0.03, "the tie-line has losses"
    regions = {"a.injected": sent_wh, "tie-1.injected": -sent_wh}, {**south, "tie-1.injected": -returned_wh}
    return Truth(1, cut_network(network, ("north", "south", "south")), {bus: bus for bus in "abc"}, regions)


def found(region: int, lies: Mapping[tuple[int, str], float]) -> dict[str, Blame | None]:
    """Return the misfits in the first hour in which the devices with these prefixes show a share of the energy."""
    shown = honest_readings(truth(), 0.1)
    for (liar, prefix), factor in lies.items():
        for name in (name for name in shown[liar] if name.startswith(prefix)):
            shown[liar][name][WEEK_H:] *= factor
    return {place: one.blame for place, one in next(islice(misfits(truth(), shown, region), WEEK_H, None)).items()}


@pytest.mark.heavy(keep=["lies2-north2-south2"])
@pytest.mark.parametrize(
    ("lies", "north", "south"),
    [
        ({}, {}, {}),
        ({(SOUTH, "b.withdrawn"): 0.9}, {}, {"b.feeder": Blame.HOUSEHOLDS}),
        ({(SOUTH, "b.feeder"): 1.1}, {}, {"b.feeder": Blame.FEEDER}),
        ({(SOUTH, "tie"): 0.9}, {"tie-1": Blame.OTHER_END}, {"tie-1": Blame.OWN_END}),
        (
            {(NORTH, "tie"): 1.2, (SOUTH, "c.withdrawn"): 0.5},
            {"tie-1": Blame.OWN_END},
            {"tie-1": Blame.OTHER_END, "c.feeder": Blame.HOUSEHOLDS},
        ),
        ({(NORTH, "a."): 1.1}, {GRID: None}, {}),
        ({(SOUTH, "b."): 0.5}, {}, {"b.feeder": None, GRID: None}),
    ],
)
def test_the_wrong_meters_are_found_in_the_same_hour(
    lies: Mapping[tuple[int, str], float], north: object, south: object
) -> None:
    assert (found(NORTH, lies), found(SOUTH, lies)) == (north, south)


def test_a_neighbour_notices_a_region_whose_meters_all_lie_but_cannot_prove_it() -> None:
    lies = {(NORTH, ""): 1.1}
    assert found(SOUTH, lies) == found(NORTH, lies) == {"tie-1": Blame.OTHER_END}


@pytest.mark.heavy
def test_single_slow_households_are_located_and_named() -> None:
    sums = slow_households(truth(), Theft(share=0.04))
    assert sums["located"] >= 0.85 * sums["stolen"] > 0, "these households differ more than those of a run"
    assert (sums["named"], sums["accused"]) == (sums["slow"], 0)


@pytest.mark.heavy
def test_absurd_readings_do_not_stop_a_validator() -> None:
    chance, shown = np.random.default_rng(1), honest_readings(truth(), 0.1)
    for wh in (wh for series in shown for wh in series.values()):
        wh[:] = np.where(chance.random(HOURS) < 0.02, chance.choice([0, 1, -(2**62), 2**62], HOURS), wh)
    sizes = [one.significance for hour in misfits(truth(), shown, SOUTH) for one in hour.values()]
    assert sizes
    assert np.isfinite(sizes).all()


def test_the_closed_form_equals_the_textbook_estimate() -> None:
    chance, balance = np.random.default_rng(1), Residual(3.0, 2.0)
    shown, weights = chance.normal(size=(4, 2)), chance.uniform(0.1, 5, (4, 2))
    model, readings = np.vstack([np.eye(4).repeat(2, axis=0), -np.ones(4)]), np.append(shown, balance.energy_wh)
    weight = np.diag(np.append(weights, 1 / balance.variance))
    spread = np.linalg.inv(weight) - model @ np.linalg.inv(model.T @ weight @ model) @ model.T
    expected = np.abs(spread @ weight @ readings) / np.sqrt(np.diag(spread))
    assert _normalized_residuals(shown, weights, balance).ravel() == pytest.approx(expected[:-1])


@pytest.mark.heavy
def test_a_theft_from_the_first_hour_is_located_until_it_ends() -> None:
    shown = honest_readings(truth(), 0.4)
    shown[SOUTH]["b.withdrawn.1"][:100] *= 0.5
    is_located = ["b.feeder" in one and one["b.feeder"].missing_wh > 0 for one in misfits(truth(), shown, SOUTH)]
    assert not is_located[0], "in one hour, it looks like losses"
    assert all(is_located[24:100])
    assert not any(is_located[100:124])
    assert np.mean(is_located[124:]) < 0.03, "false alarms are rare"


def test_a_silent_meter_makes_its_feeder_a_misfit() -> None:
    shown = honest_readings(truth(), 0.1)
    shown[SOUTH]["b.withdrawn.1"][5] = np.nan
    hours = [{place: one.blame for place, one in hour.items()} for hour in islice(misfits(truth(), shown, SOUTH), 4, 7)]
    assert hours == [{}, {"b.feeder": Blame.SILENT}, {}]
