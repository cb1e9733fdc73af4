"""The demand of the whole market shares the surplus of losses, in a study and in a verified run."""

import pandas as pd
import pytest

from tests.gridaccord.markets.support.markets import hourly, market_of
from tests.gridaccord.markets.support.payers import unit
from tests.gridaccord.markets.support.shared_charges import AREAS, lossy, simulated

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


@pytest.mark.heavy(keep=["1"])
@pytest.mark.parametrize("sign", [1, -1])
def test_a_small_load_beside_the_plant_gets_only_its_share_of_the_losses(sign, tmp_path):
    """The line carries 304.64 MW, and loses 9.281 MW at 51.571. At negative prices, that surplus is a deficit."""
    study = simulated(lossy({"demand:a": [3], "demand:b": [300]}, 50 * sign), tmp_path if sign < 0 else None)
    assert study.payments["load-a"].item() == pytest.approx(sign * (-150 + 478.6 * 3 / 303), abs=0.02)


def test_the_refund_is_what_both_stages_have_collected():
    market = lossy({"demand:b": [300]}).with_tables(actual=hourly({"demand:b": [320]}))
    study = simulated(market.with_keys(day_ahead=True, regions=1))
    assert study.payments["load-b"].item() == pytest.approx(-50 * (320 + 0.01 * 325**2 / 100), abs=10)


def test_a_grid_that_is_solved_centrally_refunds_both_stages_too():
    lines = {ends: (*ends, 0.1, 900) for ends in ("ab", "bc", "ca")}
    units = {"gas": unit("a", 0, 900, 50), "oil": unit("b", 0, 900, 90), "spare": unit("a", 0, 900, 95)}
    market = market_of(AREAS | {"c": "B"}, units, {"demand:b": [100], "demand:c": [200]}, lines)
    branches = market.tables["branches"].assign(resistance_pu=0.01)
    market = market.with_tables(branches=branches, actual=hourly({"demand:c": [260]}))
    both = pd.DataFrame({"id": "both", "kind": ["branch", "unit"], "element": ["bc", "spare"]})
    study = (
        market.with_tables(contingencies=both)
        .with_keys(losses=True, day_ahead=True, security="both")
        .study()
        .simulate()
    )
    assert "solved centrally" in " ".join(study.warnings)
    assert study.regions["congestion_rent"].to_numpy() == pytest.approx(0, abs=0.02)
