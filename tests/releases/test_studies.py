"""The studies of the releases open with their figures, and resume without mixing the results of two releases."""

import json
from pathlib import Path

import pytest

from gridaccord import read_study
from gridaccord.studies.adequacy.folder import read_adequacy
from gridaccord_base.release import release
from tests.gridaccord.support import gridaccord
from tests.releases.json_keys import keys
from tests.releases.stored import RELEASE_0_5, RELEASE_0_6, contents, read_json

pytestmark = pytest.mark.slow

# Coal gives up to 100 MW at 20, and gas the rest at 50. Each day has four steps of six hours, 10 MW above the last's.
DEMAND_MW = [first_mw + 10 * day for day in range(3) for first_mw in (60, 125, 70, 145)]
PRICES = [20, 50] * 6
COST = 6 * (10_100 + 11_500 + 12_900)
STUDY = ("study", "inputs/study.yaml", "--workers", "1", "--resume", "--json", "-o")
ADEQUACY = ("adequacy", "inputs/study.yaml", "--workers", "1", "--resume", "--json", "-o", "finished/study")
SEARCH = ("study", "inputs/expansion/plan.yaml", "--weather", "inputs/expansion/years.yaml", *STUDY[2:])


def assert_right(folder):
    result = read_study(folder)
    assert result.totals["production_cost"] == pytest.approx(COST)
    assert result.prices["b"].tolist() == pytest.approx(PRICES)
    assert (result.dispatch["coal"] + result.dispatch["gas"]).tolist() == pytest.approx(DEMAND_MW)


def files(folder):
    return {path.relative_to(folder): content for path, content in contents(folder).items()}


def test_a_finished_study_keeps_its_figures(since_0_5):
    printed = read_json("printed.json")
    assert_right("finished/study")
    assert read_study("finished/study").totals.to_dict().items() >= printed["study"]["totals"].items()
    adequacy = read_adequacy(Path("finished/study")).summary()
    for figure in ("samples", "lole_h", "lole_h_error", "eens_mwh", "eens_mwh_error"):
        assert adequacy[figure] == printed["adequacy"][figure] > 0
    assert gridaccord("report", "finished/study").code == 0


def test_a_study_that_has_stored_a_terminal_and_one_region_opens(work_in):
    """The case is the city of `test_unit_and_link_outages`."""
    work_in(RELEASE_0_6)
    result = read_study("finished/secured")
    assert result.lmp.iloc[0].to_dict() == pytest.approx({"north": 10, "south": 60, "coal:terminal": 22.5}, abs=1e-3)
    assert result.regions["congestion_rent"].iloc[0].to_dict() == pytest.approx({"all": 18_000}, abs=0.1)
    assert gridaccord("report", "finished/secured").code == 0
    assert gridaccord("study", "inputs/secured.yaml", "--workers", "1", "-o", "today").code == 0
    assert gridaccord("compare", "finished/secured", "today", "-o", "compared.html").code == 0


def test_an_interrupted_study_resumes_and_keeps_its_old_parts(since_0_5):
    before = files("study")
    Path("inputs/other.yaml").write_text(Path("inputs/study.yaml").read_text() + "seed: 5\n")
    assert "other values of seed;" in gridaccord("study", "inputs/other.yaml", *STUDY[2:], "study").err
    assert files("study") == before

    resumed = gridaccord(*STUDY, "study")
    assert "study/earlier/1 has their results" in resumed.err
    assert "3 of 3 parts to run" in resumed.err
    assert keys(resumed.json) >= keys(read_json("printed.json")["study"])
    assert_right("study")
    assert files("study/earlier/1") == before
    assert read_json("study/manifest.json")["versions"]["gridaccord"] == release()
    assert "0 of 3 parts to run" in gridaccord(*STUDY, "study").err
    assert gridaccord("compare", "finished/study", "study", "-o", "compared.html").code == 0


@pytest.mark.parametrize("key", ["pace", "hub_pace"])
def test_a_study_with_a_partial_pace_resumes(work_in, key):
    """Release 0.5.0 completed such a pace with another delay."""
    work_in(RELEASE_0_5)
    manifest = read_json("study/manifest.json")
    manifest["made_from"][key] |= {"delay_ms": 250, "heartbeat_ms": 900}
    Path("study/manifest.json").write_text(json.dumps(manifest))
    with Path("inputs/study.yaml").open("a") as scenario:
        scenario.write(f"{key}: {{heartbeat_ms: 900}}\n")
    assert "study/earlier/1 has their results" in gridaccord(*STUDY, "study").err
    assert_right("study")


def test_an_interrupted_move_of_old_parts_is_completed(since_0_5):
    before = files("study")
    Path("study/earlier/1").mkdir(parents=True)
    Path("study/parts").rename("study/earlier/1/parts")
    assert gridaccord(*STUDY, "study").json["totals"]["production_cost"] == pytest.approx(COST)
    assert files("study/earlier/1") == before


def test_samples_of_adequacy_are_drawn_again_and_the_old_ones_kept(since_0_5):
    before = files("finished/study/adequacy")
    released = read_json("printed.json")["adequacy"]
    resumed = gridaccord(*ADEQUACY, "--samples", "30")
    assert "drawing 30 samples\n" in resumed.err
    assert keys(resumed.json) >= keys(released)
    assert resumed.json["eens_mwh"] == pytest.approx(released["eens_mwh"])
    assert files("finished/study/adequacy/earlier/1") == before
    assert_right("finished/study")


@pytest.mark.parametrize("folder", ["search", "finished/search"])
def test_a_search_for_sizes_begins_again_and_keeps_its_old_rounds(since_0_9, folder):
    before = files(folder)
    released = read_json("printed.json")["search"]
    assert "other values of weather, weights;" in gridaccord(*SEARCH[:2], *SEARCH[4:], folder).err
    assert files(folder) == before

    resumed = gridaccord(*SEARCH, folder)
    assert f"{folder}/earlier/1 has their results" in resumed.err
    assert keys(resumed.json) >= keys(released)
    assert resumed.json["sizes"] == pytest.approx({"wind": 625, "tie": 250, "battery": 50})
    assert resumed.json["total_cost"] == pytest.approx(released["total_cost"], rel=1e-4)
    benefit = gridaccord(*SEARCH, folder, "--benefit")
    assert "begins again" not in benefit.err
    assert benefit.json["benefit"] == pytest.approx(164_250_000, abs=50)
    assert files(f"{folder}/earlier/1") == before
