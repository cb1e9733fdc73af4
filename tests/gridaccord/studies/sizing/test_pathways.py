"""Plans with periods, rules between candidates, steps of cost, and alternatives."""

import itertools
import json
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from scipy.optimize import linprog

import gridaccord as ga
from tests.gridaccord.studies.sizing.test_circuits import case_of, radial_study
from tests.gridaccord.support import gridaccord

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
HOURS = 8760
TOWN = case_of(200, ("ac", 0.1, 100))
"""The line brings 100 MW at 10, and the other 100 MW cost 50. So each further MW of the line saves 350,400 a year."""
BASE_COST = (100 * 10 + 100 * 50) * HOURS
SAVING_PER_MW = 40 * HOURS
LINE = {"change": "line", "id": "ac", "rating_mw": 400, "yearly_cost_per_mw": 100_000}


def plant(name, marginal_cost, yearly_cost_per_mw, **keys):
    entry = {"add": "unit", "id": name, "bus": "c", "max_mw": 400, "marginal_cost": marginal_cost}
    return entry | {"yearly_cost_per_mw": yearly_cost_per_mw} | keys


def plan(*candidates, case=TOWN, **keys):
    return ga.Study(case, candidates=[*candidates], **keys).size(workers=1)


def sizes_of(sizing, name):
    return sizing.pathway["size"].xs(name, level="id").tolist()


def test_few_units_are_no_sign_of_kw_if_the_scenario_adds_enough():
    tables = {
        "buses": pd.DataFrame({"demand_mw": [200]}, index=["c"]),
        "units": pd.DataFrame({"bus": "c", "min_mw": 0, "max_mw": [1]}, index=["old"]),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": [10]}, index=["old"]),
    }
    sizing = plan(plant("gas", 20, 1000), case=tables)
    assert sizing.sizes == {"gas": 199}
    added = {"add": "unit", "id": "gas", "bus": "c", "max_mw": 199, "marginal_cost": 20}
    for study in (ga.Study(sizing.scenario), ga.Study(tables, changes=[added])):
        assert study.simulate().totals["total_cost"] == pytest.approx(10 + 199 * 20)
    with pytest.raises(ga.GridAccordError, match="look like kW"):
        ga.Study(tables, changes=[added | {"max_mw": 0.5}])


def test_a_plan_waits_for_a_cheaper_period_and_discounts_each_year():
    periods = [{"year": 2030}, {"year": 2032, "years": 3, "yearly_costs_per_mw": {"ac": 100_000}}]
    sizing = plan(LINE | {"yearly_cost_per_mw": 400_000}, periods=periods, discount_rate=0.25)
    weights = 1 + 0.8, 0.64 + 0.512 + 0.4096
    assert sizing.periods["weight"].tolist() == pytest.approx(weights)
    assert sizes_of(sizing, "ac") == [100, 200]
    assert sizing.pathway["built"].tolist() == [0, 100]
    later_cost = 200 * 10 * HOURS + 100 * 100_000
    assert sizing.total_cost == pytest.approx(weights[0] * BASE_COST + weights[1] * later_cost)
    assert sizing.total_cost == pytest.approx(sizing.operating_cost + sizing.investment_cost)
    assert sizing.pathway.loc[(2032, "ac"), "income"] == pytest.approx(100 * 100_000)
    for year, cost in sizing.periods["operating_cost"].items():
        assert ga.Study(sizing.scenarios[year]).simulate().totals["total_cost"] == pytest.approx(cost)


@pytest.mark.parametrize(("foresight", "gas_mw"), [(True, 0), (False, 100)])
def test_only_foresight_avoids_a_plant_that_a_later_one_makes_idle(foresight, gas_mw):
    """Gas saves 262,800 for each MW in the first period, but costs 200,000 in both."""
    candidates = plant("gas", 20, 200_000), plant("sun", 0, 50_000, first_year=2040)
    periods = [{"year": 2030}, {"year": 2040}]
    sizing = plan(*candidates, periods=periods, discount_rate=0, foresight=foresight)
    assert sizes_of(sizing, "gas") == [gas_mw, gas_mw]
    assert sizes_of(sizing, "sun") == [0, 200]
    assert sizing.total_cost == pytest.approx(10 * (BASE_COST + 200 * 50_000 + gas_mw * (2 * 200_000 - 30 * HOURS)))


