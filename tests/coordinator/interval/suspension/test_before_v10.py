"""Tests of the payments between regions in the intervals without a sheet, where their rules differ."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.interval.chain.before_v10.accounts import find_account
from coordinator.interval.chain.before_v10.matching import Stake, matched, matched_deviations
from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.topics import DEVIATES
from coordinator.interval.validator.marks_before_v10 import fills_gap, mark_of_bill
from coordinator.market.offers import MICRO
from tests.coordinator.interval.suspension import valley as valley_module
from tests.coordinator.interval.suspension.test_deviations import deficits_eur
from tests.coordinator.interval.suspension.valley import Valley, hour, sells, takes

_AMOUNTS = st.integers(-(10**12), 10**12)
_STAKES = st.builds(
    Stake, st.booleans(), _AMOUNTS, st.none() | _AMOUNTS, _AMOUNTS, st.just(0) | _AMOUNTS, has_gap=st.booleans()
)
_SPELLS = st.lists(st.tuples(_STAKES, _STAKES, _STAKES), min_size=1, max_size=3)
_DEVIATIONS = st.lists(st.builds(Stake, shifted=_AMOUNTS, deviation_wh=_AMOUNTS), min_size=2, max_size=4)


@pytest.mark.heavy
def test_late_and_corrected_readings_are_settled_once(tmp_path: Path) -> None:
    valley = Valley(tmp_path, version=9)
    valley.trade(0)
    valley.trade(1, cut_off=["upland", "town"])
    valley.bill(1, hydro=400, square=0)
    assert valley.settle(2)["upland"] == 20
    valley.bill(0, hydro=400, square=-400)
    assert (valley.open_eur, valley.deficit_eur("upland")) == ({"upland": 20}, 0)
    valley.bill(1, square=-400)
    assert valley.settle(3)["upland"] == 40
    valley.bill(1, hydro=300, square=-300)
    assert valley.settle(4) == valley.settle(5) == {"upland": 35, "town": -35}
    assert [valley.net.neutral(number) for number in range(2)] == [0, 0]
    assert valley.failures() == []


@pytest.mark.heavy
@pytest.mark.parametrize(("price", "paid_eur"), [(80, 32), (100, 40), (300, 40)])
def test_silence_saves_nothing_until_the_price_has_doubled(tmp_path: Path, price: int, paid_eur: int) -> None:
    valley = Valley(tmp_path, version=9, has_village=True)
    valley.trade(0)
    valley.trade(1, cut_off=["town"], hydro=sells(3000, price))
    valley.bill(1, hydro=500, square=-400, green=-100)
    valley.settle(2)
    assert valley.settle(3)["town"] == -20 - paid_eur
    valley.bill(0, square=-400)
    assert (valley.adjustment_eur("town"), valley.deficit_eur("town")) == (20 - paid_eur, 0)
    assert valley.failures() == []


@pytest.mark.slow
def test_a_claim_that_nobody_admits_lapses_with_its_records(tmp_path: Path) -> None:
    valley = Valley(tmp_path, version=9, parameters={"late_limit_s": "7200"})
    valley.trade(0)
    valley.trade(1, cut_off=["town"])
    valley.bill(1, hydro=400, square=0)
    assert find_account(valley.hub, hour(1)) is not None
    valley.trade(30)
    assert valley.books("upland").scheduled() == [hour(28), hour(29), hour(30)]
    assert find_account(valley.hub, hour(1)) is None
    assert not valley.books("upland").is_suspended(hour(1))
    valley.bill(30, hydro=400)
    assert (valley.open_eur, valley.deficit_eur("upland")) == ({}, 20)


@pytest.mark.heavy
def test_energy_that_is_billed_at_another_time_is_paid_too(tmp_path: Path) -> None:
    valley = Valley(tmp_path, version=9)
    valley.trade(0)
    valley.trade(1, 2, cut_off=["upland"])
    valley.bill(1, square=-1500, hydro=800)
    valley.bill(2, square=-100, hydro=800)
    assert valley.settle(3) == {"upland": 100, "town": -100}
    assert valley.open_eur == {}
    valley.bill(1, square=-1000)
    assert valley.settle(4)["town"] == -80, "20 when coupled, 55 admitted, and a surcharge of 5"
    assert valley.failures() == []


@pytest.mark.heavy
@pytest.mark.parametrize("price", [0, 5])
def test_the_plant_gets_all_that_the_town_pays(tmp_path: Path, price: int) -> None:
    valley = Valley(tmp_path, version=9, has_village=True)
    valley.trade(0)
    valley.trade(1, cut_off=["town"], hydro=sells(3000, price))
    valley.bill(1, square=-400, hydro=500, green=-100)
    valley.settle(2)
    assert valley.paid_eur(1, "hydro") + valley.adjustment_eur("upland") == 20 + price / 10
    assert (valley.settle(3)["town"], valley.adjustment_eur("town"), valley.open_eur) == (-40, 0, {})
    assert valley.failures() == []


@pytest.mark.slow
def test_a_gap_counts_if_it_has_most_of_the_energy_or_of_the_deviation(tmp_path: Path) -> None:
    valley = Valley(tmp_path, version=9)
    valley.trade(0, engine=sells(900, 10), mill=takes(500))

    def counts(engine_kwh: int, square_kwh: int) -> bool:
        rows = (Metered("engine", 1000 * engine_kwh), Metered("square", 1000 * square_kwh, substituted=True))
        return fills_gap(valley.hub, valley.books("town"), hour(0), rows)

    assert counts(0, -410)
    assert counts(900, -410)
    assert not counts(800, -410)
    assert not counts(0, -400), "a resource without a meter is billed by its schedule"


@pytest.mark.slow
@given(_SPELLS)
def test_no_lie_makes_another_region_pay_more_than_it_admits_plus_its_imports(spell: list[tuple[Stake, ...]]) -> None:
    results = matched(spell)
    assert matched(results) == results
    assert sum(stake.received for stakes in results for stake in stakes) == 0
    for stake in (stake for stakes in results for stake in stakes):
        imports = 0 if stake.was_coupled else max(0, -(stake.stated or 0))
        assert stake.received >= min(0, stake.claim) - imports


def test_an_importer_does_not_pay_for_one_that_is_still_away() -> None:
    (stakes,) = matched([(Stake(stated=40), Stake(stated=-20), Stake())])
    assert [stake.received for stake in stakes] == [20, -20, 0]


def test_a_surplus_brings_exporters_to_one_price() -> None:
    (stakes,) = matched([(Stake(stated=10, exported_wh=2), Stake(stated=80, exported_wh=1), Stake(stated=-270))])
    assert [(stake.received, stake.adjustment) for stake in stakes] == [(180, 170), (90, 10), (-270, 0)]


def test_a_coupled_region_bears_the_cost_of_its_own_gap() -> None:
    town = Stake(was_coupled=True, prepaid=-90, stated=-60, has_gap=True)
    (stakes,) = matched([(Stake(was_coupled=True, prepaid=90, stated=90), town, Stake(stated=0))])
    assert [stake.adjustment for stake in stakes] == [0, -30, 0]


def test_a_payment_for_a_forgotten_interval_is_final() -> None:
    _, (plant, town) = matched([(Stake(stated=30), Stake(stated=0)), (Stake(stated=0), Stake(stated=-30))])
    assert matched([(plant, town)]) == [(plant, town)]
    (corrected,) = matched([(plant, replace(town, stated=-10))])
    assert [stake.received for stake in corrected] == [0, -30]


@pytest.mark.heavy
def test_the_report_proves_that_a_region_has_hidden_its_deviation(tmp_path, monkeypatch):
    valley = Valley(tmp_path, version=9)
    valley.trade(0)
    valley.bill(0, hydro=600)
    monkeypatch.setattr(valley_module, "mark_of_bill", lambda *_: 0)
    valley.bill(0, square=-600)
    assert valley.settle(1) == {"upland": 20, "town": -20}
    assert any("town" in one and "stated 0, but its bill gives -10000000" in one for one in valley.failures())


@pytest.mark.heavy
def test_no_deviation_is_stated_for_an_interval_before_version_5(tmp_path):
    old = Valley(tmp_path, version=4)
    new = Valley(tmp_path, version=9)
    for valley in (old, new):
        valley.trade(0)
    rows = (Metered("square", -600_000),)
    marks = [mark_of_bill(new.hub, valley.books("town"), hour(0), rows) for valley in (old, new)]
    assert marks == [0, DEVIATES]
    assert mark_of_bill(new.hub, new.books("town"), hour(0), (Metered("square", -400_001),)) == 0, "this is rounding"
    old.bill(0, hydro=600, square=-600)
    assert (old.settle(1), deficits_eur(old)) == ({"upland": 20, "town": -20}, [0, 10])
    assert old.failures() == []


@pytest.mark.slow
@given(_DEVIATIONS)
def test_no_lie_takes_more_than_twice_the_debt_that_another_region_admits(stakes):
    results = matched_deviations(tuple(stakes))
    assert sum(stake.received for stake in results) == 0
    assert all(stake.received >= 2 * min(0, stake.shifted) for stake in results)


def test_regions_whose_energy_has_one_direction_pay_nothing():
    stakes = (Stake(shifted=50, deviation_wh=1), Stake(shifted=-50, deviation_wh=1))
    assert matched_deviations(stakes) == stakes


@pytest.mark.parametrize("price", [5, 50, 400])
@pytest.mark.parametrize(
    ("lost", "neighbour", "received"),
    [
        # The town takes 100 kWh more at 90, over a full line. The plant gives 140 kWh at 50, and 40 are lost.
        ((-100_000, -9), (140_000, 7), 7),
        # It takes 100 kWh less at 50.
        ((100_000, 5), (-100_000, -5), -5),
        # Its disk was lost before it had billed the interval.
        ((0, 0), (100_000, 5), 5),
    ],
)
@pytest.mark.parametrize("sign", [1, -1], ids=["importer", "exporter"])
def test_a_neighbour_keeps_its_payment_whatever_the_price_of_a_lost_interval(price, lost, neighbour, received, sign):
    """2,000 kWh were scheduled at 50. The restored region bills 2,100 kWh again, at its suspension price."""
    restored, intact = (
        Stake(True, sign * prepaid * MICRO, shifted=sign * worth * MICRO, deviation_wh=sign * energy_wh)
        for prepaid, (energy_wh, worth) in ((-100, lost), (100, neighbour))
    )
    restored = replace(restored, stated=-sign * price * 2_100_000, exported_wh=-sign * 2_100_000, has_gap=True)
    ((restored, intact),) = matched([(restored, intact)])
    assert (intact.received, intact.adjustment) == (sign * received * MICRO, 0)
    assert restored.stated + restored.adjustment == -sign * (100 + received) * MICRO
    assert restored.award == restored.stated
