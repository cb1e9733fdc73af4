"""`gridaccord study`: simulates the market of a scenario without chains, and stores the results of every interval."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from gridaccord.cli.task_options import INTERRUPTED, Address, NewFolder, PartDays, Workers
from gridaccord.screen import (
    Details,
    Section,
    doubt_section,
    labelled,
    remark_sections,
    show_screen,
    warned_section,
    whole,
)
from gridaccord.studies.codes import CHEAPER_OPTIMUM
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord.terminal import Accept, Quiet, Strict, echo, progress_printer, show_diagnostics
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json, note_texts, without
from gridaccord_base.json_text import json_text
from gridaccord_base.text import count_of
from gridaccord_base.verdicts import StrictError

if TYPE_CHECKING:
    from gridaccord.studies.benefit.result import Benefit
    from gridaccord.studies.sizing.result import Sizing
    from gridaccord.studies.study_folder.folder import StudyFolder

_NEED_BENEFIT = "--weather, --take-out and investments need --benefit"
_SHOWN = ("total_cost", "net_cost", "production_cost", "consumer_payments", "shed_mwh", "curtailed_mwh", "co2_t")


def study(
    scenario: Annotated[Path, typer.Argument(metavar="SCENARIO", help="A scenario, or a case in any format.")],
    output: NewFolder = None,
    part_days: PartDays = None,
    benefit: Annotated[
        bool, typer.Option("--benefit", help="Study the scenario without and with its `changes` or candidates.")
    ] = False,
    weather: Annotated[
        Path | None, typer.Option(metavar="FILE", help="With --benefit or candidates: a YAML file of weather years.")
    ] = None,
    investment: Annotated[
        float | None, typer.Option(help="With --benefit: the cost of building, for the net present value.")
    ] = None,
    life_years: Annotated[
        int | None, typer.Option(help="The years for which the investment lasts. Default: 25.")
    ] = None,
    discount_rate: Annotated[float | None, typer.Option(help="The real rate, as a share. Default: 0.04.")] = None,
    yearly_cost: Annotated[float | None, typer.Option(help="The cost of upkeep in each year. Default: 0.")] = None,
    resume: Annotated[bool, typer.Option("--resume", help="Continue the study in --output.")] = False,
    address: Address = None,
    workers: Workers = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object at the end.")] = False,
    quiet: Quiet = False,
    strict: Strict = False,
    accept: Accept = None,
    take_out: Annotated[
        bool, typer.Option("--take-out", help="With --benefit: the case has the project, and `changes` take it out.")
    ] = False,
    details: Details = False,
) -> None:
    """Simulate days or years of a market without chains, on many cores, and store the results of every interval."""
    if resume and output is None:
        raise typer.BadParameter("--resume needs --output, the folder of the study to continue")
    money = investment, life_years, discount_rate, yearly_cost
    if not benefit and (take_out or any(value is not None for value in money)):
        raise typer.BadParameter(_NEED_BENEFIT)
    from gridaccord.api.files import new_results_folder
    from gridaccord.api.studies import Study
    from gridaccord.planning.stated_rules import keeping_rules
    from gridaccord.report.totals import total_texts
    from gridaccord.simulation.security.verdict import security_lines
    from gridaccord.studies.parts.inputs import Inputs, SentScenario
    from gridaccord.studies.parts.jobs import run_study
    from gridaccord.studies.study_folder.cost_errors import distance_text
    from gridaccord.studies.study_folder.folder import StudyFolder
    from topology.labels import Labels

    say = progress_printer(quiet)
    started_s = time.monotonic()
    source = Study(scenario, part_days=part_days) if part_days else Study(scenario)
    settings = source.scenario.with_strictness(strict, accept)
    if weather is not None and not (benefit or settings.candidates or settings.extendable):
        raise typer.BadParameter(f"{_NEED_BENEFIT}, unless a scenario has candidates for the weather")
    path = output or new_results_folder(settings.name)
    tasks = TaskOptions(say, address, workers, resume)
    if benefit:
        from gridaccord.report.compare.plan import write_plan
        from gridaccord.studies.benefit.appraisal import costs_of
        from gridaccord.studies.benefit.valuing import value_changes

        costs = costs_of(*money)
        with _writing(path, say):
            result = value_changes(
                settings,
                source.case,
                path,
                tasks,
                weather=weather,
                costs=costs,
                take_out=take_out,
                write_page=write_plan,
            )
        _show_benefit(result, path, as_json=as_json, details=details)
        settings.strictness.check(result.diagnostics, result)
        return
    if settings.lacks_sizes:
        from gridaccord.report.compare.plan import write_plan
        from gridaccord.studies.sizing.choosing import choose_sizes

        with _writing(path, say):
            sizing = choose_sizes(settings, source.case, path, tasks, weather, write_plan)
        _show_sizing(sizing, path, as_json=as_json, details=details)
        settings.strictness.check(sizing.diagnostics, sizing)
        return
    if weather is not None:
        from gridaccord.studies.benefit.valuing import study_each_year

        with _writing(path, say):
            years = study_each_year(settings, weather, path, tasks)
        diagnostics = _show_years(years, settings.market.asset, as_json=as_json, details=details)
        settings.strictness.check(diagnostics, None)
        return
    folder = StudyFolder(path)
    settings = keeping_rules(settings, source.case)
    inputs = Inputs(SentScenario(settings))
    with _writing(path, say):
        spans = run_study(settings, source.case, folder, inputs, inputs.identity(settings), tasks)
    totals = folder.totals()
    days = sum(span.days for span in spans)
    summary = {
        "study": settings.name,
        "days": days,
        "parts": len(spans),
        "seconds": round(time.monotonic() - started_s, 1),
        "folder": str(folder.path),
    }
    security = folder.security_summary()
    diagnostics = folder.diagnostics()
    # The summary has a line of its own for the optimum.
    warnings = _warned(without(diagnostics, CHEAPER_OPTIMUM), details=details)
    if as_json:
        seams = [seam._asdict() for seam in folder.seams()]
        results = {"totals": totals, "seams": seams, **diagnostics_json(diagnostics), "notes": note_texts(diagnostics)}
        echo(json_text(summary | results | {"cost_errors": folder.cost_errors(), "security": security}, indent=2))
    else:
        currency = settings.market.asset
        figures = total_texts(totals, currency, [name for name in _SHOWN if name in totals])
        if "co2_shadow_price" in totals:
            figures["CO2 shadow price"] = f"{totals['co2_shadow_price']:z,.2f} {currency}/t"
        figures["the optimum"] = distance_text(folder.cost_errors() or {}, totals["total_cost"], dict(settings))
        length = f"{count_of(days, '[day|days]')} in {count_of(len(spans), '[part|parts]')}"
        result_line = f"{settings.name}: {length}, simulated without chains ({summary['seconds']} s)"
        report = shlex.join(["gridaccord", "report", str(path)])
        sections = [
            doubt_section(diagnostics, warnings),
            Section([*security_lines(security)], least=1),
            whole(labelled({"study": result_line, **figures, "folder": str(path), "for a page": report})),
            *remark_sections([diagnostic for diagnostic in diagnostics if diagnostic.is_note]),
            warned_section(warnings),
        ]
        show_screen(sections, details=details, command=f"{report} --details", named=Labels(source.case.grid).in_text)
    settings.strictness.check(diagnostics, folder)


def _warned(diagnostics: Iterable[Diagnostic], *, details: bool) -> list[Diagnostic]:
    """Print the warnings among the diagnostics on standard error, and return them."""
    warnings = [diagnostic for diagnostic in diagnostics if not diagnostic.is_note]
    show_diagnostics(warnings, in_full=details)
    return warnings


@contextmanager
def _writing(folder: Path, say: Callable[[str], None]) -> Iterator[None]:
    say(f"writing to {folder}")
    try:
        yield
    except StrictError as error:
        show_diagnostics(error.diagnostics)
        raise
    except KeyboardInterrupt:
        echo(f"interrupted; repeat the command with: --resume -o {shlex.quote(str(folder))}", err=True)
        raise typer.Exit(INTERRUPTED) from None


def _show_sizing(sizing: Sizing, folder: Path, *, as_json: bool, details: bool) -> None:
    from gridaccord.report.compare.plan import PAGE
    from gridaccord.report.compare.sizing import size_sections
    from gridaccord.studies.sizing.choosing import SIZED_SCENARIO, period_scenario

    warnings = _warned(sizing.diagnostics, details=details)
    sized = str(folder / SIZED_SCENARIO)
    if as_json:
        files = {"folder": str(folder), "scenario": sized, "page": str(folder / PAGE)}
        echo(json_text(sizing.summary() | files, indent=2, allow_nan=False))
        return
    last_line = f"scenario with these sizes: {sized}"
    if sizing.scenarios:
        last_line = f"scenario of each period: {folder / period_scenario('YEAR')}"
    sections = [
        doubt_section(sizing.diagnostics, warnings),
        *size_sections(sizing),
        *remark_sections([remark for remark in sizing.diagnostics if remark.is_note]),
        warned_section(warnings),
        whole([f"page: {folder / PAGE}", last_line]),
    ]
    show_screen(sections, details=details)


def _show_years(
    years: Mapping[str, tuple[float, StudyFolder]], currency: str, *, as_json: bool, details: bool
) -> list[Diagnostic]:
    """Show the weighted mean of these studies, and return their diagnostics."""
    from gridaccord.report.totals import total_texts
    from gridaccord.studies.merging import merged

    of_years: dict[str, dict[str, Any]] = {
        name: {
            "weight": weight,
            "folder": str(folder.path),
            "totals": folder.totals(),
            "security": folder.security_summary(),
        }
        for name, (weight, folder) in years.items()
    }
    mean = {key: sum(year["weight"] * year["totals"][key] for year in of_years.values()) for key in _SHOWN}
    diagnostics = [*merged({f"weather year {name}": folder.diagnostics() for name, (_, folder) in years.items()})]
    warnings = _warned(diagnostics, details=details)
    if as_json:
        echo(json_text({"totals": mean, "years": of_years, **diagnostics_json(diagnostics)}, indent=2))
        return diagnostics
    figures = {
        "study": f"the mean of {count_of(len(years), 'weather [year|years]')}",
        **total_texts(mean, currency, _SHOWN),
    }
    for name, year in of_years.items():
        verdict = f", {year['security']['statement']}" if year["security"] else ""
        figures[f"{name} ({100 * year['weight']:.3g} %)"] = (
            f"{year['totals']['total_cost']:z,.0f} {currency}{verdict}; {year['folder']}"
        )
    notes = remark_sections([diagnostic for diagnostic in diagnostics if diagnostic.is_note])
    show_screen(
        [doubt_section(diagnostics, warnings), whole(labelled(figures)), *notes, warned_section(warnings)],
        details=details,
    )
    return diagnostics


def _show_benefit(result: Benefit, folder: Path, *, as_json: bool, details: bool) -> None:
    from gridaccord.report.compare.benefit import benefit_sections, write_benefit
    from gridaccord.report.compare.plan import PAGE

    page = write_benefit(result, folder)
    warnings = _warned(result.diagnostics, details=details)
    if as_json:
        echo(json_text(result.summary() | {"folder": str(folder), "page": str(page)}, indent=2, allow_nan=False))
    else:
        pages = [f"page of the plan: {folder / PAGE}"] * bool(result.sizing) + [f"page: {page}"]
        show_screen([*benefit_sections(result, warnings), whole(pages)], details=details)