def test_capacity_retires_after_its_lifetime_and_is_built_again():
    periods = [{"year": year} for year in (2030, 2040, 2050)]
    sizing = plan(LINE | {"lifetime_years": 15}, periods=periods)
    assert sizes_of(sizing, "ac") == [200] * 3
    assert sizing.pathway["built"].tolist() == [100, 0, 100]


def test_an_existing_plant_closes_once_it_is_idle_and_another_retires():
    old = {"change": "unit", "id": "dear", "max_mw": 500, "least_mw": 0, "yearly_cost_per_mw": 1000}
    retiring = {"change": "unit", "id": "cheap", "max_mw": 600, "yearly_cost_per_mw": 1000}
    periods = [{"year": 2030}, {"year": 2040, "changes": [{"remove": "unit", "id": "cheap"}]}]
    sizing = plan(old, retiring, plant("sun", 0, 100_000, first_year=2040), periods=periods, discount_rate=0)
    assert sizes_of(sizing, "dear") == [100, 0]
    assert sizing.pathway["built"].xs("dear", level="id").tolist() == [-400, -100]
    assert sizing.sizes == {"dear": 0, "sun": 200}
    assert sizing.total_cost == pytest.approx(10 * (BASE_COST - 400 * 1000 + 200 * 100_000 - 500 * 1000))


CLOSABLE = {"change": "unit", "id": "dear", "max_mw": 800, "least_mw": 0, "yearly_cost_per_mw": 1000}
"""The plant has 500 MW, of which the town needs 100."""


@pytest.mark.parametrize("foresight", [True, False])
def test_a_part_that_closes_early_does_not_retire_again(foresight):
    periods = [{"year": 2030}, {"year": 2040, "changes": [{"change": "unit", "id": "dear", "max_mw": 200}]}]
    sizing = plan(CLOSABLE, periods=periods, discount_rate=0, foresight=foresight)
    assert sizes_of(sizing, "dear") == [100, 100]
    assert sizing.pathway["built"].tolist() == [-400, 0]
    assert sizing.investment_cost == pytest.approx(-10 * (400 + 100) * 1000)


def test_a_plant_is_not_closed_and_built_at_once_to_save_a_fall_of_its_cost():
    periods = [{"year": 2030}, {"year": 2040, "yearly_costs_per_mw": {"dear": 600}}]
    sizing = plan(CLOSABLE, periods=periods, discount_rate=0)
    assert sizes_of(sizing, "dear") == [100, 100]
    assert sizing.investment_cost == pytest.approx(-20 * 400 * 1000)


def test_a_closed_plant_is_built_again_at_the_later_cost():
    periods = [{"year": 2030}, {"year": 2040, "demand_factor": 2, "yearly_costs_per_mw": {"dear": 600}}]
    sizing = plan(CLOSABLE, periods=periods, discount_rate=0)
    assert sizing.pathway["built"].tolist() == [-400, 200]
    assert sizing.investment_cost == pytest.approx(-20 * 400 * 1000 + 10 * 200 * 600)


def test_closing_cannot_unlock_a_step_of_cost():
    stepped = CLOSABLE | {"cost_steps": [{"from_mw": 600, "yearly_cost_per_mw": 100}]}
    with pytest.raises(ga.GridAccordError, match="dear: with `periods`, it cannot both close and have `cost_steps`"):
        plan(stepped, periods=[{"year": 2030}])


def test_a_case_needs_no_units_of_its_own():
    empty = replace(TOWN, grid=replace(TOWN.grid, resources=()), costs=())
    sizing = plan(plant("gas", 20, 1000), case=empty)
    assert sizing.total_cost == pytest.approx(200 * (20 * HOURS + 1000))


def test_a_plan_without_foresight_names_the_cause_of_a_broken_rule():
    rule = {"name": "exit", "sizes": {"gas": 1}, "at_most": 0, "years": [2040]}
    with pytest.raises(
        ga.GridAccordError, match=r"\(exit\) after what earlier periods have built; plan with `foresight`"
    ):
        plan(plant("gas", 20, 1000), periods=[{"year": 2030}, {"year": 2040}], rules=[rule], foresight=False)


