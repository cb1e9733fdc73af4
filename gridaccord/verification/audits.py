"""Audits of several ledgers, in up to one process for each core. They can follow a run while its ledgers grow.

The audits skip the bills, because `check_energy` already verifies them.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from coordinator.ledger.errors import StoreError
from coordinator.ledger.proofs.audit import AuditReport, Finding
from coordinator.ledger.storage.database import open_database
from gridaccord.audit.errors import RunError
from gridaccord.audit.run_ledgers import ChainFile
from gridaccord.runs import audit_worker

Audits = Mapping[str, Callable[[], AuditReport]]
"""For each chain, a function that waits for its audit. It raises RunError if the ledger could not be read at all."""


class _Worker:
    """A process that audits some ledgers. If it follows them, it reads new blocks until `reports` is called."""

    def __init__(self, chains: Sequence[ChainFile], mode: str) -> None:
        self.files = {chain.path: _stat(chain.path) for chain in chains}
        self._mode = mode
        arguments = (text for chain in chains for text in (str(chain.path), chain.genesis.chain_id.hex()))
        command = [sys.executable, "-P", "-m", audit_worker.__name__, mode, *arguments]
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)

    def has(self, chain: ChainFile) -> bool:
        """Return whether this process reads a chain's file. A file that was replaced is another one."""
        return chain.path in self.files and os.path.samestat(self.files[chain.path], _stat(chain.path))

    def reports(self) -> dict[Path, AuditReport | RunError]:
        """Wait for the result of each ledger, as it is now. Call this only once."""
        output, errors = self._process.communicate()
        if self._process.returncode:
            problem = f"the audit ended with exit code {self._process.returncode}: {errors.strip()}"
            return {path: RunError(f"{path}: {problem}") for path in self.files}
        return dict(zip(self.files, (_report(json.loads(line)) for line in output.splitlines()), strict=True))

    def kill(self) -> None:
        """End the process."""
        self._process.kill()

    def close(self) -> None:
        """Wait for the end of the process, and close its pipes."""
        with self._process:
            self._process.wait()
        # A node that stops while another process reads its ledger leaves the last blocks in SQLite's log. The last
        # connection that can write moves them into the ledger's file.
        for path in self.files if self._mode == audit_worker.FOLLOW else ():
            with suppress(StoreError):
                open_database(path).close()


def _stat(path: Path) -> os.stat_result:
    try:
        return path.stat()
    except OSError as error:
        raise RunError(f"{path}: {error.strerror}; restore the ledger") from None


def _report(document: dict[str, Any]) -> AuditReport | RunError:
    if "error" in document:
        return RunError(document["error"])
    finding = document.pop("finding")
    return AuditReport(**document, finding=None if finding is None else Finding(**finding))


class Auditors:
    """The processes that audit the ledgers of one run."""

    def __init__(self, *, in_process: bool = False) -> None:
        """With `in_process`, there are no processes, and `finish` does all the work."""
        self._in_process = in_process
        self._workers: list[_Worker] = []
        self._waiting = ThreadPoolExecutor(2 * (os.cpu_count() or 1), "audit")

    def follow(self, chains: Sequence[ChainFile]) -> None:
        """Begin to audit ledgers that may still grow."""
        if not self._in_process:
            self._start(chains, audit_worker.FOLLOW)

    def has_begun(self, chain: ChainFile) -> bool:
        return any(worker.has(chain) for worker in self._workers)

    def _start(self, chains: Sequence[ChainFile], mode: str) -> None:
        new = [chain for chain in chains if not self.has_begun(chain)]
        count = min(len(new), os.cpu_count() or 1)
        self._workers += [_Worker(new[number::count], mode) for number in range(count)]

    def finish(self, chains: Sequence[ChainFile]) -> Audits:
        """Audit these ledgers up to their last blocks."""
        if self._in_process:
            return {chain.name: _audit_here(chain).result for chain in chains}
        self._start(chains, audit_worker.ONCE)
        found = {chain.name: Future[AuditReport]() for chain in chains}
        for worker in self._workers:
            if own := {chain.path: found[chain.name] for chain in chains if worker.has(chain)}:
                self._waiting.submit(_hand_over, worker, own)
            else:
                worker.kill()
        return {name: future.result for name, future in found.items()}

    def close(self) -> None:
        """End all audits."""
        for worker in self._workers:
            worker.kill()
        self._waiting.shutdown()
        for worker in self._workers:
            worker.close()


def _hand_over(worker: _Worker, futures: dict[Path, Future[AuditReport]]) -> None:
    try:
        reports = worker.reports()
    except (OSError, ValueError) as error:
        reports = {path: RunError(f"{path}: the audit gave no result: {error}") for path in futures}
    for path, future in futures.items():
        _resolve(future, reports[path])


def _audit_here(chain: ChainFile) -> Future[AuditReport]:
    future = Future[AuditReport]()
    _stat(chain.path)  # Raises the same error for a lost ledger as a process would.
    _resolve(future, _report(audit_worker.report(str(chain.path), chain.genesis.chain_id.hex())))
    return future


def _resolve(future: Future[AuditReport], report: AuditReport | RunError) -> None:
    if isinstance(report, RunError):
        future.set_exception(report)
    else:
        future.set_result(report)


@contextmanager
def audits(
    chains: Sequence[ChainFile], auditors: Auditors | None = None, begun: Audits | None = None
) -> Iterator[Audits]:
    """Run the audits that have not `begun` in parallel, or finish those that `auditors` follow. On exit, end these."""
    auditors = auditors or Auditors()
    begun = begun or {}
    try:
        yield {**begun, **auditors.finish([chain for chain in chains if chain.name not in begun])}
    finally:
        auditors.close()
