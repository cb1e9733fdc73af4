"""The packages, modules and exported names of the code, from their docstrings."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import gridaccord
from docs.extension.text import inline, prose, table
from gridaccord.api.sweeping import sweep

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("gridaccord_base", "topology", "coordinator", "actors", "gridaccord")
_ENTRY = re.compile(r"^(\w+)(/?) {2,}\S.*(?:\n {2,}\S.*)*\n?", re.MULTILINE)


def modules() -> str:
    """Return a section for each package: its docstring, and a table of its modules in reading order."""
    return "\n\n".join(section for package in PACKAGES for section in _package(ROOT / package))


def exports() -> str:
    """Return a table of the names in `gridaccord.__all__`, each with the first line of its docstring."""
    values = {name: getattr(gridaccord, name) for name in gridaccord.__all__} | {"sweep": sweep}
    rows = ([f"`{name}`", inline((value.__doc__ or "").partition("\n")[0])] for name, value in values.items())
    return table(["name", "purpose"], rows)


def _package(folder: Path) -> list[str]:
    text = _docstring(folder / "__init__.py")
    entries = list(_ENTRY.finditer(text))
    place = folder.relative_to(ROOT).as_posix()
    about = text[: entries[0].start()] if entries else text
    more = text[entries[-1].end() :] if entries else ""
    names = [found[1] for found in entries if not found[2]]
    rows = [[f"[`{name}`](../../{place}/{name}.py)", _summary(folder / f"{name}.py")] for name in names]
    parts = [f"## {place}", prose(about), table(["module", "purpose"], rows) if rows else "", prose(more)]
    inner = [section for found in entries if found[2] for section in _package(folder / found[1])]
    return ["\n\n".join(part for part in parts if part), *inner]


def _summary(module: Path) -> str:
    """Return the first paragraph of a module's docstring."""
    return inline(re.split(r"\n\s*\n", _docstring(module))[0])


def _docstring(module: Path) -> str:
    return ast.get_docstring(ast.parse(module.read_text(encoding="utf-8"))) or ""
