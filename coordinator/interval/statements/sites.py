"""The carriers at a region's buses and converters, as its chain stores them. Studies use them without a chain."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated

from coordinator.ledger.formats.codec import Height, Int64, Record, Size
from topology.grid import ELECTRICITY, INSIDE
from topology.units import RATIO_BITS

if TYPE_CHECKING:
    from topology.dc import DcNetwork

_ONE = 1 << RATIO_BITS


@dataclass(frozen=True, slots=True)
class Share(Record):
    """The energy that a converter injects into one carrier per Wh of input. `ratio` is in units of 2**-24."""

    carrier: str
    ratio: Int64


@dataclass(frozen=True, slots=True)
class Site(Record):
    """A bus or a converter.

    For a converter, `carrier` is its input, and `converts` says how much it injects into each carrier.
    """

    carrier: str = ELECTRICITY
    converts: Annotated[tuple[Share, ...], Size(0, 64)] = ()

    def by_carrier(self, amount: int) -> dict[str, int]:
        """Return how much a resource injects into each carrier.

        `amount` is its injection at a bus, or its input at a converter.
        """
        return {one.carrier: amount * one.ratio // _ONE for one in self.converts} or {self.carrier: amount}

    def injected(self, amount: int) -> int:
        """Return the injection into the site's own carrier.

        A converter's own carrier is its input, such as electricity for a heat pump. Drawing counts as a negative
        injection, so the result for a converter is zero or negative.
        """
        if not self.converts:
            return amount
        return 0 if self.carrier == INSIDE else min(0, self.by_carrier(amount).get(self.carrier, 0))

    def withdrawn(self, amount: int, carrier: str = ELECTRICITY) -> int:
        """Return how much a resource takes from a carrier. `amount` is as in `by_carrier`."""
        return max(0, -self.by_carrier(amount).get(carrier, 0))

    @property
    def outputs(self) -> dict[str, int]:
        """The ratio of each carrier that a converter produces."""
        return {share.carrier: share.ratio for share in self.converts if share.ratio > 0 and share.carrier != INSIDE}

    @property
    def product(self) -> str:
        """The carrier that a unit here supplies. A converter with electricity among its outputs is a power plant."""
        outputs = self.outputs
        if ELECTRICITY in outputs or (self.converts and not outputs):
            return ELECTRICITY
        return max(outputs, key=outputs.__getitem__, default=self.carrier)


@dataclass(frozen=True, slots=True)
class NewSites(Record):
    """The change `sites`: the buses and converters whose carriers or efficiencies change with new terms."""

    from_s: Height
    sites: tuple[tuple[str, Site], ...]


def sites_of_network(network: DcNetwork) -> dict[str, Site]:
    """Return the converters, and the buses whose carrier is not electricity."""
    sites, ends = dict(zip(network.bus_ids, map(Site, network.carriers), strict=True)), network.conversions
    for number, name in enumerate(ends.ids):
        own, ratios = ends.converter == number, Counter[str]()
        for bus, ratio in zip(ends.bus[own].tolist(), ends.ratio[own].tolist(), strict=True):
            ratios[network.carriers[bus]] += ratio
        drawn = network.carriers[ends.bus[own & (ends.ratio < 0)][0]]
        sites[name] = Site(drawn, tuple(Share(*one) for one in ratios.items()))
    return {name: site for name, site in sites.items() if site != Site()}
