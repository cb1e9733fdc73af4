"""Regions that each know only their own grid reach the plan of the stage in one process, also if one of them fails."""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from functools import cache
from pathlib import Path

import pytest

import gridaccord as ga
from coordinator.extensions.day_ahead.day_grids import DayGrids
from coordinator.extensions.day_ahead.stand_ins import Trade
from coordinator.extensions.day_ahead.talking import Outcome, talk
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.validator.own_grid import OwnGrid
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.pricing.settlement import worth_of_part
from coordinator.scheduling.rehearsal.feeder_limits import FeederNews
from coordinator.scheduling.turn import MessageError
from gridaccord import Study
from gridaccord.cli.consortium.grid_file import ReactiveEntry
from gridaccord.planning.market import ScenarioMarket, market_of
from gridaccord.planning.schedules.look_ahead import looking_ahead
from gridaccord.runs.day_ahead import make_plans
from gridaccord.scenario.reading import read_scenario
from tests.coordinator.extensions.day_ahead.support import scenario_file
from tests.gridaccord.markets.support.payers import triangle
from tests.gridaccord.markets.support.secured_cases import written
from tests.gridaccord.markets.support.unit_outages import CITY
from tests.support.feeders import feeder_case, sunny_lane
from topology.case_files import read_case
from topology.pickup import LARGEST_SHARE
from topology.regions import cut_network

pytestmark = pytest.mark.slow

GARBAGE = b"\x00\x00\x00\x04" + b"\x00\x00\x00\x01\xff" * 4
"""A bundle with an invalid message for each of the four intervals."""
Spoil = Callable[[int, str, bytes], bytes | None]
"""Takes a round, a region and its message. Returns what the others hear."""


def market(folder: Path, **changes: object) -> ScenarioMarket:
    scenario = read_scenario(scenario_file(folder, **changes))
    return market_of(scenario, read_case(scenario.case))


def talked(
    given: ScenarioMarket,
    spoil: Spoil = lambda number, region, said: said,
    foresight: Mapping[str, int] | None = None,
    trades: Mapping[str, list[Trade]] | None = None,
    changes: Mapping[str, list[tuple[GridChange, ...]]] | None = None,
) -> dict[str, Outcome]:
    """Carry the messages as the hub does. A region that fails or falls silent has no outcome.

    With `foresight`, the day has two intervals, and each region has a forecast for this many more.
    With `trades`, only these regions join, and they expect these. `changes` has those of each interval.
    """
    grid, rules = given.case.grid, MarketRules()
    cut = cut_network(given.network_of(grid), tuple(given.region_of_site[bus.id] for bus in grid.buses))
    secrets = {one.name: one.name.encode().ljust(32) for one in cut.regions}
    equivalents = [RegionAgent(one, rules, secrets[one.name]).boundary_equivalent() for one in cut.regions]
    public, days = PublicNetwork(cut.interconnection, equivalents), given.region_days(0, len(given.intervals))
    known = {
        one.name: RegionKnowledge(one, public, rules, secrets[one.name], "EUR", PublicationWindow())
        for one in cut.regions
    }

    def begin(name: str) -> Generator[bytes, Mapping[str, bytes], Outcome]:
        day = given.region_days(0, 2)[name] if foresight else days[name]

        def looking(count: int) -> RegionDay:
            return looking_ahead(day, given.region_days(2, count)[name], {}) if count else day

        horizon = day.assets.count + (foresight[name] if foresight else 0)
        announced = changes[name] if changes else [()] * horizon
        grids = DayGrids([*map(cache(OwnGrid(known[name]).version), announced)], ())
        expect = trades[name].copy if trades else None
        return talk(known[name], day, [()] * horizon, trades or known, looking, grids, expect=expect)

    talks = {name: begin(name) for name in trades or known}
    heard: dict[str, bytes] = {}
    outcomes = {}
    for number in range(1000):
        said = {}
        for name in heard if number else talks:
            try:
                said[name] = spoil(number, name, talks[name].send(heard) if number else next(talks[name]))
            except StopIteration as end:
                outcomes[name] = end.value
            except MessageError:
                pass
        if not (heard := {name: message for name, message in said.items() if message is not None}):
            return outcomes
    raise AssertionError("the rounds do not end")


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{}, {"security": "n-1", "losses": True}])
def test_the_rounds_give_the_plan_of_one_process(tmp_path: Path, keys: dict[str, object]) -> None:
    given = market(tmp_path, **keys)
    (day,) = make_plans(given)
    outcomes = talked(given)
    for region, expected in day.stage.planned.items():
        found = outcomes[region]
        assert not found.left_out
        assert [unit.on for unit in found.planned.plan.units] == [unit.on for unit in expected.plan.units]
        assert found.planned.turn.cost_micro == pytest.approx(expected.turn.cost_micro, rel=1e-4)


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("culprit", "message"),
    [("west", None), ("north", None), ("west", GARBAGE), ("north", GARBAGE), ("east", b"?")],
    ids=["silent leader", "silent", "invalid leader", "invalid", "malformed"],
)
def test_the_others_go_on_without_a_silent_or_invalid_region(
    tmp_path: Path, culprit: str, message: bytes | None
) -> None:
    given = market(tmp_path)
    for first in (3, 5):  # The regions couple from round 2 on.
        outcomes = talked(
            given, lambda number, name, said, first=first: message if name == culprit and number >= first else said
        )  # type: ignore[misc]
        others = [name for name in given.regions if name != culprit]
        assert [[*outcomes[name].left_out] for name in others] == [[culprit]] * 2
        assert outcomes[others[0]].planned.turn == outcomes[others[1]].planned.turn


