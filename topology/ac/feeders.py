"""Finds the feeders of a grid: the parts that hang on one bus, the head, at which a unit holds the voltage.

A part that lies between several such buses is no feeder. Its voltages depend on reactive power, which nobody trades.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import accumulate, chain, pairwise

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from topology import codes
from topology.ac.circuit import Circuit
from topology.ac.feeder_controls import controlled_names, inverters_of, taps_of
from topology.ac.feeder_loads import load_model_of
from topology.ac.power_flow import MOST_VAR_PER_W, controls, demand_mvar, netted_loads, with_netted_loads
from topology.arrays import BoolArray, ComplexArray, FloatArray, IntArray, component_labels
from topology.dc import DcNetwork
from topology.dc_builder import build_dc_network, flow_limits_w
from topology.errors import GridError
from topology.feeder_model import FEEDER_LIMIT, PU_BITS, SHUNT_BITS, Feeder, Inverter
from topology.grid import (
    ELECTRICITY,
    LOAD_SITE,
    STATED,
    Branch,
    Bus,
    Convention,
    Grid,
    Ratings,
    ReactiveData,
    Resource,
    UnitData,
    load_site,
    real_bus,
)
from topology.lost_infeed import with_splitting_outages
from topology.terminals import without_terminals
from topology.units import RATIO_BITS, UNLIMITED_W, W_PER_MW, watts

_SMALL_MVAR = 10.0
"""A generator with at most this much reactive power cannot hold the voltage against the grid that it hangs on."""
_DISTRIBUTION_KV = 50.0
NO_LIMIT_PU = 2.0


def market_network(grid: Grid, convention: Convention | None = None, outside: Collection[str] = ()) -> DcNetwork:
    """Return the DC network of a grid, with its feeders if the market keeps their voltages. Raises GridError.

    In a feeder, a rating limits the current instead of the active power.
    """
    network = with_splitting_outages(grid, build_dc_network(grid, convention, outside))
    if grid.voltage is None:
        return network
    feeders, limits_w = tuple(_feeders(grid, grid.voltage)), np.array([network.flow_min_w, network.flow_max_w])
    inside = {branch for feeder in feeders for branch in feeder.branch_ids}
    for place, one in enumerate(one for one in grid.branches if one.in_service):
        if one.id in inside and not one.reverse:
            susceptance_w = int(network.susceptance_w_per_rad[place]) * network.angle_scale(network.from_bus[place])
            unrated = replace(one, ratings=Ratings())
            limits_w[:, place] = flow_limits_w(unrated, susceptance_w, int(network.shift_flow_w[place]))
    return replace(network, flow_min_w=limits_w[0], flow_max_w=limits_w[1], feeders=feeders)


def with_reactive_of(network: DcNetwork, grid: Grid) -> DcNetwork:
    """Return the `market_network` of a grid that differs from the network's own only in its reactive demand."""
    assert grid.voltage is not None, "the market keeps voltages"
    data = grid.voltage
    joined = controls(without_terminals(grid), data)
    buses = [[grid.buses[grid.bus_position[bus]] for bus in feeder.bus_ids] for feeder in network.feeders]
    inverters = [*_inverters(grid, data, network.feeders)]
    reactive = _reactive(grid, data, chain.from_iterable(inverters), buses)
    feeders = []
    for feeder, own, (fixed_var, var_per_w) in zip(network.feeders, inverters, reactive, strict=True):
        held_pu = round(joined[feeder.bus_ids[0]].voltage_pu * (1 << PU_BITS))
        feeders.append(replace(feeder, held_pu=held_pu, fixed_var=fixed_var, var_per_w=var_per_w, inverters=own))
    return network.with_feeders(feeders)


def check_has_feeders(grid: Grid, network: DcNetwork) -> None:
    """Raise GridError if `voltage` is set, but would have no effect."""
    if grid.voltage is not None and not network.feeders:
        problem = "no part of the grid hangs on a single bus whose voltage is held"
        remedy = "give the unit at the head of each feeder its voltage_pu in ac/units.csv; the unit may have 0 MW"
        if sum(unit.regulates for unit in controls(grid, grid.voltage).values()) > 1:
            problem = "several units hold voltages in one grid, but the market keeps voltages only in feeders"
            remedy = "make the unit at a feeder's head the `slack`, or leave out `voltage` and check with --ac"
        raise GridError(grid.name, "voltage", problem, remedy)


