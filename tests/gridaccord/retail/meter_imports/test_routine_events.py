"""Routine events in the life of a meter. Each load uses 10 kWh in an interval of 30 s, and is scheduled for 5 kWh."""

from __future__ import annotations

import json

import pytest

from coordinator.interval.chain.region import RESOURCE
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.statements.schedules import Metered
from coordinator.ledger.errors import Refusal
from coordinator.ledger.machine.meter_log import METER_EVENTS, Happened, MeterEvent, MeterEvents
from coordinator.ledger.machine.state import SIGNAL, Change
from gridaccord.member.gateway.adapters.sunspec import Inverter, SunSpecSettings
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.interval_chain import QUORUM
from tests.gridaccord.member.gateway.sunspec_device import device

pytestmark = pytest.mark.slow

METER, SECOND = "load.withdrawn", "load.withdrawn.b"


@pytest.fixture
def pilot(utility):
    """A function that returns a utility whose meter has shown these registers in kWh."""

    def make(first, *others, without_offer=(), rollover_wh=None, **chain):
        site = utility(length_s=30, **chain)
        site.start_gateway([METER], {METER: rollover_wh})
        site.read({METER: first * 1000})
        show(site, *others, without_offer=without_offer)
        return site

    return make


def show(site, *registers_kwh, **options):
    for register in registers_kwh:
        site.interval({METER: None if register is None else register * 1000}, **options)


def billed_kwh(site):
    site.check()
    return [energy_wh / 1000 for energy_wh in site.billed_wh()]


def connect(site, limit_w):
    change = Change(RESOURCE, NamedResource("load", Resource("1", "bob", "load", -limit_w, 0)).encode())
    for name in QUORUM:
        assert not site.block((SIGNAL, change.encode()), signer=name).code


def test_a_load_without_an_offer_is_billed(pilot):
    assert billed_kwh(pilot(500, 510, 520, without_offer=["load"])) == [10, 10]


def test_time_without_a_schedule_is_billed_with_the_next_one(pilot):
    site = pilot(500, 510)
    show(site, 520, 530, has_schedule=False)
    show(site, 540)
    assert billed_kwh(site) == [10, 30]


@pytest.mark.heavy(keep=["0-backwards"])
@pytest.mark.parametrize(("glitch", "code"), [(None, None), (0, "backwards"), (999_999, "beyond_capacity")])
def test_bills_recover_from_lost_and_impossible_readings(pilot, glitch, code):
    site = pilot(50_000, 50_010, glitch)
    assert site.billed_wh() == [10_000, 5_000]
    assert site.refusals == ([Refusal(code, METER, site.seconds(1))] if code else [])
    show(site, glitch, 50_040, 50_050)
    assert billed_kwh(site) == [10] * 5
    assert [site.books.position(one, "load").substituted for one in site.books.scheduled()] == [0, 1, 1, 1, 0]


def test_a_correction_releases_held_readings_and_keeps_the_wrong_one_visible(pilot):
    site = pilot(500, 600, 520)
    correction = ("correct", METER, "--at", site.time(1), "--register", "510kWh", "--reason", "[b]photo 17")
    assert "final in block" in site.run(*correction)
    assert "already in the log" in site.run(*correction)
    rows = json.loads(site.run("show", METER, "--json"))[1:]
    assert [(row["state"], row["register_wh"], row["signed_by"], row["reason"]) for row in rows] == [
        ("replaced", 600_000, "meter", ""),
        ("final", 510_000, "bob", "[b]photo 17"),
        ("held", 520_000, "", "backwards"),
    ]
    assert "[b]photo 17" in site.run("show", METER)
    show(site, 536)
    assert billed_kwh(site) == [10, 10, 16]


@pytest.mark.heavy(keep=["54000"])
@pytest.mark.parametrize("new", [0, 54_000])
def test_an_exchange_is_estimated_until_it_is_recorded(pilot, new):
    site = pilot(50_000, 50_010, new + 5, new + 15, new + 25, new + 35)
    assert site.billed_wh() == [10_000, *[5_000] * 4], "a higher register must not slip through as time passes"
    site.run("exchange", METER, "--at", site.time(1.5), "--old", "50015kWh", "--new", f"{new}kWh")
    show(site, new + 45)
    assert billed_kwh(site) == [10] * 6


@pytest.mark.parametrize(("is_recorded", "total_kwh"), [(False, 23), (True, 40)])
def test_a_plug_that_returns_to_its_saved_total_needs_an_exchange(pilot, is_recorded, total_kwh):
    site = pilot(500, 510, 503)
    assert [one.code for one in site.refusals] == ["backwards"]
    if is_recorded:
        site.run("exchange", METER, "--at", site.time(1.5), "--old", "515kWh", "--new", "498kWh")
    show(site, 513, 523)
    assert sum(billed_kwh(site)) == total_kwh


@pytest.mark.parametrize("rollover_wh", [None, 10**9])
def test_a_rollover_is_recorded_by_the_gateway_or_by_hand(pilot, rollover_wh):
    site = pilot(999_975, 0, 999_995, 5, rollover_wh=rollover_wh)
    if rollover_wh is None:
        site.run("rollover", METER, "--at", site.time(3), "--register", "1000MWh")
    show(site, 15)
    assert billed_kwh(site) == [10] * 4


