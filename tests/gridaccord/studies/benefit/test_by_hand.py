"""`study --benefit` gives the amounts of two towns, as they are worked out by hand, and keeps all else equal."""

import json
import re
from pathlib import Path

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.api.examples import example_folder
from gridaccord.api.studies import StudyWarning
from gridaccord.studies.benefit.appraisal import periods_per_year
from gridaccord.studies.benefit.variants import pairs_of
from tests.gridaccord.studies.parts.support import towns
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import in_a_browser, opened
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
LINK = {"add": "link", "id": "new", "from_bus": "w", "to_bus": "e", "max_mw": 50}
STORE = {"add": "store", "id": "hill", "bus": "e", "max_mwh": 5, "charge_mw": 5, "discharge_mw": 5}
FILES = {
    "grid/system.csv": (example_folder("tie_line") / "grid/system.csv").read_text().strip(),
    "grid/buses.csv": "id,area\nw,west\ne,east",
    "grid/units.csv": "id,bus,kind,min_mw,max_mw,co2_t_per_mwh\n"
    "wind,w,wind,0,80,0\ncoal,w,coal,0,100,1\ngas,e,gas,0,100,0.4",
    "grid/cost_polynomials.csv": "unit,c0,c1\nwind,0,0\ncoal,0,20\ngas,0,50",
    "grid/branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\ntie,w,e,0,0.1,20",
    "grid/series.csv": "time,demand:w,demand:e\n2030-01-01T00:00Z,50,60\n2030-01-01T01:00Z,50,100",
    "calm.csv": "time,wind (MW)\n2030-01-01T00:00Z,50\n2030-01-01T01:00Z,50",
    "windy.csv": "time,wind (MW)\n2030-01-01T00:00Z,80\n2030-01-01T01:00Z,80",
    "years.yaml": "years:\n"
    + "".join(f"  ../{year}: [{{file: {year}.csv, element: available, id: wind}}]\n" for year in ("calm", "windy")),
}


@pytest.fixture(autouse=True)
def two_towns(tmp_path, monkeypatch):
    """The west needs 50 MW, and has 80 MW of wind and coal at 20. The east has gas at 50, and a tie-line of 20 MW."""
    monkeypatch.chdir(tmp_path)
    Path("grid").mkdir()
    for name, text in FILES.items():
        Path(name).write_text(f"{text}\n")


def scenario(*changes, **keys):
    document = {"name": "<b>Towns", "case": "grid", "devices": {"flexible_share": 0}, "changes": changes}
    Path("project.yaml").write_text(json.dumps(document | keys))
    return "project.yaml"


def valued(*changes, **keys):
    return ga.Study(scenario(*changes, **keys)).benefit(workers=1)


def command(*options, folder="out"):
    return gridaccord("study", "project.yaml", "--benefit", "--workers", "1", "-o", folder, *options)


def near(expected):
    return pytest.approx(expected, abs=0.01)


@pytest.mark.heavy
def test_a_link_by_the_command_and_from_python():
    """The towns now trade 60 and 70 MW. The prices rise from 0 to 20 in the west, and fall to 20 and 50 in the east."""
    scenario(LINK)
    result = command("--json").json
    assert result["benefit"] == near(120 * 50 - (70 * 20 + 30 * 50))
    assert 0 < result["benefit_error"] < 0.01
    assert result["doubt"] is result["appraisal"] is None
    rent = (70 * 30 - 40 * 50) / 2
    assert result["regions"] == {
        "west": near({"consumers": -100 * 20, "producers": 160 * 20, "stores": 0, "congestion_rent": rent}),
        "east": near({"consumers": 60 * 30, "producers": 0, "stores": 0, "congestion_rent": rent}),
    }
    assert result["effects"]["co2_t"] == near({"without": 48, "with": 82, "change": 34})
    [link] = result["assets"]
    assert link["description"] == "new link new: 50 MW from w to e"
    assert link["earnings"] == near(50 * 30)
    summary = {key: value for key, value in result.items() if key not in ("folder", "page")}
    assert json.loads(Path("out/benefit.json").read_text()) == summary == valued(LINK).summary()
    assert gridaccord("compare", "out/base", "out/project", "--json").json["savings"]["project"]["saving"] == near(3100)


@pytest.mark.heavy(keep=["removed"])
@pytest.mark.parametrize(
    ("change", "benefit", "use"),
    [
        ({"change": "line", "id": "tie", "rating_mw": 70}, 3100, [130, 130 / 140, 1, 70 * 30]),
        ({"add": "line", "id": "twin", "like": "tie"}, 40 * 50 - 20 * 20, [40, 1, 2, 40 * 30]),
        ({"remove": "line", "id": "tie"}, -40 * 50, [40, 1, 2, 40 * 50]),
        ({"add": "unit", "id": "sun", "bus": "e", "max_mw": 10, "marginal_cost": 5}, 20 * 45, [20, 1, 2, 20 * 45]),
    ],
    ids=["changed", "line", "removed", "unit"],
)
def test_use_and_earnings(change, benefit, use):
    result = valued(change)
    assert [result.benefit, result.regions.sum().sum()] == near([benefit, benefit])
    assert result.assets.iloc[0][["energy_mwh", "utilization", "full_hours", "earnings"]].tolist() == near(use)


