"""A region goes on from a backup while the hub has sheets. Its neighbour keeps its amounts, and nobody pays twice."""

from dataclasses import replace

import pytest

from coordinator.interval.chain.region.charges import Reason, charges
from coordinator.interval.chain.region.loss_surplus import keep_loss_surplus
from coordinator.interval.chain.region.recovery import earned_micro
from coordinator.interval.chain.region.resuming import RESUME
from coordinator.interval.chain.sheets.books import find_entry
from coordinator.interval.statements.schedules import Metered
from coordinator.interval.validator.resumption import next_resumption
from coordinator.ledger.machine.accounts import balance
from coordinator.market.offers import MICRO
from coordinator.node.cross_chain.differences import market_differences
from tests.coordinator.interval.suspension.test_changeover import TIE_METERS, upgrade
from tests.coordinator.interval.suspension.valley import Valley, hour, signal

pytestmark = pytest.mark.slow


class Backup:
    """The town's chain as it is now."""

    def __init__(self, valley):
        self._valley = valley
        self._chain = valley.chain("town")
        self._state = self._chain.state
        self._blocks = [*self._chain.blocks]

    def restore(self):
        net = self._valley.net
        self._chain.state = self._state
        self._chain.blocks[:] = self._blocks
        net._relayed_blocks[self._chain.chain_id, net.hub.chain_id] = len(self._blocks)
        net.restart(self._valley.names.index("town"))


def resume(valley):
    resumption = next_resumption(valley.hub, valley.books("town"), {})
    assert signal(valley.chain("town"), RESUME, resumption.encode()) == [""] * 3
    assert set(signal(valley.chain("town"), RESUME, resumption.encode())) == {"again"}
    valley.wait()
    assert next_resumption(valley.hub, valley.books("town"), {}).intervals == ()


def owners_eur(valley):
    return [balance(valley.chain(name).state.view, "alice", "EUR") / MICRO for name in valley.names]


def due_to_upland_eur(valley, *numbers):
    """Return all that the sheets of some hours give the upland beyond its transfers."""
    entries = (find_entry(valley.hub, hour(number), valley.names.index("upland")) for number in numbers)
    results = [entry.result for entry in entries]
    return [(result.due().beyond_transfer_micro + sum(result.shared_micro.values())) / MICRO for result in results]


def test_lost_coupled_and_suspended_intervals_are_paid_once(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.bill(0, hydro=400, square=-400)
    backup = Backup(valley)
    valley.trade(1)
    valley.trade(2, cut_off=["town"])
    valley.trade(3)
    taken_kwh = {1: 500, 2: 300, 3: 400}
    for number, kwh in taken_kwh.items():
        valley.bill(number, hydro=kwh, square=-kwh)
    assert due_to_upland_eur(valley, 1, 2) == [5, 15]
    backup.restore()
    resume(valley)
    valley.trade(4)
    assert due_to_upland_eur(valley, 1, 2) == [5, 15]
    for number, kwh in taken_kwh.items():
        valley.bill(number, square=-kwh)
    assert due_to_upland_eur(valley, 1, 2) == [5, 15]
    assert (owners_eur(valley), valley.open_eur) == ([80, -80], {})


@pytest.mark.parametrize("cut_off", [[], ["town"]], ids=["coupled", "suspended"])
def test_a_lost_correction_counts_until_the_region_bills_again(tmp_path, cut_off):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, cut_off=cut_off)
    valley.trade(2)
    valley.bill(1, hydro=400, square=-400)
    backup = Backup(valley)
    valley.bill(1, hydro=500, square=-500)
    due_eur = due_to_upland_eur(valley, 1)
    backup.restore()
    resume(valley)
    assert due_to_upland_eur(valley, 1) == due_eur
    assert (owners_eur(valley), valley.open_eur) == ([25, -25], {})
    for kwh in (500, 440):
        valley.bill(1, hydro=kwh, square=-kwh)
        assert (owners_eur(valley), valley.open_eur) == ([kwh / 20, -kwh / 20], {})


def test_a_region_that_bills_before_it_resumes_declares_that_bill_again(tmp_path):
    """Its new shipment gets a number that the hub has received."""
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, cut_off=["town"])
    valley.trade(2)
    backup = Backup(valley)
    for kwh in (450, 480, 500):
        valley.bill(0, hydro=kwh, square=-kwh)
    backup.restore()
    valley.bill(1, hydro=400, square=-400)
    assert valley.open_eur == {"upland": 20, "town": -20}
    resume(valley)
    valley.bill(0, square=-500)
    assert (owners_eur(valley), valley.open_eur) == ([45, -45], {})


@pytest.mark.parametrize("backed_up_kwh", [None, 450])
def test_lost_tie_readings_still_count(tmp_path, backed_up_kwh):
    """Only the town has a meter at the tie-line, and its bills lack 100 kWh."""
    shown_kwh = {"town": backed_up_kwh}

    def tie_rows(number, _):
        kwh = shown_kwh.get(valley.names[number])
        return kwh and (Metered("tie-town", 1000 * kwh),)

    valley = Valley(tmp_path, tie_meters=TIE_METERS, tie_rows=tie_rows)
    valley.trade(0)
    valley.bill(0, hydro=500, square=-400)
    backup = Backup(valley)
    shown_kwh["town"] = 500
    valley.wait()
    backup.restore()
    shown_kwh["town"] = backed_up_kwh
    resume(valley)
    assert due_to_upland_eur(valley, 0) == [5]
    assert owners_eur(valley) == [25, -25]


@pytest.mark.parametrize("has_bill", [True, False], ids=["to consumers", "to the neutral account if the bill is lost"])
def test_a_lost_share_of_a_surplus_is_booked_once(tmp_path, has_bill):
    """Only the upland has a surplus from losses, and only the town has demand."""
    valley = Valley(tmp_path)
    valley.trade(0)
    for region, surplus_micro in (("upland", MICRO), ("town", 0)):
        books = valley.books(region)
        keep_loss_surplus(books, hour(0), surplus_micro, valley.names)
        valley.chain(region).state = replace(valley.chain(region).state, tree=books.context.view.tree)
    backup = Backup(valley)
    valley.bill(0, square=-400)
    backup = Backup(valley) if has_bill else backup
    valley.bill(0, hydro=400)
    backup.restore()
    resume(valley)
    valley.bill(0, square=-400)
    assert due_to_upland_eur(valley, 0) == [-1]
    refunded_micro = sum(line.amount for line in charges(valley.books("town"), Reason.LOSS_REFUND, hour(0)).values())
    kept_micro = earned_micro(valley.chain("town").state.view)
    assert (refunded_micro, kept_micro) == ((MICRO, 0) if has_bill else (0, MICRO))


def test_a_backup_of_version_9_resumes_once_the_region_has_upgraded_again(tmp_path):
    valley = Valley(tmp_path, version=9)
    valley.trade(0)
    backup = Backup(valley)
    upgrade(valley.net.hub, *valley.net.regions)
    valley.trade(1, 2, 3)
    valley.bill(3, hydro=500, square=-500)
    backup.restore()
    assert next_resumption(valley.hub, valley.books("town"), {}) is None
    valley.trade(4)
    for number, kwh in enumerate((400, 400, 400, 500, 300)):
        valley.bill(number, hydro=kwh, square=-kwh)
    found = market_differences(valley.net.hub.state, valley.chain("town").state)
    assert "version" in [difference.topic for difference in found]
    upgrade(valley.chain("town"))
    resume(valley)
    valley.trade(5)
    assert (owners_eur(valley), valley.open_eur) == ([100, -100], {})
