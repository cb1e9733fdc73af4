"""Checks the shared charges between regions: the sums that each has stated, and the hub's transfers."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Container, Iterator, Mapping
from fractions import Fraction

from coordinator.extensions.day_ahead.history import PlannedDay
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import feeder_mail
from coordinator.interval.chain.region.resuming import resumed
from coordinator.interval.chain.region.sheet_books import is_on_sheet
from coordinator.interval.chain.region.sites import region_carriers
from coordinator.interval.statements.pools import (
    AMOUNT_MAX_MICRO,
    RESERVE_ROUNDING_MICRO,
    UNPLANNED_MICRO_PER_WH,
    Contribution,
    Pool,
    PoolPart,
)
from coordinator.interval.statements.sheets import Declaration, SheetResult
from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.pricing.sharing import planned_uplift_micro
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import HubHistory
from gridaccord.results.hub_sheets import SheetRecord
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.sheet_rules import SheetRules
from gridaccord.verification.verdict import Check
from topology.grid import ELECTRICITY, feeder_resource

_Sums = dict[str, tuple[int, int, int]]
"""A region's amount, demand and whole demand, by subject. Only reserve has a whole demand."""
_INCOMPLETE = "shared charges for which not every region has stated its sums once and in time"


def check_pools(check: Check, record: RunRecord) -> list[str]:
    """Check all pools, and return what stays unchecked. `PositionChecks` has the sums for reserve."""
    gaps = Counter[str]()
    for region in record.regions:
        stated = stated_sums(record, region)
        for pool, interval, due in () if stated is None else _due_sums(region):
            given = (stated or {}).get((pool, interval))
            given = given and {subject: sums for subject, sums in given.items() if any(sums)}
            due = {subject: sums for subject, sums in due.items() if any(sums)}
            problem = f"it has stated {given}, but its bills give {due}"
            check.add_condition(given == due, interval, region.name, f"pool of {pool.name.lower()}", problem)
        forwarded = record.hub.hub_of(region.name).shipments.forwarded.get(region.name, ())
        sheets = record.hub.hub_of(region.name).sheets.by_interval
        booked = sum(len(own) for (_, interval), own in region.pooled.items() if interval not in sheets)
        under_way = sum(shipment.result is not None for shipment in forwarded) - booked
        if under_way := under_way + sum(_lacks_shares(region, *pair) for pair in sheets.items()):
            gaps["transfers for shared charges that their region has not booked"] += under_way
        if any(day.planned.sharing and day.planned.sharing.losses for day in region.day_ahead.days.values()):
            gaps["regions that say themselves how much of their positions' surplus comes from losses"] += 1
    for hub in record.hub.hubs.values():
        gaps.update(_check_hub_before_v10(check, hub))
        for interval, sheet in hub.sheets.by_interval.items():
            gaps.update(_check_sheet(check, hub, interval, sheet))
    histories = {region.name: region for region in record.histories}
    for feeder in record.feeders:
        if feeder.parent in histories:  # A feeder's own folder lacks the ledger of its parent.
            _check_stated(check, histories[feeder.parent], feeder.history)
    for region in record.histories:
        _check_refunds(check, region)
    return [f"{gap} ({count:,})" for gap, count in gaps.items()]


def stated_sums(record: RunRecord, region: RegionHistory) -> dict[tuple[Pool, Interval], _Sums] | None:
    """Return all that a region has shipped to pools, or None if its ledger lacks some of its blocks."""
    books = RegionIntervals.of(region.view)
    if region.snapshot_height or resumed(books).time_ms:
        return None
    arrived = [shipment for sender, shipment in record.hub.shipments.sent if sender == region.name]
    return {
        (given.pool, shipment.interval): {
            part.subject: (part.amount_micro, part.demand, part.whole_demand) for part in given.parts
        }
        for shipment in (*arrived, *books.shipments.queued(len(arrived)))
        for given in (shipment.declaration.costs if shipment.declaration else [shipment.contribution])
        if given
    }


