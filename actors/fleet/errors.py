"""The exception that fleets raise."""

from __future__ import annotations

from gridaccord_base.errors import GridAccordError


class FleetError(GridAccordError, ValueError):
    """A plan is invalid, or a call comes out of order. The message names the problem and the remedy."""
