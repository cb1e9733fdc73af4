"""Decides how much an excluded region exports or imports, according to the consortium's fallback rule.

`held`, the default: the region keeps its day-ahead schedule. Without one, it keeps importing or exporting as in its
last coupled interval. The other regions rely on this exchange, so the excluded region must include the exchange when
clearing its own market. Meters at its tie-lines show the actual exchange.

`zero_exchange`: the region exchanges nothing and clears its own market. Its lines and tie-lines stay in the network and
carry the loop flows of the other regions.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_fallback import planned_flows
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import ScheduledLosses
from coordinator.interval.statements.suspension import SilentPower
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.sold_flows import fits_grid
from coordinator.ledger.machine.versions import Rule
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.excluded_region import ExcludedRegion
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.wire import from_fine, integers
from coordinator.market.fixed_point import FINE_BITS, exact_sum, row_dots
from coordinator.scheduling.pricing.result import Border
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray, sums_by


@dataclass(frozen=True, slots=True)
class KeptExchange:
    """The sources of an excluded region's exchange and losses. Without any, it exchanges nothing.

    `last` is its INJECT message from its last coupled interval. With `buys_losses`, it also buys its `border_losses`.
    """

    last: bytes | None = None
    planned: Border | None = None
    last_losses: ScheduledLosses | None = None
    buys_losses: bool = False

    @staticmethod
    def of(on_hub: HubIntervals, here: RegionIntervals, number: int, interval: Interval) -> KeptExchange:
        """Return the sources as the region's validator sees them. It may not have seen the hub begin the interval."""
        held = on_hub.held_injections().get(number)
        is_dropped = held is None and interval.start_s < on_hub.first_open_s
        return KeptExchange(
            last=None if on_hub.has_new_terms(interval) else held,
            planned=None if is_dropped else planned_flows(on_hub, interval),
            last_losses=here.last_losses,
            buys_losses=Rule.KEPT_EXCHANGE.applies(here.context.view),
        )


def planned_injection(number: int, whole: PublicNetwork, planned: Border | None) -> bytes | None:
    """Return a region's day-ahead schedule as an INJECT message, or None if it has none for this grid.

    `whole` has all tie-lines. At each boundary bus, injection = reduced Laplacian * angles + export on the tie-lines.
    """
    ties = whole.interconnection
    if planned is None or not fits_grid(planned, ties, ties):
        return None
    block = ties.boundary_of(number)
    angle_at = dict(planned.angles)
    planned_w = dict(planned.tie_flows_w)
    flow_w = integers(planned_w.get(tie, 0) for tie in ties.tie_ids)
    export_w = sums_by(np.append(ties.tie_from, ties.tie_to), np.append(flow_w, -flow_w), len(ties.boundary_ids))
    angle = integers(angle_at.get(bus, 0) for bus in ties.boundary_ids[block])
    injection_fine = row_dots(whole.laplacians_fine[number], angle) + (export_w[block] << FINE_BITS)
    injection = pb.IntervalInjection(injection_fine=injection_fine.tolist())
    return pb.BoundaryInjection(intervals=[injection]).SerializeToString(deterministic=True)


def stand_in(number: int, public: PublicNetwork, asset: str, inject_message: bytes | None) -> ExcludedRegion:
    """Return an object that creates messages on behalf of an excluded region.

    `inject_message` is the region's INJECT message from its last coupled interval, with the injections at its boundary
    buses. None means zero exchange.
    """
    if inject_message is None:
        return ExcludedRegion(number, public, asset)
    injection = pb.BoundaryInjection.FromString(inject_message).intervals[0].injection_fine
    # The grid may have gained or lost islands since then. Their buses come last, and exchange nothing.
    size = int(np.diff(public.interconnection.offsets)[number])
    return ExcludedRegion(number, public, asset, np.array([*injection, *[0] * size][:size], dtype=np.int64))


def fixed_injection_w(number: int, public: PublicNetwork, asset: str, inject_message: bytes) -> IntArray:
    """Return the power in W that an excluded region must deliver at each of its boundary buses."""
    return from_fine(stand_in(number, public, asset, inject_message).fixed_injection_fine).round().astype(np.int64)


def unused_room(public: PublicNetwork, outcome: PublicOutcome, excluded: Sequence[int], component: int) -> SilentPower:
    """Return how much more the excluded regions could deliver to the others in an AC component, and take from them.

    This is the room that the outcome leaves on the tie-lines and links between the two sides.
    """
    ties = public.interconnection
    is_excluded = np.isin(ties.boundary_region, excluded)
    # A line has the direction 1 if its flow goes to the coupled regions, -1 if it leaves them, and else 0.
    of_ties = is_excluded[ties.tie_from].astype(np.int64) - is_excluded[ties.tie_to]
    of_ties *= public.impedance.component[ties.tie_from] == component
    of_links = np.zeros(len(ties.link_ids), dtype=np.int64)
    for end in public.link_ends:
        of_links[end.link] += end.sign * (end.component == component)
    direction = np.append(of_ties, of_links * public.links_into(excluded))
    flow_w = np.append(public.tie_flow_w(outcome.boundary_angle), outcome.link_w)
    forward_w = (np.append(ties.tie_flow_max_w, ties.link_max_w) - flow_w).clip(0)
    backward_w = (flow_w - np.append(ties.tie_flow_min_w, ties.link_min_w)).clip(0)
    supply_w = exact_sum(forward_w[direction > 0]) + exact_sum(backward_w[direction < 0])
    return SilentPower(supply_w, exact_sum(backward_w[direction > 0]) + exact_sum(forward_w[direction < 0]))
