"""Finds the unit in the name of a column. A unit that no reader supports is found too, so that it can be refused."""

from __future__ import annotations

import re

_BEFORE = r"(?:(?<![^\W_])|(?-i:(?<=[a-z])(?=[A-Z])))"
"""The start of a word, also within `totalKwh`."""
_UNIT = (
    rf"{_BEFORE}(?P<prefix>[kmgt](?: (?=w))?)?(?P<base>w|var|va)"
    r"(?P<hours>[-·.* ]?h(?:rs?)?)?(?P<per_hour> ?/ ?h)?(?![^\W_])"
)
_FACTOR = r"[x\u00d7*] ?\d[\d.,]*"
_NAMED_UNIT = re.compile(
    rf"(?P<open>[ _,/]*[(\[]+|[ _,/]*)(?P<before>{_FACTOR} ?|(?<=[(\[])(?:0[.,]0*1|10+|1[.,]000) ?)?"
    rf"{_UNIT}(?P<after> ?{_FACTOR})?(?P<close>[)\]]*)",
    re.IGNORECASE,
)


def _match(name: str) -> re.Match[str] | None:
    """Return the last unit in brackets, or else the last one. A bare `W` or `VA` may be a part of a meter's name."""
    found = list(_NAMED_UNIT.finditer(name))
    in_brackets = [one for one in found if one["close"]]
    bare = [one for one in found if one["prefix"] or one["hours"] or name[: one.start()].lower().endswith("power")]
    return next(reversed(in_brackets or bare), None)


def unit_in(name: str) -> str | None:
    """Return the unit in a column's name, in one spelling: `kW·h` is `kwh`, `kWh/h` is `kw`."""
    if (match := _match(name)) is None:
        return None
    part = match.groupdict("")
    prefix = "milli-" if part["prefix"].strip() + part["base"] == "mW" else part["prefix"].strip()
    hours = ("h" * bool(part["hours"]) + "/h" * bool(part["per_hour"])).replace("h/h", "")
    return f"{part['before']}{prefix}{part['base']}{hours}{part['after']}".lower()


def without_unit(name: str) -> str:
    match = _match(name)
    return name if match is None else name[: match.start()] + name[match.end() :]
