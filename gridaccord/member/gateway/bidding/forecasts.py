"""Follows a forecast file that another program rewrites, and stands in for the values that it lacks."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from coordinator.scheduling.model import SECONDS_PER_HOUR
from gridaccord.inputs.series_files.forecast import Forecast, read_forecast_w
from gridaccord.inputs.series_files.keys import PowerFormat
from gridaccord.member.gateway.alerts import when
from gridaccord.member.gateway.bidding.market import DAY_S, Market, output_at
from topology.errors import GridError

_WRITTEN_WITHIN_S = 1
_KEPT_DAYS = 7


class Expected(NamedTuple):
    """The power in an interval, if anything tells it, and what is wrong with the forecast."""

    power_w: int | None
    problem: str = ""


class ForecastFile:
    """The last readable content of a resource's forecast. A file that `is_limit` gives the most power."""

    def __init__(
        self,
        name: str,
        path: Path,
        duration_s: int,
        default_w: int | None,
        *,
        is_limit: bool,
        form: PowerFormat | None,
        is_demand: bool = False,
    ) -> None:
        self._name = name
        self._path = path
        self._form = form
        self._is_demand = is_demand
        self._duration_s = duration_s
        self._default_w = default_w
        self._is_limit = is_limit
        self._forecast = Forecast({}, duration_s)
        self._longest = self._forecast
        """The content that has reached furthest. It stands in if the file is cut short."""
        self._version: tuple[int, ...] = ()
        self._ends_lines = False
        self._problem = ""
        self.peak_w = 0
        self.never_withdraws = False
        """True if a whole day or more has only injections, and no `scale` confirms this sign."""

    def expected(self, market: Market) -> Expected:
        """Return the power in the offered interval."""
        self._refresh()
        interval = market.interval
        power_w = self._forecast.mean_w(interval.start_s, interval.end_s)
        head = f"the forecast of {self._name}"
        if power_w is not None:
            return Expected(power_w, self._problem and f"{head} {self._problem}, so the values read before apply")
        end_s = self._forecast.end_s
        gap = f"ended at {when(end_s)}" if 0 < end_s < interval.end_s else f"has no value for {when(interval.start_s)}"
        problem = f"{head} {self._problem or f'in {self._path} {gap}'}"
        for power_w, source in self._substitutes(market):
            if power_w is not None:
                return Expected(power_w, f"{problem}, so the gateway assumes {power_w:,} W, {source}")
        return Expected(None, f"{problem}, so the gateway makes no new offer for it")

    def _substitutes(self, market: Market) -> Iterator[tuple[int | None, str]]:
        interval = market.interval
        yield self._default_w, "its fixed_w"
        yield self._longest.mean_w(interval.start_s, interval.end_s), "as the file said before"
        if (day := market.day_of(self._name)) and (output := output_at(day.models[self._name], interval.start_s)):
            yield output.max_w if self._is_limit else output.min_w, "as in the day's plan"
        first = max((interval.start_s - self._forecast.end_s) // DAY_S, 1)
        for back_s in range(first * DAY_S, (first + _KEPT_DAYS) * DAY_S, DAY_S):
            start_s = interval.start_s - back_s
            yield self._forecast.mean_w(start_s, interval.end_s - back_s), f"as at {when(start_s)}"
        for earlier in market.earlier(DAY_S):
            if (billed := market.region.position(earlier, self._name)) and billed.version and not billed.substituted:
                period = market.region.period(earlier)
                metered_s = earlier.end_s - (period.from_s if period else earlier.start_s)
                yield billed.metered_wh * SECONDS_PER_HOUR // metered_s, "as last metered"
        if (latest := market.latest(self._name)) and latest.power_w:
            yield latest.power_w, "as last scheduled"
        if rows := self._forecast.power_w:
            yield rows[min(rows, key=lambda start_s: abs(start_s - interval.start_s))], "its nearest row"

    def _refresh(self) -> None:
        try:
            status = self._path.stat()
            version = (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
            is_being_written = self._version and abs(time.time() - status.st_mtime) < _WRITTEN_WITHIN_S
            if version != self._version and not is_being_written:
                self._version = version
                self._read()
        except OSError as error:
            self._version = ()
            self._problem = f"cannot be read ({self._path}: {error.strerror})"
        except GridError as error:
            self._problem = f"cannot be read ({error})"

    def _read(self) -> None:
        ends_line = self._path.read_bytes().rstrip(b"\0").endswith((b"\n", b"\r"))
        rows = read_forecast_w(self._path, self._form, is_demand=self._is_demand)
        self._problem = "" if rows else f"has no rows in {self._path}"
        if self._ends_lines and not ends_line and rows:
            # The writer ends its lines, so it was cut off, perhaps within a number.
            rows.popitem()
            rows = {**self._forecast.power_w, **rows}
            self._problem = f"breaks off within the last line of {self._path}"
        self._ends_lines |= ends_line
        # Tomorrow's forecast may replace today's before the day is over.
        first_s = min(rows, default=self._forecast.end_s)
        kept_s = range(first_s - _KEPT_DAYS * DAY_S, first_s)
        rows |= {start_s: power_w for start_s, power_w in self._forecast.power_w.items() if start_s in kept_s}
        self._forecast = Forecast(rows, self._duration_s)
        if self._forecast.end_s >= self._longest.end_s:
            self._longest = self._forecast
        self.peak_w = max(rows.values(), default=0)
        states_sign = self._form is not None and "scale" in self._form.model_fields_set
        only_injects = self.peak_w > 0 and min(rows.values()) >= 0
        self.never_withdraws = only_injects and not states_sign and self._forecast.end_s - min(rows) >= DAY_S
