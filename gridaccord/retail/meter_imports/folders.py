"""Makes the course of each register match the meter files of a folder, whatever earlier runs have imported.

The files give the wanted course (`combining`). All values that fit the chain's rules become signed readings. Whatever
then still differs from the wanted course becomes an amendment. A preview makes only amendments, in a scratch state.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import zip_longest
from pathlib import Path

import numpy as np

from coordinator.extensions.retail.books import AMENDMENT, SupplyBooks, dated_key
from coordinator.extensions.retail.courses import (
    AMENDMENT_S,
    UNKNOWN,
    WITHDRAWN,
    Amendment,
    Course,
    amended,
    amendments_of,
    blank_marks,
    joined,
    recorded_course,
    with_marks,
)
from coordinator.extensions.retail.profiles import STEPS_PER_DAY
from coordinator.extensions.retail.records import FOREVER_S
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Flaw, Rejected
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.column import Column
from coordinator.ledger.formats.records import Device
from coordinator.ledger.machine.meter_log import ENTRIES_MAX, Life, log_of
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import SHEET_METERS
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.home import Home
from gridaccord.audit.meter_keys import state_folder
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord.inputs.meter_files.series import Direction, MeterSeries
from gridaccord.retail import codes
from gridaccord.retail.invoices.gaps import METERS
from gridaccord.retail.invoices.ledger import Ledger
from gridaccord.retail.invoices.month import customers_of
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord.retail.meter_imports.combining import Combination, Source, Span, span_of, values_in
from gridaccord.retail.meter_imports.folder_files import FolderFiles
from gridaccord.retail.meter_imports.importing import (
    Entry,
    Imported,
    LeftOut,
    first_interval,
    plan_portion,
    send_plans,
)
from gridaccord.retail.meter_imports.inventory import Inventory, OnUnreadable, Task
from gridaccord.retail.meter_imports.own_meters import OwnMeters, Progress, time_text
from gridaccord.retail.meter_imports.planning import Choices, Plan, on_the_dot
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import IntArray

_BINDING = (Flaw.TOO_LATE, Flaw.TOO_EARLY, Flaw.BEYOND_CAPACITY)
"""These refusals are about a value itself, not about earlier imports. Such a value is not amended either."""
_OWN_VALUES_AT_ONCE = SHEET_METERS * 32 * STEPS_PER_DAY
"""A month of one page of meters, which fills the ledger's sheets."""


async def import_meters(
    folder: Path,
    ledger: Ledger,
    tariffs: TariffFile,
    names: Collection[str],
    progress: Progress,
    period: Span | None = None,
    is_wanted: Callable[[str], bool] = lambda device: True,
    on_unreadable: OnUnreadable | None = None,
) -> Imported:
    """Import the files that a folder of invoices has for some meters. Raises GridAccordError."""
    if not (folder / METERS).is_dir():
        return Imported()
    chain = ledger.genesis.name
    region = RegionLedger(Home(ledger.home), chain, needs_market=False)
    meters = OwnMeters(region, ledger.calls, state_folder(ledger.home, chain))
    if not isinstance(ledger.calls, NodeCalls):
        meters.values_at_once = _OWN_VALUES_AT_ONCE
    until_s = max((tariffs.month(name).until_s for name in ledger.books.periods(ledger.supplier)), default=0)
    files = FolderFiles(folder / METERS, names, tariffs.time_zone, _sole_directions(folder, ledger, tariffs))
    scratch = ledger.view if ledger.is_scratch else None
    return await import_folder(
        meters,
        files,
        progress,
        invoiced_until_s=until_s,
        scratch=scratch,
        period=period,
        is_wanted=is_wanted,
        on_unreadable=on_unreadable,
    )


