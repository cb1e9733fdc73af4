"""The surplus of losses goes back to consumers."""

import pytest

from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.markets.support.payers import TWO_REGIONS, in_both_ways, sums, unit

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def test_the_surplus_of_losses_is_refunded_and_is_no_rent(tmp_path):
    units = {"g": unit("n", 20, 300, 50), "h": unit("s", 10, 100, 90)}
    market = market_of(TWO_REGIONS, units, {"demand:s": [100, 120], "demand:n": [10, 10]}, {"ns": ("n", "s", 0.2, 500)})
    market = market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.05)).with_keys(losses=True)
    study, run = in_both_ways(market, tmp_path)
    assert sums(study.regions["congestion_rent"]) == {"N": 0, "S": 0}
    # The line carries 102.63 and 123.83 MW. It loses 5.267 MW at 52.70, and 7.667 MW at 53.30. Prices collect it twice.
    assert study.totals["loss_refund"] == pytest.approx(5.267 * 52.70 + 7.667 * 53.30, abs=0.1)
    assert not (*study.warnings, *run.warnings)
