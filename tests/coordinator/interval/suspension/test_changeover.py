"""A market of protocol version 9 upgrades chain by chain, goes over to sheets, and pays for all energy once."""

from dataclasses import replace
from itertools import permutations

import pytest

from coordinator.interval.statements.schedules import Metered
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.registry import PROTOCOL, Protocol
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import MICRO
from tests.coordinator.interval.suspension.valley import Valley, hour

pytestmark = pytest.mark.slow

EUR_PER_KWH = 0.05
TIE_METERS = {"tolerance_wh": 1000, "disagreement": "mean", "patience_s": 3600, "unbilled_per_mille": 80}
TIE_METERS["collateral"] = 1000 * MICRO


def upgrade(*chains):
    """Put the version with sheets in force without waiting for the end of an epoch."""
    for chain in chains:
        view = chain.state.view
        view.put(PROTOCOL, Protocol(*[Rule.SHEETS.since] * 3).encode())
        chain.state = replace(chain.state, tree=view.tree)


def check_paid(valley, number, **taken_kwh):
    """Each importer has paid the plant's price for its energy, the plant has all of it, and nothing else is left."""
    valley.settle(number)
    right = {region: -kwh * EUR_PER_KWH for region, kwh in taken_kwh.items()}
    right["upland"] = -sum(right.values())
    assert valley.settle(number + 1) == pytest.approx(right)
    assert {name: balance(valley.chain(name).state.view, "alice", "EUR") / MICRO for name in right} == pytest.approx(
        right
    )
    assert valley.open_eur == {}
    for chain in (valley.net.hub, *valley.net.regions):
        check_books(chain.state.tree)


@pytest.mark.heavy(keep=["town-upland-hub"])
@pytest.mark.parametrize("order", [*permutations(("hub", "upland", "town"))], ids="-".join)
def test_open_intervals_are_settled_in_any_order_of_upgrading(tmp_path, order):
    valley = Valley(tmp_path, version=9)
    valley.trade(0)
    valley.trade(1, cut_off=["town"])
    valley.trade(2)
    valley.bill(0, hydro=450, square=-450)
    valley.bill(1, hydro=400)
    assert valley.open_eur == {"upland": 20}
    for number, name in enumerate(order, 3):
        assert valley.hub.sheets_from_s is None
        upgrade(valley.net.hub if name == "hub" else valley.chain(name))
        valley.trade(number)
        valley.bill(number, hydro=410, square=-410)
    valley.trade(6, 7)
    valley.trade(8, cut_off=["town"])
    valley.trade(9)
    assert valley.hub.sheets_from_s == hour(7).start_s
    for number in (8, 7, 6, 2, 9):
        valley.bill(number, square=-420, hydro=420)
    valley.bill(1, square=-400)
    for number in (0, 1, 6, 7, 8):
        valley.bill(number, square=-500)
        valley.bill(number, hydro=500)
    check_paid(valley, 10, town=5 * 500 + 3 * 410 + 2 * 420)


def test_tie_readings_that_come_after_the_change_count_on_both_sides_of_it(tmp_path):
    """The town's bills lack 100 kWh in each hour, so only the tie meters show the flow."""
    flows_kwh = {}

    def tie_rows(number, interval):
        sign = 1 if valley.names[number] == "town" else -1
        return (Metered("tie-town", sign * 1000 * flows_kwh[interval]),) if interval in flows_kwh else None

    valley = Valley(tmp_path, version=9, tie_meters=TIE_METERS, tie_rows=tie_rows)
    valley.trade(0)
    upgrade(valley.net.hub, *valley.net.regions)
    valley.trade(1, 2, 3)
    assert [valley.hub.has_sheet(hour(number)) for number in (2, 3)] == [False, True]
    for number in range(4):
        valley.bill(number, hydro=500, square=-400)
    flows_kwh |= {hour(number): 500 for number in range(4)}
    valley.wait()
    valley.wait()
    check_paid(valley, 4, town=4 * 500)


def on_the_eve(tmp_path, **settings):
    """Return a valley whose hub has just decided on sheets from hour 3 on. The town has not learnt that."""
    valley = Valley(tmp_path, version=9, **settings)
    valley.trade(0)
    upgrade(valley.net.hub, *valley.net.regions)
    step_region = valley.net._step_region

    def step_without_news(number):
        live = valley.net.hub.state, valley.net.hub.blocks
        if valley.hub.sheets_from_s is None:
            valley.last_known = live[0], [*live[1]]
        elif valley.names[number] == "town" and valley.last_known:
            valley.net.hub.state, valley.net.hub.blocks = valley.last_known
        step_region(number)
        valley.net.hub.state, valley.net.hub.blocks = live

    valley.net._step_region = step_without_news
    valley.trade(1)
    assert valley.hub.sheets_from_s == hour(3).start_s
    return valley


def test_a_region_that_is_cut_off_while_the_hub_changes_over_pays_for_that_time(tmp_path):
    valley = on_the_eve(tmp_path)
    valley.trade(2, 3, 4, 5, cut_off=["town"])
    for number in range(5):
        valley.bill(number, hydro=400, square=-400)
    assert valley.open_eur == {"upland": 60, "town": -60}
    valley.last_known = None
    valley.trade(6)
    valley.bill(6, hydro=400, square=-400)
    valley.bill(5, hydro=300, square=-300)
    valley.bill(4, hydro=450, square=-450)
    check_paid(valley, 7, town=5 * 400 + 300 + 450)