def feeder_warnings(grid: Grid, network: DcNetwork, exempt: Container[str] = ()) -> Iterator[Diagnostic]:
    """Yield what `voltage` leaves out, or has to guess. Nobody expects the `exempt` buses to lie in a feeder."""
    if (data := grid.voltage) is None:
        return
    grid = without_terminals(grid)
    inside, joined = {bus for one in network.feeders for bus in one.bus_ids[1:]}, controls(grid, data)
    free = [one.id for one in grid.buses if one.carrier == ELECTRICITY and not _holds(joined, one.id)]
    loads = [one.id for one in grid.buses if one.id in inside and one.demand_mw]
    assumed = (inside - {*data.buses}) | (inside & data.without_limits)
    acting = {tap.branch for feeder in network.feeders for tap in feeder.taps}
    acting |= {inverter.id for feeder in network.feeders for inverter in feeder.inverters}
    netted = netted_loads((bus for bus in grid.buses if bus.id in inside), data)
    dependent = {bus for bus, model in data.loads.items() if model.current_q or model.impedance_q} & inside
    unkept = ", but the market does not keep an assumed minimum"
    if any(feeder.guessed_minimum_pu is not None for feeder in network.feeders):
        unkept = ", but the market sheds no demand for an assumed minimum"
    checked = checked_heads(grid, data, network.feeders, network)
    weak = [head for head in _weak_heads(grid, data, network.feeders) if head not in checked]
    checks = (
        codes.BUSES_OUTSIDE_FEEDERS.counted(
            "[bus lies|buses lie] in no feeder, so the market ignores [its voltage|their voltages]",
            [bus for bus in free if bus not in inside and bus not in exempt],
        ),
        codes.REACTIVE_DATA_GUESSED.counted(
            f"feeder [bus has|buses have] assumed voltage limits{unkept}", [one for one in free if one in assumed]
        ),
        codes.REACTIVE_DATA_GUESSED.counted(
            "feeder [load has|loads have] an assumed power factor",
            [one for one in loads if data.bus(one).demand_mvar is None],
        ),
        codes.REACTIVE_DEMAND_FIXED.counted(
            f"feeder [load has|loads have] over {MOST_VAR_PER_W} var per W, so [its|their] Mvar count as fixed", netted
        ),
        codes.REACTIVE_DEMAND_FIXED.counted(
            "feeder [load has|loads have] no active power, so [its|their] Mvar count as fixed at any voltage",
            [bus.id for bus in grid.buses if bus.id in dependent and demand_mvar(bus, data, 0.0)],
        ),
        codes.FEEDER_HEAD_LIMITS_IGNORED.counted(
            "feeder [head|heads] may exceed [its|their] reactive limits, which only the AC check tests", weak
        ),
        codes.VOLTAGE_DATA_UNMODELLED.counted(
            "DC [station lies|stations lie] in a feeder, and only the AC check has [its|their] reactive power",
            [name for name, station in data.stations.items() if station.bus in inside],
        ),
        codes.CONTROLLER_NOT_USED.counted(
            "[tap changer or inverter acts|tap changers or inverters act] in no feeder",
            sorted({*data.taps, *data.ranges, *data.curves} - acting),
        ),
    )
    yield from (diagnostic for diagnostic in checks if diagnostic.subjects)


def loss_warnings(grid: Grid, data: ReactiveData, network: DcNetwork) -> Iterator[Diagnostic]:
    """Yield a warning about distribution grids with `losses`. The feeders of `voltage` have their AC losses."""
    if network.resistance is None or not network.resistance.any():
        return
    grid = without_terminals(grid)
    # Without a nominal voltage, only reactive data tells a feeder from a sketch of a transmission grid.
    low = {bus.id for bus in grid.buses if bus.base_kv <= _DISTRIBUTION_KV and (bus.base_kv or bus.id in data.buses)}
    feeders = () if network.feeders else _real_feeders(grid, data, controls(grid, data))
    exact = {branch for feeder in network.feeders for branch in feeder.branch_ids}
    found = low & {bus.id for buses, _ in feeders for bus in buses[1:]}
    # A distribution grid may also hang on a bus whose voltage nobody holds, or on several buses.
    stated = {bus.id for bus in grid.buses if bus.id in low and bus.base_kv and bus.carrier == ELECTRICITY}
    for line in grid.branches:
        if line.in_service and line.resistance_pu and line.id not in exact and {line.from_bus, line.to_bus} <= stated:
            found |= {line.from_bus, line.to_bus}
    if inside := [bus.id for bus in grid.buses if bus.id in found]:
        problem = "[bus lies|buses lie] in feeders, where `losses` may miss half of the true losses"
        problem += ", as it counts only active flows at 1 pu"
        yield codes.DISTRIBUTION_LOSSES_TOO_LOW.counted(problem, inside, "the AC check has all losses")


