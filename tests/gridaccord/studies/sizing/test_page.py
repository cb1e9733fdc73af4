"""The page of a plan: each project's benefit by hand, figures that add up, and the page in a browser."""

import json
import re
from dataclasses import replace
from datetime import datetime

import pytest

import gridaccord as ga
from coordinator.market.errors import SolverError
from gridaccord.api.examples import example_folder
from gridaccord.report.compare.gains import apportioned, gain_rows
from gridaccord.report.compare.sizing import RoundedCosts
from gridaccord.studies.sizing import choosing, projects, search
from tests.gridaccord.studies.sizing.test_circuits import CIRCUIT, MESH, case_of
from tests.gridaccord.studies.sizing.test_pathways import HOURS, LINE, SAVING_PER_MW, TOWN, plant
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import in_a_browser
from tests.gridaccord.web.browser import opened_browser

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
PLAN = example_folder("expansion") / "plan.yaml"
YEARS = PLAN.with_name("years.yaml")
SUN = plant("sun", 0, 1000, max_mw=50)


def planned(folder, *candidates, case=TOWN, **keys):
    return ga.Study(case, candidates=[*candidates], **keys).size(output=folder, workers=1)


def benefits(sizing):
    return {project.id: project.benefit for project in sizing.projects if project.is_chosen}


def page_data(folder):
    return json.loads(re.search(r'id="figures">(.*?)</script>', (folder / "plan.html").read_text())[1])


def test_the_example_has_the_benefits_by_hand_and_with_a_simulation_its_gains(tmp_path):
    """Each missing MW of a day or night burns gas at 80 for 4,380 h.

    Without the line, only 100 MW arrive. A windy year then burns 300 MW, and a calm one 300 instead of 125.
    """
    command = "study", PLAN, "--weather", YEARS, "--workers", "1", "-o", tmp_path
    assert f"page: {tmp_path / 'plan.html'}" in gridaccord(*command).out
    data = page_data(tmp_path)
    by_hand = {"wind": 0.75 * 500 + 0.25 * 375, "battery": 50, "tie": 0.75 * 300 + 0.25 * 175}
    found = {project["id"]: project["benefit"] for project in data["sizing"]["projects"]}
    assert found == pytest.approx({name: mw * 4380 * 80 for name, mw in by_hand.items()})
    tie = ["line tie", "94,170,000", "± 1,000", "7,500,000", "86,670,000", "+150 MW", "coast \N{EN DASH} city", "0"]
    assert tie in data["project_rows"]
    assert "--benefit" in data["no_gains"]
    gridaccord(*command, "--resume", "--benefit")
    assert page_data(tmp_path)["gain_rows"][-1][1::4] == ["+62,100,000", "+164,250,000"]


def test_the_rounds_without_a_project_are_no_part_of_the_search(tmp_path):
    study = ga.Study(TOWN, candidates=[LINE, SUN])
    alone = study.size().summary()
    valued = study.size(output=tmp_path).summary()
    assert valued | {"projects": None} == alone | {"projects": None}
    assert (tmp_path / "rounds.jsonl").read_text().count('"cuts"') == alone["rounds"][-1]["round"]
    (tmp_path / "take_outs.json").write_text("[")
    assert study.size(output=tmp_path, resume=True).summary() == valued


@pytest.mark.parametrize("foresight", [True, False])
def test_a_benefit_is_the_present_value_of_the_periods_with_the_project(tmp_path, foresight):
    periods = [{"year": 2030}, {"year": 2031}, {"year": 2032}]
    sizing = planned(tmp_path, LINE | {"first_year": 2031}, periods=periods, discount_rate=0.25, foresight=foresight)
    assert benefits(sizing) == pytest.approx({"ac": (0.8 + 0.64) * 100 * SAVING_PER_MW})
    data = page_data(tmp_path)
    assert [stage["projects"][0]["added"] for stage in data["stages"]] == [0, 100, 100]
    assert data["period_rows"][2] == ["2031 to 2031", "17,520,000", "10,000,000", "27,520,000", "0.8", "22,016,000"]
    assert data["period_rows"][-1][-1] == f"{52_560_000 + 22_016_000 + 17_612_800:,}"


