"""Sends the series of a meter file to the chain, some meters at a time. An interrupted import can be repeated."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from coordinator.interval.metering.sieve import Sieve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Flaw
from coordinator.ledger.formats.column import Column
from coordinator.ledger.machine.meter_log import Happened, log_of
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import SHEET_METERS
from gridaccord.inputs.meter_files.codes import (
    SERIAL_NUMBER_CHANGES,
)
from gridaccord.inputs.meter_files.series import MeterSeries
from gridaccord.retail import codes
from gridaccord.retail.meter_imports.own_meters import MeterError, OwnMeters, Progress, time_text
from gridaccord.retail.meter_imports.planning import (
    BEGINS_ANEW,
    BREAKS_OFF,
    DIFFERS,
    ESTIMATED,
    SUMMED,
    UNPLACED,
    Choices,
    Plan,
    Planner,
)
from gridaccord_base.diagnostics import Code, Diagnostic

_QUARTER_HOUR_S = 900
"""Takes the place of the market's interval on a chain without a market."""
RIVALS = "rivals"
OVERRULED = "overruled"
_AGAIN = "with `gridaccord readings`, and import again"
_ADVICE: Mapping[str, tuple[Code, str, str]] = {
    DIFFERS: (codes.CONFLICTING_READINGS, "the ledger has other values", "give --replace to correct them"),
    RIVALS: (codes.CONFLICTING_READINGS, "the two files have different values for that time", "remove the wrong ones"),
    OVERRULED: (
        codes.READINGS_SUPERSEDED,
        "the second file came later, and corrects the first",
        "remove the wrong values",
    ),
    UNPLACED: (
        codes.CONFLICTING_READINGS,
        "interval values do not fit between the meter's readings and events",
        "import the values in between too",
    ),
    ESTIMATED: (
        codes.ESTIMATES_LEFT_OUT,
        "the file marks that energy as estimated",
        "give --with-estimates to bill it as measured",
    ),
    SUMMED: (
        codes.READINGS_SUPERSEDED,
        "the meter has interval values for that time, which count instead of these registers",
        "",
    ),
    BREAKS_OFF: (
        codes.CONFLICTING_READINGS,
        "the first register differs from the meter's last one, of the same time",
        "correct one of the two files, or record a new meter with `gridaccord readings exchange`",
    ),
    Flaw.BACKWARDS: (
        codes.FALLING_REGISTER,
        "the register falls",
        f"if that is true, record the exchange, rollover or correction {_AGAIN}",
    ),
    Flaw.BEYOND_CAPACITY: (
        codes.IMPOSSIBLE_READINGS,
        "the connection cannot carry that much",
        "check the unit, the connection's limits and the log",
    ),
    Flaw.OUT_OF_SERVICE: (
        codes.IMPOSSIBLE_READINGS,
        "the meter is not in service",
        f"record its installation {_AGAIN}",
    ),
    Flaw.TOO_LATE: (codes.READINGS_TOO_OLD, "the chain's late_limit_s has passed", ""),
    Flaw.TOO_EARLY: (codes.IMPOSSIBLE_READINGS, "that time is in the future", "check --time-zone"),
    Flaw.BAD_REGISTER: (codes.IMPOSSIBLE_READINGS, "no working meter sends such a value", ""),
}
"""The code, the problem and the remedy for each reason to leave out a value."""
_OTHER_TIMES = (
    codes.CONFLICTING_READINGS,
    "that time overlaps readings with other intervals",
    "enter single values with `gridaccord readings correct`",
)


@dataclass(frozen=True)
class LeftOut:
    """The values of one meter that were left out for one reason. `first` and `last` are the times of their ends."""

    device: str
    code: str
    values: int
    first: str
    last: str

    @property
    def register(self) -> str:
        """The name of the device, without those of files that may follow it."""
        return self.device.split()[0]

    @property
    def is_error(self) -> bool:
        return self.code not in (ESTIMATED, SUMMED, OVERRULED)

    def touches(self, from_s: int, until_s: int) -> bool:
        return self.last > time_text(from_s) and self.first <= time_text(until_s)

    def __str__(self) -> str:
        return str(self.diagnostic)

    @property
    def diagnostic(self) -> Diagnostic:
        several = f"{self.values:,} values from {self.first} to {self.last} are"
        which = f"the value at {self.first} is" if self.values == 1 else several
        code, problem, remedy = _ADVICE.get(self.code, _OTHER_TIMES)
        return code(f"{self.device}: {which} left out, because {problem}", self.register, remedy)


@dataclass
class Imported:
    """The numbers of meters and of values in an import."""

    meters: int = 0
    registered: int = 0
    imported: int = 0
    unchanged: int = 0
    left_out: list[LeftOut] = field(default_factory=list)
    warnings: list[Diagnostic] = field(default_factory=list)

    @property
    def diagnostics(self) -> list[Diagnostic]:
        return [*self.warnings, *(values.diagnostic for values in self.left_out)]

    def add(self, device: str, values: int, plan: Plan) -> None:
        self.meters += 1
        self.unchanged += plan.unchanged
        self.imported += max(0, values - plan.unchanged - len(plan.left_out))
        self.warnings += [exchange_warning(device, event.at_s) for event in plan.events if event.reason == BEGINS_ANEW]
        for code in dict.fromkeys(plan.left_out.values()):
            times_s = sorted(at_s for at_s, reason in plan.left_out.items() if reason == code)
            self.left_out.append(LeftOut(device, code, len(times_s), time_text(times_s[0]), time_text(times_s[-1])))


