"""Checks that the metered energy of each connected grid of a run adds up to the losses in its schedules."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

import numpy as np

from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.topics import Interval
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.interval_outcome import RULES, border_losses_w
from gridaccord.results.whole_grid import WholeGrid
from gridaccord.verification.verdict import Check
from topology.arrays import IntArray, component_labels
from topology.regions import link_name

_REGISTERS_WH = 2
"""A resource has a register for each direction, and each counts whole watt-hours."""
_RATIO_ROUNDING = 2.0**-22
"""The share of a converter's energy that its rounded efficiency may leave over."""
_Rows = Mapping[str, Metered]


class MeteredBalance:
    """The check of a record on the whole grid. It covers the intervals in which the run's facts promise true meters.

    Real meters have errors, and runs of earlier releases did not balance their grids. Neither has such a promise.
    """

    def __init__(self, record: RunRecord) -> None:
        self._record = record
        self._connected: tuple[WholeGrid, tuple[str, ...], IntArray] | None = None
        self.check = Check("metered_balance", 0.0, "Wh")

    def run(self) -> None:
        record = self._record
        promised_s = set(record.facts.true_meters_s if record.facts else ())
        latest: defaultdict[tuple[str, Interval], dict[str, Metered]] = defaultdict(dict)
        for region in record.regions if promised_s else ():
            for bill in region.bills:
                latest[region.name, bill.interval].update((row.resource, row) for row in bill.rows)
        for ended in record.hub.ended:
            if ended.interval.start_s in promised_s and ended.interval in record.outcomes:
                self._interval(ended, {region.name: latest[region.name, ended.interval] for region in record.regions})

    def _interval(self, ended: EndedInterval, billed: Mapping[str, _Rows]) -> None:
        interval = ended.interval
        hours = interval.duration_s / 3600
        record = self._record.at(ended)
        grid = record.study.grid
        network = grid.network
        # For each site: its energy, the rounding of that energy, and how many of its resources lack a reading.
        at_sites = np.zeros((3, len(network.site_ids)))
        for region, own in zip(record.regions, grid.regions, strict=True):
            signed = region.schedules[interval]
            rows = billed[region.name]
            if not signed.schedule.rows and region.resources:
                return  # The check `complete` judges a region without a schedule.
            for name in {*rows, *(row.resource for row in signed.schedule.rows)}:
                row = rows.get(name)
                is_estimate = row is None or row.substituted or bool(row.stuck)
                site = record.study.site(region.resources[name].bus)
                at_sites[:, site] += (row.energy_wh if row else 0), _REGISTERS_WH, is_estimate
            at_sites[0, own.buses[own.boundary]] -= border_losses_w(own, signed) * hours
            firsts = own.buses[own.network.references]
            at_sites[1, firsts] += RULES.tolerance_w * hours
            for bus, loss_w in zip(
                firsts, signed.schedule.losses.loss_w if signed.schedule.losses else (), strict=False
            ):
                at_sites[0, bus] -= loss_w * hours
        at_buses, at_converters = np.split(at_sites, [network.bus_count], axis=1)
        at_converters[1] += np.abs(at_converters[0]) * _RATIO_ROUNDING
        ratios = network.conversions.matrix(network.bus_count).T
        at_buses = at_buses + np.vstack([at_converters[:1] @ ratios, at_converters[1:] @ np.abs(ratios)])
        part = self._parts(grid, ended.ties_out)
        sums = (np.bincount(part, values).tolist() for values in at_buses)
        for bus, surplus_wh, rounding_wh, estimates in zip(np.unique(part, return_index=True)[1], *sums, strict=True):
            if not estimates:
                self.check.add_deviation(
                    abs(surplus_wh), interval, "", f"grid of bus {network.bus_ids[bus]}", rounding_wh
                )

    def _parts(self, grid: WholeGrid, ties_out: tuple[str, ...]) -> IntArray:
        """Return the connected grid of each bus. Branches and links in service connect."""
        if self._connected is None or self._connected[0] is not grid or self._connected[1] != ties_out:
            network = grid.network.without_branches(grid.branches_of(ties_out))
            works = np.array([link_name(link) not in ties_out for link in network.link_ids], dtype=np.bool_)
            ends = (
                np.append(network.from_bus, network.link_from[works]),
                np.append(network.to_bus, network.link_to[works]),
            )
            self._connected = grid, ties_out, component_labels(*ends, network.bus_count)
        return self._connected[2]
