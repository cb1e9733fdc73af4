"""The records of the day-ahead market. Power is in W, and prices are in micro-units per MWh, or per MW and hour."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Annotated

from coordinator.ledger.formats.codec import Hash, Height, Int64, Int128, Record, Size, Uint32
from coordinator.market.fixed_point import divide_half_even
from coordinator.scheduling.disclosure import FACTOR_ONE, Bounds
from coordinator.scheduling.model import ALL_USED, INTERVALS_MAX, Output, Plan, Powers, Unused
from coordinator.scheduling.reserves import Reserves

Numbers = tuple[Int64, ...]
PartShares = tuple[tuple[tuple[str, ...], Height], ...]
"""For each connected part of a region that has responders: its boundary buses, and the sum of its shares."""


@dataclass(frozen=True, slots=True)
class Bid(Record):
    """The offers of a resource that is neither a planned unit nor a store: one for each interval, or one for all.

    The power may be negative. Nobody is paid for a bid without a name: the region's neutral account carries it.
    """

    name: str
    outputs: Annotated[tuple[Output, ...], Size(1, INTERVALS_MAX)]

    def output(self, number: int) -> Output:
        return self.outputs[number if len(self.outputs) > 1 else 0]


@dataclass(frozen=True, slots=True)
class Flows(Record):
    """What a region adds in an interval: to each row, to the price of each link, and to each product."""

    export_w: Int64
    row_w: Numbers
    link_prices: Numbers
    required_w: Numbers
    held_w: Numbers


Part = tuple[Flows, ...]
"""A region's flows in each interval. They follow from the messages of the stage, so they reveal nothing more."""


def summed(flows: Sequence[Flows]) -> Flows:
    lists = zip(*((one.row_w, one.link_prices, one.required_w, one.held_w) for one in flows), strict=True)
    return Flows(sum(one.export_w for one in flows), *(tuple(map(sum, zip(*each, strict=True))) for each in lists))


@dataclass(frozen=True, slots=True)
class FeederSale(Record):
    """A bidding feeder whose resources have positions on its own chain, in a result whose terms have this `digest`.

    Its `part` counts as the region's. The region's bid with this `name` has only the export for which it pays.
    """

    name: str
    digest: Hash
    part: Part


@dataclass(frozen=True, slots=True)
class Book(Record):
    """What a region brings besides its units and stores. Of its grid, it has only what the region has disclosed.

    * factors  for each network and row, the factors of the `sites`, and then of the links
    * fixed_w  for each interval and row, what the least power of all bids, the losses and phase shifters add
    * other_w  the part of `fixed_w` that belongs to no bid

    In the intervals `last_resort_in`, the market could also shed or curtail the fixed power of the bids.
    """

    ADDED = 2
    region: str
    bids: tuple[Bid, ...]
    reserves: Reserves
    sites: tuple[str, ...]
    factors: tuple[tuple[Numbers, ...], ...]
    fixed_w: tuple[Numbers, ...]
    other_w: tuple[Numbers, ...]
    last_resort_in: tuple[Uint32, ...] = ()
    feeders: tuple[FeederSale, ...] = ()

    def is_sale_of_feeder(self, name: str) -> bool:
        return any(sale.name == name for sale in self.feeders)


@dataclass(frozen=True, slots=True)
class Network(Record):
    """The rows and links that all regions share. The first `balances` rows are balances, and the others are limits."""

    balances: Uint32
    rows: tuple[Bounds, ...]
    links: tuple[Bounds, ...]


@dataclass(frozen=True, slots=True)
class Product(Record):
    """A required reserve. All its holders also count for the requirements in `within`, which include itself."""

    name: str
    is_down: bool
    within: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Cleared(Record):
    """An interval: the shadow price of each row, the power of each link, and the shadow price of each product.

    A shadow price is positive if the lower limit binds.
    """

    network: Uint32
    row_prices: Numbers
    link_w: Numbers
    reserve_prices: Numbers

    def price(self, factors: Sequence[int]) -> int:
        """Return the price of a site or link with these factors on the rows."""
        exact = sum(price * factor for price, factor in zip(self.row_prices, factors, strict=True))
        return divide_half_even(exact, FACTOR_ONE)


@dataclass(frozen=True, slots=True)
class Call(Record):
    """The outage in a region that asks the most of each share in an island. It leaves `left_shares` to pick up."""

    region: str
    island: Uint32
    lost_w: Height
    left_shares: Height


