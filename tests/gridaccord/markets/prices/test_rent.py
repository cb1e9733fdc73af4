"""Congestion rent reaches the right party, in a study and in a verified run."""

import numpy as np
import pytest

from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.markets.support.payers import (
    TIE,
    TWO_REGIONS,
    in_both_ways,
    simulated,
    sums,
    triangle,
    unit,
    warning,
)
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


@pytest.mark.heavy(keep=["xxz-actual3-rents3"])
@pytest.mark.parametrize(
    ("areas", "actual", "rents"),
    [
        # Real time buys back 15 MW on a-c at its shadow price of 60.
        ("xyx", {"rating:ac": [60, 45]}, {"x": 2700, "y": 0}),
        ("xyz", {"rating:ac": [60, 45]}, {"x": 1350, "y": 0, "z": 1350}),
        # Without a-c, the others are full at 100 MW, and earn 40 on 70 MW more. Its own 60 MW are bought back at 40.
        ("xyx", {"branch_in_service:ac": [1, 0], "rating:bc": [100, 200]}, {"x": 3600 - 2400 + 1400, "y": 1400}),
        ("xxz", {"branch_in_service:ac": [1, 0], "rating:bc": [100, 200]}, {"x": 1800 - 1200 + 2800, "z": 1800 - 1200}),
    ],
)
def test_a_change_in_real_time_moves_the_rent_of_its_own_line(areas, actual, rents):
    assert simulated(triangle(areas, **actual)).regions["congestion_rent"].iloc[1].to_dict() == pytest.approx(
        rents, abs=0.01
    )


@pytest.mark.heavy
def test_the_hub_buys_back_the_flows_of_a_tie_line_that_has_failed(tmp_path):
    market = triangle("xxz", **{"branch_in_service:ac": [1, 0], "rating:bc": [100, 200]})
    study, _ = in_both_ways(market, tmp_path)
    assert sums(study.regions["congestion_rent"]) == {"x": 1800 + 3400, "z": 1800 + 600}


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{}, {"security": "n-1"}], ids=["plain", "n-1"])
def test_with_a_right_forecast_two_stages_give_the_rents_of_one(keys, tmp_path):
    """The loop has a phase shifter in a tie-line, and a link runs beside it."""
    market = triangle("xyz").with_keys(**keys)
    market = market.with_tables(
        branches=market.tables["branches"].assign(shift_deg=[0, 1, 0]),
        links=rows(["from_bus", "to_bus", "min_mw", "max_mw"], dc=("a", "c", -10, 10)),
    )
    one_stage = market.study().simulate().regions["congestion_rent"]
    assert np.ptp(one_stage.to_numpy()) > 100
    study, _ = in_both_ways(market, tmp_path)
    assert study.regions["congestion_rent"].to_numpy() == pytest.approx(one_stage.to_numpy(), abs=0.01)


@pytest.mark.heavy
def test_a_derated_tie_line_leaves_a_deficit_that_is_named_with_its_payers(tmp_path):
    """150 MW are sold at 20. Only 70 can flow, so 80 MW are bought back at a difference of 9,980."""
    units = {"g": unit("n", 20, 300, 20), "h": unit("s", 10, 60, 60)}
    market = market_of(TWO_REGIONS, units, {"demand:s": [150] * 2, "demand:n": [50] * 2}, TIE)
    study, run = in_both_ways(market.with_tables(actual=hourly({"rating:ns": [200, 70]})), tmp_path)
    assert sums(study.regions["operator_deficit"]) == {"N": 399_200, "S": 399_200}
    for result in (study, run):
        assert "owners cover" in warning(result, "a deficit of 798,400 (N, S)")
    assert "they have paid 399,200.00 in N, 399,200.00 in S" in warning(run, "deficit")
    assert raised("operator-deficit", study.diagnostics).subjects == ("N", "S")


def test_a_transit_region_keeps_the_rent_of_its_line_at_a_negative_price():
    """The line carries 50 MW, and then 30 MW, between prices of -15 and 70."""
    lines = {"ab": ("a", "b", 0.1, 300), "bc": ("b", "c", 0.1, 50), "cd": ("c", "d", 0.1, 300)}
    units = {"wind": unit("a", 5, 300, -15), "gas": unit("d", 0, 200, 70)}
    market = market_of(dict(zip("abcd", "xyyz", strict=True)), units, {"demand:d": [120] * 2}, lines)
    result = simulated(market.with_tables(actual=hourly({"rating:bc": [50, 30]})))
    assert sums(result.regions["congestion_rent"]) == {"x": 0, "y": (50 + 30) * 85, "z": 0}
