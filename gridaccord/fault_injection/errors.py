"""The failures that end a run. The message says what broke; the simulation adds seed, time and last event."""

from __future__ import annotations

from gridaccord_base.errors import GridAccordError


class SafetyFailure(GridAccordError, AssertionError):
    """Something that must never happen has happened."""


class LivenessFailure(GridAccordError, AssertionError):
    """A node or a settlement did not make the required progress in time after the network healed."""
