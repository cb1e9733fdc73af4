"""The day-ahead stage of all regions in one process, as in a study or a run. One program decides the day.

disclose  each region states its units, stores and offers, as it would in a consortium
commit    a search chooses when the units run, on the true grid
price     the same program, with that commitment, gives the powers and prices of the day and its look-ahead
offer     each resource offers its planned power at the planned price: in each interval, or in the day-ahead market
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import repeat
from typing import Any, NamedTuple

from coordinator.market.coupling.session import CouplingSession
from coordinator.market.errors import InfeasibleError
from coordinator.market.offers import MarketRules
from coordinator.market.pickup import MOST_EASINGS, shares_of
from coordinator.scheduling.costs import divided_w
from coordinator.scheduling.disclosure import RegionDay, Turn, disclosed_order, own_plan, site_aliases
from coordinator.scheduling.horizon import whole
from coordinator.scheduling.model import MILLION, Output
from coordinator.scheduling.outcome import Planned, checked_day, sharing_without_prices
from coordinator.scheduling.pricing.last_resort import with_last_resort
from coordinator.scheduling.pricing.planned import (
    SitePrices,
    anchored_day,
    needs_prices,
    planned_prices,
    prices_of_assets,
)
from coordinator.scheduling.pricing.refinement import Focus, refined_dispatch, with_focus
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.programs.shares import planned_responders, planned_shares, stated_shares
from coordinator.scheduling.programs.solver import Solved
from coordinator.scheduling.programs.true_grid import TrueGrid, TrueRows
from coordinator.scheduling.programs.unit_rows import can_follow
from coordinator.scheduling.rehearsal import KnownGrid, OperatingPoint, Rehearsal, rehearsal_at_prices, rehearse
from coordinator.scheduling.sale import Sale
from coordinator.scheduling.stage import Steps, region_stage
from coordinator.scheduling.turn import OWN_CHECKS, Checks, Say, headed, quiet, required_reserve_w
from coordinator.scheduling.turn.deciding import dispatch, rounded_turn, with_figures_of
from coordinator.scheduling.turn.search import Commitment, Search
from gridaccord_base.grouping import grouped
from topology.dc import DcNetwork


@dataclass(frozen=True)
class Stage:
    """The outcome of each region, and the size of the messages of the sale.

    `prices` has the planned prices at the sites of units and stores, if they link the intervals. A stage that has run
    in this process also knows the `networks` of its intervals.
    """

    planned: Mapping[str, Planned]
    bytes_sent: int
    prices: SitePrices = field(default_factory=dict)
    rules: MarketRules = field(default_factory=MarketRules)
    has_losses: bool = False
    networks: Sequence[DcNetwork] = field(default=(), compare=False)
    shares: Sequence[Mapping[str, int]] = ()
    """For each interval of the day and its look-ahead: the shares in the pick-up of lost power, by terminal."""


class _Dispatch(NamedTuple):
    """The optimum for a commitment. In the `days` of its program, quadratic costs have steps around `focus_w`."""

    days: Sequence[RegionDay]
    program: DayProgram
    solved: Solved
    focus_w: Focus | None
    missing_w: int = 0
    """The most by which the day misses a balance, a limit or the reserve if it sheds no demand."""
    shares: Sequence[Mapping[str, int]] = ()


def plan_day(
    days: Sequence[RegionDay], sessions: Sequence[CouplingSession], rules: MarketRules, say: Say = quiet
) -> Stage:
    """Take all regions through the stage. Raises CommitmentError, InfeasibleError, SolverError.

    `sessions` has the coupling of the network of each interval, in the day and in its look-ahead.
    """
    order = [day.region for day in days]
    checked = sorted((checked_day(day, rules) for day in days), key=lambda day: day.region)
    grid = TrueGrid(checked, [session.cut.network for session in sessions[: checked[0].horizon]], rules)
    if grid.has_needs_in_feeders and checked[0].reserves is not None:
        # The sale moves cars to the intervals in which their feeder has no row yet, so it needs repeated rehearsals.
        is_awarded = any(lost and lost.is_awarded for lost in grid.lost)
        shares = _commit(grid, order, rules, say)[1].shares if is_awarded else ()
        return plan_as_consortium(days, sessions, rules, say, shares)
    search, dispatched, turn = _as_decided(grid, rules) or _commit(grid, order, rules, say)
    is_settled = dispatched.program.rows.is_settled
    prices: SitePrices = {}
    if checked[0].wants_prices or needs_prices(grid.disclosures, turn):
        prices = planned_prices(dispatched.program, dispatched.days, rules)
    points = _operating_points(dispatched.program)
    feeder_rows = _rows_of(dispatched.program).grid.feeder_rows()
    if is_refined := dispatched.focus_w is not None:
        # Other steps have another bound.
        grid = grid.with_days([with_focus(day, dispatched.focus_w, rules) for day in checked])
        search = search and Search(grid.disclosures, {}, order, rules, checked[0].effort, quiet, grid)
    if search:
        searched = with_figures_of(search, turn, may_search=is_refined)
        # A search lets each loss call more of the awards than it needs, so the final dispatch may cost less.
        turn = (
            replace(searched, cost_micro=min(searched.cost_micro, turn.cost_micro)) if dispatched.shares else searched
        )
    days = sorted(grid.days, key=lambda day: order.index(day.region))
    shared = turn, required_reserve_w(grid.disclosures), is_settled, None, dispatched.focus_w
    planned = {day.region: Planned(own_plan(day, turn), *shared) for day in days}
    of_assets = {place: own for day in days for place, own in prices_of_assets(day, prices).items()}
    stage = Stage(planned, 0, of_assets, rules, grid.has_losses, grid.networks, dispatched.shares)
    if days[0].reserves is None:
        sharing = sharing_without_prices(grid.disclosures, turn.plans)
        return replace(stage, planned={region: own._replace(sharing=sharing) for region, own in planned.items()})
    say("pricing the day-ahead market")
    offered_w = dict(_offered_w(dispatched))
    # Feeders choose their set points by the costs of their offers.
    keeps_costs = not grid.has_losses or bool(grid.networks[0].feeders)
    requests = [
        rehearsal_at_prices(day, planned[day.region].plan, offered_w, prices, keeps_costs=keeps_costs) for day in days
    ]
    by_interval = zip(*(request.planned_w for request in requests), strict=True)
    market_w = [sum(abs(power_w) for at_sites in regions for power_w in at_sites.values()) for regions in by_interval]
    grids = [KnownGrid(exact_w=request.planned_w, market_w=market_w) for request in requests]
    for known, intervals in zip(grids, rehearse(sessions, requests, points, stage.shares), strict=True):
        known.learn(intervals)
        known.adopt_feeders(feeder_rows)
    return _offer([replace(anchored_day(day, prices), ahead=None) for day in days], stage, grids)


def plan_as_consortium(
    days: Sequence[RegionDay],
    sessions: Sequence[CouplingSession],
    rules: MarketRules,
    say: Say = quiet,
    shares: Sequence[Mapping[str, int]] = (),
) -> Stage:
    """Take all regions through the stage of a consortium, which knows the grid only from its rehearsals.

    It cannot award shares in the pick-up of lost power. Unless these are given, it takes the stated ones.
    """
    networks = [session.cut.network for session in sessions]
    shares = shares or [stated_shares(network) for network in networks if network.terminals]
    names = [day.region for day in days]
    regions = {day.region: region_stage(day, names, rules, say) for day in days}
    planned, bytes_sent = _in_rounds(regions, sessions, OWN_CHECKS, shares)
    prices = {site: own for region in planned.values() for site, own in (region.prices or {}).items()}
    return Stage(planned, bytes_sent, prices, rules, networks[0].resistance is not None, networks, shares)


def _as_decided(grid: TrueGrid, rules: MarketRules) -> tuple[None, _Dispatch, Turn] | None:
    """Return the same as `_commit` without a search, if the days have a commitment that misses nothing."""
    decided = {}
    for day, disclosure in zip(grid.days, grid.disclosures, strict=True):
        if day.decided is None:
            return None
        decided[day.region] = [day.decided.on[name] for name in disclosed_order(day)[: len(day.assets.units)]]
        if not all(map(can_follow, whole(disclosure).assets.units, decided[day.region])):
            return None
    with suppress(InfeasibleError):
        shares: Sequence[Mapping[str, int]] = ()
        if any(grid.lost):
            shares = planned_shares(DayProgram(grid.disclosures, decided, rules, is_exact=True, grid=grid))
        dispatched = _secured(grid, decided, shares, rules)
        turn = rounded_turn(grid.disclosures, decided, dispatched.program, dispatched.solved)
        if not (turn.missing_w or dispatched.missing_w) and (earlier := grid.days[0].decided):
            return None, dispatched, replace(turn, bound_micro=turn.cost_micro - earlier.gap_micro)
    return None


def _commit(grid: TrueGrid, order: Sequence[str], rules: MarketRules, say: Say) -> tuple[Search, _Dispatch, Turn]:
    """Search for the commitment. Return the search, the optimum of its commitment, and that optimum in whole watts."""
    step = "all areas decide which units run"
    say(step)
    search = Search(grid.disclosures, {}, order, rules, grid.days[0].effort, headed(f"{step}: ", say), grid)
    decided = search.commitment(search.best(order, {}))
    if any(day.curved for day in grid.days):
        say("refining the steps of quadratic costs")
    dispatched = _secured(grid, decided, search.shares_of(decided) if any(grid.lost) else (), rules)
    turn = rounded_turn(grid.disclosures, decided, dispatched.program, dispatched.solved)
    return search, dispatched, replace(turn, missing_w=max(turn.missing_w, dispatched.missing_w))


def _secured(grid: TrueGrid, decided: Commitment, shares: Sequence[Mapping[str, int]], rules: MarketRules) -> _Dispatch:
    """Return the optimum of a commitment with these shares. As in the market, room that is too dear loses weight."""
    if not shares:
        return _dispatched(grid, decided, rules)
    responders = planned_responders(grid.days, decided, shares)
    easings = [0] * len(responders)
    while True:
        shared = grid.with_shares([*map(shares_of, responders, repeat(rules), easings)])
        dispatched = _dispatched(shared, decided, rules)
        duals = dispatched.program.program.duals()
        dear = [number for number in range(len(shares)) if _rows_of(dispatched.program).has_dear_room(number, duals)]
        if not dear or max(easings) == MOST_EASINGS:
            return dispatched._replace(shares=shares)
        for number in dear:
            easings[number] += 1


def _rows_of(program: DayProgram) -> TrueRows:
    assert isinstance(program.rows, TrueRows), "one process knows the whole grid"
    return program.rows


def _dispatched(grid: TrueGrid, decided: Commitment, rules: MarketRules) -> _Dispatch:
    """Return the optimum of a commitment. If a shortage is unavoidable, it is met as the market will meet it."""

    def optimum(grid: TrueGrid) -> _Dispatch:
        if any(day.curved for day in grid.days):
            return _Dispatch(*refined_dispatch(grid, decided, rules))
        return _Dispatch(grid.days, *dispatch(grid.disclosures, decided, rules, grid=grid), None)

    first = optimum(grid)
    if not (missed := first.program.missed_intervals(first.solved)):
        return first
    in_day = tuple(number for number in missed if number < grid.days[0].assets.count)
    days = [with_last_resort(day, in_day, rules) for day in grid.days]
    short = optimum(grid.with_days(days, is_short=True))
    return short._replace(missing_w=round(first.program.missing_mw(first.solved) * MILLION))


def _operating_points(program: DayProgram) -> list[OperatingPoint]:
    """Return the flows and prices of a program's last solution, if its grid has losses."""
    rows = _rows_of(program)
    duals = program.program.duals()
    flows = enumerate(rows.grid.flows_mw if rows.grid.has_losses else ())
    return [OperatingPoint(flow_mw * MILLION, rows.bus_prices(number, duals)) for number, flow_mw in flows]


