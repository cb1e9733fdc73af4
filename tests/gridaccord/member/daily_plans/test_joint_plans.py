"""A village that bids in the town registers its units in the town's plan, and gets its part of that plan back."""

import asyncio
import json
import random
from dataclasses import replace

import pytest

import gridaccord as ga
from coordinator.extensions.day_ahead.books import (
    FEEDER_DAY,
    INSTRUCT,
    PAID_EVENT,
    PLAN,
    RELEASE,
    SETTLED_EVENT,
    DayAhead,
    Instruction,
    Instructions,
    Release,
    Settled,
    SidePayments,
)
from coordinator.extensions.day_ahead.history import DayAheadHistory
from coordinator.interval.chain.region import OFFERS, TARGET, RegionIntervals
from coordinator.interval.chain.region.enclosures import ENCLOSURE_EVENT
from coordinator.interval.chain.region.feeder_uplift import REFUNDED_EVENT, RefundedUplift
from coordinator.interval.statements.schedules import Curve, Offers
from coordinator.ledger.machine import accounts
from coordinator.market.offers import Step
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.services.alerts import Kind
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import LEDGER
from gridaccord_base.errors import ConfigurationError
from tests.coordinator.node.statements import executed_transactions
from tests.gridaccord.member.daily_plans.support import FILES, REGIONS, M, at, hours, pilot, series, sold_mw, write
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")]
DAY = hours(0, 4)
DEMAND_MW = [1.0, 1.3, 1.6, 1.0]
NO_STORES = "id,bus,max_mwh,charge_mw,discharge_mw,charge_efficiency,initial_mwh\n"


def county(spur_mw=5, resistance_pu=0):
    """Hydro has 1.5 MW at 50, and the town's engine costs 200. The village takes 0.4 MW, and its plant costs 90."""
    return series(DEMAND_MW) | {
        "buses.csv": "id,area,demand_mw\ndam,upland,0\npass,upland,0\nsquare,town,1\n"
        "green,village,0.4\nmill,village,0\n",
        "branches.csv": FILES["branches.csv"].replace(",0,0.01,", f",{resistance_pu},0.01,")
        + f"spur,square,green,{resistance_pu},0.01,{spur_mw}\nlane,green,mill,{resistance_pu},0.01,5\n",
        "units.csv": FILES["units.csv"] + "chp,mill,gas,0.3,0.8,\n",
        "cost_polynomials.csv": FILES["cost_polynomials.csv"] + "chp,0,90\n",
        "stores.csv": NO_STORES,
        "commitment/units.csv": FILES["commitment/units.csv"] + "chp,3,false\n",
        "commitment/starts.csv": FILES["commitment/starts.csv"] + "chp,10\n",
    }


RESERVE = {
    "stores.csv": NO_STORES + "cell,green,1,0.2,0.2,1,0.5\n",
    "commitment/reserves.csv": "id,direction,required_mw\nspinning,up,0.5\n",
    "commitment/reserve_offers.csv": "id,up_price\nhydro,2\nchp,4\ncell,1\n",
}
CELL = [{"name": "storage-cell", "bus": "green", "kind": "battery", "owner": "village"}]


def village(folder, files, resources=(), **market):
    return pilot(folder, files, feeders={"village": "town"}, resources=list(resources), **market)


def registered(live, day=DAY):
    with live.view("town", "town") as view:
        return DayAhead.of(view).feeder_days(day).get("village")


def plan_all(live, **options):
    """Register the village, and plan both regions. Return the town's result, and the village's plan."""
    live.plan(DAY, ["village"], **options)
    live.until(lambda: registered(live))
    _, town = live.plan(DAY, **options)
    return town, live.planned("village", 0)


def whole_market(live, **keys):
    return ga.Study(live.folder / "case", **keys).simulate()


def unit(power_mw, price):
    return Curve(0, (Step(round(power_mw * M), price * M),))


def load(power_mw):
    return Curve(-round(power_mw * M), ())


