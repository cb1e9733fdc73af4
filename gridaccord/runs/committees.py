"""Gives each chain of a run its validators: all organizations, or with `committee`, a few for each region."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from coordinator.consensus.validators import max_faulty
from coordinator.market.tree.layout import Groups
from gridaccord.runs import codes
from gridaccord.scenario.owners import feeder_validators
from gridaccord.scenario.scenario import DEFAULT_ORGANIZATIONS, ORGANIZATIONS_MAX, Scenario, first_organizations
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import some_of


class Committees:
    """The seats of a run. `groups` has the members of each hub, with each group before the hub above it."""

    def __init__(
        self, scenario: Scenario, regions: Sequence[str], groups: Groups, parents: Mapping[str, str] | None = None
    ) -> None:
        """`parents` has the parent of those `regions` that are bidding feeders. Raises ConfigurationError."""
        self.parents = dict(parents or {})
        self.regions = tuple(region for region in regions if region not in self.parents)
        """The regions that take part in a hub."""
        self.groups = groups
        self.organizations = scenario.organizations
        """The scenario's organizations, and those that the run adds to fill the committees."""
        self.seats: dict[str, tuple[str, ...]] = dict.fromkeys((*self.regions, *groups), scenario.organizations)
        """The validators of each chain."""
        self._stated = () if scenario.organizations == DEFAULT_ORGANIZATIONS else scenario.organizations
        self._region_of: dict[str, str] = {}
        if scenario.committee is not None:
            self._divide(scenario.committee)
        self._seat_feeders(scenario, [region for region in regions if region in self.parents])

    def _seat_feeders(self, scenario: Scenario, feeders: Sequence[str]) -> None:
        """Give each feeder validators of its own. They hold no other seat, so the hub never hears of them."""
        self.seats |= {feeder: feeder_validators(scenario, feeder) for feeder in feeders}
        self.organizations += tuple(name for feeder in feeders for name in self.seats[feeder])
        if (count := len(self.organizations)) > ORGANIZATIONS_MAX:
            problem = f"with {len(feeders):,} feeders, there are {count:,} organizations"
            raise ConfigurationError(f"feeder_committee: {problem}, and a run takes {ORGANIZATIONS_MAX:,}; lower it")
        for name, times in Counter(self.organizations).items():
            if times > 1:
                raise ConfigurationError(f"organizations: {name} is the name of a feeder's validator; rename it")

    def _divide(self, size: int) -> None:
        in_regions = size * len(self.regions)
        if in_regions > ORGANIZATIONS_MAX:
            problem = f"{len(self.regions):,} regions would have {in_regions:,} validators"
            raise ConfigurationError(f"committee: {problem}, and a run takes {ORGANIZATIONS_MAX:,}; lower it")
        if len(self.organizations) < in_regions:
            self.organizations = first_organizations(self.organizations, in_regions + self._neutral_seats(size))
        for number, region in enumerate(self.regions):
            self.seats[region] = self.organizations[number * size : (number + 1) * size]
            self._region_of |= dict.fromkeys(self.seats[region], region)
        for hub, members in self.groups.items():
            self.seats[hub] = self._hub_seats(members, self.organizations[in_regions:], size)

    def _neutral_seats(self, size: int) -> int:
        """Return the seats that the smallest hub cannot give to its regions, if none may hold a third."""
        fewest = min(len([*self._regions_in(hub)]) for hub in self.groups)
        return max(0, size - fewest * max_faulty(size)) if max_faulty(size) else 0

    def _regions_in(self, chain: str) -> Iterator[str]:
        if chain not in self.groups:
            yield chain
        for member in self.groups.get(chain, ()):
            yield from self._regions_in(member)

    def _hub_seats(self, members: Sequence[str], neutral: Sequence[str], size: int) -> tuple[str, ...]:
        """Let the members fill the seats in turn.

        A third of the seats can stop a chain, so a neutral organization takes a seat that would give a region a third.
        """
        turns = zip(*(self.seats[member] for member in members), strict=True)
        candidates = [name for turn in turns for name in turn if name in self._region_of]
        offered = Counter[str]()
        below_third = []
        for name in candidates:
            offered[self._region_of[name]] += 1
            if offered[self._region_of[name]] <= max_faulty(size):
                below_third.append(name)
        return tuple(dict.fromkeys((*below_third, *neutral, *candidates)))[:size]

    @property
    def validators(self) -> tuple[str, ...]:
        """The organizations that have a seat. Only they run a node."""
        seated = {name for seats in self.seats.values() for name in seats}
        return tuple(name for name in self.organizations if name in seated)

    def peers(self) -> Mapping[str, set[str]]:
        """Return the organizations with which each node talks: fellow validators, and those above and below it."""
        peers = {name: set[str]() for name in self.validators}
        for seats in {*self.seats.values()}:
            for name in seats:
                peers[name].update(seats)
        for hub, members in (*self.groups.items(), *((parent, [feeder]) for feeder, parent in self.parents.items())):
            below = {name for member in members for name in self.seats[member]}
            for name in below:
                peers[name].update(self.seats[hub])
            for name in self.seats[hub]:
                peers[name] |= below
        return {name: others - {name} for name, others in peers.items()}

    def diagnostics(self) -> Iterator[Diagnostic]:
        """Yield a line about organizations without a seat, and one about hubs that a single region can stop."""
        if idle := sorted({*self._stated} - {*self.validators}):
            problem = f"organizations: the committees have no seat for {some_of(idle)}"
            yield codes.ORGANIZATION_WITHOUT_SEAT(problem, idle)
        if hubs := [hub for hub in self.groups if self._can_be_stopped(hub)]:
            size = len(self.seats[hubs[0]])
            problem = f"one region holds a third of the seats of {some_of(hubs)}, so that region can stop the trade"
            remedy = f"give {size * len(self.regions) + self._neutral_seats(size)} organizations"
            yield codes.REGION_CAN_STOP_HUB(problem, hubs, remedy)

    def _can_be_stopped(self, hub: str) -> bool:
        """Return whether one region has more seats than a hub tolerates. The report names a hub that tolerates none."""
        held = Counter(self._region_of[name] for name in self.seats[hub] if name in self._region_of)
        return 0 < max_faulty(len(self.seats[hub])) < max(held.values(), default=0)
