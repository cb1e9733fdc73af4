"""The codes of diagnostics, with one table for each kind, and one for earlier releases."""

from __future__ import annotations

import re

from docs.generators.text import inline, table
from gridaccord.strictness import RETIRED_CODES, all_codes
from gridaccord_base.diagnostics import MARKET, Code, Kind

_ALSO_TODAY = {"input-not-judged", "plan-set-before", "unclassified"}
"""Codes of which an earlier release is only one cause."""


def code_tables() -> dict[str, str]:
    present = [code for code in all_codes() if not _is_of_earlier_rules(code)]
    tables = {
        f"codes-{kind.replace('_', '-')}": table(
            ["Code", "Cause", *(["Affects"] if kind.casts_doubt else []), "Remedy"],
            (_row(code) for code in present if code.kind is kind),
        )
        for kind in Kind
    }
    earlier = (_earlier_row(code) for code in all_codes() if _is_of_earlier_rules(code))
    retired = ([f"`{name}`", inline(cause)] for name, cause in sorted(RETIRED_CODES.items()))
    return tables | {
        "codes-earlier": table(["Code", "Kind", "Cause", "Remedy"], earlier),
        "codes-retired": table(["Code", "Cause"], retired),
    }


def _earlier_row(code: Code) -> list[str]:
    name, cause, *affects, remedy = _row(code)
    return [name, ": ".join([code.kind.words, *affects]), cause, remedy]


def _is_of_earlier_rules(code: Code) -> bool:
    """Return True if only an earlier protocol version or release causes this code."""
    return code.name not in _ALSO_TODAY and bool(
        re.search(r"protocol version|earlier release|first release|release \d", f"{code.meaning} {code.remedy}")
    )


def _row(code: Code) -> list[str]:
    name = f"`{code.name}`{' (note)' if code.is_note else ''}"
    affects = ", ".join(code.affects).replace(", ".join(MARKET), "market")
    return [name, inline(code.meaning), *([affects] if affects else []), inline(code.remedy)]
