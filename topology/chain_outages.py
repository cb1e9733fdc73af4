"""Chooses the lost units, links and plants that chains secure. Runs and consortia both begin here."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from topology.dc import DcNetwork
from topology.errors import GridError
from topology.grid import Case
from topology.lost_infeed import lost_infeeds
from topology.regions import outages_across_regions

STATE_SHARES = "give these units a `pickup_share`, or secure only the outages of branches"
"""The remedy in a consortium, whose plans award no shares."""


def without_outages_across_regions(case: Case, network: DcNetwork, region_of_site: Mapping[str, str]) -> Case:
    """Return the case whose grid leaves out the lost infeeds that no region can compute alone.

    A study solves such a market centrally. Chains cannot, and `topology.plausibility` warns of each such outage.
    """
    across = outages_across_regions(network, [region_of_site[bus] for bus in network.bus_ids])
    unsecured = frozenset(across).intersection(outage.name for outage in lost_infeeds(network))
    return replace(case, grid=replace(case.grid, unsecured=unsecured)) if unsecured else case


def check_stated_shares(network: DcNetwork, remedy: str) -> None:
    """Raise GridError if units must pick up lost power, but only a plan could award their shares."""
    if all(terminal.share is not None for terminal in network.terminals):
        return
    for outage in lost_infeeds(network):
        if outage.lost_per_flow(network.components).any():
            problem = f"chains need to know which units replace the power that the outage {outage.name} takes"
            raise GridError(network.name, "security", problem, remedy)
