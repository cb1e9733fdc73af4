"""Batteries with equal bids share a full transformer. Only their losses decide, so the passes need an exact guide."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from coordinator.market.feeders.program import FeederProgram
from coordinator.market.offers import MICRO, Offer, Step
from coordinator.scheduling.programs.loss_passes import LossPasses
from tests.support.feeders import feeder_market
from topology.grid import Branch, Bus, BusData, Grid, Ratings, ReactiveData, Resource, UnitData

pytestmark = pytest.mark.slow


def charging_street(seed, switch_pu):
    """Return a street whose houses lie behind switches of this reactance. Its batteries bid 0.75 per MWh."""
    random = Random(seed)
    data = ReactiveData(units={"supply": UnitData(1.0)})
    buses = [Bus("0", area="town"), Bus("1")]
    branches = [Branch("transformer", "0", "1", 0.09, 0.23, ratings=Ratings(0.16))]
    for number in range(2, 15):
        bus = str(number)
        house = f"house-{bus}"
        parent = "1" if random.random() < 0.3 else str(number - 1)
        resistance_pu = random.uniform(0.003, 0.17)
        buses += [Bus(bus), Bus(house, random.uniform(0.001, 0.007))]
        branches.append(Branch(bus, parent, bus, resistance_pu, 0.4 * resistance_pu))
        branches.append(Branch(f"switch-{bus}", bus, house, 0, switch_pu))
        data.buses[bus] = BusData(0.0, 0, 0.9, 1.1)
        data.buses[house] = BusData(0.001, 0, 0.9, 1.1)
    sizes_w = {bus: random.randint(20_000, 140_000) for bus in map(str, random.sample(range(2, 15), 5))}
    bids = (Offer(f"battery-{bus}", bus, -size_w, (Step(size_w, 750_000),)) for bus, size_w in sizes_w.items())
    units = (Resource("supply", "0", 0, 0),)
    grid = Grid("street", 1.0, tuple(buses), tuple(branches), units, voltage=data, losses=True)
    return replace(feeder_market(grid), offers=tuple(bids))


# With the seed 84, the limit of the transformer's row alternates between two values unless it is damped.
@pytest.mark.parametrize("seed", [1, 2, 7, 34, 84, 238])
def test_bus_couplers_give_the_dispatch_of_short_cables(seed):
    coupled, cabled = (
        FeederProgram(charging_street(seed, switch_pu).problem(), head=0).at_price(MICRO // 2)
        for switch_pu in (0, 0.01)
    )
    assert -160_000 < coupled.export_w < -150_000
    assert coupled.violation_w == 0
    assert coupled.solution.accepted_w == pytest.approx(cabled.solution.accepted_w, abs=500)


def test_no_coupler_dominates_the_angles_of_a_look_ahead():
    """An angle moves about as much power as one across a typical line, and all flows stay possible."""
    problem = charging_street(1, switch_pu=0).problem()
    free, flows, injections = LossPasses([problem.network], problem.rules)._angles(problem.network)
    assert abs(flows).max() < 30
    assert np.linalg.matrix_rank(injections.toarray()) == len(free)
