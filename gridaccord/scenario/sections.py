"""The YAML keys of a scenario's sections `devices`, `load_profile`, `forecast_errors`, `strategies` and `market`."""

from __future__ import annotations

import math
from datetime import timedelta
from typing import Annotated, Literal

from pydantic import (
    AliasChoices,
    AwareDatetime,
    Field,
    model_validator,
)

from coordinator.market.coupling.session import DEFAULT_ROUND_LIMIT
from coordinator.settings.chains import (
    Blocks,
    Micro,
    Seconds,
    SuspectSettings,
    TieTolerance,
)
from gridaccord.scenario import codes
from gridaccord.scenario.stores import (
    OwnClass,
)
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.settings import Strict
from topology.series import Series

DEFAULT_WINDOW_PER_MWH = 3.0
Share = Annotated[float, Field(ge=0, le=1)]


class Devices(Strict):
    """The meters of a run, and the demand that customers can give up."""

    meters: Annotated[int, Field(ge=1, le=1_000_000)] = 3_000
    """Number of meters in all regions. Each unit and store has one or two meters. The rest measure households."""
    flexible_share: Share = 0.05
    """Share of the demand at each bus that customers give up when energy is expensive."""
    fleets: Annotated[int, Field(ge=1, le=1024)] = 1
    """Number of fleets into which the devices of each region are divided, so that they can use several processes."""
    gateway_batches: bool = False
    """Whether a region's gateway verifies its meters' signatures and signs each batch, so that validators need not."""
    tie_meters: bool = False
    """Whether both ends of each tie-line have a meter. The faults `slow_tie_meter` and `false_bills` imply this key,
    and so does `market.tie_meters`."""

    @property
    def notes_on_defaults(self) -> list[Diagnostic]:
        """A case without a scenario file has no flexible demand, so results point out the default."""
        if self.flexible_share != Devices().flexible_share:
            return []
        default = f"{self.flexible_share * 100:g} % of the demand is flexible, as is the default in a scenario file"
        return [codes.DEFAULT_FLEXIBLE_DEMAND(default, ["flexible_share"], codes.DEFAULT_FLEXIBLE_DEMAND.remedy)]


class LoadProfile(Strict):
    """Demand over time for a case without series. In each interval, every load's demand is multiplied by a factor."""

    start: AwareDatetime
    """Start of the first interval, with its offset from UTC."""
    factors: Annotated[tuple[Annotated[float, Field(ge=0, le=10)], ...], Field(min_length=1)]
    """One factor for each interval, relative to the case's demand."""
    minutes: Annotated[int, Field(ge=1, le=1440)] = 60
    """Length of an interval in minutes."""

    @property
    def times(self) -> Series:
        """The intervals, as series without demand."""
        return Series.in_steps(self.start, timedelta(minutes=self.minutes), len(self.factors))


class ForecastErrors(Strict):
    """A model of what happens in real time: each series of the case, with a random error that follows `seed`."""

    available: Annotated[float, Field(ge=0, le=2)] = 0.0
    """Standard deviation of the error of each series `available`, as a share of the forecast."""
    demand: Annotated[float, Field(ge=0, le=2)] = 0.0
    """Standard deviation of the error of demand, as a share of the forecast. The buses of an area err alike."""
    hours: Annotated[float, Field(ge=0, le=8784)] = 6.0
    """How long an error lasts: errors that are this far apart have a correlation of 0.37."""


class Strategy(OwnClass):
    """A class of your own that decides what some units offer."""

    units: Annotated[tuple[str, ...], Field(min_length=1)]
    """Ids of units in the case, stores such as `vehicle-depot`, or the loads of buses, such as `load-town`."""
    firm: bool = False
    """Whether one instance of the class offers for all these units. Otherwise, each gets its own."""


class Market(Strict):
    """Rules of the market, which the consortium writes into its genesis documents."""

    asset: str = "EUR"
    collateral: Micro = 10**13
    """Money that each region sets aside to cover its possible debts to other regions, in micro-units."""
    imbalance_spread_per_mwh: Annotated[float, Field(ge=0)] = 0.0
    """Penalty for each MWh that deviates from the schedule."""
    step_s: Seconds = Field(default=15, validation_alias=AliasChoices("step_s", "step_blocks"))
    """Seconds that the other regions wait for a silent region before they continue without it."""
    absent_s: Seconds = Field(default=5, validation_alias=AliasChoices("absent_s", "absent_blocks"))
    """Like `step_s`, but for a region that was already excluded from the previous interval."""
    round_limit: Blocks = 20
    window_per_mwh: Annotated[float, Field(ge=0, le=1e6)] = DEFAULT_WINDOW_PER_MWH
    """At first, regions publish only the offers within this distance of the last price. A run keeps the default."""
    fallback: Literal["zero_exchange", "held"] | None = None
    """The power that an excluded region imports or exports.

    With `held`, it keeps its day-ahead schedule, or else the last exchange that it agreed to. With `zero_exchange`, it
    exchanges nothing. The default is `held`, except with `groups`.
    """
    suspects: SuspectSettings | None = SuspectSettings(losses_per_mille=0, resistance_per_mille=0)
    """Rules for meters that show too little. The default assumes lossless lines, as in the simulation."""
    tie_meters: TieTolerance | None = None
    """The tolerance between the two meters of a tie-line. Beyond it, the regions' bills decide what has flowed."""

    @model_validator(mode="before")
    @classmethod
    def _blocks_as_seconds(cls, given: object) -> object:
        """The first release counted the waits in blocks. The hub of a run made four blocks each second."""
        if not isinstance(given, dict):
            return given
        in_blocks = [key for key in ("step_blocks", "absent_blocks") if isinstance(given.get(key), int)]
        return given | {key: math.ceil(given[key] / 4) for key in in_blocks}

    @property
    def tunes_coupling(self) -> bool:
        """True if the window or the round limit is no default. A `Study` of a case has its own default limit."""
        usual_limits = (Market.model_fields["round_limit"].default, DEFAULT_ROUND_LIMIT)
        return self.window_per_mwh != DEFAULT_WINDOW_PER_MWH or self.round_limit not in usual_limits
