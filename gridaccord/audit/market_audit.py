"""Audits the ledgers of one node together with the files beside them, and proves the joint optimum from its hubs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.chain import hub_books, region
from coordinator.ledger.formats.block import Block
from coordinator.ledger.machine.file_digests import bound_digests
from coordinator.ledger.machine.state import Applied
from coordinator.ledger.proofs.audit import AuditReport, Finding, audit
from coordinator.node.setup.bound_files import FileChanged, checked_files, deciding_files
from coordinator.node.setup.home import INTERCONNECTION, SECRET
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.feeder_gaps import FeederGaps, highest_feeders, read_feeder_gaps
from gridaccord.audit.joint_optimum import HubReplay, JointOptimum, feeder_optimum, joint_optimum
from gridaccord.audit.run_ledgers import chain_file, chain_files, has_module, open_view
from gridaccord_base.errors import ConfigurationError


class MarketAudit:
    """The audits of some ledgers in one folder."""

    def __init__(self) -> None:
        self._replays: dict[Path, HubReplay] = {}
        self._obstacles: dict[Path, ConfigurationError] = {}
        self._regions: list[FeederGaps] = []
        self.unchecked_files: dict[Path, dict[str, str]] = {}
        """The files beside each ledger that could not be compared with it, each with the reason."""

    def audit(
        self, ledger: Path, chain_id: bytes | None = None, progress: Callable[[AuditReport], None] = lambda report: None
    ) -> AuditReport:
        """Verify a ledger, the files that it binds, and the statements of a hub. Raises StoreError."""
        is_first = True

        def on_block(block: Block, applied: Applied) -> None:
            nonlocal is_first
            if is_first:
                self._begin(ledger, applied)
                is_first = False
            if ledger in self._replays:
                self._replays[ledger].add(block, applied)

        report = audit(ledger, MODULES, Ed25519Scheme(), chain_id=chain_id, progress=progress, on_block=on_block)
        if finding := report.finding or self._changed_file(ledger):
            self._replays.pop(ledger, None)
            self._obstacles.pop(ledger, None)
        elif ledger in self._replays:
            finding = self._replays[ledger].finding
        elif not (chain := chain_file(ledger)).is_format_2 and has_module(chain, region.NAME):
            self._regions.append(read_feeder_gaps(chain))
        return replace(report, finding=finding)

    def _begin(self, ledger: Path, first: Applied) -> None:
        """Begin to replay a hub, from a state that the audit has checked."""
        view = first.state.view
        if any(view.items(hub_books.PREFIX)):
            try:
                self._replays[ledger] = HubReplay(ledger.resolve().parent, view)
            except ConfigurationError as error:
                self._obstacles[ledger] = error

    def _changed_file(self, ledger: Path) -> Finding | None:
        try:
            with open_view(ledger) as view:
                digests = bound_digests(view)
            checked = checked_files(ledger.parent, digests)
        except FileChanged as error:
            return Finding("state", None, "file", str(error))
        self.unchecked_files[ledger] = {
            path: f"it or {SECRET} cannot be read; restore that file" if path in digests else "the ledger has no digest"
            for path in deciding_files(ledger.parent)
            if path not in checked
        }
        # A ledger may be audited without its grid. But once it binds the grid beside it, all of that must be sound.
        obstacle = self._obstacles.get(ledger)
        if isinstance(obstacle, FileChanged) or (obstacle and INTERCONNECTION in checked):
            return Finding("state", None, "file", str(obstacle))
        return None

    def optimum(self) -> JointOptimum | None:
        """Return what the audited hubs and feeders prove together, or None if no such ledger was sound."""
        if self._replays:
            return joint_optimum([*self._replays.values()], [gaps for gaps in self._regions if not gaps.parent])
        if highest := highest_feeders(self._regions):
            return feeder_optimum(highest)
        return next((JointOptimum(f"not checked: {error}") for error in self._obstacles.values()), None)


def member_proof(home: Path) -> JointOptimum:
    """Return what a member can prove from the hubs and regions in its folder. Raises RunError and StoreError."""
    market = MarketAudit()
    chains = chain_files(home, home.name).values()
    hubs = [chain for chain in chains if has_module(chain, hub_books.NAME)]
    regions = [chain for chain in chains if has_module(chain, region.NAME) and not (chain.parent or chain.is_format_2)]
    # Only a region with feeders adds to the proof.
    parents = regions if any(map(read_feeder_gaps, regions)) else []
    reports = [market.audit(chain.path) for chain in (*hubs, *parents)]
    if failures := tuple(f"{report.path}: {report.finding}" for report in reports if report.finding):
        return JointOptimum(
            "NOT proven: a ledger of a hub is not valid" if not parents else "NOT proven: a ledger is not valid",
            failures,
        )
    return market.optimum() or JointOptimum("not checked: the folder has no ledger of a hub")
