"""Builds feeders with controls."""

from tests.gridaccord.support import hour
from tests.support.feeders import feeder_case, sunny_lane
from topology.csv_folder import write_csv_folder
from topology.grid import ReactiveRange, SeriesRow, TapChanger, UnitData


def saved(folder, grid=None, **series):
    """Each series has a name such as `rating__2`, and a value for each hour."""
    given = [SeriesRow(hour(k), *key.split("__"), one) for key, own in series.items() for k, one in enumerate(own)]
    write_csv_folder(feeder_case(grid or sunny_lane(), tuple(given)), folder / "lane")
    return folder / "lane"


def controlled_lane():
    """Return a lane whose roofs need both the one step of its tap changer and all kvar of the last inverter."""
    grid = sunny_lane(far_mw=0.06)
    grid.voltage.taps["1"] = TapChanger("near", 0.99, 1.005, 0.01, -1, 1)
    grid.voltage.units["roof-far"] = UnitData.fixed(0.0)
    grid.voltage.ranges["roof-far"] = ReactiveRange(-0.004, 0.004)
    return grid