def clear(live, hour, town_mw=None, **in_village):
    """Clear an hour as it was forecast. The village's gate closes first."""
    live.skip_to(hour)
    curves = {"load-green": load(0.4), "unit-chp": unit(0.8, 90)} | in_village
    live.send("village", OFFERS, Offers(hours(hour, 1), tuple(sorted(curves.items()))))
    live.send("village", TARGET, hours(hour, 1))
    live.run(live.programs.work(live.clock.now_s() + 20))
    live.clear(hour, upland={"unit-hydro": unit(1.5, 50)}, town={"load-square": load(town_mw or DEMAND_MW[hour])})
    with live.view("village", "village") as view:
        return RegionIntervals.of(view).positions(hours(hour, 1))


def events(live, region, kind, record):
    ledger = Home(live.programs.home(region)).chain_folder(region) / LEDGER
    receipts = (receipt for _, receipt in executed_transactions(ledger))
    return [record.decode(event.payload) for receipt in receipts for event in receipt.events if event.kind == kind]


def assert_ledgers_verify(live):
    for region in ("village", "town"):
        home = live.programs.home(region)
        assert gridaccord("audit", home).code == 0
        reported = gridaccord("report", home, "--json")
        assert reported.out, reported.err
        assert json.loads(reported.out)["failures"] == []


@pytest.mark.heavy
def test_the_plant_of_a_feeder_keeps_its_minimum_and_its_time_as_in_one_market(tmp_path):
    with village(tmp_path, county()) as live:
        town, own = plan_all(live, is_priced=False)
        # Hydro lacks 0.2 and 0.5 MW. The plant must run for three hours with at least 0.3 MW.
        assert sorted(own.plan.units[0].power_w) == [0, 300_000, 300_000, 500_000]
        assert own.names == ["unit-chp"]
        assert town.planned.names == ["unit-engine", "feeder-village/unit-chp"]
        assert not any(town.planned.plan.units[0].on)
        assert not town.diagnostics
        assert live.plan_at("town", 0).names == ["unit-engine"]
        # The start and three hours at the minimum: 10 + 3 * 0.3 * 90.
        assert live.plan_at("town", 0).sharing.feeders_micro == (("village", 91 * M),)
        assert town.cost.cost == pytest.approx(whole_market(live, commitment=True).totals["total_cost"], abs=0.01)
        assert [clear(live, hour)["unit-chp"].power_w for hour in range(4)] == list(own.plan.units[0].power_w)
        assert live.plan(DAY, ["village"], is_priced=False)[0].planned == own


def test_a_feeder_sells_energy_and_reserve_at_the_prices_of_one_market(tmp_path):
    with village(tmp_path, county() | RESERVE, CELL) as live:
        _, own = plan_all(live)
        whole = whole_market(live, day_ahead=True)
        prices = dict(own.priced.prices)
        assert prices["mill"] == prices["green"] == dict(live.plan_at("town", 0).priced.prices)["square"]
        assert [price / M for price in prices["mill"]] == pytest.approx(whole.day_ahead_prices["mill"].tolist())
        ((_, reserve_prices),) = own.priced.reserve_prices
        assert [price / M for price in reserve_prices] == pytest.approx(whole.reserve_prices["spinning"].tolist())
        assert min(sum(sold.up_w[hour] for sold in own.priced.positions) for hour in range(4)) > 0
        assert {sold.name: sold.site for sold in own.priced.positions} == {
            "unit-chp": "mill",
            "storage-cell": "green",
            "load-green": "green",
            "": "square",
        }
        assert sold_mw(own, "load-green") == [-0.4] * 4
        assert sold_mw(own, "") == [0] * 4
        sums_mw = [*map(sum, zip(sold_mw(own, "unit-chp"), sold_mw(own, "storage-cell"), [-0.4] * 4, strict=True))]
        assert sold_mw(live.plan_at("town", 0), "feeder-village") == pytest.approx(sums_mw)
        clear(live, 0)
        with live.view("village", "village") as view:
            paid = RegionIntervals.of(view).for_positions
        assert paid.digest == own.priced.terms.digest
        assert not live.alerts()


