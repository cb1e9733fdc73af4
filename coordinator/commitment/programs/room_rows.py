"""The constraints that commit room for the largest loss of power.

    lost power <= sum of (available power * on - power) over the responders that remain in the island

The loss is a variable, so a plan may also lower the largest unit instead of starting another.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from coordinator.commitment.disclosure import FACTOR_ONE, Disclosure
from coordinator.commitment.model import MILLION
from coordinator.commitment.programs.formulation import Terms, times
from coordinator.commitment.programs.solver import Program
from coordinator.commitment.programs.unit_rows import UnitColumns


def add_room(
    program: Program,
    disclosures: Sequence[Disclosure],
    units: Sequence[Sequence[UnitColumns]],
    feeds: Sequence[int],
    number: int,
    cost_per_mw: float,
) -> list[int]:
    """Require room in an interval, and return the column of the room that each island lacks, at `cost_per_mw`.

    `feeds` has the column of each region's sites, and then of each link.
    """
    constant = program.column(1, 1)
    pairs = zip(disclosures, units, strict=True)
    available = [terms for region, own in pairs for terms in _available(region, own, number, constant)]
    rooms = [[*terms, (feed, -1)] for terms, feed in zip(available, feeds, strict=False)]
    firsts = np.cumsum([0, *(region.site_count for region in disclosures)]).tolist()
    links = disclosures[0].networks[disclosures[0].periods[number].network].links
    link_columns = {link.name: feed for link, feed in zip(links, feeds[firsts[-1] :], strict=True)}
    island_rooms: dict[tuple[int, ...], int] = {}
    lacking = []
    for parts in zip(*(region.infeeds for region in disclosures), strict=True):
        placed = [*zip(firsts, parts, strict=False)]
        responders = tuple(first + site for first, part in placed for site in part.responders)
        if responders not in island_rooms:
            island_rooms[responders] = program.column(-np.inf, np.inf)
            lacking.append(program.column(0, np.inf, cost_per_mw))
            all_room = (term for site in responders for term in rooms[site])
            program.row([*all_room, (lacking[-1], 1), (island_rooms[responders], -1)], 0, 0)
        factors = {first + site: factor for first, part in placed for site, factor in part.sites}
        lost = [(feeds[site], factor / FACTOR_ONE) for site, factor in factors.items()]
        lost += [(link_columns[link], factor / FACTOR_ONE) for link, factor in parts[0].links if link in link_columns]
        # A responder that fails takes its own room with it.
        lost += [term for site in factors if site in responders for term in rooms[site]]
        fixed_mw = sum(part.fixed_w[number] for part in parts) / MILLION
        program.row([(island_rooms[responders], 1), *times(-1, lost)], fixed_mw, is_lazy=True)
    return lacking


def _available(region: Disclosure, units: Sequence[UnitColumns], number: int, constant: int) -> list[Terms]:
    """Return the highest power of each site. The column `constant` is fixed at 1."""
    available: list[Terms] = [[] for _ in range(region.site_count)]
    for site, unit, columns in zip(region.sites, region.assets.units, units, strict=False):
        if output := unit.output(number):
            available[site].append((columns.on[number], output.max_w / MILLION))
    for site, width_w, _ in region.periods[number].steps:
        available[site].append((constant, width_w / MILLION))
    return available
