"""Names branches and outages for people. The ids of some formats mean nothing to a reader, such as CGMES's mRIDs."""

from __future__ import annotations

from topology.grid import Grid


class Labels:
    """Uses the names in a grid where it has any, and the ids otherwise."""

    def __init__(self, grid: Grid | None) -> None:
        # A name that is a number would pass for the id of another bus.
        self._buses = {bus.id: bus.name for bus in grid.buses if bus.name and not bus.name.isdecimal()} if grid else {}
        self._branches = {branch.id: branch.name for branch in grid.branches if branch.name} if grid else {}
        self._outages = dict(self._branches)
        if grid:
            self._outages |= {line.outage_group: line.name for line in grid.branches if line.name and line.outage_group}
            self._outages |= {f"unit-{unit.id}": f"unit {unit.name}" for unit in grid.resources if unit.name}

    def bus(self, bus: str) -> str:
        return self._buses.get(bus, bus)

    def branch_name(self, branch: str) -> str:
        return self._branches.get(branch, branch)

    def branch(self, branch: str, from_bus: str, to_bus: str) -> str:
        """Return the name of a branch, with those of its buses."""
        return f"{self.branch_name(branch)} ({self.bus(from_bus)}-{self.bus(to_bus)})"

    def outage(self, outage: str) -> str:
        return self._outages.get(outage, outage)
