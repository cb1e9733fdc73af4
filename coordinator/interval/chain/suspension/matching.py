"""Matches the regions that have paid for exports in an interval with those that have billed imports.

Nobody else can check a region's sum at once. So no region gets more than it claims, and none pays more than twice what
it admits. All amounts are in micro-units.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from coordinator.commitment.costs import shares_micro
from coordinator.ledger.formats.codec import Int128, Record


@dataclass(frozen=True, slots=True)
class Stake(Record):
    """A region in one interval. By its bills, it should receive `stated`, which is None before the first bill.

    It has received `prepaid` from the coupling and for metered exchange, and `carried` from other intervals.
    """

    was_coupled: bool = False
    prepaid: Int128 = 0
    stated: Int128 | None = None
    carried: Int128 = 0

    @property
    def claim(self) -> int:
        """The sum that the region still lacks. It is negative if the region has too much."""
        return 0 if self.stated is None else self.stated - self.prepaid - self.carried


@dataclass(frozen=True, slots=True)
class Match:
    """A region receives `share` of its claim, and pays `surcharge` beyond the debt that it admits."""

    share: int
    surcharge: int

    @property
    def received(self) -> int:
        return self.share - self.surcharge


def matched(stakes: tuple[Stake, ...]) -> list[Match]:
    """Return the result of each region. The sums that they receive add up to zero.

    If the energy cost its exporters more than its importers have billed, the uncoupled importers pay the difference.
    This waits until all uncoupled regions have stated their sums, so that none pays for another's imports.
    """
    claims = [max(0, stake.claim) for stake in stakes]
    debts = [max(0, -stake.claim) for stake in stakes]
    uncoupled_debts = [0 if stake.was_coupled else debt for stake, debt in zip(stakes, debts, strict=True)]
    undisputed = min(sum(claims), sum(debts))
    surcharges = min(sum(claims) - undisputed, sum(uncoupled_debts)) if _is_complete(stakes) else 0
    shares = zip(
        shares_micro(undisputed + surcharges, claims),
        shares_micro(undisputed, debts),
        shares_micro(surcharges, uncoupled_debts),
        strict=True,
    )
    return [Match(credit - debit, surcharge) for credit, debit, surcharge in shares]


def carried_over(spell: Sequence[tuple[Stake, ...]]) -> list[tuple[Stake, ...]]:
    """Return the stakes of consecutive intervals, after the spare debts of some have paid the spare claims of others.

    A gap in a meter's readings is spread evenly, so exporter and importer may bill the same energy at different times.
    """
    plain = [tuple(replace(stake, carried=0) for stake in stakes) for stakes in spell]
    excesses = [sum(stake.claim for stake in stakes) if _is_complete(stakes) else 0 for stakes in plain]
    total = min(sum(max(0, excess) for excess in excesses), sum(max(0, -excess) for excess in excesses))
    left = {1: total, -1: total}
    carried = []
    for stakes, excess in zip(plain, excesses, strict=True):
        sign = 1 if excess > 0 else -1
        amount = min(abs(excess), left[sign])
        left[sign] -= amount
        shares = shares_micro(amount, [max(0, sign * stake.claim) for stake in stakes])
        carried.append(tuple(replace(stake, carried=sign * share) for stake, share in zip(stakes, shares, strict=True)))
    return carried


def _is_complete(stakes: tuple[Stake, ...]) -> bool:
    return all(stake.was_coupled or stake.stated is not None for stake in stakes)