def checked_heads(grid: Grid, data: ReactiveData, feeders: Sequence[Feeder], network: DcNetwork) -> list[str]:
    """Return the heads with a reactive limit that each result can test.

    A head's reactive power is unknown if it has a branch outside these feeders, or an inverter with a curve.
    """
    joined = controls(grid, data)
    heads = {feeder.bus_ids[0] for feeder in feeders} & joined.keys()
    limited = {head for head in heads if min(-joined[head].min_mvar, joined[head].max_mvar) < np.inf}
    if not limited:
        return []
    known = {branch for feeder in feeders for branch in feeder.branch_ids}
    known |= {branch for terminal in network.terminals for branch in terminal.branches}
    is_outside = np.array([branch not in known for branch in network.branch_ids], dtype=np.bool_)
    limited -= {network.bus_ids[bus] for bus in np.append(network.from_bus[is_outside], network.to_bus[is_outside])}
    bus_of = {unit.id: unit.bus for unit in grid.resources} | data.store_buses
    return sorted(limited - {bus for name, bus in bus_of.items() if name in data.curves})


def _weak_heads(grid: Grid, data: ReactiveData, feeders: Sequence[Feeder]) -> list[str]:
    """Return the heads with fewer Mvar than their feeders have MVA, and those held by a generator with any limit."""
    joined = controls(grid, data)
    size_mva = {bus.id: abs(complex(bus.demand_mw, demand_mvar(bus, data, bus.demand_mw))) for bus in grid.buses}
    needed_mvar = dict.fromkeys((feeder.bus_ids[0] for feeder in feeders), 0.0)
    for unit in grid.resources:
        size_mva[unit.bus] = size_mva.get(unit.bus, 0.0) + max(unit.max_mw, -unit.min_mw)
        if unit.bus in needed_mvar and _holds(data.units, unit.id) and _is_generator(unit):
            needed_mvar[unit.bus] = np.inf
    for feeder in feeders:
        needed_mvar[feeder.bus_ids[0]] += sum(size_mva.get(bus, 0.0) for bus in feeder.bus_ids[1:])
    return [bus for bus, mvar in needed_mvar.items() if min(-joined[bus].min_mvar, joined[bus].max_mvar) < mvar]


def _is_generator(unit: Resource) -> bool:
    """A slack or a unit of 0 MW stands for the grid above."""
    return bool(unit.max_mw) and not unit.slack


def _holds(joined: Mapping[str, UnitData], bus: str) -> bool:
    return bus in joined and joined[bus].regulates


def _feeders(grid: Grid, data: ReactiveData) -> Iterator[Feeder]:
    if data.error:
        raise GridError(grid.name, "voltage", f"the reactive data is unusable ({data.error})", "correct it")
    joined = controls(without_terminals(grid), data)
    branch_of = {branch.id: branch for branch in grid.branches} if grid.terminals or grid.load_sites else {}
    for buses, branches in _real_feeders(without_terminals(grid), data, joined):
        inside = {bus.id for bus in buses[1:]}
        added = [one.id for one in grid.terminals if one.bus in inside and one.kind != STATED]
        added += [load_site(bus.id) for bus in buses[1:] if load_site(bus.id) in grid.bus_position]
        buses += (grid.buses[grid.bus_position[name]] for name in added)
        branches += (branch_of[name] for name in added)
        yield _feeder(grid, data, joined, buses, branches)


def _real_feeders(
    grid: Grid, data: ReactiveData, joined: Mapping[str, UnitData]
) -> Iterator[tuple[list[Bus], list[Branch]]]:
    """Yield the buses and branches of each feeder of a grid without terminals, so that `security` moves no head."""
    branches = [one for one in grid.branches if one.in_service and grid.carrier_of[one.from_bus] == ELECTRICITY]
    ends = grid.ends_of(branches)
    is_held = np.array([_holds(joined, bus.id) for bus in grid.buses])
    is_firm = is_held & ~_has_small_generators(grid, data, joined)
    for buses, _ in hanging_parts(ends, is_firm):
        if len({grid.buses[bus].area for bus in buses[1:]}) == 1:
            is_held[buses[1:]] = False
    for buses, inside in hanging_parts(ends, is_held):
        yield [grid.buses[bus] for bus in buses], [branches[branch] for branch in inside]


