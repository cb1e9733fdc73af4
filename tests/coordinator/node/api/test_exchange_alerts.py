"""A region learns when a fallback has changed its money, and a calm market has no such alert."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.topics import FILLS_GAP
from coordinator.node.api import alerts as node_alerts
from coordinator.node.api.exchange_alerts import ExchangeFallbacks
from gridaccord.cli.accounts.bills import _rows
from tests.coordinator.interval.suspension import valley as valley_module
from tests.coordinator.interval.suspension.valley import LINE_KW, Valley, hour, sells, takes
from tests.coordinator.node.api.test_alerts import alerts
from tests.gridaccord.runs.results.run_folders import TIE_METERS

pytestmark = pytest.mark.slow


def fallbacks(valley, region, days_later=0):
    followed = ExchangeFallbacks(lambda _, files: valley.net.later_grids[files][1] if files else valley.net.public)
    followed.follow(valley.net.hub.blocks)
    now = datetime.fromtimestamp(valley.net.hub.state.header.time_ms / 1000, UTC) + timedelta(days_later)
    return [alert.text for alert in followed.alerts([region], now)]


@pytest.mark.heavy
def test_both_ends_learn_that_their_meters_disagree(tmp_path):
    """The town takes 600 kWh instead of 400. It pays for them only while the meters are at most 1 kWh apart."""
    valley = Valley(tmp_path, has_village=True, tie_meters=TIE_METERS | {"disagreement": "schedule"})
    readings_wh = {
        ("upland", hour(0)): -600_500,
        ("town", hour(0)): 599_500,
        ("upland", hour(1)): -603_000,
        ("town", hour(1)): 600_000,
    }

    def rows(number, interval):
        energy_wh = readings_wh.get((valley.names[number], interval))
        return () if energy_wh is None else (Metered("tie-town", energy_wh),)

    valley.net.tie_rows = rows
    valley.trade(0)
    valley.wait()
    assert fallbacks(valley, "upland") == []
    valley.trade(1)
    assert valley.settle(2)["town"] == -(30 + 20)
    (text,) = fallbacks(valley, "upland")
    assert "the meters of tie-town differ by 3,000 Wh" in text
    assert (fallbacks(valley, "town"), fallbacks(valley, "village"), fallbacks(valley, "town", 1)) == ([text], [], [])


def test_the_neighbour_learns_of_the_rent_that_a_gap_has_given_to_owners(tmp_path, monkeypatch):
    """The line is full, with prices of 50 and 90. During the gap, it carries 200 kWh more, whose rent is 8."""
    valley = Valley(tmp_path)
    valley.trade(0, 1, square=takes(2500), engine=sells(900, 90))
    valley.bill(0, hydro=2100, engine=500, square=-2600)
    valley.bill(1, hydro=2200)
    assert fallbacks(valley, "upland") == []
    monkeypatch.setattr(valley_module, "mark_of_bill", lambda *_: FILLS_GAP)
    valley.bill(1, engine=500, square=-2700)
    valley.settle(2)
    assert valley.adjustment_eur("town") == 8
    (text,) = fallbacks(valley, "upland")
    assert "the owners of region town have got 8.00 EUR as `(adjustment)`" in text
    assert "town owes 4.00 EUR to upland" in text
    rows = _rows(valley.chain("town").state.view, "town", valley.books("town").resource("square").owner, 9)
    assert {(row.kind, row.reason) for row in rows if row.resource == "(adjustment)"} == {("deficit", "adjustment")}
    assert (fallbacks(valley, "town"), fallbacks(valley, "town", 1)) == ([text], [])


@pytest.mark.heavy
def test_the_regions_learn_of_the_rent_that_a_suspended_transit_region_loses(tmp_path):
    """The village sends 300 kWh through the upland, from a price of 20 to 90. Half of the rent is 10.50."""
    valley = Valley(tmp_path, has_village=True)
    valley.amend(0, town=300, village=LINE_KW)
    offers = {"green": sells(900, 20), "engine": sells(900, 90)}
    valley.trade(0, **offers)
    valley.trade(1, off=["village"], **offers)
    assert fallbacks(valley, "upland") == [], "nobody trades through the village"
    valley.trade(2, 3, off=["upland"], **offers)
    (text,) = fallbacks(valley, "upland")
    assert "through region upland while it was not coupled" in text
    assert "its rent of 21.00 EUR" in text
    assert fallbacks(valley, "town") == fallbacks(valley, "village") == [text]
    assert fallbacks(valley, "upland", 1) == []


@pytest.mark.heavy
def test_a_held_exchange_is_no_part_of_the_rent_that_a_transit_region_loses(tmp_path):
    """The upland keeps its import of 200 kWh at 20. Its transfer is 6.50, of which 10.50 are its half of the rent."""
    valley = Valley(tmp_path, has_village=True, fallback="held")
    valley.amend(0, town=300, village=LINE_KW)
    offers = {"green": sells(900, 20), "engine": sells(900, 90), "mill": takes(200)}
    valley.trade(0, **offers)
    valley.trade(1, off=["village"], **offers)
    valley.trade(2, **offers)
    assert fallbacks(valley, "upland") == [], "the village keeps its export, but has no rent"
    valley.trade(3, off=["upland"], **offers)
    (text,) = fallbacks(valley, "upland")
    assert "its rent of 10.50 EUR" in text
    assert fallbacks(valley, "town") == fallbacks(valley, "village") == [text]
    valley.trade(4, **offers)
    valley.bill(3, green=500, mill=-200, square=-400, engine=100)
    valley.settle(5)
    assert sum(map(valley.adjustment_eur, valley.names)) == pytest.approx(10.5, abs=0.001)


def test_a_region_that_has_left_learns_why_it_has_no_schedule(tmp_path):
    def remedies(region, number):
        hub, host = (
            SimpleNamespace(genesis=chain.genesis, machine=chain.machine, durable_state=chain.state)
            for chain in (valley.net.hub, valley.chain(region))
        )
        vars(host).update(fault="", loss="", clock_ahead_s=0.0, mempool=SimpleNamespace(oldest=None))
        host.effects = SimpleNamespace(missing=None)
        found = node_alerts.alerts([host], [hub], datetime.fromtimestamp(hour(number).start_s + 90, UTC), tmp_path, "")
        return [alert.text.rpartition(": ")[2][:17] for alert in found if alert.kind == "no_schedule"]

    valley = Valley(tmp_path, has_village=True)
    valley.amend(1, ("village",), town=LINE_KW)
    valley.trade(0, 1)
    assert remedies("village", 0) == remedies("town", 1) == []
    assert remedies("village", 1) == ["stop its gateways"]
    assert remedies("town", 2) == ["check that owners"]


def test_a_region_names_a_load_without_an_offer_until_it_offers_again(tmp_path):
    def missing():
        return [text for text in alerts(tmp_path, valley.chain("town")) if "has no offer" in text]

    valley = Valley(tmp_path)
    valley.trade(0, engine=sells(900, 90))
    valley.trade(1)
    assert missing() == [], "a silent plant goes to its safe state"
    valley.trade(2, 3, square=None, engine=sells(900, 90))
    (text,) = missing()
    assert "no offer for square, so its last schedule lacks about 400.0 kW of demand" in text
    valley.trade(4, square=takes(0))
    assert missing() == []
