"""The keys with which an operator states penalties, and the limits after an outage."""

from __future__ import annotations

from typing import Annotated, Literal, Protocol

from pydantic import BeforeValidator, Field

from coordinator.market.offers import MICRO, USUAL_VIOLATION_PER_MWH, MarketRules
from gridaccord_base.combinations import Option
from topology.grid import Monitoring, Outages, branch_list

LEAST_PENALTY_PER_MWH = 10
MOST_EMERGENCY_FACTOR = 10
Penalty = Annotated[int, Field(ge=LEAST_PENALTY_PER_MWH, le=USUAL_VIOLATION_PER_MWH)]
BranchList = Annotated[tuple[str, ...], BeforeValidator(branch_list)]
Kilovolts = Annotated[float, Field(ge=0, le=10_000)]
EmergencyFactor = Annotated[float, Field(ge=1, le=MOST_EMERGENCY_FACTOR)]
PriceReference = Literal["first-bus", "load"]
PENALTY_KEYS = ("value_of_lost_load", "violation_price")
SECURITY_KEYS = (*PENALTY_KEYS, "monitored", "monitored_from_kv", "emergency_factor")


class SecuritySettings(Protocol):
    """A scenario, or the section `intervals` of a consortium file."""

    security: Outages
    losses: bool
    value_of_lost_load: int | None
    violation_price: int | None
    monitored: tuple[str, ...]
    monitored_from_kv: float | None
    emergency_factor: float | None

    @property
    def voltage(self) -> bool | tuple[str, ...]: ...


def monitoring_of(settings: SecuritySettings) -> Monitoring:
    return Monitoring(settings.monitored, settings.monitored_from_kv, settings.emergency_factor)


def security_options(settings: SecuritySettings, rules: MarketRules | None = None) -> dict[Option, object]:
    """Return the options for `check_combination`. `rules` are those without the settings, by default the usual ones."""
    usual = MarketRules()
    lost = settings.value_of_lost_load
    return {
        Option.SECURITY: settings.security,
        Option.LOSSES: settings.losses,
        Option.VOLTAGE: settings.voltage,
        Option.MONITORED: settings.monitored,
        Option.MONITORED_FROM_KV: settings.monitored_from_kv is not None,
        Option.EMERGENCY_FACTOR: settings.emergency_factor,
        Option.LOST_LOAD: lost,
        Option.LOW_LOST_LOAD: lost and lost * MICRO <= usual.price_cap_micro_per_mwh,
        Option.VIOLATION_PRICE: settings.violation_price,
        Option.LOW_VIOLATION_PRICE: (rules or usual).with_penalties(lost, settings.violation_price).overloads_first,
    }
