"""Delays and partitions between organizations."""

import json
import math

import pytest

from gridaccord.runs.network import check_network_faults, link_delay_s
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.runs.support import of_kind, on_one_hub, run, scenario_file


def fault(kind, names, interval=0, **more):
    return {"kind": kind, "interval": interval, "organizations": names.split(), **more}


def test_delays_add_up_and_a_partition_cuts_only_the_links_between_its_sides():
    faults = [fault("partition", "alpha bravo"), fault("delay", "delta", delay_ms=30)]
    scenario = Scenario(name="x", case="x", faults=faults, cluster={"delay_ms": 10})
    for pair, wanted in {"alpha bravo": 0.01, "charlie delta": 0.04, "bravo charlie": math.inf}.items():
        for ends in (pair.split(), pair.split()[::-1]):
            assert link_delay_s(scenario, scenario.faults, *ends) == wanted


@pytest.mark.parametrize(
    ("faults", "message"),
    [
        ([fault("partition", "alfa")], "did you mean alpha"),
        ([fault("partition", "alpha bravo charlie delta")], "list only one side"),
        ([fault("partition", "alpha bravo")], "add `seconds`"),
        ([fault("partition", "alpha", intervals=3), fault("partition", "bravo", 2)], r"faults\[1\].*interval 2 cannot"),
    ],
)
def test_an_impossible_partition_is_refused(faults, message):
    with pytest.raises(ConfigurationError, match=message):
        check_network_faults(*on_one_hub(Scenario(name="x", case="x", faults=faults)))


@pytest.mark.heavy
def test_a_market_continues_without_a_minority_and_halts_without_a_quorum(tmp_path):
    faults = [
        fault("partition", "alpha"),
        fault("partition", "alpha bravo", 1, seconds=5),
        fault("delay", "alpha bravo", 2, delay_ms=40),
    ]
    log = run(scenario_file(tmp_path, intervals=3, faults=faults, overlap=False), tmp_path / "run", "--in-process")
    assert [one["alone"] for one in of_kind(log, "interval_ended")] == [[], [], []]
    order = [one["kind"] for one in log if one["kind"] in ("interval_ended", "recovered")]
    assert order == ["interval_ended", "recovered", "recovered", "interval_ended", "interval_ended", "recovered"]
    lines = map(json.loads, (tmp_path / "run/logs/alpha.log").read_text().splitlines())
    assert {one["peer"] for one in lines if "cut this link" in one.get("reason", "")} == {"bravo", "charlie", "delta"}
