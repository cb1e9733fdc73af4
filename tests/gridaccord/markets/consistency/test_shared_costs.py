"""Connected regions share uplift, each reserve and the surplus of losses by gross demand. Amounts are by hand."""

import pytest

from tests.gridaccord.markets.support.feeder_days import town_with_battery
from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.markets.support.payers import unit
from tests.gridaccord.markets.support.shared_charges import AREAS, LINE, lossy, paid

pytestmark = pytest.mark.filterwarnings("ignore")
CABLE = rows(["from_bus", "to_bus", "min_mw", "max_mw"], cable=("a", "b", -10, 10))
THREE = AREAS | {"c": "C"}


def lines(*ends):
    return {pair: (*pair, 0.1, 900) for pair in ends}


def fast_start():
    """The demand in B rises by 50 MW in real time, and the peaker in A starts for 600. A has 35 of 140 MWh."""
    units = {"coal": unit("a", 0, 100, 20), "peaker": unit("a", 10, 100, 50), "oil": unit("b", 0, 100, 300)}
    market = market_of(AREAS, units, {"demand:a": [35], "demand:b": [55]}, LINE, {"peaker": 600})
    return market.with_tables(actual=hourly({"demand:b": [105]})).with_keys(day_ahead=True)


def islands():
    """Gas starts for 900 to supply the 50 MW in A. Hydro covers the 100 MW in B."""
    units = {"gas": unit("a", 10, 300, 40), "hydro": unit("b", 0, 100, 10)}
    market = market_of(AREAS, units, {"demand:a": [50], "demand:b": [100]}, None, {"gas": 900})
    return market.with_keys(commitment=True)


def linked_islands():
    return islands().with_tables(links=CABLE)


def island_beside_two_regions():
    units = {"gas": unit("a", 10, 300, 40), "hydro": unit("c", 0, 100, 10)}
    demand = {"demand:a": [50], "demand:b": [25], "demand:c": [100]}
    return market_of(THREE, units, demand, LINE, {"gas": 900}).with_keys(commitment=True)


def windy_feeder():
    """A start costs 900. Loads take 60 MWh in A, 20 in the feeder B and 10 in its street C. Wind covers these 30."""
    units = {"gas": unit("a", 10, 300, 40), "wind": unit("c", 0, 30, 1)}
    demand = {"demand:a": [60], "demand:b": [20], "demand:c": [10]}
    market = market_of(THREE | {"n": "N"}, units, demand, lines("na", "ab", "bc"), {"gas": 900})
    return market.with_keys(commitment=True, bid_in_parent=["B", "C"])


def two_reserves():
    """A holds two reserves of 20 MW at 10: `west` for B, and `wide` for B and C. The holder of `west` fails."""
    units = {"coal": unit("a", 0, 300, 20), "one": unit("a", 0, 20, 60), "two": unit("a", 0, 20, 60)}
    market = market_of(THREE, units, {"demand:b": [50], "demand:c": [50]}, lines("ab", "ac"))
    members = [("B", None), (None, "one"), ("B", None), ("C", None), (None, "two")]
    reserves = rows(["area", "unit"], **dict(zip("vwxyz", members, strict=True))).assign(required_mw=20)
    tables = {
        "commitment/reserves": reserves.set_axis(["west"] * 2 + ["wide"] * 3),
        "commitment/reserve_offers": rows(["up_price"], one=[10], two=[10]),
        "actual": hourly({"unit_in_service:one": [0]}),
    }
    return market.with_tables(**tables).with_keys(day_ahead=True)


def battery_in_feeder():
    """Reserve costs 15 in the first hour, in which the battery charges 6 MW beside a house of 10 kW."""
    offers = rows(["up_price", "up_mw"], gas=[3, None], coal=[3, None], battery=[0, 0])
    tables = {"commitment/series": hourly({"reserve:all": [5, 0]}), "commitment/reserve_offers": offers}
    return town_with_battery().with_tables(**tables).with_keys(day_ahead=True)


