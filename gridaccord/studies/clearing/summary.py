"""Adds up the results of a run interval by interval, so that they need not all be in memory.

It also counts how often units run below their published minimum, or change faster than their ramp rate. Both can
happen without `--commitment`: the market then ignores ramp rates, and with `--relax-minimum` also minimums.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import nan
from statistics import fmean

from actors.fleet.area_price import PricedDemand, weighted_lmp
from gridaccord.studies.clearing.coupled import IntervalResult, Penalties, UnitDispatch
from gridaccord.studies.clearing.day_ahead import COMMITTED, DayAheadReport
from topology.grid import Resource
from topology.series import SECONDS_PER_HOUR

RELAXED_COMMITMENT = "relaxed commitment: no start-up costs, units may run below their published minimum"
KEPT_MINIMUMS = "kept minimums: every unit in service runs, at its published minimum or above"
_TOLERANCE_MW = 1e-6
"""One watt, because the market rounds to whole watts."""


@dataclass(frozen=True, slots=True)
class CommitmentReport:
    """How often units broke rules that a full unit commitment would enforce.

    A unit-hour is one unit running for one hour. Only units with a minimum power above zero are counted. A ramp breach
    is a change between two consecutive intervals that is faster than the unit's ramp rate. `note` says whether the run
    allowed units to go below their minimum.
    """

    running_unit_hours: float
    below_minimum_unit_hours: float
    ramp_breaches: int
    note: str = RELAXED_COMMITMENT


@dataclass(frozen=True)
class RunSummary:
    """The totals of a run. Money is in currency units. `lmp_min` and `lmp_max` cover all buses and intervals.

    `bytes` is the size of all messages in the rounds, and `bytes_setup` is the size of the boundary equivalents, which
    are sent earlier. `disclosed_share` is the mean share of the offers that regions published. `tie_hours` says how
    long each tie-line was full. `tie_bound_hours` counts the hours with at least one full tie-line.
    `region_lmp_weighted` has the demand-weighted average LMP of each region. The `_mwh` fields map each unit, bus or
    branch to its energy.
    """

    intervals: int
    hours: float
    objective: float
    production_cost: float
    rounds_mean: float
    rounds_max: int
    one_round_share: float
    bytes: int
    bytes_setup: int
    seconds: float
    disclosed_share: float
    gap_max: float
    gap_relative_max: float
    lmp_min: float
    lmp_max: float
    region_lmp_weighted: dict[str, float | None]
    tie_bound_hours: float
    tie_hours: dict[str, float]
    curtailed_mwh: dict[str, float]
    shed_mwh: dict[str, float]
    violation_mwh: dict[str, float]
    commitment: CommitmentReport
    region_lmp_mean: dict[str, float] = field(default_factory=dict)
    """The plain mean of the LMPs over each region's buses and all intervals."""
    day_ahead: DayAheadReport | None = None
    outage_hours: dict[str, float] = field(default_factory=dict)
    """How long each limit after an outage was binding."""
    loss_mwh: float = 0.0
    loss_surplus: float = 0.0
    co2_t: float = 0.0
    limit_hours: dict[str, float] = field(default_factory=dict)
    """How long each limit of a further kind, such as an interface, was binding."""
    missing_mwh: float = 0.0
    """The energy that the owners of all stores lacked."""
    spilled_mwh: float = 0.0
    totals: dict[str, float] = field(default_factory=dict)
    """The figures of the simulation, as a study has them."""
    real_range: tuple[float, float] = (nan, nan)
    """The lowest and the highest LMP without the buses inside links, for printing."""
    penalties: Penalties = field(default_factory=Penalties)
    has_local_optimum: bool = False
    """True if negative prices allow several optima with losses in some interval."""

    def with_day_ahead(self, report: DayAheadReport) -> RunSummary:
        """Return the totals with the costs of starts and stops. Units then have their own rules for ramps."""
        return replace(
            self,
            objective=self.objective + report.switching_cost,
            production_cost=self.production_cost + report.switching_cost,
            commitment=replace(self.commitment, ramp_breaches=report.broken_limits, note=COMMITTED),
            day_ahead=report,
        )


class _IntervalFigures:
    """The figures of one interval for the totals, with the costs of all its hours. Energies are added up separately."""

    def __init__(self, result: IntervalResult, commitment: CommitmentReport) -> None:
        self.hours = result.interval.energy_hours
        self.objective = result.objective * result.interval.hours
        self.production_cost = result.production_cost * result.interval.hours
        self.rounds = result.rounds
        self.bytes_sent = result.bytes_sent
        self.seconds = result.seconds
        self.disclosed_share = result.disclosed_share
        self.gap = result.gap
        self.is_local_optimum = result.is_local_optimum
        self.gap_relative = result.gap_relative or 0.0
        self.lmp_min = result.lmp_min
        self.lmp_max = result.lmp_max
        self.real_range = result.real_range()
        self.region_prices = tuple(
            PricedDemand(region.lmp_weighted, region.priced_mw * result.interval.energy_hours)
            for region in result.regions
        )
        self.region_lmp_mean = tuple(region.lmp_mean for region in result.regions)
        self.tie_bound = bool(result.congested_ties)
        self.commitment = commitment


