"""Small studies from rows, and their adequacy in this process."""

import pandas as pd

from coordinator.scheduling.stage import quiet
from gridaccord import Study
from gridaccord.studies.adequacy.sampling import assess
from gridaccord.studies.tasks.options import TaskOptions

COLUMNS = {
    "buses": "id area",
    "units": "id bus max_mw outage_rate repair_h",
    "branches": "id from_bus to_bus rating_a_mw outage_rate repair_h outage_group",
    "links": "id from_bus to_bus min_mw max_mw efficiency outage_rate repair_h",
    "stores": "id bus max_mwh charge_mw discharge_mw initial_mwh charge_efficiency discharge_efficiency inflow_mw",
    "interfaces": "id branch min_mw max_mw",
}
CONSTANTS = {"units": {"min_mw": 0}, "branches": {"resistance_pu": 0, "reactance_pu": 0.1}}


def frames(series, step="h", buses=("aa",), **tables):
    """Return the tables of a case. A row may lack its last `COLUMNS`."""
    case = {
        name: pd.DataFrame([dict(zip(COLUMNS[name].split(), row, strict=False)) for row in rows]).assign(
            **CONSTANTS.get(name, {})
        )
        for name, rows in {"buses": buses, **tables}.items()
    }
    table = pd.DataFrame(series)
    return case | {"series": table.set_axis(pd.date_range("2030-01-01", periods=len(table), freq=step, tz="UTC"))}


def adequacy(source, samples=2, *, say=quiet, resume=False, **options):
    study = source if isinstance(source, Study) else Study(source)
    return assess(study.scenario, study.case, samples, TaskOptions(say, workers=1, resume=resume), **options)


def figures(result):
    """Return all that each sample has found, without the effort."""
    return result.samples.drop(columns="cleared_intervals")


def two_towns():
    return frames(
        {"demand:a": [60, 90, 70], "demand:b": [80, 40, 90]},
        buses=["aa", "bb"],
        units=[("coal", "a", 150, 0.2, 2), ("gas", "b", 100, 0.3, 3)],
        branches=[("tie", "a", "b", 30, 0.1, 2)],
    )
