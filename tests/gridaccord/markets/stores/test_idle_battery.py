"""A battery that may stay idle does not raise the cost beyond the stated error."""

import pytest

from tests.gridaccord.markets.support.markets import MODES, drawn_market, market_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
BATTERY = {"add": "store", "id": "new", "bus": "a", "max_mwh": 4, "charge_mw": 1, "discharge_mw": 1}


def benefit_of_battery(market):
    return market.with_keys(changes=[BATTERY]).study().benefit(workers=1)


@pytest.mark.heavy(keep=["2-plain"])
@pytest.mark.sample(3)
@pytest.mark.parametrize(("seed", "mode"), [(seed, [*MODES][seed % 2]) for seed in range(12)])
def test_a_battery_that_may_stay_idle_does_not_raise_the_cost(seed, mode):
    result = benefit_of_battery(drawn_market(seed, mode))
    assert result.benefit >= -result.benefit_error


@pytest.mark.heavy
def test_the_noise_of_a_rough_plan_is_called_so_and_its_setting_narrows_it():
    """Without a search, this small market errs as large ones do by default. The battery then adds 225."""
    sizes = [(40, 95, 55), (35, 95, 59), (45, 55, 38), (35, 65, 35), (35, 90, 43), (25, 85, 54)]
    units = {f"u{at}": ("ab"[at % 2], "generator", low, high, 0, cost) for at, (low, high, cost) in enumerate(sizes)}
    starts = dict(zip(units, (300, 1000, 1800, 900, 400, 1600), strict=True))
    units["oil"] = "a", "generator", 0, 500, 0, 200
    series = {"demand:a": [120, 210, 150, 320]}
    market = market_of({"a": "A", "b": "B"}, units, series, {"ab": ("a", "b", 0.2, 500)}, starts)
    rough = benefit_of_battery(market.with_keys(commitment=True, plan_nodes=0))
    assert -rough.benefit_error <= rough.benefit < -1
    assert "is within its error" in rough.doubt
    assert "set `plan_gap: 0.0001`, and raise `plan_nodes`" in rough.doubt
    exact = benefit_of_battery(market.with_keys(commitment=True, plan_gap=0.0001))
    assert exact.benefit > exact.benefit_error
    assert exact.benefit == pytest.approx(rough.benefit, abs=rough.benefit_error)
