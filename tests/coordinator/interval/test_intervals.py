"""Tests of complete intervals on ledgers in memory, with real offers, coupling, verification and payments."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from random import Random
from statistics import fmean

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.sheets.books import find_sheet
from coordinator.interval.statements.decisions import ROUNDED_FLOWS, Transfer
from coordinator.interval.statements.schedules import Curve, Metered
from coordinator.interval.statements.sheets import End
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.invariants import check_books
from coordinator.market.central import solve_central
from coordinator.market.clearing import Problem
from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, build_book, tabulate
from gridaccord.scenario.cases import interval_demand_w, interval_offers, run_intervals
from gridaccord.verification.transfer_rules import rounding_micro
from tests.coordinator.interval.interval_chain import COLLATERAL
from tests.coordinator.interval.interval_support import HUB_NUMBERS, RULES, IntervalNet
from tests.coordinator.interval.tree.support import OPENS_S, curves
from tests.support.random_grids import Recipe, make_market
from topology.case_files import choose_regions, read_case
from topology.dc_builder import build_dc_network
from topology.grid import ELECTRICITY
from topology.regions import RegionCut, cut_network

pytestmark = pytest.mark.slow

DAY = Path(__file__).parents[3] / "examples" / "rts_gmlc" / "2020-01-27"
TIE_METERS: dict[str, object] = {
    "tolerance_wh": 10,
    "disagreement": "schedule",
    "unbilled_per_mille": 80,
    "patience_s": 40,
    "collateral": 10**9,
}
Hour = tuple[Interval, list[dict[str, tuple[str, Curve]]], float]


@cache
def rts_day(hours: int, *, secure: bool = False) -> tuple[RegionCut, list[Hour]]:
    """Return RTS-GMLC, cut into its areas, and its first hours.

    Each hour has the interval, the resources of each region with bus and curve, and the optimum of a central market.
    If it is `secure`, the market survives every outage and produces its losses.
    """
    case = read_case(DAY).operated_with("n-1" if secure else (), secure)
    network = build_dc_network(case.grid)
    region_of_bus = choose_regions(case.grid, network, "area")
    cut = cut_network(network, region_of_bus)
    names = cut.interconnection.region_names
    number = {bus: names.index(name) for bus, name in zip(network.bus_ids, region_of_bus, strict=True)}
    day = []
    for market in run_intervals(case, str(DAY), hours):
        regions: list[dict[str, tuple[str, Curve]]] = [{} for _ in names]
        offers = interval_offers(case, market, segments=DEFAULT_SEGMENTS, relax_minimum=True, asset="EUR")
        for offer in offers:
            regions[number[offer.bus]][f"unit-{offer.id}"] = (offer.bus, Curve.of(offer))
        demand = interval_demand_w(case.grid, market)
        loads = case.load_buses
        for bus, power in ((bus, power) for bus, power in demand.items() if bus in loads):
            regions[number[bus]][f"load-{bus}"] = (bus, Curve(-power, ()))
        book = build_book(offers, demand, case.grid.bus_position, RULES)
        central = solve_central(Problem(cut.network, tabulate(book, RULES).steps, RULES))
        interval = Interval(market.start_s, market.duration_s)
        day.append((interval, regions, central.objective_micro_per_h))
    return cut, day


def net_of(hours: int, ghost: str = "", **numbers: int) -> tuple[IntervalNet, list[Hour]]:
    """Return a consortium and its hours. `ghost` is the bus of an additional resource in the first region."""
    cut, day = rts_day(hours)
    resources = [{name: bus for name, (bus, _) in region.items()} for region in day[0][1]]
    resources[0].update({"ghost": ghost} if ghost else {})
    return IntervalNet(cut, resources, day[0][0].start_s, {**HUB_NUMBERS, **numbers}), day


def offer_all(net: IntervalNet, hour: Hour) -> None:
    interval, regions, _ = hour
    for number, region in enumerate(regions):
        if number not in net.silent:
            net.offer(number, interval, {name: curve for name, (_, curve) in region.items()})


def objective(net: IntervalNet) -> list[int]:
    """Return the objectives of all agreements so far, in micro-units per hour."""
    return [agreement.objective_micro_per_h for agreement in net.agreements()]


@pytest.mark.heavy
def test_several_hours_reach_the_central_optimum_and_balance_all_payments() -> None:
    net, day = net_of(3)
    for hour in day:
        offer_all(net, hour)
        net.run(hour[0])
    for _ in range(6):
        net.step()
    for (_, _, optimum), reached in zip(day, objective(net), strict=True):
        assert abs(reached - optimum) <= 1e-6 * abs(optimum)
    escrow = HubIntervals.of(net.hub.state.view).escrow
    positions = [escrow.position(name, "EUR") for name in net.cut.interconnection.region_names]
    assert [net.neutral(number) for number in range(3)] == positions
    assert any(positions)
    assert all(position > -3 * COLLATERAL for position in positions)
    for chain in (net.hub, *net.regions):
        check_books(chain.state.tree)


@pytest.mark.heavy
def test_the_schedules_of_all_regions_balance() -> None:
    net, day = net_of(1)
    offer_all(net, day[0])
    net.run(day[0][0])
    total = 0
    for region in net.regions:
        books = RegionIntervals.of(region.state.view)
        positions = books.positions(day[0][0])
        assert len(positions) == len(books.resources())
        total += sum(position.power_w for position in positions.values())
    assert abs(total) <= RULES.tolerance_w * 73


@pytest.mark.heavy
def test_a_silent_region_is_excluded_and_returns() -> None:
    net, day = net_of(3)
    offer_all(net, day[0])
    net.run(day[0][0])
    net.silent = {2}
    offer_all(net, day[1])
    net.run(day[1][0])
    assert HubIntervals.of(net.hub.state.view).absent == (2,)
    net.silent = set()
    offer_all(net, day[2])
    net.run(day[2][0])
    assert HubIntervals.of(net.hub.state.view).absent == ()
    reached = objective(net)
    assert abs(reached[0] - day[0][2]) <= 1e-6 * day[0][2]
    assert abs(reached[2] - day[2][2]) <= 1e-6 * day[2][2]


@pytest.mark.heavy
def test_one_validator_of_each_chain_can_be_down() -> None:
    net, day = net_of(2)
    net.idle_validators = {(-1, "v0"), (0, "v1"), (1, "v2"), (2, "v3")}
    for hour in day:
        offer_all(net, hour)
        net.run(hour[0], limit=400)
    for (_, _, optimum), reached in zip(day, objective(net), strict=True):
        assert abs(reached - optimum) <= 1e-6 * abs(optimum)


@pytest.mark.heavy
def test_an_excluded_region_clears_its_own_market() -> None:
    net, day = net_of(2)
    net.silent = {1}
    offer_all(net, day[0])
    net.silent = set()
    net.offer(1, day[0][0], {name: curve for name, (_, curve) in day[0][1][1].items()})
    net.unrelayed = {1}
    net.run(day[0][0])
    net.unrelayed = set()
    for _ in range(8):
        net.step()
    positions = RegionIntervals.of(net.regions[1].state.view).positions(day[0][0])
    assert HubIntervals.of(net.hub.state.view).escrow.claim("2", "EUR") == 0
    assert len(positions) == len(day[0][1][1])
    assert abs(sum(position.power_w for position in positions.values())) <= RULES.tolerance_w * 24
    assert net.neutral(1) == HubIntervals.of(net.hub.state.view).escrow.position("2", "EUR")
    offer_all(net, day[1])
    net.run(day[1][0])
    assert abs(objective(net)[-1] - day[1][2]) <= 1e-6 * day[1][2]


@pytest.mark.heavy
def test_a_region_can_commit_again_after_an_interval_that_never_began() -> None:
    net, day = net_of(2)
    net.silent = {1, 2}
    offer_all(net, day[0])
    net.target = day[0][0]
    for _ in range(12):
        net.step()
    assert HubIntervals.of(net.hub.state.view).running is None
    assert [ready.interval for ready in HubIntervals.of(net.hub.state.view).ready().values()] == [day[0][0]]
    net.silent = {2}
    offer_all(net, day[1])
    net.run(day[1][0])
    assert HubIntervals.of(net.hub.state.view).absent == (2,)


@pytest.mark.heavy
def test_an_excluded_region_exchanges_nothing_if_its_collateral_is_too_small() -> None:
    net, day = net_of(2)
    net = IntervalNet(net.cut, net.resources, net.opens_s, HUB_NUMBERS, fallback="held")
    offer_all(net, day[0])
    net.run(day[0][0])
    owed = -net.agreements()[0].regions[1].amount
    net.collateral, net.unrelayed = owed // 2, {1}
    net.restart_hub()
    offer_all(net, day[1])
    net.run(day[1][0])
    books = HubIntervals.of(net.hub.state.view)
    assert books.absent == (1,)
    assert sorted(books.held_injections()) == [0, 2]
    assert abs(net_export_w(net, 0, day[1]) + net_export_w(net, 2, day[1])) <= RULES.tolerance_w * 73


@pytest.mark.heavy
def test_metered_exchange_is_settled_while_the_next_interval_is_coupled() -> None:
    net, day = net_of(2)
    net = IntervalNet(net.cut, net.resources, net.opens_s, HUB_NUMBERS, tie_meters=TIE_METERS)
    first = day[0][0]
    offer_all(net, day[0])
    net.run(first)
    agreed = net.agreements()[0].regions
    net.tie_rows = lambda number, interval: (
        tie_readings(net, number, agreed[number].ends) if interval == first else None
    )
    offer_all(net, day[1])
    net.run(day[1][0])
    for _ in range(12):
        net.step()
    sheet = find_sheet(HubIntervals.of(net.hub.state.view), first)
    dues = [sheet.entry(number).result.due(ELECTRICITY) for number in range(3)]
    deviations_wh = [sum(more_wh(net, number).values()) for number in range(3)]
    assert [(due.deviation_wh, due.is_pending) for due in dues] == [(energy_wh, False) for energy_wh in deviations_wh]
    transfers = [sum(agreement.regions[number].amount for agreement in net.agreements()) for number in range(3)]
    received = [net.neutral(number) - transfers[number] for number in range(3)]
    assert received == [due.beyond_transfer_micro for due in dues]
    assert received == pytest.approx(deviations_micro(deviations_wh, agreed), abs=2)
    assert sum(received) == 0
    for chain in (net.hub, *net.regions):
        check_books(chain.state.tree)


def test_scheduled_tie_flows_equal_the_net_export_of_each_region() -> None:
    net, day = net_of(1)
    net = IntervalNet(net.cut, net.resources, net.opens_s, HUB_NUMBERS, tie_meters=TIE_METERS)
    offer_all(net, day[0])
    net.run(day[0][0])
    exported = [sum(end.export_w for end in transfer.ends) for transfer in net.agreements()[0].regions]
    assert any(exported)
    for number, region in enumerate(net.regions):
        positions = RegionIntervals.of(region.state.view).positions(day[0][0])
        net_injection = sum(position.power_w for position in positions.values())
        assert abs(net_injection - exported[number]) <= RULES.tolerance_w * 73


MORE_WH = 7_000
"""Energy that each tie-line carries beyond its schedule, according to the meters at both ends."""


def more_wh(net: IntervalNet, number: int) -> dict[str, int]:
    """Return a region's export beyond the schedule, by tie-line."""
    return {
        name: MORE_WH if number == near else -MORE_WH for name, near, far in net.tie_ends() if number in (near, far)
    }


