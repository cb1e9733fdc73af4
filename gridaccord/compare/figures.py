"""The figures by which runs and studies are compared. They come from their tables, the versions from manifests."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from math import isclose
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from actors.fleet.area_price import PricedDemand, weighted_lmp
from gridaccord.adequacy.folder import adequacy_with_warnings
from gridaccord.adequacy.result import Adequacy
from gridaccord.compare.adequacy import adequacy_changes, adequacy_values, indices
from gridaccord.compare.gains import Gains, RegionTotals, gains, regions_with_other_loads
from gridaccord.report.lines import BINDING_TABLES, congested_intervals
from gridaccord.results.errors import RunError
from gridaccord.results.production import production_totals
from gridaccord.results.tables import FOLDER
from gridaccord.runner.run_folder import RunFolder, releases_of
from gridaccord.study_folder.folder import StudyFolder
from gridaccord.study_folder.overview import Overview, studies_of_sweep

_SECONDS_PER_HOUR = 3600
_UNNUMBERED = "0.1.0"
_PRICE = "lmp_weighted_eur_per_mwh"
_MINOR_COSTS = ("flexed_cost_eur", "stored_value_eur", "withdrawal_value_eur", "shed_cost_eur")


class Figure(NamedTuple):
    key: str
    label: str
    unit: str
    digits: int = 0


_FIGURES = (
    Figure("hours", "length", "h", 2),
    Figure("production_cost_eur", "production cost", "EUR"),
    Figure("flexed_cost_eur", "value of flexed demand", "EUR"),
    Figure("stored_value_eur", "value added to stores", "EUR"),
    Figure("withdrawal_value_eur", "value of units' withdrawals", "EUR"),
    Figure("shed_cost_eur", "cost of shed demand", "EUR"),
    Figure("total_cost_eur", "total cost", "EUR"),
    Figure("unit_profits_eur", "profit of units", "EUR"),
    Figure("tie_rent_eur", "rent of tie-lines", "EUR"),
    Figure("demand_mwh", "served demand", "MWh", 1),
    Figure("shed_mwh", "shed demand", "MWh", 1),
    Figure("curtailed_mwh", "curtailed", "MWh", 1),
    Figure("congested_hours", "time with congestion", "h", 2),
    Figure("uncoupled_hours", "time without all regions", "h", 2),
    Figure("lmp_weighted", "price", "EUR/MWh", 2),
    Figure("co2_t", "CO2", "t", 1),
)


@dataclass(frozen=True)
class RunFigures:
    """`values` has the figures by key, with None for an unknown one. `intervals` has a row for each interval."""

    name: str
    is_verified: bool
    values: dict[str, float | None]
    intervals: pd.DataFrame
    releases: tuple[str, ...] = ()
    """The releases that have worked on the run. None is known if it has no manifest."""
    solver: str = ""
    is_study: bool = False
    """A study is a simulation without chains. Only a study has a title, parts and regions."""
    title: str = ""
    parts: int = 0
    regions: RegionTotals = field(default_factory=dict)
    adequacy: Adequacy | None = None
    warnings: tuple[str, ...] = ()

    def has(self, figure: Figure) -> bool:
        """Return whether a figure needs a row. A study leaves out the parts of its total cost that are zero."""
        if self.is_study and figure.key in _MINOR_COSTS:
            return bool(self.values.get(figure.key))
        return figure.key in self.values


@dataclass(frozen=True)
class Comparison:
    """Runs with their figures. Differences refer to the first run."""

    runs: tuple[RunFigures, ...]

    @property
    def figures(self) -> list[Figure]:
        """The figures that any run has, then the price of each region, then adequacy."""
        keys = dict.fromkeys(key for run in self.runs for key in run.values if key.startswith("lmp_weighted_"))
        sampled = {key: index for run in self.runs for key, index in indices(run.adequacy).items()}
        return [
            *(figure for figure in _FIGURES if any(run.has(figure) for run in self.runs)),
            *(Figure(key, f"price in {key.removeprefix('lmp_weighted_')}", "EUR/MWh", 2) for key in keys),
            *(Figure(key, index.label, index.unit, 2) for key, index in sampled.items()),
        ]

    @cached_property
    def gains(self) -> dict[str, Gains]:
        """The gains of each study that has the period and the regions of the first one."""
        first, *others = self.runs
        return {
            run.name: gains(first.regions, run.regions)
            for run in others
            if run.regions and run.regions.keys() == first.regions.keys() and _has_same_period(first, run)
        }

    @cached_property
    def adequacy_changes(self) -> dict[str, dict[str, float]]:
        """The paired changes of adequacy against the first study, with their standard errors."""
        first, *others = self.runs
        return {run.name: changes for run in others if (changes := adequacy_changes(first.adequacy, run.adequacy))}

    def cells(self, figure: Figure) -> list[tuple[str, str]]:
        """Return the value of a figure in each run, and its difference from the first run, as texts."""
        if any(figure.key in indices(run.adequacy) for run in self.runs):
            changes = self.adequacy_changes
            return [
                (_estimate(run.values, figure) or "unknown", _estimate(changes.get(run.name, {}), figure, sign="+"))
                for run in self.runs
            ]
        values = [run.values.get(figure.key) for run in self.runs]
        found = []
        for value in values:
            change = 0 if value is None or values[0] is None else round(value - values[0], figure.digits)
            shown = "unknown" if value is None else f"{value:z,.{figure.digits}f}"
            found.append((shown, f"{change:+,.{figure.digits}f}" if change else ""))
        return found

    @property
    def warnings(self) -> list[str]:
        """The reasons why the figures may mislead."""
        first, found = self.runs[0], []
        for run in self.runs:
            if not (run.is_verified or run.is_study):
                found.append(f"{run.name} is not verified; `gridaccord report` lists the reasons")
            if not _has_same_period(first, run):
                found.append(f"{run.name} has other intervals than {first.name}, so their totals are not comparable")
            found.extend(_other_code(first, run))
            found.extend(_other_method(first, run))
            if run.name in self.gains and (regions := regions_with_other_loads(first.regions, run.regions)):
                problem = f"{run.name} has other loads than {first.name} in {', '.join(regions)}"
                found.append(f"{problem}; its cost and gains count less consumption as a saving")
        for text in dict.fromkeys(text for run in self.runs for text in run.warnings):
            found.append(f"{', '.join(run.name for run in self.runs if text in run.warnings)}: {text}")
        return found

    @property
    def notes(self) -> list[str]:
        """The origin of the figures of studies."""
        notes = [f"{run.name}: {run.title}" for run in self.runs if run.is_study]
        if notes:
            notes.append("These studies are simulations. No chain has verified them.")
        if any(run.adequacy for run in self.runs):
            notes.append("Only LOLE and EENS count random outages. ± is one standard error.")
        return notes


def _estimate(values: Mapping[str, float | None], figure: Figure, sign: str = "") -> str:
    if figure.key not in values:
        return ""
    return f"{values[figure.key]:{sign}z,.{figure.digits}f} ± {values[f'{figure.key}_error']:,.{figure.digits}f}"


def _has_same_period(first: RunFigures, run: RunFigures) -> bool:
    """Two studies may divide the same period into intervals of different lengths."""
    coarse_h, fine_h = sorted((first.intervals["hours"], run.intervals["hours"]), key=len)
    if first.is_study and run.is_study and 0 < len(coarse_h) < len(fine_h):
        return bool(coarse_h.index.isin(fine_h.index).all()) and isclose(coarse_h.sum(), fine_h.sum())
    return coarse_h.to_dict() == fine_h.to_dict()


def _other_method(first: RunFigures, run: RunFigures) -> Iterator[str]:
    """Yield the ways in which a study was made differently from the first one."""
    if run.regions and first.regions and run.regions.keys() != first.regions.keys():
        yield f"{run.name} has other regions than {first.name}, so its gains are left out"
    study = run if run.is_study else first
    if run.is_study != first.is_study and any(totals["storage_charging_mwh"] for totals in study.regions.values()):
        yield f"served demand includes the charging of the case's stores in a run, but not in the study {study.name}"
    if run.parts and first.parts and run.parts != first.parts:
        yield f"{run.name} is divided into other parts than {first.name}; this alone can change figures"
    if run.adequacy and first.adequacy:
        if not adequacy_changes(first.adequacy, run.adequacy):
            yield f"the adequacy of {run.name} covers another period than that of {first.name}, so it shows no change"
        elif run.adequacy.seed != first.adequacy.seed:
            yield f"{run.name} has other outages than {first.name}; give both the same seed for smaller errors"
        elif run.adequacy.sample_count != first.adequacy.sample_count:
            yield f"{run.name} and {first.name} have different numbers of samples; changes use the common ones"


def _other_code(first: RunFigures, run: RunFigures) -> Iterator[str]:
    """Yield the ways in which other code, and not the scenario, may have changed the figures of a run."""
    mine, theirs = (" and then ".join(one.releases) for one in (run, first))
    if mine and theirs and mine != theirs:
        yield f"{run.name} was made by GridAccord {mine}, but {first.name} by {theirs}; this alone can change figures"
    elif run is first and len(run.releases) > 1:
        yield f"{run.name} was made by GridAccord {mine}; its intervals may follow different models"
    elif run is not first and mine == theirs == _UNNUMBERED:
        yield f"{first.name} and {run.name} may be of different releases, because all before 0.4.0 are named {mine}"
    if run.solver and first.solver and run.solver != first.solver:
        yield f"{run.name} was solved by {run.solver}, but {first.name} by {first.solver}; ties may end differently"


def compare_runs(folders: Sequence[Path]) -> Comparison:
    """Read the figures of runs and studies. A sweep stands for all its studies. Raises GridAccordError."""
    variants = [variant for folder in folders for variant in _variants(folder)]
    paths = [path for _, path in variants]
    if len(paths) < 2 or len(set(paths)) < len(paths):
        raise RunError("give the folders of two or more runs or studies, each of them once")
    common = Path(os.path.commonpath([path.parent for path in paths]))
    return Comparison(tuple(_read(folder, str(path.relative_to(common))) for folder, path in variants))


def _variants(folder: Path) -> list[tuple[Path, Path]]:
    """Return the folders to read, each with a path that names it. The studies of a sweep are named by their rows."""
    rows = [(study, folder.resolve() / f"row {number}") for number, study in enumerate(studies_of_sweep(folder))]
    return rows or [(folder, folder.resolve())]


def _read(folder: Path, name: str) -> RunFigures:
    adequacy, warnings = adequacy_with_warnings(folder)
    if StudyFolder(folder).exists():
        return _with_adequacy(_study_figures(Overview.read(folder), name), adequacy, warnings)
    if adequacy and not (folder / FOLDER).exists():
        intervals = pd.DataFrame(columns=["hours", "price", "cost"], dtype=float)
        figures = RunFigures(name, False, {}, intervals, is_study=True, title=adequacy.name)
        return _with_adequacy(figures, adequacy, warnings)
    try:
        return _with_adequacy(_figures(folder, name), adequacy, warnings)
    except (OSError, KeyError, pa.ArrowException):
        remedy = "give the folder of a study, or write the tables of a run with `gridaccord report`"
        raise RunError(f"{folder}: tables are missing, damaged or of an earlier release; {remedy}") from None


def _with_adequacy(run: RunFigures, adequacy: Adequacy | None, warnings: Sequence[str]) -> RunFigures:
    if adequacy is None:
        return run
    values = {**run.values, **adequacy_values(adequacy)}
    return replace(run, values=values, adequacy=adequacy, warnings=(*run.warnings, *warnings))


def _study_figures(study: Overview, name: str) -> RunFigures:
    manifest = study.folder.manifest()
    hours = study.intervals["hours"]
    cost_per_h = study.by_region("production_cost").sum(axis=1) / hours
    prices = {f"lmp_weighted_{region}": totals["lmp_weighted"] for region, totals in study.regions.items()}
    return RunFigures(
        name,
        is_verified=False,
        values=study.totals | prices,
        intervals=pd.DataFrame({"hours": hours, "price": study.prices, "cost": cost_per_h}),
        releases=(manifest["versions"]["gridaccord"],),
        solver=f"highspy {manifest['versions']['highspy']}",
        is_study=True,
        title=manifest["name"],
        parts=manifest["parts"],
        regions=study.regions,
        warnings=tuple(study.folder.warnings()),
    )


def _figures(folder: Path, name: str) -> RunFigures:
    def table(title: str, *columns: str) -> pd.DataFrame:
        frame: pd.DataFrame = pq.read_table(folder / FOLDER / f"{title}.parquet", columns=list(columns)).to_pandas()
        return frame

    intervals = table("intervals", "interval", "duration_s", "coupled", "excluded", "production_cost_eur_per_h")
    intervals = intervals.set_index("interval")
    hours = intervals["duration_s"] / _SECONDS_PER_HOUR
    regions = table("regions", "interval", "region", _PRICE, "demand_mw")
    regions["demand_mwh"] = regions["demand_mw"] * regions["interval"].map(hours)
    dispatch, checks = table("dispatch", "interval", "profit_eur_per_h"), table("checks", "failures")
    profit = dispatch["profit_eur_per_h"] * dispatch["interval"].map(hours)
    is_congested = hours.index.isin(_congested(folder))
    is_whole = intervals["coupled"] & (intervals["excluded"].map(len) == 0)
    values: dict[str, float | None] = {
        "hours": float(hours.sum()),
        **production_totals(folder),
        "unit_profits_eur": float(profit.sum()) if profit.notna().any() else None,
        "tie_rent_eur": float(table("tie_lines", "rent_eur")["rent_eur"].sum()),
        "demand_mwh": float(regions["demand_mwh"].sum()),
        "congested_hours": float(hours[is_congested].sum()),
        "uncoupled_hours": float(hours[~is_whole].sum()),
        "lmp_weighted": _price(regions),
        **{f"lmp_weighted_{region}": _price(rows) for region, rows in regions.groupby("region", sort=False)},
    }
    prices: dict[Any, float | None] = {start: _price(rows) for start, rows in regions.groupby("interval")}
    by_interval = {
        "hours": hours,
        "price": pd.Series(prices, dtype=float),
        "cost": intervals["production_cost_eur_per_h"],
    }
    is_verified = bool(len(checks)) and not checks["failures"].any()
    manifest = RunFolder(folder).manifest() if (folder / "manifest.json").is_file() else {}
    made_by = tuple(releases_of(manifest)), str(manifest.get("solver", ""))
    return RunFigures(name, is_verified, values, pd.DataFrame(by_interval, intervals.index), *made_by)


def _congested(folder: Path) -> set[datetime]:
    files = {name: folder / FOLDER / f"{name}.parquet" for name in ("flows", *BINDING_TABLES)}
    return congested_intervals({name: pq.read_table(file) for name, file in files.items() if file.exists()})


def _price(regions: pd.DataFrame) -> float | None:
    known = regions.dropna(subset=[_PRICE, "demand_mwh"])
    return weighted_lmp(map(PricedDemand, known[_PRICE].tolist(), known["demand_mwh"].tolist()))
