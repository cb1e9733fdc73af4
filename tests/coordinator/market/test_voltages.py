"""The market keeps voltages and currents within their limits, and its certificate refuses false rows and voltages.

The expected figures come from pandapower's AC power flow and AC optimal power flow.
"""

from dataclasses import replace
from functools import cache
from random import Random

import numpy as np
import pytest
from pypower.api import ppoption, runpf

from benchmarks.books import split_book
from coordinator.market.central import solve_central
from coordinator.market.certificate import verify
from coordinator.market.clearing import limits_of
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.direct.alone import clear_alone
from coordinator.market.direct.clearing import DirectClearing
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, Offer, Step, StepKind
from gridaccord.verification.transfer_rules import transfers_micro
from tests.coordinator.market.test_never_refused import alone, flat
from tests.support.coupling import couple, open_session
from tests.support.families import check_batch
from tests.support.feeders import case33bw, case33bw_day, feeder_market, sunny_lane
from topology.ac.feeder_rows import SLOPE_BITS
from topology.ac.feeders import market_network
from topology.errors import GridError
from topology.grid import Branch, Bus, BusData, Grid, Ratings, ReactiveData, Resource, UnitData
from topology.region_files import decode_region, encode_region
from topology.regions import regions_automatic


def direct(market):
    steps = market.problem().steps
    given = steps.bus, steps.width_w * 1.0, steps.price_micro_per_mwh / MICRO, steps.withdrawal_w * -1.0, steps.loads
    return DirectClearing(market.network, market.rules).clear(*given)


def prices(clearing):
    return clearing.price / (MICRO << PRICE_BITS)


def peer_flow(market, accepted_w, stated=None):
    """Return the voltage of each bus and the current of each branch in MVA, by PYPOWER. Loads keep Q / P."""
    grid, steps, data = market.grid, market.problem().steps, market.grid.voltage
    shed_mw = np.bincount(steps.bus, accepted_w * (steps.loads_or_shed.width_w > 0), len(grid.buses)) / 1e6
    net_mw = (np.bincount(steps.bus, accepted_w, len(grid.buses)) - steps.withdrawal_w) / 1e6
    buses = [
        [at + 1, 1 if at else 3, -net_mw[at], mvar, 0, 0, 1, 1, 0, 1, 1, 2, 0]
        for at, bus in enumerate(grid.buses)
        for full_mvar in [data.bus(bus.id).demand_mvar or 0]
        for mvar in [full_mvar * (1 - shed_mw[at] / bus.demand_mw if abs(full_mvar) < 4 * bus.demand_mw else 1)]
    ]
    ends = np.array([(grid.bus_position[one.from_bus], grid.bus_position[one.to_bus]) for one in grid.branches])
    lines = [
        [*(own + 1), one.resistance_pu, one.reactance_pu, charging, 0, 0, 0, one.tap, one.shift_deg, 1, -360, 360]
        for own, one in zip(ends, grid.branches, strict=True)
        for charging in [data.charging_pu.get(one.id, 0)]
    ]
    for unit in grid.resources if stated else ():
        buses[grid.bus_position[unit.bus]][3] -= stated.reactive_var.get(unit.id, 0) / 1e6
    for line, branch in zip(lines, grid.branches, strict=True):
        if tap := data.taps.get(branch.id):
            turns = tap.turns(stated.tap_positions[branch.id])
            line[8] *= 1 / turns if tap.at_to_bus else turns
            line[2:4] = np.multiply(line[2:4], turns**2 if tap.at_to_bus else 1)
    source = [[1, 0, 0, 1e3, -1e3, data.units["supply"].voltage_pu, 1, 1, 1e3, -1e3, *[0] * 11]]
    case = {"version": "2", "baseMVA": grid.base_mva, "bus": buses, "gen": source, "branch": lines}
    case |= {key: np.array(case[key], float) for key in ("bus", "gen", "branch")}
    found, has_converged = runpf(case, ppoption(VERBOSE=0, OUT_ALL=0, PF_TOL=1e-8))
    assert has_converged
    voltage_pu, power_mva = found["bus"][:, 7], np.hypot(found["branch"][:, [13, 15]], found["branch"][:, [14, 16]])
    return voltage_pu, (power_mva / voltage_pu[ends]).max(axis=1)


