"""Checks what real time pays responders: shadow price * (highest power - position - room that was sold a day ahead)."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import compress
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from coordinator.extensions.day_ahead.books import DayPlan
from coordinator.extensions.day_ahead.shares import awarded_shares
from coordinator.interval.statements.topics import Interval
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.public import TIE
from coordinator.market.coupling.session import outage_limits
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS
from coordinator.market.outages import with_factors_of_shares
from coordinator.scheduling.pricing.result import Call
from coordinator.scheduling.pricing.settlement import feeder_room_costs
from coordinator.scheduling.pricing.sold_power import SoldPower
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.transfer_rules import sold_tie_flows_w
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.grid import TERMINAL, is_stated_loss, terminal_site
from topology.lost_infeed import with_opened
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

if TYPE_CHECKING:
    from gridaccord.results.collect import RunRecord

_ROUNDING_W = 4
_FACTOR_MISS = 2**FACTOR_BITS * 1e-6


class _Limit(NamedTuple):
    """A responder's room after one outage: its price in micro-units per MWh, and the pick-up at the sold flows."""

    terminal: str
    price: float
    pickup_w: float
    is_for_feeders: bool


def wrong_payments(record: RunRecord, ended: EndedInterval) -> Iterator[tuple[str, str]]:
    """Yield the element and the problem of each wrong payment for room, in an interval that has an outcome."""
    interval = ended.interval
    highest_w = {one.terminal: one.highest_w for one in record.outcomes[interval].shares.responders}
    outcome = ended.agreement.outcome if ended.agreement else None
    mwh_per_w = interval.duration_s / SECONDS_PER_HOUR / W_PER_MW
    if outcome is not None and outcome.outages.is_priced_room.any():
        yield from _false_shares(record, ended, outcome)
    for number, region in enumerate(record.regions):
        due_micro: dict[str, float] = {}
        allowed_micro = 4.0
        schedule = region.schedules[interval].schedule
        for_feeders_micro = _sold_feeder_room_micro(region, interval)
        if outcome is not None and outcome.outages.is_priced_room.any():
            sold, flow_w = _as_sold(record, region, ended, outcome)
            limits = [*_priced_room(outcome.at_sold_shares, number, flow_w)]
            due_micro = {terminal: rent * mwh_per_w for terminal, rent in _rents(limits, highest_w, sold).items()}
            if sold is not None:
                allowed_micro += _ROUNDING_W * sum(limit.price for limit in limits) * mwh_per_w
            # The lower price at a terminal collects a part of the rent. Demand pays the rest of that for feeders.
            of_feeders = [limit for limit in limits if limit.is_for_feeders]
            deviation_w = Counter({terminal_site(row.resource): row.power_w for row in schedule.rows if of_feeders})
            deviation_w.subtract(dict(sold.site_w) if sold else {})
            collected = sum(limit.price * deviation_w[limit.terminal] for limit in of_feeders)
            for_feeders_micro += (sum(_rents(of_feeders, highest_w, sold).values()) - collected) * mwh_per_w
            yield from _false_flows(outcome, number, sold) if sold else ()
        stated_micro = schedule.feeder_room.cost_micro if schedule.feeder_room else 0
        if abs(stated_micro - for_feeders_micro) > allowed_micro + abs(for_feeders_micro) * 1e-9:
            problem = f"its demand shares {stated_micro} micro-units for the room for feeders"
            yield region.name, f"{problem}, but that costs {for_feeders_micro:.0f}"
        for row in schedule.rows:
            due = due_micro.get(terminal_site(row.resource), 0.0) if due_micro else 0.0
            if abs(row.room_micro - due) > allowed_micro + abs(due) * 1e-9:
                yield (
                    row.resource,
                    f"the schedule pays {row.room_micro} micro-units for its room, but {due:.0f} are due",
                )


def _rents(limits: Sequence[_Limit], highest_w: Mapping[str, int], sold: SoldPower | None) -> dict[str, float]:
    """Return the real-time rent of these limits by terminal, in W times price."""
    rents = defaultdict[str, float](float)
    price_at = defaultdict[str, float](float)
    for terminal, price, pickup_w, _ in limits:
        sold_w = 0.0
        if sold is not None:
            position_w = dict(sold.site_w).get(terminal, 0)
            sold_w = min(position_w + pickup_w, dict(sold.highest_w).get(terminal, 0))
        rents[terminal] += price * (highest_w.get(terminal, 0) - sold_w)
        price_at[terminal] += price
    for terminal in price_at.keys() & highest_w.keys():
        if sold is not None:
            most_charge = _most_charge(sold, terminal, highest_w[terminal], price_at[terminal])
            rents[terminal] = max(rents[terminal], -most_charge)
    return rents


