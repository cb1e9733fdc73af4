"""Lets a verification audit its ledgers in this process. New processes would spend most of their time on imports."""

from __future__ import annotations

import json
import subprocess
import traceback
from contextlib import AbstractContextManager, nullcontext
from types import SimpleNamespace
from unittest.mock import patch

from gridaccord.runs.results.checks import audits
from gridaccord.runs.runner import audit_worker


class _InlineProcess(nullcontext):
    """Stands for the process of `audit_worker`. It reads each ledger once, when its output is asked for."""

    def __init__(self, command: list[str], **_: object) -> None:
        super().__init__()
        _mode, *self._ledgers = command[command.index(audit_worker.__name__) + 1 :]
        self.returncode = 0

    def communicate(self) -> tuple[str, str]:
        try:
            reports = map(audit_worker.report, self._ledgers[::2], self._ledgers[1::2])
            return "\n".join(map(json.dumps, reports)), ""
        except Exception:
            self.returncode = 1
            return "", traceback.format_exc()

    def kill(self) -> None:
        """Do nothing, because there is no process."""

    wait = kill


def inline_audits() -> AbstractContextManager[object]:
    """Start no process for audits."""
    return patch.object(audits, "subprocess", SimpleNamespace(Popen=_InlineProcess, PIPE=subprocess.PIPE))
