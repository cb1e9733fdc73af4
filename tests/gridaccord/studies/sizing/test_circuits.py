"""A search among new circuits finds the published plans, and the best of all plans that a market can try."""

import itertools
import json
from dataclasses import replace

import numpy as np
import pytest

import gridaccord as ga
from benchmarks.corridors import FIXED_GARVER, GARVER, IEEE_24, MILLION, least_cost, study_of
from gridaccord.studies.sizing import search
from gridaccord.studies.sizing.year import SizedYear
from tests.gridaccord.support import gridaccord, hour
from tests.gridaccord.test_report import in_a_browser, opened
from tests.support.diagnostics import codes_of, raised
from topology.grid import Branch, Bus, Case, CostRow, Grid, Interface, Ratings, Resource
from topology.series import Series

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
CIRCUIT = {"module_mw": 100, "yearly_cost_per_mw": 10_000}


def case_of(demand_mw, *lines):
    """Power costs 10 at bus a, and 50 at bus c, which has the demand. Two intervals stand for a year."""
    buses = tuple(
        Bus(name, demand_mw=demand_mw * (name == "c"))
        for name in sorted({"a", "c", *"".join(line[0][:2] for line in lines)})
    )
    branches = tuple(Branch(name, *name[:2], 0, reactance_pu, ratings=Ratings(mw)) for name, reactance_pu, mw in lines)
    units = Resource("cheap", "a", 0, 500), Resource("dear", "c", 0, 500)
    series = Series([hour(0), hour(1)], {("weight", "all"): np.full(2, 4380.0)})
    return Case(
        Grid("towns", 100, buses, branches, units), (CostRow("cheap", (0, 10)), CostRow("dear", (0, 50))), series
    )


PAIR = case_of(150, ("ac1", 0.1, 100), ("ac2", 0.1, 100))
MESH = case_of(300, ("ab", 0.1, 100), ("bc", 0.1, 100), ("ac", 0.2, 100))


@pytest.mark.heavy(keep=["book0-True-110", "book1-False-200"])
@pytest.mark.parametrize(
    ("book", "as_modules", "published"), [(GARVER, True, 110), (FIXED_GARVER, False, 200), (IEEE_24, False, 152)]
)
def test_a_textbook_case_has_its_published_optimum(book, as_modules, published):
    sizing = study_of(book, as_modules=as_modules).size()
    assert sizing.total_cost == pytest.approx(published * MILLION)
    assert sizing.gap <= 1e-4
    assert not sizing.diagnostics


@pytest.mark.heavy
def test_garver_with_outages_has_the_optimum_of_a_program_with_all_of_them():
    sizing = study_of(GARVER, security="n-1").size()
    assert sizing.total_cost / MILLION == pytest.approx(least_cost(GARVER, is_secure=True)) == pytest.approx(180)
    later = ga.Study(sizing.scenario).simulate()
    assert not later.security.violations["secured"].any()
    assert "outage-splits-grid" not in codes_of(later.diagnostics)
    assert later.totals["shed_mwh"] == 0


def test_a_long_series_needs_few_rounds():
    """Shedding is so dear that the highest of 600 demands decides."""
    sizing = study_of(GARVER, np.linspace(0.5, 1, 600), value_of_lost_load=100_000).size()
    assert sizing.total_cost == pytest.approx(110 * MILLION)
    assert sizing.rounds.index[-1] < 12


def test_a_third_circuit_secures_two():
    third = {"add": "line", "id": "third", "like": "ac1", "rating_mw": 100} | CIRCUIT
    sizing = ga.Study(PAIR, candidates=[third], security="n-1").size()
    assert sizing.total_cost == pytest.approx(150 * 10 * 8760 + 1_000_000)


def test_a_new_circuit_can_fail_too():
    """Only new circuits reach the town. The market secures two of them against each other, but not a single one."""
    new = {"add": "line", "id": "new", "from_bus": "a", "to_bus": "c", "reactance_pu": 0.1, "circuits": True} | CIRCUIT
    for demand_mw, size_mw in ((80, 100), (150, 300)):
        sizing = ga.Study(case_of(demand_mw), candidates=[new | {"rating_mw": 300}], security="n-1").size()
        assert sizing.sizes == {"new": size_mw}
        assert sizing.operating_cost == pytest.approx(demand_mw * 10 * 8760)


