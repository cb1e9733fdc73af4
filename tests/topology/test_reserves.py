"""The reserves of a case folder and of a MATPOWER file."""

from __future__ import annotations

import pytest

from tests.coordinator.scheduling.markets import RESERVE, series, written
from tests.support.diagnostics import raised
from tests.support.matpower_cases import matpower_file
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.errors import GridError
from topology.grid import ReserveOffer, ReserveRow


def case_with(folder, **files):
    return read_case(written(folder, RESERVE | {f"commitment/{name}.csv": text for name, text in files.items()}))


def test_reserves_are_read_and_written_again(tmp_path):
    case = case_with(
        tmp_path,
        reserves="id,direction,required_mw,area,unit\nlow,Down,12,north,\nlow,,,,gas\nvaried,,,,\nidle,,,,\n",
        reserve_offers="id,down_mw,up_price\nload-south,3,1.5\n",
        series=series(reserve_varied=[1, 2, 3, 4, 5]),
    )
    low = ReserveRow("low", True, 12, ("north",), ("gas",))
    assert case.commitment.reserves == (low, ReserveRow("varied"), ReserveRow("idle"))
    assert case.commitment.reserve_offers == (ReserveOffer("load-south", None, 3, 1.5),)
    assert case.commitment.series == {("reserve", "varied"): (1, 2, 3, 4, 5)}
    assert "1 reserve has neither required_mw nor a series (idle)" in case.warnings
    write_csv_folder(case, tmp_path / "again")
    assert read_case(tmp_path / "again").commitment == case.commitment


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"reserves": "id,direction\nr,sideways"}, "line 2: direction 'sideways' is unknown"),
        ({"reserves": "id,required_mw\nr,1\nr,2"}, "line 3: the rows of reserve r differ in required_mw"),
        ({"reserves": "id,area\nr,west"}, "area 'west' does not exist"),
        ({"reserves": "id,direction\nall,down"}, "all is the upward reserve of the whole grid"),
        ({"reserve_offers": "id,up_price\ngas,-1"}, "up_price is -1"),
        ({"reserve_offers": "id\ngas\ngas"}, "gas is given twice"),
    ],
)
def test_a_wrong_row_is_named(tmp_path, files, message):
    with pytest.raises(GridError, match=message):
        case_with(tmp_path, **files)


def test_matpower_may_give_costs_only_for_the_units_in_a_zone(tmp_path):
    fields = {"reserves__zones": [0, 1, 1], "reserves__req": 20, "reserves__cost": [[2], [3]]}
    found = read_case(matpower_file(tmp_path, "case9", **fields)).commitment
    assert found.reserves == (ReserveRow("zone1", False, 20, (), ("gen2", "gen3")),)
    assert found.reserve_offers == (ReserveOffer("gen2", up_price=2), ReserveOffer("gen3", up_price=3))
    case = read_case(matpower_file(tmp_path, "case9", **fields | {"reserves__cost": 2}))
    assert not case.commitment.reserves
    assert raised("reserves-unreadable", case.diagnostics)
    assert any("reserves are ignored" in one and "cost: has 1 values; give 3 or 2" in one for one in case.warnings)
