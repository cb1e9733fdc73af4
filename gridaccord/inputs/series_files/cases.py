"""Gives a case the series that a scenario takes from files."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial, reduce
from hashlib import sha256
from threading import Lock
from typing import NamedTuple

import numpy as np
from cachetools import LRUCache, cached

from gridaccord.inputs.meter_files.units import unit_in
from gridaccord.inputs.series_files import codes
from gridaccord.inputs.series_files.column import Column, about_file, open_download, read_column
from gridaccord.inputs.series_files.curves import Curve, curve_of, joined
from gridaccord.inputs.series_files.keys import SeriesFile
from gridaccord.inputs.series_files.units import (
    PER_MWH,
    currencies_of,
    energies_mwh,
    likely_powers,
    likely_prices,
    powers_mw,
    price_unit_in,
    unit_for_each_mw,
    unit_warnings,
)
from gridaccord_base.diagnostics import Diagnostic, without
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from topology.arrays import FloatArray
from topology.codes import AVAILABLE_CAPPED
from topology.composites import POWER_OF_CIRCUITS, circuits_named
from topology.csv_folder.batteries import with_batteries_as_stores
from topology.csv_folder.layout import SERIES
from topology.csv_folder.series import is_power
from topology.errors import GridError
from topology.grid import ELECTRICITY, Case
from topology.plausibility import check_plausibility
from topology.series import DURATION, SECONDS_PER_HOUR, WHOLE_CASE, Key, Series
from topology.tables.text import read_bytes
from topology.varying import QUANTITIES, series_ids

_HOW_TO_SET = "add `{key}: {value}` to its entry under `series`"
_PRICE = "marginal_cost"
_ROUNDING = 1e-9
_TINY_SHARE = 0.01
"""A unit that never has this share of its power probably got the profile of one kW."""


class Period(NamedTuple):
    """The time that a study needs: from `start` on, so many `intervals` or `hours`. By default, it needs all."""

    start: datetime | None = None
    intervals: int | None = None
    hours: float | None = None

    def edges_s(self, series: Series) -> tuple[int, int]:
        """Return its start and its end among the intervals of these series."""
        starts_s = np.array(series.starts_s)
        first = min(int(np.searchsorted(starts_s, self.start.timestamp())), len(starts_s) - 1) if self.start else 0
        ends_s = (starts_s + series.durations_s)[first:]
        if self.hours is not None:
            ends_s = ends_s[: 1 + np.searchsorted(ends_s, starts_s[first] + self.hours * SECONDS_PER_HOUR)]
        return int(starts_s[first]), int(ends_s[: self.intervals if self.hours is None else None][-1])


_WHOLE_TIME = Period()
_KEPT_VALUES = 2_000_000
"""The parsed columns are kept up to about 50 MB, with their times."""
_VALUES_PER_ENTRY = 100


class _Reading(NamedTuple):
    curve: Curve
    warnings: Sequence[Diagnostic]
    currencies: frozenset[str]


class _Source(NamedTuple):
    """The values of an entry, and the share of them that each series gets."""

    name: str
    curve: Curve
    shares: Mapping[Key, float]
    warnings: Sequence[Diagnostic]


def with_series_files(
    case: Case,
    entries: Sequence[SeriesFile],
    period: Period = _WHOLE_TIME,
    currency: str | None = None,
    numbers: Sequence[int] = (),
) -> Case:
    """Return the case with these series, for the time that all cover. Raises ConfigurationError, GridError.

    A file may have gaps outside the `period`. The case then ends at the nearest ones. Entries for the same series are
    joined. Prices that state another currency than the market's get a warning. If the entries are only some of a
    scenario's, errors name them by their `numbers`.
    """
    if not entries:
        return case
    pieces: dict[frozenset[Key], list[_Source]] = {}
    taken: set[Key] = set()
    for number, entry in zip(numbers or range(len(entries)), entries, strict=True):
        shares = _shares(case, entry, f"series[{number}]")
        for element, name in () if frozenset(shares) in pieces else sorted(taken & shares.keys()):
            raise ConfigurationError(f"series[{number}]: {element} of {name} is given twice; keep one of the entries")
        taken |= shares.keys()
        curve, warnings, currencies = _read(entry)
        if currency and entry.scale == 1 and (others := sorted(currencies - {currency})):
            problem = f"its prices are in {' and '.join(others)}, but were taken as {currency}"
            doubt = codes.SERIES_IN_OTHER_CURRENCY(problem, remedy=codes.SERIES_IN_OTHER_CURRENCY.remedy)
            warnings = (*warnings, about_file(entry.file.name, doubt))
        pieces.setdefault(frozenset(shares), []).append(_Source(entry.file.name, curve, shares, warnings))
    sources = [reduce(_joined, sorted(own, key=lambda piece: piece.curve.edges_s[0])) for own in pieces.values()]
    timed = _in_common_time(case, sources, taken)
    if any(source.curve.gaps for source in sources):
        sources = [_unbroken(source, *period.edges_s(timed.table)) for source in sources]
        timed = _in_common_time(case, sources, taken)
    from_s = np.array(timed.table.starts_s, dtype=np.int64)
    until_s = from_s + np.array(timed.table.durations_s, dtype=np.int64)
    columns = dict(timed.table.columns)
    notes: list[Diagnostic] = []
    for source in sources:
        means = source.curve.means(from_s, until_s)
        columns |= {key: means * share for key, share in source.shares.items()}
        notes += _warnings_within(source, *period.edges_s(timed.table))
        notes += (about_file(source.name, warning) for warning in _use_warnings(timed, source, means))
        if source.curve.is_finer(from_s, until_s):
            problem = "its values were averaged over the longer intervals of the case"
            notes.append(about_file(source.name, codes.SERIES_AVERAGED(problem)))
    if replaced := sorted(map(":".join, taken & case.table.columns.keys())):
        notes.append(codes.SERIES_REPLACED.counted("series of the case [is|are] replaced by files", replaced))
    merged = with_batteries_as_stores(replace(timed, series=Series(timed.table.times, columns)))
    outdated = {(doubt.code, doubt.subjects) for doubt in _doubts(case)}
    kept = [warning for warning in merged.diagnostics if (warning.code, warning.subjects) not in outdated]
    doubts = [doubt.changed(message=doubt.message.replace(SERIES, "the series")) for doubt in _doubts(merged)]
    return replace(merged, warnings=tuple(dict.fromkeys((*kept, *notes, *doubts))))


def described(entry: SeriesFile) -> str:
    """Return a line with which a user can check how a file was read. Raises GridError."""
    curve = _read(entry).curve
    owner = entry.id if entry.area is None else f"area {entry.area}"
    span = f"{curve.span} with gaps" if curve.gaps else curve.span
    line = f"{entry.element} of {owner}: {span}, {np.nanmin(curve.values):,g} to {np.nanmax(curve.values):,g}"
    energy_mwh = float(np.nan_to_num(curve.values) @ np.diff(curve.edges_s)) / SECONDS_PER_HOUR
    return f"{line} MW, {energy_mwh:,.10g} MWh" if is_power(entry.element) else line


def _joined(earlier: _Source, later: _Source) -> _Source:
    """Raise ConfigurationError if the two overlap."""
    spans = f"{earlier.name} has {earlier.curve.span}, and {later.name} has {later.curve.span}"
    if later.curve.edges_s[0] < earlier.curve.edges_s[-1]:
        element, name = min(later.shares)
        raise ConfigurationError(f"series: {element} of {name} is given twice ({spans}); give each time only once")
    refusal = partial(GridError, "series", "", f"there is a gap between two files: {spans}", "add an entry for it")
    curve = joined(earlier.curve, later.curve, refusal)
    return _Source(f"{earlier.name} + {later.name}", curve, later.shares, (*earlier.warnings, *later.warnings))


def _unbroken(source: _Source, from_s: int, until_s: int) -> _Source:
    if not source.curve.gaps:
        return source
    curve = source.curve.unbroken_around(from_s, until_s)
    warning = codes.SERIES_PARTLY_USED(f"it has gaps outside the period of the study, so only {curve.span} is read")
    return source._replace(curve=curve, warnings=(*source.warnings, about_file(source.name, warning)))


def _shares(case: Case, entry: SeriesFile, place: str) -> dict[Key, float]:
    ids = series_ids(case.grid, (*case.stores, *case.batteries))
    elements = [element for element in ids if QUANTITIES[element].owner != "interval"]
    if entry.element not in elements:
        problem = f"a file cannot give the series {entry.element}{suggestion(entry.element, elements)}"
        raise ConfigurationError(f"{place}.element: {problem}")
    if entry.id is not None:
        if entry.id not in ids[entry.element]:
            known = suggestion(entry.id, sorted(ids[entry.element]))
            raise ConfigurationError(f"{place}.id: there is no {QUANTITIES[entry.element].owner} {entry.id}{known}")
        circuits = circuits_named(case.grid, entry.id) if entry.element in POWER_OF_CIRCUITS else []
        shares = {(entry.element, line.id): len(circuits) ** POWER_OF_CIRCUITS[entry.element] for line in circuits}
        return shares or {(entry.element, entry.id): 1.0}
    loads = [bus for bus in case.grid.buses if bus.demand_mw > 0 and bus.carrier == ELECTRICITY]
    inside = [bus for bus in loads if entry.area in (bus.area, WHOLE_CASE)]
    if not inside:
        known = suggestion(str(entry.area), sorted({bus.area for bus in loads})) if loads else "; give an `id` instead"
        raise ConfigurationError(f"{place}.area: no bus of area {entry.area} has a constant demand{known}")
    total_mw = math.fsum(bus.demand_mw for bus in inside)
    return {(entry.element, bus.id): bus.demand_mw / total_mw for bus in inside}


def _read(entry: SeriesFile) -> _Reading:
    keys = entry.model_dump_json(exclude={"scale", "shift_years"})
    curve, warnings, currencies = _parsed(read_bytes(entry.file), keys)
    return _Reading(replace(curve, values=curve.values * entry.scale).shifted(entry.shift_years), warnings, currencies)


@cached(
    LRUCache(_KEPT_VALUES, lambda reading: len(reading.curve.values) + _VALUES_PER_ENTRY),
    lambda content, keys: (sha256(content).digest(), keys),
    Lock(),
)
def _parsed(content: bytes, keys: str) -> _Reading:
    """A sweep, a report and the periods of a plan ask for the same column many times."""
    entry = SeriesFile.model_validate_json(keys)
    download = open_download(content, str(entry.file), entry, _HOW_TO_SET)
    prefer = likely_prices if entry.element == _PRICE else likely_powers
    column = read_column(download, entry, prefer, allow_ambiguous=True)
    curve, notes = curve_of(column, _converted(column, entry), entry.fill_h)
    if entry.minutes:
        stated = curve
        curve = stated.in_steps(60 * entry.minutes)
        if not len(curve.values):
            raise column.table.error(None, f"covers no whole step of {entry.minutes} minutes", "leave out `minutes`")
        if np.ptp(curve.edges_s) < np.ptp(stated.edges_s):
            problem = f"only {curve.span} is used, which has whole steps of {entry.minutes} minutes"
            notes.append(codes.SERIES_PARTLY_USED(problem))
    warnings = (*column.warnings, *unit_warnings(column, entry), *(about_file(entry.file.name, note) for note in notes))
    return _Reading(curve, warnings, currencies_of(column) if entry.element == _PRICE else frozenset())


def _converted(column: Column, entry: SeriesFile) -> FloatArray:
    """Return the values in the unit of their quantity."""
    if is_power(entry.element):
        unit = entry.unit or (unit_for_each_mw(column) if entry.per_mw else None)
        return powers_mw(column, entry.model_copy(update={"unit": unit}))
    if entry.element in ("min_mwh", "max_mwh"):
        return energies_mwh(column, entry)
    if entry.unit:
        raise column.table.error(None, f"{entry.element} is no power or energy", "give a `scale` instead of `unit`")
    if entry.element == _PRICE and (price_unit := price_unit_in(column.label)):
        return column.values * PER_MWH[price_unit]
    if unit_in(column.label) not in (None, unit_in(entry.element)):
        raise column.table.error(None, f"{column.label!r} is not in the unit of {entry.element}", "convert it")
    return column.values


def _in_common_time(case: Case, sources: Sequence[_Source], taken: set[Key]) -> Case:
    """Return the case with its remaining series, in the intervals that all sources cover.

    If no series remains, an interval begins wherever a period of any source does.
    """
    first_s = max(source.curve.edges_s[0] for source in sources)
    last_s = min(source.curve.edges_s[-1] for source in sources)
    spans = [f"{source.name} has {source.curve.span}" for source in sources]
    remaining = {key: values for key, values in case.table.columns.items() if key not in taken}
    if remaining.keys() - {DURATION} or case.commitment.series:
        series = Series(case.table.times, remaining).completed(case.grid.name)
        spans.append(f"the case has series from {series.times[0]} to {series.times[-1]}")
        starts_s = np.array(series.starts_s)
        places = np.flatnonzero((starts_s >= first_s) & (starts_s + series.durations_s <= last_s)).tolist()
        if places:
            return _cut(case, series, slice(places[0], places[-1] + 1))
    elif first_s < last_s:
        edges_s = np.unique(np.concatenate([source.curve.edges_s for source in sources]).clip(first_s, last_s))
        series = Series(sources[0].curve.times(edges_s[:-1]))
        return replace(case, series=_lasting(series, np.diff(edges_s).tolist()))
    problem = f"the series have no time in common ({', '.join(dict.fromkeys(spans))})"
    raise ConfigurationError(f"series: {problem}; give files of the same period, or move one with `shift_years`")


def _cut(case: Case, series: Series, part: slice) -> Case:
    kept = Series(series.times[part], {key: values[part] for key, values in series.columns.items()})
    commitment = replace(case.commitment, series={key: values[part] for key, values in case.commitment.series.items()})
    warnings = case.warnings
    if kept.times != series.times:
        problem = f"the files cover only {len(kept.times):,} of the {len(series.times):,} intervals of the case"
        warnings += (codes.SERIES_PARTLY_USED(problem, [case.grid.name]),)
    return replace(case, series=_lasting(kept, series.durations_s[part]), commitment=commitment, warnings=warnings)


def _lasting(series: Series, durations_s: Sequence[int]) -> Series:
    """Return series whose intervals have these lengths."""
    if len({*series.durations_s, *durations_s}) == 1:
        return series
    return Series(series.times, {**series.columns, DURATION: np.array(durations_s) / SECONDS_PER_HOUR})


def _warnings_within(source: _Source, from_s: int, until_s: int) -> Iterator[Diagnostic]:
    """Yield the warnings of a source. Its filled gaps cast doubt only on a period that has one."""
    has_filled_gap = any(start_s < until_s and end_s > from_s for start_s, end_s in source.curve.filled_s)
    for warning in source.warnings:
        if warning.code == codes.SERIES_GAPS_FILLED.name and not has_filled_gap:
            yield codes.SERIES_GAPS_OUTSIDE_PERIOD(warning.message, warning.subjects)
        else:
            yield warning


def _use_warnings(case: Case, source: _Source, means: FloatArray) -> Iterator[Diagnostic]:
    used_h = sum(case.table.durations_s) / SECONDS_PER_HOUR
    whole_h = np.ptp(source.curve.edges_s) / SECONDS_PER_HOUR
    if used_h < whole_h:
        problem = f"only {used_h:,g} of its {whole_h:,g} hours are used, because other series lack the rest"
        yield codes.SERIES_PARTLY_USED(problem)
    peak_mw = source.curve.values.max()
    for unit in case.grid.resources:
        if ("available", unit.id) not in source.shares:
            continue
        if means.max() > unit.max_mw * (1 + _ROUNDING):
            cut_mwh = np.maximum(means - unit.max_mw, 0) @ np.array(case.table.durations_s) / SECONDS_PER_HOUR
            problem = f"it reaches {means.max():,g} MW, but {unit.id} has {unit.max_mw:,g}"
            problem += f", so {cut_mwh:,g} MWh are cut off"
            yield codes.SERIES_ABOVE_CAPACITY(problem, remedy=codes.SERIES_ABOVE_CAPACITY.remedy)
        if 0 < peak_mw < _TINY_SHARE * unit.max_mw:
            problem = f"it gives {unit.id} at most {peak_mw:g} of its {unit.max_mw:g} MW"
            yield codes.SERIES_FAR_BELOW_CAPACITY(problem, remedy=codes.SERIES_FAR_BELOW_CAPACITY.remedy)


def _doubts(case: Case) -> tuple[Diagnostic, ...]:
    try:
        # A file above a unit's capacity gets a warning of its own.
        return without(check_plausibility(replace(case, warnings=()), "series").diagnostics, AVAILABLE_CAPPED)
    except GridError as error:
        raise GridError("series", "", error.problem, f"{error.remedy}. Check `column`, `unit` and `scale`") from None
