"""SimBench's feeders with batteries: how exact their bids are, and how a study of hundreds of them scales.

    python -m benchmarks.real_feeders exact PYTHON FOLDER [--days "LV-rural1-*"]
    python -m benchmarks.real_feeders many FILE [--feeders 20,200] [--workers 2] [--hours 24]

`exact` hangs each day in FOLDER on one bus with a daily shape of prices, with `voltage` and `losses`. The feeder bids,
and is then part of one region. pandapower checks the schedule of the bids in each quarter-hour, and solves the optimal
power flow of a few of these. A linear program finds the most that each battery could have earned at its LMPs. PYTHON
needs pandapower. FOLDER is the folder `stores` of `peers/simbench_days.py`.

`many` hangs different copies of a FILE on RTS-GMLC, with N-1, commitment and `voltage`. It studies each number of
copies in this process, and the last number again on Ray. Wall times include the start of Ray. The manual's FILE is
the sunny day of `LV-rural1` in that folder, which has five batteries. The stated error is the sum of all `cost_errors`.
"""

from __future__ import annotations

import json
import resource
import subprocess
import time
import warnings
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import typer
from scipy.optimize import linprog

import gridaccord as ga
from benchmarks.bidding_feeders import CASE
from benchmarks.cases import Column, Criterion, Row, at_least, conclude, print_table, progress, values
from gridaccord.simulation.result import StudyResult
from topology.grid import StoreRow

app = typer.Typer(help=__doc__)
_CHECK = Path(__file__).parent / "peers" / "feeder_check.py"
_PRICES = (88, 81, 78, 76, 79, 90, 112, 131, 104, 71, 42, 21, 9, 4, 11, 33, 64, 109, 163, 188, 151, 122, 105, 93)
_HEADS = ("105", "110", "205", "210", "305")
_PREFIX = "lane-001-"
_EXACT_COLUMNS = (
    Column("day", "day"),
    Column("cost in one market", "cost", ",.2f"),
    Column("bidding costs more, %", "more", "z.4f", 100),
    Column("batteries earn", "profit", ",.2f"),
    Column("their regret", "regret", "z.3f"),
    Column("in one market", "whole_regret", "z.3f"),
    Column("violations", "violations", "d"),
    Column("voltages differ, pu", "differs_pu", ".6f"),
    Column("CPU ms, one market", "whole_s", ".0f", 1000),
    Column("bidding", "bidding_s", ".0f", 1000),
    Column("OPF", "peer_s", ",.0f", 1000),
)
_MANY_COLUMNS = (
    Column("feeders", "feeders", "d"),
    Column("workers", "workers", "d"),
    Column("wall s", "wall_s", ".0f"),
    Column("CPU s of this process", "cpu_s", ".0f"),
    Column("ms for a feeder and interval", "each_s", ".0f", 1000),
    Column("peak MB", "peak_mb", ",.0f"),
    Column("cost", "cost", ",.2f"),
    Column("stated error, %", "error", ".3f", 100),
)


def _simulated(case: Any, workers: int | None = None, **keys: Any) -> tuple[StudyResult, float]:
    """Return the result of a study, and the CPU seconds of this process."""
    started_s = time.process_time()
    with warnings.catch_warnings(action="ignore", category=ga.DiagnosticWarning):
        result = ga.Study(case, **keys).simulate(workers=workers)
    return result, time.process_time() - started_s


def _one_bus(times: pd.DatetimeIndex) -> dict[str, pd.DataFrame]:
    return {
        "buses": pd.DataFrame({"area": "grid", "base_kv": 20}, index=["grid"]),
        "units": pd.DataFrame({"bus": "grid", "min_mw": -50, "max_mw": 50, "slack": True}, index=["grid"]),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": 100}, index=["grid"]),
        "ac/units": pd.DataFrame({"voltage_pu": 1.0}, index=["grid"]),
        "series": pd.DataFrame({"marginal_cost:grid": np.take(_PRICES, times.hour)}, index=times),
    }


def _profit_and_regret(store: StoreRow, result: StudyResult, hours: float) -> tuple[float, float]:
    """Return what a battery has earned, and what it could have earned more with the same last energy."""
    name = _PREFIX + store.id
    prices = result.prices[_PREFIX + store.bus].to_numpy()
    kept = (1 - store.loss_per_h) ** hours
    age = np.subtract.outer(np.arange(len(prices)), np.arange(len(prices)))
    gained = hours * np.tril(kept ** age.clip(0))
    level = np.hstack([gained * store.charge_efficiency, -gained / store.discharge_efficiency])
    left_mwh = store.initial_mwh * kept ** np.arange(1, len(prices) + 1)
    least_mwh = np.append(np.full(len(prices) - 1, store.min_mwh), result.stored[name].iloc[-1])
    bounds = [(0, store.charge_mw)] * len(prices) + [(0, store.discharge_mw)] * len(prices)
    limits = np.append(store.max_mwh - left_mwh, left_mwh - least_mwh)
    best = linprog(hours * np.append(prices, -prices), np.vstack([level, -level]), limits, bounds=bounds)
    assert best.fun is not None, best.message
    profit = hours * float(prices @ result.dispatch[name])
    return profit, -best.fun - profit


