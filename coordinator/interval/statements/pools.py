"""The one rule for uplift, reserve and the surplus of losses: all demand pays or gets the same per MWh.

Each region first shares its own amount among its own demand, and states both sums. `transfers_micro` then evens out the
regions. The hub and studies both use it. No region can check the others at once, so each limits its own share.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum

from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int128, Record
from coordinator.scheduling.costs import shares_micro
from topology.grid import ELECTRICITY, LINK_LOSSES

KINDS_THAT_GIVE_BACK = ("battery", "storage", "tank")
KINDS_WITHOUT_DEMAND = (*KINDS_THAT_GIVE_BACK, LINK_LOSSES)
"""Charging a store is no demand, because the energy's final consumer pays. The losses of a link are none either."""
AMOUNT_MAX_MICRO = 2**50
"""With this limit, the amounts of all regions stay within int64."""
_DEMAND_MAX_W = 2**50
RESERVE_ROUNDING_MICRO = 100
"""The coupling divides the bill for reserve in whole watts. So small a difference is not worth a transfer."""
_ALWAYS_TAKEN_MICRO_PER_WH = 100
"""A region takes this refund even at a real-time price of 0, because day-ahead prices may have collected it."""
UNPLANNED_MICRO_PER_WH = 100
"""No plan proves the uplift of real time, so a region's demand shares at most 100 per MWh beyond the planned uplift."""
REFUNDS = ""
"""The subject under which regions state their net refunds for reserve. These sum to zero, so the hub reverses them."""


class Pool(IntEnum):
    LOSSES = 1
    UPLIFT = 2
    RESERVE = 3

    def carrier(self, subject: str) -> str:
        """Return the carrier whose demand a cost serves: a unit's product for uplift, and else electricity."""
        return subject if self is Pool.UPLIFT else ELECTRICITY


@dataclass(frozen=True, slots=True)
class PoolPart(Record):
    """A region's sums for one `subject`: a carrier, or a reserve. Its consumers get `amount_micro`, or pay if negative.

    `demand` is in Wh, and for reserve in W. The region shares in a total cost of at most `cost_limit_micro`. For
    losses, that limit is on its own share instead, as `refund_limit_micro` always is.
    The `whole_demand` of each region pays for a reserve whose area has no demand in any region.
    """

    subject: str
    amount_micro: Int128
    demand: Int128
    cost_limit_micro: Int128
    refund_limit_micro: Int128 = 0
    whole_demand: Int128 = 0

    @staticmethod
    def of_losses(surplus_micro: int, demand_wh: int, worth_micro: int, *, has_feeder_room: bool = False) -> PoolPart:
        """Return the part of a region whose demand has this worth at its LMPs."""
        # Only negative prices and the room for feeders make a deficit. A region without a sign of either bears none.
        expects_deficit = min(surplus_micro, worth_micro) < 0
        limit_micro = abs(worth_micro) + abs(surplus_micro)
        refund_limit_micro = limit_micro + demand_wh * _ALWAYS_TAKEN_MICRO_PER_WH
        cost_limit_micro = refund_limit_micro if has_feeder_room else limit_micro * expects_deficit
        return PoolPart(ELECTRICITY, surplus_micro, demand_wh, cost_limit_micro, refund_limit_micro)


@dataclass(frozen=True, slots=True)
class Contribution(Record):
    """A region's parts of a pool. The hub waits for the `regions`. Without a sheet, only those share it."""

    pool: Pool
    regions: tuple[str, ...]
    parts: tuple[PoolPart, ...]


@dataclass(frozen=True, slots=True)
class StatedReserve(Record):
    """A feeder's sums for each reserve that has a price. Each amount is the pay that it withholds from its holders."""

    resource: str
    interval: Interval
    parts: tuple[PoolPart, ...]

    def demand_w(self, reserve: str | None) -> int:
        """Return the demand in the areas of a reserve, or all demand if the feeder states no such reserve."""
        in_area_w = (part.demand for part in self.parts if part.subject == reserve)
        whole_w = max((part.whole_demand for part in self.parts), default=0)
        return max(0, min(next(in_area_w, whole_w), _DEMAND_MAX_W))


@dataclass(frozen=True, slots=True)
class PoolResult(Record):
    """A transfer's purpose. With the sum of all earlier transfers, a restored region finds those that it has lost."""

    pool: Pool
    subject: str
    earlier_micro: Int128


def signed_shares_micro(total_micro: int, weights: Sequence[int]) -> list[int]:
    """Divide a sum of either sign in proportion to weights."""
    return [share if total_micro > 0 else -share for share in shares_micro(abs(total_micro), weights)]


def transfers_micro(
    pool: Pool, parts: Mapping[str, Sequence[PoolPart]], unplanned_micro_per_wh: int = UNPLANNED_MICRO_PER_WH
) -> dict[tuple[str, str], int]:
    """Return what each region receives for its consumers, by region and subject. Each subject sums to zero."""
    by_subject: dict[str, dict[str, PoolPart]] = {}
    for region in sorted(parts):
        for part in parts[region]:
            by_subject.setdefault(part.subject, {})[region] = part
    transfers: dict[tuple[str, str], int] = {}
    for subject, stated in by_subject.items():
        amounts = _evened_out_micro(pool, [*stated.values()], unplanned_micro_per_wh)
        if pool is not Pool.RESERVE or max(map(abs, amounts)) > RESERVE_ROUNDING_MICRO:
            transfers |= {(region, subject): amount for region, amount in zip(stated, amounts, strict=True) if amount}
    return transfers


def _evened_out_micro(pool: Pool, parts: Sequence[PoolPart], unplanned_micro_per_wh: int) -> list[int]:
    """Return each region's share of the total by demand, less its own amount."""
    amounts = [max(-AMOUNT_MAX_MICRO, min(part.amount_micro, AMOUNT_MAX_MICRO)) for part in parts]
    demands = [max(0, part.demand) for part in parts]
    if not any(demands):
        demands = [max(0, part.whole_demand) for part in parts]
    total_demand = sum(demands)
    if not total_demand:
        return [0] * len(parts)
    shares = []
    for part, demand, share in zip(parts, demands, signed_shares_micro(sum(amounts), demands), strict=True):
        lowest = -max(0, part.cost_limit_micro)
        if pool is not Pool.LOSSES:
            lowest = lowest * demand // total_demand
        if pool is Pool.UPLIFT:
            lowest -= demand * unplanned_micro_per_wh
        shares.append(max(lowest, min(share, max(0, part.refund_limit_micro))))
    # The rest beyond the limits stays with the regions that have stated it.
    rest = sum(amounts) - sum(shares)
    kept = signed_shares_micro(rest, [abs(amount) * (amount * rest > 0) for amount in amounts])
    return [share + more - amount for share, more, amount in zip(shares, kept, amounts, strict=True)]
