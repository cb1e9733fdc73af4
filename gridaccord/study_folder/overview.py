"""The figures of a stored study that `report` and `compare` show. They need only its smallest tables."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

from actors.fleet.area_price import PricedDemand, weighted_lmp
from gridaccord.study_folder.folder import RESUME, StudyFolder, StudyFolderError
from gridaccord_base.stamps import Format

LEAST_SHADOW_PRICE_PER_MWH = 1e-6


@dataclass(frozen=True)
class Overview:
    """The parts `numbers` of a folder, which may still grow. `progress` is empty if the study is complete."""

    folder: StudyFolder
    numbers: tuple[int, ...]
    progress: str

    @staticmethod
    def read(path: Path, *, allow_unfinished: bool = False) -> Overview:
        """Check all files of a study. Raises StudyFolderError, FormatError."""
        folder = StudyFolder(path)
        progress = folder.check(allow_unfinished=allow_unfinished)
        return Overview(folder, tuple(folder.kept()), progress)

    def table(self, name: str) -> pd.DataFrame:
        return self.folder.table(name, self.numbers)

    @cached_property
    def intervals(self) -> pd.DataFrame:
        return self.table("intervals")

    @cached_property
    def shadow_prices(self) -> pd.DataFrame:
        return self.table("shadow_prices").reindex(self.intervals.index)

    @cached_property
    def _regions(self) -> pd.DataFrame:
        return self.table("regions")

    def by_region(self, quantity: str) -> pd.DataFrame:
        """Return a quantity with a row for each interval, and a column for each region."""
        return pd.DataFrame(self._regions[quantity])

    @cached_property
    def _priced_mwh(self) -> pd.DataFrame:
        """The weights of the prices. As in a run, they include the charging of the case's stores."""
        return self.by_region("demand_mwh") + self.by_region("storage_charging_mwh")

    @cached_property
    def prices(self) -> pd.Series[float]:
        """The demand-weighted LMP of all regions in each interval."""
        prices = self.by_region("lmp_weighted")
        return ((prices * self._priced_mwh).sum(axis=1) / self._priced_mwh.sum(axis=1)).fillna(prices.mean(axis=1))

    @cached_property
    def regions(self) -> dict[str, dict[str, float | None]]:
        """The totals and the price of each region."""
        sums = self._regions.sum()
        quantities = self._regions.columns.unique("quantity")
        prices = self.by_region("lmp_weighted")
        return {
            region: {
                **{quantity: float(sums[quantity][region]) for quantity in quantities},
                "lmp_weighted": _price(prices[region], self._priced_mwh[region]),
            }
            for region in prices.columns
        }

    @cached_property
    def totals(self) -> dict[str, float | None]:
        """The figures of the whole study, under the keys that a run has for them."""
        totals = self.folder.totals(self.numbers)
        totals["shed_cost"] = float(self.by_region("shed_cost").sum().sum())
        totals["total_cost"] = totals["net_cost"] + totals["shed_cost"]
        hours = self.intervals["hours"]
        is_congested = (self.shadow_prices >= LEAST_SHADOW_PRICE_PER_MWH).any(axis=1)
        money = ("production_cost", "flexed_cost", "stored_value", "withdrawal_value", "shed_cost", "total_cost")
        return {
            "hours": float(hours.sum()),
            **{f"{name}_eur": totals[name] for name in (*money, "unit_profits")},
            "demand_mwh": float(self.by_region("demand_mwh").sum().sum()),
            **{name: totals[name] for name in ("shed_mwh", "curtailed_mwh", "co2_t")},
            "congested_hours": float(hours[is_congested].sum()),
            "lmp_weighted": _price(self.prices, self._priced_mwh.sum(axis=1)),
        }


def _price(prices: pd.Series[float], demand_mwh: pd.Series[float]) -> float | None:
    is_known = prices.notna()
    return weighted_lmp(map(PricedDemand, prices[is_known].tolist(), demand_mwh[is_known].tolist()))


def studies_of_sweep(path: Path) -> list[Path]:
    """Return the folder of each combination, or nothing if this is no sweep. Raises StudyFolderError, FormatError."""
    if not ((path / "done").is_dir() and (path / "manifest.json").is_file()):
        return []
    if Format("sweep").read_json(path / "manifest.json").get("state") != "complete":
        raise StudyFolderError(f"{path}: the sweep is unfinished; wait for it, or {RESUME}")
    try:
        rows = pq.read_table(path / "results.parquet").to_pylist()
    except (OSError, pa.ArrowException):
        raise StudyFolderError(f"{path / 'results.parquet'}: missing or damaged; {RESUME}") from None
    if failed := [row["combination"] for row in rows if row["error"]]:
        remedy = "give the folders of the others, which are in the column `folder` of results.parquet"
        raise StudyFolderError(f"{path}: combination {failed[0]} has failed; {remedy}")
    if not all(row.get("folder") for row in rows):
        raise StudyFolderError(f"{path}: this sweep kept no hourly results; repeat it with --hourly --resume")
    return [path / row["folder"] for row in rows]
