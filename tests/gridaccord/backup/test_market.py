"""A market's books agree with the hub's after a region has gone on from its backup."""

import time

import pytest

from coordinator.escrow.chain.finalized import hub_books
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.ledger.machine.accounts import asset_of, balance
from coordinator.ledger.machine.suspense import open_entries
from coordinator.market.offers import MICRO
from tests.coordinator.node.consortium_harness import durable_state
from tests.gridaccord.backup.test_recovery import agree, lose_disk
from tests.gridaccord.pilot import OWNERS, YEARS, succeed
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_flows_between_regions import DURATION_S, MEMBERS, METER, importing_pilot, opening_in, start
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

PAID_IN = 2 * 10**12
LOSSES = (
    ("east", {"suspension_price": 25 * MICRO}),
    ("west", {}),
    ("east", {"suspension_price": 25 * MICRO, "tie_meters": {"patience_s": 4}}),
    ("east", {}),
)


def alerts(pilot, name):
    return [text for text in gridaccord("status", pilot.home(name), "--json").json["alerts"] if "disk has" not in text]


def serve_follower(pilot, name):
    pilot.start(name, "serve", pilot.home(name))
    succeed("status", pilot.home(name), "--wait")


def sleep_until(opens_s, intervals, more_s):
    time.sleep(opens_s + intervals * DURATION_S + more_s - time.time())


@pytest.mark.heavy
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(len(LOSSES)))
@simulated()
def test_owners_pay_for_what_flowed_although_a_region_has_lost_its_disk(tmp_path, seed):
    """Each interval has 0.75 MWh at 40 EUR. The hub has settled 20 EUR for its schedule, and 10 for the deviation."""
    opens_s = opening_in(3)
    lost, terms = LOSSES[seed]
    member = OWNERS[lost]
    with importing_pilot(tmp_path, opens_s, **terms) as pilot:
        pilot.settings["day_ahead"] = {}
        for region, register in (("west", "withdrawn"), ("east", "injected")) if "tie_meters" in terms else ():
            pilot.devices[region]["tie-T1"] = {"meters": {register: METER}}
        start(pilot)
        sleep_until(opens_s, 1, 5)
        succeed("backup", pilot.home(member), "-o", tmp_path / "backup", "--quiet")
        sleep_until(opens_s, 4, 5)
        for name in (lost, *MEMBERS):
            pilot.stop(name)
        lose_disk(pilot.home(member), tmp_path / "backup")
        agree(list(map(pilot.home, MEMBERS)), tmp_path / "reports", "--accept-loss")
        pilot.serve(*MEMBERS)
        pilot.gateway(lost)
        sleep_until(opens_s, 8, 16)
        assert alerts(pilot, "grid") == alerts(pilot, "rival") == []
    hub = hub_books(durable_state(pilot.ledger("hub")))
    for region, sign in (("west", 1), ("east", -1)):
        view = pilot.view(region)
        books = RegionIntervals.of(view)
        income = balance(view, OWNERS[region], "EUR") - 10**12 + books.owed(OWNERS[region])
        assert (income / MICRO, open_micro(books)) == (sign * 8 * 30, 0)
        # The neutral account has the transfers of the two intervals that are coupled, but not billed.
        assert balance(view, "neutral", "EUR") == sign * 40 * MICRO
        asset = asset_of(view, "EUR")
        assert asset.minted - asset.burned == PAID_IN + hub.position(region, "EUR") + hub.claim(region, "EUR")
        audited = gridaccord("audit", pilot.ledger(region), "--json", "--quiet").json
        assert audited["books"]["differences"] == []
        assert gridaccord("report", pilot.home(OWNERS[region]), "--json").json["verified"]


