"""The day-ahead rules of a region on a real ledger: models, plans, fitted offers, and side payments."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.extensions.contracts.origin import ORIGIN
from coordinator.extensions.day_ahead.books import (
    MODELS,
    PAID_EVENT,
    PLAN,
    RELEASE,
    DayAhead,
    DayPlan,
    Models,
    PlanPrices,
    Release,
    SidePayments,
)
from coordinator.extensions.day_ahead.module import DAY_AHEAD
from coordinator.interval.chain.region import INTERVAL_REGION
from coordinator.interval.chain.region.books import PREFIX
from coordinator.interval.chain.region.charges import Reason, charge_key, charges
from coordinator.interval.chain.region.sealing import OPEN, SEAL, SEALING
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Offers, Schedule, Scheduled
from coordinator.interval.statements.sealed import OpenedOffers, SealedOffers
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.versions import NEWEST_VERSION, VERSION_2, in_force
from coordinator.market.offers import Step as OfferStep
from coordinator.node.parties.entries import own_keys
from coordinator.scheduling.model import Assets, Output, Plan, State, Store, Unit, UnitPlan
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.treasury.support import signal
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_any_content import Maker
from tests.coordinator.interval.test_interval_region import FIRST, PRICE, SECOND, books, offer, region, state

M = 10**6
DAY, NEXT_DAY = Interval(3600, 7200), Interval(10_800, 7200)
STEAM = Unit(
    "unit",
    (Output(4 * M, ((6 * M, 30 * M),), 300 * M),),
    State(False, 5),
    min_up=3,
    min_down=2,
    ramp_up_w=4 * M,
    ramp_down_w=4 * M,
    start_costs=((1, 100 * M), (4, 500 * M)),
)
"""4 to 10 MW. Its minimum costs 300 EUR/h, each further MWh 30 EUR, and a cold start 500 EUR."""
ASSETS = Assets(2, 3600, (STEAM,))
RUNNING = UnitPlan((True, True), (6 * M, 8 * M), (0, 0))


def planning_region(
    version: int = NEWEST_VERSION, carrier: str = "electricity", stepper: str = "carol", **keys: Any
) -> IntervalChain:
    """Return a region with Alice's unit and battery, and a load each of Alice and Bob. Carol is its operator."""
    owners = {"battery": "alice", "load": "bob", "mill": "alice", "unit": "alice"}
    resources = [{"name": name, "bus": "1", "owner": owner, "kind": name} for name, owner in owners.items()]
    resources[-1] |= {"injects_w": 10 * M}  # type: ignore[dict-item]
    sections = region(operator="carol", stepper=stepper, resources=resources).sections
    sections = {**sections, "sealing": {"opening_s": 30, "penalty": 0}, "day_ahead": {}}
    modules = (CORE, ESCROW_REGION, INTERVAL_REGION, SEALING, DAY_AHEAD)
    if carrier != "electricity":
        sites = {"1": Site(carrier).encode().hex()}
        sections["origin"] = {"kinds": ["wind"], "reserve_ppm": 0, "loss_ppm": 0, "sites": sites}
        modules += (ORIGIN,)
    return IntervalChain(modules=modules, name="A", sections=sections, version=version, **keys)


def register(chain: IntervalChain, assets: Assets = ASSETS, day: Interval = DAY, signer: str = "alice") -> str:
    return chain.block((MODELS, Models(day, assets).encode()), signer=signer)[0]


def plan(
    chain: IntervalChain, own: UnitPlan = RUNNING, assets: Assets = ASSETS, day: Interval = DAY, by: str = "carol"
) -> str:
    return chain.block((PLAN, DayPlan(day, assets, Plan((own,)), (0, 0)).encode()), signer=by)[0]


def planned_region(own: UnitPlan = RUNNING, carrier: str = "electricity") -> IntervalChain:
    chain = planning_region(carrier=carrier)
    assert (register(chain), plan(chain, own)) == ("", "")
    return chain


