"""Checks that chains can secure the lost units, links and plants of a network."""

from __future__ import annotations

from topology.dc import DcNetwork
from topology.errors import GridError
from topology.lost_infeed import lost_infeeds

STATE_SHARES = "give these units a `pickup_share`, or secure only the outages of branches"
"""The remedy in a consortium, whose plans award no shares."""


def check_stated_shares(network: DcNetwork, remedy: str) -> None:
    """Raise GridError if units must pick up lost power, but only a plan could award their shares."""
    if all(terminal.share is not None for terminal in network.terminals):
        return
    losses = [one.name for one in lost_infeeds(network) if one.lost_per_flow(network.components).any()]
    if network.split_rule and not any(terminal.can_fail for terminal in network.terminals):
        # The units have terminals only because a named outage splits the grid, at least after switching.
        losses += network.split_rule.named
    for name in losses:
        problem = f"chains need to know which units replace the power that the outage {name} takes"
        raise GridError(network.name, "security", problem, remedy)
