"""Recomputes the prices of suspended markets by the documented rules, from a region's ledger and the hub's.

Only the dispatch is repeated with the validators' code. `market.py` compares it with a central optimum.
"""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy
from fractions import Fraction
from math import ceil

import numpy as np

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import RESOURCE_MAX_W, Curve
from coordinator.interval.statements.suspension import NOBODY_SILENT, SilentPower, Suspension
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.suspended_market import suspended_dispatch
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import MICRO
from coordinator.market.sites import values_at_sites
from gridaccord.results.collect import RunRecord
from gridaccord.results.interval_outcome import RULES
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.bill_rules import PRICES_PER_MICRO
from gridaccord.verification.verdict import Check
from topology.dc import DcNetwork
from topology.grid import offering_site
from topology.regions import RegionGrid

_FIRST_MICRO_PER_MWH = 100 * MICRO
_DAY_S = 86_400
_SAMPLES = 24


class SuspensionPrices:
    """The check `suspension_prices` of one run."""

    def __init__(self, record: RunRecord) -> None:
        self._record = record
        self.check = Check("suspension_prices", 1e-5, "EUR/MWh")
        has_outages = any(RegionIntervals.of(region.view).outages.after(0) for region in record.regions)
        has_summaries = any(ended.summaries for ended in record.hub.ended)
        self._has_fixed_ties = not (has_outages or has_summaries or record.hub.has_outages or record.folder.changes)

    @property
    def unchecked(self) -> list[str]:
        """The things that this check leaves open."""
        if self._has_fixed_ties or not self.check.checked:
            return []
        return ["the tie-lines that an uncoupled region took to be in service; they rest on its quorum's signatures"]

    def run(self) -> None:
        """Check every schedule that a region has made alone."""
        for first, region in zip(self._record.folder.grids, self._record.regions, strict=True):
            self._region(first.index, region)

    def _region(self, number: int, region: RegionHistory) -> None:
        suspensions = self._record.hub.hub_of(region.name).suspensions
        books = RegionIntervals.of(region.view)
        usual: dict[str, int] = {}
        previous = None
        coupled_s = 0
        for interval, signed in sorted(region.schedules.items()):
            # An uncoupled region knows the hub's rules as of its last coupling, or any later ones.
            fixed_prices = suspensions.fixed_prices_between(coupled_s, signed.time_ms)
            if (terms := signed.suspension) is not None:
                grid = self._record.folder.grid_in(number, interval)
                usual = dict.fromkeys(grid.network.carriers, _FIRST_MICRO_PER_MWH) | usual
                if previous is not None and region.schedules[previous].suspension is None:
                    usual |= _medians(region, previous, grid.network)
                if not region.snapshot_height:
                    problem = f"it states {dict(terms.usual_prices)} micro-units per MWh, but they are {usual}"
                    self.check.add_condition(
                        dict(terms.usual_prices) == usual, interval, region.name, "usual prices", problem
                    )
                problem = f"the hub has not fixed it at {terms.fixed_price} micro-units per MWh"
                self.check.add_condition(terms.fixed_price in fixed_prices, interval, region.name, "price", problem)
                self._schedule(region, interval, self._used_grid(region, interval, grid, terms), terms)
            elif not signed.is_alone:
                coupled_s = interval.start_s
            elif self._has_fixed_ties and None not in fixed_prices and books.applies(Rule.SUSPENSION, interval):
                is_islanded = not any(map(any, self._rooms_w(number)))
                problem = "its tie-lines were in service, but it has no suspension price"
                self.check.add_condition(is_islanded, interval, region.name, "schedule", problem)
            previous = interval

    def _used_grid(self, region: RegionHistory, interval: Interval, grid: RegionGrid, terms: Suspension) -> RegionGrid:
        """Return the grid that explains a schedule. A region that lacked the files of new terms used earlier ones."""
        earlier = self._record.folder.earlier_grids(grid.index, interval)
        for candidate in (grid, *earlier) if earlier else ():
            trial = copy(self)
            trial.check = Check(self.check.name, self.check.tolerance, self.check.unit)
            trial._schedule(region, interval, candidate, terms)
            if not trial.check.failures:
                return candidate
        return grid

    def _rooms_w(self, number: int) -> list[list[int]]:
        """Return the lowest and the highest export at each of a region's boundary buses."""
        ties = self._record.folder.public.interconnection
        limits_w = np.stack(
            [ties.tie_flow_min_w.clip(-RESOURCE_MAX_W, 0), ties.tie_flow_max_w.clip(0, RESOURCE_MAX_W)]
        ).T
        rooms_w = np.zeros((len(ties.boundary_ids), 2), dtype=np.int64)
        np.add.at(rooms_w, ties.tie_from, limits_w)
        np.subtract.at(rooms_w, ties.tie_to, limits_w[:, ::-1])
        return [*rooms_w[ties.boundary_of(number)].tolist()]

    def _schedule(self, region: RegionHistory, interval: Interval, grid: RegionGrid, terms: Suspension) -> None:
        network = grid.network
        offers = region.sorted_offers(interval)
        rows = region.schedules[interval].schedule.rows
        fits = len(terms.exports) in (0, len(grid.boundary)) and terms.prices_micro_per_mwh.keys() >= {
            *network.carriers
        }
        fits &= len(terms.border_losses_w) in (0, len(terms.exports))
        self.check.add_condition(fits, interval, region.name, "terms", "they do not fit the region's grid")
        if not fits:
            return
        bus_price = np.array([terms.prices_micro_per_mwh[carrier] for carrier in network.carriers], float)
        if terms.exports:
            if self._has_fixed_ties:
                is_true = [[export.lowest_w, export.highest_w] for export in terms.exports] == self._rooms_w(grid.index)
                self.check.add_condition(is_true, interval, region.name, "tie-lines", "it states other limits")
            if not self._record.hub.parameters.holds:
                is_zero = not any(export.fallback_w for export in terms.exports) and not terms.border_losses_w
                self.check.add_condition(is_zero, interval, region.name, "fallback", "the rule is zero exchange")
            self._silent(region, interval, terms.silent)
            as_cleared = region.as_cleared(grid, interval)
            dispatch = suspended_dispatch(as_cleared, self._record.study.rules, offers, region.resources, terms)
            bus_price = np.where(dispatch.is_suspended, bus_price, dispatch.cleared.clearing.price / PRICES_PER_MICRO)
            due_w = {row.resource: row.power_w for row in dispatch.rows}
        else:
            due_w = dict.fromkeys(offers, 0)
        site_price = dict(zip(network.site_ids, values_at_sites(network, bus_price).tolist(), strict=True))
        rows = tuple(row for row in rows if region.resources[row.resource].bus in site_price)
        prices = {
            row.resource: site_price[offering_site(row.resource, region.resources[row.resource].bus, site_price)]
            for row in rows
        }
        due = _with_compensation(offers, {row.resource: row.power_w for row in rows}, prices, terms)
        for row in rows:
            is_due = abs(row.power_w - due_w[row.resource]) <= RULES.tolerance_w
            problem = f"it has {row.power_w} W instead of {due_w[row.resource]} W"
            self.check.add_condition(is_due, interval, region.name, row.resource, problem)
            miss = abs(row.price / PRICES_PER_MICRO - due[row.resource]) / MICRO
            self.check.add_deviation(miss, interval, region.name, row.resource)

    def _silent(self, region: RegionHistory, interval: Interval, silent: SilentPower) -> None:
        """Check that the resources without an offer have once offered the power that the region says is silent."""
        if silent == NOBODY_SILENT or region.snapshot_height:
            return
        supply_w = 0
        demand_w = 0
        forecasts = region.forecasts.get(interval, set()) & region.offers[interval].keys()
        supply_w -= sum(region.offers[interval][name].lowest_w for name in forecasts)
        unoffered = {name for name, curve in region.offers[interval].items() if curve == Curve(0, ())}
        for name in unoffered | forecasts:
            earlier = [offers[name] for at, offers in region.offers.items() if at <= interval and name in offers]
            supply_w += max(curve.highest_w for curve in earlier)
            demand_w -= min(curve.lowest_w for curve in earlier)
        is_possible = silent.supply_w <= supply_w and silent.demand_w <= demand_w
        self.check.add_condition(is_possible, interval, region.name, "silent resources", "they never offered so much")


