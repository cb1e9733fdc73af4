"""A gateway goes on after its node has dropped old blocks, and `--check` finds a key that is still missing."""

import asyncio
import shutil
import time

import pytest

from benchmarks.week.commands import edited
from tests.coordinator.node.test_retention import DAY_S, heights
from tests.coordinator.node.two_towns import TwoTowns
from tests.gridaccord.support import gridaccord
from tests.support.simulation import START_S, Simulation, simulated

pytestmark = pytest.mark.slow

GATE_CLOSURE_S = 900


def skip_to(time_s):
    asyncio.run(Simulation.current.loop._clock.skip_to(time_s))
    time.sleep(15)


def begin_day(day):
    for before_s in (GATE_CLOSURE_S + 15, GATE_CLOSURE_S, 0):
        skip_to(START_S + day * DAY_S - before_s)


@simulated()
def test_a_gateway_that_was_off_for_longer_than_the_retention_trades_again(tmp_path):
    towns = TwoTowns(tmp_path, DAY_S)
    file = tmp_path / "beta/gateway-city.yaml"
    time.sleep(5)
    begin_day(1)
    assert towns.gas_mw() == 60
    towns.gateways[file].terminate()
    towns.gateways[file].wait()
    assert towns.gas_mw() == 0
    seen_height = towns.state("city").header.height
    towns.stop("beta")
    with edited(tmp_path / "beta/node.yaml") as settings:
        settings["retain_days"] = 92
    towns.start("beta")
    for day in (2, 100, 101):
        begin_day(day)
    assert heights(tmp_path / "beta/chains/city/ledger.sqlite").start > seen_height

    towns.start_gateway(file)
    time.sleep(5)
    begin_day(102)
    assert towns.gas_mw() == 60


@simulated()
def test_the_check_fails_while_the_folder_for_the_key_is_empty(tmp_path):
    TwoTowns(tmp_path, DAY_S)
    time.sleep(1)
    check = ("gateway", tmp_path / "beta/gateway-city.yaml", "--check")
    shutil.rmtree(tmp_path / "beta/gateway-key")  # The folder is now like one of an earlier release.
    assert "unsafe: a gateway would hold the key that pays" in gridaccord("status", tmp_path / "beta").out
    (tmp_path / "beta/gateway-key").mkdir()
    refused = gridaccord(*check)
    assert (refused.code, "gateway-key: has no key yet" in refused.err) == (1, True)
    assert gridaccord("tls", "renew", tmp_path / "beta").code == 0
    assert gridaccord(*check).code == 0
