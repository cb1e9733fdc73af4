"""Fixes the shares in the pick-up of lost power, so that a plan, its prices and the market have the same limits."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

import numpy as np

from coordinator.market.errors import SolverError
from coordinator.market.offers import MarketRules, Offer
from coordinator.scheduling.disclosure import RegionDay, Running, disclosed_order
from coordinator.scheduling.model import DEFAULT_NODES, MILLION, Output
from coordinator.scheduling.programs.award_rows import AwardRows
from coordinator.scheduling.programs.day_program import DayProgram
from coordinator.scheduling.programs.true_grid import ROUGH_LOSS_SHARE, TrueGrid, TrueRows
from topology.dc import DcNetwork
from topology.pickup import PowerRange, Responder, running_responders, whole_shares

_REWARD_PER_MWH = 1e-4
"""Among equal awards, large ones win. The units then have room to spare, and a small deviation costs nothing."""
_GAP = 1e-4


def stated_shares(network: DcNetwork) -> dict[str, int]:
    return {terminal.id: terminal.share for terminal in network.terminals if terminal.share}


def planned_shares(program: DayProgram) -> list[dict[str, int]]:
    """Return the shares of each interval, by terminal. The program must have a `TrueGrid`, and a fixed commitment.

    Raises InfeasibleError, SolverError.
    """
    rows = program.rows
    assert isinstance(rows, TrueRows), "one process knows the whole grid"
    awarding = {number: own for number, own in rows.pickups.items() if isinstance(own, AwardRows)}
    shares = [stated_shares(network) for network in rows.grid.networks]
    if not awarding:
        return shares
    program.relaxed()
    awards = np.array([(award, number) for number, own in awarding.items() for award in own.awards.values()], np.int64)
    columns, numbers = awards.reshape(-1, 2).T
    with program.program.trial(columns):
        program.program.set_costs(columns, -_REWARD_PER_MWH * np.array(program.weight_h)[numbers])
        values = program.relaxed().values
    for number, own in awarding.items():
        names = (terminal.id for terminal in own.terminals)
        shares[number] = whole_shares(dict(zip(names, own.shares(values, rows.flow_mw[number]).tolist(), strict=True)))
    return shares


def shares_without_plan(grid: TrueGrid, minimum_w: Mapping[str, int], rules: MarketRules) -> dict[str, int]:
    """Award the shares of one interval without committed units. Raises InfeasibleError, SolverError.

    The offers of some terminals begin below their `minimum_w`. An idle unit cannot pick up, so these get a share only
    if they reach it.
    """
    program = DayProgram(grid.disclosures, {}, rules, is_exact=True, grid=grid, loss_share=ROUGH_LOSS_SHARE)
    assert isinstance(program.rows, TrueRows), "one process knows the whole grid"
    if isinstance(rows := program.rows.pickups.get(0), AwardRows):
        rows.minimum_mw = np.array([minimum_w.get(terminal.id, -np.inf) for terminal in rows.terminals]) / MILLION
        solved = program.relaxed()
        if (choices := np.array([*rows.at_minimum.values()], dtype=np.int64)).size:
            gap = _GAP * abs(program.production_cost(solved))
            with suppress(SolverError):
                while program.add_limits(solved := program.program.search(choices, None, gap, DEFAULT_NODES)):
                    pass
            chosen = np.pad(solved.values, (0, program.program.column_count - len(solved.values)))[choices].round()
            program.program.bound(choices, chosen, chosen)
    return planned_shares(program)[0]


def planned_responders(
    days: Sequence[RegionDay], decided: Mapping[str, Sequence[Running]], shares: Sequence[Mapping[str, int]]
) -> list[tuple[Responder, ...]]:
    """Return the responders of each interval under a commitment."""
    on = {name: own for day in days for name, own in zip(disclosed_order(day), decided[day.region], strict=False)}
    responders = []
    for number, own_shares in enumerate(shares):
        ranges_w: dict[str, PowerRange] = {}
        for day in days:
            span, place = day.span_of(number)
            ranges_w |= offered_ranges_w(span.offers[place])
            for unit in span.assets.units:
                if on[unit.name][number] and (output := unit.output(place)):
                    ranges_w[day.site_of[unit.name]] = output.min_w, output.max_w
        responders.append(running_responders(own_shares, ranges_w, {}))
    return responders


def offered_ranges_w(offers: Iterable[Offer]) -> dict[str, PowerRange]:
    """Return the range of an offer at each site. A terminal has only one."""
    return {offer.bus: (offer.fixed_w, Output.of(offer).max_w) for offer in offers}
