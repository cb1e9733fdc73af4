"""Show the random market of a seed, its result, its optimum and its violations."""

import argparse

import pandas as pd

from tests.gridaccord.markets.commitment.days.drawing import random_days
from tests.gridaccord.markets.commitment.days.optimum import optimum
from tests.gridaccord.markets.commitment.days.properties import violations
from tests.gridaccord.markets.commitment.days.studies import study_of, tables_of

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("seed", type=int)
parser.add_argument("frames", nargs="*", default=["dispatch", "prices", "stored"], help="frames of the result")
arguments = parser.parse_args()
days = random_days(arguments.seed)
print(f"{days.mode}, {days.count} intervals of {days.step_h} h, {days.foreseen} of them before the first surprise")
print("outages:", days.surprises.outages, "withheld:", days.surprises.withheld, "errors:", days.surprises.drawn_errors)
for store in (store for store in days.stores if store.kind != "storage"):
    print(store.resource, "at", store.bus, store.keys)
result = study_of(days).simulate()
tables = tables_of(days) | {"optimum of the forecast": optimum(days).dispatch}
for name, table in (tables | {name: getattr(result, name) for name in arguments.frames}).items():
    numbered = table.reset_index(drop=True) if isinstance(table.index, pd.DatetimeIndex) else table
    print(f"\n{name}\n{numbered.round(6).to_string()}")
print("", *violations(days, result) or ["no violations"], sep="\n")
