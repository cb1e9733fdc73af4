"""A market's books agree with the hub's after a region has gone on from its backup."""

import time

import pytest

from coordinator.escrow.ledger.finalized import hub_books
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.ledger.machine.accounts import asset_of, balance
from coordinator.market.offers import MICRO
from tests.coordinator.node.consortium_harness import durable_state
from tests.gridaccord.backup.test_recovery import agree, lose_disk
from tests.gridaccord.pilot import OWNERS, succeed
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_flows_between_regions import DURATION_S, MEMBERS, importing_pilot, opening_in, start
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

PAID_IN = 2 * 10**12


def alerts(pilot, name):
    return [text for text in gridaccord("status", pilot.home(name), "--json").json["alerts"] if "disk has" not in text]


def sleep_until(opens_s, intervals, more_s):
    time.sleep(opens_s + intervals * DURATION_S + more_s - time.time())


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(2))
@simulated()
def test_owners_pay_for_what_flowed_although_a_region_has_lost_its_disk(tmp_path, seed):
    """Each interval has 0.75 MWh at 40 EUR. The hub has settled 20 EUR for its schedule, and 10 for the deviation."""
    opens_s = opening_in(3)
    lost = ("east", "west")[seed]
    member = OWNERS[lost]
    with importing_pilot(tmp_path, opens_s) as pilot:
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