def _sole_directions(folder: Path, ledger: Ledger, tariffs: TariffFile) -> dict[str, Direction]:
    """Return the direction of each meter that only exports, or that has never had a contract to sell energy."""
    customers = customers_of(folder, ledger, tariffs)
    contracts = [(meter, supply) for meter, supplies in customers.supplies.items() for supply in supplies]
    contracts += [(meter, supply) for meter, supply in ledger.books.supplies() if supply.supplier == ledger.supplier]
    without_feed_in = {name for name, tariff in tariffs.tariffs.items() if not tariff.counts_exports}
    sellers = {meter for meter, supply in contracts if supply.community or supply.tariff not in without_feed_in}
    listed = {customer for sale in tariffs.sales for customer in sale.seller}
    sellers |= {meter for meter, supply in contracts if supply.customer in listed}
    return {
        meter: "injected" if meter in customers.producers else "withdrawn"
        for meter, _ in contracts
        if meter in customers.producers or meter not in sellers
    }


async def import_folder(
    meters: OwnMeters,
    files: FolderFiles,
    progress: Progress = lambda text: None,
    *,
    invoiced_until_s: int = FOREVER_S,
    scratch: View | None = None,
    period: Span | None = None,
    is_wanted: Callable[[str], bool] = lambda device: True,
    on_unreadable: OnUnreadable | None = None,
) -> Imported:
    """Register the devices of the files, and make their values final. Raises GridAccordError.

    The values of a deleted file stay if they begin before `invoiced_until_s`. With `scratch`, only that state changes.
    With a `period`, the result has only the warnings about its files. `is_wanted` narrows them to some devices.
    """
    with tempfile.TemporaryFile() as spool:
        inventory = Inventory(files, meters.state, spool, partial(_punctual, first_interval(meters)))
        inventory.scan(progress, on_unreadable)
        with meters.ledger.meters() as (_, facts):
            tasks = inventory.tasks(meters.ledger.height, partial(_log_size, facts.view), invoiced_until_s)

        def save(unfinished: Mapping[str, Sequence[tuple[int, int]]]) -> None:
            if scratch is None:
                with meters.ledger.meters() as (_, facts):
                    inventory.save(meters.ledger.height, partial(_log_size, facts.view), unfinished)

        save({task.device: task.taken_back for task in tasks})
        result = Imported()
        unfinished: dict[str, Sequence[Span]] = {}
        for portion in _portions(tasks, meters.values_at_once):
            registers = _registers(meters, inventory, portion)
            await _send_readings(meters, registers, result, scratch)
            await _send_amendments(meters, registers, scratch)
            for register in registers:
                result.left_out += register.left_out
                result.warnings += register.warnings
                inventory.note_outcome(register.task, register.exchanges_s, register.left_out)
                if any(values.is_error for values in register.left_out):
                    unfinished[register.device] = ()
            result.meters += len(portion)
            progress(f"{result.meters:,} of {len(tasks):,} registers match their files")
        save(unfinished)
    with meters.ledger.meters() as (_, facts):
        result.warnings[:0] = inventory.warnings(facts.view, period or (0, FOREVER_S), is_wanted)
    if period:
        result.left_out = list(dict.fromkeys((*result.left_out, *inventory.superseded(period))))
    return result


