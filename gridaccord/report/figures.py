"""The data of the report, computed from the run's Parquet tables alone. The page embeds the data as JSON.

Power is in MW, prices are per MWh, and times are in ISO 8601. Money outside the totals is in whole micro-units.
A "list by interval" has one value for each entry of `intervals`: null if the table has no row for that interval.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import pairwise, product
from statistics import median
from typing import Any, cast

import pyarrow as pa
import pyarrow.compute as pc

from coordinator.node.setup.members import validator_of
from gridaccord.report.areas import area_of_feeders, by_area, undrawn_buses
from gridaccord.report.claims import last_resorts, outage_penalties, reservations
from gridaccord.report.faults import fault_spans
from gridaccord.report.limits import binding_limits, with_outages
from gridaccord.report.lines import limit_counts, loss_figures, outage_figures
from gridaccord.report.links import both_ways, real_prices
from gridaccord.report.settlements import beside_bills, settlement_figures
from gridaccord.report.totals import page_totals
from gridaccord.results.overview import overview_of
from gridaccord.results.table_files import each_row
from gridaccord.results.tables import AC_TABLES, DAY_AHEAD_TABLES, OPTIONAL_TABLES, PROOFS, TABLES
from gridaccord_base.grouping import grouped
from topology.grid import ELECTRICITY

Json = dict[str, object]
Tables = Mapping[str, pa.Table]
Place = Mapping[datetime, int]

_LINES_SHOWN = 30
"""The report shows only the most loaded lines. The table `flows` has all of them."""
_STRIKES_WITHIN_S = 10.0
_HOUSEHOLD = re.compile(r"^(.+)-\d{3,4}$")
_NUMBER = re.compile(r"\d[\d.,]*")


def figures(tables: Tables, *, has_all_regions: bool = True) -> Json:
    """Return all data that the page shows."""
    stored = tables
    tables = by_area(stored)
    intervals = tables["intervals"].sort_by("interval")
    place = {start: number for number, start in enumerate(intervals["interval"].to_pylist())}
    regions = _distinct(tables["regions"], "region") or _distinct(tables["offers"], "region")
    all_prices = real_prices(tables)
    prices, balances = (one.filter(pc.field("carrier") == ELECTRICITY) for one in (all_prices, tables["balances"]))
    other_buses = tables["prices"].filter(pc.field("carrier") != ELECTRICITY)["bus"].unique()
    is_electric = ~pc.field("from_bus").isin(other_buses) & ~pc.field("to_bus").isin(other_buses)
    flows = with_outages(tables["flows"], tables["outages"])
    ties = lines_by_interval(with_outages(tables["tie_lines"].filter(is_electric), tables["outages"]), place)
    if "links" in tables:
        links = tables["links"].filter(is_electric & (pc.field("from_region") != pc.field("to_region")))
        ties += both_ways(lines_by_interval(links.rename_columns({"link": "branch"}), place))
    return {
        "regions": regions,
        "intervals": [_interval(row) for row in intervals.to_pylist()],
        "areas": _areas(tables["regions"], prices, regions, place),
        **page_totals(overview_of(tables.get), has_all_regions=has_all_regions),
        "buses": _buses(prices.filter(~pc.field("bus").isin(undrawn_buses(stored))), regions, place),
        "mix": _mix(balances if tables["balances"].num_rows else tables["dispatch"], regions, place),
        "ties": ties,
        "lost": {name: intervals[f"{name}_mw"].to_pylist() for name in ("curtailed", "shed")},
        "carriers": _carriers(tables["carriers"], place),
        "balances": _series(tables["balances"], ("region", "carrier", "role", "kind"), "power_mw", place),
        "coupling": _coupling(tables["coupling"], intervals, place),
        "lines": _lines(flows, tables["tie_lines"], place),
        "outages": outage_figures(tables),
        "outage_penalties": outage_penalties(tables),
        "last_resorts": last_resorts(tables),
        "reservations": reservations(tables),
        "losses": loss_figures(tables),
        "congested": _congested(flows, place),
        "binding_limits": binding_limits(tables, place),
        "limits": limit_counts(tables),
        **settlement_figures(tables["settlements"], regions),
        "beside_bills": beside_bills(tables["settlements"], area_of_feeders(stored)),
        "bills": _bills(tables["bills"]),
        "contracts": _contracts(tables["contracts"]),
        "responses": _responses(tables["responses"]),
        "certificates": _certificates(tables["certificates_of_origin"]),
        "suspects": [_plain(row) for row in tables["suspects"].to_pylist()],
        "misfits": _misfits(tables["misfits"]),
        "disputes": _disputes(tables["tie_lines"]),
        "scores": [_plain(row) for row in tables["scores"].to_pylist()],
        "blocks": _blocks(tables["blocks"]),
        "faults": _faults(tables["faults"], tables["blocks"]),
        "fault_spans": fault_spans(tables["faults"], [*place]),
        "refused": _refused(tables["faults"]),
        "chains": [_plain(row) for row in tables["chains"].to_pylist()],
        "checks": [_plain(row) for row in tables["checks"].to_pylist()],
        "failures": [_plain(row) for row in tables["failures"].to_pylist()],
        "columns": _columns(stored),
    }


def _plain(row: Mapping[str, object]) -> Json:
    return {name: value.isoformat() if isinstance(value, datetime) else value for name, value in row.items()}


def _distinct(table: pa.Table, column: str) -> list[str]:
    """Return the different values of a column in the order in which they first appear."""
    return list(dict.fromkeys(table[column].to_pylist()))


def _interval(row: Mapping[str, object]) -> Json:
    """Return an interval's row, and add how many seconds each of its stages took on the chains."""
    names = ("gate_closed_at", "agreed_at", "scheduled_at", "billed_at")
    times = [cast("datetime | None", row[name]) for name in names]
    seconds = [_seconds(before, after) for before, after in pairwise(times)]
    return _plain(row) | {"stage_seconds": dict(zip(("agree", "schedule", "bill"), seconds, strict=True))}


