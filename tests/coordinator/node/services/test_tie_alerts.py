"""A region learns of disagreeing tie meters, and of a missing schedule or offer. A calm market has no such alert."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from coordinator.interval.statements.schedules import Metered
from coordinator.node.services import alerts as node_alerts
from coordinator.node.services.tie_alerts import TieDisagreements
from tests.coordinator.interval.suspension.valley import LINE_KW, Valley, hour, sells, takes
from tests.coordinator.node.services.test_alerts import alerts
from tests.gridaccord.results.run_folders import TIE_METERS

pytestmark = pytest.mark.slow


def disagreements(valley, region, days_later=0):
    followed = TieDisagreements()
    followed.follow(valley.net.hub.blocks)
    now = datetime.fromtimestamp(valley.net.hub.state.header.time_ms / 1000, UTC) + timedelta(days_later)
    return [alert.text for alert in followed.alerts([region], now)]


@pytest.mark.heavy
def test_both_ends_learn_that_their_meters_disagree(tmp_path):
    """The town takes 600 kWh instead of 400. Without bills, it pays for them only while the meters agree within 1 %."""
    valley = Valley(tmp_path, has_village=True, tie_meters=TIE_METERS | {"disagreement": "schedule"})
    readings_wh = {
        ("upland", hour(0)): -603_000,
        ("town", hour(0)): 597_000,
        ("upland", hour(1)): -609_000,
        ("town", hour(1)): 600_000,
    }

    def rows(number, interval):
        energy_wh = readings_wh.get((valley.names[number], interval))
        return () if energy_wh is None else (Metered("tie-town", energy_wh),)

    valley.net.tie_rows = rows
    valley.trade(0)
    valley.wait()
    assert disagreements(valley, "upland") == []
    valley.trade(1)
    assert valley.settle(2)["town"] == -(30 + 20)
    (text,) = disagreements(valley, "upland")
    assert "the meters of tie-town differ by 9,000 Wh" in text
    assert (disagreements(valley, "town"), disagreements(valley, "village"), disagreements(valley, "town", 1)) == (
        [text],
        [],
        [],
    )
    readings_wh["upland", hour(1)] = -600_000
    assert valley.settle(3)["town"] == -(30 + 30)
    assert disagreements(valley, "upland") == []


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
    assert "no offer for square, so it knows only their last demand of 400.0 kW" in text
    valley.trade(4, square=takes(0))
    assert missing() == []
