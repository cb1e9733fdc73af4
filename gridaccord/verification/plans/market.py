"""Checks of the day-ahead market: are positions, awards and prices its optimum, and were they paid?"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import astuple, replace
from functools import cached_property

from coordinator.extensions.day_ahead.history import PlannedDay
from coordinator.interval.statements.pools import Pool
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.scheduling.model import SECONDS_PER_HOUR, CommitmentError
from coordinator.scheduling.pricing.certificate import check_region, check_terms
from coordinator.scheduling.pricing.result import Priced
from gridaccord.results.collect import RunRecord
from gridaccord.results.collect.with_feeders import with_feeders
from gridaccord.results.interval_outcome import RULES
from gridaccord.results.production import RunCase
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.plans.grid import GridChecks
from gridaccord.verification.plans.market_rules import (
    awards_of_feeder_micro,
    electric_demands_w,
    given_refunds_micro,
    is_room_transfer_due,
    lines_micro,
    reserve_before_v6,
    reserve_bills_before_v10_micro,
    reserve_bills_micro,
    reserve_charges_micro,
    withheld_micro,
)
from gridaccord.verification.plans.reserve_rules import sold_twice, uncovered_w
from gridaccord.verification.pools import stated_sums
from gridaccord.verification.verdict import Check
from topology.grid import feeder_resource, offering_site

_NOTHING = (0,) * 8


class PositionChecks:
    """The checks of one run. The transfers between regions are among the checks of the money."""

    def __init__(self, record: RunRecord) -> None:
        self._record, self._lapsed, self._gaps = record, set[Interval](), Counter[str]()
        days = ((region, day) for region in record.histories for day in region.day_ahead.days.values())
        self._days = [(region, day, day.planned.priced) for region, day in days if day.planned.priced]
        self.positions = Check("positions", 0.0, "")
        self.payments = Check("position_payments", 0.0, "micro-units")
        self._refunds: dict[tuple[Interval, bytes], dict[str, tuple[int, dict[str, int]]]] = {}
        """Each region's net refund for reserve and the sums that it must give, by interval and result."""
        self._proven: dict[tuple[str, int], Priced] = {}
        """The results whose certificates hold, by the name under which the region would bid, and by the day."""
        self._histories = {region.name: region for region in record.histories}

    @cached_property
    def _stated(self) -> Mapping[str, Mapping[tuple[Pool, Interval], object] | None]:
        return {region.name: stated_sums(self._record, region) for region in self._record.regions}

    @property
    def checks(self) -> tuple[Check, ...]:
        """The checks, or none if the run has no day-ahead prices."""
        return (self.positions, self.payments) if self._days else ()

    @property
    def unchecked(self) -> list[str]:
        """What these checks leave open, one line for each kind."""
        always = "whether units keep their ramps and minimum times in real time; their owners decide what they offer"
        lapsed = [f"intervals whose positions lapsed, so that only real time was paid ({len(self._lapsed):,})"]
        gaps = (f"{gap} ({count:,})" for gap, count in self._gaps.items())
        return [always, *gaps, *lapsed[: len(self._lapsed)]] if self._days else []

    def run(self) -> None:
        """Check all priced plans in the ledgers."""
        if not self._days:
            return
        case = RunCase(self._record.folder.path)
        together: dict[tuple[int, bytes], list[Priced]] = {}
        for region, day, priced in self._days:
            if self._optimum(region, day, priced):
                self._proven[feeder_resource(region.name), day.planned.day.start_s] = priced
                if not region.feeder_gaps.parent:
                    together.setdefault((day.planned.day.start_s, priced.terms.digest), []).append(priced)
            for interval in day.planned.intervals_of(region.parameters.duration_s):
                if region.bills_of(interval):
                    self._payments(region, interval, day, priced)
        self._check_refunds()
        if self._record.folder.is_apart:
            self._gaps["day-ahead prices against the grid, which needs all regions"] += len(together)
            return
        has_feeders = any(priced.book.feeders for *_, priced in self._days)
        network = with_feeders(self._record).study.grid.network if has_feeders else None
        grid = GridChecks(self._record, case, self.positions, self._gaps, network)
        for (start_s, _), results in together.items():
            whole = [*filter(None, (self._with_feeders(start_s, priced) for priced in results))]
            if len(whole) == len(results):
                grid.run(start_s, whole)
            else:
                self._gaps["day-ahead prices against the grid, which needs the results of all feeders"] += 1

    def _with_feeders(self, start_s: int, priced: Priced) -> Priced | None:
        """Return a result with the positions and prices of its feeders in place of their bids, if all are known."""
        positions = tuple(sold for sold in priced.positions if not priced.book.is_sale_of_feeder(sold.name))
        whole = replace(priced, positions=positions)
        for sale in priced.book.feeders:
            own = self._proven.get((sale.name, start_s))
            if own is None or (own := self._with_feeders(start_s, own)) is None:
                return None
            terms = own.terms
            is_same = replace(terms, regions=(), parts=()) == replace(priced.terms, regions=(), parts=(), borders=())
            is_same &= (terms.digest, terms.parts[terms.regions.index(own.book.region)]) == (sale.digest, sale.part)
            first = Interval(start_s, terms.duration_s)
            self.positions.add_condition(is_same, first, own.book.region, "result", "its parent has another one")
            whole = replace(
                whole,
                positions=(*whole.positions, *own.positions),
                prices=(*whole.prices, *own.prices),
                loss_flows=(*whole.loss_flows, *own.loss_flows),
            )
        return whole

    def _check_refunds(self) -> None:
        """Check each region's net refund for reserve. Without the bills of all regions, only its least is known."""
        for (interval, _), refunds in self._refunds.items():
            for name, (net_micro, given_micro) in refunds.items():
                received_micro = sum(given.get(name, 0) for _, given in refunds.values())
                excess = net_micro - received_micro + sum(given_micro.values())
                miss = abs(excess) if given_micro.keys() <= refunds.keys() else max(0, -excess)
                self.payments.add_deviation(miss, interval, name, "refund for reserve")

    def _optimum(self, region: RegionHistory, day: PlannedDay, priced: Priced) -> bool:
        """Check a region's result, and return whether its certificate holds."""
        planned, problem = day.planned, ""

        def expect(holds: bool, element: str, problem: str) -> None:
            self.positions.add_condition(holds, planned.intervals[0], region.name, element, problem)

        try:
            check_terms(priced.terms, RULES)
            check_region(planned.assets, planned.plan, priced, RULES)
        except CommitmentError as error:
            problem = str(error)
        expect(not problem, "certificate", problem)
        expect(priced.book.region == region.name, "result", f"it is that of region {priced.book.region}")
        for name, model in planned.models.singles().items():
            offered = day.offered.get(name)
            is_same = offered is not None and (offered.bids, offered.holders) == (model.bids, model.holders)
            expect(is_same, name, "the result has another bid or offer of reserve than the owner registered")
        sites = dict(priced.prices) if day.rules.has(Rule.LOAD_SITES) else {}
        for one in (one for one in priced.positions if one.name):
            resource = region.resources.get(one.name)
            is_there = resource is not None and offering_site(one.name, resource.bus, sites) == one.site
            expect(is_there, one.name, f"it is not connected at {one.site}")
        for number in range(0 if region.feeder_gaps.parent else len(priced.terms.borders)):
            if not is_room_transfer_due(priced, number):
                expect(False, "room", f"its transfer in interval {number + 1} does not follow from the rows")
        return not problem

    def _payments(self, region: RegionHistory, interval: Interval, day: PlannedDay, priced: Priced) -> None:
        planned = day.planned
        number = (interval.start_s - planned.day.start_s) // priced.duration_s
        schedule = region.schedules[interval].schedule
        due: Mapping[str, tuple[int, ...]] = {}
        is_transferred = schedule.for_positions and schedule.for_positions.digest == priced.terms.digest
        if not planned.expects_trade and (len(priced.terms.regions) == 1 or is_transferred):
            rows = {row.resource: row for row in (*schedule.rows, *schedule.unoffered)}
            refund_micro = schedule.for_positions.refund if schedule.for_positions else 0
            missing_w, charges_micro = self._reserve(region, interval, day, priced, refund_micro)
            offering = {name for name, offer in region.offers.get(interval, {}).items() if offer.highest_w}
            due = lines_micro(priced, number, interval.duration_s, rows, missing_w, charges_micro, offering)
            for name, awards in _awards_of_feeders_micro(region, priced, number, interval).items():
                earned_micro = sum(worth - withheld for worth, withheld in awards.values())
                due = {**due, name: (*due[name][:2], earned_micro, *due[name][3:])} if name in due else due
            if priced.terms.borders:
                given_micro = given_refunds_micro(priced, number, interval.duration_s, missing_w)
                self._refunds.setdefault((interval, priced.terms.digest), {})[region.name] = refund_micro, given_micro
        else:
            self._lapsed.add(interval)
        made = {line.resource: astuple(line)[1:] for line in region.day_ahead.settled.get(interval, ())}
        for name in sorted(due.keys() | made.keys()):
            pairs = zip(due.get(name, _NOTHING), made.get(name, _NOTHING), strict=True)
            self.payments.add_deviation(max(abs(a - b) for a, b in pairs), interval, region.name, name)

    def _reserve(
        self, region: RegionHistory, interval: Interval, day: PlannedDay, priced: Priced, refund_micro: int
    ) -> tuple[dict[str, tuple[int, int]], list[int]]:
        """Check an interval's reserve. Return the parts of awards that earn nothing, and each position's charge."""
        if not day.rules.has(Rule.FREE_RESERVE):
            return reserve_before_v6(region, day, priced, interval, refund_micro)
        planned = day.planned
        number = (interval.start_s - planned.day.start_s) // priced.duration_s
        missing_w = uncovered_w(region, day, priced, interval)
        is_cleared = region.schedules[interval].has_dispatch
        for name in sold_twice(region, priced, number, interval) if is_cleared else ():
            self.positions.add_condition(False, interval, region.name, name, "its reserve was not kept free")
        if parent := region.feeder_gaps.parent:
            if parent in self._histories:
                self._compare_with_parent(region, self._histories[parent], interval, priced, number, missing_w)
            return missing_w, [0] * len(priced.positions)
        demands_w = electric_demands_w(region, priced, number, interval, region.without_demand)
        feeders_wh = region.mail.scheduled_demands_wh.get(interval, {})
        for place, sold in enumerate(priced.positions):
            if sold.name in feeders_wh:
                demands_w[place] = feeders_wh[sold.name] * SECONDS_PER_HOUR // interval.duration_s
        rule = reserve_bills_micro if region.schedules[interval].schedule.borders else reserve_bills_before_v10_micro
        bills_micro = rule(priced, number, interval.duration_s, missing_w, refund_micro)
        for awards in _awards_of_feeders_micro(region, priced, number, interval).values():
            bills_micro = {name: bill - awards.get(name, (0, 0))[1] for name, bill in bills_micro.items()}
        of_feeders = region.day_ahead.of_feeders.get(interval, {})
        charges_micro, sums = reserve_charges_micro(planned, priced, demands_w, bills_micro, of_feeders)
        if planned.sharing and planned.sharing.regions[1:] and (stated := self._stated[region.name]) is not None:
            is_true = stated.get((Pool.RESERVE, interval), {}) == sums
            problem = "it has stated other sums than its positions give"
            self.payments.add_condition(is_true, interval, region.name, "pool of reserve", problem)
        return missing_w, charges_micro

    def _compare_with_parent(
        self,
        feeder: RegionHistory,
        parent: RegionHistory,
        interval: Interval,
        priced: Priced,
        number: int,
        missing_w: Mapping[str, tuple[int, int]],
    ) -> None:
        """Check the pay for reserve that a feeder says it withholds, and the amount that its schedule counts on."""
        resource = feeder_resource(feeder.name)
        due_micro = Counter(withheld_micro(priced, number, interval.duration_s, missing_w))
        for awards in _awards_of_feeders_micro(feeder, priced, number, interval).values():
            due_micro.update({name: withheld for name, (_, withheld) in awards.items()})
        stated = parent.day_ahead.of_feeders.get(interval, {}).get(resource)
        for part in stated.parts if stated else ():
            is_true = part.amount_micro == due_micro[part.subject]
            problem = f"it has stated {part.amount_micro:,} micro-units, but withholds {due_micro[part.subject]:,}"
            self.payments.add_condition(is_true, interval, feeder.name, f"withheld pay for {part.subject}", problem)
        expected = feeder.schedules[interval].schedule.for_positions
        if expected and interval in parent.day_ahead.settled:
            lines = (line for line in parent.day_ahead.settled[interval] if line.resource == resource)
            miss_micro = abs(expected.amount - sum(line.total - line.reserve_charge for line in lines))
            self.payments.add_deviation(miss_micro, interval, feeder.name, f"positions in {parent.name}")


def _awards_of_feeders_micro(
    region: RegionHistory, priced: Priced, number: int, interval: Interval
) -> dict[str, dict[str, tuple[int, int]]]:
    stated = region.day_ahead.of_feeders.get(interval, {})
    return {
        sale.name: awards_of_feeder_micro(priced, sale, number, interval.duration_s, stated.get(sale.name))
        for sale in priced.book.feeders
    }
