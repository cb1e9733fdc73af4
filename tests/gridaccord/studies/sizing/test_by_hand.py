"""The candidates of a scenario get the sizes that are worked out by hand, or by trying all of them."""

import itertools
import re
from dataclasses import replace

import pytest

import gridaccord as ga
from coordinator.market.errors import SolverError
from gridaccord.api.examples import example_folder
from gridaccord.studies.sizing import choosing, search
from gridaccord.studies.sizing.year import SizedYear
from gridaccord.studies.tasks.options import TaskOptions
from tests.gridaccord.support import gridaccord, hour
from tests.gridaccord.test_report import in_a_browser, opened
from tests.support.diagnostics import codes_of, raised
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource, SeriesRow

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
PLAN = example_folder("expansion") / "plan.yaml"
YEARS = PLAN.with_name("years.yaml")
BEST = {"wind": 625, "tie": 250, "battery": 50}
TRIANGLE = Case(
    Grid(
        "three",
        100,
        (Bus("a"), Bus("b"), Bus("c")),
        (Branch("ab", "a", "b", 0, 0.1, ratings=Ratings(40)), Branch("bc", "b", "c", 0, 0.1, ratings=Ratings(40))),
        (Resource("coal", "a", 0, 200), Resource("gas", "c", 0, 150)),
    ),
    (CostRow("coal", (0, 20)), CostRow("gas", (0, 50))),
    (SeriesRow(hour(0), "demand", "c", 60), SeriesRow(hour(1), "demand", "c", 140)),
)
"""Coal reaches the demand over two lines of 40 MW. The two hours bear 1/4380 of a yearly cost."""
LINE = {"add": "line", "id": "ac", "from_bus": "a", "to_bus": "c", "reactance_pu": 0.2, "rating_mw": 100}
LINK = {"add": "link", "id": "ac", "from_bus": "a", "to_bus": "c", "max_mw": 200}
PEAKER = {"add": "unit", "id": "peaker", "bus": "c", "max_mw": 100, "marginal_cost": 30}


def costing(entry, per_mw, **keys):
    return entry | {"yearly_cost_per_mw": 4380 * per_mw} | keys


def sized(*candidates, case=TRIANGLE, **keys):
    return ga.Study(case, candidates=candidates, **keys).size()


@pytest.mark.parametrize(
    ("candidate", "size_mw", "saving"),
    [
        # A MW from coal saves 30 an hour. The first 20 MW do so in both hours, and the next 80 MW in one.
        (costing(LINK, 40), 20, 20 * 20),
        (costing(LINK, 20), 100, 20 * 40 + 80 * 10),
        (costing(LINK, 70), 0, 0),
        (costing(LINK, 70, least_mw=10), 10, -10 * 10),
        (costing(LINK, 40, module_mw=16), 16, 16 * 20),
        # With losses, a sent MW saves 0.8 * 50 - 20.
        (costing(LINK, 30, efficiency=0.8), 25, 25 * 10),
        # The new line takes half of the flow, so that the old path limits it to 40 MW. A small one would block both.
        (costing(LINE, 20), 40, 60 * 30 - 40 * 20),
        (costing(LINE, 50), 0, 0),
        (costing(PEAKER, 30), 20, 20 * 10),
    ],
)
def test_a_candidate_grows_while_it_pays(candidate, size_mw, saving):
    sizing = sized(candidate)
    without = 80 * 20 + 120 * 50
    assert sizing.sizes == pytest.approx({candidate["id"]: size_mw})
    assert sizing.total_cost == pytest.approx(without - saving)
    assert ga.Study(sizing.scenario).simulate().totals["total_cost"] == pytest.approx(sizing.operating_cost)
    raised("scaled-period", sizing.diagnostics)
    assert ("fixed-reactance" in codes_of(sizing.diagnostics)) == (candidate["add"] == "line")


def test_whole_modules_are_the_best_of_all_their_combinations():
    candidates = [
        costing(LINE, 12, module_mw=50),
        costing({"change": "line", "id": "ab", "rating_mw": 70}, 4, module_mw=30),
        costing({"change": "line", "id": "bc", "rating_mw": 70}, 4, module_mw=30),
        costing(PEAKER, 15, module_mw=50),
    ]
    sizing = sized(*candidates)
    costs = {}
    for ac, ab, bc, peaker in itertools.product((0, 50, 100), (40, 70), (40, 70), (0, 50, 100)):
        sizes = {"ac": ac, "ab": ab, "bc": bc, "peaker": peaker}
        operation = ga.Study(TRIANGLE, candidates=candidates, sizes=sizes).simulate().totals["total_cost"]
        costs[ac, ab, bc, peaker] = operation + 12 * ac + 4 * (ab + bc - 80) + 15 * peaker
    assert sizing.total_cost == pytest.approx(min(costs.values()))
    assert costs[tuple(sizing.sizes.values())] == pytest.approx(sizing.total_cost)
    assert raised("fixed-reactance", sizing.diagnostics).subjects == ("ac", "ab", "bc")


