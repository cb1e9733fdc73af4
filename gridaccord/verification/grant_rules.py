"""Divides the energy of a bill among the stored claims again, without the validators' arithmetic."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from fractions import Fraction
from math import prod

from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.extensions.contracts.chain.grants import grants_of
from coordinator.extensions.contracts.granting import Claim, Flow
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.contract_rules import Settled
from gridaccord_base.grouping import grouped

_ROUNDING_WH = 1.01


def wrongly_granted(region: RegionHistory, settled: Settled, numbers: Collection[bytes]) -> Iterator[bytes]:
    """Yield the contracts that have got energy beyond their meters, out of their rank, or out of proportion."""
    contracts = RegionContracts.of(region.view)
    for at, is_ahead, gross_wh in _energies(region, settled):
        left_wh = defaultdict(int, {(name, way): gross_wh[name][way] for name in gross_wh for way in (0, 1)})
        grants = [
            (number, grant) for number in numbers for grant in grants_of(contracts, number, at, is_ahead=is_ahead)
        ]
        for _, of_rank in sorted(grouped((grant.claim.rank, (number, grant)) for number, grant in grants).items()):
            shares_wh = _shares_wh([grant.claim for _, grant in of_rank], left_wh)
            for (number, grant), share_wh in zip(of_rank, shares_wh, strict=True):
                for flow in grant.claim.flows:
                    left_wh[flow] -= grant.energy_wh
                if abs(grant.energy_wh - share_wh) > _ROUNDING_WH or any(
                    left_wh[flow] < 0 for flow in grant.claim.flows
                ):
                    yield number


def _energies(region: RegionHistory, settled: Settled) -> Iterator[tuple[Interval, bool, dict[str, tuple[int, int]]]]:
    """Yield each time of a bill with the export and import of its meters, and then the day-ahead positions."""
    books = RegionIntervals.of(region.view)
    interval = settled.interval
    gaps = books.gaps(interval)

    def apart(net_wh: int) -> tuple[int, int]:
        return max(net_wh, 0), max(-net_wh, 0)

    flows = {
        name: books.flows(interval, name) or (*[(0, 0)] * len(gaps), apart(row.energy_wh))
        for name, row in settled.billed.items()
    }
    for place, at in enumerate((*gaps, interval)):
        yield at, False, {name: parts[place] for name, parts in flows.items()}
    if settled.sold:
        hours = Fraction(interval.duration_s, 3600)
        yield interval, True, {name: apart(round(row.power_w * hours)) for name, row in settled.sold.rows.items()}


def _shares_wh(claims: Sequence[Claim], left_wh: Mapping[Flow, int]) -> list[float]:
    """Let all claims grow until the next one is met or its meter is used up, and repeat this with the others."""
    shares_wh = [0.0] * len(claims)
    room_wh: dict[Flow | int, float] = {flow: left_wh[flow] for claim in claims for flow in claim.flows}
    room_wh.update(enumerate(claim.energy_wh for claim in claims))
    limits: list[list[Flow | int]] = [[place, *claim.flows] for place, claim in enumerate(claims)]
    # The claim itself stands in for a side without a meter.
    rates = [prod(room_wh[limit] for limit in of_claim[-2:]) for of_claim in limits]
    growing = [place for place, claim in enumerate(claims) if claim.flows]
    while growing := [place for place in growing if all(room_wh[limit] > 0 for limit in limits[place])]:
        draws = grouped((limit, rates[place]) for place in growing for limit in limits[place])
        lasts = {limit: room_wh[limit] / sum(of_limit) for limit, of_limit in draws.items()}
        step = min(lasts.values())
        for place in growing:
            shares_wh[place] += step * rates[place]
        for limit, of_limit in draws.items():
            room_wh[limit] = (lasts[limit] - step) * sum(of_limit)
    return shares_wh
