"""Computes the payments for metered exchange in intervals without a sheet, by the rules of protocol version 9."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from fractions import Fraction

from coordinator.escrow.protocol.netting import MeterRules
from coordinator.interval.chain.exchange_before_v10 import AmountsDue
from coordinator.interval.chain.hub_ties import TieRules
from coordinator.interval.statements.schedules import Metered
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.public import PublicNetwork
from gridaccord.results.collect import RunRecord
from gridaccord.verification.bill_rules import PRICES_PER_MICRO
from gridaccord.verification.sheet_rules import flow_by_meters_wh
from gridaccord.verification.transfer_rules import ties_in_service
from gridaccord.verification.verdict import Check


def check_exchange(check: Check, zero_sum: Check, record: RunRecord, found: AmountsDue) -> None:
    """Check the amounts for metered exchange against the readings, the agreed flows and prices, and the rules."""
    hub, interval = record.hub, found.interval
    ended = next(ended for ended in hub.ended if ended.interval == interval)
    rules = hub.tie_rules_in(interval)
    assert rules is not None, "metered exchange needs rules"
    assert ended.agreement is not None, "metered exchange needs an agreement"
    schedules = tie_schedules(ended.public(record.folder.public), ended.agreement.outcome, ended.ties_out)
    uncovered = [hub.parameters.regions[number] for number in found.uncovered]
    stated = hub.tie_meters.get(interval, {})
    due = exchange_micro(rules, schedules, stated, uncovered, interval.duration_s)
    for name, amount in hub.by_region(found.amounts).items():
        check.add_deviation(abs(due[name] - amount), interval, name, "metered exchange")
    zero_sum.add_deviation(abs(sum(found.amounts)), interval, "", "metered exchange")


def tie_schedules(
    public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str]
) -> dict[str, tuple[int, int]]:
    """Return each tie-line's scheduled power in W, and the price at which deviations from the schedule are settled.

    The power of a tie-line out of service is 0.
    """
    grid, lmp = public.interconnection, outcome.boundary_price.tolist()
    flow_w = {tie.name: tie.flow_w for tie in ties_in_service(public, outcome, ties_out)}
    ends = zip(grid.tie_names, grid.tie_from.tolist(), grid.tie_to.tolist(), strict=True)
    return {name: (flow_w.get(name, 0), round(Fraction(lmp[near] + lmp[far], 2))) for name, near, far in ends}


def exchange_micro(
    rules: TieRules,
    schedules: Mapping[str, tuple[int, int]],
    stated: Mapping[str, Sequence[Metered]],
    uncovered: Collection[str],
    duration_s: int,
) -> Counter[str]:
    """Return the amount that each region receives for the difference between metered and scheduled exchange.

    The regions in `uncovered` had too little collateral, so nothing is paid for their tie-lines.
    """
    shown_wh = {(region, row.resource): row.energy_wh for region, rows in stated.items() for row in rows}
    received: Counter[str] = Counter()
    for line in rules.lines:
        if {line.from_region, line.to_region} & set(uncovered):
            continue
        scheduled_w, price = schedules[line.name]
        scheduled_wh = Fraction(scheduled_w * duration_s, 3600)
        into_near, into_far = (shown_wh.get((region, line.name)) for region in (line.from_region, line.to_region))
        ends_wh = (None if into_near is None else -into_near, into_far)
        most_wh = Fraction(line.limit_w * duration_s, 3600)
        deviation_wh = _exchanged_wh(rules.meters, ends_wh, most_wh, scheduled_wh) - scheduled_wh
        amount = round(deviation_wh * price / (10**6 * PRICES_PER_MICRO))
        received[line.from_region] += amount
        received[line.to_region] -= amount
    return received


def _exchanged_wh(
    rules: MeterRules, ends_wh: tuple[int | None, int | None], most_wh: Fraction, scheduled_wh: Fraction
) -> Fraction:
    """Return the energy to pay for, given the readings at both ends of a tie-line.

    The energy is positive if it flows from the first end to the second.
    """
    shown = [Fraction(end_wh) for end_wh in ends_wh if end_wh is not None and abs(end_wh) <= most_wh]
    if len(shown) < 2:
        return shown[0] if shown else scheduled_wh
    near, far = shown
    flow_wh = flow_by_meters_wh(rules, near, far, agree=abs(near - far) <= rules.tolerance_wh)
    return scheduled_wh if flow_wh is None else Fraction(flow_wh)
