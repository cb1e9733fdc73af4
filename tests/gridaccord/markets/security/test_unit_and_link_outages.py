"""Outages of units and links give the dispatch, prices and rents that are worked out by hand, by every way in."""

import json
import shutil

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.support.secured_cases import HVDC, LINES, TOWER, written
from tests.gridaccord.markets.support.taps import MEMORY
from tests.gridaccord.markets.support.unit_outages import CITY, LIMIT, RIGID, STAGES, cleared
from tests.gridaccord.support import gridaccord
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
CITY_MW = {"hydro": 210, "coal": 200, "gas": 90}
CITY_COST = 210 * 10 + 200 * 20 + 90 * 60
CITY_LMP = {"north": 10, "south": 60}


def lmps(found):
    return {one["bus"]: one["lmp"] for one in found["prices"]}


@pytest.fixture
def city(tmp_path):
    return written(tmp_path / "city", CITY)


@pytest.mark.slow
def test_a_unit_pays_for_its_own_outage(city):
    found = cleared(city, "unit-coal")
    assert found["objective"] == pytest.approx(CITY_COST)
    assert lmps(found) == pytest.approx(CITY_LMP)
    assert found["own_lmp"] == pytest.approx({"unit-coal": 22.5})
    assert found["lmp_mean"] == pytest.approx(35)
    (limit,) = found["outages"]
    assert tuple(limit.values()) == pytest.approx(("line", "unit-coal", 0.75, 360, 360, 50))
    assert not found["warnings"]


@pytest.mark.heavy(keep=["{}-False"])
@pytest.mark.parametrize("coupled", [False, True])
@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_a_study_pays_each_party_its_price(city, stages, coupled):
    result = ga.Study(city, security="unit-coal", **RIGID, **stages).simulate(coupled=coupled)
    assert result.dispatch.iloc[0][[*CITY_MW]].to_dict() == pytest.approx(CITY_MW, abs=1e-3)
    assert result.lmp.iloc[0].to_dict() == pytest.approx(CITY_LMP, abs=1e-3)
    assert result.own_lmp.iloc[0].to_dict() == pytest.approx({"unit-coal": 22.5}, abs=1e-3)
    assert result.payments.iloc[0][[*CITY_MW]].tolist() == pytest.approx([2100, 4500, 5400], abs=0.1)
    assert result.shadow_prices[LIMIT].tolist() == pytest.approx([50], abs=1e-3)
    assert result.totals["congestion_rent"] == pytest.approx(50 * 360, abs=0.1)
    # The regions share the rent of the tie-line's 210 MW. The coast has that of the 150 MW that wait for coal.
    rents = {"hills": 5250, "coast": 5250 + 7500}
    assert result.regions["congestion_rent"].iloc[0].to_dict() == pytest.approx(rents, abs=0.1)


@pytest.mark.heavy
def test_couple_and_sweep_secure_a_unit(tmp_path):
    series = "time,demand:south\n2030-01-01T00:00:00+00:00,500\n2030-01-01T01:00:00+00:00,0"
    city = written(tmp_path / "city", CITY | {"series": series})
    (scenario,) = json.loads(gridaccord("couple", city, "--security", "unit-coal", "--json").out)["scenarios"]
    assert scenario["objective"] == pytest.approx(CITY_COST)
    # With half the ratings, coal takes 150 MW of the limit of 180.
    keys = {"commitment": [False, True], "study.tie_line_scale": [1, 0.5], "study.foresight": [True]}
    sweep = ga.make_sweep("ties", ga.Study(city, security="unit-coal", **RIGID), keys)
    rows = [run_combination(one, one.scenario.read_case()) for one in sweep.combinations]
    costs = [CITY_COST, 30 * 10 + 200 * 20 + 270 * 60]
    assert [row.get("error") or row["production_cost"] for row in rows] == pytest.approx(costs * 2)


