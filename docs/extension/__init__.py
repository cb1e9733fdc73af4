"""The Sphinx extension of the site: it shows files from outside this folder, and draws formulas.

sources   CONTRIBUTING.md and source files as pages
formulas  formulas that need no network
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from docs.extension import formulas, sources

if TYPE_CHECKING:
    from sphinx.application import Sphinx


def setup(app: Sphinx) -> dict[str, bool]:
    """Register everything with Sphinx."""
    sources.register(app)
    formulas.register(app)
    return {"parallel_read_safe": True, "parallel_write_safe": True}
