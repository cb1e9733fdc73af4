"""The results of `clear`, `couple` and `validate` as one JSON object for programs.

docs/reference/output.md explains names, units and signs.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from math import copysign

from gridaccord.studies.clearing.coupled import (
    BranchFlow,
    CentralReference,
    IntervalResult,
)
from gridaccord.studies.clearing.day_ahead import PlanRow
from gridaccord.studies.clearing.output import records
from gridaccord.studies.clearing.saved import SavedReport
from gridaccord.studies.clearing.study import Settings
from gridaccord.studies.clearing.summary import RunSummary
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json, restored
from gridaccord_base.release import release
from topology.ac import check
from topology.grid import INSIDE, Case, Grid
from topology.labels import Labels

Record = Mapping[str, str | int | float | None]

Json = dict[str, object]


@dataclass(frozen=True)
class ClearReport:
    """Everything that `gridaccord clear` prints."""

    settings: Settings
    relaxed_minimum: bool
    result: IntervalResult
    bytes_setup: int
    warnings: Sequence[Diagnostic]
    central: CentralReference | None = None
    with_prices: bool = False
    tables: Sequence[str] = ()
    """Names of the tables to print in full: dispatch, flows."""
    plan: Sequence[PlanRow] | None = None
    saved: SavedReport | None = None
    labels: Labels = field(default=Labels(None), compare=False, repr=False)
    ac_rows: check.Rows = field(default_factory=dict, compare=False, repr=False)

    @property
    def relative_difference(self) -> float | None:
        """The objective's relative difference from the central optimum, or None if that optimum is missing or zero."""
        if self.central is None or not self.central.objective:
            return None
        return (self.result.objective - self.central.objective) / abs(self.central.objective)


def clear_json(report: ClearReport, case: str) -> Json:
    """Return the object that `gridaccord clear --json` prints."""
    result = report.result
    document = _heading(report.settings) | {
        "case": case,
        "time": result.interval.time or None,
        "convention": report.settings.convention,
        "relaxed_minimum": report.relaxed_minimum,
        **_result_json(result),
        "regions": len({region.name for region in result.regions}),
        "bytes": report.bytes_setup + result.bytes_sent,
        "bytes_setup": report.bytes_setup,
        "bytes_by_sender": dict(result.bytes_by_sender),
        "gap_relative": result.gap_relative,
        "gate_closure_seconds": result.gate_closure_seconds,
        "links": [{"name": link.name, "flow_mw": link.flow_mw} for link in result.links],
        **diagnostics_json([*map(restored, report.warnings)]),
    }
    if report.central is not None:
        document["central"] = asdict(report.central) | {"relative_difference": report.relative_difference}
    if report.plan is not None:
        document["plan"] = [row._asdict() for row in report.plan]
    if (saved := report.saved) is not None:
        document["saved"] = {
            "flows": dict(saved.flows_mw),
            "overloads": overload_records(saved),
            "left_out": list(saved.left_out),
            "by_region": region_records(saved),
            "redispatch": [one._asdict() for one in saved.redispatch],
            "security": saved.security,
            "ac": saved.ac,
        }
    if report.ac_rows:
        document |= {table: ac_records(report, table) for table in ("ac_buses", "ac_branches")}
    if report.with_prices:
        document["prices"] = [asdict(price) for price in result.prices]
    return document


def ac_records(report: ClearReport, table: str) -> list[Record]:
    """Return the rows of a table of the AC check as dictionaries by column."""
    return [dict(zip(check.COLUMNS[table], row, strict=True)) for row in report.ac_rows[table]]


def interval_json(result: IntervalResult) -> Json:
    """Return one interval of the object that `gridaccord couple --json` prints."""
    return {
        "time": result.interval.time,
        "duration_s": result.interval.duration_s,
        "weight_h": result.interval.hours,
        **_result_json(result),
        "bytes": result.bytes_sent,
    }


