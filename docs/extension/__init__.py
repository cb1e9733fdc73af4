"""Write the parts of the reference that follow from the code, and link pages to source files.

A page has a line that ends with `<!-- generated: NAME -->`. Sphinx replaces that line with the text that the function
NAME below returns, so the reference cannot differ from the code. Readers of the plain files see the rest of the line.

text      Markdown from docstrings
commands  commands and their options
settings  keys of YAML files
tables    tables and their columns
messages  protobuf messages
modules   packages, modules and exported names
sources   pages with source files
formulas  formulas that need no network
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from docs.extension import commands, formulas, messages, modules, settings, sources, tables

if TYPE_CHECKING:
    from sphinx.application import Sphinx

GENERATED: Mapping[str, Callable[[], str]] = {
    "commands": commands.commands,
    "scenario-keys": settings.scenario_keys,
    "sweep-keys": settings.sweep_keys,
    "study-keys": settings.study_keys,
    "sweep-columns": tables.sweep_columns,
    "consortium-keys": settings.consortium_keys,
    "interval-keys": settings.interval_keys,
    "node-keys": settings.node_keys,
    "metrics": tables.metrics,
    "run-tables": tables.run_tables,
    "ac-tables": tables.ac_tables,
    "day-ahead-tables": tables.day_ahead_tables,
    "proof-tables": tables.proof_tables,
    "messages": messages.messages,
    "modules": modules.modules,
    "exports": modules.exports,
    "contributing": sources.contributing,
}
PLACE = re.compile(r"^.*<!-- generated: ([\w-]+) -->$", re.MULTILINE)


def expanded(text: str) -> str:
    """Return a page with its generated parts. Raise KeyError for a part that does not exist."""
    return PLACE.sub(lambda found: GENERATED[found[1]](), text).replace("../CONTRIBUTING.md", "contributing.md")


def _expand(_app: Sphinx, _page: str, source: list[str]) -> None:
    source[0] = expanded(source[0])


def setup(app: Sphinx) -> dict[str, bool]:
    """Register everything with Sphinx."""
    app.connect("source-read", _expand)
    sources.register(app)
    formulas.register(app)
    return {"parallel_read_safe": True, "parallel_write_safe": True}
