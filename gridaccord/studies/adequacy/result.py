"""The estimates of adequacy with their standard errors, and the differences between variants."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from gridaccord.studies import codes
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json, restored, warning_texts
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import count_of, suggestion
from topology.arrays import FloatArray

FIGURES = ("lole_h", "eens_mwh", "alone_lole_h", "alone_eens_mwh")
"""The hours with a shortage and the unserved energy: with the lines and links between regions, and without them."""
Records = NDArray[np.void]
"""A record for each sample. Each of the `FIGURES` has a value for the whole grid, and then one for each region."""
SHORTAGE = np.dtype(
    [("sample", np.int32), ("time", "datetime64[s]"), ("region", np.int32), ("hours", float), ("unserved_mwh", float)]
)
"""An interval in which a region sheds demand despite its neighbours. `region` is a place among their names."""
_FEW_SAMPLES = 100
"""Fewer samples with a shortage often lack the rare, long ones. Both the mean and its error are then too small."""
_CONFIDENCE = 0.95
_SAME_LENGTH = 0.01


def empty_records(samples: int, regions: int) -> Records:
    figures = [(figure, np.float64, (1 + regions,)) for figure in FIGURES]
    details = [("weather_year", np.int32), ("cleared_intervals", np.int32), ("is_overloaded", np.bool_)]
    return np.zeros(samples, dtype=[*figures, *details])


class Estimate(NamedTuple):
    """A mean over samples, and its standard error."""

    mean: float
    error: float

    @staticmethod
    def of(values: FloatArray) -> Estimate:
        return Estimate(float(values.mean()), float(values.std(ddof=1)) / math.sqrt(len(values)))


@dataclass(frozen=True, eq=False, repr=False)
class Adequacy:
    """The loss of load expectation (LOLE) and the expected energy not served (EENS) in a period of `hours`."""

    name: str
    seed: int
    hours: float
    """The mean length of the weather years."""
    region_names: tuple[str, ...]
    weather_years: tuple[str, ...]
    input_warnings: tuple[Diagnostic, ...]
    records: Records
    shortage_records: Records | None = None
    """All of the type `SHORTAGE`. Releases before 0.6.0 kept none."""

    def __repr__(self) -> str:
        return (
            f"<Adequacy {self.name!r}: LOLE {self.lole_h:.4g} +- {self.lole_h_error:.2g} h,"
            f" EENS {self.eens_mwh:.6g} +- {self.eens_mwh_error:.4g} MWh, {self.sample_count} samples>"
        )

    @property
    def sample_count(self) -> int:
        return len(self.records)

    @property
    def lole_h(self) -> float:
        """The expected hours in which any region has a shortage."""
        return self.estimate("lole_h").mean

    @property
    def lole_h_error(self) -> float:
        return self.estimate("lole_h").error

    @property
    def eens_mwh(self) -> float:
        """The expected energy that is not served in all regions together."""
        return self.estimate("eens_mwh").mean

    @property
    def eens_mwh_error(self) -> float:
        return self.estimate("eens_mwh").error

    @property
    def regions(self) -> pd.DataFrame:
        """The figures of each region with their errors, with its neighbours and alone."""
        return pd.DataFrame([*map(self._figures, self.region_names)], pd.Index(self.region_names, name="region"))

    @property
    def samples(self) -> pd.DataFrame:
        """The figures of each sample: for the whole grid, and for each region in columns such as `lole_h:north`."""
        columns: dict[str, Any] = {"weather_year": np.array(self.weather_years)[self.records["weather_year"]]}
        columns |= {figure: self.values(figure) for figure in FIGURES}
        for region in self.region_names:
            columns |= {f"{figure}:{region}": self.values(figure, region) for figure in FIGURES}
        columns |= {detail: self.records[detail] for detail in ("cleared_intervals", "is_overloaded")}
        return pd.DataFrame(columns).rename_axis("sample")

    @property
    def shortages(self) -> pd.DataFrame:
        """A row for each sample, interval and region with a shortage. Raises ConfigurationError for an old folder."""
        if self.shortage_records is None:
            raise ConfigurationError(f"{self.name} has no times of shortages; repeat `gridaccord adequacy`")
        table = pd.DataFrame(self.shortage_records)
        return table.assign(region=np.array(self.region_names)[table["region"]])

    def when(self, region: str | None = None) -> pd.DataFrame:
        """Return the LOLE in hours by month and by the hour of the day in which an interval begins."""
        self.values("lole_h", region)  # This refuses an unknown region.
        table = self.shortages
        if region is None:
            # An hour may occur twice as the clocks go back.
            repetition = table.groupby(["sample", "time", "region"]).cumcount()
            table = table.assign(repetition=repetition).drop_duplicates(["sample", "time", "repetition"])
        else:
            table = table[table["region"] == region]
        lole_h = np.zeros((12, 24))
        np.add.at(lole_h, (table["time"].dt.month - 1, table["time"].dt.hour), table["hours"] / self.sample_count)
        return pd.DataFrame(lole_h, pd.RangeIndex(1, 13, name="month"), pd.RangeIndex(24, name="hour"))

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The diagnostics about the input, and about figures that rest on too few shortages."""
        return (*map(restored, self.input_warnings), *self.doubts())

    @property
    def warnings(self) -> tuple[str, ...]:
        """The texts of the `diagnostics`."""
        return tuple(warning_texts(self.diagnostics))

    def values(self, figure: str, region: str | None = None) -> FloatArray:
        """Return a figure in each sample, for a region or the whole grid. Raises ConfigurationError."""
        if figure not in FIGURES:
            raise ConfigurationError(f"there is no figure {figure}; use {', '.join(FIGURES)}")
        if region is not None and region not in self.region_names:
            raise ConfigurationError(
                f"{self.name} has no region {region!r}{suggestion(str(region), self.region_names)}"
            )
        return np.array(self.records[figure][:, (None, *self.region_names).index(region)], dtype=np.float64)

    def estimate(self, figure: str, region: str | None = None) -> Estimate:
        """Return the mean of the `values`, and its standard error."""
        return Estimate.of(self.values(figure, region))

    def change_from(self, base: Adequacy, figure: str, region: str | None = None) -> Estimate:
        """Return this variant's figure minus that of `base`, over the samples that both have.

        With the same seed, both have the same outages, which makes the error small. It is also valid with different
        seeds. Raises ConfigurationError.
        """
        if not math.isclose(base.hours, self.hours, rel_tol=_SAME_LENGTH):
            problem = f"the samples of {base.name} have {base.hours:,g} hours, but those of {self.name} {self.hours:,g}"
            raise ConfigurationError(f"{problem}; compare periods of the same length")
        count = min(base.sample_count, self.sample_count)
        return Estimate.of(self.values(figure, region)[:count] - base.values(figure, region)[:count])

    def summary(self) -> dict[str, Any]:
        """Return the object that `gridaccord adequacy --json` prints."""
        return {
            "name": self.name,
            "seed": self.seed,
            "samples": self.sample_count,
            "hours": self.hours,
            "weather_years": [name for name in self.weather_years if name],
            **self._figures(None),
            **self._times(None),
            "regions": {region: self._figures(region) | self._times(region) for region in self.region_names},
            "cleared_intervals": float(self.records["cleared_intervals"].mean()),
            **diagnostics_json(self.diagnostics),
        }

    def _figures(self, region: str | None) -> dict[str, float]:
        figures: dict[str, float] = {}
        for figure in FIGURES:
            figures[figure], figures[f"{figure}_error"] = self.estimate(figure, region)
        return figures | {"samples_with_shortage": self._short_samples("lole_h", region)}

    def _times(self, region: str | None) -> dict[str, Any]:
        if self.shortage_records is None:
            return {}
        lole_h = self.when(region)
        return {"lole_h_by_month": lole_h.sum(axis=1).tolist(), "lole_h_by_hour": lole_h.sum().tolist()}

    def _short_samples(self, figure: str, region: str | None = None) -> int:
        return int(np.count_nonzero(self.values(figure, region)))

    def doubts(self) -> Iterator[Diagnostic]:
        """Yield the reasons to trust the figures less than their errors suggest."""
        count = self.sample_count
        short = self._short_samples("lole_h")
        if not short:
            # This is the exact upper bound of a binomial chance after no event.
            chance = 1 - (1 - _CONFIDENCE) ** (1 / count)
            yield codes.FEW_SHORTAGES(
                f"none of the {count:,} samples has a shortage, which does not prove a risk of 0; with 95 % confidence,"
                f" the chance of a shortage in the period is below {100 * chance:.2g} %"
            )
        elif short < _FEW_SAMPLES:
            problem = f"the figures and their errors rest on only {count_of(short, '[sample|samples]')} with a shortage"
            yield codes.FEW_SHORTAGES(problem, remedy=codes.FEW_SHORTAGES.remedy)
        else:
            yield from self._doubts_about_regions()
        if overloaded := int(np.count_nonzero(self.records["is_overloaded"])):
            problem = f"in {count_of(overloaded, '[sample|samples]')}, not even shedding keeps all flows within limits"
            yield codes.OVERLOADED_SAMPLES(problem, remedy=codes.OVERLOADED_SAMPLES.remedy)

    def _doubts_about_regions(self) -> Iterator[Diagnostic]:
        short_samples = {
            f"{region}{suffix}": self._short_samples(figure, region)
            for figure, suffix in (("lole_h", ""), ("alone_lole_h", " alone"))
            for region in self.region_names
        }
        if uncertain := [name for name, count in short_samples.items() if 0 < count < _FEW_SAMPLES]:
            problem = f"[region's|regions'] figures rest on fewer than {_FEW_SAMPLES} samples with a shortage"
            yield codes.FEW_SHORTAGES.counted(problem, uncertain)
        # A region without demand never has a shortage, however many samples are drawn.
        if spared := [name for name, count in short_samples.items() if not count]:
            yield codes.REGION_WITHOUT_SHORTAGE.counted("[region has|regions have] no shortage in any sample", spared)
