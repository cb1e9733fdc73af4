"""A planned restart changes no set point and no bill. A gateway that stays away gives each member one alert."""

import json
import shutil
import time
from pathlib import Path
from signal import SIGTERM, SIGUSR1

import pytest

from coordinator.interval.chain.region_records import Parameters
from coordinator.node.services.causes import Causes
from gridaccord.member.gateway.restarting import due_back_s, wait_before_restart_s
from tests.gridaccord.backup.test_recovery import lose_disk
from tests.gridaccord.member.gateway.city import MEMBERS, City, alerts, gas_mw, sleep_until
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

NOT_COUPLED = "region city was not coupled in the hub's last interval: ask its operator to check its gateways"


@pytest.fixture
def city(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with simulated():
        yield City()


@pytest.mark.parametrize("gate_closure_s", [0, 20, 119, 450, 600, 890, 900, 2000])
def test_a_restart_keeps_a_minute_from_gates_and_starts(gate_closure_s):
    parameters = Parameters("EUR", bytes(32), "", "alpha", 0, 900, gate_closure_s, 0, 96, 0)
    quiet_s = [at for at in range(2000) if all(60 <= (at + lead_s) % 900 <= 840 for lead_s in (0, gate_closure_s))]
    for now_s in range(0, 900, 7):
        wait_s = wait_before_restart_s(parameters, now_s)
        assert wait_s == next(at - now_s for at in quiet_s if at >= now_s) <= 240
    assert (due_back_s(parameters, 100), due_back_s(parameters, 840)) == (220, 900)


@pytest.mark.heavy
def test_a_restart_keeps_the_set_points_and_a_stop_has_one_alert(city, monkeypatch):
    for interval, second in ((0, 18), (0, 58)):  # These are just before a gate, and before a reading.
        sleep_until(interval, second)
        city.end("city", SIGUSR1)
        time.sleep(8)
        city.start("city")
    sleep_until(2, 35)
    assert set(gas_mw()) == {60}
    rows = [row for row in json.loads(succeed("bills", "beta", "--json")) if row["paid"]]
    assert [(round(row["paid"], 2), row["estimated"]) for row in rows] == [(-176, False), (80, False)] * 2
    assert '"kind": "gateway"' not in Path("beta.log").read_text()

    city.end("city", SIGUSR1)
    sleep_until(2, 59)
    assert alerts("beta") == []
    sleep_until(3, 1)
    (text,) = alerts("beta")
    assert "unit-gas may still run at the last set point: start `gridaccord gateway`" in text

    city.start("city")
    time.sleep(3)
    city.programs["city"].send_signal(SIGUSR1)
    time.sleep(1)
    city.end("city", SIGTERM)
    assert gas_mw()[-2:] == [60, 0]
    sleep_until(3, 45)
    (text,) = alerts("beta")
    assert "the gateway of chain city has been stopped" in text
    assert "may still run" not in text
    assert alerts("alpha") == alerts("gamma") == [NOT_COUPLED + ", because offers are missing there"]

    blamed_before_verdict = set()

    def note_blame(causes, hub, interval, blamed, note=Causes._note_blame):
        blamed_before_verdict.add(causes.suspended(interval).lacking_offers)
        note(causes, hub, interval, blamed)

    monkeypatch.setattr(Causes, "_note_blame", note_blame)
    sleep_until(4, 45)
    assert blamed_before_verdict == {frozenset({"city"})}, "a region that gives up on a slow hub knows the cause"

    city.start("city")
    time.sleep(3)
    (text,) = alerts("beta")
    assert "has no offer for unit-gas, so it is not coupled" in text
    assert text.endswith("while the gateway was away: keep the gateway running, and wait for the next schedule")
    sleep_until(6, 2)
    assert (gas_mw()[-1], alerts("alpha"), alerts("beta")) == (60, [], [])


@pytest.mark.heavy
def test_a_gateway_without_a_valid_certificate_has_one_alert_whose_remedy_works(city):
    sleep_until(0, 5)
    shutil.copy("beta/tls/gateway.pem", "leaked.pem")
    succeed("tls", "revoke", "beta", "leaked.pem")
    sleep_until(1, 15)
    (text,) = alerts("beta")
    assert "the gateway of chain city has been cut off from this node" in text
    (text,) = alerts("alpha")
    assert "because the hub got no offers from city" in text
    succeed("tls", "renew", "beta")
    city.end("city", SIGUSR1)
    city.start("city")
    sleep_until(3, 2)
    assert (gas_mw()[-1], alerts("alpha"), alerts("beta")) == (60, [], [])


@pytest.mark.heavy
def test_the_recovery_of_a_region_waits_for_the_hub_only_if_that_may_lack_a_quorum(city):
    time.sleep(2)
    for name in ("city", "beta", "gamma"):
        city.end(name, SIGTERM)
    lose_disk(Path("beta"), Path("backup"))
    waiting = gridaccord("recover", "beta", "reports", "--accept-loss")
    assert (waiting.code, "start the node" in waiting.out) == (3, False)
    gridaccord("recover", "gamma", "reports")
    assert "hub: gamma, alpha, delta can vote" in succeed("recover", "beta", "reports", "--accept-loss", "--wait")
    city.start("beta", "gamma")
    for name in MEMBERS:
        succeed("status", name, "--wait")
