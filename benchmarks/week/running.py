"""Runs a week. After the start, it only moves the clock, lets the mishaps happen, and watches."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from actors.virtual_time.clock import Clock
from benchmarks.week.commands import edited
from benchmarks.week.consortium import Program, SimulatedConsortium, simulated_consortium
from benchmarks.week.disks import abandon_recovery, back_up, go_on_from_backup
from benchmarks.week.founding import found, write_files
from benchmarks.week.mishaps import GATE_CLOSURE_S, Mishap, Trouble, Week
from coordinator.node.hosting.clock_check import WAIT_S
from coordinator.node.services.alerts import Alert
from examples.unattended.files import ORGANIZATIONS, REGIONS, write_forecast, write_forecasts
from examples.unattended.physics import DAY_S, SOLAR, SQUARE, Grid

_PLAN_LEAD_S = 300
_LONGEST_WORK_S = 60
_CLOCK_CHECK_S = round(WAIT_S) + 2
_LAST_LOOKS_S = (120, 240)
"""A difference in the books must last for a minute before it raises an alert."""
_PROGRAMS = {
    Trouble.NODE_STOPPED: [Program.NODE],
    Trouble.NODE_KILLED: [Program.NODE],
    Trouble.GATEWAY_STOPPED: [Program.GATEWAY],
    Trouble.GATEWAY_KILLED: [Program.GATEWAY],
    Trouble.COMPUTER_OFF: [Program.NODE, Program.GATEWAY],
    Trouble.DISK_LOST: [Program.NODE, Program.GATEWAY],
}


@dataclass
class Observed:
    """The facts of a week that are in no ledger."""

    net_wh: dict[int, dict[str, float]] = field(default_factory=dict)
    """The true net injection at each meter so far, at each boundary of the intervals."""
    alerts: list[tuple[int, str, Alert]] = field(default_factory=list)
    """The alerts that lasted when the programs were idle, each with the time and its node's organization."""
    last_alerts: list[tuple[str, Alert]] = field(default_factory=list)


def _forecast_times_s(week: Week) -> range:
    return range(week.starts_s.start, week.starts_s.stop + 3 * DAY_S, week.starts_s.step)


def _write_files(week: Week, folder: Path) -> None:
    """Write the files of a market whose gateways plan whole days."""
    write_files(week, folder)
    write_forecasts(folder, _forecast_times_s(week))
    for region in REGIONS:
        with edited(folder / f"{region}.yaml") as settings:
            settings["plan"].update(day_s=DAY_S, lead_s=_PLAN_LEAD_S)
            if not week.is_calm:
                settings["plan"]["look_ahead_h"] = 0  # This halves the work of a plan.