@pytest.mark.heavy(keep=["{'north': 'hills', 'south': 'coast'}-{}"])
@pytest.mark.parametrize("stages", STAGES[:2], ids=str)
@pytest.mark.parametrize("zones", [None, {"north": "hills", "south": "coast"}], ids=str)
def test_a_zonal_market_redispatches_for_the_outage(city, zones, stages):
    """The zones trade 250 MW, so gas sets the price of the coast. Then 40 MW of hydro give way to gas."""
    rule = ga.Zonal(zones, borders={("hills", "coast"): 250})
    result = ga.Study(city, security="unit-coal", **RIGID, **stages).simulate(pricing=rule)
    assert result.zonal_prices.iloc[0].to_dict() == pytest.approx({"hills": 10, "coast": 60}, abs=1e-2)
    assert result.redispatch.iloc[0][[*CITY_MW]].tolist() == pytest.approx([-40, 0, 40], abs=1e-2)


@pytest.mark.slow
def test_a_terminal_is_no_critical_line(city):
    result = ga.Study(city, security="units", **RIGID).simulate(pricing="flow-based")
    assert list(result.margins.columns.unique("line")) == ["line"]


def with_ample_line(folder, efficiency):
    """Return the city with a link that is always full, and a line that no outage overloads. All units run."""
    tables = {
        "units": "id,bus,min_mw,max_mw\nhydro,north,0,900\ncoal,south,10,200\ngas,south,10,400",
        "branches": LINES + "line,north,south,0.005,0.03,3000,3600",
        "links": f"id,from_bus,to_bus,min_mw,max_mw,efficiency\nhvdc,north,south,50,50,{efficiency}",
    }
    return written(folder, CITY | tables)


@pytest.mark.slow
@pytest.mark.parametrize("efficiency", [1, 0.8])
def test_outages_that_never_bind_leave_the_ac_check_as_it_is(tmp_path, efficiency):
    """Only the north is above its limit of 1.05 pu. The first unit of a bus sets its voltage."""
    case = with_ample_line(tmp_path / "city", efficiency)
    (case / "ac").mkdir()
    (case / "ac/units.csv").write_text("id,voltage_pu\nhydro,1.06\ncoal,1.03\ngas,1.04\n")
    studies = (ga.Study(case, security=one, minimums="kept", **RIGID) for one in ([], ["units", "links"]))
    plain, secured = (study.simulate(ac=True).ac for study in studies)
    assert secured.intervals["violated_buses"].tolist() == [1]
    *assumptions, scope = secured.assumptions
    assert assumptions == plain.assumptions
    assert "covers only the intact grid" in scope
    for table in ("intervals", "buses", "branches"):
        pd.testing.assert_frame_equal(getattr(secured, table), getattr(plain, table), atol=1e-3)


@pytest.mark.heavy(keep=["1"])
@pytest.mark.parametrize("efficiency", [1, 0.8])
def test_the_map_of_a_study_has_no_terminals(tmp_path, efficiency):
    case = with_ample_line(tmp_path / "city", efficiency)
    for name, outages in (("plain", []), ("secured", ["units", "links"])):
        ga.Study(case, security=outages, **RIGID).simulate(output=tmp_path / name, workers=1)
    plain, secured = (StudyFolder(tmp_path / name).notes(0)["outline"] for name in ("plain", "secured"))
    assert secured["regions"] == {"north": "hills", "south": "coast"}
    assert secured == plain


@pytest.mark.heavy
def test_the_outage_of_a_unit_at_the_head_keeps_the_feeder(tmp_path):
    """Two units hold the head's voltage. The farm may still feed in only 4.8 MW."""
    case = shutil.copytree(MEMORY, tmp_path / "feeder")
    units = "supply,grid,-50,50,generator,true,1\nbackup,grid,0,50,generator,false,1\nsolar,farm,0,8,solar,false,0\n"
    (case / "units.csv").write_text("id,bus,min_mw,max_mw,kind,slack,pickup_share\n" + units)
    for name, row in (("ac/units.csv", "backup,1,,"), ("cost_polynomials.csv", "backup,0,200")):
        (case / name).write_text(f"{(case / name).read_text().rstrip()}\n{row}\n")
    plain, secured = (ga.Study(case, voltage=True, security=one).simulate(ac=True) for one in ([], "units"))
    assert secured.dispatch["solar"][2:].tolist() == pytest.approx([4.8, 4.8], abs=0.1)
    assert secured.ac.verdict == "within all limits of the intact grid, and after each critical outage"
    pd.testing.assert_frame_equal(secured.payments, plain.payments, atol=0.5)
    pd.testing.assert_frame_equal(secured.taps, plain.taps)