def commitment_note(relaxed_minimum: bool) -> str:
    """Return a note that tells the user whether units may run below their minimum power."""
    return RELAXED_COMMITMENT if relaxed_minimum else KEPT_MINIMUMS


def summarize(
    results: Iterable[IntervalResult], units: Sequence[Resource], bytes_setup: int, relaxed_minimum: bool
) -> RunSummary:
    """Return the totals of the results, which must be in order of time. There must be at least one result."""
    figures: list[_IntervalFigures] = []
    tie_hours, outage_hours, limit_hours, curtailed, shed, violations = (
        defaultdict[str, float](float) for _ in range(6)
    )
    loss_mwh = loss_surplus = co2_t = 0.0
    penalties = Penalties()
    unit_of = {unit.id: unit for unit in units}
    previous: IntervalResult | None = None
    names: tuple[str, ...] = ()
    for result in results:
        hours = result.interval.energy_hours
        names = tuple(region.label for region in result.regions)
        figures.append(_IntervalFigures(result, _commitment(unit_of, previous, result)))
        for tie in result.congested_ties:
            tie_hours[tie.name] += hours
        for limit in (*result.outages, *result.unpriced_outages):
            outage_hours[limit.name] += hours
        for other in result.limits:
            limit_hours[other.name] += hours
        loss_mwh += result.loss_mw * hours
        loss_surplus += result.loss_surplus * result.interval.hours
        penalties = penalties.plus(result.penalties, result.interval.hours)
        co2_t += result.co2_t_per_h * hours
        for energy, powers in ((curtailed, result.curtailed), (shed, result.shed), (violations, result.violations)):
            for power in powers:
                energy[power.name] += power.mw * hours
        previous = result
    prices = zip(*(one.region_prices for one in figures), strict=True)
    means = zip(*(one.region_lmp_mean for one in figures), strict=True)
    return RunSummary(
        intervals=len(figures),
        hours=sum(one.hours for one in figures),
        objective=sum(one.objective for one in figures),
        production_cost=sum(one.production_cost for one in figures),
        rounds_mean=fmean(one.rounds for one in figures),
        rounds_max=max(one.rounds for one in figures),
        one_round_share=fmean(one.rounds == 1 for one in figures),
        bytes=sum(one.bytes_sent for one in figures),
        bytes_setup=bytes_setup,
        seconds=sum(one.seconds for one in figures),
        disclosed_share=fmean(one.disclosed_share for one in figures),
        has_local_optimum=any(one.is_local_optimum for one in figures),
        gap_max=max(one.gap for one in figures),
        gap_relative_max=max(one.gap_relative for one in figures),
        lmp_min=min(one.lmp_min for one in figures),
        lmp_max=max(one.lmp_max for one in figures),
        real_range=(min(one.real_range[0] for one in figures), max(one.real_range[1] for one in figures)),
        region_lmp_weighted=dict(zip(names, map(weighted_lmp, prices), strict=True)),
        region_lmp_mean=dict(zip(names, map(fmean, means), strict=True)),
        tie_bound_hours=sum(one.hours for one in figures if one.tie_bound),
        tie_hours=dict(tie_hours),
        outage_hours=dict(outage_hours),
        limit_hours=dict(limit_hours),
        loss_mwh=loss_mwh,
        loss_surplus=loss_surplus,
        co2_t=co2_t,
        penalties=penalties,
        curtailed_mwh=dict(curtailed),
        shed_mwh=dict(shed),
        violation_mwh=dict(violations),
        commitment=CommitmentReport(
            running_unit_hours=sum(one.commitment.running_unit_hours for one in figures),
            below_minimum_unit_hours=sum(one.commitment.below_minimum_unit_hours for one in figures),
            ramp_breaches=sum(one.commitment.ramp_breaches for one in figures),
            note=commitment_note(relaxed_minimum),
        ),
    )


def _commitment(
    unit_of: Mapping[str, Resource], previous: IntervalResult | None, result: IntervalResult
) -> CommitmentReport:
    hours = result.interval.energy_hours
    units = [unit for unit in result.dispatch if unit.unit in unit_of]
    running = [unit for unit in units if unit.mw > 0 and unit_of[unit.unit].min_mw > 0]
    below = [unit for unit in running if unit.mw < unit_of[unit.unit].min_mw - _TOLERANCE_MW]
    gapless = previous is not None and previous.interval.end_s == result.interval.start_s
    before = {unit.unit: unit.mw for unit in previous.dispatch} if previous is not None and gapless else {}
    length_h = result.interval.duration_s / SECONDS_PER_HOUR
    breaches = [unit for unit in units if _breaches(unit_of[unit.unit], before, unit, length_h)]
    return CommitmentReport(len(running) * hours, len(below) * hours, len(breaches))


def _breaches(unit: Resource, before_mw: Mapping[str, float], now: UnitDispatch, hours: float) -> bool:
    if unit.ramp_mw_per_h is None or unit.id not in before_mw:
        return False
    return abs(now.mw - before_mw[unit.id]) > unit.ramp_mw_per_h * hours + _TOLERANCE_MW
