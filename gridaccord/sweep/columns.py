"""The columns of a sweep's table, with units and meanings. docs/reference/tables.md shows them too."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence

import pyarrow as pa
from pydantic import JsonValue

from actors.cluster.sources import code_versions
from actors.fleet.area_price import PricedDemand, weighted_lmp
from gridaccord.results.tables import Column
from gridaccord.sweep.market_day import MarketDay

Row = Mapping[str, JsonValue]
_TEXT, _WHOLE, _REAL, _FLAG = pa.string(), pa.int64(), pa.float64(), pa.bool_()
_MONEY, _ENERGY, _PRICE = "money", "MWh", "money/MWh"
LMP_PREFIX, PROFIT_PREFIX = "lmp_weighted_", "profit_"
_MEAN_PREFIX = "lmp_mean_"
_POWERS = ("demand_mw", "curtailed_mw", "flexed_mw", "shed_mw", "charged_mw", "discharged_mw")

COMBINATION = Column(
    "combination", _WHOLE, "", "number of the combination, from 0. The next columns are the parameters"
)
SEED = Column("seed", _WHOLE, "", "seed of the scenario")
FIGURES = (
    Column("intervals_run", _WHOLE, "", "number of intervals"),
    Column(
        "objective",
        _REAL,
        _MONEY,
        "total cost of all accepted offers, including those of stores. Shed demand is priced at the value of lost load",
    ),
    Column("central_objective", _REAL, _MONEY, "objective of a single, central optimization of the same offers"),
    Column(
        "worst_gap", _REAL, "", "largest relative difference between an interval's objective and its central_objective"
    ),
    Column("production_cost", _REAL, _MONEY, "cost of the energy that units produced, without penalties"),
    Column("profit", _REAL, _MONEY, "revenue of all units under the pricing rule, less their true cost"),
    Column("flexed_cost", _REAL, _MONEY, "value of the demand that customers gave up because of high prices"),
    Column("stored_value", _REAL, _MONEY, "value of the energy in stores at the end, less its value at the start"),
    Column(
        "net_cost",
        _REAL,
        _MONEY,
        "production_cost + flexed_cost - stored_value - withdrawal_value. Use it to compare variants",
    ),
    Column("foresight_cost", _REAL, _MONEY, "lowest possible net_cost, if all intervals were known in advance"),
    Column("foresight_shed_mwh", _REAL, _ENERGY, "demand that would be shed if all intervals were known in advance"),
    Column("demand_mwh", _REAL, _ENERGY, "demand of loads before any is given up or shed, and what units withdrew"),
    Column("curtailed_mwh", _REAL, _ENERGY, "energy that units offered at no cost and that was not used"),
    Column("flexed_mwh", _REAL, _ENERGY, "demand that customers gave up because of high prices"),
    Column("shed_mwh", _REAL, _ENERGY, "demand that was not served"),
    Column("charged_mwh", _REAL, _ENERGY, "energy that stores withdrew"),
    Column("discharged_mwh", _REAL, _ENERGY, "energy that stores injected"),
    Column("stored_mwh", _REAL, _ENERGY, "energy in all batteries at the end"),
    Column("rounds", _WHOLE, "", "number of rounds of messages between regions, in all intervals; 0 without coupling"),
    Column("rounds_most", _WHOLE, "", "largest number of rounds in one interval"),
    Column("bytes_sent", _WHOLE, "bytes", "size of the messages in all rounds"),
    Column(
        "disclosed_share",
        _REAL,
        "",
        "share of the offers that regions published to each other, averaged over all intervals",
    ),
    Column("lmp_weighted", _REAL, _PRICE, "demand-weighted average LMP of all regions and intervals"),
    Column("seconds", _REAL, "s", "computing time of the combination, including the central optimization"),
    Column("lmp_mean", _REAL, _PRICE, "plain mean of the columns `lmp_mean_<region>`"),
    Column(
        "switching_cost", _REAL, _MONEY, "cost of starts and stops. It is part of all costs, objectives and profits"
    ),
    Column("side_payments", _REAL, _MONEY, "payments that keep committed units from a loss. They are part of profits"),
    Column("withdrawal_value", _REAL, _MONEY, "what units bid for the energy that they withdrew, such as exports"),
    Column("overload_mwh", _REAL, _ENERGY, "energy by which flows exceeded their limits"),
    Column("consumer_payments", _REAL, _MONEY, "what loads paid under the pricing rule"),
    Column("store_profits", _REAL, _MONEY, "profit of all stores, including stored_value"),
    Column("operator_surplus", _REAL, _MONEY, "what all resources paid, less what they received"),
    Column("extra_payments", _REAL, _MONEY, "payments beyond price times energy: redispatch and side payments"),
    Column("redispatch_mwh", _REAL, _ENERGY, "energy that the operator ordered after the market, up and down"),
    Column("redispatch_cost", _REAL, _MONEY, "what the operator paid for redispatch under a zonal or flow-based rule"),
    Column("co2_t", _REAL, "t", "CO2 that units emitted"),
    Column("planned_cost", _REAL, _MONEY, "with `day_ahead`: the production_cost of the positions. Otherwise null"),
    Column("forecast_error_cost", _REAL, _MONEY, "production_cost + flexed_cost, less what the positions would cost"),
    Column("day_ahead_payments", _REAL, _MONEY, "what all resources received for their positions"),
    Column("reserve_payments", _REAL, _MONEY, "what all resources received for reserves"),
    Column("reserve_cost", _REAL, _MONEY, "what they asked for these reserves"),
    Column("quick_starts", _REAL, "", "number of starts in real time that no plan had"),
    Column("beyond_limits_mwh", _REAL, _ENERGY, "with `connection_limits`: scheduled energy that they do not allow"),
    Column("warnings", _TEXT, "", "the warnings about the input and the results, a line for each; or null"),
    Column("missing_mwh", _REAL, _ENERGY, "energy that the owners of stores lacked, such as a car that left short"),
    Column("spilled_mwh", _REAL, _ENERGY, "energy that did not fit into stores"),
)
ERROR = Column("error", _TEXT, "", "reason why the combination failed; null if it succeeded")
FOLDER = Column("folder", _TEXT, "", "with `hourly` or `part_days`: the folder of its study, within that of the sweep")
LMP = Column(f"{LMP_PREFIX}<region>", _REAL, _PRICE, "demand-weighted average LMP of the region over all intervals")
LMP_MEAN = Column(f"{_MEAN_PREFIX}<region>", _REAL, _PRICE, "plain mean LMP over the region's buses and all intervals")
PROFIT = Column(f"{PROFIT_PREFIX}<resource>", _REAL, _MONEY, "profit of one unit, such as `profit_unit-steam`")


def row_of(day: MarketDay) -> dict[str, JsonValue]:
    """Return the results of a combination by column."""
    all_of = day.intervals
    energy = {f"{name}h": sum(getattr(one.operation, name) * one.hours for one in all_of) for name in _POWERS}
    paid = {
        region: [PricedDemand(one.prices[region].lmp, one.prices[region].demand * one.hours) for one in all_of]
        for region in all_of[0].prices
    }
    means = {region: _mean([one.mean_prices[region] for one in all_of]) for region in all_of[0].mean_prices}
    switching = sum(one.switching_cost for one in day.accounts)
    profits = {unit: sum(one.profits[unit] * one.hours for one in all_of) for unit in all_of[0].profits}
    side_payments = sum(one.side_payment for one in day.accounts)
    return {
        "intervals_run": len(all_of),
        "objective": sum(one.objective * one.hours for one in all_of) + switching,
        "central_objective": sum(one.central * one.hours for one in all_of) + switching,
        "worst_gap": max(one.gap for one in all_of),
        **{one.name: day.totals[one.name] for one in FIGURES if one.name in day.totals},
        "profit": sum(profits.values()),
        "warnings": "\n".join(day.warnings) or None,
        "foresight_cost": None if day.foresight is None else day.foresight.cost + switching,
        "foresight_shed_mwh": None if day.foresight is None else day.foresight.shed_mwh,
        **energy,
        "stored_mwh": day.stored_mwh,
        "rounds": sum(one.rounds for one in all_of),
        "rounds_most": max(one.rounds for one in all_of),
        "bytes_sent": sum(one.bytes_sent for one in all_of),
        "disclosed_share": _mean([one.disclosed_share for one in all_of]),
        "lmp_weighted": weighted_lmp(part for parts in paid.values() for part in parts),
        "seconds": day.seconds,
        "lmp_mean": _mean([*means.values()]) if means else None,
        "switching_cost": switching,
        "side_payments": side_payments,
        **{_MEAN_PREFIX + region: mean for region, mean in means.items()},
        **{LMP_PREFIX + region: weighted_lmp(parts) for region, parts in paid.items()},
        **{PROFIT_PREFIX + unit: profit for unit, profit in profits.items()},
    }


def table_of(name: str, keys: Sequence[str], rows: Sequence[Row]) -> pa.Table:
    """Return the table of a sweep. Values that a row does not have are null."""
    parameters = [_parameter(key, [row[key] for row in rows]) for key in keys]
    names = dict.fromkeys(key for row in rows for key in row)
    kinds = ((LMP_PREFIX, LMP), (_MEAN_PREFIX, LMP_MEAN), (PROFIT_PREFIX, PROFIT))
    named = [
        Column(key, one.type, one.unit, one.meaning) for start, one in kinds for key in names if key.startswith(start)
    ]
    columns = (COMBINATION, *parameters, SEED, *FIGURES, *named, *([FOLDER] if FOLDER.name in names else []), ERROR)
    fields = [pa.field(one.name, one.type, metadata={"unit": one.unit, "description": one.meaning}) for one in columns]
    schema = pa.schema(fields, metadata={"sweep": name, **code_versions()})
    found = {one.name: [_cell(one, row.get(one.name)) for row in rows] for one in columns}
    return pa.table(found, schema=schema)


def _parameter(key: str, values: Sequence[JsonValue]) -> Column:
    kinds = {type(value) for value in values}
    types = ((_FLAG, {bool}), (_WHOLE, {int}), (_REAL, {int, float}), (_TEXT, {str}))
    kind = next((kind for kind, wanted in types if kinds <= wanted), _TEXT)
    return Column(key, kind, "", "value of the parameter")


def _cell(column: Column, value: JsonValue) -> JsonValue:
    if column.type == _TEXT and value is not None and not isinstance(value, str):
        return json.dumps(value)
    return value


def _mean(values: Sequence[float]) -> float:
    return sum(values) / len(values)
