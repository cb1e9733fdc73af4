"""`gridaccord bills`: the schedules, prices and bills of an organization, from the ledgers in its node's folder."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console
from rich.table import Table

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.conduct.scores import BEST
from coordinator.interval.metering.energy import suspected_resources
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.node.setup.home import Home
from gridaccord.cli.consortium.serve import AsJson, HomePath
from gridaccord.results.errors import RunError
from gridaccord.results.run_ledgers import read_ledger, region_ledgers, scores_of

_W_PER_MW = 1_000_000


@dataclass(frozen=True, slots=True)
class Row:
    """The schedule and the bill of a resource in an interval. Injection is positive.

    `paid` is the money that the owner receives, or a negative sum if the owner pays. `metered_mwh` and `paid` are None
    before the first bill. `estimated` is true if an estimate replaces missing or suspect readings.
    `suspected` is true if the region's validators suspect that a meter shows too little.
    """

    interval: str
    region: str
    resource: str
    scheduled_mw: float
    price_per_mwh: float
    metered_mwh: float | None
    estimated: bool
    suspected: bool
    paid: float | None


def bills(
    home: HomePath,
    owner: Annotated[str, typer.Option(help="The owner of the resources. Default: the node's organization.")] = "",
    last: Annotated[int, typer.Option(min=1, help="Number of recent intervals to show.")] = 24,
    as_json: AsJson = False,
) -> None:
    """Show the schedules, prices and bills of an organization's resources. This also works while the node runs."""
    opened = Home(home)
    owner = owner or opened.settings.organization
    rows = [row for file in region_ledgers(opened) for row in _rows(file, owner, last)]
    if not rows:
        problem = f"no region of this node has a schedule for {owner}"
        raise RunError(f"{home}: {problem}; check --owner, or wait for the first interval")
    if as_json:
        typer.echo(json.dumps([asdict(row) for row in rows], indent=2))
    else:
        _show(rows)
        for region, score in scores_of(opened, owner).items():
            typer.echo(f"score of {owner} in {region}: {score} of {BEST}")


def _rows(ledger: Path, owner: str, last: int) -> Iterator[Row]:
    """Yield an owner's rows from the ledger of a region, in order of time."""
    view = read_ledger(ledger)
    books = RegionIntervals.of(view)
    for interval in books.scheduled()[-last:]:
        suspected = suspected_resources(view, interval)
        for name, position in books.positions(interval).items():
            if position.owner == owner:
                is_billed = position.version > 0
                yield Row(
                    datetime.fromtimestamp(interval.start_s, UTC).isoformat(),
                    ledger.parent.name,
                    name,
                    position.power_w / _W_PER_MW,
                    position.price / (MICRO << PRICE_BITS),
                    position.metered_wh / _W_PER_MW if is_billed else None,
                    position.substituted,
                    name in suspected,
                    position.credited / MICRO if is_billed else None,
                )


def _show(rows: list[Row]) -> None:
    table = Table(box=None, pad_edge=False)
    for name in ("interval (UTC)", "region", "resource"):
        table.add_column(name, no_wrap=True)
    for name in ("scheduled MW", "price per MWh", "metered MWh", "paid"):
        table.add_column(name, justify="right", no_wrap=True)
    for row in rows:
        mark = " suspected" if row.suspected else " estimated" if row.estimated else ""
        metered = "" if row.metered_mwh is None else f"{row.metered_mwh:,.3f}{mark}"
        paid = "" if row.paid is None else f"{row.paid:,.2f}"
        place = (row.interval.removesuffix("+00:00"), row.region, row.resource)
        table.add_row(*place, f"{row.scheduled_mw:,.3f}", f"{row.price_per_mwh:,.2f}", metered, paid)
    Console(width=140).print(table)
    typer.echo(f"sum of the bills: {sum(row.paid or 0.0 for row in rows):,.2f}; negative if the owner pays")