def _seconds(before: datetime | None, after: datetime | None) -> float | None:
    """Return the seconds between two times.

    The result is clamped at zero, because the chains' clocks differ slightly.
    """
    return None if before is None or after is None else max(0.0, (after - before).total_seconds())


def _by_interval(rows: Sequence[Mapping[str, object]], place: Place, value: str) -> list[object]:
    """Return one column as a list by interval."""
    values = {row["interval"]: row[value] for row in rows}
    return [values.get(start) for start in place]


def _areas(table: pa.Table, prices: pa.Table, regions: Sequence[str], place: Place) -> Json:
    """Return the prices and the demand of each region by interval. The range of prices is that in `prices`."""
    extremes = prices.group_by(["interval", "region"]).aggregate([("lmp_eur_per_mwh", one) for one in ("min", "max")])
    range_of = {
        (row["interval"], row["region"]): {
            "lmp_min_eur_per_mwh": row["lmp_eur_per_mwh_min"],
            "lmp_max_eur_per_mwh": row["lmp_eur_per_mwh_max"],
        }
        for row in extremes.to_pylist()
    }
    columns = [name for name in table.column_names if name not in ("interval", "region")]
    rows = grouped((row["region"], row | range_of.get((row["interval"], row["region"]), {})) for row in each_row(table))
    return {region: {name: _by_interval(rows.get(region, ()), place, name) for name in columns} for region in regions}


def _buses(table: pa.Table, regions: Sequence[str], place: Place) -> list[Json]:
    """Return the LMPs of each bus by interval, rounded to cents. The buses are sorted by region."""
    found: dict[tuple[str, str], list[float | None]] = {}
    columns = (table[name].to_pylist() for name in ("interval", "region", "bus", "lmp_eur_per_mwh"))
    for interval, region, bus, lmp in zip(*columns, strict=True):
        if interval in place:
            found.setdefault((region, bus), [None] * len(place))[place[interval]] = round(lmp, 2)
    in_order = sorted(found.items(), key=lambda item: regions.index(item[0][0]))
    return [{"region": region, "bus": bus, "lmp": values} for (region, bus), values in in_order]


