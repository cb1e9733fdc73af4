"""The results of the feeders that bid in their parents, for the page and for the summary of a run."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import pyarrow.compute as pc

from actors.fleet.roles import HOUSEHOLD
from coordinator.market.offers import MICRO
from gridaccord.report.figures import Json, Tables
from gridaccord.report.network import by_interval
from gridaccord.runs.results.tables import each_row
from gridaccord_base.grouping import grouped
from gridaccord_base.text import count_of, printable
from topology.series import SECONDS_PER_HOUR

_SERIES = ("lowest_mw", "highest_mw", "instructed_mw", "export_mw", "lmp_eur_per_mwh", "gap_eur_per_h", "proven")
_MOST_PAYMENTS = 30
LEAST_ERROR = 0.005
"""A smaller stated error would be shown as zero."""


def bidding_figures(tables: Tables) -> Json | None:
    """Return each feeder with lists by interval and with its households' bills, or None if no feeder bids."""
    if "bidding_feeders" not in tables:
        return None
    table = tables["bidding_feeders"]
    place = {start: number for number, start in enumerate(sorted(tables["intervals"]["interval"].to_pylist()))}
    series = by_interval(table, "region", place, *_SERIES, digits=7)
    sums = table.group_by(["region", "parent", "head"], use_threads=False).aggregate([("credit_micro", "sum")])
    households = _households(tables)
    feeders = [
        {"name": row["region"], "parent": row["parent"], "head": row["head"], "credit_micro": row["credit_micro_sum"]}
        | series[row["region"]]
        | {"households": households.get(row["region"], [])}
        for row in sums.to_pylist()
    ]
    payments = _payments(tables)
    return {
        "feeders": feeders,
        "gap": stated_error(tables),
        "payments": payments[:_MOST_PAYMENTS],
        "payment_count": len(payments),
    }


def _households(tables: Tables) -> dict[str, list[list[object]]]:
    """Return the owner, the metered MWh and the credit of each household, by region. The latest bills count."""
    bills = tables["bills"].filter(pc.field("kind") == HOUSEHOLD).sort_by("version")
    keys = ["region", "owner"]
    latest = bills.group_by([*keys, "resource", "interval"], use_threads=False)
    sums = latest.aggregate([("metered_mwh", "last"), ("paid_micro", "sum")]).group_by(keys, use_threads=False)
    rows = each_row(sums.aggregate([("metered_mwh_last", "sum"), ("paid_micro_sum", "sum")]).sort_by("owner"))
    return grouped(
        (row["region"], [row["owner"], round(row["metered_mwh_last_sum"], 6), row["paid_micro_sum_sum"]])
        for row in rows
    )


def _payments(tables: Tables) -> list[dict[str, Any]]:
    """Return the sum that each payer has paid to each payee on another chain, the largest first."""
    if "remittances" not in tables:
        return []
    keys = ["payer", "payer_address", "payee", "payee_address", "contract"]
    paid = tables["remittances"].filter(pc.field("paid")).group_by(keys, use_threads=False)
    sums = paid.aggregate([("amount_micro", "sum")]).rename_columns({"amount_micro_sum": "amount_micro"})
    return sorted(sums.to_pylist(), key=lambda row: -row["amount_micro"])


def stated_error(tables: Tables) -> float:
    """Return the sum of the feeders' gaps over all intervals. A feeder's gap includes those of its streets."""
    if "bidding_feeders" not in tables:
        return 0.0
    hours = {row["interval"]: row["duration_s"] / SECONDS_PER_HOUR for row in tables["intervals"].to_pylist()}
    rows = tables["bidding_feeders"].select(["interval", "region", "parent", "gap_eur_per_h"]).to_pylist()
    feeders = {row["region"] for row in rows}
    highest = (row for row in rows if row["parent"] not in feeders)
    return float(sum((row["gap_eur_per_h"] or 0.0) * hours.get(row["interval"], 0.0) for row in highest))


def bidding_lines(tables: Tables, currency: str) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for the feeders' error, and for the largest payment between households of two areas."""
    if "bidding_feeders" not in tables:
        return
    if (error := stated_error(tables)) >= LEAST_ERROR:
        feeders = count_of(len(tables["bidding_feeders"]["region"].unique()), "[feeder|feeders]")
        yield "stated error", f"the cost is at most {error:,.2f} {currency} above the optimum, by the gaps of {feeders}"
    households = set(tables["dispatch"].filter(pc.field("kind") == HOUSEHOLD)["owner"].unique().to_pylist())
    payments = _payments(tables)
    for row in payments:
        payer_area, payee_area = (row[name].partition("/")[0] for name in ("payer_address", "payee_address"))
        if payer_area != payee_area and {row["payer"], row["payee"]} <= households:
            paid = _money_text(row["amount_micro"], currency)
            text = f"{row['payer']} in {row['payer_address']} paid {paid} to {row['payee']} in {row['payee_address']}"
            # A contract for difference pays in both directions.
            if returned_micro := sum(other["amount_micro"] for other in payments if _is_return(other, row)):
                text += f", and got {_money_text(returned_micro, currency)} back"
            yield "households", printable(text)
            return


def _is_return(payment: Mapping[str, Any], first: Mapping[str, Any]) -> bool:
    return all(
        payment[f"payer{key}"] == first[f"payee{key}"] and payment[f"payee{key}"] == first[f"payer{key}"]
        for key in ("", "_address")
    )


def _money_text(amount_micro: int, currency: str) -> str:
    amount = amount_micro / MICRO
    return f"{amount:,.{2 if amount >= 0.1 else 4}f} {currency}"
