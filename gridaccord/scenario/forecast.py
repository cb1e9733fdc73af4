"""The prices that price takers expect. These stores plan with them, and the report uses them to value stored energy."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

import numpy as np

from actors.fleet.plan import STORES
from actors.fleet.production import unlimited_price
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.validator.dispatch import offered
from coordinator.market.central import solve_central
from coordinator.market.central_solution import rounded_clearing
from coordinator.market.clearing import Problem
from coordinator.market.direct.clearing import DirectClearing
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, MarketRules, OfferBook, tabulate
from topology.arrays import IntArray
from topology.dc import DcNetwork

_USUAL = MarketRules()
Forecast = Mapping[str, tuple[int, ...]]
"""The expected price of each interval in micro-units per MWh, by bus."""


def local_prices(
    networks: Iterable[DcNetwork], books: Iterable[OfferBook], buses: Collection[str], rules: MarketRules
) -> Forecast:
    """Return the LMPs at these buses, given each interval's network and its offers without stores."""
    found, direct = [], None
    for network, book in zip(networks, books, strict=True) if buses else ():
        if direct is None or direct[0] is not network:
            direct = network, DirectClearing(network, rules), [*map(network.bus_ids.index, buses)]
        steps = tabulate(book, rules).steps
        width_w, fixed_w = steps.width_w.astype(np.float64), -steps.withdrawal_w.astype(np.float64)
        cleared = direct[1].clear(steps.bus, width_w, steps.price_micro_per_mwh / MICRO, fixed_w, steps.loads)
        if cleared is not None and cleared.is_unique:
            price = np.rint(cleared.lmp * MICRO).astype(np.int64)
        else:
            price = _central_price(Problem(network, steps, rules))
        found.append(_inside_limits(price[direct[2]], rules))
    return dict(zip(buses, map(tuple, np.array(found).T.tolist()), strict=True))


def _central_price(problem: Problem) -> IntArray:
    return rounded_clearing(problem, solve_central(problem)).price >> PRICE_BITS


def _inside_limits(price: IntArray, rules: MarketRules) -> IntArray:
    """Stay well inside the market's price limits, or forecast errors and losses could push an offer beyond them."""
    return price.clip(rules.price_floor_micro_per_mwh // 4, rules.price_cap_micro_per_mwh // 4)


def expected_prices(
    network: DcNetwork, site_of: Mapping[str, str], offers: Iterable[Mapping[str, Curve]], rules: MarketRules = _USUAL
) -> dict[str, tuple[int, ...]]:
    """Return the prices that each store expects in a stored run whose folder has no `local_prices`.

    `site_of` has the bus or converter of each resource. With one carrier, all stores expect the price that the market
    would have without line limits. With several, each expects the price at its bus. As in the releases that stored
    such runs, the beginning of a name tells a store.
    """
    buses = {name: site for name, site in site_of.items() if name.startswith(STORES)}
    if len(network.markets) == 1 or not buses:
        return dict.fromkeys(buses, tuple(unlimited_price(one.items()) for one in offers))
    problems = (without_stores(network, site_of, one, rules) for one in offers)
    prices = [_inside_limits(_central_price(problem), rules) for problem in problems]
    places = {name: network.bus_ids.index(bus) for name, bus in buses.items() if bus in network.bus_ids}
    return {name: tuple(int(price[place]) for price in prices) for name, place in places.items()}


def without_stores(
    network: DcNetwork, site_of: Mapping[str, str], offers: Mapping[str, Curve], rules: MarketRules = _USUAL
) -> Problem:
    """Return the clearing problem of all offers except those of stores."""
    others = {name: curve for name, curve in offers.items() if not name.startswith(STORES)}
    resources = {name: Resource(site_of[name], "") for name in others}
    return Problem(network, offered(others, resources, network, rules).table.steps, rules)
