"""The doubts that stop a command even without `strict`, because its result could not be right.

Whoever lists such a code under `accept` asks for the approximation.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.verdicts import StrictError, Strictness, doubts

IN_MARKETS = frozenset(
    {
        "battery-without-energy-limit",
        "controller-series-unread",
        "feeder-data-left-out",
        "link-without-rating",
        "machine-losses-ignored",
        "outage-cuts-off-bus",
        "phase-shifter-fixed",
        "plan-of-other-market",
        "uncopyable-strategy",
        "voltage-data-unmodelled",
    }
)
WITHOUT_PYPSAS_PLAN = frozenset({"rare-rule-ignored"})
"""Refused where a command cannot follow PyPSA's plan, but not where the user has turned that plan off."""
IN_RUNS = IN_MARKETS | {"budget-not-kept"}
IN_CONSORTIA = IN_RUNS | WITHOUT_PYPSAS_PLAN | {"unsplit-load"}
IN_COPIES = WITHOUT_PYPSAS_PLAN | {"export-without-commitment"}
IN_INVOICES = frozenset({"contract-energy-unsure", "formula-lacks-month"})


def refuse(codes: Collection[str], diagnostics: Iterable[Diagnostic], strictness: Strictness) -> None:
    """Raise StrictError if a diagnostic has one of these codes, and is not accepted."""
    unaccepted = [doubt for doubt in doubts(diagnostics) if not strictness.accepts(doubt)]
    if refused := [doubt for doubt in unaccepted if doubt.code in codes]:
        # `--accept` implies `--strict`, so the remedy must name the other doubts too.
        others = (doubt for doubt in unaccepted if doubt.code not in codes)
        raise StrictError([*refused, *others], label="no right result")
