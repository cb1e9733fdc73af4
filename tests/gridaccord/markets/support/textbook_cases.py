"""Builds the tables of small markets whose results follow by hand."""

import pandas as pd

import gridaccord as ga
from gridaccord.studies.sweep.columns import table_of
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.support import hour
from topology.csv_folder import write_csv_folder


def market(demand_mw, units, line_mw=None, series=None, **tables):
    """`units` has the bus, the limits and the coefficients of each unit. The line joins the first two buses."""
    columns = ["bus", "min_mw", "max_mw", "c0", "c1", "c2"]
    given = pd.DataFrame([(*row, 0)[:6] for row in units.values()], list(units), columns)
    tables |= {"units": given[columns[:3]], "cost_polynomials": given[columns[3:]]}
    tables["buses"] = pd.DataFrame({"area": "z", "demand_mw": list(demand_mw.values())}, list(demand_mw))
    if line_mw:
        line = dict(zip(("from_bus", "to_bus"), demand_mw, strict=False)) | {"rating_a_mw": line_mw}
        tables["branches"] = pd.DataFrame(line | {"resistance_pu": 0, "reactance_pu": 0.1}, ["line"])
    if series:
        tables["series"] = pd.DataFrame(series).rename(hour).rename_axis("time").reset_index()
    return tables


def folder_of(tables, tmp_path):
    write_csv_folder(ga.Study(tables).case, tmp_path / "case")
    return tmp_path / "case"


def rows(study, **parameters):
    plan = ga.make_sweep("test", study, {key.replace("__", "."): values for key, values in parameters.items()})
    return table_of(plan, [run_combination(one, one.scenario.read_case()) for one in plan.combinations]).to_pylist()


BEHIND_LINE = market(
    {"north": 0, "south": 0},
    {"coal": ("north", 0, 500, 0, 20), "gas": ("south", 0, 300, 0, 90)},
    100,
    {"demand:south": ([60] * 4 + [140] * 4) * 3},
)
BATTERY = ga.Battery(name="b", bus="south", power_mw=40, energy_mwh=160, initial=0)