def only_a_feeder_has_demand():
    """Reserve costs 15. The wind in the feeder covers its demand, and nobody else has any."""
    units = {"gas": unit("a", 0, 300, 40), "wind": unit("b", 0, 20, 1)}
    market = market_of(AREAS | {"n": "N"}, units, {"demand:b": [20]}, lines("na", "ab"))
    tables = {
        "commitment/series": hourly({"reserve:all": [5]}),
        "commitment/reserve_offers": rows(["up_price"], gas=[3]),
    }
    return market.with_tables(**tables).with_keys(day_ahead=True, bid_in_parent=["B"])


def losses_in_groups():
    market = lossy({"demand:b": [100], "demand:c": [100]}, areas=THREE, lines=lines("ab", "bc"))
    return market.with_keys(groups=[["A", "B"], "C"])


def losses_with_feeder():
    """The feeder C imports nothing, but has a third of the demand."""
    market = lossy({"demand:b": [100], "demand:c": [50]}, areas=THREE, lines=lines("ab", "bc"))
    units = market.tables["units"].reindex(["gas", "wind"], method="ffill")
    units.loc["wind", ["bus", "max_mw", "marginal_cost"]] = "c", 50, 1
    return market.with_tables(units=units).with_keys(bid_in_parent=["C"])


@pytest.mark.parametrize(
    ("market", "amounts"),
    [
        (fast_start, {"peaker": 600, "load-a": -150, "load-b": -450}),
        (islands, {"gas": 900, "load-a": -900}),
        (linked_islands, {"gas": 900, "load-a": -300, "load-b": -600}),
        (island_beside_two_regions, {"gas": 900, "load-a": -600, "load-b": -300}),
        (windy_feeder, {"gas": 900, "load-a": -600, "load-b": -200, "load-c": -100}),
    ],
)
def test_each_mwh_of_connected_demand_pays_the_same_uplift(market, amounts):
    assert paid(market().study().simulate().side_payments) == amounts


def test_the_refund_for_a_reserve_goes_to_those_who_have_paid_for_it():
    assert paid(two_reserves().study().simulate().reserve_payments) == {"two": 200, "load-b": -100, "load-c": -100}


def test_the_stores_of_a_feeder_pay_no_uplift_and_no_reserve():
    study = battery_in_feeder().study().simulate()
    for frame, of_town_mwh, of_house_mwh in ((study.side_payments, 100, 0.02), (study.reserve_payments, 30, 0.01)):
        sums = frame.sum()
        assert sums["storage-battery"] == 0
        assert sums["load-m"] < -1
        assert sums["load-f"] / of_house_mwh == pytest.approx(sums["load-m"] / of_town_mwh, rel=0.001)


def test_a_feeder_that_imports_nothing_pays_for_reserve():
    assert paid(only_a_feeder_has_demand().study().simulate().reserve_payments) == {"gas": 15, "load-b": -15}


@pytest.mark.parametrize(("market", "ratio"), [(losses_in_groups, 1), (losses_with_feeder, 2)])
def test_each_mwh_of_demand_gets_the_same_refund_for_losses(market, ratio):
    refunds = market().study().simulate().regions["loss_refund"].iloc[0]
    assert refunds["B"] > 10
    assert refunds["B"] == pytest.approx(ratio * refunds["C"], abs=0.01)


@pytest.mark.slow
@pytest.mark.heavy(keep=["fast_start"])
@pytest.mark.parametrize(
    "market",
    [
        fast_start,
        islands,
        linked_islands,
        island_beside_two_regions,
        windy_feeder,
        two_reserves,
        battery_in_feeder,
        only_a_feeder_has_demand,
        losses_in_groups,
        losses_with_feeder,
    ],
)
def test_a_run_has_the_amounts_of_its_study(market, tmp_path):
    study = market().study().simulate()
    run = market().run(tmp_path)
    figures = run.tables["figures"].to_pandas().dropna(subset="region").groupby(["figure", "region"])["value"].sum()
    for name in ("congestion_rent", "consumer_payments", "unit_profits", "store_profits", "loss_refund"):
        assert figures[name].to_dict() == pytest.approx(study.regions[name].sum().to_dict(), abs=0.02), name
    assert not [line for line in run.verification.unchecked if "shared charges" in line]
