"""Only running units with room replace a lost unit or plant, and the market keeps that room."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.markets.support.secured_cases import LINES, written
from tests.gridaccord.markets.support.store_markets import STORE_COLUMNS, store_market
from tests.gridaccord.markets.support.unit_outages import CITY, LIMIT, RIGID, STAGES, cleared
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]

UNITS = "id,bus,min_mw,max_mw,pickup_share\n"
KINDS = "id,bus,kind,min_mw,max_mw\n"
AMPLE_LINE = {"branches": LINES + "line,north,south,0,0.1,3000,3000"}
CORRIDOR = "east,north,south,0,0.1,200,220\nwest,north,south,0,0.1,200,220\n"
SPUR = {
    "buses": "id,demand_mw\nnorth,0\nsouth,600\nplant,0",
    "branches": LINES + CORRIDOR + "spur,plant,south,0,0.02,500,500",
    "units": UNITS + "hydro,north,0,1000,1\nblock1,plant,0,200,0\nblock2,plant,0,200,0\ngas,south,0,200,0",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\nblock1,0,20\nblock2,0,21\ngas,0,60",
}
MILL = {
    "buses": "id,area\nmill,n\nnorth,n\nsouth,s",
    "branches": LINES + "line,north,south,0,0.1,300,300\nspur,north,mill,0,0.1,500,500\ntwin,north,mill,0,0.1,500,500",
    "units": UNITS + "hydro,north,0,1000,0\ngas,south,0,500,1\noil,south,0,300,0",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60\noil,0,90",
    "contingencies": "id,kind,element\ntower,branch,spur\ntower,branch,twin",
    "series": "time,demand:mill,demand:south,branch_in_service:twin\n"
    "2030-01-01T00:00Z,200,600,1\n2030-01-01T01:00Z,200,600,0",
}


@pytest.fixture
def studied(tmp_path):
    def simulate(tables, security="unit-coal", **keys):
        return ga.Study(written(tmp_path / "case", CITY | tables), security=security, **RIGID, **keys).simulate()

    return simulate


def city_mw(result):
    return result.dispatch.iloc[0][["hydro", "coal", "gas"]].tolist()


def codes_of(result):
    return {diagnostic.code for diagnostic in result.diagnostics}


def test_solar_power_picks_up_nothing_at_night(studied):
    """Without coal, the city has 360 MW of import and 100 MW of gas."""
    units = "hydro,north,hydro,0,600\ncoal,south,coal,0,200\ngas,south,gas,0,100\nsolar,south,solar,0,1400"
    costs = CITY["cost_polynomials"] + "\nsolar,0,0"
    night = "time,available:solar\n2030-01-01T00:00:00Z,0"
    result = studied({"units": KINDS + units, "cost_polynomials": costs, "series": night})
    assert result.totals["shed_mwh"] == 0
    assert city_mw(result) == pytest.approx([300, 200, 0], abs=0.01)
    assert result.pickup_shares.iloc[0].to_dict() == pytest.approx({"hydro": 60 / 200, "gas": 140 / 200})
    assert "40 MW" in raised("missing-pickup", result.diagnostics)


@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_a_full_wind_farm_cannot_overload_its_cable(studied, stages):
    tables = {
        "buses": "id,demand_mw\ncity,900\ncoast,0",
        "branches": LINES + "cable,coast,city,0,0.1,300,300",
        "units": KINDS + "wind,coast,wind,0,300\nnuclear,city,nuclear,0,500\ngas,city,gas,0,900",
        "cost_polynomials": "unit,c0,c1\nwind,0,0\nnuclear,0,10\ngas,0,60",
    }
    result = studied(tables, "unit-nuclear", **stages)
    assert result.totals["production_cost"] == pytest.approx(500 * 10 + 100 * 60)


def test_a_unit_gets_an_award_only_from_its_minimum_on(studied):
    """Without gas, the line would carry 500 MW. So gas is held at its minimum, and the city pays the cost of coal."""
    result = studied({"units": UNITS + "hydro,north,0,900,\ncoal,south,0,200,\ngas,south,100,300,"}, minimums="relaxed")
    assert city_mw(result) == pytest.approx([300, 100, 100])
    assert result.lmp["south"].tolist() == pytest.approx([20])
    assert result.security.verdict == "secure"


def test_a_unit_below_its_minimum_is_not_held_if_others_have_room(studied):
    """Gas sets the price with 40 MW, and hydro has the room to replace coal."""
    units = UNITS + "hydro,north,0,900,\ncoal,south,0,160,\ngas,south,100,300,"
    result = studied({"units": units, "branches": LINES + "line,north,south,0,0.1,300,460"}, minimums="relaxed")
    assert city_mw(result) == pytest.approx([300, 160, 40])
    assert "gas" not in result.pickup_shares


def test_a_responder_lacks_room_although_others_have_some(studied):
    """Gas picks up a quarter of coal, and has 40 MW. So coal makes 160 MW."""
    result = studied(
        AMPLE_LINE
        | {
            "units": UNITS + "hydro,north,0,340,0\ncoal,south,0,200,0\ngas,south,0,40,1\noil,south,0,900,3",
            "cost_polynomials": CITY["cost_polynomials"] + "\noil,0,90",
            "buses": CITY["buses"].replace("500", "510"),
        }
    )
    # Oil serves the last 10 MW, because each MW of gas would displace 4 MW of coal.
    assert result.dispatch.iloc[0][["coal", "gas", "oil"]].tolist() == pytest.approx([160, 0, 10])


def test_the_market_keeps_room(studied):
    """Only hydro picks up, so hydro and coal together may make 450 MW. Hydro is the dearer of them here."""
    units = UNITS + "hydro,north,0,450,1\ncoal,south,0,200,0\ngas,south,0,400,0"
    result = studied(AMPLE_LINE | {"units": units, "cost_polynomials": "unit,c0,c1\nhydro,0,30\ncoal,0,20\ngas,0,60"})
    assert city_mw(result) == pytest.approx([250, 200, 50])
    assert result.own_lmp.iloc[0].to_dict() == pytest.approx({"unit-hydro": 30, "unit-coal": 30})


@pytest.mark.parametrize(("gas_mw", "expected_mw"), [(600, [450, 0, 50]), (400, [350, 100, 50])])
def test_the_market_starts_only_the_units_whose_room_it_needs(studied, gas_mw, expected_mw):
    """The start of gas costs 50 * 50, and that of coal 100 * 40. Their sizes must add up to the demand of 500 MW."""
    units = UNITS + f"hydro,north,0,900,\ncoal,south,100,200,\ngas,south,50,{gas_mw},"
    tables = {"units": units, "cost_polynomials": CITY["cost_polynomials"].replace("20", "50")}
    assert city_mw(studied(AMPLE_LINE | tables, "unit-hydro", minimums="relaxed")) == pytest.approx(expected_mw)


def test_no_demand_is_shed_for_room(studied):
    """Only gas has a share. Coal lowers the loss of hydro to 300 MW, of which gas can replace 100."""
    result = studied(AMPLE_LINE | {"units": CITY["units"].replace("400", "100")}, "unit-hydro")
    assert city_mw(result) == pytest.approx([300, 200, 0], abs=0.01)
    assert "200 MW" in raised("missing-pickup", result.diagnostics)


def coal_and_gas(demand_mw, shares, *, has_oil, **keys):
    units = {"coal": ("a", "coal", 0, 400, 0, 10), "gas": ("a", "gas", 0, 200, 0, 30)}
    units |= {"oil": ("b", "oil", 0, 500, 0, 80)} if has_oil else {}
    market = market_of(
        {"a": "north", "b": "south"}, units, {"demand:a": [demand_mw] * 2}, {"line": ("a", "b", 0.1, 1000)}
    )
    lines = market.tables["branches"].assign(rating_c_mw=1000)
    market = market.with_tables(units=market.tables["units"].assign(pickup_share=shares), branches=lines)
    return market.with_keys(security="units", **RIGID, **keys).study()


@pytest.mark.parametrize("coupled", [False, True])
@pytest.mark.parametrize(("demand_mw", "price"), [(190, 10), (300, 80)])
def test_the_day_ahead_price_includes_the_cost_of_room(demand_mw, price, coupled):
    """Only 200 MW of gas can replace coal, so oil serves all further demand."""
    result = coal_and_gas(demand_mw, [1, 1, 0], has_oil=True, day_ahead=True).simulate(coupled=coupled)
    assert [*result.day_ahead_prices["a"], *result.prices["a"]] == pytest.approx([price] * 4)
    assert not result.diagnostics


@pytest.mark.heavy(keep=["{'day_ahead': True}-None"])
@pytest.mark.parametrize("shares", [1, None])
@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_a_system_that_is_short_of_room_serves_all_demand(stages, shares):
    """Gas can replace 200 of the 300 MW. A further MW costs that of coal, and a quarter of the value of lost load."""
    result = coal_and_gas(300, shares, has_oil=False, **stages).simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([300] * 2, abs=1e-3)
    assert result.prices["a"].tolist() == pytest.approx([10 + 2500] * 2, abs=0.01)
    assert "100 MW" in raised("missing-pickup", result.diagnostics)
    assert codes_of(result) == {"missing-pickup"}


@pytest.mark.heavy(keep=["{'commitment': True}"])
@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_no_demand_is_shed_if_many_outages_lack_room(stages):
    """Each of eight equal units lacks room for the loss of each other one. All these penalties exceed lost load."""
    units = {f"unit{number}": ("a", "gas", 0, 100, 0, 30 + number) for number in range(8)}
    market = market_of({"a": "north"}, units, {"demand:a": [780] * 2}, {})
    market = market.with_tables(units=market.tables["units"].assign(pickup_share=1))
    result = market.with_keys(security="units", **RIGID, **stages).study().simulate()
    assert result.dispatch[[*units]].sum(axis=1).tolist() == pytest.approx([780] * 2, abs=1e-3)
    assert result.prices["a"].max() < 10_000
    assert codes_of(result) == {"missing-pickup"}


def test_quadratic_costs_are_exact_at_the_secure_dispatch(studied):
    """Gas still makes 90 MW, and its last MW costs 60 + 2 * 0.1 * 90."""
    result = studied({"cost_polynomials": "unit,c0,c1,c2\nhydro,0,10,0\ncoal,0,20,0\ngas,0,60,0.1"})
    assert result.shadow_prices[LIMIT].tolist() == pytest.approx([78 - 10], abs=1e-2)


@pytest.mark.parametrize(("security", "cost"), [("n-1", 9980), ("n-1,units", 16_220)])
@pytest.mark.parametrize("ends", ["plant,south", "south,plant"])
def test_with_units_the_outage_of_a_spur_is_the_loss_of_its_plant(tmp_path, ends, security, cost):
    """Without the plant, both lines together may carry 440 MW, so gas makes 160."""
    case = written(tmp_path / "spur", SPUR | {"branches": SPUR["branches"].replace("plant,south", ends)})
    found = cleared(case, security)
    assert found["objective"] == pytest.approx(cost)
    assert found["gap"] < 0.1
    assert any("split the grid" in warning for warning in found["warnings"]) == (security == "n-1")


def test_a_tower_cuts_off_a_plant_with_its_own_demand(studied):
    """The plant's 30 MW of demand go with it. One line is left for the south, so gas makes 600 - 220 MW."""
    tables = {
        "buses": SPUR["buses"].replace("plant,0", "plant,30"),
        "units": SPUR["units"].replace("south,0,200", "south,0,400"),
        "contingencies": "id,kind,element\ntower,branch,spur\ntower,branch,east",
    }
    assert studied(SPUR | tables, "tower").dispatch["gas"].tolist() == pytest.approx([380])


