"""Hours with tie-lines out of service are verified on their own topology."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from gridaccord.results.collect import RunRecord
from gridaccord.verification.market import MarketChecks
from tests.gridaccord.results.run_folders import RunMaker
from tests.support.run_records import read_run, table_rows, verify

pytestmark = pytest.mark.slow

OF_REGION_2 = ("tie-119", "tie-12", "tie-24", "tie-41")


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a run of two hours. Region 2 is an island in the second one."""
    made = RunMaker.of(2)
    made.couple(0)
    for tie in OF_REGION_2:
        assert made.net.switch(1, tie, made.day[1][0].start_s, out=True) == ""
    for _ in range(6):
        made.net.step()
    made.couple(1)
    return made.write(tmp_path_factory.mktemp("island"))


@pytest.fixture(scope="module")
def record(run: Path) -> RunRecord:
    return read_run(run)


@pytest.mark.heavy
def test_every_check_passes(run: Path) -> None:
    found = verify(run)
    assert found.passed, [str(failure) for failure in found.failures]
    assert found.check("optimum").worst < 1e-6


def test_a_tie_line_out_of_service_has_no_flow_and_no_rent(record: RunRecord) -> None:
    first, second = record.hub.ended
    assert (first.ties_out, second.ties_out) == ((), OF_REGION_2)
    for start_ms, tie, *_, flow_mw, _limit, _is_binding, _shadow, rent_micro, _rent in table_rows(record)["tie_lines"]:
        is_out = start_ms == second.interval.start_s * 1000 and f"tie-{tie}" in OF_REGION_2
        assert (flow_mw == 0) == is_out
        assert (rent_micro is None) == is_out


def test_an_agreement_is_not_optimal_on_another_topology(record: RunRecord) -> None:
    """The check fails if it assumes all tie-lines for an hour that lacked some."""
    ended = [replace(one, ties_out=()) for one in record.hub.ended]
    checks = MarketChecks(replace(record, hub=replace(record.hub, ended=ended)))
    checks.run()
    assert {failure.interval for failure in checks.optimum.failures} == {ended[1].interval}