def tie_readings(net: IntervalNet, number: int, ends: tuple[End, ...]) -> tuple[Metered, ...]:
    rows = (Metered(end.name, -end.export_w - more_wh(net, number)[end.name]) for end in ends)
    return tuple(sorted(rows, key=lambda row: row.resource))


def deviations_micro(deviations_wh: list[int], agreed: tuple[Transfer, ...]) -> list[float]:
    """Value each deviation at the mean price of the region's exchange. A surplus moves it towards its best end."""
    worths, rooms = [], []
    for energy_wh, transfer in zip(deviations_wh, agreed, strict=True):
        exported_w = sum(end.export_w for end in transfer.ends)
        weights = [abs(end.export_w) * (end.export_w * exported_w > 0) for end in transfer.ends]
        at_ends = [energy_wh * end.price / (MICRO << PRICE_BITS) for end in transfer.ends]
        worths.append(fmean(at_ends, weights))
        rooms.append(max(at_ends) - worths[-1])
    assert 0 < -sum(worths) < sum(rooms), "the ends explain all of the surplus"
    return [worth - sum(worths) * room / sum(rooms) for worth, room in zip(worths, rooms, strict=True)]


def net_export_w(net: IntervalNet, number: int, hour: Hour) -> int:
    """Return the scheduled net export of a region."""
    positions = RegionIntervals.of(net.regions[number].state.view).positions(hour[0])
    return sum(position.power_w for position in positions.values())