@pytest.mark.parametrize(
    "entry",
    [
        {"change": "line", "id": "ac", "rating_mw": 400, "module_mw": 200, "circuits": True},
        {"add": "line", "id": "new", "from_bus": "a", "to_bus": "c", "reactance_pu": 0.12, "rating_mw": 100},
    ],
    ids=["twin", "other route"],
)
def test_a_candidate_beside_a_radial_line_is_not_built_only_to_secure_it(entry):
    sizing = ga.Study(case_of(150, ("ac", 0.1, 200)), candidates=[CIRCUIT | entry], security="n-1").size()
    assert sizing.investment_cost == 0
    assert sizing.total_cost == pytest.approx(150 * 10 * 8760) == sizing.lower_bound


def test_a_listed_line_means_its_new_circuits_too():
    """One new circuit would carry all 400 MW, but its outage would leave only 200."""
    entry = {"change": "line", "id": "ac1", "rating_mw": 900, "module_mw": 400, "reactance_pu": 0.025, "circuits": True}
    case = case_of(400, ("ac1", 0.1, 100), ("ac2", 0.1, 100))
    sizing = ga.Study(case, candidates=[CIRCUIT | entry], security=["ac1", "ac2"]).size()
    assert sizing.total_cost == pytest.approx(400 * 10 * 8760 + 800 * 10_000)


def test_an_idle_plant_is_closed_but_no_line():
    closing = {"least_mw": 0, "yearly_cost_per_mw": 60_000}
    sizing = ga.Study(PAIR, candidates=[{"change": "unit", "id": "dear", "max_mw": 500} | closing]).size()
    assert sizing.sizes == {"dear": 0}
    assert sizing.total_cost == pytest.approx(150 * 10 * 8760 - 500 * 60_000)
    assert "dear" not in ga.Study(sizing.scenario).simulate().dispatch
    with pytest.raises(ga.GridAccordError, match="cannot take down an existing line"):
        ga.Study(PAIR, candidates=[{"change": "line", "id": "ac1", "rating_mw": 200} | closing]).size()


@pytest.mark.parametrize(
    "entry",
    [
        {"change": "line", "id": "ac", "rating_mw": 300, "circuits": True},
        {"add": "line", "id": "second", "like": "ac", "rating_mw": 200, "circuits": True},
        {"add": "line", "id": "second", "like": "ac", "rating_mw": 100},
    ],
)
def test_a_whole_circuit_has_its_own_reactance(entry):
    """With a second direct circuit, each of three paths carries 100 MW."""
    sizing = ga.Study(MESH, candidates=[entry | CIRCUIT]).size()
    assert sizing.total_cost == pytest.approx(300 * 10 * 8760 + 1_000_000)
    assert (sizing.candidates["size"] - sizing.candidates["existing"]).tolist() == [100]
    assert ga.Study(sizing.scenario).simulate().totals["total_cost"] == pytest.approx(sizing.operating_cost)
    assert "fixed-reactance" not in codes_of(sizing.diagnostics)


def test_a_module_without_the_key_only_raises_the_rating():
    sizing = ga.Study(MESH, candidates=[{"change": "line", "id": "ac", "rating_mw": 300} | CIRCUIT]).size()
    assert sizing.total_cost == pytest.approx((200 * 10 + 100 * 50) * 8760)
    assert "`circuits: true`" in raised("fixed-reactance", sizing.diagnostics).remedy


def test_a_new_line_keeps_its_angle_limit():
    """At 30 degrees, a circuit of 0.6 per unit carries 87 MW."""
    new = {"add": "line", "id": "new", "from_bus": "a", "to_bus": "c", "reactance_pu": 0.6, "circuits": True}
    new |= {"rating_mw": 1500, "module_mw": 500, "yearly_cost_per_mw": 1000}
    assert ga.Study(case_of(95), candidates=[new]).size().sizes == {"new": 500}
    sizing = ga.Study(case_of(95), candidates=[new | {"max_angle_deg": 30}]).size()
    assert sizing.sizes == {"new": 1000}
    later = ga.Study(sizing.scenario, sizes={"new": 500}).simulate()
    assert later.flows["new"].tolist() == pytest.approx([100 / 0.6 * np.pi / 6] * 2)


