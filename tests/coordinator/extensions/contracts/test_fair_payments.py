"""Payments depend neither on the length of a day, nor on an owner's own word, nor on a later protocol version."""

from dataclasses import replace
from datetime import date, datetime
from zoneinfo import ZoneInfo

import pytest

from coordinator.extensions.contracts.chain import id_of
from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import Offset, Terms, offsets_of, payment
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.state import SIGNAL
from coordinator.ledger.machine.versions import VERSION_2, in_force
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, history_of, hour, objections
from tests.coordinator.extensions.contracts.test_templates import MW, MWH, pays, position
from tests.coordinator.ledger.support import MILLION, VALIDATORS, change


def terms_of(name, **changes):
    template = TEMPLATES[name]
    values = tuple(sorted(template.values.items()))
    return replace(Terms(name, "bob", "alice", ("unit",), HOUR_S, 2**31, template.formula, values), **changes)


@pytest.mark.parametrize(("name", "charge"), [("tariff", 250_000), ("capacity", 150 * MILLION)])
@pytest.mark.parametrize(
    ("zone", "day", "duration_s", "hours"),
    [
        ("Europe/Berlin", "2024-10-27", 900, 25),
        ("Europe/Berlin", "2024-03-31", 3600, 23),
        ("Europe/Berlin", "2024-01-01", 300, 24),
        ("America/Santiago", "2024-04-06", 900, 25),
        ("America/Santiago", "2024-09-08", 900, 23),
        ("Australia/Adelaide", "2024-04-07", 3600, 25),
        ("Australia/Lord_Howe", "2024-04-07", 1800, 24.5),
    ],
)
def test_a_daily_charge_is_the_same_on_every_day(name, charge, zone, day, duration_s, hours):
    place = ZoneInfo(zone)
    from_s, until_s = (int(datetime(year, 1, 1, tzinfo=place).timestamp()) for year in (2024, 2025))
    terms = terms_of(name, from_s=from_s, offsets=offsets_of(zone, from_s, until_s))
    near_s = int(datetime.fromisoformat(f"{day}T00:00Z").timestamp())
    around_s = range(near_s - 86_400, near_s + 2 * 86_400, duration_s)
    starts_s = [at_s for at_s in around_s if datetime.fromtimestamp(at_s, place).date() == date.fromisoformat(day)]
    assert len(starts_s) * duration_s == hours * HOUR_S
    assert sum(payment(terms, Interval(at_s, duration_s), {}, Prices(0), {}) for at_s in starts_s) == charge


def test_the_chain_and_the_audit_agree_on_a_long_day():
    region = Region()
    terms = terms_of("capacity", offsets=(Offset(HOUR_S, -HOUR_S), Offset(3 * HOUR_S, -2 * HOUR_S)))
    assert not any(region.agree(terms))
    for number, paid in ((1, 6_000_000), (3, 6_000_000), (25, 6_000_000), (26, 6_250_000)):
        region.clear(hour(number))
        region.bill(hour(number), 8 * MWH, 8 * MWH)
        assert region.contracts.payment(hour(number), id_of(terms)) == paid
    assert not objections(history_of(region.chain))


def test_only_the_contract_for_difference_reads_offers():
    assert [name for name in TEMPLATES if terms_of(name).uses("available_wh", "scheduled_wh")] == ["difference"]


def test_the_meter_corrects_the_offer_of_a_park():
    boasting = replace(position(2 * MWH, 0, available_w=30 * MW), power_w=30 * MW)
    assert pays("difference", boasting) == 2 * 10 * MILLION
    hiding = replace(position(8 * MWH, 0), power_w=0)
    assert pays("difference", hiding, mean_price=70 * MILLION) == -8 * 20 * MILLION


def test_offered_energy_is_paid_only_behind_a_stated_connection():
    assert not any(Region(version=1).agree(terms_of("difference")))
    region = Region()
    assert region.agree(terms_of("difference")) == ["no_capacity"]
    limited = NamedResource("unit", Resource("2", "alice", "wind", 0, 30 * MW))
    assert not any(region.sign("connection", limited, ("alice", "carol")))
    assert not any(region.agree(terms_of("difference")))


def test_an_interval_keeps_the_rules_of_its_schedule():
    region = Region(version=1, epoch_length=20)
    terms = terms_of("tariff", formula="1 / injected_wh > 0 || true ? day_s : 0", values=(("day_s", 7),))
    assert not any(region.agree(terms))
    region.clear(hour(1))
    for name in VALIDATORS:
        region.chain.block((SIGNAL, change("version", pb.Version(version=2))), signer=name)
    while not in_force(region.chain.state.view, VERSION_2):
        region.chain.block()
    region.clear(hour(2))
    for number, paid in ((1, 0), (2, 7)):
        region.bill(hour(number), 0, 0)
        assert region.contracts.payment(hour(number), id_of(terms)) == paid
    assert not objections(history_of(region.chain))
