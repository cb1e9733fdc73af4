"""Small markets with stores, whose right results follow from a short calculation."""

import warnings

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.runs.run_folder import RunFolder
from gridaccord.simulation.setting import Setting
from tests.gridaccord.markets.commitment.days.properties import SAME_PRICE, SLACK_MW
from tests.gridaccord.simulation.stages import series
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.csv_folder import write_csv_folder

MIDNIGHT = "2030-01-07T00:00Z"
DAY_MINUTES = 24 * 60
MODES = {"plain": {}, "commitment": {"commitment": True}, "day_ahead": {"day_ahead": True}}
in_each_mode = pytest.mark.parametrize("keys", MODES.values(), ids=MODES)
in_quick_mode = pytest.mark.parametrize(
    "keys", [pytest.param(keys, id=name, marks=pytest.mark.slow if keys else ()) for name, keys in MODES.items()]
)


def one_bus(units, forecast, minutes=60, **store):
    """`units` has (maximum, cost per MWh). The bus is `x`, and the store `s`."""
    table = pd.DataFrame.from_dict(units, orient="index", columns=["max_mw", "c1"])
    return {
        "buses": pd.DataFrame(index=["x"]),
        "units": table[["max_mw"]].assign(bus="x", min_mw=0),
        "cost_polynomials": table[["c1"]].assign(c0=0),
        "series": series(forecast, minutes, MIDNIGHT),
        "stores": pd.DataFrame({"bus": "x", **store}, ["s"]),
    }


def served(tables, **keys):
    """Return the result of a study in which no load or store lacks energy, and no warning says otherwise."""
    with warnings.catch_warnings(record=True, action="always") as caught:
        result = ga.Study(tables, **keys).simulate()
    assert result.totals["shed_mwh"] == 0
    assert not [str(warning.message) for warning in caught if "not served" in str(warning.message)]
    assert result.totals["missing_mwh"] == pytest.approx(0, abs=SLACK_MW)
    return result


def assert_prices(result, prices):
    assert result.day_ahead_prices["x"].tolist() == pytest.approx(prices, abs=SAME_PRICE)
    assert result.prices["x"].tolist() == pytest.approx(prices, abs=SAME_PRICE)


def without_wind(gas_mw, forecast):
    units = {"coal": (100, 20), "gas": (gas_mw, 80), "wind": (50, 0)}
    store = {"max_mwh": 70, "initial_mwh": 70, "charge_mw": 70, "discharge_mw": 70}
    tables = one_bus(units, forecast | {"available:wind": [40, 40, 0, 0]}, **store)
    return tables | {"actual": series({"available:wind": [0] * 4}, first=MIDNIGHT)}


@pytest.mark.slow
def test_a_store_keeps_what_a_later_hour_needs():
    """Gas can replace the wind. Coal and gas lack 35 MW in the last hour."""
    result = served(without_wind(30, {"demand:x": [125, 125, 100, 165]}), day_ahead=True)
    assert result.stored["storage-s"].iloc[2] >= 35 - SLACK_MW
    assert result.prices["x"].max() <= 80 + SAME_PRICE


@pytest.mark.slow
def test_a_store_reaches_its_last_level_although_the_wind_fails():
    result = served(without_wind(60, {"demand:x": [120, 120, 90, 90], "min_mwh:s": [0, 0, 0, 70]}), day_ahead=True)
    assert result.stored["storage-s"].iloc[-1] == pytest.approx(70, abs=SLACK_MW)
    assert result.dispatch["storage-s"].sum() == pytest.approx(0, abs=SLACK_MW)


@pytest.mark.slow
def test_a_store_with_losses_sets_the_same_price_in_both_stages():
    store = {"max_mwh": 200, "charge_mw": 60, "discharge_mw": 50}
    store |= {"charge_efficiency": 0.93, "discharge_efficiency": 0.91}
    result = served(one_bus({"coal": (100, 20)}, {"demand:x": [50, 50, 120, 117]}, **store), day_ahead=True)
    assert_prices(result, [20, 20, 20 / 0.93 / 0.91, 20 / 0.93 / 0.91])