class _Register:
    """One device on its way from the recorded course to the wanted one."""

    def __init__(
        self, task: Task, sources: Sequence[Source], view: View, times_s: IntArray, registers_wh: IntArray
    ) -> None:
        self.task = task
        self.device = task.device
        self._readings = [np.array([times_s, registers_wh])]
        self._sources = sources
        self._log = log_of(view, task.device)
        recorded = recorded_course(self._log.life, times_s, registers_wh)
        self._recorded = recorded
        self._amendments = amendments_of(view, task.device)
        self._oldest_s = int(time.time()) - reading_rules(view).late_limit_s
        self._from_s = int(recorded["at_s"][recorded["at_s"] < task.from_s].max(initial=0))
        self._current = self._open(amended(recorded, self._amendments))
        self._refused: list[LeftOut] = []
        self._wanted = self._combined()

    def _open(self, course: Course) -> Course:
        """Return the marks that the task can change."""
        return course[np.searchsorted(course["at_s"], self._from_s) :]

    def _combined(self) -> Combination:
        return Combination(self.device, self._log, self._current, self.task.taken_back, self._sources)

    @property
    def left_out(self) -> list[LeftOut]:
        return [*self._refused, *self._wanted.left_out]

    @property
    def warnings(self) -> list[Diagnostic]:
        if len(self._current) and not len(self._wanted.course):
            problem = f"{self.device}: no file has its values any more, so they are taken back"
            return [codes.READINGS_TAKEN_BACK(problem, self.device)]
        return []

    @property
    def exchanges_s(self) -> Collection[int]:
        return self._wanted.exchanges

    def entries(self) -> Iterator[Entry]:
        """Yield the wanted values that the readings lack, in the order of time."""
        for series in sorted(self._wanted.used, key=span_of):
            is_wanted = ~series.estimated & (values_in(self._wanted.course, series) == series.energy_wh)
            lacking = np.flatnonzero(is_wanted & (values_in(self._recorded, series) != series.energy_wh))
            if len(lacking):
                is_wanted[: max(0, lacking[0] - 1)] = False
                is_new_meter = series.start_s[0] in self._wanted.exchanges
                yield Entry(self.device, series.only(is_wanted), Choices(replace=True, must_continue=is_new_meter))

    def note_sent(self, column: Column) -> None:
        ends_s = np.arange(column.start_s, column.end_s, column.duration_s) + column.duration_s
        self._readings.append(np.array([ends_s, column.registers_wh]))

    def update_recorded(self, life: Life) -> None:
        """Add what was sent to the recorded course. This is much faster than reading it from the ledger."""
        times_s, registers_wh = np.hstack(self._readings[::-1])
        times_s, newest = np.unique(times_s, return_index=True)
        self._recorded = recorded_course(life, times_s, registers_wh[newest])

    def note_refusals(self, plan: Plan) -> None:
        for code in _BINDING:
            if times_s := [at_s for at_s, reason in plan.left_out.items() if reason == code]:
                self._refuse(code, times_s)
                self._sources = [
                    source._replace(series=source.series.only(~np.isin(source.series.end_s, times_s)))
                    for source in self._sources
                ]
                self._wanted = self._combined()

    def _refuse(self, code: str, times_s: Collection[int]) -> None:
        self._refused.append(LeftOut(self.device, code, len(times_s), time_text(min(times_s)), time_text(max(times_s))))

    def amendments(self) -> Iterator[Amendment]:
        """Yield the amendments that must change."""
        is_closed = (self._amendments["at_s"] < self._from_s) | (self._amendments["until_s"] < self._oldest_s)
        wanted = _by_period(with_marks(self._amendments[is_closed], self._differences()))
        stored = _by_period(self._amendments)
        for from_s in sorted({*wanted, *stored}):
            if wanted.get(from_s) != stored.get(from_s):
                yield Amendment(self.device, from_s, wanted.get(from_s, b""))

    def _differences(self) -> Course:
        wanted = self._open(self._wanted.course)
        recorded = self._open(self._recorded)
        twins = joined(recorded, blank_marks([FOREVER_S])).take(np.searchsorted(recorded["at_s"], wanted["at_s"]))
        is_same = np.all([wanted[name] == twins[name] for name in ("at_s", "until_s", "energy_wh", "flags")], axis=0)
        for side in ("before_wh", "after_wh"):
            is_same &= (wanted[side] == twins[side]) | (wanted[side] == UNKNOWN)
        withdrawn = blank_marks(np.setdiff1d(recorded["at_s"], wanted["at_s"], assume_unique=True))
        withdrawn["until_s"] = withdrawn["at_s"] + 1
        withdrawn["flags"] = WITHDRAWN
        marks = with_marks(withdrawn, wanted.compress(~is_same))
        return marks[marks["until_s"] >= self._oldest_s]


