"""Energy in quarter-hours, and its division within a community."""

from __future__ import annotations

import numpy as np
import pytest

from coordinator.extensions.contracts.terms import Offset
from coordinator.extensions.retail.courses import recorded_course
from coordinator.extensions.retail.profiles import Calendar, register_profile, total_profile
from coordinator.extensions.retail.records import DAY_S, Month
from coordinator.extensions.retail.sharing import share
from coordinator.ledger.machine.meter_log import UNEVENTFUL, Happened, Life, MeterEvent

CALENDAR = Calendar(Month("1970-02", 31 * DAY_S, 59 * DAY_S, (Offset(31 * DAY_S, 0),)))
EDGES_S = CALENDAR.edges_s


def test_fixed_keys_give_the_values_of_openenergyid():
    """The expected values are from `energysharing.calculate` of openenergyid 0.4.0, with the method FIXED."""
    imports_wh = np.array([[300, 0, 120, 50], [40, 25, 500, 0], [0, 10, 10, 900], [200, 200, 200, 200]])
    exports_wh = np.array([[0, 1000, 0, 200], [0, 600, 0, 300], [0, 2000, 0, 0], [100, 0, 300, 0]])
    bought_wh, sold_wh = share(imports_wh, exports_wh, np.tile([400_000, 100_000, 300_000, 200_000], (4, 1)))
    assert bought_wh.tolist() == [[300, 0, 120, 50], [40, 25, 270, 0], [0, 0, 10, 400], [120, 40, 30, 80]]
    peer_wh = [[0, 408.33, 0, 61.67], [0, 243.33, 0, 91.67], [0, 410, 0, 0], [60, 0, 210, 0]]
    assert np.abs(sold_wh - peer_wh).max() < 1


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("has_shares", [False, True])
def test_what_is_bought_is_sold_and_was_exported(seed, has_shares):
    draw, most_wh = np.random.default_rng(seed), (2, 9, 1000, 10**8)[seed % 4]
    imports_wh, exports_wh = draw.integers(0, most_wh, (2, 200, 7)) * draw.integers(0, 2, (2, 200, 7))
    shares_ppm = draw.integers(0, 10**6 // (1 + seed), (200, 7)) * draw.integers(0, 2, 7) if has_shares else None
    bought_wh, sold_wh = share(imports_wh, exports_wh, shares_ppm)
    assert bought_wh.any()
    assert np.array_equal(bought_wh.sum(axis=1), sold_wh.sum(axis=1))
    assert ((bought_wh >= 0) & (bought_wh <= imports_wh) & (sold_wh >= 0) & (sold_wh <= exports_wh)).all()
    if not has_shares:
        assert np.array_equal(bought_wh.sum(axis=1), np.minimum(imports_wh.sum(axis=1), exports_wh.sum(axis=1)))


def test_rounding_favours_nobody_over_a_month():
    bought_wh, _ = share(np.tile([5, 5, 5, 0], (300, 1)), np.tile([0, 0, 0, 1], (300, 1)))
    assert bought_wh.sum(axis=0).tolist() == [100, 100, 100, 0]


def profile(times_s, registers_wh, *events):
    life = Life(events) if events else UNEVENTFUL
    return register_profile(life, recorded_course(life, np.array(times_s), np.array(registers_wh)), CALENDAR)


def test_a_span_is_spread_without_losing_energy():
    found = profile([EDGES_S[0] - 900, EDGES_S[3], EDGES_S[4], EDGES_S[-1]], [100, 110, 117, 5117])
    assert found.energy_wh[:4].tolist() == [3, 2, 3, 7]
    assert found.energy_wh[4:].sum() == 5000
    assert not found.is_unknown.any()
    assert found.is_guessed[:6].tolist() == [False] * 5 + [True], "an hour between two marks is no guess"


def test_an_exchange_counts_both_meters_and_a_removed_one_nothing():
    exchange = MeterEvent(Happened.EXCHANGED, int(EDGES_S[1]) + 450, 9030, 5)
    removal = MeterEvent(Happened.REMOVED, int(EDGES_S[3]), 20)
    found = profile(EDGES_S[:3], [9000, 9010, 12], exchange, removal)
    assert found.energy_wh[:3].tolist() == [10, 27, 8]
    assert not found.energy_wh[3:].any()
    assert not found.is_unknown.any()


def test_missing_days_get_the_energy_of_the_same_time_on_other_days():
    daily_wh = np.arange(96) % 7
    found = total_profile([profile(EDGES_S[96:289], np.append(0, np.tile(daily_wh, 2).cumsum()))], CALENDAR, True)
    assert np.array_equal(found.energy_wh, np.tile(daily_wh, 28))
    assert np.flatnonzero(~found.is_unknown).tolist() == list(range(96, 288))


def test_a_roof_exports_nothing_before_its_first_reading():
    found = total_profile([profile(EDGES_S[[-2, -1]], [0, 9])], CALENDAR, False)
    assert (found.energy_wh.sum(), found.is_unknown.any()) == (9, False)
