"""Checks of the ledgers: every chain is valid from its genesis on, and no copy has a different block."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from coordinator.escrow.chain.handlers import ESCROW_GROUP
from coordinator.interval.chain import hub_books
from coordinator.ledger.formats.records import MISCONDUCT, VALIDATOR
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.view import View
from coordinator.ledger.proofs.audit_signed import FORMAT_2_SCOPE
from gridaccord.audit.run_ledgers import (
    CONSORTIUM,
    LEDGER,
    ChainFile,
    chain_file,
    chains_folder,
    has_module,
    organizations,
    stored_view,
)
from gridaccord.results.run_grid import RunLedgers
from gridaccord.runs.workers import IN_THIS_PROCESS, Workers
from gridaccord.verification.audits import Audits
from gridaccord.verification.verdict import ChainProof, Check
from gridaccord_base.grouping import grouped

CHAINS_OF_A_TASK = 16


class _Copy(NamedTuple):
    """An organization's ledger. It `agrees` if it has the audited one's block at the last height that both have."""

    height: int
    agrees: bool


class _Stored(NamedTuple):
    """The facts in the files of a chain. `busy_height` is that of its last block with a transaction."""

    copies: Mapping[str, _Copy]
    tip: str
    busy_height: int
    validators: int | None
    convicted: tuple[str, ...]


class LedgerChecks:
    """The checks of one run's ledgers. The audits are running already, and `run` waits for their results."""

    def __init__(self, folder: RunLedgers, audits: Audits) -> None:
        self._folder = folder
        self._audits = audits
        self.audits = Check("audits", 0.0, "")
        self.tips = Check("tips", 0.0, "")
        self.proofs: list[ChainProof] = []
        self._lacking: dict[str, list[str]] = {}

    @property
    def unchecked(self) -> list[str]:
        """A line for each organization whose copies are missing or lack transactions, and one for format 2."""
        scope = [f"the rules of the chains ({FORMAT_2_SCOPE})"] if self._folder.hub.is_format_2 else []
        return scope + [f"the ledgers of {name}: {', '.join(gaps)}" for name, gaps in sorted(self._lacking.items())]

    @property
    def checks(self) -> tuple[Check, ...]:
        return self.audits, self.tips

    def run(self, workers: Workers = IN_THIS_PROCESS) -> None:
        """Check the audits, and compare the ledgers of all organizations. Raises RunError."""
        run = self._folder.path
        others = {
            name: {ledger.parent.name: ledger.absolute() for ledger in chains_folder(run, name).glob(f"*/{LEDGER}")}
            for name in organizations(run)
        }
        ledgers = grouped(
            (chain, (name, ledger)) for name, chains in others.items() for chain, ledger in chains.items()
        )
        chains = self._folder.chains
        work = (
            (replace(one, path=one.path.absolute()), ledgers.get(one.name, ()), self._audits[one.name]().valid)
            for one in chains
        )
        for chain, stored in zip(chains, workers.map(_stored, work, CHAINS_OF_A_TASK), strict=True):
            self.proofs.append(self._chain(chain, stored))
            self._note_gaps(chain, stored)
        for genesis in sorted((run / CONSORTIUM).glob("*/chains/*/genesis.json")):
            organization = genesis.parents[2].name
            # To register a group, the validators of the hub above have its genesis file, and nothing else.
            is_expected = any(file != genesis for file in genesis.parent.iterdir())
            if is_expected and genesis.parent.name not in others.get(organization, ()):
                self._lacking.setdefault(organization, []).append(f"{genesis.parent.name} is missing")

    def _note_gaps(self, chain: ChainFile, stored: _Stored) -> None:
        """Note the copies that lack transactions. Nodes never stop at the same moment, so empty blocks do not count."""
        for name, copy in stored.copies.items():
            if copy.height < stored.busy_height:
                self._lacking.setdefault(name, []).append(f"{chain.name} ends at block {copy.height} of {chain.height}")

    def _chain(self, chain: ChainFile, stored: _Stored) -> ChainProof:
        copies = stored.copies
        report = self._audits[chain.name]()
        finding = "" if report.finding is None else str(report.finding)
        self.audits.add_condition(report.valid, None, "", chain.name, finding)
        if report.base_height and not self._folder.kept_from_ms:
            self.audits.add_condition(
                False, None, "", chain.name, "the ledger begins with a snapshot, not with genesis"
            )
        for line in report.disputed:
            self.audits.add_condition(False, None, "", chain.name, line)
        common = min(copy.height for copy in copies.values())
        agreeing = []
        for name, (height, same) in copies.items():
            last = min(height, chain.height)
            self.tips.add_condition(same, None, "", f"{chain.name} of {name}", f"a different block at height {last}")
            agreeing += [name] if same else []
        return ChainProof(
            chain=chain.name,
            role=_role(chain),
            chain_id=report.chain_id,
            organization=chain.organization,
            height=chain.height,
            tip=stored.tip,
            finding=finding,
            blocks=report.blocks,
            transactions=report.transactions,
            certificates=report.certificates,
            readings=report.readings,
            agreeing=tuple(agreeing),
            common_height=common,
            validators=stored.validators,
            convicted=stored.convicted,
        )


def _stored(work: tuple[ChainFile, Sequence[tuple[str, Path]], bool]) -> _Stored:
    """Read a chain and the ledgers of its organizations. Only the state of a valid chain is read. Raises RunError."""
    chain, ledgers, is_valid = work
    copies = _compared(chain, ledgers)
    tip = digest_at(chain, chain.height)
    with chain.reading() as connection:
        # An empty block has only one receipt, its own.
        query = "SELECT coalesce(max(height), 0) FROM receipts WHERE place > 0 AND height <= ?"
        (busy_height,) = connection.execute(query, (chain.height,)).fetchone()
        if not is_valid or chain.is_format_2:
            return _Stored(copies, tip, busy_height, None, ())
        view = stored_view(connection)
        return _Stored(copies, tip, busy_height, len(committee(view, CURRENT).members), _convicted(view))


def _compared(chain: ChainFile, ledgers: Sequence[tuple[str, Path]]) -> dict[str, _Copy]:
    """Compare the ledger of each organization with the audited one. Raises RunError."""
    audited_digest = cache(partial(digest_at, chain))
    copies = {}
    for organization, ledger in ledgers:
        copy = chain_file(ledger)
        last = min(copy.height, chain.height)
        agrees = copy.genesis.chain_id == chain.genesis.chain_id and digest_at(copy, last) == audited_digest(last)
        copies[organization] = _Copy(copy.height, agrees)
    return copies


def _role(chain: ChainFile) -> str:
    if has_module(chain, ESCROW_GROUP.name):
        return "group"
    if chain.parent:
        return "feeder"
    return "hub" if has_module(chain, hub_books.NAME) else "region"


def _convicted(view: View) -> tuple[str, ...]:
    participants = {key.removeprefix(MISCONDUCT).partition(b"\0")[0] for key, _ in view.items(MISCONDUCT)}
    return tuple(sorted(name.decode().removesuffix(VALIDATOR) for name in participants))


def digest_at(chain: ChainFile, height: int) -> str:
    """Return the digest of a block's header in hexadecimal, or an empty string if the file does not have the block."""
    with chain.reading() as connection:
        row = connection.execute("SELECT digest FROM blocks WHERE height = ?", (height,)).fetchone()
    return "" if row is None else bytes(row[0]).hex()
