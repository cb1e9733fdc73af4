"""An island without responders, such as an offshore wind farm, passes the loss of a unit on through its links."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.secured_cases import LINES, written

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]


def offshore(gas_mw):
    return {
        "buses": "id,demand_mw\nsea,0\ncoast,0\ncity,150",
        "branches": LINES + "line,coast,city,0,0.1,500,500",
        "units": f"id,bus,kind,min_mw,max_mw,pickup_share\nwind,sea,wind,0,100,0\ngas,city,gas,0,{gas_mw},1",
        "links": "id,from_bus,to_bus,min_mw,max_mw\ncable,sea,coast,-100,100",
        "cost_polynomials": "unit,c0,c1\nwind,0,0\ngas,0,50",
    }


def test_the_shore_replaces_a_lost_wind_farm(tmp_path):
    result = ga.Study(written(tmp_path / "case", offshore(200)), security=["unit-wind", "links"]).simulate()
    assert result.totals["production_cost"] == pytest.approx(50 * 50)
    assert "missing-pickup" not in {diagnostic.code for diagnostic in result.diagnostics}


def test_the_shore_keeps_room_for_a_wind_farm_although_no_link_is_selected(tmp_path):
    """Gas can replace the wind only if both together make its 120 MW. So oil serves the other 30 MW."""
    case = offshore(120)
    case["units"] += "\noil,city,oil,0,100,0"
    case["cost_polynomials"] += "\noil,0,90"
    result = ga.Study(written(tmp_path / "case", case), security="unit-wind").simulate()
    assert result.totals["production_cost"] == pytest.approx(20 * 50 + 30 * 90)
    assert "missing-pickup" not in {diagnostic.code for diagnostic in result.diagnostics}


def test_the_check_finds_what_the_shore_lacks(tmp_path):
    """Gas makes 50 MW, and has room for only 70 of the wind farm's 100 MW."""
    result = ga.Study(written(tmp_path / "case", offshore(120)), security="unit-wind").simulate()
    assert any("30 MW would be missing" in str(diagnostic) for diagnostic in result.diagnostics)


@pytest.mark.parametrize("security", [["unit-wind"], ["unit-wind", "links"]])
def test_the_shore_keeps_room_for_a_wind_farm_on_two_links(tmp_path, security):
    """Each link carries only half of the wind, but both lose their power with it."""
    case = offshore(120)
    case["links"] = "id,from_bus,to_bus,min_mw,max_mw\nnorth,sea,coast,-50,50\nsouth,sea,coast,-50,50"
    case["units"] += "\noil,city,oil,0,100,0"
    case["cost_polynomials"] += "\noil,0,90"
    result = ga.Study(written(tmp_path / "case", case), security=security).simulate()
    assert result.totals["production_cost"] == pytest.approx(20 * 50 + 30 * 90)
    assert "missing-pickup" not in {diagnostic.code for diagnostic in result.diagnostics}