def scenario_json(
    folder: str, name: str, warnings: Sequence[Diagnostic], summary: RunSummary, intervals: list[Json]
) -> Json:
    """Return one scenario of the object that `gridaccord couple --json` prints."""
    return {
        "folder": folder,
        "case": name,
        **{key: value for key, value in asdict(summary).items() if key not in ("real_range", "has_local_optimum")},
        **diagnostics_json([*map(restored, warnings)]),
        "interval_results": intervals,
    }


def run_json(settings: Settings, scenarios: Sequence[Json]) -> Json:
    """Return the object that `gridaccord couple --json` prints."""
    conventions = {scenario.get("convention", settings.convention) for scenario in scenarios}
    shared = conventions.pop() if len(conventions) == 1 else None
    return _heading(settings) | {"convention": shared, "scenarios": list(scenarios)}


def _heading(settings: Settings) -> Json:
    return {"version": release(), "seed": settings.seed, "asset": settings.asset}


def _result_json(result: IntervalResult) -> Json:
    """Return what both `clear` and `couple` print about an interval."""
    return {
        "objective": result.objective,
        "production_cost": result.production_cost,
        "co2_t_per_h": result.co2_t_per_h,
        "rounds": result.rounds,
        "gap": result.gap,
        "seconds": result.seconds,
        "disclosed_share": result.disclosed_share,
        "lmp_min": result.lmp_min,
        "lmp_weighted": result.lmp_weighted,
        "lmp_mean": result.lmp_mean,
        "lmp_max": result.lmp_max,
        "by_region": [asdict(region) for region in result.regions],
        "congested": [
            {
                "name": branch.name,
                "tie": branch.tie,
                "shadow_price": branch.shadow_price,
                "flow_mw": branch.flow_mw,
                "limit_mw": branch.limit_mw,
            }
            for branch in by_shadow_price(result.congested)
        ],
        "outages": [asdict(limit) for limit in result.outages],
        "limits": [asdict(limit) for limit in result.limits],
        "loss_mw": result.loss_mw,
        "loss_surplus": result.loss_surplus,
        "shed": [asdict(power) for power in result.shed],
        "curtailed": [asdict(power) for power in result.curtailed],
        "violations": [asdict(power) for power in result.violations],
        "overloads": [asdict(overload) for overload in result.overloads],
        "penalties": asdict(result.penalties),
        **{name: records(result, name) for name in ("dispatch", "flows")},
        **({"own_lmp": dict(result.own_lmp)} if result.own_lmp else {}),
    }


def by_shadow_price(branches: Iterable[BranchFlow]) -> list[BranchFlow]:
    return sorted(branches, key=lambda branch: -branch.shadow_price)


def case_facts(case: Case, intervals: int) -> Json:
    """Return the numbers that describe a case, in the order in which they are printed."""
    grid = case.grid
    return {
        "case": grid.name,
        "buses": len(grid.buses),
        "branches": len(grid.branches),
        "branches_in_service": sum(branch.in_service for branch in grid.branches),
        "links": len(grid.links),
        "units": len(grid.resources),
        "units_in_service": sum(unit.in_service for unit in grid.resources),
        "units_with_costs": len(case.costs),
        "areas": len({bus.area for bus in grid.buses}),
        "islands": [len(island) for island in grid.islands],
        "demand_mw": _demand_mw(grid),
        "capacity_mw": round(
            sum(max(0.0, unit.max_mw) for unit in grid.resources if unit.in_service and unit.carrier != INSIDE), 6
        ),
        "intervals": intervals,
        "convention": grid.convention,
    }


def _demand_mw(grid: Grid) -> float:
    return round(sum(bus.demand_mw + bus.shunt_mw for bus in grid.buses), 6)


def overload_records(saved: SavedReport) -> list[Record]:
    return [
        {"branch": one.branch, "outage": one.outage or None}
        | {
            "flow_mw": one.flow_mw,
            "limit_mw": copysign(one.limit_mw or 0, one.flow_mw or 0),
            "excess_mw": one.excess_mw,
        }
        for one in saved.overloads
    ]


def region_records(saved: SavedReport) -> list[Record]:
    return [{"region": name, "up_mw": up, "down_mw": down} for name, (up, down) in saved.by_region.items()]
