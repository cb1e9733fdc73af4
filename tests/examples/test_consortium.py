"""`examples/consortium` works: `init` takes the consortium, and Prometheus and systemd accept their files."""

from __future__ import annotations

import datetime
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from prometheus_client import generate_latest

from coordinator.node.services.alerts import Kind, rank_of
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.home import Home
from coordinator.node.setup.metrics import NodeMetrics
from gridaccord.cli.consortium.members import signal
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings
from tests.examples.support import proves
from tests.support.programs import program

FOLDER = Path(__file__).parents[2] / "examples" / "consortium"
WALK = ["examples/consortium/README"]
ANNOUNCED = {
    "tolerates no fault": "so `init` warns",
    "^output: 2030-01-01T00:00:00 .* estimated": "It has no meter, so its bill is estimated",
    "has an account with unpaid bills": "owes the bill, which raises an alert",
}
METRIC = re.compile(r"gridaccord_[a-z_]+")


@pytest.mark.processes
@pytest.mark.slow
def test_the_town_of_the_tree_owes_the_price_of_the_coast(walked: Path) -> None:
    """50 MW fit into the tie-lines, so steam sets the price everywhere."""
    bill = re.search(r"load-town +(\S+) +(\S+) +\S+ estimated +(\S+) +(\S+)", (walked / "output").read_text())
    assert [float(number.replace(",", "")) for number in bill.groups()] == [-50, 22, 0, -50 * 22]


@proves("consortium/consortium.yaml")
def test_init_takes_the_consortium_file(tmp_path: Path) -> None:
    settings = read_settings(FOLDER / "consortium.yaml", Consortium)
    create_consortium(settings, tmp_path / "northern", datetime.datetime.now(datetime.UTC), FOLDER)
    assert [chain.name for chain in Home(tmp_path / "northern" / "delta").settings.chains] == ["hub", "coast", "valley"]
    assert {asset.issuer for chain in settings.chains for asset in chain.assets} == {"quorum"}


def test_signal_checks_the_bus_of_a_resource(tmp_path: Path) -> None:
    settings = read_settings(FOLDER / "consortium.yaml", Consortium)
    create_consortium(settings, tmp_path / "northern", datetime.datetime.now(datetime.UTC), FOLDER)
    content = json.dumps({"name": "roof", "resource": {"bus": "mil", "owner": "beta"}})
    for chain, reason in (("coast", "no bus mil; did you mean mill"), ("", "no grid of hub; use --chain")):
        with pytest.raises(ConfigurationError, match=reason):
            signal(tmp_path / "northern" / "alpha", "resource", content, chain)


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


def dashboard_queries() -> list[str]:
    panels = json.loads((FOLDER / "dashboard.json").read_text())["panels"]
    return [target["expr"] for panel in panels for target in panel["targets"]]


def check(name: str, *arguments: str | Path) -> str:
    """Run a program that must succeed, and return its output."""
    ended = subprocess.run([program(name), *arguments], capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout + ended.stderr


def test_rules_and_dashboard_use_metrics_of_a_node() -> None:
    metrics = NodeMetrics()
    helped = re.findall(r"# TYPE (\S+) (\S+)", generate_latest(metrics.registry).decode())
    known = {name for name, _ in helped} | {f"{name}_bucket" for name, kind in helped if kind == "histogram"}
    rules = [
        rule for group in yaml.safe_load((FOLDER / "alerts.yaml").read_text())["groups"] for rule in group["rules"]
    ]
    expressions = [rule["expr"] for rule in rules] + dashboard_queries()
    assert len(expressions) == 26
    used = {name for expression in expressions for name in METRIC.findall(expression)}
    assert used <= known, f"no node has {sorted(used - known)}"


def test_prometheus_parses_the_rules_and_the_queries_of_the_dashboard(tmp_path: Path) -> None:
    rules = [{"record": f"query_{number}", "expr": query} for number, query in enumerate(dashboard_queries())]
    (tmp_path / "queries.yaml").write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    check("promtool", "check", "rules", FOLDER / "alerts.yaml", tmp_path / "queries.yaml")


def test_prometheus_fires_one_alert_for_each_kind(tmp_path: Path) -> None:
    series = [{"series": f'gridaccord_alerts{{kind="{kind}"}}', "values": "1+0x10"} for kind in Kind]
    names = dict.fromkeys(Kind, "Alert") | dict.fromkeys((Kind.CERTIFICATE, Kind.AUTHORITY), "RenewalDue")
    labels = (f'{{alertname="GridAccord{names[kind]}",kind="{kind}",severity="{rank_of(kind)}"}}' for kind in Kind)
    fired = [{"labels": one, "value": 1} for one in labels]
    expression = 'sum by (alertname, kind, severity) (ALERTS{alertstate="firing"})'
    query = {"expr": expression, "eval_time": "6m", "exp_samples": fired}
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": [str(FOLDER / "alerts.yaml")], "tests": [test]}))
    check("promtool", "test", "rules", tmp_path / "test.yaml")


def test_prometheus_warns_of_an_old_backup_and_of_a_gateways_certificate(tmp_path: Path) -> None:
    times_days = {
        'last_backup_timestamp_seconds{instance="due"}': -3,
        'last_backup_timestamp_seconds{instance="fine"}': -1,
        'certificate_end_timestamp_seconds{instance="due",holder="gateway"}': 13,
        'certificate_end_timestamp_seconds{instance="due",holder="node"}': 300,
        'certificate_end_timestamp_seconds{instance="has its own alert",holder="gateway"}': 13,
        'certificate_end_timestamp_seconds{instance="has its own alert",holder="node"}': 13,
    }
    series = [{"series": f"gridaccord_{name}", "values": f"{days * 86_400}+0x10"} for name, days in times_days.items()]
    names = ("BackupDue", "ClientRenewalDue")
    fired = [{"labels": f'{{alertname="GridAccord{name}",instance="due"}}', "value": 1} for name in names]
    query = {"expr": "sum by (alertname, instance) (ALERTS)", "eval_time": "6m", "exp_samples": fired}
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": [str(FOLDER / "alerts.yaml")], "tests": [test]}))
    check("promtool", "test", "rules", tmp_path / "test.yaml")


def test_prometheus_does_not_take_a_newcomer_for_a_stalled_chain(tmp_path: Path) -> None:
    values = {
        'healthy{instance="newcomer"}': 0,
        'awaits_seat{instance="newcomer"}': 1,
        'healthy{instance="stalled"}': 0,
        'awaits_seat{instance="stalled"}': 0,
    }
    series = [{"series": f"gridaccord_{name}", "values": f"{value}+0x10"} for name, value in values.items()]
    fired = [{"labels": '{instance="stalled"}', "value": 1}]
    query = {"expr": "sum by (instance) (ALERTS)", "eval_time": "6m", "exp_samples": fired}
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": [str(FOLDER / "alerts.yaml")], "tests": [test]}))
    check("promtool", "test", "rules", tmp_path / "test.yaml")


def test_systemd_accepts_the_units(tmp_path: Path) -> None:
    for template in FOLDER.glob("*@.*"):
        unit = tmp_path / template.name.replace("@", "@alpha")
        unit.write_text(template.read_text().replace("/srv/gridaccord/.venv", sys.prefix))
    # A misspelled setting causes only a warning, which names the unit.
    assert "@alpha" not in check("systemd-analyze", "verify", *tmp_path.glob("*@alpha.*"))
