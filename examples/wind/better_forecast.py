"""Shows what a better forecast is worth: the wind is the same in every case, and only its forecast improves."""

from pathlib import Path
from shutil import copytree
from tempfile import TemporaryDirectory

import pandas as pd

import gridaccord as ga

GRID = Path(__file__).parent / "grid"
forecast, actual = (pd.read_csv(GRID / name, index_col="time") for name in ("series.csv", "actual.csv"))
error = forecast[actual.columns] - actual

found = {}
for share in (1.0, 0.5, 0.0):
    with TemporaryDirectory() as folder:
        copytree(GRID, folder, dirs_exist_ok=True)
        forecast.assign(**(actual + share * error)).to_csv(Path(folder) / "series.csv")
        found[f"{share:.0%} of the error"] = ga.Study(folder, day_ahead=True).simulate().totals
shown = ["planned_cost", "production_cost", "shed_mwh", "quick_starts", "co2_t"]
print(pd.DataFrame(found).loc[shown].round().astype(int))
