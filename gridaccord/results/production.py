"""Computes the production cost of each interval from the schedules and offers on the regions' chains.

Two inputs are not on the chains, and come from the run's folder. `stores.json` has the limits of stores, which are
needed to value stored energy. `scenario.yaml` names the case that has the true costs of the units.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pyarrow.parquet as pq

from actors.fleet.plan import STORES
from actors.fleet.production import honest_offers, operation, stored_price
from actors.fleet.storage import UNITS_PER_WH, stored_after
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import FOLDER, PRODUCTION, Row
from gridaccord.runner.run_folder import RunFolder
from gridaccord.runner.run_market import stored_market
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.forecast import expected_prices
from gridaccord.scenario.scenario import read_scenario
from topology.dc import DcNetwork
from topology.units import W_PER_MW

Costs = Mapping[tuple[Interval, str], Curve]
"""True costs by interval and resource, for units whose offers may differ from their costs."""


def true_costs(run: Path) -> Costs | None:
    """Return the true costs of the units that follow a bidding strategy. All other units offer at cost.

    Return None if the files of the scenario or of its case are missing, or have changed since the run.
    """
    path = run / "scenario.yaml"
    if not path.is_file():
        return None
    scenario = read_scenario(path)
    if not scenario.strategies and not scenario.chp_plants:
        return {}
    if scenario.config_hash != RunFolder(run).manifest().get("config_hash"):
        return None
    # Leave out user-defined stores, because they would run code from a folder that may be untrusted.
    # These stores have no costs anyway.
    own = {store.resource for store in scenario.own_stores}
    others = [one.model_copy(update={"units": tuple({*one.units} - own)}) for one in scenario.strategies]
    scenario = scenario.model_copy(update={"own_stores": (), "strategies": tuple(others)})
    return honest_offers(stored_market(RunFolder(run), scenario).plans.values())


def production_rows(
    run: Path, network: DcNetwork, costs: Costs, regions: Sequence[RegionHistory], intervals: Sequence[Interval]
) -> dict[Interval, Row]:
    """Return the columns `PRODUCTION` of each interval for which every region has a schedule."""
    known = [interval for interval in intervals if all(interval in region.schedules for region in regions)]
    prices = expected_prices(network, sites_of(regions), (offers_at_cost(regions, one, costs) for one in known))
    stores = {store.name: store for store in RunFolder(run).stores()}
    stored = {name: store.stored_wh * UNITS_PER_WH for name, store in stores.items()}
    rows: dict[Interval, Row] = {}
    for interval in known:
        dispatched = list(_dispatched(regions, interval, costs))
        done, worth = operation(dispatched), None
        powers_w = {name: power_w for name, _, power_w in dispatched if name.startswith(STORES)}
        if powers_w.keys() <= stores.keys():
            number, duration_s = intervals.index(interval), interval.duration_s
            after = {
                name: stored_after(stores[name], number, stored[name], power_w, duration_s)
                for name, power_w in powers_w.items()
            }
            gained = sum(
                (held - stored[name]) * stored_price(prices[name], stores[name]) for name, held in after.items()
            )
            worth = gained * SECONDS_PER_HOUR / (duration_s * UNITS_PER_WH * W_PER_MW * MICRO)
            stored |= after
        rows[interval] = (done.production_cost, done.flexed_cost, worth, done.shed_mw, done.curtailed_mw)
    return rows


def sites_of(regions: Sequence[RegionHistory]) -> dict[str, str]:
    """Return the site (bus or converter) of each resource."""
    return {name: resource.bus for region in regions for name, resource in region.resources.items()}


def offers_at_cost(regions: Sequence[RegionHistory], interval: Interval, costs: Costs) -> dict[str, Curve]:
    """Return all offers of an interval. If a unit has a strategy, its true costs replace its offer."""
    return {name: curve for name, curve, _ in _dispatched(regions, interval, costs)}


def _dispatched(regions: Sequence[RegionHistory], interval: Interval, costs: Costs) -> Iterator[tuple[str, Curve, int]]:
    """Yield the name of each resource, its offer at true cost, and its scheduled injection in W."""
    for region in regions:
        curves = region.offers[interval]
        for row in region.schedules[interval].schedule.rows:
            yield row.resource, costs.get((interval, row.resource), curves[row.resource]), row.power_w


def production_totals(run: Path) -> dict[str, float | None]:
    """Return the run's total for each column in `PRODUCTION`, in EUR or MWh.

    A sum is None if an interval lacks the value, or if the verification has found the run incomplete.
    """
    names = [column.name for column in PRODUCTION]
    table = pq.read_table(run / FOLDER / "intervals.parquet", columns=["duration_s", *names])
    hours = [seconds / SECONDS_PER_HOUR for seconds in table["duration_s"].to_pylist()]
    failures = run / FOLDER / "failures.parquet"
    is_partial = failures.exists() and "complete" in pq.read_table(failures, columns=["check"])["check"].to_pylist()
    totals: dict[str, float | None] = {}
    for name in names:
        values = table[name].to_pylist()
        total = name.removesuffix("_per_h") if name.endswith("_per_h") else f"{name}h"
        totals[total] = None if is_partial or None in values else sum(v * h for v, h in zip(values, hours, strict=True))
    return totals
