"""The candidates of a case: elements whose size a study may choose. `gridaccord.studies.sizing` chooses them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import isclose
from typing import Any, Literal, NamedTuple

HOURS_PER_YEAR = 8760.0
LEAP_DAY_SHARE = 0.006
"""Lengths that differ by at most this share count as equal, such as 52 weeks, a year and a leap year."""
Kind = Literal["unit", "link", "line", "store", "energy"]
"""The size of a `store` is its power, and its capacity follows. That of an `energy` store is only its capacity."""
ExtendableSizes = Mapping[str, float] | Literal["largest"] | None
"""The sizes of PyPSA's extendable elements. One without an entry has its existing size. None makes no candidates."""


def share_of_hours(hours: float, whole_h: float = HOURS_PER_YEAR) -> float:
    """Return the share of a cost or a limit for `whole_h` that the studied hours bear."""
    return 1.0 if isclose(hours, whole_h, rel_tol=LEAP_DAY_SHARE) else hours / whole_h


class Candidate(NamedTuple):
    """An element whose limits are in proportion to its size. Sizes are in MW, or in MWh for the kind `energy`.

    `parts` has the ids in the case, such as both directions of a link. `size` is the size that they have there.
    """

    id: str
    kind: Kind
    parts: tuple[str, ...]
    size: float
    existing: float
    least: float
    most: float
    cost: float
    """The cost of each MW or MWh beyond the `existing` size."""
    cost_hours: float = HOURS_PER_YEAR
    """The weighted hours that the `cost` pays for."""
    module: float = 0.0
    """If this is not 0, the size is `module_base` and a whole number of modules."""
    module_base: float = 0.0
    is_unbounded: bool = False
    """True if `most` only stands for a missing or huge limit."""
    has_targets: bool = False
    """True for a store that must have given levels at some times, whatever its size is."""
    is_optional: bool = False
    """True for a new line that the grid lacks at the size 0. Any other line then still ties the angles of its ends."""
    circuits: tuple[str, ...] = ()
    """For a line whose modules are whole circuits: the branch of each module, in the order in which they are built."""
    cost_steps: tuple[tuple[float, float], ...] = ()
    """Ascending sizes, each with the cost of the capacity beyond it."""
    first_year: int | None = None
    lifetime_years: float | None = None

    @property
    def is_one_circuit(self) -> bool:
        """Whether this is a new line that is either missing or has one module. Its size then is its switch."""
        is_new = self.kind == "line" and not self.existing and (self.is_optional or self.least > 0)
        return is_new and self.most < 2 * self.module

    def mean_cost(self, low: float, high: float) -> float:
        """Return the mean cost of the capacity between two sizes."""
        cost = self.cost
        before = self.cost
        for size, later in self.cost_steps:
            cost += (later - before) * min(max(high - size, 0.0) / (high - low), 1.0)
            before = later
        return cost

    @property
    def unit(self) -> str:
        return "MWh" if self.kind == "energy" else "MW"


class SizeLimit(NamedTuple):
    """The constraint lowest <= sum of weight * size <= highest. `weights` is by the id of the candidate."""

    name: str
    weights: Mapping[str, float]
    lowest: float
    highest: float


class Ramp(NamedTuple):
    """The most change of a unit's power from one interval to the next, for each MW of its size. NaN is no limit.

    `candidate` is empty if the unit has the fixed size `size_mw`. `before_mw` is NaN if the earlier power is unknown.
    """

    unit: str
    candidate: str
    size_mw: float
    up: float
    down: float
    before_mw: float


class Expansion(NamedTuple):
    """The candidates of a case. The reader has given `extendable_sizes` to those of a PyPSA network."""

    candidates: tuple[Candidate, ...] = ()
    limits: tuple[SizeLimit, ...] = ()
    extendable_sizes: ExtendableSizes = None
    reread: Callable[..., Any] | None = None
    """For a network in memory: returns its case with other `sizes`."""
    ramps: tuple[Ramp, ...] = ()
    long_cycles: tuple[str, ...] = ()
    """The stores whose cycle spans several investment periods. In the case of a period, it spans only that one."""
