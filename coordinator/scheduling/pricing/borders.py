"""The rounds after the day-ahead prices: regions find the flows between them, and what they owe each other for these.

Each region publishes the injections at its boundary that are equivalent to its positions, as it does in real time. The
first region derives a `Border` for each interval from these, and every other region checks it. Joined regions
share the whole grid, so they state the injections at all their buses.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

import numpy as np

from coordinator.ledger.formats.codec import Int128, Record
from coordinator.market.coupling.crossings import Crossing, worth_of_flows
from coordinator.market.coupling.public import SHARED, TIE, ActiveFlowgate
from coordinator.market.fixed_point import ANGLE_BITS, FACTOR_BITS, FINE_BITS, PRICE_BITS, from_fixed
from coordinator.market.limits import FlowSums
from coordinator.market.sites import injection_at_buses
from coordinator.scheduling.pricing.blocks import TOLERANCE_W
from coordinator.scheduling.pricing.result import Border, Call, Cleared, Flows, Numbers, PartShares, Priced, Terms
from coordinator.scheduling.pricing.sharing import SoldIsland
from coordinator.scheduling.rehearsal import KnownGrid, Rehearsed
from coordinator.scheduling.rehearsal.coupling import site_position
from coordinator.scheduling.rehearsal.pickups import own_losses
from coordinator.scheduling.turn.reading import Checks, MessageError, blaming
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray
from topology.dc import PowerTransferFactors
from topology.grid import TERMINAL
from topology.kron import KronReduction
from topology.terminals import link_terminals

_INJECTION_TOLERANCE_W = 2000
"""The parts of regions in the shared rows rest on rounded factors."""
_ANGLE_TOLERANCE = 1 << (ANGLE_BITS - 30)
_WeightedLines = Sequence[tuple[ActiveFlowgate, float]]
_AtOwners = Callable[[Mapping[str, int], _WeightedLines], Mapping[str, float]]


@dataclass(frozen=True, slots=True)
class _Injections(Record):
    """A region's injection at each of its boundary buses in each interval, and its `shares` if it has any."""

    MAGIC = b"injections"
    ADDED = 1
    injections_w: tuple[Numbers, ...]
    shares: tuple[PartShares, ...] = ()


@dataclass(frozen=True, slots=True)
class _Borders(Record):
    """The angles, the flows on tie-lines, the worth and the room of each interval. All regions know their names.

    Only the first region states these `values`. Each region states its own `calls`, for each interval or for none.
    """

    MAGIC = b"borders"
    ADDED = 1
    values: tuple[tuple[Int128, ...], ...]
    calls: tuple[tuple[Call, ...], ...] = ()


def with_borders(
    priced: Priced, shares: Sequence[Mapping[str, int]], known: KnownGrid, leader: str, checks: Checks
) -> Generator[bytes, Mapping[str, bytes], Priced]:
    """Take a region through both rounds, and return its result with borders. Raises MessageError.

    `shares` has the region's responders by their terminal, for each interval or for none.
    """
    terms = priced.terms
    in_parts = tuple(map(_in_parts, shares, known.latest))
    heard = yield _Injections(
        tuple(_own_injections_w(priced, known.latest)), in_parts if any(in_parts) else ()
    ).encode()
    borders = checks.run(_borders, terms, known, heard, checks.are_shared)
    calls = tuple(_own_calls(priced, shares, borders, known.latest))
    own = _Borders(tuple(map(_values, borders)) if priced.book.region == leader else (), calls if any(calls) else ())
    heard = yield own.encode() if own.values or own.calls else b""
    with blaming(leader):
        stated = _Borders.decode(heard[leader]).values
    if len(stated) != len(borders) or not all(map(_is_close, stated, borders, terms.intervals)):
        raise MessageError(leader, "its flows between regions, or their worth, do not follow from the positions")
    borders = tuple(map(_with_values, borders, stated))
    for region in filter(heard.get, terms.regions):
        borders = _with_calls(borders, region, heard[region])
    return replace(priced, terms=replace(terms, borders=borders))


