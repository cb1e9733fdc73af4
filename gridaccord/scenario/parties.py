"""The keys in a scenario file that describe households with their own accounts, communities, and events.

households:
  - {name: elm, count: 20, buses: [north, east], solar_kw: 4, battery_kwh: 6}
  - {name: oak, count: 40, buses: [north]}
communities:
  - {name: elm-street, households: [elm, oak], price_per_mwh: 90}
events:
  - {caller: alpha, households: elm, interval: 16, premium_per_mwh: 300}
"""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from coordinator.extensions.contracts.terms import BASELINE_DAYS_MAX, RESOURCES_MAX
from gridaccord_base.settings import Name, Strict

Amount = Annotated[float, Field(ge=0, le=1e6)]


class HouseholdGroup(Strict):
    """Households of the same kind.

    Each one has an account and meters of its own, and an organization makes its offers.
    """

    name: Name
    """The households are called `NAME-001` and so on, and their resources `load-NAME-001`."""
    count: Annotated[int, Field(ge=1, le=9_999)]
    """Number of households."""
    buses: Annotated[tuple[str, ...], Field(min_length=1)]
    """Buses of the case over which the households are spread."""
    demand_kw: Amount = 0.5
    """Mean demand of a household. The demand depends on the local time of day, on the household and on chance."""
    solar_kw: Amount = 0.0
    """Power of the solar panels behind each meter in full sun. The sun peaks at local noon, and has no seasons."""
    battery_kwh: Amount = 0.0
    """Capacity of each household's battery. The battery is a separate resource, such as `battery-NAME-001`."""
    battery_kw: Annotated[float, Field(gt=0)] = 3.0
    """Highest power of the battery."""
    flexible_share: Annotated[float, Field(ge=0, le=1)] = 0.3
    """Share of the demand that a household gives up when energy is expensive, or in return for a premium."""

    @property
    def members(self) -> tuple[str, ...]:
        """The names of the households."""
        return tuple(f"{self.name}-{number:03}" for number in range(1, self.count + 1))

    @property
    def places(self) -> dict[str, str]:
        """The bus of each household."""
        return {name: self.buses[number % len(self.buses)] for number, name in enumerate(self.members)}


class Community(Strict):
    """Households that share their solar energy in proportion to their consumption, all within one region."""

    name: Name
    """The community has an account with this name, through which its members pay each other."""
    households: Annotated[tuple[Name, ...], Field(min_length=1)]
    """Groups of households, all in the same region."""
    price_per_mwh: float
    """Price that members pay each other for shared energy."""


class Event(Strict):
    """A call to use less energy. Each household of a group gets a premium for using less than usual."""

    caller: Name
    """The organization that pays the premium."""
    households: Name
    """A group of households."""
    interval: Annotated[int, Field(ge=1)]
    """Number of the interval in which the event begins. The households are notified one interval ahead."""
    intervals: Annotated[int, Field(ge=1)] = 1
    """Number of intervals that the event lasts, up to a day."""
    premium_per_mwh: Amount
    """Premium for each MWh by which a household's consumption stays below its baseline."""
    wanted_kw: Amount = 1.0
    """Largest reduction in power for which a household gets the premium."""
    baseline_days: Annotated[int, Field(ge=1, le=BASELINE_DAYS_MAX)] = 1
    """Number of earlier days that are averaged to get the baseline."""

    def lasts(self, interval: int) -> bool:
        """Return whether the event takes place in the interval with this number."""
        return self.interval <= interval < self.interval + self.intervals


MEMBERS_MAX = RESOURCES_MAX
"""Maximum number of households in a community. A contract must list them all, and has room for only this many."""
