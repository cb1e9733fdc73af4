"""The example `expansion` has the sizes and costs that its README works out."""

import pytest

import gridaccord as ga
from tests.examples.support import EXAMPLES, proves


@pytest.mark.slow
@proves("expansion/plan.yaml", "expansion/years.yaml")
def test_wind_and_battery_just_serve_a_windy_year() -> None:
    sizing = ga.Study(EXAMPLES / "expansion/plan.yaml").size(weather=EXAMPLES / "expansion/years.yaml", workers=1)
    # By day, 40 % of the wind fills the line. By night, the line brings 50 MW more than the city needs.
    assert sizing.sizes == pytest.approx({"wind": 250 / 0.4, "tie": 100 + 150, "battery": 250 - 200})
    built = 625 * 140_000 + 150 * 50_000 + 50 * 200_000
    calm_gas = (300 - 0.2 * 625 - 50) * 4380 * 80
    assert sizing.investment_cost == pytest.approx(built)
    assert sizing.years["operating_cost"].to_dict() == pytest.approx({"calm": calm_gas, "windy": 0}, abs=5)
    assert sizing.total_cost == pytest.approx(built + calm_gas / 4)
    free = sizing.candidates.loc[["wind", "battery"]]
    assert list(free["income"]) == pytest.approx(list(free["cost"]))
    assert [(remark.code, remark.is_note) for remark in sizing.diagnostics] == [("sized-in-one-weather", True)]
