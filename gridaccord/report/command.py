"""`gridaccord report`: writes the tables of a run, verifies the run, and writes its HTML page.

The exit code is 0 if every check passes, and 1 if one fails or there is nothing to read. The folder of a study
gets a page without a verification.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from actors.fleet.roles import shown_names
from coordinator.ledger.formats.codec import forget_decoded
from gridaccord.audit.errors import RunError
from gridaccord.audit.run_ledgers import PARTS
from gridaccord.report.ac import read_ac_summary
from gridaccord.report.answers import answer_lines
from gridaccord.report.bidding import bidding_figures, bidding_lines
from gridaccord.report.claims import outage_penalties
from gridaccord.report.day_ahead import day_ahead_figures, two_stage_figures
from gridaccord.report.day_tasks import DayTasks
from gridaccord.report.diagnostics import page_diagnostics
from gridaccord.report.faults import fault_cost
from gridaccord.report.feeders import feeder_figures
from gridaccord.report.figures import figures
from gridaccord.report.incidents import read_diagnostics, write_warnings
from gridaccord.report.kept_tables import has_final_tables, restore_tables, tables_kept
from gridaccord.report.network import coordinates_of, network_figures
from gridaccord.report.page import page
from gridaccord.report.parts import join_parts
from gridaccord.report.security import page_security, read_security_summary
from gridaccord.report.stores import store_figures
from gridaccord.report.study import study_lines, study_page, study_summary
from gridaccord.report.totals import total_texts, totals_json, trade_texts
from gridaccord.results.collect import MANIFEST, write_record
from gridaccord.results.overview import run_overview
from gridaccord.results.performance import write_performance
from gridaccord.results.production import reading_inputs_once, trusted_market
from gridaccord.results.table_files import FOLDER, StoredTables
from gridaccord.runs import codes
from gridaccord.runs.run_folder import COMPLETE, RunFolder
from gridaccord.runs.stored_diagnostics import Origin, has_diagnostics, stored_diagnostics
from gridaccord.runs.workers import IN_THIS_PROCESS, Workers
from gridaccord.screen import (
    ROWS,
    Details,
    Priority,
    Section,
    doubt_section,
    labelled,
    remark_sections,
    show_screen,
    warned_section,
    whole,
)
from gridaccord.simulation.security.verdict import security_lines
from gridaccord.strictness import strictness_of
from gridaccord.studies.adequacy.folder import AdequacyFolder
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.study_folder.overview import StoredStudy, studies_of_sweep
from gridaccord.terminal import Accept, AsJson, Quiet, Strict, echo, progress_printer, show_diagnostics
from gridaccord.verification.ac import write_ac_check
from gridaccord.verification.audits import Auditors
from gridaccord.verification.examination import examine_run
from gridaccord.verification.security import write_security_check
from gridaccord.verification.verdict import Verification
from gridaccord.verification.verification import verify_record, write_verification
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json, note_texts, restored
from gridaccord_base.json_text import json_text
from gridaccord_base.text import count_of, counted
from topology.ac.check import summary_lines

REPORT = "report.html"
_FAILURES_SHOWN = 20
_COSTS = ("production_cost", "flexed_cost", "stored_value")
_PRINTED = (*_COSTS, "shed_mwh", "missing_mwh", "curtailed_mwh", "spilled_mwh", "co2_t")
_ROWS_WITHOUT_WARNINGS = 20
"""A run prints its progress above its summary. So lists fill the whole screen only if there is more to warn of."""

RunPath = Annotated[
    Path,
    typer.Argument(metavar="RUN", help="The folder of a run, of a node or of a study."),
]
WithAc = Annotated[bool, typer.Option("--ac", help="Also check the schedules with an AC power flow.")]


def report(
    run: RunPath,
    as_json: AsJson = False,
    quiet: Quiet = False,
    ac: WithAc = False,
    strict: Strict = False,
    accept: Accept = None,
    details: Details = False,
) -> None:
    """Write an HTML report of a run, node or study. Build tables from any ledgers, and verify them independently."""
    strictness = strictness_of(strict, accept)
    if studies := studies_of_sweep(run):
        raise RunError(f"{run}: this is a sweep; use `gridaccord compare`, or give one study, such as {studies[0]}")
    if StudyFolder(run).exists():
        if ac:
            raise RunError(f"{run}: --ac needs the ledgers of a run; check a study with `Study.simulate(ac=True)`")
        strictness.check(_report_study(run, as_json, details), run)
        return
    _check_has_one_market(run)
    show_progress = progress_printer(quiet)
    verification, counts = create_report(run, show_progress, ac)
    diagnostics = read_diagnostics(run)
    if as_json:
        document = {
            "report": str(run / REPORT),
            "tables": counts,
            **totals_json(run_overview(run)),
            "notes": note_texts(diagnostics),
            **verdict(verification),
            "security": read_security_summary(run),
            "ac": read_ac_summary(run),
            **diagnostics_json(diagnostics),
        }
        echo(json_text(document, indent=2, allow_nan=False))
    else:
        show(verification, run / REPORT, details)
    if strictness.strict and not has_diagnostics(run, Origin.INPUT):
        problem = "this folder has no diagnostics about its input, so --strict judges only its results"
        show_diagnostics([codes.INPUT_NOT_JUDGED(problem)])
    strictness.check(diagnostics, run)
    if not verification.passed:
        raise typer.Exit(1)


def _check_has_one_market(folder: Path) -> None:
    """Raise RunError for the folder of a benefit, and for a folder that has only samples of adequacy."""
    projects = [folder / "project", *sorted(folder.glob("weather-*/project"))]
    if study := next((path for path in projects if StudyFolder(path).exists()), None):
        problem = "this folder has the studies of a benefit, and `study --benefit` writes their page"
        raise RunError(f"{folder}: {problem}; for a report, give one study, such as {study}")
    if [path for path in folder.glob("*") if path.is_dir()] == [AdequacyFolder(folder).path]:
        remedy = "`gridaccord adequacy --resume` shows them again, and `gridaccord compare` takes two such folders"
        raise RunError(f"{folder}: this folder has only samples of adequacy, which have no report; {remedy}")


def _report_study(folder: Path, as_json: bool, details: bool) -> list[Diagnostic]:
    """Write and print the report of a study, and return its diagnostics."""
    study = StoredStudy.read(folder, allow_unfinished=True)
    summary = study_summary(study)
    diagnostics = [*map(restored, summary["diagnostics"])]
    file = folder / REPORT
    file.write_text(study_page(study, summary), encoding="utf-8")
    if as_json:
        echo(json_text({"report": str(file), **summary}, indent=2, allow_nan=False))
        return diagnostics
    sections = [
        doubt_section(diagnostics),
        Section([*security_lines(summary["security"])], least=1),
        whole(labelled(dict(study_lines(study, summary)))),
        *remark_sections(diagnostics),
        *_paths(file),
    ]
    show_screen(sections, details=details)
    return diagnostics


def create_report(
    run: Path,
    show_progress: Callable[[str], None],
    ac: bool = False,
    auditors: Auditors | None = None,
    workers: Workers = IN_THIS_PROCESS,
    member: Path | None = None,
) -> tuple[Verification, dict[str, int]]:
    """Verify a run, and write its tables and its page. `ac` adds the AC check. Raises RunError.

    Return the verification, and the number of rows of each table. `auditors` may have followed the run.
    The hubs in the folder of a `member` are audited too. A run of another release keeps its stored tables.
    """
    if (run / PARTS).is_dir():
        parts = [create_report(part.path, show_progress, ac, auditors)[0] for part in _finished_parts(RunFolder(run))]
        return report_of_parts(run, parts, show_progress)
    show_progress(f"reading the ledgers of {run}, and verifying them")
    examined = examine_run(run, workers, auditors, member)
    record = examined.record
    restore_tables(run)  # The tables that a killed report has set aside may be final.
    is_building = not has_final_tables(run, len(record.hub.ended))
    with reading_inputs_once(), ExitStack() as afterwards, tables_kept(run) as counts:
        counts |= write_record(record, examined.rows) if is_building else {}
        verification = verify_record(record, auditors, DayTasks(show_progress, workers), examined)
        counts |= write_verification(run, verification)
        counts |= write_warnings(record, verification) if is_building else {}
        afterwards.callback(_write_page, run, verification)
        try:
            counts |= write_security_check(record) if is_building else {}
            if ac:
                counts |= write_ac_check(record, show_progress)
        finally:
            # The rest needs only the tables, and can use the memory of the history.
            del record, examined
            forget_decoded()
            counts |= write_performance(run) if is_building else {}
    return verification, counts


def _finished_parts(run: RunFolder) -> list[RunFolder]:
    manifest = run.manifest()
    parts = [run.part(number) for number in range(int(str(manifest.get("parts", 0))))]
    if manifest.get("state") != COMPLETE or not parts or not all(part.consortium.is_dir() for part in parts):
        remedy = f"continue it with `gridaccord run --resume`, or give a finished part in {run.path / PARTS}"
        raise RunError(f"{run.path}: this run lacks some of its parts; {remedy}")
    return parts


def report_of_parts(
    run: Path, parts: Sequence[Verification], show_progress: Callable[[str], None]
) -> tuple[Verification, dict[str, int]]:
    """Do the same as `create_report` for a run whose parts have their reports."""
    show_progress(f"verifying the seams, and joining {count_of(len(parts), '[part|parts]')}")
    with tables_kept(run) as counts:
        verification, joined = join_parts(run, parts)
        counts |= joined
    _write_page(run, verification)
    return verification, counts


def _write_page(run: Path, verification: Verification) -> None:
    unchecked, unseen = verification.unchecked, verification.unseen
    optimum = verification.joint_optimum.claim if verification.joint_optimum else ""
    trust = "; ".join(filter(None, (verification.trust, verification.on_trust)))
    write_report(run, unchecked, unseen, is_apart=verification.is_apart, trust=trust, optimum=optimum)


def write_report(
    run: Path,
    unchecked: Sequence[str] = (),
    unseen: Sequence[str] = (),
    *,
    is_apart: bool = False,
    trust: str = "",
    optimum: str = "",
) -> Path:
    """Write RUN/report.html from the tables in the run's folder, and return its path."""
    file = run / REPORT
    tables = StoredTables(run / FOLDER)
    manifest = json.loads((run / MANIFEST).read_text(encoding="utf-8"))
    is_apart = is_apart or bool(unseen)
    network = None if is_apart else network_figures(tables, coordinates_of(run) if manifest.get("places") else {})
    found = figures(tables, has_all_regions=not is_apart)
    found |= {"network": network, "ac": read_ac_summary(run), "day_ahead": day_ahead_figures(tables)}
    found["two_stages"] = two_stage_figures(tables)
    found["fault_cost"] = fault_cost(run, tables)
    found["feeders"] = feeder_figures(tables)
    found["bidding"] = bidding_figures(tables)
    found["stores"] = store_figures(tables)
    found["performance"] = tables["performance"].to_pylist() if "performance" in tables else None
    if (found["stores"] or found["feeders"] or found["day_ahead"]) and (market := trusted_market(run)):
        found["names"] = shown_names(market.identities)
    found["unseen"] = list(unseen)
    found["apart"] = is_apart
    diagnostics = read_diagnostics(run)
    found |= page_diagnostics(diagnostics)
    if any(diagnostic.code == codes.REPORT_OF_KEPT_DAYS.name for diagnostic in diagnostics):
        found["lacks_flows"] = True
    found["security"] = page_security(read_security_summary(run))
    title = str(manifest.get("scenario", run.resolve().name))
    facts = ({"optimum:": optimum} if optimum else {}) | _facts(manifest)
    facts |= {"not checked:": "; ".join(unchecked)} if unchecked else {}
    facts |= {"trust:": trust} if trust else {}
    file.write_text(page(found, title, facts, manifest.get("places")), encoding="utf-8")
    return file


