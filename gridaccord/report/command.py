"""`gridaccord report`: writes the tables of a run, verifies the run, and writes its HTML page.

The exit code is 0 if every check passes, and 1 if one fails or there is nothing to read. The folder of a study
gets a page without a verification.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Annotated

import pyarrow.parquet as pq
import typer

from actors.fleet.roles import shown_names
from coordinator.ledger.formats.codec import forget_decoded
from gridaccord.ledgers.errors import RunError
from gridaccord.report.ac import ac_summary, read_ac_summary
from gridaccord.report.day_ahead import day_ahead_figures, two_stage_figures
from gridaccord.report.day_tasks import DayTasks
from gridaccord.report.diagnostics import page_diagnostics
from gridaccord.report.feeders import feeder_figures
from gridaccord.report.figures import figures
from gridaccord.report.incidents import read_diagnostics, read_warnings, write_warnings
from gridaccord.report.network import coordinates_of, network_figures
from gridaccord.report.page import page
from gridaccord.report.stores import store_figures
from gridaccord.report.study import study_lines, study_page, study_summary
from gridaccord.report.totals import total_lines, totals_json
from gridaccord.runs.results.checks.ac import write_ac_check
from gridaccord.runs.results.checks.audits import Auditors
from gridaccord.runs.results.checks.verdict import Verification
from gridaccord.runs.results.checks.verification import verify_record, write_verification
from gridaccord.runs.results.collect import MANIFEST, read_run, write_record
from gridaccord.runs.results.interval_outcome import RULES
from gridaccord.runs.results.overview import notes_on_defaults, run_overview
from gridaccord.runs.results.performance import write_performance
from gridaccord.runs.results.production import trusted_market
from gridaccord.runs.results.tables import FOLDER, StoredTables
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.study_folder.overview import StoredStudy, studies_of_sweep
from gridaccord.terminal import echo
from topology.ac.check import summary_lines
from topology.units import W_PER_MW

REPORT = "report.html"
_FAILURES_SHOWN = 20
_PRINTED = ("production_cost", "flexed_cost", "stored_value", "total_cost", "shed_mwh", "curtailed_mwh")

RunPath = Annotated[
    Path,
    typer.Argument(metavar="RUN", help="The folder of a run, of a node or of a study."),
]
AsJson = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]
Quiet = Annotated[bool, typer.Option("--quiet", help="Show no progress.")]
WithAc = Annotated[bool, typer.Option("--ac", help="Also check the schedules with an AC power flow.")]


def report(run: RunPath, as_json: AsJson = False, quiet: Quiet = False, ac: WithAc = False) -> None:
    """Write an HTML report of a run, node or study. Build tables from any ledgers, and verify them independently."""
    if studies := studies_of_sweep(run):
        raise RunError(f"{run}: this is a sweep; use `gridaccord compare`, or give one study, such as {studies[0]}")
    if StudyFolder(run).exists():
        if ac:
            raise RunError(f"{run}: --ac needs the ledgers of a run; check a study with `Study.simulate(ac=True)`")
        _report_study(run, as_json)
        return

    def show_progress(line: str) -> None:
        if not quiet:
            echo(line, err=True)

    verification, counts = create_report(run, show_progress, ac)
    if as_json:
        document = {
            "report": str(run / REPORT),
            "tables": counts,
            **totals_json(run_overview(run)),
            "notes": notes_on_defaults(run),
            **verdict(verification),
        }
        echo(
            json.dumps(
                document | {"ac": read_ac_summary(run), "warnings": read_warnings(run)}, indent=2, allow_nan=False
            )
        )
    else:
        show(verification, run / REPORT)
    if not verification.passed:
        raise typer.Exit(1)


def _report_study(folder: Path, as_json: bool) -> None:
    study = StoredStudy.read(folder, allow_unfinished=True)
    summary = study_summary(study)
    file = folder / REPORT
    file.write_text(study_page(study, summary), encoding="utf-8")
    if as_json:
        echo(json.dumps({"report": str(file), **summary}, indent=2, allow_nan=False))
        return
    for label, text in study_lines(study, summary):
        echo(f"{label:<16} {text}")
    _show_paths(file)


def create_report(
    run: Path,
    show_progress: Callable[[str], None],
    ac: bool = False,
    auditors: Auditors | None = None,
    tasks: DayTasks | None = None,
) -> tuple[Verification, dict[str, int]]:
    """Verify a run, and write its tables and its page. `ac` adds the AC check. Raises RunError.

    Return the verification, and the number of rows of each table. `auditors` may have followed the run.
    """
    show_progress(f"reading the ledgers of {run}")
    record = read_run(run)
    counts = write_record(record)
    show_progress(
        f"verifying {len(record.outcomes or record.hub.ended)} intervals on {len(record.folder.chains)} chains"
    )
    verification = verify_record(record, auditors, tasks or DayTasks(show_progress))
    counts |= write_verification(run, verification)
    counts |= write_warnings(record, verification)
    try:
        if ac:
            counts |= write_ac_check(record, show_progress)
    finally:
        # The rest needs only the tables, and can use the memory of the history.
        del record
        forget_decoded()
        counts |= write_performance(run)
        unchecked, unseen = verification.unchecked, verification.unseen
        write_report(run, unchecked, unseen, is_apart=verification.is_apart, trust=verification.trust)
    return verification, counts


def write_report(
    run: Path, unchecked: Sequence[str] = (), unseen: Sequence[str] = (), *, is_apart: bool = False, trust: str = ""
) -> Path:
    """Write RUN/report.html from the tables in the run's folder, and return its path."""
    file = run / REPORT
    tables = StoredTables(run / FOLDER)
    manifest = json.loads((run / MANIFEST).read_text(encoding="utf-8"))
    is_apart = is_apart or bool(unseen)
    network = None if is_apart else network_figures(tables, coordinates_of(run) if manifest.get("places") else {})
    found = figures(tables) | {"network": network, "ac": ac_summary(tables), "day_ahead": day_ahead_figures(tables)}
    found["two_stages"] = two_stage_figures(tables)
    found["feeders"] = feeder_figures(tables)
    found["stores"] = store_figures(tables)
    found["performance"] = tables["performance"].to_pylist() if "performance" in tables else None
    if (found["stores"] or found["feeders"] or found["day_ahead"]) and (market := trusted_market(run)):
        found["names"] = shown_names(market.identities)
    found["unseen"] = list(unseen)
    found["apart"] = is_apart
    found |= page_diagnostics(read_diagnostics(run))
    title = str(manifest.get("scenario", run.resolve().name))
    facts = _facts(manifest) | ({"not checked:": "; ".join(unchecked)} if unchecked else {})
    facts |= {"trust:": trust} if trust else {}
    facts |= {"note:": "; ".join(notes)} if (notes := notes_on_defaults(run)) else {}
    file.write_text(page(found, title, facts, manifest.get("places")), encoding="utf-8")
    return file


