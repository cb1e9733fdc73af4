"""Grants each metered Wh to at most one contract. Markets and invoice folders both use this rule.

Claims of a lower rank are served first. Those of one rank grow together, each in proportion to

    export that its seller has left * import that its buyer has left

A claim stops growing when it is met, or when one of its two meters is used up. So a scarce roof is divided by its
buyers' use, and a small use by its sellers' export. If all sell to all, this is the dynamic key of energy communities.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from heapq import heapify, heappop, heappush

from coordinator.ledger.formats.codec import Height, Int128, Record
from gridaccord_base.grouping import grouped

EXPORT = 0
IMPORT = 1
Flow = tuple[str, int]
"""The name of a meter, with `EXPORT` or `IMPORT`."""
_WH = 2**192
"""The number of parts into which a Wh is divided. It is far above the product of two energies of 64 bits."""
_NOISE = _WH >> 32
"""Fractions of a Wh that differ by less than this count as equal."""


@dataclass(frozen=True, slots=True)
class Claim(Record):
    """The energy that a contract would take if it were alone. A side without a meter has an empty name."""

    rank: Height
    seller: str
    buyer: str
    energy_wh: Int128

    @property
    def flows(self) -> list[Flow]:
        return [(name, direction) for direction, name in enumerate((self.seller, self.buyer)) if name]


def grant(claims: Sequence[Claim], metered_wh: Mapping[Flow, int], carried: list[int] | None = None) -> list[int]:
    """Return the whole Wh of each claim. The largest fractions are rounded up, and equal ones in the claims' order.

    `carried` is what each claim has lost by rounding in earlier calls, and starts as zeros. This function updates it.
    """
    left_wh = dict(metered_wh)
    granted_wh = [0] * len(claims)
    lost = carried or [0] * len(claims)
    flows = [claim.flows for claim in claims]

    def is_open(place: int) -> bool:
        return granted_wh[place] < claims[place].energy_wh and all(left_wh[flow] > 0 for flow in flows[place])

    def give(place: int, energy_wh: int) -> None:
        granted_wh[place] += energy_wh
        for flow in flows[place]:
            left_wh[flow] -= energy_wh

    for _, of_rank in sorted(grouped((claim.rank, place) for place, claim in enumerate(claims)).items()):
        places = list(filter(is_open, of_rank))
        inexact = []
        for place, parts in zip(places, _pro_rata([claims[place] for place in places], left_wh), strict=True):
            whole_wh, fraction = divmod(parts + _NOISE // 2, _WH)
            give(place, whole_wh)
            if fraction >= _NOISE:
                lost[place] += fraction // _NOISE
                inexact.append(place)
        for place in sorted(inexact, key=lambda place: -lost[place]):
            if is_open(place):
                give(place, 1)
                lost[place] -= _WH // _NOISE
    return granted_wh


@dataclass(slots=True)
class _Limit:
    """The parts of a Wh that a meter or claim has left, the claims that it limits, and their joint rate of growth."""

    left: int
    places: list[int]
    rate: int = 0


def _pro_rata(claims: Sequence[Claim], left_wh: Mapping[Flow, int]) -> list[int]:
    """Return the energy of equal claims in parts of a Wh, by progressive filling."""
    limits: dict[Flow | int, _Limit] = {}
    rates = []
    for place, claim in enumerate(claims):
        # A side without a meter offers or needs exactly the claim.
        export_wh = left_wh[claim.seller, EXPORT] if claim.seller else claim.energy_wh
        import_wh = left_wh[claim.buyer, IMPORT] if claim.buyer else claim.energy_wh
        rates.append(export_wh * import_wh)
        limits[place] = _Limit(claim.energy_wh * _WH, [place], rates[place])
        for flow in claim.flows:
            limit = limits.setdefault(flow, _Limit(left_wh[flow] * _WH, []))
            limit.places.append(place)
            limit.rate += rates[place]
    queue = [(limit.left // limit.rate, order, limit) for order, limit in enumerate(limits.values())]
    heapify(queue)
    parts: dict[int, int] = {}
    while len(parts) < len(claims):
        level, order, limit = heappop(queue)
        if limit.rate and limit.left // limit.rate > level:
            # Some of its claims have stopped, so it lasts longer.
            heappush(queue, (limit.left // limit.rate, order, limit))
            continue
        for place in (place for place in limit.places if place not in parts):
            parts[place] = rates[place] * level
            for flow in claims[place].flows:
                limits[flow].left -= parts[place]
                limits[flow].rate -= rates[place]
    return [parts[place] for place in range(len(claims))]
