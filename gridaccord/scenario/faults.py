"""The faults that a run causes on purpose: their kinds, their YAML keys, and what they need of the run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import StrEnum
from typing import Annotated

from pydantic import (
    Field,
    model_validator,
)

from gridaccord.scenario.sections import Share
from gridaccord_base.combinations import Option, check_combination
from gridaccord_base.settings import Name, Strict


class FaultKind(StrEnum):
    """The kinds of faults that a scenario can cause."""

    KILL_VALIDATORS = "kill_validators"
    """The process that runs an organization's validators is killed when the interval opens. It restarts at once."""
    KILL_FLEET = "kill_fleet"
    """One of a region's fleet processes is killed and restarts from its last snapshot. Its readings are late."""
    SILENT = "silent"
    """No message from a region reaches the hub in time. The hub excludes the region, which clears its own market."""
    ISLANDED = "islanded"
    """All tie-lines and links to other regions are out of service. The region announces this one interval ahead.

    The region still takes part in the coupling, but cannot import or export.
    """
    LINE_OUTAGE = "line_outage"
    """One branch or link is out of service. A region at one of its ends announces this one interval ahead."""
    DEVIATION = "deviation"
    """A unit or load really deviates from its schedule. Its meters show this, and free units balance the grid."""
    BYZANTINE = "byzantine"
    """An organization's validators sign contradicting votes from this interval on."""
    FALSE_BILLS = "false_bills"
    """All validators of a region bill only a part of the withdrawn energy, from this interval on."""
    LYING_METERS = "lying_meters"
    """Some meters send old or impossible values, count backwards, or sign with a wrong key."""
    SLOW_METERS = "slow_meters"
    """Some meters show only a part of the energy. Their readings are plausible, so the chain accepts them."""
    SLOW_TIE_METER = "slow_tie_meter"
    """The meter at a region's end of a tie-line shows only a part of the energy. Its readings are plausible."""
    LATE_READINGS = "late_readings"
    """Some meters deliver their readings late. The late meters are chosen at random for each interval."""
    PARTITION = "partition"
    """The nodes of some organizations reach each other, but not the other nodes. Gateways still reach all nodes."""
    DELAY = "delay"
    """Every message to or from the nodes of some organizations takes longer."""


class Fault(Strict):
    """A fault that the run causes on purpose as an interval opens."""

    kind: FaultKind
    interval: Annotated[int, Field(ge=0)]
    """Number of the interval in which the fault begins, from 0."""
    intervals: Annotated[int, Field(ge=1)] = 1
    """Number of intervals that the fault lasts.

    This key has no effect on `kill_validators`, `kill_fleet`, `byzantine` and `false_bills`.
    """
    validators: Name | None = None
    """The organization whose validators fail."""
    region: str | None = None
    """The region that the fault affects."""
    line: str | None = None
    """The id of the affected branch or link. One of its ends must be in `region`."""
    resource: str | None = None
    """The unit or load that deviates, by its name in the bills, such as `unit-coal` or `load-101`."""
    extra_mw: Annotated[float, Field(ge=-1e6, le=1e6)] | None = None
    """The power that a unit injects beyond its schedule, or that a load withdraws beyond it. Negative means less."""
    share: Share | None = None
    """Share of household meters that the fault affects."""
    factor: Share | None = None
    """Share of the true energy that appears on slow meters or in false bills. With 0.8, a fifth is missing."""
    organizations: Annotated[tuple[Name, ...], Field(min_length=1)] | None = None
    """The organizations on one side of a partition, or those whose messages are delayed."""
    delay_ms: Annotated[int, Field(ge=1, le=10_000)] | None = None
    """The one-way delay that the fault adds."""
    seconds: Annotated[float, Field(gt=0, le=120)] | None = None
    """Ends a partition or a delay after this time, even if its intervals are not over.

    A partition needs this key if no side has over two thirds of a chain's validators, because that chain then halts.
    """

    @property
    def target(self) -> str:
        """The name of the element that fails, for display."""
        if self.organizations:
            return ", ".join(self.organizations)
        if self.share is not None:
            return f"{self.share:.1%} of meters"
        return str(self.validators or self.resource or self.line or self.region)

    def lasts(self, interval: int) -> bool:
        """Return whether the fault is active in the interval with this number."""
        return self.interval <= interval < self.interval + self.intervals

    @model_validator(mode="after")
    def _names_its_target(self) -> Fault:
        wanted = _TARGETS[self.kind]
        given = tuple(name for name in _TARGET_KEYS if getattr(self, name) is not None)
        if given != wanted:
            needed, found = " and ".join(f"`{name}`" for name in wanted), ", ".join(f"`{name}`" for name in given)
            raise ValueError(f"{self.kind} needs {needed} as its only target, but has {found or 'none'}")
        if self.seconds is not None and not self.organizations:
            raise ValueError(f"only partition and delay take `seconds`; remove it from {self.kind}")
        if self.kind in OUTAGES and not self.interval:
            raise ValueError(f"{self.kind} must be announced an interval ahead; begin it in interval 1 or later")
        return self


_TARGET_KEYS = ("validators", "region", "line", "resource", "extra_mw", "share", "factor", "organizations", "delay_ms")
_TARGETS = {
    FaultKind.PARTITION: ("organizations",),
    FaultKind.DELAY: ("organizations", "delay_ms"),
    FaultKind.KILL_VALIDATORS: ("validators",),
    FaultKind.BYZANTINE: ("validators",),
    FaultKind.KILL_FLEET: ("region",),
    FaultKind.SILENT: ("region",),
    FaultKind.ISLANDED: ("region",),
    FaultKind.LINE_OUTAGE: ("region", "line"),
    FaultKind.DEVIATION: ("resource", "extra_mw"),
    FaultKind.FALSE_BILLS: ("region", "factor"),
    FaultKind.LYING_METERS: ("share",),
    FaultKind.SLOW_METERS: ("share", "factor"),
    FaultKind.SLOW_TIE_METER: ("region", "line", "factor"),
    FaultKind.LATE_READINGS: ("share",),
}
_KILLS = (FaultKind.KILL_VALIDATORS, FaultKind.KILL_FLEET)
OUTAGES = (FaultKind.ISLANDED, FaultKind.LINE_OUTAGE)
"""Faults that take tie-lines out of service. The region announces them one interval ahead."""
LASTING = (
    *OUTAGES,
    FaultKind.SILENT,
    FaultKind.DEVIATION,
    FaultKind.LYING_METERS,
    FaultKind.SLOW_METERS,
    FaultKind.SLOW_TIE_METER,
    FaultKind.LATE_READINGS,
)
"""Faults that last for some intervals and then end."""


def meters_ties(faults: Sequence[Fault]) -> bool:
    """Return whether the run needs tie-line meters to detect any of these faults."""
    return any(one.kind in (FaultKind.SLOW_TIE_METER, FaultKind.FALSE_BILLS) for one in faults)


def check_kills(
    faults: Sequence[Fault], option: Option, error: Callable[[str], Exception], from_interval: int = 0
) -> None:
    """Raise `error` if a fault would kill a process, which a run with this option cannot do."""
    for number, fault in enumerate(faults):
        used = {option: True, Option.KILL_FAULTS: fault.kind in _KILLS and fault.interval >= from_interval}
        check_combination(error, used, {Option.KILL_FAULTS: f"`faults[{number}]` ({fault.kind})"})


def faults_at(faults: Sequence[Fault], interval: int) -> list[Fault]:
    """Return the faults that begin in an interval."""
    return [fault for fault in faults if fault.interval == interval]
