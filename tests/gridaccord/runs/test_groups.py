"""Runs in which regions form a tree of groups, each with a chain of its own."""

from __future__ import annotations

import pytest

from gridaccord.report.settlements import settlement_figures
from gridaccord.results.table_files import read_tables
from tests.gridaccord.runs.support import METERS, PATIENT, of_kind, run, scenario_file
from tests.gridaccord.runs.test_processes import logged
from tests.gridaccord.support import gridaccord
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow

REGIONS = ("north", "south", "west")
NESTED = [[["north"], "south", "west"]]


def finished(folder, *options, **changes):
    """Run the small scenario with three regions, and return who cleared alone. Only a verified run ends well."""
    folder.mkdir()
    # Flexible demand would bid at the price of a unit, and then several dispatches would be optimal.
    scenario = scenario_file(folder, west=True, devices={"meters": METERS, "flexible_share": 0}, **changes)
    return [one["alone"] for one in of_kind(run(scenario, folder / "run", *options), "interval_ended")]


def rows(folder, table, *columns):
    return sorted(tuple(row.values()) for row in read_tables(folder / "run/tables")[table].select(columns).to_pylist())


def paid(folder):
    legs = rows(folder, "settlements", "reason", "party", "amount_micro")
    return [row for row in legs if row[0] == "netting_leg" and row[1] in REGIONS]


@pytest.mark.heavy
def test_a_tree_in_two_processes_gives_the_prices_bills_and_payments_of_one_hub(tmp_path):
    flat, tree = tmp_path / "flat", tmp_path / "tree"
    finished(flat, "--in-process", intervals=2, organizations=1)
    changes = {"groups": ["north", ["south", "west"]], "cluster": {"processes": 2}, "epoch_length": 10}
    assert finished(tree, "--in-process", intervals=2, market={"step_s": 120}, **changes) == [[], []]
    for table, *columns in (
        ("prices", "interval", "bus", "lmp_eur_per_mwh"),
        ("bills", "interval", "resource", "credit_micro"),
        ("flows", "interval", "branch", "binding"),
    ):
        assert rows(tree, table, *columns) == rows(flat, table, *columns)
    assert paid(tree) == paid(flat) != []
    assert ("group 2", "group", True) in rows(tree, "chains", "chain", "role", "valid")
    assert logged(tree / "run", "alpha")["following"] == 1, "the second process follows only the top hub"
    assert all(
        one.outcome is not None for hub in read_run(tree / "run").hub.hubs.values() for one in hub.nettings.values()
    )
    trace = gridaccord("trace", tree / "run/consortium/charlie", "unit-K", "2035-05-01T00:00Z")
    assert trace.code == 0, trace.err
    assert "group 2" in trace.out


def test_a_tree_goes_on_without_a_silent_region(tmp_path):
    faults = [{"kind": "silent", "interval": 1, "region": "west"}]
    changes = {"groups": NESTED, "organizations": 1, "market": {"step_s": 5}}
    assert finished(tmp_path / "tree", "--in-process", intervals=3, faults=faults, **changes) == [[], ["west"], []]
    assert rows(tmp_path / "tree", "intervals", "excluded") == [([],), ([],), (["west"],)]
    figures = settlement_figures(read_tables(tmp_path / "tree/run/tables")["settlements"], REGIONS)
    assert [sums["other"] for sums in figures["transfers"].values()] == [0, 0, 0], "the parts add up"


@pytest.mark.processes
def test_a_tree_on_ray_goes_on_after_a_kill(tmp_path):
    faults = [{"kind": "kill_validators", "interval": 0, "validators": "bravo"}]
    assert finished(tmp_path / "tree", intervals=1, faults=faults, groups=NESTED, market=PATIENT) == [[]]
    assert rows(tmp_path / "tree", "intervals", "excluded") == [([],)]
