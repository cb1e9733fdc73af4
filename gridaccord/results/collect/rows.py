"""Collects the tables of a run from its ledgers, and writes them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

import numpy as np

from actors.fleet.plan import STORES
from actors.fleet.production import per_mwh, profit
from actors.fleet.roles import Identity, Role
from coordinator.interval.chain.hub_ties import readings_agree
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.metering.grid_check import Blame
from coordinator.interval.statements.topics import Interval
from coordinator.market.curved_losses import PER_MWH, loss_error
from coordinator.market.offers import MICRO
from coordinator.market.voltages import Voltages
from gridaccord.figures.price_parts import seen_from_load
from gridaccord.results.carrier_rows import balance_rows, carrier_rows, coupling_rows
from gridaccord.results.chain_rows import chain_rows
from gridaccord.results.collect.feeder_rows import (
    bidding_rows,
    current_rows,
    curve_rows,
    own_feeder_rows,
    remittance_rows,
)
from gridaccord.results.collect.figure_rows import RunFigures, figure_rows
from gridaccord.results.collect.link_rows import link_rows
from gridaccord.results.collect.own_rows import Identities, TableParts, TieFlow, agreed_ties, own_rows, region_row
from gridaccord.results.collect.record import RunRecord, complete_manifest, price_reference
from gridaccord.results.collect.with_feeders import WholeRecord, with_feeders
from gridaccord.results.economy_rows import (
    position_rows,
)
from gridaccord.results.events import PHASES, case_times, fault_rows, phase_seconds
from gridaccord.results.hub_history import EndedInterval, HubHistory
from gridaccord.results.interval_outcome import IntervalOutcome, flow_columns, stated_voltages
from gridaccord.results.production import (
    Costs,
    RunCase,
    identities_of,
    offers_at_cost,
    sites_of,
    store_rows,
    true_costs,
)
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.scheduled_tables import production_columns
from gridaccord.results.settlement_rows import settlement_rows, tie_rents
from gridaccord.results.suspects import misfit_rows, read_registers
from gridaccord.results.table_files import FOLDER, PackedRows, packed_rows, write_rows
from gridaccord.results.tables import (
    DAY_AHEAD_TABLES,
    FEEDER_DETAILS,
    OPTIONAL_TABLES,
    PRODUCTION,
    TABLES,
    Row,
    is_of_added_site,
)
from gridaccord.runs.run_folder import RunFolder
from gridaccord_base.grouping import grouped
from topology.ac.feeder_flow import ONE_PU
from topology.arrays import FloatArray, to_whole
from topology.dc import DcNetwork
from topology.feeder_model import Control
from topology.grid import ELECTRICITY, INSIDE, LOAD_SITE, TERMINAL
from topology.regions import tie_name
from topology.units import W_PER_MW

_WH_PER_MWH = 10**6


def write_record(record: RunRecord, of_chains: Iterable[PackedRows] | None = None) -> dict[str, int]:
    """Write the tables of a run that has already been read. Return the number of rows of each table.

    `of_chains` has the `chain_rows` of all chains, if tasks have made them.
    """
    run = record.folder.path
    planned = DAY_AHEAD_TABLES if any(region.day_ahead.days for region in record.histories) else ()
    packed = packed_rows(_rows_of_chains(record)) if of_chains is None else of_chains
    counts = write_rows(run / FOLDER, (*TABLES, *planned), _named_rows(record), OPTIONAL_TABLES, packed)
    for table in FEEDER_DETAILS:
        counts.pop(table.name, None)
    return complete_manifest(run, counts)


def _rows_of_chains(record: RunRecord) -> TableParts:
    regions = {region.name: region for region in record.histories}
    feeders = {feeder.name for feeder in record.feeders}
    for chain in record.folder.chains:
        yield from chain_rows(chain, regions.get(chain.name), feeders)


def _named_rows(record: RunRecord) -> Iterator[tuple[str, Row]]:
    """Yield each other row with the name of its table. No row is kept, because a long run has millions."""
    record = with_feeders(record)
    costs, case = true_costs(record.folder.path), RunCase(record.folder.path)
    stores = RunFolder(record.folder.path).stores()
    identities = {one.name: identities_of(one, record.study.grid.network, stores) for one in record.histories}
    figures = RunFigures(record, costs, has_case=case.is_known)
    networks = [*(grid.network for grid in record.folder.grids), *(feeder.network for feeder in record.feeders)]
    terminals = {name for network in networks for terminal in network.terminals for name in terminal.branches}
    for parts in (
        _rows_of_run(record, case),
        _rows_of_regions(record, case, identities),
        _feeder_rows(record),
        _rows_of_grid(record, costs, identities),
        _rows_of_carriers(record, costs or {}, identities),
        _rows_of_figures(record, figures),
    ):
        for name, rows in parts:
            for row in rows:
                figures.add(name, row)
                if not is_of_added_site(name, row, terminals):
                    yield name, row


def _rows_of_run(record: RunRecord, case: RunCase) -> TableParts:
    yield "rounds", _round_rows(record.hub)
    yield "settlements", settlement_rows(record.folder.public, record.hub, record.histories)
    yield "bidding_feeders", bidding_rows(record)
    yield "feeder_curves", curve_rows(record)
    yield "remittances", remittance_rows(record)
    for ended in record.hub.ended:
        yield "links", link_rows(record.folder, ended)
    yield "forecasts", case.forecast_rows(record.regions)
    yield "emissions", case.emission_rows(record.regions)
    yield "stores", store_rows(record.folder.path, record.regions, [ended.interval for ended in record.hub.ended])
    yield "faults", fault_rows(record.events)


def _rows_of_regions(record: RunRecord, case: RunCase, identities: Identities) -> TableParts:
    for region in record.histories:
        yield "positions", position_rows(region, case.true_days, identities[region.name])


def _rows_of_grid(record: RunRecord, costs: Costs | None, identities: Identities) -> TableParts:
    folder = record.folder
    cleared: set[Row] = set()
    of_hub = record.histories[: len(folder.regions)]
    for chain, region, grid in () if folder.kept_from_ms else zip(folder.regions, of_hub, folder.grids, strict=True):
        checks_grid = RegionIntervals.of(region.view).suspects.rules is not None
        registers_wh = read_registers(chain) if checks_grid else {}
        misfits = list(misfit_rows(registers_wh, region, grid, folder.public.interconnection, record.hub, folder))
        cleared |= {row[:3] for row in misfits if row[-1] is Blame.OTHER_END}
        yield "misfits", misfits
        del registers_wh  # Otherwise they would stay while those of the next region are read.
    is_seen_from_load = price_reference(folder.path) == "load"
    for ended in record.hub.ended:
        for region in record.regions:
            yield "dispatch", _dispatch_rows(region, ended.interval, costs, identities[region.name])
        outcome = record.outcomes.get(ended.interval)
        if outcome is not None:
            then = record.at(ended)
            silent = {feeder.name for feeder in record.feeders if ended.interval not in feeder.outcomes}
            yield "regions", (row for row in _region_rows(then, outcome, identities) if row[1] not in silent)
            prices = _price_rows(then, outcome, identities if is_seen_from_load else None)
            yield "prices", (row for row in prices if row[1] not in silent)
            yield "flows", (row for row in _flow_rows(then, outcome) if row[4] not in silent)
            yield "tie_lines", _tie_rows(then, ended, _scheduled_ties(then, outcome), cleared)
            yield "pickup_shares", _share_rows(then, outcome)
    if folder.is_apart:
        yield from own_rows(folder, record.hub, of_hub, identities, {feeder.name for feeder in record.feeders})
        yield from own_feeder_rows(record, identities)
        for ended in record.hub.ended:
            ties = list(agreed_ties(folder.public, ended))
            yield "flows", [(_start_ms(ended.interval), tie.name, *tie.buses, None, *tie.flow) for tie in ties]
            yield "tie_lines", _tie_rows(record, ended, ties, cleared)


def _rows_of_carriers(record: RunRecord, costs: Costs, identities: Identities) -> TableParts:
    grid = record.study.grid
    if grid.network.markets == (ELECTRICITY,) and not grid.network.conversions.ids:
        return
    for ended in (ended for ended in record.hub.ended if ended.interval in record.outcomes):
        interval, then = ended.interval, record.at(ended)
        grid, outcome = then.study.grid, record.outcomes[interval]
        for region, own in zip(then.regions, grid.regions, strict=True):
            yield "carriers", carrier_rows(region, own, outcome, identities[region.name])
            yield "balances", balance_rows(region, own, outcome, identities[region.name])
        variants = coupling_rows(grid, sites_of(then.regions), offers_at_cost(then.regions, interval, costs))
        yield "coupling", [(_start_ms(interval), *row) for row in variants]


def _rows_of_figures(record: RunRecord, figures: RunFigures) -> TableParts:
    if record.hub.ended:
        values = figures.values()
        produced = production_columns(values, [ended.interval for ended in record.hub.ended])
        yield "figures", figure_rows(record, values)
        yield "intervals", _interval_rows(record, produced)


def _start_ms(interval: Interval) -> int:
    return interval.start_s * 1000


def _mw(power_w: float) -> float:
    return power_w / W_PER_MW


# Chains.


def _round_rows(hub: HubHistory) -> Iterator[Row]:
    for message in hub.messages:
        topic = message.topic
        place = (_start_ms(topic.interval), topic.attempt, topic.round, topic.step.name.lower())
        yield (*place, message.sender, message.size_bytes, message.time_ms, message.height)


# Market.


def _dispatch_rows(
    region: RegionHistory, interval: Interval, costs: Costs | None, identities: Mapping[str, Identity]
) -> Iterator[Row]:
    found = region.schedules.get(interval)
    if found is None:
        return
    offers = region.offers[interval]
    for row in found.schedule.rows:
        resource, curve = region.resources[row.resource], offers[row.resource]
        powers = (_mw(row.power_w), _mw(curve.lowest_w), _mw(curve.highest_w))
        who = (row.resource, resource.bus, resource.kind, resource.owner)
        price, earned = per_mwh(row.price), None
        if costs is not None and identities[row.resource].role.is_unit:
            earned = profit(costs.get((interval, row.resource), curve), row.power_w, price)
        elif costs is not None and identities[row.resource].role is Role.STORE and not row.resource.startswith(STORES):
            # The released column also has the stores that are named like units. Their bids are no cost.
            earned = price * _mw(row.power_w)
        yield (_start_ms(interval), region.name, *who, *powers, price, earned, found.is_alone)


def _share_rows(record: RunRecord, outcome: IntervalOutcome) -> Iterator[Row]:
    total = sum(responder.share for responder in outcome.shares.responders)
    for responder in outcome.shares.responders:
        region = record.regions[record.study.grid.region_of_bus[record.study.site(responder.terminal)]]
        resource = responder.terminal.removesuffix(TERMINAL)
        yield (_start_ms(outcome.interval), region.name, resource, responder.share / total, _mw(responder.highest_w))


def _feeder_rows(record: RunRecord) -> TableParts:
    for region, interval, network in _networks(record):
        if stated := stated_voltages(network, [region.schedules[interval].schedule]):
            for table, row in _stated_rows(stated):
                yield table, [(_start_ms(interval), region.name, *row)]
            if region.feeder_gaps.parent:
                yield "feeder_currents", current_rows(region.name, interval, stated)


def _networks(record: RunRecord) -> Iterator[tuple[RegionHistory, Interval, DcNetwork]]:
    """Yield each region with each interval that it has scheduled, and its network."""
    for region, first in zip(record.regions, record.folder.grids, strict=False):
        for interval in sorted(region.schedules):
            yield region, interval, record.folder.grid_in(first.index, interval).network
    for feeder in record.feeders:
        yield from ((feeder.history, interval, outcome.network) for interval, outcome in feeder.outcomes.items())


def _stated_rows(stated: Voltages) -> Iterator[tuple[str, Row]]:
    yield from (("taps", row) for row in stated.tap_positions.items())
    for placed in stated.feeders:
        buses = placed.feeder.bus_ids
        limits_pu = (placed.limited.limit_pu[::-1].T / ONE_PU).round(12).tolist()
        for bus, size_pu, limits in zip(buses, placed.voltage_pu.tolist(), [[None] * 2, *limits_pu[1:]], strict=True):
            yield "voltages", (buses[1], bus, size_pu, *limits)
        for inverter, var in zip(placed.feeder.inverters, placed.settings.reactive_var, strict=True):
            yield "reactive_power", (inverter.resource, var / W_PER_MW, inverter.control is Control.RANGE)


def _region_rows(record: RunRecord, outcome: IntervalOutcome, identities: Identities) -> Iterator[Row]:
    whole = record.study.grid
    terminals = {terminal.id for terminal in whole.network.terminals}
    for number, (region, grid) in enumerate(zip(record.regions, whole.regions, strict=True)):
        # The network of a bidding feeder also has its parent's bus.
        buses = grid.buses[whole.region_of_bus[grid.buses] == number].tolist()
        ids = whole.network.bus_ids
        real = (bus for bus in buses if not ids[bus].endswith(LOAD_SITE) and ids[bus] not in terminals)
        electric = [bus for bus in real if whole.network.carriers[bus] == ELECTRICITY]
        lmps = outcome.price[electric or buses]
        yield region_row(region, grid.network, outcome.interval, lmps.tolist(), identities[region.name])


def _demand_w(record: RunRecord, interval: Interval, identities: Identities) -> FloatArray:
    """Return the scheduled demand at each bus, without stores that charge to inject later."""
    network = record.study.grid.network
    demand_w = np.zeros(len(network.site_ids))
    for region in record.regions:
        for row in region.schedules[interval].schedule.rows:
            if row.power_w < 0 and not identities[region.name][row.resource].gives_back:
                demand_w[record.study.site(region.resources[row.resource].bus)] -= row.power_w
    return demand_w[: network.bus_count]


def _price_rows(record: RunRecord, outcome: IntervalOutcome, identities: Identities | None) -> Iterator[Row]:
    """With the `identities` of the resources, their demand is the reference of the parts."""
    network, start = record.study.grid.network, _start_ms(outcome.interval)
    energies = outcome.energy
    added = np.array(
        [np.zeros_like(energies) if one is None else one for one in (outcome.loss_price, outcome.voltage_price)]
    )
    if identities is not None:
        # A region that has cleared alone has an energy price of its own.
        island = np.unique(np.c_[network.components, energies], axis=0, return_inverse=True)[1].ravel()
        demand_w = _demand_w(record, outcome.interval, identities)
        energies, added = seen_from_load(outcome.price, energies, added, island, demand_w)
    for place, bus in enumerate(network.bus_ids):
        if network.carriers[place] == INSIDE:
            continue
        region = record.regions[int(record.study.grid.region_of_bus[place])].name
        price, energy = float(outcome.price[place]), float(energies[place])
        parts = added[:, place].tolist()
        yield (start, region, bus, network.carriers[place], price, energy, price - energy - sum(parts), *parts)


def _flow(record: RunRecord, outcome: IntervalOutcome, branch: int) -> Row:
    network = record.study.grid.network
    limits_w = (network.flow_min_w[branch], network.flow_max_w[branch])
    return flow_columns(outcome.flow_w[branch], *limits_w, outcome.shadow_price[branch])


def _ends(record: RunRecord, branch: int) -> tuple[str, str, str]:
    network = record.study.grid.network
    ends = (network.bus_ids[network.from_bus[branch]], network.bus_ids[network.to_bus[branch]])
    return network.branch_ids[branch], *ends


def _flow_rows(record: RunRecord, outcome: IntervalOutcome) -> Iterator[Row]:
    start, grid = _start_ms(outcome.interval), record.study.grid
    for branch in range(grid.network.branch_count):
        owner = int(grid.region_of_branch[branch])
        region = None if record.study.is_tie(branch) else record.regions[owner].name
        yield (start, *_ends(record, branch), region, *_flow(record, outcome, branch))


def _scheduled_ties(record: RunRecord, outcome: IntervalOutcome) -> Iterator[TieFlow]:
    grid = record.study.grid
    for branch in grid.tie_branches.tolist():
        name, from_bus, to_bus = _ends(record, branch)
        numbers = grid.region_of_bus[[grid.network.from_bus[branch], grid.network.to_bus[branch]]]
        from_region, to_region = (record.regions[number].name for number in numbers)
        yield TieFlow(name, (from_bus, to_bus), (from_region, to_region), _flow(record, outcome, branch))


def _tie_rows(record: RunRecord, ended: EndedInterval, ties: Iterable[TieFlow], cleared: set[Row]) -> Iterator[Row]:
    """Yield a row for each tie-line in an interval.

    If the meters at the two ends of a line disagree, a region may be cleared of blame. A region is cleared if the
    reading at its end fits the other readings in its own grid. `cleared` lists these cases as (time, region, tie-line).
    """
    rents = tie_rents(record.folder.public, ended)
    for tie in ties:
        rent = rents.get(tie.name)
        money = (rent, None if rent is None else rent / MICRO)
        readings = _tie_readings(record, ended, tie_name(tie.name), tie.regions, cleared)
        yield (_start_ms(ended.interval), tie.name, *tie.buses, *tie.regions, *readings, *tie.flow, *money)


def _tie_readings(
    record: RunRecord, ended: EndedInterval, tie: str, regions: tuple[str, str], cleared: set[Row]
) -> Row:
    """Return the readings at both ends of a tie-line, and the details of the dispute if they disagree.

    Both readings give the energy that flowed from the first region to the second.
    """
    stated, rules = record.hub.tie_meters.get(ended.interval, {}), record.hub.tie_rules_in(ended.interval)
    found = [next((row.energy_wh for row in stated.get(name, ()) if row.resource == tie), None) for name in regions]
    sent_wh, received_wh = None if found[0] is None else -found[0], found[1]
    energy = tuple(None if wh is None else wh / _WH_PER_MWH for wh in (sent_wh, received_wh))
    if rules is None or sent_wh is None or received_wh is None:
        return (*energy, False, None, None)
    has_sheet = ended.interval in record.hub.sheets.by_interval
    is_close = abs(sent_wh - received_wh) <= rules.meters.tolerance_wh
    if is_close or (has_sheet and readings_agree(rules.meters, sent_wh, received_wh)):
        return (*energy, False, None, None)
    money = None
    if ended.agreement is not None:
        agreed = ended.agreement.agreed
        prices = [end.price for transfer in agreed.regions for end in transfer.ends if end.name == tie]
        prices += [one.price for line, one in zip(rules.lines, agreed.ties, strict=False) if line.name == tie]
        money = abs(sent_wh - received_wh) / _WH_PER_MWH * per_mwh(abs(sum(prices)) // max(1, len(prices)))
    suspects = [name for name in regions if (_start_ms(ended.interval), name, tie) not in cleared]
    return (
        *energy,
        True,
        money,
        suspects[0] if len(suspects) == 1 and {*regions}.isdisjoint(record.folder.unseen) else None,
    )


# Intervals.


def _interval_rows(record: RunRecord, produced: Mapping[Interval, Row]) -> Iterator[Row]:
    phases, nothing, times = phase_seconds(record.events), (None,) * len(PHASES), case_times(record.events)
    messages_in = grouped((message.topic.interval, message) for message in record.hub.messages)
    for ended in record.hub.ended:
        interval, start = ended.interval, _start_ms(ended.interval)
        messages = messages_in.get(interval, [])
        attempts = max((message.topic.attempt for message in messages), default=-1)
        rounds = max((message.topic.round for message in messages if message.topic.attempt == attempts), default=0)
        counts = (attempts + 1, rounds, sum(message.size_bytes for message in messages))
        excluded = [record.hub.parameters.regions[number] for number in ended.excluded]
        agreement = ended.agreement
        money: Row = (None, None)
        if agreement is not None:
            agreed = agreement.agreed
            gap_per_h = agreed.gap_micro_per_h / MICRO + _gap_of_losses_per_h(record, interval)
            money = (agreed.objective_micro_per_h / MICRO, gap_per_h)
        yield (
            start,
            times.get(start),
            interval.duration_s,
            ended.coupled,
            excluded,
            *counts,
            *money,
            *produced.get(interval, (None,) * len(PRODUCTION)),
            *_times(record.regions, ended),
            *phases.get(start, nothing),
        )


def _gap_of_losses_per_h(record: RunRecord, interval: Interval) -> float:
    """Return what the true losses add to the gap that the chains have proven for their linear program."""
    # Feeders that bid state gaps of their own.
    record = record.upper if isinstance(record, WholeRecord) else record
    outcome = record.outcomes.get(interval)
    is_curved = all(region.curves_losses(interval) for region in record.regions)
    if outcome is None or outcome.losses is None or not is_curved:
        return 0.0
    return loss_error(outcome.losses, to_whole(outcome.flow_w), outcome.price * PER_MWH, record.study.rules).cost_per_h


def _times(regions: Sequence[RegionHistory], ended: EndedInterval) -> Row:
    interval = ended.interval
    gates = [region.gates[interval] for region in regions if interval in region.gates]
    schedules = [region.schedules[interval].time_ms for region in regions if interval in region.schedules]
    first_bills = [bills[0].time_ms for region in regions if (bills := region.bills_of(interval))]
    whole = len(regions)
    return (
        min(gates, default=None),
        None if ended.agreement is None else ended.agreement.time_ms,
        ended.time_ms,
        max(schedules) if len(schedules) == whole else None,
        max(first_bills) if len(first_bills) == whole else None,
    )
