"""The YAML file with which an operator changes its grid, and its conversion to the integers of the DC model."""

from __future__ import annotations

import cmath
import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import astuple, replace
from typing import Annotated, Literal

from pydantic import AliasChoices, AwareDatetime, Field, model_validator

from coordinator.interval.statements.grids import (
    ID_BYTES_MAX,
    NAME_BYTES_MAX,
    BranchChange,
    BranchModel,
    Limits,
    ReactiveChange,
)
from coordinator.interval.validator.changed_grid import ChangedGrid, lines_of
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict
from gridaccord_base.text import suggestion
from topology.ac.feeder_switching import FeederBranch, buses_behind_heads
from topology.dc_builder import build_dc_network
from topology.feeder_model import PER_POSITION, PU_BITS
from topology.grid import ELECTRICITY, Branch, Bus, Convention, Grid
from topology.regions import Interconnection
from topology.units import RATIO_BITS, UNLIMITED_W, W_PER_MW, watts

_MOST_MW = 10**7
Id = Annotated[str, Field(min_length=1, max_length=ID_BYTES_MAX // 4)]
Rating = Annotated[float, Field(ge=0, le=_MOST_MW)] | Literal["unlimited"]
Power = Annotated[float, Field(ge=-_MOST_MW, le=_MOST_MW)]
PerUnit = Annotated[float, Field(ge=-1000, le=1000)]


class BranchEntry(Strict):
    """A new branch, or new data of a branch or tie-line. The keys are columns of `branches.csv`."""

    id: Id
    """The branch. A tie-line takes only ratings."""
    in_service: bool | None = None
    """`false` is an outage."""
    rating_a_mw: Rating | None = Field(default=None, validation_alias=AliasChoices("rating_a_mw", "rating_mw"))
    """The normal rating, which also replaces limits on the angle. In a feeder of `voltage`, it limits the current."""
    rating_c_mw: Rating | None = None
    """The emergency rating. By default it keeps its ratio to the normal one."""
    reverse_rating_a_mw: Rating | None = None
    """The normal rating towards `from_bus`, if it differs."""
    reverse_rating_c_mw: Rating | None = None
    """The emergency rating towards `from_bus`, if it differs."""
    from_bus: Id | None = None
    """With `to_bus`, it makes a new branch, which needs an impedance and `rating_a_mw`."""
    to_bus: Id | None = None
    """The other end of a new branch."""
    resistance_pu: PerUnit | None = None
    """The resistance. It is replaced together with the next three keys."""
    reactance_pu: PerUnit | None = None
    """The reactance, which a new resistance needs too."""
    tap: Annotated[float, Field(ge=0.01, le=100)] = 1.0
    """The off-nominal turns ratio."""
    shift_deg: Annotated[float, Field(ge=-180, le=180)] = 0.0
    """The phase shift."""

    @model_validator(mode="after")
    def _is_complete(self) -> BranchEntry:
        given = {key for key in self.model_fields_set if getattr(self, key) is not None}
        if given == {"id"}:
            raise ValueError(f"branch {self.id} has no change; give in_service, a rating or an impedance")
        for keys, needed in (
            ({"from_bus", "to_bus"}, {"from_bus", "to_bus", "resistance_pu", "reactance_pu", "rating_a_mw"}),
            ({"resistance_pu", "reactance_pu", "tap", "shift_deg"}, {"resistance_pu", "reactance_pu"}),
        ):
            if keys & given and (missing := sorted(needed - given)):
                raise ValueError(f"branch {self.id} has {min(keys & given)}, so it also needs {', '.join(missing)}")
        return self


class LinkEntry(Strict):
    """New limits of a controllable link. With both at 0, the link is out of service."""

    id: Id
    """The link. One between regions keeps the limits of both ends."""
    min_mw: Power
    """The lowest flow."""
    max_mw: Power
    """The highest flow."""

    @property
    def limits(self) -> Limits:
        return Limits(*(watts(self.min_mw), watts(self.max_mw)) * 2)


class ReactiveEntry(Strict):
    """All reactive demand of a bus in a feeder: a fixed part, and a part for each MW that its loads take."""

    bus: Id
    """The bus."""
    fixed_mvar: Power = 0.0
    """The fixed part, which replaces that of its units too."""
    mvar_per_mw: Annotated[float, Field(ge=-4, le=4)]
    """The part that follows its loads."""

    @property
    def change(self) -> ReactiveChange:
        return ReactiveChange(self.bus, -watts(self.fixed_mvar), round(self.mvar_per_mw * (1 << RATIO_BITS)))


class HeadEntry(Strict):
    """The voltage at the head of feeders."""

    bus: Id
    """The head."""
    voltage_pu: PerUnit
    """Its voltage."""

    @property
    def change(self) -> tuple[str, int]:
        return self.bus, round(self.voltage_pu * (1 << PU_BITS))


class TapEntry(Strict):
    """The real position of a tap changer in a feeder."""

    branch: Id
    """The transformer."""
    position: Annotated[float, Field(ge=-1000, le=1000)]
    """Its position as the change begins. It moves on from there."""

    @property
    def change(self) -> tuple[str, int]:
        return self.branch, round(self.position * PER_POSITION)


class ChangeFile(Strict):
    """A change of a region's grid. Without times, it holds from the first open interval on, and for ever."""

    name: Annotated[str, Field(min_length=1)]
    """The name by which you can replace the change."""
    start: AwareDatetime | None = Field(default=None, alias="from")
    """The first interval with the change. By default it is the first open one."""
    until: AwareDatetime | None = None
    """The first interval without the change."""
    buses: tuple[Id, ...] = ()
    """The names of new electric buses."""
    branches: tuple[BranchEntry, ...] = ()
    links: tuple[LinkEntry, ...] = ()
    reactive: tuple[ReactiveEntry, ...] = ()
    heads: tuple[HeadEntry, ...] = ()
    taps: tuple[TapEntry, ...] = ()
    base_mva: Annotated[float, Field(ge=0.001, le=10**6)] = 100.0
    """The base of the impedances."""
    convention: Convention | None = None
    """The DC model. It is required if a resistance, tap or shift makes the two differ."""

    @model_validator(mode="after")
    def _changes_each_once(self) -> ChangeFile:
        if len(self.name.encode()) > NAME_BYTES_MAX or not self.name.isprintable():
            raise ValueError(f"name: give one line of at most {NAME_BYTES_MAX} bytes")
        if not (self.buses or self.branches or self.links or self.reactive or self.heads or self.taps):
            raise ValueError("nothing changes; give buses, branches, links, reactive, heads or taps")
        ids = [*(f"bus {one}" for one in self.buses), *(f"branch {one.id}" for one in self.branches)]
        ids += [f"bus {entry.bus}" for entry in self.reactive] + [f"head {entry.bus}" for entry in self.heads]
        ids += [f"tap {entry.branch}" for entry in self.taps]
        ((name, count),) = Counter([*ids, *(f"link {one.id}" for one in self.links)]).most_common(1)
        if count > 1:
            raise ValueError(f"{name} is listed twice; merge the entries")
        return self

    def branch_changes(self, before: ChangedGrid, public: Interconnection) -> tuple[BranchChange, ...]:
        """Return the changes of branches, given the grid without them. Raises ConfigurationError, GridError."""
        limits = {name: line.limits for name, line in before.lines.items()} | _tie_limits(public) | {**before.ties}
        for name, branch in before.feeder_branches.items():
            if name in before.lines and limits[name].max_w > branch.rating_va:
                limits[name] = replace(limits[name], min_w=-branch.rating_va, max_w=branch.rating_va)
        return tuple(self._branch_change(entry, before, limits) for entry in self.branches)

    def _branch_change(self, entry: BranchEntry, before: ChangedGrid, limits: Mapping[str, Limits]) -> BranchChange:
        if entry.from_bus is not None and entry.id in limits:
            remedy = "give a new branch another id, or leave out from_bus and to_bus"
            raise ConfigurationError(f"branch {entry.id} exists already; {remedy}")
        if entry.from_bus is None and entry.id not in limits:
            raise ConfigurationError(f"the region has no branch {entry.id}{suggestion(entry.id, limits)}")
        model = None if entry.reactance_pu is None else self._model(entry, before)
        change = BranchChange(entry.id, entry.in_service, _limits(entry, limits.get(entry.id)), model)
        ends_in_feeder = {entry.from_bus, entry.to_bus} & buses_behind_heads(before.grid.network.feeders)
        is_in_feeder = ends_in_feeder or (entry.id in before.feeder_branches and entry.id in before.lines)
        return self._in_feeder(change, entry, before.feeder_branches.get(entry.id)) if is_in_feeder else change

    def _in_feeder(self, change: BranchChange, entry: BranchEntry, old: FeederBranch | None) -> BranchChange:
        """Return the change with its AC model. A rating limits the current, and the branch keeps its charging."""
        if (limits := change.limits) is not None:
            change = replace(change, rating_va=max(1, -limits.min_w, limits.max_w))
            if limits.min_w == -limits.max_w:
                change = replace(change, limits=replace(limits, min_w=-UNLIMITED_W, max_w=UNLIMITED_W))
        if change.model is not None:
            series_va = self.base_mva * W_PER_MW / complex(entry.resistance_pu or 0, entry.reactance_pu or 0)
            turns = cmath.rect((1 << PU_BITS) / entry.tap, -math.radians(entry.shift_deg))
            end_fine = old.admittances[2:4] if old else (0, 0)
            admittances = round(series_va.real), round(series_va.imag), *end_fine, round(turns.real), round(turns.imag)
            change = replace(change, admittances=admittances)
        return replace(change, in_feeder=True)

    def _model(self, entry: BranchEntry, before: ChangedGrid) -> BranchModel:
        """Return the branch as `init` would model it."""
        if self.convention is None and (entry.resistance_pu, entry.tap, entry.shift_deg) != (0, 1, 0):
            remedy = "add `convention: matpower` or `pglib`, as `gridaccord validate` shows for the case"
            raise ConfigurationError(f"branch {entry.id}: its model depends on the convention; {remedy}")
        branch = Branch(
            entry.id, "a", "b", entry.resistance_pu or 0, entry.reactance_pu or 0, entry.tap, entry.shift_deg
        )
        alone = Grid(self.name, self.base_mva, (Bus("a"), Bus("b")), (branch,), losses=True)
        model = lines_of(build_dc_network(alone, self.convention))[entry.id].model
        network, old = before.grid.network, before.lines.get(entry.id)
        if old is not None:
            return replace(model, from_bus=old.model.from_bus, to_bus=old.model.to_bus, can_fail=old.model.can_fail)
        is_electric = [network.carriers[bus] == ELECTRICITY for bus in network.from_bus]
        can_fail = network.security is not None and bool(network.security.can_fail[is_electric].all())
        can_fail |= network.secures_groups
        return replace(model, from_bus=entry.from_bus or "a", to_bus=entry.to_bus or "b", can_fail=can_fail)


def _tie_limits(public: Interconnection) -> dict[str, Limits]:
    normal, security = (public.tie_flow_min_w, public.tie_flow_max_w), public.tie_security
    columns = (*normal, *(normal if security is None else (security.flow_min_w, security.flow_max_w)))
    return {name: Limits(*map(int, row)) for name, *row in zip(public.tie_ids, *columns, strict=True)}


def _limits(entry: BranchEntry, before: Limits | None) -> Limits | None:
    """Return the new limits, or None if there are none. A rating holds in both directions, unless there are two."""
    forward = entry.rating_a_mw, entry.rating_c_mw
    reverse = (entry.reverse_rating_a_mw, entry.reverse_rating_c_mw)
    if {*forward, *reverse} == {None}:
        return None
    low, high, emergency_low, emergency_high = astuple(before) if before else (-UNLIMITED_W, UNLIMITED_W) * 2
    backward = (one if other is None else other for one, other in zip(forward, reverse, strict=True))
    back_w, emergency_back_w = _rated_w(-low, -emergency_low, *backward)
    high, emergency_high = _rated_w(high, emergency_high, *forward)
    return Limits(-back_w, high, -emergency_back_w, emergency_high)


def _rated_w(normal_w: int, emergency_w: int, normal: Rating | None, emergency: Rating | None) -> tuple[int, int]:
    """Return both limits in one direction. Without a new emergency rating, it keeps its ratio to the normal one."""
    new_w, new_emergency_w = (UNLIMITED_W if mw == "unlimited" else watts(mw or 0) for mw in (normal, emergency))
    if normal is None:
        return normal_w, emergency_w if emergency is None else new_emergency_w
    if emergency is None and normal_w < emergency_w == UNLIMITED_W:  # The line is not monitored.
        return new_w, UNLIMITED_W
    if emergency is None:
        has_ratio = 0 < normal_w <= emergency_w < UNLIMITED_W
        new_emergency_w = min(new_w * emergency_w // normal_w, UNLIMITED_W) if has_ratio else new_w
    return new_w, new_emergency_w
