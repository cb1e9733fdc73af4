"""The `candidates` of a scenario: entries like those of `changes`, whose size a study chooses."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import count, islice, pairwise
from math import floor, fsum, isclose
from typing import Annotated, Any

import numpy as np
from pydantic import Field, model_validator

from gridaccord.inputs.series_files.keys import SeriesFile
from gridaccord.inputs.variants import codes
from gridaccord.inputs.variants.cases import with_changes
from gridaccord.inputs.variants.elements import original_of
from gridaccord.inputs.variants.keys import Amount, Change
from gridaccord.inputs.variants.lines import CircuitChange
from gridaccord.inputs.variants.links import directions_of, whole_link
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict
from gridaccord_base.text import suggestion
from topology.composites import circuits_named
from topology.errors import GridError
from topology.expansion import Candidate, Expansion
from topology.grid import Branch, Case
from topology.units import W_PER_MW

KEY = "candidates"
_SIZE_KEYS = {
    "line": ("rating_mw",),
    "link": ("max_mw",),
    "unit": ("max_mw",),
    "store": ("discharge_mw", "charge_mw", "max_mwh"),
}
"""These keys are in proportion to the size, which is the first of them."""
_IN_PROPORTION = {
    "unit": ("available", "must_take"),
    "link": ("link_min", "link_max"),
    "line": ("rating", "reverse_rating"),
    "store": ("charge_mw", "discharge_mw", "min_mwh", "max_mwh"),
    "energy": ("min_mwh", "max_mwh"),
}
"""The series that follow the size of each kind of candidate."""
_POWERS = (*_IN_PROPORTION["unit"], *_IN_PROPORTION["link"], *_IN_PROPORTION["line"])
_OWN_KEYS = ("yearly_cost_per_mw", "least_mw", "module_mw", "circuits", "cost_steps", "first_year", "lifetime_years")
_OF_CIRCUIT = ("reactance_pu", "resistance_pu")
_MOST_CIRCUITS = 100
_ROUNDING_SHARE = 1e-6
YearlyCost = Annotated[float, Field(ge=0, le=1e15, allow_inf_nan=False)]
Year = Annotated[int, Field(ge=1900, le=2300)]


class CostStep(Strict):
    from_mw: Amount
    """The total size at which this step begins."""
    yearly_cost_per_mw: YearlyCost
    """The cost of each MW beyond that size. It may be higher or lower than before."""


class CandidateEntry(Change):
    """Adds or enlarges an element. The entry describes its largest size: `max_mw`, `rating_mw` or `discharge_mw`."""

    yearly_cost_per_mw: YearlyCost
    """The annuity and upkeep of each new MW. For a store, it includes the capacity that comes with a MW."""
    least_mw: Amount | None = None
    """The smallest size. By default, this is the existing size. Below that, each closed MW saves its yearly cost."""
    module_mw: Annotated[float, Field(gt=0, allow_inf_nan=False)] | None = None
    """Builds only whole modules of this size. A module below one watt is none, because a market counts whole watts."""
    circuits: bool = False
    """Makes each module of a line a whole circuit. It has the given `reactance_pu`, or else that of an existing one."""
    cost_steps: tuple[CostStep, ...] = ()
    """Other costs for larger sizes. They follow a period's `yearly_costs_per_mw` in proportion."""
    first_year: Year | None = None
    """With `periods`, the candidate can first grow in the first period that begins in this year or later."""
    lifetime_years: Annotated[float, Field(gt=0, allow_inf_nan=False)] | None = None
    """With `periods`, new capacity retires after these years, and costs nothing then. By default, it lasts."""

    @model_validator(mode="after")
    def _states_its_largest_size(self) -> CandidateEntry:
        if self.remove or self.kind == "bus" or self.change == "store":
            raise ValueError(
                "a candidate adds a line, link, unit or store, or changes the size of one of the first three"
            )
        keys = _SIZE_KEYS[self.kind]
        if any(key not in self.values for key in keys) or self.largest_mw <= 0:
            raise ValueError(f"give the largest size of this {self.kind}, above 0: {', '.join(keys)}")
        least_module_mw = max(self.largest_mw / _MOST_CIRCUITS, 1 / W_PER_MW)
        if self.circuits and not (self.kind == "line" and (self.module_mw or 0) >= least_module_mw):
            remedy = f"give a `module_mw` of at least {least_module_mw:g}"
            raise ValueError(f"`circuits` needs a line of at most {_MOST_CIRCUITS} modules; {remedy}")
        allowed = (*keys, *_OF_CIRCUIT) if self.circuits else keys
        if self.change and (others := [key for key in self.values if key not in allowed]):
            raise ValueError(f"a candidate changes only a size; give {others[0]} under `changes`")
        if self.initial_mwh is not None:
            raise ValueError("a new store ends as it begins, and the study chooses that level; leave out initial_mwh")
        if (self.least_mw or 0) > self.largest_mw:
            raise ValueError(f"least_mw is above the largest size; lower it, or raise {keys[0]}")
        edges_mw = (*(step.from_mw for step in self.cost_steps), self.largest_mw)
        if any(low_mw >= high_mw for low_mw, high_mw in pairwise(edges_mw)):
            raise ValueError(f"each step of the cost must begin above the one before, and below {keys[0]}")
        return self

    def costing(self, yearly_cost_per_mw: float) -> CandidateEntry:
        """Return the entry with another cost. Its further steps change in proportion, unless the first was free."""
        factor = yearly_cost_per_mw / self.yearly_cost_per_mw if self.yearly_cost_per_mw else 1.0
        steps = tuple(
            CostStep(from_mw=step.from_mw, yearly_cost_per_mw=step.yearly_cost_per_mw * factor)
            for step in self.cost_steps
        )
        return self.model_copy(update={"yearly_cost_per_mw": yearly_cost_per_mw, "cost_steps": steps})

    @property
    def values(self) -> dict[str, Any]:
        return {key: value for key, value in super().values.items() if key not in _OWN_KEYS}

    @property
    def largest_mw(self) -> float:
        return float(self.values[_SIZE_KEYS[self.kind][0]])

    def resized(self, size_mw: float) -> Change:
        """Return the entry that gives the element another size. Without a size, it is removed."""
        if not size_mw:
            return Change(remove=self.kind, id=self.id)
        values = {key: self.values[key] * size_mw / self.largest_mw for key in _SIZE_KEYS[self.kind]}
        return Change(change=self.kind, id=self.id, **values)


