"""Paid reserve stays free until it is called, and is paid as far as the available power covers it."""

import pytest

from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.markets.support.payers import in_both_ways, simulated, unit
from tests.gridaccord.markets.support.store_markets import STORE_COLUMNS
from tests.support.diagnostics import codes_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def near(*values):
    return pytest.approx(list(values), abs=0.05)


def with_reserve(units, series, required_mw, offers, direction="up"):
    """`offers` has the most reserve of each holder, and its price."""
    tables = {
        "commitment/reserves": rows(["direction", "required_mw"], spin=(direction, required_mw)),
        "commitment/reserve_offers": rows([f"{direction}_mw", f"{direction}_price"], **offers),
    }
    return market_of({"a": "A"}, units, series).with_tables(**tables).with_keys(day_ahead=True)


def coal_and_gas(*demand_mw):
    """No plan commits either unit. Coal holds 40 MW, and gives up a margin of 60 - 20 for each."""
    units = {"coal": unit("a", 0, 100, 20), "gas": unit("a", 0, 100, 60)}
    return with_reserve(units, {"demand:a": list(demand_mw)}, 40, {"coal": (100, 0)})


def slow_coal(*available_mw, ramp_mw=120):
    """Coal sells 100 of its 200 MW, and holds 40 MW at 10."""
    units = {"coal": unit("a", 20, 200, 20), "gas": unit("a", 0, 100, 60)}
    series = {"demand:a": [100] * len(available_mw), "available:coal": 200}
    rules = rows(["ramp_up_mw_per_h", "ramp_down_mw_per_h"], coal=(ramp_mw, ramp_mw))
    tables = {"actual": hourly({"available:coal": list(available_mw)}), "commitment/units": rules}
    return with_reserve(units, series, 40, {"coal": (200, 10)}).with_tables(**tables)


class InRealTime:
    """Offers its costs a day ahead, and other steps in real time."""

    def __init__(self, steps):
        self.steps = steps

    def offer(self, unit):
        return unit.cost if unit.stage == "day_ahead" else self.steps(unit)


@pytest.mark.heavy
def test_an_unplanned_unit_keeps_its_reserve_until_power_is_short(tmp_path):
    market = coal_and_gas(120, 120).with_tables(actual=hourly({"demand:a": [120, 170]}))
    study, _ = in_both_ways(market, tmp_path)
    assert study.dispatch["coal"].tolist() == near(60, 70)
    assert study.profits["coal"].tolist() == near(4000, 4400)
    assert study.totals["total_cost"] == pytest.approx(4800 + 70 * 20 + 100 * 60, abs=0.05)


def test_the_real_time_price_includes_the_opportunity_cost_of_reserve():
    """This is the example of Kirschen and Strbac. At 700 MW, the third unit holds 190 MW, and the second 60 MW."""
    costs = {"u1": (250, 2), "u2": (230, 17), "u3": (240, 20), "u4": (250, 28)}
    units = {name: unit("a", 0, *limits) for name, limits in costs.items()}
    result = simulated(with_reserve(units, {"demand:a": [700]}, 250, {"u2": (160, 0), "u3": (190, 0)}))
    assert result.dispatch[list(units)].iloc[0].tolist() == near(250, 170, 50, 230)
    assert result.prices["a"].tolist() == near(28)


def test_a_strategy_cannot_sell_its_reserve_by_undercutting():
    result = coal_and_gas(120).study().simulate({"coal": InRealTime(lambda unit: [(100, -50)])})
    assert result.dispatch["coal"].tolist() == near(60)


def test_wind_sells_what_it_has_beyond_its_reserve():
    units = {"wind": unit("a", 0, 200, 0), "gas": unit("a", 0, 200, 60)}
    market = with_reserve(units, {"demand:a": [150] * 2, "available:wind": 100}, 40, {"wind": (200, 0)})
    result = simulated(market.with_tables(actual=hourly({"available:wind": [130, 70]})))
    assert result.dispatch["wind"].tolist() == near(90, 60)
    assert result.reserve_payments["wind"].tolist() == near(40 * 60, 10 * 60)


def test_a_dear_unit_keeps_running_for_its_downward_reserve():
    units = {"coal": unit("a", 0, 100, 20), "gas": unit("a", 0, 100, 60)}
    market = with_reserve(units, {"demand:a": [80] * 2}, 30, {"gas": (100, 0)}, "down")
    result = simulated(market.with_tables(actual=hourly({"demand:a": [80, 20]})))
    assert result.dispatch["gas"].tolist() == near(30, 20)
    assert result.reserve_payments["gas"].tolist() == near(30 * 40, 30 * 40)


def test_a_full_store_sells_only_the_downward_reserve_that_replaces_its_discharge(tmp_path):
    """The battery gives 30 MW, and has no room to charge instead. So gas runs for the other 10 MW of the reserve."""
    units = {"coal": unit("a", 0, 100, 20), "gas": unit("a", 0, 100, 60)}
    market = with_reserve(units, {"demand:a": [80] * 2}, 40, {"gas": (100, 0), "battery": (100, 0)}, "down")
    market = market.with_tables(stores=rows(STORE_COLUMNS, battery=("a", 100, 100, 30, 30, 0.9, 0.9)))
    study, run = in_both_ways(market, tmp_path)
    assert study.downward_reserves["storage-battery"].tolist() == near(30, 40)
    assert study.dispatch["gas"].tolist() == near(10, 0)
    assert "undelivered-reserve" not in codes_of([*study.diagnostics, *run.diagnostics])


