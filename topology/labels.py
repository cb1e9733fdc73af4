"""Names branches and outages for people. The ids of some formats mean nothing to a reader, such as CGMES's mRIDs."""

from __future__ import annotations

import re
from collections import Counter
from functools import cached_property

from topology.grid import Grid

_MRID = re.compile(r"_?([0-9a-fA-F]{8})(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
_ID_IN_TEXT = re.compile(rf"(?P<id>(?P<mrid>{_MRID.pattern})(?:[_:#]\w+)*)(?P<gap>  )?")


class Labels:
    """Uses the names in a grid where it has any, and the ids otherwise."""

    def __init__(self, grid: Grid | None) -> None:
        # A name that is a number would pass for the id of another bus.
        self._buses = {bus.id: bus.name for bus in grid.buses if bus.name and not bus.name.isdecimal()} if grid else {}
        self._branches = {branch.id: branch.name for branch in grid.branches if branch.name} if grid else {}
        self._outages = dict(self._branches)
        self._units = {unit.id: unit.name for unit in grid.resources if unit.name} if grid else {}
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

    def in_text(self, text: str) -> str:
        """Return a text with names in place of its mRIDs. The columns of a table keep their places."""

        def named(match: re.Match[str]) -> str:
            suffix = match["id"].removeprefix(match["mrid"])
            name = self._of_mrids.get(match["id"]) or self._of_mrids.get(match["mrid"], match["mrid"]) + suffix
            return f"{name:<{len(match['id'])}}  " if match["gap"] else name

        return _ID_IN_TEXT.sub(named, text) if self._of_mrids else text

    @cached_property
    def _of_mrids(self) -> dict[str, str]:
        """The name of each element with an mRID. A name that several elements share gets the start of the mRID."""
        elements = self._outages | self._units | self._buses
        names = {element: name for element, name in elements.items() if _MRID.match(element)}
        uses = Counter(names.values())
        short_ids = {element: _MRID.sub(r"\1", element) for element in names}
        return {key: name if uses[name] == 1 else f"{name} [{short_ids[key]}]" for key, name in names.items()}
