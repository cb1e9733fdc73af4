"""`gridaccord audit`: verify a ledger file, trusting only its genesis, and report the first error.

The exit code is 0 if the ledger is valid, and 1 if it is invalid or missing.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from coordinator.escrow.chain.registration import is_hub, member_section
from coordinator.ledger.errors import InvalidProof, StoreError
from coordinator.ledger.machine.genesis import Format2Genesis
from coordinator.ledger.proofs.audit import AuditReport, Finding
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.ledger.storage.database import open_database
from coordinator.ledger.storage.store import Store, read_genesis
from coordinator.node.cross_chain.differences import Difference
from gridaccord.audit.reconciliation import differences_of, hub_ledger
from gridaccord.audit.run_ledgers import chain_file, is_region
from gridaccord.cli.audit_progress import audit_progress
from gridaccord.retail.invoices.auditing import wrong_invoice
from gridaccord.screen import Details, Priority, Section, labelled, show_screen, whole
from gridaccord.terminal import AsJson, Quiet, echo
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.grouping import grouped
from gridaccord_base.json_text import json_text
from gridaccord_base.text import count_of, some_of

if TYPE_CHECKING:
    from gridaccord.audit.market_audit import MarketAudit

LEDGER_FILE = "ledger.sqlite"
_CHAIN_ID_DIGITS = 64

LedgerPath = Annotated[Path, typer.Argument(metavar="PATH", help="A ledger file, its folder, or the folder of a node.")]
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


@dataclass(frozen=True, slots=True)
class _Books:
    """The comparison of a region's ledger with the hub's, or the reason why there was none."""

    hub_height: int | None = None
    differences: Sequence[Difference] = ()
    unchecked: str = ""


def audit(
    path: LedgerPath,
    chain_id: ChainId = None,
    as_json: AsJson = False,
    quiet: Quiet = False,
    bills: Annotated[
        bool, typer.Option("--bills/--no-bills", help="Compare bills and invoices with meter readings.")
    ] = True,
    checkpoint: CheckpointFile = None,
    details: Details = False,
) -> None:
    """Verify a ledger's certificates, hashes, roots and invariants, and compare its bills, readings and hub.

    The ledger of a hub also proves the joint optimum.
    An error message names the table, the height and the field in which the error was found.
    """
    is_node = not (path / LEDGER_FILE).exists() and (path / "chains").is_dir()
    files = sorted(path.glob(f"chains/*/{LEDGER_FILE}")) if is_node else [path / LEDGER_FILE if path.is_dir() else path]
    if not files:
        raise ConfigurationError(f"{path}: has no ledger yet; start its node first")
    if is_node and (chain_id is not None or checkpoint is not None):
        raise ConfigurationError(f"--chain-id and --checkpoint are for one chain; give {path / 'chains' / 'NAME'}")
    trusted = None if checkpoint is None else TrustedCheckpoint.read(checkpoint)
    # The replay of a hub needs the solver's libraries, which `--help` should not wait for.
    from gridaccord.audit.market_audit import MarketAudit

    market = MarketAudit()
    documents = {}
    findings = []
    sections = []
    for file in files:
        started = time.monotonic()
        report = _audit_file(market, file, read_chain_id(chain_id), trusted, bills=bills, quiet=quiet)
        books = _compare_books(file) if report.valid else _Books()
        if proven := [one for one in books.differences if one.is_proven]:
            report = replace(report, finding=Finding("blocks", None, "settlements", proven[0].text))
        seconds = time.monotonic() - started
        documents[file.parent.name] = {
            "valid": report.valid,
            **asdict(report),
            "seconds": round(seconds, 3),
            "books": asdict(books),
            "unchecked_files": market.unchecked_files.get(file, {}),
        }
        sections += _sections(report, books, seconds, trusted=chain_id is not None or trusted is not None)
        if report.finding is not None:
            findings.append(f"{file.parent.name}: {report.finding}" if is_node else str(report.finding))
    optimum = market.optimum()
    findings += optimum.failures if optimum and not findings else ()
    if as_json:
        document = {"valid": not findings, "chains": documents} if is_node else documents[files[0].parent.name]
        echo(json_text(document | {"joint_optimum": optimum and asdict(optimum)}, indent=2, allow_nan=False))
    else:
        unchecked = _unchecked_text(market.unchecked_files)
        valid = "valid (only the ledgers)" if unchecked else "valid"
        verdict = {
            "result": "NOT valid" if findings else valid,
            "not checked": unchecked,
            "optimum": optimum.claim if optimum else "",
        }
        show_screen([whole(labelled(verdict)), *sections], details=details, folded="every ledger, its path and speed")
    for finding in () if as_json else findings:
        echo(f"error: {finding}", err=True)
    if findings:
        raise typer.Exit(1)


def _unchecked_text(by_ledger: Mapping[Path, Mapping[str, str]]) -> str:
    by_reason = grouped(
        (reason, f"{ledger.absolute().parent.name}/{file}")
        for ledger, reasons in by_ledger.items()
        for file, reason in reasons.items()
    )
    return ". ".join(f"{some_of(files)}: {reason}" for reason, files in by_reason.items())


def _audit_file(
    market: MarketAudit,
    file: Path,
    chain_id: bytes | None,
    trusted: TrustedCheckpoint | None,
    *,
    bills: bool,
    quiet: bool,
) -> AuditReport:
    report = market.audit(file, chain_id, audit_progress(quiet=quiet))
    if trusted is not None and report.valid:
        report = replace(report, finding=_other_history(file, trusted))
    if bills and report.valid and is_region(file):
        report = replace(report, finding=_wrong_bill(file, report))
    if bills and report.valid and not (report.readings_pruned or report.base_height):
        report = replace(report, finding=wrong_invoice(chain_file(file)))
    return report


def _compare_books(ledger: Path) -> _Books:
    """Compare a region's ledger with that of its hub, if the same node's folder has one."""
    with closing(open_database(ledger, read_only=True)) as connection:
        genesis = read_genesis(connection)
    if isinstance(genesis, Format2Genesis):
        return _Books(unchecked="this release does not compare the ledgers of the first one")
    if parent := chain_file(ledger).parent:
        return _Books(unchecked=f"a feeder has no hub; given the ledger of {parent}, `gridaccord report` compares both")
    if member_section(genesis) is None:
        return _Books(unchecked="audit the ledger of a region to compare it with the hub" if is_hub(genesis) else "")
    try:
        path = hub_ledger(ledger.absolute().parent.parent, genesis)
        if path is None:
            return _Books(unchecked="the hub's ledger is not beside this one; audit it in the folder of its node")
        with Store.open(ledger, read_only=True) as region, Store.open(path, read_only=True) as hub:
            return _Books(hub.state.header.height, differences_of(hub, region))
    except StoreError as error:
        return _Books(unchecked=str(error))


def _other_history(ledger: Path, checkpoint: TrustedCheckpoint) -> Finding | None:
    with Store.open(ledger, read_only=True) as store:
        try:
            checkpoint.check_ledger(store)
        except InvalidProof as error:
            if checkpoint.chain_id == store.genesis.chain_id and checkpoint.size < store.first_height:
                raise  # Erased blocks can neither confirm nor refute a checkpoint, so there is no verdict.
            return Finding("blocks", None, "checkpoint", str(error))
    return None


def _wrong_bill(ledger: Path, report: AuditReport) -> Finding | None:
    """Compare a region's bills with its meter readings, and return the first mismatch."""
    from gridaccord.results.region_history import read_region_history
    from gridaccord.verification.energy import check_energy, readable_from_s
    from gridaccord.verification.verdict import Check

    chain, check = chain_file(ledger), Check("bills", 0.0, "Wh")
    region = read_region_history(chain)
    from_s = readable_from_s(region.view) if report.readings_pruned or report.base_height else 0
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


