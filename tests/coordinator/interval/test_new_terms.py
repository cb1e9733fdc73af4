"""Regions join and leave a running market, and its tie-lines change. The chains are in memory."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.interval.chain.exchange_before_v10 import Exchanges
from coordinator.interval.chain.sheets.books import find_sheet
from coordinator.interval.chain.terms import check_terms
from coordinator.interval.statements.changes import TieLine
from coordinator.interval.statements.schedules import Metered
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.records import ACCOUNT
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.state import Change
from tests.coordinator.interval.suspension.valley import LINE_KW, Valley, hour, sells
from tests.coordinator.interval.test_intervals import TIE_METERS


@pytest.mark.heavy
def test_a_region_joins_and_the_market_loses_no_interval(tmp_path):
    valley = Valley(tmp_path, fallback="held")
    valley.trade(0)
    valley.amend(2, town=LINE_KW, village=LINE_KW)
    valley.trade(1)
    assert (valley.hub.ended.coupled, valley.hub.absent, valley.books("village").gate) == (True, (), None)
    valley.trade(2)
    assert (valley.hub.ended.coupled, valley.hub.absent) == (True, ())
    assert [valley.schedule(2, name) for name in ("hydro", "square", "green")] == [(500, 50), (-400, 50), (-100, 50)]
    assert valley.settle(3) == {"upland": 65, "town": -60, "village": -5}
    bases = [find_sheet(valley.hub, hour(number)).basis for number in range(4)]
    assert [basis.coupled for basis in bases] == [(0, 1), (0, 1), (0, 1, 2), (0, 1, 2)]
    assert [basis.is_full for basis in bases] == [True] * 4, "no interval was suspended"
    for chain in (valley.net.hub, *valley.net.regions):
        check_books(chain.state.tree)


@pytest.mark.heavy
def test_a_region_that_leaves_is_not_awaited_and_still_pays_its_debt(tmp_path):
    valley = Valley(tmp_path, has_village=True)
    valley.trade(0)
    valley.trade(1, cut_off=["village"])
    valley.amend(2, ("village",), town=LINE_KW)
    valley.trade(2)
    assert (valley.hub.ended.coupled, valley.hub.absent, valley.books("village").gate) == (True, (), hour(1))
    assert valley.schedule(2, "hydro") == (400, 50)
    assert not valley.books("town").is_suspended(hour(2))
    valley.bill(1, hydro=500, square=-400, green=-100)
    valley.settle(3)
    assert valley.settle(4) == {"upland": 70, "town": -60, "village": -10}
    assert valley.open_eur == {}


@pytest.mark.slow
def test_an_interval_that_was_suspended_before_a_region_joined_is_settled_afterwards(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, off=["upland"])
    valley.bill(1, square=-400)
    valley.amend(2, town=LINE_KW, village=LINE_KW)
    valley.settle(2)
    valley.bill(1, hydro=400)
    assert valley.settle(3) == {"upland": 40, "town": -40, "village": 0}
    assert valley.open_eur == {}


@pytest.mark.slow
def test_a_rebuilt_tie_line_has_its_new_rating_also_after_a_restart(tmp_path):
    valley = Valley(tmp_path)
    valley.offers["engine"] = sells(500, 200)
    valley.trade(0)
    valley.amend(0, town=300)
    assert valley.hub.all_terms()[-1].from_s == hour(1).start_s, "an interval that has begun keeps its terms"
    valley.trade(1)
    valley.net.restart_hub()
    valley.net.restart(1)
    valley.trade(2)
    assert [valley.schedule(number, "engine") for number in range(3)] == [(0, 50), (100, 200), (100, 200)]


@pytest.mark.slow
def test_metered_exchange_is_settled_with_the_tie_lines_of_its_own_interval(tmp_path):
    valley = Valley(tmp_path, tie_meters=TIE_METERS)
    valley.trade(0)
    valley.amend(1, town=LINE_KW, village=LINE_KW)
    valley.trade(1)
    imports_wh = [{"tie-town": -500_000, "tie-village": -70}, {"tie-town": 500_000}, {"tie-village": 70}]
    rows = [tuple(Metered(name, energy_wh) for name, energy_wh in own.items()) for own in imports_wh]
    valley.net.tie_rows = lambda number, interval: rows[number] if interval == hour(0) else None
    valley.wait()
    assert valley.settle(2) == {"upland": 50, "town": -45, "village": -5}
    assert Exchanges(valley.hub).find(hour(0)) is None


@pytest.mark.slow
def test_regions_without_the_new_grid_say_so_and_clear_alone_until_they_have_it(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.amend(1, town=1000)
    grids = dict(valley.net.later_grids)
    valley.net.later_grids.clear()
    valley.trade(1)
    assert valley.books("town").is_suspended(hour(1)), "the hub cannot keep a region from making its schedule"
    assert {duty.fault for duty in valley.net.region_duties[0].values()} == {"the grid of the new terms is missing"}
    valley.net.later_grids.update(grids)
    valley.trade(2)
    assert (valley.hub.ended.interval, valley.hub.ended.coupled) == (hour(2), True)
    assert valley.schedule(2, "hydro") == (400, 50)


@pytest.fixture(scope="module")
def prepared(tmp_path_factory):
    valley = Valley(tmp_path_factory.mktemp("valley"))
    return valley, valley.terms(1, town=LINE_KW, village=LINE_KW)


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        ({"regions": ("town", "upland", "village")}, "must begin with upland, town"),
        ({"regions": ("upland", "town", "town")}, "each once"),
        ({"departed": ("village",)}, "tie-village must join two regions that trade"),
        ({"departed": ("upland", "town", "village")}, "at least one must stay"),
        ({"ties": (TieLine("tie-town", "town", "village", 1),)}, "give the new line another id"),
        ({"from_s": hour(1).start_s + 1}, "an interval starts every 3600 s"),
        ({"files": b""}, "no grid files"),
        ({"operators": (("village", "nobody"),)}, "not registered"),
    ],
)
def test_the_hub_refuses_terms_under_which_it_could_not_go_on(prepared, changed, reason):
    valley, terms = prepared
    check_terms(valley.hub, terms)
    with pytest.raises(Rejected, match=reason):
        check_terms(valley.hub, replace(terms, **changed))


@pytest.mark.slow
def test_only_a_quorum_sets_new_terms_and_these_move_no_money(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    hub = valley.net.hub
    request = "signal", Change("terms", valley.terms(1, town=LINE_KW, village=LINE_KW).encode()).encode()
    money = valley.hub.escrow.positions(), [*hub.state.view.items(ACCOUNT)]
    assert [hub.block(request, signer=name) for name in ("v0", "v1", "alice")] == [[""], [""], ["not_validator"]]
    assert valley.hub.all_terms() == []
    assert hub.block(request, signer="v2") == [""]
    assert valley.hub.members(hour(1).start_s) == (0, 1, 2)
    assert (valley.hub.escrow.positions(), [*hub.state.view.items(ACCOUNT)]) == money
