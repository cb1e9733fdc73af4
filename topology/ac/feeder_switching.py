"""Builds feeders anew from their own buses after switching. A region can do this without its case, and in integers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from topology.ac.feeders import hanging_parts
from topology.arrays import IntArray
from topology.feeder_model import Feeder

Admittances = tuple[int, int, int, int, int, int]
"""The real and the imaginary part of a branch's `series_va`, `end_fine` and `turns`, as in `Feeder`."""


class FeederBranch(NamedTuple):
    """The AC model of a branch."""

    from_bus: str
    to_bus: str
    admittances: Admittances
    rating_va: int


def branches_of(feeders: Sequence[Feeder]) -> dict[str, FeederBranch]:
    """Return the branches of these feeders by their ids."""
    branches = {}
    for feeder in feeders:
        admittances = np.vstack([feeder.series_va, feeder.end_fine, feeder.turns]).T.tolist()
        for place, name in enumerate(feeder.branch_ids):
            from_bus, to_bus = (feeder.bus_ids[bus] for bus in feeder.ends[:, place])
            branches[name] = FeederBranch(from_bus, to_bus, tuple(admittances[place]), int(feeder.rating_va[place]))
    return branches


def buses_behind_heads(feeders: Sequence[Feeder]) -> set[str]:
    return {bus for feeder in feeders for bus in feeder.bus_ids[1:]}


def rewired(feeders: Sequence[Feeder], branches: Mapping[str, FeederBranch]) -> tuple[Feeder, ...]:
    """Return the feeders that these branches make of the same buses. Each part that hangs on one head is a feeder."""
    number_of = {bus: number for number, bus in enumerate(dict.fromkeys(bus for one in feeders for bus in one.bus_ids))}
    ends = np.array([(number_of[one.from_bus], number_of[one.to_bus]) for one in branches.values()], dtype=np.int64)
    behind = buses_behind_heads(feeders)
    is_head = np.array([bus not in behind for bus in number_of])
    bus_ids = list(number_of)
    named = list(branches.items())
    return tuple(
        _joined(feeders, tuple(bus_ids[bus] for bus in buses), dict(named[branch] for branch in inside))
        for buses, inside in hanging_parts(ends.reshape(-1, 2), is_head)
    )


def _joined(feeders: Sequence[Feeder], bus_ids: tuple[str, ...], branches: Mapping[str, FeederBranch]) -> Feeder:
    """Return one feeder. Each bus brings its data and its controls from the feeder that had it."""
    place_of = {bus: place for place, bus in enumerate(bus_ids)}
    origin_of = {bus: (one, place) for one in feeders for place, bus in enumerate(one.bus_ids) if bus in place_of}
    origins = [origin_of[bus] for bus in bus_ids]

    def of_buses(field: str) -> IntArray | None:
        """Return None if no bus behind the head has the field. Otherwise, those without it have zeros."""
        columns = [None if (rows := getattr(one, field)) is None else rows[..., place] for one, place in origins]
        known = next((column for column in columns[1:] if column is not None), None)
        return None if known is None else np.stack([0 * known if one is None else one for one in columns], axis=-1)

    fields = ("shunt_fine", "limit_pu", "fixed_var", "var_per_w", "load_model", "guessed_minimum_pu")
    series_va, end_fine, turns = np.split(np.array([one.admittances for one in branches.values()], dtype=np.int64).T, 3)
    taps = ((tap, one.bus_ids[tap.bus]) for one in feeders for tap in one.taps if tap.branch in branches)
    inverters = ((inverter, one.bus_ids[inverter.bus]) for one in feeders for inverter in one.inverters)
    return replace(
        origins[0][0],
        bus_ids=bus_ids,
        branch_ids=tuple(branches),
        ends=np.array([(place_of[one.from_bus], place_of[one.to_bus]) for one in branches.values()], dtype=np.int64).T,
        series_va=series_va,
        end_fine=end_fine,
        turns=turns,
        rating_va=np.array([one.rating_va for one in branches.values()], dtype=np.int64),
        taps=tuple(tap._replace(bus=place_of[bus]) for tap, bus in taps if bus in place_of),
        inverters=tuple(inverter._replace(bus=place_of[bus]) for inverter, bus in inverters if bus in place_of),
        **dict[str, Any]({field: of_buses(field) for field in fields}),
    )