def test_demand_is_shed_if_serving_it_is_dearer():
    weak = [{"change": "unit", "id": "gas", "max_mw": 90}]
    sizing = sized(costing(PEAKER, 10_500), changes=weak)
    assert sizing.sizes == {"peaker": 0}
    assert "10.00 MWh" in raised("sizes-shed-demand", sizing.diagnostics)
    assert sized(costing(PEAKER, 9_500), changes=weak).sizes == {"peaker": 10}


def test_the_first_energy_of_a_battery_is_no_gift():
    """The battery begins half full. Gas sets both prices, so it saves nothing if it must be refilled."""
    battery = {"name": "cells", "bus": "c", "power_mw": 50, "energy_mwh": 40}
    sizing = sized(costing(PEAKER, 50), batteries=[battery])
    assert sizing.total_cost == pytest.approx(80 * 20 + 120 * 50, abs=0.01)
    assert "sizes-use-first-energy" not in codes_of(sizing.diagnostics)


def test_a_solver_that_fails_after_the_gap_is_reached_loses_no_result(monkeypatch):
    descend = search.Search._descend
    failures = []

    def failing(own, master, gap, saving, **keys):
        if saving is None:
            failures.append(gap)
            raise SolverError("no optimum was proven")
        return descend(own, master, gap, saving, **keys)

    monkeypatch.setattr(search.Search, "_descend", failing)
    sizing = sized(costing(PEAKER, 30))
    assert failures
    assert sizing.total_cost == pytest.approx(80 * 20 + 120 * 50 - 20 * 10, rel=1e-4)
    assert sizing.operating_cost + sizing.investment_cost == pytest.approx(sizing.total_cost)


def test_a_search_that_stops_early_says_so(monkeypatch):
    monkeypatch.setattr(search, "_MOST_ROUNDS", 0)
    monkeypatch.setattr(search, "_EXACT_ROUNDS", 0)
    sizing = sized(costing(LINK, 40))
    raised("sizing-gap", sizing.diagnostics)
    assert sizing.lower_bound <= 7200 < sizing.total_cost


@pytest.mark.parametrize(
    ("problem", "candidate", "keys"),
    [
        ("`commitment`", LINK, {"commitment": True}),
        ("`strategies`", LINK, {"strategies": [{"units": ["gas"], "class": "gridaccord:Strategy"}]}),
        ("`losses`", LINK, {"losses": True}),
        ("`circuits` needs a line", LINK | {"circuits": True, "module_mw": 100}, {}),
        ("`circuits` needs a line", LINE | {"circuits": True}, {}),
        ("`module_mw` of at least 1e-06", LINE | {"circuits": True, "module_mw": 1e-9, "rating_mw": 2e-9}, {}),
        ("line ac cannot have 70 MW", LINE | {"circuits": True, "module_mw": 50}, {"sizes": {"ac": 70}}),
        ("quadratic costs", LINK, {"case": replace(TRIANGLE, costs=(CostRow("gas", (0, 50, 1)),))}),
        ("no candidate ca", LINK, {"sizes": {"ca": 5}}),
        ("no sizes to choose", LINK, {"sizes": {}}),
        (r"candidates\[0\]: the case has no unit oil", {"change": "unit", "id": "oil", "max_mw": 9}, {}),
        (r"candidates\[0\]: line ab has 40 MW already", {"change": "line", "id": "ab", "rating_mw": 9}, {}),
        ("give the largest size", {"add": "unit", "id": "twin", "like": "gas"}, {}),
        ("was not read with extendable elements", LINK, {"extendable": True}),
    ],
)
def test_a_search_refuses_by_name(problem, candidate, keys):
    with pytest.raises(ga.GridAccordError, match=problem):
        sized(costing(candidate, 1), **keys)


@pytest.mark.parametrize("way", ["simulate", "adequacy", "environment", "run"])
def test_another_way_in_refuses_open_sizes(way, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ga.GridAccordError, match="`candidates`: the sizes of the candidates are open"):
        getattr(ga.Study(PLAN), way)()


