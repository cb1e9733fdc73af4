"""Applies the changes on a region's chain to the grid of genesis, and checks them.

All validators of the region do this with the same data, so they skip the same changes. A part that loses its last line
to the boundary becomes an island with its own balance and price. Its first bus is then published as a boundary bus.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable, Mapping, MutableMapping, Sequence
from dataclasses import astuple, dataclass, field, replace

import numpy as np

from coordinator.interval.statements.grids import BranchChange, BranchModel, GridChange, Limits
from coordinator.interval.validator.changed_public import are_valid, ends_of_links, ends_of_ties
from coordinator.market.coupling.wire import integers
from gridaccord_base.text import suggestion
from topology.ac.feeder_flow import ONE_PU
from topology.ac.feeder_state import PLAUSIBLE_PU
from topology.ac.feeder_switching import FeederBranch, branches_of, buses_behind_heads, rewired
from topology.contingencies import Security, stated_joints
from topology.dc import RESISTANCE_LIMIT, SUSCEPTANCE_LIMIT_W_PER_RAD, DcNetwork
from topology.errors import GridError
from topology.feeder_model import FEEDER_LIMIT, PER_POSITION, Feeder
from topology.grid import ELECTRICITY, Terminal, load_site, stated_terminals
from topology.region_files import MOST_ELEMENTS, encode_region
from topology.regions import Interconnection, RegionGrid
from topology.units import UNLIMITED_W

NEW = MOST_ELEMENTS
"""New buses and branches have this position, because no region knows how many the others have added."""
_TERMINAL_W_PER_RAD = 10**9
"""Nothing injects at the terminal of a stated loss, so any usual susceptance serves."""
_NO_LIMITS = Limits(-UNLIMITED_W, UNLIMITED_W, -UNLIMITED_W, UNLIMITED_W)


@dataclass(frozen=True, slots=True)
class Line:
    """A branch inside a region."""

    model: BranchModel
    limits: Limits
    in_service: bool = True


@dataclass(frozen=True, slots=True)
class ChangedGrid:
    """A region's grid after some changes. `grid` is the very object of genesis if its network is the same.

    `lines` includes the branches that are out of service. `ties` and `links` have the new limits at the region's ends.
    `skipped` has the reason for each change that does not fit, by its name. `feeders` have the new branches, reactive
    power and voltages. `grid` lacks these, because all that the region publishes follows from it. `feeder_branches` has
    the AC models of branches, also of those that are out of service.
    """

    grid: RegionGrid
    lines: Mapping[str, Line]
    ties: Mapping[str, Limits]
    links: Mapping[str, Limits]
    skipped: Mapping[str, str]
    feeders: tuple[Feeder, ...] = ()
    feeder_branches: Mapping[str, FeederBranch] = field(default_factory=dict)


def lines_of(network: DcNetwork) -> dict[str, Line]:
    """Return the branches of a network by their ids."""
    security, buses, lines = network.security, network.bus_ids, {}
    for place, name in enumerate(network.branch_ids):
        near, far = int(network.from_bus[place]), int(network.to_bus[place])
        resistance = 0 if network.resistance is None else int(network.resistance[place])
        model = BranchModel(
            buses[near],
            buses[far],
            round(int(network.susceptance_w_per_rad[place]) * network.angle_scale(near)),
            int(network.shift_flow_w[place]),
            resistance,
            security is not None and bool(security.can_fail[place]),
            is_signed=resistance < 0,
        )
        columns = (network.flow_min_w, network.flow_max_w)
        columns_after = columns if security is None else (security.flow_min_w, security.flow_max_w)
        lines[name] = Line(model, Limits(*(int(column[place]) for column in (*columns, *columns_after))))
    return lines


def changed_grid(first: RegionGrid, public: Interconnection, changes: Sequence[GridChange]) -> ChangedGrid:
    """Return the grid of genesis, `first`, after these changes. A change applies as a whole or not at all."""
    draft, skipped = _Draft(first, public), {}
    for change in changes:
        try:
            draft.apply(change)
        except GridError as error:
            skipped[change.name] = str(error)
    feeders, _ = _switched(draft.feeders, draft.feeder_branches, draft.lines)
    grid = draft.grid() if changes else first
    return ChangedGrid(grid, draft.lines, draft.ties, draft.links, skipped, feeders, draft.feeder_branches)


def with_feeders(grid: RegionGrid, feeders: tuple[Feeder, ...]) -> RegionGrid:
    """Return a grid with these feeders. It is the same object if it has them already."""
    return grid if feeders is grid.network.feeders else replace(grid, network=replace(grid.network, feeders=feeders))


def with_dc_losses(grid: RegionGrid) -> RegionGrid:
    """Return the grid as regions cleared it before protocol version 6, without the AC losses of feeders."""
    return with_feeders(grid, tuple(replace(feeder, has_ac_losses=False) for feeder in grid.network.feeders))


class _Draft:
    """A region's grid while changes are applied to it."""

    def __init__(self, first: RegionGrid, public: Interconnection) -> None:
        network, self._first = first.network, first
        self._first_lines = lines_of(network)
        self._tie_ends, self._link_ends = ends_of_ties(public), ends_of_links(public)
        self._foreign_buses = {*public.boundary_ids, *network.conversions.ids} - {*network.bus_ids}
        self._carriers = dict(zip(network.bus_ids, network.carriers, strict=True))
        tied = np.intersect1d(
            np.concatenate([public.tie_from, public.tie_to]), np.flatnonzero(public.boundary_region == first.index)
        )
        connected = (*network.from_bus, *network.to_bus, *first.boundary[tied - public.offsets[first.index]])
        self._scales = {network.bus_ids[bus]: network.angle_scale(bus) for bus in connected}
        """The scale of the angles at each bus that has ever had a branch (see `topology.susceptances`)."""
        self.lines = dict(self._first_lines)
        self.feeders = network.feeders
        """The feeders with the branches of genesis, so that a bus keeps its data while it is cut off."""
        self.feeder_branches = branches_of(network.feeders)
        self.ties: dict[str, Limits] = {}
        self.links: dict[str, Limits] = {}
        self._terminals: list[Terminal] = []
        """Those of the feeders that were admitted since genesis."""

    def apply(self, change: GridChange) -> None:
        """Apply a change, or raise GridError and leave the draft as it is."""
        source = f"change {change.name}"
        if change.lost_w:
            self._widen_losses(source, *change.lost_w)
            return
        carriers, scales, lines, ties = (
            ChainMap({}, self._carriers),
            ChainMap({}, self._scales),
            ChainMap({}, self.lines),
            {},
        )
        feeder_branches = dict(self.feeder_branches)
        for bus in change.buses:
            if bus in carriers or bus in self._foreign_buses:
                raise GridError(source, f"bus {bus}", "this name is taken", "choose another name")
            carriers[bus] = ELECTRICITY
        for branch in change.branches:
            if branch.id in self._tie_ends:
                ties[branch.id] = self._tie_limits(source, branch)
                continue
            lines[branch.id] = _changed_line(source, branch, lines)
            model = lines[branch.id].model
            before = feeder_branches.get(branch.id)
            if before or {model.from_bus, model.to_bus} & buses_behind_heads(self.feeders):
                feeder_branches[branch.id] = _feeder_branch(source, self.feeders, branch, model, before)
            if branch.model is not None:
                self._connect(source, f"branch {branch.id}", branch.model, carriers, scales)
        for name, limits in change.links:
            own = [link for link, ends in self._link_ends.items() if self._first.index in ends]
            if name not in own:
                raise _unknown(source, "", "link", name, own)
            _check_limits(source, f"link {name}", limits)
        if change.rewires_feeders:
            _check_heads(source, self.feeders, feeder_branches, lines)
        if change.changes_feeders:
            self.feeders = _changed_feeders(source, self.feeders, change)
        self._carriers |= carriers.maps[0]
        self._scales |= scales.maps[0]
        self.lines |= lines.maps[0]
        self.feeder_branches = feeder_branches
        self.ties |= ties
        self.links |= dict(change.links)

    def _widen_losses(self, source: str, head: str, least_w: int, most_w: int) -> None:
        """Let the terminals at a feeder's head lose at least this much (see `topology.feeder_outages`)."""
        if head not in self._carriers:
            raise _unknown(source, "", "bus", head, self._carriers)
        if self._first.network.security is None or not -UNLIMITED_W < least_w <= 0 <= most_w < UNLIMITED_W:
            raise GridError(source, f"bus {head}", "the region cannot secure these losses", "admit the feeder again")
        scale = self._scales.setdefault(head, self._first.network.angle_scale(0))
        for terminal, lost_w in zip(stated_terminals(head), (most_w, least_w), strict=True):
            if terminal.id not in self.lines:
                self._terminals.append(terminal)
                self._carriers[terminal.id] = ELECTRICITY
                self._scales[terminal.id] = scale
                model = BranchModel(terminal.id, head, round(_TERMINAL_W_PER_RAD * scale), 0, 0, False)
                self.lines |= dict.fromkeys(terminal.branches, Line(model, _NO_LIMITS))
            flow_w = max(self.lines[terminal.id].model.shift_flow_w, lost_w, key=abs)
            for branch, shift_w in zip(terminal.branches, (flow_w, -flow_w), strict=True):
                line = self.lines[branch]
                self.lines[branch] = replace(line, model=replace(line.model, shift_flow_w=shift_w))

    def _tie_limits(self, source: str, branch: BranchChange) -> Limits:
        where = f"tie-line {branch.id}"
        if self._first.index not in self._tie_ends[branch.id]:
            raise GridError(source, where, "it does not end in this region", "ask the regions at its ends")
        if branch.limits is None or branch.model is not None or branch.in_service is not None:
            raise GridError(source, where, "only its ratings can change", "switch it with the transaction `tie_outage`")
        _check_limits(source, where, branch.limits)
        return branch.limits

    def _connect(
        self,
        source: str,
        where: str,
        model: BranchModel,
        carriers: Mapping[str, str],
        scales: MutableMapping[str, float],
    ) -> None:
        """Check the ends and the electrical data of a branch, and give both ends the same scale."""
        ends = model.from_bus, model.to_bus
        for bus in ends:
            if bus not in carriers:
                raise _unknown(source, where, "bus", bus, carriers)
        if ends[0] == ends[1] or carriers[ends[0]] != carriers[ends[1]]:
            raise GridError(source, where, "it must join two buses of one carrier", "correct its ends")
        scale, *others = {scales[bus] for bus in ends if bus in scales} or {self._first.network.angle_scale(0)}
        if others:
            raise GridError(source, where, "it joins islands whose reactances differ too much", "use a new consortium")
        is_in_range = 0 < abs(round(model.susceptance_w_per_rad / scale)) < SUSCEPTANCE_LIMIT_W_PER_RAD
        resistance = abs(model.resistance) if model.is_signed else model.resistance
        if not (is_in_range and abs(model.shift_flow_w) <= UNLIMITED_W and 0 <= resistance < RESISTANCE_LIMIT):
            raise GridError(source, where, "its impedance or phase shift is out of range", "give them in per unit")
        scales.update(dict.fromkeys(ends, scale))

    def grid(self) -> RegionGrid:
        """Return the grid. Old buses keep their places, and new ones follow."""
        first, network = self._first, self._network()
        _, references = np.unique(network.components, return_index=True)
        islands = np.delete(references, network.components[first.boundary])
        position = dict(zip(first.network.branch_ids, first.branches.tolist(), strict=True))
        grid = replace(
            first,
            network=network,
            boundary=np.concatenate([first.boundary, islands]),
            buses=np.pad(first.buses, (0, network.bus_count - len(first.buses)), constant_values=NEW),
            branches=integers(position.get(name, NEW) for name in network.branch_ids),
        )
        return first if encode_region(grid) == encode_region(first) else grid

    def _network(self) -> DcNetwork:
        before, place = self._first.network, {bus: place for place, bus in enumerate(self._carriers)}
        lines = {name: line for name, line in self.lines.items() if line.in_service}
        # No current is known in a part that is cut off from its head, so the ratings limit its active power.
        for name, cut_off in _switched(self.feeders, self.feeder_branches, self.lines)[1].items():
            if lines[name].limits.max_w > cut_off.rating_va:
                rated = replace(lines[name].limits, min_w=-cut_off.rating_va, max_w=cut_off.rating_va)
                lines[name] = replace(lines[name], limits=rated)
        models = [line.model for line in lines.values()]
        limits = np.array([astuple(line.limits) for line in lines.values()], dtype=np.int64).reshape(-1, 4).T
        # A susceptance that has not changed is taken as it is, because scaling it back and forth could round it.
        kept = {
            name: (label, susceptance)
            for name, label, susceptance in zip(
                before.branch_ids, before.branch_labels, before.susceptance_w_per_rad, strict=True
            )
            if self.lines[name].model == self._first_lines[name].model
        }
        derived = [
            kept.get(name)
            or (
                f"branch {name} ({one.from_bus}-{one.to_bus})",
                round(one.susceptance_w_per_rad / self._scales[one.from_bus]),
            )
            for name, one in zip(lines, models, strict=True)
        ]
        can_fail = np.array([one.can_fail for one in models], dtype=np.bool_)
        return replace(
            before,
            bus_ids=tuple(place),
            carriers=tuple(self._carriers.values()),
            angle_scales=tuple(self._scales.get(bus, 1.0) for bus in place) if before.angle_scales else (),
            branch_ids=tuple(lines),
            branch_labels=tuple(label for label, _ in derived),
            from_bus=integers(place[one.from_bus] for one in models),
            to_bus=integers(place[one.to_bus] for one in models),
            susceptance_w_per_rad=integers(susceptance for _, susceptance in derived),
            shift_flow_w=integers(one.shift_flow_w for one in models),
            flow_min_w=limits[0],
            flow_max_w=limits[1],
            security=None if before.security is None else Security(can_fail, limits[2], limits[3]),
            resistance=None if before.resistance is None else integers(one.resistance for one in models),
            terminals=(*before.terminals, *self._terminals),
            joint_outages=(*before.joint_outages, *stated_joints(self._terminals)),
        )