def _most_charge(sold: SoldPower, terminal: str, highest_w: int, price: float) -> float:
    """Return the most that a derate costs, in W times price. Lost room costs no more than it has earned."""
    position_w = dict(sold.site_w).get(terminal, 0)
    ahead_w = dict(sold.highest_w).get(terminal, 0)
    kept_w = max(highest_w, position_w)
    lost_part = (ahead_w - kept_w) / (ahead_w - position_w) if kept_w < ahead_w else 0.0
    return price * (kept_w - highest_w) + lost_part * max(dict(sold.room_rents).get(terminal, 0), 0)


def _sold_plan(region: RegionHistory, interval: Interval) -> DayPlan | None:
    for span, day in region.day_ahead.days.items():
        if span.start_s <= interval.start_s < span.end_s and day.planned.priced and not day.planned.expects_trade:
            return day.planned
    return None


def _settled_plan(region: RegionHistory, interval: Interval) -> DayPlan | None:
    transferred = region.schedules[interval].schedule.for_positions
    if (planned := _sold_plan(region, interval)) and planned.priced:
        terms = planned.priced.terms
        if len(terms.regions) == 1 or (transferred and transferred.digest == terms.digest):
            return planned
    return None


def _sold_feeder_room_micro(region: RegionHistory, interval: Interval) -> float:
    """Return the day-ahead rent of the room for feeders above the positions, unless the responders forfeit it."""
    cost = 0
    for span, day in region.day_ahead.days.items():
        if (priced := day.planned.priced) and span.start_s <= interval.start_s < span.end_s:
            costs = feeder_room_costs(priced, (interval.start_s - span.start_s) // priced.duration_s)
            if costs and _settled_plan(region, interval) is day.planned:
                offers = region.offers.get(interval, {})
                rows = region.schedules[interval].schedule.rows
                running = (row.resource for row in rows if row.power_w or offers[row.resource].highest_w)
                cost += sum(costs.get(terminal_site(name), 0) for name in running)
    return cost * interval.duration_s / SECONDS_PER_HOUR / W_PER_MW


def _as_sold(
    record: RunRecord, region: RegionHistory, ended: EndedInterval, outcome: PublicOutcome
) -> tuple[SoldPower | None, list[int]]:
    """Return the region's positions unless they have lapsed, and the day-ahead flow on each failing flowgate."""
    interval = ended.interval
    stated_w = dict(outcome.sold_flow_w)
    flow_w = [stated_w.get(gate, real_w) for gate, real_w in enumerate(outcome.gate_flow_w.tolist())]
    if (planned := _settled_plan(region, interval)) is None or (priced := planned.priced) is None:
        return None, flow_w
    number = (interval.start_s - planned.day.start_s) // priced.duration_s
    if borders := priced.terms.borders:
        tie_w = sold_tie_flows_w(ended.public(record.folder.public), outcome, ended.ties_out, borders[number])
        for place, gate in enumerate(outcome.flowgates):
            if gate.owner == TIE:
                flow_w[place] = tie_w[gate.branch]
    return _sold_power(planned, interval), flow_w


def _sold_power(planned: DayPlan, interval: Interval) -> SoldPower:
    assert planned.priced is not None, "the day was sold"
    number = (interval.start_s - planned.day.start_s) // planned.priced.duration_s
    shares = awarded_shares(planned, number)
    return SoldPower.of(planned.assets, planned.plan, planned.priced, planned.sharing, shares, number)


def _false_shares(record: RunRecord, ended: EndedInterval, outcome: PublicOutcome) -> Iterator[tuple[str, str]]:
    """A responder has sold room by the shares of all regions in its sale, and only for the outages of these regions."""
    interval = ended.interval
    grid = record.at(ended, as_coupled=True).study.grid
    opened = grid.branches_of(ended.ties_out)
    network = with_opened(grid.network, opened)
    in_service = np.delete(np.arange(grid.network.branch_count), opened)
    limits = outage_limits(grid.network, outcome.at_sold_shares)
    stated = limits[limits.is_priced_room].on_lines(in_service)
    present = {responder.terminal for responder in record.outcomes[interval].shares.responders}
    present -= {terminal.id for number in ended.excluded for terminal in grid.regions[number].network.terminals}
    for plans in _sales(record, interval):
        shares: dict[str, int] = {}
        sold_in: dict[str, int] = {}
        for number, planned in plans.items():
            sold = _sold_power(planned, interval)
            shares |= sold.shares_at(grid.regions[number].network.terminals)
            sold_in |= {terminal: island for terminal, (island, _) in sold.islands}
        excluded = {grid.regions[number].name for number in ended.excluded}
        calls = [call for call in _calls(next(iter(plans.values())), interval) if call.region in excluded]
        own = {branch for number in plans for branch in grid.regions[number].network.branch_ids}
        others = {branch for region in grid.regions for branch in region.network.branch_ids} - own
        true = with_factors_of_shares(stated, network, shares)
        for row, line in enumerate(stated.line.tolist()):
            if (terminal := network.branch_ids[line]) not in own or terminal not in present:
                continue
            if stated.is_kept[row]:
                per_share_w = (call.lost_w / call.left_shares for call in calls if call.island == sold_in.get(terminal))
                due_w = shares.get(terminal, 0) * max(per_share_w, default=0.0)
                is_right = abs(stated.kept_w.item(row) - due_w) <= _ROUNDING_W + 1e-6 * due_w
            else:
                failing = [network.branch_ids[branch] for branch in stated.failing(row)]
                is_sold = [branch not in others if len(plans) > 1 else branch in own for branch in failing]
                factors = np.array(true.factors_of(row), dtype=np.float64)
                if terminal in sold_in and terminal in shares:
                    factors = _in_sold_island(factors, network, shares, sold_in, terminal)
                    factors *= all(
                        sold_in.get(branch, sold_in[terminal]) == sold_in[terminal]
                        for branch in compress(failing, factors)
                    )
                due = np.multiply(factors, is_sold)
                is_right = bool(np.allclose(stated.factors_of(row), due, rtol=0, atol=_FACTOR_MISS))
            if not is_right:
                yield terminal.removesuffix(TERMINAL), "its sold room does not follow the day-ahead shares"


def _sales(record: RunRecord, interval: Interval) -> Iterator[dict[int, DayPlan]]:
    """Yield the plans of each sale that counts in an interval, by the number of their region."""
    by_result = defaultdict[tuple[str, ...], dict[int, DayPlan]](dict)
    for number, region in enumerate(record.regions):
        if (planned := _sold_plan(region, interval)) and planned.priced:
            by_result[planned.priced.terms.regions][number] = planned
    for names, plans in by_result.items():
        if len(plans) == len(names) and any(_settled_plan(record.regions[number], interval) for number in plans):
            yield plans


def _calls(planned: DayPlan, interval: Interval) -> Sequence[Call]:
    assert planned.priced is not None, "the day was sold"
    borders = planned.priced.terms.borders
    return borders[(interval.start_s - planned.day.start_s) // planned.priced.duration_s].calls if borders else ()


def _in_sold_island(
    factors: FloatArray, network: DcNetwork, shares: Mapping[str, int], sold_in: Mapping[str, int], terminal: str
) -> FloatArray:
    """Return a responder's factors if the shares of its sold island pick up, given those in its present island.

    factor = share / left shares, so 1 / sold factor = 1 / present factor + further shares / share.
    """
    island_of = dict(zip(network.bus_ids, network.components.tolist(), strict=True))
    then = sum(share for bus, share in shares.items() if sold_in.get(bus) == sold_in[terminal])
    now = sum(share for bus, share in shares.items() if island_of[bus] == island_of[terminal])
    scale = 1 + np.abs(factors) / 2**FACTOR_BITS * (then - now) / shares[terminal]
    return np.asarray(np.divide(factors, scale, out=np.zeros_like(factors), where=scale > 1e-6))


def _priced_room(outcome: PublicOutcome, region: int, flow_w: list[int]) -> Iterator[_Limit]:
    """Yield a region's limits that have a price, with the pick-up at these flows."""
    limits = outcome.outages[outcome.outages.is_priced_room]
    for row, line in enumerate(limits.line.tolist()):
        if outcome.flowgates[line].owner == region:
            terms = zip(limits.failing(row), limits.factors_of(row), strict=True)
            pickup_w = sum(factor * flow_w[failing] for failing, factor in terms) / 2**FACTOR_BITS
            price = -limits.shadow_price.item(row) * limits.weight.item(row) / 2 ** (PRICE_BITS + FACTOR_BITS)
            is_for_feeders = is_stated_loss(outcome.flowgates[limits.outage.item(row)].branch)
            yield _Limit(outcome.flowgates[line].branch, price, pickup_w + limits.kept_w.item(row), is_for_feeders)


def _false_flows(outcome: PublicOutcome, region: int, sold: SoldPower) -> Iterator[tuple[str, str]]:
    """The day-ahead flow on the terminal of a unit is its position. That of a stated loss is in the plan."""
    stated_w = dict(outcome.sold_flow_w)
    position_w = dict(sold.site_w)
    for place in outcome.outages.failing_for_room:
        gate = outcome.flowgates[place]
        planned_w = dict(sold.stated_w).get(gate.branch, 0)
        if gate.owner == region and is_stated_loss(gate.branch) and stated_w.get(place) != planned_w:
            yield gate.branch.removesuffix(TERMINAL), "its region has not stated the loss of its plan to the responders"
        is_own_unit = gate.owner == region and gate.branch.endswith(TERMINAL) and gate.branch in position_w
        if is_own_unit and (place not in stated_w or abs(stated_w[place] - position_w[gate.branch]) > _ROUNDING_W):
            yield gate.branch.removesuffix(TERMINAL), "its region has not stated its position to the responders"