@dataclass(frozen=True, slots=True)
class Border(Record):
    """What the positions of an interval cause between regions. Each entry has the id of its bus, line or region.

    `angles` are those of the boundary buses, in 2**-40 rad. `worth` is what each region receives for these flows at
    day-ahead prices, in W times micro-units per MWh. It leaves each region the rent of its own lines.
    `room` is what the regions receive besides, because responders keep room for the outages of other regions.
    `shares` are those with which that room was sold. They still count if their region is excluded.
    Then `calls` say what was sold for its outages.
    """

    ADDED = 3
    angles: tuple[tuple[str, Int64], ...]
    tie_flows_w: tuple[tuple[str, Int64], ...]
    link_flows_w: tuple[tuple[str, Int64], ...]
    worth: tuple[tuple[str, Int128], ...]
    room: tuple[tuple[str, Int128], ...] = ()
    shares: PartShares = ()
    calls: tuple[Call, ...] = ()


@dataclass(frozen=True, slots=True)
class Terms(Record):
    """The result that all `regions` share. `parts` has an entry for each of them.

    A result of several regions has `borders`, one for each interval, unless it is from before protocol version 5.
    `most_miss_w` is the widest tolerance of a bound in its pricing run. It is 0 before protocol version 10.
    From that version on, a consortium's result `has_rehearsed_losses`: its plans and prices are only as exact as the
    marginal losses of its last rehearsal.
    """

    ADDED = 3
    regions: tuple[str, ...]
    duration_s: Uint32
    networks: tuple[Network, ...]
    products: tuple[Product, ...]
    intervals: Annotated[tuple[Cleared, ...], Size(1, INTERVALS_MAX)]
    parts: tuple[Part, ...] = ()
    borders: tuple[Border, ...] = ()
    most_miss_w: Uint32 = 0
    has_rehearsed_losses: bool = False

    @property
    def digest(self) -> bytes:
        return sha256(self.encode()).digest()

    @property
    def missing_reserve_w(self) -> int:
        """The most by which the awards miss a requirement."""
        totals = map(self.total, range(len(self.intervals)))
        return max(
            (least - held for one in totals for least, held in zip(one.required_w, one.held_w, strict=True)), default=0
        )

    def total(self, number: int) -> Flows:
        """Return the sum of all regions' flows in an interval."""
        return summed([part[number] for part in self.parts])

    def room_rows(self, number: int) -> Iterator[tuple[str, int]]:
        """Yield the responder's terminal and the number of each row for room in an interval."""
        for row, bounds in enumerate(self.networks[self.intervals[number].network].rows):
            if bounds.is_room:
                yield bounds.line, row

    def balance_w(self, part: Part) -> Powers:
        """Return what a part adds to all balances in each interval: its net export, after its losses."""
        pairs = zip(part, self.intervals, strict=True)
        return tuple(sum(own.row_w[: self.networks[cleared.network].balances]) for own, cleared in pairs)

    def shadow_price(self, number: int, products: Sequence[str]) -> int:
        """Return what an award earns if it counts for these products."""
        prices = zip(self.products, self.intervals[number].reserve_prices, strict=True)
        return sum(price for product, price in prices if product.name in products)


@dataclass(frozen=True, slots=True)
class Position(Record):
    """The power that a resource has sold in each interval, and its awards of reserve.

    `duals` has the shadow prices of its own constraints, by their position in its `Block`. A store would waste energy
    in the intervals `limited`. There it keeps the direction of its position, and charges no more than that.
    """

    ADDED = 1
    name: str
    site: str
    power_w: Powers
    up_w: Powers
    down_w: Powers
    duals: tuple[tuple[Uint32, Int64], ...] = ()
    limited: tuple[Uint32, ...] = ()
    unused: Unused = ALL_USED


@dataclass(frozen=True, slots=True)
class LossFlow(Record):
    """The flow at which a loss row takes a line's marginal losses, summed over the line's ends in that row's zone."""

    row: str
    line: str
    flow_w: Powers


@dataclass(frozen=True, slots=True)
class Priced(Record):
    """A region's result. `positions` has its units, its stores, and then its bids. `prices` has each of its sites.

    With `loss_flows`, a reader who knows the grid can derive the factors of the region's loss rows.
    """

    ADDED = 1
    book: Book
    terms: Terms
    positions: tuple[Position, ...]
    prices: tuple[tuple[str, Powers], ...]
    loss_flows: tuple[LossFlow, ...] = ()

    @property
    def duration_s(self) -> int:
        return self.terms.duration_s

    @property
    def reserve_prices(self) -> tuple[tuple[str, tuple[int, ...]], ...]:
        """What a MW of each product earns in each interval. This includes the wider requirements that it also meets."""
        numbers = range(len(self.terms.intervals))
        return tuple(
            (one.name, tuple(self.terms.shadow_price(number, one.within) for number in numbers))
            for one in self.terms.products
        )


def with_positions(plan: Plan, positions: Sequence[Position]) -> Plan:
    """Return a plan with the power and the upward reserve of these positions."""
    units = zip(plan.units, positions, strict=False)
    return Plan.of(
        (replace(unit, power_w=own.power_w, reserve_w=own.up_w) for unit, own in units),
        [(own.power_w, own.unused) for own in positions[len(plan.units) : len(plan.units) + len(plan.stores)]],
    )