def test_a_named_outage_may_cut_off_demand(studied):
    """The mill takes 200 of hydro's MW. Without it, only gas goes down, so the line of 300 MW may carry only 100."""
    tables = {
        "buses": "id,demand_mw,area\nnorth,0,n\nsouth,600,s\nmill,200,n",
        "branches": LINES + "line,north,south,0,0.1,300,300\nspur,north,mill,0,0.1,500,500",
        "units": UNITS + "hydro,north,0,1000,0\ngas,south,0,800,1",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60",
    }
    result = studied(tables, "spur", strict=True)
    assert result.dispatch.iloc[0][["hydro", "gas"]].tolist() == pytest.approx([300, 500], abs=0.01)
    # A further MW for the mill would reach the line after the outage, if hydro made it.
    assert result.prices.iloc[0].to_dict() == pytest.approx({"north": 10, "south": 60, "mill": 60})


@pytest.mark.parametrize(("outage", "gas_mw"), [("tower", [500, 500]), ("spur", [300, 500]), ("line", [200, 200])])
def test_a_named_split_follows_the_series(studied, outage, gas_mw):
    """Only series give the demand, and the mill's second line is out in the second hour.

    If the mill can be cut off, the line carries 100 MW, as above. If the line fails, the south stays in operation,
    so gas keeps 300 of its 500 MW free.
    """
    assert studied(MILL, outage).dispatch["gas"].tolist() == pytest.approx(gas_mw, abs=0.01)


