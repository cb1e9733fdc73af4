"""Checks that a dispatch survives its outages, produces its losses and keeps its voltages. Finds what outages cost.

The checks work on the whole grid and its power flow. They do not rely on what the regions screened or published.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

import numpy as np

from coordinator.interval.statements.schedules import Scheduled
from coordinator.interval.statements.topics import Interval
from coordinator.market.clearing import Problem
from coordinator.market.direct.objectives import objectives_without
from coordinator.market.errors import CertificateError, SolverError
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS, from_fixed
from coordinator.market.losses import Losses
from coordinator.market.near_bounds import own_tolerance_w
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.outages import OutageFactors, OutageLimits
from coordinator.market.voltages import Voltages
from gridaccord.results.interval_outcome import RULES
from gridaccord.results.tables import ROOM_OF, Row
from gridaccord.verification.room import wrong_payments
from gridaccord.verification.verdict import Check
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import RESISTANCE_BITS, DcNetwork
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

if TYPE_CHECKING:
    from gridaccord.results.collect import RunRecord

_LOSS_SHARE = 0.02
_PRICED = 1 << PRICE_BITS
_COSTED_OUTAGES = 12
"""Each cost takes a central program, so only the outages with the highest shadow prices get one."""


def _is_unkept(limits: OutageLimits, rules: MarketRules) -> BoolArray:
    return np.asarray(
        np.abs(limits.shadow_price) >= round(rules.line_violation_micro_per_mwh * (1 - 1e-6)) << PRICE_BITS
    )


def unkept_w(network: DcNetwork, limits: OutageLimits, flow_w: FloatArray, rules: MarketRules = RULES) -> float:
    """Return the overloads after outages for which the market chose to pay the penalty."""
    return float(_excess_w(network, limits[_is_unkept(limits, rules)], flow_w).sum())


def _excess_w(network: DcNetwork, limits: OutageLimits, flow_w: FloatArray) -> FloatArray:
    if network.security is None:
        return np.zeros(0)
    after_w = limits.matrix(len(flow_w)) @ flow_w
    low_w, high_w = limits.bounds_w(network)
    return np.asarray(np.maximum(after_w - high_w, low_w - after_w))


class LineChecks:
    """The checks of outages, losses and voltages in one run. `outage_rows` are the rows of the table `outages`."""

    def __init__(self, rules: MarketRules = RULES) -> None:
        self._rules = rules
        self._outages = Check("outages", float(RULES.tolerance_w), "W")
        self._losses = Check("losses", _LOSS_SHARE, "relative to the losses")
        self._voltages = Check("voltages", 0.0, "")
        self.outage_rows: list[Row] = []

    @property
    def all_checks(self) -> tuple[Check, ...]:
        return self._outages, self._losses, self._voltages

    @property
    def checks(self) -> tuple[Check, ...]:
        """The checks that had something to check."""
        return tuple(check for check in self.all_checks if check.checked)

    def add(self, other: LineChecks) -> None:
        """Add the results for another part of the grid."""
        for check, more in zip(self.all_checks, other.all_checks, strict=True):
            check.add(more)

    def check_outages(
        self, interval: Interval, network: DcNetwork, limits: OutageLimits, flow_w: FloatArray, most_miss_w: int = 0
    ) -> None:
        """Check every line after every outage, and that only true limits that bind have a shadow price."""
        factors, labels, size = OutageFactors.of(network), network.branch_labels, np.abs(limits.shadow_price)
        broken = factors.screened(flow_w, limits[_is_unkept(limits, self._rules)], RULES.tolerance_w).limits
        self._outages.checked += int(factors.security.can_fail.sum()) + len(factors.joints)
        for place, excess_w in enumerate(_excess_w(network, broken, flow_w).tolist()):
            self._outages.add_deviation(excess_w, interval, "", broken.label(place, labels))
        priced = limits[size >= _PRICED]
        true = factors.with_true_factors(priced)
        beyond_w = _excess_w(network, true, flow_w)
        near_w = own_tolerance_w(*true.bounds_w(network), most_miss_w)
        miss_w = np.maximum(beyond_w, -beyond_w - near_w).clip(0) * ~_is_unkept(priced, self._rules)
        miss_w += abs(true.matrix(len(flow_w)) - priced.matrix(len(flow_w))) @ np.abs(flow_w)
        for place, deviation_w in enumerate(miss_w.tolist()):
            self._outages.add_deviation(deviation_w, interval, "", f"price of {priced.label(place, labels)}")

    def check_room(self, record: RunRecord) -> None:
        """Check the payments for the room of responders. They need the day-ahead plans, which a day's task lacks."""
        for ended in (ended for ended in record.hub.ended if ended.interval in record.outcomes):
            for element, problem in wrong_payments(record, ended):
                self._outages.add_condition(False, ended.interval, "", element, problem)

    def check_losses(
        self, interval: Interval, part: str, losses: Losses, flow_w: FloatArray, zones: Sequence[int]
    ) -> None:
        """Check that these zones produce the sum of resistance * flow**2 over their lines, and what feeders add.

        The losses of feeders follow from the voltages that `check_voltages` proves.
        """
        at_ends_w = np.ldexp(losses.ends.resistance * flow_w[losses.ends.line] ** 2, -RESISTANCE_BITS) / 2
        added_w = losses.added_by_feeders_w(np.rint(flow_w).astype(np.int64))
        true_w = np.bincount(losses.zone_of_end, at_ends_w, len(losses.loss_w)) + added_w
        gross_w = np.bincount(losses.zone_of_end, np.abs(at_ends_w), len(losses.loss_w)) + added_w
        for zone in zones:
            miss_w = max(0.0, abs(losses.loss_w[zone] - true_w[zone]) - RULES.tolerance_w)
            self._losses.add_deviation(float(miss_w / max(gross_w[zone], 1.0)), interval, "", f"{part}, zone {zone}")

    def check_voltages(self, interval: Interval, network: DcNetwork, stated: Voltages | None, flow_w: IntArray) -> None:
        """Check the stated voltages and rows of each feeder in integers. `stated` knows the dispatch."""
        names = {one.feeder.name for one in stated.feeders} if stated else set()
        for feeder in network.feeders:
            self._voltages.add_condition(
                feeder.name in names, interval, "", feeder.name, "no schedule has its voltages"
            )
        if stated is None:
            return
        self._voltages.checked += sum(len(one.feeder.bus_ids) + len(one.rows) for one in stated.feeders)
        try:
            stated.with_found_slopes().certified_gap(flow_w, self._rules)
        except (CertificateError, SolverError) as error:
            self._voltages.add_condition(False, interval, "", "", str(error))

    def check_set_points(self, interval: Interval, stated: Voltages, rows: Iterable[Scheduled]) -> None:
        """Check that resources got the reactive set points to which the stated voltages belong."""
        set_var = stated.set_points_var
        for row in rows:
            if row.reactive_var != set_var.get(row.resource):
                problem = "its reactive set point is not that of the stated voltages"
                self._voltages.add_condition(False, interval, "", row.resource, problem)

    def check_surplus(self, interval: Interval, region: str, due_exact: int, stated_micro: int) -> None:
        """Check the surplus of loss prices that a schedule states. `due_exact` is in W * fixed-point price."""
        miss = abs(due_exact * interval.duration_s / (SECONDS_PER_HOUR * MICRO << PRICE_BITS) - stated_micro)
        problem = f"the schedule states {stated_micro} micro-units, which is off by {miss:.0f}"
        self._losses.add_condition(miss <= 4 + abs(stated_micro) * 1e-9, interval, region, "surplus", problem)

    def add_costs(
        self, interval: Interval, problem: Problem, limits: OutageLimits, flow_w: FloatArray, optimum_micro_per_h: float
    ) -> None:
        """Add a row for each limit that binds, with what the market would save without its outage."""
        network, security = problem.network, problem.network.security
        assert security is not None, "only a secure network has outages"
        priced = limits.without_weights()
        priced = priced[np.abs(priced.shadow_price) >= _PRICED]
        priced = priced[np.argsort(-np.abs(priced.shadow_price), kind="stable")]
        outages = [priced.outage_name(row, network) for row in range(len(priced))]
        costed = list(dict.fromkeys(outages))[:_COSTED_OUTAGES]
        costs: dict[str, float] = {}
        for outage, micro_per_h in zip(costed, objectives_without(problem, costed, limits), strict=True):
            saved_per_h = max(0.0, optimum_micro_per_h - micro_per_h) / MICRO
            costs[outage] = saved_per_h * interval.duration_s / SECONDS_PER_HOUR
        rooms = {terminal.id: ROOM_OF + terminal.label for terminal in network.terminals}
        # The row of a responder compares its pick-up with its room, so both count from its scheduled power.
        from_w = flow_w[priced.line] * [network.branch_ids[line] in rooms for line in priced.line.tolist()]
        after_w = priced.matrix(len(flow_w)) @ flow_w - from_w
        rated = security[priced.line]
        limit_w = np.where(priced.shadow_price > 0, from_w - rated.flow_min_w, rated.flow_max_w - from_w)
        numbers = np.column_stack(
            [
                from_fixed(priced.factor, FACTOR_BITS),
                after_w / W_PER_MW,
                limit_w / W_PER_MW,
                from_fixed(np.abs(priced.shadow_price), PRICE_BITS) / MICRO,
            ]
        )
        for line, outage, row in zip(priced.line.tolist(), outages, numbers.tolist(), strict=True):
            branch = rooms.get(network.branch_ids[line], network.branch_ids[line])
            self.outage_rows.append((interval.start_s * 1000, outage, branch, *row, costs.pop(outage, None)))