@pytest.mark.parametrize("way", [alone, flat])
def test_the_far_roof_of_a_sunny_lane_is_curtailed(way):
    market = feeder_market(sunny_lane())
    cost, clearing = way(market)
    assert cost / MICRO == pytest.approx(12.2488, abs=0.001)
    assert prices(clearing) == pytest.approx([100, 77.80, 43.27, 0], abs=0.05)
    assert [one[:2] for one in limits_of(market.network, clearing)] == [("voltage", "bus far at most 1.05 pu")]
    assert clearing.voltages.voltage_pu(4)[3] == pytest.approx(1.05, abs=1e-5)


def test_direct_clearing_gives_the_same():
    found = direct(feeder_market(sunny_lane()))
    assert found.is_unique
    assert found.lmp == pytest.approx([100, 77.80, 43.27, 0], abs=0.05)
    assert found.accepted_w[1:4] == pytest.approx([30_000, 30_000, 26_512], abs=2)


def test_with_losses_it_comes_near_the_ac_optimum():
    cost, clearing = flat(feeder_market(sunny_lane(losses=True)))
    assert cost / MICRO == pytest.approx(12.5136, abs=0.01)
    assert prices(clearing) == pytest.approx([100, 76.28, 41.34, 0], abs=0.5)


def test_a_rating_limits_the_current():
    market = feeder_market(sunny_lane(rating_mw=0.03))
    found = direct(market)
    assert peer_flow(market, found.accepted_w)[1].max() == pytest.approx(0.03, abs=3e-6)
    assert found.flow_w[0] < -30_300, "at a voltage above 1 pu, the same current carries more power"
    assert ("current", "current of branch 1", pytest.approx(30_000, abs=2), 30_000) in [one[:4] for one in found.limits]


@pytest.mark.parametrize("way", [alone, flat])
@pytest.mark.parametrize("grid", [sunny_lane(head_pu=1.06), sunny_lane(head_pu=0.9)])
def test_a_limit_that_cannot_be_met_is_one_overload(way, grid):
    market = feeder_market(grid)
    clearing = way(market)[1]
    assert [one.name[:8] for one in limits_of(market.network, clearing) if one.overload_w] == ["bus near"]
    assert 90_000 < np.abs(prices(clearing)).max() <= 100_100


def test_prices_stay_in_range_if_every_bus_is_beyond_its_limit():
    grid = case33bw(0.1, 1.0)
    market = feeder_market(replace(grid, voltage=replace(grid.voltage, units={"supply": UnitData(1.1)})))
    clearing = flat(market)[1]
    assert sum(one.overload_w > 0 for one in limits_of(market.network, clearing)) == 1
    assert np.abs(prices(clearing)).max() <= 100_100


@pytest.mark.parametrize("load_mw", [0, 5])
def test_a_first_dispatch_without_a_power_flow_is_no_obstacle(load_mw):
    grid = sunny_lane(far_mw=0 if load_mw else 50, rating_mw=None)
    buses = (replace(grid.buses[0], demand_mw=60), *grid.buses[1:3], replace(grid.buses[3], demand_mw=load_mw))
    units = (replace(grid.resources[0], max_mw=100), *grid.resources[1:])
    market = feeder_market(replace(grid, buses=buses, resources=units))
    far_pu = peer_flow(market, direct(market).accepted_w)[0][3]
    assert far_pu == pytest.approx(0.95 if load_mw else 1.05, abs=1e-4)


def test_a_fixed_injection_is_curtailed_at_the_value_of_lost_load():
    market = feeder_market(sunny_lane())
    offers = (*market.offers[:3], Offer("roof-far", "far", 40_000, ()))
    market = replace(market, offers=(offers[0], offers[3]), demand_w={"station": 200_000, "far": -30_000})
    assert prices(flat(market)[1])[3] == pytest.approx(-10_000)


