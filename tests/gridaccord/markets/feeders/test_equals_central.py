"""Curves that go up once give the optimum of the whole grid, or state how far they may be from it."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

import gridaccord as ga
from coordinator.market.feeders.bid import FeederMarket, allows
from topology.grid import Branch, Bus, BusData, Case, CostRow, Grid, Ratings, ReactiveData, Resource, UnitData

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
SEEDS = range(100)
KILOWATT = 0.001


@pytest.fixture(autouse=True)
def checked_instructions(monkeypatch):
    """No feeder on a chain would refuse an instruction of these honest parents."""
    divided = FeederMarket.divided

    def checked(market, export_w, price):
        assert allows(market.curve(), export_w, price)
        return divided(market, export_w, price)

    monkeypatch.setattr(FeederMarket, "divided", checked)


def random_case(seed, *, is_ac=False):
    """Return a triangle of two regions with feeders and streets. Even seeds have round numbers, and so many ties."""
    random = Random(seed)

    def drawn(*values):
        value = random.choice(values)
        return round(value * random.uniform(0.8, 1.2), 6) if seed % 2 else value

    buses = [Bus(bus, drawn(0, 1, 2), area=area) for bus, area in (("a", "west"), ("b", "west"), ("c", "east"))]
    branches = [Branch(ends, *ends, 0.002, 0.02, ratings=Ratings(drawn(1, 3, 20))) for ends in ("ab", "bc", "ca")]
    # Every fifth market is short of power.
    sizes_mw = (0.5, 1) if seed % 5 == 4 and not is_ac else (4, 10)
    offers = [(bus, drawn(*sizes_mw), drawn(20, 30, 50)) for bus in "abc"]

    def add_region(name, head):
        ids = [f"{name}-{number}" for number in range(random.randint(1, 4))]
        ends = [(random.choice(ids[:number] or [head]), bus) for number, bus in enumerate(ids)]
        if random.random() < 0.25:
            ends.append((random.choice([head, *ids[:-1]]), ids[-1]))
        for number, pair in enumerate(ends):
            ratings = Ratings(drawn(0.5, 1, 5) if is_ac else drawn(0.1, 0.2, 0.5, 5))
            branches.append(
                Branch(f"{name}/{number}", *random.sample(pair, 2), 0.03, drawn(0.02, 0.04), ratings=ratings)
            )
        for bus in ids:
            buses.append(Bus(bus, drawn(0, 0.05, 0.1) if is_ac else drawn(0, 0.1, 0.2), area=name))
            offers.extend((bus, drawn(0.1, 0.2, 0.5), drawn(0, 0, 20, 30, 80)) for _ in range(random.randint(0, 2)))
        return ids

    for number in range(random.randint(1, 3)):
        ids = add_region(f"f{number}", random.choice("abc"))
        for depth in range(0 if is_ac else random.randint(0, 2)):
            ids = add_region(f"f{number}s{depth}", random.choice(ids))
    units = [Resource(f"u{number}", bus, 0, power_mw) for number, (bus, power_mw, _) in enumerate(offers)]
    costs = tuple(CostRow(unit.id, (0, price)) for unit, (_, _, price) in zip(units, offers, strict=True))
    limits = {bus.id: BusData(bus.demand_mw / 4, min_voltage_pu=0.95, max_voltage_pu=1.03) for bus in buses}
    reactive = ReactiveData(
        limits, {unit.id: UnitData(1.0) if unit in units[:3] else UnitData.fixed(0.0) for unit in units}
    )
    return Case(Grid("feeders", 1.0, tuple(buses), tuple(branches), tuple(units)), costs, reactive=reactive)


def price_with_more_demand(case, bus, more_mw, keys):
    buses = tuple(replace(one, demand_mw=one.demand_mw + more_mw * (one.id == bus)) for one in case.grid.buses)
    return ga.Study(replace(case, grid=replace(case.grid, buses=buses)), regions="1", **keys).simulate().lmp[bus].item()


def cost_with_penalties(result):
    return result.totals["total_cost"] + 100_000 * result.overloads.to_numpy().sum()


@pytest.mark.sample(6)
@pytest.mark.parametrize("seed", SEEDS)
def test_cost_and_prices_equal_those_of_one_program(seed):
    case = random_case(seed)
    keys = {"security": "n-1"} if seed % 3 == 0 else {}
    central = ga.Study(case, regions="1", **keys).simulate()
    bidding = ga.Study(case, bid_in_parent=["f*"], **keys).simulate(coupled=seed % 4 < 2)
    # Meshes are rounded to whole watts, and a watt of lost load costs a cent.
    few_watts = 5e-6 * max(central.lmp.abs().max().max(), 100)
    assert cost_with_penalties(bidding) == pytest.approx(cost_with_penalties(central), abs=few_watts)
    assert bidding.cost_errors["feeders"] < few_watts + 0.01
    differs = ~np.isclose(bidding.lmp, central.lmp, rtol=1e-7, atol=1e-4)[0]
    for bus in central.lmp.columns[differs]:
        # Several prices are optimal at this bus: all from the cost of its last kW to that of its next one.
        last, following = (price_with_more_demand(case, bus, sign * KILOWATT, keys) for sign in (-1, 1))
        assert last - 1e-4 <= bidding.lmp[bus].item() <= following + 1e-4
        assert seed % 2 == 0 or following - last > 1


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", SEEDS)
def test_with_losses_and_voltages_the_cost_is_within_the_stated_error(seed):
    case = random_case(seed, is_ac=True)
    keys = {"losses": seed % 4 != 3, "voltage": seed % 4 != 2}
    central = ga.Study(case, regions="1", **keys).simulate()
    bidding = ga.Study(case, bid_in_parent=["f*"], **keys).simulate(ac=keys["voltage"])
    # Each market may buy 1.5 % more or less than its true losses, and another 64 W for each zone.
    loss_mw = -central.dispatch.sum().sum()
    unsure = (0.03 * abs(loss_mw) + 6 * 64e-6) * central.lmp.abs().max().max()
    assert ("losses" in bidding.cost_errors) == keys["losses"]
    excess = cost_with_penalties(bidding) - cost_with_penalties(central)
    assert excess <= bidding.cost_errors["feeders"] + unsure
    assert not keys["losses"] or excess <= sum(bidding.cost_errors.values())
    # A bound must also be useful. These feeders trade up to a few MW at about 30 per MWh.
    assert bidding.cost_errors["feeders"] < 0.25
    if bidding.ac:
        inside = (
            bidding.ac.buses.query("bus.str.startswith('f')"),
            bidding.ac.branches.query("branch.str.startswith('f')"),
        )
        assert all(len(rows) and not rows.violated.any() for rows in inside)
