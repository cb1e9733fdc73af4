"""The figures by which runs and studies are compared. They come from their tables, the versions from manifests."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from math import isclose
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd
import pyarrow as pa

from gridaccord.audit.errors import RunError
from gridaccord.figures.definitions import FIGURES, MONEY, PRICE
from gridaccord.figures.gains import GROUPS, Gains, RegionTotals, gains
from gridaccord.figures.overview import Overview
from gridaccord.report.compare import codes
from gridaccord.report.compare.adequacy import adequacy_changes, adequacy_values, indices
from gridaccord.report.compare.gains import has_surpluses, regions_with_other_loads
from gridaccord.report.compare.inputs import Difference, differences
from gridaccord.report.incidents import read_diagnostics
from gridaccord.results.overview import read_table, run_overview
from gridaccord.results.table_files import FOLDER
from gridaccord.runs.run_folder import CASE_FILES, RunFolder, releases_of
from gridaccord.scenario.codes import STORE_TIME
from gridaccord.scenario.reading import read_scenario
from gridaccord.studies.adequacy.folder import AdequacyFolder, adequacy_with_warnings
from gridaccord.studies.adequacy.result import Adequacy
from gridaccord.studies.codes import UNVERIFIED_RUN
from gridaccord.studies.parts.inputs import market_identity
from gridaccord.studies.study_folder.cost_errors import (
    CostErrors,
    doubt_about,
    first_energy_warnings,
    in_saving,
    saving_errors,
    store_plan_warnings,
)
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.study_folder.overview import StoredStudy, studies_of_sweep
from gridaccord_base.diagnostics import (
    Diagnostic,
    note_texts,
    warning_texts,
)
from gridaccord_base.errors import GridAccordError

_UNNUMBERED = "0.1.0"
_MINOR_COSTS = ("flexed_cost_eur", "stored_value_eur", "withdrawal_value_eur", "shed_cost_eur")


class Figure(NamedTuple):
    key: str
    label: str
    unit: str
    digits: int = 0


class Saving(NamedTuple):
    """The fall of the total cost against the first study. Runs and older studies state no error."""

    saving: float
    saving_error: float | None = None
    errors: Mapping[str, float] | None = None
    doubt: Diagnostic | None = None


def _chosen(*names: str, digits: int = 0) -> Iterator[Figure]:
    return (Figure(FIGURES[name].key, FIGURES[name].label, FIGURES[name].unit, digits) for name in names)


_ROWS = (
    Figure("hours", "length", "h", 2),
    *_chosen("production_cost", "flexed_cost", "stored_value", "withdrawal_value", "shed_cost", "total_cost"),
    *_chosen("unit_profits"),
    Figure("tie_rent_eur", "rent of tie-lines", MONEY),
    *_chosen("demand_mwh", "shed_mwh", "curtailed_mwh", digits=1),
    *_chosen("congested_hours", digits=2),
    Figure("uncoupled_hours", "time without all regions", "h", 2),
    *_chosen("lmp_weighted", digits=2),
    *_chosen("co2_t", digits=1),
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
    """A study is a simulation without chains. Only a study has a title and parts."""
    title: str = ""
    parts: int = 0
    regions: RegionTotals = field(default_factory=dict)
    adequacy: Adequacy | None = None
    diagnostics: tuple[Diagnostic, ...] = ()
    currency: str = "EUR"
    case_times: tuple[str, ...] = ()
    """Times from which the case has their UTC offsets."""
    inputs: Mapping[str, Any] | None = None
    """The keys, with a hash for each file. It is None if they are unknown."""
    cost_errors: CostErrors | None = None
    loop_flow_payments: Mapping[str, float] = field(default_factory=dict)

    @property
    def is_in_store_time(self) -> bool:
        """True if the weighting of stores has set the lengths of the study's intervals."""
        return any(diagnostic.code == STORE_TIME.name for diagnostic in self.diagnostics)

    @property
    def has_case_times(self) -> bool:
        """False if release 0.7.0 has stored the times of the stores. Only its diagnostic has no subject."""
        return all(diagnostic.subjects for diagnostic in self.diagnostics if diagnostic.code == STORE_TIME.name)

    def has(self, figure: Figure) -> bool:
        """Return whether a figure needs a row. The parts of the total cost that are zero need none."""
        if figure.key in _MINOR_COSTS:
            return self.values.get(figure.key, 0) != 0
        return figure.key in self.values


