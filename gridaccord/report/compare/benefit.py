"""The benefit of a project as lines for the terminal, and as a page that can be handed on."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from coordinator.ledger.storage.files import replace_file
from gridaccord.figures.definitions import FIGURES, MONEY
from gridaccord.report.compare.gains import aligned, digits_within, gain_rows, rounded
from gridaccord.report.compare.plan import write_plan
from gridaccord.report.compare.sizing import size_figures, size_sections
from gridaccord.report.diagnostics import page_diagnostics
from gridaccord.report.page import filled
from gridaccord.screen import Priority, Section, doubt_section, remark_sections, table_section, warned_section
from gridaccord.studies.benefit.result import WITH, WITHOUT, Benefit
from gridaccord.studies.study_folder.cost_errors import SOURCES, remedy_for
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.json_text import json_text
from gridaccord_base.release import VERSION
from gridaccord_base.text import count_of

PAGE = "benefit.html"
SUMMARY = "benefit.json"
_SCALES = ((1e9, " billion"), (1e6, " million"), (1.0, ""))
_NOTABLE_ERROR_SHARE = 0.01
_OUTSIDE_PROJECT = {("remove", False): ", before its removal", ("add", True): ", without the project"}


class _Stated(NamedTuple):
    """A figure and its error as texts. `error` is empty if it would mislead."""

    value: str
    error: str

    def __str__(self) -> str:
        return f"{self.value} ± {self.error}" if self.error else self.value


class _Verdict(NamedTuple):
    """The answer at the top of the page. Its `tone` is good, bad or warned."""

    text: str
    tone: str


def write_benefit(benefit: Benefit, folder: Path) -> Path:
    """Write the summary and the page, and return the path of the page. The page of a search gets the gains too."""
    summary = benefit.summary()
    replace_file(folder / SUMMARY, json_text(summary, indent=2, allow_nan=False).encode() + b"\n")
    is_sampled = bool(benefit.sampled_hours)
    document = summary | {
        "release": VERSION,
        "intervals": [],
        "mix": {},
        "regions": list(benefit.regions.index),
        "gains": summary["regions"],
        "gain_rows": gain_rows(summary["regions"], benefit.benefit_error),
        "stated": _headline(benefit),
        "verdict": _verdict(benefit)._asdict(),
        "asset_rows": _asset_rows(benefit),
        "effect_rows": _effect_rows(benefit),
        "error_rows": _error_rows(benefit),
        "years": [
            [_year(benefit, name), *_stated(value, error, is_sampled)]
            for name, value, error in benefit.years.itertuples()
        ],
        "mean_of_years": _stated(benefit.benefit, benefit.benefit_error, is_sampled),
        "year_gain_rows": {
            _year(benefit, year): gain_rows(by_region, benefit.years["benefit_error"][year])
            for year, by_region in summary["regions_by_year"].items()
        },
        **(size_figures(benefit.sizing) if benefit.sizing else {}),
        # The notes stand beside the errors.
        **page_diagnostics(diagnostic for diagnostic in benefit.diagnostics if not diagnostic.is_note),
    }
    replace_file(folder / PAGE, filled("gridaccord.report.compare", "benefit.html", document).encode())
    if benefit.sizing:
        write_plan(benefit.sizing, folder, benefit)
    return folder / PAGE


def benefit_sections(benefit: Benefit, printed: Collection[Diagnostic] = ()) -> Iterator[Section]:
    """Yield the summary. It only names the diagnostics that are `printed` already."""
    currency = benefit.currency
    mean = f", as the mean of {len(benefit.years)} weather years" if len(benefit.years) > 1 else ""
    sampled = f", weighted from {benefit.sampled_hours:,g} h" if benefit.sampled_hours else ""
    stated = _headline(benefit)
    rows = [["benefit", f"{stated['benefit']} {currency} in {benefit.hours:,g} h{sampled}{mean}"]]
    if money := benefit.appraisal:
        terms = f"over {count_of(int(money['life_years']), '[year|years]')} at {100 * money['discount_rate']:g} %"
        rows.append(["net present value", f"{stated['net_present_value']} {currency}, {terms}"])
        rows.append(["benefit to cost", str(stated["benefit_cost_ratio"])])
    if benefit.sizing:
        rows.append(["net benefit", f"{stated['net_benefit']} {currency}, after the cost of new capacity"])
    least = len(rows) + 1
    rows += (["project", description] for description in benefit.assets["description"] if not benefit.sizing)
    for name, of_year, error in benefit.years.itertuples():
        rows.append([f"weather year {_year(benefit, name)}", f"{_stated(of_year, error, bool(sampled))} {currency}"])
    yield doubt_section(benefit.diagnostics, printed)
    yield Section([*aligned(rows, text_columns=2)], Priority.HIGH, least)
    yield from size_sections(benefit.sizing) if benefit.sizing else ()
    gains = gain_rows(benefit.summary()["regions"], benefit.benefit_error)
    heading, *lines = aligned(gains, text_columns=1)
    before = ", at the prices of the search, before the cost of new capacity" * bool(benefit.sizing)
    yield table_section([f"gains in {currency}{before}\n{heading}", *lines])
    for table in (_asset_rows(benefit), _effect_rows(benefit)):
        yield table_section([*aligned(table, text_columns=1)], Priority.NORMAL)
    yield from remark_sections([remark for remark in benefit.diagnostics if remark not in printed])
    yield warned_section(printed)


def _year(benefit: Benefit, name: str) -> str:
    return f"{name} ({100 * benefit.weights[name]:.3g} %)" if benefit.weights else name


def _verdict(benefit: Benefit) -> _Verdict:
    """If the costs of a project are known, the question is whether it pays, and not whether it saves anything."""
    if money := benefit.appraisal:
        if abs(money["net_present_value"]) <= money["net_present_value_error"]:
            return _Verdict("Not clear whether it pays", "warned")
        pays = money["net_present_value"] > 0
        return _Verdict("Pays for itself", "good") if pays else _Verdict("Does not pay", "bad")
    net = benefit.benefit - (benefit.sizing.investment_cost if benefit.sizing else 0)
    if benefit.doubt or abs(net) <= benefit.benefit_error:
        return _Verdict("No clear effect on the cost", "warned")
    return _Verdict("Lowers the cost", "good") if net > 0 else _Verdict("Raises the cost", "bad")


def _headline(benefit: Benefit) -> dict[str, _Stated]:
    stated = {"benefit": _stated(benefit.benefit, benefit.benefit_error, bool(benefit.sampled_hours))}
    if benefit.sizing:
        net = benefit.benefit - benefit.sizing.investment_cost
        stated["net_benefit"] = _stated(net, benefit.benefit_error, bool(benefit.sampled_hours))
    if money := benefit.appraisal:
        for key in ("net_present_value", "benefit_cost_ratio"):
            stated[key] = _stated(money[key], money[f"{key}_error"], benefit.is_scaled)
    return stated


def _stated(value: float, error: float, is_scaled: bool) -> _Stated:
    """The error does not cover the scaling of a short period. Such a figure gets two digits, and no small error."""
    if not is_scaled:
        return _Stated(*rounded(value, error))
    is_notable = error > _NOTABLE_ERROR_SHARE * abs(value)
    rough = _roughly(round(value, digits_within(error)) if is_notable else value)
    return _Stated(f"about {rough}", f"at least {_roughly(error)}" if is_notable and round(error, 2) else "")


def _roughly(value: float) -> str:
    value = float(f"{value:.2g}")
    size, word = next((scale for scale in _SCALES if abs(value) >= scale[0]), _SCALES[-1])
    decimals = max(digits_within(abs(value) / size), 0) if value else 0
    return f"{value / size:z,.{decimals}f}{word}"


def _asset_rows(benefit: Benefit) -> list[list[str]]:
    rows = [["element", "energy (MWh)", "utilization", "at its limit (h)", f"earnings ({benefit.currency})"]]
    for asset in benefit.summary()["assets"]:
        name = f"{asset['kind']} {asset['id']}" + _OUTSIDE_PROJECT.get((asset["action"], benefit.take_out), "")
        share = "" if asset["utilization"] is None else f"{100 * asset['utilization']:.0f} %"
        energy = _shown(asset["energy_mwh"])
        earnings = round(asset["earnings"], digits_within(benefit.benefit_error))
        rows.append([name, energy, share, f"{asset['full_hours']:,.0f}", f"{earnings:z,.0f}"])
    return rows


def _effect_rows(benefit: Benefit) -> list[list[str]]:
    rows = [["figure", WITHOUT, WITH, "change"]]
    for name, *values in benefit.effects.itertuples():
        digits = digits_within(benefit.benefit_error if FIGURES[name].unit == MONEY else 0.0)
        before, after, change = (round(value, digits) for value in values)
        label = f"{FIGURES[name].label} ({FIGURES[name].unit_in(benefit.currency)})"
        if before or after:
            rows.append([label, _shown(before), _shown(after), "+" * (round(change, 2) > 0) + _shown(change)])
    return rows


def _error_rows(benefit: Benefit) -> list[list[str]]:
    rows = [["source", f"error ({benefit.currency})", "to narrow it"]]
    for source, error in benefit.errors.items():
        if round(error, 2) or source == "rounding":
            rows.append([SOURCES[source], _shown(error), remedy_for(source, benefit.settings)])
    return rows


def _shown(value: float) -> str:
    return f"{value:z,.{2 if 0.005 <= abs(value) < 10 else 0}f}"