@pytest.mark.slow
def test_without_stated_shares_the_market_awards_them(tmp_path):
    """Gas is awarded most of coal's pick-up, so hydro fills the line, and the outage costs nothing."""
    units = "id,bus,min_mw,max_mw\nhydro,north,0,800\ncoal,south,0,250\ngas,south,0,400"
    found = cleared(written(tmp_path / "city", CITY | {"units": units}), "unit-coal")
    assert found["objective"] == pytest.approx(300 * 10 + 200 * 20)
    assert lmps(found) == pytest.approx({"north": 10, "south": 20})


@pytest.mark.slow
def test_remaining_overloads_name_their_unit_once(tmp_path):
    """An overload at 20 is cheaper than gas, so the line carries 300 + 150 MW. Both names mean one outage."""
    case = written(tmp_path / "city", CITY | {"contingencies": "id,kind,element\nblock,unit,coal"})
    found = cleared(case, "block,unit-coal", "--violation-price", "20")
    assert [tuple(one.values()) for one in found["overloads"]] == [("line", "north", "south", "block", 450, 360, 90)]
    assert found["penalties"]["violated"] == pytest.approx(90 * 20)


@pytest.mark.heavy(keep=["links-north,south"])
@pytest.mark.parametrize("ends", ["north,south", "south,north"])
@pytest.mark.parametrize("security", ["links", "link-hvdc", "cable"])
def test_the_lines_take_over_from_a_link(tmp_path, security, ends):
    """Both lines together may carry 360 MW. The link earns nothing, since the lines must leave room for its power."""
    tables = {"links": f"id,from_bus,to_bus,min_mw,max_mw\nhvdc,{ends},-400,400"}
    tables["contingencies"] = "id,kind,element\ncable,link,hvdc"
    found = cleared(written(tmp_path / "hvdc", HVDC | tables), security)
    assert found["objective"] == pytest.approx(360 * 10 + 140 * 60)
    assert lmps(found) == pytest.approx({"north": 10, "south": 60})
    assert found["own_lmp"] == pytest.approx({"link-hvdc:from": 35, "link-hvdc:to": 35})
    assert not found["warnings"]


@pytest.mark.slow
def test_n_1_names_only_what_it_still_leaves_out(tmp_path):
    found = cleared(written(tmp_path / "hvdc", HVDC), "n-1,links")
    assert found["objective"] == pytest.approx(12_000)
    assert (
        found["warnings"][0]
        == "2 link or unit outages are not secured, because `n-1` covers only branches (hydro, gas)"
    )


@pytest.mark.slow
@pytest.mark.parametrize(("efficiency", "island_price"), [(1, 5), (0.8, 6.25)])
def test_each_island_picks_up_its_own_end_of_a_link(tmp_path, efficiency, island_price):
    """The link takes the place of coal, at a cost of 5 for each MW sent. It is full when 200 MW arrive."""
    tables = {
        "buses": CITY["buses"] + "\nisle,sea,0",
        "units": "id,bus,min_mw,max_mw,pickup_share\nhydro,north,0,900,3\nwind,isle,0,900,1\ngas,south,0,400,1",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\nwind,0,5\ngas,0,60",
        "links": f"id,from_bus,to_bus,min_mw,max_mw,efficiency\nsea,isle,south,-100,{200 / efficiency},{efficiency}",
    }
    case = written(tmp_path / "isle", CITY | tables)
    cost = 210 * 10 + 200 * island_price + 90 * 60
    found = cleared(case, "links")
    assert found["objective"] == pytest.approx(cost)
    assert (found["own_lmp"]["link-sea:from"], found["own_lmp"]["link-sea:to"]) == pytest.approx((5, 22.5))
    result = ga.Study(case, security="links", **RIGID).simulate()
    assert result.totals["congestion_rent"] == pytest.approx(50 * 360 + 200 * (22.5 - island_price), abs=0.1)