@dataclass(frozen=True)
class Comparison:
    """Runs with their figures. Differences refer to the first run."""

    runs: tuple[RunFigures, ...]

    @property
    def currency(self) -> str:
        """The currency of all runs, or the list of their currencies."""
        return " or ".join(dict.fromkeys(run.currency for run in self.runs if run.intervals.size)) or "EUR"

    @property
    def figures(self) -> list[Figure]:
        """The figures that any run has, then the price of each region, then adequacy."""
        keys = dict.fromkeys(key for run in self.runs for key in run.values if key.startswith("lmp_weighted_"))
        sampled = {key: index for run in self.runs for key, index in indices(run.adequacy).items()}
        rows = [
            *(figure for figure in _ROWS if any(run.has(figure) for run in self.runs)),
            *(Figure(key, f"price in {key.removeprefix('lmp_weighted_')}", PRICE, 2) for key in keys),
            *(Figure(key, index.label, index.unit, 2) for key, index in sampled.items()),
        ]
        return [row._replace(unit=row.unit.replace(MONEY, self.currency)) for row in rows]

    @cached_property
    def gains(self) -> dict[str, Gains]:
        """The gains of each run or study that has the period, the currency and the regions of the first one."""
        if not self.runs:
            return {}
        first, *others = self.runs
        return {
            run.name: gains(first.regions, run.regions, (first.loop_flow_payments, run.loop_flow_payments))
            for run in others
            if has_surpluses(first.regions)
            and has_surpluses(run.regions)
            and run.regions.keys() == first.regions.keys()
            if _has_same_period(first, run) and run.currency == first.currency
        }

    @cached_property
    def savings(self) -> dict[str, Saving]:
        """The saving of each run or study that has `gains`."""
        return {
            run.name: _saving(self.runs[0], run, self.gains[run.name]) for run in self.runs if run.name in self.gains
        }

    @cached_property
    def differences(self) -> dict[str, list[Difference]]:
        """The inputs of each run or study that differ from those of the first one, if both are known."""
        first, *others = self.runs
        return {run.name: differences(first.inputs, run.inputs) for run in others if first.inputs and run.inputs}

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
        return warning_texts(self._about_results)

    @property
    def diagnostics(self) -> list[Diagnostic]:
        """The doubt about each saving, and the diagnostics behind the `warnings`."""
        doubts = (saving.doubt.at(name) for name, saving in self.savings.items() if saving.doubt)
        return [*doubts, *self._about_results]

    @cached_property
    def _about_results(self) -> list[Diagnostic]:
        """The diagnostics about the comparison, and then those of the results, each with the names that have it."""
        diagnostics = [diagnostic for run in self.runs for diagnostic in self._against_first(run)]
        for diagnostic in dict.fromkeys(diagnostic for run in self.runs for diagnostic in run.diagnostics):
            names = ", ".join(run.name for run in self.runs if diagnostic in run.diagnostics)
            diagnostics.append(in_saving(diagnostic).at(names))
        return diagnostics

    def _against_first(self, run: RunFigures) -> Iterator[Diagnostic]:
        first = self.runs[0]
        if not (run.is_verified or run.is_study):
            remedy = "`gridaccord report` lists the reasons"
            yield in_saving(UNVERIFIED_RUN(f"{run.name} is not verified", [run.name], remedy))
        if not _has_same_period(first, run):
            problem = f"{run.name} has other intervals than {first.name}, so their totals are not comparable"
            yield codes.OTHER_PERIOD(problem, [run.name])
        yield from _other_code(first, run)
        yield from _other_method(first, run)
        if run.name in self.gains and (regions := regions_with_other_loads(first.regions, run.regions)):
            problem = f"{run.name} has other loads than {first.name} in {', '.join(regions)}"
            yield codes.OTHER_LOADS(f"{problem}; its cost and gains count less consumption as a saving", [run.name])
        yield from _mixed_causes(first, run, self.differences.get(run.name, ()))
        yield from _doubts_about_stores(first, run, self.savings.get(run.name))

    @property
    def notes(self) -> list[str]:
        """The origin of the figures of studies."""
        notes = [f"{run.name}: {run.title}" for run in self.runs if run.is_study]
        notes += [f"{run.name}: {text}" for run in self.runs for text in note_texts(run.diagnostics)]
        if any(run.is_study for run in self.runs):
            notes.append("These studies are simulations. No chain has verified them.")
        if any(run.adequacy for run in self.runs):
            notes.append("Only LOLE and EENS count random outages. ± is one standard error.")
        return notes


def _saving(first: RunFigures, run: RunFigures, by_region: Gains) -> Saving:
    saving = sum(sum(groups.values()) for groups in by_region.values())
    if not (first.cost_errors and run.cost_errors):
        return Saving(saving)
    errors = saving_errors(first.cost_errors, run.cost_errors)
    settings = {**(first.inputs or {}), **(run.inputs or {})}
    return Saving(saving, sum(errors.values()), errors, doubt_about(saving, errors, settings))


