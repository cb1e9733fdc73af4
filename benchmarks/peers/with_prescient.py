"""Simulate the days that `benchmarks.rts_days` wrote, and print the result as JSON in the last line.

python benchmarks/peers/with_prescient.py SOURCE_DATA FIRST_DAY DAYS OUTPUT

OUTPUT gets Prescient's tables, and a JSON file with each day-ahead market.
"""

from __future__ import annotations

import csv
import json
import sys
import time
from pathlib import Path
from typing import Any

import pyomo.environ  # noqa: F401 (registers the solvers)
from prescient.simulator import Prescient, config
from pyomo.opt import OptSolver, SolverFactory

SOLVER = "highs_for_egret"


@SolverFactory.register(SOLVER)
class HighsForEgret(OptSolver):  # type: ignore[misc]
    """Egret takes only Pyomo's older kind of solver, and expects the time of each solve in its result."""

    def __init__(self, **_: object) -> None:
        super().__init__(type=SOLVER)
        self._highs = SolverFactory("appsi_highs")

    def available(self, exception_flag: bool = False) -> bool:
        return bool(self._highs.available(exception_flag))

    def reset(self) -> None:
        """Keep nothing between solves."""

    def solve(self, model: object, **keys: object) -> Any:
        started_s = time.perf_counter()
        found = self._highs.solve(model, options={**self.options, "threads": 1}, **keys)
        found.solver.time = found.solver.wallclock_time = time.perf_counter() - started_s
        return found


def get_configuration(_: str) -> None:
    """Tell Prescient that this plugin has no settings."""


def register_plugins(context: Any, *_: object) -> None:
    context.register_after_ruc_generation_callback(write_market)


def write_market(options: Any, _simulator: object, plan: Any, day: str, _hour: int) -> None:
    """Write Egret's solved model with the day-ahead prices. Prescient's tables lack the awards and the look-ahead."""
    market = plan.ruc_market
    prices: dict[str, list[float]] = {}
    for (bus, _), price in sorted(market.day_ahead_prices.items()):
        prices.setdefault(bus, []).append(price)
    reserve_prices = [product._asdict() | {"prices": hourly} for product, hourly in market.DA_reserve_prices.items()]
    content = plan.deterministic_ruc_instance.data | {"prices": prices, "reserve_prices": reserve_prices}
    Path(options.output_directory, f"market-{day}.json").write_text(json.dumps(content, default=str))


if __name__ == "__main__":
    source, first_day, days, output = sys.argv[1:]
    config.prescient_solvers.append(SOLVER)
    started_s = time.process_time()
    Prescient().simulate(
        data_path=source,
        output_directory=output,
        start_date=first_day,
        num_days=int(days),
        simulate_out_of_sample=True,
        ruc_horizon=36,
        ruc_mipgap=0.002,
        sced_horizon=1,
        sced_frequency_minutes=60,
        compute_market_settlements=True,
        day_ahead_pricing="LMP",
        plugin={"markets": {"module": sys.modules[__name__]}},
        disable_stackgraphs=True,
        deterministic_ruc_solver=SOLVER,
        deterministic_ruc_solver_options={"mip_rel_gap": 0.002},
        sced_solver=SOLVER,
    )
    cpu_s = time.process_time() - started_s
    with (Path(output) / "overall_simulation_output.csv").open() as file:
        (totals,) = csv.DictReader(file)
    cost, shed_mwh = float(totals["Total costs"]), float(totals["Total load shedding"])
    print(json.dumps({"cost": cost, "shed_mwh": shed_mwh, "cpu_s": cpu_s}))
