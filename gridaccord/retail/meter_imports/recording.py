"""Checks an event against the meter's readings next to it, and records it. The chain itself sees only the log."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import pairwise

from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.machine.meter_log import (
    REASON_BYTES,
    SUM_ORIGIN_WH,
    Happened,
    Life,
    MeterEvent,
    MeterFacts,
    is_sum,
)
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord.retail import codes
from gridaccord.retail.meter_imports.naming import is_meter_name
from gridaccord.retail.meter_imports.own_meters import MeterError, OwnMeters, kwh_text, time_text
from gridaccord.retail.meter_imports.sums import Place
from gridaccord_base.diagnostics import Diagnostic

_FORCE = "check the time and the register, or give --force"
_SOON_S, _LITTLE_WH = 86_400, 100_000


async def record_event(
    own: OwnMeters,
    device: str,
    event: MeterEvent,
    *,
    is_forced: bool = False,
    note: Callable[[Diagnostic], None] = lambda diagnostic: None,
) -> int | None:
    """Return the height of the block with the event, or None if the log has it already. An installation registers."""
    if len(event.reason.encode(errors="replace")) > REASON_BYTES or not event.reason.isprintable():
        raise MeterError(f"--reason: give one line of at most {REASON_BYTES} bytes")
    if is_sum(event.before_wh) or is_sum(event.after_wh):
        raise MeterError("the register is too large for a meter; correct the value or its unit")
    new = own.unregistered([device])
    if new and not (event.kind is Happened.INSTALLED and is_meter_name(device)):
        raise MeterError(f"there is no meter {device}; meters have names such as RESOURCE.withdrawn")
    with own.ledger.meters() as (stored, facts):
        near = (stored.around_wh([device], event.at_s + step_s).get(device, {}) for step_s in (-1, 0, 1))
        registers_wh = {at_s: register_wh for found in near for at_s, register_wh in found.items()}
        marks = {mark.at_s: mark for mark in facts.life(device).marks(registers_wh)}
        place = Place.of(event.at_s, list(marks), marks)
        if event.kind is Happened.REMOVED and event.before_wh is None:
            event = replace(event, before_wh=registers_wh.get(event.at_s))
        events = _beside_sum(device, event, place, facts.life(device), is_forced) if place.touches_sum else [event]
        if events[0].reason != event.reason:
            problem = f"{device} has interval values, so the registers that you gave change no bill"
            note(codes.UNUSED_REGISTERS(problem, device))
        if events[0] in facts.life(device).events:
            return None
        life = facts.life(device).with_events(device, events)
        if not is_forced and event.kind is not Happened.CANCELLED:
            _check_neighbours(device, event.at_s, registers_wh, life, facts)
    await own.register(new)
    return await own.record([(device, one) for one in events])


def _beside_sum(device: str, event: MeterEvent, place: Place, life: Life, is_forced: bool) -> list[MeterEvent]:
    """Return the events for a time with interval values. The reason keeps the registers that do not count."""
    no_register = f"{device} has interval values at that time, and they are no register"
    if event.kind is Happened.ROLLED_OVER:
        raise MeterError(f"{no_register}; they need no rollover")
    if event.kind is Happened.CORRECTED:
        sum_wh = SUM_ORIGIN_WH + (event.before_wh or 0)
        if not is_forced and not (place.left.after_wh or 0) <= sum_wh <= (place.right.before_wh or 0):
            raise MeterError(f"{no_register}; import the right values with --replace")
        return [replace(event, before_wh=sum_wh, after_wh=sum_wh)]
    if event.kind is Happened.CANCELLED:
        known = life.by_time.get(event.at_s)
        if known is None or known.before_wh == known.after_wh or None in (place.left.after_wh, place.right.before_wh):
            return [event]
        if known.kind is Happened.JOINED:
            raise MeterError(f"{no_register}; import the right values with --replace")
        return [event, MeterEvent(Happened.JOINED, event.at_s, known.before_wh, known.after_wh)]
    fitted, *others = place.fitted(event)
    sides = ("last", event.before_wh, fitted.before_wh), ("first", event.after_wh, fitted.after_wh)
    unused = [f"{name} register {kwh_text(given)} kWh" for name, given, kept in sides if given not in (None, kept)]
    reason = "; ".join(filter(None, (event.reason, *unused)))
    if len(reason.encode()) > REASON_BYTES:
        raise MeterError(f"--reason: must be {len(reason.encode()) - REASON_BYTES} bytes shorter, to add the registers")
    return [replace(fitted, reason=reason), *others]


def last_reading_s(ledger: RegionLedger, device: str) -> int:
    """Return the time of a meter's last reading. Raises MeterError if it has none."""
    with ledger.meters() as (stored, _):
        last = stored.before(device, INT64_MAX)
    if last is None:
        raise MeterError(f"{device} has no readings; check its name, or give --at")
    return last.end_s


def _check_neighbours(device: str, at_s: int, registers_wh: Mapping[int, int], life: Life, facts: MeterFacts) -> None:
    """Raise MeterError if the new life would drop readings, or give impossible energy next to `at_s`."""
    for read_s in registers_wh:
        if read_s != at_s and facts.life(device).serves(read_s) and not life.serves(read_s):
            raise MeterError(
                f"{device} has a reading at {time_text(read_s)}, when it would be out of service; {_FORCE}"
            )
    for earlier, later in pairwise(life.marks(registers_wh)):
        if not earlier.at_s <= at_s <= later.at_s:
            continue
        energy_wh, span_s = life.increase_wh(earlier, later) or 0, later.at_s - earlier.at_s
        span = f"from {time_text(earlier.at_s)} to {time_text(later.at_s)}"
        problem = f"{device} would have counted {kwh_text(energy_wh)} kWh {span}"
        if not 0 <= energy_wh <= facts.most_wh(device, earlier.at_s, later.at_s):
            raise MeterError(f"{problem}, which is impossible; {_FORCE}")
        # Earlier releases began running sums at 0, so that only their size tells them from registers.
        is_closing = later.at_s == at_s and later.before_wh != later.after_wh and span_s <= _SOON_S
        if is_closing and energy_wh > max(earlier.after_wh or _LITTLE_WH, _LITTLE_WH):
            problem += ", more than in all the time before. If it has interval values, leave out its last register"
            raise MeterError(f"{problem}; otherwise {_FORCE}")