@pytest.mark.parametrize("keys", [{"module_mw": 100}, {}, {"module_mw": 100, "rating_mw": 200, "circuits": True}])
def test_a_new_line_is_taken_out_with_its_reactance(tmp_path, keys):
    """A line of 0 MW that still tied the angles of its ends would stop all flows."""
    line = {"add": "line", "id": "second", "like": "ac", "rating_mw": 100, "yearly_cost_per_mw": 10_000}
    sizing = planned(tmp_path, line | keys, case=MESH)
    without = ga.Study(sizing.scenario, sizes={"second": 0}).simulate().totals["total_cost"]
    assert without == pytest.approx((200 * 10 + 100 * 50) * HOURS)
    assert sizing.operating_cost < without
    assert benefits(sizing) == pytest.approx({"second": without - sizing.operating_cost})


def test_a_shortage_counts_at_the_value_of_lost_load(tmp_path):
    short = case_of(620, ("ac", 0.1, 100))
    sizing = planned(tmp_path, plant("peaker", 100, 1000), case=short, value_of_lost_load=5000)
    (peaker,) = sizing.projects
    assert (peaker.benefit, peaker.avoided_shed_mwh) == pytest.approx((20 * HOURS * 4900, 20 * HOURS), rel=1e-5)


def test_a_closed_plant_is_a_project_that_saves_its_cost(tmp_path):
    planned(tmp_path, {"change": "unit", "id": "dear", "max_mw": 500, "least_mw": 0, "yearly_cost_per_mw": 1000})
    name, benefit, _, cost, net, change, *_ = page_data(tmp_path)["project_rows"][1]
    assert (name, benefit, cost, net, change) == ("unit dear", "0", "-400,000", "400,000", "-400 MW")


def test_the_error_is_the_gap_in_money(tmp_path, monkeypatch):
    monkeypatch.setattr(search, "_SMALL", 0)
    sizing = ga.Study(PLAN, sizing_gap=0.05).size(output=tmp_path)
    gap = sizing.total_cost - sizing.lower_bound
    assert gap > 10_000
    assert {project.benefit_error for project in sizing.projects if project.is_chosen} == {gap}
    assert gap <= float(re.sub(r"\D", "", page_data(tmp_path)["project_rows"][1][2])) < 1.2 * gap


def test_a_time_limit_also_bounds_the_benefits(tmp_path):
    sizing = planned(tmp_path, SUN | {"least_mw": 50}, sizing_time_s=1e-9)
    assert [project.left_out for project in sizing.projects] == ["time"]


def test_the_page_names_the_projects_without_a_benefit(tmp_path, monkeypatch):
    monkeypatch.setattr(projects, "MOST_VALUED", 1)
    needed = {"add": "line", "id": "needed", "like": "ac", "rating_mw": 100, "least_mw": 100} | CIRCUIT
    sizing = planned(tmp_path, SUN, plant("roof", 0, 10, max_mw=10), needed)
    assert benefits(sizing) == pytest.approx({"sun": 50 * 10 * HOURS, "roof": None, "needed": None})
    assert [names for _, names in page_data(tmp_path)["left_out"]] == ["roof", "needed"]


def test_a_failed_or_interrupted_take_out_still_leaves_a_page(tmp_path, monkeypatch):
    errors = [SolverError("infeasible"), KeyboardInterrupt()]

    def failing(*_):
        raise errors.pop(0)

    monkeypatch.setattr(choosing._AskedYears, "operate", failing)
    with pytest.raises(KeyboardInterrupt):
        planned(tmp_path, LINE, SUN)
    assert [project["left_out"] for project in page_data(tmp_path)["sizing"]["projects"]] == [
        "no_dispatch",
        "not_asked",
    ]


def test_an_unbuilt_line_shows_its_yearly_cost_and_no_income(tmp_path):
    planned(tmp_path, LINE | {"module_mw": 150, "yearly_cost_per_mw": 300_000})
    data = page_data(tmp_path)
    assert data["unbuilt_rows"][1:] == [["line ac", "a \N{EN DASH} c", "150 MW", "45,000,000"]]
    assert data["size_rows"][1][4::2] == ["\N{EN DASH}"] * 2


