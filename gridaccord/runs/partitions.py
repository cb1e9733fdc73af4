"""Works out which chains go on during the partitions of a scenario, and which regions lose their hub."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from coordinator.consensus.validators import quorum
from coordinator.market.tree.layout import TOP
from gridaccord.runs.committees import Committees
from gridaccord.runs.groups import can_begin
from gridaccord.scenario.faults import Fault, FaultKind, faults_at


class Partition:
    """The network during some faults. Two organizations reach each other if the same partitions name them."""

    def __init__(self, committees: Committees, faults: Sequence[Fault]) -> None:
        self._committees = committees
        self._named = [{*(fault.organizations or ())} for fault in faults if fault.kind is FaultKind.PARTITION]
        self._silent = {fault.region for fault in faults if fault.kind is FaultKind.SILENT}

    def _side_of(self, organization: str) -> tuple[bool, ...]:
        return tuple(organization in named for named in self._named)

    def _side_with_quorum(self, chain: str) -> tuple[bool, ...] | None:
        seats = self._committees.seats.get(chain, self._committees.organizations)
        side, count = Counter(map(self._side_of, seats)).most_common(1)[0]
        return side if count >= quorum(len(seats)) else None

    def reaches_quorum(self, organization: str, chain: str) -> bool:
        """Return whether an organization still gets the blocks of a chain."""
        return self._side_of(organization) == self._side_with_quorum(chain)

    def cut_off(self) -> list[str]:
        """Return the regions without which the top hub goes on, and the feeders that lose their parents."""
        return [*self._without_hub(), *self._without_parent()] if self._named else []

    def _without_parent(self) -> Iterator[str]:
        for feeder, parent in self._committees.parents.items():
            side = self._side_with_quorum(feeder)
            if side is None or side != self._side_with_quorum(parent):
                yield feeder

    def _without_hub(self) -> list[str]:
        side = self._side_with_quorum(TOP)
        if side is None:
            return []
        reached = {TOP}
        for hub, members in reversed([*self._committees.groups.items()]):
            reached.update(name for name in members if hub in reached and self._side_with_quorum(name) == side)
        return [region for region in self._committees.regions if region not in reached]

    def obstacle(self) -> str:
        """Return why no interval can end while the partition lasts, or an empty string."""
        committees = self._committees
        for chain, seats in committees.seats.items():
            if self._side_with_quorum(chain) is None:
                validators = "organizations" if seats == committees.organizations else f"validators of chain {chain}"
                return f"no side keeps over two thirds of the {validators}"
        for group in committees.groups:
            if self._side_with_quorum(group) != self._side_with_quorum(TOP):
                return f"{group} cannot reach the hub"
        if self.cut_off() and not can_begin(committees.groups, {*self.cut_off(), *self._silent}):
            return "fewer than two members can reach the hub"
        return ""


def silent_in(faults: Sequence[Fault], number: int) -> set[str]:
    """Return the regions that are silent in an interval."""
    return {str(fault.region) for fault in faults if fault.kind is FaultKind.SILENT and fault.lasts(number)}


def killed_feeders_in(committees: Committees, faults: Sequence[Fault], number: int) -> set[str]:
    """Return the feeders that lose their quorum as an interval opens. Their curves may come too late."""
    killed = {fault.validators for fault in faults_at(faults, number) if fault.kind is FaultKind.KILL_VALIDATORS}
    seats = {feeder: committees.seats[feeder] for feeder in committees.parents if killed}
    return {feeder for feeder, names in seats.items() if len({*names} - killed) < quorum(len(names))}


def cut_off_in(committees: Committees, faults: Sequence[Fault], number: int) -> set[str]:
    """Return the regions that lose their hub for some time of an interval. Timed partitions end one after another."""
    lasting = [fault for fault in faults if fault.kind is FaultKind.PARTITION and fault.lasts(number)]
    lasting.sort(key=lambda fault: (fault.seconds is None, fault.interval, fault.seconds))
    return {region for ended in range(len(lasting)) for region in Partition(committees, lasting[ended:]).cut_off()}


def cut_off_throughout(committees: Committees, faults: Sequence[Fault], number: int) -> set[str]:
    """Return the regions that lose their hub or parent until an interval ends."""
    return cut_off_in(committees, [fault for fault in faults if fault.seconds is None], number)


def waiting_regions(committees: Committees, faults: Sequence[Fault]) -> set[str]:
    """Return the regions that must give up waiting for their hub or parent."""
    begins = {fault.interval for fault in faults if fault.seconds is None}
    return {region for number in begins for region in cut_off_throughout(committees, faults, number)}