def _exactness(python: str, day: Path) -> Row:
    entry = {"case": day, "name": "lane", "buses": ["grid"]}
    with warnings.catch_warnings(action="ignore", category=ga.DiagnosticWarning):
        own = ga.Study(day).case
        times = pd.DatetimeIndex([*own.table.times])
        joined = ga.Study(_one_bus(times), feeders=[entry]).case
    whole, whole_s = _simulated(joined, regions="1", voltage=True, losses=True)
    result, bidding_s = _simulated(_one_bus(times), feeders=[entry], voltage=True, losses=True)
    schedule = result.dispatch.join(result.voltages.add_prefix("pu ")).assign(reported=False)
    schedule.rename(columns=lambda name: name.replace(_PREFIX, "")).to_csv(dispatch := day.with_suffix(".dispatch"))
    found = json.loads(subprocess.run([python, _CHECK, day, dispatch], check=True, stdout=subprocess.PIPE).stdout)
    hours = (times[1] - times[0]).total_seconds() / 3600
    profits, regrets = zip(*(_profit_and_regret(store, result, hours) for store in own.stores), strict=True)
    cost = whole.totals["total_cost"]
    return {
        "day": day.stem,
        "cost": cost,
        "more": (result.totals["total_cost"] - cost) / abs(cost),
        "profit": sum(profits),
        "regret": sum(regrets),
        "whole_regret": sum(_profit_and_regret(store, whole, hours)[1] for store in own.stores),
        "of_profit": sum(regrets) / sum(profits),
        "violations": found["violations"],
        "differs_pu": found["differs_pu"],
        "whole_s": whole_s / len(times),
        "bidding_s": bidding_s / len(times),
        "peer_s": min((seconds for *_, seconds in found["opf"]), default=None),
    }


@app.command()
def exact(python: str, folder: Path, days: str = "*") -> None:
    """Compare feeders that bid with one market, and with pandapower."""
    rows = []
    for day in sorted(folder.glob(f"{days}.json")):
        progress(day.stem)
        rows.append(_exactness(python, day))
    print_table("Feeders with voltages and losses", _EXACT_COLUMNS, rows)
    more = max(values(rows, "more"))
    regret = max(values(rows, "of_profit"))
    violations = sum(values(rows, "violations"))
    conclude(
        [
            Criterion("bidding costs at most 0.1 % more", more <= 1e-3, f"{more:z.4%}"),
            Criterion("batteries could earn at most 0.2 % more", regret <= 2e-3, f"{regret:z.3%}"),
            Criterion("pandapower finds no violation", violations == 0, f"{violations:.0f}"),
        ]
    )


def _scaled(file: Path, feeders: int, workers: int, hours: int) -> Row:
    progress(f"{feeders} feeders, {workers} workers")
    entry = {"case": file, "name": "lane", "buses": _HEADS, "copies": feeders, "spread": 0.3, "shift_h": 1}
    keys = {"security": "n-1", "emergency_factor": 1, "commitment": True, "voltage": ["lane-*"], "intervals": hours}
    started_s = time.monotonic()
    result, cpu_s = _simulated(CASE, workers, feeders=[entry], **keys)
    return {
        "feeders": feeders,
        "workers": workers,
        "wall_s": time.monotonic() - started_s,
        "cpu_s": cpu_s,
        "each_s": cpu_s / feeders / hours if workers == 1 else None,
        "peak_mb": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024,
        "cost": result.totals["total_cost"],
        "error": sum(result.cost_errors.values()) / abs(result.totals["total_cost"]),
    }


@app.command()
def many(file: Path, feeders: str = "20,200", workers: int = 2, hours: int = 24) -> None:
    """Measure how a study grows with its feeders, and what workers gain."""
    counts = [*map(int, feeders.split(","))]
    rows = [*(_scaled(file, count, 1, hours) for count in counts), _scaled(file, counts[-1], workers, hours)]
    print_table(f"RTS-GMLC with copies of {file.stem}", _MANY_COLUMNS, rows)
    cpu_s, wall_s, cost, peak_mb = ([*values(rows, field)] for field in ("cpu_s", "wall_s", "cost", "peak_mb"))
    growth = cpu_s[-2] / cpu_s[0] * counts[0] / counts[-1]
    gain = wall_s[-2] / wall_s[-1]
    error = max(values(rows, "error"))
    conclude(
        [
            Criterion("workers change no result", cost[-1] == cost[-2], f"{cost[-1] - cost[-2]:z.6f}"),
            Criterion("the CPU for each feeder grows by at most 10 %", growth <= 1.1, f"x {growth:.2f}"),
            Criterion("the stated error is at most 0.1 %", error <= 1e-3, f"{error:.3%}"),
            Criterion("the study fits into 8 GB", max(peak_mb) <= 8000, f"{max(peak_mb):,.0f} MB"),
            *at_least("the gain from workers", gain, 1.45, aim=1.7),
        ]
    )


if __name__ == "__main__":
    app()
