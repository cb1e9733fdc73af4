"""Reads a RAW file through pypowsybl, as the releases up to format 4 did, so that their stored runs resume.

They dropped several kinds of record. Nothing else may use this module, and its results must never change.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from topology import codes
from topology.errors import GridError
from topology.grid import Case
from topology.imports.draft import Draft
from topology.imports.powsybl import buses_of, case_of, load_network, rows
from topology.tables.text import Notation, encoding_of, read_bytes

_VERSIONS = ("32", "33", "35")
_FIELD = re.compile(r"""\s*('[^']*'|"[^"]*"|[^\s,/]*)\s*(?:/.*|,)?""")
_END_OF_SECTION = re.compile(r"\s*0\s*(/|$)")
_HEADER_LINES = 3
_FEWEST_SECTIONS = 18
_ISOLATED = "4"
_REMEDY = "save it as a complete RAW file of version 32, 33 or 35"


def read_raw_as_before(path: Path) -> Case:
    """Read a RAW file. Buses keep their numbers, names and areas. Raises GridError."""
    content, draft = read_bytes(path), Draft(path, as_before=True)
    encoding, warnings = encoding_of(content, str(path), Notation())
    draft.warnings += warnings
    lines = [line for line in content.decode(encoding).splitlines() if not line.startswith("@!")]
    records = _bus_records(lines, str(path))
    network = load_network("\n".join([*lines, ""]).encode(), ".raw", path, _REMEDY)
    numbers = {row["bus_id"]: row["id"].removeprefix("B") for row in rows(network, "bus_breaker_view_buses")}
    buses = {}
    for name, bus in buses_of(network).items():
        _, label, _, kind, area, *_ = records[numbers[name]]
        if kind == _ISOLATED:
            draft.note("isolated [bus|buses] of type 4 [is|are] left out", numbers[name], codes.OUT_OF_SERVICE)
        else:
            buses[name] = replace(bus, id=numbers[name], name=label, area=area or "1")
    return case_of(network, buses, draft)


def _fields(line: str) -> list[str]:
    return [*(field.strip("'\"").strip() for field in _FIELD.findall(line)), *[""] * 5]


def _bus_records(lines: Sequence[str], source: str) -> dict[str, list[str]]:
    version = _fields("".join(lines[:1]))[2].partition(".")[0]
    if version not in _VERSIONS:
        problem = f"version {version} is not supported" if version.isdecimal() else "the version is missing"
        raise GridError(source, "line 1", problem, _REMEDY)
    body = lines[_HEADER_LINES:]
    ends = [place for place, line in enumerate(body) if _END_OF_SECTION.match(line)]
    if len(ends) < 2 or (len(ends) < _FEWEST_SECTIONS and "Q" not in map(str.strip, body)):
        raise GridError(source, "", "the file ends before its last section", _REMEDY)
    # Version 35 starts with a section of system-wide data.
    section = body[ends[0] + 1 : ends[1]] if version == "35" else body[: ends[0]]
    return {fields[0].lstrip("0"): fields for fields in map(_fields, section)}