@pytest.mark.heavy
def test_with_the_rule_held_an_excluded_region_keeps_its_last_exchange() -> None:
    net, day = net_of(3)
    net = IntervalNet(net.cut, net.resources, net.opens_s, HUB_NUMBERS, fallback="held")
    offer_all(net, day[0])
    net.run(day[0][0])
    exported = net_export_w(net, 1, day[0])
    assert abs(exported) > 10**7
    for hour in day[1:]:
        offer_all(net, hour)
        net.unrelayed = {1}
        net.run(hour[0])
        net.unrelayed = set()
        for _ in range(8):
            net.step()
        assert HubIntervals.of(net.hub.state.view).absent == (1,)
        assert abs(net_export_w(net, 1, hour) - exported) <= RULES.tolerance_w * 24
        assert abs(sum(net_export_w(net, number, hour) for number in range(3))) <= RULES.tolerance_w * 73
    escrow = HubIntervals.of(net.hub.state.view).escrow
    assert escrow.claim("2", "EUR") == 0, "the region has received its credits from the time of its exclusion"
    assert [net.neutral(number) for number in range(3)] == [escrow.position(name, "EUR") for name in ("1", "2", "3")]
    assert net.neutral(1) == sum(agreement.regions[1].amount for agreement in net.agreements())
    for chain in (net.hub, *net.regions):
        check_books(chain.state.tree)


@pytest.mark.parametrize("seed", [1, 2])
def test_regions_agree_while_demand_is_shed_behind_congested_lines(seed: int) -> None:
    """Regression: at 10,000 per MWh, half a watt on a tie-line is worth more than the hub allows for rounding."""
    random = Random(seed)
    buses, extra_lines, supply = random.randint(8, 24), random.randint(2, 12), random.choice([0.8, 1.8])
    market = make_market(Recipe(seed=seed, buses=buses, extra_lines=extra_lines, regions=3, supply_over_demand=supply))
    cut, interval = market.cut(), Interval(OPENS_S, 3600)
    regions = [curves(market)[name] for name in cut.interconnection.region_names]
    net = IntervalNet(cut, [{name: bus for name, (bus, _) in own.items()} for own in regions], OPENS_S)
    offer_all(net, (interval, regions, 0))
    net.run(interval)
    assert objective(net) == [pytest.approx(solve_central(market.problem()).objective_micro_per_h, rel=1e-6)]
    ((name, remainder),) = ((one.name, one.amount) for one in net.agreements()[0].owners)
    assert name == ROUNDED_FLOWS
    assert 64 * 3 < abs(remainder) <= rounding_micro(net.public, net.hub_duties["v0"].outcome, (), 3600)
