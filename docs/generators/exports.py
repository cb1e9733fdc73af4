"""The names that the package `gridaccord` exports, from their docstrings."""

from __future__ import annotations

import gridaccord
from docs.generators.text import first_sentence


def exports() -> str:
    """Return a list of the names in `gridaccord.__all__`.

    It is no table, because `tests/releases/surface.py` reads a row such as theirs as a module with its names.
    """
    values = {name: getattr(gridaccord, name) for name in gridaccord.__all__}
    return "\n".join(f"- `{name}`: {first_sentence(value.__doc__)}" for name, value in values.items())
