"""The results of the feeders that bid in their parents, for the page and for the summary of a run."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc

from actors.fleet.roles import HOUSEHOLD
from coordinator.market.offers import MICRO
from gridaccord.report.areas import area_of_feeders
from gridaccord.report.figures import Json, Place, Tables
from gridaccord.report.households import household_figures
from gridaccord.report.links import real_prices
from gridaccord.report.network import by_interval
from gridaccord.report.ranking import FeederFrames, ranked_feeders
from gridaccord.report.steps import shortened
from gridaccord.results.table_files import each_row
from gridaccord_base.text import count_of, printable
from topology.bidding_feeders import BiddingFeeder
from topology.grid import ELECTRICITY
from topology.series import SECONDS_PER_HOUR

_SERIES = ("lowest_mw", "highest_mw", "instructed_mw", "export_mw", "gap_eur_per_h", "proven")
_MOST_PAYMENTS = 30
LEAST_ERROR = 0.005
"""A smaller stated error would be shown as zero."""


def bidding_figures(tables: Tables) -> Json | None:
    """Return the ranked feeders with their bills and households, or None if no feeder bids."""
    if "bidding_feeders" not in tables:
        return None
    table = tables["bidding_feeders"]
    place = {start: number for number, start in enumerate(sorted(tables["intervals"]["interval"].to_pylist()))}
    feeders = ranked_feeders(_frames(tables), lambda values, _: shortened(values))
    drawn = pc.field("region").isin(pa.array([one["name"] for one in feeders if one["series"]], pa.string()))
    series = by_interval(table.filter(drawn), "region", place, *_SERIES, digits=7)
    curves = _curves(tables["feeder_curves"].filter(drawn), place) if "feeder_curves" in tables else {}
    amounts = [("credit_micro", "sum"), ("proven", "sum"), ("proven", "count")]
    sums = {row["region"]: row for row in table.group_by("region", use_threads=False).aggregate(amounts).to_pylist()}
    households = household_figures(tables)
    for feeder in feeders:
        name = feeder["name"]
        feeder["credit_micro"] = sums[name]["credit_micro_sum"]
        feeder["unproven"] = sums[name]["proven_count"] - sums[name]["proven_sum"]
        feeder["households"] = households.get(name, [])
        if feeder["series"]:
            feeder["series"] |= series[name] | {"curves": curves.get(name)}
    payments = _payments(tables)
    return {
        "feeders": feeders,
        "gap": stated_error(tables),
        "payments": payments[:_MOST_PAYMENTS],
        "payment_count": len(payments),
    }


def _frames(tables: Tables) -> FeederFrames:
    hours = tables["intervals"].to_pandas().set_index("interval")["duration_s"].sort_index() / SECONDS_PER_HOUR

    def wide(rows: pd.DataFrame, key: str, values: pd.Series[float]) -> pd.DataFrame:
        cells = values.astype(float).groupby([rows["interval"], rows[key]], sort=False).max()
        return cells.unstack().reindex(hours.index)

    bids, flows, limits = (tables[name].to_pandas() for name in ("bidding_feeders", "flows", "limits"))
    prices = real_prices(tables).filter(pc.field("carrier") == ELECTRICITY).to_pandas()
    voltages = tables["voltages"].to_pandas().dropna(subset="max_voltage_pu")
    loading = wide(flows, "branch", flows["flow_mw"].abs() / flows["limit_mw"].where(flows["limit_mw"] > 0))
    if "feeder_currents" in tables:
        currents = tables["feeder_currents"].to_pandas()
        of_currents = wide(currents, "branch", currents["current_mva"] / currents["rating_mva"])
        loading = loading.drop(columns=of_currents.columns, errors="ignore").join(of_currents)
    limits = pd.concat([flows[flows["binding"]].rename(columns={"branch": "name"}), limits])
    limits = limits.reset_index(drop=True)
    places = bids.drop_duplicates("region")[["region", "parent", "head"]]
    return FeederFrames(
        feeders=[BiddingFeeder(*row) for row in places.to_numpy()],
        area_of=area_of_feeders(tables),
        region_of_bus=dict(prices[["bus", "region"]].drop_duplicates().to_numpy()),
        region_of_branch=dict(flows[["branch", "region"]].drop_duplicates().to_numpy()),
        hours=hours,
        export_mw=wide(bids, "region", bids["instructed_mw"].fillna(bids["export_mw"])),
        head_lmp=wide(bids, "region", bids["lmp_eur_per_mwh"]),
        lmp=wide(prices, "bus", prices["lmp_eur_per_mwh"]),
        voltage_pu=wide(voltages, "bus", voltages["voltage_pu"]),
        min_voltage_pu=voltages.groupby("bus")["min_voltage_pu"].min().to_dict(),
        max_voltage_pu=voltages.groupby("bus")["max_voltage_pu"].max().to_dict(),
        loading=loading,
        shadow_prices=wide(limits, "name", limits["shadow_price_eur_per_mwh"].abs()),
    )


def _curves(table: pa.Table, place: Place) -> dict[str, list[list[object]]]:
    """Return each feeder's curve in each interval, as the MW and the price of each step."""
    curves: dict[str, list[list[object]]] = {name: [[] for _ in place] for name in table["region"].unique().to_pylist()}
    for row in each_row(table):
        if row["interval"] in place:
            curves[row["region"]][place[row["interval"]]].append([row["power_mw"], row["price_eur_per_mwh"]])
    return curves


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
