"""Simulate the market that `benchmarks.studies` wrote with ASSUME. It runs in an environment that has only ASSUME.

    PYTHON benchmarks/peers/with_assume.py MARKET.npz RESULT.npz [pay_as_bid]

This is ASSUME's quickest setting: one node, `pay_as_clear`, naive bidders, one auction a day, and no database or files.
If the market has mark-ups, the units add them to their bids.
"""

from __future__ import annotations

import sys
import time
from datetime import timedelta
from importlib.metadata import version

import numpy as np
import pandas as pd
from assume import World
from assume.common.forecaster import DemandForecaster, PowerplantForecaster
from assume.common.market_objects import MarketConfig, MarketProduct
from assume.strategies.naive_strategies import EnergyNaiveStrategy
from dateutil import rrule

HOUR, HOURS_OF_DAY = timedelta(hours=1), 24


class MarkUp(EnergyNaiveStrategy):  # type: ignore[misc]
    def __init__(self, mark_up: float) -> None:
        super().__init__()
        self.mark_up = mark_up

    def calculate_bids(self, *arguments: object, **named: object) -> list[dict[str, float]]:
        return [bid | {"price": bid["price"] + self.mark_up} for bid in super().calculate_bids(*arguments, **named)]


def results_of(given: dict[str, np.ndarray], mechanism: str = "pay_as_clear") -> dict[str, np.ndarray]:
    """Return the price of each hour, which is the mean one under pay-as-bid, and the profit of each unit."""
    hours = len(given["demand_mw"])
    # The first auction opens at the start of the simulation, and sells the hours that follow.
    index = pd.date_range("2020-01-01", periods=hours + 2, freq="h")

    def series(values: np.ndarray) -> pd.Series[float]:
        return pd.Series(np.pad(values, 1), index)

    world = World(log_level="ERROR")
    world.setup(start=index[0], end=index[-1], save_frequency_hours=None, simulation_id="benchmark")
    world.add_market_operator("exchange")
    openings = rrule.rrule(rrule.HOURLY, interval=HOURS_OF_DAY, dtstart=index[0], until=index[-1], cache=True)
    products = [MarketProduct(HOUR, HOURS_OF_DAY, HOUR)]
    world.add_market("exchange", MarketConfig("EOM", openings, HOUR, mechanism, products, maximum_bid_volume=1e9))
    world.add_unit_operator("all")
    for number, (available_mw, cost) in enumerate(zip(given["available_mw"].T, given["cost_per_mwh"], strict=True)):
        most_mw = float(available_mw.max())
        unit = {"max_power": most_mw, "technology": "any", "additional_cost": float(cost)}
        forecast = PowerplantForecaster(index, availability=series(available_mw / most_mw), fuel_prices={})
        strategies = {"bidding_strategies": {"EOM": "powerplant_energy_naive"}}
        world.add_unit(f"unit-{number}", "power_plant", "all", unit | strategies, forecast)
    units = list(world.unit_operators["all"].units.values())
    for plant, mark_up in zip(units, given.get("mark_ups", ()), strict=False):
        plant.bidding_strategies["EOM"] = MarkUp(float(mark_up))
    load = {
        "min_power": 0,
        "max_power": -1e6,
        "technology": "demand",
        "bidding_strategies": {"EOM": "demand_energy_naive"},
    }
    world.add_unit("load", "demand", "all", load, DemandForecaster(index, demand=series(-given["demand_mw"])))
    (market,) = (role for role in world.market_operators["exchange"].roles if hasattr(role, "results"))
    world.run()
    column = "max_price" if mechanism == "pay_as_clear" else "price"
    price_at = {row["product_start"]: row[column] for row in market.results}
    revenues, sold_mwh = (
        np.array([plant.outputs[name].data[1:-1].sum() for plant in units]) for name in ("energy_cashflow", "energy")
    )
    return {
        "prices": np.array([[price_at[start.to_pydatetime()]] for start in index[1:-1]]),
        "profits": revenues - sold_mwh * given["cost_per_mwh"],
    }


if __name__ == "__main__":
    started_s = time.process_time()
    results = results_of(dict(np.load(sys.argv[1])), *sys.argv[3:])
    np.savez(
        sys.argv[2],
        **results,
        allow_pickle=False,
        cpu_s=time.process_time() - started_s,
        version=version("assume-framework"),
    )
