"""The projects of grid planners get the values that are worked out by hand: coal costs 20, and gas 60."""

import json

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.report.compare.benefit import benefit_sections
from gridaccord.report.compare.gains import with_error
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report_of_links import data_of
from tests.support.diagnostics import raised
from topology.pypsa.reading import pypsa_library

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
HOURS = pd.date_range("2030-01-07", periods=2, freq="h")
TWIN = {"add": "line", "id": "new", "like": "tie"}
BATTERY = {"add": "store", "id": "new", "bus": "south", "max_mwh": 40, "charge_mw": 50, "discharge_mw": 50}
TRIANGLE = {
    "system": "key,value\nbase_mva,100",
    "buses": "id,area\na,A\nb,B\nc,C",
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
    "ab,a,b,0,0.1,500\nbc,b,c,0,0.1,500\nac,a,c,0,0.1,100",
    "units": "id,bus,min_mw,max_mw\ncoal,a,0,800\ngas,c,0,800",
    "cost_polynomials": "unit,c0,c1\ncoal,0,20\ngas,0,60",
    "series": "time,demand:c\n2030-01-07T00:00Z,600",
}


def near(expected):
    return pytest.approx(expected, rel=1e-6, abs=0.05)


@pytest.fixture
def triangle(tmp_path, monkeypatch):
    """A sends 150 MW to C, a third of it through B. The prices are 20, 40 and 60."""
    monkeypatch.chdir(tmp_path)
    folder = tmp_path / "grid"
    folder.mkdir()
    for name, text in TRIANGLE.items():
        (folder / f"{name}.csv").write_text(f"{text}\n")
    return folder


def two_countries(snapshots=HOURS, demand_mw=300, weights_h=1.0, **tie):
    network = pypsa_library("test").Network()
    network.set_snapshots(snapshots)
    network.snapshot_weightings["objective"] = weights_h
    network.add("Bus", ["north", "south"], v_nom=380, country=["N", "S"])
    network.add("Generator", ["coal", "gas"], bus=["north", "south"], p_nom=500, marginal_cost=[20, 60])
    network.add("Load", "town", bus="south", p_set=demand_mw)
    network.add("Line", "tie", bus0="north", bus1="south", x=10, s_nom=100, **tie)
    return network


def saving(case, *changes):
    base, variant = (ga.Study(case, changes=list(own)).simulate().totals["total_cost"] for own in ((), changes))
    return near(base - variant)


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("day_ahead", [False, True])
def test_each_end_of_a_line_gains_half_of_flow_times_price_difference(triangle, tmp_path, day_ahead):
    changes = [{"add": "line", "id": f"{line}2", "like": line} for line in ("ab", "bc")]
    result = ga.Study(triangle, changes=changes, day_ahead=day_ahead).benefit(workers=1, output=tmp_path / "out")
    assert result.regions.sum(axis=1).to_dict() == near({"A": 500, "B": 1000, "C": 500})
    compared = gridaccord("compare", tmp_path / "out/base", tmp_path / "out/project", "--json").json
    assert compared["gains"]["project"] == result.summary()["regions"]
    assert "the studies of a benefit" in gridaccord("report", tmp_path / "out").err


def test_each_year_is_discounted_in_its_own_year():
    """The line saves 3.504 million a year, and from 2040 on 35.04. PyPSA's own discount must not count as well."""
    network = two_countries(pd.MultiIndex.from_product([[2030, 2040], HOURS]), [110, 110, 300, 300], 4380.0)
    network.investment_period_weightings["objective"] = [10, 7]
    result = ga.Study(network, changes=[TWIN]).benefit(workers=1, investment=240e6, life_years=20)
    assert result.appraisal["net_present_value"] == pytest.approx(-19_580_174, abs=100)
    assert "net present value  about -20 million EUR, over 20 years at 4 %" in [*benefit_sections(result)][1].entries


