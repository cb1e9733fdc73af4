"""Finds the meters that show too little in a run, and the places where readings are inconsistent with the grid."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.metering.energy import behind, feeders, meters
from coordinator.interval.metering.grid_check import GridCheck
from coordinator.interval.metering.slow_meters import BusReadings, SlowMeter, Tolerances, find_slow_meters
from coordinator.interval.metering.suspicion import bus_readings
from coordinator.ledger.storage.reading_store import StoredReadings
from gridaccord.audit.run_ledgers import ChainFile
from gridaccord.results.hub_history import HubHistory
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.run_grid import RunLedgers
from gridaccord.results.tables import Row
from topology.regions import Interconnection, RegionGrid

_WH_PER_MWH = 10**6
RegistersWh = Mapping[int, Mapping[str, int]]


def misfit_rows(
    registers_wh: RegistersWh,
    region: RegionHistory,
    grid: RegionGrid,
    public: Interconnection,
    hub: HubHistory,
    run: RunLedgers | None = None,
) -> Iterator[Row]:
    """Yield the rows of the table `misfits` for a region. With `run`, each interval has the grid of its time."""
    for unbilled in hub.unbilled:
        if unbilled.region == region.name:
            missing_mwh = None if unbilled.missing_wh is None else unbilled.missing_wh / _WH_PER_MWH
            yield (1000 * unbilled.interval.start_s, region.name, "bills", None, missing_mwh, None, None)
    rules = RegionIntervals.of(region.view).suspects.rules
    if rules is None:
        return
    check = None
    for interval in sorted(region.schedules):
        own = grid if run is None else run.grid_in(grid.index, interval)
        then = public if run is None else run.public_in(interval).interconnection
        if grid.index >= then.region_count:
            continue  # The region has not joined yet.
        if check is None or then is not public:
            public = then
            check = GridCheck(own, public, rules)
            check.read_meters(region.view)
        before, after = (registers_wh.get(at_s, {}) for at_s in (interval.start_s, interval.end_s))
        increase_wh = {name: after[name] - before[name] for name in before.keys() & after.keys()}
        stated = hub.tie_meters.get(interval, {})
        far_wh = {row.resource: row.energy_wh for name in stated.keys() - {region.name} for row in stated[name]}
        check.use_grid(own, region.view)
        for one in check.misfits(interval, increase_wh, far_wh):
            found = (one.missing_wh / _WH_PER_MWH, one.significance, one.blame)
            yield (1000 * interval.start_s, region.name, one.place, one.bus, *found)


def suspect_rows(registers_wh: RegistersWh, region: RegionHistory) -> Iterator[Row]:
    """Yield the rows of the table `suspects` for a region."""
    areas = behind(feeders(region.view), meters(region.view))
    times = [registers_wh[at_s] for at_s in sorted(registers_wh)]
    for feeder, devices in areas.items():
        series = [registers for registers in times if feeder in registers]
        readings = bus_readings(series, feeder, devices)
        for fitted in find_slow_meters(readings, Tolerances()):
            slow = _measured(fitted, readings) if fitted.number is None else fitted
            device = None if slow.number is None else devices[slow.number]
            missing_mwh = slow.missing_wh / _WH_PER_MWH
            found = (slow.missing_share, missing_mwh, slow.significance)
            resources = [name for name in region.resources if f"{name}.".startswith(feeder.removesuffix("feeder"))]
            money = missing_mwh * _mean_price(region, resources)
            where = (region.name, region.resources[resources[0]].bus, device)
            yield (*where, *found, money, _billed_from_ms(region, device or feeder))


def _measured(group: SlowMeter, readings: BusReadings) -> SlowMeter:
    """Return a finding about all households of a bus, with the energy that only their feeder meter shows.

    The fitted share weighs intervals by their evidence, not by their energy. It counts only where readings are missing.
    """
    used = readings.feeder_wh > 0
    feeder_wh = readings.feeder_wh[used]
    difference_wh = feeder_wh - readings.households_wh[used].sum(axis=1)
    missing_wh = float(np.where(np.isnan(difference_wh), group.missing_share * feeder_wh, difference_wh).sum())
    return replace(group, missing_share=missing_wh / float(feeder_wh.sum()), missing_wh=missing_wh)


def _mean_price(region: RegionHistory, resources: Collection[str]) -> float:
    """Return the mean price of the energy that these resources were scheduled to use, in EUR/MWh."""
    plans = [row for one in region.schedules.values() for row in one.schedule.rows if row.resource in resources]
    power_w = sum(abs(row.power_w) for row in plans)
    return sum(abs(row.power_w) * per_mwh(row.price) for row in plans) / max(1, power_w)


def _billed_from_ms(region: RegionHistory, meter: str) -> int | None:
    findings = RegionIntervals.of(region.view).suspects.findings()
    starts = (first.start_s for first, finding in findings.items() if meter in finding.suspects.missing_per_mille)
    return next((1000 * start_s for start_s in starts if start_s <= max(region.schedules).start_s), None)


def read_registers(chain: ChainFile) -> RegistersWh:
    """Return the readings in Wh, keyed by time in seconds and then by device. Corrections replace old values."""
    found: dict[int, dict[str, int]] = {}
    with chain.reading() as connection:
        for device, history in StoredReadings(connection).histories():
            for start_s, duration_s, _, _, register_wh, _ in history:
                found.setdefault(start_s + duration_s, {})[device] = register_wh
    return found