def _mix(table: pa.Table, regions: Sequence[str], place: Place) -> Json:
    """Return the scheduled injection by region and kind. Withdrawal is negative."""
    rows = table.group_by(["interval", "region", "kind"]).aggregate([("power_mw", "sum")]).to_pylist()
    mix: dict[str, Json] = {region: {} for region in regions}
    for (region, kind), own in sorted(grouped(((row["region"], row["kind"]), row) for row in rows).items()):
        if region in mix:
            mix[region][kind] = _by_interval(own, place, "power_mw_sum")
    return cast(Json, mix)


def _series(table: pa.Table, names: Sequence[str], value: str, place: Place) -> list[dict[str, Any]]:
    """Group the rows by the columns `names`. For each group, return the column `value` as a list by interval."""
    found = grouped((tuple(row[name] for name in names), row) for row in table.to_pylist())
    return [
        {name: rows[0][name] for name in names} | {value: _by_interval(rows, place, value)} for rows in found.values()
    ]


def _carriers(table: pa.Table, place: Place) -> Json:
    """Return the unit of each carrier, and its price by region and interval."""
    found: dict[str, Any] = {}
    for one in _series(table, ("carrier", "unit", "mwh_per_unit", "region"), "price_eur_per_unit", place):
        empty = {"unit": one["unit"], "mwh_per_unit": one["mwh_per_unit"], "prices": {}}
        found.setdefault(one["carrier"], empty)["prices"][one["region"]] = one["price_eur_per_unit"]
    return found


def _coupling(table: pa.Table, intervals: pa.Table, place: Place) -> list[Json]:
    """Return the run's cost and unserved demand for four ways of clearing the market.

    The order is: no coupling, only carriers coupled, only regions coupled, both coupled.
    """
    hours, rows = [seconds / 3600 for seconds in intervals["duration_s"].to_pylist()], table.to_pylist()

    def total(coupled: tuple[bool, ...], name: str) -> float | None:
        own = [row for row in rows if (row["regions_coupled"], row["carriers_coupled"]) == coupled]
        if any(row[name] is None for row in own):
            return None
        return float(sum(row[name] * hours[place[row["interval"]]] for row in own))

    ways = product((False, True), repeat=2)
    return [{"eur": total(way, "cost_eur_per_h"), "shed_mwh": total(way, "shed_mw")} for way in ways]


def lines_by_interval(table: pa.Table, place: Place) -> list[Json]:
    """Return each tie-line or link with its columns by interval."""
    found = grouped((row["branch"], row) for row in table.to_pylist())
    names = ("branch", "from_bus", "to_bus", "from_region", "to_region")
    varying = ("flow_mw", "limit_mw", "binding", "shadow_price_eur_per_mwh", "rent_micro")
    series = [name for name in varying if name in table.column_names]
    return [
        {name: rows[0][name] for name in names} | {name: _by_interval(rows, place, name) for name in series}
        for rows in found.values()
    ]


def _misfits(table: pa.Table) -> list[Json]:
    """Return each place with inconsistent readings: since when, in how many intervals, and the missing energy."""
    sums = [("interval", "min"), ("interval", "count"), ("missing_mwh", "sum")]
    places = table.group_by(["region", "place", "blame"], use_threads=False).aggregate(sums)
    return [_plain(row) for row in places.to_pylist()]


def _disputes(table: pa.Table) -> list[Json]:
    """Group the disputes by tie-line and suspected region. Return each group's start time, energy and money."""
    found = grouped(((row["branch"], row["suspect"]), row) for row in table.to_pylist() if row["disputed"])
    return [
        {
            "branch": branch,
            "suspect": suspect,
            "since": rows[0]["interval"].isoformat(),
            "mwh": sum(abs(row["metered_from_mwh"] - row["metered_to_mwh"]) for row in rows),
            "eur": sum(row["disputed_eur"] or 0.0 for row in rows),
        }
        for (branch, suspect), rows in found.items()
    ]