@pytest.mark.heavy(keep=["40-80-2000-4-case-plain"])
@in_each_mode
@pytest.mark.parametrize("place", ["case", "scenario"])
@pytest.mark.parametrize(("min_mw", "cost", "start_cost", "min_up_h"), [(40, 80, 2000, 4), (50, 50, 1000, 1)])
def test_a_battery_saves_a_start_wherever_it_is_written(min_mw, cost, start_cost, min_up_h, place, keys):
    """Coal gives all 300 MWh, at 20."""
    units = {"coal": (100, 20), "gas": (100, cost)}
    tables = one_bus(units, {"demand:x": [60, 60, 120, 60]}, max_mwh=30, charge_mw=30, discharge_mw=30)
    tables["units"].loc["gas", "min_mw"] = min_mw
    tables["commitment/units"] = pd.DataFrame({"min_up_h": min_up_h, "on_before": False}, ["gas"])
    tables["commitment/starts"] = pd.DataFrame({"cost": start_cost}, ["gas"])
    stores = []
    if place == "scenario":
        del tables["stores"]
        stores = [ga.Battery(name="s", bus="x", power_mw=30, energy_mwh=30, initial=0, efficiency=1)]
    result = served(tables, stores=stores, **keys)
    assert result.totals[["production_cost", "net_cost"]].tolist() == pytest.approx([6000, 6000], abs=0.01)
    assert result.dispatch["gas"].sum() == pytest.approx(0, abs=SLACK_MW)
    # The seed chooses among equally good prices.
    for seed in range(3) if "day_ahead" in keys else ():
        assert_prices(served(tables, stores=stores, seed=seed, **keys), [20] * 4)


def full_lake():
    """The lake gives 300 MW in each hour. The rest is 1,600 MWh of coal and 200 MWh of gas, for 68,000."""
    lake = {"max_mwh": 5000, "initial_mwh": 5000, "charge_mw": 0, "discharge_mw": 300, "inflow_mw": 200}
    return one_bus({"coal": (600, 30), "gas": (600, 100)}, {"demand:x": [500, 500, 1000, 1000]}, **lake)


@pytest.mark.slow
@in_each_mode
def test_a_full_lake_spills_nothing_while_coal_burns(keys):
    result = served(full_lake(), **keys)
    assert result.totals["production_cost"] == pytest.approx(68_000, abs=0.01)
    assert result.spilled["storage-s"].tolist() == [0] * 4
    assert result.stored["storage-s"].tolist() == pytest.approx([4900, 4800, 4700, 4600], abs=4 * SLACK_MW)


