"""An operator's own penalties and monitored lines give the values that are worked out by hand, by every way in."""

import json

import pytest

import gridaccord as ga
from gridaccord.cli.consortium.grid_file import _rated_w
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from tests.gridaccord.markets.support.random_markets import random_market
from tests.gridaccord.markets.support.secured_cases import HVDC, LINES, TOWER, written
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.csv_folder import write_csv_folder
from topology.units import UNLIMITED_W

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
POCKET = {
    "buses": "id,area,demand_mw,base_kv\ntown,west,110,69\ncity,east,900,345",
    "branches": LINES + "one,city,town,0,0.1,100,unlimited\ntwo,city,town,0,0.1,100,unlimited",
    "units": "id,bus,min_mw,max_mw\ngas,city,0,2000",
    "cost_polynomials": "unit,c0,c1\ngas,0,30",
}
"""After an outage, the other line would carry 110 MW against 100. Gas costs 30."""
RULES = [
    ({}, 10, 10_000),
    ({"value_of_lost_load": 20_000}, 10, 20_000),
    # Each further MW in the town overloads both lines, each after the outage of the other.
    ({"violation_price": 2000}, 0, 4030),
    ({"violation_price": 2000, "monitored": "one"}, 0, 2030),
    ({"violation_price": 6000}, 10, 10_000),
    ({"violation_price": 6000, "value_of_lost_load": 20_000}, 0, 12_030),
    ({"monitored_from_kv": 100}, 0, 30),
    ({"monitored_from_kv": 69}, 10, 10_000),
    ({"monitored_from_kv": 100, "monitored": "two"}, 10, 10_000),
    ({"emergency_factor": 1.05}, 5, 10_000),
    ({"emergency_factor": 1.15}, 0, 30),
    ({"value_of_lost_load": 5000}, 10, 5000),
]
"""The keys, the shed MW, and the price in the town."""


@pytest.fixture
def pocket(tmp_path):
    return written(tmp_path / "pocket", POCKET)


def options(keys):
    return [word for key, value in keys.items() for word in (f"--{key}".replace("_", "-"), str(value))]


def cleared(case, *words):
    ran = gridaccord("clear", case, "--security", "n-1", "--prices", "--json", *words)
    assert ran.code == 0, ran.err
    return json.loads(ran.out)


@pytest.mark.heavy
@pytest.mark.parametrize(("keys", "shed_mw", "price"), RULES, ids=str)
def test_commands_and_studies_follow_the_rules(pocket, keys, shed_mw, price):
    for regions in ("area", "1"):
        found = cleared(pocket, "--regions", regions, "--check", *options(keys))
        assert sum(one["mw"] for one in found["shed"]) == pytest.approx(shed_mw, abs=1e-5)
        assert [one["lmp"] for one in found["prices"]] == pytest.approx([price, 30])
        assert found["objective"] == pytest.approx(found["central"]["objective"])
        assert found["objective"] == pytest.approx((1010 - shed_mw) * 30 + sum(found["penalties"].values()))
    for stages in ({}, {"commitment": True}, {"day_ahead": True}):
        result = ga.Study(pocket, security="n-1", devices={"flexible_share": 0}, **keys, **stages).simulate()
        assert result.totals["shed_mwh"] == pytest.approx(shed_mw, abs=1e-5)
        assert result.lmp.iloc[0].tolist() == pytest.approx([price, 30])


@pytest.mark.slow
@pytest.mark.parametrize("coupled", [False, True])
def test_a_store_offers_below_a_low_value_of_lost_load(pocket, coupled):
    """The battery saves 4 of the 10 MWh in the second."""
    battery = {"name": "box", "bus": "town", "power_mw": 4, "energy_mwh": 20}
    profile = {"start": "2030-01-01T00:00:00+00:00", "factors": [0.5, 1, 0.5]}
    keys = {"batteries": [battery], "load_profile": profile, "devices": {"flexible_share": 0}}
    result = ga.Study(pocket, security="n-1", value_of_lost_load=3000, **keys).simulate(coupled=coupled)
    assert result.totals["shed_mwh"] == pytest.approx(6, abs=1e-3)
    assert result.lmp["town"].tolist() == pytest.approx([30, 3000, 30])


