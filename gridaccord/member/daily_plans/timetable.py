"""The section `plan` of a gateway: its forecast, its days, and the time at which each is planned."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from pathlib import Path
from typing import Annotated, Self
from zoneinfo import ZoneInfo

from pydantic import Field, field_validator, model_validator

from coordinator.interval.chain.region_records import Parameters
from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.model import DEFAULT_NODES, GAP_MAX, NODES_MAX, Effort
from gridaccord.member.daily_plans.forecast import Forecast, read_priced_case
from gridaccord.planning.schedules.inputs import SECONDS_PER_DAY
from gridaccord.scenario.scenario import LOOK_AHEAD_H, LOOK_AHEAD_MAX_H
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import File, Strict

_ONE_DAY = timedelta(days=1)


class PlanSettings(Strict):
    """Plans each day by the clock. Give `time_zone` and `at`, or `day_s` and `lead_s`, the same in all regions."""

    forecast: File
    """A case with the region's units, and its series. It is read again for each plan."""
    time_zone: str | None = None
    """Days last from midnight to midnight in this zone, such as Europe/Berlin."""
    at: str | None = None
    """The local time at which the next day is planned, such as "12:00"."""
    day_s: Annotated[int, Field(gt=0, le=7 * SECONDS_PER_DAY)] | None = None
    """The length of days that do not follow the calendar. They count from the opening of the market."""
    lead_s: Annotated[int, Field(gt=0)] | None = None
    """How long before its first gate closes such a day is planned."""
    day_ahead: bool = False
    """Also sell energy and reserve for the day."""
    look_ahead_h: Annotated[int, Field(ge=0, le=LOOK_AHEAD_MAX_H)] = LOOK_AHEAD_H
    """The hours after each day that its plan takes into account."""
    plan_gap: Annotated[float, Field(ge=0, le=GAP_MAX)] | None = None
    """The search goes on until a plan is within this share of its bound."""
    plan_nodes: Annotated[int, Field(ge=0, le=NODES_MAX)] = DEFAULT_NODES
    """The most nodes that a region searches in its turn."""
    co2_price: Annotated[float, Field(ge=0, le=100_000)] = 0.0
    """What units pay for each tonne of CO2."""
    allow_unread: bool = False
    """Whether the forecast is read even if a part of it that changes active power cannot be."""
    without: tuple[str, ...] = ()
    """The resources that the operator leaves out of its plans."""

    @field_validator("at", mode="before")
    @classmethod
    def _check_time(cls, text: object) -> str:
        if not isinstance(text, str) or not re.fullmatch(r"([01]?[0-9]|2[0-3]):[0-5][0-9]", text):
            raise ValueError('give hours and minutes in quotes, such as "12:00"')
        return text.zfill(5)

    @field_validator("time_zone")
    @classmethod
    def _check_zone(cls, name: str | None) -> str | None:
        try:
            return name and ZoneInfo(name).key
        except KeyError, ValueError, OSError:
            raise ValueError("this is not a time zone; give one such as Europe/Berlin") from None

    @model_validator(mode="after")
    def _check_days(self) -> Self:
        keys = {key for key in ("time_zone", "at", "day_s", "lead_s") if getattr(self, key)}
        if keys not in ({"time_zone", "at"}, {"day_s", "lead_s"}):
            raise ValueError("give `time_zone` and `at`, or else `day_s` and `lead_s`")
        if (self.lead_s or 0) > (self.day_s or 0):
            raise ValueError("`lead_s` is longer than a day; give at most `day_s`")
        return self

    def read_forecast(self, folder: Path) -> Forecast:
        """Read the forecast as it is now. Raises GridError."""
        path = folder / self.forecast
        case = read_priced_case(path, self.co2_price, allow_unread=self.allow_unread)
        effort = Effort(self.plan_gap, self.plan_nodes)
        return Forecast(case, str(path), self.day_ahead, self.look_ahead_h, self.day_s or SECONDS_PER_DAY, effort)


@dataclass(frozen=True)
class Timetable:
    """The days of a market with these parameters."""

    settings: PlanSettings
    parameters: Parameters

    @property
    def _zone(self) -> ZoneInfo:
        return ZoneInfo(self.settings.time_zone or "UTC")

    def local(self, time_s: float) -> datetime:
        """Return a time as the operator's clock shows it."""
        return datetime.fromtimestamp(time_s, self._zone)

    def _time_s(self, day: date, at: str = "00:00") -> int:
        return round(datetime.combine(day, time.fromisoformat(at), self._zone).timestamp())

    def day_at(self, time_s: int) -> Interval:
        """Return the day that includes a time."""
        if day_s := self.settings.day_s:
            return Interval(time_s - (time_s - self.parameters.opens_s) % day_s, day_s)
        today = self.local(time_s).date()
        return Interval(self._time_s(today), self._time_s(today + _ONE_DAY) - self._time_s(today))

    def gate_s(self, day: Interval) -> int:
        """Return the time by which a plan must be on the chain."""
        return day.start_s - self.parameters.gate_closure_s

    def due_s(self, day: Interval) -> int:
        """Return the time at which a whole day is planned."""
        if self.settings.at is None:
            return self.gate_s(day) - (self.settings.lead_s or 0)
        return self._time_s(self.local(day.start_s).date() - _ONE_DAY, self.settings.at)

    def check(self, day: Interval) -> None:
        """Raise ConfigurationError unless a day consists of the market's intervals, and is planned before its gate."""
        length_s = self.parameters.duration_s
        if day.duration_s % length_s or (day.start_s - self.parameters.opens_s) % length_s:
            key = "day_s" if self.settings.day_s else "time_zone"
            problem = f"its days do not consist of the market's intervals of {length_s} s"
            raise ConfigurationError(f"plan.{key}: {problem}; give another value")
        if self.due_s(day) >= self.gate_s(day):
            closing = self.local(self.gate_s(day))
            raise ConfigurationError(f"plan.at: a day's first gate closes at {closing:%H:%M}; give an earlier time")
