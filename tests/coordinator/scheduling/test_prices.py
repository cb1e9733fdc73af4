"""Day-ahead prices, positions and reserves have their known values, and their certificate refuses all others."""

from __future__ import annotations

from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from random import Random

import numpy as np
import pytest

from coordinator.extensions.day_ahead.reserve_charges import ReserveCharges
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import CommitmentError
from coordinator.scheduling.pricing.certificate import check_region, check_terms, part_of, site_prices
from coordinator.scheduling.pricing.result import with_positions
from coordinator.scheduling.pricing.settlement import payments, worth_of_part
from coordinator.scheduling.pricing.step import Solution
from coordinator.scheduling.reserves import Holder, Requirement, Reserves
from coordinator.scheduling.turn import MessageError
from tests.coordinator.scheduling import test_stage
from tests.coordinator.scheduling.markets import (
    RESERVE,
    WINDY,
    M,
    priced_day,
    series,
    two_areas,
    with_position,
    written,
)
from tests.support.matpower_cases import matpower_file

RULES = MarketRules()


def results(day):
    return [one.priced for one in day.stage.planned.values()]


def table(day, field="power_w"):
    return {one.name: [w / M for w in getattr(one, field)] for priced in results(day) for one in priced.positions}


def prices(day):
    pairs = (pair for priced in results(day) for pair in (*priced.prices, *priced.reserve_prices))
    return {name: [price / M for price in own] for name, own in pairs}


def with_charges(priced, number, real_time_price):
    """Return the payments of an hour in which a region's own demand pays its bill for reserves."""
    payers = ReserveCharges(priced, None, number * 3600, 3600, lambda _, power_w: max(0, -power_w))
    shares_micro = payers.shares_micro({part.subject: part.amount_micro for part in payers.parts({}, 0)})
    return payments(priced, number * 3600, 3600, real_time_price, reserve_shares_micro=shares_micro)


def paid(day, field, real_time=lambda site, number: 0):
    """Return a part of the payments of the whole day, by resource."""
    found = Counter()
    for priced in results(day):
        for number in range(len(day.intervals)):
            own = with_charges(priced, number, lambda one, at=number: real_time(one.site, at) * M << PRICE_BITS)
            found.update({name: getattr(payment, field) / M for name, payment in own.items()})
    return found


@pytest.fixture(scope="module")
def reserve(tmp_path_factory):
    return priced_day(written(tmp_path_factory.mktemp("reserve"), RESERVE))


@pytest.mark.slow
def test_wind_is_sold_by_its_forecast(tmp_path):
    day = priced_day(written(tmp_path, WINDY))
    assert prices(day) == {"north": [20, 20, 50, 20], "south": [50] * 4}
    units = {"unit-wind": [70, 90, 30, 60], "unit-coal": [50, 30, 70, 60], "unit-gas": [70, 70, 90, 70]}
    assert table(day) == units | {"unit-oil": [0] * 4, "load-north": [-40] * 4, "load-south": [-150] * 4}
    ahead = paid(day, "day_ahead")
    assert [ahead[name] for name in (*units, "load-north", "load-south")] == [5900, 6300, 15000, -4400, -30000]
    assert ahead.total() == -7200, "the congestion rent"
    real = {"north": [20, 50, 2, 90], "south": [50, 50, 50, 90]}
    bill = np.dot([70, 30, 120, 5], real["north"])
    assert bill + paid(day, "bought_back", lambda site, number: real[site][number])["unit-wind"] == -7770


