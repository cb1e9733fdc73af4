"""Checks what real time pays responders: shadow price * (highest power - position - room that was sold a day ahead)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from coordinator.commitment.pricing.sold_power import SoldPower
from coordinator.day_ahead.books import DayPlan
from coordinator.interval.statements.topics import Interval
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.public import TIE
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS
from gridaccord.runs.results.collect import RunRecord
from gridaccord.runs.results.hub_history import EndedInterval
from gridaccord.runs.results.region_history import RegionHistory
from topology.grid import TERMINAL, terminal_site
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

_ROUNDING_W = 4


def wrong_payments(record: RunRecord, ended: EndedInterval) -> Iterator[tuple[str, str]]:
    """Yield the element and the problem of each wrong payment for room, in an interval that has an outcome."""
    interval = ended.interval
    highest_w = {one.terminal: one.highest_w for one in record.outcomes[interval].shares.responders}
    outcome = ended.agreement.outcome if ended.agreement else None
    mwh_per_w = interval.duration_s / SECONDS_PER_HOUR / W_PER_MW
    for number, region in enumerate(record.regions):
        due_micro = defaultdict[str, float](float)
        price_at = defaultdict[str, float](float)
        allowed_micro = 4.0
        if outcome is not None and outcome.outages.is_priced_room.any():
            sold, flow_w = _as_sold(region, interval, outcome)
            for terminal, price, pickup_w in _priced_room(outcome, number, flow_w):
                sold_w = 0.0
                if sold is not None:
                    position_w = dict(sold.site_w).get(terminal, 0)
                    sold_w = min(position_w + pickup_w, dict(sold.highest_w).get(terminal, 0))
                    allowed_micro += _ROUNDING_W * price * mwh_per_w
                due_micro[terminal] += price * (highest_w.get(terminal, 0) - sold_w) * mwh_per_w
                price_at[terminal] += price
            for terminal in price_at.keys() & highest_w.keys():
                if sold is not None:
                    most_micro = _most_charge(sold, terminal, highest_w[terminal], price_at[terminal]) * mwh_per_w
                    due_micro[terminal] = max(due_micro[terminal], -most_micro)
            yield from _false_flows(outcome, number, sold) if sold else ()
        for row in region.schedules[interval].schedule.rows:
            due = due_micro.get(terminal_site(row.resource), 0.0) if due_micro else 0.0
            if abs(row.room_micro - due) > allowed_micro + abs(due) * 1e-9:
                yield (
                    row.resource,
                    f"the schedule pays {row.room_micro} micro-units for its room, but {due:.0f} are due",
                )


def _most_charge(sold: SoldPower, terminal: str, highest_w: int, price: float) -> float:
    """Return the most that a derate costs, in W times price. Lost room costs no more than it has earned."""
    position_w = dict(sold.site_w).get(terminal, 0)
    ahead_w = dict(sold.highest_w).get(terminal, 0)
    kept_w = max(highest_w, position_w)
    lost_part = (ahead_w - kept_w) / (ahead_w - position_w) if kept_w < ahead_w else 0.0
    return price * (kept_w - highest_w) + lost_part * max(dict(sold.room_rents).get(terminal, 0), 0)


def _settled_plan(region: RegionHistory, interval: Interval) -> DayPlan | None:
    transferred = region.schedules[interval].schedule.for_positions
    for span, day in region.day_ahead.days.items():
        planned = day.planned
        if span.start_s <= interval.start_s < span.end_s and planned.priced and not planned.expects_trade:
            terms = planned.priced.terms
            if len(terms.regions) == 1 or (transferred and transferred.digest == terms.digest):
                return planned
    return None


def _as_sold(region: RegionHistory, interval: Interval, outcome: PublicOutcome) -> tuple[SoldPower | None, list[int]]:
    """Return the region's positions unless they have lapsed, and the day-ahead flow on each failing flowgate."""
    stated_w = dict(outcome.sold_flow_w)
    flow_w = [stated_w.get(gate, real_w) for gate, real_w in enumerate(outcome.gate_flow_w.tolist())]
    if (planned := _settled_plan(region, interval)) is None or (priced := planned.priced) is None:
        return None, flow_w
    number = (interval.start_s - planned.day.start_s) // priced.duration_s
    for place, gate in enumerate(outcome.flowgates if priced.terms.borders else ()):
        if gate.owner == TIE:
            flow_w[place] = dict(priced.terms.borders[number].tie_flows_w).get(gate.branch, 0)
    return SoldPower.of(planned.assets, planned.plan, priced, planned.sharing, number), flow_w


def _priced_room(outcome: PublicOutcome, region: int, flow_w: list[int]) -> Iterator[tuple[str, float, float]]:
    """Yield the terminal, the price in micro-units per MWh, and the pick-up at these flows, of a region's limits."""
    limits = outcome.outages[outcome.outages.is_priced_room]
    for row, line in enumerate(limits.line.tolist()):
        if outcome.flowgates[line].owner == region:
            terms = zip(limits.failing(row), limits.factors_of(row), strict=True)
            pickup_w = sum(factor * flow_w[failing] for failing, factor in terms) / 2**FACTOR_BITS
            price = -limits.shadow_price.item(row) * limits.weight.item(row) / 2 ** (PRICE_BITS + FACTOR_BITS)
            yield outcome.flowgates[line].branch, price, pickup_w + limits.kept_w.item(row)


def _false_flows(outcome: PublicOutcome, region: int, sold: SoldPower) -> Iterator[tuple[str, str]]:
    """The day-ahead flow on the terminal of a unit is its position."""
    stated_w = dict(outcome.sold_flow_w)
    position_w = dict(sold.site_w)
    for place in outcome.outages.failing_for_room:
        gate = outcome.flowgates[place]
        is_own_unit = gate.owner == region and gate.branch.endswith(TERMINAL) and gate.branch in position_w
        if is_own_unit and (place not in stated_w or abs(stated_w[place] - position_w[gate.branch]) > _ROUNDING_W):
            yield gate.branch.removesuffix(TERMINAL), "its region has not stated its position to the responders"
