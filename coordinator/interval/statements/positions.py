"""What regions have sold each other a day ahead, and how this changes the transfers of a coupled interval.

A region gets its day-ahead sales at day-ahead prices, and the deviation of its net export at the price of its border.
What is left is the congestion rent of both stages. The regions share it equally.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar, NamedTuple

from coordinator.commitment.pricing.settlement import amount_micro
from coordinator.ledger.formats.codec import Hash, Int64, Int128, Record
from coordinator.market.fixed_point import PRICE_BITS


@dataclass(frozen=True, slots=True)
class Sale(Record):
    """A region's net export in the day-ahead market. `worth` includes reserves, in W x micro-units per MWh."""

    region: str
    export_w: Int64
    worth: Int128


@dataclass(frozen=True, slots=True)
class Sales(Record):
    """The sales of an interval. `digest` identifies the day-ahead result that all these regions have signed."""

    digest: Hash
    regions: tuple[Sale, ...]


@dataclass(frozen=True, slots=True)
class ForPositions(Record):
    """The part of a region's transfer that is due to the day-ahead result with this digest, in micro-units."""

    MAGIC: ClassVar[bytes] = b"\xffP"
    digest: Hash
    amount: Int64


class Border(NamedTuple):
    """A region in real time: its net export, the mean price at its boundary, and its transfer without positions."""

    export_w: int
    price: int
    transfer: int


def for_positions(sales: Sales, borders: Mapping[str, Border], duration_s: int) -> dict[str, ForPositions]:
    """Return what each region with a sale receives in addition. The amounts sum to zero."""
    own = {}
    for sale in sales.regions:
        border = borders[sale.region]
        deviation = amount_micro((border.export_w - sale.export_w) * border.price, duration_s, PRICE_BITS)
        own[sale.region] = amount_micro(sale.worth, duration_s) + deviation - border.transfer
    share, more = divmod(-sum(own.values()), len(own))
    return {
        name: ForPositions(sales.digest, amount + share + (place < more))
        for place, (name, amount) in enumerate(own.items())
    }