def test_only_loads_take_reactive_power():
    def far_pu(name):
        grid = sunny_lane(far_mw=0)
        buses = grid.voltage.buses | {"far": BusData(0.002)}
        market = feeder_market(replace(grid, voltage=replace(grid.voltage, buses=buses)))
        offer = Offer(name, "far", -20_000, (Step(20_000, 500 * MICRO),))
        return flat(replace(market, offers=(*market.offers, offer)))[1].voltages.voltage_pu(4)[3]

    assert far_pu("battery-1") - far_pu("load-far") == pytest.approx(0.02 * 0.45, rel=0.1)


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("day", "meshed", "expected_kwh"),
    [("sunny", False, (12_722.8, 0)), ("peak", False, (0, 2_717.8)), ("sunny", True, (3_811.7, 0))],
)
def test_a_day_of_case33bw_loses_what_the_ac_optimum_loses(day, meshed, expected_kwh):
    lost_kwh = np.zeros(2)
    for quarter, (load, sun) in enumerate(case33bw_day(day)):
        market = feeder_market(case33bw(load, sun, meshed=meshed))
        steps, accepted_w = market.problem().steps, direct(market).accepted_w
        curtailed_w = (steps.width_w - accepted_w)[steps.price_micro_per_mwh == 0].sum()
        lost_kwh += np.array([curtailed_w, accepted_w[steps.kind == StepKind.SHED].sum()]) / 4000
        if quarter % 4 == 0:
            assert np.abs(peer_flow(market, accepted_w)[0] - 1).max() < 0.05 + 2e-5
    assert lost_kwh == pytest.approx(expected_kwh, rel=5e-4, abs=0.01)


def random_feeder(seed):
    """Return a feeder with a transformer, loops, charging, a coupler, ratings, and roofs that may be far too large."""
    random = Random(seed)
    size, scale = random.randint(4, 25), 10 ** random.uniform(-2, 1)
    loads = [Bus(str(bus), scale * random.choice([0, 1, 1]) * random.uniform(0, 2) / size) for bus in range(1, size)]
    pairs = [(random.randint(max(1, bus - 3), bus - 1), bus) for bus in range(2, size)]
    pairs += [random.sample(range(1, size), 2) for _ in range(random.choice([0, 0, 2]))]
    branches = [
        Branch("t", "0", "1", 0.005, 0.03, random.uniform(0.98, 1.01), 10, Ratings(scale * random.uniform(1, 3)))
    ]
    for number, (near, far) in enumerate(pairs):
        impedance = np.array([random.uniform(0.002, 0.04), random.uniform(0.002, 0.04)]) * (1e-4 if number == 1 else 1)
        ratings = Ratings(random.choice([None, scale * random.uniform(0.3, 2)]))
        branches.append(Branch(f"L{number}", str(near), str(far), *impedance.tolist(), ratings=ratings))
    sun = random.choice([0.2, 3, 10]) * scale / size
    roofs = [Resource(f"roof-{bus.id}", bus.id, 0, sun * random.choice([0, 1, 2])) for bus in loads]
    data = ReactiveData(
        {bus.id: BusData(bus.demand_mw * random.uniform(-0.1, 0.6)) for bus in loads},
        {"supply": UnitData(random.uniform(0.98, 1.02))},
        {one.id: random.uniform(0, 0.004) for one in branches[1:]},
    )
    buses = Bus("0", 30 * scale * random.choice([0.02, 1, 1]), area="town"), *loads
    units = Resource("supply", "0", 0, 100 * scale), *roofs
    market = feeder_market(Grid("random", scale, buses, tuple(branches), units, voltage=data, losses=seed % 4 == 3))
    rebid = [
        replace(one, steps=(one.steps[0]._replace(price_micro_per_mwh=random.choice([0, 20, 60, 150]) * MICRO),))
        for one in market.offers[1:]
    ]
    return replace(market, offers=(market.offers[0], *rebid)) if seed % 2 else market


def check_random_feeder(seed):
    market = random_feeder(seed)
    cost, clearing = alone(market)
    voltage_pu, current_mva = peer_flow(market, clearing.accepted_w)
    assert clearing.voltages.voltage_pu(len(voltage_pu))[1:] == pytest.approx(voltage_pu[1:], abs=1e-5), seed
    assert np.abs(voltage_pu[1:] - 1).max() < 0.05 + 1e-4, seed
    ratings_mva = np.array([one.ratings.normal_mw or np.inf for one in market.grid.branches])
    assert (current_mva < ratings_mva * 1.0001 + 4e-6).all(), seed
    coupled_cost, coupled = flat(market)
    if coupled.losses is None:
        assert coupled_cost == pytest.approx(cost, rel=5e-3, abs=0.01 * MICRO), seed
    else:
        # Regions have other zones for losses than one market, so only the agreed rows give the same cost.
        problem = replace(market.problem(), losses=coupled.losses, given=coupled.others)
        two_watts = 2 * np.abs(prices(coupled)).max()
        assert coupled_cost == pytest.approx(solve_central(problem).objective_micro_per_h, abs=two_watts), seed
    return bool(limits_of(market.network, clearing))


