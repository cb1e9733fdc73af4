"""The strict check of commands that create, sign or submit something, and print their diagnostics only afterwards."""

from __future__ import annotations

from collections.abc import Sequence

from gridaccord.terminal import show_diagnostics
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.verdicts import Strictness


def stop_if_refused(strictness: Strictness, diagnostics: Sequence[Diagnostic]) -> None:
    """Print all diagnostics and raise StrictError, if any of them is refused."""
    if strictness.refused(diagnostics):
        show_diagnostics(diagnostics, in_full=True)
    strictness.check(diagnostics)