def check_not_extendable(case: Case, changes: Iterable[Change]) -> None:
    """Raise ConfigurationError if an entry starts from a candidate of PyPSA, whose size differs between studies."""
    kinds = {"energy": "store"}
    parts = {
        (kinds.get(candidate.kind, candidate.kind), part) for candidate in _of_case(case) for part in candidate.parts
    }
    for change in changes:
        if (change.kind, change.original) in parts:
            problem = f"{change.kind} {change.original} is extendable, so no entry can change or copy it"
            raise ConfigurationError(f"extendable: {problem}; do that in the PyPSA network")


def check_not_changed(entries: Iterable[CandidateEntry], changes: Sequence[Change]) -> None:
    """Raise ConfigurationError if `changes` alter a new candidate, whose entry would then no longer describe it."""
    new = {(entry.kind, entry.id) for entry in entries if entry.add}
    for number, change in enumerate(changes):
        if not change.add and (change.kind, change.id) in new:
            problem = f"{change.kind} {change.id} is a new candidate"
            remedy = f"edit its entry under `{KEY}`, or its `sizes`; a period's `series` can give it another fuel cost"
            raise ConfigurationError(f"changes[{number}]: {problem}; {remedy}")


def at_case_sizes(
    case: Case, series: Sequence[SeriesFile], entries: Iterable[CandidateEntry], numbers: Sequence[int] = ()
) -> list[SeriesFile]:
    """Return the series for the sizes that the candidates have in this case. Raises ConfigurationError.

    A file gives the limits for each MW if its entry says so, and always for a candidate of PyPSA. If the series are
    only some of a scenario's, errors name them by their `numbers`.
    """
    sizes = _sizes_of_series_per_mw(case, series, entries)
    scaled = []
    for number, entry in enumerate(series):
        if entry.per_mw and number not in sizes:
            problem = (
                f"`per_mw` needs a limit of a candidate, but `{entry.element}` of {entry.id or entry.area} is none"
            )
            place = f"series[{numbers[number] if numbers else number}]"
            raise ConfigurationError(f"{place}: {problem}; give the size as `scale` instead")
        scaled.append(entry.model_copy(update={"scale": entry.scale * sizes.get(number, 1.0)}))
    return scaled


def _sizes_of_series_per_mw(
    case: Case, series: Sequence[SeriesFile], entries: Iterable[CandidateEntry]
) -> dict[int, float]:
    """Return the size in the case for each series that is given for each MW, by its number."""
    extendable = {
        (quantity, part): candidate.size
        for candidate in _of_case(case)
        for quantity in _IN_PROPORTION[candidate.kind]
        for part in candidate.parts
    }
    of_entries = {(quantity, entry.id): entry for entry in entries for quantity in _IN_PROPORTION[entry.kind]}
    sizes = {}
    for number, file in enumerate(series):
        key = file.element, file.id or ""
        if key in extendable:
            sizes[number] = extendable[key]
        elif file.per_mw and (entry := of_entries.get(key)):
            new_mw = entry.module_mw if entry.circuits else entry.largest_mw
            sizes[number] = (entry.add and new_mw) or _candidate(case, entry).existing
    return sizes


