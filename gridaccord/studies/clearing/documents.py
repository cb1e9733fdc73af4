"""The results of `clear`, `couple` and `validate` as one JSON object for programs.

docs/reference/results.md explains names, units and signs.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import copysign

from gridaccord.studies.clearing.coupled import TIE, IntervalResult, dearest_first, flow_name, rows_of
from gridaccord.studies.clearing.day_ahead import PlanRow
from gridaccord.studies.clearing.saved import SavedReport
from gridaccord.studies.clearing.study import STORE_COLUMNS, CentralReference, Settings, Study
from gridaccord_base.diagnostics import diagnostics_json
from gridaccord_base.release import release
from topology.ac import check
from topology.grid import INSIDE, Case, Grid

Record = Mapping[str, str | int | float | None]

Json = dict[str, object]
_FIGURES = (
    *("objective", "production_cost", "co2_t_per_h", "rounds", "gap", "seconds", "disclosed_share"),
    *("lmp_min", "lmp_weighted", "lmp_mean", "lmp_max"),
)


@dataclass(frozen=True)
class ClearReport:
    """Everything that `gridaccord clear` prints."""

    study: Study
    case: str
    relaxed_minimum: bool
    result: IntervalResult
    central: CentralReference | None
    saved: SavedReport | None
    plan: Sequence[PlanRow] | None

    @property
    def relative_difference(self) -> float | None:
        """The objective's relative difference from the central optimum, or None if that optimum is missing or zero."""
        if self.central is None or not self.central.objective:
            return None
        return (self.result.objective - self.central.objective) / abs(self.central.objective)


def clear_json(report: ClearReport, *, with_prices: bool) -> Json:
    """Return the object that `gridaccord clear --json` prints."""
    study = report.study
    result = report.result
    bytes_setup = study.simulation.networks.markets.setup_bytes
    document = _heading(study.settings) | {
        "case": report.case,
        "time": result.interval.time or None,
        "convention": study.settings.convention,
        "relaxed_minimum": report.relaxed_minimum,
        **_result_json(result),
        "regions": len({region["name"] for region in result.regions}),
        "bytes": bytes_setup + result.bytes_sent,
        "bytes_setup": bytes_setup,
        "bytes_by_sender": result.bytes_by_sender,
        "gap_relative": result.gap_relative,
        "gate_closure_seconds": result.coupling.gate_closure_seconds,
        "links": [{"name": flow_name(link), "flow_mw": link["flow_mw"]} for link in result.links],
        **diagnostics_json(study.diagnostics),
    }
    if report.central is not None:
        document["central"] = report.central._asdict() | {"relative_difference": report.relative_difference}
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
    document |= ac_tables(study)
    if with_prices:
        document["prices"] = result.prices
    return document | {"totals": study.simulation.totals} | study.controls | study.checks


def ac_tables(study: Study) -> dict[str, list[Record]]:
    """Return the buses and branches of any AC check in the latest interval, as dictionaries by column."""
    tables = (table for table in ("ac_buses", "ac_branches") if table in study.rows)
    return {table: [dict(zip(check.COLUMNS[table], row, strict=True)) for row in study.rows[table]] for table in tables}


def interval_json(study: Study, result: IntervalResult) -> Json:
    """Return the latest interval, as `gridaccord couple --json` prints it."""
    return {
        "time": result.interval.time,
        "duration_s": result.interval.duration_s,
        "weight_h": result.interval.hours,
        **_result_json(result),
        "bytes": result.bytes_sent,
        "stores": rows_of(STORE_COLUMNS, study.rows["stores"]),
        **study.controls,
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
    figures = result.figures
    return {
        **{name: figures[name] for name in _FIGURES},
        "by_region": result.regions,
        "congested": [
            {
                "name": flow_name(branch),
                "tie": branch["kind"] == TIE,
                **{name: branch[name] for name in ("shadow_price", "flow_mw", "limit_mw")},
            }
            for branch in dearest_first(result.congested)
        ],
        "outages": result.outages,
        "limits": result.limits,
        "loss_mw": figures["loss_mw"],
        "loss_surplus": result.loss_surplus,
        "shed": result.shed,
        "curtailed": result.curtailed,
        "violations": result.violations,
        "overloads": result.overloads,
        "penalties": result.penalties,
        "dispatch": result.dispatch,
        "flows": result.flows,
        **({"own_lmp": result.own_lmp} if result.own_lmp else {}),
    }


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