def exchange_warning(device: str, at_s: int) -> Diagnostic:
    problem = f"{device}: {BEGINS_ANEW}, so an exchange at {time_text(at_s)} is assumed"
    return codes.EXCHANGE_ASSUMED(problem, device, codes.EXCHANGE_ASSUMED.remedy)


def is_explained(warning: Diagnostic, view: View, spans: Mapping[str, tuple[int, int]]) -> bool:
    """Return whether a warning is about a new serial number, and each device has an exchange within its span."""
    return warning.code == SERIAL_NUMBER_CHANGES.name and all(
        any(
            event.kind is Happened.EXCHANGED and first_s <= event.at_s <= last_s
            for event in log_of(view, device).life.events
        )
        for device, (first_s, last_s) in spans.items()
    )


class Entry(NamedTuple):
    device: str
    series: MeterSeries
    choices: Choices


async def import_series(
    own: OwnMeters,
    series: Mapping[str, MeterSeries],
    choices: Choices,
    *,
    may_register: bool = False,
    progress: Progress = lambda text: None,
) -> Imported:
    """Make the values of each device final. Raises MeterError, CallFailed."""
    new = own.unregistered(series)
    if new and not may_register:
        others = f" and {len(new) - 1:,} more are" if new[1:] else " is"
        raise MeterError(f"{new[0]}{others} not registered; check the name, or give --register")
    own.load_keys(series)
    await own.register(new, progress)
    result = Imported(registered=len(new))
    for portion in portions((Entry(device, one, choices) for device, one in series.items()), own.values_at_once):
        plans = plan_portion(own, portion)
        await send_plans(own, plans)
        for entry in portion:
            result.add(entry.device, len(entry.series.end_s), plans[entry.device])
        progress(f"{result.meters:,} of {len(series):,} meters are final")
    return result


def foreseen(meters: OwnMeters, series: Mapping[str, MeterSeries], choices: Choices) -> list[Diagnostic]:
    """Return the diagnostics of an import, as far as they show before anything is signed."""
    result = Imported()
    for portion in portions((Entry(*named, choices) for named in series.items()), meters.values_at_once):
        plans = plan_portion(meters, portion)
        # Readings that follow a planned event can be judged only once the log has that event.
        _sift(meters, [plan for plan in plans.values() if not plan.events])
        for entry in portion:
            result.add(entry.device, len(entry.series.end_s), plans[entry.device])
    return result.diagnostics


def first_interval(own: OwnMeters) -> Interval:
    """Return the market's first interval, from which all others follow."""
    if not own.ledger.has_market:
        return Interval(0, _QUARTER_HOUR_S)
    parameters = own.ledger.parameters
    return Interval(parameters.opens_s, parameters.duration_s)


def plan_portion(own: OwnMeters, portion: Sequence[Entry]) -> dict[str, Plan]:
    """Return what to send for the values of different devices."""
    market = first_interval(own)
    now_s = int(time.time())
    with own.ledger.meters() as (stored, facts):
        return {
            device: Planner(stored, facts, market.duration_s, now_s, choices, market.start_s).plan(device, series)
            for device, series, choices in portion
        }


async def send_plans(own: OwnMeters, plans: Mapping[str, Plan]) -> list[Column]:
    """Send events, and send and return readings. Add those that the chain would refuse to the plans' `left_out`."""
    await own.record([(device, event) for device, plan in plans.items() for event in plan.events])
    columns, sieve = _sift(own, plans.values())
    await own.deliver(columns)
    for device, column in sieve.refused_by_chain.items():
        if column.end_s in plans[device].left_out:
            await own.report_held(column)
    return columns


def _sift(meters: OwnMeters, plans: Iterable[Plan]) -> tuple[list[Column], Sieve]:
    """Return the readings that pass, and their sieve. Add the others to the plans' `left_out`."""
    columns: list[Column] = []
    with meters.ledger.meters() as (stored, facts):
        sieve = Sieve(stored, facts, int(time.time()), {})
        for plan in plans:
            passed, refused = sieve.sift(plan.readings)
            columns += passed
            plan.left_out |= {reading.end_s: flaw.refusal.code for reading, flaw in refused}
    return columns, sieve


def portions(entries: Iterable[Entry], most_values: int) -> Iterator[list[Entry]]:
    """Yield the entries of different devices in their order. Large portions fill whole sheets."""
    waiting, values = dict[str, Entry](), 0
    for entry in entries:
        while waiting and values + len(entry.series.end_s) > most_values:
            count = len(waiting) // SHEET_METERS * SHEET_METERS or len(waiting)
            yield [waiting.pop(device) for device in list(waiting)[:count]]
            values = sum(len(one.series.end_s) for one in waiting.values())
        waiting[entry.device] = entry
        values += len(entry.series.end_s)
    if waiting:
        yield list(waiting.values())