def sold_islands(
    priced: Priced, shares: Sequence[Mapping[str, int]], intervals: Sequence[Rehearsed]
) -> tuple[SoldIsland, ...]:
    """Return the islands of a region's terminals. `shares` is as in `with_borders`."""
    parts = [border.shares for border in priced.terms.borders] or [*map(_in_parts, shares, intervals)]
    if not any(parts):
        return ()
    by_terminal = defaultdict[str, list[tuple[int, int]]](lambda: [(0, 0)] * len(parts))
    for number, (own, rehearsed) in enumerate(zip(parts, intervals, strict=False)):
        totals = _shares_by_island(own, rehearsed)
        island_at = dict(zip(rehearsed.grid.network.bus_ids, rehearsed.island_of_bus.tolist(), strict=True))
        for terminal in rehearsed.grid.network.terminals:
            if (island := island_at.get(terminal.id)) is not None:
                by_terminal[terminal.id][number] = island, totals[island]
    alike = grouped((tuple(islands), terminal) for terminal, islands in by_terminal.items())
    return tuple(
        SoldIsland(tuple(terminals), tuple(island for island, _ in islands), tuple(total for _, total in islands))
        for islands, terminals in alike.items()
    )


def _shares_by_island(parts: PartShares, rehearsed: Rehearsed) -> Counter[int]:
    public = rehearsed.public
    totals = Counter[int]()
    for buses, share in parts:
        totals[public.impedance.component.item(public.interconnection.boundary_ids.index(buses[0]))] += share
    return totals


def _own_calls(
    priced: Priced, shares: Sequence[Mapping[str, int]], borders: Sequence[Border], intervals: Sequence[Rehearsed]
) -> Iterator[tuple[Call, ...]]:
    """Yield the region's calls in each interval. Its links do not count, because they are idle while it is excluded."""
    losses: dict[int, list[tuple[int, FloatArray]]] = {}
    for number, (own_shares, border, rehearsed) in enumerate(zip(shares, borders, intervals, strict=False)):
        if not border.shares:
            yield ()
            continue
        network = rehearsed.grid.network
        if id(rehearsed.grid) not in losses:
            losses[id(rehearsed.grid)] = own_losses(rehearsed)
        place_of = site_position(rehearsed.grid)
        site_w = np.zeros(len(network.site_ids))
        for position in (position for position in priced.positions if position.power_w[number]):
            site_w[place_of[position.site]] += position.power_w[number]
        at_buses = np.array([own_shares.get(bus, 0) for bus in network.bus_ids], dtype=np.float64)
        totals = _shares_by_island(border.shares, rehearsed)
        outages = [
            (island, round(lost @ site_w), totals[island] - round(lost[: len(at_buses)] @ at_buses))
            for island, lost in losses[id(rehearsed.grid)]
        ]
        for line in network.stated_lines.values():
            island = rehearsed.island_of_bus.item(network.from_bus.item(line))
            outages.append((island, int(network.shift_flow_w.item(line)), totals[island]))
        calls = (Call(priced.book.region, *outage) for outage in outages if min(outage[1:]) > 0)
        by_island = grouped((call.island, call) for call in calls)
        yield tuple(max(own, key=lambda call: call.lost_w / call.left_shares) for own in by_island.values())


def _with_calls(borders: tuple[Border, ...], region: str, message: bytes) -> tuple[Border, ...]:
    """Add the calls of a region. Only that region knows if they are true. Raises MessageError."""
    with blaming(region):
        calls = _Borders.decode(message).calls or ((),) * len(borders)
    is_own = all(call.region == region and call.left_shares for own in calls for call in own)
    fits = len(calls) == len(borders) and all(
        len(own) <= len(border.shares) for own, border in zip(calls, borders, strict=True)
    )
    if not (is_own and fits):
        raise MessageError(region, "it must state at most one call of its own for each interval and island")
    return tuple(replace(border, calls=border.calls + own) for border, own in zip(borders, calls, strict=True))


def _values(border: Border) -> tuple[int, ...]:
    return tuple(value for _, value in (*border.angles, *border.tie_flows_w, *border.worth, *border.room))


def _with_values(border: Border, values: Sequence[int]) -> Border:
    rest = iter(values)
    return replace(
        border,
        angles=tuple((bus, next(rest)) for bus, _ in border.angles),
        tie_flows_w=tuple((tie, next(rest)) for tie, _ in border.tie_flows_w),
        worth=tuple((region, next(rest)) for region, _ in border.worth),
        room=tuple((region, next(rest)) for region, _ in border.room),
    )