def _facts(manifest: Mapping[str, object]) -> dict[str, str]:
    """Return the lines about versions and settings that the page shows."""
    return {name: str(manifest[name]) for name in ("gridaccord", "state", "seed", "solver") if name in manifest}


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
    }


_QUESTIONS = {
    "complete": ("complete",),
    "optimal": ("coupled", "optimum", "schedule_cost", "shadow_prices", "prices", "acceptance"),
    "feasible": ("balance", "limits", "outages", "losses", "voltages", "stored_energy"),
    "paid": (
        "bills",
        "bills_paid",
        "position_payments",
        "contracts",
        "certificates",
        "metered_energy",
        "transfers",
        "metered_exchange",
        "suspension_prices",
        "suspension_payments",
        "zero_sum",
        "neutral_accounts",
    ),
    "committed": ("commitments", "unit_limits", "positions", "side_payments"),
    "proven": ("audits", "tips"),
}
"""The checks that answer each question about a run."""
_ANSWERS = {
    "complete": "every interval of the run has ended, with the offers and schedules of every area",
    "optimal": "no other dispatch of the same offers costs less, and the prices fit it",
    "feasible": "supply meets demand, and no line carries more than its limit",
    "paid": "every bill follows from schedule, price and meter, and all money adds up",
    "committed": "every planned unit keeps its limits, and every side payment follows the rule",
    "proven": "a quorum signed every block, and no copy of a ledger has a different one",
}
_ANSWERS_FOR_OWN_REGIONS = {
    "optimal": "your schedules are the best at their prices, and your borders have the agreed prices",
    "feasible": "your schedules give the agreed flows on the tie-lines, and your lines keep their limits",
    "paid": "your bills follow from schedule, price and meter, and payments between regions add up",
}
_OPTIMAL_FOR_ROWS = (
    "this is the optimum for the agreed rows, which are true at this dispatch; it need not be the global AC optimum"
)