def random_study(seed):
    """Return the case, the keys and the sizes of each candidate. Each rule is in about half of the cases."""
    draw = np.random.default_rng(seed)
    names = "abcde"

    def maybe():
        return draw.random() < 0.5

    def line(name, **keys):
        ratings = Ratings(rating_mw := draw.uniform(30, 70), 1.2 * rating_mw, 1.2 * rating_mw)
        return Branch(name, *name, 0, draw.uniform(0.1, 0.4), ratings=ratings, **keys)

    group = {"outage_group": "tower"} if maybe() else {}
    branches = line("ab", **group), line("bc"), line("cd", shift_deg=2 * maybe()), line("de"), line("ea")
    branches += (line("ac", **group), line("bd", angle_min_deg=-6, angle_max_deg=6))
    interfaces = (Interface("west", (("ab", 1), ("ac", 1)), None, 90),) * maybe()
    units = tuple(Resource(f"at {bus}", bus, 0, 200) for bus in "ace")
    columns = {("demand", bus): draw.uniform(10, 70, 3) for bus in "bcd"}
    if maybe():
        columns["branch_in_service", "bd"] = np.array([1.0, 0, 1])
    if maybe():
        columns["rating", "bc"] = draw.uniform(30, 70, 3)
    grid = Grid("mesh", 100, tuple(map(Bus, names)), branches, units, interfaces=interfaces, convention="matpower")
    costs = tuple(CostRow(unit.id, (0, price)) for unit, price in zip(units, (10, 90, 40), strict=True))
    case = Case(grid, costs, Series([*map(hour, range(3))], columns))
    entries = [
        ({"add": "line", "id": "ad", "from_bus": "a", "to_bus": "d", "reactance_pu": 0.2, "rating_mw": 40}, (0, 40)),
        ({"add": "line", "id": "twin", "like": "ab", "rating_mw": 80, "circuits": True}, (0, 40, 80)),
        (
            {"add": "line", "id": "be", "from_bus": "b", "to_bus": "e", "reactance_pu": 0.3, "rating_mw": 80},
            (0, 40, 80),
        ),
    ]
    candidates = [entry | {"module_mw": 40, "yearly_cost_per_mw": draw.uniform(1e4, 2e5)} for entry, _ in entries]
    keys = {"security": "n-1"} if seed % 2 else {}
    if maybe():
        keys["batteries"] = [{"name": "cells", "bus": "d", "power_mw": 15, "energy_mwh": 20, "initial": 0}]
    return case, keys | {"candidates": candidates}, [sizes for _, sizes in entries]


@pytest.mark.heavy(keep=["8"])
@pytest.mark.sample(2, keep=[1])
@pytest.mark.parametrize("seed", range(24))
def test_the_plan_is_the_best_that_a_market_can_try(seed, monkeypatch):
    """With small outlines, cuts must close the gap."""
    if seed % 3 == 1:
        monkeypatch.setattr(search, "_OUTLINED_BRANCHES", 1)
    assert_is_the_best_plan(*random_study(seed))


def assert_is_the_best_plan(case, keys, choices):
    sizing = ga.Study(case, **keys).size()
    costs = {}
    for sizes in itertools.product(*choices):
        study = ga.Study(case, **keys, sizes=dict(zip(sizing.sizes, sizes, strict=True)))
        totals = study.simulate().totals
        penalty = keys.get("violation_price", 0) * totals["overload_mwh"]
        costs[sizes] = totals["total_cost"] + penalty + sizing.candidates["cost_per_unit"] @ sizes
    assert sizing.total_cost == pytest.approx(costs[tuple(sizing.sizes.values())], rel=1e-5)
    assert sizing.total_cost == pytest.approx(min(costs.values()), rel=1e-4)
    assert sizing.gap <= 1e-4