def _facts(manifest: Mapping[str, object]) -> dict[str, str]:
    """Return the lines about versions and settings that the page shows."""
    shown = ("gridaccord", "state", "parts", "seed", "solver", "convention")
    return {name: str(manifest[name]) for name in shown if name in manifest}


def verdict(verification: Verification) -> dict[str, object]:
    """Return the results of a verification as values for JSON."""
    checks = {
        check.name: {
            "checked": check.checked,
            "failures": len(check.failures),
            "worst": check.worst,
            "tolerance": check.tolerance,
            "unit": check.unit,
        }
        for check in verification.checks
    }
    failures = [str(failure) for failure in verification.failures]
    return {
        "verified": verification.passed,
        "checks": checks,
        "failures": failures,
        "unchecked": [*verification.unchecked],
        "unseen_regions": [*verification.unseen],
        "tolerated_faults": verification.tolerated_faults,
        "joint_optimum": verification.joint_optimum and asdict(verification.joint_optimum),
        "on_trust": verification.on_trust,
    }


def show(
    verification: Verification,
    file: Path,
    details: bool = False,
    printed: Collection[Diagnostic] = (),
    proof: Sequence[str] = (),
) -> None:
    """Print the verdict on a run, its totals, and its paths. Only name the diagnostics that are `printed` already."""
    run = file.parent
    overview = run_overview(run)
    tables = StoredTables(run / FOLDER)
    diagnostics = read_diagnostics(run)
    ac = read_ac_summary(run)
    trade = trade_texts(overview, has_all_regions=not verification.is_apart)
    if penalties := outage_penalties(tables):
        trade["penalties"] = f"{penalties:,.2f} {overview.currency} for overloads after secured outages"
    # The lines of the AC check have its assumptions.
    elsewhere = {*printed, *stored_diagnostics(run, Origin.AC_CHECK)}
    of_input = {*stored_diagnostics(run, Origin.INPUT)}
    # A long list of events is cut, and shed demand matters more than a remark on the input.
    remarks = sorted((remark for remark in diagnostics if remark not in elsewhere), key=of_input.__contains__)
    sections = [
        doubt_section(diagnostics, printed),
        whole(answer_lines(verification, tables, diagnostics)),
        Section([*security_lines(read_security_summary(run))], least=1),
        Section([*summary_lines(ac)] if ac else [], Priority.HIGH, least=1),
        whole(f"{label:<16} {text}" for label, text in _reservations(verification, tables)),
        whole(proof),
        whole(labelled(trade | dict(bidding_lines(tables, overview.currency)))),
        Section(labelled(total_texts(overview.totals, overview.currency, _PRINTED)), Priority.HIGH),
        *remark_sections(remarks),
        warned_section(printed),
        *_paths(file),
    ]
    rows = ROWS if ac or not all(remark.is_note for remark in remarks) else _ROWS_WITHOUT_WARNINGS
    command = shlex.join(["gridaccord", "report", str(run), "--details"])
    show_screen(sections, details=details, command=command, rows=rows)
    _show_failures(verification)


