"""Writes some days of RTS-GMLC in its own layout, so that Prescient and GridAccord read the same files.

Real time has hours. Its wind is the mean of the published five minutes, and all else is as forecast. Units begin in the
state of the first hour of PLEXOS's published solution.
"""

from __future__ import annotations

import shutil
from datetime import date, timedelta
from pathlib import Path

import numpy as np
import pandas as pd

FIRST_DAY = date(2020, 7, 5)
HOURS_BEFORE = 168
_DATE = ["Year", "Month", "Day"]


def plexos(repository: Path, table: str) -> pd.DataFrame:
    """Return a table of PLEXOS's day-ahead solution with all lines, such as `cost`. It has a column for each unit."""
    folder = repository / "RTS_Data/FormattedData/PLEXOS/PLEXOS_Solution/DAY_AHEAD Solution Files/allTX"
    return pd.read_csv(folder / f"PLEXOS_DA_solution_{table}.csv", index_col="time")


def write_days(
    repository: Path, folder: Path, days: int, *, has_reserves: bool, has_real_wind: bool, first_day: date = FIRST_DAY
) -> Path:
    """Write the tables and the series of these days and of one more. Return the folder of the tables."""
    given, source = repository / "RTS_Data", folder / "SourceData"
    shutil.copytree(given / "SourceData", source, ignore=shutil.ignore_patterns("HR_data", "*.md"))
    settings = pd.read_csv(source / "simulation_objects.csv", index_col=0, dtype=str)
    settings.loc["Period_Resolution", "REAL_TIME"] = "3600"
    settings.to_csv(source / "simulation_objects.csv")
    pointers = pd.read_csv(source / "timeseries_pointers.csv")
    if not has_reserves:
        pointers = pointers[pointers["Category"] != "Reserve"]
        (source / "reserves.csv").unlink()
    pointers.to_csv(source / "timeseries_pointers.csv", index=False)
    file_of = {file.name.lower(): file for file in (given / "timeseries_data_files").glob("*/*.csv")}
    for target in (source / name for name in set(pointers["Data File"])):
        name = target.name.lower()
        name = name if has_real_wind and "wind" in name else name.replace("real_time", "day_ahead")
        target.parent.mkdir(parents=True, exist_ok=True)
        _hours(pd.read_csv(file_of[name]), first_day, days + 1).to_csv(target, index=False)
    is_on, power_mw = (plexos(repository, table).iloc[0] for table in ("commitment", "generation"))
    pd.DataFrame([(2 * is_on - 1) * HOURS_BEFORE, power_mw]).to_csv(source / "initial_status.csv", index=False)
    return source


def keep_spinning_reserves(source: Path) -> None:
    """Remove regulation and flexible ramping from written tables. Each area keeps its spinning reserve."""
    reserves = pd.read_csv(source / "reserves.csv", index_col="Reserve Product")
    removed = reserves.index[~reserves.index.str.startswith("Spin")]
    reserves.drop(removed).to_csv(source / "reserves.csv")
    pointers = pd.read_csv(source / "timeseries_pointers.csv")
    pointers[~pointers["Object"].isin(removed)].to_csv(source / "timeseries_pointers.csv", index=False)


def _hours(table: pd.DataFrame, first_day: date, days: int) -> pd.DataFrame:
    dates = pd.to_datetime(table[_DATE]).dt.date
    table = table[(dates >= first_day) & (dates < first_day + timedelta(days))]
    if "Period" not in table:
        return table
    hour = np.ceil(table["Period"] * 24 / table["Period"].max()).astype(int)
    return table.assign(Period=hour).groupby([*_DATE, "Period"], as_index=False).mean().round(6)
