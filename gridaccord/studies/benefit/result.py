"""The benefit of a project, its error and its shares, from the folders of its studies."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from math import isclose, sqrt
from statistics import fmean
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from scipy.special import stdtrit

from gridaccord.figures.codes import STORED_VALUE_ESTIMATE
from gridaccord.figures.gains import gains
from gridaccord.studies import codes
from gridaccord.studies.benefit.appraisal import HOURS_PER_YEAR, Costs, periods_per_year
from gridaccord.studies.benefit.assets import Use, action_of, described, use_of
from gridaccord.studies.benefit.periods import period_costs, sampled_hours, yearly_factors
from gridaccord.studies.benefit.repricing import repricing_of
from gridaccord.studies.benefit.variants import Pair
from gridaccord.studies.merging import merged
from gridaccord.studies.sizing.result import Sizing
from gridaccord.studies.study_folder.cost_errors import (
    doubt_about,
    first_energy_warnings,
    in_saving,
    saving_errors,
    store_plan_warnings,
)
from gridaccord.studies.study_folder.overview import StoredStudy
from gridaccord_base.diagnostics import (
    Diagnostic,
    records,
    warning_texts,
    without,
)
from topology.expansion import LEAP_DAY_SHARE

EFFECTS = (
    *("total_cost", "production_cost", "flexed_cost", "shed_cost", "stored_value", "withdrawal_value"),
    *("co2_t", "curtailed_mwh", "shed_mwh", "missing_mwh", "loss_mwh", "overload_mwh", "congested_hours"),
)
BOTH = "both"
WITHOUT = "without"
WITH = "with"
_PLACES = {BOTH: "in both studies", WITHOUT: "without the project", WITH: "with the project"}
_CONFIDENCE = 0.95


@dataclass(frozen=True, eq=False)
class Benefit:
    """What a project saves in the studied period. With weather years, each figure is the years' weighted mean."""

    name: str
    currency: str
    start: str
    """The start of the first interval, in UTC."""
    hours: float
    """The length of the studied period."""
    benefit: float
    """The total cost without the project, less that with it."""
    benefit_error: float
    """How far the true benefit can be from `benefit`. It is the sum of `errors`."""
    errors: Mapping[str, float] = field(repr=False)
    """The error by its source: `plans`, `horizon`, `stores`, `seams`, `rounding` and `samples`."""
    doubt: str = field(repr=False)
    """If the benefit is within its error: a sentence that says so, with the setting that narrows the error."""
    regions: pd.DataFrame = field(repr=False)
    """The gains of `consumers`, `producers`, `stores` and `congestion_rent` by region. They add up to `benefit`."""
    assets: pd.DataFrame = field(repr=False)
    """For each entry of `changes`: its `description`, `energy_mwh`, `utilization`, `full_hours` and `earnings`."""
    effects: pd.DataFrame = field(repr=False)
    """Figures such as `co2_t`, `without` and `with` the project, and their `change`."""
    years: pd.DataFrame = field(repr=False)
    """The `benefit` and `benefit_error` of each weather year, if there are any."""
    appraisal: Mapping[str, float] | None = field(repr=False)
    """With an investment: the costs, `yearly_benefit`, `net_present_value`, `benefit_cost_ratio`, and errors."""
    notes: Sequence[str] = field(repr=False)
    """The assumptions behind the figures."""
    warnings: Mapping[str, Sequence[str]] = field(repr=False)
    """The warnings of `both` studies, and those that only the one `without` or `with` the project has."""
    settings: Mapping[str, Any] = field(repr=False)
    """The keys of the study with the project, with a hash for each file."""
    diagnostics: tuple[Diagnostic, ...] = field(repr=False, default=())
    """The `doubt`, the `warnings` and the `notes`, each with its code and kind."""
    take_out: bool = field(repr=False, default=False)
    """True if the case has the project, and the `changes` take it out."""
    sampled_hours: float | None = field(repr=False, default=None)
    """The real length of the intervals, if weights let them stand for more `hours`, as with typical days."""
    is_scaled: bool = field(repr=False, default=False)
    """True if the study covers less than a year. The errors of the `appraisal` then leave out the other seasons."""
    regions_by_year: pd.DataFrame = field(repr=False, default_factory=pd.DataFrame)
    """The gains as in `regions`, by weather year and region. Without weather years, it is empty."""
    sizing: Sizing | None = field(repr=False, default=None)
    """The sizes, if the project is to build the best ones. Their `investment_cost` is no part of `benefit`.
    All gains and earnings are at their `prices`."""
    weights: Mapping[str, float] = field(repr=False, default_factory=dict)
    """The probability of each weather year, if the weather has `weights`."""

    def summary(self) -> dict[str, Any]:
        """Return what `gridaccord study --benefit --json` prints."""
        return {
            "study": self.name,
            "currency": self.currency,
            "start": self.start,
            "hours": self.hours,
            "sampled_hours": self.sampled_hours,
            "is_scaled": self.is_scaled,
            "take_out": self.take_out,
            "benefit": self.benefit,
            "benefit_error": self.benefit_error,
            "errors": dict(self.errors),
            "doubt": self.doubt or None,
            "regions": self.regions.to_dict("index"),
            "assets": self.assets.astype(object).where(self.assets.notna(), None).reset_index().to_dict("records"),
            "effects": self.effects.to_dict("index"),
            "years": self.years.to_dict("index"),
            "weights": dict(self.weights),
            "regions_by_year": {
                year: self.regions_by_year.loc[[year]].droplevel(0).to_dict("index") for year in self.years.index
            },
            "sizing": self.sizing and self.sizing.summary(),
            "appraisal": self.appraisal,
            "notes": list(self.notes),
            "warnings": {group: list(texts) for group, texts in self.warnings.items()},
            "diagnostics": records(self.diagnostics),
        }


