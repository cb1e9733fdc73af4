"""The codes of diagnostics, with one table for each kind."""

from __future__ import annotations

import re

from docs.generators.text import inline, table
from gridaccord.strictness import all_codes
from gridaccord_base.diagnostics import MARKET, Code, Kind


def code_tables() -> dict[str, str]:
    return {
        f"codes-{kind.replace('_', '-')}": table(
            ["Code", "Cause", *(["Affects"] if kind.casts_doubt else []), "Remedy"],
            (_row(code) for code in sorted(all_codes(), key=_is_of_earlier_rules) if code.kind is kind),
        )
        for kind in Kind
    }


def _is_of_earlier_rules(code: Code) -> bool:
    """Return True if only an earlier protocol version or release causes this code. Such codes come last."""
    return bool(
        re.search(r"protocol version|earlier release|first release|release \d", f"{code.meaning} {code.remedy}")
    )


def _row(code: Code) -> list[str]:
    name = f"`{code.name}`{' (note)' if code.is_note else ''}"
    affects = ", ".join(code.affects).replace(", ".join(MARKET), "market")
    return [name, inline(code.meaning), *([affects] if affects else []), inline(code.remedy)]