def radial_study(seed):
    """Return a chain of towns, in which only candidates close a loop."""
    draw = np.random.default_rng(seed)
    chain = [(name, draw.uniform(0.1, 0.3), draw.choice([60, 100, 150])) for name in ("ab", "bd", "dc")]
    case = case_of(draw.choice([80, 140, 220]), *chain)
    if seed % 3 == 0:
        branches = (*(replace(line, outage_group="tower") for line in case.grid.branches[:2]), case.grid.branches[2])
        case = replace(case, grid=replace(case.grid, branches=branches))
    candidates = [
        {"add": "line", "id": f"new {ends}", "from_bus": ends[0], "to_bus": ends[1], "reactance_pu": 0.2}
        | {"rating_mw": 100, "module_mw": 100, "yearly_cost_per_mw": draw.uniform(1e3, 1e5)}
        for ends in draw.choice(["ab", "ad", "ac", "bc", "bd", "dc"], 4, replace=False).tolist()
    ]
    return case, {"candidates": candidates, "security": "n-1"}, [(0, 100)] * 4


@pytest.mark.heavy(keep=["1"])
@pytest.mark.sample(2, keep=[0, 1])
@pytest.mark.parametrize("seed", range(24))
def test_the_plan_secures_just_the_outages_of_its_own_market(seed, monkeypatch):
    """The least of all plans is also the law that one more candidate never raises the cost."""
    if seed % 2:
        monkeypatch.setattr(search, "_OUTLINED_BRANCHES", 1)
    assert_is_the_best_plan(*radial_study(seed))


@pytest.mark.heavy(keep=["random_study-0", "random_study-8", "radial_study-3", "radial_study-8"])
@pytest.mark.sample(1, keep=[0, 3, 6])
@pytest.mark.parametrize("seed", range(16))
@pytest.mark.parametrize("drawn", [random_study, radial_study])
def test_the_plan_is_the_best_if_overloads_are_cheap(drawn, seed, monkeypatch):
    """Power costs 10 to 90, so overloads pay in some plans at the lower prices, and only replace shedding at 500."""
    if seed % 4 > 1:
        monkeypatch.setattr(search, "_OUTLINED_BRANCHES", 1)
    if seed % 4 == 3:
        monkeypatch.setattr(search, "_FEW_CHOICES", 0)
    case, keys, choices = drawn(seed)
    assert_is_the_best_plan(case, keys | {"violation_price": (10, 25, 500)[seed % 3]}, choices)


@pytest.mark.parametrize(("yearly_cost_per_mw", "size_mw"), [(20_000, 100), (800_000, 0)])
def test_a_cheap_overload_needs_a_circuit(yearly_cost_per_mw, size_mw):
    """The town is an island without the circuit. With it, 50 MW of overload cost 15 each, and save 40."""
    new = {"add": "line", "id": "new", "from_bus": "a", "to_bus": "c", "reactance_pu": 0.1, "rating_mw": 100}
    new |= {"module_mw": 100, "yearly_cost_per_mw": yearly_cost_per_mw}
    sizing = ga.Study(case_of(150), candidates=[new], violation_price=15).size()
    assert sizing.sizes == {"new": size_mw}
    assert sizing.operating_cost == pytest.approx((150 * 10 + 50 * 15 if size_mw else 150 * 50) * 8760)
    assert sizing.lower_bound == pytest.approx(sizing.total_cost)


@pytest.mark.parametrize(("violation_price", "size_mw"), [(10, 100), (12, 150)])
def test_a_rating_grows_if_that_is_cheaper_than_its_overload(violation_price, size_mw):
    line = {"change": "line", "id": "ac", "rating_mw": 400, "yearly_cost_per_mw": 11 * 8760}
    sizing = ga.Study(case_of(150, ("ac", 0.1, 100)), candidates=[line], violation_price=violation_price).size()
    assert sizing.sizes == pytest.approx({"ac": size_mw})
    assert sizing.total_cost == pytest.approx((150 * 10 + 50 * min(violation_price, 11)) * 8760)


def test_a_circuit_pays_once_for_its_rating_and_its_angle():
    """At 30 degrees, the circuit carries 87 of its 100 MW."""
    new = {"add": "line", "id": "new", "from_bus": "a", "to_bus": "c", "reactance_pu": 0.6, "max_angle_deg": 30}
    new |= {"rating_mw": 100, "yearly_cost_per_mw": 1000}
    sizing = ga.Study(case_of(150), candidates=[new | {"module_mw": 100}], violation_price=15).size()
    assert sizing.operating_cost == pytest.approx((150 * 10 + (150 - 100 / 0.6 * np.pi / 6) * 15) * 8760)
    with pytest.raises(ga.GridAccordError, match="angle limit of line new, whose rating grows"):
        ga.Study(case_of(150), candidates=[new], violation_price=15).size()


