"""Builds markets that shed demand or break limits."""

import warnings

import pandas as pd

import gridaccord as ga

UNITS = {"coal": ("north", 0, 100, 20), "gas": ("south", 0, 50, 50)}


def simulated(frames, strategies=None, **keys):
    with warnings.catch_warnings(record=True, action="always") as caught:
        result = ga.Study(frames, **keys).simulate(strategies)
    return result, [warning.message.diagnostic for warning in caught]


def lake(**columns):
    return pd.DataFrame({"bus": "south", "max_mwh": 20, "charge_mw": 40, "discharge_mw": 40} | columns, index=["lake"])
