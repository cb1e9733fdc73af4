"""Computes the figures of a run: from the regions' schedules, the hub's agreements, and the other tables."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from math import isnan
from typing import Any

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.interval.statements.pools import Pool
from coordinator.market.offers import MICRO
from gridaccord.figures.definitions import FIGURES
from gridaccord.figures.tables import link_shadow_prices
from gridaccord.results.collect.link_rows import price_differences
from gridaccord.results.collect.record import RunRecord
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.interval_outcome import RULES
from gridaccord.results.production import Costs
from gridaccord.results.scheduled_tables import ScheduledTables, is_alone_on_sheet
from gridaccord.results.settlement_rows import FOR_DEVIATIONS, OF_TRANSFER
from gridaccord.results.tables import FLOWS, OPTIONAL_TABLES, SETTLEMENTS, Cell, Row
from topology.arrays import FloatArray
from topology.units import W_PER_MW

_Cells = Mapping[str, Any]
_NEED_TRUE_COSTS = ("unit_profits", "producer_surplus")
"""Without the case, the offers stand in for costs, but say nothing about profits."""
_COLUMNS = {table.name: [one.name for one in table.columns] for table in (FLOWS, SETTLEMENTS, *OPTIONAL_TABLES)}


class RunFigures:
    """Computes the figures of the intervals that have ended. Give it the rows of the run's other tables first."""

    def __init__(self, record: RunRecord, costs: Costs | None, *, has_case: bool) -> None:
        intervals = [ended.interval for ended in record.hub.ended]
        network = record.study.grid.network
        scheduled = ScheduledTables(
            record.folder.path, network, costs or {}, record.histories, intervals, record.trading, record.study.rules
        )
        self._record = record
        self._scheduled = scheduled
        self._unknown: tuple[str, ...] = _NEED_TRUE_COSTS if costs is None else ()
        self._row_at: dict[Cell, int] = {interval.start_s * 1000: row for row, interval in enumerate(intervals)}
        self._place_of = {region.name: place for place, region in enumerate(record.regions)}
        self._co2_t = scheduled.zeros() + (0 if has_case else np.nan)
        self._missing_mwh = np.where(scheduled.is_scheduled & scheduled.resources.is_store, np.nan, 0.0)
        self._spilled_mwh = self._missing_mwh.copy()
        self._transfers = scheduled.from_parents - scheduled.unscheduled_bills()
        row_ending = {interval.end_s: row for row, interval in enumerate(intervals)}
        for place, region in enumerate(record.regions):
            for (pool, span), transfers in region.pooled.items():
                # `from_parents` has a feeder's charge for reserve.
                if span.end_s in row_ending and not (pool is Pool.RESERVE and region.feeder_gaps.parent):
                    received_micro = sum(transfer.received_micro for transfer in transfers)
                    self._transfers[row_ending[span.end_s], place] += received_micro / MICRO
            for span, refunded_micro in region.mail.refunded_uplift_micro.items():
                if span.end_s in row_ending:
                    self._transfers[row_ending[span.end_s], place] -= refunded_micro.total() / MICRO
        limits = np.array([_other_limits(record, ended) for ended in record.hub.ended])
        self._shadow_price, self._overload_mw = limits.reshape(-1, 2).T
        if record.folder.kept_from_ms:  # These follow from the hub's agreements.
            self._transfers += np.nan
            self._unknown += ("overload_mwh", "congested_hours")
        self._readers: dict[str, Callable[[int, _Cells], None]] = {
            "flows": self._add_flow,
            "settlements": self._add_settlement,
            "emissions": self._add_emission,
            "stores": self._add_store,
        }

    def add(self, table: str, cells: Row) -> None:
        """Take from a row what the figures need."""
        if table in self._readers and cells[0] in self._row_at:
            self._readers[table](self._row_at[cells[0]], dict(zip(_COLUMNS[table], cells, strict=True)))

    def _add_flow(self, row: int, flow: _Cells) -> None:
        self._shadow_price[row] = max(self._shadow_price[row], flow["shadow_price_eur_per_mwh"])
        excess_mw = 0.0 if flow["limit_mw"] is None else abs(flow["flow_mw"]) - flow["limit_mw"]
        self._overload_mw[row] += excess_mw if excess_mw * W_PER_MW > RULES.tolerance_w else 0.0

    def _add_settlement(self, row: int, cells: _Cells) -> None:
        """Add what a region receives from the others. Shared costs count when the region books them.

        Figures count energy as scheduled, so deviations count only where no coupling has paid for the schedule.
        """
        if (place := self._place_of.get(cells["region"])) is None:
            return
        ended = self._record.hub.ended[row]
        reason = cells["reason"]
        is_metered = reason == "exchange" and (bool(ended.excluded) or not ended.coupled)
        is_alone = reason in FOR_DEVIATIONS and is_alone_on_sheet(self._record.regions[place], ended.interval)
        if reason in OF_TRANSFER or is_metered or is_alone:
            self._transfers[row, place] += cells["amount_micro"] / MICRO

    def _add_emission(self, row: int, cells: _Cells) -> None:
        self._co2_t[row, self._scheduled.column[cells["region"], cells["resource"]]] = cells["co2_t"]

    def _add_store(self, row: int, cells: _Cells) -> None:
        column = self._scheduled.column[cells["region"], cells["resource"]]
        self._missing_mwh[row, column] = cells["missing_mwh"]
        self._spilled_mwh[row, column] = cells["spilled_mwh"]

    def values(self) -> dict[str, FloatArray]:
        """Return the values of each figure. At least one interval must have ended."""
        record = self._record
        scheduled = self._scheduled
        tables = scheduled.tables
        links = (_links(record, ended) for ended in record.hub.ended)
        link_prices, link_rents_per_h = map(np.array, zip(*links, strict=True))
        if record.folder.changes and record.study.grid.network.conversions.ids:
            shares = [scheduled.electric_shares(record.at(ended).study.grid.network) for ended in record.hub.ended]
            tables = replace(tables, electric_share=np.array(shares))
        values = scheduled.figures(
            replace(
                tables,
                co2_t=self._co2_t,
                missing_mwh=self._missing_mwh,
                spilled_mwh=self._spilled_mwh,
                transfers=self._transfers + link_rents_per_h * tables.hours,
                highest_shadow_price=np.maximum(self._shadow_price, link_prices)[:, None],
                overload_mw=self._overload_mw[:, None],
            )
        )
        return values | {name: values[name] * np.nan for name in self._unknown}