@pytest.mark.heavy
def test_a_battery_on_typical_days():
    network = two_countries(HOURS.append(HOURS + pd.Timedelta(days=182)), [50, 150, 50, 130], [200, 200, 165, 165])
    result = ga.Study(network, changes=[BATTERY]).benefit(workers=1)
    assert result.benefit == near(40 * 40 * 200 + 30 * 40 * 165)
    assert "weights let 4 h stand for 730 h" in raised("scaled-period", result.diagnostics)
    assert "benefit  about 520,000 EUR in 730 h, weighted from 4 h" in [*benefit_sections(result)][1].entries


def test_a_larger_line_keeps_the_shape_of_its_ratings():
    change = {"change": "line", "id": "tie", "rating_mw": 120}
    assert saving(two_countries(s_max_pu=[1, 0.6]), change) == (20 + 12) * 40


def test_links_of_pypsa_keep_their_costs_and_losses():
    network = two_countries()
    network.add("Link", "hurdle", bus0="north", bus1="south", p_nom=10, marginal_cost=[0.01, 2])
    network.add("Link", "reversed", bus0="south", bus1="north", p_nom=10, p_min_pu=-1, efficiency=0.9)
    case = ga.Study(network).case
    assert saving(case, {"change": "link", "id": "hurdle", "max_mw": 110}) == 100 * (39.99 + 38)
    assert saving(case, {"add": "link", "id": "new", "like": "hurdle"}) == 10 * (39.99 + 38)
    assert saving(case, {"change": "link", "id": "hurdle", "marginal_cost": 0}) == 10 * 2.01
    # In PyPSA, a link gains energy when it runs backwards.
    assert saving(case, {"change": "link", "id": "reversed", "max_mw": 60}) == 100 * (60 - 0.9 * 20)
    assert saving(case, {"remove": "link", "id": "reversed"}) == -20 * (60 - 0.9 * 20)


@pytest.mark.heavy
def test_a_cable_has_its_losses_and_its_cost_in_both_directions(triangle):
    cable = {"add": "link", "id": "dc", "from_bus": "c", "to_bus": "a", "max_mw": 50}
    cable |= {"efficiency": 0.9, "marginal_cost": 1}
    per_mw = 0.9 * 60 - 20 - 1
    result = ga.Study(triangle, changes=[cable], regions="2").benefit(workers=1)
    asset = result.assets.loc["dc"]
    assert [result.benefit, asset["earnings"], asset["energy_mwh"]] == near([50 * per_mw, 50 * per_mw, 50])
    assert asset["description"] == "new link dc: 50 MW from c to a"
    edit = {"change": "link", "id": "dc"}
    assert saving(triangle, cable, edit | {"max_mw": 200}) == 200 * per_mw
    assert saving(triangle, cable, edit | {"min_mw": 0}) == 0
    assert saving(triangle, cable | {"min_mw": 0}, edit | {"min_mw": -10}) == 10 * per_mw
    assert saving(triangle, cable, {"remove": "link", "id": "dc"}) == 0
    with pytest.raises(ga.GridAccordError, match=r"changes\[0\].*nowhere"):
        saving(triangle, cable | {"to_bus": "nowhere"})


@pytest.mark.heavy
def test_a_project_that_is_taken_out(triangle, tmp_path):
    scenario = tmp_path / "study.yaml"
    keys = {"name": "out", "case": "grid", "devices": {"flexible_share": 0}}
    scenario.write_text(json.dumps(keys | {"changes": [{"remove": "line", "id": "ab"}]}))
    options = "--benefit", "--take-out", "--investment", "1e7", "--life-years", "1", "--workers", "1", "--json"
    result = gridaccord("study", scenario, *options, "-o", tmp_path / "out").json
    assert result["appraisal"]["net_present_value"] == near(50 * 40 * 8760 / 1.04 - 1e7)
    assert result["effects"]["total_cost"]["change"] == near(-50 * 40)
    [line] = result["assets"]
    assert (line["description"], line["earnings"]) == ("new line ab: 500 MW from a to b", near(50 * 20))
    smaller = {"change": "line", "id": "ac", "rating_mw": 80}
    assert ga.Study(triangle, changes=[smaller]).benefit(workers=1, take_out=True).benefit == near(30 * 40)


