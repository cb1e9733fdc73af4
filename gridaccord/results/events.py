"""The events of a run, from its file events.jsonl."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from datetime import datetime
from pathlib import Path

from gridaccord.audit.errors import RunError
from gridaccord.results.tables import Row
from gridaccord.runs import codes
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.json_text import json_text

EVENTS = "events.jsonl"
PHASES = ("offers", "coupling", "dispatch", "readings")
_OF_FAULTS = (
    "fault",
    "recovered",
    "balanced",
    "refused_readings",
    "refused_dispatch",
    "curve_missing",
    "bills_open",
    "validators_absent",
    "ledgers_left",
)
_TARGETS = ("target", "device", "resource", "region", "organization")
"""Fields that can hold the target of an event. If an event has several of them, the first in this list is used."""
_COMMON = ("at", "elapsed_s", "kind", "fault", "number", "interval")

Event = dict[str, object]


def read_events(run: Path) -> list[Event]:
    """Return all events in order, or an empty list if the file is missing. A truncated last line is ignored.

    Raises RunError with the line number if any other line is malformed.
    """
    path = run / EVENTS
    if not path.is_file():
        return []
    whole, _, _ = path.read_text(encoding="utf-8").rpartition("\n")
    return [_event(path, number, line) for number, line in enumerate(whole.splitlines(), 1) if line.strip()]


def _event(path: Path, number: int, line: str) -> Event:
    try:
        found = json.loads(line)
    except ValueError:
        found = None
    if not isinstance(found, dict) or not isinstance(found.get("kind"), str) or "at" not in found:
        raise RunError(
            f"{path}, line {number}: an event needs the fields `at` and `kind`; restore the line or remove it"
        )
    return found


def event_diagnostics(kind: object, fields: Mapping[str, object]) -> Iterator[Diagnostic]:
    """Yield the diagnostic of an event, if the readers of the results must know of it."""
    organization = str(fields.get("organization"))
    if kind == "validators_absent":
        problem = f"the validators of {organization} had not started with the first interval"
        yield codes.VALIDATORS_ABSENT(problem, [organization], f"their log says why: {fields['log']}")
    elif kind == "ledgers_left":
        problem = f"cannot reach the ledgers of {organization} at {fields['place']}"
        yield codes.LEDGERS_OUT_OF_REACH(problem, [organization], codes.LEDGERS_OUT_OF_REACH.remedy)
    elif kind == "feeder_late":
        problem = (
            f"the feeder {fields['region']} was left out, first in interval {fields['number']}: its curve was late"
        )
        yield codes.FEEDER_LEFT_OUT(problem, [str(fields["region"])], "raise `market.step_s`")
    elif kind == "feeder_lost":
        problem = f"the run has gone on without the feeder {fields['region']}, because {fields['reason']}"
        remedy = "--resume collects its ledger once its machine is back, but only a new run has all its intervals"
        yield codes.FEEDER_LEFT_OUT(problem, [str(fields["region"])], remedy)
    elif kind == "balanced" and (lost_mw := fields["lost_demand_mw"]):
        region = str(fields["region"])
        problem = f"region {region} has lost {lost_mw:g} MW of scheduled demand in interval {fields['number']}"
        yield codes.DEMAND_LOST(f"{problem}, because no unit had room to balance the grid", [region])
    elif kind == "bills_open":
        region = str(fields["region"])
        yield codes.BILLS_NOT_FINAL(f"the last bills of region {region} are not final: {fields['reason']}", [region])


def lasting_diagnostics(events: list[Event]) -> Iterator[Diagnostic]:
    """Yield the diagnostics of a run's events. Each try that ends has fetched the ledgers and the bills anew."""
    start = 0
    start_of_ended_try = 0
    for place, event in enumerate(events):
        if event["kind"] == "run_started":
            start = place
        elif event["kind"] == "run_ended":
            start_of_ended_try = start
    for place, event in enumerate(events):
        is_lasting = event["kind"] in ("validators_absent", "feeder_late", "feeder_lost", "balanced")
        if place >= start_of_ended_try or is_lasting:
            yield from event_diagnostics(event["kind"], event)


def milliseconds(text: object) -> int:
    """Return an ISO 8601 time as milliseconds since 1970. Raises ValueError for anything else."""
    if not isinstance(text, str):
        raise ValueError(f"{text!r} is not an ISO 8601 time")
    return round(datetime.fromisoformat(text).timestamp() * 1000)


def fault_rows(events: list[Event]) -> Iterator[Row]:
    """Yield the rows of the table `faults`."""
    opened = {event.get("number"): event.get("interval") for event in events if event["kind"] == "interval_opened"}
    for event in events:
        if event["kind"] in _OF_FAULTS:
            target = next((name for name in _TARGETS if event.get(name) is not None), "")
            rest = {key: value for key, value in event.items() if key not in (*_COMMON, target)}
            interval = event.get("interval") or opened.get(event.get("number"))
            detail = json_text(rest, ensure_ascii=False, sort_keys=True) if rest else None
            yield (
                milliseconds(event["at"]),
                _number(event.get("elapsed_s")),
                str(event["kind"]),
                _text(event.get("fault")),
                None if interval is None else milliseconds(interval),
                _text(event.get(target)),
                detail,
            )


def silenced(events: list[Event]) -> dict[int, frozenset[str]]:
    """Map the start of each interval (in ms) to the regions that the scenario silenced in it."""
    found = {}
    for event in events:
        if event["kind"] == "interval_opened":
            silent = event.get("silent")
            names = silent if isinstance(silent, list) else _silent_in(events, _number(event.get("number")) or 0)
            found[milliseconds(event.get("interval"))] = frozenset(map(str, names))
    return found


def _silent_in(events: list[Event], number: float) -> list[object]:
    """The first release recorded only when a silence began and ended. A resumed run may have done so twice."""
    changes = {
        (one["kind"], one.get("target"), _number(one.get("number")) or 0)
        for one in events
        if one.get("fault") == "silent"
    }
    lasting = Counter[object]()
    for kind, region, at in changes:
        if at <= number:
            lasting[region] += 1 if kind == "fault" else -1
    return list(+lasting)


def case_times(events: list[Event]) -> dict[int, str]:
    """Return the start of each interval as ISO 8601 text in the case's time zone. The keys are the starts in ms."""
    starts = [event.get("interval") for event in events if event["kind"] == "interval_opened"]
    return {milliseconds(start): str(start) for start in starts}


def phase_seconds(events: list[Event]) -> dict[int, tuple[float | None, ...]]:
    """Map the start of each interval (in ms) to the durations of its phases in seconds, in the order of PHASES."""
    found = {}
    for event in events:
        phases = event.get("phases")
        if event["kind"] == "interval_ended" and isinstance(phases, dict):
            seconds = tuple(_number(phases.get(name)) for name in PHASES)
            found[milliseconds(event.get("interval"))] = seconds
    return found


def _number(value: object) -> float | None:
    return float(value) if isinstance(value, int | float) else None


def _text(value: object) -> str | None:
    return None if value is None else str(value)
