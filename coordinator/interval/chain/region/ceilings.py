"""The most energy that a resource's meters can count. A reading beyond this ceiling is held back, not billed.

The ceiling is twice the limit of the connection. If no limit is stated, it is at least 100 times the largest offer so
far, and at least 10 MW. It is 1 GW before the first offer. A higher ceiling also applies to the past, so that held
readings can pass. A lower one applies from its interval on, so that earlier bills stay as they are.

Key             entry
ceiling/<name>  Ceilings; updated with each schedule
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from sys import intern

from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_WH
from coordinator.interval.chain.region.books import PREFIX, RegionIntervals
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.conduct.meter_names import CHECK, parse_register_name
from coordinator.interval.statements.schedules import RESOURCE_MAX_W, Curve
from coordinator.ledger.formats.codec import INT64_MAX, Height, Record
from coordinator.ledger.machine.meter_log import MeterFacts
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View

CEILINGS_PREFIX = PREFIX + b"ceiling/"
_OVERLOAD, _TIMES_OFFERED = 2, 100
_LEAST_W, _NEVER_OFFERED_W = 10**7, 10**9
_READ_LATE_S, _LAST_DIGIT_WH = 60, 1000
"""A meter may be read a minute late, and may count in whole kWh."""
_Steps = tuple[tuple[int, int], ...]
"""A meter's ceilings in W, each after the time from which it applies. The newest comes first."""


@dataclass(frozen=True, slots=True)
class Ceiling(Record):
    """The ceilings of both directions from a time on, and the block that set them."""

    from_s: Height
    height: Height
    injected_w: Height
    withdrawn_w: Height


@dataclass(frozen=True, slots=True)
class Ceilings(Record):
    """A resource's ceilings, oldest first. `offered_w` is its largest offer, rounded up to a power of two."""

    offered_w: Height = 0
    steps: tuple[Ceiling, ...] = ()


def ceilings_of(view: View, resource: str) -> Ceilings:
    """Return the ceilings of a resource. It has none before its first schedule."""
    return view.find(CEILINGS_PREFIX + resource.encode(), Ceilings) or Ceilings()


def update_ceiling(books: RegionIntervals, name: str, offer: Curve | None, from_s: int, needed_from_s: int) -> None:
    """Update a resource's ceiling for a new schedule. Ceilings that ended before `needed_from_s` may be dropped."""
    view, resource = books.context.view, books.resource(name)
    assert resource is not None, "only registered resources get a schedule"
    known = ceilings_of(view, name)
    size_w = 0 if offer is None else max(-offer.lowest_w, offer.highest_w)
    offered_w = max(known.offered_w, size_w and 1 << (size_w - 1).bit_length())
    steps, ceilings_w = known.steps, _ceilings_w(resource, offered_w)
    if not steps or (steps[-1].injected_w, steps[-1].withdrawn_w) != ceilings_w:
        ended = sum(step.from_s <= needed_from_s for step in steps[1:])
        steps = (*steps[ended:], Ceiling(from_s, books.context.block.height, *ceilings_w))
    if (offered_w, steps) != (known.offered_w, known.steps):
        view.put(CEILINGS_PREFIX + name.encode(), Ceilings(offered_w, steps).encode())


def _ceilings_w(resource: Resource, offered_w: int) -> tuple[int, int]:
    unstated_w = min(max(_TIMES_OFFERED * offered_w, _LEAST_W), RESOURCE_MAX_W) if offered_w else _NEVER_OFFERED_W

    def ceiling_w(limit_w: int) -> int:
        return _OVERLOAD * limit_w if 0 < limit_w < RESOURCE_MAX_W else unstated_w

    # A cable carries power both ways: a wind park that may offer no demand still uses some while it stands still.
    return ceiling_w(resource.highest_w or -resource.lowest_w), ceiling_w(-resource.lowest_w or resource.highest_w)


class _Connections(dict[str, int]):
    """Numbers the connections: each is a resource with a direction. Maps a device to its connection, or to 0."""

    def __init__(self) -> None:
        self.connections: list[tuple[str, int] | None] = [None]
        self._numbers: dict[tuple[str, int] | None, int] = {None: 0}

    def __missing__(self, device: str) -> int:
        parsed = parse_register_name(device.removesuffix(CHECK))
        connection = None if parsed is None else parsed[::2]
        number = self[intern(device)] = self._numbers.setdefault(connection, len(self.connections))
        if number == len(self.connections):
            self.connections.append(connection)
        return number


class MarketMeters(MeterFacts):
    """The facts about meters in one state of a chain, with the ceilings of their resources."""

    def __init__(self, view: View, earlier: MarketMeters | None = None) -> None:
        """`earlier` lends what it knows about the names of devices. Use both objects in the same thread."""
        super().__init__(view)
        self._has_ceilings = Rule.METER_CEILINGS.applies(view)
        self._of_device: _Connections = _Connections() if earlier is None else earlier._of_device
        self._of_connection: dict[int, _Steps] = {}

    def most_wh(self, device: str, from_s: int, until_s: int) -> int:
        """Return the ceiling between two times. The meters of tie-lines and feeders have none."""
        return _most_wh(self._steps(self._of_device[device]), from_s, until_s)

    def most_each_wh(self, devices: Sequence[str], from_s: int, until_s: int) -> Sequence[int]:
        """Return the ceiling of each device. The meters of a resource share theirs, so it is computed once."""
        numbers = list(map(self._of_device.__getitem__, devices))
        most_wh = {one: min(_most_wh(self._steps(one), from_s, until_s), INT64_MAX) for one in set(numbers)}
        return list(map(most_wh.__getitem__, numbers))

    def _steps(self, number: int) -> _Steps:
        if number not in self._of_connection:
            connection = self._of_device.connections[number]
            self._of_connection[number] = () if connection is None else self._resource_steps(*connection)
        return self._of_connection[number]

    def _resource_steps(self, name: str, sign: int) -> _Steps:
        if not self._has_ceilings:
            return ()
        steps = ceilings_of(self.view, name).steps
        if not steps and (resource := RegionIntervals.of(self.view).resource(name)):
            steps = (Ceiling(0, 0, *_ceilings_w(resource, 0)),)
        return tuple((step.from_s, step.injected_w if sign > 0 else step.withdrawn_w) for step in reversed(steps))


def _most_wh(steps: _Steps, from_s: int, until_s: int) -> int:
    most_w = 0
    for step_s, ceiling_w in steps:
        most_w = max(most_w, ceiling_w)
        if step_s <= from_s:
            break
    most_wh = most_w * (until_s - from_s + _READ_LATE_S) // WATT_SECONDS_PER_WH + _LAST_DIGIT_WH
    return most_wh if steps else INT64_MAX