def test_a_free_size_beside_circuits_earns_its_cost():
    """The peaker covers the 100 MW that two paths cannot bring, because a third path costs more."""
    second = {"add": "line", "id": "second", "like": "ac", "rating_mw": 100} | CIRCUIT
    peaker = {"add": "unit", "id": "peaker", "bus": "c", "max_mw": 400, "marginal_cost": 20}
    large = replace(MESH, grid=replace(MESH.grid, buses=(*MESH.grid.buses[:2], Bus("c", demand_mw=400))))
    sizing = ga.Study(large, candidates=[second, peaker | {"yearly_cost_per_mw": 87_600}]).size()
    assert sizing.sizes == pytest.approx({"second": 100, "peaker": 100})
    assert sizing.prices[["a", "c"]].mean().tolist() == pytest.approx([10, 30])
    assert sizing.candidates["income"].tolist() == pytest.approx([100 * 20 * 8760, 100 * 87_600])


def test_a_time_limit_gives_the_best_plan_so_far_and_can_resume(tmp_path):
    early = study_of(GARVER, sizing_time_s=1e-6).size(output=tmp_path)
    raised("sizing-gap", early.diagnostics)
    assert early.lower_bound <= 110 * MILLION < early.total_cost
    assert json.loads((tmp_path / "sizing.json").read_text())["gap"] == early.gap
    assert study_of(GARVER).size(output=tmp_path, resume=True).total_cost == pytest.approx(110 * MILLION)


def test_an_interrupted_search_writes_its_best_plan_and_resumes(tmp_path, monkeypatch):
    study = study_of(GARVER, np.linspace(0.5, 1, 8))
    cut = SizedYear.cut
    trials = []

    def interrupted(year, trial):
        trials.append(trial)
        if len(trials) == 3:
            raise KeyboardInterrupt
        return cut(year, trial)

    monkeypatch.setattr(SizedYear, "cut", interrupted)
    with pytest.raises(KeyboardInterrupt):
        study.size(output=tmp_path)
    written = json.loads((tmp_path / "sizing.json").read_text())
    assert written["lower_bound"] <= 110 * MILLION < written["total_cost"]
    sizing = study.size(output=tmp_path, resume=True)
    assert sizing.total_cost == pytest.approx(110 * MILLION)
    trials.clear()
    assert study.size(output=tmp_path, resume=True).summary() == sizing.summary()
    assert not trials


@in_a_browser
def test_the_page_says_what_a_whole_circuit_earns(tmp_path):
    (tmp_path / "plan.yaml").write_text(
        f"""
        name: Circuits
        case: {ga.example("expansion").scenario.case}
        devices: {{flexible_share: 0}}
        changes: [{{add: unit, id: hydro, bus: coast, max_mw: 400, marginal_cost: 0}}]
        candidates:
          - {{change: line, id: tie, rating_mw: 200, module_mw: 100, circuits: true, yearly_cost_per_mw: 50000}}
        """
    )
    ran = gridaccord("study", tmp_path / "plan.yaml", "--benefit", "--workers", "1", "-o", tmp_path / "out", "--json")
    (candidate,) = ran.json["sizing"]["candidates"]
    (asset,) = ran.json["assets"]
    assert asset["earnings"] == pytest.approx(2 * candidate["income"], abs=50)
    text, complaints = opened(tmp_path / "out/benefit.html", tmp_path / "browser")
    assert complaints == []
    assert "Prices need not make a whole circuit earn its cost" in text.partition("<script")[0]


def test_the_name_of_a_bus_is_no_formula_in_the_prices(tmp_path):
    case = replace(PAIR, grid=replace(PAIR.grid, buses=(*PAIR.grid.buses, Bus("=1+1"))))
    ga.Study(case, candidates=[{"change": "line", "id": "ac1", "rating_mw": 200} | CIRCUIT]).size(output=tmp_path)
    header, first, _ = (tmp_path / "prices.csv").read_text().splitlines()
    assert header == "weather_year,time,a,c,'=1+1"
    assert first.startswith(",2030-05-01 00:00:00+00:00,10.0,10.0,")