def test_energy_prices_include_the_cost_of_reserve(reserve):
    assert prices(reserve) == {"north": [50, 50, 90, 90, 60], "south": [50, 50, 90, 90, 90], "all": [0, 30, 70, 40, 40]}
    power, up, units = table(reserve), table(reserve, "up_w"), ("unit-coal", "unit-gas", "unit-oil")
    assert [power[name] for name in units] == [[100, 85, 85, 100, 77], [30, 45, 80, 88, 88], [5, 5, 30, 12, 20]]
    assert [up[name][1:] for name in units] == [[15, 15, 0, 23], [20, 20, 12, 12], [0] * 4]
    assert [paid(reserve, "reserve")[name] for name in units] == [2420, 2960, 0]
    assert paid(reserve, "reserve_charge").total() == pytest.approx(-5380, abs=1e-4)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("interfaces", "awards", "price", "cost"),
    [(False, [25, 15, 0, 0, 20, 0], 5.33007, 177.5), (True, [25, 15, 0, 0, 16.9, 3.1], 5.5, 179.05)],
)
def test_nested_zones_have_the_prices_of_matpower(tmp_path, interfaces, awards, price, cost):
    """The values are those of its tests `t_mpxt_reserves` and `t_opf_userfcns`."""
    fields = {
        "reserves__zones": [[1] * 6, [0, 0, 0, 0, 1, 1]],
        "reserves__req": [[60], [20]],
        "reserves__qty": [25] * 6,
    }
    fields["reserves__cost"] = [1.9, 2, 3, 4, 5, 5.5]
    if interfaces:
        fields["if__map"] = [[1, -12], [1, -14], [1, -15], [1, -36], [2, 15], [2, 25], [2, 26], [2, -32]]
        fields["if__lims"] = [[1, -15, 25], [2, -10, 20]]
    day = priced_day(matpower_file(tmp_path, "t.t_case30_userfcns", **fields), intervals=1)
    assert (prices(day)["zone1"], prices(day)["zone2"]) == ([2], [pytest.approx(price, abs=5e-5)])
    assert [table(day, "up_w")[f"unit-gen{row}"][0] for row in range(1, 7)] == pytest.approx(awards, abs=1e-3)
    assert paid(day, "reserve_cost").total() == pytest.approx(cost, abs=1e-3)


ONE_PRICE = two_areas(500, {"coal": ("north", 10, 100, 20), "gas": ("south", 10, 100, 50)}) | {
    "series.csv": series(demand_south=[140, 140]),
    "commitment/units.csv": "id,must_run\ncoal,true\ngas,true\n",
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("files", "share", "price", "field", "awards"),
    [
        # Coal must make room, which gas fills: 50 - 20.
        ({"reserves.csv": "id,required_mw,area\nr,15,north"}, 0, 30, "up_w", {"unit-coal": 15}),
        # Gas must run higher to be able to fall, and asks 4 for it.
        (
            {
                "reserves.csv": "id,direction,required_mw,area\nr,down,45,south",
                "reserve_offers.csv": "id,down_price\ngas,4",
            },
            0,
            34,
            "down_w",
            {"unit-gas": 45},
        ),
        # The store has energy for 6 MW in one hour, after a loss of a quarter. It sells this in the last hour.
        (
            {
                "../stores.csv": "id,bus,max_mwh,initial_mwh,charge_mw,discharge_mw,discharge_efficiency\n"
                "b,north,8,8,9,9,0.75",
                "reserves.csv": "id,required_mw,area\nr,15,north",
            },
            0,
            30,
            "up_w",
            {"unit-coal": [9, 15], "storage-b": [6, 0]},
        ),
        # A pump can stop, which costs it nothing as long as it is not called.
        (
            {
                "../units.csv": ONE_PRICE["units.csv"] + "pump,north,-12,0\n",
                "../cost_polynomials.csv": ONE_PRICE["cost_polynomials.csv"] + "pump,0,300\n",
                "reserves.csv": "id,required_mw,area\nr,15,north",
                "reserve_offers.csv": "id,up_price\npump,1",
            },
            0,
            30,
            "up_w",
            {"unit-coal": 3, "unit-pump": 12},
        ),
        (
            {"reserves.csv": "id,required_mw,unit\nr,2,load-south", "reserve_offers.csv": "id,up_price\nload-south,7"},
            0.05,
            7,
            "up_w",
            {"load-south": 2},
        ),
    ],
    ids=["area", "down", "store", "pump", "flexible demand"],
)
def test_each_kind_of_holder_and_requirement(tmp_path, files, share, price, field, awards):
    day = priced_day(written(tmp_path, ONE_PRICE | {f"commitment/{name}": text for name, text in files.items()}), share)
    assert prices(day)["r"] == pytest.approx([price] * 2, abs=0.01)
    held = {name: own for name, own in table(day, field).items() if any(own)}
    assert held == {name: pytest.approx(np.resize(mw, 2), abs=0.001) for name, mw in awards.items()}


def test_a_unit_starts_for_reserve_and_missing_reserve_has_its_price(tmp_path):
    files = ONE_PRICE | {"series.csv": series(demand_south=[90] * 3), "commitment/units.csv": "id,on_before\ngas,false"}
    day = priced_day(written(tmp_path, files | {"commitment/series.csv": series(reserve_all=[5, 30, 120])}))
    assert table(day)["unit-gas"] == [0, 10, 10]
    assert prices(day)["all"] == [0, 0, 2500]
    assert "by up to 10.00" in next(day.warnings)
    assert paid(day, "reserve").total() == -paid(day, "reserve_charge").total() == 110 * 2500


