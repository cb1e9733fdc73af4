"""A market's meters, books and hub are compared, and a restored region takes back its lost sums."""

import pytest

from coordinator.escrow.protocol.books import RegionEntry
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_state import Running
from coordinator.interval.chain.region.resuming import RESUME
from coordinator.interval.metering.billing import DueBill
from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.topics import Step
from coordinator.interval.validator.resumption import next_resumption
from coordinator.market.offers import MICRO
from coordinator.node.cross_chain.differences import market_differences, unbilled
from coordinator.node.services.member_alerts import uncoupled_alerts
from tests.coordinator.interval.suspension.valley import Valley, hour, sells, signal
from tests.coordinator.ledger.support import VALIDATORS

pytestmark = pytest.mark.slow


def differences(valley, region):
    found = market_differences(valley.net.hub.state, valley.chain(region).state)
    return [(one.cause, one.topic, one.amount_micro / MICRO, one.parties) for one in found]


def test_an_export_that_no_neighbour_has_billed_is_named_until_it_is_matched(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, off=["town"])
    valley.bill(1, hydro=400)
    assert differences(valley, "upland") == [], "the town still has time"
    valley.trade(2, 3, 4, 5, off=["town"])
    assert differences(valley, "upland") == [("unmatched", "", 20, ("town",))]
    valley.trade(6)
    valley.bill(1, square=-400)
    assert differences(valley, "upland") == differences(valley, "town") == []


@pytest.mark.heavy(keep=["9-named0"])
@pytest.mark.parametrize(("version", "named"), [(9, [("unmatched", "", 80, ("town", "village"))]), (10, [])])
def test_only_an_interval_without_a_sheet_leaves_an_exporter_with_an_open_sum(tmp_path, version, named):
    """The plant's market clears at 300. Under version 9, the town pays at most twice 50 for its 400 kWh."""
    valley = Valley(tmp_path, has_village=True, version=version)
    valley.trade(0)
    valley.trade(1, cut_off=["town"], hydro=sells(3000, 300))
    valley.trade(2)
    valley.bill(1, hydro=500, square=-400)
    assert differences(valley, "upland") == differences(valley, "town") == [], "the village still has time"
    valley.bill(1, green=-100)
    valley.trade(3, 4, 5)
    assert differences(valley, "upland") == named
    assert differences(valley, "town") == differences(valley, "village") == []


def test_readings_without_their_bill_are_named_in_money(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.bill(0, square=-400)
    difference = unbilled(valley.chain("town").state, DueBill(hour(0), 2, (Metered("square", -500_000),)))
    assert difference.amount_micro == 5 * MICRO
    assert "its owners owe 5.00 EUR more than its bills say" in difference.text


def test_a_resumption_takes_back_lost_sums_once(tmp_path):
    valley = Valley(tmp_path, version=9)
    valley.trade(0)
    valley.trade(1, cut_off=["town"])
    backup = valley.books("town")
    valley.trade(2)
    valley.bill(1, hydro=400, square=-400)
    resumption = next_resumption(valley.hub, backup, {})
    changes = {(lost.interval, one.cargo.name): one.amount for lost in resumption.intervals for one in lost.changes}
    assert changes == {
        (hour(1), "BILLED"): 20 * MICRO,
        (hour(1), "EXPORTED"): 400_000,
        (hour(1), "AWARD"): -20 * MICRO,
    }
    assert [lost.interval for lost in resumption.intervals if lost.was_coupled] == [hour(2)]
    assert set(signal(valley.chain("town"), RESUME, resumption.encode())) == {"again"}
    assert next_resumption(valley.hub, valley.books("town"), {}).intervals == ()


def test_a_resumption_repeats_the_bills_that_the_hub_takes_for_lost_ones(tmp_path):
    """The restored town bills before it resumes, so its shipments get numbers that the hub has received."""
    (tmp_path / "lost").mkdir()
    lost = Valley(tmp_path / "lost", version=9)
    lost.trade(0)
    for taken_kwh in (450, 480, 500):
        lost.bill(0, hydro=taken_kwh, square=-taken_kwh)
    restored = Valley(tmp_path, version=9)
    restored.trade(0)
    restored.trade(1, cut_off=["town"])
    restored.bill(0, is_estimated=True, square=-600)
    restored.bill(1, square=-400)
    resumption = next_resumption(lost.hub, restored.books("town"), {})
    changes = {(one.interval, one.cargo.name): one.amount for lost in resumption.intervals for one in lost.changes}
    assert {key: amount for key, amount in changes.items() if key[1] != "AWARD"} == {
        (hour(0), "SHIFTED"): 0,
        (hour(0), "DEVIATED"): -5 * MICRO,
        (hour(0), "DEVIATED_WH"): 100_000,
        (hour(1), "BILLED"): -20 * MICRO,
        (hour(1), "EXPORTED"): -400_000,
    }


def test_only_the_region_that_is_off_is_blamed(tmp_path):
    valley = Valley(tmp_path, has_village=True)
    valley.trade(0)
    view = valley.net.hub.state.view
    running = Running(hour(1), 0, 0, Step.COMMIT, valley.hub.now, 0, (1, 2))
    books = HubIntervals.of(view)
    books.end_interval(running, coupled=False)
    # The regions of a valley share their validators, so the village gets its own.
    books.escrow.chains.follow(bytes(32), 100, (valley.chain("village").key("alice"),))
    books.escrow.put_region(RegionEntry("village", bytes(32), 0))
    assert len(list(uncoupled_alerts(view, ["upland"]))) == 2
    absent = {valley.chain("town").key(name) for name in VALIDATORS}
    assert [alert.subject for alert in uncoupled_alerts(view, ["upland"], absent)] == ["town"]