@pytest.mark.heavy
def test_a_sale_with_losses_passes_the_checks_of_both_chains(tmp_path):
    with village(tmp_path, county(resistance_pu=0.01) | RESERVE, CELL, losses=True) as live:
        _, own = plan_all(live)
        assert max(sold_mw(own, "unit-chp")) >= 0.3
        assert own.priced.terms.digest == live.plan_at("town", 0).priced.book.feeders[0].digest
        assert sold_mw(own, "load-green") == [-0.4] * 4
        clear(live, 0)
    assert_ledgers_verify(live)


@pytest.mark.heavy
@pytest.mark.parametrize("has_plant", [True, False])
def test_the_houses_of_a_feeder_pay_the_day_ahead_price_and_their_reserve(tmp_path, has_plant):
    """The day has expected a price of 90 or more in the third hour. The town then needs less, and hydro sets 50."""
    files = county() | {"commitment/reserves.csv": "id,direction,required_mw\nspinning,up,0.1\n"}
    files["commitment/reserve_offers.csv"] = "id,up_price\nhydro,2\nengine,2\n"
    with village(tmp_path, files) as live:
        live.plan(DAY, ["village"], without=() if has_plant else ["unit-chp"])
        live.until(lambda: registered(live))
        live.plan(DAY)
        for hour in range(4):
            clear(live, hour, town_mw=0.8, **{"unit-chp": Curve(0, ())})
        live.skip_to(5)
        live.run(live.programs.work(live.clock.now_s() + 60))
        lines = [line for one in events(live, "town", SETTLED_EVENT, Settled) for line in one.lines]
        # In the first hour, 0.1 MW cost 2 per MW, and the houses have 0.4 of 1.4 MW.
        first = next(line for line in lines if line.resource == "feeder-village")
        assert first.reserve_charge == pytest.approx(-0.2 * 0.4 / 1.4 * M, abs=1)
        for region in ("town", "village"):
            with live.view(region, region) as view:
                assert accounts.balance(view, "neutral", "EUR") == pytest.approx(0, abs=10)
    assert_ledgers_verify(live)


def test_a_reserve_for_the_area_of_a_feeder_is_refused_and_works_with_named_holders(tmp_path):
    with village(tmp_path, county()) as live:
        write(tmp_path / "case", {"commitment/reserves.csv": "id,direction,required_mw,area\nlocal,up,0.1,village\n"})
        with pytest.raises(ConfigurationError, match="reserve local: a consortium requires no reserve of its own in a"):
            live.plan(DAY, ["town"], alone=True)
        write(tmp_path / "case", {"commitment/reserves.csv": "id,direction,required_mw,unit\nlocal,up,0.1,chp\n"})
        _, own = plan_all(live)
        assert min(own.priced.positions[0].up_w) >= 100_000


def test_a_plan_says_that_a_feeder_has_registered_without_prices(tmp_path):
    with village(tmp_path, county()) as live:
        live.plan(DAY, ["village"], is_priced=False)
        live.until(lambda: registered(live))
        _, town = live.plan(DAY)
        assert "another choice of the day-ahead market" in raised("resource-not-planned", town.diagnostics)


@pytest.mark.heavy
def test_gateways_plan_the_day_again_when_the_plant_of_a_feeder_fails(tmp_path):
    with village(tmp_path, county()) as live:
        for region in ("village", *REGIONS):
            live.start_gateway(region, day_ahead=False)
        assert any(live.planned("village", 0).plan.units[0].on)
        live.until(lambda: live.round() < 0)
        clear(live, 0)
        live.send("village", RELEASE, Release("unit-chp"))
        live.until(lambda: live.plan_at("village", 1).day == hours(1, 3))
        assert not any(live.plan_at("village", 1).plan.units[0].on)
        assert live.plan_at("town", 1).plan.units[0].on[:2] == (True, True)
        assert live.plan_at("town", 0).day == live.plan_at("village", 0).day == hours(0, 1)
        assert not live.alerts()


