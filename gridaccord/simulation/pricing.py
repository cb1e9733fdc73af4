"""Pricing rules: they decide who is paid how much for the dispatch of an interval.

A rule is a function from an `Auction` to a `Settlement`. It cannot change the dispatch, which is always the cheapest
one that the grid allows, given the offers. Strategies see the rule's prices and profits, and may change their offers.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime

import numpy as np
import pandas as pd
from numpy.typing import ArrayLike

from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.sites import values_at_sites
from coordinator.node.setup.errors import ConfigurationError
from gridaccord.simulation.book import Book
from gridaccord.simulation.zones import ZonalMarket
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork
from topology.errors import suggestion
from topology.units import W_PER_MW


@dataclass(frozen=True)
class Venue:
    """What the auctions on one network have in common. `site` has the site of each resource."""

    network: DcNetwork
    rules: MarketRules
    resources: tuple[str, ...]
    site: IntArray
    regions: tuple[str, ...]
    zonal_markets: dict[object, ZonalMarket] = field(default_factory=dict)


@dataclass(frozen=True)
class Auction:
    """An interval that has been cleared, as a pricing rule sees it. Injection is positive."""

    start: datetime
    """Start of the interval, in UTC."""
    lmp: FloatArray
    """The LMP at each of `buses`, per MWh."""
    power_mw: FloatArray
    """The dispatch of each of `resources`."""
    book: Book
    venue: Venue

    @property
    def buses(self) -> tuple[str, ...]:
        return self.venue.network.bus_ids

    @property
    def regions(self) -> tuple[str, ...]:
        """The region of each bus."""
        return self.venue.regions

    @property
    def resources(self) -> tuple[str, ...]:
        """The units, loads and stores."""
        return self.venue.resources

    @property
    def offered_cost(self) -> FloatArray:
        """The money per hour that each resource has asked for its injection."""
        return self.book.cost_per_h(self.power_mw * W_PER_MW)

    @property
    def offers(self) -> pd.DataFrame:
        """The offer steps: `resource`, `bus`, `price`, `power_mw`, `accepted_mw`, and whether the step `sells`.

        An accepted step that does not sell is demand that its customer has given up.
        """
        book = self.book
        columns = {
            "resource": np.array(self.resources)[book.owner],
            "bus": np.array(self.venue.network.site_ids)[self.venue.site[book.owner]],
            "price": book.price_micro_per_mwh / MICRO,
            "power_mw": book.width_w / W_PER_MW,
            "accepted_mw": book.accepted_w(np.rint(self.power_mw * W_PER_MW)) / W_PER_MW,
            "sells": book.begin_w + book.width_w > 0,
        }
        return pd.DataFrame({name: values[book.width_w > 0] for name, values in columns.items()})

    def at_resources(self, prices: FloatArray) -> FloatArray:
        """Return the price of each resource, given the price at each bus."""
        return values_at_sites(self.venue.network, prices)[self.venue.site]


@dataclass(frozen=True)
class Settlement:
    """The result of a pricing rule. Each resource receives its power times the price at its bus, plus `extra`.

    Each field is one number for all, an array in the order of the auction, or a pandas Series with names.
    """

    prices: ArrayLike
    """The price at each bus, per MWh."""
    extra: ArrayLike = 0.0
    """Further money per hour that each resource receives. It is negative if the resource pays."""
    redispatch_mw: ArrayLike = 0.0
    """The dispatch of each resource, less what it had sold in the market."""


PricingRule = Callable[[Auction], Settlement]


def nodal(auction: Auction) -> Settlement:
    """Pay every resource the LMP at its bus."""
    return Settlement(auction.lmp)


def pay_as_bid(auction: Auction) -> Settlement:
    """Pay sellers what they have asked. Buyers share this cost at one price."""
    if len(auction.venue.network.markets) > 1:
        raise ConfigurationError("pricing pay-as-bid: several carriers have no common price; use nodal or zonal")
    asked, bought_mw = auction.offered_cost, np.maximum(-auction.power_mw, 0)
    prices = np.full(len(auction.buses), asked.sum() / bought_mw.sum() if bought_mw.any() else 0.0)
    return Settlement(prices, asked - auction.at_resources(prices) * np.maximum(auction.power_mw, 0))


@dataclass(frozen=True, eq=False)
class Zonal:
    """One price for each zone. The operator then buys the redispatch that the grid needs, at the offered prices."""

    zones: Mapping[str, str] | None = None
    """The zone of each bus. By default, each region is a zone."""
    tie_share: float = 1.0
    """The share of the ratings of the lines between zones that the market may use."""

    def __post_init__(self) -> None:
        if not 0 <= self.tie_share < np.inf:
            raise ConfigurationError(f"pricing zonal: tie_share is {self.tie_share}; give 0 or more")

    def __call__(self, auction: Auction) -> Settlement:
        venue, book, final_w = auction.venue, auction.book, np.rint(auction.power_mw * W_PER_MW)
        if self not in venue.zonal_markets:
            zones = venue.regions if self.zones is None else self._zone_of_bus(auction.buses)
            venue.zonal_markets[self] = ZonalMarket(venue.network, venue.site, zones, self.tie_share, venue.rules)
        prices, sold_w = venue.zonal_markets[self].clear(book, final_w)
        # Power without a price limit has no offer to be paid at, so its changes are settled at the zone's price.
        moved_mw = book.by_resource(book.accepted_w(final_w) - book.accepted_w(sold_w)) / W_PER_MW
        extra = book.steps_cost_per_h(sold_w, final_w) - auction.at_resources(prices) * moved_mw
        return Settlement(prices, extra, (final_w - sold_w) / W_PER_MW)

    def _zone_of_bus(self, buses: tuple[str, ...]) -> list[str]:
        zones = {str(bus): str(zone) for bus, zone in ({} if self.zones is None else self.zones).items()}
        for bus in zones.keys() - set(buses):
            raise ConfigurationError(f"pricing zonal: zones: there is no bus {bus}{suggestion(bus, buses)}")
        for bus in (bus for bus in buses if bus not in zones):
            raise ConfigurationError(f"pricing zonal: zones: bus {bus} has no zone; give a zone for every bus")
        return [zones[bus] for bus in buses]


RULES: Mapping[str, PricingRule] = {"nodal": nodal, "zonal": Zonal(), "pay-as-bid": pay_as_bid}


def pricing_rule(given: str | PricingRule) -> PricingRule:
    """Return the rule with a name, or the given function. Raises ConfigurationError."""
    if callable(given):
        return given() if isinstance(given, type) else given
    if (name := str(given).replace("_", "-")) not in RULES:
        raise ConfigurationError(f"pricing: there is no rule {given}{suggestion(name, RULES)}")
    return RULES[name]


def rule_name(rule: PricingRule) -> str:
    """Return the name of a rule for messages."""
    known = next((name for name, one in RULES.items() if one is rule), None)
    return known or str(getattr(rule, "__name__", type(rule).__name__))


def settled(rule: PricingRule, auction: Auction) -> tuple[FloatArray, FloatArray, FloatArray]:
    """Return the fields of a rule's settlement as complete arrays. Raises ConfigurationError if they are not valid."""
    found: object = rule(auction)

    def refusal(problem: str) -> ConfigurationError:
        return ConfigurationError(f"pricing {rule_name(rule)}, interval {auction.start.isoformat()}: {problem}")

    def complete(key: str, names: tuple[str, ...], kind: str) -> FloatArray:
        values = getattr(found, key)
        if isinstance(values, pd.Series):
            for name in set(values.index) - set(names):
                raise refusal(f"{key}: there is no {kind} {name!r}{suggestion(str(name), names)}")
            values = values.reindex(names, fill_value=np.nan if kind == "bus" else 0.0)
        if np.shape(values) not in ((), (len(names),)):
            raise refusal(f"{key} has {np.size(values)} values; give one number, or one for each {kind}")
        array = np.full(len(names), values, dtype=np.float64)
        if not (is_finite := np.isfinite(array)).all():
            raise refusal(f"{key} has no number for {kind} {names[int(is_finite.argmin())]}; give a finite one")
        return array

    if not isinstance(found, Settlement):
        raise refusal(f"the rule has returned {type(found).__name__}; return a Settlement")
    extra, redispatch_mw = (complete(key, auction.resources, "resource") for key in ("extra", "redispatch_mw"))
    return complete("prices", auction.buses, "bus"), extra, redispatch_mw
