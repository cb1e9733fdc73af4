"""The power that a look-ahead expects on the coming lines over which its regions cannot couple.

A newcomer makes no offers yet, and a region that leaves has no grid under the terms with the new lines. Each region
therefore studies its forecast, and takes the flow at its own end of such a line as a scheduled interchange.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from coordinator.market.offers import Offer, Step
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Assets
from gridaccord.member.daily_plans.forecast import RegionForecast
from gridaccord.member.daily_plans.new_lines import AgreedLines
from gridaccord_base.errors import GridAccordError
from topology.grid import RESERVE
from topology.regions import link_name, tie_name


class Interchange(NamedTuple):
    """The offers for the lines in one interval, and the part of each reserve that the region then holds itself."""

    offers: Sequence[Offer]
    held_w: Mapping[str, int]


class _End(NamedTuple):
    """One end of a line of the forecast. `name` is that in the terms, and `sign` is 1 if the line ends here."""

    name: str
    line: str
    bus: str
    sign: int
    is_link: bool


def expected_interchange(
    forecast: RegionForecast,
    agreed: AgreedLines,
    assets: Assets,
    lines: Sequence[Collection[str]],
    border_buses: Collection[str],
) -> dict[int, Interchange]:
    """Return the interchange over the `lines` of each interval of the look-ahead, or nothing if it is unknown.

    The forecast must have these lines, and resources in the region of each of the `border_buses`.
    """
    region = forecast.expected.region
    region_of = forecast.region_of_site
    ends = [end for end in _ends(agreed) if region_of[end.bus] == region]
    if {name for names in lines for name in names} - {end.name for end in ends} or {*border_buses} - region_of.keys():
        return {}
    try:
        priced = forecast.studied({unit.name: unit.before for unit in assets.units}, len(lines)).priced
    except GridAccordError:
        return {}
    if not all(priced[region_of[bus]].positions for bus in border_buses):
        return {}
    terms = priced[region].terms
    products = [product.name for product in terms.products]
    studied = [*zip(terms.borders, terms.parts[terms.regions.index(region)], strict=False)][-len(lines) :]
    expected = {}
    for number, (names, (border, part)) in enumerate(zip(lines, studied, strict=False)):
        offers = [
            _offer(end, end.sign * dict(border.link_flows_w if end.is_link else border.tie_flows_w).get(end.line, 0))
            for end in ends
            if end.name in names
        ]
        if offers:
            expected[number] = Interchange(offers, dict(zip(products, part.held_w, strict=True)))
    return expected


def _ends(agreed: AgreedLines) -> Iterator[_End]:
    for line, tie in agreed.ties.items():
        yield _End(tie_name(tie.id), line, tie.from_bus, -1, is_link=False)
        yield _End(tie_name(tie.id), line, tie.to_bus, 1, is_link=False)
    for link in agreed.case.grid.links:
        yield _End(link_name(link.id), link.id, link.from_bus, -1, is_link=True)
        yield _End(link_name(link.id), link.id, link.to_bus, 1, is_link=True)


def _offer(end: _End, import_w: int) -> Offer:
    """Return an export as demand, and an import as free supply. The study has already weighed their prices."""
    steps = (Step(import_w, 0),) if import_w > 0 else ()
    return Offer(f"interchange over {end.name}, {end.line}", end.bus, min(import_w, 0), steps)


def with_interchange(day: RegionDay, expected: Mapping[int, Interchange]) -> RegionDay:
    """Return a day whose look-ahead has this interchange, and requires no reserve that other regions will hold."""
    if day.ahead is None or not expected:
        return day
    ahead = day.ahead
    intervals = [expected.get(number, Interchange((), {})) for number in range(ahead.assets.count)]

    def own_part_w(name: str, required_w: Sequence[int]) -> tuple[int, ...]:
        pairs = zip(required_w, intervals, strict=True)
        return tuple(min(least_w, interchange.held_w.get(name, least_w)) for least_w, interchange in pairs)

    if reserves := ahead.reserves:
        parts = (replace(row, required_w=own_part_w(row.name, row.required_w)) for row in reserves.requirements)
        reserves = replace(reserves, requirements=tuple(parts))
    offers = [[*own, *interchange.offers] for own, interchange in zip(ahead.offers, intervals, strict=True)]
    reserve_w = own_part_w(RESERVE[1], ahead.reserve_w)
    return replace(day, ahead=replace(ahead, offers=offers, reserve_w=reserve_w, reserves=reserves))
