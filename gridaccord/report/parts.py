"""Joins the verdicts, tables and diagnostics of a run's parts. Each part has the folder of an ordinary run."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from actors.cluster.machines.disk import remove_folder
from gridaccord.audit.errors import RunError
from gridaccord.audit.joint_optimum import JointOptimum
from gridaccord.figures.codes import STORED_VALUE_ESTIMATE
from gridaccord.figures.estimates import stored_value_warnings
from gridaccord.report.incidents import judge_budgets
from gridaccord.results.collect import complete_manifest
from gridaccord.results.overview import production_totals
from gridaccord.results.production import trusted_market
from gridaccord.results.table_files import FOLDER
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.stored_diagnostics import Origin, store_diagnostics, stored_diagnostics
from gridaccord.scenario.case_plan import case_intervals
from gridaccord.studies.merging import merged
from gridaccord.verification.seams import check_seams
from gridaccord.verification.verdict import Check, Edges, StoreEdges, Verification
from gridaccord.verification.verification import write_verification
from gridaccord_base.diagnostics import Diagnostic

_NOT_JOINED = ("chains", "checks", "failures", "performance", "messages", "latencies")
"""The first three come from the joined verification. The measurements of nodes stay in each part."""
_OF_LAST_PART = ("scores", "ac_assumptions")
"""These tables have no time."""
_NAMES_IN_PART = {"blocks": "chain", "settlements": "settlement"}
"""Each part uses these names anew, so they get its number in front."""


def join_parts(run: Path, parts: Sequence[Verification]) -> tuple[Verification, dict[str, int]]:
    """Check the seams, and write the tables and diagnostics of the whole run. Raises RunError."""
    verification = _joined(parts, _seams(run, parts))
    folders = [RunFolder(run).part(number).path for number in range(len(parts))]
    remove_folder(run / FOLDER)
    counts = write_verification(run, verification)
    counts |= complete_manifest(run, _join_tables(run, folders))
    judge_budgets(run)
    estimate = stored_value_warnings(production_totals(run))
    for origin, of_whole in ((Origin.RESULTS, estimate), (Origin.AC_CHECK, [])):
        found = merged({f"part {number}": _diagnostics(folder, origin) for number, folder in enumerate(folders)})
        store_diagnostics(run, origin, [*found, *of_whole])
    return verification, counts


def _diagnostics(part: Path, origin: Origin) -> list[Diagnostic]:
    """The stores of a part need not end as they began. That matters only for the whole run."""
    return [found for found in stored_diagnostics(part, origin) if found.code != STORED_VALUE_ESTIMATE.name]


def _seams(run: Path, parts: Sequence[Verification]) -> Check:
    folder = RunFolder(run)
    if (market := trusted_market(run)) is None:
        raise RunError(f"{run}: scenario.yaml or market.json is missing or has changed; restore it")
    for number in (number for number, part in enumerate(parts) if part.edges is None):
        raise RunError(f"{folder.part(number).path}: this is no part of a run; delete it, and run with --resume")
    intervals = case_intervals(market.intervals)
    stores = {store.name: StoreEdges(store.first_level, store.first_level, 0.0) for store in folder.stores()}
    whole = Edges(str(folder.manifest().get("config_hash")), intervals[0], intervals[-1], stores, {})
    return check_seams([part.edges for part in parts if part.edges], whole)


def _joined(parts: Sequence[Verification], seams: Check) -> Verification:
    checks: dict[str, Check] = {}
    for check in (check for part in parts for check in part.checks):
        checks.setdefault(check.name, Check(check.name, check.tolerance, check.unit)).add(check)
    chains = (replace(one, chain=f"{number}/{one.chain}") for number, part in enumerate(parts) for one in part.chains)
    return Verification(
        (*checks.values(), seams),
        tuple(chains),
        tuple(dict.fromkeys(line for part in parts for line in part.unchecked)),
        joint_optimum=_joined_optimum([part.joint_optimum for part in parts if part.joint_optimum]),
        on_trust="; ".join(dict.fromkeys(part.on_trust for part in parts if part.on_trust)),
    )


def _joined_optimum(parts: Sequence[JointOptimum]) -> JointOptimum | None:
    if not parts:
        return None
    weakest = max(parts, key=lambda part: (bool(part.failures), not part.proven_intervals, part.gap_micro_per_h))
    return replace(
        weakest,
        claim=f"each part has its own proof, and the weakest says: {weakest.claim}",
        failures=tuple(failure for part in parts for failure in part.failures),
        proven_intervals=sum(part.proven_intervals for part in parts),
        feeder_gap_micro_per_h=max(part.feeder_gap_micro_per_h for part in parts),
        unproven_feeders=max(part.unproven_feeders for part in parts),
    )


def _join_tables(run: Path, folders: Sequence[Path]) -> dict[str, int]:
    """Write each table with the rows of all parts, and return the numbers of rows. Only one part is in memory."""
    counts = {}
    names = {file.stem for folder in folders for file in (folder / FOLDER).glob("*.parquet")}
    for name in sorted(names.difference(_NOT_JOINED)):
        files = [(number, folder / FOLDER / f"{name}.parquet") for number, folder in enumerate(folders)]
        files = [(number, file) for number, file in files if file.is_file()]
        counts[name] = 0
        # A part of an earlier release may lack the last columns.
        schema = max((pq.read_schema(file) for _, file in files), key=len)
        with pq.ParquetWriter(run / FOLDER / f"{name}.parquet", schema, compression="zstd") as out:
            for number, file in files[-1:] if name in _OF_LAST_PART else files:
                with pq.ParquetFile(file) as stored:
                    table = stored.read(use_threads=False)
                for field in [*schema][table.num_columns :]:
                    table = table.append_column(field, pa.nulls(table.num_rows, field.type))
                if column := _NAMES_IN_PART.get(name):
                    numbered = pc.binary_join_element_wise(pa.scalar(str(number)), table[column], "/")
                    table = table.set_column(table.column_names.index(column), table.field(column), numbered)
                if table.num_rows:
                    out.write_table(table)
                counts[name] += table.num_rows
    return counts