def _busy_times_s(week: Week) -> list[int]:
    """Return the times at which something is due. The clock skips the idle time before each."""
    starts_s = week.starts_s
    boundaries_s = range(starts_s.start, starts_s.stop + 1, starts_s.step)
    times_s = {*boundaries_s, *(start_s - GATE_CLOSURE_S for start_s in boundaries_s)}
    times_s.update(starts_s.stop + later_s for later_s in _LAST_LOOKS_S)
    for gate_s in range(starts_s.start - GATE_CLOSURE_S, starts_s.stop, DAY_S):
        # Gateways plan, and a little later replace their offers for the day's first interval.
        times_s.update((gate_s - _PLAN_LEAD_S, gate_s - _PLAN_LEAD_S // 10))
        if any(mishap.from_s < gate_s < mishap.until_s for mishap in week.mishaps):
            # Regions that plan stop waiting for each other, and then for the hub.
            times_s.update((gate_s - _PLAN_LEAD_S // 2, gate_s - _PLAN_LEAD_S // 5))
    for mishap in week.mishaps:
        times_s.update((mishap.from_s, mishap.until_s, mishap.backup_s or mishap.from_s))
        # A gateway that gets no schedule makes its next offers after half an interval. Bills wait less long.
        middles_s = (start_s + starts_s.step // 2 for start_s in starts_s)
        times_s.update(time_s for time_s in middles_s if mishap.from_s < time_s < mishap.until_s + starts_s.step // 2)
    return sorted(times_s)


async def _switch(consortium: SimulatedConsortium, week: Week, mishap: Mishap, *, begins: bool) -> None:
    """Begin or end a mishap."""
    trouble = mishap.trouble
    victim = mishap.organization
    consortium.log.warning("mishap begins" if begins else "mishap ends", mishap=str(mishap))
    if trouble is Trouble.PARTITION:
        consortium.network.cut_off = {victim, "exchange" if mishap.splits_hub else victim} if begins else set()
        consortium.network.end_broken_calls()
    elif trouble is Trouble.FORECAST_ENDED:
        times_s = _forecast_times_s(week)
        past_s = range(times_s.start - times_s.step, mishap.from_s, times_s.step)
        write_forecast(consortium.folder, SQUARE if victim == "town" else SOLAR, past_s if begins else times_s)
    elif trouble is Trouble.ENGINE_FAILED:
        consortium.grid.has_engine_failed = begins
    elif trouble is Trouble.RECOVERY_ABANDONED:
        if begins:
            # The victim signs first only if it has the last block, so no block may be under way.
            await consortium.work(mishap.from_s + _LONGEST_WORK_S)
        for organization in ORGANIZATIONS:
            await (consortium.stop if begins else consortium.start)(Program.NODE, organization)
        if begins:
            abandon_recovery(consortium, victim)
    else:
        if trouble is Trouble.DISK_LOST and not begins:
            go_on_from_backup(consortium, victim)
        end = consortium.stop if trouble in (Trouble.NODE_STOPPED, Trouble.GATEWAY_STOPPED) else consortium.kill
        for program in _PROGRAMS[trouble]:
            await (end if begins else consortium.start)(program, victim)


async def _wait_for_blocks(consortium: SimulatedConsortium, count: int) -> None:
    with suppress(TimeoutError):
        for _ in range(count):
            consortium.transacted.clear()
            async with asyncio.timeout(2):
                await consortium.transacted.wait()


async def _live(consortium: SimulatedConsortium, week: Week, clock: Clock) -> Observed:
    observed = Observed()
    grid = consortium.grid
    await consortium.start_all()
    await consortium.work(clock.now_s() + _LONGEST_WORK_S)
    times_s = _busy_times_s(week)
    for time_s, next_s in pairwise([*times_s, times_s[-1] + _LONGEST_WORK_S]):
        if consortium.network.cut_off:
            # A skip is a jump of the clock. A node that is cut off then waits in vain for the time of its peers.
            await clock.skip_to(time_s - _CLOCK_CHECK_S)
            await asyncio.sleep(time_s - clock.now_s())
        await clock.skip_to(time_s)
        grid.advance(time_s)
        grid.load_factors |= week.load_factors.get(time_s, {})
        if time_s % week.starts_s.step == 0:
            observed.net_wh[time_s] = {name: wh - grid.withdrawn_wh[name] for name, wh in grid.injected_wh.items()}
        for mishap in week.mishaps:
            if time_s == mishap.backup_s:
                back_up(consortium, mishap.organization)
            if time_s == mishap.from_s:
                await _wait_for_blocks(consortium, mishap.after_blocks)
            if time_s in (mishap.from_s, mishap.until_s):
                await _switch(consortium, week, mishap, begins=time_s == mishap.from_s)
        until_s = min(next_s - 1, time_s + _LONGEST_WORK_S)
        await consortium.work(until_s)
        # A skip ends all timers at once, so the hub can lose a view. It is then quiet for seconds, but not idle.
        while consortium.has_waiting_hub() and clock.now_s() < until_s:
            await consortium.work(until_s)
        observed.alerts += [(time_s, *shown) for shown in consortium.alerts()]
    observed.last_alerts += consortium.alerts()
    return observed


def run_week(week: Week, folder: Path, version: int) -> Observed:
    """Run a week in an empty folder, under a protocol version."""
    clock = Clock(week.starts_s.start - 2 * _PLAN_LEAD_S)
    _write_files(week, folder)
    with simulated_consortium(folder, Grid(clock.now_s(), week.starts_s.step), clock, week.seed) as (consortium, loop):
        found(folder, version)
        return loop.run_until_complete(_live(consortium, week, clock))