def test_a_store_earns_the_spread():
    result = valued(LINK, STORE)
    assert result.benefit == near(3100 + 5 * 30)
    assert result.assets.loc["hill", ["energy_mwh", "utilization", "earnings"]].tolist() == near([5, 0.5, 5 * 30])


@pytest.mark.heavy
def test_weather_years_and_an_investment():
    """In the calm year, coal replaces 90 MWh of gas. Student's t for two values is 12.706."""
    scenario(LINK)
    money = "--investment", "1e7", "--life-years", "2", "--discount-rate", "0.25", "--yearly-cost", "1e6"
    result = command("--weather", "years.yaml", *money, "--json").json
    assert {name: year["benefit"] for name, year in result["years"].items()} == near(
        {"../calm": 2700, "../windy": 3100}
    )
    assert result["benefit"] == near(2900)
    assert result["benefit_error"] == pytest.approx(12.706 * 200, abs=0.1)
    assert sum(sum(groups.values()) for groups in result["regions"].values()) == near(2900)
    annuity = 0.8 + 0.64
    appraisal = result["appraisal"]
    assert appraisal["net_present_value"] == pytest.approx(annuity * (2900 * 4380 - 1e6) - 1e7)
    assert appraisal["benefit_cost_ratio"] == pytest.approx(annuity * 2900 * 4380 / (1e7 + annuity * 1e6))
    assert appraisal["net_present_value_error"] == pytest.approx(annuity * 4380 * result["benefit_error"])
    assert "the 2 studied hours are scaled to a year of 8,760 h by a factor of 4,380" in result["notes"][0]
    assert raised("scaled-period", result["diagnostics"]) == result["notes"][0]
    assert len(list(Path("out").glob("weather-*/base"))) == 2
    assert [periods_per_year(hours) for hours in (8736, 8784, 17_520)] == [1, 1, 0.5]


def test_a_project_without_effect_is_called_so():
    with pytest.warns(StudyWarning, match="does not change beyond rounding"):
        result = valued(STORE)
    assert result.benefit == near(0)
    assert raised("no-saving", result.diagnostics) == result.doubt


@pytest.mark.heavy
def test_weather_years_of_different_lengths_cast_doubt():
    Path("grid/series.csv").write_text(FILES["grid/series.csv"] + "\n2030-01-01T02:00Z,50,100\n")
    Path("windy.csv").write_text(FILES["windy.csv"] + "\n2030-01-01T02:00Z,80\n")
    result = ga.Study(scenario(LINK)).benefit(weather="years.yaml", workers=1)
    assert "last from 2 to 3 h" in raised("unequal-weather-years", result.diagnostics)


def test_keys_about_new_elements_count_only_with_the_project():
    unit = {"add": "unit", "id": "farm", "bus": "e", "max_mw": 60, "marginal_cost": 0}
    series = [{"file": "calm.csv", "element": "available", "id": "farm"}]
    assert valued(unit, series=series).benefit == near((40 + 50) * 50)


def test_defaults_that_follow_the_case_are_equal_in_both_studies(tmp_path):
    study = ga.Study(towns(), changes=[STORE], commitment=True, regions="2")
    [pair] = pairs_of(study.scenario, study.case, None, tmp_path, tmp_path)
    assert pair.base.scenario.regions == pair.project.scenario.regions
    assert pd.read_csv(pair.base.scenario.regions)["region"].nunique() == 2


@pytest.mark.heavy
def test_a_study_resumes_and_mistakes_are_named():
    scenario(LINK)
    assert re.search(r"benefit +3,100 ± 1 EUR in 2 h\n", command().out)
    Path("out/project/parts/0000.json").unlink()
    assert "1 of 2 parts to run" in command("--resume").err
    for options, message in (
        ((), "out: not empty"),
        (("--life-years", "30"), "life_years needs an investment"),
        (("--investment", "5", "--discount-rate", "4"), "give 0.04 for 4 %"),
        (("--investment", "nan"), "investment"),
    ):
        refused = command(*options)
        assert (refused.code, message in refused.err) == (1, True)
    assert "need --benefit" in gridaccord("study", "project.yaml", "--investment", "5").err
    scenario(STORE)
    assert "began with other values of changes" in command("--resume").err
    scenario()
    assert "has no `changes` to value" in command(folder="other").err