@pytest.mark.slow
def test_of_several_optimal_prices_that_of_the_last_mw_counts(tmp_path):
    files = {"series.csv": series(demand_south=[200, 20, 160]), "commitment/series.csv": series(reserve_all=[0, 0, 40])}
    day = priced_day(written(tmp_path, ONE_PRICE | files))
    assert (prices(day)["south"], prices(day)["all"]) == ([50, 20, 50], [0, 0, 0])
    assert table(day)["unit-gas"] == [100, 10, 60]


def random_case(random):
    """Return the files of three areas with a link, ramps, stores, negative prices and all kinds of reserve."""
    hours, buses = range(6), "abc"
    units = [(f"u{n}", buses[n % 3], random.choice([0, 10, 25]), random.randint(60, 120)) for n in range(6)]
    demand = {f"demand_{bus}": [random.randint(10, 110) for _ in hours] for bus in buses}
    return {
        "system.csv": "key,value\nbase_mva,100\n",
        "buses.csv": "id,area\na,a\nb,b\nc,c\n",
        "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
        + "".join(
            f"{x}{y},{x},{y},0.01,{random.uniform(0.1, 0.3)},{random.randint(15, 70)}\n" for x, y in ("ab", "bc", "ca")
        ),
        "links.csv": "id,from_bus,to_bus,min_mw,max_mw\ndc,a,c,-10,10\n",
        "units.csv": "id,bus,min_mw,max_mw,ramp_mw_per_h\nwind,a,0,300,\n"
        + "".join(f"{name},{bus},{low},{high},{random.randint(25, 70)}\n" for name, bus, low, high in units),
        "cost_polynomials.csv": "unit,c0,c1,c2\nwind,0,-15,0\n"
        + "".join(
            f"{one[0]},{random.randint(0, 300)},{random.uniform(10, 90)},{random.choice([0, 0.1])}\n" for one in units
        ),
        "stores.csv": "id,bus,max_mwh,initial_mwh,charge_mw,discharge_mw,charge_efficiency,loss_per_h,inflow_mw\n"
        f"cell,a,30,9,20,20,0.83,0.01,0\nlake,b,90,40,{random.choice([0, 9])},25,0.9,0,{random.randint(0, 30)}\n",
        "series.csv": series(**demand, available_wind=[random.randint(0, 300) for _ in hours]),
        "commitment/reserves.csv": "id,direction,required_mw,area\n"
        f"all,up,{random.randint(0, 90)},\nlocal,up,{random.randint(0, 30)},b\nlow,down,{random.randint(0, 70)},\n",
        "commitment/reserve_offers.csv": "id,up_mw,up_price,down_price\nwind,20,1,2\nu1,,3,0.5\nload-c,,2,2\n",
    }


@pytest.mark.heavy(keep=["19", "28"])
@pytest.mark.parametrize("seed", [0, 1, 2, 19, 28])
def test_random_days_have_a_certificate_and_their_money_adds_up(tmp_path, seed):
    day = priced_day(written(tmp_path, random_case(Random(seed))), 0.05, losses=seed == 2)
    terms = results(day)[0].terms
    for (region, planned), priced in zip(day.stage.planned.items(), results(day), strict=True):
        check_region(day.inputs[region].assets, planned.plan, priced, RULES)
        for number in range(len(day.intervals)) if seed != 2 else ():
            own = sum(one.total for one in with_charges(priced, number, lambda _: 0).values())
            worth = worth_of_part(terms, terms.parts[terms.regions.index(region)], number)
            assert own / M == pytest.approx(worth / M**2, abs=0.2), "a region gets what it pays its resources"
    assert paid(day, "reserve").total() + paid(day, "reserve_charge").total() == pytest.approx(0, abs=0.01)


@pytest.mark.slow
def test_the_round_names_nobody_and_its_sender_is_blamed_for_a_wrong_price(monkeypatch):
    holder, required = Holder(test_stage.GAS.name, ("all",)), Requirement("all", False, (5 * M,) * 3)
    west, east = (replace(one, reserve_w=[0] * 3) for one in test_stage.days())
    given = [replace(west, reserves=Reserves()), replace(east, reserves=Reserves((required,), (holder,)))]
    monkeypatch.setattr(test_stage, "days", lambda: given)
    coupling = test_stage.sessions()
    monkeypatch.setattr(test_stage, "sessions", lambda _: coupling)
    monkeypatch.setattr(test_stage, "NAMES", ("east", "west"))
    heard = test_stage.messages()
    assert any(one.startswith(Solution.MAGIC) for one in heard)
    assert not any(b"secret" in one for one in heard)

    def dearer(data):
        if not data.startswith(Solution.MAGIC):
            return data
        found = Solution.decode(data)
        intervals = (replace(one, row_prices=more(one.row_prices, 0, M)) for one in found.terms.intervals)
        return replace(found, terms=replace(found.terms, intervals=tuple(intervals))).encode()

    with pytest.raises(MessageError, match=r"region east is not valid: .* at these prices"):
        test_stage.messages(dearer)


