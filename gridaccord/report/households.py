"""The energy of each household, its bill in the market, and the money of its contracts."""

from __future__ import annotations

from collections import Counter

import pyarrow as pa
import pyarrow.compute as pc

from actors.fleet.roles import HOUSEHOLD
from gridaccord.report.figures import Tables
from gridaccord.results.table_files import each_row
from gridaccord_base.grouping import grouped


def household_figures(tables: Tables) -> dict[str, list[list[object]]]:
    """Return the households of each region. The latest bills count, and a household's battery counts with it.

    A household is its owner, the MWh that it fed in and took, its credit by bills, and what contracts paid and cost it.
    """
    bills = tables["bills"]
    owners = bills.filter(pc.field("kind") == HOUSEHOLD)["owner"].unique()
    keys = ["region", "owner", "interval"]
    versions = bills.filter(pc.field("owner").isin(owners)).sort_by("version")
    latest = versions.group_by([*keys, "resource"], use_threads=False)
    sums = latest.aggregate([("metered_mwh", "last"), ("paid_micro", "sum")]).to_pandas().groupby(keys)
    net_mwh = sums["metered_mwh_last"].sum()
    amounts = net_mwh.clip(lower=0).to_frame().assign(taken=-net_mwh.clip(upper=0), micro=sums["paid_micro_sum"].sum())
    received_micro, paid_micro = _contract_money(tables)
    return grouped(
        (key[0], [key[1], fed_mwh, taken_mwh, credit_micro, received_micro[key], paid_micro[key]])
        for key, fed_mwh, taken_mwh, credit_micro in amounts.groupby(keys[:2]).sum().round(6).itertuples()
    )


def _contract_money(tables: Tables) -> tuple[Counter[tuple[str, str]], Counter[tuple[str, str]]]:
    """Return what each participant has received and paid by contracts, by its region and its name."""
    received_micro = Counter[tuple[str, str]]()
    paid_micro = Counter[tuple[str, str]]()
    across_chains = set()
    # Only the remittances have the region of a participant on another chain.
    for row in each_row(tables.get("remittances", pa.table({}))):
        across_chains.add((row["contract"], frozenset((row["payer"], row["payee"]))))
        if row["contract"] is not None and row["paid"]:
            received_micro[row["payee_address"].rpartition("/")[2], row["payee"]] += row["amount_micro"]
            paid_micro[row["payer_address"].rpartition("/")[2], row["payer"]] += row["amount_micro"]
    for row in each_row(tables["contracts"]):
        sides = (row["payer"], row["payee"])
        if (row["contract"], frozenset(sides)) not in across_chains:
            payer, payee = sides if row["paid_micro"] > 0 else reversed(sides)
            received_micro[row["region"], payee] += abs(row["paid_micro"])
            paid_micro[row["region"], payer] += abs(row["paid_micro"])
    return received_micro, paid_micro