def _sections(report: AuditReport, books: _Books, seconds: float, *, trusted: bool) -> list[Section]:
    """Return the lines about one ledger. A ledger with a reservation is always shown."""
    first = f"snapshot at height {report.base_height}" if report.base_height else "genesis"
    sizes = {"[transaction|transactions]": report.transactions, "[reading|readings]": report.readings}
    content = " and ".join(count_of(count, noun) for noun, count in sizes.items())
    pruned = f" ({report.readings_pruned:,} pruned)" if report.readings_pruned else ""
    pairs = {
        "chain": f"{report.chain} {report.chain_id}" + ("" if trusted else " (from the file; see --chain-id)"),
        "  verified": f"{first} to height {report.height}, with {content}{pruned}",
        "  scope": report.scope,
        "  books": f"not compared: {books.unchecked}" if books.unchecked else _compared(books),
    }
    if report.disputed:
        pairs["  disputed"] = count_of(report.readings_disputed, "[reading lacks its|readings lack their] signature")
    faults = [f"  {'difference':<14} {difference.text}" for difference in books.differences]
    faults += (f"    {line}" for line in report.disputed)
    work = {
        "  ledger": report.path,
        "  certificates": f"{report.certificates:,}",
        "  speed": f"{_rate(report.blocks, '[block|blocks]', seconds)}; "
        + _rate(report.readings, "[reading|readings]", seconds),
    }
    has_reservation = bool(faults or report.scope) or not report.valid
    return [
        Section(["\n".join(labelled(pairs)), *faults], least=has_reservation + bool(faults)),
        Section(labelled(work), Priority.DETAIL),
    ]


def _compared(books: _Books) -> str:
    if books.hub_height is None:
        return ""
    return f"{'differ from' if books.differences else 'agree with'} the hub's up to its height {books.hub_height}"


def _rate(number: int, unit: str, seconds: float) -> str:
    rate = f", {number / seconds:,.0f}/s" if number and seconds > 0 else ""
    return count_of(number, unit) + rate