def test_a_holder_with_a_quadratic_cost_keeps_its_position():
    """Both marginal costs rise by 0.2 per MW, so gas sets a price of 60 + 0.2 * 60."""
    market = coal_and_gas(120)
    result = simulated(market.with_tables(cost_polynomials=market.tables["cost_polynomials"].assign(c2=0.1)))
    assert [result.dispatch["coal"].item(), result.prices["a"].item()] == near(60, 72)


@pytest.mark.heavy
def test_a_load_holds_the_demand_that_it_can_really_give_up(tmp_path):
    """Three tenths of the demand are worth 30, 60 and 120. At a price of 50, the last MW of reserve costs 20."""
    market = with_reserve({"gas": unit("a", 0, 200, 50)}, {"demand:a": [100] * 3}, 28, {"load-a": (50, 0)})
    market = market.with_keys(devices={"flexible_share": 0.3})
    study, _ = in_both_ways(market.with_tables(actual=hourly({"demand:a": [100, 120, 50]})), tmp_path)
    assert study.dispatch["gas"].tolist() == near(98, 112, 48)
    assert study.totals["reserve_payments"] == pytest.approx((28 + 28 + 13) * 20, abs=0.05)


@pytest.mark.parametrize("ramp_mw", [120, 500])
def test_a_unit_that_is_derated_to_its_position_gets_nothing_for_reserve(ramp_mw):
    result = simulated(slow_coal(200, 100, 100, 100, ramp_mw=ramp_mw))
    assert result.reserve_payments["coal"].tolist() == near(400, 0, 0, 0)


@pytest.mark.heavy
def test_a_derate_counts_although_the_ramp_hides_it(tmp_path):
    """In half an hour, coal reaches only 120 MW. So its offer is the same with 200 MW and with 130 MW."""
    study, _ = in_both_ways(slow_coal(200, 130, ramp_mw=40).with_keys(real_time_minutes=30), tmp_path)
    assert study.reserve_payments["coal"].tolist() == near(200, 200, 150, 150)


def test_a_slow_unit_is_not_paid_for_reserve_that_its_strategy_withholds():
    result = slow_coal(200, 200).study().simulate({"coal": InRealTime(lambda unit: [(90, 20)])})
    assert result.reserve_payments["coal"].tolist() == near(100, 100)


def test_a_store_keeps_the_energy_for_later_reserve_after_a_small_forecast_error():
    """The battery could sell at 60 in the first hour. Its reserve in the second replaces that of gas, at 70."""
    series = {"demand:a": [120, 50, 50]}
    units = {"coal": unit("a", 0, 100, 20), "gas": unit("a", 0, 100, 60)}
    required = {"commitment/series": hourly({"reserve:spin": [0, 15, 0]})}
    market = with_reserve(units, series, 0, {"gas": (100, 70)}).with_tables(
        stores=rows(["bus", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw"], lake=("a", 10, 10, 0, 10)),
        actual=hourly({"demand:a": [121, 50, 50]}),
        **required,
    )
    result = simulated(market)
    assert result.dispatch["storage-lake"].tolist()[:2] == near(0, 0)
    assert result.reserve_payments["storage-lake"].tolist() == near(0, 700, 0)


def refilled_battery():
    """The battery must end with its first 40 MWh. It holds 20 MW of the reserve, and coal the other 10 MW at 5."""
    market = with_reserve({"coal": unit("a", 0, 100, 20)}, {"demand:a": [50, 50]}, 30, {"coal": (100, 5)})
    battery = {"name": "b", "bus": "a", "power_mw": 20, "energy_mwh": 80, "efficiency": 0.25, "min_final": 0.5}
    return market.with_keys(batteries=[battery])


@pytest.mark.parametrize(("actual_mw", "minutes"), [(50, 60), (55, 30)])
def test_a_battery_that_must_end_as_it_began_is_paid_for_all_its_reserve(actual_mw, minutes):
    market = refilled_battery().with_tables(actual=hourly({"demand:a": [actual_mw] * 2}))
    result = simulated(market.with_keys(real_time_minutes=minutes))
    assert result.reserve_payments["battery-b"].sum() == pytest.approx(2 * 20 * 5, abs=0.01)
    assert result.dispatch["battery-b"].abs().max() < 1e-3
    assert result.warnings == []


@pytest.mark.heavy
def test_a_shortage_calls_the_reserve_of_a_battery_that_must_end_as_it_began(tmp_path):
    study, _ = in_both_ways(refilled_battery().with_tables(actual=hourly({"demand:a": [50, 110]})), tmp_path)
    assert study.dispatch["battery-b"].tolist() == near(0, 10)
    assert study.totals[["shed_mwh", "missing_mwh"]].tolist() == near(0, 20)