def test_a_converter_has_all_its_buses_and_a_radial_line_of_pypsa_has_a_benefit(tmp_path):
    """For one hour, 10 MW of wind and an electrolyser replace 5 MW of hydrogen at 80."""
    network = pytest.importorskip("pypsa").Network()
    network.set_snapshots([datetime.fromisoformat("2030-01-01")])
    network.add("Bus", ["a", "b", "h2", "heat"], carrier=["AC", "AC", "hydrogen", "heat"])
    network.add("Load", ["works", "houses"], bus=["h2", "heat"], p_set=[5, 2])
    network.add("Generator", ["wind", "truck", "boiler"], bus=["a", "h2", "heat"], p_nom=50, marginal_cost=[0, 80, 0])
    network.add("Line", "ab", bus0="a", bus1="b", x=0.1, s_nom_extendable=True, capital_cost=1)
    outputs = {"bus1": "h2", "bus2": "heat", "efficiency": 0.5, "efficiency2": 0.1}
    network.add("Link", "cell", bus0="b", p_nom_extendable=True, capital_cost=1, **outputs)
    sizing = ga.Study(network, extendable=True).size(output=tmp_path)
    assert {project.id: project.buses for project in sizing.projects} == {"ab": ("a", "b"), "cell": ("b", "h2", "heat")}
    assert benefits(sizing) == pytest.approx({"ab": 400, "cell": 400}, abs=0.01)


def test_rounded_costs_add_up_and_the_bound_is_rounded_down():
    sizing = ga.Study(TOWN, candidates=[LINE, SUN, plant("roof", 0, 10, max_mw=10)]).size()
    costs = RoundedCosts.of(
        replace(
            sizing,
            candidates=sizing.candidates.assign(cost=[1_000_004, 1_000_003, 1_000_002]),
            investment_cost=3_000_009,
            operating_cost=1_000_008,
            total_cost=4_000_017,
            lower_bound=4_000_016,
        )
    )
    assert (costs.total, costs.operation, costs.investment) == (4_000_020, 1_000_010, 3_000_010)
    assert [*costs.candidates.values()] == [1_000_010, 1_000_000, 1_000_000]
    assert costs.lower_bound == 4_000_010


def test_rounded_gains_add_up_in_both_directions():
    assert apportioned([-14, 0, -13, -12], 10) == [-20, 0, -10, -10]
    groups = {"consumers": 140, "producers": -260, "stores": 0, "congestion_rent": 130}
    _, *rows = gain_rows(dict.fromkeys("abc", groups), error=5000)
    *regions, sums = ([int(cell.replace(",", "")) for cell in row[1:]] for row in rows)
    assert sums == [400, -800, 0, 400, 0] == [sum(column) for column in zip(*regions, strict=True)]
    assert all(sum(row[:-1]) == row[-1] for row in regions)


@in_a_browser
def test_a_browser_shows_the_map_the_periods_and_the_alternatives(tmp_path):
    name = "<img src=x> {{sizes.js}}"
    unbuilt = {"add": "link", "id": "cable", "from_bus": "a", "to_bus": "c", "max_mw": 50, "yearly_cost_per_mw": 1e6}
    keys = {
        "periods": [{"year": 2030}, {"year": 2040}],
        "rules": [{"name": name, "cost_of": ["ac"], "at_most": 20_000_000}],
        "alternatives": {"of": ["ac"], "within": 0.01},
    }
    planned(tmp_path / "out", LINE, SUN | {"id": name, "first_year": 2040}, unbuilt, name=name, **keys)
    with opened_browser(tmp_path / "browser") as browser:
        browser.open((tmp_path / "out/plan.html").as_uri(), width=390)
        marks = "[...document.querySelectorAll('#map [data-project]')].map((mark) => mark.dataset.project)"
        assert browser.run(marks) == ["ac", "cable", name]
        browser.click("#map-choice button")
        assert browser.run(marks) == ["ac", "cable"]
        assert browser.text("#title") == name
        assert f"unit {name}" in browser.text("#project-table")
        assert f"Rule {name}: the yearly cost of ac is at most 20,000,000 EUR." in browser.text("#notes")
        assert "2040 to 2049" in browser.text("#cost-table")
        assert "at most 1 % more" in browser.text("#alternatives")
        assert "each MW\t1,000,000" in browser.text("#unbuilt-table")
        assert browser.run("[document.images.length, document.documentElement.scrollWidth]") == [0, 390]
        assert browser.charts(presses_choices=True).faults + browser.errors == []