def _feeder_branch(
    source: str, feeders: Sequence[Feeder], branch: BranchChange, model: BranchModel, before: FeederBranch | None
) -> FeederBranch:
    """Return the AC model of a branch after a change. `model` is its new DC model."""
    where = f"branch {branch.id}"
    admittances = branch.admittances or (before.admittances if before and branch.model is None else None)
    rating_va = before.rating_va if before and branch.rating_va is None else branch.rating_va
    if not branch.in_feeder or admittances is None or rating_va is None:
        problem = "it belongs to a feeder, and the change lacks its AC model"
        raise GridError(source, where, problem, "without that, and with `voltage`, feeders stay as they are")
    for bus in sorted({model.from_bus, model.to_bus}.difference(*(feeder.bus_ids for feeder in feeders))):
        raise GridError(source, where, f"it joins a feeder to bus {bus}, which lies in none", "correct its ends")
    if max(map(abs, admittances)) >= FEEDER_LIMIT or not any(admittances[4:]) or not 0 < rating_va <= UNLIMITED_W:
        raise GridError(source, where, "its impedance, ratio or rating is out of range", "correct it")
    return FeederBranch(model.from_bus, model.to_bus, admittances, rating_va)


def _switched(
    feeders: tuple[Feeder, ...], branches: Mapping[str, FeederBranch], lines: Mapping[str, Line]
) -> tuple[tuple[Feeder, ...], dict[str, FeederBranch]]:
    """Return the feeders that the branches in service make, and the branches that are in service but in none."""
    closed = {name: one for name, one in branches.items() if name not in lines or lines[name].in_service}
    if closed != branches_of(feeders):
        feeders = rewired(feeders, closed)
    inside = {name for feeder in feeders for name in feeder.branch_ids}
    return feeders, {name: one for name, one in closed.items() if name not in inside}


