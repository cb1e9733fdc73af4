"""Searches once a day for meters that show too little, and estimates how much energy to bill for them.

The search uses floats, so the chain cannot repeat it. Instead, a quorum of validators signs the list of suspects
(`conduct/suspects.py`). The bills that follow from this list are computed in integers, so anyone with the readings can
reproduce them:

1. The reading of an accredited check meter replaces that of the suspect, and is final.
2. Without a check meter, the setting `substitute` applies. With `substitute: schedule`, the suspect's reading counts as
   missing. With `substitute: reading`, the reading is billed as it is.
3. With `substitute: feeder`, the suspects pay for their readings and for the unaccounted energy. Unaccounted energy =
   feeder meter's energy - losses - sum of the readings behind the feeder meter. Each suspect's share is proportional to
   its own estimated shortfall.
4. If the households' total is too low but no single meter is suspected, the setting `unaccounted` says who pays.

If a household's reading is missing, the unaccounted energy may simply be that household's consumption. Then only
individually suspected meters are charged, and only up to their estimated shortfall. Any bill that contains an estimate
can be corrected when more readings arrive.

Feeder meters can be nested: one may measure a street, and another the whole district. The street's meters are then
corrected first.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from coordinator.escrow.protocol.netting import recovery_shares
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import Position
from coordinator.interval.conduct.meter_names import CHECK
from coordinator.interval.conduct.suspects import (
    PER_MILLE,
    SUSPECTS_MAX,
    Bearer,
    Substitute,
    Suspect,
    SuspectRules,
    Suspects,
)
from coordinator.interval.metering.energy import (
    Metering,
    Meters,
    RegistersWh,
    behind,
    feeders,
    metered,
    meters,
)
from coordinator.interval.metering.slow_meters import BusReadings, SlowMeter, Tolerances, find_slow_meters
from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.registry import device_of
from coordinator.ledger.machine.view import View
from topology.arrays import FloatArray

_SAMPLES_MAX = 192
_MISSING_MAX = 10**6


@dataclass(frozen=True, slots=True)
class Suspicion:
    """The suspected meters in an interval, the rules for billing them, and the meters that have a check meter."""

    suspects: Suspects
    rules: SuspectRules
    checked: Collection[str]


def suspicion(view: View, interval: Interval, areas: Mapping[str, Sequence[str]]) -> Suspicion | None:
    """Return an interval's suspected meters and the rules for billing them, or None if no meter is suspected.

    `areas` maps each feeder meter to the meters behind it.
    """
    books = RegionIntervals.of(view)
    suspects, rules = books.suspects.at(interval), books.suspects.rules
    if rules is None or not suspects.rows:
        return None
    return Suspicion(suspects, rules, checked_meters(view, rules, [one for area in areas.values() for one in area]))


def checked_meters(view: View, rules: SuspectRules, registers: Collection[str]) -> frozenset[str]:
    """Return the meters for which an accredited participant has registered a check meter, `<meter>.check`.

    A check meter does not count if it has the same owner as the meter that it checks.
    """
    found = set()
    for name in registers if rules.accredited else ():
        check, own = device_of(view, name + CHECK), device_of(view, name)
        if check and own and check.owner in rules.accredited and check.owner != own.owner:
            found.add(name)
    return frozenset(found)


# Bills.


def estimated(
    increase_wh: Mapping[str, int],
    own: Meters,
    interval: Interval,
    positions: Mapping[str, Position],
    areas: Mapping[str, Sequence[str]],
    found: Suspicion,
    metering: Metering = metered,
) -> list[Metered]:
    """Return the rows of a bill. Unlike the function `metered`, use estimates for suspected meters."""
    believed, added = dict(increase_wh), Counter[str]()
    for feeder in sorted(areas, key=len, reverse=True):
        _estimate(believed, added, feeder, areas[feeder], found)
    named = found.suspects.missing_per_mille
    rows = []
    for row in metering(believed, own, interval, positions):
        registers = [one.device for point in own.get(row.resource, ()) for one in point if one.device in added]
        blamed_wh = sum(added[name] for name in registers if name in named)
        rows.append(
            replace(row, substituted=row.substituted or bool(registers), estimated_wh=row.estimated_wh + blamed_wh)
        )
    return rows


def _estimate(
    believed: dict[str, int], added: Counter[str], feeder: str, registers: Sequence[str], found: Suspicion
) -> None:
    """Correct the energy of the meters behind a feeder meter, and record in `added` how much each one gains."""
    rules, missing = found.rules, found.suspects.missing_per_mille
    named = [name for name in registers if name in missing]
    if not named and feeder not in missing:
        return
    is_checked = {name: name in found.checked and name + CHECK in believed for name in registers}
    believed |= {name: believed[name + CHECK] for name in registers if is_checked[name]}
    named = [name for name in named if not is_checked[name]]
    if rules.substitute is Substitute.SCHEDULE:
        for name in named:
            believed.pop(name, None)
    weights = dict[str, int]()
    if named and rules.substitute is Substitute.FEEDER:
        weights = {name: believed.get(name, 0) * missing[name] + 1 for name in named}
    elif feeder in missing and rules.unaccounted is Bearer.EVERYONE:
        weights = {name: believed.get(name, 0) + 1 for name in registers if not is_checked[name]}
    added.update(dict.fromkeys([*named, *weights], 0))
    if not weights or feeder not in believed:
        return
    shown_wh = sum(believed.get(name, 0) for name in registers)
    unaccounted_wh = believed[feeder] * (PER_MILLE - rules.losses_per_mille) // PER_MILLE - shown_wh
    if any(name not in believed for name in registers):
        weights = {name: weights[name] for name in named if name in believed and rules.substitute is Substitute.FEEDER}
        usual_wh = sum((believed[name] - added[name]) * missing[name] for name in weights) // PER_MILLE
        unaccounted_wh = min(unaccounted_wh, usual_wh - sum(added[name] for name in weights))
    if unaccounted_wh > 0:
        shares_wh, _ = recovery_shares(unaccounted_wh, [*weights.values()])
        for name, share_wh in zip(weights, shares_wh, strict=True):
            believed[name] += share_wh
            added[name] += share_wh


# Findings.


class SuspectSearch:
    """Looks for the slow meters of a region, for one of its validators."""

    def __init__(self, registers_wh: RegistersWh) -> None:
        self._registers_wh = registers_wh
        self._examined: tuple[Interval, Interval] | None = None
        self._found: Suspects | None = None

    def due(self, view: View, time_ms: int) -> tuple[Interval, Suspects] | None:
        """Return (last interval examined, suspected meters) if a SUSPECTS statement is due. Otherwise return None.

        The search runs once per period (usually a day), after the deadline for readings. A statement is due only if the
        list of suspects has changed. Until a quorum signs the statement, the list is recomputed at each gate closure,
        because late readings may change it.
        """
        books = RegionIntervals.of(view)
        rules, gate = books.suspects.rules, books.gate
        last = None if rules is None or gate is None else _end_of_period(books, rules, gate, time_ms)
        if rules is None or gate is None or last is None:
            return None
        is_new = self._examined is None or self._examined[0] != last
        if is_new or (self._found is not None and self._examined != (last, gate)):
            known = books.suspects.at(gate)
            found = find_suspects(view, rules, last, self._registers_wh)
            self._examined, self._found = (last, gate), None if found == known else found
        return None if self._found is None else (last, self._found)


def _end_of_period(books: RegionIntervals, rules: SuspectRules, gate: Interval, time_ms: int) -> Interval | None:
    """Return the last interval of the latest completed period, or None if that period already has a statement."""
    parameters = books.parameters
    clock_s = min(gate.start_s, time_ms // 1000 - parameters.billing_delay_s)
    over_s = books.readings_due_s if parameters.stepper else clock_s
    periods = (over_s - parameters.opens_s) // rules.period_s
    end_s = parameters.opens_s + periods * rules.period_s
    last = Interval(max(end_s - parameters.duration_s, 0), parameters.duration_s)
    is_stated = any(last <= finding.last for finding in books.suspects.findings().values())
    return None if periods < 1 or is_stated else last


def find_suspects(view: View, rules: SuspectRules, last: Interval, registers_wh: RegistersWh) -> Suspects:
    """Return the meters that show too little, according to the readings until the end of an interval."""
    areas = behind(feeders(view), meters(view))
    registers = [name for area in areas.values() for name in area]
    checked = checked_meters(view, rules, registers)
    if not areas:
        return Suspects()
    from_s = max(RegionIntervals.of(view).parameters.opens_s, last.end_s - rules.window_s)
    length = last.duration_s * -(-(last.end_s - from_s) // (last.duration_s * _SAMPLES_MAX))
    names = [*areas, *registers, *(name + CHECK for name in checked)]
    series = [registers_wh(names, at_s) for at_s in range(last.end_s, from_s - 1, -length)][::-1]
    tolerances = Tolerances(losses=rules.losses_per_mille / PER_MILLE)
    found: dict[str, SlowMeter] = {}
    for feeder, area in areas.items():
        for slow in find_slow_meters(bus_readings(series, feeder, area, checked), tolerances):
            found[feeder if slow.number is None else area[slow.number]] = slow
    largest = sorted(found, key=lambda name: -found[name].missing_wh)[:SUSPECTS_MAX]
    return Suspects(tuple(Suspect(name, _missing_per_mille(found[name])) for name in sorted(largest)))


def _missing_per_mille(slow: SlowMeter) -> int:
    return min(round(PER_MILLE * slow.missing_share / max(1 - slow.missing_share, 1e-9)), _MISSING_MAX)


def bus_readings(
    series: Sequence[Mapping[str, int]], feeder: str, area: Sequence[str], checked: Collection[str] = ()
) -> BusReadings:
    """Return the energy that a feeder meter and each meter behind it measured between consecutive readings.

    If a meter has a check meter, the check meter's readings are used instead.
    """
    columns = []
    for name in area:
        own_wh = _increases_wh(series, name)
        check_wh = _increases_wh(series, name + CHECK) if name in checked else own_wh
        columns.append(np.where(np.isnan(check_wh), own_wh, check_wh))
    return BusReadings(_increases_wh(series, feeder), np.column_stack(columns))


def _increases_wh(series: Sequence[Mapping[str, int]], device: str) -> FloatArray:
    """Return the increase of a register from each time to the next. It is NaN if a reading is missing."""
    return np.diff(np.array([registers.get(device, np.nan) for registers in series], dtype=np.float64))