class _Year(NamedTuple):
    hours: float
    benefit: float
    errors: Mapping[str, float]
    regions: pd.DataFrame
    uses: pd.DataFrame
    effects: pd.DataFrame
    diagnostics: Mapping[str, Sequence[Diagnostic]]
    periods: pd.DataFrame
    co2_shadow_prices: Sequence[float]
    """Without the project, and with it."""


def benefit_of(pairs: Sequence[Pair], costs: Costs | None, sizing: Sizing | None = None) -> Benefit:
    """Return the benefit from the complete folders of all studies. Raises StudyFolderError, FormatError."""
    by_year = {
        pair.year: _year(pair, sizing.prices.loc[[pair.year]].droplevel(0) if sizing else None) for pair in pairs
    }
    years = list(by_year.values())
    table = pd.DataFrame(
        [(year.benefit, sum(year.errors.values())) for year in years],
        pd.Index(by_year, name="weather_year"),
        ["benefit", "benefit_error"],
    )
    weights = [pair.weight or 1.0 for pair in pairs]
    mean = partial(_mean, weights=weights)
    benefit = fmean(table["benefit"], weights)
    errors = {source: fmean([year.errors[source] for year in years], weights) for source in years[0].errors}
    errors["samples"] = 0.0 if pairs[0].weight else _sampling_error(table["benefit"])
    error = sum(errors.values())
    hours = fmean([year.hours for year in years], weights)
    first = pairs[0]
    scenario = first.changed.scenario
    study = StoredStudy.read(first.project.folder)
    settings = study.folder.manifest()["made_from"]
    labels = [
        (
            change.id,
            action_of(change),
            change.kind,
            described(change, first.holder_of(change).case, take_out=first.take_out),
        )
        for change in first.entries
    ]
    assets = pd.DataFrame(labels, columns=["id", "action", "kind", "description"])
    periods = mean([year.periods for year in years])
    sampled_h = sampled_hours(first.project, years[0].periods)
    effects = mean([year.effects for year in years])
    doubt = doubt_about(benefit, errors, settings)
    notes = [*_shed_notes(effects), *_time_notes([year.hours for year in years], periods, sampled_h, costs)]
    notes += _co2_notes(years, weights)
    notes += _notes(first, len(years), costs)
    grouped = {
        group: merged({f"weather year {name}": year.diagnostics[group] for name, year in by_year.items()})
        for group in _PLACES
    }
    # The studies repeat the search's diagnostics about the market.
    repeated = {warning.code for warnings in grouped.values() for warning in warnings}
    of_search = [remark for remark in sizing.diagnostics if remark.code not in repeated] if sizing else []
    notes += (remark for remark in of_search if remark.is_note and remark not in notes)
    of_search = [remark for remark in of_search if not remark.is_note]
    placed = (in_saving(warning).at(place) for group, place in _PLACES.items() for warning in grouped[group])
    return Benefit(
        name=scenario.name,
        currency=scenario.market.asset,
        start=study.intervals.index[0].isoformat(),
        hours=hours,
        benefit=benefit,
        benefit_error=error,
        errors=errors,
        doubt=str(doubt or ""),
        regions=mean([year.regions for year in years]).rename_axis("region"),
        assets=assets.join(mean([year.uses for year in years])).set_index("id"),
        effects=effects,
        years=table.drop("", errors="ignore"),
        appraisal=_appraisal(costs, periods, error) if costs else None,
        notes=[*map(str, notes)],
        warnings={group: warning_texts(warnings) for group, warnings in grouped.items()},
        settings=settings,
        diagnostics=(*filter(None, [doubt]), *of_search, *placed, *notes),
        take_out=first.take_out,
        regions_by_year=pd.concat(
            {name: year.regions for name, year in by_year.items()}, names=["weather_year", "region"]
        ).drop("", errors="ignore"),
        sizing=sizing,
        weights={pair.year: pair.weight for pair in pairs if pair.weight},
        sampled_hours=sampled_h,
        is_scaled=bool(sampled_h or periods_per_year((periods["hours"] / periods["weight"]).min()) > 1),
    )