def test_the_page_names_what_drives_a_plan_and_the_penalty_in_a_benefit(tmp_path):
    """Without the sun, the dear plant gives 200 MW. Beside oil, its CO2 costs less penalty than a shortage."""
    oil = {"add": "unit", "id": "oil", "bus": "c", "max_mw": 1, "marginal_cost": 900}
    dirty = [oil | {"co2_t_per_mwh": 1}, {"change": "unit", "id": "dear", "co2_t_per_mwh": 0.001}]
    periods = [
        {"year": 2030},
        {"year": 2040, "demand_factor": 1.5, "co2_limit_t": 0, "yearly_costs_per_mw": {"sun": 5e5}},
    ]
    candidates = [plant("sun", 0, 600_000, lifetime_years=30)]
    sizing = ga.Study(TOWN, candidates=candidates, periods=periods, changes=dirty).size(workers=1, output=tmp_path)
    (sun,) = sizing.projects
    without_sun = 200 * 50 * HOURS * sizing.periods.loc[2040, "weight"]
    assert sun.avoided_penalty > 0
    assert sun.benefit - sun.avoided_penalty == pytest.approx(without_sun, rel=1e-4)
    page = (tmp_path / "plan.html").read_text()
    assert "Without sun, the market breaks a limit." in page
    drivers = "demand is 1.5 times that of the case; CO2 is limited to 0 t; each new MW of sun costs 500,000 EUR a year"
    assert f"From 2040 on, {drivers}." in page
    assert "The candidate sun keeps new capacity for 30 years." in page


def test_each_period_has_its_demand_and_its_limit_on_co2():
    dirty = [{"change": "unit", "id": "dear", "co2_t_per_mwh": 0.5}]
    periods = [{"year": 2030}, {"year": 2040, "demand_factor": 1.5, "co2_limit_t": 0.5 * 50 * HOURS}, {"year": 2050}]
    sizing = plan(plant("sun", 0, 600_000), periods=periods, changes=dirty)
    assert sizes_of(sizing, "sun") == pytest.approx([0, 150, 150], abs=1e-3)
    assert ga.Study(sizing.scenarios[2050]).simulate().totals["co2_t"] == pytest.approx(0.5 * 50 * HOURS, rel=1e-4)


def test_one_note_names_the_weather_of_all_periods():
    folder = ga.example("expansion").scenario.case.parent
    study = ga.Study(folder / "plan.yaml", periods=[{"year": 2030}, {"year": 2040}], sizing_gap=0.1)
    sizing = study.size(weather=folder / "years.yaml", workers=1)
    (note,) = (remark for remark in sizing.diagnostics if remark.code == "sized-in-one-weather")
    assert note.startswith("the scenario of each period has the series of weather year windy;")


def least_cost_of_vintages(plants, demand_mw, weights):
    """Return the optimum of one program, whose columns are the vintages, and then the dispatch of each period."""
    count = len(weights)
    vintages = [(place, built) for place, one in enumerate(plants) for built in range(one["first"], count)]
    lives = np.array(
        [
            [place == own and built <= period < built + plants[place]["life"] for place, built in vintages]
            for period in range(count)
            for own in range(len(plants))
        ]
    )
    fixed = np.repeat(weights, len(plants)) @ lives * [plants[place]["costs"][built] for place, built in vintages]
    running = HOURS * np.outer(weights, [*(one["running"] for one in plants), 10, 50]).ravel()
    of_plants = np.kron(np.eye(count), np.eye(len(plants), len(plants) + 2))
    balance = np.hstack([np.zeros((count, len(vintages))), np.kron(np.eye(count), np.ones(len(plants) + 2))])
    limits = np.block([[-1.0 * lives, of_plants], [lives, 0 * of_plants]])
    sides = np.repeat([0, 120], len(lives))
    bounds = [(0, None)] * len(vintages) + ([(0, None)] * len(plants) + [(0, 100), (0, 500)]) * count
    return linprog(np.append(fixed, running), limits, sides, balance, demand_mw, bounds).fun


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(20))
def test_a_pathway_has_the_cost_of_one_program_with_all_vintages(seed):
    draw = np.random.default_rng(seed)
    years = 2030, 2035, 2040, 2045
    plants = [
        {"running": draw.uniform(0, 40), "costs": draw.uniform(5e4, 4e5, 4), "first": draw.integers(3), "life": life}
        for life in (1, 2, 9)
    ]
    factors = draw.uniform(0.5, 2.5, 4).round(2)
    candidates = [
        plant(
            f"p{place}", one["running"], 1, max_mw=120, first_year=years[one["first"]], lifetime_years=5 * one["life"]
        )
        for place, one in enumerate(plants)
    ]
    periods = [
        {"year": year, "demand_factor": factors[at]}
        | {"yearly_costs_per_mw": {f"p{place}": one["costs"][at] for place, one in enumerate(plants)}}
        for at, year in enumerate(years)
    ]
    weights = (1.04 ** -np.arange(20)).reshape(4, 5).sum(axis=1)
    expected = least_cost_of_vintages(plants, 200 * factors, weights)
    assert plan(*candidates, periods=periods).total_cost == pytest.approx(expected, rel=1e-5)