def _links(record: RunRecord, ended: EndedInterval) -> tuple[float, list[float]]:
    """Return the highest shadow price of a link, and the rents per hour. The region at each end has half of a rent."""
    if ended.agreement is None or not len(ended.agreement.outcome.link_w):
        return 0.0, [0.0] * len(record.regions)
    public = ended.public(record.folder.public).without_ties(ended.ties_out)
    links = public.interconnection
    outcome = ended.agreement.outcome
    difference = price_differences(public, outcome.link_end_price)
    rents_per_h = dict.fromkeys(links.region_names, 0.0)
    for end in public.link_ends:
        rents_per_h[links.region_names[end.region]] += difference[end.link] * outcome.link_w[end.link] / W_PER_MW / 2
    shadow_prices = link_shadow_prices(outcome.link_w, (links.link_min_w, links.link_max_w), difference)
    return float(shadow_prices.max()), [rents_per_h.get(region.name, 0.0) for region in record.regions]


def _other_limits(record: RunRecord, ended: EndedInterval) -> tuple[float, float]:
    """Return the highest shadow price and the overload in MW of the limits on voltages, outages and sums of flows."""
    schedules = [one.schedules[ended.interval].schedule for one in record.regions if ended.interval in one.schedules]
    stated = [row for one in schedules if one.voltages for feeder in one.voltages.feeders for row in feeder.rows]
    prices = [per_mwh(row.shadow_price) for row in stated]
    violations_w = [row.violation_w for row in stated]
    if outcome := record.outcomes.get(ended.interval):
        # The room of a unit is no congestion.
        of_lines = outcome.outages[~outcome.outages.is_room]
        prices += map(per_mwh, of_lines.shadow_price.tolist())
        prices += (price for of_sums in outcome.sum_price.values() for price in of_sums.tolist())
        violations_w += of_lines.violation_w.tolist()
    prices += (
        one.outcomes[ended.interval].other_shadow_price for one in record.feeders if ended.interval in one.outcomes
    )
    if ended.agreement:
        violations_w += ended.agreement.outcome.sum_violation_w.tolist()
    return max(map(abs, prices), default=0.0), sum(map(abs, violations_w)) / W_PER_MW


def figure_rows(record: RunRecord, values: Mapping[str, FloatArray]) -> Iterable[Row]:
    """Yield the rows of the table `figures`."""
    currency = record.regions[0].parameters.asset
    for name, cells in values.items():
        regions = [region.name for region in record.regions] if cells.ndim == 2 else [None]
        unit = FIGURES[name].unit_in(currency)
        for ended, of_regions in zip(record.hub.ended, cells.reshape(len(cells), -1).tolist(), strict=True):
            for region, value in zip(regions, of_regions, strict=True):
                yield ended.interval.start_s * 1000, region, name, None if isnan(value) else value + 0.0, unit