def fortnight(scale=1, days=14, **lake):
    """In the second half, demand exceeds all units together."""
    units = {"base": (600 * scale, 10), "gas": (400 * scale, 60), "oil": (100 * scale, 200)}
    demand = {"demand:x": [900 * scale] * (days // 2) + [1300 * scale] * (days // 2)}
    return one_bus(units, demand, DAY_MINUTES, charge_mw=0, discharge_mw=1000 * scale, **lake)


@in_quick_mode
def test_a_reservoir_keeps_its_water_for_the_second_week(keys):
    result = served(fortnight(max_mwh=100_000, initial_mwh=50_000, inflow_mw=350), **keys)
    cost = 201_600 * 10 + 400 * 60
    assert result.totals["production_cost"] == pytest.approx(cost, rel=0.01)
    assert result.totals["net_cost"] == pytest.approx(cost, rel=0.01)
    assert result.prices["x"].iloc[:-1].min() >= 60 - SAME_PRICE, "the lake is marginal, at its water value"
    assert result.prices["x"].max() <= 60 + SAME_PRICE
    assert result.energy_values["storage-s"].iloc[0] == pytest.approx(60, rel=0.01)


LARGE_LAKES = {
    "4 TWh": ({"max_mwh": 4e6, "initial_mwh": 2.4e6}, 4_032_000 * 10 + 960_000 * 60),
    "100 TWh": ({"max_mwh": 1e8, "initial_mwh": 1e8}, 1_008_000 * 10),
    "100 TWh, most must stay": ({"max_mwh": 1e8, "initial_mwh": 1e8, "min_mwh": 97.6e6}, 4_032_000 * 10 + 960_000 * 60),
}


@pytest.mark.heavy(keep=["4 TWh-plain"])
@in_quick_mode
@pytest.mark.parametrize(("lake", "cost"), LARGE_LAKES.values(), ids=LARGE_LAKES)
def test_a_store_may_hold_the_water_of_a_country(lake, cost, keys):
    result = served(fortnight(20, **lake), **keys)
    assert result.totals["production_cost"] == pytest.approx(cost, rel=0.01)
    left_mwh = lake["initial_mwh"] - 24 * result.dispatch["storage-s"].cumsum()
    assert result.stored["storage-s"].tolist() == pytest.approx(left_mwh.tolist(), abs=24 * SLACK_MW)


@pytest.mark.heavy(keep=["full"])
@pytest.mark.parametrize("name", ["full", *LARGE_LAKES])
def test_couple_finds_the_same_costs(name, tmp_path):
    lake, cost = LARGE_LAKES.get(name, (None, 68_000))
    write_csv_folder(ga.Study(fortnight(20, **lake) if lake else full_lake()).case, tmp_path / "case")
    (totals,) = gridaccord("couple", tmp_path / "case", "--json", "--quiet").json["scenarios"]
    assert totals["production_cost"] == pytest.approx(cost, rel=0.01)
    assert totals["shed_mwh"] == {}


@pytest.mark.heavy
@in_each_mode
def test_a_resumed_run_knows_what_is_left_of_100_twh(keys, tmp_path, monkeypatch):
    """Of the demand of 2,112,000 MWh, the lake may give 700,000, and the base unit can give 1,152,000."""
    tables = fortnight(20, days=4, max_mwh=1e8, initial_mwh=1e8, min_mwh=1e8 - 700_000)
    save_interval = RunFolder.save_interval

    def fail_in_the_last(self, number, *arguments, **keywords):
        if number == 3:
            raise OSError("the disk has failed")
        save_interval(self, number, *arguments, **keywords)

    study = ga.Study(tables, organizations=1, devices={"meters": 14}, **keys)
    with monkeypatch.context() as patch:
        patch.setattr(RunFolder, "save_interval", fail_in_the_last)
        with pytest.raises(OSError, match="the disk has failed"):
            study.run(output=tmp_path / "run", in_process=True)
    run = ga.run(tmp_path / "run/scenario.yaml", tmp_path / "run", resume=True, in_process=True)
    assert run.verified, [*run.verification.failures]
    assert run.totals["shed_mwh"] == 0
    assert run.totals["production_cost_eur"] == pytest.approx(1_152_000 * 10 + 260_000 * 60, rel=0.01)
    assert 24 * run.dispatch["storage-s"].sum() <= 700_000 + 24 * SLACK_MW


def street(houses):
    """Return a feeder whose voltage would fall too far if all its cars charged in the three cheapest hours."""
    count = len(houses)
    buses = ["head", "lv", *houses]
    cables = [(0.03, 0.1, 0.4), *[(0.1, 0.04, 0.187)] * count]
    branches = pd.DataFrame(
        cables, [f"to-{bus}" for bus in buses[1:]], ["resistance_pu", "reactance_pu", "rating_a_mw"]
    )
    limits = [(0, 0.9, 1.1), (0, 0.95, 1.05), *[(0.0003, 0.95, 1.05)] * count]
    prices = [150, 160, 150, 130, 120, 110, 100, 90, 80, 70, 60, 55, 60, 90]
    return {
        "system": pd.DataFrame({"key": ["base_mva", "convention"], "value": [1, "matpower"]}),
        "buses": pd.DataFrame([(0, 20), (0, 0.4), *[(0.001, 0.4)] * count], buses, ["demand_mw", "base_kv"]),
        "branches": branches.assign(from_bus=buses[:-1], to_bus=buses[1:]),
        "units": pd.DataFrame({"bus": "head", "kind": "grid", "min_mw": -50, "max_mw": 50, "slack": True}, ["grid"]),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": 100}, ["grid"]),
        "series": series({"marginal_cost:grid": prices}, first="2030-01-07T17:00Z"),
        "ac/buses": pd.DataFrame(limits, buses, ["demand_mvar", "min_voltage_pu", "max_voltage_pu"]),
        "ac/units": pd.DataFrame({"voltage_pu": 1, "min_mvar": -50, "max_mvar": 50}, ["grid"]),
    }


class Tripling(ga.Strategy):
    def offer(self, unit):
        return [(power_mw, 3 * price) for power_mw, price in unit.cost]


@pytest.mark.parametrize(
    "keys",
    [
        {},
        pytest.param({"strategies": [{"units": ["grid"], "class": Tripling()}]}, marks=pytest.mark.heavy),
        pytest.param({"commitment": True}, marks=pytest.mark.slow),
        pytest.param({"day_ahead": True}, marks=pytest.mark.slow),
    ],
)
def test_cars_charge_early_enough_for_the_voltage_limit(tmp_path, keys):
    houses = [f"h{number}" for number in range(1, 13)]
    (tmp_path / "ac").mkdir()
    for name, table in street(houses).items():
        label = {"series": "time", "cost_polynomials": "unit"}.get(name, "id")
        table.to_csv(tmp_path / f"{name}.csv", index=name != "system", index_label=label)
    car = {"power_mw": 0.011, "energy_mwh": 0.06, "used_mwh": 0.055, "arrives": 17, "leaves": 6}
    vehicles = [{"name": house, "bus": house, **car} for house in houses]
    result = served(tmp_path, voltage=True, vehicles=vehicles, **keys)
    assert result.prices.max().max() < 500
    assert result.stored.iloc[-2].tolist() == pytest.approx([0.055] * 12, abs=3 * SLACK_MW)
    assert result.voltages.min().min() == pytest.approx(0.95, abs=0.001)
    assert result.totals["production_cost"] <= 42.98, "cars that charge at only 3 kW cost this much"
    if "day_ahead" in keys:
        is_dearer = result.day_ahead_prices["h12"] > result.day_ahead_prices["head"] + 1
        assert result.voltages["h12"][is_dearer].max() < 0.951, "only a limit that binds has a price"


@pytest.mark.heavy
def test_a_reservoir_keeps_its_water_for_peaks_that_daily_means_hide(monkeypatch):
    """Coal could serve each day's mean. The lake has just enough for the peaks of the last ten days."""
    monkeypatch.setattr("gridaccord.planning.storage_plans.outlook._COLUMNS", 0)
    monkeypatch.setattr("gridaccord.planning.storage_plans.outlook.EXACT_COLUMNS", 0)
    demand_mw = [90] * 8 * 20 + [60, 60, 60, 60, 60, 60, 130, 60] * 10
    lake = {"max_mwh": 1000, "initial_mwh": 900, "charge_mw": 0, "discharge_mw": 50}
    result = served(one_bus({"coal": (100, 20)}, {"demand:x": demand_mw}, 180, **lake))
    assert result.stored["storage-s"].iloc[8 * 20] == pytest.approx(900, abs=0.001)
    assert result.prices["x"].max() < 100


@in_quick_mode
def test_a_battery_wastes_nothing_at_negative_prices_and_ends_as_asked(keys):
    tables = one_bus({"wind": (100, -10), "gas": (100, 50)}, {"demand:x": [50, 50, 150, 150]})
    del tables["stores"]
    battery = ga.Battery(name="b", bus="x", power_mw=40, energy_mwh=18, efficiency=0.81, initial=0, min_final=0.5)
    result = served(tables, stores=[battery], **keys)
    assert result.stored["battery-b"].iloc[[1, 3]].tolist() == pytest.approx([18, 9], abs=1e-4)
    assert result.totals["spilled_mwh"] == pytest.approx(0, abs=1e-4)


@in_quick_mode
def test_a_lake_makes_room_before_its_capacity_falls(keys):
    forecast = {"demand:x": [50, 50, 150, 150], "max_mwh:s": [100, 60, 60, 60]}
    lake = {"max_mwh": 100, "initial_mwh": 100, "charge_mw": 0, "discharge_mw": 50}
    result = served(one_bus({"coal": (100, 20), "gas": (100, 50)}, forecast, **lake), **keys)
    assert result.totals["production_cost"] == pytest.approx(260 * 20 + 40 * 50, abs=0.01)


@pytest.mark.heavy
def test_more_home_batteries_than_a_plan_can_hold_still_shave_the_peak():
    tables = one_bus({"coal": (100, 20), "gas": (100, 50)}, {"demand:x": [50, 150]})
    del tables["stores"]
    homes = {"name": "h", "count": 1100, "buses": ["x"], "battery_kwh": 10, "battery_kw": 5}
    study = ga.Study(tables, commitment=True, households=[homes])
    (day,) = Setting(study.scenario, study.case).plans.days()
    assert [len(inputs.assets.stores) for inputs in day.inputs.values()] == [100]
    assert study.simulate().dispatch.filter(like="battery").iloc[1].sum() == pytest.approx(5.5, rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("commitment", [False, True])
def test_a_battery_plans_in_the_zonal_market_and_not_for_its_redispatch(commitment):
    """The zone sees no reason to store. Behind the full line, gas makes 10 MWh, although the battery could."""
    tables = one_bus({"coal": (200, 20), "gas": (100, 50)}, {"demand:x": [40, 70]})
    del tables["stores"]
    tables["buses"] = pd.DataFrame(index=["x", "y"])
    tables["units"]["bus"] = ["y", "x"]
    line = {"from_bus": "y", "to_bus": "x", "resistance_pu": 0, "reactance_pu": 0.1, "rating_a_mw": 60}
    tables["branches"] = pd.DataFrame(line, ["yx"])
    battery = ga.Battery(name="b", bus="x", power_mw=10, energy_mwh=10, efficiency=1, initial=0)
    result = served(tables, stores=[battery], commitment=commitment, pricing="zonal")
    assert result.redispatch["battery-b"].tolist() == pytest.approx([0, 0], abs=0.01)
    assert result.totals[["production_cost", "store_profits"]].tolist() == pytest.approx([2500, 0], abs=0.5)


@pytest.mark.slow
def test_a_solar_battery_is_planned_with_the_known_outage():
    """Without the outage, it would sell in the hours of dear coal. With it, only the last hour lacks power."""
    forecast = {"demand:x": [50, 50, 50, 110], "marginal_cost:coal": [20, 20, 40, 20]}
    tables = one_bus({"coal": (100, 20), "gas": (100, 30)}, forecast, 12 * 60)
    del tables["stores"]
    forecast_gas = {"marginal_cost:gas": [50, 50, 50, 30]}
    tables["series"] = series(forecast | forecast_gas, 12 * 60, MIDNIGHT)
    tables["actual"] = series({"unit_in_service:gas": [1, 0, 0, 0]}, 12 * 60, MIDNIGHT)
    battery = ga.Battery(name="b", bus="x", power_mw=20, energy_mwh=200, initial=1, solar_mw=[1, 0, 0, 0])
    assert served(tables, stores=[battery], day_ahead=True).day_ahead_prices["x"].max() < 100


def test_doubtful_devices_are_named():
    tables = one_bus({"coal": (100, 20)}, {"demand:x": [50] * 25}, 15)
    del tables["stores"]
    battery = ga.Battery(name="b", bus="x", power_mw=1, energy_mwh=1, connection_mw=1, solar_mw=[6] * 24)
    with pytest.warns(UserWarning, match="batteries") as caught:
        result = ga.Study(tables, stores=[battery]).simulate()
    assert raised("ambiguous-device-list", result.diagnostics).subjects == ("battery-b",)
    assert raised("solar-beyond-connection", result.diagnostics).subjects == ("battery-b",)
    text = " ".join(str(warning.message) for warning in caught)
    assert "batteries[0]: the 24 values of `solar_mw` repeat every 6 hours" in text
    assert "25 MWh of `solar_mw` are lost" in text
    with pytest.raises(ga.GridAccordError, match="2 stores have the name battery-b"):
        ga.Study(tables, stores=[battery, battery]).simulate()


@pytest.mark.heavy
@in_each_mode
@pytest.mark.parametrize("power_mw", [0.0037, 3.7])
def test_stores_may_need_their_full_power_from_midnight_on(keys, power_mw):
    tables = one_bus({"coal": (100, 20)}, {"demand:x": [50] * 72, "marginal_cost:coal": ([10] * 7 + [50] * 17) * 3})
    del tables["stores"]
    device = {"name": "d", "bus": "x", "power_mw": power_mw}
    car = device | {"energy_mwh": 15 * power_mw, "used_mwh": 10.3 * power_mw}
    pump = device | {"heat_capacity_mwh_per_k": 9 * power_mw, "heat_loss_mw_per_k": power_mw / 7, "cop": 3.3}
    result = served(tables, vehicles=[car], heat_pumps=[pump | {"outside_c": [-5] * 4 + [5] * 20}], **keys)
    assert result.prices["x"].max() <= 50 + SAME_PRICE
