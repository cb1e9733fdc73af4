"""The codes of diagnostics, with one table for each kind, and one for those that only stored data has."""

from __future__ import annotations

import re

from docs.generators.text import inline, table
from gridaccord.strictness import RETIRED_CODES, all_codes
from gridaccord_base.diagnostics import MARKET, Code, Kind


def code_tables() -> dict[str, str]:
    present = [code for code in all_codes() if not _is_of_earlier_rules(code)]
    tables = {
        f"codes-{kind.replace('_', '-')}": table(
            ["Code", "Cause", *(["Affects"] if kind.casts_doubt else []), "Remedy"],
            (_row(code) for code in present if code.kind is kind),
        )
        for kind in Kind
    }
    raised = dict.fromkeys(RETIRED_CODES, "never")
    raised |= {code.name: "only for stored data" for code in all_codes() if _is_of_earlier_rules(code)}
    rows = ([f"`{name}`", when] for name, when in sorted(raised.items()))
    return tables | {"codes-stored": table(["Code", "Raised"], rows)}


def _is_of_earlier_rules(code: Code) -> bool:
    """Return True if only an earlier protocol version or release causes this code."""
    return bool(re.search(r"protocol version|earlier release|first release|release \d", code.meaning))


def _row(code: Code) -> list[str]:
    name = f"`{code.name}`{' (note)' if code.is_note else ''}"
    affects = ", ".join(code.affects).replace(", ".join(MARKET), "market")
    return [name, inline(code.meaning), *([affects] if affects else []), inline(code.remedy)]