def show(verification: Verification, file: Path) -> None:
    """Print the totals of a run, the results of its verification, and the paths of its page and tables."""
    overview = run_overview(file.parent)
    for label, text in total_lines(overview, _PRINTED, unless_zero=("co2_t", "missing_mwh", "spilled_mwh")):
        echo(f"{label:<16} {text}")
    heading = "verified" if verification.passed else "NOT verified"
    if verification.passed and verification.is_apart:
        heading = "verified in part"
    echo(f"{heading:<16} from the ledgers alone, {sum(one.checked for one in verification.checks):,} conditions:")
    answers = {question: f"yes: {answer}" for question, answer in _ANSWERS.items()}
    if verification.is_apart:
        answers |= {question: f"in part: {answer}" for question, answer in _ANSWERS_FOR_OWN_REGIONS.items()}
    whole = [check for check in verification.checks if check.name == "complete" and check.checked]
    if not whole:
        answers["complete"] = "not checked: this is no finished run, so totals and answers cover the intervals so far"
    elif whole[0].failures:
        answers |= dict.fromkeys(
            ("optimal", "feasible", "paid", "committed"), "unknown: only a part of the run could be checked"
        )
    more = {"outages": ", also after an outage of lines", "losses": "; the losses are produced"}
    if any(check.name == "positions" for check in verification.checks):
        sold = "the positions are optimal and keep the units' limits"
        answers["committed"] = answers["committed"].replace("every planned unit keeps its limits", sold)
    if any(check.name == "voltages" for check in verification.checks):
        more["voltages"] = "; the voltages and currents of feeders fit an AC power flow, and keep their limits"
        answers["optimal"] = answers["optimal"].replace(_ANSWERS["optimal"], _OPTIMAL_FOR_ROWS)
    answers["feasible"] += "".join(more.get(check.name, "") for check in verification.checks if not check.failures)
    if used := _last_resorts(file.parent):
        answers["feasible"] = f"only with {' and '.join(used)}, which the market allows as a last resort"
    if overview.keyed_totals.get("missing_mwh"):
        answers["feasible"] = f"{answers['feasible'].removeprefix('yes: ')}; but stores lack energy"
    for question, names in _QUESTIONS.items():
        if question == "committed" and not any(check.checked for check in verification.checks if check.name in names):
            continue
        failed = sum(len(check.failures) for check in verification.checks if check.name in names)
        echo(f"  {question:<14} {f'NO: {failed:,} conditions fail' if failed else answers[question]}")
    if verification.trust:
        echo(f"{'trust':<16} {verification.trust}")
    for line in read_warnings(file.parent):
        echo(f"{'warning':<16} {line}")
    for line in notes_on_defaults(file.parent):
        echo(f"{'note':<16} {line}")
    for line in verification.unchecked:
        echo(f"{'not checked':<16} {line}")
    ties = pq.read_table(file.parent / FOLDER / "tie_lines.parquet", columns=["branch", "disputed"]).to_pylist()
    disputed = sorted({row["branch"] for row in ties if row["disputed"]})
    if disputed:
        echo(f"{'disputed':<16} the meters at both ends of these tie-lines disagree: {', '.join(disputed)}")
    suspects = pq.read_table(file.parent / FOLDER / "suspects.parquet", columns=["bus"])["bus"].to_pylist()
    if suspects:
        echo(f"{'suspects':<16} meters at {len(set(suspects))} buses show too little; the report lists them")
    if ac := read_ac_summary(file.parent):
        for line in summary_lines(ac):
            echo(line)
    failures = list(verification.failures)
    for failure in failures[:_FAILURES_SHOWN]:
        echo(f"error: {failure}", err=True)
    if len(failures) > _FAILURES_SHOWN:
        echo(f"error: and {len(failures) - _FAILURES_SHOWN} more, in {FOLDER}/failures.parquet", err=True)
    _show_paths(file)


def _show_paths(file: Path) -> None:
    echo(f"{'report':<16} {file}  (open it in a browser)")
    echo(f"{'tables':<16} {file.parent / FOLDER}  (Parquet, for pandas and others)")


def _last_resorts(run: Path) -> list[str]:
    """List the last resorts that the market used: shed demand and overloaded lines. Neither makes a check fail."""
    flows = pq.read_table(run / FOLDER / "flows.parquet", columns=["flow_mw", "limit_mw"])
    excess_mw = abs(flows["flow_mw"].to_numpy()) - flows["limit_mw"].to_numpy()
    shed_mw = pq.read_table(run / FOLDER / "intervals.parquet", columns=["shed_mw"])["shed_mw"].to_numpy()
    found = {"shed demand": shed_mw, "overloaded lines": excess_mw}
    if (file := run / FOLDER / "outages.parquet").is_file():
        after = pq.read_table(file, columns=["flow_mw", "limit_mw"])
        found["overloads after an outage"] = abs(after["flow_mw"].to_numpy()) - after["limit_mw"].to_numpy()
    if (file := run / FOLDER / "limits.parquet").is_file():
        found["exceeded limits on voltages, currents or sums of flows"] = pq.read_table(file)["overload_mw"].to_numpy()
    return [name for name, power_mw in found.items() if (power_mw > RULES.tolerance_w / W_PER_MW).any()]
