"""Compare day-ahead prices and each unit's money with Prescient's, on RTS-GMLC from 5 to 7 July 2020.

    python -m benchmarks.payments RTS_GMLC OUTPUT [--prescient PYTHON]

RTS_GMLC and PYTHON are as in `benchmarks.stages`. Prescient writes into the folder OUTPUT, which takes six CPU minutes.
Without `--prescient`, the markets that OUTPUT already has are compared.

Both programs buy each area's spinning reserve, and GridAccord gets Prescient's commitment. GridAccord clears each day
by its own rules, and then adds Prescient's `RULES` one by one. A rule explains the differences that vanish with it.
Each difference that remains must be a tie.

starts    Prescient keeps a unit at its minimum in its first and last hour, but lets the unit hold reserve then. In
          GridAccord, one limit covers both power and reserve, and its default is the unit's ramp.
rounding  Prescient rounds its fuel curves to 0.1 MW and 0.01 MMBtu.
tie       Equal units share power or reserve differently. Each gets Prescient's prices and profit, to the cent.

Regulation and flexible ramping are left out, because GridAccord has one award in each direction. Prescient prices with
its option `LMP`. Its amounts follow from its day-ahead schedules and prices, by its own formulas. Its tables of uplift
are not used, because they count real time and omit the reserve pay.
"""

from __future__ import annotations

import argparse
import sys
import warnings
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory

import pandas as pd

from benchmarks.prescient_markets import (
    Market,
    PrescientDay,
    our_market,
    with_commitment,
    with_prescients_rounding,
    with_prescients_starts,
)
from benchmarks.rts_days import keep_spinning_reserves, write_days
from benchmarks.stages import DAYS, is_met, peers_case, prescient
from topology.grid import Case

RULES = {"starts": with_prescients_starts, "rounding": with_prescients_rounding}
EQUAL = "within 1 %"
TIE = "tie"
UNEXPLAINED = "unexplained"
_MOST_SHARE = 0.01
_CENT = 0.01
_PAYMENTS = ["revenue", "reserve pay", "uplift"]


def figures_of(market: Market) -> pd.Series[float]:
    """Return all compared values, by their kind and their subject."""
    prices = {"price": market.bus_prices, "reserve price": market.area_reserve_prices}
    figures = {
        (kind, f"{place} in hour {hour}"): price
        for kind, frame in prices.items()
        for place in frame
        for hour, price in frame[place].items()
    }
    figures |= {(kind, str(unit)): amount for kind in _PAYMENTS for unit, amount in market.money[kind].items()}
    return pd.Series(figures).rename_axis(["kind", "subject"])


def tied_units(day: PrescientDay, ours: Market) -> list[str]:
    """Return the units that are paid Prescient's prices, and have the same profit with either program's schedule."""
    theirs = day.market()
    earned = day.earnings(theirs.bus_prices, theirs.area_reserve_prices, ours.power_mw, ours.reserve_mw)
    has_same_prices = ((earned - ours.money[earned.columns]).abs() <= _CENT).all(axis="columns")
    more = ours.money - theirs.money
    has_same_profit = (more["revenue"] + more["reserve pay"] - more["cost"]).abs() <= _CENT
    return [*earned.index[has_same_prices & has_same_profit]]


def verdicts(day: PrescientDay, ours: Mapping[str, Market]) -> pd.Series[str]:
    """Return for each figure the first of our markets that agrees with Prescient, if the last market agrees or ties."""
    expected = figures_of(day.market())
    tolerance = (_MOST_SHARE * expected.abs()).clip(lower=_CENT)

    def agrees(market: Market) -> pd.Series[bool]:
        return (figures_of(market).reindex(expected.index) - expected).abs() <= tolerance

    *_, last = ours.values()
    # Equal profits need equal uplift, so a tie never explains uplift.
    ties = [(kind, unit) for unit in tied_units(day, last) for kind in ("revenue", "reserve pay")]
    verdict = pd.Series(TIE, expected.index)
    for name, market in reversed([*ours.items()]):
        verdict[agrees(market)] = name
    return verdict.where(agrees(last) | expected.index.isin(ties), UNEXPLAINED)


def compared(case: Case, day: PrescientDay) -> pd.DataFrame:
    """Return a row for each figure of a day, with its values and its verdict."""
    case = with_commitment(case, day)
    ours = {EQUAL: our_market(case, day)}
    for name, with_rule in RULES.items():
        case = with_rule(case, day)
        ours[name] = our_market(case, day)
    first, *_, last = ours.values()
    markets = {"own rules": first, "Prescient's rules": last, "Prescient": day.market()}
    table = pd.DataFrame({name: figures_of(market) for name, market in markets.items()})
    return table.assign(verdict=verdicts(day, ours), day=day.date).reset_index()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rts_gmlc", type=Path)
    parser.add_argument("output", type=Path)
    parser.add_argument("--prescient", metavar="PYTHON")
    arguments = parser.parse_args()
    warnings.simplefilter("ignore")
    with TemporaryDirectory() as folder:
        source = write_days(arguments.rts_gmlc, Path(folder), DAYS, has_reserves=True, has_real_wind=False)
        keep_spinning_reserves(source)
        if arguments.prescient:
            prescient(arguments.prescient, source, arguments.output)
        case = peers_case(source, lambda _, rules: rules)
    if not (files := sorted(arguments.output.glob("market-*.json"))):
        parser.error(f"{arguments.output} has no markets; give --prescient")
    table = pd.concat([compared(case, PrescientDay(file)) for file in files], ignore_index=True)
    table.to_csv(listing := arguments.output / "compared.csv", index=False)
    counts = pd.crosstab(table["kind"], table["verdict"])
    print(counts.reindex(columns=[EQUAL, *RULES, TIE, UNEXPLAINED], fill_value=0).to_string(), end="\n\n")
    print(table.groupby("kind").sum(numeric_only=True).loc[_PAYMENTS].to_string(float_format="{:,.0f}".format))
    print(f"\n{listing} has each figure")
    unexplained = (table["verdict"] == UNEXPLAINED).sum()
    sys.exit(not is_met(f"{unexplained:,} of {len(table):,} figures are unexplained", not unexplained))


if __name__ == "__main__":
    main()