@pytest.mark.slow
def test_the_load_is_a_reference_that_does_not_depend_on_the_first_bus(pocket):
    mean = (100 * 10_000 + 900 * 30) / 1000
    prices = cleared(pocket, "--price-reference", "load")["prices"]
    assert [one["energy"] for one in prices] == pytest.approx([mean, mean])
    assert [one["congestion"] for one in prices] == pytest.approx([10_000 - mean, 30 - mean])
    parts = ga.Study(pocket, security="n-1", price_reference="load").simulate().price_parts.iloc[0]
    assert parts["congestion"].tolist() == pytest.approx([10_000 - mean, 30 - mean])


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("keys", "shed_mw", "price"),
    [
        ({"violation_price": 2000, "monitored": ["one"]}, 0, 2030),
        ({"value_of_lost_load": 20_000, "emergency_factor": 1.05}, 5, 20_000),
    ],
    ids=str,
)
def test_chains_follow_the_rules_and_pass_their_verification(pocket, tmp_path, keys, shed_mw, price):
    small = {"organizations": ["alpha"], "devices": {"meters": 4, "flexible_share": 0}, "intervals": 1}
    study = ga.Study(pocket, security="n-1", price_reference="load", **small, **keys)
    (tmp_path / "scenario.yaml").write_text(study.scenario.resolved)
    ran = gridaccord("run", tmp_path / "scenario.yaml", "--output", tmp_path / "run", "--in-process", "--quiet")
    assert ran.code == 0, ran.out + ran.err
    prices = read_tables(tmp_path / "run" / FOLDER)["prices"].to_pandas().set_index("bus")
    assert prices.lmp_eur_per_mwh[["town", "city"]].tolist() == pytest.approx([price, 30])
    mean = ((110 - shed_mw) * price + 900 * 30) / (1010 - shed_mw)
    assert prices.energy_eur_per_mwh.tolist() == pytest.approx([mean, mean])


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("--monitored one", "`monitored` needs `security`"),
        ("--security n-1 --monitored on", "there is no branch on"),
        ("--violation-price 2000 --losses", "does not work with `losses`"),
        ("--violation-price 2000 --group-size 2", "`groups` does not work with `violation_price`"),
        ("--value-of-lost-load 30", "a unit costs 30.00"),
        ("--security n-1 --emergency-factor nan", "--emergency-factor"),
    ],
)
def test_a_rule_that_cannot_apply_is_refused(pocket, words, text):
    ran = gridaccord("clear", pocket, *words.split())
    assert ran.code
    assert text in ran.err


@pytest.mark.slow
def test_an_insecure_grid_gets_its_overloads_ranked_and_its_penalties_apart(tmp_path):
    lines = LINES + "one,city,town,0,0.1,100,105\ntwo,city,town,0,0.1,50,102"
    series = "time,demand:town\n2030-01-01T00:00:00+00:00,110\n2030-01-01T01:00:00+00:00,90"
    case = written(tmp_path / "weak", POCKET | {"branches": lines, "series": series})
    found = cleared(case, "--violation-price", "1000")
    ranked = [tuple(one.values()) for one in found["overloads"]]
    assert ranked[0] == ("two", "city", "town", "one", 110, 102, 8)
    assert set(ranked[1:]) == {("one", "city", "town", "two", 110, 105, 5), ("two", "city", "town", None, 55, 50, 5)}
    assert found["penalties"] == pytest.approx({"shed": 0, "curtailed": 0, "violated": 18_000})
    for command, unit in (("clear", "EUR/h"), ("couple", "EUR")):
        text = gridaccord(command, case, "--security", "n-1", "--violation-price", "1000", "--details").out
        assert f"18,000.00 {unit} of the objective: violated 18,000.00" in text
        assert ": the violation price. Give your own with --value-of-lost-load\n" in text, "the other price is given"
        assert "--monitored-from-kv" in text
    assert "penalties" not in gridaccord("clear", case, "--time", "2030-01-01T01:00:00+00:00").out


def test_plain_n_1_says_that_it_leaves_out_links_and_units(tmp_path):
    (warning,) = cleared(written(tmp_path / "hvdc", HVDC))["warnings"]
    assert warning == "3 link or unit outages are not secured, because `n-1` covers only branches (hvdc, hydro, gas)"


@pytest.mark.slow
def test_a_tower_with_a_tie_line_and_an_inner_line_is_solved_centrally_or_refused(tmp_path):
    case = written(tmp_path / "tower", TOWER)
    found = cleared(case)
    assert found["objective"] == pytest.approx(3000)
    assert "1 outage cannot be secured by market coupling, so the grid is solved centrally (tower)" in found["warnings"]
    study = ga.Study(case, security="n-1", devices={"flexible_share": 0, "meters": 4})
    direct, coupled = study.simulate(), study.simulate(coupled=True)
    assert coupled.totals["production_cost"] == pytest.approx(3000)
    assert coupled.regions.to_numpy() == pytest.approx(direct.regions.to_numpy(), abs=1e-3, nan_ok=True)
    with pytest.raises(ga.GridAccordError, match="outage tower: its branches must lie in one region"):
        prepare(study.scenario, RunFolder(tmp_path / "run"), resume=False)
    assert raised("solved-centrally", direct.diagnostics).subjects == ("tower",)


@pytest.mark.slow
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(8))
def test_coupling_with_cheap_overloads_finds_the_central_optimum(seed, tmp_path):
    market = random_market(seed, security="n-1", losses=None, commitment=None, groups=None)
    write_csv_folder(market.case, tmp_path / "case")
    found = cleared(tmp_path / "case", "--check", "--violation-price", (20, 2000)[seed % 2])
    assert found["objective"] == pytest.approx(found["central"]["objective"], rel=1e-6, abs=0.01)


def test_a_new_rating_does_not_monitor_a_line():
    assert _rated_w(10**8, UNLIMITED_W, 50, None) == (5 * 10**7, UNLIMITED_W)