def schedule(chain: IntervalChain, interval: Interval, power_w: int, price: int = PRICE) -> None:
    """Schedule the unit for the two loads. Bob takes three quarters."""
    powers_w = {"load": -3 * power_w // 4, "mill": -power_w // 4, "unit": power_w}
    assert offer(chain, "bob", interval, load=Curve(powers_w["load"], ())) == ""
    assert (
        offer(chain, "alice", interval, mill=Curve(powers_w["mill"], ()), unit=Curve(0, (OfferStep(10 * M, 1),))) == ""
    )
    assert state(chain, Topic(interval, Step.GATE), b"") == ""
    rows = tuple(Scheduled(name, one_w, price) for name, one_w in powers_w.items())
    assert state(chain, Topic(interval, Step.SCHEDULE, 0, 1), Schedule(0, rows).encode()) == ""


def bill(chain: IntervalChain, interval: Interval, energy_wh: int, version: int = 1) -> dict[str, int]:
    """Bill the unit and its loads. Return the side payments that this triggers, by unit or consumer."""
    rows = (Metered("load", -3 * energy_wh // 4), Metered("mill", -energy_wh // 4), Metered("unit", energy_wh))
    assert state(chain, Topic(interval, Step.METERED, 0, version), Bill(1, rows).encode()) == ""
    events = (event for event in chain.blocks[-1].applied.receipts[0].events if event.kind == PAID_EVENT)
    return {
        one.resource or one.owner: one.amount for event in events for one in SidePayments.decode(event.payload).lines
    }


def test_a_store_may_begin_at_its_registered_level() -> None:
    chain = planning_region()

    def battery(level_wh: int) -> Assets:
        return Assets(2, 3600, (), (Store("battery", 0, M, level_wh, 0, (M, M), (M, M), (0, 0)),))

    def idle(day: Interval, level_wh: int) -> str:
        planned = DayPlan(day, battery(level_wh), Plan((), ((0, 0),)), (0, 0))
        return chain.block((PLAN, planned.encode()), signer="carol")[0]

    assert (register(chain, battery(0)), idle(DAY, 0), register(chain, battery(M), NEXT_DAY)) == ("", "", "")
    assert idle(NEXT_DAY, M // 2) == "other_model"
    assert idle(NEXT_DAY, M) == ""


def test_only_owners_register_models_and_only_the_operator_plans() -> None:
    chain = planning_region()
    assert register(chain, signer="bob") == "not_owner"
    assert plan(chain) == "other_model", "nothing is registered"
    assert register(chain) == ""
    assert plan(chain, by="alice") == "not_operator"
    assert plan(chain, assets=replace(ASSETS, units=(replace(STEAM, start_costs=()),))) == "other_model"
    assert plan(chain, day=NEXT_DAY) == "other_model", "a model holds for one day"
    assert plan(chain) == ""


@pytest.mark.parametrize(
    ("assets", "day", "code"),
    [
        (ASSETS, Interval(3601, 7200), "no_such_interval"),
        (ASSETS, Interval(3600, 3600), "no_such_interval"),
        (ASSETS, Interval(0, 7200), "gate_closed"),
        (replace(ASSETS, units=(replace(STEAM, name="u" * 91),)), DAY, "bad_model"),
        (replace(ASSETS, units=(STEAM, STEAM)), DAY, "bad_model"),
        (replace(ASSETS, units=(replace(STEAM, min_up=0),)), DAY, "bad_model"),
        (replace(ASSETS, units=(replace(STEAM, outputs=(Output(11 * M),)),)), DAY, "bad_model"),
        (replace(ASSETS, units=(replace(STEAM, outputs=(Output(M, (), 2**62),)),)), DAY, "bad_model"),
        (replace(ASSETS, units=(replace(STEAM, stop_cost_micro=2**62),)), DAY, "bad_model"),
    ],
)
def test_impossible_models_are_refused(assets: Assets, day: Interval, code: str) -> None:
    assert register(planning_region(), assets, day) == code


@pytest.mark.parametrize(
    "own",
    [
        replace(RUNNING, power_w=(4 * M - 1, 8 * M)),
        replace(RUNNING, power_w=(4 * M, 8 * M + 1)),
        replace(RUNNING, reserve_w=(0, 2 * M + 1)),
        UnitPlan((True, False), (6 * M, 0), (0, 0)),
        UnitPlan((False, False), (1, 0), (0, 0)),
        UnitPlan((True,), (6 * M,), (0,)),
    ],
)
def test_a_plan_that_misses_a_limit_by_one_watt_or_interval_is_refused(own: UnitPlan) -> None:
    chain = planning_region()
    assert (register(chain), plan(chain, own)) == ("", "bad_plan")


@pytest.mark.parametrize(
    ("version", "prices", "code"),
    [
        (10, ((-80 * M, 70 * M),), ""),
        (10, ((),), ""),
        (10, ((70 * M,),), "bad_plan"),
        (10, (), "bad_plan"),
        (9, ((-80 * M, 70 * M),), "malformed"),
    ],
)
def test_a_plan_states_a_price_for_each_interval_from_version_10_on(version: int, prices: Any, code: str) -> None:
    chain = planning_region(version)
    assert register(chain) == ""
    planned = DayPlan(DAY, ASSETS, Plan((RUNNING,)), (0, 0), plan_prices=PlanPrices(prices, has_losses=False))
    assert chain.block((PLAN, planned.encode()), signer="carol") == [code]


def test_a_plan_is_final_once_its_first_gate_closes_and_the_next_day_continues_it() -> None:
    chain = planned_region(UnitPlan((False, False), (0, 0), (0, 0)))
    assert plan(chain) == "", "it replaces the first plan"
    schedule(chain, FIRST, 6 * M)
    assert plan(chain) == "gate_closed"
    assert (register(chain, day=Interval(7200, 7200)), plan(chain, day=Interval(7200, 7200))) == ("", "planned")
    assert register(chain, day=NEXT_DAY) == ""
    assert plan(chain, day=NEXT_DAY) == "other_model", "the unit is no longer off"
    continued = DayAhead.of(chain.state.view).assets(NEXT_DAY, 3600)
    assert continued.units[0].before == State(True, 2, (6 * M, 9 * M))
    assert plan(chain, UnitPlan((False, False), (0, 0), (0, 0)), continued, NEXT_DAY) == "bad_plan", (
        "it must run 3 hours"
    )
    assert plan(chain, UnitPlan((True, False), (6 * M, 0), (0, 0)), continued, NEXT_DAY) == ""


def test_a_plan_may_narrow_its_last_band() -> None:
    narrow, chain = replace(RUNNING, end_w=(7 * M, 8 * M)), planning_region()
    assert (register(chain), plan(chain, replace(RUNNING, end_w=(4 * M, 8 * M - 1)))) == ("", "bad_plan")
    assert (plan(chain, narrow), register(chain, day=NEXT_DAY)) == ("", "")
    assert DayAhead.of(chain.state.view).assets(NEXT_DAY, 3600).units[0].before == State(True, 2, (7 * M, 8 * M))


@pytest.mark.parametrize(("version", "refusal"), [(VERSION_2, "bad_plan"), (NEWEST_VERSION, "")])
def test_an_outage_at_midnight_cuts_a_unit_off_from_version_3_on(version: int, refusal: str) -> None:
    chain, out = planning_region(version), replace(ASSETS, units=(replace(STEAM, outputs=(None,)),))
    assert (register(chain), plan(chain), register(chain, out, NEXT_DAY)) == ("", "", "")
    continued = DayAhead.of(chain.state.view).assets(NEXT_DAY, 3600)
    assert plan(chain, UnitPlan((False, False), (0, 0), (0, 0)), continued, NEXT_DAY) == refusal


@pytest.mark.parametrize(
    ("given", "fitted"),
    [
        (None, Curve(6 * M, (OfferStep(4 * M, 30 * M),), 360 * M)),
        (Curve(0, (OfferStep(2 * M, 9 * M),)), Curve(6 * M, (OfferStep(4 * M, 30 * M),), 360 * M)),
        (Curve(0, (OfferStep(10 * M, 70 * M),)), Curve(6 * M, (OfferStep(4 * M, 70 * M),), 420 * M)),
        (Curve(6 * M, (OfferStep(M, 70 * M),)), Curve(6 * M, (OfferStep(M, 70 * M),))),
    ],
)
def test_offers_are_fitted_to_the_band(given: Curve | None, fitted: Curve) -> None:
    chain = planned_region(UnitPlan((True, True), (8 * M, 8 * M), (0, 0)))
    assert given is None or offer(chain, "alice", FIRST, unit=given) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert books(chain).offers(FIRST) == {"unit": fitted}


def test_a_sealed_offer_of_a_unit_that_is_off_gets_no_schedule() -> None:
    chain = planned_region(UnitPlan((False, False), (0, 0), (0, 0)))
    opened = OpenedOffers(bytes(32), Offers(FIRST, (("unit", Curve(0, (OfferStep(10 * M, 1),))),)))
    assert chain.block((SEAL, SealedOffers(FIRST, (opened.hash,)).encode()), signer="alice") == [""]
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    running = Topic(FIRST, Step.SCHEDULE, 0, 1), Schedule(0, (Scheduled("unit", M, PRICE),)).encode()
    assert chain.block((OPEN, opened.encode()), chain.statement(*running), signer="alice") == ["", "not_fitted"]
    assert state(chain, *running) == "beyond_offer"


def test_a_store_offers_its_planned_power() -> None:
    chain = planning_region()
    assets = Assets(2, 3600, (), (Store("battery", 0, 2 * M, 0, 0, (M, M), (M, M), (0, 0)),))
    assert register(chain, assets) == ""
    for powers_w, code in (((M, -M), "bad_plan"), ((-M, M), "")):
        content = DayPlan(DAY, assets, Plan((), (powers_w,)), (0, 0)).encode()
        assert chain.block((PLAN, content), signer="carol") == [code]
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert books(chain).offers(FIRST) == {"battery": Curve(-M, ())}


@pytest.mark.parametrize(
    ("version", "fitted"), [(3, Curve(-M, ())), (4, Curve(-M, (OfferStep(M, 5), OfferStep(M, 9))))]
)
def test_a_store_bids_within_its_limits_from_version_4_on(version: int, fitted: Curve) -> None:
    chain = planning_region(version)
    assets = Assets(2, 3600, (), (Store("battery", 0, 2 * M, 0, 0, (M, M), (M, M), (0, 0)),))
    assert register(chain, assets) == ""
    assert chain.block((PLAN, DayPlan(DAY, assets, Plan((), ((-M, M),)), (0, 0)).encode()), signer="carol") == [""]
    assert offer(chain, "alice", FIRST, battery=Curve(-2 * M, (OfferStep(2 * M, 5), OfferStep(3 * M, 9)))) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert books(chain).offers(FIRST) == {"battery": fitted}


def test_a_chain_takes_long_days_and_fine_energy() -> None:
    chain = planning_region()
    lake = Store("battery", 0, 10**14, 10**14, 0, (0,) * 300, (M,) * 300, (0,) * 300)
    assert register(chain, Assets(300, 3600, (), (lake,)), Interval(3600, 300 * 3600)) == ""
    fine = Store("battery", 0, M, 0, 0, (M, M), (M, M), (0, 0), has_fine_energy=True)
    assert register(chain, Assets(2, 3600, (), (fine,))) == ""


def test_a_chain_takes_true_minimum_times() -> None:
    assets = replace(ASSETS, units=(replace(STEAM, min_times_s=(5400, 0)),))
    chain = planning_region()
    assert (register(chain, assets), plan(chain, assets=assets)) == ("", "")


def test_a_chain_takes_the_true_room_of_a_store() -> None:
    store = Store("battery", 0, M, 0, 0, (M, M), (M, M), (0, 0), has_true_room=True)
    assert register(planning_region(), Assets(2, 3600, (), (store,))) == ""


@pytest.mark.parametrize(("version", "uplift"), [(3, 730), (4, 720)])
def test_a_unit_bears_the_margin_that_it_forgoes_from_version_4_on(version: int, uplift: int) -> None:
    chain = planning_region(version)
    assert (register(chain), plan(chain)) == ("", "")
    schedule(chain, FIRST, 6 * M)
    schedule(chain, SECOND, 7 * M)
    bill(chain, FIRST, 6 * M)
    assert bill(chain, SECOND, 7 * M)["unit"] == uplift * M


@pytest.mark.parametrize(("version", "uplift"), [(3, 730), (4, 720)])
def test_a_day_that_began_before_a_lift_is_settled_by_its_own_rules(version: int, uplift: int) -> None:
    chain = planning_region(version, epoch_length=5)
    assert (register(chain), plan(chain)) == ("", "")
    schedule(chain, FIRST, 6 * M)
    for later in range(version + 1, NEWEST_VERSION + 1):
        assert signal(chain, "version", pb.Version(version=later).SerializeToString()) == ""
        while not in_force(chain.state.view, later):
            chain.block()
    schedule(chain, SECOND, 7 * M)
    bill(chain, FIRST, 6 * M)
    assert bill(chain, SECOND, 7 * M)["unit"] == uplift * M
    check_books(chain.state.tree)


def test_consumers_cover_the_loss_of_a_unit_once() -> None:
    chain = planned_region()
    schedule(chain, FIRST, 6 * M)
    schedule(chain, SECOND, 8 * M)
    assert bill(chain, SECOND, 8 * M) == {}, "the first hour has no bill yet"
    # 500 + 360 + 420 EUR of cost, and 14 MWh at 40 EUR.
    assert bill(chain, FIRST, 6 * M) == {"alice": -180 * M, "bob": -540 * M, "unit": 720 * M}
    bob = -(420 + 540) * M
    assert [balance(chain.state.view, name, "EUR") for name in ("alice", "bob")] == [-bob, bob]
    assert bill(chain, FIRST, 4 * M, version=2) == {}
    check_books(chain.state.tree)


@pytest.mark.parametrize(
    ("price", "second_wh", "is_released"), [(3 * PRICE, 8 * M, False), (PRICE, 6 * M, False), (PRICE, 8 * M, True)]
)
def test_no_side_payment_after_a_profit_a_shortfall_or_a_release(price: int, second_wh: int, is_released: bool) -> None:
    chain = planned_region()
    schedule(chain, FIRST, 6 * M, price)
    if is_released:
        codes = [chain.block((RELEASE, Release("unit").encode()), signer=name)[0] for name in ("bob", "alice", "carol")]
        assert codes == ["not_owner", "", "not_planned"]
    schedule(chain, SECOND, 8 * M, price)
    bill(chain, FIRST, 6 * M)
    assert bill(chain, SECOND, second_wh) == {"alice": 0, "bob": 0, "unit": 0}


def test_a_released_unit_need_not_offer() -> None:
    chain = planned_region()
    assert chain.block((RELEASE, Release("unit").encode()), signer="carol") == [""]
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert books(chain).offers(FIRST) == {}


def test_a_day_is_paid_although_the_chain_skipped_its_last_interval() -> None:
    chain = planned_region()
    schedule(chain, FIRST, 6 * M)
    assert bill(chain, FIRST, 6 * M) == {}
    schedule(chain, Interval(10_800, 3600), 4 * M)
    assert bill(chain, Interval(10_800, 3600), 4 * M)["unit"] == (500 + 360 - 240) * M


@pytest.mark.slow
def test_no_content_and_no_offer_stops_the_chain() -> None:
    chain, maker = planned_region(), Maker(Random(1), (bytes(32),))
    for kind, record in [(MODELS, Models), (PLAN, DayPlan), (RELEASE, Release)] * 40:
        with suppress(DecodeError):
            chain.block((kind, maker.record(record).encode()), signer=maker.random.choice(("bob", "carol")))
    chain = planned_region()
    widest = Curve(0, tuple(OfferStep(39_062, 9000 * M) for _ in range(256)), 89_000 * M)
    assert offer(chain, "alice", FIRST, unit=widest) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert books(chain).offers(FIRST)["unit"].fixed_w >= 4 * M


@pytest.mark.parametrize("carrier", ["electricity", "heat"])
def test_shares_of_side_payments_follow_late_readings(carrier: str) -> None:
    def balances(*bills: tuple[Interval, int, int]) -> list[int]:
        chain = planned_region(carrier=carrier)
        for interval, power_w in ((FIRST, 6 * M), (SECOND, 8 * M)):
            schedule(chain, interval, power_w, PRICE // 2)
        for interval, version, load_wh in bills:
            rows = Metered("load", -load_wh), Metered("mill", -2 * M), Metered("unit", 8 * M)
            assert state(chain, Topic(interval, Step.METERED, 0, version), Bill(1, rows).encode()) == ""
        # The unit costs 500 + 360 + 420, and earns 14 x 20. Bob withdraws 12 of 16 MWh.
        lines = charges(books(chain), Reason.SHARE_OF_SIDE_PAYMENTS, SECOND)
        assert {owner: line.amount for owner, line in lines.items()} == {"alice": -250 * M, "bob": -750 * M}
        bobs_key = PREFIX + charge_key(Reason.SHARE_OF_SIDE_PAYMENTS, SECOND, "bob", carrier)
        assert any(bobs_key in keys for keys in own_keys(chain.state.view, "bob", 1))
        return [balance(chain.state.view, name, "EUR") + books(chain).owed(name) for name in ("alice", "bob")]

    punctual = balances((FIRST, 1, 6 * M), (SECOND, 1, 6 * M))
    assert balances((FIRST, 1, 0), (FIRST, 2, 6 * M), (SECOND, 1, 6 * M)) == punctual
    assert balances((FIRST, 1, 0), (SECOND, 1, M), (SECOND, 2, 6 * M), (FIRST, 2, 6 * M)) == punctual
