"""A plan that sees no region's lines commits the same units for the pick-up of lost power as a study does."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.security.test_pickup import AMPLE_LINE, SPUR, UNITS, coal_and_gas, codes_of, with_idle_gas
from tests.gridaccord.markets.support.private_stage import plan_privately
from tests.gridaccord.markets.support.secured_cases import LINES
from tests.gridaccord.markets.support.unit_outages import CITY, RIGID

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]

HOURS = "time,demand:south\n2030-01-01T00:00Z,300\n2030-01-01T01:00Z,300"
TOWN = AMPLE_LINE | {
    "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,300",
    "units": UNITS + "coal,north,0,400,0\nhydro,north,0,200,1\ngas,south,50,200,1\noil,south,0,500,0",
    "cost_polynomials": "unit,c0,c1\ncoal,0,10\nhydro,0,30\ngas,0,60\noil,0,40",
    "series": HOURS,
}
"""Hydro alone can replace 200 MW of coal, and oil then serves the rest: an hour costs 200 * 10 + 100 * 40 = 6,000.

With gas at its minimum, each responder replaces 125 MW: an hour costs 250 * 10 + 50 * 60 = 5,500. A start costs 600.
"""


@pytest.fixture(params=["study", "consortium"], autouse=True)
def planner(request, monkeypatch):
    if request.param == "consortium":
        plan_privately(monkeypatch)


@pytest.fixture
def studied(tmp_path):
    def simulate(tables, security, stage="commitment", **keys):
        case = with_idle_gas(tmp_path / "case", tables)
        result = ga.Study(case, security=security, **{stage: True}, **RIGID, **keys).simulate()
        assert not codes_of(result) & {"missing-pickup", "plan-not-settled", "plan-shortfall", "plan-gap"}
        return result

    return simulate


@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_a_unit_starts_only_for_its_room(studied, stage):
    result = studied(TOWN, "unit-coal", stage)
    assert result.dispatch["gas"].tolist() == pytest.approx([50, 50], abs=0.01)
    assert result.totals["production_cost"] == pytest.approx(2 * 5500 + 600, abs=0.1)


def test_a_unit_stays_off_if_its_room_saves_less_than_its_start(studied):
    result = studied(TOWN | {"series": HOURS.replace("01:00Z,300", "01:00Z,200")}, "unit-coal", "day_ahead")
    assert result.positions["oil"].tolist() == pytest.approx([100, 0], abs=0.01)
    assert result.totals["production_cost"] == pytest.approx(6000 + 2000, abs=0.1)


def test_the_only_responder_starts(studied):
    """Gas at its minimum can replace 150 MW of coal."""
    result = studied(TOWN | {"units": TOWN["units"].replace("0,200,1\ngas", "0,0,0\ngas")}, "unit-coal")
    assert result.dispatch.iloc[0][["coal", "gas", "oil"]].tolist() == pytest.approx([150, 50, 100], abs=0.01)


def test_a_unit_starts_for_its_room_with_losses(studied):
    lossy = {"branches": LINES + "line,north,south,0.002,0.1,3000,3000"}
    result = studied(TOWN | lossy, "unit-coal", losses=True)
    assert result.dispatch.iloc[0][["gas", "oil"]].tolist() == pytest.approx([50, 0], abs=0.01)


def test_a_unit_starts_for_the_import_over_a_radial_tie_line(studied):
    """Only gas can replace the import. At its minimum, it has room for 150 MW, and oil serves the rest."""
    units = UNITS + "coal,north,0,400,0\ngas,south,50,200,1\noil,south,0,500,0"
    costs = "unit,c0,c1\ncoal,0,10\ngas,0,60\noil,0,40"
    result = studied(TOWN | {"units": units, "cost_polynomials": costs}, "line")
    assert result.dispatch.iloc[0][["coal", "gas", "oil"]].tolist() == pytest.approx([150, 50, 100], abs=0.01)


@pytest.mark.parametrize(("own_demand_mw", "gas_mw"), [(0, 50), (100, 0)])
def test_a_unit_starts_for_the_export_of_a_spur(studied, own_demand_mw, gas_mw):
    """Hydro can replace 350 MW. The blocks run at 400 MW, and export what their own bus leaves."""
    tables = {
        "buses": f"id,area,demand_mw\nnorth,hills,0\nsouth,coast,{400 - own_demand_mw}\nplant,coast,{own_demand_mw}",
        "units": UNITS + "hydro,north,0,350,1\nblock1,plant,0,200,0\nblock2,plant,0,200,0\ngas,south,50,200,1",
        "cost_polynomials": SPUR["cost_polynomials"].replace("10", "30"),
    }
    assert studied(SPUR | tables, ["spur", "units"]).dispatch["gas"].tolist() == pytest.approx([gas_mw], abs=0.01)


@pytest.mark.parametrize(("far_bus", "gas_mw"), [("isle", 50), ("north", 0)])
def test_a_unit_starts_for_a_link_that_takes_power_from_its_island(studied, far_bus, gas_mw):
    """A link from the isle is lost like coal itself. One from the north takes nothing, because the line takes over."""
    tables = {
        "buses": TOWN["buses"] + "\nisle,hills,0",
        "units": TOWN["units"].replace("coal,north", f"coal,{far_bus}"),
        "links": f"id,from_bus,to_bus,min_mw,max_mw\nhvdc,{far_bus},south,{250 * (not gas_mw)},400",
    }
    result = studied(TOWN | tables, "link-hvdc")
    assert result.dispatch.iloc[0][["coal", "gas"]].tolist() == pytest.approx([300 - gas_mw, gas_mw], abs=0.01)


@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_missing_room_is_no_shortfall_of_the_plan(stage):
    """Gas can replace 200 of the 300 MW. A further MW costs that of coal, and a quarter of the value of lost load."""
    result = coal_and_gas(300, 1, has_oil=False, **{stage: True}).simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([300] * 2, abs=1e-3)
    assert result.prices["a"].tolist() == pytest.approx([10 + 2500] * 2, abs=0.01)
    assert codes_of(result) == {"missing-pickup"}


def test_a_unit_starts_for_an_outage_of_units_in_two_regions(studied):
    """No region could compute this outage alone, so they couple as one. The mill adds its 20 MW to the loss of coal."""
    tables = {
        "units": TOWN["units"] + "\nmill,south,0,20,0",
        "cost_polynomials": TOWN["cost_polynomials"] + "\nmill,0,9",
        "contingencies": "id,kind,element\nstorm,unit,coal\nstorm,unit,mill",
    }
    result = studied(TOWN | tables, "storm")
    assert result.dispatch.iloc[0][["coal", "mill", "gas"]].tolist() == pytest.approx([230, 20, 50], abs=0.01)


BEHIND_THE_LINE = CITY | {
    "units": UNITS + "hydro,north,0,900,0\ncoal,south,0,200,0\ngas,north,10,400,3\noil,south,0,400,1",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\ncoal,0,20\ngas,0,5\noil,0,90",
}
"""Gas is the cheapest, but would send three quarters of the pick-up over the line. Without it, oil replaces all."""
COAL_ON_A_SPUR = {
    "buses": CITY["buses"] + "\nplant,coast,0",
    "branches": CITY["branches"] + "\nspur,plant,south,0,0.02,500,500",
    "units": BEHIND_THE_LINE["units"].replace("coal,south", "coal,plant"),
}
COAL_BEHIND_A_LINK = {
    "units": BEHIND_THE_LINE["units"].replace("coal,south", "coal,isle"),
    "links": "id,from_bus,to_bus,min_mw,max_mw\nhvdc,isle,south,0,400",
}
COAL_AND_A_LINK = {
    "buses": CITY["buses"] + "\nsuburb,coast,0",
    "branches": CITY["branches"] + "\nstreet,suburb,south,0,0.02,500,500",
    "links": "id,from_bus,to_bus,min_mw,max_mw\nhvdc,suburb,south,10,10",
    "contingencies": "id,kind,element\nstorm,link,hvdc\nstorm,unit,coal",
}
COAL_IN_TWO_REGIONS = {
    "units": BEHIND_THE_LINE["units"] + "\nmill,north,0,1,0",
    "cost_polynomials": BEHIND_THE_LINE["cost_polynomials"] + "\nmill,0,10",
    "contingencies": "id,kind,element\nstorm,unit,coal\nstorm,unit,mill",
}


@pytest.mark.parametrize(
    ("tables", "security", "stage"),
    [
        ({}, "unit-coal", "commitment"),
        ({}, "unit-coal", "day_ahead"),
        (COAL_ON_A_SPUR, ["spur", "unit-coal"], "commitment"),
        (COAL_BEHIND_A_LINK | {"buses": CITY["buses"] + "\nisle,hills,0"}, "link-hvdc", "commitment"),
        (COAL_BEHIND_A_LINK | {"buses": CITY["buses"] + "\nisle,coast,0"}, "link-hvdc", "commitment"),
        (COAL_AND_A_LINK, "storm", "commitment"),
        (COAL_IN_TWO_REGIONS, "storm", "commitment"),
    ],
    ids=["unit", "sold unit", "spur", "link between regions", "link in a region", "unit and link", "two regions"],
)
def test_a_responder_stays_off_if_its_share_would_overload_a_line(studied, tables, security, stage):
    result = studied(BEHIND_THE_LINE | tables, security, stage)
    assert result.dispatch.iloc[0][["coal", "gas", "oil"]].tolist() == pytest.approx([200, 0, 0], abs=0.01)
    assert result.totals["production_cost"] == pytest.approx(300 * 10 + 200 * 20, abs=0.1)


@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_a_responder_starts_to_relieve_a_line(studied, stage):
    """Alone, hydro would replace all of coal: hydro + coal <= 400. Oil would serve 100 MW, and the hour cost 8,000.

    With gas, hydro + coal / 10 <= 400. All units run in the first rehearsal, so only a later one finds the limit.
    """
    tables = {
        "buses": CITY["buses"],
        "branches": LINES + "line,north,south,0,0.1,400,400",
        "units": UNITS + "hydro,north,0,900,1\ncoal,south,0,200,0\ngas,south,10,400,9\noil,south,0,400,0",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\ncoal,0,5\ngas,0,60\noil,0,50",
    }
    result = studied(tables, "unit-coal", stage)
    assert result.dispatch.iloc[0][["hydro", "coal", "gas"]].tolist() == pytest.approx([290, 200, 10], abs=0.01)
    assert result.totals["production_cost"] == pytest.approx(290 * 10 + 200 * 5 + 10 * 60 + 600, abs=0.1)


def test_a_sale_with_a_car_in_a_feeder_starts_the_only_responder(tmp_path):
    """Gas costs more than the grid, but far less than the room that would be missing without it."""
    tables = {
        "system": "key,value\nbase_mva,1",
        "buses": "id,demand_mw,base_kv\nhead,0.1,20\nhouse,0.001,0.4",
        "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\ncable,head,house,0.1,0.1,0.4",
        "units": "id,bus,min_mw,max_mw,slack,pickup_share\ngrid,head,0,50,true,0\ngas,head,0.01,1,false,1",
        "cost_polynomials": "unit,c0,c1\ngrid,0,100\ngas,0,200",
        "series": "time,demand:head\n" + "\n".join(f"2030-01-07T{hour}:00Z,0.1" for hour in range(17, 22)),
    }
    case = with_idle_gas(tmp_path / "street", tables)
    (case / "ac").mkdir()
    (case / "ac/buses.csv").write_text("id,min_voltage_pu,max_voltage_pu\nhead,0.9,1.1\nhouse,0.95,1.05\n")
    (case / "ac/units.csv").write_text("id,voltage_pu\ngrid,1\n")
    car = {"name": "car", "bus": "house", "power_mw": 0.011, "energy_mwh": 0.06, "used_mwh": 0.02}
    keys = {"voltage": True, "vehicles": [car | {"arrives": 17, "leaves": 21}], "security": "unit-grid"}
    result = ga.Study(case, day_ahead=True, **keys, **RIGID).simulate()
    assert result.positions["gas"].tolist() == pytest.approx([0.01] * 5, abs=1e-5)
    assert "missing-pickup" not in codes_of(result)