def _appraisal(costs: Costs, periods: pd.DataFrame, error: float) -> dict[str, float]:
    """Discount the benefit of each year in that year. `yearly_benefit` is the constant one with that present value."""
    present_years = pd.Series(costs.present_years(list(periods.index)), periods.index)
    factors = yearly_factors(periods) * present_years / present_years.sum()
    # The whole error may lie in the period that counts most.
    return costs.appraisal(float((factors * periods["benefit"]).sum()), float(factors.max()) * error)


def _year(pair: Pair, prices: pd.DataFrame | None) -> _Year:
    """These `prices` replace the LMPs of the study with the project."""
    base = StoredStudy.read(pair.base.folder)
    project = StoredStudy.read(pair.project.folder)
    effects = pd.DataFrame({WITHOUT: base.overview.totals, WITH: project.overview.totals}).loc[list(EFFECTS)]
    effects["change"] = effects[WITH] - effects[WITHOUT]
    holders = ((change, pair.holder_of(change)) for change in pair.entries)
    moved = repricing_of(pair.project, project, prices)
    uses = [use_of(change, holder.case, base if holder is pair.base else project, moved) for change, holder in holders]
    periods = period_costs(pair.base, base)
    periods["benefit"] = periods["cost"] - period_costs(pair.project, project)["cost"]
    loop_flow_payments = base.loop_flow_payments, project.loop_flow_payments
    by_region = gains(base.overview.region_totals, project.overview.region_totals, loop_flow_payments)
    for (region, group), money in moved.gains.items():
        by_region[region][group] += money
    of_base = base.folder.cost_errors()
    of_project = project.folder.cost_errors()
    assert of_base, "this release has run the study"
    assert of_project, "this release has run the study"
    texts = {WITHOUT: _warnings_of(base), WITH: _warnings_of(project)}
    common = [text for text in texts[WITHOUT] if text in texts[WITH]]
    benefit = base.overview.totals["total_cost"] - project.overview.totals["total_cost"]
    errors = saving_errors(of_base, of_project)
    stored_value = project.overview.totals["stored_value"] - base.overview.totals["stored_value"]
    common += first_energy_warnings(benefit, sum(errors.values()), stored_value)
    common += store_plan_warnings(errors, project.folder.manifest()["made_from"])
    return _Year(
        float(project.intervals["hours"].sum()),
        benefit,
        errors,
        pd.DataFrame.from_dict(by_region, orient="index"),
        pd.DataFrame(uses, columns=list(Use._fields), dtype=float),
        effects,
        {BOTH: common} | {group: [text for text in own if text not in common] for group, own in texts.items()},
        periods,
        [study.folder.totals().get("co2_shadow_price", 0.0) for study in (base, project)],
    )


def _warnings_of(study: StoredStudy) -> list[Diagnostic]:
    """Return the warnings of one study. An estimate that both studies share cancels, so only its change is judged."""
    # The error of the saving covers the distance from the optimum.
    diagnostics = without(
        study.folder.diagnostics(), STORED_VALUE_ESTIMATE, codes.CHEAPER_OPTIMUM, codes.STORES_IN_WINDOWS
    )
    return [warning for warning in diagnostics if not warning.is_note]


def _mean(frames: Sequence[pd.DataFrame], weights: Sequence[float]) -> pd.DataFrame:
    """Return the weighted mean of each cell, over the frames that have a value there."""
    stacked = pd.concat(frames)
    of_rows = np.repeat(weights, [*map(len, frames)])
    sums, counted = (
        cells.mul(of_rows, axis=0).groupby(level=0, sort=False).sum() for cells in (stacked, stacked.notna())
    )
    return sums / counted


