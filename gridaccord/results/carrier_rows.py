"""The tables of runs with several carriers: their prices, their balances, and the savings from coupling them.

`collect` calls this module. Runs with electricity alone have no such rows.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import product

import numpy as np

from actors.fleet.roles import Identity
from coordinator.interval.statements.schedules import Curve
from coordinator.market.central import solve_central
from coordinator.market.errors import InfeasibleError
from coordinator.market.offers import MICRO, StepKind
from gridaccord.results.interval_outcome import IntervalOutcome
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import Row
from gridaccord.results.whole_grid import WholeGrid
from gridaccord.scenario.forecast import without_stores
from topology.dc import DcNetwork
from topology.grid import INSIDE
from topology.regions import RegionGrid
from topology.units import RATIO_BITS, W_PER_MW

SUPPLY, DEMAND, CONVERSION, STORAGE = "supply", "demand", "conversion", "storage"


def _ends(network: DcNetwork) -> dict[str, list[tuple[int, float]]]:
    """Return a list of (bus, ratio) for each site. A site is either a bus or a converter.

    The ratio says how many watts the bus receives for each watt scheduled at the site. A converter draws from one bus,
    whose ratio is negative, and feeds the others.
    """
    found, conversions = {bus: [(place, 1.0)] for place, bus in enumerate(network.bus_ids)}, network.conversions
    for converter, bus, ratio in zip(conversions.converter, conversions.bus, conversions.ratio, strict=True):
        found.setdefault(conversions.ids[converter], []).append((int(bus), int(ratio) / (1 << RATIO_BITS)))
    return found


def _injections(
    region: RegionHistory, network: DcNetwork, outcome: IntervalOutcome, identities: Mapping[str, Identity]
) -> Iterator[tuple[int, str, str, float]]:
    """Yield the bus, role, kind and MW of each injection.

    A converter can have several operating points (ways to run), each of which is a separate resource. The injections of
    these resources all get the converter's `kind`, so the tables show them as one device.
    """
    ends = _ends(network)
    fed = ((one.kind, bus) for one in region.resources.values() for bus, ratio in ends.get(one.bus, ()) if ratio > 0)
    kind_inside = {bus: kind for kind, bus in fed if network.carriers[bus] == INSIDE}
    for row in region.schedules[outcome.interval].schedule.rows:
        resource = region.resources[row.resource]
        own, role = ends.get(resource.bus, []), DEMAND if row.power_w < 0 else SUPPLY
        if len(own) > 1:
            role = CONVERSION
        elif identities[row.resource].gives_back:
            role = STORAGE
        kind = next((kind_inside[bus] for bus, _ in own if bus in kind_inside), resource.kind)
        for bus, ratio in own:
            if row.power_w and network.carriers[bus] != INSIDE:
                yield bus, role, kind, ratio * row.power_w / W_PER_MW


def balance_rows(
    region: RegionHistory, grid: RegionGrid, outcome: IntervalOutcome, identities: Mapping[str, Identity]
) -> Iterator[Row]:
    """Yield the injection into each carrier of a region, by role and kind."""
    total_mw = defaultdict[tuple[str, str, str], float](float)
    for bus, role, kind, power_mw in _injections(region, grid.network, outcome, identities):
        total_mw[grid.network.carriers[bus], role, kind] += power_mw
    for names, power_mw in total_mw.items():
        yield (outcome.interval.start_s * 1000, region.name, *names, power_mw)


def carrier_rows(
    region: RegionHistory, grid: RegionGrid, outcome: IntervalOutcome, identities: Mapping[str, Identity]
) -> Iterator[Row]:
    """Yield the price and the demand of each carrier of a region, in the unit of the carrier."""
    network, demand_mw = grid.network, np.zeros(grid.network.bus_count)
    for bus, role, _, power_mw in _injections(region, network, outcome, identities):
        if role == DEMAND:
            demand_mw[bus] -= power_mw
    for carrier in network.markets:
        own, measure = np.array(network.carriers) == carrier, network.measure(carrier)
        weights = demand_mw[own] if demand_mw[own].any() else None
        price, size_mwh = float(np.average(outcome.price[grid.buses][own], weights=weights)), measure.mwh_per_unit
        values = (measure.unit, size_mwh, price * size_mwh, float(demand_mw[own].sum()) / size_mwh)
        yield (outcome.interval.start_s * 1000, region.name, carrier, *values)


def coupling_rows(grid: WholeGrid, site_of: Mapping[str, str], offers: Mapping[str, Curve]) -> Iterator[Row]:
    """Clear the offers of an interval with and without trade between regions, and with and without converters.

    Stores are left out. Their offers depend on how much they charged earlier, and that would differ between the four
    variants.
    """
    whole = grid.network
    inner = grid.region_of_bus[whole.link_from] == grid.region_of_bus[whole.link_to]
    apart = replace(whole, link_min_w=whole.link_min_w * inner, link_max_w=whole.link_max_w * inner)
    apart = apart.without_branches(grid.tie_branches)
    joining = {site for site, ends in _ends(whole).items() if len({whole.carriers[bus] for bus, _ in ends}) > 1}
    unconverted = {name: curve for name, curve in offers.items() if site_of[name] not in joining}
    for regions, carriers in product((False, True), repeat=2):
        given = offers if carriers else unconverted
        problem = without_stores(whole if regions else apart, site_of, given)
        steps = problem.steps
        try:
            accepted_mw = solve_central(problem).accepted_w / W_PER_MW
        except InfeasibleError:
            yield (regions, carriers, None, None)
            continue
        is_offer, fixed = steps.kind == StepKind.OFFER, sum(curve.fixed_cost_micro_per_h for curve in given.values())
        cost = (float(accepted_mw[is_offer] @ steps.price_micro_per_mwh[is_offer]) + fixed) / MICRO
        yield (regions, carriers, cost, float(accepted_mw[steps.kind == StepKind.SHED].sum()))
