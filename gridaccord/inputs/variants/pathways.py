"""The keys that turn a search for sizes into a plan: its periods, its rules and its alternatives."""

from __future__ import annotations

from itertools import pairwise
from pathlib import Path
from typing import Annotated, Self

from pydantic import Field, model_validator

from gridaccord.inputs.series_files.keys import SeriesFile
from gridaccord.inputs.variants.candidates import Year, YearlyCost
from gridaccord.inputs.variants.keys import Change
from gridaccord_base.settings import File, Strict

Number = Annotated[float, Field(allow_inf_nan=False)]
Names = Annotated[tuple[str, ...], Field(min_length=1)]
MOST_PERIODS = 50


class PlanPeriod(Strict):
    """Some years that are studied as one. A period is like the one before it, apart from the keys that it states."""

    year: Year
    """The first year of the period, in which its new capacity is built."""
    years: Annotated[int, Field(ge=1, le=200)] | None = None
    """The length of the last period. By default, it is that of the one before. Any other lasts until the next."""
    demand_factor: Annotated[float, Field(gt=0, le=1000)] | None = None
    """Replaces the scenario's `demand_factor`."""
    co2_limit_t: Annotated[float, Field(ge=0, allow_inf_nan=False)] | None = None
    """Replaces the scenario's `co2_limit_t`, which holds in each year."""
    co2_price: Annotated[float, Field(ge=0, le=100_000)] | None = None
    """Replaces the scenario's `co2_price`."""
    yearly_costs_per_mw: dict[str, YearlyCost] = Field(default_factory=dict)
    """By the id of a candidate: the yearly cost of what is built from this period on. Older capacity keeps its own."""
    changes: tuple[Change, ...] = ()
    """Further `changes`, such as the removal of a plant that retires, or a new cost of its fuel."""
    series: tuple[SeriesFile, ...] = ()
    """These replace the same `series` of the scenario."""
    weather: File | None = None
    """A file of weather years. By default, the period has those of `--weather`."""

    def with_paths_from(self, folder: Path) -> PlanPeriod:
        series = tuple(entry.model_copy(update={"file": (folder / entry.file).resolve()}) for entry in self.series)
        return self.model_copy(update={"series": series, "weather": self.weather and (folder / self.weather).resolve()})


class SizeRule(Strict):
    """Joins candidates. Give one of `sizes`, `cost_of` and `one_of`. Each id may be a pattern, such as `wind-*`."""

    name: str
    """What messages call the rule."""
    sizes: Annotated[dict[str, Number], Field(min_length=1)] | None = None
    """Limits the sum of these sizes, each times its factor. `{battery: 1, sun: -0.2}` with `at_least: 0` is a ratio."""
    cost_of: Names | None = None
    """Limits the yearly cost of the new capacity of these candidates. This is a budget."""
    one_of: Names | None = None
    """At most one of these candidates ever grows, as in a choice between two routes."""
    at_least: Number | None = None
    """The lower limit of `sizes` or `cost_of`."""
    at_most: Number | None = None
    """The upper limit of `sizes` or `cost_of`."""
    years: tuple[Year, ...] = ()
    """The periods in which the limits hold. By default, they hold in all."""

    @model_validator(mode="after")
    def _has_one_subject(self) -> Self:
        if sum(subject is not None for subject in (self.sizes, self.cost_of, self.one_of)) != 1:
            raise ValueError("give one of `sizes`, `cost_of` and `one_of`")
        has_limit = self.at_least is not None or self.at_most is not None
        if self.one_of and (has_limit or self.years):
            raise ValueError("`one_of` holds for the whole plan; leave out `at_least`, `at_most` and `years`")
        if not (self.one_of or has_limit):
            raise ValueError("the rule limits nothing; give `at_least` or `at_most`")
        return self


class Alternatives(Strict):
    """Asks for the least and the most of some sizes, among the plans that cost little more than the best."""

    of: Names
    """Ids of candidates. A pattern, such as `wind-*`, stands for the sum of a technology."""
    within: Annotated[float, Field(gt=0, lt=1)] = 0.05
    """The share of the least total cost that a plan may cost more. 0.05 is 5 %."""


def check_periods(periods: tuple[PlanPeriod, ...]) -> None:
    """Raise ValueError unless each period begins where the one before ends."""
    for number, (period, following) in enumerate(pairwise(periods)):
        if following.year <= period.year:
            raise ValueError(f"periods[{number + 1}]: {following.year} is not after {period.year}; sort the periods")
        if period.years not in (None, following.year - period.year):
            raise ValueError(f"periods[{number}]: it lasts until {following.year}; leave out its `years`")