def test_a_named_split_follows_the_actual_values(studied):
    """As above, but the forecast does not know that the second line is out."""
    series = "time,demand:mill,demand:south\n2030-01-01T00:00Z,200,600\n2030-01-01T01:00Z,200,600"
    result = studied(MILL | {"series": series, "actual": MILL["series"]}, "spur", day_ahead=True)
    assert result.dispatch["gas"].tolist() == pytest.approx([300, 500], abs=0.01)


def test_a_plan_secures_the_loss_of_a_spur(studied):
    result = studied(SPUR, ["n-1", "units"], commitment=True)
    assert result.totals["production_cost"] == pytest.approx(16_220)


@pytest.mark.parametrize("losses", [False, True])
def test_an_idle_unit_without_a_minimum_replaces_coal_beside_a_store(losses):
    """The store's 15 MWh replace gas at 100. Oil keeps the room to replace coal."""
    units = {
        "coal": ("a", "coal", 0, 50, 0, 20),
        "gas": ("a", "gas", 0, 5, 0, 100),
        "oil": ("a", "oil", 0, 100, 0, 200),
    }
    market = market_of({"a": "north", "b": "north"}, units, {"demand:b": [61, 56]}, {"line": ("a", "b", 0.1, 500)})
    tables = {
        "stores": rows(STORE_COLUMNS, lake=("a", 15, 15, 10, 10, 1, 1)),
        "branches": market.tables["branches"].assign(resistance_pu=0.001),
    }
    result = market.with_tables(**tables).with_keys(security="unit-coal", losses=losses, **RIGID).study().simulate()
    assert result.dispatch["oil"].tolist() == pytest.approx([0] * 2, abs=1e-5)
    assert result.prices["a"].tolist() == pytest.approx([100] * 2, abs=0.01)


