"""A run that several tests read. It is made once for a session, because the coupling of its hours takes time."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.gridaccord.results.run_folders import RunMaker, write_events


@pytest.fixture(scope="session")
def small_run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a run of three hours. A reading of the first comes late, and the hub excludes region 2 from the second."""
    maker = RunMaker.of(3)
    maker.couple(0)
    maker.read_late(0)
    maker.couple(1, without=1)
    maker.couple(2)
    run = maker.write(tmp_path_factory.mktemp("runs") / "three hours <&>")
    first = datetime.fromtimestamp(maker.day[0][0].start_s, UTC).isoformat()
    phases = {"offers": 0.5, "coupling": 2.0, "dispatch": 0.25, "readings": 1.0}
    common = {"at": "2030-03-17T18:05:00+00:00", "elapsed_s": 300.0, "region": "1"}
    refused = [
        {
            **common,
            "kind": "refused_readings",
            "device": f"m-{number}",
            "reason": f"register of {energy_wh} Wh runs backwards",
        }
        for number, energy_wh in ((7, 5), (8, 77))
    ]
    ended = {**common, "kind": "interval_ended", "interval": first, "seconds": 4.5, "phases": phases}
    write_events(run, [*maker.events, *refused, ended])
    return run


@pytest.fixture
def optima() -> list[float]:
    """Return the central optimum of each hour in micro-units per hour."""
    return [float(hour[2]) for hour in RunMaker.of(3).day]
