"""Each example has a test of its amounts, and the search for surprises finds each kind of them."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from importlib import import_module
from pathlib import Path
from types import ModuleType, SimpleNamespace

import pandas as pd
import pytest

from coordinator.node.services import alerts
from coordinator.node.services.member_alerts import AbsentPeers
from tests.docs.pages import needs_processes
from tests.examples.support import EXAMPLES
from tests.examples.surprises import surprises_in, unannounced

WITHOUT_AMOUNTS = {
    "consortium/alerts.yaml": "rules for Prometheus, which test_consortium.py fires",
    "five_carriers/make.py": "wrote the cases once, from packages that the project does not install",
}


def modules() -> list[ModuleType]:
    return [import_module(f"tests.examples.{file.stem}") for file in sorted(Path(__file__).parent.glob("test_*.py"))]


def test_every_scenario_and_program_has_a_test_of_its_amounts() -> None:
    tests = [test for module in modules() for name, test in vars(module).items() if name.startswith("test_")]
    proven = {EXAMPLES / file for test in tests for file in getattr(test, "proves", ())}
    proven |= {EXAMPLES / file for file in WITHOUT_AMOUNTS}
    shipped = {file for kind in ("yaml", "py", "ipynb") for file in EXAMPLES.rglob(f"*.{kind}")}
    assert [file for file in proven if not file.exists()] == []
    assert [file for file in shipped if proven.isdisjoint((file, *file.parents))] == [], "write a test with @proves"


def test_every_walk_is_followed() -> None:
    for module in modules():
        tests = [test for name, test in vars(module).items() if name.startswith("test_")]
        assert hasattr(module, "WALK") == any("walked" in test.__code__.co_varnames for test in tests), module


def test_only_walks_with_real_nodes_have_the_mark_for_processes() -> None:
    for module in modules():
        for name, test in vars(module).items():
            if name.startswith("test_") and "walked" in test.__code__.co_varnames:
                marks = {mark.name for mark in getattr(test, "pytestmark", ())}
                assert ("processes" in marks) == needs_processes(module.WALK), name


def logged(level: str, event: str, **fields: str) -> str:
    return json.dumps({"time": 1, "level": level, "event": event, **fields})


@pytest.mark.parametrize(
    ("file", "plain", "surprising"),
    [
        ("output", "paid 4.00", "town  load-town  -50.000 estimated  0.00"),
        ("output", '{"alerts": []}', "  ALERT: the meter is not read"),
        ("output", "  peer beta         NOT connected: Connection refused", "the chain refused the offers"),
        ("output", "shed: nothing", "warning: 1 store stays idle"),
        ("a/gateway.log", logged("info", "readings final"), logged("warning", "readings refused")),
        ("a/node.log", logged("warning", "trying again"), logged("warning", "alert", reason="there is no plan")),
        ("run/events.jsonl", '{"kind": "interval_ended"}', '{"kind": "refused_readings"}'),
        ("street/invoices.csv", "estimated_kwh\n0", "estimated_kwh\n0.6"),
        ("run/tables/warnings.parquet", {"text": []}, {"text": [1]}),
        ("run/tables/bills.parquet", {"substituted": [0], "suspected": 0}, {"substituted": [1], "suspected": 0}),
    ],
)
def test_a_surprise_is_found(tmp_path: Path, file: str, plain: str | dict, surprising: str | dict) -> None:
    (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
    for content, count in ((plain, 0), (surprising, 1)):
        if isinstance(content, str):
            (tmp_path / file).write_text(content, encoding="utf-8")
        else:
            pd.DataFrame(content).astype(bool).to_parquet(tmp_path / file)
        assert len(surprises_in(tmp_path)) == count


def test_an_alert_is_judged_alike_in_a_log_and_in_status(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`status` shows an alert only if it is asked at the right moment, so a difference would fail by chance."""
    now = datetime.now(UTC)
    peers = AbsentPeers()
    peers.alerts(["beta"], now - timedelta(hours=1))
    monkeypatch.setattr(alerts, "FREE_BYTES", 2**70)
    monkeypatch.setattr(alerts, "_departed_regions", lambda *_: set())
    monkeypatch.setattr(alerts, "_of_chain", lambda *_: ())
    monkeypatch.setattr(alerts, "_lagging_versions", lambda *_: ())
    late = SimpleNamespace(clock_ahead_s=-9.0, genesis=SimpleNamespace(name="hub"))
    raised = [*peers.alerts(["beta"], now), *alerts.alerts([late], [], now, tmp_path, "it has no grid")]
    assert [alert.kind for alert in raised] == ["peer", "disk", "clock", "statements"]
    (tmp_path / "output").write_text("\n".join(f"  ALERT: {alert.text}" for alert in raised))
    records = (logged("warning", "alert", kind=alert.kind, reason=alert.text) for alert in raised)
    (tmp_path / "node.log").write_text("\n".join(records))
    assert surprises_in(tmp_path) == [f"output:   ALERT: {raised[-1].text}", f"node.log: ALERT: {raised[-1].text}"]


def test_only_words_of_the_text_announce_a_surprise() -> None:
    surprises = ["output: load-town estimated", "output: load-mill estimated"]
    announced = {"load-town estimated": "The town has no meter"}
    assert unannounced(surprises, announced, "The town has\nno meter.") == surprises[1:]
    with pytest.raises(AssertionError, match="the text does not say this"):
        unannounced(surprises, announced, "The town has a meter.")