def _show_failures(verification: Verification) -> None:
    """Print the first failures, and at least one of each check."""
    shown = 0
    for check in verification.checks:
        for failure in check.failures[: max(_FAILURES_SHOWN - shown, 1)]:
            echo(f"error: {failure}", err=True)
            shown += 1
    if hidden := len([*verification.failures]) - shown:
        echo(f"error: and {hidden} more, in {FOLDER}/failures.parquet", err=True)


def _reservations(verification: Verification, tables: StoredTables) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for all that the verdict takes on trust or leaves open."""
    # With all regions, the answer "optimal" has compared a central solution, which trusts less.
    if verification.is_apart and verification.joint_optimum:
        yield "optimum", verification.joint_optimum.claim
    yield from (("trust", line) for line in (verification.trust, verification.on_trust) if line)
    yield from (("not checked", line) for line in verification.unchecked)
    ties = tables["tie_lines"].select(["branch", "disputed"]).to_pylist()
    if disputed := sorted({row["branch"] for row in ties if row["disputed"]}):
        yield "disputed", counted("[tie-line has|tie-lines have] meters that disagree", disputed)
    if suspects := {*tables["suspects"]["bus"].to_pylist()}:
        yield "suspects", f"meters at {count_of(len(suspects), '[bus|buses]')} show too little; the report lists them"


def _paths(file: Path) -> Iterator[Section]:
    yield whole(labelled({"report": f"{file}  (open it in a browser)"}))
    yield Section(labelled({"tables": f"{file.parent / FOLDER}  (Parquet, for pandas and others)"}), Priority.HIGH)