def scaled_by_bounds(series: Sequence[SeriesFile], entries: Iterable[CandidateEntry]) -> Iterator[Diagnostic]:
    """Yield a note if a looser bound would make a new element's series smaller for each MW."""
    whole = {(file.element, file.id) for file in series if not file.per_mw}
    new = (entry for entry in entries if entry.add and not entry.circuits)
    if ids := [entry.id for entry in new if any((name, entry.id) in whole for name in _IN_PROPORTION[entry.kind])]:
        problem = (
            "[candidate has its|candidates have their] series at the largest size, so a higher bound lowers each MW"
        )
        yield codes.SERIES_AT_BOUND.counted(problem, ids, codes.SERIES_AT_BOUND.remedy)


def check_series_per_mw(case: Case, series: Sequence[SeriesFile], entries: Iterable[CandidateEntry]) -> None:
    """Raise ConfigurationError if a file has the whole power of a candidate, instead of that of each MW."""
    for number, size_mw in _sizes_of_series_per_mw(case, series, entries).items():
        entry = series[number]
        values_mw = case.table.columns.get((entry.element, entry.id or ""))
        if entry.element in _POWERS and values_mw is not None and np.nanmax(np.abs(values_mw)) > 2 * size_mw:
            reason = "has `per_mw`" if entry.per_mw else "is extendable"
            problem = f"{entry.id} {reason}, so its `{entry.element}` is for each MW of its size, but exceeds 2"
            raise ConfigurationError(f"{entry.file}: {problem}; give shares, or divide by its size with `scale`")


def _of_case(case: Case) -> tuple[Candidate, ...]:
    return case.expansion.candidates if case.expansion else ()


def with_new_elements(case: Case, entries: Mapping[int, CandidateEntry]) -> Case:
    """Return the case with the elements that these entries add, at their largest sizes. Raises GridError.

    A new store is cyclic, so that its first energy is no gift. A new line copies no limit of its angle.
    A line of whole `circuits` has only the first of them.
    """
    added = {number: entry for number, entry in entries.items() if entry.add}
    if not added:
        return case
    changes = {number: Change(**entry.model_dump(exclude=set(_OWN_KEYS))) for number, entry in added.items()}
    for number, entry in added.items():
        if entry.circuits:
            like = next((line.id for line in circuits_named(case.grid, entry.like or "") if entry.like), entry.like)
            own: dict[str, Any] = entry.values | {"rating_mw": entry.module_mw}
            changes[number] = CircuitChange(add="line", id=entry.id, like=like, line=entry.id, **own)
    case = with_changes(case, changes, KEY)
    new = {(entry.kind, entry.id) for entry in added.values() if not entry.max_angle_deg}
    stores = tuple(store._replace(cyclic=True) if ("store", store.id) in new else store for store in case.stores)
    branches = tuple(
        replace(line, angle_min_deg=None, angle_max_deg=None) if ("line", line.circuit_of or line.id) in new else line
        for line in case.grid.branches
    )
    return replace(case, stores=stores, grid=replace(case.grid, branches=branches))


def with_sizes(case: Case, entries: Mapping[int, CandidateEntry], sizes: Mapping[str, float] | None) -> Case:
    """Return a case `with_new_elements` at these sizes, or for a search. Raises ConfigurationError, GridError."""
    expansion = case.expansion or Expansion()
    candidates = {candidate.id: candidate for candidate in expansion.candidates}
    resized = {}
    for number, entry in entries.items():
        if entry.id in candidates:
            remedy = "give another id, or one entry with `cost_steps`"
            raise ConfigurationError(f"{KEY}[{number}]: two candidates have the id {entry.id}; {remedy}")
        try:
            candidate = _candidate(case, entry)
        except GridError as error:
            raise GridError(f"{KEY}[{number}]", "", error.problem, error.remedy) from None
        size_mw = candidate.size if sizes is None else sizes.get(entry.id, candidate.existing)
        if entry.circuits:
            case, candidate = _with_circuits(case, number, entry, candidate, size_mw if sizes is not None else None)
        candidates[entry.id] = candidate._replace(size=size_mw)
        if not entry.circuits and size_mw != (entry.largest_mw if entry.add else candidate.existing):
            resized[number] = entry.resized(size_mw)
    for name in sizes or ():
        if name not in candidates:
            remedy = suggestion(name, candidates) if candidates else "; add `candidates` or `extendable`"
            raise ConfigurationError(f"sizes: there is no candidate {name}{remedy}")
    if not entries:
        return case
    return replace(with_changes(case, resized, KEY), expansion=expansion._replace(candidates=(*candidates.values(),)))


