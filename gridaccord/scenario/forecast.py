"""The prices that stores can expect. Stores plan with them, and the report uses them to value stored energy."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from actors.fleet.plan import STORES
from actors.fleet.production import unlimited_price
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.party.dispatch import offered
from coordinator.interval.statements.schedules import Curve
from coordinator.market.central import rounded_clearing, solve_central
from coordinator.market.clearing import Problem
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules
from topology.dc import DcNetwork

_USUAL = MarketRules()


def expected_prices(
    network: DcNetwork, site_of: Mapping[str, str], offers: Iterable[Mapping[str, Curve]], rules: MarketRules = _USUAL
) -> dict[str, tuple[int, ...]]:
    """Return the prices that each store can expect, in micro-units per MWh, given the offers of each interval.

    `site_of` has the bus or converter of each resource. With one carrier, all stores expect the price that the market
    would have without line limits (`unlimited_price`). With several carriers, there is no such single price. The market
    is then cleared without stores, and each store expects the resulting price at its bus.
    """
    buses = {name: site for name, site in site_of.items() if name.startswith(STORES)}
    if len(network.markets) == 1 or not buses:
        return dict.fromkeys(buses, tuple(unlimited_price(one.items()) for one in offers))
    problems = (without_stores(network, site_of, one, rules) for one in offers)
    prices = [rounded_clearing(problem, solve_central(problem)).price >> PRICE_BITS for problem in problems]
    # Stay well inside the market's price limits, or forecast errors and losses could push a store's offer beyond them.
    prices = [price.clip(rules.price_floor_micro_per_mwh // 4, rules.price_cap_micro_per_mwh // 4) for price in prices]
    places = {name: network.bus_ids.index(bus) for name, bus in buses.items() if bus in network.bus_ids}
    return {name: tuple(int(price[place]) for price in prices) for name, place in places.items()}


def without_stores(
    network: DcNetwork, site_of: Mapping[str, str], offers: Mapping[str, Curve], rules: MarketRules = _USUAL
) -> Problem:
    """Return the clearing problem of all offers except those of stores."""
    others = {name: curve for name, curve in offers.items() if not name.startswith(STORES)}
    resources = {name: Resource(site_of[name], "") for name in others}
    return Problem(network, offered(others, resources, network, rules).table.steps, rules)
