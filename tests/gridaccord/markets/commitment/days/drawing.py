"""Draws a market of two to four days from a seed."""

from dataclasses import replace
from functools import cache
from itertools import combinations
from math import ceil
from random import Random

import numpy as np

from tests.gridaccord.markets.commitment.days.model import Days, Line, Store, Surprises, Unit
from tests.gridaccord.markets.commitment.days.optimum import can_serve

KINDS = ("plain", "commitment", "day_ahead", "outage", "errors", "withholding")
"""Seeds take these in turn. The last three are `day_ahead` with that surprise, and perhaps with others."""
MARGIN = 1.05
"""The forecast demand could be served even if it were this much higher. Often that needs the stores."""


def kind_of(seed):
    return KINDS[seed % len(KINDS)]


class _Draw:
    def __init__(self, seed):
        self.random = Random(seed)
        self.size_mw = self.random.choice([0.005, 0.3, 100, 100, 5000])
        self.step_h, day_count = self.random.choice([(1, 2), (2, 2), (2, 3), (3, 2), (3, 3), (4, 2), (4, 3), (4, 4)])
        self.hours = np.arange(0, 24 * day_count, self.step_h)
        self.count = len(self.hours)
        self.buses = ["a", "b", "c"][: self.random.randint(1, 3)]

    def happens(self, probability):
        return self.random.random() < probability

    def bus(self):
        return self.random.choice(self.buses)

    def sized(self, low, high):
        return round(self.size_mw * self.random.uniform(low, high), 5)

    def price(self, low, high):
        return round(self.random.uniform(low, high), 2)

    def weather(self, low, high, lasts_h):
        knots_h = np.arange(0, self.hours[-1] + lasts_h + 1, lasts_h)
        return np.interp(self.hours, knots_h, [self.random.uniform(low, high) for _ in knots_h])

    def span(self):
        first = self.random.randrange(1, self.count - 2)
        return range(first, min(self.count, first + ceil(self.random.choice([2, 6, 12, 40]) / self.step_h)))

    def demand_mw(self):
        daily = 1 + 0.3 * np.cos((self.hours - self.random.uniform(12, 20)) * np.pi / 12)
        return (self.sized(0.8, 1.2) / len(self.buses) * daily * self.weather(0.8, 1.2, 9)).round(6)

    def lines(self):
        ends = list(combinations(self.buses, 2))[: self.random.choice([2, 3, 3])]
        return tuple(Line(*pair, self.random.randint(5, 30) / 100, self.sized(0.12, 0.45)) for pair in ends)

    def wind(self):
        """Its ramp never binds, but makes it a unit of the plan."""
        max_mw = self.sized(0.3, 1)
        available_mw = (max_mw * self.weather(0.02, 1, 12)).round(6)
        ramp_mw = max_mw * self.step_h if self.happens(0.4) else np.inf
        return Unit("wind", self.bus(), max_mw, self.price(1, 3), available_mw, ramp_mw=ramp_mw)

    def plant(self, name, cost_per_mwh, ramp_share_per_h, times_h):
        max_mw = self.sized(0.3, 0.65)
        available_mw = np.full(self.count, max_mw)
        if self.happens(0.2):
            available_mw[self.span()] = 0
        return Unit(
            name,
            self.bus(),
            max_mw,
            cost_per_mwh,
            available_mw,
            min_mw=round(max_mw * self.random.uniform(0.15, 0.4), 6),
            ramp_mw=round(max_mw * ramp_share_per_h * self.random.uniform(1, 3), 6) * self.step_h,
            min_up=ceil(self.random.choice(times_h) / self.step_h),
            min_down=ceil(self.random.choice(times_h) / self.step_h),
            start_cost=round(max_mw * self.random.uniform(5, 50), 4),
            on_before=self.happens(0.6),
        )

    def oil(self, bus):
        max_mw = self.sized(0.05, 0.25)
        return Unit(f"oil-{bus}", bus, max_mw, self.price(110, 300), np.full(self.count, max_mw))

    def battery(self, name):
        power_mw = self.sized(0.05, 0.3)
        max_mwh = round(power_mw * self.random.randint(2, 8), 5)
        initial = self.random.choice([0, 0.5, 1])
        one_way = self.random.choice([1, 0.95, 0.9])
        keys = {"power_mw": power_mw, "energy_mwh": max_mwh, "initial": initial, "efficiency": one_way**2}
        kind = self.random.choice(["battery", "storage"])
        return Store(
            name, kind, self.bus(), max_mwh, initial * max_mwh, power_mw, power_mw, one_way, one_way, keys=keys
        )

    def reservoir(self):
        max_mwh = self.sized(1, 10)
        initial_mwh = max_mwh * self.random.choice([0.2, 0.5, 1])
        return Store(
            "lake",
            "storage",
            self.bus(),
            max_mwh,
            initial_mwh,
            charge_mw=0,
            discharge_mw=self.sized(0.12, 0.4),
            discharge_efficiency=self.random.choice([1, 0.9]),
            inflow_mw=(self.sized(0.03, 0.2) * self.weather(0, 1.5, 24)).round(6),
            min_mwh=(self.hours == self.hours[-1]) * initial_mwh * self.random.choice([0, 0, 0.5]),
        )

    def car(self, name):
        power_mw = self.sized(0.05, 0.25)
        max_mwh = 5 * power_mw
        one_way = self.random.choice([1, 0.95])
        keys = {
            "power_mw": power_mw,
            "energy_mwh": max_mwh,
            "used_mwh": round(max_mwh * self.random.uniform(0.3, 0.9), 6),
            "arrives": self.random.randint(16, 20),
            "leaves": self.random.randint(5, 8),
            "injects": self.happens(0.3),
            "efficiency": one_way**2,
        }
        is_parked = (self.hours % 24 >= keys["arrives"]) | (self.hours % 24 < keys["leaves"])
        used_mwh = keys["used_mwh"] * (np.diff(is_parked.astype(int), prepend=1) < 0)
        trade = (power_mw * is_parked, power_mw * is_parked * keys["injects"], one_way, one_way)
        return Store(name, "vehicle", self.bus(), max_mwh, max_mwh / 2, *trade, used_mwh=used_mwh, keys=keys)

    def heat_pump(self):
        """It keeps a house between 20 and 22 degrees, and stores the heat above 20."""
        loss_mw_per_k = self.sized(0.005, 0.02)
        outside_c = self.weather(-2, 12, 12).round(1)
        keys = {
            "power_mw": 12 * loss_mw_per_k,
            "cop": self.random.choice([2.5, 3]),
            "heat_capacity_mwh_per_k": 50 * loss_mw_per_k,
            "heat_loss_mw_per_k": loss_mw_per_k,
            "outside_c": outside_c.tolist(),
        }
        return Store(
            "house",
            "heat-pump",
            self.bus(),
            max_mwh=100 * loss_mw_per_k,
            initial_mwh=50 * loss_mw_per_k,
            charge_mw=keys["power_mw"],
            discharge_mw=0,
            charge_efficiency=keys["cop"],
            kept_share=1 - self.step_h / 50,
            used_mwh=loss_mw_per_k * (20 - outside_c) * self.step_h,
            keys=keys,
        )

    def surprises(self, kind, days):
        surprises = Surprises()
        if kind == "outage" or self.happens(0.3):
            surprises.outages[self.random.choice(["coal", "coal", "gas"])] = self.span()
        if kind == "withholding":
            surprises.withheld["coal"] = self.span()
        if kind == "errors" and self.happens(0.4):
            surprises.drawn_errors.update(available=0.3, demand=0.05)
        elif kind == "errors":
            is_wrong = np.arange(self.count) >= self.random.randrange(self.count // 2)
            for name, low, high in (("available:wind", 0, 1.5), (f"demand:{self.bus()}", 0.8, 1.25)):
                power_mw = days.forecast_mw[name] * np.where(is_wrong, self.weather(low, high, 6), 1)
                surprises.actual_mw[name] = power_mw.round(6).clip(0, days.units[0].max_mw if "wind" in name else None)
        return surprises


@cache
def random_days(seed, *, has_scenario=True):
    """Return the market of a seed. Without a scenario, it has only what the files of a case can say."""
    draw = _Draw(seed)
    kind = kind_of(seed)
    has_areas = draw.happens(0.5)
    coal = draw.plant("coal", draw.price(15, 35), 0.08, [4, 6, 8])
    gas = draw.plant("gas", draw.price(45, 90), 0.3, [1, 2, 4])
    stores = [draw.battery(f"b{number}") for number in range(draw.random.randint(1, 2))]
    stores += [draw.reservoir()] if draw.happens(0.6) else []
    devices = [draw.car(f"c{number}") for number in range(draw.random.choice([0, 1, 1, 2]))]
    devices += [draw.heat_pump()] if draw.happens(0.3) else []
    days = Days(
        seed,
        kind if kind in KINDS[:3] else "day_ahead",
        draw.size_mw,
        draw.step_h,
        draw.count,
        areas={bus: f"area-{bus}" if has_areas else "land" for bus in draw.buses},
        demand_mw={bus: draw.demand_mw() for bus in draw.buses},
        lines=draw.lines(),
        units=(draw.wind(), coal, gas, *map(draw.oil, draw.buses)),
        stores=(*stores, *devices) if has_scenario else tuple(replace(store, kind="storage") for store in stores),
    )
    surprises = Surprises() if kind == days.mode else draw.surprises(kind, days)
    days = replace(days, surprises=surprises if has_scenario else replace(surprises, withheld={}, drawn_errors={}))
    for _ in range(20):
        if can_serve(days, MARGIN):
            return days
        days = replace(days, units=tuple(_enlarged(unit) if "oil" in unit.name else unit for unit in days.units))
    raise AssertionError(f"seed {seed}: no amount of oil serves this market")


def _enlarged(unit):
    max_mw = round(1.4 * unit.max_mw, 6)
    return replace(unit, max_mw=max_mw, available_mw=np.full_like(unit.available_mw, max_mw))
