"""The market of `examples/five_buses`, worked out by hand.

The lines form one ring: harbour - mill - ridge - town - lake - harbour, with a second line from mill to lake. Steam at
the harbour costs 22 EUR/MWh, and serves all that the two tie-lines allow. Diesel at the ridge costs 64, and relieves
the tie-line that is fuller. The turbine costs 38, which the lake's price never reaches.
"""

from __future__ import annotations

import pandas as pd

from tests.examples.support import series

SERIES = series("five_buses/grid")
DEMAND_MW = SERIES.filter(like="demand:").rename(columns=lambda name: name.removeprefix("demand:"))
WIND_MW = SERIES["available:breeze"]
_TAKEN_MW = DEMAND_MW.assign(town=DEMAND_MW.town - WIND_MW)

# A line acts like the reactance x + r^2 / x. The coast's triangle acts like one line, with the harbour on it.
_SHORT = 0.05 + 0.01**2 / 0.05
_LONG = 0.10 + 0.01**2 / 0.10
_COAST = 1 / (1 / _LONG + 1 / (_SHORT + _LONG))
_TO_MILL = _COAST * _SHORT / (_SHORT + _LONG)
_TO_LAKE = _COAST - _TO_MILL
_RING = _COAST + _LONG + _SHORT + _LONG

# Power from the harbour splits between the two ways round the ring, in inverse proportion to their lengths.
_TO_RIDGE = _TO_MILL + _LONG
_TO_TOWN = _TO_LAKE + _LONG
_MILL_RIDGE = pd.Series({"mill": -_TO_MILL, "lake": _TO_LAKE, "town": _TO_TOWN, "ridge": _RING - _TO_RIDGE}) / _RING
_LAKE_TOWN = pd.Series({"mill": _TO_MILL, "lake": -_TO_LAKE, "town": _RING - _TO_TOWN, "ridge": _TO_RIDGE}) / _RING


def _ties(scale: float) -> list[tuple[pd.Series, float]]:
    return [(_MILL_RIDGE, 50 * scale), (_LAKE_TOWN, 70 * scale)]


def _relief_mw(ties: list[tuple[pd.Series, float]]) -> pd.DataFrame:
    """Return the injection at the ridge with which each tie-line is just full."""
    return pd.concat([(_TAKEN_MW @ share - limit_mw) / share.ridge for share, limit_mw in ties], axis=1)


def cleared(tie_scale: float = 1) -> tuple[pd.DataFrame, pd.DataFrame]:
    """Return the MW of each unit, and the price of each bus. The tie-lines carry 50 and 70 MW, times the scale."""
    ties = _ties(tie_scale)
    relief_mw = _relief_mw(ties)
    diesel_mw = relief_mw.max(axis=1).clip(lower=0)
    dispatch = pd.DataFrame({"steam": _TAKEN_MW.sum(axis=1) - diesel_mw, "diesel": diesel_mw, "breeze": WIND_MW})
    # While diesel runs, a bus pays more than steam's price by its share in the full line, compared with the ridge's.
    shares = pd.DataFrame([ties[fuller][0] for fuller in relief_mw.idxmax(axis=1)], index=SERIES.index)
    prices = 22 + (64 - 22) * shares.mul((diesel_mw > 0) / shares.ridge, axis=0)
    return dispatch, prices


def room_at_ridge_mw() -> pd.Series:
    """Return the power that steam could still send to the ridge in each hour, until a tie-line is full."""
    return -_relief_mw(_ties(1)).max(axis=1).clip(upper=0)


def cost_eur(dispatch: pd.DataFrame) -> float:
    return 22 * dispatch.steam.sum() + 64 * dispatch.diesel.sum()
