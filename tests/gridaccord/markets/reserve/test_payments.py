"""Reserve is paid as far as its holder has it, in a study and in a verified run."""

import pytest

from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.markets.support.payers import TIE, TWO_REGIONS, in_both_ways, simulated, sums, unit, warning
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def with_reserve(hours, **actual):
    """The turbine sells its minimum of 10 MW, and holds all 80 MW of reserve at 15."""
    units = {"base": unit("a", 10, 100, 20), "turbine": unit("a", 10, 100, 60), "oil": unit("a", 0, 100, 100)}
    market = market_of({"a": "A"}, units, {"demand:a": [110] * hours})
    return market.with_tables(
        series=market.tables["series"].shift(-7, freq="h"),
        actual=hourly(actual).shift(-7, freq="h"),
        **{
            "commitment/reserves": rows(["required_mw"], spin=(80,)),
            "commitment/reserve_offers": rows(["up_price"], base=(15,), turbine=(15,)),
        },
    )


def test_a_failed_unit_is_paid_for_reserve_only_until_it_fails():
    result = simulated(with_reserve(24, **{"unit_in_service:turbine": [1] + [0] * 23}))
    assert sums(result.reserve_payments) == {"turbine": 80 * 15, "load-a": -80 * 15, "base": 0, "oil": 0}
    assert "(turbine) in 23 intervals" in warning(result, "up to 80 MW of reserve cannot be delivered")
    assert raised("undelivered-reserve", result.diagnostics).subjects == ("turbine",)


@pytest.mark.heavy
def test_a_derated_unit_is_paid_for_the_reserve_that_it_still_has(tmp_path):
    study, run = in_both_ways(with_reserve(3, **{"available:turbine": [100, 40, 0]}), tmp_path)
    assert study.reserve_payments["turbine"].tolist() == pytest.approx([80 * 15, 30 * 15, 0], abs=0.01)
    assert warning(study, "reserve").endswith(warning(run, "reserve"))


@pytest.mark.heavy
def test_each_region_gets_back_its_share_of_missing_reserve(tmp_path):
    """All 60 MW at 12 are held in the north, and then only 20 MW. The south has three quarters of the demand."""
    units = {"base": unit("s", 10, 110, 20), "turbine": unit("n", 10, 100, 60), "oil": unit("s", 0, 100, 100)}
    market = market_of(TWO_REGIONS, units, {"demand:n": [30] * 2, "demand:s": [90] * 2}, TIE).with_tables(
        actual=hourly({"available:turbine": [100, 30]}),
        **{
            "commitment/reserves": rows(["required_mw"], spin=(60,)),
            "commitment/reserve_offers": rows(["up_price"], base=(12,), turbine=(12,)),
        },
    )
    study, run = in_both_ways(market, tmp_path)
    assert sums(study.reserve_payments) == {"turbine": 960, "load-n": -240, "load-s": -720, "base": 0, "oil": 0}
    assert sums(study.regions["congestion_rent"]) == {"N": 0, "S": 0}
    for result in (study, run):
        assert "(turbine)" in warning(result, "40 MW of reserve cannot be delivered")


def test_a_slow_unit_keeps_its_reserve_although_it_offers_only_what_five_minutes_reach():
    market = with_reserve(2, **{"demand:a": [110, 111]}).with_keys(real_time_minutes=5)
    result = simulated(market.with_tables(**{"commitment/units": rows(["ramp_up_mw_per_h"], turbine=(85,))}))
    assert result.reserve_payments["turbine"].sum() == pytest.approx(2 * 80 * 15, abs=0.01)
    assert not result.warnings
