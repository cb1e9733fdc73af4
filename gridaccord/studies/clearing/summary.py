"""Adds up the results of `couple` interval by interval, so that their tables need not all be in memory.

It also counts how often units run below their published minimum, or change faster than their ramp rate. Both can
happen without `--commitment`: the market then ignores ramp rates, and with `--relax-minimum` also minimums.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from itertools import compress
from math import inf
from statistics import fmean

from actors.fleet.area_price import PricedDemand, weighted_lmp
from gridaccord.studies.clearing.coupled import IntervalResult, Row, area_label, flow_name, outage_name
from gridaccord.studies.clearing.day_ahead import COMMITTED, DayAheadReport
from topology.grid import Resource
from topology.series import SECONDS_PER_HOUR

RELAXED_COMMITMENT = "relaxed commitment: no start-up costs, units may run below their published minimum"
KEPT_MINIMUMS = "kept minimums: every unit in service runs, at its published minimum or above"
_TOLERANCE_MW = 1e-6
"""One watt, because the market rounds to whole watts."""


def commitment_note(relaxed_minimum: bool) -> str:
    """Return a note that tells the user whether units may run below their minimum power."""
    return RELAXED_COMMITMENT if relaxed_minimum else KEPT_MINIMUMS


class Summary:
    """The totals of the results so far. docs/reference/results.md explains the keys of its `document`."""

    def __init__(self, units: Sequence[Resource], bytes_setup: int, relaxed_minimum: bool) -> None:
        self._unit_of = {unit.id: unit for unit in units}
        self._bytes_setup = bytes_setup
        self._note = commitment_note(relaxed_minimum)
        self._columns = defaultdict[str, list[float]](list)
        """The table `intervals`, and some further figures of each interval."""
        self._sums = defaultdict[str, defaultdict[str, float]](lambda: defaultdict(float))
        """Hours, energies and money, by their kind and then by name."""
        self._weighted = defaultdict[str, list[PricedDemand]](list)
        self._means = defaultdict[str, list[float]](list)
        self._previous: IntervalResult | None = None
        self.real_range = (inf, -inf)
        """The lowest and the highest LMP without the buses inside links, for printing."""
        self.has_local_optimum = False
        """True if negative prices allow several optima with losses in some interval."""

    def add(self, result: IntervalResult) -> None:
        """Add the next interval."""
        hours = result.interval.energy_hours
        figures = result.figures | self._broken_rules(result)
        figures |= {"hours": hours, "gap_relative": result.gap_relative or 0.0, "ties": len(result.congested_ties)}
        for name, value in figures.items():
            self._columns[name].append(value)
        self._count("tie_hours", ((flow_name(tie), 1) for tie in result.congested_ties), hours)
        self._count("outage_hours", ((outage_name(limit), 1) for limit in result.full_outages), hours)
        self._count("limit_hours", ((limit["name"], 1) for limit in result.limits), hours)
        for event, powers in result.events.items():
            self._count(event, ((power["name"], power["mw"]) for power in powers), hours)
        self._count("system", [("loss_mwh", figures["loss_mw"]), ("co2_t", result.co2_t_per_h)], hours)
        self._count("system", [("loss_surplus", result.loss_surplus)], result.interval.hours)
        self._count("penalties", result.penalties.items(), result.interval.hours)
        for region in result.regions:
            label = area_label(region["name"], region["carrier"])
            self._weighted[label].append(PricedDemand(region["lmp_weighted"], region["priced_mw"] * hours))
            self._means[label].append(region["lmp_mean"])
        low, high = result.real_range()
        self.real_range = min(low, self.real_range[0]), max(high, self.real_range[1])
        self.has_local_optimum |= result.is_local_optimum
        self._previous = result

    def _count(self, kind: str, rates: Iterable[tuple[str, float]], hours: float) -> None:
        for name, rate in rates:
            self._sums[kind][name] += rate * hours

    def _broken_rules(self, result: IntervalResult) -> Row:
        """Count the running units with a minimum above zero, those below it, and those that exceed their ramp rate."""
        power_mw = {row["unit"]: row["dispatched_mw"] for row in result.dispatch if row["unit"] in self._unit_of}
        units = [self._unit_of[unit] for unit in power_mw]
        running = [unit for unit in units if power_mw[unit.id] > 0 and unit.min_mw > 0]
        below = [unit for unit in running if power_mw[unit.id] < unit.min_mw - _TOLERANCE_MW]
        before_mw = {}
        if self._previous and self._previous.interval.end_s == result.interval.start_s:
            before_mw = {row["unit"]: row["dispatched_mw"] for row in self._previous.dispatch}
        length_h = result.interval.duration_s / SECONDS_PER_HOUR
        breaches = sum(
            abs(power_mw[unit.id] - before_mw[unit.id]) > unit.ramp_mw_per_h * length_h + _TOLERANCE_MW
            for unit in units
            if unit.ramp_mw_per_h is not None and unit.id in before_mw
        )
        return {"running": len(running), "below": len(below), "breaches": breaches}

    def document(self, totals: Mapping[str, float], plans: DayAheadReport | None) -> Row:
        """Return the totals of at least one interval, with the `totals` of the simulation.

        With `plans`, costs include starts and stops, and units have their own rules for ramps.
        """
        columns = self._columns

        def weighted(name: str, weight: str) -> float:
            return sum(value * hours for value, hours in zip(columns[name], columns[weight], strict=True))

        switching_cost = plans.switching_cost if plans else 0
        return {
            "intervals": len(columns["hours"]),
            "hours": sum(columns["hours"]),
            "objective": weighted("objective", "weight_h") + switching_cost,
            "production_cost": weighted("production_cost", "weight_h") + switching_cost,
            "rounds_mean": fmean(columns["rounds"]),
            "rounds_max": max(columns["rounds"]),
            "one_round_share": fmean(rounds == 1 for rounds in columns["rounds"]),
            "bytes": sum(columns["bytes"]),
            "bytes_setup": self._bytes_setup,
            "seconds": sum(columns["seconds"]),
            "disclosed_share": fmean(columns["disclosed_share"]),
            "gap_max": max(columns["gap"]),
            "gap_relative_max": max(columns["gap_relative"]),
            "lmp_min": min(columns["lmp_min"]),
            "lmp_max": max(columns["lmp_max"]),
            "region_lmp_weighted": {label: weighted_lmp(prices) for label, prices in self._weighted.items()},
            "tie_bound_hours": sum(compress(columns["hours"], columns["ties"])),
            "tie_hours": self._sums["tie_hours"],
            "curtailed_mwh": self._sums["curtailed"],
            "shed_mwh": self._sums["shed"],
            "violation_mwh": self._sums["violated"],
            "commitment": {
                "running_unit_hours": weighted("running", "hours"),
                "below_minimum_unit_hours": weighted("below", "hours"),
                "ramp_breaches": plans.broken_limits if plans else sum(columns["breaches"]),
                "note": COMMITTED if plans else self._note,
            },
            "region_lmp_mean": {label: fmean(means) for label, means in self._means.items()},
            "day_ahead": asdict(plans) if plans else None,
            "outage_hours": self._sums["outage_hours"],
            **{name: self._sums["system"][name] for name in ("loss_mwh", "loss_surplus", "co2_t")},
            "limit_hours": self._sums["limit_hours"],
            "missing_mwh": totals["missing_mwh"],
            "spilled_mwh": totals["spilled_mwh"],
            "totals": totals,
            "penalties": self._sums["penalties"],
        }
