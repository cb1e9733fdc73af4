"""The exception for a folder that does not hold a readable run."""

from __future__ import annotations

from gridaccord_base.errors import GridAccordError


class RunError(GridAccordError, ValueError):
    """A folder is not a run, or lacks a required file. The message names the file and the remedy in one line."""