@simulated()
def test_trade_goes_on_and_no_debt_is_lost_although_the_hub_has_lost_its_disk(tmp_path):
    opens_s = opening_in(3)
    with importing_pilot(tmp_path, opens_s) as pilot:
        pilot.settings["chains"][0]["validators"] = ["rival"]
        pilot.init()
        pilot.serve("rival")
        serve_follower(pilot, "grid")
        for region in OWNERS:
            pilot.gateway(region)
        succeed("backup", pilot.home("rival"), "-o", tmp_path / "backup", "--quiet")
        sleep_until(opens_s, 2, 2)
        pilot.stop("rival")
        succeed("restore", tmp_path / "backup", pilot.home("rival"), "--chain", "hub")
        succeed("recover", pilot.home("rival"), tmp_path / "reports", "--accept-loss")
        pilot.serve("rival")
        sleep_until(opens_s, 5, 16)
        assert alerts(pilot, "grid") == alerts(pilot, "rival") == []
    hub = hub_books(durable_state(pilot.home("rival") / "chains/hub/ledger.sqlite"))
    for region, sign in (("west", 1), ("east", -1)):
        view = pilot.view(region)
        income = balance(view, OWNERS[region], "EUR") - 10**12 + RegionIntervals.of(view).owed(OWNERS[region])
        assert income / MICRO == sign * 5 * 30
        assert hub.position(region, "EUR") / MICRO == sign * (5 * 30 + 2 * 20), "two more intervals are coupled"


@pytest.mark.heavy
@simulated()
def test_recover_names_the_payments_of_a_contract_across_regions(tmp_path):
    """The east pays a fee of 3 EUR to the west for each interval, and loses two of these."""
    opens_s = opening_in(3)
    fee = {"name": "fee", "payer": "grid", "payee": "rival", "payee_region": "west", "resources": ["load-e2"]}
    with importing_pilot(tmp_path, opens_s, contracts=[fee | YEARS | {"formula": "3000000"}]) as pilot:
        start(pilot)
        sleep_until(opens_s, 1, 12)
        succeed("backup", pilot.home("grid"), "-o", tmp_path / "backup", "--quiet")
        sleep_until(opens_s, 3, 12)
        for name in ("east", *MEMBERS):
            pilot.stop(name)
        lose_disk(pilot.home("grid"), tmp_path / "backup")
        gridaccord("recover", pilot.home("rival"), tmp_path / "reports")
        warned = gridaccord("recover", pilot.home("grid"), tmp_path / "reports").out
        agree(list(map(pilot.home, MEMBERS)), tmp_path / "accepted", "--accept-loss")
        pilot.serve(*MEMBERS)
        time.sleep(10)
    assert "east: not restored: since then, contracts have sent 6.00 EUR to other regions, and received 0.00" in warned
    assert "the congestion rent of that time does not reach the surplus" in warned
    entries = open_entries(pilot.view("east")).values()
    assert [(one.amount, one.payee) for one in entries] == [(-3 * MICRO, "west:rival")] * 2


@pytest.mark.heavy
@simulated()
def test_an_exporter_alerts_while_its_neighbour_is_away_and_is_paid_on_its_return(tmp_path):
    """The west exports for 30 EUR in each interval, although the east's node and gateway have stopped."""
    opens_s = opening_in(3)
    with importing_pilot(tmp_path, opens_s) as pilot:
        pilot.settings["chains"][0]["validators"] = ["rival"]
        pilot.init()
        pilot.serve("rival")
        serve_follower(pilot, "grid")
        for region in OWNERS:
            pilot.gateway(region)
        sleep_until(opens_s, 1, 5)
        for name in ("east", "grid"):
            pilot.stop(name)
        sleep_until(opens_s, 11, 16)
        # The last of the nine suspended intervals is too recent to count.
        assert any("region west still expects 240.00 EUR from east" in text for text in alerts(pilot, "rival"))
        serve_follower(pilot, "grid")
        pilot.gateway("east")
        sleep_until(opens_s, 15, 16)
        assert alerts(pilot, "grid") == alerts(pilot, "rival") == []
    for region, sign in (("west", 1), ("east", -1)):
        view = pilot.view(region)
        books = RegionIntervals.of(view)
        income = balance(view, OWNERS[region], "EUR") - 10**12 + books.owed(OWNERS[region])
        assert (income / MICRO, open_micro(books)) == (sign * 15 * 30, 0)
