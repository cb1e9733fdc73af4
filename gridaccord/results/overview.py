"""Reads the figures of a run from its stored tables."""

from __future__ import annotations

from math import nan
from pathlib import Path

import pandas as pd
import pyarrow.parquet as pq

from gridaccord.figures.overview import Overview
from gridaccord.figures.totals import totals_of
from gridaccord.results.tables import FOLDER, PRODUCTION, PRODUCTION_FIGURES
from topology.arrays import FloatArray
from topology.series import SECONDS_PER_HOUR


def read_table(run: Path, name: str, *columns: str) -> pd.DataFrame:
    """Return some columns of a table. Raises OSError, KeyError, ArrowException."""
    frame: pd.DataFrame = pq.read_table(run / FOLDER / f"{name}.parquet", columns=list(columns)).to_pandas()
    return frame


def _has(run: Path, name: str) -> bool:
    return (run / FOLDER / f"{name}.parquet").is_file()


def run_overview(run: Path) -> Overview:
    """Return the figures of a run. No total is known if the verification has found the run incomplete."""
    hours = (
        read_table(run, "intervals", "interval", "duration_s").set_index("interval")["duration_s"] / SECONDS_PER_HOUR
    )
    if _has(run, "figures"):
        rows = read_table(run, "figures", "interval", "region", "figure", "value", "unit")
        currency = rows["unit"][rows["figure"] == "total_cost"].iloc[0]
        values = {str(name): cells.to_numpy() for name, cells in rows.groupby("figure", sort=False)["value"]}
    else:
        rows, values = _of_release_0_5(run, hours)
        currency = "EUR"
    rows = rows.dropna(subset="region").rename(columns={"figure": "quantity"})
    columns = pd.MultiIndex.from_frame(rows[["quantity", "region"]].drop_duplicates())
    regions = rows.pivot(index="interval", columns=["quantity", "region"], values="value").reindex(hours.index)
    totals = totals_of(values)
    if _has(run, "failures") and "complete" in set(read_table(run, "failures", "check")["check"]):
        totals = dict.fromkeys(totals, nan)
    return Overview(currency, hours, regions.reindex(columns=columns), totals)


def _of_release_0_5(run: Path, hours: pd.Series[float]) -> tuple[pd.DataFrame, dict[str, FloatArray]]:
    """Return the regions' rows and all values, as far as tables without the table `figures` have them."""

    def weighted(table: str, column: str) -> FloatArray:
        rows = read_table(run, table, "interval", column)
        return (rows[column].astype(float) * rows["interval"].map(hours).astype(float)).to_numpy()

    values = {name: weighted("intervals", one.name) for name, one in zip(PRODUCTION_FIGURES, PRODUCTION, strict=True)}
    regions = read_table(run, "regions", "interval", "region", "lmp_weighted_eur_per_mwh")
    values["demand_mwh"] = weighted("regions", "demand_mw")
    values["lmp_weighted"] = regions.pop("lmp_weighted_eur_per_mwh").to_numpy(float)
    rows = pd.concat(regions.assign(figure=name, value=values[name]) for name in ("demand_mwh", "lmp_weighted"))
    profits = pd.Series(weighted("dispatch", "profit_eur_per_h"))
    values["unit_profits"] = pd.Series([profits.sum(min_count=1)]).to_numpy()
    binding = [read_table(run, name, "interval") for name in ("outages", "limits") if _has(run, name)]
    binding.append(read_table(run, "flows", "interval", "binding").query("binding"))
    values["congested_hours"] = hours[hours.index.isin(pd.concat(binding)["interval"])].to_numpy()
    for table, name in (("emissions", "co2_t"), ("stores", "missing_mwh"), ("stores", "spilled_mwh")):
        if _has(run, table):
            values[name] = read_table(run, table, name)[name].to_numpy()
    return rows, values


def production_totals(run: Path) -> dict[str, float | None]:
    """Return the total of each figure under its key, or None if it is unknown."""
    return run_overview(run).keyed_totals