def _lines(flows: pa.Table, ties: pa.Table, place: Place) -> Json:
    """Return the most loaded lines with their loading by interval, and the total number of lines.

    The lines that spend the longest time at their limit come first, then those with the highest loading.
    """
    loading = pc.divide(pc.abs(flows["flow_mw"]), pc.if_else(pc.equal(flows["limit_mw"], 0), None, flows["limit_mw"]))
    table = flows.append_column("loading", loading)
    sums = [("binding", "sum"), ("loading", "max")]
    by_line = table.group_by("branch").aggregate(sums)
    order = [("binding_sum", "descending"), ("loading_max", "descending"), ("branch", "ascending")]
    first = by_line.filter(pc.is_valid(by_line["loading_max"])).sort_by(order).slice(0, _LINES_SHOWN).to_pylist()
    ends = {row["branch"]: [row["from_region"], row["to_region"]] for row in ties.to_pylist()}
    rows: dict[str, list[Mapping[str, object]]] = {line["branch"]: [] for line in first}
    for row in table.filter(pc.is_in(table["branch"], pa.array(rows, pa.string()))).to_pylist():
        rows[row["branch"]].append(row | {"loading": None if row["loading"] is None else round(row["loading"], 4)})
    shown = [
        {name: rows[line["branch"]][0][name] for name in ("branch", "from_bus", "to_bus")}
        | {
            "regions": ends.get(line["branch"]) or [rows[line["branch"]][0]["region"]],
            "loading": _by_interval(rows[line["branch"]], place, "loading"),
        }
        for line in first
    ]
    return {"count": by_line.num_rows, "binding": pc.sum(pc.greater(by_line["binding_sum"], 0)).as_py(), "most": shown}


def _congested(table: pa.Table, place: Place) -> list[list[Json]]:
    """Return the congested branches inside regions, by interval. The highest shadow price comes first."""
    rows = sorted(table.filter(table["binding"]).to_pylist(), key=lambda row: -row["shadow_price_eur_per_mwh"])
    inner = grouped((row["interval"], _plain(row)) for row in rows if row["region"] is not None)
    return [inner.get(start, []) for start in place]


def _bills(table: pa.Table) -> list[Json]:
    """Add up the bills by region and kind of resource. If a bill was corrected, its latest version counts."""
    keys = ["interval", "region", "resource", "kind"]
    totals = {"metered_mwh": "last", "paid_micro": "sum", "version": "max", "substituted": "last"}
    in_order = table.select([*keys, *totals]).sort_by("version")
    latest = in_order.group_by(keys, use_threads=False).aggregate([*totals.items()])
    rows = (
        {
            **row,
            "bills": 1,
            "corrections": row["version_max"] - 1,
            "substituted": int(row["substituted_last"]),
            "injected_mwh": max(row["metered_mwh_last"], 0.0),
            "withdrawn_mwh": max(-row["metered_mwh_last"], 0.0),
            "credit_micro": row["paid_micro_sum"],
        }
        for row in each_row(latest.drop_columns(["interval", "resource"]))
    )
    amounts = ["bills", "corrections", "substituted", "injected_mwh", "withdrawn_mwh", "credit_micro"]
    return sorted(
        _summed(rows, ["region", "kind"], amounts), key=lambda entry: (str(entry["region"]), str(entry["kind"]))
    )


def _contracts(table: pa.Table) -> list[Json]:
    """Return what contracts have paid in the whole run, in micro-units. The households of a group share one row."""
    names = ["contract", "payer", "payee"]
    return _summed((_in_groups(row, "payer", "payee") for row in each_row(table)), names, ["paid_micro"])


def _responses(table: pa.Table) -> list[Json]:
    """Return the energy and the money of each event, added up over its customers."""
    rows, amounts = table.to_pylist(), ["baseline_mwh", "withdrawn_mwh", "saved_eur", "premium_eur"]
    customers = Counter(event for event, _ in {(row["event"], row["customer"]) for row in rows})
    return [row | {"customers": customers[row["event"]]} for row in _summed(rows, ["event"], amounts)]


def _certificates(table: pa.Table) -> list[Json]:
    """Return the certificates of each owner by kind. The households of a group share one row."""
    return _summed((_in_groups(row, "owner") for row in each_row(table)), ["owner", "kind"], ["held_mwh"])


def _in_groups(row: Mapping[str, object], *names: str) -> Json:
    """Replace each household in the columns `names` with its group: `elm-001` becomes `elm (households)`."""
    return {**row, **{name: _HOUSEHOLD.sub(r"\1 (households)", str(row[name])) for name in names}}


