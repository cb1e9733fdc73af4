"""The log of a meter: when it was installed, exchanged, corrected or removed, and when its register rolled over.

Readings keep the values that the meter showed. The log says how these values add up to energy. The meter's owner writes
it with the transaction `meter_events`. Nothing is deleted: a later event for the same time replaces the earlier one.

Key                 entry
meter_log/<device>  MeterLog; a device has one if it has events, or was registered under protocol version 2
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Annotated, NamedTuple

from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Height, Record, Size
from coordinator.ledger.formats.records import DEVICE, KEY
from coordinator.ledger.machine.registry import device_of
from coordinator.ledger.machine.view import Context, View

METER_EVENTS, METER_LOG = "meter_events", b"meter_log/"
OF_DEVICES = (DEVICE, KEY, METER_LOG)
"""The prefixes with an entry for each device. These entries seldom change, so nodes and audits keep them packed."""
EVENTS_AT_ONCE, ENTRIES_MAX, REASON_BYTES = 256, 2048, 200
SUM_ORIGIN_WH = 2 * 10**15
"""A running sum of interval values begins here, unless it continues a real register. The rules for readings then
refuse a real register that follows it, because the register would fall."""


def is_sum(register_wh: int | None) -> bool:
    """Return whether a value belongs to a running sum of interval values, and was never shown by a meter."""
    return register_wh is not None and register_wh >= SUM_ORIGIN_WH // 2


def shown_wh(register_wh: int) -> int:
    """Return a value as people should see it: a running sum counts from 0."""
    return register_wh - SUM_ORIGIN_WH * is_sum(register_wh)


class Happened(IntEnum):
    """The kinds of events, with the meaning of `before_wh` and `after_wh`."""

    INSTALLED = 1
    """The meter counts from `after_wh` on."""
    EXCHANGED = 2
    """The old meter ended at `before_wh` (None if it was unreadable), and the new one began at `after_wh`."""
    ROLLED_OVER = 3
    """Since the previous reading, the register has reached `before_wh` and has begun again at 0."""
    REMOVED = 4
    """The meter ended at `before_wh` (None if it was unreadable)."""
    CORRECTED = 5
    """The register really showed `before_wh`, which equals `after_wh`."""
    JOINED = 6
    """One running sum of interval values ends at `before_wh`, and another begins at `after_wh`. None marks a gap."""
    CANCELLED = 7
    """The earlier events for this time were mistakes."""

    @property
    def text(self) -> str:
        return self.name.lower().replace("_", " ")


@dataclass(frozen=True, slots=True)
class MeterEvent(Record):
    """An event at a UTC time. Except for a rollover, it replaces the meter's reading of that time."""

    kind: Happened
    at_s: Height
    before_wh: Height | None = None
    after_wh: Height | None = None
    reason: Annotated[str, Size(0, REASON_BYTES)] = ""

    @property
    def has_its_registers(self) -> bool:
        """True if the event has the registers that its kind needs, and no others."""
        has_before, has_after = self.before_wh is not None, self.after_wh is not None
        return {
            Happened.INSTALLED: has_after and not has_before,
            Happened.EXCHANGED: has_after,
            Happened.ROLLED_OVER: bool(self.before_wh) and not has_after,
            Happened.REMOVED: not has_after,
            Happened.CORRECTED: has_before and self.before_wh == self.after_wh,
            Happened.JOINED: has_before or has_after,
            Happened.CANCELLED: not has_before and not has_after,
        }[self.kind]


@dataclass(frozen=True, slots=True)
class MeterEvents(Record):
    """The content of a `meter_events` transaction: events, each with its device."""

    events: Annotated[tuple[tuple[str, MeterEvent], ...], Size(1, EVENTS_AT_ONCE)]


@dataclass(frozen=True, slots=True)
class Entry(Record):
    """An event, and who signed it in which block."""

    event: MeterEvent
    signer: str
    height: Height


@dataclass(frozen=True, slots=True)
class MeterLog(Record):
    """The height at which a device was registered, and its entries in the order in which they were signed."""

    registered_height: Height = 0
    entries: Annotated[tuple[Entry, ...], Size(0, ENTRIES_MAX)] = ()

    @property
    def life(self) -> Life:
        return Life(entry.event for entry in self.entries) if self.entries else UNEVENTFUL


class Mark(NamedTuple):
    """The register just before and just after a time. For a reading, both are the same. None means unknown."""

    at_s: int
    before_wh: int | None
    after_wh: int | None


