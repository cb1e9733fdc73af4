"""Finds where a run falls short of what its passed checks suggest, for the terminal and the page.

A check passes if the market has followed its rules. These rules allow last resorts, such as an overload at a penalty.
"""

from __future__ import annotations

from collections.abc import Mapping

import pyarrow as pa

from gridaccord.results.interval_outcome import RULES
from gridaccord_base.grouping import grouped
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

_Tables = Mapping[str, pa.Table]
_TOLERANCE_MW = RULES.tolerance_w / W_PER_MW
_OF_FEEDERS = ("voltage", "current")
_OF_INCIDENTS = {
    "minimum": ("unit_limits", "units run below their minimum"),
    "ramp": ("unit_limits", "units exceed their ramps"),
    "reserve": ("unit_limits", "reserve cannot be delivered"),
    "minimum_time": ("commitments", "units cut their minimum times"),
    "missing": ("stored_energy", "stores lack energy"),
    "feeder_losses": ("losses", "feeders lose more than the market buys"),
    "unbought_losses": ("losses", "nobody buys a part of the losses"),
}
"""For a kind in the table `warnings`: the check that tolerates it, and its words."""


def last_resorts(tables: _Tables) -> dict[str, list[str]]:
    """Return the last resorts that the market has used, by the check that tolerates them."""
    limits = tables["limits"].to_pylist()
    exceeded = {row["kind"] for row in limits if row["overload_mw"] > _TOLERANCE_MW}
    resorts = (
        ("balance", "shed demand", (tables["intervals"]["shed_mw"].to_numpy() > _TOLERANCE_MW).any()),
        ("limits", "overloaded lines", len(_overloaded(tables["flows"]))),
        ("outages", "overloads after an outage", len(_overloaded(tables["outages"]))),
        ("limits", "exceeded limits on sums of flows", exceeded.difference(_OF_FEEDERS)),
        ("voltages", "exceeded limits on voltages or currents", exceeded.intersection(_OF_FEEDERS)),
    )
    return grouped((check, words) for check, words, is_used in resorts if is_used)


def reservations(tables: _Tables) -> dict[str, list[str]]:
    """Return the other facts that narrow the claim of a check, by that check."""
    kinds = tables["warnings"]["kind"].to_pylist() if "warnings" in tables else []
    pairs = [pair for kind, pair in _OF_INCIDENTS.items() if kind in kinds]
    intervals = tables["intervals"].select(["coupled", "excluded"]).to_pylist()
    if any(row["excluded"] or not row["coupled"] for row in intervals):
        alone = "an area that cleared its own market was checked on its own"
        pairs += [(check, alone) for check in ("optimum", "schedule_cost", "outages")]
    if "bidding_feeders" in tables and not all(tables["bidding_feeders"]["proven"].to_pylist()):
        pairs += [(check, "a feeder has not proven its gap in every interval") for check in ("optimum", "feeder_gaps")]
    return grouped(pairs)


def outage_penalties(tables: _Tables) -> float:
    """Return the penalties for the overloads that the market has accepted after outages."""
    durations = tables["intervals"].select(["interval", "duration_s"]).to_pylist()
    hours = {row["interval"]: row["duration_s"] / SECONDS_PER_HOUR for row in durations}
    penalties = 0.0
    for row in _overloaded(tables["outages"]).to_pylist():
        # The shadow price of an overloaded limit is the violation price.
        penalties += (abs(row["flow_mw"]) - row["limit_mw"]) * row["shadow_price_eur_per_mwh"] * hours[row["interval"]]
    return penalties


def _overloaded(flows: pa.Table) -> pa.Table:
    return flows.filter(pa.array(abs(flows["flow_mw"].to_numpy()) - flows["limit_mw"].to_numpy() > _TOLERANCE_MW))