def _offered_w(dispatched: _Dispatch) -> Iterator[tuple[tuple[str, int], int]]:
    """Yield the power of the offers besides units and stores, by their name and the number of the interval."""
    program = dispatched.program
    for day, disclosure, columns in zip(dispatched.days, program.disclosures, program.step_columns, strict=True):
        aliases = site_aliases(day)
        for number, offers in enumerate(day.offers):
            steps = zip(disclosure.periods[number].steps, columns[number], strict=True)
            columns_at = grouped((site, column) for (site, _, _), column in steps)
            stepped = (offer for offer in offers if offer.steps)
            offers_at = grouped((aliases[at.bus, at.id if (at.bus, at.id) in aliases else ""], at) for at in stepped)
            for site, shared in offers_at.items():
                sold_w = round(dispatched.solved.values[columns_at[site]].sum() * MILLION)
                powers_w = divided_w([Output.of(offer) for offer in shared], sold_w)
                yield from zip(((offer.id, number) for offer in shared), powers_w, strict=True)


def _offer(days: Sequence[RegionDay], stage: Stage, grids: Sequence[KnownGrid]) -> Stage:
    """Take all regions through the rounds of the sale, on the rows that their rehearsal has found."""
    order = [day.region for day in days]
    count = days[0].assets.count
    news = {name: known.feeders.message(count) for name, known in zip(order, grids, strict=True)}
    sale = Sale(order, stage.rules, Checks(are_shared=True))
    regions = {}
    for day, known in zip(days, grids, strict=True):
        known.feeders.receive(news, count)
        regions[day.region] = sale.sell(day, stage.planned[day.region], known)
    sold, bytes_sent = _in_rounds(regions, (), sale.checks)
    return replace(stage, planned=sold, bytes_sent=bytes_sent)


def _in_rounds(
    regions: Mapping[str, Steps[Planned]],
    sessions: Sequence[CouplingSession],
    checks: Checks,
    shares: Sequence[Mapping[str, int]] = (),
) -> tuple[dict[str, Planned], int]:
    """Answer the rehearsals and pass on the messages of all regions. Return their outcomes, and the bytes sent."""
    replies: Sequence[Any] = [None] * len(regions)
    planned: dict[str, Planned] = {}
    bytes_sent = 0
    while not planned:
        said: list[Any] = []
        checks.begin_round()
        for (name, region), reply in zip(regions.items(), replies, strict=True):
            try:
                said.append(region.send(reply))
            except StopIteration as end:
                planned[name] = end.value
        if said and isinstance(said[0], Rehearsal):
            replies = rehearse(sessions, said, shares=shares)
        elif said:
            replies = [dict(zip(regions, said, strict=True))] * len(regions)
            bytes_sent += sum(map(len, said))
    return planned, bytes_sent
