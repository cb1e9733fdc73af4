"""The numeric tables of MATPOWER's case format, and the names of their columns (MATPOWER manual, appendix B)."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import numpy as np

from topology.arrays import FloatArray
from topology.errors import GridError


def _numbered(names: str, first: int = 1) -> dict[str, int]:
    return {name: number for number, name in enumerate(names.split(), first)}


INDEX_FUNCTIONS = {
    "idx_bus": _numbered("PQ PV REF NONE")
    | _numbered("BUS_I BUS_TYPE PD QD GS BS BUS_AREA VM VA BASE_KV ZONE VMAX VMIN LAM_P LAM_Q MU_VMAX MU_VMIN"),
    "idx_gen": _numbered("GEN_BUS PG QG QMAX QMIN VG MBASE GEN_STATUS PMAX PMIN")
    | _numbered("MU_PMAX MU_PMIN MU_QMAX MU_QMIN", 22)
    | _numbered("PC1 PC2 QC1MIN QC1MAX QC2MIN QC2MAX RAMP_AGC RAMP_10 RAMP_30 RAMP_Q APF", 11),
    "idx_brch": _numbered("F_BUS T_BUS BR_R BR_X BR_B RATE_A RATE_B RATE_C TAP SHIFT BR_STATUS")
    | _numbered("PF QF PT QT MU_SF MU_ST", 14)
    | _numbered("ANGMIN ANGMAX", 12)
    | _numbered("MU_ANGMIN MU_ANGMAX", 20),
    "idx_cost": _numbered("PW_LINEAR POLYNOMIAL") | _numbered("MODEL STARTUP SHUTDOWN NCOST COST"),
}
"""The constants that each of MATPOWER's index functions returns, in its order. Columns are counted from 1."""
WIDTH = {"bus": 13, "gen": 10, "branch": 13, "gencost": 5, "dcline": 17, "dclinecost": 5, "if.map": 2, "if.lims": 3}
"""The number of columns that each table needs."""
RESERVE_FIELDS = tuple(f"reserves.{name}" for name in ("zones", "req", "cost", "qty"))
_COLUMN = {
    "bus": INDEX_FUNCTIONS["idx_bus"],
    "gen": INDEX_FUNCTIONS["idx_gen"],
    "branch": INDEX_FUNCTIONS["idx_brch"],
    "gencost": INDEX_FUNCTIONS["idx_cost"],
    "dcline": _numbered("F_BUS T_BUS BR_STATUS PF PT QF QT VF VT PMIN PMAX QMINF QMAXF QMINT QMAXT LOSS0 LOSS1")
    | _numbered("MU_PMIN MU_PMAX MU_QMINF MU_QMAXF MU_QMINT MU_QMAXT", 18),
    "dclinecost": INDEX_FUNCTIONS["idx_cost"],
    "if.map": _numbered("ifnum branchidx"),
    "if.lims": _numbered("ifnum lower upper"),
}


@dataclass(frozen=True)
class Table:
    """One numeric table of the file. Rows are counted from 1."""

    source: str
    name: str
    values: FloatArray

    def __len__(self) -> int:
        return len(self.values)

    def error(self, row: int, problem: str, remedy: str) -> GridError:
        return GridError(self.source, f"mpc.{self.name} row {row}", problem, remedy)

    def column(self, name: str, infinite: bool = False) -> list[float]:
        """Return the values of a column. Raise GridError for NaN, and for infinity unless `infinite` is True."""
        values = self.values[:, _COLUMN[self.name][name] - 1]
        wrong = np.isnan(values) if infinite else ~np.isfinite(values)
        if wrong.any():
            row = int(wrong.argmax())
            raise self.error(row + 1, f"{name} is {values[row]}", "give a finite number")
        return list(map(float, values))

    def optional(self, name: str) -> list[float | None]:
        """Return the values of a column that the market does not need. None stands for one that is not finite."""
        values = dict(self.named_columns()).get(name, np.full(len(self), np.nan))
        return [value if math.isfinite(value) else None for value in values.tolist()]

    def named_columns(self) -> Iterator[tuple[str, FloatArray]]:
        names = {number: name for name, number in _COLUMN[self.name].items()}
        return ((names.get(number, f"column {number}"), values) for number, values in enumerate(self.values.T, 1))

    def ids(self, name: str) -> list[str]:
        """Return the values of a column of whole numbers, as text."""
        values = self.column(name)
        for row, value in enumerate(values, start=1):
            if not value.is_integer():
                raise self.error(row, f"{name} is {value}", "give a whole number")
        return [str(int(value)) for value in values]

    def limits(self, unlimited_mw: float) -> Iterable[tuple[float, float]]:
        """Return PMIN and PMAX of each row, with `unlimited_mw` in place of infinity."""
        given = [self.column(name, infinite=True) for name in ("PMIN", "PMAX")]
        low, high = np.nan_to_num(given, posinf=unlimited_mw, neginf=-unlimited_mw).tolist()
        return zip(low, high, strict=True)


def table_of(source: str, name: str, values: FloatArray | None) -> Table:
    """Return a table, which is empty if the file does not have it. Raise GridError if columns are missing."""
    table = Table(source, name, np.zeros((0, WIDTH[name])) if values is None or not values.size else values)
    if table.values.shape[1] < WIDTH[name]:
        raise table.error(1, f"has {table.values.shape[1]} columns instead of {WIDTH[name]}", "complete the rows")
    return table
