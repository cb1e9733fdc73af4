"""The figures of the day-ahead stage, from its tables."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pandas as pd

from gridaccord.report.figures import Tables
from gridaccord.results.table_files import each_row


def two_stage_figures(tables: Tables) -> dict[str, Any] | None:
    """Return forecast against actual, the prices of both stages, and the money of each kind of resource.

    The figures cover the intervals that every region has scheduled. None without day-ahead prices.
    """
    if "positions" not in tables:
        return None
    intervals = tables["intervals"].to_pandas().set_index("interval").sort_index()
    actual_per_h = intervals["production_cost_eur_per_h"] + intervals["flexed_cost_eur_per_h"]
    hours = (intervals["duration_s"] / 3600)[actual_per_h.notna()]

    def rows(name: str) -> pd.DataFrame:
        found: pd.DataFrame = tables[name].to_pandas()
        return found.assign(hours=found["interval"].map(hours)).dropna(subset="hours")

    def by_interval(values: pd.Series[float]) -> list[float | None]:
        return [None if pd.isna(value) else value for value in values.reindex(intervals.index).tolist()]

    sold = rows("positions").merge(rows("dispatch")[["interval", "resource", "power_mw", "lmp_eur_per_mwh"]])
    deviation_mwh = (sold["power_mw"] - sold["position_mw"]) * sold["hours"]
    is_paid = sold["day_ahead_eur"].notna()
    money = pd.DataFrame(
        {
            "sold_mwh": sold["position_mw"] * sold["hours"],
            "deviation_mwh": deviation_mwh,
            "day_ahead_eur": sold["day_ahead_eur"],
            "real_time_eur": deviation_mwh * sold["lmp_eur_per_mwh"] * is_paid,
            "reserve_eur": sold["reserve_eur"] + sold["reserve_charge_eur"],
            "gain_eur": deviation_mwh * (sold["lmp_eur_per_mwh"] - sold["price_eur_per_mwh"]) * is_paid,
        }
    )
    bought_mw = -sold["position_mw"].clip(upper=0)
    prices = sold[["price_eur_per_mwh", "lmp_eur_per_mwh"]].mul(bought_mw, axis=0).groupby(sold["interval"]).sum()
    prices = prices.div(bought_mw.groupby(sold["interval"]).sum(), axis=0)
    forecasts = rows("forecasts").groupby("kind") if "forecasts" in tables else ()
    reserves = rows("reserves").groupby("product") if "reserves" in tables else ()
    return {
        "planned_eur_per_h": by_interval(sold.groupby("interval")["cost_eur_per_h"].sum()),
        "actual_eur_per_h": by_interval(actual_per_h),
        "day_ahead_price": by_interval(prices["price_eur_per_mwh"]),
        "real_time_price": by_interval(prices["lmp_eur_per_mwh"]),
        "kinds": money.groupby(sold["kind"]).sum().to_dict("index"),
        "forecasts": {
            kind: {name: by_interval(own.groupby("interval")[name].sum()) for name in ("forecast_mw", "actual_mw")}
            for kind, own in forecasts
        },
        "reserves": {
            product: {
                name: by_interval(own.groupby("interval")[name].agg(total))
                for name, total in (("required_mw", "sum"), ("held_mw", "sum"), ("price_eur_per_mwh", "max"))
            }
            for product, own in reserves
        },
    }


def day_ahead_figures(tables: Tables) -> dict[str, Any] | None:
    """Return the schedules of the units that ran, and the totals of each region. None without a day-ahead stage."""
    if "commitment" not in tables:
        return None
    place = {start: number for number, start in enumerate(sorted(tables["intervals"]["interval"].to_pylist()))}
    units: dict[tuple[str, str], list[float | None]] = {}
    totals: dict[str, Counter[str]] = {}
    for row in each_row(tables["commitment"]):
        own = totals.setdefault(row["region"], Counter())
        if row["on"] is not None and row["interval"] in place:
            own.update(starts=int(row["starts"]), switching_micro=round(row["switching_cost_eur"] * 10**6))
            if row["on"] or row["scheduled_mw"]:
                powers_mw = units.setdefault((row["region"], row["resource"]), [None] * len(place))
                powers_mw[place[row["interval"]]] = row["scheduled_mw"]
    paid = Counter[tuple[str, str]]()
    for row in tables["side_payments"].to_pylist():
        if row["resource"] is not None:
            paid[row["region"], row["resource"]] += row["amount_micro"]
            totals[row["region"]]["paid_micro"] += row["amount_micro"]
    return {
        "units": [
            {"region": region, "unit": unit, "power_mw": powers_mw} for (region, unit), powers_mw in units.items()
        ],
        "areas": {
            region: {name: own[name] for name in ("starts", "switching_micro", "paid_micro")}
            for region, own in totals.items()
        },
        "paid": [{"region": region, "unit": unit, "micro": micro} for (region, unit), micro in (+paid).most_common()],
    }
