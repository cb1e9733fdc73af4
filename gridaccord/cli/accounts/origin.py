"""`gridaccord origin`: an organization's certificates of origin, and the consumption that they cover each hour."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Annotated

import typer

from coordinator.extensions.contracts import matching
from coordinator.extensions.contracts.origin import Certificates
from coordinator.interval.chain.region import RegionIntervals
from coordinator.ledger.machine.view import View
from coordinator.node.setup.home import Home
from gridaccord.audit.errors import RunError
from gridaccord.audit.run_ledgers import LEDGER, read_ledger
from gridaccord.cli.consortium.serve import AsJson, HomePath
from gridaccord.terminal import echo
from gridaccord_base.json_text import json_text

_WH_PER_MWH = 1_000_000


@dataclass(frozen=True, slots=True)
class Row:
    """An owner's certificates and consumption in one region and interval. `held_mwh` can still be sold or redeemed."""

    interval: str
    region: str
    held_mwh: float
    used_mwh: float
    covered_mwh: float


def origin(
    home: HomePath,
    owner: Annotated[str, typer.Option(help="Whose certificates to show. Default: the node's organization.")] = "",
    last: Annotated[int, typer.Option(min=1, help="Number of recent intervals to show.")] = 24,
    as_json: AsJson = False,
) -> None:
    """Show an owner's certificates of origin, and how much of the owner's consumption they cover in each interval.

    `gridaccord submit HOME transfer_origin` sells certificates, and `claim_origin` redeems them to cover consumption.
    """
    opened = Home(home)
    who, rows = owner or opened.settings.organization, list[Row]()
    for chain in opened.settings.chains:
        ledger = opened.chain_folder(chain.name) / LEDGER
        if ledger.exists():
            rows += _rows(read_ledger(ledger), chain.name, who, last)
    if not rows:
        raise RunError(f"{home}: no region of this node has certificates or meters of {who}")
    used, covered = (sum(getattr(row, name) for row in rows) for name in ("used_mwh", "covered_mwh"))
    score = covered / used if used else 0.0
    if as_json:
        echo(json_text({"score": score, "intervals": [asdict(row) for row in rows]}, indent=2))
        return
    echo(f"{'interval (UTC)':<20} {'region':<10} {'held MWh':>10} {'used MWh':>10} {'covered':>8}")
    for row in rows:
        share = f"{row.covered_mwh / row.used_mwh:.0%}" if row.used_mwh else ""
        echo(f"{row.interval:<20} {row.region:<10} {row.held_mwh:>10,.3f} {row.used_mwh:>10,.3f} {share:>8}")
    echo(f"{score:.1%} of the energy is covered by renewable energy of the same interval")


def _rows(view: View, region: str, owner: str, last: int) -> Iterator[Row]:
    """Yield a row for each interval in which the owner has certificates or withdrawals in this region."""
    books, certificates = RegionIntervals.of(view), Certificates.of(view)
    if not any(certificates.records.items()):
        return
    held = certificates.held(owner)
    for interval in books.scheduled()[-last:]:
        matched = matching.in_interval(certificates.records, owner, interval)
        used_wh, covered_wh = matched.used_wh, matched.matched_wh
        held_wh = sum(energy for (at, _), energy in held.items() if at == interval)
        if used_wh or held_wh:
            start = datetime.fromtimestamp(interval.start_s, UTC).isoformat().removesuffix("+00:00")
            yield Row(start, region, held_wh / _WH_PER_MWH, used_wh / _WH_PER_MWH, covered_wh / _WH_PER_MWH)
