"""`gridaccord audit`: verify a ledger file, trusting only its genesis, and report the first error.

The exit code is 0 if the ledger is valid, and 1 if it is invalid or missing.
"""

from __future__ import annotations

import json
import time
from dataclasses import asdict, replace
from pathlib import Path
from typing import Annotated

import typer

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.chain.region import RegionIntervals
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.storage.store import Store
from coordinator.ledger.verification.audit import AuditReport, Finding
from coordinator.ledger.verification.audit import audit as audit_ledger
from coordinator.ledger.verification.trusted import TrustedCheckpoint
from coordinator.node.setup.modules import MODULES
from gridaccord.billing.invoices.auditing import wrong_invoice
from gridaccord.cli.audit_progress import audit_progress
from gridaccord.ledgers.run_ledgers import chain_file, is_region
from gridaccord.terminal import echo

LEDGER_FILE = "ledger.sqlite"
_CHAIN_ID_DIGITS = 64

LedgerPath = Annotated[
    Path, typer.Argument(metavar="PATH", help="A ledger file, or a folder with ledger.sqlite in it.")
]
ChainId = Annotated[
    str | None,
    typer.Option(metavar="HEX", help="The id that the chain must have. `gridaccord init` shows it."),
]
CheckpointFile = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE",
        help="A recent checkpoint from somebody you trust. It exposes forgeries by former validators.",
    ),
]
AsJson = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]
Quiet = Annotated[bool, typer.Option("--quiet", help="Show no progress.")]


def audit(
    path: LedgerPath,
    chain_id: ChainId = None,
    as_json: AsJson = False,
    quiet: Quiet = False,
    bills: Annotated[
        bool, typer.Option("--bills/--no-bills", help="Compare bills and invoices with meter readings.")
    ] = True,
    checkpoint: CheckpointFile = None,
) -> None:
    """Verify a ledger's certificates, hashes, roots and invariants, and check its bills against the readings.

    An error message names the table, the height and the field in which the error was found.
    """
    file = path / LEDGER_FILE if path.is_dir() else path
    trusted = None if checkpoint is None else TrustedCheckpoint.read(checkpoint)
    started = time.monotonic()
    progress = audit_progress(quiet=quiet)
    report = audit_ledger(file, MODULES, Ed25519Scheme(), chain_id=read_chain_id(chain_id), progress=progress)
    if trusted is not None and report.valid:
        report = replace(report, finding=_other_history(file, trusted))
    if bills and report.valid and is_region(file):
        report = replace(report, finding=_wrong_bill(file, report))
    if bills and report.valid and not (report.readings_pruned or report.base_height):
        report = replace(report, finding=wrong_invoice(chain_file(file)))
    seconds = time.monotonic() - started
    if as_json:
        document = {"valid": report.valid, **asdict(report), "seconds": round(seconds, 3)}
        echo(json.dumps(document, indent=2, allow_nan=False))
    else:
        _show(report, seconds, trusted=chain_id is not None or trusted is not None)
    if report.finding is not None:
        if not as_json:
            echo(f"error: {report.finding}", err=True)
        raise typer.Exit(1)


def _other_history(ledger: Path, checkpoint: TrustedCheckpoint) -> Finding | None:
    try:
        with Store.open(ledger, read_only=True) as store:
            checkpoint.check_ledger(store)
    except InvalidProof as error:
        return Finding("blocks", None, "checkpoint", str(error))
    return None


def _wrong_bill(ledger: Path, report: AuditReport) -> Finding | None:
    """Compare a region's bills with its meter readings, and return the first mismatch."""
    from gridaccord.runs.results.checks.energy import check_energy
    from gridaccord.runs.results.checks.verdict import Check
    from gridaccord.runs.results.region_history import read_region_history

    chain, check = chain_file(ledger), Check("bills", 0.0, "Wh")
    region = read_region_history(chain)
    gate = RegionIntervals.of(region.view).gate
    late_s = reading_rules(region.view).late_limit_s
    from_s = (
        gate.start_s - late_s + 2 * gate.duration_s if gate and (report.readings_pruned or report.base_height) else 0
    )
    wrong = check_energy(check, chain, region, from_s)
    return None if wrong is None else Finding("blocks", wrong.height, "bill", str(check.failures[0]))


def read_chain_id(text: str | None) -> bytes | None:
    if text is None:
        return None
    try:
        value = bytes.fromhex(text)
    except ValueError:
        value = b""
    if len(text) != _CHAIN_ID_DIGITS or not value:
        raise typer.BadParameter(f"a chain id has {_CHAIN_ID_DIGITS} hexadecimal digits", param_hint="--chain-id")
    return value


def _show(report: AuditReport, seconds: float, *, trusted: bool) -> None:
    first = f"snapshot at height {report.base_height}" if report.base_height else "genesis"
    pairs = {
        "ledger": report.path,
        "chain": f"{report.chain} {report.chain_id}"
        + ("" if trusted else " (from the file; check it with --chain-id)"),
        "verified": f"{first} to height {report.height}, {_rate(report.blocks, 'blocks', seconds)}",
        "transactions": f"{report.transactions:,}",
        "certificates": f"{report.certificates:,}",
        "readings": _rate(report.readings, "readings", seconds) + f"; {report.readings_pruned:,} pruned",
        **({"scope": report.scope} if report.scope else {}),
        "result": "valid" if report.valid else "NOT valid",
    }
    for name, value in pairs.items():
        echo(f"{name:<12}  {value}")
    if report.disputed:
        echo(f"{'disputed':<12}  {report.readings_disputed:,} readings lack their device's signature:")
        echo("\n".join(f"  {line}" for line in report.disputed))


def _rate(number: int, unit: str, seconds: float) -> str:
    rate = f", {number / seconds:,.0f}/s" if number and seconds > 0 else ""
    return f"{number:,} {unit}{rate}"
