"""The figures of congestion, outages and losses, from the tables of a run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

import pyarrow as pa

from coordinator.market.offers import MICRO
from gridaccord.report.limits import branch_ends
from gridaccord_base.grouping import grouped
from topology.series import SECONDS_PER_HOUR


def limit_counts(tables: Mapping[str, pa.Table]) -> Counter[str]:
    """Return for each kind of limit, such as `voltage`, how many bind at some time."""
    limits = {(row["kind"], row["name"]) for row in tables["limits"].select(["kind", "name"]).to_pylist()}
    return Counter(kind for kind, _ in sorted(limits))


def outage_figures(tables: Mapping[str, pa.Table]) -> list[dict[str, object]]:
    """Return each outage that limits the market, the dearest first. If not `is_complete`, some costs are unknown."""
    by_outage = grouped((row["outage"], row) for row in tables["outages"].to_pylist())
    ends = branch_ends(tables)
    found: list[dict[str, Any]] = []
    for outage, rows in by_outage.items():
        costs = [row["outage_cost_eur"] for row in rows if row["outage_cost_eur"] is not None]
        intervals = len({row["interval"] for row in rows})
        totals = {
            "intervals": intervals,
            "cost_micro": round(sum(costs) * MICRO),
            "is_complete": len(costs) == intervals,
        }
        found.append({"outage": outage, "ends": ends.get(outage), **totals})
    return sorted(found, key=lambda one: -one["cost_micro"])


def loss_figures(tables: Mapping[str, pa.Table]) -> list[dict[str, object]]:
    """Return the losses and the refunds of each region that has either."""
    hours = {row["interval"]: row["duration_s"] / SECONDS_PER_HOUR for row in tables["intervals"].to_pylist()}
    loss_mwh, refund_micro = dict[str, float](), Counter[str]()
    for row in tables["regions"].to_pylist():
        # A region without losses of its own can get a refund too.
        if row["loss_mw"] or row["loss_refund_eur"]:
            loss_mwh[row["region"]] = loss_mwh.get(row["region"], 0.0) + row["loss_mw"] * hours[row["interval"]]
            refund_micro[row["region"]] += round(row["loss_refund_eur"] * MICRO)
    return [{"region": name, "loss_mwh": mwh, "refund_micro": refund_micro[name]} for name, mwh in loss_mwh.items()]