def _sampling_error(benefits: pd.Series[float]) -> float:
    """Return half the width of Student's confidence interval for the mean of all weather."""
    count = len(benefits)
    return float(stdtrit(count - 1, (1 + _CONFIDENCE) / 2) * benefits.std() / sqrt(count)) if count > 1 else 0.0


def _shed_notes(effects: pd.DataFrame) -> Iterator[Diagnostic]:
    """A few hours of shortage can outweigh all else, at a price that the user has not chosen."""
    change = effects["change"]
    if round(change["shed_mwh"], 2):
        amount = f"the benefit has {-change['shed_cost']:+,.0f} for {abs(change['shed_mwh']):,.2f} MWh"
        direction = "less" if change["shed_mwh"] < 0 else "more"
        price = change["shed_cost"] / change["shed_mwh"]
        yield codes.BENEFIT_FROM_SHEDDING(f"{amount} {direction} shed demand, at {price:,.0f} per MWh")


def _co2_notes(years: Sequence[_Year], weights: Sequence[float]) -> Iterator[Diagnostic]:
    """A change of this price moves money between consumers and producers, which can outweigh their other gains."""
    before, after = np.average([year.co2_shadow_prices for year in years], axis=0, weights=weights)
    if before or after:
        prices = (
            f"the limit on CO2 has a shadow price of {before:,.2f} per t without the project, and {after:,.2f} with it"
        )
        yield codes.BENEFIT_ASSUMPTION(f"{prices}; producers earn this price, as if they got their allowances for free")


def _time_notes(
    hours: Sequence[float], periods: pd.DataFrame, sampled_h: float | None, costs: Costs | None
) -> Iterator[Diagnostic]:
    if not isclose(min(hours), max(hours), rel_tol=LEAP_DAY_SHARE):
        problem = f"the weather years last from {min(hours):,g} to {max(hours):,g} h, but count alike"
        yield codes.UNEQUAL_WEATHER_YEARS(problem, remedy=codes.UNEQUAL_WEATHER_YEARS.remedy)
    if sampled_h:
        weighted = f"weights let {sampled_h:,g} h stand for {hours[0]:,g} h, as if these were typical of all seasons"
        yield codes.SCALED_PERIOD(weighted)
    if not costs:
        return
    for length_h in (periods["hours"] / periods["weight"]).round(6).unique():
        if (factor := periods_per_year(length_h)) != 1:
            scaled = f"the {length_h:,g} studied hours are scaled to a year of {HOURS_PER_YEAR:,} h"
            caution = ", as if all seasons were alike" if factor > 1 else ""
            yield codes.SCALED_PERIOD(f"{scaled} by a factor of {factor:,.4g}{caution}")
    if len(periods) > 1:
        yearly = periods["benefit"] * yearly_factors(periods)
        amounts = ", ".join(f"{float(f'{amount:.3g}'):z,.0f} from {year}" for year, amount in yearly.items())
        yield codes.BENEFIT_ASSUMPTION(f"the life begins in {periods.index[0]}, and a year saves about {amounts}")


def _notes(first: Pair, year_count: int, costs: Costs | None) -> Iterator[Diagnostic]:
    scenario = first.changed.scenario
    assumption = codes.BENEFIT_ASSUMPTION
    if costs and not first.take_out and all(change.remove for change in scenario.changes):
        remedy = "to value the removed elements instead, add `--take-out`, or `take_out=True` in Python"
        yield assumption("the investment pays for a removal", remedy=remedy)
    if year_count == 1 or first.weight:
        yield assumption("the error holds for these series; it does not cover other weather, demand or fuel prices")
    if refilled := sorted(first.base.case.refilled | first.project.case.refilled):
        yield assumption.counted("[store|stores] must end with [its|their] initial energy", refilled)
    if scenario.cap_offers:
        capped = "with `cap_offers`, a unit that costs more than the price cap counts at the cap"
        yield assumption(capped, ["cap_offers"], "remove it for true costs")
    if scenario.forecast_errors:
        drawn = "both studies have the same single draw of forecast errors"
        yield assumption(drawn, ["forecast_errors"], "try other values of `seed`")
    yield assumption("no random outage is counted", remedy="`gridaccord adequacy` draws them")
    yield from scenario.devices.notes_on_defaults
