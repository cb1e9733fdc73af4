"""Checks that a host saves its records before it sends a message that depends on them.

A host is a program that runs the consensus core. In each step, the core handles one event and returns effects: actions
for the host to carry out. A record is durable once it is safe on the disk.
"""

from __future__ import annotations

from coordinator.consensus.effects import Broadcast, Deliver, Effect, Persist, Send


class DurabilityCheck:
    """Call `before(effect)` before each effect, `synced()` after each sync, `end_of_step()` after each step."""

    __slots__ = ("dirty",)

    def __init__(self) -> None:
        self.dirty = False

    def needs_sync(self, effect: Effect) -> bool:
        """Return True if the host must sync its storage before it carries out this effect."""
        return self.dirty and isinstance(effect, Broadcast | Send)

    def before(self, effect: Effect) -> None:
        """Track an effect. If it sends a message, assert that all earlier records are durable."""
        if isinstance(effect, Persist | Deliver):
            self.dirty = True
        elif isinstance(effect, Broadcast | Send):
            assert not self.dirty, "a message was about to leave before the journal was durable: sync first"

    def synced(self) -> None:
        """Remember that everything written so far is durable."""
        self.dirty = False

    def end_of_step(self) -> None:
        """Assert that everything written in a step is durable, even if nothing was sent (P6 in test_pitfalls.py)."""
        assert not self.dirty, "a step ended before the journal was durable: sync at the end of each step"