def _is_close(stated: Sequence[int], own: Border, cleared: Cleared) -> bool:
    """Return whether the values differ from the region's own only as much as two machines may."""
    tolerances = [_ANGLE_TOLERANCE] * len(own.angles) + [TOLERANCE_W] * len(own.tie_flows_w)
    tolerances += [TOLERANCE_W * (1 + sum(map(abs, cleared.row_prices)))] * (len(own.worth) + len(own.room))
    if len(stated) != len(tolerances):
        return False
    return all(abs(value - due) <= most for value, due, most in zip(stated, _values(own), tolerances, strict=True))


def _own_injections_w(priced: Priced, intervals: Sequence[Rehearsed]) -> Iterator[Numbers]:
    grids = {id(rehearsed.grid): rehearsed.grid for rehearsed in intervals}
    reductions = {key: KronReduction(grid) for key, grid in grids.items() if not grid.joined}
    for number, rehearsed in enumerate(intervals[: len(priced.terms.intervals)]):
        grid = rehearsed.grid
        bus_w = sold_injection_w(priced, number, rehearsed) - sold_loss_w(priced, number, rehearsed)
        bus_w += grid.network.shift_injection_w
        stated_w = bus_w[grid.buses] if grid.joined else reductions[id(grid)].boundary_injection(bus_w)
        yield tuple(np.rint(stated_w).astype(np.int64).tolist())


def _in_parts(shares: Mapping[str, int], rehearsed: Rehearsed) -> PartShares:
    # Regions are joined only in memory, where none is ever excluded.
    if not shares or rehearsed.grid.joined:
        return ()
    network = rehearsed.grid.network
    part_of_bus = network.components
    sums = Counter[int]()
    for bus, part in zip(network.bus_ids, part_of_bus.tolist(), strict=True):
        sums[part] += shares.get(bus, 0)
    parts = grouped((part_of_bus.item(bus), network.bus_ids[bus]) for bus in rehearsed.grid.boundary.tolist())
    return tuple((tuple(buses), sums[part]) for part, buses in parts.items() if sums[part])


def _check_shares(region: str, shares: PartShares, rehearsed: Rehearsed) -> None:
    ties = rehearsed.public.interconnection
    own = ties.boundary_ids[ties.boundary_of(ties.region_names.index(region))]
    if not all(buses and {*buses} <= {*own} for buses, _ in shares):
        raise MessageError(region, "it must state its shares at its own boundary buses")


def sold_injection_w(priced: Priced, number: int, rehearsed: Rehearsed) -> FloatArray:
    """Return what positions and links inject at each of a region's buses."""
    grid = rehearsed.grid
    place_of = site_position(grid)
    site_w = np.zeros(len(grid.network.site_ids), np.int64)
    for position in (position for position in priced.positions if position.power_w[number]):
        site_w[place_of[position.site]] += position.power_w[number]
    bus_w = np.array(injection_at_buses(grid.network, site_w), np.float64)
    for end in grid.link_ends:
        bus_w[end.bus] += end.sign * priced.terms.intervals[number].link_w[end.link]
    return bus_w


def sold_loss_w(priced: Priced, number: int, rehearsed: Rehearsed) -> FloatArray:
    """Return the losses that the day-ahead market withdraws at each of a region's buses."""
    if rehearsed.losses is None or rehearsed.loss_rows is None:
        return rehearsed.loss_w
    cleared = priced.terms.intervals[number]
    links = zip(priced.terms.networks[cleared.network].links, cleared.link_w, strict=True)
    more_loss_w = {link.name: power_w for link, power_w in links}
    zone_w = np.array([more_loss_w.get(name, 0) for name in rehearsed.own_loss_rows], np.float64)
    own = rehearsed.own_zones
    return np.asarray(rehearsed.loss_w + rehearsed.losses.shares()[:, own] @ zone_w[own])