def test_a_line_that_stores_fill_keeps_its_price():
    """The responders lie behind that line. The price there stays that of the stores' plan."""
    result = store_market(4).with_keys(security="unit-coal").study().simulate()
    assert result.prices["b"].iloc[1] == pytest.approx(33.78, abs=0.01)


def with_idle_gas(folder, tables):
    case = written(folder, tables)
    (case / "commitment").mkdir()
    (case / "commitment/units.csv").write_text("id,on_before\ngas,false\n")
    (case / "commitment/starts.csv").write_text("unit,cost\ngas,600\n")
    return case


@pytest.mark.heavy(keep=["commitment"])
@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_a_plan_starts_a_unit_for_the_loss_of_a_spur(tmp_path, stage):
    """The plan of the next day knows that gas runs, so gas starts only once. Its minimum leaves no line full."""
    tables = {
        "units": SPUR["units"].replace("south,0,200", "south,170,200"),
        "series": "time,demand:south\n" + "\n".join(f"2030-01-{at}:00:00Z,600" for at in ("01T00", "01T12", "02T00")),
    }
    case = with_idle_gas(tmp_path / "spur", SPUR | tables)
    result = ga.Study(case, security=["n-1", "units"], **{stage: True}, **RIGID).simulate()
    assert result.dispatch["gas"].tolist() == pytest.approx([170] * 3, abs=1e-3)
    assert result.totals["production_cost"] == pytest.approx(36 * (16_220 + 10 * (60 - 21)) + 600)


@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
@pytest.mark.parametrize(("coal_mw", "expected_mw"), [(498, [450, 0, 50]), (501, [500, 0, 0])])
def test_a_plan_commits_room_for_the_largest_loss(tmp_path, stage, coal_mw, expected_mw):
    """Without hydro, the running units must be able to make 500 MW. Two missing MW cost more than gas."""
    units = UNITS + f"hydro,north,0,900,\ncoal,south,0,{coal_mw},\ngas,south,50,400,"
    case = with_idle_gas(tmp_path / "city", CITY | AMPLE_LINE | {"units": units})
    result = ga.Study(case, security="units", **{stage: True}, **RIGID).simulate()
    assert city_mw(result) == pytest.approx(expected_mw, abs=0.01)
    assert "missing-pickup" not in codes_of(result)