def _has_small_generators(grid: Grid, data: ReactiveData, joined: Mapping[str, UnitData]) -> BoolArray:
    """Return where only small generators hold the voltage."""
    small = {bus for bus, unit in joined.items() if max(-unit.min_mvar, unit.max_mvar) <= _SMALL_MVAR}
    holding = (unit for unit in grid.resources if unit.in_service and _holds(data.units, unit.id))
    small -= {unit.bus for unit in holding if not _is_generator(unit)}
    return np.array([bus.id in small for bus in grid.buses])


def hanging_parts(ends: IntArray, is_held: BoolArray) -> Iterator[tuple[IntArray, list[int]]]:
    """Yield the buses and the branches of each part that touches exactly one held bus. That bus comes first."""
    tails, heads = ends[~is_held[ends].any(axis=1)].T
    part = component_labels(tails, heads, len(is_held))
    members: dict[int, list[int]] = {}
    for branch, pair in enumerate(ends.tolist()):
        for bus in [bus for bus in pair if not is_held[bus]][:1]:
            members.setdefault(int(part[bus]), []).append(branch)
    for _, branches in sorted(members.items()):
        buses = np.unique(ends[branches])
        if is_held[buses].sum() == 1:
            yield buses[np.argsort(~is_held[buses], kind="stable")], branches


def _feeder(
    grid: Grid, data: ReactiveData, joined: Mapping[str, UnitData], buses: Sequence[Bus], branches: Sequence[Branch]
) -> Feeder:
    circuit, held_pu = Circuit.of(buses, branches, data, grid.base_mva), joined[buses[0].id].voltage_pu

    def parts(values: ComplexArray, scale: float = W_PER_MW) -> IntArray:
        return _whole(grid, buses, np.array([values.real, values.imag]) * scale)

    grid = _only_buses(grid, circuit.bus_ids)
    inverters = inverters_of(grid, data, circuit.bus_ids)
    [(fixed_var, var_per_w)] = _reactive(grid, data, inverters, [buses])
    on_bus = {terminal.id: terminal.bus for terminal in grid.terminals}
    limits_pu = np.array([data.market_limits_pu(on_bus.get(bus.id, bus.id)) for bus in buses]).T
    checked_pu = np.array([data.bus(on_bus.get(bus.id, bus.id)).min_voltage_pu for bus in buses])
    guessed_pu = np.where(checked_pu > limits_pu[1], checked_pu, 0.0)
    guessed_pu[0] = 0.0  # The head has its set point.
    sites, of_sites = _load_sites(buses)
    # The real bus keeps the limits, so that no bound has a twin.
    limits_pu[:, sites] = [[NO_LIMIT_PU], [0.0]]
    guessed_pu[sites] = 0.0
    exempt = grid.buses_without_guess
    has_guess = guessed_pu.any() and exempt is not None and exempt.isdisjoint(circuit.bus_ids[1:])
    if (load_model := load_model_of(buses, data)) is not None:
        # The schedule of a load includes the shunt of its bus, which therefore moves to the site.
        load_model[:, sites] = load_model[:, of_sites]
        load_model[4:, of_sites] = 0.0
    return Feeder(
        bus_ids=circuit.bus_ids,
        branch_ids=circuit.branch_ids,
        held_pu=round(held_pu * (1 << PU_BITS)),
        ends=circuit.ends,
        series_va=parts(circuit.series_mva),
        end_fine=parts(circuit.end_mva, W_PER_MW << SHUNT_BITS),
        turns=parts(1 / circuit.ratio, 1 << PU_BITS),
        rating_va=np.array([*map(_rating_va, branches)], dtype=np.int64),
        shunt_fine=parts(circuit.shunt_mva, W_PER_MW << SHUNT_BITS),
        limit_pu=_whole(grid, buses, limits_pu * (1 << PU_BITS)),
        fixed_var=fixed_var,
        var_per_w=var_per_w,
        taps=taps_of(circuit, data),
        inverters=inverters,
        load_model=None if load_model is None else _whole(grid, buses, load_model),
        guessed_minimum_pu=_whole(grid, buses, guessed_pu * (1 << PU_BITS)) if has_guess else None,
    )


