"""Finds the payments of a run that deserve a warning: high uplift, missing reserve, odd refunds, and deficits."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import cached_property

import numpy as np
import pyarrow.parquet as pq

from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from coordinator.scheduling.pricing.result import Priced
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.interval_outcome import RULES, IntervalOutcome
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.settlement_rows import credits
from gridaccord.results.table_files import FOLDER
from gridaccord.results.tables import FIGURE_VALUES
from gridaccord.results.whole_grid import WholeGrid
from gridaccord.simulation.commitment import Uplift
from gridaccord.simulation.incidents.causes import ALONE
from gridaccord.simulation.incidents.facts import ClearedInterval
from gridaccord.simulation.incidents.log import Kind
from gridaccord.simulation.incidents.monitor import Monitor
from gridaccord.simulation.incidents.payments import (
    deficits,
    note_deficits,
    note_loss_error,
    note_loss_prices,
    note_losses,
    note_missing_reserve,
    note_uplift,
    surplus_of_positions,
)
from topology.units import W_PER_MW

_LOSS_TOLERANCE = 0.02
"""Any market may miss this share of its losses."""


class RunPayments:
    """The payments on the ledgers of a run whose tables have been written."""

    def __init__(self, record: RunRecord) -> None:
        self._record = record

    def note(self, monitor: Monitor, cleared: ClearedInterval, ended: EndedInterval) -> None:
        """Give the incidents of an interval to the monitor."""
        interval = ended.interval
        regions = self._record.regions
        outcome = self._record.outcomes[interval]
        refund = sum(region.loss_refunds_micro.get(interval, 0) for region in regions) / MICRO
        if outcome.losses is not None:
            if all(region.curves_losses(interval) for region in regions):
                note_loss_error(monitor, cleared, outcome.losses, outcome.flow_w)
            elif all(region.shares_by_demand(interval) for region in regions):
                note_loss_prices(monitor, cleared, outcome.losses, outcome.flow_w)
            else:
                sold = [day for region in regions for day in _sold_days(region, interval)]
                of_positions = surplus_of_positions(cleared, outcome.losses, self._region_of_bus, sold) if sold else 0.0
                note_losses(monitor, cleared, outcome.losses, outcome.flow_w, refund, of_positions)
            if outcome.alone:
                causes = {f"{ALONE}, so no market saw all flows": [regions[number].name for number in outcome.alone]}
                unbought_mwh = self._unbought_mwh(outcome, self._record.at(ended).study.grid, cleared.interval.hours)
                monitor.log.add(Kind.UNBOUGHT_LOSSES, cleared.interval, unbought_mwh, causes)
        note_uplift(monitor, cleared, [uplift for region in regions for uplift in _uplift(region, interval)])
        if lines := [line for one in self._record.histories for line in one.day_ahead.settled.get(interval, ())]:
            missing_w = {line.resource: line.missing_reserve_w for line in lines}
            note_missing_reserve(monitor, cleared, missing_w)
            lacking = deficits(cleared, self._rents.get(interval.start_s, {}), refund)
            note_deficits(monitor, cleared, lacking, [text for name, text in self._covered.items() if name in lacking])

    def _unbought_mwh(self, outcome: IntervalOutcome, grid: WholeGrid, hours: float) -> dict[str, float]:
        """Return what each region has lost beyond the losses that it bought."""
        coupled = outcome.losses
        assert coupled is not None, "the market buys losses"
        flow_w = np.rint(outcome.flow_w).astype(np.int64)
        zone_w = coupled.true_w(flow_w)
        gross_w = coupled.gross_w(flow_w)
        unbought_mwh = {}
        for number, region in enumerate(self._record.regions):
            zones = np.unique(coupled.zone[grid.region_of_bus == number])
            alone = outcome.losses_alone.get(number)
            true_w = int(zone_w[zones].sum())
            if alone is not None:
                true_w += int(alone.added_by_feeders_w(flow_w[grid.regions[number].branches]).sum())
            missing_w = true_w - int((coupled.loss_w[zones] if alone is None else alone.loss_w).sum())
            if terms := region.schedules[outcome.interval].suspension:
                missing_w -= sum(terms.border_losses_w)
            if missing_w > _LOSS_TOLERANCE * gross_w[zones].sum() + RULES.tolerance_w:
                unbought_mwh[region.name] = missing_w / W_PER_MW * hours
        return unbought_mwh

    @cached_property
    def _region_of_bus(self) -> list[str]:
        return [self._record.regions[number].name for number in self._record.study.grid.region_of_bus]

    @cached_property
    def _covered(self) -> dict[str, str]:
        """What the owners of each region have covered in the whole run."""
        sums = {region.name: sum(region.deficits_micro.values()) / MICRO for region in self._record.regions}
        return {name: f"{amount:,.2f} in {name}" for name, amount in sums.items()}

    @cached_property
    def _rents(self) -> dict[int, dict[str, float]]:
        """The congestion rent of each region before any uplift that its operator pays, by the start of the interval."""
        rents = defaultdict[int, dict[str, float]](dict)
        path = self._record.folder.path / FOLDER / f"{FIGURE_VALUES.name}.parquet"
        for row in (
            pq.read_table(path, filters=[("figure", "=", "congestion_rent")]).to_pylist() if path.exists() else ()
        ):
            rents[round(row["interval"].timestamp())][row["region"]] = row["value"] or 0.0
        for region in self._record.regions:
            for span in region.day_ahead.days:
                lines = region.side_payments(span)
                of_operator = sum(line.amount for line in lines if not (line.resource or line.withdrawn_wh))
                last = rents[span.end_s - region.parameters.duration_s]
                last[region.name] = last.get(region.name, 0.0) - of_operator / MICRO
        return rents


def _sold_days(region: RegionHistory, interval: Interval) -> Iterator[tuple[int, Priced]]:
    """Yield the start and the result of the day whose positions a region has paid in an interval."""
    for span, day in region.day_ahead.days.items() if region.day_ahead.settled.get(interval) else ():
        if span.start_s <= interval.start_s < span.end_s and day.planned.priced:
            yield span.start_s, day.planned.priced


def _uplift(region: RegionHistory, last: Interval) -> Iterator[Uplift]:
    """Yield what the consumers of each carrier pay for the day that ends with an interval."""
    for span, day in region.day_ahead.days.items():
        lines = region.side_payments(span) if span.end_s == last.end_s else ()
        for carrier in sorted({line.carrier for line in lines if line.amount and line.withdrawn_wh}):
            energy_bill = 0
            gain = Counter[str]()
            withdrawn_wh = Counter[str]()
            sellers = set[str]()
            for interval in day.planned.intervals_of(last.duration_s):
                paid = _paid_micro(region, interval)
                billed_wh = {row.resource: row.energy_wh for bill in region.bills_of(interval) for row in bill.rows}
                taken_wh = region.demand_wh(interval, billed_wh, carrier)
                energy_bill -= sum(paid[name] for name, net_wh in billed_wh.items() if net_wh < 0 and taken_wh[name])
                gain.update(paid)
                withdrawn_wh.update(taken_wh)
                sellers.update(name for name, net_wh in billed_wh.items() if net_wh > 0)
            if region.shares_by_demand(last):
                sellers.clear()
            trades = {name: (withdrawn_wh[name], gain[name] / MICRO) for name in sorted(sellers) if withdrawn_wh[name]}
            yield Uplift.of(region.name, carrier, lines, 1 / MICRO, energy_bill / MICRO, trades)


def _paid_micro(region: RegionHistory, interval: Interval) -> Counter[str]:
    """Return what each resource has received for its energy, in both stages."""
    paid = Counter(credits(region, interval))
    paid.update(
        {line.resource: line.day_ahead + line.bought_back for line in region.day_ahead.settled.get(interval, ())}
    )
    return paid
