"""Lists an organization's meters, and one meter's readings and events, including replaced and held ones."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.column import Column
from coordinator.ledger.machine.meter_log import Happened, is_sum, log_of, shown_wh
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord.retail.meter_imports.own_meters import MeterError, time_text

Held = Sequence[tuple[Column, str]]
"""The readings that the gateway holds back, each with the reason."""


@dataclass(frozen=True)
class MeterRow:
    device: str
    state: str
    last_reading: str | None
    register_wh: int | None
    held: int


@dataclass(frozen=True)
class HistoryRow:
    """A reading or an event. `energy_wh` is the energy since the previous row that counts, or None if it is unknown."""

    time: str
    kind: str
    state: str
    register_wh: int | None
    new_register_wh: int | None = None
    energy_wh: int | None = None
    block: int | None = None
    signed_by: str = ""
    reason: str = ""


def meter_rows(ledger: RegionLedger, owner: str, held: Held) -> list[MeterRow]:
    """Return a row for each meter of an owner."""
    rows, counts = [], Counter(column.device for column, _ in held)
    with ledger.meters() as (stored, facts):
        for device in ledger.devices_of(owner):
            life, last = facts.life(device), stored.before(device, INT64_MAX)
            marks = life.marks({last.end_s: last.register_wh} if last else {})
            state, time, register_wh = "in service" if life.serves(INT64_MAX) else "removed", None, None
            for at_s, before_wh, after_wh in marks[-1:]:
                time, register_wh = time_text(at_s), before_wh if after_wh is None else after_wh
            rows.append(MeterRow(device, state, time, _shown(register_wh), counts[device]))
    return rows


def history_rows(ledger: RegionLedger, device: str, held: Held) -> list[HistoryRow]:
    """Return all readings and events of a meter, oldest first."""
    if not ledger.devices([device]):
        raise MeterError(f"there is no meter {device}; leave out the name to list your meters")
    with ledger.meters() as (stored, facts):
        log, versions = log_of(facts.view, device), stored.versions(device, 0, INT64_MAX)
    life, latest = log.life, {reading.end_s: reading for _, reading in versions}
    marks = life.marks({at_s: reading.register_wh for at_s, reading in latest.items()})
    since_wh = {later.at_s: life.increase_wh(earlier, later) for earlier, later in pairwise(marks)}
    rows = [
        HistoryRow(time_text(column.end_s), "reading", "held", column.registers_wh[0], reason=reason)
        for column, reason in held
        if column.device == device
    ]
    for height, reading in versions:
        at_s = reading.end_s
        counts = latest[at_s] is reading and at_s not in life.by_time and life.serves(at_s)
        kind = f"reading, version {reading.version}" if reading.version else "reading"
        values = _shown(reading.register_wh), None, since_wh.get(at_s) if counts else None
        reason = "sum of interval values" if is_sum(reading.register_wh) else ""
        rows.append(HistoryRow(time_text(at_s), kind, _state(counts), *values, height, "meter", reason))
    for entry in log.entries:
        event = entry.event
        is_mark = life.by_time.get(event.at_s) is event
        counts = is_mark or life.rollovers.get(event.at_s) is event or event.kind is Happened.CANCELLED
        new_wh = None if event.kind is Happened.CORRECTED else event.after_wh
        shown = _shown(event.before_wh), _shown(new_wh), since_wh.get(event.at_s) if is_mark else None
        signed = entry.height, entry.signer, event.reason
        rows.append(HistoryRow(time_text(event.at_s), event.kind.text, _state(counts), *shown, *signed))
    return sorted(rows, key=lambda row: (row.time, row.block or 0))


def _shown(register_wh: int | None) -> int | None:
    return register_wh and shown_wh(register_wh)


def _state(counts: bool) -> str:
    return "final" if counts else "replaced"
