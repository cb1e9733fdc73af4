"""Finds out whether a unit or a store can keep its own rules, whatever the market does."""

from __future__ import annotations

import numpy as np

from coordinator.market.errors import InfeasibleError
from coordinator.scheduling.model import SECONDS_PER_HOUR, Assets, CommitmentError, Store, Unit
from coordinator.scheduling.programs.formulation import Terms
from coordinator.scheduling.programs.solver import Program
from coordinator.scheduling.programs.store_rows import recorded_stores
from coordinator.scheduling.programs.unit_rows import UnitColumns, can_follow, possible_states


def add_store(program: Program, store: Store, duration_s: int) -> list[Terms]:
    """Add a store that keeps its limits in all intervals to a program, and return its power in each."""
    count = len(store.inflow_w)
    weight_h = np.full(count, duration_s / SECONDS_PER_HOUR)
    columns = recorded_stores(program, Assets(count, duration_s, (), (store,)), count, weight_h)
    return [columns.power(number, 0) for number in range(count)]


def is_possible(unit: Unit, count: int, duration_s: int) -> bool:
    """Return whether a unit can keep its own rules."""
    least, most = possible_states(unit, count)
    if can_follow(unit, tuple((most if unit.before.on else least).astype(bool).tolist())):
        return True
    UnitColumns(program := Program(), unit, count, duration_s, None, 0.0)
    return _is_solvable(program)


def check_possible(assets: Assets) -> None:
    """Raise CommitmentError, which names a unit or store, if it cannot keep its rules whatever the market does."""
    for unit in assets.units:
        if not is_possible(unit, assets.count, assets.duration_s):
            remedy = "check its state before the day, minimum times and ramps against its series"
            raise CommitmentError(f"unit {unit.name} cannot keep its own rules; {remedy}")
    for store in assets.stores:
        add_store(program := Program(), store, assets.duration_s)
        if not _is_solvable(program):
            remedy = "give it more power to charge, or check its first and its lowest energy"
            raise CommitmentError(f"store {store.name} cannot keep the energy that it must have; {remedy}")


def _is_solvable(program: Program) -> bool:
    try:
        program.relaxed()
    except InfeasibleError:
        return False
    return True