def _borders(terms: Terms, known: KnownGrid, messages: Mapping[str, bytes], are_own: bool) -> tuple[Border, ...]:
    """Return the border of each interval. Messages that `are_own`, from the same process, need no check."""
    stated = {}
    shares: list[PartShares] = [()] * len(terms.intervals)
    for region in terms.regions:
        with blaming(region):
            message = _Injections.decode(messages[region])
        stated[region] = message.injections_w
        if len(stated[region]) != len(shares) or len(message.shares) not in (0, len(shares)):
            raise MessageError(region, "it must state its injections at the boundary for each interval")
        for number, parts in enumerate(message.shares):
            if not are_own:
                _check_shares(region, parts, known.latest[number])
            shares[number] += parts
    borders = []
    for number, parts in enumerate(shares):
        own_w = {region: own[number] for region, own in stated.items()}
        if known.latest[number].grid.joined:
            border = _joined_border(terms, number, known, own_w)
        else:
            interval = _Interval(terms, number, known)
            injections_w = {region: interval.at_boundary(region, at_own_w) for region, at_own_w in own_w.items()}
            for region in () if are_own else terms.regions:
                interval.check(region, injections_w[region])
            border = interval.border(np.sum([*injections_w.values()], axis=0))
            border = _with_room(border, terms, number, known, partial(interval.at_owners_w, injections_w))
        borders.append(replace(border, shares=parts))
    return tuple(borders)


def _with_room(border: Border, terms: Terms, number: int, known: KnownGrid, at_owners_w: _AtOwners) -> Border:
    """Add the transfers for room. The owners of what fails pay a responder's region for the power that it picks up.

    For a unit, that is its region's part in the responder's row. But all regions can have a part in the flow on a line,
    depending on the reference bus. So `at_owners_w` moves these parts to the line's owners, as in real time.
    Links are in no part. So the region of a failing link also pays for what the parts leave of a limit that binds.
    All demand shares the cost of the room for a feeder's loss, so that needs no transfer.
    """
    cleared = terms.intervals[number]
    network = terms.networks[cleared.network]
    rehearsed = known.latest[number]
    link_ends = {end for link in network.links for end in link_terminals(link.name)}

    def region_of(gate: ActiveFlowgate) -> str:
        if joined := rehearsed.grid.joined:
            whole = rehearsed.grid.network
            return joined.names[int(joined.of_bus[whole.from_bus[whole.branch_ids.index(gate.branch)]])]
        return "" if gate.owner == TIE else rehearsed.public.interconnection.region_names[gate.owner]

    received = Counter[str]()
    rests_on_flows = False
    for terminal, row in terms.room_rows(number):
        price = cleared.row_prices[row]
        if network.rows[row].is_feeder_room or not price:
            continue
        gates = [(gate, weight) for gate, weight in known.gates_of(number, network.rows[row].name) if weight]
        lines = {gate.branch: region_of(gate) for gate, _ in gates}
        responding = lines.pop(terminal, "")
        parts_w = {region: part[number].row_w[row] for region, part in zip(terms.regions, terms.parts, strict=True)}
        if responding not in parts_w:
            continue
        if failing_links := [region for line, region in lines.items() if line in link_ends and region in parts_w]:
            parts_w[failing_links[0]] += max(0, network.rows[row].max_w - sum(parts_w.values()))
        if any(line not in link_ends and not line.endswith(TERMINAL) for line in lines):
            rests_on_flows = True
            owned_w = at_owners_w(parts_w, gates)
            parts_w = {region: round(owned_w[region]) for region in parts_w}
        for region, part_w in parts_w.items():
            received[region] += price * part_w
            received[responding] -= price * part_w
    # Two machines may round a flow differently. They must still list the same regions.
    room = tuple((region, received[region]) for region in terms.regions if received[region] or rests_on_flows)
    return replace(border, room=room)


