"""A small market on chains with two areas, a feeder in each, and a street in one feeder.

    farm --- plant --- sub --- green --0.5 MW-- hill      north: plant   hamlet: farm
                                 |                        south: sub     village: green, hill
                                lane                                     street: lane

The gas plant sets the price of 50 in the first hour. In the second, the tie-line is full, and oil sets 90 in the south.
"""

import yaml

from tests.gridaccord.markets.support.markets import market_of
from topology.csv_folder import write_csv_folder

PARENTS = {"hamlet": "north", "village": "south", "street": "village"}
HOUSEHOLDS = [
    {"name": "oak", "count": 2, "buses": ["farm"], "solar_kw": 5},
    {"name": "elm", "count": 2, "buses": ["lane"]},
]


def shire(**keys):
    """Return the market. Its runs use the simulated network."""
    areas = {"plant": "north", "sub": "south", "farm": "hamlet", "green": "village", "hill": "village"}
    units = {
        "gas": ("plant", "gas", 0, 100, 0, 50),
        "oil": ("sub", "oil", 0, 50, 0, 90),
        "biogas": ("farm", "gas", 0, 0.4, 0, 20),
        "chp": ("green", "gas", 0, 0.6, 0, 30),
        "wind": ("hill", "wind", 0, 2, 0, 1),
        "diesel": ("lane", "oil", 0, 0.3, 0, 80),
    }
    series = {
        "demand:plant": [10, 12],
        "demand:sub": [2, 30],
        "demand:farm": [0.1, 0.1],
        "demand:green": [1, 1.5],
        "demand:lane": [0.2, 0.2],
    }
    lines = {
        "tie": ("plant", "sub", 0.1, 20),
        "track": ("plant", "farm", 0.1, 1),
        "spur": ("sub", "green", 0.1, 5),
        "cable": ("green", "hill", 0.1, 0.5),
        "drop": ("green", "lane", 0.1, 1),
    }
    usual = {
        "name": "shire",
        "bid_in_parent": [*PARENTS],
        "organizations": 2,
        "cluster": {"network": "simulated"},
        "devices": {"meters": 30, "flexible_share": 0},
    }
    return market_of(areas | {"lane": "street"}, units, series, lines).with_keys(**usual | keys)


def shire_file(folder, **keys):
    """Write a scenario for the real network beside the folder of its run, unless it is there."""
    market, file = shire(**{"organizations": 1, "cluster": {}} | keys), folder.with_suffix(".yaml")
    if not file.exists():
        write_csv_folder(market.study().case, folder.with_suffix(".case"))
        file.write_text(yaml.safe_dump(market.keys | {"case": str(folder.with_suffix(".case"))}))
    return file