@pytest.mark.parametrize("has_link", [False, True])
def test_two_regions_plan_the_export_that_an_absent_third_needs(tmp_path: Path, has_link: bool) -> None:
    scenario = read_scenario(scenario_file(tmp_path))
    if has_link:
        (tmp_path / "case/links.csv").write_text("id,from_bus,to_bus,min_mw,max_mw\ncable,e,w,-40,40\n")
    export_w = [mw * 10**6 for mw in (60, 90, 100, 70)]
    trades = {"west": [Trade(power_w, 12 * 10**6) for power_w in export_w], "north": []}
    outcomes = talked(market_of(scenario, read_case(scenario.case)), trades=trades)
    assert [([*outcome.left_out], outcome.planned.misses) for outcome in outcomes.values()] == [(["east"], False)] * 2
    assert outcomes["west"].planned.plan.units[0].power_w == pytest.approx(export_w, abs=1000)


def test_a_region_that_expects_an_impossible_price_is_left_out(tmp_path: Path) -> None:
    outcomes = talked(market(tmp_path), trades={"west": [Trade(0, 10**7)] * 4, "north": [Trade(0, 10**15)] * 4})
    assert "limits of prices" in outcomes["west"].left_out["north"]


def test_regions_look_as_far_ahead_as_all_of_them_can(tmp_path: Path) -> None:
    outcomes = talked(market(tmp_path), foresight={"west": 2, "east": 1, "north": 2})
    assert [(one.left_out, one.day.horizon) for one in outcomes.values()] == [({}, 3)] * 3
    turn = outcomes["east"].planned.turn
    gas, _holder_of_reserve = outcomes["east"].planned.plan.units
    assert gas.on == (False, True)
    assert 0.99 * turn.cost_micro < turn.bound_micro <= turn.cost_micro


def lane_market() -> ScenarioMarket:
    study = Study(feeder_case(sunny_lane()), hours=2, voltage=True, day_ahead=True)
    return market_of(study.scenario, study.case, with_plans=False).ahead


def test_a_feeder_sells_what_its_voltage_allows_and_keeps_the_rent() -> None:
    entry = ReactiveEntry(bus="far", fixed_mvar=0.001, mvar_per_mw=1.5)
    changes = {"town": [(), ()], "lane": [(), (GridChange("motor", 0, reactive=(entry.change,)),)]}
    priced = talked(lane_market(), changes=changes)["lane"].planned.priced
    sold_w = {position.name: position.power_w for position in priced.positions}
    assert sold_w["unit-roof-far"] == pytest.approx((26_512, 28_156), abs=20), "as in PYPOWER's power flow"
    worth = worth_of_part(priced.terms, priced.terms.parts[priced.terms.regions.index("lane")], 0)
    assert worth == pytest.approx(sum(powers_w[0] for powers_w in sold_w.values()) * 100e6, rel=1e-3), (
        "the price at the head is 100"
    )


def test_a_region_is_left_out_if_its_feeders_have_rows_for_another_day() -> None:
    def spoil(number: int, region: str, said: bytes) -> bytes:
        return FeederNews((1,), False).encode() if region == "lane" and said.startswith(FeederNews.MAGIC) else said

    assert "in each of 2 intervals" in talked(lane_market(), spoil)["town"].left_out["lane"]


def sold_triangle():
    study = triangle("xyz").with_keys(day_ahead=True).study()
    return market_of(study.scenario, study.case, with_plans=False).ahead


@pytest.mark.slow
def test_all_regions_find_the_same_flows_between_them():
    """Coal gives 90 MW. The full line earns 3,600, which its two ends share."""
    (terms,) = {outcome.planned.priced.terms for outcome in talked(sold_triangle()).values()}
    assert dict(terms.borders[0].tie_flows_w) == pytest.approx({"ab": 30e6, "bc": 30e6, "ac": 60e6}, abs=100)
    worth = {region: amount / 1e12 for region, amount in terms.borders[0].worth}
    assert worth == pytest.approx({"x": 90 * 10 + 1800, "y": 0, "z": -90 * 50 + 1800}, abs=0.01)


@pytest.mark.slow
def test_all_regions_find_the_same_shares_at_their_boundaries(tmp_path):
    """Hydro has the share 3 in the north, and gas the share 1 in the south."""
    study = ga.Study(written(tmp_path / "case", CITY), security="unit-coal", day_ahead=True)
    outcomes = talked(market_of(study.scenario, study.case, with_plans=False).ahead)
    (terms,) = {outcome.planned.priced.terms for outcome in outcomes.values()}
    assert dict(terms.borders[0].shares) == {("north",): LARGEST_SHARE, ("south",): round(LARGEST_SHARE / 3)}


@pytest.mark.heavy(keep=["x-borders"])
@pytest.mark.parametrize(("culprit", "magic"), [("z", b"injections"), ("x", b"borders")])
def test_a_region_that_misstates_flows_or_their_worth_is_left_out(culprit, magic):
    def spoil(number, region, said):
        if region == culprit and said.startswith(magic):
            return said[:-7] + bytes([said[-7] ^ 1]) + said[-6:]
        return said

    outcomes = talked(sold_triangle(), spoil)
    assert [*outcomes["y"].left_out] == [culprit]
    assert "positions" in outcomes["y"].left_out[culprit]
