"""The record of a run on the whole grid, in which each bidding feeder is a region, and no longer a resource.

Tables, incidents, the security check and the AC check use this record. The upper grid keeps its positions, and the
feeders follow it, parents first.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.topics import Interval
from gridaccord.results.collect.record import RunRecord
from gridaccord.results.feeder_outcome import FeederRecord
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.interval_outcome import GridStudy, IntervalOutcome, connected
from gridaccord.results.region_history import RegionHistory, ScheduleSet
from gridaccord.results.whole_grid import WholeGrid, join_feeders
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.grid import feeder_resource

_NO_SCHEDULE = ScheduleSet(Schedule(0, ()), 0, 0, 0, 0)


@dataclass(frozen=True)
class WholeRecord(RunRecord):
    """`regions` has those of `upper`, and then its feeders. None of them has a resource for one of these feeders."""

    upper: RunRecord = field(kw_only=True)

    @property
    def histories(self) -> tuple[RegionHistory, ...]:
        return self.upper.histories

    def trading(self, interval: Interval) -> list[RegionHistory]:
        """A feeder trades if its parent has a row for it."""
        rows = {name: rows for region in self.histories for name, rows in region.feeder_rows.items()}
        names = {region.name for region in self.upper.trading(interval)}
        names.update(
            feeder.name for feeder in self.feeders if interval in rows.get(feeder_resource(feeder.name), [interval])
        )
        return [region for region in self.regions if region.name in names]

    def at(self, ended: EndedInterval, *, as_coupled: bool = False) -> RunRecord:
        """A feeder without an outcome in this interval gets a schedule without rows."""
        interval = ended.interval
        above = self.upper.at(ended, as_coupled=as_coupled)
        networks = [_network_in(feeder, interval) for feeder in self.feeders]
        count = len(above.regions)
        study = self.study
        regions = [*self.regions]
        pairs = zip(networks, self.feeders, strict=True)
        if above.study is not self.upper.study or any(network is not feeder.network for network, feeder in pairs):
            study = GridStudy(join_feeders(above.study.grid, networks), study.rules)
        if study is not self.study or above is not self.upper or any(feeder.has_versions for feeder in self.feeders):
            grids = study.grid.regions
            regions = [connected(region, grid.network, interval) for region, grid in zip(regions, grids, strict=True)]
        for number, feeder in enumerate(self.feeders, count):
            if interval not in feeder.outcomes:
                regions[number] = replace(regions[number], schedules={interval: _NO_SCHEDULE}, offers={}, bills=[])
        return replace(self, study=study, regions=tuple(regions))


def with_feeders(record: RunRecord) -> RunRecord:
    """Return the record on the whole grid. Without feeders, this is the record itself."""
    if not record.feeders or isinstance(record, WholeRecord):
        return record
    study = GridStudy(
        join_feeders(record.study.grid, [feeder.network for feeder in record.feeders]), record.study.rules
    )
    names = {feeder.name for feeder in record.feeders}
    regions = tuple(region.without(names) for region in record.histories)
    whole = WholeRecord(
        record.folder, study, record.hub, regions, {}, record.events, record.facts, record.feeders, upper=record
    )
    for ended in record.hub.ended:
        if above := record.outcomes.get(ended.interval):
            whole.outcomes[ended.interval] = _outcome(record, above, whole.at(ended).study.grid)
    return whole


def _network_in(feeder: FeederRecord, interval: Interval) -> DcNetwork:
    return feeder.outcomes[interval].network if interval in feeder.outcomes else feeder.network


def _outcome(record: RunRecord, above: IntervalOutcome, grid: WholeGrid) -> IntervalOutcome:
    """Flows in a parent are those of its instructions. A feeder without an outcome stays an injection at its head."""
    interval = above.interval
    buses = grid.network.bus_count
    price, energy, loss_price, voltage_price = (
        _padded(values, buses) for values in (above.price, above.energy, above.loss_price, above.voltage_price)
    )
    flow_w, shadow_price = (_padded(values, grid.network.branch_count) for values in (above.flow_w, above.shadow_price))
    injection_w = np.pad(above.injection_w, (0, buses - len(above.injection_w)))
    rows = {name: rows for region in record.histories for name, rows in region.feeder_rows.items()}
    for feeder, own in zip(record.feeders, grid.regions[len(record.regions) :], strict=True):
        head = own.buses[0]
        outcome = feeder.outcomes.get(interval)
        division = feeder.history.schedules[interval].schedule.division if outcome else None
        if division and grid.region_of_bus[head] == own.index:
            # The folder lacks the parent.
            price[head] = per_mwh(division.price)
            energy[head] = price[head]
        inner = own.buses[1:]
        for values in (price, energy, loss_price, voltage_price):
            values[inner] = values[head]
        if outcome is None:
            continue
        price[inner] = outcome.price[1:]
        loss_price[inner] += outcome.loss_price[1:]
        voltage_price[inner] += outcome.voltage_price[1:]
        components = outcome.network.components
        for bus in np.flatnonzero(components != components[0]).tolist():
            # An island, or a bus of another carrier, has an energy price of its own.
            place = own.buses[bus]
            reference = outcome.network.references.item(components.item(bus))
            energy[place] = outcome.price[reference]
            loss_price[place] = outcome.loss_price[bus]
            voltage_price[place] = outcome.voltage_price[bus]
        flow_w[own.branches] = outcome.flow_w
        shadow_price[own.branches] = outcome.shadow_price
        injection_w[own.buses] += outcome.injection_w
        if instruction := rows.get(feeder_resource(feeder.name), {}).get(interval):
            injection_w[head] -= instruction.power_w
    return replace(
        above,
        price=price,
        derived_price=price,
        energy=energy,
        injection_w=injection_w,
        flow_w=flow_w,
        shadow_price=shadow_price,
        loss_price=loss_price,
        voltage_price=voltage_price,
    )


def _padded(values: FloatArray | None, size: int) -> FloatArray:
    return np.zeros(size) if values is None else np.pad(values, (0, size - len(values)))