def _summed(rows: Iterable[Mapping[str, object]], names: Sequence[str], amounts: Sequence[str]) -> list[Json]:
    """Group the rows by the columns `names`, and add up the columns `amounts` in each group."""
    found: dict[tuple[object, ...], Json] = {}
    for row in rows:
        entry = found.setdefault(tuple(row[name] for name in names), {name: row[name] for name in names})
        for amount in amounts:
            entry[amount] = cast(float, entry.get(amount, 0)) + cast(float, row[amount])
    return list(found.values())


def _blocks(table: pa.Table) -> list[Json]:
    """Return block statistics for each chain, including how many blocks each validator signed."""
    found = []
    for chain in _distinct(table, "chain"):
        rows = table.filter(pc.equal(table["chain"], chain)).sort_by("height").to_pylist()
        steps = [(after["time"] - before["time"]).total_seconds() for before, after in pairwise(rows)]
        signers = [row["signers"] for row in rows if row["signers"] is not None]
        names = sorted({name for members in signers for name in members})
        found.append(
            {
                "chain": chain,
                "blocks": len(rows),
                "transactions": sum(row["transactions"] for row in rows),
                "rejected": sum(row["rejected"] for row in rows),
                "payload_bytes": sum(row["payload_bytes"] for row in rows),
                "views": max((row["view"] for row in rows if row["view"] is not None), default=None),
                "median_step_s": median(steps) if steps else None,
                "longest_step_s": max(steps, default=None),
                "certificates": len(signers),
                "signed": {name: sum(name in members for members in signers) for name in names},
            }
        )
    return found


def _faults(table: pa.Table, blocks: pa.Table) -> list[Json]:
    """Return the faults. If a fault hit a validator, add how long its signatures were missing from blocks."""
    struck = ("fault", "recovered")
    rows = [row for row in table.to_pylist() if row["kind"] in struck]
    return [_plain(row) | {"absent_s": _absent_s(blocks, row) if row["kind"] == "fault" else None} for row in rows]


def _absent_s(blocks: pa.Table, fault: Mapping[str, object]) -> float | None:
    """Return for how many seconds a fault kept a validator from signing.

    The result is the longest pause on any of the validator's chains. It is None if the fault hit no validator, or if
    the validator never signed again.
    """
    name, when = validator_of(str(fault["target"])), cast(datetime, fault["time"])
    signed = grouped((row["chain"], row["time"]) for row in blocks.to_pylist() if name in (row["signers"] or ()))
    until = when + timedelta(seconds=_STRIKES_WITHIN_S)
    gaps = [
        (after - before).total_seconds()
        for times in signed.values()
        for before, after in pairwise(times)
        if after >= when and before <= until
    ]
    return max(gaps, default=None)


def _refused(table: pa.Table) -> list[Json]:
    """Count events such as refusals, missing bills and absent validators. Group them by kind and reason."""
    counts = Counter[tuple[str, str]]()
    for row in table.to_pylist():
        if row["kind"] not in ("fault", "recovered"):
            reason = str(json.loads(row["detail"] or "{}").get("reason", ""))
            counts[row["kind"], _NUMBER.sub("…", reason)] += 1
    return [{"kind": kind, "reason": reason, "count": count} for (kind, reason), count in sorted(counts.items())]


def _columns(tables: Tables) -> list[Json]:
    """Return the columns of every table with their units and meanings, from the metadata of its file."""
    found = []
    for table in (
        *TABLES,
        *PROOFS,
        *(one for one in (*AC_TABLES, *DAY_AHEAD_TABLES, *OPTIONAL_TABLES) if one.name in tables),
    ):
        stored = tables[table.name]
        schema = stored.schema
        columns = [
            {
                "name": column.name,
                "unit": column.metadata[b"unit"].decode(),
                "meaning": column.metadata[b"description"].decode(),
            }
            for column in schema
        ]
        row = schema.metadata[b"description"].decode()
        found.append({"table": table.name, "row": row, "rows": stored.num_rows, "columns": columns})
    return found
