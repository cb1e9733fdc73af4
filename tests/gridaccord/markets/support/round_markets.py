"""Tiny markets with round numbers, as users type them. Demand often just fills a unit or a line, so ties occur."""

import numpy as np
import pandas as pd

from tests.gridaccord.markets.support.markets import HOURS, MODES, market_of

AREAS = {"a": "north", "b": "north", "c": "south"}


def round_market(seed, mode):
    """Return three buses in two regions, in a row or a loop, with a right forecast and without random inputs.

    Coal and gas may have a minimum, coal may have a ramp, and gas must start. Oil at each load prevents any shortage.
    """
    random = np.random.default_rng(seed)

    def one_of(*values, count=None):
        return random.choice(values, count).tolist()

    units = {
        "wind": ("a", "wind", 0, 60, 0, one_of(0, 0, -10)),
        "coal": ("a", "coal", one_of(0, 20, 40), one_of(60, 80, 100), 1, 20),
        "gas": ("c", "gas", one_of(0, 20), one_of(40, 60), 0.5, one_of(20, 40, 50)),
        "oil": ("b", "oil", 0, 100, 1, 80),
        "diesel": ("c", "oil", 0, 100, 1, one_of(80, 100)),
    }
    series = {
        "available:wind": one_of(0, 0, 20, 60, count=HOURS),
        "demand:b": one_of(0, 20, 40, 60, count=HOURS),
        "demand:c": one_of(0, 20, 40, 60, 100, count=HOURS),
    }
    lines = {ends: (*ends, 0.1, one_of(20, 40, 60, 500, 500)) for ends in ("ab", "bc", "ca")[: one_of(2, 3)]}
    market = market_of(AREAS, units, series, lines, {"gas": one_of(200, 500)})
    ramps = [one_of(40, 1000, 1000), 1000]
    rules = {"on_before": [True, False], "ramp_up_mw_per_h": ramps, "ramp_down_mw_per_h": ramps}
    return market.with_tables(**{"commitment/units": pd.DataFrame(rules, ["coal", "gas"])}).with_keys(**MODES[mode])
