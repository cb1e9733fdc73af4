"""The figures by which runs are compared. They come from the tables of each run, the versions from its manifest."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from actors.fleet.area_price import PricedDemand, weighted_lmp
from gridaccord.report.lines import BINDING_TABLES, congested_intervals
from gridaccord.results.errors import RunError
from gridaccord.results.production import production_totals
from gridaccord.results.tables import FOLDER
from gridaccord.runner.run_folder import RunFolder, releases_of

_SECONDS_PER_HOUR = 3600
_UNNUMBERED = "0.1.0"
_PRICE = "lmp_weighted_eur_per_mwh"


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
    Figure("unit_profits_eur", "profit of units", "EUR"),
    Figure("tie_rent_eur", "rent of tie-lines", "EUR"),
    Figure("demand_mwh", "served demand", "MWh", 1),
    Figure("shed_mwh", "shed demand", "MWh", 1),
    Figure("curtailed_mwh", "curtailed", "MWh", 1),
    Figure("congested_hours", "time with congestion", "h", 2),
    Figure("uncoupled_hours", "time without all regions", "h", 2),
    Figure("lmp_weighted", "price", "EUR/MWh", 2),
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


@dataclass(frozen=True)
class Comparison:
    """Runs with their figures. Differences refer to the first run."""

    runs: tuple[RunFigures, ...]

    @property
    def figures(self) -> list[Figure]:
        """The figures of all runs, then the price of each region."""
        keys = dict.fromkeys(key for run in self.runs for key in run.values if key.startswith("lmp_weighted_"))
        return [
            *_FIGURES,
            *([Figure("co2_t", "CO2", "t", 1)] if any("co2_t" in run.values for run in self.runs) else []),
            *(Figure(key, f"price in {key.removeprefix('lmp_weighted_')}", "EUR/MWh", 2) for key in keys),
        ]

    def cells(self, figure: Figure) -> list[tuple[str, str]]:
        """Return the value of a figure in each run, and its difference from the first run, as texts."""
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
            if not run.is_verified:
                found.append(f"{run.name} is not verified; `gridaccord report` lists the reasons")
            if not run.intervals["hours"].equals(first.intervals["hours"]):
                found.append(f"{run.name} has other intervals than {first.name}, so their totals are not comparable")
            found.extend(_other_code(first, run))
        return found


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
    """Read the figures of runs. Raises RunError."""
    paths = [folder.resolve() for folder in folders]
    if len(paths) < 2 or len(set(paths)) < len(paths):
        raise RunError("give the folders of two or more runs, each of them once")
    common = Path(os.path.commonpath([path.parent for path in paths]))
    return Comparison(
        tuple(_read(*one) for one in zip(folders, (str(p.relative_to(common)) for p in paths), strict=True))
    )


def _read(folder: Path, name: str) -> RunFigures:
    try:
        return _figures(folder, name)
    except (OSError, KeyError, pa.ArrowException):
        remedy = "give the folder of a run, and write its tables with `gridaccord report`"
        raise RunError(f"{folder}: tables are missing, damaged or of an earlier release; {remedy}") from None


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
