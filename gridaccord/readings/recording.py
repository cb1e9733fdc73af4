"""Checks an event against the meter's readings next to it, and records it. The chain itself sees only the log."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.machine.meter_log import REASON_BYTES, Happened, Life, MeterEvent, MeterFacts
from coordinator.ledger.storage.reading_store import StoredReadings
from gridaccord.gateway.ledger import RegionLedger
from gridaccord.readings.naming import is_meter_name
from gridaccord.readings.own_meters import MeterError, OwnMeters, kwh_text, time_text

_FORCE = "check the time and the register, or give --force"


async def record_event(own: OwnMeters, device: str, event: MeterEvent, *, is_forced: bool = False) -> int | None:
    """Return the height of the block with the event, or None if the log has it already. An installation registers."""
    if len(event.reason.encode(errors="replace")) > REASON_BYTES or not event.reason.isprintable():
        raise MeterError(f"--reason: give one line of at most {REASON_BYTES} bytes")
    new = own.unregistered([device])
    if new and not (event.kind is Happened.INSTALLED and is_meter_name(device)):
        raise MeterError(f"there is no meter {device}; meters have names such as RESOURCE.withdrawn")
    with own.ledger.meters() as (stored, facts):
        if event.kind is Happened.REMOVED and event.before_wh is None:
            event = replace(event, before_wh=stored.registers_wh([device], event.at_s).get(device))
        if event in facts.life(device).events:
            return None
        life = facts.life(device).with_events(device, [event])
        if not is_forced and event.kind is not Happened.CANCELLED:
            _check_neighbours(device, event.at_s, life, stored, facts)
    await own.register(new)
    return await own.record([(device, event)])


def last_reading_s(ledger: RegionLedger, device: str) -> int:
    """Return the time of a meter's last reading. Raises MeterError if it has none."""
    with ledger.meters() as (stored, _):
        last = stored.before(device, INT64_MAX)
    if last is None:
        raise MeterError(f"{device} has no readings; check its name, or give --at")
    return last.end_s


def _check_neighbours(device: str, at_s: int, life: Life, stored: StoredReadings, facts: MeterFacts) -> None:
    """Raise MeterError if the new life would drop readings, or give impossible energy next to `at_s`."""
    before, after = (stored.around_wh([device], near_s).get(device, {}) for near_s in (at_s - 1, at_s + 1))
    for read_s in before | after:
        if read_s != at_s and facts.life(device).serves(read_s) and not life.serves(read_s):
            raise MeterError(
                f"{device} has a reading at {time_text(read_s)}, when it would be out of service; {_FORCE}"
            )
    for earlier, later in pairwise(life.marks(before | after)):
        energy_wh = life.increase_wh(earlier, later) or 0
        if earlier.at_s <= at_s <= later.at_s and not 0 <= energy_wh <= facts.most_wh(device, earlier.at_s, later.at_s):
            span = f"from {time_text(earlier.at_s)} to {time_text(later.at_s)}"
            raise MeterError(
                f"{device} would have counted {kwh_text(energy_wh)} kWh {span}, which is impossible; {_FORCE}"
            )
