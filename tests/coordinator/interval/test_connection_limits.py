"""The limits of connections are safe in power-grid-model's power flow, use the room, and follow the stated rule."""

from dataclasses import replace

import numpy as np
import pytest

from benchmarks.joint_use import Peer, Ranges
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.connections import worst_use
from coordinator.interval.connections.limits import Award, connection_limits
from coordinator.interval.connections.sharing import Claim, shared
from coordinator.interval.statements.connection_limits import LimitRules
from topology.ac.feeder_flow import FeederFlow
from topology.ac.feeders import market_network
from topology.ac.power_flow import Dispatch, ac_flow
from topology.grid import (
    Branch,
    Bus,
    BusData,
    Grid,
    Ratings,
    ReactiveCurve,
    ReactiveData,
    ReactiveRange,
    TapChanger,
    UnitData,
)
from topology.grid import Resource as Unit

RULES = LimitRules(export_floor_w=0, import_floor_w=4200, base_load_per_mille=0, hold_s=120)


def village(lines, held_pu=1.0, var_per_w=0.0):
    """`lines` has (from, to, resistance, reactance, rating in kW). Bus 0 holds the voltage."""
    names = [*map(str, range(1 + max(max(line[:2]) for line in lines)))]
    branches = [
        Branch(f"b{n}", str(a), str(b), r, x, ratings=Ratings(kw / 1000)) for n, (a, b, r, x, kw) in enumerate(lines)
    ]
    data = ReactiveData(dict.fromkeys(names, BusData(var_per_w)), {"station": UnitData(held_pu)})
    return Grid(
        "village",
        1,
        tuple(Bus(name, 1) for name in names),
        tuple(branches),
        (Unit("station", "0", 0, 1),),
        voltage=data,
    )


def limits(grid, roof_w, load_w, rules=RULES, size_w=40_000):
    """Return the limits of a roof and a load at each bus from 1 on."""
    resources, power_w = {}, {}
    for bus, powers_w in enumerate(zip(roof_w, load_w, strict=True), 1):
        resources[f"unit-{bus:02}"] = Resource(str(bus), "owner", "solar", 0, size_w)
        resources[f"load-{bus:02}"] = Resource(str(bus), "owner", "load", -size_w)
        power_w |= {f"unit-{bus:02}": Award(*[int(powers_w[0])] * 2), f"load-{bus:02}": Award(-int(powers_w[1]), 0)}
    return connection_limits(market_network(grid).feeders, rules, resources, power_w).rows


def random_village(seed):
    random, size = np.random.default_rng(seed), 12
    ends = [(random.integers(max(1, bus - 4), bus), bus) for bus in range(2, size + 1)]
    ends += [sorted(random.choice(size, 2, replace=False) + 1) for _ in range(3 * (seed % 2))]
    cables = [(*pair, *random.uniform((0.05, 0.02, 30), (0.5, 0.3, 150))) for pair in ends]
    grid = village([(0, 1, 0.04, 0.2, random.uniform(100, 300)), *cables], 1.02, -0.3 if seed % 5 == 0 else 0.3)
    return grid, random.integers(0, 30_000, size) * (random.random(size) < 0.7), random.integers(0, 8000, size)


