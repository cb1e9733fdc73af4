"""Plans the households of a scenario: their offers in each interval, and their batteries.

A household has one meter for its demand and its solar panels. If the panels produce too little, the household buys the
rest. If they produce too much, it offers the surplus at a price of 0. It gives up a part of its demand when energy is
expensive. During a demand response event, the household also earns a premium for using less. The price at which it
gives up demand then falls by that premium.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import numpy as np

from actors.fleet.households import Draw, Households
from actors.fleet.plan import BATTERY, LOAD, PER_MILLE, Limits, PlannedResource, PlannedStore, drawn
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO, Step
from gridaccord.scenario.case_plan import WILLINGNESS_MICRO_PER_MWH, Home, StoreSite, load_curve
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.clock import Clock
from gridaccord.scenario.parties import Event, HouseholdGroup

_SUN_PERCENT = (0, 0, 0, 0, 0, 0, 5, 20, 40, 60, 75, 85, 90, 85, 75, 60, 40, 20, 5, 0, 0, 0, 0, 0)
"""Power of solar panels in each hour of the local day, relative to their power in full sun."""
_CLOUDS_PERCENT = 60
"""Clouds reduce solar power by up to this share. On a given day, all households of a group have the same clouds."""
_W_PER_KW = 1000
_BATTERY_PER_MILLE = 950


def homes_of(
    groups: Sequence[HouseholdGroup], events: Sequence[Event], seed: int, markets: Sequence[Interval]
) -> tuple[Home, ...]:
    """Return all households, with an offer for each interval."""
    clock = Clock.of(markets)
    return tuple(home for group in groups for home in _homes(group, events, partial(drawn, seed, group.name), clock))


def battery_sites(groups: Sequence[HouseholdGroup]) -> tuple[StoreSite, ...]:
    """Return the batteries of all households. They are half full at the start."""
    return tuple(
        StoreSite(bus, _battery(group, name))
        for group in groups
        if group.battery_kwh
        for name, bus in group.places.items()
    )


def _battery(group: HouseholdGroup, household: str) -> PlannedStore:
    power_w, capacity_wh = round(group.battery_kw * _W_PER_KW), round(group.battery_kwh * _W_PER_KW)
    stored_wh, losses = capacity_wh // 2, _BATTERY_PER_MILLE
    battery = PlannedStore(BATTERY + household, (Limits(power_w, power_w),), capacity_wh, stored_wh, losses, losses)
    return replace(battery, physics=(battery.physics_in(0),))


def _homes(group: HouseholdGroup, events: Sequence[Event], draw: Draw, clock: Clock) -> list[Home]:
    households, curves = Households.of(draw, group.members), list[list[Curve]]()
    mean_w = round(group.demand_kw * _W_PER_KW)
    w_per_weight = mean_w / households.mean_weight
    for number, local_s in enumerate(clock.local_s):
        middle_s = local_s + clock[number].duration_s // 2
        called = [event for event in events if event.households == group.name and event.lasts(number)]
        premium = round(sum(event.premium_per_mwh for event in called) * MICRO)
        sun_w = _sun_w(group, draw, middle_s)
        weights = households.weights(middle_s)
        demand_w = np.rint(w_per_weight * weights).astype(int)
        curves.append([_curve(group, used_w - sun_w, premium) for used_w in demand_w.tolist()])
    offered = zip(*curves, strict=True)
    return [
        Home(name, bus, PlannedResource(LOAD + name, tuple(own), injected=group.solar_kw > 0, withdrawn=1))
        for (name, bus), own in zip(group.places.items(), offered, strict=True)
    ]


def _sun_w(group: HouseholdGroup, draw: Draw, at_s: int) -> int:
    """Return the power of the solar panels of each household."""
    day, hour = divmod(at_s // SECONDS_PER_HOUR, len(_SUN_PERCENT))
    clouds = int.from_bytes(draw("clouds", str(day), 2), "big") % (_CLOUDS_PERCENT + 1)
    return round(group.solar_kw * _W_PER_KW) * _SUN_PERCENT[hour] * (100 - clouds) // 100**2


def _curve(group: HouseholdGroup, withdrawn_w: int, premium_micro: int) -> Curve:
    """Return the offer of a household. `withdrawn_w` is its demand minus its solar power, and may be negative."""
    if withdrawn_w <= 0:
        return Curve(0, (Step(-withdrawn_w, 0),) if withdrawn_w else ())
    prices = tuple(max(0, price - premium_micro) for price in WILLINGNESS_MICRO_PER_MWH)
    return load_curve(withdrawn_w, round(group.flexible_share * PER_MILLE), prices)
