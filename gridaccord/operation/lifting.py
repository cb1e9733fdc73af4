"""Keeps gateways and planners waiting while a chain of an earlier release raises its protocol version."""

from __future__ import annotations

from coordinator.ledger.machine.versions import GATES_FROM, in_force
from coordinator.ledger.machine.view import View
from coordinator.node.setup.errors import CallFailed


def check_trading(view: View, chain: str) -> None:
    """Raise CallFailed unless the chain has a protocol version under which nodes trade."""
    if not in_force(view, GATES_FROM):
        raise CallFailed(f"chain {chain} is still raising its protocol version; try again later", is_transient=True)