@pytest.mark.heavy(keep=["1"])
@pytest.mark.parametrize("version", [1, 2])
def test_a_second_metering_point_leaves_earlier_bills_valid(pilot, version):
    site = pilot(500, 510, version=version)
    site.start_gateway([METER, SECOND])
    site.read({SECOND: 0})
    site.interval({METER: 520_000, SECOND: 3_000})
    assert billed_kwh(site) == [10, 13]


def test_a_meter_with_held_readings_can_give_way_to_one_with_another_name(pilot):
    site = pilot(500, 510, 10)
    site.start_gateway([SECOND])
    site.read({SECOND: 10_000})
    site.interval({SECOND: 20_000})
    assert site.billed_wh()[-1] == 12_500, "nobody has said that the old meter is gone"
    site.run("remove", METER)
    site.run("install", SECOND, "--at", site.time(1), "--register", "0kWh")
    assert billed_kwh(site) == [10] * 3
    assert [row["state"] for row in json.loads(site.run("show", "--json"))[:2]] == ["removed", "in service"]


def test_a_smaller_connection_keeps_old_bills_and_a_larger_one_releases_readings(pilot):
    site = pilot(500, 510)
    connect(site, 10_000)
    show(site, 520, without_offer=["load"])
    assert billed_kwh(site) == [10, 0]
    connect(site, 600_000)
    show(site, 533)
    assert billed_kwh(site) == [10, 10, 13]


def test_a_frozen_register_may_catch_up(pilot):
    site = pilot(500)
    connect(site, 1_200_000)
    show(site, *[500] * 7, 580, 590, 600)
    assert sum(billed_kwh(site)) == 100


def test_an_impossible_event_is_never_billed_and_can_be_cancelled(pilot):
    site = pilot(500, 510, 520)
    typo = ("correct", METER, "--at", site.time(1), "--register", "510MWh", "--reason", "typo")
    assert "would have counted 509,500.000 kWh" in site.run(*typo, code=1)
    site.run(*typo, "--force")
    assert billed_kwh(site) == [5, 5]
    site.run("cancel", METER, "--at", site.time(1), "--reason", "wrong unit")
    assert billed_kwh(site) == [10, 10]
    assert "out of service" in site.run("remove", METER, "--at", site.time(1), code=1)


def test_the_chain_refuses_events_that_break_its_rules(pilot):
    site = pilot(500, 510)

    def code(kind, step, before_wh=None, after_wh=None, signer="bob"):
        content = MeterEvents(((METER, MeterEvent(kind, site.seconds(step), before_wh, after_wh)),))
        return site.block((METER_EVENTS, content.encode()), signer=signer).code

    assert code(Happened.REMOVED, 1, signer="alice") == "not_owner"
    assert code(Happened.REMOVED, 10) == "too_early"
    assert code(Happened.REMOVED, -200_000) == "too_late"
    assert code(Happened.CORRECTED, 1, 5, 6) == "malformed"
    assert code(Happened.CANCELLED, 1) == "no_event"
    assert code(Happened.REMOVED, 1, 510_000) == ""
    assert code(Happened.CORRECTED, 1, 5, 5) == "other_event"
    assert code(Happened.EXCHANGED, 2, 5, 6) == "bad_order"
    show(site, 520)
    assert [refusal.code for refusal in site.refusals] == ["out_of_service"]


def test_the_audit_finds_one_wrong_watt_hour_even_after_its_correction(pilot):
    site = pilot(500, None, 520)
    site.state_bill(site.books.scheduled()[0], 3, (Metered("load", -10_001, substituted=True),))
    wrong_height = site.chain.state.header.height
    site.restart_node()
    assert site.settle() == 1
    assert "off by 1 Wh" in site.finding()["reason"]
    assert site.finding()["height"] == wrong_height


def test_old_bills_stay_when_their_readings_are_deleted(pilot):
    site = pilot(500, None, None, 530, parameters={"late_limit_s": "120", "early_limit_s": "0"})
    for register in range(540, 620, 10):
        show(site, register)
        site.chain.store.prune_readings(2 * 120 + 30)
        site.restart_node()
        assert not site.settle()
    assert site.finding() is None


def test_protocol_version_1_keeps_its_rules(pilot):
    site = pilot(500, None, 520, version=1)
    assert billed_kwh(site) == [5, 5]


def test_a_glitch_that_was_billed_under_version_1_can_be_corrected_after_the_upgrade(pilot):
    site = pilot(50_000, 999_999, 50_020, version=1, epoch_length=8)
    assert billed_kwh(site) == [949_999, 5]
    for name in QUORUM:
        site.block((SIGNAL, Change("version", pb.Version(version=2).SerializeToString()).encode()), signer=name)
    while site.chain.state.header.version < 2:
        site.block()
    site.run("correct", METER, "--at", site.time(1), "--register", "50010kWh", "--reason", "glitch")
    show(site, None, 50_040)
    assert billed_kwh(site) == [10] * 4


def test_a_sunspec_counter_passes_32_bits_without_any_setting(utility):
    site = utility(length_s=30)
    with device() as server:
        site.start_gateway([METER], adapter=Inverter(SunSpecSettings(address=server.address, direction="withdrawn")))
        for step, energy_wh in enumerate(range(-15_000, 30_000, 10_000)):
            server.load({"ID": 203, "TotWhImp": energy_wh % 2**32, "TotWh_SF": 0})
            (site.interval if step else site.read)({METER: None})
    assert billed_kwh(site) == [10] * 4
