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
    for outage in lost_infeeds(network):
        if outage.lost_per_flow(network.components).any():
            problem = f"chains need to know which units replace the power that the outage {outage.name} takes"
            raise GridError(network.name, "security", problem, remedy)
