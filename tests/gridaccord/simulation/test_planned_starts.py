"""Each start of real time is a part of a new plan for the rest of the day."""

import pytest

import gridaccord as ga
from gridaccord.simulation.two_settlement.market_days import MarketDays
from tests.gridaccord.simulation.stages import two_areas
from tests.support.diagnostics import codes_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]
UNITS = {"coal": ("north", 0, 100, 20), "gas": ("south", 40, 100, 50)}
SLOW_GAS = {"gas": {"min_up_h": 3, "on_before": False}}


def simulated(actual_mw, units=UNITS, rules=SLOW_GAS, strategies=None):
    """The plan expects 90 MW in the first hour, and leaves all but coal off."""
    frames = two_areas(units, {"demand:south": [90, *actual_mw[1:]]}, {"demand:south": actual_mw}, rules=rules)
    return ga.Study(frames, day_ahead=True).simulate(strategies)


@pytest.mark.parametrize("later_mw", [30, 34])
def test_no_unit_starts_if_its_minimum_finds_no_taker_for_more_energy_than_it_saves(later_mw):
    result = simulated([110, later_mw, later_mw])
    assert result.dispatch["gas"].tolist() == [0, 0, 0]
    assert result.totals["shed_mwh"] == pytest.approx(10)
    assert result.side_payments["gas"].sum() == 0
    assert "below-minimum-power" not in codes_of(result.diagnostics)


def test_a_plan_stops_another_unit_to_make_room_for_a_start():
    units = UNITS | {"coal": ("north", 20, 100, 20)}
    result = simulated([110, 50, 50], units)
    assert result.dispatch["gas"].tolist() == pytest.approx([40, 50, 50])
    assert result.dispatch["coal"].tolist() == pytest.approx([70, 0, 0])


def test_the_later_hours_decide_which_unit_starts():
    """Gas is cheaper at full power. But its three hours at 40 MW add 3,600, and one hour of oil adds 900."""
    units = UNITS | {"oil": ("south", 10, 20, 110)}
    result = simulated([110, 60, 60], units, SLOW_GAS | {"oil": {"on_before": False, "quick": False}})
    assert result.dispatch["oil"].tolist() == pytest.approx([10, 0, 0])
    assert result.totals["production_cost"] == pytest.approx(220 * 20 + 10 * 110)


class Withholding(ga.Strategy):
    """Sells all a day ahead, and offers only half in real time."""

    def offer(self, unit):
        return [(mw if unit.stage == "day_ahead" else mw / 2, price) for mw, price in unit.cost]


def test_a_plan_includes_a_start_that_only_the_real_offers_call_for():
    result = simulated([90, 90, 90], strategies={"coal": Withholding})
    assert result.dispatch["gas"].tolist() == pytest.approx([40, 40, 40])
    assert result.totals["shed_mwh"] == 0


def test_a_forecast_error_without_a_start_makes_no_new_plan(monkeypatch):
    monkeypatch.delattr(MarketDays, "_recommit")
    assert simulated([99, 60, 60]).dispatch["coal"].tolist() == pytest.approx([99, 60, 60])


def test_a_start_that_saves_more_demand_leaves_a_unit_below_its_minimum_and_says_so():
    """Gas saves 40 MWh in the first hour. Later, 20 MWh of its minimum find no taker."""
    result = simulated([140, 30, 30])
    assert result.dispatch["gas"].tolist() == pytest.approx([40, 30, 30])
    assert result.totals["shed_mwh"] == 0
    assert "below-minimum-power" in codes_of(result.diagnostics)