def _mixed_causes(first: RunFigures, run: RunFigures, differing: Sequence[Difference]) -> Iterator[Diagnostic]:
    """Yield a warning if a saving may be taken for that of the `changes` alone."""
    keys = [difference.key for difference in differing if difference.changes_market]
    is_sweep = "study" in (first.inputs or {}) and "study" in (run.inputs or {})
    if "changes" in keys and len(keys) > 1 and not is_sweep:
        others = ", ".join(key for key in keys if key != "changes")
        problem = f"{run.name} differs from {first.name} not only in its `changes`, but also in {others}"
        remedy = "the saving includes all these differences, and `study --benefit` isolates the changes"
        yield codes.MIXED_CAUSES(problem, [run.name], remedy)


def _doubts_about_stores(first: RunFigures, run: RunFigures, saving: Saving | None) -> Iterator[Diagnostic]:
    if saving and saving.errors and saving.saving_error is not None:
        change = (run.values["stored_value_eur"] or 0.0) - (first.values["stored_value_eur"] or 0.0)
        texts = first_energy_warnings(saving.saving, saving.saving_error, change)
        texts += store_plan_warnings(saving.errors, {**(first.inputs or {}), **(run.inputs or {})})
        yield from (text.at(run.name) for text in texts)


def _estimate(values: Mapping[str, float | None], figure: Figure, sign: str = "") -> str:
    if figure.key not in values:
        return ""
    return f"{values[figure.key]:{sign}z,.{figure.digits}f} ± {values[f'{figure.key}_error']:,.{figure.digits}f}"


def _has_same_period(first: RunFigures, run: RunFigures) -> bool:
    """Two studies may divide the same period into intervals of different lengths."""
    coarse_h, fine_h = sorted((first.intervals["hours"], run.intervals["hours"]), key=len)
    if first.is_in_store_time != run.is_in_store_time and first.inputs and run.inputs:
        return first.inputs.get("start") == run.inputs.get("start") and isclose(coarse_h.sum(), fine_h.sum())
    if first.is_study and run.is_study and 0 < len(coarse_h) < len(fine_h):
        return bool(coarse_h.index.isin(fine_h.index).all()) and isclose(coarse_h.sum(), fine_h.sum())
    return coarse_h.to_dict() == fine_h.to_dict()


def _other_method(first: RunFigures, run: RunFigures) -> Iterator[Diagnostic]:
    """Yield the ways in which a study was made differently from the first one."""
    if run.regions and first.regions and run.regions.keys() != first.regions.keys():
        problem = f"{run.name} has other regions than {first.name}, so its gains are left out"
        yield codes.OTHER_REGIONS(problem, [run.name])
    if run.regions and first.regions and run.currency != first.currency:
        problem = (
            f"{run.name} counts money in {run.currency}, but {first.name} in {first.currency}; nothing is converted"
        )
        yield codes.OTHER_CURRENCY(problem, [run.name])
    if run.parts and first.parts and run.parts != first.parts:
        problem = f"{run.name} is divided into other parts than {first.name}; this alone can change figures"
        yield codes.OTHER_PARTS(problem, [run.name])
    if run.adequacy and first.adequacy:
        if not adequacy_changes(first.adequacy, run.adequacy):
            problem = (
                f"the adequacy of {run.name} covers another period than that of {first.name}, so it shows no change"
            )
            yield codes.OTHER_SAMPLES(problem, [run.name])
        elif run.adequacy.seed != first.adequacy.seed:
            problem = f"{run.name} has other outages than {first.name}; give both the same seed for smaller errors"
            yield codes.OTHER_SAMPLES(problem, [run.name])
        elif run.adequacy.sample_count != first.adequacy.sample_count:
            problem = f"{run.name} and {first.name} have different numbers of samples; changes use the common ones"
            yield codes.OTHER_SAMPLES(problem, [run.name])


