"""Gives each chain of a run to a task, and merges the results for the tables and the verification."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from coordinator.ledger.proofs.audit import AuditReport
from coordinator.node.setup.bound_files import deciding_files, stored_file
from gridaccord.audit.joint_optimum import JointOptimum, joint_optimum
from gridaccord.audit.run_ledgers import CONSORTIUM, LEDGER, ChainFile, chain_files
from gridaccord.results.collect.record import RunRecord, open_with_facts, read_kept_days, record_of
from gridaccord.results.hub_history import read_hub_history
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.table_files import PackedRows
from gridaccord.runs.workers import IN_THIS_PROCESS, Task, Workers
from gridaccord.verification.audits import Auditors, Audits
from gridaccord.verification.chain_tasks import ExaminedHub, ExaminedRegion, audit_region, examine_hub, examine_region
from gridaccord.verification.feeders import DivisionChecks
from gridaccord.verification.region_money import RegionMoneyChecks
from gridaccord_base.grouping import grouped


@dataclass(frozen=True)
class Examination:
    """The results of all tasks. `audits` lacks the regions that are left to `Auditors`."""

    record: RunRecord
    rows: Sequence[PackedRows] | None
    money: Mapping[str, RegionMoneyChecks]
    audits: Audits
    member_proof: JointOptimum | None
    workers: Workers
    divisions: Mapping[str, DivisionChecks] = field(default_factory=dict)


def examine_run(
    run: Path, workers: Workers = IN_THIS_PROCESS, auditors: Auditors | None = None, member: Path | None = None
) -> Examination:
    """Read and check each chain. The hubs in the folder of a `member` are audited too. Raises RunError.

    With workers, the nodes must have stopped.
    """
    folder, facts = open_with_facts(run)
    if folder.kept_from_ms:
        return Examination(read_kept_days(folder), None, {}, {}, None, workers)
    ledgers = (run / CONSORTIUM).glob(f"*/chains/*/{LEDGER}")
    holders = grouped((ledger.parent.name, ledger.parents[2].name) for ledger in ledgers)
    of_member = chain_files(member, member.name) if member else {}
    hub_chains = (*folder.hubs[1:], *folder.hubs[:1])
    feeders_in = grouped((chain.parent, chain.name) for chain in folder.feeders)
    tasks: dict[str, Task[Any]] = {}
    later: dict[str, Task[AuditReport]] = {}
    is_on_one_machine = all(worker.is_local for worker in workers.started())
    for chain in (*reversed(folder.feeders), *folder.regions):
        # Without workers, `Auditors` use the other cores.
        audits = bool(workers.started()) and not (auditors and auditors.has_begun(chain))
        if audits and is_on_one_machine:
            # The tables need no audit, so the workers do these while this process makes the tables.
            later[chain.name] = Task(partial(audit_region, chain_id=chain.genesis.chain_id), [chain.path.parent])
            audits = False
        of_region = partial(
            examine_region, chain_id=chain.genesis.chain_id, audits=audits, feeders={*feeders_in.get(chain.name, ())}
        )
        tasks[chain.name] = Task(of_region, [chain.path.parent], holders.get(chain.name, ()))
    for chain in hub_chains:
        copies = dict.fromkeys(copy.path.parent for copy in (chain, of_member.get(chain.name, chain)))
        of_hub = partial(examine_hub, chain_id=chain.genesis.chain_id, run=None if folder.tree else folder)
        tasks[chain.name] = Task(of_hub, [*copies], holders.get(chain.name, ()))
    # Workers begin with the hubs, which take longest. Otherwise the run may still go on, so the lowest chains are read
    # first: no ledger may be older than those below it.
    order = [*reversed(tasks)] if workers.started() else [*tasks]
    results = dict(zip(order, workers.results([tasks[name] for name in order]), strict=True))
    # The regions are larger than their feeders, so they are dealt first.
    begun = dict(zip(reversed(later), workers.begin([*reversed(later.values())]), strict=True))
    regions: dict[str, ExaminedRegion] = {
        chain.name: results[chain.name] for chain in (*folder.regions, *folder.feeders)
    }
    hubs: dict[str, ExaminedHub] = {chain.name: results[chain.name] for chain in hub_chains}
    hub_history = read_hub_history(folder, {name: hub.part for name, hub in hubs.items() if hub.part})
    reports = {name: region.audit for name, region in regions.items() if region.audit}
    reports |= {name: hub.audits[0] for name, hub in hubs.items()}
    histories = tuple(regions[chain.name].history for chain in folder.regions)
    feeders = tuple(region.feeder for region in regions.values() if region.feeder)
    return Examination(
        record_of(folder, facts, histories, hub_history, feeders),
        [group for chain in folder.chains for group in results[chain.name].rows],
        {name: region.money for name, region in regions.items()},
        begun | {name: partial(reports.__getitem__, name) for name in reports},
        _member_proof(of_member, hub_chains, hubs, [*zip(folder.regions, histories, strict=True)]),
        workers,
        {feeder.name: regions[feeder.name].divisions for feeder in feeders},
    )


def _member_proof(
    of_member: Mapping[str, ChainFile],
    replayed: Sequence[ChainFile],
    hubs: Mapping[str, ExaminedHub],
    regions: Sequence[tuple[ChainFile, RegionHistory]],
) -> JointOptimum | None:
    """Return what a member's ledgers prove, or None if they differ from the examined ones, or are not valid."""
    own = [(chain, history.feeder_gaps) for chain, history in regions if chain.name in of_member]
    if any(gaps and of_member[chain.name].state_root() != chain.state_root() for chain, gaps in own):
        return None
    replays = []
    for chain in (chain for chain in replayed if chain.name in of_member):
        part, _, audits = hubs[chain.name]
        are_valid = all(report.valid and not report.base_height for report in audits)
        if part is None or not are_valid or _content(of_member[chain.name]) != _content(chain):
            return None
        replays.append(part.checks)
    return joint_optimum(replays, [gaps for _, gaps in own]) if replays else None


def _content(chain: ChainFile) -> object:
    """Return all on which a proof from a valid ledger rests. Copies may end with different numbers of empty blocks."""
    folder = chain.path.parent
    return chain.state_root(), {name: stored_file(folder, name) for name in deciding_files(folder)}