@pytest.mark.heavy
def test_random_feeders_keep_their_limits():
    assert sum(map(check_random_feeder, range(4))) >= 2


@pytest.mark.heavy
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(4, 36, 4))
def test_many_random_feeders(first):
    check_batch(check_random_feeder, range(4, 36), first=first, count=4, binding_share=15 / 32)


def flexible_feeder(seed):
    """Return a random feeder in which half of each load bids, and whose source may be dear."""
    market, random = random_feeder(seed), Random(seed)
    supply, *roofs = market.offers
    price_micro_per_mwh = random.choice([100, 300, 1000, 3000]) * MICRO
    supply = replace(supply, steps=(supply.steps[0]._replace(price_micro_per_mwh=price_micro_per_mwh),))
    half_w = {bus: power_w // 2 for bus, power_w in market.demand_w.items() if bus != "0" and power_w > 10}
    loads = [Offer(f"load-{bus}", bus, -w, (Step(w, random.randint(100, 300) * MICRO),)) for bus, w in half_w.items()]
    demand_w = {bus: power_w - half_w.get(bus, 0) for bus, power_w in market.demand_w.items()}
    return replace(market, offers=(supply, *roofs, *loads), demand_w=demand_w)


@pytest.mark.parametrize("seed", [152, 286])
def test_a_row_settles_between_the_slopes_of_a_load_and_of_the_roof_beside_it(seed):
    market = flexible_feeder(seed)
    _, clearing = alone(market)
    voltage_pu, _ = peer_flow(market, clearing.accepted_w)
    assert clearing.voltages.voltage_pu(len(voltage_pu))[1:] == pytest.approx(voltage_pu[1:], abs=1e-5)
    assert np.abs(voltage_pu[1:] - 1).max() == pytest.approx(0.05, abs=1e-4)


def test_the_region_of_the_feeder_gets_the_rent_of_its_rows():
    market = feeder_market(sunny_lane())
    session = open_session(market)
    outcome = couple(session, market).outcome
    money = settle(session.public, outcome.public, 3600)
    totals = {one.region: one.total for one in money.transfers}
    assert totals == transfers_micro(session.public, outcome.public, (), 3600)[0]
    assert (totals["lane"] / MICRO, money.rounding) == (
        pytest.approx(77.512 / 10, abs=0.001),
        pytest.approx(0, abs=200),
    )


def test_a_session_forgets_the_rows_of_the_last_interval():
    sunny, cloudy = (feeder_market(sunny_lane(far_mw=mw)) for mw in (0.04, 0.01))
    session = open_session(sunny)
    outcomes = [couple(session, one, number).outcome for number, one in enumerate((sunny, cloudy, sunny))]
    assert [one.agreement.objective.per_h for one in outcomes] == pytest.approx([12.2488, 13.9, 12.2488], abs=1e-3)


def test_a_region_that_has_not_announced_rows_may_state_none():
    market = feeder_market(sunny_lane())
    session = open_session(market)
    session.public.states_rows[1] = False
    with pytest.raises(ProtocolError, match="region 1: it has not announced that it states rows"):
        couple(session, market)


def test_a_region_alone_keeps_its_voltages_while_it_delivers():
    market = feeder_market(sunny_lane())
    cut = market.cut()
    steps = split_book(cut, market.tabulated().book, market.rules)[1]
    cleared = clear_alone(cut.regions[1], steps, market.rules, np.array([77_000]))
    assert 1.049 < cleared.clearing.voltages.voltage_pu(3)[2] < 1.05002


def test_the_agreed_rows_give_the_agreed_optimum():
    market = feeder_market(case33bw(0.4, 1.0))
    cost, clearing = flat(market)
    problem = replace(market.problem(), given=clearing.others)
    assert solve_central(problem).objective_micro_per_h == pytest.approx(cost, rel=1e-6)


def test_a_feeder_in_two_regions_is_refused_and_automatic_regions_keep_it_whole():
    with pytest.raises(GridError, match=r"feeder of bus near.* in A and B.* only its head, bus station"):
        feeder_market(sunny_lane(), "AABB").cut()
    assert len({*regions_automatic(market_network(case33bw()), 2)[1:]}) == 1


def test_the_file_of_a_region_keeps_its_feeder():
    region = feeder_market(case33bw(meshed=True)).cut().regions[1]
    document = encode_region(region)
    assert decode_region(document, "").network.feeders[0].columns() == region.network.feeders[0].columns()
    with pytest.raises(GridError, match="feeder_0_bus_ids"):
        decode_region(document.replace(b'"feeder_0_bus_ids":["0","1"', b'"feeder_0_bus_ids":["0","x"'), "")


@cache
def certified(name):
    market = feeder_market(
        {"voltage": case33bw(0.4, 1.0, meshed=True), "shed": case33bw(), "current": sunny_lane(rating_mw=0.03)}[name]
    )
    return market.problem(), alone(market)[1]


def with_feeder(clearing, **changes):
    voltages = clearing.voltages
    return replace(clearing, others=(replace(voltages, feeders=(voltages.feeders[0]._replace(**changes),)),))


def moved(values, place, amount):
    changed = values.copy()
    changed[place] += amount
    return changed


@pytest.mark.parametrize("name", ["voltage", "shed", "current"])
def test_the_certificate_refuses_each_false_number(name):
    problem, clearing = certified(name)
    own, random = clearing.voltages.feeders[0], Random(name)
    witness, (row, *others), buses = own.witness, own.rows, len(own.feeder.bus_ids)

    def refused(problem_text, **changes):
        with pytest.raises(CertificateError, match=problem_text):
            own_clearing = with_feeder(clearing, **changes)
            own_clearing.voltages.at(problem.operation(clearing.accepted_w, clearing.link_w)).certified_gap(
                clearing.flow_w(problem.network), problem.rules
            )

    verify(problem, with_feeder(clearing))
    for bus in random.sample(range(1, buses), 3):
        for part in range(2):
            voltage_pu = moved(witness.voltage_pu, (part, bus), random.choice([1, -1]) << 30)
            refused("do not fit its AC balance", witness=witness._replace(voltage_pu=voltage_pu))
        error = random.choice([1, -1]) << (SLOPE_BITS - 6) if abs(row.slopes[bus]) < 0.9 * 2**SLOPE_BITS else -(1 << 18)
        false_row = row._replace(slopes=moved(row.slopes, bus, error))
        refused("its slope at bus", rows=(false_row, *others))
        false_witness = witness._replace(slopes=moved(witness.slopes, (0, 0, bus), error << (48 - SLOPE_BITS)))
        refused("witness of its slopes", rows=(false_row, *others), witness=false_witness)
    refused("set point", witness=witness._replace(voltage_pu=witness.voltage_pu + (witness.voltage_pu >> 12)))
    refused("witness of its slopes", witness=witness._replace(turn=-witness.turn, slopes=-witness.slopes))
    refused("witness of its slopes", rows=(row._replace(scale=row.scale // 2), *others))
    refused(
        "witness of its slopes|is broken", rows=(row._replace(bound=row.bound - 1 if name != "current" else 7), *others)
    )
    for share in (1, -1):
        refused("its row leaves", rows=(row._replace(limit_w=row.limit_w + share * abs(row.limit_w) // 200), *others))
    small = row._replace(scale=row.scale >> 3, slopes=row.slopes >> 3, limit_w=row.limit_w >> 3)
    scaled = witness.slopes.copy()
    scaled[:, 0] = np.rint(scaled[:, 0] * (small.scale / row.scale))
    refused("scale is too small", rows=(small, *others), witness=witness._replace(slopes=scaled))
    refused("not stated", witness=None)


def test_the_certificate_refuses_a_dispatch_that_ignores_or_invents_a_limit():
    def with_limit(highest_pu):
        grid = sunny_lane()
        buses = dict.fromkeys(grid.voltage.buses, BusData(0.0, max_voltage_pu=highest_pu))
        return feeder_market(replace(grid, voltage=replace(grid.voltage, buses=buses)))

    market = with_limit(1.05)
    for highest_pu, problem in (
        (1.1, "is broken: it has 1.06398"),
        (1.0502, "voltages leave -189 W"),
        (1.0498, "its row leaves 0 W"),
    ):
        other = alone(with_limit(highest_pu))[1]
        with pytest.raises(CertificateError, match="feeders are not those of the problem"):
            verify(market.problem(), other)
        with pytest.raises(CertificateError, match=problem):
            verify(market.problem(), with_feeder(other, feeder=market.network.feeders[0]))
    with pytest.raises(CertificateError, match="kinds of limits"):
        verify(market.problem(), replace(other, others=()))