@pytest.mark.slow
def test_a_store_charges_for_the_hour_in_which_the_outage_binds(city):
    """It buys 30 MWh from hydro while coal is off, and saves as much gas in the second hour."""
    battery = {"name": "box", "bus": "south", "power_mw": 30, "energy_mwh": 200}
    profile = {"start": "2030-01-01T00:00:00+00:00", "factors": [0.2, 1, 0.2]}
    result = ga.Study(city, security="unit-coal", batteries=[battery], load_profile=profile, **RIGID).simulate()
    assert result.dispatch["gas"].tolist() == pytest.approx([0, 60, 0], abs=1e-3)
    assert result.lmp["south"].tolist() == pytest.approx([10, 60, 10], abs=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize("stages", STAGES[1:], ids=str)
def test_a_plan_secures_a_tower_with_a_tie_line_and_an_inner_line(tmp_path, stages):
    with pytest.warns(UserWarning, match="the grid is solved centrally"):
        result = ga.Study(written(tmp_path / "tower", TOWER), security="n-1", **RIGID, **stages).simulate()
    assert result.totals["production_cost"] == pytest.approx(3000)
    assert list(result.regions["congestion_rent"]) == ["west", "east"]


@pytest.mark.slow
@pytest.mark.parametrize("stages", STAGES[1:], ids=str)
def test_all_regions_share_the_uplift_of_a_secure_plan(tmp_path, stages):
    """Gas sets its price, so it earns nothing for its start. The north has a sixth of the demand."""
    case = written(tmp_path / "city", CITY | {"buses": CITY["buses"].replace("hills,0", "hills,100")})
    (case / "commitment").mkdir()
    (case / "commitment/units.csv").write_text("id,on_before\ngas,false\n")
    (case / "commitment/starts.csv").write_text("unit,cost\ngas,600\n")
    result = ga.Study(case, security="unit-coal", **RIGID, **stages).simulate()
    paid = result.side_payments.iloc[0][["gas", "load-south", "load-north"]]
    assert paid.tolist() == pytest.approx([600, -500, -100], abs=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(("south", "for_coal"), [(None, 22.5), (40, 40)])
def test_a_pricing_rule_sees_the_real_buses(city, south, for_coal):
    def rule(auction):
        assert (auction.buses, auction.regions) == (("north", "south"), ("hills", "coast"))
        assert set(auction.offers["bus"]) == {"north", "south"}
        return ga.Settlement(pd.Series({"north": auction.lmp[0], "south": south or auction.lmp[1]}))

    result = ga.Study(city, security="unit-coal", **RIGID).simulate(pricing=rule)
    assert result.payments["coal"].tolist() == pytest.approx([200 * for_coal])


@pytest.mark.parametrize(
    ("share", "security", "text"),
    [
        ("-1", "units", "unit hydro: its pickup_share is not valid"),
        ("much", "units", "unit hydro: its pickup_share is not valid"),
        ("3", "unit-col", "there is no electric unit col"),
    ],
)
def test_wrong_input_is_refused(tmp_path, share, security, text):
    case = written(tmp_path / "city", CITY | {"units": CITY["units"].replace("900,3", f"900,{share}")})
    ran = gridaccord("clear", case, "--security", security)
    assert ran.code
    assert text in ran.err


def test_shares_are_written_and_read_back(city, tmp_path):
    write_csv_folder(read_case(city), tmp_path / "copy")
    assert [unit.pickup_share for unit in read_case(tmp_path / "copy").grid.resources] == [3, None, 1]


@pytest.mark.heavy(keep=["['link-hvdc']-0"])
@pytest.mark.parametrize(("security", "worth"), [([], 50 * 50), (["links"], 0), (["link-hvdc"], 0)], ids=str)
def test_a_new_link_earns_the_prices_at_its_terminals(tmp_path, security, worth):
    """The lines carry 300 MW, and no more after an outage. So they must leave room for all that the link carries."""
    lines = {"branches": HVDC["branches"].replace("180", "150")}
    case = written(tmp_path / "lines", {name: rows for name, rows in HVDC.items() if name != "links"} | lines)
    link = {"add": "link", "id": "hvdc", "from_bus": "north", "to_bus": "south", "min_mw": 50, "max_mw": 50}
    result = ga.Study(case, security=security, changes=[link], **RIGID).benefit(workers=1)
    assert [result.benefit, result.assets.loc["hvdc", "earnings"]] == pytest.approx([worth, worth], abs=0.1)
