"""Audits of several ledgers in parallel. Each audit runs the command `gridaccord audit` in its own process."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

from coordinator.ledger.verification.audit import AuditReport, Finding
from gridaccord.results.errors import RunError
from gridaccord.results.run_ledgers import ChainFile

Audits = dict[str, Future[AuditReport]]
"""The audits that are running, by chain. `result()` raises RunError if a ledger could not be read at all."""


@contextmanager
def audits(chains: Sequence[ChainFile]) -> Iterator[Audits]:
    """Run the audits in parallel, one on each core. On exit, cancel the audits that still wait for a core.

    The audits skip the bills, because `check_energy` already verifies them.
    """
    pool = ThreadPoolExecutor(os.cpu_count() or 1, "audit")
    try:
        yield {chain.name: pool.submit(_audit, chain) for chain in chains}
    finally:
        pool.shutdown(cancel_futures=True)


def _audit(chain: ChainFile) -> AuditReport:
    options = ("--chain-id", chain.genesis.chain_id.hex(), "--json", "--quiet", "--no-bills")
    command = [sys.executable, "-P", "-m", "gridaccord.cli", "audit", str(chain.path), *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if not done.stdout:
        raise RunError(f"{chain.path}: the audit ended with exit code {done.returncode}: {done.stderr.strip()}")
    document = json.loads(done.stdout)
    del document["valid"], document["seconds"]
    finding = document.pop("finding")
    return AuditReport(**document, finding=None if finding is None else Finding(**finding))
