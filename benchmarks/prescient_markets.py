"""Reads a day-ahead market that Prescient has cleared, and clears the same day with its commitment in GridAccord."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from benchmarks.stages import as_prescient
from gridaccord import Study
from topology.grid import RESERVE, Case, CostRow, ReserveOffer, UnitRules
from topology.series import Series

HOURS = 24
_HORIZON_H = HOURS + 1
"""No ramp of RTS-GMLC binds in hourly steps, so the look-ahead matters only for units that stop at midnight."""
_HEADROOM = "-headroom"
_HEADROOM_COST_PER_MWH = 2000.0


class Market(NamedTuple):
    """A cleared day. Each frame has a row for each hour, and a column for each unit unless it says otherwise."""

    bus_prices: pd.DataFrame
    area_reserve_prices: pd.DataFrame
    power_mw: pd.DataFrame
    reserve_mw: pd.DataFrame
    money: pd.DataFrame
    """A row for each unit, with the day's `revenue`, `reserve pay`, `uplift` and `cost`."""


class PrescientDay:
    """A file of `peers/with_prescient.py`. Its series include the look-ahead."""

    def __init__(self, file: Path) -> None:
        self._content = json.loads(file.read_text(encoding="utf-8"))
        self.date = file.stem.removeprefix("market-")
        self.units: Mapping[str, Any] = self._content["elements"]["generator"]
        self.thermal_units = {name: unit for name, unit in self.units.items() if "commitment" in unit and unit["p_max"]}
        self._bus_ids = {name: bus["id"] for name, bus in self._content["elements"]["bus"].items()}

    def market(self) -> Market:
        """Return the day, settled by Prescient's formulas as if real time followed the positions."""
        prices = pd.DataFrame(self._content["prices"]).rename(columns=self._bus_ids)[:HOURS]
        products = self._content["reserve_prices"]
        reserve_prices = pd.DataFrame({product["region_name"]: product["prices"][:HOURS] for product in products})
        power_mw = self._hourly("pg")
        reserve_mw = self._hourly("spinning_reserve_supplied")
        money = self.earnings(prices, reserve_prices, power_mw, reserve_mw)
        money["cost"] = (self._hourly("commitment_cost") + self._hourly("production_cost")).sum()
        loss = money["cost"] - money["revenue"] - money["reserve pay"]
        money["uplift"] = loss.clip(lower=0).where(money.index.isin([*self.thermal_units]), 0)
        return Market(prices, reserve_prices, power_mw, reserve_mw, money)

    def earnings(
        self, prices: pd.DataFrame, reserve_prices: pd.DataFrame, power_mw: pd.DataFrame, reserve_mw: pd.DataFrame
    ) -> pd.DataFrame:
        """Return the `revenue` and the `reserve pay` of each unit."""
        rows = [
            (power_mw[name] @ prices[self._bus_ids[unit["bus"]]], reserve_mw[name] @ reserve_prices[unit["area"]])
            for name, unit in self.units.items()
        ]
        return pd.DataFrame(rows, [*self.units], ["revenue", "reserve pay"])

    def _hourly(self, key: str) -> pd.DataFrame:
        columns = {name: unit[key]["values"][:HOURS] if key in unit else 0.0 for name, unit in self.units.items()}
        return pd.DataFrame(columns, range(HOURS))


def with_commitment(case: Case, day: PrescientDay) -> Case:
    """Return the hours of a day and its look-ahead, with Prescient's first state and commitment."""
    series = Series.of(case.series)
    first = next(number for number, time in enumerate(series.times) if time.startswith(day.date))
    hours = slice(first, first + _HORIZON_H)
    columns = {key: values[hours] for key, values in series.columns.items()}
    for name, unit in day.thermal_units.items():
        columns["committed", name] = np.array(unit["commitment"]["values"][:_HORIZON_H], np.float64)

    def in_first_state(rules: UnitRules) -> UnitRules:
        if (unit := day.thermal_units.get(rules.id)) is None:
            return rules
        on_h = unit["initial_status"]
        return rules._replace(on_before=on_h > 0, hours_before=abs(on_h), power_before_mw=unit["initial_p_output"])

    commitment = replace(
        case.commitment,
        units=tuple(map(in_first_state, case.commitment.units)),
        series={key: values[hours] for key, values in case.commitment.series.items()},
    )
    return replace(case, series=Series(series.times[hours], columns), commitment=commitment, actual=None)