@pytest.mark.parametrize(("own_demand_mw", "gas_mw"), [(0, 50), (100, 0)])
def test_a_plan_commits_room_for_the_export_of_a_spur(tmp_path, own_demand_mw, gas_mw):
    """Hydro can replace 350 MW. The blocks run at 400 MW, and export what their own bus leaves."""
    tables = {
        "buses": f"id,demand_mw\nnorth,0\nsouth,{400 - own_demand_mw}\nplant,{own_demand_mw}",
        "units": UNITS + "hydro,north,0,350,1\nblock1,plant,0,200,0\nblock2,plant,0,200,0\ngas,south,50,200,1",
        "cost_polynomials": SPUR["cost_polynomials"].replace("10", "30"),
    }
    case = with_idle_gas(tmp_path / "spur", SPUR | tables)
    result = ga.Study(case, security=["spur", "units"], commitment=True, **RIGID).simulate()
    assert result.dispatch["gas"].tolist() == pytest.approx([gas_mw], abs=0.01)


IDLE_OIL = {
    "units": UNITS + "hydro,north,0,900,1\ncoal,south,0,200,0\ngas,south,0,400,0\noil,south,0,400,3",
    "cost_polynomials": CITY["cost_polynomials"] + "\noil,0,90",
}


def test_the_pickup_of_an_idle_unit_without_a_minimum_relieves_a_line(studied):
    """Oil replaces 150 of coal's 200 MW. The line then carries 350 MW, and no gas is needed."""
    result = studied(IDLE_OIL)
    assert city_mw(result) == pytest.approx([300, 200, 0], abs=0.01)


@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_a_plan_stops_a_unit_whose_stated_share_would_overload_a_line(tmp_path, stage):
    """Gas is the cheapest, but would send three quarters of coal's pick-up over the line. Oil then replaces all."""
    tables = {
        "units": UNITS + "hydro,north,0,900,0\ncoal,south,0,200,0\ngas,north,10,400,3\noil,south,0,400,1",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\ncoal,0,20\ngas,0,5\noil,0,90",
    }
    case = with_idle_gas(tmp_path / "city", CITY | tables)
    result = ga.Study(case, security="unit-coal", **{stage: True}, **RIGID).simulate()
    assert city_mw(result) == pytest.approx([300, 200, 0], abs=0.01)


@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_no_unit_runs_only_to_give_way_after_a_lost_withdrawal(studied, stages):
    """Wind states no share, but it gives way at a high frequency if the mill is cut off."""
    tables = {
        "buses": "id,demand_mw\ncity,300\nmill,200",
        "branches": LINES + "spur,city,mill,0,0.1,500,500",
        "units": KINDS + "wind,city,wind,0,900\ngas,city,gas,0,400",
        "cost_polynomials": "unit,c0,c1\nwind,0,0\ngas,0,60",
    }
    result = studied(tables, "spur", **stages)
    assert result.dispatch.iloc[0][["wind", "gas"]].tolist() == pytest.approx([500, 0], abs=0.01)
    assert result.prices.iloc[0].to_dict() == pytest.approx({"city": 0, "mill": 0}, abs=0.01)
    assert not result.security.violations.secured.any()


@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_the_backup_of_an_exporting_island_stays_idle(studied, stages):
    """The backup keeps room for the loss of hydro, and hydro gives way after the loss of the cable."""
    tables = {
        "buses": "id,demand_mw\nisle,0\nmain,200",
        "branches": LINES.strip(),
        "links": "id,from_bus,to_bus,min_mw,max_mw\ncable,isle,main,0,100",
        "units": "id,bus,min_mw,max_mw\nhydro,isle,0,150\nbackup,isle,0,150\ncoal,main,0,400\ngas,main,0,400",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\nbackup,0,100\ncoal,0,30\ngas,0,60",
    }
    result = studied(tables, ["units", "links"], **stages)
    assert result.totals["production_cost"] == pytest.approx(100 * 10 + 100 * 30, abs=0.01)
    assert result.security.verdict == "secure"


@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_a_unit_in_a_bidding_feeder_has_no_share(studied, stages):
    """The engine saves 10 MW of gas in the city, whose dispatch is otherwise the same."""
    tables = {
        "buses": CITY["buses"] + "\nlane,lane,0",
        "branches": CITY["branches"] + "\ncable,south,lane,0,0.1,50,50",
        "units": CITY["units"] + "\nengine,lane,0,10,5",
        "cost_polynomials": CITY["cost_polynomials"] + "\nengine,0,30",
    }
    result = studied(tables, bid_in_parent=["lane"], **stages)
    assert city_mw(result) == pytest.approx([210, 200, 80], abs=0.01)
    assert result.pickup_shares.iloc[0].to_dict() == pytest.approx({"hydro": 0.75, "gas": 0.25})