def sold_by_gateways(live):
    """Let the gateways sell the day, and return the village's plan."""
    for region in ("village", *REGIONS):
        live.start_gateway(region)
    own = live.planned("village", 0)
    live.until(lambda: live.round() < 0)
    return own


def instructions(live, region):
    with live.view(region, region) as view:
        return DayAhead.of(view).instructions(DAY)


def for_market(name, first_hour, end_hour, on=True):
    return Instruction(name, at(first_hour), at(end_hour), on, for_market=True)


PEAK = series([1.6] * 4)
"""Hydro lacks 0.5 MW in each hour."""
DIESEL = {
    "units.csv": county()["units.csv"] + "diesel,green,oil,0.3,0.8,\n",
    "cost_polynomials.csv": county()["cost_polynomials.csv"] + "diesel,0,120\n",
    "commitment/units.csv": county()["commitment/units.csv"] + "diesel,1,false\n",
    "commitment/starts.csv": county()["commitment/starts.csv"] + "diesel,7\n",
}
NO_RULES = {
    name: FILES[name] for name in ("units.csv", "cost_polynomials.csv", "commitment/units.csv", "commitment/starts.csv")
}
FAILED = {"unit-chp": Curve(0, ())}


@pytest.mark.heavy
def test_on_a_sold_day_the_town_replaces_the_plant_of_a_feeder_until_it_is_back(tmp_path):
    with village(tmp_path, county() | PEAK) as live:
        own = sold_by_gateways(live)
        assert sold_mw(own, "unit-chp") == [0.5] * 4
        clear(live, 0, town_mw=1.1, **FAILED)
        assert live.until(lambda: instructions(live, "town")) == [for_market("unit-engine", 1, 4)]
        live.until(lambda: live.round() < 0)
        clear(live, 1, town_mw=1.1)
        # The engine must run for two hours.
        assert live.until(lambda: instructions(live, "town")[1:]) == [for_market("unit-engine", 3, 4, on=False)]
        assert live.plan_at("village", 0) == own
        assert not instructions(live, "village")
        assert not live.alerts()


@pytest.mark.heavy
def test_on_a_sold_day_a_feeder_starts_its_own_unit_if_that_is_cheaper_and_pays_its_start(tmp_path):
    with village(tmp_path, county() | PEAK | DIESEL) as live:
        sold_by_gateways(live)
        clear(live, 0, town_mw=1.1, **FAILED)
        assert live.until(lambda: instructions(live, "village")) == [for_market("unit-diesel", 1, 4)]
        assert instructions(live, "town") == [for_market("feeder-village/unit-diesel", 1, 4)]
        running = {"unit-diesel": Curve(300_000, (Step(500_000, 120 * M),))}
        for hour in (1, 2, 3):
            assert clear(live, hour, town_mw=1.6, **FAILED, **running)["unit-diesel"].power_w == 500_000
        live.skip_to(5)
        (paid,) = live.until(lambda: events(live, "village", PAID_EVENT, SidePayments))
        # The diesel sets the price, so only its start is left.
        assert {line.resource: line.amount for line in paid.lines}["unit-diesel"] == 7 * M
        (refund,) = live.until(lambda: events(live, "town", REFUNDED_EVENT, RefundedUplift))
        assert refund.amounts_micro == (("feeder-village", sum(line.amount for line in paid.lines if line.resource)),)
    assert_ledgers_verify(live)


def test_a_parent_only_starts_and_stops_units_in_open_intervals_that_the_feeder_has_not_instructed(tmp_path):
    with village(tmp_path, county() | PEAK | DIESEL) as live:
        plan_all(live)
        start = for_market("feeder-village/unit-diesel", 0, 4)
        for other in (replace(start, for_market=False), replace(start, setpoint_w=400_000)):
            sending = NodeCalls(live.programs.home("town"), "town").send(INSTRUCT, Instructions((other,)).encode())
            assert live.call("town", sending).code == "not_planned"
        local = Instruction("unit-diesel", at(2), at(3), on=False)
        live.send("village", INSTRUCT, Instructions((local,)))
        live.skip_to(0)
        live.send("village", TARGET, hours(0, 1))
        live.send("town", INSTRUCT, Instructions((start,)))
        taken = live.until(lambda: instructions(live, "village")[1:])
        assert taken == [for_market("unit-diesel", 1, 2), for_market("unit-diesel", 3, 4)]


