"""The columns of a sweep's table, with units and meanings. docs/reference/results.md shows them too."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

import pyarrow as pa
from pydantic import JsonValue

from actors.cluster.sources import code_versions
from actors.fleet.area_price import weighted_lmp
from gridaccord.figures import definitions
from gridaccord.figures.columns import Column
from gridaccord.studies.sweep.combinations import Sweep
from gridaccord.studies.sweep.diagnostics import (
    diagnostic_cells,
)
from gridaccord.studies.sweep.market_day import Effort, MarketDay
from gridaccord_base.json_text import json_text

Row = Mapping[str, JsonValue]
_TEXT, _WHOLE, _REAL, _FLAG = pa.string(), pa.int64(), pa.float64(), pa.bool_()
_MONEY, _ENERGY, _PRICE = "money", "MWh", "money/MWh"
LMP_PREFIX, PROFIT_PREFIX = "lmp_weighted_", "profit_"
_MEAN_PREFIX = "lmp_mean_"
_RENAMED = {"unit_profits": "profit", "gross_demand_mwh": "demand_mwh", "demand_mwh": "served_mwh"}
"""The figures whose columns have other names."""
_LABEL_OF_PREFIX = {LMP_PREFIX: "price in", _MEAN_PREFIX: "plain mean price in", PROFIT_PREFIX: "profit of"}
_UNIT_SUFFIX = re.compile(r"(?<!_per)_(s|ms|mwh)$")
_WORDS = {"lmp": "price", "co2": "CO2", "cpus": "CPUs", "cpu": "CPU", "p99": "99th percentile", "s": "second"}

COMBINATION = Column(
    "combination", _WHOLE, "", "number of the combination, from 0. The next columns are the parameters"
)
SEED = Column("seed", _WHOLE, "", "seed of the scenario")
OWN_COLUMNS = (
    Column("intervals_run", _WHOLE, "", "number of intervals"),
    Column(
        "objective",
        _REAL,
        _MONEY,
        "total cost of all accepted offers, including those of stores. Shed demand is priced at the value of lost load",
    ),
    Column("central_objective", _REAL, _MONEY, "objective of a single, central optimization of the same offers"),
    Column(
        "worst_gap",
        _REAL,
        "",
        "largest relative difference between an interval's objective and its central_objective, beyond 0.01 per hour",
    ),
    Column("foresight_cost", _REAL, _MONEY, "lowest possible net_cost, if all intervals were known in advance"),
    Column("foresight_shed_mwh", _REAL, _ENERGY, "demand that would be shed if all intervals were known in advance"),
    Column("stored_mwh", _REAL, _ENERGY, "energy in all batteries at the end"),
    Column(
        "rounds",
        _WHOLE,
        "",
        "with `study.count_rounds`: number of rounds of messages between regions, in all intervals; 0 without exchange."
        " Otherwise null, like the next three",
    ),
    Column("rounds_most", _WHOLE, "", "largest number of rounds in one interval"),
    Column("bytes_sent", _WHOLE, "bytes", "size of the messages in all rounds"),
    Column(
        "disclosed_share",
        _REAL,
        "",
        "share of the offers that regions published to each other, averaged over all intervals",
    ),
    Column("seconds", _REAL, "s", "computing time of the combination, including any central optimization"),
    Column("lmp_mean", _REAL, _PRICE, "plain mean of the columns `lmp_mean_<region>`"),
    Column("planned_cost", _REAL, _MONEY, "with `day_ahead`: the production_cost of the positions. Otherwise null"),
    Column("forecast_error_cost", _REAL, _MONEY, "production_cost + flexed_cost, less what the positions would cost"),
    Column("day_ahead_payments", _REAL, _MONEY, "what all resources received for their positions"),
    Column("reserve_payments", _REAL, _MONEY, "what all resources received for reserves"),
    Column("reserve_cost", _REAL, _MONEY, "what they asked for these reserves"),
    Column("quick_starts", _REAL, "", "number of starts in real time that no plan had"),
    Column("plan_gap_cost", _REAL, _MONEY, "with `commitment`: the costs of all plans, less their proven bounds"),
    Column("co2_shadow_price", _REAL, f"{_MONEY}/t", "with a CO2 limit that can bind: the saving from one more tonne"),
    Column("beyond_limits_mwh", _REAL, _ENERGY, "with `connection_limits`: scheduled energy that they do not allow"),
    Column("security_verdict", _TEXT, "", "with `security`: the verdict of the check of all outages"),
    Column("warnings", _TEXT, "", "the warnings about the input and the results, a line for each; or null"),
)
_FIRST = (
    "intervals_run objective central_objective worst_gap production_cost profit flexed_cost stored_value net_cost"
    " foresight_cost foresight_shed_mwh demand_mwh curtailed_mwh flexed_mwh shed_mwh charged_mwh discharged_mwh"
    " stored_mwh rounds rounds_most bytes_sent disclosed_share lmp_weighted seconds lmp_mean switching_cost"
    " side_payments withdrawal_value overload_mwh consumer_payments store_profits operator_surplus extra_payments"
    " redispatch_mwh redispatch_cost co2_t planned_cost forecast_error_cost day_ahead_payments reserve_payments"
    " reserve_cost quick_starts beyond_limits_mwh warnings missing_mwh spilled_mwh"
)
"""The first columns of the table, in their order. All other figures follow them."""
DIAGNOSTICS = Column("diagnostics", _TEXT, "", "a JSON list of the diagnostics, each with its `code` and `kind`")
ERROR = Column("error", _TEXT, "", "reason why the combination failed; null if it succeeded")
FOLDER = Column("folder", _TEXT, "", "with `hourly`, `part_days` or `chains`: the folder of its study or run")
LMP = Column(f"{LMP_PREFIX}<region>", _REAL, _PRICE, "demand-weighted average LMP of the region over all intervals")
LMP_MEAN = Column(f"{_MEAN_PREFIX}<region>", _REAL, _PRICE, "plain mean LMP over the region's buses and all intervals")
PROFIT = Column(f"{PROFIT_PREFIX}<resource>", _REAL, _MONEY, "profit of one unit, such as `profit_unit-steam`")


def _figure_columns() -> tuple[Column, ...]:
    columns: dict[str, Column] = {}
    for figure in definitions.FIGURES.values():
        name = _RENAMED.get(figure.name, figure.name)
        columns[name] = Column(name, _REAL, figure.unit, figure.meaning)
    columns |= {column.name: column for column in OWN_COLUMNS}
    return tuple(columns[name] for name in dict.fromkeys((*_FIRST.split(), *columns)))


FIGURES = (*_figure_columns(), DIAGNOSTICS)
TOTALS = tuple(column for column in FIGURES if column not in (*OWN_COLUMNS, DIAGNOSTICS))
"""The figures that runs on chains have too."""


def row_of_totals(totals: Mapping[str, float]) -> dict[str, JsonValue]:
    """Return the totals of a simulation by column."""
    return {_RENAMED.get(name, name): total for name, total in totals.items()}


def row_of(day: MarketDay) -> dict[str, JsonValue]:
    """Return the results of a combination by column."""
    all_of = day.intervals
    means = {region: _mean([one.mean_prices[region] for one in all_of]) for region in all_of[0].mean_prices}
    switching = day.totals["switching_cost"]
    profits = {unit: sum(one.profits[unit] * one.hours for one in all_of) for unit in all_of[0].profits}
    return {
        "intervals_run": len(all_of),
        "objective": sum(one.objective * one.hours for one in all_of) + switching,
        "central_objective": sum(one.central * one.hours for one in all_of) + switching,
        "worst_gap": max(one.gap for one in all_of),
        **row_of_totals(day.totals),
        **diagnostic_cells(day.diagnostics),
        "foresight_cost": None if day.foresight is None else day.foresight.cost + switching,
        "foresight_shed_mwh": None if day.foresight is None else day.foresight.shed_mwh,
        "stored_mwh": day.stored_mwh,
        **_effort_cells([one.effort for one in all_of if one.effort is not None]),
        "security_verdict": day.security_verdict,
        "seconds": day.seconds,
        "lmp_mean": _mean([*means.values()]) if means else None,
        **{_MEAN_PREFIX + region: mean for region, mean in means.items()},
        **{LMP_PREFIX + region: weighted_lmp(parts) for region, parts in day.prices.items()},
        **{PROFIT_PREFIX + unit: profit for unit, profit in profits.items()},
    }


def _effort_cells(efforts: Sequence[Effort]) -> dict[str, JsonValue]:
    if not efforts:
        return dict.fromkeys(("rounds", "rounds_most", "bytes_sent", "disclosed_share"))
    return {
        "rounds": sum(effort.rounds for effort in efforts),
        "rounds_most": max(effort.rounds for effort in efforts),
        "bytes_sent": sum(effort.bytes_sent for effort in efforts),
        "disclosed_share": _mean([effort.disclosed_share for effort in efforts]),
    }


def label_of(name: str) -> str:
    """Return the name of a column in words, without its unit."""
    labels = {_RENAMED.get(figure.name, figure.name): figure.label for figure in definitions.FIGURES.values()}
    if name in labels:
        return labels[name]
    for prefix, label in _LABEL_OF_PREFIX.items():
        if name.startswith(prefix):
            return f"{label} {name.removeprefix(prefix)}"
    return " ".join(_WORDS.get(word, word) for word in _UNIT_SUFFIX.sub("", name).split("_"))


def table_of(plan: Sweep, rows: Sequence[Row], figures: Sequence[Column] = FIGURES) -> pa.Table:
    """Return the table of a sweep. Values that a row does not have are null."""
    parameters = [_parameter(key, [row[key] for row in rows]) for key in plan.keys]
    names = dict.fromkeys(key for row in rows for key in row)
    kinds = ((LMP_PREFIX, LMP), (_MEAN_PREFIX, LMP_MEAN), (PROFIT_PREFIX, PROFIT))
    named = [
        Column(key, one.type, one.unit, one.meaning) for start, one in kinds for key in names if key.startswith(start)
    ]
    columns = (COMBINATION, *parameters, SEED, *figures, *named, *([FOLDER] if FOLDER.name in names else []), ERROR)
    fields = [pa.field(one.name, one.type, metadata={"unit": one.unit, "description": one.meaning}) for one in columns]
    currency = " or ".join(sorted({one.scenario.market.asset for one in plan.combinations}))
    schema = pa.schema(fields, metadata={"sweep": plan.name, "currency": currency, **code_versions()})
    found = {one.name: [_cell(one, row.get(one.name)) for row in rows] for one in columns}
    return pa.table(found, schema=schema)


def _parameter(key: str, values: Sequence[JsonValue]) -> Column:
    kinds = {type(value) for value in values}
    types = ((_FLAG, {bool}), (_WHOLE, {int}), (_REAL, {int, float}), (_TEXT, {str}))
    kind = next((kind for kind, wanted in types if kinds <= wanted), _TEXT)
    return Column(key, kind, "", "value of the parameter")


def _cell(column: Column, value: JsonValue) -> JsonValue:
    if column.type == _TEXT and value is not None and not isinstance(value, str):
        return json_text(value)
    return value


def _mean(values: Sequence[float]) -> float:
    return sum(values) / len(values)
