"""`examples/consortium` works: `init` takes the consortium, and rules and dashboard use metrics that exist."""

from __future__ import annotations

import datetime
import json
import re
from pathlib import Path

import pytest
import yaml
from prometheus_client import generate_latest

from actors.scenario.scenario import Scenario
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import Home, read_settings
from coordinator.node.setup.metrics import NodeMetrics

FOLDER = Path(__file__).parents[2] / "examples" / "consortium"
METRIC = re.compile(r"gridaccord_[a-z_]+")


def test_init_takes_the_consortium_file(tmp_path: Path) -> None:
    settings = read_settings(FOLDER / "consortium.yaml", Consortium)
    create_consortium(settings, tmp_path / "northern", datetime.datetime.now(datetime.UTC), FOLDER)
    assert [chain.name for chain in Home(tmp_path / "northern" / "delta").settings.chains] == ["hub", "coast", "valley"]


@pytest.mark.parametrize(
    ("resources", "reason"),
    [(["load-mil"], "no resource load-mil; did you mean load-mill"), (["load-mill", "unit-breeze"], "same region")],
)
def test_init_refuses_a_contract_whose_meters_no_region_has(tmp_path: Path, resources: list[str], reason: str) -> None:
    """Otherwise the contract would silently not exist."""
    settings = read_settings(FOLDER / "consortium.yaml", Consortium)
    (terms, *_) = read_settings(FOLDER.parent / "five_buses" / "contracts.yaml", Scenario).contracts
    assert settings.intervals is not None
    agreed = terms.model_copy(update={"resources": tuple(resources), "payer": "alpha", "payee": "beta"})
    changed = settings.model_copy(update={"intervals": settings.intervals.model_copy(update={"contracts": (agreed,)})})
    with pytest.raises(ConfigurationError, match=reason):
        create_consortium(changed, tmp_path / "northern", datetime.datetime.now(datetime.UTC), FOLDER)


def test_rules_and_dashboard_use_metrics_of_a_node() -> None:
    metrics = NodeMetrics()
    helped = re.findall(r"# TYPE (\S+) (\S+)", generate_latest(metrics.registry).decode())
    known = {name for name, _ in helped} | {f"{name}_bucket" for name, kind in helped if kind == "histogram"}
    rules = [
        rule for group in yaml.safe_load((FOLDER / "alerts.yaml").read_text())["groups"] for rule in group["rules"]
    ]
    panels = json.loads((FOLDER / "dashboard.json").read_text())["panels"]
    expressions = [rule["expr"] for rule in rules] + [panel["targets"][0]["expr"] for panel in panels]
    assert len(expressions) == 14
    used = {name for expression in expressions for name in METRIC.findall(expression)}
    assert used <= known, f"no node has {sorted(used - known)}"
