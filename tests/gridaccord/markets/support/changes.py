"""The laws. Each takes a market and its figures, and returns a changed market and the figures that this must have."""

import pandas as pd

from gridaccord.figures.definitions import ENERGY, MONEY, PRICE
from tests.gridaccord.markets.support.figures import SECOND_CIRCUIT, renamed, scaled
from tests.gridaccord.markets.support.markets import UNIT_COLUMNS, rows


def _times(market, factor, pattern):
    """Return the market in which each column whose name matches is multiplied."""
    return market.with_tables(
        **{name: table.assign(**table.filter(regex=pattern) * factor) for name, table in market.tables.items()}
    )


def rows_in_another_order(market, figures):
    """`price_parts` is no figure here. Its part `energy` is by definition the price at the first bus."""
    tables = {
        name: table.iloc[:, ::-1] if isinstance(table.index, pd.DatetimeIndex) else table[::-1]
        for name, table in market.tables.items()
    }
    return market.with_tables(**tables), figures


def lines_turned_round(market, figures):
    lines = market.tables["branches"].rename(columns={"from_bus": "to_bus", "to_bus": "from_bus"})
    return market.with_tables(branches=lines), figures | {key: -figures[key] for key in figures if key[0] == "flows"}


def a_hundredth_of_the_size(market, figures):
    smaller = _times(market, 0.01, "(?<!per)_mwh?$|^demand:|^available:|^cost$")
    return smaller, scaled(figures, {MONEY: 0.01, ENERGY: 0.01})


def four_times_all_prices(market, figures):
    return _times(market, 4, "^c1$|^marginal_cost:|^cost$"), scaled(figures, {MONEY: 4, PRICE: 4})


def a_line_as_two_circuits(market, figures):
    line = "ca"
    lines = market.tables["branches"].copy()
    lines.loc[line, "reactance_pu"] *= 2
    lines.loc[line, "rating_a_mw"] /= 2
    lines.loc[line + SECOND_CIRCUIT] = lines.loc[line]
    halves_mw = {("flows", circuit): figures["flows", line] / 2 for circuit in (line, line + SECOND_CIRCUIT)}
    return market.with_tables(branches=lines), figures | halves_mw


def a_unit_that_never_runs(market, figures):
    units = pd.concat([market.tables["units"], rows(UNIT_COLUMNS, spare=("b", "oil", 0, 50, 0.7))])
    costs = pd.concat([market.tables["cost_polynomials"], rows(["c0", "c1"], spare=(0, 900))])
    return market.with_tables(units=units, cost_polynomials=costs), figures


def another_time_zone(market, figures):
    series = {name: market.tables[name] for name in ("series", "actual") if name in market.tables}
    moved = {name: table.tz_localize(None).tz_localize("Australia/Sydney") for name, table in series.items()}
    return market.with_tables(**moved), figures


def a_store_in_the_scenario(market, figures):
    store = market.tables["stores"].loc["lake"]
    battery = {"name": "lake", "bus": "c", "power_mw": store.charge_mw, "energy_mwh": store.max_mwh, "efficiency": 0.81}
    names = {"storage-lake": "battery-lake", "storage": "battery"}
    return market.with_tables(stores=None).with_keys(batteries=[battery]), renamed(figures, names)


def other_names_for_the_regions(market, figures):
    """The new names sort in the other order."""
    names = {"north": "upland", "south": "coast"}
    return market.with_tables(buses=market.tables["buses"].replace(names)), renamed(figures, names)


SCALINGS = (a_hundredth_of_the_size, four_times_all_prices)
CHANGES_OF_THE_CASE = (
    a_line_as_two_circuits,
    a_unit_that_never_runs,
    lines_turned_round,
    rows_in_another_order,
    another_time_zone,
    other_names_for_the_regions,
)
CHANGES_OF_FORM = (*CHANGES_OF_THE_CASE, a_store_in_the_scenario)


def changed(market, figures, laws):
    """Return the market after the changes of all these laws, and the figures that it must have."""
    for law in laws:
        market, figures = law(market, figures)
    return market, figures
