"""Lets a verification audit its ledgers in this process. New processes would spend most of their time on imports."""

from __future__ import annotations

from contextlib import AbstractContextManager
from unittest.mock import patch

from gridaccord.verification.audits import Auditors

_create = Auditors.__init__


def inline_audits() -> AbstractContextManager[object]:
    """Start no process for audits."""
    return patch.object(Auditors, "__init__", lambda auditors, **_: _create(auditors, in_process=True))
