"""Certificates of origin: issued by meters, sold in parts, claimed once, and accounted for to the watt-hour."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.extensions.contracts import matching
from coordinator.extensions.contracts.origin import CLAIM, REISSUE, TRANSFER, Certificates, Claim, Reissue, Transfer
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Bill, Metered
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.errors import BooksBroken
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, history_of, hour, objections
from tests.coordinator.extensions.contracts.test_connections import connect
from tests.coordinator.ledger.support import MILLION

FIRST = hour(1)


def market(**options: Any) -> Region:
    """Return a region in which the wind park of Alice injected 8 MWh in the first hour, and Bob used them."""
    region = Region(**options)
    region.clear(FIRST)
    region.bill(FIRST, 8 * MILLION, 8 * MILLION)
    return region


def books(region: Region) -> Certificates:
    assert not objections(history_of(region.chain))
    return Certificates.of(region.chain.state.view)


def transfer(region: Region, signer: str, to: str, energy_wh: int) -> str:
    content = Transfer(FIRST, "unit", to, energy_wh).encode()
    return region.chain.block((TRANSFER, content), signer=signer)[0]


def claim(region: Region, signer: str, energy_wh: int, interval: Interval = FIRST, meter: str = "load") -> str:
    return region.chain.block((CLAIM, Claim(interval, "unit", meter, energy_wh).encode()), signer=signer)[0]


def test_certificates_are_sold_in_parts_and_claimed_once_for_the_same_hour() -> None:
    region = market()
    assert books(region).held("alice") == {(FIRST, "unit"): 7_600_000}, "5 % stay in reserve"
    assert transfer(region, "alice", "bob", 3 * MILLION) == ""
    assert transfer(region, "alice", "nobody", 1) == "unknown_participant"
    assert transfer(region, "carol", "bob", 1) == "not_held"
    assert claim(region, "alice", 1) == "not_owner"
    assert claim(region, "bob", 3 * MILLION) == ""
    assert claim(region, "bob", 1) == "not_held"
    assert claim(region, "bob", 1, hour(2)) == "not_owner", "there is no such interval yet"
    assert books(region).used_wh(FIRST, "load") == 3 * MILLION
    assert books(region).held("bob") == {}


def test_a_unit_without_readings_gets_no_certificates_until_they_arrive() -> None:
    region = Region()
    region.clear(FIRST)
    rows = (Metered("load", -8 * MILLION), Metered("unit", 8 * MILLION, substituted=True))
    assert region.state(Topic(FIRST, Step.METERED, 0, 1), Bill(1, rows).encode()) == ""
    assert books(region).held("alice") == {}
    region.bill(FIRST, 8 * MILLION, 4 * MILLION, version=2)
    assert books(region).held("alice") == {(FIRST, "unit"): 3_800_000}


def test_nobody_claims_more_than_its_meter_withdrew() -> None:
    region = Region()
    region.clear(FIRST)
    region.bill(FIRST, 2 * MILLION, 8 * MILLION)
    assert transfer(region, "alice", "bob", 5 * MILLION) == ""
    assert claim(region, "bob", 2 * MILLION + 1) == "claimed"
    assert claim(region, "bob", 2 * MILLION) == ""
    assert claim(region, "bob", 1) == "claimed"


@pytest.mark.slow
@settings(max_examples=20, deadline=None)
@given(st.lists(st.integers(0, 10 * MILLION), min_size=1, max_size=4), st.integers(1, 7 * MILLION))
def test_corrections_keep_all_certificates_accounted_for(energies_wh: list[int], sold_wh: int) -> None:
    region = market()
    assert transfer(region, "alice", "bob", sold_wh) == ""
    for version, energy_wh in enumerate(energies_wh, 2):
        region.bill(FIRST, 8 * MILLION, energy_wh, version)
        found = books(region)
        (lot,) = found.lots().values()
        left = sum(found.held("alice").values()) + lot.reserve_wh
        assert sum(found.held("bob").values()) == sold_wh, "what was sold in good faith stays"
        assert left + sold_wh - lot.short_wh == energy_wh


def test_unclaimed_certificates_expire_when_no_reading_can_change_them() -> None:
    region = market(late_limit_s=HOUR_S)
    for number in range(2, 5):
        region.clear(hour(number))
        region.bill(hour(number), MILLION, MILLION)
    found = books(region)
    assert (FIRST, "unit") not in found.held("alice")
    assert found.totals(FIRST).expired_wh == found.totals(FIRST).issued_wh == 8 * MILLION


def test_a_store_reissues_only_its_claims_less_losses() -> None:
    def reissue(number: int, energy_wh: int, signer: str = "bob") -> str:
        return region.chain.block((REISSUE, Reissue(hour(number), "load", FIRST, energy_wh).encode()), signer=signer)[0]

    region = market()
    for number in (2, 3):
        region.clear(hour(number))
        region.bill(hour(number), -3 * MILLION, 0)
    assert not any(connect(region, "load", Resource("1", "bob", "battery"), ("bob", "carol")))
    assert reissue(2, 1) == "not_stored"
    assert transfer(region, "alice", "bob", 5 * MILLION) == claim(region, "bob", 5 * MILLION) == ""
    assert reissue(2, 1, "alice") == "not_owner"
    assert [reissue(2, 3 * MILLION + 1), reissue(2, 3 * MILLION)] == ["not_stored", ""], "it injected 3 MWh"
    assert [reissue(3, MILLION + 1), reissue(3, MILLION), reissue(3, 1)] == ["not_stored", "", "not_stored"], (
        "20 % lost"
    )
    region.bill(hour(2), -MILLION, 0, version=2)
    assert books(region).held("bob") == {(hour(2), "load"): MILLION, (hour(3), "load"): 950_000}
    assert not matching.in_month(books(region).records, "bob", 0).claimed_wh, "stored energy would count twice"


def test_the_score_counts_no_surplus_of_one_hour_for_another() -> None:
    region = market()
    assert transfer(region, "alice", "bob", 6 * MILLION) == claim(region, "bob", 6 * MILLION) == ""
    region.clear(hour(2))
    region.bill(hour(2), 4 * MILLION, 0)
    assert matching.in_month(books(region).records, "bob", 0) == matching.Matched(12 * MILLION, 6 * MILLION)
    region.bill(FIRST, MILLION, 8 * MILLION, version=2)
    assert matching.in_month(books(region).records, "bob", 0) == matching.Matched(5 * MILLION, MILLION)


def test_certificates_cannot_move_to_another_owner_or_hour_unnoticed() -> None:
    history = history_of(market().chain)
    records = Certificates.of(history.view).records
    ((key, value),) = records.items(b"held/")
    records.delete(key)
    records.put(key.replace(b"alice", b"bob"), value)
    assert objections(history) == ["unit of alice", "unit of bob"]
    records.delete(key.replace(b"alice", b"bob"))
    records.put(key.replace(FIRST.encode(), hour(2).encode()), value)
    with pytest.raises(BooksBroken, match="interval at 3600 s"):
        objections(history)
