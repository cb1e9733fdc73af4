"""The benefit of a project as lines for the terminal, and as a page that can be handed on."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

from coordinator.ledger.storage.files import replace_file
from gridaccord.figures.definitions import FIGURES
from gridaccord.report.compare.gains import aligned, gain_rows, with_error
from gridaccord.report.diagnostics import page_diagnostics
from gridaccord.report.page import filled
from gridaccord.studies.benefit.result import WITH, WITHOUT, Benefit
from gridaccord.studies.study_folder.cost_errors import SOURCES, remedy_for
from gridaccord_base.release import VERSION
from gridaccord_base.verdicts import diagnostic_lines

PAGE = "benefit.html"
SUMMARY = "benefit.json"


def write_benefit(benefit: Benefit, folder: Path) -> Path:
    """Write the summary and the page, and return the path of the page."""
    summary = benefit.summary()
    replace_file(folder / SUMMARY, json.dumps(summary, indent=2, allow_nan=False).encode() + b"\n")
    document = summary | {
        "release": VERSION,
        "intervals": [],
        "mix": {},
        "regions": list(benefit.regions.index),
        "gains": summary["regions"],
        "gain_rows": gain_rows(summary["regions"]),
        "asset_rows": _asset_rows(benefit),
        "effect_rows": _effect_rows(benefit),
        "error_rows": _error_rows(benefit),
        "years": list(summary["years"].items()),
        # The notes stand beside the errors.
        **page_diagnostics(diagnostic for diagnostic in benefit.diagnostics if not diagnostic.is_note),
    }
    replace_file(folder / PAGE, filled("gridaccord.report.compare", "benefit.html", document).encode())
    return folder / PAGE


def benefit_lines(benefit: Benefit) -> Iterator[str]:
    currency = benefit.currency
    mean = f", as the mean of {len(benefit.years)} weather years" if len(benefit.years) > 1 else ""
    amount = with_error(benefit.benefit, benefit.benefit_error, currency)
    rows = [["project", description] for description in benefit.assets["description"]]
    rows.append(["benefit", f"{amount} in {benefit.hours:,g} h{mean}"])
    rows += [["uncertain", benefit.doubt]] if benefit.doubt else []
    for name, of_year, error in benefit.years.itertuples():
        rows.append([f"weather year {name}", with_error(of_year, error, currency)])
    if money := benefit.appraisal:
        value = with_error(money["net_present_value"], money["net_present_value_error"], currency)
        terms = f"over {money['life_years']} years at {100 * money['discount_rate']:g} %"
        rows.append(["net present value", f"{value}, {terms}"])
        rows.append(
            ["benefit to cost", f"{money['benefit_cost_ratio']:z.2f} ± {money['benefit_cost_ratio_error']:.2f}"]
        )
    yield from aligned(rows, text_columns=2)
    yield from ("", f"gains in {currency}", *aligned(gain_rows(benefit.summary()["regions"]), text_columns=1))
    for table in (_asset_rows(benefit), _effect_rows(benefit)):
        yield from ("", *aligned(table, text_columns=1))
    yield from ("", *diagnostic_lines([note for note in benefit.diagnostics if note.is_note], in_full=True))


def _asset_rows(benefit: Benefit) -> list[list[str]]:
    rows = [["element", "energy (MWh)", "utilization", "at its limit (h)", f"earnings ({benefit.currency})"]]
    for asset in benefit.summary()["assets"]:
        name = f"{asset['kind']} {asset['id']}" + ", before its removal" * (asset["action"] == "remove")
        share = "" if asset["utilization"] is None else f"{100 * asset['utilization']:.0f} %"
        energy = _shown(asset["energy_mwh"])
        rows.append([name, energy, share, f"{asset['full_hours']:,.0f}", f"{asset['earnings']:z,.0f}"])
    return rows


def _effect_rows(benefit: Benefit) -> list[list[str]]:
    rows = [["figure", WITHOUT, WITH, "change"]]
    for name, before, after, change in benefit.effects.itertuples():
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