def more(values, number, by):
    return (*values[:number], values[number] + by, *values[number + 1 :])


def moved(name, field, number, by):
    def change(priced):
        own = next(one for one in priced.positions if one.name == name)
        return with_position(priced, name, **{field: more(getattr(own, field), number, by)})

    return change


def repriced(field, number, by):
    """Return a change of a shadow price, which the prices of the sites follow."""

    def change(priced):
        intervals = list(priced.terms.intervals)
        intervals[number] = replace(intervals[number], **{field: more(getattr(intervals[number], field), 0, by)})
        terms = replace(priced.terms, intervals=tuple(intervals))
        return replace(priced, terms=terms, prices=site_prices(priced.book, terms))

    return change


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ([moved("unit-gas", "power_w", 0, 1000)], "balance is missed"),
        ([moved("unit-gas", "power_w", 0, -M), moved("unit-oil", "power_w", 0, M)], "unit-oil: at these prices"),
        ([moved("load-south", "power_w", 0, 1)], "outside its offer"),
        ([moved("unit-gas", "up_w", 1, -1000)], "reserve all is missed"),
        ([moved("unit-gas", "up_w", 3, 1000)], "reserve all is missed, or has a price"),
        ([moved("unit-gas", "down_w", 1, 1)], "outside its offer"),
        ([repriced("row_prices", 0, M // 100)], "unit-gas: at these prices"),
        ([repriced("reserve_prices", 3, M // 10)], "unit-gas: at these prices"),
        (
            [lambda one: replace(one, prices=(("south", more(one.prices[0][1], 2, 1)),))],
            "do not follow from the shadow",
        ),
        ([lambda one: with_position(one, "unit-gas", duals=())], "at these prices"),
        ([lambda one: with_position(one, "unit-gas", duals=((0, 1),))], "a limit that it does not have"),
    ],
)
def test_the_certificate_refuses_a_change_even_if_all_sums_follow_it(reserve, changes, message):
    planned = reserve.stage.planned["south"]
    priced = planned.priced
    for change in changes:
        priced = change(priced)
    priced = replace(priced, terms=replace(priced.terms, parts=(priced.terms.parts[0], part_of(priced))))

    def check():
        check_terms(priced.terms, RULES)
        check_region(reserve.inputs["south"].assets, with_positions(planned.plan, priced.positions), priced, RULES)

    with pytest.raises(CommitmentError, match=message):
        check()


@pytest.mark.parametrize(
    ("oil_w", "most_miss_w", "problem"),
    [(50_000, 50_000, ""), (50_000, 20_000, "at these prices"), (0, 100_001, "from more than")],
)
def test_the_certificate_leaves_out_only_the_stated_tolerance(reserve, oil_w, most_miss_w, problem):
    planned = reserve.stage.planned["south"]
    priced = moved("unit-gas", "power_w", 0, -oil_w)(moved("unit-oil", "power_w", 0, oil_w)(planned.priced))
    terms = replace(priced.terms, parts=(priced.terms.parts[0], part_of(priced)), most_miss_w=most_miss_w)
    plan = with_positions(planned.plan, priced.positions)
    with pytest.raises(CommitmentError, match=problem) if problem else nullcontext():
        check_terms(terms, RULES)
        check_region(reserve.inputs["south"].assets, plan, replace(priced, terms=terms), RULES)


def test_the_price_of_a_bus_without_disclosed_factors_is_checked_in_sum(tmp_path):
    files = WINDY | {"buses.csv": WINDY["buses.csv"] + "town,south\n", "series.csv": series(demand_town=[150] * 2)}
    day = priced_day(written(tmp_path, files | {"branches.csv": WINDY["branches.csv"] + "spur,south,town,0,0.1,\n"}))
    planned = day.stage.planned["south"]
    assert planned.priced.book.sites == ("south",)
    wrong = tuple((site, more(own, 1, 10 * (site == "town"))) for site, own in planned.priced.prices)
    with pytest.raises(CommitmentError, match="interval 1: the demand or its prices differ"):
        check_region(day.inputs["south"].assets, planned.plan, replace(planned.priced, prices=wrong), RULES)