@pytest.mark.heavy
def test_a_new_plan_begins_late_enough_for_the_gate_of_a_feeder(tmp_path):
    with village(tmp_path, county() | PEAK, opening_s=300) as live:
        for region in ("village", *REGIONS):
            live.start_gateway(region, day_ahead=False)
        live.planned("village", 0)
        live.until(lambda: live.round() < 0)
        clear(live, 0)
        assert registered(live).gate_closure_s > 200
        live.skip_to(1 - 200 / 3600)
        live.send("village", RELEASE, Release("unit-chp"))
        assert live.until(lambda: (day := live.plan_at("village", 3).day) != DAY and day) == hours(2, 2)


@pytest.mark.parametrize("has_plant", [True, False])
def test_a_feeder_with_a_plant_alerts_if_its_parent_sends_no_plan(tmp_path, has_plant):
    with village(tmp_path, county() if has_plant else county() | NO_RULES) as live:
        live.start_gateway("village", day_ahead=False)
        live.until(lambda: registered(live))
        assert not live.alerts(Kind.MISSED_PLAN)
        live.skip_to(0.1)
        live.run(asyncio.sleep(6))
        assert ("(the parent has sent none)" in live.alerts(Kind.MISSED_PLAN)) == has_plant


def test_the_verifier_trusts_the_bid_of_a_feeder_only_after_its_letter(tmp_path):
    with village(tmp_path, county()) as live:
        plan_all(live)
        ledger = Home(live.programs.home("town")).chain_folder("town") / LEDGER
        executed = [
            (transaction, receipt) for transaction, receipt in executed_transactions(ledger) if not receipt.code
        ]

    def offered(dropped_kind):
        history = DayAheadHistory()
        for transaction, receipt in executed:
            events = tuple(event for event in receipt.events if event.kind != dropped_kind)
            history.add(transaction, replace(receipt, events=events))
        assert "feeder-village" in history.days[DAY].planned.models.singles()
        return history.days[DAY].offered

    assert "feeder-village" in offered(None)
    assert "feeder-village" not in offered(ENCLOSURE_EVENT)


def test_a_plan_says_that_a_feeder_with_rules_has_not_registered(tmp_path):
    with village(tmp_path, county() | RESERVE, CELL) as live:
        _, town = live.plan(DAY)
        assert "feeder-village" in raised("resource-not-planned", town.diagnostics)
        assert not town.planned.feeders


def test_a_feeder_refuses_a_plant_for_which_its_grid_has_no_room(tmp_path):
    with village(tmp_path, county(spur_mw=0.4) | {"units.csv": FILES["units.csv"] + "chp,mill,gas,0.3,0.9,\n"}) as live:
        with pytest.raises(
            ConfigurationError, match=r"grid lacks 0\.100 MW of room for its planned resources \(unit-chp"
        ):
            live.plan(DAY, ["village"])
        write(tmp_path / "case", {"units.csv": FILES["units.csv"] + "chp,mill,gas,0.3,0.8,\n"})
        live.plan(DAY, ["village"])


def test_neither_operator_can_change_the_models_of_an_owner(tmp_path):
    def refusal(region, kind, record):
        return live.call(region, NodeCalls(live.programs.home(region), region).send(kind, record.encode())).code

    with village(tmp_path, county()) as live:
        town, _ = plan_all(live, is_priced=False)
        sent = registered(live)
        (chp,) = sent.models.assets.units
        cheap = replace(chp, start_costs=((1, 0),))
        forged = replace(sent, models=replace(sent.models, assets=replace(sent.models.assets, units=(cheap,))))
        assert refusal("village", FEEDER_DAY, forged) == "other_model"
        assert refusal("town", FEEDER_DAY, sent) == "no_parent"
        engine, in_parent = town.planned.assets.units
        assets = replace(town.planned.assets, units=(engine, replace(cheap, name=in_parent.name)))
        assert refusal("town", PLAN, replace(town.planned, assets=assets)) == "other_model"
        assert refusal("town", PLAN, replace(town.planned, feeders=())) == "other_model"
        assert refusal("town", PLAN, replace(town.planned, feeders=("village", "hamlet"))) == "bad_plan"


