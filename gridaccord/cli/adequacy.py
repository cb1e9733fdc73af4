"""`gridaccord adequacy`: estimates how often and how much demand goes unserved."""

from __future__ import annotations

import calendar
import math
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from gridaccord.cli.task_options import INTERRUPTED, Address, Workers
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord.terminal import Accept, AsJson, Quiet, Strict, echo, progress_printer, show_caution, show_diagnostics
from gridaccord_base.json_text import json_text

if TYPE_CHECKING:
    import pandas as pd

    from gridaccord.studies.adequacy.result import Adequacy, Estimate

_TOGETHER = {"lole_h": "LOLE h", "eens_mwh": "EENS MWh"}
_ALONE = {"alone_lole_h": "LOLE h alone", "alone_eens_mwh": "EENS MWh alone"}
_MOST_DECIMALS = 6
_MOST_TIMES = 5


def adequacy(
    case: Annotated[Path, typer.Argument(metavar="CASE", help="A case in any format, or a scenario's YAML file.")],
    samples: Annotated[int, typer.Option(min=2, help="How many times the period is drawn.")] = 100,
    seed: Annotated[int | None, typer.Option(min=0, help="Seed of the draws. Default: the scenario's, or 0.")] = None,
    weather: Annotated[
        Path | None, typer.Option(metavar="FILE", help="A YAML file of weather years; see docs/guides/investments.md.")
    ] = None,
    no_screen: Annotated[
        bool, typer.Option("--no-screen", help="Clear every interval. This is slower, and gives the same result.")
    ] = False,
    allow_unread: Annotated[
        bool, typer.Option("--allow-unread", help="Go on even if a part of the case that changes power is not read.")
    ] = False,
    output: Annotated[
        Path | None, typer.Option("-o", "--output", metavar="DIR", help="Keep the samples in DIR/adequacy.")
    ] = None,
    resume: Annotated[bool, typer.Option("--resume", help="Continue or extend the samples in --output.")] = False,
    address: Address = None,
    workers: Workers = None,
    as_json: AsJson = False,
    quiet: Quiet = False,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Draw outages and weather, and estimate the loss of load (LOLE, EENS) with and without neighbours."""
    if resume and output is None:
        raise typer.BadParameter("--resume needs --output, the folder of the samples to continue")
    from gridaccord.api.studies import Study
    from gridaccord.studies.adequacy.sampling import assess

    tasks = TaskOptions(progress_printer(quiet), address, workers, resume)
    keys: dict[str, Any] = {"seed": seed, "allow_unread": allow_unread or None}
    study = Study(case, **{key: value for key, value in keys.items() if value is not None})
    scenario = study.scenario.with_strictness(strict, accept)
    try:
        result = assess(
            scenario,
            study.case,
            samples,
            tasks,
            weather=weather,
            screen=not no_screen,
            output=output,
            warn=show_diagnostics,
        )
    except KeyboardInterrupt:
        remedy = "repeat the command with --resume" if output else "with --output, finished samples would be kept"
        echo(f"interrupted; {remedy}", err=True)
        raise typer.Exit(INTERRUPTED) from None
    if as_json:
        echo(json_text(result.summary(), indent=2, allow_nan=False))
    else:
        show_caution(result.diagnostics)
        echo("\n".join(_lines(result)))
        show_diagnostics(result.doubts(), err=False)
    scenario.strictness.check(result.diagnostics, result)


def _lines(result: Adequacy) -> Iterator[str]:
    years = f", from {len(result.weather_years)} weather years" if len(result.weather_years) > 1 else ""
    yield f"{result.name}: {result.sample_count:,} samples of {result.hours:,g} h{years}"
    regions = result.region_names if len(result.region_names) > 1 else ()
    headings = _TOGETHER | _ALONE if regions else _TOGETHER
    rows = [["region", *headings.values()]]
    for region in (*regions, None):
        rows.append([region or "whole grid", *(_shown(result.estimate(figure, region)) for figure in headings)])
    name_width, *widths = (max(map(len, column)) for column in zip(*rows, strict=True))
    for name, *cells in rows:
        yield "   ".join([name.ljust(name_width), *map(str.rjust, cells, widths)])
    yield f"Figures are means for these {result.hours:,g} h, with their standard errors."
    if result.lole_h:
        lole_h = result.when()
        yield f"Shortages by month: {_largest(lole_h.sum(axis=1), lambda month: calendar.month_abbr[month])}"
        yield f"Shortages by hour: {_largest(lole_h.sum(), lambda hour: f'{hour:02}:00')}"


def _largest(lole_h: pd.Series[float], name_of: Callable[[int], str]) -> str:
    """Return the largest shares of the hours with a shortage."""
    shares = (lole_h[lole_h > 0] / lole_h.sum()).sort_values(ascending=False, kind="stable")
    named = [f"{name_of(key)} {100 * shares[key]:.0f} %" for key in shares.index[:_MOST_TIMES]]
    if len(shares) > _MOST_TIMES:
        named.append(f"others {100 * shares.iloc[_MOST_TIMES:].sum():.0f} %")
    return ", ".join(named)


def _shown(estimate: Estimate) -> str:
    """Return an estimate with as many decimals as two digits of its error need."""
    scale = round(estimate.error, _MOST_DECIMALS) or estimate.mean / 100
    decimals = max(1 - math.floor(math.log10(scale)), 0) if scale else 0
    return f"{estimate.mean:,.{decimals}f} +- {estimate.error:,.{decimals}f}"