@pytest.mark.sample(1, keep=[4])
@pytest.mark.parametrize("seed", range(30))
def test_a_pathway_of_circuits_with_outages_is_the_best_that_markets_can_try(seed):
    case, keys, choices = radial_study(seed)
    keys["candidates"] = keys["candidates"][:3]
    factors = np.random.default_rng(seed).choice([0.5, 1, 1.6], 2, replace=False).tolist()
    periods = [{"year": year, "demand_factor": factor} for year, factor in zip((2030, 2040), factors, strict=True)]
    sizing = ga.Study(case, **keys, periods=periods).size(workers=1)
    yearly = [entry["yearly_cost_per_mw"] for entry in keys["candidates"]]

    def cost(sizes, factor):
        study = ga.Study(case, **keys, sizes=dict(zip(sizing.sizes, sizes, strict=True)), demand_factor=factor)
        return study.simulate().totals["total_cost"] + np.dot(yearly, sizes)

    first, second = ({sizes: cost(sizes, factor) for sizes in itertools.product(*choices[:3])} for factor in factors)
    growing = ((early, late) for early in first for late in second if np.less_equal(early, late).all())
    least = min(sizing.periods["weight"] @ [first[early], second[late]] for early, late in growing)
    assert sizing.total_cost == pytest.approx(least, rel=1e-4)
    assert sizing.lower_bound <= least * (1 + 1e-6)


@pytest.mark.parametrize(
    ("rule", "sizes"),
    [
        ({"cost_of": ["*"], "at_most": 3_000_000}, {"ac": 130, "sun": 0}),
        ({"sizes": {"sun": 1, "ac": -0.25}, "at_least": 0}, {"ac": 160, "sun": 40}),
        ({"sizes": {"ac": 1}, "at_most": 150}, {"ac": 150, "sun": 50}),
    ],
    ids=["budget", "ratio", "bound"],
)
def test_a_rule_joins_candidates(rule, sizes):
    """A MW of the line gains 250,400 a year, and one of sun 138,000."""
    assert plan(LINE, plant("sun", 0, 300_000), rules=[rule | {"name": "rule"}]).sizes == pytest.approx(sizes)


@pytest.mark.parametrize("periods", [[], [{"year": 2030}, {"year": 2040}]])
def test_only_one_of_two_candidates_grows(periods):
    """Together, 60 MW of the line and 40 MW of sun would be best. Alone, sun gains 13.8 and the line 15.0 million."""
    candidates = LINE | {"rating_mw": 160}, plant("sun", 0, 300_000)
    rules = [{"name": "either", "one_of": ["ac", "sun"]}]
    assert plan(*candidates, periods=periods).sizes == pytest.approx({"ac": 160, "sun": 40})
    assert plan(*candidates, periods=periods, rules=rules).sizes == pytest.approx({"ac": 160, "sun": 0})


@pytest.mark.parametrize("periods", [[], [{"year": 2030}, {"year": 2031}]], ids=["one", "two"])
@pytest.mark.parametrize("whole", [{}, {"module_mw": 50}, {"module_mw": 50, "circuits": True, "reactance_pu": 0.2}])
@pytest.mark.parametrize(
    ("first", "second", "size_mw"),
    [(100_000, 300_000, 200), (100_000, 400_000, 150), (400_000, 100_000, 200), (650_000, 100_000, 100)],
)
def test_a_cost_has_steps(first, second, size_mw, whole, periods):
    steps = [{"from_mw": 150, "yearly_cost_per_mw": second}]
    keys = {"periods": periods, "discount_rate": 0} if periods else {}
    sizing = plan(LINE | whole | {"yearly_cost_per_mw": first, "cost_steps": steps}, **keys)
    assert sizing.sizes == pytest.approx({"ac": size_mw})
    yearly = 50 * first * (size_mw > 100) + 50 * second * (size_mw > 150)
    expected = BASE_COST + yearly - (size_mw - 100) * SAVING_PER_MW
    assert sizing.total_cost == pytest.approx(expected * (len(periods) or 1))