def _lacks_shares(region: RegionHistory, interval: Interval, sheet: SheetRecord) -> bool:
    """Return whether a region has booked other transfers than the last result of a sheet has."""
    lacking = Counter(sheet.results.get(region.name, SheetResult()).shared_micro)
    for transfer in (transfer for pool in Pool for transfer in region.pooled.get((pool, interval), ())):
        lacking[transfer.pool, transfer.subject] -= transfer.received_micro
    return any(lacking.values())


def _demand_wh(region: RegionHistory, interval: Interval, carrier: str, *, at_first_bill: bool = False) -> int:
    bills = region.bills_of(interval)[: 1 if at_first_bill else None]
    billed_wh = {row.resource: row.energy_wh for bill in bills for row in bill.rows}
    return sum(region.demand_wh(interval, billed_wh, carrier, at_first_bill=at_first_bill).values())


def _check_stated(check: Check, parent: RegionHistory, feeder: RegionHistory) -> None:
    """Compare a feeder's stated demand and uplift with its bills. It need not correct 1 Wh for each resource."""
    books = RegionIntervals.of(feeder.view)
    received = feeder_mail(RegionIntervals.of(parent.view), feeder.name).channel.counts.received
    if feeder.snapshot_height or feeder.mail.mismatch_micro or received != books.shipments.counts.sent:
        return  # The ledgers are of different times, which the checks of the feeder's account report.
    for interval, stated_wh in parent.mail.demands_wh.items():
        if (demand_wh := stated_wh.get(feeder_resource(feeder.name))) is not None and feeder.bills_of(interval):
            miss_wh = abs(demand_wh - _demand_wh(feeder, interval, ELECTRICITY))
            problem = f"the {demand_wh:,} Wh that it has stated miss its bills by {miss_wh:,} Wh"
            check.add_condition(miss_wh <= len(feeder.resources), interval, feeder.name, "gross demand", problem)
    for span, day in feeder.day_ahead.days.items():
        if day.planned.sharing:
            own_micro = -_uplift_sums(day, _instructed(day)).get(ELECTRICITY, (0,))[0]
            due_micro = own_micro + feeder.mail.uplift_of_feeders_micro(span)
            miss_micro = abs(parent.mail.stated_uplift_micro(feeder.name, span) - due_micro)
            check.add_deviation(miss_micro, span, feeder.name, "stated uplift")


def _check_refunds(check: Check, parent: RegionHistory) -> None:
    """Check that a region has refunded the uplift that its feeders have stated, up to their limits."""
    for span, day in parent.day_ahead.days.items():
        planned_micro = dict(day.planned.sharing.feeders_micro) if day.planned.sharing and day.lines else {}
        electric = (line for line in day.lines or () if line.carrier == ELECTRICITY)
        own_wh = sum(line.withdrawn_wh for line in electric if line.owner not in parent.feeder_gaps.feeders)
        missing_micro = Counter(parent.mail.refunded_uplift_micro.get(span, {}))
        for name, explained_micro in planned_micro.items():
            limit_micro = explained_micro + own_wh * UNPLANNED_MICRO_PER_WH // len(planned_micro)
            missing_micro[feeder_resource(name)] -= min(parent.mail.stated_uplift_micro(name, span), limit_micro)
        for resource, miss_micro in missing_micro.items():
            check.add_deviation(abs(miss_micro), span, parent.name, f"uplift of {resource}")


