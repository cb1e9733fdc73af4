"""What regions have sold each other a day ahead, and how this changes the transfers of a coupled interval.

A region gets the day-ahead flows at day-ahead prices, and buys them back at the prices of real time. Both follow the
rule of one stage. So each region keeps the rent of its own lines, and shares that of its tie-lines.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar, NamedTuple

from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Hash, Int64, Int128, Record
from coordinator.market.coupling.crossings import Crossing, worth_of_flows
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.scheduling.pricing import result
from coordinator.scheduling.pricing.settlement import amount_micro, net_refunds_micro, worth_of_part, worth_of_reserve
from coordinator.scheduling.pricing.sold_power import SoldPower

REFUND_MAX_MICRO = 2**48
"""With this limit, the refunds of all regions stay within int64."""


@dataclass(frozen=True, slots=True)
class Sale(Record):
    """A region's net export in the day-ahead market. `worth` includes reserves and room, in W x micro-units per MWh."""

    region: str
    export_w: Int64
    worth: Int128


@dataclass(frozen=True, slots=True)
class Sales(Record):
    """The sales of an interval. `digest` identifies the day-ahead result that all these regions have signed."""

    ADDED: ClassVar[int] = 1
    digest: Hash
    regions: tuple[Sale, ...]
    flows: result.Border | None = None

    @staticmethod
    def of(terms: result.Terms, number: int, digest: bytes) -> Sales:
        """Return the sales in an interval of a result."""
        flows = terms.borders[number] if terms.borders else None
        sales = []
        for place, (region, part) in enumerate(zip(terms.regions, terms.parts, strict=True)):
            if flows is None:
                worth = worth_of_part(terms, part, number)
            else:
                worth = flows.worth[place][1] + worth_of_reserve(terms, part, number) + dict(flows.room).get(region, 0)
            sales.append(Sale(region, part[number].export_w, worth))
        return Sales(digest, tuple(sales), flows)


@dataclass(frozen=True, slots=True)
class ForPositions(Record):
    """The part of a region's transfer that is due to the day-ahead result with this digest, in micro-units.

    It includes the `refund` for reserve that other regions cannot deliver, less that which the region gives them.
    """

    MAGIC: ClassVar[bytes] = b"\xffP"
    ADDED: ClassVar[int] = 1
    digest: Hash
    amount: Int64
    refund: Int64 = 0


@dataclass(frozen=True, slots=True)
class Refunds(Record):
    """The sum that each region of a day-ahead result gets back for reserve that this region cannot deliver."""

    interval: Interval
    amounts_micro: tuple[Int128, ...]


@dataclass(frozen=True, slots=True)
class SoldPositions(Record):
    """A region's positions in an interval. With a `digest`, they count only if the hub settles that result."""

    interval: Interval
    power: SoldPower
    digest: Hash | None


@dataclass(frozen=True, slots=True)
class RoomPrice(Record):
    """The shadow price of a responder's room after one outage, and its pick-up at the day-ahead shares and flows.

    The room `is_for_feeders` if that outage is the stated loss of a bidding feeder.
    """

    terminal: str
    price: Int64
    sold_pickup_w: Int64
    is_for_feeders: bool


class Border(NamedTuple):
    """A region in real time: its net export, the mean price at its boundary, and its transfer without positions."""

    export_w: int
    price: int
    transfer: int


def for_flows(
    sales: Sales, real_time: Iterable[Crossing], duration_s: int, room_micro: Mapping[str, int]
) -> dict[str, ForPositions]:
    """Return what each region with a sale receives in addition. The amounts sum to zero.

    `real_time` has the flows and angles of the day-ahead market, with the prices and the lines of real time.
    `room_micro` has the transfers for room that the day-ahead flows would cause in real time.
    """
    bought_back = worth_of_flows(real_time)
    amounts = {sale.region: amount_micro(sale.worth - bought_back[sale.region], duration_s) for sale in sales.regions}
    return _balanced(sales.digest, {name: amount - room_micro.get(name, 0) for name, amount in amounts.items()})


def with_refunds(
    amounts: Mapping[str, ForPositions], sales: Sales, given_micro: Mapping[str, Sequence[int]]
) -> dict[str, ForPositions]:
    """Add the refunds that regions give each other. Each pays what it states, so a lie can only withhold its own."""
    regions = [sale.region for sale in sales.regions]
    limited = {name: [min(amount, REFUND_MAX_MICRO) for amount in given] for name, given in given_micro.items()}
    return {
        name: replace(amounts[name], amount=amounts[name].amount + refund, refund=refund)
        for name, refund in net_refunds_micro(regions, limited).items()
    }


def for_positions(sales: Sales, borders: Mapping[str, Border], duration_s: int) -> dict[str, ForPositions]:
    """Like `for_flows`, for a result from before protocol version 5. Its regions share all rent equally."""
    own = {}
    for sale in sales.regions:
        border = borders[sale.region]
        deviation = amount_micro((border.export_w - sale.export_w) * border.price, duration_s, PRICE_BITS)
        own[sale.region] = amount_micro(sale.worth, duration_s) + deviation - border.transfer
    return _balanced(sales.digest, own)


def _balanced(digest: bytes, own: Mapping[str, int]) -> dict[str, ForPositions]:
    """Let the regions share equally what keeps their amounts from summing to zero."""
    share, more = divmod(-sum(own.values()), len(own))
    return {
        name: ForPositions(digest, amount + share + (place < more)) for place, (name, amount) in enumerate(own.items())
    }
