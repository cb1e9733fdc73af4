"""What a case file holds beside the DC market: reactive data, rules of commitment, and all that is not used."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import numpy as np

from topology.account import Account, Known, Use
from topology.csv_folder.commitment import rules_remedies
from topology.grid import BusData, Grid, ReactiveData, UnitData, UnitRules
from topology.matpower.tables import Table

_REGULATED_BUS_TYPES = ("2", "3")
_COSTS = Known("MODEL NCOST COST column*")
_COLUMNS = {
    "bus": Known("BUS_* PD QD GS BS BASE_KV VMAX VMIN", "VM VA ZONE LAM_? MU_*"),
    "gen": Known("GEN_* PG QG QM?? VG PM?? RAMP_30", "MBASE RAMP_* APF MU_*", "PC? QC*"),
    "branch": Known("?_BUS BR_* RATE_? TAP SHIFT ANGM??", "PF QF PT QT MU_*"),
    "gencost": Known(f"{_COSTS.used} STARTUP SHUTDOWN"),
    "dcline": Known("?_BUS BR_STATUS PF PM?? LOSS?", "PT MU_*", "QF QT VF VT QM*"),
    "dclinecost": _COSTS,
    "if.map": Known("ifnum branchidx"),
    "if.lims": Known("ifnum lower upper"),
}
_FIELDS = Known(
    no_effect="version areas *_name gentype genfuel",
    changes_power="A N busdc convdc branchdc dcbus dcconv dcbranch storage switch bus3p",
)
"""`A` and `N` add constraints and costs. The others are elements that extensions of the format add."""


def account_of(tables: Iterable[Table], other_fields: Iterable[str]) -> Account:
    account = Account()
    for table in tables:
        rows = np.array([f"row {row}" for row in range(1, len(table) + 1)])
        given = {name: rows[values != 0].tolist() for name, values in table.named_columns()}
        account.add_table(f"mpc.{table.name}", rows.tolist(), given, _COLUMNS[table.name])
    for name in other_fields:
        account.add(_FIELDS.use_of(name) or Use.UNUSED, "fields in the file", "", [f"mpc.{name}"])
    return account


def reactive_of(bus: Table, gen: Table, branch: Table) -> ReactiveData:
    """Raises GridError."""
    ids = bus.ids("BUS_I")
    regulated = {name for name, kind in zip(ids, bus.ids("BUS_TYPE"), strict=True) if kind in _REGULATED_BUS_TYPES}
    buses = map(BusData, bus.column("QD"), bus.column("BS"), bus.column("VMIN"), bus.column("VMAX"))
    given = map(UnitData, gen.column("VG"), gen.column("QMIN", infinite=True), gen.column("QMAX", infinite=True))
    units = {}
    for row, (at, unit, mvar) in enumerate(zip(gen.ids("GEN_BUS"), given, gen.column("QG"), strict=True), 1):
        if unit.min_mvar > unit.max_mvar:
            raise gen.error(row, "QMIN is above QMAX", "correct one of them")
        units[f"gen{row}"] = unit if at in regulated else UnitData.fixed(mvar)
    if not any(gen.column("QMIN", infinite=True) + gen.column("QMAX", infinite=True)):
        units.clear()  # Files for DC studies fill these columns with zeros.
    charging_pu = {str(row): value for row, value in enumerate(branch.column("BR_B"), 1)}
    return ReactiveData(dict(zip(ids, buses, strict=True)), units, charging_pu)


def rules_of(gen: Table, gencost: Table, grid: Grid, account: Account) -> Iterator[UnitRules]:
    """Yield the rules of the units that have a cost of starting or stopping, or a ramp."""
    ramps, starts, stops = gen.optional("RAMP_30"), gencost.optional("STARTUP"), gencost.optional("SHUTDOWN")
    for unit in grid.resources:
        row = int(unit.id.removeprefix("gen")) - 1
        ramp, start, stop = ((values[row] or 0.0) if values else 0.0 for values in (ramps, starts, stops))
        ramp_mw_per_h, start_costs = 2 * ramp or None, ((0.0, start),) if start else ()
        rules = UnitRules(unit.id, 0.0, 0.0, ramp_mw_per_h, ramp_mw_per_h, stop_cost=stop, start_costs=start_costs)
        if rules != UnitRules(unit.id) and unit.in_service:
            if any(rules_remedies(rules, unit)):
                account.add(Use.UNUSED, "ramps and start costs that are negative, or belong to a load", "", [unit.id])
            else:
                yield rules
