"""Joins the loads of each bus of a pandapower network into one model of their dependence on the voltage."""

from __future__ import annotations

from collections.abc import Container, Iterable

import numpy as np

from gridaccord_base.grouping import grouped
from topology import codes
from topology.account import Use
from topology.grid import LoadModel
from topology.imports.draft import Draft
from topology.imports.pandapower_tables import Element

POWER_KINDS = ("load", "sgen", "storage", "motor", "ward", "xward", "asymmetric_load", "asymmetric_sgen")
"""pandapower adds these elements up to the demand of a bus."""


def add_load_models(draft: Draft, elements: Iterable[Element], varying_buses: Container[str]) -> None:
    """Add the models to a draft that has all its demand. `elements` are those of `POWER_KINDS` in service."""
    for bus, rows in grouped((row.text("bus"), row) for row in elements).items():
        model_of = {row.id: _model(row) for row in rows}
        dependent = [row for row in rows if any(model_of[row.id])]
        bidding = [row.id for row in dependent if row.id in draft.units]
        draft.account.add(Use.AC_ONLY, "dependence on voltage of controllable loads", "", bidding)
        if len(dependent) == len(bidding):
            continue
        models = {model for name, model in model_of.items() if name not in draft.units}
        if len(models) == 1:
            draft.add_load_model(bus, *models)
        else:
            parts_mva = [model_of[row.id].dependent_mva(_power_mva(row)) for row in dependent if row.id not in bidding]
            draft.add_load_model(bus, LoadModel.of(draft.demand_mva(bus), *np.sum(parts_mva, axis=0).tolist()))
            if bus in varying_buses:
                draft.account.add(Use.AC_ONLY, "changing mix of loads that depend on voltage, at buses", "", [bus])
        if len({*model_of.values()}) > 1:
            problem = "[bus keeps|buses keep] each element's dependence on voltage, while pandapower takes a mean"
            draft.note(problem, bus, codes.FORMAT_CONVENTION)


def _model(row: Element) -> LoadModel:
    """Files of pandapower 2 and 3.0 have the same percentages for active and reactive power."""
    return LoadModel(
        *(
            row.number(f"const_{part}_{power}_percent", row.number(f"const_{part}_percent", 0)) / 100
            for power in "pq"
            for part in "iz"
        )
    )


def _power_mva(row: Element) -> complex:
    return complex(row.number("p_mw"), row.number("q_mvar", 0)) * row.number("scaling", 1)
