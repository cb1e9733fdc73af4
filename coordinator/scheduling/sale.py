"""The last step of a day with `day_ahead`: regions sell their plans at prices that each of them can prove."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import RegionDay, disclose
from coordinator.scheduling.model import Plan, Powers
from coordinator.scheduling.outcome import Planned
from coordinator.scheduling.pricing.borders import sold_islands, with_borders
from coordinator.scheduling.pricing.last_resort import missed_intervals, with_last_resort
from coordinator.scheduling.pricing.result import LossFlow, Priced, with_positions
from coordinator.scheduling.pricing.sharing import Sharing
from coordinator.scheduling.pricing.sold_losses import loss_price_error_per_mwh, sold_losses
from coordinator.scheduling.pricing.sold_power import SoldPower
from coordinator.scheduling.pricing.step import price_day
from coordinator.scheduling.rehearsal import KnownGrid, Rehearsed
from coordinator.scheduling.turn import Checks, read_disclosures


class Sale(NamedTuple):
    """The rounds of the regions in `order`."""

    order: Sequence[str]
    rules: MarketRules
    checks: Checks

    def sell(
        self, day: RegionDay, planned: Planned, known: KnownGrid
    ) -> Generator[bytes, Mapping[str, bytes], Planned]:
        """Take a region through the rounds, and return its plan with prices and positions.

        Raises MessageError, SolverError.
        """
        order, rules, checks = self
        leader = order[0]
        plans = planned.turn.plans
        day = replace(day, has_rehearsed_losses=known.has_losses and not known.is_exact)
        grid = known.with_marginal_losses(order) if known.has_losses else (known.networks, known.states)
        disclosures = checks.run(read_disclosures, (yield disclose(day, *grid)), day.region, rules)
        priced, uplift_micro = yield from price_day(day, leader, disclosures, plans, grid, rules, checks)
        if missed := tuple(missed_intervals(priced.terms)):
            registered = priced.book.bids
            day = with_last_resort(day, missed, rules)
            disclosures = checks.run(read_disclosures, (yield disclose(day, *grid)), day.region, rules)
            priced, uplift_micro = yield from price_day(day, leader, disclosures, plans, grid, rules, checks)
            priced = replace(priced, book=replace(priced.book, bids=registered, last_resort_in=missed))
        if known.has_losses:
            flows = (LossFlow(*key, tuple(flow_w)) for key, flow_w in known.loss_flows_w().items())
            priced = replace(priced, loss_flows=tuple(flows))
        is_before_v10 = any(disclosure.is_before_v10 for disclosure in disclosures)
        shares = [] if is_before_v10 else [*_sold_shares(day, planned.plan, priced, known.latest)]
        if len(order) > 1:
            priced = yield from with_borders(priced, shares, known, leader, checks)
        turn = replace(planned.turn, missing_w=max(planned.turn.missing_w, priced.terms.missing_reserve_w))
        losses = sold_losses(priced, known.latest) if known.has_losses else None
        if losses:
            planned = planned._replace(loss_price_error_per_mwh=loss_price_error_per_mwh(priced, losses, known.latest))
        stated_w = _stated_losses_w(day.region, known.latest[: len(priced.terms.intervals)])
        sharing = Sharing(priced.terms.regions, uplift_micro, day.reserve_sites, losses, stated_losses_w=stated_w)
        sharing = replace(sharing, islands=sold_islands(priced, shares, known.latest))
        plan = with_positions(planned.plan, priced.positions)
        return planned._replace(plan=plan, turn=turn, priced=priced, sharing=sharing)


def _sold_shares(
    day: RegionDay, plan: Plan, priced: Priced, intervals: Sequence[Rehearsed]
) -> Iterator[dict[str, int]]:
    """Yield the shares of the region's responders in each interval, by their terminal."""
    for number, rehearsed in enumerate(intervals[: len(priced.terms.intervals)]):
        if terminals := rehearsed.grid.network.terminals:
            yield SoldPower.of(day.assets, plan, priced, None, rehearsed.shares, number).shares_at(terminals)
        else:
            yield {}


def _stated_losses_w(region: str, intervals: Sequence[Rehearsed]) -> tuple[tuple[str, Powers], ...]:
    """Return the losses that a plan has secured at the heads of a region's bidding feeders, by their terminal."""
    lost_w: dict[str, list[int]] = {}
    for number, rehearsed in enumerate(intervals):
        network = rehearsed.grid.network
        joined = rehearsed.grid.joined
        for terminal, line in network.stated_lines.items():
            if joined is None or joined.names[joined.of_bus.item(network.from_bus.item(line))] == region:
                lost_w.setdefault(terminal, [0] * len(intervals))[number] = int(network.shift_flow_w.item(line))
    return tuple((terminal, tuple(powers_w)) for terminal, powers_w in lost_w.items() if any(powers_w))