def _registers(meters: OwnMeters, inventory: Inventory, portion: Sequence[Task]) -> list[_Register]:
    with meters.ledger.meters() as (stored, facts):
        tasks = {}
        for task in portion:
            # Where amendments reach the new values, the last readings do not show how the course ends.
            is_amended = (amendments_of(facts.view, task.device)["until_s"] >= task.from_s).any()
            tasks[task.device] = task._replace(from_s=0) if is_amended else task
        from_s = max(0, min(task.from_s for task in tasks.values()) - 1)
        registers = [
            _Register(tasks[device], list(inventory.sources(tasks[device])), facts.view, times_s, registers_wh)
            for device, times_s, registers_wh in stored.registers_between([*tasks], from_s, FOREVER_S, INT64_MAX)
        ]
    return sorted(registers, key=lambda register: register.device)


async def _send_readings(
    meters: OwnMeters, registers: Sequence[_Register], result: Imported, scratch: View | None
) -> None:
    by_device = {register.device: register for register in registers if register.task.parts}
    new = meters.unregistered(by_device)
    result.registered += len(new)
    if scratch is None:
        meters.load_keys(by_device)
        await meters.register(new)
    else:
        for device in new:
            scratch.put(Device.key(device), Device(meters.organization, meters.organization, bytes(32)).encode())
    for entries in zip_longest(*(list(register.entries()) for register in registers)):
        plans = plan_portion(meters, list(filter(None, entries)))
        if scratch is None:
            with meters.ledger.meters() as (_, facts):
                fitting = {device: plan for device, plan in plans.items() if _fits_log(facts.view, device, plan)}
            for column in await send_plans(meters, fitting):
                by_device[column.device].note_sent(column)
        for device, series, _ in filter(None, entries):
            by_device[device].note_refusals(plans[device])
            result.imported += len(series.end_s) - plans[device].unchanged - len(plans[device].left_out)


async def _send_amendments(meters: OwnMeters, registers: Sequence[_Register], scratch: View | None) -> None:
    with meters.ledger.meters() as (_, facts):
        for register in registers:
            register.update_recorded(facts.life(register.device))
    amendments = [amendment for register in registers for amendment in register.amendments()]
    if scratch is None:
        await meters.amend(amendments)
    else:
        for amendment in amendments:
            SupplyBooks.of(scratch).records.put(
                dated_key(AMENDMENT, amendment.device, amendment.from_s), amendment.marks
            )


def _fits_log(view: View, device: str, plan: Plan) -> bool:
    """Return whether a meter's log takes the events of a plan, and keeps half of its room for people."""
    if plan.events and _log_size(view, device) + len(plan.events) > ENTRIES_MAX // 2:
        return False
    try:
        log_of(view, device).life.with_events(device, plan.events)
    except Rejected:
        return False
    return True


def _log_size(view: View, device: str) -> int:
    return len(log_of(view, device).entries)


def _punctual(market: Interval, series: MeterSeries) -> MeterSeries:
    if series.kind == "interval":
        return series
    times_s = on_the_dot(series.end_s, market.duration_s, market.start_s)
    return replace(series, start_s=times_s, end_s=times_s)


def _by_period(marks: Course) -> dict[int, bytes]:
    starts_s, firsts = np.unique(marks["at_s"] // AMENDMENT_S * AMENDMENT_S, return_index=True)
    return {from_s: part.tobytes() for from_s, part in zip(starts_s.tolist(), np.split(marks, firsts)[1:], strict=True)}


def _portions(tasks: Sequence[Task], most_values: int) -> Iterator[list[Task]]:
    """Yield the tasks in groups that fill at most a sheet. One file of each must fit into a block."""
    portion: list[Task] = []
    values = 0
    for task in tasks:
        size = max((part.values for part in task.parts.values()), default=0)
        if portion and (values + size > most_values or len(portion) == SHEET_METERS):
            yield portion
            portion = []
            values = 0
        portion.append(task)
        values += size
    if portion:
        yield portion
