"""Keeps commands, gateways and planners from working on a chain that its nodes have not lifted yet."""

from __future__ import annotations

from coordinator.ledger.machine.versions import OLDEST_TRADING_VERSION, is_too_old
from coordinator.ledger.machine.view import View
from coordinator.node.setup.errors import CallFailed

UNTIL_LIFTED = f"trades again once its nodes have lifted it to protocol version {OLDEST_TRADING_VERSION}"
WAIT_FOR_LIFT = "start them, and wait for `gridaccord status HOME --wait`"


def check_trading(view: View, chain: str) -> None:
    """Raise CallFailed unless the chain has a protocol version under which nodes trade."""
    if is_too_old(view):
        raise CallFailed(f"chain {chain} {UNTIL_LIFTED}; {WAIT_FOR_LIFT}", is_transient=True)
