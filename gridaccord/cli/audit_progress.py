"""Shows the progress of an audit."""

from __future__ import annotations

import time
from collections.abc import Callable

from coordinator.ledger.proofs.audit import AuditReport
from gridaccord.terminal import echo

_PROGRESS_AFTER_S = 2.0


def audit_progress(*, quiet: bool) -> Callable[[AuditReport], None]:
    """Return the function to which an audit reports its progress."""
    return (lambda report: None) if quiet else _Progress(time.monotonic)


class _Progress:
    """Prints a line on standard error every two seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._last = clock()

    def __call__(self, report: AuditReport) -> None:
        now = self._clock()
        if now - self._last >= _PROGRESS_AFTER_S:
            self._last = now
            echo(f"height {report.height:,}, {report.readings:,} readings", err=True)