class Life:
    """The events of a meter that are in force, in the order of time."""

    def __init__(self, recorded: Iterable[MeterEvent]) -> None:
        self.by_time: dict[int, MeterEvent] = {}
        self.rollovers: dict[int, MeterEvent] = {}
        for event in recorded:
            if event.kind is Happened.CANCELLED:
                self.by_time.pop(event.at_s, None)
                self.rollovers.pop(event.at_s, None)
            else:
                (self.rollovers if event.kind is Happened.ROLLED_OVER else self.by_time)[event.at_s] = event
        self.events = sorted((*self.rollovers.values(), *self.by_time.values()), key=lambda event: event.at_s)
        self._switches = [event for event in self.events if event.kind in (Happened.INSTALLED, Happened.REMOVED)]

    @property
    def has_installation(self) -> bool:
        """True if the log says when the meter began to count."""
        return bool(self._switches) and self._switches[0].kind is Happened.INSTALLED

    def serves(self, at_s: int) -> bool:
        """Return whether the meter is in service just after a time."""
        for event in reversed(self._switches):
            if event.at_s <= at_s:
                return event.kind is Happened.INSTALLED
        return not self.has_installation

    def serves_within(self, from_s: int, until_s: int) -> bool:
        """Return whether the meter is in service at any moment between two times."""
        return self.serves(from_s) or any(from_s < event.at_s < until_s for event in self._switches)

    def marks(self, registers_wh: Mapping[int, int]) -> list[Mark]:
        """Merge readings, keyed by time, with the events. Readings of a meter out of service are left out."""
        found = {at_s: Mark(at_s, wh, wh) for at_s, wh in registers_wh.items() if self.serves(at_s)}
        found |= {at_s: Mark(at_s, event.before_wh, event.after_wh) for at_s, event in self.by_time.items()}
        return sorted(found.values())

    def increase_wh(self, earlier: Mark, later: Mark) -> int | None:
        """Return the energy between two neighbouring marks, or None if a register is unknown."""
        if earlier.after_wh is None or later.before_wh is None:
            return None if self.serves(earlier.at_s) else 0
        increase_wh = later.before_wh - earlier.after_wh
        for at_s, rollover in self.rollovers.items():
            if earlier.at_s < at_s <= later.at_s:
                increase_wh += rollover.before_wh or 0
        return increase_wh

    def with_events(self, device: str, events: Iterable[MeterEvent]) -> Life:
        """Return the life with further events. Raises Rejected if they contradict the others."""
        life = self
        for event in events:
            known = life.by_time.get(event.at_s, event)
            if not event.has_its_registers:
                raise Rejected("malformed", f"{device}: the registers do not fit an event `{event.kind.text}`")
            if event.kind is Happened.CANCELLED and event.at_s not in life.by_time | life.rollovers:
                raise Rejected("no_event", f"{device} has no event at that time; check the time")
            if event.kind not in (known.kind, Happened.CANCELLED, Happened.ROLLED_OVER):
                raise Rejected("other_event", f"{device} was {known.kind.text} at that time; cancel that event first")
            life = Life((*life.events, event))
        for event in life.events:
            if life.serves(event.at_s - 1) == (event.kind is Happened.INSTALLED):
                state = "already" if event.kind is Happened.INSTALLED else "not"
                problem = f"{device} cannot be {event.kind.text} while it is {state} in service"
                raise Rejected("bad_order", f"{problem}; check the times of its installation and removal")
        return life


UNEVENTFUL = Life(())


def log_of(view: View, device: str) -> MeterLog:
    """Return the log of a device, which may be empty."""
    return view.find(METER_LOG + device.encode(), MeterLog) or MeterLog()


def logs(view: View) -> dict[str, MeterLog]:
    """Return the logs of all devices that have one."""
    return {key[len(METER_LOG) :].decode(): MeterLog.decode(value) for key, value in view.items(METER_LOG)}


def open_log(context: Context, device: str) -> None:
    """Begin the log of a device that is being registered."""
    context.view.put(METER_LOG + device.encode(), MeterLog(context.block.height).encode())


def add_events(context: Context, content: MeterEvents, earliest_s: int, latest_s: int) -> None:
    """Add events to the logs of the signer's devices. Raises Rejected."""
    by_device: dict[str, list[MeterEvent]] = {}
    for name, event in content.events:
        device = device_of(context.view, name)
        if device is None or device.owner != context.signer:
            raise Rejected("not_owner", f"{context.signer} did not register device {name[:60]!r}")
        if event.at_s < earliest_s:
            raise Rejected("too_late", f"{name}: the event is older than late_limit_s allows; give a later time")
        if event.at_s > latest_s:
            raise Rejected("too_early", f"{name}: the event is in the future; record it when it has happened")
        by_device.setdefault(name, []).append(event)
    for name, events in by_device.items():
        log = log_of(context.view, name)
        entries = (*log.entries, *(Entry(event, context.signer, context.block.height) for event in events))
        # The last entry is kept free, so that a meter with a full log can still be removed.
        if len(entries) > ENTRIES_MAX - (events[-1].kind is not Happened.REMOVED):
            raise Rejected("too_long", f"{name}: its log is full; remove the meter, and install it under a new name")
        log.life.with_events(name, events)
        context.view.put(METER_LOG + name.encode(), replace(log, entries=entries).encode())


class MeterFacts:
    """The facts in a chain's state against which readings are checked. A market also knows its connections."""

    def __init__(self, view: View) -> None:
        self.view = view

    def life(self, device: str) -> Life:
        return log_of(self.view, device).life

    def most_wh(self, device: str, from_s: int, until_s: int) -> int:
        """Return the most energy that a device can count between two times."""
        return INT64_MAX

    def eventful(self, devices: Sequence[str]) -> Collection[str]:
        """Return a set that has those of these devices whose logs have events."""
        return {device for device in devices if self.life(device).events}

    def most_each_wh(self, devices: Sequence[str], from_s: int, until_s: int) -> Sequence[int]:
        """Return `most_wh` of each device, but at most the largest int64."""
        return [min(self.most_wh(device, from_s, until_s), INT64_MAX) for device in devices]