def _due_sums(region: RegionHistory) -> Iterator[tuple[Pool, Interval, _Sums]]:
    """Yield the sums that a region must have stated. Only those on a sheet follow corrections."""
    books = RegionIntervals.of(region.view)
    for interval in (bill.interval for bill in region.bills if bill.version == 1):
        schedule = region.schedules[interval].schedule
        losses = schedule.losses
        is_connected = (losses and len(losses.shared_among) > 1) or (schedule.borders and schedule.borders.carriers)
        if (losses or schedule.feeder_room) and is_connected:
            demand_wh = _demand_wh(region, interval, ELECTRICITY, at_first_bill=schedule.borders is None)
            yield Pool.LOSSES, interval, {ELECTRICITY: (schedule.surplus_micro, demand_wh, 0)}
    for span, day in region.day_ahead.days.items():
        planned = day.planned
        if day.lines is None or planned.sharing is None:
            continue
        if not is_on_sheet(books, span):
            if planned.sharing.uplift_micro and planned.sharing.regions[1:]:
                yield Pool.UPLIFT, span, _uplift_sums(day, planned.names)
            continue
        intervals = planned.intervals_of(region.parameters.duration_s)
        borders = (region.schedules[one].schedule.borders for one in intervals if one in region.schedules)
        if planned.sharing.regions[1:] or all(one and one.carriers for one in borders):
            sums = _uplift_sums(day, _instructed(day))
            for carrier in region_carriers(books):
                demand_wh = sum(_demand_wh(region, one, carrier) for one in intervals if one in region.schedules)
                of_feeders_micro = region.mail.uplift_of_feeders_micro(span) if carrier == ELECTRICITY else 0
                sums[carrier] = sums.get(carrier, (0,))[0] - of_feeders_micro, demand_wh, 0
            yield Pool.UPLIFT, span, sums


def _instructed(day: PlannedDay) -> set[str]:
    return {one.resource for one in day.instructions if not one.for_market}


def _uplift_sums(day: PlannedDay, instructed: Container[str]) -> _Sums:
    """Return the sums by a day's lines. An `instructed` unit counts only as far as the plan explains its uplift."""
    planned = day.planned
    assert planned.sharing is not None, "the region shares its uplift"
    explained_micro = planned_uplift_micro(planned.assets, planned.plan, planned.priced, planned.sharing.lowest_price)
    most_micro = {name: most for name, most in zip(planned.names, explained_micro, strict=False) if name in instructed}
    sums: _Sums = {}
    for line in day.lines or ():
        shared = line.by_carrier(most_micro.get(line.resource)) if line.resource else {}
        for carrier in {line.carrier, *shared}:
            amount, demand_wh, _ = sums.get(carrier, (0, 0, 0))
            sums[carrier] = amount - shared.get(carrier, 0), demand_wh + line.withdrawn_wh, 0
    return sums


def _check_sheet(check: Check, hub: HubHistory, interval: Interval, sheet: SheetRecord) -> Iterator[str]:
    """Compare the shared costs on a sheet with the rule, and yield a reason for each pool that allows no check."""
    assert hub.view is not None, "a hub with sheets has blocks"
    books = HubIntervals.of(hub.view)
    names = books.parameters.regions[: len(sheet.basis.borders)]
    groups = {name for number, name in enumerate(names) if books.member(number).levels}
    made = {(name, *key): amount for name, own in sheet.results.items() for key, amount in own.shared_micro.items()}
    for pool in Pool:
        stated = {name: one for name, own in sheet.declarations.items() for one in own.costs if one.pool is pool}
        named = {name for given in stated.values() for name in given.regions if name in names}
        if stated and (named | groups) - stated.keys():
            yield _INCOMPLETE
            made = {key: amount for key, amount in made.items() if key[1] is not pool}
            continue
        above = (sheet.sent_above or Declaration()).costs
        sent = {part.subject: part for given in above if given.pool is pool for part in given.parts}
        for subject in sorted({part.subject for given in stated.values() for part in given.parts}):
            for island in SheetRules(hub, interval).islands(pool.carrier(subject)):
                parts = {
                    n: part
                    for n in stated.keys() & island.members
                    for part in stated[n].parts
                    if part.subject == subject
                }
                from_above = 0
                if parts and island.leads_out and sheet.sent_above is not None:
                    from_above = sheet.from_above.shared_micro.get((pool, subject), 0)
                    own = sent.get(subject, PoolPart(subject, 0, 0, 0))
                    sums = sum(part.amount_micro for part in parts.values()), sum(p.demand for p in parts.values())
                    problem = "its group has declared other sums than its members"
                    check.add_condition((own.amount_micro, own.demand) == sums, interval, names[0], "pool", problem)
                rounding_micro = 2 * len(names) + RESERVE_ROUNDING_MICRO * (pool is Pool.RESERVE)
                for name, due in _transfers_micro(pool, parts, UNPLANNED_MICRO_PER_WH, from_above).items():
                    miss = int(abs(made.pop((name, pool, subject), 0) - due))
                    check.add_deviation(max(0, miss - rounding_micro), interval, name, f"share of {pool.name.lower()}")
    for name, *_ in made:
        check.add_condition(False, interval, name, "shared charge", "it has a transfer, but has stated no sums")