def test_the_alternatives_have_the_least_and_the_most_within_the_share():
    """The best plan has 200 MW on the line. Each MW of sun instead costs 112,400 more, and each idle MW 100,000."""
    sizing = plan(LINE, plant("sun", 0, 300_000), alternatives={"of": ["ac", "s*"], "within": 0.1})
    spare = 0.1 * sizing.total_cost
    table = sizing.alternatives
    expected = [200 - spare / 112_400, 200 + spare / 100_000, 0, spare / 112_400]
    assert table["size"].tolist() == pytest.approx(expected, rel=2e-3)
    assert table["bound"].tolist() == pytest.approx(expected, rel=2e-3)
    assert (table["total_cost"] <= 1.1 * sizing.total_cost).all()
    assert sizing.sizes == {"ac": 200, "sun": 0}
    other = table.loc["ac", "least"]
    later = ga.Study(sizing.scenario, sizes=other["sizes"]).simulate().totals["total_cost"]
    investment = 100_000 * (other["size"] - 100) + 300_000 * other["sizes"]["sun"]
    assert later + investment == pytest.approx(other["total_cost"])


def test_the_alternatives_of_circuits_are_whole():
    """The best plan has two new circuits, for 27.5 million. A third costs 5 million more, and only one 12.5."""
    circuits = LINE | {"module_mw": 50, "circuits": True, "reactance_pu": 0.2}
    sizing = plan(circuits, alternatives={"of": ["ac"], "within": 0.2})
    assert sizing.alternatives["size"].tolist() == [200, 250]


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"periods": [{"year": 2040}, {"year": 2030}]}, r"periods\[1\]: 2030 is not after 2040"),
        ({"periods": [{"year": 2030, "years": 3}, {"year": 2040}]}, "it lasts until 2040"),
        ({"periods": [{"year": 2030, "yearly_costs_per_mw": {"ad": 1}}]}, "has no entry ad"),
        ({"periods": [{"year": 2030, "changes": [{"remove": "unit", "id": "x"}]}]}, "period 2030: "),
        ({"periods": [{"year": 2030}], "sizes": {}}, "those of one period"),
        ({"discount_rate": 0.1}, "add `periods`"),
        ({"candidates": [LINE | {"first_year": 2030}]}, "need `periods`"),
        ({"candidates": [LINE | {"cost_steps": [{"from_mw": 90, "yearly_cost_per_mw": 1}]}]}, "above the existing 100"),
        ({"rules": [{"name": "r", "sizes": {"ad": 1}, "at_most": 1}]}, r"rules\[0\]: there is no candidate ad"),
        ({"rules": [{"name": "r", "sizes": {"ac": 1}}]}, "limits nothing"),
        ({"rules": [{"name": "tight", "sizes": {"ac": 1}, "at_most": 50}]}, r"no sizes keep .*\(tight\)"),
        ({"rules": [{"name": "r", "cost_of": ["ac"], "at_most": 1, "years": [2030]}]}, "no period begins in 2030"),
        ({"alternatives": {"of": ["ad"]}}, "alternatives.of: there is no candidate ad"),
    ],
)
def test_a_plan_that_cannot_be_meant_is_refused(keys, message):
    with pytest.raises(ga.GridAccordError, match=message):
        ga.Study(TOWN, **{"candidates": [LINE]} | keys).size(workers=1)


def test_the_command_writes_the_scenario_of_each_period_and_resumes(tmp_path):
    folder = ga.example("expansion").scenario.case.parent
    periods = [{"year": 2030}, {"year": 2040, "demand_factor": 1.2, "weather": str(folder / "years.yaml")}]
    keys = ga.Study(folder / "plan.yaml").scenario.model_dump(mode="json", exclude_defaults=True)
    (tmp_path / "plan.yaml").write_text(json.dumps(keys | {"periods": periods, "foresight": False}))
    command = "study", tmp_path / "plan.yaml", "-o", tmp_path / "out", "--workers", "1"
    first = gridaccord(*command, "--json").json
    assert [*first["years"]] == ["2030", "2040 calm", "2040 windy"]
    again = gridaccord(*command, "--resume")
    assert "as the present value of 2030 to 2049" in again.out
    assert "operation (EUR a year)" in again.out
    assert json.loads((tmp_path / "out/sizing.json").read_text())["total_cost"] == pytest.approx(first["total_cost"])
    later = ga.Study(tmp_path / "out/sized-2030.yaml").simulate().totals["total_cost"]
    assert later == pytest.approx(first["periods"][0]["operating_cost"], abs=10)