def test_folders_of_adequacy_show_their_other_inputs(triangle, tmp_path):
    for name, changes in (("base", []), ("less", [{"remove": "unit", "id": "gas"}])):
        ga.Study(triangle, changes=changes).adequacy(2, workers=1, output=tmp_path / name)
    [difference] = gridaccord("compare", tmp_path / "base", tmp_path / "less", "--json").json["differences"]["less"]
    assert difference["key"] == "changes"
    assert "only samples of adequacy" in gridaccord("report", tmp_path / "base").err


def test_an_amount_has_no_more_digits_than_its_error():
    assert with_error(497_433_139, 8547, "EUR") == "497,433,100 ± 8,600 EUR"
    assert with_error(12.345, 3.21, "EUR") == "12.3 ± 3.3 EUR"


@pytest.mark.heavy(keep=["0-90-80"])
@pytest.mark.parametrize(("max_mw", "bid", "energy_mwh"), [(-80, 0, 80), (0, 90, 80), (0, 50, 0)])
def test_a_new_consumer_pays_the_price_of_its_bus(triangle, max_mw, bid, energy_mwh):
    consumer = {"add": "unit", "id": "new", "bus": "c", "min_mw": -80, "max_mw": max_mw, "marginal_cost": bid}
    result = ga.Study(triangle, changes=[consumer]).benefit(workers=1)
    surplus = energy_mwh * (bid - 60)
    assert result.benefit == near(surplus)
    assert result.assets.loc["new", ["energy_mwh", "earnings"]].tolist() == near([energy_mwh, surplus])
    with pytest.raises(ga.GridAccordError, match="give more than 0"):
        ga.Study(triangle, changes=[consumer | {"like": "gas"}])


def test_the_use_of_a_line_follows_its_dynamic_rating(triangle):
    """The doubled line may carry 300 and 500 MW. It carries 300 MW, and then two thirds of the demand."""
    (triangle / "series.csv").write_text("time,c,rating:ac\n2030-01-07T00:00Z,600,150\n2030-01-07T01:00Z,600,250\n")
    result = ga.Study(triangle, changes=[{"change": "line", "id": "ac", "rating_mw": 200}]).benefit(workers=1)
    assert result.assets.loc["ac", ["utilization", "full_hours"]].tolist() == pytest.approx([700 / 800, 1])


def test_maps_and_uses_follow_the_series_of_the_direction_that_flows(triangle, tmp_path_factory):
    """Both elements point from c to a. The line carries 60 and 40 MW back. The link sends 20 MW back, then rests."""
    (triangle / "branches.csv").write_text(TRIANGLE["branches"].replace("ac,a,c", "ca,c,a"))
    (triangle / "links.csv").write_text("id,from_bus,to_bus,min_mw,max_mw\ndc,c,a,-50,500")
    rows = "2030-01-07T00:00Z,100,60,-20\n2030-01-07T01:00Z,60,140,-30"
    (triangle / "series.csv").write_text(f"time,c,reverse_rating:ca,link_min:dc\n{rows}")
    changes = [{"change": "line", "id": "ca", "rating_mw": 100}, {"change": "link", "id": "dc", "efficiency": 0.5}]
    folder = tmp_path_factory.mktemp("benefit")
    result = ga.Study(triangle, changes=changes).benefit(output=folder, workers=1)
    assert result.assets["utilization"].tolist() == pytest.approx([100 / 200, 20 / (20 + 500)], abs=1e-5)
    assert gridaccord("report", folder / "project").code == 0
    limits_mw = {tie["branch"]: tie["limit_mw"] for tie in data_of(folder / "project" / "report.html")["ties"]}
    assert (limits_mw["ca"], limits_mw["dc"]) == ([60, 140], [20, 500])