def _check_heads(
    source: str, feeders: tuple[Feeder, ...], branches: Mapping[str, FeederBranch], lines: Mapping[str, Line]
) -> None:
    """Raise GridError if a part would hang on several heads. The market could not keep its voltages."""
    outside = {bus for one in _switched(feeders, branches, lines)[1].values() for bus in (one.from_bus, one.to_bus)}
    if heads := sorted(outside - buses_behind_heads(feeders)):
        raise GridError(source, "", f"a feeder would join the heads {' and '.join(heads)}", "open one of its branches")


def _check_taps(source: str, feeders: Sequence[Feeder], change: GridChange) -> None:
    taps = {tap.branch: tap for feeder in feeders for tap in feeder.taps}
    for branch, thousandths in change.taps:
        if (tap := taps.get(branch)) is None:
            raise _unknown(source, "", "tap changer on the branch", branch, taps)
        position = thousandths / PER_POSITION
        lowest = tap.position(tap.lowest)
        highest = tap.position(tap.highest)
        is_between_steps = tap.notch == PER_POSITION and (thousandths - tap.start) % tap.notch
        if is_between_steps or not lowest <= position <= highest:
            problem = f"its tap changer has no position {position:g}"
            raise GridError(source, f"branch {branch}", problem, f"give one from {lowest:g} to {highest:g}")


