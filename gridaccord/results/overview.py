"""Reads the figures of a run from its stored tables."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from math import nan
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from actors.cluster.settings import SIMULATED_NOTE
from coordinator.interval.chain.hub_books import HubIntervals
from gridaccord.audit.run_ledgers import complete_chains
from gridaccord.figures.overview import Overview
from gridaccord.figures.totals import totals_of
from gridaccord.results.table_files import FOLDER
from gridaccord.results.tables import PRODUCTION, PRODUCTION_FIGURES
from gridaccord.scenario.reading import read_scenario
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError
from topology.arrays import FloatArray
from topology.series import SECONDS_PER_HOUR

ReadTable = Callable[[str], pa.Table | None]
"""Returns the table of a name, if the run has it."""


def read_table(run: Path, name: str, *columns: str) -> pd.DataFrame:
    """Return some columns of a table. Raises OSError, KeyError, ArrowException."""
    frame: pd.DataFrame = pq.read_table(run / FOLDER / f"{name}.parquet", columns=list(columns)).to_pandas()
    return frame


def run_overview(run: Path) -> Overview:
    """Return the figures of a run. Raises OSError, KeyError, ArrowException."""
    files = {file.stem: file for file in (run / FOLDER).glob("*.parquet")}
    overview = overview_of(lambda name: pq.read_table(files[name]) if name in files else None)
    return overview if "figures" in files else replace(overview, currency=_asset(run) or overview.currency)


def notes_on_defaults(run: Path) -> list[Diagnostic]:
    """Return the defaults and assumptions that have changed the results of a run, although users may not know them."""
    with suppress(GridAccordError):
        scenario = read_scenario(run / "scenario.yaml")
        return [*scenario.devices.notes_on_defaults, *([SIMULATED_NOTE] if scenario.cluster.is_simulated else [])]
    return []


def _asset(run: Path) -> str | None:
    """Return the market's asset, which the tables of release 0.5.0 lack. The folder of a node has no scenario."""
    with suppress(GridAccordError):
        return read_scenario(run / "scenario.yaml").market.asset
    with suppress(GridAccordError):
        return HubIntervals.of(complete_chains(run).hub.view()).parameters.asset
    return None


def overview_of(read: ReadTable) -> Overview:
    """Return the figures in a run's tables. No total is known if the verification has found the run incomplete."""
    hours = _frame(read, "intervals", "interval", "duration_s").set_index("interval")["duration_s"] / SECONDS_PER_HOUR
    if figures := read("figures"):
        rows = figures.to_pandas()
        currency = rows["unit"][rows["figure"] == "total_cost"].iloc[0]
        values = {str(name): cells.to_numpy() for name, cells in rows.groupby("figure", sort=False)["value"]}
    else:
        rows, values = _of_release_0_5(read, hours)
        currency = "EUR"
    rows = rows.dropna(subset="region").rename(columns={"figure": "quantity"})
    columns = pd.MultiIndex.from_frame(rows[["quantity", "region"]].drop_duplicates())
    regions = rows.pivot(index="interval", columns=["quantity", "region"], values="value").reindex(hours.index)
    totals = totals_of(values)
    if (failures := read("failures")) and "complete" in failures["check"].to_pylist():
        totals = dict.fromkeys(totals, nan)
    return Overview(currency, hours, regions.reindex(columns=columns), totals)


def _frame(read: ReadTable, name: str, *columns: str) -> pd.DataFrame:
    if (table := read(name)) is None:
        raise FileNotFoundError(f"{FOLDER}/{name}.parquet: the table is missing; write it with `gridaccord report`")
    frame: pd.DataFrame = table.select(columns).to_pandas()
    return frame


def _of_release_0_5(read: ReadTable, hours: pd.Series[float]) -> tuple[pd.DataFrame, dict[str, FloatArray]]:
    """Return the regions' rows and all values, as far as tables without the table `figures` have them."""

    def weighted(table: str, column: str) -> FloatArray:
        rows = _frame(read, table, "interval", column)
        return np.asarray(rows[column].to_numpy(float) * hours.reindex(rows["interval"]).to_numpy(float))

    values = {name: weighted("intervals", one.name) for name, one in zip(PRODUCTION_FIGURES, PRODUCTION, strict=True)}
    regions = _frame(read, "regions", "interval", "region", "lmp_weighted_eur_per_mwh")
    values["demand_mwh"] = weighted("regions", "demand_mw")
    values["lmp_weighted"] = regions.pop("lmp_weighted_eur_per_mwh").to_numpy(float)
    rows = pd.concat(regions.assign(figure=name, value=values[name]) for name in ("demand_mwh", "lmp_weighted"))
    values["unit_profits"] = np.array([pd.Series(weighted("dispatch", "profit_eur_per_h")).sum(min_count=1)])
    binding = [_frame(read, name, "interval") for name in ("outages", "limits") if read(name)]
    binding.append(_frame(read, "flows", "interval", "binding").query("binding"))
    values["congested_hours"] = np.asarray(hours[hours.index.isin(pd.concat(binding)["interval"])], np.float64)
    for name, column in (("emissions", "co2_t"), ("stores", "missing_mwh"), ("stores", "spilled_mwh")):
        if table := read(name):
            values[column] = table[column].to_numpy()
    return rows, values


def production_totals(run: Path) -> dict[str, float | None]:
    """Return the total of each figure under its key, or None if it is unknown."""
    return run_overview(run).keyed_totals
