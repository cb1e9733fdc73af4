"""`compare` gives the gains of two towns, as they are worked out by hand."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.api.examples import example_folder
from tests.gridaccord.studies.study_folder.support import parts_of, stored, two_towns
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def compared(base: ga.Study, variant: ga.Study) -> Any:
    stored(Path("base"), parts_of(base, 1))
    stored(Path("variant"), parts_of(variant, 1))
    return gridaccord("compare", "base", "variant", "--json").json


def of_both(comparison: Any, key: str) -> Any:
    return pytest.approx([values[key] for values in comparison["runs"].values()], abs=0.01)


def gains(consumers: float = 0, producers: float = 0, stores: float = 0, rent: float = 0) -> Any:
    expected = {"consumers": consumers, "producers": producers, "stores": stores, "congestion_rent": rent}
    return pytest.approx(expected, abs=0.01)


@pytest.mark.parametrize("keys", [{}, pytest.param({"day_ahead": True}, marks=pytest.mark.heavy)])
def test_gains_of_a_stronger_tie_line(keys: dict[str, Any]) -> None:
    """Each cell has the first and the second hour.

    tie-line  flow    wind    coal    gas     price west  price east
    20 MW     20, 20  70, 70  0, 0    40, 80  0, 0        50, 50
    70 MW     60, 70  80, 80  30, 40  0, 30   20, 20      20, 50
    """
    comparison = compared(two_towns(20, **keys), two_towns(70, **keys))
    half_of_rent = (70 * 30 - 40 * 50) / 2
    assert comparison["gains"]["variant"] == {
        "west": gains(consumers=-100 * 20, producers=160 * 20, rent=half_of_rent),
        "east": gains(consumers=60 * 30, rent=half_of_rent),
    }
    assert of_both(comparison, "total_cost_eur") == [120 * 50, 70 * 20 + 30 * 50]
    assert of_both(comparison, "co2_t") == [120 * 0.4, 70 + 30 * 0.4]
    assert of_both(comparison, "curtailed_mwh") == [20, 0]
    assert of_both(comparison, "congested_hours") == [2, 1]
    assert of_both(comparison, "lmp_weighted_east") == [50, (60 * 20 + 100 * 50) / 160]
    shown = gridaccord("compare", "base", "variant").out
    assert re.search(r"total cost +EUR +6,000 +2,900 +-3,100\n", shown)
    assert re.search(r"all regions +-200 +\+3,200 +0 +\+100 +\+3,100\n", shown)
    assert "No chain has verified them" in shown


@pytest.mark.slow
def test_a_store_that_moves_no_price_keeps_the_whole_saving() -> None:
    store = {"add": "store", "id": "hill", "bus": "e", "max_mwh": 5, "charge_mw": 5, "discharge_mw": 5}
    comparison = compared(two_towns(70), two_towns(70, changes=[store]))
    assert comparison["gains"]["variant"] == {"west": gains(), "east": gains(stores=5 * (50 - 20))}
    assert of_both(comparison, "total_cost_eur") == [2900, 2750]
    assert of_both(comparison, "demand_mwh") == [260, 260]
    assert of_both(comparison, "lmp_weighted_east") == [(60 * 20 + 100 * 50) / 160] * 2


@pytest.mark.slow
def test_shed_demand_is_no_saving() -> None:
    """For two hours, the east sheds 10 of 130 MW at the value of lost load, 10,000. The stronger line ends that."""
    comparison = compared(two_towns(20, (130, 130)), two_towns(70, (130, 130)))
    rent = 70 * 30 - 20 * 10_000
    assert comparison["gains"]["variant"]["east"] == gains(consumers=260 * 9950, producers=-200 * 9950, rent=rent)
    assert of_both(comparison, "total_cost_eur") == [200 * 50 + 20 * 10_000, 80 * 20 + 120 * 50]
    assert any(text.startswith("base: 20 MWh of demand are shed") for text in comparison["warnings"])
    assert not any("other loads" in text for text in comparison["warnings"])


@pytest.mark.slow
def test_another_period_has_no_gains_and_an_unfinished_study_is_refused() -> None:
    comparison = compared(two_towns(), two_towns(east_mw=(60, 60, 60)))
    assert comparison["gains"] == {}
    assert "variant has other intervals than base, so their totals are not comparable" in comparison["warnings"]
    assert raised("compared-periods-differ", comparison["diagnostics"]).subjects == ("variant",)
    stored(Path("half"), parts_of(two_towns(), 1), absent=1)
    refused = gridaccord("compare", "base", "half")
    assert refused.code == 1
    assert "half: the study is unfinished, with 1 of 2 parts" in refused.err


@pytest.mark.heavy
def test_adequacy_changes_by_the_paired_samples() -> None:
    """Without its gas, the east lacks 40 and 80 MW. Each further MW of the tie-line then serves 2 of these 120 MWh."""
    outages = [{"change": "unit", "id": "gas", "outage_rate": 0.3, "repair_h": 1e9}]
    studies = {"base": two_towns(20, changes=outages), "variant": two_towns(26, changes=outages)}
    for name, study in studies.items():
        study.adequacy(200, output=name, workers=1)
    without_costs = gridaccord("compare", *studies, "--json").json
    comparison = compared(*studies.values())
    base = comparison["runs"]["base"]
    change = comparison["adequacy_changes"]["variant"]
    assert base["eens_mwh_east"] == pytest.approx(0.3 * 120, abs=3 * base["eens_mwh_east_error"])
    assert change["eens_mwh"] == pytest.approx(-base["eens_mwh"] / 10)
    assert change["eens_mwh_error"] == pytest.approx(base["eens_mwh_error"] / 10)
    assert without_costs["adequacy_changes"] == comparison["adequacy_changes"]
    assert f"{change['eens_mwh']:.2f} ± {change['eens_mwh_error']:.2f}\n" in gridaccord("compare", *studies).out
    assert gridaccord("report", "base", "--json").json["adequacy"]["eens_mwh"] == base["eens_mwh"]


@pytest.mark.heavy
def test_a_sweep_stands_for_its_rows() -> None:
    scenario = example_folder("five_buses") / "day.yaml"
    Path("ties.yaml").write_text(f"name: ties\nscenario: {scenario}\nparameters:\n  study.tie_line_scale: [1, 1.5]\n")
    sweep = ("sweep", "ties.yaml", "-o", "ties", "--workers", "1")
    assert gridaccord(*sweep).code == 0
    assert "repeat the sweep with --hourly --resume" in gridaccord("compare", "ties").out
    assert "repeat it with --hourly --resume" in gridaccord("compare", "ties", "other").err
    assert gridaccord(*sweep, "--hourly", "--resume").code == 0
    table = pd.read_parquet("ties/results.parquet")
    comparison = gridaccord("compare", "ties", "--json").json
    assert list(comparison["runs"]) == ["row 0", "row 1"]
    assert of_both(comparison, "total_cost_eur") == table["net_cost"].tolist()
    assert of_both(comparison, "lmp_weighted_valley") == table["lmp_weighted_valley"].tolist()
    assert f"such as ties/{table['folder'][0]}" in gridaccord("report", "ties").err
    assert gridaccord("report", f"ties/{table['folder'][0]}").code == 0


@pytest.mark.heavy
def test_other_loads_and_the_adequacy_of_another_grid_get_warnings():
    two_towns().simulate(output="base", workers=1)
    two_towns(east_mw=(60, 90)).simulate(output="variant", workers=1)
    two_towns().adequacy(2, output="base", workers=1)
    two_towns(70, (60, 90)).adequacy(2, output="variant", workers=1)
    comparison = gridaccord("compare", "base", "variant", "--json").json
    warnings = comparison["warnings"]
    mixed = "its costs and its adequacy have different inputs (changes)"
    assert [text for text in warnings if "different inputs" in text] == [f"variant: {mixed}"]
    assert raised("adequacy-of-other-inputs", gridaccord("report", "variant", "--json").json["diagnostics"]) == mixed
    assert "variant has other loads than base in east;" in raised("compared-loads-differ", comparison["diagnostics"])
    Path("variant/adequacy/samples.parquet").unlink()
    assert "not finished" in raised("unreadable-adequacy", gridaccord("report", "variant").out)


@pytest.mark.slow
def test_each_difference_of_method_is_named():
    variant = two_towns(regions=1, market={"asset": "USD"}, seed=5)
    for name, study, parts in (("base", two_towns(), 1), ("variant", variant, 2)):
        stored(Path(name), parts_of(study, parts))
        study.adequacy(2, output=name, workers=1)
    diagnostics = gridaccord("compare", "base", "variant", "--json").json["diagnostics"]
    assert "gains are left out" in raised("compared-regions-differ", diagnostics)
    assert "in USD, but base in EUR" in raised("compared-currencies-differ", diagnostics)
    assert "other parts" in raised("compared-parts-differ", diagnostics)
    assert "same seed" in raised("compared-samples-differ", diagnostics)


def test_the_warnings_and_notes_of_release_0_6_stay_apart():
    (part,) = parts_of(two_towns(), 1)
    manifest = stored(Path("old"), [replace(part, notes={"defaults": ["5 % is flexible"]})]).manifest()
    del manifest["diagnostics"]
    Path("old/manifest.json").write_text(json.dumps(manifest | {"warnings": ["a limit is left out"]}))
    result = ga.read_study("old")
    assert result.warnings == [raised("unclassified", result.diagnostics)] == ["a limit is left out"]
    assert result.notes == (raised("earlier-note", result.diagnostics),) == ("5 % is flexible",)


def test_validate_names_only_the_keys_that_a_variant_has():
    checked = gridaccord("validate", example_folder("tie_line") / "line.yaml")
    assert "are left out (devices) [" in raised("unused-key", checked.out)
