"""`gridaccord trace`: the evidence from a reading back to the offer, and who signed each part of it."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Step
from gridaccord.cli.proofs.trace import offer_text
from tests.gridaccord.results.run_folders import LOAD, METER
from tests.gridaccord.support import gridaccord

TIME = "2020-01-27T07:00Z"
STEPS = ["reading", "bill", "instruction", "certificate", "schedule", "clearing", "offer"]


def test_a_trace_goes_from_the_reading_to_the_offer(small_run: Path) -> None:
    links = gridaccord("trace", small_run, METER, TIME, "--json").json["links"]
    assert [link["step"] for link in links] == STEPS
    found = {link["step"]: link for link in links}
    assert found["reading"]["text"] == f"meter {METER} showed 40 MWh"
    assert found["reading"]["signed_by"] == [METER]
    assert found["bill"]["text"] == "alice paid 880.530976 EUR for 40 MWh withdrawn", "the corrected bill"
    assert found["instruction"]["text"] == "withdraw 41.208126 MW"
    assert found["offer"]["signed_by"] == ["alice"]
    assert found["clearing"]["chain"] == "center"
    heights = {step: link["height"] for step, link in found.items()}
    assert heights["offer"] < heights["schedule"] == heights["instruction"] < heights["bill"]
    assert all(len(found[step]["signed_by"]) >= 3 for step in STEPS[1:-1]), "a quorum of four"


def test_a_trace_of_a_resource_in_words(small_run: Path) -> None:
    ran = gridaccord("trace", small_run / "consortium" / "alpha", LOAD, TIME)
    lines = ran.out.splitlines()
    assert lines[0] == f"{LOAD} in the hour from {TIME}, region 1"
    assert [line.split()[0] for line in lines[1::2]] == STEPS


@pytest.mark.slow
def test_a_trace_needs_a_scheduled_device_and_a_time(small_run: Path) -> None:
    for device, time, problem in (
        ("load-999", TIME, "load-999 has no schedule"),
        (LOAD, "2021-01-27T07:00Z", f"{LOAD} has no schedule"),
        (LOAD, "noon", "noon is not a time"),
    ):
        ran = gridaccord("trace", small_run, device, time)
        assert ran.code == 1
        assert problem in ran.err


def test_an_offer_keeps_the_signs_of_its_prices() -> None:
    curve = Curve(-500_000, (Step(2_000_000, -5_000_000), Step(1_000_000, 30_000_000)))
    assert offer_text(curve) == "-0.5 MW at any price; 2 MW at -5.00; 1 MW at 30.00"
