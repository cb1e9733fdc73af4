"""`gridaccord sweep`: runs the market of a scenario for many combinations of parameters, as Ray tasks."""

from __future__ import annotations

import shlex
import time
import warnings
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from gridaccord.cli.task_options import INTERRUPTED, Address, NewFolder, Workers
from gridaccord.terminal import Accept, Quiet, Strict, echo, progress_printer, show_caution, show_diagnostics
from gridaccord_base.diagnostics import (
    note_texts,
    records,
    warning_texts,
)
from gridaccord_base.json_text import json_text
from gridaccord_base.verdicts import StrictError

if TYPE_CHECKING:
    from gridaccord.studies.sweep.combinations import Sweep
    from gridaccord.studies.sweep.sweeping import Finished

_SHOWN = (
    "sweep",
    "combinations",
    "kept",
    "failed",
    "unverified",
    "worst_coupled_gap",
    "commitment",
    "seconds",
    "table",
)
_SHOWN_MOST = 20
_MEASURED = (
    ("finality ms", "finality_median_s", 1000, 0),
    ("to payment s", "payment_median_s", 1, 1),
    ("transactions/s", "transactions_per_s", 1, 1),
    ("messages/block", "messages_per_block", 1, 1),
    ("votes/block", "votes_per_block", 1, 1),
)
"""The heading, the column, the factor and the decimals of each measurement that the command prints."""
GAP_MOST = 1e-6
"""The objective of a coupled interval may differ from the central optimum by at most this fraction."""


