"""A wrong clock makes no block from the future, and neither a wrong peer nor a lost network stops a region."""

import time
from collections import Counter
from datetime import UTC, datetime

import pytest

from actors.virtual_time.computer import SimulatedComputer
from actors.virtual_time.processes import PROCESS
from coordinator.node.hosting.clock_check import TOLERANCE_S, WAIT_S
from tests.coordinator.node.two_towns import TwoTowns
from tests.gridaccord.support import gridaccord
from tests.support.simulation import Simulation, simulated

pytestmark = pytest.mark.slow
DURATION_S = 30


@pytest.fixture
def ahead_s(monkeypatch):
    """The error of each organization's node. Gateways ask Python for the time, and so keep the right one."""
    errors_s = Counter()

    def time_ns(_):
        process = PROCESS.get(None)
        return time.time_ns() + errors_s[process and process.organization] * 10**9

    monkeypatch.setattr(SimulatedComputer, "time_ns", time_ns)
    monkeypatch.setattr(SimulatedComputer, "time_s", lambda self: self.time_ns() / 1e9)
    monkeypatch.setattr(SimulatedComputer, "utc_now", lambda self: datetime.fromtimestamp(self.time_s(), UTC))
    return errors_s


def age_s(market, chain="city"):
    return time.time() - market.state(chain).header.time_ms / 1000


@pytest.mark.heavy
@pytest.mark.parametrize(("is_start", "hub_seats"), [(True, ["gamma"]), (False, ["beta", "gamma"])])
@simulated()
def test_trade_goes_on_after_a_clock_was_two_hours_ahead(tmp_path, ahead_s, is_start, hub_seats):
    """After the jump, nobody restarts the node, and the hub needs its vote."""
    market = TwoTowns(tmp_path, DURATION_S, hub_seats)
    restarted = ["beta"] if is_start else []

    def set_clock(error_s):
        market.stop(*restarted)
        ahead_s["beta"] = error_s
        market.start(*restarted)

    time.sleep(DURATION_S + 5)
    set_clock(7200)
    time.sleep(2 * WAIT_S)
    assert age_s(market) >= 2 * WAIT_S
    (alert,) = market.alerts("beta")
    assert "7,200 s ahead of the time of alpha, gamma, so this node makes no blocks on city" in alert
    assert not is_start or "recover" not in gridaccord("status", tmp_path / "beta").out
    set_clock(0)
    time.sleep(3 * DURATION_S)
    assert market.gas_mw() == 60
    assert not any("clock" in text for text in market.alerts("beta"))


@pytest.mark.heavy
@simulated()
def test_a_region_waits_briefly_at_most_unless_its_peers_outvote_it(tmp_path, ahead_s):
    market = TwoTowns(tmp_path, 900)

    def seconds_to_first_block(pause_s=TOLERANCE_S + 1):
        market.stop("beta")
        time.sleep(pause_s)
        height = market.state("city").header.height
        market.start("beta")
        for seconds in range(1, 30):
            time.sleep(1)
            if market.state("city").header.height > height:
                return seconds
        raise AssertionError("the region makes no block")

    ahead_s["alpha"] = 7200
    assert seconds_to_first_block() <= 6, "gamma dials, and confirms the time"
    assert not any("clock" in text for text in market.alerts("beta"))

    market.stop("gamma")
    assert WAIT_S <= seconds_to_first_block() <= WAIT_S + 2
    assert "7,200 s behind the time of alpha, and no peer confirms it" in market.alerts("beta")[0]
    assert "makes no blocks on hill" in market.alerts("alpha")[0], "a lost peer does not make a wrong clock right"

    Simulation.current.network.cut_off = {"beta"}
    assert seconds_to_first_block(pause_s=2) == 1
    assert WAIT_S <= seconds_to_first_block() <= WAIT_S + 2

    # Nothing protects a region that is cut off and starts with a wrong clock, but its alert names the cause.
    market.stop("beta")
    ahead_s["beta"] = 600
    market.start("beta")
    time.sleep(WAIT_S + 3)
    ahead_s["beta"] = 0
    Simulation.current.network.cut_off = set()
    time.sleep(5)
    assert "the clock is behind the last block of city" in market.alerts("beta")[0]
    assert (tmp_path / "beta.log").read_text().count("clock set back") == 1


@simulated()
def test_a_region_that_is_cut_off_goes_on_from_the_time_before_a_jump(tmp_path, ahead_s):
    market = TwoTowns(tmp_path, 900)
    time.sleep(10)
    Simulation.current.network.cut_off = {"beta"}
    Simulation.current.network.end_broken_calls()
    ahead_s["beta"] = 86_400
    time.sleep(25)
    assert 0 <= age_s(market) < 10
    assert "the clock has jumped 86,400 s ahead, and no peer confirms it" in market.alerts("beta")[0]
    ahead_s["beta"] = 0
    time.sleep(60)
    assert 0 <= age_s(market) < 20
    assert not any("clock" in text for text in market.alerts("beta"))