@pytest.mark.parametrize("command", ["validate", "run", "adequacy"])
def test_another_command_refuses_open_sizes(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ran = gridaccord(command, PLAN)
    assert ran.code
    assert "the sizes of the candidates are open" in ran.err


def test_adequacy_refuses_weights():
    with pytest.raises(ga.GridAccordError, match="leave out `weights`"):
        ga.Study(PLAN, sizes=BEST).adequacy(weather=YEARS, workers=1)


def test_a_search_shows_its_progress(monkeypatch):
    monkeypatch.setattr(choosing, "_PAUSE_S", 0)
    study = ga.Study(PLAN)
    lines = []
    choosing.choose_sizes(study.scenario, study.case, None, TaskOptions(lines.append, "local", 1), YEARS)
    assert lines[0] == "sizing 3 candidates in 2 weather years"
    assert lines[1].startswith("round 1, with 1 of 2 years, with fractions of modules: the cost is ")
    assert re.fullmatch(r"round \d+: the cost is 115,950,00\d, and the gap \S+ %", lines[-1])


def test_refused_input_leaves_the_folder_free(tmp_path):
    keys = {"candidates": [costing(PEAKER, 30)]}
    misplaced = {"name": "cell", "bus": "nowhere", "power_mw": 1, "energy_mwh": 1}
    with pytest.raises(ga.GridAccordError, match="nowhere"):
        ga.Study(TRIANGLE, batteries=[misplaced], **keys).size(output=tmp_path, workers=1)
    assert ga.Study(TRIANGLE, **keys).size(output=tmp_path, workers=1).sizes == pytest.approx({"peaker": 20})


def test_a_killed_search_resumes_with_its_cuts(tmp_path, monkeypatch):
    study = ga.Study(PLAN)
    solved = []
    cut = SizedYear.cut

    def counted(year, trial, last=None):
        if len(solved) == last:
            raise KeyboardInterrupt
        solved.append(tuple(trial.variables))
        return cut(year, trial)

    monkeypatch.setattr(SizedYear, "cut", lambda year, trial: counted(year, trial, last=12))
    with pytest.raises(KeyboardInterrupt):
        study.size(weather=YEARS, output=tmp_path, workers=1)
    journal = tmp_path / "rounds.jsonl"
    kept = journal.read_bytes()
    journal.write_bytes(kept + b'{"variables": [1')
    monkeypatch.setattr(SizedYear, "cut", counted)
    with pytest.raises(FileExistsError):
        study.size(weather=YEARS, output=tmp_path, workers=1)
    with pytest.raises(ga.GridAccordError, match="other values of co2_price;"):
        ga.Study(PLAN, co2_price=9).size(weather=YEARS, output=tmp_path, resume=True, workers=1)
    sizing = study.size(weather=YEARS, output=tmp_path, resume=True, workers=1)
    assert sizing.sizes == pytest.approx(BEST)
    assert journal.read_bytes().startswith(kept)
    assert solved[0] not in solved[12:]
    solved.clear()
    assert study.size(weather=YEARS, output=tmp_path, resume=True, workers=1).summary() == sizing.summary()
    assert not solved


@in_a_browser
def test_the_page_shows_sizes_gap_incomes_and_the_gains_of_each_year(tmp_path):
    ran = gridaccord("study", PLAN, "--benefit", "--weather", YEARS, "--workers", "1", "-o", tmp_path / "out", "--json")
    by_year = ran.json["regions_by_year"]
    totals = {year: sum(sum(gains.values()) for gains in regions.values()) for year, regions in by_year.items()}
    assert totals == pytest.approx({"calm": 375 * 4380 * 80, "windy": 500 * 4380 * 80}, abs=50)
    gains = ran.json["regions"].values()
    assert sum(region["consumers"] for region in gains) == pytest.approx(62_100_000, abs=50)
    assert ran.json["benefit"] == pytest.approx(164_250_000, abs=50)
    text, complaints = opened(tmp_path / "out/benefit.html", tmp_path / "browser")
    assert complaints == []
    body = text.partition("<script")[0]
    parts = ["105,000,000", "Net benefit", "below 0.0001 %", "What to build", "625 MW", "87,500,000"]
    parts += ["The closing gap", "<polyline", "Use and earnings", "Who gains in calm", "Who gains in windy"]
    places = [body.index(part) for part in parts]
    assert places == sorted(places)
    assert body.count("87,500,000") == 5, "the cost, income and earnings of wind, and the gain of producers twice"
    assert "Prices need not make a whole circuit" not in body


def test_the_sized_scenario_has_the_likeliest_weather(tmp_path, monkeypatch):
    """The scenario has no series of its own. In the calm year, 125 MW of gas run for 4,380 h at 80."""
    monkeypatch.chdir(PLAN.parent)
    entry = {"file": "wind.csv", "element": "available", "id": "wind", "per_mw": True}
    years = {"a": [entry | {"column": "windy"}], "b": [entry | {"column": "calm"}]}
    weather = {"years": years, "weights": {"a": 1, "b": 2}}
    sizing = ga.Study(PLAN, series=[]).size(weather=weather, output=tmp_path, workers=1)
    assert raised("sized-in-one-weather", sizing.diagnostics).subjects == ("b",)
    monkeypatch.chdir(tmp_path)
    later = ga.Study("sized.yaml", sizes=BEST).simulate()
    assert later.totals["total_cost"] == pytest.approx(125 * 4380 * 80)


def test_a_later_study_values_lost_load_as_the_search_did():
    """A candidate beyond the usual price cap raises the value of lost load, even if it is not built."""
    short = replace(TRIANGLE, series=(*TRIANGLE.series[:1], SeriesRow(hour(1), "demand", "c", 200)))
    sizing = sized(costing(PEAKER, 90_000, marginal_cost=10_000), case=short)
    assert sizing.sizes == {"peaker": 0}
    assert sizing.operating_cost == pytest.approx(80 * 20 + 170 * 50 + 10 * 40_000)
    assert ga.Study(sizing.scenario).simulate().totals["total_cost"] == pytest.approx(sizing.operating_cost)
