"""Computes the figures of a run: from the regions' schedules, the hub's agreements, and the other tables."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from math import isnan
from typing import Any

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.market.offers import MICRO
from gridaccord.figures.definitions import FIGURES
from gridaccord.figures.tables import link_shadow_prices
from gridaccord.runs.results.collect.link_rows import price_differences
from gridaccord.runs.results.collect.record import RunRecord
from gridaccord.runs.results.hub_history import EndedInterval
from gridaccord.runs.results.interval_outcome import RULES
from gridaccord.runs.results.production import Costs
from gridaccord.runs.results.scheduled_tables import ScheduledTables
from gridaccord.runs.results.settlement_rows import INTERCONNECTION
from gridaccord.runs.results.tables import FLOWS, OPTIONAL_TABLES, SETTLEMENTS, Row
from topology.arrays import FloatArray
from topology.units import W_PER_MW

Rows = Mapping[str, Sequence[Row]]
_NEED_TRUE_COSTS = ("unit_profits", "producer_surplus")
"""Without the case, the offers stand in for costs, but say nothing about profits."""
_COLUMNS = {table.name: [one.name for one in table.columns] for table in (FLOWS, SETTLEMENTS, *OPTIONAL_TABLES)}


def run_figures(record: RunRecord, costs: Costs | None, rows: Rows, *, has_case: bool) -> dict[str, FloatArray]:
    """Return the values of each figure in the intervals that have ended. `rows` has the run's other tables."""
    intervals = [ended.interval for ended in record.hub.ended]
    network = record.study.grid.network
    scheduled = ScheduledTables(
        record.folder.path, network, costs or {}, record.regions, intervals, record.trading, record.study.rules
    )
    tables = scheduled.tables
    row_at = {interval.start_s * 1000: row for row, interval in enumerate(intervals)}

    def by_resource(table: str, column: str, usual: FloatArray) -> FloatArray:
        for cells in _records(rows, table, row_at):
            usual[row_at[cells["interval"]], scheduled.column[cells["region"], cells["resource"]]] = cells[column]
        return usual

    unknown_stores = np.where(scheduled.is_scheduled & scheduled.resources.is_store, np.nan, 0.0)
    shadow_price, overload_mw = np.array([_other_limits(record, ended) for ended in record.hub.ended]).T
    for flow in _records(rows, "flows", row_at):
        row = row_at[flow["interval"]]
        shadow_price[row] = max(shadow_price[row], flow["shadow_price_eur_per_mwh"])
        excess_mw = 0.0 if flow["limit_mw"] is None else abs(flow["flow_mw"]) - flow["limit_mw"]
        overload_mw[row] += excess_mw if excess_mw * W_PER_MW > RULES.tolerance_w else 0.0
    link_prices, link_rents_per_h = map(np.array, zip(*(_links(record, one) for one in record.hub.ended), strict=True))
    if record.folder.changes and network.conversions.ids:
        shares = [scheduled.electric_shares(record.at(ended).study.grid.network) for ended in record.hub.ended]
        tables = replace(tables, electric_share=np.array(shares))
    values = scheduled.figures(
        replace(
            tables,
            co2_t=by_resource("emissions", "co2_t", scheduled.zeros() + (0 if has_case else np.nan)),
            missing_mwh=by_resource("stores", "missing_mwh", unknown_stores.copy()),
            spilled_mwh=by_resource("stores", "spilled_mwh", unknown_stores),
            transfers=_transfers(record, rows, row_at) + link_rents_per_h * tables.hours,
            highest_shadow_price=np.maximum(shadow_price, link_prices)[:, None],
            overload_mw=overload_mw[:, None],
        )
    )
    return values | {name: values[name] * np.nan for name in _NEED_TRUE_COSTS if costs is None}


def _records(rows: Rows, table: str, row_at: Mapping[int, int]) -> Iterator[dict[str, Any]]:
    return (dict(zip(_COLUMNS[table], cells, strict=True)) for cells in rows[table] if cells[0] in row_at)


def _transfers(record: RunRecord, rows: Rows, row_at: Mapping[int, int]) -> FloatArray:
    """Return what each region receives from the others. Metered exchange counts only if a region was not coupled."""
    place_of = {region.name: place for place, region in enumerate(record.regions)}
    transfers = np.zeros((len(row_at), len(place_of)))
    for cells in _records(rows, "settlements", row_at):
        row = row_at[cells["interval"]]
        ended = record.hub.ended[row]
        counts = cells["reason"] != "exchange" or bool(ended.excluded) or not ended.coupled
        if counts and cells["counterparty"] == INTERCONNECTION and cells["region"] in place_of:
            transfers[row, place_of[cells["region"]]] += cells["amount_micro"] / MICRO
    return transfers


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
        prices += map(per_mwh, outcome.outages.shadow_price.tolist())
        prices += (price for of_sums in outcome.sum_price.values() for price in of_sums.tolist())
        violations_w += outcome.outages.violation_w.tolist()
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
