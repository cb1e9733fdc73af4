"""Errors of the escrow protocol. `coordinator.escrow` explains the rule ids in their messages, such as H1."""

from __future__ import annotations

from coordinator.ledger.errors import Contradiction
from gridaccord_base.errors import GridAccordError


class InvalidSettlement(GridAccordError, ValueError):
    """The input violates a rule, and nothing changed. `rule` is the rule's id, as listed in `coordinator.escrow`."""

    def __init__(self, rule: str, reason: str) -> None:
        super().__init__(f"{rule}: {reason}")
        self.rule = rule


class RegionHalted(Contradiction):
    """A hub event contradicts this region's state.

    If both the event and the state are final, one of the chains has more faulty validators than it tolerates. The
    region must then stop, and its operators must compare the proofs, because no rule can resolve the contradiction.

    If the region's state is not final, the contradiction may be temporary: a slow node can receive the hub's decision
    before it receives the block in which its own region voted YES. The node then processes the event again later.
    """


class InvariantViolated(GridAccordError, AssertionError):
    """An invariant of `gridaccord.fault_injection.payments.invariants` does not hold. `name` is its id, I1 to I10."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"{name}: {reason}")
        self.name = name
