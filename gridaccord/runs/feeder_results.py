"""Divides the result of a day-ahead market among the chains, if bidding feeders were regions of that market.

A feeder is on no hub. So its parent's result has it as one fixed bid at the head, and counts its sums as the parent's.
The feeder's own result has its positions, and everybody else as one region. No position and no price changes.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from coordinator.scheduling.pricing.feeder_sales import with_parts, with_sale
from coordinator.scheduling.pricing.result import Border, FeederSale, Part, Priced, summed
from topology.bidding_feeders import BiddingFeeder
from topology.grid import feeder_resource
from topology.regions import Interconnection


def results_on_chains(
    results: Mapping[str, Priced], feeders: Sequence[BiddingFeeder], hub: Interconnection
) -> dict[str, Priced]:
    """Return the result for each chain. `feeders` has children first."""
    results = dict(results)
    whole = next(iter(results.values())).terms
    parts = dict(zip(whole.regions, whole.parts, strict=True))
    worths = [dict(border.worth) for border in whole.borders]
    for feeder in feeders:
        own = parts.pop(feeder.name)
        terms = with_parts(whole, {feeder.name: own, feeder.parent: _summed([*parts.values()])})
        results[feeder.name] = replace(results[feeder.name], terms=terms)
        sale = FeederSale(feeder_resource(feeder.name), terms.digest, own)
        results[feeder.parent] = with_sale(results[feeder.parent], sale, feeder.head)
        parts[feeder.parent] = _summed([parts[feeder.parent], own])
        for worth in worths:
            worth[feeder.parent] += worth.pop(feeder.name)
    borders = (_of_hub(border, worth, hub) for border, worth in zip(whole.borders, worths, strict=True))
    of_hub = replace(with_parts(whole, parts), borders=tuple(borders) if len(parts) > 1 else ())
    return results | {region: replace(results[region], terms=of_hub) for region in parts}


def _summed(parts: Sequence[Part]) -> Part:
    return tuple(map(summed, zip(*parts, strict=True)))


def _of_hub(border: Border, worth: Mapping[str, int], hub: Interconnection) -> Border:
    parts = ((tuple(bus for bus in buses if bus in hub.boundary_ids), share) for buses, share in border.shares)
    return replace(
        border,
        shares=tuple((buses, share) for buses, share in parts if buses),
        angles=tuple((bus, angle) for bus, angle in border.angles if bus in hub.boundary_ids),
        tie_flows_w=tuple((tie, flow_w) for tie, flow_w in border.tie_flows_w if tie in hub.tie_ids),
        worth=tuple(sorted(worth.items())),
    )