def with_prescients_starts(case: Case, day: PrescientDay) -> Case:
    """Keep a unit at its minimum in its first and its last hour, but let the unit hold reserve in these hours.

    In GridAccord, the limit of a start or stop also covers reserve. So a stand-in that never runs holds the headroom.
    """
    series = Series.of(case.series)
    columns = dict(series.columns)
    rules = {rules.id: rules for rules in case.commitment.units}
    stand_ins = []
    for unit in (unit for unit in case.grid.resources if unit.id in day.thermal_units):
        rules[unit.id] = as_prescient(unit, rules[unit.id])
        is_on = np.array([rules[unit.id].on_before, *columns["committed", unit.id], True], np.bool_)
        is_at_minimum = is_on[1:-1] & ~(is_on[:-2] & is_on[2:])
        if is_at_minimum.any():
            ten_minutes_mw = day.units[unit.id]["ramp_up_60min"] / 6
            headroom_mw = min(unit.max_mw - unit.min_mw, ten_minutes_mw)
            stand_ins.append(replace(unit, id=unit.id + _HEADROOM, min_mw=0.0, ramp_mw_per_h=None))
            columns["available", unit.id + _HEADROOM] = headroom_mw * is_at_minimum
    offers = (*case.commitment.reserve_offers, *(ReserveOffer(unit.id, unit.max_mw) for unit in stand_ins))
    return replace(
        case,
        grid=replace(case.grid, resources=(*case.grid.resources, *stand_ins)),
        costs=(*case.costs, *(CostRow(unit.id, (0.0, _HEADROOM_COST_PER_MWH)) for unit in stand_ins)),
        series=Series(series.times, columns),
        commitment=replace(case.commitment, units=tuple(rules.values()), reserve_offers=offers),
    )


def with_prescients_rounding(case: Case, day: PrescientDay) -> Case:
    """Take Prescient's fuel curves, whose points are rounded to 0.1 MW and 0.01 MMBtu."""
    costs = {cost.resource: cost for cost in case.costs}
    for name, unit in day.thermal_units.items():
        points = ((power_mw, fuel * unit["fuel_cost"]) for power_mw, fuel in unit["p_fuel"]["values"])
        costs[name] = CostRow(name, points=tuple(points))
    return replace(case, costs=tuple(costs.values()))


def our_market(case: Case, day: PrescientDay) -> Market:
    """Simulate both stages of a case `with_commitment`, and return what the day has settled."""
    result = Study(case, day_ahead=True).simulate()

    def of_day(frame: pd.DataFrame) -> pd.DataFrame:
        return frame.iloc[:HOURS].reset_index(drop=True)

    def of_units(frame: pd.DataFrame, suffix: str = "") -> pd.DataFrame:
        named = of_day(frame).reindex(columns=[name + suffix for name in day.units], fill_value=0.0)
        return named.set_axis([*day.units], axis="columns")

    # The price of an area includes that of the reserve of all areas.
    products = of_day(result.reserve_prices)
    areas = {unit["area"] for unit in day.units.values()}
    reserve_prices = {area: products.get(f"Spin_Up_R{area}", products[RESERVE[1]]) for area in areas}
    headroom_pay = of_units(result.reserve_payments, _HEADROOM).sum()
    money = {
        "revenue": of_units(result.day_ahead_payments).sum(),
        "reserve pay": of_units(result.reserve_payments).sum() + headroom_pay,
        "uplift": (of_units(result.side_payments).sum() - headroom_pay).clip(lower=0),
        # Real time may move power between equal units, and pays for that at their cost.
        "cost": (of_units(result.costs) - of_units(result.real_time_payments)).sum(),
    }
    return Market(
        of_day(result.day_ahead_prices),
        pd.DataFrame(reserve_prices),
        of_units(result.positions),
        of_units(result.reserves) + of_units(result.reserves, _HEADROOM),
        pd.DataFrame(money),
    )
