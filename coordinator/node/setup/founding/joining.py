"""Joins the public parts of all regions into one interconnection, without floating point.

Both regions describe a tie-line or link, and must agree. Each part numbers its links and sums in its own way, so
joining also renumbers them in the boundary equivalents and in the private grids.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.coupling.wire import integers, parse
from coordinator.node.setup.founding.parts import Joint, Link, PublicGrid, TieLine
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.contingencies import JointOutage, Security
from topology.dc import FlowSum
from topology.region_files import check_same_cut
from topology.regions import Interconnection, RegionGrid
from topology.units import UNLIMITED_W, W_PER_MW

_ROUNDING_BITS = 30
"""Files with another base power round differently. Two values are equal if they differ by 1, plus this tiny share."""
_NOT_COMPARED = ("position", "label")
_REMEDIES = {
    "from_region": "both grid files need the same direction, so swap its ends in one, and prepare that part again",
    "susceptance_w_per_rad": "correct its impedance in one grid file; if the files have different formats, set"
    " `intervals.convention` in the terms",
}
_RENAME = "`rename_branches` and `rename_links` in a region's file give the agreed ids"


def join_grids(grids: Sequence[PublicGrid]) -> tuple[Interconnection, tuple[bytes, ...]]:
    """Return the interconnection and the boundary equivalents, with the regions in this order.

    Raises ConfigurationError if two parts contradict each other, and ProtocolError for a damaged equivalent.
    """
    number = {grid.region: place for place, grid in enumerate(grids)}
    for grid in grids:
        if (grid.has_security, grid.has_losses) != (grids[0].has_security, grids[0].has_losses):
            problem = f"regions {grids[0].region} and {grid.region} differ about outages or losses"
            raise ConfigurationError(f"{problem}; both must prepare their parts again")
    ties = _agreed("tie-line", {grid.region: grid.ties for grid in grids})
    links = _agreed("link", {grid.region: grid.links for grid in grids})
    sums = _joined_sums(grids)
    messages = [parse(pb.BoundaryEquivalent, bytes.fromhex(one.equivalent), number[one.region]) for one in grids]
    position = _boundary_positions(grids, messages, ties)
    whole = Interconnection(
        region_names=tuple(number),
        boundary_ids=tuple(position),
        offsets=np.cumsum([0, *(len(message.boundary_bus) for message in messages)]).astype(np.int64),
        tie_ids=tuple(tie.id for tie in ties),
        tie_labels=tuple(tie.label for tie in ties),
        tie_from=integers([position[tie.from_bus] for tie in ties]),
        tie_to=integers([position[tie.to_bus] for tie in ties]),
        tie_susceptance_w_per_rad=integers([tie.susceptance_w_per_rad for tie in ties]),
        tie_shift_flow_w=integers([tie.shift_flow_w for tie in ties]),
        tie_flow_min_w=integers([tie.flow_min_w for tie in ties]),
        tie_flow_max_w=integers([tie.flow_max_w for tie in ties]),
        link_ids=tuple(link.id for link in links),
        link_owners=tuple(link.owner for link in links),
        link_from_region=integers([number[link.from_region] for link in links]),
        link_to_region=integers([number[link.to_region] for link in links]),
        link_min_w=integers([link.min_w for link in links]),
        link_max_w=integers([link.max_w for link in links]),
        tie_security=_security(ties) if grids[0].has_security else None,
        tie_resistance=integers([tie.resistance or 0 for tie in ties]) if grids[0].has_losses else None,
        sums=sums,
        joint_outages=_joined_outages(grids),
        shared_outages=_agreed_shared_outages(grids, messages),
        shared_terminals=tuple(dict.fromkeys(terminal for grid in grids for terminal in grid.shared_terminals)),
        named_outages=tuple(sorted({name for grid in grids for name in grid.named_outages})),
    )
    equivalents = tuple(_renumbered(message, grid, whole) for message, grid in zip(messages, grids, strict=True))
    return whole, equivalents


def _agreed[JointT: Joint](kind: str, described: Mapping[str, Sequence[JointT]]) -> list[JointT]:
    """Return each tie-line or link once, as the region at its from-end describes it."""
    by_id = {region: {one.id: one for one in own} for region, own in described.items()}
    found: dict[str, JointT] = {}
    for region, own in described.items():
        for one in own:
            other = one.to_region if region == one.from_region else one.from_region
            if other not in by_id or region not in (one.from_region, one.to_region):
                problem = f"region {region} says that it joins {one.from_region} and {one.to_region}"
                raise ConfigurationError(f"{kind} {one.id}: {problem}; correct the areas in its grid file")
            if one.id not in by_id[other]:
                raise ConfigurationError(f"{kind} {one.id}: {_lacking(one, region, other, described[other])}")
            _compare(kind, {region: one, other: by_id[other][one.id]})
            if region == one.from_region and found.setdefault(one.id, one) is not one:
                problem = f"regions {found[one.id].from_region} and {region} use this id for different {kind}s"
                raise ConfigurationError(f"{kind} {one.id}: {problem}; {_RENAME}")
    return sorted(found.values(), key=lambda one: one.position)


def _lacking(one: Joint, region: str, other: str, others: Iterable[Joint]) -> str:
    problem = f"region {region} has it, but region {other} does not"
    for tie in others:
        if isinstance(tie, TieLine) and isinstance(one, TieLine) and {*_buses(tie)} == {*_buses(one)}:
            return f"{problem}; {other} has {tie.id} between the same buses, and {_RENAME}"
    return f"{problem}; both grid files need it in service, with the same id"


def _buses(tie: TieLine) -> tuple[str, str]:
    return tie.from_bus, tie.to_bus


def _compare(kind: str, descriptions: Mapping[str, Joint]) -> None:
    one, *others = descriptions.values()
    for other in others:
        for key in type(one).model_fields:
            if key not in _NOT_COMPARED and not _is_same(getattr(one, key), getattr(other, key)):
                values = (f"{_shown(key, getattr(own, key))} in region {name}" for name, own in descriptions.items())
                remedy = _REMEDIES.get(key, "agree on one value, correct the grid file, and prepare that part again")
                raise ConfigurationError(f"{kind} {one.id}: {_shown_key(key)} is {', but '.join(values)}; {remedy}")


def _is_same(value: object, other: object) -> bool:
    if type(value) is int and type(other) is int:
        return abs(value - other) <= 1 + (abs(value) >> _ROUNDING_BITS)
    return value == other


def _shown_key(key: str) -> str:
    names = {"flow_min_w": "the lower limit", "flow_max_w": "the upper limit", "shift_flow_w": "the phase shift's flow"}
    return names.get(key) or key.removesuffix("_per_rad").removesuffix("_w").replace("_", " ")


def _shown(key: str, value: object) -> str:
    if not (isinstance(value, int) and key.endswith(("_w", "_w_per_rad"))):
        return str(value)
    unit = "MW" if key.endswith("_w") else "MW/rad"
    return "unlimited" if abs(value) == UNLIMITED_W else f"{value / W_PER_MW:.12g} {unit}"


def _boundary_positions(
    grids: Sequence[PublicGrid], messages: Sequence[pb.BoundaryEquivalent], ties: Sequence[TieLine]
) -> dict[str, int]:
    region_of: dict[str, str] = {}
    for grid, message in zip(grids, messages, strict=True):
        for bus in message.boundary_bus:
            if bus in region_of:
                problem = f"is a boundary bus of both region {region_of[bus]} and region {grid.region}"
                raise ConfigurationError(f"bus {bus}: {problem}; one of them must give its bus another id")
            region_of[bus] = grid.region
    for tie in ties:
        if tuple(map(region_of.get, _buses(tie))) != (tie.from_region, tie.to_region):
            raise ConfigurationError(f"tie-line {tie.id}: does not end at boundary buses; prepare both parts again")
    return {bus: place for place, bus in enumerate(region_of)}


def _security(ties: Sequence[TieLine]) -> Security:
    return Security(
        np.array([bool(tie.can_fail) for tie in ties], dtype=np.bool_),
        integers([tie.emergency_min_w or 0 for tie in ties]),
        integers([tie.emergency_max_w or 0 for tie in ties]),
    )


def _joined_sums(grids: Sequence[PublicGrid]) -> tuple[FlowSum, ...]:
    """Return the limits on sums of flows. Each region contributes the terms that it knows."""
    found: dict[str, FlowSum] = {}
    first: dict[str, str] = {}
    for grid in grids:
        for one in grid.sums:
            known = found.get(one.label, one)
            first.setdefault(one.label, grid.region)
            weights = dict(zip(known.branches, known.weights, strict=False))
            terms = zip(one.branches, one.weights, strict=False)
            agree = [weights.setdefault(branch, weight) == weight for branch, weight in terms]
            if not all(agree) or (one.min_w, one.max_w) != (known.min_w, known.max_w):
                problem = f"regions {first[one.label]} and {grid.region} give it different limits or weights"
                raise ConfigurationError(f"{one.label}: {problem}; agree on them, or give it two names")
            found[one.label] = replace(known, branches=tuple(weights), weights=tuple(weights.values()))
    return tuple(found.values())


def _joined_outages(grids: Sequence[PublicGrid]) -> tuple[JointOutage, ...]:
    """Return the outages of several tie-lines. Each region contributes the tie-lines that it knows."""
    failing: dict[str, dict[str, None]] = {}
    for grid in grids:
        for outage in grid.joint_outages:
            failing.setdefault(outage.name, {}).update({tie: None for choice in outage.choices for tie in choice})
    return tuple(JointOutage(name, (tuple(ties),)) for name, ties in failing.items())


def _agreed_shared_outages(
    grids: Sequence[PublicGrid], messages: Sequence[pb.BoundaryEquivalent]
) -> tuple[JointOutage, ...]:
    """Return the shared outages. The region of each failing terminal must describe them in the same way."""
    pairs = zip(grids, messages, strict=True)
    grid_at = {bus: grid for grid, message in pairs for bus in message.boundary_bus}
    for grid in grids:
        for terminal in grid.shared_terminals:
            other = grid_at.get(terminal.bus)
            outages = {outage for outage in grid.shared_outages if terminal.id in outage.choices[0]}
            if other is None or terminal not in other.shared_terminals or not outages <= {*other.shared_outages}:
                problem = f"region {grid.region} secures its outage, but the region of bus {terminal.bus} does not"
                remedy = "both need the same outage in `security`, and the same ids for its buses"
                raise ConfigurationError(f"{terminal.kind} {terminal.element}: {problem}; {remedy}")
    return tuple(dict.fromkeys(outage for grid in grids for outage in grid.shared_outages))


def _link_numbers(links: Sequence[Link], whole: Interconnection) -> dict[int, int]:
    return {link.position: whole.link_ids.index(link.id) for link in links}


def _renumbered(message: pb.BoundaryEquivalent, grid: PublicGrid, whole: Interconnection) -> bytes:
    message.scope.region = whole.region_names.index(grid.region)
    numbers = _link_numbers(grid.links, whole)
    for end in message.link_end:
        end.link = numbers.get(end.link, len(whole.link_ids))  # `PublicNetwork` refuses the number of an unknown link.
    width = len(message.boundary_bus)
    rows = {one.label: message.sum_row_fine[at * width : (at + 1) * width] for at, one in enumerate(grid.sums)}
    message.sum_row_fine[:] = [value for one in whole.sums for value in rows.get(one.label, [0] * width)]
    return message.SerializeToString(deterministic=True)


def fitted_grid(own: RegionGrid, public: PublicGrid, whole: Interconnection) -> RegionGrid:
    """Return a region's private grid with the numbers of the interconnection. Raises ConfigurationError, GridError."""
    stated = {(one.label, branch) for one in public.sums for branch in one.branches}
    foreign = {branch for one in whole.sums for branch in one.branches if (one.label, branch) not in stated}
    for branch in sorted(foreign.union(whole.tie_ids).intersection(own.network.branch_ids)):
        problem = f"another region uses the id of its branch {branch} for a tie-line or in an interface"
        raise ConfigurationError(f"region {own.name}: {problem}; rename it with `rename_branches`, and prepare again")
    numbers = _link_numbers(public.links, whole)
    fitted = replace(
        own,
        index=whole.region_names.index(public.region),
        network=replace(own.network, sums=whole.sums),
        link_ends=tuple(replace(end, link=numbers.get(end.link, -1)) for end in own.link_ends),
    )
    check_same_cut(fitted, whole, f"the private part of region {public.region}")
    return fitted
