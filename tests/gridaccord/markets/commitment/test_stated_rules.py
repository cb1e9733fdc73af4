"""Studies, sweeps and runs keep the minimums, rules of commitment and reserves that a case states."""

import json
from pathlib import Path

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.planning.stated_rules import keeping_rules
from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.support import gridaccord
from topology.csv_folder import write_csv_folder

COMMITTED_COST = 90 * 20 + 70 * 20 + 40 * 50 + 500
"""In the second hour, gas starts and runs at its minimum."""
PLAIN_COST = 190 * 20 + 10 * 50
SPIN = {"commitment/reserves": rows(["required_mw"], spin=(20,))}


def town(min_mw=40, max_mw=100, cost=50, starts=None):
    units = {"coal": ("a", "coal", 0, 100, 0, 20), "gas": ("a", "gas", min_mw, max_mw, 0, cost)}
    return market_of(
        {"a": "town"}, units | {"oil": ("a", "oil", 0, 100, 0, 200)}, {"demand:a": [90, 110]}, None, starts
    )


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_csv_folder(town(starts={"gas": 500}).study().case, Path("grid"))
    write_scenario()


def write_scenario(**keys):
    keys |= {"name": "town", "case": "grid", "organizations": 1, "devices": {"flexible_share": 0, "meters": 4}}
    Path("day.yaml").write_text(json.dumps(keys))


def command(name, *options):
    way = ("--in-process",) if name == "run" else ("--workers", "1")
    return gridaccord(name, "day.yaml", *way, "-o", "out", *options)


def stored_cost(name):
    if name == "study":
        return ga.read_study("out").totals["production_cost"]
    return gridaccord("report", "out", "--json").json["totals"]["production_cost_eur"]


@pytest.mark.parametrize(
    ("keys", "cost"),
    [
        ({}, COMMITTED_COST),
        ({"look_ahead_h": 0}, COMMITTED_COST),
        ({"commitment": False}, PLAIN_COST),
        ({"minimums": "relaxed"}, PLAIN_COST),
    ],
)
def test_a_minimum_and_a_start_count_unless_a_key_drops_them(keys, cost):
    result = town(starts={"gas": 500}).with_keys(**keys).study().simulate()
    assert result.totals["production_cost"] == pytest.approx(cost, abs=0.01)


def test_a_minimum_alone_counts():
    result = town().study().simulate()
    assert result.dispatch["gas"].tolist() == pytest.approx([0, 40], abs=1e-4)
    assert not result.diagnostics


def test_a_named_reserve_is_bought():
    """Only coal may hold it. So it makes 80 MW, and each MW of reserve replaces coal at 20 by gas at 50."""
    result = town(min_mw=0).with_tables(**SPIN, **{"commitment/reserve_offers": rows(["up_price"], coal=(0,))})
    result = result.study().simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([80, 80], abs=1e-4)
    assert result.reserve_prices.iloc[:, 0].tolist() == pytest.approx([30, 30], abs=1e-3)
    assert not result.diagnostics


@pytest.mark.parametrize(
    ("market", "arguments", "stages"),
    [
        (town(min_mw=0), {}, (False, False)),
        (town(min_mw=40, max_mw=40), {}, (True, False)),
        (town(min_mw=40, max_mw=40, cost=0), {}, (False, False)),
        (town().with_tables(series=None), {}, (False, False)),
        (town().with_tables(series=hourly({"demand:a": [90, 110], "committed:gas": 1})), {}, (False, False)),
        (town(starts={"gas": 500}).with_tables(series=None), {}, (True, False)),
        (town().with_keys(groups=2), {}, (False, False)),
        (town(), {"has_groups": True}, (False, False)),
        (town(min_mw=0).with_tables(**{"commitment/reserves": rows(["required_mw"], all=(20,))}), {}, (True, False)),
        (town().with_tables(**SPIN).with_keys(commitment=True), {}, (True, True)),
        (town().with_tables(**SPIN).with_keys(commitment=False), {}, (False, False)),
        (town().with_tables(**SPIN).with_keys(day_ahead=False), {}, (True, False)),
        (town().with_tables(**SPIN).with_keys(pricing="zonal"), {}, (True, False)),
        (town().with_tables(**SPIN).with_keys(part_days=1), {}, (True, True)),
        (town().with_tables(**SPIN).with_keys(part_days=1), {"on_chains": True}, (True, False)),
    ],
)
def test_a_stage_is_on_if_the_case_needs_it_and_no_key_excludes_it(market, arguments, stages):
    study = market.study()
    scenario = keeping_rules(study.scenario, study.case, **arguments)
    assert (scenario.commitment, scenario.day_ahead) == stages


def test_a_key_for_plans_is_refused_if_the_case_needs_none():
    with pytest.raises(ga.GridAccordError, match="`look_ahead_h` needs `commitment`"):
        town(min_mw=0).with_keys(look_ahead_h=24).study()


@pytest.mark.slow
def test_both_studies_of_a_benefit_commit_if_only_the_project_has_a_minimum():
    engine = {"add": "unit", "id": "engine", "bus": "a", "min_mw": 40, "max_mw": 100, "marginal_cost": 25}
    result = town(min_mw=0).with_keys(changes=[engine]).study().benefit(workers=1)
    assert result.benefit == pytest.approx(PLAIN_COST - (160 * 20 + 40 * 25), abs=0.01)


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("chains", [False, True])
def test_a_sweep_commits_and_sees_a_changed_start_cost(files, chains):
    plan = ga.make_sweep("town", ga.read_scenario("day.yaml"), {"commitment": [None, False]}, chains=chains)

    def costs(**options):
        return ga.sweep(plan, "out", workers=1, in_process=chains, **options)["production_cost"].to_pylist()

    assert costs() == pytest.approx([COMMITTED_COST, PLAIN_COST], abs=0.01)
    starts = "grid/commitment/starts.csv"
    pd.read_csv(starts).assign(cost=600).to_csv(starts, index=False)
    assert costs(resume=True) == pytest.approx([COMMITTED_COST + 100, PLAIN_COST], abs=0.01)


@pytest.mark.heavy(keep=["study"])
@pytest.mark.parametrize("name", ["study", "run"])
def test_plain_results_are_never_mixed_with_committed_ones(files, name):
    """Up to release 0.10.0, a scenario without the key stored what `commitment: false` stores."""
    write_scenario(commitment=False)
    assert command(name).code == 0
    assert stored_cost(name) == pytest.approx(PLAIN_COST, abs=0.01)
    write_scenario()
    assert "began with other values of case, commitment" in command(name, "--resume").err

    manifest = json.loads(Path("out/manifest.json").read_text())
    manifest.get("versions", manifest)["gridaccord"] = "0.10.0"
    Path("out/manifest.json").write_text(json.dumps(manifest))
    assert "out/earlier/1 has their results" in command(name, "--resume").err
    assert stored_cost(name) == pytest.approx(COMMITTED_COST, abs=0.01)
    again = command(name, "--resume")
    assert (again.code, "begins again" in again.err) == (0, False)