def _changed_feeders(source: str, feeders: Sequence[Feeder], change: GridChange) -> tuple[Feeder, ...]:
    _check_taps(source, feeders, change)
    heads = {feeder.bus_ids[0] for feeder in feeders}
    for bus, voltage_pu in change.heads:
        if bus not in heads:
            raise _unknown(source, "", "feeder with the head", bus, sorted(heads))
        if abs(voltage_pu / ONE_PU - 1) >= PLAUSIBLE_PU:
            raise GridError(source, f"bus {bus}", "its voltage is out of range", "give it in per unit, such as 1.02")
    changed = tuple(
        replace(
            feeder,
            held_pu=dict(change.heads).get(feeder.bus_ids[0], feeder.held_pu),
            fixed_var=feeder.fixed_var.copy(),
            var_per_w=feeder.var_per_w.copy(),
        )
        for feeder in feeders
    )
    place_of = {bus: (feeder, place) for feeder in changed for place, bus in enumerate(feeder.bus_ids) if place}
    for entry in change.reactive:
        if entry.bus not in place_of:
            raise _unknown(source, "", "feeder with the bus", entry.bus, place_of)
        if max(abs(entry.fixed_var), abs(entry.var_per_w)) >= FEEDER_LIMIT:
            raise GridError(source, f"bus {entry.bus}", "its reactive power is out of range", "correct it")
        feeder, place = place_of[entry.bus]
        feeder.fixed_var[place] = entry.fixed_var
        feeder.var_per_w[place] = entry.var_per_w
        if (site := load_site(entry.bus)) in place_of:
            feeder.var_per_w[place_of[site][1]] = entry.var_per_w
    return changed


def _changed_line(source: str, branch: BranchChange, lines: Mapping[str, Line]) -> Line:
    before = lines.get(branch.id)
    if before is None:
        if branch.model is None or branch.limits is None:
            raise _unknown(source, "", "branch", branch.id, lines)
        before = Line(branch.model, branch.limits)
    if branch.limits is not None:
        _check_limits(source, f"branch {branch.id}", branch.limits)
    in_service = before.in_service if branch.in_service is None else branch.in_service
    return Line(branch.model or before.model, branch.limits or before.limits, in_service)


def _check_limits(source: str, where: str, limits: Limits) -> None:
    if not are_valid(limits):
        raise GridError(source, where, "its limits allow no flow, or are out of range", "correct them")


def _unknown(source: str, where: str, kind: str, name: str, known: Iterable[str]) -> GridError:
    return GridError(source, where, f"the region has no {kind} {name}", suggestion(name, known).removeprefix("; "))
