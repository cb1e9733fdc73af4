"""The keys from which the offers of a resource follow."""

from __future__ import annotations

from datetime import datetime, time, timedelta
from pathlib import Path
from typing import Annotated, Self
from zoneinfo import ZoneInfo

from pydantic import Field, field_validator, model_validator

from coordinator.interval.statements.schedules import STEPS_MAX, Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO, Step
from gridaccord.inputs.series_files.forecast import Forecast, read_forecast_w
from gridaccord.inputs.series_files.keys import PowerFormat
from gridaccord.member.gateway.adapters.connections import Control
from gridaccord.member.gateway.adapters.reports import LevelReport, Report
from gridaccord.scenario.stores import OwnClass
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import File, Strict
from topology.errors import GridError


class OfferStep(Strict):
    """One step of an offer: additional power in W, and its price per MWh."""

    power_w: Annotated[int, Field(gt=0)]
    """The width of the step."""
    price_per_mwh: float
    """Its price."""


class OfferSettings(Strict):
    """A resource's offer for each interval: a fixed power, plus steps of additional power at rising prices."""

    fixed_w: int = 0
    """Power that is injected at any price. It is negative for a load."""
    forecast: File | None = None
    """A CSV file of times and powers that overrides `fixed_w`. For sun and wind without steps, it means `available`."""
    available: File | None = None
    """A CSV file of times and powers. The unit offers no more than this power."""
    steps: Annotated[tuple[OfferStep, ...], Field(max_length=STEPS_MAX)] = ()
    """Further power at rising prices. Without steps, a unit with `available` offers at its registered costs, or at
    0."""
    strategy: OwnClass | None = None
    """A class that changes the offer, as in studies."""
    standby: bool = True
    """Whether the market may call a unit that its plan leaves off."""
    retry_s: Annotated[int, Field(ge=0, le=86_400)] = 4 * 3600
    """For how long a unit is not offered after an interval in which it did not deliver."""
    format: PowerFormat | None = None
    """How to read `forecast` and `available`, if the files do not show it."""

    @model_validator(mode="after")
    def _format_has_a_file(self) -> OfferSettings:
        if self.format and not (self.forecast or self.available):
            raise ValueError("`format` is for the file of `forecast` or `available`; add one, or remove it")
        return self

    @property
    def has_power(self) -> bool:
        """Whether these keys give the resource's power. Otherwise it comes from a store or a plan."""
        return bool(self.steps or self.forecast or self.available or "fixed_w" in self.model_fields_set)

    def curve(self, interval: Interval, folder: Path, *, is_demand: bool = False) -> Curve:
        """Return the fixed power in an interval, and all steps. Raises ConfigurationError for a broken forecast."""
        try:
            rows = read_forecast_w(folder / self.forecast, self.format, is_demand=is_demand) if self.forecast else {}
        except GridError as error:
            raise ConfigurationError(str(error)) from None
        fixed_w = Forecast(rows, interval.duration_s).mean_w(interval.start_s, interval.end_s)
        return Curve(self.fixed_w if fixed_w is None else fixed_w, self.whole_steps)

    @property
    def whole_steps(self) -> tuple[Step, ...]:
        """The steps with prices in micro-units."""
        return tuple(Step(step.power_w, round(step.price_per_mwh * MICRO)) for step in self.steps)


class Ready(Strict):
    """The energy that a vehicle needs by a time of each day."""

    level_wh: Annotated[int, Field(gt=0)]
    """The level that it needs."""
    at: time
    """The local time, such as "07:00"."""
    time_zone: ZoneInfo
    """The zone of that time."""

    @field_validator("at", mode="before")
    @classmethod
    def _of_clock(cls, at: object) -> time:
        try:
            return time.fromisoformat(str(at).zfill(5) if ":" in str(at) else "")
        except ValueError:
            raise ValueError('give a time of day in quotes, such as "07:00"') from None

    def next_s(self, time_s: int) -> int:
        """Return the first such time from `time_s` on."""
        today = datetime.combine(datetime.fromtimestamp(time_s, self.time_zone), self.at, self.time_zone)
        return int((today if today.timestamp() >= time_s else today + timedelta(days=1)).timestamp())


class StoreSettings(Strict):
    """A battery or a vehicle. In a day with a plan, the plan's description of it counts."""

    capacity_wh: Annotated[int, Field(gt=0, le=10**15)]
    """The most energy that it holds."""
    charge_w: Annotated[int, Field(gt=0)]
    """The highest charging power."""
    discharge_w: Annotated[int, Field(ge=0)]
    """The highest discharging power."""
    charge_efficiency: Annotated[float, Field(ge=0.01, le=1)] = 0.95
    """The share of the withdrawn energy that is stored."""
    discharge_efficiency: Annotated[float, Field(ge=0.01, le=1)] = 0.95
    """The share of the released energy that is injected."""
    min_wh: Annotated[int, Field(ge=0)] = 0
    """The lowest level."""
    ready: Ready | None = None

    @model_validator(mode="after")
    def _check_levels(self) -> Self:
        if max(self.min_wh, self.ready.level_wh if self.ready else 0) > self.capacity_wh:
            raise ValueError("min_wh and ready.level_wh must be at most capacity_wh")
        return self


class BiddingSettings(Strict):
    """The settings of one resource, without its meters."""

    control: Control | None = None
    offer: OfferSettings | None = None
    store: StoreSettings | None = None
    level: LevelReport | None = None
    in_service: Report | None = None
    """A switch that is off while a unit has failed, or a vehicle is away."""

    @property
    def bids(self) -> bool:
        """Whether the gateway may make the offers. A `control` is enough for that, unless `offer` is null."""
        return bool(self.offer if "offer" in self.model_fields_set else self.control or self.store)

    @property
    def asks_for_offers(self) -> bool:
        """Whether a key besides `control` says that the gateway makes the offers."""
        return bool(self.offer or self.store or self.in_service)

    @property
    def meters_only_withdrawal(self) -> bool:
        """True if the resource has meters, and none of them counts an injection."""
        return False

    def is_demand(self, kind: str) -> bool:
        """Return whether the resource is a load that cannot sell energy, so that its forecast is a withdrawal."""
        return kind == "load" and self.meters_only_withdrawal

    @model_validator(mode="after")
    def _check_bidding(self) -> Self:
        if (self.store is None) != (self.level is None):
            raise ValueError("give both `store` and `level`, because a store plans from its level")
        if self.store and self.offer and self.offer.has_power:
            raise ValueError("the offer of a store follows from its level; remove its powers and steps from `offer`")
        if (self.store or self.in_service) and not self.bids:
            raise ValueError("`store` and `in_service` only change offers; add `offer: {}`, or remove them")
        return self