def _other_code(first: RunFigures, run: RunFigures) -> Iterator[Diagnostic]:
    """Yield the ways in which other code, and not the scenario, may have changed the figures of a run."""
    mine, theirs = (" and then ".join(one.releases) for one in (run, first))
    if mine and theirs and mine != theirs:
        problem = (
            f"{run.name} was made by GridAccord {mine}, but {first.name} by {theirs}; this alone can change figures"
        )
        yield codes.OTHER_RELEASE(problem, [run.name])
    elif run is first and len(run.releases) > 1:
        problem = f"{run.name} was made by GridAccord {mine}; its intervals may follow different models"
        yield codes.OTHER_RELEASE(problem, [run.name])
    elif run is not first and mine == theirs == _UNNUMBERED:
        problem = f"{first.name} and {run.name} may be of different releases, because all before 0.4.0 are named {mine}"
        yield codes.OTHER_RELEASE(problem, [run.name])
    if run.solver and first.solver and run.solver != first.solver:
        problem = f"{run.name} was solved by {run.solver}, but {first.name} by {first.solver}; ties may end differently"
        yield codes.OTHER_SOLVER(problem, [run.name])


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
        run = _study_figures(StoredStudy.read(folder), name)
    elif adequacy and not (folder / FOLDER).exists():
        intervals = pd.DataFrame(columns=["hours", "price", "cost", "total_cost"], dtype=float)
        inputs = AdequacyFolder(folder).inputs()
        run = RunFigures(name, False, {}, intervals, is_study=True, title=adequacy.name, inputs=inputs)
    else:
        try:
            run = _figures(folder, name)
        except OSError, KeyError, pa.ArrowException:
            remedy = "give the folder of a study, or write the tables of a run with `gridaccord report`"
            raise RunError(f"{folder}: tables are missing, damaged or of an earlier release; {remedy}") from None
    values = {**run.values, **adequacy_values(adequacy)}
    return replace(run, values=values, adequacy=adequacy, diagnostics=(*run.diagnostics, *warnings))


def _total_cost(overview: Overview) -> pd.Series[float]:
    """Return the total cost in each interval. A study of release 0.5.0 has only the surpluses, which add up to it."""
    parts = [overview.by_region("total_cost")]
    if parts[0].empty:
        parts = [-overview.by_region(name) for name in GROUPS.values()]
    return pd.concat(parts, axis=1).sum(axis=1, skipna=False, min_count=1)


def _of_overview(overview: Overview, name: str, cost_per_h: pd.Series[float]) -> RunFigures:
    prices = {f"lmp_weighted_{region}": totals["lmp_weighted"] for region, totals in overview.region_totals.items()}
    by_interval = {"price": overview.prices, "cost": cost_per_h, "total_cost": _total_cost(overview) / overview.hours}
    return RunFigures(
        name,
        is_verified=False,
        values={"hours": float(overview.hours.sum()), **overview.keyed_totals, **prices},
        intervals=pd.DataFrame({"hours": overview.hours, **by_interval}),
        regions=overview.region_totals,
        currency=overview.currency,
    )


def _study_figures(study: StoredStudy, name: str) -> RunFigures:
    manifest = study.folder.manifest()
    overview = study.overview
    return replace(
        _of_overview(overview, name, overview.by_region("production_cost").sum(axis=1) / overview.hours),
        releases=(manifest["versions"]["gridaccord"],),
        solver=f"highspy {manifest['versions']['highspy']}",
        is_study=True,
        title=manifest["name"],
        parts=manifest["parts"],
        diagnostics=tuple(study.folder.diagnostics()),
        case_times=study.case_times,
        inputs=manifest["made_from"],
        cost_errors=study.folder.cost_errors(),
        loop_flow_payments=study.loop_flow_payments,
    )


def _inputs_of_run(folder: Path, manifest: Mapping[str, object]) -> dict[str, Any] | None:
    """Return the identity of a run's scenario. Up to release 0.5.0, it has the files of the case as they are now."""
    try:
        inputs: dict[str, Any] = market_identity(read_scenario(folder / "scenario.yaml"))
    except GridAccordError:
        return None
    return inputs | {"case": manifest.get(CASE_FILES, inputs["case"])}


def _figures(folder: Path, name: str) -> RunFigures:
    overview = run_overview(folder)
    columns = ("interval", "case_time", "coupled", "excluded", "production_cost_eur_per_h")
    intervals = read_table(folder, "intervals", *columns).set_index("interval")
    is_whole = intervals["coupled"] & (intervals["excluded"].map(len) == 0)
    of_chains = {
        "tie_rent_eur": float(read_table(folder, "tie_lines", "rent_eur")["rent_eur"].sum()),
        "uncoupled_hours": float(overview.hours[~is_whole].sum()),
    }
    failures = read_table(folder, "checks", "failures")["failures"]
    manifest = RunFolder(folder).manifest() if (folder / "manifest.json").is_file() else {}
    figures = _of_overview(overview, name, intervals["production_cost_eur_per_h"])
    return replace(
        figures,
        is_verified=bool(len(failures)) and not failures.any(),
        values={**figures.values, **of_chains},
        releases=tuple(releases_of(manifest)),
        solver=str(manifest.get("solver", "")),
        case_times=tuple(intervals["case_time"].dropna()),
        diagnostics=tuple(read_diagnostics(folder)),
        inputs=_inputs_of_run(folder, manifest),
    )
