"""The directions of links with losses in the day-ahead market.

An interval with a closed direction gets a network of its own, in which that direction has no capacity. The certificate
then proves the result within these limits, under every protocol version. Each region checks the closures.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.last_mw import MOST_GRAIN_W
from coordinator.market.link_directions import Directions
from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import Disclosure
from coordinator.scheduling.model import CommitmentError
from coordinator.scheduling.pricing.certificate import TOLERANCE_PRICE
from coordinator.scheduling.pricing.result import Terms


def link_directions(disclosure: Disclosure, rules: MarketRules) -> Directions:
    """Return open directions. Their columns count the links of one interval after another."""
    names = [[link.name for link in disclosure.networks[period.network].links] for period in disclosure.periods]
    firsts = np.cumsum([0, *map(len, names)]).tolist()
    return Directions.in_program(rules, zip(names, map(range, firsts, firsts[1:]), strict=True))


def with_closed_links(disclosures: Sequence[Disclosure], directions: Directions) -> Sequence[Disclosure]:
    """Return the disclosures in which the closed directions have no capacity."""
    closed = {*directions.closed.tolist()}
    return [_with_closed(one, closed) for one in disclosures] if closed else disclosures


def _with_closed(disclosure: Disclosure, closed: set[int]) -> Disclosure:
    networks = [*disclosure.networks]
    added: dict[tuple[int, tuple[int, ...]], int] = {}
    periods = []
    first = 0
    for period in disclosure.periods:
        links = networks[period.network].links
        places = tuple(place for place in range(len(links)) if first + place in closed)
        first += len(links)
        if places and (period.network, places) not in added:
            added[period.network, places] = len(networks)
            links = tuple(replace(link, max_w=0) if place in places else link for place, link in enumerate(links))
            networks.append(replace(networks[period.network], links=links))
        periods.append(replace(period, network=added.get((period.network, places), period.network)))
    return replace(disclosure, networks=tuple(networks), periods=tuple(periods))


def checked_closures(disclosures: Sequence[Disclosure], terms: Terms, rules: MarketRules) -> Sequence[Disclosure]:
    """Return the disclosures with the closures of terms that have passed `check_terms`. Raises CommitmentError.

    A closed direction that would earn money needs a reason: the other direction is in use, or a price is negative.
    """
    first = disclosures[0]
    directions = link_directions(first, rules)
    disclosed = [link for period in first.periods for link in first.networks[period.network].links]
    stated = [link for cleared in terms.intervals for link in terms.networks[cleared.network].links]
    if not directions.columns.size or len(stated) != len(disclosed):
        return disclosures
    is_closed = np.array([own.max_w == 0 < whole.max_w for own, whole in zip(stated, disclosed, strict=True)])
    carries = np.array([power_w > MOST_GRAIN_W for cleared in terms.intervals for power_w in cleared.link_w])
    needs_reason = np.array(
        [
            price > TOLERANCE_PRICE and min(cleared.row_prices[: terms.networks[cleared.network].balances]) >= 0
            for number, cleared in enumerate(terms.intervals)
            for price in terms.total(number).link_prices
        ]
    )
    own, other = directions.columns, directions.columns[:, ::-1]
    for column in own[is_closed[own] & (is_closed[other] | (needs_reason[own] & ~carries[other]))]:
        raise CommitmentError(f"it closes link {stated[column].name} without a reason")
    return with_closed_links(disclosures, replace(directions, is_closed=is_closed[own]))