def excess(grid, rows, roof_w, load_w, base_share=0.0):
    export_w, import_w = np.array([(row.export_w, row.import_w) for row in rows]).T
    ranges = Ranges(
        1 + np.arange(len(rows)), export_w, import_w, (load_w - roof_w).clip(0), np.minimum(roof_w, load_w), base_share
    )
    return Peer(grid, grid.voltage).excess(ranges, np.random.default_rng(0))


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1, 2, 3, 13, 54, 72, 79])
def test_no_joint_use_breaks_a_limit_and_the_worst_one_reaches_it(seed):
    (grid, roof_w, load_w), per_mille = random_village(seed), 500 * (seed % 4 // 2)
    rows = limits(grid, roof_w, load_w, replace(RULES, base_load_per_mille=per_mille))
    found = excess(grid, rows, roof_w, load_w, per_mille / 1000)
    assert found.voltage_pu < 1e-6
    assert found.current < 1e-5
    assert found.voltage_pu > -2e-4 or found.current > -4e-3


def test_full_use_is_not_the_worst_in_a_mesh():
    """The weak line between the two houses carries nothing while both export alike."""
    grid = village([(0, 3, 0.001, 0.001, 900), (3, 1, 0.01, 0.01, 900), (3, 2, 0.01, 0.01, 900), (1, 2, 0.01, 0.01, 5)])
    rows = limits(grid, [30_000, 30_000], [0, 0], replace(RULES, import_floor_w=0))
    assert [row.export_w for row in rows] == pytest.approx([15_000] * 2, rel=0.005)


def test_the_floor_comes_first_then_the_schedule_and_then_equal_parts():
    grid = village([(0, 1, 1e-4, 1e-4, 30), (1, 2, 1e-4, 1e-4, 900), (1, 3, 1e-4, 1e-4, 900)])

    def kw(roof_w, load_w, rules=RULES):
        rows = limits(grid, roof_w, load_w, rules)
        return [round(row.export_w / 1000, 1) for row in rows], [round(row.import_w / 1000, 1) for row in rows]

    assert kw([12_000, 6000, 0], [0, 0, 9600]) == ([16, 10, 4], [8.2, 8.2, 13.6])
    assert kw([40_000, 20_000, 0], [0, 0, 30_000]) == ([20, 10, 0], [4.2, 4.2, 21.6])
    assert kw([30_000, 0, 0], [0, 0, 0], replace(RULES, export_floor_w=1500))[0] == [27, 1.5, 1.5]


def test_demand_that_a_curtailed_roof_could_cover_is_no_base_load():
    feeders = market_network(village([(0, 1, 1e-4, 1e-4, 10), (1, 2, 1e-4, 1e-4, 900)])).feeders
    resources = {"unit-1": Resource("1", "ann"), "unit-2": Resource("2", "bob"), "load-2": Resource("2", "bob", "load")}

    def export_w(offered_w):
        awards = {"unit-1": Award(15_000, 15_000), "unit-2": Award(0, offered_w), "load-2": Award(-5000, 0)}
        return connection_limits(feeders, replace(RULES, base_load_per_mille=1000), resources, awards).rows[1].export_w

    assert [export_w(0), export_w(3000), export_w(8000)] == pytest.approx([15_000, 12_000, 10_000], abs=20)


def test_base_load_that_only_a_neighbour_s_roof_can_supply_is_limited():
    grid = village([(0, 1, 1e-4, 1e-4, 10), (1, 2, 1e-4, 1e-4, 900)])
    rows = limits(grid, [8000, 0], [0, 18_000], replace(RULES, base_load_per_mille=1000))
    assert [row.import_w for row in rows] == pytest.approx([4200, 5800], abs=20)


def test_a_floor_that_is_not_safe_is_lowered_and_named():
    grid = village([(0, 1, 1e-4, 1e-4, 900), (1, 2, 1e-4, 1e-4, 6), (2, 3, 1e-4, 1e-4, 900)])
    rows = limits(grid, [0] * 3, [0] * 3)
    assert [(round(row.import_w, -2), row.is_below_floor) for row in rows] == [(40_000, False), *[(3000, True)] * 2]


def test_a_voltage_that_is_too_high_without_any_use_allows_no_export():
    (row,) = limits(village([(0, 1, 0.5, 0.1, 900)], held_pu=1.06), [5000], [0])
    assert (row.export_w, row.import_w) == (0, 40_000)


def test_a_schedule_at_which_the_voltage_collapses_still_gets_safe_limits():
    grid, roof_w, load_w = village([(0, 1, 9, 9, 900)]), np.array([0]), np.array([900_000])
    rows = limits(grid, roof_w, load_w)
    assert -2e-4 < excess(grid, rows, roof_w, load_w).voltage_pu < 0
    assert rows[0].import_w > 5000


def test_the_last_digits_of_the_power_flow_change_no_limit(monkeypatch):
    random = np.random.default_rng(0)

    class Noisy(FeederFlow):
        def solve(self, injection_w, demand_w, start=None):
            return super().solve(injection_w * (1 + 1e-13 * random.normal(size=len(injection_w))), demand_w)

    exact = limits(*random_village(3))
    monkeypatch.setattr("coordinator.interval.connections.limits.FeederFlow", Noisy)
    assert limits(*random_village(3)) == exact


def test_limits_are_safe_even_if_the_passes_do_not_settle(monkeypatch):
    monkeypatch.setattr(worst_use, "_MOST_PASSES", 1)
    grid, roof_w, load_w = random_village(1)
    rows = limits(grid, roof_w, load_w)
    assert max(excess(grid, rows, roof_w, load_w)[:2]) < 1e-6
    assert sum(row.export_w for row in rows) > 10_000


def test_sharing_keeps_every_bound_and_gives_nobody_more_than_it_wants():
    random = np.random.default_rng(1)
    for _ in range(100):
        slope = random.integers(0, 2**16, (5, 7)) * (random.random((5, 7)) < 0.5) * 1.0
        room, wanted_w = random.integers(-(2**20), 2**31, 5) * 1.0, random.integers(0, 30_000, 7) * 1.0
        given_w = shared(slope, room, np.zeros(7), [Claim(wanted_w, wanted_w + 1)])
        assert (slope @ given_w <= room.clip(0)).all()
        assert (given_w >= 0).all()
        assert (given_w <= wanted_w).all()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("controls", "gain"),
    [
        ({"taps": {"b0": TapChanger("1", 0.99, 1.01, 0.015, -4, 4)}}, 1.15),
        ({"ranges": {"roof": ReactiveRange(-0.01, 0.01)}}, 1.05),
        ({"curves": {"roof": ReactiveCurve("voltage", ((1.02, 0), (1.06, -0.02)))}}, 1.1),
        ({"curves": {"roof": ReactiveCurve("power", ((0.04, 0), (0.05, -0.03)))}}, 0.99),
    ],
)
def test_controls_widen_a_limit_as_far_as_every_use_below_it_is_safe(controls, gain):
    plain = village([(0, 1, 0.5, 0.3, 900), (1, 2, 0.8, 0.3, 900)])
    data = replace(plain.voltage, units=plain.voltage.units | {"roof": UnitData.fixed(0)}, **controls)
    grid = replace(plain, resources=(*plain.resources, Unit("roof", "2", 0, 0.1)), voltage=data)
    roof = {"unit-roof": Resource("2", "owner", "solar", 0, 100_000)}, {"unit-roof": Award(30_000, 30_000, -10_000)}
    plain_w, export_w = (
        connection_limits(market_network(variant).feeders, RULES, *roof).rows[0].export_w for variant in (plain, grid)
    )
    assert export_w > gain * plain_w
    for power_mw in np.linspace(0.5, 1, 12) * export_w / 1e6:
        dispatch = Dispatch({"0": -power_mw, "2": power_mw}, {}, {"roof": power_mw}, {"roof": -0.01})
        assert abs(ac_flow(grid, data, dispatch).voltage_pu["2"]) <= 1.05
