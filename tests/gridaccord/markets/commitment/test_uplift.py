"""The right consumers pay the uplift, in a study and in a verified run."""

import pytest

from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.markets.support.payers import TIE, TWO_REGIONS, in_both_ways, sums, unit, warning
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


@pytest.mark.heavy
def test_uplift_beyond_the_energy_bill_gets_a_warning(tmp_path):
    units = {"plant": unit("n", 50, 200, 30), "oil": unit("s", 0, 300, 200)}
    market = market_of(TWO_REGIONS, units, {"demand:n": [1] * 2, "demand:s": [150] * 2}, TIE, {"plant": 20_000})
    study, run = in_both_ways(market, tmp_path)
    assert sums(study.side_payments) == {"plant": 20_000, "oil": 0, "load-n": -132.45, "load-s": -19_867.55}
    for result in (study, run):
        assert all(
            words in warning(result, "pay 20,000 of uplift")
            for words in ("plant", "60.00 in region N", "9,000.00 in region S")
        )
    assert raised("high-uplift", study.diagnostics).subjects == ("S", "N")


def test_each_carrier_pays_the_uplift_of_its_own_units(tmp_path):
    units = {"plant": unit("a", 50, 200, 30), "oil": unit("a", 0, 300, 200), "well": unit("gas", 100, 2000, 25)}
    series = {"demand:a": [100] * 2, "demand:gas": [900] * 2}
    market = market_of({"a": "A", "gas": "A"}, units, series, starts={"plant": 2000, "well": 700})
    market = market.with_tables(buses=market.tables["buses"].assign(carrier=["electricity", "gas"]))
    study, run = in_both_ways(market, tmp_path)
    assert sums(study.side_payments) == {"plant": 2000, "load-a": -2000, "well": 700, "load-gas": -700, "oil": 0}
    assert not (*study.warnings, *run.warnings)