@pytest.mark.heavy(keep=["True"])
@pytest.mark.parametrize("is_priced", [False, True])
def test_the_parent_pays_what_the_feeder_pays_its_plant(tmp_path, is_priced):
    with village(tmp_path, county()) as live:
        _, own = plan_all(live, is_priced=is_priced)
        # Without bands, the owner offers the power that it has sold.
        for hour, power_w in enumerate(own.plan.units[0].power_w):
            follows = Curve(300_000, (Step(500_000, 90 * M),)) if power_w else Curve(0, ())
            clear(live, hour, **{"unit-chp": follows})
        live.skip_to(5)
        (paid,) = live.until(lambda: events(live, "village", PAID_EVENT, SidePayments))
        # The plant's start costs 10. Hydro sets the price in two of its hours, in which it loses 0.3 * (90 - 50).
        assert [line.amount for line in paid.lines if line.resource] == [34 * M]
        (refund,) = live.until(lambda: events(live, "town", REFUNDED_EVENT, RefundedUplift))
        assert refund.amounts_micro == (("feeder-village", 34 * M),)
        sold = [
            sum(
                line.day_ahead
                for one in events(live, region, SETTLED_EVENT, Settled)
                for line in one.lines
                if line.resource == name
            )
            for region, name in (("village", "unit-chp"), ("town", "feeder-village"))
        ]
        assert sold == [75 * M * is_priced, (75 - 96) * M * is_priced]
        live.run(live.programs.work(live.clock.now_s() + 30))
        with live.view("village", "village") as view:
            balances = [accounts.balance(view, owner, "EUR") for owner in ("village", "neutral")]
        # The plant gets 75 and 34. The houses pay 96, and the uplift for their 1.6 of all 6.5 MWh.
        assert balances == [pytest.approx(10**11 + (75 + 34 - 96 - 34 * 1.6 / 6.5) * M, abs=1), 0]
    assert_ledgers_verify(live)


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(40))
def test_a_drawn_feeder_gives_the_plan_of_one_market(tmp_path, seed):
    draw = random.Random(seed)
    is_priced = bool(seed % 2)
    files = county() | series([round(draw.uniform(0.4, 2.4), 3) for _ in range(4)])
    files["units.csv"] = FILES["units.csv"] + (
        f"chp,mill,gas,{draw.uniform(0.1, 0.4):.2f},0.8,\ndiesel,green,oil,{draw.choice([0, 0.2])},0.5,\n"
    )
    files["cost_polynomials.csv"] = FILES["cost_polynomials.csv"] + (
        f"chp,{draw.randrange(9)},{draw.randrange(30, 150)}\ndiesel,0,{draw.randrange(151, 260)}.5\n"
    )
    files["commitment/units.csv"] = FILES["commitment/units.csv"] + f"chp,{draw.randint(1, 3)},false\n"
    if draw.random() < 0.7:
        files["commitment/reserves.csv"] = f"id,direction,required_mw\nspinning,up,{draw.uniform(0.1, 0.6):.2f}\n"
    with village(tmp_path, files) as live:
        town, own = plan_all(live, is_priced=is_priced)
        whole = whole_market(live, commitment=True, day_ahead=is_priced)
        assert town.misses == any(diagnostic.code == "plan-shortfall" for diagnostic in whole.diagnostics)
        # A plan's cost includes the penalty for what it misses.
        assert town.misses or town.cost.cost == pytest.approx(whole.totals["total_cost"], abs=0.02)
        if is_priced:
            prices = [price / M for price in dict(own.priced.prices)["mill"]]
            assert prices == pytest.approx(whole.day_ahead_prices["mill"].tolist(), abs=0.01)
