"""Builds small markets, and compares what each party pays in a study and in a run."""

import warnings
from dataclasses import fields
from types import SimpleNamespace

import pytest

from tests.gridaccord.markets.support.markets import hourly, market_of

TWO_REGIONS = {"n": "N", "s": "S"}
TIE = {"ns": ("n", "s", 0.2, 200)}


def unit(bus, min_mw, max_mw, cost):
    return bus, "generator", min_mw, max_mw, 0, cost


def simulated(market):
    """Return the frames of a study, and its warnings."""
    with warnings.catch_warnings(record=True, action="always") as caught:
        result = market.with_keys(day_ahead=True).study().simulate()
    frames = {field.name: getattr(result, field.name) for field in fields(result)}
    return SimpleNamespace(**frames, warnings=[str(one.message) for one in caught])


def sums(frame):
    return pytest.approx(frame.sum().to_dict(), abs=0.5)


def in_both_ways(market, folder):
    """Return a study and a verified run, whose regions have the same amounts."""
    study = simulated(market)
    run = market.with_keys(day_ahead=True).run(folder)
    figures = run.tables["figures"].to_pandas().dropna(subset="region").groupby(["figure", "region"])["value"].sum()
    for name in ("congestion_rent", "operator_deficit", "consumer_payments", "unit_profits", "loss_refund"):
        assert figures[name].to_dict() == sums(study.regions[name]), name
    return study, run


def warning(result, words):
    (text,) = (text for text in result.warnings if words in text)
    return text


def triangle(areas, **actual):
    """Only a-c is full, at 60 MW and a shadow price of 60. Coal gives 90 MW, and the LMPs are 10, 30 and 50."""
    lines = {"ab": ("a", "b", 0.1, 100), "bc": ("b", "c", 0.1, 100), "ac": ("a", "c", 0.1, 60)}
    units = {"coal": unit("a", 0, 200, 10), "gas": unit("c", 0, 200, 50)}
    market = market_of(dict(zip("abc", areas, strict=True)), units, {"demand:c": [150] * 2}, lines)
    return market.with_tables(actual=hourly(actual) if actual else None)
