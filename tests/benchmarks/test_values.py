"""The comparison with a release lists each changed value, and nothing that a run only measures."""

from itertools import combinations, product

import pandas as pd
import pytest

from benchmarks.processes import ROOT
from benchmarks.values import results
from benchmarks.values.differences import differences, summary
from benchmarks.values.jobs import Walk, cases_in, started, walks_of
from benchmarks.values.markets import OWN_FEATURES, PYPSA_FEATURES, pairs_in_modes
from tests.gridaccord.markets.support.markets import MODES

REFUSED = {("zones", "day_ahead")}


def listed(before, now):
    return [(found.kind, found.name, found.before, found.now) for found in differences("case", before, now)]


def test_prices_times_and_columns_are_listed():
    before = {"prices": {"a": [20.0, 30.0], "(index)": ["00:00", "03:00"], "b": [5.0], "d": [1.0], "e": [None]}}
    now = {"prices": {"a": [20.01, 90.0], "(index)": ["00:00", "01:00"], "c": [5.0], "d": [], "e": [0.0]}}
    assert listed(before, now) == [
        ("prices", "a", 30, 90),
        ("prices", "(index)", "03:00", "01:00"),
        ("lost: prices", "b", 5, None),
        ("rows: prices", "d", 1, 0),
        ("prices", "e", None, 0),
        ("new: prices", "c", None, 5),
    ]
    assert "  case, b: 5 -> none" in summary([*differences("case", before, now)], 1)


def test_rounding_is_no_difference_but_the_power_of_a_house_is():
    before = {"dispatch": {"plant": [100.0], "roof": [0.002]}, "prices": {"a": [20.0]}}
    now = {"dispatch": {"plant": [100.000002], "roof": [0.0021]}, "prices": {"a": [20.0001]}}
    assert listed(before, now) == [("dispatch", "roof", 0.002, 0.0021)]


def test_a_new_error_is_one_difference():
    before = {"outcome": {"": ["solved"]}, "prices": {"a": [20.0]}}
    assert listed(before, {"outcome": {"": ["KeyError"]}}) == [("outcome", "", "solved", "KeyError")]


def test_measured_values_are_left_out(tmp_path):
    pd.DataFrame({"credit_eur": [3], "duration_s": [900], "coupling_s": [0.4]}).to_parquet(tmp_path / "bills.parquet")
    columns = {"credit_eur": [3], "duration_s": [900], "coupling_s": []}
    assert results.of_file(tmp_path / "bills.parquet") == {"file bills": columns}
    assert results.of_output("total  -1,200.50 EUR\nready after 3.1 s") == {"printed": {"total # EUR": [-1200.5]}}


@pytest.mark.parametrize("features", [OWN_FEATURES, PYPSA_FEATURES], ids=["own", "pypsa"])
def test_each_feature_meets_each_other_feature_and_each_mode(features):
    markets = list(pairs_in_modes(features, seed=0))
    assert {pair for pair, mode in markets if mode != "plain"} == {*combinations(features, 2)}
    assert {(feature, mode) for pair, mode in markets for feature in pair} == {*product(features, MODES)} - REFUSED


def test_examples_and_guides_are_found():
    assert {path.name for path in cases_in(ROOT / "examples/five_buses")} == {"contracts.yaml", "day.yaml", "grid"}
    names = [walk.name for walk in walks_of(ROOT)]
    assert {"docs/tutorial", "docs/guides/invoices"} < {*names}
    assert "docs/guides/operate" not in names


@pytest.mark.slow
def test_a_guide_gives_its_exit_codes_numbers_and_tables(tmp_path):
    script = "gridaccord clear nowhere\npython -c 'print(7)'\ngridaccord couple examples/five_buses/grid --output out"
    with started(ROOT, tmp_path / "now") as tree:
        values = tree.walked(Walk("guide", script), ROOT)
    assert [any(codes) for codes in values["guide"]["exit code"].values()] == [True, False, False]
    assert values["guide"]["printed"]["#"] == [7]
    assert len(values["guide: out/prices.csv"]["file prices"]["lmp"]) == 5 * 6