def _medians(region: RegionHistory, last: Interval, network: DcNetwork) -> dict[str, int]:
    """Return the median price of each carrier in the day up to `last`, as far as the chain still had that day."""
    kept_from_s = last.start_s - reading_rules(region.view).late_limit_s
    day = [
        signed.schedule.rows
        for interval, signed in sorted(region.schedules.items(), reverse=True)
        if 0 <= last.start_s - interval.start_s < _DAY_S and interval.end_s >= kept_from_s
        if signed.schedule.rows and signed.suspension is None
    ]
    samples = day[:: ceil(len(day) / _SAMPLES) or 1]
    rows = [row for sample in samples if any(item.power_w or item.price for item in sample) for row in sample]
    medians = {}
    for carrier in set(network.carriers):
        buses = {bus for bus, carried in zip(network.bus_ids, network.carriers, strict=True) if carried == carrier}
        prices = (
            round(Fraction(row.price, PRICES_PER_MICRO)) for row in rows if region.resources[row.resource].bus in buses
        )
        if ordinary := sorted(price for price in prices if abs(price) <= RULES.price_cap_micro_per_mwh):
            medians[carrier] = ordinary[len(ordinary) // 2]
    return medians


def _with_compensation(
    offers: Mapping[str, Curve], powers_w: Mapping[str, int], prices: Mapping[str, float], terms: Suspension
) -> dict[str, float]:
    """Return each resource's price in micro-units per MWh, with its compensation and its share of that of others."""
    losses = {}
    firm_w = {}
    bids = {}
    for name, power_w in powers_w.items():
        if power_w:
            steps = offers[name].steps
            edges_w = offers[name].fixed_w + np.cumsum([0, *(step.width_w for step in steps)])
            traded_w = np.diff(edges_w.clip(min(0, power_w), max(0, power_w))) * np.sign(power_w)
            excess = np.array([step.price_micro_per_mwh - prices[name] for step in steps])
            losses[name] = float((traded_w * excess).clip(0).sum())
            firm_w[name] = max(0, -max(power_w, int(edges_w[-1])))
            bids[name] = ((-traded_w).clip(0), excess)
    largest = max((loss / abs(powers_w[name]) for name, loss in losses.items()), default=0.0)
    markup = min(largest, sum(losses.values()) / max(1, sum(firm_w.values())))
    bearable = {name: float(bought_w @ surplus.clip(0, largest)) for name, (bought_w, surplus) in bids.items()}
    rest = sum(losses.values()) - markup * sum(firm_w.values()) if terms.has_paying_bids else 0.0
    borne_share = min(1.0, rest / max(1.0, sum(bearable.values())))
    charges = {name: markup * firm_w[name] + borne_share * bearable[name] for name in losses}
    changed = {name: prices[name] + (loss - charges[name]) / powers_w[name] for name, loss in losses.items()}
    return {**prices, **changed}
