"""The exception that fleets raise."""

from __future__ import annotations


class FleetError(ValueError):
    """A plan is invalid, or a call comes out of order. The message names the problem and the remedy."""
