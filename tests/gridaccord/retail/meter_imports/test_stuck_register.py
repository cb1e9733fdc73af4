"""The ways in which a standstill ends, through a gateway, the commands and the audit. The load takes 150 kWh a step."""

from contextlib import closing

import pytest

from coordinator.interval.metering import standstills
from coordinator.interval.statements.schedules import Metered, Stuck
from gridaccord.retail.meter_imports.own_meters import time_text
from tests.gridaccord.retail.meter_imports.test_routine_events import connect
from tests.gridaccord.retail.meter_imports.utility import Utility

pytestmark = pytest.mark.slow
METER = "load.withdrawn"


@pytest.fixture
def site(tmp_path, monkeypatch):
    with closing(Utility(tmp_path, monkeypatch, parameters={"late_limit_s": str(12 * 900)})) as site:
        # A region without tie-lines needs only the protocol version of its hub.
        site.billing.follow_hub(site.chain.state.view)
        site.start_gateway([METER])
        site.read({METER: 1_000_000})
        yield site


def show(site, *registers_kwh):
    for register_kwh in registers_kwh:
        site.interval(register_kwh and {METER: 1000 * register_kwh})


def billed_kwh(site):
    site.check()
    assert not site.billing.validation.lasting
    return [energy_wh / 1000 for energy_wh in site.billed_wh()]


@pytest.mark.heavy(keep=["catches up"])
@pytest.mark.parametrize(
    ("registers_kwh", "bills_kwh"),
    [((1480,), [160] * 3), ((1140,), [150, 150, 140]), ((None, 1560, 1700), [140] * 5)],
    ids=["catches up", "resumes", "catches up after a silence"],
)
def test_the_register_counts_again(site, registers_kwh, bills_kwh):
    show(site, 1000, 1000)
    assert (site.billed_wh(), len(site.billing.validation.lasting)) == ([150_000] * 2, 1)
    show(site, *registers_kwh)
    assert billed_kwh(site) == bills_kwh


@pytest.mark.heavy(keep=["registers_kwh0-bills_kwh0"])
@pytest.mark.parametrize(
    ("registers_kwh", "bills_kwh"),
    [((1150, 1200, 1200, 1600), [150] * 4), ((1150, 1200, 1200, 1500), [150, 50, 150, 150])],
)
def test_the_interval_before_gets_a_share_only_if_its_energy_turns_up(site, registers_kwh, bills_kwh):
    show(site, *registers_kwh)
    assert billed_kwh(site) == bills_kwh


def test_a_rise_beyond_the_ceiling_is_shared_once_it_fits(site):
    connect(site, 600_000)
    show(site, 1000, 1000, 1465, 1620)
    assert site.refusals
    assert billed_kwh(site) == [155] * 4


@pytest.mark.parametrize(("last", "bills_kwh"), [("1000kWh", [150, 150, 140]), ("1320kWh", [160, 160, 140])])
def test_the_meter_is_exchanged(site, last, bills_kwh):
    show(site, 1000, 1000)
    site.run("exchange", METER, "--at", site.time(2), "--old", last, "--new", "5kWh")
    show(site, 145)
    assert billed_kwh(site) == bills_kwh


def test_the_owner_confirms_the_value(site):
    show(site, 1000, 1000)
    site.run("correct", METER, "--at", site.time(2), "--register", "1000kWh", "--reason", "the works were closed")
    assert billed_kwh(site) == [0, 0]


def test_a_late_file_has_the_whole_standstill(site):
    show(site, *[None] * 7)
    site.load_file(METER, "register", dict.fromkeys(range(1, 7), 1_000_000) | {7: 2_120_000})
    assert billed_kwh(site) == [160] * 7
    assert max(site.books.position(interval, "load").version for interval in site.books.scheduled()) == 3


@pytest.mark.heavy
def test_shares_stay_while_their_intervals_expire(site):
    show(site, 1160, 1200, 1200, 1200, 1800)
    for register_kwh in range(1960, 4100, 160):
        site.restart_node()
        site.billing.follow_hub(site.chain.state.view)
        show(site, register_kwh)
        assert set(site.billed_wh()) == {160_000}


def test_the_audit_finds_false_shares(site, monkeypatch):
    monkeypatch.setattr(standstills, "shares_micro", lambda total_wh, _: [total_wh - 1, 1])
    show(site, 1000, 1300)
    assert site.finding()


def test_the_audit_finds_a_running_register_that_is_called_stuck(site):
    show(site, 1100)
    row = Metered("load", -150_000, True, 150_000, (Stuck(METER, 1_000_000, 1, -150_000),))
    site.state_bill(site.books.gate, 2, (row,))
    assert site.finding()


def test_a_meter_fails_within_an_interval_and_is_exchanged_within_another(site):
    show(site, 1150, 1200, 1200, None)
    site.run("exchange", METER, "--at", time_text(site.seconds(3) + 600), "--old", "1200kWh", "--new", "5kWh")
    site.load_file(METER, "register", {4: 55_000})
    assert billed_kwh(site) == [150] * 4


def test_the_estimates_at_both_ends_stay_while_their_intervals_expire(site):
    show(site, 1150, 1200, 1200, 1250)
    for register_kwh in range(1400, 3500, 150):
        site.restart_node()
        site.billing.follow_hub(site.chain.state.view)
        show(site, register_kwh)
        assert set(site.billed_wh()) == {150_000}


def test_the_audit_finds_an_estimate_that_adjoins_no_standstill(site):
    show(site, 1150, 1150, 1300, 1350)
    row = Metered("load", -150_000, True, 150_000, (Stuck(METER, 1_150_000, 1, -150_000, False, -50_000),))
    site.state_bill(site.books.gate, 2, (row,))
    assert site.finding()
