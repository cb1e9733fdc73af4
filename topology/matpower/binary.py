"""Reads the fields of a case that MATPOWER has saved as a MAT-file."""

from __future__ import annotations

import io
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np

from topology.errors import GridError
from topology.matpower.parser import NUMERIC, Fields
from topology.tables.text import read_bytes

SUFFIX = ".mat"
_REMEDY = "save the case with savecase, or with save -v7"


def read_saved_fields(path: Path) -> Fields:
    """Return the fields of the file's one structure. In case format 1, each is a variable. Raises GridError."""
    from scipy.io import loadmat

    content = read_bytes(path)
    try:
        variables = loadmat(io.BytesIO(content), struct_as_record=False)
    except Exception as error:  # SciPy raises many kinds of errors for a damaged file.
        raise GridError(str(path), "", f"cannot be read as a MAT-file ({str(error)[:100]})", _REMEDY) from None
    variables = {name: value for name, value in variables.items() if not name.startswith("__")}
    cases = [members for members in map(_members, variables.values()) if "bus" in members]
    if len(cases) > 1:
        raise GridError(str(path), "", f"holds {len(cases)} cases", "save each in a file of its own")
    fields = Fields({}, {"version": "2" if cases else "1"})
    for name, value in _flattened(cases[0] if cases else variables):
        if name not in NUMERIC:
            fields.others[name] = str(value.item()) if name == "version" and value.size == 1 else ""
        elif isinstance(value, np.ndarray) and value.dtype.kind in "biuf" and value.ndim == 2:
            fields.numbers[name] = value.astype(np.float64)
        else:
            raise GridError(str(path), f"mpc.{name}", "is not a full matrix of real numbers", _REMEDY)
    return fields


def _members(value: Any) -> dict[str, Any]:
    """Return the fields of a structure, or nothing for any other value."""
    is_single = isinstance(value, np.ndarray) and value.dtype == object and value.size == 1
    members = getattr(value.item(), "__dict__", {}) if is_single else {}
    return {name: member for name, member in members.items() if not name.startswith("_")}


def _flattened(members: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    for name, value in members.items():
        if name in ("if", "reserves") and (inner := _members(value)):
            yield from ((f"{name}.{field}", member) for field, member in inner.items())
        else:
            yield name, value
