"""Seeded feeders with batteries, and with every kind of control, clear within their limits. PYPOWER checks them."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from coordinator.market.clearing import limits_of
from coordinator.market.offers import MICRO, Offer, Step
from tests.coordinator.market.test_never_refused import alone, flat, tree
from tests.coordinator.market.test_voltages import peer_flow
from tests.support.families import check_batch
from tests.support.feeders import feeder_market
from topology.grid import (
    Branch,
    Bus,
    BusData,
    Grid,
    Ratings,
    ReactiveCurve,
    ReactiveData,
    ReactiveRange,
    Resource,
    TapChanger,
    UnitData,
)
from topology.units import watts

pytestmark = pytest.mark.slow

CONTROLS = ("range", "voltage", "power", "generator")


def add_control(data, roof, control):
    most_mvar = 0.4 * roof.max_mw
    if control == "range":
        data.ranges[roof.id] = ReactiveRange(-most_mvar, most_mvar)
    elif control == "voltage":
        data.curves[roof.id] = ReactiveCurve(control, ((0.93, most_mvar), (0.97, 0), (1.03, 0), (1.07, -most_mvar)))
    elif control == "power":
        data.curves[roof.id] = ReactiveCurve(control, ((roof.max_mw / 2, 0), (roof.max_mw, -most_mvar)))
    else:
        data.units[roof.id] = UnitData(1.02, -most_mvar / 4, most_mvar / 4)


def battery_feeder(seed):
    """Return streets behind a transformer. Some batteries bid, and others leave a demand with few W and many var."""
    random = Random(seed)
    size = random.randint(6, 22)
    base_mva = 10 ** random.uniform(-1, 1)
    load, sun = random.choice([(0.3, 3), (0.3, 6), (1, 3), (2, 0.3)])
    controls = random.sample(CONTROLS, random.choice([0, 0, 1, 1, 2]))
    data = ReactiveData(units={"supply": UnitData(random.uniform(0.99, 1.03))})
    buses = [Bus("0", 30 * base_mva, area="town"), Bus("1")]
    branches = [Branch("t", "0", "1", 0.003, 0.03, ratings=Ratings(base_mva * random.uniform(1.5, 4)))]
    units = [Resource("supply", "0", 0, 100 * base_mva)]
    batteries = []
    for number in range(2, size):
        bus = str(number)
        parent = "1" if random.random() < 0.2 else str(number - 1)
        resistance_pu = random.uniform(0.005, 0.03)
        ratings = Ratings(base_mva * random.uniform(0.7, 2))
        branches.append(
            Branch(bus, parent, bus, resistance_pu, resistance_pu * random.uniform(0.3, 1), ratings=ratings)
        )
        load_mw = load * base_mva * random.uniform(0.2, 2) / size
        buses.append(Bus(bus, load_mw * random.choice([1, 1, 10 ** random.uniform(-3, -0.5)])))
        data.buses[bus] = BusData(load_mw * random.uniform(-0.1, 0.4))
        if random.random() < 0.8:
            units.append(Resource(f"roof-{bus}", bus, 0, sun * base_mva * random.uniform(0.1, 2) / size))
            if controls:
                add_control(data, units[-1], random.choice(controls))
        if number == 2 or random.random() < 0.4:
            power_w = watts(base_mva * random.uniform(0.2, 1) / size)
            price = random.randint(5, 150) * MICRO
            steps = Step(power_w, price), Step(power_w, price + 20 * MICRO)
            batteries.append(Offer(f"battery-{bus}", bus, -power_w, steps))
    if random.random() < 0.25:
        branches.append(Branch("loop", "2", str(size - 1), 0.03, 0.02))
    if random.random() < 0.3:
        data.taps["t"] = TapChanger("1", 0.99, 1.01, 0.015, -4, 4, 0, random.random() < 0.5, random.random() < 0.25)
    market = feeder_market(Grid("streets", base_mva, tuple(buses), tuple(branches), tuple(units), voltage=data))
    return replace(market, offers=(*market.offers, *batteries))


def check_feeder(seed):
    """Return whether a limit binds. Only a region alone keeps the order of steps that the peer needs."""
    market = battery_feeder(seed)
    clearing = alone(market)[1]
    voltage_pu, current_mva = peer_flow(market, clearing.accepted_w, clearing.voltages)
    assert clearing.voltages.voltage_pu(len(voltage_pu))[1:] == pytest.approx(voltage_pu[1:], abs=2e-5), seed
    assert np.abs(voltage_pu[1:] - 1).max() < 0.05 + 1e-4, seed
    ratings_mva = np.array([branch.ratings.normal_mw or np.inf for branch in market.grid.branches])
    assert (current_mva < ratings_mva * 1.0001 + 4e-6).all(), seed
    limits = limits_of(market.network, (flat, tree)[seed % 2](market)[1])
    assert not any(limit.overload_w for limit in limits), seed
    return bool(limits)


def test_a_sample_of_feeders_with_batteries():
    assert sum(map(check_feeder, range(4))) >= 2


@pytest.mark.heavy
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(0, 500, 10))
def test_five_hundred_feeders_with_batteries(first):
    check_batch(check_feeder, range(500), first=first, count=10, binding_share=0.5)