@in_a_browser
def test_the_page_opens_with_its_warnings_and_the_project(tmp_path):
    """The east now lacks 10 MW for an hour. Without the link, that costs 10,000 per MWh."""
    Path("grid/series.csv").write_text(FILES["grid/series.csv"].replace("50,100", "50,130"))
    scenario(LINK)
    assert "warning: without the project: 10 MWh of demand are shed" in command("--investment", "1e9").err
    text, complaints = opened(tmp_path / "out/benefit.html", tmp_path / "browser")
    assert complaints == []
    body = text.partition("<script")[0]
    benefit = (40 + 100) * 50 + 10 * 10_000 - (70 * 20 + 60 * 50)
    parts = ["&lt;b&gt;Towns", "without the project: 10 MWh", "new link new: 50 MW", f">{benefit:,}</b>"]
    parts += ["scaled to a year", "Who gains", "<rect", "Use and earnings"]
    places = [body.index(part) for part in parts]
    assert places == sorted(places)


@pytest.mark.heavy(keep=['14000000-"verdict bad">Does not pay<'])
@in_a_browser
@pytest.mark.parametrize(
    ("investment", "verdict"),
    [
        (None, '"verdict good">Lowers the cost<'),
        (13_000_000, '"verdict good">Pays for itself<'),
        (3_100 * 8_760 / 2, '"verdict warned">Not clear whether it pays<'),
        (14_000_000, '"verdict bad">Does not pay<'),
    ],
)
def test_the_verdict_counts_the_investment(investment, verdict, tmp_path):
    """The link saves 3,100 in two hours, or 13,578,000 in its only year."""
    costs = {"investment": investment, "life_years": 1, "discount_rate": 0} if investment else {}
    ga.Study(scenario(LINK)).benefit(workers=1, output="out", **costs)
    assert verdict in opened(tmp_path / "out/benefit.html", tmp_path / "browser")[0]


@pytest.mark.heavy
def test_flexible_demand_is_no_saving_of_a_battery():
    """A separate linear program gives 67,786 EUR, and 696 t more CO2."""
    grid = str(example_folder("tie_line") / "grid")
    battery = STORE | {"bus": "city", "max_mwh": 200, "charge_mw": 50, "discharge_mw": 50}
    result = valued(battery, case=grid)
    assert result.benefit == pytest.approx(67_786, abs=1)
    assert result.benefit_error < 100
    assert result.effects.loc["co2_t", "change"] == pytest.approx(696, abs=1)


@pytest.mark.heavy
def test_compare_lists_a_default_and_an_edited_file():
    scenario(LINK, devices={})
    assert gridaccord("study", "grid", "-o", "base").code == 0
    Path("grid/cost_polynomials.csv").write_text(FILES["grid/cost_polynomials.csv"].replace("50", "48"))
    assert gridaccord("study", "project.yaml", "-o", "link").code == 0
    shown = gridaccord("compare", "base", "link")
    assert re.search(r"devices.flexible_share +0.05 \(the default\) instead of 0\n", shown.out)
    assert re.search(r"case.cost_polynomials.csv +other content\n", shown.out)
    assert re.search(r"changes +with \{add: link, id: new, from_bus: w, to_bus: e, max_mw: 50\}\n", shown.out)
    warning = raised("compared-keys-differ", shown.err)
    assert "not only in its `changes`, but also in devices.flexible_share, case.cost_polynomials.csv;" in warning
    keys = [pair["key"] for pair in gridaccord("compare", "base", "link", "--json").json["differences"]["link"]]
    assert sorted(keys) == ["case.cost_polynomials.csv", "changes", "devices.flexible_share", "market.round_limit"]
    study = ga.Study("project.yaml")
    for notes in (study.simulate().notes, ga.read_study("link").notes, study.benefit(workers=1).notes):
        assert notes[-1].startswith("5 % of the demand is flexible")
    assert not ga.read_study("base").notes


@pytest.mark.processes
def test_ray_gives_the_same_benefit():
    study = ga.Study(scenario(LINK, STORE))
    assert (
        study.benefit(weather="years.yaml", workers=2).summary()
        == study.benefit(weather="years.yaml", workers=1).summary()
    )


@pytest.mark.heavy(keep=["10-2"])
@pytest.mark.parametrize(("rating_mw", "full_hours"), [(10, 2), (30, 0)])
def test_a_line_is_at_its_limit_if_that_binds_after_an_outage(rating_mw, full_hours):
    """The weaker of two lines limits the trade, because it must carry all power if the other fails."""
    result = valued({"add": "line", "id": "twin", "like": "tie", "rating_mw": rating_mw}, security="n-1")
    assert result.assets.loc["twin", ["energy_mwh", "full_hours"]].tolist() == near([min(rating_mw, 20), full_hours])


def test_a_store_is_at_its_limit_while_it_charges_at_full_power():
    """With the link, the east's price rises from 20 to 50. The store buys at its limit, and sells at half of it."""
    assets = valued(LINK, STORE | {"discharge_mw": 10}).assets
    assert assets.loc["hill", ["energy_mwh", "full_hours"]].tolist() == near([5, 1])