class _Interval:
    """An interval of the day-ahead market, as all regions know it."""

    def __init__(self, terms: Terms, number: int, known: KnownGrid) -> None:
        self._cleared = terms.intervals[number]
        self._network = terms.networks[self._cleared.network]
        self._parts = {region: part[number] for region, part in zip(terms.regions, terms.parts, strict=True)}
        self._public = known.latest[number].public
        self._shared = self._public.interconnection
        self._gates = [known.gates_of(number, row.name) for row in self._network.rows]

    def border(self, injection_w: FloatArray) -> Border:
        public = self._public
        shared = self._shared
        boundary_w = injection_w + public.shift_injection_w
        angle = np.rint(public.impedance.solve(slice(None), boundary_w) * (1 << ANGLE_BITS)).astype(np.int64)
        flows_w = public.tie_flow_w(angle).tolist()
        names = shared.region_names
        ends = zip(shared.link_ids, shared.link_from_region, shared.link_to_region, strict=True)
        links = dict(_links(((link, names[near], names[far]) for link, near, far in ends), self._parts, self._cleared))
        worth = worth_of_flows([*self._ties(angle.tolist(), flows_w), *links.values()])
        return Border(
            tuple(zip(shared.boundary_ids, angle.tolist(), strict=True)),
            tuple(zip(shared.tie_ids, flows_w, strict=True)),
            tuple((name, link.flow_w) for name, link in links.items() if link.flow_w),
            tuple((region, worth[region]) for region in self._parts),
        )

    def at_boundary(self, region: str, own_w: Numbers) -> FloatArray:
        """Return a region's injection at the boundary buses of all regions."""
        block = self._shared.boundary_of(self._shared.region_names.index(region))
        if len(own_w) != block.stop - block.start:
            raise MessageError(region, "it must state an injection for each of its boundary buses")
        boundary_w = np.zeros(len(self._shared.boundary_ids))
        boundary_w[block] = own_w
        return boundary_w

    def check(self, region: str, boundary_w: FloatArray) -> None:
        """Raise MessageError unless a region's injections fit its part in the balances and in the rows of tie-lines."""
        shifts = 1 / (1 << FINE_BITS) if region == self._shared.region_names[0] else 0
        due_w: dict[int, float] = dict(enumerate(np.bincount(self._public.impedance.component, boundary_w).tolist()))
        for row, gates in enumerate(self._gates):
            if gates and all(gate.owner == TIE for gate, _ in gates):
                due_w[row] = sum(weight * (gate.row @ boundary_w + shifts * gate.base_fine) for gate, weight in gates)
        row_w = self._parts[region].row_w
        if any(abs(row_w[row] - power_w) > _INJECTION_TOLERANCE_W for row, power_w in due_w.items()):
            raise MessageError(region, "its injections at the boundary do not fit its positions")

    def at_owners_w(
        self, injections_w: Mapping[str, FloatArray], parts_w: Mapping[str, int], lines: _WeightedLines
    ) -> dict[str, float]:
        """Return the regions' parts in a row, after each has given its flows on these lines to their owners."""
        shared = self._shared
        names = shared.region_names
        owned_w = defaultdict[str, float](float, parts_w)
        for gate, weight in lines:
            owners = [gate.owner] * 2
            if gate.owner == TIE:
                owners = shared.boundary_region[[shared.tie_from[gate.line], shared.tie_to[gate.line]]].tolist()
            for region, boundary_w in injections_w.items():
                shift_w = gate.base_fine / (1 << FINE_BITS) if region == names[0] else 0
                part_w = weight * (float(gate.row @ boundary_w) + shift_w)
                owned_w[region] -= part_w
                for owner in owners:
                    owned_w[names[owner]] += part_w / 2
        return owned_w

    def _ties(self, angle: Sequence[int], flows_w: Sequence[int]) -> Iterator[Crossing]:
        shared = self._shared
        row_prices = np.array(self._cleared.row_prices, np.float64) * (1 << PRICE_BITS)
        bus_price = row_prices[self._public.impedance.component]
        tie_price = np.zeros(len(flows_w))
        own_prices = defaultdict[str, FloatArray](lambda: np.zeros(len(flows_w)))
        for row in np.flatnonzero(row_prices):
            for gate, weight in self._gates[row]:
                price = row_prices[row] * weight
                bus_price += price * gate.row
                if gate.owner == TIE:
                    tie_price[gate.line] += price
                elif len(gate.tie_slope):
                    on_ties = price * from_fixed(gate.tie_slope, FACTOR_BITS)
                    tie_price += on_ties
                    if gate.is_own_sum:
                        own_prices[shared.region_names[gate.owner]] += on_ties
        region_at = [shared.region_names[index] for index in shared.boundary_region]
        for tie, (near, far) in enumerate(zip(shared.tie_from.tolist(), shared.tie_to.tolist(), strict=True)):
            yield Crossing(
                (region_at[near], region_at[far]),
                (round(bus_price[near]), round(bus_price[far])),
                flows_w[tie],
                (angle[near], angle[far]),
                shared.tie_susceptance_w_per_rad.item(tie),
                round(tie_price[tie]),
                [(owner, round(prices[tie])) for owner, prices in own_prices.items()],
            )


def _links(
    links: Iterable[tuple[str, str, str]], parts: Mapping[str, Flows], cleared: Cleared
) -> Iterator[tuple[str, Crossing]]:
    """Yield the links between regions. `links` has the name, the sender and the receiver of every link."""
    for link, (name, sender, receiver) in enumerate(links):
        if sender != receiver and {sender, receiver} <= parts.keys():
            from_price = -parts[sender].link_prices[link] << PRICE_BITS
            to_price = parts[receiver].link_prices[link] << PRICE_BITS
            yield name, Crossing((sender, receiver), (from_price, to_price), cleared.link_w[link])