def _with_circuits(
    case: Case, number: int, entry: CandidateEntry, candidate: Candidate, size_mw: float | None
) -> tuple[Case, Candidate]:
    """Return the case and the candidate with a branch for each module. Those beyond a given size are out of service."""
    module_mw = candidate.module
    most = floor((candidate.most - candidate.existing) / module_mw + _ROUNDING_SHARE)
    built = most if size_mw is None else round((size_mw - candidate.existing) / module_mw)
    if size_mw is not None and not (
        0 <= built <= most and isclose(size_mw, candidate.existing + built * module_mw, rel_tol=_ROUNDING_SHARE)
    ):
        whole = f"{candidate.existing:,g} MW and up to {most} circuits of {module_mw:,g} MW"
        raise ConfigurationError(f"sizes: line {entry.id} cannot have {size_mw:,g} MW; give {whole}")
    taken = {line.id for line in case.grid.branches}
    unused = (name for place in count(2) if (name := f"{entry.id}:{place}") not in taken)
    names = [entry.id if entry.add else next(unused), *islice(unused, most - 1)]
    first = next(line.id for line in circuits_named(case.grid, entry.id) if line.in_service)
    values = {key: value for key, value in entry.values.items() if key in _OF_CIRCUIT}
    values["rating_mw"] = module_mw
    changes = [
        CircuitChange(add="line", id=name, like=first, line=entry.id, **values) for name in names if name != first
    ]
    changes += (CircuitChange(remove="line", id=name, line=entry.id) for name in names[built:])
    for change in changes:
        case = with_changes(case, {number: change}, KEY)
    return case, candidate._replace(circuits=tuple(names))


def _candidate(case: Case, entry: CandidateEntry) -> Candidate:
    """Return the candidate with the size that it has in the case of a search. Raises GridError."""
    grid = case.grid
    parts: tuple[str, ...] = (entry.id,)
    existing_mw = 0.0
    if entry.kind == "line":
        circuits: Sequence[Branch | None] = circuits_named(grid, entry.id)
        circuits = circuits or [original_of(grid.branches, entry)]
        lines = [line for line in circuits if line and line.in_service]
        existing_mw = fsum(line.ratings.normal_mw or 0.0 for line in lines)
    elif entry.kind == "link":
        if entry.change:
            original_of(grid.links, entry)
        parts = tuple(link.id for link in directions_of(grid, entry.id))
        existing_mw = whole_link(grid, entry.id).max_mw
    elif entry.change and (unit := original_of(grid.resources, entry)):
        existing_mw = unit.max_mw
    if entry.add:
        existing_mw = 0.0
    elif not 0 < existing_mw <= entry.largest_mw * (1 + _ROUNDING_SHARE):
        problem = f"{entry.kind} {entry.id} has {f'{existing_mw:,g} MW' if existing_mw > 0 else 'no size'} already"
        raise GridError("", "", problem, f"give a higher {_SIZE_KEYS[entry.kind][0]}, or add a new {entry.kind}")
    module_mw = entry.module_mw or 0.0
    # Below its existing size, a plant or link saves its yearly cost for each MW that is closed.
    least_mw = existing_mw if entry.least_mw is None else entry.least_mw
    if entry.kind == "line" and least_mw < existing_mw * (1 - _ROUNDING_SHARE):
        problem = f"line {entry.id} has {existing_mw:,g} MW, and a search cannot take down an existing line"
        raise GridError("", "", problem, "raise least_mw, or remove the line under `changes` and add a new one")
    lowest_mw = min(least_mw, existing_mw)
    if module_mw > entry.largest_mw * (1 + _ROUNDING_SHARE) - lowest_mw:
        problem = f"no module fits between {lowest_mw:,g} MW and the largest size of {entry.largest_mw:,g} MW"
        raise GridError("", "", problem, f"lower module_mw, or raise {_SIZE_KEYS[entry.kind][0]}")
    is_optional = entry.add == "line" and not least_mw
    assert entry.kind != "bus"
    return Candidate(
        entry.id,
        entry.kind,
        parts,
        size=entry.largest_mw,
        existing=existing_mw,
        least=least_mw,
        most=max(entry.largest_mw, least_mw),
        cost=entry.yearly_cost_per_mw,
        module=module_mw if module_mw * W_PER_MW >= 1 else 0.0,
        module_base=existing_mw,
        is_optional=is_optional,
        cost_steps=tuple((step.from_mw, step.yearly_cost_per_mw) for step in entry.cost_steps),
        first_year=entry.first_year,
        lifetime_years=entry.lifetime_years,
    )