def sweep(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A YAML file; see docs/reference/scenario.md.")],
    output: NewFolder = None,
    resume: Annotated[bool, typer.Option("--resume", help="Continue the sweep in --output.")] = False,
    address: Address = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object at the end.")] = False,
    quiet: Quiet = False,
    hourly: Annotated[bool, typer.Option("--hourly", help="Also keep the results of every interval.")] = False,
    workers: Workers = None,
    in_process: Annotated[bool, typer.Option("--in-process", help="With chains: one process for each run.")] = False,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Run a scenario's market or chains for every combination of parameters and seeds, and write one table."""
    if resume and output is None:
        raise typer.BadParameter("--resume needs --output, the folder of the sweep to continue")
    from gridaccord.api.files import new_results_folder
    from gridaccord.api.sweeping import runs_of
    from gridaccord.studies.clearing.study import commitment_notes
    from gridaccord.studies.sweep import sweeping
    from gridaccord.studies.sweep.combinations import read_sweep
    from gridaccord.studies.sweep.diagnostics import row_diagnostics, saving_diagnostics, sweep_diagnostics

    plan = read_sweep(file).with_strictness(strict, accept)
    plan = sweeping.with_stages(replace(plan, hourly=plan.hourly or hourly))
    folder = output or new_results_folder(file.stem)
    progress = _Progress(plan, quiet)
    started = time.monotonic()
    refusal = None
    try:
        # The command reports failed combinations itself.
        with warnings.catch_warnings(action="ignore", category=sweeping.SweepWarning):
            table = sweeping.sweep(
                plan,
                folder,
                address=address,
                resume=resume,
                listener=progress.finished,
                notice=progress.say,
                workers=workers,
                runs=runs_of(plan, in_process),
            )
    except StrictError as error:
        refusal = error
        table = error.result
    except KeyboardInterrupt:
        options = " --hourly" * hourly + " --in-process" * in_process + " --strict" * strict
        options += "".join(f" --accept {shlex.quote(code)}" for code in accept or ())
        echo(f"interrupted; continue with: gridaccord sweep {file}{options} --resume -o {folder}", err=True)
        raise typer.Exit(INTERRUPTED) from None
    diagnostics = [*sweep_diagnostics(table), *saving_diagnostics(table)]
    summary = {
        "sweep": plan.name,
        "combinations": len(plan.combinations),
        "kept": progress.kept,
        "failed": progress.failed,
        "worst_coupled_gap": progress.worst_gap,
        "commitment": commitment_notes(one.scenario for one in plan.combinations),
        "seconds": round(time.monotonic() - started, 1),
        "columns": table.column_names,
        "table": str(folder / "results.parquet"),
        "notes": note_texts(diagnostics),
    }
    if plan.chains:
        del summary["worst_coupled_gap"], summary["commitment"]
        summary["unverified"] = progress.unverified
    show_diagnostics(diagnostic for diagnostic in diagnostics if not diagnostic.is_note)
    if as_json:
        about_trust = {"warnings": warning_texts(row_diagnostics(table)), "diagnostics": records(diagnostics)}
        echo(json_text(summary | about_trust, indent=2, allow_nan=False))
    else:
        show_caution(diagnostics)
        _show(summary)
        show_diagnostics((diagnostic for diagnostic in diagnostics if diagnostic.is_note), err=False)
        echo("\n".join(["", *(_measurements if plan.chains else comparison)(plan.keys, table.to_pylist())]))
    if refusal:
        raise refusal
    plan.combinations[0].scenario.strictness.check(saving_diagnostics(table), table)
    if progress.failed or progress.unverified or progress.worst_gap > GAP_MOST:
        echo("error: " + _problem(progress), err=True)
        raise typer.Exit(1)


def _show(summary: Mapping[str, Any]) -> None:
    for name in filter(summary.__contains__, _SHOWN):
        echo(f"{name.replace('_', ' '):<18} {summary[name]}")


def comparison(keys: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a table of the successful combinations, cheapest first. Savings are relative to combination 0."""
    from gridaccord.studies.sweep.diagnostics import has_saving

    # The tables of releases before 0.6.0 have no total cost.
    cost = "total_cost" if all("total_cost" in row for row in rows if not row["error"]) else "net_cost"
    ranked = sorted((row for row in rows if not row["error"]), key=lambda row: round(row[cost], 2))
    if not ranked:
        return
    varied = [key for key in (*keys, "seed") if len({row[key] for row in rows}) > 1]
    yield f"{'row':>5} {cost.replace('_', ' '):>16} {'saving against row 0':>21} {'shed MWh':>10}  {', '.join(varied)}"
    no_saving = "unknown" if rows[0]["error"] else "other demand"
    for row in ranked[:_SHOWN_MOST]:
        saving = f"{rows[0][cost] - row[cost]:z,.2f}" if has_saving(row, rows[0]) else no_saving
        values = ", ".join(str(row[key]) for key in varied)
        if verdict := row.get("security_verdict"):
            values += f"  ({verdict})"
        yield f"{row['combination']:>5} {row[cost]:>16,.2f} {saving:>21} {row['shed_mwh']:>10,.2f}  {values}"
    if len(ranked) > _SHOWN_MOST:
        yield f"These are the {_SHOWN_MOST} cheapest of {len(ranked)} rows."
    if cost == "net_cost" and any(round(row["shed_mwh"], 2) for row in ranked):
        yield "The net cost does not include shed demand, so a row can be cheaper because it sheds more."


def _measurements(keys: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a table of the runs that have ended. Times are medians."""
    from gridaccord.studies.sweep.combinations import shown_value

    ended = [row for row in rows if not row["error"]]
    if not ended:
        return
    varied = [key for key in (*keys, "seed") if len({row[key] for row in rows}) > 1]
    has_rates = any(row["transactions_per_s"] is not None for row in ended)
    measured = [one for one in _MEASURED if has_rates or one[1] != "transactions_per_s"]
    yield f"  row  {'  '.join(heading for heading, *_ in measured)}  {', '.join(varied)}"
    for row in ended[:_SHOWN_MOST]:
        cells = (
            ("-" if row[column] is None else f"{row[column] * factor:,.{digits}f}").rjust(len(heading))
            for heading, column, factor, digits in measured
        )
        yield f"{row['combination']:>5}  {'  '.join(cells)}  {', '.join(shown_value(row[key]) for key in varied)}"
    if len(ended) > _SHOWN_MOST:
        yield f"These are the first {_SHOWN_MOST} of {len(ended)} rows."


def _problem(progress: _Progress) -> str:
    if progress.failed:
        return f"{progress.failed} combinations failed; see the column `error`, and use --resume to try them again"
    if progress.unverified:
        return (
            f"{progress.unverified} runs are not verified; see the columns `verified` and `warnings`, and their reports"
        )
    return (
        f"the cost of an interval is too far from the central optimum: the relative difference is"
        f" {progress.worst_gap:.1e}, and at most {GAP_MOST:.0e} is accepted; see the column `worst_gap`"
    )


class _Progress:
    """Prints a line on standard error for each combination, and counts the results."""

    def __init__(self, plan: Sweep, quiet: bool) -> None:
        self._plan = plan
        self.say = progress_printer(quiet)
        self.kept = self.failed = 0
        self.unverified = 0
        self.worst_gap = 0.0

    def finished(self, one: Finished) -> None:
        """Count and print a finished combination."""
        from gridaccord.studies.sweep.exchange import ExchangeKind

        combination = self._plan.combinations[one.number]
        self.kept += one.kept
        self.failed += bool(one.error)
        gap = one.row.get("worst_gap")
        if isinstance(gap, float) and combination.study.exchange is ExchangeKind.COUPLED:
            self.worst_gap = max(self.worst_gap, gap)
        text = one.error or "kept"
        self.unverified += one.row.get("verified") is False
        if combination.chains and not (one.error or one.kept):
            text = (
                f"{one.row['seconds']:.1f} s on {one.row['machine']}, {'' if one.row['verified'] else 'NOT '}verified"
            )
        elif not (one.error or one.kept):
            text = f"{one.row['seconds']:.1f} s, total cost {one.row['total_cost']:,.2f}"
        self.say(f"{one.number:>6}  {combination.label}: {text}")