def _joined_border(terms: Terms, number: int, known: KnownGrid, injections_w: Mapping[str, Numbers]) -> Border:
    """Return the border of joined regions, from a power flow of the whole grid."""
    rehearsed = known.latest[number]
    network = rehearsed.grid.network
    joined = rehearsed.grid.joined
    assert joined is not None
    cleared = terms.intervals[number]
    bus_w = np.zeros(network.bus_count)
    for place, region in enumerate(joined.names):
        bus_w[joined.of_bus == place] = injections_w[region]
    transfer = PowerTransferFactors(network)
    angle_rad = transfer.solve(bus_w)
    angle = np.rint(angle_rad * (1 << ANGLE_BITS)).astype(np.int64).tolist()
    flow_w = network.susceptance_w_per_rad * (network.incidence @ angle_rad) + network.shift_flow_w
    line_price, own_prices = _line_prices(terms, number, known)
    balance_price = np.array(cleared.row_prices, np.float64)[rehearsed.public.impedance.component] * (1 << PRICE_BITS)
    congestion = transfer.solve(network.incidence.T @ (network.susceptance_w_per_rad * line_price))
    bus_price = balance_price[network.components] + congestion
    region_at = [joined.names[place] for place in joined.of_bus]
    ties = {
        network.branch_ids[line]: Crossing(
            (region_at[near], region_at[far]),
            (round(bus_price[near]), round(bus_price[far])),
            round(flow_w[line]),
            (angle[near], angle[far]),
            network.susceptance_w_per_rad.item(line),
            round(line_price[line]),
            [(owner, round(prices[line])) for owner, prices in own_prices],
        )
        for line, (near, far) in enumerate(zip(network.from_bus.tolist(), network.to_bus.tolist(), strict=True))
        if region_at[near] != region_at[far]
    }
    parts = {region: part[number] for region, part in zip(terms.regions, terms.parts, strict=True)}
    links = dict(_links(joined.links, parts, cleared))
    worth = worth_of_flows([*ties.values(), *links.values()])
    border = Border(
        tuple((network.bus_ids[bus], angle[bus]) for bus in joined.border),
        tuple((name, tie.flow_w) for name, tie in ties.items()),
        tuple((name, link.flow_w) for name, link in links.items() if link.flow_w),
        tuple((region, worth[region]) for region in terms.regions),
    )

    def at_owners_w(_: Mapping[str, int], lines: _WeightedLines) -> dict[str, float]:
        owned_w = defaultdict[str, float](float)
        for gate, weight in lines:
            line = network.branch_ids.index(gate.branch)
            for ends in (network.from_bus, network.to_bus):
                owned_w[region_at[ends.item(line)]] += weight * flow_w.item(line) / 2
        return owned_w

    return _with_room(border, terms, number, known, at_owners_w)


def _line_prices(terms: Terms, number: int, known: KnownGrid) -> tuple[FloatArray, list[tuple[str, FloatArray]]]:
    """Return the shadow price on each line of joined regions, and the part of each loss zone with its region."""
    rehearsed = known.latest[number]
    network = rehearsed.grid.network
    cleared = terms.intervals[number]
    position = {branch: line for line, branch in enumerate(network.branch_ids)}
    sums = FlowSums.of(network.sums, network.branch_ids).dense_matrix(network.branch_count)
    line_price = np.zeros(network.branch_count)
    own_prices = []
    for row, row_price in zip(terms.networks[cleared.network].rows, cleared.row_prices, strict=True):
        for gate, weight in known.gates_of(number, row.name) if row_price else ():
            price = weight * (row_price << PRICE_BITS)
            if gate.is_line:
                line_price[position[gate.branch]] += price
            elif gate.owner == SHARED:
                line_price += price * sums[gate.line]
            elif rehearsed.losses is not None and rehearsed.loss_rows is not None:
                zone = rehearsed.loss_rows.names.index(row.name)
                of_zone = price * rehearsed.losses.slopes(network.branch_count)[zone]
                line_price += of_zone
                own_prices.append((rehearsed.zone_owners[zone], of_zone))
    return line_price, own_prices