def _load_sites(buses: Sequence[Bus]) -> tuple[list[int], list[int]]:
    """Return the places of the load sites among a feeder's buses, and those of their real buses."""
    place_of = {bus.id: place for place, bus in enumerate(buses)}
    sites = [name for name in place_of if name.endswith(LOAD_SITE)]
    return [place_of[name] for name in sites], [place_of[real_bus(name)] for name in sites]


def _only_buses(grid: Grid, bus_ids: Sequence[str]) -> Grid:
    """Return a grid with only these buses and their units, so that the work on a feeder does not grow with the rest."""
    places = sorted(place for bus in bus_ids for place in grid.units_at.get(bus, ()))
    buses = tuple(grid.buses[grid.bus_position[bus]] for bus in bus_ids)
    return replace(grid, buses=buses, resources=tuple(grid.resources[place] for place in places))


def _inverters(grid: Grid, data: ReactiveData, feeders: Sequence[Feeder]) -> Iterator[tuple[Inverter, ...]]:
    """Yield the inverters of each feeder. Most have none, and their units need no closer look."""
    names = controlled_names(data)
    stores = [store for name, store in data.stores.items() if name in names]
    stores_at = grouped((store.bus, place) for place, store in enumerate(stores))
    controlled = {unit.bus for unit in grid.resources if unit.id in names} | stores_at.keys()
    for feeder in feeders:
        if controlled.isdisjoint(feeder.bus_ids[1:]):
            yield ()
            continue
        places = sorted(place for bus in feeder.bus_ids for place in stores_at.get(bus, ()))
        own_data = replace(data, stores={stores[place].id: stores[place] for place in places})
        yield inverters_of(_only_buses(grid, feeder.bus_ids), own_data, feeder.bus_ids)


def _reactive(
    grid: Grid, data: ReactiveData, inverters: Iterable[Inverter], feeders: Sequence[Sequence[Bus]]
) -> Iterator[tuple[IntArray, IntArray]]:
    """Yield the `fixed_var` and `var_per_w` of each feeder, given its buses. One pass serves all feeders."""
    buses = [*chain.from_iterable(feeders)]
    rows = [slice(*ends) for ends in pairwise(accumulate(map(len, feeders), initial=0))]
    data = with_netted_loads(buses, data)
    idle_mvar, busy_mvar = (np.array([demand_mvar(bus, data, mw) for bus in buses]) for mw in (0.0, 1.0))
    varying = {inverter.id: UnitData.fixed(0.0) for inverter in inverters}
    own = {bus.id for bus in buses}
    stores = {name: store for name, store in data.stores.items() if store.bus in own}
    joined = controls(grid, replace(data, units=data.units | varying, stores=stores))
    units_mvar = np.array([joined[bus.id].min_mvar if bus.id in joined else 0.0 for bus in buses])
    units_mvar[[row.start for row in rows]] = 0.0  # The units at a head have no effect.
    # The schedule of a load includes the conductance of its bus, which takes no reactive power.
    per_mw, shunt_mw = busy_mvar - idle_mvar, np.array([bus.shunt_mw for bus in buses])
    fixed_mvar = units_mvar - idle_mvar + per_mw * shunt_mw
    sites, of_sites = _load_sites(buses)
    per_mw[sites] = per_mw[of_sites]
    scaled = np.array([fixed_mvar * W_PER_MW, per_mw * (1 << RATIO_BITS)])
    for row in rows:
        fixed_var, var_per_w = _whole(grid, buses[row], scaled[:, row])
        yield fixed_var, var_per_w


def _whole(grid: Grid, buses: Sequence[Bus], values: FloatArray) -> IntArray:
    if not (np.abs(values) < FEEDER_LIMIT).all():
        problem = "an admittance, a ratio or a reactive power is out of range"
        raise GridError(grid.name, f"feeder of bus {buses[1].id}", problem, "check its data, such as tiny lines")
    return np.asarray(np.rint(values), dtype=np.int64)


def _rating_va(branch: Branch) -> int:
    """A current has no direction, so it gets the larger rating. The DC model keeps ratings that differ."""
    both_mw = (branch.ratings.normal_mw, (branch.reverse or branch.ratings).normal_mw)
    return max(1, *(UNLIMITED_W if mw is None else min(watts(mw), UNLIMITED_W) for mw in both_mw))
