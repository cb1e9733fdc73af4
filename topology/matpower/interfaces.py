"""Reads the interface flow limits of a case file. `mpc.if.map` lists the branches, and `mpc.if.lims` the limits."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Container, Iterator, Sequence

from gridaccord_base.diagnostics import Diagnostic
from topology import codes
from topology.grid import Interface
from topology.matpower.tables import Table


def read_interfaces(members: Table, limits: Table, branch_count: int, kept: Container[str]) -> tuple[Interface, ...]:
    """Return the interfaces that have limits. A negative branch number counts the flow in the opposite direction.

    `kept` has the branches that are not dropped together with an isolated bus.
    """
    weights: dict[str, Counter[str]] = {}
    for row, (name, number) in enumerate(zip(members.ids("ifnum"), map(int, members.ids("branchidx")), strict=True), 1):
        if not 1 <= abs(number) <= branch_count:
            raise members.error(row, f"there is no branch {abs(number)}", f"give a row from 1 to {branch_count}")
        if str(abs(number)) in kept:
            weights.setdefault(name, Counter())[str(abs(number))] += 1 if number > 0 else -1
    lows, highs = (limits.column(name, infinite=True) for name in ("lower", "upper"))
    return tuple(
        Interface(
            name,
            tuple((branch, float(weight)) for branch, weight in weights.get(name, {}).items()),
            None if low == -math.inf else low,
            None if high == math.inf else high,
        )
        for name, low, high in zip(limits.ids("ifnum"), lows, highs, strict=True)
    )


def interface_warnings(members: Table, interfaces: Sequence[Interface]) -> Iterator[Diagnostic]:
    """Yield what a user should know about the interfaces of a file."""
    limited = [one.id for one in interfaces]
    if limited:
        problem = "[interface|interfaces] of mpc.if [is|are] enforced, as after toggle_iflims"
        yield codes.FORMAT_CONVENTION.counted(problem, limited)
    if unused := [name for name in dict.fromkeys(members.ids("ifnum")) if name not in limited]:
        problem = "[interface|interfaces] without a row in mpc.if.lims [is|are] ignored"
        yield codes.UNUSED_RECORD.counted(problem, unused)
