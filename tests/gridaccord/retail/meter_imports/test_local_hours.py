"""An hourly market may begin at any time: in India, in Nepal, or at an odd second. The load is scheduled for 100 Wh."""

import pytest

pytestmark = pytest.mark.slow

METER = "load.withdrawn"
HOURLY = {"length_s": 3600, "offer_w": 100}
SHIFTS_S = [1800, 900, 7]


def estimates(site):
    return [site.books.position(interval, "load").substituted for interval in site.books.scheduled()]


@pytest.mark.parametrize("shift_s", SHIFTS_S)
def test_the_readings_of_a_gateway_are_billed(utility, shift_s):
    site = utility(shift_s=shift_s, **HOURLY)
    assert site.opens_s % 3600 == shift_s
    site.start_gateway([METER])
    site.read({METER: 1000})
    for register_wh in (1070, 1200):
        site.interval({METER: register_wh})
    assert site.billed_wh() == [70, 130]
    assert estimates(site) == [False, False]
    site.check()


@pytest.mark.heavy(keep=["1800"])
@pytest.mark.parametrize("shift_s", [1800, 7])
def test_registers_that_were_read_near_the_local_hour_count_for_it(utility, shift_s):
    site = utility(shift_s=shift_s, **HOURLY)
    for _ in range(3):
        site.interval()
    site.load_file(METER, "register", {0: 1000, 1.01: 1070, 1.99: 1200})
    assert site.billed_wh() == [70, 130, 100]
    assert estimates(site) == [False, False, True]
    assert {reading.duration_s for reading in site.chain.store.readings.between(METER, 0, 2**40)} == {3600}
    site.check()


@pytest.mark.heavy(keep=["1800"])
@pytest.mark.parametrize("shift_s", SHIFTS_S)
def test_interval_values_fill_the_gap_of_a_gateway(utility, shift_s):
    site = utility(shift_s=shift_s, **HOURLY)
    site.start_gateway([METER])
    site.read({METER: 1000})
    for register_wh in (None, 1200):
        site.interval({METER: register_wh})
    assert estimates(site) == [True, True]
    site.load_file(METER, "interval", {1: 70, 2: 130})
    assert site.billed_wh() == [70, 130]
    assert estimates(site) == [False, False]
    site.check()