def _check_hub_before_v10(check: Check, hub: HubHistory) -> Iterator[str]:
    """Compare the transfers of each pool with the rule, and yield a reason for each pool that allows no check."""
    pools = defaultdict[tuple[Pool, Interval, tuple[str, ...]], list[tuple[str, Contribution]]](list)
    for sender, shipment in hub.shipments.sent:
        if (given := shipment.contribution) and sender in given.regions:
            pools[given.pool, shipment.interval, given.regions].append((sender, given))
    made = defaultdict[tuple[Pool, Interval, str], Counter[str]](Counter)
    for name, shipments in hub.shipments.forwarded.items():
        for shipment in shipments:
            if result := shipment.result:
                made[result.pool, shipment.interval, name][result.subject] += shipment.amount
    for (pool, interval, regions), stated in pools.items():
        received = {name: made.pop((pool, interval, name), Counter()) for name, _ in stated}
        is_late = any((name, interval) in hub.shipments.late for name in received)
        if is_late or sorted(name for name, _ in stated) != sorted(regions):
            yield _INCOMPLETE
            continue
        rounding_micro = 2 * len(regions) + RESERVE_ROUNDING_MICRO * (pool is Pool.RESERVE)
        for subject in sorted({part.subject for _, given in stated for part in given.parts}):
            parts = {name: part for name, given in stated for part in given.parts if part.subject == subject}
            for name, due in _transfers_micro(pool, parts).items():
                miss = int(abs(received[name][subject] - due))
                check.add_deviation(max(0, miss - rounding_micro), interval, name, f"share of {pool.name.lower()}")
    for _, interval, name in made:
        check.add_condition(False, interval, name, "shared charge", "it has a transfer, but has stated no sums")


def _transfers_micro(
    pool: Pool, parts: Mapping[str, PoolPart], unplanned_micro_per_wh: int = 0, from_above: int = 0
) -> dict[str, Fraction]:
    """Return each member's transfer. A group divides the sum that it gets `from_above` with its members' amounts."""
    own = {name: sorted((-AMOUNT_MAX_MICRO, part.amount_micro, AMOUNT_MAX_MICRO))[1] for name, part in parts.items()}
    sizes = {name: abs(amount) if any(own.values()) else 1 for name, amount in own.items()}
    has_demand = any(part.demand > 0 for part in parts.values())
    demands = {name: max(0, part.demand if has_demand else part.whole_demand) for name, part in parts.items()}
    demand = sum(demands.values())
    if not demand:
        return {name: Fraction(from_above * size, sum(sizes.values())) for name, size in sizes.items()}
    total = sum(own.values()) + from_above
    due = {}
    for name, part in parts.items():
        ratio = Fraction(demands[name], demand)
        most_cost = max(0, part.cost_limit_micro) * (Fraction(1) if pool is Pool.LOSSES else ratio)
        most_cost += demands[name] * unplanned_micro_per_wh * (pool is Pool.UPLIFT)
        due[name] = sorted((-most_cost, ratio * total, Fraction(max(0, part.refund_limit_micro))))[1]
    rest = total - sum(due.values())
    causes = sum(amount for amount in (*own.values(), from_above) if amount * rest > 0) or 1
    # The group's own part of the rest goes to its members by the size of their amounts.
    of_group = rest * Fraction(from_above * (from_above * rest > 0), causes)
    for name, amount in own.items():
        due[name] += rest * Fraction(amount * (amount * rest > 0), causes) + of_group * sizes[name] / sum(
            sizes.values()
        )
    return {name: due[name] - own[name] for name in own}
